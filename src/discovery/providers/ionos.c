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
static struct str addresses(struct arena *a, const json_t *interfaces, const struct str *name,
                            struct str *first)
{
    struct buf b = { 0 };
    for (size_t i = json_array_size(interfaces); i-- > 0;) {
        const json_t *interface = json_array_get(interfaces, i),
                     *ips = js_at(interface, "properties.ips");
        if (name && !str_eq(js_text(js_at(interface, "properties.name")), *name))
            continue;
        for (size_t k = 0; k < json_array_size(ips); k++) {
            *first = b.n ? *first : js_text(json_array_get(ips, k));
            buf_printf(&b, "%s%.*s,", b.n ? "" : ",", STR_ARG(js_text(json_array_get(ips, k))));
        }
    }
    return arena_str_take(a, &b);
}

static void put_server(struct refresh *r, const json_t *s)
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

    const struct ionos_config *c = r->config;
    const json_t *interfaces = js_at(s, "entities.nics.items"),
                 *volumes = js_at(s, "entities.volumes.items");
    struct str first = STR_EMPTY, other, all = addresses(r->arena, interfaces, NULL, &first);
    if (all.n == 0)
        return;

    struct target_labels *t = refresh_target(r);
    label_put_paths(t, paths, ARRAY_LEN(paths), s);
    label_putf(t, META "servers_id", "%.*s/servers", STR_ARG(c->datacenter_id));
    label_put(t, META "boot_image_id",
              js_text(js_at(json_array_get(volumes, 0), "properties.image")));
    label_put(t, META "ip", all);
    label_put_address(t, first, c->common.port);

    for (size_t i = 0; i < json_array_size(interfaces); i++) {
        struct str name = js_text(js_at(json_array_get(interfaces, i), "properties.name"));
        label_put_key(t, META "nic_ip_", name.n ? name : STR("unnamed"),
                      addresses(r->arena, interfaces, &name, &other));
    }
}

static enum refresh_next refresh(struct refresh *r, struct err *err)
{
    static const struct list_format servers = { .items = "items", .next = "_links.next" };
    const struct ionos_config *c = r->config;
    const struct list_query list = {
        .url = arena_printf(r->arena,
                            "https://api.ionos.com/cloudapi/v6/datacenters/%.*s/servers?depth=3",
                            STR_ARG(c->datacenter_id)),
        .form = &servers,
    };
    return pagination_for_each(r, &list, 1, put_server, err);
}

const struct discovery_kind ionos_kind = {
    PROVIDER_BIND("ionos.plain", struct ionos_config, fields, "ionos_sd_configs",
                  provider_check_http),
    .name = "ionos",
    .refresh = refresh,
};
