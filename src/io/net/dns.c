/* Resolves names without blocking an event loop. Passes lookups to the dns thread, and their
 * results back to the loops that started them.
 *
 * c-ares uses non-blocking sockets, but it reads /etc/hosts and /etc/resolv.conf synchronously. It
 * therefore runs on one thread of its own (see dns_search.c), which starts with the first lookup of
 * a name and runs until the process exits.
 *
 * A struct question is one search. All lookups of the same name and type wait for the same question.
 * A question that no lookup waits for any more ends before its next query. */
#include "io/net/dns.h"

#include "base/lock.h"
#include "base/map.h"
#include "base/mem.h"
#include "io/net/dns_search_int.h"
#include "io/os/loop_thread.h"

#include <string.h>
#include <sys/queue.h>

enum { NAME_BYTES_MAX = 254 }; /* Including the optional final dot. */

struct question {
    struct dns_search search; /* Belongs to the dns thread until it ends, and is then immutable. */
    struct str key;
    struct loop_call start;
    size_t refs; /* One for each lookup, and one until the search has ended. */
    LIST_HEAD(, dns_lookup) waiters;
};

struct dns_lookup {
    struct dns *dns;
    LIST_ENTRY(dns_lookup) in_resolver, in_question;
    struct question *question;

    /* A lookup is waiting until its completion is posted. */
    enum { LOOKUP_WAITING, LOOKUP_POSTED, LOOKUP_COMPLETING } state;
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
    LIST_HEAD(, dns_lookup) lookups;
};

static struct {
    /* Protects this struct, the references and waiters of questions, and the state of lookups. A
     * completion is posted only under this lock, so the loop of a cancelled lookup is never used.
     * Only the log is used under it. */
    struct mutex lock;
    struct loop *loop;
    struct loop_thread thread;
    struct map pending; /* The questions that have not ended, by key. */
} service = { .lock = MUTEX_INIT };

/* ---- Questions ---- */

static void question_release(struct question *q)
{
    if (--q->refs > 0)
        return;
    arena_deinit(&q->search.arena);
    mem_free(q);
}

static void post_completion(struct dns_lookup *l)
{
    l->state = LOOKUP_POSTED;
    loop_post(l->dns->loop, &l->completion);
}

/* Ends a question and posts the completions of its lookups. The caller holds the lock. */
static void end_question(struct question *q)
{
    map_remove(&service.pending, q->key);
    for (struct dns_lookup *l; (l = LIST_FIRST(&q->waiters)) != NULL;) {
        LIST_REMOVE(l, in_question);
        post_completion(l);
    }
    question_release(q);
}

static void on_search_done(struct dns_search *s)
{
    mutex_lock(&service.lock);
    end_question(container_of(s, struct question, search));
    mutex_unlock(&service.lock);
}

static bool is_search_wanted(struct dns_search *s)
{
    struct question *q = container_of(s, struct question, search);
    mutex_lock(&service.lock);
    bool wanted = !LIST_EMPTY(&q->waiters);
    if (!wanted)
        end_question(q);
    mutex_unlock(&service.lock);
    return wanted;
}

static void start_search(void *search)
{
    dns_search_start(search);
}

static struct question *question_new(struct str name, int type)
{
    struct question *q = MEM_NEW(struct question);
    struct dns_search *s = &q->search;
    arena_init(&s->arena, ARENA_NO_LIMIT);
    s->loop = service.loop;
    s->name = arena_str(&s->arena, str_sub(name, 0, NAME_BYTES_MAX));
    s->type = type;
    s->is_wanted = is_search_wanted;
    s->done = on_search_done;

    q->key = arena_printf(&s->arena, "%d %s", type, s->name.p);
    q->start = (struct loop_call){ .run = start_search, .arg = s };
    return q;
}

/* Stores the result of an IP literal or an invalid name. Returns false if a search is needed. */
static bool answer_directly(struct dns_search *s, struct str name)
{
    struct ip literal;
    if (s->type == DNS_HOST_ADDRESSES && ip_parse(name, &literal)) {
        s->records = ARENA_NEW(&s->arena, struct dns_record);
        s->records[s->count++].ip = ip_unmap(&literal);
        return true;
    }

    if (name.n > 0 && name.n == strlen(s->name.p))
        return false;
    err_set(&s->err, ERR_NOT_FOUND, "lookup %s: no such host", s->name.p);
    return true;
}

