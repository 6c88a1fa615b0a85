/* Admits new alerts by measured memory.
 *
 * A charge is the size of an alert that shares no text with others. The policy counts it only until
 * its next measurement. Afterwards, the charges tell which alerts have caused a shortage.
 *
 * Invariant: charged_bytes is the sum of all charges, and also the sum of each array of
 * counters. */
#include "alert/budget.h"

#include "alert/builtin.h"
#include "base/mem.h"
#include "base/minmax.h"

/* Names and origins are hashed to this many counters. A collision makes two of them look alike. */
enum { COUNTERS = 512 };

/* The slot, reports, caches and group membership of an alert, and the entries of a label. */
static const size_t ALERT_FIXED_BYTES = 512, PAIR_FIXED_BYTES = 16;

/* The policy leaves a quarter of a consumer's size free. An alert adds this multiple of its own
 * size, so that a huge one leaves room for five copies on their way to the disk and the peers. */
static const size_t OWN_SIZE_FACTOR = 4 * 5;

/* The alerts may use this part of the limit even if something else has taken all memory. */
static const size_t GUARANTEED_DIVISOR = 64;

struct alert_budget {
    struct memory_policy *memory;
    size_t bytes_max; /* The limit if there is no policy. */
    alert_rank_fn *rank;
    void *rank_arg;

    size_t charged_bytes, charges_count;
    size_t reserve_bytes;
    size_t flush_bytes, rendering_bytes; /* Parts of reserve_bytes. */
    bool is_rendering_short;             /* The largest group needs more than rendering_bytes. */
    bool was_short;                      /* The last alert had to be ranked. */
    size_t by_name[COUNTERS], by_origin[COUNTERS];
};

struct alert_budget *alert_budget_new(struct memory_policy *memory, size_t bytes_max)
{
    struct alert_budget *budget = MEM_NEW(struct alert_budget);
    budget->memory = memory;
    budget->bytes_max = bytes_max;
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
        bytes += PAIR_FIXED_BYTES + pairs.v[i].name.n + pairs.v[i].value.n;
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
    return budget->charged_bytes + budget->reserve_bytes;
}

static size_t limit_bytes_of(const struct alert_budget *budget)
{
    return budget->memory ? memory_limit_bytes(budget->memory) : budget->bytes_max;
}

static struct memory_usage usage_of(const struct alert_budget *budget)
{
    if (budget->memory)
        return memory_get_usage(budget->memory);
    return (struct memory_usage){ .limit_bytes = limit_bytes_of(budget),
                                  .used_bytes = alert_budget_used_bytes(budget) };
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
}

size_t alert_budget_rendering_bytes(const struct alert *alert, unsigned omitted_texts)
{
    const struct alert_schema *schema = alert->schema;
    size_t rendered_bytes =
        ALERT_FIXED_BYTES + PAIR_FIXED_BYTES * (schema->labels_count + schema->annotations_count);
    struct label pair;
    for (struct alert_walk walk = alert_walk_labels(alert); alert_walk_next(&walk, &pair);)
        rendered_bytes += pair.name.n + pair.value.n;

    /* An omitted text is only in the sender's copy of the alert or of its schema. */
    size_t own_bytes = 0, shared_bytes = 0;
    const struct label *shared = schema->pairs + schema->labels_count;
    for (struct alert_walk walk = alert_walk_annotations(alert); alert_walk_next(&walk, &pair);
         shared++) {
        if (!(omitted_texts & ALERT_TEXT_ANNOTATIONS)) {
            rendered_bytes += pair.name.n + pair.value.n;
            continue;
        }
        shared_bytes += shared->name.n + shared->value.n;
        if (pair.value.p != shared->value.p)
            own_bytes += pair.value.n;
    }
    if (omitted_texts & ALERT_TEXT_URL)
        shared_bytes += schema->generator_url.n;
    else
        rendered_bytes += schema->generator_url.n;

    /* One reference to a schema belongs to the table, and the others to alerts. */
    const size_t alerts_count = max_size(atomic_load(&schema->refs.count) - 1, 1);
    return ALERT_RENDERING_COPIES * rendered_bytes + own_bytes + shared_bytes / alerts_count;
}

void alert_budget_reserve(struct alert_budget *budget, struct alert_reserve reserve)
{
    /* A reload can merge groups into one that does not fit. Its reserve grows only as far as the
     * group itself could have, or it would keep all other alerts out. */
    size_t rendering_bytes = reserve.largest_group_bytes;
    if (rendering_bytes > budget->rendering_bytes) {
        const uint64_t room_bytes = memory_room_bytes(MEMORY_LARGE_GROUP_ALERTS, usage_of(budget));
        rendering_bytes = budget->rendering_bytes +
                          min_u64(rendering_bytes - budget->rendering_bytes, room_bytes);
    }

    const size_t bytes = reserve.flush_bytes + reserve.log_bytes + rendering_bytes;
    if (budget->memory && bytes != budget->reserve_bytes)
        memory_set_peak(budget->memory, bytes);
    budget->reserve_bytes = bytes;
    budget->flush_bytes = reserve.flush_bytes;
    budget->rendering_bytes = rendering_bytes;
    budget->is_rendering_short = rendering_bytes < reserve.largest_group_bytes;
}

