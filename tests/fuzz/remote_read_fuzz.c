/* Fuzzes remote read requests on the server, and sample and streamed responses on the client. */
#include "model/storage/memory.h"
#include "remote/read.h"
#include "remote/read/client_int.h"

#include <stddef.h>
#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool add_chunk_bytes(void *arg, const struct encoded_chunk *c, struct err *err)
{
    (void)err;
    *(uint64_t *)arg += c->bytes.n;
    return true;
}

static void read_all(struct series_set *set)
{
    struct series *s;
    struct columns c = { 0 };
    struct err err = { 0 };
    while (series_set_next(set, &s, &err) && s) {
        uint64_t bytes = 0;
        columns_reset(&c);
        (void)!series_chunks(s, INT64_MIN, INT64_MAX, add_chunk_bytes, &bytes, &err);
        if (!series_read(s, INT64_MIN, INT64_MAX, &c, &err))
            break;
    }
    columns_deinit(&c);
}

/* The first byte selects a request, a response of samples or a streamed response. Input that parses
 * is executed or read to its end, which must not crash. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena a;
    struct buf out = { 0 };
    struct err err = { 0 };
    struct series_set *set;
    struct read_request q;
    struct read_selector none = { 0 };
    if (size == 0)
        return 0;
    struct str text = str_of((const char *)data + 1, size - 1);
    arena_init(&a, ARENA_NO_LIMIT);
    if (data[0] % 3 == 0 && read_request_parse(&a, text, &q, &err)) {
        struct storage *st = memory_storage_new();
        const struct read_source from = { .storage = st };
        (void)!read_samples(&q, &from, 10, &out, &err);
        read_request_deinit(&q);
        memory_storage_free(st);
    } else if (data[0] % 3 == 1 && read_response_samples(&a, text, &none, &set, &err)) {
        read_all(set);
    } else if (data[0] % 3 == 2 && read_response_frames(&a, text, &none, 1000, &set, &err)) {
        read_all(set);
    }
    buf_deinit(&out);
    arena_deinit(&a);
    return 0;
}
