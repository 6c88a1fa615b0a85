/* Converts the parsed configuration into the structures that the dispatcher and the notifiers use.
 * The configuration is already validated, so the main causes of failure are template files and
 * files that receivers read at load time. */
#include "server/alertmanager/compiled_config.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/text_file.h"
#include "config/alertmanager/delivery_hash.h"
#include "config/alertmanager/lint.h"
#include "config/alertmanager/template_files.h"
#include "io/net/tls.h"
#include "io/os/env.h"
#include "io/os/fs_posix.h"
#include "io/os/zones.h"
#include "notify/omitted_texts.h"
#include "notify/render/default_templates.h"

#define SECRET_FILE_BYTES_MAX (1024 * 1024)
#define ROLLBACK_FINDINGS_MAX 20 /* Further ones are not logged. */

static void destroy(void *context)
{
    struct compiled_config *compiled = context;
    route_tree_release(compiled->routes);
    template_set_release(compiled->templates);
    config_release(compiled->config);
    arena_deinit(&compiled->arena);
    mem_free(compiled);
}

static bool read_secret(void *fs, struct str path, struct buf *out, struct err *err)
{
    return text_file_read(fs, path, SECRET_FILE_BYTES_MAX, out, err);
}

static struct str hide_variables(const void *variables, struct arena *arena, struct str message)
{
    return config_variables_hide(variables, arena, message);
}

/* Also computes the delivery hash, which must cover exactly the texts that were parsed. */
static bool parse_templates(struct compiled_config *compiled, struct fs *fs, struct err *err)
{
    bool ok = true;
    struct hash_stream *hash = hash_sha256_start();
    delivery_hash_add_config(hash, compiled->config);

    compiled->templates = default_templates_new();
    for (size_t i = 0; ok && i < compiled->config->alertmanager->templates.n; i++)
        ok = template_files_parse_hashed(compiled->templates, fs,
                                         compiled->config->alertmanager->templates.v[i], hash, err);

    compiled->dispatch.delivery_hash = delivery_hash_end(hash);
    return ok || err_wrap(err, "failed to parse templates");
}

/* Lists the integrations of a receiver, in the order of their kinds. */
static void build_receiver(struct compiled_config *compiled, const struct config_receiver *from,
                           const struct yaml_node *node, struct omitted_texts_memo *memo,
                           struct notify_receiver *to)
{
    size_t total = 0;
    for (size_t kind = 0; kind < RECEIVER_KINDS; kind++)
        total += from->kinds[kind].n;
    struct notify_integration *integrations =
        arena_alloc_array(&compiled->arena, total, sizeof *integrations);

    const bool is_actionable = config_receiver_is_actionable(compiled->config, from);
    size_t n = 0;
    for (size_t kind = 0; kind < RECEIVER_KINDS; kind++)
        for (size_t i = 0; i < from->kinds[kind].n; i++) {
            const void *config = config_receiver_integration(from, (enum receiver_kind)kind, i);
            const struct receiver_common *common = config;
            if (!from->used && receiver_types[kind]->use) {
                const size_t size = receiver_types[kind]->bind.size;
                void *copy = memcpy(arena_alloc(&compiled->arena, size), config, size);
                receiver_types[kind]->use(copy, &compiled->arena);
                config = copy;
            }
            integrations[n++] = (struct notify_integration){
                .type = receiver_types[kind],
                .config = config,
                .name = receiver_types[kind]->name,
                .idx = u32_from_size(i),
                .send_resolved = common->send_resolved,
                .resolves_muted = config_receiver_resolves_muted(from, kind, common),
                .settings_hash = delivery_hash_of_integration(compiled->config, node,
                                                              receiver_types[kind]->name, i),
                .alerts_max =
                    receiver_types[kind]->alerts_max ? receiver_types[kind]->alerts_max(config) : 0
            };
            if (compiled->templates && !is_actionable && from->used)
                integrations[n - 1].omitted_texts =
                    receiver_omitted_texts(receiver_types[kind], config, compiled->templates, memo);
        }
    *to = (struct notify_receiver){
        .name = from->name,
        .v = integrations,
        .n = n,
        .fallback = from->fallback,
        .steps = from->escalation,
        .steps_count = from->escalation_count,
        .rotation = from->rotation,
        .announce = from->announce,
        .labels = from->labels,
        .is_actionable = is_actionable,
        .allows_substitute = config_receiver_allows_substitute(compiled->config, from),
    };
}

