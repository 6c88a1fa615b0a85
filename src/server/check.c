/* Implements --config.check. It prints what would run, and reads every file that startup reads, so
 * that a configuration that passes the check does not fail on those files at startup. */
#include "server/check.h"

#include "api/access/web_access.h"
#include "base/log.h"
#include "base/num.h"
#include "base/url/ip.h"
#include "config/loader/check.h"
#include "gossip/gossip.h"
#include "io/os/env.h"
#include "io/os/fs_posix.h"
#include "io/os/terminal.h"
#include "io/os/writable.h"
#include "io/os/zones.h"
#include "longterm/objstore/objstore_config.h"
#include "remote/sender_io.h"
#include "server/alertmanager/ack_links.h"
#include "server/alertmanager/compiled_config.h"
#include "server/prometheus/prometheus.h"
#include "server/prometheus/remote_storage.h"
#include "server/prometheus/scrape_manager.h"
#include "server/prometheus/shipper.h"
#include "server/runtime/gossip_options.h"
#include "server/runtime/secret_files.h"
#include "server/services/alert_delivery.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

bool check_fail_with_count(size_t count, struct err *err)
{
    return err_set(err, ERR_INVALID, "found %zu error%s in the configuration", count,
                   count == 1 ? "" : "s");
}

void check_print_finding(void *errors, const struct config_finding *finding)
{
    struct buf text = { 0 };
    config_finding_write(&text, finding);
    (void)terminal_write(stderr, buf_view(&text));
    buf_deinit(&text);
    if (finding_kind_is_error(finding->kind))
        ++*(size_t *)errors;
}

void check_print_load_errors(const struct bind_errors *errors, struct err *err)
{
    size_t count = 0;
    config_report_errors(/*file=*/STR_EMPTY, errors, err, check_print_finding, &count);
    check_fail_with_count(count, err);
}

/* Checks only the syntax. Whether an address is local and free is known only when it is bound. */
static bool check_addresses(const char *flag, struct str_list list, struct err *err)
{
    for (size_t i = 0; i < list.n; i++) {
        struct str host, port;
        const char *why = "invalid port";
        uint64_t number;
        if (!host_port_split(list.v[i], &host, &port, &why) ||
            (num_parse_u64(port, 10, &number) && number > UINT16_MAX))
            return err_set(err, ERR_INVALID, "--%s: address %.*s: %s", flag, STR_ARG(list.v[i]),
                           why);
    }
    return true;
}

static bool check_advertised(struct str address, struct err *err)
{
    struct str host, port;
    const char *why;
    struct gossip_addr parsed;

    /* Without a host, the address is chosen at startup and cannot be checked here. */
    bool deduced = address.n == 0 || (host_port_split(address, &host, &port, &why) && host.n == 0);
    return deduced || gossip_addr_parse(address, &parsed) ||
           err_set(err, ERR_INVALID, "invalid advertise address \"%.*s\"", STR_ARG(address));
}

static bool check_cluster(const struct config *config, const struct options *flags,
                          struct web_access *web, struct err *err)
{
    struct gossip_io_options io = { 0 };
    if (!check_addresses("cluster.listen-address",
                         (struct str_list){ &flags->cluster.listen_address, 1 }, err) ||
        !check_addresses("cluster.peer", flags->cluster.peers, err) ||
        !check_advertised(flags->cluster.advertise_address, err))
        return false;
    if (!gossip_options_fill(flags, fs_posix(), &io, err))
        return err_wrap(err, "unable to initialize gossip mesh");

    const bool may_share =
        gossip_may_share_state(&(struct process){ .options = flags, .web = web }, io.authenticated);
    if (!may_share)
        terminal_printf(stderr,
                        "warning: alerts are not shared with peers, because the cluster has no "
                        "secret and the web configuration or --cluster.require-secret requires "
                        "one; set --cluster.tls-config, or TOCSIN_CLUSTER_SECRET_KEY_FILE once all "
                        "members run tocsin\n");
    gossip_options_release(&io);
    return may_share || compiled_config_check_without_secret(config, err);
}

