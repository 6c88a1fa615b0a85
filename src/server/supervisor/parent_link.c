/* The child's side of protocol.h.
 *
 * Any thread adds messages to the outbox, and the link's thread moves them to the channel. Messages
 * for the main thread are left in `inbox`. The parent sends the next of those only after the child
 * has replied, so a short queue is enough.
 *
 * The alerts of a rule group are collected until its evaluation ends. They are sent earlier, as an
 * incomplete message, if they are many or if the evaluation goes on for long. A slow or crashing
 * rule therefore does not hold back the alerts of the rules before it. */
#include "server/supervisor/parent_link.h"

#include "base/dropped.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/wire/pb.h"
#include "io/os/clock_io.h"
#include "io/os/cond.h"
#include "io/os/loop_thread.h"
#include "io/os/progress.h"
#include "server/child/channel.h"
#include "server/child/file_snapshot.h"
#include "server/supervisor/protocol.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#define ALERTS_PART_BYTES ((size_t)256 << 10)
#define ALERTS_HOLD_MS    100
#define FLUSH_MS          2000

/* Alerts and gossip are dropped while this much is queued. Their senders repeat them later. */
#define QUEUED_BYTES_MAX ((size_t)64 << 20)

struct message {
    struct message *next;
    enum message_type type;
    struct buf payload;
};
struct message_queue {
    struct message *first, *last;
    size_t bytes;
};

/* The unsent alerts of a rule group, under the key of the group. */
struct held_alerts {
    uint64_t key;
    struct buf encoded;
};

struct parent_link {
    struct alerting_link interface;
    struct runtime *runtime;
    struct memory_policy *memory;
    struct memory_demand reported_demand;
    uint64_t parent_bytes; /* The memory of the other processes. */
    struct loop_call demand_call;
    atomic_bool is_demand_posted;
    struct loop *loop;
    struct loop_thread thread;
    struct channel *channel;
    struct loop_timer heartbeat_timer, hold_timer;
    struct loop_call flush_call;

    /* The progress of the main thread during startup. */
    struct progress startup;
    clockid_t main_clock;
    struct timespec main_cpu_time;

    struct mutex lock; /* Protects the fields up to gossip_lock. Rank 9. */
    struct cond received;
    struct message_queue inbox, outbox;
    size_t channel_bytes; /* The bytes that the channel had queued when it was last used. */
    bool flush_posted, dropping;
    struct map64 evaluations;  /* The values are struct held_alerts. */
    struct buf replicas;       /* The payload of the last MESSAGE_REPLICAS. */
    struct buf alerting_files; /* The payload of the last MESSAGE_ALERTING_FILES. */

    struct mutex gossip_lock; /* Protects the receiver and is held while it runs. Rank 1. */
    void (*receive_gossip)(void *arg, struct str key, struct str bytes);
    void *gossip_arg;

    /* These fields belong to the main thread. */
    struct arena arena;
    struct file_snapshot *files;
    struct buf start; /* The payload of MESSAGE_START. */
    bool is_starting;
    struct pb_field start_fields[START_FIELDS];
    struct loop_call failure_call;
    bool owes_result; /* The parent waits for the result of the current reload. */
};

static void queue_add(struct message_queue *queue, enum message_type type, struct buf *payload)
{
    struct message *message = MEM_NEW(struct message);
    *message = (struct message){ .type = type, .payload = *payload };
    *payload = (struct buf){ 0 };
    if (queue->last)
        queue->last->next = message;
    else
        queue->first = message;
    queue->last = message;
    queue->bytes += message->payload.n;
}

/* Removes the first message and moves its payload to *payload. The queue must not be empty. */
static enum message_type queue_take(struct message_queue *queue, struct buf *payload)
{
    struct message *message = queue->first;
    const enum message_type type = message->type;
    queue->first = message->next;
    if (!queue->first)
        queue->last = NULL;
    queue->bytes -= message->payload.n;
    *payload = message->payload;
    mem_free(message);
    return type;
}

