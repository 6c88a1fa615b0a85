/* Packs columns into series that need memory only for their samples, and merges those that have
 * equal labels (invariant E2 in eval_int.h).
 *
 * Each added column becomes a piece. The pieces of one label set share one copy of the labels and
 * are joined at the end. Until then, the newest pieces can be discarded by lowering the count. */
#include "promql/eval_int.h"

struct packed_piece {
    struct promql_series series;
    struct label_entry *entry;  /* NULL if the piece is known to be the only one of its series. */
    struct packed_piece *later; /* The next piece of the same series. */
    bool follows;               /* An earlier piece has the same labels. */
};

bool packer_init(struct packer *p, struct eval *ev, const struct frame *f)
{
    *p = (struct packer){ .ev = ev, .frame = f, .times = eval_alloc(ev, f->n, sizeof *p->times) };
    for (size_t i = 0; p->times && i < f->n; i++)
        p->times[i] = frame_time(f, i);
    return p->times != NULL;
}

void packer_deinit(struct packer *p)
{
    label_index_deinit(&p->by_labels);
}

/* Appends a piece without samples. */
static struct promql_series *add_piece(struct packer *p, struct labels labels, bool is_only)
{
    struct eval *ev = p->ev;
    if (!(p->pieces = eval_grow(ev, p->pieces, p->n, &p->capacity, sizeof *p->pieces)))
        return NULL;

    struct label_entry *entry = is_only ? NULL : label_index_get(ev, &p->by_labels, labels, NULL);
    if (!entry || !entry->value)
        labels = labels_copy(ev->a, labels);
    if (entry && !entry->value) {
        entry->labels = labels;
        entry->value = p;
    }

    p->pieces[p->n] =
        (struct packed_piece){ .series.labels = entry ? entry->labels : labels, .entry = entry };
    return &p->pieces[p->n++].series;
}

/* Copies the samples of n cells, the first of which belongs to step `first`, into s. */
static bool pack_cells(struct packer *p, const struct column *c, size_t first, size_t n,
                       struct promql_series *s)
{
    const struct step_range extent = column_extent(c, n);
    const size_t begin = extent.begin, end = extent.end;
    s->n = s->hn = 0;
    for (size_t i = begin; i < end; i++) {
        s->n += c->kind[i] == CELL_FLOAT;
        s->hn += c->kind[i] == CELL_HISTOGRAM;
    }

    double *v = eval_alloc(p->ev, s->n, sizeof *v);
    if (!v)
        return false;
    s->v = v;
    if (s->n == end - begin) {
        s->t = p->times + first + begin;
        memcpy(v, c->v + begin, s->n * sizeof *v);
        return true;
    }

    int64_t *t = eval_alloc(p->ev, s->n + s->hn, sizeof *t);
    const struct float_histogram **h = eval_alloc(p->ev, s->hn, sizeof *h);
    if (!t || !h)
        return false;
    s->t = t;
    s->ht = t + s->n;
    s->h = h;
    for (size_t i = begin, floats = 0, histograms = 0; i < end; i++) {
        if (c->kind[i] == CELL_FLOAT) {
            t[floats] = p->times[first + i];
            v[floats++] = c->v[i];
        } else if (c->kind[i] == CELL_HISTOGRAM) {
            t[s->n + histograms] = p->times[first + i];
            h[histograms++] = c->h[i];
        }
    }
    return true;
}

/* Replaces the histograms of s, which belong to another arena, with copies. */
static bool copy_histograms(struct packer *p, struct promql_series *s)
{
    const struct float_histogram **h = s->hn ? eval_alloc(p->ev, s->hn, sizeof *h) : NULL;
    if (s->hn && !h)
        return false;
    for (size_t i = 0; i < s->hn; i++)
        h[i] = i > 0 && s->h[i] == s->h[i - 1] ? h[i - 1] : histogram_clone(p->ev->a, s->h[i]);
    s->h = h;
    return true;
}

bool packer_add(struct packer *p, const struct column *c, size_t first, size_t n)
{
    const bool drops_now = c->drop_name && p->is_result;
    struct promql_series *s =
        add_piece(p, drops_now ? labels_without_name(p->ev, c->labels) : c->labels,
                  p->distinct && n == p->frame->n);
    if (!s || !pack_cells(p, c, first, n, s))
        return false;
    s->drop_name = c->drop_name && !drops_now;
    return copy_histograms(p, s);
}

/* Sets *begin and *end to the indexes of the n ascending timestamps that lie in [mint, maxt]. */
static void find_times(const int64_t *t, size_t n, int64_t mint, int64_t maxt, size_t *begin,
                       size_t *end)
{
    for (*begin = 0; *begin < n && t[*begin] < mint;)
        ++*begin;
    for (*end = n; *end > *begin && t[*end - 1] > maxt;)
        --*end;
}

