/* Implements both sides of the exchange that catch_up.h describes. The responder keeps no state. */
#include "alert/history/catch_up.h"

#include "alert/history/texts.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/wire/varint.h"

#include <stdlib.h>
#include <sys/queue.h>

#define ATTEMPTS_MAX 10

/* A page nears this size only if thousands of events have the same time. It then has several
 * parts. */
#define PART_BYTES_MAX ((size_t)4 << 20)

/* From this bit on, the number of an exchange has the position of a part in its page. */
#define POSITION_SHIFT 32

/* Peers that join more than this long after the first one are not asked about the downtime. */
#define DOWNTIME_KEPT_MS 300000

/* The length of the parts of the downtime. Two replicas record an alert event within this time. */
#define SLOT_MS 10000

/* A peer whose clock differs by more than this has its own times for the same events. An incident
 * would be listed twice, and a notification could be credited to another incident. */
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
    uint64_t position;    /* The events of that page that have arrived. */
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
    bool is_supplied;       /* A peer that shares alerts has sent its last page. */
    bool is_gap_closed;

    /* The sorted results of change_key() for what the history had of the downtime. */
    uint32_t *known;
    size_t known_count, known_capacity;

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
    catch_up->downtime = (struct period){ history_open_gap(history, now), now };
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
    mem_free(catch_up->known);
    mem_free(catch_up);
}

/* Identifies a change of an alert, or a text, by its time divided by SLOT_MS. */
static uint32_t change_key(enum history_kind kind, fingerprint fp, int64_t slot)
{
    const uint64_t numbers[] = { (uint64_t)kind, fp, (uint64_t)slot };
    return (uint32_t)str_hash(str_of((const char *)numbers, sizeof numbers), 0);
}

static void add_known(struct history_catch_up *catch_up, uint32_t key)
{
    MEM_RESERVE(catch_up->known, catch_up->known_capacity, catch_up->known_count + 1);
    catch_up->known[catch_up->known_count++] = key;
}

static bool is_change(const struct history_event *event)
{
    return event->kind == HISTORY_FIRING || event->kind == HISTORY_RESOLVED ||
           event->kind == HISTORY_MUTED || event->kind == HISTORY_UNMUTED;
}

static bool add_known_event(void *catch_up, const struct history_event *event)
{
    if (is_change(event))
        add_known(catch_up, change_key(event->kind, labels_fingerprint(event->labels),
                                       history_happened_at(event) / SLOT_MS));
    return true;
}

static void add_known_text(void *arg, wall_ms at, const struct history_text *text)
{
    struct history_catch_up *catch_up = arg;
    if (at > catch_up->downtime.after && !text->is_partial)
        add_known(catch_up, change_key(HISTORY_TEXT, text->fp, text->captured_at / SLOT_MS));
}

/* Notes what this replica has recorded of the downtime itself, or has fetched in an earlier run. */
static void collect_known(struct history_catch_up *catch_up)
{
    const wall_ms after = catch_up->downtime.after;
    for (wall_ms since = after; since < INT64_MAX;)
        since = history_visit_page(catch_up->history, since, INT64_MAX, add_known_event, catch_up);

    struct history_texts_view *texts = history_texts_view(history_texts_of(catch_up->history));
    size_t cursor = 0;
    while (history_texts_visit_next(texts, &cursor, after, add_known_text, catch_up))
        continue;
    history_texts_view_free(texts);
    mem_sort(catch_up->known, catch_up->known_count, sizeof *catch_up->known, mem_compare_u32);
}

static bool is_known(const struct history_catch_up *catch_up, enum history_kind kind,
                     fingerprint fp, wall_ms at)
{
    for (int slots = -1; catch_up->known_count > 0 && slots <= 1; slots++) {
        const uint32_t key = change_key(kind, fp, at / SLOT_MS + slots);
        if (bsearch(&key, catch_up->known, catch_up->known_count, sizeof key, mem_compare_u32))
            return true;
    }
    return false;
}

