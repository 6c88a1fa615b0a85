/* Keeps the result of the last load of each part of the configuration. */
#include "config/load_status.h"

#include "base/lock.h"
#include "base/mem.h"
#include "base/utf8.h"

#include <string.h>

static const struct {
    const char *name, *noun, *label;
    enum config_scope component; /* The component whose reload fails with this part, if any. */
} parts[LOAD_PARTS] = {
    [LOAD_PART_ALERTMANAGER] = { "Alertmanager", "component", "alertmanager", CONFIG_ALERTMANAGER },
    [LOAD_PART_PROMETHEUS] = { "Prometheus", "component", "prometheus", CONFIG_PROMETHEUS },
    [LOAD_PART_EXTENSIONS] = { "Extensions", "file", "extensions", CONFIG_NEITHER },
    [LOAD_PART_ACCESS] = { "Access", "file", "access", CONFIG_NEITHER },
};

struct load_status {
    struct metric_vec *successful;
    void (*changed)(void *arg, enum config_scope failing);
    void *arg;

    struct mutex lock; /* Protects the remaining fields, and is held while `changed` runs. */
    enum config_scope failing;
    wall_ms at[LOAD_PARTS];
    struct buf errors[LOAD_PARTS];
};

static const struct metric_desc metrics[] = {
    METRIC_VEC(GAUGE, struct load_status, successful, "tocsin_config_load_successful",
               "1 if the component accepted its configuration at its last attempt to load it, "
               "otherwise 0.",
               "component"),
};

enum load_part load_part_of(enum config_scope component)
{
    return component == CONFIG_ALERTMANAGER ? LOAD_PART_ALERTMANAGER : LOAD_PART_PROMETHEUS;
}

const char *load_part_name(enum load_part part)
{
    return parts[part].name;
}

struct load_status *load_status_new(struct metric_registry *registry,
                                    void (*changed)(void *arg, enum config_scope failing),
                                    void *arg)
{
    struct load_status *status = MEM_NEW(struct load_status);
    status->changed = changed;
    status->arg = arg;
    mutex_init(&status->lock);
    metric_stats_init(metrics, ARRAY_LEN(metrics), status);
    metric_registry_add(registry, metrics, ARRAY_LEN(metrics), status, NULL, NULL);
    return status;
}

void load_status_free(struct load_status *status)
{
    for (size_t i = 0; i < ARRAY_LEN(status->errors); i++)
        buf_deinit(&status->errors[i]);
    metric_stats_deinit(metrics, ARRAY_LEN(metrics), status);
    mutex_deinit(&status->lock);
    mem_free(status);
}

/* An invalid URL may contain spaces, so everything up to the closing quote is removed. */
static void append_without_urls(struct buf *out, struct str text)
{
    for (;;) {
        size_t at = str_find(text, STR("://"));
        if (at == STR_NPOS)
            break;

        utf8_append_valid(out, str_sub(text, 0, at));
        buf_c(out, "://<hidden>");
        while (at < text.n && !strchr("\"`\n", text.p[at]))
            at++;
        text = str_from(text, at);
    }
    utf8_append_valid(out, text);
}

void load_status_set(struct load_status *status, enum load_part part, wall_ms now,
                     const struct err *error)
{
    const struct str label = str_c(parts[part].label);
    const enum config_scope component = parts[part].component;
    gauge_set(metric_vec_gauge(status->successful, &label), error ? 0 : 1);

    mutex_lock(&status->lock);
    status->at[part] = now;
    status->failing = error ? status->failing | component : status->failing & ~component;
    buf_reset(&status->errors[part]);
    if (error)
        append_without_urls(&status->errors[part], err_text(error));
    if (component != CONFIG_NEITHER)
        status->changed(status->arg, status->failing);
    mutex_unlock(&status->lock);
}

struct load_result load_status_get(struct load_status *status, enum load_part part,
                                   struct arena *arena)
{
    if (!status)
        return (struct load_result){ 0 };

    mutex_lock(&status->lock);
    const struct load_result result = { status->at[part],
                                        arena_str(arena, buf_view(&status->errors[part])) };
    mutex_unlock(&status->lock);
    return result;
}

enum config_scope load_status_failing(struct load_status *status)
{
    mutex_lock(&status->lock);
    const enum config_scope failing = status->failing;
    mutex_unlock(&status->lock);
    return failing;
}

void load_error_add(struct err *all, enum load_part part, struct str text)
{
    const struct str before = all->code == ERR_NONE ? STR("") : err_text(all);
    err_set(all, ERR_INVALID, "%.*s%s%s %s: %.*s", STR_ARG(str_sub(before, 0, ERR_TEXT_MAX / 2)),
            before.n ? "\n" : "", parts[part].name, parts[part].noun, STR_ARG(text));
}
