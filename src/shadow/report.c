/* Stores the report of a shadow, and converts it to JSON and to and from its file.
 *
 * The counts are kept by the minute and apart from the findings, so that a flood of notifications
 * can displace details but never a count. Each kind has its own list of findings, so that one
 * kind cannot displace the others. */
#include "shadow/report.h"

#include "base/bytes.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/wire/crc.h"
#include "base/wire/varint.h"
#include "model/duration.h"

#include <sys/queue.h>

#define FILE_MAGIC "tocsin shadow report 4\n"
#define TIME_MAX   INT64_C(253402300799999) /* The end of the year 9999. */

enum { MINUTE_MS = 60000, HOUR_MS = 3600000, CRC_BYTES = 4, FINDING_TEXTS = 5 };
enum { FINDINGS_MAX = 2000, GAPS_MAX = 1000 };
enum record_type { RECORD_MINUTE = 1, RECORD_FINDING, RECORD_GAP, RECORD_TALLY };

/* The limit allows for 138 receivers that are notified in every hour of the retention. */
enum { TALLIES_MAX = 100000, RECEIVER_BYTES_MAX = 256 };

/* A tally has one counter for each comparable outcome. */
enum { TALLY_COUNTS = SHADOW_OTHER_BOTH };

/* The incidents of one receiver in one hour. */
struct tally {
    wall_ms start;
    uint64_t counts[TALLY_COUNTS];
    struct buf receiver;
};

struct minute {
    wall_ms start;
    uint64_t findings[SHADOW_KINDS], incidents[SHADOW_OUTCOMES];
};

struct stored_finding {
    TAILQ_ENTRY(stored_finding) link;
    struct shadow_finding finding; /* Its strings point into text. */
    char text[];
};

struct finding_list {
    TAILQ_HEAD(finding_queue, stored_finding) queue; /* Ordered by time. */
    size_t count;
};

struct gap {
    wall_ms from, to;
    struct buf reason;
};

struct shadow_report {
    wall_ms started_at;
    struct shadow_progress progress;
    struct map64 minutes; /* By their start. */
    struct map64 tallies; /* By a hash of their start and receiver. */
    struct finding_list findings[SHADOW_KINDS];
    struct gap gaps[GAPS_MAX];
    size_t gaps_count;
};

static const struct {
    const char *name, *title;
} kinds[SHADOW_KINDS] = {
    [SHADOW_ERROR] = { "error", "Rendering errors" },
    [SHADOW_MISSING] = { "missing", "Missing notifications in the shadow" },
    [SHADOW_EXTRA] = { "extra", "Extra notifications in the shadow" },
    [SHADOW_TIMERS] = { "timers", "Different timers" },
};

/* ---- Storage ---- */

struct shadow_report *shadow_report_new(wall_ms now)
{
    struct shadow_report *report = MEM_NEW(struct shadow_report);
    report->started_at = now;
    report->progress.compared_until = now;
    for (size_t i = 0; i < SHADOW_KINDS; i++)
        TAILQ_INIT(&report->findings[i].queue);
    return report;
}

static void drop_oldest_finding(struct finding_list *list)
{
    struct stored_finding *oldest = TAILQ_FIRST(&list->queue);
    TAILQ_REMOVE(&list->queue, oldest, link);
    list->count--;
    mem_free(oldest);
}

static void drop_oldest_gap(struct shadow_report *report)
{
    buf_deinit(&report->gaps[0].reason);
    report->gaps_count--;
    memmove(report->gaps, report->gaps + 1, report->gaps_count * sizeof *report->gaps);
}

static void drop_tallies(struct shadow_report *report, wall_ms limit)
{
    struct map64 kept = { 0 };
    struct tally *tally;
    for (size_t cursor = 0; (tally = map64_next(&report->tallies, &cursor)) != NULL;) {
        if (tally->start + HOUR_MS > limit) {
            (void)map64_put(&kept, map64_key_at(&report->tallies, cursor), tally);
            continue;
        }
        buf_deinit(&tally->receiver);
        mem_free(tally);
    }
    map64_deinit(&report->tallies);
    report->tallies = kept;
}

