/* What peers say. Their records are safe where they were made: they count at once here, and are noted. Log entries and silences
 * are merged by their replica, SLICE_RECORDS at a time, and passed on; claims go to the dispatcher.
 *
 * P1  A state of more than MERGE_BYTES_MAX waits in line, and so does what a smaller one has beyond a slice; one is merged at a time, a slice a step. */
#include "cluster/engine_int.h"

#include "base/wire/pb_time.h"
#include "dispatch/nflog/lease_message.h"
#include "gossip/gossip.h"

static const size_t MERGE_BYTES_MAX = 64 * 1024; /* begun at once */
static const int64_t AHEAD_FORGET_MS = 10 * 60 * 1000, AHEAD_HEED_MS = 10 * 60 * 1000,
                     BEGIN_INTERVAL_MS = 1000;

struct merging {
    struct keeper *k;
    struct keeper_now now;
    enum journal_type type;
    bool news;
};

/* ---- Clocks ---- */

/* A record that was written later than now was written by a clock that is ahead of this one. */
void keeper_compare_clocks(struct keeper *k, struct keeper_now now, struct wire_time written)
{
    int64_t ahead_ms = wire_time_sub_ns(written, now.wall) / 1000000;
    if (ahead_ms < KEEPER_SKEW_MS)
        return;
    if (k->ahead_ms == 0)
        KEEPER_TELL(
            k, LOG_WARN,
            "A peer's clock is ahead of this one, or this one is behind; run NTP on all replicas",
            LOG_F64("seconds", (double)ahead_ms / 1000));
    k->ahead_seen = now.mono;
    if (ahead_ms <= k->ahead_ms)
        return;
    k->ahead_ms = ahead_ms;
    keeper_begin_silences(k, now);
}

/* A silence that is in force by the clock of one replica is in force by all: whoever notified would break the promise of the one
 * that acknowledged it. A clock that is off by hours is a fault, not a measure. */
void keeper_begin_silences(struct keeper *k, struct keeper_now now)
{
    ASSERT(k->ahead_ms == 0 || k->ahead_ms >= KEEPER_SKEW_MS);
    k->begin_at = MONO_NEVER;
    if (k->ahead_ms == 0 || k->ahead_ms > AHEAD_HEED_MS)
        return;
    k->begin_at = mono_add(now.mono, BEGIN_INTERVAL_MS);
    silence_store_begin(k->silences, now.wall, wire_time_add_ms(now.wall, k->ahead_ms));
}

static void forget_clocks(struct keeper *k, struct keeper_now now)
{
    if (k->ahead_ms == 0 || mono_before(now.mono, mono_add(k->ahead_seen, AHEAD_FORGET_MS)))
        return;
    k->ahead_ms = 0;
    KEEPER_TELL(k, LOG_INFO, "The clocks of the replicas agree again",
                LOG_INT("minutes", AHEAD_FORGET_MS / 60000));
}

/* MeshSilence {1 silence {5 updated_at}} and MeshEntry {1 entry {5 timestamp}}. */
static bool time_written(struct str record, struct wire_time *t)
{
    struct pb_reader mesh = { 0 }, inner = { 0 };
    struct str time;
    return pb_delimited(&record, &mesh.rest, &mesh.failed) &&
           pb_next_bytes(&mesh, 1, &inner.rest) && pb_next_bytes(&inner, 5, &time) &&
           pb_read_time(time, t);
}

/* ---- Merging ---- */

static void record_changed(void *arg, struct str record)
{
    struct merging *m = arg;
    struct wire_time written;
    m->news = true;
    keeper_note(m->k, m->type, record);
    if (time_written(record, &written))
        keeper_compare_clocks(m->k, m->now, written);
}

/* One slice; returns the rest. Log entries that came wake who waits under their keys: a step is enough, it asks again. */
static struct str merge_slice(struct keeper *k, struct keeper_now now, const struct replica *r,
                              struct str bytes, bool *news)
{
    struct merging m = { k, now, str_eq(r->key, STR("sil")) ? JOURNAL_SILENCE : JOURNAL_NFLOG,
                         false };
    size_t took = r->merge(r->state, now.wall, bytes, SLICE_RECORDS, record_changed, &m);
    ASSERT(took > 0 && took <= bytes.n);
    *news = m.news;
    if (m.news && m.type == JOURNAL_SILENCE)
        keeper_begin_silences(k, now);
    keeper_feed(k, now, NULL);
    return str_from(bytes, took);
}