static bool report_cluster(const struct config *config, const struct options *flags,
                           struct web_access *web, struct err *err)
{
    if (options_is_shadow(flags)) {
        printf("  cluster: followed as a shadow, %zu peers named\n", flags->shadow.peers.n);
        return true;
    }
    if (flags->cluster.listen_address.n == 0) {
        printf("  cluster: disabled\n");
        return true;
    }

    const char *protection = "";
    if (flags->cluster.tls_config.n)
        protection = ", mutual TLS";
    else if (flags->cluster.secret_key_file.n)
        protection = ", encrypted";
    const struct str address = gossip_options_listen_address(flags, flags->web.listen_addresses);
    terminal_printf(stdout, "  cluster: %.*s TCP and UDP, %zu peers named%s\n", STR_ARG(address),
                    flags->cluster.peers.n, protection);
    return check_cluster(config, flags, web, err);
}

/* Checks that existing data files are accessible. They often are not after the server's user has
 * changed. */
static bool check_existing_files(struct str path, const char *const *names, int mode,
                                 struct err *err)
{
    struct buf c_path = { 0 };
    bool ok = true;
    for (; ok && *names; names++) {
        buf_reset(&c_path);
        buf_printf(&c_path, "%.*s/%s", STR_ARG(path), *names);
        ok = access(c_path.p, mode) == 0 || errno == ENOENT || errno == ENOTDIR ||
             err_errno(err, errno, "open %s", c_path.p);
    }
    buf_deinit(&c_path);
    return ok;
}

/* Handles an unreadable secret file. Only a receiver's secret fails the check. The secrets of
 * scrape jobs usually exist only inside a pod, and the check often runs elsewhere. */
static void report_secret_error(void *arg, struct str field, const struct err *err)
{
    struct err *first = arg;
    if (!str_starts(field, STR("receivers")))
        terminal_printf(stderr, "warning: %.*s: %s\n", STR_ARG(field), err->text);
    else if (first->code == ERR_NONE)
        err_set(first, ERR_NOT_FOUND, "%.*s: %s", STR_ARG(field), err->text);
}

/* Prints a summary of the Alertmanager component, and checks its receivers, files and cluster
 * flags. */
static bool report_alertmanager(const struct config *config, const struct options *flags,
                                struct web_access *web, struct err *err)
{
    if (!config->has_alertmanager) {
        printf("Alertmanager component: no (the configuration has no route)\n");
        return true;
    }

    const struct compiled_config_options options = { .external_url = STR("http://localhost"),
                                                     .hostname = STR("localhost"),
                                                     .fs = fs_posix() };
    struct compiled_config *compiled =
        compiled_config_new(discard_const(config_retain(config)), &options, err);
    if (!compiled)
        return false;
    compiled_config_release(compiled);

    struct guarded link_keys = { 0 };
    if (!ack_links_load_keys(config, flags, fs_posix(), &link_keys, err))
        return false;
    guarded_free(&link_keys);

    printf("Alertmanager component: yes (route, %zu receivers, %zu inhibit rules, %zu template "
           "patterns)\n",
           config->alertmanager->receivers_count, config->alertmanager->inhibit_rules_count,
           config->alertmanager->templates.n);
    terminal_printf(stdout, "  data: %.*s\n", STR_ARG(flags->alerting.storage_path));
    static const char *const data_files[] = { "silences", "nflog", "alerts", "tocsin.lock", NULL };
    return check_existing_files(flags->alerting.storage_path, data_files, R_OK, err) &&
           report_cluster(config, flags, web, err);
}

static bool report_bucket(const struct config *config, const struct options *flags, struct err *err)
{
    struct objstore *bucket;
    bool ok = shipper_service_open_bucket(flags, config, fs_posix(), &bucket, err);
    if (ok && bucket)
        terminal_printf(stdout, "  bucket: %.*s\n", STR_ARG(objstore_name(bucket)));
    objstore_free(bucket);
    return ok;
}

/* Checks that the file is writable, or could be created in an existing directory. Creates nothing.
 */
