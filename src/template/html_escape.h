/* Escapes text for HTML. The function may be called on any thread. */
#ifndef TOCSIN_TEMPLATE_HTML_ESCAPE_H
#define TOCSIN_TEMPLATE_HTML_ESCAPE_H

#include "base/buf.h"

/* Implements the html function. It escapes like the HTML engine, except that + is unchanged. */
void html_escape(struct buf *out, struct str text);

#endif
