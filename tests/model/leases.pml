/* A Spin model of the send lease protocol (docs/formats/leases.md) for one notification and three
 * replicas. Replica 0 is the coordinator. tests/model/check_leases.py verifies two properties:
 *
 * - Without faults, the notification is sent exactly once. The replicas have arbitrary scheduled
 *   times, messages arrive in any order, and an attempt may outlast its lease.
 * - With FAULTS defined, the notification is eventually sent. Any message may be lost, one attempt
 *   may fail, and two of the three replicas may crash or have an attempt that never returns.
 *
 * Time advances in ticks. Between two ticks, every message is delivered or lost and every action
 * that is due happens, in all possible orders. Timers count down, so the state space is finite. A
 * replica crashes only at the end of a tick. To its peers, an earlier crash looks the same as the
 * loss of its remaining messages.
 *
 * The model leaves out membership changes, suspension, the circuit breaker, yielding, offering and
 * messages that take longer than a tick. A crashed coordinator is thus never replaced. A new request
 * discards the messages of the previous one, which takes the place of serial numbers. The model is
 * written by hand and does not check the C code; the simulations do that.
 *
 * Each BREAK_ macro removes one rule, to show that the properties depend on it. */

#define N 3

/* Durations in ticks. */
#define WAIT_MAX    3 /* The latest scheduled time. */
#define LEAD        1 /* A replica requests the lease this long before its scheduled time. */
#define LEASE_TICKS 2 /* A lease, and a denial by its holder or the coordinator. */
#define STALL_TICKS 4 /* An attempt that does not hang ends before this. */

/* Messages are bits of inbox[]. DENY_BRIEFLY is the denial of a replica that is about to send. */
#define REQUEST       1
#define REQUEST_EARLY 2
#define GRANT         4
#define DENY          8
#define DENY_BRIEFLY  16
#define RELEASE       32
#define ENTRY         64
#define LINK(from, to) inbox[(to) * N + (from)]

mtype = { IDLE, REQUESTED, GRANTED, DENIED, DONE, IN_FLIGHT, STALLED, FREE, HELD, PROBING };

byte inbox[N * N];

/* The state of each replica. */
bool crashed[N];
bool logged[N];     /* The replica has the notification log entry. */
byte wait[N];       /* Ticks until the scheduled time. */
bool backoff[N];    /* An attempt has failed during this tick. */
bool offered[N];    /* A replica has released the lease during this tick. */
mtype lease[N] = IDLE;
byte lease_timer[N]; /* Ticks until the reply deadline, or until the denial expires. */
bool early[N];       /* The open request is an early one. */
bool grantable[N];   /* Only the coordinator has denied the request. */
mtype attempt[N] = DONE;
byte attempt_age[N];
bool hangs[N];

/* The coordinator's record of the lease holder. */
mtype holder_state = FREE;
byte holder, holder_timer;

byte sent;     /* Notifications that the receiver has accepted. */
byte lost;     /* Replicas that have crashed or hang. */
bool failed;   /* An attempt has failed. */
hidden byte k; /* Loop index. */

/* ---- Conditions ---- */

#define WAITING(i) (!crashed[i] && !logged[i] && attempt[i] == DONE)

#if defined(BREAK_EXPIRY)
#define LEASE_EXPIRED false
#else
#define LEASE_EXPIRED (holder_state == HELD && holder_timer == 0)
#endif
#define LEASE_TAKEN (holder_state == HELD || (holder_state == PROBING && holder_timer > 0))

#define PROBE_DUE(i) (i == 0 && WAITING(i) && LEASE_EXPIRED)
#define SEND_DUE(i) \
    (WAITING(i) && !backoff[i] && (i == 0 -> (wait[i] == 0 && !LEASE_TAKEN) : (lease[i] == GRANTED)))
#define REQUEST_DUE(i) \
    (i != 0 && WAITING(i) && \
     ((lease[i] == IDLE && (wait[i] <= LEAD || (offered[i] && !backoff[i]))) || \
      (lease[i] == REQUESTED && early[i] && wait[i] <= LEAD)))

#if defined(BREAK_TIMEOUT)
#define TIMEOUT_DUE(i) false
#else
#define TIMEOUT_DUE(i) (WAITING(i) && lease[i] == REQUESTED && wait[i] == 0 && lease_timer[i] == 0)
#endif

#if defined(BREAK_STALL)
#define STALL_DUE(i) false
#else
#define STALL_DUE(i) (attempt[i] == IN_FLIGHT && attempt_age[i] == STALL_TICKS)
#endif

