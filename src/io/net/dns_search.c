/* Searches for names with c-ares, on the dns thread.
 *
 * c-ares reads resolv.conf, sends the queries, repeats them, moves on to the next server and
 * switches to TCP. This file walks the search list, because c-ares 1.18 ends a search at the first
 * name that fails. Go continues with the next name, and a broken search domain must not hide a
 * receiver that Alertmanager would find.
 *
 * c-ares reads its configuration only when a channel is created, so the channel is replaced when
 * resolv.conf changes. The searches that were using it start again. A c-ares callback only stores
 * the result, and the search continues after c-ares has returned. */
#include "base/map.h"
#include "base/mem.h"
#include "io/net/dns_search_int.h"

#include <ares.h>
#include <arpa/nameser.h>
#include <resolv.h>
#include <string.h>
#include <sys/stat.h>

enum {
    TICK_MS = 100,        /* How often timeouts are checked while there are queries. */
    UDP_BYTES_MAX = 1232, /* The EDNS size that avoids fragmentation (RFC 9715). */
    RECEIVE_BUFFER_BYTES = 1024 * 1024,

    /* c-ares silently uses defaults if it cannot open resolv.conf, for example for lack of file
     * descriptors. An idle channel is therefore replaced at this age, even without a change. */
    CHANNEL_AGE_MS_MAX = 10000,
};

static struct {
    struct loop *loop;
    ares_channel servers, hosts; /* The first uses only DNS, and the second only /etc/hosts. */
    struct ares_options options; /* The configuration that c-ares has read. */
    struct stat resolv_conf;     /* The state of the file at that time. */
    mono_ms expires;
    size_t queries;     /* The number of queries in progress. */
    struct map64 polls; /* The struct loop_poll of each socket, by its descriptor plus one. */
    struct loop_timer tick;
} ares;

/* ---- Channels ---- */

static void on_socket_ready(void *arg, unsigned events)
{
    ares_socket_t fd = (ares_socket_t)(intptr_t)arg;
    ares_process_fd(ares.servers, events & (LOOP_READ | LOOP_HANGUP) ? fd : ARES_SOCKET_BAD,
                    events & LOOP_WRITE ? fd : ARES_SOCKET_BAD);
}

static void on_socket_change(void *arg, ares_socket_t fd, int readable, int writable)
{
    (void)arg;
    uint64_t key = (uint64_t)fd + 1;
    if (!readable && !writable) {
        loop_poll_free(map64_remove(&ares.polls, key));
        return;
    }

    struct loop_poll *poll = map64_get(&ares.polls, key);
    if (!poll) {
        poll = loop_poll_new(ares.loop, fd, on_socket_ready, (void *)(intptr_t)fd);
        map64_put(&ares.polls, key, poll);
    }
    loop_poll_set(poll, (readable ? LOOP_READ : 0u) | (writable ? LOOP_WRITE : 0u));
}

static ares_channel open_channel(char *lookups)
{
    struct ares_options o = { .flags = ARES_FLAG_EDNS,
                              .ednspsz = UDP_BYTES_MAX,
                              .socket_receive_buffer_size = RECEIVE_BUFFER_BYTES,
                              .lookups = lookups,
                              .sock_state_cb = on_socket_change,
                              .timeout = RES_TIMEOUT * 1000,
                              .tries = RES_DFLRETRY };

    /* c-ares 1.18 ignores the options timeout and attempts, so the C library reads them. */
    struct __res_state libc = { 0 };
    if (res_ninit(&libc) == 0) {
        o.timeout = libc.retrans > 0 ? libc.retrans * 1000 : 1000;
        o.tries = libc.retry > 0 ? libc.retry : 1;
        res_nclose(&libc);
    }

    ares_channel channel;
    int rc = ares_init_options(&channel, &o,
                               ARES_OPT_FLAGS | ARES_OPT_EDNSPSZ | ARES_OPT_SOCK_RCVBUF |
                                   ARES_OPT_LOOKUPS | ARES_OPT_SOCK_STATE_CB | ARES_OPT_TIMEOUTMS |
                                   ARES_OPT_TRIES);
    return rc == ARES_SUCCESS ? channel : NULL;
}

static void close_channels(void)
{
    if (ares.servers)
        ares_destroy(ares.servers);
    if (ares.hosts)
        ares_destroy(ares.hosts);
    ares_destroy_options(&ares.options);
    ares.servers = ares.hosts = NULL;
    ares.options = (struct ares_options){ 0 };
}

static bool is_same_file(const struct stat *a, const struct stat *b)
{
    return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_size == b->st_size &&
           a->st_mtim.tv_sec == b->st_mtim.tv_sec && a->st_mtim.tv_nsec == b->st_mtim.tv_nsec;
}

