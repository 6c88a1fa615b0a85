/* Binds and checks the sections of prometheus.yml. Users see only the first error, so the checks
 * run in upstream's order: file patterns, jobs and their names, alerting, remote write and read,
 * external labels, otlp, paths, and finally scrape_config_files. */
#include "config/prometheus_config.h"

#include "base/glob.h"
#include "base/map.h"
#include "config/config.h"
#include "config/environment.h"
#include "config/locate.h"
#include "model/config_types.h"
#include "model/sizes.h"

/* ---- storage ---- */

static const struct bind retention_fields[] = {
    BIND_SCALAR(struct tsdb_retention_config, time_ms, "time", "How long samples are kept.",
                &opt_duration_scalar),
    BIND_SCALAR(struct tsdb_retention_config, size_bytes, "size", "How many bytes are kept.",
                &opt_size_scalar),
    BIND_F64(struct tsdb_retention_config, percentage, "percentage",
             "How much of the disk may be used, in percent."),
};

static bool retention_check(struct binding *b, void *object, struct err *err)
{
    struct tsdb_retention_config *c = object;
    (void)b;
    c->time_ms.set = c->time_ms.v != 0;
    c->size_bytes.set = c->size_bytes.v != 0;

    if (c->size_bytes.v < 0) {
        struct buf text = { 0 };
        size_write(&text, c->size_bytes.v);
        err_set(err, ERR_INVALID,
                "'storage.tsdb.retention.size' must be greater than or equal to 0, got %.*s",
                STR_ARG(buf_view(&text)));
        buf_deinit(&text);
        return false;
    }
    if (c->percentage < 0 || c->percentage > 100)
        return err_set(err, ERR_INVALID,
                       "'storage.tsdb.retention.percentage' must be in the range [0, 100], got %g",
                       c->percentage);
    return true;
}

static const struct bind_type retention_bind =
    BIND_TYPE("config.plain", struct tsdb_retention_config, retention_fields, .title = "retention",
              .check = retention_check);

struct chunk_encoding {
    struct str floats;
};
static const struct bind chunk_encoding_fields[] = {
    BIND_STR(struct chunk_encoding, floats, "floats", "Encoding of float chunks: xor or xor2."),
};
static const struct bind_type chunk_encoding_bind = BIND_TYPE(
    "config.plain", struct chunk_encoding, chunk_encoding_fields, .title = "chunk_encoding");

static const struct bind tsdb_fields[] = {
    /* Prometheus has this field next to out_of_order_time_window and shows it in its dump. */
    BIND_I64(struct tsdb_config, out_of_order_shown_ms, "outofordertimewindow",
             "The value of `out_of_order_time_window` in milliseconds. It is ignored on input.",
             .always = true),
    BIND_SCALAR(struct tsdb_config, out_of_order_time_window_ms, "out_of_order_time_window",
                "How far out of order a sample may be.", &duration_scalar),
    BIND_F64(struct tsdb_config, stale_series_compaction_threshold,
             "stale_series_compaction_threshold",
             "Fraction of stale series at which the head is compacted early.",
             .inactive = "accepted, but stale series stay until their block is written"),
    BIND_OBJECT(struct tsdb_config, chunk_encoding_floats, "chunk_encoding", "Encodings of chunks.",
                &chunk_encoding_bind, .inactive = "accepted, but floats are written as xor"),
    BIND_POINTER(struct tsdb_config, retention, "retention",
                 "Retention limits. They take precedence over the flags.", &retention_bind,
                 .replaces = true),
};
_Static_assert(sizeof(struct chunk_encoding) == sizeof(struct str),
               "chunk_encoding is the text alone");

static bool tsdb_check(struct binding *b, void *object, struct err *err)
{
    struct tsdb_config *c = object;
    (void)b;
    c->out_of_order_shown_ms = c->out_of_order_time_window_ms;
    if (c->chunk_encoding_floats.n && !str_eq(c->chunk_encoding_floats, STR("xor")) &&
        !str_eq(c->chunk_encoding_floats, STR("xor2")))
        return err_set(err, ERR_INVALID,
                       "'storage.tsdb.chunk_encoding.floats' must be 'xor' or 'xor2', or the field "
                       "must be omitted "
                       "entirely, got %s",
                       bind_quote(c->chunk_encoding_floats).text);
    return true;
}

