/* Helpers for the step() functions of integrations: template rendering, JSON bodies, truncation,
 * secrets and response classification. None of them sends a request.
 *
 * They run in the sender. Returned strings are allocated in the attempt's arena unless the
 * function takes another one. */
#ifndef TOCSIN_NOTIFY_SEND_H
#define TOCSIN_NOTIFY_SEND_H

#include "base/json/writer.h"
#include "base/yaml/doc.h"
#include "io/http/delivery.h"
#include "notify/receiver.h"
#include "notify/render/message.h"
#include "notify/render/render_data.h"

#include <stdbool.h>
#include <stddef.h>

/* ---- Rendering ---- */

/* Total size of an attempt's rendered texts. */
#define SEND_TEXT_BYTES_MAX (16 * 1024 * 1024)
/* Size allowed per field once the total is reached. */
#define SEND_FIELD_BYTES_MIN (64 * 1024)
/* Size allowed for an optional field of a substitute. */
#define SEND_OPTIONAL_BYTES_MAX 8000

/* State for rendering a series of fields. After the first failure, all later fields are empty. */
struct send_render {
    struct send_attempt *attempt;
    struct render_data data;
    struct template_hooks hooks;
    size_t bytes_left;
    size_t refused_bytes; /* If not 0, a text of this size causes a substitute, so it is cut. */
    size_t
        yaml_bytes_max; /* send_tree_json() leaves a longer text as a string, unless it is JSON. */
    bool failed;
    struct err err;
};
/* Records a template error in attempt->template_error, unless the attempt already has one. `field`
 * names the configuration field and may be empty. The rendering functions below call it, so a
 * receiver does not have to; notify_io.c reports the error when the attempt ends. */
void send_record_template_error(struct send_attempt *attempt, struct str field,
                                const struct err *err);

/* Records why the configured message cannot be delivered, unless the attempt already has a fault.
 * The integration continues as if there were no substitute, and the driver decides. */
void send_record_fault(struct send_attempt *attempt, enum content_fault fault, const char *fmt, ...)
    PRINTF_LIKE(3, 4);

/* Returns how many alerts of the group max_alerts has left out of the data. */
size_t send_truncated_count(const struct send_render *render);

/* Prepares render for the first alerts_max alerts of the notification, or all if it is 0. */
void send_render_init(struct send_render *render, struct send_attempt *attempt, size_t alerts_max);

/* Renders a template. If it exceeds a limit, it is rendered again with fewer alerts. On failure,
 * sets render->failed and returns the partial output. A substitute gets an empty string instead,
 * and only render->err is set. */
struct str send_text(struct send_render *render, struct str text);

/* Like send_text(), with HTML escaping. */
struct str send_html(struct send_render *render, struct str text);

/* Like send_text() and send_html(), for a value without which a substitute must not be sent, such
 * as its destination or its credentials. */
struct str send_required(struct send_render *render, struct str text);
struct str send_required_html(struct send_render *render, struct str text);

/* Like send_text(), but prefixes the error with the formatted field name. */
struct str send_field(struct send_render *render, struct str text, const char *name_fmt, ...)
    PRINTF_LIKE(3, 4);

/* Like send_required(), but prefixes the error with the name. */
struct str send_required_field(struct send_render *render, struct str text, const char *name);

/* Writes a custom payload as JSON. Each string is rendered and parsed as YAML; a result that is not
 * a string replaces it. A NULL tree gives null. Fails on a template error or a value that JSON
 * cannot represent. */
MUST_CHECK bool send_tree_json(struct send_render *render, const struct yaml_node *tree,
                               struct json_writer *writer, struct err *err);

/* Returns true if send_tree_json() replaces a rendered text by doc->root. The caller zeroes doc,
 * and frees it whatever the result. */
bool send_tree_decode(struct str text, struct yaml_doc *doc);

/* ---- The actionable message style ---- */

/* Returns the entry by which send_text() and send_html() replace a template. Returns NULL if the
 * attempt has another style, if the text is not a default, or if a template file redefines a part
 * of it. A substitute disregards the template files. */
const struct styled_field *send_styled_field(const struct send_attempt *attempt, struct str text);

/* Returns the message for all alerts of the notification. It is built once per attempt. */
const struct message *send_styled_message(struct send_render *render);

/* Returns the title of the message, escaped for the format, in at most units_max UTF-16 code
 * units. */
struct str send_styled_title_in(struct send_render *render, enum message_format format,
                                size_t units_max);

