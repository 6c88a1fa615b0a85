/* Runs credentials.scn, which checks credential and token requests and the handling of their
 * responses.
 *
 *   env NAME VALUE, file PATH TEXT, wait SPAN   Set up the system. A file with "!" is unreadable.
 *   aws YAML                                    Start the chain with this `sigv4` section.
 *   respond STATUS BODY, broken                 Respond to the pending request, or fail it.
 *   azure WAY --client= ..., google --file= ... Print the token request.
 *   grant YAML, token STATUS TYPE BODY          Build an `oauth2` grant, or parse a response.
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
    struct auth_env fixture;
    struct sigv4_config config;
    struct http_client_config http;
    struct aws_credentials credentials;
    struct google_exchange google;
} w;

/* ---- Environment callbacks ---- */

static void remember(void *arg, struct str key, struct str value)
{
    (void)arg;
    assert_true(w.n < PAIRS_MAX);
    w.pairs[w.n++] = (struct str_pair){ key, value };
}

static struct str recall(void *arg, struct str key)
{
    (void)arg;
    for (size_t i = w.n; i-- > 0;)
        if (str_eq(w.pairs[i].key, key))
            return w.pairs[i].value;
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
    w.fixture.now = wire_time_add_ms(w.fixture.now, scenario_ms(scenario_word(1)));
}

/* ---- AWS ---- */

static void print_step(enum auth_step step, const struct auth_request *q, const struct err *err)
{
    const struct sigv4_credentials *v = &w.credentials.value;
    if (step == AUTH_DONE)
        scenario_print("has [%s] [%s] [%s]", shown(v->access_key), shown(v->secret_key),
                       shown(v->session_token));
    else if (step != AUTH_SEND_REQUEST)
        scenario_print("%s: %s", step == AUTH_FAILED ? "failed" : "refused", err->text);
    if (step != AUTH_SEND_REQUEST)
        return;
    scenario_print("%s %s within %lld%s", shown(q->method), shown(q->url), (long long)q->timeout_ms,
                   q->http == &w.http ? ", as configured" : "");
    for (size_t i = 0; !scenario_has("brief") && i < q->headers_count; i++)
        scenario_print("%s: %s", shown(q->headers[i].name), shown(q->headers[i].value));
    if (!scenario_has("brief") && q->body.n)
        scenario_print("%s", shown(q->body));
}

static void aws(void)
{
    struct auth_request q = { 0 };
    struct err err = { 0 };
    w.config = (struct sigv4_config){ 0 };
    if (!words_bind(&sigv4_config_bind, scenario_word(1), &w.config, &err)) {
        print_failure(&err);
        return;
    }
    w.credentials.config = &w.config;
    w.credentials.http = &w.http;
    aws_credentials_init(&w.credentials, &w.fixture);
    print_step(aws_credentials_start(&w.credentials, &w.fixture, &q, &err), &q, &err);
}

static void respond(void)
{
    struct auth_response a = { .arrived = scenario_word(1).n > 0, .body = word(2) };
    struct auth_request q = { 0 };
    struct err err = { 0 };
    if (a.arrived)
        a.status = (int)scenario_f64(scenario_word(1));
    else
        err_set(&a.err, ERR_IO, "no route");
    print_step(aws_credentials_resume(&w.credentials, &w.fixture, &a, &q, &err), &q, &err);
}

/* ---- tokens ---- */

static struct str decoded(struct str text)
{
    struct buf b = { 0 };
    assert_true(base64_decode(text, BASE64_URL_RAW, &b));
    return arena_str_take(scenario_arena(), &b);
}

static void print_assertion(struct str jwt)
{
    struct str signature = jwt, head, claims;
    struct buf wanted = { 0 };
    struct err err = { 0 };
    assert_true(str_split(&signature, '.', &head) && str_split(&signature, '.', &claims));
    enum rsa_hash hash = str_contains(decoded(head), STR("RS512")) ? RSA_SHA512 : RSA_SHA256;
    assert_true(
        rsa_sign(buf_view(&key_pem), hash, str_sub(jwt, 0, head.n + 1 + claims.n), &wanted, &err));
    assert_true(str_eq(decoded(signature), buf_view(&wanted)));
    scenario_print("%s %s", shown(decoded(head)), shown(decoded(claims)));
    buf_deinit(&wanted);
}

