/* Creates, keeps and removes queue managers as the configuration changes, and drives them all from
 * shared timers. */
#include "remote/sender_io.h"

#include "base/base64.h"
#include "base/crypto/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "io/net/tls.h"
#include "io/os/fs_posix.h"
#include "remote/send/queue_manager_int.h"
#include "tsdb/block/file.h"

/* Commits are coalesced for batch_send_deadline divided by this number. The delay is small compared
 * with the time that a sample may wait for its batch. */
#define GATHER_DEADLINE_DIVISOR 10
#define GATHER_MS_MAX           500

/* An entry without a name is named after this many digits of its hash. */
#define DEFAULT_NAME_DIGITS 6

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
    sender->in.events = (double)atomic_exchange(&sender->committed_items, 0);
    moving_rate_update(&sender->in);
    for (size_t i = 0; i < sender->queues_count; i++)
        queue_manager_tick(sender->queues[i]);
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

/* Appends the path of an entry's progress file. An entry is identified across restarts by its name
 * or, without one, by its URL and the number of earlier unnamed entries with that URL. */
static void write_path(struct buf *out, struct str dir, const struct remote_write_config *configs,
                       size_t index)
{
    struct buf key = { 0 };
    size_t earlier_count = 0;
    for (size_t i = 0; i < index; i++)
        if (configs[i].name.n == 0 && str_eq(configs[i].url, configs[index].url))
            earlier_count++;

    if (configs[index].name.n)
        buf_printf(&key, "name %.*s", STR_ARG(configs[index].name));
    else
        buf_printf(&key, "url %zu %.*s", earlier_count, STR_ARG(configs[index].url));
    buf_printf(out, "%.*s/", STR_ARG(dir));
    write_md5(out, buf_view(&key));
    buf_deinit(&key);
}

/* An entry of the configuration that is being applied. */
struct entry {
    const struct remote_write_config *config;
    struct buf hash, path;
    struct queue_manager *predecessor; /* The queue manager that it succeeds, or NULL. */
};

/* The criteria for matching an entry to an existing queue manager, the most reliable first. */
enum match_criterion { SAME_CONFIG, SAME_FILE, SAME_URL, MATCH_CRITERIA };

static bool is_predecessor(const struct queue_manager *manager, const struct entry *entry,
                           enum match_criterion criterion)
{
    if (criterion == SAME_CONFIG)
        return str_eq(manager->hash, buf_view(&entry->hash));
    if (criterion == SAME_FILE)
        return str_eq(manager->file.path, buf_view(&entry->path));
    return str_eq(manager->config->url, entry->config->url);
}

/* Moves the first queue manager that matches from the sender to the entry, unless it has one. */
static void match_predecessor(struct remote_sender *sender, struct entry *entry,
                              enum match_criterion criterion)
{
    for (size_t i = 0; !entry->predecessor && i < sender->queues_count; i++) {
        struct queue_manager *manager = sender->queues[i];
        if (manager && is_predecessor(manager, entry, criterion)) {
            entry->predecessor = manager;
            sender->queues[i] = NULL;
        }
    }
}

/* Removes the progress files of entries that no longer exist. An entry that is added again starts
 * at the end of the WAL. */
static void remove_unused_files(struct remote_sender *sender, const struct entry *entries, size_t n)
{
    struct buf names = { 0 };
    struct err ignored;
    struct str rest, name;
    bool listed =
        sender->options.fs->list(sender->options.fs, sender->options.dir, &names, &ignored);

    rest = buf_view(&names);
    while (listed && file_names_next(&rest, &name)) {
        /* A file belongs to an entry if its name starts with the entry's MD5 in hexadecimal. */
        bool used = false;
        for (size_t i = 0; i < n; i++)
            used =
                used || str_contains(buf_view(&entries[i].path), str_sub(name, 0, 2 * MD5_BYTES));
        if (!used && !sender->options.fs->remove(
                         sender->options.fs,
                         PATH("%.*s/%.*s", STR_ARG(sender->options.dir), STR_ARG(name)), &ignored))
            log_warn("Failed to remove remote write progress file", LOG_ERR(&ignored));
    }
    buf_deinit(&names);
}

