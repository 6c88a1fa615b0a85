/* Runs the provider scenarios. Each step delivers one event and prints the mechanism's requests and
 * group changes.
 *
 * Bodies are written in YAML and sent as JSON or XML. {repeat: N, of: X} is a list of N copies of
 * X, in which "$" in strings counts from 1. In label names, "~" stands for "__meta_KIND_". */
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
    struct mechanism *m;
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
    struct mechanism_env fixture;
    const char *environ[LIST_MAX];
    struct yaml_doc doc;
    struct discovery_walk found;
    struct run run;
    struct reply replies[LIST_MAX]; /* All replies since the start. */
    size_t replies_count;
} w;

static struct str kept(struct buf *b)
{
    return arena_str_take(scenario_arena(), b);
}

/* Returns argument i of the step, or the step's body if there is no such argument. */
static struct str given(size_t i)
{
    return scenario_word(i).n ? scenario_word(i) : scenario_more();
}

/* ---- Bodies ---- */

static json_t *to_json(const struct yaml_node *n, int64_t number)
{
    const struct yaml_node *times = yaml_get(n, STR("repeat"));
    json_t *all = n->kind == YAML_SEQUENCE || times ? json_array()
                  : n->kind == YAML_MAPPING         ? json_object()
                                                    : NULL;
    for (int64_t i = 1; times && i <= times->i; i++)
        json_array_append_new(all, to_json(yaml_get(n, STR("of")), i));
    for (size_t i = 0; !times && i < n->n; i++)
        if (n->kind == YAML_SEQUENCE)
            json_array_append_new(all, to_json(n->items[i], number));
        else
            json_object_set_new(all, n->pairs[i].key->text.p, to_json(n->pairs[i].value, number));
    if (all)
        return all;
    if (n->kind == YAML_BOOL && n->text.n > strlen("yes"))
        return json_boolean(n->b);
    if (n->kind == YAML_INT || n->kind == YAML_FLOAT)
        return n->kind == YAML_INT ? json_integer(n->i) : json_real(n->f);
    if (str_ends(n->text, STR("$")))
        return json_sprintf("%.*s%d", (int)n->text.n - 1, n->text.p, (int)number);
    return n->kind == YAML_NULL ? json_null() : json_string(n->text.p);
}

static json_t *read_value(struct str text)
{
    struct yaml_doc doc;
    struct err err = { 0 };
    if (!yaml_parse(&doc, text, &err))
        fail_msg("%.*s: %s", STR_ARG(text), err.text);
    json_t *value = doc.root ? to_json(doc.root, 0) : json_object();
    yaml_doc_deinit(&doc);
    return value;
}

/* Writes a value as XML. A list becomes a repeated element. */
static void write_xml(struct buf *b, const char *name, json_t *value)
{
    const char *key;
    json_t *inner;
    for (size_t i = 0; i < json_array_size(value); i++)
        write_xml(b, name, json_array_get(value, i));
    if (json_is_array(value))
        return;
    buf_printf(b, "<%s>%.*s", name, STR_ARG(js_scalar(scenario_arena(), value)));
    json_object_foreach (value, key, inner)
        write_xml(b, key, inner);
    buf_printf(b, "</%.*s>", (int)strcspn(name, " "), name);
}

static void write_xml_rpc(struct buf *b, json_t *value)
{
    const char *key, *type = json_is_array(value)    ? "array"
                             : json_is_object(value) ? "struct"
                                                     : "string";
    json_t *inner;
    buf_printf(b, "<value><%s>%.*s", type, STR_ARG(js_scalar(scenario_arena(), value)));
    buf_c(b, json_array_size(value) ? "<data>" : "");
    for (size_t i = 0; i < json_array_size(value); i++)
        write_xml_rpc(b, json_array_get(value, i));
    buf_c(b, json_array_size(value) ? "</data>" : "");
    json_object_foreach (value, key, inner) {
        buf_printf(b, "<member><name>%s</name>", key);
        write_xml_rpc(b, inner);
        buf_c(b, "</member>");
    }
    buf_printf(b, "</%s></value>", type);
}

/* Encodes the value and releases the caller's reference. */
static struct str encoded(json_t *value)
{
    struct buf b = { 0 };
    char *text = json_dumps(value, JSON_ENCODE_ANY);
    if (scenario_has("xml")) {
        write_xml(&b, "answer", value);
    } else if (scenario_has("rpc")) {
        buf_c(&b, "<methodResponse><params><param>");
        write_xml_rpc(&b, value);
        buf_c(&b, "</param></params></methodResponse>");
    } else {
        buf_c(&b, text);
    }
    free(text);
    json_decref(value);
    return kept(&b);
}