static void print_form(struct str form)
{
    struct http_params ps;
    struct buf line = { 0 };
    http_params_parse(scenario_arena(), form, &ps);
    for (size_t i = 0; i < ps.n; i++) {
        bool is_jwt = str_starts(ps.v[i].value, STR("eyJ"));
        buf_printf(&line, "%s%s=%s", i ? ", " : "", shown(ps.v[i].name),
                   is_jwt ? "that" : shown(ps.v[i].value));
        if (is_jwt)
            print_assertion(ps.v[i].value);
    }
    if (ps.n)
        scenario_print("%s", shown_buf(&line));
}

/* Stale content that the function under test must overwrite. */
static const struct auth_request used = { .url = STR_INIT("old"),
                                          .body = STR_INIT("old"),
                                          .headers = { { STR_INIT("Old") } },
                                          .headers_count = 1 };

static void print_request(bool ok, const struct auth_request *q, const struct err *err)
{
    if (!ok) {
        print_failure(err);
        return;
    }
    scenario_print("%s%s", q->http ? "" : "the machine, ", shown(q->url));
    for (size_t i = q->body.n ? 1 : 0; i < q->headers_count; i++) /* A body has a Content-Type. */
        scenario_print("%s: %s", shown(q->headers[i].name), shown(q->headers[i].value));
    print_form(q->body);
}

static void azure(void)
{
    struct azuread_identity i = { option("client"), option("tenant"),     option("secret"),
                                  option("file"),   option("file"),       option("key"),
                                  STR_EMPTY,        scenario_has("chain") };
    struct azuread_config c = { .cloud = option("cloud"), .scope = option("scope") };
    static const struct str names[] = { STR_INIT("managed"), STR_INIT("workload"),
                                        STR_INIT("oauth"), STR_INIT("sdk") };
    struct azuread_identity **ways[] = { &c.managed_identity, &c.workload_identity, &c.oauth,
                                         &c.sdk, &c.certificate };
    struct auth_request q = used;
    struct err err = { 0 };
    *ways[str_index(names, ARRAY_LEN(names), scenario_word(1))] = &i;
    print_request(azure_token_request(&w.fixture, &c, &w.http, &q, &err), &q, &err);
}

static void google(void)
{
    const struct google_identity c = { STR("a b"), scenario_word(1), option("file") };
    struct auth_request q = used;
    struct err err = { 0 };
    print_request(google_token_start(&w.google, &w.fixture, &c, &w.http, &q, &err) ==
                      AUTH_SEND_REQUEST,
                  &q, &err);
}

static void grant(void)
{
    struct http_client_config c = { 0 };
    struct err err = { 0 };
    struct str form, yaml = scenario_word(1).n ? scenario_word(1) : scenario_more();
    assert_true(words_bind(&http_client_config_bind,
                           arena_printf(scenario_arena(), "oauth2: %s", yaml.p), &c, &err));
    if (scenario_has("key")) { /* Print whether this cache key has occurred before. */
        struct str key = oauth_cache_key(scenario_arena(), c.oauth2, c.oauth2->client_secret);
        scenario_print("%s", recall(NULL, key).n ? "seen" : "new");
        remember(NULL, key, key);
    } else if (!oauth_is_jwt(c.oauth2)) {
        print_form(oauth_client_form(scenario_arena(), c.oauth2, c.oauth2->client_secret, true));
    } else {
        assert_true(oauth_jwt_form(scenario_arena(), c.oauth2, buf_view(&key_pem), w.fixture.now,
                                   STR("id"), &form, &err));
        print_form(form);
    }
}

static void token(void)
{
    struct oauth_token t = { 0 };
    struct err err = { 0 };
    if (oauth_parse(scenario_arena(), (int)scenario_f64(scenario_word(1)), word(2), word(3), &t,
                    &err))
        scenario_print("%s for %lld", shown(t.authorization),
                       t.lifetime_ms == INT64_MAX ? -1 : (long long)t.lifetime_ms);
    else
        print_failure(&err);
}

static void begin(void)
{
    struct str quoted = go_quote_in(scenario_arena(), buf_view(&key_pem));
    memset(&w, 0, sizeof w);
    w.fixture =
        (struct auth_env){ scenario_arena(), { 1700000000, 5 }, NULL,     environment, read_file,
                           recall,           remember,          STR("id") };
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
        { "aws", aws },
        { "respond", respond },
        { "broken", respond },
        { "azure", azure },
        { "google", google },
        { "grant", grant },
        { "token", token },
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/io/auth/credentials.scn", NULL };
    make_key();
    return scenario_main(&(struct scenario_fixture){ begin, words_end, commands }, paths);
}
