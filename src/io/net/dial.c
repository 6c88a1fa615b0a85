/* Resolves a host and races its addresses, as RFC 8305 ("Happy Eyeballs") describes.
 *
 * An attempt starts every STAGGER_MS, or as soon as another one fails. Earlier attempts continue,
 * so a distant server is not abandoned. If there are ATTEMPTS_MAX of them, or descriptors are
 * scarce, the new attempt replaces the oldest once that has had ATTEMPT_MS_MIN.
 *
 * Recent failures are kept in a direct-mapped table. They affect only the order of the addresses,
 * so losing an entry to a collision is harmless. A second table holds the substitutes, which are
 * the addresses that were connected to because such a failure had changed the order. A substitute
 * may be a standby that rejects every request. */
#include "io/net/dial.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/os/clock_io.h"
#include "io/os/fd_limit.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    STAGGER_MS = 250,
    ATTEMPTS_MAX = 6,
    ATTEMPT_MS_MIN = 1500,
    PARALLEL_FILES_SHARE = 128, /* Parallel attempts use only the lower half of the descriptors. */
    FAILURE_SLOTS = 1024,
    FAILURE_KEEP_MS = 10 * 60 * 1000,
};

struct attempt {
    struct dial *dial;
    struct addr address;
    int64_t avoid_until_ms; /* The first sort key. 0 without a recent failure. */
    size_t rank;            /* The second sort key: the position if no address had failed. */

    int fd;
    struct loop_poll *poll; /* NULL unless the attempt is running. */
    mono_ms started_at;
};

struct dial {
    struct loop *loop;
    dial_done_fn *done;
    void *arg;
    struct buf host;
    bool any_address;
    unsigned files_share;

    struct dns_lookup *lookup;
    struct attempt *attempts; /* One for each address. */
    size_t count, started, running;
    struct loop_timer stagger, give_up;
    struct err err; /* The first failure. */
};

/* ---- The order of addresses ---- */

struct failure {
    uint64_t hash;
    mono_ms expires;
};

static struct mutex failures_lock = MUTEX_INIT; /* Protects both tables. Rank 9. */
static struct failure failures[FAILURE_SLOTS];
static uint64_t substitutes[FAILURE_SLOTS]; /* The hashes of the addresses. */

static uint64_t hash_address(const struct addr *address)
{
    return str_hash(str_of((const char *)address->ip.b, address->ip.n), address->port);
}

void dial_report_failure(const struct addr *remote)
{
    const struct failure failure = { hash_address(remote),
                                     mono_add(clock_mono(), FAILURE_KEEP_MS) };
    mutex_lock(&failures_lock);
    failures[failure.hash % FAILURE_SLOTS] = failure;
    mutex_unlock(&failures_lock);
}

bool dial_report_rejection(const struct addr *remote)
{
    const uint64_t hash = hash_address(remote);
    mutex_lock(&failures_lock);
    const bool is_substitute = substitutes[hash % FAILURE_SLOTS] == hash;
    mutex_unlock(&failures_lock);

    if (is_substitute)
        dial_report_failure(remote);
    return is_substitute;
}

/* Records whether the address that connected is a substitute: it was tried ahead of a preferred
 * address only because that one had failed recently. */
static void record_winner(const struct attempt *winner)
{
    const struct dial *dial = winner->dial;
    /* The record stays as it is, because a client may reconnect directly to the address that an
     * earlier dial has chosen. */
    if (dial->count == 1)
        return;

    bool is_substitute = false;
    for (const struct attempt *later = winner + 1; later < dial->attempts + dial->count; later++)
        if (later->rank < winner->rank)
            is_substitute = true;

    const uint64_t hash = hash_address(&winner->address);
    uint64_t *slot = &substitutes[hash % FAILURE_SLOTS];
    mutex_lock(&failures_lock);
    if (is_substitute)
        *slot = hash;
    else if (*slot == hash)
        *slot = 0;
    mutex_unlock(&failures_lock);
}

static int64_t avoid_until_ms(const struct addr *address)
{
    const uint64_t hash = hash_address(address);
    mutex_lock(&failures_lock);
    const struct failure failure = failures[hash % FAILURE_SLOTS];
    mutex_unlock(&failures_lock);
    return failure.hash == hash && mono_before(clock_mono(), failure.expires) ? failure.expires.ms
                                                                              : 0;
}

