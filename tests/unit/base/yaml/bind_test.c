/* Tests decoding YAML into structs with descriptor tables. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/yaml/bind.h"

#include <string.h>

struct item {
    struct str name;
    uint32_t line;
    bool null;
    int64_t n;
};
struct keyed {
    struct str key;
    struct str_list values;
};
struct small {
    struct str text;
};
struct thing {
    bool flag;
    enum tristate maybe;
    int64_t count;
    uint64_t size;
    double ratio;
    struct str text, secret;
    int64_t wait_ns;
    int color;
    struct str_list list;
    struct str_map map;
    struct str_lists lists;
    const struct yaml_node *tree;
    struct item object;
    struct item *pointer;
    struct small inlined;
    struct item *items;
    size_t items_count;
    struct keyed *keyed;
    size_t keyed_count;
};

static const char *const colors[] = { "", "red", "green", NULL };
static bool item_check(struct binding *b, void *object, struct err *err)
{
    (void)b;
    const struct item *it = object;
    return it->n != 13 || err_set(err, ERR_INVALID, "13 brings bad luck");
}
static const struct bind item_fields[] = {
    BIND_STR(struct item, name, "name", "Name.", .required = "missing name"),
    BIND_I64(struct item, n, "n", "Number.", .fallback = "7"),
};
static const struct bind_type item_bind = BIND_TYPE(struct item, item_fields, .check = item_check,
                                                    .line_offset = offsetof(struct item, line),
                                                    .null_offset = offsetof(struct item, null));
static const struct bind keyed_fields[] = {
    BIND_STRS(struct keyed, values, "values", "Values."),
};
static const struct bind_type keyed_bind = BIND_TYPE(struct keyed, keyed_fields);
static const struct bind small_fields[] = {
    BIND_STR(struct small, text, "inner", "Text."),
};
static const struct bind_type small_bind = BIND_TYPE(struct small, small_fields);
static const struct bind thing_fields[] = {
    BIND_BOOL(struct thing, flag, "flag", "Flag.", .fallback = "true", .always = true),
    BIND_TRISTATE(struct thing, maybe, "maybe", "Perhaps."),
    BIND_I64(struct thing, count, "count", "Count."),
    BIND_U64(struct thing, size, "size", "Size."),
    BIND_F64(struct thing, ratio, "ratio", "Ratio."),
    BIND_STR(struct thing, text, "text", "Text.", .fallback = "hello"),
    BIND_SECRET(struct thing, secret, "secret", "Secret."),
    BIND_GO_NS(struct thing, wait_ns, "wait", "Wait."),
    BIND_ENUM(struct thing, color, "color", "Colour.", colors, "unknown colour: "),
    BIND_STRS(struct thing, list, "list", "List.", .flow = true),
    BIND_STR_MAP(struct thing, map, "map", "Map."),
    BIND_STR_LISTS(struct thing, lists, "lists", "Lists."),
    BIND_TREE(struct thing, tree, "tree", "Tree."),
    BIND_OBJECT(struct thing, object, "object", "Object.", &item_bind),
    BIND_POINTER(struct thing, pointer, "pointer", "Pointer.", &item_bind),
    BIND_INLINE(struct thing, inlined, &small_bind),
    BIND_LIST(struct thing, items, "items", "Items.", &item_bind),
    BIND_MAP(struct thing, keyed, "keyed", "Keyed.", &keyed_bind, .inactive = "nobody reads it"),
};
static const struct bind_type thing_bind = BIND_TYPE(struct thing, thing_fields);

struct fixture {
    struct arena arena;
    struct yaml_doc doc;
    struct notices notices;
    struct thing thing;
    struct err err;
};

/* Initializes the fixture and decodes the YAML text into f->thing. On failure, sets f->err. */
static bool bind(struct fixture *f, const char *text)
{
    *f = (struct fixture){ 0 };
    arena_init(&f->arena, 1 << 20);
    notices_init(&f->notices);
    if (!yaml_parse(&f->doc, str_c(text), &f->err))
        return false;
    struct binding b = { .arena = &f->arena, .notices = &f->notices };
    return bind_document(&b, &thing_bind, f->doc.root, &f->thing, &f->err);
}

static void release_fixture(struct fixture *f)
{
    yaml_doc_deinit(&f->doc);
    notices_deinit(&f->notices);
    arena_deinit(&f->arena);
}

static void rejects(const char *text, const char *want)
{
    struct fixture f;
    if (bind(&f, text))
        fail_msg("`%s` was taken", text);
    assert_string_equal(f.err.text, want);
    release_fixture(&f);
}