/* Builds the receivers, first those that a route refers to. */
static void build_receivers(struct compiled_config *compiled, struct str external_url)
{
    const struct config *config = compiled->config;
    struct notify_receiver *receivers = arena_alloc_array(
        &compiled->arena, config->alertmanager->receivers_count, sizeof *receivers);
    const struct yaml_node *nodes = yaml_get(config->root, STR("receivers"));
    const size_t nodes_count = nodes && nodes->kind == YAML_SEQUENCE ? nodes->n : 0;
    struct omitted_texts_memo memo;
    omitted_texts_memo_init(&memo);
    for (size_t i = 0; i < config->alertmanager->receivers_count; i++)
        compiled->receivers.n += config->alertmanager->receivers[i].used;
    for (size_t i = 0, used_count = 0; i < config->alertmanager->receivers_count; i++) {
        const struct config_receiver *from = &config->alertmanager->receivers[i];
        const size_t index =
            from->used ? used_count++ : compiled->receivers.n + compiled->receivers.unused_count++;
        build_receiver(compiled, from, i < nodes_count ? nodes->items[i] : NULL, &memo,
                       &receivers[index]);
    }
    omitted_texts_memo_deinit(&memo);
    compiled->receivers.v = receivers;
    compiled->receivers.external_url = arena_str(&compiled->arena, external_url);
}

/* Checks an integration's TLS configuration. *checked is the last HTTP configuration that was
 * checked, which saves work because most integrations share the global one. */
static bool check_tls(const struct receiver_common *common,
                      const struct http_client_config **checked, struct err *err)
{
    if (!common->http_config || common->http_config == *checked)
        return true;
    *checked = common->http_config;
    return tls_check_client_config(common->http_config, fs_posix(), err) ||
           err_wrap(err, "line %u", common->line);
}

/* Checks each integration, and loads the files that it reads once. As in Alertmanager, those of
 * an unused receiver cannot make the configuration invalid. */
static bool load_receivers(struct compiled_config *compiled,
                           const struct compiled_config_options *options, struct err *err)
{
    const struct http_client_config *checked = NULL;
    bool ok = true;
    for (size_t i = 0; ok && i < compiled->config->alertmanager->receivers_count; i++) {
        struct config_receiver *receiver = &compiled->config->alertmanager->receivers[i];
        for (size_t kind = 0; ok && kind < RECEIVER_KINDS; kind++) {
            char *integrations = receiver->kinds[kind].v;
            const struct receiver_type *type = receiver_types[kind];
            for (size_t index = 0; ok && index < receiver->kinds[kind].n; index++) {
                void *config = integrations + index * type->bind.size;
                struct err ignored = { 0 };
                if (receiver->used)
                    ok = (options->is_checked || check_tls(config, &checked, err)) &&
                         (!type->load || type->load(config, &compiled->env, &compiled->arena, err));
                else if (type->load)
                    (void)type->load(config, &compiled->env, &compiled->arena, &ignored);
            }
        }
    }
    return ok;
}

static bool build_routes(struct compiled_config *compiled, struct err *err)
{
    const struct config *config = compiled->config;
    size_t n;
    const struct notify_window *windows = config_windows(config, &compiled->arena, &n);
    const struct route_env env = {
        .receivers = compiled->receivers.v,
        .receivers_count = compiled->receivers.n + compiled->receivers.unused_count,
        .windows = windows,
        .windows_count = n,
        .has_pages = true,
    };
    compiled->routes = route_tree_new(config->alertmanager->route, &env, err);
    return compiled->routes != NULL;
}

