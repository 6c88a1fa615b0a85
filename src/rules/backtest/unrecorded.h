/* Finds the loaded recording rules whose results a backtest needs and the storage lacks, as after
 * such a rule was added. It runs on the thread of the backtest. */
#ifndef TOCSIN_RULES_BACKTEST_UNRECORDED_H
#define TOCSIN_RULES_BACKTEST_UNRECORDED_H

#include "rules/backtest/backtest.h"

/* One loaded recording rule. */
struct loaded_recording {
    const struct rule_group_spec *group;
    size_t index; /* Of the rule in the group. */
    enum { RECORDING_UNREAD, RECORDING_STORED, RECORDING_MISSING, RECORDING_REPLAYED } state;
};

/* Returns true if a selector can match series of this metric. */
bool backtest_selects_metric(const struct matchers *matchers, struct str name);

/* Marks the recordings that an expression reads, directly or through others that must be replayed.
 * Those without a result at the start of the range become RECORDING_REPLAYED, and so do the other
 * rules of their metrics. Call it for each expression, with the same recordings, which begin as
 * RECORDING_UNREAD. Fails if the storage cannot be read. */
[[nodiscard]] bool unrecorded_find(const struct backtest_input *input, struct str expr,
                                   struct loaded_recording *recordings, size_t count,
                                   struct err *err);

#endif
