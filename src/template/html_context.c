/* A tokenizer for HTML and for the languages inside it, reduced to what escaping needs to know.
 *
 * Each state has a list of rules. The first rule whose pattern matches the input consumes what it
 * matched, runs an action and selects the next state. The markup states follow the WHATWG HTML
 * standard, section 13.2.5. The content states follow the lexical grammar of ECMA-262, section 12,
 * and CSS Syntax Level 3, section 4.
 *
 * The tokenizer also edits the text. It removes comments, and it escapes a < wherever a browser
 * could take it for the start of something that the rules do not follow. What a browser receives is
 * therefore in a subset of HTML that needs none of the standard's states for comments, bogus
 * comments and escaped script data. */
#include "template/html_int.h"

#include "base/utf8.h"

/* ---- Rules ---- */

/* A pattern is a string. An ordinary character matches itself in either case. The following codes
 * match classes of input. */
#define ANY        "\x01" /* One byte. */
#define SPACE      "\x02" /* One byte of HTML white space. */
#define SPACES     "\x03" /* Any amount of it, including none. */
#define LETTER     "\x04" /* One ASCII letter. */
#define NAME_END   "\x05" /* White space, / or >. */
#define JS_SPACE   "\x06" /* One white space character of JavaScript. */
#define JS_NEWLINE "\x07" /* One line terminator of JavaScript. */
#define JS_WORD    "\x08" /* An identifier, a keyword or a number. */
#define CSS_WORD   "\x0e" /* An identifier or a number. */
#define SCRIPT_TAG "\x0f" /* The < of <script, </script or <!--. */
#define ONE_OF     "\x10" /* One of the bytes in the rest of the pattern. */
#define NONE_OF    "\x11" /* One or more bytes that are not in the rest of the pattern. */
#define AHEAD      "\x12" /* The rest of the pattern must match but is not consumed. */

#define WHITE_SPACE "\t\n\f\r "

enum action {
    /* These only decide what is written. All later ones write the matched text. */
    COPY,
    DROP,
    WRITE_SPACE,
    WRITE_NEWLINE,
    WRITE_LT_REFERENCE,
    WRITE_LT_ESCAPE,

    ADD_TO_NAME,
    FORGET_NAME,
    END_TAG_NAME,
    END_TAG,
    BEGIN_VALUE,
    VALUE_TEXT,
    END_VALUE,

    BEGIN_URL,
    URL_TEXT,
    BEGIN_QUERY,

    JS_OPERAND,
    JS_OPERATOR,
    JS_WORD_TOKEN,
    JS_SLASH,
    JS_OPEN_BRACE,
    JS_CLOSE_BRACE,

    REJECT_CHARACTER,
    REJECT_ESCAPE,
};

struct rule {
    const char *pattern;
    enum html_state next; /* STAY leaves the state to the action. */
    enum action action;
};
#define STAY 0

/* The last rule of a state must match any byte. */
#define RULES(...) ((const struct rule[]){ __VA_ARGS__ })

/* clang-format off */

/* The rules that JavaScript strings, template literals and regular expressions share. A backslash
 * before < has no effect, so it can be dropped in favor of the one in \x3C. */
#define JS_LITERAL_RULES                                                                           \
    { "\\" AHEAD SCRIPT_TAG,        STAY,                          DROP },                         \
    { SCRIPT_TAG,                   STAY,                          WRITE_LT_ESCAPE },              \
    { "\\" ANY,                     STAY,                          COPY },                         \
    { "\\",                         STAY,                          REJECT_ESCAPE },                \
    { ANY,                          STAY,                          COPY }

/* The rules that CSS strings and URLs share. Any string may be used as a URL, as in @import. */
#define CSS_LITERAL_RULES                                                                          \
    { "\\" AHEAD "<",               STAY,                          URL_TEXT },                     \
    { "\\3f",                       STAY,                          BEGIN_QUERY },                  \
    { "\\23",                       STAY,                          BEGIN_QUERY },                  \
    { "\\" ANY,                     STAY,                          URL_TEXT },                     \
    { "\\",                         STAY,                          REJECT_ESCAPE },                \
    { ANY,                          STAY,                          URL_TEXT }

