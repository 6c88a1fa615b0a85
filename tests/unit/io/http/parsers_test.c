/* Runs the scenario files for URLs, messages and configurations. Each command calls one public
 * function with the step's words as arguments (see words.h). */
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
static void field(struct buf *b, const char *name, struct str value)
{
    if (value.n)
        buf_printf(b, "%s%s=%s", b->n ? ", " : "", name, shown(value));
}

/* ---- URLs and addresses ---- */

static void print_url(const struct http_url *u)
{
    struct buf b = { 0 };
    buf_c(&b, "<");
    http_url_write(&b, u);
    buf_c(&b, ">");
    field(&b, "opaque", u->opaque);
    field(&b, "user", u->user);
    field(&b, "password", u->password);
    field(&b, "host", http_url_hostname(u));
    field(&b, "port", http_url_port(u));
    field(&b, "path", u->path);
    field(&b, "raw", u->raw_path);
    field(&b, "fragment", u->fragment);
    field(&b, "raw", u->raw_fragment);
    scenario_print("%s", shown_buf(&b));
}

/* --host, --path and --raw set fields after parsing. --from gives a base URL. */
static void url(void)
{
    struct http_url u, base;
    struct err err = { 0 };
    if (!(scenario_has("request") ? http_url_parse_request : http_url_parse)(scenario_arena(),
                                                                             word(1), &u, &err)) {
        print_failure(&err);
        return;
    }
    u.host = scenario_has("host") ? option("host") : u.host;
    u.path = scenario_has("path") ? option("path") : u.path;
    u.raw_path = scenario_has("raw") ? option("raw") : u.raw_path;
    if (scenario_has("from")) {
        const struct http_url ref = u;
        assert_true(http_url_parse(scenario_arena(), option("from"), &base, &err));
        http_url_resolve(scenario_arena(), &base, &ref, &u);
    }
    print_url(&u);
}

static void path(void)
{
    struct buf b = { 0 };
    struct str plain;
    struct err err = { 0 };
    if (!http_path_plain(scenario_arena(), word(1), &plain, &err)) {
        print_failure(&err);
        return;
    }
    http_path_write_plain(&b, plain);
    scenario_print("plain %s, written %s, clean %s", shown(plain), shown_buf(&b),
                   shown(http_path_clean(scenario_arena(), plain)));
}

static void encode(void)
{
    struct buf b = { 0 };
    http_uri_encode(&b, word(1), scenario_has("path"));
    scenario_print("%s", shown_buf(&b));
}

static void address(void)
{
    struct buf b = { 0 };
    struct ip ip = { 0 };
    struct ip_prefix p;
    if (ip_parse(word(1), &ip))
        ip_write(&b, &ip);
    scenario_print("%s%s%s%s%s%s", b.n ? shown_buf(&b) : "none",
                   ip_is_loopback(&ip) ? " loopback" : "",
                   ip_is_unspecified(&ip) ? " unspecified" : "",
                   ip_is_private(&ip) ? " private" : "", ip_is_link_local(&ip) ? " link-local" : "",
                   !scenario_has("in")                  ? ""
                   : !ip_prefix_parse(option("in"), &p) ? ", no prefix"
                   : ip_prefix_contains(&p, &ip)        ? ", inside"
                                                        : ", outside");
}

/* The arguments are a URL and environment variables. */
static void proxy(void)
{
    const char *variables[HEADERS_MAX + 1] = { 0 };
    struct http_proxy_rules rules;
    struct http_url u;
    struct str through = STR("old");
    struct err err = { 0 };
    for (size_t i = 0; scenario_word(i + 2).n; i++)
        variables[i] = scenario_word(i + 2).p;
    http_proxy_rules_from_environ(&rules, variables[0] ? variables : NULL);
    assert_true(http_url_parse(scenario_arena(), word(1), &u, &err));
    if (http_proxy_for(scenario_arena(), &rules, &u, &through, &err))
        scenario_print("%s", through.n ? shown(through) : "direct");
    else
        print_failure(&err);
}

static void wanted(void)
{
    scenario_print("%s", http_proxy_wanted(word(1), word(2)) ? "proxied" : "direct");
}

/* ---- requests ---- */

static void header(void)
{
    struct buf b = { 0 };
    http_header_canonical(&b, word(1));
    scenario_print("%s: name %d, value %d", shown_buf(&b), http_header_name_valid(word(1)),
                   http_header_value_valid(word(1)));
}

static void quality(void)
{
    scenario_print("%u", (scenario_has("encoding") ? http_accept_encoding_quality
                                                   : http_accept_quality)(word(1), word(2)));
}

