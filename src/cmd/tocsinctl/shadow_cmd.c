/* The subcommand `shadow report`, which prints the response of GET /api/v2/tocsin/shadow. */
#include "cmd/tocsinctl/ctl.h"

#include "base/minmax.h"
#include "io/os/clock_io.h"

enum { EXIT_MATCH = 0, EXIT_DIFFERENT = 1, EXIT_UNKNOWN = 2 };

static const struct verdict {
    const char *name, *title;
    bool is_difference;
} verdicts[] = {
    { "matching", "Matching", false },
    { "missing", "Missing in the shadow", true },
    { "extra", "Extra in the shadow", true },
    { "error", "Rendering errors", true },
    { "duplicate", "Duplicates by production", false },
    { "timing", "Timer phase", false },
    { "improvement", "Documented improvements", false },
    { "unobserved", "Not observed", false },
};

static void print_time(struct ctl *ctl, const char *prefix, const json_t *object, const char *key)
{
    struct go_time at;
    buf_c(&ctl->out, prefix);
    if (js_str(object, key).n > 0 && ctl_json_time(object, key, &at, &(struct err){ 0 }))
        ctl_write_date(ctl, &ctl->out, &at);
    else
        buf_c(&ctl->out, "never");
}

/* Prints the prefix and a member, unless that is empty. */
static void print_text(struct ctl *ctl, const char *prefix, const json_t *object, const char *key)
{
    const struct str text = ctl_one_line(ctl->arena, js_str(object, key));
    if (text.n > 0)
        buf_printf(&ctl->out, "%s%.*s", prefix, STR_ARG(text));
}

static void print_summary(struct ctl *ctl, const json_t *report)
{
    const double mib = 1 << 20;
    const json_t *resources = js_at(report, "resources");
    print_time(ctl, "Since:      ", report, "since");
    print_time(ctl, "\nLast poll:  ", report, "lastPollAt");
    buf_printf(&ctl->out,
               "\nCPU:        %.1f s in %.0f s\nMemory:     %.1f MiB, at most %.1f MiB\n\n",
               json_number_value(js_at(resources, "cpuSeconds")),
               json_number_value(js_at(resources, "runningSeconds")),
               (double)js_i64(resources, "memoryBytes") / mib,
               (double)js_i64(resources, "memoryPeakBytes") / mib);

    for (size_t i = 0; i < ARRAY_LEN(verdicts); i++)
        buf_printf(&ctl->out, "%-26s%lld\n", verdicts[i].title,
                   (long long)js_i64(js_at(report, "counts"), verdicts[i].name));
    buf_printf(&ctl->out, "%-26s%lld\n", "Pending", (long long)js_i64(report, "pending"));
}

/* Prints the heading of a list with `total` items, and returns the first index within --limit. */
static size_t begin_list(struct ctl *ctl, const char *title, const json_t *list, int64_t total)
{
    const size_t shown = min_size(json_array_size(list), (size_t)max_i64(ctl->flags.limit, 0));
    if (shown > 0 && (int64_t)shown < total)
        buf_printf(&ctl->out, "\n%s (the latest %zu of %lld):\n", title, shown, (long long)total);
    else if (shown > 0)
        buf_printf(&ctl->out, "\n%s:\n", title);
    return json_array_size(list) - shown;
}

static void print_findings(struct ctl *ctl, const json_t *report, const struct verdict *verdict)
{
    const json_t *list = js_at(js_at(report, "findings"), verdict->name);
    const int64_t total = js_i64(js_at(report, "counts"), verdict->name);
    for (size_t i = begin_list(ctl, verdict->title, list, total); i < json_array_size(list); i++) {
        const json_t *finding = json_array_get(list, i);
        print_time(ctl, "  ", finding, "at");
        print_text(ctl, "  ", finding, "receiver");
        print_text(ctl, "/", finding, "integration");
        print_text(ctl, "  ", finding, "groupKey");
        print_text(ctl, "\n    Alert:  ", finding, "alert");
        print_text(ctl, "\n    Reason: ", finding, "reason");
        buf_byte(&ctl->out, '\n');
    }
}

static void print_gaps(struct ctl *ctl, const json_t *gaps)
{
    const size_t count = json_array_size(gaps);
    for (size_t i = begin_list(ctl, "Periods that were not observed", gaps, (int64_t)count);
         i < count; i++) {
        const json_t *gap = json_array_get(gaps, i);
        print_time(ctl, "  ", gap, "from");
        print_time(ctl, " to ", gap, "to");
        print_text(ctl, "  ", gap, "reason");
        buf_byte(&ctl->out, '\n');
    }
}

static void print_report(struct ctl *ctl, const json_t *report, int code)
{
    static const char *const conclusions[] = {
        [EXIT_MATCH] = "No differences were found.",
        [EXIT_DIFFERENT] = "The shadow differs from production.",
        [EXIT_UNKNOWN] = "Nothing could be compared yet.",
    };
    print_summary(ctl, report);
    for (size_t i = 0; i < ARRAY_LEN(verdicts); i++)
        if (verdicts[i].is_difference || str_eq(ctl->flags.output, STR("extended")))
            print_findings(ctl, report, &verdicts[i]);
    print_gaps(ctl, js_at(report, "gaps"));
    buf_printf(&ctl->out, "\n%s\n", conclusions[code]);
}

int ctl_shadow_report(struct ctl *ctl)
{
    const wall_ms since = clock_wall_ms() - ctl->flags.within_ns / CTL_NS_PER_MS;
    const struct str path =
        arena_printf(ctl->arena, "/tocsin/shadow?since=%lld", (long long)(since / 1000));
    struct str body;
    if (!ctl_api_ok(ctl, "GET", path, /*body=*/STR_EMPTY, "/tocsin/shadow", "getShadow", &body))
        return EXIT_UNKNOWN;
    json_t *report = ctl_json_parse(body, &ctl->err);
    if (!report)
        return EXIT_UNKNOWN;

    int code = EXIT_UNKNOWN;
    if (str_eq(js_str(report, "result"), STR("match")))
        code = EXIT_MATCH;
    else if (str_eq(js_str(report, "result"), STR("different")))
        code = EXIT_DIFFERENT;

    if (str_eq(ctl->flags.output, STR("json")))
        buf_str(&ctl->out, body);
    else
        print_report(ctl, report, code);
    json_decref(report);
    return code;
}
