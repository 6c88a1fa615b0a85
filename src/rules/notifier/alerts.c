/* Relabels alerts and encodes them as JSON for version 2 of the Alertmanager API. */
#include "rules/notifier/notifier.h"

#include "base/json/writer.h"
#include "base/mem.h"

static struct labels with_external(struct arena *arena, struct labels labels,
                                   struct labels external)
{
    size_t n = 0;
    if (external.n == 0)
        return labels;

    struct label *v = arena_alloc_array(arena, labels.n + external.n, sizeof *v);
    for (size_t i = 0; i < external.n; i++)
        v[n++] = external.v[i];
    for (size_t i = 0; i < labels.n; i++)
        v[n++] = labels.v[i];

    /* The alert's own labels come last, so they override the external labels. */
    return labels_normalize(v, n);
}

size_t notifier_relabel(const struct relabel_rule *rules, size_t rules_count,
                        struct labels external, struct arena *arena,
                        const struct alert_spec *alerts, size_t n, struct alert_spec *out)
{
    size_t kept = 0;
    for (size_t i = 0; i < n; i++) {
        out[kept] = alerts[i];
        if (relabel_apply(rules, rules_count, with_external(arena, alerts[i].labels, external),
                          arena, &out[kept].labels))
            kept++;
    }
    return kept;
}

/* ---- Encoding ---- */

static void write_time(struct json_writer *writer, struct str key, struct wire_time t)
{
    struct buf b = { 0 };
    rfc3339_write_ms(&b, t);
    jw_kv(writer, key, buf_view(&b));
    buf_deinit(&b);
}

struct notifier_alert *notifier_alert_new(const struct alert_spec *alert)
{
    struct buf b = { 0 };
    struct json_writer writer;
    json_writer_init(&writer, &b);

    jw_object(&writer);
    if (alert->annotations.n) {
        jw_key(&writer, STR("annotations"));
        labels_write_json(&writer, alert->annotations);
    }
    write_time(&writer, STR("endsAt"), alert->ends_at);
    write_time(&writer, STR("startsAt"), alert->starts_at);
    if (alert->generator_url.n)
        jw_kv(&writer, STR("generatorURL"), alert->generator_url);
    jw_key(&writer, STR("labels"));
    labels_write_json(&writer, alert->labels);
    jw_object_end(&writer);

    struct notifier_alert *encoded = mem_alloc(sizeof *encoded + b.n);
    encoded->refs = 1;
    encoded->n = b.n;
    memcpy(encoded->p, b.p, b.n);
    buf_deinit(&b);
    return encoded;
}

void notifier_alert_release(struct notifier_alert *encoded)
{
    ASSERT(encoded->refs > 0);
    encoded->refs--;
    if (encoded->refs == 0)
        mem_free(encoded);
}