static void media(void)
{
    struct http_media_type m = { .type = STR("old"), .params_count = 1 };
    struct buf b = { 0 };
    struct err err = { 0 };
    if (!http_media_type_parse(scenario_arena(), word(1), &m, &err))
        print_failure(&err);
    for (size_t i = 0; i < m.params_count; i++)
        buf_printf(&b, " %s=[%s]", shown(m.params[i].name), shown(m.params[i].value));
    if (m.type.n)
        scenario_print("%s%s", shown(m.type), shown_buf(&b));
}

/* The arguments are a query and a POST body. --count prints only the number of parameters, and
 * --all prints the values of one name. */
static void params(void)
{
    const struct http_header type = { STR("Content-Type"), option("type") };
    const struct http_request req = { .method =
                                          scenario_has("method") ? option("method") : STR("POST"),
                                      .query = word(1),
                                      .body = word(2),
                                      .headers = &type,
                                      .headers_count = 1,
                                      .arena = scenario_arena() };
    struct http_params ps = { .n = 9, .error = STR("old") };
    struct buf b = { 0 };
    http_request_params(&req, &ps);
    for (size_t i = 0; !scenario_has("count") && i < ps.n; i++)
        buf_printf(&b, " %s=[%s]", shown(ps.v[i].name), shown(ps.v[i].value));
    field(&b, "fault", ps.error);
    if (scenario_has("all")) {
        struct str_list all = http_param_all(scenario_arena(), &ps, option("all"));
        for (size_t i = 0; i < all.n; i++)
            field(&b, "one", all.v[i]);
        field(&b, "last", http_param_last(&ps, option("all")));
        assert_int_equal(http_param_has(&ps, option("all")), all.n > 0);
    }
    scenario_print("%zu:%s", ps.n, shown_buf(&b));
}

static void basic(void)
{
    struct str user, password;
    if (http_basic_parse(scenario_arena(), word(1), &user, &password))
        scenario_print("[%s] [%s]", shown(user), shown(password));
    else
        scenario_print("none");
}

/* Compares the signatures of two URLs. The third and fourth words form a header. */
static void sign(void)
{
    struct http_header out[2][SIGV4_HEADERS_MAX];
    size_t n[2];
    for (size_t i = 0; i < 2; i++) {
        struct http_url u;
        struct err err = { 0 };
        const struct http_header h = { STR("A"), word(3 + i) };
        assert_true(http_url_parse(scenario_arena(), word(1 + i), &u, &err));
        const struct sigv4_request r = { STR("GET"),
                                         &u,
                                         &h,
                                         1,
                                         i ? STR_EMPTY : option("body"),
                                         i ? option("hash") : STR_EMPTY,
                                         STR("r"),
                                         STR("s"),
                                         { 0, 0 } };
        n[i] = sigv4_sign(scenario_arena(), &r, &(struct sigv4_credentials){ 0 }, out[i]);
    }
    scenario_print("%s",
                   str_eq(out[0][n[0] - 1].value, out[1][n[1] - 1].value) ? "alike" : "otherwise");
}

/* The arguments are the trusted networks, the peer address and the header's value. */
static void login(void)
{
    const struct http_header headers[] = { { STR("U"), word(3) }, { STR("Other"), STR("x") } };
    const struct http_request req = {
        .peer = word(2), .headers = headers, .headers_count = 2, .arena = scenario_arena()
    };
    struct proxy_auth l = { .from.n = PROXY_AUTH_NETWORKS_MAX };
    struct err err = { 0 };
    if (proxy_auth_init(&l, STR("U"), scenario_has("nowhere") ? (struct str){ 0 } : word(1), &err))
        scenario_print("[%s]", shown(proxy_auth_user(&l, &req)));
    else
        print_failure(&err);
}

static void print_response(struct http_response *res)
{
    struct buf b = { 0 };
    buf_printf(&b, "%d", res->status);
    for (size_t i = 0; i < res->headers_count; i++)
        field(&b, shown(res->headers[i].name), res->headers[i].value);
    field(&b, "body", buf_view(&res->body));
    scenario_print("%s", shown_buf(&b));
    buf_deinit(&res->body);
}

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
    struct http_route_match m = { .params_count = 1 };
    struct http_response res = { 0 };
    struct buf b = { 0 };
    enum http_route_result result = (scenario_has("exact") ? http_route_exact : http_route)(
        HTTP_ROUTES(table), req.method, word(2), scenario_arena(), &m);
    if (result != HTTP_ROUTE_FOUND) {
        assert_int_equal(m.params_count, 0);
        buf_c(&res.body, result == HTTP_ROUTE_OPTIONS ? "" : "old");
        http_respond_unrouted(&res, &req, result, &m, option("prefix"));
        print_response(&res);
        return;
    }
    buf_c(&b, m.route->pattern);
    for (size_t i = 0; i < m.params_count; i++)
        field(&b, shown(m.params[i].name), http_route_param(&m, m.params[i].name));
    scenario_print("%s", shown_buf(&b));
}

/* ---- Responses ---- */

/* One parser reads all responses of a scenario, as on one connection. */
static struct http_response_parser reader;

