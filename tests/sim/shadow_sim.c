/* Runs a shadow beside a model of three Alertmanagers with the default timers. With the same file,
 * a week of random incidents, silences, reloads and restarts must give the result "match". Each
 * change in `variants` must give "different" within two days.
 *
 * The shadow is the real dispatcher, comparison and report. The model shares no logic with them.
 * Its members have their own alerts and group timers, wait for their position before they send, and
 * lose their alerts in a restart. With an odd seed, they keep an empty group for up to 30 seconds,
 * like Alertmanager 0.25. All times are seconds since the start, and a set of alerts is a bit
 * mask. */
#include "base/mem.h"
#include "lib/seeds.h"
#include "lib/shadow_fixture.h"

#include <stdio.h>

enum { MINUTE = 60, HOUR = 3600, DAY = 86400 };
enum {
    GROUP_WAIT = 30,
    GROUP_INTERVAL = 5 * MINUTE,
    REPEAT_INTERVAL = 4 * HOUR,
    PEER_TIMEOUT = 15
};

/* Each team is a group. Its alert 0 inhibits its alert 1. Teams 0 to 3 go to "pager". */
enum { MEMBERS = 3, TEAMS = 8, PAGED_TEAMS = 4, TEAM_ALERTS = 12 };

#define PAGER_ROUTE(receiver) "{matchers: [page=yes], receiver: " receiver "}"
#define CONFIG(settings, routes, inhibited)                                                        \
    "route: {receiver: chat, " settings ", routes: [" routes "]}\n"                                \
    "inhibit_rules:\n"                                                                             \
    "- {source_matchers: [id=0], target_matchers: ['id=~" inhibited "'], equal: [team]}\n"         \
    "receivers:\n"                                                                                 \
    "- {name: chat, webhook_configs: [{url: 'http://chat', send_resolved: false}]}\n"              \
    "- {name: pager, webhook_configs: [{url: 'http://pager'}]}\n"
#define BY_TEAM        "group_by: [team]"
#define WITH(settings) CONFIG(settings, PAGER_ROUTE("pager"), "1")

static const struct variant {
    const char *name, *config;
    const char *reason; /* A part of the expected report, or NULL for a match. */
    unsigned unsent;    /* The alerts of each team that do not reach the shadow. */
} variants[] = {
    { "same file", WITH(BY_TEAM), NULL, 0 },
    { "wrong receiver", CONFIG(BY_TEAM, PAGER_ROUTE("chat"), "1"), "routes the alert", 0 },
    { "dropped route", CONFIG(BY_TEAM, "", "1"), "routes the alert", 0 },
    { "added inhibition", CONFIG(BY_TEAM, PAGER_ROUTE("pager"), "[1-5]"), "was inhibited", 0 },
    { "other grouping", WITH("group_by: [team, id]"), "grouping", 0 },
    { "longer group_wait", WITH(BY_TEAM ", group_wait: 4m"), "group_wait allows", 0 },
    { "shorter group_interval", WITH(BY_TEAM ", group_interval: 1m"), "longer timers", 0 },
    { "longer group_interval", WITH(BY_TEAM ", group_interval: 15m"), "group_interval allows", 0 },
    { "longer repeat_interval", WITH(BY_TEAM ", repeat_interval: 5h"), "repeat_interval", 0 },
    { "some alerts", WITH(BY_TEAM), "did not receive", 1u << 5 },
    { "no alerts", WITH(BY_TEAM), "did not receive", ~0u },
};

/* An alert at its sender. */
struct source {
    char labels[40];
    uint64_t hash;
    int starts_at, ends_at, sends_at, silenced_until;
};

struct alert_sets {
    unsigned firing, resolved;
};

/* The group of a team on one member. */
struct member_group {
    struct alert_sets alerts;
    struct alert_sets flushed; /* The unmuted alerts of the flush that waits for sends_at. */
    unsigned ended;            /* The alerts that this flush removes. */
    int flushes_at, sends_at;  /* flushes_at is 0 if the group does not exist. */
    bool has_flushed;
};

