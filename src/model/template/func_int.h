/* The function table: one row per function, for both flavours and for the engine itself. */
#ifndef TOCSIN_MODEL_TEMPLATE_FUNC_INT_H
#define TOCSIN_MODEL_TEMPLATE_FUNC_INT_H

#include "model/template/template.h"
#include "model/template/value.h"

enum func_flavour {
    FUNC_ALERTMANAGER = TEMPLATE_ALERTMANAGER,
    FUNC_PROMETHEUS = TEMPLATE_PROMETHEUS,
    FUNC_GO = 4, /* Go's own */
};

enum func_special { FUNC_PLAIN, FUNC_AND, FUNC_OR };

typedef bool func_call(struct tval_call *c, const struct tval *args, size_t args_count,
                       struct tval *out, struct err *err);
/* The head of one. Most have no use for some of the parameters. */
#define MAY_IGNORE __attribute__((unused))
#define FUNC(name_)                                                                                \
    static bool name_(MAY_IGNORE struct tval_call *c, MAY_IGNORE const struct tval *args,          \
                      MAY_IGNORE size_t args_count, MAY_IGNORE struct tval *out,                   \
                      MAY_IGNORE struct err *err)

struct func {
    struct str name;
    unsigned flavours;
    const char *params; /* letters of struct tval_method */
    func_call *call;
    enum func_special special;
};

/* The row that a name means to users of these flavours; NULL if none. */
const struct func *func_find(unsigned flavours, struct str name);

/* A cause; always false. */
bool call_fail(struct err *err, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Ways to end a call_buf(): call_result makes the string, or fails if it overflowed; call_buf_end gives the memory back for the
 * next one (buf_deinit is right, too). */
void call_buf_end(struct tval_call *c, struct buf *b);
MUST_CHECK bool call_result(struct tval_call *c, struct buf *b, struct tval *out, struct err *err);
const struct template_run *call_run(const struct tval_call *c);
const struct template_hooks *call_hooks(const struct tval_call *c);       /* never NULL */
const struct zone *call_zone(const struct tval_call *c, struct str name); /* NULL: there is none */

/* Tells hooks->spend of the steps so far, and of `more` that the rendering's own bound does not count. */
MUST_CHECK bool call_spend(struct tval_call *c, uint64_t more, struct err *err);

struct regex;
/* A compiled expression, cached by the renderer; NULL with err if it is bad. Valid until the next call. */
struct regex *call_regex(struct tval_call *c, struct str text, struct err *err);
func_call func_join; /* also the method of string lists */

/* The rows, by file; the last of each has no name. */
extern const struct func func_rows_go[], func_rows_text[], func_rows_data[], func_rows_time[],
    func_rows_number[], func_rows_prometheus[];

static inline bool tval_is_nil(const struct tval *v)
{
    return v->kind == TVAL_NONE || v->kind == TVAL_NIL;
}

struct tval tval_in_zone(struct wire_time t, const struct zone *z); /* time.c; NULL: UTC */

/* printf and friends (printf.c). args follow Go's rules for %!v(...) diagnostics. */
void format_printf(struct buf *out, struct str format, const struct tval *args, size_t n);
void format_print(struct buf *out, const struct tval *args,
                  size_t n); /* fmt.Sprint of printable values */
void format_println(struct buf *out, const struct tval *args, size_t n);
/* As print joins them, but with pointers followed; `missing` is what a nil one reads as, NULL: it is left out. */
void format_plain(struct buf *out, const struct tval *args, size_t n, const struct tval *missing);

/* What the function html does: the HTML engine's escaping, but that + stays. */
void escape_html(struct buf *out, struct str s);

#endif
