/* A1  A client has its answer when the change is on the disk. The lock is held for that long: whoever asks may wait.
 * A2  What peers say waits in `inbox` for a thread of its own, so that the mesh does not wait for the disk. What does not fit is said again.
 * A3  `groups` is written after the namespaces' files, and a start writes these anew: a crash in between leaves nothing half done. */
#include "server/ruler/api_rules.h"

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
    const struct process *process;
    unsigned features;
    struct lock lock; /* guards groups and their files. Rank: 1 */
    struct api_groups groups;
    bool is_behind; /* `groups` on the disk is: the last save failed */

    struct lock inbox_lock; /* guards the three after it. Rank: leaf */
    struct buf inbox;
    bool is_open, is_posted;

    void (*changed)(void *arg);
    void *changed_arg;
    struct loop *loop;
    struct loop_thread thread;
    struct loop_timer timer;
    struct loop_call heard_call;
};

/* ---- the folder ---- */

static bool write_space(struct api_rules *r, struct str space, struct err *err)
{
    struct buf path = { 0 }, text = { 0 };
    struct err missing = { 0 };
    buf_printf(&path, "%.*s/", STR_ARG(r->process->options->ruler_path));
    api_groups_file_name(space, &path);
    buf_c(&path, ".yaml");
    bool ok = true;
    if (api_groups_write_yaml(&r->groups, space, STR("groups"), &text))
        ok = fs_replace_file(r->process->fs, buf_view(&path), buf_view(&text), err);
    else if (!r->process->fs->remove(r->process->fs, buf_view(&path), &missing) &&
             missing.code != ERR_NOT_FOUND)
        ok = err_copy(err, &missing);
    buf_deinit(&path);
    buf_deinit(&text);
    return ok;
}

/* With the lock. *any: something had changed. */
static bool save(struct api_rules *r, bool *any, struct err *err)
{
    struct buf path = { 0 }, all = { 0 };
    struct str space;
    bool ok = true;
    *any = false;
    while (api_groups_unsaved(&r->groups, &space)) {
        *any = true;
        ok = ok && write_space(r, space, err);
    }
    if ((*any || r->is_behind) && ok) {
        buf_printf(&path, "%.*s/groups", STR_ARG(r->process->options->ruler_path));
        api_groups_write(&r->groups, &all);
        ok = fs_replace_file(r->process->fs, buf_view(&path), buf_view(&all), err);
    }
    buf_deinit(&path);
    buf_deinit(&all);
    r->is_behind = !ok;
    return ok || err_wrap(err, "rules of the API cannot be kept");
}

static bool load(struct api_rules *r, struct err *err)
{
    struct buf path = { 0 }, all = { 0 }, nothing = { 0 };
    struct err missing = { 0 };
    bool any;
    buf_printf(&path, "%.*s/groups", STR_ARG(r->process->options->ruler_path));
    bool ok = fs_mkdir_all(r->process->fs, r->process->options->ruler_path, err);
    if (ok && !fs_read_file(r->process->fs, buf_view(&path), FILE_BYTES_MAX, &all, &missing) &&
        missing.code != ERR_NOT_FOUND)
        ok = err_copy(err, &missing);
    ok = ok && api_groups_hear(&r->groups, buf_view(&all), clock_wall_ms(), &nothing, err);
    if (ok &&
        !save(
            r, &any,
            err)) { /* all of it is in `groups` already: a disk that is full does not end the start */
        ok = err->code == ERR_LIMIT;
        if (ok)
            log_warn("The files of the API's rules were not written anew", LOG_ERR(err));
    }
    buf_deinit(&path);
    buf_deinit(&all);
    buf_deinit(&nothing);
    return ok || err_wrap(err, "--ruler.path");
}

/* ---- peers ---- */

static void tell(struct api_rules *r, struct buf *news)
{
    if (news->n && r->process->alerts.tell)
        r->process->alerts.tell(r->process->alerts.arg, STR(API_RULES_MESH_KEY), buf_view(news));
    buf_deinit(news);
}

void api_rules_heard(struct api_rules *r, struct str bytes)
{
    lock_take(&r->inbox_lock);
    bool post = r->is_open && !r->is_posted;
    if (r->inbox.n + bytes.n <= INBOX_BYTES_MAX)
        buf_str(&r->inbox, bytes);
    r->is_posted = r->is_posted || post;
    lock_give(&r->inbox_lock);
    if (post)
        loop_post(r->loop, &r->heard_call);
}

static void merge_heard(void *arg)
{
    struct api_rules *r = arg;
    struct buf answer = { 0 };
    struct err err = { 0 };
    bool any;
    lock_take(&r->inbox_lock);
    struct buf heard = r->inbox;
    r->inbox = (struct buf){ 0 };
    r->is_posted = false;
    lock_give(&r->inbox_lock);
    lock_take(&r->lock);
    if (!api_groups_hear(&r->groups, buf_view(&heard), clock_wall_ms(), &answer, &err))
        log_debug("What a peer says cannot be read", LOG_ERR(&err));
    if (!save(r, &any, &err))
        log_error("What a peer says is in force, but not on the disk", LOG_ERR(&err));
    lock_give(&r->lock);
    buf_deinit(&heard);
    tell(r, &answer);
    if (any)
        r->changed(r->changed_arg);
}

