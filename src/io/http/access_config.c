/* Parses and validates the access policy in the web configuration or the access file.
 *
 * A mistake must not grant access. An empty `access_control` key is therefore an error, and so are
 * certificate roles without verification. An entry that merely has no effect is only a warning,
 * because an invalid web configuration makes the server reject all requests, including alerts. */
#include "io/http/access_config_int.h"

#include "base/base64.h"
#include "base/utf8.h"
#include "io/http/header.h"
#include "model/duration.h"

#define EMPTY_SCOPE "scope must have at least one label"

/* ---- Roles and hashes ---- */

static enum bind_result roles_read(struct binding *binding, const struct yaml_node *node, void *out)
{
    unsigned *roles = out;
    struct str_list names = { 0 };
    const enum bind_result result = bind_read_strs(binding, node, &names);

    *roles = 0;
    for (size_t i = 0; result == BIND_OK && i < names.n; i++) {
        const unsigned role = access_role_parse(names.v[i]);
        if (!role)
            return bind_fail(binding, node, "unknown role %s; use read, send, silence or admin",
                             bind_quote(names.v[i]).text);
        *roles |= role;
    }
    return result;
}

static void roles_emit(struct yaml_emitter *emitter, const void *value)
{
    const unsigned roles = *(const unsigned *)value;
    yaml_emit_list(emitter, roles == 0);
    for (unsigned role = ACCESS_READ; role <= ACCESS_ADMIN; role <<= 1)
        if (roles & role)
            yaml_emit_str(emitter, access_role_name((enum access_role)role));
    yaml_emit_list_end(emitter);
}

static bool roles_is_zero(const void *value)
{
    return *(const unsigned *)value == 0;
}

static const struct bind_scalar roles_scalar = {
    .is_list = true,
    .size = sizeof(unsigned),
    .parse_node = roles_read,
    .emit = roles_emit,
    .is_zero = roles_is_zero,
};

/* The error does not quote the value, which could be the token itself. */
static enum bind_result hash_read(struct binding *binding, const struct yaml_node *node, void *out)
{
    struct access_token_hash *hash = out;
    struct buf bytes = { 0 };
    struct str text;
    if (bind_read_str(binding, node, &text) != BIND_OK)
        return BIND_FAIL;

    hash->set = hex_decode(text, &bytes) && bytes.n == SHA256_BYTES;
    if (hash->set)
        memcpy(hash->digest, bytes.p, SHA256_BYTES);
    buf_deinit(&bytes);
    return hash->set ? BIND_OK
                     : bind_fail(binding, node,
                                 "expected 64 hexadecimal digits; create a token "
                                 "and its hash with: tocsinctl token create");
}

static void hash_emit(struct yaml_emitter *emitter, const void *value)
{
    (void)value;
    yaml_emit_str(emitter, STR(BIND_SECRET_TEXT));
}

static bool hash_is_zero(const void *value)
{
    return !((const struct access_token_hash *)value)->set;
}

static const struct bind_scalar hash_scalar = {
    .size = sizeof(struct access_token_hash),
    .parse_node = hash_read,
    .emit = hash_emit,
    .is_zero = hash_is_zero,
};

/* ---- Addresses ---- */

/* Fills in the networks of a struct proxy_networks. */
static enum bind_result networks_read(struct binding *binding, const struct yaml_node *node,
                                      void *out)
{
    struct proxy_networks *networks = out;
    struct str_list texts = { 0 };
    struct err err = { 0 };
    const enum bind_result result = bind_read_strs(binding, node, &texts);

    networks->n = 0;
    for (size_t i = 0; result == BIND_OK && i < texts.n; i++)
        if (!proxy_networks_add(networks, texts.v[i], &err))
            return bind_fail(binding, node, "%s", err.text);
    return result;
}

static void networks_emit(struct yaml_emitter *emitter, const void *value)
{
    const struct proxy_networks *networks = value;
    yaml_emit_list(emitter, networks->n == 0);
    for (size_t i = 0; i < networks->n; i++) {
        struct buf text = { 0 };
        ip_write(&text, &networks->v[i].ip);
        buf_printf(&text, "/%u", networks->v[i].bits);
        yaml_emit_str(emitter, buf_view(&text));
        buf_deinit(&text);
    }
    yaml_emit_list_end(emitter);
}

static bool networks_is_zero(const void *value)
{
    return ((const struct proxy_networks *)value)->n == 0;
}

static const struct bind_scalar networks_scalar = {
    .is_list = true,
    .size = sizeof(struct proxy_networks),
    .parse_node = networks_read,
    .emit = networks_emit,
    .is_zero = networks_is_zero,
};

/* ---- Durations ---- */

