/* The commands of tocsinctl that correspond to promtool's.
 *
 * Command names, flag names and defaults are those of promtool 3.16, so that scripts keep working.
 * The tables follow the same conventions as those in commands.c. */
#include "base/compiler.h"
#include "cmd/tocsinctl/commands_int.h"
#include "cmd/tocsinctl/compat/promtool_int.h"

#define SERVER_ARG   "Base URL of the server, unless --url gives it."
#define LOCAL_SERVER "Without --url, the server is " PROMTOOL_DEFAULT_URL "."
#define TIME_SYNTAX  "as an RFC 3339 timestamp or in Unix seconds"

#define IGNORE_UNKNOWN                                                                             \
    CTL_FLAG(BOOL, promtool.ignore_unknown, "ignore-unknown-fields", 0, "false",                   \
             "Accept rule files with extra fields, although a server would reject them.")
#define HEADER                                                                                     \
    CTL_FLAG(STRS, headers, "header", 0, NULL, "HTTP header to add to each request. Repeatable.",  \
             .placeholder = "NAME=VALUE")
#define MATCH(...)                                                                                 \
    CTL_FLAG(STRS, matchers, "match", 0, NULL,                                                     \
             "Include the series that this selector matches. Repeatable.",                         \
             .placeholder = "SELECTOR", __VA_ARGS__)

/* ---- check ---- */

#define LINT(checks_)                                                                              \
    CTL_FLAG(STR, promtool.lint, "lint", 0, "duplicate-rules",                                     \
             "Additional checks to run, separated by commas: " checks_ ", all or none.",           \
             .placeholder = "CHECK,..."),                                                          \
        CTL_FLAG(BOOL, promtool.lint_fatal, "lint-fatal", 0, "false",                              \
                 "Exit with 3 when a --lint check finds a problem.")

static const struct flag check_flags[] = {
    CTL_FLAG(GO_DURATION, promtool.lookback_ns, "query.lookback-delta", 0, "5m",
             "Lookback of the server's queries, which scrape intervals must be shorter than."),
};
static const struct flag check_files_flags[] = {
    CTL_FLAG(BOOL, check.strict, "strict", 0, "false", "Exit with 1 after a warning too."),
    CTL_FLAG(STRS, check.ignored, "ignore", 0, NULL,
             "Leave out the findings with this name, such as unused-receiver. Repeatable.",
             .placeholder = "NAME"),
    CTL_FLAG(STRS, check.path_maps, "path-map", 0, NULL,
             "Read the files that a configuration expects in the directory FROM from the "
             "directory TO. Repeatable.",
             .placeholder = "FROM=TO"),
    CTL_FLAG(BOOL, check.rollback, "rollback", 0, "false",
             "Also report what Alertmanager would reject or fail to render."),
};
static const struct command_arg check_files_args[] = {
    ARG(files, "file", /*repeated=*/true, "File of any kind, a directory, or - for standard input.",
        .required = true),
};
static const struct flag check_sd_flags[] = {
    CTL_FLAG(GO_DURATION, promtool.wait_ns, "timeout", 0, "30s", "How long to collect targets."),
};
static const struct command_arg check_sd_args[] = {
    ARG(config_file, "config-file", /*repeated=*/false, "File that defines the scrape job.",
        .required = true, .existing = true),
    ARG(promtool.job, "job", /*repeated=*/false, "Its job_name.", .required = true),
};
static const struct flag check_config_flags[] = {
    CTL_FLAG(BOOL, promtool.syntax_only, "syntax-only", 0, "false",
             "Do not open the rule files, certificates and other files that the configuration "
             "refers to."),
    CTL_FLAG(BOOL, promtool.agent, "agent", 0, "false",
             "Apply the restrictions of agent mode: no rule_files, alerting or remote_read."),
    LINT("duplicate-rules, too-long-scrape-interval"),
    IGNORE_UNKNOWN,
};
static const struct command_arg check_config_args[] = {
    ARG(files, "config-files", /*repeated=*/true, "Files in the format of prometheus.yml.",
        .required = true, .existing = true),
};
static const struct command_arg check_web_config_args[] = {
    ARG(files, "web-config-files", /*repeated=*/true, "Files for --web.config.file.",
        .required = true, .existing = true),
};
static const struct flag check_server_flags[] = { HTTP_CONFIG };
static const struct flag check_rules_flags[] = { LINT("duplicate-rules"), IGNORE_UNKNOWN };
static const struct command_arg check_rules_args[] = {
    ARG(files, "rule-files", /*repeated=*/true,
        "Files of rule groups. Without one, standard input is checked.", .existing = true),
};
static const struct flag check_metrics_flags[] = {
    CTL_FLAG(BOOL, extended, "extended", 0, "false",
             "Also print the number of series of each metric."),
    CTL_FLAG(STR, promtool.lint, "lint", 0, "all",
             "Set to none to skip the checks of naming conventions.", .placeholder = "all|none"),
};

