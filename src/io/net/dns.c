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
 * free. A worker starts on demand and exits when it finds no work. If none can be started, the
 * standby thread of the pool takes its place. */
#include "io/net/dns.h"

#include "base/lock.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/refcount.h"
#include "io/net/dns_search_int.h"
#include "io/os/clock_io.h"
#include "io/os/cond.h"
#include "io/os/fd_limit.h"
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
    struct refcount refs;
    struct dns_answer answer;
};

TAILQ_HEAD(question_list, question);

struct pool {
    struct map questions;                   /* By key. */
    struct question_list queue, slow_queue; /* The questions that wait for a worker. */
    struct question_list idle;              /* In the order in which their searches ended. */
    size_t workers, workers_max;
    bool has_standby;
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
    /* Protects the pools, their questions and the result of each lookup. A completion is posted
     * only under this lock, so the loop of a cancelled lookup is never used. Rank 9. */
    struct mutex lock;
    struct cond queued; /* Wakes the standby threads. */
    struct pool pools[DNS_POOLS];
    struct pool local; /* Has one worker, and no questions of its own. */
} service = { .lock = MUTEX_INIT, .queued = COND_INIT };

static struct result *result_new(enum err_code error)
{
    struct result *result = MEM_NEW(struct result);
    refcount_init(&result->refs);
    result->answer.error = error;
    arena_init(&result->answer.arena, ARENA_NO_LIMIT);
    return result;
}

/* ---- Questions. Except for the functions of a worker thread, the caller holds the lock. ---- */

static struct result *result_retain(struct result *result)
{
    refcount_retain(&result->refs);
    return result;
}

static void result_release(struct result *result)
{
    if (!result || !refcount_release(&result->refs))
        return;
    arena_deinit(&result->answer.arena);
    mem_free(result->answer.addrs);
    mem_free(result);
}

/* Passes a reference to the result to the lookup. */
static void post_completion(struct dns_lookup *lookup, struct result *result)
{
    lookup->result = result;
    loop_post(lookup->dns->loop, &lookup->completion);
}

/* Completes the lookups of a question, makes it idle and releases the result. */
static void end_search(struct question *question, struct result *result)
{
    result_release(question->addresses);
    question->addresses =
        question->type == TYPE_HOST && result->answer.count > 0 ? result_retain(result) : NULL;
    question->is_unclaimed = question->addresses && LIST_EMPTY(&question->waiters);
    question->ended_at = clock_mono();
    question->is_idle = true;
    TAILQ_INSERT_TAIL(&question->pool->idle, question, link);

    struct dns_lookup *lookup;
    while ((lookup = LIST_FIRST(&question->waiters))) {
        LIST_REMOVE(lookup, in_question);
        post_completion(lookup, result_retain(result));
    }
    result_release(result);
}

/* Returns whether a search may start. A slow question leaves a quarter of the workers to others. */
static bool has_worker_for(const struct pool *pool, const struct question *question)
{
    const size_t reserved = question->was_slow ? pool->workers_max / 4 : 0;
    return pool->workers + reserved < pool->workers_max;
}

static void worker_main(void *arg);

/* Starts a worker of the pool for the question, or queues the question there. */
static void submit(struct pool *pool, struct question *question)
{
    struct question_list *queue = question->was_slow ? &pool->slow_queue : &pool->queue;
    struct thread worker;
    struct err ignored;
    question->searcher = pool;
    if (has_worker_for(pool, question) &&
        thread_start(&worker, "dns", worker_main, question, &ignored)) {
        pthread_detach(worker.id);
        pool->workers++;
    } else if (pool->workers > 0 || pool->has_standby) {
        TAILQ_INSERT_TAIL(queue, question, link);
        cond_broadcast(&service.queued);
    } else {
        end_search(question, result_new(ERR_LIMIT));
    }
}

