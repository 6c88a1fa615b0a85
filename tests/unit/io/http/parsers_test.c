/* Runs the scenario files for URLs, messages and configurations. Each command calls one public
 * function with the step's words as arguments (see words.h). Results start as "old", to check
 * that the function overwrites them. */
#include "unit/io/http/words.h"

#include "base/url/ip.h"
#include "base/url/url.h"
#include "base/yaml/emit.h"
#include "io/auth/auth.h"
#include "io/http/client_config.h"
#include "io/http/config_types.h"
#include "io/http/header.h"
#include "io/http/proxy.h"
#include "io/http/proxy_auth.h"
#include "io/http/response_parser.h"
#include "io/http/router.h"
#include "io/http/web_config.h"

enum { HEADERS_MAX = 4 };

/* Appends " name=value" unless the value is empty. */
static void append_field(struct buf *out, const char *name, struct str value)
{
    if (value.n)
        buf_printf(out, "%s%s=%s", out->n ? ", " : "", name, shown(value));
}

/* ---- URLs and addresses ---- */

static void print_url(const struct http_url *url)
{
    struct buf out = { 0 };
    buf_c(&out, "<");
    http_url_write(&out, url);
    buf_c(&out, ">");
    append_field(&out, "opaque", url->opaque);
    append_field(&out, "user", url->user);
    append_field(&out, "password", url->password);
    append_field(&out, "host", http_url_hostname(url));
    append_field(&out, "port", http_url_port(url));
    append_field(&out, "path", url->path);
    append_field(&out, "raw", url->raw_path);
    append_field(&out, "fragment", url->fragment);
    append_field(&out, "raw", url->raw_fragment);
    scenario_print("%s", shown_buf(&out));
}

/* --host, --path and --raw set fields after parsing. --from gives a base URL. */
static void parse_url(void)
{
    struct http_url url, base;
    struct err err = { 0 };
    if (!(scenario_has("request") ? http_url_parse_request : http_url_parse)(scenario_arena(),
                                                                             word(1), &url, &err)) {
        print_failure(&err);
        return;
    }

    url.host = scenario_has("host") ? option("host") : url.host;
    url.path = scenario_has("path") ? option("path") : url.path;
    url.raw_path = scenario_has("raw") ? option("raw") : url.raw_path;
    if (scenario_has("from")) {
        const struct http_url ref = url;
        assert_true(http_url_parse(scenario_arena(), option("from"), &base, &err));
        http_url_resolve(scenario_arena(), &base, &ref, &url);
    }
    print_url(&url);
}

/* path PATH: prints the decoded path, its encoding and its cleaned form. */
static void path(void)
{
    struct buf out = { 0 };
    struct str plain;
    struct err err = { 0 };
    if (!http_path_plain(scenario_arena(), word(1), &plain, &err)) {
        print_failure(&err);
        return;
    }
    http_path_write_plain(&out, plain);
    scenario_print("plain %s, written %s, clean %s", shown(plain), shown_buf(&out),
                   shown(http_path_clean(scenario_arena(), plain)));
}

static void encode(void)
{
    struct buf out = { 0 };
    http_uri_encode(&out, word(1), scenario_has("path"));
    scenario_print("%s", shown_buf(&out));
}

/* address IP [--in=CIDR]: prints the canonical address ("none" if it is invalid), its classes,
 * and whether the network contains it. */
static void address(void)
{
    struct buf out = { 0 };
    struct ip ip = { 0 };
    struct ip_prefix prefix;
    if (ip_parse(word(1), &ip))
        ip_write(&out, &ip);
    else
        buf_c(&out, "none");

    buf_c(&out, ip_is_loopback(&ip) ? " loopback" : "");
    buf_c(&out, ip_is_unspecified(&ip) ? " unspecified" : "");
    buf_c(&out, ip_is_private(&ip) ? " private" : "");
    buf_c(&out, ip_is_link_local(&ip) ? " link-local" : "");
    if (scenario_has("in")) {
        if (ip_prefix_parse(option("in"), &prefix))
            buf_c(&out, ip_prefix_contains(&prefix, &ip) ? ", inside" : ", outside");
        else
            buf_c(&out, ", no prefix");
    }
    scenario_print("%s", shown_buf(&out));
}

