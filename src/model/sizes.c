/* Parses and formats byte sizes. A size is a sum of terms that each have a number and a unit; only
 * 0 needs no unit. All units of one text must have the same spelling: GiB, GB, or that of a
 * Kubernetes quantity. A quantity such as 4Gi counts in powers of 1024, and 4G in powers of 1000,
 * so that a value copied from a pod specification keeps its meaning. */
#include "model/sizes.h"

#include "base/num.h"
#include "model/config_int.h"

struct unit {
    struct str name;
    int64_t bytes;
};

static const struct unit units[] = {
    { STR_INIT("EiB"), INT64_C(1) << 60 },
    { STR_INIT("PiB"), INT64_C(1) << 50 },
    { STR_INIT("TiB"), INT64_C(1) << 40 },
    { STR_INIT("GiB"), INT64_C(1) << 30 },
    { STR_INIT("MiB"), INT64_C(1) << 20 },
    { STR_INIT("KiB"), INT64_C(1) << 10 },
    { STR_INIT("B"), 1 }, /* Both spellings share this unit. */
    { STR_INIT("EB"), INT64_C(1) << 60 },
    { STR_INIT("PB"), INT64_C(1) << 50 },
    { STR_INIT("TB"), INT64_C(1) << 40 },
    { STR_INIT("GB"), INT64_C(1) << 30 },
    { STR_INIT("MB"), INT64_C(1) << 20 },
    { STR_INIT("KB"), INT64_C(1) << 10 },
    { STR_INIT("Ei"), INT64_C(1) << 60 },
    { STR_INIT("Pi"), INT64_C(1) << 50 },
    { STR_INIT("Ti"), INT64_C(1) << 40 },
    { STR_INIT("Gi"), INT64_C(1) << 30 },
    { STR_INIT("Mi"), INT64_C(1) << 20 },
    { STR_INIT("Ki"), INT64_C(1) << 10 },
    { STR_INIT("E"), INT64_C(1000000000000000000) },
    { STR_INIT("P"), INT64_C(1000000000000000) },
    { STR_INIT("T"), INT64_C(1000000000000) },
    { STR_INIT("G"), INT64_C(1000000000) },
    { STR_INIT("M"), INT64_C(1000000) },
    { STR_INIT("k"), INT64_C(1000) },
};

/* The number of leading entries that are IEC units. Output uses these, largest first. */
#define IEC_COUNT 7

/* The index of the first Kubernetes unit. */
#define KUBERNETES_FIRST 13

static bool is_number_byte(char c)
{
    return ascii_is_digit(c) || c == '.';
}

/* Consumes one number and its unit from *rest and adds it to *sum. The unit must be in
 * units[from..to). */
static bool parse_term(struct str all, struct str *rest, size_t from, size_t to, double *sum,
                       struct err *err)
{
    size_t number_end = 0;
    while (number_end < rest->n && is_number_byte(rest->p[number_end]))
        number_end++;
    size_t unit_end = number_end;
    while (unit_end < rest->n && !is_number_byte(rest->p[unit_end]))
        unit_end++;

    struct str number = str_sub(*rest, 0, number_end),
               name = str_sub(*rest, number_end, unit_end - number_end);
    double value;
    *rest = str_from(*rest, unit_end);

    if (!num_parse_f64(number, &value, NULL))
        return err_set(err, ERR_INVALID, "units: invalid %.*s", STR_ARG(all));

    for (size_t i = from; i < to; i++)
        if (str_eq(units[i].name, name)) {
            *sum += value * (double)units[i].bytes;
            return true;
        }
    return err_set(
        err, ERR_INVALID,
        "units: unknown unit %.*s in %.*s (use a unit such as B, KiB, MiB, GiB, MB, GB, Mi or Gi)",
        STR_ARG(name), STR_ARG(all));
}

static bool sum_terms(struct str all, struct str rest, size_t from, size_t to, double *sum,
                      struct err *err)
{
    *sum = 0;
    while (rest.n)
        if (!parse_term(all, &rest, from, to, sum, err))
            return false;
    return true;
}

bool size_parse(struct str text, int64_t *bytes, struct err *err)
{
    struct str rest = text;
    double sum;
    bool negative = text.n && text.p[0] == '-';
    if (text.n && (text.p[0] == '-' || text.p[0] == '+'))
        rest = str_from(rest, 1);

    if (str_eq(rest, STR("0"))) {
        *bytes = 0;
        return true;
    }
    if (rest.n == 0)
        return err_set(err, ERR_INVALID, "units: invalid %.*s", STR_ARG(text));

    /* Try the spellings GiB, Gi and GB in turn. GB is last, because Prometheus reports its error.
     * Its range of units starts at the shared "B". */
    if (!sum_terms(text, rest, 0, IEC_COUNT, &sum, &(struct err){ 0 }) &&
        !sum_terms(text, rest, KUBERNETES_FIRST, ARRAY_LEN(units), &sum, &(struct err){ 0 }) &&
        !sum_terms(text, rest, IEC_COUNT - 1, KUBERNETES_FIRST, &sum, err))
        return false;

    if (sum >= (double)INT64_MAX)
        return err_set(err, ERR_INVALID, "units: overflow parsing unit");
    *bytes = negative ? -(int64_t)sum : (int64_t)sum;
    return true;
}

void size_write(struct buf *out, int64_t bytes)
{
    uint64_t rest = bytes < 0 ? (uint64_t)0 - (uint64_t)bytes : (uint64_t)bytes;
    if (bytes < 0)
        buf_byte(out, '-');
    if (rest == 0)
        buf_c(out, "0B");

    for (size_t i = 0; i < IEC_COUNT && rest; i++) {
        uint64_t unit = (uint64_t)units[i].bytes, count = rest / unit;
        if (count == 0)
            continue;
        buf_u64(out, count);
        buf_str(out, units[i].name);
        rest -= count * unit;
    }
}

static bool size_read(struct binding *binding, struct str text, void *out, struct err *err)
{
    (void)binding;
    return size_parse(text, out, err);
}

static void size_emit(struct yaml_emitter *emitter, const void *value)
{
    struct buf text = { 0 };
    size_write(&text, *(const int64_t *)value);
    config_emit_and_free(emitter, &text);
}

static bool opt_size_read(struct binding *binding, struct str text, void *out, struct err *err)
{
    struct opt_i64 *opt = out;
    (void)binding;
    opt->set = true;
    return size_parse(text, &opt->v, err);
}

static void opt_size_emit(struct yaml_emitter *emitter, const void *value)
{
    size_emit(emitter, &((const struct opt_i64 *)value)->v);
}

const struct bind_scalar size_scalar = {
    .size = sizeof(int64_t),
    .parse = size_read,
    .emit = size_emit,
    .is_zero = config_i64_is_zero,
};
const struct bind_scalar opt_size_scalar = {
    .size = sizeof(struct opt_i64),
    .parse = opt_size_read,
    .emit = opt_size_emit,
    .is_zero = config_opt_is_zero,
};
