/* Encodes and decodes MeshSilence records.
 *
 * A record from a peer is kept as it was received, including unknown fields, with two exceptions.
 * If it has matcher sets, field 2 must be a copy of the first set, because an old peer would treat
 * an empty list as matching everything. Deprecated comments are converted to the fields that
 * replaced them.
 *
 * - R1: A silence's strings point into its own record. The struct, its arrays and the record share
 *   one allocation.
 * - R2: silence_from_record() can read any record that silence_record_check() accepts without
 *   further bounds checks. */
#include "silence/record_int.h"

#include "base/mem.h"
#include "base/regex/effort.h"
#include "base/utf8.h"
#include "base/wire/pb.h"
#include "base/wire/pb_time.h"
#include "base/wire/varint.h"
#include "model/matcher_effort.h"

enum { /* field numbers */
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
};

/* Bit masks of the known field numbers. */
static const uint32_t MESH_KNOWN = 1 << MESH_SILENCE | 1 << MESH_EXPIRES,
                      SIL_KNOWN = ((2 << SIL_SETS) - 1) & ~(1 << 6);

/* The approximate memory of an entry of the store, and of each of its keys in the index. */
enum { ENTRY_BYTES = 192, INDEX_KEY_BYTES = 128 };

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

static bool is_message(const struct pb_field *f, uint32_t number)
{
    return f->number == number && f->type == PB_LEN;
}

static struct str last_text(struct str message, uint32_t number)
{
    struct pb_reader r = { .rest = message };
    struct str text = STR_EMPTY;
    while (pb_next_bytes(&r, number, &text))
        continue;
    return text;
}

/* Checks that the fields `first` and `first + 1` are valid UTF-8. Matchers, annotations and
 * comments all have two adjacent strings. */
static bool check_texts(struct str message, uint32_t first)
{
    struct pb_reader r = { .rest = message };
    struct pb_field f;
    while (pb_next(&r, &f))
        if ((is_message(&f, first) || is_message(&f, first + 1)) && !utf8_valid(f.bytes))
            return false;
    return !r.failed;
}

static bool scan_set(struct record_scan *s, struct str message)
{
    struct pb_reader r = { .rest = message };
    if (s->sets_count++ == 0)
        s->first_set = message;
    for (struct str matcher; pb_next_bytes(&r, 1, &matcher); s->set_matchers++)
        if (!check_texts(matcher, MATCHER_NAME))
            return false;
    return !r.failed;
}

static bool scan_text(const struct pb_field *f, struct str *text)
{
    *text = f->bytes;
    return f->type == PB_LEN && utf8_valid(f->bytes);
}

static bool scan_field(struct record_scan *s, const struct pb_field *f)
{
    switch (f->number) {
    case SIL_ID:
        return scan_text(f, &s->id);
    case SIL_MATCHERS:
        s->old_matchers++;
        return f->type == PB_LEN && check_texts(f->bytes, MATCHER_NAME);
    case SIL_STARTS:
        return f->type == PB_LEN && pb_read_time(f->bytes, &s->starts_at);
    case SIL_ENDS:
        return f->type == PB_LEN && pb_read_time(f->bytes, &s->ends_at);
    case SIL_UPDATED:
        return f->type == PB_LEN && pb_read_time(f->bytes, &s->updated_at);
    case SIL_COMMENTS:
        if (!s->has_comments)
            s->first_comment = f->bytes;
        s->has_comments = true;
        return f->type == PB_LEN && check_texts(f->bytes, 1);
    case SIL_CREATED_BY:
        return scan_text(f, &s->created_by);
    case SIL_COMMENT:
        return scan_text(f, &s->comment);
    case SIL_ANNOTATIONS:
        s->annotations++;
        return f->type == PB_LEN && check_texts(f->bytes, 1);
    case SIL_SETS:
        return f->type == PB_LEN && scan_set(s, f->bytes);
    default:
        return true;
    }
}

static bool scan_record(struct str record, struct record_scan *s)
{
    struct pb_reader r = { .rest = record };
    struct pb_field f;
    *s = (struct record_scan){ .id = STR_EMPTY, .created_by = STR_EMPTY, .comment = STR_EMPTY };
    bool ok = true;
    while (ok && pb_next(&r, &f)) {
        if (is_message(&f, MESH_EXPIRES)) {
            ok = pb_read_time(f.bytes, &s->expires_at);
        } else if (is_message(&f, MESH_SILENCE)) {
            ok = !s->has_silence; /* A record contains only one silence. */
            s->has_silence = true;
            s->silence = f.bytes;
            struct pb_reader inner = { .rest = f.bytes };
            while (ok && pb_next(&inner, &f))
                ok = scan_field(s, &f);
            ok = ok && !inner.failed;
        }
    }
    return ok && !r.failed;
}

