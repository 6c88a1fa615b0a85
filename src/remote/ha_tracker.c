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
#include "remote/ha_tracker.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/wire/pb.h"

#define FORGET_MS (30 * 60 * 1000)

enum {
    RECORD_CLUSTER = 1,
    RECORD_REPLICA = 2,
    RECORD_ELECTED_AT = 3,
    RECORD_LAST_SEEN = 4,
    RECORD_FIELDS
};

struct election {
    struct buf cluster, replica;
    wall_ms elected_at, last_seen;

    /* The time of the last request from any replica, or 0 if this process has had none. */
    wall_ms last_request;
    wall_ms resumed; /* The time of the first request after a period without any (H4). */
};

struct ha_tracker {
    struct ha_tracker_config config;
    struct map clusters; /* Maps cluster names to struct election. */
};

struct ha_tracker *ha_tracker_new(const struct ha_tracker_config *config)
{
    struct ha_tracker *tracker = MEM_NEW(struct ha_tracker);
    tracker->config = *config;
    return tracker;
}

static void election_free(struct election *election)
{
    buf_deinit(&election->cluster);
    buf_deinit(&election->replica);
    mem_free(election);
}

void ha_tracker_free(struct ha_tracker *tracker)
{
    struct election *election;
    if (!tracker)
        return;
    for (size_t i = 0; (election = map_next(&tracker->clusters, &i)) != NULL;)
        election_free(election);
    map_deinit(&tracker->clusters);
    mem_free(tracker);
}

static void write_record(struct buf *out, const struct election *election)
{
    size_t at = pb_begin_delimited(out);
    pb_write_str(out, RECORD_CLUSTER, buf_view(&election->cluster));
    pb_write_str(out, RECORD_REPLICA, buf_view(&election->replica));
    pb_write_i64(out, RECORD_ELECTED_AT, election->elected_at);
    pb_write_i64(out, RECORD_LAST_SEEN, election->last_seen);
    pb_end(out, at);
}

static void remove_inactive(struct ha_tracker *tracker, wall_ms now)
{
    struct election *election;
    for (size_t i = 0; (election = map_next(&tracker->clusters, &i)) != NULL;)
        if (now - election->last_seen > FORGET_MS) {
            const struct election *removed =
                map_remove(&tracker->clusters, buf_view(&election->cluster));
            ASSERT(removed == election);
            election_free(election);
            i = 0; /* Removal invalidates the iteration. */
        }
}

/* Adds a cluster. Returns NULL if the limit is reached even after inactive clusters are removed. */
static struct election *election_new(struct ha_tracker *tracker, struct str cluster, wall_ms now)
{
    ASSERT(cluster.n <= HA_NAME_BYTES_MAX); /* Peers would ignore a longer name. */
    if (tracker->clusters.count >= tracker->config.clusters_max)
        remove_inactive(tracker, now);
    if (tracker->clusters.count >= tracker->config.clusters_max)
        return NULL;

    struct election *election = MEM_NEW(struct election);
    buf_str(&election->cluster, cluster);
    const struct election *before =
        map_put(&tracker->clusters, buf_view(&election->cluster), election);
    ASSERT(!before);
    return election;
}

static void elect(struct election *election, struct str replica, wall_ms elected_at,
                  wall_ms last_seen)
{
    ASSERT(replica.n <= HA_NAME_BYTES_MAX);
    buf_reset(&election->replica);
    buf_str(&election->replica, replica);
    election->elected_at = elected_at;
    election->last_seen = last_seen;
}

