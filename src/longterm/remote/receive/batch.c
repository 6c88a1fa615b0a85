/* Appends received data and chooses the response status. Invalid data gets 400, because a sender
 * would otherwise retry it forever. Temporary errors get 5xx, and nothing is stored. The exception
 * is a request that finds the disk full: it stays in memory and is written before its retry is
 * processed. */
#include "longterm/remote/receive/batch_int.h"

#include "base/utf8.h"
#include "model/storage/start.h"

#include <stdarg.h>

/* The same limit as in Prometheus. */
#define FUTURE_MS          (10 * 60 * 1000)
#define PROBLEMS_BYTES_MAX 16384

static bool is_on_disk(const struct receiver_options *o, struct err *err)
{
    return !o->is_on_disk || o->is_on_disk(o->disk_arg, err);
}

static size_t expanded_bytes_max(const struct receiver_options *o)
{
    return o->memory_max_bytes && o->memory_max_bytes < REMOTE_EXPANDED_BYTES_MAX
               ? o->memory_max_bytes
               : REMOTE_EXPANDED_BYTES_MAX;
}

bool in_batch_begin(struct in_batch *in, const struct receiver_options *o, wall_ms now,
                    bool partial, struct arena *a, struct write_response *out)
{
    struct err err = { 0 };
    *in = (struct in_batch){
        .o = o, .latest = now + FUTURE_MS, .partial = partial, .room = expanded_bytes_max(o)
    };
    *out = (struct write_response){ 0 };

    if (!is_on_disk(o, &err) || !storage_appender(o->storage, NULL, &in->appender, &err)) {
        out->status = err.code == ERR_UNAVAILABLE ? 503 : 500;
        out->text = arena_str(a, err_text(&err));
        return false;
    }
    arena_init(&in->scratch, ARENA_NO_LIMIT);
    return true;
}

void in_batch_end(struct in_batch *in, struct arena *a, struct write_response *out)
{
    struct err err = { 0 };
    bool keep = in->status == 0 || (in->partial && in->status < 500);
    in->committed = keep && append_commit(in->appender, &err);
    if (!keep)
        append_rollback(in->appender);
    else if (!in->committed || !is_on_disk(in->o, &err))
        (void)in_batch_problem(in, 500, "%s", err.text);

    out->status = in->status ? in->status : 204;
    for (size_t i = 0; i < WRITE_KINDS && keep && err.code == ERR_NONE; i++)
        out->written[i] = in->written[i];
    out->text = arena_str(a, buf_view(&in->problems));

    buf_deinit(&in->problems);
    buf_deinit(&in->shown);
    arena_deinit(&in->scratch);
}

bool in_batch_problem(struct in_batch *in, int status, const char *fmt, ...)
{
    va_list ap;
    if (!in_batch_spend(in, status < 500 ? COST_PROBLEM : 0))
        return false;
    if (status > in->status)
        in->status = status;

    if (in->problems.n < PROBLEMS_BYTES_MAX) {
        if (in->problems.n)
            buf_byte(&in->problems, '\n');
        va_start(ap, fmt);
        buf_vprintf(&in->problems, fmt, ap);
        va_end(ap);
        if (in->problems.n >= PROBLEMS_BYTES_MAX) {
            in->problems.n = PROBLEMS_BYTES_MAX;
            buf_c(&in->problems, "\n...");
        }
    }
    return in->partial && in->status < 500;
}

struct str in_batch_format_labels(struct in_batch *in, struct labels ls)
{
    buf_reset(&in->shown);
    if (in->problems.n < PROBLEMS_BYTES_MAX)
        labels_write_prometheus(&in->shown, ls);
    return buf_view(&in->shown);
}

