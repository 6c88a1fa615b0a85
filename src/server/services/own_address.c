/* Decides whether a network address refers to this server. Compares an address with each listener.
 * A listener on a wildcard address accepts connections to every address of the machine, and any
 * other listener only those to its own. */
#include "server/services/own_address.h"

#include "base/url/ip.h"
#include "io/net/netif.h"

static bool reaches(struct str host, struct str listener_host, struct str hostname)
{
    struct ip bound = { 0 }, target;
    bool wildcard =
        listener_host.n == 0 || (ip_parse(listener_host, &bound) && ip_is_unspecified(&bound));

    if (str_eq_nocase(host, STR("localhost")))
        return wildcard || str_eq(listener_host, STR("127.0.0.1")) ||
               str_eq(listener_host, STR("::1"));
    if (!ip_parse(host, &target))
        return wildcard && str_eq_nocase(host, hostname);
    return wildcard ? ip_is_loopback(&target) || netif_has_ip(&target) : ip_eq(&target, &bound);
}

bool own_address_matches(struct str address, struct str_list listeners, struct str hostname)
{
    struct str host, port;
    const char *why;
    if (!host_port_split(address, &host, &port, &why))
        return false;

    for (size_t i = 0; i < listeners.n; i++) {
        struct str listener_host, listener_port;
        if (host_port_split(listeners.v[i], &listener_host, &listener_port, &why) &&
            str_eq(port, listener_port) && reaches(host, listener_host, hostname))
            return true;
    }
    return false;
}