static const struct rule *const rules[HTML_STATES_COUNT] = {
    [MARKUP_TEXT] = RULES(
        { "<" AHEAD LETTER,         MARKUP_TAG_NAME,               ADD_TO_NAME },
        { "</" AHEAD LETTER,        MARKUP_TAG_NAME,               ADD_TO_NAME },
        { "<!--",                   MARKUP_COMMENT,                DROP },
        { "<!doctype",              STAY,                          COPY },
        { "<",                      STAY,                          WRITE_LT_REFERENCE },
        { NONE_OF "<",              STAY,                          COPY }),
    [MARKUP_RCDATA] = RULES(
        { "<",                      STAY,                          WRITE_LT_REFERENCE },
        { NONE_OF "<",              STAY,                          COPY }),
    [MARKUP_COMMENT] = RULES(
        { "-->",                    MARKUP_TEXT,                   DROP },
        { ANY,                      STAY,                          DROP }),
    [MARKUP_TAG_NAME] = RULES(
        { AHEAD NAME_END,           MARKUP_BEFORE_NAME,            END_TAG_NAME },
        { ONE_OF "\"'<=",           STAY,                          REJECT_CHARACTER },
        { ANY,                      STAY,                          ADD_TO_NAME }),
    [MARKUP_BEFORE_NAME] = RULES(
        { ">",                      STAY,                          END_TAG },
        { NAME_END,                 STAY,                          COPY },
        { "=",                      STAY,                          REJECT_CHARACTER },
        { AHEAD ANY,                MARKUP_NAME,                   COPY }),
    [MARKUP_NAME] = RULES(
        { AHEAD NAME_END,           MARKUP_AFTER_NAME,             COPY },
        { "=",                      MARKUP_BEFORE_VALUE,           BEGIN_VALUE },
        { ONE_OF "\"'<",            STAY,                          REJECT_CHARACTER },
        { ANY,                      STAY,                          ADD_TO_NAME }),
    [MARKUP_AFTER_NAME] = RULES(
        { SPACE,                    STAY,                          COPY },
        { "=",                      MARKUP_BEFORE_VALUE,           BEGIN_VALUE },
        { AHEAD ANY,                MARKUP_BEFORE_NAME,            FORGET_NAME }),
    [MARKUP_BEFORE_VALUE] = RULES(
        { SPACE,                    STAY,                          COPY },
        { "\"",                     MARKUP_DOUBLE_QUOTED,          COPY },
        { "'",                      MARKUP_SINGLE_QUOTED,          COPY },
        { AHEAD ANY,                MARKUP_UNQUOTED,               COPY }),
    [MARKUP_DOUBLE_QUOTED] = RULES(
        { NONE_OF "\"",             STAY,                          VALUE_TEXT },
        { ANY,                      MARKUP_BEFORE_NAME,            END_VALUE }),
    [MARKUP_SINGLE_QUOTED] = RULES(
        { NONE_OF "'",              STAY,                          VALUE_TEXT },
        { ANY,                      MARKUP_BEFORE_NAME,            END_VALUE }),
    [MARKUP_UNQUOTED] = RULES(
        { NONE_OF WHITE_SPACE ">\"'<=`", STAY,                     VALUE_TEXT },
        { AHEAD NAME_END,           MARKUP_BEFORE_NAME,            END_VALUE },
        { ANY,                      STAY,                          REJECT_CHARACTER }),

    [CONTENT_PLAIN] = RULES(
        { NONE_OF,                  STAY,                          COPY }),
    [CONTENT_SCRIPT_TYPE] = RULES(
        { SPACE,                    STAY,                          COPY },
        { ANY,                      STAY,                          ADD_TO_NAME }),
    [CONTENT_URL] = RULES(
        { ANY,                      STAY,                          URL_TEXT }),
    [CONTENT_SRCSET] = RULES(
        { NONE_OF,                  STAY,                          COPY }),
    [CONTENT_META] = RULES(
        { "url" SPACES "=",         CONTENT_META_URL,              COPY },
        { ANY,                      STAY,                          COPY }),
    [CONTENT_META_URL] = RULES(
        { ";",                      CONTENT_META,                  COPY },
        { ANY,                      STAY,                          COPY }),

    [CONTENT_JS] = RULES(
        { JS_SPACE,                 STAY,                          COPY },
        { JS_WORD,                  STAY,                          JS_WORD_TOKEN },
        { "\"",                     CONTENT_JS_DOUBLE_QUOTED,      JS_OPERAND },
        { "'",                      CONTENT_JS_SINGLE_QUOTED,      JS_OPERAND },
        { "`",                      CONTENT_JS_TEMPLATE,           JS_OPERAND },
        { "/*",                     CONTENT_JS_BLOCK_COMMENT,      DROP },
        { "//",                     CONTENT_JS_LINE_COMMENT,       DROP },
        { "<!--",                   CONTENT_JS_LINE_COMMENT,       DROP },
        { "-->",                    CONTENT_JS_LINE_COMMENT,       DROP },
        { "#!",                     CONTENT_JS_LINE_COMMENT,       DROP },
        { "/",                      STAY,                          JS_SLASH },
        { "{",                      STAY,                          JS_OPEN_BRACE },
        { "}",                      STAY,                          JS_CLOSE_BRACE },
        { "++",                     STAY,                          JS_OPERAND },
        { "--",                     STAY,                          JS_OPERAND },
        { ONE_OF ")]",              STAY,                          JS_OPERAND },
        { ANY,                      STAY,                          JS_OPERATOR }),
    [CONTENT_JS_DOUBLE_QUOTED] = RULES(
        { "\"",                     CONTENT_JS,                    JS_OPERAND },
        JS_LITERAL_RULES),
    [CONTENT_JS_SINGLE_QUOTED] = RULES(
        { "'",                      CONTENT_JS,                    JS_OPERAND },
        JS_LITERAL_RULES),
    [CONTENT_JS_TEMPLATE] = RULES(
        { "`",                      CONTENT_JS,                    JS_OPERAND },
        { "${",                     CONTENT_JS,                    JS_OPEN_BRACE },
        JS_LITERAL_RULES),
    [CONTENT_JS_REGEX] = RULES(
        { "/",                      CONTENT_JS,                    JS_OPERAND },
        { "[",                      CONTENT_JS_REGEX_CLASS,        COPY },
        JS_LITERAL_RULES),
    [CONTENT_JS_REGEX_CLASS] = RULES(
        { "]",                      CONTENT_JS_REGEX,              COPY },
        JS_LITERAL_RULES),
    [CONTENT_JS_LINE_COMMENT] = RULES(
        { JS_NEWLINE,               CONTENT_JS,                    COPY },
        { ANY,                      STAY,                          DROP }),
    /* A comment with a line break counts as one, which matters for semicolon insertion. */
    [CONTENT_JS_BLOCK_COMMENT] = RULES(
        { "*/",                     CONTENT_JS,                    WRITE_SPACE },
        { JS_NEWLINE,               CONTENT_JS_MULTILINE_COMMENT,  DROP },
        { ANY,                      STAY,                          DROP }),
    [CONTENT_JS_MULTILINE_COMMENT] = RULES(
        { "*/",                     CONTENT_JS,                    WRITE_NEWLINE },
        { ANY,                      STAY,                          DROP }),

    [CONTENT_CSS] = RULES(
        { "url" SPACES "(" SPACES "\"", CONTENT_CSS_URL_DOUBLE_QUOTED, BEGIN_URL },
        { "url" SPACES "(" SPACES "'",  CONTENT_CSS_URL_SINGLE_QUOTED, BEGIN_URL },
        { "url" SPACES "(" SPACES,  CONTENT_CSS_URL,               BEGIN_URL },
        { CSS_WORD,                 STAY,                          COPY },
        { "\"",                     CONTENT_CSS_DOUBLE_QUOTED,     BEGIN_URL },
        { "'",                      CONTENT_CSS_SINGLE_QUOTED,     BEGIN_URL },
        { "/*",                     CONTENT_CSS_BLOCK_COMMENT,     DROP },
        /* CSS has no line comments, but html/template removes them, and templates rely on it. */
        { "//",                     CONTENT_CSS_LINE_COMMENT,      DROP },
        { ANY,                      STAY,                          COPY }),
    [CONTENT_CSS_DOUBLE_QUOTED] = RULES(
        { "\"",                     CONTENT_CSS,                   COPY },
        CSS_LITERAL_RULES),
    [CONTENT_CSS_SINGLE_QUOTED] = RULES(
        { "'",                      CONTENT_CSS,                   COPY },
        CSS_LITERAL_RULES),
    [CONTENT_CSS_URL] = RULES(
        { ONE_OF WHITE_SPACE ")",   CONTENT_CSS,                   COPY },
        CSS_LITERAL_RULES),
    [CONTENT_CSS_URL_DOUBLE_QUOTED] = RULES(
        { "\"",                     CONTENT_CSS,                   COPY },
        CSS_LITERAL_RULES),
    [CONTENT_CSS_URL_SINGLE_QUOTED] = RULES(
        { "'",                      CONTENT_CSS,                   COPY },
        CSS_LITERAL_RULES),
    [CONTENT_CSS_LINE_COMMENT] = RULES(
        { ONE_OF "\n\f\r",          CONTENT_CSS,                   COPY },
        { ANY,                      STAY,                          DROP }),
    [CONTENT_CSS_BLOCK_COMMENT] = RULES(
        { "*/",                     CONTENT_CSS,                   WRITE_SPACE },
        { ANY,                      STAY,                          DROP }),
};

