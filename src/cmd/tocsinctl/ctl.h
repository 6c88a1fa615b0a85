/* tocsinctl: amtool's verbs and promtool's. Called by the name `amtool` or `promtool` it is that program.
 *
 * A verb is a function over struct ctl: flags are read, output goes to `out` and is written once the verb has ended well or
 * badly. Exit codes are the verbs' own; a failure sets `err` and returns 1 through ctl_fail().
 *
 * Thread: main; one verb per process. Upstream: alertmanager cli/, prometheus cmd/promtool. */
#ifndef TOCSIN_CMD_TOCSINCTL_CTL_H
#define TOCSIN_CMD_TOCSINCTL_CTL_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/json/reader.h"
#include "base/json/writer.h"
#include "base/utf8.h"
#include "io/flags/flag.h"
#include "io/http/message.h"
#include "model/gotime.h"
#include "model/matcher.h"

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

/* Of promtool's verbs alone. */
struct promtool_flags {
    bool experimental, syntax_only, lint_fatal, ignore_unknown, agent, debug, diff, coverage;
    struct str lint, server, job, junit, match_type, write_path, message, metric_type, sandbox;
    int64_t eval_interval_ns, span_ns;
    int64_t lookback_ns, wait_ns;
    struct str_list run;
};

struct ctl_flags {
    /* all verbs of amtool */
    struct str date_format, output, http_config_file;
    struct str_list urls;
    bool verbose, version_check;
    int64_t timeout_ns;
    struct str_list enable_features;
    /* alert */
    bool inhibited, silenced, active, unprocessed;
    struct str receiver, generator_url, fingerprint;
    struct str_list matchers; /* also labels of `alert add` and `config routes test` */
    struct str_list annotations;
    struct str start, end;
    /* silence */
    bool expired, quiet, require_comment, force, preview;
    struct str created_by, id, author, duration, comment;
    int64_t within_ns;
    struct str_list ids;
    int64_t workers;
    struct str import_file;
    /* check-config, config */
    struct str_list files;
    struct str config_file, verify_receivers;
    bool tree;
    /* template render */
    struct str_list template_globs;
    struct str template_text, template_type, template_data;
    /* beyond amtool */
    int64_t watch_interval_ns, watch_polls;
    struct str listen_address;
    int64_t listen_count;
    struct str bucket_config, bucket_config_file, bucket_marker, bucket_details;
    bool bucket_unmark;
    /* promtool's: filled by the rows of their files */
    struct str tsdb_path, format, match, pattern, input, output_dir;
    struct str_list tsdb_args, labels;
    struct str_list queries;
    struct str server;
    struct str_list headers; /* "NAME=VALUE": sent with every request */
    bool human, extended, native_histograms;
    int64_t limit, min_time, max_time, max_block_duration_ms, metrics_count, scrapes_count;
    struct str query_start, query_end, query_step, query_time;
    struct str_list test_files;
    struct str out_path;
    struct promtool_flags p;
};

struct ctl {
    const char *name; /* of the program: "amtool", "promtool", "tocsinctl" */
    const char *commit;
    const struct command *program;
    struct arena *arena;
    struct command_line *line;
    struct ctl_flags f;
    struct buf out; /* stdout */
    struct err err;
    bool no_blank_line; /* after the error on stderr */
    bool misused;       /* the error is the command line's */
    struct ctl_client *client;
    enum matcher_mode mode;
    unsigned promql_features; /* enum promql_features, of --enable-feature */
    struct {
        const char *what; /* NULL: none is on the screen */
        int percent;
    } progress;
};

const char *ctl_name(
    const char *path); /* its last part, if that is one of the three names; else NULL */
int ctl_main(int argc, char **argv, const char *commit); /* commit: of this build, for --version */

/* Always 1, so that `return ctl_fail(c)` reads well; the text is in c->err. */
int ctl_fail(struct ctl *c);
int ctl_refuse(struct ctl *c, const char *fmt, ...) PRINTF_LIKE(2, 3); /* sets it, too */
int ctl_fail_in(struct ctl *c, const char *what);                      /* puts that before it */

/* ---- the screen (terminal.c) ---- */

bool ctl_is_control(rune r);
/* Control characters but for tab and line break as \u001b, invalid bytes as U+FFFD. */
void ctl_escape_controls(struct buf *out, struct str text);
/* In one write, flushed; escaped if it goes to a terminal. False: errno says why. Any thread. */
bool ctl_write(FILE *to, struct str text);
void ctl_warn(struct ctl *c, struct str text);
/* How far long work is, from 0 to 1, on a line of stderr that is redrawn; only on a terminal, and not with --quiet. `what` must stay.
 * Who prints meanwhile erases it first. */
