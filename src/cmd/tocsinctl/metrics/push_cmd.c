/* The subcommand `push metrics`. It sends each file in the text format as one remote write request,
 * in protocol version 1.0 or 2.0. The field numbers are those of the remote write specifications.
 */
#include "cmd/tocsinctl/compat/promtool_int.h"

#include "base/backoff.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/wire/pb.h"
#include "base/wire/snappy.h"
#include "base/wire/varint.h"
#include "cmd/tocsinctl/metrics/exposition_int.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "remote/remote_config.h"

#include <math.h>
#include <poll.h>

struct push_flags {
    struct str_list labels, files;
    struct str message, write_path, server;
    int64_t wait_ns;
};

static const struct flag push_metrics_flags[] = {
    CTL_FLAG(STRS, struct push_flags, labels, "label", 0, "job=promtool",
             "Add this label to every series. Repeatable.", .placeholder = "NAME=VALUE"),
    CTL_FLAG(STR, struct push_flags, message, "protobuf_message", 0, "prometheus.WriteRequest",
             "Set to io.prometheus.write.v2.Request for remote write 2.0.", .placeholder = "NAME"),
    CTL_FLAG(STR, struct push_flags, write_path, "remote-write.path", 0, "/api/v1/write",
             "Path of the receiving endpoint.", .placeholder = "PATH"),
    CTL_FLAG(GO_DURATION, struct push_flags, wait_ns, "timeout", 0, "30s",
             "Give up when the receiver has not responded within this time."),
    HEADER_FLAG,
    HTTP_CONFIG,
};
static const struct command_arg push_metrics_args[] = {
    ARG(struct push_flags, server, "remote-write-url", /*repeated=*/false,
        "URL of the receiver, unless --url gives it."),
    ARG(struct push_flags, files, "metric-files", /*repeated=*/true,
        "Files in the text exposition format. Without one, standard input is sent.",
        .existing = true),
};

/* The retry limits, which are the same as promtool's. */
#define RETRIES_MAX 10
static const struct backoff retry_backoff = { .first_ms = 1000, .max_ms = 10000, .factor = 2 };

/* Protobuf field numbers, by message. */
enum {
    REQUEST_V1_SERIES = 1,
    REQUEST_V1_METADATA = 3,
    REQUEST_V2_SYMBOLS = 4,
    REQUEST_V2_SERIES = 5
};
enum { SERIES_LABELS = 1, SERIES_SAMPLES = 2, SERIES_V2_METADATA = 5 };
enum { SAMPLE_VALUE = 1, SAMPLE_TIMESTAMP = 2 };
enum { METADATA_TYPE = 1, METADATA_V1_NAME = 2, METADATA_V2_HELP = 3, METADATA_V1_HELP = 4 };

struct push {
    struct ctl *ctl;
    const struct push_flags *flags;
    struct labels extra; /* From --label. */
    bool v2;
    wall_ms now;
    struct buf message;
    struct map symbols; /* For version 2.0, maps each symbol to its index. */
    struct buf table;   /* For version 2.0, holds the encoded symbol table. */
};

/* Returns the index of text in the symbol table, and adds text if it is new. */
static uint32_t intern_symbol(struct push *push, struct str text)
{
    struct arena *arena = push->ctl->arena;
    uint32_t *known = map_get(&push->symbols, text);
    if (known)
        return *known;

    known = ARENA_NEW(arena, uint32_t);
    *known = u32_from_size(push->symbols.count);
    map_put(&push->symbols, arena_str(arena, text), known);
    pb_write_str(&push->table, REQUEST_V2_SYMBOLS, text);
    return *known;
}

/* Encodes a TimeSeries message with one sample. */
static void write_series(struct push *push, const struct exposition_family *family,
                         struct labels labels, double value, wall_ms t)
{
    size_t series = pb_begin(&push->message, push->v2 ? REQUEST_V2_SERIES : REQUEST_V1_SERIES);
    if (push->v2) {
        size_t refs = pb_begin(&push->message, SERIES_LABELS);
        for (size_t i = 0; i < labels.n; i++) {
            uvarint_write(&push->message, intern_symbol(push, labels.v[i].name));
            uvarint_write(&push->message, intern_symbol(push, labels.v[i].value));
        }
        pb_end(&push->message, refs);
    } else {
        labels_write_pb(&push->message, SERIES_LABELS, labels);
    }

    size_t sample = pb_begin(&push->message, SERIES_SAMPLES);
    pb_write_f64(&push->message, SAMPLE_VALUE, value);
    pb_write_i64(&push->message, SAMPLE_TIMESTAMP, t);
    pb_end(&push->message, sample);

