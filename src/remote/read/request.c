/* Decodes a remote read request. The first supported response type in the request is used. A
 * request that lists none gets samples, as in the original protocol. */
#include "remote/read.h"

#include "base/regex/effort.h"
#include "base/wire/pb.h"
#include "model/matcher_message.h"
#include "remote/prompb_int.h"

/* The limits for one request. Clients normally send one selector or a few. */
enum { QUERIES_MAX = 100, MATCHERS_MAX = 256 };

static bool fail_malformed(struct err *err)
{
    return err_set(err, ERR_INVALID, "proto: illegal wireType or unexpected EOF");
}

/* Decodes one Query. *matchers and *effort accumulate the number of matchers and the cost of
 * regular expressions over the whole request. */
static bool read_query(struct arena *arena, struct str message, size_t *matchers, size_t *effort,
                       struct read_query *query, struct err *err)
{
    struct pb_reader pb;
    struct pb_field field;
    size_t n = pb_count(message, READ_QUERY_MATCHERS);
    *matchers += n;
    if (*matchers > MATCHERS_MAX)
        return err_set(err, ERR_LIMIT, "more than %d matchers in one request", MATCHERS_MAX);

    *query =
        (struct read_query){ .matchers.v = arena_alloc_array(arena, n, sizeof *query->matchers.v) };
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &field)) {
        if (field.number == READ_QUERY_START && field.type == PB_VARINT)
            query->start = pb_i64(&field);
        else if (field.number == READ_QUERY_END && field.type == PB_VARINT)
            query->end = pb_i64(&field);
        else if (field.number == READ_QUERY_MATCHERS && field.type == PB_LEN) {
            struct matcher *matcher = &query->matchers.v[query->matchers.n];
            if (!matcher_message_read(field.bytes, matcher, err))
                return false;
            query->matchers.n++;
            if (!regex_spend(effort, matcher->re, err))
                return false;
        }
    }
    return !pb.failed || fail_malformed(err);
}

/* Reads accepted_response_types and selects the first supported type. Sets *lists_types if the
 * field lists any type, and *has_supported if one is supported. */
static void read_response_types(struct read_request *request, struct pb_field *field,
                                bool *lists_types, bool *has_supported)
{
    bool ignored;
    uint64_t kind = field->value;

    /* The field is either one varint or a packed list of them. */
    bool more = field->type == PB_VARINT || pb_packed_varint(&field->bytes, &kind, &ignored);
    while (more) {
        *lists_types = true;
        if (!*has_supported && (kind == READ_TYPE_SAMPLES || kind == READ_TYPE_STREAMED_CHUNKS)) {
            request->streamed = kind == READ_TYPE_STREAMED_CHUNKS;
            *has_supported = true;
        }
        more = field->type == PB_LEN && pb_packed_varint(&field->bytes, &kind, &ignored);
    }
}

bool read_request_parse(struct arena *arena, struct str message, struct read_request *out,
                        struct err *err)
{
    struct pb_reader pb;
    struct pb_field field;
    bool lists_types = false, has_supported = false, ok = true;
    size_t queries = pb_count(message, READ_REQUEST_QUERIES), matchers = 0, effort = 0;
    *out = (struct read_request){ 0 };
    if (queries > QUERIES_MAX)
        return err_set(err, ERR_LIMIT, "more than %d queries in one request", QUERIES_MAX);

    out->queries = arena_alloc_array(arena, queries, sizeof *out->queries);
    pb_reader_init(&pb, message);
    while (ok && pb_next(&pb, &field)) {
        if (field.number == READ_REQUEST_QUERIES && field.type == PB_LEN)
            ok = read_query(arena, field.bytes, &matchers, &effort, &out->queries[out->n++], err);
        else if (field.number == READ_REQUEST_RESPONSE_TYPES)
            read_response_types(out, &field, &lists_types, &has_supported);
    }

    if (ok && pb.failed)
        ok = fail_malformed(err);
    if (ok && lists_types && !has_supported)
        ok = err_set(err, ERR_INVALID,
                     "server does not support any of the requested response types");
    if (!ok)
        read_request_deinit(out);
    return ok;
}

void read_request_deinit(struct read_request *request)
{
    for (size_t i = 0; i < request->n; i++)
        matchers_deinit(&request->queries[i].matchers);
    request->n = 0;
}