static void end_hearing(struct keeper *k, struct keeper_now now, uint64_t id)
{
    keeper_feed(k, now, &(struct dispatch_event){ .kind = DISPATCH_HEARD, .heard = id });
}

static void heard_add(struct keeper *k, struct heard h)
{
    struct heard *copy = MEM_NEW(struct heard);
    *copy = h;
    ASSERT(!*k->heard_last);
    *k->heard_last = copy;
    k->heard_last = &copy->next;
}

void keeper_heard(struct keeper *k, struct keeper_now now, uint64_t id)
{
    if (k->heard) /* behind what is being merged */
        heard_add(k, (struct heard){ .answers = id });
    else
        end_hearing(k, now, id);
}

static void heard_free(struct heard *h)
{
    buf_deinit(&h->bytes);
    mem_free(h);
}

void keeper_peers_step(struct keeper *k, struct keeper_now now)
{
    struct heard *h = k->heard;
    bool news;
    forget_clocks(k, now);
    if (!mono_before(now.mono, k->begin_at))
        keeper_begin_silences(k, now);
    if (!h)
        return;
    ASSERT(h->replica ? h->at < h->bytes.n : h->bytes.n == 0); /* P1 */
    struct str rest = str_from(buf_view(&h->bytes), h->at);
    if (rest.n)
        rest = merge_slice(k, now, h->replica, rest, &news);
    h->at = h->bytes.n - rest.n;
    if (rest.n)
        return;
    k->heard = h->next;
    if (!k->heard)
        k->heard_last = &k->heard;
    if (h->answers)
        end_hearing(k, now, h->answers);
    heard_free(h);
}

void keeper_peers_free(struct keeper *k)
{
    while (k->heard) {
        struct heard *h = k->heard;
        k->heard = h->next;
        heard_free(h);
    }
}

static void hear_records(struct keeper *k, struct keeper_now now, const struct replica *r,
                         struct buf *bytes)
{
    if (bytes->n > MERGE_BYTES_MAX) { /* P1 */
        heard_add(k, (struct heard){ .replica = r, .bytes = *bytes });
        *bytes = (struct buf){ 0 };
        return;
    }
    bool news = false;
    struct str rest = bytes->n ? merge_slice(k, now, r, buf_view(bytes), &news) : STR_EMPTY;
    if (rest.n) { /* few bytes can be much work, too */
        struct heard later = { .replica = r };
        buf_str(&later.bytes, rest);
        heard_add(k, later);
    }
    /* Passed on as it came, and once: a message of many records that is relayed record by record multiplies. */
    if (news && bytes->n <= GOSSIP_RELAY_BYTES_MAX)
        keeper_say(k, KEEPER_RELAY, r->key, buf_view(bytes));
}

static void hear_claims(struct keeper *k, struct keeper_now now, struct str bytes)
{
    struct claim_message v[CLAIM_BATCH_MAX];
    struct claim_reader reader;
    size_t n = 0;
    for (claim_reader_init(&reader, bytes); n < ARRAY_LEN(v) && claim_reader_next(&reader, &v[n]);)
        n++;
    if (n)
        keeper_feed(
            k, now,
            &(struct dispatch_event){ .kind = DISPATCH_CLAIMS, .claims = v, .claims_count = n });
    if (reader.failed)
        KEEPER_TELL(k, LOG_DEBUG, "claims that cannot be read", LOG_INT("bytes", bytes.n));
}

void keeper_hear(struct keeper *k, struct keeper_now now, struct str key, struct buf *bytes)
{
    const struct replica *r = keeper_replica(k, key);
    if (r)
        hear_records(k, now, r, bytes);
    else if (str_eq(key, STR(CLAIMS_MESH_KEY)))
        hear_claims(k, now, buf_view(bytes));
    buf_deinit(bytes);
}
