/* Encodes and decodes alert records. See record.h and docs/formats/alerts.md.
 *
 *    WHOLE     u8 1 | uvarint flags (1: timeout) | time starts | time ends | time updated |
 *              varint starts offset | varint ends offset | pairs labels | pairs annotations |
 *              text generator URL
 *    TIMES     u8 2 | { le64 fingerprint | le64 ends | le64 updated }*    (Unix nanoseconds)
 *    TIMER     u8 3 | uvarint flags (1: flushed) | text route ID | le64 labels fingerprint |
 *              time due | optional le64 configuration hash | optional le64 failing since
 *    SAVED     u8 4 | time at
 *    NOTIFIED  u8 5 | { le64 marker }*
 *    SUMS      u8 7 | le32 silences | le32 nflog
 *    SOURCES   u8 8 | a protobuf message with the fields of enum sources_field
 *    REPLICA   u8 9 | le64 ID
 *
 *    time      varint seconds | uvarint nanoseconds
 *    text      uvarint length | bytes
 *    pairs     uvarint n | { text | text }*
 *    snapshot  "tocsin-alerts\n" | u8 version | { uvarint length | record }* | le32 crc32c
 *
 * The snapshot's checksum covers everything before it. The code maintains these invariants:
 *
 * - R1: The parser accepts only what the writer produces: at least one label, sorted unique labels
 *   without empty values, valid UTF-8, an end time, and nanoseconds in range. It skips unknown kinds,
 *   and unknown fields and flags of SOURCES, so that later versions can add them.
 * - R2: Every time has a four-digit year, in UTC and in the sender's zone. Otherwise, API clients
 *   would fail to parse any list that contains the alert. */
#include "alert/record.h"

#include "base/bytes.h"
#include "base/utf8.h"
#include "base/wire/crc.h"
#include "base/wire/pb.h"
#include "base/wire/varint.h"

static const uint64_t FLAG = 1;
static const int64_t SECONDS_MIN = -62167219200; /* 0000-01-01 */
static const int64_t SECONDS_MAX = 253402300799; /* 9999-12-31T23:59:59 */

/* 9999-01-01, which leaves room for later updates. */
static const int64_t UPDATED_MAX = 253370764800;
static const char MAGIC[] = "tocsin-alerts\n";
enum { MAGIC_BYTES = sizeof MAGIC - 1, CRC_BYTES = 4 };

enum sources_field { SOURCES_FINGERPRINT = 1, SOURCES_LABELS, SOURCES_RECORD, SOURCES_FIELDS };
enum record_field {
    RECORD_SOURCE = 1,
    RECORD_GROUP,
    RECORD_EPISODE,
    RECORD_TIMES,
    RECORD_KEEP_MS,
    RECORD_FLAGS,
    RECORD_CONTENT_HASH,
    RECORD_CONTENT,
    RECORD_FIRST_RECEIVED,
    RECORD_CUTOFF,
    RECORD_FIELDS
};
enum { FLAG_TIMEOUT = 1, FLAG_RESOLVED = 2 };

/* The records of an alert are divided at this size, so that they stay below the size limit. */
static const size_t SPLIT_BYTES = 256 * 1024;

/* ---- Writing ---- */

static void write_time(struct buf *out, struct wire_time t)
{
    varint_write(out, t.s);
    uvarint_write(out, (uint64_t)t.ns);
}

static void write_text(struct buf *out, struct str s)
{
    uvarint_write(out, s.n);
    buf_str(out, s);
}

static void write_pairs(struct buf *out, size_t n, struct alert_walk w)
{
    struct label l;
    uvarint_write(out, n);
    while (alert_walk_next(&w, &l)) {
        write_text(out, l.name);
        write_text(out, l.value);
    }
}

