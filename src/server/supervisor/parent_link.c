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

#include "base/lock.h"
#include "base/log.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/wire/pb.h"
#include "io/os/clock_io.h"
#include "io/os/loop_thread.h"
#include "io/os/progress.h"
#include "io/sandbox/fd_passing.h"
#include "server/supervisor/channel.h"
#include "server/supervisor/file_snapshot.h"
#include "server/supervisor/policy.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/prctl.h>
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
struct keyed_list {
    uint64_t key;
    struct buf encoded;
};

struct parent_link {
    struct alerting_link interface;
    struct runtime *runtime;
    struct memory_policy *memory;
    struct loop *loop;
    struct loop_thread thread;
    struct channel *channel;
    struct loop_timer heartbeat_timer, hold_timer;
    struct loop_call flush_call;

    /* The progress of the main thread during startup. */
    struct progress startup;
    clockid_t main_clock;
    struct timespec main_cpu_time;

    struct mutex lock; /* Protects the fields up to gossip_lock. Rank: leaf. */
    pthread_cond_t received;
    struct message_queue inbox, outbox;
    size_t channel_bytes; /* The bytes that the channel had queued when it was last used. */
    bool flush_posted, dropping;
    struct map64 evaluations;  /* The values are struct keyed_list. */
    struct buf replicas;       /* The payload of the last MESSAGE_REPLICAS. */
    struct buf alerting_files; /* The payload of the last MESSAGE_ALERTING_FILES. */

