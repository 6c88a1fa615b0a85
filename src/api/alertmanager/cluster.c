/* GET /api/v2/tocsin/cluster returns the status and the problems of each replica. Configurations,
 * rules and silences are compared with the majority, so every replica reports the same outlier.
 * Shards differ in their targets and rules on purpose, so configurations and rules are compared
 * only within a shard. Silences are compared across the whole cluster. */
#include "api/alertmanager/v2.h"
#include "api/time_param.h"
#include "base/json/writer.h"

#define CLOCK_OFFSET_MAX_MS 2000  /* A smaller offset may be network latency. */
#define STATUS_STALE_MS     45000 /* Three status message intervals. */

/* The hashes that a replica is compared with. */
struct majority {
    uint64_t config, rules, labels, silences;
};

static bool is_reporting(const struct api_node *node)
{
    return node->tocsin && node->up;
}

static bool is_reporting_rules(const struct api_node *node)
{
    return is_reporting(node) && node->rules;
}

/* The votes_on_*() functions return true if node takes part in the comparison for the given
 * shard. */
static bool votes_on_config(const struct api_node *node, uint64_t shard)
{
    return is_reporting(node) && node->shard == shard;
}

static bool votes_on_rules(const struct api_node *node, uint64_t shard)
{
    return is_reporting_rules(node) && node->shard == shard;
}

static bool votes_on_labels(const struct api_node *node, uint64_t shard)
{
    return is_reporting(node) && node->labels_hash && node->shard == shard;
}

static bool votes_on_silences(const struct api_node *node, uint64_t shard)
{
    (void)shard;
    return is_reporting(node);
}

/* Returns the most common value among the replicas that vote. On a tie, this replica's value
 * wins. */
static uint64_t majority_value(const struct api_op *op, uint64_t shard,
                               bool (*votes)(const struct api_node *node, uint64_t shard),
                               uint64_t (*value_of)(const struct api_node *node))
{
    uint64_t best = 0;
    size_t best_count = 0;
    for (size_t i = 0; i < op->nodes.n; i++) {
        const struct api_node *node = &op->nodes.v[i];
        if (!votes(node, shard))
            continue;

        size_t count = 0;
        for (size_t k = 0; k < op->nodes.n; k++)
            if (votes(&op->nodes.v[k], shard) && value_of(&op->nodes.v[k]) == value_of(node))
                count++;
        if (count > best_count || (count == best_count && node->self)) {
            best_count = count;
            best = value_of(node);
        }
    }
    return best;
}

static uint64_t rules_of(const struct api_node *node)
{
    return node->rules;
}

static uint64_t labels_hash_of(const struct api_node *node)
{
    return node->labels_hash;
}

static uint64_t config_of(const struct api_node *node)
{
    return node->config;
}

static uint64_t silences_of(const struct api_node *node)
{
    return node->silences;
}

static struct str clock_problem(struct arena *arena, int64_t offset_ms)
{
    if (offset_ms <= CLOCK_OFFSET_MAX_MS && offset_ms >= -CLOCK_OFFSET_MAX_MS)
        return STR_EMPTY;
    return arena_printf(arena, "has a clock that is %.1f s %s",
                        (double)(offset_ms < 0 ? -offset_ms : offset_ms) / 1000,
                        offset_ms < 0 ? "behind" : "ahead");
}

/* A replica that has left is no problem once it is not a configured peer, as after a rollout. */
static struct str absence_problem(const struct api_node *node)
{
    if (node->is_unreached)
        return STR("has been unreachable since this replica started; if it is running, check "
                   "--cluster.peer and its --cluster.advertise-address");
    if (node->has_left)
        return node->is_awaited ? STR("has left the cluster") : STR_EMPTY;
    return node->up ? STR_EMPTY : STR("is unreachable");
}

/* Returns the membership entry of a replica, or NULL if it is not a member. */
static const struct api_peer *find_peer(const struct api_op *op, const struct api_node *node)
{
    for (size_t i = 0; i < op->cluster.peers_count; i++)
        if (str_eq(op->cluster.peers[i].name, node->name))
            return &op->cluster.peers[i];
    return NULL;
}

/* Reports a tocsin peer that gets no alerts although sharing is on. Within a shard, a different
 * configuration file is already reported, and only for the outlier, so the template files and the
 * variables of --config.expand-env remain as the cause. Between shards, this is the only comparison
 * of the configurations. */
static struct str sharing_problem(const struct api_op *op, const struct api_node *node)
{
    const struct api_peer *peer = find_peer(op, node);
    if (!peer || node->self)
        return STR_EMPTY;
    if (str_eq(peer->alert_sharing, STR("unnamed")))
        return STR("shares no alerts with this replica, because one of the two has its web port "
                   "only on loopback and does not name the other in --cluster.peer; name it, or "
                   "set a gossip secret");
    if (!is_reporting(node))
        return STR_EMPTY;
    if (str_eq(peer->alert_sharing, STR("unsupported")))
        return STR("runs a version that cannot share alerts with this replica");

