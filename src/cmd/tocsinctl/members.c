/* Reads selected members of JSON objects in API responses, as described by an array of struct
 * ctl_member. */
#include "cmd/tocsinctl/ctl.h"

static void read_time(struct json_reader *r, struct go_time *t)
{
    struct str text;
    *t = (struct go_time){ .zone = NULL };
    if (jr_str(r, &text) && !rfc3339_parse(text, &t->t, &t->offset_s))
        jr_fail(r, "invalid timestamp: %.*s", STR_ARG(text));
    t->fixed = t->offset_s != 0;
}

static struct labels read_labels(struct json_reader *r)
{
    struct label one, *v = NULL;
    size_t n = 0, capacity = 0;
    for (jr_object(r); jr_member(r, &one.name) && jr_str(r, &one.value); v[n++] = one)
        ARENA_RESERVE(r->arena, v, capacity, n + 1);
    return (struct labels){ v, n };
}

/* Returns whether path names the member `key`, or something inside it, of the object at `prefix`.
 * The prefix is empty or ends with a dot. */
static bool path_includes(struct str path, struct str prefix, struct str key)
{
    struct str rest = str_from(path, prefix.n);
    return str_starts(path, prefix) && str_eq(str_sub(rest, 0, str_find_byte(rest, '.')), key);
}

/* Reads the object at `prefix`, and descends into members that a longer path refers to. */
static void read_members(struct json_reader *r, const struct ctl_member *members, struct str prefix)
{
    struct str key;
    for (jr_object(r); jr_member(r, &key);) {
        const struct ctl_member *m = members;
        while (m->path && !path_includes(str_c(m->path), prefix, key))
            m++;

        if (!m->path)
            jr_skip(r);
        else if (m->path[prefix.n + key.n] == '.')
            read_members(r, members, str_of(m->path, prefix.n + key.n + 1));
        else if (m->text)
            jr_str(r, m->text);
        else if (m->raw)
            jr_raw(r, m->raw);
        else if (m->flag)
            jr_bool(r, m->flag);
        else if (m->time)
            read_time(r, m->time);
        else if (m->labels)
            *m->labels = read_labels(r);
        else
            for (jr_array(r); jr_element(r);)
                m->each(r, m->arg);
    }
}

bool ctl_read_object(struct json_reader *r, const struct ctl_member *members)
{
    read_members(r, members, STR_EMPTY);
    return !r->failed;
}

bool ctl_read_json(struct arena *a, struct str text, const struct ctl_member *members,
                   struct err *err)
{
    struct json_reader r;
    json_reader_init(&r, text, a);
    ctl_read_object(&r, members);
    return jr_finish(&r, err);
}
