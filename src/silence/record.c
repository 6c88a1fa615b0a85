/* Encodes and decodes MeshSilence records.
 *
 * A record from a peer is kept as it was received, including unknown fields, with two exceptions.
 * If it has matcher sets, field 2 must be a copy of the first set, because an old peer would treat
 * an empty list as matching everything. Deprecated comments are converted to the fields that
 * replaced them.
 *
 * - R1: A silence's strings point into its own record. The struct, its arrays and the record share
 *   one allocation. Only the arrays of `unmarked` and `equalities` have their own.
 * - R2: silence_from_record() can read any record that silence_record_check() accepts without
 *   further bounds checks. */
#include "silence/record_int.h"

#include "alert/page.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/regex/effort.h"
#include "base/utf8.h"
#include "base/wire/pb.h"
#include "base/wire/pb_time.h"
#include "base/wire/varint.h"
#include "model/matcher_effort.h"
#include "silence/ack.h"
#include "silence/record.h"
#include "silence/recurring.h"

#include <stdlib.h>

/* The protobuf field numbers, by message. */
enum {
    MESH_SILENCE = 1,
    MESH_EXPIRES = 2,
    SIL_ID = 1,
    SIL_MATCHERS = 2,
    SIL_STARTS = 3,
    SIL_ENDS = 4,
    SIL_UPDATED = 5,
    SIL_COMMENTS = 7,
    SIL_CREATED_BY = 8,
    SIL_COMMENT = 9,
    SIL_ANNOTATIONS = 10,
    SIL_SETS = 11,
    MATCHER_TYPE = 1,
    MATCHER_NAME = 2,
    MATCHER_PATTERN = 3,
    SET_MATCHERS = 1,
    COMMENT_AUTHOR = 1,
    COMMENT_TEXT = 2,
    ANNOTATION_NAME = 1,
    ANNOTATION_VALUE = 2,
};

/* Bit masks of the known field numbers. A Silence has no field 6. */
static const uint32_t MESH_KNOWN = 1 << MESH_SILENCE | 1 << MESH_EXPIRES,
                      SIL_KNOWN = ((2 << SIL_SETS) - 1) & ~(1 << 6);

/* The approximate memory of an entry of the store, and of each of its keys in the index. */
enum { ENTRY_BYTES = 272, INDEX_KEY_BYTES = 128 };

/* A stripped record has only this matcher, and starts in 1970, which no client can request. */
static const struct matcher stripped_marker = { .op = MATCH_EQ,
                                                .name = STR_INIT("tocsin_tombstone"),
                                                .value = STR_INIT("1") };
static const struct wire_time stripped_start = { 1, 0 };

/* ---- Reading ---- */

/* The counts and field locations that one validating pass over a record collects. */
struct record_scan {
    struct str silence; /* The Silence message. */
    struct wire_time starts_at, ends_at, updated_at, expires_at;
    struct str id, created_by, comment;
    struct str first_comment;
    bool has_silence, has_comments;
    size_t sets_count, set_matchers, old_matchers, annotations;
    struct str first_set;
};

static bool is_message(const struct pb_field *field, uint32_t number)
{
    return field->number == number && field->type == PB_LEN;
}

/* Returns the last length-delimited field with this number, which is the one that counts in
 * protobuf. */
static struct str last_text(struct str message, uint32_t number)
{
    struct pb_reader reader = { .rest = message };
    struct str text = STR_EMPTY;
    while (pb_next_bytes(&reader, number, &text))
        continue;
    return text;
}

struct str silence_record_id(struct str record)
{
    return last_text(last_text(record, MESH_SILENCE), SIL_ID);
}

/* Checks that the fields `first` and `first + 1` are valid UTF-8. Matchers, annotations and
 * comments all have two adjacent strings. */
static bool check_texts(struct str message, uint32_t first)
{
    struct pb_reader reader = { .rest = message };
    struct pb_field field;
    while (pb_next(&reader, &field))
        if ((is_message(&field, first) || is_message(&field, first + 1)) &&
            !utf8_valid(field.bytes))
            return false;
    return !reader.failed;
}

