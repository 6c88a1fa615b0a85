/* The decisions behind builtin.h. An evaluation turns the inputs into one condition for each kind
 * of alert, and then advances the state of each alert:
 *
 *    INACTIVE --condition--> FIRING --no condition, and past firing_until--> RESOLVED
 *        ^                     ^------------------condition---------------------'|
 *        '--------------------------------after RESOLVED_MS----------------------'
 *
 * A resolved alert is sent for a while, as that of a rule is, in case a message is lost. An alert
 * that the previous process may have left firing starts as UNCHECKED. That is like INACTIVE, but
 * leads to RESOLVED when the condition is ruled out. */
#include "alert/builtin.h"

#include "base/mem.h"
#include "base/url/url.h"
#include "base/utf8.h"

#include <stdio.h>

enum { RESOLVED_MS = 60 * 1000 };

/* The limit for the annotations and the generator URL of an alert that is exempt from limits. */
enum { EXEMPT_TEXT_BYTES_MAX = 8192, ANNOTATIONS = 3, LABELS = 2 };

static const struct definition {
    const char *name, *severity;
    const char *summary; /* It is followed by the name of the replica. */
    const char *metric;  /* The series that shows the fault, or NULL. */
    bool resolves_at_once;
} definitions[BUILTIN_KINDS] = {
    [BUILTIN_METRICS_PROCESS_DOWN] = { "TocsinMetricsProcessDown", "critical",
                                       "Scraping and rule evaluation were interrupted",
                                       "tocsin_metrics_process_failures_total" },
    [BUILTIN_SENDER_FAILED] = { "TocsinSenderFailed", "critical",
                                "A process that sends notifications failed",
                                "tocsin_sender_failures_total" },
    [BUILTIN_RULE_GROUP_BEHIND] = { "TocsinRuleGroupBehind", "warning",
                                    "A rule group is behind its schedule",
                                    "prometheus_rule_group_iterations_missed_total" },
    [BUILTIN_BLOCK_QUARANTINED] = { "TocsinBlockQuarantined", "warning",
                                    "A corrupt TSDB block was quarantined",
                                    "tocsin_tsdb_blocks_quarantined" },
    [BUILTIN_TSDB_AHEAD] = { "TocsinStorageAheadOfClock", "critical",
                             "Samples are rejected because the TSDB is ahead of the clock",
                             "prometheus_tsdb_head_max_time_seconds" },
    [BUILTIN_LOAD_SHEDDING] = { "TocsinLoadShedding", "critical",
                                "Metrics are being rejected for lack of memory",
                                "tocsin_load_shedding" },
    [BUILTIN_ALERTS_REJECTED] = { "TocsinAlertsRejected", "critical",
                                  "Alerts are being rejected for lack of memory",
                                  "tocsin_alerts_rejected_total" },
    [BUILTIN_SAFE_MODE] = { "TocsinSafeMode", "critical", "The server crashed repeatedly",
                            "tocsin_safe_mode" },
    [BUILTIN_DISK_NEARLY_FULL] = { "TocsinDiskNearlyFull", "warning", "A data disk is nearly full",
                                   "tocsin_storage_available_bytes" },
    [BUILTIN_STORAGE_NOT_WRITABLE] = { "TocsinStorageNotWritable", "warning",
                                       "The data directory is not writable",
                                       "tocsin_storage_memory_only", .resolves_at_once = true },
    [BUILTIN_CONFIG_INVALID] = { "TocsinConfigInvalid", "critical",
                                 "A configuration or a secret file cannot be used",
                                 "tocsin_config_load_successful", .resolves_at_once = true },
    [BUILTIN_DELIVERY_DIFFERS] = { "TocsinDeliveryDiffers", "critical",
                                   "The notification settings differ from those of a peer",
                                   "tocsin_cluster_differing_peers", .resolves_at_once = true },
    [BUILTIN_SAMPLE_COPY_FAILING] = { "TocsinSampleCopyFailing", "warning",
                                      "Missed samples cannot be copied from a peer",
                                      "tocsin_sample_copy_remaining_seconds",
                                      .resolves_at_once = true },
    [BUILTIN_RECIPIENT_REJECTED] = { BUILTIN_RECIPIENT_REJECTED_NAME, "critical",
                                     "An email did not reach all of its recipients",
                                     "alertmanager_notifications_failed_total" },
    [BUILTIN_RECIPIENT_REJECTED_WARNING] = { BUILTIN_RECIPIENT_REJECTED_NAME, "warning",
                                             "An email did not reach all of its recipients",
                                             "alertmanager_notifications_failed_total" },
    [BUILTIN_CERTIFICATE_EXPIRING] = { "TocsinCertificateExpiring", "warning",
                                       "A TLS certificate of the server must be renewed",
                                       .resolves_at_once = true },
};