struct team {
    struct source sources[TEAM_ALERTS];
    struct member_group groups[MEMBERS];
    struct alert_sets logged;
    int logged_at;
    bool is_log_new; /* No poll has fetched the entry. */
};

struct sim {
    const struct variant *variant;
    struct rng rng;
    struct shadow_fixture shadow;
    struct team teams[TEAMS];
    int now, joins_at, rollout_at, unreachable_until;
    bool keeps_empty_groups, has_polled;
    size_t incidents, restarts;
};

static int random_between(struct sim *sim, int min, int max)
{
    return min + (int)rng_below(&sim->rng, (uint64_t)(max - min + 1));
}

static bool once_in(struct sim *sim, int count)
{
    return random_between(sim, 1, count) == 1;
}

static int64_t ms_from_now(const struct sim *sim, int at)
{
    return (int64_t)(at - sim->now) * 1000;
}

/* ---- Production ---- */

static void receive_alert(struct sim *sim, struct member_group *group, const struct source *source,
                          unsigned bit)
{
    const bool is_firing = source->ends_at > sim->now;
    group->alerts.firing = (group->alerts.firing & ~bit) | (is_firing ? bit : 0);
    group->alerts.resolved = (group->alerts.resolved & ~bit) | (is_firing ? 0 : bit);
    group->ended &= ~bit;
    if (!group->flushes_at)
        group->flushes_at = sim->now + GROUP_WAIT;
    if (!group->has_flushed && source->starts_at + GROUP_WAIT < sim->now)
        group->flushes_at = sim->now;
}

static bool needs_notification(const struct sim *sim, const struct team *team,
                               struct alert_sets flushed)
{
    const bool sends_resolved = team - sim->teams < PAGED_TEAMS;
    if (!flushed.firing)
        return flushed.resolved && team->logged.firing;
    return (flushed.firing & ~team->logged.firing) ||
           (sends_resolved && (flushed.resolved & ~team->logged.resolved)) ||
           sim->now > team->logged_at + REPEAT_INTERVAL;
}

static void run_group(struct sim *sim, struct team *team, size_t member)
{
    struct member_group *group = &team->groups[member];
    if (group->flushes_at == sim->now) {
        unsigned muted = (group->alerts.firing & 1u) << 1;
        for (size_t i = 0; i < TEAM_ALERTS; i++)
            if (team->sources[i].silenced_until > sim->now)
                muted |= 1u << i;
        group->flushed.firing = group->alerts.firing & ~muted;
        group->flushed.resolved = group->alerts.resolved & ~muted;
        group->ended = group->alerts.resolved;
        group->has_flushed = true;
        group->flushes_at = sim->now + GROUP_INTERVAL;
        group->sends_at = sim->now + (int)member * PEER_TIMEOUT + random_between(sim, 0, 2);
    }

    if (group->sends_at == sim->now) {
        if (needs_notification(sim, team, group->flushed)) {
            team->logged = group->flushed;
            team->logged_at = sim->now;
            team->is_log_new = true;
        }
        group->alerts.resolved &= ~group->ended;
    }

    const bool is_empty = !group->alerts.firing && !group->alerts.resolved;
    if (is_empty && (!sim->keeps_empty_groups || sim->now % 30 == (int)member * 7))
        *group = (struct member_group){ 0 };
}

/* Restarts the members a minute apart twice a day, and reloads one every three hours. */
static void operate_production(struct sim *sim)
{
    if (sim->now == sim->rollout_at) {
        for (size_t t = 0; t < TEAMS; t++)
            sim->teams[t].groups[sim->restarts % MEMBERS] = (struct member_group){ 0 };
        sim->restarts++;
        sim->rollout_at += sim->restarts % MEMBERS ? MINUTE : random_between(sim, HOUR, DAY);
    }
    if (once_in(sim, 3 * HOUR)) {
        const int member = random_between(sim, 0, MEMBERS - 1);
        for (size_t t = 0; t < TEAMS; t++)
            if (sim->teams[t].groups[member].has_flushed)
                sim->teams[t].groups[member].flushes_at = sim->now;
    }
    if (once_in(sim, DAY))
        sim->unreachable_until = sim->now + random_between(sim, 10, 20 * MINUTE);
}

