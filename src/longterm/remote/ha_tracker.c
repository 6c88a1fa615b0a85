/* Elects replicas and merges the elections of peers.
 *
 * Rules:
 * - H1: If the last-seen times of two elections differ by the failover timeout or more, the more
 *   recent one wins. Otherwise the older election wins, so a node that has just started and elected
 *   the first replica it saw does not override its peers.
 * - H2: The last-seen time is broadcast only when it is older than update_ms, so a cluster costs
 *   one small gossip message per interval.
 * - H3: A cluster that has been inactive for 30 minutes may be removed.
 * - H4: If no replica has reached this node for a while, the node itself may have been at fault,
 *   and the elected replica then has a backlog that no other replica will send. It gets update_ms
 *   to return. This grace period is granted only once; otherwise a replica that sends rarely would
 *   never take over.
 *
 * A record is a length-prefixed protobuf message with the fields 1 cluster, 2 replica, 3 election
 * time and 4 last-seen time. Times are Unix milliseconds. */
#include "longterm/remote/ha_tracker.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/wire/pb.h"

#define FORGET_MS (30 * 60 * 1000)

struct election {
    struct buf cluster, replica;
    wall_ms since, seen;

    /* The time of the last request from any replica, or 0 if this process has had none. */
    wall_ms last_request;
    wall_ms resumed; /* The time of the first request after a period without any (H4). */
};

struct ha_tracker {
    struct ha_tracker_config c;
    struct map clusters; /* Maps cluster names to struct election. */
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

static void remove_inactive(struct ha_tracker *t, wall_ms now)
{
    struct election *e;
    for (size_t i = 0; (e = map_next(&t->clusters, &i)) != NULL;)
        if (now - e->seen > FORGET_MS) {
            const struct election *removed = map_remove(&t->clusters, buf_view(&e->cluster));
            ASSERT(removed == e);
            election_free(e);
            i = 0; /* Removal invalidates the iteration. */
        }
}

/* Adds a cluster. Returns NULL if the limit is reached even after inactive clusters are removed. */
static struct election *election_new(struct ha_tracker *t, struct str cluster, wall_ms now)
{
    ASSERT(cluster.n <= HA_NAME_BYTES_MAX); /* Peers would ignore a longer name. */
    if (t->clusters.count >= t->c.clusters_max)
        remove_inactive(t, now);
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

enum ha_result ha_tracker_check(struct ha_tracker *t, struct str cluster, struct str replica,
                                wall_ms now, struct str *elected, struct buf *updates)
{
    struct election *e = map_get(&t->clusters, cluster);
    bool is_new = !e;
    if (cluster.n > HA_NAME_BYTES_MAX || replica.n > HA_NAME_BYTES_MAX)
        return HA_TOO_LONG;
    if (is_new && !(e = election_new(t, cluster, now)))
        return HA_TOO_MANY;

    if (now - e->last_request >= t->c.failover_ms && e->resumed <= e->seen)
        e->resumed = now;
    e->last_request = now;

    bool same = !is_new && str_eq(buf_view(&e->replica), replica);
    *elected = buf_view(&e->replica);
    if (same && now - e->seen < t->c.update_ms)
        return HA_ACCEPT;
    if (!same && !is_new && now - e->seen < t->c.failover_ms)
        return HA_REJECT;
    if (!same && !is_new && now - e->resumed < t->c.update_ms)
        return HA_WAIT;

    if (same)
        e->seen = now;
    else
        elect(e, replica, now, now);
    *elected = buf_view(&e->replica);
    write_record(updates, e);
    return HA_ACCEPT;
}

/* ---- peers ---- */

void ha_tracker_write(const struct ha_tracker *t, struct buf *out)
{
    const struct election *e;
    for (size_t i = 0; (e = map_next(&t->clusters, &i)) != NULL;)
        write_record(out, e);
}

/* Returns whether a peer's election of another replica overrides the local one (H1). */
static bool wins(const struct ha_tracker *t, const struct election *local, struct str replica,
                 wall_ms since, wall_ms seen)
{
    ASSERT(!str_eq(replica, buf_view(&local->replica)));
    int64_t later = seen - local->seen;
    if (later >= t->c.failover_ms || later <= -t->c.failover_ms)
        return later > 0;
    if (since != local->since)
        return since < local->since;
    return str_cmp(replica, buf_view(&local->replica)) < 0;
}

static void merge_one(struct ha_tracker *t, struct str cluster, struct str replica, wall_ms since,
                      wall_ms seen, wall_ms now)
{
    struct election *e = map_get(&t->clusters, cluster);
    seen = seen < now ? seen : now; /* A peer whose clock is ahead must not prolong an election. */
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
            return err_set(err, ERR_CORRUPT, "HA tracker election record is corrupt");
        merge_one(t, f[1].bytes, f[2].bytes, pb_i64(&f[3]), pb_i64(&f[4]), now);
    }
    return !failed || err_set(err, ERR_CORRUPT, "HA tracker election records are truncated");
}