/* clang-format on */

/* ---- Patterns ---- */

#define NO_MATCH SIZE_MAX

static bool in_set(const char *set, char c)
{
    return c != '\0' && strchr(set, c) != NULL;
}

static bool starts_nocase(struct str text, struct str prefix)
{
    return str_eq_nocase(str_sub(text, 0, prefix.n), prefix);
}

static bool is_js_space(rune r)
{
    return rune_is_white_space(r) || r == 0xFEFF; /* The byte order mark. */
}

static size_t js_word_length(struct str text)
{
    size_t length = 0, size;
    for (; length < text.n; length += size) {
        rune r = utf8_decode(str_from(text, length), &size);
        char c = text.p[length];
        const bool is_decimal_point = c == '.' && ascii_is_digit(text.p[0]);
        bool belongs = ascii_is_alnum(c) || in_set("_$", c) || is_decimal_point;
        if (r >= 0x80)
            belongs = !is_js_space(r);
        if (!belongs)
            break;
    }
    return length;
}

/* Tests the first element of a pattern, if it is one that matches a single byte. */
static bool matches_byte(const char *pattern, struct str text)
{
    char code = pattern[0], c = text.p[0];
    if (code == ANY[0])
        return true;
    if (code == SPACE[0])
        return in_set(WHITE_SPACE, c);
    if (code == LETTER[0])
        return ascii_is_alpha(c);
    if (code == NAME_END[0])
        return in_set(WHITE_SPACE "/>", c);
    if (code == ONE_OF[0])
        return in_set(pattern + 1, c);
    if (code == SCRIPT_TAG[0])
        return starts_nocase(text, STR("<script")) || starts_nocase(text, STR("</script")) ||
               starts_nocase(text, STR("<!--"));
    return ascii_lower(c) == code;
}

