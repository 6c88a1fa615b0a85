/* Maps credentials to roles, and decides whether a request is permitted. The lists of a policy are
 * searched linearly, because the size of the web configuration file bounds them. */
#include "io/http/access.h"

#include "base/crypto/aead.h"
#include "io/http/router.h"

struct str access_role_name(enum access_role role)
{
    switch (role) {
    case ACCESS_READ:
        return STR("read");
    case ACCESS_SEND:
        return STR("send");
    case ACCESS_SILENCE:
        return STR("silence");
    case ACCESS_ADMIN:
        return STR("admin");
    case ACCESS_PROBE:
        return STR("probe");
    case ACCESS_RELOAD:
        return STR("reload");
    case ACCESS_LINK:
        return STR("link");
    }
    return STR_EMPTY;
}

unsigned access_role_parse(struct str name)
{
    for (unsigned role = ACCESS_READ; role <= ACCESS_ADMIN; role <<= 1)
        if (str_eq(access_role_name((enum access_role)role), name))
            return role;
    return 0;
}

struct str access_method_name(enum access_method method)
{
    static const struct str names[] = {
        [ACCESS_BY_NOTHING] = STR_INIT("none"), [ACCESS_BY_PASSWORD] = STR_INIT("password"),
        [ACCESS_BY_TOKEN] = STR_INIT("token"),  [ACCESS_BY_CERTIFICATE] = STR_INIT("certificate"),
        [ACCESS_BY_PROXY] = STR_INIT("proxy"),  [ACCESS_BY_LINK] = STR_INIT("link"),
    };
    return names[method];
}

/* ---- Copying ---- */

static struct access_grant *copy_grants(struct arena *arena, const struct access_grant *grants,
                                        size_t count)
{
    struct access_grant *copy = arena_alloc_array(arena, count, sizeof *copy);
    for (size_t i = 0; i < count; i++) {
        copy[i] = grants[i];
        copy[i].name = arena_str(arena, grants[i].name);
        copy[i].scope = str_map_copy(arena, grants[i].scope);
    }
    return copy;
}

static struct access_proxy *copy_proxy(struct arena *arena, const struct access_proxy *proxy)
{
    struct access_proxy *copy = ARENA_NEW(arena, struct access_proxy);
    *copy = *proxy;
    copy->trust.header = arena_str(arena, proxy->trust.header);
    copy->groups_header = arena_str(arena, proxy->groups_header);
    copy->users = copy_grants(arena, proxy->users, proxy->users_count);
    copy->groups = copy_grants(arena, proxy->groups, proxy->groups_count);
    return copy;
}

static struct access_control *copy_control(struct arena *arena,
                                           const struct access_control *control)
{
    struct access_control *copy = ARENA_NEW(arena, struct access_control);
    *copy = *control;
    copy->users = copy_grants(arena, control->users, control->users_count);
    copy->tokens = copy_grants(arena, control->tokens, control->tokens_count);
    copy->certificates = copy_grants(arena, control->certificates, control->certificates_count);
    copy->proxy = control->proxy ? copy_proxy(arena, control->proxy) : NULL;
    copy->grpc.certificate_names = arena_str_list(arena, control->grpc.certificate_names);
    return copy;
}

struct access_policy access_policy_copy(struct arena *arena, const struct access_policy *policy)
{
    struct access_policy copy = *policy;
    copy.control = policy->control ? copy_control(arena, policy->control) : NULL;
    copy.silences.required_matchers = arena_str_list(arena, policy->silences.required_matchers);
    copy.allowed_origins = arena_str_list(arena, policy->allowed_origins);
    return copy;
}

/* ---- Authentication ---- */

/* Builds an identity, and adds the roles that the configured ones imply. */
static struct access_identity identity_of(const struct access_policy *policy,
                                          enum access_method method, struct str name,
                                          unsigned roles)
{
    if (roles & ACCESS_ADMIN)
        roles |= ACCESS_ALL_ROLES;
    if (roles || policy->unauthenticated_probes)
        roles |= ACCESS_PROBE;
    return (struct access_identity){ .method = method, .name = name, .roles = roles };
}

