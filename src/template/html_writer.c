/* Writes the literal text and the values of a template as HTML. html_int.h explains the approach.
 *
 * A value is encoded in two steps, in the reverse of the order in which a browser decodes it: first
 * for the content state (URL, JavaScript or CSS), then for the markup state around that.
 *
 * Tokenizing a text is a pure function of the text and the context before it, and a template meets
 * the same pairs in every rendering. The cache stores the results, so in the steady state a literal
 * costs one lookup and one copy. */
#include "template/html_int.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/url/url.h"
#include "template/vm_int.h"

#define CACHE_BYTES_MAX    (8 * 1024 * 1024) /* The cache is emptied when it exceeds this. */
#define CACHE_CONTEXTS_MAX 8                 /* Per text. In other contexts it is scanned again. */

/* The result of html_scan() for one text in one context. */
struct scan_result {
    struct html_context before, after;
    struct str output;
    struct scan_result *next; /* For the same text. */
};

/* The result of html_check_branches() for one definition in one outline of a context. */
struct check_result {
    struct html_context start;
    struct html_conflict conflict;
    struct check_result *next; /* For the same definition. There are few different outlines. */
};

struct html_cache {
    struct map64 checks;  /* By the address of the definition. */
    struct map64 results; /* By the address of the text. */
    struct arena arena;
};

struct html_cache *html_cache_new(void)
{
    struct html_cache *cache = MEM_NEW(struct html_cache);
    arena_init(&cache->arena, ARENA_NO_LIMIT);
    return cache;
}

void html_cache_free(struct html_cache *cache)
{
    if (!cache)
        return;
    map64_deinit(&cache->checks);
    map64_deinit(&cache->results);
    arena_deinit(&cache->arena);
    mem_free(cache);
}

static void cache_make_room(struct html_cache *cache)
{
    if (cache->arena.used_bytes > CACHE_BYTES_MAX) {
        map64_reset(&cache->checks);
        map64_reset(&cache->results);
        arena_reset(&cache->arena);
    }
}

static void cache_scan_result(struct html_cache *cache, struct str text, struct scan_result result)
{
    cache_make_room(cache);

    struct scan_result *entry = ARENA_NEW(&cache->arena, struct scan_result);
    *entry = result;
    entry->output = str_eq(result.output, text) ? text : arena_str(&cache->arena, result.output);
    entry->next = map64_put(&cache->results, (uintptr_t)text.p, entry);
}

void html_writer_init(struct html_writer *writer, struct html_cache *cache, struct tval_call *call,
                      struct buf *out)
{
    *writer = (struct html_writer){
        .context = HTML_CONTEXT_START, .cache = cache, .call = call, .out = out, .out_start = out->n
    };
}

/* Removes the output of a malformed document. Always returns false. */
static bool discard_output(struct html_writer *writer)
{
    buf_truncate(writer->out, writer->out_start);
    return false;
}

/* Counts work against the step limit. The output limit is not enough, because a comment or a
 * rejected value produces almost no output. */
static void count_steps(struct html_writer *writer, size_t bytes)
{
    tval_call_state(writer->call)->steps += bytes / HTML_BYTES_PER_STEP;
}

/* ---- Templates ---- */

bool html_writer_enter(struct html_writer *writer, const struct definition *definition,
                       const struct span **culprit, struct err *err)
{
    struct html_context start;
    if (!html_context_outline(&writer->context, &start))
        return true;

    struct check_result *known = map64_get(&writer->cache->checks, (uintptr_t)definition);
    while (known && memcmp(&known->start, &start, sizeof start) != 0)
        known = known->next;

    if (!known) {
        struct html_conflict conflict;
        if (!html_check_branches(writer->call, definition, &start, &conflict, err))
            return false;
        cache_make_room(writer->cache);
        known = ARENA_NEW(&writer->cache->arena, struct check_result);
        *known = (struct check_result){ .start = start, .conflict = conflict };
        known->next = map64_put(&writer->cache->checks, (uintptr_t)definition, known);
    }
    if (!known->conflict.span)
        return true;

    *culprit = known->conflict.span;
    err_set(err, ERR_INVALID, "branches end in different contexts: %s and %s",
            known->conflict.first, known->conflict.second);
    return discard_output(writer);
}

/* ---- Literal text ---- */