/* Returns how many bytes the first element of a pattern matches at the start of text, which is not
 * empty. Returns 0 if it does not match. */
static size_t match_element(const char *pattern, struct str text)
{
    char code = pattern[0];
    size_t length = 0;

    if (code == JS_WORD[0])
        return js_word_length(text);
    if (code == JS_SPACE[0])
        return is_js_space(utf8_decode(text, &length)) ? length : 0;
    if (code == JS_NEWLINE[0]) {
        rune r = utf8_decode(text, &length);
        return r == '\n' || r == '\r' || r == 0x2028 || r == 0x2029 ? length : 0;
    }

    if (code == NONE_OF[0]) {
        while (length < text.n && !in_set(pattern + 1, text.p[length]))
            length++;
        return length;
    }
    if (code == CSS_WORD[0]) {
        while (length < text.n && (ascii_is_alnum(text.p[length]) || in_set("-_", text.p[length]) ||
                                   (uint8_t)text.p[length] >= 0x80))
            length++;
        return length;
    }
    return matches_byte(pattern, text) ? 1 : 0;
}

/* Returns how many bytes a pattern consumes at the start of text, or NO_MATCH. */
static size_t match_pattern(const char *pattern, struct str text)
{
    size_t at = 0, consumed = NO_MATCH;
    for (const char *element = pattern; *element; element++) {
        if (*element == AHEAD[0]) {
            consumed = at;
        } else if (*element == SPACES[0]) {
            while (at < text.n && in_set(WHITE_SPACE, text.p[at]))
                at++;
        } else {
            size_t length = at < text.n ? match_element(element, str_from(text, at)) : 0;
            if (length == 0)
                return NO_MATCH;
            at += length;
            if (*element == ONE_OF[0] || *element == NONE_OF[0])
                break;
        }
    }
    return consumed == NO_MATCH ? at : consumed;
}