static void queue_clear(struct message_queue *queue)
{
    while (queue->first) {
        struct buf payload;
        queue_take(queue, &payload);
        buf_deinit(&payload);
    }
}

/* Returns the held alerts of a rule group, and creates the entry if necessary. */
static struct held_alerts *held_alerts_of(struct map64 *evaluations, uint64_t key)
{
    struct held_alerts *alerts_of_group = map64_get(evaluations, key);
    if (!alerts_of_group) {
        alerts_of_group = MEM_NEW(struct held_alerts);
        alerts_of_group->key = key;
        map64_put(evaluations, key, alerts_of_group);
    }
    return alerts_of_group;
}

static void held_alerts_free(struct map64 *evaluations)
{
    struct held_alerts *alerts_of_group;
    for (size_t cursor = 0; (alerts_of_group = map64_next(evaluations, &cursor)) != NULL;) {
        buf_deinit(&alerts_of_group->encoded);
        mem_free(alerts_of_group);
    }
    map64_deinit(evaluations);
}

/* ---- sending ---- */

/* The caller holds the lock. */
static void request_flush(struct parent_link *link)
{
    if (!link->flush_posted)
        loop_post(link->loop, &link->flush_call);
    link->flush_posted = true;
}

/* Queues a message and takes over its payload. The caller holds the lock. */
static void send_locked(struct parent_link *link, enum message_type type, struct buf *payload)
{
    if (type == MESSAGE_ALERTS || type == MESSAGE_GOSSIP) {
        const bool full = link->outbox.bytes + link->channel_bytes > QUEUED_BYTES_MAX;
        if (full && !link->dropping)
            log_warn("The queue to the main process is full, dropping alerts and gossip messages");
        link->dropping = full;
        if (full) {
            dropped_count(DROPPED_PROCESS_MESSAGE);
            buf_deinit(payload);
            return;
        }
    }

    if (payload->n > MESSAGE_BYTES_MAX) {
        dropped_count(DROPPED_PROCESS_MESSAGE);
        log_warn("Dropping a message to the main process because it is too large",
                 LOG_INT("type", type), LOG_INT("bytes", payload->n));
        buf_deinit(payload);
        return;
    }
    queue_add(&link->outbox, type, payload);
    request_flush(link);
}

static void send_message(struct parent_link *link, enum message_type type, struct buf *payload)
{
    mutex_lock(&link->lock);
    send_locked(link, type, payload);
    mutex_unlock(&link->lock);
}

/* Moves the queued messages to the channel, on the link's thread. */
static void flush_outbox(void *arg)
{
    struct parent_link *link = arg;
    mutex_lock(&link->lock);
    struct message_queue messages = link->outbox;
    const bool holds_alerts = link->evaluations.count > 0;
    link->outbox = (struct message_queue){ 0 };
    link->channel_bytes = channel_queued_bytes(link->channel) + messages.bytes;
    link->flush_posted = false;
    mutex_unlock(&link->lock);

    while (messages.first) {
        struct buf payload;
        const enum message_type type = queue_take(&messages, &payload);
        channel_send(link->channel, (uint8_t)type, buf_view(&payload));
        buf_deinit(&payload);
    }

    if (holds_alerts && !timer_is_armed(&link->hold_timer.entry))
        loop_timer_in(link->loop, &link->hold_timer, ALERTS_HOLD_MS);
}

/* The main thread makes progress if it has run at all. That covers every step of the startup,
 * however slow the disk or the CPU is. */
static void observe_startup(struct parent_link *link)
{
    struct timespec now = { 0 };
    if (clock_gettime(link->main_clock, &now) != 0 || now.tv_sec != link->main_cpu_time.tv_sec ||
        now.tv_nsec != link->main_cpu_time.tv_nsec)
        progress_record(&link->startup);
    link->main_cpu_time = now;
}

static void end_startup(struct parent_link *link)
{
    if (link->is_starting)
        progress_stop(&link->startup);
    link->is_starting = false;
    buf_deinit(&link->start);
}

