/* The commands of tocsinctl that correspond to amtool's, and tocsin's own additions.
 *
 * Parsing, --help, shell completion and the man page all derive from these tables. Every command
 * needs a one-line summary and at least one example. promtool_commands.c has the other commands. */
#include "cmd/tocsinctl/ctl.h"

#include "cmd/tocsinctl/commands_int.h"

static const struct flag global_flags[] = {
    FLAGS_HEADING("Connection flags"),
    SERVER_URL("alertmanager.url,server",
               "Base URL of the server, for every command that contacts one. Repeat it for each "
               "replica to merge their lists of alerts and silences."),
    HTTP_CONFIG,
    CTL_FLAG(GO_DURATION, timeout_ns, "timeout", 0, "30s",
             "Give up when the server has not responded within this time."),
    CTL_FLAG(BOOL, version_check, "version-check", 0, "true",
             "Warn when the server's release differs from that of this client."),

    FLAGS_HEADING("Output flags"),
    CTL_FLAG(ENUM, output, "output", 'o', "simple",
             "Print a short table, a table with all fields, or JSON for scripts.",
             .choices = "simple,extended,json"),
    CTL_FLAG(STR, date_format, "date.format", 0, CTL_DATE_FORMAT,
             "Go time layout for timestamps, or \"relative\" for the distance from now. Simple "
             "tables on "
             "a terminal use relative times by default.",
             .placeholder = "LAYOUT"),
    CTL_FLAG(BOOL, verbose, "verbose", 'v', "false",
             "Print the warnings and notes that otherwise appear only on a terminal."),

    FLAGS_HEADING("Feature flags"),
    CTL_FLAG(STRS, enable_features, "enable-feature", 0, NULL,
             "Optional matcher or PromQL features to turn on, separated by commas, such as "
             "utf8-strict-mode. Use the same list as the server.",
             .placeholder = "NAME,..."),
};

#define MATCHER_SYNTAX                                                                             \
    "A matcher has the form name=value, name!=value, name=~regex or name!~regex, and all "         \
    "matchers must match. A plain word as the first argument is short for alertname=WORD."
#define TIME_SYNTAX "an RFC 3339 timestamp such as 2030-01-31T18:00:00Z"

static const struct command_arg matcher_args[] = {
    ARG(matchers, "matcher", /*repeated=*/true, "Label matcher that selects alerts."),
};

#define AUTHOR                                                                                     \
    CTL_FLAG(STR, author, "author", 'a', NULL,                                                     \
             "Name to record as the creator. The default is your login name.",                     \
             .placeholder = "NAME")
#define RECEIVER                                                                                   \
    CTL_FLAG(STR, receiver, "receiver", 'r', NULL,                                                 \
             "Include only alerts that are routed to a receiver whose name matches this regular "  \
             "expression.",                                                                        \
             .placeholder = "REGEX")
#define POLLING                                                                                    \
    CTL_FLAG(GO_DURATION, watch.interval_ns, "interval", 0, "2s",                                  \
             "Time between polls of the server."),                                                 \
        CTL_FLAG(I64, watch.polls, "count", 0, "0",                                                \
                 "Exit after this many polls. With 0, run until interrupted.")

/* ---- alert ---- */

static const struct flag alert_query_flags[] = {
    CTL_FLAG(BOOL, alert.active, "active", 'a', "false",
             "Include alerts that are neither silenced nor inhibited."),
    CTL_FLAG(BOOL, alert.silenced, "silenced", 's', "false",
             "Include alerts that a silence mutes."),
    CTL_FLAG(BOOL, alert.inhibited, "inhibited", 'i', "false",
             "Include alerts that an inhibition rule mutes."),
    CTL_FLAG(BOOL, alert.unprocessed, "unprocessed", 'u', "false",
             "Include alerts whose state the server has not determined yet."),
    RECEIVER,
};
static const struct flag alert_add_flags[] = {
    CTL_FLAG(STRS, annotations, "annotation", 0, NULL, "Annotation of the alert. Repeatable.",
             .placeholder = "NAME=VALUE"),
    CTL_FLAG(STR, start, "start", 0, NULL,
             "When the alert began, as " TIME_SYNTAX ". The default is now.",
             .placeholder = "TIME"),
    CTL_FLAG(STR, end, "end", 0, NULL,
             "When the alert resolves. By default the server's resolve_timeout applies.",
             .placeholder = "TIME"),
    CTL_FLAG(STR, alert.generator_url, "generator-url", 0, NULL,
             "Link to the origin of the alert, which notifications show.", .placeholder = "URL"),
};
static const struct command_arg alert_add_args[] = {
    ARG(matchers, "label", /*repeated=*/true, "Label of the alert, as name=value."),
};
static const struct flag alert_watch_flags[] = { RECEIVER, POLLING };
#define ALERT_IDS                                                                                  \
    CTL_FLAG(STR, fingerprint, "alert", 0, NULL,                                                   \
             "Select alerts by comma-separated fingerprints or unique prefixes.",                  \
             .placeholder = "FINGERPRINT")
