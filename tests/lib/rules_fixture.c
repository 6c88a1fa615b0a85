/* Builds and evaluates rule groups for scenarios; see rules_fixture.h. */
#include "lib/rules_fixture.h"

#include "base/mem.h"
#include "lib/scenario.h"
#include "rules/rule_file.h"

/* Builds rule groups from the rule file in the body of the current step. --file=NAME sets the file
 * name, and --restores enables restoring the `for` state. The caller releases the list. */
struct rule_list *given_rules(void)
{
    struct rule_file file;
    struct err err = { 0 };
    if (!rule_file_parse(&file, scenario_more(),
                         &(struct rule_file_options){ .names = NAMES_UTF8, .of_ruler = true }))
        fail_msg("%.*s", STR_ARG(file.errors[0].text));

    struct rule_list *list =
        mem_alloc(sizeof *list + file.groups_count * sizeof(struct rule_group *));
    refcount_init(&list->refs);
    const struct str path = scenario_has("file") ? scenario_option("file") : STR("f.yml");
    const int64_t default_interval_ms = 60000;

    for (; list->n < file.groups_count; list->n++) {
        struct rule_group_spec spec =
            rule_file_spec(&file, list->n, path, default_interval_ms, scenario_arena());
        spec.restores = scenario_has("restores");
        list->v[list->n] = rule_group_new(&spec, &err);
        assert_non_null(list->v[list->n]);
    }

    rule_file_deinit(&file);
    return list;
}

/* Evaluates every group for the timestamp at_ms. The wall clock reads 7 ms later, so a test can
 * tell the two times apart. Returns true if rule_group_evaluate() did for all groups. */
bool given_rules_evaluate(const struct rule_list *list, const struct rule_env *env, int64_t at_ms)
{
    const struct rule_tick tick = { .at = at_ms * RULE_NS_PER_MS,
                                    .now = (at_ms + 7) * RULE_NS_PER_MS };
    bool complete = true;
    for (size_t i = 0; i < list->n; i++)
        complete = rule_group_evaluate(list->v[i], env, &tick) && complete;
    return complete;
}
