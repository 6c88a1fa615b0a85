/* Encodes matchers for Alertmanager's API v2, which represents the operator as two flags. */
#include "model/matcher_json.h"

void matchers_write_json(struct json_writer *w, const struct matcher *v, size_t n)
{
    jw_array(w);
    for (size_t i = 0; i < n; i++) {
        jw_object(w);
        jw_kv_bool(w, STR("isEqual"), v[i].op == MATCH_EQ || v[i].op == MATCH_RE);
        jw_kv_bool(w, STR("isRegex"), v[i].op == MATCH_RE || v[i].op == MATCH_NRE);
        jw_kv(w, STR("name"), v[i].name);
        jw_kv(w, STR("value"), v[i].value);
        jw_object_end(w);
    }
    jw_array_end(w);
}
