/* amtool's verbs and those beside them. One row a command, one row a flag; help, completion and the man page come from here. */
#include "ctl/ctl.h"

#include "base/compiler.h"
#include "ctl/commands_int.h"

static const struct flag global_flags[] = {
    F(STR, date_format, "date.format", 0, CTL_DATE_FORMAT, "Format of date output; \"relative\" says how long ago or from now"),
    F(BOOL, verbose, "verbose", 'v', "false", "Verbose running information"),
    F(STRS, urls, "alertmanager.url", 0, NULL, "Alertmanager to talk to; repeated for its replicas: lists show what any of them has"),
    F(ENUM, output, "output", 'o', "simple", "Output formatter (simple, extended, json)", .choices = "simple,extended,json"),
    F(GO_DURATION, timeout_ns, "timeout", 0, "30s", "Timeout for the executed command"),
    F(EXISTING_FILE, http_config_file, "http.config.file", 0, NULL, "HTTP client configuration file to connect to Alertmanager.", .placeholder = "<filename>"),
    F(BOOL, version_check, "version-check", 0, "true", "Check alertmanager version. Use --no-version-check to disable."),
    F(STRS, enable_features, "enable-feature", 0, NULL, "Experimental features to enable.", .placeholder = "NAME,.."),
};

static const struct command_arg matcher_args[] = { ARG(matchers, "matcher-groups", true, "Query filter") };
static const struct command_arg label_args[] = { ARG(matchers, "labels", true, "List of labels to be included with the alert") };
static const struct command_arg expire_args[] = { ARG(ids, "silence-ids", true, "Ids of silences to expire") };
static const struct command_arg update_args[] = { ARG(ids, "update-ids", true, "Silence IDs to update") };

/* ---- alert ---- */

#define MATCHER_EXAMPLES(verb, things)                                                                                 \
    "Matchers are written name=value, name!=value, name=~regex or name!~regex:\n\n"                                    \
    "    " verb " alertname=foo node=bar\n"                                                                            \
    "    " verb " foo node=bar\n"                                                                                      \
    "    " verb " 'alertname=~foo.*'\n\n"                                                                              \
    "A first argument that is no matcher is the name of the alert. All matchers must hold for " things "."
#define TIME_TEXT "RFC3339 format 2006-01-02T15:04:05-07:00"

static const struct flag alert_query_flags[] = {
    F(BOOL, inhibited, "inhibited", 'i', "false", "Show inhibited alerts"),
    F(BOOL, silenced, "silenced", 's', "false", "Show silenced alerts"),
    F(BOOL, active, "active", 'a', "false", "Show active alerts"),
    F(BOOL, unprocessed, "unprocessed", 'u', "false", "Show unprocessed alerts"),
    F(STR, receiver, "receiver", 'r', NULL, "Show alerts matching receiver (Supports regex syntax)"),
};
static const struct flag alert_add_flags[] = {
    F(STR, generator_url, "generator-url", 0, NULL, "Set the URL of the source that generated the alert"),
    F(STR, start, "start", 0, NULL, "Set when the alert should start. " TIME_TEXT),
    F(STR, end, "end", 0, NULL, "Set when the alert should end. " TIME_TEXT),
    F(STRS, annotations, "annotation", 0, NULL, "Set an annotation to be included with the alert"),
};
static const struct flag alert_ack_flags[] = {
    F(STR, fingerprint, "alert", 0, NULL, "Acknowledge this alert, by its fingerprint or the beginning of it", .placeholder = "FINGERPRINT"),
    F(STR, author, "author", 'a', NULL, "Username for CreatedBy field"),
    F(STR, comment, "comment", 'c', NULL, "A comment, if it is not \"acknowledged\""),
};
static const struct flag alert_watch_flags[] = {
    F(STR, receiver, "receiver", 'r', NULL, "Watch alerts matching receiver (Supports regex syntax)"),
    F(GO_DURATION, watch_interval_ns, "interval", 0, "2s", "How often to ask"),
    F(I64, watch_polls, "count", 0, "0", "Ask so many times and end; 0: until interrupted"),
};
static const struct flag cluster_watch_flags[] = {
    F(GO_DURATION, watch_interval_ns, "interval", 0, "2s", "How often to ask"),
    F(I64, watch_polls, "count", 0, "0", "Ask so many times and end; 0: until interrupted"),
};
static const struct command alert_commands[] = {
    VERB("query", ctl_alert_query, alert_query_flags, matcher_args,
         "View and search through current alerts.\n\n" MATCHER_EXAMPLES("alert query", "an alert to be shown") "\n\n"
         "Flags choose alerts by state. If none of them is given, only active alerts are returned.", .is_default = true),
    VERB("add", ctl_alert_add, alert_add_flags, label_args,
         "Add a new alert.\n\n"
         "    alert add alertname=foo node=bar\n"
         "    alert add foo node=bar --annotation=summary='what happened' --annotation=runbook='http://runbook.biz'\n\n"
         "A first argument without a '=' is the name of the alert."),
    VERB("watch", ctl_alert_watch, alert_watch_flags, matcher_args,
         "Show alerts as they come, change state and go.\n\n"
         "On a terminal the list is redrawn. Otherwise each change is one line: + for a new alert, ~ for a new state, "
         "- for one that is gone; with -o json it is one object."),
    { .name = "why", .args = matcher_args, .args_count = 1, .run = ctl_alert_why,
      .help = "Say why an alert was notified, or was not.\n\n" MATCHER_EXAMPLES("alert why", "the alert in question") "\n\n"
              "Labels that no alert has now are answered with the way that one would take." },
    VERB("ack", ctl_alert_ack, alert_ack_flags, matcher_args,
         "Acknowledge alerts: quiet until they are resolved.\n\n" MATCHER_EXAMPLES("alert ack", "an alert to be acknowledged") "\n\n"
         "It is a silence that ends with what it mutes. An Alertmanager, which does not know that, lets it end after 15 minutes."),
};

