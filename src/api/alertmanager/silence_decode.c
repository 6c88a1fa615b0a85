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

struct posted_silence {
    bool has_comment, has_created_by, has_starts, has_ends, has_matchers;
    struct silence_spec spec; /* The matchers and annotations are collected separately. */
    struct posted_matcher *matchers;
    size_t matchers_count;
    struct label *annotations;
    size_t annotations_count;
};

/* Reads a string. Returns false if the value is null or not a string. */
static bool read_str(struct json_reader *reader, struct str *s)
{
    return !jr_take_null(reader) && jr_str(reader, s);
}

static void read_matcher(struct json_reader *reader, struct posted_matcher *matcher)
{
    struct str key;
    bool equal;
    *matcher = (struct posted_matcher){ 0 };
    jr_object(reader);
    while (jr_member(reader, &key)) {
        if (str_eq_nocase(key, STR("name")))
            matcher->has_name = read_str(reader, &matcher->name);
        else if (str_eq_nocase(key, STR("value")))
            matcher->has_value = read_str(reader, &matcher->value);
        else if (str_eq_nocase(key, STR("isRegex")))
            matcher->has_regex = !jr_take_null(reader) && jr_bool(reader, &matcher->is_regex);
        else if (str_eq_nocase(key, STR("isEqual")))
            matcher->is_not_equal = !jr_take_null(reader) && jr_bool(reader, &equal) && !equal;
        else
            jr_skip(reader);
    }
}

static bool read_matchers(struct json_reader *reader, struct posted_silence *posted)
{
    posted->matchers_count = 0;
    if (jr_take_null(reader) || !jr_array(reader))
        return false;

    while (jr_element(reader)) {
        if (posted->matchers_count == MATCHERS_MAX)
            return jr_fail(reader, "more than %d matchers", MATCHERS_MAX);
        if (!posted->matchers)
            posted->matchers =
                arena_alloc_array(reader->arena, MATCHERS_MAX, sizeof *posted->matchers);
        read_matcher(reader, &posted->matchers[posted->matchers_count++]);
    }
    return true;
}

/* Reads annotations into an array that is sorted by name. The last of any duplicates applies. */
static bool read_annotations(struct json_reader *reader, struct posted_silence *posted)
{
    struct str key;
    if (jr_take_null(reader)) {
        posted->annotations_count = 0;
        return true;
    }

    jr_object(reader);
    while (jr_member(reader, &key)) {
        struct str value = STR_EMPTY;
        read_str(reader, &value);
        if (posted->annotations_count == ANNOTATIONS_MAX)
            return jr_fail(reader, "more than %d annotations", ANNOTATIONS_MAX);
        if (!posted->annotations)
            posted->annotations =
                arena_alloc_array(reader->arena, ANNOTATIONS_MAX, sizeof *posted->annotations);

        size_t at = posted->annotations_count;
        while (at > 0 && str_cmp(posted->annotations[at - 1].name, key) > 0)
            at--;
        if (at > 0 && str_eq(posted->annotations[at - 1].name, key)) {
            posted->annotations[at - 1].value = value;
            continue;
        }
        memmove(&posted->annotations[at + 1], &posted->annotations[at],
                (posted->annotations_count - at) * sizeof *posted->annotations);
        posted->annotations[at] = (struct label){ key, value };
        posted->annotations_count++;
    }
    return !reader->failed;
}

