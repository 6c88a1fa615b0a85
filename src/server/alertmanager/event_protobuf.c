/* Events are always encoded as JSON, which most outputs need. For protobuf, this file reverses the
 * ProtoJSON mapping on the recorder's thread, guided by the descriptors that protobuf-c generates.
 * The schema is not recursive, which bounds the recursion. */
#include "server/alertmanager/event_protobuf.h"

#include "base/clock.h"
#include "base/num.h"
#include "base/wire/pb.h"
#include "server/alertmanager/proto/events.pb-c.h"

#include <jansson.h>
#include <math.h>

/* Finds the field for a JSON key, which is the field's name in camel case. */
static const ProtobufCFieldDescriptor *find_field(const ProtobufCMessageDescriptor *type,
                                                  const char *key)
{
    char name[64];
    size_t n = 0;
    if (*key == '@') /* As in "@timestamp". */
        key++;
    for (; *key && n + 2 < sizeof name; key++) {
        const bool is_upper = *key >= 'A' && *key <= 'Z';
        if (is_upper)
            name[n++] = '_';
        name[n++] = is_upper ? (char)(*key - 'A' + 'a') : *key;
    }
    name[n] = 0;
    return protobuf_c_message_descriptor_get_field_by_name(type, name);
}

/* Writes the fields of a Timestamp or Duration, which are strings in JSON. */
static bool write_time(struct buf *out, const ProtobufCMessageDescriptor *type, struct str text)
{
    struct wire_time t;
    double seconds;
    bool is_out_of_range;

    if (type == &tocsin__events__timestamp__descriptor) {
        if (!rfc3339_parse(text, &t, /*offset_s=*/NULL))
            return false;
    } else {
        if (!str_ends(text, STR("s")) ||
            !num_parse_f64(str_sub(text, 0, text.n - 1), &seconds, &is_out_of_range))
            return false;
        t = wire_time_add_ms((struct wire_time){ 0 }, llround(seconds * 1000));
    }

    /* Both messages have the seconds in field 1 and the nanoseconds in field 2. */
    if (t.s != 0)
        pb_write_i64(out, 1, t.s);
    if (t.ns != 0)
        pb_write_i64(out, 2, t.ns);
    return true;
}

/* Reads a boolean, an enum name, or an integer that is not negative. 64-bit integers are
 * strings. */
static bool read_varint(const ProtobufCFieldDescriptor *field, const json_t *value, struct str text,
                        uint64_t *number)
{
    if (field->type == PROTOBUF_C_TYPE_ENUM) {
        const ProtobufCEnumValue *member =
            protobuf_c_enum_descriptor_get_value_by_name(field->descriptor, text.p);
        *number = member ? (uint64_t)member->value : 0;
        return member != NULL;
    }
    if (json_is_string(value))
        return num_parse_u64(text, 10, number);

    *number = json_is_true(value) ? 1 : (uint64_t)json_integer_value(value);
    return json_is_boolean(value) || json_is_integer(value);
}

static bool write_fields(struct buf *out, const ProtobufCMessageDescriptor *type, json_t *object,
                         struct err *err);

/* Writes one JSON value as a field. The schema has only messages, bytes and varints. */
static bool write_value(struct buf *out, const ProtobufCFieldDescriptor *field, json_t *value,
                        struct err *err)
{
    const struct str text = json_is_string(value)
                                ? str_of(json_string_value(value), json_string_length(value))
                                : STR("");
    uint64_t number;
    bool ok = true;

    if (field->type == PROTOBUF_C_TYPE_MESSAGE) {
        const ProtobufCMessageDescriptor *type = field->descriptor;
        const size_t mark = pb_begin(out, field->id);
        if (type == &tocsin__events__timestamp__descriptor ||
            type == &tocsin__events__duration__descriptor)
            ok = write_time(out, type, text);
        else if (!write_fields(out, type, value, err))
            return false;
        pb_end(out, mark);
    } else if (field->type == PROTOBUF_C_TYPE_BYTES) {
        pb_write_str(out, field->id, text);
    } else {
        ok = read_varint(field, value, text, &number);
        if (ok)
            pb_write_u64(out, field->id, number);
    }
    return ok || err_set(err, ERR_INVALID, "the field %s has an invalid value", field->name);
}

/* Writes a map of strings, which is encoded as a list of messages with a key and a value. */
static void write_map(struct buf *out, const ProtobufCFieldDescriptor *field, json_t *map)
{
    const char *key;
    json_t *value;
    json_object_foreach (map, key, value) {
        const size_t mark = pb_begin(out, field->id);
        pb_write_str(out, 1, str_c(key));
        pb_write_str(out, 2, str_of(json_string_value(value), json_string_length(value)));
        pb_end(out, mark);
    }
}

static bool write_fields(struct buf *out, const ProtobufCMessageDescriptor *type, json_t *object,
                         struct err *err)
{
    const char *key;
    json_t *value;
    json_object_foreach (object, key, value) {
        const ProtobufCFieldDescriptor *field = find_field(type, key);
        if (!field)
            return err_set(err, ERR_INVALID, "%s has no field %s", type->name, key);

        if (field->label == PROTOBUF_C_LABEL_REPEATED && json_is_object(value)) {
            write_map(out, field, value);
            continue;
        }

        const bool is_list = json_is_array(value);
        for (size_t i = 0; i < (is_list ? json_array_size(value) : 1); i++)
            if (!write_value(out, field, is_list ? json_array_get(value, i) : value, err))
                return false;
    }
    return true;
}

bool event_to_protobuf(struct str json, struct buf *out, struct err *err)
{
    json_error_t problem;
    json_t *event = json_loadb(json.p, json.n, JSON_ALLOW_NUL, &problem);
    if (!event)
        return err_set(err, ERR_INVALID, "%s", problem.text);

    const bool ok = write_fields(out, &tocsin__events__event__descriptor, event, err);
    json_decref(event);
    return ok;
}
