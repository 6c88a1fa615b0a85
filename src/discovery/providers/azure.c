/* azure_sd discovers Azure virtual machines, including those in scale sets. A refresh lists the
 * machines and scale sets, then the machines of each scale set and the power states, and then each
 * machine's network interfaces. */
#include "base/fs.h"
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
    return value.n || err_set_key(err, name, "azure SD configuration requires a %s", name);
}

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct azure_config *config = object;
    bool oauth = str_eq(config->authentication_method, STR("OAuth"));
    if (!require(config->subscription_id, "subscription_id", err))
        return false;
    if (oauth && (!require(config->tenant_id, "tenant_id", err) ||
                  !require(config->client_id, "client_id", err) ||
                  !require(config->client_secret, "client_secret", err)))
        return false;

    if (!oauth && !str_eq(config->authentication_method, STR("ManagedIdentity")) &&
        !str_eq(config->authentication_method, STR("SDK")) &&
        !str_eq(config->authentication_method, STR("WorkloadIdentity")))
        return err_set_key(err, "authentication_method",
                           "unknown authentication_type %s. Supported types are \"OAuth\", "
                           "\"ManagedIdentity\", \"SDK\" or "
                           "\"WorkloadIdentity\"",
                           bind_quote(config->authentication_method).text);
    return provider_check_http(binding, object, err);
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

static const struct cloud *find_cloud(const struct azure_config *config, struct err *err)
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
        if (str_eq_nocase(names[i].name, config->environment))
            return names[i].cloud;
    err_set(err, ERR_INVALID,
            "could not create Azure client: there is no cloud configuration matching the name %s",
            bind_quote(config->environment).text);
    return NULL;
}

/* ---- Authentication ---- */

/* Selects the identity for the configured authentication method. */
static bool select_identity(struct refresh *refresh, struct credential_source *source,
                            struct credential_system *system, struct err *err)
{
    const struct azure_config *config = refresh->config;
    const struct cloud *cloud = find_cloud(config, err);
    if (!cloud)
        return false;

    struct azuread_identity identity = { .tenant_id = config->tenant_id,
                                         .client_id = config->client_id,
                                         .client_secret = config->client_secret };
    bool uses_sdk = str_eq(config->authentication_method, STR("SDK"));
    bool workload = str_eq(config->authentication_method, STR("WorkloadIdentity"));
    struct str secret = uses_sdk ? bearer_environment(refresh, "AZURE_CLIENT_SECRET") : STR_EMPTY;
    if (uses_sdk || workload)
        identity = (struct azuread_identity){
            .tenant_id = bearer_environment(refresh, "AZURE_TENANT_ID"),
            .client_id = bearer_environment(refresh, "AZURE_CLIENT_ID"),
            .client_secret = secret,
            .token_file_path = bearer_environment(refresh, "AZURE_FEDERATED_TOKEN_FILE")
        };

    bool has_credentials = identity.tenant_id.n && identity.client_id.n &&
                           (identity.client_secret.n || identity.token_file_path.n);
    if (workload && !has_credentials)
        return err_set(err, ERR_INVALID,
                       "could not create Azure client: AZURE_TENANT_ID, AZURE_CLIENT_ID and "
                       "AZURE_FEDERATED_TOKEN_FILE have to be set");

    struct azuread_identity *chosen = ARENA_NEW(refresh->arena, struct azuread_identity);
    struct azuread_config *entra = ARENA_NEW(refresh->arena, struct azuread_config);
    *chosen = identity;
    entra->cloud = str_c(cloud->name);
    entra->scope = arena_printf(refresh->arena, "%s/.default", cloud->audience);
    if (!has_credentials || str_eq(config->authentication_method, STR("ManagedIdentity")))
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
    size_t first_interface, interfaces_count;
};

struct azure_refresh {
    struct machine *machines;
    size_t machines_count, machines_capacity, interfaces_count;

