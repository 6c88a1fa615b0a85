/* The silence store. The code maintains these invariants:
 *
 * - S1: An ID has one live entry. A dead entry is neither in the array nor in the index, and only
 *   the silencer still refers to it.
 * - S2: Live entries that can mute are in the index until a query or garbage collection finds them
 *   expired. A record with a later end, or a clock that is set back, indexes them again.
 * - S3: Every change to the set of values increments `version`, which views and readers rely on.
 * - S4: A local change has an updated_at at least one nanosecond after the version that it
 *   replaces, so it wins on every peer despite clock skew.
 * - S5: Commands only plan changes. silence_store_apply() applies them.
 * - S6: A local change is stored for as long as an earlier version of the silence could mute, so
 *   that a replica which missed the change cannot bring that version back. After the retention
 *   period, such an entry is a tombstone: it is replicated and persisted, but queries and limits
 *   ignore it. */
#include "silence/store_int.h"

#include "base/crypto/ids.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/regex/effort.h"
#include "base/stopwatch.h"
#include "base/utf8.h"
#include "base/wire/pb_time.h"
#include "base/wire/varint.h"

/* The longest time that S6 keeps a change. Some silences are created to last for centuries. */
#define TOMBSTONE_MS_MAX (INT64_C(30) * 24 * 3600 * 1000)

/* A silence with more memory than this may use only half of memory_bytes_max. */
static const size_t SMALL_SILENCE_BYTES = 16 * 1024;

/* Peers relay records up to this size, which is half a packet. */
static const size_t GOSSIP_BYTES_MAX = 700;
static const double query_bounds[] = { .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10 };

#define SIL(kind, field, name, help, ...)                                                          \
    METRIC(kind, struct silence_stats, field, "alertmanager_silences" name, help, __VA_ARGS__)
const struct metric_desc silence_metrics[] = {
    SIL(GAUGE, active, "", "Stored silences, by whether they are pending, active or expired.",
        "state=active"),
    SIL(GAUGE, pending, "", "Stored silences, by whether they are pending, active or expired.",
        "state=pending"),
    SIL(GAUGE, expired, "", "Stored silences, by whether they are pending, active or expired.",
        "state=expired"),
    METRIC(
        GAUGE, struct silence_stats, too_costly, "tocsin_silences_too_costly",
        "Unexpired silences that mute nothing because their regular expressions are too costly."),
    SIL(SUMMARY, gc_duration, "_gc_duration_seconds",
        "Time spent removing silences that have passed their retention.", ""),
    SIL(SUMMARY, snapshot_duration, "_snapshot_duration_seconds",
        "Time spent encoding and writing the silences file.", ""),
    SIL(GAUGE, snapshot_size, "_snapshot_size_bytes",
        "Length of the silences file when it was last written.", ""),
    SIL(GAUGE, state_size, "_state_size", "Silences held in memory, including expired ones.", ""),
    SIL(GAUGE, matcher_index_size, "_matcher_index_size",
        "Silences whose matchers are compiled and ready for matching.", ""),
    SIL(GAUGE, version_index_size, "_version_index_size",
        "Silences in the index that orders them by their last change.", ""),
    SIL(COUNTER, gc_errors, "_gc_errors_total",
        "Always 0, because removing old silences cannot fail in tocsin.", ""),
    SIL(COUNTER, maintenance, "_maintenance_total",
        "Maintenance runs, each of which prunes the silences and writes them to disk.", ""),
    SIL(COUNTER, maintenance_errors, "_maintenance_errors_total",
        "Maintenance runs that could not write the silences to disk.", ""),
    SIL(COUNTER, queries, "_queries_total", "Searches of the silence store.", ""),
    SIL(COUNTER, query_errors, "_query_errors_total",
        "Searches of the silence store that ended in an error.", ""),
    SIL(COUNTER, scanned, "_query_silences_scanned_total", "Silences that searches had to examine.",
        ""),
    SIL(COUNTER, skipped, "_query_silences_skipped_total",
        "Silences that searches did not have to examine because an index ruled them out.", ""),
    SIL(COUNTER, propagated, "_gossip_messages_propagated_total",
        "Silence updates from peers that were new here and were broadcast again.", ""),
    SIL(COUNTER, compile_errors_index, "_matcher_compile_errors_total",
        "Silences with a matcher that could not be compiled, by where they were encountered.",
        "stage=index"),
    SIL(COUNTER, compile_errors_load, "_matcher_compile_errors_total",
        "Silences with a matcher that could not be compiled, by where they were encountered.",
        "stage=load_snapshot"),
    SIL(HISTOGRAM, query_duration, "_query_duration_seconds",
        "Time that a search of the silence store took.", ""),
};
const size_t silence_metrics_count = ARRAY_LEN(silence_metrics);

/* ---- Entries ---- */

void silence_entry_release(struct entry *e)
{
    ASSERT(e->refs > 0);
    if (--e->refs)
        return;
    ASSERT(e->dead);
    ASSERT(e->positions_count == 0 && !e->queued); /* S1 */
    silence_release(e->value);
    mem_free(e);
}