static int compare_attempts(const void *left, const void *right)
{
    const struct attempt *first = left, *second = right;
    if (first->avoid_until_ms != second->avoid_until_ms)
        return first->avoid_until_ms < second->avoid_until_ms ? -1 : 1;
    if (first->rank != second->rank)
        return first->rank < second->rank ? -1 : 1;
    return 0;
}

/* Alternates between the address families, and puts the most recent failure last. */
static void plan_attempts(struct dial *dial, const struct addr *addrs, size_t count)
{
    uint32_t first = 0;
    if (dial->any_address)
        (void)!getrandom(&first, sizeof first, GRND_NONBLOCK);

    /* The family of the first address gets the even ranks. */
    size_t next_even = 0, next_odd = 1;
    dial->attempts = mem_alloc_array(count, sizeof *dial->attempts);
    dial->count = count;
    for (size_t i = 0; i < count; i++) {
        const struct addr *address = &addrs[(first + i) % count];
        const bool is_other_family = address->ip.n != addrs[first % count].ip.n;
        size_t *next_rank = is_other_family ? &next_odd : &next_even;
        dial->attempts[i] = (struct attempt){ .dial = dial,
                                              .address = *address,
                                              .avoid_until_ms = avoid_until_ms(address),
                                              .rank = *next_rank };
        *next_rank += 2;
    }
    qsort(dial->attempts, count, sizeof *dial->attempts, compare_attempts);
}

/* ---- Attempts ---- */

/* Stops a running attempt and returns its socket. */
static int detach_socket(struct attempt *attempt)
{
    loop_poll_free(attempt->poll);
    attempt->poll = NULL;
    attempt->dial->running--;
    return attempt->fd;
}

static int64_t age_ms(const struct attempt *attempt)
{
    return clock_mono().ms - attempt->started_at.ms;
}

/* Closes a running attempt. Its address counts as failed only if it had STAGGER_MS to respond. */
static void abandon_attempt(struct attempt *attempt)
{
    if (age_ms(attempt) >= STAGGER_MS)
        dial_report_failure(&attempt->address);
    close(detach_socket(attempt));
}

static struct attempt *oldest_running(const struct dial *dial)
{
    for (size_t i = 0; i < dial->started; i++)
        if (dial->attempts[i].poll)
            return &dial->attempts[i];
    return NULL;
}

void dial_cancel(struct dial *dial)
{
    if (!dial)
        return;
    if (dial->lookup)
        dns_cancel(dial->lookup);
    struct attempt *attempt;
    while ((attempt = oldest_running(dial)))
        abandon_attempt(attempt);

    loop_timer_stop(dial->loop, &dial->stagger);
    loop_timer_stop(dial->loop, &dial->give_up);
    buf_deinit(&dial->host);
    mem_free(dial->attempts);
    mem_free(dial);
}

static void finish(struct dial *dial, int fd, struct addr remote)
{
    dial_done_fn *done = dial->done;
    void *arg = dial->arg;
    const struct err err = fd < 0 ? dial->err : (struct err){ 0 };
    dial_cancel(dial);
    done(arg, fd, &remote, &err);
}

void dial_explain_timeout(const struct dial *dial, struct err *err)
{
    if (dial->lookup) {
        err_set_cause(err, ERR_TIMEOUT, ERR_CAUSE_DNS, "dial tcp: lookup %.*s: i/o timeout",
                      STR_ARG(buf_view(&dial->host)));
        return;
    }

    const struct attempt *waiting = oldest_running(dial);
    struct buf text = { 0 };
    addr_write(&text, waiting ? &waiting->address : &dial->attempts[0].address);
    err_set(err, ERR_TIMEOUT, "dial tcp %s: i/o timeout", text.p);
    buf_deinit(&text);
}

static void on_give_up(void *arg)
{
    struct dial *dial = arg;
    if (dial->running > 0)
        dial_explain_timeout(dial, &dial->err);
    finish(dial, /*fd=*/-1, (struct addr){ 0 });
}

static void record_error(struct attempt *attempt, int errnum)
{
    struct err *err = &attempt->dial->err;
    if (err->code != ERR_NONE)
        return;

    struct buf text = { 0 };
    addr_write(&text, &attempt->address);
    err_errno(err, errnum, "dial tcp %s: connect", text.p);
    err->code = errnum == ECONNREFUSED ? ERR_UNAVAILABLE : ERR_IO;
    buf_deinit(&text);
}

static void start_next_attempt(void *arg);