/* Sends a new question to the dns thread. On failure, sets its error. The caller holds the lock. */
static bool submit_question(struct question *q)
{
    struct dns_search *s = &q->search;
    if (service.pending.count >= DNS_PENDING_MAX)
        return err_set(&s->err, ERR_LIMIT, "lookup %s: too many pending lookups", s->name.p);
    if (!service.thread.thread.started &&
        !loop_thread_start(&service.thread, "dns", service.loop, &s->err))
        return err_wrap(&s->err, "lookup %s", s->name.p);

    q->refs++;
    map_put(&service.pending, q->key, q);
    loop_post(service.loop, &q->start);
    return true;
}

/* ---- Lookups ---- */

/* Detaches a lookup from its loop and from the waiters of its question. */
static void detach_lookup(struct dns_lookup *l)
{
    mutex_lock(&service.lock);
    if (l->state == LOOKUP_WAITING)
        LIST_REMOVE(l, in_question);
    mutex_unlock(&service.lock);

    if (l->state == LOOKUP_POSTED)
        loop_post_cancel(l->dns->loop, &l->completion);
    loop_timer_stop(l->dns->loop, &l->deadline);
    LIST_REMOVE(l, in_resolver);
}

static void free_lookup(struct dns_lookup *l)
{
    mutex_lock(&service.lock);
    question_release(l->question);
    mutex_unlock(&service.lock);
    mem_free(l);
}

/* Calls the callback and frees the lookup. The callback may free the resolver. */
static void complete_lookup(struct dns_lookup *l, const struct dns_record *records, size_t count,
                            const struct err *err)
{
    detach_lookup(l);
    if (l->queried) {
        l->queried(l->arg, records, count, err);
    } else {
        struct addr addrs[DNS_ADDRESSES_MAX];
        for (size_t i = 0; i < count; i++)
            addrs[i] = (struct addr){ .ip = records[i].ip, .port = l->port };
        l->resolved(l->arg, addrs, count, err);
    }
    free_lookup(l);
}

static void on_completion(void *arg)
{
    struct dns_lookup *l = arg;
    const struct dns_search *s = &l->question->search;
    l->state = LOOKUP_COMPLETING;
    complete_lookup(l, s->records, s->count, &s->err);
}

static void on_deadline(void *arg)
{
    struct dns_lookup *l = arg;
    struct err err = { 0 };
    err_set(&err, ERR_TIMEOUT, "lookup %s: i/o timeout", l->question->search.name.p);
    complete_lookup(l, NULL, 0, &err);
}

static struct dns_lookup *start_lookup(struct dns *d, struct str name, int type, mono_ms deadline,
                                       void *arg)
{
    struct dns_lookup *l = MEM_NEW(struct dns_lookup);
    l->dns = d;
    l->arg = arg;
    l->completion = (struct loop_call){ .run = on_completion, .arg = l };
    l->deadline = (struct loop_timer){ .fire = on_deadline, .arg = l };
    LIST_INSERT_HEAD(&d->lookups, l, in_resolver);

    struct question *q = question_new(name, type);
    bool answered = answer_directly(&q->search, name);

    mutex_lock(&service.lock);
    struct question *running = answered ? NULL : map_get(&service.pending, q->key);
    l->question = running ? running : q;
    l->question->refs++;
    bool waits = running || (!answered && submit_question(q));
    if (waits)
        LIST_INSERT_HEAD(&l->question->waiters, l, in_question);
    else
        post_completion(l);
    mutex_unlock(&service.lock);

    if (running) {
        arena_deinit(&q->search.arena);
        mem_free(q);
    }
    if (waits && deadline.ms != MONO_NEVER.ms)
        loop_timer_at(d->loop, &l->deadline, deadline);
    return l;
}

struct dns_lookup *dns_resolve(struct dns *d, struct str host, uint16_t port, mono_ms deadline,
                               void (*done)(void *arg, const struct addr *addrs, size_t count,
                                            const struct err *err),
                               void *arg)
{
    struct dns_lookup *l = start_lookup(d, host, DNS_HOST_ADDRESSES, deadline, arg);
    l->port = port;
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

struct dns *dns_new(struct loop *l)
{
    /* Create the loop now, because file descriptors may be exhausted at the first lookup. */
    mutex_lock(&service.lock);
    if (!service.loop)
        service.loop = loop_new("dns");
    mutex_unlock(&service.lock);

    struct dns *d = MEM_NEW(struct dns);
    d->loop = l;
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
