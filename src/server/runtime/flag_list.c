/* Converts the parsed values of flags back to text. */
#include "server/runtime/flag_list.h"

#include "base/num.h"
#include "model/duration.h"
#include "model/sizes.h"

#include <stdlib.h>

static int by_name(const void *a, const void *b)
{
    return str_cmp(((const struct http_param *)a)->name, ((const struct http_param *)b)->name);
}

static struct str flag_text(struct arena *a, const void *values, const struct flag *f)
{
    const char *field = (const char *)values + f->offset;
    struct buf b = { 0 };
    switch (f->kind) {
    case FLAG_BOOL:
        return *(const bool *)(const void *)field ? STR("true") : STR("false");
    case FLAG_STR:
    case FLAG_ENUM:
    case FLAG_EXISTING_FILE:
        return *(const struct str *)(const void *)field;
    case FLAG_STRS: {
        const struct str_list *l = (const struct str_list *)(const void *)field;
        for (size_t i = 0; i < l->n; i++)
            buf_printf(&b, "%s%.*s", i ? "," : "", STR_ARG(l->v[i]));
        break;
    }
    case FLAG_I64:
        buf_i64(&b, *(const int64_t *)(const void *)field);
        break;
    case FLAG_F64:
        num_write_f64(&b, *(const double *)(const void *)field, 'g', -1);
        break;
    case FLAG_GO_DURATION:
        go_duration_write(&b, *(const int64_t *)(const void *)field);
        break;
    case FLAG_BYTES:
        size_write(&b, *(const int64_t *)(const void *)field);
        break;
    case FLAG_PROM_DURATION:
        duration_write(&b, *(const int64_t *)(const void *)field);
        break;
    case FLAG_HEADING:
        break;
    }
    return arena_str_take(a, &b);
}

const struct http_param *flag_values(struct arena *a, const struct command *c, const void *values,
                                     size_t *count)
{
    struct http_param *v = arena_alloc_array(a, c->flags_count, sizeof *v);
    *count = 0;
    for (size_t i = 0; i < c->flags_count; i++) {
        if (c->flags[i].kind == FLAG_HEADING)
            continue;
        const struct str text = flag_text(a, values, &c->flags[i]);
        v[(*count)++] =
            (struct http_param){ str_c(c->flags[i].name),
                                 c->flags[i].secret && text.n ? STR("<secret>") : text };
    }
    qsort(v, *count, sizeof *v, by_name);
    return v;
}

const struct api_flag *flag_list(struct arena *a, const struct command *c, const void *values,
                                 size_t values_bytes, size_t *count)
{
    char name[] = "tocsin", *argv[] = { name, NULL };
    void *defaults = arena_alloc(a, values_bytes);
    struct err err = { 0 };
    bool ok = command_line_parse(&(struct command_line){ .arena = a, .values = defaults }, c, 1,
                                 argv, &err);
    ASSERT(ok); /* Parsing cannot fail, because no flag is required. */

    const struct http_param *given = flag_values(a, c, values, count),
                            *default_values = flag_values(a, c, defaults, count);
    struct api_flag *v = arena_alloc_array(a, *count, sizeof *v);
    for (size_t i = 0; i < *count; i++)
        v[i] = (struct api_flag){ given[i].name, given[i].value, default_values[i].value };
    return v;
}
