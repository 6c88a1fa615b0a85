/* Describes changes and shifts as made-up alerts. A summary starts with who did what. */
#include "notify/announce/announcer_int.h"

#include "alert/page.h"
#include "base/minmax.h"
#include "base/utf8.h"
#include "model/gotime.h"

static constexpr size_t TEXT_RUNES_MAX = 500; /* Of matchers, of an author and of a comment. */
static constexpr size_t NAMED_ALERTS_MAX = 3; /* Of an acknowledgement. */
static constexpr size_t LISTED_ACKS_MAX = 10; /* At the beginning of a shift. */

bool announce_decode_ack(const struct silence *silence, struct ack *ack)
{
    return silence->sets_count == 1 && ack_is_marker_set(silence->sets) && ack_decode(silence, ack);
}

static void append_shortened(struct buf *text, struct str full)
{
    const struct str shown = utf8_prefix(full, TEXT_RUNES_MAX);
    buf_str(text, shown);
    buf_c(text, shown.n < full.n ? "…" : "");
}

static void append_time(struct buf *text, const char *prefix, struct wire_time time,
                        const struct zone *zone)
{
    buf_c(text, prefix);
    go_time_format(text, STR("2006-01-02 15:04 MST"), &(struct go_time){ .t = time, .zone = zone });
}

/* Appends the matchers of a silence, and how many alerts they match. */
static void append_silence(struct arena *arena, struct buf *text, const struct silence *silence,
                           size_t alerts_count)
{
    struct buf matchers = {};
    for (size_t i = 0; i < silence->sets_count; i++) {
        buf_c(&matchers, i > 0 ? " or " : "");
        matchers_write(&matchers, silence_selector(silence, i));
    }
    append_shortened(text, arena_str_take(arena, &matchers));
    if (silence->during.n)
        buf_printf(text, " during %.*s", STR_ARG(silence->during));
    buf_printf(text, " (%zu firing alert%s)", alerts_count, alerts_count == 1 ? "" : "s");
}

/* Appends a text such as "ann's page" if the labels are those of a page. */
static bool append_page(const struct announcer *announcer, struct buf *text, struct labels labels)
{
    if (!page_is_alert(labels))
        return false;
    const struct silence *record = silence_store_get(announcer->silences, page_alert_id(labels));
    if (record)
        append_shortened(text, silence_author(record));
    buf_c(text, record ? "'s page" : "a page");
    return true;
}

/* Appends a text such as "cat answered ann's page" if the acknowledgement lists only a page. */
static bool append_answer(struct announcer *announcer, struct buf *text, const struct ack *ack)
{
    const struct alert_slot *slot =
        ack->alerts_count == 1 ? alert_store_get(announcer->alerts, ack_fingerprint(ack, 0))
                               : nullptr;
    struct buf page = {};
    if (!slot || !append_page(announcer, &page, alert_labels(slot->value, &announcer->scratch)))
        return false;
    append_shortened(text, silence_author(ack->silence));
    buf_c(text, " answered ");
    buf_str(text, arena_str_take(&announcer->scratch, &page));
    return true;
}

/* Appends the number of acknowledged alerts, and the labels of the first. */
static void append_ack(struct announcer *announcer, struct buf *text, const struct ack *ack)
{
    struct buf names = {};
    for (size_t i = 0; i < min_size(ack->alerts_count, NAMED_ALERTS_MAX); i++) {
        const struct alert_slot *slot = alert_store_get(announcer->alerts, ack_fingerprint(ack, i));
        if (!slot)
            continue;
        buf_c(&names, names.n ? ", " : " ");
        const struct labels labels = alert_labels(slot->value, &announcer->scratch);
        if (!append_page(announcer, &names, labels))
            labels_write(&names, labels);
    }
    buf_printf(text, "%zu alert%s", ack->alerts_count, ack->alerts_count == 1 ? "" : "s");
    append_shortened(text, arena_str_take(&announcer->scratch, &names));
    buf_c(text, ack->alerts_count > NAMED_ALERTS_MAX ? " and others" : "");
}

