/* Relabels and routes batches of alerts from the rule engine.
 *
 * A batch is relabeled with the active configuration on the thread that evaluated the rule. One
 * copy goes to the Alertmanager component, through the process's alerting link. Another goes
 * through a mailbox to the notifier thread, which sends it to other Alertmanagers.
 *
 * At most INBOX_MAX batches wait in the mailbox. A further batch is dropped with a warning, and the
 * rules resend its alerts later. */
#include "server/services/alert_delivery.h"

#include "base/crypto/hash.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/version.h"
#include "config/prometheus/prometheus_config.h"
#include "io/net/tls.h"
#include "io/os/fs_posix.h"
#include "io/os/loop_thread.h"
#include "io/os/mailbox.h"
#include "rules/notifier/notifier_io.h"
#include "server/services/own_address.h"

#define INBOX_MAX 10000

struct alert_delivery {
    struct alert_delivery_options options;
    struct alert_sink sink;
    struct loop *loop;
    struct loop_thread thread;
    struct mailbox *inbox;
    struct notifier_io *io;
    atomic_bool full; /* The warning about a full mailbox has been logged. */

    struct mutex lock;                      /* Protects the four following fields. Rank 9. */
    const struct config *config;            /* The active configuration. */
    const struct alertmanager_config *self; /* In `config`; see find_self(). May be NULL. */
    struct notifier_targets targets;
    struct arena targets_arena;

    struct reload_commit *commit;
    struct loop_call apply_call;
};

/* A batch in transit, which owns all of its data. */
struct batch {
    struct mailbox_message envelope;
    struct arena arena;
    struct alert_spec *alerts;
    size_t n;
};

static void batch_free(struct batch *batch)
{
    arena_deinit(&batch->arena);
    mem_free(batch);
}

static struct batch *batch_new(const struct alert_spec *alerts, size_t n)
{
    struct batch *batch = MEM_NEW(struct batch);
    arena_init(&batch->arena, ARENA_NO_LIMIT);
    batch->alerts = arena_alloc_array(&batch->arena, n, sizeof *batch->alerts);
    batch->n = n;
    for (size_t i = 0; i < n; i++) {
        batch->alerts[i] = alerts[i];
        batch->alerts[i].labels = labels_copy(&batch->arena, alerts[i].labels);
        batch->alerts[i].annotations = labels_copy(&batch->arena, alerts[i].annotations);
        batch->alerts[i].generator_url = arena_str(&batch->arena, alerts[i].generator_url);
    }
    return batch;
}

/* ---- delivery to other Alertmanagers ---- */

static void deliver_batch(void *arg, struct mailbox_message *m)
{
    struct alert_delivery *delivery = arg;
    struct batch *batch = container_of(m, struct batch, envelope);
    notifier_io_send(delivery->io, batch->alerts, batch->n);
    batch_free(batch);
}

static void post_to_notifier(struct alert_delivery *delivery, const struct alert_spec *alerts,
                             size_t n)
{
    struct batch *batch = batch_new(alerts, n);
    if (mailbox_post(delivery->inbox, &batch->envelope)) {
        atomic_store(&delivery->full, false);
        return;
    }
    batch_free(batch);
    if (!atomic_exchange(&delivery->full, true))
        log_warn("Alertmanager notifier queue is full, dropping alerts", LOG_INT("count", n));
}

/* ---- the sink ---- */

/* Truncates a time to milliseconds, the precision that it has on the wire. */
static struct wire_time truncate_to_ms(struct wire_time t)
{
    return (struct wire_time){ t.s, t.ns / 1000000 * 1000000 };
}

/* Removes the labels that --query.replica-label names, so that all replicas produce the same alert.
 * A label of that name which the rule produced itself, in rule_labels, distinguishes alerts and
 * is kept.
 */
static struct labels drop_replica_labels(struct arena *a, struct labels labels,
                                         struct labels rule_labels, const struct str_list *names)
{
    if (names->n == 0)
        return labels;

