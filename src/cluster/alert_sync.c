/* The anti-entropy protocol for alerts. See alert_sync.h for its purpose, and
 * docs/developers/formats/gossip.md for the encoding. A round of node A has two independent parts:
 *
 *    A --DIGEST: a hash for each bucket--------------------> B
 *    A <--LIST: a page of the buckets that differ----------- B  \
 *    A --FETCH: the alerts that A needs--------------------> B   | until a page is empty
 *    A <--RECORDS------------------------------------------- B  /
 *
 *    A --FETCH of round 0: reports that lack a renewal-----> B
 *    A <--RECORDS of the alerts that were renewed on B------ B
 *
 * The code maintains these invariants:
 *
 * - A1: A step does at most one slice of the round's scan, and one of a peer's job.
 * - A2: A peer has at most one list job, which a newer digest replaces, and FETCHES_MAX fetch jobs.
 * - A3: A page is listed only after the records for the previous one have been sent, so a transfer
 *   of any size needs the memory of one page.
 * - A4: At most one peer has a bulk transfer to this node. The peers whose lists are abandoned for
 *   it get a new digest when it ends.
 * - A5: A peer drops a digest if it does not know the sender yet or considers it dead. A node
 *   therefore replies to a differing digest with its own, until that peer has responded once since
 *   it joined or since this process was suspended. */
#include "cluster/alert_sync.h"

#include "base/bytes.h"
#include "base/dropped.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "engine/alert_digest.h"
#include "engine/engine.h"

enum {
    VERSION = 3,
    ENTRY_BYTES = 24,
    REQUEST_BYTES = 40,
    NAME_BYTES_MAX = 255,
    CONDITIONAL_ROUND = 0, /* The round of a fetch that responds to no list. */

    PEERS_MAX = 8192,
    SMALL_CLUSTER_PEERS = 4,
    ROUND_PEERS_MAX = 16, /* A larger cluster is sampled at random in each round. */

    ALERTS_PER_BUCKET = 16,
    PAGE_ITEMS = 2048, /* The most entries of a list, and requests of a fetch. */
    BULK_ALERTS = 256, /* A fetch of more alerts starts a bulk transfer. */
    STALL_MS = 3000,   /* A list has stalled if its next page takes longer than this. */
    FETCHES_MAX = 16,

    /* The scan of a round pauses between its slices, so that the responses do not arrive at once.
     * A million alerts take 12 seconds. */
    SCAN_SLICE = 2048,
    SCAN_PAUSE_MS = 25,

    LIST_SLICE = 8192,         /* The alerts that one step of a list job examines. */
    RECORDS_BYTES = 128 << 10, /* A message of records is sent once it reaches this size. */
};

/* The state of an alert or tombstone in a list. */
struct entry {
    fingerprint fp;
    wall_ms ends_at;
    uint64_t hash;
};

/* Asks for an alert. In a conditional fetch, the other fields describe the requester's report. */
struct request {
    fingerprint fp;
    uint64_t source;
    wall_ms updated_at, ends_at;
    uint64_t annotations_hash;
};

enum list_state {
    LIST_IDLE,
    LIST_RUNNING,
    LIST_PAUSED, /* A page has been sent, and the peer's fetch has not been served yet (A3). */
};

/* Lists the alerts of the buckets in which a peer's digest differs. */
struct list_job {
    enum list_state state;
    uint32_t round;
    bool *differs; /* For each bucket of the digest. */
    size_t buckets_count;
    uint32_t slot_cursor;
    size_t tombstone_cursor;
    struct buf page; /* The entries that have not been sent yet. */
};

struct fetch_job {
    struct fetch_job *next;
    uint32_t round;
    size_t count, done;
    char requests[];
};

struct sync_peer {
    struct str name; /* Stored in the same allocation, after the struct. */

    /* What this node pulls from the peer. */
    bool knows_us;       /* The peer has responded to one of this node's digests (A5). */
    bool awaits_digest;  /* Its list was abandoned for another peer's bulk transfer (A4). */
    mono_ms page_due_at; /* Its list is in progress until this time. */

