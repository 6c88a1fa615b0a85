/* Implements `tocsin rule`, the replacement for `thanos rule`. It evaluates rules through queriers,
 * sends alerts to Alertmanagers, and writes series to a local TSDB, which it serves over the
 * StoreAPI and uploads to a bucket.
 *
 *     rules thread --> query threads --HTTP or gRPC--> queriers
 *                           |--series--> TSDB --> StoreAPI, shipper
 *                           \--alerts--> notifier --> Alertmanagers
 *
 * Except for the queries, it uses the same services as the server. Their configuration is built
 * from the flags (see ruler_config.h). */
#include "thanos/role.h"

#include "base/log.h"
#include "base/mem.h"
#include "discovery/stats.h"
#include "io/http_client/http_blocking.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "server/services/alert_delivery.h"
#include "server/services/local_api.h"
#include "server/services/maintenance.h"
#include "server/services/remote_write.h"
#include "server/services/rules_thread.h"
#include "server/services/uploader.h"
#include "thanos/queriers.h"
#include "thanos/role_bucket.h"
#include "thanos/role_grpc.h"
#include "thanos/role_http.h"

#include <unistd.h>

#define SERIES_CONCURRENT    20
#define QUERY_TIMEOUT_MS     120000
#define ALERT_QUEUE_CAPACITY 10000
#define ALERT_BATCH_SIZE     100
#define DRAIN_MS             10000

struct rule_options_given {
    struct role_options common;
    struct role_grpc_options grpc;
    struct role_web_options web;
    struct str external_prefix;
    struct role_bucket_options bucket;
    struct str_list labels, rule_files, queries, query_files, grpc_queries, ignored_labels,
        features;
    struct str data_dir, query_config, query_config_file, query_method, query_resolver;
    struct str_list alertmanagers, label_drop;
    struct str alert_config, alert_config_file, alert_url, alert_template, relabel, relabel_file,
        write_config, write_config_file;
    struct str meta_file, hash_func, request_log, request_log_file;
    int64_t block_ms, retention_ms, resend_ns, interval_ns, offset_ns, outage_ns, grace_ns,
        concurrency;
    int64_t query_files_ns, query_dns_ns, query_step_ns, alert_timeout_ns, alert_dns_ns,
        upload_concurrency;
    bool no_lock, wal_compression, x_functions, native_histograms, only_prometheus,
        upload_compacted, ignore_block_size, allow_out_of_order, skip_corrupted;
};

#define F(kind, field, name, fallback, help, ...)                                                  \
    ROLE_FLAG(struct rule_options_given, kind, field, name, fallback, help, __VA_ARGS__)