static void write_source(struct buf *out, const struct alert_source *r, wall_ms first_received,
                         bool with_content)
{
    const struct alert_version *v = &r->version;
    size_t record = pb_begin(out, SOURCES_RECORD);
    if (v->source)
        pb_write_fixed64(out, RECORD_SOURCE, v->source);
    if (v->group)
        pb_write_fixed64(out, RECORD_GROUP, v->group);
    pb_write_s64(out, RECORD_EPISODE, v->episode);

    size_t times = pb_begin(out, RECORD_TIMES);
    write_time(out, v->updated_at);
    write_time(out, v->ends_at);
    pb_end(out, times);

    if (v->keep_until > wire_time_to_ms(v->ends_at))
        pb_write_u64(out, RECORD_KEEP_MS, (uint64_t)(v->keep_until - wire_time_to_ms(v->ends_at)));
    if (v->timeout || v->resolved)
        pb_write_u64(out, RECORD_FLAGS,
                     (v->timeout ? FLAG_TIMEOUT : 0u) | (v->resolved ? FLAG_RESOLVED : 0u));
    pb_write_fixed64(out, RECORD_CONTENT_HASH, v->content);

    if (with_content) {
        size_t content = pb_begin(out, RECORD_CONTENT);
        write_time(out, r->value->starts_at);
        varint_write(out, r->value->starts_offset_s);
        varint_write(out, r->value->ends_offset_s);
        write_pairs(out, r->value->schema->annotations_count, alert_walk_annotations(r->value));
        write_text(out, r->value->schema->generator_url);
        pb_end(out, content);
    }
    if (first_received && !v->resolved)
        pb_write_s64(out, RECORD_FIRST_RECEIVED, first_received);
    if (r->cutoff)
        pb_write_s64(out, RECORD_CUTOFF, r->cutoff);
    pb_end(out, record);
}

void alert_record_write(struct buf *out, fingerprint fp, struct alert_sources *set,
                        enum alert_write which)
{
    bool is_open = false, has_labels = false;
    size_t mark = 0;

    for (struct alert_source *r = set->v; r < set->v + set->n; r++) {
        if (which == ALERT_WRITE_UNSAVED && r->unsaved < ALERT_UNSAVED_VERSION)
            continue;
        if (is_open && out->n - mark + r->text_bytes > SPLIT_BYTES) {
            pb_end(out, mark);
            is_open = has_labels = false;
        }
        if (!is_open) {
            mark = pb_begin_delimited(out);
            buf_byte(out, ALERT_RECORD_SOURCES);
            pb_write_fixed64(out, SOURCES_FINGERPRINT, fp);
            is_open = true;
        }

        bool with_content =
            r->value && (which == ALERT_WRITE_ALL || r->unsaved == ALERT_UNSAVED_CONTENT);
        if (with_content && !has_labels) {
            size_t labels = pb_begin(out, SOURCES_LABELS);
            write_pairs(out, r->value->schema->labels_count, alert_walk_labels(r->value));
            pb_end(out, labels);
            has_labels = true;
        }
        write_source(out, r, set->first_received, with_content);

        if (which == ALERT_WRITE_UNSAVED) {
            r->unsaved = ALERT_SAVED;
            r->saved_end = wire_time_to_ms(r->version.ends_at);
        }
    }

    if (is_open)
        pb_end(out, mark);
}

void alert_record_write_timer(struct buf *out, const struct alert_timer *t)
{
    buf_byte(out, ALERT_RECORD_TIMER);
    uvarint_write(out, t->flushed ? FLAG : 0);
    write_text(out, t->route_id);
    buf_le64(out, t->labels);
    write_time(out, t->due);
    if (t->config || t->failing_since)
        buf_le64(out, t->config);
    if (t->failing_since)
        buf_le64(out, (uint64_t)t->failing_since);
}

void alert_record_write_saved(struct buf *out, struct wire_time at)
{
    buf_byte(out, ALERT_RECORD_SAVED);
    write_time(out, at);
}

void alert_record_write_shutdown(struct buf *out, struct wire_time at)
{
    buf_byte(out, ALERT_RECORD_SHUTDOWN);
    write_time(out, at);
}

void alert_record_write_notified(struct buf *out, struct str marks)
{
    ASSERT(marks.n % sizeof(uint64_t) == 0); /* R1 */
    buf_byte(out, ALERT_RECORD_NOTIFIED);
    buf_str(out, marks);
}

