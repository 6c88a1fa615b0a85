/* What the files of the world share. */
#ifndef TOCSIN_TESTS_LIB_TSDB_FIXTURE_FIXTURE_H
#define TOCSIN_TESTS_LIB_TSDB_FIXTURE_FIXTURE_H

#include "base/mem.h"
#include "base/num.h"
#include "lib/memfs.h"
#include "lib/scenario.h"
#include "tsdb/db_int.h"

#define STORE_NOW INT64_C(1700006400000)

enum { STORE_USERS = 4 }; /* appenders, queriers and tails that stay open are called 0 to 3 */

struct store_world {
    struct memfs *disk;
    struct tsdb_options o;
    struct tsdb *db;
    int64_t starts;
};
extern struct store_world store;

extern const struct scenario_verb store_disk_verbs[], store_write_verbs[], store_read_verbs[],
    store_log_verbs[], store_tool_verbs[];

/* ---- fixture.c ---- */

int64_t store_int(struct str text);
size_t store_user(struct str text);
struct str store_cut(struct str *rest,
                     const char *separator);     /* what is before it; all, if there is none */
struct matchers store_matchers(struct str text); /* none: all series */
void store_say(struct buf *b);                   /* its lines, if it has any; frees it */
const char *store_time(int64_t t);
void store_write_counts(struct buf *out, const char *title, const struct storage_count *v,
                        size_t n);

/* ---- disk.c ---- */

struct disk_calls { /* of the fs, while they are watched: "sync d/wal/00000000" */
    struct str *v;
    size_t n, capacity;
    size_t failing; /* the number of the one that fails; SIZE_MAX: none */
};
struct fs *disk_begin(void);
void disk_watch(struct disk_calls *calls); /* NULL: no more */
void disk_set_dead(bool dead);
struct memfs *disk_copy(struct memfs *from);

/* ---- samples.c ---- */

struct given_samples {
    int64_t t, last, step;
    char kind; /* 0: floats */
    struct str value;
};
bool given_is_sample(struct str word);
struct given_samples given_parse(struct str word);
bool given_next(struct given_samples *g,
                struct raw_sample *out); /* histograms are in the scenario's arena */
void given_write(struct buf *out, const struct raw_sample *s);
void given_write_columns(struct buf *out, const struct columns *c);

/* ---- write.c, read.c, logs.c ---- */

void store_writers_end(void);
void store_write_series(struct buf *out, struct storage *st); /* all, with their samples */
void store_tails_end(void);

#endif
