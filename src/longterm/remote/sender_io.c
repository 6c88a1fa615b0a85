/* Creates, keeps and removes queue managers as the configuration changes, and drives them all from
 * shared timers. */
#include "longterm/remote/sender_io.h"

#include "base/base64.h"
#include "base/crypto/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/yaml/emit.h"
#include "io/net/tls.h"
#include "io/os/fs_posix.h"
#include "longterm/remote/send/queue_manager_int.h"
#include "tsdb/block/file.h"

/* Commits are coalesced for this fraction of batch_send_deadline, since samples may wait that long
 * anyway. */
#define GATHER_PART   10
#define GATHER_MS_MAX 500

/* ---- commits ---- */

void remote_sender_committed(struct remote_sender *s, uint64_t floats, uint64_t histograms,
                             uint64_t exemplars, int64_t maxt)
{
    int64_t newest = atomic_load_explicit(&s->newest_t, memory_order_relaxed);
    counter_add_shared(&s->stats.in[OUT_FLOAT], floats);
    if (histograms)
        counter_add_shared(&s->stats.in[OUT_HISTOGRAM], histograms);
    if (exemplars)
        counter_add_shared(&s->stats.in[OUT_EXEMPLAR], exemplars);

    while (maxt > newest && !atomic_compare_exchange_weak(&s->newest_t, &newest, maxt))
        continue;

    if (!atomic_load_explicit(&s->active, memory_order_relaxed))
        return;
    atomic_fetch_add_explicit(&s->committed_items, floats + histograms + exemplars,
                              memory_order_relaxed);
    if (!atomic_load_explicit(&s->woken, memory_order_relaxed) && !atomic_exchange(&s->woken, true))
        loop_post(s->o.loop, &s->wake);
}

static void on_wake(void *arg)
{
    struct remote_sender *s = arg;
    int64_t wait_ms = GATHER_MS_MAX;
    for (size_t i = 0; i < s->queues_count; i++) {
        int64_t part = s->queues[i]->config->queue.batch_send_deadline_ms / GATHER_PART;
        wait_ms = part < wait_ms ? part : wait_ms;
    }
    loop_timer_in(s->o.loop, &s->gather, wait_ms);
}

static void on_gather_timer(void *arg)
{
    struct remote_sender *s = arg;
    atomic_store(&s->woken, false);
    for (size_t i = 0; i < s->queues_count; i++)
        queue_manager_pump(s->queues[i]);
}

/* Reports the WAL positions that the shards still need. */
static void report_wal_positions(struct remote_sender *s)
{
    struct tail_position *v = NULL;
    size_t n = 0;
    for (size_t i = 0; i < s->queues_count; i++) {
        const struct queue_manager *f = s->queues[i];
        v = mem_realloc_array(v, n + 2 * f->shards_count, sizeof *v);
        for (size_t k = 0; k < f->shards_count; k++) {
            const struct shard_progress p = shard_progress_of(f->shards[k]);
            v[n++] = p.done.record;
            v[n++] = p.in_flight_end.record;
        }
    }
    s->o.need_log(s->o.arg, v, n);
    mem_free(v);
}

static void on_tick(void *arg)
{
    struct remote_sender *s = arg;
    s->in.events = (double)atomic_exchange(&s->committed_items, 0);
    moving_rate_update(&s->in);
    for (size_t i = 0; i < s->queues_count; i++)
        queue_manager_tick(s->queues[i]);
    report_wal_positions(s);
}

/* ---- families ---- */

static void add_family(void *arg, struct str name, enum series_type type, struct str help,
                       struct str unit)
{
    family_table_add(arg, name, type, help, unit);
}

void sender_refresh_families(struct remote_sender *s, int64_t age_ms)
{
    mono_ms now = loop_now(s->o.loop);
    if (s->families.generation && mono_before(now, mono_add(s->families_at, age_ms)))
        return;
    s->families_at = now;
    s->o.families(s->o.arg, add_family, &s->families);
    family_table_end(&s->families);
}

/* ---- configurations ---- */

static void write_md5(struct buf *out, struct str text)
{
    uint8_t md5[MD5_BYTES];
    hash_md5(text, md5);
    hex_encode(str_of((const char *)md5, sizeof md5), out);
}

/* Appends the hash of an entry. As in Prometheus, it covers the YAML form with secrets hidden. */
static void write_hash(struct buf *out, const struct remote_write_config *c)
{
    struct buf text = { 0 };
    struct yaml_emitter *e = yaml_emitter_new(&text);
    bind_emit(e, &remote_write_config_bind, c);
    yaml_emit_finish(e);
    yaml_emitter_free(e);
    write_md5(out, buf_view(&text));
    buf_deinit(&text);
}

