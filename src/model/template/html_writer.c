/* Writes the literal text and the values of a template as HTML. html_int.h explains the approach.
 *
 * A value is encoded in two steps, in the reverse of the order in which a browser decodes it: first
 * for the content state (URL, JavaScript or CSS), then for the markup state around that.
 *
 * Tokenizing a text is a pure function of the text and the context before it, and a template meets
 * the same pairs in every rendering. The cache stores the results, so in the steady state a literal
 * costs one lookup and one copy. */
#include "model/template/html_int.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/url/url.h"
#include "model/template/vm_int.h"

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

static void cache_add(struct html_cache *cache, struct str text, struct scan_result result)
{
    cache_make_room(cache);

    struct scan_result *entry = ARENA_NEW(&cache->arena, struct scan_result);
    *entry = result;
    entry->output = str_eq(result.output, text) ? text : arena_str(&cache->arena, result.output);
    entry->next = map64_put(&cache->results, (uintptr_t)text.p, entry);
}

void html_writer_init(struct html_writer *w, struct html_cache *cache, struct tval_call *call,
                      struct buf *out)
{
    *w = (struct html_writer){ HTML_CONTEXT_START, cache, call, out, out->n };
}

/* Removes the output of a malformed document. Always returns false. */
static bool discard(struct html_writer *w)
{
    buf_truncate(w->out, w->out_start);
    return false;
}

/* Counts work against the step limit. The output limit is not enough, because a comment or a
 * rejected value produces almost no output. */
static void count_steps(struct html_writer *w, size_t bytes)
{
    call_state(w->call)->steps += bytes / HTML_BYTES_PER_STEP;
}

/* ---- Templates ---- */

bool html_writer_enter(struct html_writer *w, const struct definition *definition,
                       const struct span **culprit, struct err *err)
{
    struct html_context start;
    if (!html_context_outline(&w->context, &start))
        return true;

    struct check_result *known = map64_get(&w->cache->checks, (uintptr_t)definition);
    while (known && memcmp(&known->start, &start, sizeof start) != 0)
        known = known->next;

    if (!known) {
        struct html_conflict conflict;
        if (!html_check_branches(w->call, definition, &start, &conflict, err))
            return false;
        cache_make_room(w->cache);
        known = ARENA_NEW(&w->cache->arena, struct check_result);
        *known = (struct check_result){ .start = start, .conflict = conflict };
        known->next = map64_put(&w->cache->checks, (uintptr_t)definition, known);
    }
    if (!known->conflict.span)
        return true;

    *culprit = known->conflict.span;
    err_set(err, ERR_INVALID, "branches end in different contexts: %s and %s",
            known->conflict.first, known->conflict.second);
    return discard(w);
}

/* ---- Literal text ---- */

bool html_write_text(struct html_writer *w, struct str text, struct err *err)
{
    count_steps(w, text.n);

    size_t contexts = 0;
    const struct scan_result *known = map64_get(&w->cache->results, (uintptr_t)text.p);
    for (; known; known = known->next, contexts++) {
        if (memcmp(&known->before, &w->context, sizeof w->context) == 0) {
            w->context = known->after;
            buf_append(w->out, known->output.p, known->output.n);
            return true;
        }
    }

    struct scan_result result = { .before = w->context };
    size_t start = w->out->n;
    if (!html_scan(&w->context, text, w->out, err))
        return discard(w);

    result.after = w->context;
    result.output = str_from(buf_view(w->out), start);
    if (contexts < CACHE_CONTEXTS_MAX && !w->out->overflow)
        cache_add(w->cache, text, result);
    return true;
}

/* ---- Values ---- */

#define ENCODE_TEXT (ENCODE_DELIMITERS | ENCODE_AMPERSAND | ENCODE_PLUS)

static bool in_attribute_value(const struct html_context *c)
{
    return c->markup == MARKUP_DOUBLE_QUOTED || c->markup == MARKUP_SINGLE_QUOTED ||
           c->markup == MARKUP_UNQUOTED;
}

/* Appends a part of a URL. A CSS string is treated as one too, but it has escapes of its own. */
static void encode_url_part(const struct html_context *c, struct str text, bool trusted,
                            struct buf *out)
{
    if (c->url_part == URL_START && !trusted && !html_url_is_allowed(text))
        text = STR("#" HTML_REJECTED);

    bool css_string =
        c->content == CONTENT_CSS_DOUBLE_QUOTED || c->content == CONTENT_CSS_SINGLE_QUOTED;
    if (c->content == CONTENT_META_URL)
        buf_str(out, text);
    else if (c->url_part == URL_QUERY && !trusted)
        html_encode_url_component(out, text);
    else if (c->url_part != URL_QUERY && css_string)
        html_encode_css_string(out, text);
    else
        html_encode_url(out, text);
}

/* Appends a value to out, encoded for the content state. text is its printed form. */
static bool encode_content(struct html_writer *w, const struct tval *v, struct str text,
                           struct buf *out, struct err *err)
{
    struct html_context *c = &w->context;
    bool trusted_url = v->class == &tval_url_class;

    switch (c->content) {
    case CONTENT_URL:
    case CONTENT_META_URL:
    case CONTENT_CSS_URL:
    case CONTENT_CSS_URL_DOUBLE_QUOTED:
    case CONTENT_CSS_URL_SINGLE_QUOTED:
    case CONTENT_CSS_DOUBLE_QUOTED:
    case CONTENT_CSS_SINGLE_QUOTED:
        encode_url_part(c, text, trusted_url, out);
        return true;
    case CONTENT_SRCSET:
        (trusted_url ? html_encode_srcset_url : html_encode_srcset)(out, text);
        return true;
    case CONTENT_CSS:
        html_encode_css_value(out, text);
        return true;
    case CONTENT_JS:
        c->js_after_operand = true;
        return html_encode_js_value(out, v, err);
    case CONTENT_JS_DOUBLE_QUOTED:
    case CONTENT_JS_SINGLE_QUOTED:
    case CONTENT_JS_TEMPLATE:
    case CONTENT_JS_REGEX:
        html_encode_js_literal(out, text, c->content);
        return true;
    default:
        ASSERT(c->content == CONTENT_JS_REGEX_CLASS);
        err_set(err, ERR_INVALID,
                "a value cannot be escaped inside [] in a JavaScript regular expression");
        return discard(w);
    }
}

