/* Creates, keeps and removes queue managers as the configuration changes, and drives them all from
 * shared timers. */
#include "remote/sender_io.h"

#include "base/base64.h"
#include "base/bytes.h"
#include "base/crypto/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "io/net/tls.h"
#include "io/os/fs_posix.h"
#include "remote/send/matching_int.h"
#include "tsdb/block/file.h"

/* Commits are coalesced for batch_send_deadline divided by this number. The delay is small compared
 * with the time that a sample may wait for its batch. */
#define GATHER_DEADLINE_DIVISOR 10
#define GATHER_MS_MAX           500

/* An entry without a name is named after this many digits of its hash. */
#define DEFAULT_NAME_DIGITS 6

/* For this long, an entry that a reload has removed resumes at its position if it returns. */
#define REMOVED_KEPT_MS (5 * 60 * 1000)

/* ---- commits ---- */

void remote_sender_committed(struct remote_sender *sender, uint64_t floats, uint64_t histograms,
                             uint64_t exemplars, int64_t maxt)
{
    int64_t newest = atomic_load_explicit(&sender->newest_t, memory_order_relaxed);
    counter_add_shared(&sender->stats.in[OUT_FLOAT], floats);
    if (histograms)
        counter_add_shared(&sender->stats.in[OUT_HISTOGRAM], histograms);
    if (exemplars)
        counter_add_shared(&sender->stats.in[OUT_EXEMPLAR], exemplars);

    while (maxt > newest && !atomic_compare_exchange_weak(&sender->newest_t, &newest, maxt))
        continue;

    /* The sender is inactive while it has no endpoints. */
    if (!atomic_load_explicit(&sender->active, memory_order_relaxed))
        return;
    atomic_fetch_add_explicit(&sender->committed_items, floats + histograms + exemplars,
                              memory_order_relaxed);
    /* Wake the sender only once until on_gather_timer() has run. The plain load spares most commits
     * a write to the shared flag. */
    if (!atomic_load_explicit(&sender->woken, memory_order_relaxed) &&
        !atomic_exchange(&sender->woken, true))
        loop_post(sender->options.loop, &sender->wake);
}

static void on_wake(void *arg)
{
    struct remote_sender *sender = arg;
    int64_t wait_ms = GATHER_MS_MAX;
    for (size_t i = 0; i < sender->queues_count; i++) {
        int64_t part =
            sender->queues[i]->config->queue.batch_send_deadline_ms / GATHER_DEADLINE_DIVISOR;
        wait_ms = min_i64(part, wait_ms);
    }
    loop_timer_in(sender->options.loop, &sender->gather, wait_ms);
}

static void on_gather_timer(void *arg)
{
    struct remote_sender *sender = arg;
    atomic_store(&sender->woken, false);
    for (size_t i = 0; i < sender->queues_count; i++)
        queue_manager_pump(sender->queues[i]);
}

/* Reports the WAL positions that the shards still need. */
static void report_wal_positions(struct remote_sender *sender)
{
    struct tail_position *positions = NULL;
    size_t n = 0;
    for (size_t i = 0; i < sender->queues_count; i++) {
        const struct queue_manager *manager = sender->queues[i];
        positions = mem_realloc_array(positions, n + 2 * manager->shards_count, sizeof *positions);
        for (size_t k = 0; k < manager->shards_count; k++) {
            const struct shard_progress progress = shard_progress_of(manager->shards[k]);
            positions[n++] = progress.done.record;
            positions[n++] = progress.in_flight_end.record;
        }
    }
    sender->options.need_log(sender->options.arg, positions, n);
    mem_free(positions);
}

static void on_tick(void *arg)
{
    struct remote_sender *sender = arg;
    const uint64_t committed_items = atomic_exchange(&sender->committed_items, 0);
    sender->in.events = (double)committed_items;
    moving_rate_update(&sender->in);
    wal_history_add(&sender->history, sender->options.log_end_now(sender->options.arg));
    for (size_t i = 0; i < sender->queues_count; i++)
        queue_manager_tick(sender->queues[i], committed_items);
    report_wal_positions(sender);
}