static const struct bind_type tsdb_bind = BIND_TYPE("config.plain", struct tsdb_config, tsdb_fields,
                                                    .title = "tsdb", .check = tsdb_check);

/* Limits max_exemplars. The buffer is allocated all at once, and a reload must not abort the
 * process because memory runs out. */
static bool exemplars_check(struct binding *b, void *object, struct err *err)
{
    enum { EXEMPLARS_MAX = 100000000 };
    const struct exemplars_config *c = object;
    (void)b;
    return c->max_exemplars <= EXEMPLARS_MAX ||
           err_set(err, ERR_LIMIT, "max_exemplars must be at most %d", EXEMPLARS_MAX);
}

static const struct bind exemplars_fields[] = {
    BIND_I64(struct exemplars_config, max_exemplars, "max_exemplars",
             "How many exemplars are kept; 100,000 without `exemplars`.", .go_type = "int64"),
};
static const struct bind_type exemplars_bind =
    BIND_TYPE("config.ExemplarsConfig", struct exemplars_config, exemplars_fields,
              .title = "exemplars", .check = exemplars_check);

static const struct bind storage_fields[] = {
    BIND_POINTER(struct storage_config, tsdb, "tsdb", "The time series database.", &tsdb_bind,
                 .replaces = true),
    BIND_POINTER(struct storage_config, exemplars, "exemplars", "Exemplars.", &exemplars_bind),
};
static const struct bind_type storage_bind =
    BIND_TYPE("config.StorageConfig", struct storage_config, storage_fields, .title = "storage");

/* ---- The sections ---- */

static const struct bind runtime_fields[] = {
    BIND_I64(struct runtime_config, gogc, "gogc",
             "Percentage of Go's garbage collector; 75 if absent or 0."),
};
static const struct bind_type runtime_bind =
    BIND_TYPE("config.RuntimeConfig", struct runtime_config, runtime_fields, .title = "runtime");

#define SECTION(kind_, field_, ...) kind_(struct prometheus_config, field_, #field_, __VA_ARGS__)

static const struct bind sections_fields[] = {
    SECTION(BIND_OBJECT, runtime, "Settings of Go's runtime.", &runtime_bind,
            .inactive = "accepted, but there is no Go runtime"),
    SECTION(BIND_OBJECT, alerting, "Alertmanagers that rules notify.", &alerting_config_bind,
            .replaces = true),
    SECTION(BIND_STRS, rule_files, "Files of rules; the last part of a path may be a pattern."),
    SECTION(BIND_STRS, scrape_config_files,
            "Files of scrape_configs; the last part of a path may be a pattern."),
    SECTION(BIND_LIST, scrape_configs, "Scrape jobs.", &scrape_config_bind,
            .go_type = "[]*config.ScrapeConfig"),
    SECTION(BIND_OBJECT, storage, "Storage settings that can be reloaded.", &storage_bind),
};
const struct bind_type prometheus_sections_bind =
    BIND_TYPE("config.plain", struct prometheus_config, sections_fields);

static const struct bind remote_fields[] = {
    SECTION(BIND_LIST, remote_write, "Remote write endpoints.", &remote_write_config_bind,
            .go_type = "[]*config.RemoteWriteConfig"),
    SECTION(BIND_LIST, remote_read, "Remote read endpoints.", &remote_read_config_bind,
            .go_type = "[]*config.RemoteReadConfig"),
    SECTION(BIND_OBJECT, otlp, "Settings of the OTLP receiver.", &otlp_config_bind,
            .replaces = true),
};
const struct bind_type prometheus_remote_bind =
    BIND_TYPE("config.plain", struct prometheus_config, remote_fields);

/* ---- scrape_config_files ---- */

