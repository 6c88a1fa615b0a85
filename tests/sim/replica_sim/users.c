/* Users who create, extend and expire silences and acknowledge alerts, each time on a random
 * replica. */
#include "oracle.h"

#include "silence/ack.h"

static void on_response(struct sim *s, struct node *n, struct request *r, bool ok)
{
    struct sim_silence *silence = &s->silences[r->silence];
    TRACE(s, n, "%s the write of silence %zu", ok ? "confirms" : "does not confirm", r->silence);
    silence->writing = false;
    if (!ok)
        return;

    if (!silence->confirmed)
        memcpy(silence->id, r->id, sizeof silence->id);
    silence->confirmed = true;
    oracle_silence_confirmed(s, n, r->silence);
}

/* Records that a request is about to change the silence's end time, and returns the request. */
static struct request *begin_write(struct sim *s, struct node *n, enum engine_request_kind kind,
                                   size_t index, wall_ms ends_at)
{
    struct sim_silence *silence = &s->silences[index];
    const wall_ms now = node_clock(s, n);
    silence->reordered |= now <= silence->written_at;
    silence->written_at = now;
    silence->ends_at = ends_at;
    silence->expired = kind == ENGINE_EXPIRE_SILENCE;
    silence->latest_ends_at = later(silence->latest_ends_at, ends_at);
    silence->writing = true;
    oracle_tick(s);

    struct request *r = node_request_new(kind);
    r->silence = index;
    r->done = on_response;
    return r;
}

static void submit_spec(struct node *n, struct request *r, struct silence_spec spec)
{
    struct silence_spec *copy = ARENA_NEW(&r->arena, struct silence_spec);
    *copy = spec;
    r->engine.silence = copy;
    node_submit(n, r);
}

/* Creates the silence `index`, or gives it a new end time if `listed` is not NULL. */
static void set_silence(struct sim *s, struct node *n, size_t index, const struct silence *listed)
{
    const struct sim_silence *silence = &s->silences[index];
    const struct sim_alert *alert = &s->alerts[__builtin_ctz(silence->alerts)];
    const int64_t duration_ms = sim_one_in(s, 4) ? 3600000 : sim_between(s, 20000, 180000);
    struct request *r =
        begin_write(s, n, ENGINE_SET_SILENCE, index, node_clock(s, n) + duration_ms);
    TRACE(s, n, "is asked to set silence %zu for %s, ending in %lld s", index, alert->name,
          (long long)duration_ms / 1000);

    struct matcher *matcher = ARENA_NEW(&r->arena, struct matcher);
    struct matchers *set = ARENA_NEW(&r->arena, struct matchers);
    *matcher =
        (struct matcher){ .op = MATCH_EQ, .name = STR("instance"), .value = str_c(alert->name) };
    *set = (struct matchers){ matcher, 1 };
    submit_spec(n, r,
                (struct silence_spec){
                    .id = listed ? str_of(silence->id, sizeof silence->id) : STR_EMPTY,
                    .sets = set,
                    .sets_count = 1,
                    .starts_at = listed ? listed->starts_at : wire_time_from_ms(node_clock(s, n)),
                    .ends_at = wire_time_from_ms(silence->ends_at),
                    .created_by = STR("user"),
                    .comment = STR("maintenance") });
}

/* Acknowledges the alerts of a group whose condition is active, if there are any. */
static void acknowledge(struct sim *s, struct node *n, size_t group)
{
    fingerprint fps[ALERTS];
    size_t count = 0;
    alert_set alerts = 0;
    for (size_t a = 0; a < ALERTS; a++) {
        if (s->alerts[a].group == group && s->alerts[a].active) {
            fps[count++] = s->alerts[a].fp;
            alerts |= BIT(a);
        }
    }
    if (count == 0)
        return;

    const size_t index = s->silences_count++;
    const wall_ms now = node_clock(s, n), ends_at = now + 3600000;
    s->silences[index] =
        (struct sim_silence){ .is_ack = true, .alerts = alerts, .created_at = now };
    struct request *r = begin_write(s, n, ENGINE_SET_SILENCE, index, ends_at);
    TRACE(s, n, "is asked to acknowledge the group of %s as silence %zu",
          s->alerts[__builtin_ctz(alerts)].name, index);
    submit_spec(n, r,
                ack_encode(&r->arena, &(struct ack_spec){ .alerts = fps,
                                                          .alerts_count = count,
                                                          .created_at = wire_time_from_ms(now),
                                                          .expires_at = wire_time_from_ms(ends_at),
                                                          .created_by = STR("user"),
                                                          .comment = STR("investigating") }));
}

/* Extends or expires a silence if the replica lists it as active. */
static void change_silence(struct sim *s, struct node *n, size_t index)
{
    const struct sim_silence *silence = &s->silences[index];
    const struct str id = str_of(silence->id, sizeof silence->id);
    const wall_ms now = node_clock(s, n);
    const struct silence *listed =
        silence->confirmed && !silence->writing
            ? silence_store_get(alert_engine_silences(replica_engine(n->replica)), id)
            : NULL;
    if (!listed || silence_state_at(listed, wire_time_from_ms(now)) != SILENCE_ACTIVE ||
        wire_time_to_ms(listed->ends_at) < now + 10000)
        return;

    if (!silence->is_ack && sim_one_in(s, 2)) {
        set_silence(s, n, index, listed);
        return;
    }
    struct request *r = begin_write(s, n, ENGINE_EXPIRE_SILENCE, index, now);
    TRACE(s, n, "is asked to expire silence %zu", index);
    r->engine.id = id;
    node_submit(n, r);
}

static void act(struct sim *s, struct event *e)
{
    struct node *n = node_pick_awake(s);
    const size_t alert = (size_t)rng_below(&s->rng, RANDOM_ALERTS);
    (void)e;
    if (!n)
        return;

    if (s->silences_count == SILENCES_MAX || (s->silences_count && sim_one_in(s, 2))) {
        change_silence(s, n, (size_t)rng_below(&s->rng, s->silences_count));
    } else if (sim_one_in(s, 3)) {
        acknowledge(s, n, s->alerts[alert].group);
    } else {
        const size_t index = s->silences_count++;
        s->silences[index] =
            (struct sim_silence){ .alerts = BIT(alert), .created_at = node_clock(s, n) };
        set_silence(s, n, index, NULL);
    }
}

void users_start(struct sim *s, int64_t duration_ms)
{
    for (int64_t count = sim_between(s, 0, 24); count > 0; count--)
        sim_schedule(s, sim_between(s, 0, duration_ms), (struct event){ .run = act });
}
