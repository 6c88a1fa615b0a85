/* Parses the JSON response to an instant query into samples and warnings. */
#include "thanos/query_response.h"

#include "base/json/reader.h"
#include "base/num.h"

#define WARNINGS_MAX 20 /* A response may have a warning for every series. */

struct element_list {
    struct rule_element *v;
    size_t n, capacity;
};

static struct rule_element *add_element(struct arena *a, struct element_list *elements)
{
    ARENA_RESERVE(a, elements->v, elements->capacity, elements->n + 1);
    elements->v[elements->n] = (struct rule_element){ 0 };
    return &elements->v[elements->n++];
}

/* Parses a point of the form [time, "value"]. */
static void read_point(struct json_reader *reader, double *value)
{
    struct str text = STR_EMPTY;
    double ignored_time;
    size_t count = 0;
    jr_array(reader);
    for (; jr_element(reader); count++) {
        if (count == 0)
            jr_f64(reader, &ignored_time);
        else
            jr_str(reader, &text);
    }

    if (count != 2)
        jr_fail(reader, "a time and a value are expected");
    else if (!reader->failed && !num_parse_f64(text, value, NULL))
        jr_fail(reader, "\"%.*s\" is not a valid number", STR_ARG(text));
}

static void read_sample(struct json_reader *reader, struct arena *a, struct element_list *elements)
{
    struct rule_element *element = add_element(a, elements);
    struct str key;
    bool is_float = false;

    jr_object(reader);
    while (jr_member(reader, &key)) {
        if (str_eq(key, STR("metric"))) {
            labels_read_json(reader, a, &element->labels);
        } else if (str_eq(key, STR("value"))) {
            read_point(reader, &element->v);
            is_float = true;
        } else {
            jr_skip(reader);
        }
    }
    if (!is_float) /* Histograms are omitted. */
        elements->n--;
}

static bool read_result(struct arena *a, struct str type, struct str result,
                        struct element_list *elements, struct err *err)
{
    struct json_reader reader;
    json_reader_init(&reader, result, a);
    if (str_eq(type, STR("scalar"))) {
        read_point(&reader, &add_element(a, elements)->v);
    } else if (str_eq(type, STR("vector"))) {
        jr_array(&reader);
        while (jr_element(&reader))
            read_sample(&reader, a, elements);
    } else {
        return err_set(err, ERR_INVALID, "unknown response type: '%.*s'", STR_ARG(type));
    }
    return jr_finish(&reader, err);
}

static void read_warnings(struct json_reader *reader, struct arena *a, struct str_list *out)
{
    struct str warning;
    if (jr_peek(reader) != JR_ARRAY) {
        jr_skip(reader);
        return;
    }
    jr_array(reader);
    struct str *warnings = arena_alloc_array(a, WARNINGS_MAX, sizeof *warnings);
    out->v = warnings;
    while (jr_element(reader) && jr_str(reader, &warning))
        if (out->n < WARNINGS_MAX)
            warnings[out->n++] = warning;
}

bool query_response_read(struct arena *a, struct str body, struct rule_elements *out,
                         struct str_list *warnings, struct err *err)
{
    struct json_reader reader;
    struct str key, type = STR_EMPTY, result = STR_EMPTY, error_text = STR_EMPTY;
    struct element_list elements = { 0 };
    *warnings = (struct str_list){ 0 };

    json_reader_init(&reader, body, a);
    jr_object(&reader);
    while (jr_member(&reader, &key)) {
        if (str_eq(key, STR("error")) && jr_peek(&reader) == JR_STRING) {
            jr_str(&reader, &error_text);
        } else if (str_eq(key, STR("warnings"))) {
            read_warnings(&reader, a, warnings);
        } else if (str_eq(key, STR("data")) && jr_peek(&reader) == JR_OBJECT) {
            jr_object(&reader);
            while (jr_member(&reader, &key))
                if (str_eq(key, STR("resultType")))
                    jr_str(&reader, &type);
                else if (str_eq(key, STR("result")))
                    jr_raw(&reader, &result);
                else
                    jr_skip(&reader);
        } else {
            jr_skip(&reader);
        }
    }

    if (!jr_finish(&reader, err))
        return false;
    if (error_text.n)
        return err_set(err, ERR_INVALID, "%.*s", STR_ARG(error_text));

    bool ok = read_result(a, type, result, &elements, err);
    *out = (struct rule_elements){ elements.v, elements.n };
    return ok;
}
