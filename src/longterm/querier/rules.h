/* Rules that several processes evaluate, as one list: groups of the same file and name become one, and of rules that differ only in
 * replicas' labels one stays: the one that says most.
 *
 * Pure. Thread: any. Upstream: thanos pkg/rules/rules.go. */
#ifndef TOCSIN_LONGTERM_QUERIER_RULES_H
#define TOCSIN_LONGTERM_QUERIER_RULES_H

#include "base/json/writer.h"
#include "model/matcher.h"

struct view_rules_filter {
    struct str_list replica_labels;       /* are taken off */
    struct str_list names, groups, files; /* none: all */
    const struct matchers *sets;          /* any may match a rule's labels */
    size_t sets_count;
};
/* {"groups":[...]} or, with alerts_only, {"alerts":[...]}: what is pending or fires. `groups` are messages (thanos.RuleGroup). */
void view_rules_write(struct arena *a, const struct str *groups, size_t n,
                      const struct view_rules_filter *filter, bool alerts_only,
                      struct json_writer *w);

#endif
