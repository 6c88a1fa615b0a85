/* The request body of POST /api/v2/tocsin/oncall/pages. The handler is declared in v2.h. */
#ifndef TOCSIN_API_ALERTMANAGER_PAGE_H
#define TOCSIN_API_ALERTMANAGER_PAGE_H

#include "silence/page.h"

/* Parses a JSON object with the members receiver, comment, link, fingerprints and createdBy. The
 * result borrows from body and arena. On failure, err names the invalid member. May be called on
 * any thread. */
[[nodiscard]] bool page_request_parse(struct arena *arena, struct str body, struct page_spec *page,
                                      struct err *err);

#endif
