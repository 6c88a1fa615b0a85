/* The subcommands `alert query` and `alert add`, and the alert tables that other subcommands also
 * print. A pipe receives amtool's layout. A terminal receives a table that fits its width and shows
 * the labels that distinguish alerts with the same name. */
#include "cmd/tocsinctl/alerts_int.h"

#include "base/mem.h"
#include "base/url/url.h"
#include "base/utf8.h"
#include "model/labels.h"

#define FINGERPRINT_SHOWN 8   /* Enough for --alert to select one of thousands of alerts. */
#define COMPARED_MAX      500 /* Comparing labels takes quadratic time in the number of alerts. */
#define SHARED_BYTES_MIN  6   /* A shorter common prefix is not abbreviated. */

static bool read_alert(struct ctl *c, struct str raw, struct shown_alert *alert)
{
    json_t *object = ctl_json_parse(raw, &c->err);
    if (!object)
        return false;

    *alert = (struct shown_alert){
        .raw = raw,
        .labels = ctl_json_labels(c->arena, object, "labels"),
        .annotations = ctl_json_labels(c->arena, object, "annotations"),
        .generator_url = js_copy(c->arena, object, "generatorURL"),
        .fingerprint = js_copy(c->arena, object, "fingerprint"),
        .state = js_copy(c->arena, js_at(object, "status"), "state"),
    };
    const bool ok = ctl_json_time(object, "startsAt", &alert->starts_at, &c->err) &&
                    ctl_json_time(object, "endsAt", &alert->ends_at, &c->err);
    json_decref(object);
    return ok;
}

bool alerts_read(struct ctl *c, struct str body, struct shown_alert **out, size_t *count)
{
    struct str_list texts;
    if (!ctl_json_split(c, body, &texts))
        return false;

    struct shown_alert *alerts = arena_alloc_array(c->arena, texts.n, sizeof *alerts);
    for (size_t i = 0; i < texts.n; i++) {
        if (!read_alert(c, texts.v[i], &alerts[i]))
            return false;
        alerts[i].position = i;
    }
    *out = alerts;
    *count = texts.n;
    return true;
}

static int by_start(const void *left, const void *right)
{
    const struct shown_alert *a = left, *b = right;
    int order = wire_time_cmp(a->starts_at.t, b->starts_at.t);
    return order ? order : a->position < b->position ? -1 : a->position > b->position;
}

struct str alerts_map_text(struct arena *a, struct labels ls)
{
    struct str *parts = arena_alloc_array(a, ls.n, sizeof *parts);
    for (size_t i = 0; i < ls.n; i++)
        parts[i] = arena_concat(
            a, (struct str[]){ ls.v[i].name, STR("=\""), ls.v[i].value, STR("\"") }, 4);
    str_sort(parts, ls.n);

    struct buf out = { 0 };
    for (size_t i = 0; i < ls.n; i++) {
        buf_c(&out, i ? " " : "");
        buf_str(&out, parts[i]);
    }
    return arena_str_take(a, &out);
}

struct str alerts_map_value(struct labels ls, struct str name)
{
    for (size_t i = 0; i < ls.n; i++)
        if (str_eq(ls.v[i].name, name))
            return ls.v[i].value;
    return STR_EMPTY;
}

static void print_simple(struct ctl *c, const struct shown_alert *v, size_t n)
{
    struct ctl_table t;
    ctl_table_init(&t, c->arena, 4);
    static const struct str headings[] = { STR_INIT("Alertname"), STR_INIT("Starts At"),
                                           STR_INIT("Summary"), STR_INIT("State") };

    for (size_t i = 0; i < ARRAY_LEN(headings); i++)
        ctl_table_cell(&t, headings[i]);

    for (size_t i = 0; i < n; i++) {
        ctl_table_cell(&t, alerts_map_value(v[i].labels, STR("alertname")));
        ctl_table_date(c, &t, &v[i].starts_at);
        ctl_table_cell(&t, alerts_map_value(v[i].annotations, STR("summary")));
        ctl_table_cell(&t, v[i].state);
    }

    ctl_table_write(&t, &c->out);
}

/* Returns whether all alerts with this name have the label with the same value. Sets *shared to the
 * length of the common prefix of their values. Returns false with a prefix of 0 if there are more
 * than COMPARED_MAX alerts. */
static bool is_common(const struct shown_alert *v, size_t n, struct str alertname,
                      const struct label *l, size_t *shared)
{
    bool common = n <= COMPARED_MAX;
    *shared = common ? l->value.n : 0;
    for (size_t i = 0; n <= COMPARED_MAX && i < n; i++) {
        if (!str_eq(alerts_map_value(v[i].labels, STR("alertname")), alertname))
            continue;
        struct str other = alerts_map_value(v[i].labels, l->name);
        size_t same = 0;
        while (same < *shared && same < other.n && other.p[same] == l->value.p[same])
            same++;
        *shared = same;
        common = common && str_eq(other, l->value);
    }
    return common;
}

