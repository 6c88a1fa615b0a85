/* Whose turn it is among the replicas: upstream's timetable, and what tocsin nodes say to each other to be earlier than that, or
 * not to say a thing twice. The rule is in dispatch/nflog/lease.h.
 *
 *     own time           position (TURNS_MAX at most) * peer timeout after the run began; after a failure of its own the back-off, if that is later
 *     the lender         (first tocsin node in line) tries at its own time, unless it has lent its turn
 *     everybody else     asks from half a peer timeout before its own time on, or as soon as an attempt of anybody has failed:
 *
 *         --ask--> yes: tries at once      busy: asks again then, or when a failure is heard      silence: tries at its own time
 *
 * U1  Silence never holds a run back beyond its own time, but once for ANSWER, if the lender has spoken or gone missing since it was
 *     silent last. A question that is asked late leaves the others RETRY_LEAD to say "busy".
 * U2  A run that asks has something to say: it has been decided since the last log entry came.
 * U3  Who is trying and not overdue says "busy", and so does, to those behind it, who is about to try since the lender is silent. Only
 *     the lender says "yes", and to one at a time.
 * U4  An attempt is overdue when the receiver usually answers much sooner. Then the turn is free, and the replica offers the next ones
 *     to others before it tries again itself, until a receiver has answered it.
 * U5  An attempt before its own time is one more, and does not use up the one at that time: else a few bad seconds of the receiver would
 *     cost the turns of all replicas. If it is refused, or has hung for a whole peer timeout by then, that one is still made.
 * U6  Who failed slowly leaves a gap after each failure, the longer the fewer others have failed since: the turn goes round. */
#include "base/mem.h"
#include "dispatch/notify/notifier_int.h"

enum {
    ASK_MEMBERS_MAX =
        32, /* in a larger mesh only the lender is asked, and nobody for a turn that failed */
    ASK_GAP_FIRST_MS = 100, /* between one question and the next, doubled each time */
    ASK_GAP_MAX_MS = 1600,
    RETRY_LEAD_MS = 250,   /* so long before a retry it is asked whether anybody is at it */
    SLOW_FAILURE_MS = 250, /* a quicker one leaves a gap by the shortest back-off */
    AWAKE_MS = 1500,       /* after a pause, what was answered meanwhile has been read by then */
    PATIENCE_FACTOR =
        4, /* an answer that takes so many times longer than the slowest of late is overdue */
};

/* Of the peer timeout. */
static int64_t lead_ms(
    const struct notifier *nt) /* so long before its own time a run begins to ask */
{
    return nt->options.peer_timeout_ms / 2;
}
static int64_t answer_ms(
    const struct notifier *nt) /* an answer may take so long, and holds so long: not 0 */
{
    return nt->options.peer_timeout_ms < 10 ? 1 : nt->options.peer_timeout_ms / 10;
}
static int64_t loan_ms(
    const struct notifier *nt) /* the lender waits at least so long for who has its turn */
{
    return nt->options.peer_timeout_ms / 4;
}

static mono_ms later(mono_ms a, mono_ms b)
{
    return mono_before(a, b) ? b : a;
}

/* ---- How long a receiver takes ---- */

struct
    way { /* to one integration's receiver, by its name: a reload mostly changes something else */
    int64_t usual_ms;    /* the slowest answer of late; 0: none yet */
    mono_ms answered_at; /* the last one; 0: none yet */
    bool hangs;          /* the last attempt was overdue */
};

static struct way *way_of(const struct notifier *nt, const struct run *r)
{
    return map64_get(&nt->ways, r->way);
}

static struct way *make_way(struct notifier *nt, const struct run *r)
{
    struct way *w = way_of(nt, r);
    if (!w)
        map64_put(&nt->ways, r->way, w = MEM_NEW(struct way));
    return w;
}

void notify_ways_end(struct notifier *nt)
{
    struct way *w;
    for (size_t cursor = 0; (w = map64_next(&nt->ways, &cursor)) != NULL;)
        mem_free(w);
    map64_deinit(&nt->ways);
}

static int64_t clamp(int64_t v, int64_t low, int64_t high)
{
    return v < low ? low : v > high ? high : v;
}

/* When the attempt in flight is overdue, and others may take over: a little before upstream's next would; after half that time if the
 * receiver is known to be quick and answers nothing at all any more, and later if it is known to be slow. A way that hung last time
 * has to answer as the receiver usually does. */
