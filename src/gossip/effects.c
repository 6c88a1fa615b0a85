/* The list of effects that gossip_step() produces. Effects stay valid across steps until the caller
 * resets the list. */
#include "gossip/gossip_int.h"

/* A reset releases the list's memory above this size, for example after a full state. */
#define OUT_KEEP_BYTES (64u << 10)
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

void effects_begin(struct gossip *gossip, struct gossip_out *out)
{
    gossip->out = out;
    if (out->bytes.limit_bytes == 0) /* The caller's struct is initially zeroed. */
        arena_init(&out->bytes, ARENA_NO_LIMIT);
}

struct gossip_effect *effect_add(struct gossip *gossip, enum gossip_effect_kind kind)
{
    struct gossip_out *out = gossip->out;
    ASSERT(out != NULL);
    MEM_RESERVE(out->effects, out->capacity, out->count + 1);
    struct gossip_effect *effect = &out->effects[out->count++];
    *effect = (struct gossip_effect){
        .kind = kind, .key = STR_EMPTY, .name = STR_EMPTY, .bytes = STR_EMPTY
    };
    return effect;
}

struct str effect_bytes(struct gossip *gossip, struct str bytes)
{
    return arena_str(&gossip->out->bytes, bytes);
}

struct str effect_sealed(struct gossip *gossip)
{
    if (gossip->sealed.n > OUT_KEEP_BYTES)
        return arena_str_take(&gossip->out->bytes, &gossip->sealed);
    struct str copy = effect_bytes(gossip, buf_view(&gossip->sealed));
    buf_reset(&gossip->sealed);
    return copy;
}

void effect_log(struct gossip *gossip, enum log_level level, const char *fmt, ...)
{
    va_list ap;
    if (gossip->step.logs >= GOSSIP_LOGS_MAX)
        return;
    gossip->step.logs++;

    struct gossip_effect *effect = effect_add(gossip, GOSSIP_LOG);
    effect->level = level;
    va_start(ap, fmt);
    effect->bytes = str_sub(arena_vprintf(&gossip->out->bytes, fmt, ap), 0, LOG_BYTES_MAX);
    va_end(ap);
}
