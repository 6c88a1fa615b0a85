/* Implements both sides of the exchange that catch_up.h describes. The responder keeps no state. */
#include "alert/history/catch_up.h"

#include "alert/history/texts.h"
#include "base/dropped.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/wire/varint.h"

#include <sys/queue.h>

#define ATTEMPTS_MAX 10

/* A page nears this size only if thousands of events have the same time. The rest is omitted. */
#define PAGE_BYTES_MAX ((size_t)4 << 20)

/* A replica receives no alerts from its peers until it has joined them. Up to this much of that
 * time counts as downtime. */
#define JOIN_MS 30000

/* Peers that join more than this long after the first one are not asked about the downtime. */
#define DOWNTIME_KEPT_MS 300000

/* The length of the parts of the downtime. Two replicas record an alert event within this time. */
#define SLOT_MS 10000

/* A peer whose clock differs by more than this has its own times for the same incidents, so they
 * would be listed twice. */
#define CLOCK_SKEW_MAX_MS 30000

struct period {
    wall_ms after, until;
};

struct peer {
    TAILQ_ENTRY(peer) link;
    struct buf name;
    uint64_t number; /* Counts the joins, from 1. */
    bool shares_alerts, started;
    wall_ms since;        /* The next page starts after this time. */
    wall_ms requested_at; /* When that page was first requested. */
    int attempts;
};

struct history_catch_up {
    struct history *history;
    int64_t retention_ms;
    TAILQ_HEAD(, peer) peers; /* The first one is being asked. */
    uint64_t joins;
    wall_ms first_join;
    struct period downtime; /* Zero once it is no longer fetched. */

    /* Map a time divided by SLOT_MS to the number of the peer that supplied its alert events, and
     * its texts. A peer can have the former without the latter. */
    struct int_map64 suppliers, text_suppliers;
    struct map64 sharing; /* The hashed names of the current peers that share alerts. */
};

struct history_catch_up *history_catch_up_new(struct history *history, wall_ms now,
                                              int64_t retention_ms)
{
    struct history_catch_up *catch_up = MEM_NEW(struct history_catch_up);
    catch_up->history = history;
    catch_up->retention_ms = retention_ms;
    catch_up->downtime = (struct period){ history_extent(history).newest, now + JOIN_MS };
    TAILQ_INIT(&catch_up->peers);
    return catch_up;
}

static void remove_peer(struct history_catch_up *catch_up, struct peer *peer)
{
    TAILQ_REMOVE(&catch_up->peers, peer, link);
    buf_deinit(&peer->name);
    mem_free(peer);
    history_set_catching_up(catch_up->history, !TAILQ_EMPTY(&catch_up->peers));
}

void history_catch_up_free(struct history_catch_up *catch_up)
{
    while (!TAILQ_EMPTY(&catch_up->peers))
        remove_peer(catch_up, TAILQ_FIRST(&catch_up->peers));
    int_map64_deinit(&catch_up->suppliers);
    int_map64_deinit(&catch_up->text_suppliers);
    map64_deinit(&catch_up->sharing);
    mem_free(catch_up);
}

void history_catch_up_add_peer(struct history_catch_up *catch_up, wall_ms now, struct str name,
                               bool shares_alerts)
{
    if (catch_up->joins == 0) {
        catch_up->first_join = now;
        catch_up->downtime.until = min_i64(catch_up->downtime.until, now);
    } else if (TAILQ_EMPTY(&catch_up->peers) && now - catch_up->first_join > DOWNTIME_KEPT_MS) {
        catch_up->downtime = (struct period){ 0 };
    }
    catch_up->joins++;
    if (shares_alerts)
        map64_put(&catch_up->sharing, str_hash(name, 0), catch_up);

    struct peer *peer = MEM_NEW(struct peer);
    buf_str(&peer->name, name);
    peer->number = catch_up->joins;
    peer->shares_alerts = shares_alerts;
    TAILQ_INSERT_TAIL(&catch_up->peers, peer, link);
    history_set_catching_up(catch_up->history, /*is_catching_up=*/true);
}