static size_t allocate_position(struct silence_store *st)
{
    ASSERT(st->free_count == 0 || !st->entries[st->free[st->free_count - 1]]);
    if (st->free_count)
        return st->free[--st->free_count];
    MEM_RESERVE(st->entries, st->entries_capacity, st->entries_count + 1);
    return st->entries_count++;
}

static void set_tombstone(struct silence_store *st, struct entry *e, bool tombstone)
{
    if (e->tombstone == tombstone)
        return;
    e->tombstone = tombstone;
    st->tombstones_count = tombstone ? st->tombstones_count + 1 : st->tombstones_count - 1;
    st->version++;
}

static void entry_remove(struct silence_store *st, struct entry *e)
{
    ASSERT(!e->dead);
    set_tombstone(st, e, false);
    silence_index_remove(&st->index, e);
    const struct entry *live = map_remove(&st->by_id, e->value->id);
    ASSERT(live == e && st->entries[e->at] == e); /* S1 */

    st->bytes -= e->value->bytes;
    st->entries[e->at] = NULL;
    MEM_RESERVE(st->free, st->free_capacity, st->free_count + 1);
    st->free[st->free_count++] = e->at;
    e->dead = true;
    silence_entry_release(e);
}

/* Queues an entry for the silencer to match against the alerts. */
static void enqueue_for_matching(struct silence_store *st, struct entry *e)
{
    if (!st->has_silencer || e->queued || e->value->inert)
        return;
    if (st->fresh_first && st->fresh_first + st->fresh_count == st->fresh_capacity) {
        memmove(st->fresh, st->fresh + st->fresh_first, st->fresh_count * sizeof *st->fresh);
        st->fresh_first = 0;
    }

    MEM_RESERVE(st->fresh, st->fresh_capacity, st->fresh_first + st->fresh_count + 1);

    /* Alerts that are first queried later find the entry in the index. */
    ASSERT(!e->dead && e->positions_count > 0);
    e->queued = true;
    e->refs++;
    st->fresh[st->fresh_first + st->fresh_count++] = e;
}

struct entry *silence_store_fresh(const struct silence_store *st)
{
    return st->fresh_count ? st->fresh[st->fresh_first] : NULL;
}

void silence_store_fresh_done(struct silence_store *st)
{
    struct entry *e = silence_store_fresh(st);
    ASSERT(e && e->queued);
    e->queued = false;
    st->fresh_first++;
    st->fresh_count--;
    silence_entry_release(e);
}

/* Makes value the current version of its ID, and takes over the reference. */
static struct entry *store_value(struct silence_store *st, const struct silence *value,
                                 struct wire_time expires_at)
{
    struct entry *e = map_get(&st->by_id, value->id);

    /* An alert that was queried while the silence was expired has not cached it. */
    bool mutes_more = true;
    st->version++;

    /* Different matchers need a new entry. `uncompiled` is compared too, because a matcher of an
     * unknown type decodes like `=`. */
    if (e &&
        (e->value->uncompiled != value->uncompiled || e->value->too_costly != value->too_costly ||
         !silence_sets_eq(e->value->sets, e->value->sets_count, value->sets, value->sets_count))) {
        entry_remove(st, e);
        e = NULL;
    }

    if (!e) {
        e = MEM_NEW(struct entry);
        e->refs = 1;
        e->at = allocate_position(st);
        st->entries[e->at] = e;
    } else {
        /* The map's key points into the value that is about to be released. */
        map_remove(&st->by_id, value->id);
        mutes_more = e->positions_count == 0 ||
                     wire_time_cmp(e->value->ends_at, e->value->updated_at) == 0 ||
                     wire_time_cmp(e->value->ends_at, value->ends_at) < 0;
        st->bytes -= e->value->bytes;
        silence_release(e->value);
    }

    st->bytes += value->bytes;
    e->value = value;
    e->expires_at = expires_at;
    e->unverified = false;
    set_tombstone(st, e, false);
    const struct entry *previous = map_put(&st->by_id, value->id, e);
    ASSERT(!previous); /* S1 */
    ASSERT(st->by_id.count + st->free_count == st->entries_count);

    silence_index_add(&st->index, e);
    ASSERT(value->inert == (e->positions_count == 0)); /* S2 */
    if (mutes_more)
        enqueue_for_matching(st, e);
    return e;
}

/* Returns true if s supersedes the entry. The later update wins, and then the later end. An
 * unverified entry loses to any different record with the same update time. */
static bool supersedes(const struct entry *e, const struct silence *s)
{
    if (!e)
        return true;
    int order = wire_time_cmp(e->value->updated_at, s->updated_at);
    if (order != 0)
        return order < 0;
    return e->unverified ? !str_eq(e->value->record, s->record)
                         : wire_time_cmp(e->value->ends_at, s->ends_at) < 0;
}

/* ---- Life cycle ---- */

