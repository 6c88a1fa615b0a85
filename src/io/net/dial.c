/* Resolves a host and races its addresses, as RFC 8305 ("Happy Eyeballs") describes.
 *
 * An attempt starts every STAGGER_MS, or as soon as another one fails. Earlier attempts continue, so
 * a distant server is not abandoned. If there are ATTEMPTS_MAX of them, or descriptors are scarce,
 * the new attempt replaces the oldest once that has had ATTEMPT_MS_MIN.
 *
 * Recent failures are kept in a direct-mapped table. They affect only the order of the addresses,
 * so losing an entry to a collision is harmless. A second table holds the substitutes, which are the addresses that were connected to because such a failure had changed the order. A substitute may be a standby that rejects every request. */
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
    size_t rank;            /* The second sort key. */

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

static struct mutex failures_lock = MUTEX_INIT; /* Protects both tables. It is a leaf lock. */
static struct failure failures[FAILURE_SLOTS];
static uint64_t substitutes[FAILURE_SLOTS]; /* The hashes of the addresses. */

static uint64_t hash_address(const struct addr *a)
{
    return str_hash(str_of((const char *)a->ip.b, a->ip.n), a->port);
}

void dial_report_failure(const struct addr *remote)
{
    const struct failure f = { hash_address(remote), mono_add(clock_mono(), FAILURE_KEEP_MS) };
    mutex_lock(&failures_lock);
    failures[f.hash % FAILURE_SLOTS] = f;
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

/* Records whether the successful attempt was sorted ahead of an address with a better rank. */
static void record_winner(const struct attempt *winner)
{
    const struct dial *d = winner->dial;
    if (d->count == 1)
        return; /* A client may connect again to the address that an earlier dial has chosen. */

    bool is_substitute = false;
    for (const struct attempt *later = winner + 1; later < d->attempts + d->count; later++)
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

static int64_t avoid_until_ms(const struct addr *a)
{
    const uint64_t hash = hash_address(a);
    mutex_lock(&failures_lock);
    const struct failure f = failures[hash % FAILURE_SLOTS];
    mutex_unlock(&failures_lock);
    return f.hash == hash && mono_before(clock_mono(), f.expires) ? f.expires.ms : 0;
}

static int compare_attempts(const void *left, const void *right)
{
    const struct attempt *a = left, *b = right;
    if (a->avoid_until_ms != b->avoid_until_ms)
        return a->avoid_until_ms < b->avoid_until_ms ? -1 : 1;
    return (a->rank > b->rank) - (a->rank < b->rank);
}

/* Alternates between the address families, and puts the most recent failure last. */
static void plan_attempts(struct dial *d, const struct addr *addrs, size_t count)
{
    uint32_t first = 0;
    if (d->any_address)
        (void)!getrandom(&first, sizeof first, GRND_NONBLOCK);

    size_t next_rank[2] = { 0, 1 };
    d->attempts = mem_alloc_array(count, sizeof *d->attempts);
    d->count = count;
    for (size_t i = 0; i < count; i++) {
        const struct addr *a = &addrs[(first + i) % count];
        const bool is_other_family = a->ip.n != addrs[first % count].ip.n;
        d->attempts[i] = (struct attempt){ .dial = d,
                                           .address = *a,
                                           .avoid_until_ms = avoid_until_ms(a),
                                           .rank = next_rank[is_other_family] };
        next_rank[is_other_family] += 2;
    }
    qsort(d->attempts, count, sizeof *d->attempts, compare_attempts);
}

/* ---- Attempts ---- */

/* Stops a running attempt and returns its socket. */
static int detach_socket(struct attempt *a)
{
    loop_poll_free(a->poll);
    a->poll = NULL;
    a->dial->running--;
    return a->fd;
}

static int64_t age_ms(const struct attempt *a)
{
    return clock_mono().ms - a->started_at.ms;
}

static void abandon_attempt(struct attempt *a)
{
    if (age_ms(a) >= STAGGER_MS)
        dial_report_failure(&a->address);
    close(detach_socket(a));
}

static struct attempt *oldest_running(const struct dial *d)
{
    for (size_t i = 0; i < d->started; i++)
        if (d->attempts[i].poll)
            return &d->attempts[i];
    return NULL;
}

void dial_cancel(struct dial *d)
{
    if (!d)
        return;
    if (d->lookup)
        dns_cancel(d->lookup);
    for (struct attempt *a; (a = oldest_running(d)) != NULL;)
        abandon_attempt(a);

    loop_timer_stop(d->loop, &d->stagger);
    loop_timer_stop(d->loop, &d->give_up);
    buf_deinit(&d->host);
    mem_free(d->attempts);
    mem_free(d);
}

static void finish(struct dial *d, int fd, struct addr remote)
{
    dial_done_fn *done = d->done;
    void *arg = d->arg;
    const struct err err = fd < 0 ? d->err : (struct err){ 0 };
    dial_cancel(d);
    done(arg, fd, &remote, &err);
}

void dial_explain_timeout(const struct dial *d, struct err *err)
{
    if (d->lookup) {
        err_set(err, ERR_TIMEOUT, "dial tcp: lookup %.*s: i/o timeout",
                STR_ARG(buf_view(&d->host)));
        return;
    }

    const struct attempt *waiting = oldest_running(d);
    struct buf text = { 0 };
    addr_write(&text, waiting ? &waiting->address : &d->attempts[0].address);
    err_set(err, ERR_TIMEOUT, "dial tcp %s: i/o timeout", text.p);
    buf_deinit(&text);
}

static void on_give_up(void *arg)
{
    struct dial *d = arg;
    if (d->running > 0)
        dial_explain_timeout(d, &d->err);
    finish(d, -1, (struct addr){ 0 });
}

static void record_error(struct attempt *a, int errnum)
{
    struct err *err = &a->dial->err;
    if (err->code != ERR_NONE)
        return;

    struct buf text = { 0 };
    addr_write(&text, &a->address);
    err_errno(err, errnum, "dial tcp %s: connect", text.p);
    err->code = errnum == ECONNREFUSED ? ERR_UNAVAILABLE : ERR_IO;
    buf_deinit(&text);
}

static void start_next_attempt(void *arg);

static void on_socket_ready(void *arg, unsigned events)
{
    struct attempt *a = arg;
    const int fd = detach_socket(a), on = 1;
    int errnum = 0;
    (void)events;
    getsockopt(fd, SOL_SOCKET, SO_ERROR, &errnum, &(socklen_t){ sizeof errnum });
    if (errnum == 0) {
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
        record_winner(a);
        finish(a->dial, fd, a->address);
        return;
    }

    close(fd);
    record_error(a, errnum);
    start_next_attempt(a->dial);
}

static bool check_files_share(struct dial *d)
{
    static atomic_bool logged;
    if (d->files_share == 0 || fd_limit_has_room(1, d->files_share))
        return true;

    err_set(&d->err, ERR_LIMIT,
            "too many open files: the rest of the limit (ulimit -n) is kept for alerts and "
            "notifications");
    if (!atomic_exchange(&logged, true))
        log_warn("File descriptors are running out, limiting scrapes, discovery and remote write",
                 LOG_ERR(&d->err));
    return false;
}

/* Returns false if the attempt has already failed. */
static bool start_attempt(struct attempt *a)
{
    if (!check_files_share(a->dial))
        return false;

    struct sockaddr_storage sa;
    const socklen_t size = addr_to_sockaddr(&a->address, &sa);
    a->fd = socket(sa.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (a->fd < 0 || (connect(a->fd, (struct sockaddr *)&sa, size) != 0 && errno != EINPROGRESS)) {
        record_error(a, errno);
        if (a->fd >= 0)
            close(a->fd);
        return false;
    }

    a->started_at = clock_mono();
    a->poll = loop_poll_new(a->dial->loop, a->fd, on_socket_ready, a);
    loop_poll_set(a->poll, LOOP_WRITE);
    a->dial->running++;
    return true;
}

static void start_next_attempt(void *arg)
{
    struct dial *d = arg;
    struct attempt *oldest = oldest_running(d);
    const bool must_replace =
        oldest && (d->running == ATTEMPTS_MAX || !fd_limit_has_room(1, PARALLEL_FILES_SHARE));

    if (!must_replace || age_ms(oldest) >= ATTEMPT_MS_MIN) {
        bool has_started = false;
        while (!has_started && d->started < d->count)
            has_started = start_attempt(&d->attempts[d->started++]);
        if (has_started && must_replace)
            abandon_attempt(oldest);
    }

    if (d->started < d->count)
        loop_timer_in(d->loop, &d->stagger, STAGGER_MS);
    else if (d->running == 0)
        loop_timer_in(d->loop, &d->give_up, 0);
}

static void start_race(struct dial *d, const struct addr *addrs, size_t count)
{
    plan_attempts(d, addrs, count);
    loop_timer_at(d->loop, &d->give_up, mono_add(clock_mono(), DIAL_TIMEOUT_MS));
    start_next_attempt(d);
}

static void on_resolved(void *arg, const struct addr *addrs, size_t count, const struct err *err)
{
    struct dial *d = arg;
    d->lookup = NULL;
    if (count > 0) {
        start_race(d, addrs, count);
        return;
    }
    err_set(&d->err, err->code == ERR_TIMEOUT ? ERR_TIMEOUT : ERR_IO, "dial tcp: %s", err->text);
    finish(d, -1, (struct addr){ 0 });
}

struct dial *dial_start(struct loop *l, const struct dial_target *target, dial_done_fn *done,
                        void *arg)
{
    struct dial *d = MEM_NEW(struct dial);
    d->loop = l;
    d->done = done;
    d->arg = arg;
    d->any_address = target->any_address;
    d->files_share = target->files_share;
    d->stagger = (struct loop_timer){ .fire = start_next_attempt, .arg = d };
    d->give_up = (struct loop_timer){ .fire = on_give_up, .arg = d };

    struct addr address = target->address;
    if (!target->dns || ip_parse(target->host, &address.ip)) {
        address.ip = ip_unmap(&address.ip);
        start_race(d, &address, 1);
    } else {
        buf_str(&d->host, target->host);
        d->lookup = dns_resolve(target->dns, target->host, address.port,
                                mono_add(clock_mono(), DIAL_TIMEOUT_MS), on_resolved, d);
    }
    return d;
}
