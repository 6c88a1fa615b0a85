/* Writes YAML trees as JSON. The parser limits the depth of a tree, which bounds the recursion. */
#include "base/yaml/to_json.h"

#include <math.h>

void yaml_write_json(struct json_writer *writer, const struct yaml_node *node)
{
    switch (node->kind) {
    case YAML_NULL:
        jw_null(writer);
        return;
    case YAML_BOOL:
        jw_bool(writer, node->b);
        return;
    case YAML_INT:
        if (node->is_u64)
            jw_u64(writer, node->u);
        else
            jw_i64(writer, node->i);
        return;
    case YAML_FLOAT:
        if (isfinite(node->f)) /* JSON can represent only finite numbers. */
            jw_f64(writer, node->f);
        else
            jw_str(writer, node->text);
        return;
    case YAML_TIMESTAMP:
    case YAML_STRING:
        jw_str(writer, node->text);
        return;
    case YAML_SEQUENCE:
        jw_array(writer);
        for (size_t i = 0; i < node->n; i++)
            yaml_write_json(writer, node->items[i]);
        jw_array_end(writer);
        return;
    case YAML_MAPPING:
        jw_object(writer);
        for (size_t i = 0; i < node->n; i++) {
            jw_key(writer, node->pairs[i].key->text);
            yaml_write_json(writer, node->pairs[i].value);
        }
        jw_object_end(writer);
        return;
    }
}
