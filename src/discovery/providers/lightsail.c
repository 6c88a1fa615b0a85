/* lightsail_sd discovers AWS Lightsail instances. */
#include "discovery/providers/aws_api.h"
#include "discovery/providers/registry.h"

static const struct bind fields[] = { AWS_OF_MACHINES, PROVIDER_HTTP(struct aws_config) };

#define META "__meta_lightsail_"

static void put_instance(struct refresh *refresh, const json_t *instance)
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

    if (js_str(instance, "privateIpAddress").n == 0)
        return;

    struct target_labels *target = refresh_target(refresh);
    sd_label_put_address(target, js_str(instance, "privateIpAddress"),
                         refresh->mechanism->config->port);
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), instance);
    sd_label_put(target, META "region", refresh->targets.source);
    sd_label_put(target, META "ipv6_addresses",
                 js_tags(refresh->arena, json_object_get(instance, "ipv6Addresses"), STR(",")));
    aws_put_tags(target, META "tag_", json_object_get(instance, "tags"));
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    static const struct aws_api api = { "lightsail", "Lightsail_20161128" };
    static const struct list_format form = { .items = "instances",
                                             .next = "nextPageToken",
                                             .parameter = "pageToken",
                                             .send_request = aws_list_json,
                                             .api = &api };
    static const struct list_query list = { .url = STR_INIT("GetInstances"), .form = &form };

    enum refresh_next next = aws_authenticate(refresh, "lightsail", err);
    return next == REFRESH_DONE ? pagination_for_each(refresh, &list, 1, put_instance, err) : next;
}

const struct discovery_kind lightsail_kind = {
    PROVIDER_BIND(struct aws_config, fields, "lightsail_sd_configs", provider_check_http),
    .name = "lightsail",
    .refresh = refresh_round,
};