    if (!str_eq(peer->alert_sharing, STR("different-configuration")))
        return STR_EMPTY;

    for (size_t i = 0; i < op->nodes.n; i++) {
        const struct api_node *local = &op->nodes.v[i];
        if (local->self && local->config == node->config)
            return STR(
                "has other template files or variables than this replica, so they share no alerts");
        if (local->self && local->shard != node->shard)
            return STR(
                "has other notification settings than this replica, so they share no alerts");
    }
    return STR_EMPTY;
}

static struct load_result last_load(const struct api_op *op, enum load_part part)
{
    const struct api_call *call = op->user;
    return load_status_get(call->api->load_status, part, op->arena);
}

/* Only a replica itself knows why a part of its configuration failed to load. */
static struct str load_problem(const struct api_op *op, const struct api_node *node,
                               enum load_part part)
{
    if (!node->self) {
        if (!is_reporting(node) || !(node->invalid_files & 1u << part))
            return STR_EMPTY;
        return arena_printf(op->arena, "has an invalid %s configuration; its log has the error",
                            load_part_name(part));
    }

    const struct str error = last_load(op, part).error;
    if (error.n == 0)
        return STR_EMPTY;
    return arena_printf(op->arena, "has an invalid %s configuration: %.*s", load_part_name(part),
                        STR_ARG(error));
}

static void write_component(struct json_writer *w, const struct api_op *op, enum load_part part)
{
    const struct load_result result = last_load(op, part);
    if (result.at == 0)
        return;

    struct buf at = { 0 };
    api_datetime_write(&at, wire_time_from_ms(result.at), /*offset_s=*/0);
    jw_object(w);
    jw_kv(w, STR("name"), str_c(load_part_name(part)));
    jw_kv_bool(w, STR("ok"), result.error.n == 0);
    if (result.error.n)
        jw_kv(w, STR("error"), result.error);
    jw_kv(w, STR("at"), buf_view(&at));
    jw_object_end(w);
    buf_deinit(&at);
}

/* Writes the problems of a replica, the worst first, and the rank of that one. Returns true if
 * there is at least one. */
static bool write_problems(struct json_writer *w, const struct api_op *op,
                           const struct api_node *node, const struct majority *majority)
{
    struct arena *arena = op->arena;
    const struct api_peer *peer = find_peer(op, node);
    const bool has_status = is_reporting(node);
    static_assert(LOAD_PARTS == 4, "each part needs an entry below");
    const struct str problems[] = {
        absence_problem(node),
        has_status && node->last_seen_age_ms > STATUS_STALE_MS
            ? arena_printf(arena, "has not sent its status for %lld s",
                           (long long)(node->last_seen_age_ms / 1000))
            : STR_EMPTY,
        has_status && node->failing_integrations
            ? arena_printf(arena, "cannot send notifications to %llu of its integrations",
                           (unsigned long long)node->failing_integrations)
            : STR_EMPTY,
        has_status && node->safe_mode ? STR("is in safe mode after repeated crashes") : STR_EMPTY,
        has_status ? node->problem : STR_EMPTY,
        has_status && node->reload_failed ? STR("failed to reload its configuration") : STR_EMPTY,
        load_problem(op, node, LOAD_PART_ALERTMANAGER),
        load_problem(op, node, LOAD_PART_PROMETHEUS),
        load_problem(op, node, LOAD_PART_EXTENSIONS),
        load_problem(op, node, LOAD_PART_ACCESS),
        has_status && node->config != majority->config ? STR("has a different configuration")
                                                       : STR_EMPTY,
        is_reporting_rules(node) && node->rules != majority->rules ? STR("has different rules")
                                                                   : STR_EMPTY,
        has_status && node->labels_hash && node->labels_hash != majority->labels
            ? STR("adds different external labels to its alerts, which duplicates them; drop the "
                  "replica label in alert_relabel_configs")
            : STR_EMPTY,
        sharing_problem(op, node),
        has_status && node->silences != majority->silences ? STR("has different silences")
                                                           : STR_EMPTY,
        peer && peer->tcp_fallback ? STR("does not respond to UDP, so messages are sent over TCP")
                                   : STR_EMPTY,
        has_status ? clock_problem(arena, node->clock_ms) : STR_EMPTY,
    };

    size_t rank = 0;
    while (rank < ARRAY_LEN(problems) && problems[rank].n == 0)
        rank++;
    bool has_problems = rank < ARRAY_LEN(problems);

    jw_key_array(w, STR("problems"));
    for (size_t i = rank; i < ARRAY_LEN(problems); i++)
        if (problems[i].n)
            jw_str(w, problems[i]);
    for (size_t i = 0; node->self && i < op->cluster.misconfigurations_count; i++) {
        jw_str(w, arena_printf(arena, "reports: %.*s", STR_ARG(op->cluster.misconfigurations[i])));
        has_problems = true;
    }
    jw_array_end(w);
    if (has_problems)
        jw_kv_u64(w, STR("problemRank"), rank);
    return has_problems;
}

