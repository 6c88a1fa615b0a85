/* The subcommand `cluster show`, which prints the cluster status and members as one node reports
 * them. */
#include "cmd/tocsinctl/ctl.h"

#include "base/mem.h"
#include "base/num.h"
#include "base/url/ip.h"

#include <unistd.h>

struct member {
    struct str address, name;
    struct str host, problems; /* Only /tocsin/cluster has these. problems is a JSON array. */
};

struct members {
    struct member *v;
    size_t n, capacity;
};

static void read_member(struct json_reader *r, void *arg)
{
    struct members *all = arg;
    ARENA_RESERVE(r->arena, all->v, all->capacity, all->n + 1);
    struct member *m = &all->v[all->n++];
    *m = (struct member){ .host = STR_EMPTY, .problems = STR("[]") };
    ctl_read_object(r, (struct ctl_member[]){ { "address", .text = &m->address },
                                              { "name", .text = &m->name },
                                              { "host", .text = &m->host },
                                              { "problems", .raw = &m->problems },
                                              { 0 } });
}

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

/* Requests the replicas as a tocsin server describes them. Errors are ignored and give an empty
 * list, because Alertmanager lacks this endpoint. */
static struct members get_replicas(struct ctl *c)
{
    struct members replicas = { 0 };
    struct err saved_err = c->err;
    struct str body;
    if (ctl_api_ok(c, "GET", STR("/tocsin/cluster"), STR_EMPTY, "/tocsin/cluster", "getCluster",
                   &body))
        ctl_read_json(
            c->arena, body,
            (struct ctl_member[]){ { "replicas", .each = read_member, .arg = &replicas }, { 0 } },
            &c->err);
    c->err = saved_err;
    return replicas;
}

/* Prints a warning for each problem of a replica. The status "ready" only means that the node has
 * stopped waiting for peers, not that it found them. */
static void print_problems(struct ctl *c, const struct member *replica)
{
    struct json_reader list;
    struct str problem;
    json_reader_init(&list, replica->problems, c->arena);
    for (jr_array(&list); jr_element(&list) && jr_str(&list, &problem);)
        ctl_warn(c,
                 arena_printf(c->arena, "%.*s %.*s", STR_ARG(replica->address), STR_ARG(problem)));
}

/* Returns a member's name, followed by its host name in parentheses if the name is a generated one.
 * The server reports such a host as "host name (address)". Scripts get only the name, as from
 * amtool. */
static struct str name_with_host(struct ctl *c, const struct members *replicas, struct str name)
{
    const bool shows_host = c->persona == CTL_TOCSINCTL && (isatty(1) || c->f.verbose);
    for (size_t i = 0; shows_host && i < replicas->n; i++) {
        const struct member *m = &replicas->v[i];
        size_t end = str_find(m->host, STR(" ("));
        if (str_eq(m->name, name) && end != STR_NPOS)
            return arena_printf(c->arena, "%.*s (%.*s)", STR_ARG(name),
                                STR_ARG(str_sub(m->host, 0, end)));
    }
    return name;
}

int ctl_cluster_show(struct ctl *c)
{
    struct str body, cluster = STR("{}"), name = STR_EMPTY, status = STR_EMPTY;
    struct members members = { 0 };
    const struct ctl_member cluster_members[] = {
        { "name", .text = &name },
        { "status", .text = &status },
        { "peers", .each = read_member, .arg = &members },
        { 0 },
    };

    if (!ctl_status(c, (struct ctl_member[]){ { "cluster", .raw = &cluster }, { 0 } }, &body))
        return ctl_fail(c);

    const bool is_json = str_eq(c->f.output, STR("json")), warns = isatty(2) || c->f.verbose;
    const struct members replicas = warns ? get_replicas(c) : (struct members){ 0 };
    for (size_t i = 0; warns && i < replicas.n; i++)
        print_problems(c, &replicas.v[i]);

    if (is_json) {
        buf_str(&c->out, cluster);
        buf_byte(&c->out, '\n');
        return 0;
    }

    if (!ctl_read_json(c->arena, cluster, cluster_members, &c->err))
        return ctl_fail(c);
    name = name_with_host(c, &replicas, name);
    for (size_t i = 0; i < members.n; i++)
        members.v[i].name = name_with_host(c, &replicas, members.v[i].name);

    buf_printf(&c->out, "Cluster Status:  %.*s\nNode Name:       %.*s\n", STR_ARG(status),
               STR_ARG(name));
    if (!str_eq(c->f.output, STR("extended")))
        return 0;

    mem_sort(members.v, members.n, sizeof *members.v, by_address);
    struct ctl_table t;
    ctl_table_init(&t, c->arena, 1);

    /* The header has no trailing tab, so it is part of the first cell instead of a row. */
    for (size_t i = 0; i < members.n; i++)
        ctl_table_cell(&t, arena_printf(c->arena, "%s%.*s\t%.*s", i ? "" : "Address\tName\n",
                                        STR_ARG(members.v[i].address), STR_ARG(members.v[i].name)));
    buf_c(&c->out, members.n ? "\n" : "\nAddress  Name\n");
    ctl_table_write(&t, &c->out);
    return 0;
}
