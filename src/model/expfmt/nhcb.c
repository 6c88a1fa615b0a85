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
    struct arena memory;     /* Holds the current histogram until it has been returned. */
    struct arena line;       /* Holds the labels of one series. */
    struct labels labels;    /* The labels of the histogram. */
    struct buf typed_family; /* The family of the last TYPE line. */
    struct buf family;       /* The family of the histogram. */
    uint64_t hash;           /* The hash of its labels, without __name__ and le. */
    bool has_t;              /* The timestamp of its last series. */
    int64_t t;
    struct buf series;
    struct gathered_exemplar *exemplars;
    size_t exemplars_count, exemplars_capacity, next_exemplar;
    struct expfmt_parser held; /* The saved entry that ended the histogram. */
    enum expfmt_entry held_entry;
};

void nhcb_free(struct expfmt_nhcb *nhcb)
{
    if (!nhcb)
        return;
    classic_deinit(&nhcb->histogram);
    arena_deinit(&nhcb->memory);
    arena_deinit(&nhcb->line);
    buf_deinit(&nhcb->typed_family);
    buf_deinit(&nhcb->family);
    buf_deinit(&nhcb->series);
    mem_free(nhcb->exemplars);
    mem_free(nhcb);
}

void expfmt_parser_nhcb(struct expfmt_parser *parser, bool keep_classic)
{
    if (parser->syntax == EXPFMT_SYNTAX_PROTOBUF) {
        expfmt_proto_enable_nhcb(parser);
        return;
    }
    parser->nhcb = MEM_NEW(struct expfmt_nhcb);
    parser->nhcb->keep_classic = keep_classic;
    arena_init(&parser->nhcb->memory, ARENA_NO_LIMIT);
    arena_init(&parser->nhcb->line, ARENA_NO_LIMIT);
}

/* ---- classifying series ---- */

enum part { PART_NONE, PART_BUCKET, PART_SUM, PART_COUNT };

/* Returns which series of a classic histogram a name is, and sets *family to the name without
 * that suffix. */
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

static uint64_t hash_labels(struct labels labels)
{
    uint64_t hash = 0;
    for (size_t i = 0; i < labels.n; i++) {
        if (!str_eq(labels.v[i].name, STR("__name__")) && !str_eq(labels.v[i].name, STR("le")))
            hash = str_hash(labels.v[i].value, str_hash(labels.v[i].name, hash));
    }
    return hash;
}

static bool is_same_histogram(const struct expfmt_parser *parser, struct labels labels)
{
    struct str family;
    part_of(labels_get(labels, STR("__name__")), &family);
    return str_eq(family, buf_view(&parser->nhcb->family)) &&
           hash_labels(labels) == parser->nhcb->hash;
}

/* ---- gathering ---- */

static void gather_exemplars(struct expfmt_parser *parser)
{
    struct expfmt_nhcb *nhcb = parser->nhcb;
    struct err ignored;
    struct labels labels;
    if (!parser->has_exemplar || !expfmt_exemplar(parser, &nhcb->memory, &labels, &ignored))
        return;
    MEM_RESERVE(nhcb->exemplars, nhcb->exemplars_capacity, nhcb->exemplars_count + 1);
    nhcb->exemplars[nhcb->exemplars_count++] =
        (struct gathered_exemplar){ labels, parser->exemplar.value, parser->exemplar.has_t,
                                    parser->exemplar.t };
}

/* Starts a new histogram with the labels of its first series. */
static void begin_histogram(struct expfmt_nhcb *nhcb, struct str family, struct labels labels)
{
    struct label *items;
    size_t count = 0;

    arena_reset(&nhcb->memory);
    classic_reset(&nhcb->histogram);
    nhcb->exemplars_count = 0;
    buf_reset(&nhcb->family);
    buf_str(&nhcb->family, family);
    nhcb->hash = hash_labels(labels);

    items = arena_alloc_array(&nhcb->memory, labels.n, sizeof *items);
    for (size_t i = 0; i < labels.n; i++) {
        bool is_name = str_eq(labels.v[i].name, STR("__name__"));
        if (!str_eq(labels.v[i].name, STR("le")))
            items[count++] =
                (struct label){ arena_str(&nhcb->memory, labels.v[i].name),
                                arena_str(&nhcb->memory, is_name ? family : labels.v[i].value) };
    }

    nhcb->labels = (struct labels){ items, count };
    nhcb->state = GATHERING;
}

/* Adds the current series to the histogram. Returns false if it is not part of a classic histogram.
 */