bool silence_record_check(struct str record, struct err *err)
{
    struct record_scan s;
    if (record.n > SILENCE_RECORD_BYTES_MAX)
        return err_set(err, ERR_CORRUPT, "silence too large: %zu bytes", record.n);
    if (!scan_record(record, &s))
        return err_set(err, ERR_CORRUPT, "silence: damaged message");
    if (!s.has_silence)
        return err_set(err, ERR_CORRUPT, "record without silence");
    if (s.set_matchers + s.old_matchers > SILENCE_MATCHERS_MAX || s.sets_count > SILENCE_SETS_MAX ||
        s.annotations > SILENCE_ANNOTATIONS_MAX)
        return err_set(err, ERR_CORRUPT, "silence: too many matchers or annotations");
    return true;
}

/* ---- Writing ---- */

static void copy_field(struct buf *out, const struct pb_field *f)
{
    switch (f->type) {
    case PB_VARINT:
        pb_write_u64(out, f->number, f->value);
        break;
    case PB_I64:
        pb_write_fixed64(out, f->number, f->value);
        break;
    case PB_I32:
        pb_write_fixed32(out, f->number, (uint32_t)f->value);
        break;
    case PB_LEN:
        pb_write_str(out, f->number, f->bytes);
        break;
    case PB_GROUP:
    case PB_GROUP_END:
        break; /* The reader skips groups, and no peer sends them. */
    }
}

static void copy_unknown(struct buf *out, struct str message, uint32_t known)
{
    struct pb_reader r = { .rest = message };
    struct pb_field f;
    while (pb_next(&r, &f))
        if (f.number > SIL_SETS || !(known >> f.number & 1))
            copy_field(out, &f);
    ASSERT(!r.failed); /* R2 */
}

static void write_text(struct buf *out, uint32_t number, struct str s)
{
    if (s.n)
        pb_write_str(out, number, s);
}

