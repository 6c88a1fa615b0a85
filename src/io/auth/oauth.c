/* OAuth 2.0: client credentials (RFC 6749 4.4) and JWT bearer (RFC 7523 2.1). */
#include "io/auth/oauth.h"

#include "base/base64.h"
#include "base/crypto/hash.h"
#include "base/crypto/rsa.h"
#include "base/json/pick.h"
#include "base/json/writer.h"
#include "base/num.h"
#include "base/url/url.h"
#include "base/utf8.h"
#include "base/yaml/to_json.h"
#include "io/auth/auth.h"
#include "io/http/header.h"
#include "io/http/message.h"

/* The same lifetime as upstream. Token endpoints reject long-lived assertions. */
static const int64_t ASSERTION_LIFE_S = 600;

bool oauth_is_jwt(const struct http_oauth2_config *config)
{
    return str_eq(config->grant_type, STR(HTTP_OAUTH2_GRANT_JWT));
}

/* ---- Forms ---- */

struct form {
    struct arena *arena;
    struct str_pair *v;
    size_t n;
};

/* Sets a parameter and replaces any earlier value, which lets endpoint_params override the grant
 * type. */
static void form_set(struct form *form, struct str key, struct str value)
{
    size_t at = 0;
    while (at < form->n && !str_eq(form->v[at].key, key))
        at++;
    form->v[at] = (struct str_pair){ key, value };
    if (at == form->n)
        form->n++;
}

/* Encodes the form sorted by key, like Go's url.Values.Encode. */
static struct str form_encode(struct form *form)
{
    struct buf text = { 0 };
    str_map_sort(form->v, form->n);
    for (size_t i = 0; i < form->n; i++) {
        buf_c(&text, i ? "&" : "");
        http_query_escape(&text, form->v[i].key);
        buf_byte(&text, '=');
        http_query_escape(&text, form->v[i].value);
    }
    return arena_str_take(form->arena, &text);
}

/* Returns the parameters common to both grants, with room for two more. */
static struct form form_of(struct arena *arena, const struct http_oauth2_config *config,
                           struct str grant, struct str assertion)
{
    enum { STANDARD_PARAMS_MAX = 5 };
    struct form form = { .arena = arena,
                         .v = arena_alloc_array(arena,
                                                config->endpoint_params.n + STANDARD_PARAMS_MAX,
                                                sizeof *form.v) };
    form_set(&form, STR("grant_type"), grant);
    if (assertion.n)
        form_set(&form, STR("assertion"), assertion);
    if (config->scopes.n)
        form_set(&form, STR("scope"), arena_join(arena, config->scopes, " "));
    for (size_t i = 0; i < config->endpoint_params.n; i++)
        form_set(&form, config->endpoint_params.v[i].key, config->endpoint_params.v[i].value);
    return form;
}

struct str oauth_client_form(struct arena *arena, const struct http_oauth2_config *config,
                             struct str secret, bool in_params)
{
    struct form form = form_of(arena, config, STR("client_credentials"), STR_EMPTY);
    if (in_params) {
        form_set(&form, STR("client_id"), config->client_id);
        if (secret.n)
            form_set(&form, STR("client_secret"), secret);
    }
    return form_encode(&form);
}

struct str oauth_authorization(struct arena *arena, const struct http_oauth2_config *config,
                               struct str secret)
{
    struct buf id = { 0 }, pass = { 0 }, b = { 0 };
    http_query_escape(&id, config->client_id);
    http_query_escape(&pass, secret);
    http_basic_write(&b, buf_view(&id), buf_view(&pass));
    buf_deinit(&id);
    buf_deinit(&pass);
    return arena_str_take(arena, &b);
}

/* ---- Assertions ---- */

static bool has_claim(const struct http_oauth2_config *config, struct str name)
{
    return config->claims && config->claims->kind == YAML_MAPPING &&
           yaml_get(config->claims, name) != NULL;
}

static void claim_str(struct json_writer *writer, const struct http_oauth2_config *config,
                      struct str name, struct str value)
{
    if (value.n && !has_claim(config, name))
        jw_kv(writer, name, value);
}

static void claim_time(struct json_writer *writer, const struct http_oauth2_config *config,
                       struct str name, int64_t unix_s)
{
    if (has_claim(config, name))
        return;
    jw_kv_i64(writer, name, unix_s);
}