static const struct command check_commands[] = {
    {
        .name = "files",
        .run = ctl_check,
        .is_default = true,
        .is_extension = true,
        FLAGS(check_files_flags),
        ARGS(check_files_args),
        .help = "Find errors and likely mistakes in any file.\n\n"
                "The command recognizes configurations, rules, templates, extensions, web and "
                "access files, silences, and tests of rules and routes, also in PrometheusRule "
                "resources, Secrets and ConfigMaps. It follows their references and runs the "
                "tests. Each finding has a name, a place and a remedy. The exit code is 1 if there "
                "is an error, or nothing to check.",
        .examples = "% check alertmanager.yml prometheus.yml\n"
                    "% check --strict --ignore=unused-receiver monitoring/\n"
                    "% check files rules.yml\n"
                    "% check --path-map=/etc/alertmanager/config=templates alertmanager.yml",
    },
    {
        .name = "service-discovery",
        .run = promtool_check_sd,
        FLAGS(check_sd_flags),
        ARGS(check_sd_args),
        .help = "Print the targets that a scrape job discovers.\n\n"
                "The output is JSON and has each target's labels before and after relabeling.",
        .examples = "% check service-discovery tocsin.yml node --timeout=5s",
    },
    {
        .name = "config",
        .run = promtool_check_config,
        FLAGS(check_config_flags),
        ARGS(check_config_args),
        .help = "Validate scrape settings as promtool does.",
        .examples = "% check config prometheus.yml --lint=all --lint-fatal",
    },
    {
        .name = "web-config",
        .run = promtool_check_web_config,
        ARGS(check_web_config_args),
        .help = "Validate web configurations as promtool does.",
        .examples = "% check web-config web.yml",
    },
    {
        .name = "healthy",
        .run = promtool_check_healthy,
        FLAGS(check_server_flags),
        .help = "Exit with 0 if /-/healthy reports success.\n\n" LOCAL_SERVER,
        .examples = "% check healthy --url=http://localhost:9093",
    },
    {
        .name = "ready",
        .run = promtool_check_ready,
        FLAGS(check_server_flags),
        .help = "Exit with 0 if /-/ready reports success.\n\n" LOCAL_SERVER,
        .examples = "% check ready --url=http://localhost:9093",
    },
    {
        .name = "rules",
        .run = promtool_check_rules,
        FLAGS(check_rules_flags),
        ARGS(check_rules_args),
        .help = "Validate rule files as promtool does.",
        .examples = "% check rules rules.yml",
    },
    {
        .name = "metrics",
        .run = promtool_check_metrics,
        FLAGS(check_metrics_flags),
        .help =
            "Validate an exporter's output.\n\n"
            "The command reads the text exposition format from standard input. It reports syntax "
            "errors, missing help texts, and names that break the Prometheus conventions.",
        .examples = "% check metrics --extended < exposition.txt",
    },
};

/* ---- query ---- */

#define QUERY_PATH                                                                                 \
    CTL_FLAG(STR, tsdb.path, "storage.tsdb.path", 0, NULL,                                         \
             "Read this TSDB directory instead of querying a server.", .placeholder = "DIR")
