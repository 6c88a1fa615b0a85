/* Implements JSON parsing with a memory limit, and lenient accessors for jansson values. */
#include "base/json/tree.h"

#include "base/buf.h"
#include "base/json/writer.h"
#include "base/num.h"
#include "base/utf8.h"

#define ESCAPE_BYTES   6 /* A backslash, "u" and four digits. */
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

/* Returns whether the text at `at` is a \u escape of a surrogate whose second hexadecimal digit is
 * one of `digits`. */
static bool is_surrogate(struct str text, size_t at, const char *digits)
{
    return at + ESCAPE_BYTES <= text.n && str_starts(str_from(text, at), STR("\\u")) &&
           (text.p[at + 2] == 'd' || text.p[at + 2] == 'D') && text.p[at + 3] != '\0' &&
           strchr(digits, text.p[at + 3]);
}

/* Appends the text with U+FFFD in place of invalid UTF-8 and unpaired surrogates. RFC 8259 lets a
 * parser reject them, and jansson does, but services produce them when they truncate strings. */
static void repair_unicode(struct buf *out, struct str text)
{
    utf8_append_valid(out, text);
    text = buf_view(out);
    for (size_t at = 0; at < text.n; at++) {
        /* Skip a pair of a high (D800-DBFF) and a low (DC00-DFFF) surrogate, and replace any other
         * surrogate. Skipping the byte after a backslash keeps \\u from looking like an escape. */
        if (is_surrogate(text, at, "89abAB") && is_surrogate(text, at + ESCAPE_BYTES, "cdefCDEF"))
            at += 2 * ESCAPE_BYTES - 1;
        else if (is_surrogate(text, at, "89abcdefABCDEF"))
            memcpy(out->p + at, "\\ufffd", ESCAPE_BYTES);
        else if (text.p[at] == '\\')
            at++;
    }
}

json_t *js_parse(struct str text, struct err *err)
{
    json_error_t error;
    size_t flags = JSON_DECODE_ANY | JSON_ALLOW_NUL;

    /* No byte costs more than UINT8_MAX, so a short text needs no estimate. */
    if (text.n > TREE_BYTES_MAX / UINT8_MAX && tree_bytes(text) > TREE_BYTES_MAX) {
        err_set(err, ERR_LIMIT, "the JSON would take more than %zu MiB of memory",
                TREE_BYTES_MAX >> 20);
        return NULL;
    }

    json_t *document = json_loadb(text.n ? text.p : "", text.n, flags, &error);
    /* Retry with repaired Unicode and then, if an integer overflowed, with all numbers as
     * floats. */
    if (!document && text.n > 0) {
        struct buf valid = { 0 };
        repair_unicode(&valid, text);
        document = json_loadb(valid.p, valid.n, flags, &error);
        if (!document && json_error_code(&error) == json_error_numeric_overflow)
            document = json_loadb(valid.p, valid.n, flags | JSON_DECODE_INT_AS_REAL, &error);
        buf_deinit(&valid);
    }

    if (!document)
        err_set(err, ERR_INVALID, "invalid JSON: line %d: %s", error.line, error.text);
    return document;
}

json_t *js_parse_object(struct str text, struct err *err)
{
    json_t *document = js_parse(text, err);
    if (!document || js_expect(document, JSON_OBJECT, err))
        return document;
    json_decref(document);
    return NULL;
}

bool js_next(struct js_cursor *cursor)
{
    json_t *object = discard_const(cursor->object); /* Iteration does not modify the object. */
    cursor->position = cursor->position ? json_object_iter_next(object, cursor->position)
                                        : json_object_iter(object);
    if (!cursor->position)
        return false;
    cursor->name =
        str_of(json_object_iter_key(cursor->position), json_object_iter_key_len(cursor->position));
    cursor->value = json_object_iter_value(cursor->position);
    return true;
}

const json_t *js_field(const json_t *object, const char *key)
{
    const json_t *found = json_object_get(object, key);
    for (struct js_cursor cursor = { .object = object }; !found && js_next(&cursor);)
        if (str_eq_nocase(cursor.name, str_c(key)))
            found = cursor.value;
    return found;
}

bool js_member(const json_t *object, const char *key, json_type type, const json_t **value,
               struct err *err)
{
    static const char *const names[] = { [JSON_OBJECT] = "an object",
                                         [JSON_ARRAY] = "an array",
                                         [JSON_STRING] = "a string",
                                         [JSON_INTEGER] = "an integer" };
    ASSERT(type <= JSON_INTEGER);
    const json_t *found = js_field(object, key);
    *value = found && json_typeof(found) == type ? found : NULL;
    return *value || !found || json_is_null(found) ||
           err_set(err, ERR_INVALID, "%s: expected %s", key, names[type]);
}

bool js_read_str(struct arena *arena, const json_t *object, const char *key, struct str *out,
                 struct err *err)
{
    const json_t *value;
    bool ok = js_member(object, key, JSON_STRING, &value, err);
    *out = arena_str(arena, js_text(value));
    return ok;
}

bool js_read_i64(const json_t *object, const char *key, int64_t *out, struct err *err)
{
    const json_t *value;
    bool ok = js_member(object, key, JSON_INTEGER, &value, err);
    *out = json_integer_value(value);
    return ok;
}

struct str js_copy(struct arena *arena, const json_t *object, const char *key)
{
    return arena_str(arena, js_text(js_field(object, key)));
}

static int append_text(const char *text, size_t size, void *out)
{
    buf_append(out, text, size);
    return 0;
}

struct str js_format(struct arena *arena, const json_t *value)
{
    struct buf text = { 0 };
    if (value && !json_is_null(value))
        json_dump_callback(value, append_text, &text, JSON_COMPACT | JSON_ENCODE_ANY);
    return arena_str_take(arena, &text);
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

const char *js_quote(struct arena *arena, struct str text)
{
    struct buf b = { 0 };
    struct json_writer w;
    json_writer_init(&w, &b);
    jw_str(&w, text);
    return arena_str_take(arena, &b).p;
}

struct str js_any(struct arena *arena, const json_t *value)
{
    if (json_is_boolean(value))
        return json_is_true(value) ? STR("true") : STR("false");
    if (!json_is_number(value))
        return js_text(value);
    struct buf b = { 0 };
    num_write_f64(&b, json_number_value(value), 'g', /*precision=*/-1);
    return arena_str_take(arena, &b);
}

struct str js_scalar(struct arena *arena, const json_t *value)
{
    return json_is_integer(value)
               ? arena_printf(arena, "%lld", (long long)json_integer_value(value))
               : js_any(arena, value);
}

struct str js_tags(struct arena *arena, const json_t *array, struct str separator)
{
    struct buf b = { 0 };
    size_t n = json_array_size(array);
    for (size_t i = 0; i < n; i++) {
        buf_str(&b, separator);
        buf_str(&b, js_text(json_array_get(array, i)));
    }
    if (n)
        buf_str(&b, separator);
    return arena_str_take(arena, &b);
}

size_t js_count(const json_t *list)
{
    if (!list)
        return 0;
    return json_is_array(list) ? json_array_size(list) : 1;
}

const json_t *js_item(const json_t *list, size_t i)
{
    return json_is_array(list) ? json_array_get(list, i) : list;
}