void remote_sender_apply(struct remote_sender *sender, const struct remote_write_config *configs,
                         size_t n, struct labels external, void *owner)
{
    struct queue_manager **queues = mem_alloc_array(n, sizeof(struct queue_manager *));
    struct entry *entries = mem_alloc_array(n, sizeof *entries);
    struct progress *resume_from = mem_alloc_array(n, sizeof *resume_from);
    struct err err = { 0 };

    if (!sender->applied) {
        sender->start_position = sender->options.log_end(sender->options.arg);
        sender->started_at = loop_now(sender->options.loop);
    }

    /* As in Prometheus, even an unchanged entry connects again, and so follows a name that has a
     * new address. */
    http_client_reset(sender->client);

    if (n && !fs_mkdir_all(sender->options.fs, sender->options.dir, &err))
        log_error("Failed to save remote write progress", LOG_ERR(&err));
    for (size_t i = 0; i < n; i++) {
        entries[i].config = &configs[i];
        write_hash(&entries[i].hash, &configs[i]);
        write_path(&entries[i].path, sender->options.dir, configs, i);
    }

    for (enum match_criterion criterion = 0; criterion < MATCH_CRITERIA; criterion++)
        for (size_t i = 0; i < n; i++)
            match_predecessor(sender, &entries[i], criterion);

    /* Find the position at which each entry starts. The first configuration reads it from the file.
     * Later, an unchanged entry keeps its queue manager, and a changed one takes over the progress.
     * All managers that end save their files before one passes to another entry. */
    for (size_t i = 0; i < n; i++) {
        struct queue_manager *manager = entries[i].predecessor;
        if (!sender->applied) {
            progress_read(sender->options.fs, buf_view(&entries[i].path), &resume_from[i]);
        } else if (manager && str_eq(manager->hash, buf_view(&entries[i].hash)) &&
                   labels_eq(manager->series.external, external)) {
            queues[i] = manager;
        } else if (manager) {
            resume_from[i] = queue_manager_progress(manager);
            queue_manager_free(manager);
        }
    }

    for (size_t i = 0; i < sender->queues_count; i++)
        if (sender->queues[i])
            queue_manager_free(sender->queues[i]);

    for (size_t i = 0; i < n; i++) {
        struct str hash = buf_view(&entries[i].hash), path = buf_view(&entries[i].path);
        if (queues[i])
            queue_manager_configure(queues[i], &configs[i], external, owner);
        else
            queues[i] = queue_manager_new(sender, &configs[i], external, owner,
                                          configs[i].name.n ? configs[i].name
                                                            : str_sub(hash, 0, DEFAULT_NAME_DIGITS),
                                          hash, path, &resume_from[i]);
        /* The path of an unnamed entry depends on the entries before it, so it can change even for
         * a queue manager that was kept. */
        if (!str_eq(queues[i]->file.path, path)) {
            progress_close(&queues[i]->file);
            progress_open(&queues[i]->file, sender->options.fs, path);
            queue_manager_save(queues[i]);
        }
    }
    remove_unused_files(sender, entries, n);

    for (size_t i = 0; i < n; i++) {
        buf_deinit(&entries[i].hash);
        buf_deinit(&entries[i].path);
        progress_deinit(&resume_from[i]);
    }
    mem_free(entries);
    mem_free(resume_from);
    mem_free(sender->queues);

    sender->queues = queues;
    sender->queues_count = n;
    sender->applied = true;
    atomic_store(&sender->active, n > 0);
    report_wal_positions(sender);

    if (n == 0)
        loop_timer_stop(sender->options.loop, &sender->tick);
    else if (!timer_is_armed(&sender->tick.entry))
        loop_timer_every(sender->options.loop, &sender->tick, SHARDING_INTERVAL_MS);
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