/* Parses a Kubernetes object written as "namespace/name@version {other members}". */
static json_t *read_object(struct str text)
{
    struct str version, name;
    assert_true(str_split(&text, ' ', &version) && str_split(&version, '@', &name));
    size_t slash = str_find_byte(name, '/');
    json_t *object = read_value(text);
    json_t *meta =
        json_pack("{s:{s:s%,s:s%,s:s%}}", "metadata", "namespace", name.p,
                  slash == STR_NPOS ? 0 : slash, "name", name.p + (slash + 1), name.n - (slash + 1),
                  "resourceVersion", version.n ? version.p : "1", version.n ? version.n : 1);
    json_object_update_recursive(object, meta);
    json_decref(meta);
    return object;
}

/* ---- Output ---- */

static void write_client(struct buf *b, const struct http_client_config *c)
{
    const struct http_tls_config *tls = &c->tls_config;
    const struct http_authorization *token =
        c->authorization ? c->authorization : &(struct http_authorization){ 0 };
    const struct http_basic_auth *basic =
        c->basic_auth ? c->basic_auth : &(struct http_basic_auth){ 0 };
    const struct label texts[] = {
        { STR("type"), token->type },         { STR("token"), token->credentials },
        { STR("user"), basic->username },     { STR("token_file"), token->credentials_file },
        { STR("password"), basic->password }, { STR("ca"), tls->ca },
        { STR("ca_file"), tls->ca_file },     { STR("cert"), tls->cert },
        { STR("cert_file"), tls->cert_file }, { STR("key"), tls->key },
        { STR("key_file"), tls->key_file },   { STR("server_name"), tls->server_name },
        { STR("proxy"), c->proxy.proxy_url },
    };
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        if (texts[i].value.n)
            buf_printf(b, ", %s=%.*s", texts[i].name.p, STR_ARG(texts[i].value));
    buf_c(b, tls->insecure_skip_verify ? ", trusting anybody" : "");
    buf_c(b, c->proxy.proxy_from_environment ? ", by the environment's proxy" : "");
    buf_c(b, c->follow_redirects ? "" : ", without redirects");
}

static struct str show_span(int64_t ms)
{
    struct buf b = { 0 };
    duration_write(&b, ms);
    return kept(&b);
}

static struct str print_request(const struct sd_request *a)
{
    static const char *const kinds[] = {
        [SD_REQUEST_DNS] = "DNS",
        [SD_REQUEST_WATCH_DIR] = "watch",
        [SD_REQUEST_ZOOKEEPER] = "zookeeper",
        [SD_REQUEST_COMMAND] = "run",
    };
    struct buf b = { 0 };
    buf_printf(&b, "%s %.*s", a->kind == SD_REQUEST_HTTP ? a->method.p : kinds[a->kind],
               STR_ARG(a->url));
    if (a->kind == SD_REQUEST_DNS)
        buf_printf(&b, " type %d", (int)a->dns_type);
    if (a->unix_socket.n)
        buf_printf(&b, " at %.*s", STR_ARG(a->unix_socket));
    if (a->timeout_ms)
        buf_printf(&b, " within %s", show_span(a->timeout_ms).p);
    write_client(&b, a->http);
    for (size_t i = 0; i < a->headers_count; i++)
        buf_printf(&b, "\n  %.*s: %.*s", STR_ARG(a->headers[i].name), STR_ARG(a->headers[i].value));
    if (a->kind == SD_REQUEST_HTTP && a->body.n)
        buf_printf(&b, "\n  %.*s", STR_ARG(a->body));
    return kept(&b);
}

static struct str show_labels(struct labels ls)
{
    struct buf b = { 0 };
    for (size_t i = 0; i < ls.n; i++) {
        struct str name = ls.v[i].name, rest = str_from(name, strlen("__meta_"));
        size_t end = str_starts(name, STR("__meta_")) ? str_find_byte(rest, '_') : STR_NPOS;
        buf_printf(&b, "%s%s%.*s=%.*s", i ? ", " : "", end == STR_NPOS ? "" : "~",
                   STR_ARG(end == STR_NPOS ? name : str_from(rest, end + 1)),
                   STR_ARG(ls.v[i].value));
    }
    return kept(&b);
}

static struct str show_group(const struct target_group *g)
{
    struct buf b = { 0 };
    struct str *targets = arena_alloc_array(scenario_arena(), g->targets_count, sizeof *targets);
    buf_printf(&b, "%.*s {%s}", STR_ARG(g->source), show_labels(g->labels).p);
    for (size_t i = 0; i < g->targets_count; i++)
        targets[i] = show_labels(g->targets[i]);
    str_sort(targets, g->targets_count);
    for (size_t i = 0; i < g->targets_count; i++)
        buf_printf(&b, "\n- %s", targets[i].p);
    return kept(&b);
}

