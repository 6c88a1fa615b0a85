/* Extracts text from HTML by removing tags one at a time. The head, style and title elements are
 * not visible text. The markup must be properly nested. */
#include "lib/page.h"

#include "lib/cut.h"

static bool is_inline(struct str tag)
{
    static const struct str names[] = { STR_INIT("a"), STR_INIT("b"), STR_INIT("i"),
                                        STR_INIT("span"), STR_INIT("strong") };
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (str_eq(tag, names[i]))
            return true;
    return false;
}

/* Appends text, with each run of whitespace reduced to one space. */
static void add_text(struct buf *out, struct str text)
{
    for (size_t i = 0; i < text.n; i++) {
        if (!ascii_is_space(text.p[i]))
            buf_byte(out, text.p[i]);
        else if (out->n > 0 && out->p[out->n - 1] != ' ')
            buf_byte(out, ' ');
    }
}

/* Returns the value of a tag's href attribute, or an empty string. */
static struct str link_of(struct str tag)
{
    cut_before(&tag, "href=\"");
    return cut_before(&tag, "\"");
}

struct page {
    struct buf title, body, links;
    bool in_title, in_head;
};

/* Handles the text between the angle brackets of a tag. */
static void handle_tag(struct page *page, struct str tag)
{
    const bool opens = !str_starts(tag, STR("/"));
    struct str name = opens ? tag : str_from(tag, 1);
    size_t length = 0;
    while (length < name.n && !ascii_is_space(name.p[length]))
        length++;
    name.n = length;

    if (str_eq(name, STR("title")))
        page->in_title = opens;
    if (str_eq(name, STR("head")))
        page->in_head = opens;
    if (str_eq(name, STR("a")) && opens)
        buf_printf(&page->links, " %.*s", STR_ARG(link_of(tag)));
    if (!is_inline(name))
        add_text(&page->body, STR(" "));
}

/* Appends three lines to out: the title, the visible text, and the link targets. */
void page_visible_text(struct str html, struct buf *out)
{
    struct page page = { 0 };
    while (html.n > 0) {
        const struct str text = cut_before(&html, "<");
        if (page.in_title)
            add_text(&page.title, text);
        else if (!page.in_head)
            add_text(&page.body, text);
        handle_tag(&page, cut_before(&html, ">"));
    }

    buf_printf(out, "%.*s\n", STR_ARG(str_trim(buf_view(&page.title))));
    buf_printf(out, "%.*s\n", STR_ARG(str_trim(buf_view(&page.body))));
    buf_printf(out, "%.*s\n", STR_ARG(buf_view(&page.links)));
    buf_deinit(&page.title);
    buf_deinit(&page.body);
    buf_deinit(&page.links);
}