/* The severity and the summary of this alert depend on its state. */
static const struct definition notifications_failing = { .name = "TocsinNotificationsFailing" };

enum phase { INACTIVE, UNCHECKED, FIRING, RESOLVED };

struct state {
    enum phase phase;
    mono_ms until; /* The earliest end of the phase. */
    struct wire_time starts_at, resolved_at;
    struct buf description;
    struct buf reported; /* The last known condition of the Prometheus component. */

    /* For TocsinNotificationsFailing. The first two determine the labels. */
    struct buf receiver;
    bool is_cluster_wide;
    bool works_again;
    struct builtin_delivery_error error;
};

struct builtin_alerts {
    struct builtin_options options;
    struct state states[BUILTIN_ALERTS_MAX]; /* One for each kind, and then those of receivers. */
    uint64_t failures, alerts_rejected;      /* The counts at the previous evaluation. */
    bool is_recovering;    /* The metrics process has not been ready since its last failure. */
    mono_ms differs_since; /* MONO_NEVER while all sharing peers deliver alike. */
    mono_ms send_at;
};

struct builtin_alerts *builtin_alerts_new(const struct builtin_options *options)
{
    struct builtin_alerts *alerts = MEM_NEW(struct builtin_alerts);
    alerts->options = *options;
    alerts->differs_since = MONO_NEVER;
    for (size_t kind = 0; options->resolves_restored && kind < BUILTIN_KINDS; kind++)
        alerts->states[kind].phase = UNCHECKED;
    return alerts;
}

void builtin_alerts_free(struct builtin_alerts *alerts)
{
    for (size_t i = 0; i < BUILTIN_ALERTS_MAX; i++) {
        buf_deinit(&alerts->states[i].receiver);
        buf_deinit(&alerts->states[i].description);
        buf_deinit(&alerts->states[i].reported);
    }
    mem_free(alerts);
}

/* ---- Labels ---- */

static struct labels labels_of(enum builtin_kind kind, struct label v[LABELS])
{
    v[0] = (struct label){ STR("alertname"), str_c(definitions[kind].name) };
    v[1] = (struct label){ STR("severity"), str_c(definitions[kind].severity) };
    return (struct labels){ v, LABELS };
}

static const struct definition *definition_at(size_t index)
{
    return index < BUILTIN_KINDS ? &definitions[index] : &notifications_failing;
}

/* Returns the labels of the alert with this index in `states`, allocated in the arena. */
static struct labels labels_at(const struct builtin_alerts *alerts, size_t index,
                               struct arena *arena)
{
    struct label *v = arena_alloc_array(arena, LABELS + 1, sizeof *v);
    if (index < BUILTIN_KINDS)
        return labels_of((enum builtin_kind)index, v);

    v[0] = (struct label){ STR("alertname"), str_c(notifications_failing.name) };
    v[1] = (struct label){ STR("receiver"),
                           arena_str(arena, buf_view(&alerts->states[index].receiver)) };
    v[2] =
        (struct label){ STR("severity"),
                        alerts->states[index].is_cluster_wide ? STR("critical") : STR("warning") };
    return (struct labels){ v, LABELS + 1 };
}

