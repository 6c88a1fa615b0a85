/* Fuzzes OTLP ingestion into an in-memory store, as protobuf and as JSON. The first byte selects
 * the name translation strategy and the other options. */
#include "model/storage/memory.h"
#include "remote/receive.h"

#include <stddef.h>
#include <stdint.h>

#define NOW INT64_C(1700006400000)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena a;
    struct buf message = { 0 };
    struct err err = { 0 };
    struct write_response response;
    if (size == 0)
        return 0;
    const struct otlp_config c = { .translation = (enum otlp_translation)(data[0] & 3),
                                   .promote_all_resource_attributes = data[0] & 4,
                                   .convert_histograms_to_nhcb = data[0] & 8,
                                   .promote_scope_metadata = data[0] & 16,
                                   .label_name_underscore_sanitization = data[0] & 32 };
    const struct otlp_settings s = { .config = &c, .delta = !(data[0] & 128) };
    struct storage *st = memory_storage_new();
    struct receiver *r =
        receiver_new(&(struct receiver_options){ .storage = st, .sums_otlp_deltas = true });
    struct str text = str_of((const char *)data + 1, size - 1);
    arena_init(&a, ARENA_NO_LIMIT);
    if (data[0] & 64 && otlp_from_json(&a, text, &message, &err))
        text = buf_view(&message);
    receiver_write_otlp(r, &s, &a, text, NOW, &response);
    arena_deinit(&a);
    buf_deinit(&message);
    receiver_free(r);
    memory_storage_free(st);
    return 0;
}