struct silence_store *silence_store_new(const struct silence_options *options)
{
    struct silence_store *st = MEM_NEW(struct silence_store);
    st->options = *options;
    histogram_init(&st->stats.query_duration, query_bounds, ARRAY_LEN(query_bounds));
    return st;
}

void silence_store_free(struct silence_store *st)
{
    if (!st)
        return;
    ASSERT(!st->has_silencer && st->fresh_count == 0);
    for (size_t i = 0; i < st->entries_count; i++)
        if (st->entries[i])
            entry_remove(st, st->entries[i]);
    ASSERT(st->by_id.count == 0); /* S1 */

    silence_view_release(st->view);
    mem_free(st->entries);
    mem_free(st->free);
    mem_free(st->fresh);
    map_deinit(&st->by_id);
    silence_index_deinit(&st->index);
    buf_deinit(&st->scratch);
    mem_free(st);
}

struct silence_stats *silence_store_stats(struct silence_store *st)
{
    return &st->stats;
}

void silence_store_collect(struct silence_store *st, struct wire_time now)
{
    size_t counts[SILENCE_EXPIRED + 1] = { 0 }, too_costly = 0;
    for (size_t i = 0; i < st->entries_count; i++) {
        if (!silence_entry_is_visible(st->entries[i]))
            continue;
        const struct silence *s = st->entries[i]->value;
        const enum silence_state state = silence_state_at(s, now);
        counts[state]++;
        too_costly += s->too_costly && state != SILENCE_EXPIRED;
    }
    gauge_set(&st->stats.too_costly, (double)too_costly);

    size_t compiled = counts[SILENCE_ACTIVE] + counts[SILENCE_PENDING] + counts[SILENCE_EXPIRED];
    gauge_set(&st->stats.active, (double)counts[SILENCE_ACTIVE]);
    gauge_set(&st->stats.pending, (double)counts[SILENCE_PENDING]);
    gauge_set(&st->stats.expired, (double)counts[SILENCE_EXPIRED]);
    gauge_set(&st->stats.state_size, (double)st->by_id.count);
    gauge_set(&st->stats.matcher_index_size, (double)compiled);
    gauge_set(&st->stats.version_index_size, (double)compiled);
}

/* ---- Commands ---- */

/* Stops counting the changes towards the store's limit. */
static void end_plan(struct silence_changes *c)
{
    for (size_t i = 0; c->planned && i < c->n; i++) {
        ASSERT(c->v[i].kind != SILENCE_CREATED || c->planned->planned_count > 0);
        c->planned->planned_count -= c->v[i].kind == SILENCE_CREATED;
        c->planned->bytes -= c->v[i].silence->bytes;
        if (c->v[i].kind == SILENCE_CREATED)
            c->planned->planned_steps -= c->v[i].silence->match_steps;
    }
    c->planned = NULL;
}

void silence_changes_deinit(struct silence_changes *c)
{
    end_plan(c);
    for (size_t i = 0; i < c->n; i++)
        silence_release(c->v[i].silence);
    c->n = 0;
}

void silence_record_append(struct buf *out, const struct silence *s)
{
    /* A longer record would make the whole file unreadable. can_be_expired() prevents it. */
    ASSERT(s->record.n <= SILENCE_RECORD_BYTES_MAX);
    uvarint_write(out, s->record.n);
    buf_str(out, s->record);
}

static struct go_quoted quoted(struct str s)
{
    return go_quoted(str_sub(s, 0, 256));
}

/* Validates a matcher, sets *empty if it is a positive matcher that matches the empty string, and
 * adds its regular expression's cost to *effort. */
static bool validate_matcher(enum matcher_mode mode, const struct matcher *m, bool *empty,
                             size_t *effort, struct err *err)
{
    bool name_ok =
        mode == MATCHER_CLASSIC ? label_name_is_classic(m->name) : label_name_is_utf8(m->name);
    if (!name_ok)
        return err_set(err, ERR_INVALID, "invalid label name %s", quoted(m->name).text);

    struct regex *re = NULL;
    if (m->op == MATCH_RE || m->op == MATCH_NRE) {
        re = regex_compile(m->value, 0, err);
        if (!re)
            return err_wrap(err, "invalid regular expression %s", quoted(m->value).text);
    } else if (!utf8_valid(m->value)) {
        return err_set(err, ERR_INVALID, "invalid label value %s", quoted(m->value).text);
    }

    *empty = m->op == MATCH_EQ ? m->value.n == 0 : m->op == MATCH_RE && regex_match(re, STR_EMPTY);
    bool affordable = regex_spend(effort, re, err);
    regex_release(re);
    return affordable;
}

static bool validate_set(enum matcher_mode mode, const struct matchers *set, size_t number,
                         size_t *effort, struct err *err)
{
    if (set->n == 0)
        return err_set(err, ERR_INVALID, "matcher set %zu is empty", number);
    bool all_empty = true;
    for (size_t i = 0; i < set->n; i++) {
        bool empty = false;
        if (!validate_matcher(mode, &set->v[i], &empty, effort, err))
            return err_wrap(err, "invalid label matcher %zu in set %zu", i, number);
        all_empty = all_empty && empty;
    }

    if (all_empty)
        return err_set(err, ERR_INVALID,
                       "matcher set %zu: at least one matcher must not match the empty string",
                       number);
    return true;
}