static const struct flag flags[] = {
    FLAGS_HEADING("Rules"),
    F(STRS, rule_files, "rule-file", "rules/",
      "File or glob pattern with rule groups. SIGHUP or a POST to /-/reload loads the files again. "
      "Repeatable.",
      .placeholder = "PATTERN"),
    F(STRS, labels, "label", NULL,
      "External label that identifies this ruler. It is added to alerts, series and blocks. "
      "Repeatable.",
      .placeholder = "NAME=\"VALUE\""),
    F(GO_DURATION, interval_ns, "eval-interval", "1m",
      "How often to evaluate a group that has no interval field."),
    F(GO_DURATION, offset_ns, "rule-query-offset", "0s",
      "How far in the past to evaluate a group that has no query_offset field."),
    F(I64, concurrency, "rule-concurrent-evaluation", "1",
      "Number of independent rules that may be evaluated in parallel."),
    F(GO_DURATION, outage_ns, "for-outage-tolerance", "1h",
      "After a restart, alerts keep the time that they have already spent pending if the ruler was "
      "down for less than this."),
    F(GO_DURATION, grace_ns, "for-grace-period", "10m",
      "After a restart, a restored pending alert waits at least this long before it fires. Rules "
      "with a shorter \"for\" start over instead."),
    F(STRS, ignored_labels, "restore-ignored-label", NULL,
      "Disregard this label when alert state is restored through the queriers. Name the labels "
      "that the remote storage adds, such as its tenant label. Repeatable.",
      .placeholder = "LABEL"),
    F(STRS, features, "enable-feature", NULL,
      "Optional PromQL features to turn on, separated by commas, such as "
      "promql-experimental-functions.",
      .placeholder = "NAME,..."),
    F(BOOL, x_functions, "query.enable-x-functions", "false",
      "Accept xrate, xincrease and xdelta in rules. The queriers need the same flag."),

    FLAGS_HEADING("Queriers"),
    F(STRS, queries, "query", NULL,
      "HTTP query API that evaluates the rule expressions, as host:port or a URL. A name with the "
      "prefix dns+ or dnssrv+ is resolved periodically. Repeatable.",
      .secret = true, .placeholder = "ADDRESS"),
    F(STRS, grpc_queries, "grpc-query-endpoint", NULL,
      "Like --query, but for the gRPC query API of Thanos. Repeatable.", .placeholder = "ADDRESS"),
    F(STR, query_config_file, "query.config-file", "",
      "YAML file that lists queriers and their HTTP client settings.", .placeholder = "FILE"),
    F(STR, query_config, "query.config", "", "Inline form of --query.config-file.", .secret = true,
      .placeholder = "YAML"),
    F(STRS, query_files, "query.sd-files", NULL,
      "File or glob pattern with querier addresses in the format of file_sd_configs. Repeatable.",
      .placeholder = "PATTERN"),
    F(GO_DURATION, query_dns_ns, "query.sd-dns-interval", "30s",
      "How often to resolve querier names and read --query.sd-files."),
    F(ENUM, query_method, "query.http-method", "POST", "Request method for queries.",
      .choices = "GET,POST"),
    F(BOOL, only_prometheus, "query.only-prometheus-params", "false",
      "Omit the request parameters that are specific to Thanos.", .hidden = true),

    FLAGS_HEADING("Alerts"),
    F(STRS, alertmanagers, "alertmanagers.url", NULL,
      "Alertmanager that receives the alerts. Put dns+ or dnssrv+ before the scheme to send to "
      "every address of a name; the default port is then 9093. Repeatable.",
      .secret = true, .placeholder = "URL"),
    F(STR, alert_config_file, "alertmanagers.config-file", "",
      "YAML file that lists Alertmanagers and their HTTP client settings.", .placeholder = "FILE"),
    F(STR, alert_config, "alertmanagers.config", "", "Inline form of --alertmanagers.config-file.",
      .secret = true, .placeholder = "YAML"),
    F(GO_DURATION, alert_timeout_ns, "alertmanagers.send-timeout", "10s",
      "Deadline for one request to an Alertmanager."),
    F(GO_DURATION, alert_dns_ns, "alertmanagers.sd-dns-interval", "30s",
      "How often to resolve Alertmanager names."),
    F(GO_DURATION, resend_ns, "resend-delay", "1m",
      "How long the ruler waits before it sends an unchanged firing alert again."),
    F(STR, alert_url, "alert.query-url", "",
      "Base URL of the query UI to which an alert's generatorURL links.", .placeholder = "URL"),
    F(STR, alert_template, "alert.query-template", "/graph?g0.expr={{.Expr}}&g0.tab=1",
      "Text that follows --alert.query-url in generatorURL. {{.Expr}} stands for the rule's "
      "expression."),
    F(STRS, label_drop, "alert.label-drop", NULL,
      "Remove this label from outgoing alerts. Name the replica label, so that Alertmanager "
      "deduplicates the alerts of several rulers. Repeatable."),
    F(STR, relabel_file, "alert.relabel-config-file", "",
      "YAML file of relabeling rules for outgoing alerts.", .placeholder = "FILE"),
    F(STR, relabel, "alert.relabel-config", "", "Inline form of --alert.relabel-config-file.",
      .placeholder = "YAML"),

    FLAGS_HEADING("Storage of rule results"),
    F(STR, data_dir, "data-dir", "data/", "Directory for the ruler's TSDB.", .placeholder = "DIR"),
    F(PROM_DURATION, block_ms, "tsdb.block-duration", "2h",
      "Time range of the blocks that the ruler writes."),
    F(PROM_DURATION, retention_ms, "tsdb.retention", "48h",
      "Delete local blocks that are older than this. A block that still has to be uploaded is "
      "kept."),
    F(BOOL, no_lock, "tsdb.no-lockfile", "false",
      "Do not lock --data-dir against a second process."),
    F(BOOL, wal_compression, "tsdb.wal-compression", "true",
      "Compress WAL records, which saves disk space at a small CPU cost."),
    F(STR, write_config_file, "remote-write.config-file", "",
      "YAML file with a remote_write section. The ruler then sends its series to those endpoints "
      "and does not serve them over the StoreAPI.",
      .placeholder = "FILE"),
    F(STR, write_config, "remote-write.config", "", "Inline form of --remote-write.config-file.",
      .secret = true, .placeholder = "YAML"),

    ROLE_BUCKET_FLAGS(struct rule_options_given, bucket),
    F(BOOL, upload_compacted, "shipper.upload-compacted", "false",
      "Also upload compacted blocks that are in --data-dir, unless they overlap blocks in the "
      "bucket."),
    F(BOOL, allow_out_of_order, "shipper.allow-out-of-order-uploads", "false",
      "Continue with newer blocks when an upload fails.", .hidden = true),
    F(STR, meta_file, "shipper.meta-file-name", "thanos.shipper.json",
      "Name of the file in --data-dir that lists the uploaded blocks."),
    F(ENUM, hash_func, "hash-func", "",
      "Set to SHA256 to record a checksum of each uploaded file in meta.json.",
      .choices = ",SHA256"),

    ROLE_GRPC_FLAGS(struct rule_options_given, grpc),

    ROLE_FLAGS(struct rule_options_given, common),
    ROLE_WEB_FLAGS(struct rule_options_given, web),

    /* The help lists inactive flags under a heading of their own. */
    F(STR, external_prefix, "web.external-prefix", "", "The links of the web UI are relative.",
      .inactive = true),
    F(GO_DURATION, query_files_ns, "query.sd-interval", "5m",
      "The files are read at every --query.sd-dns-interval.", .inactive = true),
    F(STR, query_resolver, "query.sd-dns-resolver", "miekgdns", "There is only one DNS resolver.",
      .hidden = true, .inactive = true),
    F(GO_DURATION, query_step_ns, "query.default-step", "1s",
      "The ruler sends only instant queries.", .inactive = true),
    F(BOOL, native_histograms, "tsdb.enable-native-histograms", "true",
      "The TSDB always accepts native histograms.", .inactive = true),
    F(BOOL, ignore_block_size, "shipper.ignore-unequal-block-size", "false",
      "The ruler does not compact its blocks.", .hidden = true, .inactive = true),
    F(BOOL, skip_corrupted, "shipper.skip-corrupted-blocks", "false",
      "A corrupt block is always logged and skipped.", .hidden = true, .inactive = true),
    F(I64, upload_concurrency, "shipper.upload-concurrency", "0",
      "Large files are always uploaded in parallel parts.", .inactive = true),
    F(STR, request_log, "request.logging-config", "", "Requests are not logged.", .inactive = true),
    F(STR, request_log_file, "request.logging-config-file", "", "Requests are not logged.",
      .inactive = true),
};
static const struct command command = {
    .flags = flags,
    .flags_count = ARRAY_LEN(flags),
    .examples =
        "% --query=query:10902 --rule-file='rules/*.yml' --alertmanagers.url=http://alerts:9093",
};

