/* Estimates the memory of alerts and admits new ones.
 *
 * A charge estimates the peak cost of an alert, not its cost at rest. The text of an alert exists
 * in the store, in a sender process and in the body of a notification at the same time. The
 * headroom that the policy leaves for a large consumer covers brief copies, such as a snapshot.
 *
 * Invariant: charged_bytes is the sum of all charges, and also the sum of each array of
 * counters. */
#include "alert/budget.h"

#include "alert/builtin.h"
#include "base/mem.h"

/* Names and origins are hashed to this many counters. A collision makes two of them look alike. */
enum { COUNTERS = 512 };

/* The slot, index entries, caches, group membership and view entry of an alert, and its copy and
 * template data in a sender. */
static const size_t ALERT_FIXED_BYTES = 1152;

/* The index entry, schema entry, template data and JSON syntax of a label or an annotation. */
static const size_t PAIR_FIXED_BYTES = 64;

static const size_t TEXT_COPIES = 3;

/* The alerts may use this part of the limit even if something else has taken all memory. */
static const size_t GUARANTEED_DIVISOR = 32;

struct alert_budget {
    struct memory_policy *memory;
    size_t limit_bytes;
    alert_rank_fn *rank;
    void *rank_arg;

    size_t charged_bytes, charges_count, overhead_bytes;
    size_t reported_bytes; /* The peak that the policy knows. */
    bool was_short;        /* The last alert had to be ranked. */
    size_t by_name[COUNTERS], by_origin[COUNTERS];
};

struct alert_budget *alert_budget_new(struct memory_policy *memory, size_t bytes_max)
{
    struct alert_budget *budget = MEM_NEW(struct alert_budget);
    budget->memory = memory;
    budget->limit_bytes = memory ? memory_limit_bytes(memory) : bytes_max;
    return budget;
}

void alert_budget_free(struct alert_budget *budget)
{
    ASSERT(budget->charges_count == 0);
    mem_free(budget);
}

void alert_budget_set_ranking(struct alert_budget *budget, alert_rank_fn *rank, void *arg)
{
    budget->rank = rank;
    budget->rank_arg = arg;
}

/* ---- Accounting ---- */

static size_t pairs_cost(struct labels pairs)
{
    size_t bytes = 0;
    for (size_t i = 0; i < pairs.n; i++)
        bytes += PAIR_FIXED_BYTES + TEXT_COPIES * (pairs.v[i].name.n + pairs.v[i].value.n);
    return bytes;
}

/* Digits are left out, so that generated names such as Test1 and Test2 count together. */
static uint16_t name_counter(const struct alert_spec *spec)
{
    const struct str name = labels_get(spec->labels, STR("alertname"));
    uint32_t hash = 0;
    for (size_t i = 0; i < name.n; i++)
        if (!ascii_is_digit(name.p[i]))
            hash = (hash * 31 + (uint8_t)name.p[i]) % COUNTERS;
    return (uint16_t)hash;
}

/* The generator URL and the label names identify a rule or a sender. */
static uint16_t origin_counter(const struct alert_spec *spec)
{
    uint64_t hash = str_hash(spec->generator_url, 0);
    for (size_t i = 0; i < spec->labels.n; i++)
        hash = str_hash(spec->labels.v[i].name, hash);
    return (uint16_t)(hash % COUNTERS);
}

size_t alert_budget_used_bytes(const struct alert_budget *budget)
{
    return budget->charged_bytes + budget->overhead_bytes;
}

static void report_peak(struct alert_budget *budget)
{
    const size_t bytes = alert_budget_used_bytes(budget);
    if (budget->memory && bytes != budget->reported_bytes)
        memory_set_peak(budget->memory, bytes);
    budget->reported_bytes = bytes;
}

void alert_budget_release(struct alert_budget *budget, struct alert_charge *charge)
{
    if (charge->bytes == 0)
        return;
    ASSERT(budget->by_name[charge->name] >= charge->bytes);
    budget->charged_bytes -= charge->bytes;
    budget->by_name[charge->name] -= charge->bytes;
    budget->by_origin[charge->origin] -= charge->bytes;
    budget->charges_count--;
    *charge = (struct alert_charge){ 0 };
    report_peak(budget);
}

void alert_budget_set_overhead(struct alert_budget *budget, size_t bytes)
{
    budget->overhead_bytes = bytes;
    report_peak(budget);
}

static size_t average_charge_bytes(const struct alert_budget *budget)
{
    return budget->charges_count ? budget->charged_bytes / budget->charges_count : 0;
}

size_t alert_budget_copy_bytes(const struct alert_budget *budget)
{
    return average_charge_bytes(budget) / TEXT_COPIES;
}

