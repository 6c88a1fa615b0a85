/* azure_sd discovers Azure virtual machines, including those in scale sets. A refresh lists the
 * machines and scale sets, then the machines of each scale set, and then each machine's network
 * interfaces. */
#include "discovery/providers/bearer.h"
#include "discovery/providers/registry.h"

struct azure_config {
    struct provider_config common;
    struct str environment, subscription_id, tenant_id, client_id, client_secret,
        authentication_method, resource_group;
};

static const struct bind fields[] = {
    BIND_STR(struct azure_config, environment, "environment",
             "Cloud: AzurePublicCloud, AzureChinaCloud, AzureUSGovernment.",
             .fallback = "AzurePublicCloud"),
    PROVIDER_PORT(struct azure_config, "80"),
    BIND_STR(struct azure_config, subscription_id, "subscription_id", "Subscription.",
             .always = true),
    BIND_STR(struct azure_config, tenant_id, "tenant_id", "Tenant; for OAuth."),
    BIND_STR(struct azure_config, client_id, "client_id",
             "Client; for OAuth and managed identities."),
    BIND_SECRET(struct azure_config, client_secret, "client_secret",
                "The client's secret; for OAuth."),
    PROVIDER_REFRESH(struct azure_config, "5m"),
    BIND_STR(struct azure_config, authentication_method, "authentication_method",
             "OAuth, ManagedIdentity, SDK or WorkloadIdentity.", .fallback = "OAuth"),
    BIND_STR(struct azure_config, resource_group, "resource_group",
             "Only this resource group; all if empty."),
    PROVIDER_HTTP(struct azure_config),
};

static bool require(struct str value, const char *name, struct err *err)
{
    return value.n || err_set(err, ERR_INVALID, "azure SD configuration requires a %s", name);
}

static bool check(struct binding *b, void *config, struct err *err)
{
    const struct azure_config *c = config;
    bool oauth = str_eq(c->authentication_method, STR("OAuth"));
    if (!require(c->subscription_id, "subscription_id", err))
        return false;
    if (oauth &&
        (!require(c->tenant_id, "tenant_id", err) || !require(c->client_id, "client_id", err) ||
         !require(c->client_secret, "client_secret", err)))
        return false;

    if (!oauth && !str_eq(c->authentication_method, STR("ManagedIdentity")) &&
        !str_eq(c->authentication_method, STR("SDK")) &&
        !str_eq(c->authentication_method, STR("WorkloadIdentity")))
        return err_set(err, ERR_INVALID,
                       "unknown authentication_type %s. Supported types are \"OAuth\", "
                       "\"ManagedIdentity\", \"SDK\" or "
                       "\"WorkloadIdentity\"",
                       bind_quote(c->authentication_method).text);
    return provider_check_http(b, config, err);
}

/* ---- Clouds ---- */

struct cloud {
    const char *name; /* The cloud's name in io/auth/azure_token.h. */
    const char *audience, *api;
};
static const struct cloud public_cloud = { "AzurePublic", "https://management.core.windows.net/",
                                           "https://management.azure.com" };
static const struct cloud china = { "AzureChina", "https://management.core.chinacloudapi.cn/",
                                    "https://management.chinacloudapi.cn" };
static const struct cloud government = { "AzureGovernment",
                                         "https://management.core.usgovcloudapi.net/",
                                         "https://management.usgovcloudapi.net" };

static const struct cloud *find_cloud(const struct azure_config *c, struct err *err)
{
    static const struct {
        struct str name;
        const struct cloud *cloud;
    } names[] = {
        { STR_INIT("AzureChinaCloud"), &china },
        { STR_INIT("AzureCloud"), &public_cloud },
        { STR_INIT("AzureGermanCloud"), &public_cloud },
        { STR_INIT("AzurePublicCloud"), &public_cloud },
        { STR_INIT("AzureUSGovernment"), &government },
        { STR_INIT("AzureUSGovernmentCloud"), &government },
    };

    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (str_eq_nocase(names[i].name, c->environment))
            return names[i].cloud;
    err_set(err, ERR_INVALID,
            "could not create Azure client: there is no cloud configuration matching the name %s",
            bind_quote(c->environment).text);
    return NULL;
}

/* ---- Authentication ---- */

/* Selects the identity for the configured authentication method. */
static bool select_identity(struct refresh *r, struct credential_source *source,
                            struct credential_system *system, struct err *err)
{
    const struct azure_config *c = r->config;
    const struct cloud *cloud = find_cloud(c, err);
    if (!cloud)
        return false;

    struct azuread_identity identity = { .tenant_id = c->tenant_id,
                                         .client_id = c->client_id,
                                         .client_secret = c->client_secret };
    bool chain = str_eq(c->authentication_method, STR("SDK"));
    bool workload = str_eq(c->authentication_method, STR("WorkloadIdentity"));
    struct str secret = chain ? bearer_environment(r, "AZURE_CLIENT_SECRET") : STR_EMPTY;
    if (chain || workload)
        identity = (struct azuread_identity){ .tenant_id = bearer_environment(r, "AZURE_TENANT_ID"),
                                              .client_id = bearer_environment(r, "AZURE_CLIENT_ID"),
                                              .client_secret = secret,
                                              .token_file_path = bearer_environment(
                                                  r, "AZURE_FEDERATED_TOKEN_FILE") };

