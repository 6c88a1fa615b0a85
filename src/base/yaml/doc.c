/* Builds a tree of shared, immutable nodes from libyaml's events.
 *
 * Each node is built once, and an alias is another pointer to the same node. Code that walks the
 * tree still visits that node once per alias, so every node records the size of its subtree with
 * all aliases expanded. Each alias is charged that size against a budget for the document, and
 * parsing fails when the budget is spent. A merge copies pairs and is charged for them too.
 *
 * The input is limited to YAML_BYTES_MAX bytes, YAML_NODES_MAX nodes and YAML_DEPTH_MAX levels,
 * which also bounds the recursion. The arena limit is proportional to the input size, and so is
 * libyaml's token queue. */
#include "base/yaml/doc.h"

#include "base/base64.h"
#include "base/buf.h"
#include "base/map.h"
#include "base/mem.h"

#include <yaml.h>

#define TAG_PREFIX STR("tag:yaml.org,2002:")
/* A node costs about 200 bytes and the shortest spelling of one is two bytes ("a,"). */
#define ARENA_BYTES_PER_BYTE 160
#define ARENA_BYTES_BASE     (1024 * 1024)

/* In double-quoted scalars, go-yaml accepts \' and rejects \/, while libyaml does the opposite.
 * Only libyaml knows which text is double-quoted. It therefore parses a copy in which this Unicode
 * noncharacter replaces the backslash of \' and follows the backslash of \/. Each scalar is then
 * restored according to its style. */
#define ESCAPE_MARK STR("\xEF\xB7\x90")

/* The number of nodes that aliases may add grows with the length of the text, up to a fixed limit.
 * The values are large enough for the files that Prometheus and Alertmanager load. */
#define ALIAS_NODES_BASE     1000
#define ALIAS_NODES_PER_BYTE 50
#define ALIAS_NODES_MAX      1250000

struct composed {
    struct yaml_node node; /* Must be first, so that a node pointer can be cast to this struct. */
    uint64_t size;         /* Nodes in the subtree, with aliases expanded. */
    bool open;             /* The node is incomplete, so an alias to it would form a cycle. */
};

/* A pair or element of an open collection. All nesting levels share one stack of items. */
struct item {
    const struct composed *key, *value;
    uint32_t group;
};

struct composer {
    struct arena *arena;
    yaml_parser_t parser;
    struct err *err;
    struct map anchors; /* Maps anchor names to struct composed. */
    struct item *items;
    size_t items_count, items_capacity;
    uint64_t nodes;
    uint64_t alias_budget; /* The number of nodes that aliases and merges may still add. */
    uint32_t next_group;
    unsigned depth;
    bool own_keys_win; /* A mapping's own keys take precedence over merged ones. */
    bool marked;       /* ESCAPE_MARKs were inserted into the input. */
};

static bool compose(struct composer *c, yaml_event_t *ev, struct composed **out);

/* Reports the error at which libyaml stopped. */
static bool fail_syntax(struct composer *c)
{
    const yaml_parser_t *parser = &c->parser;

    /* libyaml describes every error except a failed allocation. */
    return err_set_at(c->err, ERR_INVALID, (uint32_t)parser->problem_mark.line + 1,
                      (uint32_t)parser->problem_mark.column + 1, "%s",
                      parser->problem ? parser->problem : "out of memory");
}

static bool fail_limit(struct composer *c, const char *what)
{
    return err_set(c->err, ERR_LIMIT, "%s", what);
}

static bool next_event(struct composer *c, yaml_event_t *ev)
{
    return yaml_parser_parse(&c->parser, ev) ? true : fail_syntax(c);
}

/* Takes nodes from the alias budget. The budget also keeps subtree sizes from overflowing. */
static bool charge_alias(struct composer *c, uint64_t nodes)
{
    if (nodes > c->alias_budget)
        return fail_limit(c, "document contains excessive aliasing");
    c->alias_budget -= nodes;
    return true;
}

static const struct composed *composed_of(const struct yaml_node *node)
{
    return (const struct composed *)(const void *)node;
}

static struct composed *new_node(struct composer *c, const yaml_event_t *ev)
{
    if (++c->nodes > YAML_NODES_MAX) {
        (void)fail_limit(c, "document has too many nodes");
        return NULL;
    }

    struct composed *n = arena_try_alloc(c->arena, sizeof *n);
    if (!n) {
        (void)fail_limit(c, "document is too large");
        return NULL;
    }

    n->node.line = (uint32_t)ev->start_mark.line + 1;
    n->node.column = (uint32_t)ev->start_mark.column + 1;
    n->size = 1;
    return n;
}

