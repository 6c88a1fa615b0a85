/* Fuzzes the responses that every integration receives. The first byte selects the integration and
 * the source of AWS credentials. Each response is two bytes for the status and content type,
 * followed by a body up to the next zero byte. The last response repeats until the attempt ends. */
#include "base/log.h"
#include "lib/send_files.h"
#include "notify/receivers_config.h"
#include "notify/render/default_templates.h"
#include "notify/send.h"

#include <stdint.h>

#define STEPS_MAX 24

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char *const configs[RECEIVER_KINDS] = {
    [RECEIVER_WEBHOOK] = "url: http://x\npayload: {a: '{{ .Alerts | toJson }}'}\n",
    [RECEIVER_EMAIL] = "to: t@x\nheaders: {Subject: s}\n",
    [RECEIVER_PAGERDUTY] = "routing_key: k\n",
    [RECEIVER_OPSGENIE] = "api_key: k\nupdate_alerts: true\n",
    [RECEIVER_WECHAT] = "corp_id: c\napi_secret: s\nto_user: u\n",
    [RECEIVER_SLACK] = "api_url: https://slack.com/api/chat.postMessage\nhttp_config: "
                       "{authorization: {credentials: t}}\nchannel: c\nupdate_message: true\n"
                       "post_updates_to_thread: true\n",
    [RECEIVER_VICTOROPS] = "api_key: k\nrouting_key: r\n",
    [RECEIVER_PUSHOVER] = "user_key: u\ntoken: t\n",
    [RECEIVER_SNS] = "topic_arn: t\nsigv4: {region: r, role_arn: o}\n",
    [RECEIVER_TELEGRAM] = "bot_token: t\nchat_id: 1\n",
    [RECEIVER_DISCORD] = "webhook_url: http://x\n",
    [RECEIVER_WEBEX] = "room_id: r\nhttp_config: {authorization: {credentials: c}}\n",
    [RECEIVER_MSTEAMS] = "webhook_url: http://x\n",
    [RECEIVER_MSTEAMSV2] = "webhook_url: http://x\n",
    [RECEIVER_JIRA] = "api_url: http://x\nproject: P\nissue_type: B\nresolve_transition: "
                      "D\nreopen_transition: O\n",
    [RECEIVER_INCIDENTIO] = "url: http://x\nalert_source_token: t\n",
    [RECEIVER_ROCKETCHAT] = "channel: c\ntoken: t\ntoken_id: i\n",
    [RECEIVER_MATTERMOST] = "webhook_url: http://x\n",
};

static struct template_set *set;
static struct template_renderer *renderer;
static struct arena config_arena;
static const void *parsed[RECEIVER_KINDS];

static bool read_file(void *arg, struct str path, struct buf *out, struct err *err)
{
    (void)arg;
    if (!str_eq(path, STR("/token")))
        return err_set(err, ERR_NOT_FOUND, "no file");
    buf_c(out, "token");
    return true;
}

/* Creates the templates and parses the configuration of every integration, once per process. */
static void prepare(void)
{
    static struct yaml_doc docs[RECEIVER_KINDS];
    struct receiver_defaults defaults = { 0 };
    arena_init(&config_arena, ARENA_NO_LIMIT);
    set = default_templates_new();
    renderer = template_renderer_new(set);
    struct binding binding = { .arena = &config_arena };
    bind_defaults(&binding, &receiver_defaults_bind, &defaults);
    defaults.http_config = ARENA_NEW(&config_arena, struct http_client_config);
    http_client_config_init(defaults.http_config);
    defaults.smtp_from = STR("f@x");
    defaults.smtp_smarthost = (struct smtp_smarthost){ STR("mail.test"), STR("25") };
    for (size_t i = 0; i < RECEIVER_KINDS; i++) {
        const struct receiver_type *row = receiver_types[i];
        struct err err = { 0 };
        void *config = arena_alloc(&config_arena, row->bind.size);
        bool ok = yaml_parse(&docs[i], str_c(configs[i]), &err) &&
                  bind_document(&binding, &row->bind, docs[i].root, config, &err) &&
                  row->finish(config, &defaults, &config_arena, &err);
        if (!ok)
            log_error(err.text, LOG_STR("receiver", str_c(receiver_types[i]->name)));
        ASSERT(ok);
        if (row->use)
            row->use(config, &config_arena);
        parsed[i] = config;
    }
}

/* The source of credentials: environment keys, a web identity, a container, or otherwise the
 * instance. */
static unsigned source;

/* A fake getenv(). Each row has a name, a value, and the credential source for which the variable
 * is set. */
