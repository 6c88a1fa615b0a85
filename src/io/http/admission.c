/* Selects the requests to shed. A selection scans all entries, but happens only while the ledger is
 * full. */
#include "io/http/admission.h"

#include "base/err.h"
#include "base/minmax.h"

const char *request_class_name(enum request_class class)
{
    static const char *const names[] = {
        [CLASS_READ] = "read", [CLASS_WRITE] = "write", [CLASS_CRITICAL] = "critical"
    };
    ASSERT(class > CLASS_NONE && class < REQUEST_CLASSES);
    return names[class];
}

void admission_add(struct admission *ledger, struct admission_entry *entry)
{
    ASSERT(!entry->listed && entry->class != CLASS_NONE);
    entry->listed = true;
    entry->bytes = 0;
    LIST_INSERT_HEAD(&ledger->entries, entry, link);
    ledger->requests++;
}

void admission_remove(struct admission *ledger, struct admission_entry *entry)
{
    if (!entry->listed)
        return;
    LIST_REMOVE(entry, link);
    entry->listed = false;
    ledger->requests--;
    ledger->bytes[entry->class] -= entry->bytes;
}

void admission_set_stage(struct admission_entry *entry, enum admission_stage stage, int64_t now_ms)
{
    entry->since_ms = now_ms;
    entry->stage = stage;
}

static bool has_slow_client(const struct admission_entry *entry, int64_t now_ms)
{
    return entry->stage != ADMISSION_WORKING &&
           now_ms - entry->since_ms >= ADMISSION_SLOW_CLIENT_MS;
}

/* Returns the priority of an entry when a victim is selected; the lowest is shed first. A read, or
 * a request that is still being received, has its own class. Any other request must be completed,
 * which REQUEST_CLASSES expresses, unless its client is slow to read the response. It then ranks as
 * a read. */
static enum request_class rank_of(const struct admission_entry *entry, int64_t now_ms)
{
    if (entry->class == CLASS_READ || entry->stage == ADMISSION_RECEIVING)
        return entry->class;
    return has_slow_client(entry, now_ms) ? CLASS_READ : REQUEST_CLASSES;
}

/* The best victim so far, which has the lowest rank and then the greatest weight. */
struct choice {
    struct admission_entry *entry;
    enum request_class rank;
    double weight;
};

static void consider(struct choice *best, struct choice other)
{
    if (!best->entry || other.rank < best->rank ||
        (other.rank == best->rank && other.weight >= best->weight))
        *best = other;
}

struct admission_entry *admission_connection_victim(const struct admission *ledger,
                                                    enum request_class class, int64_t now_ms)
{
    struct choice best = { 0 };
    for (struct admission_entry *candidate = LIST_FIRST(&ledger->entries); candidate;
         candidate = LIST_NEXT(candidate, link)) {
        const enum request_class rank = rank_of(candidate, now_ms);
        if (rank < class || (rank == class && has_slow_client(candidate, now_ms)))
            consider(&best,
                     (struct choice){ candidate, rank, (double)(now_ms - candidate->since_ms) });
    }
    return best.entry;
}

/* Returns the bytes of this class and of all higher ones. */
static size_t bytes_from(const struct admission *ledger, enum request_class class)
{
    size_t bytes = 0;
    for (; class < REQUEST_CLASSES; class ++)
        bytes += ledger->bytes[class];
    return bytes;
}

struct admission_entry *admission_charge(struct admission *ledger, struct admission_entry *entry,
                                         size_t bytes, int64_t now_ms)
{
    if (!entry->listed)
        return NULL;

    /* The size of a response follows from the server's state. With this cap, one response at a time
     * can be larger than the ledger, and small requests are still served beside it. */
    bytes = min_size(bytes, ledger->bytes_max / 4 * 3);
    ledger->bytes[entry->class] -= entry->bytes;
    ledger->bytes[entry->class] += bytes;
    entry->bytes = bytes;
    if (bytes_from(ledger, CLASS_READ) <= ledger->bytes_max)
        return NULL;

    /* Received writes cannot be shed, and may fill the ledger. While this class and the higher ones
     * hold at most half of it, only lower ranks are shed, even if the limit stays exceeded. */
    const bool may_overdraw = bytes_from(ledger, entry->class) <= ledger->bytes_max / 2;

    struct choice best = { 0 };
    for (struct admission_entry *candidate = LIST_FIRST(&ledger->entries); candidate;
         candidate = LIST_NEXT(candidate, link)) {
        const enum request_class rank = rank_of(candidate, now_ms);
        if (candidate->bytes == 0 || rank > entry->class || (rank == entry->class && may_overdraw))
            continue;
        /* Within a rank, the request with the largest product of size and age is shed. The constant
         * keeps that product from being 0 for requests that have just begun a stage. */
        const double age_ms = (double)(now_ms - candidate->since_ms + ADMISSION_SLOW_CLIENT_MS);
        consider(&best, (struct choice){ candidate, rank, (double)candidate->bytes * age_ms });
    }
    return best.entry;
}