#define QUERY_SPAN                                                                                 \
    CTL_FLAG(STR, query.start, "start", 0, NULL, "Beginning of the time range, " TIME_SYNTAX ".",  \
             .placeholder = "TIME"),                                                               \
        CTL_FLAG(STR, query.end, "end", 0, NULL,                                                   \
                 "End of the time range, in the same form as --start.", .placeholder = "TIME")

static const struct flag query_flags[] = {
    CTL_FLAG(ENUM, format, "format", 'o', "promql", "Print results in PromQL notation or as JSON.",
             .choices = "promql,json"),
    HTTP_CONFIG,
};
static const struct flag query_analyze_flags[] = {
    CTL_FLAG(STR, promtool.metric_type, "type", 0, NULL,
             "Kind of metric to analyze. Only histograms are supported.", .required = true,
             .placeholder = "histogram"),
    MATCH(.required = true),
    CTL_FLAG(GO_DURATION, promtool.span_ns, "duration", 0, "1h",
             "Length of the period to examine."),
    CTL_FLAG(STR, query.time, "time", 0, NULL,
             "End of that period, " TIME_SYNTAX ". The default is now.", .placeholder = "TIME"),
};
static const struct flag query_instant_flags[] = {
    CTL_FLAG(STR, query.time, "time", 0, NULL,
             "Moment at which to evaluate, " TIME_SYNTAX ". The default is now.",
             .placeholder = "TIME"),
    HEADER,
    QUERY_PATH,
};
static const struct flag query_range_flags[] = {
    QUERY_SPAN,
    CTL_FLAG(STR, query.step, "step", 0, NULL,
             "Time between evaluations. The default gives about 250 points, at least 1s apart.",
             .placeholder = "DURATION"),
    HEADER,
    QUERY_PATH,
};
static const struct flag query_series_flags[] = { MATCH(.required = true), QUERY_SPAN, QUERY_PATH };
static const struct flag query_labels_flags[] = { MATCH(), QUERY_SPAN, QUERY_PATH };
static const struct command_arg query_args[] = {
    ARG(queries, "expr", /*repeated=*/true,
        "The PromQL expression. The URL of the server may precede it, in place of --url."),
};
static const struct command_arg query_series_args[] = {
    ARG(queries, "server", /*repeated=*/true, SERVER_ARG),
};
static const struct command_arg query_labels_args[] = {
    ARG(queries, "name", /*repeated=*/true,
        "The label name. The URL of the server may precede it, in place of --url."),
};

static const struct command query_commands[] = {
    {
        .name = "analyze",
        .run = promtool_query_analyze,
        FLAGS(query_analyze_flags),
        .help = "Report how many buckets histograms really use.",
        .examples = "% query analyze --url=http://localhost:9090 --type=histogram "
                    "--match=tocsin_loop_lag_seconds_bucket",
    },
    {
        .name = "instant",
        .run = ctl_query_instant,
        FLAGS(query_instant_flags),
        ARGS(query_args),
        .help = "Evaluate an expression at one moment.",
        .examples = "% query instant --url=http://localhost:9090 'up == 0'\n"
                    "% query instant --storage.tsdb.path=data 'count(up)'",
    },
    {
        .name = "range",
        .run = ctl_query_range,
        FLAGS(query_range_flags),
        ARGS(query_args),
        .help = "Evaluate an expression over a time range.\n\n"
                "By default the range ends now and is five minutes long.",
        .examples = "% query range --step=1m --url=http://localhost:9090 'sum(up)'",
    },
    {
        .name = "series",
        .run = ctl_query_series,
        FLAGS(query_series_flags),
        ARGS(query_series_args),
        .help = "List the series that match selectors.",
        .examples = "% query series --match='up{job=\"db\"}' --url=http://localhost:9090",
    },
    {
        .name = "labels",
        .run = ctl_query_labels,
        FLAGS(query_labels_flags),
        ARGS(query_labels_args),
        .help = "List the values of a label.",
        .examples = "% query labels --url=http://localhost:9090 instance",
    },
};

/* ---- debug ---- */

