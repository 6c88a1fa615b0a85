/* Implements the runtime setup, the readiness state and the flag helpers that all roles share. */
#include "thanos/role.h"

#include "base/crypto/aead.h"
#include "base/log.h"
#include "io/os/env.h"
#include "io/os/fs_posix.h"
#include "io/os/systemd.h"
#include "longterm/objstore/objstore_config.h"
#include "model/duration.h"

#define TEXT_BYTES_MAX  ((size_t)1 << 20)
#define FAILURE_MESSAGE "Thanos component exited with error"

/* ---- running ---- */

void role_context_init(struct role_context *c, const struct command_line *cl,
                       const struct reload_options *reload)
{
    struct runtime_options options = { 0 };
    if (reload)
        options.reload = *reload;

    crypto_init();
    *c = (struct role_context){ .options = cl->values,
                                .arena = cl->arena,
                                .runtime = runtime_new(&options),
                                .watchdog = query_watchdog_new() };
    c->registry = runtime_registry(c->runtime);
}

void role_context_deinit(struct role_context *c)
{
    query_watchdog_free(c->watchdog);
    runtime_free(c->runtime);
}

int role_run(struct role_context *c, struct runtime_mode mode)
{
    mode.sandbox = c->options->sandbox;
    mode.failure_message = FAILURE_MESSAGE;
    return runtime_run(c->runtime, &mode);
}

int role_report_failure(const struct err *err)
{
    log_error(FAILURE_MESSAGE, LOG_ERR(err));
    return 1;
}

void role_set_ready(struct role_context *c, bool ready)
{
    if (runtime_is_quitting(c->runtime) || atomic_exchange(&c->ready, ready) == ready)
        return;
    log_info("Readiness status changed", LOG_CSTR("status", ready ? "ready" : "not-ready"));
    if (ready)
        (void)systemd_notify(STR("READY=1"));
}

bool role_is_ready(const struct role_context *c)
{
    return atomic_load(&c->ready) && !runtime_is_quitting(c->runtime);
}

static bool become_ready(void *context, struct err *err)
{
    (void)err;
    role_set_ready(context, true);
    return true;
}

struct component role_ready_component(struct role_context *c)
{
    return (struct component){ c, .serve = become_ready };
}

/* ---- flag values ---- */

static const struct bind client_fields[] = {
    BIND_INLINE(struct role_client, http, &http_client_config_inline_bind),
    BIND_TREE(struct role_client, transport, "transport_config", "Accepted for compatibility."),
};
const struct bind_type role_client_bind = BIND_TYPE(
    "clientconfig.HTTPClientConfig", struct role_client, client_fields, .null_defaults = true);

void role_client_warn(const struct role_client *client)
{
    if (client->transport && !bind_is_null(client->transport))
        log_warn("Ignoring HTTP client setting that has no effect in tocsin",
                 LOG_CSTR("key", "transport_config"));
}

struct str_list role_split_lists(struct arena *a, const struct str_list *lists)
{
    size_t n = 0, commas = 0;
    for (size_t i = 0; i < lists->n; i++)
        for (size_t k = 0; k < lists->v[i].n; k++)
            commas += lists->v[i].p[k] == ',';

    struct str *v = arena_alloc_array(a, lists->n + commas, sizeof *v), part;
    for (size_t i = 0; i < lists->n; i++)
        for (struct str rest = lists->v[i]; str_split(&rest, ',', &part);)
            if (str_trim(part).n)
                v[n++] = str_trim(part);
    return (struct str_list){ v, n };
}

bool role_text(struct arena *a, const char *flag, struct str text, struct str file, struct str *out,
               struct err *err)
{
    struct buf b = { 0 };
    if (text.n && file.n)
        return err_set(err, ERR_INVALID, "both --%s and --%s-file are given", flag, flag);
    buf_str(&b, text);
    bool ok = !file.n || fs_read_file(fs_posix(), file, TEXT_BYTES_MAX, &b, err);
    *out = arena_str_take(a, &b);
    return ok || err_wrap(err, "--%s-file", flag);
}

bool role_text_expanded(struct arena *a, const char *flag, struct str text, struct str file,
                        struct str *out, struct err *err)
{
    struct buf b = { 0 };
    bool ok = role_text(a, flag, text, file, out, err) &&
              (objstore_expand(*out, env_get, &b, err) || err_wrap(err, "--%s", flag));
    *out = arena_str_take(a, &b);
    return ok;
}

bool role_time(const char *flag, struct str text, int64_t *t, bool *moves, struct err *err)
{
    struct wire_time at;
    int32_t offset;
    int64_t ms;
    bool back = text.n > 0 && text.p[0] == '-';
    struct err ignored;
    *moves = !rfc3339_parse(text, &at, &offset);
    if (!*moves) {
        *t = wire_time_to_ms(at);
        return true;
    }

    if (!duration_parse(back ? str_from(text, 1) : text, &ms, &ignored))
        return err_set(err, ERR_INVALID,
                       "--%s: \"%.*s\" is neither a time (RFC 3339) nor a duration", flag,
                       STR_ARG(text));
    *t = back ? -ms : ms;
    return true;
}
