/* The web application's files, as tools/build_ui.py put them into the program: packed, with a hash of their content as tag. One
 * document serves every page; which one is shown, the address says (ui/src/router.ts). Without npm and esbuild at build time
 * there are none.
 *
 * Thread: any. */
#ifndef TOCSIN_SERVER_WEB_WEB_UI_H
#define TOCSIN_SERVER_WEB_WEB_UI_H

#include "io/http/message.h"

#include <stdbool.h>
#include <stddef.h>

struct page_asset { /* the layout is that of the assembler file */
    const char *name, *content_type, *etag;
    const unsigned char *packed; /* gzip */
    size_t packed_bytes, bytes;
};
extern const struct page_asset page_assets[];
extern const size_t page_assets_count;

/* Answers with the application's document: a page. False: no pages were built. */
bool pages_answer_document(const struct http_request *req, struct http_response *res);
/* Answers with the file of that name; 404 if there is none. */
void pages_answer_asset(const struct http_request *req, struct http_response *res, struct str name);

#endif
