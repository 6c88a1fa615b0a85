/* dns_sd discovers targets from DNS records.
 *
 * The system resolver cannot query SRV, MX and NS records, so this file resolves names itself in
 * the same way. It expands each name with the search list, tries the servers in resolv.conf in
 * order, and switches to TCP if a response is truncated. */
#include "base/log.h"
#include "base/num.h"
#include "discovery/dns_message.h"
#include "discovery/providers/registry.h"
#include "discovery/refresh.h"

#define RESOLV_CONF    "/etc/resolv.conf"
#define CONF_BYTES_MAX 65536
#define SERVERS_MAX    16
#define SEARCH_MAX     64
#define TIMEOUT_MS     2000

struct dns_config {
    struct provider_config common;
    struct str_list names;
    struct str type;
};

static const struct bind fields[] = {
    BIND_STRS(struct dns_config, names, "names", "DNS names to query.", .always = true),
    PROVIDER_REFRESH(struct dns_config, "30s"),
    BIND_STR(struct dns_config, type, "type", "Record type to query: A, AAAA, MX, NS or SRV.",
             .fallback = "SRV", .always = true),
    BIND_I64(struct dns_config, common.port, "port",
             "Port of the targets; SRV records have their own.", .always = true),
};

static const struct {
    const char *name;
    enum dns_type type;
} types[] = {
    { "SRV", DNS_SRV }, { "A", DNS_A }, { "AAAA", DNS_AAAA }, { "MX", DNS_MX }, { "NS", DNS_NS }
};

static bool check(struct binding *b, void *config, struct err *err)
{
    const struct dns_config *c = config;
    (void)b;
    if (c->names.n == 0)
        return err_set(err, ERR_INVALID, "DNS-SD config must contain at least one SRV record name");
    for (size_t i = 0; i < ARRAY_LEN(types); i++)
        if (str_eq_nocase(c->type, str_c(types[i].name)))
            return types[i].type == DNS_SRV || c->common.port != 0 ||
                   err_set(err, ERR_INVALID,
                           "a port is required in DNS-SD configs for all record types except SRV");
    return err_set(err, ERR_INVALID, "invalid DNS-SD records type %.*s", STR_ARG(c->type));
}

static enum dns_type type_of(const struct dns_config *c)
{
    size_t i = 0;
    while (!str_eq_nocase(c->type, str_c(types[i].name)))
        i++;
    return types[i].type;
}

/* ---- resolv.conf ---- */

struct resolver {
    struct str servers[SERVERS_MAX], search[SEARCH_MAX];
    size_t servers_count, search_count;

    /* The ndots option. A name with at least this many dots is first tried without a search domain.
     */
    int64_t dots;
};

static struct str next_word(struct str *line)
{
    *line = str_trim(*line);
    size_t n = 0;
    while (n < line->n && !ascii_is_space(line->p[n]))
        n++;
    struct str word = str_sub(*line, 0, n);
    *line = str_from(*line, n);
    return word;
}

static void read_line(struct arena *a, struct str line, struct resolver *r)
{
    struct str key = next_word(&line), word;
    if (key.n == 0 || key.p[0] == '#' || key.p[0] == ';')
        return;
    if (str_eq(key, STR("domain")) || str_eq(key, STR("search")))
        r->search_count = 0;

    while ((word = next_word(&line)).n) {
        if (str_eq(key, STR("nameserver")) && r->servers_count < SERVERS_MAX) {
            bool v6 = str_find_byte(word, ':') != STR_NPOS;
            r->servers[r->servers_count++] =
                arena_printf(a, v6 ? "[%.*s]:53" : "%.*s:53", STR_ARG(word));
            return;
        }
        if ((str_eq(key, STR("domain")) || str_eq(key, STR("search"))) &&
            r->search_count < SEARCH_MAX)
            r->search[r->search_count++] = word;
        if (str_eq(key, STR("domain")))
            return;
        int64_t dots;
        if (str_eq(key, STR("options")) && str_starts(word, STR("ndots:")) &&
            num_parse_i64(str_from(word, 6), 10, &dots))
            r->dots = dots < 0 ? 0 : dots > 15 ? 15 : dots;
    }
}

