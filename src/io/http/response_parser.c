/*   HEAD --> LENGTH -------------------------------> OVER
 *      \--> TO_END --(end of the connection)---------^
 *      \--> CHUNK_SIZE --> CHUNK --> CHUNK_END --.   |
 *               ^  \--(0)--> TRAILER ------------+---'
 *               '--------------------------------'
 * A 1xx head is read over. */
#include "io/http/response_parser.h"

#include "base/num.h"
#include "base/utf8.h"

void http_answer_begin(struct http_answer *a)
{
    buf_reset(&a->head);
    buf_reset(&a->line);
    a->status = 0;
    a->keep_alive = false;
    a->part = ANSWER_HEAD;
    a->left = a->passed_over = 0;
}

void http_answer_deinit(struct http_answer *a)
{
    buf_deinit(&a->head);
    buf_deinit(&a->line);
    *a = (struct http_answer){ 0 };
}

/* ---- the head ---- */

static struct str take_line(struct str *rest)
{
    struct str line = { 0 };
    str_split(rest, '\n', &line); /* nothing left: an empty line */
    if (line.n && line.p[line.n - 1] == '\r')
        line.n--;
    return line;
}

static bool broken(struct err *err, const char *what, struct str line)
{
    return err_set(err, ERR_IO, "net/http: HTTP/1.x transport connection broken: %s %s", what,
                   go_quoted(str_sub(line, 0, 128)).text);
}

static bool too_long(struct err *err)
{
    return err_set(err, ERR_LIMIT, "net/http: server response headers exceeded %u bytes; aborted",
                   HTTP_HEAD_BYTES_MAX);
}

/* Heads of 1xx and trailers are not kept, and yet must have an end. */
static bool pass_over(struct http_answer *a, size_t n, struct err *err)
{
    a->passed_over += n;
    return a->passed_over <= HTTP_HEAD_BYTES_MAX || too_long(err);
}

struct str http_answer_status_text(struct str head)
{
    struct str line = take_line(&head), version;
    str_split(&line, ' ', &version);
    while (line.n && line.p[0] == ' ')
        line = str_from(line, 1);
    return line;
}

static bool is_http_1_0(const struct http_answer *a)
{
    return str_starts(buf_view(&a->head), STR("HTTP/1.0"));
}

static bool read_status(struct http_answer *a, struct str line, struct err *err)
{
    int64_t status;
    struct str digits = str_sub(http_answer_status_text(line), 0, 3);
    if (!str_starts(line, STR("HTTP/")) || line.n < 12 || line.p[8] != ' ' ||
        !num_parse_i64(digits, 10, &status) || status < 100)
        return broken(err, "malformed HTTP response", line);
    a->status = (int)status;
    a->keep_alive = !is_http_1_0(a);
    return true;
}

/* A line that begins with a blank goes on with the header before it. */
static void unfold(char *headers, size_t n)
{
    for (size_t i = 1; i + 1 < n; i++) {
        if (headers[i] != '\n' || (headers[i + 1] != ' ' && headers[i + 1] != '\t'))
            continue;
        headers[i] = ' ';
        if (headers[i - 1] == '\r')
            headers[i - 1] = ' ';
    }
}

struct str http_answer_header(const struct http_answer *a, struct str name)
{
    struct str rest = buf_view(&a->head), line = take_line(&rest);
    while ((line = take_line(&rest)).n) {
        size_t colon = str_find_byte(line, ':');
        if (colon == name.n && str_eq_nocase(str_sub(line, 0, colon), name))
            return str_trim(str_from(line, colon + 1));
    }
    return (struct str){ 0 };
}

/* Where the body ends. */
static bool choose_framing(struct http_answer *a, struct err *err)
{
    struct str connection = http_answer_header(a, STR("Connection")),
               length = http_answer_header(a, STR("Content-Length"));
    struct str coding = http_answer_header(a, STR("Transfer-Encoding"));
    if (str_eq_nocase(connection, STR("close")))
        a->keep_alive = false;
    else if (str_eq_nocase(connection, STR("keep-alive")))
        a->keep_alive = true;
    a->part = ANSWER_OVER;
    if (a->status == 204 || a->status == 304)
        return true;
    if (coding.p &&
        !is_http_1_0(a)) { /* which has no chunks: a proxy has passed the header on, and not them */
        if (!str_eq_nocase(coding, STR("chunked")))
            return broken(err, "unsupported transfer encoding:", coding);
        a->part = ANSWER_CHUNK_SIZE;
    } else if (length.p) {
        if (!num_parse_u64(length, 10, &a->left))
            return broken(err, "bad Content-Length", length);
        a->part = a->left ? ANSWER_LENGTH : ANSWER_OVER;
    } else {
        a->part = ANSWER_TO_END;
        a->keep_alive = false;
    }
    return true;
}

