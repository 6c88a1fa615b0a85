/* Internal state of the HTTP server, shared by these files:
 *
 * - http_server.c listens, enforces timeouts and shuts down.
 * - http_accept.c enforces the connection limit and detects unresponsive workers.
 * - request_validation.c rejects ambiguous requests.
 * - http_exchange.c implements libmicrohttpd's callbacks.
 * - worker_queue.c runs the work of each request class. */
#ifndef TOCSIN_IO_HTTP_SERVER_HTTP_SERVER_INT_H
#define TOCSIN_IO_HTTP_SERVER_HTTP_SERVER_INT_H

#include "base/lock.h"
#include "base/refcount.h"
#include "io/http_server/basic_auth_int.h"
#include "io/http_server/http_server.h"
#include "io/net/addr.h"
#include "io/net/tls_accept.h"
#include "io/os/cond.h"
#include "io/os/thread.h"

#include <microhttpd.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/queue.h>
#include <sys/socket.h>

enum conn_phase { CONN_HEADERS, CONN_BODY, CONN_HANDLED, CONN_WRITING, CONN_IDLE };

enum {
    /* Limits the unsent data in a socket. Otherwise the server would generate megabytes for a
     * client that reads nothing. */
    UNSENT_BYTES = 16 * 1024
};

/* What the accept thread knows about a connection. The worker looks it up by descriptor. */
struct accepted_conn {
    struct sockaddr_in6 from; /* The client's address. It can also hold an IPv4 address. */
    struct ip client_ip;
    uint64_t number; /* The sequence number among the connections assigned to the worker. */
    uint16_t local_port;
    bool is_on_loopback; /* The listener is bound to loopback. */
    bool is_probe;
    bool is_passed; /* See http_listener.passed_connections. */
};

/* One libmicrohttpd daemon with its thread. The server lock protects the fields unless noted
 * otherwise. Connections that libmicrohttpd lost are counted as picked up and closed when the next
 * one arrives. */
struct worker {
    struct http_server *server;
    struct MHD_Daemon *daemon;

    uint64_t assigned, picked_up, closed; /* Counts of connections, including watchdog probes. */

    /* The number of the last watchdog probe, and the probes still open. Probes do not count towards
     * the connection limit. */
    uint64_t last_probe, probes_open;
    _Atomic uint64_t handled; /* Requests handled. Only the worker's thread writes it. */
    uint64_t last_progress;   /* picked_up + handled at the last liveness check. */
    pthread_t thread;         /* Valid once the worker has picked up a connection. */
    int64_t cpu_ns;           /* CPU time at the last liveness check. Accept thread only. */

    int64_t blocked_ms, probed_at_ms; /* Accept thread only. */
};

/* The server's state for one libmicrohttpd connection. A pool thread creates and frees it. */
struct conn {
    TAILQ_ENTRY(conn) link; /* By descending unused_since_ms. Protected by the server lock. */
    struct http_server *server;

    /* The client's address for fair sharing. An IPv6 address is reduced to its /64. */
    struct ip client_ip;
    struct worker *worker;
    atomic_bool close_after_response;

    /* Whether the connection has a request in the ledger, and otherwise since when it has had none.
     * Protected by the server lock. */
    bool admitted;
    int64_t unused_since_ms;
    struct MHD_Connection *mhd;
    int fd;
    atomic_int phase;         /* enum conn_phase; written by the pool thread */
    _Atomic int64_t since_ms; /* When the phase began, or when the last chunk was written. */
    _Atomic int64_t body_received_ms; /* Used in CONN_BODY only. */

    /* The since_ms value for which a hang-up was already checked. Protected by the server lock. */
    int64_t hangup_checked_ms;

    /* Bytes that the client had acknowledged at the last check. Protected by the server lock. */
    uint64_t acked_bytes;

    /* A request is in progress. `exchange` is NULL if it was abandoned. Pool thread only. */
    bool has_request;
    struct exchange *exchange;

