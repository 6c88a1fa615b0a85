/* Scenario driver for the exposition parsers. The commands are the formats: text, openmetrics and
 * protobuf.
 *
 * Each input line of a step is one scrape body and produces one output line. With --one-body, all
 * lines form one body and each entry produces a line. Text input uses Go escapes, and "# EOF" is
 * appended to OpenMetrics unless --unterminated is given. Protobuf input is one family per line,
 * which indented lines continue, or raw bytes with --hex.
 *
 * The options --native, --classic, --nhcb, --start-timestamps, --keep-empty-labels and
 * --type-and-unit configure the parser. --show-series-keys prints the cache key of each series. */
#include "lib/scenario.h"

#include "base/mem.h"
#include "base/num.h"
#include "base/utf8.h"
#include "lib/cut.h"
#include "lib/pb_text.h"
#include "model/expfmt/starts.h"
#include "model/sample.h"

static struct {
    enum expfmt_syntax syntax;
    struct expfmt_parser parser;
    struct expfmt_starts starts;
    struct expfmt_mark marks[64]; /* The marks from the previous parse. */
} fixture;

static void show_number(struct buf *b, const char *before, double v)
{
    buf_c(b, before);
    num_write_f64(b, v, 'g', -1);
    buf_c(b, is_stale_nan(v) ? "(stale)" : "");
}

static void show_side(struct buf *b, const char *sign, const struct float_side *side)
{
    for (size_t i = 0; i < side->spans_count; i++)
        buf_printf(b, ", %s_span(offset=%d length=%u)", sign, side->spans[i].offset,
                   side->spans[i].length);
    for (size_t i = 0; i < side->buckets_count; i++)
        show_number(b, i ? "," : " buckets=", side->buckets[i]);
}

static void show_histogram(struct buf *b, const struct expfmt_parser *p)
{
    struct float_histogram h;
    assert_true(!p->h != !p->fh && p->value == 0);
    if (p->h)
        float_histogram_from_int(scenario_arena(), p->h, &h);
    else
        h = *p->fh;
    buf_printf(b, " %s%s schema=%d", p->h ? "integer" : "float",
               h.hint == RESET_GAUGE ? " gauge"
               : h.hint              ? " hinted"
                                     : "",
               h.schema);
    show_number(b, " count=", h.count);
    show_number(b, " sum=", h.sum);
    if (h.zero_count != 0 || h.zero_threshold != 0)
        buf_printf(b, " zero_count=%g zero_threshold=%g", h.zero_count, h.zero_threshold);
    show_side(b, "positive", &h.positive);
    show_side(b, "negative", &h.negative);
    for (size_t i = 0; i < h.custom_values_count; i++)
        show_number(b, i ? "," : " bounds=", h.custom_values[i]);
}

static bool show_exemplars(struct buf *b, struct expfmt_parser *p, struct err *err)
{
    struct labels ls;
    for (bool more = p->has_exemplar; more; more = expfmt_next_exemplar(p)) {
        if (!expfmt_exemplar(p, scenario_arena(), &ls, err))
            return false;
        buf_printf(b, " # %s", scenario_show(ls));
        show_number(b, " ", p->exemplar.value);
        if (p->exemplar.has_t)
            buf_printf(b, " @%lld", (long long)p->exemplar.t);
    }
    if (!p->has_exemplar && !p->nhcb)
        assert_false(expfmt_exemplar(p, scenario_arena(), &ls, &(struct err){ 0 }));
    return true;
}

/* Appends the current sample as "LABELS VALUE [@TIME] [since START] [# EXEMPLAR]", and checks that
 * its labels are sorted. */
static bool show_sample(struct buf *b, struct expfmt_parser *p, enum expfmt_entry entry,
                        struct err *err)
{
    struct labels ls;
    bool duplicate = true;
    int64_t start = 0;
    if (scenario_has("start-timestamps") && !expfmt_start_of(&fixture.starts, p, &start))
        buf_c(b, "no sample: ");
    if (!expfmt_labels(p, scenario_arena(), &ls, &duplicate, err))
        return false;
    for (size_t i = 1; i < ls.n; i++)
        assert_true(str_cmp(ls.v[i - 1].name, ls.v[i].name) <= 0);
    buf_printf(b, "%s%s",
               scenario_has("show-series-keys") ? go_quoted(p->series).text : scenario_show(ls),
               duplicate ? " (a name twice)" : "");
    if (entry == EXPFMT_HISTOGRAM)
        show_histogram(b, p);
    else
        show_number(b, " ", p->value);
    assert_true(entry == EXPFMT_HISTOGRAM || (!p->h && !p->fh));
    if (p->has_t)
        buf_printf(b, " @%lld", (long long)p->t);
    if (start)
        buf_printf(b, " since %lld", (long long)start);
    return show_exemplars(b, p, err);
}

static bool show_entry(struct buf *b, struct expfmt_parser *p, enum expfmt_entry entry,
                       struct err *err)
{
    if (entry == EXPFMT_SERIES || entry == EXPFMT_HISTOGRAM)
        return show_sample(b, p, entry, err);
    if (entry == EXPFMT_COMMENT)
        buf_c(b, "comment");
    else if (entry == EXPFMT_TYPE)
        buf_printf(b, "type %s %s", go_quoted(p->family).text, expfmt_type_text(p->type).p);
    else
        buf_printf(b, "%s %s %s", entry == EXPFMT_HELP ? "help" : "unit", go_quoted(p->family).text,
                   go_quoted(p->meta).text);
    return true;
}