    if (push->v2) {
        size_t metadata = pb_begin(&push->message, SERIES_V2_METADATA);
        pb_write_u64(&push->message, METADATA_TYPE, family->type);
        pb_write_u64(&push->message, METADATA_V2_HELP, intern_symbol(push, family->help));
        pb_end(&push->message, metadata);
    }
    pb_end(&push->message, series);
}

/* Builds the labels of one series. Labels from the input override those from --label, except that
 * the input's job label is renamed to exported_job. `bound` is the value of the le or quantile
 * label, or NaN for a series without one. */
static struct labels labels_of(struct push *push, const struct exposition_family *family,
                               const struct exposition_metric *metric, const char *suffix,
                               double bound)
{
    struct arena *arena = push->ctl->arena;
    struct label *pairs =
        arena_alloc_array(arena, push->extra.n + metric->labels.n + 2, sizeof *pairs);
    size_t n = 0;

    for (size_t i = 0; i < push->extra.n; i++)
        pairs[n++] = push->extra.v[i];
    for (size_t i = 0; i < metric->labels.n; i++) {
        struct label label = metric->labels.v[i];
        pairs[n++] =
            (struct label){ str_eq(label.name, STR("job")) ? STR("exported_job") : label.name,
                            label.value };
    }

    pairs[n++] = (struct label){ STR("__name__"),
                                 arena_printf(arena, "%.*s%s", STR_ARG(family->name), suffix) };
    if (!isnan(bound)) {
        char text[NUM_F64_MAX];
        pairs[n++] = (struct label){ exposition_bound_label(family),
                                     arena_str(arena, str_of(text, num_format_f64(text, bound))) };
    }
    return labels_normalize(pairs, n);
}

/* Encodes all series of a metric. Adds the +Inf bucket to a histogram that lacks it. */
static void write_metric(struct push *push, const struct exposition_family *family,
                         const struct exposition_metric *metric)
{
    wall_ms t = metric->t ? metric->t : push->now;
    bool compound = exposition_bound_label(family).n > 0,
         histogram = compound && family->type != EXPFMT_SUMMARY, lacks_infinite = histogram;
    for (const struct exposition_part *part = metric->parts; part; part = part->next) {
        lacks_infinite &= !(isinf(part->bound) && part->bound > 0);
        write_series(push, family,
                     labels_of(push, family, metric, histogram ? "_bucket" : "", part->bound),
                     part->value, t);
    }

    if (lacks_infinite)
        write_series(push, family, labels_of(push, family, metric, "_bucket", INFINITY),
                     metric->count, t);
    write_series(push, family, labels_of(push, family, metric, compound ? "_sum" : "", NAN),
                 metric->value, t);
    if (compound)
        write_series(push, family, labels_of(push, family, metric, "_count", NAN), metric->count,
                     t);
}

/* Parses the text and encodes its series and metadata. */
static bool build_request(struct push *push, struct str text, struct err *err)
{
    struct exposition_family *families;
    if (!exposition_parse(push->ctl->arena, text, &families, err))
        return false;

    if (push->v2)
        intern_symbol(push, STR_EMPTY); /* The first symbol must be the empty string. */

    for (const struct exposition_family *family = families; family; family = family->next) {
        for (const struct exposition_metric *metric = family->metrics; metric;
             metric = metric->next)
            write_metric(push, family, metric);
        if (push->v2)
            continue;
        size_t metadata = pb_begin(&push->message, REQUEST_V1_METADATA);
        pb_write_u64(&push->message, METADATA_TYPE, family->type);
        pb_write_str(&push->message, METADATA_V1_NAME, family->name);
        pb_write_str(&push->message, METADATA_V1_HELP, family->help);
        pb_end(&push->message, metadata);
    }
    return true;
}

/* Sends one exposition. Retries with exponential backoff after status 429 or 5xx. */
static bool send_exposition(struct push *push, struct str text, struct err *err)
{
    struct ctl *ctl = push->ctl;
    struct buf compressed = { 0 };
    struct ctl_response response;

    buf_reset(&push->message);
    buf_reset(&push->table);
    map_reset(&push->symbols);
    if (!build_request(push, text, err))
        return false;
    buf_str(&push->message, buf_view(&push->table));
    snappy_encode(buf_view(&push->message), &compressed);

    bool ok;
    for (unsigned retries = 0;; retries++) {
        ok = ctl_http(ctl, "POST", push->flags->server, push->flags->write_path,
                      buf_view(&compressed),
                      push->v2 ? STR("application/x-protobuf;proto=" REMOTE_WRITE_V2)
                               : STR("application/x-protobuf"),
                      &response);
        if (!ok || (response.status / 100 != 5 && response.status != 429) || retries == RETRIES_MAX)
            break;
        (void)poll(NULL, 0, (int)backoff_delay_ms(&retry_backoff, retries, /*rng=*/NULL));
    }
    buf_deinit(&compressed);

    if (!ok)
        return err_copy(err, &ctl->err);
    return response.status / 100 == 2 ||
           err_set(err, ERR_UNAVAILABLE, "server returned HTTP status %d: %.*s", response.status,
                   STR_ARG(str_trim(response.body)));
}