static const struct flag alert_unack_flags[] = { ALERT_IDS };
static const struct flag alert_ack_flags[] = {
    ALERT_IDS,
    AUTHOR,
    CTL_FLAG(STR, comment, "comment", 'c', NULL, "Note to store with the acknowledgement."),
};

static const struct flag alert_history_flags[] = {
    CTL_FLAG(GO_DURATION, within_ns, "since", 0, "24h",
             "List the events of this period, which ends now."),
    CTL_FLAG(I64, limit, "limit", 0, "100",
             "List at most this many events, counted from the newest."),
    CTL_FLAG(STR, receiver, "receiver", 'r', NULL,
             "List only the events of the receiver with this name.", .placeholder = "NAME"),
    CTL_FLAG(BOOL, alert.failed, "failed", 0, "false", "List only notifications that failed."),
    CTL_FLAG(BOOL, alert.missed, "missed", 0, "false",
             "List the incidents that reached nobody, or not --receiver, with the reason."),
};

static const struct flag alert_top_flags[] = {
    CTL_FLAG(GO_DURATION, within_ns, "since", 0, "7d", "Report on this period, which ends now."),
    CTL_FLAG(ENUM, alert.sort, "sort", 0, "notifications", "Column by which the rows are ranked.",
             .choices = "notifications,failures,firings,flaps,firing-time,acks,ack-time"),
    CTL_FLAG(I64, limit, "limit", 0, "10", "List at most this many alert names and receivers."),
    CTL_FLAG(STR, receiver, "receiver", 'r', NULL,
             "Count only what was sent to the receiver with this name.", .placeholder = "NAME"),
};

static const struct command alert_commands[] = {
    {
        .name = "query",
        .aliases = "list,ls",
        .run = ctl_alert_query,
        FLAGS(alert_query_flags),
        ARGS(matcher_args),
        .is_default = true,
        .help =
            "List the alerts that are firing.\n\n"
            "Without a state flag, the list omits silenced and inhibited alerts. " MATCHER_SYNTAX,
        .examples = "% alert query DiskFull 'instance=~db.*'\n"
                    "% alert query --silenced --inhibited -o extended",
    },
    {
        .name = "add",
        .run = ctl_alert_add,
        FLAGS(alert_add_flags),
        ARGS(alert_add_args),
        .help = "Post an alert to the server.\n\n"
                "The alert is routed and notified like any other, which makes this command useful "
                "for testing a route. A plain word as the first argument is the alert's name.",
        .examples = "% alert add DiskFull instance=db1 --annotation='summary=\"Only a test\"'",
    },
    {
        .name = "watch",
        .run = ctl_alert_watch,
        .is_extension = true,
        FLAGS(alert_watch_flags),
        ARGS(matcher_args),
        .help = "Follow alerts as they fire, change and resolve.\n\n"
                "On a terminal the list is redrawn. Otherwise each change is one line, which "
                "starts with + for a new alert, ~ for a new state, or - for an alert that ended. "
                "With -o json each line is an object.",
        .examples = "% alert watch severity=critical --interval=5s",
    },
    {
        .name = "history",
        .run = ctl_alert_history,
        .is_extension = true,
        FLAGS(alert_history_flags),
        ARGS(matcher_args),
        .help = "List past alerts and their notifications.\n\n"
                "The events are listed oldest first and include the notifications of all "
                "replicas. Without matchers, changes of silences and of the cluster are listed "
                "too.\n\n" MATCHER_SYNTAX,
        .examples = "% alert history DiskFull --since=7d\n"
                    "% alert history --failed --receiver=on-call",
    },
    {
        .name = "top",
        .run = ctl_alert_top,
        .is_extension = true,
        FLAGS(alert_top_flags),
        ARGS(matcher_args),
        .help =
            "Rank alert names and receivers by their notifications.\n\n"
            "The report includes all replicas, and states the period that the history covers. "
            "A flap is a firing within 30 minutes of the alert's last end. The ack time is the "
            "median time from the first notification to the acknowledgement.\n\n" MATCHER_SYNTAX,
        .examples = "% alert top --since=30d --receiver=on-call\n"
                    "% alert top team=db --sort=flaps",
    },
    {
        .name = "why",
        .run = ctl_alert_why,
        .is_extension = true,
        ARGS(matcher_args),
        .help = "Explain why an alert was or was not notified.\n\n"
                "The output shows the alert's route and group, what mutes it, and the last result "
                "of each integration. If no alert has the labels, it shows how such an alert would "
                "be routed.\n\n" MATCHER_SYNTAX,
        .examples = "% alert why DiskFull instance=db1",
    },
    {
        .name = "ack",
        .run = ctl_alert_ack,
        .is_extension = true,
        FLAGS(alert_ack_flags),
        ARGS(matcher_args),
        .help = "Acknowledge firing alerts to stop their repeated notifications.\n\n"
                "The acknowledgement covers only the alerts that match now. It ends for each alert "
                "when that alert resolves, or after the server's TOCSIN_ALERTS_ACK_MAX_AGE. The "
                "command "
                "prints its ID.\n\n" MATCHER_SYNTAX,
        .examples = "% alert ack DiskFull instance=db1 -c 'Deleting old backups'",
    },
    {
        .name = "unack",
        .run = ctl_alert_unack,
        .is_extension = true,
        FLAGS(alert_unack_flags),
        ARGS(matcher_args),
        .help = "Remove the acknowledgements of firing alerts.\n\n"
                "Repeats and escalation resume. An acknowledgement is removed for all of its "
                "alerts at once. The command prints the ID of each.\n\n" MATCHER_SYNTAX,
        .examples = "% alert unack DiskFull instance=db1",
    },
};