bool remote_sender_check(const struct remote_write_config *v, size_t n, struct err *err)
{
    struct buf *hashes = mem_alloc_array(n, sizeof *hashes);
    bool ok = true;

    for (size_t i = 0; ok && i < n; i++) {
        write_hash(&hashes[i], &v[i]);
        ok = tls_check_client_config(&v[i].http, fs_posix(), err) ||
             err_wrap(err, "remote_write[%zu]", i);
        for (size_t k = 0; ok && k < i; k++)
            if (str_eq(buf_view(&hashes[k]), buf_view(&hashes[i]))) {
                struct str url = queue_manager_redact_url(v[i].url);
                ok = err_set(
                    err, ERR_INVALID,
                    "duplicate remote write configs are not allowed, found duplicate for URL: %.*s",
                    STR_ARG(url));
                mem_free((void *)(uintptr_t)url.p);
            }
    }

    for (size_t i = 0; i < n; i++)
        buf_deinit(&hashes[i]);
    mem_free(hashes);
    return ok;
}

/* Appends the path of an entry's progress file. An entry is identified across restarts by its name
 * or, without one, by its URL and the number of earlier unnamed entries with that URL. */
static void write_path(struct buf *out, struct str dir, const struct remote_write_config *v,
                       size_t at)
{
    struct buf key = { 0 };
    size_t before = 0;
    for (size_t i = 0; i < at; i++)
        before += v[i].name.n == 0 && str_eq(v[i].url, v[at].url);

    if (v[at].name.n)
        buf_printf(&key, "name %.*s", STR_ARG(v[at].name));
    else
        buf_printf(&key, "url %zu %.*s", before, STR_ARG(v[at].url));
    buf_printf(out, "%.*s/", STR_ARG(dir));
    write_md5(out, buf_view(&key));
    buf_deinit(&key);
}

/* An entry of the configuration that is being applied. */
struct entry {
    const struct remote_write_config *config;
    struct buf hash, path;
    struct queue_manager *was; /* The queue manager that it succeeds, or NULL. */
};

/* The criteria for matching an entry to an existing queue manager, the most reliable first. */
enum likeness { SAME_TEXT, SAME_FILE, SAME_URL, MATCH_CRITERIA };

static void match_predecessor(struct remote_sender *s, struct entry *e, enum likeness by)
{
    for (size_t i = 0; !e->was && i < s->queues_count; i++) {
        struct queue_manager *f = s->queues[i];
        if (f && (by == SAME_TEXT   ? str_eq(f->hash, buf_view(&e->hash))
                  : by == SAME_FILE ? str_eq(f->file.path, buf_view(&e->path))
                                    : str_eq(f->config->url, e->config->url))) {
            e->was = f;
            s->queues[i] = NULL;
        }
    }
}

/* Removes the progress files of entries that no longer exist. An entry that is added again starts
 * at the end of the WAL. */
static void remove_unused_files(struct remote_sender *s, const struct entry *entries, size_t n)
{
    struct buf names = { 0 };
    struct err ignored;
    struct str rest, name;
    bool listed = s->o.fs->list(s->o.fs, s->o.dir, &names, &ignored);

    for (rest = buf_view(&names); listed && names_next(&rest, &name);) {
        bool used = false;
        for (size_t i = 0; i < n; i++)
            used =
                used || str_contains(buf_view(&entries[i].path), str_sub(name, 0, 2 * MD5_BYTES));
        if (!used && !s->o.fs->remove(s->o.fs, PATH("%.*s/%.*s", STR_ARG(s->o.dir), STR_ARG(name)),
                                      &ignored))
            log_warn("Failed to remove remote write progress file", LOG_ERR(&ignored));
    }
    buf_deinit(&names);
}

void remote_sender_apply(struct remote_sender *s, const struct remote_write_config *v, size_t n,
                         struct labels external, void *owner)
{
    struct queue_manager **queues = mem_alloc_array(n, sizeof(struct queue_manager *));
    struct entry *entries = mem_alloc_array(n, sizeof *entries);
    struct progress *before = mem_alloc_array(n, sizeof *before);
    struct err err = { 0 };

    if (n && !fs_mkdir_all(s->o.fs, s->o.dir, &err))
        log_error("Failed to save remote write progress", LOG_ERR(&err));
    for (size_t i = 0; i < n; i++) {
        entries[i].config = &v[i];
        write_hash(&entries[i].hash, &v[i]);
        write_path(&entries[i].path, s->o.dir, v, i);
    }

