/* Tests the memory and recursion limits of the generated decoders. */
#include "longterm/storeapi/proto.h"

#include "base/wire/pb.h"
#include "longterm/storeapi/proto/info.pb-c.h"
#include "longterm/storeapi/proto/metadata_apis.pb-c.h"
#include "longterm/storeapi/proto/query.pb-c.h"
#include "longterm/storeapi/proto/reflection.pb-c.h"
#include "longterm/storeapi/proto/store.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

/* Decodes `count` copies of field 1, and returns the error code or 0. */
static int decode_repeated(const ProtobufCMessageDescriptor *type, struct str field, size_t count,
                           size_t arena_limit, size_t memory_max)
{
    struct buf b = { 0 };
    struct arena a;
    struct err err;
    for (size_t i = 0; i < count; i++)
        pb_write_str(&b, 1, field);
    arena_init(&a, arena_limit);

    const bool ok = proto_decode(&a, type, buf_view(&b), memory_max, &err);
    assert_true(a.used_bytes <= arena_limit / 2 + 64);
    arena_deinit(&a);
    buf_deinit(&b);
    return ok ? 0 : (int)err.code;
}

/* Decodes 20,000 labels n="v". The last two arguments are the limit of the arena and that of the
 * decoder, and 1 MiB is too little for either. */
static void decode_stops_at_each_memory_limit(void **state)
{
    const ProtobufCMessageDescriptor *labels = &thanos__zlabel_set__descriptor;
    const struct str label = STR("\x0a\x01n\x12\x01v");
    const size_t mib = 1 << 20;
    (void)state;
    assert_int_equal(decode_repeated(labels, label, 20000, ARENA_NO_LIMIT, 64 * mib), 0);
    assert_int_equal(decode_repeated(labels, label, 20000, ARENA_NO_LIMIT, mib), ERR_LIMIT);
    assert_int_equal(decode_repeated(labels, label, 20000, mib, 64 * mib), ERR_LIMIT);

    /* Each of these empty targets has two bytes and becomes a large struct. */
    assert_int_equal(decode_repeated(&thanos__target_discovery__descriptor, STR_EMPTY, 20000,
                                     ARENA_NO_LIMIT, 64 * mib),
                     ERR_LIMIT);

    /* A truncated label is reported as invalid, not as too large. */
    assert_int_equal(decode_repeated(labels, STR("\x0a\x09"), 1, ARENA_NO_LIMIT, mib), ERR_INVALID);
}

static void check_depth(const ProtobufCMessageDescriptor *type, int depth)
{
    assert_true(depth < 10);
    for (unsigned i = 0; i < type->n_fields; i++) {
        assert_int_not_equal(type->fields[i].type, PROTOBUF_C_TYPE_STRING);
        if (type->fields[i].type == PROTOBUF_C_TYPE_MESSAGE)
            check_depth(type->fields[i].descriptor, depth + 1);
    }
}

/* protobuf-c follows the nesting of the input as deep as the schema allows, and it would truncate a
 * C string at a NUL. */
static void schema_has_no_recursion_and_no_c_strings(void **state)
{
    static const ProtobufCServiceDescriptor *const services[] = {
        &thanos__store__descriptor,     &thanos__info__info__descriptor,
        &thanos__rules__descriptor,     &thanos__targets__descriptor,
        &thanos__metadata__descriptor,  &thanos__status__descriptor,
        &thanos__exemplars__descriptor, &thanos__query__descriptor,
    };
    (void)state;
    check_depth(&reflection__request__descriptor, 0);
    for (size_t i = 0; i < ARRAY_LEN(services); i++)
        for (unsigned k = 0; k < services[i]->n_methods; k++) {
            check_depth(services[i]->methods[k].input, 0);
            check_depth(services[i]->methods[k].output, 0);
        }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(decode_stops_at_each_memory_limit),
        cmocka_unit_test(schema_has_no_recursion_and_no_c_strings),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