/* Writes the claims. A configured claim replaces a default claim of the same name. */
static void write_claims(struct buf *out, struct arena *arena,
                         const struct http_oauth2_config *config, struct wire_time now,
                         struct str id)
{
    struct json_writer writer;
    json_writer_init(&writer, out);
    jw_object(&writer);
    claim_str(&writer, config, STR("iss"), config->iss.n ? config->iss : config->client_id);
    claim_str(&writer, config, STR("sub"), config->client_id);
    claim_str(&writer, config, STR("aud"),
              config->audience.n ? config->audience : config->token_url);
    claim_str(&writer, config, STR("jti"), id);
    claim_str(&writer, config, STR("scope"), arena_join(arena, config->scopes, " "));
    claim_time(&writer, config, STR("iat"), now.s);
    claim_time(&writer, config, STR("exp"), now.s + ASSERTION_LIFE_S);

    if (config->claims && config->claims->kind == YAML_MAPPING) {
        for (size_t i = 0; i < config->claims->n; i++) {
            jw_key(&writer, config->claims->pairs[i].key->text);
            yaml_write_json(&writer, config->claims->pairs[i].value);
        }
    }

    jw_object_end(&writer);
}

static const struct {
    struct str name;
    enum rsa_hash hash;
} algorithms[] = {
    { STR_INIT("RS256"), RSA_SHA256 },
    { STR_INIT("RS384"), RSA_SHA384 },
    { STR_INIT("RS512"), RSA_SHA512 },
};

bool oauth_jwt(struct arena *arena, struct str header, struct str claims, struct str key_pem,
               enum rsa_hash hash, struct str *jwt, struct err *err)
{
    struct buf text = { 0 }, signature = { 0 };
    base64_encode(header, BASE64_URL_RAW, &text);
    buf_byte(&text, '.');
    base64_encode(claims, BASE64_URL_RAW, &text);
    bool ok = rsa_sign(key_pem, hash, buf_view(&text), &signature, err);
    buf_byte(&text, '.');
    base64_encode(arena_str_take(arena, &signature), BASE64_URL_RAW, &text);
    *jwt = arena_str_take(arena, &text);
    return ok;
}

bool oauth_jwt_form(struct arena *arena, const struct http_oauth2_config *config,
                    struct str key_pem, struct wire_time now, struct str id, struct str *form,
                    struct err *err)
{
    size_t alg = 0;
    for (size_t i = 0; i < ARRAY_LEN(algorithms); i++)
        if (str_eq(algorithms[i].name, config->signature_algorithm))
            alg = i;
    struct buf header = { 0 }, claims = { 0 };
    struct json_writer writer;
    json_writer_init(&writer, &header);
    jw_object(&writer);
    jw_kv(&writer, STR("alg"), algorithms[alg].name);
    if (config->client_certificate_key_id.n)
        jw_kv(&writer, STR("kid"), config->client_certificate_key_id);
    jw_kv(&writer, STR("typ"), STR("JWT"));
    jw_object_end(&writer);
    write_claims(&claims, arena, config, now, id);
    struct str jwt;
    if (!oauth_jwt(arena, arena_str_take(arena, &header), arena_str_take(arena, &claims), key_pem,
                   algorithms[alg].hash, &jwt, err))
        return false;

    struct form params = form_of(arena, config, STR(HTTP_OAUTH2_GRANT_JWT), jwt);
    *form = form_encode(&params);
    return true;
}

/* ---- Responses ---- */

enum { QUOTED_BYTES_MAX = 512 };
static const double LIFETIME_S_MAX = 1e12; /* A token with a longer lifetime never expires. */

struct token_response {
    struct str access_token, token_type, error, description, uri;
    double expires_in_s;
};

static void response_set(struct token_response *out, struct str key, struct str value)
{
    double seconds;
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
    else if (str_eq(key, STR("expires_in")) && num_parse_f64(value, &seconds, NULL))
        out->expires_in_s = seconds;
}

static bool read_json(struct arena *arena, struct str body, struct token_response *out,
                      struct err *err)
{
    struct str lifetime = STR_EMPTY;
    const struct json_pick members[] = {
        { "access_token", .text = &out->access_token, .lenient = true },
        { "token_type", .text = &out->token_type, .lenient = true },
        { "error", .text = &out->error, .lenient = true },
        { "error_description", .text = &out->description, .lenient = true },
        { "error_uri", .text = &out->uri, .lenient = true },
        { "expires_in", .raw = &lifetime },
        { 0 },
    };
    if (!auth_json_pick(arena, body, members, err)) {
        *out = (struct token_response){ 0 };
        return false;
    }

    /* Some servers send the lifetime as a string. */
    response_set(out, STR("expires_in"), str_trim_set(lifetime, STR("\"")));
    return true;
}

static void read_form(struct arena *arena, struct str body, struct token_response *out)
{
    struct http_params params;
    http_params_parse(arena, body, &params);
    for (size_t i = 0; i < params.n; i++)
        response_set(out, params.v[i].name, params.v[i].value);
}