#define MAY_END(i)  (attempt[i] == IN_FLIGHT && !hangs[i])
#define MUST_END(i) (MAY_END(i) && attempt_age[i] == STALL_TICKS - 1)

#define BUSY(i) \
    (LINK(0, i) || LINK(1, i) || LINK(2, i) || PROBE_DUE(i) || SEND_DUE(i) || REQUEST_DUE(i) || \
     TIMEOUT_DUE(i) || STALL_DUE(i) || MUST_END(i))
#define TICK_IS_OVER (!BUSY(0) && !BUSY(1) && !BUSY(2))

/* ---- Steps ---- */

inline post(from, to, message) {
    if
    :: from != to && !crashed[to] -> LINK(from, to) = LINK(from, to) | message
    :: else
    fi
}

inline broadcast(from, message) {
    post(from, 0, message);
    post(from, 1, message);
    post(from, 2, message)
}

inline set_lease(i, state, ticks) {
    lease[i] = state;
    lease_timer[i] = ticks;
    early[i] = false;
    grantable[i] = false
}

inline set_holder(state, name, ticks) {
    holder_state = state;
    holder = name;
    holder_timer = ticks
}

inline transmit_request(i) {
    if
    :: early[i] -> post(i, 0, REQUEST_EARLY)
    :: else -> broadcast(i, REQUEST)
    fi
}

inline start_request(i) {
    for (k : 0 .. N - 1) {
        LINK(i, k) = LINK(i, k) & ~(REQUEST | REQUEST_EARLY);
        LINK(k, i) = LINK(k, i) & ~(GRANT | DENY | DENY_BRIEFLY)
    }
    set_lease(i, REQUESTED, 1);
    early[i] = wait[i] > LEAD;
    transmit_request(i)
}

inline probe() {
#if defined(BREAK_PROBE)
    set_holder(FREE, 0, 0)
#else
    set_holder(PROBING, holder, 1);
    broadcast(0, REQUEST)
#endif
}

/* Replica i learns that replica `from`, which may be itself, has released the lease. */
inline record_release(i, from) {
    offered[i] = true;
    if
    :: i == 0 && holder == from -> set_holder(FREE, 0, 0)
    :: lease[i] == DENIED -> set_lease(i, IDLE, 0)
    :: else
    fi
}

inline release(i) {
    record_release(i, i);
    broadcast(i, RELEASE)
}

inline end_attempt(i) {
    attempt[i] = DONE;
    attempt_age[i] = 0
}

inline record_entry(i) {
    logged[i] = true;
    wait[i] = 0;
    set_lease(i, IDLE, 0)
}

/* The coordinator has no attempt in flight and decides on a request. */
inline coordinate(from, message) {
    if
    :: LEASE_EXPIRED -> probe(); post(0, from, DENY)
    :: else ->
        if
#if !defined(BREAK_SINGLE_HOLDER)
        :: LEASE_TAKEN && holder != from -> post(0, from, DENY)
#endif
        :: else ->
            if
            :: message == REQUEST || offered[0] ->
                set_holder(HELD, from, LEASE_TICKS);
                post(0, from, GRANT)
            :: else
            fi
        fi
    fi
}

inline handle_request(i, from, message) {
    if
    :: logged[i] -> broadcast(i, ENTRY)
#if !defined(BREAK_DENY)
    :: !logged[i] && attempt[i] == IN_FLIGHT -> post(i, from, DENY)
#endif
    :: else ->
        if
        :: i == 0 -> coordinate(from, message)
        :: i != 0 && i < from && (lease[i] == GRANTED || (lease[i] == REQUESTED && wait[i] == 0)) ->
            post(i, from, DENY_BRIEFLY)
        :: else
        fi
    fi
}

inline handle_denial(i, from, ticks) {
    if
    :: i == 0 -> set_holder(HELD, from, ticks)
    :: lease[i] == REQUESTED -> set_lease(i, DENIED, ticks); grantable[i] = from == 0
    :: grantable[i] -> grantable[i] = from == 0
    :: else
    fi
}

inline handle(i, from, message) {
    if
    :: message == REQUEST || message == REQUEST_EARLY -> handle_request(i, from, message)
    :: message == GRANT && (lease[i] == REQUESTED || grantable[i]) -> set_lease(i, GRANTED, 0)
    :: message == DENY -> handle_denial(i, from, LEASE_TICKS)
    :: message == DENY_BRIEFLY -> handle_denial(i, from, 1)
    :: message == RELEASE -> record_release(i, from)
    :: message == ENTRY -> record_entry(i)
    :: else
    fi
}

