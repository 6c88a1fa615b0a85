/* The server's inside: connections and exchanges, shared by http_server.c (listening, watching, stopping), http_accept.c
 * (who gets a place, whether workers turn), header_peek.c (how long a first head is), request_validation.c (what a request may look like) and http_exchange.c (what
 * libmicrohttpd calls for one connection). */
#ifndef TOCSIN_IO_HTTP_SERVER_HTTP_SERVER_INT_H
#define TOCSIN_IO_HTTP_SERVER_HTTP_SERVER_INT_H

#include "base/lock.h"
#include "io/http_server/basic_auth_int.h"
#include "io/http_server/http_server.h"
#include "io/net/addr.h"
#include "io/net/tls.h"
#include "io/os/thread.h"

#include <microhttpd.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/socket.h>

enum conn_phase { CONN_HEADERS, CONN_BODY, CONN_HANDLED, CONN_WRITING, CONN_IDLE };

enum {
    UNSENT_BYTES = 16 * 1024
}; /* made for a client beyond what it has room for: else who reads nothing has megabytes written for it */
enum { HURRY_MS = 2000 }; /* for a client in the reserve to say what it wants */

/* What is known of a connection when it is accepted; libmicrohttpd carries it along as the client's address. */
struct arrival {
    struct sockaddr_storage from; /* first */
    struct ip holder;
    uint64_t number; /* of the worker's connections, in the order of their coming */
    bool hurried, pulse;
};

/* A connection whose first request has not shown yet how long its head is (header_peek.c). */
struct newcomer {
    int fd;
    struct arrival arrival;
    int64_t since_ms;
};
enum {
    NEWCOMERS_MAX = 64,
    SHORT_HEAD_BYTES = 8 * 1024,
    LONG_HEAD_BYTES = 1024 * 1024, /* as Go's server */
};

/* One thread of libmicrohttpd. All but the last line: server lock; connections that it lost are counted as taken and left
 * when the next one arrives. */
struct worker {
    struct http_server *server;
    struct MHD_Daemon *daemon;
    bool long_heads;             /* has room for them, and closes after each answer */
    uint64_t given, taken, left; /* connections, pulses included */
    uint64_t pulse,
        pulses_open; /* the number of the last pulse; those taken and not left. They hold nobody's place */
    _Atomic uint64_t handled;               /* requests; its own thread writes */
    uint64_t done_before;                   /* taken + handled, at the last look */
    pthread_t thread;                       /* known once it has taken something */
    int64_t cpu_ns;                         /* it had used; accept thread */
    int64_t waited_ms, still_ms, pulsed_ms; /* accept thread */
};

extern _Thread_local struct worker *worker_here; /* whose thread this is; NULL: not a pool thread */

/* One connection: the server's shadow of libmicrohttpd's. Born and buried on a pool thread. */
struct conn {
    struct conn *prev, *next; /* server's list, the newest first; server lock */
    struct http_server *server;
    struct ip holder; /* its client's address, as far as places are shared by it */
    struct worker *worker;
    bool once; /* closes after its answer */
    bool
        head_due; /* pool thread: the request line is there, and we have not been shown the rest of the head */
    uint64_t
        heard_bytes; /* pool thread: of the requests whose heads were taken, with their bodies */
    bool hurried; /* has a place of the reserve; written on the pool thread under the server lock */
    struct MHD_Connection *mhd;
    int fd;
    atomic_int phase;         /* enum conn_phase; written by the pool thread */
    _Atomic int64_t since_ms; /* of the phase, or of the last piece written */
    _Atomic int64_t moved_ms; /* the last piece of a body read; CONN_BODY only */
    int64_t looked_ms; /* the since_ms for which the watch has looked for a hang-up; server lock */
    uint64_t taken_bytes;  /* by the client, when the watch last looked; server lock */
    struct exchange *held; /* while it sleeps; server lock */
    bool abandoned;        /* the exchange was taken from it: answer 503; server lock */
    bool cut;              /* its socket was shut down by the watch; server lock */
    bool slept;            /* pool thread: went to sleep and has not been seen awake since */
    struct tls_server *tls;
    char peer[ADDR_TEXT_MAX];
};