/* Copies s into the arena and adds a NUL. */
static bool copy_text(struct composer *c, struct str s, struct str *out)
{
    char *p = arena_try_alloc(c->arena, s.n + 1);
    if (!p)
        return fail_limit(c, "document is too large");
    if (s.n)
        memcpy(p, s.p, s.n);
    *out = str_of(p, s.n);
    return true;
}

/* Copies a tag, abbreviating "tag:yaml.org,2002:str" to "!!str". */
static bool copy_tag(struct composer *c, const yaml_char_t *tag, struct str *out)
{
    struct str s = str_c((const char *)tag);
    if (!tag)
        return true;
    if (!str_starts(s, TAG_PREFIX))
        return copy_text(c, s, out);

    struct buf b = { 0 };
    buf_c(&b, "!!");
    buf_str(&b, str_from(s, TAG_PREFIX.n));
    bool ok = copy_text(c, buf_view(&b), out);
    buf_deinit(&b);
    return ok;
}

static bool remember_anchor(struct composer *c, const yaml_char_t *anchor, struct composed *n)
{
    struct str name;
    if (!anchor)
        return true;
    if (!copy_text(c, str_c((const char *)anchor), &name))
        return false;
    (void)map_put(&c->anchors, name, n);
    return true;
}

/* Builds the node that starts at the next event. Sets *out to NULL at the end of a sequence. */
static bool compose_next(struct composer *c, struct composed **out)
{
    yaml_event_t ev;
    *out = NULL;
    if (!next_event(c, &ev))
        return false;
    bool ok = ev.type == YAML_SEQUENCE_END_EVENT || compose(c, &ev, out);
    yaml_event_delete(&ev);
    return ok;
}

static bool compose_alias(struct composer *c, const yaml_event_t *ev, struct composed **out)
{
    struct str name = str_c((const char *)ev->data.alias.anchor);
    struct composed *n = map_get(&c->anchors, name);
    uint32_t line = (uint32_t)ev->start_mark.line + 1;
    if (!n)
        return err_set_at(c->err, ERR_INVALID, line, 0, "unknown anchor '%.*s' referenced",
                          STR_ARG(name));

    if (n->open)
        return err_set_at(c->err, ERR_INVALID, line, 0, "anchor '%.*s' value contains itself",
                          STR_ARG(name));
    *out = n;
    return charge_alias(c, n->size);
}

static bool decode_binary(struct composer *c, struct yaml_node *n)
{
    struct buf b = { 0 };
    bool ok = base64_decode(n->text, BASE64_STD, &b)
                  ? copy_text(c, buf_view(&b), &n->text)
                  : err_set_at(c->err, ERR_INVALID, n->line, n->column,
                               "!!binary value contains invalid base64 data");
    buf_deinit(&b);
    return ok;
}

/* Applies an explicit tag. A core schema tag must agree with the type of the text. */
static bool apply_tag(struct composer *c, struct yaml_node *n)
{
    static const struct {
        struct str tag;
        enum yaml_kind kind;
    } core[] = {
        { STR_INIT("!!bool"), YAML_BOOL },           { STR_INIT("!!int"), YAML_INT },
        { STR_INIT("!!float"), YAML_FLOAT },         { STR_INIT("!!null"), YAML_NULL },
        { STR_INIT("!!timestamp"), YAML_TIMESTAMP },
    };

    n->kind = YAML_STRING;
    if (str_eq(n->tag, STR("!!binary")))
        return decode_binary(c, n);
    for (size_t i = 0; i < ARRAY_LEN(core); i++) {
        if (!str_eq(core[i].tag, n->tag))
            continue;
        yaml_resolve(n->text, n);
        if (n->kind == core[i].kind)
            return true;
        if (core[i].kind == YAML_FLOAT && n->kind == YAML_INT) {
            n->kind = YAML_FLOAT;
            return true;
        }
        return err_set_at(c->err, ERR_INVALID, n->line, n->column,
                          "cannot decode %s `%.*s` as a %.*s", yaml_kind_name(n->kind),
                          STR_ARG(n->text), STR_ARG(n->tag));
    }
    return true; /* !!str and unknown tags yield a string. */
}

/* Copies text to out with ESCAPE_MARKs inserted. Returns false if none are needed or the text
 * already contains that character. */
static bool mark_escapes(struct str text, struct buf *out)
{
    if (!(str_contains(text, STR("\\'")) || str_contains(text, STR("\\/"))) ||
        str_contains(text, ESCAPE_MARK))
        return false;

    for (size_t i = 0; i < text.n; i++) {
        struct str two = str_sub(text, i, 2);
        bool escaped_backslash = str_eq(two, STR("\\\\"));
        buf_str(out,
                str_eq(two, STR("\\'")) ? ESCAPE_MARK : str_sub(two, 0, escaped_backslash ? 2 : 1));
        if (str_eq(two, STR("\\/")))
            buf_str(out, ESCAPE_MARK);
        i += escaped_backslash;
    }
    return true;
}

