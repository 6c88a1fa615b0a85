/* Fuzzes silences from a peer or a file. An accepted silence is merged and queried, and must
 * survive a round trip. */
#include "lib/silence_match.h"
#include "lib/silences_file.h"
#include "silence/ack.h"
#include "silence/silence.h"

#include <stdlib.h>

static void require(bool ok)
{
    if (!ok)
        abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str bytes = { (const char *)data, size };
    struct silence_options options = { .retention_ms = 3600 * 1000 };
    struct wire_time now = { 1767225600, 0 };
    struct silence_store *a = silence_store_new(&options), *b = silence_store_new(&options);
    struct replicated_state ra = silence_store_replica(a), rb = silence_store_replica(b);
    struct err err;
    if (ra.check(bytes, &err)) {
        size_t done = 0;
        while (done < bytes.n)
            done += ra.merge(a, now, str_from(bytes, done), 3, NULL, NULL);
        require(silence_store_load(b, bytes, NULL, NULL, &err));
        struct label l[] = { { STR("a"), STR("b") }, { STR("alertname"), STR("x") } };
        struct str ids[4];
        silence_store_match(b, now, labels_normalize(l, 2), ids, 4);
        struct silence_view *view = silence_store_view(b);
        ack_index_free(ack_index_new(view, now));
        silence_view_release(view);

        /* The written file must load into a new store, which must write the same bytes. */
        struct buf once = { 0 }, twice = { 0 };
        write_silences_file(b, &once);
        require(rb.check(buf_view(&once), &err));
        struct silence_store *c = silence_store_new(&options);
        require(silence_store_load(c, buf_view(&once), NULL, NULL, &err));
        write_silences_file(c, &twice);
        require(str_eq(buf_view(&once), buf_view(&twice)));
        silence_store_free(c);
        buf_deinit(&once);
        buf_deinit(&twice);
    }
    silence_store_free(a);
    silence_store_free(b);
    return 0;
}