struct scrape_file {
    struct scrape_config *scrape_configs;
    size_t scrape_configs_count;
};
static const struct bind scrape_file_fields[] = {
    BIND_LIST(struct scrape_file, scrape_configs, "scrape_configs", "Jobs.", &scrape_config_bind,
              .go_type = "[]*config.ScrapeConfig"),
};
static const struct bind_type scrape_file_bind =
    BIND_TYPE("config.ScrapeConfigs", struct scrape_file, scrape_file_fields);

/* The jobs gathered so far. */
struct jobs {
    struct prometheus_config *p;
    const struct prometheus_compose *with;

    /* Maps a job name to a C string that names its file, for error messages. */
    struct map files_by_name;
    size_t capacity;
};

static void add_job(struct jobs *j, const struct scrape_config *job)
{
    struct prometheus_config *p = j->p;
    ARENA_RESERVE(j->with->binding->arena, p->jobs, j->capacity, p->jobs_count + 1);
    p->jobs[p->jobs_count++] = job;
}

static bool add_file_jobs(struct jobs *j, struct str path, struct scrape_file *f, struct err *err)
{
    struct arena *a = j->with->binding->arena;
    struct str base = fs_dir_of(path);
    for (size_t i = 0; i < f->scrape_configs_count; i++) {
        struct scrape_config *job = &f->scrape_configs[i];
        if (!scrape_config_finish(job, &j->with->global->scrape, base, a, err))
            return false;

        const char *first = map_get(&j->files_by_name, job->job_name);
        if (first)
            return err_set_at(err, ERR_INVALID, job->line, 0,
                              "found multiple scrape configs with job name %s, first found in %s",
                              bind_quote(job->job_name).text, first);
        map_put(&j->files_by_name, job->job_name,
                (void *)(uintptr_t)arena_printf(a, "%s", bind_quote(path).text).p);
        add_job(j, job);
    }
    return true;
}

static bool read_scrape_file(struct jobs *j, struct str path, struct err *err)
{
    struct binding *b = j->with->binding;
    struct config_file *file = ARENA_NEW(b->arena, struct config_file);
    struct scrape_file *f = ARENA_NEW(b->arena, struct scrape_file);
    struct buf text = { 0 };
    file->next = *j->with->files;
    *j->with->files = file;

    bool ok = fs_read_file(j->with->fs, path, CONFIG_BYTES_MAX, &text, err) &&
              yaml_parse(&file->doc, buf_view(&text), err) &&
              bind_document(b, &scrape_file_bind, file->doc.root, f, err) &&
              add_file_jobs(j, arena_str(b->arena, path), f, err);
    buf_deinit(&text);
    if (!ok) {
        config_locate_error(b, path, err);
        err->line = 0; /* The line number refers to this file, not to the main file. */
    }
    return ok || err_wrap(err, "%s", bind_quote(path).text);
}

static bool read_scrape_files(struct jobs *j, struct err *err)
{
    const struct str_list *globs = &j->p->scrape_config_files;
    struct buf names = { 0 };
    bool ok = true;
    for (size_t i = 0; ok && i < globs->n && j->with->fs; i++) {
        buf_reset(&names);
        if (!glob_list(j->with->fs, globs->v[i], &names, err))
            ok = err_wrap(err, "error retrieving scrape config files for %s",
                          bind_quote(globs->v[i]).text);
        struct str rest = buf_view(&names), name;
        while (ok && rest.n && str_split(&rest, '\0', &name))
            ok = read_scrape_file(j, name, err);
    }
    buf_deinit(&names);
    return ok;
}

/* ---- Finishing ---- */

/* Only the last part of a path may be a pattern. */
static bool check_globs(struct str_list globs, const char *what, struct err *err)
{
    for (size_t i = 0; i < globs.n; i++) {
        size_t star = str_find_byte(globs.v[i], '*');
        if (star != STR_NPOS && str_find_byte(str_from(globs.v[i], star), '/') != STR_NPOS)
            return err_set(err, ERR_INVALID, "invalid %s file path %s", what,
                           bind_quote(globs.v[i]).text);
    }
    return true;
}

