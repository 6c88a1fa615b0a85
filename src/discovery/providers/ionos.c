/* ionos_sd discovers the servers of an IONOS Cloud data center. */
#include "discovery/pagination.h"
#include "discovery/providers/registry.h"

struct ionos_config {
    struct provider_config common;
    struct str datacenter_id;
};

static const struct bind fields[] = {
    BIND_STR(struct ionos_config, datacenter_id, "datacenter_id", "Data centre.", .always = true,
             .required = "datacenter id can't be empty"),
    PROVIDER_HTTP(struct ionos_config),
    PROVIDER_REFRESH(struct ionos_config, "1m", .always = true),
    PROVIDER_PORT(struct ionos_config, "80"),
};

#define META "__meta_ionos_server_"

/* Returns the addresses of the interfaces called *name, or of all interfaces if name is NULL, in
 * the form ",a,b,". Interfaces are in reverse order. Sets *first to the first address. */
static struct str join_addresses(struct arena *arena, const json_t *interfaces,
                                 const struct str *name, struct str *first)
{
    struct buf b = { 0 };
    for (size_t i = json_array_size(interfaces); i-- > 0;) {
        const json_t *interface = json_array_get(interfaces, i);
        const json_t *ips = js_at(interface, "properties.ips");
        if (name && !str_eq(js_text(js_at(interface, "properties.name")), *name))
            continue;
        for (size_t k = 0; k < json_array_size(ips); k++) {
            if (b.n == 0)
                *first = js_text(json_array_get(ips, k));
            buf_printf(&b, "%s%.*s,", b.n ? "" : ",", STR_ARG(js_text(json_array_get(ips, k))));
        }
    }
    return arena_str_take(arena, &b);
}

static void put_server(struct refresh *refresh, const json_t *server)
{
    static const struct label_path paths[] = {
        { META "availability_zone", "properties.availabilityZone" },
        { META "cpu_family", "properties.cpuFamily" },
        { META "id", "id" },
        { META "lifecycle", "metadata.state" },
        { META "name", "properties.name" },
        { META "state", "properties.vmState" },
        { META "type", "properties.type" },
        { META "boot_cdrom_id", "properties.bootCdrom.id" },
        { META "boot_volume_id", "properties.bootVolume.id" },
    };

    const struct ionos_config *config = refresh->config;
    const json_t *interfaces = js_at(server, "entities.nics.items");
    const json_t *volumes = js_at(server, "entities.volumes.items");
    struct str first = STR_EMPTY;
    struct str ignored;
    struct str all = join_addresses(refresh->arena, interfaces, /*name=*/NULL, &first);
    if (all.n == 0)
        return;

    struct target_labels *target = refresh_target(refresh);
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), server);
    sd_label_putf(target, META "servers_id", "%.*s/servers", STR_ARG(config->datacenter_id));
    sd_label_put(target, META "boot_image_id",
                 js_text(js_at(json_array_get(volumes, 0), "properties.image")));
    sd_label_put(target, META "ip", all);
    sd_label_put_address(target, first, config->common.port);

    for (size_t i = 0; i < json_array_size(interfaces); i++) {
        struct str name = js_text(js_at(json_array_get(interfaces, i), "properties.name"));
        sd_label_put_key(target, META "nic_ip_", name.n ? name : STR("unnamed"),
                         join_addresses(refresh->arena, interfaces, &name, &ignored));
    }
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    static const struct list_format servers = { .items = "items", .next = "_links.next" };
    const struct ionos_config *config = refresh->config;
    const struct list_query list = {
        .url = arena_printf(refresh->arena,
                            "https://api.ionos.com/cloudapi/v6/datacenters/%.*s/servers?depth=3",
                            STR_ARG(config->datacenter_id)),
        .form = &servers,
    };
    return pagination_for_each(refresh, &list, 1, put_server, err);
}

const struct discovery_kind ionos_kind = {
    PROVIDER_BIND(struct ionos_config, fields, "ionos_sd_configs", provider_check_http),
    .name = "ionos",
    .refresh = refresh_round,
};