/* ---- silence ---- */

#define SILENCE_END                                                                                \
    CTL_FLAG(STR, end, "end", 0, NULL,                                                             \
             "When the silence ends, as " TIME_SYNTAX ". Takes precedence over --duration.",       \
             .placeholder = "TIME")
#define IDS_ONLY                                                                                   \
    CTL_FLAG(BOOL, quiet, "quiet", 'q', "false", "Print nothing but the ID of each silence.")

static const struct flag silence_add_flags[] = {
    CTL_FLAG(
        STR, comment, "comment", 'c', NULL,
        "Reason for the silence. It is required unless a defaults file sets require-comment to "
        "false."),
    CTL_FLAG(BOOL, silence.require_comment, "require-comment", 0, "true",
             "Reject a silence without a comment.", .hidden = true),
    AUTHOR,
    CTL_FLAG(STR, silence.duration, "duration", 'd', "1h",
             "How long the silence lasts from its start, such as 90m or 2d.",
             .placeholder = "DURATION"),
    CTL_FLAG(STR, start, "start", 0, NULL, "When the silence begins. The default is now.",
             .placeholder = "TIME"),
    SILENCE_END,
    CTL_FLAG(STR, silence.during, "during", 0, NULL,
             "Mute only during this time interval of the server's configuration. The default of "
             "--duration is then 30d.",
             .placeholder = "INTERVAL"),
    CTL_FLAG(STRS, annotations, "annotation", 0, NULL, "Annotation of the silence. Repeatable.",
             .placeholder = "NAME=VALUE"),
    CTL_FLAG(
        STR, fingerprint, "alert", 0, NULL,
        "Mute only the alerts with these comma-separated fingerprints or unique prefixes. This "
        "can take several silences.",
        .placeholder = "FINGERPRINT"),
    CTL_FLAG(BOOL, silence.preview, "preview", 0, "false",
             "List the alerts that the silence would mute, without creating it."),
};
static const struct command_arg silence_expire_args[] = {
    ARG(ids, "id", /*repeated=*/true, "ID of a silence to end, or a unique prefix of it."),
};
static const struct flag silence_import_flags[] = {
    CTL_FLAG(BOOL, silence.force, "force", 'f', "false",
             "Ignore the IDs in the input and create every silence as a new one."),
    CTL_FLAG(I64, silence.workers, "worker", 'w', "8", "Number of requests to keep in flight."),
};
static const struct command_arg silence_import_args[] = {
    ARG(input_file, "file", /*repeated=*/false,
        "JSON array of silences. The default is standard input."),
};
static const struct flag silence_query_flags[] = {
    CTL_FLAG(BOOL, silence.expired, "expired", 0, "false", "List only silences that have ended."),
    CTL_FLAG(
        GO_DURATION, within_ns, "within", 0, NULL,
        "List only silences that end within this time from now or, with --expired, ended at most "
        "this long ago."),
    CTL_FLAG(STR, silence.created_by, "created-by", 0, NULL, "List only silences with this author.",
             .placeholder = "NAME"),
    CTL_FLAG(STR, silence.id, "id", 0, NULL, "List only the silence with this ID.",
             .placeholder = "ID"),
    IDS_ONLY,
};
static const struct command_arg silence_query_args[] = {
    ARG(matchers, "matcher", /*repeated=*/true, "Label matcher that selects silences."),
};
static const struct flag silence_sync_flags[] = {
    CTL_FLAG(STR, silence.owner, "owner", 0, NULL,
             "Name of the set of silences that the file replaces. Use one name for each file.",
             .required = true, .placeholder = "NAME"),
    CTL_FLAG(BOOL, silence.dry_run, "dry-run", 0, "false",
             "Check the file and print the changes without making them."),
};
static const struct command_arg silence_sync_args[] = {
    ARG(input_file, "file", /*repeated=*/false, "YAML file that declares the silences.",
        .required = true),
};
static const struct flag silence_update_flags[] = {
    CTL_FLAG(STR, comment, "comment", 'c', NULL, "New comment."),
    CTL_FLAG(STR, silence.duration, "duration", 'd', NULL,
             "New length, measured from the start of the silence.", .placeholder = "DURATION"),
    CTL_FLAG(STR, start, "start", 0, NULL, "New start time.", .placeholder = "TIME"),
    SILENCE_END,
    IDS_ONLY,
};
static const struct command_arg silence_update_args[] = {
    ARG(ids, "id", /*repeated=*/true, "ID of a silence to change, or a unique prefix of it."),
};