void ctl_progress(struct ctl *c, const char *what, double part);
void ctl_progress_erase(struct ctl *c);

/* ---- Tables of text (table.c). A table and its cells live in the arena. ---- */

#define CTL_COLUMNS_MAX 12
struct ctl_table {
    struct arena *arena;
    size_t columns;
    struct str *cells;
    size_t count, capacity;
};
/* Starts an empty table with 1 to CTL_COLUMNS_MAX columns. */
void ctl_table_init(struct ctl_table *t, struct arena *a, size_t columns);
/* Adds a copy of s as the next cell. Cells fill the table row by row. */
void ctl_table_cell(struct ctl_table *t, struct str s);
/* Adds the contents of b as the next cell and frees them. */
void ctl_table_take(struct ctl_table *t, struct buf *b);
/* Appends the table in the layout of amtool. Every column, including the last, is two characters
 * wider than its widest cell. A tab in a cell adds a column, and a line break starts a new line. */
void ctl_table_write(const struct ctl_table *t, struct buf *out);
/* Appends the table in the layout of promtool. The first `padded` columns are `gap` bytes wider
 * than their widest cell and at least `least` bytes wide. The others are not padded. */
void ctl_table_write_plain(const struct ctl_table *t, size_t gap, size_t least, size_t padded,
                           struct buf *out);
/* Returns a copy of s in the arena, with a space in place of each control character. */
struct str ctl_one_line(struct arena *a, struct str s);
/* Reduces each cell to one line, then shortens columns from the right until a line has at most
 * `width` characters. Never shortens the first `whole` columns. Returns false if it does not fit. */
bool ctl_table_fit(struct ctl_table *t, size_t whole, size_t width);
/* The columns of the terminal that a simple table goes to; 0: to a pipe, and what reads it expects amtool's. */
size_t ctl_terminal_columns(const struct ctl *c);

/* ---- the API of a server (client.c) ---- */

struct ctl_member;
struct ctl_answer {
    int status;
    struct str body; /* in the arena */
};
/* Requests to /api/v2<path>, several at a time: one that has begun is done after some ctl_api_wait(), which returns when one or
 * more are. The client must be connected, the body must stay. */
struct ctl_request { /* in the arena */
    bool done, ok;
    struct ctl_answer answer; /* if ok */
    struct err err;           /* else */
};
struct ctl_request *ctl_api_begin(struct ctl *c, const char *method, struct str path,
                                  struct str body);
void ctl_api_wait(struct ctl *c);
/* A status other than 200 as the error of ctl_api_ok(). */
MUST_CHECK bool ctl_answer_ok(const struct ctl_answer *answer, const char *method, struct str path,
                              const char *shown, const char *operation, struct err *err);
/* One request, and a status other than 200 is the error `[GET /alerts][400] getAlertsBadRequest "text"`. `shown` is the path
 * pattern, `operation` the generated client's name. */
MUST_CHECK bool ctl_api_ok(struct ctl *c, const char *method, struct str path, struct str body,
                           const char *shown, const char *operation, struct str *answer);
/* GET /status, of which these members are read. */
MUST_CHECK bool ctl_status(struct ctl *c, const struct ctl_member *members, struct str *body);
/* One request to any path of any server, for promtool's verbs. False: no answer came, err has Go's words. */
MUST_CHECK bool ctl_http(struct ctl *c, const char *method, struct str server, struct str path,
                         struct str body, struct str content_type, struct ctl_answer *answer);
/* What it takes `server` for: with http:// before it, if it names no scheme; without a slash at the end. */
struct str ctl_server_url(struct ctl *c, struct str server);
/* Connects (--alertmanager.url, --http.config.file) and checks the version, if that has not been done. */
MUST_CHECK bool ctl_connect(struct ctl *c);
/* --timeout begins anew: for verbs that ask again and again. */
void ctl_client_renew(struct ctl *c);
/* What begins from now on has so many milliseconds at most. */
void ctl_client_hurry(struct ctl *c, int64_t ms);
/* With several --alertmanager.url the first that answers is asked. Another, by its number, until the next call; returns its URL
 * without a password. */
size_t ctl_servers_count(const struct ctl *c);
struct str ctl_use_server(struct ctl *c, size_t i);
void ctl_client_free(struct ctl *c);

