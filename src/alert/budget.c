/* The admission policy for alerts. See budget.h for the pools.
 *
 * A charge estimates the peak cost of an alert, not its cost at rest. The text of an alert exists
 * in the store, in a snapshot or journal batch that is being written, and in the body of a
 * notification, and all three can coincide.
 *
 * Within a reserve, a class without alerts gets one in whenever it fits. Further alerts of the
 * class are admitted only up to a sixteenth of the reserve, and only while half of the reserve is
 * free. Classes that flood one after another therefore cannot use up the room for first alerts.
 *
 * Invariant: the bytes of a pool are the sum of its charges, and `accounts` has an entry for
 * exactly the classes that hold a charge. */
#include "alert/budget.h"

#include "alert/builtin.h"
#include "base/map.h"
#include "base/mem.h"

enum pool { POOL_COMMON, POOL_NAME, POOL_PREFIX, POOL_ORIGIN, POOLS };

/* An account number has the pool in its top two bits and the hash of the class in the others. */
enum { POOL_SHIFT = 30 };

/* The slot, index entries, caches, group membership, view entry and template data of an alert. */
static const size_t ALERT_FIXED_BYTES = 768;

/* The index entry, schema entry, template data and JSON syntax of a label or an annotation. */
static const size_t PAIR_FIXED_BYTES = 64;

static const size_t TEXT_COPIES = 3;
static const size_t PREFIX_BYTES = 4;
static const size_t SHARES_PER_RESERVE = 16;

struct account {
    size_t bytes;
};

struct alert_budget {
    size_t common_bytes_max, reserve_bytes_max; /* Both are 0 if there is no limit. */
    size_t bytes[POOLS];
    size_t overhead_bytes;
    size_t charges_count;
    struct map64 accounts; /* Maps account numbers to struct account. */
};

struct alert_budget *alert_budget_new(size_t bytes_max)
{
    struct alert_budget *b = MEM_NEW(struct alert_budget);
    b->reserve_bytes_max = bytes_max / 4 / (POOLS - 1);
    b->common_bytes_max = bytes_max - bytes_max / 4;
    return b;
}

void alert_budget_free(struct alert_budget *b)
{
    ASSERT(b->charges_count == 0 && b->accounts.count == 0);
    map64_deinit(&b->accounts);
    mem_free(b);
}

/* ---- Costs and classes ---- */

static size_t pairs_cost(struct labels pairs)
{
    size_t bytes = 0;
    for (size_t i = 0; i < pairs.n; i++)
        bytes += PAIR_FIXED_BYTES + TEXT_COPIES * (pairs.v[i].name.n + pairs.v[i].value.n);
    return bytes;
}

/* Returns the charge for an alert in a pool. Overhead hardly limits the reserves, so an alert there
 * also pays for the group that it may create. */
static size_t cost_in(enum pool pool, size_t alert_bytes)
{
    return alert_bytes + (pool == POOL_COMMON ? 0 : ALERT_GROUP_BYTES);
}

static uint32_t account_of(enum pool pool, const struct alert_spec *spec)
{
    if (pool == POOL_COMMON)
        return 0;

    uint64_t hash;
    if (pool == POOL_ORIGIN) {
        hash = str_hash(spec->generator_url, 0);
        for (size_t i = 0; i < spec->labels.n; i++)
            hash = str_hash(spec->labels.v[i].name, hash);
    } else {
        struct str name = labels_get(spec->labels, STR("alertname"));
        hash = str_hash(pool == POOL_PREFIX ? str_sub(name, 0, PREFIX_BYTES) : name, 0);
    }
    return (uint32_t)pool << POOL_SHIFT | (uint32_t)(hash >> (64 - POOL_SHIFT));
}

static enum pool pool_of(struct alert_charge charge)
{
    return (enum pool)(charge.account >> POOL_SHIFT);
}

/* ---- Accounting ---- */

static void add_charge(struct alert_budget *b, struct alert_charge charge)
{
    if (charge.bytes == 0)
        return;
    b->bytes[pool_of(charge)] += charge.bytes;
    b->charges_count++;
    if (pool_of(charge) == POOL_COMMON)
        return;

    struct account *account = map64_get(&b->accounts, charge.account);
    if (!account)
        map64_put(&b->accounts, charge.account, account = MEM_NEW(struct account));
    account->bytes += charge.bytes;
}