static void build_inhibit_rules(struct compiled_config *compiled)
{
    const struct config *config = compiled->config;
    struct inhibit_rule *rules = arena_alloc_array(
        &compiled->arena, config->alertmanager->inhibit_rules_count, sizeof *rules);
    for (size_t i = 0; i < config->alertmanager->inhibit_rules_count; i++)
        rules[i] = inhibit_rule_of(&config->alertmanager->inhibit_rules[i]);
    compiled->dispatch.rules = rules;
    compiled->dispatch.rules_count = config->alertmanager->inhibit_rules_count;
}

static void keep_rollback_finding(void *arg, const struct config_finding *finding)
{
    struct compiled_config *compiled = arg;
    if (compiled->rollback_findings_count == ROLLBACK_FINDINGS_MAX ||
        finding->kind == FINDING_IGNORED_SETTING)
        return;

    struct arena *arena = &compiled->arena;
    ARENA_RESERVE(arena, compiled->rollback_findings, compiled->rollback_findings_capacity,
                  compiled->rollback_findings_count + 1);
    compiled->rollback_findings[compiled->rollback_findings_count++] = (struct config_finding){
        .kind = finding->kind,
        .file = arena_str(arena, finding->file),
        .line = finding->line,
        .field = arena_str(arena, finding->field),
        .message = arena_str(arena, finding->message),
        .remedy = finding->remedy,
    };
}

struct compiled_config *compiled_config_new(struct config *config,
                                            const struct compiled_config_options *options,
                                            struct err *err)
{
    struct compiled_config *compiled = MEM_NEW(struct compiled_config);
    arena_init(&compiled->arena, ARENA_NO_LIMIT);
    compiled->config = config;
    refcount_init(&compiled->receivers.refs);
    compiled->receivers.context = compiled;
    compiled->receivers.free = destroy;

    bool ok = options->routing_only || parse_templates(compiled, options->fs, err);
    if (ok) {
        build_receivers(compiled, options->external_url);
        build_inhibit_rules(compiled);
        compiled->env =
            (struct receiver_env){ .templates = compiled->templates,
                                   .hostname = arena_str(&compiled->arena, options->hostname),
                                   .read_file = read_secret,
                                   .read_file_arg = options->fs,
                                   .environment = env_get,
                                   .hide = hide_variables,
                                   .hide_arg = &config->variables,
                                   .zone = zones_hook,
                                   .local_zone = config->local_zone };
        ok = build_routes(compiled, err) &&
             (options->routing_only || load_receivers(compiled, options, err));
    }
    if (!ok) {
        config_variables_hide_in_error(&config->variables, err);
        compiled_config_release(compiled);
        return NULL;
    }

    if (!options->routing_only && !options->is_checked) {
        const struct config_review_options review = { .reviews = CONFIG_REVIEW_ROLLBACK,
                                                      .fs = options->fs,
                                                      .templates = compiled->templates };
        config_review(config, &review, keep_rollback_finding, compiled);
    }

    compiled->dispatch.routes = compiled->routes;
    compiled->dispatch.receivers = &compiled->receivers;
    compiled->dispatch.heartbeats = config->alertmanager->heartbeats;
    compiled->dispatch.heartbeats_count = config->alertmanager->heartbeats_count;
    compiled->dispatch.intervals = &config->alertmanager->intervals_by_name;
    compiled->dispatch.hash = (uint64_t)config->hash;
    if (config->extensions.alerting.n)
        compiled->dispatch.hash ^= (uint64_t)config_hash(config->extensions.alerting);
    return compiled;
}

void compiled_config_release(struct compiled_config *compiled)
{
    if (compiled)
        notify_receivers_release(&compiled->receivers);
}

struct compiled_config *compiled_config_of(struct notify_receivers *receivers)
{
    return receivers->context;
}

