/* Writes YAML trees as JSON. The parser limits the depth of a tree, which bounds the recursion. */
#include "base/yaml/to_json.h"

void yaml_write_json(struct json_writer *w, const struct yaml_node *n)
{
    switch (n->kind) {
    case YAML_NULL:
        jw_null(w);
        return;
    case YAML_BOOL:
        jw_bool(w, n->b);
        return;
    case YAML_INT:
        if (n->is_u64)
            jw_u64(w, n->u);
        else
            jw_i64(w, n->i);
        return;
    case YAML_FLOAT:
        if (n->f - n->f == 0) /* JSON can represent only finite numbers. */
            jw_f64(w, n->f);
        else
            jw_str(w, n->text);
        return;
    case YAML_TIMESTAMP:
    case YAML_STRING:
        jw_str(w, n->text);
        return;
    case YAML_SEQUENCE:
        jw_array(w);
        for (size_t i = 0; i < n->n; i++)
            yaml_write_json(w, n->items[i]);
        jw_array_end(w);
        return;
    case YAML_MAPPING:
        jw_object(w);
        for (size_t i = 0; i < n->n; i++) {
            jw_key(w, n->pairs[i].key->text);
            yaml_write_json(w, n->pairs[i].value);
        }
        jw_object_end(w);
        return;
    }
}
