/* The alert sync protocol. See alert_sync.h for its purpose.
 *
 *    A --DIGEST: hash per bucket, alerts about to expire--> B
 *    A <--LIST: entries of the buckets that differ, and of alerts that last longer on B-- B
 *    A --FETCH: fingerprints--> B
 *    A <--RECORDS: encoded alerts-- B
 *
 * All integers are little-endian. Every message except RECORDS has a header and a body:
 *
 *    header  version:u8 = 2 | name_bytes:u8 | name of the sender | round:u32
 *    DIGEST  hash:u64 x ALERT_SYNC_BUCKETS | entry x any
 *    LIST    entry x any
 *    FETCH   fp:u64 x any
 *    entry   fp:u64 | ends_at:i64 (ms) | hash:u64
 *
 * The code maintains these invariants:
 *
 * - A1: LIST and RECORDS responses are produced by jobs. A step performs at most one slice of a
 *   job.
 * - A2: A peer has at most one list job, which a newer digest replaces, and FETCHES_MAX fetch jobs.
 * - A3: An alert is fetched at most once per round and hash, however many peers list it. If it does not
 *   arrive, the next round fetches it again.
 * - A4: A peer drops a digest if it does not know the sender yet or considers it dead. A node
 *   therefore replies to a differing digest with its own, until that peer has responded once since
 *   it joined or since this process was suspended. The exchange terminates, because one of two
 *   nodes with different hashes has something to list.
 *
 * Hashes exclude times. Alerts are re-sent every minute and reach the replicas at slightly
 * different moments, so the hashes would always differ. Times matter only for alerts that are about
 * to expire, and the digest lists those individually. */
#include "cluster/alert_sync.h"

#include "base/bytes.h"
#include "base/map.h"
#include "base/mem.h"

#define VERSION        2
#define ENTRY_BYTES    24
#define NAME_BYTES_MAX 255
#define PEERS_MAX      8192
#define PEERS_FEW      4

/* The most peers that get a digest in one round. A larger cluster is sampled at random. */
#define PEERS_ROUND   16
#define ENTRIES_MAX   8192   /* The most entries in a LIST or FETCH message. */
#define EXPIRING_MAX  32768  /* The most expiring alerts in a digest. */
#define FETCHES_MAX   8      /* The most fetch jobs per peer. */
#define WANTED_MAX    262144 /* The most alerts fetched in one round. */
#define SLICE_ENTRIES 4096
#define SLICE_RECORDS 256

/* A RECORDS message is sent once it reaches this size. */
#define RECORDS_BYTES (128u << 10)
/* An alert counts as expiring if it ends within this many rounds. Two suffice if every peer gets
 * each digest. With sampling, a re-send spreads by a factor of PEERS_ROUND per round, so six rounds
 * cover thousands of peers. */
#define ROUNDS_ALL    2
#define ROUNDS_RANDOM 6

struct list_job {
    bool active;
    bool buckets[ALERT_SYNC_BUCKETS];
    unsigned next_bucket;
    struct alert_sync_entry *expiring;
    size_t expiring_count, expiring_at;
    uint32_t round;
};
struct fetch_job {
    struct fetch_job *next;
    size_t count, at;
    uint64_t fps[];
};
struct sync_peer {
    struct str name; /* Stored in the same allocation, after the struct. */
    bool knows_us;   /* The peer has responded to one of this node's digests (A4). */
    struct list_job list;
    struct fetch_job *fetches; /* oldest first */
};

struct alert_sync {
    struct alert_sync_config config;
    struct alert_sync_stats *stats;
    struct rng rng;
    mono_ms now, round_at;
    wall_ms now_wall;
    struct alert_sync_out *out;
    struct sync_peer **peers;
    size_t peers_count, peers_capacity;
    struct map by_name;
    struct map64 wanted;
    uint32_t round;
    size_t next_worker; /* The round-robin position among the peers. */
    bool more;          /* Jobs may remain. */
};