static struct str environment(const char *name)
{
    static const char *const variables[][3] = {
        { "AWS_ACCESS_KEY_ID", "a", "0" },
        { "AWS_SECRET_ACCESS_KEY", "s", "0" },
        { "AWS_WEB_IDENTITY_TOKEN_FILE", "/token", "1" },
        { "AWS_ROLE_ARN", "r", "1" },
        { "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/c", "2" },
    };
    for (size_t i = 0; i < ARRAY_LEN(variables); i++)
        if (strcmp(variables[i][0], name) == 0 && (unsigned)(variables[i][2][0] - '0') == source)
            return str_c(variables[i][1]);
    return STR_EMPTY;
}

static struct notification *make_notification(bool resolved)
{
    static struct label group = { STR_INIT("alertname"), STR_INIT("Down") };
    struct label labels[] = { { STR("alertname"), STR("Down") } };
    struct alert_spec spec = { .labels = { labels, 1 },
                               .starts_at = { 1700000000, 0 },
                               .ends_at = { 1700000500, 0 } };
    struct notification *notification = notification_new();
    struct notification_alert *alert = ARENA_NEW(&notification->arena, struct notification_alert);

    *alert = (struct notification_alert){ .alert = alert_new(NULL, &spec),
                                          .ends_at = spec.ends_at,
                                          .resolved = resolved };
    notification->alerts = alert;
    notification->alerts_count = 1;
    notification->receiver = STR("team");
    notification->group_key = STR("{}:{}");
    notification->group_labels = (struct labels){ &group, 1 };
    return notification;
}

/* Reads the next response from the input. An input without responses simulates a request that got
 * none. */
static void take_response(struct str *in, struct http_header *type, struct send_response *res)
{
    static const char *const types[] = { "application/json", "text/plain; charset=utf-8",
                                         "application/json; x", "" };
    *res = (struct send_response){ 0 };
    if (in->n < 2) {
        err_set(&res->err, ERR_IO, "refused");
        return;
    }

    unsigned char status = (unsigned char)in->p[0], kind = (unsigned char)in->p[1];
    struct str rest = str_from(*in, 2);
    size_t end = str_find_byte(rest, '\0');
    res->arrived = true;

    /* Half of the byte values give a status from 200 to 203. The others cover 100 to 608. */
    res->status = 100 + (status & 0x7f) * 4;
    if (status & 0x80)
        res->status = 200 + (status & 3);
    *type = (struct http_header){ STR("Content-Type"), str_c(types[kind % 4]) };
    res->headers = type;
    res->headers_count = 1;
    res->body = end == STR_NPOS ? rest : str_sub(rest, 0, end);
    if (end != STR_NPOS)
        *in = str_from(rest, end + 1);
}

/* Runs one notification attempt with the responses in `in`. Each step must produce a usable
 * request, succeed, or fail with an error code. */
static void run(enum receiver_kind kind, struct str in, bool resolved)
{
    struct receiver_env env = {
        .templates = set, .hostname = STR("h"), .read_file = read_file, .environment = environment
    };
    struct arena arena;
    struct notification *notification = make_notification(resolved);
    arena_init(&arena, 256 << 20);
    struct send_attempt at = { .env = &env,
                               .type = receiver_types[kind],
                               .config = parsed[kind],
                               .notification = notification,
                               .renderer = renderer,
                               .cache = send_cache_new(),
                               .arena = &arena,
                               .now = { 1700000100, 5 } };
    send_files_load(&at);

    struct send_response res;
    struct http_header type;
    const struct send_response *last = NULL;
    enum send_outcome outcome = SEND_REQUEST;
    for (int i = 0; outcome == SEND_REQUEST && i < STEPS_MAX; i++) {
        struct send_request next = { 0 };
        struct send_error why = { .reason = SEND_REASON_OTHER };
        outcome = at.type->step(&at, last, &next, &why);
        if (outcome == SEND_REQUEST)
            ASSERT(next.smtp || (next.method.n > 0 && next.url.n > 0));
        else
            ASSERT(outcome == SEND_DONE || why.err.code != ERR_NONE);
        take_response(&in, &type, &res);
        last = &res;
    }

    send_cache_free(at.cache);
    arena_deinit(&arena);
    notification_release(notification);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (!set)
        prepare();
    if (size == 0 || size > 1 << 14)
        return 0;
    source = data[0] / RECEIVER_KINDS % 4;
    run((enum receiver_kind)(data[0] % RECEIVER_KINDS), str_of((const char *)data + 1, size - 1),
        data[0] & 0x80);
    return 0;
}
