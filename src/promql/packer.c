/* Packs columns into series that need memory only for their samples, and merges those that have
 * equal labels (invariant E2 in eval_int.h).
 *
 * Each added column becomes a piece. The pieces of one label set share one copy of the labels and
 * are joined at the end. Until then, the newest pieces can be discarded by lowering the count. */
#include "promql/eval_int.h"

#include "base/minmax.h"

struct packed_piece {
    struct promql_series series;
    struct label_entry *entry;  /* NULL if the piece is known to be the only one of its series. */
    struct packed_piece *later; /* The next piece of the same series. */
    bool follows;               /* An earlier piece has the same labels. */
};

bool packer_init(struct packer *packer, struct eval *ev, const struct frame *frame)
{
    *packer = (struct packer){ .ev = ev,
                               .frame = frame,
                               .times = eval_alloc(ev, frame->n, sizeof *packer->times) };
    for (size_t i = 0; packer->times && i < frame->n; i++)
        packer->times[i] = frame_time(frame, i);
    return packer->times != NULL;
}

void packer_deinit(struct packer *packer)
{
    label_index_deinit(&packer->by_labels);
}

/* Makes *copy a copy of text, unless text is the same short string as *source, which was copied
 * last. Long strings are never shared, so the memory limit still bounds the size of a response. */
static inline void copy_if_changed(struct arena *arena, struct str text, struct str *source,
                                   struct str *copy)
{
    enum { SHARED_BYTES_MAX = 64 };
    if (text.p != source->p || text.n != source->n || text.n > SHARED_BYTES_MAX)
        *copy = arena_str(arena, text);
    *source = text;
}

/* Copies a label set into the packer's arena. Consecutive series have most strings in common, and
 * share their copies if an address identifies a string. That is so in a query of one step, which
 * has no time slices whose memory could be reused. */
static struct labels copy_labels(struct packer *packer, struct labels labels)
{
    struct arena *arena = packer->ev->arena;
    const bool has_slices = packer->frame->n > 1 || packer->frame != packer->ev->query_frame;
    if (has_slices || labels.n > PACKER_SHARED_LABELS)
        return labels_copy(arena, labels);

    struct label *v = arena_alloc_array(arena, labels.n, sizeof *v);
    for (size_t i = 0; i < labels.n; i++) {
        struct copied_label *last = &packer->copied[i];
        copy_if_changed(arena, labels.v[i].name, &last->source.name, &last->copy.name);
        copy_if_changed(arena, labels.v[i].value, &last->source.value, &last->copy.value);
        v[i] = last->copy;
    }
    return (struct labels){ v, labels.n };
}

/* Appends a piece without samples. is_only means that no other piece can have these labels, which
 * saves the lookup. */
static struct promql_series *add_piece(struct packer *packer, struct labels labels, bool is_only)
{
    struct eval *ev = packer->ev;
    packer->pieces =
        eval_grow(ev, packer->pieces, packer->n, &packer->capacity, sizeof *packer->pieces);
    if (!packer->pieces)
        return NULL;

    struct label_entry *entry =
        is_only ? NULL : label_index_get(ev, &packer->by_labels, labels, /*scope=*/NULL);
    /* Copy each label set only once. Setting entry->value to the packer's address marks the entry
     * as having its copy. */
    if (!entry || !entry->value)
        labels = copy_labels(packer, labels);
    if (entry && !entry->value) {
        entry->labels = labels;
        entry->value = packer;
    }

    packer->pieces[packer->n] =
        (struct packed_piece){ .series.labels = entry ? entry->labels : labels, .entry = entry };
    return &packer->pieces[packer->n++].series;
}

/* Copies the samples of n cells, the first of which belongs to step `first`, into s. */
static bool pack_cells(struct packer *packer, const struct column *column, size_t first, size_t n,
                       struct promql_series *s)
{
    const struct step_range extent = column_extent(column, n);
    const size_t begin = extent.begin, end = extent.end;
    size_t float_cells = 0, histogram_cells = 0;
    for (size_t i = begin; i < end; i++) {
        if (column->kind[i] == CELL_FLOAT)
            float_cells++;
        if (column->kind[i] == CELL_HISTOGRAM)
            histogram_cells++;
    }
    s->n = float_cells;
    s->hn = histogram_cells;