void alert_record_write_sums(struct buf *out, struct alert_sums sums)
{
    buf_byte(out, ALERT_RECORD_SUMS);
    buf_le32(out, sums.silences);
    buf_le32(out, sums.nflog);
}

void alert_record_write_replica(struct buf *out, uint64_t id)
{
    buf_byte(out, ALERT_RECORD_REPLICA);
    buf_le64(out, id);
}

/* ---- Reading ---- */

static bool parse_time(struct str *rest, struct wire_time *t)
{
    uint64_t ns;
    if (!varint_take(rest, &t->s) || !uvarint_take(rest, &ns) || ns > 999999999 ||
        t->s < SECONDS_MIN || t->s > SECONDS_MAX)
        return false;
    t->ns = (int32_t)ns;
    return true;
}

static bool parse_text(struct str *rest, struct str *s)
{
    return uvarint_take_str(rest, s) && utf8_valid(*s);
}

static bool parse_offset(struct str *rest, struct wire_time t, int32_t *offset_s)
{
    int64_t v;
    if (!varint_take(rest, &v) || v < -86400 || v > 86400 || t.s + v < SECONDS_MIN ||
        t.s + v > SECONDS_MAX)
        return false;
    *offset_s = (int32_t)v;
    return true;
}

static bool parse_pairs(struct arena *a, struct str *rest, bool empty_values, struct labels *ls)
{
    uint64_t n;
    if (!uvarint_take(rest, &n) || n > ALERT_RECORD_LABELS_MAX || n > rest->n)
        return false;

    struct label *v = arena_alloc_array(a, (size_t)n, sizeof *v);
    for (size_t i = 0; i < n; i++) {
        if (!parse_text(rest, &v[i].name) || !parse_text(rest, &v[i].value) || v[i].name.n == 0)
            return false;
        if ((!empty_values && v[i].value.n == 0) || (i && str_cmp(v[i - 1].name, v[i].name) >= 0))
            return false;
    }
    *ls = (struct labels){ v, (size_t)n };
    return true;
}

/* Decodes an alert of format version 1 as the record of the source that its generator URL names. */
static bool parse_whole(struct arena *a, struct str *rest, struct alert_update *update)
{
    struct alert_report *report = ARENA_NEW(a, struct alert_report);
    struct alert_spec *s = &report->content;
    uint64_t flags;
    bool ok = uvarint_take(rest, &flags) && flags <= FLAG && parse_time(rest, &s->starts_at) &&
              parse_time(rest, &s->ends_at) && parse_time(rest, &s->updated_at) &&
              parse_offset(rest, s->starts_at, &s->starts_offset_s) &&
              parse_offset(rest, s->ends_at, &s->ends_offset_s) &&
              parse_pairs(a, rest, false, &s->labels) &&
              parse_pairs(a, rest, true, &s->annotations) && parse_text(rest, &s->generator_url);
    if (!ok || s->labels.n == 0 || wire_time_is_zero(s->ends_at) || s->updated_at.s >= UPDATED_MAX)
        return false;

    s->timeout = flags & FLAG;
    report->has_content = true;
    report->version = alert_version_of(s, alert_source_of_url(s->generator_url), s->updated_at);
    report->version.content = alert_content_hash(s);
    *update = (struct alert_update){ labels_fingerprint(s->labels), report, 1 };
    return true;
}

static bool parse_report(struct arena *a, struct str message, struct labels labels,
                         struct alert_report *report)
{
    struct alert_version *v = &report->version;
    struct pb_field f[RECORD_FIELDS];
    if (!pb_last_fields(message, f, ARRAY_LEN(f)) ||
        !parse_time(&f[RECORD_TIMES].bytes, &v->updated_at) ||
        !parse_time(&f[RECORD_TIMES].bytes, &v->ends_at) || wire_time_is_zero(v->ends_at) ||
        v->updated_at.s >= UPDATED_MAX ||
        pb_u64(&f[RECORD_KEEP_MS]) > (uint64_t)(SECONDS_MAX - SECONDS_MIN) * 2000)
        return false;