static size_t step_of(const struct packer *p, int64_t t)
{
    return (size_t)((t - p->frame->start) / p->frame->step);
}

/* Returns the n > 0 timestamps as part of p->times if they have no gaps, or else as a copy. */
static const int64_t *copy_times(struct packer *p, const int64_t *t, size_t n)
{
    if (step_of(p, t[n - 1]) - step_of(p, t[0]) == n - 1)
        return p->times + step_of(p, t[0]);
    int64_t *copy = eval_alloc(p->ev, n, sizeof *copy);
    return copy ? memcpy(copy, t, n * sizeof *t) : NULL;
}

bool packer_add_series(struct packer *p, const struct promql_series *from, size_t steps)
{
    size_t begin, end, h_begin, h_end;
    find_times(from->t, from->n, p->times[0], p->times[steps - 1], &begin, &end);
    find_times(from->ht, from->hn, p->times[0], p->times[steps - 1], &h_begin, &h_end);
    if (begin == end && h_begin == h_end)
        return true;

    struct promql_series *s = add_piece(p, from->labels, p->distinct && steps == p->frame->n);
    if (!s)
        return false;
    s->n = end - begin;
    s->hn = h_end - h_begin;
    if (s->n) {
        double *v = eval_alloc(p->ev, s->n, sizeof *v);
        if (!v || !(s->t = copy_times(p, from->t + begin, s->n)))
            return false;
        s->v = memcpy(v, from->v + begin, s->n * sizeof *v);
    }
    if (s->hn) {
        if (!(s->ht = copy_times(p, from->ht + h_begin, s->hn)))
            return false;
        s->h = from->h + h_begin;
    }
    return copy_histograms(p, s) && eval_count(p->ev, s->n + s->hn);
}

/* Marks the cell of time t in c and stores its index. Fails if the cell already has a sample. */
static bool claim_cell(struct packer *p, struct column *c, int64_t t, enum cell kind,
                       struct step_range *written, size_t *step)
{
    /* Consecutive samples are the common case, and a division would dominate their cost. */
    *step = *step + 1 < p->frame->n && p->times[*step + 1] == t ? *step + 1 : step_of(p, t);
    if (c->kind[*step] != CELL_NONE)
        return eval_collision(p->ev);

    c->kind[*step] = (uint8_t)kind;
    written->begin = *step < written->begin ? *step : written->begin;
    written->end = *step >= written->end ? *step + 1 : written->end;
    return true;
}

/* Stores the samples of all pieces of a series in its first piece. c is an empty scratch column
 * with room for histograms, and is left empty. */
static bool join_pieces(struct packer *p, struct packed_piece *first, struct column *c)
{
    struct step_range written = { .begin = SIZE_MAX };
    size_t step = 0;
    for (const struct packed_piece *piece = first; piece; piece = piece->later) {
        const struct promql_series *s = &piece->series;
        for (size_t i = 0; i < s->n; i++) {
            if (!claim_cell(p, c, s->t[i], CELL_FLOAT, &written, &step))
                return false;
            memcpy(&c->v[step], &s->v[i], sizeof *c->v);
        }
        for (size_t i = 0; i < s->hn; i++) {
            if (!claim_cell(p, c, s->ht[i], CELL_HISTOGRAM, &written, &step))
                return false;
            c->h[step] = s->h[i];
        }
    }

    const size_t at = written.begin, n = written.end - at;
    const struct column part = { .kind = c->kind + at, .v = c->v + at, .h = c->h + at };
    bool ok = pack_cells(p, &part, at, n, &first->series);
    memset(part.kind, CELL_NONE, n);
    return ok;
}

bool packer_finish(struct packer *p, struct promql_series **series, size_t *count)
{
    struct eval *ev = p->ev;
    struct column *scratch = NULL;
    *count = p->n;

    /* The value of an entry now becomes the latest piece with its labels. */
    for (size_t i = 0; i < p->n; i++) {
        struct packed_piece *piece = &p->pieces[i];
        if (piece->entry && piece->entry->value != p) {
            ((struct packed_piece *)piece->entry->value)->later = piece;
            piece->follows = true;
            --*count;
        }
        if (piece->entry)
            piece->entry->value = piece;
    }

    if (*count < p->n && (!(scratch = column_new(ev, p->frame->n)) ||
                          !(scratch->h = eval_alloc(ev, p->frame->n, sizeof *scratch->h))))
        return false;
    if (!(*series = eval_alloc(ev, *count, sizeof **series)))
        return false;

    for (size_t i = 0, n = 0; i < p->n; i++) {
        struct packed_piece *piece = &p->pieces[i];
        if (piece->follows)
            continue;
        if (piece->later && !join_pieces(p, piece, scratch))
            return false;
        (*series)[n++] = piece->series;
    }
    return true;
}