/* Returns the next question for a worker that has finished one, or NULL if the worker must exit. */
static struct question *next_question(struct pool *pool)
{
    struct question_list *queue = TAILQ_EMPTY(&pool->queue) ? &pool->slow_queue : &pool->queue;
    struct question *question = TAILQ_FIRST(queue);
    /* has_worker_for() must not count this worker as busy. */
    pool->workers--;
    if (!question || !has_worker_for(pool, question))
        return NULL;

    pool->workers++;
    TAILQ_REMOVE(queue, question, link);
    return question;
}

/* Lets a failing search give up its worker to questions that are more likely to succeed. */
static bool has_empty_queue(void *arg)
{
    const struct pool *pool = arg;
    mutex_lock(&service.lock);
    const bool is_empty = TAILQ_EMPTY(&pool->queue);
    mutex_unlock(&service.lock);
    return is_empty;
}

/* Searches for the given question, and then for the queued ones of the same pool. A question is not
 * freed while it is being searched, and its name and type never change, so the search needs no
 * lock. */
static void worker_main(void *arg)
{
    struct question *question = arg;
    struct pool *pool = question->searcher;
    while (question) {
        const mono_ms start = clock_mono();
        struct result *result = result_new(ERR_NONE);
        if (pool == &service.local)
            dns_search_local(question->name, &result->answer);
        else if (question->type == TYPE_HOST)
            dns_search_host(question->name, has_empty_queue, pool, &result->answer);
        else if (question->type == TYPE_SERVICE)
            dns_search_service(question->name, &result->answer);
        else
            dns_search_records(question->name, (enum dns_type)question->type, &result->answer);

        mutex_lock(&service.lock);
        /* A name that is not a local one goes back to its own pool for a DNS search. */
        if (pool == &service.local && result->answer.count == 0) {
            result_release(result);
            submit(question->pool, question);
        } else {
            question->was_slow = clock_mono().ms - start.ms >= DNS_SLOW_MS;
            end_search(question, result);
        }
        question = next_question(pool);
        mutex_unlock(&service.lock);
    }
}

/* Acts as a worker whenever a question is queued although the pool has room for one. */
static void standby_main(void *arg)
{
    struct pool *pool = arg;
    for (;;) {
        mutex_lock(&service.lock);
        pool->workers++;
        struct question *question = next_question(pool);
        if (!question)
            cond_wait(&service.queued, &service.lock);
        mutex_unlock(&service.lock);
        if (question)
            worker_main(question);
    }
}

static bool is_recent(const struct question *question)
{
    return clock_mono().ms - question->ended_at.ms < KEEP_MS;
}

/* Frees the idle questions that are too old, and makes room for a new one if possible. */
static void prune_questions(struct pool *pool)
{
    struct question *question;
    while ((question = TAILQ_FIRST(&pool->idle))) {
        if (is_recent(question) && pool->questions.count < DNS_NAMES_MAX)
            return;
        TAILQ_REMOVE(&pool->idle, question, link);
        map_remove(&pool->questions, buf_view(&question->key));
        result_release(question->addresses);
        buf_deinit(&question->key);
        mem_free(question);
    }
}

/* Finds or creates the question of a lookup. Returns NULL if the pool is full. */
static struct question *question_get(struct pool *pool, const struct dns_lookup *lookup)
{
    struct buf key = { 0 };
    buf_printf(&key, "%d %s", lookup->type, lookup->name);
    prune_questions(pool);
    struct question *question = map_get(&pool->questions, buf_view(&key));
    if (question || pool->questions.count >= DNS_NAMES_MAX) {
        buf_deinit(&key);
        return question;
    }

    question = MEM_NEW(struct question);
    question->pool = pool;
    question->key = key;
    question->name = key.p + key.n - strlen(lookup->name);
    question->type = lookup->type;
    question->is_idle = true;
    TAILQ_INSERT_TAIL(&pool->idle, question, link);
    map_put(&pool->questions, buf_view(&key), question);
    return question;
}