struct ruler_stats {
    struct gauge reload_ok, reload_time;
    struct metric_vec *loaded;
};
static const struct metric_desc descs[] = {
    METRIC(GAUGE, struct ruler_stats, reload_ok, "thanos_rule_config_last_reload_successful",
           "1 if the latest attempt to load the rule files succeeded, 0 if the previous rules are "
           "still in use."),
    METRIC(GAUGE, struct ruler_stats, reload_time,
           "thanos_rule_config_last_reload_success_timestamp_seconds",
           "Unix time at which the active rule files were loaded."),
    METRIC_VEC(GAUGE, struct ruler_stats, loaded, "thanos_rule_loaded_rules",
               "Recording and alerting rules in a group.", "file,group,strategy"),
};

/* The ruler uses service discovery only to find Alertmanagers. */
static const struct metric_desc discovery_descs[] = {
    METRIC(COUNTER, struct discovery_stats, dns_lookups,
           "thanos_rule_alertmanagers_dns_lookups_total",
           "Alertmanager names that the ruler tried to resolve."),
    METRIC(COUNTER, struct discovery_stats, dns_lookup_failures,
           "thanos_rule_alertmanagers_dns_failures_total",
           "Alertmanager names that the ruler could not resolve."),
};

struct rule_role {
    const struct rule_options_given *o;
    struct role_context context;
    struct role_http http;
    struct role_bucket bucket;
    struct yaml_doc queriers_doc;
    struct labels labels;
    struct config *config; /* Built once. A reload reads only the rule files again. */
    struct http_blocking *http_client;
    struct queriers *queriers;
    struct uploader *uploader; /* NULL if blocks are not uploaded. */
    struct tsdb *db;