/* The arguments are a URL and environment variables. */
static void proxy(void)
{
    const char *variables[HEADERS_MAX + 1] = { 0 };
    struct http_proxy_rules rules;
    struct http_url url;
    struct str proxy_url = STR("old");
    struct err err = { 0 };

    for (size_t i = 0; scenario_word(i + 2).n; i++)
        variables[i] = scenario_word(i + 2).p;
    http_proxy_rules_from_environ(&rules, variables[0] ? variables : NULL);
    assert_true(http_url_parse(scenario_arena(), word(1), &url, &err));

    if (http_proxy_for(scenario_arena(), &rules, &url, &proxy_url, &err))
        scenario_print("%s", proxy_url.n ? shown(proxy_url) : "direct");
    else
        print_failure(&err);
}

static void apply_no_proxy(void)
{
    scenario_print("%s", http_proxy_wanted(word(1), word(2)) ? "proxied" : "direct");
}

/* ---- requests ---- */

/* header TEXT: prints the canonical header name, and whether TEXT is valid as a name and as a
 * value. */
static void header(void)
{
    struct buf out = { 0 };
    http_header_canonical(&out, word(1));
    scenario_print("%s: name %d, value %d", shown_buf(&out), http_header_name_valid(word(1)),
                   http_header_value_valid(word(1)));
}

/* accept-quality HEADER OFFER [--encoding]: prints the quality of the offer in thousandths. */
static void quality(void)
{
    scenario_print("%u", (scenario_has("encoding") ? http_accept_encoding_quality
                                                   : http_accept_quality)(word(1), word(2)));
}

/* parse-media-type TEXT: prints any error, and the type and parameters that were parsed. */
static void media(void)
{
    struct http_media_type type = { .type = STR("old"), .params_count = 1 };
    struct buf out = { 0 };
    struct err err = { 0 };
    if (!http_media_type_parse(scenario_arena(), word(1), &type, &err))
        print_failure(&err);
    for (size_t i = 0; i < type.params_count; i++)
        buf_printf(&out, " %s=[%s]", shown(type.params[i].name), shown(type.params[i].value));
    if (type.type.n)
        scenario_print("%s%s", shown(type.type), shown_buf(&out));
}

/* The arguments are a query and a POST body. --count prints only the number of parameters, and
 * --all prints the values of one name. */
static void parse_params(void)
{
    const struct http_header type = { STR("Content-Type"), option("type") };
    const struct http_request req = { .method =
                                          scenario_has("method") ? option("method") : STR("POST"),
                                      .query = word(1),
                                      .body = word(2),
                                      .headers = &type,
                                      .headers_count = 1,
                                      .arena = scenario_arena() };
    struct http_params params = { .n = 9, .error = STR("old") };
    struct buf out = { 0 };

    http_request_params(&req, &params);
    for (size_t i = 0; !scenario_has("count") && i < params.n; i++)
        buf_printf(&out, " %s=[%s]", shown(params.v[i].name), shown(params.v[i].value));
    append_field(&out, "fault", params.error);
    if (scenario_has("all")) {
        struct str_list all = http_param_all(scenario_arena(), &params, option("all"));
        for (size_t i = 0; i < all.n; i++)
            append_field(&out, "one", all.v[i]);
        append_field(&out, "last", http_param_last(&params, option("all")));
        assert_int_equal(http_param_has(&params, option("all")), all.n > 0);
    }
    scenario_print("%zu:%s", params.n, shown_buf(&out));
}

static void parse_basic_auth(void)
{
    struct str user, password;
    if (http_basic_parse(scenario_arena(), word(1), &user, &password))
        scenario_print("[%s] [%s]", shown(user), shown(password));
    else
        scenario_print("none");
}

/* compare-signatures URL URL [VALUE VALUE]: prints whether two requests have the same SigV4
 * signature. Each has its VALUE in the header A. --body sets the body of the first request, and
 * --hash the body hash of the second. */
static void compare_signatures(void)
{
    struct http_header signed_headers[2][SIGV4_HEADERS_MAX];
    size_t counts[2];
    for (size_t i = 0; i < 2; i++) {
        struct http_url url;
        struct err err = { 0 };
        const struct http_header extra = { STR("A"), word(3 + i) };
        assert_true(http_url_parse(scenario_arena(), word(1 + i), &url, &err));
        const struct sigv4_request request = { .method = STR("GET"),
                                               .url = &url,
                                               .headers = &extra,
                                               .headers_count = 1,
                                               .body = i ? STR_EMPTY : option("body"),
                                               .body_sha256 = i ? option("hash") : STR_EMPTY,
                                               .region = STR("r"),
                                               .service = STR("s"),
                                               .now = { 0, 0 } };
        counts[i] = sigv4_sign(scenario_arena(), &request, &(struct sigv4_credentials){ 0 },
                               signed_headers[i]);
    }
    scenario_print(
        "%s", str_eq(signed_headers[0][counts[0] - 1].value, signed_headers[1][counts[1] - 1].value)
                  ? "equal"
                  : "different");
}

