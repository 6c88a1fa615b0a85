/* What the verbs that make or change silences share. Everything lives in the arena of the command. */
#ifndef TOCSIN_CMD_TOCSINCTL_SILENCES_INT_H
#define TOCSIN_CMD_TOCSINCTL_SILENCES_INT_H

#include "cmd/tocsinctl/ctl.h"

/* --start, --end and --duration together; `start` holds the default. */
MUST_CHECK bool silence_read_span(struct ctl *c, struct go_time *start, struct go_time *end,
                                  bool duration_given);
/* `body` as the API takes it; *id is the silence's from now on. */
MUST_CHECK bool silence_post(struct ctl *c, struct str body, struct str *id);
/* On stderr, how many alerts a silence that was made mutes: to a person, or with --verbose. */
void silence_say_muted(struct ctl *c, const struct matchers *ms, const struct go_time *start);

#endif
