/* Records in the history when the muting of an alert begins, ends or gets another cause. Nothing
 * here decides what is muted.
 *
 * Whatever can change the muting marks the alerts that it may concern, in a bitmap of slots:
 *
 * - An alert that starts to fire, or that a flush finds muted, marks itself.
 * - A silence, or an inhibiting alert, marks the shortest list of the label index that has all of
 *   its alerts. If it names no label value, it marks all alerts.
 * - The edge of a time interval and a reload mark all alerts.
 *
 * A review then compares the cause of each marked alert with the recorded one. Reviews are paced,
 * and all changes since the last one share it, so their cost has a bound whatever the input. */
#include "report/reporter_int.h"

#include "alert/naming.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/utf8.h"
#include "model/interval_config.h"
#include "model/matcher_effort.h"
#include "silence/ack.h"

enum {
    /* A slice takes about 1 ms, so the pause limits reviews to a tenth of the thread. */
    SLICE_ALERTS = 500,
    SLICE_STEPS = 1000 * MATCHER_STEPS_PER_ALERT,
    PAUSE_MS = 10,

    /* While inhibiting alerts change in such numbers, a review waits for the rest of them. It would
     * otherwise record each target once for every source that takes over from another. */
    BURST_CHANGES = 32,
    BURST_PAUSE_MS = 50,
    POSTPONEMENTS_MAX = 10,

    CAUSE_TEXTS_BYTES_MAX = 1 << 20,
    WORD_BITS = 64,
    COMMENT_RUNES_MAX = 256, /* Each muted alert has a copy of the comment. */
    WAIT_MS_MAX = 3600 * 1000,
};

/* ---- Marking ---- */

static void grow_marks(struct muting_review *review, size_t words_count)
{
    if (words_count <= review->words_count)
        return;
    MEM_RESERVE(review->words, review->words_capacity, words_count);
    memset(review->words + review->words_count, 0,
           (words_count - review->words_count) * sizeof *review->words);
    review->words_count = words_count;
}

static void mark_index(struct muting_review *review, uint32_t index)
{
    grow_marks(review, index / WORD_BITS + 1);
    review->words[index / WORD_BITS] |= UINT64_C(1) << index % WORD_BITS;
    review->has_marks = true;
}

void reporter_muting_mark(struct reporter *reporter, const struct alert_slot *slot)
{
    if (reporter->history)
        mark_index(&reporter->muting, slot->index);
}

void reporter_muting_mark_all(struct reporter *reporter)
{
    reporter->muting.marks_all = reporter->history != NULL;
}

/* The alerts that have one of the values of a label. */
struct candidates {
    struct str name;
    const struct str *values;
    size_t values_count;
    size_t count; /* SIZE_MAX stands for all alerts. */
};

static size_t count_candidates(const struct reporter *reporter, struct str name,
                               const struct str *values, size_t values_count)
{
    size_t count = values_count ? 0 : SIZE_MAX;
    const uint32_t *indexes;
    for (size_t i = 0; i < values_count; i++)
        count += alert_store_candidates(reporter->alerts, name, values[i], &indexes);
    return count;
}

/* Marks the alerts that may satisfy the matchers and have the labels `equal`. */
static void mark_matching(struct reporter *reporter, const struct matchers *matchers,
                          struct labels equal)
{
    struct muting_review *review = &reporter->muting;
    if (review->marks_all)
        return;

    struct candidates best = { .count = SIZE_MAX };
    for (size_t i = 0; i < matchers->n; i++) {
        const struct matcher_keys keys = matcher_keys_of(&matchers->v[i]);
        const size_t count =
            count_candidates(reporter, matchers->v[i].name, keys.values, keys.values_count);
        if (count < best.count) {
            best =
                (struct candidates){ matchers->v[i].name, keys.values, keys.values_count, count };
        }
    }
    for (const struct label *label = equal.v; label < equal.v + equal.n; label++) {
        const size_t count = count_candidates(reporter, label->name, &label->value, 1);
        if (count < best.count)
            best = (struct candidates){ label->name, &label->value, 1, count };
    }

    /* Many changes between two slices must not each pay for a long list. */
    const size_t marks_max = 2 * (size_t)alert_store_slots(reporter->alerts);
    if (best.count > marks_max - min_size(marks_max, review->marked_count)) {
        review->marks_all = true;
        return;
    }
    review->marked_count += best.count;
    for (size_t k = 0; k < best.values_count; k++) {
        const uint32_t *indexes;
        const size_t count =
            alert_store_candidates(reporter->alerts, best.name, best.values[k], &indexes);
        for (size_t i = 0; i < count; i++)
            mark_index(review, indexes[i]);
    }
}

