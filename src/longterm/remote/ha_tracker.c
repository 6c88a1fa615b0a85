/* H1  Of two elections in one cluster the later sign of life counts. While both are fresh, the one that has been in force for longer: a node
 *     that has just started, and elected whoever came first, does not overturn the others.
 * H2  Signs of life are told when they are older than update_ms, so a cluster costs the mesh one small message in that time.
 * H3  A cluster that was silent for half an hour is forgotten.
 * H4  When no replica has reached this node, the fault may be its own, and the elected one has a backlog that no other will send again. It
 *     gets update_ms to come back: once, or a replica that sends seldom would never take over.
 *
 * A record, with its length before it: 1 cluster, 2 replica, 3 elected at, 4 last sign of life (ms). */
#include "longterm/remote/ha_tracker.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/wire/pb.h"

#define FORGET_MS (30 * 60 * 1000)

struct election {
    struct buf cluster, replica;
    wall_ms since, seen;
    wall_ms asked;   /* when any replica was here last; 0: not in this process */
    wall_ms resumed; /* when one came after none had (H4) */
};

struct ha_tracker {
    struct ha_tracker_config c;
    struct map clusters; /* struct election by cluster */
};

struct ha_tracker *ha_tracker_new(const struct ha_tracker_config *c)
{
    struct ha_tracker *t = MEM_NEW(struct ha_tracker);
    t->c = *c;
    return t;
}

static void election_free(struct election *e)
{
    buf_deinit(&e->cluster);
    buf_deinit(&e->replica);
    mem_free(e);
}

void ha_tracker_free(struct ha_tracker *t)
{
    struct election *e;
    if (!t)
        return;
    for (size_t i = 0; (e = map_next(&t->clusters, &i)) != NULL;)
        election_free(e);
    map_deinit(&t->clusters);
    mem_free(t);
}

static void write_record(struct buf *out, const struct election *e)
{
    size_t at = pb_begin_delimited(out);
    pb_write_str(out, 1, buf_view(&e->cluster));
    pb_write_str(out, 2, buf_view(&e->replica));
    pb_write_i64(out, 3, e->since);
    pb_write_i64(out, 4, e->seen);
    pb_end(out, at);
}

static void forget_old(struct ha_tracker *t, wall_ms now)
{
    struct election *e;
    for (size_t i = 0; (e = map_next(&t->clusters, &i)) != NULL;)
        if (now - e->seen > FORGET_MS) {
            const struct election *removed = map_remove(&t->clusters, buf_view(&e->cluster));
            ASSERT(removed == e);
            election_free(e);
            i = 0; /* a walk does not survive that */
        }
}

/* NULL: there are too many. */
static struct election *election_new(struct ha_tracker *t, struct str cluster, wall_ms now)
{
    ASSERT(cluster.n <= HA_NAME_BYTES_MAX); /* or peers would pass its records over */
    if (t->clusters.count >= t->c.clusters_max)
        forget_old(t, now);
    if (t->clusters.count >= t->c.clusters_max)
        return NULL;
    struct election *e = MEM_NEW(struct election);
    buf_str(&e->cluster, cluster);
    const struct election *before = map_put(&t->clusters, buf_view(&e->cluster), e);
    ASSERT(!before);
    return e;
}

static void elect(struct election *e, struct str replica, wall_ms since, wall_ms seen)
{
    ASSERT(replica.n <= HA_NAME_BYTES_MAX);
    buf_reset(&e->replica);
    buf_str(&e->replica, replica);
    e->since = since;
    e->seen = seen;
}

enum ha_verdict ha_tracker_ask(struct ha_tracker *t, struct str cluster, struct str replica,
                               wall_ms now, struct str *elected, struct buf *news)
{
    struct election *e = map_get(&t->clusters, cluster);
    bool is_new = !e;
    if (cluster.n > HA_NAME_BYTES_MAX || replica.n > HA_NAME_BYTES_MAX)
        return HA_TOO_LONG;
    if (is_new && !(e = election_new(t, cluster, now)))
        return HA_TOO_MANY;
    if (now - e->asked >= t->c.failover_ms && e->resumed <= e->seen)
        e->resumed = now;
    e->asked = now;
    bool same = !is_new && str_eq(buf_view(&e->replica), replica);
    *elected = buf_view(&e->replica);
    if (same && now - e->seen < t->c.update_ms)
        return HA_TAKE;
    if (!same && !is_new && now - e->seen < t->c.failover_ms)
        return HA_REFUSE;
    if (!same && !is_new && now - e->resumed < t->c.update_ms)
        return HA_WAIT;
    if (same)
        e->seen = now;
    else
        elect(e, replica, now, now);
    *elected = buf_view(&e->replica);
    write_record(news, e);
    return HA_TAKE;
}

/* ---- peers ---- */

void ha_tracker_write(const struct ha_tracker *t, struct buf *out)
{
    const struct election *e;
    for (size_t i = 0; (e = map_next(&t->clusters, &i)) != NULL;)
        write_record(out, e);
}

static bool wins(const struct ha_tracker *t, const struct election *mine, struct str replica,
                 wall_ms since, wall_ms seen)
{
    ASSERT(!str_eq(replica, buf_view(&mine->replica))); /* H1 is about rivals */
    int64_t later = seen - mine->seen;
    if (later >= t->c.failover_ms || later <= -t->c.failover_ms)
        return later > 0;
    if (since != mine->since)
        return since < mine->since;
    return str_cmp(replica, buf_view(&mine->replica)) < 0;
}

static void merge_one(struct ha_tracker *t, struct str cluster, struct str replica, wall_ms since,
                      wall_ms seen, wall_ms now)
{
    struct election *e = map_get(&t->clusters, cluster);
    seen = seen < now ? seen : now; /* a clock that is ahead keeps nobody elected */
    if (cluster.n == 0 || replica.n == 0 || cluster.n > HA_NAME_BYTES_MAX ||
        replica.n > HA_NAME_BYTES_MAX || seen < now - FORGET_MS)
        return;
    if (!e) {
        e = election_new(t, cluster, now);
        if (e)
            elect(e, replica, since, seen);
    } else if (str_eq(buf_view(&e->replica), replica)) {
        e->since = since < e->since ? since : e->since;
        e->seen = seen > e->seen ? seen : e->seen;
    } else if (wins(t, e, replica, since, seen)) {
        elect(e, replica, since, seen);
    }
}

bool ha_tracker_merge(struct ha_tracker *t, struct str bytes, wall_ms now, struct err *err)
{
    struct str record;
    bool failed = false;
    while (pb_delimited(&bytes, &record, &failed)) {
        struct pb_field f[5];
        if (!pb_last_fields(record, f, ARRAY_LEN(f)))
            return err_set(err, ERR_CORRUPT, "an election of the HA tracker is damaged");
        merge_one(t, f[1].bytes, f[2].bytes, pb_i64(&f[3]), pb_i64(&f[4]), now);
    }
    return !failed || err_set(err, ERR_CORRUPT, "elections of the HA tracker are cut");
}
