/* Gives protobuf-c an allocator with a memory limit, and converts the shared Thanos types.
 *
 * A decoded message is larger than its encoding: an empty nested message of two bytes becomes a
 * struct of up to 200 bytes. The limit is therefore enforced on allocations. */
#include "longterm/storeapi/proto.h"

/* A message may occupy MEMORY_BASE_BYTES plus MEMORY_PER_BYTE for each encoded byte. Label sets
 * with names and values of one character need about 25. */
#define MEMORY_BASE_BYTES ((size_t)64 << 10)
#define MEMORY_PER_BYTE   64

/* The last second of the year 9999, in Unix time. */
#define SECONDS_MAX INT64_C(253402300799)

struct allocation {
    struct arena *arena;
    size_t used_bytes_max; /* The limit for arena->used_bytes. */
    bool exhausted;
};

static void *allocate(void *arg, size_t bytes)
{
    struct allocation *state = arg;
    const size_t used = state->arena->used_bytes;
    const bool fits = used <= state->used_bytes_max && bytes <= state->used_bytes_max - used;
    void *memory = fits ? arena_try_alloc(state->arena, bytes) : NULL;
    state->exhausted |= !memory;
    return memory;
}

static void leave_to_arena(void *arg, void *memory)
{
    (void)arg;
    (void)memory;
}

void *proto_decode(struct arena *arena, const ProtobufCMessageDescriptor *type, struct str bytes,
                   size_t memory_max, struct err *err)
{
    /* The caller needs the other half of the arena to convert the message. */
    size_t budget = (arena->limit_bytes - arena->used_bytes) / 2;
    if (memory_max < budget)
        budget = memory_max;
    /* Lower the budget to what a message of this size may occupy. The comparison is split in two to
     * avoid an overflow. */
    if (bytes.n < budget / MEMORY_PER_BYTE &&
        MEMORY_BASE_BYTES < budget - bytes.n * MEMORY_PER_BYTE)
        budget = MEMORY_BASE_BYTES + bytes.n * MEMORY_PER_BYTE;

    struct allocation state = { .arena = arena, .used_bytes_max = arena->used_bytes + budget };
    ProtobufCAllocator allocator = { allocate, leave_to_arena, &state };
    void *message = protobuf_c_message_unpack(type, &allocator, bytes.n, (const uint8_t *)bytes.p);

    if (!message && state.exhausted)
        err_set(err, ERR_LIMIT, "the %s message needs more than %zu bytes of memory", type->name,
                budget);
    else if (!message)
        err_set(err, ERR_INVALID, "the %s message is malformed", type->name);
    return message;
}

void proto_encode(struct buf *out, const ProtobufCMessage *message)
{
    buf_reserve(out, protobuf_c_message_get_packed_size(message));
    out->n += protobuf_c_message_pack(message, (uint8_t *)out->p + out->n);
    out->p[out->n] = 0;
}

void *proto_new(struct arena *arena, const ProtobufCMessageDescriptor *type)
{
    void *message = arena_alloc(arena, type->sizeof_message);
    protobuf_c_message_init(type, message);
    return message;
}

struct str *proto_to_strs(struct arena *arena, const ProtobufCBinaryData *texts, size_t n)
{
    struct str *v = arena_alloc_array(arena, n, sizeof *v);
    for (size_t i = 0; i < n; i++)
        v[i] = proto_to_str(texts[i]);
    return v;
}

ProtobufCBinaryData *proto_from_strs(struct arena *arena, const struct str *texts, size_t n)
{
    ProtobufCBinaryData *v = arena_alloc_array(arena, n, sizeof *v);
    for (size_t i = 0; i < n; i++)
        v[i] = proto_from_str(texts[i]);
    return v;
}

struct labels proto_to_labels(struct arena *arena, const Thanos__ZLabelSet *set,
                              const struct str_list *without)
{
    const size_t count = set ? set->n_labels : 0;
    struct label *v = arena_alloc_array(arena, count, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < count; i++) {
        const struct str name = proto_to_str(set->labels[i]->name);
        if (name.n && !(without && str_list_has(without, name)))
            v[n++] = (struct label){ name, proto_to_str(set->labels[i]->value) };
    }
    return labels_normalize(v, n);
}

Thanos__ZLabelSet *proto_from_labels(struct arena *arena, struct labels labels)
{
    Thanos__ZLabelSet *set = proto_new(arena, &thanos__zlabel_set__descriptor);
    set->n_labels = labels.n;
    set->labels = arena_alloc_array(arena, labels.n, sizeof(Thanos__Label *));
    for (size_t i = 0; i < labels.n; i++) {
        set->labels[i] = proto_new(arena, &thanos__label__descriptor);
        set->labels[i]->name = proto_from_str(labels.v[i].name);
        set->labels[i]->value = proto_from_str(labels.v[i].value);
    }
    return set;
}

struct wire_time proto_to_time(const Thanos__Timestamp *timestamp)
{
    if (!timestamp || timestamp->nanos < 0 || timestamp->nanos >= 1000000000 ||
        timestamp->seconds <= WIRE_TIME_ZERO.s || timestamp->seconds > SECONDS_MAX)
        return WIRE_TIME_ZERO;
    return (struct wire_time){ timestamp->seconds, timestamp->nanos };
}