    /* What the peer pulls from this node. */
    struct list_job list;
    struct fetch_job *fetches; /* The oldest is first. */
};

struct alert_sync {
    struct alert_sync_config config;
    struct alert_sync_stats *stats;
    struct rng rng;
    struct sync_peer **peers; /* Those of the current round are first. */
    size_t peers_count, peers_capacity;
    struct map by_name;
    struct sync_peer *bulk_peer; /* The source of the bulk transfer, or NULL. */
    size_t next_peer;            /* The round-robin position for jobs. */
    bool has_jobs;

    uint32_t round;
    mono_ms round_at;
    mono_ms scan_at; /* The next slice of the round's scan, or MONO_NEVER after the last. */
    uint32_t scan_cursor;

    /* These fields are valid during a step. */
    mono_ms now;
    struct wire_time wall;
    struct alert_sync_out *out;
    struct buf body;
};

#define S struct alert_sync_stats
const struct metric_desc alert_sync_metrics[] = {
    METRIC(COUNTER, S, digests_sent, "tocsin_alert_sync_digests_sent_total",
           "Digests of this replica's alerts sent to peers."),
    METRIC(COUNTER, S, digests_received, "tocsin_alert_sync_digests_received_total",
           "Alert digests received from peers."),
    METRIC(COUNTER, S, lists_sent, "tocsin_alert_sync_lists_sent_total",
           "Pages of alert lists sent in response to a peer's digest."),
    METRIC(COUNTER, S, fetches_sent, "tocsin_alert_sync_fetches_sent_total",
           "Requests for missing or outdated alerts sent to peers."),
    METRIC(COUNTER, S, alerts_fetched, "tocsin_alert_sync_alerts_fetched_total",
           "Alerts requested from peers because their status differed."),
    METRIC(COUNTER, S, alerts_served, "tocsin_alert_sync_alerts_served_total",
           "Alerts sent to peers at their request."),
    METRIC(
        COUNTER, S, rejected, "tocsin_alert_sync_rejected_total",
        "Alert sync messages rejected because they were malformed or did not come from a member."),
};
#undef S
const size_t alert_sync_metrics_count = ARRAY_LEN(alert_sync_metrics);

bool alert_sync_key(struct str key)
{
    return str_eq(key, STR(ALERT_SYNC_DIGEST)) || str_eq(key, STR(ALERT_SYNC_LIST)) ||
           str_eq(key, STR(ALERT_SYNC_FETCH));
}

/* ---- Messages ---- */

void alert_sync_out_init(struct alert_sync_out *out)
{
    *out = (struct alert_sync_out){ 0 };
    arena_init(&out->arena, ARENA_NO_LIMIT);
}

void alert_sync_out_reset(struct alert_sync_out *out)
{
    out->count = 0;
    arena_reset(&out->arena);
}

void alert_sync_out_deinit(struct alert_sync_out *out)
{
    mem_free(out->msgs);
    arena_deinit(&out->arena);
}

/* Adds a message to the output. bytes must be in the output's arena. */
static void add_message(struct alert_sync *sync, const struct sync_peer *to, struct str key,
                        struct str bytes)
{
    struct alert_sync_out *out = sync->out;
    MEM_RESERVE(out->msgs, out->capacity, out->count + 1);
    out->msgs[out->count++] =
        (struct alert_sync_msg){ arena_str(&out->arena, to->name), key, bytes };
}

/* Returns a copy of body with the header before it, in the output's arena. */
static struct str with_header(struct alert_sync *sync, uint32_t round, struct str body)
{
    const char start[] = { VERSION, (char)(uint8_t)sync->config.name.n };
    char round_bytes[sizeof round];
    put_le32(round_bytes, round);
    const struct str parts[] = { str_of(start, sizeof start), sync->config.name,
                                 str_of(round_bytes, sizeof round_bytes), body };
    return arena_concat(&sync->out->arena, parts, ARRAY_LEN(parts));
}

