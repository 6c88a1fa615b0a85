/* The metrics of the TSDB. Most have the names that Prometheus uses; the others start with
 * tocsin_tsdb_. */
#include "tsdb/db_int.h"

#include "base/minmax.h"

static const struct metric_desc head_metric_descs[] = {
    METRIC(GAUGE, struct head_stats, series, "prometheus_tsdb_head_series",
           "Series held in the head."),
    METRIC(GAUGE, struct head_stats, chunks, "prometheus_tsdb_head_chunks",
           "Chunks that belong to the series in the head."),
    METRIC(COUNTER, struct head_stats, series_created, "prometheus_tsdb_head_series_created_total",
           "Series added to the head."),
    METRIC(COUNTER, struct head_stats, series_removed, "prometheus_tsdb_head_series_removed_total",
           "Series evicted from the head because they had no samples left in it."),
    METRIC(COUNTER, struct head_stats, chunks_created, "prometheus_tsdb_head_chunks_created_total",
           "Chunks started in the head."),
    METRIC(COUNTER, struct head_stats, chunks_removed, "prometheus_tsdb_head_chunks_removed_total",
           "Chunks evicted from the head."),
    METRIC(COUNTER, struct head_stats, truncations, "prometheus_tsdb_head_truncations_total",
           "Times that old data was evicted from the head."),
    METRIC(COUNTER, struct head_stats, truncations_failed,
           "prometheus_tsdb_head_truncations_failed_total",
           "Always 0, because evicting old data from the head cannot fail in tocsin."),
    METRIC(COUNTER, struct head_stats, wal_corruptions, "prometheus_tsdb_wal_corruptions_total",
           "Times that corruption was found in the WAL."),
    METRIC(COUNTER, struct head_stats, mmap_corruptions,
           "prometheus_tsdb_mmap_chunk_corruptions_total",
           "Times that corruption was found in the chunks_head files."),
    METRIC(COUNTER, struct head_stats, checkpoints, "prometheus_tsdb_checkpoint_creations_total",
           "Attempts to write a WAL checkpoint."),
    METRIC(COUNTER, struct head_stats, checkpoints_failed,
           "prometheus_tsdb_checkpoint_creations_failed_total",
           "Attempts to write a WAL checkpoint that ended in an error."),
    METRIC(COUNTER, struct head_stats, checkpoint_deletions,
           "prometheus_tsdb_checkpoint_deletions_total",
           "Attempts to remove superseded WAL checkpoints."),
    METRIC(COUNTER, struct head_stats, appended_floats,
           "prometheus_tsdb_head_samples_appended_total", "Samples written to the head, by type.",
           "type=float"),
    METRIC(COUNTER, struct head_stats, appended_histograms,
           "prometheus_tsdb_head_samples_appended_total", "Samples written to the head, by type.",
           "type=histogram"),
    METRIC(COUNTER, struct head_stats, ooo_appended,
           "prometheus_tsdb_head_out_of_order_samples_appended_total",
           "Late samples accepted within out_of_order_time_window.", "type=float"),
    METRIC(COUNTER, struct head_stats, out_of_bounds, "prometheus_tsdb_out_of_bound_samples_total",
           "Samples rejected as older than the head accepts, while out_of_order_time_window is 0.",
           "type=float"),
    METRIC(COUNTER, struct head_stats, out_of_order, "prometheus_tsdb_out_of_order_samples_total",
           "Samples rejected as older than the newest of their series, while "
           "out_of_order_time_window is 0.",
           "type=float"),
    METRIC(COUNTER, struct head_stats, too_old, "prometheus_tsdb_too_old_samples_total",
           "Late samples rejected because they were outside out_of_order_time_window.",
           "type=float"),
    METRIC(COUNTER, struct head_stats, exemplars_appended,
           "prometheus_tsdb_exemplar_exemplars_appended_total",
           "Exemplars written to the exemplar buffer."),
    METRIC(COUNTER, struct head_stats, exemplars_out_of_order,
           "prometheus_tsdb_exemplar_out_of_order_exemplars_total",
           "Exemplars rejected because their series already had a newer one."),
    METRIC(GAUGE, struct head_stats, replay_seconds, "prometheus_tsdb_data_replay_duration_seconds",
           "Time spent rebuilding the head from disk at startup."),
    METRIC(GAUGE, struct head_stats, snapshot_loaded, "tocsin_tsdb_head_snapshot_loaded",
           "1 if the head was loaded from a snapshot at startup, 0 if the WAL was replayed."),
    METRIC(COUNTER, struct head_stats, snapshot_errors,
           "prometheus_tsdb_snapshot_replay_error_total",
           "Head snapshots that were discarded at startup because of corrupt or unreadable files."),
    METRIC(SUMMARY, struct head_stats, gc_seconds, "prometheus_tsdb_head_gc_duration_seconds",
           "Time spent evicting old chunks and series from the head."),
    METRIC(SUMMARY, struct head_stats, wal_truncate_seconds,
           "prometheus_tsdb_wal_truncate_duration_seconds",
           "Time spent writing a checkpoint and removing the WAL segments that it replaces."),
    METRIC(COUNTER, struct head_stats, checkpoint_deletions_failed,
           "prometheus_tsdb_checkpoint_deletions_failed_total",
           "Attempts to remove superseded WAL checkpoints that ended in an error."),
    METRIC(COUNTER, struct head_stats, wbl_corruptions, "tocsin_tsdb_wbl_corruptions_total",
           "Times that the write-behind log of out-of-order samples was repaired."),
    METRIC(COUNTER, struct head_stats, duplicates, "tocsin_tsdb_duplicate_samples_total",
           "Samples rejected because their series already had another value for that time."),
    METRIC(COUNTER, struct head_stats, unknown_refs, "tocsin_tsdb_replay_unknown_references_total",
           "WAL entries skipped during replay because they referred to an unknown series."),
    METRIC(COUNTER, struct head_stats, rejected, "tocsin_tsdb_rejected_samples_total",
           "Samples rejected because of a resource limit: a full disk with a full buffer, a new "
           "series beyond the memory budget, or too many chunks in a series."),
};