static enum bind_result max_duration_read(struct binding *binding, const struct yaml_node *node,
                                          void *out)
{
    struct str text;
    struct err err = { 0 };
    if (bind_read_str(binding, node, &text) != BIND_OK)
        return BIND_FAIL;
    return duration_parse(text, out, &err) ? BIND_OK : bind_fail(binding, node, "%s", err.text);
}

static void max_duration_emit(struct yaml_emitter *emitter, const void *value)
{
    struct buf text = { 0 };
    duration_write(&text, *(const int64_t *)value);
    yaml_emit_str(emitter, buf_view(&text));
    buf_deinit(&text);
}

static bool max_duration_is_zero(const void *value)
{
    return *(const int64_t *)value == 0;
}

static const struct bind_scalar max_duration_scalar = {
    .size = sizeof(int64_t),
    .parse_node = max_duration_read,
    .emit = max_duration_emit,
    .is_zero = max_duration_is_zero,
};

/* ---- Tables ---- */

#define ROLES_FIELD                                                                                \
    BIND_SCALAR(struct access_grant, roles, "roles", "Any of read, send, silence and admin.",      \
                &roles_scalar)

#define SCOPE_FIELD                                                                                \
    BIND_STR_MAP(struct access_grant, scope, "scope",                                              \
                 "Limits the silence role to alerts that have all of these labels.")

/* Once an entry is bound, a null scope looks like an absent one, which would permit everything. */
static enum bind_result reject_null_scope(struct binding *binding, const struct yaml_node *node,
                                          void *object, bool *handled)
{
    (void)object;
    *handled = false;
    const struct yaml_node *scope = yaml_get(node, STR("scope"));
    return scope && bind_is_null(scope) ? bind_fail(binding, node, EMPTY_SCOPE) : BIND_OK;
}

static const struct bind grant_fields[] = {
    BIND_STR(struct access_grant, name, "name", "The name, which is compared exactly."),
    ROLES_FIELD,
    SCOPE_FIELD,
};
static const struct bind_type grant_bind =
    BIND_TYPE(struct access_grant, grant_fields, .parse_short = reject_null_scope,
              .line_offset = offsetof(struct access_grant, line));

static const struct bind token_fields[] = {
    BIND_STR(struct access_grant, name, "name",
             "The name in silences and audit records. Several tokens may share it."),
    BIND_SCALAR(struct access_grant, token, "sha256", "SHA-256 hash of the token, in hexadecimal.",
                &hash_scalar),
    ROLES_FIELD,
    SCOPE_FIELD,
};
static const struct bind_type token_bind =
    BIND_TYPE(struct access_grant, token_fields, .parse_short = reject_null_scope,
              .line_offset = offsetof(struct access_grant, line));

static const struct bind proxy_fields[] = {
    BIND_SCALAR(struct access_proxy, trust.from, "trusted_addresses",
                "IP addresses or networks of the proxy. The headers of other clients are ignored.",
                &networks_scalar),
    BIND_STR(struct access_proxy, trust.header, "user_header", "Header with the user name."),
    BIND_STR(struct access_proxy, groups_header, "groups_header",
             "Header with the user's groups, separated by commas."),
    BIND_SCALAR(struct access_proxy, default_roles, "default_roles",
                "Roles of every user that the proxy names.", &roles_scalar),
    BIND_LIST(struct access_proxy, users, "users", "Additional roles by user.", &grant_bind),
    BIND_LIST(struct access_proxy, groups, "groups", "Additional roles by group.", &grant_bind),
};
static const struct bind_type proxy_bind = BIND_TYPE(
    struct access_proxy, proxy_fields, .line_offset = offsetof(struct access_proxy, line));

static const struct bind grpc_fields[] = {
    BIND_SCALAR(struct access_grpc, networks, "trusted_addresses",
                "IP addresses or networks of replicas and queriers.", &networks_scalar),
    BIND_STRS(struct access_grpc, certificate_names, "client_certificates",
              "Subject alternative names of certificates from `--grpc-server-tls-client-ca`."),
};
static const struct bind_type grpc_bind = BIND_TYPE(struct access_grpc, grpc_fields);

static const struct bind control_fields[] = {
    BIND_LIST(struct access_control, users, "users", "Roles of the `basic_auth_users`.",
              &grant_bind),
    BIND_LIST(struct access_control, tokens, "tokens", "Bearer tokens and their roles.",
              &token_bind),
    BIND_LIST(struct access_control, certificates, "client_certificates",
              "Roles by subject alternative name. The first matching entry applies.", &grant_bind),
    BIND_POINTER(struct access_control, proxy, "proxy", "A reverse proxy that authenticates users.",
                 &proxy_bind),
    BIND_OBJECT(struct access_control, grpc, "grpc",
                "Clients that have the read role on the gRPC port without a token.", &grpc_bind),
};
static const struct bind_type control_bind = BIND_TYPE(struct access_control, control_fields);

