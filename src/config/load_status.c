/* Keeps the result of the last configuration load of each component. */
#include "config/load_status.h"

#include "base/lock.h"
#include "base/mem.h"
#include "base/utf8.h"

#include <string.h>

struct load_status {
    struct metric_vec *successful;
    void (*changed)(void *arg, enum config_scope failing);
    void *arg;

    struct mutex lock; /* Protects the remaining fields, and is held while `changed` runs. */
    enum config_scope failing;
    wall_ms at[CONFIG_BOTH]; /* The arrays are indexed by component. */
    struct buf errors[CONFIG_BOTH];
};

static const struct metric_desc metrics[] = {
    METRIC_VEC(GAUGE, struct load_status, successful, "tocsin_config_load_successful",
               "1 if the component accepted its configuration at its last attempt to load it, "
               "otherwise 0.",
               "component"),
};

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

void load_status_set(struct load_status *status, enum config_scope component, wall_ms now,
                     const struct err *error)
{
    const struct str label =
        component == CONFIG_ALERTMANAGER ? STR("alertmanager") : STR("prometheus");
    gauge_set(metric_vec_gauge(status->successful, &label), error ? 0 : 1);

    mutex_lock(&status->lock);
    status->at[component] = now;
    status->failing = error ? status->failing | component : status->failing & ~component;
    buf_reset(&status->errors[component]);
    if (error)
        append_without_urls(&status->errors[component], err_text(error));
    status->changed(status->arg, status->failing);
    mutex_unlock(&status->lock);
}

struct load_result load_status_get(struct load_status *status, enum config_scope component,
                                   struct arena *arena)
{
    if (!status)
        return (struct load_result){ 0 };

    mutex_lock(&status->lock);
    const struct load_result result = { status->at[component],
                                        arena_str(arena, buf_view(&status->errors[component])) };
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

void load_error_add(struct err *all, enum config_scope component, struct str text)
{
    const struct str before = all->code == ERR_NONE ? STR("") : err_text(all);
    err_set(all, ERR_INVALID, "%.*s%s%s component: %.*s",
            STR_ARG(str_sub(before, 0, ERR_TEXT_MAX / 2)), before.n ? "\n" : "",
            config_scope_name(component), STR_ARG(text));
}