    struct label *kept = arena_alloc_array(a, labels.n, sizeof *kept);
    size_t n = 0;
    for (size_t i = 0; i < labels.n; i++)
        if (!str_list_has(names, labels.v[i].name) || labels_has(rule_labels, labels.v[i].name))
            kept[n++] = labels.v[i];
    return (struct labels){ kept, n };
}

size_t alert_delivery_relabel(const struct str_list *replica_labels, const struct config *config,
                              struct arena *a, const struct alert_spec *alerts, size_t n,
                              struct alert_spec *relabeled)
{
    const struct alerting_config *alerting = &config->prometheus->alerting;
    size_t kept = 0;
    for (size_t i = 0; i < n; i++) {
        struct alert_spec *out = &relabeled[kept];
        if (!notifier_relabel(alerting->alert_relabel, alerting->alert_relabel_count,
                              config->external_labels, a, &alerts[i], 1, out))
            continue;
        out->labels = drop_replica_labels(a, out->labels, alerts[i].labels, replica_labels);
        out->starts_at = truncate_to_ms(out->starts_at);
        out->ends_at = truncate_to_ms(out->ends_at);
        kept++;
    }
    return kept;
}

static bool names_this_server(const struct alert_delivery_options *options,
                              const struct alertmanager_config *entry)
{
    if (entry->relabel_count) /* These rules may replace or drop the addresses. */
        return false;

    for (size_t i = 0; i < entry->discovery.statics_count; i++) {
        const struct str_list *targets = &entry->discovery.statics[i].targets;
        for (size_t k = 0; k < targets->n; k++)
            if (own_address_matches(targets->v[k], options->listen_addresses, options->hostname))
                return true;
    }
    return false;
}

/* Returns the entry of alerting.alertmanagers that points at this server, or NULL.
 *
 * With such an entry the dispatcher receives each alert twice, directly and over HTTP. The two
 * copies are one alert as long as their labels are equal, so the entry's own alert_relabel_configs
 * must be applied to the direct copy as well. */
static const struct alertmanager_config *find_self(const struct alert_delivery_options *options,
                                                   const struct alerting_config *alerting)
{
    if (!options->alerting)
        return NULL;

    for (size_t i = 0; i < alerting->alertmanagers_count; i++)
        if (names_this_server(options, &alerting->alertmanagers[i]))
            return &alerting->alertmanagers[i];
    return NULL;
}

/* Relabels a batch and passes it to the Alertmanager component, or to the
 * configured Alertmanagers if group is 0. */
static void route_batch(struct alert_delivery *delivery, uint64_t group,
                        const struct alert_spec *alerts, size_t n)
{
    const struct alerting_link *link = delivery->options.alerting;
    struct arena arena;
    mutex_lock(&delivery->lock);
    const struct config *config = config_retain(delivery->config);
    const struct alertmanager_config *self = delivery->self;
    mutex_unlock(&delivery->lock);
    if (!config)
        return;

    const struct alerting_config *alerting = &config->prometheus->alerting;
    if (group == 0 && alerting->alertmanagers_count == 0) {
        config_release(config);
        return;
    }

    arena_init_recycled(&arena, ARENA_NO_LIMIT);
    struct alert_spec *relabeled = arena_alloc_array(&arena, n, sizeof *relabeled);
    size_t kept = alert_delivery_relabel(&delivery->options.replica_labels, config, &arena, alerts,
                                         n, relabeled);

    /* An entry of alerting.alertmanagers points at this server, so the same alerts also arrive over
     * HTTP. Applying that entry's relabeling keeps both copies equal. */
    if (group && self) {
        struct alert_spec *local = arena_alloc_array(&arena, kept, sizeof *local);
        kept = notifier_relabel(self->alert_relabel, self->alert_relabel_count,
                                (struct labels){ 0 }, &arena, relabeled, kept, local);
        relabeled = local;
    }
    if (kept && group)
        link->publish(link->arg, group, relabeled, kept);
    else if (kept)
        post_to_notifier(delivery, relabeled, kept);

    arena_deinit(&arena);
    config_release(config);
}

static void send_alerts(void *arg, const struct alert_spec *alerts, size_t n)
{
    route_batch(arg, /*group=*/0, alerts, n);
}

