/* AWS SNS integration: sends a signed Publish request using the query protocol. As in Alertmanager,
 * every failure is retried, including template errors, unless the HTTP status of the Publish
 * response is a permanent error. */
#include "base/url/url.h"
#include "base/utf8.h"
#include "dispatch/notify/receivers_config.h"
#include "dispatch/notify/send.h"
#include "io/auth/aws.h"

#include <stdio.h>

/* ---- Configuration ---- */

struct sns_config {
    struct receiver_common common;
    struct str api_url; /* Template. */
    struct sigv4_config sigv4;
    struct str topic_arn, phone_number, target_arn, subject, message; /* Templates. */
    struct str_map attributes; /* Keys and values are templates. */
    bool use_aws_http_client;
};

static const struct bind fields[] = {
    RECEIVER_SEND_RESOLVED(struct sns_config, "true"),
    RECEIVER_HTTP_CONFIG(struct sns_config),
    BIND_STR(struct sns_config, api_url, "api_url",
             "URL of the SNS API. Defaults to the endpoint of the region.", .templated = true),
    BIND_OBJECT(struct sns_config, sigv4, "sigv4", "Credentials of AWS.", &sigv4_config_bind,
                .always = true, .replaces = true),
    BIND_STR(struct sns_config, topic_arn, "topic_arn", "Topic to publish to.", .templated = true),
    BIND_STR(struct sns_config, phone_number, "phone_number", "Phone to send to.",
             .templated = true),
    BIND_STR(struct sns_config, target_arn, "target_arn", "Mobile endpoint to send to.",
             .templated = true),
    BIND_STR(struct sns_config, subject, "subject", "Subject for mail endpoints.",
             .templated = true, .fallback = "{{ template \"sns.default.subject\" . }}"),
    BIND_STR(struct sns_config, message, "message", "Text.", .templated = true,
             .fallback = "{{ template \"sns.default.message\" . }}"),
    BIND_STR_MAP(struct sns_config, attributes, "attributes", "Attributes of the message.",
                 .templated = true),
    BIND_BOOL(struct sns_config, use_aws_http_client, "use_aws_http_client",
              "Use the AWS client's own HTTP settings.",
              .inactive = "accepted, but there is one HTTP client, which http_config is for"),
};

/* As in Alertmanager, this is a parity test: it accepts exactly one of the three targets, or all
 * three. */
static bool check(struct binding *b, void *object, struct err *err)
{
    const struct sns_config *c = object;
    (void)b;
    if (((c->target_arn.n == 0) != (c->topic_arn.n == 0)) != (c->phone_number.n == 0))
        return err_set(
            err, ERR_INVALID,
            "must provide either a Target ARN, Topic ARN, or Phone Number for SNS config");
    return true;
}

/* ---- Sending ---- */

#define MESSAGE_BYTES_MAX (256 * 1024)
#define SMS_BYTES_MAX     1600
#define CACHE_AGE_MS      (24 * 60 * 60 * 1000)

enum { STATE_CREDENTIALS, STATE_PUBLISH };

struct sns_state {
    struct str endpoint, body;
    struct aws_credentials credentials;
};

/* ---- the form ---- */

static struct str render_field(struct send_render *r, const char *name, struct str text)
{
    return send_field(r, text, "execute '%s' template", name);
}

static void write_attributes(struct arena *a, struct buf *b, struct str_pair *v, size_t n)
{
    str_map_sort(v, n);
    for (size_t i = 0; i < n; i++) {
        const char *entry = arena_printf(a, "MessageAttributes.entry.%zu", i + 1).p;
        http_form_add(b, arena_printf(a, "%s.Name", entry).p, v[i].key);
        http_form_add(b, arena_printf(a, "%s.Value.DataType", entry).p, STR("String"));
        http_form_add(b, arena_printf(a, "%s.Value.StringValue", entry).p, v[i].value);
    }
}

/* Returns the form body, or an empty string if the message is not valid UTF-8. Template errors are
 * left in r. */
static struct str build_body(struct send_attempt *at, const struct sns_config *c,
                             struct send_render *r)
{
    size_t n = c->attributes.n, limit = c->phone_number.n > 0 ? SMS_BYTES_MAX : MESSAGE_BYTES_MAX;
    struct str_pair *attributes = arena_alloc_array(at->arena, n + 1, sizeof *attributes);
    struct buf b = { 0 };
    for (size_t i = 0; i < n; i++) {
        attributes[i].key = render_field(r, "attributes", c->attributes.v[i].key);
        attributes[i].value = render_field(r, "attributes", c->attributes.v[i].value);
    }

    struct str topic = render_field(r, "topic_arn", c->topic_arn),
               phone = render_field(r, "phone_number", c->phone_number);
    struct str target = render_field(r, "target_arn", c->target_arn),
               message = render_field(r, "message", c->message);
    if (!utf8_valid(message))
        return STR_EMPTY;
    if (message.n > limit)
        attributes[n++] = (struct str_pair){ STR("truncated"), STR("true") };

    http_form_add(&b, "Action", STR("Publish"));
    http_form_add(&b, "Message", str_sub(message, 0, limit));
    write_attributes(at->arena, &b, attributes, n);
    if (str_ends(topic, STR(".fifo"))) {
        http_form_add(&b, "MessageDeduplicationId", send_group_id(at));
        http_form_add(&b, "MessageGroupId", send_group_id(at));
    }

