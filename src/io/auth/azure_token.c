/* Selects the credential source for Entra and builds its token request. */
#include "io/auth/azure_token.h"

#include "base/base64.h"
#include "base/crypto/hash.h"
#include "base/crypto/rsa.h"
#include "base/json/writer.h"
#include "base/url/url.h"
#include "io/auth/oauth.h"

#define ASSERTION_TYPE "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
#define ASSERTION_S    600

struct cloud {
    struct str name, login, audience;
};
static const struct cloud clouds[] = {
    { STR_INIT("AzurePublic"), STR_INIT("https://login.microsoftonline.com/"),
      STR_INIT("https://monitor.azure.com/") },
    { STR_INIT("AzureChina"), STR_INIT("https://login.chinacloudapi.cn/"),
      STR_INIT("https://monitor.azure.cn/") },
    { STR_INIT("AzureGovernment"), STR_INIT("https://login.microsoftonline.us/"),
      STR_INIT("https://monitor.azure.us/") },
};

static struct str scope_of(struct arena *a, const struct azuread_config *c,
                           const struct cloud *cloud)
{
    return c->scope.n ? c->scope : arena_printf(a, "%.*s/.default", STR_ARG(cloud->audience));
}

/* Builds the request for a managed identity. The service expects a resource, which is the scope
 * without its suffix. */
static void request_managed_identity(const struct auth_env *w, struct str client_id,
                                     struct str scope, struct auth_request *q)
{
    struct buf query = { 0 };
    struct str ending = STR("/.default");
    http_form_add(&query, "api-version", STR("2018-02-01"));
    if (client_id.n)
        http_form_add(&query, "client_id", client_id);
    http_form_add(&query, "resource",
                  str_ends(scope, ending) ? str_sub(scope, 0, scope.n - ending.n) : scope);
    *q = auth_get(NULL, arena_printf(w->arena,
                                     "http://169.254.169.254/metadata/identity/oauth2/token?%.*s",
                                     STR_ARG(buf_view(&query))));
    auth_add_header(q, STR("Metadata"), STR("true"));
    buf_deinit(&query);
}

struct login {
    struct str tenant, client;
    struct str secret, assertion; /* One of these is set. */
    const struct http_client_config *http;
};

static struct str login_url(const struct auth_env *w, const struct cloud *cloud, struct str tenant)
{
    struct str host = w->environment(w->arg, "AZURE_AUTHORITY_HOST");
    host = host.n ? host : cloud->login;
    return arena_printf(w->arena, "%.*s%s%.*s/oauth2/v2.0/token", STR_ARG(host),
                        str_ends(host, STR("/")) ? "" : "/", STR_ARG(tenant));
}

static void request_login(const struct auth_env *w, const struct cloud *cloud, struct str scope,
                          const struct login *l, struct auth_request *q)
{
    struct buf form = { 0 };
    http_form_add(&form, "client_id", l->client);
    http_form_add(&form, "grant_type", STR("client_credentials"));
    http_form_add(&form, "scope", scope);
    if (l->secret.n) {
        http_form_add(&form, "client_secret", l->secret);
    } else {
        http_form_add(&form, "client_assertion_type", STR(ASSERTION_TYPE));
        http_form_add(&form, "client_assertion", l->assertion);
    }
    *q = auth_post_form(l->http, login_url(w, cloud, l->tenant), arena_str_take(w->arena, &form));
    q->secret = arena_str(w->arena, l->secret);
}

/* Finds the base64 text of the first certificate in pem. */
static bool first_certificate(struct str pem, struct str *text)
{
    struct str begin = STR("-----BEGIN CERTIFICATE-----"), end = STR("-----END CERTIFICATE-----");
    size_t at = str_find(pem, begin);
    if (at == STR_NPOS)
        return false;
    *text = str_from(pem, at + begin.n);
    at = str_find(*text, end);
    *text = str_sub(*text, 0, at);
    return at != STR_NPOS;
}

static void write_jwt_header(struct buf *json, struct str certificate, struct str der,
                             bool with_chain)
{
    struct json_writer jw;
    struct buf print = { 0 }, plain = { 0 };
    uint8_t sha1[SHA1_BYTES];
    hash_sha1(der, sha1);
    base64_encode(str_of((const char *)sha1, sizeof sha1), BASE64_URL, &print);
    json_writer_init(&jw, json);
    jw_object(&jw);
    jw_kv(&jw, STR("alg"), STR("RS256"));
    jw_kv(&jw, STR("typ"), STR("JWT"));
    jw_kv(&jw, STR("x5t"), buf_view(&print));

    if (with_chain) {
        for (size_t i = 0; i < certificate.n; i++)
            if (!ascii_is_space(certificate.p[i]))
                buf_byte(&plain, certificate.p[i]);
        jw_key_array(&jw, STR("x5c"));
        jw_str(&jw, buf_view(&plain));
        jw_array_end(&jw);
    }

    jw_object_end(&jw);
    buf_deinit(&print);
    buf_deinit(&plain);
}

