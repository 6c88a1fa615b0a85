/* Converts the classic histograms of the text formats to native histograms with custom buckets
 * (NHCB).
 *
 * The series of one histogram belong to a family of type histogram and differ only in their suffix
 * and le label. They are collected until another entry arrives. That entry is saved while the
 * converted histogram is returned, and is restored on the next call.
 *
 *     PLAIN --(histogram series)--> GATHERING --(other entry)--> EMITTING --(next call)--> PLAIN
 *
 * Protobuf delivers whole histograms, which parse_proto.c converts. The behaviour matches
 * Prometheus's convert_classic_histograms_to_nhcb. */
#include "model/expfmt/parse_int.h"

#include "base/mem.h"
#include "base/num.h"
#include "model/expfmt/classic_int.h"

#include <math.h>

enum nhcb_state { PLAIN, GATHERING, EMITTING };
struct gathered_exemplar {
    struct labels labels;
    double value;
    bool has_t;
    int64_t t;
};

struct expfmt_nhcb {
    bool keep_classic;
    enum nhcb_state state;
    struct classic histogram;
    struct arena memory;  /* Holds the current histogram until it has been returned. */
    struct arena line;    /* Holds the labels of one series. */
    struct labels labels; /* The labels of the histogram. */
    struct buf type_of;   /* The family of the last TYPE line. */
    struct buf family;    /* The family of the histogram. */
    uint64_t hash;        /* The hash of its labels, without __name__ and le. */
    bool has_t;           /* The timestamp of its last series. */
    int64_t t;
    struct buf series;
    struct gathered_exemplar *exemplars;
    size_t exemplars_n, exemplars_capacity, exemplar_at;
    struct expfmt_parser held; /* The saved entry that ended the histogram. */
    enum expfmt_entry held_entry;
};

void nhcb_free(struct expfmt_nhcb *n)
{
    if (!n)
        return;
    classic_deinit(&n->histogram);
    arena_deinit(&n->memory);
    arena_deinit(&n->line);
    buf_deinit(&n->type_of);
    buf_deinit(&n->family);
    buf_deinit(&n->series);
    mem_free(n->exemplars);
    mem_free(n);
}

void expfmt_parser_nhcb(struct expfmt_parser *p, bool keep_classic)
{
    if (p->syntax == EXPFMT_SYNTAX_PROTOBUF) {
        proto_nhcb(p);
        return;
    }
    p->nhcb = MEM_NEW(struct expfmt_nhcb);
    p->nhcb->keep_classic = keep_classic;
    arena_init(&p->nhcb->memory, ARENA_NO_LIMIT);
    arena_init(&p->nhcb->line, ARENA_NO_LIMIT);
}

/* ---- classifying series ---- */

enum part { PART_NONE, PART_BUCKET, PART_SUM, PART_COUNT };

static enum part part_of(struct str name, struct str *family)
{
    static const struct {
        struct str suffix;
        enum part part;
    } parts[] = { { STR_INIT("_bucket"), PART_BUCKET },
                  { STR_INIT("_sum"), PART_SUM },
                  { STR_INIT("_count"), PART_COUNT } };
    *family = name;
    for (size_t i = 0; i < ARRAY_LEN(parts); i++) {
        if (str_ends(name, parts[i].suffix)) {
            *family = str_sub(name, 0, name.n - parts[i].suffix.n);
            return parts[i].part;
        }
    }
    return PART_NONE;
}

static uint64_t hash_labels(struct labels ls)
{
    uint64_t h = 0;
    for (size_t i = 0; i < ls.n; i++) {
        if (!str_eq(ls.v[i].name, STR("__name__")) && !str_eq(ls.v[i].name, STR("le")))
            h = str_hash(ls.v[i].value, str_hash(ls.v[i].name, h));
    }
    return h;
}

static bool is_same_histogram(const struct expfmt_parser *p, struct labels ls)
{
    struct str family;
    part_of(labels_get(ls, STR("__name__")), &family);
    return str_eq(family, buf_view(&p->nhcb->family)) && hash_labels(ls) == p->nhcb->hash;
}

/* ---- gathering ---- */

static void gather_exemplars(struct expfmt_parser *p)
{
    struct expfmt_nhcb *n = p->nhcb;
    struct err ignored;
    struct labels ls;
    if (!p->has_exemplar || !expfmt_exemplar(p, &n->memory, &ls, &ignored))
        return;
    MEM_RESERVE(n->exemplars, n->exemplars_capacity, n->exemplars_n + 1);
    n->exemplars[n->exemplars_n++] =
        (struct gathered_exemplar){ ls, p->exemplar_value, p->exemplar_has_t, p->exemplar_t };
}

/* Starts a new histogram with the labels of its first series. */
static void begin_histogram(struct expfmt_nhcb *n, struct str family, struct labels ls)
{
    struct label *v;
    size_t k = 0;

    arena_reset(&n->memory);
    classic_reset(&n->histogram);
    n->exemplars_n = 0;
    buf_reset(&n->family);
    buf_str(&n->family, family);
    n->hash = hash_labels(ls);

    v = arena_alloc_array(&n->memory, ls.n, sizeof *v);
    for (size_t i = 0; i < ls.n; i++) {
        bool is_name = str_eq(ls.v[i].name, STR("__name__"));
        if (!str_eq(ls.v[i].name, STR("le")))
            v[k++] = (struct label){ arena_str(&n->memory, ls.v[i].name),
                                     arena_str(&n->memory, is_name ? family : ls.v[i].value) };
    }

    n->labels = (struct labels){ v, k };
    n->state = GATHERING;
}