static void every_yaml_field_type_is_decoded(void **state)
{
    (void)state;
    struct fixture f;
    assert_true(bind(
        &f, "flag: no\nmaybe: on\ncount: 0x10\nsize: 2.9\nratio: 1\ntext: 1.50\nsecret: s\n"
            "wait: 1h30m\ncolor: green\nlist: [a, 2, ~]\nmap: {b: 1, a: x}\nlists: {k: [v, w]}\n"
            "tree: {x: [1]}\nobject: {name: o}\npointer: {name: p, n: 3}\ninner: i\n"
            "items:\n- name: q\n-\nkeyed: {z: {values: [1]}, a: {}}\n"));
    const struct thing *t = &f.thing;
    assert_false(t->flag);
    assert_int_equal(t->maybe, TRISTATE_TRUE);
    assert_int_equal(t->count, 16);
    assert_int_equal(t->size, 2);
    assert_true(t->ratio == 1);
    assert_true(str_eq(t->text, STR("1.50")));
    assert_int_equal(t->wait_ns, INT64_C(5400000000000));
    assert_int_equal(t->color, 2);
    assert_int_equal(t->list.n, 3);
    assert_true(str_eq(t->list.v[1], STR("2")) && t->list.v[2].n == 0);
    assert_true(str_eq(t->map.v[0].key, STR("a")) &&
                str_eq(str_map_get(&t->map, STR("b")), STR("1")));
    assert_int_equal(t->lists.v[0].values.n, 2);
    assert_int_equal(t->tree->kind, YAML_MAPPING);
    assert_int_equal(t->object.n, 7); /* The default of n. */
    assert_int_equal(t->pointer->n, 3);
    assert_true(str_eq(t->inlined.text, STR("i")));
    assert_int_equal(t->items_count, 2);
    assert_int_equal(t->items[0].line, 18);
    assert_false(t->items[0].null);
    assert_true(t->items[1].null && t->items[1].n == 0);
    assert_int_equal(t->keyed_count, 2);
    assert_true(str_eq(t->keyed[0].key, STR("a")));

    /* thing_fields marks `keyed` as inactive, so using it causes a notice. */
    assert_int_equal(f.notices.n, 1);
    assert_string_equal(f.notices.v[0].text.p, "keyed: nobody reads it");
    release_fixture(&f);
}

/* The tables declare the defaults flag: true, text: hello and object.n: 7. An absent list has a
 * NULL pointer, and an empty one does not. */
static void yaml_defaults_apply_and_null_clears_them(void **state)
{
    (void)state;
    struct fixture f;
    assert_true(bind(&f, "{}"));
    assert_true(f.thing.flag && str_eq(f.thing.text, STR("hello")) && f.thing.object.n == 7 &&
                !f.thing.pointer);
    assert_null(f.thing.list.v);
    release_fixture(&f);
    assert_true(bind(&f, "flag: ~\ntext: null\nlist: []\nobject:\n"));
    assert_true(!f.thing.flag && f.thing.text.n == 0 && f.thing.object.n == 0);
    assert_non_null(f.thing.list.v);
    release_fixture(&f);
    assert_true(bind(&f, ""));
    assert_true(f.thing.flag);
    release_fixture(&f);
}

static void yaml_type_errors_are_collected(void **state)
{
    (void)state;
    rejects("flag: maybe\ntext: [a]\nfoo: 1\ncount: x\nitems: {a: b}\nlist: a=b\nwait: 1d\n",
            "line 1: flag: expected true or false, got a string\n"
            "line 2: text: expected a string, got a list\n"
            "line 3: foo: unknown key\n"
            "line 4: count: expected an integer, got a string\n"
            "line 5: items: expected a list, got a mapping\n"
            "line 6: list: expected a list of strings, got a string\n"
            "line 7: wait: expected a duration such as 30s or 1h30m");
    rejects("text: a\ntext: b\nmap: {a: 1, a: 2}\ntree: {x: 1, x: 2}\n",
            "line 2: text: the key is already set\n"
            "line 3: map.a: the key is already set\n"
            "line 4: tree.x: the key is already set");
    rejects("object: a long text indeed\n", "line 1: object: expected a mapping, got a string");
    rejects("count: -9223372036854775809\nsize: -1\n",
            "line 2: size: expected an integer from 0 to 2^64 - 1");
}