static void drop_before(struct shadow_report *report, wall_ms limit)
{
    for (size_t i = 0; i < SHADOW_KINDS; i++) {
        struct finding_list *list = &report->findings[i];
        while (list->count > 0 && TAILQ_FIRST(&list->queue)->finding.at < limit)
            drop_oldest_finding(list);
    }
    while (report->gaps_count > 0 && report->gaps[0].to < limit)
        drop_oldest_gap(report);
    drop_tallies(report, limit);

    struct map64 kept = { 0 };
    struct minute *minute;
    for (size_t cursor = 0; (minute = map64_next(&report->minutes, &cursor)) != NULL;) {
        if (minute->start < limit)
            mem_free(minute);
        else
            (void)map64_put(&kept, (uint64_t)minute->start, minute);
    }
    map64_deinit(&report->minutes);
    report->minutes = kept;
}

void shadow_report_free(struct shadow_report *report)
{
    if (!report)
        return;
    drop_before(report, INT64_MAX);
    mem_free(report);
}

static wall_ms start_of_minute(wall_ms at)
{
    return at - at % MINUTE_MS;
}

static struct minute *minute_of(struct shadow_report *report, wall_ms at)
{
    const wall_ms start = start_of_minute(at);
    struct minute *minute = map64_get(&report->minutes, (uint64_t)start);
    if (!minute) {
        minute = MEM_NEW(struct minute);
        minute->start = start;
        (void)map64_put(&report->minutes, (uint64_t)start, minute);
    }
    return minute;
}

/* Returns the tally, which is created if necessary. At the limit, the oldest day makes room. */
static struct tally *tally_of(struct shadow_report *report, wall_ms at, struct str receiver)
{
    const wall_ms start = at - at % HOUR_MS;
    receiver.n = min_size(receiver.n, RECEIVER_BYTES_MAX);
    const uint64_t key = str_hash(receiver, (uint64_t)start);
    struct tally *tally = map64_get(&report->tallies, key);
    if (tally)
        return tally;

    if (report->tallies.count == TALLIES_MAX) {
        wall_ms oldest = INT64_MAX;
        for (size_t cursor = 0; (tally = map64_next(&report->tallies, &cursor)) != NULL;)
            oldest = min_i64(oldest, tally->start);
        drop_tallies(report, oldest + (int64_t)24 * HOUR_MS);
    }
    tally = MEM_NEW(struct tally);
    tally->start = start;
    buf_str(&tally->receiver, receiver);
    (void)map64_put(&report->tallies, key, tally);
    return tally;
}

void shadow_report_add_incident(struct shadow_report *report,
                                const struct shadow_incident *incident)
{
    minute_of(report, incident->at)->incidents[incident->outcome]++;
    if (incident->outcome < SHADOW_OTHER_BOTH)
        tally_of(report, incident->at, incident->receiver)->counts[incident->outcome]++;
}

/* The strings of a finding, in the order of the file. */
struct finding_texts {
    struct str *v[FINDING_TEXTS];
};

static struct finding_texts texts_of(struct shadow_finding *finding)
{
    return (struct finding_texts){ { &finding->receiver, &finding->integration, &finding->group_key,
                                     &finding->alert, &finding->reason } };
}

static void store_finding(struct shadow_report *report, struct shadow_finding finding)
{
    const struct finding_texts texts = texts_of(&finding);
    size_t text_bytes = 0;
    for (size_t i = 0; i < FINDING_TEXTS; i++) {
        texts.v[i]->n = min_size(texts.v[i]->n, SHADOW_TEXT_BYTES_MAX);
        text_bytes += texts.v[i]->n;
    }

    struct stored_finding *stored = mem_alloc(sizeof *stored + text_bytes);
    char *next = stored->text;
    for (size_t i = 0; i < FINDING_TEXTS; i++) {
        if (texts.v[i]->n > 0)
            memcpy(next, texts.v[i]->p, texts.v[i]->n);
        texts.v[i]->p = next;
        next += texts.v[i]->n;
    }
    stored->finding = finding;

    /* Routes have different windows, so findings do not arrive in the order of time. */
    struct finding_list *list = &report->findings[finding.kind];
    struct stored_finding *earlier = TAILQ_LAST(&list->queue, finding_queue);
    while (earlier && earlier->finding.at > finding.at)
        earlier = TAILQ_PREV(earlier, finding_queue, link);
    if (earlier)
        TAILQ_INSERT_AFTER(&list->queue, earlier, stored, link);
    else
        TAILQ_INSERT_HEAD(&list->queue, stored, link);
    list->count++;

    if (list->count > FINDINGS_MAX)
        drop_oldest_finding(list);
}

