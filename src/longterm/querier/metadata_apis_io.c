/* Queries the stores for rules, targets, metadata and exemplars. Sends a request to every store
 * that supports the API, and collects the results and warnings. */
#include "longterm/querier/metadata_apis_io.h"

#include "base/wire/pb.h"

#define RESPONSE_BYTES_MAX ((size_t)256 << 20)

struct texts {
    struct str *v;
    size_t n, capacity;
};

static void add(struct arena *a, struct texts *to, struct str s)
{
    ARENA_RESERVE(a, to->v, to->capacity, to->n + 1);
    to->v[to->n++] = s;
}

/* Collects the messages of one call. In each, field 1 is a result and field 2 is a warning. */
static void collect_response(struct arena *a, const struct grpc_request *q, struct texts *results,
                             struct texts *warnings)
{
    struct pb_reader pb;
    struct pb_field f;
    for (struct str rest = buf_view(&q->messages), message; grpc_next(&rest, &message);)
        for (pb_reader_init(&pb, message); pb_next(&pb, &f);)
            if (f.type == PB_LEN && f.number <= 2)
                add(a, f.number == 1 ? results : warnings,
                    f.number == 1 ? f.bytes : arena_str(a, f.bytes));

    if (!q->ok)
        add(a, warnings,
            arena_printf(a, "request to %.*s failed: %s", STR_ARG(q->target), q->err.text));
}

static bool supports_api(const struct store_info *i, enum metadata_api t)
{
    return t == METADATA_API_RULES      ? i->has_rules
           : t == METADATA_API_TARGETS  ? i->has_targets
           : t == METADATA_API_METADATA ? i->has_metadata
                                        : t == METADATA_API_EXEMPLARS && i->has_exemplars;
}

static void call_all(const struct view *v, struct arena *a, enum metadata_api t, struct str message,
                     struct view_api_result *out)
{
    struct endpoints_view *all = endpoints_acquire(v->endpoints);
    out->calls = arena_alloc_array(a, all->n, sizeof *out->calls);
    for (size_t i = 0; i < all->n; i++)
        if (all->v[i].known && supports_api(&all->v[i].info, t))
            out->calls[out->calls_count++] =
                (struct grpc_request){ .target = arena_str(a, all->v[i].address),
                                       .tls = v->tls,
                                       .method = metadata_api_methods[t],
                                       .message = message,
                                       .timeout_ms = v->timeout_ms,
                                       .silence_ms = v->idle_timeout_ms,
                                       .bytes_max = RESPONSE_BYTES_MAX };

    endpoints_release(all);
    (void)grpc_request_all(v->client, out->calls, out->calls_count, NULL);
}

void view_api_request(const struct view *v, struct arena *a, enum metadata_api t,
                      struct str message, struct view_api_result *out)
{
    struct texts results = { 0 }, warnings = { 0 };
    *out = (struct view_api_result){ 0 };
    call_all(v, a, t, message, out);
    for (size_t i = 0; i < out->calls_count; i++)
        collect_response(a, &out->calls[i], &results, &warnings);

    out->v = results.v;
    out->n = results.n;
    out->warnings = (struct str_list){ warnings.v, warnings.n };
}

void view_api_result_deinit(struct view_api_result *t)
{
    for (size_t i = 0; i < t->calls_count; i++)
        buf_deinit(&t->calls[i].messages);
}
