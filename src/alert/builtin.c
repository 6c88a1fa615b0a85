/* The decisions behind builtin.h. An evaluation turns the inputs into one condition for each kind
 * of alert, and then advances the state of each alert:
 *
 *    INACTIVE --condition--> FIRING --no condition, and past firing_until--> RESOLVED
 *        ^                     ^------------------condition---------------------'|
 *        '--------------------------------after RESOLVED_MS----------------------'
 *
 * A resolved alert is sent for a while, as that of a rule is, in case a message is lost. */
#include "alert/builtin.h"

#include "base/mem.h"
#include "base/utf8.h"

enum { RESOLVED_MS = 60 * 1000 };

/* The limit for the annotations and the generator URL of an alert that is exempt from limits. */
enum { EXEMPT_TEXT_BYTES_MAX = 8192, ANNOTATIONS = 3, LABELS = 2 };

static const struct definition {
    const char *name, *severity;
    const char *summary; /* It is followed by the name of the replica. */
    const char *metric;  /* The series that shows the fault. */
    bool resolves_at_once;
} definitions[BUILTIN_KINDS] = {
    [BUILTIN_METRICS_PROCESS_DOWN] = { "TocsinMetricsProcessDown", "critical",
                                       "Scraping and rule evaluation were interrupted",
                                       "tocsin_metrics_process_failures_total" },
    [BUILTIN_RULE_FILE_SKIPPED] = { "TocsinRuleFileSkipped", "critical",
                                    "An invalid rule file was skipped",
                                    "tocsin_rule_files_skipped" },
    [BUILTIN_BLOCK_QUARANTINED] = { "TocsinBlockQuarantined", "warning",
                                    "A corrupt TSDB block was quarantined",
                                    "tocsin_tsdb_blocks_quarantined" },
    [BUILTIN_LOAD_SHEDDING] = { "TocsinLoadShedding", "critical",
                                "Metrics are being rejected for lack of memory",
                                "tocsin_load_shedding" },
    [BUILTIN_ALERTS_REJECTED] = { "TocsinAlertsRejected", "critical",
                                  "Alerts are being rejected for lack of memory",
                                  "tocsin_alerts_rejected_total" },
    [BUILTIN_DISK_NEARLY_FULL] = { "TocsinDiskNearlyFull", "warning", "A data disk is nearly full",
                                   "tocsin_storage_available_bytes" },
    [BUILTIN_CONFIG_INVALID] = { "TocsinConfigInvalid", "critical",
                                 "A component could not load its configuration",
                                 "tocsin_config_load_successful", .resolves_at_once = true },
};

enum phase { INACTIVE, FIRING, RESOLVED };

struct state {
    enum phase phase;
    mono_ms until; /* The earliest end of the phase. */
    struct wire_time starts_at, resolved_at;
    struct buf description;
    struct buf reported; /* The last known condition of the Prometheus component. */
};

struct builtin_alerts {
    struct builtin_options o;
    struct state states[BUILTIN_KINDS];
    uint64_t failures, alerts_rejected; /* The counts at the previous evaluation. */
    bool is_recovering; /* The metrics process has not been ready since its last failure. */
    mono_ms send_at;
};

struct builtin_alerts *builtin_alerts_new(const struct builtin_options *options)
{
    struct builtin_alerts *b = MEM_NEW(struct builtin_alerts);
    b->o = *options;
    return b;
}

void builtin_alerts_free(struct builtin_alerts *b)
{
    for (size_t i = 0; i < BUILTIN_KINDS; i++) {
        buf_deinit(&b->states[i].description);
        buf_deinit(&b->states[i].reported);
    }
    mem_free(b);
}

/* ---- Labels ---- */

static struct labels labels_of(enum builtin_kind kind, struct label v[LABELS])
{
    v[0] = (struct label){ STR("alertname"), str_c(definitions[kind].name) };
    v[1] = (struct label){ STR("severity"), str_c(definitions[kind].severity) };
    return (struct labels){ v, LABELS };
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

static struct str describe_metrics_process(const struct builtin_alerts *b,
                                           const struct builtin_inputs *in, struct arena *a)
{
    /* The count also reveals a process that failed and was restarted between two evaluations. A
     * process stops being ready shortly before its failure is known and counted. */
    if (in->failures > b->failures || (b->is_recovering && !in->metrics_ready))
        return arena_printf(a,
                            "The metrics process failed (%.*s). Failures since the server "
                            "started: %llu.",
                            STR_ARG(utf8_prefix(in->last_failure, BUILTIN_TEXT_RUNES_MAX)),
                            (unsigned long long)in->failures);
    if (in->unready_ms >= BUILTIN_STARTUP_MS_MAX)
        return arena_printf(a, "The metrics process has not finished starting after %lld minutes.",
                            (long long)in->unready_ms / 60000);
    return STR_EMPTY;
}

/* Returns the conditions that the main process observes itself. */
static struct builtin_conditions own_conditions(const struct builtin_alerts *b,
                                                const struct builtin_inputs *in, struct arena *a)
{
    struct builtin_conditions c = { 0 };
    c.text[BUILTIN_METRICS_PROCESS_DOWN] = describe_metrics_process(b, in, a);
    c.text[BUILTIN_CONFIG_INVALID] = in->config_error;
    if (in->alerts_rejected > b->alerts_rejected)
        c.text[BUILTIN_ALERTS_REJECTED] =
            arena_printf(a,
                         "The memory has no room for more alerts. Alerts rejected since the "
                         "server started: %llu.",
                         (unsigned long long)in->alerts_rejected);
    if (in->storage_nearly_full)
        c.text[BUILTIN_DISK_NEARLY_FULL] = STR("The file system of --storage.path is nearly full.");
    return c;
}

/* ---- States ---- */

static void hold_until(struct state *s, mono_ms until)
{
    if (mono_before(s->until, until))
        s->until = until;
}

/* Advances one alert. Returns true if it started or resolved. */
static bool advance(struct builtin_alerts *b, enum builtin_kind kind, mono_ms now,
                    struct wire_time wall, struct str own)
{
    struct state *s = &b->states[kind];
    const enum phase before = s->phase;