    /* JSON arrays of the scale sets and the standalone machines. */
    const json_t *scale_sets, *standalone;
    json_t *power_states; /* Those of the standalone machines, by lower-case ID. */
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

static struct str subscription_url(struct refresh *refresh)
{
    const struct azure_config *config = refresh->config;
    struct err err = { 0 };
    const struct cloud *cloud = find_cloud(config, &err);
    return arena_printf(refresh->arena, "%s/subscriptions/%.*s", cloud->api,
                        STR_ARG(config->subscription_id));
}

/* Returns the query for a list of resources. `options` is empty or starts with "&". */
static struct list_query list_of(struct refresh *refresh, struct str base, const char *what,
                                 const char *options)
{
    struct str url = arena_printf(refresh->arena, "%.*s/providers/" COMPUTE "%s?" VERSION "%s",
                                  STR_ARG(base), what, options);
    return (struct list_query){ .url = url, .form = &pages };
}

static struct str resource_group_url(struct refresh *refresh, struct str group)
{
    return group.n ? arena_printf(refresh->arena, "%.*s/resourceGroups/%.*s",
                                  STR_ARG(subscription_url(refresh)), STR_ARG(group))
                   : subscription_url(refresh);
}

static void plan_machines(struct refresh *refresh)
{
    const struct azure_config *config = refresh->config;
    const struct str base = resource_group_url(refresh, config->resource_group);
    pagination_add_query(refresh, list_of(refresh, base, "virtualMachines", ""));
    pagination_add_query(refresh, list_of(refresh, base, "virtualMachineScaleSets", ""));
}

/* Keeps the two lists that plan_machines() requested, and requests the machines of each scale
 * set, followed by the power states of the others. */
static void plan_scale_sets(struct refresh *refresh)
{
    struct azure_refresh *state = ARENA_NEW(refresh->arena, struct azure_refresh);
    refresh->context = state;
    struct str group;
    state->standalone = pagination_items(refresh, 0);
    state->scale_sets = pagination_items(refresh, 1);
    for (size_t i = 0; i < json_array_size(state->scale_sets); i++) {
        const json_t *set = json_array_get(state->scale_sets, i);
        if (!find_group(js_str(set, "id"), &group, &refresh->err))
            return;
        struct str name = js_str(set, "name");
        struct str what = arena_printf(
            refresh->arena, "virtualMachineScaleSets/%.*s/virtualMachines", STR_ARG(name));

        /* A Flexible scale set rejects a request for instance views. Its machines are also in the
         * lists of the standalone ones. */
        const bool is_flexible =
            str_eq_nocase(js_text(js_at(set, "properties.orchestrationMode")), STR("Flexible"));
        pagination_add_query(refresh, list_of(refresh, resource_group_url(refresh, group), what.p,
                                              is_flexible ? "" : "&%24expand=instanceView"));
    }
    if (json_array_size(state->standalone) == 0)
        return;

    /* Azure lists these states only for a whole subscription, which the credentials may not
     * cover. */
    struct list_query statuses =
        list_of(refresh, subscription_url(refresh), "virtualMachines", "&statusOnly=true");
    statuses.may_fail = true;
    pagination_add_query(refresh, statuses);
}

static bool add_interface(struct refresh *refresh, const struct machine *machine, struct str id)
{
    static const struct list_format single_object = { 0 };
    struct str group, owner = STR("Microsoft.Network");
    if (!find_group(id, &group, &refresh->err))
        return false;
    if (machine->scale_set.n)
        owner = arena_printf(
            refresh->arena, "microsoft.Compute/virtualMachineScaleSets/%.*s/virtualMachines/%.*s",
            STR_ARG(machine->scale_set), STR_ARG(js_str(machine->vm, "instanceId")));

    struct str url =
        arena_printf(refresh->arena,
                     "%.*s/providers/%.*s/networkInterfaces/"
                     "%.*s?%%24expand=IPConfigurations%%2FPublicIPAddress&api-version=%s",
                     STR_ARG(resource_group_url(refresh, group)), STR_ARG(owner),
                     STR_ARG(fs_name_of(id)), machine->scale_set.n ? "2018-10-01" : "2023-05-01");
    pagination_add_query(refresh,
                         (struct list_query){ url, &single_object, .may_be_missing = true });
    return true;
}

/* Records each machine of the array and queues one request for each of its network interfaces. */
static bool add_machines(struct refresh *refresh, const json_t *all, struct str scale_set)
{
    struct azure_refresh *state = refresh->context;
    bool ok = true;
    for (size_t i = 0; ok && i < json_array_size(all); i++) {
        const json_t *vm = json_array_get(all, i);
        const json_t *interfaces = js_at(vm, "properties.networkProfile.networkInterfaces");
        ARENA_RESERVE(refresh->arena, state->machines, state->machines_capacity,
                      state->machines_count + 1);
        struct machine *machine = &state->machines[state->machines_count++];
        *machine = (struct machine){ vm, STR_EMPTY, scale_set, state->interfaces_count,
                                     json_array_size(interfaces) };
        state->interfaces_count += machine->interfaces_count;

        ok = find_group(js_str(vm, "id"), &machine->group, &refresh->err);
        for (size_t k = 0; ok && k < machine->interfaces_count; k++)
            ok = add_interface(refresh, machine, js_str(json_array_get(interfaces, k), "id"));
    }
    return ok;
}

/* Returns a state such as "running", or nothing if the machine has no instance view. */
static struct str listed_power_state(const json_t *vm)
{
    const struct str prefix = STR("PowerState/");
    const json_t *statuses = js_at(vm, "properties.instanceView.statuses");
    for (size_t i = 0; i < json_array_size(statuses); i++) {
        const struct str code = js_str(json_array_get(statuses, i), "code");
        if (str_starts(code, prefix))
            return str_from(code, prefix.n);
    }
    return STR_EMPTY;
}

/* The case of an ID differs between lists. */
static struct str key_of(struct refresh *refresh, const json_t *vm)
{
    return arena_lower(refresh->arena, js_str(vm, "id"));
}

/* Reads the last list that plan_scale_sets() requested. That may have failed, and jobs select their
 * targets by the state, so a machine that it lacks keeps its state from an earlier refresh. */
static void update_power_states(struct refresh *refresh)
{
    struct azure_refresh *state = refresh->context;
    if (json_array_size(state->standalone) == 0)
        return;

    json_t *cached = js_parse(refresh_cache_get(refresh, STR("power states")), &(struct err){ 0 });
    json_t *known = refresh_own(refresh, cached ? cached : json_object());
    const json_t *listed = pagination_items(refresh, json_array_size(state->scale_sets));
    for (size_t i = 0; i < json_array_size(listed); i++) {
        const struct str key = key_of(refresh, json_array_get(listed, i));
        const struct str power = listed_power_state(json_array_get(listed, i));
        if (power.n > 0)
            json_object_setn_new_nocheck(known, key.p, key.n, json_stringn(power.p, power.n));
    }

    /* Machines that no longer exist are forgotten. */
    state->power_states = refresh_own(refresh, json_object());
    for (size_t i = 0; i < json_array_size(state->standalone); i++) {
        const struct str key = key_of(refresh, json_array_get(state->standalone, i));
        json_t *power = json_object_getn(known, key.p, key.n);
        if (power)
            json_object_setn_nocheck(state->power_states, key.p, key.n, power);
    }
    refresh_cache_set(refresh, STR("power states"), js_format(refresh->arena, state->power_states));
}

/* Requests each network interface separately, because no list includes the public addresses. */
static void plan_interfaces(struct refresh *refresh)
{
    const struct azure_refresh *state = refresh->context;
    update_power_states(refresh);
    bool ok = add_machines(refresh, state->standalone, /*scale_set=*/STR_EMPTY);
    for (size_t i = 0; ok && i < json_array_size(state->scale_sets); i++)
        ok = add_machines(refresh, pagination_items(refresh, i),
                          js_str(json_array_get(state->scale_sets, i), "name"));
}

/* Sets *ip to the first IP configuration of the primary interface. A deallocated machine has no
 * primary interface; *ip is then NULL and the machine is not a target. */
static bool find_address(struct refresh *refresh, const struct machine *machine, const json_t **ip,
                         struct err *err)
{
    *ip = NULL;
    for (size_t i = 0; i < machine->interfaces_count; i++) {
        const json_t *found =
            json_array_get(pagination_items(refresh, machine->first_interface + i), 0);
        const json_t *properties = json_object_get(found, "properties");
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
                       STR_ARG(js_str(machine->vm, "name")));
    }
    return true;
}