/* Tells the parent what this process could free for it. The parent has been counting the memory of
 * clients as free, so if it is short, the allocator must first return what those have released. */
static void report_demand(struct parent_link *link)
{
    (void)memory_check(link->memory, MEMORY_QUERIES, link->parent_bytes, /*more_bytes=*/0);

    struct buf demand = { 0 };
    if (protocol_demand_update(link->memory, &link->reported_demand, &demand))
        channel_send(link->channel, MESSAGE_DEMAND, buf_view(&demand));
    buf_deinit(&demand);
}

static void report_grown_demand(void *arg)
{
    struct parent_link *link = arg;
    link->is_demand_posted = false;
    report_demand(link);
}

/* Clients can take all free memory between two heartbeats, and the parent would reject alerts. */
static void on_demand_grown(void *arg)
{
    struct parent_link *link = arg;
    if (!atomic_exchange(&link->is_demand_posted, true))
        loop_post(link->loop, &link->demand_call);
}

static void send_heartbeat(void *arg)
{
    struct parent_link *link = arg;
    mutex_lock(&link->lock);
    link->channel_bytes = channel_queued_bytes(link->channel);
    mutex_unlock(&link->lock);

    observe_startup(link);
    progress_check(loop_now(link->loop));
    channel_send(link->channel, MESSAGE_HEARTBEAT, str_c(progress_stalled()));
    report_demand(link);
}

/* ---- the interface for the Prometheus component ---- */

static void send_held_alerts(void *arg)
{
    struct parent_link *link = arg;
    struct held_alerts *held;
    mutex_lock(&link->lock);
    for (size_t cursor = 0; (held = map64_next(&link->evaluations, &cursor)) != NULL;)
        if (held->encoded.n)
            send_locked(link, MESSAGE_ALERTS, &held->encoded);
    mutex_unlock(&link->lock);
}

static void end_evaluation(void *arg, uint64_t group, bool complete)
{
    struct parent_link *link = arg;
    struct buf message = { 0 };
    mutex_lock(&link->lock);
    struct held_alerts *held = map64_remove(&link->evaluations, group);
    if (held)
        message = held->encoded;
    if (message.n == 0)
        protocol_alerts_begin(&message, group);
    if (complete)
        protocol_alerts_end(&message);
    send_locked(link, MESSAGE_ALERTS, &message);
    mutex_unlock(&link->lock);
    mem_free(held);
}

/* Adds alerts to those held for a rule group, and sends them early if they fill a part. */
static void publish(void *arg, uint64_t group, const struct alert_spec *alerts, size_t n)
{
    struct parent_link *link = arg;
    struct buf part = { 0 };

    /* The lock is released between parts, so that very many alerts do not delay the heartbeat. */
    for (size_t i = 0; i < n;) {
        buf_reset(&part);
        while (i < n && part.n < ALERTS_PART_BYTES)
            protocol_alerts_write(&part, &alerts[i++]);

        mutex_lock(&link->lock);
        struct held_alerts *alerts_of_group = held_alerts_of(&link->evaluations, group);
        struct buf *held = &alerts_of_group->encoded;
        if (held->n == 0)
            protocol_alerts_begin(held, group);
        buf_str(held, buf_view(&part));
        if (held->n >= ALERTS_PART_BYTES)
            send_locked(link, MESSAGE_ALERTS, held);

        /* Even with nothing to send, the flush starts the timer for the held alerts. */
        request_flush(link);
        mutex_unlock(&link->lock);
    }

    buf_deinit(&part);
}

static void set_groups(void *arg, const uint64_t *groups, size_t n)
{
    struct buf message = { 0 };
    for (size_t i = 0; i < n; i++)
        buf_le64(&message, groups[i]);
    send_message(arg, MESSAGE_GROUPS, &message);
}

static void set_rules(void *arg, uint64_t hash, uint64_t count, uint64_t labels_hash)
{
    struct buf message = { 0 };
    pb_write_u64(&message, RULES_FIELD_HASH, hash);
    pb_write_u64(&message, RULES_FIELD_COUNT, count);
    pb_write_u64(&message, RULES_FIELD_LABELS_HASH, labels_hash);
    send_message(arg, MESSAGE_RULES, &message);
}