static bool scan_set(struct record_scan *scan, struct str message)
{
    struct pb_reader reader = { .rest = message };
    if (scan->sets_count == 0)
        scan->first_set = message;
    scan->sets_count++;
    for (struct str matcher; pb_next_bytes(&reader, SET_MATCHERS, &matcher); scan->set_matchers++)
        if (!check_texts(matcher, MATCHER_NAME))
            return false;
    return !reader.failed;
}

static bool scan_text(const struct pb_field *field, struct str *text)
{
    *text = field->bytes;
    return field->type == PB_LEN && utf8_valid(field->bytes);
}

/* Validates and records one field of the Silence message. */
static bool scan_field(struct record_scan *scan, const struct pb_field *field)
{
    switch (field->number) {
    case SIL_ID:
        return scan_text(field, &scan->id);
    case SIL_MATCHERS:
        scan->old_matchers++;
        return field->type == PB_LEN && check_texts(field->bytes, MATCHER_NAME);
    case SIL_STARTS:
        return field->type == PB_LEN && pb_read_time(field->bytes, &scan->starts_at);
    case SIL_ENDS:
        return field->type == PB_LEN && pb_read_time(field->bytes, &scan->ends_at);
    case SIL_UPDATED:
        return field->type == PB_LEN && pb_read_time(field->bytes, &scan->updated_at);
    case SIL_COMMENTS:
        if (!scan->has_comments)
            scan->first_comment = field->bytes;
        scan->has_comments = true;
        return field->type == PB_LEN && check_texts(field->bytes, COMMENT_AUTHOR);
    case SIL_CREATED_BY:
        return scan_text(field, &scan->created_by);
    case SIL_COMMENT:
        return scan_text(field, &scan->comment);
    case SIL_ANNOTATIONS:
        scan->annotations++;
        return field->type == PB_LEN && check_texts(field->bytes, ANNOTATION_NAME);
    case SIL_SETS:
        return field->type == PB_LEN && scan_set(scan, field->bytes);
    default:
        return true;
    }
}

static bool scan_record(struct str record, struct record_scan *scan)
{
    struct pb_reader reader = { .rest = record };
    struct pb_field field;
    *scan = (struct record_scan){ .id = STR_EMPTY, .created_by = STR_EMPTY, .comment = STR_EMPTY };
    bool ok = true;
    while (ok && pb_next(&reader, &field)) {
        if (is_message(&field, MESH_EXPIRES)) {
            ok = pb_read_time(field.bytes, &scan->expires_at);
        } else if (is_message(&field, MESH_SILENCE)) {
            ok = !scan->has_silence; /* A record contains only one silence. */
            scan->has_silence = true;
            scan->silence = field.bytes;
            struct pb_reader inner = { .rest = field.bytes };
            while (ok && pb_next(&inner, &field))
                ok = scan_field(scan, &field);
            ok = ok && !inner.failed;
        }
    }
    return ok && !reader.failed;
}

bool silence_record_check(struct str record, struct err *err)
{
    struct record_scan scan;
    if (record.n > SILENCE_RECORD_BYTES_MAX)
        return err_set(err, ERR_CORRUPT, "silence too large: %zu bytes", record.n);
    if (!scan_record(record, &scan))
        return err_set(err, ERR_CORRUPT, "silence: damaged message");
    if (!scan.has_silence)
        return err_set(err, ERR_CORRUPT, "record without silence");
    if (scan.set_matchers + scan.old_matchers > SILENCE_MATCHERS_MAX ||
        scan.sets_count > SILENCE_SETS_MAX || scan.annotations > SILENCE_ANNOTATIONS_MAX)
        return err_set(err, ERR_CORRUPT, "silence: too many matchers or annotations");
    return true;
}

/* ---- Writing ---- */