static const struct command silence_commands[] = {
    {
        .name = "add",
        .aliases = "create",
        .run = ctl_silence_add,
        FLAGS(silence_add_flags),
        ARGS(matcher_args),
        .help = "Create a silence and print its ID.\n\n" MATCHER_SYNTAX,
        .examples = "% silence add instance=db1 -d 2h -c 'Kernel upgrade'\n"
                    "% silence add job=backup --during=nightly -d 90d -c 'Nightly backup'\n"
                    "% silence add --preview DiskFull 'instance=~db.*'",
    },
    {
        .name = "expire",
        .aliases = "delete,rm",
        .run = ctl_silence_expire,
        ARGS(silence_expire_args),
        .help = "End silences immediately.",
        .examples = "% silence expire 0b6f3c1e-52d7-4a90-8e14-7c2a9d5f6b38\n"
                    "% silence query -q instance=db1 | xargs % silence expire",
    },
    {
        .name = "import",
        .run = ctl_silence_import,
        FLAGS(silence_import_flags),
        ARGS(silence_import_args),
        .help = "Create silences from a JSON export.\n\n"
                "The input has the format that \"silence query -o json\" prints. A silence whose "
                "ID the server already has is updated.",
        .examples = "% silence query -o json > silences.json\n"
                    "% silence import silences.json --url=http://new:9093",
    },
    {
        .name = "query",
        .aliases = "list,ls",
        .run = ctl_silence_query,
        FLAGS(silence_query_flags),
        ARGS(silence_query_args),
        .is_default = true,
        .help = "List active and pending silences.\n\n" MATCHER_SYNTAX,
        .examples = "% silence query instance=db1\n"
                    "% silence query --created-by=ann --within=30m",
    },
    {
        .name = "sync",
        .run = ctl_silence_sync,
        .is_extension = true,
        FLAGS(silence_sync_flags),
        ARGS(silence_sync_args),
        .help = "Make the silences of an owner match a file.\n\n"
                "The command creates, updates and expires the owner's silences, and leaves all "
                "others alone. An invalid file changes nothing. The file has a list named "
                "silences. Each entry has the keys name, matchers, comment and ends_at, and may "
                "have starts_at and during.",
        .examples = "% silence sync --owner=db --dry-run silences.yml",
    },
    {
        .name = "update",
        .run = ctl_silence_update,
        FLAGS(silence_update_flags),
        ARGS(silence_update_args),
        .help = "Change the time span or comment of silences.",
        .examples = "% silence update -d 6h 0b6f3c1e-52d7-4a90-8e14-7c2a9d5f6b38",
    },
};

/* ---- cluster ---- */

static const struct flag cluster_watch_flags[] = { POLLING };

static const struct command cluster_commands[] = {
    {
        .name = "show",
        .aliases = "status",
        .run = ctl_cluster_show,
        .is_default = true,
        .help = "Print the state of the cluster.\n\n"
                "With -o extended the output also lists the members.",
        .examples = "% cluster show -o extended",
    },
    {
        .name = "watch",
        .run = ctl_cluster_watch,
        .is_extension = true,
        FLAGS(cluster_watch_flags),
        .help = "Follow members as they join and leave.\n\n"
                "On a terminal the list is redrawn. Otherwise each change is one line, which "
                "starts with + for a new member, - for a member that left, or ~ for a new cluster "
                "state. With -o json each line is an object.",
        .examples = "% cluster watch --interval=1s",
    },
};

/* ---- shadow ---- */

static const struct flag shadow_report_flags[] = {
    CTL_FLAG(GO_DURATION, within_ns, "since", 0, "30d", "Report on this period, which ends now."),
    CTL_FLAG(I64, limit, "limit", 0, "5", "List at most this many findings of each cause."),
    CTL_FLAG(STR, production_url, "production.url", 0, NULL,
             "Also compare the configuration of the shadow with that of this production server.",
             .placeholder = "URL"),
};

static const struct command shadow_commands[] = {
    {
        .name = "report",
        .run = ctl_shadow_report,
        .is_default = true,
        FLAGS(shadow_report_flags),
        .help = "Compare the notifications of a shadow with those of production.\n\n"
                "The output counts the incidents of which each side notified a receiver, and lists "
                "the differences by cause. With -o extended it also lists "
                "the other findings. The exit code is 0 if there is no difference, 1 if there is "
                "one, and 2 after an error or if the result is unknown.",
        .examples = "% shadow report --production.url=http://alertmanager:9093\n"
                    "% shadow report --since=2d -o extended",
    },
};

