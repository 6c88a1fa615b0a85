/* What other replicas tell of themselves and of what they did: whatever comes, it can be listed, stays within its bounds, and what was
 * read is written the same. */
#include "alert/history/history.h"
#include "server/alertmanager/peer_status.h"

#include <stdlib.h>

/* What was read is written, and read the same. */
static void again(const struct history_event *e, struct arena *a)
{
    struct history *h = history_new(0);
    struct history_event same;
    struct buf written = { 0 };
    history_write(&written, e);
    history_hear(h, 1000000, buf_view(&written));
    struct history_view *v = history_view(h);
    if (!history_view_next(v, a, &same) || same.at != e->at || !str_eq(same.text, e->text) ||
        !str_eq(same.node, e->node) ||
        (e->list.n && history_part_of(&same, 0) != history_part_of(e, 0)))
        abort();
    history_view_free(v);
    history_free(h);
    buf_deinit(&written);
}

static void hear_events(struct str bytes)
{
    struct history *h = history_new(0);
    struct history_event e;
    struct arena a;
    size_t n = 0;
    wall_ms last = INT64_MAX;
    arena_init(&a, ARENA_NO_LIMIT);
    history_hear(h, 1000000, bytes);
    struct history_view *v = history_view(h);
    for (; history_view_next(v, &a, &e); n++) {
        if (e.at > last)
            abort(); /* one message leaves no disorder */
        last = e.at;
        if (n < 8)
            again(&e, &a);
    }
    history_view_free(v);
    history_free(h);
    arena_deinit(&a);
}

static void hear_cards(struct str bytes)
{
    struct node_cards *c = node_cards_new(1000);
    const struct api_node self = { .name = STR("self"), .self = true };
    const struct api_cluster nobody = { 0 };
    struct arena a;
    mono_ms now = { 1 };
    arena_init(&a, ARENA_NO_LIMIT);
    while (bytes.n) { /* each with a byte of length before it */
        size_t n = (uint8_t)bytes.p[0];
        n = n < bytes.n - 1 ? n : bytes.n - 1;
        node_cards_hear(c, now, 1000000, STR("a"), str_sub(bytes, 1, n));
        bytes = str_from(bytes, 1 + n);
        now.ms++;
    }
    wall_ms at_zero;
    if (node_cards_agreed_clock(c, now, &at_zero) && at_zero + now.ms < 0)
        abort();
    struct api_ask q = { 0 };
    node_cards_list(c, &a, now, &nobody, &self, &q);
    if (q.nodes_count == 0 || q.nodes_count > NODE_CARDS_MAX + 1)
        abort();
    for (size_t i = 0; i < q.nodes_count; i++)
        if (q.nodes[i].name.n == 0)
            abort();
    node_cards_free(c);
    arena_deinit(&a);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct str bytes = str_of((const char *)data, size);
    hear_events(bytes);
    hear_cards(bytes);
    return 0;
}
