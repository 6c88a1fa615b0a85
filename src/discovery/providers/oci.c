/* oci_sd discovers Oracle Cloud Infrastructure instances. A refresh lists the compartments, then
 * their instances and VNIC attachments, and then each attached VNIC. Only API key authentication is
 * supported. */
#include "base/base64.h"
#include "base/crypto/rsa.h"
#include "base/map.h"
#include "discovery/pagination.h"
#include "discovery/providers/registry.h"
#include "model/gotime.h"

struct oci_config {
    struct provider_config common;
    struct str auth, tenancy, user, fingerprint, key_file, key_passphrase, key_passphrase_file,
        region;
    struct str_list compartments;
};

static const struct bind fields[] = {
    BIND_STR(struct oci_config, auth, "auth", "api_key or instance_principal.",
             .fallback = "api_key"),
    BIND_STR(struct oci_config, tenancy, "tenancy", "OCID of the tenancy."),
    BIND_STR(struct oci_config, user, "user", "OCID of the user."),
    BIND_STR(struct oci_config, fingerprint, "fingerprint", "Fingerprint of the key."),
    BIND_STR(struct oci_config, key_file, "key_file", "File of the private key (PEM)."),
    BIND_SECRET(struct oci_config, key_passphrase, "key_passphrase", "Pass phrase of the key."),
    BIND_STR(struct oci_config, key_passphrase_file, "key_passphrase_file",
             "File of the pass phrase."),
    BIND_STR(struct oci_config, region, "region", "Region.", .always = true),
    BIND_STRS(struct oci_config, compartments, "compartments",
              "OCIDs of compartments; the tenancy's root if empty."),
    PROVIDER_HTTP(struct oci_config),
    PROVIDER_PORT(struct oci_config, "80"),
    PROVIDER_REFRESH(struct oci_config, "1m", .always = true),
};

static bool require(struct str value, const char *name, struct err *err)
{
    return value.n || err_set_key(err, name, "oci_sd: api_key auth requires %s", name);
}

static bool check_auth(const struct oci_config *config, struct err *err)
{
    bool any = config->tenancy.n || config->user.n || config->fingerprint.n || config->key_file.n ||
               config->key_passphrase.n || config->key_passphrase_file.n;
    if (str_eq(config->auth, STR("instance_principal")))
        return !any || err_set_key(err, "auth",
                                   "oci_sd: instance_principal auth must not have tenancy, user, "
                                   "fingerprint, key_file, "
                                   "key_passphrase, or key_passphrase_file set");

    if (!str_eq(config->auth, STR("api_key")))
        return err_set_key(
            err, "auth",
            "oci_sd: unknown auth method %s, expected \"api_key\" or \"instance_principal\"",
            bind_quote(config->auth).text);

    if (!require(config->tenancy, "tenancy", err) || !require(config->user, "user", err) ||
        !require(config->fingerprint, "fingerprint", err) ||
        !require(config->key_file, "key_file", err))
        return false;
    return !config->key_passphrase.n || !config->key_passphrase_file.n ||
           err_set_key(
               err, "key_passphrase",
               "oci_sd: at most one of key_passphrase and key_passphrase_file must be configured");
}

static bool check(struct binding *binding, void *object, struct err *err)
{
    const struct oci_config *config = object;
    if (config->region.n == 0)
        return err_set_key(err, "region", "oci_sd: region is required");
    if (!check_auth(config, err))
        return false;
    for (size_t i = 0; i < config->compartments.n; i++)
        if (config->compartments.v[i].n == 0)
            return err_set_key(err, "compartments", "oci_sd: compartments[%zu] must not be empty",
                               i);
    if (config->common.refresh_ms <= 0)
        return err_set_key(err, "refresh_interval",
                           "oci_sd: refresh_interval must be positive, got 0s");
    return provider_check_http(binding, object, err);
}

