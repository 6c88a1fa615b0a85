/* ec2_sd discovers AWS EC2 instances. */
#include "base/json/xml.h"
#include "base/num.h"
#include "discovery/providers/aws_api.h"
#include "discovery/providers/registry.h"

#include <stdio.h>

#define DEVICES_MAX 64 /* Limit on the network interfaces of one instance. */

static const struct bind fields[] = { AWS_OF_MACHINES, AWS_FILTERS(.always = true),
                                      PROVIDER_HTTP(struct aws_config) };

static bool check(struct binding *b, void *config, struct err *err)
{
    const struct aws_config *c = config;
    for (size_t i = 0; i < c->filters_count; i++)
        if (c->filters[i].values.n == 0)
            return err_set(err, ERR_INVALID, "EC2 SD configuration filter values cannot be empty");
    return provider_check_http(b, config, err);
}

/* ---- Requests ---- */
enum { STATE_START, STATE_ZONES, STATE_INSTANCES };

#define EC2 "__meta_ec2_"

static bool request_instances(struct refresh *r, struct str token, struct err *err)
{
    struct buf form = { 0 };
    http_form_add(&form, "Action", STR("DescribeInstances"));
    aws_form_filters(r, &form, "Filter", 1, "Value");
    if (token.n)
        http_form_add(&form, "NextToken", token);
    http_form_add(&form, "Version", STR("2016-11-15"));
    r->state = STATE_INSTANCES;
    return aws_post_form(r, "ec2", arena_str_take(r->arena, &form), err);
}

/* Returns the first item of the named list, or NULL. */
static const struct xml_node *first_of(const struct xml_node *n, const char *list)
{
    n = xml_child(n, list);
    return n ? n->first : NULL;
}

/* Caches the availability zone IDs. Zone names differ between accounts, but IDs do not. They are
 * fetched once, and a failure does not fail the refresh. */
static void keep_zones(struct refresh *r)
{
    const struct xml_node *top = refresh_xml(r, 0, &(struct err){ 0 });
    if (!top)
        return;
    refresh_cache_set(r, STR("zones"), STR("known"));
    for (const struct xml_node *z = first_of(top, "availabilityZoneInfo"); z; z = z->next)
        refresh_cache_set(r, arena_printf(r->arena, "zone %.*s", STR_ARG(xml_text(z, "zoneName"))),
                          xml_text(z, "zoneId"));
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
    for (const struct xml_node *i = first_of(instance, "networkInterfaceSet"); i; i = i->next) {
        const struct xml_node *first =
            xml_text(i, "subnetId").n ? first_of(i, "ipv6AddressesSet") : NULL;
        int64_t device = 0;
        (void)!num_parse_i64(xml_text(xml_child(i, "attachment"), "deviceIndex"), 10, &device);
        for (const struct xml_node *a = first; a; a = a->next) {
            struct str ip = xml_text(a, "ipv6Address");
            if (out->any.n == 0)
                out->any = ip;
            buf_printf(&out->all, "%s%.*s,", out->all.n ? "" : ",", STR_ARG(ip));
            if (!str_eq(xml_text(a, "isPrimaryIpv6"), STR("true")) || device < 0 ||
                device >= DEVICES_MAX)
                continue;
            out->primary[device] = ip;
            out->primary_count =
                (size_t)device + 1 > out->primary_count ? (size_t)device + 1 : out->primary_count;
        }
    }
}

static void put_addresses(struct target_labels *t, const struct addresses *a,
                          struct str default_ipv6)
{
    struct buf primary = { 0 };

    /* Empty entries are kept, so that a position identifies its device. */
    for (size_t i = 0; i < a->primary_count; i++)
        buf_printf(&primary, "%s%.*s,", i ? "" : ",", STR_ARG(a->primary[i]));
    label_put(t, EC2 "default_ipv6_address", default_ipv6);
    label_put(t, EC2 "primary_ipv6_addresses", arena_str_take(t->group->arena, &primary));
    label_putf(t, EC2 "ipv6_addresses", "%.*s", STR_ARG(buf_view(&a->all)));
}

/* Adds the distinct subnets in the form ",subnet-1,subnet-2,". */
static void put_subnets(struct target_labels *t, const struct xml_node *instance)
{
    struct buf b = { 0 };
    buf_byte(&b, ',');
    for (const struct xml_node *i = first_of(instance, "networkInterfaceSet"); i; i = i->next) {
        struct str subnet =
            arena_printf(t->group->arena, ",%.*s,", STR_ARG(xml_text(i, "subnetId")));
        if (subnet.n > 2 && !str_contains(buf_view(&b), subnet))
            buf_str(&b, str_from(subnet, 1));
    }
    if (b.n == 1)
        buf_byte(&b, ',');
    label_put(t, EC2 "subnet_id", arena_str_take(t->group->arena, &b));
}

