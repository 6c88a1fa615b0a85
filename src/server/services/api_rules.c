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
    struct mutex lock; /* Protects `groups` and its files. Rank 1. */
    struct api_groups groups;
    bool save_failed; /* The last save failed, so the file `groups` is outdated. */

    /* The namespaces whose rule files are outdated because a write failed. */
    struct buf *unwritten;
    size_t unwritten_count, unwritten_capacity;

    struct mutex inbox_lock; /* Protects the three following fields. Rank 9. */
    struct buf inbox;
    bool is_open;   /* The thread runs and may be woken. */
    bool is_posted; /* merge_call is queued. */

    void (*changed)(void *arg);
    void *changed_arg;
    struct loop *loop;
    struct loop_thread thread;
    struct loop_timer timer;
    struct loop_call merge_call;
};

/* ---- persistence ---- */

/* Writes the rule file of a namespace, or removes it if the namespace is empty. */
static bool write_namespace(struct api_rules *rules, struct str space, struct err *err)
{
    struct buf path = { 0 }, text = { 0 };
    struct err remove_error = { 0 };
    buf_printf(&path, "%.*s/", STR_ARG(rules->options.dir));
    api_groups_file_name(space, &path);
    buf_c(&path, ".yaml");

    bool ok = true;
    if (api_groups_write_yaml(&rules->groups, space, STR("groups"), &text))
        ok = fs_replace_file(rules->options.fs, buf_view(&path), buf_view(&text), err);
    else if (!rules->options.fs->remove(rules->options.fs, buf_view(&path), &remove_error) &&
             remove_error.code != ERR_NOT_FOUND)
        ok = err_copy(err, &remove_error);
    buf_deinit(&path);
    buf_deinit(&text);
    return ok;
}

/* Writes the rule files of the namespaces that have changed or that an earlier call failed to
 * write. A failure does not stop the others, and err describes the first one. */
static bool write_namespaces(struct api_rules *rules, bool *has_changed, struct err *err)
{
    struct str space;
    *has_changed = false;

    /* Add each changed namespace to `unwritten`, unless it is already there. */
    while (api_groups_unsaved(&rules->groups, &space)) {
        *has_changed = true;
        size_t i = 0;
        while (i < rules->unwritten_count && !str_eq(buf_view(&rules->unwritten[i]), space))
            i++;
        if (i == rules->unwritten_count) {
            MEM_RESERVE(rules->unwritten, rules->unwritten_capacity, i + 1);
            rules->unwritten[rules->unwritten_count++] = (struct buf){ 0 };
            buf_str(&rules->unwritten[i], space);
        }
    }

    /* Write them all, and keep only those that failed in the list. */
    size_t failed = 0;
    for (size_t i = 0; i < rules->unwritten_count; i++) {
        struct err later_error = { 0 };
        if (write_namespace(rules, buf_view(&rules->unwritten[i]), failed ? &later_error : err))
            buf_deinit(&rules->unwritten[i]);
        else
            rules->unwritten[failed++] = rules->unwritten[i];
    }
    rules->unwritten_count = failed;
    return failed == 0;
}

/* Persists all unsaved changes and sets *has_changed if there were some. The caller holds the
 * lock. */
static bool save(struct api_rules *rules, bool *has_changed, struct err *err)
{
    struct buf path = { 0 }, contents = { 0 };
    bool ok = write_namespaces(rules, has_changed, err);

    /* A restart loads only the file `groups`, so it is written even if a rule file was not. */
    if (*has_changed || rules->save_failed) {
        buf_printf(&path, "%.*s/groups", STR_ARG(rules->options.dir));
        api_groups_write(&rules->groups, &contents);
        rules->save_failed = !fs_replace_file(rules->options.fs, buf_view(&path),
                                              buf_view(&contents), ok ? err : &(struct err){ 0 });
    }

    buf_deinit(&path);
    buf_deinit(&contents);
    return (ok && !rules->save_failed) || err_wrap(err, "failed to persist ruler API groups");
}

/* Reports a corrupt file `groups` and keeps a copy, because the next save replaces it. */
static void keep_damaged_file(struct api_rules *rules, struct str path, struct str bytes,
                              const struct err *cause)
{
    struct buf copy = { 0 };
    struct err err = { 0 };
    log_error("Failed to load some rule groups of the ruler API; they are not evaluated until a "
              "peer or a client sends them again",
              LOG_STR("file", path), LOG_ERR(cause));

    buf_printf(&copy, "%.*s.damaged", STR_ARG(path));
    if (!fs_replace_file(rules->options.fs, buf_view(&copy), bytes, &err))
        log_warn("Failed to keep a copy of a corrupt file", LOG_ERR(&err));
    buf_deinit(&copy);
}

/* Loads the file `groups`. Corruption does not fail startup, because the remaining rules must
 * run. */