void shadow_report_add(struct shadow_report *report, const struct shadow_finding *finding)
{
    minute_of(report, finding->at)->findings[finding->kind]++;
    store_finding(report, *finding);
}

void shadow_report_add_gap(struct shadow_report *report, wall_ms from, wall_ms to,
                           struct str reason)
{
    reason.n = min_size(reason.n, SHADOW_TEXT_BYTES_MAX);
    struct gap *gap = report->gaps_count ? &report->gaps[report->gaps_count - 1] : NULL;

    /* A gap with another cause begins where the last one ends, so that neither hides the other. */
    if (!gap || gap->to < from || (gap->from < from && !str_eq(buf_view(&gap->reason), reason))) {
        from = gap ? max_i64(from, gap->to) : from;
        if (to < from)
            return;
        if (report->gaps_count == GAPS_MAX)
            drop_oldest_gap(report);
        gap = &report->gaps[report->gaps_count++];
        *gap = (struct gap){ .from = from, .to = to };
    }

    const wall_ms earliest = gap > report->gaps ? gap[-1].to : 0;
    gap->from = min_i64(gap->from, max_i64(from, earliest));
    gap->to = max_i64(gap->to, to);
    buf_reset(&gap->reason);
    buf_str(&gap->reason, reason);
}

void shadow_report_advance(struct shadow_report *report, wall_ms now,
                           struct shadow_progress progress)
{
    if (progress.compared_until == 0)
        progress.compared_until = report->progress.compared_until;
    report->progress = progress;

    const wall_ms limit = start_of_minute(now - SHADOW_RETENTION_MS);
    if (report->started_at < limit) {
        report->started_at = limit;
        drop_before(report, limit);
    }
}

wall_ms shadow_report_compared_until(const struct shadow_report *report)
{
    return report->progress.compared_until;
}

/* ---- JSON ---- */

/* The sums of a period. */
struct totals {
    unsigned long long incidents[SHADOW_OUTCOMES], findings[SHADOW_KINDS];
    int64_t unobserved_ms;
};

static struct totals totals_since(const struct shadow_report *report, wall_ms since)
{
    struct totals totals = { 0 };
    const struct minute *minute;
    for (size_t cursor = 0; (minute = map64_next(&report->minutes, &cursor)) != NULL;) {
        if (minute->start < since)
            continue;
        for (size_t i = 0; i < SHADOW_KINDS; i++)
            totals.findings[i] += minute->findings[i];
        for (size_t i = 0; i < SHADOW_OUTCOMES; i++)
            totals.incidents[i] += minute->incidents[i];
    }

    for (size_t i = 0; i < report->gaps_count; i++) {
        const struct gap *gap = &report->gaps[i];
        totals.unobserved_ms += max_i64(gap->to - max_i64(gap->from, since), 0);
    }
    return totals;
}

/* Writes the result of the whole report, and the headline that every client shows for it. */
static void write_result(const struct totals *totals, const struct shadow_progress *progress,
                         struct json_writer *writer)
{
    const unsigned long long both = totals->incidents[SHADOW_BOTH];
    const unsigned long long comparable =
        both + totals->incidents[SHADOW_ONLY_PRODUCTION] + totals->incidents[SHADOW_ONLY_SHADOW];
    unsigned long long differences = 0;
    for (size_t i = 0; i < SHADOW_KINDS; i++)
        differences += totals->findings[i];

    struct buf headline = { 0 };
    const char *result = "match";
    if (progress->is_unreachable) {
        result = "unknown";
        buf_c(&headline, "Production is unreachable, so nothing is being compared. ");
    }
    if (differences > 0) {
        result = "different";
        buf_printf(&headline, "The shadow differs from production in %llu %s.", differences,
                   differences == 1 ? "case" : "cases");
        if (comparable > both)
            buf_printf(&headline, " Both notified %llu of %llu comparable incident%s.", both,
                       comparable, comparable == 1 ? "" : "s");
    } else if (both == 0) {
        result = "unknown";
        buf_c(&headline, "The result is unknown, because no incident was comparable yet.");
    } else if (both == 1) {
        buf_c(&headline, "Both notified the only comparable incident.");
    } else {
        buf_printf(&headline, "Both notified all %llu comparable incidents.", both);
    }
    jw_kv(writer, STR("result"), str_c(result));
    jw_kv(writer, STR("headline"), buf_view(&headline));
    buf_deinit(&headline);
}

