/* Runs StoreAPI server scenarios over scripted parts and prints each response message. Requests use
 * the text format of lib/pb_text.h. */
#include "longterm/storeapi/serve.h"

#include "base/mem.h"
#include "base/num.h"
#include "lib/cut.h"
#include "lib/pb_text.h"
#include "lib/scenario.h"

struct given_series {
    struct series base;
    struct part *part;
    struct encoded_chunk chunks[4];
    size_t n;
};

/* One source of series, such as a block. */
struct part {
    struct labels external;
    struct str fails, warning;
    struct given_series *series;
    size_t n, capacity;
};
struct reader { /* Allocated on the heap, so that an unclosed reader is reported as a leak. */
    struct querier base;
    struct series_set set;
    struct part *part;
    struct matchers matchers;
    size_t at;
};
static struct {
    struct part parts[4];
    size_t parts_count;
    int64_t frames, series_read;
    struct buf tiles;
} fixture;

static const char *text_of(struct buf *text)
{
    return arena_str_take(scenario_arena(), text).p;
}

/* Fails if the scenario has given the part --fails=OPERATION. */
static bool simulate_operation(const struct part *p, const char *operation, struct err *err)
{
    if (str_eq(p->fails, str_c(operation)))
        return err_set(err, ERR_IO, "%s fails", operation);
    return true;
}

/* ---- parts ---- */

static bool visit_chunks(struct series *base, int64_t mint, int64_t maxt, chunk_visit *visit,
                         void *arg, struct err *err)
{
    const struct given_series *s = container_of(base, struct given_series, base);
    fixture.series_read++;
    if (!simulate_operation(s->part, "chunks", err))
        return false;

    for (size_t i = 0; i < s->n; i++) {
        const struct encoded_chunk *chunk = &s->chunks[i];
        const bool overlaps = chunk->maxt >= mint && chunk->mint <= maxt;
        if (overlaps && !visit(arg, chunk, err))
            return false;
    }
    return true;
}

static bool next_series(struct series_set *set, struct series **out, struct err *err)
{
    struct reader *r = container_of(set, struct reader, set);
    for (*out = NULL; !*out && r->at < r->part->n; r->at++)
        if (matchers_match(&r->matchers, r->part->series[r->at].base.labels))
            *out = &r->part->series[r->at].base;
    return simulate_operation(r->part, "next", err);
}

/* Prints the query if the command has --trace, and returns the querier's reader. */
static struct reader *trace_query(struct querier *q, const char *what,
                                  const struct matchers *matchers)
{
    struct reader *r = container_of(q, struct reader, base);
    struct buf text = { 0 };
    matchers_write(&text, matchers);
    if (scenario_has("trace"))
        scenario_print("%s is queried for %s of %s", scenario_show(r->part->external), what,
                       text.p);
    buf_deinit(&text);
    return r;
}

static bool select_series(struct querier *q, const struct matchers *matchers,
                          const struct select_hints *h, struct series_set **set, struct err *err)
{
    static const struct series_set_ops ops = { next_series };
    const struct str range =
        arena_printf(q->arena, "[%lld, %lld]%s%.*s", (long long)h->mint, (long long)h->maxt,
                     h->function.n ? " with hint " : "", STR_ARG(h->function));
    struct reader *r = trace_query(q, range.p, matchers);

    r->matchers = *matchers;
    r->set.ops = &ops;
    *set = &r->set;
    return simulate_operation(r->part, "select", err);
}

/* Returns label values, or label names if `name` is empty. */
static bool label_values(struct querier *q, struct str name, const struct matchers *matchers,
                         size_t limit, struct strs *out, struct err *err)
{
    const struct str subject =
        arena_printf(q->arena, "label %s (limit %zu)", name.n ? "values" : "names", limit);
    const struct part *p = trace_query(q, subject.p, matchers)->part;

    *out = (struct strs){ arena_alloc_array(q->arena, 4 * p->n, sizeof *out->v), 0 };
    for (size_t i = 0; i < p->n; i++) {
        const struct labels labels = p->series[i].base.labels;
        for (size_t k = 0; k < labels.n && matchers_match(matchers, labels); k++)
            if (name.n == 0 || str_eq(name, labels.v[k].name))
                out->v[out->n++] = name.n ? labels.v[k].value : labels.v[k].name;
    }
    out->n = str_sort_unique(out->v, out->n, limit);

    /* A sentinel follows the result, so that a read beyond its end shows in the output. */
    out->v = memcpy(arena_alloc_array(q->arena, out->n + 1, sizeof *out->v), out->v,
                    out->n * sizeof *out->v);
    out->v[out->n] = STR("behind the end");
    return simulate_operation(p, "labels", err);
}

static bool label_names(struct querier *q, const struct matchers *matchers, size_t limit,
                        struct strs *out, struct err *err)
{
    return label_values(q, STR_EMPTY, matchers, limit, out, err);
}

static struct strs warnings_of(const struct querier *q)
{
    struct part *p = ((const struct reader *)q)->part;
    return (struct strs){ &p->warning, p->warning.n > 0 };
}

static void close_reader(struct querier *q)
{
    mem_free(q);
}