/* Who may touch an exchange, and when it ends:
 *
 *   READING --(headers, body)--> HANDLING --finish--> DONE           the pool thread answers when handle() returns
 *                                    |                  ^
 *                          handle() returned first      | finish: wakes the connection
 *                                    v                  |
 *                                SUSPENDED -------------+
 *                                    | the watch gives up (timeout, stop)
 *                                    v
 *                                ABANDONED --finish--> freed by whoever finishes
 *
 * Before DONE and in it, the pool thread frees it when the request is over. */
enum exchange_state {
    EXCHANGE_READING,
    EXCHANGE_HANDLING,
    EXCHANGE_SUSPENDED,
    EXCHANGE_DONE,
    EXCHANGE_ABANDONED
};

enum exchange_stage {
    STAGE_HEADERS,
    STAGE_COMPARE,
    STAGE_BODY,
    STAGE_LINGER,
    STAGE_HANDLE,
    STAGE_ANSWERED
};

struct exchange {
    struct http_exchange pub; /* first */
    struct http_server *server;
    struct conn *conn;
    struct MHD_Connection *mhd;
    atomic_int state; /* enum exchange_state */
    enum exchange_stage stage;
    struct arena arena;
    struct buf body;
    size_t body_counted; /* in server->bodies_bytes */
    bool head, reject, add_headers;
    uint64_t discarded;
    struct http_guard *guard;
    struct guard_ticket ticket;
    struct ip holder;     /* its client's address, as conn.holder */
    bool heavy;           /* a long request: the next one waits for it */
    bool pulled, pull_ok; /* the first piece of the answer is made */
    struct buf piece;     /* of a pulled body */
    size_t piece_at;
    bool piece_last, corked;
    struct exchange *next_free;
};

struct listener {
    int fd;
    struct addr addr;
    char text[ADDR_TEXT_MAX];
};

/* A thread for work that would hold up the workers, and what waits for it (worker_queue.c). */
struct lane {
    struct http_server *server;
    const char *name;
    void (*work)(struct exchange *x);
    bool until_finished;             /* the next exchange waits until the one before is finished */
    _Atomic int64_t needed_until_ms; /* its kind of work has taken long of late */
    struct lock lock;                /* guards the rest; rank: above the server's */
    pthread_cond_t changed;
    struct exchange *first; /* waiting, by next_free */
    struct ip last;
    bool busy, stop;
    struct thread thread;
};
enum { HEAVY_BYTES = 256 * 1024 };

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define HTTP_STACK_BYTES ((size_t)32 << 20)
#else
/* Handlers parse expressions, which nest deeply; a stack is memory only where it is touched. */
#define HTTP_STACK_BYTES ((size_t)8 << 20)
#endif

struct http_server {
    atomic_uint refs; /* the owner, and one per abandoned exchange */
    struct http_server_config config;
    struct str timeout_text;
    struct listener *listeners;
    size_t listeners_count;
    struct worker *workers;
    size_t workers_count;
    struct guard_comparer *comparer;
    struct lane heavy, slow, answers;

    struct thread watch;
    int wake_fd;
    bool accept_paused; /* these and the next: accept thread */
    size_t turn;
    struct newcomer *newcomers;
    atomic_size_t newcomers_count; /* written by the accept thread */
    int64_t looked_ms, beat_ms,
        beaten_ms; /* beat: of the service manager's watchdog, 0: it has none */