enum ha_result ha_tracker_check(struct ha_tracker *tracker, struct str cluster, struct str replica,
                                wall_ms now, struct str *elected, struct buf *updates)
{
    struct election *election = map_get(&tracker->clusters, cluster);
    bool is_new = !election;
    if (cluster.n > HA_NAME_BYTES_MAX || replica.n > HA_NAME_BYTES_MAX)
        return HA_TOO_LONG;
    if (is_new)
        election = election_new(tracker, cluster, now);
    if (!election)
        return HA_TOO_MANY;

    /* H4: the grace period is granted again only after the elected replica has been seen. */
    if (now - election->last_request >= tracker->config.failover_ms &&
        election->resumed <= election->last_seen)
        election->resumed = now;
    election->last_request = now;

    bool is_elected = !is_new && str_eq(buf_view(&election->replica), replica);
    *elected = buf_view(&election->replica);
    /* The last-seen time is recent enough, so there is nothing to broadcast (H2). */
    if (is_elected && now - election->last_seen < tracker->config.update_ms)
        return HA_ACCEPT;
    /* Another replica may take over only after the failover timeout and the grace period (H4). */
    if (!is_elected && !is_new && now - election->last_seen < tracker->config.failover_ms)
        return HA_REJECT;
    if (!is_elected && !is_new && now - election->resumed < tracker->config.update_ms)
        return HA_WAIT;

    if (is_elected)
        election->last_seen = now;
    else
        elect(election, replica, now, now);
    *elected = buf_view(&election->replica);
    write_record(updates, election);
    return HA_ACCEPT;
}

/* ---- peers ---- */

void ha_tracker_write(const struct ha_tracker *tracker, struct buf *out)
{
    const struct election *election;
    for (size_t i = 0; (election = map_next(&tracker->clusters, &i)) != NULL;)
        write_record(out, election);
}

/* Returns whether a peer's election of another replica overrides the local one (H1). */
static bool peer_wins(const struct ha_tracker *tracker, const struct election *local,
                      struct str replica, wall_ms elected_at, wall_ms last_seen)
{
    ASSERT(!str_eq(replica, buf_view(&local->replica)));
    int64_t lead_ms = last_seen - local->last_seen;
    if (lead_ms >= tracker->config.failover_ms || lead_ms <= -tracker->config.failover_ms)
        return lead_ms > 0;
    if (elected_at != local->elected_at)
        return elected_at < local->elected_at;
    return str_cmp(replica, buf_view(&local->replica)) < 0;
}

static void merge_one(struct ha_tracker *tracker, struct str cluster, struct str replica,
                      wall_ms elected_at, wall_ms last_seen, wall_ms now)
{
    struct election *election = map_get(&tracker->clusters, cluster);
    last_seen =
        min_i64(last_seen, now); /* A peer whose clock is ahead must not prolong an election. */
    if (cluster.n == 0 || replica.n == 0 || cluster.n > HA_NAME_BYTES_MAX ||
        replica.n > HA_NAME_BYTES_MAX || last_seen < now - FORGET_MS)
        return;

    if (!election) {
        election = election_new(tracker, cluster, now);
        if (election)
            elect(election, replica, elected_at, last_seen);
    } else if (str_eq(buf_view(&election->replica), replica)) {
        election->elected_at = min_i64(elected_at, election->elected_at);
        election->last_seen = max_i64(last_seen, election->last_seen);
    } else if (peer_wins(tracker, election, replica, elected_at, last_seen)) {
        elect(election, replica, elected_at, last_seen);
    }
}

bool ha_tracker_merge(struct ha_tracker *tracker, struct str bytes, wall_ms now, struct err *err)
{
    struct str record;
    bool failed = false;
    while (pb_delimited(&bytes, &record, &failed)) {
        struct pb_field fields[RECORD_FIELDS];
        if (!pb_last_fields(record, fields, ARRAY_LEN(fields)))
            return err_set(err, ERR_CORRUPT, "HA tracker election record is corrupt");
        merge_one(tracker, fields[RECORD_CLUSTER].bytes, fields[RECORD_REPLICA].bytes,
                  pb_i64(&fields[RECORD_ELECTED_AT]), pb_i64(&fields[RECORD_LAST_SEEN]), now);
    }
    return !failed || err_set(err, ERR_CORRUPT, "HA tracker election records are truncated");
}
