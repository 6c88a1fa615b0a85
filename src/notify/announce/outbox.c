/* Hands made-up alerts to the pipeline, and repeats a flush that fails until they are too old. */
#include "notify/announce/announcer_int.h"

#include "base/mem.h"
#include "base/metric_global.h"

static constexpr int64_t FLUSH_MS = 60'000;

/* No announcement is repeated, and the pipeline extends an entry that would expire before this. */
static constexpr int64_t REPEAT_MS = INT64_C(3650) * 24 * 3'600'000;

/* Further alerts for a receiver that does not respond are dropped. */
static constexpr size_t WAITING_MAX = 1000;

static struct counter announcements_failed;
METRIC_GLOBAL(COUNTER, announcements_failed, "tocsin_announcements_failed_total",
              "Rounds of attempts in which an integration did not accept an announcement.");

struct outbox {
    struct buf name; /* The group key, followed by the name of the receiver. */
    size_t key_bytes;
    bool has_topic;
    struct alert_slot **slots; /* Each has a reference. */
    size_t slots_count, slots_capacity;
    struct notify_flush *flush; /* The one in progress, or NULL. */
    mono_ms flush_at;
};

/* A member has the key of its routes, so that reports show a failure where its pages are. */
static void write_key(struct buf *key, struct address address)
{
    const struct label to = { STR("to"), address.receiver->name };
    const struct label topic = { STR("rotation"), address.topic };
    buf_c(key, "announcement{}");
    if (address.is_member) {
        buf_c(key, "/rotation");
        labels_write(key, (struct labels){ &to, 1 });
    }
    buf_byte(key, ':');
    labels_write(key, (struct labels){ &topic, address.topic.n > 0 ? 1 : 0 });
}

void outbox_read_known(struct announcer *announcer, struct address address,
                       struct notify_known *known)
{
    if (!address.receiver)
        return;
    struct buf key = {};
    write_key(&key, address);
    notifier_read_known(announcer->notifier, &announcer->scratch, buf_view(&key), address.receiver,
                        known);
    buf_deinit(&key);
}

/* Keeps the alerts that are not too old, apart from `sent`. */
static void keep_waiting(struct announcer *announcer, struct outbox *outbox,
                         const struct notify_alert *sent, size_t sent_count)
{
    size_t kept = 0;
    for (size_t i = 0, k = 0; i < outbox->slots_count; i++) {
        struct alert_slot *slot = outbox->slots[i];
        const bool is_sent = k < sent_count && sent[k].slot == slot;
        k += is_sent;
        const wall_ms age_ms = wire_time_to_ms(announcer->wall) - wire_time_to_ms(slot->updated_at);
        if (is_sent || age_ms >= ANNOUNCE_AGE_MS)
            alert_slot_release(slot);
        else
            outbox->slots[kept++] = slot;
    }
    outbox->slots_count = kept;
}

static void clear(struct outbox *outbox)
{
    while (outbox->slots_count > 0)
        alert_slot_release(outbox->slots[--outbox->slots_count]);
}

void outbox_add(struct announcer *announcer, struct address address, struct alert_spec spec)
{
    if (!address.receiver || address.receiver->n == 0)
        return;
    struct buf name = {};
    write_key(&name, address);
    const size_t key_bytes = name.n;
    buf_str(&name, address.receiver->name);
    struct outbox *outbox = map_get(&announcer->outboxes, buf_view(&name));
    if (outbox) {
        buf_deinit(&name);
    } else {
        outbox = MEM_NEW(struct outbox);
        *outbox = (struct outbox){ .name = name,
                                   .key_bytes = key_bytes,
                                   .has_topic = address.topic.n > 0 };
        map_put(&announcer->outboxes, buf_view(&outbox->name), outbox);
    }
    if (outbox->has_topic)
        clear(outbox);

    /* The alert must still fire in the last of its flushes. */
    struct alert_slot *slot;
    spec.updated_at = announcer->wall;
    spec.ends_at = wire_time_add_ms(announcer->wall, 2 * ANNOUNCE_AGE_MS);
    if (outbox->slots_count == WAITING_MAX ||
        alert_store_put(announcer->items, announcer->wall, &spec, &slot) == ALERT_REJECTED || !slot)
        return;
    for (size_t i = 0; i < outbox->slots_count; i++)
        if (outbox->slots[i] == slot)
            return; /* The member is on duty for two subscribers. */

    alert_slot_retain(slot);
    MEM_RESERVE(outbox->slots, outbox->slots_capacity, outbox->slots_count + 1);
    outbox->slots[outbox->slots_count++] = slot;
    announcer->outboxes_at = announcer->now;
}