static void copy_field(struct buf *out, const struct pb_field *field)
{
    switch (field->type) {
    case PB_VARINT:
        pb_write_u64(out, field->number, field->value);
        break;
    case PB_I64:
        pb_write_fixed64(out, field->number, field->value);
        break;
    case PB_I32:
        pb_write_fixed32(out, field->number, (uint32_t)field->value);
        break;
    case PB_LEN:
        pb_write_str(out, field->number, field->bytes);
        break;
    case PB_GROUP:
    case PB_GROUP_END:
        break; /* The reader skips groups, and no peer sends them. */
    }
}

/* Copies the fields of a message whose numbers are not in the bit mask `known`. */
static void copy_unknown(struct buf *out, struct str message, uint32_t known)
{
    struct pb_reader reader = { .rest = message };
    struct pb_field field;
    while (pb_next(&reader, &field))
        if (field.number > SIL_SETS || !(known >> field.number & 1))
            copy_field(out, &field);
    ASSERT(!reader.failed); /* R2 */
}

static void write_text(struct buf *out, uint32_t number, struct str s)
{
    if (s.n)
        pb_write_str(out, number, s);
}

static void write_matchers(struct buf *out, uint32_t number, const struct matchers *ms)
{
    /* The protobuf enum values. MATCH_EQ is the default, 0, and is not written. */
    static const uint64_t types[] = { [MATCH_RE] = 1, [MATCH_NE] = 2, [MATCH_NRE] = 3 };
    for (size_t i = 0; i < ms->n; i++) {
        size_t mark = pb_begin(out, number);
        if (ms->v[i].op != MATCH_EQ)
            pb_write_u64(out, MATCHER_TYPE, types[ms->v[i].op]);
        write_text(out, MATCHER_NAME, ms->v[i].name);
        write_text(out, MATCHER_PATTERN, ms->v[i].value);
        pb_end(out, mark);
    }
}

void silence_record_write(struct buf *out, const struct silence_parts *parts)
{
    size_t silence_mark = pb_begin(out, MESH_SILENCE);
    write_text(out, SIL_ID, parts->id);
    if (parts->sets_count)
        write_matchers(out, SIL_MATCHERS, &parts->sets[0]);
    pb_write_time(out, SIL_STARTS, parts->starts_at);
    pb_write_time(out, SIL_ENDS, parts->ends_at);
    pb_write_time(out, SIL_UPDATED, parts->updated_at);
    write_text(out, SIL_CREATED_BY, parts->created_by);
    write_text(out, SIL_COMMENT, parts->comment);
    labels_write_pb(out, SIL_ANNOTATIONS, parts->annotations);

    for (size_t i = 0; i < parts->sets_count; i++) {
        size_t set = pb_begin(out, SIL_SETS);
        write_matchers(out, SET_MATCHERS, &parts->sets[i]);
        pb_end(out, set);
    }

    copy_unknown(out, last_text(parts->base, MESH_SILENCE), SIL_KNOWN);
    pb_end(out, silence_mark);
    pb_write_time(out, MESH_EXPIRES, parts->expires_at);
    copy_unknown(out, parts->base, MESH_KNOWN);
}

void silence_record_write_stripped(struct buf *out, const struct silence *silence,
                                   struct wire_time expires_at)
{
    struct matcher marker = stripped_marker;
    const struct silence_parts parts = { .id = silence->id,
                                         .sets = &(struct matchers){ &marker, 1 },
                                         .sets_count = 1,
                                         .starts_at = stripped_start,
                                         .ends_at = silence->ends_at,
                                         .updated_at = silence->updated_at,
                                         .expires_at = expires_at };
    silence_record_write(out, &parts);
}

