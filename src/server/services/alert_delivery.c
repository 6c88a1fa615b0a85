/* Relabels and routes batches of alerts from the rule engine.
 *
 * A batch is relabeled with the active configuration on the thread that evaluated the rule. One
 * copy goes to the Alertmanager component, through the process's alerting link. Another goes through a
 * mailbox to the notifier thread, which sends it to other Alertmanagers.
 *
 * At most INBOX_MAX batches wait in the mailbox. A further batch is dropped with a warning, and the
 * rules resend its alerts later. */
#include "server/services/alert_delivery.h"

#include "base/crypto/hash.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/version.h"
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

    struct mutex lock;                      /* Protects the four following fields. Rank: leaf. */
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

static void batch_free(struct batch *b)
{
    arena_deinit(&b->arena);
    mem_free(b);
}

static struct batch *batch_new(const struct alert_spec *alerts, size_t n)
{
    struct batch *b = MEM_NEW(struct batch);
    arena_init(&b->arena, ARENA_NO_LIMIT);
    b->alerts = arena_alloc_array(&b->arena, n, sizeof *b->alerts);
    b->n = n;
    for (size_t i = 0; i < n; i++) {
        b->alerts[i] = alerts[i];
        b->alerts[i].labels = labels_copy(&b->arena, alerts[i].labels);
        b->alerts[i].annotations = labels_copy(&b->arena, alerts[i].annotations);
        b->alerts[i].generator_url = arena_str(&b->arena, alerts[i].generator_url);
    }
    return b;
}

/* ---- delivery to other Alertmanagers ---- */

static void deliver(void *arg, struct mailbox_message *m)
{
    struct alert_delivery *d = arg;
    struct batch *b = container_of(m, struct batch, envelope);
    notifier_io_send(d->io, b->alerts, b->n);
    batch_free(b);
}

static void to_notifier(struct alert_delivery *d, const struct alert_spec *alerts, size_t n)
{
    struct batch *b = batch_new(alerts, n);
    if (mailbox_post(d->inbox, &b->envelope)) {
        atomic_store(&d->full, false);
        return;
    }
    batch_free(b);
    if (!atomic_exchange(&d->full, true))
        log_warn("Alertmanager notifier queue is full, dropping alerts", LOG_INT("count", n));
}

/* ---- the sink ---- */

/* Truncates a time to milliseconds, the precision that it has on the wire. */
static struct wire_time to_ms(struct wire_time t)
{
    return (struct wire_time){ t.s, t.ns / 1000000 * 1000000 };
}

/* Removes the labels that --query.replica-label names, so that all replicas produce the same alert.
 * A label of that name which the rule produced itself, in `own`, distinguishes alerts and is kept.
 */
static struct labels drop_replica_labels(struct arena *a, struct labels ls, struct labels own,
                                         const struct str_list *names)
{
    if (names->n == 0)
        return ls;

    struct label *v = arena_alloc_array(a, ls.n, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < ls.n; i++)
        if (!str_list_has(names, ls.v[i].name) || labels_has(own, ls.v[i].name))
            v[n++] = ls.v[i];
    return (struct labels){ v, n };
}

size_t alert_delivery_relabel(const struct str_list *replica_labels, const struct config *c,
                              struct arena *a, const struct alert_spec *alerts, size_t n,
                              struct alert_spec *relabeled)
{
    const struct alerting_config *alerting = &c->prometheus.alerting;
    size_t kept = 0;
    for (size_t i = 0; i < n; i++) {
        struct alert_spec *out = &relabeled[kept];
        if (!notifier_relabel(alerting->alert_relabel, alerting->alert_relabel_count,
                              c->global.prometheus.external, a, &alerts[i], 1, out))
            continue;
        out->labels = drop_replica_labels(a, out->labels, alerts[i].labels, replica_labels);
        out->starts_at = to_ms(out->starts_at);
        out->ends_at = to_ms(out->ends_at);
        kept++;
    }
    return kept;
}

/* Relabels a batch and passes it to the Alertmanager component, or to the
 * configured Alertmanagers if group is 0. */
