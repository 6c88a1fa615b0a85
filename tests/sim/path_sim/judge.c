/* Judges the messages of a story against its model, second by second.
 *
 * It replays the messages to each receiver, which keeps one incident for the group and also tracks
 * single alerts. Whatever a receiver must be sent has the deadline that the timers give it. A fault
 * moves a deadline only while it lasts. The rules are those of
 * docs/developers/internals/alert-status.md. */
#include "model.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

/* The default timers, and the tolerance of the guarantee. */
static constexpr int GROUP_WAIT_S = 30;
static constexpr int INTERVAL_S = GROUP_INTERVAL * MINUTE_S;
static constexpr int PEER_WAIT_S = 15;
static constexpr int BACKOFF_S = 90; /* Alertmanager's longest. */
static constexpr int TOLERANCE_S = 5;

static constexpr unsigned GROUP = 1u << A | 1u << B;
static constexpr int NO_DEADLINE = 0;

/* What must happen to an alert by a deadline. */
enum duty {
    DUTY_PAGE,
    DUTY_REMINDER,   /* A page after the end of its acknowledgement. */
    DUTY_RESOLUTION, /* The resolution of an open alert. */
    DUTY_FLUSH,      /* A flush finds it ended, so that its next firing is news. */
    DUTIES
};

/* What one receiver knows. Each set has a bit for each enum subject. */
struct receiver {
    const struct story *story;
    const struct model *model;
    enum person person; /* PERSONS stands for both members of the rotation together. */
    enum destination name;
    int now;

    struct story_message last; /* The last one that has arrived. */
    unsigned open;             /* They were paged, and have not been named as resolved since. */
    unsigned attempted;        /* The same, including the pages that have not arrived. */
    unsigned news;             /* They must be paged if they fire, even if `last` lists them. */
    unsigned reminders;        /* The same, because their acknowledgement has ended. */
    unsigned may_be_recorded;  /* Their end may have been found while they were muted. */
    bool may_repeat;           /* Something since `last` may justify the same message again. */

    int deadlines[DUTIES][SUBJECTS];
    int down_at, failed_at;   /* The last second of a restart, and of failing receivers. */
    int group_seen_at;        /* The last second in which the group may have had a firing alert. */
    int steps_from[SUBJECTS]; /* The earliest start of its steps, or 0 if they cannot be running. */
};

static bool fail(const struct receiver *receiver, unsigned subjects, const char *text)
{
    static const char *const persons[] = { "first", "second", "secondary", "other", "the team" };
    printf("minute %d, at %d s, %s of %s, alert %c: %s\n", receiver->now / MINUTE_S, receiver->now,
           receiver->name == PAGER ? "pager" : "chat", persons[receiver->person],
           subjects & 1u << A ? 'A' : 'B', text);
    return false;
}

static bool receivers_fail(const struct story *story, int second)
{
    return story_has(story, second / MINUTE_S, RECEIVERS_FAIL);
}

/* Only a fault makes a replica wait for its position. */
static int peer_wait_s(const struct story *story)
{
    return (int)(story->setting.replicas - 1) * PEER_WAIT_S;
}

static struct muting muting_at(const struct receiver *receiver, int second)
{
    return model_muting(receiver->story, receiver->model, receiver->person, second);
}

/* ---- What must not be sent ---- */

/* What was true while the flush of a message may have read its alerts. */
struct flush_time {
    unsigned may_fire;                       /* At some time. */
    unsigned must_fire, must_mute, must_ack; /* Throughout. */
};

/* A retry sends what its flush has read, until the next flush replaces it. As in Alertmanager, the
 * peer wait lengthens a flush, and the next one keeps its scheduled time. */
static struct flush_time look_back(const struct receiver *receiver)
{
    const struct story *story = receiver->story;
    const int wait_s = TOLERANCE_S + peer_wait_s(story);
    const bool may_be_retry = receiver->now <= receiver->failed_at + BACKOFF_S + wait_s;
    const int from = receiver->now - wait_s - (may_be_retry ? INTERVAL_S + peer_wait_s(story) : 0);

    struct flush_time time = { .must_fire = GROUP, .must_mute = GROUP, .must_ack = GROUP };
    for (int second = from < 0 ? 0 : from; second <= receiver->now; second++) {
        const struct moment *moment = &receiver->model->at[second];
        time.may_fire |= moment->may_fire;
        time.must_fire &= moment->must_fire;
        time.must_ack &= moment->must_ack;
        time.must_mute &= muting_at(receiver, second).must;
    }