/* ---- silence ---- */

static const struct flag silence_add_flags[] = {
    F(STR, author, "author", 'a', NULL, "Username for CreatedBy field"),
    F(BOOL, require_comment, "require-comment", 0, "true", "Require comment to be set", .hidden = true),
    F(STR, duration, "duration", 'd', "1h", "Duration of silence"),
    F(STR, start, "start", 0, NULL, "Set when the silence should start. " TIME_TEXT),
    F(STR, end, "end", 0, NULL, "Set when the silence should end (overwrites duration). " TIME_TEXT),
    F(STR, comment, "comment", 'c', NULL, "A comment to help describe the silence"),
    F(STRS, annotations, "annotation", 0, NULL, "Set an annotation to be included with the silence"),
    F(STR, fingerprint, "alert", 0, NULL, "Mute this alert, by its fingerprint or the beginning of it", .placeholder = "FINGERPRINT"),
    F(BOOL, preview, "preview", 0, "false", "Show the alerts that the silence would mute now, and add nothing"),
};
static const struct flag silence_query_flags[] = {
    F(BOOL, expired, "expired", 0, "false", "Show expired silences instead of active"),
    F(BOOL, quiet, "quiet", 'q', "false", "Only show silence ids"),
    F(STR, created_by, "created-by", 0, NULL, "Show silences that belong to this creator"),
    F(STR, id, "id", 0, NULL, "Get silences by id"),
    F(GO_DURATION, within_ns, "within", 0, NULL, "Show silences that will expire or have expired within a duration"),
};
static const struct flag silence_update_flags[] = {
    F(BOOL, quiet, "quiet", 'q', "false", "Only show silence ids"),
    F(STR, duration, "duration", 'd', NULL, "Duration of silence"),
    F(STR, start, "start", 0, NULL, "Set when the silence should start. " TIME_TEXT),
    F(STR, end, "end", 0, NULL, "Set when the silence should end (overwrites duration). " TIME_TEXT),
    F(STR, comment, "comment", 'c', NULL, "A comment to help describe the silence"),
};
static const struct flag silence_import_flags[] = {
    F(BOOL, force, "force", 'f', "false", "Force adding new silences even if it already exists"),
    F(I64, workers, "worker", 'w', "8", "Number of concurrent workers to use for import"),
};
static const struct command_arg import_args[] = { ARG(import_file, "input-file", false, "JSON file with silences") };
static const struct command silence_commands[] = {
    VERB("add", ctl_silence_add, silence_add_flags, matcher_args,
         "Add a new alertmanager silence.\n\n" MATCHER_EXAMPLES("silence add -c why", "an alert to be muted")),
    { .name = "expire", .help = "expire an alertmanager silence", .args = expire_args, .args_count = 1,
      .run = ctl_silence_expire },
    VERB("import", ctl_silence_import, silence_import_flags, import_args,
         "Import alertmanager silences from JSON file or stdin\n\n"
         "Reads what a query has written:\n\n"
         "    silence query -o json foo > foo.json\n"
         "    silence import foo.json\n\n"
         "JSON data can also come from stdin if no param is specified."),
    VERB("query", ctl_silence_query, silence_query_flags, matcher_args,
         "Query Alertmanager silences.\n\n" MATCHER_EXAMPLES("silence query", "a silence to be shown") "\n\n"
         "--within shows the silences that end soon; together with --expired, those that ended lately:\n\n"
         "    silence query --within 8h\n"
         "    silence query --within 2h --expired", .is_default = true),
    VERB("update", ctl_silence_update, silence_update_flags, update_args, "Update silences"),
};