size_t silence_record_limited_bytes(struct str record)
{
    struct pb_reader reader = { .rest = last_text(record, MESH_SILENCE) };
    size_t message_bytes = reader.rest.n, counted_bytes = message_bytes;
    for (struct str matcher; pb_next_bytes(&reader, SIL_MATCHERS, &matcher);)
        counted_bytes -= 1 + uvarint_size(matcher.n) + matcher.n;
    ASSERT(!reader.failed &&
           counted_bytes <= message_bytes); /* The record comes from silence_record_write(). */

    /* Replace the size of the Silence message and of its length prefix with the reduced ones. */
    return record.n - message_bytes - uvarint_size(message_bytes) + counted_bytes +
           uvarint_size(counted_bytes);
}

/* Returns true if field 2 is a copy of the first matcher set. */
static bool has_first_set_copy(const struct record_scan *scan)
{
    struct pb_reader old = { .rest = scan->silence }, set = { .rest = scan->first_set };
    struct str copy, matcher;
    while (pb_next_bytes(&set, SET_MATCHERS, &matcher))
        if (!pb_next_bytes(&old, SIL_MATCHERS, &copy) || !str_eq(copy, matcher))
            return false;
    return !pb_next_bytes(&old, SIL_MATCHERS, &copy);
}

/* Returns the normalized record, which is either the input or a rewritten copy in scratch. */
static struct str normalize_record(struct str record, const struct record_scan *scan,
                                   struct buf *scratch)
{
    bool copy_missing = scan->sets_count && !has_first_set_copy(scan);
    if (!copy_missing && !scan->has_comments)
        return record;

    buf_reset(scratch);
    size_t silence_mark = pb_begin(scratch, MESH_SILENCE);

    /* Write the first set as field 2, then the unchanged fields, then the converted comment. */
    struct pb_reader set = { .rest = scan->first_set }, r = { .rest = scan->silence };
    struct pb_field field;
    for (struct str matcher; scan->sets_count && pb_next_bytes(&set, SET_MATCHERS, &matcher);)
        pb_write_str(scratch, SIL_MATCHERS, matcher);
    while (pb_next(&r, &field)) {
        bool replaced =
            (field.number == SIL_MATCHERS && scan->sets_count) || field.number == SIL_COMMENTS ||
            (scan->has_comments && (field.number == SIL_CREATED_BY || field.number == SIL_COMMENT));
        if (!replaced)
            copy_field(scratch, &field);
    }

    if (scan->has_comments) {
        write_text(scratch, SIL_CREATED_BY, last_text(scan->first_comment, COMMENT_AUTHOR));
        write_text(scratch, SIL_COMMENT, last_text(scan->first_comment, COMMENT_TEXT));
    }

    pb_end(scratch, silence_mark);
    pb_write_time(scratch, MESH_EXPIRES, scan->expires_at);
    copy_unknown(scratch, record, MESH_KNOWN);
    return buf_view(scratch);
}

/* ---- Values ---- */

/* Decodes a matcher without compiling it. Fails if its type is unknown. */
static bool fill_matcher(struct matcher *matcher, struct str message, struct err *why)
{
    static const enum match_op ops[] = { MATCH_EQ, MATCH_RE, MATCH_NE, MATCH_NRE };
    struct pb_reader reader = { .rest = message };
    struct pb_field field;
    uint64_t type = 0;
    *matcher = (struct matcher){ .op = MATCH_EQ, .name = STR_EMPTY, .value = STR_EMPTY };
    while (pb_next(&reader, &field)) {
        if (field.number == MATCHER_TYPE && field.type == PB_VARINT)
            type = field.value;
        else if (is_message(&field, MATCHER_NAME))
            matcher->name = field.bytes;
        else if (is_message(&field, MATCHER_PATTERN))
            matcher->value = field.bytes;
    }
    ASSERT(!reader.failed); /* R2 */

    if (type >= ARRAY_LEN(ops))
        return err_set(why, ERR_INVALID, "unknown matcher type %llu", (unsigned long long)type);
    matcher->op = ops[type];
    return true;
}

/* Decodes the matchers in the fields with this number, and returns their count. */
static size_t fill_matchers(struct matcher *matchers, struct str message, uint32_t number,
                            struct silence *silence, struct err *why)
{
    struct pb_reader reader = { .rest = message };
    size_t count = 0;
    for (struct str matcher; pb_next_bytes(&reader, number, &matcher); count++)
        if (!fill_matcher(&matchers[count], matcher, why))
            silence->uncompiled = true;
    return count;
}

