/* Helpers for the subcommands that create or change silences. Results are allocated in ctl->arena,
 * and errors are reported in ctl->err. */
#ifndef TOCSIN_CMD_TOCSINCTL_SILENCES_INT_H
#define TOCSIN_CMD_TOCSINCTL_SILENCES_INT_H

#include "cmd/tocsinctl/ctl.h"

/* Applies --start, --end and --duration to *start and *end, which hold the defaults. --end takes
 * precedence over --duration, which is used only if duration_given is true. */
MUST_CHECK bool ctl_silence_read_span(struct ctl *ctl, struct go_time *start, struct go_time *end,
                                      bool duration_given);

/* Posts a silence in the API's JSON format and sets *id to the ID that the server returns. */
MUST_CHECK bool ctl_silence_post(struct ctl *ctl, struct str body, struct str *id);

/* Prints to stderr how many alerts a new or updated silence matches. Does nothing unless stderr is
 * a terminal or --verbose is given. Errors are ignored. */
void ctl_silence_report_muted(struct ctl *ctl, const struct matchers *matchers,
                              const struct go_time *start);

#endif