/* Writes text that is safe in the content state, encoded for the markup state. `groups` are the
 * characters to encode in text and in quoted attribute values. */
static void write_markup(struct html_writer *w, struct str text, unsigned groups)
{
    if (w->context.markup == MARKUP_EMBEDDED)
        buf_str(w->out, text);
    else if (w->context.markup != MARKUP_UNQUOTED)
        html_encode_references(w->out, text, groups);
    else if (text.n > 0)
        html_encode_references(w->out, text, groups | ENCODE_UNQUOTED);
    else
        buf_c(w->out, HTML_REJECTED); /* Otherwise the next attribute would become the value. */
}

/* Writes a value whose printed form is text. scratch is an empty buffer for the first of the two
 * encoding steps. The caller checks it for overflow. */
static bool write_encoded(struct html_writer *w, const struct tval *v, struct str text,
                          unsigned groups, struct buf *scratch, struct err *err)
{
    struct html_context *c = &w->context;

    /* A name decides the context of what follows, so the tokenizer has to see it. */
    if (html_in_name(c)) {
        html_encode_name(scratch, text);
        return html_scan(c, buf_view(scratch), w->out, err);
    }

    if (c->content != CONTENT_PLAIN && c->content != CONTENT_META) {
        if (!encode_content(w, v, text, scratch, err))
            return false;
        write_markup(w, buf_view(scratch), groups);
    } else if (v->class != &tval_html_class) {
        write_markup(w, text, groups);
    } else if (c->markup == MARKUP_TEXT) {
        buf_str(w->out, text);
    } else {
        /* Trusted HTML keeps its character references where it cannot keep its tags. */
        if (in_attribute_value(c))
            html_strip_tags(scratch, text);
        write_markup(w, in_attribute_value(c) ? buf_view(scratch) : text,
                     groups & ~(unsigned)ENCODE_AMPERSAND);
    }
    return true;
}

/* Applies the html or urlquery function to a string ahead of the encoding for the context. The
 * result of urlquery is a trusted URL, so that it is not percent-encoded again. */
static bool apply_request(struct html_writer *w, struct str text, enum html_request request,
                          struct tval *result, struct err *err)
{
    struct buf b;
    call_buf(w->call, &b);
    (request == HTML_REQUEST_HTML ? escape_html : http_query_escape)(&b, text);
    if (!call_result(w->call, &b, result, err))
        return false;
    result->class = request == HTML_REQUEST_URLQUERY ? &tval_url_class : NULL;
    return true;
}

bool html_write_value(struct html_writer *w, const struct tval *v, enum html_request request,
                      struct err *err)
{
    struct html_context *c = &w->context;
    if (LIKELY(c->markup == MARKUP_TEXT && v->kind == TVAL_STR && !v->class &&
               request == HTML_REQUEST_NONE)) {
        html_encode_references(w->out, v->v.s, ENCODE_TEXT);
        return true;
    }

    if (c->markup == MARKUP_COMMENT || c->content >= CONTENT_COMMENTS)
        return true;
    if (c->markup == MARKUP_BEFORE_VALUE)
        c->markup = MARKUP_UNQUOTED;
    /* Data must not be able to turn off the escaping of a script by choosing its type. */
    if (c->content == CONTENT_SCRIPT_TYPE)
        c->content = CONTENT_PLAIN;

    /* Where the html function is a sufficient second step, it replaces that step. */
    unsigned groups = ENCODE_TEXT;
    struct tval escaped;
    if (request == HTML_REQUEST_HTML && c->markup != MARKUP_EMBEDDED && !html_in_name(c)) {
        groups = ENCODE_DELIMITERS | ENCODE_AMPERSAND;
    } else if (request != HTML_REQUEST_NONE) {
        if (!apply_request(w, v->v.s, request, &escaped, err))
            return false;
        v = &escaped;
    }

    struct buf printed, scratch;
    call_buf(w->call, &printed);
    call_buf(w->call, &scratch);
    bool is_text = v->kind == TVAL_STR && !(v->class && v->class->string);
    if (!is_text && !tval_is_nil(v) && c->content != CONTENT_JS)
        tval_print_plain(v, &printed);
    struct str text = is_text ? v->v.s : buf_view(&printed);
    count_steps(w, text.n);

    bool ok = write_encoded(w, v, text, groups, &scratch, err);
    if (ok && (printed.overflow || scratch.overflow))
        ok = err_set(err, ERR_LIMIT, "the result is too large");
    call_buf_end(w->call, &printed);
    call_buf_end(w->call, &scratch);
    return ok;
}

bool html_writer_finish(struct html_writer *w, struct err *err)
{
    const struct html_context *c = &w->context;
    if (c->markup == MARKUP_TEXT)
        return true;

    const char *unclosed = c->markup == MARKUP_COMMENT    ? "comment"
                           : c->markup == MARKUP_RCDATA   ? "title or textarea element"
                           : c->markup == MARKUP_EMBEDDED ? "script or style element"
                           : in_attribute_value(c)        ? "attribute value"
                                                          : "tag";
    err_set(err, ERR_INVALID, "HTML output ends in a non-text context: unclosed %s", unclosed);
    return discard(w);
}
