/* Implements provider sharing and the rate limit on target updates. See manager_int.h for the
 * invariants. */
#include "discovery/manager_int.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "discovery/discovery_config_int.h"
#include "discovery/group_builder.h"

#include <string.h>

/* The initial delay between two updates. It grows by half with each update, up to settle_ms. */
#define PACE_MS_MIN 100

struct consumer {
    struct discovery_consumer spec; /* The configuration's owner is retained. */
    struct provider **providers;
    size_t providers_count;
    bool lacks_provider; /* One of its configurations cannot run. */
    const struct target_group **statics;
    size_t statics_count;
    bool update_pending;    /* The consumer has not yet received the latest changes. */
    bool updated_once;      /* The consumer has received at least one update. */
    mono_ms last_update_at; /* Time of the last update. */
    int64_t pace_ms;        /* Minimum delay before the next update. */
    mono_ms
        hold_until; /* Until this time, updates wait for providers that have no result yet (M3). */
};

static void retain_owner(const struct discovery_consumer *spec)
{
    if (spec->retain)
        spec->retain(spec->owner);
}

static void release_owner(const struct discovery_consumer *spec)
{
    if (spec->release)
        spec->release(spec->owner);
}

void manager_init(struct manager *manager, const struct mechanism_env *env, struct str purpose,
                  int64_t settle_ms)
{
    *manager = (struct manager){ .env = *env, .purpose = purpose, .settle_ms = settle_ms };
}

/* ---- Comparing configurations ---- */

static struct provider *find_provider(struct manager *manager, const struct discovery_walk *walk)
{
    for (struct provider *provider = manager->providers; provider; provider = provider->next)
        if (provider->mechanism->kind == walk->kind &&
            str_eq(provider->mechanism->config->base_dir, walk->config->base_dir) &&
            mechanism_yaml_eq(provider->mechanism->config->written, walk->config->written))
            return provider;
    return NULL;
}

/* ---- Applying ---- */

static struct provider *add_provider(struct manager *manager, const struct discovery_walk *walk,
                                     const struct discovery_consumer *owner)
{
    struct provider *provider = MEM_NEW(struct provider);
    provider->mechanism = mechanism_new(walk->kind, walk->config, &manager->env, owner->name);
    provider->owner = *owner;
    retain_owner(owner);
    provider->next = manager->providers;
    manager->providers = provider;
    return provider;
}

/* Returns false and logs an error if this build cannot use the HTTP client configuration. */
static bool can_run(const struct discovery_walk *walk, struct str consumer)
{
    struct err err = { 0 };
    if (http_client_config_check_build(&walk->config->http, &err))
        return true;
    log_error("Failed to create service discovery provider", LOG_ERR(&err),
              LOG_CSTR("type", walk->kind->name), LOG_STR("config", consumer));
    return false;
}

static bool has_provider(const struct consumer *consumer, const struct provider *provider)
{
    for (size_t i = 0; i < consumer->providers_count; i++)
        if (consumer->providers[i] == provider)
            return true;
    return false;
}

/* Attaches a consumer to its providers and creates those that do not exist. Increments *failed for
 * each configuration that cannot run. */
static void subscribe(struct manager *manager, struct consumer *consumer, double *failed)
{
    size_t n = 0;
    for (struct discovery_walk walk = { 0 }; discovery_configs_next(consumer->spec.configs, &walk);)
        n++;

    mem_free(consumer->providers);
    consumer->providers = mem_alloc_array(n, sizeof(struct provider *));
    consumer->providers_count = 0;
    consumer->lacks_provider = false;

    for (struct discovery_walk walk = { 0 };
         discovery_configs_next(consumer->spec.configs, &walk);) {
        if (!can_run(&walk, consumer->spec.name)) {
            ++*failed;
            consumer->lacks_provider = true;
            continue;
        }

        struct provider *provider = find_provider(manager, &walk);
        if (!provider)
            provider = add_provider(manager, &walk, &consumer->spec);
        provider->wanted = true;
        if (!has_provider(consumer, provider))
            consumer->providers[consumer->providers_count++] = provider;
    }
}

static void release_groups(const struct target_group **groups, size_t n)
{
    for (size_t i = 0; i < n; i++)
        target_group_release(groups[i]);
    mem_free(groups);
}