static struct access_identity identity_of_grant(const struct access_policy *policy,
                                                enum access_method method,
                                                const struct access_grant *grant)
{
    struct access_identity identity = identity_of(policy, method, grant->name, grant->roles);
    identity.grant = grant;
    return identity;
}

static const struct access_grant *find_grant(const struct access_grant *grants, size_t count,
                                             struct str name)
{
    for (size_t i = 0; i < count; i++)
        if (str_eq(grants[i].name, name))
            return &grants[i];
    return NULL;
}

static unsigned roles_of(const struct access_grant *grants, size_t count, struct str name)
{
    const struct access_grant *grant = find_grant(grants, count, name);
    return grant ? grant->roles : 0;
}

/* A reverse proxy on the same host also connects from a loopback address, but for remote
 * clients. */
static bool is_local_request(const struct http_request *req)
{
    struct ip address;
    return proxy_auth_peer_address(req, &address) && ip_is_loopback(&address) &&
           !http_request_has_header(req, STR("Forwarded")) &&
           !http_request_has_header(req, STR("X-Forwarded-For"));
}

struct access_identity access_identify_anonymous(const struct access_policy *policy,
                                                 const struct http_request *req)
{
    struct access_identity identity = identity_of(policy, ACCESS_BY_NOTHING, STR_EMPTY, 0);
    if (policy->unauthenticated_local_reload && is_local_request(req))
        identity.roles |= ACCESS_RELOAD;
    return identity;
}

struct access_identity access_identify_user(const struct access_policy *policy, struct str name)
{
    const struct access_control *control = policy->control;
    if (!control)
        return identity_of(policy, ACCESS_BY_PASSWORD, name, ACCESS_ALL_ROLES);

    const struct access_grant *grant = find_grant(control->users, control->users_count, name);
    return grant ? identity_of_grant(policy, ACCESS_BY_PASSWORD, grant)
                 : identity_of(policy, ACCESS_BY_PASSWORD, name, 0);
}

static enum access_result identify_proxy_user(const struct access_policy *policy,
                                              const struct http_request *req,
                                              struct access_identity *identity)
{
    const struct access_proxy *proxy = policy->control->proxy;
    const struct str user = proxy_auth_user(&proxy->trust, req);
    if (user.n == 0)
        return ACCESS_WRONG_CREDENTIALS;

    unsigned roles = proxy->default_roles | roles_of(proxy->users, proxy->users_count, user);
    const struct str groups = proxy_auth_single_header(req, proxy->groups_header);
    struct str rest = groups, group;
    while (str_split(&rest, ',', &group))
        roles |= roles_of(proxy->groups, proxy->groups_count, str_trim(group));

    *identity = identity_of(policy, ACCESS_BY_PROXY, user, roles);
    identity->grant = find_grant(proxy->users, proxy->users_count, user);
    identity->groups = groups;
    return ACCESS_IDENTIFIED;
}

/* Identifies the token in the value of an Authorization header. A token is long and random, so a
 * fast hash without a salt protects it well enough. */
static enum access_result identify_token(const struct access_policy *policy, struct str header,
                                         struct access_identity *identity)
{
    const struct str scheme = STR("Bearer ");
    if (!str_eq_nocase(str_sub(header, 0, scheme.n), scheme))
        return ACCESS_CHECK_PASSWORD;

    const struct str token = str_trim(str_from(header, scheme.n));
    uint8_t digest[SHA256_BYTES];
    hash_sha256(token, digest);

    for (size_t i = 0; token.n && i < policy->control->tokens_count; i++) {
        const struct access_grant *grant = &policy->control->tokens[i];
        if (crypto_equal(str_of((const char *)digest, SHA256_BYTES),
                         str_of((const char *)grant->token.digest, SHA256_BYTES))) {
            *identity = identity_of_grant(policy, ACCESS_BY_TOKEN, grant);
            return ACCESS_IDENTIFIED;
        }
    }
    return ACCESS_WRONG_CREDENTIALS;
}

/* A certificate can have several names. The first entry of the configuration that matches decides.
 */