struct str_list config_resolve_globs(struct arena *a, struct str base, struct str_list globs)
{
    struct str *v = arena_alloc_array(a, globs.n, sizeof *v);
    for (size_t i = 0; i < globs.n; i++)
        v[i] = http_join_dir(a, base, globs.v[i]);
    return (struct str_list){ globs.v ? v : NULL, globs.n };
}

static bool finish_jobs(struct jobs *j, struct err *err)
{
    static const char main_file[] = "main config file";
    const struct prometheus_compose *context = j->with;
    struct str base = config_cursor_section(context->cursor, "scrape_configs");
    for (size_t i = 0; i < j->p->scrape_configs_count; i++) {
        struct scrape_config *job = &j->p->scrape_configs[i];
        if (!scrape_config_finish(job, &context->global->scrape, base, context->binding->arena,
                                  err))
            return false;
        if (map_put(&j->files_by_name, job->job_name, (void *)(uintptr_t)main_file))
            return err_set_at(err, ERR_INVALID, job->line, 0,
                              "found multiple scrape configs with job name %s",
                              bind_quote(job->job_name).text);
        add_job(j, job);
    }
    return true;
}

static bool finish(struct jobs *j, struct err *err)
{
    struct prometheus_config *p = j->p;
    const struct prometheus_compose *context = j->with;
    struct arena *a = context->binding->arena;
    enum name_validation names =
        str_eq(context->global->scrape.validation, STR("legacy")) ? NAMES_LEGACY : NAMES_UTF8;
    struct config_cursor *cursor = context->cursor;

    struct str rules_base = config_cursor_section(cursor, "rule_files");
    if (!check_globs(p->rule_files, "rule", err))
        return false;
    config_cursor_section(cursor, "scrape_config_files");
    if (!check_globs(p->scrape_config_files, "scrape config", err) || !finish_jobs(j, err) ||
        !alerting_config_finish(&p->alerting, names, config_cursor_section(cursor, "alerting"), a,
                                err) ||
        !remote_writes_finish(p->remote_write, p->remote_write_count, names,
                              config_cursor_section(cursor, "remote_write"), a, err) ||
        !remote_reads_finish(p->remote_read, p->remote_read_count,
                             config_cursor_section(cursor, "remote_read"), a, err))
        return false;

    config_cursor_global(cursor, "external_labels");
    prometheus_global_expand(context->global, context->environment, a, context->binding->notices);
    config_cursor_section(cursor, "otlp");
    if (!otlp_config_finish(&p->otlp, names, err))
        return false;

    p->rule_files = config_resolve_globs(a, rules_base, p->rule_files);
    p->scrape_config_files = config_resolve_globs(
        a, config_cursor_section(cursor, "scrape_config_files"), p->scrape_config_files);
    return read_scrape_files(j, err);
}

bool prometheus_config_finish(struct prometheus_config *p, const struct prometheus_compose *context,
                              struct err *err)
{
    struct jobs j = { .p = p, .with = context };
    if (p->runtime.gogc == 0)
        p->runtime.gogc = 75;
    struct prometheus_global_config *global = context->global;
    struct arena *a = context->binding->arena;
    global->query_log_file = http_join_dir(
        a, config_cursor_global(context->cursor, "query_log_file"), global->query_log_file);
    global->scrape.failure_log_file =
        http_join_dir(a, config_cursor_global(context->cursor, "scrape_failure_log_file"),
                      global->scrape.failure_log_file);

    bool ok = finish(&j, err);
    map_deinit(&j.files_by_name);
    return ok;
}

bool prometheus_config_check_agent(const struct prometheus_config *p, struct err *err)
{
    const char *field = p->alerting.alertmanagers_count || p->alerting.alert_relabel_count
                            ? "alerting"
                        : p->rule_files.n      ? "rule_files"
                        : p->remote_read_count ? "remote_read"
                                               : NULL;
    return !field || err_set(err, ERR_INVALID, "field %s is not allowed in agent mode", field);
}
