/* A configuration that is ready to run, with compiled routes, receivers, templates and inhibition
 * rules.
 *
 * It is built completely alongside the active one, so a failed reload changes nothing. It is
 * immutable and reference-counted, which lets an attempt in flight keep its configuration across a
 * reload. The reference count is the one in `receivers`.
 *
 * The main thread creates it, and any thread may use it. */
#ifndef TOCSIN_SERVER_ALERTMANAGER_COMPILED_CONFIG_H
#define TOCSIN_SERVER_ALERTMANAGER_COMPILED_CONFIG_H

#include "base/err.h"
#include "base/fs.h"
#include "config/alertmanager/alertmanager_config.h"
#include "dispatch/dispatch.h"
#include "notify/pipeline/pipeline.h"
#include "server/sender/protocol.h"
#include "template/template.h"

struct compiled_config {
    struct config *config;
    struct template_set *templates;
    struct notify_receivers receivers;
    struct route_tree *routes;
    struct dispatch_config dispatch;
    struct receiver_env env;
    struct sender_config source; /* What a sender needs for its own copy. The creator sets it. */
    struct arena arena;

    /* The settings and templates that only tocsin supports; see CONFIG_REVIEW_ROLLBACK. */
    struct config_finding *rollback_findings;
    size_t rollback_findings_count, rollback_findings_capacity;
};

struct compiled_config_options {
    struct str external_url, hostname;
    struct fs *fs;

    /* Reads no template, certificate or secret files. The result can route but cannot send. */
    bool routing_only;

    /* The main process has accepted these files, so the checks are not repeated. */
    bool is_checked;
};

/* Compiles a configuration. It takes over the caller's reference to config, even on failure.
 * Returns a reference for compiled_config_release(), or NULL with err set. */
MUST_CHECK struct compiled_config *compiled_config_new(
    struct config *config, const struct compiled_config_options *options, struct err *err);
void compiled_config_release(struct compiled_config *compiled);

/* Returns the compiled configuration that contains these receivers, without retaining it. */
struct compiled_config *compiled_config_of(struct notify_receivers *receivers);

/* Checks a configuration for a clustered server that requires a gossip secret and has none. Such a
 * server cannot replicate heartbeats safely, so the check fails with ERR_INVALID if there are
 * any. */
MUST_CHECK bool compiled_config_check_without_secret(const struct config *config, struct err *err);

/* Logs unused receivers and intervals that will not behave as configured. */
void compiled_config_log_warnings(const struct compiled_config *compiled);

/* Logs the rollback findings, for a server that has Alertmanager peers. */
void compiled_config_log_rollback_findings(const struct compiled_config *compiled);

#endif
