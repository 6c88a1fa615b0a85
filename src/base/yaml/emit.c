/* Writes YAML with libyaml's emitter. go-yaml's emitter derives from libyaml's, so both fold,
 * indent and quote in the same way. This file chooses the style of each scalar: plain, quoted, a
 * literal block, or base64 for invalid UTF-8.
 *
 * libyaml fails only if events are out of order or memory runs out. Both abort the process. */
#include "base/yaml/emit.h"

#include "base/base64.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/utf8.h"

#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <unictype.h>
#include <yaml.h>

struct yaml_emitter {
    yaml_emitter_t lib;
    struct buf *out;
    unsigned depth;
};

static int write_out(void *arg, unsigned char *p, size_t n)
{
    struct yaml_emitter *emitter = arg;
    buf_append(emitter->out, p, n);
    return 1;
}

/* Emits an event. `initialized` is the result of the libyaml call that filled it. */
static void emit(struct yaml_emitter *emitter, yaml_event_t *event, int initialized)
{
    ASSERT(initialized);
    int ok = yaml_emitter_emit(&emitter->lib, event);
    ASSERT(ok);
}

struct yaml_emitter *yaml_emitter_new(struct buf *out)
{
    struct yaml_emitter *emitter = MEM_NEW(struct yaml_emitter);
    yaml_event_t event;
    emitter->out = out;

    int ok = yaml_emitter_initialize(&emitter->lib);
    ASSERT(ok);
    yaml_emitter_set_output(&emitter->lib, write_out, emitter);
    yaml_emitter_set_unicode(&emitter->lib, 1);

    emit(emitter, &event, yaml_stream_start_event_initialize(&event, YAML_UTF8_ENCODING));
    emit(emitter, &event,
         yaml_document_start_event_initialize(&event, NULL, NULL, NULL, /*implicit=*/1));
    return emitter;
}

void yaml_emitter_free(struct yaml_emitter *emitter)
{
    if (!emitter)
        return;
    yaml_emitter_delete(&emitter->lib);
    mem_free(emitter);
}

void yaml_emit_finish(struct yaml_emitter *emitter)
{
    yaml_event_t event;
    ASSERT(emitter->depth == 0);
    emit(emitter, &event, yaml_document_end_event_initialize(&event, /*implicit=*/1));
    emitter->lib.open_ended =
        0; /* Suppress the "..." marker after a scalar that ends in blank lines. */
    emit(emitter, &event, yaml_stream_end_event_initialize(&event));
}

void yaml_emit_map(struct yaml_emitter *emitter)
{
    yaml_event_t event;
    emitter->depth++;
    emit(emitter, &event,
         yaml_mapping_start_event_initialize(&event, /*anchor=*/NULL, /*tag=*/NULL, /*implicit=*/1,
                                             YAML_BLOCK_MAPPING_STYLE));
}

void yaml_emit_map_end(struct yaml_emitter *emitter)
{
    yaml_event_t event;
    ASSERT(emitter->depth > 0);
    emitter->depth--;
    emit(emitter, &event, yaml_mapping_end_event_initialize(&event));
}

void yaml_emit_list(struct yaml_emitter *emitter, bool flow)
{
    yaml_event_t event;
    emitter->depth++;
    emit(emitter, &event,
         yaml_sequence_start_event_initialize(&event, /*anchor=*/NULL, /*tag=*/NULL, /*implicit=*/1,
                                              flow ? YAML_FLOW_SEQUENCE_STYLE
                                                   : YAML_BLOCK_SEQUENCE_STYLE));
}

void yaml_emit_list_end(struct yaml_emitter *emitter)
{
    yaml_event_t event;
    ASSERT(emitter->depth > 0);
    emitter->depth--;
    emit(emitter, &event, yaml_sequence_end_event_initialize(&event));
}

static void emit_scalar(struct yaml_emitter *emitter, struct str s, const char *tag,
                        yaml_scalar_style_t style)
{
    yaml_event_t event;
    int implicit = tag == NULL;
    const char *text = s.n ? s.p : "";
    emit(emitter, &event,
         yaml_scalar_event_initialize(&event, NULL, (const yaml_char_t *)tag,
                                      (const yaml_char_t *)text, int_from_size(s.n), implicit,
                                      implicit, style));
}