static const struct command_arg debug_args[] = {
    ARG(promtool.server, "server", /*repeated=*/false, SERVER_ARG),
};
static const struct command debug_commands[] = {
    {
        .name = "pprof",
        .run = promtool_debug_pprof,
        ARGS(debug_args),
        .help = "Save the Go profiles of a Prometheus server.\n\n"
                "This takes about a minute. A tocsin server has no such profiles.",
        .examples = "% debug pprof --url=http://localhost:9090",
    },
    {
        .name = "metrics",
        .run = promtool_debug_metrics,
        ARGS(debug_args),
        .help = "Save the server's /metrics response.",
        .examples = "% debug metrics --url=http://localhost:9090",
    },
    {
        .name = "all",
        .run = promtool_debug_all,
        ARGS(debug_args),
        .help = "Save the metrics and any profiles.",
        .examples = "% debug all --url=http://localhost:9090",
    },
};

/* ---- push ---- */

static const struct flag push_flags[] = {
    CTL_FLAG(STRS, labels, "label", 0, "job=promtool",
             "Add this label to every series. Repeatable.", .placeholder = "NAME=VALUE"),
    CTL_FLAG(STR, promtool.message, "protobuf_message", 0, "prometheus.WriteRequest",
             "Set to io.prometheus.write.v2.Request for remote write 2.0.", .placeholder = "NAME"),
    CTL_FLAG(STR, promtool.write_path, "remote-write.path", 0, "/api/v1/write",
             "Path of the receiving endpoint.", .placeholder = "PATH"),
    CTL_FLAG(GO_DURATION, promtool.wait_ns, "timeout", 0, "30s",
             "Give up when the receiver has not responded within this time."),
    HEADER,
    HTTP_CONFIG,
};
static const struct command_arg push_args[] = {
    ARG(promtool.server, "remote-write-url", /*repeated=*/false,
        "URL of the receiver, unless --url gives it."),
    ARG(files, "metric-files", /*repeated=*/true,
        "Files in the text exposition format. Without one, standard input is sent.",
        .existing = true),
};
static const struct command push_commands[] = {
    {
        .name = "metrics",
        .run = promtool_push_metrics,
        FLAGS(push_flags),
        ARGS(push_args),
        .help = "Send samples from files by remote write.\n\n"
                "Use it to check that a receiver accepts writes.",
        .examples = "% push metrics --label=job=trial --url=http://localhost:9090 exposition.txt",
    },
};

/* ---- promql ---- */

static const struct command_arg format_args[] = {
    ARG(queries, "query", /*repeated=*/true, "Expression to reformat.", .required = true),
};
static const struct flag set_flags[] = {
    CTL_FLAG(ENUM, promtool.match_type, "type", 't', "=",
             "Operator of the matcher: =, !=, =~ or !~.", .choices = "=,!=,=~,!~",
             .placeholder = "OPERATOR"),
};
static const struct command_arg set_args[] = {
    ARG(queries, "query name value", /*repeated=*/true,
        "The expression, the label name, and the value to match.", .required = true),
};
static const struct command_arg delete_args[] = {
    ARG(queries, "query name", /*repeated=*/true, "The expression and the label name.",
        .required = true),
};

static const struct command matchers_commands[] = {
    {
        .name = "set",
        .run = promtool_promql_set,
        FLAGS(set_flags),
        ARGS(set_args),
        .help = "Add or replace a matcher in every selector.",
        .examples = "% promql label-matchers set 'sum(up)' job db",
    },
    {
        .name = "delete",
        .run = promtool_promql_delete,
        ARGS(delete_args),
        .help = "Remove a matcher from every selector.",
        .examples = "% promql label-matchers delete 'sum(up{job=\"db\"})' job",
    },
};
static const struct command promql_commands[] = {
    {
        .name = "format",
        .run = promtool_promql_format,
        ARGS(format_args),
        .help = "Print an expression in canonical layout.",
        .examples = "% promql format 'sum(up)by(job)>1'",
    },
    {
        .name = "label-matchers",
        COMMANDS(matchers_commands),
        .help = "Change the selectors of an expression.",
        .examples = "% promql label-matchers set --type='!=' up job db",
    },
};