bool builtin_alert_has_name(struct str name)
{
    if (!str_starts(name, STR("Tocsin")))
        return false;
    for (size_t i = 0; i <= BUILTIN_KINDS; i++)
        if (str_eq(name, str_c(definition_at(i)->name)))
            return true;
    return false;
}

bool builtin_alert_matches(const struct alert_spec *spec)
{
    if (spec->labels.n != LABELS || spec->annotations.n > ANNOTATIONS)
        return false;

    size_t text_bytes = spec->generator_url.n;
    for (size_t i = 0; i < spec->annotations.n; i++)
        text_bytes += spec->annotations.v[i].name.n + spec->annotations.v[i].value.n;

    struct label v[LABELS];
    for (enum builtin_kind kind = 0; kind < BUILTIN_KINDS; kind++)
        if (labels_eq(spec->labels, labels_of(kind, v)))
            return text_bytes <= EXEMPT_TEXT_BYTES_MAX;
    return false;
}

/* ---- Conditions ---- */

static struct str describe_metrics_process(const struct builtin_alerts *alerts,
                                           const struct builtin_inputs *inputs, struct arena *arena)
{
    /* The count also reveals a process that failed and was restarted between two evaluations. A
     * process stops being ready shortly before its failure is known and counted. */
    if (inputs->failures > alerts->failures || (alerts->is_recovering && !inputs->metrics_ready))
        return arena_printf(arena,
                            "The metrics process failed (%.*s). Failures since the server "
                            "started: %llu.",
                            STR_ARG(utf8_prefix(inputs->last_failure, BUILTIN_TEXT_RUNES_MAX)),
                            (unsigned long long)inputs->failures);
    if (inputs->unready_ms >= BUILTIN_STARTUP_MS_MAX)
        return arena_printf(arena,
                            "The metrics process has not finished starting after %lld minutes.",
                            (long long)inputs->unready_ms / 60000);
    return STR_EMPTY;
}

void builtin_add_lines(struct buf *description, struct str lines)
{
    for (struct str line; str_split(&lines, '\n', &line);) {
        const bool fits = description->n + line.n < EXEMPT_TEXT_BYTES_MAX / 2;
        if (line.n > 0 && fits && !str_contains(buf_view(description), line))
            buf_printf(description, "%s%.*s", description->n ? "\n" : "", STR_ARG(line));
    }
}

/* Keeps the earlier addresses while the alert fires, because they may not have been notified. */
static struct str describe_rejections(const struct state *state, struct str lines,
                                      struct arena *arena)
{
    if (lines.n == 0)
        return STR_EMPTY;
    struct buf text = { 0 };
    if (state->phase == FIRING)
        buf_str(&text, buf_view(&state->description));
    builtin_add_lines(&text, lines);
    return arena_str_take(arena, &text);
}

