/* The list of effects that gossip_step() produces. Effects stay valid across steps until the caller
 * resets the list. */
#include "gossip/gossip_int.h"

/* A reset releases the list's memory above this size, for example after a full state. */
#define OUT_KEEP_BYTES (1u << 20)
#define LOG_BYTES_MAX  511

void gossip_out_reset(struct gossip_out *out)
{
    out->count = 0;
    if (out->bytes.used_bytes > OUT_KEEP_BYTES)
        arena_deinit(&out->bytes);
    else
        arena_reset(&out->bytes);
}

void gossip_out_deinit(struct gossip_out *out)
{
    mem_free(out->effects);
    arena_deinit(&out->bytes);
    *out = (struct gossip_out){ 0 };
}

void out_begin(struct gossip *g, struct gossip_out *out)
{
    g->out = out;
    if (out->bytes.limit_bytes == 0) /* The caller's struct is initially zeroed. */
        arena_init(&out->bytes, ARENA_NO_LIMIT);
}

struct gossip_effect *effect_add(struct gossip *g, enum gossip_effect_kind kind)
{
    struct gossip_out *out = g->out;
    ASSERT(out != NULL);
    MEM_RESERVE(out->effects, out->capacity, out->count + 1);
    struct gossip_effect *e = &out->effects[out->count++];
    *e = (struct gossip_effect){
        .kind = kind, .key = STR_EMPTY, .name = STR_EMPTY, .bytes = STR_EMPTY
    };
    return e;
}

struct str effect_bytes(struct gossip *g, struct str s)
{
    return arena_str(&g->out->bytes, s);
}

struct str effect_sealed(struct gossip *g)
{
    if (g->sealed.n > OUT_KEEP_BYTES)
        return arena_str_take(&g->out->bytes, &g->sealed);
    struct str copy = effect_bytes(g, buf_view(&g->sealed));
    buf_reset(&g->sealed);
    return copy;
}

void effect_log(struct gossip *g, enum log_level level, const char *fmt, ...)
{
    va_list ap;
    if (g->logs++ >= GOSSIP_LOGS_MAX)
        return;
    struct gossip_effect *e = effect_add(g, GOSSIP_LOG);
    e->level = level;
    va_start(ap, fmt);
    e->bytes = str_sub(arena_vprintf(&g->out->bytes, fmt, ap), 0, LOG_BYTES_MAX);
    va_end(ap);
}