/* Removes the ESCAPE_MARKs from a scalar in place, which is possible because it only shrinks. */
static struct str unmark_escapes(const yaml_event_t *ev)
{
    char *p = (char *)ev->data.scalar.value;
    struct str text = str_of(p, ev->data.scalar.length);
    size_t n = 0;
    for (size_t i = 0; i < text.n; i++) {
        bool mark = str_starts(str_from(text, i), ESCAPE_MARK);
        if (!mark)
            p[n++] = p[i];
        else if (ev->data.scalar.style != YAML_DOUBLE_QUOTED_SCALAR_STYLE &&
                 !str_starts(str_from(text, i + ESCAPE_MARK.n), STR("/")))
            p[n++] = '\\';
        i += mark ? ESCAPE_MARK.n - 1 : 0;
    }
    return str_of(p, n);
}

static bool compose_scalar(struct composer *c, const yaml_event_t *ev, struct composed **out)
{
    struct composed *n = new_node(c, ev);
    if (!n)
        return false;

    struct str text = c->marked
                          ? unmark_escapes(ev)
                          : str_of((const char *)ev->data.scalar.value, ev->data.scalar.length);
    if (!copy_text(c, text, &n->node.text) || !remember_anchor(c, ev->data.scalar.anchor, n))
        return false;
    n->node.quoted = ev->data.scalar.style != YAML_PLAIN_SCALAR_STYLE;
    *out = n;

    if (ev->data.scalar.tag)
        return copy_tag(c, ev->data.scalar.tag, &n->node.tag) && apply_tag(c, &n->node);
    if (ev->data.scalar.plain_implicit)
        yaml_resolve(n->node.text, &n->node);
    else
        n->node.kind = YAML_STRING;
    return true;
}

static void push_item(struct composer *c, const struct composed *key, const struct composed *value,
                      uint32_t group)
{
    MEM_RESERVE(c->items, c->items_capacity, c->items_count + 1);
    c->items[c->items_count++] = (struct item){ key, value, group };
}

static bool compose_sequence(struct composer *c, const yaml_event_t *start, struct composed **out)
{
    struct composed *n = new_node(c, start);
    if (!n || !remember_anchor(c, start->data.sequence_start.anchor, n) ||
        !copy_tag(c, start->data.sequence_start.tag, &n->node.tag))
        return false;
    n->node.kind = YAML_SEQUENCE;
    n->node.flow = start->data.sequence_start.style == YAML_FLOW_SEQUENCE_STYLE;
    n->open = true;

    size_t base = c->items_count;
    for (;;) {
        struct composed *child;
        if (!compose_next(c, &child))
            return false;
        if (!child)
            break;
        push_item(c, NULL, child, 0);
        n->size += child->size;
    }

    n->open = false;
    n->node.n = c->items_count - base;
    const struct yaml_node **items = arena_try_alloc_array(c->arena, n->node.n, sizeof *items);
    if (!items)
        return fail_limit(c, "document is too large");
    for (size_t i = 0; i < n->node.n; i++)
        items[i] = &c->items[base + i].value->node;
    n->node.items = items;
    c->items_count = base;
    *out = n;
    return true;
}

static bool is_merge_key(const struct yaml_node *key, bool plain)
{
    return key->kind == YAML_STRING && str_eq(key->text, STR("<<")) &&
           ((plain && key->tag.n == 0) || str_eq(key->tag, STR("!!merge")));
}

/* Inserts the pairs of `from` in the position of the merge key. Nested merges keep separate groups.
 */
static bool merge_mapping(struct composer *c, struct composed *n, const struct yaml_node *from)
{
    uint32_t base = c->next_group, highest = 0;
    for (size_t i = 0; i < from->n; i++) {
        const struct yaml_pair *pair = &from->pairs[i];
        highest = pair->group > highest ? pair->group : highest;
        push_item(c, composed_of(pair->key), composed_of(pair->value), base + pair->group);
    }
    c->next_group = base + highest + 1;
    n->size += composed_of(from)->size;
    return charge_alias(c, from->n);
}