bool html_write_text(struct html_writer *writer, struct str text, struct err *err)
{
    count_steps(writer, text.n);

    size_t contexts = 0;
    const struct scan_result *known = map64_get(&writer->cache->results, (uintptr_t)text.p);
    for (; known; known = known->next) {
        contexts++;
        if (memcmp(&known->before, &writer->context, sizeof writer->context) == 0) {
            writer->context = known->after;
            buf_append(writer->out, known->output.p, known->output.n);
            return true;
        }
    }

    struct scan_result result = { .before = writer->context };
    size_t start = writer->out->n;
    if (!html_scan(&writer->context, text, writer->out, err))
        return discard_output(writer);

    result.after = writer->context;
    result.output = str_from(buf_view(writer->out), start);
    if (contexts < CACHE_CONTEXTS_MAX && !writer->out->overflow)
        cache_scan_result(writer->cache, text, result);
    return true;
}

/* ---- Values ---- */

#define ENCODE_TEXT (ENCODE_DELIMITERS | ENCODE_AMPERSAND | ENCODE_PLUS)

static bool in_attribute_value(const struct html_context *context)
{
    return context->markup == MARKUP_DOUBLE_QUOTED || context->markup == MARKUP_SINGLE_QUOTED ||
           context->markup == MARKUP_UNQUOTED;
}

/* Appends a part of a URL. A CSS string is treated as one too, but it has escapes of its own. */
static void encode_url_part(const struct html_context *context, struct str text, bool trusted,
                            struct buf *out)
{
    if (context->url_part == URL_START && !trusted && !html_url_is_allowed(text))
        text = STR("#" HTML_REJECTED);

    bool css_string = context->content == CONTENT_CSS_DOUBLE_QUOTED ||
                      context->content == CONTENT_CSS_SINGLE_QUOTED;
    if (context->content == CONTENT_META_URL)
        buf_str(out, text);
    else if (context->url_part == URL_QUERY && !trusted)
        html_encode_url_component(out, text);
    else if (context->url_part != URL_QUERY && css_string)
        html_encode_css_string(out, text);
    else
        html_encode_url(out, text);
}

/* Appends a value to out, encoded for the content state. text is its printed form. */
static bool encode_content(struct html_writer *writer, const struct tval *value, struct str text,
                           struct buf *out, struct err *err)
{
    struct html_context *context = &writer->context;
    bool trusted_url = value->class == &tval_url_class;

    switch (context->content) {
    case CONTENT_URL:
    case CONTENT_META_URL:
    case CONTENT_CSS_URL:
    case CONTENT_CSS_URL_DOUBLE_QUOTED:
    case CONTENT_CSS_URL_SINGLE_QUOTED:
    case CONTENT_CSS_DOUBLE_QUOTED:
    case CONTENT_CSS_SINGLE_QUOTED:
        encode_url_part(context, text, trusted_url, out);
        return true;
    case CONTENT_SRCSET:
        if (trusted_url)
            html_encode_srcset_url(out, text);
        else
            html_encode_srcset(out, text);
        return true;
    case CONTENT_CSS:
        html_encode_css_value(out, text);
        return true;
    case CONTENT_JS:
        context->js_after_operand = true;
        return html_encode_js_value(out, value, err);
    case CONTENT_JS_DOUBLE_QUOTED:
    case CONTENT_JS_SINGLE_QUOTED:
    case CONTENT_JS_TEMPLATE:
    case CONTENT_JS_REGEX:
        html_encode_js_literal(out, text, context->content);
        return true;
    default:
        ASSERT(context->content == CONTENT_JS_REGEX_CLASS);
        err_set(err, ERR_INVALID,
                "a value cannot be escaped inside [] in a JavaScript regular expression");
        return discard_output(writer);
    }
}

/* Writes text that is safe in the content state, encoded for the markup state. `groups` are the
 * characters to encode in text and in quoted attribute values. */
static void write_markup(struct html_writer *writer, struct str text, unsigned groups)
{
    if (writer->context.markup == MARKUP_EMBEDDED)
        buf_str(writer->out, text);
    else if (writer->context.markup != MARKUP_UNQUOTED)
        html_encode_references(writer->out, text, groups);
    else if (text.n > 0)
        html_encode_references(writer->out, text, groups | ENCODE_UNQUOTED);
    else
        buf_c(writer->out,
              HTML_REJECTED); /* Otherwise the next attribute would become the value. */
}

/* Writes a value whose printed form is text. scratch is an empty buffer for the first of the two
 * encoding steps. The caller checks it for overflow. */
