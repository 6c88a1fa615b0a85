/* GET /api/v2/tocsin/cluster returns the status and the problems of each replica. Configurations,
 * rules and silences are compared with the majority, so every replica reports the same outlier.
 * Shards differ in their targets and rules on purpose, so configurations and rules are compared
 * only within a shard. Silences are compared across the whole cluster. */
#include "api/api.h"
#include "api/time_param.h"
#include "base/json/writer.h"

#define CLOCK_OFFSET_MAX_MS 2000  /* A smaller offset may be network latency. */
#define STATUS_STALE_MS     45000 /* Three status message intervals. */

/* The hashes that a replica is compared with. */
struct majority {
    uint64_t config, rules, silences;
};

static bool is_reporting(const struct api_node *n)
{
    return n->tocsin && n->up;
}

static bool is_reporting_rules(const struct api_node *n)
{
    return is_reporting(n) && n->rules;
}

/* The votes_on_*() functions return true if n takes part in the comparison for the given shard. */
static bool votes_on_config(const struct api_node *n, uint64_t shard)
{
    return is_reporting(n) && n->shard == shard;
}

static bool votes_on_rules(const struct api_node *n, uint64_t shard)
{
    return is_reporting_rules(n) && n->shard == shard;
}

static bool votes_on_silences(const struct api_node *n, uint64_t shard)
{
    (void)shard;
    return is_reporting(n);
}

/* Returns the most common value among the replicas that vote. On a tie, this replica's value wins. */
static uint64_t majority_value(const struct api_op *q, uint64_t shard,
                               bool (*votes)(const struct api_node *n, uint64_t shard),
                               uint64_t (*of)(const struct api_node *n))
{
    uint64_t best = 0;
    size_t most = 0;
    for (size_t i = 0; i < q->nodes_count; i++) {
        const struct api_node *n = &q->nodes[i];
        if (!votes(n, shard))
            continue;

        size_t same = 0;
        for (size_t k = 0; k < q->nodes_count; k++)
            same += votes(&q->nodes[k], shard) && of(&q->nodes[k]) == of(n);
        if (same > most || (same == most && n->self)) {
            most = same;
            best = of(n);
        }
    }
    return best;
}

static uint64_t rules_of(const struct api_node *n)
{
    return n->rules;
}

static uint64_t config_of(const struct api_node *n)
{
    return n->config;
}

static uint64_t silences_of(const struct api_node *n)
{
    return n->silences;
}

static struct str clock_problem(struct arena *a, int64_t ms)
{
    if (ms <= CLOCK_OFFSET_MAX_MS && ms >= -CLOCK_OFFSET_MAX_MS)
        return STR_EMPTY;
    return arena_printf(a, "has a clock that is %.1f s %s", (double)(ms < 0 ? -ms : ms) / 1000,
                        ms < 0 ? "behind" : "ahead");
}

/* Reports configured peers that have never joined. Without this check, an instance that is alone by
 * mistake would look like a healthy cluster. Failed members are not counted because they have their
 * own entries. */
static struct str unreached_peers_problem(const struct api_op *q)
{
    size_t failed = q->cluster.failed_count;
    for (size_t i = 0; i < q->nodes_count && failed; i++)
        failed -= !q->nodes[i].up;
    return failed ? arena_printf(q->arena, "has never reached %zu of its peers", failed)
                  : STR_EMPTY;
}

/* Returns the membership entry of a replica, or NULL if it is not a member. */
static const struct api_peer *find_peer(const struct api_op *q, const struct api_node *n)
{
    for (size_t i = 0; i < q->cluster.peers_count; i++)
        if (str_eq(q->cluster.peers[i].name, n->name))
            return &q->cluster.peers[i];
    return NULL;
}

/* Reports a tocsin peer that gets no alerts although sharing is on. Within a shard, a different
 * configuration file is already reported, and only for the outlier, so the template files remain as
 * the cause. Between shards, this is the only comparison of the configurations. */
static struct str sharing_problem(const struct api_op *q, const struct api_node *n)
{
    const struct api_peer *peer = find_peer(q, n);
    if (!peer || n->self)
        return STR_EMPTY;
    if (str_eq(peer->alert_sharing, STR("unsupported")))
        return STR("runs a version that cannot share alerts with this replica");

    if (!str_eq(peer->alert_sharing, STR("different-configuration")))
        return STR_EMPTY;

    for (size_t i = 0; i < q->nodes_count; i++) {
        const struct api_node *self = &q->nodes[i];
        if (self->self && self->config == n->config)
            return STR("has other template files than this replica, so they share no alerts");
        if (self->self && self->shard != n->shard)
            return STR(
                "has other notification settings than this replica, so they share no alerts");
    }
    return STR_EMPTY;
}

static struct load_result last_load(const struct api_op *q, enum config_scope component)
{
    const struct api_call *c = q->user;
    return load_status_get(c->api->load_status, component, q->arena);
}

/* Only a replica itself knows which of its components failed to load the configuration, and why. */
static struct str load_problem(const struct api_op *q, enum config_scope component)
{
    const struct str error = last_load(q, component).error;
    if (error.n == 0)
        return STR_EMPTY;
    return arena_printf(q->arena, "has an invalid %s configuration: %.*s",
                        config_scope_name(component), STR_ARG(error));
}

static void write_component(struct json_writer *w, const struct api_op *q,
                            enum config_scope component)
{
    const struct load_result result = last_load(q, component);
    if (result.at == 0)
        return;

    struct buf at = { 0 };
    api_datetime_write(&at, wire_time_from_ms(result.at), 0);
    jw_object(w);
    jw_kv(w, STR("name"), str_c(config_scope_name(component)));
    jw_kv_bool(w, STR("ok"), result.error.n == 0);
    if (result.error.n)
        jw_kv(w, STR("error"), result.error);
    jw_kv(w, STR("at"), buf_view(&at));
    jw_object_end(w);
    buf_deinit(&at);
}

