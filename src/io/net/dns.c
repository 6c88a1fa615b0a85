/* Resolves names without blocking an event loop. Worker threads run the searches of dns_search.c,
 * and post the results to the loops that started the lookups.
 *
 * A struct question stands for one name and type in one pool. All its lookups share one search,
 * which runs to its end even if they are cancelled. The question then stays for KEEP_MS.
 *
 *   idle --lookup--> queued in its pool --worker--> searching --> idle
 *     \                   ^ not found                              ^ found
 *      '--no free worker--> searching /etc/hosts in the local pool-'
 *
 * A search cannot be interrupted, so names whose servers are silent can occupy every worker. Three
 * rules keep the other names of the pool working: the detour through the local pool, a lower limit
 * for questions that were slow last time, and the use of the previous answer while no worker is
 * free. A worker starts on demand and exits when it finds no work. */
#include "io/net/dns.h"

#include "base/lock.h"
#include "base/map.h"
#include "base/mem.h"
#include "io/net/dns_search_int.h"
#include "io/os/clock_io.h"
#include "io/os/systemd.h"
#include "io/os/thread.h"

#include <idn2.h>
#include <string.h>
#include <sys/queue.h>

enum {
    NAME_BYTES_MAX = 254, /* Including the optional final dot. */
    KEEP_MS = 5 * 60 * 1000,
    WORKERS_MIN = 4,
    DESCRIPTORS_PER_WORKER = 16, /* Keeps the sockets of a pool to a small share of the limit. */
};

/* The types of questions other than those of enum dns_type. */
enum { TYPE_HOST = 0, TYPE_SERVICE = -1 };

/* An immutable answer that a question and its lookups share. */
struct result {
    size_t refs;
    struct dns_answer answer;
};

TAILQ_HEAD(question_list, question);

struct pool {
    struct map questions;                   /* By key. */
    struct question_list queue, slow_queue; /* The questions that wait for a worker. */
    struct question_list idle;              /* In the order in which their searches ended. */
    size_t workers, workers_max;
};

struct question {
    struct pool *pool;
    struct buf key;
    const char *name; /* The end of the key. */
    int type;
    TAILQ_ENTRY(question) link;
    LIST_HEAD(, dns_lookup) waiters;
    bool is_idle;
    struct pool *searcher; /* Unless the question is idle, its own pool or the local one. */

    /* The last search. */
    mono_ms ended_at;
    bool was_slow;
    struct result *addresses; /* NULL unless it found a host. */
    bool is_unclaimed;        /* No lookup has received these addresses. */
};

struct dns_lookup {
    struct dns *dns;
    LIST_ENTRY(dns_lookup) in_resolver, in_question;
    char name[NAME_BYTES_MAX + 1];
    int type;

    struct result *result; /* NULL while the lookup waits. Set when the completion is posted. */
    bool is_completing;
    struct loop_call completion;
    struct loop_timer deadline;

    uint16_t port;
    void (*resolved)(void *arg, const struct addr *addrs, size_t count, const struct err *err);
    void (*queried)(void *arg, const struct dns_record *records, size_t count,
                    const struct err *err);
    void *arg;
};

struct dns {
    struct loop *loop;
    struct pool *pool;
    LIST_HEAD(, dns_lookup) lookups;
};

static struct {
    /* Protects the pools, their questions, the references of results and the result of each lookup.
     * A completion is posted only under this lock, so the loop of a cancelled lookup is never used. */
    struct mutex lock;
    struct pool pools[DNS_POOLS];
    struct pool local; /* Has one worker, and no questions of its own. */
} service = { .lock = MUTEX_INIT };

static struct result *result_new(enum err_code error)
{
    struct result *r = MEM_NEW(struct result);
    r->refs = 1;
    r->answer.error = error;
    arena_init(&r->answer.arena, ARENA_NO_LIMIT);
    return r;
}

/* ---- Questions. Except for the functions of a worker thread, the caller holds the lock. ---- */

static struct result *result_retain(struct result *r)
{
    r->refs++;
    return r;
}

static void result_release(struct result *r)
{
    if (!r || --r->refs > 0)
        return;
    arena_deinit(&r->answer.arena);
    mem_free(r->answer.addrs);
    mem_free(r);
}