static struct str read_response(struct str bytes, size_t step)
{
    struct buf output = { 0 }, body = { 0 };
    struct err err = { 0 };
    struct str piece, part = STR_EMPTY;
    enum http_parser_state state = HTTP_PARSER_MORE;
    http_parser_begin(&reader);
    while (bytes.n && state == HTTP_PARSER_MORE) {
        part = str_sub(bytes, 0, step);
        bytes = str_from(bytes, step);
        while ((state = http_parser_feed(&reader, &part, &piece, &err)) == HTTP_PARSER_BODY)
            buf_str(&body, piece);
    }
    bool ok = state != HTTP_PARSER_FAILED && http_parser_eof(&reader, &err);
    buf_printf(&output, "%d", reader.status);
    if (ok)
        buf_printf(&output, " %s, %s, %zu left",
                   state == HTTP_PARSER_DONE ? "done" : "ends with the connection",
                   reader.keep_alive ? "stays" : "goes", part.n + bytes.n);
    field(&output, "body", arena_str_take(scenario_arena(), &body));
    field(&output, "X", ok ? http_parser_header(&reader, STR("X")) : STR_EMPTY);
    field(&output, "error", err_text(&err));
    return arena_str_take(scenario_arena(), &output);
}

/* Parses the response at once and, unless it is long, byte by byte. */
static void parse_response(void)
{
    struct str bytes = word(1), output = read_response(bytes, SIZE_MAX);
    if (bytes.n < 1000)
        assert_string_equal(read_response(bytes, 1).p, output.p);
    scenario_print("%s", output.p);
}

/* ---- configurations ---- */

static void print_object(const struct bind_type *type, const void *object)
{
    struct buf text = { 0 }, line = { 0 };
    struct yaml_emitter *e = yaml_emitter_new(&text);
    bind_emit(e, type, object);
    yaml_emit_finish(e);
    yaml_emitter_free(e);
    for (struct str rest = buf_view(&text), one; rest.n && str_split(&rest, '\n', &one);)
        buf_printf(&line, "%s%s",
                   !line.n                     ? ""
                   : line.p[line.n - 1] == ':' ? " "
                                               : ", ",
                   shown(str_trim(one)));
    scenario_print("%s", shown_buf(&line));
    buf_deinit(&text);
}

/* --show prints the configuration with its paths resolved against /etc. */
static void client(void)
{
    struct http_client_config c = { 0 };
    struct err err = { 0 };
    if (!words_bind(&http_client_config_bind, scenario_word(1), &c, &err) ||
        !http_client_config_check_build(&c, &err)) {
        print_failure(&err);
        return;
    }
    http_client_config_resolve(&c, STR("/etc"), scenario_arena());
    if (scenario_has("show"))
        print_object(&http_client_config_bind, &c);
}

static void urls(void)
{
    struct two {
        struct str open, secret;
    } c = { 0 };
    static const struct bind fields[] = {
        BIND_SCALAR(struct two, open, "open", "", &http_url_scalar, .always = true),
        BIND_SCALAR(struct two, secret, "secret", "", &http_secret_url_scalar, .always = true),
    };
    static const struct bind_type type = BIND_TYPE(struct two, fields);
    struct err err = { 0 };
    if (words_bind(&type, scenario_word(1), &c, &err))
        print_object(&type, &c);
    else
        print_failure(&err);
}

static void web(void)
{
    struct web_config c = { .tls_enabled = true, .rate_limit.burst = 9 };
    struct str text = scenario_word(1).n ? word(1) : scenario_more();
    struct err err = { 0 };
    if (!web_config_parse(scenario_arena(), text, STR("/etc"), NULL, &c, &err))
        print_failure(&err);
    else if (scenario_has("show"))
        print_object(&web_config_bind, &c);
    else
        scenario_print("TLS %d, client_auth %d, %zu users", c.tls_enabled, (int)c.tls.client_auth,
                       c.users.n);
}

static void cluster_tls(void)
{
    struct cluster_tls_config c = { .client.server_name = STR("old") };
    struct err err = { 0 };
    if (!cluster_tls_config_parse(scenario_arena(), scenario_more(), STR("/etc"), NULL, &c, &err)) {
        print_failure(&err);
        return;
    }
    const void *sides[] = { &c.server, &c.client };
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
        { "url", url },
        { "path", path },
        { "encode", encode },
        { "address", address },
        { "proxy", proxy },
        { "wanted", wanted },
        { "header", header },
        { "media", media },
        { "quality", quality },
        { "params", params },
        { "basic", basic },
        { "sign", sign },
        { "login", login },
        { "route", route },
        { "response", parse_response },
        { "client", client },
        { "urls", urls },
        { "web", web },
        { "cluster-tls", cluster_tls },
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/base/url/urls.scn",
                                         "tests/unit/io/http/messages.scn",
                                         "tests/unit/io/http/configs.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