static bool validate_sets(enum matcher_mode mode, const struct silence_spec *spec, struct err *err)
{
    size_t matchers = 0, effort = 0;
    for (size_t i = 0; i < spec->sets_count; i++)
        matchers += spec->sets[i].n;
    if (spec->sets_count == 0)
        return err_set(err, ERR_INVALID, "at least one matcher set required");
    if (spec->sets_count > SILENCE_SETS_MAX || matchers > SILENCE_MATCHERS_MAX / 2 ||
        spec->annotations.n > SILENCE_ANNOTATIONS_MAX)
        return err_set(err, ERR_INVALID, "too many matchers or annotations");

    for (size_t i = 0; i < spec->sets_count; i++)
        if (!validate_set(mode, &spec->sets[i], i, &effort, err))
            return false;
    return silence_check_cost(matchers_cost(spec->sets, spec->sets_count), err);
}

bool silence_spec_compile(struct silence_spec *spec, enum matcher_mode mode, struct err *err)
{
    if (!validate_sets(mode, spec, err))
        return err_wrap(err, "invalid silence");

    size_t effort = 0;
    for (size_t i = 0; i < spec->sets_count; i++)
        if (!silence_compile_set(&spec->sets[i], NULL, &effort, err))
            return err_wrap(err, "invalid silence");
    spec->compiled = true;
    return true;
}

void silence_spec_deinit(struct silence_spec *spec)
{
    for (size_t i = 0; i < spec->sets_count; i++)
        for (size_t k = 0; k < spec->sets[i].n; k++)
            matcher_deinit(&spec->sets[i].v[k]);
}

static bool validate(const struct silence_store *st, const struct silence_spec *spec,
                     struct wire_time starts_at, struct err *err)
{
    if (!spec->compiled && !validate_sets(st->options.mode, spec, err))
        return false;
    if (wire_time_is_zero(spec->ends_at))
        return err_set(err, ERR_INVALID, "invalid zero end timestamp");
    return wire_time_cmp(spec->ends_at, starts_at) >= 0 ||
           err_set(err, ERR_INVALID, "end time must not be before start time");
}

/* Returns true if the silence can be updated in place rather than replaced. */
static bool can_update(const struct silence *prev, const struct silence_spec *spec,
                       struct wire_time starts_at, struct wire_time now)
{
    if (!silence_sets_eq(prev->sets, prev->sets_count, spec->sets, spec->sets_count))
        return false;
    enum silence_state state = silence_state_at(prev, now);
    if (state == SILENCE_ACTIVE)
        return starts_at.s == prev->starts_at.s && wire_time_cmp(spec->ends_at, now) >= 0;
    return state == SILENCE_PENDING && wire_time_cmp(starts_at, now) >= 0;
}

static struct wire_time newer_than(struct wire_time now, const struct silence *prev)
{
    struct wire_time t =
        wire_time_cmp(prev->updated_at, now) < 0 ? now : wire_time_add_ns(prev->updated_at, 1);
    ASSERT(wire_time_cmp(t, prev->updated_at) > 0); /* S4 */
    return t;
}

static struct silence_parts parts_of(const struct silence *s)
{
    return (struct silence_parts){ .id = s->id,
                                   .sets = s->sets,
                                   .sets_count = s->sets_count,
                                   .created_by = s->created_by,
                                   .comment = s->comment,
                                   .annotations = s->annotations,
                                   .base = s->record };
}

/* Returns true if the ID can appear in a request path. */
static bool is_valid_id(struct str id)
{
    return id.n > 0 && id.n <= 2 * SILENCE_ID_TEXT && !str_eq(id, STR(".")) &&
           !str_eq(id, STR(".."));
}

/* Returns true if the record stays within the limits when it is rewritten for expiry. Rewriting may
 * duplicate the first matcher set and lengthen the times. An oversized result could be neither
 * written nor loaded. */
static bool can_be_expired(const struct silence *s, struct err *err)
{
    static const struct wire_time longest = { -1, 999999999 };
    if (s->record.n < SILENCE_MATCHERS_MAX / 2)
        return true;

    struct buf ended = { 0 };
    struct silence_parts p = parts_of(s);
    p.starts_at = p.ends_at = p.updated_at = p.expires_at = longest;
    silence_record_write(&ended, &p);
    bool ok = silence_record_check(s->record, err) && silence_record_check(buf_view(&ended), err);
    buf_deinit(&ended);
    return ok;
}

/* Returns the time until which a local change to the silence `id` is stored (S6). */
static struct wire_time expiry_of_change(const struct silence_store *st, struct str id,
                                         struct wire_time updated_at, struct wire_time ends_at)
{
    const struct wire_time retained = wire_time_add_ms(ends_at, st->options.retention_ms);
    const struct entry *e = map_get(&st->by_id, id);
    if (!e)
        return retained;