static struct str power_state(struct refresh *refresh, const struct machine *machine)
{
    const struct azure_refresh *state = refresh->context;
    if (machine->scale_set.n > 0)
        return listed_power_state(machine->vm);
    return js_text(js_get(state->power_states, key_of(refresh, machine->vm)));
}

static void put_machine(struct refresh *refresh, const struct machine *machine, const json_t *ip)
{
    static const struct label_path paths[] = {
        { META "machine_id", "id" },
        { META "machine_name", "name" },
        { META "machine_computer_name", "properties.osProfile.computerName" },
        { META "machine_os_type", "properties.storageProfile.osDisk.osType" },
        { META "machine_location", "location" },
        { META "machine_size", "properties.hardwareProfile.vmSize" },
    };

    const struct azure_config *config = refresh->config;
    struct target_labels *target = refresh_target(refresh);
    struct str address = js_text(js_at(ip, "properties.privateIPAddress"));
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), machine->vm);
    sd_label_put(target, META "subscription_id", config->subscription_id);
    sd_label_put(target, META "tenant_id", config->tenant_id);
    sd_label_put(target, META "machine_resource_group", machine->group);
    sd_label_put(target, META "machine_scale_set", machine->scale_set);
    sd_label_put(target, META "machine_state", power_state(refresh, machine));
    sd_label_put_object(target, META "machine_tag_", json_object_get(machine->vm, "tags"));
    sd_label_put(target, META "machine_public_ip",
                 js_text(js_at(ip, "properties.publicIPAddress.properties.ipAddress")));
    sd_label_put(target, META "machine_private_ip", address);
    sd_label_put_address(target, address, config->common.port);
}

static enum refresh_next list_machines(struct refresh *refresh, struct err *err)
{
    static pagination_step *const steps[] = { plan_machines, plan_scale_sets, plan_interfaces,
                                              NULL };
    enum refresh_next next = pagination_run_steps(refresh, steps, err);
    const struct azure_refresh *state = refresh->context;
    for (size_t i = 0; next == REFRESH_DONE && i < state->machines_count; i++) {
        const json_t *ip;
        if (!find_address(refresh, &state->machines[i], &ip, err))
            return REFRESH_FAILED;
        if (ip)
            put_machine(refresh, &state->machines[i], ip);
    }
    return next;
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    refresh->failures = &refresh->mechanism->env->stats->azure_failures;
    return bearer_refresh(refresh, select_identity, list_machines, err);
}

const struct discovery_kind azure_kind = {
    PROVIDER_BIND(struct azure_config, fields, "azure_sd_configs", check),
    .name = "azure",
    .keeps_paths = true,
    .refresh = refresh_round,
};
