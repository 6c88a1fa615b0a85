/* Encodes a remote read request. An endpoint stores the series of several servers, so the request
 * selects this server's series by their external labels. */
#include "base/wire/pb.h"
#include "model/matcher_message.h"
#include "remote/prompb_int.h"
#include "remote/read/client_int.h"

static bool has_matcher_for(const struct matchers *matchers, struct str name)
{
    for (size_t i = 0; i < matchers->n; i++)
        if (str_eq(matchers->v[i].name, name))
            return true;
    return false;
}

static bool has_equality_matcher(const struct matchers *matchers, struct str name, struct str value)
{
    for (size_t i = 0; i < matchers->n; i++)
        if (matchers->v[i].op == MATCH_EQ && str_eq(matchers->v[i].name, name) &&
            str_eq(matchers->v[i].value, value))
            return true;
    return false;
}

bool read_selector_prepare(struct arena *arena, const struct remote_read_config *config,
                           struct labels external, const struct matchers *matchers,
                           struct read_selector *out)
{
    for (size_t i = 0; i < config->required_matchers.n; i++)
        if (!has_equality_matcher(matchers, config->required_matchers.v[i].key,
                                  config->required_matchers.v[i].value))
            return false;

    size_t n = config->filter_external_labels ? external.n : 0;
    *out = (struct read_selector){ .matchers = { arena_alloc_array(arena, matchers->n + n,
                                                                   sizeof *out->matchers.v),
                                                 matchers->n },
                                   .added = arena_alloc_array(arena, n, sizeof *out->added) };
    for (size_t i = 0; i < matchers->n; i++)
        out->matchers.v[i] = matchers->v[i];

    for (size_t i = 0; i < n; i++) {
        if (has_matcher_for(matchers, external.v[i].name))
            continue;
        out->added[out->added_count++] = external.v[i].name;
        out->matchers.v[out->matchers.n++] = (struct matcher){ .op = MATCH_EQ,
                                                               .name = external.v[i].name,
                                                               .value = external.v[i].value };
    }
    return true;
}

static void write_hints(struct buf *b, const struct select_hints *hints)
{
    size_t at = pb_begin(b, READ_QUERY_HINTS);
    pb_write_i64(b, READ_HINTS_STEP, hints->step_ms);
    pb_write_str(b, READ_HINTS_FUNCTION, hints->function);
    pb_write_i64(b, READ_HINTS_START, hints->mint);
    pb_write_i64(b, READ_HINTS_END, hints->maxt);
    for (size_t i = 0; i < hints->grouping_count; i++)
        pb_write_str(b, READ_HINTS_GROUPING, hints->grouping[i]);
    pb_write_bool(b, READ_HINTS_BY, hints->by);
    pb_write_i64(b, READ_HINTS_RANGE, hints->range_ms);
    pb_end(b, at);
}

void read_selector_write(struct buf *out, const struct read_selector *selector, int64_t mint,
                         int64_t maxt, const struct select_hints *hints)
{
    size_t at = pb_begin(out, READ_REQUEST_QUERIES);
    pb_write_i64(out, READ_QUERY_START, mint);
    pb_write_i64(out, READ_QUERY_END, maxt);
    for (size_t i = 0; i < selector->matchers.n; i++)
        matcher_message_write(out, READ_QUERY_MATCHERS, &selector->matchers.v[i]);
    if (hints)
        write_hints(out, hints);
    pb_end(out, at);
    size_t kinds = pb_begin(out, READ_REQUEST_RESPONSE_TYPES); /* The preferred type is first. */
    buf_byte(out, READ_TYPE_STREAMED_CHUNKS);
    buf_byte(out, READ_TYPE_SAMPLES);
    pb_end(out, kinds);
}
