/* Helpers for the subcommands that create or change silences. Results are allocated in ctl->arena,
 * and errors are reported in ctl->err. */
#ifndef TOCSIN_CMD_TOCSINCTL_SILENCES_INT_H
#define TOCSIN_CMD_TOCSINCTL_SILENCES_INT_H

#include "cmd/tocsinctl/commands_int.h"

/* A silence that the server has returned. Its patterns are not compiled. */
struct shown_silence {
    struct str raw, id, state, error, created_by, comment;
    struct go_time starts_at, ends_at, updated_at;
    size_t position;          /* The index in the response. It breaks ties when sorting. */
    struct matchers matchers; /* Without the markers of a recurring silence. */
    struct str during;
    struct labels annotations;
};

/* A silence to post. */
struct new_silence {
    struct str id; /* The silence that it updates or replaces, or empty. */
    struct matchers matchers;
    struct str during; /* The time interval of a recurring silence, or empty. */
    struct labels annotations;
    struct str author, comment;
    struct go_time start, end;
};

/* Reads a JSON array of matchers into the arena. Their patterns are not compiled. */
struct matchers ctl_silence_read_matchers(struct arena *arena, const json_t *list);

/* Returns the body of the request that stores the silence. */
struct str ctl_silence_encode(struct ctl *ctl, const struct new_silence *silence);

/* Fetches the active and pending silences from the current server. */
MUST_CHECK bool ctl_silences_get(struct ctl *ctl, struct shown_silence **silences, size_t *count);

/* Like ctl_silences_get(), for the silences that store acknowledgements. */
MUST_CHECK bool ctl_ack_records_get(struct ctl *ctl, struct shown_silence **records, size_t *count);

/* Like ctl_silences_get(), for the silences that store overrides. */
[[nodiscard]] bool ctl_override_records_get(struct ctl *ctl, struct shown_silence **records,
                                            size_t *count);

/* Returns whether an ID from the command line may be abbreviated, as in the web UI. */
bool ctl_id_may_be_prefix(const struct ctl *ctl, struct str id);

/* Replaces *id with the only one of `ids` that begins with it. The error calls their owners `noun`,
 * and has no hint. */
[[nodiscard]] bool ctl_id_complete(struct ctl *ctl, const char *noun, struct str_list ids,
                                   struct str *id);

/* Expires the silence that has this complete ID. */
MUST_CHECK bool ctl_silence_delete(struct ctl *ctl, struct str id);

/* The values of --start, --end and --duration. */
struct silence_span_flags {
    struct str start, end, duration;
};

/* The flag --end, for a struct that has these values in its field `span`. */
#define SILENCE_END(type_)                                                                         \
    CTL_FLAG(STR, type_, span.end, "end", 0, NULL,                                                 \
             "When the silence ends, " TIME_SYNTAX ". Takes precedence over --duration.",          \
             .placeholder = "TIME")

/* Applies --start, --end and --duration to *start and *end, which hold the defaults. --end takes
 * precedence over --duration, which is used only if duration_given is true. */
MUST_CHECK bool ctl_silence_read_span(struct ctl *ctl, const struct silence_span_flags *span,
                                      struct go_time *start, struct go_time *end,
                                      bool duration_given);

/* Posts a silence in the API's JSON format and sets *id to the ID that the server returns. */
MUST_CHECK bool ctl_silence_post(struct ctl *ctl, struct str body, struct str *id);

/* Requests all alerts that match, including those that are already silenced or inhibited. */
MUST_CHECK bool ctl_silence_get_alerts(struct ctl *ctl, const struct matchers *matchers,
                                       struct str *body);

/* Returns true if a silence starts later, or recurs. `during` is empty unless it recurs. */
bool ctl_silence_is_planned(struct str during, const struct go_time *start);

/* Prints to stderr how many alerts, targets and past incidents a silence matches, if stderr is a
 * terminal or --verbose is given. Other scripts than amtool's get only the warning that a planned
 * silence matches none of them. Errors are ignored. */
void ctl_silence_report_muted(struct ctl *ctl, const struct matchers *matchers, struct str during,
                              const struct go_time *start);

#endif