/* ---- the source ---- */

/* Opens a querier for each part that the scenario has defined. */
static bool open_parts(void *arg, struct arena *a, const struct store_request *request,
                       struct store_part **parts, size_t *parts_count, struct strs *warnings,
                       struct err *err)
{
    static const struct querier_ops ops = { .select = select_series,
                                            .label_values = label_values,
                                            .label_names = label_names,
                                            .warnings = warnings_of,
                                            .close = close_reader };
    static struct str warning;
    (void)arg;
    assert_true(request->borrows_labels);
    if (scenario_has("rejects"))
        return err_set(err, scenario_code(scenario_option("rejects")), "not open");

    struct store_part *opened = arena_alloc_array(a, fixture.parts_count, sizeof *opened);
    for (size_t i = 0; i < fixture.parts_count; i++) {
        struct reader *r = MEM_NEW(struct reader);
        *r = (struct reader){
            .base = { .ops = &ops, .arena = a, .mint = request->mint, .maxt = request->maxt },
            .part = &fixture.parts[i]
        };
        opened[i] = (struct store_part){ .external = r->part->external, .querier = &r->base };
    }
    *parts = opened;
    *parts_count = fixture.parts_count;

    warning = scenario_option("warns");
    *warnings = (struct strs){ &warning, warning.n > 0 };
    return true;
}

static void info(void *arg, struct arena *a, struct store_info *out)
{
    (void)arg;
    out->component = arena_str(a, STR("store"));
    out->is_unready = scenario_has("starting");
}

static bool request_api(void *arg, struct arena *a, struct str path, struct str *data,
                        struct labels *external, struct err *err)
{
    (void)arg;
    scenario_print("GET %.*s", STR_ARG(path));
    *data = arena_str(a, scenario_option("api"));
    *external = fixture.parts[0].external;
    return data->n || err_set(err, ERR_UNAVAILABLE, "no API");
}

static bool query(void *arg, struct str method, struct str message, const _Atomic int *stop,
                  store_send *send, void *send_arg, int *status, struct err *err)
{
    (void)arg, (void)stop, (void)status, (void)err;
    return str_eq(method, STR("/thanos.Query/Query")) && send(send_arg, message);
}

/* ---- the client ---- */

/* Appends the labels and chunks of a series to the buffer `arg`. The test chunks consist of a
 * 2-byte sample count, which is skipped, and text. */
static bool show_series(void *arg, const struct store_series *s, struct err *err)
{
    static const char *const parts[] = { "", " count", " sum", " min", " max", " counter" };
    struct buf *line = arg;
    struct store_chunk c;
    bool failed = false;
    (void)err;
    buf_printf(line, " %s", scenario_show(s->labels));
    for (struct str rest = s->message; store_chunk_next(&rest, &c, &failed);) {
        buf_printf(line, " chunk[%lld,%lld]", (long long)c.mint, (long long)c.maxt);
        for (size_t i = 0; i < STORE_PARTS; i++)
            if (c.parts[i].encoding != CHUNK_NONE)
                buf_printf(line, "%s=%.*s", parts[i], STR_ARG(str_from(c.parts[i].bytes, 2)));
    }
    return !failed;
}

static void show_warning(void *arg, struct str text)
{
    buf_printf(arg, " warning: %.*s", STR_ARG(text));
}

/* Returns the type of the "Request" or "Response" message of the step's method. */
static const char *message_type(const char *suffix)
{
    struct str method = scenario_word(1);
    while (str_contains(method, STR("/")))
        cut_before(&method, "/");
    if (str_eq(method, STR("Query")))
        return "thanos.QueryRequest"; /* query() sends the request back. */
    return arena_printf(scenario_arena(), "thanos.%.*s%s", STR_ARG(method), suffix).p;
}

static const char *status_name(int status)
{
    static const char *const names[] = {
        [1] = "CANCELLED",          [2] = "UNKNOWN",        [3] = "INVALID_ARGUMENT",
        [8] = "RESOURCE_EXHAUSTED", [12] = "UNIMPLEMENTED", [14] = "UNAVAILABLE",
    };
    assert_true((size_t)status < ARRAY_LEN(names) && names[status]);
    return names[status];
}

/* Prints a response frame. Returns false to disconnect after --disconnect-after-frames frames. */
static bool receive_frame(void *arg, struct str frame)
{
    struct buf line = { 0 };
    struct err err;
    const bool *is_series_request = arg;
    if (scenario_has("show-read-batches")) {
        if (fixture.series_read)
            buf_printf(&fixture.tiles, " %lld", (long long)fixture.series_read);
        fixture.series_read = 0;
    } else if (*is_series_request) {
        assert_true(store_frame_read(
            scenario_arena(), frame,
            &(struct store_frame_calls){ show_series, show_warning, &line }, &err));
        const bool is_batch = frame.p[0] >> 3 == 4; /* The protobuf field number. */
        scenario_print("%s%s", is_batch ? "batch" : "frame", text_of(&line));
    } else {
        scenario_print("frame %s", pb_as_text(message_type("Response"), frame));
    }
    return ++fixture.frames < scenario_number("disconnect-after-frames", INT64_MAX);
}