const struct alert_sink *alert_delivery_sink(struct alert_delivery *delivery)
{
    return &delivery->sink;
}

static void evaluation_send(void *arg, const struct alert_spec *alerts, size_t n)
{
    const struct alert_evaluation *evaluation = arg;
    route_batch(evaluation->delivery, /*group=*/0, alerts, n);
}

static void evaluation_publish(void *arg, const struct alert_spec *alerts, size_t n)
{
    const struct alert_evaluation *evaluation = arg;
    route_batch(evaluation->delivery, evaluation->group, alerts, n);
}

/* The ID is persisted and compared between replicas, so the hash function must not change.
 * The lowest bit is set because 0 means "no group". */
static uint64_t group_id(struct str file, struct str name)
{
    const struct label identity[] = { { STR("file"), file }, { STR("name"), name } };
    return labels_fingerprint((struct labels){ identity, ARRAY_LEN(identity) }) | 1;
}

void alert_evaluation_begin(struct alert_evaluation *evaluation, struct alert_delivery *delivery,
                            struct str file, struct str group)
{
    *evaluation = (struct alert_evaluation){
        .sink = { .arg = evaluation,
                  .send = evaluation_send,
                  .publish = delivery->options.alerting ? evaluation_publish : NULL },
        .delivery = delivery,
        .group = group_id(file, group)
    };
}

void alert_evaluation_end(struct alert_evaluation *evaluation, bool complete)
{
    const struct alerting_link *link = evaluation->delivery->options.alerting;
    if (link)
        link->evaluated(link->arg, evaluation->group, complete);
}

void alert_delivery_set_groups(struct alert_delivery *delivery, const struct rule_list *groups)
{
    const struct alerting_link *link = delivery->options.alerting;
    if (!link)
        return;

    uint64_t *ids = mem_alloc_array(groups->n, sizeof *ids);
    for (size_t i = 0; i < groups->n; i++)
        ids[i] = group_id(rule_group_file(groups->v[i]), rule_group_name(groups->v[i]));
    link->set_groups(link->arg, ids, groups->n);
    mem_free(ids);
}

/* Collects the definition of one rule group as text, and counts the rules of all groups. */
struct rules_digest {
    struct buf text;
    uint64_t count;
};

static void digest_group(void *arg, const struct rule_group_view *group)
{
    struct rules_digest *digest = arg;
    buf_reset(&digest->text);
    buf_str(&digest->text, group->name);
    buf_le64(&digest->text, (uint64_t)group->interval_ms);
    buf_le64(&digest->text, group->limit);
}

static void digest_rule(void *arg, const struct rule_view *rule)
{
    struct rules_digest *digest = arg;
    const uint64_t fields[] = { rule->is_alert,
                                hash_xxh64(rule->name),
                                hash_xxh64(rule->query),
                                labels_fingerprint(rule->labels),
                                labels_fingerprint(rule->annotations),
                                (uint64_t)rule->for_ms,
                                (uint64_t)rule->keep_firing_ms };
    for (size_t i = 0; i < ARRAY_LEN(fields); i++)
        buf_le64(&digest->text, fields[i]);
    digest->count++;
}

/* Finds the external labels that the alerts of all rules have in common after relabeling. A label
 * that is kept only for some rules, such as the replica's name on a heartbeat, is intentional. */
struct common_labels {
    const struct str_list *replica_labels;
    const struct config *config;
    const struct alertmanager_config *self;
    struct arena arena;
    struct label *external; /* A label that is not common has an empty value. */
    size_t alerts_count;
};

