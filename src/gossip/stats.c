/* The metrics of the gossip and peer layers. The alertmanager_* metrics have Alertmanager's names
 * and meanings. The tocsin_* metrics count packets and dropped or rejected input. */
#include "gossip/gossip_int.h"
#include "gossip/peer.h"

static const double ping_bounds[] = { .005, .01, .025, .05, .1, .25, .5 };
static const double default_bounds[] = { .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10 };

#define G  struct gossip_stats
#define AM "alertmanager_cluster_"

const struct metric_desc gossip_metrics[] = {
    METRIC(GAUGE, G, enabled, AM "enabled",
           "1 if this process gossips with peers, 0 if --cluster.listen-address is empty."),
    METRIC(GAUGE, G, members, AM "members",
           "Replicas that this one considers part of the cluster, including itself."),
    METRIC(GAUGE, G, health_score, AM "health_score",
           "Rises when this replica misses probe responses or is suspected by peers, and lengthens "
           "its probe timeouts. 0 is normal."),
    METRIC(GAUGE, G, messages_queued, AM "messages_queued", "Broadcasts waiting to be gossiped."),
    METRIC(COUNTER, G, messages_pruned, AM "messages_pruned_total",
           "Broadcasts discarded because the gossip queue was too long."),
    METRIC(COUNTER, G, name_conflicts, AM "peer_name_conflicts_total",
           "Times that two addresses claimed the same peer name."),
    METRIC(COUNTER, G, received_full, AM "messages_received_total",
           "State updates and full state transfers that arrived from peers.",
           "msg_type=full_state"),
    METRIC(COUNTER, G, received_update, AM "messages_received_total",
           "State updates and full state transfers that arrived from peers.", "msg_type=update"),
    METRIC(COUNTER, G, received_size_full, AM "messages_received_size_total",
           "Bytes of state updates and full state transfers that arrived from peers.",
           "msg_type=full_state"),
    METRIC(COUNTER, G, received_size_update, AM "messages_received_size_total",
           "Bytes of state updates and full state transfers that arrived from peers.",
           "msg_type=update"),
    METRIC(COUNTER, G, sent_full, AM "messages_sent_total",
           "State updates and full state transfers sent to peers.", "msg_type=full_state"),
    METRIC(COUNTER, G, sent_update, AM "messages_sent_total",
           "State updates and full state transfers sent to peers.", "msg_type=update"),
    METRIC(COUNTER, G, sent_size_full, AM "messages_sent_size_total",
           "Bytes of state updates and full state transfers sent to peers.", "msg_type=full_state"),
    METRIC(COUNTER, G, sent_size_update, AM "messages_sent_size_total",
           "Bytes of state updates and full state transfers sent to peers.", "msg_type=update"),
    METRIC_VEC(COUNTER, G, alive_messages, AM "alive_messages_total",
               "Announcements received that a peer is alive.", "peer"),
    METRIC_HIST_VEC(G, pings_seconds, AM "pings_seconds",
                    "Round-trip time of failure detector probes to a peer.", "peer", ping_bounds),
    METRIC_VEC(GAUGE, G, peer_info, AM "peer_info",
               "Always 1. The label is this replica's peer name.", "peer"),
    METRIC_VEC(COUNTER, G, oversized_sent, "alertmanager_oversized_gossip_message_sent_total",
               "Updates sent over TCP because they did not fit in a gossip packet.", "key"),
    METRIC_VEC(COUNTER, G, oversized_failed, "alertmanager_oversized_gossip_message_failure_total",
               "Updates too large for a gossip packet whose TCP transfer failed.", "key"),
    METRIC_VEC(
        COUNTER, G, oversized_dropped, "alertmanager_oversized_gossip_message_dropped_total",
        "Updates too large for a gossip packet that were discarded because too many were waiting.",
        "key"),
    METRIC_HIST_VEC(G, oversize_seconds, "alertmanager_oversize_gossip_message_duration_seconds",
                    "Time that the TCP transfer of an update too large for a gossip packet took.",
                    "key", default_bounds),
    METRIC(COUNTER, G, packets_received, "tocsin_cluster_packets_received_total",
           "Gossip packets received."),
    METRIC(COUNTER, G, packets_sent, "tocsin_cluster_packets_sent_total", "Gossip packets sent."),
    METRIC(COUNTER, G, packets_dropped_label, "tocsin_cluster_packets_dropped_total",
           "Incoming gossip packets that were discarded, by reason.", "reason=label"),
    METRIC(COUNTER, G, packets_dropped_crypt, "tocsin_cluster_packets_dropped_total",
           "Incoming gossip packets that were discarded, by reason.", "reason=encryption"),
    METRIC(COUNTER, G, packets_dropped_bad, "tocsin_cluster_packets_dropped_total",
           "Incoming gossip packets that were discarded, by reason.", "reason=content"),
    METRIC(COUNTER, G, streams_dropped_label, "tocsin_cluster_streams_dropped_total",
           "Incoming gossip streams that were closed unprocessed, by reason.", "reason=label"),
    METRIC(COUNTER, G, streams_dropped_crypt, "tocsin_cluster_streams_dropped_total",
           "Incoming gossip streams that were closed unprocessed, by reason.", "reason=encryption"),
    METRIC(COUNTER, G, streams_dropped_bad, "tocsin_cluster_streams_dropped_total",
           "Incoming gossip streams that were closed unprocessed, by reason.", "reason=content"),
    METRIC(COUNTER, G, streams_rejected, "tocsin_cluster_streams_dropped_total",
           "Incoming gossip streams that were closed unprocessed, by reason.", "reason=limit"),
    METRIC(COUNTER, G, nodes_rejected, "tocsin_cluster_nodes_rejected_total",
           "Peers rejected because the member list was full."),
    METRIC(COUNTER, G, merges_rejected, "tocsin_cluster_merges_rejected_total",
           "State exchanges rejected because the peer's protocol versions are incompatible."),
    METRIC(COUNTER, G, outbox_dropped, "tocsin_cluster_messages_dropped_total",
           "Messages between tocsin replicas discarded because their queue was full."),
    METRIC(
        COUNTER, G, alerts_ignored, "tocsin_cluster_alert_messages_ignored_total",
        "Messages about alerts that were ignored because alerts are not shared with their sender."),
};
const size_t gossip_metrics_count = ARRAY_LEN(gossip_metrics);

