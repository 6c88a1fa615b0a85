/* Parses the JSON response to an instant query into samples and warnings. */
#include "thanos/query_response.h"

#include "base/json/reader.h"
#include "base/num.h"

#define WARNINGS_MAX 20 /* A response may have a warning for every series. */

struct element_list {
    struct rule_element *v;
    size_t n, capacity;
};

static struct rule_element *add_element(struct arena *a, struct element_list *l)
{
    ARENA_RESERVE(a, l->v, l->capacity, l->n + 1);
    l->v[l->n] = (struct rule_element){ 0 };
    return &l->v[l->n++];
}

/* Parses a point of the form [time, "value"]. */
static void read_point(struct json_reader *r, double *v)
{
    struct str text = STR_EMPTY;
    double t;
    size_t n = 0;
    jr_array(r);
    for (; jr_element(r); n++) {
        if (n == 0)
            jr_f64(r, &t);
        else
            jr_str(r, &text);
    }

    if (n != 2)
        jr_fail(r, "a time and a value are expected");
    else if (!r->failed && !num_parse_f64(text, v, NULL))
        jr_fail(r, "\"%.*s\" is not a valid number", STR_ARG(text));
}

static void read_sample(struct json_reader *r, struct arena *a, struct element_list *l)
{
    struct rule_element *x = add_element(a, l);
    struct str key;
    bool is_float = false;

    jr_object(r);
    while (jr_member(r, &key)) {
        if (str_eq(key, STR("metric"))) {
            labels_read_json(r, a, &x->labels);
        } else if (str_eq(key, STR("value"))) {
            read_point(r, &x->v);
            is_float = true;
        } else {
            jr_skip(r);
        }
    }
    l->n -= !is_float;
}

static bool read_result(struct arena *a, struct str type, struct str result, struct element_list *l,
                        struct err *err)
{
    struct json_reader r;
    json_reader_init(&r, result, a);
    if (str_eq(type, STR("scalar"))) {
        read_point(&r, &add_element(a, l)->v);
    } else if (str_eq(type, STR("vector"))) {
        jr_array(&r);
        while (jr_element(&r))
            read_sample(&r, a, l);
    } else {
        return err_set(err, ERR_INVALID, "unknown response type: '%.*s'", STR_ARG(type));
    }
    return jr_finish(&r, err);
}

static void read_warnings(struct json_reader *r, struct arena *a, struct str_list *out)
{
    struct str one;
    if (jr_peek(r) != JR_ARRAY) {
        jr_skip(r);
        return;
    }
    jr_array(r);
    struct str *v = arena_alloc_array(a, WARNINGS_MAX, sizeof *v);
    out->v = v;
    while (jr_element(r) && jr_str(r, &one))
        if (out->n < WARNINGS_MAX)
            v[out->n++] = one;
}

bool query_response_read(struct arena *a, struct str body, struct rule_elements *out,
                         struct str_list *warnings, struct err *err)
{
    struct json_reader r;
    struct str key, type = STR_EMPTY, result = STR_EMPTY, error_text = STR_EMPTY;
    struct element_list l = { 0 };
    *warnings = (struct str_list){ 0 };

    json_reader_init(&r, body, a);
    jr_object(&r);
    while (jr_member(&r, &key)) {
        if (str_eq(key, STR("error")) && jr_peek(&r) == JR_STRING) {
            jr_str(&r, &error_text);
        } else if (str_eq(key, STR("warnings"))) {
            read_warnings(&r, a, warnings);
        } else if (str_eq(key, STR("data")) && jr_peek(&r) == JR_OBJECT) {
            jr_object(&r);
            while (jr_member(&r, &key))
                if (str_eq(key, STR("resultType")))
                    jr_str(&r, &type);
                else if (str_eq(key, STR("result")))
                    jr_raw(&r, &result);
                else
                    jr_skip(&r);
        } else {
            jr_skip(&r);
        }
    }

    if (!jr_finish(&r, err))
        return false;
    if (error_text.n)
        return err_set(err, ERR_INVALID, "%.*s", STR_ARG(error_text));

    bool ok = read_result(a, type, result, &l, err);
    *out = (struct rule_elements){ l.v, l.n };
    return ok;
}