/* ---- families ---- */

static void add_family(void *arg, struct str name, enum series_type type, struct str help,
                       struct str unit)
{
    family_table_add(arg, name, type, help, unit);
}

void sender_refresh_families(struct remote_sender *sender, int64_t age_ms)
{
    mono_ms now = loop_now(sender->options.loop);
    if (sender->families.generation && mono_before(now, mono_add(sender->families_at, age_ms)))
        return;
    sender->families_at = now;
    sender->options.families(sender->options.arg, add_family, &sender->families);
    family_table_end(&sender->families);
}

/* ---- configurations ---- */

static void write_md5(struct buf *out, struct str text)
{
    uint8_t md5[MD5_BYTES];
    hash_md5(text, md5);
    hex_encode(str_of((const char *)md5, sizeof md5), out);
}

/* Appends the hash of an entry. As in Prometheus, it covers the YAML form with secrets hidden. */
static void write_hash(struct buf *out, const struct remote_write_config *config)
{
    struct buf text = { 0 };
    bind_write(&text, &remote_write_config_bind, config);
    write_md5(out, buf_view(&text));
    buf_deinit(&text);
}

bool remote_sender_check(const struct remote_write_config *configs, size_t n, struct err *err)
{
    struct buf *hashes = mem_alloc_array(n, sizeof *hashes);
    bool ok = true;

    for (size_t i = 0; ok && i < n; i++) {
        write_hash(&hashes[i], &configs[i]);
        ok = tls_check_client_config(&configs[i].http, fs_posix(), err) ||
             err_wrap(err, "remote_write[%zu]", i);
        for (size_t k = 0; ok && k < i; k++)
            if (str_eq(buf_view(&hashes[k]), buf_view(&hashes[i]))) {
                struct str url = queue_manager_redact_url(configs[i].url);
                ok = err_set(
                    err, ERR_INVALID,
                    "duplicate remote write configs are not allowed, found duplicate for URL: %.*s",
                    STR_ARG(url));
                mem_free(discard_const(url.p));
            }
    }

    for (size_t i = 0; i < n; i++)
        buf_deinit(&hashes[i]);
    mem_free(hashes);
    return ok;
}

static uint32_t short_md5(struct str text)
{
    uint8_t md5[MD5_BYTES];
    hash_md5(text, md5);
    return get_le32(md5);
}

/* Hashes the settings that determine which samples go where. */
static uint32_t stream_hash(const struct remote_write_config *config)
{
    struct remote_write_config stream = *config;
    stream.name = STR_EMPTY;
    stream.timeout_ms = 0;
    stream.queue = (struct remote_queue_config){ 0 };
    stream.metadata = (struct remote_metadata_config){ 0 };

    struct buf hash = { 0 };
    write_hash(&hash, &stream);
    const uint32_t result = short_md5(buf_view(&hash));
    buf_deinit(&hash);
    return result;
}

/* Appends the path of a progress file. It follows from the entry's name or, without one, from its
 * URL and the number of earlier unnamed entries with that URL. */
static void write_path(struct buf *out, struct str dir, struct str name, struct str url,
                       size_t earlier_count)
{
    struct buf key = { 0 };
    if (name.n)
        buf_printf(&key, "name %.*s", STR_ARG(name));
    else
        buf_printf(&key, "url %zu %.*s", earlier_count, STR_ARG(url));
    buf_printf(out, "%.*s/", STR_ARG(dir));
    write_md5(out, buf_view(&key));
    buf_deinit(&key);
}

