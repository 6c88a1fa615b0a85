/* Limits the number of alerts with the same alertname (--alerts.per-alertname-limit). Each
 * alertname has a bucket with an unsorted array of fingerprints. The bucket keeps a lower bound of
 * their end times, so a flood of alerts over the limit is rejected without a scan while none can
 * have resolved.
 *
 * Invariant L1: first_end is not after the end of any counted alert. */
#include "alert/limit_int.h"

#include "alert/store.h"
#include "base/mem.h"

struct limit_bucket {
    struct str name; /* Stored in the same allocation, after the struct. */
    fingerprint *v;
    size_t n, capacity;
    struct wire_time first_end;
};

void alert_limit_deinit(struct limit *l)
{
    struct limit_bucket *b;
    for (size_t i = 0; (b = map_next(&l->names, &i)) != NULL;) {
        mem_free(b->v);
        mem_free(b);
    }
    map_deinit(&l->names);
}

static struct limit_bucket *bucket_new(struct limit *l, struct str name)
{
    struct limit_bucket *b = mem_alloc(sizeof *b + name.n);
    char *text = (char *)(b + 1);
    if (name.n)
        memcpy(text, name.p, name.n);
    b->name = str_of(text, name.n);
    map_put(&l->names, b->name, b);
    return b;
}

/* Returns the index of the counted alert with the earliest end, and sets first_end to that end. */
static size_t bucket_first(struct limit_bucket *b, const struct alert_store *st)
{
    size_t at = 0;
    for (size_t i = 0; i < b->n; i++) {
        const struct alert_slot *s = alert_store_get(st, b->v[i]);

        /* An alert that is no longer listed counts as resolved. */
        struct wire_time end = s && s->listed ? s->ends_at : WIRE_TIME_ZERO;
        if (i == 0 || wire_time_cmp(end, b->first_end) < 0) {
            b->first_end = end;
            at = i;
        }
    }
    return at;
}

bool alert_limit_admit(struct limit *l, struct wire_time now, struct str alertname, fingerprint fp,
                       struct wire_time ends_at, const struct alert_store *st)
{
    if (l->max == 0)
        return true;

    struct limit_bucket *b = map_get(&l->names, alertname);
    if (!b)
        b = bucket_new(l, alertname);
    ASSERT(b->n <= l->max);
    if (b->n < l->max) {
        MEM_RESERVE(b->v, b->capacity, b->n + 1);
        if (b->n == 0 || wire_time_cmp(ends_at, b->first_end) < 0)
            b->first_end = ends_at;
        b->v[b->n++] = fp;
        return true;
    }

    if (wire_time_cmp(b->first_end, now) > 0)
        return false;
    size_t at = bucket_first(b, st);
    if (wire_time_cmp(b->first_end, now) > 0)
        return false;
    b->v[at] = fp; /* first_end remains a lower bound, so the next admission scans again. */
    return true;
}

void alert_limit_moved(struct limit *l, struct str alertname, struct wire_time ends_at)
{
    struct limit_bucket *b = map_get(&l->names, alertname);
    if (b && wire_time_cmp(ends_at, b->first_end) < 0)
        b->first_end = ends_at;
}

void alert_limit_forget(struct limit *l, struct str alertname, fingerprint fp)
{
    struct limit_bucket *b = map_get(&l->names, alertname);
    if (!b)
        return;
    ASSERT(b->n > 0); /* Empty buckets are removed. */
    for (size_t i = 0; i < b->n; i++) {
        if (b->v[i] != fp)
            continue;
        b->v[i] = b->v[--b->n];
        break;
    }

    if (b->n == 0) {
        map_remove(&l->names, b->name);
        mem_free(b->v);
        mem_free(b);
    }
}