static bool check_file(struct str path, struct err *err)
{
    struct buf c_path = { 0 };
    buf_str(&c_path, path);
    bool ok = path.n == 0 || access(c_path.p, W_OK) == 0;
    if (!ok && errno == ENOENT) {
        /* Check the parent directory instead: "a/b" becomes "a/.", and "b" becomes ".". */
        size_t slash = str_rfind_byte(path, '/');
        buf_truncate(&c_path, slash == STR_NPOS ? 0 : slash + 1);
        buf_byte(&c_path, '.');
        ok = access(c_path.p, W_OK | X_OK) == 0;
    }
    buf_deinit(&c_path);
    return ok || err_errno(err, errno, "\"%.*s\" cannot be written", STR_ARG(path));
}

static bool check_logs(const struct config *config, struct err *err)
{
    bool ok = check_file(config->prometheus->global.query_log_file, err);
    for (size_t i = 0; ok && i < config->prometheus->jobs_count; i++)
        ok = check_file(config->prometheus->jobs[i]->failure_log_file, err);
    return ok;
}

/* Validates the HTTP client settings of remote write, remote read, Alertmanagers and scrape jobs.
 */
static bool check_clients(const struct config *config, struct err *err)
{
    return remote_sender_check(config->prometheus->remote_write,
                               config->prometheus->remote_write_count, err) &&
           remote_storage_check(config, err) && alert_delivery_check(config, err) &&
           scrape_manager_check(config, err);
}

bool check_metrics_files(const struct config *config, struct err *err)
{
    return check_logs(config, err) && check_clients(config, err);
}

/* Prints every finding, so that one run shows all of them. Fails if one is an error. */
static bool check_files(const struct config *config, const struct options *flags,
                        const struct features *features, struct err *err)
{
    size_t errors = 0;
    const struct config_check_options options = {
        .fs = fs_posix(),
        .promql_features = prometheus_promql_features(features),
        .lookback_ms = flags->query.lookback_delta_ms,
        .zone = zones_hook,
        .environment = env_get,
        .report = check_print_finding,
        .arg = &errors,
    };
    config_check_files(config, &options);
    return errors == 0 || check_fail_with_count(errors, err);
}

/* Prints the sections of the Prometheus component, and checks its files and its bucket. */
static bool report_prometheus(const struct config *config, const struct options *flags,
                              struct err *err)
{
    const struct prometheus_config *prometheus = config->prometheus;
    if (!config->has_prometheus) {
        printf("Prometheus component: no (the configuration has none of its sections)\n");
        return true;
    }

    const struct {
        const char *name;
        bool is_present;
    } sections[] = {
        { "storage", prometheus->storage.tsdb || prometheus->storage.exemplars },
        { "scrape_configs", prometheus->scrape_configs_count },
        { "scrape_config_files", prometheus->scrape_config_files.n },
        { "rule_files", prometheus->rule_files.n },
        { "alerting", prometheus->alerting.alertmanagers_count },
        { "remote_write", prometheus->remote_write_count },
        { "remote_read", prometheus->remote_read_count },
    };

    printf("Prometheus component: yes");
    const char *separator = " (";
    for (size_t i = 0; i < ARRAY_LEN(sections); i++) {
        if (!sections[i].is_present)
            continue;
        printf("%s%s", separator, sections[i].name);
        separator = ", ";
    }

    /* The separator is a comma only if a section has opened the parenthesis. */
    terminal_printf(stdout, "%s\n  data: %.*s\n", separator[0] == ',' ? ")" : "",
                    STR_ARG(flags->tsdb.path));

    static const char *const data_files[] = { "lock", "wal", "chunks_head", "wbl", NULL };
    return check_existing_files(flags->tsdb.path, data_files, R_OK | W_OK, err) &&
           check_metrics_files(config, err) && report_bucket(config, flags, err);
}

static void print_addresses(const struct options *flags, bool alerts, bool prometheus, bool tls)
{
    printf("listen:");
    for (size_t i = 0; i < flags->web.listen_addresses.n; i++)
        terminal_printf(stdout, " %.*s", STR_ARG(flags->web.listen_addresses.v[i]));
    if (flags->web.listen_addresses.n == 0)
        printf("%s%s", alerts ? " :9093" : "", prometheus ? " :9090" : "");
    printf("%s\n", tls ? " with TLS" : "");
}

static bool check_directory(const char *flag, struct str path, struct err *err)
{
    return writable_dir(path, err) || err_wrap(err, "--%s", flag);
}