    /* An expiry beyond the retention period stands for the end of a still earlier version. */
    struct wire_time needed = e->value->ends_at;
    if (wire_time_cmp(e->expires_at, wire_time_add_ms(needed, st->options.retention_ms)) > 0)
        needed = e->expires_at;

    const struct wire_time limit = wire_time_add_ms(updated_at, TOMBSTONE_MS_MAX);
    if (wire_time_cmp(needed, limit) > 0)
        needed = limit;
    return wire_time_cmp(needed, retained) > 0 ? needed : retained;
}

/* Builds a silence from its parts and sets p->expires_at. Returns NULL with err set if it is too
 * large. The configured size limit applies only if `limited` is set. */
static struct silence *build(struct silence_store *st, struct silence_parts *p, bool limited,
                             struct err *err)
{
    p->expires_at = expiry_of_change(st, p->id, p->updated_at, p->ends_at);
    struct buf record = { 0 };
    silence_record_write(&record, p);

    struct silence *s = NULL;
    struct wire_time expires_at;
    struct err why = { 0 };
    size_t size = silence_record_limited_bytes(buf_view(&record));
    if (limited && st->options.size_bytes_max > 0 && size > (uint64_t)st->options.size_bytes_max)
        err_set(err, ERR_LIMIT, "silence exceeded maximum size: %zu bytes (limit: %lld bytes)",
                size, (long long)st->options.size_bytes_max);
    else if (silence_record_check(buf_view(&record), err))
        s = silence_from_record(buf_view(&record), &st->scratch, &expires_at, &why);
    if (s)
        silence_compile(s, p->sets, &why);
    buf_deinit(&record);
    return s;
}

/* Appends a planned change and takes over the reference to s. */
static void plan(struct silence_store *st, struct silence_changes *c, int kind,
                 const struct silence *s)
{
    ASSERT(c->n < ARRAY_LEN(c->v));

    /* Only a replacement has two changes. */
    ASSERT(c->n == 0 || (c->v[0].kind == SILENCE_EXPIRED_NOW && kind == SILENCE_CREATED));
    c->planned = st;
    c->v[c->n].kind = kind;
    c->v[c->n].expires_at = expiry_of_change(st, s->id, s->updated_at, s->ends_at);
    c->v[c->n++].silence = s;
    st->planned_count += kind == SILENCE_CREATED;
    st->bytes += s->bytes;
    if (kind == SILENCE_CREATED)
        st->planned_steps += s->match_steps;
}

static struct silence *build_expired(struct silence_store *st, const struct silence *prev,
                                     struct wire_time now)
{
    /* The decoded parts of an uncompiled silence do not represent its record. */
    ASSERT(!prev->uncompiled);
    struct silence_parts p = parts_of(prev);
    p.starts_at = silence_state_at(prev, now) == SILENCE_PENDING ? now : prev->starts_at;
    p.ends_at = now;
    p.updated_at = newer_than(now, prev);
    struct err err;
    struct silence *s = build(st, &p, false, &err);
    ASSERT(s); /* can_be_expired() has guaranteed success. */
    return s;
}

/* Returns the length of the texts that an update can change. */
static size_t free_text_bytes(const struct silence *s)
{
    size_t bytes = s->comment.n + s->created_by.n;
    for (size_t i = 0; i < s->annotations.n; i++)
        bytes += sizeof(struct label) + s->annotations.v[i].name.n + s->annotations.v[i].value.n;
    return bytes;
}

/* Returns how much memory the store may use together with this silence, or 0 for no limit. */
static size_t memory_limit_for(const struct silence_store *st, const struct silence_spec *spec,
                               const struct silence *s)
{
    const size_t bytes_max = st->options.memory_bytes_max;
    if (spec->uses_reserve)
        return bytes_max + bytes_max / 4;
    return s->bytes > SMALL_SILENCE_BYTES ? bytes_max / 2 : bytes_max;
}

/* Checks that a client's silence fits beside the others. prev is the one that it updates or replaces,
 * or NULL. */
static bool check_room(const struct silence_store *st, struct wire_time now,
                       const struct silence_spec *spec, const struct silence *s,
                       const struct silence *prev, struct err *err)
{
    const bool is_update = prev && str_eq(prev->id, s->id);
    const bool grows = !is_update || free_text_bytes(s) > free_text_bytes(prev);
    const size_t bytes_max = memory_limit_for(st, spec, s);
    if (grows && bytes_max && st->bytes + s->bytes > bytes_max)
        return err_set(err, ERR_LIMIT,
                       "no memory for a silence of %zu bytes: the stored silences use %zu bytes "
                       "(limit: %zu); raise --memory.limit or lower --data.retention",
                       s->bytes, st->bytes, bytes_max);
    if (is_update || s->match_steps <= SILENCE_COMPLEX_STEPS)
        return true;

    uint64_t steps = st->planned_steps + s->match_steps;
    for (size_t i = 0; i < st->entries_count; i++) {
        const struct silence *other = st->entries[i] ? st->entries[i]->value : NULL;
        if (other && other != prev && other->match_steps > SILENCE_COMPLEX_STEPS &&
            silence_state_at(other, now) != SILENCE_EXPIRED)
            steps += other->match_steps;
    }
    return steps <= SILENCE_COMPLEX_STEPS_TOTAL ||
           err_set(err, ERR_LIMIT,
                   "the regular expressions of all silences are too costly: %llu steps (limit: "
                   "%d); expire a silence with complex ones",
                   (unsigned long long)steps, SILENCE_COMPLEX_STEPS_TOTAL);
}