/* The schema of `object` and `items` requires a name, and item_check() rejects n: 13. */
static void yaml_decoding_continues_after_failed_validation(void **state)
{
    (void)state;
    rejects("flag: maybe\nobject: {name: x, n: 13}\ntext: []\n",
            "line 1: flag: expected true or false, got a string\n"
            "line 2: object: 13 brings bad luck\n"
            "line 3: text: expected a string, got a list");
    rejects("object: {}\n", "line 1: object: missing name");
    rejects("color: blue\n", "line 1: color: unknown colour: blue; expected one of red, green");
    /* An object with a type error is not checked. */
    rejects("object: {name: [], n: 13}\n", "line 1: object.name: expected a string, got a list");
    struct fixture f;
    assert_false(bind(&f, "flag: yes\n\nitems:\n- name: a\n- name: b\n  n: 13\n"));
    assert_int_equal(f.err.line, 5);
    release_fixture(&f);
}

static void yaml_merged_keys_are_not_duplicates(void **state)
{
    (void)state;
    struct fixture f;
    assert_true(bind(&f, "object: &o {name: a, n: 1}\npointer: {<<: *o, n: 2}\n"));
    assert_int_equal(f.thing.pointer->n, 2);
    assert_true(str_eq(f.thing.pointer->name, STR("a")));
    release_fixture(&f);

    /* The nested merges bring `count` into the root 4 * 5 * 5 + 1 = 101 times. */
    assert_false(
        bind(&f, "tree: [&a {count: 1}, &b {<<: [*a, *a, *a, *a, *a]}, &c {<<: [*b, *b, *b, *b, "
                 "*b]}]\n<<: [*c, *c, *c, *c, *a]\n"));
    assert_string_equal(f.err.text, "line 1: tree[1].count: the key is already set\n"
                                    "line 1: tree[2].count: the key is already set\n"
                                    "line 1: count: the key is merged more than 100 times");
    release_fixture(&f);
}

static void misspelt_yaml_keys_get_a_hint(void **state)
{
    (void)state;
    struct fixture f;
    assert_false(bind(&f, "txet: a\nsomething: b\n"));
    assert_string_equal(
        f.err.text,
        "line 1: txet: unknown key; did you mean text?\nline 2: something: unknown key");
    release_fixture(&f);
}

/* The dump also has the defaults flag: true and n: 7. The key n is quoted because YAML 1.1 would
 * read it as a boolean. */
static void yaml_dump_redacts_secrets_and_omits_zero_values(void **state)
{
    (void)state;
    struct fixture f;
    assert_true(bind(
        &f, "secret: hush\ntext: ''\nwait: 90s\nlist: [a, '5']\nitems: [{name: x}]\ncolor: red\n"
            "map: {b10: x, b9: z}\n"));
    struct buf out = { 0 };
    struct yaml_emitter *e = yaml_emitter_new(&out);
    bind_emit(e, &thing_bind, &f.thing);
    yaml_emit_finish(e);
    yaml_emitter_free(e);
    assert_string_equal(
        out.p,
        "flag: true\nsecret: <secret>\nwait: 1m30s\ncolor: red\nlist: [a, \"5\"]\nmap:\n  b9: z\n"
        "  b10: x\nobject:\n  \"n\": 7\nitems:\n- name: x\n  \"n\": 7\n");
    buf_deinit(&out);
    release_fixture(&f);
}

static void count_row(void *arg, struct str path, const struct bind_type *owner,
                      const struct bind *field)
{
    (void)owner;
    assert_true(path.n > 0 && field->doc[0]);
    ++*(size_t *)arg;
}

/* The inlined struct is replaced by its one field. item_fields is visited three times, under
 * `object`, `pointer` and `items`. */
static void yaml_schema_walk_visits_every_field(void **state)
{
    (void)state;
    size_t rows = 0;
    bind_walk(&thing_bind, count_row, &rows);
    assert_int_equal(rows, ARRAY_LEN(thing_fields) - 1 + 1 /* inlined */ +
                               3 * ARRAY_LEN(item_fields) + ARRAY_LEN(keyed_fields));
}

/* The list items use up the error limit, so the type error in object.name is not stored. The
 * validation of `object`, which rejects n: 13, must still be skipped. */
static void yaml_object_with_ignored_type_error_is_not_validated(void **state)
{
    struct buf text = { 0 };
    struct fixture f;
    (void)state;
    buf_c(&text, "list: [");
    for (size_t i = 0; i < BIND_ERRORS_MAX; i++)
        buf_c(&text, "[],");
    buf_c(&text, "]\nobject: {name: [], n: 13}");
    assert_false(bind(&f, text.p));
    assert_true(
        str_starts(err_text(&f.err), STR("line 1: list[0]: expected a string, got a list\n")));
    assert_true(str_ends(err_text(&f.err), STR("\nand 85 more")));
    release_fixture(&f);
    buf_deinit(&text);
}

/* The four nodes are a valid and an invalid list of strings, then a valid and an invalid map of
 * strings. The invalid ones have [] in place of a string. */
