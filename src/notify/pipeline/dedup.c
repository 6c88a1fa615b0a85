/* Decides whether a group needs a notification, by comparing sorted sets of alert hashes with its
 * log entry. */
#include "notify/pipeline/pipeline.h"

/* Returns true if every element of a is in b. Both must be sorted in ascending order. */
static bool is_subset(const uint64_t *a, size_t a_count, const uint64_t *b, size_t b_count)
{
    size_t k = 0;
    for (size_t i = 0; i < a_count; i++) {
        ASSERT_SLOW(i == 0 || a[i - 1] <= a[i]);
        while (k < b_count && b[k] < a[i])
            k++;
        if (k == b_count || b[k] != a[i])
            return false;
    }
    return true;
}

enum notify_reason notify_decide(const struct notify_dedup_input *input)
{
    if (!input->has_entry)
        return input->firing_count ? NOTIFY_REASON_FIRST : NOTIFY_REASON_NONE;

    if (!is_subset(input->firing, input->firing_count, input->entry_firing,
                   input->entry_firing_count))
        return input->entry_firing_count ? NOTIFY_REASON_NEW_ALERTS : NOTIFY_REASON_FIRST;

    bool resolved_logged = is_subset(input->resolved, input->resolved_count, input->entry_resolved,
                                     input->entry_resolved_count);

    /* The group has resolved, which matters only if the receiver knows of firing alerts. If an
     * entry from after the flush has these resolutions, its firing alerts are newer than the
     * flush. */
    if (input->firing_count == 0)
        return input->entry_firing_count && !(input->entry_is_later && resolved_logged)
                   ? NOTIFY_REASON_ALL_RESOLVED
                   : NOTIFY_REASON_NONE;

    if (input->send_resolved && !resolved_logged)
        return NOTIFY_REASON_SOME_RESOLVED;

    if (wire_time_cmp(input->entry_timestamp,
                      wire_time_add_ms(input->now, -input->repeat_interval_ms)) < 0)
        return NOTIFY_REASON_REPEAT;
    return NOTIFY_REASON_NONE;
}