/* Removes the header from *bytes and returns the sender, or NULL if the header is malformed or the
 * sender is not a member. */
static struct sync_peer *read_header(struct alert_sync *sync, struct str *bytes, uint32_t *round)
{
    if (bytes->n < 2 || bytes->p[0] != VERSION)
        return NULL;
    size_t name_bytes = (uint8_t)bytes->p[1];
    if (bytes->n < 2 + name_bytes + 4)
        return NULL;
    struct sync_peer *peer = map_get(&sync->by_name, str_sub(*bytes, 2, name_bytes));
    *round = get_le32(bytes->p + 2 + name_bytes);
    *bytes = str_from(*bytes, 2 + name_bytes + 4);
    return peer;
}

static void encode_entry(struct buf *out, struct entry entry)
{
    buf_le64(out, entry.fp);
    buf_le64(out, (uint64_t)entry.ends_at);
    buf_le64(out, entry.hash);
}

static struct entry decode_entry(const char *p)
{
    return (struct entry){ get_le64(p), (wall_ms)get_le64(p + 8), get_le64(p + 16) };
}

static void encode_request(struct buf *out, struct request request)
{
    buf_le64(out, request.fp);
    buf_le64(out, request.source);
    buf_le64(out, (uint64_t)request.updated_at);
    buf_le64(out, (uint64_t)request.ends_at);
    buf_le64(out, request.annotations_hash);
}

static struct request decode_request(const char *p)
{
    return (struct request){ get_le64(p), get_le64(p + 8), (wall_ms)get_le64(p + 16),
                             (wall_ms)get_le64(p + 24), get_le64(p + 32) };
}

/* ---- The local alerts ---- */

static struct entry entry_of_slot(struct alert_sync *sync, struct alert_slot *slot)
{
    return (struct entry){ slot->fp, wire_time_to_ms(slot->ends_at),
                           alert_digest_update(alert_engine_digest(sync->config.engine), sync->wall,
                                               slot) };
}

static struct entry entry_of_tombstone(const struct alert_sync *sync, fingerprint fp,
                                       const struct alert_reports *set)
{
    return (struct entry){ fp, wire_time_to_ms(alert_reports_status(set, sync->wall).ends_at),
                           alert_reports_hash(set, sync->wall) };
}

/* Returns the local entry of an alert, whose end and hash are 0 if it is unknown. */
static struct entry local_entry(struct alert_sync *sync, fingerprint fp)
{
    struct alert_slot *slot = alert_store_get(alert_engine_alerts(sync->config.engine), fp);
    if (slot)
        return entry_of_slot(sync, slot);
    const struct alert_reports *set =
        alert_store_tombstone(alert_engine_alerts(sync->config.engine), fp);
    return set ? entry_of_tombstone(sync, fp, set) : (struct entry){ .fp = fp };
}

/* Returns true if a firing report with these times should have been renewed by now. They can come
 * from a peer, so no expression here may overflow. */
static bool is_overdue(const struct alert_sync *sync, wall_ms updated_at, wall_ms ends_at)
{
    const wall_ms now = wire_time_to_ms(sync->wall);
    return now > updated_at / 2 + ends_at / 2 || now + ALERT_RENEWAL_LEAD_MS > ends_at;
}

/* ---- Pulling from peers ---- */

/* Makes the following digests replace the lists in progress (A2). */
static void next_round_number(struct alert_sync *sync)
{
    sync->round = sync->round % UINT32_MAX + 1; /* It skips CONDITIONAL_ROUND. */
}