/* Decodes the matcher sets into the two arrays. A record from an old peer has only a list of
 * matchers. */
static void fill_sets(struct silence *silence, struct matchers *sets, struct matcher *matchers,
                      const struct record_scan *scan, struct err *why)
{
    silence->sets = sets;
    if (scan->sets_count == 0 && scan->old_matchers) {
        sets[0] = (struct matchers){ matchers, fill_matchers(matchers, scan->silence, SIL_MATCHERS,
                                                             silence, why) };
        silence->sets_count = 1;
    }

    struct pb_reader reader = { .rest = scan->silence };
    for (struct str message; pb_next_bytes(&reader, SIL_SETS, &message);) {
        struct matchers *set = &sets[silence->sets_count++];
        *set = (struct matchers){ matchers,
                                  fill_matchers(matchers, message, SET_MATCHERS, silence, why) };
        matchers += set->n;
    }

    silence->unsendable = silence->sets_count == 0;
    for (size_t i = 0; i < silence->sets_count; i++)
        silence->unsendable = silence->unsendable || sets[i].n == 0;
    silence->stripped = wire_time_cmp(silence->starts_at, stripped_start) == 0 &&
                        silence->sets_count == 1 && sets[0].n == 1 &&
                        matcher_eq(&sets[0].v[0], &stripped_marker);
    silence->inert = silence->unsendable || silence->uncompiled || silence->stripped;
}

static void fill_annotations(struct silence *silence, struct label *pairs, struct str encoded)
{
    struct pb_reader reader = { .rest = encoded };
    size_t count = 0;
    for (struct str message; pb_next_bytes(&reader, SIL_ANNOTATIONS, &message);) {
        struct label pair = { last_text(message, ANNOTATION_NAME),
                              last_text(message, ANNOTATION_VALUE) };
        size_t at = 0; /* Keep the array sorted by name. The last of several equal names wins. */
        for (size_t end = count; at < end;) {
            const size_t middle = (at + end) / 2;
            if (str_cmp(pairs[middle].name, pair.name) > 0)
                end = middle;
            else
                at = middle + 1;
        }

        if (at > 0 && str_eq(pairs[at - 1].name, pair.name)) {
            pairs[at - 1] = pair;
            continue;
        }
        memmove(pairs + at + 1, pairs + at, (count - at) * sizeof *pairs);
        pairs[at] = pair;
        count++;
    }
    silence->annotations = (struct labels){ pairs, count };
}

struct silence *silence_from_record(struct str record, struct buf *scratch,
                                    struct wire_time *expires_at, struct err *why)
{
    struct record_scan scan;
    bool ok = scan_record(record, &scan);
    ASSERT(ok && scan.has_silence);
    struct str normalized = normalize_record(record, &scan, scratch);

    size_t sets_count = scan.sets_count ? scan.sets_count : 1;
    size_t matchers_count = scan.sets_count ? scan.set_matchers : scan.old_matchers;
    size_t bytes = sizeof(struct silence) + sets_count * sizeof(struct matchers) +
                   matchers_count * sizeof(struct matcher) +
                   scan.annotations * sizeof(struct label) + normalized.n;
    struct silence *silence = mem_alloc(bytes);
    struct matchers *sets = (struct matchers *)(void *)(silence + 1);
    struct matcher *matchers = (struct matcher *)(void *)(sets + sets_count);
    struct label *annotations = (struct label *)(void *)(matchers + matchers_count);
    char *text = (char *)(annotations + scan.annotations);

    memcpy(text, normalized.p, normalized.n);
    silence->record = str_of(text, normalized.n);