/* ---- config, check-config ---- */

static const struct flag routes_flags[] = {
    CTL_FLAG(EXISTING_FILE, config_file, "config.file", 0, NULL,
             "Read the routes from this file, not from the server."),
    CTL_FLAG(EXISTING_FILE, extensions_file, "config.extensions-file", 0, NULL,
             "Add this extensions file to --config.file."),
};
static const struct flag routes_test_flags[] = {
    CTL_FLAG(STR, routes.verify_receivers, "verify.receivers", 0, NULL,
             "Exit with 1 unless the result is exactly this list of receivers.",
             .placeholder = "NAME,..."),
    CTL_FLAG(BOOL, routes.tree, "tree", 0, "false",
             "Also draw the branches of the routing tree that match."),
    CTL_FLAG(STRS, test_files, "test-file", 0, NULL,
             "Run the routing tests in this file, and exit with 1 if any fails. Repeatable.",
             .placeholder = "FILE"),
};
static const struct command_arg routes_test_args[] = {
    ARG(matchers, "label", /*repeated=*/true, "Label of the imaginary alert, as name=value."),
};
static const struct command routes_commands[] = {
    {
        .name = "show",
        .run = ctl_routes_show,
        .is_default = true,
        .help = "Draw the routing tree.\n\n"
                "Each branch shows the matchers and the receiver of one route. On a terminal or "
                "with -o extended, tocsinctl adds its time intervals, escalation steps and "
                "fallbacks, and its grouping and timers unless they are inherited.",
        .examples = "% config routes show --config.file=tocsin.yml",
    },
    {
        .name = "test",
        .run = ctl_routes_test,
        FLAGS(routes_test_flags),
        ARGS(routes_test_args),
        .help = "Print the receivers that a label set reaches.\n\n"
                "No alert is sent. Several receivers are separated by commas and appear in the "
                "order of their routes.",
        .examples = "% config routes test team=storage severity=critical\n"
                    "% config routes test --verify.receivers=on-call severity=critical\n"
                    "% config routes test --config.file=tocsin.yml --test-file=routing.yml",
    },
};

static const struct flag diff_flags[] = {
    CTL_FLAG(EXISTING_FILE, extensions_file, "config.extensions-file", 0, NULL,
             "Extensions file that you plan to load. The default is that of the server."),
};
static const struct command_arg diff_args[] = {
    ARG(input_file, "new-file", /*repeated=*/false, "Configuration file that you plan to load.",
        .required = true),
};
static const struct command config_commands[] = {
    {
        .name = "show",
        .run = ctl_config_show,
        .is_default = true,
        .help = "Print the configuration that the server uses.\n\n"
                "Secrets are hidden. With -o extended the output includes the server's version and "
                "start time, and with -o json its whole status.",
        .examples = "% config show",
    },
    {
        .name = "routes",
        FLAGS(routes_flags),
        COMMANDS(routes_commands),
        .help = "Draw or test the routing tree.\n\n"
                "These commands use the routes of the server at --url, unless "
                "--config.file is given.",
        .examples = "% config routes --config.file=tocsin.yml",
    },
    {
        .name = "diff",
        .run = ctl_config_diff,
        .is_extension = true,
        FLAGS(diff_flags),
        ARGS(diff_args),
        .help =
            "Show how a new file would change notifications.\n\n"
            "The command lists the current alerts that would be treated differently, the changes "
            "to "
            "routes, receivers, inhibition, time intervals and heartbeats, and anything that it "
            "could not compare, such as secrets. "
            "It exits with 0 if it finds no difference, 1 if it finds one, and 2 after an error.",
        .examples = "% config diff tocsin.new.yml",
    },
};

static const struct flag check_config_flags[] = {
    CTL_FLAG(EXISTING_FILE, extensions_file, "config.extensions-file", 0, NULL,
             "Also check this extensions file against each configuration file."),
    CTL_FLAG(BOOL, check.lint, "lint", 0, NULL, "Run \"tocsinctl check --strict\" instead."),
    CTL_FLAG(BOOL, check.rollback, "rollback", 0, NULL,
             "Run \"tocsinctl check --strict --rollback\" instead."),
};
static const struct command_arg check_config_args[] = {
    ARG(files, "file", /*repeated=*/true, "Configuration file. The default is standard input.",
        .existing = true),
};

/* ---- template ---- */

