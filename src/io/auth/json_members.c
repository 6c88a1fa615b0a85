/* Implements table-driven decoding of JSON objects. */
#include "io/auth/json_members.h"

static bool is_absent(struct json_reader *r, const struct json_member *m, unsigned how)
{
    enum jr_type wanted = m->text     ? JR_STRING
                          : m->flag   ? JR_BOOL
                          : m->number ? JR_NUMBER
                          : m->inner  ? JR_OBJECT
                                      : JR_ARRAY;
    return how & MEMBERS_LENIENT ? jr_peek(r) != wanted
                                 : (how & MEMBERS_OR_NULL) && jr_peek(r) == JR_NULL;
}

static bool read_value(struct json_reader *r, const struct json_member *m, unsigned how)
{
    if (m->read)
        return m->read(r, m->into);
    if (!m->name || is_absent(r, m, how | m->how))
        return jr_skip(r);
    if (m->inner)
        return members_read(r, m->inner, how);
    if (!m->each)
        return m->text ? jr_str(r, m->text) : m->flag ? jr_bool(r, m->flag) : jr_i64(r, m->number);
    bool ok = jr_array(r);
    while (ok && jr_element(r))
        ok = m->each(r, m->into);
    return ok;
}

bool members_read(struct json_reader *r, const struct json_member *members, unsigned how)
{
    struct str key;
    bool ok = jr_object(r);
    while (ok && jr_member(r, &key)) {
        const struct json_member *m = members;
        while (m->name && !(how & MEMBERS_ANY_CASE ? str_eq_nocase(key, str_c(m->name))
                                                   : str_eq(key, str_c(m->name))))
            m++;
        ok = read_value(r, m, how);
    }
    return !r->failed;
}

bool members_parse(struct arena *a, struct str text, const struct json_member *members,
                   unsigned how, struct err *err)
{
    struct json_reader r;
    json_reader_init(&r, text, a);
    members_read(&r, members, how);
    return jr_finish(&r, err);
}
