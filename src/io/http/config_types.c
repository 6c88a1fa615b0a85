/* YAML bindings for URL fields. They store the normalized URL, because that is what upstream prints
 * and connects to. */
#include "io/http/config_types.h"

#include "base/url/url.h"

#define SECRET STR(BIND_SECRET_TEXT)

static bool text_is_zero(const void *value)
{
    return ((const struct str *)value)->n == 0;
}

/* Prints an absent URL as null, as upstream does. */
static void text_emit(struct yaml_emitter *emitter, const void *value)
{
    if (text_is_zero(value))
        yaml_emit_null(emitter);
    else
        yaml_emit_str(emitter, *(const struct str *)value);
}

static void secret_emit(struct yaml_emitter *emitter, const void *value)
{
    if (text_is_zero(value))
        yaml_emit_null(emitter);
    else
        yaml_emit_str(emitter, SECRET);
}

bool http_url_check(struct arena *arena, struct str text, struct str *out, struct err *err)
{
    struct http_url url;
    if (!http_url_parse(arena, text, &url, err))
        return false;
    if (!str_eq(url.scheme, STR("http")) && !str_eq(url.scheme, STR("https")))
        return err_set(err, ERR_INVALID, "unsupported scheme %s for URL",
                       bind_quote(url.scheme).text);
    if (url.host.n == 0)
        return err_set(err, ERR_INVALID, "missing host for URL");
    *out = http_url_text(arena, &url);
    return true;
}

static bool url_parse(struct binding *binding, struct str text, void *out, struct err *err)
{
    return http_url_check(binding->arena, text, out, err);
}

static bool secret_url_parse(struct binding *binding, struct str text, void *out, struct err *err)
{
    if (!str_eq(text, SECRET))
        return http_url_check(binding->arena, text, out, err);
    *(struct str *)out = SECRET;
    return true;
}

static bool any_url_parse(struct binding *binding, struct str text, void *out, struct err *err)
{
    struct http_url url;
    if (!http_url_parse(binding->arena, text, &url, err))
        return false;
    *(struct str *)out = http_url_text(binding->arena, &url);
    return true;
}

static bool any_url_is_absent(const void *value)
{
    return ((const struct str *)value)->p == NULL;
}

static void any_url_emit(struct yaml_emitter *emitter, const void *value)
{
    struct arena scratch;
    struct http_url url;
    struct err err = { 0 };
    struct buf text = { 0 };
    arena_init(&scratch, ARENA_NO_LIMIT);
    if (http_url_parse(&scratch, *(const struct str *)value, &url, &err))
        http_url_write_redacted(&text, &url);
    yaml_emit_str(emitter, buf_view(&text));
    buf_deinit(&text);
    arena_deinit(&scratch);
}

const struct bind_scalar http_url_scalar = {
    .size = sizeof(struct str),
    .parse = url_parse,
    .emit = text_emit,
};
const struct bind_scalar http_secret_url_scalar = {
    .size = sizeof(struct str),
    .parse = secret_url_parse,
    .emit = secret_emit,
};
const struct bind_scalar http_any_url_scalar = {
    .size = sizeof(struct str),
    .parse = any_url_parse,
    .emit = any_url_emit,
    .is_zero = any_url_is_absent,
};