    double *v = eval_alloc(packer->ev, s->n, sizeof *v);
    if (!v)
        return false;
    s->v = v;
    /* Floats without gaps share the timestamps of the frame. */
    if (s->n == end - begin) {
        s->t = packer->times + first + begin;
        memcpy(v, column->v + begin, s->n * sizeof *v);
        return true;
    }

    int64_t *t = eval_alloc(packer->ev, s->n + s->hn, sizeof *t);
    const struct float_histogram **h = eval_alloc(packer->ev, s->hn, sizeof *h);
    if (!t || !h)
        return false;
    s->t = t;
    s->ht = t + s->n;
    s->h = h;
    for (size_t i = begin, floats = 0, histograms = 0; i < end; i++) {
        if (column->kind[i] == CELL_FLOAT) {
            t[floats] = packer->times[first + i];
            v[floats++] = column->v[i];
        } else if (column->kind[i] == CELL_HISTOGRAM) {
            t[s->n + histograms] = packer->times[first + i];
            h[histograms++] = column->h[i];
        }
    }
    return true;
}

/* Replaces the histograms of s, which belong to another arena, with copies. Consecutive samples
 * that share a histogram also share its copy. */
static bool copy_histograms(struct packer *packer, struct promql_series *s)
{
    const struct float_histogram **h = s->hn ? eval_alloc(packer->ev, s->hn, sizeof *h) : NULL;
    if (s->hn && !h)
        return false;
    for (size_t i = 0; i < s->hn; i++)
        h[i] = i > 0 && s->h[i] == s->h[i - 1] ? h[i - 1]
                                               : eval_clone_histogram(packer->ev->arena, s->h[i]);
    s->h = h;
    return true;
}

bool packer_add(struct packer *packer, const struct column *column, size_t first, size_t n)
{
    const bool drops_now = column->drop_name && packer->is_result;
    struct promql_series *s = add_piece(
        packer, drops_now ? eval_labels_without_name(packer->ev, column->labels) : column->labels,
        packer->distinct && n == packer->frame->n);
    if (!s || !pack_cells(packer, column, first, n, s))
        return false;
    s->drop_name = column->drop_name && !drops_now;
    return copy_histograms(packer, s);
}

/* Sets *begin and *end to the indexes of the n ascending timestamps that lie in [mint, maxt]. */
static void find_times(const int64_t *t, size_t n, int64_t mint, int64_t maxt, size_t *begin,
                       size_t *end)
{
    *begin = 0;
    while (*begin < n && t[*begin] < mint)
        ++*begin;
    *end = n;
    while (*end > *begin && t[*end - 1] > maxt)
        --*end;
}

static size_t step_of(const struct packer *packer, int64_t t)
{
    return (size_t)((t - packer->frame->start) / packer->frame->step);
}

/* Returns the n > 0 timestamps as part of packer->times if they have no gaps, or else as a copy. */
static const int64_t *copy_times(struct packer *packer, const int64_t *t, size_t n)
{
    if (step_of(packer, t[n - 1]) - step_of(packer, t[0]) == n - 1)
        return packer->times + step_of(packer, t[0]);
    int64_t *copy = eval_alloc(packer->ev, n, sizeof *copy);
    return copy ? memcpy(copy, t, n * sizeof *t) : NULL;
}