static const struct bind silence_fields[] = {
    BIND_SCALAR(struct silence_policy, max_duration_ms, "max_duration",
                "Longest duration of a silence, such as `7d`. The default is no limit.",
                &max_duration_scalar),
    BIND_STRS(struct silence_policy, required_matchers, "required_matchers",
              "Labels that every silence must match with `=` and a value."),
};
static const struct bind_type silence_bind = BIND_TYPE(struct silence_policy, silence_fields);

static const struct bind policy_fields[] = {
    BIND_POINTER(struct access_policy, control, "access_control",
                 "Enables roles. A client then has only the roles that this section gives it.",
                 &control_bind),
    BIND_OBJECT(struct access_policy, silences, "silence_policy",
                "Restrictions on the silences that clients create or change.", &silence_bind),
    BIND_STRS(struct access_policy, allowed_origins, "allowed_origins",
              "Origins, such as `https://karma.example.com`, whose pages may make changes through "
              "a browser. `*` allows all."),
    BIND_BOOL(struct access_policy, unauthenticated_probes, "unauthenticated_probes",
              "Serve `/-/healthy` and `/-/ready` without credentials."),
    BIND_BOOL(struct access_policy, unauthenticated_local_reload, "unauthenticated_local_reload",
              "Serve `/-/reload` without credentials to clients at a loopback address."),
    BIND_BOOL(struct access_policy, audit_log, "audit_log",
              "Log silences, acknowledgements and administrative actions. The default is true if "
              "`access_control` is present."),
};
const struct bind_type access_policy_bind = BIND_TYPE(struct access_policy, policy_fields);

/* ---- Validation ---- */

/* Returns what is wrong with the scope of an entry that has one, or NULL. */
static const char *scope_problem(const struct access_grant *grant)
{
    if (grant->scope.n == 0)
        return EMPTY_SCOPE;
    for (size_t i = 0; i < grant->scope.n; i++) {
        const struct str_pair label = grant->scope.v[i];
        if (!label.key.n || !label.value.n || !utf8_valid(label.key) || !utf8_valid(label.value))
            return "scope: label names and values must be non-empty UTF-8 strings";
    }

    if (grant->roles & (ACCESS_SEND | ACCESS_ADMIN))
        return "scope cannot be combined with send or admin, which can resolve or inhibit any "
               "alert";
    if (!(grant->roles & ACCESS_SILENCE))
        return "scope requires the silence role and does not limit reading";
    return NULL;
}

static bool any_has_scope(const struct access_grant *grants, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (grants[i].scope.n)
            return true;
    return false;
}

/* Checks the entries of one list. A token is identified by its hash, and any other entry by its
 * name. These checks are not hooks of the tables, because hooks do not see null entries. */
static bool check_grants(const struct access_grant *grants, size_t count, const char *field,
                         struct err *err)
{
    const bool are_tokens = strcmp(field, "tokens") == 0;
    for (size_t i = 0; i < count; i++) {
        const struct access_grant *grant = &grants[i];
        const char *problem = NULL;
        if (grant->name.n == 0 || !utf8_valid(grant->name))
            problem = "name must be a non-empty UTF-8 string";
        else if (are_tokens && !grant->token.set)
            problem = "sha256 is required";
        else if (grant->scope.v)
            problem = scope_problem(grant);

        for (size_t k = 0; !problem && k < i; k++) {
            if (are_tokens &&
                memcmp(grants[k].token.digest, grant->token.digest, SHA256_BYTES) == 0)
                problem = "an earlier entry has the same sha256";
            else if (!are_tokens && str_eq(grants[k].name, grant->name))
                problem = "an earlier entry has the same name";
        }

        if (problem) {
            err_set(err, ERR_INVALID, "access_control.%s[%zu]: %s", field, i, problem);
            return err_wrap_line(err, grant->line);
        }
    }
    return true;
}

static bool check_proxy(const struct access_proxy *proxy, struct err *err)
{
    const char *problem = NULL;
    if (proxy->trust.from.n == 0)
        problem = "trusted_addresses is required";
    else if (!http_header_name_valid(proxy->trust.header))
        problem = "user_header must be the name of a header";
    else if ((proxy->groups_header.n || proxy->groups_count) &&
             !http_header_name_valid(proxy->groups_header))
        problem = "groups_header must be the name of a header";
    else if ((proxy->default_roles & ~(unsigned)ACCESS_READ) &&
             (any_has_scope(proxy->users, proxy->users_count) ||
              any_has_scope(proxy->groups, proxy->groups_count)))
        problem = "default_roles other than read would bypass the scopes of users and groups";

    if (problem) {
        err_set(err, ERR_INVALID, "access_control.proxy: %s", problem);
        return err_wrap_line(err, proxy->line);
    }
    return check_grants(proxy->users, proxy->users_count, "proxy.users", err) &&
           check_grants(proxy->groups, proxy->groups_count, "proxy.groups", err);
}

