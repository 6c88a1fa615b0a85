/* Two silence stores, and functions that act on them as a client or a peer would. Include
 * <cmocka.h> first. Returned strings are valid until silence_fixture_deinit(). */
#ifndef TOCSIN_TESTS_UNIT_SILENCE_FIXTURE_H
#define TOCSIN_TESTS_UNIT_SILENCE_FIXTURE_H

#include "lib/assert_values.h"
#include "lib/fake_memory.h"
#include "lib/silence_match.h"
#include "lib/snapshot_text.h"
#include "silence/store_int.h"

enum { RETENTION_S = 120 * 3600 };

static struct silence_store *store, *peer;
static struct arena arena;
static struct rng rng;

/* The results of the last command. */
static char result_id[SILENCE_ID_TEXT];
static struct silence_changes changes;
static struct err err;

#define NEW_STORE(...)                                                                             \
    silence_store_new(&(struct silence_options){ .retention_ms = RETENTION_S * 1000, __VA_ARGS__ })

/* Replaces the store with an empty one that has these fields of struct silence_options. */
#define USE_OPTIONS(...) (silence_store_free(store), store = NEW_STORE(__VA_ARGS__))

static struct memory_policy *policy;
static struct fake_memory other_memory;

static inline uint64_t measure_store(void *arg)
{
    return store->bytes + store->stripped_bytes + fake_memory_measure(arg);
}

/* Returns the policy of a server that holds the store and other_memory. */
static inline struct memory_policy *memory_of(uint64_t limit_bytes)
{
    memory_policy_free(policy);
    other_memory = (struct fake_memory){ 0 };
    policy = memory_policy_new(
        limit_bytes, &(struct memory_probe){ &other_memory, measure_store, fake_memory_trim,
                                             fake_memory_now, fake_memory_sleep });
    return policy;
}

#define PROTOBUF(...) snapshot_text_encode(&arena, __VA_ARGS__)

static inline void silence_fixture_init(void)
{
    store = NEW_STORE(.mode = MATCHER_FALLBACK);
    peer = NEW_STORE(.mode = MATCHER_FALLBACK);
    arena_init(&arena, ARENA_NO_LIMIT);
    rng_seed(&rng, 1);
}

static inline void silence_fixture_deinit(void)
{
    silence_changes_deinit(&changes);
    silence_store_free(store);
    silence_store_free(peer);
    arena_deinit(&arena);
}

/* Returns `count` copies of a text. */
static inline const char *repeat(const char *text, size_t count)
{
    const size_t length = strlen(text);
    char *result = arena_alloc(&arena, length * count + 1);
    for (size_t i = 0; i < length * count; i++)
        result[i] = text[i % length];
    result[length * count] = '\0';
    return result;
}

/* Removes and returns the text before the separator, or all of it. */
static inline struct str cut_before(struct str *text, struct str separator)
{
    const struct str first = str_sub(*text, 0, str_find(*text, separator));
    *text = str_from(*text, first.n + separator.n);
    return first;
}

/* Parses a set such as "a=x, b!~y.*". Values have no quotes and are not validated. */
static inline struct matchers parse_set(struct str text)
{
    struct matchers set = { 0 };
    size_t capacity = 0;
    while (text.n) {
        const struct str item = cut_before(&text, STR(", "));
        const size_t name_length = strcspn(item.p, "=!");
        const struct str rest = str_from(item, name_length);
        enum match_op op = MATCH_EQ;
        if (str_starts(rest, STR("!=")))
            op = MATCH_NE;
        else if (str_starts(rest, STR("=~")))
            op = MATCH_RE;
        else if (str_starts(rest, STR("!~")))
            op = MATCH_NRE;

        ARENA_RESERVE(&arena, set.v, capacity, set.n + 1);
        set.v[set.n++] = (struct matcher){ .name = str_sub(item, 0, name_length),
                                           .op = op,
                                           .value = str_from(rest, op == MATCH_EQ ? 1 : 2) };
    }
    return set;
}

/* Parses labels such as "a=x, b=1". */
static inline struct labels parse_labels(const char *text)
{
    const struct matchers set = parse_set(str_c(text));
    struct label *labels = arena_alloc_array(&arena, set.n, sizeof *labels);
    for (size_t i = 0; i < set.n; i++)
        labels[i] = (struct label){ set.v[i].name, set.v[i].value };
    return labels_normalize(labels, set.n);
}

/* ---- Clients ---- */

/* A client's request to create a silence, or to update the one with the given ID. */
struct request {
    struct silence_store *to; /* The default is `store`. */
    struct str id;
    const char *matchers; /* The default is "a=x". Sets are separated by " or ". */
    int64_t now_s, starts_s;
    int64_t ends_s;               /* The default is 500. */
    const char *author, *comment; /* The defaults are "me" and "why". */
};

/* These take fields of struct request. SET_SILENCE() must succeed, and returns the ID. */
#define SILENCE_SPEC(...) spec_of((struct request){ __VA_ARGS__ })
#define IS_ACCEPTED(...)  is_accepted((struct request){ __VA_ARGS__ })
#define SET_SILENCE(...)  set_silence((struct request){ __VA_ARGS__ })

