/* Fuzzes what the main process decodes from its children: alerts, conditions, metrics, the file
 * snapshot that it passes on, and the results of notification attempts. */
#include "base/utf8.h"
#include "server/child/file_snapshot.h"
#include "server/child/metrics_merge.h"
#include "server/sender/protocol.h"
#include "server/supervisor/protocol.h"

#include <stdlib.h>

static void check_sorted_and_valid(struct labels ls)
{
    for (size_t i = 0; i < ls.n; i++)
        if (!utf8_valid(ls.v[i].name) || !utf8_valid(ls.v[i].value) ||
            (i > 0 && str_cmp(ls.v[i - 1].name, ls.v[i].name) >= 0))
            abort();
}

/* Passes the same bytes to every decoder. Decoded labels must be sorted, and labels and conditions
 * must be valid UTF-8. The metrics and the file snapshot only must not cause a crash. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct str bytes = str_of((const char *)data, size);
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    const struct group_alerts g = protocol_alerts_read(&a, bytes);
    for (size_t i = 0; i < g.alerts_count; i++) {
        check_sorted_and_valid(g.alerts[i].labels);
        check_sorted_and_valid(g.alerts[i].annotations);
        alert_release(alert_new(NULL, &g.alerts[i]));
    }

    const struct builtin_conditions conditions = protocol_conditions_read(&a, bytes);
    for (size_t i = 0; i < BUILTIN_KINDS; i++)
        if (!utf8_valid(conditions.text[i]))
            abort();

    struct notify_result result;
    ASSERT(sender_progress_read(bytes).stage <= TASK_CONNECTED);
    if (sender_result_read(&a, bytes, &result) && result.attempt != sender_id_read(bytes))
        abort();
    (void)!sender_report_read(bytes, &(struct test_report){ .arena = &a });
    arena_deinit(&a);

    struct metrics_merge merge = { 0 };
    struct buf out = { 0 };
    for (int i = 0; i < 2; i++) {
        metrics_merge_write(&merge, STR("# HELP c C.\n# TYPE c counter\nc 1\n"), bytes, &out);
        metrics_merge_retire(&merge);
    }
    metrics_add_cumulative(&out, bytes);
    metrics_merge_deinit(&merge);

    struct file_snapshot *files = file_snapshot_new(NULL);
    file_snapshot_decode(files, bytes);
    file_snapshot_encode(files, &out);
    file_snapshot_free(files);
    buf_deinit(&out);
    return 0;
}