static void send_digest(struct alert_sync *sync, struct sync_peer *peer)
{
    struct alert_engine *engine = sync->config.engine;
    size_t count = 1;
    while (count < ALERT_DIGEST_BUCKETS &&
           count * ALERTS_PER_BUCKET < alert_store_count(alert_engine_alerts(engine)))
        count *= 2;

    buf_reset(&sync->body);
    for (size_t bucket = 0; bucket < count; bucket++)
        buf_le64(&sync->body, alert_digest_hash(alert_engine_digest(engine), bucket, count));
    add_message(sync, peer, STR(ALERT_SYNC_DIGEST),
                with_header(sync, sync->round, buf_view(&sync->body)));
    peer->awaits_digest = false;
    counter_add(&sync->stats->digests_sent, 1);
}

/* Returns true if a peer is sending a list. Another digest would restart that. */
static bool is_listing(const struct alert_sync *sync, const struct sync_peer *peer)
{
    return mono_before(sync->now, peer->page_due_at);
}

/* Ends the bulk transfer if its list has ended or stalled, and turns to the other peers (A4). */
static void check_bulk_transfer(struct alert_sync *sync)
{
    if (sync->bulk_peer && is_listing(sync, sync->bulk_peer))
        return;
    sync->bulk_peer = NULL;
    for (size_t i = 0; i < sync->peers_count; i++) {
        if (!sync->peers[i]->awaits_digest)
            continue;
        next_round_number(sync);
        send_digest(sync, sync->peers[i]);
    }
}

/* Returns true if the peer's version of an alert should be fetched. */
static bool is_wanted(struct alert_sync *sync, struct entry theirs)
{
    const struct entry ours = local_entry(sync, theirs.fp);
    if (ours.hash == 0 || ours.hash == ALERT_HASH_OWED) /* It is unknown, or resolved long ago. */
        return theirs.hash != 0 && theirs.ends_at > ours.ends_at &&
               !alert_engine_was_rejected(sync->config.engine, theirs.fp);
    return theirs.hash != ours.hash;
}

/* Responds to a page of a peer's list. Returns false if the message is malformed. */
static bool handle_list(struct alert_sync *sync, struct sync_peer *peer, struct str body,
                        uint32_t round)
{
    if (body.n % ENTRY_BYTES != 0 || body.n / ENTRY_BYTES > PAGE_ITEMS)
        return false;

    /* A response from an older round may have been queued while the process was suspended, so it
     * does not prove that the peer still knows this node. */
    peer->knows_us = peer->knows_us || round == sync->round;
    peer->page_due_at = sync->now;
    if (body.n == 0)
        return true;

    buf_reset(&sync->body);
    for (size_t at = 0; at < body.n; at += ENTRY_BYTES) {
        const struct entry entry = decode_entry(body.p + at);
        if (is_wanted(sync, entry))
            encode_request(&sync->body, (struct request){ .fp = entry.fp });
    }

    const size_t count = sync->body.n / REQUEST_BYTES;
    if (count > BULK_ALERTS && !sync->bulk_peer)
        sync->bulk_peer = peer;
    if (count > BULK_ALERTS && sync->bulk_peer != peer) {
        peer->awaits_digest = true;
        return true;
    }

    add_message(sync, peer, STR(ALERT_SYNC_FETCH), with_header(sync, round, buf_view(&sync->body)));
    peer->page_due_at = mono_add(sync->now, STALL_MS);
    counter_add(&sync->stats->fetches_sent, count > 0);
    counter_add(&sync->stats->alerts_fetched, count);
    return true;
}

/* Appends a request to sync->body for each report of an alert that a peer may have in a newer
 * version. */
static void request_renewals(struct alert_sync *sync, const struct alert_slot *slot)
{
    const struct alert_reports *set = slot->reports;
    const wall_ms now = wire_time_to_ms(sync->wall);

    /* Prometheus and rules keep the annotations current. Other clients may never post again. */
    bool is_renewed_here = false;
    for (const struct alert_report *report = set->v; report < set->v + set->n; report++)
        is_renewed_here |= report->stands && report->source % 2 == 1 &&
                           !is_overdue(sync, wire_time_to_ms(report->updated_at),
                                       wire_time_to_ms(report->ends_at));

    for (const struct alert_report *report = set->v; report < set->v + set->n; report++) {
        const wall_ms updated_at = wire_time_to_ms(report->updated_at),
                      ends_at = wire_time_to_ms(report->ends_at);
        if (report->resolved || ends_at <= now)
            continue;
        const bool may_be_edited = !is_renewed_here && now - updated_at >= ALERT_SENDER_CONTENT_MS;
        if (may_be_edited || is_overdue(sync, updated_at, ends_at))
            encode_request(&sync->body,
                           (struct request){ slot->fp, report->source, updated_at, ends_at,
                                             alert_annotations_hash(slot->value) });
    }
}