size_t alert_budget_average_bytes(const struct alert_budget *budget)
{
    return budget->charges_count ? budget->charged_bytes / budget->charges_count : 0;
}

bool alert_budget_is_tight(const struct alert_budget *budget)
{
    /* The alerts matter from a quarter of the limit on, and during a shortage from half of their
     * guaranteed share on. */
    const size_t divisor = budget->was_short ? 2 * GUARANTEED_DIVISOR : 4;
    return limit_bytes_of(budget) &&
           alert_budget_used_bytes(budget) > limit_bytes_of(budget) / divisor;
}

/* ---- Admission ---- */

static enum memory_class class_of(const struct alert_budget *budget, struct alert_rank rank)
{
    if (rank.kind == ALERT_RANK_MUTED)
        return MEMORY_MUTED_ALERTS;
    if (rank.kind != ALERT_RANK_NOTIFIED || rank.group_alerts == 0)
        return MEMORY_ALERTS;

    const size_t peak_bytes = (1 + ALERT_RENDERING_COPIES) * alert_budget_average_bytes(budget);
    const bool is_large = rank.group_alerts * peak_bytes > limit_bytes_of(budget) / 100;
    return is_large ? MEMORY_LARGE_GROUP_ALERTS : MEMORY_SMALL;
}

/* Returns the size of an alert for the policy, as a multiple of the memory of all alerts. The
 * alerts with its name, those with its origin, and its neighbours in routing each count a
 * quarter. */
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
    return (name + origin + routing) / 4;
}

static bool admit(struct alert_budget *budget, enum memory_class class, uint64_t size_bytes,
                  size_t more_bytes)
{
    if (budget->memory)
        return memory_admit(budget->memory, class, size_bytes, more_bytes) == MEMORY_GRANT;
    return memory_decide(class, size_bytes, more_bytes, usage_of(budget)) == MEMORY_GRANT;
}

/* Returns true if the alert with this charge may take more_bytes of additional memory. */
static bool fits(struct alert_budget *budget, const struct alert_spec *spec,
                 struct alert_charge charge, size_t more_bytes)
{
    /* A flood consists of its alerts and their groups. Alerts that share their text take much less
     * than their charges, so those count only up to the memory that is allocated. */
    const struct memory_usage usage = usage_of(budget);
    const uint64_t allocated_bytes = usage.used_bytes - budget->reserve_bytes;
    uint64_t alerts_bytes = min_u64(budget->charged_bytes, allocated_bytes) + budget->flush_bytes;
    const uint64_t own_bytes = OWN_SIZE_FACTOR * more_bytes;

    /* A group that has outgrown its reserve must stop, even if its alerts have the highest
     * class. */
    if (budget->is_rendering_short)
        alerts_bytes += 2 * budget->rendering_bytes;

    /* Ranking is costly, so try the worst case first: the lowest class, and an alert that resembles
     * all others, for which resemblance() is 0.75. */
    budget->was_short = memory_decide(MEMORY_MUTED_ALERTS, own_bytes + alerts_bytes / 4 * 3,
                                      more_bytes, usage) != MEMORY_GRANT;
    if (!budget->was_short)
        return admit(budget, MEMORY_ALERTS, own_bytes, more_bytes);

    const struct alert_rank rank =
        budget->rank ? budget->rank(budget->rank_arg, spec->labels) : (struct alert_rank){ 0 };
    const enum memory_class class = class_of(budget, rank);
    const double factor = resemblance(budget, charge, rank);

    /* Within the guaranteed share, the memory of other components does not count. The 1 keeps the
     * limit from being 0, which would mean no limit. */
    const struct memory_usage guaranteed = { .limit_bytes =
                                                 limit_bytes_of(budget) / GUARANTEED_DIVISOR + 1,
                                             .used_bytes = budget->charged_bytes };
    if (memory_decide(class, (uint64_t)(factor * (double)budget->charged_bytes), more_bytes,
                      guaranteed) == MEMORY_GRANT)
        return true;
    return admit(budget, class, own_bytes + (uint64_t)(factor * (double)alerts_bytes), more_bytes);
}

bool alert_budget_charge(struct alert_budget *budget, const struct alert_spec *spec,
                         struct alert_charge *charge)
{
    const size_t bytes = ALERT_FIXED_BYTES + pairs_cost(spec->labels) +
                         pairs_cost(spec->annotations) + spec->generator_url.n;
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
    return true;
}