static void resolve(void *object, struct str base_dir, struct arena *arena)
{
    struct oci_config *config = object;
    config->key_file = http_join_dir(arena, base_dir, config->key_file);
    config->key_passphrase_file = http_join_dir(arena, base_dir, config->key_passphrase_file);
}

/* ---- Request signing (draft-cavage-http-signatures) over date, path and host ---- */

#define KEY_BYTES_MAX 65536

static struct str http_date(struct refresh *refresh)
{
    struct buf b = { 0 };
    go_time_format(&b, STR("Mon, 02 Jan 2006 15:04:05 GMT"),
                   &(struct go_time){ .t = refresh->mechanism->wall });
    return arena_str_take(refresh->arena, &b);
}

/* Gets the passphrase of the key, which may be empty. Line breaks at the end of a file are
 * removed. */
static bool read_passphrase(struct refresh *refresh, struct str *passphrase, struct err *err)
{
    const struct oci_config *config = refresh->config;
    *passphrase = config->key_passphrase;
    if (config->key_passphrase_file.n == 0)
        return true;

    if (!mechanism_read_file(refresh->mechanism->env, refresh->arena, config->key_passphrase_file,
                             KEY_BYTES_MAX, passphrase, err))
        return false;
    while (str_ends(*passphrase, STR("\n")) || str_ends(*passphrase, STR("\r")))
        passphrase->n--;
    return true;
}

static bool send_signed_request(struct refresh *refresh, const struct list_query *query,
                                struct str next, struct err *err)
{
    const struct oci_config *config = refresh->config;
    struct buf text = { 0 }, signature = { 0 };
    struct http_url url;
    struct str page_url = refresh_url_with(refresh, query->url, "page", next);
    struct str date = http_date(refresh);
    struct str key, passphrase;
    if (!str_eq(config->auth, STR("api_key")))
        return err_set(err, ERR_INVALID, "instance_principal is not supported, only api_key");
    if (!http_url_parse(refresh->arena, page_url, &url, err) ||
        !mechanism_read_file(refresh->mechanism->env, refresh->arena, config->key_file,
                             KEY_BYTES_MAX, &key, err) ||
        !read_passphrase(refresh, &passphrase, err))
        return false;

    buf_printf(&text, "date: %.*s\n(request-target): get ", STR_ARG(date));
    http_url_escaped_path(&text, &url);
    buf_printf(&text, "%s%.*s\nhost: %.*s", url.raw_query.n ? "?" : "", STR_ARG(url.raw_query),
               STR_ARG(url.host));
    if (!rsa_sign_with_passphrase(key, arena_cstr(refresh->arena, passphrase), RSA_SHA256,
                                  arena_str_take(refresh->arena, &text), &signature, err))
        return false;

    struct buf value = { 0 };
    buf_printf(
        &value,
        "Signature version=\"1\",headers=\"date (request-target) host\",keyId=\"%.*s/%.*s/%.*s\",",
        STR_ARG(config->tenancy), STR_ARG(config->user), STR_ARG(config->fingerprint));
    buf_c(&value, "algorithm=\"rsa-sha256\",signature=\"");
    base64_encode(arena_str_take(refresh->arena, &signature), BASE64_STD, &value);
    buf_byte(&value, '"');

    struct sd_request *request = refresh_get(refresh, page_url);
    sd_request_add_header(request, "Date", date);
    sd_request_add_header(request, "Authorization", arena_str_take(refresh->arena, &value));
    return true;
}

/* ---- Listing compartments, instances and interfaces ---- */

struct oci_refresh {
    json_t *instances, *attachments; /* Arrays that cover all compartments. */
};

/* The two formats are identical. Instances and VNIC attachments arrive in the same fetch, and
 * pagination_all_items() tells their lists apart by the format. All other lists use `pages`. */
static const struct list_format pages = { .header = "opc-next-page",
                                          .send_request = send_signed_request };
static const struct list_format attachment_pages = { .header = "opc-next-page",
                                                     .send_request = send_signed_request };

