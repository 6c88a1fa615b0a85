/* Reads stored series for a selector within a bounded amount of memory.
 *
 * The size of a decoded series is not known in advance. The reader therefore tries all steps at
 * once, which is the only read of an ordinary series. If the samples outgrow the limit, it abandons
 * the read and divides the steps into shorter parts, also for the following series. A part is not
 * made shorter than one window, because neighboring parts both decode the window between them. Such
 * a part may exceed the limit, as far as the memory of the query allows. */
#include "promql/eval_int.h"

#include "base/minmax.h"

/* A part may use this fraction of slice_bytes_max(), which is normally 4 MiB. */
#define PART_FRACTION 16

/* Smaller parts can cost more memory than they save, because their results are copied. */
#define PART_BYTES_MIN ((size_t)64 << 10)

static size_t part_bytes_max(const struct eval *ev)
{
    const size_t bytes = slice_bytes_max(ev) / PART_FRACTION;
    /* Only tests set slice_bytes, in order to divide small series. */
    return ev->run->slice_bytes ? bytes : max_size(bytes, PART_BYTES_MIN);
}

static bool approve_growth(struct columns_account *account, struct err *err)
{
    struct series_reader *reader = container_of(account, struct series_reader, account);
    struct eval *ev = reader->ev;
    ev->scratch->decoded_bytes = account->bytes;
    if (!eval_poll(ev))
        return err != ev->err && err_copy(err, ev->err);

    reader->is_too_long = reader->may_shorten && account->bytes > part_bytes_max(ev);
    return !reader->is_too_long || err_set(err, ERR_LIMIT, "the part must be shorter");
}

static void init_samples(struct series_reader *reader, struct time_windows needed)
{
    /* Histograms take megabytes, which should not be mapped again for each series. */
    reader->samples =
        (struct columns){ .memory_ready = true, .needed = needed, .account = &reader->account };
    arena_init_recycled(&reader->samples.memory, ARENA_NO_LIMIT);
}

void series_reader_init(struct series_reader *reader)
{
    const struct frame *frame = reader->frame;
    const struct promql_time_modifiers *modifiers = &reader->selector->modifiers;
    const int64_t window_ms = reader->before_ms + reader->after_ms;

    /* With the @ modifier there is only one window. An x-function needs the start of the series. */
    const bool is_divisible = frame->n > 1 && modifiers->at != AT_TIME &&
                              selector_x_lookback(reader->selector) == 0 &&
                              !reader->ev->run->unoptimized;
    reader->part_steps = frame->n;
    reader->part_steps_min = is_divisible ? (size_t)(window_ms / frame->step) + 1 : frame->n;
    reader->account.approve = approve_growth;

    struct time_windows needed = { 0 };
    if (is_divisible && window_ms < frame->step)
        needed =
            (struct time_windows){ .start = modified_time(frame, modifiers, 0) - reader->before_ms,
                                   .step_ms = frame->step,
                                   .length_ms = window_ms };
    init_samples(reader, needed);
}

void series_reader_deinit(struct series_reader *reader)
{
    columns_deinit(&reader->samples);
    reader->ev->scratch->decoded_bytes = 0;
}

static bool read_part(struct series_reader *reader, struct series *s)
{
    const struct promql_time_modifiers *modifiers = &reader->selector->modifiers;
    const int64_t mint =
        modified_time(reader->frame, modifiers, reader->part.begin) - reader->before_ms;
    const int64_t maxt =
        modified_time(reader->frame, modifiers, reader->part.end - 1) + reader->after_ms;
    struct columns *samples = &reader->samples;
    struct err *err = reader->ev->err;
    columns_reset(samples);
    reader->omitted = 0;

    /* The range of a counter must be the window, which excludes mint. */
    const bool ok = reader->reads_counter
                        ? series_read_counter(s, mint + 1, maxt, samples, &reader->omitted, err)
                        : series_read(s, mint, maxt, samples, err);
    if (ok && samples->hn > 0 && reader->selector->stats_only)
        selector_strip_buckets(columns_arena(samples), samples);
    return ok && columns_charge(samples, err);
}

bool series_reader_read(struct series_reader *reader, struct series *s, size_t first)
{
    if (first > 0 && !eval_poll(reader->ev))
        return false;

    for (;;) {
        const bool is_stepwise = s->ops->reads_steps && reader->selector->modifiers.at != AT_TIME;
        const size_t steps =
            is_stepwise ? 1 : min_size(reader->part_steps, reader->frame->n - first);
        reader->part = (struct step_range){ first, first + steps };
        reader->may_shorten = steps > reader->part_steps_min && !s->ops->reads_whole;
        if (LIKELY(read_part(reader, s)))
            return true;
        if (!reader->is_too_long)
            return false;

        const struct time_windows needed = reader->samples.needed;
        columns_deinit(&reader->samples);
        init_samples(reader, needed);
        reader->part_steps = max_size(steps / 4, reader->part_steps_min);
        reader->is_too_long = false;
        *reader->ev->err = (struct err){ 0 };
    }
}

void series_reader_keep_cells(struct eval *ev, const struct frame *frame, struct step_range part,
                              struct column *column)
{
    if (part.end == frame->n || !column->h)
        return;
    for (size_t i = part.begin; i < part.end; i++)
        if (column->kind[i] == CELL_HISTOGRAM)
            column->h[i] = eval_clone_histogram(eval_scratch(ev), column->h[i]);
}