/* Rebuilds the groups of static_configs. An unchanged group keeps its pointer. */
static void make_statics(struct consumer *consumer)
{
    const struct discovery_configs *configs = consumer->spec.configs;
    const struct target_group **groups = mem_alloc_array(configs->statics_count, sizeof *groups);
    size_t n = 0;
    struct arena scratch;
    struct err err = { 0 };
    arena_init(&scratch, ARENA_NO_LIMIT);

    for (size_t i = 0; i < configs->statics_count; i++) {
        const struct static_config *config = &configs->statics[i];
        struct group_builder builder;
        group_builder_init(&builder, &scratch, arena_printf(&scratch, "%zu", i));
        sd_label_put_list(&builder.labels, &config->labels);
        for (size_t k = 0; k < config->targets.n; k++)
            sd_label_put(group_builder_add_target(&builder), "__address__", config->targets.v[k]);

        const struct target_group *group = group_builder_finish(&builder, &err);
        if (!group) {
            log_error("Failed to create service discovery provider", LOG_ERR(&err),
                      LOG_CSTR("type", "static"), LOG_STR("config", consumer->spec.name));
            continue;
        }

        const struct target_group *before =
            n < consumer->statics_count ? consumer->statics[n] : NULL;
        if (before && target_group_eq(before, group)) {
            target_group_release(group);
            group = target_group_retain(before);
        }
        groups[n++] = group;
    }

    arena_deinit(&scratch);
    release_groups(consumer->statics, consumer->statics_count);
    consumer->statics = groups;
    consumer->statics_count = n;
}

static bool all_have_results(const struct consumer *consumer)
{
    for (size_t i = 0; i < consumer->providers_count; i++)
        if (!consumer->providers[i]->has_result)
            return false;
    return true;
}

static void free_consumer(struct manager *manager, struct consumer *consumer)
{
    const struct str labels[] = { consumer->spec.name, manager->purpose };
    metric_vec_remove(manager->env.stats->discovered_targets, labels);
    metric_vec_remove(manager->env.stats->last_update, labels);
    release_groups(consumer->statics, consumer->statics_count);
    mem_free(consumer->providers);
    release_owner(&consumer->spec);
    mem_free(consumer);
}

/* Removes the named consumer from the old list and returns it, or allocates a new one. */
static struct consumer *detach_or_create_consumer(struct manager *manager, struct str name)
{
    for (size_t i = 0; i < manager->consumers_count; i++)
        if (manager->consumers[i] && str_eq(manager->consumers[i]->spec.name, name)) {
            struct consumer *consumer = manager->consumers[i];
            manager->consumers[i] = NULL;
            return consumer;
        }
    return MEM_NEW(struct consumer);
}

void manager_apply(struct manager *manager, mono_ms now, const struct discovery_consumer *consumers,
                   size_t n)
{
    struct consumer **next = mem_alloc_array(n, sizeof(struct consumer *));
    double failed = 0;
    for (struct provider *provider = manager->providers; provider; provider = provider->next)
        provider->wanted = false;

    for (size_t i = 0; i < n; i++) {
        struct consumer *consumer = detach_or_create_consumer(manager, consumers[i].name);
        next[i] = consumer;
        struct discovery_consumer before = consumer->spec;
        retain_owner(&consumers[i]);
        consumer->spec = consumers[i];
        release_owner(&before);

        subscribe(manager, consumer, &failed);
        make_statics(consumer);
        consumer->update_pending = true;
        consumer->pace_ms = 0;
        /* A new consumer has no targets to lose, so it does not wait for its providers (M3). */
        consumer->hold_until = consumer->updated_once ? mono_add(now, manager->settle_ms) : now;
    }

    for (size_t i = 0; i < manager->consumers_count; i++)
        if (manager->consumers[i])
            free_consumer(manager, manager->consumers[i]);

    mem_free(manager->consumers);
    manager->consumers = next;
    manager->consumers_count = n;
    gauge_set(metric_vec_gauge(manager->env.stats->failed_configs, &manager->purpose), failed);
}

void manager_free_provider(struct manager *manager, struct provider *p)
{
    struct provider **at = &manager->providers;
    while (*at != p)
        at = &(*at)->next;
    *at = p->next;
    mechanism_free(p->mechanism);
    release_owner(&p->owner);
    mem_free(p);
}

void manager_deinit(struct manager *manager)
{
    ASSERT(!manager->providers);
    for (size_t i = 0; i < manager->consumers_count; i++)
        free_consumer(manager, manager->consumers[i]);
    mem_free(manager->consumers);
}