/* Returns the conditions that the main process observes itself. */
static struct builtin_conditions main_process_conditions(const struct builtin_alerts *alerts,
                                                         mono_ms now,
                                                         const struct builtin_inputs *inputs,
                                                         struct arena *arena)
{
    struct builtin_conditions conditions = { 0 };
    conditions.text[BUILTIN_METRICS_PROCESS_DOWN] = describe_metrics_process(alerts, inputs, arena);
    conditions.text[BUILTIN_SENDER_FAILED] =
        utf8_prefix(inputs->sender_failure, BUILTIN_TEXT_RUNES_MAX);
    conditions.text[BUILTIN_CONFIG_INVALID] = inputs->config_error;
    conditions.text[BUILTIN_CERTIFICATE_EXPIRING] = inputs->expiring_certificates;
    conditions.text[BUILTIN_RECIPIENT_REJECTED] = describe_rejections(
        &alerts->states[BUILTIN_RECIPIENT_REJECTED], inputs->rejections.critical, arena);
    conditions.text[BUILTIN_RECIPIENT_REJECTED_WARNING] = describe_rejections(
        &alerts->states[BUILTIN_RECIPIENT_REJECTED_WARNING], inputs->rejections.warning, arena);
    if (inputs->alerts_rejected > alerts->alerts_rejected)
        conditions.text[BUILTIN_ALERTS_REJECTED] =
            arena_printf(arena,
                         "The memory has no room for more alerts. Alerts rejected since the "
                         "server started: %llu.",
                         (unsigned long long)inputs->alerts_rejected);
    if (!mono_before(now, mono_add(alerts->differs_since, BUILTIN_ROLLOUT_MS_MAX)))
        conditions.text[BUILTIN_DELIVERY_DIFFERS] =
            STR("The replicas share their alerts, but have had different routes, receivers, "
                "inhibition rules, time intervals or templates for 15 minutes. An alert may reach "
                "the receivers of only one of them. Finish the rollout, or use "
                "--no-cluster.share-alerts if the sites differ on purpose.");
    if (inputs->safe_mode)
        conditions.text[BUILTIN_SAFE_MODE] =
            STR("The server has set its stored alerts aside, and exchanges none with its peers.");
    if (inputs->storage_nearly_full)
        conditions.text[BUILTIN_DISK_NEARLY_FULL] =
            STR("The file system of --storage.path is nearly full.");
    else if (inputs->alerts_exceed_volume)
        conditions.text[BUILTIN_DISK_NEARLY_FULL] =
            STR("The file system of --storage.path has no room for the alerts. They are kept in "
                "memory until they fit again.");
    if (inputs->storage_not_writable)
        conditions.text[BUILTIN_STORAGE_NOT_WRITABLE] = STR(
            "The server cannot write to --storage.path, or another server has locked it. Silences "
            "and acknowledgements are kept in memory, and are lost if all replicas stop.");
    return conditions;
}

struct builtin_delivery_error builtin_delivery_error_of(struct str integration,
                                                        enum err_cause cause, int http_status)
{
    static const char *const phrases[ERR_CAUSES] = {
        [ERR_CAUSE_TRUNCATED] = "connection closed",
        [ERR_CAUSE_MISSING_FILE] = "missing file",
        [ERR_CAUSE_PERMISSION] = "permission denied",
        [ERR_CAUSE_DNS] = "DNS lookup failed",
        [ERR_CAUSE_PROXY] = "cannot connect to the proxy",
        [ERR_CAUSE_HOST_UNREACHABLE] = "no route to host",
        [ERR_CAUSE_NETWORK_UNREACHABLE] = "network is unreachable",
        [ERR_CAUSE_REFUSED] = "connection refused",
        [ERR_CAUSE_CLOSED] = "connection closed",
        [ERR_CAUSE_RESET] = "connection reset",
        [ERR_CAUSE_TIMEOUT] = "timeout",
        [ERR_CAUSE_UNKNOWN_CA] = "invalid certificate",
        [ERR_CAUSE_BAD_CERTIFICATE] = "invalid certificate",
        [ERR_CAUSE_TLS] = "TLS error",
        [ERR_CAUSE_TEMPLATE] = "template error",
        [ERR_CAUSE_OAUTH2] = "cannot get an OAuth 2.0 token",
        [ERR_CAUSE_AUTHENTICATION] = "authentication failed",
        [ERR_CAUSE_MAIL_REJECTED] = "rejected by the mail server",
        [ERR_CAUSE_SERVICE_REJECTED] = "rejected by the service",
    };
    const char *phrase = phrases[cause] ? phrases[cause] : "see the log for the error";

    struct builtin_delivery_error summary;
    if (http_status != 0)
        snprintf(summary.text, sizeof summary.text, "%.*s: status code %d", STR_ARG(integration),
                 http_status);
    else
        snprintf(summary.text, sizeof summary.text, "%.*s: %s", STR_ARG(integration), phrase);
    return summary;
}

