/* Encodes matchers for Alertmanager's API v2, which represents the operator as two flags. */
#include "model/matcher_json.h"

void matchers_write_json(struct json_writer *writer, const struct matcher *matchers, size_t count)
{
    jw_array(writer);
    for (size_t i = 0; i < count; i++) {
        jw_object(writer);
        jw_kv_bool(writer, STR("isEqual"),
                   matchers[i].op == MATCH_EQ || matchers[i].op == MATCH_RE);
        jw_kv_bool(writer, STR("isRegex"),
                   matchers[i].op == MATCH_RE || matchers[i].op == MATCH_NRE);
        jw_kv(writer, STR("name"), matchers[i].name);
        jw_kv(writer, STR("value"), matchers[i].value);
        jw_object_end(writer);
    }
    jw_array_end(writer);
}