    /* Remote write is configured, so the TSDB keeps only the state of pending alerts. */
    bool is_stateless;
    struct remote_write_service *sending;
    struct discovery_stats *discovery;
    struct alert_delivery *delivery;
    struct rules_thread *rules;
    struct role_grpc grpc;
    struct maintenance maintenance;
    struct role_web web;
    struct ruler_stats stats;
    _Atomic bool stop; /* Cancels the requests to queriers. */
};

/* ---- metrics ---- */

static void count_group(void *arg, const struct rule_group_view *g)
{
    const struct str label_values[] = { g->file, g->name, g->partial ? STR("warn") : STR("abort") };
    gauge_set(metric_vec_gauge(arg, label_values), (double)g->rules_count);
}

static void count_rules(void *stats, void *arg)
{
    const struct rule_role *r = arg;
    const struct rule_reader reader = { .arg = ((struct ruler_stats *)stats)->loaded,
                                        .group = count_group };
    struct rule_list *l = r->rules ? rules_thread_list(r->rules) : NULL;
    metric_vec_clear(reader.arg);
    for (size_t i = 0; l && i < l->n; i++)
        rule_group_read(l->v[i], &reader);
    rule_list_release(l);
}

/* ---- HTTP ---- */

static const struct config *config_now(void *arg)
{
    return reload_config(runtime_reload(((struct rule_role *)arg)->context.runtime));
}

static void handle_control(void *arg, struct api_op *q)
{
    struct rule_role *r = arg;
    if (q->type == API_RELOAD) {
        reload_request(runtime_reload(r->context.runtime), q);
        return;
    }
    q->ok = err_set(&q->err, ERR_UNAVAILABLE, "this operation is not supported by a ruler");
    q->done(q);
}

/* ---- StoreAPI ---- */

static bool open_parts(void *arg, struct arena *a, const struct store_request *q,
                       struct store_part **v, size_t *n, struct strs *warnings, struct err *err)
{
    struct rule_role *r = arg;
    struct store_part *part = ARENA_NEW(a, struct store_part);
    (void)warnings;
    part->external = r->labels;
    *v = part;
    *n = 1;
    return storage_querier(r->web.api.tsdb.storage, a, q->mint, q->maxt, &part->querier, err);
}

static void get_info(void *arg, struct arena *a, struct store_info *out)
{
    struct rule_role *r = arg;
    struct store_span *span = ARENA_NEW(a, struct store_span);
    if (r->is_stateless) {
        *out = (struct store_info){ .component = STR("rule"), .has_rules = true };
        return;
    }
    *span = (struct store_span){ .labels = r->labels, .maxt = INT64_MAX };
    if (!storage_start_time(r->web.api.tsdb.storage, &span->mint))
        span->mint = INT64_MIN;
    *out = (struct store_info){ .component = STR("rule"),
                                .spans = span,
                                .spans_count = 1,
                                .mint = span->mint,
                                .maxt = span->maxt,
                                .has_store = true,
                                .strips_replicas = true,
                                .has_rules = true,
                                .has_status = true };
}

