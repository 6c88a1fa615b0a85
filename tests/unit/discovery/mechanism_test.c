/* Runs the provider scenarios. Each step delivers one event and prints the mechanism's requests and
 * group changes.
 *
 * Bodies are written in YAML and sent as JSON or XML. {repeat: N, of: X} is a list of N copies of
 * X, in which "$" in strings counts from 1.  */
#include "lib/scenario.h"

#include "base/json/tree.h"
#include "base/url/ip.h"
#include "base/yaml/doc.h"
#include "discovery/discovery_config_int.h"
#include "discovery/mechanism.h"
#include "lib/memfs.h"
#include "model/duration.h"

#include <stdlib.h>

#define LIST_MAX 256 /* Capacity of each list in a scenario. */
#define START_MS 1000

struct reply {
    struct str to;     /* A substring that identifies the request. */
    int status;        /* Zero means a transport error, whose text is in the body. */
    struct str header; /* "Name:value" */
    struct str body;
};

struct open_request {
    struct str text;
    struct sd_request *request;
};

struct run { /* A mechanism and its simulated I/O driver. */
    struct mechanism *mechanism;
    bool quiet, has_received;
    mono_ms now, wake;
    struct open_request open[LIST_MAX];
    size_t open_count;
    struct str groups[LIST_MAX]; /* The groups as last printed. */
    size_t groups_count;
};

static struct {
    struct memfs *files;
    bool (*stat)(struct fs *fs, struct str path, struct fs_stat *st,
                 struct err *err); /* The file system's original stat(). */
    struct metric_registry *metrics;
    struct mechanism_env env;
    const char *environ[LIST_MAX];
    struct yaml_doc doc;
    struct discovery_walk provider;
    struct run run;
    struct reply replies[LIST_MAX]; /* All replies since the start. */
    size_t replies_count;
} fixture;

static struct str move_to_arena(struct buf *out)
{
    return arena_str_take(scenario_arena(), out);
}

/* Returns argument i of the step, or the step's body if there is no such argument. */
static struct str argument_or_body(size_t i)
{
    return scenario_word(i).n ? scenario_word(i) : scenario_more();
}

/* ---- Bodies ---- */

/* Converts YAML to JSON. copy_number replaces a "$" at the end of a string. */
static json_t *to_json(const struct yaml_node *node, int64_t copy_number)
{
    const struct yaml_node *repeat = yaml_get(node, STR("repeat"));
    if (repeat) {
        json_t *copies = json_array();
        for (int64_t i = 1; i <= repeat->i; i++)
            json_array_append_new(copies, to_json(yaml_get(node, STR("of")), i));
        return copies;
    }
    if (node->kind == YAML_SEQUENCE) {
        json_t *array = json_array();
        for (size_t i = 0; i < node->n; i++)
            json_array_append_new(array, to_json(node->items[i], copy_number));
        return array;
    }
    if (node->kind == YAML_MAPPING) {
        json_t *object = json_object();
        for (size_t i = 0; i < node->n; i++)
            json_object_set_new(object, node->pairs[i].key->text.p,
                                to_json(node->pairs[i].value, copy_number));
        return object;
    }

    /* Only "true" and "false" become booleans. Shorter forms, such as "no", remain strings. */
    if (node->kind == YAML_BOOL && node->text.n >= strlen("true"))
        return json_boolean(node->b);
    if (node->kind == YAML_INT)
        return json_integer(node->i);
    if (node->kind == YAML_FLOAT)
        return json_real(node->f);
    if (node->kind == YAML_NULL)
        return json_null();
    if (str_ends(node->text, STR("$")))
        return json_sprintf("%.*s%d", (int)node->text.n - 1, node->text.p, (int)copy_number);
    return json_string(node->text.p);
}

static json_t *read_value(struct str text)
{
    struct yaml_doc doc;
    struct err err = { 0 };
    if (!yaml_parse(&doc, text, &err))
        fail_msg("%.*s: %s", STR_ARG(text), err.text);
    json_t *value = doc.root ? to_json(doc.root, /*copy_number=*/0) : json_object();
    yaml_doc_deinit(&doc);
    return value;
}