    /* The exchange while the connection is suspended. Protected by the server lock. */
    struct exchange *awaited;

    /* The exchange was detached, so the response is 503. Protected by the server lock. */
    bool abandoned;
    struct str abandoned_text; /* The body of that response. */
    bool closing;              /* It counts towards closing_count. Protected by the server lock. */
    bool shut_down; /* The server has shut the socket down. Protected by the server lock. */

    /* The connection was suspended and has had no callback since. Pool thread only. */
    bool was_suspended;

    /* The connection is suspended until the streamed body has more data. Protected by the server
     * lock. */
    bool paused;

    /* The exchange whose next chunk is being produced, or NULL. Protected by the server lock. */
    struct exchange *pulling;
    uint16_t local_port;
    bool is_on_loopback; /* The listener is bound to loopback. */
    bool is_passed;
    struct tls_server *tls;
    struct tls_accept *handshake; /* NULL without TLS. */
    char peer[ADDR_TEXT_MAX];
};

/* The state determines which thread owns an exchange and which one frees it.
 *
 *   READING --(headers, body)--> HANDLING --finish--> DONE
 *                                    |                  ^
 *                          handle() returned first      | finish resumes the connection
 *                                    v                  |
 *                                SUSPENDED -------------+
 *                                    | timeout or shutdown
 *                                    v
 *                                ABANDONED --finish--> freed by the finishing thread
 *
 * Unless the exchange is abandoned, the pool thread frees it when the request ends. */
enum exchange_state {
    EXCHANGE_READING,
    EXCHANGE_HANDLING,
    EXCHANGE_SUSPENDED,
    EXCHANGE_DONE,
    EXCHANGE_ABANDONED
};

/* Tells exchange_access() how far the request has progressed. */
enum exchange_stage {
    STAGE_HEADERS,
    STAGE_VERIFY_PASSWORD,
    STAGE_BODY,
    STAGE_HANDLE,
    STAGE_RESPONDED
};

/* The work for which an exchange waits in a queue. */
enum exchange_task { TASK_NONE, TASK_START, TASK_CONTINUE, TASK_NEXT_CHUNK };

/* Why the server has ended a request early. */
enum cancel_reason { CANCEL_NONE, CANCEL_SHED, CANCEL_TIMEOUT, CANCEL_CLIENT_LEFT };

/* The state of a response whose body is pulled from its producer in chunks. */
struct response_stream {
    struct buf chunk;
    size_t chunk_offset; /* The bytes of the chunk that libmicrohttpd has taken. */
    bool chunk_is_last, pull_failed;
    bool corked;      /* TCP_CORK is set. */
    bool wants_pause; /* The last pull had no data. */
    bool resumed;     /* Data arrived before the pause began. Protected by the server lock. */
};

/* The charge of an exchange, with its parts (see memory_charge()). */
struct exchange_memory {
    struct client_charge charge;
    size_t held_bytes, pinned_bytes; /* See http_exchange_hold() and http_exchange_pin(). */
    size_t own_part_bytes;           /* Used by the thread that works on the exchange. */
    size_t pinned_part_bytes;        /* Used by the accept thread while the exchange is listed. */
};

struct exchange {
    struct http_exchange pub; /* Must be the first member. */
    struct http_server *server;
    struct conn *conn;
    struct MHD_Connection *mhd;
    atomic_int state; /* An enum exchange_state. */
    enum exchange_stage stage;
    struct arena arena;
    struct buf body;
    struct admission_entry entry; /* Protected by the server lock. The class never changes. */
    struct exchange_memory memory;
    _Atomic enum cancel_reason cancelled;
    bool is_head, is_rejected;
    bool add_headers;         /* The response gets the headers of the web configuration. */
    uint64_t discarded_bytes; /* Of the body of a rejected request. */
    struct http_auth *auth;
    struct password_check password_check;
    struct ip client_ip; /* A copy of the connection's client address. */
    uint16_t local_port; /* A copy of the connection's local port. */

