/* Prints the error of a subcommand.
 *
 * Scripts depend on the errors of amtool and promtool, so the shared code produces their wording,
 * and the program prints it unchanged under those names. tocsinctl rewords it with the table below,
 * and adds a second line that says what to do. The table matches the message and not its origin,
 * because the same text can come from the client or from any of the servers that it works with. */
#include "cmd/tocsinctl/ctl.h"

#include "base/spelling.h"
#include "base/yaml/bind.h"

#define MISSPELLING_EDITS_MAX 2
#define NAMES_LISTED_MAX      25

#define SILENCE_IDS "\"tocsinctl silence list\" shows the IDs of silences."
#define USE_HTTPS   "If the server uses TLS, begin its URL with https://."
#define NO_SERVER   "no server is given"

/* Every entry whose text occurs in the message applies, in order. The first hint is printed. */
static const struct {
    const char *text;
    const char *replacement; /* NULL keeps the text. */
    const char *hint;        /* May be NULL. */
} wordings[] = {
    /* The command line. */
    { "expected command but got ", "there is no command ", NULL },
    { "unknown long flag ", "there is no flag ", NULL },
    { "unknown short flag ", "there is no flag ", NULL },
    { "enum value must be", "the value must be", NULL },
    { "required flag(s) ", "the required flag ", NULL },
    { "required flag --alertmanager.url not provided", NO_SERVER, NULL },
    { "required argument 'server' not provided", NO_SERVER, NULL },
    { "You have to specify one of --config.file or --alertmanager.url flags.",
      "neither --config.file nor a server is given", NULL },
    { "required argument ", "the argument ", NULL },
    { "' not provided", "' is missing", "Add --help to see the usage of the command." },
    { "flag 'alertmanager.url'", "--url", NULL },

    /* Values. */
    { "comment required by config", "the silence has no comment",
      "Give the reason for the silence with --comment." },
    { "no matchers specified", "no matchers are given",
      "Add an alert name or label matchers, as in: DiskFull instance=db1" },
    { "bad matcher format", "invalid matcher",
      "A matcher has the form name=value. Put a value or comment that contains spaces in quotes." },
    { "not a valid duration string", "invalid duration",
      "A duration needs a unit, as in 90m, 2h or 7d." },
    { "is not an RFC 3339 time", NULL, "Write a time as in 2030-01-31T18:00:00Z." },
    { "to a valid timestamp", "as a time",
      "Write a time as 2030-01-31T18:00:00Z or in Unix seconds." },
    { "no firing alert matches", NULL, "\"tocsinctl alert list\" shows the firing alerts." },
    { "no silence IDs specified", "no silence ID is given", SILENCE_IDS },
    { "no silence has the ID", NULL, SILENCE_IDS },
    { "an ID that begins with", NULL, SILENCE_IDS },

    /* Responses. */
    { "query error: bad_data: ", "the query is invalid: ", NULL },
    { "query error: ", "the query failed: ", NULL },
    { "client_error: client error: 404", "the server responded with status 404",
      "Check the path in --url, and that the server runs the Prometheus component." },
    { "client_error: client error:", "the server responded with status", NULL },
    { "server_error: server error:", "the server responded with status", NULL },
    { "bad_response: bad response code", "the server responded with status", NULL },
    { "bad_response: ", "the response is invalid: ", NULL },
    { "with status 401", NULL, "The server requires credentials. Put them in --http.config.file." },
    { "with status 403", NULL,
      "Check that the server's access_control gives these credentials the required role." },
    { "/api/v2/api/v2/", NULL, "--url takes the base URL of the server, without /api/v2." },
    { "with status 404", NULL,
      "Check the path in --url, and that the server runs the Alertmanager component. Commands that "
      "amtool does not have need a tocsin server." },

    /* Connections. */
    { "connection refused", NULL,
      "Check that the server is running, and that --url has its HTTP port." },
    { "malformed HTTP response", NULL,
      "Check that --url has the HTTP port, not the cluster port." },
    { "HTTP request to an HTTPS server", NULL, USE_HTTPS },
    { "HTTP response to HTTPS client", NULL,
      "The server does not use TLS. Begin its URL with http://." },
    { "signed by unknown authority", NULL,
      "Name the server's CA in --http.config.file, as in: tls_config: {ca_file: ca.crt}" },
    { "failed to verify certificate", NULL,
      "Check that the server's certificate has not expired and is valid for the host in --url." },
};

