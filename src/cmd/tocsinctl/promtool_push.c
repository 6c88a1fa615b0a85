/* The subcommand `push metrics`. It sends each file in the text format as one remote write request,
 * in protocol version 1.0 or 2.0. The field numbers are those of the remote write specifications.
 */
#include "cmd/tocsinctl/promtool_int.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/wire/pb.h"
#include "base/wire/snappy.h"
#include "base/wire/varint.h"
#include "cmd/tocsinctl/promtool_exposition_int.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "longterm/remote/remote_config.h"

#include <math.h>
#include <poll.h>

/* The retry limits, which are the same as promtool's. */
enum { RETRIES_MAX = 10, PAUSE_MS_MAX = 10000 };

struct push {
    struct ctl *ctl;
    struct labels extra;
    bool v2;
    wall_ms now;
    struct buf message;
    struct map symbols; /* For version 2.0, maps each symbol to its index. */
    struct buf table;   /* For version 2.0, holds the encoded symbol table. */
};

/* Returns the index of s in the symbol table, and adds s if it is new. */
static uint32_t symbol(struct push *p, struct str s)
{
    struct arena *a = p->ctl->arena;
    uint32_t *known = map_get(&p->symbols, s);
    if (known)
        return *known;

    known = ARENA_NEW(a, uint32_t);
    *known = u32_from_size(p->symbols.count);
    map_put(&p->symbols, arena_str(a, s), known);
    pb_write_str(&p->table, 4, s);
    return *known;
}

/* Encodes a TimeSeries message with one sample. */
static void write_series(struct push *p, const struct exposition_family *f, struct labels ls,
                         double v, wall_ms t)
{
    size_t series = pb_begin(&p->message, p->v2 ? 5 : 1);
    if (p->v2) {
        size_t refs = pb_begin(&p->message, 1);
        for (size_t i = 0; i < ls.n; i++) {
            uvarint_write(&p->message, symbol(p, ls.v[i].name));
            uvarint_write(&p->message, symbol(p, ls.v[i].value));
        }
        pb_end(&p->message, refs);
    } else {
        labels_write_pb(&p->message, 1, ls);
    }

    size_t sample = pb_begin(&p->message, 2);
    pb_write_f64(&p->message, 1, v);
    pb_write_i64(&p->message, 2, t);
    pb_end(&p->message, sample);

    if (p->v2) {
        size_t metadata = pb_begin(&p->message, 5);
        pb_write_u64(&p->message, 1, f->type);
        pb_write_u64(&p->message, 3, symbol(p, f->help));
        pb_end(&p->message, metadata);
    }
    pb_end(&p->message, series);
}

/* Builds the labels of one series. Labels from the input override those from --label, except that
 * the input's job label is renamed to exported_job. */
static struct labels labels_of(struct push *p, const struct exposition_family *f,
                               const struct exposition_metric *m, const char *suffix, double bound)
{
    struct arena *a = p->ctl->arena;
    struct label *v = arena_alloc_array(a, p->extra.n + m->labels.n + 2, sizeof *v);
    size_t n = 0;

    for (size_t i = 0; i < p->extra.n; i++)
        v[n++] = p->extra.v[i];
    for (size_t i = 0; i < m->labels.n; i++) {
        struct label l = m->labels.v[i];
        v[n++] =
            (struct label){ str_eq(l.name, STR("job")) ? STR("exported_job") : l.name, l.value };
    }

    v[n++] = (struct label){ STR("__name__"), arena_printf(a, "%.*s%s", STR_ARG(f->name), suffix) };
    if (!isnan(bound)) {
        char text[NUM_F64_MAX];
        v[n++] = (struct label){ exposition_bound_label(f),
                                 arena_str(a, str_of(text, num_format_f64(text, bound))) };
    }
    return labels_normalize(v, n);
}

/* Encodes all series of a metric. Adds the +Inf bucket to a histogram that lacks it. */
static void write_metric(struct push *p, const struct exposition_family *f,
                         const struct exposition_metric *m)
{
    wall_ms t = m->t ? m->t : p->now;
    bool compound = exposition_bound_label(f).n > 0,
         histogram = compound && f->type != EXPFMT_SUMMARY, lacks_infinite = histogram;
    for (const struct exposition_part *part = m->parts; part; part = part->next) {
        lacks_infinite &= !(isinf(part->bound) && part->bound > 0);
        write_series(p, f, labels_of(p, f, m, histogram ? "_bucket" : "", part->bound), part->value,
                     t);
    }

    if (lacks_infinite)
        write_series(p, f, labels_of(p, f, m, "_bucket", INFINITY), m->count, t);
    write_series(p, f, labels_of(p, f, m, compound ? "_sum" : "", NAN), m->value, t);
    if (compound)
        write_series(p, f, labels_of(p, f, m, "_count", NAN), m->count, t);
}

/* Parses the text and encodes its series and metadata. */
static bool build_request(struct push *p, struct str text, struct err *err)
{
    struct exposition_family *families;
    if (!exposition_parse(p->ctl->arena, text, &families, err))
        return false;

    if (p->v2)
        symbol(p, STR_EMPTY); /* The first symbol must be the empty string. */

    for (const struct exposition_family *f = families; f; f = f->next) {
        for (const struct exposition_metric *m = f->metrics; m; m = m->next)
            write_metric(p, f, m);
        if (p->v2)
            continue;
        size_t metadata = pb_begin(&p->message, 3);
        pb_write_u64(&p->message, 1, f->type);
        pb_write_str(&p->message, 2, f->name);
        pb_write_str(&p->message, 4, f->help);
        pb_end(&p->message, metadata);
    }
    return true;
}

