/* The subcommand `cluster show`, which prints the cluster status and members as one node reports
 * them. */
#include "cmd/tocsinctl/ctl.h"

#include "base/mem.h"
#include "base/num.h"
#include "base/url/ip.h"

#include <unistd.h>

struct member {
    struct str address, name;
};

struct sort_key {
    struct ip ip;
    uint64_t port;
};

/* Parses a member's address for sorting. IPv4 addresses are mapped to IPv6, and parts that cannot
 * be parsed are zero. */
static struct sort_key sort_key_of(const struct member *m)
{
    struct sort_key at = { .port = 0 };
    struct str host, port;
    const char *why;
    if (host_port_split(m->address, &host, &port, &why) && num_parse_u64(port, 10, &at.port) &&
        ip_parse(host, &at.ip) && at.ip.n == 4)
        at.ip = (struct ip){ { [10] = 0xff, 0xff, at.ip.b[0], at.ip.b[1], at.ip.b[2], at.ip.b[3] },
                             16 };
    return at;
}

static int by_address(const void *a, const void *b)
{
    struct sort_key x = sort_key_of(a), y = sort_key_of(b);
    int order = memcmp(x.ip.b, y.ip.b, sizeof x.ip.b);
    return order ? order : (x.port > y.port) - (x.port < y.port);
}

/* Requests the cluster as a tocsin server describes it. The caller releases the result. Errors are
 * ignored and give NULL, because Alertmanager lacks this endpoint. */
static json_t *get_details(struct ctl *c)
{
    const struct err saved_err = c->err;
    struct str body;
    json_t *details = NULL;
    if (ctl_api_ok(c, "GET", STR("/tocsin/cluster"), STR_EMPTY, "/tocsin/cluster", "getCluster",
                   &body))
        details = ctl_json_parse(body, &c->err);
    c->err = saved_err;
    return details;
}

/* Prints a warning for each problem of a replica. The status "ready" only means that the node has
 * stopped waiting for peers, not that it found them. */
static void print_problems(struct ctl *c, const json_t *replica)
{
    const json_t *problems = js_at(replica, "problems");
    for (size_t i = 0; i < json_array_size(problems); i++)
        ctl_warn(c, arena_printf(c->arena, "%.*s %.*s", STR_ARG(js_str(replica, "address")),
                                 STR_ARG(js_text(json_array_get(problems, i)))));
}

/* Returns a member's name, followed by its host name in parentheses if the name is a generated one.
 * The server reports such a host as "host name (address)". Scripts get only the name, as from
 * amtool. */
static struct str name_with_host(struct ctl *c, const json_t *replicas, struct str name)
{
    const bool shows_host = c->persona == CTL_TOCSINCTL && (isatty(1) || c->f.verbose);
    const struct str host = js_str(js_find(replicas, "name", name), "host");
    const size_t end = str_find(host, STR(" ("));
    if (!shows_host || end == STR_NPOS)
        return name;
    return arena_printf(c->arena, "%.*s (%.*s)", STR_ARG(name), STR_ARG(str_sub(host, 0, end)));
}

static void print_members(struct ctl *c, const json_t *peers, const json_t *replicas)
{
    const size_t count = json_array_size(peers);
    struct member *members = arena_alloc_array(c->arena, count, sizeof *members);
    for (size_t i = 0; i < count; i++) {
        const json_t *peer = json_array_get(peers, i);
        members[i].address = js_str(peer, "address");
        members[i].name = name_with_host(c, replicas, js_str(peer, "name"));
    }
    mem_sort(members, count, sizeof *members, by_address);

    /* The header has no trailing tab, so it is part of the first cell instead of a row. */
    struct ctl_table table;
    ctl_table_init(&table, c->arena, 1);
    for (size_t i = 0; i < count; i++)
        ctl_table_cell(&table, arena_printf(c->arena, "%s%.*s\t%.*s", i ? "" : "Address\tName\n",
                                            STR_ARG(members[i].address), STR_ARG(members[i].name)));
    buf_c(&c->out, count ? "\n" : "\nAddress  Name\n");
    ctl_table_write(&table, &c->out);
}

int ctl_cluster_show(struct ctl *c)
{
    struct str body;
    json_t *status = ctl_status(c, &body);
    if (!status)
        return ctl_fail(c);

    json_t *details = isatty(2) || c->f.verbose ? get_details(c) : NULL;
    const json_t *cluster = js_at(status, "cluster"), *replicas = js_at(details, "replicas");
    for (size_t i = 0; i < json_array_size(replicas); i++)
        print_problems(c, json_array_get(replicas, i));

    if (str_eq(c->f.output, STR("json"))) {
        buf_str(&c->out, ctl_json_member_text(c->arena, body, "cluster", STR("{}")));
        buf_byte(&c->out, '\n');
    } else {
        const struct str name = name_with_host(c, replicas, js_str(cluster, "name"));
        buf_printf(&c->out, "Cluster Status:  %.*s\nNode Name:       %.*s\n",
                   STR_ARG(js_str(cluster, "status")), STR_ARG(name));
    }
    if (str_eq(c->f.output, STR("extended")))
        print_members(c, js_at(cluster, "peers"), replicas);

    json_decref(details);
    json_decref(status);
    return 0;
}