static bool read_resolver(struct refresh *r, struct resolver *out, struct err *err)
{
    struct str rest, line;
    *out = (struct resolver){ .dots = 1 };
    if (!mechanism_read_file(r->m->env, r->arena, STR(RESOLV_CONF), CONF_BYTES_MAX, &rest, err))
        return err_wrap(err, "could not load resolv.conf");
    while (rest.n && str_split(&rest, '\n', &line))
        read_line(r->arena, line, out);
    return true;
}

/* ---- Resolving one name ---- */
struct lookup {
    struct str name;                 /* The configured name. */
    struct str full[SEARCH_MAX + 1]; /* The fully qualified candidates, in the order of use. */
    size_t full_count, at, server;
    bool tcp;       /* A UDP response was truncated. */
    bool uncertain; /* All servers failed for at least one candidate. */
    bool done;
    uint16_t id;
    size_t response_index; /* Index of this lookup's response in the round. */
};

struct dns_refresh {
    struct resolver resolver;
    struct lookup *lookups;
};

static void list_names(struct arena *a, const struct resolver *r, struct lookup *l)
{
    if (str_ends(l->name, STR("."))) {
        l->full[l->full_count++] = l->name;
        return;
    }

    int64_t labels = 1;
    for (size_t i = 0; i < l->name.n; i++)
        labels += l->name.p[i] == '.';
    struct str itself = arena_printf(a, "%.*s.", STR_ARG(l->name));

    if (labels > r->dots)
        l->full[l->full_count++] = itself;
    for (size_t i = 0; i < r->search_count; i++)
        l->full[l->full_count++] =
            arena_printf(a, str_ends(r->search[i], STR(".")) ? "%.*s%.*s" : "%.*s%.*s.",
                         STR_ARG(itself), STR_ARG(r->search[i]));
    if (labels <= r->dots)
        l->full[l->full_count++] = itself;
}

static void warn(const struct refresh *r, const struct lookup *l, struct str server,
                 const struct err *err)
{
    log_warn("DNS resolution failed", LOG_STR("server", server), LOG_STR("name", l->full[l->at]),
             LOG_ERR(err), LOG_CSTR("discovery", "dns"), LOG_STR("config", r->m->consumer));
}

/* Ends a lookup that failed, and keeps the previous targets of the name. */
static void fail_lookup(struct refresh *r, struct lookup *l, const struct err *err)
{
    l->done = true;
    refresh_put_unchanged(r, l->name);
    counter_add_shared(&r->m->env->stats->dns_lookup_failures, 1);
    log_error("Error refreshing DNS targets", LOG_ERR(err), LOG_CSTR("discovery", "dns"),
              LOG_STR("config", r->m->consumer));
}

static void next_name(struct refresh *r, struct lookup *l)
{
    struct err err = { 0 };
    l->server = 0;
    l->tcp = false;
    if (++l->at < l->full_count)
        return;
    l->done = true; /* No candidate is left. */
    if (l->uncertain) {
        err_set(&err, ERR_UNAVAILABLE,
                "could not resolve \"%.*s\": all servers responded with errors to at least one "
                "search domain",
                STR_ARG(l->name));
        fail_lookup(r, l, &err);
    }
}

static void send_query(struct refresh *r, struct dns_refresh *m, struct lookup *l,
                       size_t *request_count)
{
    struct buf question = { 0 };
    struct err err = { 0 };
    while (!l->done && l->server == m->resolver.servers_count) {
        l->uncertain = true;
        next_name(r, l);
    }
    if (l->done)
        return;

    l->id = (uint16_t)rng_u64(&r->m->rng);
    if (!dns_question_write(&question, l->id, l->full[l->at], type_of(r->config), !l->tcp, &err)) {
        fail_lookup(r, l, &err);
    } else {
        struct sd_request *a = refresh_request(r, l->tcp ? SD_REQUEST_TCP : SD_REQUEST_UDP,
                                               m->resolver.servers[l->server]);
        a->timeout_ms = TIMEOUT_MS;
        a->body = arena_str(&a->arena, buf_view(&question));
        l->response_index = (*request_count)++;
    }
    buf_deinit(&question);
}

