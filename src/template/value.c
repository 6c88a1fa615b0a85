/* The built-in value classes, truthiness, type names and JSON encoding.
 *
 * A template can nest values to any depth, so JSON_NEST_MAX limits the recursion. */
#include "template/value.h"

#include "base/json/writer.h"
#include "template/func_int.h"

#define JSON_NEST_MAX 64

/* ---- lists and maps ---- */

static void strs_at(const struct tval *self, size_t i, struct str *key, struct tval *value)
{
    (void)key;
    *value = tval_str(((const struct str *)self->v.ref.p)[i]);
}

static void list_at(const struct tval *self, size_t i, struct str *key, struct tval *value)
{
    (void)key;
    *value = ((const struct tval *)self->v.ref.p)[i];
}

static void dict_at(const struct tval *self, size_t i, struct str *key, struct tval *value)
{
    const struct tval_entry *entry = (const struct tval_entry *)self->v.ref.p + i;
    *key = entry->key;
    *value = entry->value;
}

static bool dict_get(const struct tval *self, struct str key, struct tval *value)
{
    const struct tval_entry *entries = self->v.ref.p;
    size_t low = 0, high = self->v.ref.n;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        int order = str_cmp(entries[mid].key, key);
        if (order == 0) {
            *value = entries[mid].value;
            return true;
        }
        if (order < 0)
            low = mid + 1;
        else
            high = mid;
    }
    return false;
}

void tval_labels_at(const struct tval *self, size_t i, struct str *key, struct tval *value)
{
    const struct label *l = (const struct label *)self->v.ref.p + i;
    *key = l->name;
    *value = tval_str(l->value);
}

bool tval_labels_get(const struct tval *self, struct str key, struct tval *value)
{
    const struct label *labels = self->v.ref.p;
    for (size_t i = 0; i < self->v.ref.n; i++)
        if (str_eq(labels[i].name, key)) {
            *value = tval_str(labels[i].value);
            return true;
        }
    return false;
}

/* Implements the Join method of Alertmanager's lists of label names and values. */
static bool strs_join(struct tval_call *call, const struct tval *self, const struct tval *args,
                      size_t args_count, struct tval *out, struct err *err)
{
    const struct tval joined[] = { args[0], *self };
    (void)args_count;
    return func_join(call, joined, 2, out, err);
}

static const struct tval_method strs_methods[] = { { STR_INIT("Join"), "s", strs_join } };

const struct tval_class tval_strs_class = {
    .name = STR_INIT("[]string"),
    .description = "a list of strings",
    .kind = TVAL_LIST,
    .stride = sizeof(struct str),
    .at = strs_at,
    .methods = strs_methods,
    .methods_count = ARRAY_LEN(strs_methods),
};
const struct tval_class tval_list_class = { .name = STR_INIT("[]interface {}"),
                                            .description = "a list",
                                            .kind = TVAL_LIST,
                                            .stride = sizeof(struct tval),
                                            .at = list_at };
const struct tval_class tval_dict_class = { .name = STR_INIT("map[string]interface {}"),
                                            .description = "a map",
                                            .kind = TVAL_MAP,
                                            .nil_missing = true,
                                            .at = dict_at,
                                            .get = dict_get };
const struct tval_class tval_labels_class = { .name = STR_INIT("map[string]string"),
                                              .description = "a set of labels",
                                              .kind = TVAL_MAP,
                                              .at = tval_labels_at,
                                              .get = tval_labels_get };

const struct tval_class tval_int64_class = { .name = STR_INIT("int64"),
                                             .description = "an integer",
                                             .kind = TVAL_INT };
const struct tval_class tval_html_class = { .name = STR_INIT("template.HTML"),
                                            .description = "HTML text",
                                            .kind = TVAL_STR };
const struct tval_class tval_url_class = { .name = STR_INIT("template.URL"),
                                           .description = "a URL",
                                           .kind = TVAL_STR };

/* ---- truth and names ---- */

bool tval_truth(const struct tval *value)
{
    switch (value->kind) {
    case TVAL_NONE:
    case TVAL_NIL:
        return false;
    case TVAL_BOOL:
        return value->v.b;
    case TVAL_INT:
        return value->v.i != 0;
    case TVAL_UINT:
        return value->v.u != 0;
    case TVAL_FLOAT:
        return value->v.f != 0; /* NaN is true, as in Go */
    case TVAL_COMPLEX:
        return value->v.c.re != 0 || value->v.c.im != 0;
    case TVAL_STR:
        return value->v.s.n > 0;
    case TVAL_LIST:
    case TVAL_MAP:
        return value->v.ref.n > 0;
    case TVAL_STRUCT:
    case TVAL_TIME:
        return true;
    }
    return false;
}