static void write_claims(struct buf *json, const struct auth_env *w, struct str client,
                         struct str url)
{
    struct json_writer jw;
    json_writer_init(&jw, json);
    jw_object(&jw);
    jw_kv(&jw, STR("aud"), url);
    jw_kv(&jw, STR("iss"), client);
    jw_kv(&jw, STR("sub"), client);
    jw_kv(&jw, STR("jti"), w->id);
    jw_kv_i64(&jw, STR("nbf"), w->now.s);
    jw_kv_i64(&jw, STR("exp"), w->now.s + ASSERTION_S);
    jw_object_end(&jw);
}

/* Builds a JWT signed with the key of a certificate that is registered in Entra. */
static bool sign_assertion(const struct auth_env *w, const struct azuread_identity *i,
                           struct str url, struct str *assertion, struct err *err)
{
    struct str pem, key, certificate;
    if (!w->read_file(w->arg, i->certificate_path, &pem, err))
        return err_wrap(err, "failed to read certificate file");

    key = pem;
    if (i->certificate_key_path.n && !w->read_file(w->arg, i->certificate_key_path, &key, err))
        return err_wrap(err, "failed to read private key file");

    struct buf der = { 0 }, head = { 0 }, claims = { 0 };
    if (!first_certificate(pem, &certificate) || !base64_decode(certificate, BASE64_STD, &der)) {
        buf_deinit(&der);
        return err_set(err, ERR_INVALID, "failed to parse certificate data: no certificate in PEM");
    }

    struct arena *a = w->arena;
    write_jwt_header(&head, certificate, arena_str_take(a, &der), i->send_certificate_chain);
    write_claims(&claims, w, i->client_id, url);
    return oauth_jwt(a, arena_str_take(a, &head), arena_str_take(a, &claims), key, RSA_SHA256,
                     assertion, err);
}

/* Follows the order of Microsoft's libraries: environment variables, a projected token, then the
 * managed identity. */
static bool request_default_chain(const struct auth_env *w, const struct azuread_identity *i,
                                  const struct cloud *cloud, struct str scope,
                                  const struct http_client_config *http, struct auth_request *q,
                                  struct err *err)
{
    struct login l = { .http = http,
                       .tenant = i->tenant_id,
                       .client = w->environment(w->arg, "AZURE_CLIENT_ID"),
                       .secret = w->environment(w->arg, "AZURE_CLIENT_SECRET") };
    struct str file = w->environment(w->arg, "AZURE_FEDERATED_TOKEN_FILE");
    l.tenant = l.tenant.n ? l.tenant : w->environment(w->arg, "AZURE_TENANT_ID");

    if (!l.tenant.n || !l.client.n || !(l.secret.n || file.n)) {
        request_managed_identity(w, l.client, scope, q);
        return true;
    }

    if (!l.secret.n && !w->read_file(w->arg, file, &l.assertion, err))
        return false;
    request_login(w, cloud, scope, &l, q);
    return true;
}

bool azure_token_request(const struct auth_env *w, const struct azuread_config *c,
                         const struct http_client_config *http, struct auth_request *q,
                         struct err *err)
{
    const struct cloud *cloud = &clouds[0];
    const struct azuread_identity *i;
    for (size_t k = 0; k < ARRAY_LEN(clouds); k++)
        if (str_eq(c->cloud, clouds[k].name))
            cloud = &clouds[k];
    struct str scope = scope_of(w->arena, c, cloud);

    if ((i = c->managed_identity)) {
        request_managed_identity(w, i->client_id, scope, q);
        return true;
    }

    if ((i = c->sdk))
        return request_default_chain(w, i, cloud, scope, http, q, err);
    i = c->oauth ? c->oauth : c->workload_identity ? c->workload_identity : c->certificate;
    struct login l = { .http = http,
                       .tenant = i->tenant_id,
                       .client = i->client_id,
                       .secret = c->oauth ? i->client_secret : STR_EMPTY };

    bool ok =
        c->oauth || (c->workload_identity
                         ? w->read_file(w->arg, i->token_file_path, &l.assertion, err)
                         : sign_assertion(w, i, login_url(w, cloud, l.tenant), &l.assertion, err));
    if (ok)
        request_login(w, cloud, scope, &l, q);
    return ok;
}