static mono_ms overdue_at(const struct notifier *nt, const struct run *r)
{
    const struct way *w = way_of(nt, r);
    int64_t turn_ms =
        nt->options.peer_timeout_ms > 0 ? nt->options.peer_timeout_ms : OVERDUE_ALONE_MS;
    int64_t usual_ms = w ? PATIENCE_FACTOR * w->usual_ms : 0,
            last_ms = clamp(usual_ms, turn_ms - turn_ms / 30, CLAIM_BOUND_MS);
    mono_ms last = mono_add(r->sent_at, last_ms);
    if (w && w->hangs)
        return mono_add(r->sent_at, clamp(usual_ms, answer_ms(nt), last_ms));
    return w && w->usual_ms ? mono_min(last, mono_add(later(r->sent_at, w->answered_at),
                                                      clamp(usual_ms, turn_ms / 2, last_ms)))
                            : last;
}

static bool hangs(const struct notifier *nt, const struct run *r)
{
    const struct way *w = way_of(nt, r);
    return w && w->hangs;
}

/* Did the receiver itself say something? */
static bool is_answer(const struct notify_result *res)
{
    static const bool said[SEND_REASONS] = {
        [SEND_REASON_CLIENT] = true,
        [SEND_REASON_SERVER] = true,
        [SEND_REASON_AUTH] = true,
        [SEND_REASON_RATE_LIMITED] = true,
    };
    return res->verdict == SEND_DONE || said[res->reason];
}

static void note_hang(struct stage_call *c, const struct run *r)
{
    struct way *w = make_way(c->nt, r);
    if (!w->hangs)
        notify_notice(c->out, NOTIFY_NOTICE_HANGS, r->flush, r, STR_EMPTY);
    w->hangs = true;
}

/* It ended without an answer before it was overdue, by the flush's deadline or the integration's timeout, and not quickly. */
static bool was_silent(const struct notifier *nt, const struct run *r,
                       const struct notify_result *res)
{
    const struct way *w = way_of(nt, r);
    double usual_ms = w ? (double)w->usual_ms : 0, took_ms = res->seconds * 1000;
    bool begun = atomic_load_explicit(&r->n->begun, memory_order_relaxed);
    return begun && !r->slept && took_ms >= (double)loan_ms(nt) &&
           took_ms >= PATIENCE_FACTOR * usual_ms;
}

static void learn(struct stage_call *c, struct run *r, const struct notify_result *res)
{
    if (!is_answer(res)) {
        if (was_silent(c->nt, r, res))
            note_hang(c, r);
        return;
    }
    struct way *w = make_way(c->nt, r);
    w->answered_at = c->now;
    int64_t took_ms = r->slept ? 0 : (int64_t)(res->seconds * 1000) + 1,
            faded_ms = w->usual_ms - w->usual_ms / 8;
    w->usual_ms = took_ms > faded_ms ? took_ms : faded_ms;
    if (w->hangs)
        notify_notice(c->out, NOTIFY_NOTICE_ANSWERS_AGAIN, r->flush, r, STR_EMPTY);
    w->hangs = false;
}

/* ---- The lender ---- */

static bool is_lender(const struct notifier *nt)
{
    return nt->lender == nt->members.self;
}

static void say(struct notifier *nt, enum claim_kind kind, uint64_t key, uint32_t serial,
                uint32_t wait_ms, struct wire_time seen, struct str to, struct notify_out *out)
{
    ASSERT(!nt->alone && nt->members.self < nt->members.n);
    ASSERT(kind != CLAIM_YES || is_lender(nt)); /* U3 */
    struct notify_effect *e = notify_out_add(out, NOTIFY_CLAIM);
    e->claim = (struct claim_message){
        kind,   key,     arena_str(&out->arena, nt->members.v[nt->members.self].name),
        serial, wait_ms, seen
    };
    e->to = arena_str(&out->arena, to);
    counter_add(&nt->stats.claims_sent, 1);
}

static uint32_t next_serial(struct notifier *nt)
{
    if (++nt->last_serial == 0) /* 0 is no question */
        nt->last_serial = 1;
    return nt->last_serial;
}

