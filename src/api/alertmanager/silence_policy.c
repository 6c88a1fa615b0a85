/* Checks the duration and the matchers of a silence against the silence policy. */
#include "api/alertmanager/silence_policy.h"

#include "model/duration.h"

/* Only an equality with a value counts. A regular expression, a negation or an empty value can
 * match almost every alert. */
static bool selects_one_value(const struct matchers *set, struct str label)
{
    for (size_t i = 0; i < set->n; i++)
        if (set->v[i].op == MATCH_EQ && set->v[i].value.n && str_eq(set->v[i].name, label))
            return true;
    return false;
}

bool silence_policy_check(const struct silence_policy *policy, const struct silence_spec *spec,
                          struct wire_time now, struct err *err)
{
    const struct wire_time start = wire_time_cmp(spec->starts_at, now) > 0 ? spec->starts_at : now;
    const int64_t duration_ms = wire_time_to_ms(spec->ends_at) - wire_time_to_ms(start);
    if (policy->max_duration_ms && duration_ms > policy->max_duration_ms + SILENCE_POLICY_SKEW_MS) {
        struct buf limit = { 0 };
        duration_write(&limit, policy->max_duration_ms);
        err_set(err, ERR_INVALID, "endsAt: the silence policy limits a silence to %.*s",
                STR_ARG(buf_view(&limit)));
        buf_deinit(&limit);
        return false;
    }

    for (size_t i = 0; i < policy->required_matchers.n; i++) {
        const struct str label = policy->required_matchers.v[i];
        for (size_t k = 0; k < spec->sets_count; k++)
            if (!selects_one_value(&spec->sets[k], label))
                return err_set(err, ERR_INVALID,
                               "matchers: the silence policy requires a matcher of the form "
                               "%.*s=\"value\"",
                               STR_ARG(label));
    }
    return true;
}
