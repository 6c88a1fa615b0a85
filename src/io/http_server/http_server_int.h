/* Internal state of the HTTP server, shared by these files:
 *
 * - http_server.c listens, enforces timeouts and shuts down.
 * - http_accept.c enforces the connection limit and detects unresponsive workers.
 * - request_validation.c rejects ambiguous requests.
 * - http_exchange.c implements libmicrohttpd's callbacks.
 * - worker_queue.c moves slow work off the pool threads. */
#ifndef TOCSIN_IO_HTTP_SERVER_HTTP_SERVER_INT_H
#define TOCSIN_IO_HTTP_SERVER_HTTP_SERVER_INT_H

#include "base/lock.h"
#include "io/http_server/basic_auth_int.h"
#include "io/http_server/http_server.h"
#include "io/net/addr.h"
#include "io/net/tls.h"
#include "io/os/thread.h"

#include <microhttpd.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/socket.h>

enum conn_phase { CONN_HEADERS, CONN_BODY, CONN_HANDLED, CONN_WRITING, CONN_IDLE };

enum {
    /* Limits the unsent data in a socket. Otherwise the server would generate megabytes for a
     * client that reads nothing. */
    UNSENT_BYTES = 16 * 1024
};

/* The time that a reserved connection has to send its request headers. */
enum { RESERVED_TIMEOUT_MS = 2000 };

/* What the accept thread knows about a connection. libmicrohttpd passes it to the worker as if it
 * were the client's address. */
struct accepted_conn {
    struct sockaddr_in6 from; /* Must be the first member. It can also hold an IPv4 address. */
    struct ip client_ip;
    uint64_t number; /* The sequence number among the connections assigned to the worker. */
    uint16_t local_port;
    bool reserved, is_probe;
};
_Static_assert(sizeof(struct accepted_conn) <= sizeof(struct sockaddr_storage),
               "libmicrohttpd 1.0 copies the address into a struct sockaddr_storage");

/* One libmicrohttpd daemon with its thread. The server lock protects the fields unless noted
 * otherwise. Connections that libmicrohttpd lost are counted as taken and left when the next one
 * arrives. */
struct worker {
    struct http_server *server;
    struct MHD_Daemon *daemon;

    /* Connections assigned, picked up and closed, including watchdog probes. */
    uint64_t given, taken, left;

    /* The number of the last watchdog probe, and the probes still open. Probes do not count towards
     * the connection limit. */
    uint64_t last_probe, probes_open;
    _Atomic uint64_t handled; /* Requests handled. Only the worker's thread writes it. */
    uint64_t done_before;     /* taken + handled at the last liveness check. */
    pthread_t thread;         /* Valid once the worker has picked up a connection. */
    int64_t cpu_ns;           /* CPU time at the last liveness check. Accept thread only. */

    /* Time blocked, time without progress, and the time of the last probe. Accept thread only. */
    int64_t waited_ms, still_ms, probed_ms;
};

/* The server's state for one libmicrohttpd connection. A pool thread creates and frees it. */
struct conn {
    struct conn *prev, *next; /* The server's list, newest first. Protected by the server lock. */
    struct http_server *server;

    /* The client's address for fair sharing. An IPv6 address is reduced to its /64. */
    struct ip client_ip;
    struct worker *worker;
    bool once; /* The connection closes after the next response. */

    /* The connection uses a reserved slot. The pool thread writes this under the server lock. */
    bool reserved;
    struct MHD_Connection *mhd;
    int fd;
    atomic_int phase;         /* enum conn_phase; written by the pool thread */
    _Atomic int64_t since_ms; /* When the phase began, or when the last chunk was written. */
    _Atomic int64_t moved_ms; /* When body bytes last arrived. Used in CONN_BODY only. */

    /* The since_ms value for which a hang-up was already checked. Protected by the server lock. */
    int64_t hangup_checked_ms;

    /* Bytes that the client had acknowledged at the last check. Protected by the server lock. */
    uint64_t acked_bytes;