#define S struct alert_sync_stats
const struct metric_desc alert_sync_metrics[] = {
    METRIC(COUNTER, S, digests_sent, "tocsin_alert_sync_digests_sent_total",
           "Digests of this replica's alerts sent to peers."),
    METRIC(COUNTER, S, digests_received, "tocsin_alert_sync_digests_received_total",
           "Alert digests received from peers."),
    METRIC(COUNTER, S, lists_sent, "tocsin_alert_sync_lists_sent_total",
           "Alert lists sent in response to a peer's digest."),
    METRIC(COUNTER, S, fetches_sent, "tocsin_alert_sync_fetches_sent_total",
           "Requests for missing or outdated alerts sent to peers."),
    METRIC(COUNTER, S, alerts_fetched, "tocsin_alert_sync_alerts_fetched_total",
           "Alerts requested from peers."),
    METRIC(COUNTER, S, alerts_served, "tocsin_alert_sync_alerts_served_total",
           "Alerts sent to peers at their request."),
    METRIC(
        COUNTER, S, rejected, "tocsin_alert_sync_rejected_total",
        "Alert sync messages rejected because they were malformed or did not come from a member."),
};
#undef S
const size_t alert_sync_metrics_count = ARRAY_LEN(alert_sync_metrics);

uint64_t alert_sync_mix(uint64_t fp, uint64_t hash)
{
    uint64_t x = (fp ^ hash) + 0x9e3779b97f4a7c15u; /* The finalizer of SplitMix64. */
    x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9u;
    x = (x ^ (x >> 27)) * 0x94d049bb133111ebu;
    return x ^ (x >> 31);
}

bool alert_sync_key(struct str key)
{
    return str_eq(key, STR(ALERT_SYNC_DIGEST)) || str_eq(key, STR(ALERT_SYNC_LIST)) ||
           str_eq(key, STR(ALERT_SYNC_FETCH));
}

/* ---- Outgoing messages ---- */

void alert_sync_out_reset(struct alert_sync_out *out)
{
    out->count = 0;
    buf_reset(&out->bytes);
}

void alert_sync_out_deinit(struct alert_sync_out *out)
{
    mem_free(out->msgs);
    buf_deinit(&out->bytes);
    *out = (struct alert_sync_out){ 0 };
}

/* Converts the messages' data pointers to offsets, or back. Offsets are used during a step, because
 * the buffer may be reallocated. */
static void out_shift(struct alert_sync_out *out, bool to_pointers)
{
    for (size_t i = 0; i < out->count; i++) {
        struct str *s = &out->msgs[i].bytes;
        s->p = to_pointers ? out->bytes.p + (uintptr_t)s->p
                           : (const char *)(uintptr_t)(s->p - out->bytes.p);
    }
}

/* Writes a message header and returns its offset. The caller appends the body to out->bytes and
 * calls message_end(). */
static size_t message_begin(struct alert_sync *s, uint32_t round)
{
    struct buf *b = &s->out->bytes;
    size_t at = b->n;
    buf_byte(b, VERSION);
    buf_byte(b, (char)(uint8_t)s->config.name.n);
    buf_str(b, s->config.name);
    buf_le32(b, round);
    return at;
}

static void message_end(struct alert_sync *s, const struct sync_peer *to, struct str key, size_t at)
{
    struct alert_sync_out *out = s->out;
    ASSERT(at < out->bytes.n); /* A message is never empty. */
    MEM_RESERVE(out->msgs, out->capacity, out->count + 1);
    out->msgs[out->count++] = (struct alert_sync_msg){
        .to = to->name, .key = key, .bytes = { (const char *)(uintptr_t)at, out->bytes.n - at }
    };
}

static void encode_entry(struct buf *b, struct alert_sync_entry e)
{
    buf_le64(b, e.fp);
    buf_le64(b, (uint64_t)e.ends_at);
    buf_le64(b, e.hash);
}

static struct alert_sync_entry decode_entry(const char *p)
{
    return (struct alert_sync_entry){ .fp = get_le64(p),
                                      .ends_at = (wall_ms)get_le64(p + 8),
                                      .hash = get_le64(p + 16) };
}