/* Performs one slice of the round's scan, which updates the digest and requests renewals. */
static void scan_alerts(struct alert_sync *sync)
{
    struct alert_engine *engine = sync->config.engine;
    const size_t bytes_max = (PAGE_ITEMS - ALERT_SOURCES_MAX) * REQUEST_BYTES;
    sync->scan_at = mono_add(sync->now, SCAN_PAUSE_MS);
    buf_reset(&sync->body);
    for (size_t i = 0; i < SCAN_SLICE && sync->body.n <= bytes_max; i++) {
        struct alert_slot *slot = alert_store_next(alert_engine_alerts(engine), &sync->scan_cursor);
        if (!slot) {
            sync->scan_cursor = 0;
            sync->scan_at = MONO_NEVER;
            break;
        }
        (void)alert_digest_update(alert_engine_digest(engine), sync->wall, slot);
        if (alert_slot_state(slot, sync->wall) != ALERT_RESOLVED)
            request_renewals(sync, slot);
    }
    if (sync->body.n == 0)
        return;

    const struct str fetch = with_header(sync, CONDITIONAL_ROUND, buf_view(&sync->body));
    const size_t peers_count = min_size(sync->peers_count, ROUND_PEERS_MAX);
    for (size_t i = 0; i < peers_count; i++)
        add_message(sync, sync->peers[i], STR(ALERT_SYNC_FETCH), fetch);
    counter_add(&sync->stats->fetches_sent, peers_count);
}

/* Chooses the peers of a new round, starts its scan unless one is in progress, and sends the
 * digest. */
static void begin_round(struct alert_sync *sync)
{
    sync->round_at = sync->peers_count ? mono_add(sync->now, ALERT_SYNC_INTERVAL_MS) : MONO_NEVER;
    next_round_number(sync);
    if (sync->peers_count == 0)
        return;

    /* A partial Fisher-Yates shuffle moves the sample to the front of the array. */
    const size_t sample_count = min_size(sync->peers_count, ROUND_PEERS_MAX);
    for (size_t i = 0; i < sample_count; i++) {
        const size_t j = i + rng_below(&sync->rng, sync->peers_count - i);
        struct sync_peer *peer = sync->peers[j];
        sync->peers[j] = sync->peers[i];
        sync->peers[i] = peer;
    }

    scan_alerts(sync);
    for (size_t i = 0; i < sample_count; i++)
        if (!is_listing(sync, sync->peers[i]))
            send_digest(sync, sync->peers[i]);
}

/* ---- Serving peers ---- */

static void list_clear(struct list_job *job)
{
    mem_free(job->differs);
    buf_deinit(&job->page);
    *job = (struct list_job){ 0 };
}

/* Starts a list job if a peer's digest differs. Returns false if the message is malformed. */
static bool handle_digest(struct alert_sync *sync, struct sync_peer *peer, struct str body,
                          uint32_t round)
{
    const size_t count = body.n / sizeof(uint64_t);
    if (body.n % sizeof(uint64_t) != 0 || count == 0 || ALERT_DIGEST_BUCKETS % count != 0 ||
        round == CONDITIONAL_ROUND)
        return false;
    counter_add(&sync->stats->digests_received, 1);

    struct list_job *job = &peer->list;
    if (job->round == round)
        return true; /* The peer has repeated its digest (A5) before it got the first page. */
    list_clear(job); /* A2 */
    job->round = round;
    job->buckets_count = count;
    job->differs = mem_alloc_array(count, sizeof *job->differs);
    for (size_t bucket = 0; bucket < count; bucket++) {
        job->differs[bucket] =
            get_le64(body.p + bucket * sizeof(uint64_t)) !=
            alert_digest_hash(alert_engine_digest(sync->config.engine), bucket, count);
        if (job->differs[bucket])
            job->state = LIST_RUNNING;
    }

    if (job->state == LIST_IDLE)
        list_clear(job);
    else if (!peer->knows_us) /* A5 */
        send_digest(sync, peer);
    return true;
}