static void on_silence_changed(void *arg, const struct silence *silence)
{
    struct reporter *reporter = arg;
    struct ack ack;
    if (!reporter->history || silence->inert || ack_decode(silence, &ack))
        return;
    reporter->muting.has_new_silences = true;
    for (size_t i = 0; i < silence->sets_count; i++)
        mark_matching(reporter, silence_selector(silence, i), (struct labels){ 0 });
}

static void on_source_changed(void *arg, const struct inhibit_rule *rule, struct labels source)
{
    struct reporter *reporter = arg;
    reporter->muting.changes_count++;
    if (reporter->muting.marks_all)
        return;

    arena_reset(&reporter->scratch);
    struct label *equal = arena_alloc_array(&reporter->scratch, rule->equal_count, sizeof *equal);
    size_t count = 0;
    for (size_t i = 0; i < rule->equal_count; i++)
        if (labels_has(source, rule->equal[i]))
            equal[count++] = (struct label){ rule->equal[i], labels_get(source, rule->equal[i]) };
    mark_matching(reporter, &rule->target, (struct labels){ equal, count });
}

/* Marks all alerts if a time interval has begun or ended. They do so at full minutes. */
static void check_intervals(struct reporter *reporter)
{
    struct muting_review *review = &reporter->muting;
    const struct map *intervals = reporter->config->intervals;
    if (!intervals || review->minute == reporter->wall.s / 60)
        return;
    review->minute = reporter->wall.s / 60;

    uint64_t hash = 0;
    const struct named_interval_config *named;
    for (size_t cursor = 0; (named = map_next(intervals, &cursor)) != NULL;)
        if (time_intervals_contain(named->compiled, named->intervals_count, reporter->wall.s))
            hash ^= str_hash(named->name, 0);
    review->marks_all |= hash != review->intervals_hash;
    review->intervals_hash = hash;
}

/* ---- Causes ---- */

/* How the text of a HISTORY_MUTED event begins. Any other one names time intervals. */
#define SILENCE_CAUSE    "by silence "
#define INHIBITION_CAUSE "by an inhibition rule, because of "

enum outcome_reason reporter_muting_reason(const struct reporter *reporter, struct str cause,
                                           wall_ms until)
{
    if (str_starts(cause, STR(INHIBITION_CAUSE)))
        return REASON_INHIBITED;
    if (!str_starts(cause, STR(SILENCE_CAUSE)))
        return REASON_TIME_INTERVAL;

    struct str id = str_from(cause, STR(SILENCE_CAUSE).n);
    const char *end = memchr(id.p, ' ', id.n);
    id.n = end ? (size_t)(end - id.p) : id.n;
    const struct silence *silence = silence_store_get(reporter->silences, id);
    return silence && wire_time_to_ms(silence->ends_at) < until ? REASON_NOT_DUE : REASON_SILENCED;
}

/* Returns the active silence of an alert that has the lowest ID, or NULL. */
static const struct silence *first_silence(struct reporter *reporter, struct alert_slot *slot)
{
    struct str id;
    if (!silencer_query_cached(reporter->silencer, reporter->wall, slot, &id, /*ids_max=*/1))
        return NULL;
    return silencer_get(reporter->silencer, id);
}

/* This and the next function return the text in reporter->text. It has the comment, because an
 * incident can outlive its silence. */
static struct str describe_silence(struct reporter *reporter, const struct silence *silence)
{
    const struct str comment = utf8_prefix(silence->comment, COMMENT_RUNES_MAX);
    buf_reset(&reporter->text);
    buf_printf(&reporter->text, SILENCE_CAUSE "%.*s of %.*s", STR_ARG(silence->id),
               STR_ARG(silence_author(silence)));
    if (comment.n)
        buf_printf(&reporter->text, ", \"%.*s%s\"", STR_ARG(comment),
                   comment.n < silence->comment.n ? "\xE2\x80\xA6" : "");
    return buf_view(&reporter->text);
}

