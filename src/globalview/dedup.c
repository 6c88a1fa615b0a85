#include "globalview/dedup.h"

#include "base/mem.h"
#include "block/chunkenc/chunk.h"

#define FIRST_PENALTY_MS 5000

/* ---- what a function wants ---- */

enum view_wish view_wish_of(struct str f)
{
    static const char *const counters[] = { "increase", "rate", "irate", "resets", "xincrease", "xrate", NULL };
    if (str_eq(f, STR("min")) || str_starts(f, STR("min_")))
        return WISH_MIN;
    if (str_eq(f, STR("max")) || str_starts(f, STR("max_")))
        return WISH_MAX;
    if (str_eq(f, STR("count")) || str_starts(f, STR("count_")))
        return WISH_COUNT;
    if (str_starts(f, STR("sum_"))) /* not "sum", which wants the samples themselves */
        return WISH_SUM;
    return str_is_one_of(f, counters) ? WISH_COUNTER : WISH_AVERAGE;
}

static const enum aggregate aggregates[] = { [WISH_COUNT] = AGGR_COUNT, [WISH_SUM] = AGGR_SUM, [WISH_MIN] = AGGR_MIN, [WISH_MAX] = AGGR_MAX,
                                             [WISH_COUNTER] = AGGR_COUNTER };

unsigned view_aggregates(enum view_wish w)
{
    return w == WISH_AVERAGE ? 2u << AGGR_COUNT | 2u << AGGR_SUM : 2u << aggregates[w];
}

int64_t view_resolution(int64_t max_ms, struct str f, int64_t range_ms)
{
    static const char *const comparing[] = { "rate", "irate", "increase", "delta", "idelta", "deriv", "predict_linear", "holt_winters",
                                             "double_exponential_smoothing", NULL };
    return range_ms && str_is_one_of(f, comparing) && max_ms > range_ms / 2 ? range_ms / 2 : max_ms;
}

/* ---- lanes ---- */

struct point {
    int64_t t;
    double v;
    const struct float_histogram *h; /* NULL: v counts */
};
struct lane {
    struct point *v;
    size_t n, capacity;
    int64_t mint, maxt;    /* of the query */
    size_t next;           /* by interval: the first point that may still be chosen */
    int64_t end;           /* of its last chunk */
    struct columns memory; /* of histograms */
    struct counter_replay replay;
};

static void push(struct lane *l, int64_t t, double v, const struct float_histogram *h)
{
    if (t < l->mint || t > l->maxt || (l->n && t <= l->v[l->n - 1].t))
        return; /* chunks may overlap */
    MEM_RESERVE(l->v, l->capacity, l->n + 1);
    l->v[l->n++] = (struct point){ t, v, h };
}

/* What was read, in order of time. The columns are empty then; their histograms live on. */
static void push_columns(struct lane *l, struct columns *c)
{
    for (size_t i = 0, k = 0; i < c->n || k < c->hn;) {
        bool histogram = k < c->hn && (i == c->n || c->ht[k] < c->t[i]);
        if (histogram) {
            push(l, c->ht[k], 0, c->h[k]);
            k++;
        } else {
            push(l, c->t[i], c->v[i], NULL);
            i++;
        }
    }
    c->n = c->hn = 0;
}

static bool add_counter(struct lane *l, const struct aggr_part *p, struct err *err)
{
    struct columns *c = &l->memory;
    double total;
    if (!aggr_part_read(p, c, err))
        return false;
    for (size_t i = 0; i < c->n; i++)
        if (counter_replay_step(&l->replay, c->t[i], c->v[i], &total))
            push(l, c->t[i], total, NULL);
    for (size_t i = 0; i < c->hn; i++)
        push(l, c->ht[i], 0, c->h[i]);
    c->n = c->hn = 0;
    return true;
}

/* Sum by count, window by window. */
static bool add_average(struct lane *l, const struct store_chunk *k, struct err *err)
{
    struct columns *sum = &l->memory, count = { 0 };
    bool ok = aggr_part_read(&k->parts[1 + AGGR_SUM], sum, err) && aggr_part_read(&k->parts[1 + AGGR_COUNT], &count, err);
    for (size_t i = 0; ok && i < sum->n && i < count.n; i++)
        push(l, sum->t[i], sum->v[i] / count.v[i], NULL);
    for (size_t i = 0; ok && i < sum->hn && i < count.n; i++) {
        float_histogram_div(sum->h[i], count.v[i]);
        push(l, sum->ht[i], 0, sum->h[i]);
    }
    sum->n = sum->hn = 0;
    columns_deinit(&count);
    return ok;
}

