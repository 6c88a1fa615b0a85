/* gce_sd discovers Google Compute Engine instances. */
#include "discovery/providers/bearer.h"
#include "discovery/providers/registry.h"

struct gce_config {
    struct provider_config common;
    struct str project, zone, filter, tag_separator;
};

static const struct bind fields[] = {
    BIND_STR(struct gce_config, project, "project", "Project.", .always = true,
             .required = "GCE SD configuration requires a project"),
    BIND_STR(struct gce_config, zone, "zone", "Zone.", .always = true,
             .required = "GCE SD configuration requires a zone"),
    BIND_STR(struct gce_config, filter, "filter", "Filter expression of the API."),
    PROVIDER_REFRESH(struct gce_config, "1m"),
    PROVIDER_PORT(struct gce_config, "80"),
    BIND_STR(struct gce_config, tag_separator, "tag_separator",
             "Separator for the tags in __meta_gce_tags.", .fallback = ","),
};

static void resolve(void *config, struct str base_dir, struct arena *a)
{
    struct gce_config *c = config;
    (void)base_dir;
    (void)a;
    c->common.http = bearer_http;
}

/* Uses the credentials file from the environment or from gcloud, or else the instance's own
 * credentials. */
static bool identity(struct refresh *r, struct credential_source *source,
                     struct credential_system *system, struct err *err)
{
    static const struct google_identity google = {
        .scope = STR_INIT("https://www.googleapis.com/auth/compute.readonly")
    };
    (void)r, (void)system, (void)err;
    source->google = &google;
    return true;
}

/* ---- Instances ---- */

#define META "__meta_gce_"

static void put_instance(struct refresh *r, const json_t *i)
{
    static const struct label_path paths[] = {
        { META "zone", "zone" },
        { META "instance_id", "id" },
        { META "instance_name", "name" },
        { META "instance_status", "status" },
        { META "machine_type", "machineType" },
    };
    static const struct label_path of_interface[] = {
        { META "network", "network" },
        { META "subnetwork", "subnetwork" },
        { META "private_ip", "networkIP" },
    };

    const struct gce_config *c = r->config;
    const json_t *interfaces = json_object_get(i, "networkInterfaces"),
                 *first = json_array_get(interfaces, 0);
    const json_t *access = json_array_get(json_object_get(first, "accessConfigs"), 0),
                 *metadata = js_at(i, "metadata.items");
    if (!first)
        return;

    struct target_labels *t = refresh_target(r);
    label_put(t, META "project", c->project);
    label_put_paths(t, paths, ARRAY_LEN(paths), i);
    label_put_paths(t, of_interface, ARRAY_LEN(of_interface), first);
    label_put_address(t, js_str(first, "networkIP"), c->common.port);
    for (size_t k = 0; k < json_array_size(interfaces); k++)
        label_put_key(t, META "interface_ipv4_", js_str(json_array_get(interfaces, k), "name"),
                      js_str(json_array_get(interfaces, k), "networkIP"));

    label_put(t, META "tags", js_tags(r->arena, js_at(i, "tags.items"), c->tag_separator));
    for (size_t k = 0; k < json_array_size(metadata); k++)
        label_put_key(t, META "metadata_", js_str(json_array_get(metadata, k), "key"),
                      js_str(json_array_get(metadata, k), "value"));
    label_put_object(t, META "label_", json_object_get(i, "labels"));
    if (str_eq(js_str(access, "type"), STR("ONE_TO_ONE_NAT")))
        label_put(t, META "public_ip", js_str(access, "natIP"));
}

static enum refresh_next list_instances(struct refresh *r, struct err *err)
{
    static const struct list_format instances = { .items = "items",
                                                  .next = "nextPageToken",
                                                  .parameter = "pageToken" };
    const struct gce_config *c = r->config;
    struct str url = arena_printf(
        r->arena, "https://compute.googleapis.com/compute/v1/projects/%s/zones/%s/instances",
        refresh_segment(r, c->project), refresh_segment(r, c->zone));
    const struct list_query list = { .url = refresh_url_with(r, url, "filter", c->filter),
                                     .form = &instances };

    r->targets.source =
        arena_printf(r->arena, "GCE_%.*s_%.*s", STR_ARG(c->project), STR_ARG(c->zone));
    return pagination_for_each(r, &list, 1, put_instance, err);
}

static enum refresh_next refresh(struct refresh *r, struct err *err)
{
    return bearer_refresh(r, identity, list_instances, err);
}

const struct discovery_kind gce_kind = {
    PROVIDER_BIND("gce.plain", struct gce_config, fields, "gce_sd_configs", NULL),
    .name = "gce",
    .resolve = resolve,
    .refresh = refresh,
};