    /* Scan the copy, so that the strings point into the allocation. */
    ok = scan_record(silence->record, &scan);
    ASSERT(ok &&
           matchers_count == (scan.sets_count ? scan.set_matchers : scan.old_matchers)); /* R1 */
    ASSERT_SLOW(!scan.has_comments && (scan.sets_count == 0 || has_first_set_copy(&scan)));

    silence->bytes = bytes + ENTRY_BYTES;
    silence->id = scan.id;
    silence->starts_at = scan.starts_at;
    silence->ends_at = scan.ends_at;
    silence->updated_at = scan.updated_at;
    silence->created_by = scan.created_by;
    silence->comment = scan.comment;
    *expires_at = scan.expires_at;

    fill_sets(silence, sets, matchers, &scan, why);
    fill_annotations(silence, annotations, scan.silence);
    ASSERT(silence->sets_count <= sets_count &&
           silence->annotations.n <= scan.annotations); /* R1 */
    refcount_init(&silence->refs);
    return silence;
}

bool silence_check_cost(struct regex_cost cost, struct err *err)
{
    const uint64_t steps = cost.match_steps + cost.compile_steps;
    return steps <= SILENCE_STEPS_MAX || err_set(err, ERR_LIMIT,
                                                 "the regular expressions are too costly: %llu "
                                                 "steps (limit: %d); use fewer repetitions",
                                                 (unsigned long long)steps, SILENCE_STEPS_MAX);
}

bool silence_compile_set(const struct matchers *set, const struct matchers *known, size_t *effort,
                         struct err *why)
{
    for (size_t i = 0; i < set->n; i++) {
        struct matcher *matcher = &set->v[i];
        if (matcher->op != MATCH_RE && matcher->op != MATCH_NRE)
            continue;
        if (known && known->v[i].re)
            matcher->re = regex_retain(known->v[i].re);
        else
            matcher->re = regex_compile_compact(matcher->value, REGEX_ANCHORED, why);
        if (!matcher->re || !regex_spend(effort, matcher->re, why))
            return false;
    }
    return true;
}

/* Returns the most keys under which the index can file a set. */
static size_t index_keys_max(const struct matchers *set)
{
    size_t most = 1;
    for (size_t i = 0; i < set->n; i++)
        most = max_size(most, matcher_keys_of(&set->v[i]).values_count);
    return most;
}

/* Sets `during` and `unmarked` if the silence is a recurring one. The patterns must be compiled. */
static void detect_recurrence(struct silence *silence)
{
    silence->during = silence->sets_count == 1 ? recurring_interval(silence->sets) : STR_EMPTY;
    if (silence->during.n == 0)
        return;

    struct matcher *storage = mem_alloc_array(silence->sets[0].n, sizeof *storage);
    silence->unmarked = recurring_remove_markers(silence->sets, storage);
    silence->bytes += silence->sets[0].n * sizeof *storage;
}

static int compare_labels(const void *a, const void *b)
{
    const struct label *x = a, *y = b;
    const int order = str_cmp(x->name, y->name);
    return order ? order : str_cmp(x->value, y->value);
}

/* Sets `equalities`. Without duplicates, an alert can pass no more of them than it has labels. */
static void collect_equalities(struct silence *silence)
{
    size_t bytes = silence->sets_count * sizeof *silence->equalities;
    for (size_t i = 0; i < silence->sets_count; i++)
        bytes += silence->sets[i].n * sizeof(struct label);
    silence->equalities = mem_alloc(bytes);
    silence->bytes += bytes;

    struct label *pairs = (struct label *)(void *)(silence->equalities + silence->sets_count);
    for (size_t i = 0; i < silence->sets_count; i++) {
        const struct matchers *set = silence_selector(silence, i);
        size_t count = 0, distinct = 0;
        for (size_t k = 0; k < set->n; k++)
            if (set->v[k].op == MATCH_EQ && set->v[k].value.n)
                pairs[count++] = (struct label){ set->v[k].name, set->v[k].value };

        qsort(pairs, count, sizeof *pairs, compare_labels);
        for (size_t k = 0; k < count; k++)
            if (distinct == 0 || compare_labels(&pairs[distinct - 1], &pairs[k]) != 0)
                pairs[distinct++] = pairs[k];
        silence->equalities[i] = (struct silence_equalities){ pairs, distinct };
        pairs += distinct;
    }
}