/* Adds the next alert or tombstone to the page if its bucket differs. Returns false at the end. Old
 * resolutions are listed too, because the peer may have been down since then. */
static bool list_next(struct alert_sync *sync, struct list_job *job)
{
    const struct alert_store *alerts = alert_engine_alerts(sync->config.engine);
    struct alert_slot *slot = alert_store_next(alerts, &job->slot_cursor);
    if (slot) {
        if (job->differs[alert_digest_bucket(slot->fp, job->buckets_count)])
            encode_entry(&job->page, entry_of_slot(sync, slot));
        return true;
    }

    fingerprint fp;
    const struct alert_reports *set =
        alert_store_next_tombstone(alerts, &job->tombstone_cursor, &fp);
    if (set && job->differs[alert_digest_bucket(fp, job->buckets_count)])
        encode_entry(&job->page, entry_of_tombstone(sync, fp, set));
    return set != NULL;
}

/* Performs one slice of a list job, and sends the page if it is full or the last one. */
static void run_list_job(struct alert_sync *sync, struct sync_peer *peer)
{
    struct list_job *job = &peer->list;
    for (size_t i = 0; job->page.n < PAGE_ITEMS * ENTRY_BYTES && list_next(sync, job); i++)
        if (i == LIST_SLICE)
            return;

    add_message(sync, peer, STR(ALERT_SYNC_LIST),
                with_header(sync, job->round, buf_view(&job->page)));
    if (job->page.n == 0) {
        list_clear(job);
        return;
    }
    counter_add(&sync->stats->lists_sent, 1);
    buf_reset(&job->page);
    job->state = LIST_PAUSED;
}

/* Queues a fetch job. Returns false if the message is malformed or the peer has too many jobs. */
static bool handle_fetch(struct sync_peer *peer, struct str body, uint32_t round)
{
    size_t jobs = 0;
    struct fetch_job **last = &peer->fetches;
    for (; *last; last = &(*last)->next)
        jobs++;
    if (body.n % REQUEST_BYTES != 0 || body.n / REQUEST_BYTES > PAGE_ITEMS || jobs >= FETCHES_MAX)
        return false;

    struct fetch_job *job = mem_alloc(sizeof *job + body.n);
    job->round = round;
    job->count = body.n / REQUEST_BYTES;
    if (body.n)
        memcpy(job->requests, body.p, body.n);
    *last = job;
    return true;
}

/* Returns true if a stored alert meets the condition of a request. Only the replicas that the
 * source posts to send new annotations, so that the requester does not get them from every peer. */
static bool has_newer_report(const struct alert_sync *sync, const struct alert_slot *slot,
                             struct request theirs)
{
    const struct alert_report *ours = alert_reports_find(slot->reports, theirs.source);
    if (!ours)
        return false;
    if (wire_time_to_ms(ours->ends_at) > theirs.ends_at &&
        is_overdue(sync, theirs.updated_at, theirs.ends_at))
        return true;
    return ours->stands && wire_time_to_ms(ours->updated_at) > theirs.updated_at &&
           alert_annotations_hash(slot->value) != theirs.annotations_hash;
}