bool alert_budget_is_tight(const struct alert_budget *budget)
{
    /* The alerts matter from a quarter of the limit on, and during a shortage from half of their
     * guaranteed share on. */
    const size_t divisor = budget->was_short ? 2 * GUARANTEED_DIVISOR : 4;
    return budget->limit_bytes && alert_budget_used_bytes(budget) > budget->limit_bytes / divisor;
}

/* ---- Admission ---- */

static enum memory_class class_of(const struct alert_budget *budget, struct alert_rank rank)
{
    if (rank.kind == ALERT_RANK_MUTED)
        return MEMORY_MUTED_ALERTS;
    if (rank.kind == ALERT_RANK_NOTIFIED &&
        rank.group_alerts * average_charge_bytes(budget) > budget->limit_bytes / 100)
        return MEMORY_LARGE_GROUP_ALERTS;
    return MEMORY_ALERTS;
}

/* Returns the size of an alert for the policy, as a multiple of the memory of all alerts. The
 * alerts with its name, those with its origin, and its neighbours in routing each count half. */
static double resemblance(const struct alert_budget *budget, struct alert_charge charge,
                          struct alert_rank rank)
{
    if (budget->charges_count == 0)
        return 0;

    const double name = (double)budget->by_name[charge.name] / (double)budget->charged_bytes;
    const double origin = (double)budget->by_origin[charge.origin] / (double)budget->charged_bytes;
    double routing =
        (double)(rank.group_alerts + rank.route_groups) / (double)budget->charges_count;
    if (rank.kind == ALERT_RANK_UNKNOWN)
        routing = 1;
    return (name + origin + routing) / 2;
}

/* Returns true if the alert with this charge may take more_bytes of additional memory. */
static bool fits(struct alert_budget *budget, const struct alert_spec *spec,
                 struct alert_charge charge, size_t more_bytes)
{
    const size_t used_bytes = alert_budget_used_bytes(budget);
    struct memory_usage usage = { .limit_bytes = budget->limit_bytes, .used_bytes = used_bytes };
    if (budget->memory)
        usage = memory_get_usage(budget->memory);

    /* Ranking is costly, so try the worst case first: the lowest class, and an alert that resembles
     * all others, for which resemblance() is 1.5. */
    budget->was_short =
        memory_decide(MEMORY_MUTED_ALERTS, used_bytes / 2 * 3, more_bytes, usage) != MEMORY_GRANT;
    if (!budget->was_short)
        return true;

    const struct alert_rank rank =
        budget->rank ? budget->rank(budget->rank_arg, spec->labels) : (struct alert_rank){ 0 };
    const enum memory_class class = class_of(budget, rank);
    const double factor = resemblance(budget, charge, rank);

    /* Within the guaranteed share, the memory of other components does not count. The 1 keeps the
     * limit from being 0, which would mean no limit. */
    const struct memory_usage guaranteed = { .limit_bytes =
                                                 budget->limit_bytes / GUARANTEED_DIVISOR + 1,
                                             .used_bytes = budget->charged_bytes };
    if (memory_decide(class, (uint64_t)(factor * (double)budget->charged_bytes), more_bytes,
                      guaranteed) == MEMORY_GRANT)
        return true;

    const uint64_t size_bytes = (uint64_t)(factor * (double)used_bytes);
    if (budget->memory)
        return memory_check(budget->memory, class, size_bytes, more_bytes) == MEMORY_GRANT;
    return memory_decide(class, size_bytes, more_bytes, usage) == MEMORY_GRANT;
}

bool alert_budget_charge(struct alert_budget *budget, const struct alert_spec *spec,
                         struct alert_charge *charge)
{
    const size_t bytes = ALERT_FIXED_BYTES + pairs_cost(spec->labels) +
                         pairs_cost(spec->annotations) + TEXT_COPIES * spec->generator_url.n;
    if (bytes > UINT32_MAX)
        return false;

    /* An annotation that shows a value changes its length slightly with every update. Such a change
     * keeps the charge, so it also succeeds while memory is short. */
    const size_t before = charge->bytes;
    if (bytes <= before + before / 8 && bytes >= before - before / 8)
        return true;
    if (builtin_alert_matches(spec)) {
        alert_budget_release(budget, charge);
        return true;
    }

    const struct alert_charge next = { (uint32_t)bytes, name_counter(spec), origin_counter(spec) };
    if (bytes > before && !fits(budget, spec, next, bytes - before))
        return false;

    alert_budget_release(budget, charge);
    *charge = next;
    budget->charged_bytes += bytes;
    budget->by_name[next.name] += bytes;
    budget->by_origin[next.origin] += bytes;
    budget->charges_count++;
    report_peak(budget);
    return true;
}