static void broadcast(void *arg, struct str key, struct str bytes)
{
    struct buf message = { 0 };
    pb_write_str(&message, GOSSIP_FIELD_KEY, key);
    pb_write_str(&message, GOSSIP_FIELD_BYTES, bytes);
    send_message(arg, MESSAGE_GOSSIP, &message);
}

static struct str_list list_replicas(void *arg, struct arena *a)
{
    struct parent_link *link = arg;
    mutex_lock(&link->lock);
    struct str_list hosts =
        protocol_strings_read(a, buf_view(&link->replicas), REPLICAS_FIELD_HOST);
    mutex_unlock(&link->lock);
    return hosts;
}

static void set_conditions(void *arg, const struct builtin_conditions *conditions)
{
    struct buf status = { 0 };
    protocol_conditions_write(&status, conditions);
    send_message(arg, MESSAGE_STATUS, &status);
}

/* ---- receiving ---- */

static void report_failed_reload(void *arg)
{
    reload_report_failure(runtime_reload(((struct parent_link *)arg)->runtime));
}

static void pass_to_main_thread(struct parent_link *link, enum message_type type,
                                struct str payload)
{
    struct buf copy = { 0 };
    buf_str(&copy, payload);
    mutex_lock(&link->lock);
    queue_add(&link->inbox, type, &copy);
    cond_signal(&link->received);
    mutex_unlock(&link->lock);
}

/* Handles a message from the parent, on the link's thread. */
static void receive(void *arg, uint8_t type, struct str payload)
{
    struct parent_link *link = arg;
    if (type == MESSAGE_STOP) {
        runtime_quit(link->runtime);
    } else if (type == MESSAGE_MEMORY) {
        struct pb_field fields[MEMORY_FIELDS];
        (void)pb_last_fields(payload, fields, ARRAY_LEN(fields));
        link->parent_bytes = pb_u64(&fields[MEMORY_FIELD_BYTES]);
        memory_set_limit(link->memory, pb_u64(&fields[MEMORY_FIELD_LIMIT]));
        memory_set_other_process(link->memory, link->parent_bytes);
    } else if (type == MESSAGE_DEMAND) {
        memory_set_other_demand(link->memory, protocol_demand_read(payload));
    } else if (type == MESSAGE_GOSSIP) {
        struct pb_field fields[GOSSIP_FIELDS];
        mutex_lock(&link->gossip_lock);
        if (link->receive_gossip && pb_last_fields(payload, fields, ARRAY_LEN(fields)))
            link->receive_gossip(link->gossip_arg, fields[GOSSIP_FIELD_KEY].bytes,
                                 fields[GOSSIP_FIELD_BYTES].bytes);
        mutex_unlock(&link->gossip_lock);
    } else if (type == MESSAGE_REPLICAS || type == MESSAGE_ALERTING_FILES) {
        struct buf *latest = type == MESSAGE_REPLICAS ? &link->replicas : &link->alerting_files;
        mutex_lock(&link->lock);
        buf_reset(latest);
        buf_str(latest, payload);
        mutex_unlock(&link->lock);
    } else if (type == MESSAGE_RELOAD_FAILED) { /* It arrives at most once. */
        loop_post(runtime_loop(link->runtime), &link->failure_call);
    } else {
        pass_to_main_thread(link, type, payload);
        if (type == MESSAGE_RELOAD)
            reload_request(runtime_reload(link->runtime), /*request=*/NULL);
    }
}

/* Without the parent, nothing can reach this process. The TSDB recovers as it does after a crash.
 */
static void parent_closed(void *arg)
{
    (void)arg;
    _exit(1);
}

/* Blocks the main thread until the parent's next message for it arrives. The caller frees *payload.
 */