/* The aggregate that is wished for, else the samples. */
static const struct aggr_part *part_for(const struct store_chunk *k, enum view_wish wish)
{
    const struct aggr_part *part = &k->parts[1 + aggregates[wish]];
    return wish != WISH_AVERAGE && part->encoding != CHUNK_NONE ? part : &k->parts[STORE_RAW];
}

static bool add_chunk(struct lane *l, const struct store_chunk *k, enum view_wish wish, struct err *err)
{
    const struct aggr_part *part = part_for(k, wish);
    if (wish == WISH_COUNTER)
        return add_counter(l, part, err);
    if (wish == WISH_AVERAGE && part->encoding == CHUNK_NONE)
        return add_average(l, k, err);
    if (!aggr_part_read(part, &l->memory, err))
        return false;
    push_columns(l, &l->memory);
    return true;
}

struct lanes {
    struct lane **v;
    size_t n, capacity;
};

static struct lane *add_lane(struct lanes *all, const struct view_series *s)
{
    MEM_RESERVE(all->v, all->capacity, all->n + 1);
    struct lane *l = all->v[all->n++] = MEM_NEW(struct lane);
    l->mint = s->mint;
    l->maxt = s->maxt;
    return l;
}

static struct lane *lane_for(struct lanes *all, const struct view_series *s, const struct store_chunk *k)
{
    for (size_t i = 0; i < all->n; i++)
        if (!s->dedup || all->v[i]->end < k->mint)
            return all->v[i];
    return add_lane(all, s);
}

static void free_lanes(struct lanes *all)
{
    for (size_t i = 0; i < all->n; i++) {
        mem_free(all->v[i]->v);
        columns_deinit(&all->v[i]->memory);
        mem_free(all->v[i]);
    }
    mem_free(all->v);
}

/* ---- choosing by penalty ---- */

/* Either a lane, or two of these of which one is followed. */
struct feed {
    const struct point *at, *end; /* of a lane */
    double adjust;
    struct feed *a, *b;
    bool use_b, began;
    int64_t last, penalty_a, penalty_b;
};

static const struct point *feed_seek(struct feed *f, int64_t t, bool is_counter);

static const struct feed *followed(const struct feed *f)
{
    return f->use_b ? f->b : f->a;
}

static double feed_value(const struct feed *f)
{
    if (f->a)
        return feed_value(followed(f));
    return is_stale_nan(f->at->v) ? f->at->v : f->at->v + f->adjust; /* any arithmetic makes a plain NaN of a marker */
}

static const struct point *feed_point(const struct feed *f)
{
    if (f->a)
        return feed_point(followed(f));
    return f->at < f->end ? f->at : NULL;
}

/* The other replica may not have seen the counter's last values before a restart: it goes on from where the first was. */
static void feed_adjust(struct feed *f, double last)
{
    const struct point *p = feed_point(f);
    if (f->a) {
        feed_adjust(f->a, last);
        feed_adjust(f->b, last);
    } else if (p && !p->h && last > p->v + f->adjust) {
        f->adjust += last - (p->v + f->adjust);
    }
}

static const struct point *feed_next(struct feed *f, bool is_counter)
{
    const struct point *before = f->began ? feed_point(f) : NULL;
    const bool is_float = before && !before->h, used_b = f->use_b;
    const double value = is_float ? feed_value(f) : 0;
    const struct point *x = f->began ? feed_seek(f->a, f->last + 1 + f->penalty_a, is_counter) : feed_point(f->a);
    const struct point *y = f->began ? feed_seek(f->b, f->last + 1 + f->penalty_b, is_counter) : feed_point(f->b);
    f->use_b = !x || (y && y->t < x->t);
    const struct point *p = f->use_b ? y : x;
    if (!p)
        return NULL;
    if (x && y)
        *(f->use_b ? &f->penalty_a : &f->penalty_b) = f->began ? 2 * (p->t - f->last) : FIRST_PENALTY_MS;
    *(f->use_b ? &f->penalty_b : &f->penalty_a) = 0;
    f->last = p->t;
    if (is_counter && is_float && used_b != f->use_b) {
        feed_adjust(f->a, value);
        feed_adjust(f->b, value);
    }
    f->began = true;
    return p;
}

