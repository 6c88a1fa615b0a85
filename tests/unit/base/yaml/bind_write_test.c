/* Implements the scenario steps that parse YAML into a tree, or decode it with a table that has
 * every kind of field and write it back. In the steps, "%ff" stands for a byte. */
#include "lib/scenario.h"

#include "base/yaml/bind.h"

/* ---- The table ---- */

struct part {
    struct str name;
    uint32_t line;
    bool null;
    int64_t number;
    struct str_map map;
};
struct keyed {
    struct str key;
    struct part part;
};
struct all {
    bool flag, on;
    enum tristate maybe;
    int64_t count, wait_ns, length;
    uint64_t size;
    double ratio;
    int color, side;
    struct str text, secret, word, hidden, old;
    struct str_list list, secrets;
    struct str_map map, fresh_map;
    struct str_lists lists, secret_lists;
    const struct yaml_node *tree, *typed;
    struct part object, fresh, *pointer, *parts, *lenient;
    struct keyed *keyed;
    struct str *words;
    size_t parts_count, keyed_count, words_count;
    struct all *again;
};

static void release(void *what)
{
    scenario_print("releases %s", (const char *)what);
}

/* A custom scalar parser that stores the text. A word that starts with "held" registers a
 * cleanup, "placed" fails with its own line and column, and "bad" fails without a position. */
static bool parse_word(struct binding *b, struct str text, void *out, struct err *err)
{
    *(struct str *)out = text;
    if (str_starts(text, STR("held")))
        bind_cleanup_add(b, release, discard_const(text.p));
    if (str_eq(text, STR("placed")))
        return err_set_at(err, ERR_INVALID, 77, 7, "a word that knows its place");
    return !str_eq(text, STR("bad")) || err_set(err, ERR_INVALID, "a bad word");
}

/* A custom node parser that adds the number of items to *out and fails if there are none. For a
 * string, it reports the error without a node. */
static enum bind_result parse_length(struct binding *b, const struct yaml_node *node, void *out)
{
    *(int64_t *)out += (int64_t)node->n;
    return node->n ? BIND_OK : bind_fail(b, node->kind == YAML_STRING ? NULL : node, "no length");
}

static void emit_length(struct yaml_emitter *e, const void *value)
{
    yaml_emit_i64(e, *(const int64_t *)value);
}

static bool length_is_zero(const void *value)
{
    return *(const int64_t *)value == 0;
}

static const struct bind_scalar word = { .size = sizeof(struct str), .parse = parse_word };
static const struct bind_scalar length = { .size = sizeof(int64_t),
                                           .parse_node = parse_length,
                                           .emit = emit_length,
                                           .is_zero = length_is_zero };

/* A validation callback that prints each call and rejects the number 13. */
static bool check_part(struct binding *b, void *object, struct err *err)
{
    const struct part *p = object;
    (void)b;
    scenario_print("checks %.*s of line %u", STR_ARG(p->name), p->line);
    return p->number != 13 || err_set(err, ERR_INVALID, "13");
}

/* Reads the short form, a string with the name, and marks it with the value -1. */
static enum bind_result parse_name(struct binding *b, const struct yaml_node *node, void *object,
                                   bool *taken)
{
    struct part *p = object;
    if (node->kind == YAML_BOOL)
        return bind_type_error(b, node, "a name");
    *taken = node->kind == YAML_STRING;
    p->number = *taken ? -1 : p->number;
    return *taken ? bind_read_str(b, node, &p->name) : BIND_OK;
}

/* Writes the short form of a part that was null or was read from the short form (number -1).
 * Returns false for other parts. */
static bool emit_name(struct yaml_emitter *e, const void *object)
{
    const struct part *p = object;
    if (p->null || p->number == -1)
        yaml_emit_str(e, p->null ? STR("was null") : p->name);
    return p->null || p->number == -1;
}

static const struct bind part_fields[] = {
    BIND_STR(struct part, name, "name", "", .required = "no name"),
    BIND_I64(struct part, number, "number", ""),
    BIND_STR_MAP(struct part, map, "map", ""),
};
static const struct bind_type part =
    BIND_TYPE(struct part, part_fields, .check = check_part, .parse_short = parse_name,
              .emit_short = emit_name, .line_offset = offsetof(struct part, line),
              .null_offset = offsetof(struct part, null));

static void init_part(void *object)
{
    ((struct part *)object)->number = 1;
}

static const struct bind lenient_fields[] = {
    BIND_SCALAR(struct part, name, "name", "", &word, .fallback = "null"),
    BIND_I64(struct part, number, "number", ""),
};
static const struct bind_type lenient =
    BIND_TYPE(struct part, lenient_fields, .init = init_part, .null_defaults = true);

