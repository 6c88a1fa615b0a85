/* Decides when a request that keeps being refused is given up (FE6). A refusal (enum refusal) may
 * mean that the endpoint is failing, or that it will never take these samples. Only probes tell
 * them apart:
 *
 *   UNTESTED --refused for long--> PROBING --PROBES_MIN accepted--> PROVEN --refused--> given up
 *      ^                              |                               |
 *      +----------one failed----------+---------other failure---------+
 *
 * The request waits while its probes are in flight, and they are sent only directly after a
 * refusal. An endpoint that recovers therefore almost always gets the request first. The probes
 * follow each other without a pause, so that they also meet the failing instances behind a load
 * balancer. Their samples are sent again in their turn, and are not counted in the metrics.
 *
 * A denied request that is given up here is still halved, and its halves are tried in its place. */
#include "remote/send/queue_manager_int.h"

#include "base/log.h"

enum {
    PROBES_MIN = 5,

    /* How long a request must have been refused before a probe: until the first loss, and
     * afterwards. */
    FIRST_PATIENCE_MS = 60 * 1000,
    LATER_PATIENCE_MS = 2000,

    /* A firewall can deny a steady share of the requests, and waiting for each would build up a
     * backlog. Those that come this soon after a loss do not wait. */
    DENIALS_APART_MS = 10 * 1000,

    /* The finder of later samples holds all series, and is freed if it has been idle this long. */
    FINDER_IDLE_MS = 5 * 60 * 1000,
    LOSS_LOG_INTERVAL_MS = 60 * 1000,
};

static mono_ms now_of(const struct queue_manager *manager)
{
    return loop_now(manager->sender->options.loop);
}

static enum refusal refusal_of(int status)
{
    if (status == 500 || status / 100 == 3)
        return REFUSAL_ERROR;
    return status / 100 == 4 && status != 429 ? REFUSAL_DENIAL : REFUSAL_NONE;
}

static struct refusal_state *shared_state(const struct shard *shard)
{
    ASSERT(shard->probe.refusal != REFUSAL_NONE);
    return &shard->manager->probing.of[shard->probe.refusal];
}

/* ---- probes ---- */

/* A probe has a single attempt. */
static enum post_verdict judge_probe(void *arg, int status)
{
    struct shard *shard = arg;
    shard->probe.status = status;
    return POST_GIVE_UP;
}

/* Chooses other samples for the next probe, and returns the pause before the next attempt. */
static int64_t move_on(struct shard *shard)
{
    const struct probe *probe = &shard->probe;
    struct later_samples *finder = shared_state(shard)->finder;

    /* Later samples can cost earlier ones, and of the denials only 403 can depend on their age. */
    const bool may_be_too_old = probe->refusal == REFUSAL_ERROR || probe->status == 403;
    later_samples_change_series(finder);
    if (may_be_too_old && later_samples_advance(finder, &probe->contents))
        return shard->post.config->queue.min_backoff_ms;
    return shard->post.pause_ms;
}

static void on_probe_done(void *arg, const struct post_result *result)
{
    struct shard *shard = arg;
    struct probe *probe = &shard->probe;
    struct refusal_state *shared = shared_state(shard);
    ASSERT(probe->state == PROBE_PROBING);

    /* The probes of one window repeat samples, which a working endpoint may call duplicates. After
     * a denial, any verdict on the samples shows that the request has reached the endpoint. */
    const bool is_rejected =
        result->end == POST_REJECTED && (result->status <= 400 || result->status == 409);
    const bool is_repeat = probe->contents.window == shared->accepted_window;
    if (result->end == POST_ACCEPTED ||
        (is_rejected && (is_repeat || probe->refusal == REFUSAL_DENIAL))) {
        shared->accepted_window = probe->contents.window;
        if (++probe->accepted < PROBES_MIN) {
            loop_timer_in(probe->post.loop, &probe->timer, 0);
            return;
        }
        probe->state = PROBE_PROVEN;
        post_resume(&shard->post, /*pause_ms=*/0);
        return;
    }

    int64_t pause_ms = shard->post.pause_ms;
    probe->state = PROBE_UNTESTED;
    if (probe->accepted > 0) {
        /* The same samples got different results, so the endpoint fails at random. */
        shared->has_given_up = false;
        probe->follows_loss = false;
        probe->refused_ms = 0;
    } else if (is_rejected ||
               (result->end == POST_GIVEN_UP && refusal_of(probe->status) == probe->refusal)) {
        pause_ms = move_on(shard);
    }
    post_resume(&shard->post, pause_ms);
}

static void send_probe(void *arg)
{
    post_start(arg);
}

/* Returns false if the samples for a probe are not available now. */
static bool start_probe(struct shard *shard)
{
    struct queue_manager *manager = shard->manager;
    struct probe *probe = &shard->probe;
    struct refusal_state *shared = shared_state(shard);
    if (!shared->finder)
        shared->finder = later_samples_new(manager);
    shared->used_at = now_of(manager);

    struct out_batch *samples =
        probe->refusal == REFUSAL_ERROR
            ? later_samples_find(shared->finder, shard->sending, &probe->contents)
            : later_samples_find_one(shared->finder, &probe->contents);
    if (!samples)
        return false;

    struct message_result message;
    queue_manager_encode(manager, samples, /*oldest=*/INT64_MIN, &probe->post, &message);
    probe->post.config = shard->post.config; /* The shard keeps it while its request waits. */
    probe->state = PROBE_PROBING;
    probe->accepted = 0;

    /* Its credentials can fail at once, and the request must be held before the probe ends. */
    loop_timer_in(probe->post.loop, &probe->timer, 0);
    return true;
}