/* Returns the index of the receiver's state, which is assigned if necessary, or BUILTIN_ALERTS_MAX
 * if all are in use. `conditions` has the states that this evaluation has assigned. */
static size_t receiver_index(struct builtin_alerts *alerts, struct str name, bool is_cluster_wide,
                             const struct str conditions[BUILTIN_ALERTS_MAX])
{
    size_t unused = BUILTIN_ALERTS_MAX;
    for (size_t i = BUILTIN_KINDS; i < BUILTIN_ALERTS_MAX; i++) {
        if (str_eq(buf_view(&alerts->states[i].receiver), name) &&
            alerts->states[i].is_cluster_wide == is_cluster_wide)
            return i;
        if (alerts->states[i].phase == INACTIVE && conditions[i].n == 0)
            unused = i;
    }
    if (unused < BUILTIN_ALERTS_MAX) {
        buf_reset(&alerts->states[unused].receiver);
        buf_str(&alerts->states[unused].receiver, name);
        alerts->states[unused].is_cluster_wide = is_cluster_wide;
    }
    return unused;
}

static void add_receiver_conditions(struct builtin_alerts *alerts, mono_ms now,
                                    const struct builtin_failing_receivers *failing,
                                    struct arena *arena, struct str conditions[BUILTIN_ALERTS_MAX])
{
    for (size_t i = 0; i < failing->n; i++) {
        const struct builtin_failing_receiver *receiver = &failing->v[i];
        const bool is_undelivered = mono_before(now, receiver->until);
        if (!is_undelivered && receiver->failing_integrations == 0)
            continue;
        const size_t index = receiver_index(alerts, receiver->name, is_undelivered, conditions);
        if (index == BUILTIN_ALERTS_MAX)
            continue;

        struct state *state = &alerts->states[index];
        state->error = is_undelivered ? receiver->error : receiver->local_error;
        const bool works_again = is_undelivered && receiver->works_again;
        if (works_again != state->works_again)
            alerts->send_at = now;
        state->works_again = works_again;
        if (is_undelivered)
            conditions[index] =
                arena_printf(arena,
                             "No replica could deliver to the receiver %.*s. The link lists the "
                             "incidents that are waiting or were missed, with the full error.",
                             STR_ARG(receiver->name));
        else
            conditions[index] = arena_printf(
                arena,
                "This replica cannot send to the receiver %.*s. A peer has delivered instead.",
                STR_ARG(receiver->name));
    }
}

/* Returns true if the absence of a condition from the inputs shows that the fault does not exist.
 */
static bool is_checked(const struct builtin_alerts *alerts, enum builtin_kind kind,
                       const struct builtin_inputs *inputs)
{
    switch (kind) {
    case BUILTIN_SAFE_MODE:
    case BUILTIN_CERTIFICATE_EXPIRING:
        return true;
    case BUILTIN_DELIVERY_DIFFERS:
        return inputs->delivery_agrees;
    case BUILTIN_METRICS_PROCESS_DOWN:
    case BUILTIN_RULE_GROUP_BEHIND:
    case BUILTIN_BLOCK_QUARANTINED:
    case BUILTIN_TSDB_AHEAD:
    case BUILTIN_DISK_NEARLY_FULL:
    case BUILTIN_CONFIG_INVALID:
    case BUILTIN_SAMPLE_COPY_FAILING:
        return !alerts->options.has_metrics ||
               (inputs->metrics_ready && !(inputs->metrics.undecided & 1u << kind));

    /* These report events, which can recur at any time. An unwritable disk stores no alert. */
    case BUILTIN_SENDER_FAILED:
    case BUILTIN_LOAD_SHEDDING:
    case BUILTIN_ALERTS_REJECTED:
    case BUILTIN_RECIPIENT_REJECTED:
    case BUILTIN_RECIPIENT_REJECTED_WARNING:
    case BUILTIN_STORAGE_NOT_WRITABLE:
    case BUILTIN_KINDS:
        break;
    }
    return false;
}