/* The first point at or after t; of a pair step by step, so that gaps are seen. */
static const struct point *feed_seek(struct feed *f, int64_t t, bool is_counter)
{
    const struct point *p = feed_point(f);
    if (!f->a) {
        while (f->at < f->end && f->at->t < t)
            f->at++;
        return feed_point(f);
    }
    while (p && p->t < t)
        p = feed_next(f, is_counter);
    return p;
}

static void emit(const struct point *p, double v, int64_t mint, int64_t maxt, struct columns *out)
{
    if (p->t < mint || p->t > maxt)
        return;
    if (!p->h) {
        columns_push(out, p->t, v);
        return;
    }
    struct float_histogram *h = ARENA_NEW(columns_arena(out), struct float_histogram);
    float_histogram_copy(columns_arena(out), p->h, h);
    columns_push_histogram(out, p->t, h);
}

static void merge_lanes(const struct lanes *all, bool is_counter, int64_t mint, int64_t maxt, struct columns *out)
{
    struct feed *lanes = mem_alloc_array(all->n, sizeof *lanes), *pairs = mem_alloc_array(all->n, sizeof *pairs), *top = lanes;
    for (size_t i = 0; i < all->n; i++)
        lanes[i] = (struct feed){ .at = all->v[i]->v, .end = all->v[i]->n ? all->v[i]->v + all->v[i]->n : all->v[i]->v };
    for (size_t i = 1; i < all->n; i++) {
        pairs[i] = (struct feed){ .a = top, .b = &lanes[i] };
        top = &pairs[i];
        if (i + 1 < all->n)
            (void)feed_next(top, is_counter); /* it has a point for the pair above it */
    }
    for (const struct point *p; (p = feed_next(top, is_counter)) != NULL;)
        emit(p, feed_value(top), mint, maxt, out);
    mem_free(lanes);
    mem_free(pairs);
}

/* ---- choosing by interval: spans of time are doubles, which no store can make overflow ---- */

static double since(const struct point *from, const struct point *p)
{
    return (double)p->t - (double)from->t;
}

static bool is_marker(const struct point *p)
{
    return is_stale_nan(p->h ? p->h->sum : p->v);
}

/* The least distance near the point: gaps do not count, and a series may change its pace. 0: it is alone. */
static double interval_at(const struct lane *l, size_t at)
{
    double least = 0;
    for (size_t i = at > 2 ? at - 2 : 0; i < at + 2 && i + 1 < l->n; i++)
        if (least == 0 || since(&l->v[i], &l->v[i + 1]) < least)
            least = since(&l->v[i], &l->v[i + 1]);
    return least;
}

/* Whose next point comes after the one that `own` gave last; NULL: nobody's. A marker says that one replica has lost the series, and waits an
 * interval for another that has not. */
static struct lane *successor(const struct lanes *all, const struct lane *own)
{
    const struct point *last = &own->v[own->next - 1];
    const double interval = interval_at(own, own->next - 1);
    struct lane *best = NULL;
    double soonest = 0;
    for (size_t i = 0; i < all->n; i++) {
        struct lane *l = all->v[i];
        while (l != own && l->next < l->n && since(last, &l->v[l->next]) <= (interval > 0 ? interval : interval_at(l, l->next)) / 2)
            l->next++;
        if (l->next == l->n)
            continue;
        const double due = since(last, &l->v[l->next]) + (is_marker(&l->v[l->next]) ? interval : 0);
        if (l == own && due <= 1.5 * interval)
            return l;
        if (!best || due < soonest) {
            best = l;
            soonest = due;
        }
    }
    return best;
}

/* What is added to the lane's next value, so that a counter goes on from `last`, which got `offset`. Replicas that scrape one target agree, and
 * need none; where they do not, the counter grows by what the lane saw it grow. A reset is passed on as it is. */
static double offset_after(const struct lane *l, const struct point *last, double offset)
{
    const struct point *p = &l->v[l->next], *before = p;
    while (before > l->v && (before->t > last->t || isnan(before->v)))
        before--;
    if (before->t > last->t || !(before->v <= p->v) || since(before, p) > 2 * since(last, p) + interval_at(l, l->next))
        return p->v < last->v ? 0 : offset; /* the lane does not know what was then */
    if (before->v <= last->v && last->v <= p->v)
        return offset;
    return offset + last->v - (before->v + (p->v - before->v) * since(before, last) / since(before, p));
}

