/* The output and the value are both reduced to tokens with a space on either side. A token is a run
 * of ASCII letters and digits, or any other byte. A plain search then matches whole words only. */
#include "notify/printed_text.h"

#include "base/num.h"
#include "base/utf8.h"

#define MISSED_BYTES_MAX (64 * 1024 * 1024)

/* Reads the escape sequence at the start of the text, which has one of the forms of JSON, a URL or
 * HTML. Returns its length, or 0 if there is none. */
static size_t read_escape(struct str text, rune *code)
{
    static const struct {
        struct str text;
        char code;
    } named[] = { { STR_INIT("\\n"), '\n' },   { STR_INIT("\\r"), '\r' },
                  { STR_INIT("\\t"), '\t' },   { STR_INIT("&amp;"), '&' },
                  { STR_INIT("&lt;"), '<' },   { STR_INIT("&gt;"), '>' },
                  { STR_INIT("&quot;"), '"' }, { STR_INIT("&#34;"), '"' },
                  { STR_INIT("&#39;"), '\'' }, { STR_INIT("&#43;"), '+' } };
    if (text.p[0] != '\\' && text.p[0] != '&' && text.p[0] != '%')
        return 0;
    for (size_t i = 0; i < ARRAY_LEN(named); i++) {
        if (str_starts(text, named[i].text)) {
            *code = (rune)named[i].code;
            return named[i].text.n;
        }
    }

    const bool is_unicode = str_starts(text, STR("\\u"));
    const size_t start = is_unicode ? 2 : 1, digits = is_unicode ? 4 : 2;
    uint64_t number;
    if ((!is_unicode && text.p[0] != '%') || text.n < start + digits ||
        !num_parse_u64(str_sub(text, start, digits), 16, &number))
        return 0;
    *code = (rune)number;
    return start + digits;
}

/* `tokens` is not empty. A backslash also escapes Markdown, and a plus sign is a space in a URL. */
static void add_byte(struct buf *tokens, char c)
{
    const bool is_word = ascii_is_alnum(c);
    if (!is_word && tokens->p[tokens->n - 1] != ' ')
        buf_byte(tokens, ' ');
    if ((unsigned char)c <= ' ' || c == '\\' || c == '+')
        return;
    buf_byte(tokens, ascii_lower(c));
    if (!is_word)
        buf_byte(tokens, ' ');
}

/* Adds the letters and digits at the start of the text, and returns their number. */
static size_t add_word(struct buf *tokens, struct str text)
{
    size_t size = 0;
    while (size < text.n && ascii_is_alnum(text.p[size]))
        size++;
    buf_append(tokens, text.p, size);
    for (size_t i = tokens->n - size; i < tokens->n; i++)
        tokens->p[i] = ascii_lower(tokens->p[i]);
    return size;
}

static void add_tokens(struct buf *tokens, struct str text)
{
    buf_byte(tokens, ' ');
    struct buf character = { 0 };
    for (size_t size; text.n > 0; text = str_from(text, size)) {
        size = add_word(tokens, text);
        if (size > 0)
            continue;
        rune code = 0;
        size = read_escape(text, &code);
        if (size == 0) {
            add_byte(tokens, text.p[0]);
            size = 1;
        } else if (text.p[0] == '%') {
            add_byte(tokens, (char)code);
        } else {
            buf_reset(&character);
            utf8_append(&character, code);
            for (size_t i = 0; i < character.n; i++)
                add_byte(tokens, character.p[i]);
        }
    }
    buf_deinit(&character);
    add_byte(tokens, ' ');
}

void printed_text_add(struct printed_text *text, struct str output)
{
    add_tokens(&text->tokens, output);
}

void printed_text_deinit(struct printed_text *text)
{
    buf_deinit(&text->tokens);
}

bool printed_text_has(struct printed_text *text, struct str value)
{
    if (text->missed_bytes > MISSED_BYTES_MAX)
        return false;

    struct buf needle = { 0 };
    add_tokens(&needle, value);
    const struct str all = buf_view(&text->tokens);
    size_t at = str_find(str_from(all, text->last_match), buf_view(&needle));
    if (at != STR_NPOS) {
        at += text->last_match;
    } else {
        text->missed_bytes += all.n;
        at = str_find(str_sub(all, 0, text->last_match + needle.n), buf_view(&needle));
    }
    buf_deinit(&needle);

    if (at != STR_NPOS)
        text->last_match = at;
    return at != STR_NPOS;
}
