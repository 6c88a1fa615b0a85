/* Judges the whole path from a scrape to a receiver, in simulated time with the default timers.
 * docs/developers/internals/simulation.md describes the model.
 *
 *      path_sim --events=N [--seeds N] [--first-seed S] [--jobs J]
 *      path_sim [--seeds N] [--first-seed S] [--jobs J]
 *      path_sim [--events=N] --seed S
 *
 * With --events, the seeds number all sequences of up to N events on one server, which it plays by
 * default. Otherwise a seed selects a longer random one on three replicas. The last form prints a
 * trace. */
#include "story.h"

#include "base/crypto/aead.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/rng.h"
#include "lib/seeds.h"

#include <stdio.h>

/* The time that an alert needs to page, and that everything needs to end after a restart. */
static constexpr int FIRST_PAGE = 5;
static constexpr int QUIET = 22;

enum { ONLY_A = 1u << A_HOLDS, ONLY_B = 1u << B_HOLDS, BOTH = ONLY_A | ONLY_B, EVENT_KINDS = 7 };

/* Each sequence is played in each of these ways. */
static const struct variant {
    struct setting setting;
    enum fact events[2]; /* What two of the events change. The other five are always the same. */
    int gap;             /* The minutes between two events. */
    unsigned initial;    /* The facts at the start. */
} variants[] = {
    { {}, { SILENCED, B_TARGET_FAILS }, 12, 0 },
    { { .misses_a_scrape = true }, { INHIBITOR_HOLDS, B_TARGET_FAILS }, 4, BOTH },
    { { .failures_arrive = true, .kills = true }, { IN_INTERVAL, B_TARGET_FAILS }, 8, ONLY_A },
    { { .has_night_route = true }, { IN_INTERVAL, B_TARGET_FAILS }, 9, BOTH },
    { { .b_is_posted = true }, { SILENCED, B_TARGET_FAILS }, 3, BOTH },
    { { .targets_flap = true }, { INHIBITOR_HOLDS, B_TARGET_FAILS }, 14, ONLY_B },
    { { .has_rotation = true, .kills = true }, { OVERRIDDEN, B_TARGET_FAILS }, 13, ONLY_A },
    { { .has_range = true, .misses_a_scrape = true }, { SILENCED, B_TARGET_FAILS }, 3, BOTH },
    { { .has_step = true }, { SILENCED, ACKED }, 7, ONLY_A },
    { { .has_step = true, .has_rotation = true }, { REROUTED, ACKED }, 11, BOTH },
    { { .failures_arrive = true }, { REROUTED, ACKED }, 6, ONLY_B },
    { { .deploys = true, .kills = true }, { REROUTED, INHIBITOR_HOLDS }, 7, BOTH },
};

static void play_event(const struct story *story, unsigned *facts, enum fact event)
{
    *facts ^= 1u << event;
    if (event == REROUTED && story->setting.deploys)
        *facts |= 1u << RESTART;
}

static void pass_time(struct story *story, unsigned *facts, int minutes)
{
    for (int i = 0; i < minutes; i++) {
        ASSERT(story->minutes < MINUTES_MAX);
        story->facts[story->minutes++] = *facts;
        *facts &= ~(1u << RESTART);
    }
}

/* The value of --events, or 0. */
static uint64_t events_max;

static uint64_t count_sequences(void)
{
    uint64_t count = 1;
    for (uint64_t i = 0; i < events_max; i++)
        count = 1 + EVENT_KINDS * count;
    return count * ARRAY_LEN(variants);
}

/* A prime stride visits every sequence once, and makes any number of seeds an even sample. */
static unsigned write_sequence(struct story *story, uint64_t seed)
{
    const uint64_t number = (seed - 1) % count_sequences() * 1000003 % count_sequences();
    const struct variant *variant = &variants[number % ARRAY_LEN(variants)];
    const enum fact events[EVENT_KINDS] = { A_HOLDS,           B_HOLDS, A_TARGET_FAILS,
                                            RECEIVERS_FAIL,    RESTART, variant->events[0],
                                            variant->events[1] };
    unsigned facts = variant->initial;
    story->setting = variant->setting;
    story->setting.replicas = 1;
    pass_time(story, &facts, FIRST_PAGE);
    for (uint64_t rest = number / ARRAY_LEN(variants); rest > 0; rest /= EVENT_KINDS) {
        play_event(story, &facts, events[--rest % EVENT_KINDS]);
        pass_time(story, &facts, variant->gap);
    }
    return facts;
}