    /* Time intervals apply at the scheduled time. An early flush may have waited for a failing one. */
    const int scheduled_from = from - INTERVAL_S - peer_wait_s(story);
    if (may_be_retry && story_has(story, from / MINUTE_S, IN_INTERVAL) &&
        !story_has(story, scheduled_from / MINUTE_S, IN_INTERVAL))
        time.must_mute &= muting_at(receiver, scheduled_from < 0 ? 0 : scheduled_from).must;
    return time;
}

/* Alertmanager sends a message that has a new firing or resolved alert, or that closes the group. */
static bool is_duplicate(const struct receiver *receiver, const struct story_message *message)
{
    const struct story_message *last = &receiver->last;
    return !receiver->may_repeat && !(message->firing & ~last->firing) &&
           !(message->resolved & ~last->resolved) && (message->firing || !last->firing);
}

static bool check_message(const struct receiver *receiver, const struct story_message *message)
{
    const struct flush_time time = look_back(receiver);
    unsigned wrong = message->firing & ~time.may_fire;
    if (wrong)
        return fail(receiver, wrong, "paged, although it was not observed for its `for`");
    wrong = message->firing & time.must_mute;
    if (wrong)
        return fail(receiver, wrong, "paged while it is muted");
    wrong = message->resolved & time.must_fire;
    if (wrong)
        return fail(receiver, wrong, "resolved while it fires");
    wrong =
        message->resolved & time.must_mute & (receiver->name == CHAT ? ~0u : ~receiver->attempted);
    if (wrong)
        return fail(receiver, wrong, "named, although it is muted and no resolution is owed");
    if (is_duplicate(receiver, message))
        return fail(receiver, message->firing | message->resolved, "a duplicate");

    const unsigned escalated = message->firing & ~receiver->attempted;
    for (enum subject subject = A; receiver->person == SECONDARY && subject <= B; subject++) {
        const int from = receiver->steps_from[subject];
        if (escalated & 1u << subject && (!from || receiver->now < from + STEP_AFTER * MINUTE_S))
            return fail(receiver, 1u << subject, "its step is early");
        if (escalated & time.must_ack & 1u << subject)
            return fail(receiver, 1u << subject, "escalated while it is acknowledged");
    }
    return true;
}

static void receive(struct receiver *receiver, const struct story_message *message)
{
    receiver->attempted |= message->firing;
    if (message->is_confirmed)
        receiver->attempted &= ~message->resolved;
    receiver->may_repeat = !message->is_confirmed;

    /* As in Alertmanager, a resolution that is repeated during its flush stays in the group. */
    if (message->resolved && message->second % MINUTE_S == EVALUATION_S)
        receiver->group_seen_at = receiver->now;
    if (!message->has_arrived)
        return;

    const unsigned listed = receiver->last.firing;
    receiver->last = *message;
    if (receiver->person == PERSONS)
        receiver->last.firing |= listed;
    receiver->open = (receiver->open | message->firing) & ~message->resolved;
    receiver->news &= ~message->firing;
    receiver->reminders &= ~message->firing;
}

/* ---- What must be sent ---- */

static bool is_shift_boundary(const struct story *story, int minute)
{
    return minute % SHIFT == 0 ||
           story_has(story, minute, OVERRIDDEN) != story_has(story, minute - 1, OVERRIDDEN);
}

static bool comes_on_duty(const struct receiver *receiver)
{
    const int minute = receiver->now / MINUTE_S;
    return receiver->now % MINUTE_S == 0 && minute > 0 &&
           story_on_duty(receiver->story, minute) == receiver->person &&
           story_on_duty(receiver->story, minute - 1) != receiver->person;
}

/* Returns true if a hand-over is the next one that the last flush can have known of. */
static bool is_foreseen_hand_over(const struct receiver *receiver)
{
    for (int ago = 1; ago <= GROUP_INTERVAL + 2; ago++)
        if (is_shift_boundary(receiver->story, receiver->now / MINUTE_S - ago))
            return false;
    return comes_on_duty(receiver);
}

/* Returns how long the timers can take for a duty that arises now. A new group is flushed after
 * group_wait, and any other after group_interval. */
static int allowed_s(const struct receiver *receiver, enum duty duty)
{
    const bool is_page = duty == DUTY_PAGE || duty == DUTY_REMINDER;
    if (is_page && receiver->person == SECONDARY)
        return INTERVAL_S + story_downtime_s(receiver->story) + STEP_AFTER * MINUTE_S +
               GROUP_WAIT_S;
    const bool is_new_group = receiver->now - receiver->group_seen_at > INTERVAL_S + TOLERANCE_S;
    return is_page && (is_new_group || is_foreseen_hand_over(receiver)) ? GROUP_WAIT_S : INTERVAL_S;
}

/* Returns the time until which faults can delay a duty. A backoff also delays the next flush of its
 * group, if that is an early one. */
