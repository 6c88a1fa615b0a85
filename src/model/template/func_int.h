/* The table of template functions for Go, Alertmanager and Prometheus, and the helpers that their
 * implementations use. Everything here runs on the renderer's thread. */
#ifndef TOCSIN_MODEL_TEMPLATE_FUNC_INT_H
#define TOCSIN_MODEL_TEMPLATE_FUNC_INT_H

#include "model/template/template.h"
#include "model/template/value.h"

enum func_flavour {
    FUNC_ALERTMANAGER = TEMPLATE_ALERTMANAGER,
    FUNC_PROMETHEUS = TEMPLATE_PROMETHEUS,
    FUNC_GO = 4, /* Go's built-in functions. */
};

enum func_special { FUNC_PLAIN, FUNC_AND, FUNC_OR };

typedef bool func_call(struct tval_call *c, const struct tval *args, size_t args_count,
                       struct tval *out, struct err *err);

/* FUNC() declares a template function. Most functions ignore some of the parameters. */
#define MAY_IGNORE __attribute__((unused))
#define FUNC(name_)                                                                                \
    static bool name_(MAY_IGNORE struct tval_call *c, MAY_IGNORE const struct tval *args,          \
                      MAY_IGNORE size_t args_count, MAY_IGNORE struct tval *out,                   \
                      MAY_IGNORE struct err *err)

struct func {
    struct str name;
    unsigned flavours;
    const char *params; /* The parameter letters; see struct tval_method. */
    func_call *call;
    enum func_special special;
};

/* Returns the function with this name in any of the flavours, or NULL. */
const struct func *func_find(unsigned flavours, struct str name);

/* Sets an ERR_INVALID error and returns false. */
bool call_fail(struct err *err, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* These functions finish a buffer from call_buf(). call_buf_end() returns its memory for reuse;
 * buf_deinit() is also allowed. call_result() first makes a string of the contents, or fails with
 * ERR_LIMIT if the buffer overflowed. */
void call_buf_end(struct tval_call *c, struct buf *b);
MUST_CHECK bool call_result(struct tval_call *c, struct buf *b, struct tval *out, struct err *err);
const struct template_run *call_run(const struct tval_call *c);

/* Returns the hooks of the rendering, never NULL. */
const struct template_hooks *call_hooks(const struct tval_call *c);

/* Looks up a time zone through the hooks. Returns NULL if it is unknown. */
const struct zone *call_zone(const struct tval_call *c, struct str name);

/* Reports to hooks->spend the steps since the last report, plus `more` steps that do not count
 * towards the rendering's own limit. */
MUST_CHECK bool call_spend(struct tval_call *c, uint64_t more, struct err *err);

struct regex;

/* Returns a compiled regex from the renderer's cache, valid until the next call. On failure,
 * returns NULL and sets err. */
struct regex *call_regex(struct tval_call *c, struct str text, struct err *err);
func_call func_join; /* Implements the join function and the Join method of string lists. */

/* The function tables of the source files. Each ends with an entry that has no name. */
extern const struct func func_table_go[], func_table_text[], func_table_data[], func_table_time[],
    func_table_number[], func_table_prometheus[];

static inline bool tval_is_nil(const struct tval *v)
{
    return v->kind == TVAL_NONE || v->kind == TVAL_NIL;
}

/* Returns the time t in zone z, or in UTC if z is NULL. */
struct tval tval_in_zone(struct wire_time t, const struct zone *z);

/* Appends formatted output like Go's fmt.Sprintf, including its %!v(...) diagnostics. */
void format_printf(struct buf *out, struct str format, const struct tval *args, size_t n);
void format_print(struct buf *out, const struct tval *args,
                  size_t n); /* Append the arguments like Go's fmt.Sprint and fmt.Sprintln. */
void format_println(struct buf *out, const struct tval *args, size_t n);

/* Like format_print(), but dereferences pointers. A nil argument is printed as *missing, or omitted
 * if `missing` is NULL. */
void format_plain(struct buf *out, const struct tval *args, size_t n, const struct tval *missing);

/* Implements the html function. It escapes like the HTML engine, except that + is unchanged. */
void escape_html(struct buf *out, struct str s);

#endif