/* Writes the sentences that state what the result leaves out. */
static void write_notes(const struct totals *totals, struct json_writer *writer)
{
    const unsigned long long both = totals->incidents[SHADOW_OTHER_BOTH];
    const unsigned long long production = totals->incidents[SHADOW_OTHER_PRODUCTION];
    const unsigned long long shadow = totals->incidents[SHADOW_OTHER_SHADOW];
    struct buf note = { 0 };
    jw_key_array(writer, STR("notes"));
    if (both || production || shadow) {
        buf_printf(&note,
                   "Incidents that were too short to compare or not fully observed: %llu (%llu "
                   "notified by both, %llu only by production, %llu only by the shadow). They do "
                   "not affect the result.",
                   both + production + shadow, both, production, shadow);
        jw_str(writer, buf_view(&note));
    }
    if (totals->unobserved_ms >= 1000) {
        buf_reset(&note);
        buf_c(&note, "A total of ");
        duration_write(&note, totals->unobserved_ms / 1000 * 1000);
        buf_c(&note, " was not observed and is left out.");
        jw_str(writer, buf_view(&note));
    }
    jw_str(writer, STR("The comparison of notifications does not cover message texts, secrets, "
                       "destinations, send_resolved or small changes of timers."));
    jw_array_end(writer);
    buf_deinit(&note);
}

static int by_receiver(const void *a, const void *b)
{
    const struct tally *x = a, *y = b;
    return str_cmp(buf_view(&x->receiver), buf_view(&y->receiver));
}

static void write_receiver(const struct tally *sum, struct json_writer *writer)
{
    jw_object(writer);
    jw_kv(writer, STR("name"), buf_view(&sum->receiver));
    jw_kv_u64(writer, STR("both"), sum->counts[SHADOW_BOTH]);
    jw_kv_u64(writer, STR("onlyProduction"), sum->counts[SHADOW_ONLY_PRODUCTION]);
    jw_kv_u64(writer, STR("onlyShadow"), sum->counts[SHADOW_ONLY_SHADOW]);
    jw_object_end(writer);
}

static void write_receivers(const struct shadow_report *report, wall_ms since,
                            struct json_writer *writer)
{
    /* The copies borrow their names. */
    struct tally *copies = mem_alloc_array(report->tallies.count, sizeof *copies);
    size_t count = 0;
    const struct tally *tally;
    for (size_t cursor = 0; (tally = map64_next(&report->tallies, &cursor)) != NULL;)
        if (tally->start + HOUR_MS > since)
            copies[count++] = *tally;
    mem_sort(copies, count, sizeof *copies, by_receiver);

    jw_key_array(writer, STR("receivers"));
    for (size_t i = 0; i < count; i++) {
        if (i + 1 == count || by_receiver(&copies[i], &copies[i + 1]) != 0) {
            write_receiver(&copies[i], writer);
            continue;
        }
        for (size_t k = 0; k < TALLY_COUNTS; k++)
            copies[i + 1].counts[k] += copies[i].counts[k];
    }
    jw_array_end(writer);
    mem_free(copies);
}

static int by_cause_and_time(const void *a, const void *b)
{
    const struct shadow_finding *x = a, *y = b;
    const int order = str_cmp(x->reason, y->reason);
    return order != 0 ? order : (x->at > y->at) - (x->at < y->at);
}

static void write_cause(const struct shadow_finding *findings, size_t count,
                        struct json_writer *writer)
{
    jw_object(writer);
    jw_kv(writer, STR("reason"), findings->reason);
    jw_key_array(writer, STR("findings"));
    for (const struct shadow_finding *finding = findings; finding < findings + count; finding++) {
        jw_object(writer);
        jw_time(writer, STR("at"), wire_time_from_ms(finding->at));
        jw_kv(writer, STR("receiver"), finding->receiver);
        jw_kv(writer, STR("integration"), finding->integration);
        jw_kv(writer, STR("groupKey"), finding->group_key);
        jw_kv(writer, STR("alert"), finding->alert);
        jw_object_end(writer);
    }
    jw_array_end(writer);
    jw_object_end(writer);
}

