/* Extracts what a reader sees of an HTML page. Tests use it to compare pages whose content must
 * match upstream's although the markup differs. */
#ifndef TOCSIN_TESTS_LIB_PAGE_H
#define TOCSIN_TESTS_LIB_PAGE_H

#include "base/buf.h"
#include "base/str.h"

/* Appends three lines to out: the title, the visible text with each run of whitespace reduced to
 * one space, and the link targets in order. */
void page_visible_text(struct str html, struct buf *out);

#endif