static inline struct silence_spec spec_of(struct request request)
{
    struct matchers *sets = NULL;
    size_t count = 0, capacity = 0;
    for (struct str text = str_c(request.matchers ? request.matchers : "a=x"); text.n; count++) {
        ARENA_RESERVE(&arena, sets, capacity, count + 1);
        sets[count] = parse_set(cut_before(&text, STR(" or ")));
    }
    return (struct silence_spec){
        .id = request.id,
        .sets = sets,
        .sets_count = count,
        .starts_at = at_s(request.starts_s),
        .ends_at = at_s(request.ends_s ? request.ends_s : 500),
        .created_by = str_c(request.author ? request.author : "me"),
        .comment = str_c(request.comment ? request.comment : "why"),
    };
}

/* Plans and applies a request. Returns false and sets `err` if the store rejects it. */
static inline bool submit(struct silence_store *to, struct wire_time now, struct silence_spec spec)
{
    silence_changes_deinit(&changes);
    memset(result_id, 0, sizeof result_id);
    if (!silence_store_set(to, now, &spec, &rng, result_id, &changes, &err))
        return false;
    silence_store_apply(to, &changes);
    return true;
}

static inline struct str last_id(void)
{
    return arena_str(&arena, str_of(result_id, sizeof result_id));
}

static inline bool is_accepted(struct request request)
{
    return submit(request.to ? request.to : store, at_s(request.now_s), spec_of(request));
}

static inline struct str set_silence(struct request request)
{
    if (!is_accepted(request))
        fail_msg("%s", err.text);
    return last_id();
}

/* Leaves the expiry in `changes` without applying it. */
static inline void plan_expiry(struct str id, struct wire_time now)
{
    silence_changes_deinit(&changes);
    assert_true(silence_store_expire(store, now, id, &changes, &err));
}

static inline void expire(struct str id, struct wire_time now)
{
    plan_expiry(id, now);
    silence_store_apply(store, &changes);
}

/* Returns the number of active silences that match labels such as "a=x, b=1". */
static inline size_t count_matching(const char *labels, struct wire_time now)
{
    return silence_store_match(store, now, parse_labels(labels), NULL, 0);
}

static inline void collect_garbage(struct wire_time now)
{
    size_t cursor = 0;
    silence_store_gc(store, now, &cursor, SIZE_MAX);
}

static inline const struct silence_stats *stats(void)
{
    return silence_store_stats(store);
}

/* ---- Peers ---- */

/* Alertmanager before 0.32 knows only the legacy field, which repeats the first matcher set. */
#define A_IS_X        "{ name: 'a' pattern: 'x' } "
#define LEGACY_A_IS_X "legacy_matcher " A_IS_X
#define SET_A_IS_X    "matcher_set { matcher " A_IS_X "} "

/* A silence that starts at 0 s, as a peer sends it. Fields are in the form of snapshot_text.h. */
struct record {
    const char *id;
    int64_t updated_s;
    int64_t ends_s;     /* The default is 500. */
    const char *fields; /* The default is LEGACY_A_IS_X. */
};

#define RECORD(...) encode_record((struct record){ __VA_ARGS__ })

static inline struct str encode_record(struct record record)
{
    const int ends_s = record.ends_s ? (int)record.ends_s : 500;
    return PROTOBUF("record { silence { id: '%s' starts_at: at_s(0) ends_at: at_s(%d) "
                    "updated_at: at_s(%d) %s } expires_at: at_s(%d) }",
                    record.id, ends_s, (int)record.updated_s,
                    record.fields ? record.fields : LEGACY_A_IS_X, ends_s + RETENTION_S);
}

static inline struct str concat(struct str first, struct str second)
{
    struct buf both = { 0 };
    buf_str(&both, first);
    buf_str(&both, second);
    return arena_str_take(&arena, &both);
}

static inline bool is_valid_message(struct str records)
{
    return silence_store_replica(store).check(records, &err);
}

static inline void append_relayed(void *relayed, struct str record)
{
    buf_str(relayed, record);
}

/* Merges a valid message. Returns the records that the store passes on to the other peers. */
static inline struct str merge_into(struct silence_store *to, struct wire_time now,
                                    struct str records)
{
    struct buf relayed = { 0 };
    assert_true(is_valid_message(records));
    const size_t consumed =
        silence_store_replica(to).merge(to, now, records, SIZE_MAX, append_relayed, &relayed);
    assert_int_equal(consumed, records.n);
    return arena_str_take(&arena, &relayed);
}

/* Merges as much as records_max ordinary records would cost, and returns the bytes consumed. */
static inline size_t merge_slice(struct str records, size_t records_max)
{
    return silence_store_replica(store).merge(store, at_s(0), records, records_max, NULL, NULL);
}

static inline void load_from_disk(struct str records)
{
    assert_true(silence_store_load(store, records, /*bad=*/NULL, NULL, &err));
}

#endif
