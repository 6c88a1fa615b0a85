/* Merges local storage with the remote read endpoints. Each querier holds a reference to the
 * configuration that it was opened with. */
#include "longterm/remote/reader_io.h"

#include "base/lock.h"
#include "base/mem.h"
#include "io/http_client/http_blocking.h"
#include "longterm/remote/querier_io.h"
#include "model/storage/merge.h"

struct remote_reader {
    struct storage base;
    struct remote_reader_options o;
    struct http_blocking *http;
    struct mutex lock; /* Protects the fields below. Lock rank 1. */
    const struct remote_read_config *v;
    size_t n;
    struct labels external;
    void *owner;
};

/* ---- the storage ---- */

static struct remote_reader *reader_of(struct storage *st)
{
    return container_of(st, struct remote_reader, base);
}

/* Lowers *maxt to exclude the range that local storage covers, unless read_recent is set. Returns
 * false if nothing is left to request. */
static bool remote_end(struct remote_reader *r, const struct remote_read_config *c, int64_t mint,
                       int64_t *maxt)
{
    int64_t start;
    if (c->read_recent || !storage_start_time(r->o.local, &start))
        return true;
    start += r->o.margin_ms;
    *maxt = *maxt < start ? *maxt : start;
    return mint <= start;
}

/* Opens a querier for each endpoint that is needed and returns their number. The caller holds the
 * lock. */
static size_t open_remotes(struct remote_reader *r, struct arena *a, int64_t mint, int64_t maxt,
                           struct merge_source *out)
{
    size_t n = 0;
    for (size_t i = 0; i < r->n; i++) {
        int64_t end = maxt;
        if (!remote_end(r, &r->v[i], mint, &end))
            continue;

        const struct remote_querier_options q = { .http = r->http,
                                                  .config = &r->v[i],
                                                  .external = r->external,
                                                  .closed = r->o.release,
                                                  .owner = r->owner,
                                                  .stop = r->o.stop };
        r->o.retain(r->owner);
        out[n++] =
            (struct merge_source){ .querier = remote_querier(a, &q, mint, end), .optional = true };
    }
    return n;
}

static bool reader_querier(struct storage *st, struct arena *a, int64_t mint, int64_t maxt,
                           struct querier **out, struct err *err)
{
    struct remote_reader *r = reader_of(st);
    if (!storage_querier(r->o.local, a, mint, maxt, out, err))
        return false;

    mutex_lock(&r->lock);
    struct merge_source *v = arena_alloc_array(a, r->n + 1, sizeof *v);
    v[0] = (struct merge_source){ .querier = *out };
    size_t n = 1 + open_remotes(r, a, mint, maxt, v + 1);
    mutex_unlock(&r->lock);

    *out = merge_querier(a, v, n, mint, maxt);
    return true;
}

static bool reader_appender(struct storage *st, const struct append_options *o,
                            struct appender **out, struct err *err)
{
    return storage_appender(reader_of(st)->o.local, o, out, err);
}

static bool reader_start_time(struct storage *st, int64_t *t)
{
    return storage_start_time(reader_of(st)->o.local, t);
}

static const struct storage_ops storage_ops = { .querier = reader_querier,
                                                .appender = reader_appender,
                                                .start_time = reader_start_time };

/* ---- lifecycle ---- */

struct remote_reader *remote_reader_new(const struct remote_reader_options *o)
{
    struct remote_reader *r = MEM_NEW(struct remote_reader);
    r->base.ops = &storage_ops;
    r->o = *o;
    r->http = http_blocking_new("remote-read", o->user_agent);
    mutex_init(&r->lock);
    return r;
}

struct storage *remote_reader_storage(struct remote_reader *r)
{
    return &r->base;
}

void remote_reader_apply(struct remote_reader *r, const struct remote_read_config *v, size_t n,
                         struct labels external, void *owner)
{
    r->o.retain(owner);
    mutex_lock(&r->lock);
    void *before = r->owner;
    r->v = v;
    r->n = n;
    r->external = external;
    r->owner = owner;
    mutex_unlock(&r->lock);
    if (before)
        r->o.release(before);
}

void remote_reader_free(struct remote_reader *r)
{
    if (!r)
        return;
    http_blocking_free(r->http);
    if (r->owner)
        r->o.release(r->owner);
    mutex_deinit(&r->lock);
    mem_free(r);
}
