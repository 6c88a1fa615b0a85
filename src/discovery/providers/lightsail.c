/* lightsail_sd discovers AWS Lightsail instances. */
#include "discovery/providers/aws_api.h"
#include "discovery/providers/registry.h"

static const struct bind fields[] = { AWS_OF_MACHINES, PROVIDER_HTTP(struct aws_config) };

#define META "__meta_lightsail_"

static void put_instance(struct refresh *r, const json_t *i)
{
    static const struct label_path paths[] = {
        { META "availability_zone", "location.availabilityZone" },
        { META "blueprint_id", "blueprintId" },
        { META "bundle_id", "bundleId" },
        { META "instance_name", "name" },
        { META "instance_state", "state.name" },
        { META "instance_support_code", "supportCode" },
        { META "private_ip", "privateIpAddress" },
        { META "public_ip", "publicIpAddress" },
    };

    if (js_str(i, "privateIpAddress").n == 0)
        return;

    struct target_labels *t = refresh_target(r);
    label_put_address(t, js_str(i, "privateIpAddress"), r->m->config->port);
    label_put_paths(t, paths, ARRAY_LEN(paths), i);
    label_put(t, META "region", r->targets.source);
    label_put(t, META "ipv6_addresses",
              js_tags(r->arena, json_object_get(i, "ipv6Addresses"), STR(",")));
    aws_put_tags(t, META "tag_", json_object_get(i, "tags"));
}

static enum refresh_next refresh(struct refresh *r, struct err *err)
{
    static const struct aws_api api = { "lightsail", "Lightsail_20161128" };
    static const struct list_format form = { .items = "instances",
                                             .next = "nextPageToken",
                                             .parameter = "pageToken",
                                             .send_request = aws_list_json,
                                             .api = &api };
    static const struct list_query list = { .url = STR_INIT("GetInstances"), .form = &form };

    enum refresh_next next = aws_authenticate(r, "lightsail", err);
    return next == REFRESH_DONE ? pagination_for_each(r, &list, 1, put_instance, err) : next;
}

const struct discovery_kind lightsail_kind = {
    PROVIDER_BIND("aws.plain", struct aws_config, fields, "lightsail_sd_configs",
                  provider_check_http),
    .name = "lightsail",
    .refresh = refresh,
};