static bool get_local_api(void *arg, struct arena *a, struct str path, struct str *data,
                          struct labels *external, struct err *err)
{
    struct rule_role *r = arg;
    *external = r->labels;
    return local_api_get(&r->web.api, NULL, a, path, data, err);
}

/* ---- flags ---- */

/* Reads the YAML that is given in --FLAG or --FLAG-file. */
static bool read_input(struct arena *a, const char *flag, struct str text, struct str file,
                       struct ruler_input *out, struct err *err)
{
    out->name = file.n ? arena_printf(a, "--%s-file: %.*s", flag, STR_ARG(file))
                       : arena_printf(a, "--%s", flag);
    return role_text_expanded(a, flag, text, file, &out->yaml, err);
}

static bool read_queriers(struct rule_role *r, struct ruler_peers_list *out, struct err *err)
{
    const struct rule_options_given *o = r->o;
    struct ruler_input input;
    if (!read_input(r->context.arena, "query.config", o->query_config, o->query_config_file, &input,
                    err))
        return false;

    if (input.yaml.n && (o->queries.n || o->query_files.n || o->grpc_queries.n))
        return err_set(err, ERR_INVALID,
                       "--query/--query.sd-files/--grpc-query-endpoint and --query.config* "
                       "parameters cannot be defined at the same time");
    if (input.yaml.n)
        return ruler_queriers_read(r->context.arena, &r->queriers_doc, input.yaml, out, err) ||
               ruler_input_error(&input, err);
    if (o->queries.n == 0 && o->query_files.n == 0 && o->grpc_queries.n == 0)
        return err_set(err, ERR_INVALID, "no query configuration parameter was given");

    out->v = arena_alloc_array(r->context.arena, o->queries.n + 2, sizeof *out->v);
    for (; out->n < o->queries.n; out->n++) {
        if (str_among(o->queries.v, out->n, o->queries.v[out->n]))
            return err_set(err, ERR_INVALID, "Address %.*s is duplicated for --query flag.",
                           STR_ARG(o->queries.v[out->n]));
        if (!ruler_querier_parse(r->context.arena, o->queries.v[out->n], &out->v[out->n], err))
            return false;
    }

    if (o->query_files.n) {
        struct ruler_files *files = ARENA_NEW(r->context.arena, struct ruler_files);
        files->files = o->query_files;
        struct ruler_peers *peers = &out->v[out->n++];
        *peers = (struct ruler_peers){ .scheme = STR("http"), .files = files, .files_count = 1 };
        http_client_config_init(&peers->client.http);
    }
    if (o->grpc_queries.n)
        out->v[out->n++] = (struct ruler_peers){ .grpc.addresses = o->grpc_queries };
    return true;
}

static bool build_config(struct rule_role *r, struct err *err)
{
    const struct rule_options_given *o = r->o;
    struct arena *a = r->context.arena;
    struct ruler_config ruler = {
        .labels = r->labels,
        .rule_files = o->rule_files,
        .interval_ms = o->interval_ns / 1000000,
        .query_offset_ms = o->offset_ns / 1000000,
        .alertmanager_urls = o->alertmanagers,
        .send_timeout_ms = o->alert_timeout_ns / 1000000,
        .dns_ms = o->alert_dns_ns / 1000000,
        .dropped = o->label_drop,
    };
    if (!read_input(a, "alertmanagers.config", o->alert_config, o->alert_config_file,
                    &ruler.alertmanagers, err) ||
        !read_input(a, "alert.relabel-config", o->relabel, o->relabel_file, &ruler.alert_relabel,
                    err) ||
        !read_input(a, "remote-write.config", o->write_config, o->write_config_file,
                    &ruler.remote_write, err))
        return false;

    if (ruler.alertmanagers.yaml.n == 0 && ruler.alertmanager_urls.n == 0)
        log_warn("No Alertmanager is configured, so alerts from rules are not sent");
    r->is_stateless = str_trim(ruler.remote_write.yaml).n > 0;
    r->config = ruler_config_build(&ruler, err);
    return r->config != NULL;
}