    struct mutex gossip_lock; /* Protects the receiver and is held while it runs. */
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

static void queue_add(struct message_queue *q, enum message_type type, struct buf *payload)
{
    struct message *m = MEM_NEW(struct message);
    *m = (struct message){ .type = type, .payload = *payload };
    *payload = (struct buf){ 0 };
    *(q->last ? &q->last->next : &q->first) = m;
    q->last = m;
    q->bytes += m->payload.n;
}

/* Removes the first message and moves its payload to *payload. The queue must not be empty. */
static enum message_type queue_take(struct message_queue *q, struct buf *payload)
{
    struct message *m = q->first;
    const enum message_type type = m->type;
    q->first = m->next;
    if (!q->first)
        q->last = NULL;
    q->bytes -= m->payload.n;
    *payload = m->payload;
    mem_free(m);
    return type;
}

static struct keyed_list *list_for(struct map64 *lists, uint64_t key)
{
    struct keyed_list *list = map64_get(lists, key);
    if (!list) {
        list = MEM_NEW(struct keyed_list);
        list->key = key;
        map64_put(lists, key, list);
    }
    return list;
}

static void lists_free(struct map64 *lists)
{
    struct keyed_list *list;
    for (size_t cursor = 0; (list = map64_next(lists, &cursor)) != NULL;) {
        buf_deinit(&list->encoded);
        mem_free(list);
    }
    map64_deinit(lists);
}

/* ---- sending ---- */

/* The caller holds the lock. */
static void request_flush(struct parent_link *l)
{
    if (!l->flush_posted)
        loop_post(l->loop, &l->flush_call);
    l->flush_posted = true;
}

/* Queues a message and takes over its payload. The caller holds the lock. */
static void send_locked(struct parent_link *l, enum message_type type, struct buf *payload)
{
    if (type == MESSAGE_ALERTS || type == MESSAGE_GOSSIP) {
        const bool full = l->outbox.bytes + l->channel_bytes > QUEUED_BYTES_MAX;
        if (full && !l->dropping)
            log_warn("The queue to the main process is full, dropping alerts and gossip messages");
        l->dropping = full;
        if (full) {
            buf_deinit(payload);
            return;
        }
    }

    if (payload->n > MESSAGE_BYTES_MAX) {
        log_warn("Dropping a message to the main process because it is too large",
                 LOG_INT("type", type), LOG_INT("bytes", payload->n));
        buf_deinit(payload);
        return;
    }
    queue_add(&l->outbox, type, payload);
    request_flush(l);
}

static void send_message(struct parent_link *l, enum message_type type, struct buf *payload)
{
    mutex_lock(&l->lock);
    send_locked(l, type, payload);
    mutex_unlock(&l->lock);
}

static void flush_outbox(void *arg)
{
    struct parent_link *l = arg;
    mutex_lock(&l->lock);
    struct message_queue messages = l->outbox;
    const bool holds_alerts = l->evaluations.count > 0;
    l->outbox = (struct message_queue){ 0 };
    l->channel_bytes = channel_queued_bytes(l->channel) + messages.bytes;
    l->flush_posted = false;
    mutex_unlock(&l->lock);

    for (struct buf payload; messages.first; buf_deinit(&payload)) {
        const enum message_type type = queue_take(&messages, &payload);
        channel_send(l->channel, type, buf_view(&payload));
    }

    if (holds_alerts && !timer_is_armed(&l->hold_timer.entry))
        loop_timer_in(l->loop, &l->hold_timer, ALERTS_HOLD_MS);
}

/* The main thread makes progress if it has run at all. That covers every step of the startup, however
 * slow the disk or the CPU is. */
static void observe_startup(struct parent_link *l)
{
    struct timespec now = { 0 };
    if (clock_gettime(l->main_clock, &now) != 0 || now.tv_sec != l->main_cpu_time.tv_sec ||
        now.tv_nsec != l->main_cpu_time.tv_nsec)
        progress_record(&l->startup);
    l->main_cpu_time = now;
}

static void end_startup(struct parent_link *l)
{
    if (l->is_starting)
        progress_stop(&l->startup);
    l->is_starting = false;
    buf_deinit(&l->start);
}

static void send_heartbeat(void *arg)
{
    struct parent_link *l = arg;
    mutex_lock(&l->lock);
    l->channel_bytes = channel_queued_bytes(l->channel);
    mutex_unlock(&l->lock);

    observe_startup(l);
    progress_check(loop_now(l->loop));
    channel_send(l->channel, MESSAGE_HEARTBEAT, str_c(progress_stalled()));
}

/* ---- the interface for the Prometheus component ---- */

static void send_held_alerts(void *arg)
{
    struct parent_link *l = arg;
    struct keyed_list *held;
    mutex_lock(&l->lock);
    for (size_t cursor = 0; (held = map64_next(&l->evaluations, &cursor)) != NULL;)
        if (held->encoded.n)
            send_locked(l, MESSAGE_ALERTS, &held->encoded);
    mutex_unlock(&l->lock);
}

static void end_evaluation(void *arg, uint64_t group, bool complete)
{
    struct parent_link *l = arg;
    struct buf message = { 0 };
    mutex_lock(&l->lock);
    struct keyed_list *held = map64_remove(&l->evaluations, group);
    if (held)
        message = held->encoded;
    if (message.n == 0)
        protocol_alerts_begin(&message, group);
    if (complete)
        protocol_alerts_end(&message);
    send_locked(l, MESSAGE_ALERTS, &message);
    mutex_unlock(&l->lock);
    mem_free(held);
}

static void publish(void *arg, uint64_t group, const struct alert_spec *alerts, size_t n)
{
    struct parent_link *l = arg;
    struct buf part = { 0 };

    /* The lock is released between parts, so that very many alerts do not delay the heartbeat. */
    for (size_t i = 0; i < n; buf_reset(&part)) {
        while (i < n && part.n < ALERTS_PART_BYTES)
            protocol_alerts_write(&part, &alerts[i++]);

        mutex_lock(&l->lock);
        struct keyed_list *list = list_for(&l->evaluations, group);
        struct buf *held = &list->encoded;
        if (held->n == 0)
            protocol_alerts_begin(held, group);
        buf_str(held, buf_view(&part));
        if (held->n >= ALERTS_PART_BYTES)
            send_locked(l, MESSAGE_ALERTS, held);
        request_flush(l);
        mutex_unlock(&l->lock);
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

static void set_rules(void *arg, uint64_t hash, uint64_t count)
{
    struct buf message = { 0 };
    pb_write_u64(&message, 1, hash);
    pb_write_u64(&message, 2, count);
    send_message(arg, MESSAGE_RULES, &message);
}

static void broadcast(void *arg, struct str key, struct str bytes)
{
    struct buf message = { 0 };
    pb_write_str(&message, 1, key);
    pb_write_str(&message, 2, bytes);
    send_message(arg, MESSAGE_GOSSIP, &message);
}

static struct str_list list_replicas(void *arg, struct arena *a)
{
    struct parent_link *l = arg;
    mutex_lock(&l->lock);
    struct str_list hosts = protocol_strings_read(a, buf_view(&l->replicas), 1);
    mutex_unlock(&l->lock);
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

static void pass_to_main_thread(struct parent_link *l, enum message_type type, struct str payload)
{
    struct buf copy = { 0 };
    buf_str(&copy, payload);
    mutex_lock(&l->lock);
    queue_add(&l->inbox, type, &copy);
    pthread_cond_signal(&l->received);
    mutex_unlock(&l->lock);
}

static void receive(void *arg, enum message_type type, struct str payload)
{
    struct parent_link *l = arg;
    struct pb_field f[3];
    if (type == MESSAGE_STOP) {
        runtime_quit(l->runtime);
    } else if (type == MESSAGE_MEMORY) {
        (void)pb_last_fields(payload, f, ARRAY_LEN(f));
        memory_set_other_process(l->memory, pb_u64(&f[1]));
    } else if (type == MESSAGE_GOSSIP) {
        mutex_lock(&l->gossip_lock);
        if (l->receive_gossip && pb_last_fields(payload, f, ARRAY_LEN(f)))
            l->receive_gossip(l->gossip_arg, f[1].bytes, f[2].bytes);
        mutex_unlock(&l->gossip_lock);
    } else if (type == MESSAGE_REPLICAS || type == MESSAGE_ALERTING_FILES) {
        struct buf *latest = type == MESSAGE_REPLICAS ? &l->replicas : &l->alerting_files;
        mutex_lock(&l->lock);
        buf_reset(latest);
        buf_str(latest, payload);
        mutex_unlock(&l->lock);
    } else if (type == MESSAGE_RELOAD_FAILED) { /* It arrives at most once. */
        loop_post(runtime_loop(l->runtime), &l->failure_call);
    } else {
        pass_to_main_thread(l, type, payload);
        if (type == MESSAGE_RELOAD)
            reload_request(runtime_reload(l->runtime), NULL);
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
static enum message_type wait_for_message(struct parent_link *l, struct buf *payload)
{
    mutex_lock(&l->lock);
    while (!l->inbox.first)
        pthread_cond_wait(&l->received, &l->lock.m);
    const enum message_type type = queue_take(&l->inbox, payload);
    mutex_unlock(&l->lock);
    return type;
}

/* ---- configuration ---- */

/* Encodes the files that have been read in out, which is left empty if they are too large. */
static void encode_files(struct parent_link *l, struct buf *out)
{
    file_snapshot_encode(l->files, out);
    if (out->n < MESSAGE_BYTES_MAX - ALERTS_PART_BYTES)
        return;

    log_warn("The rule files are too large to keep, so a restart of the metrics process will read "
             "them from disk",
             LOG_INT("bytes", out->n));
    buf_deinit(out);
}

bool parent_link_use_proposed(struct parent_link *l)
{
    file_snapshot_decode(l->files, l->start_fields[START_PROPOSED].bytes);
    return pb_bool(&l->start_fields[START_HAS_PROPOSED]);
}

bool parent_link_has_accepted(const struct parent_link *l)
{
    return l->start_fields[START_ACCEPTED].bytes.n > 0;
}

void parent_link_use_accepted(struct parent_link *l)
{
    file_snapshot_decode(l->files, l->start_fields[START_ACCEPTED].bytes);
}

void parent_link_report_load(struct parent_link *l, const struct err *error)
{
    struct buf files = { 0 }, message = { 0 };
    if (error) {
        pb_write_str(&message, 1, err_text(error));
    } else {
        encode_files(l, &files);
        pb_write_str(&message, 2, buf_view(&files));
    }
    send_message(l, MESSAGE_LOADED, &message);
    buf_deinit(&files);
}

void parent_link_begin_reload(struct parent_link *l)
{
    struct buf files;
    const enum message_type type = wait_for_message(l, &files);
    ASSERT(type == MESSAGE_RELOAD);
    file_snapshot_decode(l->files, buf_view(&files));
    buf_deinit(&files);
    l->owes_result = true;
}

static void reload_ended(void *arg, bool ok, wall_ms at)
{
    struct parent_link *l = arg;
    (void)at;
    if (!l->owes_result)
        return;

    l->owes_result = false;
    parent_link_report_load(l, ok ? NULL : reload_error(runtime_reload(l->runtime)));
    file_snapshot_decode(l->files, STR_EMPTY);
}

void parent_link_get_alerting_files(struct parent_link *l, struct file_snapshot *out)
{
    mutex_lock(&l->lock);
    file_snapshot_decode(out, buf_view(&l->alerting_files));
    mutex_unlock(&l->lock);
}

/* ---- life cycle ---- */

bool parent_link_announce(const int *fds)
{
    prctl(PR_SET_NAME, "tocsin-metrics");

    /* Only the main process reports to systemd. */
    unsetenv("NOTIFY_SOCKET");
    unsetenv("WATCHDOG_USEC");

    /* If the kernel must kill a process to free memory, it should choose this one. */
    int score = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    if (score >= 0) {
        if (write(score, "1000", 4) < 0)
            log_debug("Failed to raise the OOM score of the metrics process");
        close(score);
    }

    /* A sandboxed parent may be unable to open this file itself. */
    const pid_t pid = getpid();
    int statm = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    bool ok = fd_passing_send(fds[CHILD_CONNECTIONS], &pid, sizeof pid, &statm, statm >= 0);
    if (statm >= 0)
        close(statm);
    return ok;
}

bool parent_link_start(struct runtime *runtime, struct process *process, int channel_fd,
                       struct parent_link **out, struct err *err)
{
    struct parent_link *l = *out = MEM_NEW(struct parent_link);
    l->interface = (struct alerting_link){ .arg = l,
                                           .publish = publish,
                                           .evaluated = end_evaluation,
                                           .set_groups = set_groups,
                                           .set_rules = set_rules,
                                           .broadcast = broadcast,
                                           .replicas = list_replicas,
                                           .set_conditions = set_conditions };
    l->runtime = runtime;
    l->memory = process->memory;
    l->files = file_snapshot_new(process->fs);
    arena_init(&l->arena, ARENA_NO_LIMIT);
    mutex_init(&l->lock);
    mutex_init(&l->gossip_lock);
    pthread_cond_init(&l->received, NULL);

    l->flush_call = (struct loop_call){ .run = flush_outbox, .arg = l };
    l->failure_call = (struct loop_call){ .run = report_failed_reload, .arg = l };
    l->heartbeat_timer = (struct loop_timer){ .fire = send_heartbeat, .arg = l };
    l->hold_timer = (struct loop_timer){ .fire = send_held_alerts, .arg = l };
    l->loop = loop_new_timed("parent-link");
    l->channel = channel_new(&(struct channel_options){ .loop = l->loop,
                                                        .fd = channel_fd,
                                                        .message_bytes_max = UINT32_MAX,
                                                        .receive = receive,
                                                        .closed = parent_closed,
                                                        .arg = l });
    l->is_starting = true;
    pthread_getcpuclockid(pthread_self(), &l->main_clock);
    progress_start(&l->startup, "main");
    send_heartbeat(l);
    loop_timer_every(l->loop, &l->heartbeat_timer, HEARTBEAT_INTERVAL_MS);
    if (!loop_thread_start(&l->thread, "parent-link", l->loop, err))
        return false;

    const enum message_type type = wait_for_message(l, &l->start);
    const struct str start = buf_view(&l->start);
    ASSERT(type == MESSAGE_START);
    (void)pb_last_fields(start, l->start_fields, START_FIELDS);
    process->external_url = arena_str(&l->arena, l->start_fields[START_EXTERNAL_URL].bytes);
    process->listen_addresses = protocol_strings_read(&l->arena, start, START_LISTEN_ADDRESS);
    process->config_fs = file_snapshot_fs(l->files);
    process->alerting = &l->interface;
    return true;
}

void parent_link_set_gossip_receiver(struct parent_link *l,
                                     void (*receiver)(void *arg, struct str key, struct str bytes),
                                     void *arg)
{
    mutex_lock(&l->gossip_lock);
    l->receive_gossip = receiver;
    l->gossip_arg = arg;
    mutex_unlock(&l->gossip_lock);
}

void parent_link_join_reloads(struct parent_link *l)
{
    reload_add(runtime_reload(l->runtime),
               &(struct reload_participant){ .arg = l, .ended = reload_ended });
}

void parent_link_ready(struct parent_link *l, int64_t settle_ms)
{
    struct buf files = { 0 }, message = { 0 };
    end_startup(l);
    encode_files(l, &files);
    file_snapshot_decode(l->files, STR_EMPTY);
    pb_write_str(&message, 1, buf_view(&files));
    pb_write_i64(&message, 2, settle_ms);
    send_message(l, MESSAGE_READY, &message);
    buf_deinit(&files);
}

void parent_link_drained(struct parent_link *l)
{
    send_message(l, MESSAGE_DRAINED, &(struct buf){ 0 });
}

static bool is_flushed(void *arg)
{
    return channel_queued_bytes(((struct parent_link *)arg)->channel) == 0;
}

void parent_link_free(struct parent_link *l)
{
    if (!l)
        return;
    loop_thread_drain(&l->thread, FLUSH_MS, is_flushed, l);
    channel_free(l->channel);
    loop_free(l->loop);

    struct message_queue *queues[] = { &l->inbox, &l->outbox };
    for (size_t i = 0; i < ARRAY_LEN(queues); i++)
        for (struct buf payload; queues[i]->first; buf_deinit(&payload))
            queue_take(queues[i], &payload);

    lists_free(&l->evaluations);
    buf_deinit(&l->replicas);
    buf_deinit(&l->alerting_files);
    end_startup(l);
    file_snapshot_free(l->files);
    arena_deinit(&l->arena);
    pthread_cond_destroy(&l->received);
    mutex_deinit(&l->gossip_lock);
    mutex_deinit(&l->lock);
    mem_free(l);
}