static const struct metric_desc db_metric_descs[] = {
    METRIC(COUNTER, struct tsdb_stats, compactions, "prometheus_tsdb_compactions_total",
           "Compactions run, whether from the head or from other blocks."),
    METRIC(COUNTER, struct tsdb_stats, compactions_failed,
           "prometheus_tsdb_compactions_failed_total", "Compactions that ended in an error."),
    METRIC(COUNTER, struct tsdb_stats, compactions_triggered,
           "prometheus_tsdb_compactions_triggered_total", "Compactions started."),
    METRIC(COUNTER, struct tsdb_stats, compactions_skipped,
           "prometheus_tsdb_compactions_skipped_total",
           "Always 0, because automatic compaction is never paused in tocsin."),
    METRIC(COUNTER, struct tsdb_stats, reloads, "prometheus_tsdb_reloads_total",
           "Scans of the TSDB directory for new and deleted blocks."),
    METRIC(COUNTER, struct tsdb_stats, reloads_failed, "prometheus_tsdb_reloads_failures_total",
           "Scans of the TSDB directory that ended in an error."),
    METRIC(COUNTER, struct tsdb_stats, retention_time_deletions,
           "prometheus_tsdb_time_retentions_total",
           "Times that time-based retention removed blocks."),
    METRIC(COUNTER, struct tsdb_stats, retention_size_deletions,
           "prometheus_tsdb_size_retentions_total",
           "Times that size-based retention removed blocks."),
    METRIC(COUNTER, struct tsdb_stats, vertical_compactions,
           "prometheus_tsdb_vertical_compactions_total",
           "Compactions that merged blocks with overlapping time ranges."),
    METRIC(HISTOGRAM, struct tsdb_stats, compaction_seconds,
           "prometheus_tsdb_compaction_duration_seconds", "Time that one compaction took."),
    METRIC(HISTOGRAM, struct tsdb_stats, tombstone_seconds,
           "prometheus_tsdb_tombstone_cleanup_seconds",
           "Time spent rewriting blocks without their deleted samples."),
    METRIC(GAUGE, struct tsdb_stats, clean_start, "prometheus_tsdb_clean_start",
           "1 if the previous process shut down cleanly, 0 if it left its lock file behind, -1 if "
           "locking is off."),
    METRIC(GAUGE, struct tsdb_stats, blocks, "prometheus_tsdb_blocks_loaded",
           "Local blocks that queries can read."),
    METRIC(GAUGE, struct tsdb_stats, blocks_bytes, "prometheus_tsdb_storage_blocks_bytes",
           "Disk space that the local blocks occupy."),
    METRIC(GAUGE, struct tsdb_stats, lowest, "prometheus_tsdb_lowest_timestamp",
           "Start of the data in the TSDB, in Unix milliseconds."),
    METRIC(GAUGE, struct tsdb_stats, lowest_s, "prometheus_tsdb_lowest_timestamp_seconds",
           "Start of the data in the TSDB, in Unix seconds."),
    METRIC(GAUGE, struct tsdb_stats, head_mint, "prometheus_tsdb_head_min_time",
           "Earliest time that the head covers, in Unix milliseconds."),
    METRIC(GAUGE, struct tsdb_stats, head_mint_s, "prometheus_tsdb_head_min_time_seconds",
           "Earliest time that the head covers, in Unix seconds."),
    METRIC(GAUGE, struct tsdb_stats, head_maxt, "prometheus_tsdb_head_max_time",
           "Time of the newest sample in the head, in Unix milliseconds."),
    METRIC(GAUGE, struct tsdb_stats, head_maxt_s, "prometheus_tsdb_head_max_time_seconds",
           "Time of the newest sample in the head, in Unix seconds."),
    METRIC(GAUGE, struct tsdb_stats, appenders, "prometheus_tsdb_head_active_appenders",
           "Write batches that are open and not yet committed or rolled back."),
    METRIC(GAUGE, struct tsdb_stats, wal_segment, "prometheus_tsdb_wal_segment_current",
           "Sequence number of the open WAL segment."),
    METRIC(GAUGE, struct tsdb_stats, wal_bytes, "prometheus_tsdb_wal_storage_size_bytes",
           "Disk space that the WAL occupies."),
    METRIC(GAUGE, struct tsdb_stats, head_chunks_bytes,
           "prometheus_tsdb_head_chunks_storage_size_bytes",
           "Disk space that the head's memory-mapped chunks occupy."),
    METRIC(COUNTER, struct tsdb_stats, wal_truncations, "prometheus_tsdb_wal_truncations_total",
           "Attempts to remove old WAL segments."),
    METRIC(COUNTER, struct tsdb_stats, wal_truncations_failed,
           "prometheus_tsdb_wal_truncations_failed_total",
           "Attempts to remove old WAL segments that ended in an error."),
    METRIC(COUNTER, struct tsdb_stats, wal_writes_failed, "prometheus_tsdb_wal_writes_failed_total",
           "Writes to the WAL that ended in an error."),
    METRIC(COUNTER, struct tsdb_stats, wal_syncs, "tocsin_tsdb_wal_syncs_total",
           "Times that a WAL segment was synced to disk."),
    METRIC(COUNTER, struct tsdb_stats, wal_records, "tocsin_tsdb_wal_records_total",
           "Records appended to the WAL."),
    METRIC(GAUGE, struct tsdb_stats, symbol_bytes, "prometheus_tsdb_symbol_table_size_bytes",
           "Bytes that the symbol tables of all local blocks occupy."),
    METRIC(GAUGE, struct tsdb_stats, retention_bytes, "prometheus_tsdb_retention_limit_bytes",
           "TSDB size above which old blocks are deleted; 0 if there is no such limit."),
    METRIC(GAUGE, struct tsdb_stats, retention_s, "prometheus_tsdb_retention_limit_seconds",
           "Age above which blocks are deleted; 0 if there is no such limit."),
    METRIC(GAUGE, struct tsdb_stats, exemplars, "prometheus_tsdb_exemplar_exemplars_in_storage",
           "Exemplars held in the exemplar buffer."),
    METRIC(GAUGE, struct tsdb_stats, exemplars_max, "prometheus_tsdb_exemplar_max_exemplars",
           "Capacity of the exemplar buffer. When it is full, new exemplars replace the oldest."),
    METRIC(GAUGE, struct tsdb_stats, blocks_quarantined, "tocsin_tsdb_blocks_quarantined",
           "Blocks in the TSDB directory that were moved aside or cannot be opened."),
    METRIC(COUNTER, struct tsdb_stats, unsent_segments_dropped,
           "tocsin_tsdb_unsent_segments_dropped_total",
           "WAL segments whose samples were given up before every remote write endpoint had them."),
    METRIC(GAUGE, struct tsdb_stats, stalled, "tocsin_tsdb_stalled",
           "1 while disk writes fail and samples are buffered in memory."),
    METRIC(GAUGE, struct tsdb_stats, ooo_window, "tocsin_tsdb_out_of_order_window_seconds",
           "Value of out_of_order_time_window."),
};

