/* The rules thread, which schedules rule groups (rules/manager.h) and takes part in reloads. Groups
 * are evaluated concurrently as jobs of the query pool. Their results go to the storage and the
 * alert sink.
 *
 * The thread is started and stopped on the main thread. */
#ifndef TOCSIN_SERVER_SERVICES_RULES_THREAD_H
#define TOCSIN_SERVER_SERVICES_RULES_THREAD_H

#include "rules/manager.h"
#include "server/runtime/reload.h"
#include "server/services/api_queries.h"

struct rules_thread;

/* How far the storage of a restarted server has caught up. */
struct storage_progress {
    bool awaits_recent; /* The recent samples are being copied, so no rule is evaluated. */
    bool has_recent;    /* They have been, including the peer's rule results and alert states. */
    wall_ms awaited_history;  /* See `until` of rule_groups_await_history(). */
    unsigned leftovers_round; /* See struct rule_env. */
    wall_ms scraped_twice_at; /* See struct rule_env. */
};

struct rules_thread_options {
    /* May be NULL. It is called on the rules thread and must not block. */
    struct storage_progress (*get_progress)(void *arg);
    void *progress_arg;

    struct fs *fs; /* Reads the rule files, on the main thread. */
    struct reload *reload;
    struct metric_registry *registry;
    uint64_t seed;
    bool is_monitored; /* The heartbeat of the process reports the progress of this thread. */
    bool has_replicas; /* Other servers evaluate the same rules. */

    int64_t resend_ms, outage_tolerance_ms, grace_ms; /* See struct rule_env. */
    int64_t short_restart_ms, missing_data_grace_ms;  /* See struct rule_env. */
    const _Atomic wall_ms *scrape_failed_at;          /* See struct rule_env. */

    /* Limits of one query. All but the timeout apply only to `storage`, and 0 selects a default. */
    int64_t query_timeout_ms, lookback_ms;
    size_t samples_max;
    struct memory_policy *memory; /* May be NULL. */

    /* An alert's generator URL consists of these, with the expression before the last. */
    struct str external_url, graph_before, graph_after;
    unsigned features;      /* A set of enum promql_features. */
    bool concurrent;        /* The feature concurrent-rule-eval is enabled. */
    int64_t concurrent_max; /* The additional rules that may then be evaluated at once. */
    struct storage *storage, *local_storage; /* See struct rule_env. */

    /* The retention of `storage`, which a reload sets before it reaches this thread. Rules that
     * read past it get a warning. May be NULL. */
    const _Atomic int64_t *retention_ms;

    /* If not NULL, invalid rule files in the first configuration are skipped and counted here. A
     * reload still fails for them, and a successful one resets the count. */
    struct gauge *skipped_files;

    /* Runs the queries of a Thanos ruler, whose rule files specify how partial responses are
     * handled. If NULL, `storage` is queried. */
    bool (*query)(void *query_arg, struct arena *a, const struct rule_remote_query *q,
                  struct rule_elements *out, struct err *err);
    void *query_arg;
    struct str_list restore_ignored_labels; /* See struct rule_env. */
    const struct api_queries *queries;
    const struct alert_sink *sink;

    /* If not NULL, the owner of `sink`. It is notified when each evaluation begins and ends. */
    struct alert_delivery *delivery;

    /* The groups of the ruler API, which run alongside those from files. May be NULL. */
    struct api_rules *api;
};

/* Starts the thread and registers for reloads. Returns NULL with err on failure. */
MUST_CHECK struct rules_thread *rules_thread_start(const struct rules_thread_options *options,
                                                   struct err *err);

/* Returns the active groups, which the caller must release, or NULL before the first configuration.
 * May be called on any thread. */
struct rule_list *rules_thread_list(void *rules_thread);

/* Returns how many paths without wildcards named no file when the configuration was last loaded.
 * May be called on any thread. */
size_t rules_thread_missing_files(const struct rules_thread *rules);

/* Returns a hash of the active rules, or 0 if there is none. May be called on any thread. */
uint64_t rules_thread_hash(const struct rules_thread *rules);

/* Describes the groups that are behind their schedule, in the arena. The text is empty if there are
 * none. May be called on any thread. */
struct str rules_thread_describe_delay(struct rules_thread *rules, struct arena *a);

/* Returns true if every group has finished an evaluation within its interval. May be called on any
 * thread. */
bool rules_thread_has_kept_up(struct rules_thread *rules);

/* Reports that the groups of the ruler API have changed. May be called on any thread. */
void rules_thread_refresh(void *rules_thread);

/* Cancels evaluations in progress and frees the thread. The query pool must still be running. rules
 * may be NULL. */
void rules_thread_stop(struct rules_thread *rules);

#endif