    v->source = pb_u64(&f[RECORD_SOURCE]);
    v->group = pb_u64(&f[RECORD_GROUP]);
    v->episode = pb_s64(&f[RECORD_EPISODE]);
    v->keep_until = wire_time_to_ms(v->ends_at) + pb_i64(&f[RECORD_KEEP_MS]);
    v->content = pb_u64(&f[RECORD_CONTENT_HASH]);
    v->timeout = pb_u64(&f[RECORD_FLAGS]) & FLAG_TIMEOUT;
    v->resolved = pb_u64(&f[RECORD_FLAGS]) & FLAG_RESOLVED;
    report->first_received = pb_s64(&f[RECORD_FIRST_RECEIVED]);
    report->cutoff = pb_s64(&f[RECORD_CUTOFF]);

    struct str rest = f[RECORD_CONTENT].bytes;
    struct alert_spec *s = &report->content;
    report->has_content = rest.n > 0;
    s->labels = labels;
    return !report->has_content ||
           (labels.n && parse_time(&rest, &s->starts_at) &&
            parse_offset(&rest, s->starts_at, &s->starts_offset_s) &&
            parse_offset(&rest, (struct wire_time){ 0 }, &s->ends_offset_s) &&
            parse_pairs(a, &rest, true, &s->annotations) && parse_text(&rest, &s->generator_url));
}

static bool parse_sources(struct arena *a, struct str message, struct alert_update *update)
{
    struct pb_field f[SOURCES_FIELDS];
    struct labels labels = { 0 };
    const size_t count = pb_count(message, SOURCES_RECORD);
    if (!pb_last_fields(message, f, ARRAY_LEN(f)) || count > ALERT_SOURCES_MAX)
        return false;

    update->fp = pb_u64(&f[SOURCES_FINGERPRINT]);
    if (f[SOURCES_LABELS].bytes.n && (!parse_pairs(a, &f[SOURCES_LABELS].bytes, false, &labels) ||
                                      labels_fingerprint(labels) != update->fp))
        return false;

    struct alert_report *reports = arena_alloc_array(a, count, sizeof *reports);
    struct pb_reader reader;
    struct str one;
    update->reports = reports;
    for (pb_reader_init(&reader, message); pb_next_bytes(&reader, SOURCES_RECORD, &one);)
        if (!parse_report(a, one, labels, &reports[update->reports_count++]))
            return false;
    return update->reports_count > 0;
}

static bool parse_timer(struct str *rest, struct alert_timer *t)
{
    uint64_t flags;
    if (!uvarint_take(rest, &flags) || flags > FLAG || !parse_text(rest, &t->route_id) ||
        rest->n < 8)
        return false;

    t->flushed = flags & FLAG;
    t->labels = get_le64(rest->p);
    *rest = str_from(*rest, 8);
    if (!parse_time(rest, &t->due))
        return false;

    if (rest->n >= 8) {
        t->config = get_le64(rest->p);
        *rest = str_from(*rest, 8);
    }
    if (rest->n >= 8) {
        t->failing_since = (wall_ms)get_le64(rest->p);
        *rest = str_from(*rest, 8);
        return t->failing_since > 0 && t->failing_since / 1000 <= SECONDS_MAX;
    }
    return true;
}

