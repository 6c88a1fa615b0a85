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

/* gce_sd has no file names or HTTP options. This hook selects the HTTP settings of cloud SDKs. */
static void resolve(void *object, struct str base_dir, struct arena *arena)
{
    struct gce_config *config = object;
    (void)base_dir;
    (void)arena;
    config->common.http = bearer_http;
}

/* Uses the credentials file from the environment or from gcloud, or else the instance's own
 * credentials. */
static bool identity(struct refresh *refresh, struct credential_source *source,
                     struct credential_system *system, struct err *err)
{
    static const struct google_identity google = {
        .scope = STR_INIT("https://www.googleapis.com/auth/compute.readonly")
    };
    (void)refresh;
    (void)system;
    (void)err;
    source->google = &google;
    return true;
}

/* ---- Instances ---- */

#define META "__meta_gce_"

/* Adds a target at the address of the first network interface, if there is one. */
static void put_instance(struct refresh *refresh, const json_t *instance)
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

    const struct gce_config *config = refresh->config;
    const json_t *interfaces = json_object_get(instance, "networkInterfaces");
    const json_t *first = json_array_get(interfaces, 0);
    const json_t *access = json_array_get(json_object_get(first, "accessConfigs"), 0);
    const json_t *metadata = js_at(instance, "metadata.items");
    if (!first)
        return;

    struct target_labels *target = refresh_target(refresh);
    sd_label_put(target, META "project", config->project);
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), instance);
    sd_label_put_paths(target, of_interface, ARRAY_LEN(of_interface), first);
    sd_label_put_address(target, js_str(first, "networkIP"), config->common.port);
    for (size_t k = 0; k < json_array_size(interfaces); k++)
        sd_label_put_key(target, META "interface_ipv4_",
                         js_str(json_array_get(interfaces, k), "name"),
                         js_str(json_array_get(interfaces, k), "networkIP"));

    sd_label_put(target, META "tags",
                 js_tags(refresh->arena, js_at(instance, "tags.items"), config->tag_separator));
    for (size_t k = 0; k < json_array_size(metadata); k++)
        sd_label_put_key(target, META "metadata_", js_str(json_array_get(metadata, k), "key"),
                         js_str(json_array_get(metadata, k), "value"));
    sd_label_put_object(target, META "label_", json_object_get(instance, "labels"));
    if (str_eq(js_str(access, "type"), STR("ONE_TO_ONE_NAT")))
        sd_label_put(target, META "public_ip", js_str(access, "natIP"));
}

static enum refresh_next list_instances(struct refresh *refresh, struct err *err)
{
    static const struct list_format instances = { .items = "items",
                                                  .next = "nextPageToken",
                                                  .parameter = "pageToken" };
    const struct gce_config *config = refresh->config;
    struct str url = arena_printf(
        refresh->arena, "https://compute.googleapis.com/compute/v1/projects/%s/zones/%s/instances",
        refresh_segment(refresh, config->project), refresh_segment(refresh, config->zone));
    const struct list_query list = { .url =
                                         refresh_url_with(refresh, url, "filter", config->filter),
                                     .form = &instances };

    refresh->targets.source = arena_printf(refresh->arena, "GCE_%.*s_%.*s",
                                           STR_ARG(config->project), STR_ARG(config->zone));
    return pagination_for_each(refresh, &list, 1, put_instance, err);
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    return bearer_refresh(refresh, identity, list_instances, err);
}

const struct discovery_kind gce_kind = {
    PROVIDER_BIND(struct gce_config, fields, "gce_sd_configs", NULL),
    .name = "gce",
    .resolve = resolve,
    .refresh = refresh_round,
};
