/* Runs credentials.scn, which checks credential and token requests and the handling of their
 * responses.
 *
 *   env NAME VALUE, file PATH TEXT, wait SPAN   Set up the system. A file with "!" is unreadable.
 *   start-aws-chain YAML                        Start the chain with this `sigv4` section.
 *   respond STATUS BODY, fail-request           Complete the pending request.
 *   azure-token-request METHOD --client= ...    Print the request.
 *   google-token-request --file= ...            Print the request.
 *   oauth-grant YAML                            Print the form for this `oauth2` section.
 *   parse-token-response STATUS TYPE BODY       Print the token and its lifetime.
 *
 * <KEY> is replaced by a private key. An assertion is verified and then printed as its header and
 * claims. */
#include "unit/io/http/words.h"

#include "base/base64.h"
#include "base/url/url.h"
#include "io/auth/aws.h"
#include "io/auth/azure_token.h"
#include "io/auth/google_token.h"
#include "io/auth/oauth.h"

#include <gnutls/x509.h>

enum { PAIRS_MAX = 64 };

static struct buf key_pem;

static struct {
    struct str_pair pairs[PAIRS_MAX]; /* variables, files, and what is remembered */
    size_t n;
    struct auth_env env;
    struct sigv4_config config;
    struct http_client_config http;
    struct aws_credentials credentials;
    struct google_exchange google;
} fixture;

/* ---- Environment callbacks ---- */

static void remember(void *arg, struct str key, struct str value)
{
    (void)arg;
    assert_true(fixture.n < PAIRS_MAX);
    fixture.pairs[fixture.n++] = (struct str_pair){ key, value };
}

static struct str recall(void *arg, struct str key)
{
    (void)arg;
    for (size_t i = fixture.n; i-- > 0;)
        if (str_eq(fixture.pairs[i].key, key))
            return fixture.pairs[i].value;
    return STR_EMPTY;
}

static struct str environment(void *arg, const char *name)
{
    return recall(arg, str_c(name));
}

static bool read_file(void *arg, struct str path, struct str *text, struct err *err)
{
    struct str held = recall(arg, path);
    if (held.n == 0 || str_eq(held, STR("!")))
        return err_set(err, held.n ? ERR_IO : ERR_NOT_FOUND, "cannot open %.*s", STR_ARG(path));
    *text = held;
    return true;
}

static void put(void)
{
    remember(NULL, word(1), word(2));
}

static void let_time_pass(void)
{
    fixture.env.now = wire_time_add_ms(fixture.env.now, scenario_ms(scenario_word(1)));
}

/* ---- AWS ---- */

/* Prints the result of a step of the AWS chain: the credentials, the error or the next request.
 * --brief omits the request's headers and body. */
static void print_step(enum auth_step step, const struct auth_request *request,
                       const struct err *err)
{
    const struct sigv4_credentials *credentials = &fixture.credentials.value;
    if (step == AUTH_DONE)
        scenario_print("access_key=[%s] secret_key=[%s] session_token=[%s]",
                       shown(credentials->access_key), shown(credentials->secret_key),
                       shown(credentials->session_token));
    else if (step != AUTH_SEND_REQUEST)
        scenario_print("%s: %s", step == AUTH_FAILED ? "failed" : "refused", err->text);
    if (step != AUTH_SEND_REQUEST)
        return;

    scenario_print("%s %s within %lld ms%s", shown(request->method), shown(request->url),
                   (long long)request->timeout_ms,
                   request->http == &fixture.http ? ", with http_config" : "");
    for (size_t i = 0; !scenario_has("brief") && i < request->headers_count; i++)
        scenario_print("%s: %s", shown(request->headers[i].name), shown(request->headers[i].value));
    if (!scenario_has("brief") && request->body.n)
        scenario_print("%s", shown(request->body));
}

/* start-aws-chain YAML: starts the credential chain with this `sigv4` section. */
static void aws(void)
{
    struct auth_request request = { 0 };
    struct err err = { 0 };
    fixture.config = (struct sigv4_config){ 0 };
    if (!words_bind(&sigv4_config_bind, scenario_word(1), &fixture.config, &err)) {
        print_failure(&err);
        return;
    }
    fixture.credentials.config = &fixture.config;
    fixture.credentials.http = &fixture.http;
    aws_credentials_init(&fixture.credentials, &fixture.env);
    print_step(aws_credentials_start(&fixture.credentials, &fixture.env, &request, &err), &request,
               &err);
}