struct str tval_type_name(const struct tval *value)
{
    static const char
        *const
            names
                [] = {
                    [TVAL_NONE] = "<nil>",
                    [TVAL_NIL] = "interface {}",
                    [TVAL_BOOL] = "bool",
                    [TVAL_INT] = "int",
                    [TVAL_FLOAT] = "float64",
                    [TVAL_COMPLEX] = "complex128",
                    [TVAL_STR] = "string",
                    [TVAL_UINT] = "uint8", /* An element of a string is the only unsigned value. */
                };
    if (value->class)
        return value->class->name;
    ASSERT(value->kind <= TVAL_STR); /* Every composite value has a class. */
    return str_c(names[value->kind]);
}

/* ---- JSON ---- */

static bool write_json(struct json_writer *writer, const struct tval *value, int depth,
                       struct err *err);

static bool write_json_struct(struct json_writer *writer, const struct tval *value, int depth,
                              struct err *err)
{
    jw_object(writer);
    for (size_t i = 0; i < value->class->fields_count; i++) {
        const struct tval_field *field = &value->class->fields[i];
        if (field->json.n == 0)
            continue;
        struct tval item = { 0 };
        field->get(value->v.ref.p, &item);
        jw_key(writer, field->json);
        if (!write_json(writer, &item, depth + 1, err))
            return false;
    }
    jw_object_end(writer);
    return true;
}

/* Writes a list as an array, or a map as an object. */
static bool write_json_collection(struct json_writer *writer, const struct tval *value, int depth,
                                  struct err *err)
{
    bool is_map = value->kind == TVAL_MAP;
    if (!value->v.ref.p) {
        jw_null(writer);
        return true;
    }

    if (is_map)
        jw_object(writer);
    else
        jw_array(writer);
    for (size_t i = 0; i < value->v.ref.n; i++) {
        struct str key = STR_EMPTY;
        struct tval item = { 0 };
        value->class->at(value, i, &key, &item);
        if (is_map)
            jw_key(writer, key);

        /* An overflow ends the walk without an error. The owner of the buffer reports it. */
        if (writer->out->overflow || !write_json(writer, &item, depth + 1, err))
            return writer->out->overflow;
    }
    if (is_map)
        jw_object_end(writer);
    else
        jw_array_end(writer);
    return true;
}

static bool write_json(struct json_writer *writer, const struct tval *value, int depth,
                       struct err *err)
{
    if (depth > JSON_NEST_MAX)
        return err_set(err, ERR_LIMIT, "json: value nested too deeply");
    switch (value->kind) {
    case TVAL_NONE:
    case TVAL_NIL:
        jw_null(writer);
        return true;
    case TVAL_BOOL:
        jw_bool(writer, value->v.b);
        return true;
    case TVAL_INT:
        jw_i64(writer, value->v.i);
        return true;
    case TVAL_UINT:
        jw_u64(writer, value->v.u);
        return true;
    case TVAL_FLOAT:
        return jw_f64_checked(writer, value->v.f, err);
    case TVAL_COMPLEX:
        return err_set(err, ERR_INVALID, "json: unsupported type: complex128");
    case TVAL_STR:
        jw_str(writer, value->v.s);
        return true;
    case TVAL_LIST:
    case TVAL_MAP:
        return write_json_collection(writer, value, depth, err);
    case TVAL_STRUCT:
        return write_json_struct(writer, value, depth, err);
    case TVAL_TIME:
        jw_raw(writer, STR("\"")); /* A timestamp needs no escaping. */
        rfc3339_write_nano(writer->out, value->v.time.t, value->v.time.offset_s);
        buf_byte(writer->out, '"');
        return true;
    }
    return false;
}

bool tval_write_json(const struct tval *value, struct json_writer *writer, struct err *err)
{
    return write_json(writer, value, /*depth=*/0, err);
}

bool tval_json(const struct tval *value, struct buf *out, struct err *err)
{
    struct json_writer writer;
    json_writer_init(&writer, out);
    return write_json(&writer, value, /*depth=*/0, err);
}