static void put_instance(struct refresh *r, struct str owner, const struct xml_node *i)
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

    const struct aws_config *c = r->config;
    struct addresses a = { 0 };
    struct str ip = xml_text(i, "privateIpAddress"), default_ipv6 = STR_EMPTY,
               vpc = xml_text(i, "vpcId");
    if (vpc.n)
        find_addresses(i, &a);
    for (size_t k = 0; default_ipv6.n == 0 && k < a.primary_count; k++)
        default_ipv6 = a.primary[k];
    default_ipv6 = default_ipv6.n ? default_ipv6 : a.any;

    if (ip.n || default_ipv6.n) {
        struct target_labels *t = refresh_target(r);
        label_put_address(t, ip.n ? ip : default_ipv6, c->common.port);
        for (size_t k = 0; k < ARRAY_LEN(texts); k++)
            label_put(t, texts[k].label, xml_text(i, texts[k].element));
        label_put(t, EC2 "region", r->targets.source);
        label_put(t, EC2 "owner_id", owner);
        if (xml_text(i, "ipAddress").n) {
            label_put(t, EC2 "public_ip", xml_text(i, "ipAddress"));
            label_put(t, EC2 "public_dns_name", xml_text(i, "dnsName"));
        }

        label_put(t, EC2 "availability_zone", zone_of(i));
        label_putf(t, EC2 "availability_zone_id", "%.*s",
                   STR_ARG(refresh_cache_get(
                       r, arena_printf(r->arena, "zone %.*s", STR_ARG(zone_of(i))))));
        label_put(t, EC2 "instance_state", xml_text(xml_child(i, "instanceState"), "name"));
        put_addresses(t, &a, default_ipv6);

        if (vpc.n) {
            label_put(t, EC2 "primary_subnet_id", xml_text(i, "subnetId"));
            put_subnets(t, i);
        }
        for (const struct xml_node *tag = first_of(i, "tagSet"); tag; tag = tag->next)
            label_put_key(t, EC2 "tag_", xml_text(tag, "key"), xml_text(tag, "value"));
    }

    buf_deinit(&a.all);
}

/* Adds the instances of one page and sets *token to the token of the next page. */
static bool handle_instances(struct refresh *r, struct str *token, struct err *err)
{
    const struct sd_response *response = &r->completed[0]->response;
    if (response->arrived && response->status != 200)
        return err_set(err, ERR_UNAVAILABLE, "could not describe instances: status %d: %.*s",
                       response->status,
                       STR_ARG(aws_element(buf_view(&response->body), "Message")));

    const struct xml_node *top = refresh_xml(r, 0, err);
    if (!top)
        return false;
    for (const struct xml_node *s = first_of(top, "reservationSet"); s; s = s->next)
        for (const struct xml_node *i = first_of(s, "instancesSet"); i; i = i->next)
            put_instance(r, xml_text(s, "ownerId"), i);
    *token = xml_text(top, "nextToken");
    return true;
}

static enum refresh_next refresh(struct refresh *r, struct err *err)
{
    struct str token = STR_EMPTY;
    enum refresh_next next = aws_authenticate(r, "ec2", err);
    if (next != REFRESH_DONE)
        return next;

    if (r->state == STATE_START && refresh_cache_get(r, STR("zones")).n == 0) {
        struct str form = STR("Action=DescribeAvailabilityZones&Version=2016-11-15");
        r->state = STATE_ZONES;
        return aws_post_form(r, "ec2", form, err) ? REFRESH_PENDING : REFRESH_FAILED;
    }

    if (r->state == STATE_ZONES)
        keep_zones(r);
    if (r->state == STATE_INSTANCES) {
        if (!handle_instances(r, &token, err))
            return REFRESH_FAILED;
        if (token.n == 0)
            return REFRESH_DONE;
    }

    return request_instances(r, token, err) ? REFRESH_PENDING : REFRESH_FAILED;
}

const struct discovery_kind ec2_kind = {
    PROVIDER_BIND("aws.plain", struct aws_config, fields, "ec2_sd_configs", check),
    .name = "ec2",
    .refresh = refresh,
};