/* Writes the findings of one kind, grouped by their reason. */
static void write_causes(const struct finding_list *list, wall_ms since, struct json_writer *writer)
{
    struct shadow_finding *findings = mem_alloc_array(list->count, sizeof *findings);
    size_t count = 0;
    for (const struct stored_finding *stored = TAILQ_FIRST(&list->queue); stored;
         stored = TAILQ_NEXT(stored, link))
        if (stored->finding.at >= since)
            findings[count++] = stored->finding;
    mem_sort(findings, count, sizeof *findings, by_cause_and_time);

    size_t first = 0;
    for (size_t i = 1; i <= count; i++) {
        if (i < count && str_eq(findings[first].reason, findings[i].reason))
            continue;
        write_cause(&findings[first], i - first, writer);
        first = i;
    }
    mem_free(findings);
}

void shadow_report_write_json(const struct shadow_report *report, wall_ms since,
                              struct json_writer *writer)
{
    since = start_of_minute(since);
    const struct totals totals = totals_since(report, since);
    jw_object(writer);
    write_result(&totals, &report->progress, writer);
    write_notes(&totals, writer);
    jw_time(writer, STR("since"), wire_time_from_ms(max_i64(since, report->started_at)));
    if (report->progress.polled_at)
        jw_time(writer, STR("lastPollAt"), wire_time_from_ms(report->progress.polled_at));
    jw_kv_u64(writer, STR("pending"), report->progress.pending);
    write_receivers(report, since, writer);

    jw_key_array(writer, STR("differences"));
    for (size_t i = 0; i < SHADOW_KINDS; i++) {
        jw_object(writer);
        jw_kv(writer, STR("kind"), str_c(kinds[i].name));
        jw_kv(writer, STR("title"), str_c(kinds[i].title));
        jw_kv_u64(writer, STR("count"), totals.findings[i]);
        jw_key_array(writer, STR("causes"));
        write_causes(&report->findings[i], since, writer);
        jw_array_end(writer);
        jw_object_end(writer);
    }
    jw_array_end(writer);

    jw_key_array(writer, STR("gaps"));
    for (size_t i = 0; i < report->gaps_count; i++) {
        const struct gap *gap = &report->gaps[i];
        if (gap->to < since)
            continue;
        jw_object(writer);
        jw_time(writer, STR("from"), wire_time_from_ms(gap->from));
        jw_time(writer, STR("to"), wire_time_from_ms(gap->to));
        jw_kv(writer, STR("reason"), buf_view(&gap->reason));
        jw_object_end(writer);
    }
    jw_array_end(writer);
    jw_object_end(writer);
}

/* ---- The file ---- */

static void encode_text(struct buf *out, struct str text)
{
    uvarint_write(out, text.n);
    buf_str(out, text);
}

static void encode_finding(struct buf *out, struct shadow_finding finding)
{
    const struct finding_texts texts = texts_of(&finding);
    uvarint_write(out, RECORD_FINDING);
    varint_write(out, finding.at);
    uvarint_write(out, finding.kind);
    for (size_t i = 0; i < FINDING_TEXTS; i++)
        encode_text(out, *texts.v[i]);
}

void shadow_report_encode(const struct shadow_report *report, struct buf *out)
{
    const size_t start = out->n;
    buf_c(out, FILE_MAGIC);
    varint_write(out, report->started_at);
    varint_write(out, report->progress.compared_until);

    const struct minute *minute;
    for (size_t cursor = 0; (minute = map64_next(&report->minutes, &cursor)) != NULL;) {
        uvarint_write(out, RECORD_MINUTE);
        varint_write(out, minute->start);
        for (size_t i = 0; i < SHADOW_KINDS; i++)
            uvarint_write(out, minute->findings[i]);
        for (size_t i = 0; i < SHADOW_OUTCOMES; i++)
            uvarint_write(out, minute->incidents[i]);
    }

    const struct tally *tally;
    for (size_t cursor = 0; (tally = map64_next(&report->tallies, &cursor)) != NULL;) {
        uvarint_write(out, RECORD_TALLY);
        varint_write(out, tally->start);
        encode_text(out, buf_view(&tally->receiver));
        for (size_t i = 0; i < TALLY_COUNTS; i++)
            uvarint_write(out, tally->counts[i]);
    }

    for (size_t i = 0; i < SHADOW_KINDS; i++)
        for (const struct stored_finding *stored = TAILQ_FIRST(&report->findings[i].queue); stored;
             stored = TAILQ_NEXT(stored, link))
            encode_finding(out, stored->finding);

    for (size_t i = 0; i < report->gaps_count; i++) {
        uvarint_write(out, RECORD_GAP);
        varint_write(out, report->gaps[i].from);
        varint_write(out, report->gaps[i].to);
        encode_text(out, buf_view(&report->gaps[i].reason));
    }
    buf_le32(out, crc32c(0, out->p + start, out->n - start));
}