/* ---- requests ---- */

static int64_t patience_ms(const struct shard *shard)
{
    const struct refusal_state *shared = shared_state(shard);
    if (!shared->has_given_up)
        return FIRST_PATIENCE_MS;

    const bool is_frequent = shard->probe.refusal == REFUSAL_DENIAL &&
                             now_of(shard->manager).ms - shared->given_up_at.ms < DENIALS_APART_MS;
    return shard->probe.follows_loss || is_frequent ? 0 : LATER_PATIENCE_MS;
}

enum post_verdict probe_judge_request(struct shard *shard, int status)
{
    struct probe *probe = &shard->probe;
    const mono_ms now = now_of(shard->manager);
    const enum refusal refusal = refusal_of(status);
    const bool is_repeated = refusal != REFUSAL_NONE && refusal == probe->refusal;
    const bool is_proven = probe->state == PROBE_PROVEN;
    ASSERT(probe->state != PROBE_PROBING);

    /* Only the time between two consecutive refusals counts. */
    if (is_repeated)
        probe->refused_ms += now.ms - probe->failed_at.ms;
    probe->refusal = refusal;
    probe->failed_at = now;
    probe->state = PROBE_UNTESTED;
    if (is_repeated && is_proven)
        return POST_GIVE_UP;

    /* Halving loses nothing, so it needs no new evidence. */
    if (refusal == REFUSAL_DENIAL && shared_state(shard)->has_given_up &&
        halving_is_possible(shard, status))
        return POST_GIVE_UP;

    const bool is_inherited =
        tail_position_cmp(shard->sending->first.record, shard->manager->inherited_end) < 0;
    const bool may_give_up =
        refusal == REFUSAL_DENIAL || (refusal == REFUSAL_ERROR && is_inherited);
    if (may_give_up && probe->refused_ms >= patience_ms(shard) && start_probe(shard))
        return POST_HOLD;
    return POST_RETRY;
}

static void log_losses(struct queue_manager *manager)
{
    struct queue_probing *probing = &manager->probing;
    if (probing->unlogged_count == 0)
        return;
    log_error("Dropped samples that the remote write endpoint refuses while it accepts others",
              LOG_STR("remote_name", manager->name), LOG_STR("url", manager->url),
              LOG_INT("count", probing->unlogged_count), LOG_ERR(&probing->last_refusal));
    probing->unlogged_count = 0;
    probing->log_due_at = mono_add(now_of(manager), LOSS_LOG_INTERVAL_MS);
}

void probe_count_loss(struct shard *shard, const struct err *refusal)
{
    struct queue_manager *manager = shard->manager;
    manager->probing.unlogged_count += out_counts_all(&shard->message.sent);
    manager->probing.last_refusal = *refusal;
    probes_tick(manager);
}

void probe_end_request(struct shard *shard, const struct post_result *result)
{
    struct queue_manager *manager = shard->manager;
    struct probe *probe = &shard->probe;
    if (result->end == POST_GIVEN_UP) {
        shared_state(shard)->has_given_up = true;
        shared_state(shard)->given_up_at = now_of(manager);
    }

    probe->state = PROBE_UNTESTED;
    probe->contents = (struct probe_contents){ 0 };
    probe->refused_ms = 0;
    probe->refusal = REFUSAL_NONE;
    probe->follows_loss = result->end == POST_GIVEN_UP;
}

/* ---- lifecycle ---- */

void probe_init(struct shard *shard)
{
    shard->probe.post = (struct post){ .loop = shard->post.loop,
                                       .client = shard->post.client,
                                       .auth = shard->post.auth,
                                       .judge = judge_probe,
                                       .done = on_probe_done,
                                       .arg = shard };
    post_init(&shard->probe.post);
    shard->probe.refusal = REFUSAL_NONE;
    shard->probe.timer = (struct loop_timer){ .fire = send_probe, .arg = &shard->probe.post };
}

void probe_deinit(struct probe *probe)
{
    loop_timer_stop(probe->post.loop, &probe->timer);
    post_deinit(&probe->post);
}

static void free_finder(struct refusal_state *shared)
{
    later_samples_free(shared->finder);
    shared->finder = NULL;
    shared->accepted_window = 0;
}

static bool is_finder_idle(const struct queue_manager *manager, enum refusal refusal)
{
    for (size_t i = 0; i < manager->shards_count; i++)
        if (manager->shards[i]->probe.refusal == refusal)
            return false;
    return now_of(manager).ms - manager->probing.of[refusal].used_at.ms >= FINDER_IDLE_MS;
}

void probes_tick(struct queue_manager *manager)
{
    if (!mono_before(now_of(manager), manager->probing.log_due_at))
        log_losses(manager);
    for (enum refusal refusal = 0; refusal < REFUSAL_NONE; refusal++)
        if (is_finder_idle(manager, refusal))
            free_finder(&manager->probing.of[refusal]);
}

void probes_stop(struct queue_manager *manager)
{
    log_losses(manager);
    for (enum refusal refusal = 0; refusal < REFUSAL_NONE; refusal++)
        free_finder(&manager->probing.of[refusal]);
}
