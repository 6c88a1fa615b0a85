/* Groups of rules as a step of a scenario gives them: a file of rules in its further lines; --file=, --restores. */
#ifndef TOCSIN_TESTS_LIB_RULES_FIXTURE_H
#define TOCSIN_TESTS_LIB_RULES_FIXTURE_H

#include "rules/manager.h"

struct rule_list *given_rules(
    void); /* in the order of the file, each every minute unless it says; the caller releases them */
/* For that instant, and 7 ms behind it by the clock. */
void given_rules_evaluate(const struct rule_list *l, const struct rule_world *w, int64_t at_ms);

#endif