static void route_batch(struct alert_delivery *d, uint64_t group, const struct alert_spec *alerts,
                        size_t n)
{
    const struct alerting_link *link = d->options.alerting;
    struct arena a;
    mutex_lock(&d->lock);
    const struct config *c = config_retain(d->config);
    const struct alertmanager_config *self = d->self;
    mutex_unlock(&d->lock);
    if (!c)
        return;

    const struct alerting_config *alerting = &c->prometheus.alerting;
    if (group == 0 && alerting->alertmanagers_count == 0) {
        config_release(c);
        return;
    }

    arena_init_recycled(&a, ARENA_NO_LIMIT);
    struct alert_spec *relabeled = arena_alloc_array(&a, n, sizeof *relabeled);
    size_t kept = alert_delivery_relabel(&d->options.replica_labels, c, &a, alerts, n, relabeled);

    if (group && self) {
        struct alert_spec *local = arena_alloc_array(&a, kept, sizeof *local);
        kept = notifier_relabel(self->alert_relabel, self->alert_relabel_count,
                                (struct labels){ 0 }, &a, relabeled, kept, local);
        relabeled = local;
    }
    if (kept && group)
        link->publish(link->arg, group, relabeled, kept);
    else if (kept)
        to_notifier(d, relabeled, kept);

    arena_deinit(&a);
    config_release(c);
}

static void receive(void *arg, const struct alert_spec *alerts, size_t n)
{
    route_batch(arg, 0, alerts, n);
}

const struct alert_sink *alert_delivery_sink(struct alert_delivery *d)
{
    return &d->sink;
}

static void send_of_evaluation(void *arg, const struct alert_spec *alerts, size_t n)
{
    const struct alert_evaluation *e = arg;
    route_batch(e->delivery, 0, alerts, n);
}

static void publish_of_evaluation(void *arg, const struct alert_spec *alerts, size_t n)
{
    const struct alert_evaluation *e = arg;
    route_batch(e->delivery, e->group, alerts, n);
}

/* The ID is persisted and compared between replicas, so the hash function must not change. */
static uint64_t group_id(struct str file, struct str name)
{
    const struct label v[] = { { STR("file"), file }, { STR("name"), name } };
    return labels_fingerprint((struct labels){ v, ARRAY_LEN(v) }) | 1;
}

void alert_evaluation_begin(struct alert_evaluation *e, struct alert_delivery *d, struct str file,
                            struct str group)
{
    *e = (struct alert_evaluation){ .sink = { .arg = e,
                                              .send = send_of_evaluation,
                                              .publish = d->options.alerting ? publish_of_evaluation
                                                                             : NULL },
                                    .delivery = d,
                                    .group = group_id(file, group) };
}

void alert_evaluation_end(struct alert_evaluation *e, bool complete)
{
    const struct alerting_link *link = e->delivery->options.alerting;
    if (link)
        link->evaluated(link->arg, e->group, complete);
}