bool in_batch_rejected(struct in_batch *in, enum append_status status, struct labels ls)
{
    const struct err *detail = &in->appender->detail;
    struct str why = detail->code ? err_text(detail) : append_status_text(status),
               series = in_batch_format_labels(in, ls);

    /* If only new series are rejected, keep the existing ones: rules need them, and a retry would
     * delay them too. */
    in->partial |= status == APPEND_SERIES_CAPPED;
    const bool is_temporary = status == APPEND_STORAGE_FULL || status == APPEND_MEMORY_BUSY;
    return in_batch_problem(in, is_temporary ? 503 : 400, "%.*s for series %.*s", STR_ARG(why),
                            STR_ARG(series));
}

/* ---- bounds ---- */

bool in_batch_too_large(struct in_batch *in)
{
    in->room = 0;
    in->partial = false;
    in->status = 400;
    buf_reset(&in->problems);
    buf_printf(&in->problems,
               "request too large: its series, labels and samples expand to more than %zu MiB",
               expanded_bytes_max(in->o) >> 20);
    return false;
}

void in_batch_allow_oversized_skip(struct in_batch *in)
{
    in->partial |= in->skips_oversized && in->status == 0;
}

bool in_batch_spend_labels(struct in_batch *in, struct labels ls)
{
    size_t bytes = 0;
    for (size_t i = 0; i < ls.n; i++)
        bytes += ls.v[i].name.n + ls.v[i].value.n;
    if (bytes <= REMOTE_LABEL_BYTES_MAX)
        return in_batch_spend(in, bytes + ls.n * COST_LABEL);
    in_batch_allow_oversized_skip(in);
    (void)in_batch_problem(in, 400, "labels too large: %zu bytes in one set, the limit is %zu",
                           bytes, REMOTE_LABEL_BYTES_MAX);
    return false;
}

bool in_batch_spend_exemplar(struct in_batch *in, struct labels series)
{
    return in_batch_spend(in, 2 * COST_ITEM) && in_batch_spend_labels(in, series);
}

/* ---- values ---- */

static bool in_time(struct in_batch *in, int64_t t)
{
    return t <= in->latest || err_set(&in->appender->detail, ERR_INVALID,
                                      "out of bounds: timestamp is too far in the future");
}

enum append_status in_batch_sample(struct in_batch *in, series_ref *ref, const struct labels *ls,
                                   int64_t start, int64_t t, double v)
{
    if (!in_batch_spend(in, COST_ITEM) || !in_time(in, t))
        return APPEND_OUT_OF_BOUNDS;
    if (in->o->start_zeros)
        append_start(in->appender, ref, ls, start, t, NULL, NULL);
    enum append_status status = append_sample(in->appender, ref, ls, t, v);
    in->written[WRITE_SAMPLES] += status == APPEND_OK;
    return status;
}

enum append_status in_batch_histogram(struct in_batch *in, series_ref *ref, const struct labels *ls,
                                      struct histogram_message *m)
{
    size_t buckets = m->is_float ? m->fh.positive.buckets_count + m->fh.negative.buckets_count
                                 : m->h.positive.deltas_count + m->h.negative.deltas_count;
    if (!in_batch_spend(in, COST_HISTOGRAM + buckets * COST_BUCKET) || !in_time(in, m->t))
        return APPEND_OUT_OF_BOUNDS;

    histogram_message_reduce(&in->scratch, m);
    const struct int_histogram *h = m->is_float ? NULL : &m->h;
    const struct float_histogram *fh = m->is_float ? &m->fh : NULL;
    if (in->o->start_zeros)
        append_start(in->appender, ref, ls, m->start, m->t, h, fh);
    enum append_status status = append_histogram(in->appender, ref, ls, m->t, h, fh);
    in->written[WRITE_HISTOGRAMS] += status == APPEND_OK;
    return status;
}

/* ---- labels ---- */

bool series_labels_valid(struct labels ls)
{
    if (labels_get(ls, STR("__name__")).n == 0)
        return false;
    for (size_t i = 0; i < ls.n; i++)
        if (ls.v[i].name.n == 0 || !utf8_valid(ls.v[i].name) || !utf8_valid(ls.v[i].value))
            return false;
    return true;
}
