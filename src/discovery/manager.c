/* Implements provider sharing and the rate limit on target updates. See manager_int.h for the
 * invariants. */
#include "discovery/manager_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "discovery/discovery_config_int.h"
#include "discovery/group_builder.h"

#include <string.h>

/* The initial delay between two updates. It grows by half with each update, up to settle_ms. */
#define PACE_MS_MIN 100

struct consumer {
    struct discovery_consumer spec; /* The configuration's owner is retained. */
    struct provider **providers;
    size_t providers_count;
    const struct target_group **statics;
    size_t statics_count;
    bool update_pending; /* The consumer has not yet received the latest changes. */
    bool updated_once;   /* The consumer has received at least one update. */
    mono_ms last;        /* Time of the last update. */
    int64_t pace_ms;     /* Minimum delay before the next update. */
    mono_ms hold; /* Until this time, updates wait for providers that have no result yet (M3). */
};

static void retain(const struct discovery_consumer *c)
{
    if (c->retain)
        c->retain(c->owner);
}

static void release(const struct discovery_consumer *c)
{
    if (c->release)
        c->release(c->owner);
}

void manager_init(struct manager *m, const struct mechanism_env *env, struct str purpose,
                  int64_t settle_ms)
{
    *m = (struct manager){ .env = *env, .purpose = purpose, .settle_ms = settle_ms };
}

/* ---- Comparing configurations ---- */
static struct provider *find_provider(struct manager *m, const struct discovery_walk *w)
{
    for (struct provider *p = m->providers; p; p = p->next)
        if (p->m->kind == w->kind && str_eq(p->m->config->base_dir, w->config->base_dir) &&
            mechanism_yaml_eq(p->m->config->written, w->config->written))
            return p;
    return NULL;
}

/* ---- Applying ---- */

static struct provider *add_provider(struct manager *m, const struct discovery_walk *w,
                                     const struct discovery_consumer *owner)
{
    struct provider *p = MEM_NEW(struct provider);
    p->m = mechanism_new(w->kind, w->config, &m->env, owner->name);
    p->owner = *owner;
    retain(owner);
    p->next = m->providers;
    m->providers = p;
    return p;
}

/* Returns false and logs an error if this build cannot use the HTTP client configuration. */
static bool can_run(const struct discovery_walk *w, struct str consumer)
{
    struct err err = { 0 };
    if (http_client_config_check_build(&w->config->http, &err))
        return true;
    log_error("Failed to create service discovery provider", LOG_ERR(&err),
              LOG_CSTR("type", w->kind->name), LOG_STR("config", consumer));
    return false;
}

static bool has_provider(const struct consumer *c, const struct provider *p)
{
    for (size_t i = 0; i < c->providers_count; i++)
        if (c->providers[i] == p)
            return true;
    return false;
}

/* Attaches a consumer to its providers and creates those that do not exist. Increments *failed for
 * each configuration that cannot run. */
static void subscribe(struct manager *m, struct consumer *c, double *failed)
{
    size_t n = 0;
    for (struct discovery_walk w = { 0 }; discovery_configs_next(c->spec.configs, &w);)
        n++;

    mem_free(c->providers);
    c->providers = mem_alloc_array(n, sizeof(struct provider *));
    c->providers_count = 0;

    for (struct discovery_walk w = { 0 }; discovery_configs_next(c->spec.configs, &w);) {
        if (!can_run(&w, c->spec.name)) {
            ++*failed;
            continue;
        }

        struct provider *p = find_provider(m, &w);
        if (!p)
            p = add_provider(m, &w, &c->spec);
        p->wanted = true;
        if (!has_provider(c, p))
            c->providers[c->providers_count++] = p;
    }
}

static void release_groups(const struct target_group **groups, size_t n)
{
    for (size_t i = 0; i < n; i++)
        target_group_release(groups[i]);
    mem_free(groups);
}

/* Rebuilds the groups of static_configs. An unchanged group keeps its pointer. */
static void make_statics(struct consumer *c)
{
    const struct discovery_configs *configs = c->spec.configs;
    const struct target_group **groups = mem_alloc_array(configs->statics_count, sizeof *groups);
    size_t n = 0;
    struct arena scratch;
    struct err err = { 0 };
    arena_init(&scratch, ARENA_NO_LIMIT);

    for (size_t i = 0; i < configs->statics_count; i++) {
        const struct static_config *s = &configs->statics[i];
        struct group_builder g;
        group_builder_init(&g, &scratch, arena_printf(&scratch, "%zu", i));
        label_put_list(&g.labels, &s->labels);
        for (size_t k = 0; k < s->targets.n; k++)
            label_put(group_builder_add_target(&g), "__address__", s->targets.v[k]);

        const struct target_group *made = group_builder_finish(&g, &err);
        if (!made) {
            log_error("Failed to create service discovery provider", LOG_ERR(&err),
                      LOG_CSTR("type", "static"), LOG_STR("config", c->spec.name));
            continue;
        }

        const struct target_group *before = n < c->statics_count ? c->statics[n] : NULL;
        if (before && target_group_eq(before, made)) {
            target_group_release(made);
            made = target_group_retain(before);
        }
        groups[n++] = made;
    }

    arena_deinit(&scratch);
    release_groups(c->statics, c->statics_count);
    c->statics = groups;
    c->statics_count = n;
}

static bool all_have_results(const struct consumer *c)
{
    for (size_t i = 0; i < c->providers_count; i++)
        if (!c->providers[i]->has_result)
            return false;
    return true;
}

