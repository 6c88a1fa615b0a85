/* Defines the metric of dropped.h. */
#include "base/dropped.h"

#include "base/metric_global.h"

static const struct str kind_names[DROPPED_STATES] = {
    [DROPPED_ALERT_SOURCE] = STR_INIT("alert_source"),
    [DROPPED_ALERT_ROUTE] = STR_INIT("alert_route"),
    [DROPPED_ACKNOWLEDGEMENT] = STR_INIT("acknowledgement"),
    [DROPPED_NFLOG_ENTRY] = STR_INIT("nflog_entry"),
    [DROPPED_JOURNAL_RECORD] = STR_INIT("journal_record"),
    [DROPPED_HISTORY_BLOCK] = STR_INIT("history_block"),
    [DROPPED_HISTORY_EVENT] = STR_INIT("history_event"),
    [DROPPED_HISTORY_TEXTS] = STR_INIT("history_texts"),
    [DROPPED_PEER] = STR_INIT("peer"),
    [DROPPED_PROCESS_MESSAGE] = STR_INIT("process_message"),
};

static struct metric_vec *dropped;
METRIC_GLOBAL(COUNTER, dropped, "tocsin_state_dropped_total",
              "Items of alerting state that were discarded because a table or buffer was full.",
              .vec_labels = "kind");

/* Exports each series from the start. The constructors of one file run in their order. */
__attribute__((constructor)) static void create_series(void)
{
    for (size_t kind = 0; kind < DROPPED_STATES; kind++)
        (void)metric_vec_counter(dropped, &kind_names[kind]);
}

void dropped_count(enum dropped_state kind)
{
    counter_add_shared(metric_vec_counter(dropped, &kind_names[kind]), 1);
}