static void print_groups(struct run *r)
{
    struct str now[LIST_MAX];
    size_t n = 0, updates = 0;
    const struct target_group *g;
    for (size_t i = 0; (g = map_next(&r->m->groups, &i)) != NULL;)
        now[n++] = show_group(g);
    str_sort(now, n);
    for (size_t i = 0; i < r->groups_count; i++) {
        struct str source = str_sub(r->groups[i], 0, str_find(r->groups[i], STR(" {")));
        if (!map_get(&r->m->groups, source) && ++updates)
            scenario_print("%.*s is gone", STR_ARG(source));
    }
    for (size_t i = 0; i < n; i++)
        if (!str_among(r->groups, r->groups_count, now[i]) && ++updates)
            scenario_print("%s", now[i].p);
    assert_int_equal(r->m->changed, updates > 0);
    memcpy(r->groups, now, n * sizeof *now);
    r->groups_count = n;
}

/* ---- Simulated I/O driver ---- */

static int by_text(const void *a, const void *b)
{
    return str_cmp(((const struct open_request *)a)->text, ((const struct open_request *)b)->text);
}

static void close_request(struct run *r, const struct sd_request *a)
{
    size_t i = 0;
    while (i < r->open_count && r->open[i].request != a)
        i++;
    assert_true(i < r->open_count);
    memmove(&r->open[i], &r->open[i + 1], (--r->open_count - i) * sizeof *r->open);
}

static void perform(struct run *r)
{
    struct mechanism *m = r->m;
    for (struct sd_request *a; (a = m->dropped) != NULL; sd_request_free(a)) {
        m->dropped = a->next;
        close_request(r, a);
        if (!r->quiet)
            scenario_print("drops %.*s", STR_ARG(a->url));
    }
    size_t before = r->open_count;
    for (; m->requests; m->requests = m->requests->next)
        r->open[r->open_count++] = (struct open_request){ print_request(m->requests), m->requests };
    qsort(r->open + before, r->open_count - before, sizeof *r->open, by_text);
    bool seen = m->received;
    r->has_received |= seen;
    m->received = false;
    if (r->quiet)
        return;
    for (size_t i = before; i < r->open_count; i++)
        scenario_print("%s", r->open[i].text.p);
    print_groups(r);
    if (seen)
        scenario_print(m->partial ? "received partial data" : "received data");
    if (m->wake.ms != r->wake.ms)
        scenario_print("wakes %s%s", m->wake.ms == MONO_NEVER.ms ? "no more" : "in ",
                       m->wake.ms == MONO_NEVER.ms ? "" : show_span(m->wake.ms - r->now.ms).p);
    r->wake = m->wake;
    m->changed = false;
}

static struct mechanism *enter(struct run *r)
{
    r->m->now = r->now;
    r->m->wall = wire_time_from_ms(1700000000000 + r->now.ms - START_MS);
    return r->m;
}

static void launch(struct run *r, bool quiet)
{
    *r = (struct run){ .quiet = quiet, .now = { START_MS }, .wake = MONO_NEVER };
    r->m = mechanism_new(w.found.kind, w.found.config, &w.fixture, STR("job"));
    r->m->type->start(enter(r));
    perform(r);
}

/* Stops the mechanism, which must cancel all requests in flight. */
static void stop(struct run *r)
{
    if (r->m) {
        mechanism_stop(r->m);
        for (const struct sd_request *a = r->m->dropped; a; a = a->next)
            close_request(r, a);
        assert_int_equal(r->open_count, 0);
    }
    mechanism_free(r->m);
    *r = (struct run){ 0 };
}

static struct sd_request *find_request(const struct run *r, struct str part)
{
    for (size_t i = 0; i < r->open_count; i++)
        if (str_contains(r->open[i].text, part))
            return r->open[i].request;
    return NULL;
}

static struct sd_request *requested(struct str part)
{
    struct sd_request *a = find_request(&w.run, part);
    if (!a)
        fail_msg("no request had \"%.*s\"", STR_ARG(part));
    return a;
}