/* Completes the lookup from an earlier search, or makes it wait for the next result. */
static void join_question(struct pool *pool, struct dns_lookup *lookup)
{
    struct question *question = question_get(pool, lookup);
    if (!question) {
        post_completion(lookup, result_new(ERR_LIMIT));
        return;
    }
    /* The last search succeeded after all its lookups had given up. Using its result once lets a
     * name resolve even if every search outlasts the deadline. */
    if (question->is_unclaimed) {
        question->is_unclaimed = false;
        post_completion(lookup, result_retain(question->addresses));
        return;
    }

    /* Without a free worker, recent addresses are used at once. A search still refreshes them, and
     * tries /etc/hosts first, which does not have to wait for the pool. */
    const bool is_busy = !has_worker_for(pool, question);
    if (is_busy && question->addresses && is_recent(question))
        post_completion(lookup, result_retain(question->addresses));
    else
        LIST_INSERT_HEAD(&question->waiters, lookup, in_question);

    if (question->is_idle) {
        question->is_idle = false;
        TAILQ_REMOVE(&pool->idle, question, link);
        submit(is_busy && question->type == TYPE_HOST ? &service.local : pool, question);
    }
}

static void pool_init_once(struct pool *pool, size_t workers_max)
{
    if (pool->workers_max > 0)
        return;
    pool->workers_max = workers_max;
    TAILQ_INIT(&pool->queue);
    TAILQ_INIT(&pool->slow_queue);
    TAILQ_INIT(&pool->idle);
}

/* ---- Lookups ---- */

/* Detaches a lookup from its loop and from the waiters of its question. */
static void detach_lookup(struct dns_lookup *lookup)
{
    mutex_lock(&service.lock);
    if (!lookup->result)
        LIST_REMOVE(lookup, in_question);
    mutex_unlock(&service.lock);

    if (lookup->result && !lookup->is_completing)
        loop_post_cancel(lookup->dns->loop, &lookup->completion);
    loop_timer_stop(lookup->dns->loop, &lookup->deadline);
    LIST_REMOVE(lookup, in_resolver);
}

static void free_lookup(struct dns_lookup *lookup)
{
    result_release(lookup->result);
    mem_free(lookup);
}

/* Calls the callback and frees the lookup. The callback may free the resolver. */
static void complete_lookup(struct dns_lookup *lookup, const struct dns_answer *answer)
{
    static const char *const reasons[] = { [ERR_INVALID] = "invalid domain name",
                                           [ERR_NOT_FOUND] = "no such host",
                                           [ERR_LIMIT] = "too many pending lookups",
                                           [ERR_IO] = "server misbehaving",
                                           [ERR_TIMEOUT] = "i/o timeout" };
    struct err err = { 0 };
    if (lookup->type == TYPE_SERVICE && answer->error == ERR_NOT_FOUND)
        err_set_cause(&err, ERR_NOT_FOUND, ERR_CAUSE_DNS, "lookup tcp/%s: unknown port",
                      lookup->name);
    else if (answer->error != ERR_NONE)
        err_set_cause(&err, answer->error, ERR_CAUSE_DNS, "lookup %s: %s", lookup->name,
                      reasons[answer->error]);

    detach_lookup(lookup);
    if (lookup->queried) {
        lookup->queried(lookup->arg, answer->records, answer->count, &err);
    } else {
        struct addr addrs[DNS_ADDRESSES_MAX];
        for (size_t i = 0; i < answer->count; i++) {
            addrs[i] = answer->addrs[i];
            if (lookup->type == TYPE_HOST)
                addrs[i].port = lookup->port;
        }
        lookup->resolved(lookup->arg, addrs, answer->count, &err);
    }
    free_lookup(lookup);
}

static void on_completion(void *arg)
{
    struct dns_lookup *lookup = arg;
    lookup->is_completing = true;
    complete_lookup(lookup, &lookup->result->answer);
}

static void on_deadline(void *arg)
{
    complete_lookup(arg, &(const struct dns_answer){ .error = ERR_TIMEOUT });
}

/* Creates a lookup. Its completion runs later on this thread, so the caller can still set the
 * callback. */