/* Appends the record for a request to sync->body. Returns false if there is nothing to send. */
static bool serve_request(struct alert_sync *sync, struct request request, uint32_t round)
{
    const struct alert_store *alerts = alert_engine_alerts(sync->config.engine);
    const struct alert_slot *slot = alert_store_get(alerts, request.fp);
    if (round == CONDITIONAL_ROUND && !(slot && has_newer_report(sync, slot, request)))
        return false;

    const struct alert_reports *set =
        slot ? slot->reports : alert_store_tombstone(alerts, request.fp);
    if (!set || !alert_reports_are_shared(set))
        return false;
    alert_record_write(&sync->body, request.fp, set, slot ? slot->value : NULL, ALERT_TO_PEERS);
    return true;
}

/* Produces at most one message of records from the peer's oldest fetch job. */
static void run_fetch_job(struct alert_sync *sync, struct sync_peer *peer)
{
    struct fetch_job *job = peer->fetches;
    struct request served = { 0 };
    buf_reset(&sync->body);
    for (; job->done < job->count && sync->body.n < RECORDS_BYTES; job->done++) {
        /* The requests for the reports of one alert are adjacent, and its record has them all. */
        const struct request request = decode_request(job->requests + job->done * REQUEST_BYTES);
        if ((sync->body.n > 0 && request.fp == served.fp) ||
            !serve_request(sync, request, job->round))
            continue;
        served = request;
        counter_add(&sync->stats->alerts_served, 1);
    }
    if (sync->body.n > 0)
        add_message(sync, peer, STR(ENGINE_ALERT_RECORDS_KEY),
                    arena_str(&sync->out->arena, buf_view(&sync->body)));
    if (job->done < job->count)
        return;

    if (peer->list.state == LIST_PAUSED && peer->list.round == job->round)
        peer->list.state = LIST_RUNNING; /* A3 */
    peer->fetches = job->next;
    mem_free(job);
}

static bool has_job(const struct sync_peer *peer)
{
    return peer->list.state == LIST_RUNNING || peer->fetches != NULL;
}

/* Performs one slice of a job, serving the peers in round-robin order (A1). */
static void run_next_job(struct alert_sync *sync)
{
    for (size_t i = 0; i < sync->peers_count; i++) {
        struct sync_peer *peer = sync->peers[(sync->next_peer + i) % sync->peers_count];
        if (!has_job(peer))
            continue;
        sync->next_peer = (sync->next_peer + i + 1) % sync->peers_count;
        if (peer->fetches)
            run_fetch_job(sync, peer);
        else
            run_list_job(sync, peer);
        return;
    }
}

/* ---- Peers ---- */

static void sync_peer_free(struct sync_peer *peer)
{
    list_clear(&peer->list);
    while (peer->fetches) {
        struct fetch_job *job = peer->fetches;
        peer->fetches = job->next;
        mem_free(job);
    }
    mem_free(peer);
}

static void peer_up(struct alert_sync *sync, struct str name)
{
    if (name.n == 0 || name.n > NAME_BYTES_MAX || map_get(&sync->by_name, name))
        return;
    if (sync->peers_count == PEERS_MAX) {
        dropped_count(DROPPED_PEER);
        return;
    }

    struct sync_peer *peer = mem_alloc(sizeof *peer + name.n);
    memcpy(peer + 1, name.p, name.n);
    peer->name = str_of((const char *)(peer + 1), name.n);
    peer->page_due_at = sync->now;
    MEM_RESERVE(sync->peers, sync->peers_capacity, sync->peers_count + 1);
    sync->peers[sync->peers_count++] = peer;
    map_put(&sync->by_name, peer->name, peer);
    ASSERT(sync->by_name.count == sync->peers_count);

    /* Start a round early for a peer that joins. The random delay keeps a large cluster from
     * contacting it all at once. */
    const uint64_t delay_ms_max = sync->peers_count <= SMALL_CLUSTER_PEERS ? 50 : 1000;
    const int64_t delay_ms = (int64_t)rng_below(&sync->rng, delay_ms_max);
    sync->round_at = mono_min(sync->round_at, mono_add(sync->now, delay_ms));
}

