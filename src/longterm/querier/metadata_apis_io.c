#include "longterm/querier/metadata_apis_io.h"

#include "base/wire/pb.h"

#define ANSWER_BYTES_MAX ((size_t)256 << 20)

struct texts {
    struct str *v;
    size_t n, capacity;
};

static void add(struct arena *a, struct texts *to, struct str s)
{
    ARENA_RESERVE(a, to->v, to->capacity, to->n + 1);
    to->v[to->n++] = s;
}

/* Every response is one of two: 1 what was asked for, 2 a warning. */
static void take_answer(struct arena *a, const struct grpc_ask *q, struct texts *said,
                        struct texts *warnings)
{
    struct pb_reader pb;
    struct pb_field f;
    for (struct str rest = buf_view(&q->messages), message; grpc_next(&rest, &message);)
        for (pb_reader_init(&pb, message); pb_next(&pb, &f);)
            if (f.type == PB_LEN && f.number <= 2)
                add(a, f.number == 1 ? said : warnings,
                    f.number == 1 ? f.bytes : arena_str(a, f.bytes));
    if (!q->ok)
        add(a, warnings,
            arena_printf(a, "%.*s does not answer: %s", STR_ARG(q->target), q->err.text));
}

static bool has_topic(const struct store_info *i, enum store_topic t)
{
    return t == TOPIC_RULES      ? i->has_rules
           : t == TOPIC_TARGETS  ? i->has_targets
           : t == TOPIC_METADATA ? i->has_metadata
                                 : t == TOPIC_EXEMPLARS && i->has_exemplars;
}

static void ask_all(const struct view *v, struct arena *a, enum store_topic t, struct str message,
                    struct view_topic *out)
{
    struct endpoints_view *all = endpoints_take(v->endpoints);
    out->asks = arena_alloc_array(a, all->n, sizeof *out->asks);
    for (size_t i = 0; i < all->n; i++)
        if (all->v[i].known && has_topic(&all->v[i].info, t))
            out->asks[out->asks_count++] =
                (struct grpc_ask){ .target = arena_str(a, all->v[i].address),
                                   .tls = v->tls,
                                   .method = store_topic_methods[t],
                                   .message = message,
                                   .timeout_ms = v->timeout_ms,
                                   .silence_ms = v->silence_ms,
                                   .bytes_max = ANSWER_BYTES_MAX };
    endpoints_release(all);
    (void)grpc_ask_all(v->client, out->asks, out->asks_count, NULL);
}

void view_topic_ask(const struct view *v, struct arena *a, enum store_topic t, struct str message,
                    struct view_topic *out)
{
    struct texts said = { 0 }, warnings = { 0 };
    *out = (struct view_topic){ 0 };
    ask_all(v, a, t, message, out);
    for (size_t i = 0; i < out->asks_count; i++)
        take_answer(a, &out->asks[i], &said, &warnings);
    out->v = said.v;
    out->n = said.n;
    out->warnings = (struct str_list){ warnings.v, warnings.n };
}

void view_topic_end(struct view_topic *t)
{
    for (size_t i = 0; i < t->asks_count; i++)
        buf_deinit(&t->asks[i].messages);
}
