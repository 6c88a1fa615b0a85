/* HTML output with contextual escaping.
 *
 * A template writes literal text, which its author controls, and values, which anyone who can send
 * an alert controls. The writer passes the literal text through a tokenizer as it is written. The
 * state of that tokenizer, the context, tells how a browser will read the next byte: as text, as a
 * part of a URL, inside a JavaScript string, and so on. The writer encodes each value so that it is
 * plain data in the current context and cannot leave it.
 *
 * The encodings are those of Go's html/template, so the output is the same. Go derives the context
 * from the template before it runs, and rejects a template whose branches disagree about it. Here
 * the context follows the branches that were taken, so it is never ambiguous. A separate check,
 * html_branches.c, rejects the templates whose branches clearly disagree about the markup.
 *
 * html_context.c is the tokenizer, html_encode.c has the encodings, and html_writer.c combines
 * them. The tests are the html*.scn files in tests/unit/template. */
#ifndef TOCSIN_TEMPLATE_HTML_INT_H
#define TOCSIN_TEMPLATE_HTML_INT_H

#include "template/program_int.h"

/* ---- The tokenizer ---- */

/* The tokenizer has two layers. The markup layer follows tags and attributes. The content layer
 * follows the language inside an attribute value, a script element or a style element. */
enum html_state {
    MARKUP_TEXT = 1,
    MARKUP_RCDATA,   /* The content of title or textarea, which has no tags. */
    MARKUP_EMBEDDED, /* The content of script or style, which has no character references either. */
    MARKUP_COMMENT,
    MARKUP_TAG_NAME,
    MARKUP_BEFORE_NAME,
    MARKUP_NAME,
    MARKUP_AFTER_NAME,
    MARKUP_BEFORE_VALUE,
    MARKUP_DOUBLE_QUOTED,
    MARKUP_SINGLE_QUOTED,
    MARKUP_UNQUOTED,

    CONTENT_PLAIN,
    CONTENT_SCRIPT_TYPE, /* The type attribute of a script element. */
    CONTENT_URL,
    CONTENT_SRCSET,
    CONTENT_META,     /* The content attribute of a meta element. */
    CONTENT_META_URL, /* The same after "url=". */
    CONTENT_JS,
    CONTENT_JS_DOUBLE_QUOTED,
    CONTENT_JS_SINGLE_QUOTED,
    CONTENT_JS_TEMPLATE,
    CONTENT_JS_REGEX,
    CONTENT_JS_REGEX_CLASS,
    CONTENT_CSS,
    CONTENT_CSS_DOUBLE_QUOTED,
    CONTENT_CSS_SINGLE_QUOTED,
    CONTENT_CSS_URL,
    CONTENT_CSS_URL_DOUBLE_QUOTED,
    CONTENT_CSS_URL_SINGLE_QUOTED,

    CONTENT_COMMENTS, /* This state and the following ones are inside a comment. */
    CONTENT_JS_LINE_COMMENT = CONTENT_COMMENTS,
    CONTENT_JS_BLOCK_COMMENT,
    CONTENT_JS_MULTILINE_COMMENT, /* A block comment that contains a line break. */
    CONTENT_CSS_LINE_COMMENT,
    CONTENT_CSS_BLOCK_COMMENT,
    HTML_STATES_COUNT,
};

/* How far the literal text of a URL has come. Values do not advance this, so every value before
 * the first literal character has its scheme checked. */
enum url_part { URL_START, URL_PATH, URL_QUERY };

/* The state of the tokenizer. It has no padding and unused bytes are zero, so two contexts can be
 * compared with memcmp(). */
struct html_context {
    uint32_t js_braces; /* A stack of bits for open braces in template literals: 1 is ${, 0 is {. */
    uint8_t markup, content; /* enum html_state */
    uint8_t element;         /* The current element, if it is one that changes the tokenizer. */
    uint8_t url_part;        /* enum url_part */
    bool js_after_operand;   /* A slash here is a division and not a regular expression. */
    uint8_t name_length;
    char name[54]; /* The start of the tag name, attribute name or script type, in lower case. */
};
_Static_assert(sizeof(struct html_context) == 64, "html_context has padding");

#define HTML_CONTEXT_START                                                                         \
    ((struct html_context){ .markup = MARKUP_TEXT, .content = CONTENT_PLAIN })

/* Returns true if a value in this context would be a part of a tag name or an attribute name. */
static inline bool html_in_name(const struct html_context *context)
{
    return context->markup == MARKUP_TAG_NAME || context->markup == MARKUP_BEFORE_NAME ||
           context->markup == MARKUP_NAME || context->markup == MARKUP_AFTER_NAME;
}

/* Sets *outline to the markup state and the element of a context, which decide how the markup
 * continues. Returns false in a tag name and in a script element, where they are not sufficient. */
bool html_context_outline(const struct html_context *context, struct html_context *outline);

/* Advances *context over literal text and appends the text to out. Comments are removed, and a <
 * that does not start a tag is escaped. A token that is cut off by the end of text is not continued
 * by the next call, except for names.
 *
 * Fails with ERR_INVALID for markup that browsers disagree about, and for text that ends in the
 * middle of an escape sequence. */