static const struct flag render_flags[] = {
    CTL_FLAG(
        STRS, template.globs, "template.glob", 0, NULL,
        "Load the template files that match this pattern, in addition to the built-in templates. "
        "Repeatable.",
        .required = true, .placeholder = "PATTERN"),
    CTL_FLAG(STR, template.text, "template.text", 0, NULL,
             "Template source to execute. It can call the loaded templates.", .required = true,
             .placeholder = "TEXT"),
    CTL_FLAG(ENUM, template.type, "template.type", 0, "text",
             "With html, values are escaped as they would be in an HTML email.",
             .choices = "html,text"),
    CTL_FLAG(EXISTING_FILE, template.data, "template.data", 0, NULL,
             "JSON file with the notification to render, such as the body of a webhook request. A "
             "built-in sample is the default."),
};
static const struct command template_commands[] = {
    {
        .name = "render",
        .run = ctl_template_render,
        FLAGS(render_flags),
        .help = "Execute a template and print the result.",
        .examples = "% template render --template.glob='*.tmpl' --template.text='{{ template "
                    "\"team.title\" . }}'",
    },
};

/* ---- receiver ---- */

static const struct flag receiver_test_flags[] = {
    CTL_FLAG(EXISTING_FILE, config_file, "config.file", 0, NULL,
             "Test the receiver in this file from this host, without a server."),
    CTL_FLAG(EXISTING_FILE, extensions_file, "config.extensions-file", 0, NULL,
             "Add this extensions file to --config.file."),
    CTL_FLAG(STR, receiver_test.external_url, "web.external-url", 0, "http://localhost:9093",
             "With --config.file, the URL that links in the notification start with.",
             .placeholder = "URL"),
    CTL_FLAG(BOOL, receiver_test.send, "send", 0, "false",
             "Send the notification instead of only printing it."),
    CTL_FLAG(BOOL, receiver_test.resolved, "resolved", 0, "false",
             "Present the alert as resolved."),
    CTL_FLAG(STRS, annotations, "annotation", 0, NULL, "Annotation of the alert. Repeatable.",
             .placeholder = "NAME=VALUE"),
};
static const struct command_arg receiver_test_args[] = {
    ARG(receiver, "receiver", /*repeated=*/false, "Name of the receiver.", .required = true),
    ARG(matchers, "label", /*repeated=*/true, "Label of the alert, as name=value."),
};
static const struct command receiver_commands[] = {
    {
        .name = "list",
        .aliases = "ls",
        .run = ctl_receiver_list,
        .help = "List the receivers of the server.\n\n"
                "Each line shows the integrations and the fallback of a receiver, and whether any "
                "route uses it.",
        .examples = "% receiver list",
    },
    {
        .name = "test",
        .run = ctl_receiver_test,
        FLAGS(receiver_test_flags),
        ARGS(receiver_test_args),
        .help =
            "Preview or send a test notification.\n\n"
            "The command renders a notification with one made-up alert for each integration of "
            "the receiver. With --send it makes one attempt to deliver each and reports the "
            "responses. Secrets are redacted. Without --config.file, the server does this, "
            "which needs the admin role. The exit code is 1 if an integration or a template fails.",
        .examples = "% receiver test on-call severity=critical\n"
                    "% receiver test on-call --config.file=alertmanager.yml --send",
    },
};

/* ---- heartbeat ---- */

static const struct command heartbeat_commands[] = {
    {
        .name = "list",
        .aliases = "ls",
        .run = ctl_heartbeat_list,
        .is_default = true,
        .help =
            "List the heartbeats and their states.\n\n"
            "A heartbeat is waiting until it is first received, and missed while it is overdue.",
        .examples = "% heartbeat list",
    },
};

/* ---- backtest ---- */

static const struct flag backtest_flags[] = {
    CTL_FLAG(GO_DURATION, within_ns, "since", 0, "24h", "Length of the period to replay."),
    CTL_FLAG(STR, end, "end", 0, NULL, "End of the period, as " TIME_SYNTAX ". The default is now.",
             .placeholder = "TIME"),
    CTL_FLAG(EXISTING_FILE, config_file, "config.file", 0, NULL,
             "Proposed routing configuration. The default is that of the server."),
    CTL_FLAG(BOOL, backtest.all_rules, "all-rules", 0, "false",
             "Also replay the loaded groups that the rule file does not replace."),
};
static const struct command_arg backtest_args[] = {
    ARG(input_file, "rule-file", /*repeated=*/false,
        "Proposed rules. The default is all loaded rules."),
};

/* ---- listen ---- */

static const struct flag listen_flags[] = {
    CTL_FLAG(I64, listen.count, "count", 0, "0",
             "Exit after this many notifications. With 0, run until interrupted."),
};
static const struct command_arg listen_args[] = {
    ARG(listen.address, "address", /*repeated=*/false,
        "Address to listen on. The default is 127.0.0.1:5001."),
};

/* ---- bucket ---- */