static void write_matchers(struct buf *out, uint32_t number, const struct matchers *ms)
{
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

void silence_record_write(struct buf *out, const struct silence_parts *p)
{
    size_t silence = pb_begin(out, MESH_SILENCE);
    write_text(out, SIL_ID, p->id);
    if (p->sets_count)
        write_matchers(out, SIL_MATCHERS, &p->sets[0]);
    pb_write_time(out, SIL_STARTS, p->starts_at);
    pb_write_time(out, SIL_ENDS, p->ends_at);
    pb_write_time(out, SIL_UPDATED, p->updated_at);
    write_text(out, SIL_CREATED_BY, p->created_by);
    write_text(out, SIL_COMMENT, p->comment);
    labels_write_pb(out, SIL_ANNOTATIONS, p->annotations);

    for (size_t i = 0; i < p->sets_count; i++) {
        size_t set = pb_begin(out, SIL_SETS);
        write_matchers(out, 1, &p->sets[i]);
        pb_end(out, set);
    }

    copy_unknown(out, last_text(p->base, MESH_SILENCE), SIL_KNOWN);
    pb_end(out, silence);
    pb_write_time(out, MESH_EXPIRES, p->expires_at);
    copy_unknown(out, p->base, MESH_KNOWN);
}

size_t silence_record_limited_bytes(struct str record)
{
    struct pb_reader r = { .rest = last_text(record, MESH_SILENCE) };
    size_t with = r.rest.n, without = with;
    for (struct str matcher; pb_next_bytes(&r, SIL_MATCHERS, &matcher);)
        without -= 1 + uvarint_size(matcher.n) + matcher.n;
    ASSERT(!r.failed && without <= with); /* The record comes from silence_record_write(). */
    return record.n - with - uvarint_size(with) + without + uvarint_size(without);
}

/* Returns true if field 2 is a copy of the first matcher set. */
static bool has_first_set_copy(const struct record_scan *s)
{
    struct pb_reader old = { .rest = s->silence }, set = { .rest = s->first_set };
    struct str copy, matcher;
    while (pb_next_bytes(&set, 1, &matcher))
        if (!pb_next_bytes(&old, SIL_MATCHERS, &copy) || !str_eq(copy, matcher))
            return false;
    return !pb_next_bytes(&old, SIL_MATCHERS, &copy);
}

/* Returns the normalized record, which is either the input or a rewritten copy in scratch. */
static struct str normalize_record(struct str record, const struct record_scan *s,
                                   struct buf *scratch)
{
    bool copy_missing = s->sets_count && !has_first_set_copy(s);
    if (!copy_missing && !s->has_comments)
        return record;

    buf_reset(scratch);
    size_t silence = pb_begin(scratch, MESH_SILENCE);
    struct pb_reader set = { .rest = s->first_set }, r = { .rest = s->silence };
    struct pb_field f;
    for (struct str matcher; s->sets_count && pb_next_bytes(&set, 1, &matcher);)
        pb_write_str(scratch, SIL_MATCHERS, matcher);
    while (pb_next(&r, &f)) {
        bool replaced =
            (f.number == SIL_MATCHERS && s->sets_count) || f.number == SIL_COMMENTS ||
            (s->has_comments && (f.number == SIL_CREATED_BY || f.number == SIL_COMMENT));
        if (!replaced)
            copy_field(scratch, &f);
    }

    if (s->has_comments) {
        write_text(scratch, SIL_CREATED_BY, last_text(s->first_comment, 1));
        write_text(scratch, SIL_COMMENT, last_text(s->first_comment, 2));
    }

    pb_end(scratch, silence);
    pb_write_time(scratch, MESH_EXPIRES, s->expires_at);
    copy_unknown(scratch, record, MESH_KNOWN);
    return buf_view(scratch);
}

/* ---- Values ---- */

/* Decodes a matcher without compiling it. Fails if its type is unknown. */
static bool fill_matcher(struct matcher *m, struct str message, struct err *why)
{
    static const enum match_op ops[] = { MATCH_EQ, MATCH_RE, MATCH_NE, MATCH_NRE };
    struct pb_reader r = { .rest = message };
    struct pb_field f;
    uint64_t type = 0;
    *m = (struct matcher){ .op = MATCH_EQ, .name = STR_EMPTY, .value = STR_EMPTY };
    while (pb_next(&r, &f)) {
        if (f.number == MATCHER_TYPE && f.type == PB_VARINT)
            type = f.value;
        else if (is_message(&f, MATCHER_NAME))
            m->name = f.bytes;
        else if (is_message(&f, MATCHER_PATTERN))
            m->value = f.bytes;
    }
    ASSERT(!r.failed); /* R2 */

    if (type >= ARRAY_LEN(ops))
        return err_set(why, ERR_INVALID, "unknown matcher type %llu", (unsigned long long)type);
    m->op = ops[type];
    return true;
}

/* Decodes the matchers in the fields with this number, and returns their count. */
static size_t fill_matchers(struct matcher *v, struct str message, uint32_t number,
                            struct silence *s, struct err *why)
{
    struct pb_reader r = { .rest = message };
    size_t n = 0;
    for (struct str matcher; pb_next_bytes(&r, number, &matcher); n++)
        s->uncompiled |= !fill_matcher(&v[n], matcher, why);
    return n;
}

static void fill_sets(struct silence *s, struct matchers *sets, struct matcher *at,
                      const struct record_scan *sv, struct err *why)
{
    s->sets = sets;
    if (sv->sets_count == 0 && sv->old_matchers) {
        sets[0] = (struct matchers){ at, fill_matchers(at, sv->silence, SIL_MATCHERS, s, why) };
        s->sets_count = 1;
    }

    struct pb_reader r = { .rest = sv->silence };
    for (struct str message; pb_next_bytes(&r, SIL_SETS, &message);) {
        struct matchers *set = &sets[s->sets_count++];
        *set = (struct matchers){ at, fill_matchers(at, message, 1, s, why) };
        at += set->n;
    }

    s->unsendable = s->sets_count == 0;
    for (size_t i = 0; i < s->sets_count; i++)
        s->unsendable = s->unsendable || sets[i].n == 0;
    s->inert = s->unsendable || s->uncompiled;
}

static void fill_annotations(struct silence *s, struct label *v, struct str silence)
{
    struct pb_reader r = { .rest = silence };
    size_t n = 0;
    for (struct str message; pb_next_bytes(&r, SIL_ANNOTATIONS, &message);) {
        struct label pair = { last_text(message, 1), last_text(message, 2) };
        size_t at = 0; /* Keep the array sorted by name. The last of several equal names wins. */
        for (size_t end = n; at < end;) {
            const size_t middle = (at + end) / 2;
            if (str_cmp(v[middle].name, pair.name) > 0)
                end = middle;
            else
                at = middle + 1;
        }

        if (at > 0 && str_eq(v[at - 1].name, pair.name)) {
            v[at - 1] = pair;
            continue;
        }
        memmove(v + at + 1, v + at, (n - at) * sizeof *v);
        v[at] = pair;
        n++;
    }
    s->annotations = (struct labels){ v, n };
}

struct silence *silence_from_record(struct str record, struct buf *scratch,
                                    struct wire_time *expires_at, struct err *why)
{
    struct record_scan sv;
    bool ok = scan_record(record, &sv);
    ASSERT(ok && sv.has_silence);
    struct str normalized = normalize_record(record, &sv, scratch);

    size_t sets = sv.sets_count ? sv.sets_count : 1;
    size_t matchers = sv.sets_count ? sv.set_matchers : sv.old_matchers;
    size_t bytes = sizeof(struct silence) + sets * sizeof(struct matchers) +
                   matchers * sizeof(struct matcher) + sv.annotations * sizeof(struct label) +
                   normalized.n;
    struct silence *s = mem_alloc(bytes);
    struct matchers *set_v = (struct matchers *)(void *)(s + 1);
    struct matcher *matcher_v = (struct matcher *)(void *)(set_v + sets);
    struct label *annotation_v = (struct label *)(void *)(matcher_v + matchers);
    char *text = (char *)(annotation_v + sv.annotations);

    memcpy(text, normalized.p, normalized.n);
    s->record = str_of(text, normalized.n);

    /* Scan the copy, so that the strings point into the allocation. */
    ok = scan_record(s->record, &sv);
    ASSERT(ok && matchers == (sv.sets_count ? sv.set_matchers : sv.old_matchers)); /* R1 */
    ASSERT_SLOW(!sv.has_comments && (sv.sets_count == 0 || has_first_set_copy(&sv)));

    s->bytes = bytes + ENTRY_BYTES;
    s->id = sv.id;
    s->starts_at = sv.starts_at;
    s->ends_at = sv.ends_at;
    s->updated_at = sv.updated_at;
    s->created_by = sv.created_by;
    s->comment = sv.comment;
    *expires_at = sv.expires_at;

    fill_sets(s, set_v, matcher_v, &sv, why);
    fill_annotations(s, annotation_v, sv.silence);
    ASSERT(s->sets_count <= sets && s->annotations.n <= sv.annotations); /* R1 */
    atomic_init(&s->refs, 1);
    return s;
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
        struct matcher *m = &set->v[i];
        if (m->op != MATCH_RE && m->op != MATCH_NRE)
            continue;
        if (known && known->v[i].re)
            m->re = regex_retain(known->v[i].re);
        else
            m->re = regex_compile_compact(m->value, REGEX_ANCHORED, why);
        if (!m->re || !regex_spend(effort, m->re, why))
            return false;
    }
    return true;
}