/* Passes a reference to the result to the lookup. */
static void post_completion(struct dns_lookup *l, struct result *r)
{
    l->result = r;
    loop_post(l->dns->loop, &l->completion);
}

/* Completes the lookups of a question, makes it idle and releases the result. */
static void end_search(struct question *q, struct result *r)
{
    result_release(q->addresses);
    q->addresses = q->type == TYPE_HOST && r->answer.count > 0 ? result_retain(r) : NULL;
    q->is_unclaimed = q->addresses && LIST_EMPTY(&q->waiters);
    q->ended_at = clock_mono();
    q->is_idle = true;
    TAILQ_INSERT_TAIL(&q->pool->idle, q, link);

    for (struct dns_lookup *l; (l = LIST_FIRST(&q->waiters)) != NULL;) {
        LIST_REMOVE(l, in_question);
        post_completion(l, result_retain(r));
    }
    result_release(r);
}

static bool has_worker_for(const struct pool *p, const struct question *q)
{
    const size_t reserved = q->was_slow ? p->workers_max / 4 : 0;
    return p->workers + reserved < p->workers_max;
}

static void worker_main(void *arg);

/* Starts a worker of the pool for the question, or queues the question there. */
static void submit(struct pool *p, struct question *q)
{
    struct question_list *queue = q->was_slow ? &p->slow_queue : &p->queue;
    struct thread worker;
    struct err ignored;
    q->searcher = p;
    if (has_worker_for(p, q) && thread_start(&worker, "dns", worker_main, q, &ignored)) {
        pthread_detach(worker.id);
        p->workers++;
    } else if (p->workers > 0) {
        TAILQ_INSERT_TAIL(queue, q, link);
    } else {
        end_search(q, result_new(ERR_LIMIT));
    }
}

/* Returns the next question for a worker that has finished one, or NULL if the worker must exit. */
static struct question *next_question(struct pool *p)
{
    struct question_list *queue = TAILQ_EMPTY(&p->queue) ? &p->slow_queue : &p->queue;
    struct question *q = TAILQ_FIRST(queue);
    p->workers--;
    if (!q || !has_worker_for(p, q))
        return NULL;

    p->workers++;
    TAILQ_REMOVE(queue, q, link);
    return q;
}

/* Lets a failing search give up its worker to questions that are more likely to succeed. */
static bool has_empty_queue(void *pool)
{
    const struct pool *p = pool;
    mutex_lock(&service.lock);
    const bool is_empty = TAILQ_EMPTY(&p->queue);
    mutex_unlock(&service.lock);
    return is_empty;
}

static void worker_main(void *arg)
{
    struct question *q = arg;
    struct pool *p = q->searcher;
    while (q) {
        const mono_ms start = clock_mono();
        struct result *r = result_new(ERR_NONE);
        if (p == &service.local)
            dns_search_local(q->name, &r->answer);
        else if (q->type == TYPE_HOST)
            dns_search_host(q->name, has_empty_queue, p, &r->answer);
        else if (q->type == TYPE_SERVICE)
            dns_search_service(q->name, &r->answer);
        else
            dns_search_records(q->name, (enum dns_type)q->type, &r->answer);

        mutex_lock(&service.lock);
        if (p == &service.local && r->answer.count == 0) {
            result_release(r);
            submit(q->pool, q);
        } else {
            q->was_slow = clock_mono().ms - start.ms >= DNS_SLOW_MS;
            end_search(q, r);
        }
        q = next_question(p);
        mutex_unlock(&service.lock);
    }
}

static bool is_recent(const struct question *q)
{
    return clock_mono().ms - q->ended_at.ms < KEEP_MS;
}

/* Frees the idle questions that are too old, and makes room for a new one if possible. */
static void prune_questions(struct pool *p)
{
    for (struct question *q; (q = TAILQ_FIRST(&p->idle)) != NULL;) {
        if (is_recent(q) && p->questions.count < DNS_NAMES_MAX)
            return;
        TAILQ_REMOVE(&p->idle, q, link);
        map_remove(&p->questions, buf_view(&q->key));
        result_release(q->addresses);
        buf_deinit(&q->key);
        mem_free(q);
    }
}