static struct labels copy_labels(struct announcer *announcer, struct label *labels, size_t count)
{
    return labels_copy(&announcer->scratch, labels_normalize(labels, count));
}

/* Takes the two buffers. `page` is the part of its URL after the external one. */
static struct alert_spec make_alert(struct announcer *announcer, struct labels labels,
                                    struct buf *summary, struct buf *description, struct str page)
{
    struct arena *arena = &announcer->scratch;
    const struct str url =
        arena_printf(arena, "%.*s%.*s", STR_ARG(announcer->receivers->external_url), STR_ARG(page));
    struct label annotations[] = { { STR("description"), arena_str_take(arena, description) },
                                   { STR("summary"), arena_str_take(arena, summary) },
                                   { STR("url"), url } };
    return (struct alert_spec){
        .labels = labels,
        .annotations = copy_labels(announcer, annotations, ARRAY_LEN(annotations)),
        .generator_url = url,
        .starts_at = announcer->wall,
    };
}

/* ---- Changes ---- */

struct labels announce_labels(struct announcer *announcer, struct str name,
                              const struct silence *silence)
{
    const long long at = wire_time_to_ms(silence->updated_at);
    struct label labels[] = { { STR("alertname"), name },
                              { STR("at"), arena_printf(&announcer->scratch, "%lld", at) },
                              { STR("id"), silence->id } };
    return copy_labels(announcer, labels, ARRAY_LEN(labels));
}

struct str announce_name(struct announcer *announcer, const struct silence_change *change)
{
    static const char *const verbs[] = { [SILENCE_CREATED] = "Created",
                                         [SILENCE_UPDATED] = "Changed",
                                         [SILENCE_EXPIRED_NOW] = "Ended" };
    const char *noun = "Silence";
    if (announce_decode_ack(change->silence, &(struct ack){}))
        noun = "Ack";
    else if (override_decode(change->silence, &(struct rotation_override){}))
        noun = "Override";
    return arena_printf(&announcer->scratch, "%s%s", noun, verbs[change->kind]);
}

/* A record does not say who has ended it. */
static void append_action(struct buf *text, const struct silence_change *change,
                          const char *created, const char *noun)
{
    if (change->kind == SILENCE_EXPIRED_NOW)
        buf_printf(text, "The %s by ", noun);
    append_shortened(text, silence_author(change->silence));
    if (change->kind == SILENCE_CREATED)
        buf_printf(text, " %s ", created);
    else if (change->kind == SILENCE_UPDATED)
        buf_printf(text, " changed the %s of ", noun);
    else
        buf_c(text, " of ");
}

struct alert_spec announce_describe(struct announcer *announcer,
                                    const struct silence_change *change, size_t alerts_count)
{
    const struct silence *silence = change->silence;
    struct str page = arena_printf(&announcer->scratch, "/#/silences/%.*s", STR_ARG(silence->id));
    struct buf summary = {}, comment = {};
    const struct zone *zone = nullptr;
    struct ack ack;
    struct rotation_override override;
    bool is_answer = false;
    if (announce_decode_ack(silence, &ack)) {
        is_answer = change->kind == SILENCE_CREATED && append_answer(announcer, &summary, &ack);
        if (!is_answer) {
            append_action(&summary, change, "acknowledged", "acknowledgement");
            append_ack(announcer, &summary, &ack);
        }
    } else if (override_decode(silence, &override)) {
        const struct notify_receiver *owner = map_get(&announcer->by_name, override.rotation);
        zone = owner && owner->rotation ? owner->rotation->zone : nullptr;
        page = STR("/#/oncall");
        append_action(&summary, change, "put", "override");
        buf_printf(&summary, "%.*s on duty for %.*s", STR_ARG(override.member),
                   STR_ARG(override.rotation));
    } else {
        append_action(&summary, change, "silenced", "silence");
        append_silence(&announcer->scratch, &summary, silence, alerts_count);
    }

    const bool has_ended = change->kind == SILENCE_EXPIRED_NOW;
    if (!has_ended && wire_time_cmp(silence->starts_at, silence->updated_at) > 0)
        append_time(&summary, " from ", silence->starts_at, zone);
    if (!is_answer)
        append_time(&summary, has_ended ? " ended early at " : " until ", silence->ends_at, zone);
    append_shortened(&comment, silence->comment);
    return make_alert(announcer,
                      announce_labels(announcer, announce_name(announcer, change), silence),
                      &summary, &comment, page);
}