static void deliver(struct run *r, struct sd_request *a, struct reply reply)
{
    struct http_header *headers = arena_alloc_array(&a->arena, 2, sizeof *headers);
    size_t colon = str_find_byte(reply.header, ':');
    headers[0] =
        (struct http_header){ str_sub(reply.header, 0, colon), str_from(reply.header, colon + 1) };
    headers[1] = (struct http_header){ STR("Content-Type"), STR("application/json") };
    a->response = (struct sd_response){
        .arrived = reply.status, .status = reply.status, .headers = headers, .headers_count = 2
    };
    if (!reply.status)
        err_set(&a->response.err, ERR_IO, "%.*s", STR_ARG(reply.body));
    else if (!a->streamed)
        buf_str(&a->response.body, reply.body);
    else if (reply.body.n && !r->m->type->on_data(enter(r), a, reply.body) && !r->quiet)
        scenario_print("wants no more");
    close_request(r, a);
    r->m->type->on_response(enter(r), a);
    perform(r);
}

/* ---- Configurations ---- */

static bool configure(struct str kind, struct str text, struct err *err)
{
    struct arena *a = scenario_arena();
    struct discovery_configs *c = ARENA_NEW(a, struct discovery_configs);
    stop(&w.run);
    yaml_doc_deinit(&w.doc);
    if (!yaml_parse(&w.doc, arena_printf(a, "%s_sd_configs: [%s]", kind.p, text.p), err) ||
        !bind_document(&(struct binding){ .arena = a }, &discovery_configs_bind, w.doc.root, c,
                       err))
        return false;
    discovery_configs_resolve(c, STR("/etc"), a);
    w.found = (struct discovery_walk){ 0 };
    return discovery_configs_next(c, &w.found);
}

static const char *outcome(struct str kind, struct str text)
{
    struct err err = { 0 };
    return configure(kind, text, &err) ? "fine" : arena_cstr(scenario_arena(), str_c(err.text));
}

/* check KIND CONFIGURATION */
static void check(void)
{
    scenario_print("%s", outcome(scenario_word(1), given(2)));
}

/* needs KIND CONFIGURATION: checks the configuration unchanged, with each value empty in turn, and
 * with an invalid HTTP configuration. */
static void needs(void)
{
    json_t *all = read_value(given(2)), *value;
    const char *key;
    check();
    json_object_foreach (all, key, value) {
        json_t *less = json_copy(all);
        json_object_set_new(less, key, json_null());
        scenario_print("no %s: %s", key, outcome(scenario_word(1), encoded(less)));
    }
    json_object_update_new(all, read_value(STR("{bearer_token: a, bearer_token_file: b}")));
    const char *of_http = outcome(scenario_word(1), encoded(all));
    scenario_print("two tokens: %s",
                   strstr(of_http, "unknown key") ? "there is no http block" : of_http);
}

/* ---- Events ---- */

/* start KIND CONFIGURATION [--quiet]: replaces the running mechanism. */
static void start(void)
{
    struct err err = { 0 };
    if (!configure(scenario_word(1), given(2), &err))
        fail_msg("%s: %s", given(2).p, err.text);
    w.replies_count = 0;
    launch(&w.run, scenario_has("quiet"));
    w.run.quiet = false;
}

static void send(struct str body)
{
    struct reply r = { scenario_word(1), (int)scenario_number("status", 200),
                       scenario_option("header"), body };
    w.replies[w.replies_count++] = r;
    w.run.quiet = scenario_has("quiet");
    deliver(&w.run, requested(r.to), r);
    w.run.quiet = false;
}

/* reply PART BODY [--status=200] [--header=Name:value] [--xml | --rpc | --raw] [--quiet] */
static void reply(void)
{
    send(scenario_has("raw") ? given(2) : encoded(read_value(given(2))));
}

/* spoil [--status=500]: replays the scenario once for each reply, with that reply replaced by "no".
 */
static void spoil(void)
{
    for (size_t bad = 0; bad < w.replies_count; bad++) {
        struct run r;
        struct sd_request *a;
        launch(&r, true);
        for (size_t i = 0; i < w.replies_count && (a = find_request(&r, w.replies[i].to)) != NULL;
             i++) {
            const struct reply no = { .status = (int)scenario_number("status", 500),
                                      .body = STR("no") };
            deliver(&r, a, i == bad ? no : w.replies[i]);
        }
        if (r.has_received || r.open_count)
            scenario_print("does without %s", w.replies[bad].to.p);
        stop(&r);
    }
}

/* pass SPAN: advances the clock. wake: advances it to the mechanism's wake-up time. */
static void pass(void)
{
    w.run.now = mono_add(w.run.now, scenario_ms(scenario_word(1)));
}

static void wake(void)
{
    struct run *r = &w.run;
    assert_true(r->m->wake.ms != MONO_NEVER.ms);
    r->now = mono_before(r->now, r->m->wake) ? r->m->wake : r->now;
    r->wake = r->m->wake = MONO_NEVER;
    r->quiet = scenario_has("quiet");
    r->m->type->wake(enter(r));
    perform(r);
    r->quiet = false;
}