/* ---- Sending updates ---- */

/* Returns when the consumer's pending update may be sent: after the rate limit, and not before
 * hold_until while one of its providers has no result yet (M3). */
static mono_ms update_due_at(const struct consumer *consumer)
{
    if (!consumer->update_pending)
        return MONO_NEVER;
    mono_ms paced = mono_add(consumer->last_update_at, consumer->pace_ms);
    return mono_before(paced, consumer->hold_until) && !all_have_results(consumer)
               ? consumer->hold_until
               : paced;
}

void manager_provider_updated(struct manager *manager, struct provider *provider, mono_ms now)
{
    if (provider->mechanism->received) {
        counter_add_shared(
            metric_vec_counter(manager->env.stats->received_updates, &manager->purpose), 1);
        provider->has_result = provider->has_result || !provider->mechanism->partial;
    }

    /* Consumers also learn of a first complete result that has changed no group. */
    const bool completes = !provider->is_complete && provider->mechanism->received &&
                           provider->has_result && !provider->mechanism->lacks_source;
    provider->is_complete |= completes;
    const bool has_update = provider->mechanism->changed || completes;

    for (size_t i = 0; has_update && i < manager->consumers_count; i++) {
        struct consumer *consumer = manager->consumers[i];
        if (!has_provider(consumer, provider))
            continue;
        consumer->update_pending = true;
        if (mono_before(now, update_due_at(consumer)))
            counter_add_shared(
                metric_vec_counter(manager->env.stats->delayed_updates, &manager->purpose), 1);
    }

    provider->mechanism->changed = false;
    provider->mechanism->received = false;
}

mono_ms manager_deadline(const struct manager *manager)
{
    mono_ms first = MONO_NEVER;
    for (size_t i = 0; i < manager->consumers_count; i++)
        first = mono_min(first, update_due_at(manager->consumers[i]));
    return first;
}

/* Returns a new set with the static groups and the groups of all the consumer's providers. */
static const struct target_set *build_target_set(const struct consumer *consumer)
{
    size_t n = consumer->statics_count;
    for (size_t i = 0; i < consumer->providers_count; i++)
        n += consumer->providers[i]->mechanism->groups.count;

    const struct target_group **groups = mem_alloc_array(n, sizeof *groups), *group;
    size_t count = consumer->statics_count;
    if (count)
        memcpy(groups, consumer->statics, count * sizeof *groups);
    for (size_t i = 0; i < consumer->providers_count; i++)
        for (size_t k = 0;
             (group = map_next(&consumer->providers[i]->mechanism->groups, &k)) != NULL;)
            groups[count++] = group;

    struct target_set *set = target_set_new(groups, n);
    set->is_complete = !consumer->lacks_provider;
    for (size_t i = 0; i < consumer->providers_count; i++)
        set->is_complete &= consumer->providers[i]->is_complete;
    mem_free(groups);
    return set;
}

void manager_send_updates(struct manager *manager, mono_ms now, double wall_s,
                          void (*updated)(void *arg, struct str name, const struct target_set *set),
                          void *arg)
{
    for (size_t i = 0; i < manager->consumers_count; i++) {
        struct consumer *consumer = manager->consumers[i];
        if (mono_before(now, update_due_at(consumer)))
            continue;

        /* The delay grows while changes keep coming, and starts again after a quiet period. */
        bool quiet =
            consumer->pace_ms == 0 || now.ms - consumer->last_update_at.ms > manager->settle_ms;
        int64_t pace = quiet ? PACE_MS_MIN : consumer->pace_ms + consumer->pace_ms / 2;
        consumer->pace_ms = min_i64(pace, manager->settle_ms);
        consumer->last_update_at = now;
        consumer->update_pending = false;
        consumer->updated_once = true;

        const struct target_set *targets = build_target_set(consumer);
        const struct str labels[] = { consumer->spec.name, manager->purpose };
        gauge_set(metric_vec_gauge(manager->env.stats->discovered_targets, labels),
                  (double)target_set_targets(targets));
        gauge_set(metric_vec_gauge(manager->env.stats->last_update, labels), wall_s);
        counter_add_shared(metric_vec_counter(manager->env.stats->updates, &manager->purpose), 1);

        updated(arg, consumer->spec.name, targets);
    }
}
