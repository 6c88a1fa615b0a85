/* Converts messages of the metadata APIs to JSON. Each field of a table is looked up in the
 * message, and an absent field has its zero value, as in Go. */
#include "longterm/storeapi/metadata_apis_int.h"

#include "base/wire/pb.h"

#include <math.h>

/* Finds the last field with the given number. */
static bool find(struct str message, uint32_t number, struct pb_field *out)
{
    struct pb_reader r;
    struct pb_field f;
    bool found = false;
    *out = (struct pb_field){ .bytes = STR_EMPTY };
    pb_reader_init(&r, message);
    while (pb_next(&r, &f))
        if (f.number == number) {
            *out = f;
            found = true;
        }
    return found;
}

void metadata_api_labels(struct arena *a, struct str set, const struct str_list *without,
                         struct labels *out)
{
    struct pb_reader r;
    struct pb_field f, name, value;
    struct label *v = arena_alloc_array(a, pb_count(set, 1), sizeof *v);
    size_t n = 0;

    pb_reader_init(&r, set);
    while (pb_next(&r, &f))
        if (f.number == 1 && find(f.bytes, 1, &name) && find(f.bytes, 2, &value) &&
            !(without && str_list_has(without, name.bytes)))
            v[n++] = (struct label){ name.bytes, value.bytes };
    *out = labels_normalize(v, n);
}

struct wire_time metadata_api_time(struct str timestamp)
{
    struct pb_field f[3];
    (void)pb_last_fields(timestamp, f, ARRAY_LEN(f));
    return (struct wire_time){ pb_i64(&f[1]), f[2].value < 1000000000 ? (int32_t)f[2].value : -1 };
}

static void write_labels(struct json_writer *w, struct str set, const struct str_list *without)
{
    struct arena a;
    struct labels ls;
    arena_init(&a, ARENA_NO_LIMIT);
    metadata_api_labels(&a, set, without, &ls);
    labels_write_json(w, ls);
    arena_deinit(&a);
}

static void write_time(struct json_writer *w, struct str timestamp, bool given)
{
    const struct wire_time t = metadata_api_time(timestamp);
    struct buf text = { 0 };
    rfc3339_write_nano(
        &text, given && t.ns >= 0 && t.s > -62135596800 && t.s < 253402300800 ? t : WIRE_TIME_ZERO,
        0);
    jw_str(w, buf_view(&text));
    buf_deinit(&text);
}

static void write_word(struct json_writer *w, const char *const *words, uint64_t at)
{
    size_t n = 0;
    while (words[n])
        n++;
    jw_str(w, str_c(words[at < n ? at : 0]));
}

static void write_fields(struct json_writer *w, const struct message_schema *m, struct str message,
                         const struct str_list *without);

static void write_whole(struct json_writer *w, const struct message_schema *m, struct str message,
                        const struct str_list *without)
{
    jw_object(w);
    write_fields(w, m, message, without);
    jw_object_end(w);
}

static void write_each(struct json_writer *w, const struct message_schema *type, struct str message,
                       uint32_t number)
{
    struct pb_reader r;
    struct pb_field one;
    for (pb_reader_init(&r, message); pb_next(&r, &one);)
        if (one.number == number)
            write_whole(w, type, one.bytes, NULL);
}

static void write_field(struct json_writer *w, const struct schema_field *f, struct str message,
                        const struct str_list *without)
{
    struct pb_field v;
    bool given = find(message, f->number, &v);
    if (f->kind == RULES || (!given && f->is_optional))
        return;

    jw_key(w, str_c(f->name));
    switch (f->kind) {
    case TEXT:
        jw_str(w, v.bytes);
        break;
    case WHOLE:
        jw_i64(w, pb_i64(&v));
        break;
    case NUMBER:
        /* JSON cannot represent infinities or NaN. */
        jw_f64(w, isfinite(pb_f64(&v)) ? pb_f64(&v) : 0);
        break;
    case TIME:
        write_time(w, v.bytes, given);
        break;
    case LABELS:
    case OWN_LABELS:
        write_labels(w, v.bytes, f->kind == OWN_LABELS ? without : NULL);
        break;
    case WORD:
        write_word(w, f->words, v.value);
        break;
    case OBJECT:
        jw_array(w);
        write_each(w, f->type, message, f->number);
        jw_array_end(w);
        break;
    case SECONDS: /* Only exemplars use this kind, and they are not converted here. */
    case RULES:
        break;
    }
}

static void write_fields(struct json_writer *w, const struct message_schema *m, struct str message,
                         const struct str_list *without)
{
    for (size_t i = 0; i < m->n; i++)
        write_field(w, &m->fields[i], message, without);
}

void store_rule_write_json(struct json_writer *w, struct str rule, const struct str_list *without)
{
    struct pb_field f;
    bool is_alert = find(rule, 2, &f);
    if (!is_alert)
        (void)find(rule, 1, &f);
    jw_object(w);
    write_fields(w, is_alert ? &schema_alerting_rule : &schema_recording_rule, f.bytes, without);
    jw_kv(w, STR("type"), is_alert ? STR("alerting") : STR("recording"));
    jw_object_end(w);
}

void store_alerts_write_json(struct json_writer *w, struct str rule)
{
    struct pb_field alert;
    if (find(rule, 2, &alert))
        write_each(w, &schema_alert, alert.bytes, 7);
}

void store_target_write_json(struct json_writer *w, struct str target, bool active,
                             const struct str_list *without)
{
    write_whole(w, active ? &schema_active_target : &schema_dropped_target, target, without);
}

void store_meta_write_json(struct json_writer *w, struct str meta)
{
    write_whole(w, &schema_metadata, meta, NULL);
}

void store_group_write_json(struct json_writer *w, struct str group,
                            void (*rules)(void *arg, struct json_writer *w), void *arg)
{
    jw_object(w);
    write_fields(w, &schema_rule_group, group, NULL);
    jw_key_array(w, STR("rules"));
    rules(arg, w);
    jw_array_end(w);
    jw_object_end(w);
}
