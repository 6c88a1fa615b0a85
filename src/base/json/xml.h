/* Parses XML responses from AWS, Eureka and object stores into a tree, using expat.
 *
 * The tree is allocated in an arena and also points into the input, so both must outlive it. Memory
 * use is bounded by the size of the document and XML_DEPTH_MAX; expat rejects excessive entity
 * expansion. The functions may be called on any thread. */
#ifndef TOCSIN_BASE_JSON_XML_H
#define TOCSIN_BASE_JSON_XML_H

#include "base/arena.h"
#include "base/err.h"
#include "base/str.h"

#include <jansson.h>

#define XML_DEPTH_MAX 64

struct xml_node {
    /* The name without its namespace prefix, the untrimmed character data, and the content as it
     * appears in the document. */
    struct str name, text, inner;
    struct str enabled; /* The "enabled" attribute. No caller needs other attributes. */
    const struct xml_node *first, *next; /* The first child and the next sibling. */
};

/* Returns the root element, or NULL with ERR_INVALID. */
const struct xml_node *xml_parse(struct arena *arena, struct str text, struct err *err);

/* Returns the first child with this name, or NULL. node may be NULL. */
const struct xml_node *xml_child(const struct xml_node *node, const char *name);

/* Returns the text of the first child with this name, or an empty string. */
struct str xml_text(const struct xml_node *node, const char *name);

/* Converts an element to JSON. An element without children becomes its text, and any other becomes
 * an object in which children of the same name form an array. The caller owns the reference. */
json_t *xml_to_json(const struct xml_node *node);

#endif