void history_catch_up_add_peer(struct history_catch_up *catch_up, wall_ms now, struct str name,
                               bool shares_alerts)
{
    if (catch_up->joins == 0) {
        catch_up->first_join = now;
        catch_up->downtime.until = now;
        collect_known(catch_up);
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

static uint64_t exchange_number(const struct peer *peer)
{
    return peer->number | peer->position << POSITION_SHIFT;
}

/* Ends the exchange with the first peer. After the last one, the history is as whole as theirs. */
static void finish_peer(struct history_catch_up *catch_up, wall_ms now, struct peer *peer)
{
    remove_peer(catch_up, peer);
    if (TAILQ_EMPTY(&catch_up->peers) && catch_up->is_supplied && !catch_up->is_gap_closed) {
        history_close_gap(catch_up->history, now);
        catch_up->is_gap_closed = true;
    }
}

struct str history_catch_up_request(struct history_catch_up *catch_up, wall_ms now, struct str self,
                                    struct buf *request)
{
    struct peer *peer = TAILQ_FIRST(&catch_up->peers);
    if (peer && peer->attempts == ATTEMPTS_MAX) {
        finish_peer(catch_up, now, peer);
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
    uvarint_write(request, exchange_number(peer));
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
    return (is_change(event) || event->kind == HISTORY_OUTCOME || event->kind == HISTORY_DROPPED) &&
           event->at > period.after && began_at <= period.until;
}

struct page_builder {
    struct str self;
    struct period alerts;
    struct history_page_part part;
};

static bool add_to_page(void *arg, const struct history_event *event)
{
    struct page_builder *builder = arg;
    if ((history_kind_is_broadcast(event->kind) || is_alert_event_in(builder->alerts, event)) &&
        history_page_part_takes(&builder->part)) {
        struct history_event named = *event;
        if (!named.node.n)
            named.node = builder->self;
        history_write(&builder->part.events, &named);
    }
    return !builder->part.is_full;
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

    /* The page ends after about one block of events or of the texts that are wanted. */
    const struct history_texts *texts = history_texts_of(history);
    const wall_ms texts_after = max_i64(since, builder.alerts.after);
    wall_ms until = history_texts_page_end(texts, texts_after);
    if (until >= builder.alerts.until)
        until = INT64_MAX;

    struct history_page_part *part = &builder.part;
    *part = (struct history_page_part){ .bytes_max = PART_BYTES_MAX,
                                        .first = number >> POSITION_SHIFT };
    until = history_visit_page(history, since, until, add_to_page, &builder);
    history_texts_write_page(texts, texts_after, min_i64(until, builder.alerts.until), self, part);

    uvarint_write(page, number);
    varint_write(page, since);
    varint_write(page, until);
    buf_str(page, buf_view(&part->events));
    uvarint_write(page, 0); /* An empty event ends the list. */
    varint_write(page, now);
    if (part->is_full)
        uvarint_write(page, part->next);
    buf_deinit(&part->events);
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
        event->at <= period.until && !is_known(catch_up, HISTORY_TEXT, text.fp, text.captured_at) &&
        claim_time(&catch_up->text_suppliers, reader->peer, event->at))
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
    if (is_change(event) && is_known(catch_up, event->kind, labels_fingerprint(event->labels),
                                     history_happened_at(event)))
        return false;
    return claim_time(&catch_up->suppliers, reader->peer, event->at);
}

/* The fields after the events of a page. */
struct page_end {
    wall_ms clock;          /* The responder's time. */
    uint64_t next_position; /* That of the page's next part, or 0 after the last one. */
};

static bool read_page_end(struct str rest, struct page_end *end)
{
    struct str event;
    do {
        if (!uvarint_take_str(&rest, &event))
            return false;
    } while (event.n);

    if (!varint_take(&rest, &end->clock))
        return false;
    if (!uvarint_take(&rest, &end->next_position))
        end->next_position = 0;
    return true;
}

bool history_catch_up_receive(struct history_catch_up *catch_up, wall_ms now, struct str page)
{
    struct peer *peer = TAILQ_FIRST(&catch_up->peers);
    uint64_t number;
    wall_ms since, until;
    if (!uvarint_take(&page, &number) || !varint_take(&page, &since) || !varint_take(&page, &until))
        return false;
    if (!peer || number != exchange_number(peer) || since != peer->since || until <= since)
        return false;

    struct page_end end;
    if (!read_page_end(page, &end))
        return false;

    /* A delay only lengthens the period in which the page can have been written. */
    if (end.clock < peer->requested_at - CLOCK_SKEW_MAX_MS || end.clock > now + CLOCK_SKEW_MAX_MS) {
        map64_remove(&catch_up->sharing, str_hash(buf_view(&peer->name), 0));
        finish_peer(catch_up, now, peer);
        return true;
    }

    struct page_reader reader = { .catch_up = catch_up, .peer = peer, .now = now };
    history_text_reader_init(&reader.texts);
    history_merge(catch_up->history, now, page, accept_alert_event, &reader);
    history_text_reader_deinit(&reader.texts);
    peer->attempts = 0;
    if (end.next_position > peer->position) {
        peer->position = end.next_position;
        return true;
    }

    peer->position = 0;
    peer->since = until;
    if (until == INT64_MAX) {
        catch_up->is_supplied |= peer->shares_alerts;
        finish_peer(catch_up, now, peer);
    }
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
