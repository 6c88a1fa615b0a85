/* Applies series retention: matching series are deleted from a block once the whole block is older
 * than the rule allows.
 *
 * - W1: The rewritten block has the same sources as the original and a ULID that is one millisecond
 *   older. Of two blocks with equal sources, both tocsin and Thanos keep the older ULID. The
 *   original is therefore redundant as soon as the upload completes, and existing downsampled
 *   blocks remain valid.
 * - W2: The applied rules are recorded under `rewrites` in meta.json, in the format of Thanos. If a
 *   block has no matching series, only its meta.json is updated. */
#include "longterm/compact/compactor_int.h"

#include "base/json/tree.h"
#include "base/json/writer.h"
#include "tsdb/block/file.h"
#include "tsdb/block/index/reader.h"

/* ---- rules already applied ---- */

static bool was_applied(struct str rewrites, struct str text)
{
    json_t *list = js_parse(rewrites, &(struct err){ 0 });
    bool found = false;
    for (size_t i = 0; i < json_array_size(list) && !found; i++)
        found = js_find(js_at(json_array_get(list, i), "deletions_applied"), "request_id", text);
    json_decref(list);
    return found;
}

static void write_matchers(struct json_writer *w, const struct matchers *ms)
{
    jw_array(w);
    for (size_t i = 0; i < ms->n; i++) {
        jw_object(w);
        jw_kv_i64(w, STR("Type"), (int64_t)ms->v[i].op);
        jw_kv(w, STR("Name"), ms->v[i].name);
        jw_kv(w, STR("Value"), ms->v[i].value);
        jw_object_end(w);
    }
    jw_array_end(w);
}

/* ---- which rules are due ---- */

/* A rule that must be applied to a block. */
struct due_rule {
    const struct series_retention *rule;

    /* The matchers that are not on external labels. If there are none, the whole block matches. */
    struct matchers rest;
};
struct due_rules {
    struct due_rule *v;
    size_t n;
    bool whole;
};

static bool applies(struct arena *a, const struct series_retention *rule, struct labels external,
                    struct matchers *rest)
{
    rest->v = arena_alloc_array(a, rule->matchers.n, sizeof *rest->v);
    rest->n = 0;
    for (size_t i = 0; i < rule->matchers.n; i++) {
        const struct matcher *m = &rule->matchers.v[i];
        if (!labels_has(external, m->name))
            rest->v[rest->n++] = *m;
        else if (!matcher_matches_value(m, labels_get(external, m->name)))
            return false;
    }
    return true;
}

static struct due_rules find_due_rules(struct arena *a, const struct compactor *c,
                                       const struct bucket_block *b)
{
    struct due_rules d = { .v = arena_alloc_array(a, c->o.series_retention_count, sizeof *d.v) };
    for (size_t i = 0; i < c->o.series_retention_count; i++) {
        const struct series_retention *rule = &c->o.series_retention[i];
        struct matchers rest;
        if (c->o.now() - b->meta.maxt <= rule->keep_ms ||
            was_applied(b->thanos.rewrites, rule->text) ||
            !applies(a, rule, b->thanos.labels, &rest))
            continue;
        d.whole |= rest.n == 0;
        d.v[d.n++] = (struct due_rule){ rule, rest };
    }
    return d;
}

/* Returns the block's `rewrites` array with an entry for the due rules appended. */
static struct str rewrites_with(struct arena *a, const struct bucket_block *b,
                                const struct due_rules *d)
{
    ASSERT(d->n > 0);
    struct buf out = { 0 };
    struct json_writer w;
    struct str old = b->thanos.rewrites;

    json_writer_init(&w, &out);
    jw_object(&w);
    jw_key_array(&w, STR("sources"));
    jw_str(&w, ulid_str(&b->ulid));
    jw_array_end(&w);
    jw_key_array(&w, STR("deletions_applied"));
    for (size_t i = 0; i < d->n; i++) {
        jw_object(&w);
        jw_key(&w, STR("matchers"));
        write_matchers(&w, &d->v[i].rule->matchers);
        jw_kv(&w, STR("request_id"), d->v[i].rule->text);
        jw_object_end(&w);
    }
    jw_array_end(&w);
    jw_object_end(&w);

    struct str inner = str_starts(old, STR("[")) ? str_trim(str_sub(old, 1, old.n - 2)) : STR_EMPTY;
    return arena_printf(a, "[%.*s%s%s]", STR_ARG(inner), inner.n ? "," : "",
                        arena_str_take(a, &out).p);
}

