/* Fuzzes the status messages and history events that peers send. The resulting state must be
 * listable and stay within its limits, and decoded data must survive a round trip. */
#include "alert/history/catch_up.h"
#include "cluster/peer_status.h"

#include <stdlib.h>

/* Checks that an event survives encoding and decoding. */
static void check_event_round_trip(const struct history_event *e, struct arena *a)
{
    struct history *h = history_new(0);
    struct history_event same;
    struct buf written = { 0 };
    history_write(&written, e);
    history_merge(h, 1000000, buf_view(&written), NULL, NULL);
    struct history_view *v = history_view(h);
    if (!history_view_next(v, a, &same) || same.at != e->at || !str_eq(same.text, e->text) ||
        !str_eq(same.node, e->node) ||
        (e->list.n && history_part_of(&same, 0) != history_part_of(e, 0)))
        abort();
    history_view_free(v);
    history_free(h);
    buf_deinit(&written);
}

static void receive_events(struct str bytes)
{
    struct history *h = history_new(0);
    struct history_event e;
    struct arena a;
    size_t n = 0;
    wall_ms last = INT64_MAX;
    arena_init(&a, ARENA_NO_LIMIT);
    history_merge(h, 1000000, bytes, NULL, NULL);
    struct history_view *v = history_view(h);
    for (; history_view_next(v, &a, &e); n++) {
        if (e.at > last)
            abort(); /* A single message must leave the events in order. */
        last = e.at;
        if (n < 8)
            check_event_round_trip(&e, &a);
    }
    history_view_free(v);

    /* The same bytes also serve as a page of missed events and as a request for one. */
    struct history_catch_up *catch_up = history_catch_up_new(h, 1000000, /*retention_ms=*/1000000);
    struct buf page = { 0 };
    history_catch_up_add_peer(catch_up, 1000000, STR("peer"), /*shares_alerts=*/true);
    history_catch_up_receive(catch_up, 1000000, bytes);
    history_catch_up_requested_until(bytes);
    history_catch_up_respond(h, 1000000, STR("self"), bytes, &page);
    buf_deinit(&page);
    history_catch_up_free(catch_up);
    history_free(h);
    arena_deinit(&a);
}

/* Delivers a sequence of status messages from one peer. The list of replicas must then be non-empty
 * and within its limit, and each replica must have a name. */
static void receive_statuses(struct str bytes)
{
    struct peer_status_table *c = peer_status_table_new(1000);
    const struct replica_status self = { .name = STR("self"), .self = true };
    const struct replica_view none = { 0 };
    struct arena a;
    mono_ms now = { 1 };
    arena_init(&a, ARENA_NO_LIMIT);
    while (bytes.n) { /* Each message is preceded by a length byte. */
        size_t n = (uint8_t)bytes.p[0];
        n = n < bytes.n - 1 ? n : bytes.n - 1;
        peer_status_receive(c, now, STR("a"), str_sub(bytes, 1, n));
        bytes = str_from(bytes, 1 + n);
        now.ms++;
    }
    if (peer_status_skew_ms(c, now, 1000000) < 0)
        abort();
    size_t count;
    const struct replica_status *v = peer_status_list(c, &a, now, 1000000, &none, &self, &count);
    if (count == 0 || count > PEER_STATUS_PEERS_MAX + 1)
        abort();
    for (size_t i = 0; i < count; i++)
        if (v[i].name.n == 0)
            abort();
    peer_status_table_free(c);
    arena_deinit(&a);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct str bytes = str_of((const char *)data, size);
    receive_events(bytes);
    receive_statuses(bytes);
    return 0;
}
