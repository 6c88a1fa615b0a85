/* Macros that declare a subcommand, and the subcommands that another file refers to.
 *
 * Parsing, --help, shell completion and the man page all derive from these declarations. Every
 * command needs a one-line summary and at least one example. */
#ifndef TOCSIN_CMD_TOCSINCTL_COMMANDS_INT_H
#define TOCSIN_CMD_TOCSINCTL_COMMANDS_INT_H

#include "cmd/tocsinctl/ctl.h"

/* A flag or argument stores its value in a field of type_, whose size is the command's
 * values_bytes. letter_ is the short option, or 0 for none.
 * fallback_ is the default as text, or NULL. */
#define CTL_FLAG(kind_, type_, field, name_, letter_, fallback_, help_, ...)                       \
    { .name = (name_),                                                                             \
      .letter = (letter_),                                                                         \
      .kind = FLAG_##kind_,                                                                        \
      .offset = offsetof(type_, field),                                                            \
      .fallback = (fallback_),                                                                     \
      .help = (help_),                                                                             \
      __VA_ARGS__ }
#define ARG(type_, field, name_, repeated_, help_, ...)                                            \
    { .name = (name_),                                                                             \
      .help = (help_),                                                                             \
      .repeated = (repeated_),                                                                     \
      .offset = offsetof(type_, field),                                                            \
      __VA_ARGS__ }

/* A flag that stores its value in ctl->flags, whichever command declares it. */
#define SHARED_FLAG(kind_, field, ...)                                                             \
    CTL_FLAG(kind_, struct ctl_shared_flags, field, __VA_ARGS__, .is_shared = true)

/* Each of these sets one array of a struct command together with its length. */
#define FLAGS(table) .flags = (table), .flags_count = ARRAY_LEN(table)
#define ARGS(table)  .args = (table), .args_count = ARRAY_LEN(table)
#define COMMANDS(...)                                                                              \
    .commands = COMMAND_ARRAY(__VA_ARGS__), .commands_count = ARRAY_LEN(COMMAND_ARRAY(__VA_ARGS__))
#define COMMAND_ARRAY(...) ((const struct command *const[]){ __VA_ARGS__ })

/* ---- Help texts, flags and arguments that commands in several directories have ---- */

#define MATCHER_SYNTAX                                                                             \
    "A matcher has the form name=value, name!=value, name=~regex or name!~regex, and all "         \
    "matchers must match. A plain word as the first argument is short for alertname=WORD."
#define TIME_FORMS_HELP                                                                            \
    "Every flag that takes a time accepts RFC 3339, Unix seconds, and the times that tocsinctl "   \
    "prints, such as \"2030-01-31 18:00:05\", \"2030-01-31 18:00\" or 2030-01-31. A time without " \
    "a zone is in UTC, except in oncall."
#define TIME_SYNTAX       "in RFC 3339, such as 2030-01-31T18:00:00Z"
#define SERVER_ARG        "Base URL of the server, unless --url gives it."
#define QUERY_TIME_SYNTAX "in RFC 3339 or in Unix seconds"

#define HTTP_CONFIG                                                                                \
    SHARED_FLAG(EXISTING_FILE, http_config_file, "http.config.file", 0, NULL,                      \
                "YAML file with the TLS, authentication and proxy settings for requests, in the "  \
                "format of an http_config section.")
#define EXPAND_ENV_FLAG                                                                            \
    SHARED_FLAG(                                                                                   \
        BOOL, expand_env, "config.expand-env", 0, "false",                                         \
        "Expand environment variables in the configuration file, as the server's flag does.")
#define MATCHER_ARG(type_, field)                                                                  \
    ARG(type_, field, "matcher", /*repeated=*/true, "Label matcher that selects alerts.")
#define IGNORE_UNKNOWN(type_, field)                                                               \
    CTL_FLAG(BOOL, type_, field, "ignore-unknown-fields", 0, "false",                              \
             "Accept rule files with extra fields, although a server would reject them.")
#define HEADER_FLAG                                                                                \
    SHARED_FLAG(STRS, headers, "header", 0, NULL,                                                  \
                "HTTP header to add to each request. Repeatable.", .placeholder = "NAME=VALUE")
#define MATCH_FLAG(type_, ...)                                                                     \
    CTL_FLAG(STRS, type_, selectors, "match", 0, NULL,                                             \
             "Include the series that this selector matches. Repeatable.",                         \
             .placeholder = "SELECTOR", __VA_ARGS__)

/* Returns a new bearer token in the arena (token_cmd.c). */
struct str ctl_generate_token(struct arena *arena);

/* Sets *roles to the bits of enum access_role that all --role flags name (token_cmd.c). */
[[nodiscard]] bool ctl_parse_roles(struct ctl *ctl, struct str_list values, unsigned *roles);

/* Returns the name of the user's account in the arena (silence_add_cmd.c). */
struct str ctl_user_name(struct arena *arena);

/* ---- Subcommands, by the directory that defines them ---- */

/* alert/ */
extern const struct command alert_watch_command, alert_history_command, alert_top_command,
    alert_why_command, alert_command, cluster_watch_command;
/* check/ */
extern const struct command check_command, check_files_command;
/* compat/ */
extern const struct command amtool_check_config_command, check_config_command,
    check_web_config_command, check_healthy_command, check_ready_command, check_rules_command,
    debug_command;
/* config/ */
extern const struct command config_diff_command, config_command, template_command, receiver_command,
    backtest_command;
/* init/ */
extern const struct command init_command, user_command, cert_command;
/* metrics/ */
extern const struct command check_discovery_command, check_metrics_command, push_command;
/* query/ */
extern const struct command query_analyze_command, query_command, test_promql_command,
    promql_command;
/* server/ */
extern const struct command cluster_command, cluster_check_command, shadow_report_command,
    shadow_command, reload_command, heartbeat_command, listen_command, token_command,
    backup_command, restore_command, oncall_command;
/* silence/ */
extern const struct command alert_ack_command, alert_unack_command, silence_add_command,
    silence_sync_command, silence_command;
/* test/ */
extern const struct command test_command;
/* tsdb/ */
extern const struct command bucket_command, tsdb_bench_command, tsdb_dump_command,
    tsdb_dump_openmetrics_command, backfill_rules_command, tsdb_command;

#endif