static bool merge(struct composer *c, struct composed *n, const struct yaml_node *value)
{
    if (value->kind == YAML_MAPPING)
        return merge_mapping(c, n, value);

    bool ok = value->kind == YAML_SEQUENCE;
    for (size_t i = 0; ok && i < value->n; i++)
        ok = value->items[i]->kind == YAML_MAPPING;
    if (!ok)
        return err_set_at(c->err, ERR_INVALID, value->line, value->column,
                          "map merge requires map or sequence of maps as the value");

    /* Merge in reverse order, because earlier mappings take precedence. */
    for (size_t i = value->n; ok && i-- > 0;)
        ok = merge_mapping(c, n, value->items[i]);
    return ok;
}

/* Removes each merged item from `base` on whose key is also set by the mapping itself or by a later
 * item. */
static void drop_overridden(struct composer *c, size_t base)
{
    struct map winners = { 0 };
    size_t kept = base;
    for (size_t i = base; i < c->items_count; i++) {
        const struct item *before = map_get(&winners, c->items[i].key->node.text);
        if (!before || before->group != 0)
            map_put(&winners, c->items[i].key->node.text, &c->items[i]);
    }

    for (size_t i = base; i < c->items_count; i++)
        if (c->items[i].group == 0 || map_get(&winners, c->items[i].key->node.text) == &c->items[i])
            c->items[kept++] = c->items[i];
    c->items_count = kept;
    map_deinit(&winners);
}

/* Pushes the next pair onto the item stack, or sets *end at the end of the mapping. */
static bool compose_pair(struct composer *c, struct composed *n, bool *end)
{
    yaml_event_t ev;
    struct composed *key = NULL, *value = NULL;
    if (!next_event(c, &ev))
        return false;

    *end = ev.type == YAML_MAPPING_END_EVENT;
    bool plain = ev.type == YAML_SCALAR_EVENT && ev.data.scalar.plain_implicit;
    bool ok = *end || compose(c, &ev, &key);
    yaml_event_delete(&ev);
    if (!ok || *end)
        return ok;

    if (!compose_next(c, &value))
        return false;
    if (is_merge_key(&key->node, plain))
        return merge(c, n, &value->node);
    push_item(c, key, value, 0);
    n->size += key->size + value->size;
    return true;
}

static bool compose_mapping(struct composer *c, const yaml_event_t *start, struct composed **out)
{
    struct composed *n = new_node(c, start);
    if (!n || !remember_anchor(c, start->data.mapping_start.anchor, n) ||
        !copy_tag(c, start->data.mapping_start.tag, &n->node.tag))
        return false;
    n->node.kind = YAML_MAPPING;
    n->node.flow = start->data.mapping_start.style == YAML_FLOW_MAPPING_STYLE;
    n->open = true;

    size_t base = c->items_count;
    uint32_t outer_group = c->next_group;
    c->next_group = 1;
    for (bool end = false; !end;)
        if (!compose_pair(c, n, &end))
            return false;
    if (c->own_keys_win && c->next_group > 1)
        drop_overridden(c, base);
    c->next_group = outer_group;

    n->open = false;
    n->node.n = c->items_count - base;
    struct yaml_pair *pairs = arena_try_alloc_array(c->arena, n->node.n, sizeof *pairs);
    if (!pairs)
        return fail_limit(c, "document is too large");
    for (size_t i = 0; i < n->node.n; i++) {
        const struct item *it = &c->items[base + i];
        pairs[i] = (struct yaml_pair){ &it->key->node, &it->value->node, it->group };
    }
    n->node.pairs = pairs;
    c->items_count = base;
    *out = n;
    return true;
}

/* Builds the node that starts with the event ev. The caller deletes the event. */
static bool compose(struct composer *c, yaml_event_t *ev, struct composed **out)
{
    if (ev->type == YAML_ALIAS_EVENT)
        return compose_alias(c, ev, out);
    if (ev->type == YAML_SCALAR_EVENT)
        return compose_scalar(c, ev, out);

    ASSERT(ev->type == YAML_SEQUENCE_START_EVENT || ev->type == YAML_MAPPING_START_EVENT);
    if (c->depth >= YAML_DEPTH_MAX)
        return err_set_at(c->err, ERR_LIMIT, (uint32_t)ev->start_mark.line + 1, 0,
                          "exceeded max depth of %d", YAML_DEPTH_MAX);

    c->depth++;
    bool ok = ev->type == YAML_SEQUENCE_START_EVENT ? compose_sequence(c, ev, out)
                                                    : compose_mapping(c, ev, out);
    c->depth--;
    return ok;
}

/* Rejects a %YAML directive other than 1.1, as go-yaml does. libyaml would accept 1.2. */
static bool check_version(struct composer *c, const yaml_event_t *start)
{
    const yaml_version_directive_t *v = start->data.document_start.version_directive;
    if (!v || (v->major == 1 && v->minor == 1))
        return true;
    return err_set_at(c->err, ERR_INVALID, (uint32_t)start->start_mark.line + 1, 0,
                      "expected %%YAML 1.1");
}