/* Parses a body from a buffer of exactly its size. If `use_marks` is set, each series is looked up
 * with its mark from the previous parse. */
static struct str parse_body(struct str page, bool use_marks)
{
    struct expfmt_parser *p = &fixture.parser;
    char *memory = mem_dup(page.p, page.n);
    const char *separator = scenario_has("one-body") ? "\n" : " | ";
    struct buf b = { 0 };
    struct err err = { 0 };
    enum expfmt_entry entry;
    bool ok = true, hit;
    expfmt_parser_init(p, fixture.syntax, str_of(memory, page.n));
    p->seed = 7;
    p->keep_empty = scenario_has("keep-empty-labels");
    p->type_and_unit = scenario_has("type-and-unit");
    expfmt_parser_native(p, scenario_has("native"), scenario_has("classic"));
    if (scenario_has("nhcb"))
        expfmt_parser_nhcb(p, scenario_has("classic"));
    expfmt_starts_begin(&fixture.starts, p);
    for (struct expfmt_mark *mark = fixture.marks; ok; mark++) {
        assert_true(mark < fixture.marks + ARRAY_LEN(fixture.marks));
        ok = use_marks ? expfmt_next_known(p, *mark, &hit, &entry, &err)
                       : expfmt_next(p, &entry, &err);
        *mark = ok && entry == EXPFMT_SERIES ? expfmt_mark(p, entry) : (struct expfmt_mark){ 0 };
        if (ok && entry == EXPFMT_END)
            break;
        buf_c(&b, b.n ? separator : "");
        ok = ok && show_entry(&b, p, entry, &err);
    }
    assert_int_equal(err.code, ok ? ERR_NONE : ERR_INVALID);
    buf_c(&b, ok || b.n == 0 || str_ends(buf_view(&b), str_c(separator)) ? "" : " ");
    buf_printf(&b, "%s%s", !ok ? "error: " : b.n ? "" : "nothing", err.text);
    mem_free(memory);
    return arena_str_take(scenario_arena(), &b);
}

/* Prints the entries of a body. Also checks that no truncation causes a read past the end, and that
 * cached marks and the fast paths do not change the result. */
static void print_body(struct str page)
{
    /* Parse every prefix of a body of up to 80 bytes, with and without marks. */
    for (size_t n = page.n > 80 ? page.n : 0; n < page.n; n++) {
        const struct str cut = parse_body(str_sub(page, 0, n), true);
        assert_string_equal(parse_body(str_sub(page, 0, n), false).p, cut.p);
    }
    const struct str output = parse_body(page, false);
    assert_string_equal(parse_body(page, true).p, output.p);

    /* The fast paths need bytes after the line, so parse valid text again with padding. */
    for (int use_marks = 0; fixture.syntax == EXPFMT_SYNTAX_TEXT &&
                            !str_contains(output, STR("error: ")) && use_marks < 2;
         use_marks++)
        assert_string_equal(
            parse_body(arena_printf(scenario_arena(), "%.*s\n%64s", STR_ARG(page), ""), use_marks)
                .p,
            output.p);
    scenario_print("%s", output.p);
}

static void add_line(struct buf *page, struct str line)
{
    if (fixture.syntax == EXPFMT_SYNTAX_PROTOBUF) {
        buf_str(page, scenario_has("hex") ? scenario_named_hex(line)
                                          : pb_delimited_of_text("client.MetricFamily", line));
        return;
    }
    while (line.n)
        assert_true(go_unquote_char(page, &line, '\0'));
    buf_c(page, scenario_has("unterminated") ? "" : "\n");
}

/* Implements the commands text, openmetrics and protobuf. Each input line is parsed and printed as
 * a separate scrape body, unless --one-body joins them. */
static void read_pages(void)
{
    const char first = scenario_word(0).p[0];
    struct buf page = { 0 };
    fixture.syntax = first == 't'   ? EXPFMT_SYNTAX_TEXT
                     : first == 'o' ? EXPFMT_SYNTAX_OPENMETRICS
                                    : EXPFMT_SYNTAX_PROTOBUF;
    for (struct str rest = scenario_more(); rest.n > 0;) {
        const struct str line = fixture.syntax == EXPFMT_SYNTAX_PROTOBUF ? cut_continued_line(&rest)
                                                                         : cut_before(&rest, "\n");
        add_line(&page, line);
        if (rest.n && scenario_has("one-body"))
            continue;
        buf_c(&page, fixture.syntax == EXPFMT_SYNTAX_OPENMETRICS && !scenario_has("unterminated")
                         ? "# EOF\n"
                         : "");
        print_body(arena_str_take(scenario_arena(), &page));
    }
}

static void begin(void)
{
    expfmt_starts_init(&fixture.starts);
}

static void end(void)
{
    expfmt_parser_deinit(&fixture.parser);
    assert_null(fixture.parser.spans);
    expfmt_starts_deinit(&fixture.starts);

    /* Clear the pointers so that the leak checker reports anything that was not freed. */
    memset(&fixture, 0, sizeof fixture);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "text", read_pages }, { "openmetrics", read_pages }, { "protobuf", read_pages }, { 0 }
    };
    static const char *const paths[] = { "tests/unit/model/expfmt/text.scn",
                                         "tests/unit/model/expfmt/protobuf.scn",
                                         "tests/unit/model/expfmt/histograms.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