bool alert_record_parse(struct arena *a, struct str bytes, struct alert_record *r, struct err *err)
{
    *r = (struct alert_record){ 0 };
    if (bytes.n == 0 || bytes.n > ALERT_RECORD_BYTES_MAX)
        return err_set(err, ERR_CORRUPT, "record of an alert: %zu bytes", bytes.n);

    struct str rest = str_from(bytes, 1);
    bool ok = false;
    switch (bytes.p[0]) {
    case ALERT_RECORD_WHOLE:
        ok = parse_whole(a, &rest, &r->update) && rest.n == 0;
        break;
    case ALERT_RECORD_TIMES:
        ok = rest.n % ALERT_TIMES_BYTES == 0;
        r->times = rest;
        break;
    case ALERT_RECORD_TIMER:
        ok = parse_timer(&rest, &r->timer) && rest.n == 0;
        break;
    case ALERT_RECORD_SAVED:
        ok = parse_time(&rest, &r->saved_at) && rest.n == 0;
        break;
    case ALERT_RECORD_SHUTDOWN:
        ok = parse_time(&rest, &r->stopped_at) && rest.n == 0;
        break;
    case ALERT_RECORD_NOTIFIED:
        ok = rest.n % sizeof(uint64_t) == 0;
        r->notified = rest;
        break;
    case ALERT_RECORD_SOURCES:
        ok = parse_sources(a, rest, &r->update);
        break;
    case ALERT_RECORD_REPLICA:
        ok = rest.n == sizeof r->replica_id;
        r->replica_id = ok ? get_le64(rest.p) : 0;
        break;
    case ALERT_RECORD_SUMS:
        ok = rest.n == 2 * CRC_BYTES;
        if (ok)
            r->sums = (struct alert_sums){ get_le32(rest.p), get_le32(rest.p + CRC_BYTES) };
        break;
    default:
        r->kind = ALERT_RECORD_UNKNOWN;
        return true;
    }

    if (!ok)
        return err_set(err, ERR_CORRUPT, "record of an alert: damaged, kind %d", (int)bytes.p[0]);
    r->kind = (enum alert_record_kind)bytes.p[0];
    return true;
}

size_t alert_times_count(const struct alert_record *r)
{
    return r->times.n / ALERT_TIMES_BYTES;
}

static struct wire_time time_of_ns(int64_t ns)
{
    int64_t s = ns / 1000000000;
    int32_t rest = (int32_t)(ns % 1000000000);
    return rest < 0 ? (struct wire_time){ s - 1, rest + 1000000000 }
                    : (struct wire_time){ s, rest };
}

struct alert_times alert_times_at(const struct alert_record *r, size_t i)
{
    ASSERT(i < alert_times_count(r));
    const char *p = r->times.p + i * ALERT_TIMES_BYTES;
    return (struct alert_times){ get_le64(p), time_of_ns((int64_t)get_le64(p + 8)),
                                 time_of_ns((int64_t)get_le64(p + 16)) };
}

/* ---- Snapshot ---- */

void alert_snapshot_begin(struct buf *out)
{
    ASSERT(out->n == 0); /* The checksum covers the whole buffer. */
    buf_append(out, MAGIC, MAGIC_BYTES);
    buf_byte(out, ALERT_FORMAT_VERSION);
}

void alert_snapshot_add(struct buf *out, struct str record)
{
    write_text(out, record);
}

void alert_snapshot_end(struct buf *out)
{
    ASSERT(out->n > MAGIC_BYTES && memcmp(out->p, MAGIC, MAGIC_BYTES) == 0);
    buf_le32(out, crc32c(0, out->p, out->n));
}

unsigned alert_snapshot_version(struct str file)
{
    bool has_header = file.n > MAGIC_BYTES && memcmp(file.p, MAGIC, MAGIC_BYTES) == 0;
    return has_header ? (uint8_t)file.p[MAGIC_BYTES] : 0;
}

bool alert_snapshot_open(struct str file, struct str *records, struct err *err)
{
    if (file.n < MAGIC_BYTES + 1 + CRC_BYTES || memcmp(file.p, MAGIC, MAGIC_BYTES) != 0)
        return err_set(err, ERR_CORRUPT, "no snapshot of alerts");
    if (alert_snapshot_version(file) == 0 || alert_snapshot_version(file) > ALERT_FORMAT_VERSION)
        return err_set(err, ERR_CORRUPT, "snapshot of alerts: unknown version %d",
                       (int)file.p[MAGIC_BYTES]);

    size_t body = file.n - CRC_BYTES;
    if (crc32c(0, file.p, body) != get_le32(file.p + body))
        return err_set(err, ERR_CORRUPT, "snapshot of alerts: checksum mismatch");
    *records = str_sub(file, MAGIC_BYTES + 1, body - MAGIC_BYTES - 1);
    return true;
}

bool alert_snapshot_next(struct str *records, struct str *record)
{
    return uvarint_take_str(records, record);
}