/* ---- Senders and users ---- */

/* Teams 0 and 4 always have alerts, and the groups of teams 3 and 7 are usually new. */
static struct source *random_source(struct sim *sim)
{
    int team = random_between(sim, 0, 1) * PAGED_TEAMS;
    for (int i = 1; i < PAGED_TEAMS && once_in(sim, 2); i++)
        team++;
    return &sim->teams[team].sources[random_between(sim, 0, TEAM_ALERTS - 1)];
}

static void begin_events(struct sim *sim)
{
    struct source *source = once_in(sim, 80) ? random_source(sim) : NULL;
    if (source && source->ends_at < sim->now) {
        int longest = once_in(sim, 3) ? 2 * MINUTE : 15 * MINUTE;
        if (once_in(sim, 300))
            longest = 10 * HOUR;
        source->starts_at = sim->now;
        source->sends_at = sim->now;
        source->ends_at = sim->now + random_between(sim, 15, longest);
        sim->incidents++;
    }

    /* The shadow gets a silence up to one poll later than production. */
    source = once_in(sim, 30 * MINUTE) ? random_source(sim) : NULL;
    if (source && source->silenced_until < sim->now) {
        source->silenced_until = sim->now + random_between(sim, MINUTE, HOUR);
        (void)alert_fixture_silence(&sim->shadow.server, source->labels,
                                    random_between(sim, 0, SHADOW_FIXTURE_POLL_S * 1000),
                                    ms_from_now(sim, source->silenced_until));
    }
}

/* Sends an alert as Prometheus does: every minute, until 15 minutes after its end. */
static void send_alert(struct sim *sim, struct team *team, size_t index)
{
    struct source *source = &team->sources[index];
    const int ends_at = source->ends_at > sim->now ? sim->now + 4 * MINUTE : source->ends_at;
    for (size_t member = 0; member < MEMBERS; member++)
        receive_alert(sim, &team->groups[member], source, 1u << index);
    if (sim->now >= sim->joins_at && !(sim->variant->unsent & (1u << index)))
        (void)alert_fixture_post_at(&sim->shadow.server, source->labels,
                                    ms_from_now(sim, source->starts_at), ms_from_now(sim, ends_at));
    if (sim->now < source->ends_at + 15 * MINUTE)
        source->sends_at = sim->now + MINUTE;
}

/* ---- The shadow ---- */

static void fetch_entry(struct sim *sim, size_t index)
{
    struct team *team = &sim->teams[index];
    const bool is_paged = index < PAGED_TEAMS;
    uint64_t firing[TEAM_ALERTS], resolved[TEAM_ALERTS];
    struct nflog_entry entry = {
        .group_key = arena_printf(&sim->shadow.server.arena, "{}%s:{team=\"%zu\"}",
                                  is_paged ? "/{page=\"yes\"}" : "", index),
        .receiver = { str_c(is_paged ? "pager" : "chat"), STR("webhook"), 0 },
        .timestamp = { ALERT_FIXTURE_EPOCH + team->logged_at, 0 },
        .expires_at = { ALERT_FIXTURE_EPOCH + team->logged_at + 2 * REPEAT_INTERVAL, 0 },
        .firing = firing,
        .resolved = resolved,
    };
    for (size_t i = 0; i < TEAM_ALERTS; i++) {
        if (team->logged.firing & (1u << i))
            firing[entry.firing_count++] = team->sources[i].hash;
        if (team->logged.resolved & (1u << i))
            resolved[entry.resolved_count++] = team->sources[i].hash;
    }
    shadow_compare_add_entry(sim->shadow.compare, shadow_fixture_now(&sim->shadow), SIDE_PRODUCTION,
                             &entry);
    team->is_log_new = false;

    /* The shadow adopts the log of its first poll. */
    struct buf record = { 0 };
    if (!sim->has_polled)
        nflog_log(sim->shadow.server.log, entry.timestamp, &entry, REPEAT_INTERVAL * 1000, &record);
    buf_deinit(&record);
}