static bool decode_time(struct str *rest, wall_ms *at)
{
    return varint_take(rest, at) && *at >= 0 && *at <= TIME_MAX;
}

static bool decode_minute(struct shadow_report *report, wall_ms start, struct str *rest)
{
    struct minute *minute = minute_of(report, start);
    for (size_t i = 0; i < SHADOW_KINDS; i++)
        if (!uvarint_take(rest, &minute->findings[i]))
            return false;
    for (size_t i = 0; i < SHADOW_OUTCOMES; i++)
        if (!uvarint_take(rest, &minute->incidents[i]))
            return false;
    return true;
}

static bool decode_tally(struct shadow_report *report, wall_ms start, struct str *rest)
{
    struct str receiver;
    if (!uvarint_take_str(rest, &receiver))
        return false;

    struct tally *tally = tally_of(report, start, receiver);
    for (size_t i = 0; i < TALLY_COUNTS; i++)
        if (!uvarint_take(rest, &tally->counts[i]))
            return false;
    return true;
}

static bool decode_finding(struct shadow_report *report, wall_ms at, struct str *rest)
{
    uint64_t kind;
    if (!uvarint_take(rest, &kind) || kind >= SHADOW_KINDS)
        return false;

    struct shadow_finding finding = { .kind = (enum shadow_kind)kind, .at = at };
    const struct finding_texts texts = texts_of(&finding);
    for (size_t i = 0; i < FINDING_TEXTS; i++)
        if (!uvarint_take_str(rest, texts.v[i]))
            return false;
    store_finding(report, finding);
    return true;
}

static bool decode_gap(struct shadow_report *report, wall_ms from, struct str *rest)
{
    wall_ms to;
    struct str reason;
    if (!decode_time(rest, &to) || !uvarint_take_str(rest, &reason))
        return false;
    shadow_report_add_gap(report, from, to, reason);
    return true;
}

static bool decode_record(struct shadow_report *report, struct str *rest)
{
    uint64_t type;
    wall_ms at;
    if (!uvarint_take(rest, &type) || !decode_time(rest, &at))
        return false;

    switch (type) {
    case RECORD_MINUTE:
        return decode_minute(report, at, rest);
    case RECORD_FINDING:
        return decode_finding(report, at, rest);
    case RECORD_GAP:
        return decode_gap(report, at, rest);
    case RECORD_TALLY:
        return decode_tally(report, at, rest);
    default:
        return false;
    }
}

struct shadow_report *shadow_report_decode(struct str bytes, struct err *err)
{
    const struct str content = str_of(bytes.p, bytes.n - min_size(bytes.n, CRC_BYTES));
    if (!str_starts(content, STR(FILE_MAGIC)) ||
        crc32c(0, content.p, content.n) != get_le32((const uint8_t *)content.p + content.n)) {
        err_set(err, ERR_CORRUPT, "the report has an unknown format or a wrong checksum");
        return NULL;
    }

    struct shadow_report *report = shadow_report_new(0);
    struct str rest = str_from(content, strlen(FILE_MAGIC));
    bool ok = decode_time(&rest, &report->started_at) &&
              decode_time(&rest, &report->progress.compared_until);
    while (ok && rest.n > 0)
        ok = decode_record(report, &rest);
    if (ok)
        return report;

    err_set(err, ERR_CORRUPT, "the report is malformed at byte %zu", content.n - rest.n);
    shadow_report_free(report);
    return NULL;
}