/* ---- the block ---- */

/* Sets *any if the index has a series that matches one of the rules. */
static bool has_series(const struct index_reader *ix, const struct due_rules *d, bool *any,
                       struct err *err)
{
    ASSERT(!d->whole); /* Every rule has series matchers. */
    struct arena a;
    bool ok = true;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; ok && !*any && i < d->n; i++) {
        struct index_reader reader = *ix; /* The postings lookup needs a mutable reader. */
        struct postings *p = postings_for_matchers(&reader.source, &a, &d->v[i].rest, err);
        ok = p != NULL;
        *any = ok && postings_next(p);
    }
    arena_deinit(&a);
    return ok;
}

/* Downloads only the index of the block and checks it for matching series. */
static bool check_index(struct compactor *c, const struct bucket_block *b,
                        const struct due_rules *d, bool *any, struct err *err)
{
    struct file_map map = { 0 };
    struct index_reader ix;
    struct err ignored;
    struct str path = PATH("%.*s/%s.index", STR_ARG(c->o.dir), b->ulid.text);

    bool ok =
        fs_mkdir_all(c->o.fs, c->o.dir, err) &&
        bucket_get_file(c->o.bucket, PATH("%s/" NAME_INDEX, b->ulid.text), c->o.fs, path, err) &&
        file_map_open(&map, c->o.fs, path, err) &&
        index_reader_open(&ix, map.map.p, map.map.n, err);
    if (ok) {
        ok = has_series(&ix, d, any, err);
        index_reader_close(&ix);
    }

    file_map_close(&map);

    /* If the removal fails, the file does not exist or will be overwritten. */
    (void)!c->o.fs->remove(c->o.fs, path, &ignored);
    return ok;
}

/* Records the rules in meta.json without rewriting the block (W2). */
static bool record_rewrites(struct compactor *c, struct bucket_block *b, struct str rewrites,
                            struct err *err)
{
    b->thanos.rewrites = arena_str(&b->texts, rewrites);
    return bucket_block_put_meta(c->o.bucket, &b->meta, &b->thanos, err);
}

static bool drop_series(void *arg, struct block *block, struct err *err)
{
    const struct due_rules *d = arg;
    bool changed;
    ASSERT(!d->whole); /* A rule that matches the whole block marks it instead. */
    for (size_t i = 0; i < d->n; i++)
        if (!block_delete(block, &d->v[i].rest, INT64_MIN, INT64_MAX, &changed, err))
            return false;
    return true;
}

static bool rewrite(struct compactor *c, const struct block_group *g, struct bucket_block *b,
                    struct due_rules *d, struct arena *a, struct err *err)
{
    ASSERT(!b->marked[MARK_DELETION]); /* The replacement would restore the deleted data. */
    struct job j = job_of(c, g, b);
    struct str rewrites = rewrites_with(a, b, d);
    bool any = false;

    j.ok = d->whole ? mark(c, &b->ulid, MARK_DELETION, "",
                           STR("block exceeding the retention of its series"), &j.err)
                    : check_index(c, b, d, &any, &j.err) &&
                          (any || record_rewrites(c, b, rewrites, &j.err));
    j.corrupt = j.err.code == ERR_CORRUPT;
    if (any)
        step_replace(&j, drop_series, d, rewrites);
    return job_handle_result(&j, err);
}

static bool rewrite_group(struct compactor *c, const struct block_group *g, struct err *err)
{
    for (size_t i = 0; i < g->n; i++) {
        struct bucket_block *b = g->v[i];
        struct arena a;
        if (is_stopped(c, err))
            return false;
        if (b->marked[MARK_DELETION] || quarantine_contains(c, g, b))
            continue;

        arena_init(&a, ARENA_NO_LIMIT);
        struct due_rules d = find_due_rules(&a, c, b);
        bool ok = d.n == 0 || rewrite(c, g, b, &d, &a, err);
        arena_deinit(&a);
        if (!ok)
            return false;
    }
    return true;
}

bool rewrite_all(struct compactor *c, struct err *err)
{
    if (c->o.series_retention_count == 0)
        return true;
    if (!view_refresh(c, err))
        return false;
    for (size_t i = 0; i < c->groups.n; i++) {
        const struct block_group *g = &c->groups.v[i];
        if (!quarantine_contains(c, g, NULL) && !rewrite_group(c, g, err))
            return false;
    }
    return true;
}
