/* The source and the local storage both return their series in label order, which is also the order
 * of a block. Each series therefore goes from the one to the other without being collected. */
#include "longterm/copy/stream.h"

#include "base/bytes.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/wire/crc.h"
#include "base/wire/pb.h"
#include "base/wire/varint.h"
#include "longterm/storeapi/messages.h"
#include "model/storage/merge.h"
#include "tsdb/block/block.h"
#include "tsdb/block/chunkenc/chunk.h"

enum message_type { MESSAGE_STATE = 1, MESSAGE_SYMBOLS, MESSAGE_SERIES };
enum {
    STATE_SHARD = 1,
    STATE_REPLICA,
    STATE_NOW,
    STATE_OLDEST,
    STATE_MISSING,
    STATE_IS_WAITING,
    STATE_RULES,
    STATE_TARGETS,
    STATE_SHARD_NUMBER,
    STATE_PROCESS,
    STATE_IS_READY,
    STATE_FIELDS
};
enum { CHECKSUM_BYTES = 4 };

/* A message is sent when it has reached this size. */
static const size_t MESSAGE_BYTES = 128 << 10;

/* ---- Serving ---- */

struct response {
    struct buf message; /* The type and the payload so far. */
    uint32_t checksum;
    copy_send *send;
    void *arg;
};

/* Sends the message if it has at least bytes_min, and then begins one of the given type. */
static bool send_message(struct response *response, size_t bytes_min, enum message_type next,
                         struct err *err)
{
    struct buf *message = &response->message;
    if (message->n < bytes_min)
        return true;

    response->checksum = crc32c(response->checksum, message->p, message->n);
    buf_le32(message, response->checksum);
    const bool ok = response->send(response->arg, buf_view(message), err);
    buf_reset(message);
    buf_byte(message, (char)next);
    return ok;
}

static void encode_state(struct buf *out, const struct copy_state *state)
{
    buf_byte(out, MESSAGE_STATE);
    pb_write_fixed64(out, STATE_SHARD, state->shard);
    pb_write_fixed64(out, STATE_REPLICA, state->replica);
    pb_write_i64(out, STATE_NOW, state->now);
    pb_write_i64(out, STATE_OLDEST, state->oldest);
    pb_write_bool(out, STATE_IS_WAITING, state->is_waiting);
    pb_write_fixed64(out, STATE_RULES, state->rules);
    pb_write_str(out, STATE_TARGETS, state->targets);
    pb_write_u64(out, STATE_SHARD_NUMBER, state->shard_number);
    pb_write_fixed64(out, STATE_PROCESS, state->process);
    pb_write_bool(out, STATE_IS_READY, state->is_ready);

    const size_t mark = pb_begin(out, STATE_MISSING);
    copy_periods_encode(out, &state->missing);
    pb_end(out, mark);
}

static bool send_symbols(struct response *response, struct querier *querier, struct err *err)
{
    const struct matchers all = { 0 };
    struct str *symbols = NULL;
    size_t count = 0, capacity = 0;
    struct strs names, values;
    bool ok = querier_label_names(querier, &all, /*limit=*/0, &names, err);
    for (size_t i = 0; ok && i < names.n; i++) {
        ok = querier_label_values(querier, names.v[i], &all, /*limit=*/0, &values, err);
        if (!ok)
            break;
        MEM_RESERVE(symbols, capacity, count + 1 + values.n);
        symbols[count++] = names.v[i];
        for (size_t k = 0; k < values.n; k++)
            symbols[count++] = values.v[k];
    }

    count = str_sort_unique(symbols, count, /*limit=*/0);
    for (size_t i = 0; ok && i < count; i++) {
        uvarint_write(&response->message, symbols[i].n);
        buf_str(&response->message, symbols[i]);
        ok = send_message(response, MESSAGE_BYTES, MESSAGE_SYMBOLS, err);
    }
    mem_free(symbols);
    return ok && send_message(response, /*bytes_min=*/0, MESSAGE_SERIES, err);
}

static bool write_chunk(void *message, const struct encoded_chunk *chunk, struct err *err)
{
    (void)err;
    store_chunk_write(
        message, &(struct store_chunk){ .mint = chunk->mint,
                                        .maxt = chunk->maxt,
                                        .parts[STORE_RAW] = { chunk->encoding, chunk->bytes } });
    return true;
}

