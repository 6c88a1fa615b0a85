/* Builds rule groups from the rule file in the body of a scenario step. The option --file= sets the
 * file name, and --restores enables restoring the `for` state. */
#ifndef TOCSIN_TESTS_LIB_RULES_FIXTURE_H
#define TOCSIN_TESTS_LIB_RULES_FIXTURE_H

#include "rules/manager.h"

/* Returns the groups in file order. The default interval is one minute. The caller releases the
 * list. An invalid file fails the test. */
struct rule_list *given_rules(void);

/* Evaluates every group for the timestamp at_ms, with a clock that reads 7 ms later. Returns true
 * if rule_group_evaluate() did for all of them. */
bool given_rules_evaluate(const struct rule_list *l, const struct rule_env *w, int64_t at_ms);

#endif