/* The arguments are the trusted networks, the peer address and the header's value. */
static void user_from_proxy(void)
{
    const struct http_header headers[] = { { STR("U"), word(3) }, { STR("Other"), STR("x") } };
    const struct http_request req = {
        .peer = word(2), .headers = headers, .headers_count = 2, .arena = scenario_arena()
    };
    struct proxy_auth auth = { .from.n = PROXY_AUTH_NETWORKS_MAX };
    struct err err = { 0 };
    if (proxy_auth_init(&auth, STR("U"), scenario_has("nowhere") ? (struct str){ 0 } : word(1),
                        &err))
        scenario_print("[%s]", shown(proxy_auth_user(&auth, &req)));
    else
        print_failure(&err);
}

static void print_response(struct http_response *res)
{
    struct buf out = { 0 };
    buf_printf(&out, "%d", res->status);
    for (size_t i = 0; i < res->headers_count; i++)
        append_field(&out, shown(res->headers[i].name), res->headers[i].value);
    append_field(&out, "body", buf_view(&res->body));
    scenario_print("%s", shown_buf(&out));
    buf_deinit(&res->body);
}

/* route METHOD PATH [--exact] [--query=] [--prefix=]: prints the matching pattern and its
 * parameters, or the response for a request without a route. --exact uses http_route_exact(), which
 * never redirects. --query and --prefix are added to the location of a redirect. */
static void route(void)
{
    static const struct http_route table[] = {
        { "GET", "/f/*rest" },  { "GET", "/f/:a" },        { "GET", "/f/:b" },
        { "GET", "/f/lit" },    { "GET", "/:a/x/y" },      { "GET", "/g/:a/:b" },
        { "GET", "/g/:a/z" },   { "GET", "/Files/*rest" }, { "HEAD,POST", "/dir/" },
        { "OPTIONS", "/dir/" }, { "POST", "/dir/" },       { "PUT", "/" },
        { "PUT", "/p/:a" },     { "DELETE", "/*all" },     { "PATCH", "/<'\">&/" },
    };
    const struct http_request req = { .method = word(1),
                                      .query = option("query"),
                                      .arena = scenario_arena() };

    /* The count starts above zero to check that the router resets it. */
    struct http_route_match match = { .params_count = 1 };
    struct http_response res = { 0 };
    struct buf out = { 0 };
    enum http_route_result result = (scenario_has("exact") ? http_route_exact : http_route)(
        HTTP_ROUTES(table), req.method, word(2), scenario_arena(), &match);

    if (result != HTTP_ROUTE_FOUND) {
        assert_int_equal(match.params_count, 0);

        /* An error or a redirect must replace an existing body, so "old" must not be printed. The
         * automatic response to OPTIONS leaves the body unchanged, so it starts empty. */
        buf_c(&res.body, result == HTTP_ROUTE_OPTIONS ? "" : "old");
        http_respond_unrouted(&res, &req, result, &match, option("prefix"));
        print_response(&res);
        return;
    }

    buf_c(&out, match.route->pattern);
    for (size_t i = 0; i < match.params_count; i++)
        append_field(&out, shown(match.params[i].name),
                     http_route_param(&match, match.params[i].name));
    scenario_print("%s", shown_buf(&out));
}

/* ---- Responses ---- */

/* One parser reads all responses of a scenario, as on one connection. */
static struct http_response_parser reader;

/* Feeds the parser with `step` bytes at a time, and describes the result. */
static struct str read_response(struct str bytes, size_t step)
{
    struct buf output = { 0 }, body = { 0 };
    struct str piece, part = STR_EMPTY;
    enum http_parser_state state = HTTP_PARSER_MORE;
    http_parser_begin(&reader);
    while (bytes.n && state == HTTP_PARSER_MORE) {
        part = str_sub(bytes, 0, step);
        bytes = str_from(bytes, step);
        while ((state = http_parser_feed(&reader, &part, &piece)) == HTTP_PARSER_BODY)
            buf_str(&body, piece);
    }

    buf_printf(&output, "%d ", reader.status);
    if (state == HTTP_PARSER_DONE)
        buf_printf(&output, "done, %zu left", part.n + bytes.n);
    else
        buf_c(&output, state == HTTP_PARSER_FAILED ? "failed" : "incomplete");
    append_field(&output, "body", arena_str_take(scenario_arena(), &body));
    return arena_str_take(scenario_arena(), &output);
}

