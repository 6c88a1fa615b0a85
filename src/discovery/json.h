/* Reading answers that are JSON, with jansson: absent members and those of another type are empty or 0, as Go's decoder leaves
 * them. Texts are borrowed from the document. */
#ifndef TOCSIN_DISCOVERY_JSON_H
#define TOCSIN_DISCOVERY_JSON_H

#include "base/arena.h"
#include "base/err.h"
#include "base/str.h"

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

json_t *js_parse(struct str text, struct err *err); /* one reference; NULL with its line */
/* JSON_ARRAY or JSON_OBJECT, or null. An answer of another shape, a proxy's error say, must not pass for a list without targets. */
MUST_CHECK bool js_expect(const json_t *value, json_type type, struct err *err);

struct str js_str(const json_t *object, const char *key);
struct str js_text(const json_t *value); /* of a string */
int64_t js_i64(const json_t *object, const char *key);
bool js_bool(const json_t *object, const char *key);
const json_t *js_at(const json_t *object, const char *path); /* "a.b.c"; NULL if it is not there */
struct str js_scalar(struct arena *a,
                     const json_t *value); /* "x", "80", "true"; empty for null, arrays, objects */
/* The same for what Go has decoded without a type, where numbers are floats: "1e+06". */
struct str js_any(struct arena *a, const json_t *value);
/* xml_to_json() shows a list of one as the one: whatever is no array counts as one element. */
size_t js_count(const json_t *list); /* 0 if it is not there */
const json_t *js_item(const json_t *list, size_t i);
const json_t *js_get(const json_t *object, struct str key);
/* The first element whose member `key` is this text; NULL if there is none. */
const json_t *js_find(const json_t *array, const char *key, struct str text);
const char *js_quote(struct arena *a,
                     struct str text); /* as a string of JSON, for bodies of requests */

/* ",a,b,": the texts of an array between separators, as tags are shown; empty if there are none. */
struct str js_tags(struct arena *a, const json_t *array, struct str separator);

#endif
