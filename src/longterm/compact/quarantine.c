/* Tracks the groups and blocks whose jobs failed, so that the compactor skips them and continues
 * with the others. */
#include "longterm/compact/compactor_int.h"

#include "base/log.h"
#include "base/mem.h"

/* Hashes the ULIDs and marks of one block, or of the whole group if `one` is NULL. */
static uint64_t hash_blocks(const struct block_group *group, const struct bucket_block *one)
{
    const size_t count = one ? 1 : group->n;
    uint64_t hash = count;
    for (size_t i = 0; i < count; i++) {
        const struct bucket_block *block = one ? one : group->v[i];
        hash = str_hash(ulid_str(&block->ulid), hash);
        if (block->marked[MARK_NO_COMPACT] || block->marked[MARK_NO_DOWNSAMPLE])
            hash++;
    }
    return hash;
}

static struct quarantine_entry *find_entry(struct compactor *compactor, struct str name)
{
    for (size_t i = 0; i < compactor->quarantine_count; i++)
        if (str_eq(buf_view(&compactor->quarantine[i].name), name))
            return &compactor->quarantine[i];
    return NULL;
}

static void remove_entry(struct compactor *compactor, struct quarantine_entry *entry)
{
    ASSERT(entry >= compactor->quarantine &&
           entry < compactor->quarantine + compactor->quarantine_count);
    struct str name = buf_view(&entry->name);
    metric_vec_remove(compactor->stats.quarantined, &name);
    buf_deinit(&entry->name);
    *entry = compactor->quarantine[--compactor->quarantine_count];
}

bool quarantine_contains(struct compactor *compactor, const struct block_group *group,
                         const struct bucket_block *block)
{
    struct quarantine_entry *entry = find_entry(compactor, name_of(group, block));
    if (!entry)
        return false;

    entry->seen = true;
    /* A temporary failure lasts for the round. Any other ends when the blocks have changed. */
    if (entry->for_this_round || entry->blocks_hash == hash_blocks(group, block))
        return true;
    remove_entry(compactor, entry);
    return false;
}

static struct quarantine_entry *find_or_add_entry(struct compactor *compactor, struct str name)
{
    struct quarantine_entry *entry = find_entry(compactor, name);
    if (entry)
        return entry;
    MEM_RESERVE(compactor->quarantine, compactor->quarantine_capacity,
                compactor->quarantine_count + 1);
    entry = &compactor->quarantine[compactor->quarantine_count++];
    *entry = (struct quarantine_entry){ .seen = true };
    buf_str(&entry->name, name);
    return entry;
}

static void report_corruption(struct compactor *compactor, const struct block_group *group,
                              struct str name, const struct err *cause)
{
    struct buf labels = { 0 };
    labels_write(&labels, group->labels);
    log_error("Found corrupt or overlapping blocks, skipping their compaction until they change",
              LOG_STR("group", buf_view(&group->key)), LOG_STR("labels", buf_view(&labels)),
              LOG_STR("what", name), LOG_ERR(cause));
    counter_add(&compactor->stats.run_failures, 1);
    gauge_set(metric_vec_gauge(compactor->stats.quarantined, &name), 1);
    gauge_set(&compactor->stats.halted, 1);
    buf_deinit(&labels);
}

bool compactor_handle_result(struct job *job, struct err *err)
{
    struct compactor *compactor = job->compactor;
    const struct str name = name_of(job->group, job->block);
    if (job->ok)
        return true;
    if (job->err.code == ERR_CANCELLED || atomic_load(&compactor->stopped)) {
        *err = job->err;
        err->code = ERR_CANCELLED;
        return false;
    }

    struct quarantine_entry *entry = find_or_add_entry(compactor, name);
    entry->for_this_round = !job->corrupt;
    entry->blocks_hash = hash_blocks(job->group, job->block);
    if (job->corrupt) {
        report_corruption(compactor, job->group, name, &job->err);
        return true;
    }

    log_error("Failed to compact or downsample blocks, retrying in the next compactor run",
              LOG_STR("what", name), LOG_ERR(&job->err));
    counter_add(&compactor->stats.retries, 1);
    if (compactor->first_error.code == ERR_NONE)
        compactor->first_error = job->err;
    return true;
}

void quarantine_begin_round(struct compactor *compactor)
{
    for (size_t i = compactor->quarantine_count; i-- > 0;) {
        compactor->quarantine[i].seen = false;
        if (compactor->quarantine[i].for_this_round)
            remove_entry(compactor, &compactor->quarantine[i]);
    }
    compactor->first_error = (struct err){ 0 };
}

void quarantine_end_round(struct compactor *compactor)
{
    for (size_t i = compactor->quarantine_count; i-- > 0;)
        if (!compactor->quarantine[i].seen)
            remove_entry(compactor, &compactor->quarantine[i]);
    gauge_set(&compactor->stats.halted, compactor_quarantined_count(compactor) > 0);
}

size_t compactor_quarantined_count(const struct compactor *compactor)
{
    size_t n = 0;
    for (size_t i = 0; i < compactor->quarantine_count; i++)
        if (!compactor->quarantine[i].for_this_round)
            n++;
    return n;
}

void quarantine_deinit(struct compactor *compactor)
{
    while (compactor->quarantine_count)
        remove_entry(compactor, &compactor->quarantine[0]);
    mem_free(compactor->quarantine);
}