static void start_flush(struct announcer *announcer, struct outbox *outbox,
                        const struct notify_receiver *receiver)
{
    static const struct matchers no_matchers = {};
    struct notify_alert *alerts = mem_alloc_array(outbox->slots_count, sizeof *alerts);
    for (size_t i = 0; i < outbox->slots_count; i++) {
        alert_slot_retain(outbox->slots[i]);
        alerts[i] = (struct notify_alert){ .slot = outbox->slots[i], .state = ALERT_FIRING };
    }
    const struct notify_flush_spec spec = {
        .owner = outbox,
        .receivers = announcer->receivers,
        .receiver = (size_t)(receiver - announcer->receivers->v),
        .group_key = str_sub(buf_view(&outbox->name), 0, outbox->key_bytes),
        .origin.is_announcement = true,
        .sends_once = !outbox->has_topic,
        .matchers = &no_matchers,
        .repeat_interval_ms = REPEAT_MS,
        .timeout_ms = FLUSH_MS,
        .tick = announcer->wall,
        .taken = announcer->wall,
    };
    outbox->flush =
        notifier_flush(announcer->notifier, announcer->now, &spec, alerts, outbox->slots_count);
    outbox->flush_at = mono_add(announcer->now, FLUSH_MS);
}

static void outbox_free(struct outbox *outbox)
{
    clear(outbox);
    mem_free(outbox->slots);
    buf_deinit(&outbox->name);
    mem_free(outbox);
}

void outbox_step(struct announcer *announcer)
{
    struct map kept = {};
    announcer->outboxes_at = MONO_NEVER;
    struct outbox *outbox;
    for (size_t cursor = 0; (outbox = map_next(&announcer->outboxes, &cursor)) != nullptr;) {
        const struct str name = buf_view(&outbox->name);
        const struct notify_receiver *receiver =
            map_get(&announcer->by_name, str_from(name, outbox->key_bytes));
        keep_waiting(announcer, outbox, /*sent=*/nullptr, 0);
        if (!outbox->flush && (!receiver || outbox->slots_count == 0)) {
            outbox_free(outbox);
            continue;
        }
        map_put(&kept, name, outbox);
        if (!outbox->flush && !mono_before(announcer->now, outbox->flush_at))
            start_flush(announcer, outbox, receiver);
        if (!outbox->flush)
            announcer->outboxes_at = mono_min(announcer->outboxes_at, outbox->flush_at);
    }
    map_deinit(&announcer->outboxes);
    announcer->outboxes = kept;

    uint32_t cursor = 0;
    (void)alert_store_gc(announcer->items, ALERT_GC_REGULAR, announcer->wall, &cursor, SIZE_MAX);
}

void announcer_flush_done(struct announcer *announcer, const struct notify_flush *flush)
{
    struct outbox *outbox = notify_flush_owner(flush);
    outbox->flush = nullptr;
    announcer->outboxes_at = (mono_ms){};
    if (!notify_flush_ok(flush)) {
        counter_add_shared(&announcements_failed, 1);
        return;
    }
    size_t count;
    const struct notify_alert *sent = notify_flush_alerts(flush, &count);
    keep_waiting(announcer, outbox, sent, count);
    outbox->flush_at = (mono_ms){};
}

void outbox_interrupt(struct announcer *announcer, bool discards, struct notify_out *out)
{
    struct outbox *outbox;
    for (size_t cursor = 0; (outbox = map_next(&announcer->outboxes, &cursor)) != nullptr;) {
        if (outbox->flush)
            notifier_abandon(announcer->notifier, outbox->flush, out);
        outbox->flush = nullptr;
        outbox->flush_at = (mono_ms){};
        if (discards)
            outbox_free(outbox);
    }
    if (discards)
        map_deinit(&announcer->outboxes);
    announcer->outboxes_at = (mono_ms){};
}
