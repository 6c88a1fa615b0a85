/* The metrics of the gossip and peer layers. The alertmanager_* metrics have Alertmanager's names
 * and meanings. The tocsin_* metrics count packets and dropped or rejected input. */
#include "gossip/gossip_int.h"
#include "gossip/peer.h"

static const double ping_bounds[] = { .005, .01, .025, .05, .1, .25, .5 };
static const double default_bounds[] = { .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10 };

#define STATS  struct gossip_stats
#define PREFIX "alertmanager_cluster_"

const struct metric_desc gossip_metrics[] = {
    METRIC(GAUGE, STATS, enabled, PREFIX "enabled",
           "1 if this process gossips with peers, 0 if --cluster.listen-address is empty."),
    METRIC(GAUGE, STATS, members, PREFIX "members",
           "Replicas that this one considers part of the cluster, including itself."),
    METRIC(GAUGE, STATS, health_score, PREFIX "health_score",
           "Rises when this replica misses probe responses or is suspected by peers, and lengthens "
           "its probe timeouts. 0 is normal."),
    METRIC(GAUGE, STATS, messages_queued, PREFIX "messages_queued",
           "Broadcasts waiting to be gossiped."),
    METRIC(COUNTER, STATS, messages_pruned, PREFIX "messages_pruned_total",
           "Broadcasts discarded because the gossip queue was too long."),
    METRIC(COUNTER, STATS, name_conflicts, PREFIX "peer_name_conflicts_total",
           "Times that two addresses claimed the same peer name."),
    METRIC(COUNTER, STATS, received_full, PREFIX "messages_received_total",
           "State updates and full state transfers that arrived from peers.",
           "msg_type=full_state"),
    METRIC(COUNTER, STATS, received_update, PREFIX "messages_received_total",
           "State updates and full state transfers that arrived from peers.", "msg_type=update"),
    METRIC(COUNTER, STATS, received_size_full, PREFIX "messages_received_size_total",
           "Bytes of state updates and full state transfers that arrived from peers.",
           "msg_type=full_state"),
    METRIC(COUNTER, STATS, received_size_update, PREFIX "messages_received_size_total",
           "Bytes of state updates and full state transfers that arrived from peers.",
           "msg_type=update"),
    METRIC(COUNTER, STATS, sent_full, PREFIX "messages_sent_total",
           "State updates and full state transfers sent to peers.", "msg_type=full_state"),
    METRIC(COUNTER, STATS, sent_update, PREFIX "messages_sent_total",
           "State updates and full state transfers sent to peers.", "msg_type=update"),
    METRIC(COUNTER, STATS, sent_size_full, PREFIX "messages_sent_size_total",
           "Bytes of state updates and full state transfers sent to peers.", "msg_type=full_state"),
    METRIC(COUNTER, STATS, sent_size_update, PREFIX "messages_sent_size_total",
           "Bytes of state updates and full state transfers sent to peers.", "msg_type=update"),
    METRIC_VEC(COUNTER, STATS, alive_messages, PREFIX "alive_messages_total",
               "Announcements received that a peer is alive.", "peer"),
    METRIC_HIST_VEC(STATS, pings_seconds, PREFIX "pings_seconds",
                    "Round-trip time of failure detector probes to a peer.", "peer", ping_bounds),
    METRIC_VEC(GAUGE, STATS, peer_info, PREFIX "peer_info",
               "Always 1. The label is this replica's peer name.", "peer"),
    METRIC_VEC(COUNTER, STATS, oversized_sent, "alertmanager_oversized_gossip_message_sent_total",
               "Updates sent over TCP because they did not fit in a gossip packet.", "key"),
    METRIC_VEC(COUNTER, STATS, oversized_failed,
               "alertmanager_oversized_gossip_message_failure_total",
               "Updates too large for a gossip packet whose TCP transfer failed.", "key"),
    METRIC_VEC(
        COUNTER, STATS, oversized_dropped, "alertmanager_oversized_gossip_message_dropped_total",
        "Updates too large for a gossip packet that were discarded because too many were waiting.",
        "key"),
    METRIC_HIST_VEC(STATS, oversize_seconds,
                    "alertmanager_oversize_gossip_message_duration_seconds",
                    "Time that the TCP transfer of an update too large for a gossip packet took.",
                    "key", default_bounds),
    METRIC(COUNTER, STATS, packets_received, "tocsin_cluster_packets_received_total",
           "Gossip packets received."),
    METRIC(COUNTER, STATS, packets_sent, "tocsin_cluster_packets_sent_total",
           "Gossip packets sent."),
    METRIC(COUNTER, STATS, packets_dropped_label, "tocsin_cluster_packets_dropped_total",
           "Incoming gossip packets that were discarded, by reason.", "reason=label"),
    METRIC(COUNTER, STATS, packets_dropped_crypt, "tocsin_cluster_packets_dropped_total",
           "Incoming gossip packets that were discarded, by reason.", "reason=encryption"),
    METRIC(COUNTER, STATS, packets_dropped_bad, "tocsin_cluster_packets_dropped_total",
           "Incoming gossip packets that were discarded, by reason.", "reason=content"),
    METRIC(COUNTER, STATS, streams_dropped_label, "tocsin_cluster_streams_dropped_total",
           "Incoming gossip streams that were closed unprocessed, by reason.", "reason=label"),
    METRIC(COUNTER, STATS, streams_dropped_crypt, "tocsin_cluster_streams_dropped_total",
           "Incoming gossip streams that were closed unprocessed, by reason.", "reason=encryption"),
    METRIC(COUNTER, STATS, streams_dropped_bad, "tocsin_cluster_streams_dropped_total",
           "Incoming gossip streams that were closed unprocessed, by reason.", "reason=content"),
    METRIC(COUNTER, STATS, streams_rejected, "tocsin_cluster_streams_dropped_total",
           "Incoming gossip streams that were closed unprocessed, by reason.", "reason=limit"),
    METRIC(COUNTER, STATS, nodes_rejected, "tocsin_cluster_nodes_rejected_total",
           "Peers rejected because the member list was full."),
    METRIC(COUNTER, STATS, merges_rejected, "tocsin_cluster_merges_rejected_total",
           "State exchanges rejected because the peer's protocol versions are incompatible."),
    METRIC(COUNTER, STATS, outbox_dropped, "tocsin_cluster_messages_dropped_total",
           "Messages between tocsin replicas discarded because their queue was full."),
    METRIC(
        COUNTER, STATS, alerts_ignored, "tocsin_cluster_alert_messages_ignored_total",
        "Messages about alerts that were ignored because alerts are not shared with their sender."),
};
const size_t gossip_metrics_count = ARRAY_LEN(gossip_metrics);

