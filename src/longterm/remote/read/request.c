/* Decodes a remote read request. The first supported response type in the request is used. A
 * request that lists none gets samples, as in the original protocol. */
#include "longterm/remote/read.h"

#include "base/regex/effort.h"
#include "base/wire/pb.h"
#include "model/matcher_message.h"

enum { SAMPLES = 0, STREAMED_XOR_CHUNKS = 1 };

/* The limits for one request. Clients normally send one selector or a few. */
enum { QUERIES_MAX = 100, MATCHERS_MAX = 256 };

static bool fail_malformed(struct err *err)
{
    return err_set(err, ERR_INVALID, "proto: illegal wireType or unexpected EOF");
}

static bool read_query(struct arena *a, struct str message, size_t *matchers, size_t *effort,
                       struct read_query *q, struct err *err)
{
    struct pb_reader pb;
    struct pb_field f;
    size_t n = pb_count(message, 3);
    *matchers += n;
    if (*matchers > MATCHERS_MAX)
        return err_set(err, ERR_LIMIT, "more than %d matchers in one request", MATCHERS_MAX);

    *q = (struct read_query){ .matchers.v = arena_alloc_array(a, n, sizeof *q->matchers.v) };
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number == 1 && f.type == PB_VARINT)
            q->start = pb_i64(&f);
        else if (f.number == 2 && f.type == PB_VARINT)
            q->end = pb_i64(&f);
        else if (f.number == 3 && f.type == PB_LEN) {
            if (!matcher_message_read(f.bytes, &q->matchers.v[q->matchers.n], err) ||
                !regex_spend(effort, q->matchers.v[q->matchers.n++].re, err))
                return false;
        }
    }
    return !pb.failed || fail_malformed(err);
}

/* Reads accepted_response_types. Sets *named if the field lists any type, and *known if one is
 * supported. */
static void read_response_types(struct read_request *q, struct pb_field *f, bool *named,
                                bool *known)
{
    bool ignored;
    uint64_t kind = f->value;
    for (bool more = f->type == PB_VARINT || pb_packed_varint(&f->bytes, &kind, &ignored); more;
         more = f->type == PB_LEN && pb_packed_varint(&f->bytes, &kind, &ignored)) {
        *named = true;
        if (!*known && (kind == SAMPLES || kind == STREAMED_XOR_CHUNKS)) {
            q->streamed = kind == STREAMED_XOR_CHUNKS;
            *known = true;
        }
    }
}

bool read_request_parse(struct arena *a, struct str message, struct read_request *out,
                        struct err *err)
{
    struct pb_reader pb;
    struct pb_field f;
    bool named = false, known = false, ok = true;
    size_t queries = pb_count(message, 1), matchers = 0, effort = 0;
    *out = (struct read_request){ 0 };
    if (queries > QUERIES_MAX)
        return err_set(err, ERR_LIMIT, "more than %d queries in one request", QUERIES_MAX);

    out->queries = arena_alloc_array(a, queries, sizeof *out->queries);
    pb_reader_init(&pb, message);
    while (ok && pb_next(&pb, &f)) {
        if (f.number == 1 && f.type == PB_LEN)
            ok = read_query(a, f.bytes, &matchers, &effort, &out->queries[out->n++], err);
        else if (f.number == 2)
            read_response_types(out, &f, &named, &known);
    }

    if (ok && pb.failed)
        ok = fail_malformed(err);
    if (ok && named && !known)
        ok = err_set(err, ERR_INVALID,
                     "server does not support any of the requested response types");
    if (!ok)
        read_request_deinit(out);
    return ok;
}

void read_request_deinit(struct read_request *q)
{
    for (size_t i = 0; i < q->n; i++)
        matchers_deinit(&q->queries[i].matchers);
    q->n = 0;
}
