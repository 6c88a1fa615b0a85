/* XML as a tree, read with expat: what AWS, Eureka and object stores answer. Names are without namespace. Texts of elements are trimmed of
 * nothing; `inner` is the element's content as it stands in the document. Bounded by the document's size and XML_DEPTH_MAX;
 * expat refuses entities that explode. Pure; the tree lives in the arena and borrows from the text. */
#ifndef TOCSIN_BASE_JSON_XML_H
#define TOCSIN_BASE_JSON_XML_H

#include "base/arena.h"
#include "base/err.h"
#include "base/str.h"

#include <jansson.h>

#define XML_DEPTH_MAX 64

struct xml_node {
    struct str name, text, inner;
    struct str enabled; /* the attribute of that name: the only one that anybody asks for */
    const struct xml_node *first, *next; /* child, sibling */
};
/* The element at the top; NULL with err. */
const struct xml_node *xml_parse(struct arena *a, struct str text, struct err *err);
const struct xml_node *xml_child(const struct xml_node *n,
                                 const char *name); /* the first; NULL is fine for n, too */
struct str xml_text(const struct xml_node *n, const char *name); /* of the child; empty if absent */
/* The same as JSON: an element without children is its text, any other an object of its children, in which those of one name
 * are an array. One reference. */
json_t *xml_to_json(const struct xml_node *n);

#endif
