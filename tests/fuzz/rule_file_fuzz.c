/* Fuzzes rule files under both name validation schemes. Valid files are converted into rule groups.
 */
#include "rules/rule_file.h"

#include <stdint.h>

static void make_groups(const struct rule_file *f)
{
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    for (size_t i = 0; i < f->groups_count; i++) {
        struct err err = { 0 };
        struct rule_group_spec spec = rule_file_spec(f, i, STR("rules.yml"), 60000, &a);
        rule_group_release(rule_group_new(&spec, &err));
    }
    arena_deinit(&a);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct rule_file_options options = { .names = size % 2 ? NAMES_LEGACY : NAMES_UTF8,
                                               .ignores_unknown = size % 3 == 0 };
    struct rule_file f;
    if (size > 16384)
        return 0;
    if (rule_file_parse(&f, str_of((const char *)data, size), &options))
        make_groups(&f);
    rule_file_deinit(&f);
    return 0;
}
