/* Receivers: one file each in receivers/ and one row in dispatch/notify/receivers/registry.h, one engine for all of them (send.h).
 *
 * A receiver is a small state machine over responses: step() is called first without a response and names the first
 * request; with each answer it names the next one, or ends the attempt. Most need one step; jira searches, writes and
 * moves; wechat fetches a token first. Rows hold no sockets and no clocks, so that a test drives them with values.
 *
 * Thread: the send thread. Texts that step() makes live in the attempt's arena, which ends with the attempt. */
#ifndef TOCSIN_DISPATCH_NOTIFY_RECEIVER_H
#define TOCSIN_DISPATCH_NOTIFY_RECEIVER_H

#include "base/arena.h"
#include "base/err.h"
#include "base/yaml/bind.h"
#include "dispatch/notify/notification.h"
#include "dispatch/notify/receivers/registry.h"
#include "io/http/client_config.h"
#include "io/http/message.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum send_reason { /* label values of alertmanager_notifications_failed_total */
                   SEND_REASON_OTHER,
                   SEND_REASON_CLIENT,
                   SEND_REASON_SERVER,
                   SEND_REASON_CANCELED,
                   SEND_REASON_DEADLINE,
                   SEND_REASON_AUTH,
                   SEND_REASON_RATE_LIMITED,
                   SEND_REASONS
};

enum send_verdict {
    SEND_REQUEST, /* *next is to be performed, then step() again */
    SEND_DONE,    /* delivered (or nothing to deliver) */
    SEND_RETRY,   /* failed; worth another attempt */
    SEND_FAIL,    /* failed for good */
};

struct send_request {
    struct str method, url; /* absolute */
    struct http_header headers[16];
    size_t headers_count;
    struct str body;
    const struct http_client_config
        *http;             /* credentials, TLS, proxies; NULL: none of them, nor the receiver's */
    int64_t timeout_ms;    /* 0: only the attempt's deadline */
    struct str secrets[2]; /* that are sent in the body, or in a header other than Authorization */
    bool secret_url;       /* errors show <redacted> */
    const struct smtp_job *smtp; /* email only: instead of all the above */
};

struct send_response {
    bool arrived; /* false: no answer; err says why */
    int status;
    const struct http_header *headers;
    size_t headers_count;
    struct str body; /* cut at SEND_RESPONSE_BYTES_MAX */
    struct err err;  /* transport error as Go words it */
    bool timed_out;  /* request.timeout_ms ran out */
    bool smtp_retry; /* a failed delivery of mail that another attempt may not have */
};

struct send_error {
    enum send_reason reason;
    struct err err;
};

struct send_cache;
struct template_set;
struct template_renderer;
struct zone;
struct receiver_env { /* what all attempts of a configuration share */
    struct template_set *templates;
    struct str hostname, user_agent;
    bool (*read_file)(struct str path, struct buf *out,
                      struct err *err); /* *_file fields, at each attempt */
    struct str (*environment)(
        const char *name); /* of the process, for cloud credentials; NULL: empty */
    struct zone *(*zone)(void *arg,
                         struct str name); /* template_hooks.zone, without arg; NULL: UTC only */
};

struct send_attempt {
    const struct receiver_env *env;
    const struct receiver_row *row;
    const void *config; /* the row's config struct */
    const struct notification *n;
    struct template_renderer
        *renderer;              /* of env->templates, on the send thread: texts are compiled once */
    struct labels route_labels; /* rendered (notify_io.c does it once per attempt) */
    struct send_cache *cache;   /* rows' memory between attempts: tokens (send.h); may be NULL */
    struct arena *arena;        /* lives as long as the attempt */
    struct wire_time now;       /* wall clock of the attempt */
    int state;                  /* the row's own; 0 at first */
    void *memory;               /* the row's own, in the arena */
    /* What goes into the nflog entry; starts as the notification's data. */
    struct nflog_value *data;
    size_t data_count;
    /* The first template error of the attempt and the field that caused it, in the arena. Each is empty if there is none. */
    struct str template_error, template_error_field;
};

struct receiver_defaults; /* receivers_config.h */
struct receiver_row {
    struct bind_type bind; /* the table of its configuration; bind.size is that of the struct */
    const char *name;      /* "webhook": metrics, nflog, logs */
    bool
        keeps_paths; /* file names of its http_config are not taken to start at the configuration file */
    bool
        reads_success; /* it needs the body of a 2xx; for the others one that breaks off is a success */
    /* Inherits and checks; `config` is the kind's struct. The arena is the configuration's. */
    bool (*finish)(void *config, const struct receiver_defaults *global, struct arena *a,
                   struct err *err);
    void (*use)(void *config,
                struct arena *a); /* after that, if a route names the receiver; may be NULL */
    enum send_verdict (*step)(struct send_attempt *at, const struct send_response *res,
                              struct send_request *next, struct send_error *why);
    /* Files that are read once, when the configuration is put in force, and not at each attempt. NULL: there are none.
     * Nobody else has seen the config as yet. */
    bool (*load)(void *config, const struct receiver_env *env, struct arena *a, struct err *err);
    uint64_t (*alerts_max)(
        const void *config); /* a message has only the first so many; 0, or NULL: all */
};
/* For load(): the file's text, trimmed, in the arena; errors get the prefix. "" for an empty path. */
MUST_CHECK bool receiver_load_secret(const struct receiver_env *env, struct arena *a,
                                     struct str path, const char *prefix, struct str *out,
                                     struct err *err);

#define SEND_RESPONSE_BYTES_MAX (64 * 1024)

#define RECEIVER_DECLARE(kind, row, ...) extern const struct receiver_row row;
RECEIVERS(RECEIVER_DECLARE)
extern const struct receiver_row *const receiver_rows[RECEIVER_KINDS];
extern const enum receiver_kind receiver_check_order[RECEIVER_KINDS];

#endif