    bool known = identity.tenant_id.n && identity.client_id.n &&
                 (identity.client_secret.n || identity.token_file_path.n);
    if (workload && !known)
        return err_set(err, ERR_INVALID,
                       "could not create Azure client: AZURE_TENANT_ID, AZURE_CLIENT_ID and "
                       "AZURE_FEDERATED_TOKEN_FILE have to be set");

    struct azuread_identity *chosen = ARENA_NEW(r->arena, struct azuread_identity);
    struct azuread_config *entra = ARENA_NEW(r->arena, struct azuread_config);
    *chosen = identity;
    entra->cloud = str_c(cloud->name);
    entra->scope = arena_printf(r->arena, "%s/.default", cloud->audience);
    if (!known || str_eq(c->authentication_method, STR("ManagedIdentity")))
        entra->managed_identity = chosen;
    else if (identity.client_secret.n)
        entra->oauth = chosen;
    else
        entra->workload_identity = chosen;

    /* AZURE_AUTHORITY_HOST applies only when a projected token file is used. */
    if (identity.token_file_path.n == 0)
        system->environ = NULL;
    source->azure = entra;
    return true;
}

/* ---- Machines ---- */

#define META "__meta_azure_"

#define COMPUTE "Microsoft.Compute/"
#define VERSION "api-version=2024-03-01"

struct machine {
    const json_t *vm;
    struct str group, scale_set; /* scale_set is empty for a standalone machine. */

    /* Index and count of the machine's interface lists in the last fetch. */
    size_t first, interfaces;
};

struct azure_refresh {
    struct machine *machines;
    size_t machines_count, machines_capacity, interfaces_count;

    /* JSON arrays of the scale sets and the standalone machines. */
    const json_t *scale_sets, *singles;
};

static const struct list_format pages = { .items = "value", .next = "nextLink" };

/* Extracts "g" from a resource ID such as "/subscriptions/s/resourceGroups/g/providers/...". */
static bool find_group(struct str id, struct str *group, struct err *err)
{
    struct str rest = id, part;
    while (str_split(&rest, '/', &part))
        if (str_eq_nocase(part, STR("resourceGroups")) && str_split(&rest, '/', group) && group->n)
            return true;
    return err_set(err, ERR_INVALID, "invalid ID %s", bind_quote(id).text);
}

static struct str last_part(struct str id)
{
    size_t slash = str_rfind_byte(id, '/');
    return slash == STR_NPOS ? id : str_from(id, slash + 1);
}

static struct str api(struct refresh *r)
{
    const struct azure_config *c = r->config;
    struct err err = { 0 };
    const struct cloud *cloud = find_cloud(c, &err);
    return arena_printf(r->arena, "%s/subscriptions/%.*s", cloud->api, STR_ARG(c->subscription_id));
}

static void add_list(struct refresh *r, struct str base, const char *what)
{
    struct str url =
        arena_printf(r->arena, "%.*s/providers/" COMPUTE "%s?" VERSION, STR_ARG(base), what);
    pagination_add_query(r, (struct list_query){ .url = url, .form = &pages });
}

static struct str in_group(struct refresh *r, struct str group)
{
    return group.n
               ? arena_printf(r->arena, "%.*s/resourceGroups/%.*s", STR_ARG(api(r)), STR_ARG(group))
               : api(r);
}

static void plan_machines(struct refresh *r)
{
    const struct azure_config *c = r->config;
    add_list(r, in_group(r, c->resource_group), "virtualMachines");
    add_list(r, in_group(r, c->resource_group), "virtualMachineScaleSets");
}

static void plan_scale_sets(struct refresh *r)
{
    struct azure_refresh *l = r->context = ARENA_NEW(r->arena, struct azure_refresh);
    struct str group;
    l->singles = pagination_items(r, 0);
    l->scale_sets = pagination_items(r, 1);
    for (size_t i = 0; i < json_array_size(l->scale_sets); i++) {
        const json_t *set = json_array_get(l->scale_sets, i);
        if (!find_group(js_str(set, "id"), &group, &r->err))
            return;
        struct str name = js_str(set, "name");
        struct str what =
            arena_printf(r->arena, "virtualMachineScaleSets/%.*s/virtualMachines", STR_ARG(name));
        add_list(r, in_group(r, group), what.p);
    }
}

static bool add_interface(struct refresh *r, const struct machine *m, struct str id)
{
    static const struct list_format one = { 0 };
    struct str group, owner = STR("Microsoft.Network");
    if (!find_group(id, &group, &r->err))
        return false;
    if (m->scale_set.n)
        owner = arena_printf(r->arena,
                             "microsoft.Compute/virtualMachineScaleSets/%.*s/virtualMachines/%.*s",
                             STR_ARG(m->scale_set), STR_ARG(js_str(m->vm, "instanceId")));

    struct str url =
        arena_printf(r->arena,
                     "%.*s/providers/%.*s/networkInterfaces/"
                     "%.*s?%%24expand=IPConfigurations%%2FPublicIPAddress&api-version=%s",
                     STR_ARG(in_group(r, group)), STR_ARG(owner), STR_ARG(last_part(id)),
                     m->scale_set.n ? "2018-10-01" : "2023-05-01");
    pagination_add_query(r, (struct list_query){ url, &one, .may_be_missing = true });
    return true;
}