/* Who is at it says "busy". */
static void look_round(struct notifier *nt, uint64_t key, struct wire_time seen,
                       struct notify_out *out)
{
    if (nt->members.n <= ASK_MEMBERS_MAX)
        say(nt, CLAIM_DUE, key, next_serial(nt), 0, seen, STR_EMPTY, out);
}

/* How long the receiver takes is only guessed by a lender that does not reach it. */
static bool recalls(struct notifier *nt, mono_ms now, uint64_t key)
{
    return claims_recall(nt->claims, now, key, answer_ms(nt) / 3);
}

/* ---- Own time ---- */

int64_t notify_turns_ms(const struct notifier *nt, size_t place)
{
    return (int64_t)(place < TURNS_MAX ? place : TURNS_MAX) * nt->options.peer_timeout_ms;
}

/* Upstream counts its position when the wait begins; who leaves later shortens it. */
mono_ms notify_turn_planned(const struct run *r)
{
    const struct notifier *nt = r->flush->nt;
    return mono_add(r->begun_at,
                    notify_turns_ms(nt, r->place < nt->members.self ? r->place : nt->members.self));
}

static mono_ms own_time(const struct run *r)
{
    return r->tries ? later(notify_turn_planned(r), r->next_at) : notify_turn_planned(r);
}

/* Its own back-off holds, whatever the others allow. */
static mono_ms earliest(const struct run *r)
{
    return r->tries ? r->next_at : r->begun_at;
}

/* From when on it asks whether anybody is at it. */
static mono_ms ask_from(const struct run *r)
{
    return mono_add(own_time(r), r->tries ? -RETRY_LEAD_MS : -lead_ms(r->flush->nt));
}

/* Whose attempt for the same log entry is in flight on this node (an abandoned flush, a sibling route); NULL: nobody's. */
static struct run *twin_in_flight(const struct run *r)
{
    ASSERT(!r->attempt);
    for (struct run *t = map64_get(&r->flush->nt->by_claim, r->claim); t; t = t->same)
        if (t->attempt && str_eq(t->key, r->key))
            return t;
    return NULL;
}

static void cancel(struct stage_call *c, struct run *r)
{
    ASSERT(r->attempt);
    if (!r->cancelled)
        notify_out_add(c->out, NOTIFY_CANCEL)->attempt.id = r->attempt;
    r->called_off = r->cancelled = true;
}

static bool may_borrow(const struct stage_call *c, const struct run *r)
{
    const struct notifier *nt = c->nt;
    return nt->members.n <= ASK_MEMBERS_MAX && !hangs(nt, r) &&
           claims_offered(nt->claims, c->now, r->claim, lead_ms(nt));
}

/* A new lender, or one after a pause: somebody else may have begun in its absence. */
static bool is_back(const struct notifier *nt, mono_ms now)
{
    return is_lender(nt) && mono_before(now, nt->back_until);
}

bool notify_turn_asks(const struct stage_call *c, const struct run *r)
{
    bool free = c->nt->alone || (is_lender(c->nt) && !is_back(c->nt, c->now));
    return !free && !mono_before(c->now, r->go_until);
}

mono_ms notify_turn_due(struct stage_call *c, struct run *r)
{
    struct notifier *nt = c->nt;
    struct run *twin = twin_in_flight(r);
    if (twin && twin->overdue && twin->flush->abandoned) /* the reload may have mended just that */
        cancel(c, twin);
    if (twin)
        return r->flush->deadline; /* woken when that has ended */
    mono_ms own = own_time(r), at = own;
    if (nt->alone)
        return own;
    if (is_lender(nt)) {
        if (recalls(nt, c->now, r->claim))
            look_round(nt, r->claim, notify_entry_time(nt, r->key), c->out);
        at = later(later(own, claims_lent_until(nt->claims, r->claim)),
                   later(r->offered_until, r->busy_until));
    } else if (r->serial) {
        return c->now;
    } else if (mono_before(c->now, r->go_until)) {
        return earliest(r);
    } else {
        at = ask_from(r);
        if (may_borrow(c, r))
            at = mono_min(at, earliest(r));
        at = later(at, r->busy_until);
    }
    at = later(at, claims_stands_back_until(nt->claims, r->claim, answer_ms(nt) / 3)); /* U6 */
    if (mono_before(own, at) && mono_before(c->now, at))
        counter_add(&nt->stats.claims_waited, 1);
    return at;
}