/* Completes the pending AWS request with STATUS and BODY, or with a transport error if the step
 * has no arguments. */
static void respond(void)
{
    struct auth_response response = { .arrived = scenario_word(1).n > 0, .body = word(2) };
    struct auth_request request = { 0 };
    struct err err = { 0 };
    if (response.arrived)
        response.status = (int)scenario_f64(scenario_word(1));
    else
        err_set(&response.err, ERR_IO, "no route");
    print_step(
        aws_credentials_resume(&fixture.credentials, &fixture.env, &response, &request, &err),
        &request, &err);
}

/* ---- tokens ---- */

static struct str decoded(struct str text)
{
    struct buf b = { 0 };
    assert_true(base64_decode(text, BASE64_URL_RAW, &b));
    return arena_str_take(scenario_arena(), &b);
}

/* Verifies the JWT by signing it again with the test key, and prints its header and claims. */
static void print_assertion(struct str jwt)
{
    struct str signature = jwt, head, claims;
    struct buf wanted = { 0 };
    struct err err = { 0 };
    assert_true(str_split(&signature, '.', &head));
    assert_true(str_split(&signature, '.', &claims));
    enum rsa_hash hash = str_contains(decoded(head), STR("RS512")) ? RSA_SHA512 : RSA_SHA256;
    assert_true(
        rsa_sign(buf_view(&key_pem), hash, str_sub(jwt, 0, head.n + 1 + claims.n), &wanted, &err));
    assert_true(str_eq(decoded(signature), buf_view(&wanted)));
    scenario_print("%s %s", shown(decoded(head)), shown(decoded(claims)));
    buf_deinit(&wanted);
}

/* Prints the fields of a form. A value that starts with "eyJ", the base64 of a JSON object, is
 * verified and printed as a JWT. */
static void print_form(struct str form)
{
    struct http_params params;
    struct buf line = { 0 };
    http_params_parse(scenario_arena(), form, &params);
    for (size_t i = 0; i < params.n; i++) {
        bool is_jwt = str_starts(params.v[i].value, STR("eyJ"));
        buf_printf(&line, "%s%s=%s", i ? ", " : "", shown(params.v[i].name),
                   is_jwt ? "<the JWT above>" : shown(params.v[i].value));
        if (is_jwt)
            print_assertion(params.v[i].value);
    }
    if (params.n)
        scenario_print("%s", shown_buf(&line));
}

/* Stale content that the function under test must overwrite. */
static const struct auth_request stale_request = { .url = STR_INIT("old"),
                                                   .body = STR_INIT("old"),
                                                   .headers = { { STR_INIT("Old") } },
                                                   .headers_count = 1 };

static void print_request(bool ok, const struct auth_request *request, const struct err *err)
{
    if (!ok) {
        print_failure(err);
        return;
    }
    scenario_print("%s%s", request->http ? "" : "without a proxy,  ", shown(request->url));

    /* The first header of a request with a body is its Content-Type, which is not printed. */
    for (size_t i = request->body.n ? 1 : 0; i < request->headers_count; i++)
        scenario_print("%s: %s", shown(request->headers[i].name), shown(request->headers[i].value));
    print_form(request->body);
}

/* azure-token-request METHOD: prints the token request for the identity that the options
 * describe. A METHOD that is not in `names` selects the certificate. */
static void azure(void)
{
    struct azuread_identity identity = { .client_id = option("client"),
                                         .tenant_id = option("tenant"),
                                         .client_secret = option("secret"),
                                         .token_file_path = option("file"),
                                         .certificate_path = option("file"),
                                         .certificate_key_path = option("key"),
                                         .certificate_password = STR_EMPTY,
                                         .send_certificate_chain = scenario_has("chain") };
    struct azuread_config config = { .cloud = option("cloud"), .scope = option("scope") };
    static const struct str names[] = { STR_INIT("managed"), STR_INIT("workload"),
                                        STR_INIT("oauth"), STR_INIT("sdk") };
    struct azuread_identity **methods[] = { &config.managed_identity, &config.workload_identity,
                                            &config.oauth, &config.sdk, &config.certificate };
    struct auth_request request = stale_request;
    struct err err = { 0 };

    *methods[str_index(names, ARRAY_LEN(names), scenario_word(1))] = &identity;
    print_request(azure_token_request(&fixture.env, &config, &fixture.http, &request, &err),
                  &request, &err);
}