#undef STATS
#define STATS struct peer_stats

const struct metric_desc peer_metrics[] = {
    METRIC(GAUGE, STATS, failed_peers, PREFIX "failed_peers",
           "Peers that became unreachable and that this replica is trying to rejoin."),
    METRIC(GAUGE, STATS, position, "alertmanager_peer_position",
           "Index of this replica among the members sorted by name. Its peer wait is this value "
           "times --cluster.peer-timeout."),
    METRIC(COUNTER, STATS, joined, PREFIX "peers_joined_total",
           "Times that a peer entered the member list."),
    METRIC(COUNTER, STATS, left, PREFIX "peers_left_total",
           "Times that a peer left the member list or was declared dead."),
    METRIC(COUNTER, STATS, updated, PREFIX "peers_update_total",
           "Times that a member announced changed metadata."),
    METRIC(COUNTER, STATS, reconnections, PREFIX "reconnections_total",
           "Successful attempts to rejoin a failed peer."),
    METRIC(COUNTER, STATS, reconnections_failed, PREFIX "reconnections_failed_total",
           "Unsuccessful attempts to rejoin a failed peer."),
    METRIC(COUNTER, STATS, refresh_join, PREFIX "refresh_join_total",
           "Successful joins of addresses found by resolving --cluster.peer again."),
    METRIC(COUNTER, STATS, refresh_join_failed, PREFIX "refresh_join_failed_total",
           "Unsuccessful joins of addresses found by resolving --cluster.peer again."),
};
const size_t peer_metrics_count = ARRAY_LEN(peer_metrics);

struct counter *gossip_stats_by_key(struct metric_vec *vec, struct str key)
{
    static struct counter dummy; /* Simulations use statistics without vectors. */
    return vec ? metric_vec_counter(vec, &key) : &dummy;
}

void gossip_stats_init(struct gossip_stats *stats)
{
    static const char *const keys[] = { "nfl", "sil" };
    *stats = (struct gossip_stats){ 0 };
    metric_stats_init(gossip_metrics, gossip_metrics_count, stats);
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        struct str key = str_c(keys[i]);
        (void)metric_vec_counter(stats->oversized_sent, &key);
        (void)metric_vec_counter(stats->oversized_failed, &key);
        (void)metric_vec_counter(stats->oversized_dropped, &key);
        (void)metric_vec_histogram(stats->oversize_seconds, &key);
    }
}

void gossip_stats_deinit(struct gossip_stats *stats)
{
    metric_stats_deinit(gossip_metrics, gossip_metrics_count, stats);
}