#define BUCKET_FLAGS                                                                               \
    CTL_FLAG(                                                                                      \
        EXISTING_FILE, bucket.config_file, "objstore.config-file", 0, NULL,                        \
        "YAML file, in the format of Thanos, that describes the bucket and its credentials."),     \
        CTL_FLAG(STR, bucket.config, "objstore.config", 0, NULL,                                   \
                 "Inline form of --objstore.config-file.", .placeholder = "YAML")

static const struct flag bucket_ls_flags[] = { BUCKET_FLAGS };
static const struct flag bucket_mark_flags[] = {
    BUCKET_FLAGS,
    CTL_FLAG(ENUM, bucket.marker, "marker", 0, "no-compact", "Kind of mark.",
             .choices = "deletion,no-compact,no-downsample"),
    CTL_FLAG(STR, bucket.details, "details", 0, NULL, "Reason to store in the mark."),
    CTL_FLAG(BOOL, bucket.unmark, "remove", 0, "false", "Remove the mark instead of adding it."),
};
static const struct command_arg bucket_mark_args[] = {
    ARG(ids, "blocks", /*repeated=*/true, "ULIDs of the blocks.", .required = true),
};
static const struct command bucket_commands[] = {
    {
        .name = "ls",
        .aliases = "list",
        .run = ctl_bucket_ls,
        FLAGS(bucket_ls_flags),
        .is_default = true,
        .help = "List the blocks in a bucket.",
        .examples = "% bucket ls --objstore.config-file=bucket.yml",
    },
    {
        .name = "mark",
        .run = ctl_bucket_mark,
        FLAGS(bucket_mark_flags),
        ARGS(bucket_mark_args),
        .help = "Mark blocks for the compactor to delete or skip.\n\n"
                "The compactor removes a block with a deletion mark after its --delete-delay. It "
                "leaves a block with a no-compact mark unchanged and compacts the rest of that "
                "block's group.",
        .examples = "% bucket mark --objstore.config-file=bucket.yml --marker=deletion "
                    "01JB8Z6Q4M7T2W9XK3C5RNVHDE",
    },
};

/* ---- token ---- */

static const struct flag token_create_flags[] = {
    CTL_FLAG(STRS, token.roles, "role", 0, NULL,
             "Role of the token: read, send, silence or admin. Repeatable.", .required = true,
             .placeholder = "ROLE"),
};
static const struct command_arg token_create_args[] = {
    ARG(token.name, "name", /*repeated=*/false, "Name of the client in silences and audit records.",
        .required = true),
};
static const struct command token_commands[] = {
    {
        .name = "create",
        .run = ctl_token_create,
        FLAGS(token_create_flags),
        ARGS(token_create_args),
        .help = "Generate a bearer token and its hash.\n\n"
                "The command prints a random token, and an entry for access_control.tokens in the "
                "access file that contains only its hash. It does not contact a server. With "
                "-o json it prints one object with the name, the hash, the roles and the token.",
        .examples = "% token create grafana --role=read",
    },
};

/* ---- backup and restore ---- */

#define NO_PROGRESS                                                                                \
    CTL_FLAG(BOOL, quiet, "quiet", 'q', "false", "Print neither progress nor a summary.")

static const struct flag backup_flags[] = {
    CTL_FLAG(BOOL, backup.tsdb, "tsdb", 0, "false",
             "Include the samples. The server must run with --web.enable-admin-api."),
    NO_PROGRESS,
};
static const struct command_arg backup_args[] = {
    ARG(backup.file, "file", /*repeated=*/false, "Archive to write, or - for standard output.",
        .required = true),
};
static const struct flag restore_flags[] = {
    CTL_FLAG(STR, backup.storage_path, "storage.path", 0, NULL,
             "Directory for silences, the notification log and the history. The default is "
             "--storage.tsdb.path.",
             .placeholder = "DIR"),
    CTL_FLAG(STR, tsdb.path, "storage.tsdb.path", 0, NULL,
             "Directory for the samples. The default is --storage.path.", .placeholder = "DIR"),
    CTL_FLAG(STR, backup.ruler_path, "ruler.path", 0, NULL,
             "Directory for the rule groups of the ruler API.", .placeholder = "DIR"),
    CTL_FLAG(STRS, backup.skipped_parts, "skip", 0, NULL,
             "Part of the backup to leave out: alerting, rules or tsdb. Repeatable.",
             .placeholder = "PART"),
    CTL_FLAG(BOOL, backup.verify_only, "verify-only", 0, "false",
             "Check the archive and write nothing."),
    NO_PROGRESS,
};
static const struct command_arg restore_args[] = {
    ARG(backup.file, "file", /*repeated=*/false, "Archive to read, or - for standard input.",
        .required = true),
};

/* ---- top level ---- */