    if (c->phone_number.n > 0)
        http_form_add(&b, "PhoneNumber", phone);
    if (c->subject.n > 0)
        http_form_add(&b, "Subject", render_field(r, "subject", c->subject));
    if (c->target_arn.n > 0)
        http_form_add(&b, "TargetArn", target);
    if (c->topic_arn.n > 0)
        http_form_add(&b, "TopicArn", topic);
    http_form_add(&b, "Version", STR("2010-03-31"));
    return arena_str_take(at->arena, &b);
}

/* ---- callbacks for the credential provider ---- */

static struct str environment(void *arg, const char *name)
{
    const struct send_attempt *at = arg;
    return at->env->environment ? at->env->environment(name) : STR_EMPTY;
}

static bool read_file(void *arg, struct str path, struct str *text, struct err *err)
{
    return send_read_file(arg, path, false, text, err);
}

static struct str cache_get(void *arg, struct str key)
{
    const struct send_attempt *at = arg;
    return send_cache_get(at->cache, key, at->now, CACHE_AGE_MS);
}

static void cache_put(void *arg, struct str key, struct str value)
{
    const struct send_attempt *at = arg;
    send_cache_put(at->cache, key, value, at->now);
}

static struct auth_env aws_env_of(struct send_attempt *at)
{
    return (struct auth_env){ .arena = at->arena,
                              .now = at->now,
                              .arg = at,
                              .environment = environment,
                              .read_file = read_file,
                              .recall = cache_get,
                              .remember = cache_put };
}

/* ---- the attempt ---- */

static void list_files(struct send_attempt *at)
{
    const struct sns_config *c = at->config;
    const struct auth_env env = aws_env_of(at);
    struct str paths[AWS_CREDENTIALS_FILES];
    aws_credentials_files(&c->sigv4, &env, paths);
    for (size_t i = 0; i < AWS_CREDENTIALS_FILES; i++)
        send_add_file(at, paths[i]);
}

/* Renders the body and determines the endpoint. Returns SEND_DONE if only the credentials are still
 * missing. */
static enum send_outcome prepare(struct send_attempt *at, const struct auth_env *w,
                                 struct send_error *why)
{
    const struct sns_config *c = at->config;
    struct sns_state *m = at->memory = ARENA_NEW(at->arena, struct sns_state);
    struct send_render r;
    send_render_init(&r, at, 0);
    struct str url = render_field(&r, "api_url", c->api_url),
               region = aws_region(w, c->sigv4.region);
    if (!r.failed && region.n == 0)
        return send_retry(
            why, SEND_REASON_OTHER,
            "region not configured in sns.sigv4.region or in default credentials chain");

    m->body = build_body(at, c, &r);
    if (r.failed)
        return send_retry(why, SEND_REASON_CLIENT, "%s", r.err.text);
    if (m->body.n == 0)
        return send_retry(why, SEND_REASON_OTHER, "non utf8 encoded message string");

    url = url.n > 0 ? url : aws_endpoint(w, "SNS");
    m->endpoint = aws_url(at->arena, url.n > 0 ? url : aws_service_url(w, "sns", region));
    m->credentials = (struct aws_credentials){ .config = &c->sigv4,
                                               .http = c->common.http_config,
                                               .region = region };
    at->state = STATE_CREDENTIALS;
    return SEND_DONE;
}

static enum send_outcome check_response(const struct send_response *res, struct send_error *why)
{
    return send_check_status(res, 0, aws_element(res->body, "Message"), why);
}

static enum send_outcome step(struct send_attempt *at, const struct send_response *res,
                              struct send_request *next, struct send_error *why)
{
    const struct auth_env w = aws_env_of(at);
    struct auth_request q;
    struct err err = { 0 };
    if (res && at->state == STATE_PUBLISH)
        return check_response(res, why);
    if (!res && prepare(at, &w, why) != SEND_DONE)
        return SEND_RETRY;

    struct sns_state *m = at->memory;
    struct aws_credentials *c = &m->credentials;
    enum auth_step step =
        res ? aws_credentials_resume(c, &w,
                                     &(struct auth_response){ .arrived = res->arrived,
                                                              .status = res->status,
                                                              .body = res->body,
                                                              .err = res->err },
                                     &q, &err)
            : aws_credentials_start(c, &w, &q, &err);
    if (res && step == AUTH_REJECTED) {
        (void)check_response(res, why);
        return SEND_RETRY;
    }

    if (step == AUTH_DONE) {
        at->state = STATE_PUBLISH;
        step = aws_signed_post(&w, &c->value, c->region, "sns", c->http, m->endpoint, m->body, &q,
                               &err)
                   ? AUTH_SEND_REQUEST
                   : AUTH_FAILED;
    }
    if (step != AUTH_SEND_REQUEST)
        return send_retry(why, SEND_REASON_OTHER, "%s", err.text);

    *next = (struct send_request){
        .method = q.method, .url = q.url, .body = q.body, .http = q.http, .timeout_ms = q.timeout_ms
    };
    for (size_t i = 0; i < q.headers_count; i++)
        send_header(next, q.headers[i].name, q.headers[i].value);
    return SEND_REQUEST;
}

const struct receiver_type sns_type = {
    .bind = RECEIVER_TYPE("sns.plain", struct sns_config, fields, .title = "sns_configs",
                          .check = check),
    .name = "sns",
    .reads_success = true,
    .finish = receiver_finish_http,
    .step = step,
    .list_files = list_files,
};