/* Writes a value as XML. A list becomes a repeated element. */
static void write_xml(struct buf *out, const char *name, json_t *value)
{
    const char *key;
    json_t *inner;
    for (size_t i = 0; i < json_array_size(value); i++)
        write_xml(out, name, json_array_get(value, i));
    if (json_is_array(value))
        return;
    buf_printf(out, "<%s>%.*s", name, STR_ARG(js_scalar(scenario_arena(), value)));
    json_object_foreach (value, key, inner)
        write_xml(out, key, inner);
    buf_printf(out, "</%.*s>", (int)strcspn(name, " "), name);
}

/* Writes a value in XML-RPC encoding. Every scalar becomes a string. */
static void write_xml_rpc(struct buf *out, json_t *value)
{
    const char *type = "string";
    if (json_is_array(value))
        type = "array";
    else if (json_is_object(value))
        type = "struct";

    const char *key;
    json_t *inner;
    buf_printf(out, "<value><%s>%.*s", type, STR_ARG(js_scalar(scenario_arena(), value)));
    buf_c(out, json_array_size(value) ? "<data>" : "");
    for (size_t i = 0; i < json_array_size(value); i++)
        write_xml_rpc(out, json_array_get(value, i));
    buf_c(out, json_array_size(value) ? "</data>" : "");
    json_object_foreach (value, key, inner) {
        buf_printf(out, "<member><name>%s</name>", key);
        write_xml_rpc(out, inner);
        buf_c(out, "</member>");
    }
    buf_printf(out, "</%s></value>", type);
}

/* Encodes the value and releases the caller's reference. */
static struct str encode_body(json_t *value)
{
    struct buf out = { 0 };
    char *text = json_dumps(value, JSON_ENCODE_ANY);
    if (scenario_has("xml")) {
        write_xml(&out, "answer", value);
    } else if (scenario_has("rpc")) {
        buf_c(&out, "<methodResponse><params><param>");
        write_xml_rpc(&out, value);
        buf_c(&out, "</param></params></methodResponse>");
    } else {
        buf_c(&out, text);
    }
    free(text);
    json_decref(value);
    return move_to_arena(&out);
}

/* Parses a Kubernetes object written as "namespace/name@version {other members}". */
static json_t *read_object(struct str text)
{
    struct str version, name;
    assert_true(str_split(&text, ' ', &version));
    assert_true(str_split(&version, '@', &name));

    if (version.n == 0)
        version = STR("1");
    struct str namespace_name = STR("");
    const size_t slash = str_find_byte(name, '/');
    if (slash != STR_NPOS) {
        namespace_name = str_sub(name, 0, slash);
        name = str_from(name, slash + 1);
    }

    json_t *object = read_value(text);
    json_t *meta = json_pack("{s:{s:s%,s:s%,s:s%}}", "metadata", "namespace", namespace_name.p,
                             namespace_name.n, "name", name.p, name.n, "resourceVersion", version.p,
                             version.n);
    json_object_update_recursive(object, meta);
    json_decref(meta);
    return object;
}

/* ---- Output ---- */

/* Appends the credentials, TLS and proxy settings of an HTTP client. */
static void write_client(struct buf *out, const struct http_client_config *config)
{
    const struct http_tls_config *tls = &config->tls_config;
    const struct http_authorization *token =
        config->authorization ? config->authorization : &(struct http_authorization){ 0 };
    const struct http_basic_auth *basic =
        config->basic_auth ? config->basic_auth : &(struct http_basic_auth){ 0 };
    const struct label texts[] = {
        { STR("type"), token->type },
        { STR("token"), token->credentials },
        { STR("user"), basic->username },
        { STR("token_file"), token->credentials_file },
        { STR("password"), basic->password },
        { STR("ca"), tls->ca },
        { STR("ca_file"), tls->ca_file },
        { STR("cert"), tls->cert },
        { STR("cert_file"), tls->cert_file },
        { STR("key"), tls->key },
        { STR("key_file"), tls->key_file },
        { STR("server_name"), tls->server_name },
        { STR("proxy"), config->proxy.proxy_url },
    };

    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        if (texts[i].value.n)
            buf_printf(out, ", %s=%.*s", texts[i].name.p, STR_ARG(texts[i].value));
    buf_c(out, tls->insecure_skip_verify ? ", insecure_skip_verify" : "");
    buf_c(out, config->proxy.proxy_from_environment ? ", by the environment's proxy" : "");
    buf_c(out, config->follow_redirects ? "" : ", without redirects");
}

