/* Persistence and replication of the rule groups of the ruler API.
 *
 * - A client receives its response only after the change is on disk. The lock is held during the
 *   write, so other callers may block.
 * - Messages from peers wait in `inbox` for a dedicated thread, so that the gossip thread never
 *   waits for the disk. Messages that do not fit are dropped, and peers send them again.
 * - The file `groups` is written after the namespace files, and startup rewrites those from it. A
 *   crash in between therefore leaves no partial change. */
#include "server/services/api_rules.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/loop_thread.h"
#include "rules/rule_file.h"

#define SUMMARY_MS      5000
#define INBOX_BYTES_MAX (16u << 20)
#define FILE_BYTES_MAX  ((size_t)128 << 20)

struct api_rules {
    struct api_rules_options options;
    struct mutex lock; /* Protects `groups` and its files. Rank: 1. */
    struct api_groups groups;
    bool save_failed; /* The last save failed, so the file `groups` is outdated. */

    /* The namespaces whose rule files are outdated because a write failed. */
    struct buf *unwritten;
    size_t unwritten_count, unwritten_capacity;

    struct mutex inbox_lock; /* Protects the three following fields. Rank: leaf. */
    struct buf inbox;
    bool is_open, is_posted;

    void (*changed)(void *arg);
    void *changed_arg;
    struct loop *loop;
    struct loop_thread thread;
    struct loop_timer timer;
    struct loop_call merge_call;
};

/* ---- persistence ---- */

/* Writes the rule file of a namespace, or removes it if the namespace is empty. */
static bool write_namespace(struct api_rules *r, struct str space, struct err *err)
{
    struct buf path = { 0 }, text = { 0 };
    struct err missing = { 0 };
    buf_printf(&path, "%.*s/", STR_ARG(r->options.dir));
    api_groups_file_name(space, &path);
    buf_c(&path, ".yaml");

    bool ok = true;
    if (api_groups_write_yaml(&r->groups, space, STR("groups"), &text))
        ok = fs_replace_file(r->options.fs, buf_view(&path), buf_view(&text), err);
    else if (!r->options.fs->remove(r->options.fs, buf_view(&path), &missing) &&
             missing.code != ERR_NOT_FOUND)
        ok = err_copy(err, &missing);
    buf_deinit(&path);
    buf_deinit(&text);
    return ok;
}

/* Writes the rule files of the namespaces that have changed or that an earlier call failed to
 * write. A failure does not stop the others, and err describes the first one. */
static bool write_namespaces(struct api_rules *r, bool *any, struct err *err)
{
    struct str space;
    *any = false;
    while (api_groups_unsaved(&r->groups, &space)) {
        *any = true;
        size_t i = 0;
        while (i < r->unwritten_count && !str_eq(buf_view(&r->unwritten[i]), space))
            i++;
        if (i == r->unwritten_count) {
            MEM_RESERVE(r->unwritten, r->unwritten_capacity, i + 1);
            r->unwritten[r->unwritten_count++] = (struct buf){ 0 };
            buf_str(&r->unwritten[i], space);
        }
    }

    size_t failed = 0;
    for (size_t i = 0; i < r->unwritten_count; i++) {
        if (write_namespace(r, buf_view(&r->unwritten[i]), failed ? &(struct err){ 0 } : err))
            buf_deinit(&r->unwritten[i]);
        else
            r->unwritten[failed++] = r->unwritten[i];
    }
    r->unwritten_count = failed;
    return failed == 0;
}

/* Persists all unsaved changes and sets *any if there were some. The caller holds the lock. */
static bool save(struct api_rules *r, bool *any, struct err *err)
{
    struct buf path = { 0 }, all = { 0 };
    bool ok = write_namespaces(r, any, err);

    /* A restart loads only the file `groups`, so it is written even if a rule file was not. */
    if (*any || r->save_failed) {
        buf_printf(&path, "%.*s/groups", STR_ARG(r->options.dir));
        api_groups_write(&r->groups, &all);
        r->save_failed = !fs_replace_file(r->options.fs, buf_view(&path), buf_view(&all),
                                          ok ? err : &(struct err){ 0 });
    }

    buf_deinit(&path);
    buf_deinit(&all);
    return (ok && !r->save_failed) || err_wrap(err, "failed to persist ruler API groups");
}

/* Reports a corrupt file `groups` and keeps a copy, because the next save replaces it. */
static void keep_damaged_file(struct api_rules *r, struct str path, struct str bytes,
                              const struct err *cause)
{
    struct buf copy = { 0 };
    struct err err = { 0 };
    log_error("Failed to load some rule groups of the ruler API; they are not evaluated until a "
              "peer or a client sends them again",
              LOG_STR("file", path), LOG_ERR(cause));

    buf_printf(&copy, "%.*s.damaged", STR_ARG(path));
    if (!fs_replace_file(r->options.fs, buf_view(&copy), bytes, &err))
        log_warn("Failed to keep a copy of a corrupt file", LOG_ERR(&err));
    buf_deinit(&copy);
}