static bool put_targets(struct refresh *r, const struct lookup *l, const struct dns_reply *reply,
                        struct err *err)
{
    int64_t port = r->m->config->port;
    struct group_builder g;
    group_builder_init(&g, r->arena, l->name);
    for (size_t i = 0; i < reply->records_count; i++) {
        const struct dns_record *record = &reply->records[i];
        struct target_labels *t = group_builder_add_target(&g);
        struct str host = record->name;
        while (str_ends(host, STR(".")))
            host.n--;
        if (record->ip.n) {
            struct buf ip = { 0 };
            ip_write(&ip, &record->ip);
            host = arena_str_take(r->arena, &ip);
        }

        label_put_address(t, host, record->type == DNS_SRV ? record->port : port);
        label_put(t, "__meta_dns_name", l->name);
        if (record->type == DNS_SRV) {
            label_put(t, "__meta_dns_srv_record_target", record->name);
            label_put_i64(t, "__meta_dns_srv_record_port", record->port);
        }
        if (record->type == DNS_MX)
            label_put(t, "__meta_dns_mx_record_target", record->name);
        if (record->type == DNS_NS)
            label_put(t, "__meta_dns_ns_record_target", record->name);
    }

    return refresh_put(r, &g, err);
}

/* Handles one response. It completes the lookup, or moves on to TCP, the next server or the next
 * candidate. */
static void handle_response(struct refresh *r, struct dns_refresh *m, struct lookup *l)
{
    const struct sd_response *a = &r->completed[l->response_index]->response;
    struct err err = a->err;
    struct dns_reply reply;
    if (!a->arrived || !dns_reply_parse(r->arena, buf_view(&a->body), l->id, &reply, &err)) {
        warn(r, l, m->resolver.servers[l->server], &err);
        l->server++;
    } else if (reply.truncated && !l->tcp) {
        l->tcp = true;
    } else if (reply.code == DNS_SUCCESS && !reply.truncated) {
        l->done = true;
        if (!put_targets(r, l, &reply, &err))
            fail_lookup(r, l, &err);
    } else if (reply.code == DNS_NO_SUCH_NAME) {
        next_name(r, l);
    } else {
        l->server++;
    }
}

/* Resolves all names concurrently, with one query in flight for each. */
static enum refresh_next refresh(struct refresh *r, struct err *err)
{
    const struct dns_config *c = r->config;
    struct dns_refresh *m = r->context;
    size_t request_count = 0;

    if (!m) {
        m = r->context = ARENA_NEW(r->arena, struct dns_refresh);
        if (!read_resolver(r, &m->resolver, err))
            return REFRESH_FAILED;
        m->lookups = arena_alloc_array(r->arena, c->names.n, sizeof *m->lookups);
        for (size_t i = 0; i < c->names.n; i++) {
            m->lookups[i].name = c->names.v[i];
            list_names(r->arena, &m->resolver, &m->lookups[i]);
            counter_add_shared(&r->m->env->stats->dns_lookups, 1);
        }
    } else {
        for (size_t i = 0; i < c->names.n; i++)
            if (!m->lookups[i].done)
                handle_response(r, m, &m->lookups[i]);
    }

    for (size_t i = 0; i < c->names.n; i++)
        send_query(r, m, &m->lookups[i], &request_count);
    return request_count ? REFRESH_PENDING : REFRESH_DONE;
}

const struct discovery_kind dns_kind = {
    PROVIDER_BIND("dns.plain", struct dns_config, fields, "dns_sd_configs", check),
    .name = "dns",
    .refresh = refresh,
};