/* Appends a value with an ellipsis in place of the whole words in its first `shared` bytes. Long
 * pod and host names usually differ only at the end. */
static void write_abbreviated(struct buf *out, struct str value, size_t shared)
{
    while (shared && str_find_byte(STR("-_./: "), value.p[shared - 1]) == STR_NPOS)
        shared--;
    if (shared >= SHARED_BYTES_MIN) {
        buf_c(out, "…");
        value = str_from(value, shared);
    }
    buf_str(out, value);
}

enum layout { LAYOUT_WIDE, LAYOUT_NARROW };

/* Adds a cell with all labels except alertname. The labels that distinguish the alert from others
 * with its name come first, because the cell may be truncated. Returns the number of characters
 * that those labels need. */
static size_t labels_cell(struct ctl_table *t, const struct shown_alert *v, size_t n,
                          const struct shown_alert *a, enum layout layout)
{
    struct buf distinct = { 0 }, rest = { 0 };
    struct str name = alerts_map_value(a->labels, STR("alertname"));

    for (size_t i = 0, shared; i < a->labels.n; i++) {
        const struct label *l = &a->labels.v[i];
        if (str_eq(l->name, STR("alertname")))
            continue;
        struct buf *to = is_common(v, n, name, l, &shared) ? &rest : &distinct;
        buf_printf(to, "%s%.*s=", to->n ? " " : "", STR_ARG(l->name));
        write_abbreviated(to, l->value, to == &distinct && layout == LAYOUT_NARROW ? shared : 0);
    }

    size_t runes = utf8_count(buf_view(&distinct)) + (distinct.n && rest.n);
    buf_printf(&distinct, "%s%.*s", distinct.n && rest.n ? " " : "", STR_ARG(buf_view(&rest)));
    ctl_table_take(t, &distinct);
    buf_deinit(&rest);
    return runes;
}

/* Prints the table for a terminal, with one line per alert. If the distinguishing labels do not
 * fit, prints the narrow layout, which omits the summary and abbreviates values. */
static void print_for_terminal(struct ctl *c, const struct shown_alert *v, size_t n,
                               enum layout layout)
{
    static const struct str headings[] = { STR_INIT("Alertname"), STR_INIT("Alert"),
                                           STR_INIT("State"),     STR_INIT("Starts At"),
                                           STR_INIT("Labels"),    STR_INIT("Summary") };
    enum { LABELS_COLUMN = 4 };

    struct ctl_table t;
    size_t *distinct = arena_alloc_array(c->arena, n, sizeof *distinct);
    ctl_table_init(&t, c->arena, layout == LAYOUT_WIDE ? ARRAY_LEN(headings) : LABELS_COLUMN + 1);
    for (size_t i = 0; i < t.columns; i++)
        ctl_table_cell(&t, headings[i]);

    for (size_t i = 0; i < n; i++) {
        ctl_table_cell(&t, alerts_map_value(v[i].labels, STR("alertname")));
        ctl_table_cell(&t, utf8_prefix(v[i].fingerprint, FINGERPRINT_SHOWN));
        ctl_table_cell(&t, v[i].state);
        ctl_table_date(c, &t, &v[i].starts_at);
        distinct[i] = labels_cell(&t, v, n, &v[i], layout);
        if (layout == LAYOUT_WIDE)
            ctl_table_cell(&t, alerts_map_value(v[i].annotations, STR("summary")));
    }

    bool fits =
        ctl_table_fit(&t, layout == LAYOUT_WIDE ? LABELS_COLUMN : 0, ctl_terminal_columns(c));
    for (size_t i = 0; fits && i < n; i++)
        fits = utf8_count(t.cells[(i + 1) * t.columns + LABELS_COLUMN]) >= distinct[i];
    if (fits || layout == LAYOUT_NARROW)
        ctl_table_write(&t, &c->out);
    else
        print_for_terminal(c, v, n, LAYOUT_NARROW);
}

static void print_extended(struct ctl *c, const struct shown_alert *v, size_t n)
{
    struct ctl_table t;
    ctl_table_init(&t, c->arena, 6);
    static const struct str headings[] = { STR_INIT("Labels"),        STR_INIT("Annotations"),
                                           STR_INIT("Starts At"),     STR_INIT("Ends At"),
                                           STR_INIT("Generator URL"), STR_INIT("State") };

    for (size_t i = 0; i < ARRAY_LEN(headings); i++)
        ctl_table_cell(&t, headings[i]);

    for (size_t i = 0; i < n; i++) {
        ctl_table_cell(&t, alerts_map_text(c->arena, v[i].labels));
        ctl_table_cell(&t, alerts_map_text(c->arena, v[i].annotations));
        ctl_table_date(c, &t, &v[i].starts_at);
        ctl_table_date(c, &t, &v[i].ends_at);
        ctl_table_cell(&t, v[i].generator_url);
        ctl_table_cell(&t, v[i].state);
    }

    ctl_table_write(&t, &c->out);
}