static void uuid_v4(struct rng *rng, char out[SILENCE_ID_TEXT])
{
    uint8_t random[16];
    char text[UUID_TEXT_BYTES + 1];
    rng_bytes(rng, random, sizeof random);
    uuid_v4_text(random, text);
    memcpy(out, text, SILENCE_ID_TEXT);
}

bool silence_store_set(struct silence_store *st, struct wire_time now,
                       const struct silence_spec *spec, struct rng *rng,
                       char id_out[SILENCE_ID_TEXT], struct silence_changes *changes,
                       struct err *err)
{
    *changes = (struct silence_changes){ 0 };
    struct silence_parts p = {
        .id = spec->id,
        .sets = spec->sets,
        .sets_count = spec->sets_count,
        .starts_at = wire_time_is_zero(spec->starts_at) ? now : spec->starts_at,
        .ends_at = spec->ends_at,
        .updated_at = now,
        .created_by = spec->created_by,
        .comment = spec->comment,
        .annotations = spec->annotations,
    };

    if (!validate(st, spec, p.starts_at, err))
        return err_wrap(err, "invalid silence");
    const struct silence *prev = spec->id.n ? silence_store_get(st, spec->id) : NULL;
    if (spec->id.n && !prev)
        return err_set(err, ERR_NOT_FOUND, "silence not found");

    bool in_place = prev && can_update(prev, spec, p.starts_at, now);
    if (in_place) {
        p.updated_at = newer_than(now, prev);
        ASSERT(is_valid_id(prev->id));
        memcpy(id_out, prev->id.p, prev->id.n < SILENCE_ID_TEXT ? prev->id.n : SILENCE_ID_TEXT);
    } else {
        size_t count = silence_store_count(st) + st->planned_count;
        if (!spec->uses_reserve && st->options.silences_max > 0 &&
            count + 1 > (uint64_t)st->options.silences_max)
            return err_set(err, ERR_LIMIT, "exceeded maximum number of silences: %zu (limit: %lld)",
                           count, (long long)st->options.silences_max);
        uuid_v4(rng, id_out);
        p.id = str_of(id_out, SILENCE_ID_TEXT);
        if (wire_time_cmp(p.starts_at, now) < 0)
            p.starts_at = now;
    }

    struct silence *s = build(st, &p, true, err);
    if (!s || !can_be_expired(s, err) || !check_room(st, now, spec, s, prev, err)) {
        silence_release(s);
        return false;
    }

    if (!in_place && prev && silence_state_at(prev, now) != SILENCE_EXPIRED)
        plan(st, changes, SILENCE_EXPIRED_NOW, build_expired(st, prev, now));
    plan(st, changes, in_place ? SILENCE_UPDATED : SILENCE_CREATED, s);
    return true;
}

bool silence_store_expire(struct silence_store *st, struct wire_time now, struct str id,
                          struct silence_changes *changes, struct err *err)
{
    *changes = (struct silence_changes){ 0 };
    const struct silence *prev = silence_store_get(st, id);
    if (!prev)
        return err_set(err, ERR_NOT_FOUND, "silence not found");
    if (silence_state_at(prev, now) != SILENCE_EXPIRED)
        plan(st, changes, SILENCE_EXPIRED_NOW, build_expired(st, prev, now));
    return true;
}

void silence_store_apply(struct silence_store *st, struct silence_changes *changes)
{
    /* Changes are applied once, to the store that planned them (S5). */
    ASSERT(changes->n == 0 || changes->planned == st);
    for (size_t i = 0; i < changes->n; i++) {
        const struct silence_change *c = &changes->v[i];
        if (supersedes(map_get(&st->by_id, c->silence->id), c->silence))
            store_value(st, silence_retain(c->silence), c->expires_at);
    }
    end_plan(changes);
}

void silence_store_clock_set_back(struct silence_store *st, struct wire_time now)
{
    st->version++;

    /* An entry that is still indexed is matched again too, because the alerts that were first
     * queried while it appeared expired have not cached it. */
    for (size_t i = 0; i < st->entries_count; i++) {
        struct entry *e = st->entries[i];
        if (!e || silence_state_at(e->value, now) == SILENCE_EXPIRED)
            continue;
        silence_index_add(&st->index, e);
        enqueue_for_matching(st, e);
    }
}

