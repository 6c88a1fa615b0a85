/* Runs the scenarios for S3, GCS and Azure requests and responses. Configurations are given in
 * YAML. */
#include "longterm/objstore/rest.h"

#include "base/mem.h"
#include "lib/spy_bucket.h"
#include "longterm/objstore/azure_int.h"
#include "longterm/objstore/objstore_config.h"
#include "longterm/objstore/s3.h"

#define NOW ((struct wire_time){ 1742054401, 0 })

static struct {
    bool is_azure;
    struct s3_config s3;
    struct azure_target azure;
    struct yaml_doc doc;
} fixture;

static bool print_error_if_failed(bool ok, const struct err *err)
{
    if (!ok)
        scenario_print_err(err);
    return ok;
}

static struct str input(void)
{
    return scenario_more().n ? scenario_more() : scenario_word(1);
}

/* Parses the step's input, a YAML mapping without its braces, into `object`. Later steps use the
 * provider that `type` belongs to. */
static void read_config(const struct bind_type *type, void *object)
{
    struct binding binding = { .arena = scenario_arena() };
    struct err err;
    yaml_doc_deinit(&fixture.doc);
    fixture.doc = (struct yaml_doc){ 0 };
    if (!yaml_parse(&fixture.doc, arena_printf(scenario_arena(), "{%.*s}", STR_ARG(input())),
                    &err) ||
        !bind_document(&binding, type, fixture.doc.root, object, &err))
        fail_msg("%s", err.text);
    fixture.is_azure = type == &azure_config_bind;
}

/* ---- Provider selection ---- */

static void s3(void)
{
    struct err err;
    fixture.s3 = (struct s3_config){ 0 };
    read_config(&s3_config_bind, &fixture.s3);
    print_error_if_failed(s3_config_check(&fixture.s3, &err), &err);
}

/* gcs CONFIG [--emulator=]: converts a GCS configuration to an S3 one and prints its main
 * settings. */
static void gcs(void)
{
    struct gcs_config config = { 0 };
    read_config(&gcs_config_bind, &config);
    fixture.s3 = s3_config_from_gcs(&config, scenario_option("emulator"));
    scenario_print("region %.*s, parts of %llu bytes, %lld retries, idle for %lld ms",
                   STR_ARG(fixture.s3.region), (unsigned long long)fixture.s3.part_size,
                   (long long)fixture.s3.max_retries,
                   (long long)fixture.s3.http_config.idle_conn_timeout_ms);
}

static void azure(void)
{
    struct azure_config config = { 0 };
    struct err err;
    read_config(&azure_config_bind, &config);
    if (print_error_if_failed(
            azure_target_from_config(scenario_arena(), &config, &fixture.azure, &err), &err))
        scenario_print("%s as %.*s, key \"%s\", signature \"%.*s\"", fixture.azure.url.p,
                       STR_ARG(fixture.azure.account), fixture.azure.key.p,
                       STR_ARG(fixture.azure.sas));
}

/* ---- Requests ---- */

/* request KIND METHOD [NAME] [--query=] [--range=] [--body=] [--md5=] [--sha256=] [--region=]
 * [--signed]: builds a request for the configured provider and prints its URL and headers. Nothing
 * is sent. */
static void send_request(void)
{
    static const struct str kinds[] = { STR_INIT("plain"), STR_INIT("reads"), STR_INIT("creates"),
                                        STR_INIT("part"), STR_INIT("removes") };
    static const struct sigv4_credentials keys = { .access_key = STR_INIT("AK"),
                                                   .secret_key = STR_INIT("SK") };
    const struct rest_operation requested = { .kind = (enum rest_kind)str_index(
                                                  kinds, ARRAY_LEN(kinds), scenario_word(1)),
                                              .method = scenario_word(2).p,
                                              .name = scenario_word(3),
                                              .query = scenario_option("query"),
                                              .range = scenario_option("range"),
                                              .body = scenario_option("body"),
                                              .md5 = scenario_option("md5"),
                                              .sha256 = scenario_option("sha256") };
    const struct s3_target place = { .config = &fixture.s3,
                                     .region = scenario_option("region"),
                                     .sse_key = STR("key"),
                                     .credentials = scenario_has("signed") ? &keys : NULL,
                                     .now = NOW };
    struct rest_request request;
    struct err err;

    if (!print_error_if_failed(
            fixture.is_azure
                ? azure_request(scenario_arena(), &fixture.azure, NOW, &requested, &request, &err)
                : s3_request(scenario_arena(), &place, &requested, &request, &err),
            &err))
        return;

    scenario_print("%s%s", request.url.p, request.url_is_secret ? " (secret)" : "");
    for (size_t i = 0; i < request.headers_count; i++)
        scenario_print("%.*s: %.*s", STR_ARG(request.headers[i].name),
                       STR_ARG(request.headers[i].value));
}