/* Returns true for a YAML 1.1 sexagesimal number such as 12:30, which other parsers would read as a
 * number unless it is quoted. */
static bool is_base60(struct str text)
{
    size_t i = 0;
    if (i < text.n && (text.p[i] == '+' || text.p[i] == '-'))
        i++;
    if (i >= text.n || !ascii_is_digit(text.p[i]))
        return false;
    while (i < text.n && (ascii_is_digit(text.p[i]) || text.p[i] == '_'))
        i++;

    size_t groups = 0;
    while (i < text.n && text.p[i] == ':') {
        size_t digits = 0;
        for (i++; i < text.n && ascii_is_digit(text.p[i]); digits++)
            i++;
        if (digits == 0 || digits > 2 || (digits == 2 && text.p[i - 2] > '5'))
            return false;
        groups++;
    }
    if (groups == 0)
        return false;

    if (i < text.n && text.p[i] == '.')
        for (i++; i < text.n && (ascii_is_digit(text.p[i]) || text.p[i] == '_');)
            i++;
    return i == text.n;
}

/* Writes bytes as a !!binary scalar, in lines of 70 characters. */
static void emit_binary(struct yaml_emitter *emitter, struct str bytes)
{
    const size_t line_length = 70;
    struct buf text = { 0 }, lines = { 0 };
    base64_encode(bytes, BASE64_STD, &text);
    for (size_t at = 0; at < text.n; at += line_length)
        buf_printf(&lines, text.n < line_length ? "%.*s" : "%.*s\n",
                   STR_ARG(str_sub(buf_view(&text), at, line_length)));

    emit_scalar(emitter, buf_view(&lines), "tag:yaml.org,2002:binary",
                text.n < line_length ? YAML_PLAIN_SCALAR_STYLE : YAML_LITERAL_SCALAR_STYLE);
    buf_deinit(&text);
    buf_deinit(&lines);
}

void yaml_emit_str(struct yaml_emitter *emitter, struct str text)
{
    if (!utf8_valid(text)) {
        emit_binary(emitter, text);
        return;
    }

    struct yaml_node resolved = { 0 };
    yaml_resolve(text, &resolved);
    /* A string needs quotes if its plain form would be read as another type, such as "true". */
    yaml_scalar_style_t style = YAML_DOUBLE_QUOTED_SCALAR_STYLE;
    if (str_find_byte(text, '\n') != STR_NPOS)
        style = YAML_LITERAL_SCALAR_STYLE;
    else if (resolved.kind == YAML_STRING && !is_base60(text))
        style = YAML_PLAIN_SCALAR_STYLE;
    emit_scalar(emitter, text, /*tag=*/NULL, style);
}

static void emit_plain(struct yaml_emitter *emitter, struct str text)
{
    emit_scalar(emitter, text, /*tag=*/NULL, YAML_PLAIN_SCALAR_STYLE);
}

void yaml_emit_i64(struct yaml_emitter *emitter, int64_t value)
{
    char text[24];
    emit_plain(emitter,
               str_of(text, (size_t)snprintf(text, sizeof text, "%lld", (long long)value)));
}

void yaml_emit_u64(struct yaml_emitter *emitter, uint64_t value)
{
    char text[24];
    emit_plain(emitter, str_of(text, (size_t)(num_put_u64(text, value) - text)));
}

void yaml_emit_f64(struct yaml_emitter *emitter, double value)
{
    char text[NUM_F64_MAX];
    if (isfinite(value))
        emit_plain(emitter, str_of(text, num_format_f64(text, value)));
    else if (isnan(value))
        emit_plain(emitter, STR(".nan"));
    else
        emit_plain(emitter, value > 0 ? STR(".inf") : STR("-.inf"));
}

void yaml_emit_bool(struct yaml_emitter *emitter, bool value)
{
    emit_plain(emitter, value ? STR("true") : STR("false"));
}

void yaml_emit_null(struct yaml_emitter *emitter)
{
    emit_plain(emitter, STR("null"));
}

/* ---- The order of mapping keys ----
 *
 * Keys are sorted in natural order, as in the configuration that Prometheus and Alertmanager show.
 * A key is read as a sequence of tokens, each a run of digits or one other character. Sequences are
 * compared lexicographically. */

struct key_token {
    enum { KEY_SYMBOL, KEY_NUMBER, KEY_LETTER } kind; /* in sort order */
    struct str text;                                  /* a number has no leading zeros here */
    size_t leading_zeros;
};

