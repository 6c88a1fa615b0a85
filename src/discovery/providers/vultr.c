/* vultr_sd discovers Vultr instances. */
#include "discovery/pagination.h"
#include "discovery/providers/registry.h"

struct vultr_config {
    struct provider_config common;
};

static const struct bind fields[] = {
    PROVIDER_HTTP(struct vultr_config),
    PROVIDER_REFRESH(struct vultr_config, "1m", .always = true),
    PROVIDER_PORT(struct vultr_config, "80"),
};

static void put_instance(struct refresh *refresh, const json_t *instance)
{
    static const struct label_path paths[] = {
        { "__meta_vultr_instance_id", "id" },
        { "__meta_vultr_instance_label", "label" },
        { "__meta_vultr_instance_os", "os" },
        { "__meta_vultr_instance_os_id", "os_id" },
        { "__meta_vultr_instance_region", "region" },
        { "__meta_vultr_instance_plan", "plan" },
        { "__meta_vultr_instance_main_ip", "main_ip" },
        { "__meta_vultr_instance_main_ipv6", "v6_main_ip" },
        { "__meta_vultr_instance_internal_ip", "internal_ip" },
        { "__meta_vultr_instance_hostname", "hostname" },
        { "__meta_vultr_instance_server_status", "server_status" },
        { "__meta_vultr_instance_vcpu_count", "vcpu_count" },
        { "__meta_vultr_instance_ram_mb", "ram" },
        { "__meta_vultr_instance_allowed_bandwidth_gb", "allowed_bandwidth" },
        { "__meta_vultr_instance_disk_gb", "disk" },
    };

    struct target_labels *target = refresh_target(refresh);
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), instance);
    sd_label_put_address(target, js_str(instance, "main_ip"), refresh->mechanism->config->port);
    sd_label_put(target, "__meta_vultr_instance_features",
                 js_tags(refresh->arena, json_object_get(instance, "features"), STR(",")));
    sd_label_put(target, "__meta_vultr_instance_tags",
                 js_tags(refresh->arena, json_object_get(instance, "tags"), STR(",")));
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    static const struct list_format form = { .items = "instances",
                                             .next = "meta.links.next",
                                             .parameter = "cursor" };
    static const struct list_query lists[] = {
        { .url = STR_INIT("https://api.vultr.com/v2/instances?per_page=100"), .form = &form }
    };
    refresh->targets.source = STR("Vultr");
    return pagination_for_each(refresh, lists, ARRAY_LEN(lists), put_instance, err);
}

const struct discovery_kind vultr_kind = {
    PROVIDER_BIND(struct vultr_config, fields, "vultr_sd_configs", provider_check_http),
    .name = "vultr",
    .refresh = refresh_round,
};