/* A GET of a list from every --alertmanager.url (replicas.c), as one list: each item once, by its member `key`. What a replica lacks
 * or says of another state is named on stderr, and who does not answer. With one URL it is ctl_api_ok(). */
MUST_CHECK bool ctl_replicas_get(struct ctl *c, struct str path, const char *shown,
                                 const char *operation, const char *key, struct str *body);

/* ---- JSON objects (members.c) ---- */

/* Where a member goes that is wanted: one of the pointers is set. A list of these ends with a zeroed one. */
struct ctl_member {
    const char *path; /* "comment", "status.state" */
    struct str *text, *raw;
    bool *flag;
    struct go_time *
        time; /* keeps the zone that it was written in: the API of older servers shows the sender's */
    struct labels *labels;                          /* in their order, empty ones too */
    void (*each)(struct json_reader *r, void *arg); /* reads an element of an array */
    void *arg;
};
/* Other members are skipped. False: the reader has failed. */
bool ctl_read_object(struct json_reader *r, const struct ctl_member *members);
/* Of a text that is one object. */
bool ctl_read_json(struct arena *a, struct str text, const struct ctl_member *members,
                   struct err *err);

/* ---- shared by verbs ---- */
void ctl_write_time(struct json_writer *w, struct str key,
                    const struct go_time *t); /* three decimals, its own zone */
#define CTL_DATE_FORMAT "2006-01-02 15:04:05 MST"
/* --date.format applied to a time; "relative", and the default on a terminal, gives "2h5m ago" or "in 3d". */
void ctl_write_date(struct ctl *c, struct buf *out, const struct go_time *at);
void ctl_table_date(struct ctl *c, struct ctl_table *t, const struct go_time *at); /* as a cell */
/* The arguments; a first one that is no matcher stands for the alert of that name. */
struct str_list ctl_matcher_texts(struct ctl *c);
MUST_CHECK bool ctl_parse_matchers(struct ctl *c, struct str_list texts, struct matchers *out);
/* RFC 3339 with Go's error text. */
MUST_CHECK bool ctl_parse_time(struct str s, struct go_time *t, struct err *err);
MUST_CHECK bool ctl_read_file(struct ctl *c, struct str path, struct str *out,
                              struct err *err); /* in the arena; "-" and /dev/stdin are stdin */
/* Flags of the form "key=value" or "key:value", in their order. */
MUST_CHECK bool ctl_split_pairs(struct ctl *c, struct str_list texts, struct labels *out);
/* k=v pairs as matchers of kind =. */
MUST_CHECK bool ctl_parse_pairs(struct ctl *c, struct str_list texts, const char *error,
                                struct labels *out);

int ctl_alert_query(struct ctl *c);
int ctl_alert_add(struct ctl *c);
int ctl_alert_watch(struct ctl *c);
int ctl_alert_why(struct ctl *c);
int ctl_alert_ack(struct ctl *c);
int ctl_silence_query(struct ctl *c);
int ctl_silence_add(struct ctl *c);
int ctl_silence_expire(struct ctl *c);
int ctl_silence_update(struct ctl *c);
int ctl_silence_import(struct ctl *c);
int ctl_check_config(struct ctl *c);
int ctl_config_show(struct ctl *c);
int ctl_routes_show(struct ctl *c);
int ctl_routes_test(struct ctl *c);
int ctl_config_diff(struct ctl *c);
int ctl_cluster_show(struct ctl *c);
int ctl_cluster_watch(struct ctl *c);
int ctl_listen(struct ctl *c);
int ctl_bucket_ls(struct ctl *c);
int ctl_bucket_mark(struct ctl *c);
int ctl_template_render(struct ctl *c);
int ctl_tsdb_list(struct ctl *c);
int ctl_tsdb_dump(struct ctl *c);
int ctl_tsdb_dump_openmetrics(struct ctl *c);
int ctl_tsdb_analyze(struct ctl *c);
int ctl_tsdb_create_blocks(struct ctl *c);
int ctl_tsdb_bench_write(struct ctl *c);

int ctl_query_instant(struct ctl *c); /* promql_cmd.c */
int ctl_query_range(struct ctl *c);
int ctl_query_series(struct ctl *c);
int ctl_query_labels(struct ctl *c);
int ctl_test_promql(struct ctl *c);

/* By the name that the program is called: amtool's verbs, promtool's, or both. */
extern const struct command amtool_program;   /* commands.c */
extern const struct command promtool_program; /* promtool_commands.c */

#endif