void history_catch_up_remove_peer(struct history_catch_up *catch_up, struct str name)
{
    map64_remove(&catch_up->sharing, str_hash(name, 0));
    struct peer *peer = TAILQ_FIRST(&catch_up->peers);
    while (peer && !str_eq(buf_view(&peer->name), name))
        peer = TAILQ_NEXT(peer, link);
    if (peer)
        remove_peer(catch_up, peer);
}

/* Returns the time after which events are wanted. Earlier ones would be dropped again, or would
 * extend the history by a period for which it has no alert events. */
static wall_ms wanted_since(const struct history_catch_up *catch_up, wall_ms now)
{
    const struct history_extent extent = history_extent(catch_up->history);
    wall_ms since = extent.oldest;
    if (catch_up->downtime.until && !extent.is_full)
        since = min_i64(since, catch_up->downtime.after);
    return max_i64(min_i64(since, now), now - catch_up->retention_ms);
}

static struct period alert_period(const struct history_catch_up *catch_up, const struct peer *peer)
{
    return peer->shares_alerts ? catch_up->downtime : (struct period){ 0 };
}

struct str history_catch_up_request(struct history_catch_up *catch_up, wall_ms now, struct str self,
                                    struct buf *request)
{
    struct peer *peer = TAILQ_FIRST(&catch_up->peers);
    if (peer && peer->attempts == ATTEMPTS_MAX) {
        remove_peer(catch_up, peer);
        peer = TAILQ_FIRST(&catch_up->peers);
    }
    if (!peer)
        return STR_EMPTY;

    if (!peer->started)
        peer->since = wanted_since(catch_up, now);
    if (peer->attempts == 0)
        peer->requested_at = now;
    peer->started = true;
    peer->attempts++;

    const struct period alerts = alert_period(catch_up, peer);
    uvarint_write(request, peer->number);
    varint_write(request, peer->since);
    varint_write(request, alerts.after);
    varint_write(request, alerts.until);
    buf_str(request, self);
    return buf_view(&peer->name);
}

static bool is_alert_event_in(struct period period, const struct history_event *event)
{
    const wall_ms began_at =
        event->kind == HISTORY_OUTCOME ? history_happened_at(event) : event->at;
    return (event->kind == HISTORY_FIRING || event->kind == HISTORY_RESOLVED ||
            event->kind == HISTORY_MUTED || event->kind == HISTORY_OUTCOME ||
            event->kind == HISTORY_UNMUTED || event->kind == HISTORY_DROPPED) &&
           event->at > period.after && began_at <= period.until;
}

struct page_builder {
    struct str self;
    struct period alerts;
    struct buf events;
};

static bool add_to_page(void *arg, const struct history_event *event)
{
    struct page_builder *builder = arg;
    if (history_kind_is_broadcast(event->kind) || is_alert_event_in(builder->alerts, event)) {
        struct history_event named = *event;
        if (!named.node.n)
            named.node = builder->self;
        if (builder->events.n < PAGE_BYTES_MAX)
            history_write(&builder->events, &named);
        else
            dropped_count(DROPPED_HISTORY_EVENT);
    }
    return true;
}

/* Removes the fields before the requester's name. Returns false if they are malformed. */
static bool take_request(struct str *request, uint64_t *number, wall_ms *since,
                         struct period *alerts)
{
    return uvarint_take(request, number) && varint_take(request, since) &&
           varint_take(request, &alerts->after) && varint_take(request, &alerts->until);
}

wall_ms history_catch_up_requested_until(struct str request)
{
    uint64_t number;
    wall_ms since;
    struct period alerts;
    return take_request(&request, &number, &since, &alerts) ? alerts.until : 0;
}

struct str history_catch_up_respond(const struct history *history, wall_ms now, struct str self,
                                    struct str request, struct buf *page)
{
    struct page_builder builder = { .self = self };
    uint64_t number;
    wall_ms since;
    if (!take_request(&request, &number, &since, &builder.alerts))
        return STR_EMPTY;

    uvarint_write(page, number);
    varint_write(page, since);
    const wall_ms until = history_visit_page(history, since, add_to_page, &builder);
    history_texts_write_page(history_texts_of(history), max_i64(since, builder.alerts.after),
                             min_i64(until, builder.alerts.until), self, &builder.events,
                             PAGE_BYTES_MAX);
    varint_write(page, until);
    buf_str(page, buf_view(&builder.events));
    uvarint_write(page, 0); /* An empty event ends the list. */
    varint_write(page, now);
    buf_deinit(&builder.events);
    return request; /* Only the name is left. */
}

