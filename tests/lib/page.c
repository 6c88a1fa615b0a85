/* Extracts text from HTML by removing tags one at a time. The head, style and title elements are
 * not visible text. The markup must be properly nested. */
#include "lib/page.h"

static bool is_inline(struct str tag)
{
    static const struct str names[] = { STR_INIT("a"), STR_INIT("b"), STR_INIT("i"),
                                        STR_INIT("span"), STR_INIT("strong") };
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (str_eq(tag, names[i]))
            return true;
    return false;
}

static void add_text(struct buf *out, size_t from, struct str text)
{
    for (size_t i = 0; i < text.n; i++)
        if (!ascii_is_space(text.p[i]))
            buf_byte(out, text.p[i]);
        else if (out->n > from && out->p[out->n - 1] != ' ')
            buf_byte(out, ' ');
}

static struct str link_of(struct str tag)
{
    size_t at = str_find(tag, STR("href=\""));
    struct str rest = str_from(tag, at == STR_NPOS ? tag.n : at + strlen("href=\""));
    return str_sub(rest, 0, str_find_byte(rest, '"'));
}

void page_visible_text(struct str html, struct buf *out)
{
    struct buf title = { 0 }, seen = { 0 }, links = { 0 };
    bool in_title = false, in_head = false;
    for (struct str rest = html; rest.n;) {
        size_t open = str_find_byte(rest, '<');
        struct str text = str_sub(rest, 0, open);
        if (in_title)
            add_text(&title, 0, text);
        else if (!in_head)
            add_text(&seen, 0, text);
        if (open == STR_NPOS)
            break;
        rest = str_from(rest, open + 1);
        struct str tag = str_sub(rest, 0, str_find_byte(rest, '>')), name = tag;
        rest = str_from(rest, tag.n + 1);
        bool ends = str_starts(name, STR("/"));
        name = str_from(name, ends);
        for (size_t i = 0; i < name.n; i++)
            if (ascii_is_space(name.p[i]))
                name.n = i;
        in_title = str_eq(name, STR("title")) ? !ends : in_title;
        in_head = str_eq(name, STR("head")) ? !ends : in_head;
        if (str_eq(name, STR("a")) && !ends)
            buf_printf(&links, " %.*s", STR_ARG(link_of(tag)));
        if (!is_inline(name))
            add_text(&seen, 0, STR(" "));
    }
    buf_printf(out, "%.*s\n%.*s\n%.*s\n", STR_ARG(str_trim(buf_view(&title))),
               STR_ARG(str_trim(buf_view(&seen))), STR_ARG(buf_view(&links)));
    buf_deinit(&title);
    buf_deinit(&seen);
    buf_deinit(&links);
}