/* Sets err from the error fields of RFC 6749, section 5.2, or else from the status and body.
 * Returns false. */
static bool fail_with(const struct token_response *response, int status, struct str body,
                      struct err *err)
{
    struct buf text = { 0 };
    if (response->error.n) {
        buf_c(&text, "oauth2: ");
        go_quote(&text, response->error);
        if (response->description.n) {
            buf_byte(&text, ' ');
            go_quote(&text, response->description);
        }
        if (response->uri.n) {
            buf_byte(&text, ' ');
            go_quote(&text, response->uri);
        }
    } else {
        buf_printf(&text, "oauth2: cannot fetch token: %d %.*s\nResponse: %.*s", status,
                   STR_ARG(http_status_text(status)), STR_ARG(str_sub(body, 0, QUOTED_BYTES_MAX)));
    }

    err_set_cause(err, ERR_IO, ERR_CAUSE_OAUTH2, "%.*s", STR_ARG(buf_view(&text)));
    buf_deinit(&text);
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

bool oauth_parse(struct arena *arena, int status, struct str content_type, struct str body,
                 struct oauth_token *token, struct err *err)
{
    struct token_response response = { 0 };
    struct http_media_type media;
    struct err why;

    bool is_success = status >= 200 && status <= 299, is_parsed = true;
    if (!http_media_type_parse(arena, content_type, &media, &why))
        media.type = STR_EMPTY;
    if (str_eq(media.type, STR("application/x-www-form-urlencoded")) ||
        str_eq(media.type, STR("text/plain")))
        read_form(arena, body, &response);
    else
        is_parsed = read_json(arena, body, &response, &why);
    if (!is_success || (is_parsed && response.error.n))
        return fail_with(&response, status, body, err);
    if (!is_parsed)
        return err_set_cause(err, ERR_IO, ERR_CAUSE_OAUTH2, "oauth2: cannot parse json: %s",
                             why.text);
    if (response.access_token.n == 0)
        return err_set_cause(err, ERR_IO, ERR_CAUSE_OAUTH2,
                             "oauth2: server response missing access_token");
    if (!http_header_value_valid(response.access_token) ||
        !http_header_value_valid(response.token_type))
        return err_set_cause(err, ERR_IO, ERR_CAUSE_OAUTH2,
                             "oauth2: server response has control characters in its token");

    token->authorization = arena_printf(arena, "%.*s %.*s", STR_ARG(type_name(response.token_type)),
                                        STR_ARG(response.access_token));
    token->lifetime_ms = INT64_MAX;
    if (response.expires_in_s < 0)
        token->lifetime_ms = 0;
    else if (response.expires_in_s > 0 && response.expires_in_s < LIFETIME_S_MAX)
        token->lifetime_ms = (int64_t)(response.expires_in_s * 1000);
    return true;
}

bool oauth_parse_json(struct arena *arena, const struct auth_response *response,
                      struct oauth_token *token, struct err *err)
{
    return response->arrived ? oauth_parse(arena, response->status, STR("application/json"),
                                           response->body, token, err)
                             : err_copy(err, &response->err);
}

/* Appends a text with its length, so that different sequences of texts never look alike. */
static void add_text(struct buf *out, struct str text)
{
    buf_printf(out, "%zu:", text.n);
    buf_str(out, text);
}

struct str oauth_cache_key(struct arena *arena, const struct http_oauth2_config *config,
                           struct str secret)
{
    struct buf inputs = { 0 }, hex = { 0 };
    const struct str parts[] = { config->client_id,
                                 secret,
                                 config->client_certificate_key_id,
                                 config->grant_type,
                                 config->signature_algorithm,
                                 config->iss,
                                 config->audience,
                                 config->token_url };

    for (size_t i = 0; i < ARRAY_LEN(parts); i++)
        add_text(&inputs, parts[i]);
    for (size_t i = 0; i < config->scopes.n; i++)
        add_text(&inputs, config->scopes.v[i]);
    buf_byte(&inputs, ';');

    for (size_t i = 0; i < config->endpoint_params.n; i++) {
        add_text(&inputs, config->endpoint_params.v[i].key);
        add_text(&inputs, config->endpoint_params.v[i].value);
    }

    if (config->claims) {
        struct json_writer writer;
        json_writer_init(&writer, &inputs);
        yaml_write_json(&writer, config->claims);
    }

    hash_sha256_hex(buf_view(&inputs), &hex);
    explicit_bzero(inputs.p, inputs.n);
    buf_deinit(&inputs);
    return arena_str_take(arena, &hex);
}