static bool send_series(struct response *response, struct querier *querier,
                        const struct matchers *matchers, struct err *err)
{
    /* The series are selected first, so that the symbols include those of the newest one. */
    struct series_set *set;
    if (!querier_select(querier, matchers, /*hints=*/NULL, &set, err) ||
        !send_symbols(response, querier, err))
        return false;

    set->may_reuse = true;
    struct series *series;
    while (series_set_next(set, &series, err)) {
        if (!series)
            return send_message(response, /*bytes_min=*/0, MESSAGE_SERIES, err);

        const size_t mark = store_series_begin(&response->message, series->labels);
        if (!series_chunks(series, querier->mint, querier->maxt, write_chunk, &response->message,
                           err))
            return false;
        store_series_end(&response->message, mark);
        if (!send_message(response, MESSAGE_BYTES, MESSAGE_SERIES, err))
            return false;
    }
    return false;
}

static bool send_samples(struct response *response, struct storage *storage, struct str message,
                         struct err *err)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct store_request request;
    struct querier *querier;
    bool ok = store_request_read(&arena, STORE_METHOD_SERIES, message, &request, err) &&
              (request.matchers.n > 0 || err_set(err, ERR_INVALID, "the request has no matcher")) &&
              storage_querier(storage, &arena, request.mint, request.maxt, &querier, err);
    if (ok) {
        ok = send_series(response, querier, &request.matchers, err);
        querier_close(querier);
    }
    store_request_deinit(&request);
    arena_deinit(&arena);
    return ok;
}

bool copy_serve(struct storage *storage, const struct copy_state *state, struct str request,
                copy_send *send, void *arg, struct err *err)
{
    struct response response = { .send = send, .arg = arg };
    encode_state(&response.message, state);
    const bool ok = send_message(&response, /*bytes_min=*/0, MESSAGE_SYMBOLS, err) &&
                    (request.n == 0 || send_samples(&response, storage, request, err));
    buf_deinit(&response.message);
    return ok;
}

/* ---- Receiving ---- */

struct copy_receiver {
    struct copy_receiver_options options;
    struct interval context; /* The window, and the samples around it that the decisions need. */
    struct matchers matchers;
    uint32_t checksum;
    struct arena arena;
    struct arena message_arena, series_arena;

    struct str *symbols;
    size_t symbols_count, symbols_capacity;
    struct int_map symbol_numbers; /* Maps a symbol to its number plus 1. */

    /* The remaining fields are set by the first message with series. */
    struct querier *querier;
    struct series_set *local_set;
    struct series *local; /* The first local series that has not been passed, or NULL. */
    bool is_writing;
    struct block_writer writer;
    struct interval written; /* The range of the samples in the block. */
    uint64_t written_bytes;

    struct columns columns;
    struct chunk_list received, sorted, missing, clipped;
};

static bool fail_corrupt(struct err *err, const char *what)
{
    return err_set(err, ERR_CORRUPT, "the peer sent %s", what);
}

/* Verifies a message, continues the checksum of its response, and sets *payload. */
static bool open_message(struct str message, uint32_t *checksum, struct str *payload,
                         struct err *err)
{
    if (message.n < 1 + CHECKSUM_BYTES)
        return fail_corrupt(err, "a truncated message");
    message.n -= CHECKSUM_BYTES;
    *payload = str_from(message, 1);
    *checksum = crc32c(*checksum, message.p, message.n);
    return *checksum == get_le32(message.p + message.n) || fail_corrupt(err, "a wrong checksum");
}

bool copy_state_decode(struct str message, struct copy_state *state, struct err *err)
{
    struct str payload = STR_EMPTY;
    struct pb_field fields[STATE_FIELDS];
    if (!open_message(message, &(uint32_t){ 0 }, &payload, err))
        return false;
    if (message.p[0] != MESSAGE_STATE || !pb_last_fields(payload, fields, STATE_FIELDS) ||
        pb_i64(&fields[STATE_NOW]) < 0)
        return fail_corrupt(err, "a malformed state");

    intervals_deinit(&state->missing);
    *state = (struct copy_state){ .shard = pb_u64(&fields[STATE_SHARD]),
                                  .replica = pb_u64(&fields[STATE_REPLICA]),
                                  .shard_number = pb_u64(&fields[STATE_SHARD_NUMBER]),
                                  .process = pb_u64(&fields[STATE_PROCESS]),
                                  .is_ready = pb_bool(&fields[STATE_IS_READY]),
                                  .now = pb_i64(&fields[STATE_NOW]),
                                  .oldest = pb_i64(&fields[STATE_OLDEST]),
                                  .is_waiting = pb_bool(&fields[STATE_IS_WAITING]),
                                  .rules = pb_u64(&fields[STATE_RULES]),
                                  .targets = fields[STATE_TARGETS].bytes };
    copy_periods_decode(fields[STATE_MISSING].bytes, &state->missing);
    return true;
}

