/* GET /api/v2/tocsin/cluster: a row a replica, and what is wrong with it in words. Configuration and silences are compared with what
 * most replicas have, so that the odd one is named whichever of them is asked. */
#include "base/json/writer.h"
#include "server/api/api.h"

#define CLOCK_OFF_MS 2000  /* less may be the way of the message */
#define SILENT_MS    45000 /* three of its rounds */

/* What most of those have that tell of themselves; of equally many, what this one has. */
static uint64_t usual(const struct api_ask *q, uint64_t (*of)(const struct api_node *n))
{
    uint64_t best = 0;
    size_t most = 0;
    for (size_t i = 0; i < q->nodes_count; i++) {
        const struct api_node *n = &q->nodes[i];
        size_t same = 0;
        for (size_t k = 0; k < q->nodes_count; k++)
            same += q->nodes[k].tocsin && q->nodes[k].here && of(&q->nodes[k]) == of(n);
        if (n->tocsin && n->here && (same > most || (same == most && n->self))) {
            most = same;
            best = of(n);
        }
    }
    return best;
}

static uint64_t config_of(const struct api_node *n)
{
    return n->config;
}

static uint64_t silences_of(const struct api_node *n)
{
    return n->silences;
}

static struct str clock_trouble(struct arena *a, int64_t ms)
{
    if (ms <= CLOCK_OFF_MS && ms >= -CLOCK_OFF_MS)
        return STR_EMPTY;
    return arena_printf(a, "its clock is %.1f s %s", (double)(ms < 0 ? -ms : ms) / 1000,
                        ms < 0 ? "behind" : "ahead");
}

/* Peers that the flags name and that were never a member: without this an instance that is alone by mistake would look like a cluster in
 * good health. Members that failed have rows of their own. */
static struct str unmet_trouble(const struct api_ask *q)
{
    size_t failed = q->cluster.failed_count;
    for (size_t i = 0; i < q->nodes_count && failed; i++)
        failed -= !q->nodes[i].here;
    return failed ? arena_printf(q->arena, "has never reached %zu of its peers", failed)
                  : STR_EMPTY;
}

/* Returns whether there is any. */
static bool write_troubles(struct json_writer *w, const struct api_ask *q, const struct api_node *n,
                           uint64_t config, uint64_t silences)
{
    struct arena *a = q->arena;
    bool tells = n->here && n->tocsin, any = false;
    const struct str troubles[] = {
        n->here ? STR_EMPTY : STR("does not answer"),
        tells && n->heard_ms > SILENT_MS ? arena_printf(a, "has told nothing of itself for %lld s",
                                                        (long long)(n->heard_ms / 1000))
                                         : STR_EMPTY,
        tells && n->config != config ? STR("has another configuration") : STR_EMPTY,
        tells && n->silences != silences ? STR("has other silences") : STR_EMPTY,
        tells ? clock_trouble(a, n->clock_ms) : STR_EMPTY,
        tells ? n->trouble : STR_EMPTY,
        n->self ? unmet_trouble(q) : STR_EMPTY,
    };
    jw_key_array(w, STR("troubles"));
    for (size_t i = 0; i < ARRAY_LEN(troubles); i++) {
        if (troubles[i].n)
            jw_str(w, troubles[i]);
        any = any || troubles[i].n;
    }
    jw_array_end(w);
    return any;
}

static bool write_node(struct json_writer *w, const struct api_ask *q, const struct api_node *n,
                       uint64_t config, uint64_t silences)
{
    jw_object(w);
    jw_kv(w, STR("name"), n->name);
    jw_kv(w, STR("address"), n->address);
    jw_kv_bool(w, STR("self"), n->self);
    jw_kv_bool(w, STR("here"), n->here);
    if (n->tocsin) {
        jw_kv(w, STR("version"), n->version);
        jw_kv(w, STR("configuration"),
              arena_printf(q->arena, "%012llx", (unsigned long long)n->config));
        jw_kv_u64(w, STR("silences"), n->silences_count);
        jw_kv_u64(w, STR("alerts"), n->alerts_count);
        jw_kv_i64(w, STR("clockMilliseconds"), n->clock_ms);
        jw_kv_i64(w, STR("heardMilliseconds"), n->heard_ms);
    }
    bool any = write_troubles(w, q, n, config, silences);
    jw_object_end(w);
    return any;
}

static void cluster_done(struct api_ask *q)
{
    struct api_call *c = q->user;
    struct json_writer w;
    bool agree = true;
    if (!api_ask_ok(q, 503, NULL))
        return;
    uint64_t config = usual(q, config_of), silences = usual(q, silences_of);
    api_body_begin(c, &w);
    jw_object(&w);
    jw_kv(&w, STR("status"), q->cluster.status);
    jw_key_array(&w, STR("replicas"));
    for (size_t i = 0; i < q->nodes_count; i++)
        agree &= !write_node(&w, q, &q->nodes[i], config, silences);
    jw_array_end(&w);
    jw_kv_bool(&w, STR("agree"), agree);
    jw_object_end(&w);
    api_body_end(c);
}

void api_get_cluster(struct api_call *c)
{
    api_ask(c, API_NODES, cluster_done);
}