static const struct command commands[] = {
    {
        .name = "alert",
        COMMANDS(alert_commands),
        .help = "List, post, explain and acknowledge alerts.",
        .examples = "% alert severity=critical",
    },
    {
        .name = "silence",
        COMMANDS(silence_commands),
        .help = "List, create, change and end silences.",
        .examples = "% silence --within=1h",
    },
    {
        .name = "check-config",
        .run = ctl_check_config,
        .is_unlisted = true,
        FLAGS(check_config_flags),
        ARGS(check_config_args),
        .help =
            "Validate alerting configurations as amtool does.\n\n"
            "The command loads each file and parses its template files. \"tocsinctl check\" finds "
            "more mistakes.",
        .examples = "% check-config alertmanager.yml",
    },
    {
        .name = "cluster",
        COMMANDS(cluster_commands),
        .help = "Inspect the cluster and its members.",
        .examples = "% cluster -o extended",
    },
    {
        .name = "shadow",
        .is_extension = true,
        COMMANDS(shadow_commands),
        .help = "Inspect a server that runs with --shadow.peer.",
        .examples = "% shadow report",
    },
    {
        .name = "config",
        COMMANDS(config_commands),
        .help = "Inspect the configuration and its routes.",
        .examples = "% config routes",
    },
    {
        .name = "reload",
        .run = ctl_reload,
        .is_extension = true,
        .help = "Make the server load its configuration again.\n\n"
                "With several --url flags, the command reloads each server in turn and stops at "
                "the first failure. It needs the admin role, and --web.enable-lifecycle if the "
                "Prometheus component runs.",
        .examples = "% reload --url=http://a:9093 --url=http://b:9093",
    },
    {
        .name = "template",
        COMMANDS(template_commands),
        .help = "Try out notification templates.",
        .examples = "% template render --template.glob='*.tmpl' --template.text='{{ .Status }}'",
    },
    {
        .name = "receiver",
        COMMANDS(receiver_commands),
        .is_extension = true,
        .help = "List and test receivers.",
        .examples = "% receiver test on-call",
    },
    {
        .name = "heartbeat",
        COMMANDS(heartbeat_commands),
        .is_extension = true,
        .help = "Inspect the heartbeats that the server expects.",
        .examples = "% heartbeat list",
    },
    {
        .name = "backtest",
        .run = ctl_backtest,
        .is_extension = true,
        FLAGS(backtest_flags),
        ARGS(backtest_args),
        .help = "Replay rules and routes over stored data.\n\n"
                "The server compares the alerts and notifications of the proposed files with those "
                "of its current configuration. A proposed group replaces the loaded group of the "
                "same name. Nothing is sent or stored. With -o extended the output lists the "
                "notifications. The command needs the admin role, and Ctrl-C cancels it.",
        .examples = "% backtest rules.yml --since=7d\n"
                    "% backtest --config.file=tocsin.new.yml -o extended",
    },
    {
        .name = "listen",
        .run = ctl_listen,
        .is_extension = true,
        FLAGS(listen_flags),
        ARGS(listen_args),
        .help = "Receive webhook notifications and print them.\n\n"
                "Use the address as the url of a webhook_configs entry to try out routes and "
                "grouping. With -o json each line is the body of one request.",
        .examples = "% listen 127.0.0.1:5001",
    },
    {
        .name = "bucket",
        COMMANDS(bucket_commands),
        .is_extension = true,
        .help = "List and mark blocks in object storage.",
        .examples = "% bucket --objstore.config-file=bucket.yml",
    },
    {
        .name = "token",
        COMMANDS(token_commands),
        .is_extension = true,
        .help = "Create credentials for the HTTP API.",
        .examples = "% token create prometheus --role=send",
    },
    {
        .name = "backup",
        .run = ctl_backup,
        .is_extension = true,
        FLAGS(backup_flags),
        ARGS(backup_args),
        .help = "Save the data of a running server in an archive.\n\n"
                "The archive is a tar file with the alerts, silences, acknowledgements, "
                "notification log, history and ruler API groups. The command needs the admin role. "
                "It replaces the file only when the new archive is complete. --timeout limits "
                "pauses in the transfer, not its duration. With -o json it prints the manifest.",
        .examples = "% backup tocsin.tar\n"
                    "% backup --tsdb tocsin.tar",
    },
    {
        .name = "restore",
        .run = ctl_restore,
        .is_extension = true,
        FLAGS(restore_flags),
        ARGS(restore_args),
        .help =
            "Unpack a backup into empty data directories.\n\n"
            "Run the command as the user of the server, and then start the server with the same "
            "directories. If the archive is corrupt or a directory is not empty, the command "
            "fails and changes nothing. It does not contact a server. With -o json it prints "
            "the manifest.",
        .examples = "% restore tocsin.tar --storage.path=data --ruler.path=data/rules\n"
                    "% restore tocsin.tar --verify-only",
    },
};

const struct command amtool_program = {
    FLAGS(global_flags),
    COMMANDS(commands),
    .examples = "% --url=http://localhost:9093 alert\n"
                "% silence add instance=db1 -d 2h -c 'Kernel upgrade'\n"
                "% help config routes test",
};