struct alert_spec announce_describe_omitted(struct announcer *announcer, const struct silence *last,
                                            size_t count)
{
    struct buf summary = {};
    buf_printf(&summary, "%zu more changes are not listed", count);
    return make_alert(announcer, announce_labels(announcer, ANNOUNCE_MANY_CHANGES, last), &summary,
                      &(struct buf){}, STR("/#/history?kind=silence"));
}

/* ---- Shifts ---- */

/* Returns true if the acknowledgement covers an alert that is firing. */
static bool is_in_force(const struct announcer *announcer, const struct ack *ack)
{
    if (wire_time_cmp(ack->expires_at, announcer->wall) <= 0)
        return false;
    for (size_t i = 0; i < ack->alerts_count; i++) {
        const struct alert_slot *slot = alert_store_get(announcer->alerts, ack_fingerprint(ack, i));
        if (slot && alert_slot_state(slot, announcer->wall) != ALERT_RESOLVED &&
            ack_names_incident(ack_incident_start(ack, i), ack->created_at,
                               alert_reports_ack_period(slot->reports, announcer->wall)))
            return true;
    }
    return false;
}

static void append_acks(struct announcer *announcer, struct buf *text,
                        const struct announce_config *config, const struct zone *zone)
{
    struct silence_view *view = silence_store_view(announcer->silences);
    size_t count = 0;
    const struct silence *silence;
    for (size_t cursor = 0; (silence = silence_view_next(view, &cursor)) != nullptr;) {
        struct ack ack;
        if (!announce_decode_ack(silence, &ack) || !is_in_force(announcer, &ack) ||
            !announce_may_concern(announcer, config, silence) || ++count > LISTED_ACKS_MAX)
            continue;
        buf_c(text, count > 1 ? "\n" : "");
        append_shortened(text, silence_author(silence));
        buf_c(text, " acknowledged ");
        append_ack(announcer, text, &ack);
        append_time(text, " until ", ack.expires_at, zone);
        buf_c(text, silence->comment.n > 0 ? ": " : "");
        append_shortened(text, silence->comment);
    }
    if (count > LISTED_ACKS_MAX)
        buf_printf(text, "\n%zu more acknowledgements are not listed", count - LISTED_ACKS_MAX);
    silence_view_release(view);
}

static struct labels shift_labels(struct announcer *announcer, struct str name,
                                  const struct notify_receiver *owner, struct str member)
{
    struct label labels[] = { { STR("alertname"), name },
                              { STR("member"), member },
                              { STR("rotation"), owner->name } };
    return copy_labels(announcer, labels, ARRAY_LEN(labels));
}

struct alert_spec announce_describe_shift(struct announcer *announcer,
                                          const struct notify_receiver *owner, struct shift shift,
                                          const struct announce_config *config)
{
    struct buf summary = {}, acks = {};
    buf_printf(&summary, "%.*s is on duty for %.*s", STR_ARG(shift.member), STR_ARG(owner->name));
    append_time(&summary, " until ", wire_time_from_ms(shift.until), owner->rotation->zone);
    append_acks(announcer, &acks, config, owner->rotation->zone);
    return make_alert(announcer, shift_labels(announcer, STR("ShiftBegan"), owner, shift.member),
                      &summary, &acks, STR("/#/oncall"));
}

struct alert_spec announce_describe_relief(struct announcer *announcer,
                                           const struct notify_receiver *owner, struct str member,
                                           struct shift shift)
{
    struct buf summary = {};
    buf_printf(&summary, "%.*s is no longer on duty for %.*s; %.*s has taken over", STR_ARG(member),
               STR_ARG(owner->name), STR_ARG(shift.member));
    return make_alert(announcer, shift_labels(announcer, STR("ShiftEnded"), owner, member),
                      &summary, &(struct buf){}, STR("/#/oncall"));
}
