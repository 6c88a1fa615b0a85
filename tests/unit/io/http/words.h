/* Converts between the words of a scenario step and raw bytes. */
#ifndef TOCSIN_TESTS_UNIT_IO_HTTP_WORDS_H
#define TOCSIN_TESTS_UNIT_IO_HTTP_WORDS_H

#include "lib/scenario.h"

#include "base/mem.h"
#include "base/utf8.h"
#include "base/yaml/bind.h"

#include <stdlib.h>

enum { WORDS_KEPT_MAX = 512, WORDS_RUN_MIN = 16 };

static struct {
    void *v[WORDS_KEPT_MAX];
    struct yaml_doc docs[WORDS_KEPT_MAX];
    size_t n, docs_count;
} words_kept;

/* Decodes Go escapes and repetitions, where «3 ab» means ababab. The result is allocated at its
 * exact size, so that sanitizers detect overreads. */
static inline struct str words_bytes(struct str text)
{
    struct buf b = { 0 }, one = { 0 };
    size_t times = 1;
    while (text.n) {
        char *end;
        if (str_starts(text, STR("«")) || str_starts(text, STR("»"))) {
            for (; times > 0; times--)
                buf_str(&b, buf_view(&one));
            buf_reset(&one);
            times = str_starts(text, STR("«")) ? strtoul(text.p + 2, &end, 10) : 1;
            text = str_from(text, str_starts(text, STR("«")) ? (size_t)(end - text.p) + 1 : 2);
        } else {
            assert_true(go_unquote_char(&one, &text, '\''));
        }
    }
    buf_str(&b, buf_view(&one));
    assert_true(words_kept.n < WORDS_KEPT_MAX);
    char *p = words_kept.v[words_kept.n++] = mem_alloc(b.n + 1);
    struct str exact = str_of(memcpy(p + 1, buf_view(&b).p, b.n), b.n);
    buf_deinit(&b);
    buf_deinit(&one);
    return exact;
}

static inline struct str word(size_t i)
{
    return words_bytes(scenario_word(i));
}

static inline struct str option(const char *name)
{
    return words_bytes(scenario_option(name));
}

/* Decodes the YAML text, or the step's body if the text is empty, into `object`. The document is
 * kept until words_end(). */
static inline bool words_bind(const struct bind_type *type, struct str text, void *object,
                              struct err *err)
{
    struct binding b = { .arena = scenario_arena() };
    struct yaml_doc *doc = &words_kept.docs[words_kept.docs_count++];
    return yaml_parse(doc, text.n ? text : scenario_more(), err) &&
           bind_document(&b, type, doc->root, object, err);
}

static inline void words_end(void)
{
    while (words_kept.n)
        mem_free(words_kept.v[--words_kept.n]);
    while (words_kept.docs_count)
        yaml_doc_deinit(&words_kept.docs[--words_kept.docs_count]);
}

/* Encodes bytes as a word, abbreviating runs of one byte. */
static inline const char *shown(struct str text)
{
    struct buf b = { 0 };
    for (size_t i = 0, n; i < text.n; i += n) {
        for (n = 1; i + n < text.n && text.p[i + n] == text.p[i];)
            n++;
        if (n >= WORDS_RUN_MIN)
            buf_printf(&b, "<%zu %c>", n, text.p[i]);
        for (size_t k = 0; n < WORDS_RUN_MIN && k < n; k++)
            if (text.p[i] == '\r' || text.p[i] == '\n' || text.p[i] == 0)
                buf_c(&b, text.p[i] == '\r' ? "\\r" : text.p[i] ? "\\n" : "\\0");
            else
                buf_byte(&b, text.p[i]);
    }
    return arena_str_take(scenario_arena(), &b).p;
}

static inline const char *shown_buf(struct buf *b)
{
    return shown(arena_str_take(scenario_arena(), b));
}

static inline void print_failure(const struct err *err)
{
    scenario_print("%s: %s", scenario_code_text(err->code), shown(err_text(err)));
}

#endif