static void plan_compartments(struct refresh *refresh)
{
    const struct oci_config *config = refresh->config;
    struct str url = arena_printf(
        refresh->arena,
        "https://identity.%.*s.oci.oraclecloud.com/20160918/compartments?compartmentId=%.*s"
        "&accessLevel=ACCESSIBLE&compartmentIdInSubtree=true&limit=100",
        STR_ARG(config->region), STR_ARG(config->tenancy));
    if (config->compartments.n == 0)
        pagination_add_query(refresh, (struct list_query){ .url = url, .form = &pages });
}

/* Queues two lists for a compartment: its instances (i = 0) and its VNIC attachments (i = 1). */
static void add_contents(struct refresh *refresh, struct str compartment)
{
    const struct oci_config *config = refresh->config;
    for (size_t i = 0; i < 2; i++) {
        struct str url = arena_printf(
            refresh->arena,
            "https://iaas.%.*s.oraclecloud.com/20160918/%s?compartmentId=%.*s&limit=100",
            STR_ARG(config->region), i ? "vnicAttachments" : "instances", STR_ARG(compartment));
        pagination_add_query(
            refresh, (struct list_query){ .url = url, .form = i ? &attachment_pages : &pages });
    }
}

/* Requests the contents of the configured compartments. If none is configured, the last fetch has
 * the compartments of the tenancy, and the tenancy itself and the active ones are used. */
static void plan_contents(struct refresh *refresh)
{
    const struct oci_config *config = refresh->config;
    const json_t *discovered_compartments = pagination_all_items(refresh, &pages);
    for (size_t i = 0; i < config->compartments.n; i++)
        add_contents(refresh, config->compartments.v[i]);
    if (config->compartments.n == 0)
        add_contents(refresh, config->tenancy);
    for (size_t i = 0; i < json_array_size(discovered_compartments); i++)
        if (str_eq(js_str(json_array_get(discovered_compartments, i), "lifecycleState"),
                   STR("ACTIVE")))
            add_contents(refresh, js_str(json_array_get(discovered_compartments, i), "id"));
}

/* Keeps the instances and attachments that plan_contents() requested, and requests each attached
 * VNIC (virtual network interface). List i of the next fetch belongs to state->attachments[i]. */
static void plan_interfaces(struct refresh *refresh)
{
    const struct oci_config *config = refresh->config;
    struct oci_refresh *state = ARENA_NEW(refresh->arena, struct oci_refresh);
    refresh->context = state;
    const json_t *all_attachments = pagination_all_items(refresh, &attachment_pages);
    *state = (struct oci_refresh){ .instances = pagination_all_items(refresh, &pages),
                                   .attachments = refresh_own(refresh, json_array()) };

    for (size_t i = 0; i < json_array_size(all_attachments); i++) {
        json_t *attachment = json_array_get(all_attachments, i);
        if (!str_eq(js_str(attachment, "lifecycleState"), STR("ATTACHED")))
            continue;
        struct str url =
            arena_printf(refresh->arena, "https://iaas.%.*s.oraclecloud.com/20160918/vnics/%.*s",
                         STR_ARG(config->region), STR_ARG(js_str(attachment, "vnicId")));
        json_array_append(state->attachments, attachment);
        pagination_add_query(refresh, (struct list_query){ url, &pages, .may_be_missing = true });
    }
}

/* ---- Labels ---- */

#define META "__meta_oci_"

/* Returns the addresses as ",a,b," and sets *first. They are sorted because the API's order is not
 * stable. */
static struct str v6_addresses(struct arena *arena, const json_t *all, struct str *first)
{
    size_t n = json_array_size(all);
    struct str *v = arena_alloc_array(arena, n + 1, sizeof *v);
    struct buf b = { 0 };
    for (size_t i = 0; i < n; i++)
        v[i] = js_text(json_array_get(all, i));
    str_sort(v, n);
    for (size_t i = 0; i < n; i++)
        buf_printf(&b, "%s%.*s,", i ? "" : ",", STR_ARG(v[i]));
    *first = n ? v[0] : STR_EMPTY;
    return arena_str_take(arena, &b);
}

