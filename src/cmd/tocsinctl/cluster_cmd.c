/* amtool cluster: who is in it, as one member sees it. */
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

struct place {
    struct ip ip;
    uint64_t port;
};

/* As 16 bytes and a port; what cannot be read is zero. */
static struct place place_of(const struct member *m)
{
    struct place at = { .port = 0 };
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
    struct place x = place_of(a), y = place_of(b);
    int order = memcmp(x.ip.b, y.ip.b, sizeof x.ip.b);
    return order ? order : (x.port > y.port) - (x.port < y.port);
}

static void warn_of_replica(struct json_reader *r, void *arg)
{
    struct ctl *c = arg;
    struct str address = STR_EMPTY, troubles = STR("[]"), trouble;
    struct json_reader list;
    ctl_read_object(r, (struct ctl_member[]){ { "address", .text = &address },
                                              { "troubles", .raw = &troubles },
                                              { 0 } });
    json_reader_init(&list, troubles, c->arena);
    for (jr_array(&list); jr_element(&list) && jr_str(&list, &trouble);)
        ctl_warn(c, arena_printf(c->arena, "%.*s %.*s", STR_ARG(address), STR_ARG(trouble)));
}

/* "ready" says that a member has stopped waiting for the others, not that it found them. A tocsin knows more; an Alertmanager has no
 * such path. */
static void warn_of_troubles(struct ctl *c)
{
    struct err kept = c->err;
    struct str body;
    if (ctl_api_ok(c, "GET", STR("/tocsin/cluster"), STR_EMPTY, "/tocsin/cluster", "getCluster",
                   &body))
        ctl_read_json(
            c->arena, body,
            (struct ctl_member[]){ { "replicas", .each = warn_of_replica, .arg = c }, { 0 } },
            &c->err);
    c->err = kept;
}

int ctl_cluster_show(struct ctl *c)
{
    struct str body, cluster = STR("{}"), name = STR_EMPTY, status = STR_EMPTY;
    struct members members = { 0 };
    const struct ctl_member of_cluster[] = {
        { "name", .text = &name },
        { "status", .text = &status },
        { "peers", .each = read_member, .arg = &members },
        { 0 },
    };
    if (!ctl_status(c, (struct ctl_member[]){ { "cluster", .raw = &cluster }, { 0 } }, &body))
        return ctl_fail(c);
    if (isatty(2) || c->f.verbose)
        warn_of_troubles(c);
    if (str_eq(c->f.output, STR("json"))) {
        buf_str(&c->out, cluster);
        buf_byte(&c->out, '\n');
        return 0;
    }
    if (!ctl_read_json(c->arena, cluster, of_cluster, &c->err))
        return ctl_fail(c);
    buf_printf(&c->out, "Cluster Status:  %.*s\nNode Name:       %.*s\n", STR_ARG(status),
               STR_ARG(name));
    if (!str_eq(c->f.output, STR("extended")))
        return 0;
    mem_sort(members.v, members.n, sizeof *members.v, by_address);
    struct ctl_table t;
    ctl_table_init(&t, c->arena, 1);
    for (size_t i = 0; i < members.n;
         i++) /* the head has no tab at its end, so it is no row of its own */
        ctl_table_cell(&t, arena_printf(c->arena, "%s%.*s\t%.*s", i ? "" : "Address\tName\n",
                                        STR_ARG(members.v[i].address), STR_ARG(members.v[i].name)));
    buf_c(&c->out, members.n ? "\n" : "\nAddress  Name\n");
    ctl_table_write(&t, &c->out);
    return 0;
}