/* Reads the stream start, the document start, the root node and the document end. */
static bool compose_document(struct composer *c, const struct yaml_node **root)
{
    yaml_event_t ev;
    struct composed *n;
    if (!next_event(c, &ev))
        return false;
    yaml_event_delete(&ev);

    if (!next_event(c, &ev))
        return false;
    bool empty = ev.type == YAML_STREAM_END_EVENT, ok = empty || check_version(c, &ev);
    yaml_event_delete(&ev);
    if (!ok || empty)
        return ok;

    if (!compose_next(c, &n) || !next_event(c, &ev))
        return false;
    ASSERT(ev.type == YAML_DOCUMENT_END_EVENT);
    yaml_event_delete(&ev);
    *root = &n->node;
    return true;
}

/* Returns true if any input follows the document, whether or not it is well formed. */
static bool has_more_input(yaml_parser_t *p)
{
    yaml_event_t ev;
    if (!yaml_parser_parse(p, &ev))
        return true;
    bool ended = ev.type == YAML_STREAM_END_EVENT || ev.type == YAML_NO_EVENT;
    yaml_event_delete(&ev);
    return !ended;
}

static bool parse(struct yaml_doc *doc, struct str text, bool own_keys_win, struct err *err)
{
    doc->root = NULL;
    doc->has_more_documents = false;
    arena_init(&doc->arena,
               ARENA_BYTES_BASE + ARENA_BYTES_PER_BYTE * (text.n < YAML_BYTES_MAX ? text.n : 0));
    if (text.n > YAML_BYTES_MAX)
        return err_set(err, ERR_LIMIT, "document is larger than %d bytes", YAML_BYTES_MAX);

    struct composer c = {
        .arena = &doc->arena, .err = err, .next_group = 1, .own_keys_win = own_keys_win
    };
    c.alias_budget = ALIAS_NODES_BASE + (uint64_t)text.n * ALIAS_NODES_PER_BYTE;
    if (c.alias_budget > ALIAS_NODES_MAX)
        c.alias_budget = ALIAS_NODES_MAX;

    if (!yaml_parser_initialize(&c.parser))
        return err_set(err, ERR_LIMIT, "out of memory");
    struct buf marked = { 0 };
    c.marked = mark_escapes(text, &marked);
    if (c.marked)
        text = buf_view(&marked);
    yaml_parser_set_input_string(&c.parser, (const unsigned char *)(text.p ? text.p : ""), text.n);

    const struct yaml_node *root = NULL;
    bool ok = compose_document(&c, &root);
    doc->has_more_documents = ok && has_more_input(&c.parser);

    yaml_parser_delete(&c.parser);
    buf_deinit(&marked);
    map_deinit(&c.anchors);
    mem_free(c.items);

    if (ok)
        doc->root = root;
    return ok;
}

static bool add_position(struct err *err)
{
    if (err->line)
        return err_wrap(err, "line %u: invalid YAML", err->line);
    return err_wrap(err, "invalid YAML");
}

bool yaml_parse(struct yaml_doc *doc, struct str text, struct err *err)
{
    return parse(doc, text, false, err) || add_position(err);
}

bool yaml_parse_v3(struct yaml_doc *doc, struct str text, struct err *err)
{
    return parse(doc, text, true, err) || add_position(err);
}

void yaml_doc_deinit(struct yaml_doc *doc)
{
    arena_deinit(&doc->arena);
    doc->root = NULL;
}

const struct yaml_node *yaml_get(const struct yaml_node *map, struct str key)
{
    if (!map || map->kind != YAML_MAPPING)
        return NULL;
    for (size_t i = map->n; i-- > 0;) {
        const struct yaml_node *k = map->pairs[i].key;
        bool scalar = k->kind != YAML_SEQUENCE && k->kind != YAML_MAPPING;
        if (scalar && str_eq(k->text, key))
            return map->pairs[i].value;
    }
    return NULL;
}

const char *yaml_kind_name(enum yaml_kind kind)
{
    static const char *const names[] = {
        [YAML_NULL] = "!!null",    [YAML_BOOL] = "!!bool",   [YAML_INT] = "!!int",
        [YAML_FLOAT] = "!!float",  [YAML_STRING] = "!!str",  [YAML_TIMESTAMP] = "!!timestamp",
        [YAML_SEQUENCE] = "!!seq", [YAML_MAPPING] = "!!map",
    };
    return names[kind];
}