static void put_tags(struct refresh *refresh, struct target_labels *target, const json_t *instance)
{
    const char *space, *key;
    json_t *tags, *value;
    sd_label_put_object(target, META "tag_", json_object_get(instance, "freeformTags"));
    json_object_foreach (json_object_get(instance, "definedTags"), space, tags)
        json_object_foreach (tags, key, value)
            sd_label_put_key(target, META "defined_tag_",
                             arena_printf(refresh->arena, "%s_%s", space, key),
                             js_scalar(refresh->arena, value));
}

/* Adds a target at an address of the primary interface. Does nothing if that is NULL or has
 * none. */
static void put_instance(struct refresh *refresh, const json_t *instance, const json_t *interface)
{
    static const struct label_path paths[] = {
        { META "instance_id", "id" },
        { META "instance_name", "displayName" },
        { META "instance_state", "lifecycleState" },
        { META "instance_shape", "shape" },
        { META "availability_domain", "availabilityDomain" },
        { META "fault_domain", "faultDomain" },
        { META "region", "region" },
        { META "compartment_id", "compartmentId" },
        { META "image_id", "imageId" },
    };
    static const struct label_path of_interface[] = {
        { META "vnic_id", "id" },
        { META "private_ip", "privateIp" },
        { META "public_ip", "publicIp" },
        { META "hostname_label", "hostnameLabel" },
    };

    const struct oci_config *config = refresh->config;
    struct str v6;
    struct str v6_list =
        v6_addresses(refresh->arena, json_object_get(interface, "ipv6Addresses"), &v6);
    struct str private_ip = js_str(interface, "privateIp");
    struct str public_ip = js_str(interface, "publicIp");
    if (private_ip.n == 0 && public_ip.n == 0 && v6.n == 0)
        return;

    struct target_labels *target = refresh_target(refresh);
    sd_label_put_paths(target, paths, ARRAY_LEN(paths), instance);
    sd_label_put_paths(target, of_interface, ARRAY_LEN(of_interface), interface);
    sd_label_put(target, META "tenancy_id", config->tenancy);
    sd_label_put(target, META "ipv6_addresses", v6_list);
    put_tags(refresh, target, instance);

    struct str address = private_ip;
    if (address.n == 0)
        address = public_ip.n ? public_ip : v6;
    sd_label_put_address(target, address, config->common.port);
}

static enum refresh_next refresh_round(struct refresh *refresh, struct err *err)
{
    static pagination_step *const steps[] = { plan_compartments, plan_contents, plan_interfaces,
                                              NULL };
    enum refresh_next next = pagination_run_steps(refresh, steps, err);
    if (next != REFRESH_DONE)
        return next;

    const struct oci_refresh *state = refresh->context;
    struct map primary = { 0 }; /* Maps instance IDs to their primary interfaces. */
    for (size_t i = 0; i < json_array_size(state->attachments); i++) {
        json_t *interface = json_array_get(pagination_items(refresh, i), 0);
        if (js_bool(interface, "isPrimary"))
            map_put(&primary, js_str(json_array_get(state->attachments, i), "instanceId"),
                    interface);
    }

    refresh->targets.source = STR("OCI");
    for (size_t i = 0; i < json_array_size(state->instances); i++) {
        const json_t *instance = json_array_get(state->instances, i);
        put_instance(refresh, instance, map_get(&primary, js_str(instance, "id")));
    }
    map_deinit(&primary);
    return REFRESH_DONE;
}

const struct discovery_kind oci_kind = {
    PROVIDER_BIND(struct oci_config, fields, "oci_sd_configs", check),
    .name = "oci",
    .resolve = resolve,
    .refresh = refresh_round,
};
