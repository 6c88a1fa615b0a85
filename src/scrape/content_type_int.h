/* Selects the parser for a scrape response. The behaviour matches extractMediaType in Prometheus's
 * model/textparse/interface.go. */
#ifndef TOCSIN_SCRAPE_CONTENT_TYPE_INT_H
#define TOCSIN_SCRAPE_CONTENT_TYPE_INT_H

#include "model/expfmt/parse.h"
#include "scrape/scrape_config.h"

/* Sets *syntax from the Content-Type, or else from the job's fallback_scrape_protocol. Fails with
 * ERR_INVALID if neither applies. The arena provides scratch memory. May be called on any thread.
 */
MUST_CHECK bool content_type_syntax(const struct scrape_config *config, struct str content_type,
                                    struct arena *arena, enum expfmt_syntax *syntax,
                                    struct err *err);

#endif
