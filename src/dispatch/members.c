/* Implements the sorted member set of a group.
 *
 * Invariants:
 * - M1: No run is empty, and every slot of a run sorts before every slot of the next.
 * - M2: A run holds at most RUN_MAX slots and is split in half when full. A group of n alerts thus
 *   has about n / 300 runs, and an insertion moves at most a few KiB. */
#include "dispatch/members.h"

#include "base/mem.h"

static const uint32_t RUN_MAX = 512, PREFETCH_AHEAD = 8;

void group_members_deinit(struct members *members)
{
    for (uint32_t i = 0; i < members->runs_count; i++)
        mem_free(members->runs[i].v);
    mem_free(members->runs);
    *members = (struct members){ 0 };
}

static int compare(const struct alert_slot *a, const struct alert_slot *b)
{
    return alert_compare(a->value, b->value);
}

/* Returns the last run whose first slot does not sort after the slot, or 0 if there is none. */
static uint32_t find_run(const struct members *members, const struct alert_slot *slot)
{
    uint32_t lo = 0, hi = members->runs_count;
    while (hi - lo > 1) {
        uint32_t mid = lo + (hi - lo) / 2;
        ASSERT(members->runs[mid].n > 0); /* M1 */
        if (compare(members->runs[mid].v[0], slot) <= 0)
            lo = mid;
        else
            hi = mid;
    }
    return lo;
}

/* Returns the first position in run whose slot does not sort before the slot. */
static uint32_t find_position(const struct member_run *run, const struct alert_slot *slot)
{
    uint32_t lo = 0, hi = run->n;
    while (lo < hi) {
        uint32_t mid = lo + (hi - lo) / 2;
        if (compare(run->v[mid], slot) < 0)
            lo = mid + 1;
        else
            hi = mid;
    }
    return lo;
}

static void insert_run(struct members *members, uint32_t run_index, struct member_run run)
{
    ASSERT(run_index <= members->runs_count);
    if (members->runs_count == members->runs_capacity) {
        members->runs_capacity = members->runs_capacity ? members->runs_capacity * 2 : 1;
        members->runs =
            mem_realloc_array(members->runs, members->runs_capacity, sizeof *members->runs);
    }

    memmove(members->runs + run_index + 1, members->runs + run_index,
            (members->runs_count - run_index) * sizeof *members->runs);
    members->runs[run_index] = run;
    members->runs_count++;
}

static void split_run(struct members *members, uint32_t run_index)
{
    struct member_run *left = &members->runs[run_index];
    uint32_t half = left->n / 2, rest = left->n - half;
    struct member_run right = { rest, RUN_MAX, mem_alloc_array(RUN_MAX, sizeof *right.v) };
    memcpy(right.v, left->v + half, rest * sizeof *right.v);
    left->n = half;
    insert_run(members, run_index + 1, right);
}

void group_members_add(struct members *members, struct alert_slot *slot)
{
    ASSERT(members->runs_count <= members->count); /* M1 */
    if (members->runs_count == 0)
        insert_run(members, 0, (struct member_run){ 0 });

    uint32_t run_index = find_run(members, slot);
    if (members->runs[run_index].n == RUN_MAX) {
        split_run(members, run_index);
        run_index = find_run(members, slot);
    }

    struct member_run *run = &members->runs[run_index];
    ASSERT(run->n < RUN_MAX); /* M2 */
    if (run->n == run->capacity) {
        run->capacity = run->capacity ? run->capacity * 2 : 1;
        run->v = mem_realloc_array(run->v, run->capacity, sizeof *run->v);
    }

    uint32_t position = find_position(run, slot);
    ASSERT(position == run->n || run->v[position] != slot); /* slot must not be a member yet. */
    memmove(run->v + position + 1, run->v + position, (run->n - position) * sizeof *run->v);
    run->v[position] = slot;
    run->n++;
    members->count++;
}

bool group_members_remove(struct members *members, const struct alert_slot *slot)
{
    if (members->runs_count == 0)
        return false;

    struct member_cursor cursor = { .run = find_run(members, slot) };
    cursor.i = find_position(&members->runs[cursor.run], slot);
    const struct alert_slot *found = group_members_next(members, &cursor);
    if (found !=
        slot) /* If a fingerprint collision has disturbed the order, search the whole set. */
        cursor = (struct member_cursor){ 0 };
    while (found != slot) {
        found = group_members_next(members, &cursor);
        if (!found)
            return false;
    }

    ASSERT(members->count > 0 && cursor.i > 0);
    const uint32_t run_index = cursor.run;
    struct member_run *run = &members->runs[run_index];
    memmove(run->v + cursor.i - 1, run->v + cursor.i, (run->n - cursor.i) * sizeof *run->v);
    members->count--;

    run->n--;
    if (run->n == 0) {
        mem_free(run->v);
        members->runs_count--;
        memmove(members->runs + run_index, members->runs + run_index + 1,
                (members->runs_count - run_index) * sizeof *members->runs);
    }
    return true;
}

struct alert_slot *group_members_next(const struct members *members, struct member_cursor *cursor)
{
    while (cursor->run < members->runs_count) {
        const struct member_run *run = &members->runs[cursor->run];
        if (cursor->i + PREFETCH_AHEAD < run->n) {
            mem_prefetch(run->v[cursor->i + PREFETCH_AHEAD], sizeof(struct alert_slot));
            mem_prefetch(run->v[cursor->i + PREFETCH_AHEAD / 2]->value, sizeof(struct alert));
        }
        if (cursor->i < run->n)
            return run->v[cursor->i++];
        cursor->run++;
        cursor->i = 0;
    }
    return NULL;
}
