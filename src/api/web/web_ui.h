/* Serves the files of the web UI. tools/build_ui.py embeds them in the program, compressed and with
 * a content hash as ETag. One HTML document serves every page, and the URL selects the page
 * (ui/src/router.ts). A build without esbuild has no files.
 *
 * The functions may be called on any thread. */
#ifndef TOCSIN_API_WEB_WEB_UI_H
#define TOCSIN_API_WEB_WEB_UI_H

#include "io/http/message.h"

#include <stdbool.h>
#include <stddef.h>

/* The layout must match the assembler file that tools/build_ui.py generates. */
struct page_asset {
    const char *name, *content_type, *etag;
    const unsigned char *packed; /* Compressed with gzip. */
    size_t packed_bytes, bytes;
};
extern const struct page_asset page_assets[];
extern const size_t page_assets_count;

/* Responds with the HTML document. Returns false, without a response, if the web UI was not built.
 */
bool web_ui_serve_document(const struct http_request *req, struct http_response *res);

/* Responds with the named file, or with 404. */
void web_ui_serve_asset(const struct http_request *req, struct http_response *res, struct str name);

#endif
