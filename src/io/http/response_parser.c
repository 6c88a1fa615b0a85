/* Parses HTTP/1.x responses incrementally. The response parser is a state machine. It skips 1xx
 * responses.
 *
 *   HEADERS --> LENGTH -------------------------------> DONE
 *         \---> UNTIL_EOF                               ^
 *         \---> CHUNK_SIZE --> CHUNK --> CHUNK_END --.  |
 *                   ^  \--(0)--> TRAILER ------------+--'
 *                   '--------------------------------' */
#include "io/http/response_parser.h"

#include "base/minmax.h"
#include "base/num.h"

void http_parser_begin(struct http_response_parser *parser)
{
    buf_reset(&parser->headers);
    buf_reset(&parser->line);
    parser->status = 0;
    parser->part = RESPONSE_PART_HEADERS;
    parser->left = 0;
    parser->skipped_bytes = 0;
}

void http_parser_deinit(struct http_response_parser *parser)
{
    buf_deinit(&parser->headers);
    buf_deinit(&parser->line);
    *parser = (struct http_response_parser){ 0 };
}

/* ---- Headers ---- */

static struct str next_line(struct str *rest)
{
    struct str line = { 0 };
    str_split(rest, '\n', &line); /* At the end of the input, the line stays empty. */
    if (line.n && line.p[line.n - 1] == '\r')
        line.n--;
    return line;
}

/* Applies the size limit to 1xx responses and trailers, which are discarded. */
static bool count_skipped(struct http_response_parser *parser, size_t size)
{
    parser->skipped_bytes += size;
    return parser->skipped_bytes <= HTTP_HEADERS_BYTES_MAX;
}

struct str http_parser_status_text(struct str headers)
{
    struct str line = next_line(&headers), version;
    str_split(&line, ' ', &version);
    while (line.n && line.p[0] == ' ')
        line = str_from(line, 1);
    return line;
}

static bool is_http_1_0(const struct http_response_parser *parser)
{
    return str_starts(buf_view(&parser->headers), STR("HTTP/1.0"));
}

static bool read_status(struct http_response_parser *parser, struct str line)
{
    int64_t status;
    struct str digits = str_sub(http_parser_status_text(line), 0, 3);
    if (!str_starts(line, STR("HTTP/")) || line.n < strlen("HTTP/1.1 200") ||
        line.p[strlen("HTTP/1.1")] != ' ' || !num_parse_i64(digits, 10, &status) || status < 100)
        return false;
    parser->status = (int)status;
    return true;
}

/* Joins continuation lines, which begin with whitespace, to the preceding header. */
static void unfold(char *headers, size_t size)
{
    for (size_t i = 1; i + 1 < size; i++) {
        if (headers[i] != '\n' || (headers[i + 1] != ' ' && headers[i + 1] != '\t'))
            continue;
        headers[i] = ' ';
        if (headers[i - 1] == '\r')
            headers[i - 1] = ' ';
    }
}

/* Returns the first header with this name; p is NULL if there is none. */
static struct str find_header(const struct http_response_parser *parser, struct str name)
{
    struct str rest = buf_view(&parser->headers), line;
    (void)next_line(&rest); /* Skip the status line. */
    while ((line = next_line(&rest)).n) {
        size_t colon = str_find_byte(line, ':');
        if (colon == name.n && str_eq_nocase(str_sub(line, 0, colon), name))
            return str_trim(str_from(line, colon + 1));
    }
    return (struct str){ 0 };
}

/* Determines from the headers how the body ends. */
static bool choose_framing(struct http_response_parser *parser)
{
    struct str length = find_header(parser, STR("Content-Length"));
    struct str coding = find_header(parser, STR("Transfer-Encoding"));

    parser->part = RESPONSE_PART_DONE;
    if (parser->status == 204 || parser->status == 304)
        return true;

    /* HTTP/1.0 has no chunked encoding. A proxy may have forwarded the header with a decoded body.
     */
    if (coding.p && !is_http_1_0(parser)) {
        if (!str_eq_nocase(coding, STR("chunked")))
            return false;
        parser->part = RESPONSE_PART_CHUNK_SIZE;
    } else if (length.p) {
        if (!num_parse_u64(length, 10, &parser->left))
            return false;
        parser->part = parser->left ? RESPONSE_PART_LENGTH : RESPONSE_PART_DONE;
    } else {
        parser->part = RESPONSE_PART_UNTIL_EOF;
    }
    return true;
}

