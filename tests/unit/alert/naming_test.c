/* Tests the naming of alerts with naming_cases.txt, which the tests of the web UI also read. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "alert/naming.h"
#include "lib/assert_values.h"

#include <stdio.h>

/* Returns the next line that is neither empty nor a comment, or an empty string at the end. */
static struct str next_line(struct arena *arena, FILE *file)
{
    char line[512];
    while (fgets(line, sizeof line, file))
        if (line[0] != '#' && line[0] != '\n')
            return arena_str(arena, str_trim(str_c(line)));
    return STR_EMPTY;
}

static struct labels parse_labels(struct arena *arena, struct str text)
{
    struct label *pairs = arena_alloc_array(arena, text.n, sizeof *pairs);
    size_t count = 0;
    for (struct str pair; str_split(&text, ' ', &pair);) {
        const size_t equals = str_find_byte(pair, '=');
        pairs[count++] = (struct label){ str_sub(pair, 0, equals), str_from(pair, equals + 1) };
    }
    return labels_normalize(pairs, count);
}

/* Returns the ranked label names as "affected | other | scrape": the labels that say what is
 * affected, the remaining ones, and those that describe only the scrape. */
static struct str ranking_text(struct arena *arena, struct labels labels)
{
    const struct ranked_labels ranked = naming_rank_labels(arena, labels);
    struct buf text = { 0 };
    for (size_t i = 0; i <= ranked.n; i++) {
        buf_c(&text, i == ranked.affected_count ? "| " : "");
        buf_c(&text, i == ranked.scrape_start ? "| " : "");
        if (i < ranked.n)
            buf_printf(&text, "%.*s ", STR_ARG(ranked.v[i].name));
    }
    return str_trim(arena_str_take(arena, &text));
}

/* Each case in the file has three lines: the labels, the expected name of the alert (such as
 * "DiskFull on db1:9100"), and the expected ranking of its labels. */
static void each_case_has_its_name_and_ranking(void **state)
{
    (void)state;
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    FILE *file = fopen("tests/unit/alert/naming_cases.txt", "r");
    assert_non_null(file);

    for (struct str line = next_line(&arena, file); line.n > 0; line = next_line(&arena, file)) {
        const struct labels labels = parse_labels(&arena, line);
        assert_str(naming_alert_text(&arena, labels), next_line(&arena, file).p);
        assert_str(ranking_text(&arena, labels), next_line(&arena, file).p);
    }
    fclose(file);
    arena_deinit(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(each_case_has_its_name_and_ranking) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