    for (enum likeness by = 0; by < MATCH_CRITERIA; by++)
        for (size_t i = 0; i < n; i++)
            match_predecessor(s, &entries[i], by);

    /* All queue managers that end must save their progress before a file passes to another entry.
     */
    for (size_t i = 0; i < n; i++) {
        struct queue_manager *f = entries[i].was;
        if (!s->applied) {
            progress_read(s->o.fs, buf_view(&entries[i].path), &before[i]);
        } else if (f && str_eq(f->hash, buf_view(&entries[i].hash)) &&
                   labels_eq(f->series.external, external)) {
            queues[i] = f;
        } else if (f) {
            before[i] = queue_manager_progress(f);
            queue_manager_free(f);
        }
    }

    for (size_t i = 0; i < s->queues_count; i++)
        if (s->queues[i])
            queue_manager_free(s->queues[i]);

    for (size_t i = 0; i < n; i++) {
        struct str hash = buf_view(&entries[i].hash), path = buf_view(&entries[i].path);
        if (queues[i])
            queue_manager_configure(queues[i], &v[i], external, owner);
        else
            queues[i] = queue_manager_new(s, &v[i], external, owner,
                                          v[i].name.n ? v[i].name : str_sub(hash, 0, 6), hash, path,
                                          &before[i]);
        if (!str_eq(queues[i]->file.path, path)) {
            progress_close(&queues[i]->file);
            progress_open(&queues[i]->file, s->o.fs, path);
            queue_manager_save(queues[i]);
        }
    }
    remove_unused_files(s, entries, n);

    for (size_t i = 0; i < n; i++) {
        buf_deinit(&entries[i].hash);
        buf_deinit(&entries[i].path);
        progress_deinit(&before[i]);
    }
    mem_free(entries);
    mem_free(before);
    mem_free(s->queues);

    s->queues = queues;
    s->queues_count = n;
    s->applied = true;
    atomic_store(&s->active, n > 0);
    report_wal_positions(s);

    if (n == 0)
        loop_timer_stop(s->o.loop, &s->tick);
    else if (!timer_is_armed(&s->tick.entry))
        loop_timer_every(s->o.loop, &s->tick, SHARDING_INTERVAL_MS);
}

/* ---- lifecycle ---- */

static void collect(void *stats, void *arg)
{
    const struct remote_sender *s = arg;
    int64_t newest = atomic_load(&s->newest_t);
    gauge_set(&((struct sender_stats *)stats)->highest, newest > 0 ? (double)(newest / 1000) : 0);
}

struct remote_sender *remote_sender_new(const struct remote_sender_options *options)
{
    struct remote_sender *s = MEM_NEW(struct remote_sender);
    s->o = *options;
    s->client = http_client_new(options->loop,
                                &(struct http_client_options){ .user_agent = options->user_agent });
    s->texts = symtab_new();
    s->writer.texts = s->texts;
    family_table_init(&s->families, s->texts);

    s->tick = (struct loop_timer){ .fire = on_tick, .arg = s };
    s->gather = (struct loop_timer){ .fire = on_gather_timer, .arg = s };
    s->wake = (struct loop_call){ .run = on_wake, .arg = s };

    metric_stats_init(sender_metrics, sender_metrics_count, &s->stats);
    metric_registry_add(options->registry, sender_metrics, sender_metrics_count, &s->stats, collect,
                        s);
    return s;
}

void remote_sender_free(struct remote_sender *s)
{
    if (!s)
        return;
    loop_timer_stop(s->o.loop, &s->tick);
    loop_timer_stop(s->o.loop, &s->gather);

    for (size_t i = 0; i < s->queues_count; i++)
        queue_manager_free(s->queues[i]);
    mem_free(s->queues);
    http_client_free(s->client);
    family_table_deinit(&s->families);
    message_writer_deinit(&s->writer);
    symtab_free(s->texts);
    metric_stats_deinit(sender_metrics, sender_metrics_count, &s->stats);
    mem_free(s);
}

void remote_sender_flush(struct remote_sender *s)
{
    for (size_t i = 0; i < s->queues_count; i++)
        queue_manager_flush(s->queues[i]);
}

bool remote_sender_is_drained(const struct remote_sender *s)
{
    for (size_t i = 0; i < s->queues_count; i++)
        if (!queue_manager_is_drained(s->queues[i]))
            return false;
    return true;
}