/* google-token-request [JSON] [--file=PATH]: prints the first request for the scopes "a b". */
static void google(void)
{
    const struct google_identity identity = { STR("a b"), scenario_word(1), option("file") };
    struct auth_request request = stale_request;
    struct err err = { 0 };
    print_request(google_token_start(&fixture.google, &fixture.env, &identity, &fixture.http,
                                     &request, &err) == AUTH_SEND_REQUEST,
                  &request, &err);
}

/* oauth-grant YAML [--key]: prints the form of the token request for this `oauth2` section. */
static void grant(void)
{
    struct http_client_config config = { 0 };
    struct err err = { 0 };
    struct str form, yaml = scenario_word(1).n ? scenario_word(1) : scenario_more();
    assert_true(words_bind(&http_client_config_bind,
                           arena_printf(scenario_arena(), "oauth2: %s", yaml.p), &config, &err));

    if (scenario_has("key")) { /* Print whether this cache key has occurred before. */
        struct str key =
            oauth_cache_key(scenario_arena(), config.oauth2, config.oauth2->client_secret);
        scenario_print("%s", recall(NULL, key).n ? "seen" : "new");
        remember(NULL, key, key);
    } else if (!oauth_is_jwt(config.oauth2)) {
        print_form(oauth_client_form(scenario_arena(), config.oauth2, config.oauth2->client_secret,
                                     /*in_params=*/true));
    } else {
        assert_true(oauth_jwt_form(scenario_arena(), config.oauth2, buf_view(&key_pem),
                                   fixture.env.now, STR("id"), &form, &err));
        print_form(form);
    }
}

/* parse-token-response STATUS TYPE BODY: prints the token and its lifetime, or -1 if it does not
 * expire. */
static void token(void)
{
    struct oauth_token parsed = { 0 };
    struct err err = { 0 };
    if (oauth_parse(scenario_arena(), (int)scenario_f64(scenario_word(1)), word(2), word(3),
                    &parsed, &err))
        scenario_print("%s lifetime_ms=%lld", shown(parsed.authorization),
                       parsed.lifetime_ms == INT64_MAX ? -1 : (long long)parsed.lifetime_ms);
    else
        print_failure(&err);
}

static void begin(void)
{
    struct str quoted = go_quote_in(scenario_arena(), buf_view(&key_pem));
    memset(&fixture, 0, sizeof fixture);
    fixture.env = (struct auth_env){ .arena = scenario_arena(),
                                     .now = { 1700000000, 5 },
                                     .environment = environment,
                                     .read_file = read_file,
                                     .recall = recall,
                                     .remember = remember,
                                     .id = STR("id") };
    scenario_alias(STR("<KEY>"), str_sub(quoted, 1, quoted.n - 2));
}

static void make_key(void)
{
    gnutls_x509_privkey_t key;
    gnutls_datum_t pem;
    bool ok = gnutls_x509_privkey_init(&key) == 0 &&
              gnutls_x509_privkey_generate(key, GNUTLS_PK_RSA, 1024, 0) == 0 &&
              gnutls_x509_privkey_export2(key, GNUTLS_X509_FMT_PEM, &pem) == 0;
    ASSERT(ok);
    buf_append(&key_pem, pem.data, pem.size);
    gnutls_free(pem.data);
    gnutls_x509_privkey_deinit(key);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "env", put },
        { "file", put },
        { "wait", let_time_pass },
        { "start-aws-chain", aws },
        { "respond", respond },
        { "fail-request", respond },
        { "azure-token-request", azure },
        { "google-token-request", google },
        { "oauth-grant", grant },
        { "parse-token-response", token },
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/io/auth/credentials.scn", NULL };
    make_key();
    return scenario_main(&(struct scenario_fixture){ begin, words_end, commands }, paths);
}