static void read_silence(struct json_reader *reader, struct posted_silence *posted)
{
    struct str key;
    int32_t offset_s;
    jr_object(reader);
    while (jr_member(reader, &key)) {
        if (str_eq_nocase(key, STR("id")))
            read_str(reader, &posted->spec.id);
        else if (str_eq_nocase(key, STR("comment")))
            posted->has_comment = read_str(reader, &posted->spec.comment);
        else if (str_eq_nocase(key, STR("createdBy")))
            posted->has_created_by = read_str(reader, &posted->spec.created_by);
        else if (str_eq_nocase(key, STR("startsAt")))
            posted->has_starts = api_datetime_read(reader, &posted->spec.starts_at, &offset_s);
        else if (str_eq_nocase(key, STR("endsAt")))
            posted->has_ends = api_datetime_read(reader, &posted->spec.ends_at, &offset_s);
        else if (str_eq_nocase(key, STR("matchers")))
            posted->has_matchers = read_matchers(reader, posted);
        else if (str_eq_nocase(key, STR("annotations")))
            read_annotations(reader, posted);
        else
            jr_skip(reader);
    }
}

/* Returns the path of the first missing required member, or an empty string. */
static struct str first_missing(struct arena *arena, const struct posted_silence *posted)
{
    if (!posted->has_comment)
        return STR("comment");
    if (!posted->has_created_by)
        return STR("createdBy");
    if (!posted->has_ends)
        return STR("endsAt");
    if (!posted->has_matchers)
        return STR("matchers");

    for (size_t i = 0; i < posted->matchers_count; i++) {
        const struct posted_matcher *matcher = &posted->matchers[i];
        if (!matcher->has_regex)
            return arena_printf(arena, "matchers.%zu.isRegex", i);
        if (!matcher->has_name)
            return arena_printf(arena, "matchers.%zu.name", i);
        if (!matcher->has_value)
            return arena_printf(arena, "matchers.%zu.value", i);
    }
    return posted->has_starts ? STR_EMPTY : STR("startsAt");
}

static enum match_op operator_of(const struct posted_matcher *matcher)
{
    if (matcher->is_regex)
        return matcher->is_not_equal ? MATCH_NRE : MATCH_RE;
    return matcher->is_not_equal ? MATCH_NE : MATCH_EQ;
}

static struct matchers *matchers_of(struct arena *arena, const struct posted_silence *posted)
{
    struct matchers *set = ARENA_NEW(arena, struct matchers);
    *set = (struct matchers){ arena_alloc_array(arena, posted->matchers_count, sizeof *set->v),
                              posted->matchers_count };
    for (size_t i = 0; i < set->n; i++) {
        const struct posted_matcher *matcher = &posted->matchers[i];
        set->v[i] = (struct matcher){ .op = operator_of(matcher),
                                      .name = matcher->name,
                                      .value = matcher->value };
    }
    return set;
}

bool silence_decode(struct arena *arena, struct str body, struct silence_spec *spec,
                    struct api_rejection *rejection)
{
    struct json_reader reader;
    struct posted_silence posted = { .spec = { .id = STR_EMPTY, .sets_count = 1 } };
    struct err err = { 0 };
    if (str_trim(body).n == 0)
        return api_reject(rejection, 422, API_CODE_REQUIRED, STR("silence in body is required"));

    json_reader_init(&reader, body, arena);
    if (!jr_take_null(&reader))
        read_silence(&reader, &posted);
    if (!jr_finish_first(&reader, &err))
        return api_reject(
            rejection, 400, 400,
            arena_printf(arena, "parsing silence body from \"\" failed, because %s", err.text));

    struct str missing = first_missing(arena, &posted);

    /* Errors are reported in the order of the members, and these three precede `matchers`. */
    bool lacks_earlier_member = !posted.has_comment || !posted.has_created_by || !posted.has_ends;
    if (posted.has_matchers && posted.matchers_count == 0 && !lacks_earlier_member)
        return api_reject(rejection, 422, API_CODE_TOO_FEW_ITEMS,
                          STR("matchers in body should have at least 1 items"));
    if (missing.n)
        return api_reject(rejection, 422, API_CODE_REQUIRED,
                          arena_printf(arena, "%.*s in body is required", STR_ARG(missing)));

    *spec = posted.spec;
    spec->sets = matchers_of(arena, &posted);
    spec->annotations = (struct labels){ posted.annotations, posted.annotations_count };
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