static void custom_yaml_decoder_receives_errors_of_list_elements(void **state)
{
    struct fixture f;
    (void)state;
    assert_true(bind(&f, "tree: [[a], [[], a], {a: b}, {a: []}]"));
    struct binding b = { .arena = &f.arena };
    const struct yaml_node **nodes = f.thing.tree->items;
    struct str_list list;
    struct str_map map = { 0 };
    assert_int_equal(bind_read_strs(&b, nodes[0], &list), BIND_OK);
    assert_int_equal(bind_read_strs(&b, nodes[1], &list), BIND_FAIL);
    assert_int_equal(bind_read_str_map(&b, nodes[2], &map), BIND_OK);
    assert_int_equal(bind_read_str_map(&b, nodes[3], &map), BIND_FAIL);
    assert_true(!str_map_has(&(struct str_map){ 0 }, STR_EMPTY) &&
                !str_map_get(&(struct str_map){ 0 }, STR_EMPTY).n);
    assert_true(str_map_has(&map, STR("a")) && !str_map_has(&map, STR("b")) &&
                str_map_get(&map, STR("b")).n == 0);
    release_fixture(&f);
}

static void entries_of_yaml_maps_are_sorted_by_their_bytes(void **state)
{
    struct fixture f;
    (void)state;
    assert_true(bind(&f, "lists: {b9: [], b10: []}"));
    assert_true(str_eq(f.thing.lists.v[0].key, STR("b10")));
    release_fixture(&f);
}

/* Returns true if a can be turned into b by at most `edits` insertions, deletions, substitutions or
 * transpositions. */
static bool is_within(struct str a, struct str b, size_t edits)
{
    if (a.n && b.n && a.p[0] == b.p[0])
        return is_within(str_from(a, 1), str_from(b, 1), edits);
    if (a.n == 0 || b.n == 0 || edits == 0)
        return a.n + b.n <= edits;
    bool swapped = a.n > 1 && b.n > 1 && a.p[0] == b.p[1] && a.p[1] == b.p[0];
    return is_within(str_from(a, 1), b, edits - 1) || is_within(a, str_from(b, 1), edits - 1) ||
           is_within(str_from(a, 1), str_from(b, 1), edits - 1) ||
           (swapped && is_within(str_from(a, 2), str_from(b, 2), edits - 1));
}

/* The only key of small_bind is "inner". The test tries every key of one to six letters from
 * "iner" and compares the presence of a hint with an independent edit distance. */
static void only_yaml_keys_within_two_edits_get_a_hint(void **state)
{
    struct fixture f;
    (void)state;
    assert_true(bind(&f, ""));
    for (unsigned number = 1; number <= 4 + 16 + 64 + 256 + 1024 + 4096; number++) {
        char letters[6];
        struct yaml_node key = { .kind = YAML_STRING, .text = { letters, 0 } };
        for (unsigned rest = number; rest; rest = (rest - 1) / 4)
            letters[key.text.n++] = "iner"[(rest - 1) % 4];
        const struct yaml_node map = { .kind = YAML_MAPPING,
                                       .n = 1,
                                       .pairs = &(struct yaml_pair){ &key, &key, 0 } };
        arena_reset(&f.arena);
        struct binding b = { .arena = &f.arena };
        bool known = bind_read_object(&b, &small_bind, &map, &f.thing.inlined) == BIND_OK;
        bool has_hint = !known && str_contains(b.errors.v[0].message, STR("did you mean"));
        if (has_hint != (!known && is_within(key.text, STR("inner"), 2)))
            fail_msg("%.*s", STR_ARG(key.text));
    }
    release_fixture(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_yaml_field_type_is_decoded),
        cmocka_unit_test(yaml_defaults_apply_and_null_clears_them),
        cmocka_unit_test(yaml_type_errors_are_collected),
        cmocka_unit_test(yaml_decoding_continues_after_failed_validation),
        cmocka_unit_test(yaml_merged_keys_are_not_duplicates),
        cmocka_unit_test(misspelt_yaml_keys_get_a_hint),
        cmocka_unit_test(yaml_dump_redacts_secrets_and_omits_zero_values),
        cmocka_unit_test(yaml_schema_walk_visits_every_field),
        cmocka_unit_test(yaml_object_with_ignored_type_error_is_not_validated),
        cmocka_unit_test(custom_yaml_decoder_receives_errors_of_list_elements),
        cmocka_unit_test(entries_of_yaml_maps_are_sorted_by_their_bytes),
        cmocka_unit_test(only_yaml_keys_within_two_edits_get_a_hint),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