/* ---- Peers ---- */

static void list_clear(struct list_job *job)
{
    mem_free(job->expiring);
    *job = (struct list_job){ 0 };
}

static void peer_free_one(struct sync_peer *p)
{
    list_clear(&p->list);
    while (p->fetches) {
        struct fetch_job *job = p->fetches;
        p->fetches = job->next;
        mem_free(job);
    }
    mem_free(p);
}

static void peer_up(struct alert_sync *s, struct str name)
{
    if (name.n == 0 || name.n > NAME_BYTES_MAX || map_get(&s->by_name, name) ||
        s->peers_count == PEERS_MAX)
        return;

    struct sync_peer *p = mem_alloc(sizeof *p + name.n);
    memcpy(p + 1, name.p, name.n);
    p->name = str_of((const char *)(p + 1), name.n);
    MEM_RESERVE(s->peers, s->peers_capacity, s->peers_count + 1);
    s->peers[s->peers_count++] = p;
    map_put(&s->by_name, p->name, p);
    ASSERT(s->by_name.count == s->peers_count);

    /* Start a round early for a peer that joins. The random delay keeps a large cluster from
     * contacting it all at once. */
    s->round_at = mono_min(
        s->round_at,
        mono_add(s->now, (int64_t)rng_below(&s->rng, s->peers_count <= PEERS_FEW ? 50 : 1000)));
}

static void peer_down(struct alert_sync *s, struct str name)
{
    struct sync_peer *p = map_remove(&s->by_name, name);
    if (!p)
        return;
    size_t i = 0;
    while (s->peers[i] != p)
        i++;
    s->peers[i] = s->peers[--s->peers_count];
    ASSERT(s->by_name.count == s->peers_count);
    peer_free_one(p);
}

struct alert_sync *alert_sync_new(const struct alert_sync_config *config,
                                  struct alert_sync_stats *stats)
{
    ASSERT(config->name.n > 0 && config->name.n <= NAME_BYTES_MAX);
    struct alert_sync *s = mem_alloc(sizeof *s + config->name.n);
    memcpy(s + 1, config->name.p, config->name.n);
    s->config = *config;
    s->config.name = str_of((const char *)(s + 1), config->name.n);
    s->stats = stats;
    s->round_at = MONO_NEVER;
    rng_seed(&s->rng, config->seed);
    return s;
}

void alert_sync_free(struct alert_sync *s)
{
    if (!s)
        return;
    for (size_t i = 0; i < s->peers_count; i++)
        peer_free_one(s->peers[i]);
    mem_free(s->peers);
    map_deinit(&s->by_name);
    map64_deinit(&s->wanted);
    mem_free(s);
}

/* ---- Rounds ---- */

struct entries {
    struct buf *out;
    size_t count;
};
static void append_entry(void *arg, struct alert_sync_entry e)
{
    struct entries *to = arg;
    encode_entry(to->out, e);
    to->count++;
}

/* Returns the time span within which an alert counts as expiring. */
static int64_t expiry_horizon_ms(const struct alert_sync *s)
{
    return ALERT_SYNC_INTERVAL_MS * (s->peers_count <= PEERS_ROUND ? ROUNDS_ALL : ROUNDS_RANDOM);
}

/* Sends a digest to the first n peers. */
static void send_digest(struct alert_sync *s, struct sync_peer *const *peers, size_t n,
                        const uint64_t hashes[ALERT_SYNC_BUCKETS])
{
    const struct alert_sync_store *st = &s->config.store;
    size_t at = message_begin(s, s->round); /* All messages share the same bytes. */
    struct entries entries = { &s->out->bytes, 0 };
    for (size_t b = 0; b < ALERT_SYNC_BUCKETS; b++)
        buf_le64(&s->out->bytes, hashes[b]);
    st->expiring(st->arg, s->now_wall, s->now_wall + expiry_horizon_ms(s), EXPIRING_MAX,
                 append_entry, &entries);
    for (size_t i = 0; i < n; i++)
        message_end(s, peers[i], STR(ALERT_SYNC_DIGEST), at);
    counter_add(&s->stats->digests_sent, n);
}

