/* Opening a role's bucket, reading many of its objects at once, and choosing among its blocks. */
#include "thanos/role_bucket.h"

#include "io/os/env.h"
#include "io/os/fs_posix.h"
#include "io/os/parallel.h"
#include "longterm/objstore/objstore_config.h"
#include "model/relabel_config.h"

bool role_bucket_open(struct role_bucket *b, const struct role_bucket_options *o,
                      struct metric_registry *registry, const char *name, int concurrency,
                      struct err *err)
{
    struct arena arena;
    struct str text;
    arena_init(&arena, ARENA_NO_LIMIT);
    bool ok = role_text(&arena, "objstore.config", o->config, o->config_file, &text, err);
    b->concurrency = concurrency < 1                      ? 1
                     : concurrency > PARALLEL_THREADS_MAX ? PARALLEL_THREADS_MAX
                                                          : concurrency;
    if (ok && text.n == 0)
        ok = err_set(err, ERR_INVALID,
                     "either --objstore.config or --objstore.config-file is needed");

    if (ok)
        b->objstore = objstore_open(text, env_get, fs_posix(), STR("tocsin/" TOCSIN_VERSION), err);
    if (b->objstore) {
        b->bucket = objstore_bucket(b->objstore);
        bucket_register_metrics(b->bucket, registry, str_c(name));
    }

    arena_deinit(&arena);
    return b->objstore || err_wrap(err, "create bucket client");
}

struct str role_bucket_dir(const struct role_bucket *b)
{
    return b->objstore ? objstore_dir(b->objstore) : STR_EMPTY;
}

void role_bucket_close(struct role_bucket *b)
{
    objstore_free(b->objstore);
    *b = (struct role_bucket){ 0 };
}

/* ---- parallel execution ---- */

void role_bucket_parallel(void *arg, size_t n, void (*one)(void *job, size_t i), void *job)
{
    const struct role_bucket *b = arg;

    /* A few reads do not justify a thread, so there is at most one for every four. */
    parallel_run("bucket", n / 4 < (size_t)b->concurrency ? n / 4 : (size_t)b->concurrency, n, one,
                 job);
}

void role_workers(void *arg, size_t n, void (*one)(void *job, size_t i), void *job)
{
    const int64_t *wanted = arg;
    parallel_run("compact", *wanted > 1 ? (size_t)*wanted - 1 : 0, n, one, job);
}

/* ---- selector ---- */

struct selector_list {
    struct relabel_rule *rules;
    size_t rules_count;
};
static const struct bind selector_fields[] = {
    BIND_RELABEL(struct selector_list, rules, "rules", "Rules."),
};
static const struct bind_type selector_bind =
    BIND_TYPE("selector", struct selector_list, selector_fields);

bool role_selector_read(struct role_selector *s, struct str text, struct str file, struct err *err)
{
    struct str yaml;
    struct selector_list list = { 0 };
    arena_init(&s->arena, ARENA_NO_LIMIT);
    if (!role_text_expanded(&s->arena, "selector.relabel-config", text, file, &yaml, err))
        return false;

    bool ok = yaml_parse(&s->doc, yaml, err);
    if (ok && s->doc.root) {
        /* The document is a list, but the binding expects a mapping, so wrap it in one. */
        const struct yaml_node key = {
            .kind = YAML_STRING, .line = 1, .column = 1, .text = STR("rules")
        };
        const struct yaml_pair pair = { .key = &key, .value = s->doc.root };
        const struct yaml_node root = {
            .kind = YAML_MAPPING, .line = 1, .column = 1, .n = 1, .pairs = &pair
        };
        struct binding b = { .arena = &s->arena, .ignores_unknown = true };
        ok = bind_document(&b, &selector_bind, &root, &list, err) &&
             relabel_rules_finish(list.rules, list.rules_count, NAMES_UTF8, err);
    }

    s->rules = list.rules;
    s->count = list.rules_count;
    return ok || err_wrap(err, "--selector.relabel-config");
}

void role_selector_release(struct role_selector *s)
{
    for (size_t i = 0; i < s->count; i++)
        relabel_rule_deinit(&s->rules[i]);
    yaml_doc_deinit(&s->doc);
    arena_deinit(&s->arena);
}