static struct str format_duration(int64_t ms)
{
    struct buf out = { 0 };
    duration_write(&out, ms);
    return move_to_arena(&out);
}

static struct str format_request(const struct sd_request *request)
{
    static const char *const kinds[] = {
        [SD_REQUEST_DNS] = "DNS",
        [SD_REQUEST_WATCH_DIR] = "watch",
        [SD_REQUEST_ZOOKEEPER] = "zookeeper",
        [SD_REQUEST_COMMAND] = "run",
    };
    struct buf out = { 0 };

    buf_printf(&out, "%s %.*s",
               request->kind == SD_REQUEST_HTTP ? request->method.p : kinds[request->kind],
               STR_ARG(request->url));
    if (request->kind == SD_REQUEST_DNS)
        buf_printf(&out, " type %d", (int)request->dns_type);
    if (request->unix_socket.n)
        buf_printf(&out, " at %.*s", STR_ARG(request->unix_socket));
    if (request->timeout_ms)
        buf_printf(&out, " within %s", format_duration(request->timeout_ms).p);
    write_client(&out, request->http);
    for (size_t i = 0; i < request->headers_count; i++)
        buf_printf(&out, "\n  %.*s: %.*s", STR_ARG(request->headers[i].name),
                   STR_ARG(request->headers[i].value));
    if (request->kind == SD_REQUEST_HTTP && request->body.n)
        buf_printf(&out, "\n  %.*s", STR_ARG(request->body));
    return move_to_arena(&out);
}

static struct str format_labels(struct labels labels)
{
    struct buf out = { 0 };
    for (size_t i = 0; i < labels.n; i++) {
        if (i > 0)
            buf_c(&out, ", ");
        buf_printf(&out, "%.*s=%.*s", STR_ARG(labels.v[i].name), STR_ARG(labels.v[i].value));
    }
    return move_to_arena(&out);
}

static struct str format_group(const struct target_group *group)
{
    struct buf out = { 0 };
    struct str *targets =
        arena_alloc_array(scenario_arena(), group->targets_count, sizeof *targets);
    buf_printf(&out, "%.*s {%s}", STR_ARG(group->source), format_labels(group->labels).p);
    for (size_t i = 0; i < group->targets_count; i++)
        targets[i] = format_labels(group->targets[i]);
    str_sort(targets, group->targets_count);
    for (size_t i = 0; i < group->targets_count; i++)
        buf_printf(&out, "\n- %s", targets[i].p);
    return move_to_arena(&out);
}

/* Prints the target groups that have changed since the last call. */
static void print_groups(struct run *run)
{
    struct str current[LIST_MAX];
    size_t count = 0, updates = 0;
    const struct target_group *group;
    for (size_t i = 0; (group = map_next(&run->mechanism->groups, &i)) != NULL;)
        current[count++] = format_group(group);
    str_sort(current, count);
    for (size_t i = 0; i < run->groups_count; i++) {
        struct str source = str_sub(run->groups[i], 0, str_find(run->groups[i], STR(" {")));
        if (!map_get(&run->mechanism->groups, source)) {
            scenario_print("%.*s is gone", STR_ARG(source));
            updates++;
        }
    }

    for (size_t i = 0; i < count; i++)
        if (!str_among(run->groups, run->groups_count, current[i])) {
            scenario_print("%s", current[i].p);
            updates++;
        }
    assert_int_equal(run->mechanism->changed, updates > 0);
    memcpy(run->groups, current, count * sizeof *current);
    run->groups_count = count;
}