/* ---- Elements and attributes ---- */

enum {
    ELEMENT_OTHER,
    ELEMENT_META,
    ELEMENT_SCRIPT,
    ELEMENT_STYLE,
    ELEMENT_TEXTAREA,
    ELEMENT_TITLE
};

static const struct element {
    const char *start_tag;
    const char *end_tag; /* The pattern that ends its content, if that is not markup. */
    enum html_state markup, content;
} elements[] = {
    [ELEMENT_OTHER] = { "", NULL, MARKUP_TEXT, CONTENT_PLAIN },
    [ELEMENT_META] = { "<meta", NULL, MARKUP_TEXT, CONTENT_PLAIN },
    [ELEMENT_SCRIPT] = { "<script", "</script" AHEAD NAME_END, MARKUP_EMBEDDED, CONTENT_JS },
    [ELEMENT_STYLE] = { "<style", "</style" AHEAD NAME_END, MARKUP_EMBEDDED, CONTENT_CSS },
    [ELEMENT_TEXTAREA] = { "<textarea", "</textarea" AHEAD NAME_END, MARKUP_RCDATA, CONTENT_PLAIN },
    [ELEMENT_TITLE] = { "<title", "</title" AHEAD NAME_END, MARKUP_RCDATA, CONTENT_PLAIN },
};

static struct str current_name(const struct html_context *context)
{
    return str_of(context->name, context->name_length);
}

/* Enters a markup state and clears everything else except the element. */
static void reset_context(struct html_context *context, enum html_state markup,
                          enum html_state content)
{
    *context = (struct html_context){ .markup = (uint8_t)markup,
                                      .content = (uint8_t)content,
                                      .element = context->element };
}

bool html_context_outline(const struct html_context *context, struct html_context *outline)
{
    *outline = *context;
    reset_context(outline, context->markup,
                  context->markup == MARKUP_EMBEDDED ? elements[context->element].content
                                                     : CONTENT_PLAIN);
    return context->markup != MARKUP_TAG_NAME && context->element != ELEMENT_SCRIPT;
}

static uint8_t find_element(struct str start_tag)
{
    for (uint8_t i = 0; i < ARRAY_LEN(elements); i++)
        if (str_eq(start_tag, str_c(elements[i].start_tag)))
            return i;
    return ELEMENT_OTHER;
}

enum html_state html_attribute_content(struct str name)
{
    /* URL attributes of HTML 4 and 5 whose names do not contain src, uri or url. */
    static const char *const urls[] = {
        "action", "archive",    "background", "cite",  "classid",  "codebase",
        "data",   "formaction", "href",       "icon",  "longdesc", "manifest",
        "poster", "profile",    "usemap",     "xmlns", NULL,
    };

    /* Scripts copy data-href to href, and SVG has xlink:href, so such prefixes are ignored. */
    if (str_starts(name, STR("xmlns:")))
        return CONTENT_URL;
    size_t colon = str_find_byte(name, ':');
    if (str_starts(name, STR("data-")))
        name = str_from(name, strlen("data-"));
    else if (colon != STR_NPOS)
        name = str_from(name, colon + 1);

    if (str_starts(name, STR("on")))
        return CONTENT_JS;
    if (str_eq(name, STR("style")))
        return CONTENT_CSS;
    if (str_eq(name, STR("srcset")))
        return CONTENT_SRCSET;
    if (str_eq(name, STR("srcdoc")) || str_eq(name, STR("srclang")))
        return CONTENT_PLAIN;
    bool suggests_url = str_contains(name, STR("src")) || str_contains(name, STR("uri")) ||
                        str_contains(name, STR("url"));
    return suggests_url || str_is_one_of(name, urls) ? CONTENT_URL : CONTENT_PLAIN;
}

/* Returns the first content state for the value of the attribute whose name was just read. */
static enum html_state value_content(const struct html_context *context)
{
    struct str name = current_name(context);
    if (context->element == ELEMENT_SCRIPT && str_eq(name, STR("type")))
        return CONTENT_SCRIPT_TYPE;
    if (context->element == ELEMENT_META && str_eq(name, STR("content")))
        return CONTENT_META;

