/* OAuth 2.0: client credentials (RFC 6749 4.4) and JWT bearer (RFC 7523 2.1). */
#include "io/auth/oauth.h"

#include "base/base64.h"
#include "base/crypto/hash.h"
#include "base/crypto/rsa.h"
#include "base/json/writer.h"
#include "base/num.h"
#include "base/url/url.h"
#include "base/utf8.h"
#include "base/yaml/to_json.h"
#include "io/auth/auth.h"
#include "io/http/header.h"
#include "io/http/message.h"

#include <jansson.h>

/* The same lifetime as upstream. Token endpoints reject long-lived assertions. */
static const int64_t ASSERTION_LIFE_S = 600;

bool oauth_is_jwt(const struct http_oauth2_config *c)
{
    return str_eq(c->grant_type, STR(HTTP_OAUTH2_GRANT_JWT));
}

/* ---- Forms ---- */

struct form {
    struct arena *arena;
    struct str_pair *v;
    size_t n;
};

/* Sets a parameter and replaces any earlier value, which lets endpoint_params override the grant
 * type. */
static void form_set(struct form *f, struct str key, struct str value)
{
    size_t at = 0;
    while (at < f->n && !str_eq(f->v[at].key, key))
        at++;
    f->v[at] = (struct str_pair){ key, value };
    f->n += at == f->n;
}

/* Encodes the form sorted by key, like Go's url.Values.Encode. */
static struct str form_encode(struct form *f)
{
    struct buf b = { 0 };
    str_map_sort(f->v, f->n);
    for (size_t i = 0; i < f->n; i++) {
        buf_c(&b, i ? "&" : "");
        http_query_escape(&b, f->v[i].key);
        buf_byte(&b, '=');
        http_query_escape(&b, f->v[i].value);
    }
    return arena_str_take(f->arena, &b);
}

static struct str joined_scopes(struct arena *a, const struct http_oauth2_config *c)
{
    struct buf b = { 0 };
    for (size_t i = 0; i < c->scopes.n; i++) {
        buf_c(&b, i ? " " : "");
        buf_str(&b, c->scopes.v[i]);
    }
    return arena_str_take(a, &b);
}

/* Returns the parameters common to both grants, with room for two more. */
static struct form form_of(struct arena *a, const struct http_oauth2_config *c, struct str grant,
                           struct str assertion)
{
    struct form f = { .arena = a,
                      .v = arena_alloc_array(a, c->endpoint_params.n + 5, sizeof *f.v) };
    form_set(&f, STR("grant_type"), grant);
    if (assertion.n)
        form_set(&f, STR("assertion"), assertion);
    if (c->scopes.n)
        form_set(&f, STR("scope"), joined_scopes(a, c));
    for (size_t i = 0; i < c->endpoint_params.n; i++)
        form_set(&f, c->endpoint_params.v[i].key, c->endpoint_params.v[i].value);
    return f;
}

struct str oauth_client_form(struct arena *a, const struct http_oauth2_config *c, struct str secret,
                             bool in_params)
{
    struct form f = form_of(a, c, STR("client_credentials"), STR_EMPTY);
    if (in_params) {
        form_set(&f, STR("client_id"), c->client_id);
        if (secret.n)
            form_set(&f, STR("client_secret"), secret);
    }
    return form_encode(&f);
}

struct str oauth_authorization(struct arena *a, const struct http_oauth2_config *c,
                               struct str secret)
{
    struct buf id = { 0 }, pass = { 0 }, b = { 0 };
    http_query_escape(&id, c->client_id);
    http_query_escape(&pass, secret);
    http_basic_write(&b, buf_view(&id), buf_view(&pass));
    buf_deinit(&id);
    buf_deinit(&pass);
    return arena_str_take(a, &b);
}

/* ---- Assertions ---- */

static bool has_claim(const struct http_oauth2_config *c, struct str name)
{
    return c->claims && c->claims->kind == YAML_MAPPING && yaml_get(c->claims, name) != NULL;
}

static void claim_str(struct json_writer *w, const struct http_oauth2_config *c, struct str name,
                      struct str value)
{
    if (value.n && !has_claim(c, name))
        jw_kv(w, name, value);
}

static void claim_time(struct json_writer *w, const struct http_oauth2_config *c, struct str name,
                       int64_t unix_s)
{
    if (has_claim(c, name))
        return;
    jw_kv_i64(w, name, unix_s);
}