static int excused_until(const struct receiver *receiver, enum duty duty)
{
    const int after_restart = receiver->down_at, after_failure = receiver->failed_at + BACKOFF_S;
    const int until =
        duty == DUTY_FLUSH || after_restart > after_failure ? after_restart : after_failure;
    return until + peer_wait_s(receiver->story) + TOLERANCE_S;
}

/* Returns those of the alerts that have had a duty for longer than is allowed. */
static unsigned find_overdue(struct receiver *receiver, enum duty duty, unsigned subjects)
{
    unsigned overdue = 0;
    for (enum subject subject = A; subject <= B; subject++) {
        int *deadline = &receiver->deadlines[duty][subject];
        if (!(subjects & 1u << subject)) {
            *deadline = NO_DEADLINE;
            continue;
        }
        if (*deadline == NO_DEADLINE)
            *deadline = receiver->now + allowed_s(receiver, duty) + TOLERANCE_S;
        const int excused = excused_until(receiver, duty);
        if (*deadline < excused)
            *deadline = excused;
        if (receiver->now > *deadline)
            overdue |= 1u << subject;
    }
    return overdue;
}

/* A step counts from the first flush that has to notify the primary, and is batched for group_wait
 * (rule 13). */
static void note_primary_attempt(struct receiver *secondary, const struct story_message *message)
{
    const int due = secondary->now + STEP_AFTER * MINUTE_S + GROUP_WAIT_S + TOLERANCE_S;
    for (enum subject subject = A; subject <= B; subject++)
        if (message->firing & 1u << subject && secondary->deadlines[DUTY_PAGE][subject] > due)
            secondary->deadlines[DUTY_PAGE][subject] = due;
}

/* Notes what the facts of this second change for the receiver. */
static void follow_facts(struct receiver *receiver, struct muting muting)
{
    const struct story *story = receiver->story;
    const struct moment *moment = &receiver->model->at[receiver->now];
    const unsigned listed = receiver->last.firing;

    if (moment->is_down)
        receiver->down_at = receiver->now;
    if (receivers_fail(story, receiver->now))
        receiver->failed_at = receiver->now;
    if (comes_on_duty(receiver))
        receiver->news = GROUP;
    if (receiver->now > 0)
        receiver->reminders |= moment[-1].must_ack & ~moment->may_ack & listed;
    receiver->reminders &= moment->must_fire;
    receiver->may_be_recorded = (receiver->may_be_recorded | muting.may) & ~moment->must_fire;

    /* An alert may be a new incident, or be paged again after a hand-over, an acknowledgement or a
     * postponed step. A crash can lose the record of the last second. */
    const bool is_off_duty = story_on_duty(story, receiver->now / MINUTE_S) != receiver->person;
    receiver->may_repeat |=
        listed & (~moment->must_fire | moment->may_ack) ||
        (story->setting.has_step && listed & muting.may) ||
        (receiver->person <= SECOND && is_off_duty) ||
        (story->setting.kills && moment->is_down && receiver->now <= receiver->last.second + 1);

    for (enum subject subject = A; subject <= B; subject++)
        if (!receiver->steps_from[subject] && moment->may_fire & ~muting.must & 1u << subject)
            receiver->steps_from[subject] = receiver->now;
}

static bool check_duties(struct receiver *receiver, struct muting muting)
{
    const struct story *story = receiver->story;
    const struct moment *moment = &receiver->model->at[receiver->now];

    const unsigned ended = find_overdue(receiver, DUTY_FLUSH, ~moment->may_linger);
    receiver->news |= ended;

    /* A firing after a recorded end opens nothing until it is paged (rule 10). */
    if (receiver->name == CHAT)
        receiver->open &= ~(ended & receiver->may_be_recorded);
    for (enum subject subject = A; subject <= B; subject++)
        if (ended & 1u << subject)
            receiver->steps_from[subject] = 0;

    /* An acknowledgement stops steps and members. After a restart with another configuration, a
     * stored alert pages only once its rule has returned it (rule 8). */
    unsigned due = moment->must_fire & ~muting.may;
    if (receiver->person == SECONDARY || (story->setting.has_rotation && receiver->person != OTHER))
        due &= ~moment->may_ack;
    if (story->setting.deploys)
        due &= ~moment->may_await;

    unsigned wrong =
        find_overdue(receiver, DUTY_PAGE, due & (~receiver->last.firing | receiver->news));
    if (wrong)
        return fail(receiver, wrong, "its page is late");
    wrong = find_overdue(receiver, DUTY_REMINDER, due & ~moment->may_ack & receiver->reminders);
    if (wrong)
        return fail(receiver, wrong, "nobody is paged after the end of its acknowledgement");

    unsigned owed = receiver->person == PERSONS ? 0 : receiver->open & ~moment->may_linger;
    if (receiver->name == CHAT)
        owed &= ~receiver->may_be_recorded;
    wrong = find_overdue(receiver, DUTY_RESOLUTION, owed);
    if (wrong)
        return fail(receiver, wrong, "it has ended, and is still open");

    /* A group that fails or restarts may have its next flush later. */
    const bool has_fault =
        receiver->down_at == receiver->now || receiver->failed_at == receiver->now;
    if (moment->may_linger & GROUP ||
        (has_fault && receiver->now - receiver->group_seen_at <= INTERVAL_S + TOLERANCE_S))
        receiver->group_seen_at = receiver->now;
    return true;
}