bool silence_store_gc(struct silence_store *st, struct wire_time now, size_t *cursor,
                      size_t count_max)
{
    for (size_t seen = 0; *cursor < st->entries_count && seen < count_max; seen++) {
        struct entry *e = st->entries[(*cursor)++];
        if (!e)
            continue;
        if (wire_time_cmp(e->expires_at, now) <= 0) {
            entry_remove(st, e);
            st->version++;
            continue;
        }

        const struct wire_time retained =
            wire_time_add_ms(e->value->ends_at, st->options.retention_ms);
        set_tombstone(st, e, wire_time_cmp(retained, now) <= 0);
        if (silence_state_at(e->value, now) == SILENCE_EXPIRED)
            silence_index_remove(&st->index, e);
    }
    return *cursor < st->entries_count;
}

/* ---- Replication and files ---- */

static bool check_records(struct str bytes, struct err *err)
{
    struct str record;
    while (uvarint_take_str(&bytes, &record))
        if (!silence_record_check(record, err))
            return false;
    return bytes.n == 0 || err_set(err, ERR_CORRUPT, "silences: truncated message");
}

/* Returns the cost of merging a silence, in units of an ordinary silence. */
static size_t weight_of(const struct silence *s)
{
    size_t effort = s->record.n / 4 + (s->uncompiled || s->too_costly ? REGEX_EFFORT_MAX : 0);
    for (size_t i = 0; i < s->sets_count; i++)
        for (size_t k = 0; k < s->sets[i].n; k++)
            effort += regex_effort(s->sets[i].v[k].re);
    return 1 + effort / 128;
}

/* Merges one record and returns its entry, or NULL if it was ignored. Records past their retention
 * are accepted only when loading. */
static struct entry *merge_record(struct silence_store *st, struct str record, bool loading,
                                  struct wire_time now, size_t *weight, struct err *why)
{
    struct err err;
    struct wire_time expires_at;
    if (!silence_record_check(record, &err))
        return NULL;

    struct silence *s = silence_from_record(record, &st->scratch, &expires_at, why);
    bool rejected =
        !loading && (wire_time_cmp(expires_at, now) < 0 || s->updated_at.s >= PB_TIME_UPDATED_MAX);
    const struct entry *known = map_get(&st->by_id, s->id);
    if (rejected || !is_valid_id(s->id) || !supersedes(known, s) || !can_be_expired(s, &err)) {
        *weight += weight_of(s);
        silence_release(s);
        return NULL;
    }

    const bool same_matchers =
        known &&
        silence_sets_eq(known->value->sets, known->value->sets_count, s->sets, s->sets_count);
    silence_compile(s, same_matchers ? known->value->sets : NULL, why);
    *weight += weight_of(s);
    if (s->too_costly && silence_state_at(s, now) != SILENCE_EXPIRED)
        log_warn("Silence is too costly to evaluate and mutes no alerts",
                 LOG_STR("component", STR("silences")), LOG_STR("id", s->id), LOG_ERR(why));
    return store_value(st, s, expires_at);
}

static size_t merge(void *state, struct wire_time now, struct str bytes, size_t records_max,
                    replica_changed *changed, void *arg)
{
    struct silence_store *st = state;
    struct str rest = bytes, record;
    struct buf framed = { 0 };
    for (size_t weight = 0; weight < records_max;) {
        if (!uvarint_take_str(&rest, &record)) {
            rest = STR_EMPTY;
            break;
        }

        struct err why = { 0 };
        const struct entry *e = merge_record(st, record, false, now, &weight, &why);
        if (!e)
            continue;
        counter_add(&st->stats.compile_errors_index, e->value->uncompiled);
        if (e->value->unsendable)
            continue;

        buf_reset(&framed);
        silence_record_append(&framed, e->value);
        if (framed.n <= GOSSIP_BYTES_MAX)
            counter_add(&st->stats.propagated, 1);
        if (changed)
            changed(arg, buf_view(&framed));
    }
    buf_deinit(&framed);
    return bytes.n - rest.n;
}

static bool encode_all(const struct silence_store *st, uint64_t *cursor, size_t bytes_max,
                       bool unsendable, struct buf *out)
{
    size_t begin = out->n;
    while (*cursor < st->entries_count && out->n - begin < bytes_max) {
        const struct entry *e = st->entries[(*cursor)++];
        if (e && (unsendable || !e->value->unsendable))
            silence_record_append(out, e->value);
    }
    return *cursor < st->entries_count;
}

static bool encode(const void *state, uint64_t *cursor, size_t bytes_max, struct buf *out)
{
    return encode_all(state, cursor, bytes_max, false, out);
}

bool silence_store_snapshot(const struct silence_store *st, uint64_t *cursor, size_t bytes_max,
                            struct buf *out)
{
    return encode_all(st, cursor, bytes_max, true, out);
}

struct replicated_state silence_store_replica(struct silence_store *st)
{
    return (struct replicated_state){
        .key = STR("sil"), .state = st, .check = check_records, .merge = merge, .encode = encode
    };
}