static bool load(void *arg, struct config **config, struct err *err)
{
    struct rule_role *r = arg;
    (void)err;
    config_retain(r->config);
    *config = r->config;
    return true;
}

static void reloaded(void *arg, bool ok, wall_ms at)
{
    struct rule_role *r = arg;
    gauge_set(&r->stats.reload_ok, ok);
    gauge_set(&r->stats.reload_time, (double)at / 1000);
}

/* ---- storage ---- */

static bool external_labels(void *arg, struct arena *a, struct labels *out)
{
    (void)a;
    *out = ((const struct rule_role *)arg)->labels;
    return true;
}

static bool open_bucket(struct rule_role *r, struct err *err)
{
    const struct rule_options_given *o = r->o;
    if (r->is_stateless) {
        log_info("Remote write is configured, block uploads are disabled");
    } else if (o->bucket.config.n == 0 && o->bucket.config_file.n == 0) {
        log_info("No object storage bucket is configured, block uploads are disabled");
    } else {
        if (!role_bucket_open(&r->bucket, &o->bucket, r->context.registry, "rule", 1, err))
            return false;
        const struct shipper_options ship = { .fs = fs_posix(),
                                              .dir = o->data_dir,
                                              .file_name = o->meta_file,
                                              .bucket = r->bucket.bucket,
                                              .source = STR("ruler"),
                                              .compacted = o->upload_compacted,
                                              .allow_out_of_order = o->allow_out_of_order,
                                              .hashes = o->hash_func.n > 0,
                                              .registry = r->context.registry };
        r->uploader = uploader_new(&(struct uploader_options){
            .shipper = ship, .external_labels = external_labels, .arg = r });
    }
    return true;
}

static bool open_storage(void *arg, struct err *err)
{
    struct rule_role *r = arg;
    const struct rule_options_given *o = r->o;
    const struct tsdb_options t = { .fs = fs_posix(),
                                    .dir = o->data_dir,
                                    .block_ms = o->block_ms,
                                    .block_max_ms = o->block_ms,
                                    .retention_ms = o->retention_ms,
                                    .no_lock = o->no_lock,
                                    .compression = o->wal_compression ? TSDB_SNAPPY : TSDB_PLAIN,
                                    .seed = (uint64_t)clock_wall().ns,
                                    .is_held = r->uploader ? uploader_holds_block : NULL,
                                    .held_arg = r->uploader,
                                    .agent_mode = r->is_stateless,
                                    .wal_max_bytes = r->is_stateless ? UINT64_C(4) << 30 : 0 };

    if (!fs_mkdir_all(fs_posix(), o->data_dir, err) || !tsdb_open(&t, clock_wall_ms(), &r->db, err))
        return err_wrap(err, "open TSDB");
    tsdb_register_metrics(r->db, r->context.registry);
    if (!r->is_stateless)
        return true;

    const struct remote_write_options remote_write = {
        .fs = fs_posix(),
        .reload = runtime_reload(r->context.runtime),
        .registry = r->context.registry,
        .db = r->db,
        .tsdb_dir = o->data_dir,
        .flush_deadline_ms = DRAIN_MS,
    };
    return remote_write_start(&remote_write, &r->sending, err);
}

static bool start_storage_tasks(void *arg, struct err *err)
{
    struct rule_role *r = arg;
    return maintenance_start(&r->maintenance, r->db, MAINTENANCE_INTERVAL_MS, err) &&
           uploader_start(r->uploader, err);
}

static void stop_storage(void *arg)
{
    struct rule_role *r = arg;
    uploader_stop(r->uploader);
    remote_write_stop(r->sending);
    maintenance_stop(&r->maintenance);
}

static void close_storage(void *arg)
{
    tsdb_close(((struct rule_role *)arg)->db);
}