bool compiled_config_check_without_secret(const struct config *config, struct err *err)
{
    if (config->alertmanager->heartbeats_count == 0)
        return true;

    /* Find the file that has the section, for the error message. */
    struct str path = config->extensions.path;
    for (size_t i = 0; i < config->sources_count; i++)
        if (yaml_get(config->sources[i].doc.root, STR("heartbeats")))
            path = config->sources[i].path;
    return err_set(
        err, ERR_INVALID,
        "%.*s:%u: heartbeats cannot be replicated without a gossip secret while the HTTP port "
        "requires authentication or --cluster.require-secret is set; set "
        "TOCSIN_CLUSTER_SECRET_KEY_FILE, or disable clustering with --cluster.listen-address=\"\"",
        STR_ARG(path), config->alertmanager->heartbeats[0].line);
}

/* Returns true if send_resolved_when_muted is set on an integration or a receiver that sends no
 * resolutions. */
static bool has_unused_mute_action(const struct config_receiver *receiver)
{
    bool sends_resolved = false;
    for (enum receiver_kind kind = 0; kind < RECEIVER_KINDS; kind++)
        for (size_t i = 0; i < receiver->kinds[kind].n; i++) {
            const struct receiver_common *common = config_receiver_integration(receiver, kind, i);
            if (common->mute_action == MUTE_ACTION_SEND_RESOLVED && !common->send_resolved)
                return true;
            sends_resolved |= common->send_resolved;
        }
    return receiver->mute_action == MUTE_ACTION_SEND_RESOLVED && !sends_resolved;
}

/* Returns true if the receiver itself selects the actionable style, and no integration has it. */
static bool has_unused_message_style(const struct config_receiver *receiver)
{
    for (enum receiver_kind kind = 0; kind < RECEIVER_KINDS; kind++)
        if (receiver->kinds[kind].n > 0 && receiver_types[kind]->styled_fields)
            return false;
    return receiver->message_style == MESSAGE_STYLE_ACTIONABLE;
}

void compiled_config_log_warnings(const struct compiled_config *compiled)
{
    for (size_t i = 0; i < compiled->config->alertmanager->receivers_count; i++)
        if (has_unused_message_style(&compiled->config->alertmanager->receivers[i]))
            log_warn("message_style has no effect on the integrations of this receiver",
                     LOG_STR("component", STR("configuration")),
                     LOG_STR("receiver", compiled->config->alertmanager->receivers[i].name));

    for (size_t i = 0; i < compiled->config->alertmanager->receivers_count; i++)
        if (has_unused_mute_action(&compiled->config->alertmanager->receivers[i]))
            log_warn("mute_action has no effect without send_resolved",
                     LOG_STR("component", STR("configuration")),
                     LOG_STR("receiver", compiled->config->alertmanager->receivers[i].name));

    for (size_t i = 0; i < compiled->config->alertmanager->receivers_count; i++)
        if (!compiled->config->alertmanager->receivers[i].used)
            log_info("Receiver is unused because no route names it",
                     LOG_STR("component", STR("configuration")),
                     LOG_STR("receiver", compiled->config->alertmanager->receivers[i].name));

    for (size_t i = 0; i < route_tree_count(compiled->routes); i++) {
        const struct route *route = route_tree_at(compiled->routes, i);
        if (route->repeat_interval_ms < route->group_interval_ms)
            log_warn("This route repeats notifications later than repeat_interval, because its "
                     "groups are flushed only "
                     "once per group_interval.",
                     LOG_STR("component", STR("configuration")),
                     LOG_DUR("repeat_interval", route->repeat_interval_ms),
                     LOG_DUR("group_interval", route->group_interval_ms),
                     LOG_STR("route", route->key));
    }
}

void compiled_config_log_rollback_findings(const struct compiled_config *compiled)
{
    for (size_t i = 0; i < compiled->rollback_findings_count; i++) {
        const struct config_finding *finding = &compiled->rollback_findings[i];
        log_warn("Alertmanager peers cannot use this configuration",
                 LOG_STR("component", STR("configuration")), LOG_STR("file", finding->file),
                 LOG_INT("line", finding->line), LOG_STR("field", finding->field),
                 LOG_STR("err", finding->message), LOG_CSTR("remedy", finding->remedy));
    }
}