MUST_CHECK bool html_scan(struct html_context *context, struct str text, struct buf *out,
                          struct err *err);

/* Appends the text of an HTML fragment without its tags, comments, scripts and style sheets. Stops
 * at markup that html_scan() rejects. */
void html_strip_tags(struct buf *out, struct str html);

/* Returns the first content state of the value of an attribute, whose name is in lower case. */
enum html_state html_attribute_content(struct str name);

/* ---- Encodings. Each function appends to out. ---- */

/* What replaces a value that cannot be made safe. Users of Go templates know this word. */
#define HTML_REJECTED "ZgotmplZ"

/* The groups of characters that html_encode_references() replaces. */
enum {
    ENCODE_DELIMITERS = 1, /* < > " ' and NUL */
    ENCODE_AMPERSAND = 2,
    ENCODE_PLUS = 4,     /* It starts an escape sequence in UTF-7. */
    ENCODE_UNQUOTED = 8, /* Whatever could end an attribute value without quotes. */
};
void html_encode_references(struct buf *out, struct str text, unsigned groups);

/* Returns true if a URL is relative or its scheme is http, https or mailto. */
bool html_url_is_allowed(struct str url);
/* Percent-encodes the bytes that are not valid in a URL, and quotes and parentheses. */
void html_encode_url(struct buf *out, struct str text);
/* Percent-encodes everything but the unreserved characters of RFC 3986. */
void html_encode_url_component(struct buf *out, struct str text);
/* Encodes a list of image URLs with descriptors, and replaces the unsafe entries. */
void html_encode_srcset(struct buf *out, struct str text);
/* Encodes one trusted URL as an entry of such a list. */
void html_encode_srcset_url(struct buf *out, struct str text);

/* Encodes text for the JavaScript string, template literal or regular expression in `state`. */
void html_encode_js_literal(struct buf *out, struct str text, enum html_state state);
/* Writes a value as a JavaScript expression. Fails with ERR_LIMIT if it is nested too deeply. */
MUST_CHECK bool html_encode_js_value(struct buf *out, const struct tval *value, struct err *err);

void html_encode_css_string(struct buf *out, struct str text);
/* Writes text if it is only keywords, numbers and colors, and HTML_REJECTED otherwise. */
void html_encode_css_value(struct buf *out, struct str text);

/* Writes text in lower case if it is the name of a harmless attribute, and HTML_REJECTED
 * otherwise. */
void html_encode_name(struct buf *out, struct str text);

/* ---- The check of branches ---- */

#define HTML_BYTES_PER_STEP 16 /* The cost of tokenizing or encoding text. */

/* Two paths through a template that join in different parts of the markup. */
struct html_conflict {
    const struct span *span;    /* The action where the first one jumps. NULL for no conflict. */
    const char *first, *second; /* Static descriptions of the two parts. */
};

/* Sets *conflict to the first conflict in a template that starts in the context `start`, which is
 * a result of html_context_outline(). The work is linear in the size of the template and counts as
 * steps of the rendering. Fails only as vm_check_steps() does. */
MUST_CHECK bool html_check_branches(struct tval_call *call, const struct definition *definition,
                                    const struct html_context *start,
                                    struct html_conflict *conflict, struct err *err);

/* ---- The writer ---- */

/* Remembers the results of html_scan() and html_check_branches(), so that literal text is not
 * tokenized in every rendering. Texts and definitions are identified by their address: free the
 * cache before any that it has seen. A cache belongs to one thread. html_cache_free() accepts
 * NULL. */
struct html_cache *html_cache_new(void);
void html_cache_free(struct html_cache *cache);

struct html_writer {
    struct html_context context;
    struct html_cache *cache;
    struct tval_call *call; /* Provides scratch buffers and counts steps. */
    struct buf *out;
    size_t out_start; /* The length of out before the first write. */
};

/* The escaping function that the template itself applies to a value as its last step. */
enum html_request { HTML_REQUEST_NONE, HTML_REQUEST_HTML, HTML_REQUEST_URLQUERY };

/* Starts a document that is appended to out. The writer borrows its arguments and owns nothing.
 *
 * If one of the functions below fails with ERR_INVALID, the document is malformed, and out is cut
 * back to its original length. The caller checks out->overflow. */
void html_writer_init(struct html_writer *writer, struct html_cache *cache, struct tval_call *call,
                      struct buf *out);

/* Checks the branches of a template that starts in the current context. For a conflict, fails with
 * ERR_INVALID and sets *culprit to its source text. Also fails as vm_check_steps() does. */
MUST_CHECK bool html_writer_enter(struct html_writer *writer, const struct definition *definition,
                                  const struct span **culprit, struct err *err);

/* Writes literal text of a template. */
MUST_CHECK bool html_write_text(struct html_writer *writer, struct str text, struct err *err);

/* Writes a value, encoded for the current context. With a request, value must be a string that has
 * not been escaped yet. Fails with ERR_LIMIT if the value does not fit in a scratch buffer. */
MUST_CHECK bool html_write_value(struct html_writer *writer, const struct tval *value,
                                 enum html_request request, struct err *err);

/* Fails if the document ends inside a tag, a comment, or an element that has no markup. */
MUST_CHECK bool html_writer_finish(struct html_writer *writer, struct err *err);

#endif