static enum message_type wait_for_message(struct parent_link *link, struct buf *payload)
{
    mutex_lock(&link->lock);
    while (!link->inbox.first)
        cond_wait(&link->received, &link->lock);
    const enum message_type type = queue_take(&link->inbox, payload);
    mutex_unlock(&link->lock);
    return type;
}

/* ---- configuration ---- */

/* Encodes the files that have been read in out, which is left empty if they are too large. */
static void encode_files(struct parent_link *link, struct buf *out)
{
    file_snapshot_encode(link->files, out);

    /* The margin leaves room for the other fields of the message. */
    if (out->n < MESSAGE_BYTES_MAX - ALERTS_PART_BYTES)
        return;

    log_warn("The rule files are too large to keep, so a restart of the metrics process will read "
             "them from disk",
             LOG_INT("bytes", out->n));
    buf_deinit(out);
}

bool parent_link_use_proposed(struct parent_link *link)
{
    file_snapshot_decode(link->files, link->start_fields[START_PROPOSED].bytes);
    return pb_bool(&link->start_fields[START_HAS_PROPOSED]);
}

bool parent_link_has_accepted(const struct parent_link *link)
{
    return link->start_fields[START_ACCEPTED].bytes.n > 0;
}

void parent_link_use_accepted(struct parent_link *link)
{
    file_snapshot_decode(link->files, link->start_fields[START_ACCEPTED].bytes);
}

void parent_link_report_load(struct parent_link *link, const struct err *error)
{
    struct buf files = { 0 }, message = { 0 };
    if (error) {
        pb_write_str(&message, LOADED_FIELD_ERROR, err_text(error));
    } else {
        encode_files(link, &files);
        pb_write_str(&message, LOADED_FIELD_FILES, buf_view(&files));
    }
    send_message(link, MESSAGE_LOADED, &message);
    buf_deinit(&files);
}

void parent_link_begin_reload(struct parent_link *link)
{
    struct buf files;
    const enum message_type type = wait_for_message(link, &files);
    ASSERT(type == MESSAGE_RELOAD);
    file_snapshot_decode(link->files, buf_view(&files));
    buf_deinit(&files);
    link->owes_result = true;
}

static void reload_ended(void *arg, bool ok, wall_ms at)
{
    struct parent_link *link = arg;
    (void)at;
    if (!link->owes_result)
        return;

    link->owes_result = false;
    parent_link_report_load(link, ok ? NULL : reload_error(runtime_reload(link->runtime)));

    /* Free the remembered files. */
    file_snapshot_decode(link->files, STR_EMPTY);
}

struct file_snapshot *parent_link_files(struct parent_link *link)
{
    return link->files;
}

void parent_link_get_alerting_files(struct parent_link *link, struct file_snapshot *out)
{
    mutex_lock(&link->lock);
    file_snapshot_decode(out, buf_view(&link->alerting_files));
    mutex_unlock(&link->lock);
}

/* ---- life cycle ---- */

bool parent_link_start(struct runtime *runtime, struct process *process, int channel_fd,
                       struct parent_link **out, struct err *err)
{
    struct parent_link *link = MEM_NEW(struct parent_link);
    *out = link;
    link->interface = (struct alerting_link){ .arg = link,
                                              .publish = publish,
                                              .evaluated = end_evaluation,
                                              .set_groups = set_groups,
                                              .set_rules = set_rules,
                                              .broadcast = broadcast,
                                              .replicas = list_replicas,
                                              .set_conditions = set_conditions };
    link->runtime = runtime;
    link->memory = process->memory;
    link->files = file_snapshot_new(process->fs);
    arena_init(&link->arena, ARENA_NO_LIMIT);
    mutex_init(&link->lock);
    mutex_init(&link->gossip_lock);
    cond_init(&link->received);

