/* The admission ledger of an HTTP server. It counts the requests in progress, each of which occupies
 * a connection, and the bytes that they hold. When either is exhausted, it selects the request to
 * shed. docs/concepts/admission.md describes the policy.
 *
 * The ledger performs no I/O. The caller serializes all calls and ends the selected requests. Times
 * are monotonic milliseconds. */
#ifndef TOCSIN_IO_HTTP_ADMISSION_H
#define TOCSIN_IO_HTTP_ADMISSION_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

/* The classes in ascending priority. CLASS_NONE is invalid in a route table. */
enum request_class { CLASS_NONE, CLASS_READ, CLASS_WRITE, CLASS_CRITICAL, REQUEST_CLASSES };

/* Returns the name of a valid class, such as "read". */
const char *request_class_name(enum request_class class);

/* The memory of a request that its connection accounts for. Only the excess is charged, so a small
 * request is never shed for lack of memory. */
#define ADMISSION_FREE_BYTES (64 * 1024)

/* A client that takes this long to send or receive can be displaced by its own class. */
#define ADMISSION_SLOW_CLIENT_MS 250

enum admission_stage { ADMISSION_RECEIVING, ADMISSION_WORKING, ADMISSION_SENDING };

/* One request. A zeroed entry is not in the ledger. */
struct admission_entry {
    LIST_ENTRY(admission_entry) link;
    bool listed;
    enum request_class class;
    size_t bytes;
    _Atomic enum admission_stage stage;
    _Atomic int64_t since_ms; /* When the stage began. */
};

/* To initialize a ledger, zero it and set the two limits. */
struct admission {
    size_t requests_max, bytes_max;
    size_t requests, bytes[REQUEST_CLASSES];
    LIST_HEAD(, admission_entry) entries;
};

/* Adds an entry whose class and stage are set. The caller owns it and must remove it. */
void admission_add(struct admission *ledger, struct admission_entry *entry);

/* Removes the entry and its bytes. Does nothing if it is not in the ledger. */
void admission_remove(struct admission *ledger, struct admission_entry *entry);

/* Starts a stage. Unlike the other functions, it needs no serialization. */
void admission_set_stage(struct admission_entry *entry, enum admission_stage stage, int64_t now_ms);

/* Returns the request that must give its connection to a new one of this class, or NULL if no
 * request has to. */
struct admission_entry *admission_connection_victim(const struct admission *ledger,
                                                    enum request_class class, int64_t now_ms);

/* Sets the bytes of an entry, if it is in the ledger. Returns a request that must be shed to make
 * room, which may be the entry itself. The caller removes it and repeats the call until the result
 * is NULL. */
struct admission_entry *admission_charge(struct admission *ledger, struct admission_entry *entry,
                                         size_t bytes, int64_t now_ms);

#endif
