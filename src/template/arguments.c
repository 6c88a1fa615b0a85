/* Type checks for the arguments of template functions and methods.
 *
 * A function declares its parameters as a string of letters (see struct tval_method), and may then
 * read its arguments without further checks. A computed value must have exactly the type of its
 * parameter. A literal number has no type of its own, so it fits any numeric parameter that can
 * represent it. */
#include "template/vm_int.h"

#include "base/minmax.h"

#include <math.h>

struct parameter_type {
    enum tval_kind kind;
    const struct tval_class *class;
    const char
        *literal; /* What error messages call a literal of this type. NULL if there is none. */
};

static const struct parameter_type parameter_types[128] = {
    ['b'] = { TVAL_BOOL, NULL, "bool" },
    ['i'] = { TVAL_INT, NULL, "integer" },
    ['d'] = { TVAL_INT, &tval_duration_class, "integer" },
    ['f'] = { TVAL_FLOAT, NULL, "float" },
    ['s'] = { TVAL_STR, NULL, "string" },
    ['S'] = { TVAL_LIST, &tval_strs_class, NULL },
    ['L'] = { TVAL_LIST, &tval_list_class, NULL },
    ['v'] = { TVAL_LIST, &template_vector_class, NULL },
    ['m'] = { TVAL_STRUCT, &template_sample_class, NULL },
    ['p'] = { TVAL_STRUCT, &tval_zone_class, NULL },
    ['t'] = { TVAL_TIME, &tval_time_class, NULL },
};

/* Converts a literal number to a numeric type. Returns false if that is not possible. */
static bool convert_literal(struct tval *value, const struct parameter_type *type)
{
    if (type->kind == TVAL_FLOAT && value->kind == TVAL_INT) {
        *value = tval_float((double)value->v.i);
        return true;
    }
    if (type->kind != TVAL_INT)
        return false;

    if (value->kind == TVAL_FLOAT && value->v.f == trunc(value->v.f) && value->v.f >= -0x1p63 &&
        value->v.f < 0x1p63)
        *value = tval_int((int64_t)value->v.f);
    if (value->kind != TVAL_INT)
        return false;
    value->class = type->class;
    return true;
}

/* Converts a value that does not have the type of its parameter. `literal` is its source text, or
 * empty if the value was computed. */
static bool convert(const struct tval_call *call, struct tval *value,
                    const struct parameter_type *type, struct str literal, struct err *err)
{
    if (tval_is_nil(value) && type->kind == TVAL_LIST) {
        *value = tval_ref(type->class, NULL, 0);
        return true;
    }
    if (literal.n > 0 && convert_literal(value, type))
        return true;

    const char *wanted =
        tval_call_type(call, &(struct tval){ .kind = type->kind, .class = type->class });
    if (tval_is_nil(value) && literal.n > 0)
        return tval_call_fail(err, "cannot assign nil to %s", wanted);
    if (tval_is_nil(value))
        return tval_call_fail(err, "invalid value; expected %s", wanted);
    if (literal.n > 0 && type->literal)
        return tval_call_fail(err, "expected %s; found %.*s", type->literal, STR_ARG(literal));
    return tval_call_fail(err, "wrong type for value; expected %s; got %s", wanted,
                          tval_call_type(call, value));
}

bool arguments_bind(const struct tval_call *call, struct str name, const char *params,
                    const struct call_site *site, struct str source, struct tval *args,
                    size_t count, const struct span **culprit, struct err *err)
{
    size_t required = 0;
    while (params[required] && params[required + 1] != '*')
        required++;
    bool variadic = params[required] != '\0';
    if (count < required || (count > required && !variadic)) {
        if (site)
            *culprit = &site->name_span;
        return tval_call_fail(err, "wrong number of args for %.*s: want %s%zu got %zu",
                              STR_ARG(name), variadic ? "at least " : "", required, count);
    }

    for (size_t i = 0; i < count; i++) {
        char letter = params[min_size(i, required)];
        const struct parameter_type *type = &parameter_types[(uint8_t)letter];
        /* The letter 'a' accepts any type. */
        if (letter == 'a' || (args[i].kind == type->kind && args[i].class == type->class))
            continue;

        /* A call with arguments always has a site. The piped value follows its arguments. */
        const struct argument piped = { .literal = false };
        const struct argument *argument = i < site->arguments_count ? &site->arguments[i] : &piped;
        struct span span = argument->span;
        struct str literal =
            str_sub(source, span.start, argument->literal ? span.end - span.start : 0);
        if (!convert(call, &args[i], type, literal, err)) {
            *culprit = argument == &piped ? &site->name_span : &argument->span;
            return false;
        }
    }
    return true;
}