struct copy_receiver *copy_receiver_new(const struct copy_receiver_options *options,
                                        const struct matchers *matchers, struct buf *request)
{
    struct copy_receiver *receiver = MEM_NEW(struct copy_receiver);
    receiver->options = *options;
    receiver->matchers = *matchers;
    receiver->context = (struct interval){ options->window.mint - options->gaps.context_ms,
                                           options->window.maxt + options->gaps.context_ms };
    receiver->written = (struct interval){ INT64_MAX, INT64_MIN };
    arena_init(&receiver->arena, ARENA_NO_LIMIT);
    arena_init(&receiver->message_arena, ARENA_NO_LIMIT);
    arena_init(&receiver->series_arena, ARENA_NO_LIMIT);
    receiver->received = (struct chunk_list){ .arena = &receiver->series_arena };
    receiver->sorted = receiver->missing = receiver->clipped = receiver->received;

    store_request_write(request, STORE_METHOD_SERIES,
                        &(struct store_request){ .mint = receiver->context.mint,
                                                 .maxt = receiver->context.maxt,
                                                 .matchers = *matchers });
    return receiver;
}

static bool add_symbols(struct copy_receiver *receiver, struct str payload, struct err *err)
{
    while (payload.n > 0) {
        const size_t count = receiver->symbols_count;
        struct str symbol;
        if (receiver->querier || count == UINT32_MAX || !uvarint_take_str(&payload, &symbol) ||
            (count > 0 && str_cmp(receiver->symbols[count - 1], symbol) >= 0))
            return fail_corrupt(err, "malformed symbols");

        MEM_RESERVE(receiver->symbols, receiver->symbols_capacity, count + 1);
        receiver->symbols[count] = arena_str(&receiver->arena, symbol);
        receiver->symbols_count++;
        int_map_put(&receiver->symbol_numbers, receiver->symbols[count], count + 1);
    }
    return true;
}

/* Selects the local series and starts the block. */
static bool begin_series(struct copy_receiver *receiver, struct err *err)
{
    const struct copy_receiver_options *options = &receiver->options;
    struct querier *querier;
    if (!storage_querier(options->local, &receiver->arena, receiver->context.mint,
                         receiver->context.maxt, &querier, err))
        return false;
    receiver->querier = querier;
    if (!querier_select(querier, &receiver->matchers, /*hints=*/NULL, &receiver->local_set, err))
        return false;

    receiver->local_set->may_reuse = true;
    receiver->is_writing =
        series_set_next(receiver->local_set, &receiver->local, err) &&
        block_writer_open(&receiver->writer, options->fs, options->dir, &options->ulid,
                          receiver->symbols, receiver->symbols_count, err);
    return receiver->is_writing;
}

/* Fills receiver->received. Every chunk is decoded once, because a bad one in a block would fail
 * the queries and the compactions of local samples too. */
static bool read_chunks(struct copy_receiver *receiver, const struct store_series *series,
                        struct err *err)
{
    const struct copy_receiver_options *options = &receiver->options;
    const bool is_up = str_eq(labels_get(series->labels, STR("__name__")), STR("up"));
    struct str message = series->message;
    struct columns *columns = &receiver->columns;
    struct store_chunk chunk;
    bool is_malformed = false;
    while (store_chunk_next(&message, &chunk, &is_malformed)) {
        const struct aggr_part *raw = &chunk.parts[STORE_RAW];
        columns_reset(columns);
        if (!chunk_decode(raw->encoding, raw->bytes, INT64_MIN, INT64_MAX, columns, err))
            return err_wrap(err, "the peer sent a corrupt chunk");

        const int64_t *times = columns->n ? columns->t : columns->ht;
        const size_t count = columns->n ? columns->n : columns->hn;
        if (count == 0)
            continue;
        if (times[0] < INT64_MIN / 4 || times[count - 1] > INT64_MAX / 4)
            return fail_corrupt(err, "a timestamp that is out of range");
        if (is_up && options->report_scrapes) {
            const size_t within = merge_find_time(times, 0, count, options->window.maxt + 1);
            options->report_scrapes(options->arg, series->labels, times, within);
        }
        chunk_list_borrow(
            &receiver->received,
            &(struct encoded_chunk){ times[0], times[count - 1], raw->encoding, raw->bytes });
    }
    return !is_malformed || fail_corrupt(err, "a malformed series");
}

/* Fills receiver->columns with the local samples of a series. */
static bool read_local(struct copy_receiver *receiver, struct labels labels, struct err *err)
{
    columns_reset(&receiver->columns);
    while (receiver->local) {
        const int order = labels_cmp_prometheus(receiver->local->labels, labels);
        if (order > 0)
            break;
        if (order == 0)
            return series_read(receiver->local, receiver->context.mint, receiver->context.maxt,
                               &receiver->columns, err);
        if (!series_set_next(receiver->local_set, &receiver->local, err))
            return false;
    }
    return true;
}