/* ---- queries ---- */

static bool start_queries(void *arg, struct err *err)
{
    struct rule_role *r = arg;
    const struct rule_options_given *o = r->o;
    struct ruler_peers_list peers = { 0 };
    if (!read_queriers(r, &peers, err))
        return false;
    const struct queriers_options q = { .peers = peers,
                                        .client = r->http_client,
                                        .get = str_eq(o->query_method, STR("GET")),
                                        .plain = o->only_prometheus,
                                        .dns_ms = o->query_dns_ns / 1000000,
                                        .timeout_ms = QUERY_TIMEOUT_MS,
                                        .stop = &r->stop,
                                        .registry = r->context.registry };
    r->queriers = queriers_new(&q, err);

    const struct query_pool_options pool = { .watchdog = r->context.watchdog,
                                             .concurrency = SERIES_CONCURRENT,
                                             .rule_threads = SERIES_CONCURRENT,
                                             .registry = r->context.registry };
    return r->queriers && query_pool_start(&pool, &r->web.queries.pools[API_V1_QUERIES], err);
}

static void stop_queries(void *arg)
{
    struct rule_role *r = arg;
    query_pool_stop(r->web.queries.pools[API_V1_QUERIES]);
    queriers_free(r->queriers);
}

/* ---- rules ---- */

static bool start_rules(void *arg, struct err *err)
{
    struct rule_role *r = arg;
    struct rules_thread_options rules = { .fs = fs_posix(),
                                          .reload = runtime_reload(r->context.runtime),
                                          .registry = r->context.registry,
                                          .seed = (uint64_t)clock_wall().ns,
                                          .resend_ms = r->o->resend_ns / 1000000,
                                          .outage_tolerance_ms = r->o->outage_ns / 1000000,
                                          .grace_ms = r->o->grace_ns / 1000000,
                                          .query_timeout_ms = QUERY_TIMEOUT_MS,
                                          .external_url = r->o->alert_url,
                                          .features = r->web.api.query.features,
                                          .concurrent = r->o->concurrency > 1,
                                          .concurrent_max = r->o->concurrency,
                                          .storage = tsdb_storage(r->db),
                                          .query = queriers_query,
                                          .query_arg = r->queriers,
                                          .restore_ignored_labels = r->o->ignored_labels,
                                          .queries = &r->web.queries };
    if (!ruler_template_split(r->o->alert_template, &rules.graph_before, &rules.graph_after, err))
        return false;

    r->discovery = discovery_stats_new(r->context.registry);
    metric_registry_add(r->context.registry, discovery_descs, ARRAY_LEN(discovery_descs),
                        r->discovery, NULL, NULL);
    const struct alert_delivery_options delivery = {
        .fs = fs_posix(),
        .reload = runtime_reload(r->context.runtime),
        .registry = r->context.registry,
        .discovery = r->discovery,
        .is_ruler = true,
        .queue_capacity = ALERT_QUEUE_CAPACITY,
        .batch_size = ALERT_BATCH_SIZE,
        .drain_on_shutdown = true,
    };
    r->delivery = alert_delivery_start(&delivery, err);
    if (!r->delivery)
        return false;
    rules.sink = alert_delivery_sink(r->delivery);
    r->rules = rules_thread_start(&rules, err);
    return r->rules != NULL;
}

static void stop_rules(void *arg)
{
    struct rule_role *r = arg;
    atomic_store(&r->stop, true);
    rules_thread_stop(r->rules);
    alert_delivery_stop(r->delivery, DRAIN_MS);
    discovery_stats_free(r->discovery);
}

/* ---- startup ---- */