/* ---- Simulated I/O driver ---- */

static int compare_requests(const void *a, const void *b)
{
    return str_cmp(((const struct open_request *)a)->text, ((const struct open_request *)b)->text);
}

static void close_request(struct run *run, const struct sd_request *request)
{
    size_t i = 0;
    while (i < run->open_count && run->open[i].request != request)
        i++;
    assert_true(i < run->open_count);
    memmove(&run->open[i], &run->open[i + 1], (--run->open_count - i) * sizeof *run->open);
}

/* Accepts the requests that the mechanism has cancelled or started, and prints all changes. */
static void collect_effects(struct run *run)
{
    struct mechanism *mechanism = run->mechanism;
    for (struct sd_request *request; (request = mechanism->dropped) != NULL;
         sd_request_free(request)) {
        mechanism->dropped = request->next;
        close_request(run, request);
        if (!run->quiet)
            scenario_print("drops %.*s", STR_ARG(request->url));
    }

    size_t first_new = run->open_count;
    for (; mechanism->requests; mechanism->requests = mechanism->requests->next)
        run->open[run->open_count++] =
            (struct open_request){ format_request(mechanism->requests), mechanism->requests };
    qsort(run->open + first_new, run->open_count - first_new, sizeof *run->open, compare_requests);
    bool has_new_data = mechanism->received;
    run->has_received |= has_new_data;
    mechanism->received = false;
    if (run->quiet)
        return;

    for (size_t i = first_new; i < run->open_count; i++)
        scenario_print("%s", run->open[i].text.p);
    print_groups(run);
    if (has_new_data)
        scenario_print(mechanism->partial ? "received partial data" : "received data");
    if (mechanism->wake.ms != run->wake.ms) {
        if (mechanism->wake.ms == MONO_NEVER.ms)
            scenario_print("wakes no more");
        else
            scenario_print("wakes in %s", format_duration(mechanism->wake.ms - run->now.ms).p);
    }
    run->wake = mechanism->wake;
    mechanism->changed = false;
}

/* Sets the mechanism's clocks before an event, and returns the mechanism. */
static struct mechanism *with_current_time(struct run *run)
{
    run->mechanism->now = run->now;
    run->mechanism->wall = wire_time_from_ms(1700000000000 + run->now.ms - START_MS);
    return run->mechanism;
}

/* Starts the configured provider. If `quiet` is true, its requests and targets are not printed. */
static void launch(struct run *run, bool quiet)
{
    *run = (struct run){ .quiet = quiet, .now = { START_MS }, .wake = MONO_NEVER };
    run->mechanism =
        mechanism_new(fixture.provider.kind, fixture.provider.config, &fixture.env, STR("job"));
    run->mechanism->type->start(with_current_time(run));
    collect_effects(run);
}

/* Stops the mechanism, which must cancel all requests in flight. */
static void stop(struct run *run)
{
    if (run->mechanism) {
        mechanism_stop(run->mechanism);
        for (const struct sd_request *request = run->mechanism->dropped; request;
             request = request->next)
            close_request(run, request);
        assert_int_equal(run->open_count, 0);
    }
    mechanism_free(run->mechanism);
    *run = (struct run){ 0 };
}

static struct sd_request *find_request(const struct run *run, struct str part)
{
    for (size_t i = 0; i < run->open_count; i++)
        if (str_contains(run->open[i].text, part))
            return run->open[i].request;
    return NULL;
}

static struct sd_request *expect_request(struct str part)
{
    struct sd_request *request = find_request(&fixture.run, part);
    if (!request)
        fail_msg("no request had \"%.*s\"", STR_ARG(part));
    return request;
}