    /* The exchange while the connection is suspended. Protected by the server lock. */
    struct exchange *held;

    /* The exchange was detached, so the response is 503. Protected by the server lock. */
    bool abandoned;
    bool shut_down; /* The server has shut the socket down. Protected by the server lock. */

    /* The connection was suspended and has had no callback since. Pool thread only. */
    bool was_suspended;

    /* The connection is suspended until the streamed body has more data. Protected by the server
     * lock. */
    bool paused;
    uint16_t local_port;
    struct tls_server *tls;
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
    STAGE_LINGER,
    STAGE_HANDLE,
    STAGE_RESPONDED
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
    size_t body_counted; /* The bytes that this exchange has added to server->bodies_bytes. */
    bool head, reject, add_headers;
    uint64_t discarded;
    struct http_auth *auth;
    struct password_check password_check;
    struct ip client_ip; /* A copy of the connection's client address. */
    uint16_t local_port; /* A copy of the connection's local port. */
    bool heavy;          /* The body is large, so the next large request waits for this one. */

    /* Whether the first chunk of the response was pulled, and whether that succeeded. */
    bool pulled, pull_ok;
    struct buf chunk; /* The current chunk of a streamed response. */
    size_t chunk_offset;
    bool chunk_is_last, corked;
    bool wants_pause; /* The last pull had no data. Pool thread only. */
    bool resumed;     /* Data arrived before the pause began. Protected by the server lock. */
    struct exchange *next_free;
};

struct listener {
    int fd;
    bool passed_connections;
    struct addr addr;
    char text[ADDR_TEXT_MAX];
};

/* A queue with its own thread, for work that would block a pool thread. */
struct worker_queue {
    struct http_server *server;
    const char *name;
    void (*work)(struct exchange *x);
    bool until_finished; /* The next exchange starts only after the previous one is finished. */

    /* Work of this kind was recently slow, so it uses the queue until this monotonic time. */
    _Atomic int64_t needed_until_ms;

    /* Protects the fields below. It may be acquired while the server lock is held. */
    struct mutex lock;
    pthread_cond_t changed;
    struct exchange *first; /* The queued exchanges, linked through next_free. */
    struct ip last;
    bool busy, stop;
    struct thread thread;
};
enum { HEAVY_BYTES = 256 * 1024 };

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define HTTP_STACK_BYTES ((size_t)32 << 20)
#else
/* Handlers parse deeply nested expressions. Only the touched part of a stack uses memory. */
#define HTTP_STACK_BYTES ((size_t)8 << 20)
#endif

struct http_server {
    atomic_uint refs; /* One for the owner and one for each abandoned exchange. */
    struct http_server_config config;
    struct str timeout_text;
    struct listener *listeners;
    size_t listeners_count;
    struct worker *workers;
    size_t workers_count;
    struct password_worker *password_worker;
    struct worker_queue heavy, slow, responses;

    struct thread watch;
    int wake_fd;
    bool accept_paused; /* Only the accept thread writes the fields from here to the lock. */
    size_t next_worker;
    int64_t workers_checked_ms, watchdog_interval_ms,
        watchdog_sent_ms; /* The interval of the systemd watchdog is 0 if there is no watchdog. */

    /* Protects the lists and the marked fields of each connection. It is acquired before
     * libmicrohttpd's own locks. */
    struct mutex lock;

    /* Signalled when a connection closes or resumes, or when the last exchange ends. */
    pthread_cond_t quiet;
    struct conn *conns, *conns_oldest;
    size_t conns_count, reserved_count;
    size_t leaving;        /* Connections that were shut down but are not closed yet. */
    bool waiting_for_room; /* wake the accept thread when a connection goes */
    struct ip heaviest;    /* The address that had the most connections at heaviest_ms. */
    int64_t heaviest_ms;
    bool heaviest_stays; /* None of that address's connections could be evicted. */
    struct exchange *free_list;

