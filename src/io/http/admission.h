/* The admission ledger of an HTTP server. It counts the requests in progress, each of which
 * occupies a connection, and selects the request to shed when the connections are exhausted. Their
 * memory is charged in resource/client_ledger.h. internals/admission.md describes the policy.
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

/* A client that takes this long to send or receive can be displaced by its own class. */
#define ADMISSION_SLOW_CLIENT_MS 250

enum admission_stage { ADMISSION_RECEIVING, ADMISSION_WORKING, ADMISSION_SENDING };

/* One request. A zeroed entry is not in the ledger. */
struct admission_entry {
    LIST_ENTRY(admission_entry) link;
    bool listed;
    enum request_class class;
    _Atomic enum admission_stage stage;
    _Atomic int64_t since_ms; /* When the stage began. */
};

/* A zeroed ledger is empty. */
struct admission {
    size_t requests;
    LIST_HEAD(, admission_entry) entries;
};

/* Adds an entry whose class and stage are set. The caller owns it and must remove it. */
void admission_add(struct admission *ledger, struct admission_entry *entry);

/* Removes the entry. Does nothing if it is not in the ledger. */
void admission_remove(struct admission *ledger, struct admission_entry *entry);

/* Starts a stage. Unlike the other functions, it needs no serialization. */
void admission_set_stage(struct admission_entry *entry, enum admission_stage stage, int64_t now_ms);

/* Returns the request that must give its connection to a new one of this class, or NULL if no
 * request has to. */
struct admission_entry *admission_connection_victim(const struct admission *ledger,
                                                    enum request_class class, int64_t now_ms);

#endif