void alert_delivery_set_groups(struct alert_delivery *d, const struct rule_list *groups)
{
    const struct alerting_link *link = d->options.alerting;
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

static void digest_group(void *arg, const struct rule_group_view *g)
{
    struct rules_digest *digest = arg;
    buf_reset(&digest->text);
    buf_str(&digest->text, g->name);
    buf_le64(&digest->text, (uint64_t)g->interval_ms);
    buf_le64(&digest->text, g->limit);
}

static void digest_rule(void *arg, const struct rule_view *r)
{
    struct rules_digest *digest = arg;
    const uint64_t fields[] = { r->is_alert,
                                hash_xxh64(r->name),
                                hash_xxh64(r->query),
                                labels_fingerprint(r->labels),
                                labels_fingerprint(r->annotations),
                                (uint64_t)r->for_ms,
                                (uint64_t)r->keep_firing_ms };
    for (size_t i = 0; i < ARRAY_LEN(fields); i++)
        buf_le64(&digest->text, fields[i]);
    digest->count++;
}

void alert_delivery_report_rules(struct alert_delivery *d, const struct rule_list *groups)
{
    const struct alerting_link *link = d->options.alerting;
    if (!link)
        return;

    struct rules_digest digest = { 0 };
    const struct rule_reader reader = { .arg = &digest,
                                        .group = digest_group,
                                        .rule = digest_rule };
    uint64_t sum = 0;
    for (size_t i = 0; i < groups->n; i++) {
        rule_group_read(groups->v[i], &reader);
        sum += hash_xxh64(buf_view(&digest.text));
    }
    link->set_rules(link->arg, sum | 1, digest.count);
    buf_deinit(&digest.text);
}

/* ---- discovered Alertmanagers ---- */

static void on_targets_changed(void *arg)
{
    struct alert_delivery *d = arg;
    mutex_lock(&d->lock);
    arena_reset(&d->targets_arena);
    notifier_io_targets(d->io, &d->targets_arena, &d->targets);
    mutex_unlock(&d->lock);
}

static struct str *copy_strings(struct arena *a, const struct str *v, size_t n)
{
    struct str *out = arena_alloc_array(a, n, sizeof *out);
    for (size_t i = 0; i < n; i++)
        out[i] = arena_str(a, v[i]);
    return out;
}

void alert_delivery_targets(void *alert_delivery, struct arena *a, struct notifier_targets *out)
{
    struct alert_delivery *d = alert_delivery;
    mutex_lock(&d->lock);
    *out = d->targets;
    out->urls = copy_strings(a, d->targets.urls, d->targets.urls_count);
    out->dropped = copy_strings(a, d->targets.dropped, d->targets.dropped_count);
    mutex_unlock(&d->lock);
}

/* ---- configuration ---- */

bool alert_delivery_check(const struct config *c, struct err *err)
{
    const struct alerting_config *alerting = &c->prometheus.alerting;
    for (size_t i = 0; i < alerting->alertmanagers_count; i++)
        if (!tls_check_client_config(&alerting->alertmanagers[i].http, fs_posix(), err))
            return err_wrap(err, "alerting.alertmanagers[%zu]", i);
    return true;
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
 * With such an entry the dispatcher receives each alert twice, directly and over HTTP. The two copies are one alert as long as their
 * labels are equal, so the entry's own alert_relabel_configs must be applied to the direct copy as well. */
static const struct alertmanager_config *find_self(const struct alert_delivery_options *options,
                                                   const struct alerting_config *alerting)
{
    if (!options->alerting)
        return NULL;

    for (size_t i = 0; i < alerting->alertmanagers_count; i++)
        if (names_this_server(options, &alerting->alertmanagers[i]))
            return &alerting->alertmanagers[i];

    for (size_t i = 0; i < alerting->alertmanagers_count; i++)
        if (alerting->alertmanagers[i].alert_relabel_count)
            log_warn("The alert_relabel_configs of this Alertmanager do not apply to locally "
                     "routed alerts; if it is this server or "
                     "one of its replicas, move them to alerting.alert_relabel_configs to avoid "
                     "duplicate notifications",
                     LOG_INT("alertmanagers_index", i),
                     LOG_INT("line", alerting->alertmanagers[i].line));
    return NULL;
}

static void apply(void *arg)
{
    struct alert_delivery *d = arg;
    const struct config *c = config_retain(d->commit->config);
    const struct alertmanager_config *self = find_self(&d->options, &c->prometheus.alerting);
    notifier_io_apply(d->io, &c->prometheus.alerting, (void *)(uintptr_t)c);

    mutex_lock(&d->lock);
    const struct config *before = d->config;
    d->config = c;
    d->self = self;
    mutex_unlock(&d->lock);

    config_release(before);
    reload_committed(d->commit);
}

static void commit(void *arg, void *prepared, struct reload_commit *rc)
{
    struct alert_delivery *d = arg;
    (void)prepared;
    d->commit = rc;
    loop_post(d->loop, &d->apply_call);
}

/* ---- life cycle ---- */

struct alert_delivery *alert_delivery_start(const struct alert_delivery_options *options,
                                            struct err *err)
{
    struct alert_delivery *d = MEM_NEW(struct alert_delivery);
    d->options = *options;
    d->sink = (struct alert_sink){ .arg = d, .send = receive };
    mutex_init(&d->lock);
    arena_init(&d->targets_arena, ARENA_NO_LIMIT);
    d->apply_call = (struct loop_call){ .run = apply, .arg = d };

    d->loop = loop_new_timed("notifier");
    d->inbox = mailbox_new(d->loop, "notifier", INBOX_MAX, deliver, d);
    d->io = notifier_io_new(
        &(struct notifier_io_options){ .loop = d->loop,
                                       .fs = options->fs,
                                       .user_agent = STR("Prometheus/" VERSION_OF_PROMETHEUS),
                                       .queue_capacity = options->queue_capacity,
                                       .batch = options->batch_size,
                                       .discovery_stats = options->discovery,
                                       .registry = options->registry,
                                       .is_ruler = options->is_ruler,
                                       .moved = on_targets_changed,
                                       .arg = d,
                                       .retain = config_owner_retain,
                                       .release = config_owner_release });

    reload_add(options->reload, &(struct reload_participant){
                                    .arg = d, .check = alert_delivery_check, .commit = commit });
    if (loop_thread_start(&d->thread, "notifier", d->loop, err))
        return d;
    alert_delivery_stop(d, 0);
    return NULL;
}

static bool is_idle(void *io)
{
    return notifier_io_idle(io);
}

void alert_delivery_stop(struct alert_delivery *d, int64_t drain_ms)
{
    if (!d)
        return;
    loop_thread_drain(&d->thread, d->options.drain_on_shutdown ? drain_ms : 0, is_idle, d->io);
    mailbox_free(d->inbox); /* This delivers the messages that are still queued. */
    notifier_io_free(d->io);
    loop_free(d->loop);
    config_release(d->config);
    arena_deinit(&d->targets_arena);
    mutex_deinit(&d->lock);
    mem_free(d);
}