/* Sends the digest to a random sample of up to PEERS_ROUND peers and schedules the next round. */
static void round_begin(struct alert_sync *s)
{
    const struct alert_sync_store *st = &s->config.store;
    uint64_t hashes[ALERT_SYNC_BUCKETS] = { 0 };
    s->round_at = s->peers_count ? mono_add(s->now, ALERT_SYNC_INTERVAL_MS) : MONO_NEVER;
    s->round++;
    map64_reset(&s->wanted); /* A3 */
    if (s->peers_count == 0)
        return;

    size_t sample_count = s->peers_count < PEERS_ROUND ? s->peers_count : PEERS_ROUND;
    for (size_t i = 0; i < sample_count; i++) {
        size_t j = i + rng_below(&s->rng, s->peers_count - i);
        struct sync_peer *p = s->peers[j];
        s->peers[j] = s->peers[i];
        s->peers[i] = p;
    }

    st->bucket_hashes(st->arg, s->now_wall, hashes);
    send_digest(s, s->peers, sample_count, hashes);
}

/* ---- Incoming messages ---- */

/* Removes the header from *bytes and returns the sender, or NULL if the header is malformed or the
 * sender is not a member. */
static struct sync_peer *read_header(struct alert_sync *s, struct str *bytes, uint32_t *round)
{
    if (bytes->n < 2 || bytes->p[0] != VERSION)
        return NULL;
    size_t n = (uint8_t)bytes->p[1];
    if (bytes->n < 2 + n + 4)
        return NULL;
    struct sync_peer *p = map_get(&s->by_name, str_sub(*bytes, 2, n));
    *round = get_le32(bytes->p + 2 + n);
    *bytes = str_from(*bytes, 2 + n + 4);
    return p;
}

/* Creates the list job for a peer's digest. Returns false if the message is malformed. */
static bool handle_digest(struct alert_sync *s, struct sync_peer *p, struct str body,
                          uint32_t round)
{
    const struct alert_sync_store *st = &s->config.store;
    const size_t hashes_bytes = ALERT_SYNC_BUCKETS * sizeof(uint64_t);
    uint64_t ours[ALERT_SYNC_BUCKETS] = { 0 };
    if (body.n < hashes_bytes || (body.n - hashes_bytes) % ENTRY_BYTES != 0 ||
        (body.n - hashes_bytes) / ENTRY_BYTES > EXPIRING_MAX)
        return false;

    counter_add(&s->stats->digests_received, 1);
    list_clear(&p->list); /* A2 */
    st->bucket_hashes(st->arg, s->now_wall, ours);
    for (size_t b = 0; b < ALERT_SYNC_BUCKETS; b++)
        if (get_le64(body.p + b * sizeof(uint64_t)) != ours[b])
            p->list.active = p->list.buckets[b] = true;
    if (p->list.active && !p->knows_us) /* A4 */
        send_digest(s, &p, 1, ours);

    struct str rest = str_from(body, hashes_bytes);
    size_t count = rest.n / ENTRY_BYTES;
    if (count > 0) {
        p->list.active = true;
        p->list.expiring = mem_alloc_array(count, sizeof *p->list.expiring);
        for (size_t i = 0; i < count; i++)
            p->list.expiring[i] = decode_entry(rest.p + i * ENTRY_BYTES);
        p->list.expiring_count = count;
    }
    p->list.round = round;
    return true;
}

/* Returns true if the peer's version of an alert should be fetched. */
static bool is_wanted(const struct alert_sync *s, struct alert_sync_entry theirs)
{
    const struct alert_sync_store *st = &s->config.store;
    struct alert_sync_entry ours = { 0 };
    (void)st->lookup(st->arg, s->now_wall, theirs.fp, &ours);

    if (ours.hash == 0)
        return theirs.ends_at > s->now_wall - ALERT_RECENT_MS &&
               !(st->was_rejected && st->was_rejected(st->arg, theirs.fp));
    const uint64_t compared = ours.has_own_content ? ~ALERT_SYNC_CONTENT_BITS : UINT64_MAX;
    return ((theirs.hash ^ ours.hash) & compared) != 0 ||
           (ours.ends_at <= s->now_wall + expiry_horizon_ms(s) && theirs.ends_at > ours.ends_at &&
            theirs.ends_at > s->now_wall);
}

