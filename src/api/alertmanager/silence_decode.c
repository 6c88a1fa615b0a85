/* Decodes one posted silence. All members are optional during decoding. Afterwards, the first
 * missing member is reported in upstream's order: comment, createdBy, endsAt, matchers (isRegex,
 * name and value of each), startsAt. The HTTP server limits the body size, and MATCHERS_MAX and
 * ANNOTATIONS_MAX limit the lists. */
#include "api/alertmanager/silence_decode.h"

#include "api/time_param.h"
#include "base/json/reader.h"

#define MATCHERS_MAX    1000
#define ANNOTATIONS_MAX 1000

struct posted_matcher {
    bool has_name, has_value, has_regex, is_regex, is_not_equal;
    struct str name, value;
};

struct posted {
    bool has_comment, has_created_by, has_starts, has_ends, has_matchers;
    struct silence_spec spec; /* The matchers and annotations are collected separately. */
    struct posted_matcher *matchers;
    size_t matchers_count;
    struct label *annotations;
    size_t annotations_count;
};

/* Reads a string. Returns false if the value is null or not a string. */
static bool read_str(struct json_reader *j, struct str *s)
{
    return !jr_take_null(j) && jr_str(j, s);
}

static void read_matcher(struct json_reader *j, struct posted_matcher *m)
{
    struct str key;
    bool equal;
    *m = (struct posted_matcher){ 0 };
    jr_object(j);
    while (jr_member(j, &key)) {
        if (str_eq_nocase(key, STR("name")))
            m->has_name = read_str(j, &m->name);
        else if (str_eq_nocase(key, STR("value")))
            m->has_value = read_str(j, &m->value);
        else if (str_eq_nocase(key, STR("isRegex")))
            m->has_regex = !jr_take_null(j) && jr_bool(j, &m->is_regex);
        else if (str_eq_nocase(key, STR("isEqual")))
            m->is_not_equal = !jr_take_null(j) && jr_bool(j, &equal) && !equal;
        else
            jr_skip(j);
    }
}

static bool read_matchers(struct json_reader *j, struct posted *p)
{
    p->matchers_count = 0;
    if (jr_take_null(j) || !jr_array(j))
        return false;

    while (jr_element(j)) {
        if (p->matchers_count == MATCHERS_MAX)
            return jr_fail(j, "more than %d matchers", MATCHERS_MAX);
        if (!p->matchers)
            p->matchers = arena_alloc_array(j->arena, MATCHERS_MAX, sizeof *p->matchers);
        read_matcher(j, &p->matchers[p->matchers_count++]);
    }
    return true;
}

/* Reads annotations into an array that is sorted by name. The last of any duplicates applies. */
static bool read_annotations(struct json_reader *j, struct posted *p)
{
    struct str key;
    if (jr_take_null(j)) {
        p->annotations_count = 0;
        return true;
    }

    jr_object(j);
    while (jr_member(j, &key)) {
        struct str value = STR_EMPTY;
        read_str(j, &value);
        if (p->annotations_count == ANNOTATIONS_MAX)
            return jr_fail(j, "more than %d annotations", ANNOTATIONS_MAX);
        if (!p->annotations)
            p->annotations = arena_alloc_array(j->arena, ANNOTATIONS_MAX, sizeof *p->annotations);

        size_t at = p->annotations_count;
        while (at > 0 && str_cmp(p->annotations[at - 1].name, key) > 0)
            at--;
        if (at > 0 && str_eq(p->annotations[at - 1].name, key)) {
            p->annotations[at - 1].value = value;
            continue;
        }
        memmove(&p->annotations[at + 1], &p->annotations[at],
                (p->annotations_count - at) * sizeof *p->annotations);
        p->annotations[at] = (struct label){ key, value };
        p->annotations_count++;
    }
    return !j->failed;
}