/* A replica that ignores its peers works alone, which is easy to mistake for a cluster. */
static void warn_of_unused_peers(const struct config *config, const struct options *flags)
{
    if (flags->cluster.peers.n == 0 ||
        (config->has_alertmanager && flags->cluster.listen_address.n))
        return;
    log_warn("--cluster.peer has no effect, and this server joins no cluster",
             LOG_CSTR("reason", config->has_alertmanager
                                    ? "--cluster.listen-address is empty"
                                    : "the configuration has no route section"));
}

static bool is_empty_or_file(struct str path)
{
    struct fs *fs = fs_posix();
    struct fs_stat status;
    return path.n == 0 || (fs->stat(fs, path, &status, &(struct err){ 0 }) && !status.is_dir);
}

bool check_flags(const struct config *config, const struct options *flags, struct err *err)
{
    warn_of_unused_peers(config, flags);

    /* Alerting runs without a usable directory, but --config.check reports that. A path that is
     * empty or names a file is a mistake in the flag. */
    if (config->has_alertmanager &&
        (flags->config_check || is_empty_or_file(flags->alerting.storage_path)) &&
        !check_directory("storage.path", flags->alerting.storage_path, err))
        return false;
    if (!config->has_prometheus)
        return true;

    if (!check_directory(flags->agent.enabled ? "storage.agent.path" : "storage.tsdb.path",
                         flags->tsdb.path, err))
        return false;
    if (!flags->agent.enabled && flags->rules.ruler_path.n &&
        !check_directory("ruler.path", flags->rules.ruler_path, err))
        return false;
    if (flags->grpc.address.n &&
        !check_addresses("grpc-address", (struct str_list){ &flags->grpc.address, 1 }, err))
        return false;
    return check_addresses("storage.tsdb.peer", flags->tsdb.peers, err) &&
           prometheus_check(flags, fs_posix(), err);
}

/* Replicas have the same access file, so one that admits no peer is admitted by none. */
static bool check_copy_access(const struct options *flags, struct web_access *web, struct err *err)
{
    const bool copies_samples =
        flags->query.replica_labels.n && (flags->cluster.peers.n || flags->tsdb.peers.n);
    const bool knows_replicas = flags->grpc.peer_server_name.n && flags->grpc.client_ca_file.n;
    return !copies_samples || knows_replicas || !web_access_lacks_grpc_clients(web) ||
           err_set(err, ERR_INVALID,
                   "the roles keep the replicas from copying samples from each other; list them in "
                   "access_control.grpc.trusted_addresses or client_certificates");
}

/* Checks what the main process uses: the listeners and the Alertmanager component. */
static bool report_main_process(const struct config *config, const struct options *flags,
                                struct err *err)
{
    for (size_t i = 0; i < flags->config_files.n; i++)
        terminal_printf(stdout, "configuration: %.*s\n", STR_ARG(flags->config_files.v[i]));
    if (config->extensions.path.n)
        terminal_printf(stdout, "extensions: %.*s\n", STR_ARG(config->extensions.path));

    const struct web_access_paths paths = { flags->web.config_file, flags->web.access_file };
    struct web_access *web = web_access_open(fs_posix(), paths, err);
    if (!web) {
        check_print_load_errors(/*errors=*/NULL, err);
        return false;
    }
    print_addresses(flags, config->has_alertmanager, config->has_prometheus, web_access_tls(web));
    const bool ok =
        report_alertmanager(config, flags, web, err) && check_copy_access(flags, web, err);
    web_access_close(web);
    return ok && check_addresses("web.listen-address", flags->web.listen_addresses, err);
}

bool check_and_print_config(const struct config *config, const struct options *flags,
                            const struct features *features, struct err *err)
{
    if (!check_files(config, flags, features, err) ||
        (config->excluded != CONFIG_ALERTMANAGER && !report_main_process(config, flags, err)) ||
        (config->excluded != CONFIG_PROMETHEUS && !report_prometheus(config, flags, err)))
        return false;

    struct err secret_error = { 0 };
    secret_files_check(config, report_secret_error, &secret_error);
    return secret_error.code == ERR_NONE || err_copy(err, &secret_error);
}