/* Fetches the wanted alerts of a peer's list. Returns false if the message is malformed. */
static bool handle_list(struct alert_sync *s, struct sync_peer *p, struct str body, uint32_t round)
{
    static char requested; /* Only its address is used, as the map value. */
    if (body.n % ENTRY_BYTES != 0 || body.n / ENTRY_BYTES > ENTRIES_MAX)
        return false;

    /* A response from an older round may have been queued while the process was suspended. */
    p->knows_us = p->knows_us || round == s->round;

    size_t at = message_begin(s, s->round), count = 0;
    for (size_t i = 0; i < body.n / ENTRY_BYTES; i++) {
        struct alert_sync_entry e = decode_entry(body.p + i * ENTRY_BYTES);
        const uint64_t key = alert_sync_mix(e.fp, e.hash); /* A3 */
        if (s->wanted.count >= WANTED_MAX || map64_get(&s->wanted, key) || !is_wanted(s, e))
            continue;
        map64_put(&s->wanted, key, &requested);
        buf_le64(&s->out->bytes, e.fp);
        count++;
    }

    ASSERT(s->wanted.count <= WANTED_MAX);
    if (count == 0) {
        buf_truncate(&s->out->bytes, at);
        return true;
    }
    message_end(s, p, STR(ALERT_SYNC_FETCH), at);
    counter_add(&s->stats->fetches_sent, 1);
    counter_add(&s->stats->alerts_fetched, count);
    return true;
}

/* Queues a fetch job. Returns false if the message is malformed or the peer has too many jobs. */
static bool handle_fetch(struct sync_peer *p, struct str body)
{
    size_t count = body.n / sizeof(uint64_t), jobs = 0;
    struct fetch_job **last = &p->fetches;
    for (; *last; last = &(*last)->next)
        jobs++;
    if (body.n % sizeof(uint64_t) != 0 || count == 0 || count > ENTRIES_MAX || jobs >= FETCHES_MAX)
        return false;

    struct fetch_job *job = mem_alloc(sizeof *job + body.n);
    job->count = count;
    for (size_t i = 0; i < count; i++)
        job->fps[i] = get_le64(body.p + i * sizeof(uint64_t));
    *last = job;
    return true;
}

static void handle_message(struct alert_sync *s, struct str key, struct str bytes)
{
    uint32_t round = 0;
    struct sync_peer *p = read_header(s, &bytes, &round);
    bool ok = p && (str_eq(key, STR(ALERT_SYNC_DIGEST))  ? handle_digest(s, p, bytes, round)
                    : str_eq(key, STR(ALERT_SYNC_LIST))  ? handle_list(s, p, bytes, round)
                    : str_eq(key, STR(ALERT_SYNC_FETCH)) ? handle_fetch(p, bytes)
                                                         : false);
    if (!ok)
        counter_add(&s->stats->rejected, 1);
}

/* ---- Jobs ---- */

