/* The response of GET /api/v2/tocsin/labels, which counts the selected alerts by label. It has the
 * most frequent values of the most frequent names, and the number of the others. */
#include "api/alertmanager/summary_int.h"

#define NAMES_MAX  48
#define VALUES_MAX 8

/* A longer name or value is counted but not listed. A part of it would be useless as a filter. */
#define TEXT_BYTES_MAX 256

/* The alerts that have a label name, or one of its values. */
struct label_count {
    struct str text;
    size_t alerts, critical, warning;
    struct map values; /* For a name: the struct label_count of each value. */
};

static struct label_count *count_alert(struct map *counts, struct arena *arena, struct str text,
                                       enum severity severity)
{
    struct label_count *count = map_get(counts, text);
    if (!count) {
        count = ARENA_NEW(arena, struct label_count);
        count->text = text;
        map_put(counts, text, count);
    }
    count->alerts++;
    if (severity <= SEVERITY_ERROR)
        count->critical++;
    else if (severity == SEVERITY_WARNING)
        count->warning++;
    return count;
}

static bool precedes(const struct label_count *x, const struct label_count *y)
{
    if (x->alerts != y->alerts)
        return x->alerts > y->alerts;
    if (x->values.count != y->values.count)
        return x->values.count < y->values.count;
    if (x->critical != y->critical)
        return x->critical > y->critical;
    return str_cmp(x->text, y->text) < 0;
}

/* Finds the most frequent entries of the map, in that order, and returns their number. */
static size_t find_first(const struct map *counts, const struct label_count **first, size_t limit)
{
    size_t found = 0, cursor = 0;
    for (const struct label_count *count; (count = map_next(counts, &cursor)) != NULL;) {
        if (found < limit)
            found++;
        else if (!precedes(count, first[limit - 1]))
            continue;
        size_t at = found - 1;
        for (; at > 0 && precedes(count, first[at - 1]); at--)
            first[at] = first[at - 1];
        first[at] = count;
    }
    return found;
}

static void write_label(struct json_writer *w, const struct label_count *name)
{
    const struct label_count *values[VALUES_MAX];
    const size_t values_count = find_first(&name->values, values, VALUES_MAX);
    jw_object(w);
    jw_kv(w, STR("name"), name->text);
    jw_kv_u64(w, STR("count"), name->alerts);
    jw_kv_u64(w, STR("valuesTotal"), name->values.count);
    jw_key_array(w, STR("values"));
    for (size_t i = 0; i < values_count; i++) {
        if (values[i]->text.n > TEXT_BYTES_MAX)
            continue;
        jw_object(w);
        jw_kv(w, STR("value"), values[i]->text);
        jw_kv_u64(w, STR("count"), values[i]->alerts);
        jw_kv_u64(w, STR("critical"), values[i]->critical);
        jw_kv_u64(w, STR("warning"), values[i]->warning);
        jw_object_end(w);
    }
    jw_array_end(w);
    jw_object_end(w);
}

void summary_write_labels(struct listing *listing, const struct summary_group *group)
{
    struct map counts = { 0 };
    for (size_t i = 0; i < group->alerts_count && !api_cancelled(listing->call); i++) {
        const struct alert *alert = summary_visit(listing, group, i);
        const enum severity severity = summary_severity_of(alert);
        struct alert_walk walk = alert_walk_labels(alert);
        struct label label;
        while (alert_walk_next(&walk, &label)) {
            struct label_count *name = count_alert(&counts, listing->arena, label.name, severity);
            count_alert(&name->values, listing->arena, label.value, severity);
        }
    }

    struct json_writer *w = &listing->json;
    const struct label_count *names[NAMES_MAX];
    const size_t names_count = find_first(&counts, names, NAMES_MAX);
    jw_kv_u64(w, STR("count"), group->alerts_count);
    jw_kv_u64(w, STR("labelsTotal"), counts.count);
    jw_key_array(w, STR("labels"));
    for (size_t i = 0; i < names_count && !api_cancelled(listing->call); i++)
        if (names[i]->text.n <= TEXT_BYTES_MAX)
            write_label(w, names[i]);
    jw_array_end(w);

    size_t cursor = 0;
    for (struct label_count *name; (name = map_next(&counts, &cursor)) != NULL;)
        map_deinit(&name->values);
    map_deinit(&counts);
}