bool packer_add_series(struct packer *packer, const struct promql_series *from, size_t steps)
{
    size_t begin, end, h_begin, h_end;
    find_times(from->t, from->n, packer->times[0], packer->times[steps - 1], &begin, &end);
    find_times(from->ht, from->hn, packer->times[0], packer->times[steps - 1], &h_begin, &h_end);
    if (begin == end && h_begin == h_end)
        return true;

    struct promql_series *s =
        add_piece(packer, from->labels, packer->distinct && steps == packer->frame->n);
    if (!s)
        return false;
    s->n = end - begin;
    s->hn = h_end - h_begin;
    if (s->n) {
        double *v = eval_alloc(packer->ev, s->n, sizeof *v);
        if (!v)
            return false;
        s->t = copy_times(packer, from->t + begin, s->n);
        if (!s->t)
            return false;
        s->v = memcpy(v, from->v + begin, s->n * sizeof *v);
    }
    if (s->hn) {
        s->ht = copy_times(packer, from->ht + h_begin, s->hn);
        if (!s->ht)
            return false;
        s->h = from->h + h_begin;
    }
    return copy_histograms(packer, s) && eval_count(packer->ev, s->n + s->hn);
}

/* Marks the cell of time t in the column and stores its index. Fails if the cell already has a
 * sample. */
static bool claim_cell(struct packer *packer, struct column *column, int64_t t, enum cell kind,
                       struct step_range *written, size_t *step)
{
    /* Consecutive samples are the common case, and a division would dominate their cost. */
    if (*step + 1 < packer->frame->n && packer->times[*step + 1] == t)
        ++*step;
    else
        *step = step_of(packer, t);
    if (column->kind[*step] != CELL_NONE)
        return eval_collision(packer->ev);

    column->kind[*step] = (uint8_t)kind;
    written->begin = min_size(*step, written->begin);
    written->end = max_size(written->end, *step + 1);
    return true;
}

/* Stores the samples of all pieces of a series in its first piece. column is an empty scratch
 * column with room for histograms, and is left empty. */
static bool join_pieces(struct packer *packer, struct packed_piece *first, struct column *column)
{
    struct step_range written = { .begin = SIZE_MAX };
    size_t step = 0;
    for (const struct packed_piece *piece = first; piece; piece = piece->later) {
        const struct promql_series *s = &piece->series;
        for (size_t i = 0; i < s->n; i++) {
            if (!claim_cell(packer, column, s->t[i], CELL_FLOAT, &written, &step))
                return false;
            memcpy(&column->v[step], &s->v[i], sizeof *column->v);
        }
        for (size_t i = 0; i < s->hn; i++) {
            if (!claim_cell(packer, column, s->ht[i], CELL_HISTOGRAM, &written, &step))
                return false;
            column->h[step] = s->h[i];
        }
    }

    const size_t at = written.begin, n = written.end - at;
    const struct column part = { .kind = column->kind + at,
                                 .v = column->v + at,
                                 .h = column->h + at };
    bool ok = pack_cells(packer, &part, at, n, &first->series);
    memset(part.kind, CELL_NONE, n);
    return ok;
}

bool packer_finish(struct packer *packer, struct promql_series **series, size_t *count)
{
    struct eval *ev = packer->ev;
    struct column *scratch = NULL;
    *count = packer->n;

    /* Link the pieces of each series. entry->value starts as the marker that add_piece() set, which
     * is the packer's address, and then points to the latest piece with those labels. */
    for (size_t i = 0; i < packer->n; i++) {
        struct packed_piece *piece = &packer->pieces[i];
        if (piece->entry && piece->entry->value != packer) {
            ((struct packed_piece *)piece->entry->value)->later = piece;
            piece->follows = true;
            --*count;
        }
        if (piece->entry)
            piece->entry->value = piece;
    }

    if (*count < packer->n) {
        scratch = column_new(ev, packer->frame->n);
        if (!scratch)
            return false;
        scratch->h = eval_alloc(ev, packer->frame->n, sizeof *scratch->h);
        if (!scratch->h)
            return false;
    }
    *series = eval_alloc(ev, *count, sizeof **series);
    if (!*series)
        return false;

    for (size_t i = 0, n = 0; i < packer->n; i++) {
        struct packed_piece *piece = &packer->pieces[i];
        if (piece->follows)
            continue;
        if (piece->later && !join_pieces(packer, piece, scratch))
            return false;
        (*series)[n++] = piece->series;
    }
    return true;
}
