/* ec2_sd discovers AWS EC2 instances. */
#include "base/json/xml.h"
#include "base/minmax.h"
#include "base/num.h"
#include "discovery/providers/aws_api.h"
#include "discovery/providers/registry.h"

#include <stdio.h>

#define DEVICES_MAX 64 /* Limit on the network interfaces of one instance. */

static const struct bind fields[] = { AWS_OF_MACHINES, AWS_FILTERS(.always = true),
                                      PROVIDER_HTTP(struct aws_config) };

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct aws_config *config = object;
    for (size_t i = 0; i < config->filters_count; i++)
        if (config->filters[i].values.n == 0)
            return err_set_key(err, "filters",
                               "EC2 SD configuration filter values cannot be empty");
    return provider_check_http(binding, object, err);
}

/* ---- Requests ---- */

enum { STATE_START, STATE_ZONES, STATE_INSTANCES };

#define EC2 "__meta_ec2_"

static bool request_instances(struct refresh *refresh, struct str token, struct err *err)
{
    struct buf form = { 0 };
    http_form_add(&form, "Action", STR("DescribeInstances"));
    aws_form_filters(refresh, &form, "Filter", /*first=*/1, "Value");
    if (token.n)
        http_form_add(&form, "NextToken", token);
    http_form_add(&form, "Version", STR("2016-11-15"));
    refresh->state = STATE_INSTANCES;
    return aws_post_form(refresh, "ec2", arena_str_take(refresh->arena, &form), err);
}

/* Returns the first item of the named list, or NULL. */
static const struct xml_node *first_of(const struct xml_node *n, const char *list)
{
    n = xml_child(n, list);
    return n ? n->first : NULL;
}

/* Caches the availability zone IDs. Zone names differ between accounts, but IDs do not. They are
 * fetched once, and a failure does not fail the refresh. */
static void keep_zones(struct refresh *refresh)
{
    const struct xml_node *top = refresh_xml(refresh, 0, &(struct err){ 0 });
    if (!top)
        return;
    refresh_cache_set(refresh, STR("zones"), STR("known"));
    for (const struct xml_node *zone = first_of(top, "availabilityZoneInfo"); zone;
         zone = zone->next)
        refresh_cache_set(
            refresh, arena_printf(refresh->arena, "zone %.*s", STR_ARG(xml_text(zone, "zoneName"))),
            xml_text(zone, "zoneId"));
}

/* ---- Labels ---- */

static struct str zone_of(const struct xml_node *instance)
{
    return xml_text(xml_child(instance, "placement"), "availabilityZone");
}

struct addresses {                   /* The IPv6 addresses of all interfaces. */
    struct str any;                  /* The first address. */
    struct buf all;                  /* All addresses, in the form ",a,b,". */
    struct str primary[DEVICES_MAX]; /* Indexed by device number. */
    size_t primary_count;
};

static void find_addresses(const struct xml_node *instance, struct addresses *out)
{
    for (const struct xml_node *interface = first_of(instance, "networkInterfaceSet"); interface;
         interface = interface->next) {
        const struct xml_node *first =
            xml_text(interface, "subnetId").n ? first_of(interface, "ipv6AddressesSet") : NULL;
        int64_t device = 0;
        (void)!num_parse_i64(xml_text(xml_child(interface, "attachment"), "deviceIndex"), 10,
                             &device);
        for (const struct xml_node *address = first; address; address = address->next) {
            struct str ip = xml_text(address, "ipv6Address");
            if (out->any.n == 0)
                out->any = ip;
            buf_printf(&out->all, "%s%.*s,", out->all.n ? "" : ",", STR_ARG(ip));
            if (!str_eq(xml_text(address, "isPrimaryIpv6"), STR("true")) || device < 0 ||
                device >= DEVICES_MAX)
                continue;
            out->primary[device] = ip;
            out->primary_count = max_size((size_t)device + 1, out->primary_count);
        }
    }
}

static void put_addresses(struct target_labels *target, const struct addresses *ipv6,
                          struct str default_ipv6)
{
    struct buf primary = { 0 };

    /* Empty entries are kept, so that a position identifies its device. */
    for (size_t i = 0; i < ipv6->primary_count; i++)
        buf_printf(&primary, "%s%.*s,", i ? "" : ",", STR_ARG(ipv6->primary[i]));
    sd_label_put(target, EC2 "default_ipv6_address", default_ipv6);
    sd_label_put(target, EC2 "primary_ipv6_addresses",
                 arena_str_take(target->group->arena, &primary));
    sd_label_putf(target, EC2 "ipv6_addresses", "%.*s", STR_ARG(buf_view(&ipv6->all)));
}

/* Adds the distinct subnets in the form ",subnet-1,subnet-2,". */
static void put_subnets(struct target_labels *target, const struct xml_node *instance)
{
    struct buf b = { 0 };
    buf_byte(&b, ',');
    for (const struct xml_node *interface = first_of(instance, "networkInterfaceSet"); interface;
         interface = interface->next) {
        struct str subnet =
            arena_printf(target->group->arena, ",%.*s,", STR_ARG(xml_text(interface, "subnetId")));
        /* An interface without a subnet yields only the two commas. */
        if (subnet.n > 2 && !str_contains(buf_view(&b), subnet))
            buf_str(&b, str_from(subnet, 1));
    }
    /* An empty list is written as ",,". */
    if (b.n == 1)
        buf_byte(&b, ',');
    sd_label_put(target, EC2 "subnet_id", arena_str_take(target->group->arena, &b));
}

