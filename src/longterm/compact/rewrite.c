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

/* Returns whether the `rewrites` array of a meta.json records the rule with this text (W2). */
static bool was_applied(struct str rewrites, struct str text)
{
    json_t *list = js_parse(rewrites, &(struct err){ 0 });
    bool found = false;
    for (size_t i = 0; i < json_array_size(list) && !found; i++)
        found = js_find(js_at(json_array_get(list, i), "deletions_applied"), "request_id", text);
    json_decref(list);
    return found;
}

static void write_matchers(struct json_writer *writer, const struct matchers *matchers)
{
    jw_array(writer);
    for (size_t i = 0; i < matchers->n; i++) {
        jw_object(writer);
        jw_kv_i64(writer, STR("Type"), (int64_t)matchers->v[i].op);
        jw_kv(writer, STR("Name"), matchers->v[i].name);
        jw_kv(writer, STR("Value"), matchers->v[i].value);
        jw_object_end(writer);
    }
    jw_array_end(writer);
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
    bool whole; /* One of the rules matches every series of the block. */
};

/* Returns whether the external labels satisfy the rule, and sets *rest to its other matchers. */
static bool rule_applies(struct arena *arena, const struct series_retention *rule,
                         struct labels external, struct matchers *rest)
{
    rest->v = arena_alloc_array(arena, rule->matchers.n, sizeof *rest->v);
    rest->n = 0;
    for (size_t i = 0; i < rule->matchers.n; i++) {
        const struct matcher *matcher = &rule->matchers.v[i];
        if (!labels_has(external, matcher->name))
            rest->v[rest->n++] = *matcher;
        else if (!matcher_matches_value(matcher, labels_get(external, matcher->name)))
            return false;
    }
    return true;
}

static struct due_rules find_due_rules(struct arena *arena, const struct compactor *compactor,
                                       const struct bucket_block *block)
{
    struct due_rules due = { .v = arena_alloc_array(
                                 arena, compactor->options.series_retention_count, sizeof *due.v) };
    for (size_t i = 0; i < compactor->options.series_retention_count; i++) {
        const struct series_retention *rule = &compactor->options.series_retention[i];
        struct matchers rest;
        if (compactor->options.now() - block->meta.maxt <= rule->keep_ms ||
            was_applied(block->thanos.rewrites, rule->text) ||
            !rule_applies(arena, rule, block->thanos.labels, &rest))
            continue;
        due.whole |= rest.n == 0;
        due.v[due.n++] = (struct due_rule){ rule, rest };
    }
    return due;
}

/* Returns the block's `rewrites` array with an entry for the due rules appended. */
static struct str rewrites_with(struct arena *arena, const struct bucket_block *block,
                                const struct due_rules *due)
{
    ASSERT(due->n > 0);
    struct buf out = { 0 };
    struct json_writer writer;
    struct str old = block->thanos.rewrites;

    json_writer_init(&writer, &out);
    jw_object(&writer);
    jw_key_array(&writer, STR("sources"));
    jw_str(&writer, ulid_str(&block->ulid));
    jw_array_end(&writer);
    jw_key_array(&writer, STR("deletions_applied"));
    for (size_t i = 0; i < due->n; i++) {
        jw_object(&writer);
        jw_key(&writer, STR("matchers"));
        write_matchers(&writer, &due->v[i].rule->matchers);
        jw_kv(&writer, STR("request_id"), due->v[i].rule->text);
        jw_object_end(&writer);
    }
    jw_array_end(&writer);
    jw_object_end(&writer);

    /* The earlier entries are the text between the brackets of the old array. */
    struct str inner = str_starts(old, STR("[")) ? str_trim(str_sub(old, 1, old.n - 2)) : STR_EMPTY;
    return arena_printf(arena, "[%.*s%s%s]", STR_ARG(inner), inner.n ? "," : "",
                        arena_str_take(arena, &out).p);
}

/* ---- the block ---- */

/* Sets *any if the index has a series that matches one of the rules. */
static bool has_series(const struct index_reader *index, const struct due_rules *due, bool *any,
                       struct err *err)
{
    ASSERT(!due->whole); /* Every rule has series matchers. */
    struct arena arena;
    bool ok = true;
    arena_init(&arena, ARENA_NO_LIMIT);
    for (size_t i = 0; ok && !*any && i < due->n; i++) {
        struct index_reader reader = *index; /* The postings lookup needs a mutable reader. */
        struct postings *postings =
            postings_for_matchers(&reader.source, &arena, &due->v[i].rest, err);
        ok = postings != NULL;
        *any = ok && postings_next(postings);
    }
    arena_deinit(&arena);
    return ok;
}