static unsigned write_random(struct story *story, uint64_t seed)
{
    struct rng rng;
    rng_seed(&rng, seed);
    const uint64_t bits = rng_u64(&rng);
    story->setting = (struct setting){ .replicas = 3,
                                       .has_night_route = bits & 1,
                                       .has_rotation = (bits >> 16) % 3 == 0,
                                       .has_step = (bits >> 24) % 2 == 0,
                                       .has_range = (bits >> 32) % 4 == 0,
                                       .deploys = (bits >> 40) % 4 == 0,
                                       .b_is_posted = (bits & 6) == 0,
                                       .targets_flap = (bits & 24) == 0,
                                       .failures_arrive = bits & 32,
                                       .kills = bits & 64,
                                       .misses_a_scrape = bits & 128 };
    unsigned facts = (bits >> 8) & BOTH;
    pass_time(story, &facts, FIRST_PAGE);
    for (int i = 0; i < 10; i++) {
        play_event(story, &facts,
                   (enum fact)rng_below(&rng, story->setting.has_rotation ? FACTS : OVERRIDDEN));
        pass_time(story, &facts, 2 + (int)rng_below(&rng, rng_below(&rng, 2) ? 3 : 10));
    }
    return facts;
}

static void print_story(const struct story *story)
{
    static const char *const names[FACTS] = { "A holds",          "B holds",          "inhibitor",
                                              "A's target fails", "B's target fails", "silence",
                                              "time interval",    "receivers fail",   "restart",
                                              "acknowledged",     "rerouted",         "override" };
    for (enum fact fact = 0; fact < FACTS; fact++) {
        bool occurs = false;
        for (int minute = 0; minute < story->minutes; minute++)
            occurs |= story_has(story, minute, fact);
        if (!occurs)
            continue;
        printf("  %-17s", names[fact]);
        for (int minute = 0; minute < story->minutes; minute++)
            putchar(story_has(story, minute, fact) ? '#' : ".:"[minute % 10 == 0]);
        putchar('\n');
    }
    const struct setting *setting = &story->setting;
    printf("  replicas: %zu%s%s%s%s%s%s%s%s%s%s\n", setting->replicas,
           setting->has_step ? ", step" : "", setting->has_range ? ", range" : "",
           setting->deploys ? ", deploys" : "", setting->has_rotation ? ", rotation" : "",
           setting->has_night_route ? ", night route" : "",
           setting->b_is_posted ? ", B is posted" : "",
           setting->targets_flap ? ", targets flap" : "",
           setting->failures_arrive ? ", failures arrive" : "", setting->kills ? ", kills" : "",
           setting->misses_a_scrape ? ", slow restarts" : "");
}

/* The conditions end last, so that whatever still fires has to page first. */
static bool passes(uint64_t seed, bool verbose)
{
    struct story *story = MEM_NEW(struct story);
    unsigned facts = events_max ? write_sequence(story, seed) : write_random(story, seed);
    facts &= BOTH | 1u << REROUTED;
    pass_time(story, &facts, facts & BOTH ? 11 : 0);
    facts &= 1u << REROUTED;
    pass_time(story, &facts, QUIET);

    const bool ok = story_play(story, seed, verbose) && story_judge(story);
    if (!ok || verbose)
        print_story(story);
    mem_free(story);
    return ok;
}

int main(int argc, char **argv)
{
    const struct str flag = STR("--events=");
    char program[64] = "path_sim";
    if (argc > 1 && str_starts(str_c(argv[1]), flag)) {
        if (!num_parse_u64(str_from(str_c(argv[1]), flag.n), 10, &events_max) || events_max == 0 ||
            events_max > 8) {
            puts("--events takes a number from 1 to 8");
            return 2;
        }
        (void)snprintf(program, sizeof program, "path_sim %s", argv[1]);
        argc--, argv++;
    }
    crypto_init();
    log_configure(LOG_ERROR, LOG_LOGFMT);
    return seeds_main(argc, argv, program, events_max ? count_sequences() : 100, passes);
}