    /* The lock of the queue protects the link and the task. */
    TAILQ_ENTRY(exchange) queue_link;
    enum exchange_task task;
    void (*run)(void *arg);
    void *run_arg;
    bool is_large_request; /* The next large request of its class waits for this one. */

    struct response_stream stream;
    struct exchange *next_free;
};

struct listener {
    int fd;
    bool passed_connections;
    struct addr addr;
    char text[ADDR_TEXT_MAX];
};

enum { LARGE_BODY_BYTES = 256 * 1024, QUEUE_THREADS_MAX = 8 };

/* The threads of one request class, and the exchanges that wait for them. */
struct worker_queue {
    const char *name;
    size_t threads_max;

    /* Protects the fields below. Rank 9. */
    struct mutex lock;
    struct cond changed;
    TAILQ_HEAD(, exchange) waiting;
    size_t waiting_count, busy_count, threads_count;
    struct ip last_served;
    struct ip running[QUEUE_THREADS_MAX]; /* The clients of the busy_count tasks. */
    bool has_large_request, stop;
    struct thread threads[QUEUE_THREADS_MAX];
};

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define HTTP_STACK_BYTES ((size_t)32 << 20)
#else
/* Handlers parse deeply nested expressions. Only the touched part of a stack uses memory. */
#define HTTP_STACK_BYTES ((size_t)8 << 20)
#endif

/* The accept thread. Once it runs, no other thread writes these fields. */
struct acceptor {
    struct thread thread;
    int wake_fd;  /* An eventfd that interrupts its poll(). */
    int pause_ms; /* If not 0, the listeners are left alone for this long. */
    size_t next_worker;
    int64_t workers_checked_ms;
    int64_t watchdog_interval_ms; /* 0 if systemd has no watchdog for the process. */
    int64_t watchdog_sent_ms;
};

struct http_server {
    struct refcount refs; /* One for the owner and one for each abandoned exchange. */
    struct http_server_config config;
    struct str timeout_text;
    struct listener *listeners;
    size_t listeners_count;
    struct worker *workers;
    size_t workers_count;
    struct password_worker *password_worker;
    struct worker_queue queues[REQUEST_CLASSES]; /* CLASS_NONE has none. */

    struct acceptor acceptor;

    /* Protects the lists and the marked fields of each connection. It is acquired before
     * libmicrohttpd's own locks. Rank 7. */
    struct mutex lock;

    /* Signalled when a connection closes or resumes, or when the last exchange ends. */
    struct cond activity_ended;

    /* Indexed by descriptor. An element is valid from its assignment until the descriptor is
     * closed. */
    struct accepted_conn *accepted;
    size_t accepted_capacity;

    TAILQ_HEAD(conn_list, conn) conns;
    size_t conns_count;
    struct admission ledger;
    size_t closing_count; /* Connections that were shut down but are not closed yet. */
    struct ip
        dominant_ip; /* The address that dominated the unused connections at dominant_at_ms. */
    int64_t dominant_at_ms;
    struct exchange *free_list;
    size_t free_count;
    size_t suspended_count;       /* A connection counts until its pool thread has seen it again. */
    bool grace_expired;           /* No connection may be suspended any more. */
    _Atomic int64_t pinned_at_ms; /* When the latest response that pins state was finished. */
    atomic_size_t capacity[REQUEST_CLASSES]; /* The ledger is full for a class at this count. */
    atomic_bool crowded;  /* Clients wait to be accepted, so responses close their connections. */
    atomic_uint running;  /* Exchanges between their request line and their end. */
    atomic_bool stopping; /* Every response closes its connection. */
};

/* Add and drop a reference. The last one frees what abandoned exchanges still needed. */
struct http_server *http_server_retain(struct http_server *server);
void http_server_release(struct http_server *server);