/* Loads the file `groups`. Corruption does not fail startup, because the remaining rules must run. */
static bool load(struct api_rules *r, struct err *err)
{
    struct buf path = { 0 }, all = { 0 };
    struct err cause = { 0 };
    bool any;
    buf_printf(&path, "%.*s/groups", STR_ARG(r->options.dir));
    bool ok = fs_mkdir_all(r->options.fs, r->options.dir, err);
    if (ok && !fs_read_file(r->options.fs, buf_view(&path), FILE_BYTES_MAX, &all, &cause))
        ok = cause.code == ERR_NOT_FOUND || err_copy(err, &cause);
    else if (ok && !api_groups_read(&r->groups, buf_view(&all), clock_wall_ms(), &cause))
        keep_damaged_file(r, buf_view(&path), buf_view(&all), &cause);

    /* The groups were just read from the disk, so a full disk does not fail startup. */
    if (ok && !save(r, &any, err)) {
        ok = err->code == ERR_LIMIT;
        if (ok)
            log_warn("Failed to rewrite the rule files of the ruler API", LOG_ERR(err));
    }

    buf_deinit(&path);
    buf_deinit(&all);
    return ok || err_wrap(err, "--ruler.path");
}

/* ---- peers ---- */

/* Broadcasts the updates, if there are any, and frees the buffer. */
static void broadcast_updates(struct api_rules *r, struct buf *updates)
{
    if (updates->n && r->options.alerting)
        r->options.alerting->broadcast(r->options.alerting->arg, STR(API_RULES_GOSSIP_KEY),
                                       buf_view(updates));
    buf_deinit(updates);
}

void api_rules_receive(struct api_rules *r, struct str bytes)
{
    mutex_lock(&r->inbox_lock);
    bool post = r->is_open && !r->is_posted;
    if (r->inbox.n + bytes.n <= INBOX_BYTES_MAX)
        buf_str(&r->inbox, bytes);
    r->is_posted = r->is_posted || post;
    mutex_unlock(&r->inbox_lock);
    if (post)
        loop_post(r->loop, &r->merge_call);
}

/* Merges and persists the queued messages from peers, and broadcasts any response. */
static void merge_received(void *arg)
{
    struct api_rules *r = arg;
    struct buf response = { 0 };
    struct err err = { 0 };
    bool any;

    mutex_lock(&r->inbox_lock);
    struct buf received = r->inbox;
    r->inbox = (struct buf){ 0 };
    r->is_posted = false;
    mutex_unlock(&r->inbox_lock);

    mutex_lock(&r->lock);
    if (!api_groups_receive(&r->groups, buf_view(&received), clock_wall_ms(), &response, &err))
        log_debug("Failed to decode rule groups received from peer", LOG_ERR(&err));
    if (!save(r, &any, &err))
        log_error("Failed to persist rule groups received from peer", LOG_ERR(&err));
    mutex_unlock(&r->lock);

    buf_deinit(&received);
    broadcast_updates(r, &response);
    if (any)
        r->changed(r->changed_arg);
}

/* Broadcasts a summary of the local groups, which lets peers detect missed updates. */
static void summarize(void *arg)
{
    struct api_rules *r = arg;
    struct buf updates = { 0 };
    mutex_lock(&r->lock);
    api_groups_summary(&r->groups, clock_wall_ms(), &updates);
    mutex_unlock(&r->lock);
    broadcast_updates(r, &updates);
}

/* ---- clients ---- */

void api_rules_each(struct api_rules *r, void (*visit)(void *arg, const struct api_group *g),
                    void *arg)
{
    mutex_lock(&r->lock);
    for (size_t i = 0; i < r->groups.n; i++)
        if (r->groups.v[i]->text.n)
            visit(arg, r->groups.v[i]);
    mutex_unlock(&r->lock);
}

static bool read_groups(struct api_rules *r, const struct api_v1_ruler_request *q, struct buf *out,
                        struct err *err)
{
    const struct api_group *one = api_groups_get(&r->groups, q->space, q->group);
    if (q->group.n) {
        if (one)
            buf_str(out, one->text);
        return one || err_set(err, ERR_NOT_FOUND, "group does not exist");
    }

    struct str before = STR_EMPTY;
    for (size_t i = 0; i < r->groups.n; i++) {
        struct str space = r->groups.v[i]->space;
        if (!str_eq(space, before) && (q->space.n == 0 || str_eq(space, q->space)))
            (void)api_groups_write_yaml(&r->groups, space, space, out);
        before = space;
    }
    if (out->n == 0)
        buf_c(out, "{}\n");
    return true;
}