static bool connect_api(void *arg, struct err *err)
{
    struct rule_role *r = arg;
    struct api_v1 *api = &r->web.api;
    (void)err;
    api->route_groups = API_V1_GROUP_QUERY | API_V1_GROUP_ACTIVE_QUERIES | API_V1_GROUP_TSDB |
                        API_V1_GROUP_INGESTION | API_V1_GROUP_RULES | API_V1_GROUP_ALERTMANAGERS |
                        API_V1_GROUP_STATUS;
    api->query.storage = tsdb_storage(r->db);
    api->tsdb.storage = tsdb_storage(r->db);
    api->rules.ruler_labels = &r->labels;
    api->rules.list = rules_thread_list;
    api->rules.list_arg = r->rules;
    api->rules.alertmanagers = alert_delivery_targets;
    api->rules.alertmanagers_arg = r->delivery;
    r->web.control.backend =
        (struct api_backend){ .arg = r, .submit = handle_control, .config = config_now };
    r->web.router.lifecycle_open = true;
    return true;
}

/* Reads the flags. On success, the caller owns a reference to the first configuration, *c. */
static bool configure(struct rule_role *r, struct config **c, struct err *err)
{
    role_web_init(&r->web, &r->context, &command, r->o->web.route_prefix, r->o->web.cors_disabled,
                  &r->o->features);
    r->web.api.query.features |= r->o->x_functions ? PROMQL_X_FUNCTIONS : 0;
    reload_add(runtime_reload(r->context.runtime),
               &(struct reload_participant){ .arg = r, .ended = reloaded });
    metric_registry_add(r->context.registry, descs, ARRAY_LEN(descs), &r->stats, count_rules, r);

    return ruler_labels_parse(r->context.arena, &r->o->labels, &r->labels, err) &&
           build_config(r, err) && open_bucket(r, err) && load(r, c, err);
}

static int run_components(struct rule_role *r, struct config *c)
{
    r->http = (struct role_http){ .context = &r->context, .router = &r->web.router };
    r->grpc = (struct role_grpc){ .context = &r->context,
                                  .options = r->o->grpc,
                                  .source = { .open = open_parts,
                                              .info = get_info,
                                              .api_get = get_local_api,
                                              .arg = r,
                                              .is_leaf = true },
                                  .concurrency = SERIES_CONCURRENT };

    const struct component components[] = {
        { r, start_queries, .stop = stop_queries },
        { r, open_storage, start_storage_tasks, .stop = stop_storage, .free = close_storage },
        { r, start_rules, .stop = stop_rules },
        { r, .start = connect_api },
        role_http_component(&r->http),
        role_grpc_component(&r->grpc),
        role_ready_component(&r->context),
    };
    const struct str dirs[] = { r->o->data_dir, role_bucket_dir(&r->bucket) };
    return role_run(&r->context,
                    (struct runtime_mode){ .components = components,
                                           .components_count = ARRAY_LEN(components),
                                           .config = c,
                                           .writable_dirs = { dirs, ARRAY_LEN(dirs) } });
}

static int run(const struct command_line *cl)
{
    struct rule_role *r = MEM_NEW(struct rule_role);
    struct config *c;
    struct err err = { 0 };
    r->o = cl->values;
    metric_stats_init(descs, ARRAY_LEN(descs), &r->stats);
    role_context_init(&r->context, cl,
                      &(struct reload_options){ .load = load, .arg = r, .path = STR("flags") });
    r->http_client = http_blocking_new("rule", STR("thanos-rule/" TOCSIN_VERSION));
    const int code = configure(r, &c, &err) ? run_components(r, c) : role_report_failure(&err);

    role_web_deinit(&r->web);
    uploader_free(r->uploader);
    role_bucket_close(&r->bucket);
    http_blocking_free(r->http_client);
    metric_stats_deinit(descs, ARRAY_LEN(descs), &r->stats);
    role_context_deinit(&r->context);

    yaml_doc_deinit(&r->queriers_doc);
    config_release(r->config);
    mem_free(r);
    return code;
}

const struct role rule_role = {
    .name = "rule",
    .help = "Evaluate recording and alerting rules through queriers.\n\n"
            "The ruler sends alerts to Alertmanagers. It stores recorded series in its own TSDB or "
            "sends them by remote write. It accepts the flags of \"thanos rule\".",
    .flags = &command,
    .options_bytes = sizeof(struct rule_options_given),
    .run = run,
};