static bool read_headers(struct http_response_parser *parser)
{
    struct str rest = buf_view(&parser->headers), line = next_line(&rest);
    if (!read_status(parser, line))
        return false;

    unfold(parser->headers.p + (parser->headers.n - rest.n), rest.n);
    while ((line = next_line(&rest)).n) {
        if (str_find_byte(line, ':') == STR_NPOS)
            return false;
    }

    if (parser->status >= 200)
        return choose_framing(parser);
    parser->status = 0; /* The final response is still to come. */
    const size_t size = parser->headers.n;
    buf_reset(&parser->headers);
    return count_skipped(parser, size);
}

/* Moves input to the buffer until a line ends, or until an empty line if to_empty_line is set.
 * Returns false if the input runs out or the size limit is exceeded. */
static bool accumulate_line(struct buf *buffer, struct str *bytes, bool to_empty_line)
{
    while (bytes->n) {
        size_t end = str_find_byte(*bytes, '\n'), size = end == STR_NPOS ? bytes->n : end + 1;
        buf_str(buffer, str_sub(*bytes, 0, size));
        *bytes = str_from(*bytes, size);
        struct str text = buf_view(buffer);
        if (end != STR_NPOS &&
            (!to_empty_line || str_ends(text, STR("\n\r\n")) || str_ends(text, STR("\n\n"))))
            return true;
        if (text.n > HTTP_HEADERS_BYTES_MAX)
            return false;
    }
    return false;
}

/* ---- Chunked encoding ---- */

static bool read_chunk_size(struct http_response_parser *parser, struct str line)
{
    struct str digits;
    str_split(&line, ';', &digits);
    digits = str_trim(digits);
    if (digits.n > 16 || !num_parse_u64(digits, 16, &parser->left))
        return false;
    parser->part = parser->left ? RESPONSE_PART_CHUNK : RESPONSE_PART_TRAILER;
    return true;
}

/* Processes a complete framing line: a chunk size, the end of a chunk, or a trailer. */
static bool read_framing(struct http_response_parser *parser)
{
    struct str rest = buf_view(&parser->line), line = next_line(&rest);
    bool ok = true;
    if (parser->part == RESPONSE_PART_CHUNK_SIZE) {
        ok = read_chunk_size(parser, line);
    } else if (parser->part == RESPONSE_PART_CHUNK_END) {
        ok = line.n == 0;
        parser->part = RESPONSE_PART_CHUNK_SIZE;
    } else if (line.n == 0) {
        parser->part = RESPONSE_PART_DONE;
    } else {
        ok = count_skipped(parser, parser->line.n);
    }
    buf_reset(&parser->line);
    return ok;
}

/* ---- Input ---- */

static void consume_body(struct http_response_parser *parser, struct str *bytes, struct str *chunk)
{
    size_t size = bytes->n;
    if (parser->part != RESPONSE_PART_UNTIL_EOF)
        size = min_u64(size, parser->left);
    *chunk = str_sub(*bytes, 0, size);
    *bytes = str_from(*bytes, size);
    if (parser->part == RESPONSE_PART_UNTIL_EOF)
        return;
    parser->left -= size;
    if (parser->left == 0)
        parser->part =
            parser->part == RESPONSE_PART_LENGTH ? RESPONSE_PART_DONE : RESPONSE_PART_CHUNK_END;
}

static bool consume_lines(struct http_response_parser *parser, struct str *bytes)
{
    bool is_headers = parser->part == RESPONSE_PART_HEADERS;
    struct buf *buffer = is_headers ? &parser->headers : &parser->line;
    /* An incomplete line is not an error while it is within the limit. */
    if (!accumulate_line(buffer, bytes, is_headers))
        return buffer->n <= HTTP_HEADERS_BYTES_MAX;
    const bool ok = is_headers ? read_headers(parser) : read_framing(parser);
    if (is_headers && !ok)
        parser->status = 0; /* The status of a malformed response is not reported. */
    return ok;
}

enum http_parser_state http_parser_feed(struct http_response_parser *parser, struct str *bytes,
                                        struct str *chunk)
{
    while (parser->part != RESPONSE_PART_DONE) {
        if (bytes->n == 0)
            return HTTP_PARSER_MORE;
        if (parser->part == RESPONSE_PART_LENGTH || parser->part == RESPONSE_PART_UNTIL_EOF ||
            parser->part == RESPONSE_PART_CHUNK) {
            consume_body(parser, bytes, chunk);
            return HTTP_PARSER_BODY;
        }
        if (!consume_lines(parser, bytes))
            return HTTP_PARSER_FAILED;
    }
    return HTTP_PARSER_DONE;
}
