/* ec2_sd: virtual machines of AWS EC2. */
#include "base/json/xml.h"
#include "base/num.h"
#include "discovery/providers/aws_api.h"
#include "discovery/providers/registry.h"

#include <stdio.h>

#define DEVICES_MAX 64 /* network interfaces of an instance */

static const struct bind fields[] = { AWS_OF_MACHINES, AWS_FILTERS(.always = true),
                                      KIND_HTTP(struct aws_config) };

static bool check(struct binding *b, void *config, struct err *err)
{
    const struct aws_config *c = config;
    for (size_t i = 0; i < c->filters_count; i++)
        if (c->filters[i].values.n == 0)
            return err_set(err, ERR_INVALID, "EC2 SD configuration filter values cannot be empty");
    return kind_check_http(b, config, err);
}

/* ---- Asking ---- */

enum { STATE_START, STATE_ZONES, STATE_INSTANCES };

#define EC2 "__meta_ec2_"

static bool ask_instances(struct refresh *r, struct str token, struct err *err)
{
    struct buf form = { 0 };
    http_form_add(&form, "Action", STR("DescribeInstances"));
    aws_form_filters(r, &form, "Filter", 1, "Value");
    if (token.n)
        http_form_add(&form, "NextToken", token);
    http_form_add(&form, "Version", STR("2016-11-15"));
    r->state = STATE_INSTANCES;
    return aws_ask(r, "ec2", arena_str_take(r->arena, &form), err);
}

/* The first item of a list. */
static const struct xml_node *first_of(const struct xml_node *n, const char *list)
{
    n = xml_child(n, list);
    return n ? n->first : NULL;
}

/* Names of zones differ from account to account, their identifiers do not: asked once, and not knowing them is no failure. */
static void keep_zones(struct refresh *r)
{
    const struct xml_node *top = refresh_xml(r, 0, &(struct err){ 0 });
    if (!top)
        return;
    refresh_keep(r, STR("zones"), STR("known"));
    for (const struct xml_node *z = first_of(top, "availabilityZoneInfo"); z; z = z->next)
        refresh_keep(r, arena_printf(r->arena, "zone %.*s", STR_ARG(xml_text(z, "zoneName"))),
                     xml_text(z, "zoneId"));
}

/* ---- Labels ---- */

static struct str zone_of(const struct xml_node *instance)
{
    return xml_text(xml_child(instance, "placement"), "availabilityZone");
}

struct addresses {                   /* IPv6, of all interfaces */
    struct str any;                  /* the first */
    struct buf all;                  /* ",a,b," */
    struct str primary[DEVICES_MAX]; /* by number of the device */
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

static void put_addresses(struct label_draft *t, const struct addresses *a, struct str usual)
{
    struct buf primary = { 0 };
    for (size_t i = 0; i < a->primary_count; i++)
        buf_printf(&primary, "%s%.*s,", i ? "" : ",",
                   STR_ARG(a->primary[i])); /* gaps tell the devices apart */
    label_put(t, EC2 "default_ipv6_address", usual);
    label_put(t, EC2 "primary_ipv6_addresses", arena_str_take(t->group->arena, &primary));
    label_putf(t, EC2 "ipv6_addresses", "%.*s", STR_ARG(buf_view(&a->all)));
}

/* ",subnet-1,subnet-2,": each once. */
static void put_subnets(struct label_draft *t, const struct xml_node *instance)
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
    struct str ip = xml_text(i, "privateIpAddress"), usual = STR_EMPTY, vpc = xml_text(i, "vpcId");
    if (vpc.n)
        find_addresses(i, &a);
    for (size_t k = 0; usual.n == 0 && k < a.primary_count; k++)
        usual = a.primary[k];
    usual = usual.n ? usual : a.any;
    if (ip.n || usual.n) {
        struct label_draft *t = refresh_target(r);
        label_put_address(t, ip.n ? ip : usual, c->common.port);
        for (size_t k = 0; k < ARRAY_LEN(texts); k++)
            label_put(t, texts[k].label, xml_text(i, texts[k].element));
        label_put(t, EC2 "region", r->targets.source);
        label_put(t, EC2 "owner_id", owner);
        if (xml_text(i, "ipAddress").n) {
            label_put(t, EC2 "public_ip", xml_text(i, "ipAddress"));
            label_put(t, EC2 "public_dns_name", xml_text(i, "dnsName"));
        }
        label_put(t, EC2 "availability_zone", zone_of(i));
        label_putf(
            t, EC2 "availability_zone_id", "%.*s",
            STR_ARG(refresh_kept(r, arena_printf(r->arena, "zone %.*s", STR_ARG(zone_of(i))))));
        label_put(t, EC2 "instance_state", xml_text(xml_child(i, "instanceState"), "name"));
        put_addresses(t, &a, usual);
        if (vpc.n) {
            label_put(t, EC2 "primary_subnet_id", xml_text(i, "subnetId"));
            put_subnets(t, i);
        }
        for (const struct xml_node *tag = first_of(i, "tagSet"); tag; tag = tag->next)
            label_put_key(t, EC2 "tag_", xml_text(tag, "key"), xml_text(tag, "value"));
    }
    buf_deinit(&a.all);
}

/* One page; *token is that of the next. */
static bool take_instances(struct refresh *r, struct str *token, struct err *err)
{
    const struct answer *answer = &r->answers[0]->answer;
    if (answer->arrived && answer->status != 200)
        return err_set(err, ERR_UNAVAILABLE, "could not describe instances: status %d: %.*s",
                       answer->status, STR_ARG(aws_element(buf_view(&answer->body), "Message")));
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
    enum refresh_next next = aws_sign_in(r, "ec2", err);
    if (next != REFRESH_DONE)
        return next;
    if (r->state == STATE_START && refresh_kept(r, STR("zones")).n == 0) {
        struct str form = STR("Action=DescribeAvailabilityZones&Version=2016-11-15");
        r->state = STATE_ZONES;
        return aws_ask(r, "ec2", form, err) ? REFRESH_ASK : REFRESH_FAILED;
    }
    if (r->state == STATE_ZONES)
        keep_zones(r);
    if (r->state == STATE_INSTANCES) {
        if (!take_instances(r, &token, err))
            return REFRESH_FAILED;
        if (token.n == 0)
            return REFRESH_DONE;
    }
    return ask_instances(r, token, err) ? REFRESH_ASK : REFRESH_FAILED;
}

const struct discovery_kind ec2_kind = {
    KIND_BIND("aws.plain", struct aws_config, fields, "ec2_sd_configs", check),
    .name = "ec2",
    .refresh = refresh,
};