/* Covers all routes of the alert, so that the flushes of its groups agree on the cause. */
static struct str describe_time_intervals(struct reporter *reporter, const struct alert_slot *slot)
{
    const struct alert_routing routing = dispatch_routing_of(reporter->dispatcher, slot);
    buf_reset(&reporter->text);
    for (size_t i = 0; routing.set && i < routing.set->n; i++) {
        const struct route *route = route_tree_at(reporter->config->routes, routing.set->v[i]);
        struct str_list names;
        const enum notify_schedule_state state =
            notify_schedule_at(route_schedule(route), reporter->wall, &reporter->scratch, &names);
        if (state == SCHEDULE_OPEN)
            continue;

        buf_printf(&reporter->text, "%sfor %.*s %s the time interval %.*s",
                   reporter->text.n ? ", and " : "", STR_ARG(route->receiver),
                   state == SCHEDULE_INACTIVE ? "outside" : "by", STR_ARG(names.v[0]));
        for (size_t k = 1; state == SCHEDULE_INACTIVE && k < names.n; k++)
            buf_printf(&reporter->text, " or %.*s", STR_ARG(names.v[k]));
    }
    return buf_view(&reporter->text);
}

static void forget_causes(struct muting_review *review)
{
    map64_deinit(&review->causes);
    arena_deinit(&review->cause_texts);
    arena_init(&review->cause_texts, ARENA_NO_LIMIT);
}

/* Many alerts have the same inhibitor, which is named only once in a review. */
static struct str describe_inhibition(struct reporter *reporter, fingerprint source)
{
    struct muting_review *review = &reporter->muting;
    struct str *text = map64_get(&review->causes, source);
    if (text)
        return *text;
    if (review->cause_texts.used_bytes > CAUSE_TEXTS_BYTES_MAX)
        forget_causes(review);

    const struct alert_slot *by = alert_store_get(reporter->alerts, source);
    ASSERT(by); /* The inhibitor holds a reference. */
    const struct str parts[] = {
        STR(INHIBITION_CAUSE),
        naming_alert_with_severity(&reporter->scratch, alert_labels(by->value, &reporter->scratch))
    };
    text = ARENA_NEW(&review->cause_texts, struct str);
    *text = arena_concat(&review->cause_texts, parts, ARRAY_LEN(parts));
    map64_put(&review->causes, source, text);
    return *text;
}

/* Returns a description of what mutes the alert, or an empty string if nothing does. It is valid
 * until the next description. */
static struct str describe_mute(struct reporter *reporter, struct alert_slot *slot)
{
    const struct silence *silence = first_silence(reporter, slot);
    if (silence)
        return describe_silence(reporter, silence);

    fingerprint source;
    arena_reset(&reporter->scratch);
    if (inhibitor_query(reporter->inhibitor, reporter->wall, slot, &source))
        return describe_inhibition(reporter, source);
    return describe_time_intervals(reporter, slot);
}

void reporter_history_alert_ending(struct reporter *reporter, fingerprint fp)
{
    struct alert_slot *slot = alert_store_get(reporter->alerts, fp);
    if (!reporter->history || !slot || !dispatch_is_active(reporter->dispatcher))
        return;
    const struct silence *silence = first_silence(reporter, slot);
    if (!silence || wire_time_cmp(silence->starts_at, slot->ends_at) >= 0)
        return;

    /* The start of the silence is not that of its effect if it has taken over from another cause,
     * or is recurring. */
    wall_ms since = wire_time_to_ms(slot->ends_at);
    if (history_last_of(reporter->history, fp) == HISTORY_FIRING && silence->during.n == 0)
        since =
            max_i64(wire_time_to_ms(silence->starts_at), wire_time_to_ms(slot->value->starts_at));
    reporter_history_add(reporter, slot,
                         (struct history_event){
                             .kind = HISTORY_MUTED,
                             .text = describe_silence(reporter, silence),
                             .seconds = (double)(wire_time_to_ms(reporter->wall) - since) / 1000 });
}

/* ---- Reviews ---- */

static void review_alert(struct reporter *reporter, struct alert_slot *slot)
{
    /* A costly match is left to the alert's flush, which then marks it again. */
    if (alert_slot_state(slot, reporter->wall) != ALERT_FIRING ||
        !dispatch_routing_of(reporter->dispatcher, slot).set ||
        silencer_query_is_costly(reporter->silencer, slot) ||
        silencer_query(reporter->silencer, reporter->wall, slot, /*ids=*/NULL,
                       /*ids_max=*/0) == SILENCER_UNFINISHED)
        return;

    const struct str cause = describe_mute(reporter, slot);
    if (cause.n ? history_is_muted_by(reporter->history, slot->fp, cause)
                : history_last_of(reporter->history, slot->fp) != HISTORY_MUTED)
        return;
    reporter_history_add_firing(reporter, slot);
    reporter_history_add(
        reporter, slot,
        (struct history_event){ .kind = cause.n ? HISTORY_MUTED : HISTORY_UNMUTED, .text = cause });
}