/* Finds or creates the question of a lookup. Returns NULL if the pool is full. */
static struct question *question_get(struct pool *p, const struct dns_lookup *l)
{
    struct buf key = { 0 };
    buf_printf(&key, "%d %s", l->type, l->name);
    prune_questions(p);
    struct question *q = map_get(&p->questions, buf_view(&key));
    if (q || p->questions.count >= DNS_NAMES_MAX) {
        buf_deinit(&key);
        return q;
    }

    q = MEM_NEW(struct question);
    q->pool = p;
    q->key = key;
    q->name = key.p + key.n - strlen(l->name);
    q->type = l->type;
    q->is_idle = true;
    TAILQ_INSERT_TAIL(&p->idle, q, link);
    map_put(&p->questions, buf_view(&key), q);
    return q;
}

/* Completes the lookup from an earlier search, or makes it wait for the next result. */
static void join_question(struct pool *p, struct dns_lookup *l)
{
    struct question *q = question_get(p, l);
    if (!q) {
        post_completion(l, result_new(ERR_LIMIT));
        return;
    }
    if (q->is_unclaimed) {
        q->is_unclaimed = false;
        post_completion(l, result_retain(q->addresses));
        return;
    }

    const bool is_busy = !has_worker_for(p, q);
    if (is_busy && q->addresses && is_recent(q))
        post_completion(l, result_retain(q->addresses));
    else
        LIST_INSERT_HEAD(&q->waiters, l, in_question);

    if (q->is_idle) {
        q->is_idle = false;
        TAILQ_REMOVE(&p->idle, q, link);
        submit(is_busy && q->type == TYPE_HOST ? &service.local : p, q);
    }
}

static void pool_init_once(struct pool *p, size_t workers_max)
{
    if (p->workers_max > 0)
        return;
    p->workers_max = workers_max;
    TAILQ_INIT(&p->queue);
    TAILQ_INIT(&p->slow_queue);
    TAILQ_INIT(&p->idle);
}

/* ---- Lookups ---- */

/* Detaches a lookup from its loop and from the waiters of its question. */
static void detach_lookup(struct dns_lookup *l)
{
    mutex_lock(&service.lock);
    if (!l->result)
        LIST_REMOVE(l, in_question);
    mutex_unlock(&service.lock);

    if (l->result && !l->is_completing)
        loop_post_cancel(l->dns->loop, &l->completion);
    loop_timer_stop(l->dns->loop, &l->deadline);
    LIST_REMOVE(l, in_resolver);
}

static void free_lookup(struct dns_lookup *l)
{
    mutex_lock(&service.lock);
    result_release(l->result);
    mutex_unlock(&service.lock);
    mem_free(l);
}

/* Calls the callback and frees the lookup. The callback may free the resolver. */
static void complete_lookup(struct dns_lookup *l, const struct dns_answer *answer)
{
    static const char *const reasons[] = { [ERR_INVALID] = "invalid domain name",
                                           [ERR_NOT_FOUND] = "no such host",
                                           [ERR_LIMIT] = "too many pending lookups",
                                           [ERR_IO] = "server misbehaving",
                                           [ERR_TIMEOUT] = "i/o timeout" };
    struct err err = { 0 };
    if (l->type == TYPE_SERVICE && answer->error == ERR_NOT_FOUND)
        err_set(&err, ERR_NOT_FOUND, "lookup tcp/%s: unknown port", l->name);
    else if (answer->error != ERR_NONE)
        err_set(&err, answer->error, "lookup %s: %s", l->name, reasons[answer->error]);

    detach_lookup(l);
    if (l->queried) {
        l->queried(l->arg, answer->records, answer->count, &err);
    } else {
        struct addr addrs[DNS_ADDRESSES_MAX];
        for (size_t i = 0; i < answer->count; i++) {
            addrs[i] = answer->addrs[i];
            if (l->type == TYPE_HOST)
                addrs[i].port = l->port;
        }
        l->resolved(l->arg, addrs, answer->count, &err);
    }
    free_lookup(l);
}

static void on_completion(void *arg)
{
    struct dns_lookup *l = arg;
    l->is_completing = true;
    complete_lookup(l, &l->result->answer);
}

