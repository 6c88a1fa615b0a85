/* Selects an interface address using getifaddrs and the kernel's routing tables. The candidates are
 * the forwardable addresses of interfaces that are up, and the one with the lowest rank() is
 * chosen. */
#include "io/net/netif.h"

#include "io/net/addr.h"

#include <ifaddrs.h>
#include <limits.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* Finds the interface of the IPv4 default route, whose destination and mask are zero. */
static bool default_interface_v4(char name[IF_NAMESIZE])
{
    FILE *routes = fopen("/proc/net/route", "re");
    char line[256];
    bool found = false;
    if (!routes)
        return false;

    while (!found && fgets(line, sizeof line, routes)) {
        char device[IF_NAMESIZE + 1], destination[16], gateway[16], flags[8], refs[16], use[16],
            metric[16], mask[16];
        found = sscanf(line, "%16s %15s %15s %7s %15s %15s %15s %15s", device, destination, gateway,
                       flags, refs, use, metric, mask) == 8 &&
                strcmp(destination, "00000000") == 0 && strcmp(mask, "00000000") == 0;
        if (found)
            snprintf(name, IF_NAMESIZE, "%.15s", device);
    }

    fclose(routes);
    return found;
}

/* Finds a non-loopback interface with a route for ::/0. */
static bool default_interface_v6(char name[IF_NAMESIZE])
{
    FILE *routes = fopen("/proc/net/ipv6_route", "re");
    char line[256];
    bool found = false;
    if (!routes)
        return false;

    while (!found && fgets(line, sizeof line, routes)) {
        char destination[33], length[3], device[IF_NAMESIZE + 1];
        found = sscanf(line, "%32s %2s %*s %*s %*s %*s %*s %*s %*s %16s", destination, length,
                       device) == 3 &&
                strcmp(length, "00") == 0 && strspn(destination, "0") == 32 &&
                strcmp(device, "lo") != 0;
        if (found)
            snprintf(name, IF_NAMESIZE, "%.15s", device);
    }

    fclose(routes);
    return found;
}

static bool forwardable(const struct ip *ip)
{
    const bool is_multicast_or_reserved = ip->n == 4 ? ip->b[0] >= 224 : ip->b[0] == 0xff;
    return !ip_is_loopback(ip) && !ip_is_unspecified(ip) && !ip_is_link_local(ip) &&
           !is_multicast_or_reserved;
}

/* Returns true for the private ranges of RFC 1918 and RFC 4193, and for 100.64.0.0/10. */
static bool is_private(const struct ip *ip)
{
    return ip_is_private(ip) || (ip->n == 4 && ip->b[0] == 100 && (ip->b[1] & 0xc0) == 64);
}

/* Ranks an address; lower is better. The default route's interface is preferred, then IPv4, then
 * the larger network. */
static unsigned rank(const struct ifaddrs *interface, const struct ip *ip,
                     const char *default_interface)
{
    struct addr mask;
    unsigned prefix_bits = 0;
    if (interface->ifa_netmask && addr_from_sockaddr(&mask, interface->ifa_netmask))
        for (size_t k = 0; k < mask.ip.n; k++)
            prefix_bits += (unsigned)__builtin_popcount(mask.ip.b[k]);

    /* Each penalty exceeds the sum of the less important terms. */
    enum { IPV6_PENALTY = 256, OTHER_INTERFACE_PENALTY = 512 };
    unsigned penalty = 0;
    if (strcmp(interface->ifa_name, default_interface) != 0)
        penalty += OTHER_INTERFACE_PENALTY;
    if (ip->n != 4)
        penalty += IPV6_PENALTY;
    return penalty + prefix_bits;
}

static bool select_address(bool want_private, struct ip *out)
{
    char name[IF_NAMESIZE] = "";
    struct ifaddrs *list;
    unsigned best = UINT_MAX;
    if (!default_interface_v4(name))
        (void)default_interface_v6(name);
    if (getifaddrs(&list) != 0)
        return false;

    for (const struct ifaddrs *interface = list; interface; interface = interface->ifa_next) {
        struct addr address;
        if (!interface->ifa_addr || !(interface->ifa_flags & IFF_UP) ||
            !addr_from_sockaddr(&address, interface->ifa_addr) || !forwardable(&address.ip) ||
            is_private(&address.ip) != want_private || rank(interface, &address.ip, name) >= best)
            continue;
        best = rank(interface, &address.ip, name);
        *out = address.ip;
    }

    freeifaddrs(list);
    return best != UINT_MAX;
}

bool netif_private_ip(struct ip *ip)
{
    return select_address(/*want_private=*/true, ip);
}

bool netif_public_ip(struct ip *ip)
{
    return select_address(/*want_private=*/false, ip);
}

bool netif_has_ip(const struct ip *ip)
{
    struct ifaddrs *list;
    if (getifaddrs(&list) != 0)
        return false;

    bool found = false;
    for (const struct ifaddrs *interface = list; interface && !found;
         interface = interface->ifa_next) {
        struct addr address;
        found = interface->ifa_addr && addr_from_sockaddr(&address, interface->ifa_addr) &&
                ip_eq(&address.ip, ip);
    }
    freeifaddrs(list);
    return found;
}