static bool load(struct api_rules *rules, struct err *err)
{
    struct buf path = { 0 }, contents = { 0 };
    struct err cause = { 0 };
    bool has_changed;
    buf_printf(&path, "%.*s/groups", STR_ARG(rules->options.dir));
    bool ok = fs_mkdir_all(rules->options.fs, rules->options.dir, err);
    if (ok && !fs_read_file(rules->options.fs, buf_view(&path), FILE_BYTES_MAX, &contents, &cause))
        ok = cause.code == ERR_NOT_FOUND || err_copy(err, &cause);
    else if (ok && !api_groups_read(&rules->groups, buf_view(&contents), clock_wall_ms(), &cause))
        keep_damaged_file(rules, buf_view(&path), buf_view(&contents), &cause);

    /* The groups were just read from the disk, so a full disk does not fail startup. */
    if (ok && !save(rules, &has_changed, err)) {
        ok = err->code == ERR_LIMIT;
        if (ok)
            log_warn("Failed to rewrite the rule files of the ruler API", LOG_ERR(err));
    }

    buf_deinit(&path);
    buf_deinit(&contents);
    return ok || err_wrap(err, "--ruler.path");
}

/* ---- peers ---- */

/* Broadcasts the updates, if there are any, and frees the buffer. */
static void broadcast_updates(struct api_rules *rules, struct buf *updates)
{
    if (updates->n && rules->options.alerting)
        rules->options.alerting->broadcast(rules->options.alerting->arg, STR(API_RULES_GOSSIP_KEY),
                                           buf_view(updates));
    buf_deinit(updates);
}

void api_rules_receive(struct api_rules *rules, struct str bytes)
{
    mutex_lock(&rules->inbox_lock);
    bool post = rules->is_open && !rules->is_posted;
    if (rules->inbox.n + bytes.n <= INBOX_BYTES_MAX)
        buf_str(&rules->inbox, bytes);
    rules->is_posted = rules->is_posted || post;
    mutex_unlock(&rules->inbox_lock);
    if (post)
        loop_post(rules->loop, &rules->merge_call);
}

/* Merges and persists the queued messages from peers, and broadcasts any response. */
static void merge_received(void *arg)
{
    struct api_rules *rules = arg;
    struct buf response = { 0 };
    struct err err = { 0 };
    bool has_changed;

    mutex_lock(&rules->inbox_lock);
    struct buf received = rules->inbox;
    rules->inbox = (struct buf){ 0 };
    rules->is_posted = false;
    mutex_unlock(&rules->inbox_lock);

    mutex_lock(&rules->lock);
    if (!api_groups_receive(&rules->groups, buf_view(&received), clock_wall_ms(), &response, &err))
        log_debug("Failed to decode rule groups received from peer", LOG_ERR(&err));
    if (!save(rules, &has_changed, &err))
        log_error("Failed to persist rule groups received from peer", LOG_ERR(&err));
    mutex_unlock(&rules->lock);

    buf_deinit(&received);
    broadcast_updates(rules, &response);
    if (has_changed)
        rules->changed(rules->changed_arg);
}

/* Broadcasts a summary of the local groups, which lets peers detect missed updates. */
static void broadcast_summary(void *arg)
{
    struct api_rules *rules = arg;
    struct buf updates = { 0 };
    mutex_lock(&rules->lock);
    api_groups_summary(&rules->groups, clock_wall_ms(), &updates);
    mutex_unlock(&rules->lock);
    broadcast_updates(rules, &updates);
}

/* ---- clients ---- */

void api_rules_each(struct api_rules *rules,
                    void (*visit)(void *arg, const struct api_group *group), void *arg)
{
    mutex_lock(&rules->lock);
    for (size_t i = 0; i < rules->groups.n; i++)
        /* A group without text has been deleted. */
        if (rules->groups.v[i]->text.n)
            visit(arg, rules->groups.v[i]);
    mutex_unlock(&rules->lock);
}

/* Appends one group, one namespace or all namespaces as YAML. The groups are sorted by
 * namespace. */
static bool read_groups(struct api_rules *rules, const struct api_v1_ruler_request *request,
                        struct buf *out, struct err *err)
{
    const struct api_group *group = api_groups_get(&rules->groups, request->space, request->group);
    if (request->group.n) {
        if (group)
            buf_str(out, group->text);
        return group || err_set(err, ERR_NOT_FOUND, "group does not exist");
    }

    struct str previous_space = STR_EMPTY;
    for (size_t i = 0; i < rules->groups.n; i++) {
        struct str space = rules->groups.v[i]->space;
        if (!str_eq(space, previous_space) &&
            (request->space.n == 0 || str_eq(space, request->space)))
            (void)api_groups_write_yaml(&rules->groups, space, space, out);
        previous_space = space;
    }
    if (out->n == 0)
        buf_c(out, "{}\n");
    return true;
}