static void free_consumer(struct manager *m, struct consumer *c)
{
    const struct str labels[] = { c->spec.name, m->purpose };
    metric_vec_remove(m->env.stats->discovered_targets, labels);
    metric_vec_remove(m->env.stats->last_update, labels);
    release_groups(c->statics, c->statics_count);
    mem_free(c->providers);
    release(&c->spec);
    mem_free(c);
}

/* Removes the named consumer from the old list and returns it, or allocates a new one. */
static struct consumer *detach_or_create_consumer(struct manager *m, struct str name)
{
    for (size_t i = 0; i < m->consumers_count; i++)
        if (m->consumers[i] && str_eq(m->consumers[i]->spec.name, name)) {
            struct consumer *c = m->consumers[i];
            m->consumers[i] = NULL;
            return c;
        }
    return MEM_NEW(struct consumer);
}

void manager_apply(struct manager *m, mono_ms now, const struct discovery_consumer *consumers,
                   size_t n)
{
    struct consumer **next = mem_alloc_array(n, sizeof(struct consumer *));
    double failed = 0;
    for (struct provider *p = m->providers; p; p = p->next)
        p->wanted = false;

    for (size_t i = 0; i < n; i++) {
        struct consumer *c = next[i] = detach_or_create_consumer(m, consumers[i].name);
        struct discovery_consumer before = c->spec;
        retain(&consumers[i]);
        c->spec = consumers[i];
        release(&before);

        subscribe(m, c, &failed);
        make_statics(c);
        c->update_pending = true;
        c->pace_ms = 0;
        c->hold = c->updated_once ? mono_add(now, m->settle_ms) : now;
    }

    for (size_t i = 0; i < m->consumers_count; i++)
        if (m->consumers[i])
            free_consumer(m, m->consumers[i]);

    mem_free(m->consumers);
    m->consumers = next;
    m->consumers_count = n;
    gauge_set(metric_vec_gauge(m->env.stats->failed_configs, &m->purpose), failed);
}

void manager_free_provider(struct manager *m, struct provider *p)
{
    struct provider **at = &m->providers;
    while (*at != p)
        at = &(*at)->next;
    *at = p->next;
    mechanism_free(p->m);
    release(&p->owner);
    mem_free(p);
}

void manager_deinit(struct manager *m)
{
    ASSERT(!m->providers);
    for (size_t i = 0; i < m->consumers_count; i++)
        free_consumer(m, m->consumers[i]);
    mem_free(m->consumers);
}

/* ---- Sending updates ---- */
static mono_ms update_due_at(const struct consumer *c)
{
    if (!c->update_pending)
        return MONO_NEVER;
    mono_ms paced = mono_add(c->last, c->pace_ms);
    return mono_before(paced, c->hold) && !all_have_results(c) ? c->hold : paced;
}

void manager_provider_updated(struct manager *m, struct provider *p, mono_ms now)
{
    if (p->m->received) {
        counter_add_shared(metric_vec_counter(m->env.stats->received_updates, &m->purpose), 1);
        p->has_result = p->has_result || !p->m->partial;
    }

    for (size_t i = 0; p->m->changed && i < m->consumers_count; i++) {
        struct consumer *c = m->consumers[i];
        if (!has_provider(c, p))
            continue;
        c->update_pending = true;
        if (mono_before(now, update_due_at(c)))
            counter_add_shared(metric_vec_counter(m->env.stats->delayed_updates, &m->purpose), 1);
    }

    p->m->changed = p->m->received = false;
}

mono_ms manager_deadline(const struct manager *m)
{
    mono_ms first = MONO_NEVER;
    for (size_t i = 0; i < m->consumers_count; i++)
        first = mono_min(first, update_due_at(m->consumers[i]));
    return first;
}

/* Returns a new set with the static groups and the groups of all the consumer's providers. */
static const struct target_set *build_target_set(const struct consumer *c)
{
    size_t n = c->statics_count;
    for (size_t i = 0; i < c->providers_count; i++)
        n += c->providers[i]->m->groups.count;

    const struct target_group **groups = mem_alloc_array(n, sizeof *groups), *g;
    size_t at = c->statics_count;
    if (at)
        memcpy(groups, c->statics, at * sizeof *groups);
    for (size_t i = 0; i < c->providers_count; i++)
        for (size_t k = 0; (g = map_next(&c->providers[i]->m->groups, &k)) != NULL;)
            groups[at++] = g;

    const struct target_set *s = target_set_new(groups, n);
    mem_free(groups);
    return s;
}

void manager_send_updates(struct manager *m, mono_ms now, double wall_s,
                          void (*updated)(void *arg, struct str consumer,
                                          const struct target_set *set),
                          void *arg)
{
    for (size_t i = 0; i < m->consumers_count; i++) {
        struct consumer *c = m->consumers[i];
        if (mono_before(now, update_due_at(c)))
            continue;

        bool quiet = c->pace_ms == 0 || now.ms - c->last.ms > m->settle_ms;
        int64_t pace = quiet ? PACE_MS_MIN : c->pace_ms + c->pace_ms / 2;
        c->pace_ms = pace < m->settle_ms ? pace : m->settle_ms;
        c->last = now;
        c->update_pending = false;
        c->updated_once = true;

        const struct target_set *s = build_target_set(c);
        const struct str labels[] = { c->spec.name, m->purpose };
        gauge_set(metric_vec_gauge(m->env.stats->discovered_targets, labels),
                  (double)target_set_targets(s));
        gauge_set(metric_vec_gauge(m->env.stats->last_update, labels), wall_s);
        counter_add_shared(metric_vec_counter(m->env.stats->updates, &m->purpose), 1);

        updated(arg, c->spec.name, s);
    }
}
