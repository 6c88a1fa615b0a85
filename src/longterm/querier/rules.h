/* Merges the rules of several processes into one list. Groups with the same file and name are
 * combined. Of rules that differ only in replica labels, the most informative one is kept.
 *
 * The function does no I/O and may be called on any thread. Upstream: thanos pkg/rules/rules.go. */
#ifndef TOCSIN_LONGTERM_QUERIER_RULES_H
#define TOCSIN_LONGTERM_QUERIER_RULES_H

#include "base/json/writer.h"
#include "longterm/storeapi/proto.h"
#include "model/matcher.h"

struct view_rules_filter {
    struct str_list replica_labels;       /* These labels are removed. */
    struct str_list names, groups, files; /* An empty list accepts everything. */
    const struct matchers *sets;          /* A rule's labels must match one of these sets. */
    size_t sets_count;
};

/* Writes {"groups":[...]} or, if alerts_only is set, {"alerts":[...]} with the pending and firing
 * alerts. `groups` holds n RuleGroup messages. */
void view_rules_write(struct arena *arena, ProtobufCMessage *const *groups, size_t n,
                      const struct view_rules_filter *filter, bool alerts_only,
                      struct json_writer *writer);

#endif
