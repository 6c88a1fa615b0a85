/* Derives a model from the facts of a story. Each allowance names its rule in
 * docs/developers/internals/alert-status.md or missing-data.md. */
#include "model.h"

/* Without copied samples, a rule has its stored states from its third evaluation on. */
static constexpr int EVALUATIONS_TO_RESTORE = 3;

/* For this many minutes after a start, a failed scrape does not end the stored series. */
static constexpr int DOUBT = 2;

static constexpr unsigned GROUP = 1u << A | 1u << B;

/* Replicas restart in turn. */
static bool restarts(const struct story *story, size_t replica, int minute)
{
    if (!story_has(story, minute, RESTART))
        return false;
    size_t earlier = 0;
    for (int before = 0; before < minute; before++)
        earlier += story_has(story, before, RESTART);
    return earlier % story->setting.replicas == replica;
}

static bool is_running(const struct story *story, size_t replica, int minute)
{
    return minute >= 0 && !(story->setting.misses_a_scrape && restarts(story, replica, minute - 1));
}

static bool is_scraped(const struct story *story, size_t replica, int minute, enum subject subject)
{
    return is_running(story, replica, minute) && !story_scrape_fails(story, minute, subject);
}

/* What the evaluation of one minute has found, as in struct moment. */
struct finding {
    bool must_fire, may_fire, may_linger, may_await;
};

/* A finding lasts until the next evaluation. */
static void add_finding(const struct story *story, struct model *model, int minute,
                        enum subject subject, struct finding finding)
{
    const int from = minute * MINUTE_S + EVALUATION_S;
    for (int second = from; second < from + MINUTE_S && second < story->minutes * MINUTE_S;
         second++) {
        struct moment *moment = &model->at[second];
        moment->must_fire |= (uint8_t)(finding.must_fire << subject);
        moment->may_fire |= (uint8_t)(finding.may_fire << subject);
        moment->may_linger |= (uint8_t)((finding.may_fire || finding.may_linger) << subject);
        moment->may_await |= (uint8_t)(finding.may_await << subject);
    }
}

/* What one replica's rule has observed of an alert. Counts are evaluations, and times minutes. */
struct rule_model {
    int needed;            /* The observations that `for` takes. */
    int certain, possible; /* The observations that must and may count. */
    int gap, noticed_gap;  /* The evaluations without data, and those that must have seen that. */
    int evaluations;       /* Since the start. */

    bool fires;         /* It must, if only as a copy. */
    bool is_restorable; /* The previous process has stored the state of that firing. */
    int reported_at;
    int copy_until, stale_until; /* For how long a stored copy may fire, and may be stale. */
};

/* A failed scrape is neither a recovery nor a fresh start for the length of the grace. */
static void observe_certainly(struct rule_model *rule, int minute, bool has_data, bool holds)
{
    rule->gap = has_data ? 0 : rule->gap + 1;
    if (rule->gap >= GRACE || (has_data && !holds)) {
        rule->certain = 0;
        rule->fires = false;
    } else if (has_data) {
        rule->certain++;
    }

    /* A copy fires like the original, until it expires or the rule has restored its state. */
    if (rule->fires && rule->is_restorable && rule->evaluations >= EVALUATIONS_TO_RESTORE)
        rule->certain = rule->needed;
    if (rule->certain >= rule->needed) {
        rule->fires = true;
        rule->reported_at = rule->copy_until = rule->stale_until = minute;
    }
    rule->fires &= minute < rule->reported_at + LIFETIME;
}

/* A restart may keep the time of a pending alert, although nothing was observed meanwhile. */
static void observe_possibly(struct rule_model *rule, bool has_data, bool holds)
{
    if (has_data)
        rule->noticed_gap = 0;
    else if (rule->noticed_gap > 0 || rule->evaluations > DOUBT)
        rule->noticed_gap++;

    if (rule->possible > 0 && rule->evaluations < EVALUATIONS_TO_RESTORE)
        rule->possible++;
    else if (has_data)
        rule->possible = holds ? rule->possible + 1 : 0;
    else if (rule->noticed_gap > GRACE)
        rule->possible = 0;
}

/* A copy is stale for one lifetime from its expiry or from the start (rule 5). */
static void restart_rule(struct rule_model *rule, int minute, bool may_fire)
{
    rule->is_restorable = rule->evaluations >= EVALUATIONS_TO_RESTORE;
    rule->certain = rule->evaluations = 0;
    if (may_fire)
        rule->copy_until = minute + LIFETIME;
    if (may_fire || minute <= rule->stale_until)
        rule->stale_until = minute + 2 * LIFETIME + 1;
}

