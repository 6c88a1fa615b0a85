/* How a mechanism runs: a state machine without clock, sockets or files of its own. It is told what happened, and leaves in
 * `struct mechanism` what must happen next: requests to make, when to be woken, groups that changed. discovery_io.c is the
 * edge that does it; tests do it by hand.
 *
 * Most mechanisms look at something every so often and need not know this page: see refresh.h. */
#ifndef TOCSIN_DISCOVERY_MECHANISM_H
#define TOCSIN_DISCOVERY_MECHANISM_H

#include "base/arena.h"
#include "base/clock.h"
#include "base/fs.h"
#include "base/map.h"
#include "base/rng.h"
#include "discovery/provider.h"
#include "discovery/stats.h"
#include "io/http/message.h"
#include "model/target_group.h"

struct mechanism;

#define ANSWER_BYTES_MAX ((size_t)64 << 20) /* of one answer */

/* ---- Requests ---- */

enum ask_kind {
    ASK_HTTP,
    ASK_UDP, /* a DNS message there, and the packet back that begins with the same two bytes */
    ASK_TCP, /* a DNS message with its length before it, there and back */
    ASK_FOLDER, /* told of every change in a folder, by piece(); answered only if that is not possible */
};
struct answer {
    bool arrived; /* else err */
    int status;
    const struct http_header *headers;
    size_t headers_count;
    struct str url; /* the last one, after redirects */
    struct buf body;
    struct err err;
};
struct ask {
    enum ask_kind kind;
    struct arena arena;     /* of the ask; its texts live there or longer */
    struct str url;         /* of HTTP; "127.0.0.1:53"; a folder's path */
    struct str unix_socket; /* connect there instead; empty: no */
    struct str method;      /* "GET" */
    struct http_header *headers;
    size_t headers_count, headers_capacity;
    struct str body;
    const struct http_client_config *http;
    int64_t timeout_ms; /* 0: none */
    bool streamed;      /* the body comes in pieces, and is not kept */
    void *who;          /* the asker's own */
    struct answer answer;
    struct ask *next; /* in mechanism.asks or .dropped */
    void *flight;     /* the edge's */
};
struct ask *mechanism_ask(struct mechanism *m, enum ask_kind kind,
                          struct str url); /* copies the url; made after this event */
void ask_header(struct ask *a, const char *name, struct str value);      /* copies the value */
void ask_post(struct ask *a, const char *content_type, struct str body); /* borrows the body */
/* An ask is the mechanism's to end: by ask_free() once it has been answered, by mechanism_drop_ask() before. */
void ask_free(struct ask *a); /* NULL is fine */
void mechanism_drop_ask(struct mechanism *m, struct ask *a);
struct str answer_header(const struct answer *r, struct str name); /* any case; empty if absent */
/* False with what is wrong: no answer came, or its status is not 200. "server returned HTTP status 500 Internal Server Error" */
MUST_CHECK bool answer_check(const struct answer *r, struct err *err);
/* "unsupported content type \"text/plain\"": upstream is strict about it for some. */
MUST_CHECK bool answer_check_is_json(const struct answer *r, struct err *err);

/* ---- Mechanisms ---- */

struct mechanism_world { /* what all have; outlives them */
    struct fs *fs;
    const char *const *environ;
    struct str host_name; /* of this machine */
    struct discovery_stats *stats;
    uint64_t seed;
};
struct mechanism_type {
    size_t size; /* of the struct that begins with struct mechanism */
    void (*start)(struct mechanism *m);
    void (*wake)(struct mechanism *m); /* m->wake has come; it is MONO_NEVER then */
    /* False: no more of this; the ask is answered with ERR_CANCELLED. It is not dropped from within. */
    bool (*piece)(struct mechanism *m, struct ask *a,
                  struct str bytes);                    /* NULL: nothing is streamed */
    void (*answer)(struct mechanism *m, struct ask *a); /* the ask is the mechanism's now */
    void (*stop)(struct mechanism *m); /* frees what is its own, and ends its asks; may be NULL */
};
struct mechanism {
    const struct mechanism_type *type;
    const struct discovery_kind *kind;
    const struct kind_config *config;
    const struct mechanism_world *world;
    struct str consumer; /* the first that wanted it, for logs and metrics */
    struct rng rng;
    mono_ms now;           /* set before each event */
    struct wire_time wall; /* as well */

    /* What must happen now. */
    struct ask *asks, *dropped; /* newest first */
    mono_ms wake;
    bool changed;  /* groups */
    bool received; /* there was news, whether or not it changed anything */
    bool partial;  /* it has begun to know: the rest is on its way */

    struct map groups; /* source -> const struct target_group * */
};
struct mechanism *mechanism_new(const struct discovery_kind *kind, const struct kind_config *config,
                                const struct mechanism_world *world, struct str consumer);
/* First stop, then the edge ends what was dropped, then free. */
void mechanism_stop(struct mechanism *m);
void mechanism_free(struct mechanism *m); /* NULL is fine */

/* Takes the reference. A group that is as before changes nothing; one without targets is dropped. */
void mechanism_put_group(struct mechanism *m, const struct target_group *g);
void mechanism_drop_group(struct mechanism *m, struct str source);
struct str world_env(const struct mechanism_world *w, const char *name); /* empty if unset */
/* A file's text, in the arena. */
MUST_CHECK bool world_read(const struct mechanism_world *w, struct arena *a, struct str path,
                           size_t bytes_max, struct str *text, struct err *err);

struct str url_without_slash(struct str url); /* at its end */

#endif