/* Opens or replaces the channels if necessary. Returns false if there are none. */
static bool refresh_channels(void)
{
    struct stat now = { 0 };
    (void)stat(_PATH_RESCONF, &now);
    if (ares.servers && is_same_file(&now, &ares.resolv_conf) &&
        (ares.queries > 0 || mono_before(loop_now(ares.loop), ares.expires)))
        return true;

    close_channels();
    ares.resolv_conf = now;
    ares.expires = mono_add(loop_now(ares.loop), CHANNEL_AGE_MS_MAX);
    ares.servers = open_channel((char[]){ "b" });
    ares.hosts = open_channel((char[]){ "f" });

    int mask;
    if (!ares.servers || !ares.hosts ||
        ares_save_options(ares.servers, &ares.options, &mask) != ARES_SUCCESS)
        close_channels();
    return ares.servers != NULL;
}

static void on_tick(void *arg)
{
    (void)arg;
    if (ares.queries == 0)
        loop_timer_stop(ares.loop, &ares.tick);
    else if (refresh_channels())
        ares_process_fd(ares.servers, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
}

/* ---- Responses ---- */

static void add_record(struct dns_search *s, struct dns_record record)
{
    ARENA_RESERVE(&s->arena, s->records, s->capacity, s->count + 1);
    s->records[s->count++] = record;
}

static void add_address(struct dns_search *s, const struct ip *ip)
{
    for (size_t i = 0; i < s->count; i++)
        if (ip_eq(&s->records[i].ip, ip))
            return;
    if (s->count < DNS_ADDRESSES_MAX)
        add_record(s, (struct dns_record){ .ip = *ip });
}

/* Adds the addresses of a host to the search, and frees info. */
static void add_addresses(void *search, int status, int timeouts, struct ares_addrinfo *info)
{
    (void)status, (void)timeouts;
    if (!info)
        return;

    struct addr a;
    for (const struct ares_addrinfo_node *node = info->nodes; node; node = node->ai_next)
        if (addr_from_sockaddr(&a, node->ai_addr))
            add_address(search, &a.ip);
    ares_freeaddrinfo(info);
}

/* Adds one record of the search's type. Returns false if it is malformed. */
static bool add_answer(struct dns_search *s, const ns_msg *message, const ns_rr *rr)
{
    struct dns_record record = { 0 };
    if (s->type == DNS_A || s->type == DNS_AAAA) {
        record.ip.n = s->type == DNS_A ? 4 : 16;
        if (rr->rdlength != record.ip.n)
            return false;
        memcpy(record.ip.b, rr->rdata, record.ip.n);
        add_record(s, record);
        return true;
    }

    /* The target follows the preference in MX, and the priority, weight and port in SRV. */
    size_t offset = s->type == DNS_SRV ? 6 : s->type == DNS_MX ? 2 : 0;
    char name[NS_MAXDNAME];
    if (rr->rdlength <= offset || dn_expand(ns_msg_base(*message), ns_msg_end(*message),
                                            rr->rdata + offset, name, sizeof name) < 0)
        return false;
    record.name = arena_str(&s->arena, str_c(name));
    record.port = s->type == DNS_SRV ? (uint16_t)ns_get16(rr->rdata + 4) : 0;
    add_record(s, record);
    return true;
}

/* Adds the answers of the search's type, whichever alias they belong to, as Prometheus does. */
static bool add_answers(struct dns_search *s, const unsigned char *bytes, int n)
{
    ns_msg message;
    ns_rr rr;
    bool ok = ns_initparse(bytes, n, &message) == 0;
    for (int i = 0; ok && i < ns_msg_count(message, ns_s_an); i++)
        ok = ns_parserr(&message, ns_s_an, i, &rr) == 0 &&
             (rr.type != s->type || add_answer(s, &message, &rr));
    if (!ok)
        s->count = 0;
    return ok;
}

static void end_query(struct dns_search *s, int status)
{
    ares.queries--;
    s->status = status;
    loop_defer(s->loop, &s->step);
}

static void on_addresses(void *arg, int status, int timeouts, struct ares_addrinfo *info)
{
    struct dns_search *s = arg;
    add_addresses(s, status, timeouts, info);

    /* A name without addresses does not end the search for a host. */
    bool empty = s->count == 0 && (status == ARES_SUCCESS || status == ARES_ENODATA);
    end_query(s, empty ? ARES_ENOTFOUND : status);
}

static void on_records(void *arg, int status, int timeouts, unsigned char *bytes, int n)
{
    (void)timeouts;
    if (status == ARES_SUCCESS && !add_answers(arg, bytes, n))
        status = ARES_EBADRESP;
    end_query(arg, status == ARES_ENODATA ? ARES_SUCCESS : status);
}

/* ---- Searching ---- */

static const struct ares_addrinfo_hints any_family = { .ai_family = AF_UNSPEC,
                                                       .ai_socktype = SOCK_STREAM };

/* Looks for a host in /etc/hosts, which c-ares does synchronously. Returns true if it is found. */
static bool find_locally(struct dns_search *s)
{
    ares_getaddrinfo(ares.hosts, s->name.p, NULL, &any_family, add_addresses, s);

    /* RFC 6761 reserves these names for the loopback interface. */
    if (s->count == 0 &&
        (str_eq_nocase(s->name, STR("localhost")) || str_ends(s->name, STR(".localhost")))) {
        add_address(s, &(struct ip){ .b = { 127, 0, 0, 1 }, .n = 4 });
        add_address(s, &(struct ip){ .b = { [15] = 1 }, .n = 16 });
    }
    return s->count > 0;
}

/* Returns the absolute name to try next, or NULL if all have been tried. The order is that of
 * resolv.conf(5). */
static const char *next_name(struct dns_search *s)
{
    size_t i = s->tried++, domains = (size_t)ares.options.ndomains;
    if (str_ends(s->name, STR(".")))
        return i == 0 ? s->name.p : NULL;
    if (i > domains)
        return NULL;

    int dots = 0;
    for (size_t at = 0; at < s->name.n; at++)
        dots += s->name.p[at] == '.';
    bool plain_first = dots >= ares.options.ndots;

    struct str domain = STR_EMPTY;
    if (i != (plain_first ? 0 : domains))
        domain = str_trim_set(str_c(ares.options.domains[plain_first ? i - 1 : i]), STR("."));
    return arena_printf(&s->arena, "%s.%.*s%s", s->name.p, STR_ARG(domain), domain.n ? "." : "").p;
}

static void fail_search(struct dns_search *s)
{
    if (s->failure == ARES_SUCCESS)
        err_set(&s->err, ERR_NOT_FOUND, "lookup %s: no such host", s->name.p);
    else if (s->failure == ARES_EBADNAME)
        err_set(&s->err, ERR_INVALID, "lookup %s: invalid domain name", s->name.p);
    else if (s->failure == ARES_ETIMEOUT)
        err_set(&s->err, ERR_TIMEOUT, "lookup %s: i/o timeout", s->name.p);
    else
        err_set(&s->err, ERR_IO, "lookup %s: server misbehaving", s->name.p);
    s->done(s);
}

static void send_next_query(struct dns_search *s)
{
    const char *name = next_name(s);
    if (!name) {
        fail_search(s);
        return;
    }
    if (!s->is_wanted(s))
        return;

    if (!timer_is_armed(&ares.tick.entry))
        loop_timer_every(ares.loop, &ares.tick, TICK_MS);
    ares.queries++;
    if (s->type == DNS_HOST_ADDRESSES)
        ares_getaddrinfo(ares.servers, name, NULL, &any_family, on_addresses, s);
    else
        ares_query(ares.servers, name, ns_c_in, s->type, on_records, s);
}

/* Continues a search after a query has ended. */
static void continue_search(void *arg)
{
    struct dns_search *s = arg;
    if (s->status == ARES_SUCCESS) {
        s->done(s);
        return;
    }
    if (s->status == ARES_EDESTRUCTION || !ares.servers) {
        dns_search_start(s);
        return;
    }

    bool denied = s->status == ARES_ENOTFOUND ||
                  (s->status == ARES_EBADNAME && s->type == DNS_HOST_ADDRESSES);
    if (!denied && s->failure == ARES_SUCCESS)
        s->failure = s->status;
    send_next_query(s);
}

void dns_search_start(struct dns_search *s)
{
    if (!ares.loop) {
        int rc = ares_library_init(ARES_LIB_INIT_ALL);
        ASSERT(rc == ARES_SUCCESS);
        ares.loop = s->loop;
        ares.tick.fire = on_tick;
    }
    s->step = (struct loop_call){ .run = continue_search, .arg = s };
    s->failure = ARES_SUCCESS;
    s->tried = 0;

    if (!refresh_channels()) {
        err_set(&s->err, ERR_IO, "lookup %s: cannot load " _PATH_RESCONF, s->name.p);
        s->done(s);
    } else if (s->type == DNS_HOST_ADDRESSES && find_locally(s)) {
        s->done(s);
    } else {
        send_next_query(s);
    }
}
