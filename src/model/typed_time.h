/* Parses the times that people type into flags, forms and the configuration. The functions may be
 * called on any thread. */
#ifndef TOCSIN_MODEL_TYPED_TIME_H
#define TOCSIN_MODEL_TYPED_TIME_H

#include "model/gotime.h"

/* Parses a date and an optional time of day without a zone, such as "2030-01-31 18:00" or
 * "2030-01-31T18:00:05", as if it were in UTC. Returns false if the text has another form. */
[[nodiscard]] bool typed_time_parse_local(struct str text, struct go_time *time);

/* Parses RFC 3339, Unix seconds, or a local time followed by " UTC". Returns false if the text has
 * another form. */
[[nodiscard]] bool typed_time_parse_instant(struct str text, struct go_time *time);

#endif