static bool judge_receiver(struct receiver receiver)
{
    const struct story *story = receiver.story;
    const struct story_message *message = story->messages;
    receiver.down_at = receiver.failed_at = receiver.group_seen_at = -2 * INTERVAL_S;
    for (; receiver.now < story->minutes * MINUTE_S; receiver.now++) {
        const struct muting muting = muting_at(&receiver, receiver.now);
        follow_facts(&receiver, muting);
        for (; message < story->messages + story->messages_count && message->second == receiver.now;
             message++) {
            const bool is_primary = message->person <= SECOND;
            if (receiver.person == SECONDARY && is_primary)
                note_primary_attempt(&receiver, message);
            if (message->to != receiver.name)
                continue;
            if (message->person == receiver.person && !check_message(&receiver, message))
                return false;
            if (message->person == receiver.person || (receiver.person == PERSONS && is_primary))
                receive(&receiver, message);
        }
        if (!check_duties(&receiver, muting))
            return false;
    }
    return true;
}

/* A short shift excuses each member, but one of them must be paged. */
static bool has_person(const struct story *story, enum person person)
{
    if (person == SECOND || person == PERSONS)
        return story->setting.has_rotation;
    for (int minute = 0; person == OTHER && minute < story->minutes; minute++)
        if (story_has(story, minute, REROUTED))
            return true;
    return person == FIRST || (person == SECONDARY && story->setting.has_step);
}

/* ---- The forecast ---- */

/* Returns true if something happens in a second that the server cannot have known before. */
static bool is_eventful(const struct story *story, const struct model *model, int second)
{
    const struct moment *moment = &model->at[second];
    const int minute = second / MINUTE_S;
    return moment->is_down || receivers_fail(story, second) || moment->may_await ||
           moment->must_fire != moment->may_linger || moment->must_fire != moment[-1].must_fire ||
           moment->may_ack & ~moment[-1].may_ack ||
           story_has(story, minute, REROUTED) != story_has(story, minute - 1, REROUTED);
}

static bool check_forecast(const struct story *story, const struct model *model, int minute)
{
    const int now = minute * MINUTE_S + FORECAST_S;
    const struct story_message *message = story->messages, *end = message + story->messages_count;
    unsigned closed = GROUP;
    bool is_repeated_resolution = false;
    for (; message < end && (message->second <= now || !message->firing); message++) {
        if (!message->is_confirmed && now <= message->second + BACKOFF_S + TOLERANCE_S)
            return true;
        is_repeated_resolution |= message->second > now && message->resolved & closed;
        closed = (closed & ~message->firing) | message->resolved;
    }

    /* A resolution that its rule repeats enters the group again, which is an event too. */
    const int paged_at = message < end ? message->second : INT_MAX;
    is_repeated_resolution |= message < end && message->resolved & closed;
    const int expected_at = story->forecasts[minute] ? story->forecasts[minute] : INT_MAX;
    const int until = paged_at < expected_at ? paged_at : expected_at;
    for (int second = now; second <= until; second++)
        if (second == story->minutes * MINUTE_S || is_eventful(story, model, second))
            return true;
    if (paged_at == expected_at || (paged_at < expected_at && is_repeated_resolution))
        return true;
    printf("minute %d: the next page is expected at %d s, and is sent at %d s\n", minute,
           story->forecasts[minute], paged_at);
    return false;
}

bool story_judge(const struct story *story)
{
    struct model *model = calloc(1, sizeof *model);
    if (!model)
        abort();
    model_derive(story, model);

    bool ok = true;
    for (enum person person = FIRST; ok && person <= PERSONS; person++)
        for (enum destination name = PAGER; ok && name < DESTINATIONS; name++)
            ok = !has_person(story, person) ||
                 judge_receiver((struct receiver){
                     .story = story, .model = model, .person = person, .name = name });
    for (int minute = 0; ok && story->setting.replicas == 1 && minute < story->minutes; minute++)
        ok = check_forecast(story, model, minute);
    free(model);
    return ok;
}
