/* Go's text/tabwriter with padding 2, as amtool uses it: every cell ends in a tab, every row in a line break.
 *
 * T1  What stands in a cell is not looked into by who fills the table: a tab in it ends a cell too, and a line break a line, so an
 *     annotation of several lines moves columns, exactly as amtool's do. A form feed ends the line and all columns.
 * T2  A column is as wide as its widest cell in a run of consecutive lines that have the column; a line without it ends the run.
 *     Within that run the next columns are laid out, and so on.
 * T3  What is behind the last tab of a line belongs to no column and is not padded.
 *
 * Bounds: past LINE_CELLS_MAX cells of one line a tab is text, since columns are laid out by recursion. */
#include "ctl/ctl.h"

#include "base/utf8.h"

#define LINE_CELLS_MAX 256
#define PADDING        2

void ctl_table_init(struct ctl_table *t, struct arena *a, size_t columns)
{
    ASSERT(columns > 0 && columns <= CTL_COLUMNS_MAX);
    *t = (struct ctl_table){ .arena = a, .columns = columns };
}

void ctl_table_cell(struct ctl_table *t, struct str s)
{
    ARENA_RESERVE(t->arena, t->cells, t->capacity, t->count + 1);
    t->cells[t->count++] = arena_str(t->arena, s);
}

void ctl_table_take(struct ctl_table *t, struct buf *b)
{
    ctl_table_cell(t, buf_view(b));
    buf_deinit(b);
}

void ctl_table_write_plain(const struct ctl_table *t, size_t gap, size_t least, size_t padded, struct buf *out)
{
    size_t widths[CTL_COLUMNS_MAX] = { 0 };
    for (size_t i = 0; i < t->count; i++) {
        size_t n = t->cells[i].n + gap > least ? t->cells[i].n + gap : least, *w = &widths[i % t->columns];
        *w = n > *w ? n : *w;
    }
    for (size_t i = 0, k = 0; i < t->count; k = ++i % t->columns) {
        buf_str(out, t->cells[i]);
        buf_fill(out, ' ', k < padded ? widths[k] - t->cells[i].n : 0);
        buf_c(out, k + 1 == t->columns ? "\n" : "");
    }
}

/* What a table on a terminal has to fit, and what is left of a cell that has to give way. */
#define CELL_RUNES_MIN 12

struct str ctl_one_line(struct arena *a, struct str s)
{
    char *text = arena_alloc(a, s.n + 1);
    for (size_t i = 0, size; i < s.n; i += size)
        if (ctl_is_control(utf8_decode(str_from(s, i), &size)))
            memset(text + i, ' ', size);
        else
            memcpy(text + i, s.p + i, size);
    return (struct str){ text, s.n };
}

bool ctl_table_fit(struct ctl_table *t, size_t whole, size_t width)
{
    size_t widths[CTL_COLUMNS_MAX] = { 0 }, total = 0;
    for (size_t i = 0; i < t->count; i++) {
        t->cells[i] = ctl_one_line(t->arena, t->cells[i]);
        size_t n = utf8_count(t->cells[i]), *w = &widths[i % t->columns];
        *w = n > *w ? n : *w;
    }
    for (size_t k = 0; k < t->columns; k++)
        total += widths[k] + PADDING;
    for (size_t k = t->columns; k-- > whole && total > width;) {
        size_t spare = widths[k] > CELL_RUNES_MIN ? widths[k] - CELL_RUNES_MIN : 0, cut = total - width < spare ? total - width : spare;
        widths[k] -= cut;
        total -= cut;
    }
    for (size_t i = 0; i < t->count; i++)
        if (utf8_count(t->cells[i]) > widths[i % t->columns])
            t->cells[i] = arena_printf(t->arena, "%.*s…", STR_ARG(utf8_prefix(t->cells[i], widths[i % t->columns] - 1)));
    return total <= width;
}

struct line {
    size_t first, count; /* cells; the last one is what is behind the last tab */
};

struct layout {
    struct arena *arena;
    struct str *cells;
    size_t cells_count, cells_capacity;
    struct line *lines;
    size_t lines_count, lines_capacity;
    size_t line_first;             /* of the line at hand */
    size_t widths[LINE_CELLS_MAX]; /* of the columns around what is being laid out */
    struct buf *out;
};

static void end_cell(struct layout *l, struct str text)
{
    ARENA_RESERVE(l->arena, l->cells, l->cells_capacity, l->cells_count + 1);
    l->cells[l->cells_count++] = text;
}

static void end_line(struct layout *l, struct str text)
{
    end_cell(l, text);
    ARENA_RESERVE(l->arena, l->lines, l->lines_capacity, l->lines_count + 1);
    l->lines[l->lines_count++] = (struct line){ l->line_first, l->cells_count - l->line_first };
    l->line_first = l->cells_count;
}

/* No more cells by tabs: there is room left for those of the row itself. */
static bool full(const struct layout *l)
{
    return l->cells_count - l->line_first + CTL_COLUMNS_MAX + 2 > LINE_CELLS_MAX;
}

static void write_lines(const struct layout *l, size_t columns, size_t from, size_t to)
{
    for (size_t i = from; i < to; i++) {
        const struct str *cells = l->cells + l->lines[i].first;
        for (size_t k = 0; k < l->lines[i].count; k++) {
            buf_str(l->out, cells[k]);
            if (k < columns)
                buf_fill(l->out, ' ', l->widths[k] - utf8_count(cells[k]));
        }
        buf_byte(l->out, '\n');
    }
}

static bool has_column(const struct layout *l, size_t line, size_t column)
{
    return column + 1 < l->lines[line].count;
}

/* Lines that agree in the columns before `column`, whose widths are known. */
static void lay_out(struct layout *l, size_t column, size_t from, size_t to)
{
    size_t unwritten = from, at = from;
    while (at < to) {
        if (!has_column(l, at, column)) {
            at++;
            continue;
        }
        write_lines(l, column, unwritten, at);
        unwritten = at;
        size_t width = 0;
        for (; at < to && has_column(l, at, column); at++) {
            size_t n = utf8_count(l->cells[l->lines[at].first + column]);
            width = n > width ? n : width;
        }
        l->widths[column] = width + PADDING;
        lay_out(l, column + 1, unwritten, at);
        unwritten = at;
    }
    write_lines(l, column, unwritten, to);
}

static void add_cell(struct layout *l, struct str s)
{
    size_t start = 0;
    for (size_t i = 0; i < s.n; i++) {
        if (s.p[i] == '\n' || s.p[i] == '\f')
            end_line(l, str_sub(s, start, i - start));
        else if ((s.p[i] == '\t' || s.p[i] == '\v') && !full(l))
            end_cell(l, str_sub(s, start, i - start));
        else
            continue;
        start = i + 1;
        if (s.p[i] == '\f') {
            lay_out(l, 0, 0, l->lines_count);
            l->lines_count = 0;
        }
    }
    end_cell(l, str_from(s, start));
}

void ctl_table_write(const struct ctl_table *t, struct buf *out)
{
    struct layout l = { .arena = t->arena, .out = out };
    for (size_t i = 0; i < t->count; i++) {
        add_cell(&l, t->cells[i]);
        if (i % t->columns + 1 == t->columns)
            end_line(&l, STR_EMPTY);
    }
    lay_out(&l, 0, 0, l.lines_count);
}
