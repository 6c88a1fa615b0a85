/* Misconfigurations that the local node can detect in the traffic that it receives.
 *
 * Their symptoms, such as failed probes and closed connections, do not name the cause. A problem is
 * therefore described in the log and kept for the cluster API until its evidence has stopped. Any
 * host can produce that evidence, so there is one entry per kind, and its log rate is limited. */
#include "gossip/gossip_int.h"

#define PROBLEM_LOG_EVERY_MS 60000

/* A misconfigured peer tries to join at least every 15 seconds. */
#define PROBLEM_EXPIRES_MS 60000

static void problem_expired(struct gossip *g, struct gtimer *t)
{
    container_of(t, struct problem, timer)->text[0] = '\0';
    g->status_version++;
}

static void PRINTF_LIKE(3, 4)
    report(struct gossip *g, enum gossip_problem kind, const char *fmt, ...)
{
    struct problem *p = &g->problems[kind];
    p->timer.fire = problem_expired;
    gtimer_in(&g->timers, &p->timer, g->now, PROBLEM_EXPIRES_MS);
    if (p->text[0] && g->now.ms - p->logged_at.ms < PROBLEM_LOG_EVERY_MS)
        return;

    va_list ap;
    va_start(ap, fmt);
    vsnprintf(p->text, sizeof p->text, fmt, ap);
    va_end(ap);
    p->logged_at = g->now;
    g->status_version++;
    effect_log(g, LOG_WARN, "%s", p->text);
}

/* Formats an address without its port, which is arbitrary for an accepted connection. */
static struct str host_text(struct gossip_addr addr, char text[GOSSIP_ADDR_TEXT_MAX])
{
    addr.port = 0;
    const struct str all = gossip_addr_text(addr, text);
    return str_sub(all, 0, all.n - strlen(":0"));
}

void problem_wrong_label(struct gossip *g, struct gossip_addr from)
{
    char text[GOSSIP_ADDR_TEXT_MAX];
    const struct str host = host_text(from, text);
    report(g, GOSSIP_PROBLEM_LABEL,
           "Rejected gossip from %.*s because its cluster label differs. Set the same "
           "--cluster.label on all replicas of a cluster",
           STR_ARG(host));
}

void problem_wrong_key(struct gossip *g, struct gossip_addr from)
{
    char text[GOSSIP_ADDR_TEXT_MAX];
    const struct str host = host_text(from, text);
    report(g, GOSSIP_PROBLEM_KEY,
           "Rejected gossip from %.*s because its encryption does not match. Give all replicas of "
           "a cluster the same keys in --cluster.secret-key-file",
           STR_ARG(host));
}

void problem_check_address(struct gossip *g, struct str name, struct gossip_addr addr)
{
    if (!gossip_addr_eq(addr, g->config.advertise))
        return;

    /* Only the name of a record has been validated. */
    const struct node *n = node_find(g, name);
    if (!n || n == g->self)
        return;

    char text[GOSSIP_ADDR_TEXT_MAX];
    const struct str address = gossip_addr_text(addr, text);
    report(g, GOSSIP_PROBLEM_ADDRESS,
           "Peer %.*s advertises the same address as this replica, %.*s. Give each replica its own "
           "--cluster.advertise-address",
           STR_ARG(name), STR_ARG(address));
}

struct str gossip_problem(const struct gossip *g, enum gossip_problem kind)
{
    return str_c(g->problems[kind].text);
}
