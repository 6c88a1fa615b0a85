/* Relabels alerts and encodes them as JSON for version 2 of the Alertmanager API. */
#include "rules/notifier/notifier.h"

#include "base/json/writer.h"
#include "base/mem.h"

static struct labels with_external(struct arena *a, struct labels ls, struct labels external)
{
    size_t n = 0;
    if (external.n == 0)
        return ls;

    struct label *v = arena_alloc_array(a, ls.n + external.n, sizeof *v);
    for (size_t i = 0; i < external.n; i++)
        v[n++] = external.v[i];
    for (size_t i = 0; i < ls.n; i++)
        v[n++] = ls.v[i];

    /* The alert's own labels come last, so they override the external labels. */
    return labels_normalize(v, n);
}

size_t notifier_relabel(const struct relabel_rule *rules, size_t rules_count,
                        struct labels external, struct arena *a, const struct alert_spec *alerts,
                        size_t n, struct alert_spec *out)
{
    size_t kept = 0;
    for (size_t i = 0; i < n; i++) {
        out[kept] = alerts[i];
        if (relabel_apply(rules, rules_count, with_external(a, alerts[i].labels, external), a,
                          &out[kept].labels))
            kept++;
    }
    return kept;
}

/* ---- Encoding ---- */

static void write_time(struct json_writer *w, struct str key, struct wire_time t)
{
    struct buf b = { 0 };
    rfc3339_write_ms(&b, t);
    jw_kv(w, key, buf_view(&b));
    buf_deinit(&b);
}

struct notifier_alert *notifier_alert_new(const struct alert_spec *alert)
{
    struct buf b = { 0 };
    struct json_writer w;
    json_writer_init(&w, &b);

    jw_object(&w);
    if (alert->annotations.n) {
        jw_key(&w, STR("annotations"));
        labels_write_json(&w, alert->annotations);
    }
    write_time(&w, STR("endsAt"), alert->ends_at);
    write_time(&w, STR("startsAt"), alert->starts_at);
    if (alert->generator_url.n)
        jw_kv(&w, STR("generatorURL"), alert->generator_url);
    jw_key(&w, STR("labels"));
    labels_write_json(&w, alert->labels);
    jw_object_end(&w);

    struct notifier_alert *t = mem_alloc(sizeof *t + b.n);
    t->refs = 1;
    t->n = b.n;
    memcpy(t->p, b.p, b.n);
    buf_deinit(&b);
    return t;
}

void notifier_alert_release(struct notifier_alert *t)
{
    ASSERT(t->refs > 0);
    if (--t->refs == 0)
        mem_free(t);
}
