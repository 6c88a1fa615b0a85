/* They are found by the rows of the configuration, where every path is complete: every row that ends in _file is one, but for logs,
 * and those of http_headers stand in `files`. So no section can be forgotten, and a key of the user's own, in `details` say, is none. */
#include "server/lifecycle/secret_files.h"

#include "base/buf.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct search {
    struct buf field;
    void (*say)(void *arg, struct str field, const struct err *err);
    void *arg;
};

static void try_file(struct search *s, struct str name)
{
    struct buf path = { 0 };
    struct err err = { 0 };
    if (name.n == 0)
        return;
    buf_str(&path, name);
    struct stat st;
    bool folder = stat(path.p, &st) == 0 &&
                  S_ISDIR(st.st_mode); /* what Docker makes of a mount whose file is missing */
    if (folder || access(path.p, R_OK) != 0) {
        err_errno(&err, folder ? EISDIR : errno, "open %s", path.p);
        s->say(s->arg, buf_view(&s->field), &err);
    }
    buf_deinit(&path);
}

static void look_at_object(struct search *s, const struct bind_type *type, const char *object,
                           bool is_header);

/* The objects that a pointer, a list or a map leads to. */
static void look_at_each(struct search *s, const struct bind *row, const char *object)
{
    size_t before = s->field.n;
    const char *v;
    memcpy(&v, object + row->offset, sizeof v);
    size_t n =
        row->kind == BIND_KIND_POINTER ? v != NULL : *(const size_t *)(object + row->count_offset);
    for (size_t i = 0; i < n; i++, v += row->type->size) {
        if (row->kind == BIND_KIND_MAP)
            buf_printf(&s->field, ".%.*s", STR_ARG(*(const struct str *)v));
        else if (row->kind == BIND_KIND_LIST)
            buf_printf(&s->field, "[%zu]", i);
        look_at_object(s, row->type, v, strcmp(row->key, "http_headers") == 0);
        buf_truncate(&s->field, before);
    }
}

static void look_at_object(struct search *s, const struct bind_type *type, const char *object,
                           bool is_header)
{
    size_t before = s->field.n;
    for (const struct bind *row = type->fields; row < type->fields + type->fields_count; row++) {
        struct str key = str_c(row->key);
        const void *value = object + row->offset;
        if (row->inactive)
            continue;
        if (key.n)
            buf_printf(&s->field, "%s%s", before ? "." : "", row->key);
        if (row->kind == BIND_KIND_OBJECT || row->kind == BIND_KIND_INLINE)
            look_at_object(s, row->type, value, false);
        else if (row->type)
            look_at_each(s, row, object);
        else if (row->kind == BIND_KIND_STR && str_ends(key, STR("_file")) &&
                 !str_ends(key, STR("_log_file")))
            try_file(s, *(const struct str *)value);
        else if (is_header && str_eq(key, STR("files")))
            for (size_t i = 0; i < ((const struct str_list *)value)->n; i++)
                try_file(s, ((const struct str_list *)value)->v[i]);
        buf_truncate(&s->field, before);
    }
}

void secret_files_check(const struct config *c,
                        void (*say)(void *arg, struct str field, const struct err *err), void *arg)
{
    struct search s = { .say = say, .arg = arg };
    for (size_t i = 0; i < c->receivers_count; i++) {
        buf_printf(&s.field, "receivers[%zu]", i);
        if (c->receivers[i].used)
            look_at_object(&s, &config_receiver_bind, (const char *)&c->receivers[i], false);
        buf_reset(&s.field);
    }
    struct prometheus_config rest = c->prometheus;
    rest.scrape_configs_count = 0; /* jobs go by name: some are of other files */
    for (size_t i = 0; i < rest.jobs_count; i++) {
        buf_printf(&s.field, "scrape_configs[%.*s]", STR_ARG(rest.jobs[i]->job_name));
        look_at_object(&s, &scrape_config_bind, (const char *)rest.jobs[i], false);
        buf_reset(&s.field);
    }
    look_at_object(&s, &prometheus_sections_bind, (const char *)&rest, false);
    look_at_object(&s, &prometheus_remote_bind, (const char *)&rest, false);
    buf_c(&s.field, "event_recorder");
    if (c->event_recorder)
        look_at_object(&s, &event_recorder_config_bind, (const char *)c->event_recorder, false);
    buf_deinit(&s.field);
}