static void set_time(struct gauge *ms, struct gauge *seconds, int64_t t)
{
    gauge_set(ms, (double)t);
    gauge_set(seconds, (double)(t / 1000)); /* Prometheus truncates to whole seconds too. */
}

/* Advances a counter to the value of a total that is kept elsewhere. */
static void counter_advance_to(struct counter *c, uint64_t to)
{
    counter_add_shared(c, to - counter_get(c));
}

/* Updates the metrics that are computed at scrape time. */
static void collect(void *data, void *arg)
{
    struct tsdb_stats *stats = data;
    struct tsdb *db = arg;
    struct head *head = &db->head;
    uint64_t symbols = 0;
    int64_t lowest = time_load(&head->mint);

    set_time(&stats->head_mint, &stats->head_mint_s, time_load(&head->mint));
    set_time(&stats->head_maxt, &stats->head_maxt_s, time_load(&head->maxt));

    struct block_list blocks = tsdb_blocks(db, INT64_MIN, INT64_MAX);
    for (size_t i = 0; i < blocks.n; i++) {
        symbols += blocks.v[i]->index.symbols_count;
        lowest = min_i64(blocks.v[i]->meta.mint, lowest);
    }
    tsdb_blocks_release(&blocks);
    set_time(&stats->lowest, &stats->lowest_s, lowest);

    /* The index reader of a block keeps one byte per symbol in memory. */
    gauge_set(&stats->symbol_bytes, (double)symbols);
    gauge_set(&stats->appenders, (double)isolation_appenders_count(&head->isolation));

    gauge_set(&stats->wal_segment,
              (double)atomic_load_explicit(&head->wal.current_segment, memory_order_relaxed));
    gauge_set(&stats->wal_bytes,
              (double)wal_dir_bytes(db->fs, PATH("%.*s/" NAME_WAL, STR_ARG(tsdb_dir(db)))));
    gauge_set(&stats->head_chunks_bytes,
              (double)wal_dir_bytes(db->fs, PATH("%.*s/" NAME_CHUNKS_HEAD, STR_ARG(tsdb_dir(db)))));

    counter_advance_to(&stats->wal_records,
                       atomic_load_explicit(&head->wal.stats.records, memory_order_relaxed));
    counter_advance_to(&stats->wal_writes_failed,
                       atomic_load_explicit(&head->wal.stats.failed_writes, memory_order_relaxed));
    counter_advance_to(&stats->wal_truncations,
                       atomic_load_explicit(&head->wal.stats.truncations, memory_order_relaxed));
    counter_advance_to(
        &stats->wal_truncations_failed,
        atomic_load_explicit(&head->wal.stats.failed_truncations, memory_order_relaxed));
    counter_advance_to(&stats->wal_syncs,
                       atomic_load_explicit(&head->wal.stats.syncs, memory_order_relaxed));

    gauge_set(&stats->ooo_window, (double)time_load(&head->ooo.window_ms) / 1000);
    gauge_set(&stats->exemplars, (double)exemplar_ring_count(head->exemplars));
    gauge_set(&stats->exemplars_max, (double)exemplar_ring_max(head->exemplars));
    gauge_set(&stats->stalled, tsdb_is_stalled(db) ? 1 : 0);
}

void tsdb_register_metrics(struct tsdb *db, struct metric_registry *r)
{
    metric_registry_add(r, db_metric_descs, ARRAY_LEN(db_metric_descs), &db->stats, collect, db);
    metric_registry_add(r, head_metric_descs, ARRAY_LEN(head_metric_descs), &db->head.stats, NULL,
                        NULL);
}
