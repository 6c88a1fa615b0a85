/* Reading: the log's records become items of shards. Where a shard is full, reading stops in the middle of the record and goes on
 * there when a request has ended. */
#include "longterm/remote/send/queue_manager_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/url/url.h"
#include "io/os/clock_io.h"

#define TURN_RECORDS  256 /* read before others have their turn */
#define TURN_ITEMS    50000
#define TAIL_AGAIN_MS 5000
#define HORIZON_MS    (20 * 60 * 1000)

/* ---- items ---- */

struct item_place far_end_place(const struct far_end *f)
{
    if (f->has_record)
        return (struct item_place){ f->record.at, (uint32_t)f->item };
    return (struct item_place){ f->place, 0 };
}

static void drop(struct far_end *f, enum out_kind kind, enum far_drop why)
{
    counter_add(f->stats.dropped[kind][why], 1);
    f->dropped.events += why != DROP_TOO_OLD;
}

/* The series of an item that is to be sent; NULL: it is not. */
static inline struct out_series *find(struct far_end *f, uint64_t ref, int64_t t,
                                      enum out_kind kind)
{
    bool dropped;
    int64_t limit = f->config->queue.sample_age_limit_ms;
    if (limit && t < clock_wall_ms() - limit) {
        drop(f, kind, DROP_TOO_OLD);
        return NULL;
    }
    struct out_series *s = series_table_get(&f->series, ref, &dropped);
    if (!s)
        drop(f, kind, dropped ? DROP_RELABELLED : DROP_UNKNOWN);
    return s;
}

static bool move_horizon(struct far_end *f, int64_t t)
{
    f->at_horizon = f->shards_count > 1 && !shards_idle(f);
    if (!f->at_horizon)
        f->horizon = t > INT64_MAX - HORIZON_MS ? INT64_MAX : t + HORIZON_MS;
    return !f->at_horizon;
}

/* The batch for a sample of s. *go_on false: it has to wait. NULL otherwise: an earlier process has sent it. */
static inline struct out_batch *batch_for(struct far_end *f, const struct out_series *s, int64_t t,
                                          bool *go_on)
{
    struct shard *sh = shard_of(f, s);
    struct out_batch *b = sh->last;
    *go_on = LIKELY(t <= f->horizon) || move_horizon(f, t);
    if (!*go_on)
        return NULL;
    if (LIKELY(b && !f->resuming && b->samples < (size_t)f->config->queue.max_samples_per_send &&
               tail_place_cmp(b->end.record, f->record.at) == 0)) { /* as the item before */
        b->end.index = (uint32_t)f->item + 1;
        return b;
    }
    struct item_place place = far_end_place(f);
    if (f->resuming && item_place_cmp(place, sh->resume) < 0)
        return NULL;
    b = shard_room(sh, place);
    *go_on = b != NULL;
    return b;
}

static inline void added(struct far_end *f, struct out_batch *b, struct out_series *s, int64_t t,
                         enum out_kind kind)
{
    f->pending[kind]++;
    f->highest_t = t > f->highest_t ? t : f->highest_t;
    if (UNLIKELY(s->is_late)) {
        out_batch_exemplar(b, s, series_table_late(&f->series, s));
        f->pending[OUT_EXEMPLAR]++;
        series_table_set_late(&f->series, s, NULL);
    }
}

static bool take_float(struct far_end *f, const struct tail_sample *x)
{
    bool go_on = true;
    struct out_series *s = find(f, x->ref, x->t, OUT_FLOAT);
    struct out_batch *b = s ? batch_for(f, s, x->t, &go_on) : NULL;
    if (b) {
        out_batch_float(b, s, x->t, x->v);
        added(f, b, s, x->t, OUT_FLOAT);
    }
    return go_on;
}

/* What take_float() comes to for nearly all samples of a far end with one shard: they follow the last one into its batch. Leaves f->item
 * at the last that was taken. */
static void take_followers(struct far_end *f)
{
    struct out_batch *b = f->shards[0]->last;
    if (f->shards_count > 1 || f->resuming || f->config->queue.sample_age_limit_ms || !b ||
        tail_place_cmp(b->end.record, f->record.at) != 0 || b->end.index != f->item + 1)
        return;
    const struct tail_sample *last = &f->record.samples[f->item];
    const size_t room = (size_t)f->config->queue.max_samples_per_send - b->samples,
                 left = f->record.samples_count - f->item - 1;
    const size_t n = out_batch_floats(b, &f->series, last + 1, room < left ? room : left, last->t);
    f->pending[OUT_FLOAT] += n;
    f->item += n;
    b->end.index += (uint32_t)n;
}