static void read_silence(struct json_reader *j, struct posted *p)
{
    struct str key;
    int32_t offset_s;
    jr_object(j);
    while (jr_member(j, &key)) {
        if (str_eq_nocase(key, STR("id")))
            read_str(j, &p->spec.id);
        else if (str_eq_nocase(key, STR("comment")))
            p->has_comment = read_str(j, &p->spec.comment);
        else if (str_eq_nocase(key, STR("createdBy")))
            p->has_created_by = read_str(j, &p->spec.created_by);
        else if (str_eq_nocase(key, STR("startsAt")))
            p->has_starts = api_datetime_read(j, &p->spec.starts_at, &offset_s);
        else if (str_eq_nocase(key, STR("endsAt")))
            p->has_ends = api_datetime_read(j, &p->spec.ends_at, &offset_s);
        else if (str_eq_nocase(key, STR("matchers")))
            p->has_matchers = read_matchers(j, p);
        else if (str_eq_nocase(key, STR("annotations")))
            read_annotations(j, p);
        else
            jr_skip(j);
    }
}

/* Returns the path of the first missing required member, or an empty string. */
static struct str first_missing(struct arena *a, const struct posted *p)
{
    if (!p->has_comment)
        return STR("comment");
    if (!p->has_created_by)
        return STR("createdBy");
    if (!p->has_ends)
        return STR("endsAt");
    if (!p->has_matchers)
        return STR("matchers");

    for (size_t i = 0; i < p->matchers_count; i++) {
        const struct posted_matcher *m = &p->matchers[i];
        const char *missing = !m->has_regex   ? "isRegex"
                              : !m->has_name  ? "name"
                              : !m->has_value ? "value"
                                              : NULL;
        if (missing)
            return arena_printf(a, "matchers.%zu.%s", i, missing);
    }
    return p->has_starts ? STR_EMPTY : STR("startsAt");
}

static struct matchers *matchers_of(struct arena *a, const struct posted *p)
{
    struct matchers *set = ARENA_NEW(a, struct matchers);
    *set = (struct matchers){ arena_alloc_array(a, p->matchers_count, sizeof *set->v),
                              p->matchers_count };
    for (size_t i = 0; i < set->n; i++) {
        const struct posted_matcher *m = &p->matchers[i];
        enum match_op op = m->is_regex ? (m->is_not_equal ? MATCH_NRE : MATCH_RE)
                                       : (m->is_not_equal ? MATCH_NE : MATCH_EQ);
        set->v[i] = (struct matcher){ .op = op, .name = m->name, .value = m->value };
    }
    return set;
}

bool silence_decode(struct arena *a, struct str body, struct silence_spec *spec,
                    struct api_rejection *rejection)
{
    struct json_reader j;
    struct posted p = { .spec = { .id = STR_EMPTY, .sets_count = 1 } };
    struct err err = { 0 };
    if (str_trim(body).n == 0)
        return api_reject(rejection, 422, 602, STR("silence in body is required"));

    json_reader_init(&j, body, a);
    if (!jr_take_null(&j))
        read_silence(&j, &p);
    if (!jr_finish_first(&j, &err))
        return api_reject(
            rejection, 400, 400,
            arena_printf(a, "parsing silence body from \"\" failed, because %s", err.text));

    struct str missing = first_missing(a, &p);
    bool before_matchers = !p.has_comment || !p.has_created_by || !p.has_ends;
    if (p.has_matchers && p.matchers_count == 0 && !before_matchers)
        return api_reject(rejection, 422, 612,
                          STR("matchers in body should have at least 1 items"));
    if (missing.n)
        return api_reject(rejection, 422, 602,
                          arena_printf(a, "%.*s in body is required", STR_ARG(missing)));

    *spec = p.spec;
    spec->sets = matchers_of(a, &p);
    spec->annotations = (struct labels){ p.annotations, p.annotations_count };
    return true;
}

bool silence_check_times(const struct silence_spec *spec, struct wire_time now, struct err *err)
{
    if (wire_time_cmp(spec->starts_at, spec->ends_at) >= 0)
        return err_set(err, ERR_INVALID,
                       "Failed to create silence: start time must be before end time");
    if (wire_time_cmp(spec->ends_at, now) < 0)
        return err_set(err, ERR_INVALID, "Failed to create silence: end time can't be in the past");
    return true;
}