/* Makes the peer the supplier for a time. Returns false if another one has supplied a time near
 * it. */
static bool claim_time(struct int_map64 *suppliers, const struct peer *peer, wall_ms at)
{
    const int64_t slot = at / SLOT_MS;
    for (int64_t nearby = slot - 1; nearby <= slot + 1; nearby++) {
        const uint64_t supplier = int_map64_get(suppliers, (uint64_t)nearby);
        if (supplier && supplier != peer->number)
            return false;
    }
    int_map64_put(suppliers, (uint64_t)slot, peer->number);
    return true;
}

struct page_reader {
    struct history_catch_up *catch_up;
    const struct peer *peer;
    wall_ms now;
    struct history_text_reader texts;
};

/* Stores a text of the downtime. Every text is read, because later ones may refer to its values. */
static void receive_text(struct page_reader *reader, const struct history_event *event)
{
    struct history_catch_up *catch_up = reader->catch_up;
    const struct period period = alert_period(catch_up, reader->peer);
    struct history_text text;
    if (history_text_read(&reader->texts, event, &text) && event->at > period.after &&
        event->at <= period.until && claim_time(&catch_up->text_suppliers, reader->peer, event->at))
        history_texts_add(history_texts_of(catch_up->history), min_i64(event->at, reader->now),
                          &text);
}

/* Accepts an alert event of the downtime, unless another peer has supplied one near that time. */
static bool accept_alert_event(void *arg, const struct history_event *event)
{
    struct page_reader *reader = arg;
    struct history_catch_up *catch_up = reader->catch_up;
    if (event->kind == HISTORY_TEXT)
        receive_text(reader, event);
    if (!is_alert_event_in(alert_period(catch_up, reader->peer), event))
        return false;
    if (event->at > catch_up->downtime.until)
        return true; /* It is a record, whose copies merge. */
    return claim_time(&catch_up->suppliers, reader->peer, event->at);
}

/* Returns true if the clock reading after the events of a page is far from the period in which the
 * page was written. A delay only lengthens that period. Earlier versions send no reading. */
static bool clock_differs(struct str events, wall_ms requested_at, wall_ms now)
{
    struct str event;
    do {
        if (!uvarint_take_str(&events, &event))
            return false;
    } while (event.n);

    wall_ms clock;
    return varint_take(&events, &clock) &&
           (clock < requested_at - CLOCK_SKEW_MAX_MS || clock > now + CLOCK_SKEW_MAX_MS);
}

bool history_catch_up_receive(struct history_catch_up *catch_up, wall_ms now, struct str page)
{
    struct peer *peer = TAILQ_FIRST(&catch_up->peers);
    uint64_t number;
    wall_ms since, until;
    if (!uvarint_take(&page, &number) || !varint_take(&page, &since) || !varint_take(&page, &until))
        return false;
    if (!peer || number != peer->number || since != peer->since || until <= since)
        return false;

    if (clock_differs(page, peer->requested_at, now)) {
        peer->shares_alerts = false;
        map64_remove(&catch_up->sharing, str_hash(buf_view(&peer->name), 0));
    }

    struct page_reader reader = { .catch_up = catch_up, .peer = peer, .now = now };
    history_text_reader_init(&reader.texts);
    history_merge(catch_up->history, now, page, accept_alert_event, &reader);
    history_text_reader_deinit(&reader.texts);
    peer->since = until;
    peer->attempts = 0;
    if (until == INT64_MAX)
        remove_peer(catch_up, peer);
    return true;
}

static bool accept_record(void *arg, const struct history_event *event)
{
    const struct history_catch_up *catch_up = arg;
    return event->kind == HISTORY_OUTCOME && history_happened_at(event) <= catch_up->first_join &&
           map64_get(&catch_up->sharing, str_hash(event->node, 0));
}

void history_catch_up_receive_broadcast(struct history_catch_up *catch_up, wall_ms now,
                                        struct str events)
{
    history_merge(catch_up->history, now, events, accept_record, catch_up);
}
