/* Declarations that the files of the TSDB fixture share. */
#ifndef TOCSIN_TESTS_LIB_TSDB_FIXTURE_FIXTURE_H
#define TOCSIN_TESTS_LIB_TSDB_FIXTURE_FIXTURE_H

#include "base/base64.h"
#include "base/mem.h"
#include "base/num.h"
#include "lib/cut.h"
#include "lib/memfs.h"
#include "lib/scenario.h"
#include "tsdb/db_int.h"

#define STORE_NOW INT64_C(1700006400000)

/* Appenders, queriers and WAL tailers that stay open between steps have a handle: "first",
 * "second", "third" or "fourth". */
enum { STORE_HANDLES = 4 };

struct store_fixture {
    struct memfs *disk;
    struct tsdb_options options;
    struct tsdb *db;
    int64_t starts; /* Each start advances the wall clock by one second. */
};
extern struct store_fixture store;

extern const struct scenario_command store_disk_commands[], store_write_commands[],
    store_read_commands[], store_log_commands[], store_tool_commands[];

/* ---- Fixture.c ---- */

/* These functions parse an integer and a handle, or fail the test. */
int64_t parse_int(struct str text);
size_t store_handle(struct str text);

/* Consumes and returns the next word, which is empty at the end of the text. */
struct str cut_word(struct str *text);

/* Consumes a prefix such as "ref=" and the integer after it, or fails the test. */
int64_t cut_named_int(struct str *text, const char *prefix);

/* Converts "up{job=a}" to the list "up,job=a". */
struct str without_braces(struct str selector);

/* Parses matchers. An empty text selects all series. */
struct matchers parse_matchers(struct str text);

/* Prints the lines in text, if any, and frees it. */
void print_and_free(struct buf *text);

/* Formats a timestamp. The extreme values are "min" and "max". */
const char *format_time(int64_t t);

/* Appends a line such as "title: a 2, b 1". */
void store_write_counts(struct buf *out, const char *title, const struct storage_count *counts,
                        size_t n);

/* ---- Disk.c ---- */

struct disk_calls { /* Recorded file system calls, such as "sync data/wal/00000000". */
    struct str *v;
    size_t n, capacity;
    size_t failing; /* The number of the call that fails, or SIZE_MAX for none. */
};

/* Resets the faults, and returns the file system that wraps store.disk. */
struct fs *disk_begin(void);

/* Starts recording calls, or stops if `calls` is NULL. */
void disk_watch(struct disk_calls *calls);

/* While the disk is dead, every call fails. */
void disk_set_dead(bool dead);

/* Returns a new disk with a copy of the data directory. The caller frees it. */
struct memfs *disk_copy(struct memfs *from);

/* ---- Samples.c ---- */

enum value_kind {
    VALUE_FLOAT,
    VALUE_RANDOM_FLOAT, /* It does not compress. */
    VALUE_EXEMPLAR,
    VALUE_HISTOGRAM,
    VALUE_FLOAT_HISTOGRAM,
    VALUE_CUSTOM_HISTOGRAM, /* It has custom bucket bounds. */
    VALUE_CUSTOM_FLOAT_HISTOGRAM,
    VALUE_GAUGE_HISTOGRAM,
    VALUE_WIDE_HISTOGRAM, /* It has many buckets. */
};

/* An iterator over the samples of a word such as "histogram(count=3)@10,20..50". */
struct sample_range {
    int64_t t, last, step;
    bool done;
    enum value_kind kind;
    struct str value; /* If it is empty, each sample's value is its timestamp. */
};
struct sample_range sample_range_parse(struct str word);

/* Stores the next sample in out. Histograms are allocated in the scenario's arena. */
bool sample_range_next(struct sample_range *range, struct raw_sample *out);

/* These functions append one sample, or the result of a query, in the same notation. */
void format_sample(struct buf *out, const struct raw_sample *sample);
void format_columns(struct buf *out, const struct columns *columns);

/* Appends the type, unit and help text of a series. */
void format_metadata(struct buf *out, const struct series_metadata *metadata);

/* ---- Write.c, read.c, logs.c ---- */

/* These functions forget the appenders and close the WAL tailers before the TSDB is closed. */
void store_writers_end(void);
void store_tails_end(void);

/* Formats all series with their samples. */
void store_write_series(struct buf *out, struct storage *storage);

#endif