/* ---- test ---- */

static const struct flag test_flags[] = {
    CTL_FLAG(STR, promtool.junit, "junit", 0, NULL,
             "Also write the results to this file as a JUnit report.", .placeholder = "FILE"),
};
static const struct flag test_rules_flags[] = {
    CTL_FLAG(STRS, promtool.run, "run", 0, NULL,
             "Skip the tests whose name this regular expression does not match. Repeatable.",
             .placeholder = "REGEX"),
    CTL_FLAG(BOOL, promtool.diff, "diff", 0, "false",
             "For a failed test, print only the missing and the unexpected alerts."),
    CTL_FLAG(BOOL, promtool.debug, "debug", 0, "false",
             "Print the input series and the series that the rules produced."),
    CTL_FLAG(BOOL, promtool.coverage, "coverage", 0, "false",
             "List the rules that did not fire or record a sample in any test."),
    IGNORE_UNKNOWN,
};
static const struct command_arg test_rules_args[] = {
    ARG(test_files, "test-rule-file", /*repeated=*/true,
        "YAML file with input series and expected results.", .required = true, .existing = true),
};
static const struct command_arg test_promql_args[] = {
    ARG(test_files, "test-file", /*repeated=*/true, "Script of load and eval commands.",
        .required = true),
};

static const struct command test_commands[] = {
    {
        .name = "rules",
        .run = promtool_test_rules,
        FLAGS(test_rules_flags),
        ARGS(test_rules_args),
        .help = "Evaluate rules on test data and check the results.",
        .examples = "% test rules --coverage rules-test.yml",
    },
    {
        .name = "promql",
        .run = ctl_test_promql,
        ARGS(test_promql_args),
        .help = "Run scripts in the promqltest language.",
        .examples = "% test promql rates.test",
    },
};

/* ---- tsdb ---- */

#define DB_PATH_HELP "TSDB directory. The default is data/."
#define HUMAN_READABLE                                                                             \
    CTL_FLAG(BOOL, tsdb.human, "human-readable", 'r', "false",                                     \
             "Show dates and sizes with units instead of raw numbers.")
#define DUMP_FLAGS                                                                                 \
    MATCH(),                                                                                       \
        CTL_FLAG(I64, tsdb.min_time, "min-time", 0, "-9223372036854775808",                        \
                 "Skip samples before this Unix time in milliseconds."),                           \
        CTL_FLAG(I64, tsdb.max_time, "max-time", 0, "9223372036854775807",                         \
                 "Skip samples after this Unix time in milliseconds."),                            \
        CTL_FLAG(STR, promtool.sandbox, "sandbox-dir-root", 0, NULL,                               \
                 "A dump needs no temporary files.", .inactive = true)

static const struct command_arg db_args[] = { ARG(tsdb.args, "db path", /*repeated=*/true,
                                                  DB_PATH_HELP) };
static const struct flag list_flags[] = { HUMAN_READABLE };
static const struct flag dump_flags[] = {
    DUMP_FLAGS,
    CTL_FLAG(ENUM, format, "format", 0, "prom",
             "Print one line per sample, or the labels of each series as JSON.",
             .choices = "prom,seriesjson"),
};
static const struct flag dump_openmetrics_flags[] = { DUMP_FLAGS };
static const struct flag analyze_flags[] = {
    CTL_FLAG(I64, limit, "limit", 0, "20", "Length of each ranking."),
    CTL_FLAG(BOOL, extended, "extended", 0, "false",
             "Also read the chunks and report how full they are."),
    CTL_FLAG(STR, tsdb.match, "match", 0, NULL, "Count only the series that this selector matches.",
             .placeholder = "SELECTOR"),
};
static const struct command_arg analyze_args[] = {
    ARG(tsdb.args, "db path, block id", /*repeated=*/true,
        DB_PATH_HELP " A block's ULID may follow; the default is the newest block."),
};