static uint64_t matching_steps(const struct reporter *reporter)
{
    return silencer_steps(reporter->silencer) + inhibitor_steps(reporter->inhibitor);
}

/* Reviews marked alerts, and continues after them the next time, so that each gets its turn. */
static void review_slice(struct reporter *reporter)
{
    struct muting_review *review = &reporter->muting;
    const size_t slots_count = review->words_count * WORD_BITS;
    const uint64_t steps_end = matching_steps(reporter) + SLICE_STEPS;
    size_t passed = 0, reviewed = 0;
    while (passed < slots_count && reviewed < SLICE_ALERTS &&
           matching_steps(reporter) < steps_end) {
        const uint32_t index = u32_from_size(review->cursor % slots_count);
        uint64_t *word = &review->words[index / WORD_BITS];
        const uint64_t bit = UINT64_C(1) << index % WORD_BITS;
        const size_t advance = *word ? 1 : WORD_BITS - index % WORD_BITS;
        review->cursor = index + advance;
        passed += advance;
        if (!(*word & bit))
            continue;

        *word &= ~bit;
        struct alert_slot *slot = index < alert_store_slots(reporter->alerts)
                                      ? alert_store_at(reporter->alerts, index)
                                      : NULL;
        if (slot) {
            review_alert(reporter, slot);
            reviewed++;
        }
    }
    review->has_marks = passed < slots_count;
    if (!review->has_marks)
        forget_causes(review);
}

/* Returns the next time at which a silence, an inhibiting alert or a time interval may change. */
static wall_ms next_change(const struct reporter *reporter)
{
    const struct muting_review *review = &reporter->muting;
    wall_ms next = min_i64(review->next_silence_at, inhibitor_next_change(reporter->inhibitor));
    if (reporter->config->intervals && reporter->config->intervals->count > 0)
        next = min_i64(next, (review->minute + 1) * 60 * 1000);
    return next;
}

mono_ms reporter_muting_deadline(const struct reporter *reporter)
{
    const struct muting_review *review = &reporter->muting;
    if (!reporter->history || !reporter->is_running)
        return MONO_NEVER;

    /* The deadline is never 0, which would make the dispatcher put off other work (D3). */
    const mono_ms soonest = mono_max(review->paused_until, mono_add(reporter->now, 1));
    if (review->has_marks || review->marks_all || review->has_new_silences)
        return soonest;
    const wall_ms now = wire_time_to_ms(reporter->wall);
    const int64_t wait_ms = max_i64(next_change(reporter), now) - now;
    return mono_max(soonest, mono_add(reporter->now, min_i64(wait_ms, WAIT_MS_MAX)));
}

void reporter_muting_step(struct reporter *reporter)
{
    struct muting_review *review = &reporter->muting;
    if (!reporter->history || !reporter->is_running ||
        mono_before(reporter->now, review->paused_until))
        return;

    /* Finding the next transition reports those that have passed. */
    review->next_silence_at =
        wire_time_to_ms(silence_store_next_transition(reporter->silences, reporter->wall)) + 1;
    review->has_new_silences = false;
    review->changes_count = 0;
    const size_t sources_count = inhibitor_report_changes(
        reporter->inhibitor, reporter->wall, SLICE_ALERTS, on_source_changed, reporter);
    check_intervals(reporter);

    if (review->marks_all) {
        grow_marks(review, alert_store_slots(reporter->alerts) / WORD_BITS + 1);
        memset(review->words, 0xff, review->words_count * sizeof *review->words);
        review->has_marks = true;
    }
    review->marks_all = false;
    review->marked_count = 0;
    if (review->has_marks || sources_count > 0)
        review->paused_until = mono_add(reporter->now, PAUSE_MS);

    /* The sources that are yet to be reported would mark the same alerts again. */
    if (!review->has_marks || sources_count == SLICE_ALERTS)
        return;
    if (review->changes_count >= BURST_CHANGES && review->postponements < POSTPONEMENTS_MAX) {
        review->postponements++;
        review->paused_until = mono_add(reporter->now, BURST_PAUSE_MS);
        return;
    }
    review_slice(reporter);
    if (!review->has_marks)
        review->postponements = 0;
}

void reporter_muting_init(struct reporter *reporter)
{
    arena_init(&reporter->muting.cause_texts, ARENA_NO_LIMIT);
    silence_store_on_change(reporter->silences, on_silence_changed, reporter);
}

void reporter_muting_deinit(struct reporter *reporter)
{
    silence_store_on_change(reporter->silences, /*changed=*/NULL, /*arg=*/NULL);
    mem_free(reporter->muting.words);
    forget_causes(&reporter->muting);
}
