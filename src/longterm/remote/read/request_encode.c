/* Encodes a remote read request. An endpoint stores the series of several servers, so the request
 * selects this server's series by their external labels. */
#include "base/wire/pb.h"
#include "longterm/remote/read/client_int.h"
#include "model/matcher_message.h"

static bool has_matcher_for(const struct matchers *ms, struct str name)
{
    for (size_t i = 0; i < ms->n; i++)
        if (str_eq(ms->v[i].name, name))
            return true;
    return false;
}

static bool has_equality_matcher(const struct matchers *ms, struct str name, struct str value)
{
    for (size_t i = 0; i < ms->n; i++)
        if (ms->v[i].op == MATCH_EQ && str_eq(ms->v[i].name, name) && str_eq(ms->v[i].value, value))
            return true;
    return false;
}

bool read_selector_prepare(struct arena *a, const struct remote_read_config *c,
                           struct labels external, const struct matchers *ms,
                           struct read_selector *out)
{
    for (size_t i = 0; i < c->required_matchers.n; i++)
        if (!has_equality_matcher(ms, c->required_matchers.v[i].key,
                                  c->required_matchers.v[i].value))
            return false;

    size_t n = c->filter_external_labels ? external.n : 0;
    *out = (struct read_selector){
        .matchers = { arena_alloc_array(a, ms->n + n, sizeof *out->matchers.v), ms->n },
        .added = arena_alloc_array(a, n, sizeof *out->added)
    };
    for (size_t i = 0; i < ms->n; i++)
        out->matchers.v[i] = ms->v[i];

    for (size_t i = 0; i < n; i++) {
        if (has_matcher_for(ms, external.v[i].name))
            continue;
        out->added[out->added_count++] = external.v[i].name;
        out->matchers.v[out->matchers.n++] = (struct matcher){ .op = MATCH_EQ,
                                                               .name = external.v[i].name,
                                                               .value = external.v[i].value };
    }
    return true;
}

static void write_hints(struct buf *b, const struct select_hints *h)
{
    size_t at = pb_begin(b, 4);
    pb_write_i64(b, 1, h->step_ms);
    pb_write_str(b, 2, h->function);
    pb_write_i64(b, 3, h->mint);
    pb_write_i64(b, 4, h->maxt);
    for (size_t i = 0; i < h->grouping_count; i++)
        pb_write_str(b, 5, h->grouping[i]);
    pb_write_bool(b, 6, h->by);
    pb_write_i64(b, 7, h->range_ms);
    pb_end(b, at);
}

void read_selector_write(struct buf *out, const struct read_selector *q, int64_t mint, int64_t maxt,
                         const struct select_hints *hints)
{
    size_t at = pb_begin(out, 1);
    pb_write_i64(out, 1, mint);
    pb_write_i64(out, 2, maxt);
    for (size_t i = 0; i < q->matchers.n; i++)
        matcher_message_write(out, 3, &q->matchers.v[i]);
    if (hints)
        write_hints(out, hints);
    pb_end(out, at);
    size_t kinds = pb_begin(out, 2); /* Prefer streamed chunks (1) to samples (0). */
    buf_byte(out, 1);
    buf_byte(out, 0);
    pb_end(out, kinds);
}
