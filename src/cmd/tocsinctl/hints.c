/* Hints for the errors that tocsinctl shares with amtool and promtool. Scripts may depend on those
 * messages, so they cannot be reworded. Instead, on a terminal or with --verbose, tocsinctl prints a second line that says what to do.
 *
 * The table matches the message and not its origin, because the same text can come from the client
 * or from any of the servers that it works with. The first matching entry applies. */
#include "cmd/tocsinctl/ctl.h"

#define SILENCE_IDS "\"tocsinctl silence list\" shows the IDs of silences."

static const struct {
    const char *error, *hint;
} hints[] = {
    { "comment required by config", "Give the reason for the silence with --comment." },
    { "no matchers specified",
      "Add an alert name or label matchers, as in: DiskFull instance=db1" },
    { "bad matcher format",
      "A matcher has the form name=value. Put a value or comment that contains spaces in quotes." },
    { "not a valid duration string", "A duration needs a unit, as in 90m, 2h or 7d." },
    { "parsing time \"", "Write a time in RFC 3339 format, as in 2030-01-31T18:00:00Z." },
    { "to a valid timestamp", "Write a time as 2030-01-31T18:00:00Z or in Unix seconds." },
    { "no silence IDs specified", SILENCE_IDS },
    { "silenceID in path must be", SILENCE_IDS },
    { "SilenceNotFound", "No silence has this ID. " SILENCE_IDS },
    { "(status 401)", "The server requires credentials. Put them in --url or --http.config.file." },
    { "client error: 401", "The server requires credentials. Put them in --http.config.file." },
    { "/api/v2/api/v2/", "--url takes the base URL of the server, without /api/v2." },
    { "(status 404)", "Check the path in --url, and that the server runs the Alertmanager "
                      "component. Commands that amtool does not have need a tocsin server." },
    { "client error: 404",
      "Check the path in --url, and that the server runs the Prometheus component." },
    { "connection refused", "Check that the server is running, and that --url has its HTTP port." },
};

struct str ctl_error_hint(const struct err *err)
{
    for (size_t i = 0; i < ARRAY_LEN(hints); i++)
        if (str_contains(err_text(err), str_c(hints[i].error)))
            return str_c(hints[i].hint);
    return STR_EMPTY;
}
