/* Builds and evaluates rule groups for scenarios; see rules_fixture.h. */
#include "lib/rules_fixture.h"

#include "base/mem.h"
#include "lib/scenario.h"
#include "rules/rule_file.h"

struct rule_list *given_rules(void)
{
    struct rule_file f;
    struct err err = { 0 };
    if (!rule_file_parse(&f, scenario_more(),
                         &(struct rule_file_options){ .names = NAMES_UTF8, .of_ruler = true }))
        fail_msg("%.*s", STR_ARG(f.errors[0]));
    struct rule_list *l = mem_alloc(sizeof *l + f.groups_count * sizeof(struct rule_group *));
    refcount_init(&l->refs);
    for (; l->n < f.groups_count; l->n++) {
        struct rule_group_spec spec =
            rule_file_spec(&f, l->n, scenario_has("file") ? scenario_option("file") : STR("f.yml"),
                           60000, scenario_arena());
        spec.restores = scenario_has("restores");
        l->v[l->n] = rule_group_new(&spec, &err);
        assert_non_null(l->v[l->n]);
    }
    rule_file_deinit(&f);
    return l;
}

bool given_rules_evaluate(const struct rule_list *l, const struct rule_env *w, int64_t at_ms)
{
    const struct rule_tick tick = { .at = at_ms * RULE_NS_PER_MS,
                                    .now = (at_ms + 7) * RULE_NS_PER_MS };
    bool complete = true;
    for (size_t i = 0; i < l->n; i++)
        complete = rule_group_evaluate(l->v[i], w, &tick) && complete;
    return complete;
}