static struct entry describe_entry(struct str dir, const struct remote_write_config *configs,
                                   size_t index)
{
    const struct remote_write_config *config = &configs[index];
    struct entry entry = { .config = config };
    size_t earlier_count = 0;
    for (size_t i = 0; i < index; i++)
        earlier_count += configs[i].name.n == 0 && str_eq(configs[i].url, config->url);

    write_hash(&entry.hash, config);
    write_path(&entry.path, dir, config->name, config->url, earlier_count);
    write_path(&entry.unnamed_path, dir, STR_EMPTY, config->url, /*earlier_count=*/0);
    entry.identity = (struct progress_owner){ .url = short_md5(config->url),
                                              .stream = stream_hash(config),
                                              .config = short_md5(buf_view(&entry.hash)) };
    return entry;
}

static struct predecessor *add_predecessor(struct predecessors *list)
{
    MEM_RESERVE(list->v, list->capacity, list->n + 1);
    list->v[list->n] = (struct predecessor){ 0 };
    return &list->v[list->n++];
}

static void predecessor_deinit(struct predecessor *old)
{
    buf_deinit(&old->path);
    progress_deinit(&old->progress);
}

/* Returns the progress of an entry that has sent nothing of the WAL. */
static struct progress progress_at_beginning(void)
{
    struct progress progress = { .shards = 1, .v = MEM_NEW(struct shard_progress) };
    progress.v->newest_t = INT64_MIN;
    return progress;
}

/* Lists the running queue managers and takes over the recently removed entries. For the first
 * configuration, it lists the progress files. */
static struct predecessors find_predecessors(struct remote_sender *sender)
{
    struct fs *fs = sender->options.fs;
    struct predecessors list = { 0 };
    for (size_t i = 0; i < sender->queues_count; i++) {
        struct predecessor *old = add_predecessor(&list);
        old->manager = sender->queues[i];
        old->progress = queue_manager_progress(old->manager);
        buf_str(&old->path, old->manager->file.path);
    }

    for (size_t i = 0; i < sender->removed->n; i++) {
        struct predecessor *old = &sender->removed->v[i];
        if (mono_before(loop_now(sender->options.loop), old->kept_until))
            *add_predecessor(&list) = *old;
        else
            predecessor_deinit(old);
    }
    sender->removed->n = 0;

    struct buf names = { 0 };
    struct err err = { 0 };
    struct str name;
    if (!sender->applied && !fs->list(fs, sender->options.dir, &names, &err) &&
        err.code != ERR_NOT_FOUND)
        log_warn("Failed to read remote write progress, starting at the end of the WAL",
                 LOG_ERR(&err));
    for (struct str rest = buf_view(&names); file_names_next(&rest, &name);) {
        struct predecessor *old = add_predecessor(&list);
        buf_printf(&old->path, "%.*s/%.*s", STR_ARG(sender->options.dir), STR_ARG(name));

        /* A temporary file has no progress, so that it is only removed. */
        if (name.n == 2 * (size_t)MD5_BYTES &&
            !progress_read(fs, buf_view(&old->path), &old->progress))
            old->progress = progress_at_beginning();
    }
    buf_deinit(&names);
    return list;
}

/* Ends the queue manager of the entry's predecessor, and notes what the entry inherits. If nothing
 * has changed, returns that queue manager instead. */
static struct queue_manager *take_over(struct remote_sender *sender, struct entry *entry,
                                       struct labels external)
{
    if (!entry->predecessor)
        return NULL;
    if (entry->predecessor->is_removed) {
        const struct str url = queue_manager_redact_url(entry->config->url);
        log_info("A removed remote write entry has returned, and resumes at its position",
                 LOG_STR("url", url));
        mem_free(discard_const(url.p));
    }

    struct queue_manager *manager = entry->predecessor->manager;
    entry->predecessor->manager = NULL;
    if (manager && str_eq(manager->hash, buf_view(&entry->hash)) &&
        labels_eq(manager->series.external, external))
        return manager;

    if (manager && manager->identity.url == entry->identity.url)
        entry->inherited_end = manager->inherited_end;
    else
        entry->inherited_end = sender->options.log_end(sender->options.arg);
    if (manager)
        queue_manager_free(manager);
    return NULL;
}

