/* One configuration becomes the running one, or nothing changes. Everything that reads the file is a participant: all of them
 * prepare (may fail, has no effect that anyone could see), then all commit (cannot fail). The first configuration goes the
 * same way, so that a start is a reload of nothing.
 *
 * Participants keep what did not change: targets on their schedule, rule groups with their state, connections. They are
 * asked in the order in which they were added. Whoever asks for a reload while one runs gets the next one, which reads the
 * file again.
 *
 * Thread: main, except where "any" is said. */
#ifndef TOCSIN_SERVER_LIFECYCLE_RELOAD_H
#define TOCSIN_SERVER_LIFECYCLE_RELOAD_H

#include "io/os/loop.h"
#include "server/api/backend.h"
#include "server/config/config.h"

#include <stdbool.h>

struct reload;

/* One participant's turn to put into force what it prepared. */
struct reload_commit {
    struct reload *reload;
    const struct config *config; /* what was prepared for; valid until reload_committed() */
    struct loop_call done;
};

struct reload_participant {
    void *arg;
    bool (*check)(const struct config *c, struct err *err); /* false: `c` is refused. May be NULL */
    /* Then builds what `c` needs beside what runs; *prepared is the participant's own, and NULL is fine. A participant that keeps
     * texts of `c` retains it. NULL: nothing to build. */
    bool (*prepare)(void *arg, const struct config *c, void **prepared, struct err *err);
    /* Puts it into force, at once or later, and then calls reload_committed(commit), once. NULL: nothing to do. */
    void (*commit)(void *arg, void *prepared, struct reload_commit *commit);
    void (*drop)(void *arg,
                 void *prepared); /* another one refused; may be NULL if nothing is ever prepared */
    /* Reports the result for metrics and status; `at` is when a reload last succeeded. May be NULL. */
    void (*ended)(void *arg, bool ok, wall_ms at);
};

struct reload_options {
    struct loop *loop; /* main's */
    /* Reads and checks the file. *c has one reference. */
    bool (*load)(void *arg, struct config **c, struct err *err);
    void *arg;
    struct str path; /* for the log */
};
struct reload *reload_new(const struct reload_options *options);
/* Before any participant or the web server ends. No reload begins any more: asks that wait, and later ones, are answered with
 * ERR_UNAVAILABLE. The configuration stays. NULL is fine. */
void reload_stop(struct reload *r);
void reload_free(struct reload *r); /* nobody asks for the configuration any more; NULL is fine */
void reload_add(struct reload *r,
                const struct reload_participant *p); /* copied; before the first configuration */

/* Applies the first configuration, whose reference it takes over, and returns when all have committed, or with err when one
 * refused. Runs the loop meanwhile. */
MUST_CHECK bool reload_first(struct reload *r, struct config *c, struct err *err);
/* Asks for a reload; q (may be NULL) is answered when it has ended. Any thread. */
void reload_ask(struct reload *r, struct api_ask *q);
/* A participant is through. Any thread. */
void reload_committed(struct reload_commit *commit);
/* The configuration in force, retained; NULL before the first. Any thread. */
const struct config *reload_config(struct reload *r);
/* Its external labels, in the arena. False: there is none yet. Any thread. */
bool reload_external_labels(struct reload *r, struct arena *a, struct labels *out);

#endif