    /* sleeping counts the suspended connections that their pool thread has not seen again. */
    size_t free_count, sleeping;
    bool cutting; /* The grace period is over, so no connection may be suspended any more. */
    _Atomic size_t bodies_bytes; /* Memory accounted to all request bodies. */
    atomic_uint running;         /* exchanges between their request line and their end */
    atomic_bool stopping;        /* Every response closes its connection. */
};

struct http_server *server_retain(struct http_server *s);
void server_release(struct http_server *s);

/* libmicrohttpd's callbacks. arg is the server, except for conn_notify(), where it is the worker.
 */
void *exchange_begin(void *arg, const char *uri, struct MHD_Connection *mhd);
enum MHD_Result exchange_access(void *arg, struct MHD_Connection *mhd, const char *url,
                                const char *method, const char *version, const char *upload,
                                size_t *upload_bytes, void **context);
void exchange_end(void *arg, struct MHD_Connection *mhd, void **context,
                  enum MHD_RequestTerminationCode code);
void conn_notify(void *arg, struct MHD_Connection *mhd, void **context,
                 enum MHD_ConnectionNotificationCode code);

/* Shuts the socket down, so that libmicrohttpd sees end of file and cleans up. The caller holds the
 * server lock. */
void conn_shutdown(struct conn *c);

/* Wakes the accept thread. */
void server_wake(struct http_server *s);

/* Returns the number of open connections. The caller holds the server lock. The functions below
 * acquire it themselves. */
size_t open_connections(const struct http_server *s);

/* Accepts a bounded number of connections and returns how many. Accept thread only. */
size_t accept_some(struct http_server *s, const struct listener *l);

/* Returns whether both the normal and the reserved slots are exhausted. */
bool is_full(struct http_server *s);

/* Probes the workers and aborts the process if one is unresponsive. now is monotonic milliseconds.
 */
void check_worker_liveness(struct http_server *s, int64_t now);

/* Tries to move a reserved connection to a normal slot. Returns true if it remains reserved. Pool
 * thread only. */
bool conn_is_reserved(struct conn *c);

/* Initializes a zeroed queue. The first submitted exchange starts its thread. */
void worker_queue_init(struct worker_queue *l, struct http_server *s, const char *name,
                       void (*work)(struct exchange *x), bool until_finished);
void worker_queue_deinit(struct worker_queue *l);

/* Queues x. Returns false if the queue is unavailable; the caller then does the work itself. */
bool worker_queue_submit(struct worker_queue *l, struct exchange *x);

/* Reports that the exchange for which the queue was waiting is finished. */
void worker_queue_resume(struct worker_queue *l);

/* Processes the queued exchanges and joins the thread. */
void worker_queue_stop(struct worker_queue *l);

/* Returns whether work of this kind has recently been slow. */
bool worker_queue_is_needed(struct worker_queue *l);

/* Calls the handler and records whether it was slow. */
void handle_timed(struct exchange *x);

/* Calls the handler from a queue, or responds with 503 if the exchange is no longer needed. */
void handle_work(struct exchange *x);

/* Pulls the first chunk of a streamed response, once. Returns false if the producer failed. */
bool pull_first_chunk(struct exchange *x);

/* Pulls the first chunk on a queue thread and returns the exchange to its connection. */
void prepare_response_work(struct exchange *x);

/* Returns whether the libmicrohttpd that was loaded is older than 1.0, which replaced the request
 * parser. Each workaround for the old parser depends on this function. */
static inline bool library_has_old_parser(void)
{
    return MHD_get_version()[0] == '0';
}

/* Returns why the request is ambiguous or would be rejected by Go's server, or an empty string if
 * it is valid. version is as sent, such as "HTTP/1.1". */
struct str request_validation_error(const struct http_request *req, struct str version);

/* Detaches a suspended exchange and resumes its connection to respond with 503. Returns false if
 * the exchange is not suspended. The caller holds the server lock. */
bool conn_abandon(struct conn *c);

/* Resumes a paused connection. The caller holds the server lock. */
void conn_unpause(struct conn *c);
void exchange_free_all(struct http_server *s);

#endif