/* Relabels an alert that has the name and the labels of the rule, as route_batch() would. */
static void common_labels_add_rule(void *arg, const struct rule_view *rule)
{
    struct common_labels *common = arg;
    if (!rule->is_alert)
        return;

    struct arena *arena = &common->arena;
    struct label *labels = arena_alloc_array(arena, rule->labels.n + 1, sizeof *labels);
    for (size_t i = 0; i < rule->labels.n; i++)
        labels[i] = rule->labels.v[i];
    labels[rule->labels.n] = (struct label){ STR("alertname"), rule->name };
    const struct alert_spec sample = { .labels = labels_normalize(labels, rule->labels.n + 1) };

    struct alert_spec relabeled;
    if (!alert_delivery_relabel(common->replica_labels, common->config, arena, &sample, 1,
                                &relabeled))
        return;
    struct alert_spec routed = relabeled;
    if (common->self &&
        !notifier_relabel(common->self->alert_relabel, common->self->alert_relabel_count,
                          (struct labels){ 0 }, arena, &relabeled, 1, &routed))
        return;

    const struct labels external = common->config->external_labels;
    for (size_t i = 0; i < external.n; i++) {
        const struct str value = labels_get(routed.labels, external.v[i].name);
        if (common->alerts_count == 0)
            common->external[i] = (struct label){ external.v[i].name, arena_str(arena, value) };
        else if (!str_eq(common->external[i].value, value))
            common->external[i].value = STR_EMPTY;
    }
    common->alerts_count++;
}

/* Returns a hash of the common external labels, or 0 if no rule produces alerts. */
static uint64_t hash_common_labels(const struct alert_delivery_options *options,
                                   const struct config *config, const struct rule_list *groups)
{
    const size_t count = config->external_labels.n;
    struct common_labels common = { .replica_labels = &options->replica_labels,
                                    .config = config,
                                    .self = find_self(options, &config->prometheus->alerting) };
    arena_init(&common.arena, ARENA_NO_LIMIT);
    common.external = arena_alloc_array(&common.arena, count, sizeof *common.external);

    const struct rule_reader reader = { .arg = &common, .rule = common_labels_add_rule };
    for (size_t i = 0; i < groups->n; i++)
        rule_group_read(groups->v[i], &reader);

    uint64_t hash = 0;
    if (common.alerts_count > 0)
        hash = labels_fingerprint(labels_normalize(common.external, count)) | 1;
    arena_deinit(&common.arena);
    return hash;
}

uint64_t alert_delivery_report_rules(struct alert_delivery *delivery, const struct config *config,
                                     const struct rule_list *groups)
{
    struct rules_digest digest = { 0 };
    const struct rule_reader reader = { .arg = &digest,
                                        .group = digest_group,
                                        .rule = digest_rule };

    /* A sum does not depend on the order of the groups. */
    uint64_t sum = 0;
    for (size_t i = 0; i < groups->n; i++) {
        rule_group_read(groups->v[i], &reader);
        sum += hash_xxh64(buf_view(&digest.text));
    }

    /* The lowest bit is set because a hash of 0 means that a replica evaluates no rules. */
    const uint64_t hash = sum | 1;
    const struct alerting_link *link = delivery->options.alerting;
    if (link)
        link->set_rules(link->arg, hash, digest.count,
                        hash_common_labels(&delivery->options, config, groups));
    buf_deinit(&digest.text);
    return digest.count > 0 ? hash : 0;
}

/* ---- discovered Alertmanagers ---- */

static void on_targets_changed(void *arg)
{
    struct alert_delivery *delivery = arg;
    mutex_lock(&delivery->lock);
    arena_reset(&delivery->targets_arena);
    notifier_io_targets(delivery->io, &delivery->targets_arena, &delivery->targets);
    mutex_unlock(&delivery->lock);
}

void alert_delivery_targets(void *alert_delivery, struct arena *a, struct notifier_targets *out)
{
    struct alert_delivery *delivery = alert_delivery;
    mutex_lock(&delivery->lock);
    *out = delivery->targets;
    out->urls = arena_strs(a, delivery->targets.urls, delivery->targets.urls_count);
    out->dropped = arena_strs(a, delivery->targets.dropped, delivery->targets.dropped_count);
    mutex_unlock(&delivery->lock);
}

/* ---- configuration ---- */

bool alert_delivery_check(const struct config *config, struct err *err)
{
    const struct alerting_config *alerting = &config->prometheus->alerting;
    for (size_t i = 0; i < alerting->alertmanagers_count; i++)
        if (!tls_check_client_config(&alerting->alertmanagers[i].http, fs_posix(), err))
            return err_wrap(err, "alerting.alertmanagers[%zu]", i);
    return true;
}