/* Wakes the accept thread. May be called on any thread, and does not block. */
void http_server_wake(struct http_server *server);

/* libmicrohttpd's callbacks. arg is the server, except for http_conn_notify(), where it is the
 * worker. */
void *exchange_begin(void *arg, const char *uri, struct MHD_Connection *mhd);
enum MHD_Result exchange_access(void *arg, struct MHD_Connection *mhd, const char *url,
                                const char *method, const char *version, const char *upload,
                                size_t *upload_bytes, void **context);
void exchange_end(void *arg, struct MHD_Connection *mhd, void **context,
                  enum MHD_RequestTerminationCode code);
void http_conn_notify(void *arg, struct MHD_Connection *mhd, void **context,
                      enum MHD_ConnectionNotificationCode code);

/* Sets whether the connection is about to close, so that another may take its place. The caller
 * holds the server lock. */
void http_conn_set_closing(struct conn *conn, bool closing);

/* Shuts the socket down, so that libmicrohttpd sees end of file and cleans up. The caller holds the
 * server lock. */
void http_conn_shutdown(struct conn *conn);

/* Returns the number of open connections. The caller holds the server lock. The functions below
 * acquire it themselves. */
size_t http_accept_open_count(const struct http_server *server);

/* Accepts a bounded number of connections from a readable listener, and sets acceptor.pause_ms if
 * there is no room for them. Accept thread only. */
void http_accept_connections(struct http_server *server, const struct listener *listener);

/* Probes the workers and aborts the process if one is unresponsive. now is monotonic milliseconds.
 */
void http_accept_check_workers(struct http_server *server, int64_t now);

/* Initializes a zeroed queue without starting a thread. name must be static. */
void worker_queue_init(struct worker_queue *queue, const char *name, size_t threads_max);
void worker_queue_deinit(struct worker_queue *queue);

/* Calls run(arg) on a thread of the exchange's class, or immediately if none is available any more.
 * The caller must not hold the server lock. */
void worker_queue_submit(struct exchange *exchange, enum exchange_task task, void (*run)(void *arg),
                         void *arg);

/* Removes the exchange from its queue and returns true if it is waiting for this task. */
bool worker_queue_withdraw(struct exchange *exchange, enum exchange_task task);

/* Lets the next large request start if the exchange is the one in progress. The owner of the
 * exchange calls it. */
void worker_queue_end_large_request(struct exchange *exchange);

/* Processes the queued exchanges and joins the threads. */
void worker_queue_stop(struct worker_queue *queue);

/* Ends a request that the ledger has selected. The caller holds the server lock. */
void exchange_shed(struct admission_entry *entry);

/* Charges slow responses for what they pin, and ends the requests whose charges were shed. Accept
 * thread only. */
void exchange_review_charges(struct http_server *server, int64_t now_ms);

/* Returns whether the libmicrohttpd that was loaded is older than 1.0, which replaced the request
 * parser. Each workaround for the old parser depends on this function. They can be deleted once
 * tocsin no longer builds on Debian 12. A release bundles version 1.0.1 from Debian 13. */
static inline bool library_has_old_parser(void)
{
    return MHD_get_version()[0] == '0';
}

/* Returns why the request is ambiguous or would be rejected by Go's server, or an empty string if
 * it is valid. version is as sent, such as "HTTP/1.1". */
struct str request_validation_error(const struct http_request *req, struct str version);

/* Makes a connection that waits for its handler respond with 503. A read is cancelled, and a write
 * continues without its connection. Returns false if the connection is not waiting. The caller
 * holds the server lock. */
bool http_conn_abandon(struct conn *conn, enum cancel_reason reason);

/* Ends the wait of a connection for the next chunk of its response, if it is waiting. The caller
 * holds the server lock. */
void http_conn_interrupt_stream(struct conn *conn);

/* Empties the free list of exchanges. The workers must have stopped. */
void exchange_free_all(struct http_server *server);

#endif