static enum access_result identify_certificate(const struct access_policy *policy,
                                               struct str_list names,
                                               struct access_identity *identity)
{
    for (size_t i = 0; i < policy->control->certificates_count; i++) {
        const struct access_grant *grant = &policy->control->certificates[i];
        if (str_list_has(&names, grant->name)) {
            *identity = identity_of_grant(policy, ACCESS_BY_CERTIFICATE, grant);
            return ACCESS_IDENTIFIED;
        }
    }
    return ACCESS_NO_CREDENTIALS;
}

enum access_result access_identify(const struct access_policy *policy,
                                   const struct http_request *req,
                                   struct str_list certificate_names,
                                   struct access_identity *identity)
{
    /* The proxy comes first, because it may pass on an Authorization header that was meant for
     * itself, and may connect with a certificate of its own. */
    const struct access_proxy *proxy = policy->control->proxy;
    if (proxy && proxy_auth_trusts(&proxy->trust, req) &&
        http_request_has_header(req, proxy->trust.header))
        return identify_proxy_user(policy, req, identity);

    if (!http_request_has_header(req, STR("Authorization")))
        return identify_certificate(policy, certificate_names, identity);

    return identify_token(policy, http_request_header(req, STR("Authorization")), identity);
}

static bool is_listed_grpc_client(const struct access_grpc *grpc,
                                  const struct access_grpc_client *client)
{
    for (size_t i = 0; i < client->certificate_names.n; i++)
        if (str_list_has(&grpc->certificate_names, client->certificate_names.v[i]))
            return true;
    return proxy_networks_contain(&grpc->networks, &client->address);
}

bool access_identify_grpc(const struct access_policy *policy,
                          const struct access_grpc_client *client, struct access_identity *identity)
{
    *identity = (struct access_identity){ 0 };
    if (client->authorization.n)
        return identify_token(policy, client->authorization, identity) == ACCESS_IDENTIFIED;

    const bool is_listed = is_listed_grpc_client(&policy->control->grpc, client);
    *identity = identity_of(policy, ACCESS_BY_NOTHING, STR_EMPTY, is_listed ? ACCESS_READ : 0);
    return is_listed;
}

struct str access_challenge(const struct access_policy *policy)
{
    /* A browser asks for a password when it sees "Basic", which is useless without users. */
    return policy->control && policy->control->users_count == 0 ? STR("Bearer") : STR("Basic");
}

/* ---- Authorization ---- */

bool access_has_roles(const struct access *access)
{
    return access->policy && access->policy->control;
}

bool access_permits(const struct access *access, unsigned roles)
{
    if (!access->policy)
        return roles != 0;
    return (access->identity.roles & roles) != 0;
}

static bool lists_group(struct str groups, struct str name)
{
    for (struct str group; str_split(&groups, ',', &group);)
        if (str_eq(str_trim(group), name))
            return true;
    return false;
}

static bool grants_silences(const struct access_grant *grant)
{
    return grant && (grant->roles & (ACCESS_SILENCE | ACCESS_ADMIN)) != 0;
}

struct access_scopes access_scopes_of(const struct access *access, struct arena *arena)
{
    /* The proxy's default_roles need no check, because they cannot exceed `read` beside a scope. */
    const struct access_identity *identity = &access->identity;
    const struct access_proxy *proxy =
        identity->method == ACCESS_BY_PROXY ? access->policy->control->proxy : NULL;
    const size_t groups_count = proxy ? proxy->groups_count : 0;

    struct access_scopes scopes = { .v = arena_alloc_array(arena, groups_count + 1,
                                                           sizeof *scopes.v) };
    if (grants_silences(identity->grant))
        scopes.v[scopes.n++] = identity->grant->scope;
    for (size_t i = 0; i < groups_count; i++)
        if (grants_silences(&proxy->groups[i]) &&
            lists_group(identity->groups, proxy->groups[i].name))
            scopes.v[scopes.n++] = proxy->groups[i].scope;

    for (size_t i = 0; i < scopes.n; i++)
        if (scopes.v[i].n == 0)
            return (struct access_scopes){ 0 };
    return scopes;
}