static bool write_encoded(struct html_writer *writer, const struct tval *value, struct str text,
                          unsigned groups, struct buf *scratch, struct err *err)
{
    struct html_context *context = &writer->context;

    /* A name decides the context of what follows, so the tokenizer has to see it. */
    if (html_in_name(context)) {
        html_encode_name(scratch, text);
        return html_scan(context, buf_view(scratch), writer->out, err);
    }

    if (context->content != CONTENT_PLAIN && context->content != CONTENT_META) {
        if (!encode_content(writer, value, text, scratch, err))
            return false;
        write_markup(writer, buf_view(scratch), groups);
    } else if (value->class != &tval_html_class) {
        write_markup(writer, text, groups);
    } else if (context->markup == MARKUP_TEXT) {
        buf_str(writer->out, text);
    } else {
        /* Trusted HTML keeps its character references where it cannot keep its tags. */
        if (in_attribute_value(context))
            html_strip_tags(scratch, text);
        write_markup(writer, in_attribute_value(context) ? buf_view(scratch) : text,
                     groups & ~(unsigned)ENCODE_AMPERSAND);
    }
    return true;
}

/* Applies the html or urlquery function to a string ahead of the encoding for the context. The
 * result of urlquery is a trusted URL, so that it is not percent-encoded again. */
static bool apply_request(struct html_writer *writer, struct str text, enum html_request request,
                          struct tval *result, struct err *err)
{
    struct buf escaped;
    tval_call_buf(writer->call, &escaped);
    if (request == HTML_REQUEST_HTML)
        html_escape(&escaped, text);
    else
        http_query_escape(&escaped, text);
    if (!tval_call_result(writer->call, &escaped, result, err))
        return false;
    result->class = request == HTML_REQUEST_URLQUERY ? &tval_url_class : NULL;
    return true;
}

bool html_write_value(struct html_writer *writer, const struct tval *value,
                      enum html_request request, struct err *err)
{
    struct html_context *context = &writer->context;
    if (LIKELY(context->markup == MARKUP_TEXT && value->kind == TVAL_STR && !value->class &&
               request == HTML_REQUEST_NONE)) {
        html_encode_references(writer->out, value->v.s, ENCODE_TEXT);
        return true;
    }

    /* Comments are removed from the output, together with the values in them. */
    if (context->markup == MARKUP_COMMENT || context->content >= CONTENT_COMMENTS)
        return true;
    if (context->markup == MARKUP_BEFORE_VALUE)
        context->markup = MARKUP_UNQUOTED;
    /* Data must not be able to turn off the escaping of a script by choosing its type. */
    if (context->content == CONTENT_SCRIPT_TYPE)
        context->content = CONTENT_PLAIN;

    /* In text and attribute values, the template's own html function takes the place of the
     * encoding for the markup, so that nothing is escaped twice. Any other request is applied
     * first. */
    unsigned groups = ENCODE_TEXT;
    struct tval escaped;
    if (request == HTML_REQUEST_HTML && context->markup != MARKUP_EMBEDDED &&
        !html_in_name(context)) {
        groups = ENCODE_DELIMITERS | ENCODE_AMPERSAND;
    } else if (request != HTML_REQUEST_NONE) {
        if (!apply_request(writer, value->v.s, request, &escaped, err))
            return false;
        value = &escaped;
    }

    struct buf printed, scratch;
    tval_call_buf(writer->call, &printed);
    tval_call_buf(writer->call, &scratch);
    bool is_text = value->kind == TVAL_STR && !(value->class && value->class->string);
    /* Nil prints as nothing, and a JavaScript expression is encoded from the value itself. */
    if (!is_text && !tval_is_nil(value) && context->content != CONTENT_JS)
        tval_print_plain(value, &printed);
    struct str text = is_text ? value->v.s : buf_view(&printed);
    count_steps(writer, text.n);

    bool ok = write_encoded(writer, value, text, groups, &scratch, err);
    if (ok && (printed.overflow || scratch.overflow))
        ok = err_set(err, ERR_LIMIT, "the result is too large");
    tval_call_buf_end(writer->call, &printed);
    tval_call_buf_end(writer->call, &scratch);
    return ok;
}

bool html_writer_finish(struct html_writer *writer, struct err *err)
{
    const struct html_context *context = &writer->context;
    if (context->markup == MARKUP_TEXT)
        return true;

    const char *unclosed = "tag";
    if (context->markup == MARKUP_COMMENT)
        unclosed = "comment";
    else if (context->markup == MARKUP_RCDATA)
        unclosed = "title or textarea element";
    else if (context->markup == MARKUP_EMBEDDED)
        unclosed = "script or style element";
    else if (in_attribute_value(context))
        unclosed = "attribute value";
    err_set(err, ERR_INVALID, "HTML output ends in a non-text context: unclosed %s", unclosed);
    return discard_output(writer);
}
