/* Resolves addresses with getaddrinfo() and SRV queries. Each refresh builds its results in a new
 * arena. */
#include "longterm/querier/resolver_io.h"

#include "base/log.h"
#include "base/mem.h"
#include "discovery/dns_message.h"
#include "io/net/addr.h"
#include "io/os/clock_io.h"

#include <netdb.h>
#include <resolv.h>

#define DNS_BYTES_MAX 65536

struct found {
    struct arena *arena;
    struct str origin; /* The address that is being resolved. */
    struct str *v, *origins;
    size_t n, capacity, origins_capacity;
};

static void add_result(struct found *f, struct str address)
{
    if (str_among(f->v, f->n, address))
        return;
    ARENA_RESERVE(f->arena, f->v, f->capacity, f->n + 1);
    ARENA_RESERVE(f->arena, f->origins, f->origins_capacity, f->n + 1);
    f->origins[f->n] = f->origin;
    f->v[f->n++] = arena_str(f->arena, address);
}

static bool add_addresses(struct found *f, struct str host, struct str port)
{
    struct addrinfo hints = { .ai_socktype = SOCK_STREAM }, *list = NULL;
    struct buf text = { 0 };
    if (getaddrinfo(arena_cstr(f->arena, host), arena_cstr(f->arena, port), &hints, &list) != 0)
        return false;

    for (struct addrinfo *i = list; i; i = i->ai_next) {
        struct addr a;
        buf_reset(&text);
        if (!addr_from_sockaddr(&a, i->ai_addr))
            continue;
        addr_write(&text, &a);
        add_result(f, buf_view(&text));
    }

    freeaddrinfo(list);
    buf_deinit(&text);
    return true;
}

static bool add_services(struct found *f, struct str name, bool addresses)
{
    unsigned char *bytes = mem_alloc(DNS_BYTES_MAX);
    struct dns_reply reply;
    struct err ignored;
    int n = res_search(arena_cstr(f->arena, name), 1, DNS_SRV, bytes, DNS_BYTES_MAX);
    bool ok = n > 2 && dns_reply_parse(f->arena, str_of((const char *)bytes, (size_t)n),
                                       (uint16_t)(bytes[0] << 8 | bytes[1]), &reply, &ignored);

    for (size_t i = 0; ok && i < reply.records_count; i++) {
        const struct dns_record *r = &reply.records[i];
        if (r->type != DNS_SRV)
            continue;
        struct str host =
                       str_ends(r->name, STR(".")) ? str_sub(r->name, 0, r->name.n - 1) : r->name,
                   port = arena_printf(f->arena, "%u", r->port);
        if (!addresses || !add_addresses(f, host, port))
            add_result(f, arena_printf(f->arena, "%.*s:%.*s", STR_ARG(host), STR_ARG(port)));
    }

    mem_free(bytes);
    return ok;
}

static bool resolve(const struct names *names, struct found *f, struct str address)
{
    static const struct {
        struct str scheme;
        bool service, addresses;
    } schemes[] = { { STR_INIT("dnssrvnoa+"), true, false },
                    { STR_INIT("dnssrv+"), true, true },
                    { STR_INIT("dnsdualstack+"), false, true },
                    { STR_INIT("dns+"), false, true } };

    for (size_t i = 0; i < ARRAY_LEN(schemes); i++) {
        if (!str_starts(address, schemes[i].scheme))
            continue;
        struct str name = str_from(address, schemes[i].scheme.n);
        size_t colon = str_rfind_byte(name, ':');
        if (names->lookups)
            counter_add_shared(names->lookups, 1);
        if (schemes[i].service)
            return add_services(f, name, schemes[i].addresses);
        return colon != STR_NPOS &&
               add_addresses(f, str_sub(name, 0, colon), str_from(name, colon + 1));
    }

    add_result(f, address);
    return true;
}

static void keep_old(const struct names *names, struct found *f)
{
    log_warn("Failed to resolve address, keeping the previous results",
             LOG_STR("address", f->origin));
    if (names->failures)
        counter_add_shared(names->failures, 1);
    for (size_t i = 0; i < names->found.n; i++)
        if (str_eq(names->origins[i], f->origin))
            add_result(f, names->found.v[i]);
}

void names_refresh(struct names *names, const struct str_list *addresses, int64_t every_ms)
{
    struct arena fresh;
    if (names->looked_up.ms && clock_mono().ms - names->looked_up.ms < every_ms)
        return;

    arena_init(&fresh, ARENA_NO_LIMIT);
    struct found f = { .arena = &fresh };
    for (size_t i = 0; i < addresses->n; i++) {
        f.origin = arena_str(&fresh, addresses->v[i]);
        if (!resolve(names, &f, f.origin))
            keep_old(names, &f);
    }

    names->found = (struct str_list){ f.v, f.n };
    names->origins = f.origins;
    arena_deinit(&names->arena);
    names->arena = fresh;
    names->looked_up = clock_mono();
}

void names_deinit(struct names *names)
{
    arena_deinit(&names->arena);
}
