/* What the receivers share: rendering fields, building JSON bodies, cutting texts, reading secrets, judging answers. A row's
 * step() is written with these; none of them performs anything.
 *
 * Texts that they return live in the attempt's arena. Thread: the send thread. Upstream: alertmanager notify/util.go. */
#ifndef TOCSIN_DISPATCH_NOTIFY_SEND_H
#define TOCSIN_DISPATCH_NOTIFY_SEND_H

#include "base/json/writer.h"
#include "base/yaml/doc.h"
#include "dispatch/notify/receiver.h"
#include "dispatch/notify/render_data.h"
#include "io/auth/json_members.h"

#include <stdbool.h>
#include <stddef.h>

/* ---- Rendering ---- */

#define SEND_TEXT_BYTES_MAX  (16 * 1024 * 1024) /* of all texts of an attempt together */
#define SEND_FIELD_BYTES_MIN (64 * 1024)        /* what a text may take even when that is used up */

/* Fields are rendered one after another; the first failure sticks, and every later field is empty. */
struct send_render {
    struct send_attempt *at;
    struct render_data data;
    struct template_hooks hooks;
    size_t bytes_left;
    bool failed;
    struct err err;
};
/* Records a template error in at->template_error, unless the attempt already has one. `field` names the configuration field and may be
 * empty. The rendering functions below call it, so a receiver does not have to; notify_io.c reports the error when the attempt ends. */
void send_record_template_error(struct send_attempt *at, struct str field, const struct err *err);
/* Over the first alerts_max alerts of the notification (0: all). */
void send_render_init(struct send_render *r, struct send_attempt *at, size_t alerts_max);
/* The rendered text, of the first alerts only if all are past a limit of templates; on failure what was written before it. */
struct str send_text(struct send_render *r, struct str text);
struct str send_html(struct send_render *r, struct str text);
/* send_text(); if it is the first that fails, the error begins with its name. */
struct str send_field(struct send_render *r, struct str text, const char *name_fmt, ...)
    PRINTF_LIKE(3, 4);

/* The copy-and-decode rule of custom payloads: the tree as JSON with every string rendered, and replaced by what
 * it decodes to as YAML if that is no string. tree NULL: null. Errors: of templates, and values that JSON cannot hold. */
MUST_CHECK bool send_tree_json(struct send_render *r, const struct yaml_node *tree,
                               struct json_writer *w, struct err *err);

/* ---- Texts ---- */

struct str send_group_id(struct send_attempt *at); /* SHA-256 of the group key, in hex */
struct str send_cut_bytes(struct arena *a, struct str s,
                          size_t n); /* whole runes within n-3 bytes, then …; n > 3 */
/* … behind the first n-1 runes, and a warning that names `what`. n > 3. */
struct str send_cut_runes(struct send_attempt *at, struct str s, size_t n, const char *what);
bool send_is_firing(const struct send_attempt *at);
MUST_CHECK bool send_read_file(struct send_attempt *at, struct str path, bool trim, struct str *out,
                               struct err *err);
/* Unless *text is there, it is read from the file; false with *why, whose error begins with `prefix`. */
MUST_CHECK bool send_secret(struct send_attempt *at, struct str *text, struct str file, bool trim,
                            const char *prefix, struct send_error *why);
/* base and path joined by exactly one slash. Either may have a query; both end up behind the path. */
struct str send_url_join(struct arena *a, struct str base, struct str path);
/* A value of the notification log's receiver data; empty if absent. */
struct str send_data_get(const struct send_attempt *at, struct str key);
void send_data_set(struct send_attempt *at, struct str key, struct str value);

/* ---- Bodies ---- */

/* Writers of JSON. Each ends with one of the calls that take what it holds into the arena, or with jw_items(). */
struct json_writer *send_json(struct send_attempt *at);
struct str send_json_take(struct send_attempt *at, struct json_writer *w);
struct json_writer *send_object(struct send_attempt *at); /* of a body, inside of its object */
/* The text, with the newline that Go's encoder writes. */
struct str send_object_end(struct send_attempt *at, struct json_writer *w);
const char *send_quote(struct send_attempt *at, struct str text); /* as a string of JSON */

/* The values of another writer as an array; left out if there are none. */
void jw_items(struct json_writer *w, struct str key, struct json_writer *items);
void jw_optional(struct json_writer *w, struct str key, struct str value); /* left out if empty */
void jw_flag(struct json_writer *w, struct str key, bool value);           /* left out if false */

/* The webhook's body, of the alerts that r has; incident.io takes it too. */
struct str send_data_body(struct send_render *r, const char *version, size_t truncated);

/* ---- Requests ---- */

/* A request with the receiver's HTTP configuration and a JSON body. */
void send_post_json(struct send_attempt *at, struct send_request *next, struct str url,
                    struct str body);
void send_header(struct send_request *next, struct str name, struct str value);

/* step() of the rows that POST one JSON body to a URL which is itself the secret, inline or (url empty) in a file that is
 * read at each attempt. The body is built from a render over all alerts, before the file is read. */
struct send_hook {
    struct str url, url_file;
    struct str (*build_body)(struct send_attempt *at, struct send_render *r);
};
enum send_verdict send_hook_step(struct send_attempt *at, const struct send_response *res,
                                 struct send_request *next, struct send_error *why,
                                 const struct send_hook *hook);

/* ---- Verdicts ---- */

enum send_verdict send_fail(struct send_error *why, enum send_reason reason, const char *fmt, ...)
    PRINTF_LIKE(3, 4);
enum send_verdict send_retry(struct send_error *why, enum send_reason reason, const char *fmt, ...)
    PRINTF_LIKE(3, 4);
/* The failure of a field: final, with the render's error behind the prefix ("" for none). */
enum send_verdict send_template_failed(struct send_error *why, const struct send_render *r,
                                       const char *prefix);
enum send_reason send_status_reason(int status);

/* No answer: the transport's error, retried. `what` names the timeout ("webhook"), NULL if the request had none. */
enum send_verdict send_no_answer(const struct send_response *res, struct send_error *why,
                                 const char *what, int64_t timeout_ns);
/* No answer as above; 2xx SEND_DONE; 5xx and `retry_code` (0: none) SEND_RETRY; others SEND_FAIL. The error is
 * "unexpected status code N: detail". */
enum send_verdict send_check_status(const struct send_response *res, int retry_code,
                                    struct str detail, struct send_error *why);
/* A 2xx whose body (quoted, cut) is not the JSON that the service promises: retried. */
enum send_verdict send_unreadable_json(struct send_error *why, struct str body,
                                       const struct err *err);
/* Of chats: the rendered channel is kept as at->memory, and `channel "NAME": ` put before the error of an answer that failed. */
struct str send_keep_channel(struct send_attempt *at, struct str channel);
enum send_verdict send_name_channel(struct send_attempt *at, struct send_error *why,
                                    enum send_verdict verdict);

/* ---- Memory between attempts ---- */

/* Tokens by name, owned by the sending edge; bounded, the oldest is forgotten first. */
#define SEND_CACHE_MAX 256
struct send_cache;
struct send_cache *send_cache_new(void);
void send_cache_free(struct send_cache *c);
/* The value, unless it is older than max_age_ms; empty if there is none. Valid until the next put. */
struct str send_cache_get(struct send_cache *c, struct str key, struct wire_time now,
                          int64_t max_age_ms);
void send_cache_put(struct send_cache *c, struct str key, struct str value, struct wire_time now);
void send_cache_drop(struct send_cache *c, struct str key);

#endif
