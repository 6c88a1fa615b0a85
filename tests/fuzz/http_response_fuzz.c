/* Fuzzes the HTTP response parser. Parsing in fragments must give the same result as parsing all at
 * once. The first byte sets the fragment size. */
#include "io/http/response_parser.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Parses a response in fragments of `step` bytes. Writes the body and a summary of the parser's
 * final state to `out`, so that two runs can be compared. */
static void read_all(struct str text, size_t step, struct buf *out)
{
    struct http_response_parser a = { 0 };
    struct str piece;
    enum http_parser_state state = HTTP_PARSER_MORE;
    http_parser_begin(&a);
    while (text.n && (state == HTTP_PARSER_MORE || state == HTTP_PARSER_BODY)) {
        struct str part = str_sub(text, 0, step);
        text = str_from(text, part.n);
        do {
            state = http_parser_feed(&a, &part, &piece);
            if (state == HTTP_PARSER_BODY)
                buf_str(out, piece);
        } while (state == HTTP_PARSER_BODY);
    }
    buf_printf(out, "|%d|%d", (int)state, a.status);
    http_parser_deinit(&a);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf whole = { 0 }, pieces = { 0 };
    if (size == 0)
        return 0;
    struct str text = str_of((const char *)data + 1, size - 1);
    read_all(text, text.n, &whole);
    read_all(text, 1 + data[0] % 16, &pieces);
    ASSERT(str_eq(buf_view(&whole), buf_view(&pieces)));
    buf_deinit(&whole);
    buf_deinit(&pieces);
    return 0;
}