/* Parses the response at once and, unless it is long, byte by byte. */
static void parse_response(void)
{
    struct str bytes = word(1), output = read_response(bytes, /*step=*/SIZE_MAX);
    if (bytes.n < 1000)
        assert_string_equal(read_response(bytes, 1).p, output.p);
    scenario_print("%s", output.p);
}

/* ---- configurations ---- */

/* Prints a configuration as YAML on one line. */
static void print_object(const struct bind_type *type, const void *object)
{
    struct buf text = { 0 }, line = { 0 };
    struct yaml_emitter *emitter = yaml_emitter_new(&text);
    bind_emit(emitter, type, object);
    yaml_emit_finish(emitter);
    yaml_emitter_free(emitter);
    for (struct str rest = buf_view(&text), one; rest.n && str_split(&rest, '\n', &one);) {
        if (line.n > 0)
            buf_c(&line, str_ends(buf_view(&line), STR(":")) ? " " : ", ");
        buf_c(&line, shown(str_trim(one)));
    }
    scenario_print("%s", shown_buf(&line));
    buf_deinit(&text);
}

/* --show prints the configuration with its paths resolved against /etc. */
static void client(void)
{
    struct http_client_config config = { 0 };
    struct err err = { 0 };
    if (!words_bind(&http_client_config_bind, scenario_word(1), &config, &err) ||
        !http_client_config_check_build(&config, &err)) {
        print_failure(&err);
        return;
    }
    http_client_config_resolve(&config, STR("/etc"), scenario_arena());
    if (scenario_has("show"))
        print_object(&http_client_config_bind, &config);
}

/* urls YAML: decodes an ordinary URL (`open`) and a secret one, and prints their dump or the
 * error. */
static void urls(void)
{
    struct two {
        struct str open, secret;
    } config = { 0 };
    static const struct bind fields[] = {
        BIND_SCALAR(struct two, open, "open", "", &http_url_scalar, .always = true),
        BIND_SCALAR(struct two, secret, "secret", "", &http_secret_url_scalar, .always = true),
    };
    static const struct bind_type type = BIND_TYPE(struct two, fields);
    struct err err = { 0 };

    if (words_bind(&type, scenario_word(1), &config, &err))
        print_object(&type, &config);
    else
        print_failure(&err);
}

/* web-config YAML [--show]: prints the error or a summary. --show prints the whole
 * configuration. */
static void web(void)
{
    struct web_config config = { .tls_enabled = true, .rate_limit.burst = 9 };
    struct str text = scenario_word(1).n ? word(1) : scenario_more();
    struct err err = { 0 };
    if (!web_config_parse(scenario_arena(), text, STR("/etc"), /*notices=*/NULL, &config, &err))
        print_failure(&err);
    else if (scenario_has("show"))
        print_object(&web_config_bind, &config);
    else
        scenario_print("TLS %d, client_auth %d, %zu users", config.tls_enabled,
                       (int)config.tls.client_auth, config.users.n);
}

/* cluster-tls: parses the step's body and prints the configuration or the error. */
static void cluster_tls(void)
{
    struct cluster_tls_config config = { .client.server_name = STR("old") };
    struct err err = { 0 };
    if (!cluster_tls_config_parse(scenario_arena(), scenario_more(), STR("/etc"), /*notices=*/NULL,
                                  &config, &err)) {
        print_failure(&err);
        return;
    }
    const void *sides[] = { &config.server, &config.client };
    print_object(&cluster_tls_config_bind, sides);
}

static void begin(void)
{
    reader = (struct http_response_parser){ 0 };
}

static void end(void)
{
    http_parser_deinit(&reader);
    assert_int_equal(reader.status, 0);
    words_end();
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "url", parse_url },
        { "path", path },
        { "encode", encode },
        { "address", address },
        { "proxy", proxy },
        { "apply-no-proxy", apply_no_proxy },
        { "header", header },
        { "parse-media-type", media },
        { "accept-quality", quality },
        { "params", parse_params },
        { "parse-basic-auth", parse_basic_auth },
        { "compare-signatures", compare_signatures },
        { "user-from-proxy", user_from_proxy },
        { "route", route },
        { "response", parse_response },
        { "client-config", client },
        { "urls", urls },
        { "web-config", web },
        { "cluster-tls", cluster_tls },
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/base/url/urls.scn",
                                         "tests/unit/io/http/messages.scn",
                                         "tests/unit/io/http/configs.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