/* Sends one exposition. Retries with exponential backoff after status 429 or 5xx. */
static bool send_exposition(struct push *p, struct str text, struct err *err)
{
    struct ctl *c = p->ctl;
    struct buf compressed = { 0 };
    struct ctl_response response;

    p->message.n = p->table.n = 0;
    map_reset(&p->symbols);
    if (!build_request(p, text, err))
        return false;
    buf_str(&p->message, buf_view(&p->table));
    snappy_encode(buf_view(&p->message), &compressed);

    bool ok;
    for (int retries = 0;; retries++) {
        ok = ctl_http(c, "POST", c->f.p.server, c->f.p.write_path, buf_view(&compressed),
                      p->v2 ? STR("application/x-protobuf;proto=" REMOTE_WRITE_V2)
                            : STR("application/x-protobuf"),
                      &response);
        if (!ok || (response.status / 100 != 5 && response.status != 429) || retries == RETRIES_MAX)
            break;
        (void)poll(NULL, 0, 1000 << retries < PAUSE_MS_MAX ? 1000 << retries : PAUSE_MS_MAX);
    }
    buf_deinit(&compressed);

    if (!ok)
        return err_copy(err, &c->err);
    return response.status / 100 == 2 ||
           err_set(err, ERR_UNAVAILABLE, "server returned HTTP status %d: %.*s", response.status,
                   STR_ARG(str_trim(response.body)));
}

static bool push_file(struct push *p, struct str path)
{
    struct ctl *c = p->ctl;
    struct str text;
    struct err err = { 0 };
    bool standard_input = str_eq(path, STR("-"));
    bool ok = ctl_read_file(c, path, &text, &err);

    if (ok && standard_input)
        buf_c(&c->out, "Parsing standard input\n");
    else if (ok)
        buf_printf(&c->out, "Parsing metrics file %.*s\n", STR_ARG(path));

    ok = ok && send_exposition(p, text, &err);
    if (!ok)
        promtool_eprintf(c, "  FAILED: %s\n", err.text);
    else if (standard_input)
        buf_c(&c->out, "  SUCCESS: metrics pushed to remote write.\n");
    else
        buf_printf(&c->out, "  SUCCESS: metrics file %.*s pushed to remote write.\n",
                   STR_ARG(path));
    return ok;
}

static void add_header(struct ctl *c, const char *text)
{
    struct str *v = arena_alloc_array(c->arena, c->f.headers.n + 1, sizeof *v);
    for (size_t i = 0; i < c->f.headers.n; i++)
        v[i] = c->f.headers.v[i];
    v[c->f.headers.n] = str_c(text);
    c->f.headers = (struct str_list){ v, c->f.headers.n + 1 };
}

/* Resolves the receiver. If --url names it, the first argument may be a file instead of a URL. */
static bool read_receiver(struct ctl *c)
{
    struct str first = c->f.p.server;
    if (c->f.urls.n && first.n && !str_contains(first, STR("://")) &&
        fs_exists(fs_posix(), first)) {
        struct str *v = arena_alloc_array(c->arena, c->f.files.n + 1, sizeof *v);
        v[0] = first;
        for (size_t i = 0; i < c->f.files.n; i++)
            v[i + 1] = c->f.files.v[i];
        c->f.files = (struct str_list){ v, c->f.files.n + 1 };
        c->f.p.server = STR_EMPTY;
    }
    return ctl_default_server(c, &c->f.p.server, NULL,
                              "required argument 'remote-write-url' not provided");
}

int promtool_push_metrics(struct ctl *c)
{
    static const struct str standard_input = STR_INIT("-");
    if (!read_receiver(c))
        return ctl_fail(c);

    struct push p = { .ctl = c,
                      .v2 = str_eq(c->f.p.message, STR(REMOTE_WRITE_V2)),
                      .now = clock_wall_ms() };
    struct str_list files = c->f.files.n ? c->f.files : (struct str_list){ &standard_input, 1 };
    bool ok = true;

    if (!p.v2 && !str_eq(c->f.p.message, STR(REMOTE_WRITE_V1))) {
        promtool_eprintf(c,
                         "  FAILED: invalid protobuf message \"%.*s\", must be " REMOTE_WRITE_V1
                         " or " REMOTE_WRITE_V2 "\n",
                         STR_ARG(c->f.p.message));
        return 1;
    }

    if (!ctl_split_pairs(c, c->f.labels, &p.extra))
        return ctl_fail(c);
    add_header(c, "Content-Encoding=snappy");
    add_header(c, p.v2 ? "X-Prometheus-Remote-Write-Version=2.0.0"
                       : "X-Prometheus-Remote-Write-Version=0.1.0");
    c->f.timeout_ns = c->f.p.wait_ns;

    for (size_t i = 0; i < files.n; i++)
        ok &= push_file(&p, files.v[i]);

    map_deinit(&p.symbols);
    buf_deinit(&p.message);
    buf_deinit(&p.table);
    c->err = (struct err){ 0 };
    return ok ? 0 : 1;
}