static const struct bind_type plain_part = BIND_TYPE(struct part, part_fields);
static const struct bind keyed_fields[] = { BIND_INLINE(struct keyed, part, &plain_part) };
static const struct bind_type keyed = BIND_TYPE(struct keyed, keyed_fields);

static const char *const colors[] = { "", "red", "green", NULL }, *const sides[] = { "left",
                                                                                     "right",
                                                                                     NULL };
static const struct bind_type all;

#define ROWS(...)                                                                                  \
    BIND_BOOL(struct all, flag, "flag", "", __VA_ARGS__),                                          \
        BIND_TRISTATE(struct all, maybe, "maybe", "", __VA_ARGS__),                                \
        BIND_I64(struct all, count, "count", "", __VA_ARGS__),                                     \
        BIND_U64(struct all, size, "size", "", __VA_ARGS__),                                       \
        BIND_F64(struct all, ratio, "ratio", "", __VA_ARGS__),                                     \
        BIND_GO_NS(struct all, wait_ns, "wait", "", __VA_ARGS__),                                  \
        BIND_ENUM(struct all, side, "side", "", sides, "no side: ", __VA_ARGS__),                  \
        BIND_STR(struct all, text, "text", "", __VA_ARGS__),                                       \
        BIND_SECRET(struct all, secret, "secret", "", __VA_ARGS__),                                \
        BIND_SCALAR(struct all, word, "word", "", &word, __VA_ARGS__),                             \
        BIND_SCALAR(struct all, hidden, "hidden", "", &word, .secret = true, __VA_ARGS__),         \
        BIND_SCALAR(struct all, length, "length", "", &length, __VA_ARGS__),                       \
        BIND_SCALARS(struct all, words, "words", "", &word, __VA_ARGS__),                          \
        BIND_STRS(struct all, list, "list", "", __VA_ARGS__),                                      \
        BIND_STR_MAP(struct all, map, "map", "", __VA_ARGS__),                                     \
        BIND_STR_LISTS(struct all, lists, "lists", "", __VA_ARGS__),                               \
        BIND_TREE(struct all, tree, "tree", "", __VA_ARGS__),                                      \
        BIND_TREE(struct all, typed, "typed", "", .is_mapping = true, __VA_ARGS__),                \
        BIND_POINTER(struct all, pointer, "pointer", "", &part, __VA_ARGS__),                      \
        BIND_LIST(struct all, parts, "parts", "", &part, __VA_ARGS__),                             \
        BIND_MAP(struct all, keyed, "keyed", "", &keyed, __VA_ARGS__)

static const struct bind all_fields[] = {
    ROWS(.always = false),
    BIND_ENUM(struct all, color, "color", "", colors, "no colour: "),
    BIND_STR(struct all, old, "old", "", .never = true, .inactive = "idle"),
    BIND_STRS(struct all, secrets, "secrets", "", .secret = true, .flow = true),
    BIND_STR_MAP(struct all, fresh_map, "fresh_map", "", .replaces = true),
    BIND_STR_LISTS(struct all, secret_lists, "secret_lists", "", .secret = true),
    BIND_OBJECT(struct all, object, "object", "", &part),
    BIND_OBJECT(struct all, fresh, "fresh", "", &part, .replaces = true),
    BIND_POINTER(struct all, lenient, "lenient", "", &lenient),
    BIND_POINTER(struct all, again, "again", "", &all),
    BIND_BOOL(struct all, on, "a_key_of_forty_eight_letters_which_is_the_limit_", ""),
};
static const struct bind shown_fields[] = { ROWS(.always = true) };
static const struct bind_type all = BIND_TYPE(struct all, all_fields);
static const struct bind_type shown = BIND_TYPE(struct all, shown_fields);

/* ---- Steps ---- */

/* Returns word i of the step, or the body if there is no such word, with %XX escapes decoded. */
static struct str text_of(size_t i)
{
    struct buf b = { 0 };
    struct str text = scenario_word(i).n ? scenario_word(i) : scenario_more();
    for (size_t at = 0; at < text.n; at++) {
        bool escaped = text.p[at] == '%' && ascii_is_xdigit(text.p[at + 1]);
        buf_byte(&b, (char)(escaped ? ascii_xdigit_value(text.p[at + 1]) << 4 |
                                          ascii_xdigit_value(text.p[at + 2])
                                    : text.p[at]));
        at += escaped ? 2 : 0;
    }
    return arena_str_take(scenario_arena(), &b);
}

/* Parses the text, or prints the error. *doc is first filled with garbage to check that the
 * parser initializes it. */
static bool parse(struct yaml_doc *doc, struct str text)
{
    struct err err = { 0 };
    memset(doc, 1, sizeof *doc);
    if ((scenario_has("v3") ? yaml_parse_v3 : yaml_parse)(doc, text, &err))
        return true;
    scenario_print("%u:%u: %s", err.line, err.column, err.text);
    assert_true(!doc->root);
    return false;
}