/* Completes an open request with the reply. */
static void deliver(struct run *run, struct sd_request *request, struct reply reply)
{
    struct http_header *headers = arena_alloc_array(&request->arena, 2, sizeof *headers);
    size_t colon = str_find_byte(reply.header, ':');
    headers[0] =
        (struct http_header){ str_sub(reply.header, 0, colon), str_from(reply.header, colon + 1) };
    headers[1] = (struct http_header){ STR("Content-Type"), STR("application/json") };
    request->response = (struct sd_response){
        .arrived = reply.status, .status = reply.status, .headers = headers, .headers_count = 2
    };
    if (!reply.status)
        err_set(&request->response.err, ERR_IO, "%.*s", STR_ARG(reply.body));
    else if (!request->streamed)
        buf_str(&request->response.body, reply.body);
    else if (reply.body.n &&
             !run->mechanism->type->on_data(with_current_time(run), request, reply.body) &&
             !run->quiet)
        scenario_print("stops reading");
    close_request(run, request);
    run->mechanism->type->on_response(with_current_time(run), request);
    collect_effects(run);
}

/* ---- Configurations ---- */

/* Stops the mechanism and parses the text as one entry of KIND_sd_configs. */
static bool configure(struct str kind, struct str text, struct err *err)
{
    struct arena *arena = scenario_arena();
    struct discovery_configs *configs = ARENA_NEW(arena, struct discovery_configs);
    stop(&fixture.run);
    yaml_doc_deinit(&fixture.doc);

    if (!yaml_parse(&fixture.doc, arena_printf(arena, "%s_sd_configs: [%s]", kind.p, text.p),
                    err) ||
        !bind_document(&(struct binding){ .arena = arena }, &discovery_configs_bind,
                       fixture.doc.root, configs, err))
        return false;

    discovery_configs_resolve(configs, STR("/etc"), arena);
    fixture.provider = (struct discovery_walk){ 0 };
    return discovery_configs_next(configs, &fixture.provider);
}

/* Returns the error of a configuration, or "valid". */
static const char *check_config(struct str kind, struct str text)
{
    struct err err = { 0 };
    return configure(kind, text, &err) ? "valid" : arena_cstr(scenario_arena(), str_c(err.text));
}

/* check-config KIND CONFIGURATION */
static void check(void)
{
    scenario_print("%s", check_config(scenario_word(1), argument_or_body(2)));
}

/* check-required-fields KIND CONFIGURATION: checks the configuration unchanged, with each value
 * empty in turn, and with an invalid HTTP configuration. */
static void check_each_required_field(void)
{
    json_t *config = read_value(argument_or_body(2)), *value;
    const char *key;
    check();
    json_object_foreach (config, key, value) {
        json_t *incomplete = json_copy(config);
        json_object_set_new(incomplete, key, json_null());
        scenario_print("no %s: %s", key, check_config(scenario_word(1), encode_body(incomplete)));
    }
    json_object_update_new(config, read_value(STR("{bearer_token: a, bearer_token_file: b}")));
    const char *http_error = check_config(scenario_word(1), encode_body(config));
    scenario_print("two tokens: %s",
                   strstr(http_error, "unknown key") ? "there is no http block" : http_error);
}

/* ---- Events ---- */

/* start KIND CONFIGURATION [--quiet]: replaces the running mechanism. */
static void start(void)
{
    struct err err = { 0 };
    if (!configure(scenario_word(1), argument_or_body(2), &err))
        fail_msg("%s: %s", argument_or_body(2).p, err.text);
    fixture.replies_count = 0;
    launch(&fixture.run, scenario_has("quiet"));
    fixture.run.quiet = false;
}

/* Answers the open request that contains the step's first argument, and records the reply for
 * replay-with-each-reply-failing. */
static void send_reply(struct str body)
{
    struct reply reply = { .to = scenario_word(1),
                           .status = (int)scenario_number("status", 200),
                           .header = scenario_option("header"),
                           .body = body };
    fixture.replies[fixture.replies_count++] = reply;
    fixture.run.quiet = scenario_has("quiet");
    deliver(&fixture.run, expect_request(reply.to), reply);
    fixture.run.quiet = false;
}

