/* The interface between the sender and the integrations. Each integration has a file in
 * receivers/ and an entry in receivers/registry.h; send.h has their common helpers.
 *
 * An integration is a small state machine. Its step() is first called without a response and
 * produces the first request. Each later call receives a response and either produces another
 * request or ends the attempt. Most integrations need one request; Jira searches, writes and
 * transitions, and WeChat fetches a token first. Integrations use no sockets or clocks, so tests
 * can drive them directly.
 *
 * step() runs in the sender and allocates in the attempt's arena. */
#ifndef TOCSIN_NOTIFY_RECEIVER_H
#define TOCSIN_NOTIFY_RECEIVER_H

#include "base/arena.h"
#include "base/err.h"
#include "base/yaml/bind.h"
#include "io/http/client_config.h"
#include "io/http/message.h"
#include "notify/notification.h"
#include "notify/receivers/registry.h"
#include "notify/request_rate.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum send_reason { /* Values of the reason label of alertmanager_notifications_failed_total. */
                   SEND_REASON_OTHER,
                   SEND_REASON_CLIENT,
                   SEND_REASON_SERVER,
                   SEND_REASON_CANCELED,
                   SEND_REASON_DEADLINE,
                   SEND_REASON_AUTH,
                   SEND_REASON_RATE_LIMITED,
                   SEND_REASON_TEMPLATE,
                   SEND_REASON_FILE_READ,
                   SEND_REASON_CONFIG,
                   SEND_REASON_REQUEST,

                   /* These cannot occur in tocsin. Their series exist for queries that name
                    * them. */
                   SEND_REASON_ENCODING,
                   SEND_REASON_MISSING_CONTEXT,
                   SEND_REASONS
};

enum send_outcome {
    SEND_REQUEST, /* Perform *next, then call step() with the response. */
    SEND_DONE,    /* The notification was delivered, or nothing had to be sent. */
    SEND_RETRY,   /* The attempt failed and should be retried. */
    SEND_FAIL,    /* The attempt failed permanently. */
};

struct send_request {
    struct str method, url; /* The URL is absolute. */
    struct http_header headers[16];
    size_t headers_count;
    struct str body;

    /* Credentials, TLS and proxy settings. If NULL, none are used, not even the receiver's. */
    const struct http_client_config *http;
    int64_t timeout_ms;          /* If 0, only the attempt's deadline applies. */
    struct str secrets[2];       /* Secrets in the body or in a header other than Authorization. */
    bool secret_url;             /* Errors show <redacted> in place of the URL. */
    bool secret_body;            /* The user has written the body, so it may contain a key. */
    bool is_webhook;             /* See struct delivery_rules. */
    bool needs_confirmation;     /* step() searches the body of the response for a success. */
    struct request_limit limit;  /* A request waits for its turn, or fails temporarily. */
    const struct smtp_job *smtp; /* For email; replaces all fields above. */
};

struct send_response {
    bool arrived; /* If false, there was no response and err is set. */
    int status;
    const struct http_header *headers;
    size_t headers_count;
    struct str body;     /* May be truncated, except with status 2xx and reads_success. */
    struct err err;      /* Transport error, in Go's wording. */
    bool timed_out;      /* The request's timeout_ms expired. */
    bool is_misdirected; /* It has not `arrived`, because this 2xx response may be a proxy's. */
    bool smtp_retry;     /* An email delivery failed temporarily. */
    bool smtp_content;   /* The mail server has seen the message. */
    bool smtp_too_large; /* The mail server refused the size of the message. */
};

struct send_error {
    enum send_reason reason;
    struct err err;               /* Every client can read it, so it must not quote a response. */
    char quotation[ERR_TEXT_MAX]; /* What follows err in the log and in the report of a test. */
    int64_t retry_after_ms;       /* The pause that the service needs before a retry, or 0. */
    bool is_unrelated_to_message; /* Another message would not help, whatever the status. */
};

struct message;
struct render_data;
struct render_disclosure;
struct send_render;
struct send_cache;
struct template_set;
struct template_renderer;
struct zone;
struct receiver_env { /* The environment that all attempts of a configuration share. */
    struct template_set *templates;
    struct str hostname;

    /* Reads a file for load(). It may block, so step() uses send_read_file() instead. */
    bool (*read_file)(void *arg, struct str path, struct buf *out, struct err *err);
    void *read_file_arg;

    /* Looks up an environment variable, for cloud credentials. If NULL, all variables are empty. */
    struct str (*environment)(const char *name);

    /* Returns an error message without the values of --config.expand-env. It may be NULL. */
    struct str (*hide)(const void *arg, struct arena *arena, struct str message);
    const void *hide_arg;

    /* Looks up a time zone, as template_hooks.zone does, with a NULL arg. If NULL, only UTC exists.
     */
    struct zone *(*zone)(void *arg, struct str name);
    const struct zone *local_zone; /* Lives as long as the configuration. NULL means UTC. */
};

/* The number of files that one attempt can read. */
#define SEND_FILES_MAX 5

/* A file that the driver has read for an attempt. */
struct send_file {
    struct str path, text;
    const struct err *err; /* NULL if the file was read. */
};

/* Why the configured message cannot be delivered. */
enum content_fault { CONTENT_OK, CONTENT_TEMPLATE_ERROR, CONTENT_TOO_LARGE, CONTENT_REJECTED };

struct send_attempt {
    const struct receiver_env *env;
    const struct receiver_type *type;
    const void *config; /* The integration's configuration struct. */
    const struct notification *notification;