void alert_budget_release(struct alert_budget *b, struct alert_charge *charge)
{
    if (charge->bytes == 0)
        return;
    ASSERT(b->bytes[pool_of(*charge)] >= charge->bytes);
    b->bytes[pool_of(*charge)] -= charge->bytes;
    b->charges_count--;

    if (pool_of(*charge) != POOL_COMMON) {
        struct account *account = map64_get(&b->accounts, charge->account);
        account->bytes -= charge->bytes;
        if (account->bytes == 0)
            mem_free(map64_remove(&b->accounts, charge->account));
    }
    *charge = (struct alert_charge){ 0 };
}

/* ---- Admission ---- */

static size_t subtract_or_zero(size_t a, size_t b)
{
    return a > b ? a - b : 0;
}

/* Returns the size of a reserve after the overhead that the common pool cannot hold. */
static size_t reserve_size(const struct alert_budget *b)
{
    size_t excess =
        subtract_or_zero(b->bytes[POOL_COMMON] + b->overhead_bytes, b->common_bytes_max);
    size_t size = subtract_or_zero(b->reserve_bytes_max, excess / (POOLS - 1));
    return size > b->reserve_bytes_max / 8 ? size : b->reserve_bytes_max / 8;
}

static bool fits(const struct alert_budget *b, struct alert_charge charge)
{
    size_t pool_bytes = b->bytes[pool_of(charge)] + charge.bytes;
    if (pool_of(charge) == POOL_COMMON)
        return b->common_bytes_max == 0 || pool_bytes + b->overhead_bytes <= b->common_bytes_max;

    const struct account *account = map64_get(&b->accounts, charge.account);
    size_t size = reserve_size(b);
    if (!account)
        return pool_bytes <= size;
    return pool_bytes <= size / 2 && account->bytes + charge.bytes <= size / SHARES_PER_RESERVE;
}

bool alert_budget_charge(struct alert_budget *b, const struct alert_spec *spec,
                         struct alert_charge *charge)
{
    size_t alert_bytes = ALERT_FIXED_BYTES + pairs_cost(spec->labels) +
                         pairs_cost(spec->annotations) + TEXT_COPIES * spec->generator_url.n;
    if (alert_bytes > UINT32_MAX - ALERT_GROUP_BYTES)
        return false;

    /* An annotation that shows a value changes its length slightly with every update. Such a change
     * keeps the charge, so it also succeeds while the budget is exhausted. */
    const struct alert_charge before = *charge;
    size_t same_pool_bytes = cost_in(pool_of(before), alert_bytes);
    if (same_pool_bytes <= (size_t)before.bytes + before.bytes / 8 &&
        same_pool_bytes >= before.bytes - before.bytes / 8)
        return true;

    alert_budget_release(b, charge);
    if (builtin_alert_matches(spec))
        return true;

    for (enum pool pool = POOL_COMMON; pool < POOLS; pool++) {
        *charge =
            (struct alert_charge){ (uint32_t)cost_in(pool, alert_bytes), account_of(pool, spec) };
        if (fits(b, *charge)) {
            add_charge(b, *charge);
            return true;
        }
    }

    /* No pool has room. An alert that shrinks can still use the charge that it had. */
    *charge = before;
    add_charge(b, before);
    return same_pool_bytes <= before.bytes;
}

void alert_budget_set_overhead(struct alert_budget *b, size_t bytes)
{
    b->overhead_bytes = bytes;
}

bool alert_budget_has_room(const struct alert_budget *b, size_t bytes)
{
    return bytes <= UINT32_MAX && fits(b, (struct alert_charge){ .bytes = (uint32_t)bytes });
}

static size_t charged_bytes(const struct alert_budget *b)
{
    size_t bytes = 0;
    for (size_t i = 0; i < POOLS; i++)
        bytes += b->bytes[i];
    return bytes;
}

size_t alert_budget_used_bytes(const struct alert_budget *b)
{
    return charged_bytes(b) + b->overhead_bytes;
}

size_t alert_budget_copy_bytes(const struct alert_budget *b)
{
    return b->charges_count ? charged_bytes(b) / b->charges_count / TEXT_COPIES : 0;
}

bool alert_budget_is_tight(const struct alert_budget *b)
{
    return b->common_bytes_max &&
           b->bytes[POOL_COMMON] + b->overhead_bytes > b->common_bytes_max / 2;
}
