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

struct members {
    struct member *v;
    size_t n, capacity;
};

static void read_member(struct json_reader *r, void *arg)
{
    struct members *all = arg;
    ARENA_RESERVE(r->arena, all->v, all->capacity, all->n + 1);
    struct member *m = &all->v[all->n++];
    ctl_read_object(r, (struct ctl_member[]){ { "address", .text = &m->address },
                                              { "name", .text = &m->name },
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

/* Prints a warning for each problem that is reported for one replica. */
static void print_replica_problems(struct json_reader *r, void *arg)
{
    struct ctl *c = arg;
    struct str address = STR_EMPTY, problems = STR("[]"), problem;
    struct json_reader list;
    ctl_read_object(r, (struct ctl_member[]){ { "address", .text = &address },
                                              { "problems", .raw = &problems },
                                              { 0 } });

    json_reader_init(&list, problems, c->arena);
    for (jr_array(&list); jr_element(&list) && jr_str(&list, &problem);)
        ctl_warn(c, arena_printf(c->arena, "%.*s %.*s", STR_ARG(address), STR_ARG(problem)));
}

/* Prints the problems that a tocsin server reports for its cluster. The status "ready" only means
 * that the node has stopped waiting for peers, not that it found them. Errors are ignored, because
 * Alertmanager lacks this endpoint. */
static void print_cluster_problems(struct ctl *c)
{
    struct err saved_err = c->err;
    struct str body;
    if (ctl_api_ok(c, "GET", STR("/tocsin/cluster"), STR_EMPTY, "/tocsin/cluster", "getCluster",
                   &body))
        ctl_read_json(c->arena, body,
                      (struct ctl_member[]){
                          { "replicas", .each = print_replica_problems, .arg = c }, { 0 } },
                      &c->err);
    c->err = saved_err;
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
    if (isatty(2) || c->f.verbose)
        print_cluster_problems(c);

    if (str_eq(c->f.output, STR("json"))) {
        buf_str(&c->out, cluster);
        buf_byte(&c->out, '\n');
        return 0;
    }

    if (!ctl_read_json(c->arena, cluster, cluster_members, &c->err))
        return ctl_fail(c);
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