static void poll_production(struct sim *sim)
{
    shadow_fixture_step(&sim->shadow);
    if (sim->has_polled && sim->now < sim->unreachable_until)
        return;
    for (size_t t = 0; t < TEAMS; t++)
        if (sim->teams[t].is_log_new)
            fetch_entry(sim, t);
    shadow_compare_polled(sim->shadow.compare, shadow_fixture_now(&sim->shadow), MEMBERS,
                          sim->restarts);
    sim->has_polled = true;
}

static void run_second(struct sim *sim)
{
    struct alert_fixture *server = &sim->shadow.server;
    sim->now++;
    alert_fixture_run(server, 1000);
    if (sim->now >= sim->joins_at && (sim->now - sim->joins_at) % SHADOW_FIXTURE_POLL_S == 0)
        poll_production(sim);
    if (sim->now % (30 * MINUTE) == 0)
        (void)alert_store_gc(server->alerts, ALERT_GC_REGULAR, alert_fixture_wall(server),
                             &(uint32_t){ 0 }, ALERT_SLOTS_MAX);

    operate_production(sim);
    begin_events(sim);
    for (struct team *team = sim->teams; team < sim->teams + TEAMS; team++) {
        for (size_t i = 0; i < TEAM_ALERTS; i++)
            if (team->sources[i].sends_at == sim->now || team->sources[i].ends_at == sim->now)
                send_alert(sim, team, i);
        for (size_t member = 0; member < MEMBERS; member++)
            run_group(sim, team, member);
    }
}

static bool run_variant(const struct variant *variant, uint64_t seed, bool verbose)
{
    struct sim sim = { .variant = variant, .keeps_empty_groups = seed % 2 == 1 };
    rng_seed(&sim.rng, seed);
    sim.joins_at = once_in(&sim, 2) ? 1 : random_between(&sim, 1, HOUR);
    sim.rollout_at = random_between(&sim, 1, DAY);
    shadow_fixture_init(&sim.shadow, variant->config, /*bytes_max=*/SIZE_MAX);
    for (size_t t = 0; t < TEAMS; t++) {
        for (size_t i = 0; i < TEAM_ALERTS; i++) {
            struct source *source = &sim.teams[t].sources[i];
            (void)snprintf(source->labels, sizeof source->labels, "team=%zu,id=%zu,page=%s", t, i,
                           t < PAGED_TEAMS ? "yes" : "no");
            source->hash =
                labels_nflog_hash(alert_fixture_labels(&sim.shadow.server, source->labels));
        }
    }

    bool ok = false;
    if (variant->reason) {
        while (!ok && sim.now < 2 * DAY) {
            run_second(&sim);
            ok = sim.now % (10 * MINUTE) == 0 &&
                 shadow_fixture_reports(&sim.shadow, variant->reason);
        }
        ok = ok && shadow_fixture_reports(&sim.shadow, "\"result\":\"different\"");
    } else {
        while (sim.now < 7 * DAY)
            run_second(&sim);

        /* A third of the incidents outlast the window. A match must rest on most of those. */
        ok = shadow_fixture_reports(&sim.shadow, "\"result\":\"match\"") && sim.incidents >= 5000 &&
             sim.shadow.incidents[SHADOW_BOTH] >= sim.incidents / 4;
    }

    if (verbose || !ok)
        printf("%s: %s after %d minutes and %zu incidents, of which %zu agreed\n", variant->name,
               ok ? "passed" : "FAILED", sim.now / MINUTE, sim.incidents,
               sim.shadow.incidents[SHADOW_BOTH]);
    if (!ok)
        printf("%.*s\n", STR_ARG(buf_view(&sim.shadow.json)));
    shadow_fixture_deinit(&sim.shadow);
    return ok;
}

static bool simulate(uint64_t seed, bool verbose)
{
    bool ok = true;
    for (size_t i = 0; i < ARRAY_LEN(variants); i++)
        ok &= run_variant(&variants[i], seed, verbose);
    return ok;
}

int main(int argc, char **argv)
{
    return seeds_main(argc, argv, "shadow_sim", 20, simulate);
}