/* Returns the most keys under which the index can file a set. */
static size_t index_keys_max(const struct matchers *set)
{
    size_t most = 1;
    for (size_t i = 0; i < set->n; i++) {
        const size_t count = matcher_keys_of(&set->v[i]).values_count;
        if (count > most)
            most = count;
    }
    return most;
}

void silence_compile(struct silence *s, const struct matchers *known, struct err *why)
{
    if (s->uncompiled)
        return;

    const struct regex_cost cost = matchers_cost(s->sets, s->sets_count);
    size_t effort = 0;
    bool ok = silence_check_cost(cost, why);
    for (size_t i = 0; ok && i < s->sets_count; i++) {
        ok = silence_compile_set(&s->sets[i], known ? &known[i] : NULL, &effort, why);
        s->bytes += index_keys_max(&s->sets[i]) * INDEX_KEY_BYTES;
    }

    s->too_costly = !ok && why->code == ERR_LIMIT;
    s->uncompiled = !ok && !s->too_costly;
    s->inert = s->inert || !ok;
    s->match_steps = s->inert ? 0 : cost.match_steps;
    s->bytes += matchers_regex_bytes(s->sets, s->sets_count);
}

const struct silence *silence_retain(const struct silence *s)
{
    struct silence *counted = (struct silence *)(uintptr_t)s;
    unsigned before = atomic_fetch_add_explicit(&counted->refs, 1, memory_order_relaxed);
    ASSERT(before > 0);
    return s;
}

void silence_release(const struct silence *s)
{
    if (!s)
        return;
    struct silence *counted = (struct silence *)(uintptr_t)s;
    unsigned before = atomic_fetch_sub_explicit(&counted->refs, 1, memory_order_acq_rel);
    ASSERT(before > 0);
    if (before != 1)
        return;
    for (size_t i = 0; i < s->sets_count; i++)
        for (size_t k = 0; k < s->sets[i].n; k++)
            matcher_deinit(&s->sets[i].v[k]);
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

enum silence_state silence_state_at(const struct silence *s, struct wire_time t)
{
    /* The writer's own clock is reflected in the record. An explicit expiry sets ends_at equal to
     * updated_at, and a silence that had started has starts_at no later than updated_at. These
     * comparisons do not depend on clock skew between replicas. */
    bool ended = wire_time_cmp(s->ends_at, s->updated_at) == 0;
    bool begun = wire_time_cmp(s->starts_at, s->updated_at) <= 0;
    if (ended || wire_time_cmp(t, s->ends_at) > 0)
        return SILENCE_EXPIRED;
    return begun || wire_time_cmp(t, s->starts_at) >= 0 ? SILENCE_ACTIVE : SILENCE_PENDING;
}

bool silence_matches(const struct silence *s, struct labels ls)
{
    if (s->inert)
        return false;
    for (size_t i = 0; i < s->sets_count; i++)
        if (matchers_match_bounded(&s->sets[i], ls, s->sets_count))
            return true;
    return false;
}