/* Produces at most one LIST message from the peer's list job. */
static void run_list_job(struct alert_sync *s, struct sync_peer *p)
{
    const struct alert_sync_store *st = &s->config.store;
    struct list_job *job = &p->list;
    ASSERT(job->active && job->expiring_at <= job->expiring_count);
    size_t at = message_begin(s, job->round), entries_at = s->out->bytes.n;
    struct entries entries = { &s->out->bytes, 0 };

    while (job->next_bucket < ALERT_SYNC_BUCKETS && entries.count < SLICE_ENTRIES) {
        unsigned b = job->next_bucket++;
        if (job->buckets[b])
            st->bucket_list(st->arg, s->now_wall, b, append_entry, &entries);
    }

    size_t examined = entries.count;
    for (; job->expiring_at < job->expiring_count && examined < SLICE_ENTRIES; examined++) {
        struct alert_sync_entry theirs = job->expiring[job->expiring_at++], ours;
        if (!job->buckets[theirs.fp >> 56] && st->lookup(st->arg, s->now_wall, theirs.fp, &ours) &&
            ours.ends_at > theirs.ends_at)
            append_entry(&entries, ours);
    }

    bool done = job->next_bucket == ALERT_SYNC_BUCKETS && job->expiring_at == job->expiring_count;

    /* Truncate an oversized bucket. It will still differ in the next round. */
    if (entries.count > ENTRIES_MAX)
        buf_truncate(&s->out->bytes, entries_at + ENTRIES_MAX * ENTRY_BYTES);
    if (entries.count > 0) {
        message_end(s, p, STR(ALERT_SYNC_LIST), at);
        counter_add(&s->stats->lists_sent, 1);
    } else {
        buf_truncate(&s->out->bytes, at);
    }
    if (done)
        list_clear(job);
}

/* Produces at most one RECORDS message from the peer's oldest fetch job. */
static void run_fetch_job(struct alert_sync *s, struct sync_peer *p)
{
    const struct alert_sync_store *st = &s->config.store;
    struct fetch_job *job = p->fetches;
    ASSERT(job->at < job->count); /* Finished jobs are removed from the list. */
    size_t at = s->out->bytes.n;  /* RECORDS messages have no header. */
    uint64_t served = 0;

    for (size_t i = 0;
         i < SLICE_RECORDS && job->at < job->count && s->out->bytes.n - at < RECORDS_BYTES; i++)
        served += st->encode(st->arg, job->fps[job->at++], &s->out->bytes);
    if (s->out->bytes.n > at)
        message_end(s, p, STR(ALERT_SYNC_RECORDS), at);
    counter_add(&s->stats->alerts_served, served);

    if (job->at < job->count)
        return;
    p->fetches = job->next;
    mem_free(job);
}

static bool has_work(const struct sync_peer *p)
{
    return p->list.active || p->fetches != NULL;
}

/* Performs one slice of a job, serving the peers in round-robin order (A1). */
static void run_next_job(struct alert_sync *s)
{
    for (size_t i = 0; i < s->peers_count; i++) {
        struct sync_peer *p = s->peers[(s->next_worker + i) % s->peers_count];
        if (!has_work(p))
            continue;
        s->next_worker = (s->next_worker + i + 1) % s->peers_count;
        if (p->fetches)
            run_fetch_job(s, p);
        else
            run_list_job(s, p);
        break;
    }

    s->more = false;
    for (size_t i = 0; i < s->peers_count; i++)
        s->more = s->more || has_work(s->peers[i]);
}

void alert_sync_step(struct alert_sync *s, mono_ms now, wall_ms now_wall,
                     const struct alert_sync_event *ev, struct alert_sync_out *out)
{
    ASSERT(!mono_before(now, s->now));
    ASSERT(s->out == NULL); /* Store callbacks must not re-enter this function. */
    s->now = now;
    s->now_wall = now_wall;
    s->out = out;
    out_shift(out, false);

    switch (ev->kind) {
    case ALERT_SYNC_TIMER:
        run_next_job(s);
        break;
    case ALERT_SYNC_RESUMED:
        s->round_at = now;
        for (size_t i = 0; i < s->peers_count; i++)
            s->peers[i]->knows_us = false;
        break;
    case ALERT_SYNC_PEER_UP:
        peer_up(s, ev->name);
        break;
    case ALERT_SYNC_PEER_DOWN:
        peer_down(s, ev->name);
        break;
    case ALERT_SYNC_MESSAGE:
        handle_message(s, ev->key, ev->bytes);
        s->more = true;
        break;
    }

    if (!mono_before(now, s->round_at))
        round_begin(s);
    out_shift(out, true);
    s->out = NULL;
}

mono_ms alert_sync_deadline(const struct alert_sync *s)
{
    return s->more ? s->now : s->round_at;
}