static void on_deadline(void *arg)
{
    complete_lookup(arg, &(const struct dns_answer){ .error = ERR_TIMEOUT });
}

static struct dns_lookup *start_lookup(struct dns *d, struct str name, int type, mono_ms deadline,
                                       void *arg)
{
    struct dns_lookup *l = MEM_NEW(struct dns_lookup);
    l->dns = d;
    l->type = type;
    l->arg = arg;
    l->completion = (struct loop_call){ .run = on_completion, .arg = l };
    l->deadline = (struct loop_timer){ .fire = on_deadline, .arg = l };
    if (name.n > 0)
        memcpy(l->name, name.p, name.n < NAME_BYTES_MAX ? name.n : NAME_BYTES_MAX);
    LIST_INSERT_HEAD(&d->lookups, l, in_resolver);

    struct ip literal;
    mutex_lock(&service.lock);
    if (type == TYPE_HOST && ip_parse(name, &literal)) {
        struct result *r = result_new(ERR_NONE);
        dns_answer_add(&r->answer, (struct addr){ .ip = ip_unmap(&literal) });
        post_completion(l, r);
    } else if (name.n == 0 || name.n != strlen(l->name)) {
        post_completion(l, result_new(ERR_NOT_FOUND));
    } else {
        join_question(d->pool, l);
    }
    const bool waits = l->result == NULL;
    mutex_unlock(&service.lock);

    if (waits && deadline.ms != MONO_NEVER.ms)
        loop_timer_at(d->loop, &l->deadline, deadline);
    return l;
}

struct dns_lookup *dns_resolve(struct dns *d, struct str host, uint16_t port, mono_ms deadline,
                               void (*done)(void *arg, const struct addr *addrs, size_t count,
                                            const struct err *err),
                               void *arg)
{
    struct dns_lookup *l = start_lookup(d, host, TYPE_HOST, deadline, arg);
    l->port = port;
    l->resolved = done;
    return l;
}

struct dns_lookup *dns_resolve_service(struct dns *d, struct str name,
                                       void (*done)(void *arg, const struct addr *addrs,
                                                    size_t count, const struct err *err),
                                       void *arg)
{
    struct dns_lookup *l = start_lookup(d, name, TYPE_SERVICE, MONO_NEVER, arg);
    l->resolved = done;
    return l;
}

struct dns_lookup *dns_query(struct dns *d, struct str name, enum dns_type type, mono_ms deadline,
                             void (*done)(void *arg, const struct dns_record *records, size_t count,
                                          const struct err *err),
                             void *arg)
{
    struct dns_lookup *l = start_lookup(d, name, (int)type, deadline, arg);
    l->queried = done;
    return l;
}

void dns_cancel(struct dns_lookup *l)
{
    detach_lookup(l);
    free_lookup(l);
}

struct dns *dns_new(struct loop *l, enum dns_pool pool)
{
    struct dns *d = MEM_NEW(struct dns);
    d->loop = l;
    d->pool = &service.pools[pool];

    uint64_t workers = fd_limit_get() / DESCRIPTORS_PER_WORKER;
    if (workers < WORKERS_MIN)
        workers = WORKERS_MIN;
    if (workers > DNS_WORKERS_MAX)
        workers = DNS_WORKERS_MAX;

    mutex_lock(&service.lock);
    pool_init_once(d->pool, workers);
    pool_init_once(&service.local, 1);
    mutex_unlock(&service.lock);
    return d;
}

void dns_free(struct dns *d)
{
    if (!d)
        return;
    while (!LIST_EMPTY(&d->lookups))
        dns_cancel(LIST_FIRST(&d->lookups));
    mem_free(d);
}

struct str dns_ascii_name(struct arena *arena, struct str host)
{
    size_t ascii_bytes = 0;
    while (ascii_bytes < host.n && (uint8_t)host.p[ascii_bytes] < 0x80)
        ascii_bytes++;

    char *converted;
    if (ascii_bytes == host.n || idn2_to_ascii_8z(arena_cstr(arena, host), &converted,
                                                  IDN2_NFC_INPUT | IDN2_NONTRANSITIONAL) != IDN2_OK)
        return host;
    host = arena_str(arena, str_c(converted));
    idn2_free(converted);
    return host;
}
