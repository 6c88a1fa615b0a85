/* Tracks the groups and blocks whose jobs failed, so that the compactor skips them and continues
 * with the others. */
#include "longterm/compact/compactor_int.h"

#include "base/log.h"
#include "base/mem.h"

/* Hashes the ULIDs and marks of one block, or of the whole group if `one` is NULL. */
static uint64_t names_hash(const struct block_group *g, const struct bucket_block *one)
{
    uint64_t h = one ? 1 : g->n;
    for (size_t i = 0; i < (one ? 1 : g->n); i++) {
        const struct bucket_block *b = one ? one : g->v[i];
        h = str_hash(ulid_str(&b->ulid), h) +
            (b->marked[MARK_NO_COMPACT] || b->marked[MARK_NO_DOWNSAMPLE]);
    }
    return h;
}

static struct quarantine_entry *find_entry(struct compactor *c, struct str what)
{
    for (size_t i = 0; i < c->quarantine_count; i++)
        if (str_eq(buf_view(&c->quarantine[i].what), what))
            return &c->quarantine[i];
    return NULL;
}

static void remove_entry(struct compactor *c, struct quarantine_entry *a)
{
    ASSERT(a >= c->quarantine && a < c->quarantine + c->quarantine_count);
    struct str what = buf_view(&a->what);
    metric_vec_remove(c->stats.quarantined, &what);
    buf_deinit(&a->what);
    *a = c->quarantine[--c->quarantine_count];
}

bool quarantine_contains(struct compactor *c, const struct block_group *g,
                         const struct bucket_block *b)
{
    struct quarantine_entry *a = find_entry(c, name_of(g, b));
    if (!a)
        return false;

    a->seen = true;
    if (a->for_this_round || a->blocks == names_hash(g, b))
        return true;
    remove_entry(c, a);
    return false;
}

static struct quarantine_entry *find_or_add_entry(struct compactor *c, struct str what)
{
    struct quarantine_entry *a = find_entry(c, what);
    if (a)
        return a;
    MEM_RESERVE(c->quarantine, c->quarantine_capacity, c->quarantine_count + 1);
    a = &c->quarantine[c->quarantine_count++];
    *a = (struct quarantine_entry){ .seen = true };
    buf_str(&a->what, what);
    return a;
}

static void report_corruption(struct compactor *c, const struct block_group *g, struct str what,
                              const struct err *cause)
{
    struct buf labels = { 0 };
    labels_write(&labels, g->labels);
    log_error("Found corrupt or overlapping blocks, skipping their compaction until they change",
              LOG_STR("group", buf_view(&g->key)), LOG_STR("labels", buf_view(&labels)),
              LOG_STR("what", what), LOG_ERR(cause));
    counter_add(&c->stats.run_failures, 1);
    gauge_set(metric_vec_gauge(c->stats.quarantined, &what), 1);
    gauge_set(&c->stats.halted, 1);
    buf_deinit(&labels);
}

bool job_handle_result(struct job *j, struct err *err)
{
    struct compactor *c = j->c;
    const struct str what = name_of(j->group, j->block);
    if (j->ok)
        return true;
    if (j->err.code == ERR_CANCELLED || atomic_load(&c->stopped)) {
        *err = j->err;
        err->code = ERR_CANCELLED;
        return false;
    }

    struct quarantine_entry *a = find_or_add_entry(c, what);
    a->for_this_round = !j->corrupt;
    a->blocks = names_hash(j->group, j->block);
    if (j->corrupt) {
        report_corruption(c, j->group, what, &j->err);
        return true;
    }

    log_error("Failed to compact, downsample or rewrite blocks, retrying in the next compactor run",
              LOG_STR("what", what), LOG_ERR(&j->err));
    counter_add(&c->stats.retries, 1);
    if (c->first_error.code == ERR_NONE)
        c->first_error = j->err;
    return true;
}

void quarantine_begin_round(struct compactor *c)
{
    for (size_t i = c->quarantine_count; i-- > 0;) {
        c->quarantine[i].seen = false;
        if (c->quarantine[i].for_this_round)
            remove_entry(c, &c->quarantine[i]);
    }
    c->first_error = (struct err){ 0 };
}

void quarantine_end_round(struct compactor *c)
{
    for (size_t i = c->quarantine_count; i-- > 0;)
        if (!c->quarantine[i].seen)
            remove_entry(c, &c->quarantine[i]);
    gauge_set(&c->stats.halted, compactor_quarantined_count(c) > 0);
}

size_t compactor_quarantined_count(const struct compactor *c)
{
    size_t n = 0;
    for (size_t i = 0; i < c->quarantine_count; i++)
        n += !c->quarantine[i].for_this_round;
    return n;
}

void quarantine_deinit(struct compactor *c)
{
    while (c->quarantine_count)
        remove_entry(c, &c->quarantine[0]);
    mem_free(c->quarantine);
}
