/* Helpers that read JSON API responses with jansson. As with Go's decoder, a missing member reads
 * as empty, zero or false, and so does a member of another type. The accessors accept NULL.
 * Returned strings are borrowed from the document unless the function takes an arena. The functions
 * keep no state. */
#ifndef TOCSIN_DISCOVERY_JSON_H
#define TOCSIN_DISCOVERY_JSON_H

#include "base/arena.h"
#include "base/err.h"
#include "base/str.h"

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

/* Parses text and returns a reference that the caller owns. Invalid UTF-8 is replaced. Returns NULL
 * with ERR_INVALID and the line number on a syntax error, or with ERR_LIMIT if the tree would need
 * more than 512 MiB. */
json_t *js_parse(struct str text, struct err *err);

/* Checks that value is null or has the given type, JSON_ARRAY or JSON_OBJECT. This prevents another
 * kind of response, such as a proxy error, from being read as an empty target list. */
MUST_CHECK bool js_expect(const json_t *value, json_type type, struct err *err);

/* Returns the string member `key` of an object. */
struct str js_str(const json_t *object, const char *key);

/* Returns the content of a string value. */
struct str js_text(const json_t *value);
int64_t js_i64(const json_t *object, const char *key);
bool js_bool(const json_t *object, const char *key);

/* Returns the value at a dotted path such as "a.b.c", or NULL if there is none. */
const json_t *js_at(const json_t *object, const char *path);

/* Formats a string, number or boolean as text. Returns an empty string for null, arrays and
 * objects. */
struct str js_scalar(struct arena *a, const json_t *value);

/* Like js_scalar(), but formats every number as a float ("1e+06"), as Go does for values decoded
 * without a type. */
struct str js_any(struct arena *a, const json_t *value);

/* Returns the length of a list, or 0 for NULL. A value that is not an array counts as one element,
 * because xml_to_json() represents a one-element list by that element. */
size_t js_count(const json_t *list);

/* Returns element i of a list as counted by js_count(). */
const json_t *js_item(const json_t *list, size_t i);

/* Returns the member `key`, or NULL if it is missing or key is empty. */
const json_t *js_get(const json_t *object, struct str key);

/* Returns the first element whose member `key` equals text, or NULL. */
const json_t *js_find(const json_t *array, const char *key, struct str text);

/* Returns text as a quoted JSON string, for use in a request body. */
const char *js_quote(struct arena *a, struct str text);

/* Joins the strings of an array, with the separator also at both ends (",a,b,"), as in tag labels.
 * An empty array gives an empty string. */
struct str js_tags(struct arena *a, const json_t *array, struct str separator);

#endif