void alerts_sort(struct shown_alert *v, size_t n)
{
    mem_sort(v, n, sizeof *v, by_start);
}

void alerts_print_table(struct ctl *c, const struct shown_alert *v, size_t n)
{
    if (str_eq(c->f.output, STR("extended")))
        print_extended(c, v, n);
    else if (ctl_terminal_columns(c))
        print_for_terminal(c, v, n, LAYOUT_WIDE);
    else
        print_simple(c, v, n);
}

bool alerts_print(struct ctl *c, struct str body)
{
    struct shown_alert *v;
    size_t n;
    if (!alerts_read(c, body, &v, &n))
        return false;

    if (str_eq(c->f.output, STR("json"))) {
        buf_str(&c->out, str_trim(body));
        buf_byte(&c->out, '\n');
        return true;
    }

    alerts_sort(v, n);
    if (ctl_terminal_columns(c))
        alerts_explain(c, v, n);
    alerts_print_table(c, v, n);
    return true;
}

/* The filters are sent unparsed, so the server validates them. */
void alerts_filter_query(struct ctl *c, struct buf *q)
{
    struct str_list texts = ctl_matcher_texts(c);
    for (size_t i = 0; i < texts.n; i++)
        http_form_add(q, "filter", texts.v[i]);
}

void alerts_matchers_query(const struct matchers *ms, struct buf *q)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < ms->n; i++) {
        buf_reset(&text);
        matcher_write(&text, &ms->v[i]);
        http_form_add(q, "filter", buf_view(&text));
    }
    buf_deinit(&text);
}

struct matchers alerts_matchers(struct ctl *c, const struct shown_alert *a)
{
    struct matchers ms = { .v = arena_alloc_array(c->arena, a->labels.n, sizeof *ms.v),
                           .n = a->labels.n };
    for (size_t i = 0; i < ms.n; i++)
        ms.v[i] = (struct matcher){ .op = MATCH_EQ,
                                    .name = a->labels.v[i].name,
                                    .value = a->labels.v[i].value };
    return ms;
}

int ctl_alert_query(struct ctl *c)
{
    struct buf q = { 0 };
    bool none = !c->f.silenced && !c->f.inhibited && !c->f.active && !c->f.unprocessed;
    buf_printf(&q, "/alerts?active=%s", c->f.active || none ? "true" : "false");
    alerts_filter_query(c, &q);
    buf_printf(&q, "&inhibited=%s", c->f.inhibited ? "true" : "false");
    if (c->f.receiver.n)
        http_form_add(&q, "receiver", c->f.receiver);
    buf_printf(&q, "&silenced=%s&unprocessed=%s", c->f.silenced ? "true" : "false",
               c->f.unprocessed ? "true" : "false");

    struct str path = arena_str_take(c->arena, &q), body;
    if (!ctl_replicas_get(c, path, "/alerts", "getAlerts", "fingerprint", &body))
        return ctl_fail(c);
    return alerts_print(c, body) ? 0 : ctl_fail(c);
}

int ctl_alert_add(struct ctl *c)
{
    struct labels labels, annotations;
    if (!ctl_parse_pairs(c, ctl_matcher_texts(c), "labels must be specified as key=value pairs",
                         &labels) ||
        !ctl_parse_pairs(c, c->f.annotations, "annotations must be specified as key=value pairs",
                         &annotations))
        return ctl_fail(c);

    struct go_time start = { .t = WIRE_TIME_ZERO }, end = { .t = WIRE_TIME_ZERO };
    if ((c->f.start.n && !ctl_parse_time(c->f.start, &start, &c->err)) ||
        (c->f.end.n && !ctl_parse_time(c->f.end, &end, &c->err)))
        return ctl_fail(c);

    struct buf body = { 0 };
    struct json_writer w;
    json_writer_init(&w, &body);
    jw_array(&w);
    jw_object(&w);
    jw_key(&w, STR("annotations"));
    labels_write_json(&w, annotations);
    ctl_write_time(&w, STR("endsAt"), &end);
    ctl_write_time(&w, STR("startsAt"), &start);
    if (c->f.generator_url.n)
        jw_kv(&w, STR("generatorURL"), c->f.generator_url);
    jw_key(&w, STR("labels"));
    labels_write_json(&w, labels);
    jw_object_end(&w);
    jw_array_end(&w);

    struct str text = arena_str_take(c->arena, &body), response;
    return ctl_api_ok(c, "POST", STR("/alerts"), text, "/alerts", "postAlerts", &response)
               ? 0
               : ctl_fail(c);
}