/* Downloads only the index of the block and checks it for matching series. */
static bool check_index(struct compactor *compactor, const struct bucket_block *block,
                        const struct due_rules *due, bool *any, struct err *err)
{
    struct file_map map = { 0 };
    struct index_reader index;
    struct err ignored;
    struct str path = PATH("%.*s/%s.index", STR_ARG(compactor->options.dir), block->ulid.text);

    bool ok = fs_mkdir_all(compactor->options.fs, compactor->options.dir, err) &&
              bucket_get_file(compactor->options.bucket, PATH("%s/" NAME_INDEX, block->ulid.text),
                              compactor->options.fs, path, err) &&
              file_map_open(&map, compactor->options.fs, path, err) &&
              index_reader_open(&index, map.map.p, map.map.n, err);
    if (ok) {
        ok = has_series(&index, due, any, err);
        index_reader_close(&index);
    }

    file_map_close(&map);

    /* If the removal fails, the file does not exist or will be overwritten. */
    (void)!compactor->options.fs->remove(compactor->options.fs, path, &ignored);
    return ok;
}

/* Records the rules in meta.json without rewriting the block (W2). */
static bool record_rewrites(struct compactor *compactor, struct bucket_block *block,
                            struct str rewrites, struct err *err)
{
    block->thanos.rewrites = arena_str(&block->texts, rewrites);
    return bucket_block_put_meta(compactor->options.bucket, &block->meta, &block->thanos, err);
}

static bool drop_series(void *arg, struct block *block, struct err *err)
{
    const struct due_rules *due = arg;
    bool changed;
    ASSERT(!due->whole); /* A rule that matches the whole block marks it instead. */
    for (size_t i = 0; i < due->n; i++)
        if (!block_delete(block, &due->v[i].rest, INT64_MIN, INT64_MAX, &changed, err))
            return false;
    return true;
}

/* Applies the due rules to a block. It is deleted if they match all its series, and replaced if
 * they match some. Fails only with ERR_CANCELLED. */
static bool rewrite_block(struct compactor *compactor, const struct block_group *group,
                          struct bucket_block *block, struct due_rules *due, struct arena *arena,
                          struct err *err)
{
    ASSERT(!block->marked[MARK_DELETION]); /* The replacement would restore the deleted data. */
    struct job job = compactor_job_for(compactor, group, block);
    struct str rewrites = rewrites_with(arena, block, due);
    bool has_match = false;

    if (due->whole) {
        job.ok = compactor_mark_block(compactor, &block->ulid, MARK_DELETION, /*reason=*/"",
                                      STR("block exceeding the retention of its series"), &job.err);
    } else {
        job.ok = check_index(compactor, block, due, &has_match, &job.err);
        if (job.ok && !has_match)
            job.ok = record_rewrites(compactor, block, rewrites, &job.err);
    }
    job.corrupt = job.err.code == ERR_CORRUPT;
    if (has_match)
        compactor_job_replace(&job, drop_series, due, rewrites);
    return compactor_handle_result(&job, err);
}

static bool rewrite_group(struct compactor *compactor, const struct block_group *group,
                          struct err *err)
{
    for (size_t i = 0; i < group->n; i++) {
        struct bucket_block *block = group->v[i];
        struct arena arena;
        if (is_stopped(compactor, err))
            return false;
        if (block->marked[MARK_DELETION] || quarantine_contains(compactor, group, block))
            continue;

        arena_init(&arena, ARENA_NO_LIMIT);
        struct due_rules due = find_due_rules(&arena, compactor, block);
        bool ok = due.n == 0 || rewrite_block(compactor, group, block, &due, &arena, err);
        arena_deinit(&arena);
        if (!ok)
            return false;
    }
    return true;
}

bool compactor_rewrite_all(struct compactor *compactor, struct err *err)
{
    if (compactor->options.series_retention_count == 0)
        return true;
    if (!compactor_refresh_view(compactor, err))
        return false;
    for (size_t i = 0; i < compactor->groups.n; i++) {
        const struct block_group *group = &compactor->groups.v[i];
        if (!quarantine_contains(compactor, group, /*block=*/NULL) &&
            !rewrite_group(compactor, group, err))
            return false;
    }
    return true;
}
