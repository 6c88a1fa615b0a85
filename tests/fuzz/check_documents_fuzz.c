/* Fuzzes how `tocsinctl check` divides a file, and its check of the rules that it finds. */
#include "cmd/tocsinctl/check/check_int.h"
#include "config/loader/check.h"

#include <stdint.h>

static void on_finding(void *arg, const struct config_finding *finding)
{
    ASSERT(arg == NULL && finding->message.n > 0);
}

static void on_document(void *arg, const struct document *document)
{
    ASSERT(arg == NULL && document->path.n > 0);

    const struct config_check_options options = { .report = on_finding };
    if (document->is_rule_resource)
        config_check_rule_resource(document->path, document->text, &options);
    else if (document->kind == FILE_RULES)
        config_check_rule_file(document->path, document->text, &options);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 16384)
        return 0;

    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    documents_visit(&arena, STR("a.yaml"), str_of((const char *)data, size),
                    size % 2 ? FILE_NAMED : FILE_FOUND, on_document, NULL);
    arena_deinit(&arena);
    return 0;
}