void silence_store_mark_unverified(struct silence_store *st)
{
    for (size_t i = 0; i < st->entries_count; i++)
        if (st->entries[i])
            st->entries[i]->unverified = true;
}

bool silence_store_load(struct silence_store *st, struct str bytes,
                        void (*bad)(void *arg, struct str id, const struct err *why), void *arg,
                        struct err *err)
{
    if (!check_records(bytes, err))
        return false;

    struct str record;
    while (uvarint_take_str(&bytes, &record)) {
        struct err why = { 0 };
        size_t weight = 0;
        const struct entry *e = merge_record(st, record, true, WIRE_TIME_ZERO, &weight, &why);
        if (!e || !e->value->uncompiled)
            continue;
        counter_add(&st->stats.compile_errors_load, 1);
        if (bad)
            bad(arg, e->value->id, &why);
    }
    ASSERT(bytes.n == 0); /* check_records() has verified the framing. */
    return true;
}

/* ---- Queries ---- */

const struct silence *silence_store_get(const struct silence_store *st, struct str id)
{
    const struct entry *e = map_get(&st->by_id, id);
    return silence_entry_is_visible(e) ? e->value : NULL;
}

size_t silence_store_count(const struct silence_store *st)
{
    return st->by_id.count - st->tombstones_count;
}

uint64_t silence_store_version(const struct silence_store *st)
{
    return st->version;
}

static void consider_transition(struct silence_store *st, struct wire_time now, struct wire_time t)
{
    if (wire_time_cmp(t, now) > 0 && wire_time_cmp(t, st->transition) < 0)
        st->transition = t;
}

struct wire_time silence_store_next_transition(struct silence_store *st, struct wire_time now)
{
    /* The stored version is offset by 1, so that 0 means that nothing is cached. */
    bool known = st->transition_version == st->version + 1;
    if (known && wire_time_cmp(now, st->transition) < 0)
        return st->transition;

    st->transition = (struct wire_time){ 253402300799, 0 };
    st->transition_version = st->version + 1;
    for (size_t i = 0; i < st->entries_count; i++) {
        if (!st->entries[i])
            continue;
        const struct silence *s = st->entries[i]->value;
        consider_transition(st, now, s->starts_at);

        /* The end time itself still belongs to the silence. */
        consider_transition(st, now, wire_time_add_ns(s->ends_at, 1));
    }
    return st->transition;
}

bool silence_store_match_set(struct silence_store *st, const struct silence *s, size_t set,
                             struct labels ls)
{
    uint64_t steps = 0;
    const bool matches = matchers_match_counted(&s->sets[set], ls, s->sets_count, &steps);

    /* That count assumes that every instruction sees every byte. For a long list of names, the cost of
     * the silence is a far closer bound. */
    if (steps > s->match_steps + MATCHER_STEPS_PER_ALERT) {
        size_t longest = 0;
        for (size_t i = 0; i < ls.n; i++)
            if (ls.v[i].value.n > longest)
                longest = ls.v[i].value.n;
        const uint64_t bound = (s->match_steps + s->sets[set].n * REGEX_COST_VALUE_BYTES) *
                               (1 + longest / REGEX_COST_VALUE_BYTES);
        if (bound < steps)
            steps = bound;
    }
    st->steps += steps;
    return matches;
}

struct match_walk {
    struct labels labels;
    uint64_t steps_end;
    bool stopped;
    struct silence_store *st;
    struct wire_time now;
    void (*visit)(void *arg, struct entry *e);
    void *arg;

    /* An expired entry that the query found. Removing one per query is enough. */
    struct entry *stale;
};

static void match_visit(void *arg, struct entry *e, size_t set)
{
    struct match_walk *w = arg;
    ASSERT(!e->dead); /* S1 */
    if (e->seen == w->st->queries)
        return;
    if (silence_state_at(e->value, w->now) == SILENCE_EXPIRED) {
        w->stale = e;
    } else if (w->st->steps >= w->steps_end) {
        w->stopped = true;
    } else if (silence_store_match_set(w->st, e->value, set, w->labels)) {
        e->seen = w->st->queries;
        w->visit(w->arg, e);
    }
}

bool silence_store_visit(struct silence_store *st, uint64_t steps_end, struct wire_time now,
                         struct labels ls, void (*visit)(void *arg, struct entry *e), void *arg)
{
    struct match_walk w = {
        .labels = ls, .steps_end = steps_end, .st = st, .now = now, .visit = visit, .arg = arg
    };
    struct stopwatch watch = stopwatch_start();
    st->queries++;
    size_t examined = silence_index_visit(&st->index, ls, match_visit, &w);
    if (w.stale)
        silence_index_remove(&st->index, w.stale);

    counter_add(&st->stats.queries, 1);
    counter_add(&st->stats.scanned, examined);
    counter_add(&st->stats.skipped, st->by_id.count > examined ? st->by_id.count - examined : 0);
    histogram_observe(&st->stats.query_duration, stopwatch_seconds(watch));
    return !w.stopped;
}