bool silence_has_equalities(const struct silence *silence, size_t set, struct labels labels,
                            uint64_t *steps)
{
    const struct silence_equalities *required = &silence->equalities[set];
    for (size_t i = 0; i < required->n; i++) {
        *steps += LOOKUP_STEPS;
        if (!str_eq(labels_get(labels, required->v[i].name), required->v[i].value))
            return false;
    }
    return true;
}

void silence_compile(struct silence *silence, const struct matchers *known, struct err *why)
{
    if (silence->uncompiled || silence->stripped)
        return;

    const struct regex_cost cost = matchers_cost(silence->sets, silence->sets_count);
    size_t effort = 0;
    bool ok = silence_check_cost(cost, why);
    for (size_t i = 0; ok && i < silence->sets_count; i++) {
        ok = silence_compile_set(&silence->sets[i], known ? &known[i] : NULL, &effort, why);
        silence->bytes += index_keys_max(&silence->sets[i]) * INDEX_KEY_BYTES;
    }

    silence->too_costly = !ok && why->code == ERR_LIMIT;
    silence->uncompiled = !ok && !silence->too_costly;
    silence->inert = silence->inert || !ok;
    silence->match_steps = silence->inert ? 0 : cost.match_steps;
    silence->bytes += matchers_regex_bytes(silence->sets, silence->sets_count);
    silence->bytes += ack_index_bytes_for(silence);
    detect_recurrence(silence);
    if (!silence->inert)
        collect_equalities(silence);
}

const struct silence *silence_retain(const struct silence *silence)
{
    struct silence *counted = discard_const(silence);
    refcount_retain(&counted->refs);
    return silence;
}

void silence_release(const struct silence *silence)
{
    if (!silence)
        return;
    struct silence *counted = discard_const(silence);
    if (!refcount_release(&counted->refs))
        return;
    for (size_t i = 0; i < silence->sets_count; i++)
        for (size_t k = 0; k < silence->sets[i].n; k++)
            matcher_deinit(&silence->sets[i].v[k]);
    mem_free(counted->unmarked.v);
    mem_free(counted->equalities);
    mem_free(counted);
}

bool silence_sets_eq(const struct matchers *a, size_t a_count, const struct matchers *b,
                     size_t b_count)
{
    if (a_count != b_count)
        return false;
    for (size_t i = 0; i < a_count; i++)
        if (!matchers_eq(&a[i], &b[i]))
            return false;
    return true;
}

struct str silence_state_text(enum silence_state s)
{
    static const struct str texts[] = {
        [SILENCE_ACTIVE] = STR_INIT("active"),
        [SILENCE_PENDING] = STR_INIT("pending"),
        [SILENCE_EXPIRED] = STR_INIT("expired"),
    };
    return texts[s];
}

enum silence_state silence_state_at(const struct silence *silence, struct wire_time t)
{
    /* An explicit expiry sets ends_at equal to updated_at. That comparison does not depend on clock
     * skew between replicas. */
    bool ended = wire_time_cmp(silence->ends_at, silence->updated_at) == 0;
    if (ended || wire_time_cmp(t, silence->ends_at) >= 0)
        return SILENCE_EXPIRED;
    return wire_time_cmp(t, silence->starts_at) >= 0 ? SILENCE_ACTIVE : SILENCE_PENDING;
}

bool silence_matches(const struct silence *silence, struct labels labels)
{
    if (silence->inert)
        return false;
    for (size_t i = 0; i < silence->sets_count; i++)
        if (silence_has_equalities(silence, i, labels, &(uint64_t){ 0 }) &&
            matchers_match_bounded(silence_selector(silence, i), labels, silence->sets_count))
            return !page_is_alert(labels);
    return false;
}