static const struct flag bench_flags[] = {
    CTL_FLAG(STR, tsdb.out_path, "out", 0, "benchout",
             "Directory in which to create the benchmark's TSDB.", .placeholder = "DIR"),
    CTL_FLAG(I64, tsdb.metrics_count, "metrics", 0, "10000",
             "How many series to take from the file."),
    CTL_FLAG(I64, tsdb.scrapes_count, "scrapes", 0, "3000",
             "How many samples to append to each series."),
};
static const struct command_arg bench_args[] = {
    ARG(tsdb.args, "file", /*repeated=*/true,
        "Label sets of the series, as one JSON object per line."),
};
static const struct command bench_commands[] = {
    {
        .name = "write",
        .run = ctl_tsdb_bench_write,
        FLAGS(bench_flags),
        ARGS(bench_args),
        .help = "Measure how fast samples can be appended.",
        .examples = "% tsdb bench write --metrics=1000 series.json",
    },
};

static const struct flag backfill_flags[] = {
    HUMAN_READABLE,
    CTL_FLAG(BOOL, quiet, "quiet", 'q', "false",
             "Omit the list of new blocks and the progress display."),
    CTL_FLAG(PROM_DURATION, tsdb.max_block_duration_ms, "max-block-duration", 0, "2h",
             "Longest time range of a new block. Values below 2h count as 2h.", .hidden = true),
    CTL_FLAG(BOOL, tsdb.exact_block_duration, "allow-incompatible-block-duration", 0, "false",
             "Permit block lengths other than 2h, 6h, 18h and so on.", .hidden = true),
};
static const struct flag rule_blocks_flags[] = {
    CTL_FLAG(STR, query.start, "start", 0, NULL,
             "Beginning of the period to fill, " TIME_SYNTAX ".", .required = true,
             .placeholder = "TIME"),
    CTL_FLAG(STR, query.end, "end", 0, NULL,
             "End of the period to fill. The default is three hours ago.", .placeholder = "TIME"),
    CTL_FLAG(GO_DURATION, promtool.eval_interval_ns, "eval-interval", 0, "60s",
             "Time between samples for groups that have no interval field."),
    CTL_FLAG(STR, tsdb.output_dir, "output-dir", 0, "data/", "Where to write the blocks.",
             .placeholder = "DIR"),
    HTTP_CONFIG,
};
static const struct command_arg rule_blocks_args[] = {
    ARG(files, "rule-files", /*repeated=*/true,
        "Files of rule groups. Alerting rules in them are skipped.", .required = true,
        .existing = true),
};
static const struct flag openmetrics_flags[] = {
    CTL_FLAG(STRS, labels, "label", 0, NULL, "Add this label to every series. Repeatable.",
             .placeholder = "NAME=VALUE"),
};
static const struct command_arg openmetrics_args[] = {
    ARG(tsdb.args, "input file, output directory", /*repeated=*/true,
        "OpenMetrics file in which every sample has a timestamp, then the directory for the "
        "blocks, by default data/."),
};
static const struct command backfill_commands[] = {
    {
        .name = "rules",
        .run = promtool_create_rule_blocks,
        FLAGS(rule_blocks_flags),
        ARGS(rule_blocks_args),
        .help = "Compute past results of recording rules.\n\nA server evaluates the "
                "expressions. " LOCAL_SERVER,
        .examples = "% tsdb create-blocks-from rules --start=2025-06-01T00:00:00Z rules.yml",
    },
    {
        .name = "openmetrics",
        .run = ctl_tsdb_create_blocks,
        FLAGS(openmetrics_flags),
        ARGS(openmetrics_args),
        .help = "Convert an OpenMetrics file to blocks.",
        .examples = "% tsdb create-blocks-from openmetrics samples.om new-blocks",
    },
};