/* ---- States ---- */

/* Returns true if an alert in this phase is sent. */
static bool is_reported(enum phase phase)
{
    return phase == FIRING || phase == RESOLVED;
}

/* Resolves the UNCHECKED alerts whose conditions are now ruled out. Returns true if there were
 * any. */
static bool resolve_checked(struct builtin_alerts *alerts, mono_ms now, struct wire_time wall,
                            const struct builtin_inputs *inputs)
{
    bool has_resolved = false;
    for (enum builtin_kind kind = 0; kind < BUILTIN_KINDS; kind++) {
        struct state *state = &alerts->states[kind];
        if (state->phase != UNCHECKED || !is_checked(alerts, kind, inputs))
            continue;
        state->phase = RESOLVED;
        state->starts_at = state->resolved_at = wall;
        state->until = mono_add(now, RESOLVED_MS);
        has_resolved = true;
    }
    return has_resolved;
}

static void hold_until(struct state *state, mono_ms until)
{
    if (mono_before(state->until, until))
        state->until = until;
}

/* Advances one alert. `observed` describes the fault as the main process sees it, and
 * state->reported as the Prometheus component does. The condition holds if either is not empty.
 * Returns true if the alert started or resolved. */
static bool advance(struct builtin_alerts *alerts, size_t index, mono_ms now, struct wire_time wall,
                    struct str observed, struct arena *arena)
{
    struct state *state = &alerts->states[index];
    const enum phase before = state->phase;

    if (observed.n || state->reported.n) {
        if (before != FIRING) {
            state->phase = FIRING;
            state->starts_at = wall;
            state->until = mono_add(now, alerts->options.flush_delay_ms(
                                             alerts->options.arg, labels_at(alerts, index, arena)));
        }
        if (index < BUILTIN_KINDS)
            hold_until(state, mono_add(now, alerts->options.keep_firing_ms));
        if (definition_at(index)->resolves_at_once)
            state->until = now;

        buf_reset(&state->description);
        buf_str(&state->description, observed);
        if (observed.n && state->reported.n)
            buf_byte(&state->description, ' ');
        buf_str(&state->description, buf_view(&state->reported));
    } else if (is_reported(before) && !mono_before(now, state->until)) {
        state->phase = before == FIRING ? RESOLVED : INACTIVE;
        state->resolved_at = wall;
        state->until = mono_add(now, RESOLVED_MS);
    }
    return (before == FIRING) != (state->phase == FIRING);
}

static struct wire_time earlier(struct wire_time a, struct wire_time b)
{
    return wire_time_cmp(a, b) < 0 ? a : b;
}

static struct str summary_at(const struct builtin_alerts *alerts, size_t index, struct arena *arena)
{
    const struct state *state = &alerts->states[index];
    struct buf text = { 0 };
    if (index < BUILTIN_KINDS)
        buf_c(&text, definitions[index].summary);
    else
        buf_printf(&text, "Notifications to %.*s %s failing", STR_ARG(buf_view(&state->receiver)),
                   state->works_again ? "were" : "are");
    if (!state->is_cluster_wide)
        buf_printf(&text, " on %.*s", STR_ARG(alerts->options.replica));
    if (state->error.text[0])
        buf_printf(&text, " (%s)", state->error.text);
    if (state->works_again)
        buf_c(&text, ", but the last notification or test succeeded");
    buf_byte(&text, '.');
    return arena_str_take(arena, &text);
}

static struct alert_spec spec_of(const struct builtin_alerts *alerts, size_t index,
                                 struct wire_time wall, struct arena *arena)
{
    const struct definition *definition = definition_at(index);
    const struct state *state = &alerts->states[index];