static bool take_histogram(struct far_end *f, const struct tail_histogram *x)
{
    bool go_on = true;
    if (!f->config->send_native_histograms)
        return true;
    if (!f->v2 && (x->h ? x->h->schema : x->fh->schema) == HISTOGRAM_SCHEMA_CUSTOM) {
        drop(f, OUT_HISTOGRAM, DROP_CUSTOM_BUCKETS);
        return true;
    }
    struct out_series *s = find(f, x->ref, x->t, OUT_HISTOGRAM);
    struct out_batch *b = s ? batch_for(f, s, x->t, &go_on) : NULL;
    if (b) {
        out_batch_histogram(b, s, x->t, x->h, x->fh);
        added(f, b, s, x->t, OUT_HISTOGRAM);
    }
    return go_on;
}

/* It goes with the sample that stands before it in the log, or if that is on its way already, with the next one: receivers take
 * no exemplar without a sample. */
static void take_exemplar(struct far_end *f, const struct tail_exemplar *x)
{
    struct buf encoded = { 0 };
    struct out_series *s = f->config->send_exemplars ? find(f, x->ref, x->e.t, OUT_EXEMPLAR) : NULL;
    if (!s || (f->resuming && item_place_cmp(far_end_place(f), shard_of(f, s)->resume) < 0))
        return;
    out_exemplar_write(&encoded, &x->e);
    struct out_batch *b = shard_waiting_with(f, s);
    if (b) {
        out_batch_exemplar(b, s, buf_view(&encoded));
        f->pending[OUT_EXEMPLAR]++;
        buf_deinit(&encoded);
    } else {
        series_table_set_late(&f->series, s, &encoded);
    }
}

/* False: a shard is full; f->item is where to go on. */
static bool take_record(struct far_end *f)
{
    const struct tail_batch *r = &f->record;
    if (f->item == 0) {
        for (size_t i = 0; i < r->series_count; i++)
            series_table_put(&f->series, &r->series[i], r->segment);
        for (size_t i = 0; i < r->metadata_count; i++)
            series_table_describe(&f->series, &r->metadata[i]);
        if (r->series_collected) {
            shards_hold(f, r->collected_before);
            series_table_collect(&f->series, r->collected_before);
        }
    }
    for (; f->item < r->samples_count; f->item++) {
        if (!take_float(f, &r->samples[f->item]))
            return false;
        take_followers(f);
    }
    for (; f->item < r->histograms_count; f->item++)
        if (!take_histogram(f, &r->histograms[f->item]))
            return false;
    for (; f->item < r->exemplars_count; f->item++)
        take_exemplar(f, &r->exemplars[f->item]);
    return true;
}

/* ---- the log ---- */

/* Such as too many open files: it may pass. */
static void tail_failed(struct far_end *f, const struct err *err)
{
    log_error("Remote write cannot read the log, and tries again", LOG_STR("remote_name", f->name),
              LOG_ERR(err));
    if (f->tail)
        tail_close(f->tail);
    f->tail = NULL;
    loop_timer_in(f->sender->o.loop, &f->more, TAIL_AGAIN_MS);
}

static bool next_record(struct far_end *f)
{
    struct err err = { 0 };
    bool got;
    if (!tail_next(f->tail, &f->record, &got, &err)) {
        tail_failed(f, &err);
        return false;
    }
    if (tail_place_cmp(f->record.next, f->place) >
        0) /* a new tail begins further back, with series only */
        f->place = f->record.next;
    f->item = 0;
    f->has_record = got;
    if (got && f->record.skipped)
        log_warn("The log was cut before this far end had taken all",
                 LOG_STR("remote_name", f->name), LOG_STR("url", f->url));
    return got;
}

static bool resumes(const struct far_end *f)
{
    for (size_t i = 0; i < f->shards_count; i++)
        if (item_place_cmp(far_end_place(f), f->shards[i]->doubt) < 0)
            return true;
    return false;
}

