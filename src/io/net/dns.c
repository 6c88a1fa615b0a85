/* Queues DNS lookups and runs them with getaddrinfo.
 *
 * A running getaddrinfo call cannot be interrupted. When a lookup times out or is cancelled, its
 * request is detached, keeps its slot until the call returns, and then frees itself. Callbacks run
 * only from timers or libuv's completion callback. */
#include "io/net/dns.h"

#include "base/mem.h"

#include <netdb.h>
#include <string.h>
#include <sys/queue.h>
#include <uv.h>

struct request {         /* The part of a lookup that libuv references. */
    uv_getaddrinfo_t uv; /* first */
    struct dns *dns;
    struct dns_lookup *lookup; /* This is NULL after a timeout or cancellation. */
};

struct dns_lookup {
    struct dns *dns;
    LIST_ENTRY(dns_lookup) link; /* Links all lookups of the resolver. */
    TAILQ_ENTRY(dns_lookup) in_queue;
    bool queued;
    struct request *request;
    char *host;
    uint16_t port;
    struct loop_timer deadline, later;
    struct addr literal;
    bool is_literal;
    struct err err;
    void (*done)(void *arg, const struct addr *addrs, size_t count, const struct err *err);
    void *arg;
};

struct dns {
    struct loop *loop;
    LIST_HEAD(, dns_lookup) all;
    TAILQ_HEAD(, dns_lookup) queue; /* waiting */
    size_t waiting, running;
    bool freed;
};

struct dns *dns_new(struct loop *l)
{
    struct dns *d = MEM_NEW(struct dns);
    d->loop = l;
    TAILQ_INIT(&d->queue);
    return d;
}

static void unqueue(struct dns_lookup *l)
{
    struct dns *d = l->dns;
    if (!l->queued)
        return;
    TAILQ_REMOVE(&d->queue, l, in_queue);
    d->waiting--;
    l->queued = false;
}

static void free_lookup(struct dns_lookup *l)
{
    struct dns *d = l->dns;
    unqueue(l);
    if (l->request)
        l->request->lookup = NULL;
    loop_timer_stop(d->loop, &l->deadline);
    loop_timer_stop(d->loop, &l->later);
    LIST_REMOVE(l, link);
    mem_free(l->host);
    mem_free(l);
}

static void complete_lookup(struct dns_lookup *l, const struct addr *addrs, size_t count)
{
    void (*done)(void *, const struct addr *, size_t, const struct err *) = l->done;
    void *arg = l->arg;
    struct err err = l->err;
    free_lookup(l);
    done(arg, addrs, count, &err);
}

static size_t collect_addresses(const struct addrinfo *list, uint16_t port, struct addr *out)
{
    size_t n = 0;
    for (const struct addrinfo *i = list; i && n < DNS_ADDRESSES_MAX; i = i->ai_next) {
        struct addr a;
        if (!addr_from_sockaddr(&a, i->ai_addr))
            continue;
        a.port = port;
        bool known = false;
        for (size_t j = 0; j < n && !known; j++)
            known = addr_eq(&out[j], &a);
        if (!known)
            out[n++] = a;
    }

    return n;
}

static void start_waiting(struct dns *d);

static void on_resolved(uv_getaddrinfo_t *uv, int status, struct addrinfo *list)
{
    struct request *r = (struct request *)uv;
    struct dns *d = r->dns;
    struct dns_lookup *l = r->lookup;
    struct addr addrs[DNS_ADDRESSES_MAX];
    size_t n = 0;
    loop_iteration_begin(d->loop);
    d->running--;
    mem_free(r);

    if (l) {
        l->request = NULL;
        if (status == 0)
            n = collect_addresses(list, l->port, addrs);
        if (n == 0 && (status == 0 || status == UV_EAI_NONAME || status == UV_EAI_NODATA))
            err_set(&l->err, ERR_NOT_FOUND, "lookup %s: no such host", l->host);
        else if (n == 0)
            err_set(&l->err, ERR_IO, "lookup %s: %s", l->host,
                    status == UV_EAI_AGAIN ? "server misbehaving" : uv_strerror(status));
    }

    uv_freeaddrinfo(list);
    if (d->freed && d->running == 0) {
        mem_free(d);
        return;
    }

    if (!d->freed)
        start_waiting(d);
    if (l)
        complete_lookup(l, addrs, n);
}