/* Writes the claims. A configured claim replaces a default claim of the same name. */
static void write_claims(struct buf *b, struct arena *a, const struct http_oauth2_config *c,
                         struct wire_time now, struct str id)
{
    struct json_writer w;
    json_writer_init(&w, b);
    jw_object(&w);
    claim_str(&w, c, STR("iss"), c->iss.n ? c->iss : c->client_id);
    claim_str(&w, c, STR("sub"), c->client_id);
    claim_str(&w, c, STR("aud"), c->audience.n ? c->audience : c->token_url);
    claim_str(&w, c, STR("jti"), id);
    claim_str(&w, c, STR("scope"), joined_scopes(a, c));
    claim_time(&w, c, STR("iat"), now.s);
    claim_time(&w, c, STR("exp"), now.s + ASSERTION_LIFE_S);

    if (c->claims && c->claims->kind == YAML_MAPPING) {
        for (size_t i = 0; i < c->claims->n; i++) {
            jw_key(&w, c->claims->pairs[i].key->text);
            yaml_write_json(&w, c->claims->pairs[i].value);
        }
    }

    jw_object_end(&w);
}

static const struct {
    struct str name;
    enum rsa_hash hash;
} algorithms[] = {
    { STR_INIT("RS256"), RSA_SHA256 },
    { STR_INIT("RS384"), RSA_SHA384 },
    { STR_INIT("RS512"), RSA_SHA512 },
};

bool oauth_jwt(struct arena *a, struct str header, struct str claims, struct str key_pem,
               enum rsa_hash hash, struct str *jwt, struct err *err)
{
    struct buf b = { 0 }, signature = { 0 };
    base64_encode(header, BASE64_URL_RAW, &b);
    buf_byte(&b, '.');
    base64_encode(claims, BASE64_URL_RAW, &b);
    bool ok = rsa_sign(key_pem, hash, buf_view(&b), &signature, err);
    buf_byte(&b, '.');
    base64_encode(arena_str_take(a, &signature), BASE64_URL_RAW, &b);
    *jwt = arena_str_take(a, &b);
    return ok;
}

bool oauth_jwt_form(struct arena *a, const struct http_oauth2_config *c, struct str key_pem,
                    struct wire_time now, struct str id, struct str *form, struct err *err)
{
    size_t alg = 0;
    for (size_t i = 0; i < ARRAY_LEN(algorithms); i++)
        if (str_eq(algorithms[i].name, c->signature_algorithm))
            alg = i;
    struct buf header = { 0 }, claims = { 0 };
    struct json_writer w;
    json_writer_init(&w, &header);
    jw_object(&w);
    jw_kv(&w, STR("alg"), algorithms[alg].name);
    if (c->client_certificate_key_id.n)
        jw_kv(&w, STR("kid"), c->client_certificate_key_id);
    jw_kv(&w, STR("typ"), STR("JWT"));
    jw_object_end(&w);
    write_claims(&claims, a, c, now, id);
    struct str jwt;
    if (!oauth_jwt(a, arena_str_take(a, &header), arena_str_take(a, &claims), key_pem,
                   algorithms[alg].hash, &jwt, err))
        return false;

    struct form f = form_of(a, c, STR(HTTP_OAUTH2_GRANT_JWT), jwt);
    *form = form_encode(&f);
    return true;
}

/* ---- Responses ---- */

struct token_response {
    struct str access_token, token_type, error, description, uri;
    double expires_in_s;
};

static void response_set(struct token_response *out, struct str key, struct str value)
{
    double v;
    if (str_eq(key, STR("access_token")))
        out->access_token = value;
    else if (str_eq(key, STR("token_type")))
        out->token_type = value;
    else if (str_eq(key, STR("error")))
        out->error = value;
    else if (str_eq(key, STR("error_description")))
        out->description = value;
    else if (str_eq(key, STR("error_uri")))
        out->uri = value;
    else if (str_eq(key, STR("expires_in")) && num_parse_f64(value, &v, NULL))
        out->expires_in_s = v;
}

static bool read_json(struct arena *a, struct str body, struct token_response *out, struct err *err)
{
    json_t *document = auth_json_parse(body, err), *value;
    const char *key;
    if (!document)
        return false;

    /* Some servers send the lifetime as a string, which response_set() handles. */
    json_object_foreach (document, key, value)
        if (json_is_string(value))
            response_set(out, str_c(key), auth_json_text(a, document, key));
    value = json_object_get(document, "expires_in");
    if (json_is_number(value))
        out->expires_in_s = json_number_value(value);

    json_decref(document);
    return true;
}

