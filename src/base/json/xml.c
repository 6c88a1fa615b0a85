/* Builds an XML tree from expat's callbacks. A stack holds the open elements. Each collects its
 * character data in a buffer, which is copied to the arena at the end tag. */
#include "base/json/xml.h"

#include "base/buf.h"

#include <expat.h>

/* expat 2.9 in Debian 13 deprecates the position functions. Debian 12 lacks their replacements. */
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"

struct open_element { /* An element whose end tag has not been read yet. */
    struct xml_node *node;
    const struct xml_node **next; /* The link that will point to its next child. */
    size_t inner;                 /* Offset at which its content starts. */
    struct buf text;
};

struct reader {
    XML_Parser parser;
    struct arena *arena;
    struct str source;
    struct open_element open[XML_DEPTH_MAX];
    size_t depth;
    const struct xml_node *root;
    bool too_deep;
};

static struct str local_name(const char *name)
{
    struct str s = str_c(name);
    size_t colon = str_rfind_byte(s, ':');
    return colon == STR_NPOS ? s : str_from(s, colon + 1);
}

static void XMLCALL on_start(void *arg, const char *name, const char **attributes)
{
    struct reader *r = arg;
    if (r->depth == XML_DEPTH_MAX) {
        r->too_deep = true;
        XML_StopParser(r->parser, XML_FALSE);
        return;
    }

    struct xml_node *node = ARENA_NEW(r->arena, struct xml_node);
    node->name = arena_str(r->arena, local_name(name));
    for (size_t i = 0; attributes[i]; i += 2)
        if (str_eq(str_c(attributes[i]), STR("enabled")))
            node->enabled = arena_str(r->arena, str_c(attributes[i + 1]));

    if (r->depth) {
        struct open_element *parent = &r->open[r->depth - 1];
        *parent->next = node;
        parent->next = &node->next;
    } else {
        r->root = node;
    }

    size_t end =
        (size_t)XML_GetCurrentByteIndex(r->parser) + (size_t)XML_GetCurrentByteCount(r->parser);
    r->open[r->depth++] = (struct open_element){ .node = node, .next = &node->first, .inner = end };
}

static void XMLCALL on_end(void *arg, const char *name)
{
    struct reader *r = arg;
    struct open_element *element = &r->open[--r->depth];
    size_t end = (size_t)XML_GetCurrentByteIndex(r->parser);
    (void)name;

    element->node->text = arena_str(r->arena, buf_view(&element->text));
    if (end > element->inner && end <= r->source.n)
        element->node->inner = str_sub(r->source, element->inner, end - element->inner);
    buf_deinit(&element->text);
}

static void XMLCALL on_text(void *arg, const char *text, int n)
{
    struct reader *r = arg;
    if (r->depth)
        buf_append(&r->open[r->depth - 1].text, text, (size_t)n);
}

const struct xml_node *xml_parse(struct arena *arena, struct str text, struct err *err)
{
    struct reader r = { .parser = XML_ParserCreate(NULL), .arena = arena, .source = text };
    ASSERT(r.parser);
    XML_SetUserData(r.parser, &r);
    XML_SetElementHandler(r.parser, on_start, on_end);
    XML_SetCharacterDataHandler(r.parser, on_text);

    bool ok =
        text.n <= INT32_MAX && XML_Parse(r.parser, text.p, (int)text.n, XML_TRUE) == XML_STATUS_OK;
    if (!ok)
        err_set(err, ERR_INVALID, "XML: line %lu: %s",
                (unsigned long)XML_GetCurrentLineNumber(r.parser),
                r.too_deep ? "too deep" : XML_ErrorString(XML_GetErrorCode(r.parser)));

    while (r.depth)
        buf_deinit(&r.open[--r.depth].text);
    XML_ParserFree(r.parser);
    return ok ? r.root : NULL;
}

const struct xml_node *xml_child(const struct xml_node *node, const char *name)
{
    const struct xml_node *child = node ? node->first : NULL;
    while (child && !str_eq(child->name, str_c(name)))
        child = child->next;
    return child;
}

struct str xml_text(const struct xml_node *node, const char *name)
{
    const struct xml_node *child = xml_child(node, name);
    return child ? child->text : STR_EMPTY;
}

json_t *xml_to_json(const struct xml_node *node)
{
    if (!node->first)
        return json_stringn(node->text.p ? node->text.p : "", node->text.n);

    json_t *object = json_object();
    for (const struct xml_node *child = node->first; child; child = child->next) {
        json_t *value = xml_to_json(child),
               *existing = json_object_getn(object, child->name.p, child->name.n);
        if (!existing) {
            json_object_setn_new(object, child->name.p, child->name.n, value);
            continue;
        }

        /* The second child with the same name turns the member into an array. */
        if (!json_is_array(existing)) {
            json_t *list = json_array();
            json_array_append(list, existing);
            json_object_setn_new(object, child->name.p, child->name.n, list);
            existing = list;
        }
        json_array_append_new(existing, value);
    }
    return object;
}