/* reply-to PART BODY [--status=200] [--header=Name:value] [--xml | --rpc | --raw] [--quiet]:
 * answers the open request that contains PART. BODY is YAML and is sent as JSON, unless an
 * option selects XML, XML-RPC or the unchanged text. */
static void reply_to_request(void)
{
    send_reply(scenario_has("raw") ? argument_or_body(2)
                                   : encode_body(read_value(argument_or_body(2))));
}

/* replay-with-each-reply-failing [--status=500]: replays the scenario once for each reply, with
 * that reply replaced by an error whose body is "no". Prints a line only if the provider still
 * reports data or has open requests. */
static void corrupt_each_reply(void)
{
    for (size_t failing = 0; failing < fixture.replies_count; failing++) {
        struct run run;
        struct sd_request *request;
        launch(&run, /*quiet=*/true);
        for (size_t i = 0; i < fixture.replies_count &&
                           (request = find_request(&run, fixture.replies[i].to)) != NULL;
             i++) {
            const struct reply failure = { .status = (int)scenario_number("status", 500),
                                           .body = STR("no") };
            deliver(&run, request, i == failing ? failure : fixture.replies[i]);
        }
        if (run.has_received || run.open_count)
            scenario_print("continues after a failure of %s", fixture.replies[failing].to.p);
        stop(&run);
    }
}

/* advance-clock SPAN: advances the clock. wake: advances it to the mechanism's wake-up time. */
static void pass(void)
{
    fixture.run.now = mono_add(fixture.run.now, scenario_ms(scenario_word(1)));
}

static void wake(void)
{
    struct run *run = &fixture.run;
    assert_true(run->mechanism->wake.ms != MONO_NEVER.ms);
    run->now = mono_before(run->now, run->mechanism->wake) ? run->mechanism->wake : run->now;
    run->wake = run->mechanism->wake = MONO_NEVER;
    run->quiet = scenario_has("quiet");
    run->mechanism->type->wake(with_current_time(run));
    collect_effects(run);
    run->quiet = false;
}

/* Delivers part of a response to the open request that contains the step's first argument. */
static void stream(struct str bytes)
{
    if (!fixture.run.mechanism->type->on_data(with_current_time(&fixture.run),
                                              expect_request(scenario_word(1)), bytes))
        scenario_print("stops reading");
    collect_effects(&fixture.run);
}

/* fragment PART BYTES */
static void send_fragment(void)
{
    stream(argument_or_body(2));
}

/* watch-event PART TYPE OBJECT: delivers a Kubernetes watch event. */
static void event(void)
{
    stream(encode_body(json_pack("{s:s,s:o}", "type", scenario_word(2).p, "object",
                                 read_object(argument_or_body(3)))));
}

/* reply-with-list PART [--continue=TOKEN]: delivers one Kubernetes object per line. Indented
 * lines continue the previous object. */
static void list(void)
{
    json_t *items = json_array();
    for (struct str rest = scenario_more(); rest.n;) {
        size_t length = 1;
        while (length < rest.n && (rest.p[length - 1] != '\n' || rest.p[length] == ' '))
            length++;
        json_array_append_new(items, read_object(str_trim(str_sub(rest, 0, length))));
        rest = str_from(rest, length);
    }
    send_reply(encode_body(
        json_pack("{s:o,s:{s:s,s:s*}}", "items", items, "metadata", "resourceVersion", "5",
                  "continue", scenario_has("continue") ? scenario_option("continue").p : NULL)));
}

/* resolve PART [RECORD...] [--unknown]: each record is an address or a name. --unknown reports that
 * the name does not exist. */