inline count_down(timer) {
    timer = (timer > 0 -> timer - 1 : 0)
}

inline tick() {
    count_down(holder_timer);
    for (k : 0 .. N - 1) {
        count_down(wait[k]);
        count_down(lease_timer[k]);
        backoff[k] = false;
        offered[k] = false;
        if
        :: attempt[k] == IN_FLIGHT && attempt_age[k] < STALL_TICKS -> attempt_age[k]++
        :: lease[k] == DENIED && lease_timer[k] == 0 -> set_lease(k, IDLE, 0)
        :: lease[k] == REQUESTED && (wait[k] > 0 || lease_timer[k] > 0) -> transmit_request(k)
        :: else
        fi
    }
}

/* ---- Processes ---- */

#if defined(FAULTS)
#define RUNNING (sent == 0) /* Later steps cannot affect the property. */
#else
#define RUNNING true
#endif

/* Takes one message from a link, and delivers or loses it. */
inline take(from, to, message) {
    atomic {
        RUNNING && (LINK(from, to) & message) ->
        LINK(from, to) = LINK(from, to) & ~message;
        if
        :: d_step { handle(to, from, message); skip }
#if defined(FAULTS)
        :: skip
#endif
        fi
    }
}

proctype link(byte source; byte target) {
end:
    do
    :: take(source, target, REQUEST)
    :: take(source, target, REQUEST_EARLY)
    :: take(source, target, GRANT)
    :: take(source, target, DENY)
    :: take(source, target, DENY_BRIEFLY)
    :: take(source, target, RELEASE)
    :: take(source, target, ENTRY)
    od
}

proctype replica(byte self) {
end:
    do
    :: d_step { RUNNING && PROBE_DUE(self) -> probe(); skip }
    :: d_step { RUNNING && REQUEST_DUE(self) -> start_request(self); skip }
    :: d_step { RUNNING && TIMEOUT_DUE(self) -> set_lease(self, GRANTED, 0) }
    :: d_step { RUNNING && SEND_DUE(self) -> set_lease(self, IDLE, 0); attempt[self] = IN_FLIGHT }
    :: d_step { RUNNING && STALL_DUE(self) -> attempt[self] = STALLED; release(self); skip }
    :: d_step {
        RUNNING && MAY_END(self) ->
        sent++;
        end_attempt(self);
        record_entry(self);
        broadcast(self, ENTRY);
        skip
    }
#if defined(FAULTS)
    :: d_step { /* The attempt fails. */
        RUNNING && MAY_END(self) && !failed ->
        failed = true;
        end_attempt(self);
        backoff[self] = true;
        wait[self] = (wait[self] > 0 -> wait[self] : 1);
        release(self);
        skip
    }
    :: d_step { /* The attempt never returns. */
        RUNNING && MUST_END(self) && lost < N - 1 ->
        lost++;
        hangs[self] = true
    }
    :: d_step { /* The replica crashes. Its state is cleared to reduce the number of states. */
        RUNNING && TICK_IS_OVER && !crashed[self] && !hangs[self] && lost < N - 1 ->
        lost++;
        crashed[self] = true;
        wait[self] = 0;
        backoff[self] = false;
        offered[self] = false;
        set_lease(self, IDLE, 0);
        end_attempt(self);
        if
        :: self == 0 -> set_holder(FREE, 0, 0)
        :: else
        fi;
        skip
    }
#endif
    od
}

init {
    atomic {
        byte ticks;
        select (ticks : 0 .. WAIT_MAX);
        wait[0] = ticks;
        select (ticks : 0 .. WAIT_MAX);
        wait[1] = ticks;
        select (ticks : 0 .. WAIT_MAX);
        wait[2] = ticks;
        ticks = 0;

        run replica(0); run replica(1); run replica(2);
        run link(0, 1); run link(0, 2); run link(1, 0);
        run link(1, 2); run link(2, 0); run link(2, 1)
    }
end:
    do
    :: d_step { RUNNING && TICK_IS_OVER -> tick(); skip }
    od
}

#if defined(FAULTS)
ltl eventually_sent { <> (sent > 0) }
#else
ltl sent_exactly_once { (<> (sent > 0)) && ([] (sent <= 1)) }
#endif
