/* Misconfigurations that the local node can detect in the traffic that it receives.
 *
 * Their symptoms, such as failed probes and closed connections, do not name the cause. A problem is
 * therefore described in the log and kept for the cluster API until its evidence has stopped. Any
 * host can produce that evidence, so there is one entry per kind, and its log rate is limited. */
#include "gossip/gossip_int.h"

#define PROBLEM_LOG_EVERY_MS 60000

/* A misconfigured peer tries to join at least every 15 seconds. */
#define PROBLEM_EXPIRES_MS 60000

static void problem_expired(struct gossip *gossip, struct gossip_timer *timer)
{
    container_of(timer, struct problem, timer)->text[0] = '\0';
    gossip->status_version++;
}

static void PRINTF_LIKE(3, 4)
    report_problem(struct gossip *gossip, enum gossip_problem kind, const char *fmt, ...)
{
    struct problem *problem = &gossip->problems[kind];
    problem->timer.fire = problem_expired;
    gossip_timer_arm(&gossip->timers, &problem->timer, gossip->now, PROBLEM_EXPIRES_MS);
    if (problem->text[0] && gossip->now.ms - problem->logged_at.ms < PROBLEM_LOG_EVERY_MS)
        return;

    va_list ap;
    va_start(ap, fmt);
    vsnprintf(problem->text, sizeof problem->text, fmt, ap);
    va_end(ap);
    problem->logged_at = gossip->now;
    gossip->status_version++;
    effect_log(gossip, LOG_WARN, "%s", problem->text);
}

/* Formats an address without its port, which is arbitrary for an accepted connection. */
static struct str host_text(struct gossip_addr addr, char text[GOSSIP_ADDR_TEXT_MAX])
{
    addr.port = 0;
    const struct str all = gossip_addr_text(addr, text);
    return str_sub(all, 0, all.n - strlen(":0"));
}

void problem_wrong_label(struct gossip *gossip, struct gossip_addr from)
{
    char text[GOSSIP_ADDR_TEXT_MAX];
    const struct str host = host_text(from, text);
    report_problem(gossip, GOSSIP_PROBLEM_LABEL,
                   "Rejected gossip from %.*s because its cluster label differs. Set the same "
                   "--cluster.label on all replicas of a cluster",
                   STR_ARG(host));
}

void problem_wrong_key(struct gossip *gossip, struct gossip_addr from)
{
    char text[GOSSIP_ADDR_TEXT_MAX];
    const struct str host = host_text(from, text);
    report_problem(
        gossip, GOSSIP_PROBLEM_KEY,
        "Rejected gossip from %.*s because its encryption does not match. Give all replicas of "
        "a cluster the same keys in TOCSIN_CLUSTER_SECRET_KEY_FILE, or none while one is an "
        "Alertmanager",
        STR_ARG(host));
}

void problem_check_address(struct gossip *gossip, struct str name, struct gossip_addr addr)
{
    if (!gossip_addr_eq(addr, gossip->config.advertise))
        return;

    /* Only the name of a record has been validated. */
    const struct node *node = node_find(gossip, name);
    if (!node || node == gossip->self)
        return;

    char text[GOSSIP_ADDR_TEXT_MAX];
    const struct str address = gossip_addr_text(addr, text);
    report_problem(
        gossip, GOSSIP_PROBLEM_ADDRESS,
        "Peer %.*s advertises the same address as this replica, %.*s. Give each replica its own "
        "--cluster.advertise-address",
        STR_ARG(name), STR_ARG(address));
}

struct str gossip_problem(const struct gossip *gossip, enum gossip_problem kind)
{
    return str_c(gossip->problems[kind].text);
}