/* These two functions implement styled_field.render for a plain title and for .GroupURL. */
struct str send_styled_title(struct send_render *render);
struct str send_styled_link(struct send_render *render);

/* Returns the text of the message. `title` is the template of the integration's title, and may be
 * empty. Unless the style replaces that too, the text starts with the title of the message. */
struct str send_styled_text(struct send_render *render, enum message_format format,
                            struct str title);

/* Returns the footer with the reason and the links for `rendered`, which is the output of the
 * template `text`. It is empty unless the attempt has the actionable style and the template is the
 * user's own. */
struct str send_footer(struct send_render *render, enum message_format format, struct str text,
                       struct str rendered);

/* Renders the main text of a message like send_text(), or like send_html() in the format
 * MESSAGE_TELEGRAM_HTML, and appends send_footer(). */
struct str send_main_text(struct send_render *render, enum message_format format, struct str text);

/* ---- Texts ---- */

/* Returns the SHA-256 of the group key in hexadecimal. */
struct str send_group_id(struct send_attempt *attempt);

/* Returns what stands for a private text in the notification log, which every peer can read. */
struct str send_short_hash(struct arena *arena, struct str text);

/* Truncates s to at most n bytes, ending with an ellipsis at a character boundary. n must exceed 3.
 */
struct str send_cut_bytes(struct arena *arena, struct str s, size_t n);

/* Truncates s to n code points, the last being an ellipsis, and logs a warning that names `what`. n
 * must exceed 3. */
struct str send_cut_runes(struct send_attempt *attempt, struct str s, size_t n, const char *what);

/* Returns valid UTF-8 in which each run of line breaks and other control characters is a space. A
 * text that had one is also trimmed. */
struct str send_one_line(struct arena *arena, struct str text);
bool send_is_firing(const struct send_attempt *attempt);

/* Sets the paths of attempt->files to the files that the integration may read. The driver calls
 * this, and stores the content or error of each file before the first step. */
void send_list_files(struct send_attempt *attempt);

/* Adds a path to attempt->files unless it is empty. The path is borrowed. */
void send_add_file(struct send_attempt *attempt, struct str path);

/* Sets *out to the content of one of attempt->files, or fails with the error of its read. */
MUST_CHECK bool send_read_file(struct send_attempt *attempt, struct str path, bool trim,
                               struct str *out, struct err *err);

/* If *text is empty, reads it from `file`. On failure, returns false and sets *why to an error that
 * starts with prefix. */
MUST_CHECK bool send_secret(struct send_attempt *attempt, struct str *text, struct str file,
                            bool trim, const char *prefix, struct send_error *why);

/* Checks a secret that receiver_load_secret() has read from `file`. A NUL byte in it fails only the
 * attempts that use it, and not the configuration. */
MUST_CHECK bool send_check_loaded(struct str file, struct str text, struct send_error *why);

/* Joins base and path with exactly one slash. Query strings of either are placed after the path. */
struct str send_url_join(struct arena *arena, struct str base, struct str path);

/* Returns a string from the receiver data of the notification log, or an empty string if it is
 * absent. */
struct str send_data_get(const struct send_attempt *attempt, struct str key);
void send_data_set(struct send_attempt *attempt, struct str key, struct str value);

/* ---- Bodies ---- */

/* Returns a JSON writer. Its buffer must be freed by send_json_take(), send_object_end() or
 * send_json_items(). */
struct json_writer *send_json(struct send_attempt *attempt);
struct str send_json_take(struct send_attempt *attempt, struct json_writer *writer);

/* Like send_json(), but also opens the top-level object. */
struct json_writer *send_object(struct send_attempt *attempt);

/* Closes the object and returns the text, with a trailing newline as Go's encoder writes it. */
struct str send_object_end(struct send_attempt *attempt, struct json_writer *writer);

/* Returns text as a quoted, NUL-terminated JSON string. */
const char *send_quote(struct send_attempt *attempt, struct str text);

/* Writes the values in `items` as an array, unless there are none, and frees the buffer of `items`.
 */
void send_json_items(struct json_writer *writer, struct str key, struct json_writer *items);

/* Writes a member unless value is empty. */
void send_json_optional(struct json_writer *writer, struct str key, struct str value);

/* Writes a member if value is true. */
void send_json_flag(struct json_writer *writer, struct str key, bool value);

