/* Declarations that the files of the TSDB fixture share. */
#ifndef TOCSIN_TESTS_LIB_TSDB_FIXTURE_FIXTURE_H
#define TOCSIN_TESTS_LIB_TSDB_FIXTURE_FIXTURE_H

#include "base/mem.h"
#include "base/num.h"
#include "lib/memfs.h"
#include "lib/scenario.h"
#include "tsdb/db_int.h"

#define STORE_NOW INT64_C(1700006400000)

/* Appenders, queriers and WAL tailers that stay open between steps are numbered 0 to 3. */
enum { STORE_USERS = 4 };

struct store_fixture {
    struct memfs *disk;
    struct tsdb_options o;
    struct tsdb *db;
    int64_t starts;
};
extern struct store_fixture store;

extern const struct scenario_command store_disk_verbs[], store_write_verbs[], store_read_verbs[],
    store_log_verbs[], store_tool_verbs[];

/* ---- fixture.c ---- */

int64_t store_int(struct str text);
size_t store_user(struct str text);

/* Consumes and returns the text before the separator, or all text if there is no separator. */
struct str store_cut(struct str *rest, const char *separator);

/* Parses matchers. An empty text selects all series. */
struct matchers store_matchers(struct str text);

/* Prints the lines in b, if any, and frees b. */
void store_print(struct buf *b);
const char *store_time(int64_t t);
void store_write_counts(struct buf *out, const char *title, const struct storage_count *v,
                        size_t n);

/* ---- disk.c ---- */

struct disk_calls { /* Recorded file system calls, such as "sync d/wal/00000000". */
    struct str *v;
    size_t n, capacity;
    size_t failing; /* The number of the call that fails, or SIZE_MAX for none. */
};
struct fs *disk_begin(void);

/* Starts recording calls, or stops if `calls` is NULL. */
void disk_watch(struct disk_calls *calls);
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

/* Stores the next sample in out. Histograms are allocated in the scenario's arena. */
bool given_next(struct given_samples *g, struct raw_sample *out);
void given_write(struct buf *out, const struct raw_sample *s);
void given_write_columns(struct buf *out, const struct columns *c);

/* ---- write.c, read.c, logs.c ---- */

void store_writers_end(void);

/* Formats all series with their samples. */
void store_write_series(struct buf *out, struct storage *st);
void store_tails_end(void);

#endif