static bool gather_series(struct expfmt_parser *parser, struct labels labels)
{
    struct expfmt_nhcb *nhcb = parser->nhcb;
    struct str family;
    double le = 0;
    enum part part = part_of(labels_get(labels, STR("__name__")), &family);

    if (parser->type != EXPFMT_TYPE_HISTOGRAM || part == PART_NONE ||
        !str_eq(family, buf_view(&nhcb->typed_family)))
        return false;
    if (part == PART_BUCKET &&
        (!num_parse_f64(labels_get(labels, STR("le")), &le, NULL) || isnan(le)))
        return false;

    if (nhcb->state != GATHERING)
        begin_histogram(nhcb, family, labels);
    gather_exemplars(parser);
    nhcb->has_t = parser->has_t;
    nhcb->t = parser->t;

    if (part == PART_BUCKET)
        classic_add_bucket(&nhcb->histogram, le, parser->value);
    else if (part == PART_COUNT)
        classic_set_count(&nhcb->histogram, parser->value);
    else
        nhcb->histogram.sum = parser->value;
    return true;
}

/* Saves the current entry and replaces it with the collected histogram. Returns false if there is
 * no histogram or it is invalid. */
static bool emit_histogram(struct expfmt_parser *parser, enum expfmt_entry *entry)
{
    struct expfmt_nhcb *nhcb = parser->nhcb;
    const struct int_histogram *h;
    const struct float_histogram *fh;
    struct err ignored;

    if (nhcb->state != GATHERING)
        return false;
    nhcb->state = PLAIN;
    if (!classic_convert(&nhcb->histogram, &nhcb->memory, &h, &fh) ||
        !(h ? int_histogram_check(h, &ignored) : float_histogram_check(fh, &ignored)))
        return false;

    nhcb->state = EMITTING;
    nhcb->held = *parser;
    nhcb->held_entry = *entry;

    buf_reset(&nhcb->series);

    /* No real series starts with this byte, so the cache keys cannot collide. */
    buf_byte(&nhcb->series, '\xff');
    labels_write_prometheus(&nhcb->series, nhcb->labels);
    parser->series = buf_view(&nhcb->series);
    parser->h = h;
    parser->fh = fh;
    parser->value = 0;
    parser->has_t = nhcb->has_t;
    parser->t = nhcb->t;

    parser->has_exemplar = false;
    nhcb->next_exemplar = 0;
    nhcb_next_exemplar(parser);
    *entry = EXPFMT_HISTOGRAM;
    return true;
}

bool nhcb_is_emitting(const struct expfmt_parser *parser)
{
    return parser->nhcb && parser->nhcb->state == EMITTING;
}

struct labels nhcb_labels(const struct expfmt_parser *parser)
{
    return parser->nhcb->labels;
}

struct labels nhcb_exemplar(const struct expfmt_parser *parser)
{
    return parser->nhcb->exemplars[parser->nhcb->next_exemplar - 1].labels;
}

bool nhcb_next_exemplar(struct expfmt_parser *parser)
{
    struct expfmt_nhcb *nhcb = parser->nhcb;
    parser->has_exemplar = nhcb->next_exemplar < nhcb->exemplars_count;
    if (!parser->has_exemplar)
        return false;
    const struct gathered_exemplar *exemplar = &nhcb->exemplars[nhcb->next_exemplar++];
    parser->exemplar.value = exemplar->value;
    parser->exemplar.has_t = exemplar->has_t;
    parser->exemplar.t = exemplar->t;
    return true;
}

/* ---- entries ---- */

/* Handles a series, which may continue a histogram, end one or be unrelated. Sets *visible if
 * *entry must be returned to the caller. */
static bool process_series(struct expfmt_parser *parser, enum expfmt_entry *entry, bool *visible,
                           struct err *err)
{
    struct expfmt_nhcb *nhcb = parser->nhcb;
    struct labels labels;
    bool duplicate;
    arena_reset(&nhcb->line);
    if (!expfmt_labels(parser, &nhcb->line, &labels, &duplicate, err))
        return false;

    /* A series that does not belong to the collected histogram ends it, and is processed again by
     * the next call. Otherwise the series is hidden if it is collected, unless keep_classic is
     * set. */
    *visible = nhcb->state == GATHERING && !is_same_histogram(parser, labels) &&
               emit_histogram(parser, entry);
    if (!*visible)
        *visible = !gather_series(parser, labels) || nhcb->keep_classic;
    return true;
}

bool nhcb_next(struct expfmt_parser *parser, enum expfmt_entry *entry, struct err *err)
{
    struct expfmt_nhcb *nhcb = parser->nhcb;
    for (bool visible = false; !visible;) {
        if (nhcb->state == EMITTING) {
            *parser = nhcb->held;
            *entry = nhcb->held_entry;
            nhcb->state = PLAIN;
        } else if (!expfmt_next_plain(parser, entry, err)) {
            return false;
        }

        if (*entry == EXPFMT_SERIES) {
            if (!process_series(parser, entry, &visible, err))
                return false;
            continue;
        }

        visible = true;
        if (emit_histogram(parser, entry))
            return true;
        if (*entry == EXPFMT_TYPE) {
            buf_reset(&nhcb->typed_family);
            buf_str(&nhcb->typed_family, parser->family);
        }
    }
    return true;
}
