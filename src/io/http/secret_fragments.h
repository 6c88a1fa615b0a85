/* Finds parts of secrets in the text of a remote server, which can quote any part of a request with
 * any escaping. A fragment is eight consecutive letters and digits, ignoring the punctuation and
 * the URL, JSON and HTML escapes between them. The functions may be called on any thread. */
#ifndef TOCSIN_IO_HTTP_SECRET_FRAGMENTS_H
#define TOCSIN_IO_HTTP_SECRET_FRAGMENTS_H

#include "base/map.h"
#include "base/str.h"

/* Adds the fragments of a secret to a set, which the caller frees with map64_deinit(). */
void secret_fragments_add(struct map64 *fragments, struct str secret);

/* Sets hidden[i] for each byte i of the text that lies within a fragment of the set. hidden has
 * text.n elements, and the others are left unchanged. */
void secret_fragments_find(const struct map64 *fragments, struct str text, bool *hidden);

/* Overwrites those bytes of a text of n bytes with "x". */
void secret_fragments_mask(const struct map64 *fragments, char *text, size_t n);

/* Overwrites each word of the text that equals the secret, which may be shorter than a fragment. */
void secret_mask_words(struct str secret, char *text, size_t n);

#endif