static const struct command tsdb_commands[] = {
    {
        .name = "bench",
        COMMANDS(bench_commands),
        .help = "Measure the speed of the TSDB on this machine.",
        .examples = "% tsdb bench write series.json",
    },
    {
        .name = "analyze",
        .run = ctl_tsdb_analyze,
        FLAGS(analyze_flags),
        ARGS(analyze_args),
        .help = "Find the labels that create the most series.\n\n"
                "The command reads one block and ranks its metrics and labels by cardinality and "
                "by churn.",
        .examples = "% tsdb analyze --limit=10 data",
    },
    {
        .name = "list",
        .run = ctl_tsdb_list,
        FLAGS(list_flags),
        ARGS(db_args),
        .help = "Print the time range and size of each block.",
        .examples = "% tsdb list -r data",
    },
    {
        .name = "dump",
        .run = ctl_tsdb_dump,
        FLAGS(dump_flags),
        ARGS(db_args),
        .help = "Print the stored samples.",
        .examples = "% tsdb dump --match='up{job=\"db\"}' data",
    },
    {
        .name = "dump-openmetrics",
        .run = ctl_tsdb_dump_openmetrics,
        FLAGS(dump_openmetrics_flags),
        ARGS(db_args),
        .help = "Export the stored samples as OpenMetrics.\n\n"
                "The create-blocks-from command can import the output.",
        .examples = "% tsdb dump-openmetrics --match=up data > samples.om",
    },
    {
        .name = "create-blocks-from",
        FLAGS(backfill_flags),
        COMMANDS(backfill_commands),
        .help =
            "Write blocks of historical data.\n\n"
            "Move the new blocks into a server's TSDB directory to make them available to queries."
            "\n\n"
            "Warning: backfill only times before the start of the server's head, which holds "
            "about the last three hours (see prometheus_tsdb_head_min_time_seconds). If a new "
            "block overlaps the head, the next restart drops the head's samples up to the end of "
            "that block, for all series. Prometheus does the same.",
        .examples = "% tsdb create-blocks-from -r openmetrics samples.om new-blocks",
    },
};

/* ---- top level ---- */

static const struct flag promtool_flags[] = {
    SERVER_URL("server", "Base URL of the server, for every command that contacts one."),
    CTL_FLAG(BOOL, promtool.experimental, "experimental", 0, "false", "Allow the promql commands."),
    CTL_FLAG(STRS, enable_features, "enable-feature", 0, NULL,
             "Optional PromQL features to turn on, separated by commas, such as "
             "promql-experimental-functions. Use the same list as the server.",
             .placeholder = "NAME,..."),
};

static const struct command promtool_commands[] = {
    {
        .name = "check",
        FLAGS(check_flags),
        COMMANDS(check_commands),
        .help = "Check files, metrics or the health of a server.",
        .examples = "% check rules rules.yml",
    },
    {
        .name = "query",
        FLAGS(query_flags),
        COMMANDS(query_commands),
        .help = "Query a server or a TSDB directory.",
        .examples = "% query -o json instant --url=http://localhost:9090 up",
    },
    {
        .name = "debug",
        COMMANDS(debug_commands),
        .help = "Save a server's diagnostics in debug.tar.gz.",
        .examples = "% debug all --url=http://localhost:9090",
    },
    {
        .name = "push",
        COMMANDS(push_commands),
        .help = "Send samples to a remote write receiver.",
        .examples = "% push metrics --url=http://localhost:9090 exposition.txt",
    },
    {
        .name = "test",
        FLAGS(test_flags),
        COMMANDS(test_commands),
        .help = "Run tests of rules and PromQL expressions.",
        .examples = "% test --junit=report.xml rules rules-test.yml",
    },
    {
        .name = "tsdb",
        COMMANDS(tsdb_commands),
        .help = "Inspect, export and backfill TSDB directories.",
        .examples = "% tsdb list data",
    },
    {
        .name = "promql",
        COMMANDS(promql_commands),
        .help =
            "Format and rewrite PromQL expressions.\n\n"
            "When the program runs under the name promtool, these commands require --experimental.",
        .examples = "% promql format 'sum(up)by(job)'",
    },
};

const struct command promtool_program = {
    FLAGS(promtool_flags),
    COMMANDS(promtool_commands),
    .examples = "% check config prometheus.yml\n"
                "% help test rules",
};