/* Writes the problems of a replica. Returns true if there is at least one. */
static bool write_problems(struct json_writer *w, const struct api_op *q, const struct api_node *n,
                           const struct majority *majority)
{
    struct arena *a = q->arena;
    const struct api_peer *peer = find_peer(q, n);
    bool has_status = is_reporting(n), any = false;
    const struct str problems[] = {
        n->up ? STR_EMPTY : STR("is unreachable"),
        has_status && n->last_seen_age_ms > STATUS_STALE_MS
            ? arena_printf(a, "has not sent its status for %lld s",
                           (long long)(n->last_seen_age_ms / 1000))
            : STR_EMPTY,
        has_status && n->reload_failed ? STR("failed to reload its configuration") : STR_EMPTY,
        n->self ? load_problem(q, CONFIG_ALERTMANAGER) : STR_EMPTY,
        n->self ? load_problem(q, CONFIG_PROMETHEUS) : STR_EMPTY,
        has_status && n->config != majority->config ? STR("has a different configuration")
                                                    : STR_EMPTY,
        is_reporting_rules(n) && n->rules != majority->rules ? STR("has different rules")
                                                             : STR_EMPTY,
        has_status && n->silences != majority->silences ? STR("has different silences") : STR_EMPTY,
        has_status ? sharing_problem(q, n) : STR_EMPTY,
        peer && peer->tcp_fallback ? STR("does not respond to UDP, so messages are sent over TCP")
                                   : STR_EMPTY,
        has_status ? clock_problem(a, n->clock_ms) : STR_EMPTY,
        has_status ? n->problem : STR_EMPTY,
        n->self ? unreached_peers_problem(q) : STR_EMPTY,
    };

    jw_key_array(w, STR("problems"));
    for (size_t i = 0; i < ARRAY_LEN(problems); i++) {
        if (problems[i].n)
            jw_str(w, problems[i]);
        any = any || problems[i].n;
    }
    for (size_t i = 0; n->self && i < q->cluster.misconfigurations_count; i++) {
        jw_str(w, arena_printf(a, "reports: %.*s", STR_ARG(q->cluster.misconfigurations[i])));
        any = true;
    }
    jw_array_end(w);
    return any;
}

static bool write_node(struct json_writer *w, const struct api_op *q, const struct api_node *n,
                       const struct majority *majority)
{
    const struct api_peer *peer = find_peer(q, n);
    jw_object(w);
    jw_kv(w, STR("name"), n->name);
    jw_kv(w, STR("address"), n->address);
    if (peer && peer->host.n && !str_eq(peer->host, n->name))
        jw_kv(w, STR("host"), peer->host);
    jw_kv_bool(w, STR("self"), n->self);
    jw_kv_bool(w, STR("up"), n->up);
    if (peer && !n->self) {
        jw_kv(w, STR("alertSharing"), peer->alert_sharing);
        jw_kv_bool(w, STR("tcpFallback"), peer->tcp_fallback);
    }
    if (peer && peer->capabilities_count) {
        jw_key_array(w, STR("capabilities"));
        for (size_t i = 0; i < peer->capabilities_count; i++)
            jw_str(w, peer->capabilities[i]);
        jw_array_end(w);
    }

    if (n->tocsin) {
        jw_kv(w, STR("version"), n->version);
        if (n->phase.n)
            jw_kv(w, STR("phase"), n->phase);
        if (n->shard)
            jw_kv_u64(w, STR("shard"), n->shard);
        jw_kv(w, STR("configuration"),
              arena_printf(q->arena, "%012llx", (unsigned long long)n->config));
        if (n->reload_failed)
            jw_kv_bool(w, STR("reloadFailed"), true);
        if (n->rules)
            jw_kv_u64(w, STR("rules"), n->rules_count);
        jw_kv_u64(w, STR("silences"), n->silences_count);
        jw_kv_u64(w, STR("alerts"), n->alerts_count);
        jw_kv_f64(w, STR("clockOffsetSeconds"), (double)n->clock_ms / 1000);
        jw_kv_f64(w, STR("lastSeenAgeSeconds"), (double)n->last_seen_age_ms / 1000);
    }

    bool any = write_problems(w, q, n, majority);
    jw_object_end(w);
    return any;
}

static void on_nodes(struct api_op *q)
{
    struct api_call *c = q->user;
    struct json_writer w;
    bool consistent = true;
    if (!api_op_ok(q, 503, NULL))
        return;

    struct majority majority = { .silences = majority_value(q, 0, votes_on_silences, silences_of) };
    api_body_begin(c, &w);
    jw_object(&w);
    jw_kv(&w, STR("status"), q->cluster.status);
    jw_key_array(&w, STR("replicas"));
    for (size_t i = 0; i < q->nodes_count; i++) {
        const struct api_node *n = &q->nodes[i];
        if (i == 0 || n->shard != q->nodes[i - 1].shard) {
            majority.config = majority_value(q, n->shard, votes_on_config, config_of);
            majority.rules = majority_value(q, n->shard, votes_on_rules, rules_of);
        }
        consistent &= !write_node(&w, q, n, &majority);
    }
    jw_array_end(&w);
    jw_kv_bool(&w, STR("consistent"), consistent);
    if (c->api->load_status) {
        jw_key_array(&w, STR("components"));
        write_component(&w, q, CONFIG_ALERTMANAGER);
        write_component(&w, q, CONFIG_PROMETHEUS);
        jw_array_end(&w);
    }
    jw_object_end(&w);
    api_body_end(c);
}

void api_get_cluster(struct api_call *c)
{
    api_submit(c, API_NODES, on_nodes);
}
