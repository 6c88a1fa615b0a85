/* What happens in one run of path_sim, and what the receivers got. This is all that the judge
 * knows. Facts last whole minutes, which is the default interval of scrapes and evaluations. */
#ifndef TOCSIN_TESTS_SIM_PATH_SIM_STORY_H
#define TOCSIN_TESTS_SIM_PATH_SIM_STORY_H

#include <stddef.h>
#include <stdint.h>

enum { MINUTES_MAX = 240, MESSAGES_MAX = 4096, MINUTE_S = 60 };

/* The settings in minutes. All but the rule's `for` and the step's `after` are defaults. */
enum { FOR = 2, STEP_AFTER = 10, GRACE = 5, GROUP_INTERVAL = 5, LIFETIME = 4, RESOLVE_TIMEOUT = 5 };

/* When each thing happens within its minute. Each replica scrapes five seconds after the last. */
enum { ACK_S = 2, SCRAPE_S = 5, EVALUATION_S = 22, RESTART_S = 40, RELOAD_S = 45, FORECAST_S = 57 };

/* The first shift of a rotation begins with the story. */
enum { MEMBERS = 2, SHIFT = 19 };

/* The alerts A and B are in one group. The inhibitor's condition is on B's target. */
enum subject { A, B, INHIBITOR, SUBJECTS };

/* What can be true during a minute. */
enum fact {
    A_HOLDS,
    B_HOLDS,
    INHIBITOR_HOLDS, /* It inhibits A. */
    A_TARGET_FAILS,
    B_TARGET_FAILS,
    SILENCED,    /* A silence matches A. */
    IN_INTERVAL, /* A time interval mutes the first route. */
    RECEIVERS_FAIL,
    RESTART,    /* The next replica stops at RESTART_S. It is never true for longer. */
    ACKED,      /* What fired at ACK_S of its first minute is acknowledged. */
    REROUTED,   /* From RELOAD_S on, the configuration sends A to another receiver. */
    OVERRIDDEN, /* An override gives the rotation to its second member. */
    FACTS
};

struct setting {
    size_t replicas;
    bool has_night_route; /* A second route with the same key is active in the time interval. */
    bool has_rotation;    /* Two members take turns. */
    bool has_step;        /* The routes of the team escalate to a secondary. */
    bool has_range;       /* The rule of A and B needs two scrapes in a row. */
    bool b_is_posted;     /* A client posts B without an end, and lets it expire. */
    bool targets_flap;    /* A failing target answers every second scrape. */
    bool failures_arrive; /* A failing receiver processes the message, and its response is lost. */
    bool kills;           /* A restart is a crash. */
    bool misses_a_scrape; /* A restart takes 70 seconds instead of 5. */
    bool deploys;         /* A new configuration comes with a restart. */
};

/* Without a rotation, FIRST is the team itself. OTHER gets A while it is rerouted. */
enum person { FIRST, SECOND, SECONDARY, OTHER, PERSONS };

/* The pager has the default settings of a webhook, and the chat has `mute_action: ignore`. */
enum destination { PAGER, CHAT, DESTINATIONS };

/* One attempt. The sets have a bit for each enum subject. */
struct story_message {
    int second;
    enum person person;
    enum destination to;
    unsigned firing, resolved;
    bool has_arrived, is_confirmed;
};

struct story {
    struct setting setting;
    int minutes;
    unsigned facts[MINUTES_MAX]; /* A bit for each enum fact. */
    struct story_message messages[MESSAGES_MAX];
    size_t messages_count;

    /* The second of the next page that a single server predicts in each minute, or 0. */
    int forecasts[MINUTES_MAX];
};

static inline bool story_has(const struct story *story, int minute, enum fact fact)
{
    return minute >= 0 && story->facts[minute] & 1u << fact;
}

static inline enum person story_on_duty(const struct story *story, int minute)
{
    if (!story->setting.has_rotation)
        return FIRST;
    return story_has(story, minute, OVERRIDDEN) || minute / SHIFT % MEMBERS ? SECOND : FIRST;
}

static inline bool story_scrape_fails(const struct story *story, int minute, enum subject subject)
{
    return story_has(story, minute, subject == A ? A_TARGET_FAILS : B_TARGET_FAILS) &&
           (!story->setting.targets_flap || minute % 2);
}

static inline int story_downtime_s(const struct story *story)
{
    return story->setting.misses_a_scrape ? 70 : 5;
}

/* Plays the facts on the real rules, engine and pipeline, and fills in the messages. Returns false
 * if a replica could not run. */
bool story_play(struct story *story, uint64_t seed, bool traces);

/* Returns true if the messages are right. Otherwise it prints the first that is wrong or missing.
 */
bool story_judge(const struct story *story);

#endif