static void stream(struct str bytes)
{
    if (!w.run.m->type->on_data(enter(&w.run), requested(scenario_word(1)), bytes))
        scenario_print("wants no more");
    perform(&w.run);
}

/* piece PART BYTES */
static void piece(void)
{
    stream(given(2));
}

/* event PART TYPE OBJECT: delivers a Kubernetes watch event. */
static void event(void)
{
    stream(encoded(
        json_pack("{s:s,s:o}", "type", scenario_word(2).p, "object", read_object(given(3)))));
}

/* list PART [--continue=TOKEN]: delivers one Kubernetes object per line. Indented lines continue
 * the previous object. */
static void list(void)
{
    json_t *items = json_array();
    for (struct str rest = scenario_more(); rest.n;) {
        size_t n = 1;
        while (n < rest.n && (rest.p[n - 1] != '\n' || rest.p[n] == ' '))
            n++;
        json_array_append_new(items, read_object(str_trim(str_sub(rest, 0, n))));
        rest = str_from(rest, n);
    }
    send(encoded(json_pack("{s:o,s:{s:s,s:s*}}", "items", items, "metadata", "resourceVersion", "5",
                           "continue",
                           scenario_has("continue") ? scenario_option("continue").p : NULL)));
}

/* resolve PART [RECORD...] [--unknown]: each record is an address or a name. --unknown reports that
 * the name does not exist. */
static void resolve(void)
{
    struct sd_request *a = requested(scenario_word(1));
    size_t count = 0;
    while (scenario_word(2 + count).n)
        count++;

    struct dns_record *records = arena_alloc_array(&a->arena, count, sizeof *records);
    for (size_t i = 0; i < count; i++)
        if (!ip_parse(scenario_word(2 + i), &records[i].ip))
            records[i] = (struct dns_record){ .name = arena_str(&a->arena, scenario_word(2 + i)),
                                              .port = 9100 };
    a->response = (struct sd_response){ .arrived = !scenario_has("unknown"),
                                        .records = records,
                                        .records_count = count };
    if (!a->response.arrived)
        err_set(&a->response.err, ERR_NOT_FOUND, "no such host");

    close_request(&w.run, a);
    w.run.m->type->on_response(enter(&w.run), a);
    perform(&w.run);
}

/* ---- Environment ---- */

/* file PATH TEXT; remove PATH; env NAME=VALUE...: env replaces the whole environment. */
static void put_file(void)
{
    memfs_put(w.files, scenario_word(1), given(2));
}

static void remove_file(void)
{
    assert_true(w.fixture.fs->remove(w.fixture.fs, scenario_word(1), &(struct err){ 0 }));
}

static void env(void)
{
    memset(w.environ, 0, sizeof w.environ);
    for (size_t i = 1; scenario_word(i).n; i++)
        w.environ[i - 1] = scenario_word(i).p;
}

/* let NAME TEXT [--times=1] */
static void let(void)
{
    struct buf text = { 0 };
    for (int64_t i = scenario_number("times", 1); i > 0; i--)
        buf_str(&text, scenario_word(2));
    scenario_alias(scenario_word(1), kept(&text));
}

static void metrics(void)
{
    scenario_print_metrics(w.metrics, scenario_word(1));
}

static bool stat_with_time(struct fs *fs, struct str path, struct fs_stat *st, struct err *err)
{
    bool ok = w.stat(fs, path, st, err);
    st->mtime_ms = 1700000000999;
    return ok;
}

static void begin(void)
{
    memset(&w, 0, sizeof w);
    w.files = memfs_new();
    w.metrics = metric_registry_new();
    w.fixture = (struct mechanism_env){
        memfs_fs(w.files), w.environ, STR("here"), discovery_stats_new(w.metrics), 1, NULL
    };
    w.stat = w.fixture.fs->stat;
    w.fixture.fs->stat = stat_with_time;
}

static void end(void)
{
    stop(&w.run);
    yaml_doc_deinit(&w.doc);
    metric_registry_free(w.metrics);
    discovery_stats_free(w.fixture.stats);
    memfs_free(w.files);
    memset(&w, 0, sizeof w);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "check", check },
        { "needs", needs },
        { "start", start },
        { "reply", reply },
        { "corrupt", spoil },
        { "pass", pass },
        { "wake", wake },
        { "fragment", piece },
        { "event", event },
        { "list", list },
        { "resolve", resolve },
        { "file", put_file },
        { "env", env },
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