static bool check_control(const struct access_control *control, struct err *err)
{
    return check_grants(control->users, control->users_count, "users", err) &&
           check_grants(control->tokens, control->tokens_count, "tokens", err) &&
           check_grants(control->certificates, control->certificates_count, "client_certificates",
                        err) &&
           (!control->proxy || check_proxy(control->proxy, err));
}

/* Without a CA of its own, the server would accept a certificate from any public CA. */
static bool verifies_clients(const struct web_config *config)
{
    const struct web_tls_config *tls = &config->tls;
    return config->tls_enabled && (tls->client_ca.n || tls->client_ca_file.n) &&
           (tls->client_auth == WEB_CLIENT_AUTH_VERIFY_IF_GIVEN ||
            tls->client_auth == WEB_CLIENT_AUTH_REQUIRE_AND_VERIFY);
}

bool access_config_check_credentials(const struct web_config *config, struct notices *notices,
                                     struct err *err)
{
    const struct access_control *control = config->access.control;
    if (!control)
        return true;

    if (control->certificates_count && !verifies_clients(config)) {
        err_set(err, ERR_INVALID,
                "access_control.client_certificates: tls_server_config needs a "
                "client CA, and the client_auth_type VerifyClientCertIfGiven or "
                "RequireAndVerifyClientCert");
        return err_wrap_line(err, control->certificates[0].line);
    }

    for (size_t i = 0; i < control->users_count; i++)
        if (!str_map_has(&config->users, control->users[i].name))
            notice_add(notices, NOTICE_WARNING, control->users[i].line, /*fields=*/NULL, 0,
                       "access_control.users: %s has no password in basic_auth_users",
                       bind_quote(control->users[i].name).text);
    return true;
}

/* Returns true for "*" and for the form in which browsers send an origin: scheme://host[:port]. */
static bool is_origin(struct str text)
{
    const size_t separator = str_find(text, STR("://"));
    if (separator == STR_NPOS)
        return str_eq(text, STR("*"));

    const struct str host = str_from(text, separator + strlen("://"));
    for (size_t i = 0; i < host.n; i++)
        if (!ascii_is_alnum(host.p[i]) && str_find_byte(STR("-._:[]"), host.p[i]) == STR_NPOS)
            return false;
    const char *default_port = str_starts(text, STR("https:")) ? ":443" : ":80";
    return separator > 0 && host.n > 0 && !str_ends(host, str_c(default_port));
}

/* Returns the line of a top-level value. */
static unsigned line_of(const struct yaml_node *root, struct str key)
{
    const struct yaml_node *node = yaml_get(root, key);
    return node ? node->line : root->line;
}

struct str access_config_find_key(const struct yaml_node *root)
{
    for (size_t i = 0; i < ARRAY_LEN(policy_fields); i++)
        if (yaml_get(root, str_c(policy_fields[i].key)))
            return str_c(policy_fields[i].key);
    return STR_EMPTY;
}

bool access_config_check(struct access_policy *policy, const struct yaml_node *root,
                         struct err *err)
{
    if (!root)
        return true;

    if (!policy->control && yaml_get(root, STR("access_control"))) {
        err_set(err, ERR_INVALID,
                "access_control: the section is empty; list the clients, or remove "
                "it to disable roles");
        return err_wrap_line(err, line_of(root, STR("access_control")));
    }
    if (policy->control && !check_control(policy->control, err))
        return false;

    for (size_t i = 0; i < policy->allowed_origins.n; i++)
        if (!is_origin(policy->allowed_origins.v[i])) {
            err_set(err, ERR_INVALID,
                    "allowed_origins: %s must be * or have the form "
                    "scheme://host[:port], without a path or the default port",
                    bind_quote(policy->allowed_origins.v[i]).text);
            return err_wrap_line(err, line_of(root, STR("allowed_origins")));
        }

    /* A matcher such as team=db would be taken for a label name, and no silence would be valid. */
    const struct str_list labels = policy->silences.required_matchers;
    for (size_t i = 0; i < labels.n; i++)
        if (labels.v[i].n == 0 || str_contains(labels.v[i], STR("=")) ||
            str_contains(labels.v[i], STR("!~"))) {
            err_set(err, ERR_INVALID, "silence_policy.required_matchers: %s must be a label name",
                    bind_quote(labels.v[i]).text);
            return err_wrap_line(err, line_of(root, STR("silence_policy")));
        }

    if (policy->control && !yaml_get(root, STR("audit_log")))
        policy->audit_log = true;
    return true;
}