static void on_socket_ready(void *arg, unsigned events)
{
    struct attempt *attempt = arg;
    const int fd = detach_socket(attempt), on = 1;
    int errnum = 0;
    (void)events;
    getsockopt(fd, SOL_SOCKET, SO_ERROR, &errnum, &(socklen_t){ sizeof errnum });
    if (errnum == 0) {
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
        record_winner(attempt);
        finish(attempt->dial, fd, attempt->address);
        return;
    }

    close(fd);
    record_error(attempt, errnum);
    start_next_attempt(attempt->dial);
}

static bool check_files_share(struct dial *dial)
{
    static atomic_bool logged;
    if (dial->files_share == 0 || fd_limit_has_room(1, dial->files_share))
        return true;

    err_set(&dial->err, ERR_LIMIT,
            "too many open files: the rest of the limit (ulimit -n) is kept for alerts and "
            "notifications");
    if (!atomic_exchange(&logged, true))
        log_warn("File descriptors are running out, limiting scrapes, discovery and remote write",
                 LOG_ERR(&dial->err));
    return false;
}

/* Returns false if the attempt has already failed. */
static bool start_attempt(struct attempt *attempt)
{
    if (!check_files_share(attempt->dial))
        return false;

    struct sockaddr_storage storage;
    const socklen_t size = addr_to_sockaddr(&attempt->address, &storage);
    attempt->fd = socket(storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (attempt->fd < 0 ||
        (connect(attempt->fd, (struct sockaddr *)&storage, size) != 0 && errno != EINPROGRESS)) {
        record_error(attempt, errno);
        if (attempt->fd >= 0)
            close(attempt->fd);
        return false;
    }

    attempt->started_at = clock_mono();
    attempt->poll = loop_poll_new(attempt->dial->loop, attempt->fd, on_socket_ready, attempt);
    loop_poll_set(attempt->poll, LOOP_WRITE);
    attempt->dial->running++;
    return true;
}

/* Connects to the next address if there is room for another attempt. When all have failed, a timer
 * reports that, because the callback must not run within dial_start(). */
static void start_next_attempt(void *arg)
{
    struct dial *dial = arg;
    struct attempt *oldest = oldest_running(dial);
    const bool must_replace =
        oldest && (dial->running == ATTEMPTS_MAX || !fd_limit_has_room(1, PARALLEL_FILES_SHARE));

    if (!must_replace || age_ms(oldest) >= ATTEMPT_MS_MIN) {
        bool has_started = false;
        while (!has_started && dial->started < dial->count)
            has_started = start_attempt(&dial->attempts[dial->started++]);
        if (has_started && must_replace)
            abandon_attempt(oldest);
    }

    if (dial->started < dial->count)
        loop_timer_in(dial->loop, &dial->stagger, STAGGER_MS);
    else if (dial->running == 0)
        loop_timer_in(dial->loop, &dial->give_up, 0);
}

static void start_race(struct dial *dial, const struct addr *addrs, size_t count)
{
    plan_attempts(dial, addrs, count);
    loop_timer_at(dial->loop, &dial->give_up, mono_add(clock_mono(), DIAL_TIMEOUT_MS));
    start_next_attempt(dial);
}

static void on_resolved(void *arg, const struct addr *addrs, size_t count, const struct err *err)
{
    struct dial *dial = arg;
    dial->lookup = NULL;
    if (count > 0) {
        start_race(dial, addrs, count);
        return;
    }
    err_set_cause(&dial->err, err->code == ERR_TIMEOUT ? ERR_TIMEOUT : ERR_IO, ERR_CAUSE_DNS,
                  "dial tcp: %s", err->text);
    finish(dial, /*fd=*/-1, (struct addr){ 0 });
}

struct dial *dial_start(struct loop *loop, const struct dial_target *target, dial_done_fn *done,
                        void *arg)
{
    struct dial *dial = MEM_NEW(struct dial);
    dial->loop = loop;
    dial->done = done;
    dial->arg = arg;
    dial->any_address = target->any_address;
    dial->files_share = target->files_share;
    dial->stagger = (struct loop_timer){ .fire = start_next_attempt, .arg = dial };
    dial->give_up = (struct loop_timer){ .fire = on_give_up, .arg = dial };

    struct addr address = target->address;
    if (!target->dns || ip_parse(target->host, &address.ip)) {
        address.ip = ip_unmap(&address.ip);
        start_race(dial, &address, 1);
    } else {
        buf_str(&dial->host, target->host);
        dial->lookup = dns_resolve(target->dns, target->host, address.port,
                                   mono_add(clock_mono(), DIAL_TIMEOUT_MS), on_resolved, dial);
    }
    return dial;
}
