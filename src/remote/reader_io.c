/* Merges local storage with the remote read endpoints. Each querier holds a reference to the
 * configuration that it was opened with. */
#include "remote/reader_io.h"

#include "base/lock.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "io/http_client/http_blocking.h"
#include "model/storage/merge.h"
#include "remote/querier_io.h"

struct remote_reader {
    struct remote_reader_options options;
    struct http_blocking *http;
    struct mutex lock; /* Protects the fields below. Rank 2. */
    const struct remote_read_config *configs;
    size_t configs_count;
    struct labels external;
    void *owner;
};

/* ---- the storage ---- */

struct merged_storage {
    struct storage base;
    struct remote_reader *reader;
    struct storage *local;
};

static struct merged_storage *merged_of(struct storage *storage)
{
    return container_of(storage, struct merged_storage, base);
}

/* Lowers *maxt to exclude the range that local storage covers, unless read_recent is set. Returns
 * false if nothing is left to request. */
static bool remote_end(const struct merged_storage *merged, const struct remote_read_config *config,
                       int64_t mint, int64_t *maxt)
{
    int64_t start;
    if (config->read_recent || !storage_start_time(merged->local, &start))
        return true;
    start += merged->reader->options.margin_ms;
    *maxt = min_i64(*maxt, start);
    return mint <= start;
}

/* Opens a querier for each endpoint that is needed and returns their number. The caller holds the
 * lock. */
static size_t open_remotes(const struct merged_storage *merged, struct arena *arena, int64_t mint,
                           int64_t maxt, struct merge_source *out)
{
    struct remote_reader *reader = merged->reader;
    struct remote_batch *batch = ARENA_NEW(arena, struct remote_batch);
    size_t n = 0;
    for (size_t i = 0; i < reader->configs_count; i++) {
        int64_t end = maxt;
        if (!remote_end(merged, &reader->configs[i], mint, &end))
            continue;

        const struct remote_querier_options options = { .http = reader->http,
                                                        .batch = batch,
                                                        .config = &reader->configs[i],
                                                        .external = reader->external,
                                                        .closed = reader->options.release,
                                                        .owner = reader->owner,
                                                        .stop = reader->options.stop };
        reader->options.retain(reader->owner);
        out[n++] = (struct merge_source){ .querier = remote_querier(arena, &options, mint, end),
                                          .optional = true };
    }
    return n;
}

static bool reader_querier(struct storage *storage, struct arena *arena, int64_t mint, int64_t maxt,
                           struct querier **out, struct err *err)
{
    const struct merged_storage *merged = merged_of(storage);
    struct remote_reader *reader = merged->reader;
    if (!storage_querier(merged->local, arena, mint, maxt, out, err))
        return false;

    mutex_lock(&reader->lock);
    struct merge_source *sources =
        arena_alloc_array(arena, reader->configs_count + 1, sizeof *sources);
    sources[0] = (struct merge_source){ .querier = *out };
    size_t n = 1 + open_remotes(merged, arena, mint, maxt, sources + 1);
    mutex_unlock(&reader->lock);

    *out = merge_querier(arena, sources, n, mint, maxt);
    return true;
}

static bool reader_appender(struct storage *storage, const struct append_options *o,
                            struct appender **out, struct err *err)
{
    return storage_appender(merged_of(storage)->local, o, out, err);
}

static bool reader_start_time(struct storage *storage, int64_t *t)
{
    return storage_start_time(merged_of(storage)->local, t);
}

static const struct storage_ops storage_ops = { .querier = reader_querier,
                                                .appender = reader_appender,
                                                .start_time = reader_start_time };

/* ---- lifecycle ---- */

struct remote_reader *remote_reader_new(const struct remote_reader_options *options)
{
    struct remote_reader *reader = MEM_NEW(struct remote_reader);
    reader->options = *options;
    reader->http = http_blocking_new("remote-read", options->user_agent);
    mutex_init(&reader->lock);
    return reader;
}

struct storage *remote_reader_storage(struct remote_reader *reader, struct arena *arena,
                                      struct storage *local)
{
    struct merged_storage *merged = ARENA_NEW(arena, struct merged_storage);
    *merged = (struct merged_storage){ .base.ops = &storage_ops, .reader = reader, .local = local };
    return &merged->base;
}

void remote_reader_apply(struct remote_reader *reader, const struct remote_read_config *configs,
                         size_t n, struct labels external, void *owner)
{
    http_blocking_reset(reader->http); /* Prometheus also connects again after a reload. */
    reader->options.retain(owner);
    mutex_lock(&reader->lock);
    void *before = reader->owner;
    reader->configs = configs;
    reader->configs_count = n;
    reader->external = external;
    reader->owner = owner;
    mutex_unlock(&reader->lock);
    if (before)
        reader->options.release(before);
}

void remote_reader_free(struct remote_reader *reader)
{
    if (!reader)
        return;
    http_blocking_free(reader->http);
    if (reader->owner)
        reader->options.release(reader->owner);
    mutex_deinit(&reader->lock);
    mem_free(reader);
}