/* Commands that people expect from other tools, and that no spelling search would find. */
static const struct {
    const char *typed, *meant;
} near_misses[] = {
    { "lint", "check" },
    { "validate", "check" },
    { "config check", "check" },
    { "config lint", "check" },
    { "config validate", "check" },
    { "config reload", "reload" },
    { "config test", "config routes test" },
    { "test routes", "config routes test" },
    { "test receiver", "receiver test" },
    { "status", "cluster show" },
};

/* Returns whether the server closed a plain HTTP connection without a response, as a TLS port does.
 * The error depends on whether the client was writing or reading at that time. */
static bool is_closed_plain_connection(struct str error)
{
    return str_contains(error, STR(" \"http://")) &&
           (str_ends(error, STR(": EOF")) || str_ends(error, STR(": broken pipe")) ||
            str_ends(error, STR(": connection reset by peer")));
}

void ctl_reject_command_line(struct ctl *ctl)
{
    const struct command_line *line = ctl->line;
    ctl->usage_error = true;
    ctl->hint = line->hint;

    struct buf words = { 0 };
    for (size_t level = 1; level < line->named_depth; level++)
        buf_printf(&words, "%s ", line->path[level]->name);
    buf_str(&words, line->rejected_word);
    const struct str typed = arena_str_take(ctl->arena, &words);

    for (size_t i = 0; ctl->persona == CTL_TOCSINCTL && i < ARRAY_LEN(near_misses); i++) {
        if (!str_eq(typed, str_c(near_misses[i].typed)))
            continue;
        err_set(&ctl->err, ERR_INVALID, "there is no command \"%s\"", near_misses[i].typed);
        ctl->hint = arena_printf(ctl->arena, "Did you mean \"%s\"?", near_misses[i].meant);
    }
}

/* Returns the message in tocsinctl's words. Sets *hint, unless it is set already. */
static struct str reword(struct arena *arena, struct str message, struct str *hint)
{
    for (size_t i = 0; i < ARRAY_LEN(wordings); i++) {
        const struct str text = str_c(wordings[i].text);
        const size_t at = str_find(message, text);
        if (at == STR_NPOS)
            continue;
        if (hint->n == 0)
            *hint = str_c(wordings[i].hint);
        if (wordings[i].replacement)
            message =
                arena_printf(arena, "%.*s%s%.*s", STR_ARG(str_sub(message, 0, at)),
                             wordings[i].replacement, STR_ARG(str_from(message, at + text.n)));
    }

    if (hint->n == 0 && is_closed_plain_connection(message))
        *hint = STR(USE_HTTPS);
    return message;
}

void ctl_print_error(struct ctl *ctl)
{
    if (ctl->persona == CTL_TOCSINCTL) {
        struct str hint = ctl->hint;
        const struct str message = reword(ctl->arena, err_text(&ctl->err), &hint);
        ctl_print_note(arena_printf(ctl->arena, "%s: error: %.*s\n%.*s%s", ctl->name,
                                    STR_ARG(message), STR_ARG(hint), hint.n ? "\n" : ""));
    } else if (ctl->persona == CTL_AMTOOL) {
        fprintf(stderr, "%s: error: %s\n%s", ctl->name, ctl->err.text,
                ctl->no_blank_line ? "" : "\n");
    } else if (ctl->usage_error) {
        fprintf(stderr, "%s: error: %s, try --help\n", ctl->name, ctl->err.text);
    } else {
        fprintf(stderr, "%s\n", ctl->err.text);
    }
}

bool ctl_unknown_name(struct ctl *ctl, const char *noun, struct str name, struct str_list names)
{
    struct spelling spelling = { .word = name, .edits_max = MISSPELLING_EDITS_MAX };
    for (size_t i = 0; i < names.n; i++)
        spelling_consider(&spelling, names.v[i]);

    struct buf hint = { 0 };
    if (spelling.best.n) {
        buf_printf(&hint, "Did you mean %s?", bind_quote(spelling.best).text);
    } else if (names.n == 0) {
        buf_printf(&hint, "The configuration of the server defines no %s.", noun);
    } else {
        buf_printf(&hint, "The %ss are: ", noun);
        for (size_t i = 0; i < names.n && i < NAMES_LISTED_MAX; i++)
            buf_printf(&hint, "%s%.*s", i ? ", " : "", STR_ARG(names.v[i]));
        buf_c(&hint, names.n > NAMES_LISTED_MAX ? " and more." : ".");
    }
    ctl->hint = arena_str_take(ctl->arena, &hint);
    return err_set(&ctl->err, ERR_NOT_FOUND, "there is no %s named %s", noun,
                   bind_quote(name).text);
}