static void splice_lanes(const struct lanes *all, bool is_counter, int64_t mint, int64_t maxt, struct columns *out)
{
    struct lane *l = NULL;
    const struct point *counted = NULL;
    double offset = 0, value = 0;
    for (size_t i = 0; i < all->n; i++)
        if (all->v[i]->n && (!l || all->v[i]->v[0].t < l->v[0].t))
            l = all->v[i];
    for (; l; l->next++, l = successor(all, l)) {
        const struct point *p = &l->v[l->next];
        const bool counts = is_counter && !p->h && isfinite(p->v);
        if (counts) {
            offset = counted ? offset_after(l, counted, offset) : 0;
            value = offset == 0 || p->v + offset > value ? p->v + offset : value; /* rounding is no reset */
            counted = p;
        }
        emit(p, counts ? value : p->v, mint, maxt, out);
    }
}

static bool are_raw(const struct view_series *v, size_t n)
{
    for (size_t i = 0; i < n; i++)
        for (size_t k = 0; k < v[i].n; k++)
            if (v[i].v[k].parts[STORE_RAW].encoding == CHUNK_NONE)
                return false;
    return true;
}

bool view_replicas_read(const struct view_series *v, size_t n, int64_t mint, int64_t maxt, struct columns *out, struct err *err)
{
    const enum view_wish wish = are_raw(v, n) ? WISH_AVERAGE : v->wish; /* which is the samples themselves */
    struct lanes all = { 0 };
    bool ok = true;
    for (size_t i = 0; i < n; i++) {
        struct lane *l = add_lane(&all, &v[i]);
        for (size_t k = 0; ok && k < v[i].n; k++)
            ok = add_chunk(l, &v[i].v[k], wish, err);
    }
    if (ok)
        splice_lanes(&all, v->is_counter, mint, maxt, out);
    free_lanes(&all);
    return ok;
}

/* ---- the usual case: nothing to choose ---- */

/* One lane of floats that are read as they are. */
static bool is_plain(const struct view_series *s)
{
    for (size_t i = 0; i < s->n; i++)
        if (part_for(&s->v[i], s->wish)->encoding != CHUNK_XOR || (s->dedup && i && s->v[i].mint <= s->v[i - 1].maxt))
            return false;
    return true;
}

/* Of the floats from the index `from` on, those stay that are in the query's range, and later than all before. */
static void keep_ascending(const struct view_series *s, struct columns *c, size_t from)
{
    size_t n = from;
    for (size_t i = from, end = c->n; i < end; i++) {
        if (c->t[i] >= s->mint && c->t[i] <= s->maxt && (n == from || c->t[i] > c->t[n - 1])) {
            c->t[n] = c->t[i];
            c->v[n++] = c->v[i];
        }
    }
    c->n = n;
}

/* The same for a range, where they ascend. */
static void keep_range(struct columns *c, size_t from, int64_t mint, int64_t maxt)
{
    size_t first = from;
    while (c->n > from && c->t[c->n - 1] > maxt)
        c->n--;
    while (first < c->n && c->t[first] < mint)
        first++;
    if (first == from)
        return;
    memmove(c->t + from, c->t + first, (c->n - first) * sizeof *c->t);
    memmove(c->v + from, c->v + first, (c->n - first) * sizeof *c->v);
    c->n -= first - from;
}

/* What a lane would give, decoded straight into `out`. */
static bool read_plain(const struct view_series *s, int64_t mint, int64_t maxt, struct columns *out, struct err *err)
{
    const size_t from = out->n;
    for (size_t i = 0; i < s->n; i++)
        if (!aggr_part_read(part_for(&s->v[i], s->wish), out, err))
            return false;
    if (s->wish == WISH_COUNTER)
        counter_replay_columns(&(struct counter_replay){ 0 }, out, from);
    else
        keep_ascending(s, out, from);
    keep_range(out, from, mint > s->mint ? mint : s->mint, maxt < s->maxt ? maxt : s->maxt);
    return true;
}

bool view_series_read(const struct view_series *s, int64_t mint, int64_t maxt, struct columns *out, struct err *err)
{
    struct lanes all = { 0 };
    bool ok = true;
    if (is_plain(s))
        return read_plain(s, mint, maxt, out, err);
    for (size_t i = 0; ok && i < s->n; i++) {
        struct lane *l = lane_for(&all, s, &s->v[i]);
        l->end = s->v[i].maxt;
        ok = add_chunk(l, &s->v[i], s->wish, err);
    }
    if (ok && all.n == 1)
        for (size_t i = 0; i < all.v[0]->n; i++)
            emit(&all.v[0]->v[i], all.v[0]->v[i].v, mint, maxt, out);
    else if (ok && all.n)
        merge_lanes(&all, s->is_counter, mint, maxt, out);
    free_lanes(&all);
    return ok;
}