    /* The part of a long name that was not recorded could mark it as a URL. */
    enum html_state content = html_attribute_content(name);
    return content == CONTENT_PLAIN && name.n == sizeof context->name ? CONTENT_URL : content;
}

/* Returns true if a script element of this type contains JavaScript or JSON. The JavaScript types
 * are those of the WHATWG MIME Sniffing standard, section 4.6. */
static bool is_script_type(struct str type)
{
    static const char *const keywords[] = { "", "module", "importmap", "speculationrules", NULL };
    static const char *const subtypes[] = {
        "ecmascript", "javascript",   "jscript",      "json", "ld+json",
        "livescript", "x-ecmascript", "x-javascript", NULL,
    };

    type = str_sub(type, 0, str_find_byte(type, ';'));
    if (!str_starts(type, STR("text/")) && !str_starts(type, STR("application/")))
        return str_is_one_of(type, keywords);
    struct str subtype = str_from(type, str_find_byte(type, '/') + 1);
    return str_is_one_of(subtype, subtypes) || str_starts(subtype, STR("javascript1."));
}

/* ---- Character references ---- */

/* The named references that stand for ASCII characters or for a no-break space (WHATWG HTML,
 * section 13.5). No other one has a meaning in the syntax of a URL, of CSS or of JavaScript. */
static const struct {
    const char *names;
    rune value;
} named_references[] = {
    { "Tab", '\t' },
    { "NewLine", '\n' },
    { "excl", '!' },
    { "quot QUOT", '"' },
    { "num", '#' },
    { "dollar", '$' },
    { "percnt", '%' },
    { "amp AMP", '&' },
    { "apos", '\'' },
    { "lpar", '(' },
    { "rpar", ')' },
    { "ast midast", '*' },
    { "plus", '+' },
    { "comma", ',' },
    { "period", '.' },
    { "sol", '/' },
    { "colon", ':' },
    { "semi", ';' },
    { "lt LT", '<' },
    { "equals", '=' },
    { "gt GT", '>' },
    { "quest", '?' },
    { "commat", '@' },
    { "lbrack lsqb", '[' },
    { "bsol", '\\' },
    { "rbrack rsqb", ']' },
    { "Hat", '^' },
    { "lowbar UnderBar", '_' },
    { "lbrace lcub", '{' },
    { "grave DiacriticalGrave", '`' },
    { "rbrace rcub", '}' },
    { "vert verbar VerticalLine", '|' },
    { "nbsp NonBreakingSpace", 0xA0 },
};

/* Reads the named reference that follows an ampersand. Returns its length, or 0 for none. */
static size_t read_named_reference(struct str text, rune *value)
{
    static const char *const legacy[] = { "amp", "AMP",  "gt",   "GT",   "lt",
                                          "LT",  "nbsp", "quot", "QUOT", NULL };
    size_t length = 0;
    while (length < text.n && ascii_is_alnum(text.p[length]))
        length++;
    struct str name = str_sub(text, 0, length), after = str_sub(text, length, 1);

    /* A few old names need no semicolon, unless they look like the name of a URL parameter. */
    bool terminated = str_eq(after, STR(";"));
    if (!terminated && (!str_is_one_of(name, legacy) || str_eq(after, STR("="))))
        return 0;

    for (size_t i = 0; i < ARRAY_LEN(named_references); i++) {
        *value = named_references[i].value;
        struct str rest = str_c(named_references[i].names), known;
        while (str_split(&rest, ' ', &known))
            if (str_eq(known, name))
                return terminated ? length + 1 : length;
    }
    return 0;
}

/* The same for a numeric reference. text starts with its #. */
static size_t read_numeric_reference(struct str text, rune *value)
{
    bool hex = starts_nocase(text, STR("#x"));
    size_t first = hex ? 2 : 1, length = first;
    bool (*const is_digit)(char) = hex ? ascii_is_xdigit : ascii_is_digit;

    /* The value stops growing once it is beyond Unicode, so that it cannot overflow. */
    *value = 0;
    for (; length < text.n && is_digit(text.p[length]); length++)
        if (*value <= 0x10FFFF)
            *value = *value * (hex ? 16 : 10) + (rune)ascii_xdigit_value(text.p[length]);

    /* Browsers replace NUL and the C1 controls with characters that have no syntactic role. */
    if (*value == 0 || (*value >= 0x80 && *value < 0xA0))
        *value = RUNE_ERROR;
    if (length == first)
        return 0;
    return str_starts(str_from(text, length), STR(";")) ? length + 1 : length;
}

