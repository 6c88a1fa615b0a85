/* The table of template functions for Go, Alertmanager and Prometheus, and the helpers that their
 * implementations use. Everything here runs on the renderer's thread. */
#ifndef TOCSIN_TEMPLATE_FUNC_INT_H
#define TOCSIN_TEMPLATE_FUNC_INT_H

#include "template/html_escape.h"
#include "template/template.h"
#include "template/value.h"

enum func_flavour {
    FUNC_ALERTMANAGER = TEMPLATE_ALERTMANAGER,
    FUNC_PROMETHEUS = TEMPLATE_PROMETHEUS,
    FUNC_GO = 4,        /* Go's built-in functions. */
    FUNC_EXTENSION = 8, /* The functions that tocsin adds to those of Alertmanager. */
};

/* `and` and `or` may skip arguments, so they are compiled to jumps instead of calls. */
enum func_special { FUNC_PLAIN, FUNC_AND, FUNC_OR };

typedef bool func_call(struct tval_call *call, const struct tval *args, size_t args_count,
                       struct tval *out, struct err *err);

/* FUNC() declares a template function. Most functions ignore some of the parameters. */
#define MAY_IGNORE __attribute__((unused))
#define FUNC(name_)                                                                                \
    static bool name_(MAY_IGNORE struct tval_call *call, MAY_IGNORE const struct tval *args,       \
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
bool tval_call_fail(struct err *err, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* Return the type of a value for an error message, as "float64" and "type float64" respectively.
 * With template_run.plain_errors, both return "a number". The text lasts for the rendering. */
const char *tval_call_type(const struct tval_call *call, const struct tval *value);
const char *tval_call_type_phrase(const struct tval_call *call, const struct tval *value);

/* These functions finish a buffer from tval_call_buf(). tval_call_buf_end() returns its memory for
 * reuse; buf_deinit() is also allowed. tval_call_result() first makes a string of the contents, or
 * fails with ERR_LIMIT if the buffer overflowed. */
void tval_call_buf_end(struct tval_call *call, struct buf *result);
MUST_CHECK bool tval_call_result(struct tval_call *call, struct buf *result, struct tval *out,
                                 struct err *err);
const struct template_run *tval_call_run(const struct tval_call *call);

/* Returns the hooks of the rendering, never NULL. */
const struct template_hooks *tval_call_hooks(const struct tval_call *call);

/* Looks up a time zone through the hooks. Returns NULL if it is unknown. */
const struct zone *tval_call_zone(const struct tval_call *call, struct str name);

/* Reports to hooks->spend the steps since the last report, plus `more` steps that do not count
 * towards the rendering's own limit. */
MUST_CHECK bool tval_call_spend(struct tval_call *call, uint64_t more, struct err *err);

/* Like tval_call_spend(), but first counts `steps` towards the rendering's limit and checks
 * that. */
MUST_CHECK bool tval_call_count(struct tval_call *call, uint64_t steps, uint64_t more,
                                struct err *err);

struct regex;

/* Returns a compiled regex from the renderer's cache, valid until the next call. On failure,
 * returns NULL and sets err. */
struct regex *tval_call_regex(struct tval_call *call, struct str text, struct err *err);
func_call func_join; /* Implements the join function and the Join method of string lists. */

/* The function tables of the source files. Each ends with an entry that has no name. */
extern const struct func func_table_go[], func_table_text[], func_table_data[], func_table_time[],
    func_table_number[], func_table_prometheus[], func_table_helm[];

static inline bool tval_is_nil(const struct tval *value)
{
    return value->kind == TVAL_NONE || value->kind == TVAL_NIL;
}

/* Returns the time t in the zone, or in UTC if zone is NULL. */
struct tval tval_in_zone(struct wire_time t, const struct zone *zone);

/* Appends formatted output like Go's fmt.Sprintf, including its %!v(...) diagnostics. */
void tval_format_printf(struct buf *out, struct str format, const struct tval *args, size_t count);

/* Append the arguments like Go's fmt.Sprint and fmt.Sprintln. */
void tval_format_print(struct buf *out, const struct tval *args, size_t count);
void tval_format_println(struct buf *out, const struct tval *args, size_t count);

/* Like tval_format_print(), but dereferences pointers. A nil argument is printed as *missing, or
 * omitted if `missing` is NULL. */
void tval_format_plain(struct buf *out, const struct tval *args, size_t count,
                       const struct tval *missing);

#endif
