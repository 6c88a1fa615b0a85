/* Writes the parts of an email message: RFC 2047 encoded words, folded headers, quoted-printable
 * text and multipart bodies. */
#include "dispatch/notify/receivers/email_message.h"

#include "base/utf8.h"

#define LINE_BYTES_MAX  76  /* Includes the "=" of a soft line break. */
#define HEADER_LINE_MAX 998 /* RFC 5322; some servers reject longer lines. */
#define WORD_BYTES_MAX  63  /* Payload of an encoded word of 75 bytes. */

/* ---- encoded words ---- */

static bool is_plain(struct str s)
{
    for (size_t i = 0; i < s.n; i++)
        if ((s.p[i] < ' ' || s.p[i] > '~') && s.p[i] != '\t')
            return false;
    return true;
}

static bool is_word_byte(char x)
{
    return x > ' ' && x <= '~' && x != '=' && x != '?' && x != '_';
}

void email_write_word(struct buf *out, struct str value)
{
    static const char open[] = "=?utf-8?q?";
    if (is_plain(value)) {
        buf_str(out, value);
        return;
    }

    size_t length = 0;
    buf_c(out, open);
    while (value.n > 0) {
        size_t size = 1, bytes = 1;
        if (!is_word_byte(value.p[0]) && value.p[0] != ' ') {
            utf8_decode(value, &size);
            bytes = 3 * size;
        }
        if (length + bytes > WORD_BYTES_MAX) { /* A character must not be split between words. */
            buf_c(out, "?= ");
            buf_c(out, open);
            length = 0;
        }

        for (size_t i = 0; i < size; i++) {
            char x = value.p[i];
            if (x == ' ')
                buf_byte(out, '_');
            else if (is_word_byte(x))
                buf_byte(out, x);
            else
                buf_printf(out, "=%02X", (unsigned char)x);
        }
        length += bytes;
        value = str_from(value, size);
    }
    buf_c(out, "?=");
}

void email_write_header(struct buf *out, struct str name, struct str value)
{
    struct buf b = { 0 };
    buf_printf(&b, "%.*s: ", STR_ARG(name));
    email_write_word(&b, value);

    /* `start` is the offset of the current line, and `blank` that of the last space that precedes a
     * word. */
    size_t start = 0, blank = 0;
    for (size_t i = name.n + 3; i < b.n; i++) {
        if (b.p[i - 1] == ' ' && b.p[i] != ' ' && b.p[i] != '\t')
            blank = i - 1;
        if (i - start >= HEADER_LINE_MAX && blank > start) {
            buf_append(out, b.p + start, blank - start);
            buf_c(out, "\r\n");
            start = blank;
        }
    }

    buf_append(out, b.p + start, b.n - start);
    buf_c(out, "\r\n");
    buf_deinit(&b);
}

/* ---- quoted-printable ---- */

/* Encodes one line, which has no line break, as RFC 2045, section 6.7 specifies. */
static void write_quoted_line(struct buf *out, struct str line)
{
    size_t room = LINE_BYTES_MAX - 1;

    for (size_t i = 0; i < line.n; i++) {
        unsigned char byte = (unsigned char)line.p[i];
        bool inner_blank = (byte == ' ' || byte == '\t') && i + 1 < line.n;
        bool literal = inner_blank || (byte > ' ' && byte <= '~' && byte != '=');
        size_t width = literal ? 1 : 3;

        if (width > room) {
            buf_c(out, "=\r\n");
            room = LINE_BYTES_MAX - 1;
        }
        if (literal)
            buf_byte(out, (char)byte);
        else
            buf_printf(out, "=%02X", byte);
        room -= width;
    }
}

void email_write_quoted(struct buf *out, struct str text)
{
    for (;;) {
        size_t length = 0;
        while (length < text.n && text.p[length] != '\r' && text.p[length] != '\n')
            length++;
        write_quoted_line(out, str_sub(text, 0, length));
        if (length == text.n)
            return;

        /* CR, LF and CRLF each end a line. */
        buf_c(out, "\r\n");
        text = str_from(text, length);
        text = str_from(text, str_starts(text, STR("\r\n")) ? 2 : 1);
    }
}

/* ---- multipart ---- */

void email_write_multipart(struct buf *out, struct str boundary, const struct email_part *parts,
                           size_t n)
{
    for (size_t i = 0; i < n; i++) {
        buf_printf(out, "%s--%.*s\r\n", i > 0 ? "\r\n" : "", STR_ARG(boundary));
        buf_printf(out, "Content-Transfer-Encoding: quoted-printable\r\nContent-Type: %s\r\n\r\n",
                   parts[i].type);
        email_write_quoted(out, parts[i].text);
    }
    buf_printf(out, "\r\n--%.*s--\r\n", STR_ARG(boundary));
}