    /* Guards the lists and what a connection's comment names. Rank: before libmicrohttpd's own locks. */
    struct lock lock;
    pthread_cond_t quiet; /* running or connections went down */
    struct conn *conns, *conns_oldest;
    size_t conns_count, hurried_count;
    size_t leaving;        /* cut, and not yet gone */
    bool waiting_for_room; /* wake the accept thread when a connection goes */
    struct ip heaviest;    /* the address that holds most, at heaviest_ms */
    int64_t heaviest_ms;
    bool heaviest_stays; /* and none of its connections can give way */
    struct exchange *free_list;
    size_t free_count, sleeping; /* sleeping: suspended and not yet back on their pool thread */
    bool cutting;                /* no connection may go to sleep any more */
    _Atomic size_t bodies_bytes; /* of all requests, as far as they have come */
    atomic_uint running;         /* exchanges between their request line and their end */
    atomic_bool stopping;        /* answers close their connections */
};

struct http_server *server_retain(struct http_server *s);
void server_release(struct http_server *s);

/* Callbacks of libmicrohttpd; arg is the server, conn_notify's the worker. */
void *exchange_begin(void *arg, const char *uri, struct MHD_Connection *mhd);
enum MHD_Result exchange_access(void *arg, struct MHD_Connection *mhd, const char *url,
                                const char *method, const char *version, const char *upload,
                                size_t *upload_bytes, void **context);
void exchange_end(void *arg, struct MHD_Connection *mhd, void **context,
                  enum MHD_RequestTerminationCode code);
void conn_notify(void *arg, struct MHD_Connection *mhd, void **context,
                 enum MHD_ConnectionNotificationCode code);

/* Shuts the socket down; libmicrohttpd sees an end of file and cleans up. Server lock held. */
void conn_cut(struct conn *c);
void server_wake(struct http_server *s); /* the accept thread */

/* http_accept.c. How many connections there are; server lock held. The rest takes it. */
size_t open_connections(const struct http_server *s);
/* Accept thread: takes what waits at a listener, a bounded number at a time. */
size_t accept_some(struct http_server *s, const struct listener *l);
bool is_full(struct http_server *s);
/* Hands it to a worker, which takes the descriptor over. */
void give_place(struct http_server *s, int fd, struct arrival *a, bool long_head);
void watch_workers(struct http_server *s, int64_t now);
/* Pool thread: whether it still has a place of the reserve only. */
bool conn_is_hurried(struct conn *c);

/* header_peek.c. Accept thread: takes the descriptor over; what to poll; looks at those that have something to say. */
void arrivals_take(struct http_server *s, int fd, const struct arrival *a, int64_t now);
size_t arrivals_poll(const struct http_server *s, struct pollfd *fds);
void arrivals_look(struct http_server *s, const struct pollfd *fds, size_t n, int64_t now);
void arrivals_hurry(struct http_server *s); /* hands all of them over */
void arrivals_free(struct http_server *s);

/* worker_queue.c */
void lane_init(struct lane *l, struct http_server *s, const char *name,
               void (*work)(struct exchange *x), bool until_finished);
void lane_deinit(struct lane *l);
bool lane_take(struct lane *l, struct exchange *x); /* false: the caller has to do it */
void lane_go_on(struct lane *l); /* an exchange that others waited for is finished */
void lane_stop(struct lane *l);  /* once what waits is done */
bool lane_is_needed(struct lane *l);
void handle_timed(struct exchange *x);
void handle_work(struct exchange *x);
bool first_piece(struct exchange *x); /* of a pulled answer, into x->piece; false: it broke */
void answer_work(struct exchange *x); /* http_exchange.c */

/* request_validation.c. What is wrong with a head that two HTTP programs might read differently, or that Go's server refuses; empty
 * if nothing. `version` as sent: "HTTP/1.1". Pure. */
struct str head_fault(const struct http_request *req, struct str version);
/* libmicrohttpd refuses a request by itself, with this status. If it is for its head, the client is dealt with here. */
void head_complaint(struct worker *w, unsigned status);

/* Takes a sleeping exchange from its connection, which is woken to answer 503. Server lock held. */
bool conn_abandon(struct conn *c);
void exchange_free_all(struct http_server *s);

#endif
