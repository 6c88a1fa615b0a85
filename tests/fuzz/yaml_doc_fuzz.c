/* Fuzzes YAML. An accepted document is written and read until its scalars are stable (-.0 becomes
 * -0, then 0). Further output must keep the same length. Only lengths are compared, because
 * go-yaml's key order is not a total order for keys with many digits. */
#include "base/yaml/bind.h"
#include "base/yaml/doc.h"
#include "base/yaml/emit.h"

#include <stdint.h>
#include <stdlib.h>

struct holder {
    const struct yaml_node *tree;
};
static const struct bind fields[] = {
    BIND_TREE(struct holder, tree, "tree", "Anything."),
};
static const struct bind_type holder_bind = BIND_TYPE(struct holder, fields);

/* Returns true if go-yaml would accept the tree: it has no duplicate keys and no maps as keys. */
static bool acceptable(const struct yaml_node *root)
{
    struct yaml_node key = { .kind = YAML_STRING, .text = STR_INIT("tree") };
    struct yaml_pair pair = { .key = &key, .value = root };
    struct yaml_node map = { .kind = YAML_MAPPING, .n = 1, .pairs = &pair };
    struct holder h;
    struct arena arena;
    struct err err = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    struct binding b = { .arena = &arena };
    bool ok = bind_document(&b, &holder_bind, &map, &h, &err);
    arena_deinit(&arena);
    return ok;
}

static bool parse_and_emit(struct str text, struct buf *out)
{
    struct yaml_doc doc;
    struct err err = { 0 };
    bool ok = yaml_parse(&doc, text, &err) && doc.root && acceptable(doc.root);
    if (ok) {
        struct yaml_emitter *e = yaml_emitter_new(out);
        yaml_emit_tree(e, doc.root);
        yaml_emit_finish(e);
        yaml_emitter_free(e);
    }
    yaml_doc_deinit(&doc);
    return ok;
}

/* Returns true for strings that do not survive a round trip. libyaml changes line separators,
 * paragraph separators and byte order marks. The key -.0 becomes -0, which equals the key 0. */
static bool is_lossy_in_round_trip(struct str s)
{
    return str_contains(s, STR("-0")) || str_contains(s, STR("\xe2\x80\xa8")) ||
           str_contains(s, STR("\xe2\x80\xa9")) || str_contains(s, STR("\xc2\x85")) ||
           str_contains(s, STR("\xef\xbb\xbf"));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf first = { 0 }, second = { 0 }, third = { 0 };
    bool taken = size <= 4096 && parse_and_emit(str_of((const char *)data, size), &first) &&
                 first.n < 65536 && !is_lossy_in_round_trip(buf_view(&first));
    if (taken && (!parse_and_emit(buf_view(&first), &second) ||
                  !parse_and_emit(buf_view(&second), &third) || second.n != third.n))
        abort();
    buf_deinit(&first);
    buf_deinit(&second);
    buf_deinit(&third);
    return 0;
}