/* Ends a predecessor that no entry continues, and reports its backlog as lost, because the WAL no
 * longer retains it. */
static void abandon(struct remote_sender *sender, struct predecessor *old)
{
    if (old->manager) {
        queue_manager_free(old->manager);
        old->manager = NULL;
        old->kept_until = mono_add(loop_now(sender->options.loop), REMOVED_KEPT_MS);
    }
    sender->options.abandon_log(sender->options.arg, progress_oldest(&old->progress));
}

/* Removes the file of a predecessor, unless an entry uses it. If its successor could not write a
 * file, as on a full disk, this one takes that place. */
static void remove_old_file(struct remote_sender *sender, const struct predecessor *old,
                            const struct entry *entries)
{
    struct fs *fs = sender->options.fs;
    const struct str path = buf_view(&old->path);
    const struct progress_file *unsaved = NULL;
    for (size_t i = 0; i < sender->queues_count; i++) {
        const struct progress_file *file = &sender->queues[i]->file;
        if (str_eq(file->path, path))
            return;
        if (entries[i].predecessor == old && !file->file)
            unsaved = file;
    }

    struct err err = { 0 };
    const bool ok =
        unsaved ? fs->rename(fs, path, unsaved->path, &err) : fs->remove(fs, path, &err);
    if (!ok && err.code != ERR_NOT_FOUND)
        log_warn("Failed to remove remote write progress file", LOG_ERR(&err));
}

static struct queue_manager *start_entry(struct remote_sender *sender, const struct entry *entry,
                                         struct labels external, void *owner)
{
    struct progress none = { 0 };
    const struct str name = entry->config->name, hash = buf_view(&entry->hash);
    const struct queue_start start = {
        .name = name.n ? name : str_sub(hash, 0, DEFAULT_NAME_DIGITS),
        .hash = hash,
        .path = buf_view(&entry->path),
        .identity = entry->identity,
        .before = entry->predecessor ? &entry->predecessor->progress : &none,
        .inherited_end = entry->inherited_end,
    };
    return queue_manager_new(sender, entry->config, external, owner, &start);
}

void remote_sender_apply(struct remote_sender *sender, const struct remote_write_config *configs,
                         size_t n, struct labels external, void *owner)
{
    struct queue_manager **queues = mem_alloc_array(n, sizeof(struct queue_manager *));
    struct entry *entries = mem_alloc_array(n, sizeof *entries);
    struct predecessors predecessors = find_predecessors(sender);
    struct err err = { 0 };

    /* As in Prometheus, even an unchanged entry connects again, and so follows a name that has a
     * new address. */
    http_client_reset(sender->client);

    if (n && !fs_mkdir_all(sender->options.fs, sender->options.dir, &err))
        log_error("Failed to save remote write progress", LOG_ERR(&err));
    for (size_t i = 0; i < n; i++)
        entries[i] = describe_entry(sender->options.dir, configs, i);
    predecessors_match(&predecessors, entries, n);

    /* All managers that end save their files before one passes to another entry. */
    for (size_t i = 0; i < n; i++)
        queues[i] = take_over(sender, &entries[i], external);
    for (size_t i = 0; i < predecessors.n; i++)
        if (predecessor_is_available(&predecessors.v[i]) && !predecessors.v[i].is_removed)
            abandon(sender, &predecessors.v[i]);

    for (size_t i = 0; i < n; i++) {
        const struct str path = buf_view(&entries[i].path);
        if (queues[i]) {
            queues[i]->identity = entries[i].identity; /* The hash omits a password in the URL. */
            queue_manager_configure(queues[i], &configs[i], external, owner);
        } else {
            queues[i] = start_entry(sender, &entries[i], external, owner);
        }
        /* The path of an unnamed entry depends on the entries before it, so it can change even for
         * a queue manager that was kept. */
        if (!str_eq(queues[i]->file.path, path)) {
            progress_close(&queues[i]->file);
            progress_open(&queues[i]->file, sender->options.fs, path);
            queue_manager_save(queues[i]);
        }
    }

    mem_free(sender->queues);
    sender->queues = queues;
    sender->queues_count = n;

    for (size_t i = 0; i < predecessors.n; i++) {
        struct predecessor *old = &predecessors.v[i];
        remove_old_file(sender, old, entries);
        old->is_removed = predecessor_is_available(old);
        if (old->is_removed)
            *add_predecessor(sender->removed) = *old;
        else
            predecessor_deinit(old);
    }
    for (size_t i = 0; i < n; i++) {
        buf_deinit(&entries[i].hash);
        buf_deinit(&entries[i].path);
        buf_deinit(&entries[i].unnamed_path);
    }
    mem_free(predecessors.v);
    mem_free(entries);

    sender->applied = true;
    atomic_store(&sender->active, n > 0);
    report_wal_positions(sender);

    if (n == 0) {
        loop_timer_stop(sender->options.loop, &sender->tick);
    } else if (!timer_is_armed(&sender->tick.entry)) {
        wal_history_add(&sender->history, sender->options.log_end(sender->options.arg));
        loop_timer_every(sender->options.loop, &sender->tick, SHARDING_INTERVAL_MS);
    }
}

