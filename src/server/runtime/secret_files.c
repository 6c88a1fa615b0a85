/* Finds secret files by walking the field descriptors of the configuration, in which all paths are
 * already resolved.
 *
 * A secret file is any field whose name ends in _file, except log files, and any entry of `files`
 * under http_headers. New sections are therefore covered automatically, and user-defined keys, such
 * as those in `details`, are never mistaken for files. */
#include "server/runtime/secret_files.h"

#include "base/buf.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct search {
    struct buf field;
    void (*report)(void *arg, struct str field, const struct err *err);
    void *arg;
};

static void check_readable(struct search *s, struct str name)
{
    struct buf path = { 0 };
    struct err err = { 0 };
    if (name.n == 0)
        return;

    buf_str(&path, name);
    struct stat st;

    /* Docker creates a directory when the source file of a bind mount is missing. */
    bool is_directory = stat(path.p, &st) == 0 && S_ISDIR(st.st_mode);
    if (is_directory || access(path.p, R_OK) != 0) {
        err_errno(&err, is_directory ? EISDIR : errno, "open %s", path.p);
        s->report(s->arg, buf_view(&s->field), &err);
    }
    buf_deinit(&path);
}

static void visit_object(struct search *s, const struct bind_type *type, const char *object,
                         bool is_header);

/* Visits the objects of a pointer, list or map field. */
static void visit_elements(struct search *s, const struct bind *descriptor, const char *object)
{
    size_t before = s->field.n;
    const char *v;
    memcpy(&v, object + descriptor->offset, sizeof v);
    size_t n = descriptor->kind == BIND_KIND_POINTER
                   ? v != NULL
                   : *(const size_t *)(object + descriptor->count_offset);

    for (size_t i = 0; i < n; i++, v += descriptor->type->size) {
        if (descriptor->kind == BIND_KIND_MAP)
            buf_printf(&s->field, ".%.*s", STR_ARG(*(const struct str *)v));
        else if (descriptor->kind == BIND_KIND_LIST)
            buf_printf(&s->field, "[%zu]", i);
        visit_object(s, descriptor->type, v, strcmp(descriptor->key, "http_headers") == 0);
        buf_truncate(&s->field, before);
    }
}

static void visit_object(struct search *s, const struct bind_type *type, const char *object,
                         bool is_header)
{
    size_t before = s->field.n;
    for (const struct bind *descriptor = type->fields;
         descriptor < type->fields + type->fields_count; descriptor++) {
        struct str key = str_c(descriptor->key);
        const void *value = object + descriptor->offset;
        if (descriptor->inactive)
            continue;

        if (key.n)
            buf_printf(&s->field, "%s%s", before ? "." : "", descriptor->key);
        if (descriptor->kind == BIND_KIND_OBJECT || descriptor->kind == BIND_KIND_INLINE)
            visit_object(s, descriptor->type, value, false);
        else if (descriptor->type)
            visit_elements(s, descriptor, object);
        else if (descriptor->kind == BIND_KIND_STR && str_ends(key, STR("_file")) &&
                 !str_ends(key, STR("_log_file")))
            check_readable(s, *(const struct str *)value);
        else if (is_header && str_eq(key, STR("files")))
            for (size_t i = 0; i < ((const struct str_list *)value)->n; i++)
                check_readable(s, ((const struct str_list *)value)->v[i]);
        buf_truncate(&s->field, before);
    }
}

void secret_files_check(const struct config *c,
                        void (*report)(void *arg, struct str field, const struct err *err),
                        void *arg)
{
    struct search s = { .report = report, .arg = arg };
    for (size_t i = 0; i < c->receivers_count; i++) {
        buf_printf(&s.field, "receivers[%zu]", i);
        if (c->receivers[i].used)
            visit_object(&s, &config_receiver_bind, (const char *)&c->receivers[i], false);
        buf_reset(&s.field);
    }

    struct prometheus_config rest = c->prometheus;

    /* Report jobs by name instead of by index, because some come from other files. */
    rest.scrape_configs_count = 0;
    for (size_t i = 0; i < rest.jobs_count; i++) {
        buf_printf(&s.field, "scrape_configs[%.*s]", STR_ARG(rest.jobs[i]->job_name));
        visit_object(&s, &scrape_config_bind, (const char *)rest.jobs[i], false);
        buf_reset(&s.field);
    }

    visit_object(&s, &prometheus_sections_bind, (const char *)&rest, false);
    visit_object(&s, &prometheus_remote_bind, (const char *)&rest, false);
    buf_c(&s.field, "event_recorder");
    if (c->event_recorder)
        visit_object(&s, &event_recorder_config_bind, (const char *)c->event_recorder, false);
    buf_deinit(&s.field);
}
