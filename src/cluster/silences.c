/* Commands about silences. Each is planned against the store, its record proposed to the journal, and only what the disk has
 * taken is put in force, passed on and answered.
 *
 * C1  Between plan and answer an id belongs to one command; who names it meanwhile is planned after the answer. */
#include "cluster/engine_int.h"

static struct str named(const struct keeper_ask *ask)
{
    ASSERT(ask->what != KEEPER_PUT_ALERTS);
    return ask->what == KEEPER_SET_SILENCE ? ask->silence->id : ask->id;
}

void keeper_refuse(struct keeper *k, struct keeper_ask *ask, enum err_code code, const char *why)
{
    struct str id = named(ask);
    if (id.n && map_get(&k->busy, id) == ask)
        map_remove(&k->busy, id);
    silence_changes_deinit(&ask->changes);
    err_set(ask->err, code, "%s", why);
    keeper_answer(k, ask, false);
}

/* The records of a command are one record of the journal: all or nothing. */
static bool propose(struct keeper *k, struct keeper_ask *ask, struct err *err)
{
    buf_reset(&k->scratch);
    for (size_t i = 0; i < ask->changes.n; i++)
        silence_record_append(&k->scratch, ask->changes.v[i].silence);
    return journal_propose(k->journal, JOURNAL_SILENCE, buf_view(&k->scratch), &ask->ticket, err);
}

void keeper_plan(struct keeper *k, struct keeper_now now, struct keeper_ask *ask)
{
    struct str id = named(ask);
    struct err why = { 0 };
    if (k->given_up) {
        keeper_refuse(k, ask, ERR_IO, "the disk does not answer");
        return;
    }
    if (id.n && map_get(&k->busy, id)) { /* C1 */
        keeper_ask_add(&k->blocked, ask);
        return;
    }
    bool ok = ask->what == KEEPER_SET_SILENCE
                  ? silence_store_set(k->silences, now.wall, ask->silence, &k->o.rng, ask->id_out,
                                      &ask->changes, ask->err)
                  : silence_store_expire(k->silences, now.wall, id, &ask->changes, ask->err);
    if (!ok || ask->changes.n == 0) {
        keeper_answer(k, ask, ok);
        return;
    }
    if (!propose(k, ask, &why)) {
        keeper_refuse(k, ask, ERR_IO, why.text);
        return;
    }
    if (id.n)
        map_put(&k->busy, id, ask);
    k->has_command = true;
    keeper_wait(k, ask);
}

void keeper_carry_out(struct keeper *k, struct keeper_ask *ask)
{
    struct str id = named(ask);
    ASSERT(!id.n || map_get(&k->busy, id) == ask); /* C1 */
    if (id.n)
        map_remove(&k->busy, id);
    ASSERT(ask->changes.n > 0 && ask->changes.planned); /* not in force before it is written */
    silence_store_apply(k->silences, &ask->changes);
    for (size_t i = 0; i < ask->changes.n; i++) {
        struct keeper_effect *e = keeper_effect(k, KEEPER_CHANGED);
        e->change = ask->changes.v[i];
        silence_retain(e->change.silence);
        buf_reset(&k->scratch);
        silence_record_append(&k->scratch, ask->changes.v[i].silence);
        keeper_say(k, KEEPER_BROADCAST, STR("sil"), buf_view(&k->scratch));
    }
    silence_changes_deinit(&ask->changes);
    keeper_answer(k, ask, true);
}

void keeper_plan_blocked(struct keeper *k, struct keeper_now now)
{
    struct ask_list again = k->blocked;
    k->blocked = (struct ask_list){ .last = &k->blocked.first };
    struct keeper_ask *ask;
    while ((ask = keeper_ask_take(&again)) != NULL)
        keeper_plan(k, now, ask);
    ASSERT(k->blocked.n == 0 ||
           k->waiting.n > 0); /* C1: who is blocked is so by one that will be answered */
}
