/* Fuzzes the exposition format parser. Entries must point into the input, and labels must decode
 * within their bounds. A second pass that expects the series of the first must produce the same
 * entries.
 *
 * The first byte selects the syntax and options. Bit 0x20 converts classic histograms to native
 * ones. */
#include "model/expfmt/starts.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define ENTRIES_MAX 4096

struct seen {
    struct str series;
    struct expfmt_mark mark;
    enum expfmt_entry entry;
    enum expfmt_type type;
    uint64_t value;
    int64_t t;
};

static void labels_are_sorted(const struct labels *ls)
{
    for (size_t i = 1; i < ls->n; i++)
        ASSERT(str_cmp(ls->v[i - 1].name, ls->v[i].name) <= 0);
}

/* Decodes the labels of the current series and of its exemplars. Those that decode must be
 * sorted. */
static void check_series_labels(struct expfmt_parser *parser, struct arena *arena)
{
    struct labels ls;
    struct err err = { 0 };
    bool duplicate;
    arena_reset(arena);
    if (expfmt_labels(parser, arena, &ls, &duplicate, &err))
        labels_are_sorted(&ls);
    else
        ASSERT(err.code == ERR_INVALID);
    do {
        if (parser->has_exemplar && expfmt_exemplar(parser, arena, &ls, &err))
            labels_are_sorted(&ls);
    } while (expfmt_next_exemplar(parser));
}

/* Parses the input once and returns the number of entries. If `expected` is NULL, this is the first
 * pass and the entries are saved. Sets *failed if an error ended the pass. */
static size_t pass(struct expfmt_parser *parser, struct seen *seen, const struct seen *expected,
                   bool *failed)
{
    struct arena arena;
    struct err err = { 0 };
    enum expfmt_entry entry = EXPFMT_COMMENT;
    size_t n = 0;
    parser->seed = 17;
    arena_init(&arena, 1 << 20);
    *failed = false;
    while (n < ENTRIES_MAX) {
        bool hit = false;
        enum expfmt_type type = parser->type;
        if (expected && expected[n].entry >= EXPFMT_TYPE &&
            expfmt_skip_known(parser, expected[n].mark)) {
            seen[n] = expected[n];
            parser->type = expected[n].type;
            n++;
            continue;
        }
        ASSERT(type == parser->type);
        bool ok = expected ? expfmt_next_known(parser, expected[n].mark, &hit, &entry, &err)
                           : expfmt_next(parser, &entry, &err);
        *failed = !ok;
        if (!ok || entry == EXPFMT_END)
            break;
        bool series = entry == EXPFMT_SERIES || entry == EXPFMT_HISTOGRAM;
        seen[n] = (struct seen){ .entry = entry,
                                 .t = series && parser->has_t ? parser->t : 0,
                                 .type = parser->type };
        seen[n].mark = expfmt_mark(parser, entry);
        if (entry == EXPFMT_SERIES)
            memcpy(&seen[n].value, &parser->value, sizeof parser->value);
        if (series) {
            seen[n].series = parser->series;
            check_series_labels(parser, &arena);
        }
        n++;
    }

    if (*failed)
        ASSERT(err.code != ERR_NONE);
    arena_deinit(&arena);
    return n;
}

/* Reads all entries from a parser that converts classic histograms. A histogram entry must have
 * either an integer or a float histogram, but not both. */
static void check_converted_histograms(struct expfmt_parser *parser)
{
    struct arena arena;
    struct err err = { 0 };
    enum expfmt_entry entry = EXPFMT_COMMENT;
    arena_init(&arena, 1 << 20);
    struct expfmt_starts starts;
    int64_t start;

    expfmt_starts_init(&starts);
    expfmt_starts_begin(&starts, parser);
    for (size_t n = 0; n < ENTRIES_MAX && entry != EXPFMT_END && expfmt_next(parser, &entry, &err);
         n++) {
        if (entry == EXPFMT_SERIES || entry == EXPFMT_HISTOGRAM)
            (void)expfmt_start_of(&starts, parser, &start);
        ASSERT(entry != EXPFMT_HISTOGRAM || (parser->h == NULL) != (parser->fh == NULL));
        if (entry == EXPFMT_SERIES || entry == EXPFMT_HISTOGRAM)
            check_series_labels(parser, &arena);
    }
    arena_deinit(&arena);
    expfmt_starts_deinit(&starts);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct seen first[ENTRIES_MAX], second[ENTRIES_MAX];
    struct expfmt_parser parser = { 0 };
    bool failed, failed_again;
    if (size == 0)
        return 0;

    struct str text = str_of((const char *)data + 1, size - 1);
    enum expfmt_syntax syntax = (enum expfmt_syntax)(data[0] % 3);
    bool native = data[0] & 0x40, keep_classic = data[0] & 0x80;
    expfmt_parser_init(&parser, syntax, text);
    expfmt_parser_native(&parser, native, keep_classic);
    if (data[0] & 0x20) {
        expfmt_parser_nhcb(&parser, keep_classic);
        check_converted_histograms(&parser);
        expfmt_parser_deinit(&parser);
        return 0;
    }

    size_t n = pass(&parser, first, NULL, &failed);

    /* Parse a text format again, predicting each entry from the first pass. The entries must be
     * equal. */
    if (syntax != EXPFMT_SYNTAX_PROTOBUF) {
        if (n < ENTRIES_MAX)
            first[n] = (struct seen){ 0 };
        expfmt_parser_init(&parser, syntax, text);
        ASSERT(pass(&parser, second, first, &failed_again) == n && failed == failed_again);
        for (size_t i = 0; i < n; i++)
            ASSERT(first[i].entry == second[i].entry && first[i].value == second[i].value &&
                   first[i].t == second[i].t && str_eq(first[i].series, second[i].series));
    }
    expfmt_parser_deinit(&parser);
    return 0;
}