/* ---- Asking ---- */

static struct str lender_name(const struct notifier *nt)
{
    ASSERT(nt->lender < nt->members.n);
    return nt->members.v[nt->lender].name;
}

/* U1: from when on silence says that nobody is at it. */
static mono_ms silence_over(const struct run *r)
{
    const struct notifier *nt = r->flush->nt;
    ASSERT(r->serial && nt->lender < nt->members.n);
    bool may_be_gone =
        is_lender(nt) || nt->members.v[nt->lender].absent; /* nobody has to answer then */
    int64_t wait_ms = may_be_gone ? answer_ms(nt) / 3 : answer_ms(nt);
    if (nt->lender_silent && !is_lender(nt))
        wait_ms = 0;
    /* A third may be woken by the same recovery of the receiver. In so long one of the two asks while the other is at it. */
    if (!is_lender(nt) && nt->members.n > 2 && wait_ms < RETRY_LEAD_MS)
        wait_ms = RETRY_LEAD_MS;
    return later(own_time(r), mono_add(r->asked_at, wait_ms));
}

static void ask(struct stage_call *c, struct run *r)
{
    struct notifier *nt = c->nt;
    ASSERT(r->serial && !r->undecided); /* U2 */
    bool to_all = r->due && nt->members.n <= ASK_MEMBERS_MAX;
    say(nt, r->due ? CLAIM_DUE : CLAIM_ASK, r->claim, r->serial, 0, notify_entry_time(nt, r->key),
        to_all ? STR_EMPTY : lender_name(nt), c->out);
    r->ask_at = mono_add(c->now, r->ask_gap_ms);
    mono_ms last = mono_add(silence_over(r), -ASK_GAP_FIRST_MS); /* who was silent may be back */
    if (mono_before(c->now, last))
        r->ask_at = mono_min(r->ask_at, last);
    r->ask_gap_ms = r->ask_gap_ms * 2 < ASK_GAP_MAX_MS ? r->ask_gap_ms * 2 : ASK_GAP_MAX_MS;
}

static void begin_question(struct stage_call *c, struct run *r, bool due)
{
    r->serial = r->last_serial = next_serial(c->nt);
    r->due = due;
    r->asked_at = c->now;
    r->ask_gap_ms = ASK_GAP_FIRST_MS;
    ask(c, r);
}

static void offer(struct stage_call *c, const struct run *r)
{
    struct notifier *nt = c->nt;
    bool to_all = nt->members.n <= ASK_MEMBERS_MAX;
    if (nt->alone)
        return;
    claims_failed(nt->claims, c->now, r->claim, nt->members.v[nt->members.self].name,
                  r->last_serial);
    if (to_all || !is_lender(nt))
        say(nt, CLAIM_FAIL, r->claim, r->last_serial, 0, WIRE_TIME_ZERO,
            to_all ? STR_EMPTY : lender_name(nt), c->out);
}

/* The run's attempt has come to nothing. */
static void give_way(struct stage_call *c, const struct run *r)
{
    size_t others = c->nt->members.n - 1;
    offer(c, r);
    if (!c->nt->alone && c->now.ms - r->attempt_at.ms >= SLOW_FAILURE_MS)
        claims_step_back(c->nt->claims, c->now, r->claim,
                         others < TURNS_MAX ? (uint32_t)others : TURNS_MAX);
}

mono_ms notify_turn_ask(struct stage_call *c, struct run *r)
{
    struct notifier *nt = c->nt;
    ASSERT(r->admitted); /* who is spared takes nobody's turn */
    if (notify_turn_is_offered_first(c, r)) {
        r->offered_until = mono_add(c->now, answer_ms(nt));
        offer(c, r);
        return r->offered_until;
    }
    if (!notify_turn_asks(c, r))
        return earliest(r);
    bool due = !mono_before(c->now, ask_from(r));
    if (!r->serial || r->due != due)
        begin_question(c, r, due);
    else if (!mono_before(c->now, r->ask_at))
        ask(c, r);
    mono_ms silence = silence_over(r);
    if (mono_before(c->now, silence))
        return mono_min(silence, r->ask_at);
    nt->lender_silent = !is_lender(nt);
    counter_add(&nt->stats.claims_unanswered, 1);
    r->serial = 0;
    r->go_until = mono_add(c->now, answer_ms(nt));
    return c->now;
}

