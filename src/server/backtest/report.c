/* Collects the figures of a backtest and writes them as JSON. */
#include "server/backtest/report.h"

#include "base/json/writer.h"

static const struct str side_names[SIDES] = { STR_INIT("current"), STR_INIT("proposed") };

void report_init(struct report *r, wall_ms start_ms, wall_ms end_ms)
{
    *r = (struct report){ .start_ms = start_ms, .end_ms = end_ms };
    arena_init(&r->arena, ARENA_NO_LIMIT);
}

void report_deinit(struct report *r)
{
    map_deinit(&r->alerts.by_name);
    map_deinit(&r->receivers.by_name);
    buf_deinit(&r->notifications);
    buf_deinit(&r->warnings);
    arena_deinit(&r->arena);
}

struct report_figures *report_figures(struct report *r, struct report_table *table, struct str name,
                                      enum backtest_side side)
{
    struct report_row *row = map_get(&table->by_name, name);
    if (!row) {
        row = ARENA_NEW(&r->arena, struct report_row);
        row->name = arena_str(&r->arena, name);
        (void)map_put(&table->by_name, row->name, row);
        *(table->last ? &table->last->next : &table->first) = row;
        table->last = row;
    }
    row->sides[side].present = true;
    return &row->sides[side];
}

static size_t period_of(const struct report *r, wall_ms at_ms)
{
    if (at_ms >= r->end_ms)
        return REPORT_PERIODS - 1;
    return (size_t)((at_ms - r->start_ms) * REPORT_PERIODS / (r->end_ms - r->start_ms));
}

void report_firing(const struct report *r, struct report_figures *f, wall_ms from_ms,
                   wall_ms until_ms)
{
    for (size_t i = period_of(r, from_ms); i <= period_of(r, until_ms - 1); i++)
        if (f->firing > f->timeline[i])
            f->timeline[i] = f->firing;
}

void report_notification(struct report *r, enum backtest_side side, wall_ms at_ms,
                         const struct notify_attempt *attempt)
{
    const struct notification *n = attempt->n;
    struct report_figures *f = report_figures(r, &r->receivers, n->receiver, side);
    f->count++;
    f->timeline[period_of(r, at_ms)]++;
    if (r->notifications_count[side]++ >= REPORT_LISTED_MAX)
        return;

    size_t resolved = 0;
    for (size_t i = 0; i < n->alerts_count; i++)
        resolved += n->alerts[i].resolved;

    struct json_writer w;
    buf_c(&r->notifications, r->notifications.n ? "," : "");
    json_writer_init(&w, &r->notifications);
    jw_object(&w);
    jw_kv(&w, STR("side"), side_names[side]);
    jw_time(&w, STR("time"), wire_time_from_ms(at_ms));
    jw_kv(&w, STR("receiver"), n->receiver);
    jw_kv(&w, STR("integration"),
          arena_printf(&r->arena, "%s[%u]", attempt->integration->name, attempt->integration->idx));
    jw_key(&w, STR("groupLabels"));
    labels_write_json(&w, n->group_labels);
    jw_kv_u64(&w, STR("firing"), n->alerts_count - resolved);
    jw_kv_u64(&w, STR("resolved"), resolved);
    jw_kv(&w, STR("reason"), notify_reason_text(n->reason));
    jw_object_end(&w);
}

void report_warning(struct report *r, struct str text)
{
    struct json_writer w;
    buf_c(&r->warnings, r->warnings.n ? "," : "");
    json_writer_init(&w, &r->warnings);
    jw_str(&w, text);
}

size_t report_bytes(const struct report *r)
{
    return r->arena.used_bytes + r->notifications.n + r->warnings.n;
}

static void write_table(struct json_writer *w, struct str key, const struct report_table *table)
{
    jw_key_array(w, key);
    for (const struct report_row *row = table->first; row; row = row->next) {
        jw_object(w);
        jw_kv(w, STR("name"), row->name);
        for (size_t side = 0; side < SIDES; side++) {
            const struct report_figures *f = &row->sides[side];
            if (!f->present)
                continue;
            jw_key_object(w, side_names[side]);
            jw_kv_u64(w, STR("count"), f->count);
            jw_key_array(w, STR("timeline"));
            for (size_t i = 0; i < REPORT_PERIODS; i++)
                jw_u64(w, f->timeline[i]);
            jw_array_end(w);
            jw_object_end(w);
        }
        jw_object_end(w);
    }
    jw_array_end(w);
}

static void write_elements(struct json_writer *w, struct str key, const struct buf *elements)
{
    jw_key_array(w, key);
    if (elements->n)
        jw_raw(w, buf_view(elements));
    jw_array_end(w);
}

void report_write(const struct report *r, struct buf *out)
{
    struct json_writer w;
    json_writer_init(&w, out);
    jw_object(&w);
    jw_time(&w, STR("start"), wire_time_from_ms(r->start_ms));
    jw_time(&w, STR("end"), wire_time_from_ms(r->end_ms));
    write_table(&w, STR("alerts"), &r->alerts);
    write_table(&w, STR("receivers"), &r->receivers);
    write_elements(&w, STR("notifications"), &r->notifications);
    jw_kv_bool(&w, STR("truncated"),
               r->notifications_count[SIDE_CURRENT] > REPORT_LISTED_MAX ||
                   r->notifications_count[SIDE_PROPOSED] > REPORT_LISTED_MAX);
    write_elements(&w, STR("warnings"), &r->warnings);
    jw_object_end(&w);
}