static void start_waiting(struct dns *d)
{
    for (struct dns_lookup *l;
         (l = TAILQ_FIRST(&d->queue)) != NULL && d->running < DNS_RUNNING_MAX;) {
        unqueue(l);
        struct request *r = MEM_NEW(struct request);
        const struct addrinfo hints = { .ai_socktype = SOCK_STREAM, .ai_flags = AI_ADDRCONFIG };
        r->dns = d;
        r->lookup = l;
        l->request = r;
        d->running++;
        int rc = uv_getaddrinfo(loop_uv(d->loop), &r->uv, on_resolved, l->host, NULL, &hints);
        if (rc == 0)
            continue;
        d->running--;
        l->request = NULL;
        mem_free(r);
        err_set(&l->err, ERR_IO, "lookup %s: %s", l->host, uv_strerror(rc));
        loop_timer_in(d->loop, &l->later, 0);
    }
}

static void on_later(void *arg)
{
    struct dns_lookup *l = arg;

    /* Copy the address, because the lookup is freed before its callback runs. */
    struct addr literal = l->literal;
    complete_lookup(l, &literal, l->is_literal ? 1 : 0);
}

static void on_deadline(void *arg)
{
    struct dns_lookup *l = arg;
    err_set(&l->err, ERR_TIMEOUT, "lookup %s: i/o timeout", l->host);
    complete_lookup(l, NULL, 0);
}

struct dns_lookup *dns_resolve(struct dns *d, struct str host, uint16_t port, mono_ms deadline,
                               void (*done)(void *arg, const struct addr *addrs, size_t count,
                                            const struct err *err),
                               void *arg)
{
    struct dns_lookup *l = MEM_NEW(struct dns_lookup);
    l->dns = d;
    l->host = mem_alloc(host.n + 1);
    memcpy(l->host, host.p, host.n);
    l->port = port;
    l->done = done;
    l->arg = arg;
    l->deadline = (struct loop_timer){ .fire = on_deadline, .arg = l };
    l->later = (struct loop_timer){ .fire = on_later, .arg = l };
    LIST_INSERT_HEAD(&d->all, l, link);
    l->is_literal = ip_parse(host, &l->literal.ip);

    if (l->is_literal) {
        l->literal.ip = ip_unmap(&l->literal.ip);
        l->literal.port = port;
        loop_timer_in(d->loop, &l->later, 0);
        return l;
    }

    bool nul = host.n && memchr(host.p, 0, host.n) != NULL;
    if (host.n == 0 || host.n > 253 || nul) {
        err_set(&l->err, ERR_NOT_FOUND, "lookup %.*s: no such host",
                STR_ARG(str_sub(host, 0, 253)));
        loop_timer_in(d->loop, &l->later, 0);
        return l;
    }

    if (d->waiting >= DNS_WAITING_MAX) {
        err_set(&l->err, ERR_LIMIT, "lookup %s: too many pending lookups", l->host);
        loop_timer_in(d->loop, &l->later, 0);
        return l;
    }

    if (deadline.ms != INT64_MAX)
        loop_timer_at(d->loop, &l->deadline, deadline);
    l->queued = true;
    TAILQ_INSERT_TAIL(&d->queue, l, in_queue);
    d->waiting++;
    start_waiting(d);
    return l;
}

void dns_cancel(struct dns_lookup *l)
{
    free_lookup(l);
}

void dns_free(struct dns *d)
{
    if (!d)
        return;
    for (struct dns_lookup *l; (l = LIST_FIRST(&d->all)) != NULL;) {
        if (l->request)
            /* This succeeds only if the request has not started. */
            uv_cancel((uv_req_t *)&l->request->uv);
        free_lookup(l);
    }

    d->freed = true;

    /* If requests are running, the last one frees the resolver. loop_free() waits for them. */
    if (d->running == 0)
        mem_free(d);
}