    if (own.n || s->reported.n) {
        if (before != FIRING) {
            struct label v[LABELS];
            s->phase = FIRING;
            s->starts_at = wall;
            s->until = mono_add(now, b->o.flush_delay_ms(b->o.arg, labels_of(kind, v)));
        }
        hold_until(s, mono_add(now, b->o.keep_firing_ms));
        if (definitions[kind].resolves_at_once)
            s->until = now;

        buf_reset(&s->description);
        buf_str(&s->description, own);
        if (own.n && s->reported.n)
            buf_byte(&s->description, ' ');
        buf_str(&s->description, buf_view(&s->reported));
    } else if (before != INACTIVE && !mono_before(now, s->until)) {
        s->phase = before == FIRING ? RESOLVED : INACTIVE;
        s->resolved_at = wall;
        s->until = mono_add(now, RESOLVED_MS);
    }
    return (before == FIRING) != (s->phase == FIRING);
}

static struct wire_time earlier(struct wire_time a, struct wire_time b)
{
    return wire_time_cmp(a, b) < 0 ? a : b;
}

static struct alert_spec spec_of(const struct builtin_alerts *b, enum builtin_kind kind,
                                 struct wire_time wall, struct arena *a)
{
    const struct definition *d = &definitions[kind];
    const struct state *s = &b->states[kind];

    struct label *annotations = arena_alloc_array(a, ANNOTATIONS, sizeof *annotations);
    annotations[0] = (struct label){ STR("description"), arena_str(a, buf_view(&s->description)) };
    annotations[1] = (struct label){ STR("replica"), b->o.replica };
    annotations[2] = (struct label){ STR("summary"), arena_printf(a, "%s on %.*s.", d->summary,
                                                                  STR_ARG(b->o.replica)) };

    struct alert_spec spec = {
        .labels = labels_of(kind, arena_alloc_array(a, LABELS, sizeof(struct label))),
        .annotations = { annotations, ANNOTATIONS },
        .generator_url = b->o.external_url,
        .updated_at = wall,
        .interval_ms = BUILTIN_RESEND_MS,
    };
    if (b->o.has_query_page)
        spec.generator_url = arena_printf(a, "%.*s/graph?g0.expr=%s&g0.tab=1",
                                          STR_ARG(b->o.external_url), d->metric);

    /* The wall clock may have been set back since the stored times were taken. */
    spec.ends_at = s->phase == FIRING ? wire_time_add_ms(wall, BUILTIN_LIFETIME_MS)
                                      : earlier(s->resolved_at, wall);
    spec.starts_at = earlier(s->starts_at, earlier(spec.ends_at, wall));
    return spec;
}

size_t builtin_alerts_evaluate(struct builtin_alerts *b, mono_ms now, struct wire_time wall,
                               const struct builtin_inputs *inputs, struct arena *arena,
                               struct alert_spec out[BUILTIN_KINDS])
{
    const struct builtin_conditions own = own_conditions(b, inputs, arena);
    b->is_recovering =
        !inputs->metrics_ready && (b->is_recovering || inputs->failures > b->failures);
    b->failures = inputs->failures;
    b->alerts_rejected = inputs->alerts_rejected;

    bool is_due = !mono_before(now, b->send_at);
    for (enum builtin_kind kind = 0; kind < BUILTIN_KINDS; kind++) {
        struct buf *reported = &b->states[kind].reported;
        if (inputs->metrics_ready) {
            buf_reset(reported);
            buf_str(reported, utf8_prefix(inputs->metrics.text[kind], BUILTIN_TEXT_RUNES_MAX));
        }
        is_due |= advance(b, kind, now, wall, own.text[kind]);
    }
    if (!is_due)
        return 0;

    size_t n = 0;
    for (enum builtin_kind kind = 0; kind < BUILTIN_KINDS; kind++)
        if (b->states[kind].phase != INACTIVE)
            out[n++] = spec_of(b, kind, wall, arena);
    b->send_at = mono_add(now, BUILTIN_RESEND_MS);
    return n;
}

void builtin_alerts_retry(struct builtin_alerts *b)
{
    b->send_at = (mono_ms){ 0 };
}
