/* Fuzzes the exposition reader of `check metrics` and `push metrics`. Accepted input must give
 * metric families whose samples match the reported count. */
#include "cmd/tocsinctl/metrics/exposition_int.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
    struct exposition_family *families;
    struct arena a;
    struct err err = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    bool taken = exposition_parse(&a, str_of((const char *)data, n), &families, &err);
    for (const struct exposition_family *f = taken ? families : NULL; f; f = f->next) {
        size_t metrics = 0;
        for (const struct exposition_metric *m = f->metrics; m; m = m->next)
            metrics++;
        ASSERT(metrics > 0);
        ASSERT(metrics == f->metrics_count);
    }
    arena_deinit(&a);
    return 0;
}
