/* Resolves addresses by running a private event loop until each lookup has ended. Each refresh
 * builds its results in a new arena. */
#include "longterm/querier/resolver_io.h"

#include "base/log.h"
#include "base/url/ip.h"
#include "io/net/dns.h"
#include "io/os/clock_io.h"

#define LOOKUP_TIMEOUT_MS 30000

/* The results of the refresh that is in progress. They replace those in `resolver` at its end. */
struct refresh {
    struct resolver *resolver;
    struct arena *arena;
    struct str origin; /* The address that is being resolved. */
    struct str *distinct;
    size_t distinct_count, distinct_capacity;
    struct resolved_address *results;
    size_t results_count, results_capacity;
};

static void add_result(struct refresh *refresh, struct str address)
{
    for (size_t i = 0; i < refresh->results_count; i++)
        if (str_eq(refresh->results[i].address, address) &&
            str_eq(refresh->results[i].origin, refresh->origin))
            return;

    address = arena_str(refresh->arena, address);
    ARENA_RESERVE(refresh->arena, refresh->results, refresh->results_capacity,
                  refresh->results_count + 1);
    refresh->results[refresh->results_count++] =
        (struct resolved_address){ refresh->origin, address };
    if (str_among(refresh->distinct, refresh->distinct_count, address))
        return;
    ARENA_RESERVE(refresh->arena, refresh->distinct, refresh->distinct_capacity,
                  refresh->distinct_count + 1);
    refresh->distinct[refresh->distinct_count++] = address;
}

/* The result of one lookup, in the arena of the refresh. A failed lookup has no records. */
struct lookup {
    struct refresh *refresh;
    struct dns_record *records;
    size_t count;
};

static void on_records(void *arg, const struct dns_record *records, size_t count,
                       const struct err *err)
{
    (void)err;
    struct lookup *lookup = arg;
    lookup->records = arena_alloc_array(lookup->refresh->arena, count, sizeof *lookup->records);
    for (lookup->count = 0; lookup->count < count; lookup->count++) {
        lookup->records[lookup->count] = records[lookup->count];
        lookup->records[lookup->count].name =
            arena_str(lookup->refresh->arena, records[lookup->count].name);
    }
    loop_stop(lookup->refresh->resolver->loop);
}

static void on_addresses(void *arg, const struct addr *addrs, size_t count, const struct err *err)
{
    struct dns_record records[DNS_ADDRESSES_MAX];
    for (size_t i = 0; i < count; i++)
        records[i] = (struct dns_record){ .ip = addrs[i].ip };
    on_records(arg, records, count, err);
}

static struct dns *dns_of(struct resolver *resolver)
{
    if (!resolver->loop) {
        resolver->loop = loop_new("resolver");
        resolver->dns = dns_new(resolver->loop, DNS_POOL_GENERAL);
    }
    return resolver->dns;
}

static mono_ms lookup_deadline(const struct resolver *resolver)
{
    return mono_add(clock_mono(), resolver->timeout_ms ? resolver->timeout_ms : LOOKUP_TIMEOUT_MS);
}

static void add_host_port(struct refresh *refresh, struct str host, struct str port)
{
    struct buf text = { 0 };
    host_port_join(&text, host, port);
    add_result(refresh, buf_view(&text));
    buf_deinit(&text);
}

static bool add_addresses(struct refresh *refresh, struct str host, struct str port)
{
    struct lookup lookup = { .refresh = refresh };
    dns_resolve(dns_of(refresh->resolver), host, /*port=*/0, lookup_deadline(refresh->resolver),
                on_addresses, &lookup);
    loop_run(refresh->resolver->loop);

    for (size_t i = 0; i < lookup.count; i++) {
        struct buf ip = { 0 };
        ip_write(&ip, &lookup.records[i].ip);
        add_host_port(refresh, buf_view(&ip), port);
        buf_deinit(&ip);
    }
    return lookup.count > 0;
}

/* Adds the targets of the SRV records of a name. A target that cannot be resolved is added by
 * its name. Returns false if there are no records. */
static bool add_services(struct refresh *refresh, struct str name, bool resolve_targets)
{
    struct lookup lookup = { .refresh = refresh };
    dns_query(dns_of(refresh->resolver), name, DNS_SRV, lookup_deadline(refresh->resolver),
              on_records, &lookup);
    loop_run(refresh->resolver->loop);

    for (const struct dns_record *record = lookup.records; record < lookup.records + lookup.count;
         record++) {
        struct str port = arena_printf(refresh->arena, "%u", record->port);
        if (!resolve_targets || !add_addresses(refresh, record->name, port))
            add_host_port(refresh, record->name, port);
    }
    return lookup.count > 0;
}

/* Adds the results for one address, by the kind of lookup that its prefix names. Returns false
 * if the lookup found nothing. */
static bool resolve(const struct resolver *resolver, struct refresh *refresh, struct str address)
{
    static const struct {
        struct str scheme;
        bool is_srv, resolves_hosts;
    } schemes[] = { { STR_INIT("dnssrvnoa+"), .is_srv = true },
                    { STR_INIT("dnssrv+"), .is_srv = true, .resolves_hosts = true },
                    { STR_INIT("dnsdualstack+"), .resolves_hosts = true },
                    { STR_INIT("dns+"), .resolves_hosts = true } };

    for (size_t i = 0; i < ARRAY_LEN(schemes); i++) {
        if (!str_starts(address, schemes[i].scheme))
            continue;
        struct str name = str_from(address, schemes[i].scheme.n);
        size_t colon = str_rfind_byte(name, ':');
        if (resolver->lookups)
            counter_add_shared(resolver->lookups, 1);
        if (schemes[i].is_srv)
            return add_services(refresh, name, schemes[i].resolves_hosts);
        return colon != STR_NPOS &&
               add_addresses(refresh, str_trim_set(str_sub(name, 0, colon), STR("[]")),
                             str_from(name, colon + 1));
    }

    add_result(refresh, address);
    return true;
}

static void keep_previous_results(const struct resolver *resolver, struct refresh *refresh)
{
    log_warn("Failed to resolve address, keeping the previous results",
             LOG_STR("address", refresh->origin));
    if (resolver->failures)
        counter_add_shared(resolver->failures, 1);
    for (size_t i = 0; i < resolver->results_count; i++)
        if (str_eq(resolver->results[i].origin, refresh->origin))
            add_result(refresh, resolver->results[i].address);
}

void resolver_refresh(struct resolver *resolver, const struct str_list *addresses, int64_t every_ms)
{
    struct arena fresh;
    if (resolver->looked_up.ms && clock_mono().ms - resolver->looked_up.ms < every_ms)
        return;

    arena_init(&fresh, ARENA_NO_LIMIT);
    struct refresh refresh = { .resolver = resolver, .arena = &fresh };
    for (size_t i = 0; i < addresses->n; i++) {
        refresh.origin = arena_str(&fresh, addresses->v[i]);
        if (!resolve(resolver, &refresh, refresh.origin))
            keep_previous_results(resolver, &refresh);
    }

    resolver->found = (struct str_list){ refresh.distinct, refresh.distinct_count };
    resolver->results = refresh.results;
    resolver->results_count = refresh.results_count;
    arena_deinit(&resolver->arena);
    resolver->arena = fresh;
    resolver->looked_up = clock_mono();
}

void resolver_deinit(struct resolver *resolver)
{
    dns_free(resolver->dns);
    loop_free(resolver->loop);
    arena_deinit(&resolver->arena);
}