static bool read_head(struct http_answer *a, struct err *err)
{
    struct str rest = buf_view(&a->head), line = take_line(&rest);
    if (!read_status(a, line, err))
        return false;
    unfold(a->head.p + (a->head.n - rest.n), rest.n);
    while ((line = take_line(&rest)).n) {
        if (str_find_byte(line, ':') == STR_NPOS)
            return broken(err, "malformed MIME header: missing colon:", line);
    }
    if (a->status >= 200)
        return choose_framing(a, err);
    a->status = 0; /* the answer proper is yet to come */
    const size_t n = a->head.n;
    buf_reset(&a->head);
    return pass_over(a, n, err);
}

/* Moves bytes to `to` until it ends with a line, or with an empty line. False: there were too few. */
static bool gather(struct buf *to, struct str *bytes, bool to_empty_line)
{
    while (bytes->n) {
        size_t end = str_find_byte(*bytes, '\n'), n = end == STR_NPOS ? bytes->n : end + 1;
        buf_str(to, str_sub(*bytes, 0, n));
        *bytes = str_from(*bytes, n);
        struct str text = buf_view(to);
        if (end != STR_NPOS &&
            (!to_empty_line || str_ends(text, STR("\n\r\n")) || str_ends(text, STR("\n\n"))))
            return true;
        if (text.n > HTTP_HEAD_BYTES_MAX)
            return false;
    }
    return false;
}

/* ---- chunks ---- */

static bool read_chunk_size(struct http_answer *a, struct str line, struct err *err)
{
    struct str digits;
    str_split(&line, ';', &digits);
    digits = str_trim(digits);
    if (digits.n > 16 || !num_parse_u64(digits, 16, &a->left))
        return err_set(err, ERR_IO, "invalid byte in chunk length");
    a->part = a->left ? ANSWER_CHUNK : ANSWER_TRAILER;
    return true;
}

/* A line between chunks is there: a size, the end of a chunk, or a trailer. */
static bool read_framing(struct http_answer *a, struct err *err)
{
    struct str rest = buf_view(&a->line), line = take_line(&rest);
    bool ok = true;
    if (a->part == ANSWER_CHUNK_SIZE) {
        ok = read_chunk_size(a, line, err);
    } else if (a->part == ANSWER_CHUNK_END) {
        ok = line.n == 0 || err_set(err, ERR_IO, "malformed chunked encoding");
        a->part = ANSWER_CHUNK_SIZE;
    } else if (line.n == 0) {
        a->part = ANSWER_OVER;
    } else {
        ok = pass_over(a, a->line.n, err);
    }
    buf_reset(&a->line);
    return ok;
}

/* ---- all of it ---- */

static void take_body(struct http_answer *a, struct str *bytes, struct str *piece)
{
    size_t n = a->part == ANSWER_TO_END || a->left > bytes->n ? bytes->n : (size_t)a->left;
    *piece = str_sub(*bytes, 0, n);
    *bytes = str_from(*bytes, n);
    if (a->part == ANSWER_TO_END)
        return;
    a->left -= n;
    if (a->left == 0)
        a->part = a->part == ANSWER_LENGTH ? ANSWER_OVER : ANSWER_CHUNK_END;
}

static bool take_lines(struct http_answer *a, struct str *bytes, struct err *err)
{
    bool is_head = a->part == ANSWER_HEAD;
    struct buf *to = is_head ? &a->head : &a->line;
    if (!gather(to, bytes, is_head))
        return to->n <= HTTP_HEAD_BYTES_MAX || too_long(err);
    const bool ok = is_head ? read_head(a, err) : read_framing(a, err);
    if (is_head && !ok)
        a->status = 0; /* a faulty head says nothing */
    return ok;
}

enum http_answer_state http_answer_take(struct http_answer *a, struct str *bytes, struct str *piece,
                                        struct err *err)
{
    while (a->part != ANSWER_OVER) {
        if (bytes->n == 0)
            return HTTP_ANSWER_MORE;
        if (a->part == ANSWER_LENGTH || a->part == ANSWER_TO_END || a->part == ANSWER_CHUNK) {
            take_body(a, bytes, piece);
            return HTTP_ANSWER_PIECE;
        }
        if (!take_lines(a, bytes, err))
            return HTTP_ANSWER_FAILED;
    }
    return HTTP_ANSWER_DONE;
}

bool http_answer_end(struct http_answer *a, struct err *err)
{
    struct str rest = buf_view(&a->head), line;
    if (a->part == ANSWER_OVER || a->part == ANSWER_TO_END)
        return true;
    if (a->part != ANSWER_HEAD)
        return err_set(err, ERR_IO, "unexpected EOF");
    if (rest.n == 0)
        return err_set(err, ERR_IO, "EOF");
    line = take_line(&rest);
    if (!read_status(a, line, err))
        return false;
    a->status = 0;
    while (rest.n) { /* what Go stumbles over when the head breaks off */
        line = take_line(&rest);
        if (line.n && str_find_byte(line, ':') == STR_NPOS)
            return broken(err, "malformed MIME header: missing colon:", line);
    }
    return err_set(err, ERR_IO, "unexpected EOF");
}