static void resolve(void)
{
    struct sd_request *request = expect_request(scenario_word(1));
    size_t count = 0;
    while (scenario_word(2 + count).n)
        count++;

    struct dns_record *records = arena_alloc_array(&request->arena, count, sizeof *records);
    for (size_t i = 0; i < count; i++)
        if (!ip_parse(scenario_word(2 + i), &records[i].ip))
            records[i] =
                (struct dns_record){ .name = arena_str(&request->arena, scenario_word(2 + i)),
                                     .port = 9100 };
    request->response = (struct sd_response){ .arrived = !scenario_has("unknown"),
                                              .records = records,
                                              .records_count = count };
    if (!request->response.arrived)
        err_set(&request->response.err, ERR_NOT_FOUND, "no such host");

    close_request(&fixture.run, request);
    fixture.run.mechanism->type->on_response(with_current_time(&fixture.run), request);
    collect_effects(&fixture.run);
}

/* ---- Environment ---- */

/* file PATH TEXT; remove PATH; env NAME=VALUE...: env replaces the whole environment. */
static void put_file(void)
{
    memfs_put(fixture.files, scenario_word(1), argument_or_body(2));
}

static void remove_file(void)
{
    assert_true(fixture.env.fs->remove(fixture.env.fs, scenario_word(1), &(struct err){ 0 }));
}

static void set_environment(void)
{
    memset(fixture.environ, 0, sizeof fixture.environ);
    for (size_t i = 1; scenario_word(i).n; i++)
        fixture.environ[i - 1] = scenario_word(i).p;
}

/* let NAME TEXT [--times=1]: makes NAME an alias for TEXT, repeated the given number of times. */
static void let(void)
{
    struct buf text = { 0 };
    for (int64_t i = scenario_number("times", 1); i > 0; i--)
        buf_str(&text, scenario_word(2));
    scenario_alias(scenario_word(1), move_to_arena(&text));
}

static void metrics(void)
{
    scenario_print_metrics(fixture.metrics, scenario_word(1));
}

static bool stat_with_time(struct fs *fs, struct str path, struct fs_stat *st, struct err *err)
{
    bool ok = fixture.stat(fs, path, st, err);
    st->mtime_ms = 1700000000999;
    return ok;
}

static void begin(void)
{
    memset(&fixture, 0, sizeof fixture);
    fixture.files = memfs_new();
    fixture.metrics = metric_registry_new();
    fixture.env = (struct mechanism_env){ .fs = memfs_fs(fixture.files),
                                          .environ = fixture.environ,
                                          .host_name = STR("here"),
                                          .stats = discovery_stats_new(fixture.metrics),
                                          .seed = 1 };
    fixture.stat = fixture.env.fs->stat;
    fixture.env.fs->stat = stat_with_time;
}

static void end(void)
{
    stop(&fixture.run);
    yaml_doc_deinit(&fixture.doc);
    metric_registry_free(fixture.metrics);
    discovery_stats_free(fixture.env.stats);
    memfs_free(fixture.files);
    memset(&fixture, 0, sizeof fixture);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "check-config", check },
        { "check-required-fields", check_each_required_field },
        { "start", start },
        { "reply-to", reply_to_request },
        { "replay-with-each-reply-failing", corrupt_each_reply },
        { "advance-clock", pass },
        { "wake", wake },
        { "fragment", send_fragment },
        { "watch-event", event },
        { "reply-with-list", list },
        { "resolve", resolve },
        { "file", put_file },
        { "env", set_environment },
        { "remove", remove_file },
        { "let", let },
        { "metrics", metrics },
        { 0 },
    };
    static const char *const paths[] = {
        "tests/unit/discovery/providers/checks.scn",
        "tests/unit/discovery/providers/plain.scn",
        "tests/unit/discovery/providers/registries.scn",
        "tests/unit/discovery/providers/docker.scn",
        "tests/unit/discovery/providers/aws.scn",
        "tests/unit/discovery/providers/authenticated.scn",
        "tests/unit/discovery/providers/clouds.scn",
        "tests/unit/discovery/kubernetes/watches.scn",
        "tests/unit/discovery/kubernetes/roles.scn",
        NULL,
    };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