/* Returns the webhook payload for the alerts in render. The incident.io integration also uses
 * it, and adds `metadata`, which is omitted if it is empty. The actionable style adds `tocsin`. */
struct str send_data_body(struct send_render *render, const char *version, size_t truncated,
                          struct labels metadata);

/* ---- Requests ---- */

/* Sets *next to a POST request with a JSON body and the receiver's HTTP settings. */
void send_post_json(struct send_attempt *attempt, struct send_request *next, struct str url,
                    struct str body);
void send_header(struct send_request *next, struct str name, struct str value);

/* Parameters of send_hook_step(), which implements step() for integrations that post one JSON body
 * to a secret URL. If url is empty, url_file is read at each attempt, after the body has been
 * rendered from all alerts. Status 429 is retried, because each of these services limits only the
 * rate (Discord and Mattermost: "Rate Limits"; Teams: "Rate limiting for connectors"). */
struct send_hook {
    struct str url, url_file;
    struct str (*build_body)(struct send_attempt *attempt, struct send_render *render);
    size_t refused_bytes; /* The service refuses a body of this size or more. 0 if unknown. */
};

/* Teams limits a message to 28 KB. It may discard a larger one after responding with status 2xx. */
#define SEND_TEAMS_REFUSED_BYTES (28 * 1024)

enum send_outcome send_hook_step(struct send_attempt *attempt, const struct send_response *response,
                                 struct send_request *next, struct send_error *why,
                                 const struct send_hook *hook);

/* ---- Outcomes ---- */

/* These two functions set *why and return SEND_FAIL and SEND_RETRY, respectively. */
enum send_outcome send_fail(struct send_error *why, enum send_reason reason, const char *fmt, ...)
    PRINTF_LIKE(3, 4);
enum send_outcome send_retry(struct send_error *why, enum send_reason reason, const char *fmt, ...)
    PRINTF_LIKE(3, 4);

/* Sets why->quotation to a colon and a part of the response, unless that is empty. */
void send_quote_response(struct send_error *why, struct str body);

/* Returns SEND_FAIL with the template error of render, preceded by prefix. */
enum send_outcome send_template_failed(struct send_error *why, const struct send_render *render,
                                       const char *prefix);
enum send_reason send_status_reason(int status);

/* Returns SEND_RETRY with the transport error. `what` names the configured timeout in the error,
 * for example "webhook", and is NULL if there is none. */
enum send_outcome send_transport_failed(const struct send_response *response,
                                        struct send_error *why, const char *what,
                                        int64_t timeout_ns);

/* Classifies a response. 2xx gives SEND_DONE. A transport error, 5xx and retry_code (unless 0) give
 * SEND_RETRY. Any other status gives SEND_FAIL. `detail` becomes the quotation. */
enum send_outcome send_check_status(const struct send_response *response, int retry_code,
                                    struct str detail, struct send_error *why);

/* Like send_check_status(), for a service with several temporary statuses. */
enum send_outcome send_check_rules(const struct send_response *response,
                                   const struct delivery_rules *rules, struct str detail,
                                   struct send_error *why);

/* Returns SEND_RETRY for a 2xx response with invalid JSON. The error quotes the start of the body.
 */
enum send_outcome send_unreadable_json(struct send_error *why, struct str body,
                                       const struct err *err);

/* Saves the rendered chat channel in attempt->memory for send_name_channel(), and returns it. */
struct str send_keep_channel(struct send_attempt *attempt, struct str channel);
struct str send_kept_channel(const struct send_attempt *attempt);

/* Prefixes the error of a failed attempt with the saved channel. Returns outcome unchanged. */
enum send_outcome send_name_channel(struct send_attempt *attempt, struct send_error *why,
                                    enum send_outcome outcome);

/* ---- Token cache ---- */

/* The I/O driver keeps this many tokens between attempts, and evicts the oldest first. */
#define SEND_CACHE_MAX 256
struct send_cache;
struct send_cache *send_cache_new(void);
void send_cache_free(struct send_cache *cache);

/* Returns the value for key, or an empty string if it is absent or older than max_age_ms. It is
 * valid until the next send_cache_put(). */
struct str send_cache_get(struct send_cache *cache, struct str key, struct wire_time now,
                          int64_t max_age_ms);
void send_cache_put(struct send_cache *cache, struct str key, struct str value,
                    struct wire_time now);

/* Removes the entries whose key starts with prefix. */
void send_cache_drop(struct send_cache *cache, struct str prefix);

#endif