static bool write_series(struct copy_receiver *receiver, struct labels labels,
                         const struct chunk_list *chunks, struct err *err)
{
    if (chunks->n == 0)
        return true;

    uint32_t *numbers = arena_alloc_array(&receiver->series_arena, 2 * labels.n, sizeof *numbers);
    for (size_t i = 0; i < labels.n; i++) {
        const uint64_t name = int_map_get(&receiver->symbol_numbers, labels.v[i].name);
        const uint64_t value = int_map_get(&receiver->symbol_numbers, labels.v[i].value);
        if (name == 0 || value == 0 || (i > 0 && name - 1 <= numbers[2 * i - 2]))
            return fail_corrupt(err, "malformed labels");
        numbers[2 * i] = (uint32_t)(name - 1);
        numbers[2 * i + 1] = (uint32_t)(value - 1);
    }

    receiver->written.mint = min_i64(receiver->written.mint, chunks->v[0].mint);
    receiver->written.maxt = max_i64(receiver->written.maxt, chunks->v[chunks->n - 1].maxt);
    for (size_t i = 0; i < chunks->n; i++)
        receiver->written_bytes += chunks->v[i].bytes.n;
    return block_writer_series(&receiver->writer, numbers, labels.n, chunks->v, chunks->n, err);
}

static bool add_series(void *arg, const struct store_series *series, struct err *err)
{
    struct copy_receiver *receiver = arg;
    const struct interval window = receiver->options.window;
    if (series->labels.n == 0)
        return fail_corrupt(err, "a series without labels");
    if (receiver->options.names &&
        !int_map_get(receiver->options.names, labels_get(series->labels, STR("__name__"))))
        return true;

    arena_reset(&receiver->series_arena);
    receiver->received.n = receiver->sorted.n = receiver->missing.n = receiver->clipped.n = 0;
    return read_chunks(receiver, series, err) && read_local(receiver, series->labels, err) &&
           chunks_normalize(&receiver->received, INT64_MIN, INT64_MAX, RAW_MERGE_LIMITS,
                            &receiver->sorted, err) &&
           copy_fill_gaps(&receiver->options.gaps, &receiver->columns, &receiver->sorted,
                          &receiver->missing, err) &&
           chunks_normalize(&receiver->missing, window.mint, window.maxt, RAW_MERGE_LIMITS,
                            &receiver->clipped, err) &&
           write_series(receiver, series->labels, &receiver->clipped, err);
}

/* A source fails the call instead of sending a warning. */
static void ignore_warning(void *arg, struct str text)
{
    (void)arg;
    (void)text;
}

bool copy_receiver_add(struct copy_receiver *receiver, struct str message, struct err *err)
{
    struct str payload = STR_EMPTY;
    if (!open_message(message, &receiver->checksum, &payload, err))
        return false;
    if (message.p[0] == MESSAGE_SYMBOLS)
        return add_symbols(receiver, payload, err);
    if (message.p[0] != MESSAGE_SERIES)
        return true;

    const struct store_frame_calls calls = { add_series, ignore_warning, receiver };
    arena_reset(&receiver->message_arena);
    return (receiver->is_writing || begin_series(receiver, err)) &&
           store_frame_read(&receiver->message_arena, payload, &calls, err);
}

uint64_t copy_receiver_bytes(const struct copy_receiver *receiver)
{
    return receiver->written_bytes;
}

bool copy_receiver_finish(struct copy_receiver *receiver, uint64_t *samples, struct err *err)
{
    if (!receiver->is_writing)
        return fail_corrupt(err, "an incomplete response");

    struct block_meta meta = block_meta_copied(receiver->options.ulid, receiver->written.mint,
                                               receiver->written.maxt + 1);
    bool is_written;
    const bool ok = block_writer_finish(&receiver->writer, &meta, &is_written, err);
    *samples = meta.stats.samples;
    block_meta_deinit(&meta);
    return ok;
}

void copy_receiver_free(struct copy_receiver *receiver)
{
    if (receiver->is_writing)
        block_writer_abandon(&receiver->writer);
    if (receiver->querier)
        querier_close(receiver->querier);
    chunk_list_deinit(&receiver->received);
    chunk_list_deinit(&receiver->sorted);
    chunk_list_deinit(&receiver->missing);
    chunk_list_deinit(&receiver->clipped);
    columns_deinit(&receiver->columns);
    int_map_deinit(&receiver->symbol_numbers);
    mem_free(receiver->symbols);
    arena_deinit(&receiver->series_arena);
    arena_deinit(&receiver->message_arena);
    arena_deinit(&receiver->arena);
    mem_free(receiver);
}