/* Writes the status of a replica. Returns true if it has a problem. */
static bool write_node(struct json_writer *w, const struct api_op *op, const struct api_node *node,
                       const struct majority *majority)
{
    const struct api_peer *peer = find_peer(op, node);
    jw_object(w);
    jw_kv(w, STR("name"), node->name);
    jw_kv(w, STR("address"), node->address);
    if (peer && peer->host.n && !str_eq(peer->host, node->name))
        jw_kv(w, STR("host"), peer->host);
    jw_kv_bool(w, STR("self"), node->self);
    jw_kv_bool(w, STR("up"), node->up);
    if (node->has_left)
        jw_kv_bool(w, STR("left"), true);
    if (peer && !node->self) {
        jw_kv(w, STR("alertSharing"), peer->alert_sharing);
        jw_kv_bool(w, STR("tcpFallback"), peer->tcp_fallback);
    }
    if (peer && peer->capabilities_count)
        jw_kv_strs(w, STR("capabilities"), peer->capabilities, peer->capabilities_count);

    if (node->tocsin) {
        jw_kv(w, STR("version"), node->version);
        if (node->phase.n)
            jw_kv(w, STR("phase"), node->phase);
        if (node->shard)
            jw_kv_u64(w, STR("shard"), node->shard);
        jw_kv(w, STR("configuration"),
              arena_printf(op->arena, "%012llx", (unsigned long long)node->config));
        if (node->reload_failed)
            jw_kv_bool(w, STR("reloadFailed"), true);
        if (node->rules)
            jw_kv_u64(w, STR("rules"), node->rules_count);
        jw_kv_u64(w, STR("silences"), node->silences_count);
        jw_kv_u64(w, STR("alerts"), node->alerts_count);
        jw_kv_f64(w, STR("clockOffsetSeconds"), (double)node->clock_ms / 1000);
        jw_kv_f64(w, STR("lastSeenAgeSeconds"), (double)node->last_seen_age_ms / 1000);
    }

    bool has_problems = write_problems(w, op, node, majority);
    jw_object_end(w);
    return has_problems;
}

/* A member that sends no status is no problem, because Alertmanager sends none. But nothing shows
 * that it is in sync, and a tocsin replica without a gossip secret looks the same. */
static void write_uncompared(struct json_writer *w, const struct api_op *op)
{
    size_t count = 0;
    for (size_t i = 0; i < op->nodes.n; i++)
        count += op->nodes.v[i].up && !op->nodes.v[i].tocsin;
    if (count == 0)
        return;

    jw_key_object(w, STR("uncompared"));
    jw_kv_u64(w, STR("count"), count);
    jw_kv(w, STR("reason"),
          op->cluster.lacks_secret
              ? STR("This replica exchanges no status, alerts or history, because gossip has no "
                    "secret. Once all members run tocsin, set --cluster.secret-key-file on each.")
              : STR("Alertmanager sends no status, and neither does a tocsin replica that needs a "
                    "gossip secret (--cluster.secret-key-file)."));
    jw_object_end(w);
}

static void on_nodes(struct api_op *op)
{
    struct api_call *call = op->user;
    struct json_writer w;
    bool consistent = true;
    if (!api_op_ok(op, 503, /*end=*/NULL))
        return;

    struct majority majority = { .silences = majority_value(op, /*shard=*/0, votes_on_silences,
                                                            silences_of) };
    api_body_begin(call, &w);
    jw_object(&w);
    jw_kv(&w, STR("status"), op->cluster.status);
    jw_key_array(&w, STR("replicas"));
    for (size_t i = 0; i < op->nodes.n; i++) {
        const struct api_node *node = &op->nodes.v[i];

        /* Consecutive replicas of one shard have the same majority, so it is not computed again. */
        if (i == 0 || node->shard != op->nodes.v[i - 1].shard) {
            majority.config = majority_value(op, node->shard, votes_on_config, config_of);
            majority.rules = majority_value(op, node->shard, votes_on_rules, rules_of);
            majority.labels = majority_value(op, node->shard, votes_on_labels, labels_hash_of);
        }
        const bool has_problems = write_node(&w, op, node, &majority);
        if (has_problems)
            consistent = false;
    }
    jw_array_end(&w);
    jw_kv_bool(&w, STR("consistent"), consistent);
    if (load_status_is_checking(call->api->load_status))
        jw_kv_bool(&w, STR("checkingSecrets"), true);
    write_uncompared(&w, op);
    v1_clients_write(&call->api->v1_clients, &w);
    if (call->api->load_status) {
        jw_key_array(&w, STR("components"));
        for (enum load_part part = 0; part < LOAD_PARTS; part++)
            write_component(&w, op, part);
        jw_array_end(&w);
    }
    jw_object_end(&w);
    api_body_end(call);
}

void api_get_cluster(struct api_call *call)
{
    api_submit(call, API_NODES, on_nodes);
}
