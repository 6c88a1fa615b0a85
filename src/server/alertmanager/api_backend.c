/* What the API asks of the alert thread (server/api/backend.h). Questions are answered at once, from views; what changes something is
 * the keeper's to answer. */
#include "server/alertmanager/alert_thread_int.h"

#include "base/mem.h"
#include "server/alertmanager/gossip_thread.h"

static void answer(struct api_ask *q, bool ok)
{
    q->ok = ok;
    q->done(q);
}

static void read_view(void *arg)
{
    answer(arg, true);
}

static void answer_with_view(struct alert_thread *t, struct api_ask *q)
{
    if (!q->takes_long) {
        answer(q, true);
        return;
    }
    struct loop_call *call = ARENA_NEW(q->arena, struct loop_call);
    *call = (struct loop_call){ .run = read_view, .arg = q };
    loop_post(t->reader.loop, call);
}

void alert_thread_answer_unavailable(struct api_ask *q)
{
    err_set(&q->err, ERR_UNAVAILABLE, "the server is shutting down");
    answer(q, false);
}

/* ---- changes ---- */

static void ask_keeper(struct alert_thread *t, struct api_ask *q, enum keeper_what what)
{
    struct keeper_ask *ask = ARENA_NEW(q->arena, struct keeper_ask);
    *ask = (struct keeper_ask){ .what = what,
                                .user = q,
                                .specs = q->specs,
                                .specs_count = q->specs_count,
                                .silence = &q->silence_spec,
                                .id = q->id,
                                .id_out = q->id_out,
                                .err = &q->err };
    keeper_ask(t->keeper, alert_thread_now(t), ask);
    alert_thread_perform(t);
}

void alert_thread_answer_kept(struct keeper_ask *ask)
{
    answer(ask->user, ask->ok);
}

/* ---- questions ---- */

void alert_thread_answer_groups(struct alert_thread *t, bool stopping)
{
    struct dispatch *d = keeper_dispatch(t->keeper);
    if (!t->groups_waiting_count || (!stopping && !dispatch_loaded(d)))
        return;
    size_t n = t->groups_waiting_count;
    t->groups_waiting_count = 0;
    for (size_t i = 0; i < n; i++) {
        struct api_ask *q = t->groups_waiting[i];
        if (stopping) {
            alert_thread_answer_unavailable(q);
            continue;
        }
        q->now = alert_thread_now(t).wall;
        q->view = dispatch_view(d, q->now, true);
        answer_with_view(t, q);
    }
}

static void wait_for_groups(struct alert_thread *t, struct api_ask *q)
{
    MEM_RESERVE(t->groups_waiting, t->groups_waiting_capacity, t->groups_waiting_count + 1);
    t->groups_waiting[t->groups_waiting_count++] = q;
    alert_thread_answer_groups(t, false);
}

static void get_silence(struct alert_thread *t, struct api_ask *q)
{
    const struct silence *s = silence_store_get(keeper_silences(t->keeper), q->id);
    if (s)
        q->silence = silence_retain(s);
    else
        err_set(&q->err, ERR_NOT_FOUND, "silence not found");
    answer(q, s != NULL);
}

void alert_thread_cluster(struct alert_thread *t, struct arena *a, struct api_cluster *out)
{
    if (t->mesh)
        mesh_thread_status(t->mesh, a, out);
    else
        *out = (struct api_cluster){ .status = STR("disabled") };
}

static void look_up_way(struct alert_thread *t, struct keeper_now now, struct api_way *way)
{
    struct nflog *log = keeper_nflog(t->keeper);
    struct arena a;
    mono_ms next =
        dispatch_next_flush(keeper_dispatch(t->keeper), way->route, labels_fingerprint(way->group));
    way->next_flush =
        mono_before(next, MONO_NEVER) ? wire_time_to_ms(now.wall) + next.ms - now.mono.ms : 0;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < way->logged_count; i++, arena_reset(&a)) {
        struct api_logged *l = &way->logged[i];
        struct nflog_entry e;
        if (!nflog_timestamp(log, l->key, &e.timestamp) ||
            !nflog_query(log, &a, l->key, &e)) /* a query in vain counts as an error */
            continue;
        l->at = wire_time_to_ms(e.timestamp);
        for (size_t k = 0; k < e.firing_count; k++)
            l->has_alert |= e.firing[k] == way->alert;
    }
    arena_deinit(&a);
}

void alert_thread_handle_ask(struct alert_thread *t, struct api_ask *q)
{
    struct keeper_now now = alert_thread_now(t);
    if (keeper_is_stopping(t->keeper)) {
        alert_thread_answer_unavailable(q);
        return;
    }
    q->now = now.wall;
    switch (q->what) {
    case API_PUT_ALERTS:
        ask_keeper(t, q, KEEPER_PUT_ALERTS);
        return;
    case API_ALERTS:
        q->view = dispatch_view(keeper_dispatch(t->keeper), q->now, false);
        answer(q, true);
        return;
    case API_GROUPS:
        wait_for_groups(t, q);
        return;
    case API_SILENCES:
        q->silences = silence_store_view(keeper_silences(t->keeper));
        answer_with_view(t, q);
        return;
    case API_SILENCE_GET:
        get_silence(t, q);
        return;
    case API_SILENCE_SET:
        ask_keeper(t, q, KEEPER_SET_SILENCE);
        return;
    case API_SILENCE_EXPIRE:
        ask_keeper(t, q, KEEPER_EXPIRE_SILENCE);
        return;
    case API_STATUS:
        alert_thread_cluster(t, q->arena, &q->cluster);
        answer(q, true);
        return;
    case API_NODES:
        alert_rounds_nodes(t, q);
        answer(q, true);
        return;
    case API_HISTORY:
        q->history = history_log_view(t->history, wire_time_to_ms(q->now));
        for (size_t i = 0; i < q->ways_count; i++)
            look_up_way(t, now, q->ways[i]);
        answer_with_view(t, q);
        return;
    case API_COLLECT:
        keeper_collect(t->keeper, now);
        answer(q, true);
        return;
    case API_RELOAD: /* the main thread's */
        alert_thread_answer_unavailable(q);
        return;
    }
}