static void model_rule(const struct story *story, size_t replica, enum subject subject,
                       struct model *model)
{
    struct rule_model rule = { .needed = subject == INHIBITOR ? 1 : FOR + 1, .stale_until = -1 };
    const bool has_range = story->setting.has_range && subject != INHIBITOR;
    for (int minute = 0; minute < story->minutes; minute++) {
        const bool has_data = is_scraped(story, replica, minute, subject) &&
                              (!has_range || is_scraped(story, replica, minute - 1, subject));
        const bool holds = story_has(story, minute, (enum fact)subject);
        rule.evaluations += is_running(story, replica, minute);
        observe_certainly(&rule, minute, has_data, holds);
        observe_possibly(&rule, has_data, holds);

        const struct finding finding = {
            .must_fire = rule.fires,
            .may_fire = rule.possible >= rule.needed || minute < rule.copy_until,
            .may_linger = minute < rule.stale_until,
            .may_await = restarts(story, replica, minute) ||
                         (rule.certain < rule.needed && rule.evaluations < EVALUATIONS_TO_RESTORE),
        };
        add_finding(story, model, minute, subject, finding);
        if (restarts(story, replica, minute))
            restart_rule(&rule, minute, finding.may_fire);
    }
}

/* A posted alert fires until resolve_timeout after its last post. Its copy is then stale for as
 * long again (rule 5). */
static void model_client(const struct story *story, size_t replica, struct model *model)
{
    int expires_at = 0, stale_until = -1;
    for (int minute = 0; minute < story->minutes; minute++) {
        if (is_running(story, replica, minute) && story_has(story, minute, B_HOLDS))
            expires_at = stale_until = minute + RESOLVE_TIMEOUT;
        const bool fires = minute < expires_at;
        add_finding(story, model, minute, B,
                    (struct finding){ .must_fire = fires,
                                      .may_fire = fires,
                                      .may_linger = minute < stale_until });
        if (restarts(story, replica, minute) && minute < stale_until)
            stale_until = (fires ? expires_at : minute) + 2 + RESOLVE_TIMEOUT;
    }
}

/* An acknowledgement covers its incident, which an end between two flushes continues (rule 12). */
static void model_acks(const struct story *story, struct model *model)
{
    unsigned must = 0, may = 0;
    int ended_s[SUBJECTS] = {};
    for (int second = 0; second < story->minutes * MINUTE_S; second++) {
        struct moment *moment = &model->at[second];
        const int minute = second / MINUTE_S;
        if (!story_has(story, minute, ACKED))
            must = may = 0;
        else if (second % MINUTE_S == ACK_S && !story_has(story, minute - 1, ACKED))
            must = moment->must_fire, may = moment->may_linger;

        for (enum subject subject = A; subject <= B; subject++) {
            ended_s[subject] = moment->may_linger & 1u << subject ? 0 : ended_s[subject] + 1;
            if (ended_s[subject] > GROUP_INTERVAL * MINUTE_S + story_downtime_s(story))
                may &= ~(1u << subject);
        }
        must &= moment->must_fire;
        moment->must_ack = must & GROUP;
        moment->may_ack = may & GROUP;
    }
}

void model_derive(const struct story *story, struct model *model)
{
    for (size_t replica = 0; replica < story->setting.replicas; replica++) {
        model_rule(story, replica, A, model);
        model_rule(story, replica, INHIBITOR, model);
        if (story->setting.b_is_posted)
            model_client(story, replica, model);
        else
            model_rule(story, replica, B, model);
    }
    model_acks(story, model);

    for (int minute = 0; minute < story->minutes; minute++)
        for (int i = 0; story_has(story, minute, RESTART) && i <= story_downtime_s(story); i++)
            model->at[minute * MINUTE_S + RESTART_S + i].is_down = true;
}

/* An alert counts as muted only if every route with its log entry mutes it. So does one that a
 * rotation or a changed route has taken away (rule 10). */
struct muting model_muting(const struct story *story, const struct model *model, enum person person,
                           int second)
{
    const struct moment *moment = &model->at[second];
    const int minute = second / MINUTE_S;
    unsigned muted = story_has(story, minute, SILENCED) ? 1u << A : 0;
    if (story_has(story, minute, IN_INTERVAL) && !story->setting.has_night_route && person != OTHER)
        muted = GROUP;
    if (person <= SECOND && person != story_on_duty(story, minute))
        muted = GROUP;

    const bool is_rerouted = story_has(story, minute - (second % MINUTE_S < RELOAD_S), REROUTED);
    if (is_rerouted != (person == OTHER))
        muted |= 1u << A;
    if (person == OTHER)
        muted |= 1u << B;

    /* An inhibitor from before a restart may not inhibit until it is renewed (rule 7). */
    struct muting muting = { muted, muted };
    if (moment->must_fire & ~moment->may_await & 1u << INHIBITOR)
        muting.must |= 1u << A;
    if (moment->may_linger & 1u << INHIBITOR)
        muting.may |= 1u << A;
    return muting;
}
