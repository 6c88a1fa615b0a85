/* Records where an error in a configuration file is. The errors keep upstream's wording, which gives
 * a line number in several forms or not at all, so the location is a separate notice. */
#ifndef TOCSIN_CONFIG_LOCATE_H
#define TOCSIN_CONFIG_LOCATE_H

#include "base/err.h"
#include "base/yaml/bind.h"

/* Adds a NOTICE_LOCATION to b->notices for each mistake that made yaml_parse() or bind_document()
 * fail with err. It adds none if the line is unknown.
 *
 * `included` is empty for the file that the notices belong to. For a file that it includes, the
 * notice has line 0 and its text begins with "<included>: line <number>: ". May be called on any
 * thread. */
void config_locate_error(const struct binding *b, struct str included, const struct err *err);

#endif