/* Validates a group like a rule file and stores it. */
static bool set_group(struct api_rules *r, const struct api_v1_ruler_request *q,
                      struct buf *updates, struct err *err)
{
    const struct config *c = reload_config(r->options.reload);
    const bool legacy = c && str_eq(c->global.prometheus.scrape.validation, STR("legacy"));
    const struct rule_file_options options = { .names = legacy ? NAMES_LEGACY : NAMES_UTF8,
                                               .features = r->options.features,
                                               .is_group = true };
    struct rule_file f;
    struct buf text = { 0 };
    config_release(c);

    bool ok = rule_file_parse(&f, q->body, &options);
    for (size_t i = 0; i < f.errors_count; i++)
        if (i == 0 || !str_eq(f.errors[i], f.errors[i - 1]))
            buf_printf(&text, "%s%.*s", i ? ", " : "", STR_ARG(f.errors[i]));

    if (ok) {
        rule_file_write_group(&f, 0, &text);
        ok = api_groups_set(&r->groups, q->space, f.groups[0].name, buf_view(&text),
                            clock_wall_ms(), updates, err);
    } else {
        err_set(err, ERR_INVALID, "%.*s", STR_ARG(buf_view(&text)));
    }
    buf_deinit(&text);
    rule_file_deinit(&f);
    return ok;
}

static bool delete_groups(struct api_rules *r, const struct api_v1_ruler_request *q,
                          struct buf *updates, struct err *err)
{
    bool any = false, ok = true;
    for (size_t i = 0; ok && i < r->groups.n; i++) {
        const struct api_group *g = r->groups.v[i];
        if (g->text.n == 0 || !str_eq(g->space, q->space) ||
            (q->group.n && !str_eq(g->name, q->group)))
            continue;
        any = true;
        ok =
            api_groups_set(&r->groups, g->space, g->name, STR_EMPTY, clock_wall_ms(), updates, err);
    }

    if (!any)
        return err_set(err, ERR_NOT_FOUND, "%s does not exist",
                       q->group.n ? "group" : "group namespace");
    return ok;
}

bool api_rules_handle_request(void *api_rules, const struct api_v1_ruler_request *q,
                              struct buf *out, struct err *err)
{
    struct api_rules *r = api_rules;
    struct buf updates = { 0 };
    bool any = false, ok;
    mutex_lock(&r->lock);
    if (q->action == RULER_READ) {
        ok = read_groups(r, q, out, err);
    } else if (q->action == RULER_EXPORT) {
        api_groups_write(&r->groups, out);
        ok = true;
    } else {
        ok = q->action == RULER_SET ? set_group(r, q, &updates, err)
                                    : delete_groups(r, q, &updates, err);

        /* Save even after an error, so that a "does not exist" response also holds on disk. */
        if (!save(r, &any, err)) {
            err->code = ERR_IO;
            ok = err_wrap(err, "the change was applied but not persisted on this replica");
        }
    }
    mutex_unlock(&r->lock);

    broadcast_updates(r, &updates);
    if (any)
        r->changed(r->changed_arg);
    return ok;
}

/* ---- life cycle ---- */

bool api_rules_start(const struct api_rules_options *options, struct api_rules **out,
                     struct err *err)
{
    struct api_rules *r = MEM_NEW(struct api_rules);
    *out = r;
    r->options = *options;
    mutex_init(&r->lock);
    mutex_init(&r->inbox_lock);
    r->loop = loop_new_timed("ruler");
    r->timer = (struct loop_timer){ .fire = summarize, .arg = r };
    r->merge_call = (struct loop_call){ .run = merge_received, .arg = r };
    return load(r, err);
}

bool api_rules_join(struct api_rules *r, void (*changed)(void *arg), void *arg, struct err *err)
{
    r->changed = changed;
    r->changed_arg = arg;
    if (r->options.alerting)
        loop_timer_every(r->loop, &r->timer, SUMMARY_MS);
    if (!loop_thread_start(&r->thread, "ruler", r->loop, err))
        return false;
    mutex_lock(&r->inbox_lock);
    r->is_open = true;
    mutex_unlock(&r->inbox_lock);
    return true;
}

void api_rules_stop(struct api_rules *r)
{
    if (!r)
        return;
    mutex_lock(&r->inbox_lock);
    r->is_open = false;
    mutex_unlock(&r->inbox_lock);
    loop_thread_stop(&r->thread);
}

void api_rules_free(struct api_rules *r)
{
    if (!r)
        return;
    api_rules_stop(r);
    loop_free(r->loop);
    api_groups_deinit(&r->groups);
    for (size_t i = 0; i < r->unwritten_count; i++)
        buf_deinit(&r->unwritten[i]);
    mem_free(r->unwritten);
    buf_deinit(&r->inbox);
    mutex_deinit(&r->inbox_lock);
    mutex_deinit(&r->lock);
    mem_free(r);
}