/* ---- lifecycle ---- */

static void collect_metrics(void *stats, void *arg)
{
    const struct remote_sender *sender = arg;
    int64_t newest = atomic_load(&sender->newest_t);
    gauge_set(&((struct sender_stats *)stats)->highest, newest > 0 ? (double)(newest / 1000) : 0);
}

struct remote_sender *remote_sender_new(const struct remote_sender_options *options)
{
    struct remote_sender *sender = MEM_NEW(struct remote_sender);
    sender->options = *options;
    sender->client = http_client_new(
        options->loop, &(struct http_client_options){ .user_agent = options->user_agent });
    sender->removed = MEM_NEW(struct predecessors);
    sender->texts = symtab_new();
    sender->writer.texts = sender->texts;
    family_table_init(&sender->families, sender->texts);

    sender->tick = (struct loop_timer){ .fire = on_tick, .arg = sender };
    sender->gather = (struct loop_timer){ .fire = on_gather_timer, .arg = sender };
    sender->wake = (struct loop_call){ .run = on_wake, .arg = sender };

    metric_stats_init(sender_metrics, sender_metrics_count, &sender->stats);
    metric_registry_add(options->registry, sender_metrics, sender_metrics_count, &sender->stats,
                        collect_metrics, sender);
    return sender;
}

void remote_sender_free(struct remote_sender *sender)
{
    if (!sender)
        return;
    loop_timer_stop(sender->options.loop, &sender->tick);
    loop_timer_stop(sender->options.loop, &sender->gather);

    for (size_t i = 0; i < sender->queues_count; i++)
        queue_manager_free(sender->queues[i]);
    mem_free(sender->queues);
    for (size_t i = 0; i < sender->removed->n; i++)
        predecessor_deinit(&sender->removed->v[i]);
    mem_free(sender->removed->v);
    mem_free(sender->removed);
    http_client_free(sender->client);
    family_table_deinit(&sender->families);
    message_writer_deinit(&sender->writer);
    symtab_free(sender->texts);
    metric_stats_deinit(sender_metrics, sender_metrics_count, &sender->stats);
    mem_free(sender);
}

void remote_sender_flush(struct remote_sender *sender)
{
    for (size_t i = 0; i < sender->queues_count; i++)
        queue_manager_flush(sender->queues[i]);
}

bool remote_sender_is_drained(const struct remote_sender *sender)
{
    for (size_t i = 0; i < sender->queues_count; i++)
        if (!queue_manager_is_drained(sender->queues[i]))
            return false;
    return true;
}