void access_respond_denied(const struct access *access, unsigned roles, struct http_response *res)
{
    if (access->policy && access->identity.method == ACCESS_BY_NOTHING) {
        http_response_header(res, STR("WWW-Authenticate"), access_challenge(access->policy));
        http_respond_error(res, 401, STR("Unauthorized"));
        return;
    }

    struct buf text = { 0 };
    /* The name is empty unless exactly one configurable role would permit the request. */
    const struct str role = access_role_name((enum access_role)(roles & ACCESS_ALL_ROLES));
    if (role.n)
        buf_printf(&text, "Forbidden: this request requires the %.*s role.", STR_ARG(role));
    else
        buf_c(&text, "Forbidden: the client has no role that permits this request.");
    http_respond_error(res, 403, buf_view(&text));
    buf_deinit(&text);
}

static bool origin_is_allowed(const struct access_policy *policy, struct str origin)
{
    for (size_t i = 0; policy && i < policy->allowed_origins.n; i++) {
        const struct str allowed = policy->allowed_origins.v[i];
        if (str_eq(allowed, STR("*")) || str_eq_nocase(allowed, origin))
            return true;
    }
    return false;
}

/* Returns the first element of a comma-separated header, which the outermost proxy has written. */
static struct str first_element(const struct http_request *req, struct str name)
{
    const struct str list = http_request_header(req, name);
    return str_trim(str_sub(list, 0, str_find_byte(list, ',')));
}

/* Returns whether the browser addressed the request to this host and port. A page of another origin
 * cannot forge the headers of a proxy, because CORS allows them only where the origin may write
 * anyway. */
static bool is_addressed_to(const struct http_request *req, struct str authority)
{
    const struct str host = http_request_header(req, STR("Host"));
    const struct str forwarded_host = first_element(req, STR("X-Forwarded-Host"));
    if (str_eq_nocase(authority, host) || str_eq_nocase(authority, forwarded_host))
        return true;

    const size_t colon = str_rfind_byte(authority, ':');
    const struct str port = first_element(req, STR("X-Forwarded-Port"));
    if (colon != STR_NPOS && str_eq(str_from(authority, colon + 1), port) &&
        str_eq_nocase(str_sub(authority, 0, colon), forwarded_host.n ? forwarded_host : host))
        return true;

    struct str pairs = first_element(req, STR("Forwarded")), pair, name; /* RFC 7239 */
    while (str_split(&pairs, ';', &pair))
        if (str_split(&pair, '=', &name) && str_eq_nocase(str_trim(name), STR("host")))
            return str_eq_nocase(authority, str_trim_set(pair, STR("\" ")));
    return false;
}

/* Returns whether a script has set X-Requested-With. A page of another origin can do that only
 * after a CORS preflight, which succeeds only where the origin may write anyway. The value matters,
 * because Android's WebView adds this header to every request, with the name of the app. */
static bool has_script_header(const struct http_request *req)
{
    const struct str value = http_request_header(req, STR("X-Requested-With"));
    return str_eq(value, STR("fetch")) || str_eq(value, STR("XMLHttpRequest"));
}

/* Browsers send Sec-Fetch-Site only to HTTPS and loopback addresses. Elsewhere, Origin is compared
 * with the host. A request with neither header does not come from a browser. Sources: "Fetch
 * Metadata Request Headers" (W3C) and RFC 6454. */
bool access_is_cross_site(const struct access *access, const struct http_request *req,
                          struct str own_origin)
{
    const struct str site = http_request_header(req, STR("Sec-Fetch-Site"));
    const struct str origin = http_request_header(req, STR("Origin"));
    if (origin_is_allowed(access->policy, origin) ||
        (origin.n && str_eq_nocase(origin, own_origin)))
        return false;
    if (site.n)
        return !str_eq(site, STR("same-origin")) && !str_eq(site, STR("none"));
    if (origin.n == 0 || has_script_header(req))
        return false;

    const size_t separator = str_find(origin, STR("://"));
    if (separator == STR_NPOS)
        return true;
    const struct str authority = str_from(origin, separator + strlen("://"));
    return authority.n == 0 || !is_addressed_to(req, authority);
}
