/* What verbs want of the objects that a server answers with. */
#include "cmd/tocsinctl/ctl.h"

static void read_time(struct json_reader *r, struct go_time *t)
{
    struct str text;
    *t = (struct go_time){ .zone = NULL };
    if (jr_str(r, &text) && !rfc3339_parse(text, &t->t, &t->offset_s))
        jr_fail(r, "not a time: %.*s", STR_ARG(text));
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

/* Whether the path leads through the member `key` of the object at `above`, which is empty or ends in a dot. */
static bool leads_through(struct str path, struct str above, struct str key)
{
    struct str rest = str_from(path, above.n);
    return str_starts(path, above) && str_eq(str_sub(rest, 0, str_find_byte(rest, '.')), key);
}

static void read_below(struct json_reader *r, const struct ctl_member *members, struct str above)
{
    struct str key;
    for (jr_object(r); jr_member(r, &key);) {
        const struct ctl_member *m = members;
        while (m->path && !leads_through(str_c(m->path), above, key))
            m++;
        if (!m->path)
            jr_skip(r);
        else if (m->path[above.n + key.n] == '.')
            read_below(r, members, str_of(m->path, above.n + key.n + 1));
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
    read_below(r, members, STR_EMPTY);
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