/* ---- What becomes of a turn ---- */

bool notify_turn_is_offered_first(const struct stage_call *c, const struct run *r)
{
    return !c->nt->alone && is_lender(c->nt) && !r->tries && !r->offered_until.ms &&
           hangs(c->nt, r);
}

void notify_turn_begin(struct stage_call *c, struct run *r)
{
    ASSERT(!timer_is_armed(&r->timer)); /* it changes heaps */
    ASSERT_SLOW(!twin_in_flight(r));
    r->go_until = (mono_ms){ 0 };
    r->overdue = r->called_off = r->cancelled = r->given_up = r->slept = false;
    atomic_store_explicit(&r->n->begun, false, memory_order_relaxed);
    r->sent_at = c->now;
    timer_arm(&c->nt->overdue_timers, &r->timer, overdue_at(c->nt, r));
}

/* U5, of an attempt that is overdue. */
static void give_up_in_time(struct stage_call *c, struct run *r)
{
    ASSERT(r->attempt && r->overdue);
    const mono_ms planned = notify_turn_planned(r);
    if (r->given_up || r->called_off || r->flush->abandoned ||
        planned.ms - r->attempt_at.ms <= c->nt->options.peer_timeout_ms)
        return;
    r->given_up = !mono_before(c->now, planned);
    if (r->given_up)
        notify_out_add(c->out, NOTIFY_CANCEL)->attempt.id = r->attempt;
    else
        timer_arm(&c->nt->overdue_timers, &r->timer, planned);
}

void notify_turn_overdue(struct stage_call *c, struct run *r)
{
    struct notifier *nt = c->nt;
    ASSERT(r->attempt);
    if (r->overdue) {
        give_up_in_time(c, r);
        return;
    }
    bool begun = atomic_load_explicit(&r->n->begun, memory_order_relaxed);
    if (!begun) /* it stands in line behind others */
        r->sent_at = c->now;
    mono_ms at = overdue_at(nt, r);
    if (mono_before(c->now, at) && !(begun && r->slept)) {
        timer_arm(&nt->overdue_timers, &r->timer, at);
        return;
    }
    r->overdue = true;
    note_hang(c, r);
    offer(c, r);
    give_up_in_time(c, r);
    if (r->flush->abandoned)
        notify_wake_twins(nt, r->claim);
}

/* That it took so long says nothing of the receiver: its answer may be here already. */
void notify_turn_paused(struct notifier *nt, mono_ms now, struct run *r)
{
    ASSERT(r->attempt); /* else its timer is of another heap */
    if (r->overdue)
        return;
    r->slept = true;
    timer_arm(&nt->overdue_timers, &r->timer, later(r->timer.deadline, mono_add(now, AWAKE_MS)));
}

void notify_turn_end(struct stage_call *c, struct run *r, const struct notify_result *res)
{
    ASSERT(r->stage == AT_SEND && r->n);
    timer_disarm(&c->nt->overdue_timers, &r->timer);
    learn(c, r, res);
    if (res->verdict != SEND_DONE && !r->overdue && !r->called_off) /* else it has been said */
        give_way(c, r);
}

void notify_turn_spared(struct stage_call *c, struct run *r)
{
    if (is_lender(c->nt))
        offer(c, r);
}

/* ---- Answering ---- */

/* Until when is this node trying? */
static mono_ms trying_until(const struct notifier *nt, uint64_t key)
{
    for (const struct run *t = map64_get(&nt->by_claim, key); t; t = t->same)
        if (t->attempt && !t->overdue)
            return t->timer.deadline;
    return (mono_ms){ 0 };
}

/* Is this node about to try, and in line before the one who asks? Without a lender to decide, the order does. Each asks its last
 * ASK_GAP_FIRST before it tries: who is not told "busy" here is trying by the time of this node's last question. */
_Static_assert(RETRY_LEAD_MS > 2 * ASK_GAP_FIRST_MS, "else two can pass each other unheard");
static bool goes_before(const struct notifier *nt, mono_ms now, const struct claim_message *m)
{
    const struct claim_members *members = &nt->members;
    if (str_cmp(members->v[members->self].name, m->holder) > 0)
        return false;
    for (const struct run *t = map64_get(&nt->by_claim, m->key); t; t = t->same)
        if (!t->over && !t->attempt &&
            (mono_before(now, t->go_until) ||
             (t->serial && !mono_before(mono_add(now, RETRY_LEAD_MS), own_time(t)))))
            return true;
    return false;
}