/* Adds a target at the private IPv4 address or else the default IPv6 address, if there is one. */
static void put_instance(struct refresh *refresh, struct str owner, const struct xml_node *instance)
{
    static const struct {
        const char *label, *element;
    } texts[] = {
        { EC2 "instance_id", "instanceId" },
        { EC2 "private_ip", "privateIpAddress" },
        { EC2 "private_dns_name", "privateDnsName" },
        { EC2 "platform", "platform" },
        { EC2 "ami", "imageId" },
        { EC2 "instance_type", "instanceType" },
        { EC2 "instance_lifecycle", "instanceLifecycle" },
        { EC2 "architecture", "architecture" },
        { EC2 "vpc_id", "vpcId" },
    };

    const struct aws_config *config = refresh->config;
    struct addresses ipv6 = { 0 };
    struct str ip = xml_text(instance, "privateIpAddress");
    struct str default_ipv6 = STR_EMPTY;
    struct str vpc = xml_text(instance, "vpcId");
    if (vpc.n)
        find_addresses(instance, &ipv6);
    /* The default is the primary address of the lowest device, or else the first address. */
    for (size_t k = 0; default_ipv6.n == 0 && k < ipv6.primary_count; k++)
        default_ipv6 = ipv6.primary[k];
    default_ipv6 = default_ipv6.n ? default_ipv6 : ipv6.any;

    if (ip.n || default_ipv6.n) {
        struct target_labels *target = refresh_target(refresh);
        sd_label_put_address(target, ip.n ? ip : default_ipv6, config->common.port);
        for (size_t k = 0; k < ARRAY_LEN(texts); k++)
            sd_label_put(target, texts[k].label, xml_text(instance, texts[k].element));
        sd_label_put(target, EC2 "region", refresh->targets.source);
        sd_label_put(target, EC2 "owner_id", owner);
        if (xml_text(instance, "ipAddress").n) {
            sd_label_put(target, EC2 "public_ip", xml_text(instance, "ipAddress"));
            sd_label_put(target, EC2 "public_dns_name", xml_text(instance, "dnsName"));
        }

        sd_label_put(target, EC2 "availability_zone", zone_of(instance));
        sd_label_putf(
            target, EC2 "availability_zone_id", "%.*s",
            STR_ARG(refresh_cache_get(
                refresh, arena_printf(refresh->arena, "zone %.*s", STR_ARG(zone_of(instance))))));
        sd_label_put(target, EC2 "instance_state",
                     xml_text(xml_child(instance, "instanceState"), "name"));
        put_addresses(target, &ipv6, default_ipv6);

        if (vpc.n) {
            sd_label_put(target, EC2 "primary_subnet_id", xml_text(instance, "subnetId"));
            put_subnets(target, instance);
        }
        for (const struct xml_node *tag = first_of(instance, "tagSet"); tag; tag = tag->next)
            sd_label_put_key(target, EC2 "tag_", xml_text(tag, "key"), xml_text(tag, "value"));
    }

    buf_deinit(&ipv6.all);
}

/* Adds the instances of one page and sets *token to the token of the next page. */
static bool handle_instances(struct refresh *refresh, struct str *token, struct err *err)
{
    const struct sd_response *response = &refresh->completed[0]->response;
    if (response->arrived && response->status != 200)
        return err_set(err, ERR_UNAVAILABLE, "could not describe instances: status %d: %.*s",
                       response->status,
                       STR_ARG(aws_element(buf_view(&response->body), "Message")));

    const struct xml_node *top = refresh_xml(refresh, 0, err);
    if (!top)
        return false;
    for (const struct xml_node *reservation = first_of(top, "reservationSet"); reservation;
         reservation = reservation->next)
        for (const struct xml_node *instance = first_of(reservation, "instancesSet"); instance;
             instance = instance->next)
            put_instance(refresh, xml_text(reservation, "ownerId"), instance);
    *token = xml_text(top, "nextToken");
    return true;
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    struct str token = STR_EMPTY;
    enum refresh_next next = aws_authenticate(refresh, "ec2", err);
    if (next != REFRESH_DONE)
        return next;

    if (refresh->state == STATE_START && refresh_cache_get(refresh, STR("zones")).n == 0) {
        struct str form = STR("Action=DescribeAvailabilityZones&Version=2016-11-15");
        refresh->state = STATE_ZONES;
        return aws_post_form(refresh, "ec2", form, err) ? REFRESH_PENDING : REFRESH_FAILED;
    }

    if (refresh->state == STATE_ZONES)
        keep_zones(refresh);
    if (refresh->state == STATE_INSTANCES) {
        if (!handle_instances(refresh, &token, err))
            return REFRESH_FAILED;
        if (token.n == 0)
            return REFRESH_DONE;
    }

    return request_instances(refresh, token, err) ? REFRESH_PENDING : REFRESH_FAILED;
}

const struct discovery_kind ec2_kind = {
    PROVIDER_BIND(struct aws_config, fields, "ec2_sd_configs", check),
    .name = "ec2",
    .refresh = refresh_round,
};