/* query [DIRECTORY] [--recursive] [--after=]: prints the query string of a listing request. */
static void query(void)
{
    const bool recursive = scenario_has("recursive");
    scenario_print("%s", (fixture.is_azure
                              ? azure_list_query(scenario_arena(), scenario_word(1), recursive,
                                                 scenario_option("after"))
                              : s3_list_query(scenario_arena(), &fixture.s3, scenario_word(1),
                                              recursive, scenario_option("after")))
                             .p);
}

/* Prints the requests of a two-part upload. */
static void parts(void)
{
    if (fixture.is_azure)
        scenario_print("%s\n%s", azure_part_query(scenario_arena(), 1).p,
                       azure_join_body(scenario_arena(), 2).p);
    else
        scenario_print(
            "%s",
            s3_complete_body(scenario_arena(), (struct str[]){ STR("\"a\""), STR("b") }, 2).p);
}

/* headers: adds too many headers to a request. Room for those of the signature must remain. */
static void headers(void)
{
    struct rest_request request = { 0 };
    for (size_t i = 0; i < REST_HEADERS_MAX; i++)
        rest_header(&request, STR("name"), STR("value"));
    scenario_print("room for %zu more", REST_HEADERS_MAX - request.headers_count);
    assert_int_equal(request.headers_count + SIGV4_HEADERS_MAX, REST_HEADERS_MAX);
}

/* ---- Responses ---- */

static bool print_object(void *arg, const struct bucket_object *object, struct err *err)
{
    (void)arg;
    scenario_print("%.*s: %llu bytes at %lld", STR_ARG(object->name),
                   (unsigned long long)object->size_bytes, (long long)object->modified_ms);
    return !scenario_has("one") || err_set(err, ERR_LIMIT, "enough");
}

/* page XML [--directory=] [--one]: parses a page of a listing, and prints its objects and the
 * marker of the next page. With --one, the callback fails after the first object. */
static void page(void)
{
    struct str after = STR("untouched");
    struct err err;
    if (print_error_if_failed(
            fixture.is_azure
                ? azure_list_page(scenario_arena(), input(), print_object, NULL, &after, &err)
                : s3_list_page(scenario_arena(), &fixture.s3, scenario_option("directory"), input(),
                               print_object, NULL, &after, &err),
            &err))
        scenario_print("next: %.*s.", STR_ARG(after));
}

static void region(void)
{
    const struct str found = s3_region_in(scenario_arena(), input());
    scenario_print("%.*s", STR_ARG(found));
}

/* rejected [XML] --status=N: prints the error that results from this HTTP response. */
static void rejected(void)
{
    struct err err;
    assert_false(print_error_if_failed(
        rest_response_error(scenario_arena(), (int)scenario_number("status", 0), input(), &err),
        &err));
}

/* ---- objstore.yml ---- */

/* A fake environment. Variables whose names start with "no" are unset. Any other has the value "v"
 * followed by the length of its name. */
static struct str environment(const char *name)
{
    return str_starts(str_c(name), STR("no"))
               ? (struct str){ 0 }
               : arena_printf(scenario_arena(), "v%zu", strlen(name));
}

/* Implements "expand TEXT" and "expand --name=N", which uses a variable name of N characters. The
 * input is not NUL-terminated. */
static void expand(void)
{
    const int n = (int)scenario_number("name", 0);
    const struct str text = n ? arena_printf(scenario_arena(), "$(%0*d)", n, 0) : input();
    char *exact = mem_dup(text.p, text.n);
    struct buf out = { 0 };
    struct err err;
    if (print_error_if_failed(objstore_expand(str_of(exact, text.n), environment, &out, &err),
                              &err))
        scenario_print("%s", str_eq(buf_view(&out), text) ? "as it was" : out.p);
    buf_deinit(&out);
    mem_free(exact);
}

static void open_store(void)
{
    struct err err;
    struct objstore *objstore = objstore_open(input(), environment, site.fs, STR("test"), &err);
    if (print_error_if_failed(objstore != NULL, &err))
        scenario_print("name \"%.*s\", directory \"%.*s\", prefix \"%s\"",
                       STR_ARG(objstore_name(objstore)), STR_ARG(objstore_dir(objstore)),
                       buf_view(&objstore_bucket(objstore)->prefix).p);
    objstore_free(objstore);
}

static void end(void)
{
    yaml_doc_deinit(&fixture.doc);
    memset(&fixture, 0, sizeof fixture);
    spy_bucket_end();
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "s3", s3 },
        { "gcs", gcs },
        { "azure", azure },
        { "request", send_request },
        { "query", query },
        { "parts", parts },
        { "headers", headers },
        { "page", page },
        { "region", region },
        { "rejected", rejected },
        { "expand", expand },
        { "open", open_store },
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/longterm/objstore/rest.scn",
                                         "tests/unit/longterm/objstore/s3.scn",
                                         "tests/unit/longterm/objstore/azure.scn",
                                         "tests/unit/longterm/objstore/objstore_config.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ spy_bucket_begin, end, commands }, paths);
}