static int64_t loan_for(const struct notifier *nt, uint64_t key)
{
    const struct run *r = map64_get(&nt->by_claim, key);
    const struct way *w = r ? way_of(nt, r) : NULL;
    return clamp(w ? PATIENCE_FACTOR * w->usual_ms : 0, loan_ms(nt), CLAIM_BOUND_MS);
}

static void answer(struct notifier *nt, mono_ms now, const struct claim_message *m,
                   struct notify_out *out)
{
    buf_reset(&nt->text);
    if (nflog_newer(nt->log, m->key, m->seen, &nt->text)) {
        notify_out_add(out, NOTIFY_RECORD_AGAIN)->bytes =
            arena_str(&out->arena, buf_view(&nt->text));
        return;
    }
    mono_ms until = trying_until(nt, m->key);
    if (is_lender(nt) && !mono_before(now, until)) {
        bool doubts = recalls(nt, now, m->key) || is_back(nt, now);
        bool free = !doubts &&
                    (m->kind == CLAIM_DUE || claims_offered(nt->claims, now, m->key, lead_ms(nt)));
        if (free && claims_lend(nt->claims, now, m, loan_for(nt, m->key))) {
            say(nt, CLAIM_YES, m->key, m->serial, 0, WIRE_TIME_ZERO, m->holder, out);
            return;
        }
        until = later(claims_lent_until(nt->claims, m->key), nt->back_until);
        if (doubts)
            look_round(nt, m->key, m->seen, out);
    } else if (!mono_before(now, until) && goes_before(nt, now, m)) {
        until = mono_add(
            now,
            2 * ASK_GAP_FIRST_MS); /* before the question after that is over, it is trying, and says so */
    }
    if (mono_before(now, until))
        say(nt, CLAIM_BUSY, m->key, m->serial,
            (uint32_t)clamp(until.ms - now.ms, 0, CLAIM_WAIT_MAX), WIRE_TIME_ZERO, m->holder, out);
}

static void hear_answer(struct notifier *nt, mono_ms now, const struct claim_message *m)
{
    ASSERT(m->kind == CLAIM_YES || m->kind == CLAIM_BUSY);
    if (m->kind == CLAIM_BUSY && is_lender(nt))
        claims_taken(nt->claims, now, m);
    for (struct run *t = map64_get(&nt->by_claim, m->key); t; t = t->same) {
        if (!t->serial || t->serial != m->serial)
            continue;
        t->serial = 0;
        t->go_until = m->kind == CLAIM_YES ? mono_add(later(now, earliest(t)), answer_ms(nt))
                                           : (mono_ms){ 0 };
        t->busy_until = m->kind == CLAIM_BUSY ? mono_add(now, m->wait_ms) : (mono_ms){ 0 };
    }
}

static void hear_failure(struct notifier *nt, mono_ms now, const struct claim_message *m)
{
    claims_failed(nt->claims, now, m->key, m->holder, m->serial);
    for (struct run *t = map64_get(&nt->by_claim, m->key); t; t = t->same)
        t->busy_until = (mono_ms){ 0 };
}

static bool is_other_member(const struct notifier *nt, struct str name)
{
    for (size_t i = 0; i < nt->members.n; i++)
        if (i != nt->members.self && str_eq(nt->members.v[i].name, name))
            return true;
    return false;
}

void notifier_hear_claim(struct notifier *nt, mono_ms now, const struct claim_message *m,
                         struct notify_out *out)
{
    if (nt->alone || !is_other_member(nt, m->holder))
        return;
    counter_add(&nt->stats.claims_heard, 1);
    if (str_eq(m->holder, lender_name(nt)))
        nt->lender_silent = false;
    switch (m->kind) {
    case CLAIM_ASK:
    case CLAIM_DUE:
        answer(nt, now, m, out);
        return;
    case CLAIM_YES:
    case CLAIM_BUSY:
        hear_answer(nt, now, m);
        break;
    case CLAIM_FAIL:
        hear_failure(nt, now, m);
        break;
    }
    notify_wake_twins(nt, m->key);
}
