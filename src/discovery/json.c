/* Implements JSON parsing with a memory limit, and lenient accessors for jansson values. */
#include "discovery/json.h"

#include "base/buf.h"
#include "base/json/writer.h"
#include "base/num.h"
#include "base/utf8.h"

#define TREE_BYTES_MAX ((size_t)512 << 20)

/* Estimates the memory that jansson needs for the document, excluding strings. For example, "{},"
 * takes 250 bytes. */
static size_t tree_bytes(struct str text)
{
    static const uint8_t cost[256] = { ['{'] = 210, ['['] = 110, [','] = 40 };
    size_t bytes = 0;
    for (size_t i = 0; i < text.n; i++)
        bytes += cost[(uint8_t)text.p[i]];
    return bytes;
}

json_t *js_parse(struct str text, struct err *err)
{
    json_error_t e;
    struct buf valid = { 0 };
    if (text.n > TREE_BYTES_MAX / UINT8_MAX && tree_bytes(text) > TREE_BYTES_MAX) {
        err_set(err, ERR_LIMIT, "the JSON would take more than %zu MiB of memory",
                TREE_BYTES_MAX >> 20);
        return NULL;
    }

    /* Replace invalid UTF-8, as Go does, so that one bad byte does not reject the whole list. */
    if (!utf8_valid(text)) {
        utf8_append_valid(&valid, text);
        text = buf_view(&valid);
    }

    json_t *document = json_loadb(text.p, text.n, JSON_DECODE_ANY | JSON_ALLOW_NUL, &e);
    buf_deinit(&valid);
    if (!document)
        err_set(err, ERR_INVALID, "invalid JSON: line %d: %s", e.line, e.text);
    return document;
}

bool js_expect(const json_t *value, json_type type, struct err *err)
{
    return json_typeof(value) == type || json_is_null(value) ||
           err_set(err, ERR_INVALID, "invalid JSON: expected %s",
                   type == JSON_ARRAY ? "an array" : "an object");
}

struct str js_text(const json_t *value)
{
    return json_is_string(value) ? str_of(json_string_value(value), json_string_length(value))
                                 : STR_EMPTY;
}

struct str js_str(const json_t *object, const char *key)
{
    return js_text(json_object_get(object, key));
}

int64_t js_i64(const json_t *object, const char *key)
{
    const json_t *v = json_object_get(object, key);
    return json_is_integer(v) ? json_integer_value(v) : 0;
}

bool js_bool(const json_t *object, const char *key)
{
    return json_is_true(json_object_get(object, key));
}

const json_t *js_at(const json_t *object, const char *path)
{
    struct str rest = str_c(path), name;
    while (object && rest.n && str_split(&rest, '.', &name))
        object = json_object_getn(object, name.p, name.n);
    return object;
}

const json_t *js_get(const json_t *object, struct str key)
{
    return key.n ? json_object_getn(object, key.p, key.n) : NULL;
}

const json_t *js_find(const json_t *array, const char *key, struct str text)
{
    for (size_t i = 0; i < json_array_size(array); i++)
        if (str_eq(js_str(json_array_get(array, i), key), text))
            return json_array_get(array, i);
    return NULL;
}

const char *js_quote(struct arena *a, struct str text)
{
    struct buf b = { 0 };
    struct json_writer w;
    json_writer_init(&w, &b);
    jw_str(&w, text);
    return arena_str_take(a, &b).p;
}

struct str js_any(struct arena *a, const json_t *value)
{
    if (!json_is_number(value))
        return json_is_boolean(value) ? (json_is_true(value) ? STR("true") : STR("false"))
                                      : js_text(value);
    struct buf b = { 0 };
    num_write_f64(&b, json_number_value(value), 'g', -1);
    return arena_str_take(a, &b);
}

struct str js_scalar(struct arena *a, const json_t *value)
{
    return json_is_integer(value) ? arena_printf(a, "%lld", (long long)json_integer_value(value))
                                  : js_any(a, value);
}

struct str js_tags(struct arena *a, const json_t *array, struct str separator)
{
    struct buf b = { 0 };
    size_t n = json_array_size(array);
    for (size_t i = 0; i < n; i++) {
        buf_str(&b, separator);
        buf_str(&b, js_text(json_array_get(array, i)));
    }
    if (n)
        buf_str(&b, separator);
    return arena_str_take(a, &b);
}

size_t js_count(const json_t *list)
{
    return json_is_array(list) ? json_array_size(list) : list != NULL;
}

const json_t *js_item(const json_t *list, size_t i)
{
    return json_is_array(list) ? json_array_get(list, i) : list;
}