static bool add_machines(struct refresh *r, const json_t *all, struct str scale_set)
{
    struct azure_refresh *l = r->context;
    bool ok = true;
    for (size_t i = 0; ok && i < json_array_size(all); i++) {
        const json_t *vm = json_array_get(all, i);
        const json_t *interfaces = js_at(vm, "properties.networkProfile.networkInterfaces");
        ARENA_RESERVE(r->arena, l->machines, l->machines_capacity, l->machines_count + 1);
        struct machine *m = &l->machines[l->machines_count++];
        *m = (struct machine){ vm, STR_EMPTY, scale_set, l->interfaces_count,
                               json_array_size(interfaces) };
        l->interfaces_count += m->interfaces;

        ok = find_group(js_str(vm, "id"), &m->group, &r->err);
        for (size_t k = 0; ok && k < m->interfaces; k++)
            ok = add_interface(r, m, js_str(json_array_get(interfaces, k), "id"));
    }
    return ok;
}

/* Requests each network interface separately, because no list includes the public addresses. */
static void plan_interfaces(struct refresh *r)
{
    const struct azure_refresh *l = r->context;
    bool ok = add_machines(r, l->singles, STR_EMPTY);
    for (size_t i = 0; ok && i < json_array_size(l->scale_sets); i++)
        ok = add_machines(r, pagination_items(r, i),
                          js_str(json_array_get(l->scale_sets, i), "name"));
}

/* Sets *ip to the first IP configuration of the primary interface. A deallocated machine has no
 * primary interface; *ip is then NULL and the machine is not a target. */
static bool find_address(struct refresh *r, const struct machine *m, const json_t **ip,
                         struct err *err)
{
    *ip = NULL;
    for (size_t i = 0; i < m->interfaces; i++) {
        const json_t *found = json_array_get(pagination_items(r, m->first + i), 0),
                     *properties = json_object_get(found, "properties");
        const json_t *primary = json_object_get(properties, "primary");
        const json_t *first = json_array_get(json_object_get(properties, "ipConfigurations"), 0);
        if (!found || (properties && !json_is_boolean(primary)))
            return true;
        if (!json_is_true(primary) || !first)
            continue;
        *ip = first;
        return js_text(js_at(first, "properties.privateIPAddress")).n ||
               err_set(err, ERR_INVALID,
                       "unable to complete Azure service discovery: unable to find a private IP "
                       "for VM %.*s",
                       STR_ARG(js_str(m->vm, "name")));
    }
    return true;
}

static void put_machine(struct refresh *r, const struct machine *m, const json_t *ip)
{
    static const struct label_path paths[] = {
        { META "machine_id", "id" },
        { META "machine_name", "name" },
        { META "machine_computer_name", "properties.osProfile.computerName" },
        { META "machine_os_type", "properties.storageProfile.osDisk.osType" },
        { META "machine_location", "location" },
        { META "machine_size", "properties.hardwareProfile.vmSize" },
    };

    const struct azure_config *c = r->config;
    struct target_labels *t = refresh_target(r);
    struct str address = js_text(js_at(ip, "properties.privateIPAddress"));
    label_put_paths(t, paths, ARRAY_LEN(paths), m->vm);
    label_put(t, META "subscription_id", c->subscription_id);
    label_put(t, META "tenant_id", c->tenant_id);
    label_put(t, META "machine_resource_group", m->group);
    label_put(t, META "machine_scale_set", m->scale_set);
    label_put_object(t, META "machine_tag_", json_object_get(m->vm, "tags"));
    label_put(t, META "machine_public_ip",
              js_text(js_at(ip, "properties.publicIPAddress.properties.ipAddress")));
    label_put(t, META "machine_private_ip", address);
    label_put_address(t, address, c->common.port);
}

static enum refresh_next list_machines(struct refresh *r, struct err *err)
{
    static pagination_step *const steps[] = { plan_machines, plan_scale_sets, plan_interfaces,
                                              NULL };
    enum refresh_next next = pagination_run_steps(r, steps, err);
    const struct azure_refresh *l = r->context;
    for (size_t i = 0; next == REFRESH_DONE && i < l->machines_count; i++) {
        const json_t *ip;
        if (!find_address(r, &l->machines[i], &ip, err))
            return REFRESH_FAILED;
        if (ip)
            put_machine(r, &l->machines[i], ip);
    }
    return next;
}

static enum refresh_next refresh(struct refresh *r, struct err *err)
{
    r->failures = &r->m->env->stats->azure_failures;
    return bearer_refresh(r, select_identity, list_machines, err);
}

const struct discovery_kind azure_kind = {
    PROVIDER_BIND("azure.plain", struct azure_config, fields, "azure_sd_configs", check),
    .name = "azure",
    .keeps_paths = true,
    .refresh = refresh,
};