/* Prints `object` as YAML. If `type` is NULL, `object` is a struct yaml_node. */
static void print_emitted(const struct bind_type *type, const void *object)
{
    struct buf out = { 0 };
    struct yaml_emitter *e = yaml_emitter_new(&out);
    if (type)
        bind_emit(e, type, object);
    else
        yaml_emit_tree(e, object);
    yaml_emit_finish(e);
    yaml_emitter_free(e);
    scenario_print("%.*s", (int)out.n - 1, out.p);
    buf_deinit(&out);
}

/* bind TEXT... [--always | --lenient] [--ignoring]: decodes each text with the same binding. */
static void bind(void)
{
    const struct bind_type *type = scenario_has("always")    ? &shown
                                   : scenario_has("lenient") ? &lenient
                                                             : &all;
    struct binding b = { .arena = scenario_arena(), .ignores_unknown = scenario_has("ignoring") };
    for (size_t i = 1; i == 1 || scenario_word(i).n; i++) {
        struct yaml_doc doc;
        struct notices notices;
        struct err err = { 0 };
        void *object = arena_alloc(b.arena, type->size);
        notices_init(b.notices = &notices);
        assert_true(parse(&doc, text_of(i)));
        if (bind_document(&b, type, doc.root, object, &err))
            print_emitted(type, object);
        else
            scenario_print("%s", err.text);
        for (size_t k = 0; k < notices.n; k++)
            scenario_print("notice of line %u: %s", notices.v[k].line, notices.v[k].text.p);
        bind_cleanups_run(b.cleanups);
        b.cleanups = NULL;
        notices_deinit(&notices);
        yaml_doc_deinit(&doc);
    }
}

/* Appends the tree on one line. Scalars other than strings are preceded by their kind, and a
 * merged key is followed by "of N", its merge group. --places adds the position and style. */
static void write_node(struct buf *b, const struct yaml_node *n)
{
    bool map = n->kind == YAML_MAPPING;
    if (n->tag.n)
        buf_printf(b, "<%s>", n->tag.p);
    if (scenario_has("places"))
        buf_printf(b, "%u:%u%s ", n->line, n->column,
                   n->flow     ? " flow"
                   : n->quoted ? " quoted"
                               : "");
    if (!map && n->kind != YAML_SEQUENCE) {
        buf_printf(b, "%s%s%s", n->kind == YAML_STRING ? "" : yaml_kind_name(n->kind),
                   n->kind == YAML_STRING ? "" : " ", n->text.p);
        return;
    }
    buf_byte(b, map ? '{' : '[');
    for (size_t i = 0; i < n->n; i++) {
        buf_c(b, i ? ", " : "");
        write_node(b, map ? n->pairs[i].key : n->items[i]);
        if (map) {
            buf_printf(b, n->pairs[i].group ? " of %u: " : ": ", n->pairs[i].group);
            write_node(b, n->pairs[i].value);
        }
    }
    buf_byte(b, map ? '}' : ']');
}

/* tree TEXT... [--v3] [--places] [--emit]: parses each text and prints its tree. --v3 uses
 * yaml_parse_v3(), --places adds positions, and --emit prints the tree as YAML. */
static void tree(void)
{
    for (size_t i = 1; i == 1 || scenario_word(i).n; i++) {
        struct yaml_doc doc;
        struct buf b = { 0 };
        if (parse(&doc, text_of(i)) && scenario_has("emit")) {
            print_emitted(/*type=*/NULL, doc.root);
        } else if (doc.root) {
            write_node(&b, doc.root);
            scenario_print("%s%s", arena_str_take(scenario_arena(), &b).p,
                           doc.has_more_documents ? ", and more" : "");
        }
        yaml_doc_deinit(&doc);
        assert_null(doc.root);
    }
}

static void note_row(void *arg, struct str path, const struct bind_type *owner,
                     const struct bind *field)
{
    assert_true(str_ends(path, str_c(field->key)));
    assert_true(field >= owner->fields && field < owner->fields + owner->fields_count);
    buf_printf(arg, "%.*s, ", STR_ARG(path));
}

/* walk: prints the path of every field that bind_walk() visits in the table `all`. */
static void walk(void)
{
    struct buf b = { 0 };
    bind_walk(&all, note_row, &b);
    scenario_print("%send", arena_str_take(scenario_arena(), &b).p);
}

static void nothing(void)
{
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "bind", bind }, { "tree", tree }, { "walk", walk }, { 0 }
    };
    static const char *const paths[] = { "tests/unit/base/yaml/trees.scn",
                                         "tests/unit/base/yaml/tables.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ nothing, nothing, commands }, paths);
}