#undef G
#define G struct peer_stats

const struct metric_desc peer_metrics[] = {
    METRIC(GAUGE, G, failed_peers, AM "failed_peers",
           "Peers that became unreachable and that this replica is trying to rejoin."),
    METRIC(GAUGE, G, position, "alertmanager_peer_position",
           "Index of this replica among the members sorted by name. Its peer wait is this value "
           "times --cluster.peer-timeout."),
    METRIC(COUNTER, G, joined, AM "peers_joined_total",
           "Times that a peer entered the member list."),
    METRIC(COUNTER, G, left, AM "peers_left_total",
           "Times that a peer left the member list or was declared dead."),
    METRIC(COUNTER, G, updated, AM "peers_update_total",
           "Times that a member announced changed metadata."),
    METRIC(COUNTER, G, reconnections, AM "reconnections_total",
           "Successful attempts to rejoin a failed peer."),
    METRIC(COUNTER, G, reconnections_failed, AM "reconnections_failed_total",
           "Unsuccessful attempts to rejoin a failed peer."),
    METRIC(COUNTER, G, refresh_join, AM "refresh_join_total",
           "Successful joins of addresses found by resolving --cluster.peer again."),
    METRIC(COUNTER, G, refresh_join_failed, AM "refresh_join_failed_total",
           "Unsuccessful joins of addresses found by resolving --cluster.peer again."),
};
const size_t peer_metrics_count = ARRAY_LEN(peer_metrics);

struct counter *stats_by_key(struct metric_vec *v, struct str key)
{
    static struct counter dummy; /* Simulations use statistics without vectors. */
    return v ? metric_vec_counter(v, &key) : &dummy;
}

void gossip_stats_init(struct gossip_stats *s)
{
    static const char *const keys[] = { "nfl", "sil" };
    *s = (struct gossip_stats){ 0 };
    metric_stats_init(gossip_metrics, gossip_metrics_count, s);
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        struct str key = str_c(keys[i]);
        (void)metric_vec_counter(s->oversized_sent, &key);
        (void)metric_vec_counter(s->oversized_failed, &key);
        (void)metric_vec_counter(s->oversized_dropped, &key);
        (void)metric_vec_histogram(s->oversize_seconds, &key);
    }
}

void gossip_stats_deinit(struct gossip_stats *s)
{
    metric_stats_deinit(gossip_metrics, gossip_metrics_count, s);
}