/* ---- check-config, cluster, config ---- */

static const struct command_arg file_args[] = { ARG(files, "check-files", true, "Files to be validated", .existing = true) };

static const struct command cluster_commands[] = {
    { .name = "show", .help = "View cluster status and peers.", .is_default = true, .run = ctl_cluster_show },
    { .name = "watch", .flags = cluster_watch_flags, .flags_count = ARRAY_LEN(cluster_watch_flags), .run = ctl_cluster_watch,
      .help = "Show the members of the cluster as they come and go.\n\n"
              "On a terminal the list is redrawn. Otherwise each change is one line: + for a new member, - for one that is gone, "
              "~ for the status; with -o json it is one object." },
};

#define ROUTES_SOURCE                                                                                                  \
    "Routing is loaded from a local configuration file or a running Alertmanager configuration. Specifying "           \
    "--config.file takes precedence over --alertmanager.url."
static const struct flag routes_flags[] = {
    F(EXISTING_FILE, config_file, "config.file", 0, NULL, "Config file to be tested."),
};
static const struct flag routes_test_flags[] = {
    F(STR, verify_receivers, "verify.receivers", 0, NULL, "Checks if specified receivers matches resolved receivers. The command fails if the labelset does not route to the specified receivers."),
    F(BOOL, tree, "tree", 0, "false", "Prints out matching routes tree."),
};
static const struct command_arg test_args[] = { ARG(matchers, "labels", true, "List of labels to be tested against the configured routes.") };
static const struct command routes_commands[] = {
    { .name = "show", .is_default = true, .run = ctl_routes_show,
      .help = "Prints alert routing tree\n\nWill print whole routing tree in form of ASCII tree view.\n\n" ROUTES_SOURCE "\n\n"
              "    config routes show --config.file=doc/examples/simple.yml" },
    VERB("test", ctl_routes_test, routes_test_flags, test_args,
         "Test alert routing\n\n"
         "Will return receiver names which the alert with given labels resolves to. If the labelset resolves to multiple "
         "receivers, they are printed out in order as defined in the routing tree.\n\n" ROUTES_SOURCE "\n\n"
         "    config routes test --config.file=doc/examples/simple.yml --verify.receivers=team-DB-pager service=database"),
};
static const struct command_arg diff_args[] = {
    ARG(import_file, "new-file", false, "The configuration that would be loaded", .required = true),
};
static const struct command config_commands[] = {
    { .name = "show", .is_default = true, .run = ctl_config_show,
      .help = "View current config.\n\n"
              "The amount of output is controlled by the output selection flag:\n\n"
              "    - Simple: Print just the running config\n"
              "    - Extended: Print the running config as well as uptime and all version info\n"
              "    - Json: Print entire config object as json" },
    { .name = "routes", .flags = routes_flags, .flags_count = ARRAY_LEN(routes_flags), .commands = routes_commands,
      .commands_count = ARRAY_LEN(routes_commands),
      .help = "Prints alert routing tree\n\nWill print whole routing tree in form of ASCII tree view.\n\n" ROUTES_SOURCE },
    { .name = "diff", .args = diff_args, .args_count = 1, .run = ctl_config_diff,
      .help = "Show what a new file would route differently\n\n"
              "For the alerts that the server has now: the receivers, and where these stay the same the grouping and timing, under "
              "the running configuration and under the file. Exit code 0: no difference, 1: some, 2: trouble." },
};