static void peer_down(struct alert_sync *sync, struct str name)
{
    struct sync_peer *peer = map_remove(&sync->by_name, name);
    if (!peer)
        return;
    size_t i = 0;
    while (sync->peers[i] != peer)
        i++;
    sync->peers[i] = sync->peers[--sync->peers_count];
    ASSERT(sync->by_name.count == sync->peers_count);
    if (sync->bulk_peer == peer)
        sync->bulk_peer = NULL;
    sync_peer_free(peer);
}

/* ---- Steps ---- */

struct alert_sync *alert_sync_new(const struct alert_sync_config *config,
                                  struct alert_sync_stats *stats)
{
    ASSERT(config->name.n > 0 && config->name.n <= NAME_BYTES_MAX);
    struct alert_sync *sync = mem_alloc(sizeof *sync + config->name.n);
    memcpy(sync + 1, config->name.p, config->name.n);
    sync->config = *config;
    sync->config.name = str_of((const char *)(sync + 1), config->name.n);
    sync->stats = stats;
    sync->round_at = sync->scan_at = MONO_NEVER;
    rng_seed(&sync->rng, config->seed);

    /* A peer may still have a list for the previous process of this name. */
    sync->round = 1 + (uint32_t)rng_below(&sync->rng, UINT32_MAX);
    return sync;
}

void alert_sync_free(struct alert_sync *sync)
{
    if (!sync)
        return;
    for (size_t i = 0; i < sync->peers_count; i++)
        sync_peer_free(sync->peers[i]);
    mem_free(sync->peers);
    map_deinit(&sync->by_name);
    buf_deinit(&sync->body);
    mem_free(sync);
}

static void handle_message(struct alert_sync *sync, struct str key, struct str bytes)
{
    uint32_t round = 0;
    struct sync_peer *peer = read_header(sync, &bytes, &round);
    bool ok = false;
    if (peer && str_eq(key, STR(ALERT_SYNC_DIGEST)))
        ok = handle_digest(sync, peer, bytes, round);
    else if (peer && str_eq(key, STR(ALERT_SYNC_LIST)))
        ok = handle_list(sync, peer, bytes, round);
    else if (peer && str_eq(key, STR(ALERT_SYNC_FETCH)))
        ok = handle_fetch(peer, bytes, round);
    if (!ok)
        counter_add(&sync->stats->rejected, 1);
}

void alert_sync_step(struct alert_sync *sync, mono_ms now, struct wire_time wall,
                     const struct alert_sync_event *event, struct alert_sync_out *out)
{
    ASSERT(!mono_before(now, sync->now));
    sync->now = now;
    sync->wall = wall;
    sync->out = out;

    switch (event->kind) {
    case ALERT_SYNC_TIMER:
        run_next_job(sync);
        break;
    case ALERT_SYNC_RESUMED:
        sync->round_at = now;
        for (size_t i = 0; i < sync->peers_count; i++) {
            sync->peers[i]->knows_us = false;
            sync->peers[i]->page_due_at = now;
        }
        break;
    case ALERT_SYNC_PEER_UP:
        peer_up(sync, event->name);
        break;
    case ALERT_SYNC_PEER_DOWN:
        peer_down(sync, event->name);
        break;
    case ALERT_SYNC_MESSAGE:
        handle_message(sync, event->key, event->bytes);
        break;
    }

    if (!mono_before(now, sync->round_at))
        begin_round(sync);
    else if (!mono_before(now, sync->scan_at))
        scan_alerts(sync);
    check_bulk_transfer(sync);

    sync->has_jobs = false;
    for (size_t i = 0; i < sync->peers_count; i++)
        sync->has_jobs |= has_job(sync->peers[i]);
}

mono_ms alert_sync_deadline(const struct alert_sync *sync)
{
    if (sync->has_jobs)
        return sync->now;
    const mono_ms at = mono_min(sync->round_at, sync->scan_at);
    return sync->bulk_peer ? mono_min(at, sync->bulk_peer->page_due_at) : at;
}