static void warn_of_unapplied_relabeling(const struct alerting_config *alerting)
{
    for (size_t i = 0; i < alerting->alertmanagers_count; i++)
        if (alerting->alertmanagers[i].alert_relabel_count)
            log_warn("The alert_relabel_configs of this Alertmanager do not apply to locally "
                     "routed alerts; if it is this server or "
                     "one of its replicas, move them to alerting.alert_relabel_configs to avoid "
                     "duplicate notifications",
                     LOG_INT("alertmanagers_index", i),
                     LOG_INT("line", alerting->alertmanagers[i].line));
}

static void apply_config(void *arg)
{
    struct alert_delivery *delivery = arg;
    const struct config *config = config_retain(delivery->commit->config);
    const struct alertmanager_config *self =
        find_self(&delivery->options, &config->prometheus->alerting);
    if (delivery->options.alerting && !self)
        warn_of_unapplied_relabeling(&config->prometheus->alerting);
    notifier_io_apply(delivery->io, &config->prometheus->alerting, discard_const(config));

    mutex_lock(&delivery->lock);
    const struct config *before = delivery->config;
    delivery->config = config;
    delivery->self = self;
    mutex_unlock(&delivery->lock);

    config_release(before);
    reload_committed(delivery->commit);
}

static void commit_config(void *arg, void *prepared, struct reload_commit *commit)
{
    struct alert_delivery *delivery = arg;
    (void)prepared;
    delivery->commit = commit;
    loop_post(delivery->loop, &delivery->apply_call);
}

/* ---- life cycle ---- */

struct alert_delivery *alert_delivery_start(const struct alert_delivery_options *options,
                                            struct err *err)
{
    struct alert_delivery *delivery = MEM_NEW(struct alert_delivery);
    delivery->options = *options;
    delivery->sink = (struct alert_sink){ .arg = delivery, .send = send_alerts };
    mutex_init(&delivery->lock);
    arena_init(&delivery->targets_arena, ARENA_NO_LIMIT);
    delivery->apply_call = (struct loop_call){ .run = apply_config, .arg = delivery };

    delivery->loop = loop_new_timed("notifier");
    delivery->inbox = mailbox_new(delivery->loop, "notifier", INBOX_MAX, deliver_batch, delivery);
    delivery->io = notifier_io_new(
        &(struct notifier_io_options){ .loop = delivery->loop,
                                       .fs = options->fs,
                                       .user_agent = STR("Prometheus/" VERSION_OF_PROMETHEUS),
                                       .queue_capacity = options->queue_capacity,
                                       .batch = options->batch_size,
                                       .discovery_stats = options->discovery,
                                       .registry = options->registry,
                                       .is_ruler = options->is_ruler,
                                       .moved = on_targets_changed,
                                       .arg = delivery,
                                       .retain = config_owner_retain,
                                       .release = config_owner_release });

    reload_add(options->reload, &(struct reload_participant){ .arg = delivery,
                                                              .check = alert_delivery_check,
                                                              .commit = commit_config });
    if (loop_thread_start(&delivery->thread, "notifier", delivery->loop, err))
        return delivery;
    alert_delivery_stop(delivery, /*drain_ms=*/0);
    return NULL;
}

static bool is_idle(void *io)
{
    return notifier_io_idle(io);
}

void alert_delivery_stop(struct alert_delivery *delivery, int64_t drain_ms)
{
    if (!delivery)
        return;
    loop_thread_drain(&delivery->thread, delivery->options.drain_on_shutdown ? drain_ms : 0,
                      is_idle, delivery->io);
    mailbox_free(delivery->inbox); /* This delivers the messages that are still queued. */
    notifier_io_free(delivery->io);
    loop_free(delivery->loop);
    config_release(delivery->config);
    arena_deinit(&delivery->targets_arena);
    mutex_deinit(&delivery->lock);
    mem_free(delivery);
}