/* ---- template ---- */

static const struct flag render_flags[] = {
    F(STRS, template_globs, "template.glob", 0, NULL, "Glob of paths that will be expanded and used for rendering.", .required = true),
    F(STR, template_text, "template.text", 0, NULL, "The template that will be rendered.", .required = true),
    F(ENUM, template_type, "template.type", 0, "text", "The type of the template. Can be either text (default) or html.", .choices = "html,text", .placeholder = "TEMPLATE.TYPE"),
    F(EXISTING_FILE, template_data, "template.data", 0, NULL, "Full path to a file which contains the data of the alert(-s) with which the --template.text will be rendered. Must be in JSON. File must be formatted according to the following layout: https://pkg.go.dev/github.com/prometheus/alertmanager/template#Data. If none has been specified then a predefined, simple alert will be used for rendering."),
};
static const struct command template_commands[] = {
    { .name = "render", .help = "Render a given definition in a template file to standard output.", .flags = render_flags,
      .flags_count = ARRAY_LEN(render_flags), .run = ctl_template_render },
};

/* ---- listen ---- */

static const struct flag listen_flags[] = {
    F(I64, listen_count, "count", 0, "0", "End after so many notifications; 0: until interrupted"),
};
static const struct command_arg listen_args[] = { ARG(listen_address, "address", false, "Where to listen (127.0.0.1:5001)") };

/* ---- bucket ---- */

#define BUCKET_FLAGS                                                                                                   \
    F(STR, bucket_config, "objstore.config", 0, NULL, "Object store configuration in YAML, in place of a file.", .placeholder = "<content>"), \
    F(EXISTING_FILE, bucket_config_file, "objstore.config-file", 0, NULL, "Path to YAML file that contains object store configuration.", .placeholder = "<file-path>")
static const struct flag bucket_ls_flags[] = { BUCKET_FLAGS };
static const struct flag bucket_mark_flags[] = {
    BUCKET_FLAGS,
    F(ENUM, bucket_marker, "marker", 0, "no-compact", "What the blocks are marked for.", .choices = "deletion,no-compact,no-downsample"),
    F(STR, bucket_details, "details", 0, NULL, "Why, for whoever finds the mark"),
    F(BOOL, bucket_unmark, "remove", 0, "false", "Take the mark back"),
};
static const struct command_arg bucket_args[] = { ARG(ids, "blocks", true, "Names of blocks", .required = true) };
static const struct command bucket_commands[] = {
    { .name = "ls", .flags = bucket_ls_flags, .flags_count = ARRAY_LEN(bucket_ls_flags), .is_default = true, .run = ctl_bucket_ls,
      .help = "List the blocks of a bucket." },
    VERB("mark", ctl_bucket_mark, bucket_mark_flags, bucket_args,
         "Mark blocks\n\n"
         "What is marked for deletion is removed by the compactor after its delay. What is marked no-compact stays as it is, and no longer "
         "keeps its group from being compacted."),
};

/* ---- all ---- */

static const struct command commands[] = {
    GROUP("alert", alert_commands, "Add or query alerts."),
    GROUP("silence", silence_commands, "Add, expire or view silences. For more information and additional flags see query help"),
    { .name = "check-config", .args = file_args, .args_count = 1, .run = ctl_check_config,
      .help = "Validate alertmanager config files\n\n"
              "Will validate the syntax and schema for alertmanager config file and associated templates. Non existing templates "
              "will not trigger errors." },
    GROUP("cluster", cluster_commands, "View cluster status and peers."),
    GROUP("config", config_commands, "View the running config."),
    GROUP("template", template_commands, "Render template files."),
    VERB("listen", ctl_listen, listen_flags, listen_args,
         "Show the notifications that a webhook receiver is sent\n\n"
         "Name its address as the url of a webhook_configs, and see what comes. With -o json a line is what was posted."),
    GROUP("bucket", bucket_commands, "Blocks in object storage."),
};

const struct command amtool_program = {
    .flags = global_flags,
    .flags_count = ARRAY_LEN(global_flags),
    .commands = commands,
    .commands_count = ARRAY_LEN(commands),
};
