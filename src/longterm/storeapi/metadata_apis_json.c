/* Converts messages of the metadata APIs to JSON. An absent field is written with its zero value,
 * as Thanos does. */
#include "longterm/storeapi/metadata_apis_int.h"

#include <math.h>

static void write_labels(struct json_writer *w, const Thanos__ZLabelSet *set,
                         const struct str_list *without)
{
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    labels_write_json(w, proto_to_labels(&a, set, without));
    arena_deinit(&a);
}

static struct str word_of(const char *const *words, int value)
{
    for (int i = 0; words[i]; i++)
        if (i == value)
            return str_c(words[i]);
    return str_c(words[0]);
}

static void write_field(struct json_writer *w, const struct schema_field *f, const char *message,
                        const struct str_list *without)
{
    const void *field = message + f->offset;
    const struct str key = str_c(f->name);
    switch (f->kind) {
    case TEXT: {
        const struct str text = proto_to_str(*(const ProtobufCBinaryData *)field);
        if (text.n || !f->is_optional)
            jw_kv(w, key, text);
        break;
    }
    case WHOLE:
        jw_kv_i64(w, key, *(const int64_t *)field);
        break;
    case NUMBER: /* JSON cannot represent infinities or NaN. */
        jw_kv_f64(w, key, isfinite(*(const double *)field) ? *(const double *)field : 0);
        break;
    case TIME:
        jw_time(w, key, proto_to_time(*(Thanos__Timestamp *const *)field));
        break;
    case LABELS:
    case OWN_LABELS:
        jw_key(w, key);
        write_labels(w, *(Thanos__ZLabelSet *const *)field, f->kind == OWN_LABELS ? without : NULL);
        break;
    case WORD:
        jw_kv(w, key, word_of(f->words, *(const int *)field));
        break;
    case OBJECTS: {
        ProtobufCMessage *const *v = *(ProtobufCMessage * *const *)field;
        const size_t *n = (const void *)(message + f->count_offset);
        jw_key_array(w, key);
        for (size_t i = 0; i < *n; i++)
            metadata_api_write_json(w, v[i], without);
        jw_array_end(w);
        break;
    }
    case SECONDS: /* Only exemplars and statistics use these kinds, and they are not converted. */
    case OBJECT:
        break;
    }
}

static void write_fields(struct json_writer *w, const ProtobufCMessage *message,
                         const struct str_list *without)
{
    const struct message_schema *schema = metadata_api_schema(message->descriptor);
    for (size_t i = 0; i < schema->n; i++)
        write_field(w, &schema->fields[i], (const char *)message, without);
}

static void write_rule(struct json_writer *w, const Thanos__Rule *rule,
                       const struct str_list *without)
{
    static const Thanos__RecordingRule empty = THANOS__RECORDING_RULE__INIT;
    if (rule->kind_case == THANOS__RULE__KIND_ALERTING) {
        write_fields(w, &rule->alerting->base, without);
        jw_kv(w, STR("type"), STR("alerting"));
    } else {
        write_fields(w, rule->kind_case ? &rule->recording->base : &empty.base, without);
        jw_kv(w, STR("type"), STR("recording"));
    }
}

void metadata_api_write_json(struct json_writer *w, const ProtobufCMessage *message,
                             const struct str_list *without)
{
    jw_object(w);
    if (message->descriptor == &thanos__rule__descriptor)
        write_rule(w, (const Thanos__Rule *)message, without);
    else
        write_fields(w, message, without);
    jw_object_end(w);
}