/* Adds the current series to the histogram. Returns false if it is not part of a classic histogram.
 */
static bool gather_series(struct expfmt_parser *p, struct labels ls)
{
    struct expfmt_nhcb *n = p->nhcb;
    struct str family;
    double le = 0;
    enum part part = part_of(labels_get(ls, STR("__name__")), &family);

    if (p->type != EXPFMT_TYPE_HISTOGRAM || part == PART_NONE ||
        !str_eq(family, buf_view(&n->type_of)))
        return false;
    if (part == PART_BUCKET && (!num_parse_f64(labels_get(ls, STR("le")), &le, NULL) || isnan(le)))
        return false;

    if (n->state != GATHERING)
        begin_histogram(n, family, ls);
    gather_exemplars(p);
    n->has_t = p->has_t;
    n->t = p->t;

    if (part == PART_BUCKET)
        classic_bucket(&n->histogram, le, p->value);
    else if (part == PART_COUNT)
        classic_count(&n->histogram, p->value);
    else
        n->histogram.sum = p->value;
    return true;
}

/* Saves the current entry and replaces it with the collected histogram. Returns false if there is
 * no histogram or it is invalid. */
static bool emit_histogram(struct expfmt_parser *p, enum expfmt_entry *entry)
{
    struct expfmt_nhcb *n = p->nhcb;
    const struct int_histogram *h;
    const struct float_histogram *fh;
    struct err ignored;

    if (n->state != GATHERING)
        return false;
    n->state = PLAIN;
    if (!classic_convert(&n->histogram, &n->memory, &h, &fh) ||
        !(h ? int_histogram_check(h, &ignored) : float_histogram_check(fh, &ignored)))
        return false;

    n->state = EMITTING;
    n->held = *p;
    n->held_entry = *entry;

    buf_reset(&n->series);

    /* No real series starts with this byte, so the cache keys cannot collide. */
    buf_byte(&n->series, '\xff');
    labels_write_prometheus(&n->series, n->labels);
    p->series = buf_view(&n->series);
    p->h = h;
    p->fh = fh;
    p->value = 0;
    p->has_t = n->has_t;
    p->t = n->t;

    p->has_exemplar = false;
    n->exemplar_at = 0;
    nhcb_next_exemplar(p);
    *entry = EXPFMT_HISTOGRAM;
    return true;
}

bool nhcb_is_emitting(const struct expfmt_parser *p)
{
    return p->nhcb && p->nhcb->state == EMITTING;
}

struct labels nhcb_labels(const struct expfmt_parser *p)
{
    return p->nhcb->labels;
}

struct labels nhcb_exemplar(const struct expfmt_parser *p)
{
    return p->nhcb->exemplars[p->nhcb->exemplar_at - 1].labels;
}

bool nhcb_next_exemplar(struct expfmt_parser *p)
{
    struct expfmt_nhcb *n = p->nhcb;
    p->has_exemplar = n->exemplar_at < n->exemplars_n;
    if (!p->has_exemplar)
        return false;
    const struct gathered_exemplar *e = &n->exemplars[n->exemplar_at++];
    p->exemplar_value = e->value;
    p->exemplar_has_t = e->has_t;
    p->exemplar_t = e->t;
    return true;
}

/* ---- entries ---- */

/* Handles a series, which may continue a histogram, end one or be unrelated. Sets *visible if
 * *entry must be returned to the caller. */
static bool process_series(struct expfmt_parser *p, enum expfmt_entry *entry, bool *visible,
                           struct err *err)
{
    struct expfmt_nhcb *n = p->nhcb;
    struct labels ls;
    bool duplicate;
    arena_reset(&n->line);
    if (!expfmt_labels(p, &n->line, &ls, &duplicate, err))
        return false;

    *visible = n->state == GATHERING && !is_same_histogram(p, ls) && emit_histogram(p, entry);
    if (!*visible)
        *visible = !gather_series(p, ls) || n->keep_classic;
    return true;
}

bool nhcb_next(struct expfmt_parser *p, enum expfmt_entry *entry, struct err *err)
{
    struct expfmt_nhcb *n = p->nhcb;
    for (bool visible = false; !visible;) {
        if (n->state == EMITTING) {
            *p = n->held;
            *entry = n->held_entry;
            n->state = PLAIN;
        } else if (!expfmt_next_plain(p, entry, err)) {
            return false;
        }

        if (*entry == EXPFMT_SERIES) {
            if (!process_series(p, entry, &visible, err))
                return false;
            continue;
        }

        visible = true;
        if (emit_histogram(p, entry))
            return true;
        if (*entry == EXPFMT_TYPE) {
            buf_reset(&n->type_of);
            buf_str(&n->type_of, p->family);
        }
    }
    return true;
}