/* Reads until nothing is there, a shard is full, or others should have their turn. */
static void read_on(struct far_end *f)
{
    size_t items = 0;
    ASSERT(f->shards_next == f->shards_count); /* FE2: shards that are to go get nothing more */
    for (size_t n = 0; n < TURN_RECORDS && items < TURN_ITEMS; n++) {
        if (!f->has_record && !next_record(f))
            return;
        size_t from = f->item;
        f->blocked = !take_record(f);
        items += f->item - from;
        if (f->blocked) {
            counter_add(f->stats.counters[FAR_FULL], !f->at_horizon);
            return;
        }
        f->has_record = false;
        f->resuming = f->resuming && resumes(f);
    }
    loop_timer_in(f->sender->o.loop, &f->more, 0);
}

void far_end_pump(struct far_end *f)
{
    struct err err = { 0 };
    if (!f->tail) {
        if (timer_is_armed(&f->more.entry))
            return;
        if (!f->sender->o.open_tail(f->sender->o.arg, &f->place, &f->tail, &err)) {
            tail_failed(f, &err);
            return;
        }
    }
    if (f->shards_next != f->shards_count) {
        if (!shards_idle(f)) {
            shards_go(f); /* what there is goes first */
            return;
        }
        shards_make(f, f->shards_next, NULL);
        far_end_save(f);
    }
    read_on(f);
    shards_go(f);
}

static void read_more(void *arg)
{
    far_end_pump(arg);
}

/* ---- resharding ---- */

/* No more than progress_read() takes. */
static size_t shards_allowed(int64_t configured)
{
    return configured < PROGRESS_SHARDS_MAX ? (size_t)configured : PROGRESS_SHARDS_MAX;
}

void far_end_look(struct far_end *f)
{
    const struct remote_queue_config *q = &f->config->queue;
    struct remote_sender *s = f->sender;
    mono_ms now = loop_now(s->o.loop);
    int64_t newest = atomic_load(&s->newest_t);
    moving_rate_look(&f->dropped);
    moving_rate_look(&f->sent);
    moving_rate_look(&f->busy);
    gauge_set(f->stats.gauges[FAR_BEHIND_BYTES], f->tail ? (double)tail_behind_bytes(f->tail) : 0);
    const struct sharding_view v = {
        .shards = f->shards_count,
        .min = shards_allowed(q->min_shards),
        .max = shards_allowed(q->max_shards),
        .in = s->in.rate,
        .dropped = f->dropped.rate,
        .sent = f->sent.rate,
        .busy = f->busy.rate,
        .behind_s = newest > f->highest_sent_t && f->highest_sent_t
                        ? (double)((newest - f->highest_sent_t) / 1000)
                        : 0,
    };
    double wanted = -1;
    size_t n = sharding_choose(&v, &wanted);
    n = n < v.min ? v.min : n > v.max ? v.max : n; /* an earlier process may have had others */
    if (wanted >= 0)
        gauge_set(f->stats.gauges[FAR_SHARDS_WANTED], wanted);
    bool works = mono_before(now, mono_add(f->sent_at, SHARDING_LOOK_MS)) &&
                 !mono_before(now, f->no_resharding_until);
    if (works && !f->resuming && n != f->shards_count && f->shards_next == f->shards_count) {
        log_info("Remote storage resharding", LOG_STR("remote_name", f->name),
                 LOG_INT("from", f->shards_count), LOG_INT("to", n));
        f->shards_next = n;
    }
    far_end_note(f);
    far_end_pump(f);
}

/* ---- life ---- */

static struct str keep(struct str s)
{
    return str_of(mem_dup(s.p, s.n), s.n);
}

struct str far_end_shown_url(struct str url)
{
    struct arena a;
    struct http_url u;
    struct err ignored;
    struct buf b = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    if (http_url_parse(&a, url, &u, &ignored))
        http_url_write_redacted(&b, &u);
    struct str out = keep(buf_view(&b));
    buf_deinit(&b);
    arena_deinit(&a);
    return out;
}

/* The log was removed, or cut short by a repair: what is written from now on is new, whatever its place. */
static void limit_place(struct item_place *p, struct tail_place end)
{
    if (tail_place_cmp(p->record, end) >= 0)
        *p = (struct item_place){ end, 0 };
}

