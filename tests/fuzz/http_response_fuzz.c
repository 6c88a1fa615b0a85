/* Any bytes as an answer, in pieces of any length: the same as in one piece. First byte: how long the pieces are. */
#include "io/http/response_parser.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_all(struct str text, size_t step, struct buf *out)
{
    struct http_answer a = { 0 };
    struct err err = { 0 };
    struct str piece;
    enum http_answer_state state = HTTP_ANSWER_MORE;
    http_answer_begin(&a);
    while (text.n && (state == HTTP_ANSWER_MORE || state == HTTP_ANSWER_PIECE)) {
        struct str part = str_sub(text, 0, step);
        text = str_from(text, part.n);
        do {
            state = http_answer_take(&a, &part, &piece, &err);
            if (state == HTTP_ANSWER_PIECE)
                buf_str(out, piece);
        } while (state == HTTP_ANSWER_PIECE);
    }
    if (state == HTTP_ANSWER_MORE)
        buf_printf(out, "|%d", http_answer_end(&a, &err));
    buf_printf(out, "|%d|%d|%zu|%s", (int)state, a.status, http_answer_header(&a, STR("a")).n,
               err.text);
    http_answer_deinit(&a);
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