static void decode_references(struct buf *out, struct str text)
{
    for (size_t i = 0; i < text.n; i++) {
        struct str rest = str_from(text, i + 1);
        rune value;
        size_t length = 0;
        if (text.p[i] == '&')
            length = str_starts(rest, STR("#")) ? read_numeric_reference(rest, &value)
                                                : read_named_reference(rest, &value);

        if (length > 0)
            utf8_append(out, value);
        else
            buf_byte(out, text.p[i]);
        i += length;
    }
}

/* ---- Actions ---- */

struct scanner {
    struct html_context *context;
    struct str rest; /* The input that has not been consumed. */
    struct buf *out; /* NULL discards the output. */
    struct err *err;
};

static bool scan_token(struct scanner *scanner, uint8_t *state);

/* Passes a part of an attribute value to the content layer, as a browser does after decoding it.
 * The value itself is written unchanged. */
static bool scan_attribute_text(struct scanner *scanner, struct str text)
{
    struct buf decoded = { 0 };
    decode_references(&decoded, text);

    struct scanner inner = { scanner->context, buf_view(&decoded), NULL, scanner->err };
    bool ok = true;
    while (ok && inner.rest.n > 0)
        ok = scan_token(&inner, &scanner->context->content);
    buf_deinit(&decoded);
    return ok;
}

/* Returns true for the JavaScript keywords after which an expression or a statement starts. */
static bool expects_operand(struct str word)
{
    static const char *const keywords[] = {
        "await",      "break", "case",   "continue", "delete", "do",     "else", "finally", "in",
        "instanceof", "new",   "return", "throw",    "try",    "typeof", "void", "yield",   NULL,
    };
    return str_is_one_of(word, keywords);
}

static bool reject(struct scanner *scanner, const char *problem)
{
    return err_set(scanner->err, ERR_INVALID, "%s at %s", problem,
                   go_quoted(utf8_prefix(scanner->rest, 20)).text);
}

/* Applies the effect of an action on the context. The rule has already set its next state. */
static bool run_action(struct scanner *scanner, enum action action, struct str token)
{
    struct html_context *context = scanner->context;
    switch (action) {
    case COPY:
    case DROP:
    case WRITE_SPACE:
    case WRITE_NEWLINE:
    case WRITE_LT_REFERENCE:
    case WRITE_LT_ESCAPE:
        break;

    case ADD_TO_NAME:
        for (size_t i = 0; i < token.n && context->name_length < sizeof context->name; i++)
            context->name[context->name_length++] = ascii_lower(token.p[i]);
        break;
    case END_TAG_NAME:
        context->element = find_element(current_name(context));
        reset_context(context, context->markup, CONTENT_PLAIN);
        break;
    case FORGET_NAME:
        reset_context(context, context->markup, CONTENT_PLAIN);
        break;
    case END_TAG:
        reset_context(context, elements[context->element].markup,
                      elements[context->element].content);
        if (context->markup == MARKUP_TEXT)
            context->element = ELEMENT_OTHER;
        break;
    case BEGIN_VALUE:
        reset_context(context, context->markup, value_content(context));
        break;
    case VALUE_TEXT:
        return scan_attribute_text(scanner, token);
    case END_VALUE:
        /* A script of another type is data, usually HTML for a client-side template. */
        if (context->content == CONTENT_SCRIPT_TYPE && !is_script_type(current_name(context)))
            context->element = ELEMENT_OTHER;
        reset_context(context, context->markup, CONTENT_PLAIN);
        break;

    case BEGIN_URL:
        context->url_part = URL_START;
        break;
    case URL_TEXT:
        if (in_set("?#", token.p[token.n - 1]))
            context->url_part = URL_QUERY;
        else if (context->url_part == URL_START && (uint8_t)token.p[token.n - 1] > ' ')
            context->url_part = URL_PATH;
        break;
    case BEGIN_QUERY:
        context->url_part = URL_QUERY;
        break;

    /* Only a parser can tell a division from a regular expression in all cases. The previous token
     * decides it correctly for code that is not contrived. */
    case JS_OPERAND:
    case JS_OPERATOR:
        context->js_after_operand = action == JS_OPERAND;
        break;
    case JS_WORD_TOKEN:
        context->js_after_operand = !expects_operand(token);
        break;
    case JS_SLASH:
        if (!context->js_after_operand)
            context->content = CONTENT_JS_REGEX;
        context->js_after_operand = false;
        break;
    case JS_OPEN_BRACE:
        if (context->js_braces >> 31) /* The stack of 32 bits is full. */
            return reject(scanner, "JavaScript template literal is nested too deeply");
        context->js_braces <<= 1;
        if (token.p[0] == '$')
            context->js_braces |= 1;
        context->js_after_operand = false;
        break;
    case JS_CLOSE_BRACE:
        if (context->js_braces & 1)
            context->content = CONTENT_JS_TEMPLATE;
        context->js_braces >>= 1;
        context->js_after_operand = false;
        break;

    case REJECT_CHARACTER:
        return reject(scanner, "unexpected character in an HTML tag");
    case REJECT_ESCAPE:
        return reject(scanner, "unfinished escape sequence");
    }
    return true;
}