static void read_form(struct arena *a, struct str body, struct token_response *out)
{
    struct http_params ps;
    http_params_parse(a, body, &ps);
    for (size_t i = 0; i < ps.n; i++)
        response_set(out, ps.v[i].name, ps.v[i].value);
}

static bool fail_with(const struct token_response *response, int status, struct str body,
                      struct err *err)
{
    struct buf b = { 0 };
    if (response->error.n) {
        buf_c(&b, "oauth2: ");
        go_quote(&b, response->error);
        if (response->description.n) {
            buf_byte(&b, ' ');
            go_quote(&b, response->description);
        }
        if (response->uri.n) {
            buf_byte(&b, ' ');
            go_quote(&b, response->uri);
        }
    } else {
        buf_printf(&b, "oauth2: cannot fetch token: %d %.*s\nResponse: %.*s", status,
                   STR_ARG(http_status_text(status)), STR_ARG(str_sub(body, 0, 512)));
    }

    err_set(err, ERR_IO, "%.*s", STR_ARG(buf_view(&b)));
    buf_deinit(&b);
    return false;
}

static struct str type_name(struct str type)
{
    static const struct str types[] = { STR_INIT("Bearer"), STR_INIT("MAC"), STR_INIT("Basic") };
    for (size_t i = 0; i < ARRAY_LEN(types); i++)
        if (str_eq_nocase(type, types[i]))
            return types[i];
    return type.n ? type : STR("Bearer");
}

bool oauth_parse(struct arena *a, int status, struct str content_type, struct str body,
                 struct oauth_token *token, struct err *err)
{
    struct token_response response = { 0 };
    struct http_media_type media;
    struct err why;

    bool ok = status >= 200 && status <= 299, read = true;
    if (!http_media_type_parse(a, content_type, &media, &why))
        media.type = STR_EMPTY;
    if (str_eq(media.type, STR("application/x-www-form-urlencoded")) ||
        str_eq(media.type, STR("text/plain")))
        read_form(a, body, &response);
    else
        read = read_json(a, body, &response, &why);
    if (!ok || (read && response.error.n))
        return fail_with(&response, status, body, err);
    if (!read)
        return err_set(err, ERR_IO, "oauth2: cannot parse json: %s", why.text);
    if (response.access_token.n == 0)
        return err_set(err, ERR_IO, "oauth2: server response missing access_token");
    if (!http_header_value_valid(response.access_token) ||
        !http_header_value_valid(response.token_type))
        return err_set(err, ERR_IO, "oauth2: server response has control characters in its token");

    token->authorization = arena_printf(a, "%.*s %.*s", STR_ARG(type_name(response.token_type)),
                                        STR_ARG(response.access_token));
    token->lifetime_ms = INT64_MAX;
    if (response.expires_in_s > 0 && response.expires_in_s < 1e12)
        token->lifetime_ms = (int64_t)(response.expires_in_s * 1000);
    return true;
}

bool oauth_parse_json(struct arena *a, const struct auth_response *r, struct oauth_token *token,
                      struct err *err)
{
    return r->arrived ? oauth_parse(a, r->status, STR("application/json"), r->body, token, err)
                      : err_copy(err, &r->err);
}

static void add_text(struct buf *b, struct str s)
{
    buf_printf(b, "%zu:", s.n);
    buf_str(b, s);
}

struct str oauth_cache_key(struct arena *a, const struct http_oauth2_config *c, struct str secret)
{
    struct buf b = { 0 }, hex = { 0 };
    const struct str parts[] = { c->client_id,
                                 secret,
                                 c->client_certificate_key_id,
                                 c->grant_type,
                                 c->signature_algorithm,
                                 c->iss,
                                 c->audience,
                                 c->token_url };

    for (size_t i = 0; i < ARRAY_LEN(parts); i++)
        add_text(&b, parts[i]);
    for (size_t i = 0; i < c->scopes.n; i++)
        add_text(&b, c->scopes.v[i]);
    buf_byte(&b, ';');

    for (size_t i = 0; i < c->endpoint_params.n; i++) {
        add_text(&b, c->endpoint_params.v[i].key);
        add_text(&b, c->endpoint_params.v[i].value);
    }

    if (c->claims) {
        struct json_writer w;
        json_writer_init(&w, &b);
        yaml_write_json(&w, c->claims);
    }

    hash_sha256_hex(buf_view(&b), &hex);
    explicit_bzero(b.p, b.n);
    buf_deinit(&b);
    return arena_str_take(a, &hex);
}