    /* Caches the compiled form of env->templates in the sender. */
    struct template_renderer *renderer;
    struct labels route_labels; /* Rendered once per attempt. */
    struct send_cache *cache;   /* Tokens kept between attempts; may be NULL. */
    struct arena *arena;        /* Freed when the attempt ends. */
    struct wire_time now;       /* Wall clock time of the current step. */
    int state;                  /* For use by the integration; initially 0. */
    void *memory;               /* For use by the integration; points into the arena. */

    /* Called regularly while a template advances. May be NULL. */
    void (*rendering)(void *arg);
    void *rendering_arg;

    /* Converts an international domain, as dns_ascii_name() does. May be NULL. */
    struct str (*ascii_name)(struct arena *arena, struct str name);

    bool is_preview; /* Secrets are placeholders, and the first request is shown instead of sent. */
    bool is_actionable; /* message_style is actionable, and the receiver has not rejected it. */
    const struct message *message; /* Set once the attempt has used that style. */

    enum content_fault fault; /* The first one of the attempt. */
    struct str fault_error;   /* Describes it to operators. No message may contain it. */
    bool may_substitute;      /* A substitute is allowed, and none has been rendered. */
    bool is_substitute;       /* See substitute.h. This implies is_actionable. */
    const struct render_data *template_data; /* That of the last message, for its substitute. */
    struct str delivery_id; /* See notification_delivery_id(). Each message has its own. */
    bool had_style;         /* The configured message was actionable, at least at first. */
    const struct render_disclosure *disclosure; /* What the substitute may show. */
    struct str_list rejected_fields; /* Those that the service has named in refusing the message. */
    struct str deliverable_text; /* What Alertmanager would send in spite of a template error. */

    /* The driver reads the files that send_list_files() names before the first step. */
    struct send_file files[SEND_FILES_MAX];
    size_t files_count;

    /* Receiver data for the log entry, initialized from the notification. */
    struct nflog_value *data;
    size_t data_count;
    /* The first template error of the attempt and the field that caused it, in the arena. Each is
     * empty if there is none. */
    struct str template_error, template_error_field;
};

/* Receiver data which says that an accepted message may not have had the alerts. It is evidence for
 * the outcome of their incidents, and does not affect notifications. */
#define SEND_DEFECT_KEY        "tocsin.defect"
#define SEND_DEFECT_TOO_LONG   "too_long"
#define SEND_DEFECT_REDIRECTED "redirected"
#define SEND_DEFECT_TEMPLATE   "template"

struct receiver_defaults; /* Defined in receivers_config.h. */

/* A default template that `message_style: actionable` replaces. */
struct styled_field {
    const char *default_text;
    struct str (*render)(struct send_render *render); /* Allocates in the attempt's arena. */
};

/* Describes one kind of integration. */
struct receiver_type {
    struct bind_type bind; /* Schema of the configuration struct. */
    const char *name;      /* Name in metrics, the notification log and log messages. */

    /* File names in http_config are not resolved relative to the configuration file. */
    bool keeps_paths;

    /* The integration needs the body of a 2xx response. Otherwise an incomplete body still counts
     * as success. */
    bool reads_success;

    /* Its requests can contain the alerts themselves, besides the output of templates. */
    bool sends_alerts;

    /* Ends with a zeroed entry. It is NULL if message_style has no effect on the integration. */
    const struct styled_field *styled_fields;

    /* Like styled_fields, for a substitute (substitute.h). It is NULL if there is none. */
    const struct styled_field *substitute_fields;

    /* Returns whether substitute_fields applies to a configuration. If NULL, it always does. */
    bool (*has_substitute)(const void *config);

    /* Inherits global settings and validates config, allocating in the configuration's arena. */
    bool (*finish)(void *config, const struct receiver_defaults *global, struct arena *a,
                   struct err *err);

    bool opens_incidents; /* It gets no announcements, each of which would open one. */

    /* Called after finish() if a route uses the receiver. May be NULL. */
    void (*use)(void *config, struct arena *a);

    /* Advances an attempt. response is NULL on the first call. Sets *next for SEND_REQUEST and *why
     * on failure. */
    enum send_outcome (*step)(struct send_attempt *attempt, const struct send_response *response,
                              struct send_request *next, struct send_error *why);

    /* Names the files that step() may read, by calling send_add_file(). If NULL, these are all
     * files that top-level *_file fields name. */
    void (*list_files)(struct send_attempt *attempt);

    /* Reads the files that are needed once per configuration, before config is shared. May be NULL.
     */
    bool (*load)(void *config, const struct receiver_env *env, struct arena *a, struct err *err);

    /* Returns the maximum number of alerts per message. A result of 0 or a NULL pointer means no
     * limit. */
    uint64_t (*alerts_max)(const void *config);
};

static inline bool receiver_has_substitute(const struct receiver_type *type, const void *config)
{
    return type->substitute_fields && (!type->has_substitute || type->has_substitute(config));
}

/* Reads a file for load() and sets *out to its trimmed contents, allocated in the arena. An empty
 * path gives an empty string. An error starts with prefix. */
MUST_CHECK bool receiver_load_secret(const struct receiver_env *env, struct arena *arena,
                                     struct str path, const char *prefix, struct str *out,
                                     struct err *err);

#define SEND_RESPONSE_BYTES_MAX (64 * 1024)

/* The limit with reads_success or needs_confirmation, because services repeat the message in the
 * response. */
#define SEND_PARSED_RESPONSE_BYTES_MAX (4 * 1024 * 1024)

#define RECEIVER_DECLARE(kind, row, ...) extern const struct receiver_type row;
RECEIVERS(RECEIVER_DECLARE)
extern const struct receiver_type *const receiver_types[RECEIVER_KINDS];

#endif