/* Consumes `length` bytes of input and writes `output` for them. */
static void advance(struct scanner *scanner, size_t length, struct str output)
{
    if (scanner->out)
        buf_str(scanner->out, output);
    scanner->rest = str_from(scanner->rest, length);
}

/* Applies one rule of *state, which is the markup state or the content state of the context. */
static bool scan_token(struct scanner *scanner, uint8_t *state)
{
    static const struct str replacements[] = {
        [DROP] = STR_INIT(""),
        [WRITE_SPACE] = STR_INIT(" "),
        [WRITE_NEWLINE] = STR_INIT("\n"),
        [WRITE_LT_REFERENCE] = STR_INIT("&lt;"),
        [WRITE_LT_ESCAPE] = STR_INIT("\\x3C"),
    };

    const struct rule *rule = rules[*state];
    size_t length;
    while ((length = match_pattern(rule->pattern, scanner->rest)) == NO_MATCH)
        rule++;

    struct str token = str_sub(scanner->rest, 0, length);
    if (rule->next != STAY)
        *state = (uint8_t)rule->next;
    if (!run_action(scanner, rule->action, token))
        return false;

    bool replaced = rule->action != COPY && rule->action < ARRAY_LEN(replacements);
    advance(scanner, length, replaced ? replacements[rule->action] : token);
    return true;
}

/* Consumes the start of the end tag of a script, style, textarea or title element, if that comes
 * next. In a JavaScript literal or comment, the rules escape or remove such a tag instead. */
static bool scan_end_tag(struct scanner *scanner)
{
    struct html_context *context = scanner->context;
    if (context->markup != MARKUP_RCDATA && context->markup != MARKUP_EMBEDDED)
        return false;
    if (context->element == ELEMENT_SCRIPT && context->content != CONTENT_JS)
        return false;
    size_t length = match_pattern(elements[context->element].end_tag, scanner->rest);
    if (length == NO_MATCH)
        return false;

    context->element = ELEMENT_OTHER;
    reset_context(context, MARKUP_BEFORE_NAME, CONTENT_PLAIN);
    advance(scanner, length, str_sub(scanner->rest, 0, length));
    return true;
}

static bool scan_next(struct scanner *scanner)
{
    struct html_context *context = scanner->context;
    return scan_end_tag(scanner) ||
           scan_token(scanner,
                      context->markup == MARKUP_EMBEDDED ? &context->content : &context->markup);
}

bool html_scan(struct html_context *context, struct str text, struct buf *out, struct err *err)
{
    struct scanner scanner = { context, text, out, err };
    while (scanner.rest.n > 0)
        if (!scan_next(&scanner))
            return false;
    return true;
}

static bool in_text(const struct html_context *context)
{
    return context->markup == MARKUP_TEXT || context->markup == MARKUP_RCDATA;
}

void html_strip_tags(struct buf *out, struct str html)
{
    struct html_context context = HTML_CONTEXT_START;
    struct err ignored;
    struct scanner scanner = { &context, html, NULL, &ignored };
    while (scanner.rest.n > 0) {
        struct str before = scanner.rest;
        bool was_text = in_text(&context);
        if (!scan_next(&scanner))
            return;
        if (was_text && in_text(&context))
            buf_append(out, before.p, before.n - scanner.rest.n);
    }
}
