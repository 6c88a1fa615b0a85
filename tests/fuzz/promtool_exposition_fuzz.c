/* A page of metrics as `check metrics` and `push metrics` read it. Whatever is taken has families with samples, as many as it says. */
#include "cmd/tocsinctl/promtool_exposition_int.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t n)
{
    struct page_family *families;
    struct arena a;
    struct err err = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);
    bool taken = page_read(&a, str_of((const char *)data, n), &families, &err);
    for (const struct page_family *f = taken ? families : NULL; f; f = f->next) {
        size_t metrics = 0;
        for (const struct page_metric *m = f->metrics; m; m = m->next)
            metrics++;
        ASSERT(metrics > 0);
        ASSERT(metrics == f->metrics_count);
    }
    arena_deinit(&a);
    return 0;
}
