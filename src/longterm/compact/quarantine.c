/* What is left alone, and why: nothing that is broken may stop anything else. */
#include "longterm/compact/compactor_int.h"

#include "base/log.h"
#include "base/mem.h"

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

static struct aside *find(struct compactor *c, struct str what)
{
    for (size_t i = 0; i < c->aside_count; i++)
        if (str_eq(buf_view(&c->aside[i].what), what))
            return &c->aside[i];
    return NULL;
}

static void drop(struct compactor *c, struct aside *a)
{
    ASSERT(a >= c->aside && a < c->aside + c->aside_count);
    struct str what = buf_view(&a->what);
    metric_vec_remove(c->stats.aside, &what);
    buf_deinit(&a->what);
    *a = c->aside[--c->aside_count];
}

bool aside_is(struct compactor *c, const struct block_group *g, const struct bucket_block *b)
{
    struct aside *a = find(c, name_of(g, b));
    if (!a)
        return false;
    a->seen = true;
    if (a->for_this_round || a->blocks == names_hash(g, b))
        return true;
    drop(c, a);
    return false;
}

static struct aside *put(struct compactor *c, struct str what)
{
    struct aside *a = find(c, what);
    if (a)
        return a;
    MEM_RESERVE(c->aside, c->aside_capacity, c->aside_count + 1);
    a = &c->aside[c->aside_count++];
    *a = (struct aside){ .seen = true };
    buf_str(&a->what, what);
    return a;
}

static void tell_damage(struct compactor *c, const struct block_group *g, struct str what,
                        const struct err *why)
{
    struct buf labels = { 0 };
    labels_write(&labels, g->labels);
    log_error("critical error detected; set aside until its blocks change, others go on",
              LOG_STR("group", buf_view(&g->key)), LOG_STR("labels", buf_view(&labels)),
              LOG_STR("what", what), LOG_ERR(why));
    counter_add(&c->stats.run_failures, 1);
    gauge_set(metric_vec_gauge(c->stats.aside, &what), 1);
    gauge_set(&c->stats.halted, 1);
    buf_deinit(&labels);
}

bool job_settle(struct job *j, struct err *err)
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
    struct aside *a = put(c, what);
    a->for_this_round = !j->damaged;
    a->blocks = names_hash(j->group, j->block);
    if (j->damaged) {
        tell_damage(c, j->group, what, &j->err);
        return true;
    }
    log_error("retriable error", LOG_STR("what", what), LOG_ERR(&j->err));
    counter_add(&c->stats.retries, 1);
    if (c->first.code == ERR_NONE)
        c->first = j->err;
    return true;
}

void aside_begin_round(struct compactor *c)
{
    for (size_t i = c->aside_count; i-- > 0;) {
        c->aside[i].seen = false;
        if (c->aside[i].for_this_round)
            drop(c, &c->aside[i]);
    }
    c->first = (struct err){ 0 };
}

void aside_end_round(struct compactor *c)
{
    for (size_t i = c->aside_count; i-- > 0;)
        if (!c->aside[i].seen)
            drop(c, &c->aside[i]);
    gauge_set(&c->stats.halted, compactor_aside(c) > 0);
}

size_t compactor_aside(const struct compactor *c)
{
    size_t n = 0;
    for (size_t i = 0; i < c->aside_count; i++)
        n += !c->aside[i].for_this_round;
    return n;
}

void aside_deinit(struct compactor *c)
{
    while (c->aside_count)
        drop(c, &c->aside[0]);
    mem_free(c->aside);
}