/* ---- scenario commands ---- */

/* part --external-labels=LABELS [--fails=select|next|chunks|labels] [--warns=TEXT] */
static void add_part(void)
{
    assert_true(fixture.parts_count < ARRAY_LEN(fixture.parts));
    fixture.parts[fixture.parts_count++] =
        (struct part){ .external = scenario_labels(scenario_option("external-labels")),
                       .fails = scenario_option("fails"),
                       .warning = scenario_option("warns") };
}

/* Builds a chunk with one sample per millisecond from "chunk[0,9]=text". The text "aggregates"
 * gives an aggregate chunk, and "corrupt" a corrupt one. */
static struct encoded_chunk parse_chunk(struct str word)
{
    struct encoded_chunk c = { .encoding = CHUNK_XOR };
    struct aggr_chunk aggr;
    struct buf bytes = { 0 };
    assert_true(cut_prefix(&word, "chunk["));
    assert_true(num_parse_i64(cut_before(&word, ","), 10, &c.mint));
    assert_true(num_parse_i64(cut_before(&word, "]="), 10, &c.maxt));
    for (size_t i = 0; i < AGGREGATES; i++)
        aggr.parts[i] =
            (struct aggr_part){ CHUNK_XOR, arena_printf(scenario_arena(), "%c%c%zu", 0,
                                                        (int)(c.maxt - c.mint + 1), i) };
    if (str_eq(word, STR("aggregates")) || str_eq(word, STR("corrupt"))) {
        c.encoding = CHUNK_AGGR;
        aggr_chunk_encode(&aggr, &bytes);
        buf_truncate(&bytes, str_eq(word, STR("corrupt")) ? 3 : bytes.n);
    } else {
        buf_be16(&bytes, (uint16_t)(c.maxt - c.mint + 1));
        buf_str(&bytes, word);
        buf_fill(&bytes, '.', (size_t)scenario_number("bytes", 0));
    }
    c.bytes = arena_str_take(scenario_arena(), &bytes);
    return c;
}

/* series LABELS CHUNK... [--count=N] [--bytes=N]: adds a series to the last part. --count adds N
 * series that differ in the label i, and --bytes pads each chunk. In labels, ~ stands for the byte
 * 0xff. */
static void add_series(void)
{
    static const struct series_ops ops = { .chunks = visit_chunks };
    struct part *p = &fixture.parts[fixture.parts_count - 1];
    char *labels = memcpy(arena_alloc(scenario_arena(), scenario_word(1).n + 1), scenario_word(1).p,
                          scenario_word(1).n);
    for (char *at; (at = strchr(labels, '~')) != NULL;)
        *at = '\xff';
    struct given_series s = { { &ops, scenario_labels(str_c(labels)) }, .part = p };
    for (; scenario_word(2 + s.n).n; s.n++)
        s.chunks[s.n] = parse_chunk(scenario_word(2 + s.n));
    for (int64_t i = 0; i < scenario_number("count", 1); i++) {
        if (scenario_has("count"))
            s.base.labels = scenario_labels(arena_printf(scenario_arena(), "%.*s,i=%lld",
                                                         STR_ARG(scenario_word(1)), (long long)i));
        ARENA_RESERVE(scenario_arena(), p->series, p->capacity, p->n + 1);
        p->series[p->n++] = s;
    }
}

/* request METHOD: calls a method, which belongs to the Store service if it has no slash.
 * With --show-read-batches, it prints only the number of series read between frames. */
static void send_request(void)
{
    const struct store_source source = { .open = open_parts,
                                         .info = info,
                                         .api_get = scenario_has("api") ? request_api : NULL,
                                         .query = scenario_has("queries") ? query : NULL,
                                         .is_leaf = scenario_has("leaf"),
                                         .series_max = (uint64_t)scenario_number("series-max", 0),
                                         .samples_max =
                                             (uint64_t)scenario_number("samples-max", 0) };
    const struct str word = scenario_word(1);
    bool is_series = str_eq(word, STR("Series"));
    struct err err = { 0 };
    int status = -1;
    fixture.frames = fixture.series_read = 0;

    struct str method = word;
    if (word.p[0] != '/')
        method = arena_printf(scenario_arena(), "/thanos.Store/%s", word.p);
    const size_t memory_max = (size_t)scenario_number("memory-max", 1 << 30);
    store_serve(&source, method, pb_of_text(message_type("Request"), scenario_more()), memory_max,
                NULL, receive_frame, &is_series, &status, &err);

    if (scenario_has("show-read-batches"))
        scenario_print("%lld frames, series read per batch:%s", (long long)fixture.frames,
                       text_of(&fixture.tiles));
    if (status != 0)
        scenario_print("status %s: %s", status_name(status), err.text);
}

static void begin(void)
{
    memset(&fixture, 0, sizeof fixture);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "part", add_part }, { "series", add_series }, { "request", send_request }, { 0 }
    };
    return scenario_main(&(struct scenario_fixture){ begin, begin, commands },
                         (const char *const[]){ "tests/unit/longterm/storeapi/serve.scn", NULL });
}