/* Removes the first token from *rest, which must not be empty. */
static struct key_token next_key_token(struct str *rest)
{
    size_t zeros = 0;
    while (zeros < rest->n && rest->p[zeros] == '0')
        zeros++;
    size_t end = zeros;
    while (end < rest->n && ascii_is_digit(rest->p[end]))
        end++;

    struct key_token token = { .kind = KEY_NUMBER, .leading_zeros = zeros };
    if (end == 0) {
        rune r = utf8_decode(*rest, &end);
        bool is_letter = uc_is_general_category_withtable(r, UC_CATEGORY_MASK_L);
        token.kind = is_letter ? KEY_LETTER : KEY_SYMBOL;
    }
    token.text = str_sub(*rest, zeros, end - zeros);
    *rest = str_from(*rest, end);
    return token;
}

/* Yields -1, 0 or 1. */
#define THREE_WAY(a, b) (((a) > (b)) - ((a) < (b)))

/* Comparing the lengths and then the bytes orders numbers by value, whatever their size, and UTF-8
 * characters by code point. */
static int compare_key_tokens(struct key_token a, struct key_token b)
{
    if (a.kind != b.kind)
        return THREE_WAY(a.kind, b.kind);
    if (a.text.n != b.text.n)
        return THREE_WAY(a.text.n, b.text.n);

    int order = str_cmp(a.text, b.text);
    return order != 0 ? THREE_WAY(order, 0) : THREE_WAY(a.leading_zeros, b.leading_zeros);
}

int yaml_key_cmp(struct str a, struct str b)
{
    while (a.n > 0 && b.n > 0) {
        int order = compare_key_tokens(next_key_token(&a), next_key_token(&b));
        if (order != 0)
            return order;
    }
    return THREE_WAY(a.n, b.n);
}

/* Returns the value by which a boolean or numeric key is sorted. Null follows those keys, and
 * strings come last. */
static double key_rank(const struct yaml_node *key)
{
    if (key->kind == YAML_BOOL)
        return key->b ? 1 : 0;
    if (key->kind == YAML_NULL)
        return DBL_MAX;
    bool is_number = key->kind == YAML_INT || key->kind == YAML_FLOAT;
    return is_number && !isnan(key->f) ? key->f : HUGE_VAL;
}

static int compare_pairs(const void *left, const void *right)
{
    const struct yaml_node *a = ((const struct yaml_pair *)left)->key;
    const struct yaml_node *b = ((const struct yaml_pair *)right)->key;
    int order = THREE_WAY(key_rank(a), key_rank(b));
    return order != 0 ? order : yaml_key_cmp(a->text, b->text);
}

static void emit_tree_map(struct yaml_emitter *emitter, const struct yaml_node *node)
{
    struct yaml_pair *sorted = mem_dup(node->pairs, node->n * sizeof *sorted);
    mem_sort(sorted, node->n, sizeof *sorted, compare_pairs);

    yaml_emit_map(emitter);
    for (size_t i = 0; i < node->n; i++) {
        yaml_emit_tree(emitter, sorted[i].key);
        yaml_emit_tree(emitter, sorted[i].value);
    }
    yaml_emit_map_end(emitter);
    mem_free(sorted);
}

void yaml_emit_tree(struct yaml_emitter *emitter, const struct yaml_node *node)
{
    switch (node->kind) {
    case YAML_NULL:
        yaml_emit_null(emitter);
        return;
    case YAML_BOOL:
        yaml_emit_bool(emitter, node->b);
        return;
    case YAML_INT:
        if (node->is_u64)
            yaml_emit_u64(emitter, node->u);
        else
            yaml_emit_i64(emitter, node->i);
        return;
    case YAML_FLOAT:
        yaml_emit_f64(emitter, node->f);
        return;
    case YAML_TIMESTAMP:
    case YAML_STRING:
        yaml_emit_str(emitter, node->text);
        return;
    case YAML_SEQUENCE:
        yaml_emit_list(emitter, /*flow=*/false);
        for (size_t i = 0; i < node->n; i++)
            yaml_emit_tree(emitter, node->items[i]);
        yaml_emit_list_end(emitter);
        return;
    case YAML_MAPPING:
        emit_tree_map(emitter, node);
        return;
    }
}