    link->flush_call = (struct loop_call){ .run = flush_outbox, .arg = link };
    link->failure_call = (struct loop_call){ .run = report_failed_reload, .arg = link };
    link->demand_call = (struct loop_call){ .run = report_grown_demand, .arg = link };
    link->heartbeat_timer = (struct loop_timer){ .fire = send_heartbeat, .arg = link };
    link->hold_timer = (struct loop_timer){ .fire = send_held_alerts, .arg = link };
    link->loop = loop_new_timed("parent-link");
    link->channel = channel_new(&(struct channel_options){ .loop = link->loop,
                                                           .fd = channel_fd,
                                                           .message_bytes_max = UINT32_MAX,
                                                           .receive = receive,
                                                           .closed = parent_closed,
                                                           .arg = link });
    link->is_starting = true;
    pthread_getcpuclockid(pthread_self(), &link->main_clock);
    progress_start(&link->startup, "main");
    memory_watch_demand(link->memory, on_demand_grown, link);
    send_heartbeat(link);
    loop_timer_every(link->loop, &link->heartbeat_timer, HEARTBEAT_INTERVAL_MS);
    if (!loop_thread_start(&link->thread, "parent-link", link->loop, err))
        return false;

    const enum message_type type = wait_for_message(link, &link->start);
    const struct str start = buf_view(&link->start);
    ASSERT(type == MESSAGE_START);
    (void)pb_last_fields(start, link->start_fields, START_FIELDS);
    process->external_url = arena_str(&link->arena, link->start_fields[START_EXTERNAL_URL].bytes);
    process->listen_addresses = protocol_strings_read(&link->arena, start, START_LISTEN_ADDRESS);
    process->config_fs = file_snapshot_fs(link->files);
    process->alerting = &link->interface;
    return true;
}

void parent_link_set_gossip_receiver(struct parent_link *link,
                                     void (*receiver)(void *arg, struct str key, struct str bytes),
                                     void *arg)
{
    mutex_lock(&link->gossip_lock);
    link->receive_gossip = receiver;
    link->gossip_arg = arg;
    mutex_unlock(&link->gossip_lock);
}

void parent_link_join_reloads(struct parent_link *link)
{
    reload_add(runtime_reload(link->runtime),
               &(struct reload_participant){ .arg = link, .ended = reload_ended });
}

void parent_link_set_readiness(struct parent_link *link, const struct startup_state *state)
{
    struct buf message = { 0 };
    pb_write_bool(&message, READINESS_FIELD_COPYING, state->is_copying);
    pb_write_u64(&message, READINESS_FIELD_INVALID_FILES, state->invalid_files);
    pb_write_u64(&message, READINESS_FIELD_MISSING_FILES, state->missing_files);
    send_message(link, MESSAGE_READINESS, &message);
}

void parent_link_ready(struct parent_link *link, int64_t settle_ms)
{
    struct buf files = { 0 }, message = { 0 };
    end_startup(link);
    encode_files(link, &files);

    /* Free the remembered files, which the parent keeps from now on. */
    file_snapshot_decode(link->files, STR_EMPTY);
    pb_write_str(&message, READY_FIELD_FILES, buf_view(&files));
    pb_write_i64(&message, READY_FIELD_SETTLE_MS, settle_ms);
    send_message(link, MESSAGE_READY, &message);
    buf_deinit(&files);
}

void parent_link_drained(struct parent_link *link)
{
    send_message(link, MESSAGE_DRAINED, &(struct buf){ 0 });
}

static bool is_flushed(void *arg)
{
    return channel_queued_bytes(((struct parent_link *)arg)->channel) == 0;
}

void parent_link_free(struct parent_link *link)
{
    if (!link)
        return;
    memory_watch_demand(link->memory, NULL, NULL);
    loop_thread_drain(&link->thread, FLUSH_MS, is_flushed, link);
    channel_free(link->channel);
    loop_free(link->loop);

    queue_clear(&link->inbox);
    queue_clear(&link->outbox);
    held_alerts_free(&link->evaluations);
    buf_deinit(&link->replicas);
    buf_deinit(&link->alerting_files);
    end_startup(link);
    file_snapshot_free(link->files);
    arena_deinit(&link->arena);
    cond_deinit(&link->received);
    mutex_deinit(&link->gossip_lock);
    mutex_deinit(&link->lock);
    mem_free(link);
}