/* Where to begin: at the oldest thing that a shard had not sent. */
static void begin(struct far_end *f, struct progress *before)
{
    size_t n = shards_allowed(f->config->queue.min_shards);
    f->place = f->sender->o.log_end(f->sender->o.arg);
    for (size_t i = 0; !f->sender->applied && i < before->shards; i++) {
        limit_place(&before->v[i].done, f->place);
        limit_place(&before->v[i].doubt, f->place);
    }
    if (before->shards) {
        n = before->shards;
        f->place = before->v[0].done.record;
        f->resuming = true;
        for (size_t i = 1; i < n; i++)
            if (tail_place_cmp(before->v[i].done.record, f->place) < 0)
                f->place = before->v[i].done.record;
    }
    shards_make(f, n, before->shards ? before : NULL);
}

static void show_limits(struct far_end *f)
{
    const struct remote_queue_config *q = &f->config->queue;
    gauge_set(f->stats.gauges[FAR_CAPACITY], (double)q->capacity);
    gauge_set(f->stats.gauges[FAR_SHARDS_MAX], (double)q->max_shards);
    gauge_set(f->stats.gauges[FAR_SHARDS_MIN], (double)q->min_shards);
    gauge_set(f->stats.gauges[FAR_SHARDS_WANTED], (double)q->min_shards);
    gauge_set(f->stats.gauges[FAR_MOST_PER_SEND], (double)q->max_samples_per_send);
}

void far_end_configure(struct far_end *f, const struct remote_write_config *c,
                       struct labels external, void *owner)
{
    struct remote_sender *s = f->sender;
    struct sign_in *before = f->sign_in;
    void *owner_before = f->owner;
    ASSERT(c->queue.max_samples_per_send > 0 && c->queue.capacity > 0);
    s->o.retain(owner);
    f->config = c;
    f->owner = owner;
    f->series.external = external;
    f->series.rules = c->relabel;
    f->series.rules_count = c->relabel_count;
    f->sign_in = sign_in_new(s->o.loop, s->client, s->o.fs, c);
    shards_configure(f);
    metadata_configure(f);
    sign_in_free(before);
    if (owner_before)
        s->o.release(owner_before);
}

struct far_end *far_end_new(struct remote_sender *s, const struct remote_write_config *c,
                            struct labels external, void *owner, struct str name, struct str hash,
                            struct str path, struct progress *before)
{
    struct far_end *f = MEM_NEW(struct far_end);
    f->sender = s;
    f->name = keep(name);
    f->hash = keep(hash);
    f->url = far_end_shown_url(c->url);
    f->v2 = str_eq(c->protobuf_message, STR(REMOTE_WRITE_V2));
    f->more = (struct loop_timer){ .fire = read_more, .arg = f };
    far_stats_find(&f->stats, &s->stats, f->name, f->url);
    series_table_init(&f->series, s->texts);
    far_end_configure(f, c, external, owner);
    show_limits(f);
    progress_open(&f->file, s->o.fs, path);
    begin(f, before);
    far_end_save(f);
    metadata_start(f);
    loop_timer_in(s->o.loop, &f->more, 0);
    return f;
}

void far_end_free(struct far_end *f)
{
    struct remote_sender *s = f->sender;
    far_end_save(f);
    loop_timer_stop(s->o.loop, &f->more);
    metadata_stop(f);
    shards_free(f);
    if (f->tail)
        tail_close(f->tail);
    sign_in_free(f->sign_in);
    series_table_deinit(&f->series);
    progress_close(&f->file);
    far_stats_remove(&s->stats, f->name, f->url);
    s->o.release(f->owner);
    mem_free((void *)(uintptr_t)f->name.p);
    mem_free((void *)(uintptr_t)f->url.p);
    mem_free((void *)(uintptr_t)f->hash.p);
    mem_free(f);
}

void far_end_flush(struct far_end *f)
{
    f->flushing = true;
    far_end_pump(f);
}

bool far_end_is_through(const struct far_end *f)
{
    bool waits = false;
    for (size_t i = 0; i < f->shards_count; i++) {
        const struct shard *sh = f->shards[i];
        if (sh->sending && !sh->post.failing)
            return false;
        if (!sh->sending && sh->first)
            return false;
        waits |= sh->sending != NULL;
    }
    return waits || !f->tail || (!f->has_record && tail_behind_bytes(f->tail) == 0);
}
