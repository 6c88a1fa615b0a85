/* Tests the alignment of tocsinctl's tables and how they are fitted to a terminal. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "cmd/tocsinctl/ctl.h"

#include "base/utf8.h"

static struct arena arena;
static struct buf out;

static int setup(void **state)
{
    (void)state;
    arena_init(&arena, ARENA_NO_LIMIT);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    arena_deinit(&arena);
    buf_deinit(&out);
    return 0;
}

/* Builds a table from n cells, given row by row, and asserts its text. */
static void check(size_t columns, const char *const *cells, size_t n, const char *want)
{
    struct ctl_table t;
    ctl_table_init(&t, &arena, columns);
    for (size_t i = 0; i < n; i++)
        ctl_table_cell(&t, str_c(cells[i]));
    buf_reset(&out);
    ctl_table_write(&t, &out);
    buf_byte(&out, 0);
    assert_string_equal(out.p, want);
}

static void every_table_column_is_padded_by_two(void **state)
{
    (void)state;
    static const char *const cells[] = { "A", "Head", "longer", "x" };
    check(/*columns=*/2, cells, 4, "A       Head  \nlonger  x     \n");
}

static void text_table_width_is_counted_in_runes(void **state)
{
    (void)state;
    static const char *const cells[] = { "\xc5\xbelu\xc5\xa5", "x", "abcde", "y" };
    check(/*columns=*/2, cells, 4, "\xc5\xbelu\xc5\xa5   x  \nabcde  y  \n");
}

static void text_table_empty_column_has_only_padding(void **state)
{
    (void)state;
    static const char *const cells[] = { "a", "", "b", "c", "", "d" };
    check(/*columns=*/3, cells, 6, "a    b  \nc    d  \n");
}

/* A column is aligned only across consecutive lines that have a complete cell in it. The line
 * break after "one" interrupts the second column, so "s" and "y" are not padded to "Text". */
static void text_table_line_break_in_cell_ends_column_blocks(void **state)
{
    (void)state;
    static const char *const cells[] = { "Name", "Text",   "State", "x", "one\ntwo",
                                         "s",    "longer", "y",     "s" };
    check(/*columns=*/3, cells, 9,
          "Name    Text  State  \n"
          "x       one\n"
          "two     s  \n"
          "longer  y  s  \n");
}

static void text_table_tab_in_cell_adds_column(void **state)
{
    (void)state;
    static const char *const cells[] = { "A", "B", "x\ty\tw", "z" };
    check(/*columns=*/2, cells, 4, "A  B  \nx  y  w  z  \n");
}

static void text_table_cells_with_many_tabs_are_written(void **state)
{
    (void)state;
    struct buf tabs = { 0 };
    struct ctl_table t;
    ctl_table_init(&t, &arena, /*columns=*/2);
    buf_fill(&tabs, '\t', 100000);
    for (int i = 0; i < 4; i++)
        ctl_table_cell(&t, buf_view(&tabs));
    buf_reset(&out);
    ctl_table_write(&t, &out);
    assert_true(out.n > 4 * 99000);
    buf_deinit(&tabs);
}

static void text_table_many_rows_keep_their_order(void **state)
{
    (void)state;
    struct ctl_table t;
    ctl_table_init(&t, &arena, /*columns=*/1);
    for (int i = 0; i < 1000; i++)
        ctl_table_cell(&t, arena_printf(&arena, "%d", i));
    buf_reset(&out);
    ctl_table_write(&t, &out);
    struct str rest = buf_view(&out), line;
    for (int i = 0; i < 1000; i++) {
        assert_true(str_split(&rest, '\n', &line));
        assert_true(str_eq(str_trim(line), arena_printf(&arena, "%d", i)));
        assert_int_equal(line.n, 5); /* Three digits and two spaces of padding. */
    }
}

static void table_fits_terminal_by_truncating_rightmost_columns(void **state)
{
    (void)state;
    static const char *const cells[] = { "an-id-that-stays-whole",
                                         "some labels\tthat are long",
                                         "a\nsummary of some words",
                                         "x",
                                         "y",
                                         "z" };
    struct ctl_table t;
    ctl_table_init(&t, &arena, /*columns=*/3);
    for (size_t i = 0; i < 6; i++)
        ctl_table_cell(&t, str_c(cells[i]));
    ctl_table_fit(&t, /*fixed_columns=*/1, /*width=*/60);
    buf_reset(&out);
    ctl_table_write(&t, &out);
    struct str rest = buf_view(&out), line;
    for (int lines = 0; lines < 2; lines++) {
        assert_true(str_split(&rest, '\n', &line));
        assert_int_equal(utf8_count(line), 60);
    }

    /* Even if the table cannot fit, the first column is not truncated. */
    ctl_table_fit(&t, /*fixed_columns=*/1, /*width=*/10);
    assert_int_equal(t.cells[0].n, strlen(cells[0]));

    /* The other columns shrink to their minimum width of 12. */
    assert_int_equal(utf8_count(t.cells[1]), 12);
    assert_int_equal(utf8_count(t.cells[2]), 12);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(every_table_column_is_padded_by_two, setup, teardown),
        cmocka_unit_test_setup_teardown(text_table_width_is_counted_in_runes, setup, teardown),
        cmocka_unit_test_setup_teardown(text_table_empty_column_has_only_padding, setup, teardown),
        cmocka_unit_test_setup_teardown(text_table_line_break_in_cell_ends_column_blocks, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(text_table_tab_in_cell_adds_column, setup, teardown),
        cmocka_unit_test_setup_teardown(text_table_cells_with_many_tabs_are_written, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(text_table_many_rows_keep_their_order, setup, teardown),
        cmocka_unit_test_setup_teardown(table_fits_terminal_by_truncating_rightmost_columns, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
