/* Which parser a body gets: by its Content-Type, else by the job's fallback, else none. Pure.
 * Upstream: prometheus model/textparse/interface.go (extractMediaType). */
#ifndef TOCSIN_SCRAPE_CONTENT_TYPE_INT_H
#define TOCSIN_SCRAPE_CONTENT_TYPE_INT_H

#include "model/expfmt/parse.h"
#include "scrape/scrape_config.h"

MUST_CHECK bool content_syntax(const struct scrape_config *config, struct str content_type,
                               struct arena *a, enum expfmt_syntax *syntax, struct err *err);

#endif
