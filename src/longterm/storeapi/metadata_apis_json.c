/* Converts messages of the metadata APIs to JSON. An absent field is written with its zero value,
 * as Thanos does. */
#include "longterm/storeapi/metadata_apis_int.h"

#include <math.h>

static void write_labels(struct json_writer *writer, const Thanos__ZLabelSet *set,
                         const struct str_list *without)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    labels_write_json(writer, proto_to_labels(&arena, set, without));
    arena_deinit(&arena);
}

static struct str word_of(const char *const *words, int value)
{
    for (int i = 0; words[i]; i++)
        if (i == value)
            return str_c(words[i]);
    return str_c(words[0]);
}

/* Writes the member of the message that the field describes, with its JSON key. */
static void write_field(struct json_writer *writer, const struct schema_field *field,
                        const char *message, const struct str_list *without)
{
    const void *member = message + field->offset;
    const struct str key = str_c(field->name);
    switch (field->kind) {
    case TEXT: {
        const struct str text = proto_to_str(*(const ProtobufCBinaryData *)member);
        if (text.n || !field->is_optional)
            jw_kv(writer, key, text);
        break;
    }
    case INTEGER:
        jw_kv_i64(writer, key, *(const int64_t *)member);
        break;
    case NUMBER: /* JSON cannot represent infinities or NaN. */
        jw_kv_f64(writer, key, isfinite(*(const double *)member) ? *(const double *)member : 0);
        break;
    case TIME:
        jw_time(writer, key, proto_to_time(*(Thanos__Timestamp *const *)member));
        break;
    case LABELS:
    case EXTENDED_LABELS:
        jw_key(writer, key);
        write_labels(writer, *(Thanos__ZLabelSet *const *)member,
                     field->kind == EXTENDED_LABELS ? without : NULL);
        break;
    case WORD:
        jw_kv(writer, key, word_of(field->words, *(const int *)member));
        break;
    case OBJECTS: {
        ProtobufCMessage *const *elements = *(ProtobufCMessage * *const *)member;
        const size_t *n = (const void *)(message + field->count_offset);
        jw_key_array(writer, key);
        for (size_t i = 0; i < *n; i++)
            metadata_api_write_json(writer, elements[i], without);
        jw_array_end(writer);
        break;
    }
    case SECONDS: /* Only exemplars and statistics use these kinds, and they are not converted. */
    case OBJECT:
        break;
    }
}

static void write_fields(struct json_writer *writer, const ProtobufCMessage *message,
                         const struct str_list *without)
{
    const struct message_schema *schema = metadata_api_schema(message->descriptor);
    for (size_t i = 0; i < schema->n; i++)
        write_field(writer, &schema->fields[i], (const char *)message, without);
}

static void write_rule(struct json_writer *writer, const Thanos__Rule *rule,
                       const struct str_list *without)
{
    static const Thanos__RecordingRule empty = THANOS__RECORDING_RULE__INIT;
    if (rule->kind_case == THANOS__RULE__KIND_ALERTING) {
        write_fields(writer, &rule->alerting->base, without);
        jw_kv(writer, STR("type"), STR("alerting"));
    } else {
        /* A rule of neither kind is written as an empty recording rule. */
        write_fields(writer, rule->kind_case ? &rule->recording->base : &empty.base, without);
        jw_kv(writer, STR("type"), STR("recording"));
    }
}

void metadata_api_write_json(struct json_writer *writer, const ProtobufCMessage *message,
                             const struct str_list *without)
{
    jw_object(writer);
    if (message->descriptor == &thanos__rule__descriptor)
        write_rule(writer, (const Thanos__Rule *)message, without);
    else
        write_fields(writer, message, without);
    jw_object_end(writer);
}