static bool push_file(struct push *push, struct str path)
{
    struct ctl *ctl = push->ctl;
    struct str text;
    struct err err = { 0 };
    bool standard_input = str_eq(path, STR("-"));
    bool ok = ctl_read_file(ctl, path, &text, &err);

    if (ok && standard_input)
        buf_c(&ctl->out, "Parsing standard input\n");
    else if (ok)
        buf_printf(&ctl->out, "Parsing metrics file %.*s\n", STR_ARG(path));

    ok = ok && send_exposition(push, text, &err);
    if (!ok)
        promtool_eprintf(ctl, "  FAILED: %s\n", err.text);
    else if (standard_input)
        buf_c(&ctl->out, "  SUCCESS: metrics pushed to remote write.\n");
    else
        buf_printf(&ctl->out, "  SUCCESS: metrics file %.*s pushed to remote write.\n",
                   STR_ARG(path));
    return ok;
}

static void add_header(struct ctl *ctl, const char *text)
{
    struct str *headers = arena_alloc_array(ctl->arena, ctl->flags.headers.n + 1, sizeof *headers);
    for (size_t i = 0; i < ctl->flags.headers.n; i++)
        headers[i] = ctl->flags.headers.v[i];
    headers[ctl->flags.headers.n] = str_c(text);
    ctl->flags.headers = (struct str_list){ headers, ctl->flags.headers.n + 1 };
}

/* Resolves the receiver. If --url names it, the first argument may be a file instead of a URL. */
static bool read_receiver(struct ctl *ctl, struct push_flags *flags)
{
    struct str first = flags->server;
    if (ctl->flags.urls.n && first.n && !str_contains(first, STR("://")) &&
        fs_exists(fs_posix(), first)) {
        struct str *files = arena_alloc_array(ctl->arena, flags->files.n + 1, sizeof *files);
        files[0] = first;
        for (size_t i = 0; i < flags->files.n; i++)
            files[i + 1] = flags->files.v[i];
        flags->files = (struct str_list){ files, flags->files.n + 1 };
        flags->server = STR_EMPTY;
    }
    return ctl_default_server(ctl, &flags->server, /*fallback=*/NULL,
                              "required argument 'remote-write-url' not provided");
}

static int run_push_metrics(struct ctl *ctl)
{
    struct push_flags *flags = ctl->command_flags;
    static const struct str standard_input = STR_INIT("-");
    if (!read_receiver(ctl, flags))
        return ctl_fail(ctl);

    struct push push = { .ctl = ctl,
                         .flags = flags,
                         .v2 = str_eq(flags->message, STR(REMOTE_WRITE_V2)),
                         .now = clock_wall_ms() };
    struct str_list files = flags->files.n ? flags->files : (struct str_list){ &standard_input, 1 };
    bool ok = true;

    if (!push.v2 && !str_eq(flags->message, STR(REMOTE_WRITE_V1))) {
        promtool_eprintf(ctl,
                         "  FAILED: invalid protobuf message \"%.*s\", must be " REMOTE_WRITE_V1
                         " or " REMOTE_WRITE_V2 "\n",
                         STR_ARG(flags->message));
        return 1;
    }

    if (!ctl_split_pairs(ctl, flags->labels, &push.extra))
        return ctl_fail(ctl);
    add_header(ctl, "Content-Encoding=snappy");
    add_header(ctl, push.v2 ? "X-Prometheus-Remote-Write-Version=2.0.0"
                            : "X-Prometheus-Remote-Write-Version=0.1.0");
    ctl->flags.timeout_ns = flags->wait_ns;

    for (size_t i = 0; i < files.n; i++)
        ok &= push_file(&push, files.v[i]);

    map_deinit(&push.symbols);
    buf_deinit(&push.message);
    buf_deinit(&push.table);
    ctl->err = (struct err){ 0 }; /* push_file() has already printed the errors. */
    return ok ? 0 : 1;
}

static const struct command push_metrics_command = {
    .name = "metrics",
    .run = run_push_metrics,
    .values_bytes = sizeof(struct push_flags),
    FLAGS(push_metrics_flags),
    ARGS(push_metrics_args),
    .help = "Send samples from files by remote write.\n\n"
            "Use it to check that a receiver accepts writes.",
    .examples = "% push metrics --label=job=trial --url=http://localhost:9090 exposition.txt",
};

const struct command push_command = {
    .name = "push",
    COMMANDS(&push_metrics_command),
    .help = "Send samples to a remote write receiver.",
    .examples = "% push metrics --url=http://localhost:9090 exposition.txt",
};