static struct dns_lookup *start_lookup(struct dns *dns, struct str name, int type, mono_ms deadline,
                                       void *arg)
{
    struct dns_lookup *lookup = MEM_NEW(struct dns_lookup);
    lookup->dns = dns;
    lookup->type = type;
    lookup->arg = arg;
    lookup->completion = (struct loop_call){ .run = on_completion, .arg = lookup };
    lookup->deadline = (struct loop_timer){ .fire = on_deadline, .arg = lookup };
    if (name.n > 0)
        memcpy(lookup->name, name.p, min_size(name.n, NAME_BYTES_MAX));
    LIST_INSERT_HEAD(&dns->lookups, lookup, in_resolver);

    struct ip literal;
    mutex_lock(&service.lock);
    if (type == TYPE_HOST && ip_parse(name, &literal)) {
        struct result *result = result_new(ERR_NONE);
        dns_answer_add(&result->answer, (struct addr){ .ip = ip_unmap(&literal) });
        post_completion(lookup, result);
    } else if (name.n == 0 || name.n != strlen(lookup->name)) {
        /* The name is empty, too long or contains NUL. */
        post_completion(lookup, result_new(ERR_NOT_FOUND));
    } else {
        join_question(dns->pool, lookup);
    }
    const bool waits = lookup->result == NULL;
    mutex_unlock(&service.lock);

    if (waits && deadline.ms != MONO_NEVER.ms)
        loop_timer_at(dns->loop, &lookup->deadline, deadline);
    return lookup;
}

struct dns_lookup *dns_resolve(struct dns *dns, struct str host, uint16_t port, mono_ms deadline,
                               void (*done)(void *arg, const struct addr *addrs, size_t count,
                                            const struct err *err),
                               void *arg)
{
    struct dns_lookup *lookup = start_lookup(dns, host, TYPE_HOST, deadline, arg);
    lookup->port = port;
    lookup->resolved = done;
    return lookup;
}

struct dns_lookup *dns_resolve_service(struct dns *dns, struct str name,
                                       void (*done)(void *arg, const struct addr *addrs,
                                                    size_t count, const struct err *err),
                                       void *arg)
{
    struct dns_lookup *lookup = start_lookup(dns, name, TYPE_SERVICE, MONO_NEVER, arg);
    lookup->resolved = done;
    return lookup;
}

struct dns_lookup *dns_query(struct dns *dns, struct str name, enum dns_type type, mono_ms deadline,
                             void (*done)(void *arg, const struct dns_record *records, size_t count,
                                          const struct err *err),
                             void *arg)
{
    struct dns_lookup *lookup = start_lookup(dns, name, (int)type, deadline, arg);
    lookup->queried = done;
    return lookup;
}

void dns_cancel(struct dns_lookup *lookup)
{
    detach_lookup(lookup);
    free_lookup(lookup);
}

struct dns *dns_new(struct loop *loop, enum dns_pool pool)
{
    struct dns *dns = MEM_NEW(struct dns);
    dns->loop = loop;
    dns->pool = &service.pools[pool];

    uint64_t workers = fd_limit_get() / DESCRIPTORS_PER_WORKER;
    workers = min_u64(max_u64(workers, WORKERS_MIN), DNS_WORKERS_MAX);

    mutex_lock(&service.lock);
    pool_init_once(dns->pool, workers);
    pool_init_once(&service.local, 1);
    mutex_unlock(&service.lock);
    return dns;
}

bool dns_start_standby(enum dns_pool pool, struct err *err)
{
    struct thread standby;
    if (!thread_start(&standby, "dns", standby_main, &service.pools[pool], err))
        return false;
    pthread_detach(standby.id);
    mutex_lock(&service.lock);
    service.pools[pool].has_standby = true;
    mutex_unlock(&service.lock);
    return true;
}

void dns_free(struct dns *dns)
{
    if (!dns)
        return;
    while (!LIST_EMPTY(&dns->lookups))
        dns_cancel(LIST_FIRST(&dns->lookups));
    mem_free(dns);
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
