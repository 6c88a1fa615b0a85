/* Resolves addresses by running a private event loop until each lookup has ended. Each refresh
 * builds its results in a new arena. */
#include "longterm/querier/resolver_io.h"

#include "base/log.h"
#include "base/url/ip.h"
#include "io/net/dns.h"
#include "io/os/clock_io.h"

#define LOOKUP_TIMEOUT_MS 30000

struct found {
    struct names *names;
    struct arena *arena;
    struct str origin; /* The address that is being resolved. */
    struct str *v;
    size_t n, capacity;
    struct resolved_address *results;
    size_t results_count, results_capacity;
};

static void add_result(struct found *f, struct str address)
{
    for (size_t i = 0; i < f->results_count; i++)
        if (str_eq(f->results[i].address, address) && str_eq(f->results[i].origin, f->origin))
            return;

    address = arena_str(f->arena, address);
    ARENA_RESERVE(f->arena, f->results, f->results_capacity, f->results_count + 1);
    f->results[f->results_count++] = (struct resolved_address){ f->origin, address };
    if (str_among(f->v, f->n, address))
        return;
    ARENA_RESERVE(f->arena, f->v, f->capacity, f->n + 1);
    f->v[f->n++] = address;
}

/* The result of one lookup, in the arena of the refresh. A failed lookup has no records. */
struct lookup {
    struct found *found;
    struct dns_record *records;
    size_t count;
};

static void on_records(void *arg, const struct dns_record *records, size_t count,
                       const struct err *err)
{
    (void)err;
    struct lookup *l = arg;
    l->records = arena_alloc_array(l->found->arena, count, sizeof *l->records);
    for (l->count = 0; l->count < count; l->count++) {
        l->records[l->count] = records[l->count];
        l->records[l->count].name = arena_str(l->found->arena, records[l->count].name);
    }
    loop_stop(l->found->names->loop);
}

static void on_addresses(void *arg, const struct addr *addrs, size_t count, const struct err *err)
{
    struct dns_record records[DNS_ADDRESSES_MAX];
    for (size_t i = 0; i < count; i++)
        records[i] = (struct dns_record){ .ip = addrs[i].ip };
    on_records(arg, records, count, err);
}

static struct dns *resolver_of(struct names *names)
{
    if (!names->loop) {
        names->loop = loop_new("resolver");
        names->dns = dns_new(names->loop, DNS_POOL_GENERAL);
    }
    return names->dns;
}

static void add_host_port(struct found *f, struct str host, struct str port)
{
    struct buf text = { 0 };
    host_port_join(&text, host, port);
    add_result(f, buf_view(&text));
    buf_deinit(&text);
}

static bool add_addresses(struct found *f, struct str host, struct str port)
{
    struct lookup l = { .found = f };
    dns_resolve(resolver_of(f->names), host, 0, mono_add(clock_mono(), LOOKUP_TIMEOUT_MS),
                on_addresses, &l);
    loop_run(f->names->loop);

    for (size_t i = 0; i < l.count; i++) {
        struct buf ip = { 0 };
        ip_write(&ip, &l.records[i].ip);
        add_host_port(f, buf_view(&ip), port);
        buf_deinit(&ip);
    }
    return l.count > 0;
}

static bool add_services(struct found *f, struct str name, bool addresses)
{
    struct lookup l = { .found = f };
    dns_query(resolver_of(f->names), name, DNS_SRV, mono_add(clock_mono(), LOOKUP_TIMEOUT_MS),
              on_records, &l);
    loop_run(f->names->loop);

    for (const struct dns_record *r = l.records; r < l.records + l.count; r++) {
        struct str port = arena_printf(f->arena, "%u", r->port);
        if (!addresses || !add_addresses(f, r->name, port))
            add_host_port(f, r->name, port);
    }
    return l.count > 0;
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
               add_addresses(f, str_trim_set(str_sub(name, 0, colon), STR("[]")),
                             str_from(name, colon + 1));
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
    for (size_t i = 0; i < names->results_count; i++)
        if (str_eq(names->results[i].origin, f->origin))
            add_result(f, names->results[i].address);
}

void names_refresh(struct names *names, const struct str_list *addresses, int64_t every_ms)
{
    struct arena fresh;
    if (names->looked_up.ms && clock_mono().ms - names->looked_up.ms < every_ms)
        return;

    arena_init(&fresh, ARENA_NO_LIMIT);
    struct found f = { .names = names, .arena = &fresh };
    for (size_t i = 0; i < addresses->n; i++) {
        f.origin = arena_str(&fresh, addresses->v[i]);
        if (!resolve(names, &f, f.origin))
            keep_old(names, &f);
    }

    names->found = (struct str_list){ f.v, f.n };
    names->results = f.results;
    names->results_count = f.results_count;
    arena_deinit(&names->arena);
    names->arena = fresh;
    names->looked_up = clock_mono();
}

void names_deinit(struct names *names)
{
    dns_free(names->dns);
    loop_free(names->loop);
    arena_deinit(&names->arena);
}