static void summarize(void *arg)
{
    struct api_rules *r = arg;
    struct buf news = { 0 };
    lock_take(&r->lock);
    api_groups_summary(&r->groups, clock_wall_ms(), &news);
    lock_give(&r->lock);
    tell(r, &news);
}

/* ---- clients ---- */

void api_rules_each(struct api_rules *r, void (*visit)(void *arg, const struct api_group *g),
                    void *arg)
{
    lock_take(&r->lock);
    for (size_t i = 0; i < r->groups.n; i++)
        if (r->groups.v[i]->text.n)
            visit(arg, r->groups.v[i]);
    lock_give(&r->lock);
}

static bool read_groups(struct api_rules *r, const struct api_v1_ruler_ask *q, struct buf *out,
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

/* Checked as a rule file is. */
static bool set_group(struct api_rules *r, const struct api_v1_ruler_ask *q, struct buf *news,
                      struct err *err)
{
    const struct config *c = reload_config(r->process->reload);
    const bool legacy = c && str_eq(c->global.prometheus.scrape.validation, STR("legacy"));
    const struct rule_file_options options = { .names = legacy ? NAMES_LEGACY : NAMES_UTF8,
                                               .features = r->features,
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
                            clock_wall_ms(), news, err);
    } else {
        err_set(err, ERR_INVALID, "%.*s", STR_ARG(buf_view(&text)));
    }
    buf_deinit(&text);
    rule_file_deinit(&f);
    return ok;
}

static bool delete_groups(struct api_rules *r, const struct api_v1_ruler_ask *q, struct buf *news,
                          struct err *err)
{
    bool any = false, ok = true;
    for (size_t i = 0; ok && i < r->groups.n; i++) {
        const struct api_group *g = r->groups.v[i];
        if (g->text.n == 0 || !str_eq(g->space, q->space) ||
            (q->group.n && !str_eq(g->name, q->group)))
            continue;
        any = true;
        ok = api_groups_set(&r->groups, g->space, g->name, STR_EMPTY, clock_wall_ms(), news, err);
    }
    if (!any)
        return err_set(err, ERR_NOT_FOUND, "%s does not exist",
                       q->group.n ? "group" : "group namespace");
    return ok;
}

bool api_rules_ask(void *api_rules, const struct api_v1_ruler_ask *q, struct buf *out,
                   struct err *err)
{
    struct api_rules *r = api_rules;
    struct buf news = { 0 };
    bool any = false, ok;
    lock_take(&r->lock);
    if (q->what == RULER_READ) {
        ok = read_groups(r, q, out, err);
    } else {
        ok = q->what == RULER_SET ? set_group(r, q, &news, err) : delete_groups(r, q, &news, err);
        if (!save(r, &any, err)) { /* "does not exist" has to be true on the disk, too */
            err->code = ERR_IO;
            ok = err_wrap(err, "in force, but not on this replica's disk");
        }
    }
    lock_give(&r->lock);
    tell(r, &news);
    if (any)
        r->changed(r->changed_arg);
    return ok;
}

/* ---- life ---- */

bool api_rules_start(const struct process *p, unsigned features, struct api_rules **out,
                     struct err *err)
{
    struct api_rules *r = MEM_NEW(struct api_rules);
    *out = r;
    r->process = p;
    r->features = features;
    lock_init(&r->lock);
    lock_init(&r->inbox_lock);
    r->loop = loop_new_timed("ruler");
    r->timer = (struct loop_timer){ .fire = summarize, .arg = r };
    r->heard_call = (struct loop_call){ .run = merge_heard, .arg = r };
    return load(r, err);
}

bool api_rules_join(struct api_rules *r, void (*changed)(void *arg), void *arg, struct err *err)
{
    r->changed = changed;
    r->changed_arg = arg;
    if (r->process->alerts.tell)
        loop_timer_every(r->loop, &r->timer, SUMMARY_MS);
    if (!loop_thread_start(&r->thread, "ruler", r->loop, err))
        return false;
    lock_take(&r->inbox_lock);
    r->is_open = true;
    lock_give(&r->inbox_lock);
    return true;
}

void api_rules_stop(struct api_rules *r)
{
    if (!r)
        return;
    lock_take(&r->inbox_lock);
    r->is_open = false;
    lock_give(&r->inbox_lock);
    loop_thread_stop(&r->thread);
}

void api_rules_free(struct api_rules *r)
{
    if (!r)
        return;
    api_rules_stop(r);
    loop_free(r->loop);
    api_groups_deinit(&r->groups);
    buf_deinit(&r->inbox);
    lock_deinit(&r->inbox_lock);
    lock_deinit(&r->lock);
    mem_free(r);
}