/* Validates a group like a rule file and stores it. */
static bool set_group(struct api_rules *rules, const struct api_v1_ruler_request *request,
                      struct buf *updates, struct err *err)
{
    const struct config *config = reload_config(rules->options.reload);
    const bool legacy =
        config && str_eq(config->prometheus->global.scrape.validation, STR("legacy"));
    const struct rule_file_options options = { .names = legacy ? NAMES_LEGACY : NAMES_UTF8,
                                               .features = rules->options.features,
                                               .is_group = true };
    struct rule_file file;
    struct buf text = { 0 };
    config_release(config);

    bool ok = rule_file_parse(&file, request->body, &options);
    for (size_t i = 0; i < file.errors_count; i++)
        buf_printf(&text, "%s%.*s", i ? ", " : "", STR_ARG(file.errors[i].text));

    if (ok) {
        rule_file_write_group(&file, /*group=*/0, &text);
        ok = api_groups_set(&rules->groups, request->space, file.groups[0].name, buf_view(&text),
                            clock_wall_ms(), updates, err);
    } else {
        err_set(err, ERR_INVALID, "%.*s", STR_ARG(buf_view(&text)));
    }
    buf_deinit(&text);
    rule_file_deinit(&file);
    return ok;
}

/* Deletes a group or a namespace. A deleted group stays with an empty text, so that the deletion
 * is replicated. */
static bool delete_groups(struct api_rules *rules, const struct api_v1_ruler_request *request,
                          struct buf *updates, struct err *err)
{
    bool found = false, ok = true;
    for (size_t i = 0; ok && i < rules->groups.n; i++) {
        const struct api_group *group = rules->groups.v[i];
        if (group->text.n == 0 || !str_eq(group->space, request->space) ||
            (request->group.n && !str_eq(group->name, request->group)))
            continue;
        found = true;
        ok = api_groups_set(&rules->groups, group->space, group->name, /*text=*/STR_EMPTY,
                            clock_wall_ms(), updates, err);
    }

    if (!found)
        return err_set(err, ERR_NOT_FOUND, "%s does not exist",
                       request->group.n ? "group" : "group namespace");
    return ok;
}

bool api_rules_handle_request(void *api_rules, const struct api_v1_ruler_request *request,
                              struct buf *out, struct err *err)
{
    struct api_rules *rules = api_rules;
    struct buf updates = { 0 };
    bool has_changed = false;
    bool ok;
    mutex_lock(&rules->lock);
    if (request->action == RULER_READ) {
        ok = read_groups(rules, request, out, err);
    } else if (request->action == RULER_EXPORT) {
        api_groups_write(&rules->groups, out);
        ok = true;
    } else {
        ok = request->action == RULER_SET ? set_group(rules, request, &updates, err)
                                          : delete_groups(rules, request, &updates, err);

        /* Save even after an error, so that a "does not exist" response also holds on disk. */
        if (!save(rules, &has_changed, err)) {
            err->code = ERR_IO;
            ok = err_wrap(err, "the change was applied but not persisted on this replica");
        }
    }
    mutex_unlock(&rules->lock);

    broadcast_updates(rules, &updates);
    if (has_changed)
        rules->changed(rules->changed_arg);
    return ok;
}

/* ---- life cycle ---- */

bool api_rules_start(const struct api_rules_options *options, struct api_rules **out,
                     struct err *err)
{
    struct api_rules *rules = MEM_NEW(struct api_rules);
    *out = rules;
    rules->options = *options;
    mutex_init(&rules->lock);
    mutex_init(&rules->inbox_lock);
    rules->loop = loop_new_timed("ruler");
    rules->timer = (struct loop_timer){ .fire = broadcast_summary, .arg = rules };
    rules->merge_call = (struct loop_call){ .run = merge_received, .arg = rules };
    return load(rules, err);
}

bool api_rules_join(struct api_rules *rules, void (*changed)(void *arg), void *arg, struct err *err)
{
    rules->changed = changed;
    rules->changed_arg = arg;
    if (rules->options.alerting)
        loop_timer_every(rules->loop, &rules->timer, SUMMARY_MS);
    if (!loop_thread_start(&rules->thread, "ruler", rules->loop, err))
        return false;
    mutex_lock(&rules->inbox_lock);
    rules->is_open = true;
    mutex_unlock(&rules->inbox_lock);
    return true;
}

void api_rules_stop(struct api_rules *rules)
{
    if (!rules)
        return;
    mutex_lock(&rules->inbox_lock);
    rules->is_open = false;
    mutex_unlock(&rules->inbox_lock);
    loop_thread_stop(&rules->thread);
}

void api_rules_free(struct api_rules *rules)
{
    if (!rules)
        return;
    api_rules_stop(rules);
    loop_free(rules->loop);
    api_groups_deinit(&rules->groups);
    for (size_t i = 0; i < rules->unwritten_count; i++)
        buf_deinit(&rules->unwritten[i]);
    mem_free(rules->unwritten);
    buf_deinit(&rules->inbox);
    mutex_deinit(&rules->inbox_lock);
    mutex_deinit(&rules->lock);
    mem_free(rules);
}
