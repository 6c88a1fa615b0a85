/* Collects the effects of a step, and writes the notices among them. */
#include "notify/pipeline/notifier_int.h"

#include "base/mem.h"
#include "base/minmax.h"

void notify_out_init(struct notify_out *out)
{
    *out = (struct notify_out){};
    arena_init(&out->arena, ARENA_NO_LIMIT);
}

void notify_out_reset(struct notify_out *out)
{
    out->n = 0;
    arena_reset(&out->arena);
}

void notify_out_deinit(struct notify_out *out)
{
    mem_free(out->v);
    arena_deinit(&out->arena);
    *out = (struct notify_out){};
}

struct notify_effect *notify_out_add(struct notify_out *out, enum notify_effect_kind kind)
{
    MEM_RESERVE(out->v, out->capacity, out->n + 1);
    struct notify_effect *effect = &out->v[out->n++];
    *effect = (struct notify_effect){ .kind = kind };
    return effect;
}

void notify_list_alerts(struct notify_notice *notice, struct arena *arena,
                        const struct notification *notification, uint64_t alerts_max)
{
    size_t sent = alerts_max && alerts_max < notification->alerts_count
                      ? (size_t)alerts_max
                      : notification->alerts_count;
    notice->cut = notification->alerts_count - sent;
    for (size_t i = 0; i < sent; i++)
        if (notification->alerts[i].resolved)
            notice->resolved++;

    notice->listed_count = min_size(notification->alerts_count, NOTIFY_LISTED_MAX);
    struct notify_listed *v = arena_alloc_array(arena, notice->listed_count, sizeof *v);
    for (size_t i = 0; i < notice->listed_count; i++)
        v[i] = (struct notify_listed){ notification->alerts[i].alert->fp,
                                       notification->alerts[i].resolved };
    notice->listed = v;
}

void notify_notice(struct notify_out *out, enum notify_notice_kind kind,
                   const struct notify_flush *flush, const struct delivery *delivery,
                   struct str err)
{
    struct notify_effect *effect = notify_out_add(out, NOTIFY_NOTICE);
    effect->notice = (struct notify_notice){
        .kind = kind,
        .group_key = arena_str(&out->arena, flush->group_key),
        .receiver = arena_str(&out->arena, flush->receiver->name),
        .integration = STR_EMPTY,
        .alerts = flush->alerts_count,
        .err = arena_str(&out->arena, err),
        .is_announcement = flush->origin.is_announcement,
    };

    if (!delivery)
        return;
    effect->notice.integration = arena_printf(&out->arena, "%s[%u]", delivery->integration->name,
                                              (unsigned)delivery->integration->idx);
    effect->notice.attempts = delivery->attempt.number;
    effect->notice.seconds = delivery->attempt.unanswered_s;
    effect->notice.alerts = delivery->notification
                                ? delivery->notification->alerts_count
                                : flush->unmuted_count; /* Excludes muted alerts. */
    if (delivery->notification)
        notify_list_alerts(&effect->notice, &out->arena, delivery->notification,
                           delivery->integration->alerts_max);
}