    struct label *annotations = arena_alloc_array(arena, ANNOTATIONS, sizeof *annotations);
    size_t count = 0;
    annotations[count++] =
        (struct label){ STR("description"), arena_str(arena, buf_view(&state->description)) };
    if (!state->is_cluster_wide)
        annotations[count++] = (struct label){ STR("replica"), alerts->options.replica };
    annotations[count++] = (struct label){ STR("summary"), summary_at(alerts, index, arena) };

    struct alert_spec spec = {
        .labels = labels_at(alerts, index, arena),
        .annotations = { annotations, count },
        .generator_url = alerts->options.external_url,
        .updated_at = wall,
        .interval_ms = BUILTIN_RESEND_MS,
    };
    if (state->is_cluster_wide) {
        struct buf url = { 0 };
        buf_printf(&url, "%.*s/#/history?failed=true", STR_ARG(alerts->options.external_url));
        http_form_add(&url, "receiver", buf_view(&state->receiver));
        spec.generator_url = arena_str_take(arena, &url);
    } else if (index >= BUILTIN_KINDS) {
        spec.generator_url =
            arena_printf(arena, "%.*s/#/status", STR_ARG(alerts->options.external_url));
    } else if (alerts->options.has_query_page && definition->metric) {
        spec.generator_url =
            arena_printf(arena, "%.*s/graph?g0.expr=%s&g0.tab=1",
                         STR_ARG(alerts->options.external_url), definition->metric);
    }

    /* Only the previous process has described an alert that has not fired in this one. */
    if (state->description.n == 0)
        spec.annotations.n = 0;

    /* The wall clock may have been set back since the stored times were taken. */
    spec.ends_at = state->phase == FIRING ? wire_time_add_ms(wall, BUILTIN_LIFETIME_MS)
                                          : earlier(state->resolved_at, wall);
    spec.starts_at = earlier(state->starts_at, earlier(spec.ends_at, wall));
    return spec;
}

size_t builtin_alerts_evaluate(struct builtin_alerts *alerts, mono_ms now, struct wire_time wall,
                               const struct builtin_inputs *inputs, struct arena *arena,
                               struct alert_spec out[BUILTIN_ALERTS_MAX])
{
    alerts->differs_since =
        inputs->delivery_differs ? mono_min(alerts->differs_since, now) : MONO_NEVER;
    const struct builtin_conditions observed = main_process_conditions(alerts, now, inputs, arena);
    alerts->is_recovering =
        !inputs->metrics_ready && (alerts->is_recovering || inputs->failures > alerts->failures);
    alerts->failures = inputs->failures;
    alerts->alerts_rejected = inputs->alerts_rejected;

    struct str conditions[BUILTIN_ALERTS_MAX] = { 0 };
    for (enum builtin_kind kind = 0; kind < BUILTIN_KINDS; kind++) {
        struct buf *reported = &alerts->states[kind].reported;
        if (inputs->metrics_ready) {
            buf_reset(reported);
            buf_str(reported, utf8_prefix(inputs->metrics.text[kind], BUILTIN_TEXT_RUNES_MAX));
        }
        conditions[kind] = observed.text[kind];
    }
    add_receiver_conditions(alerts, now, &inputs->failing, arena, conditions);

    bool is_due = !mono_before(now, alerts->send_at);
    for (size_t i = 0; i < BUILTIN_ALERTS_MAX; i++)
        is_due |= advance(alerts, i, now, wall, conditions[i], arena);
    is_due |= resolve_checked(alerts, now, wall, inputs);
    if (!is_due)
        return 0;

    size_t n = 0;
    for (size_t i = 0; i < BUILTIN_ALERTS_MAX; i++)
        if (is_reported(alerts->states[i].phase))
            out[n++] = spec_of(alerts, i, wall, arena);
    alerts->send_at = mono_add(now, BUILTIN_RESEND_MS);
    return n;
}

void builtin_alerts_retry(struct builtin_alerts *alerts)
{
    alerts->send_at = (mono_ms){ 0 };
}
