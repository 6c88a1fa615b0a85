/* Evaluates a selector against an inverted index.
 *
 * A series without a label is treated as having the empty value, but the index has no postings
 * for that value. Each matcher is therefore described by its exceptions: the label values for
 * which its verdict differs from its verdict on the empty value. If the matcher rejects the empty
 * value, it selects exactly the series with such a value. Otherwise it selects all other series.
 * Negating a matcher swaps these two roles and leaves the exceptions as they are.
 *
 * The result is the intersection of the sets of the first kind, or all series if there are none,
 * minus the sets of the second kind.
 *
 * A selection cannot be interrupted, and in the head it delays the creation of series. The work is
 * bounded by MATCHERS_MAX, and by SCANS_MAX for matchers that read all values of their label. */
#include "tsdb/block/index/postings.h"

enum { MATCHERS_MAX = 4096, SCANS_MAX = 256 };

/* How the exceptions of a matcher are found. */
enum lookup {
    LOOKUP_NOTHING,  /* there are none */
    LOOKUP_VALUE,    /* the matcher's value is the only one */
    LOOKUP_LITERALS, /* the regular expression lists them */
    LOOKUP_ANY,      /* every value of the label is one */
    LOOKUP_SCAN,     /* each value of the label has to be tested */
};

struct term {
    const struct matcher *matcher;
    bool excludes; /* the matcher accepts the empty value, so it rejects its exceptions */
    enum lookup lookup;
    struct str prefix;        /* LOOKUP_SCAN: all exceptions start with this */
    struct str_list literals; /* LOOKUP_LITERALS */
};

struct selection {
    struct postings_source *source;
    struct arena *arena;
    size_t scans;
    struct postings **included, **excluded;
    size_t included_count, excluded_count;
};

static struct term term_of(const struct matcher *m)
{
    struct term t = {
        .matcher = m,
        .excludes = matcher_matches_value(m, STR_EMPTY),
        .lookup = LOOKUP_SCAN,
        .prefix = STR_EMPTY,
    };

    if (m->op == MATCH_EQ || m->op == MATCH_NE) {
        t.lookup = m->value.n > 0 ? LOOKUP_VALUE : LOOKUP_ANY;
    } else if (str_eq(m->value, STR(".*"))) {
        t.lookup = LOOKUP_NOTHING;
    } else if (str_eq(m->value, STR(".+"))) {
        t.lookup = LOOKUP_ANY;
    } else if (t.excludes == (m->op == MATCH_NRE)) {
        /* The expression does not match the empty value, so the exceptions are its matches. */
        t.prefix = regex_prefix(m->re);
        t.literals.n = regex_literals(m->re, &t.literals.v);
        if (t.literals.n > 0)
            t.lookup = LOOKUP_LITERALS;
    }
    return t;
}

static bool is_exception(const void *term, struct str value)
{
    const struct term *t = term;
    return matcher_matches_value(t->matcher, value) != t->excludes;
}

/* Returns the series whose label value is an exception of the term, or NULL on failure. */
static struct postings *find_exceptions(struct selection *s, const struct term *t, struct err *err)
{
    const struct postings_source_ops *ops = s->source->ops;
    struct str name = t->matcher->name;
    struct value_list lists = { .arena = s->arena };
    bool ok = true;

    switch (t->lookup) {
    case LOOKUP_NOTHING:
        break;
    case LOOKUP_VALUE:
        return ops->equal(s->source, s->arena, name, t->matcher->value, err);
    case LOOKUP_LITERALS:
        for (size_t i = 0; ok && i < t->literals.n; i++)
            ok = value_list_add(&lists,
                                ops->equal(s->source, s->arena, name, t->literals.v[i], err), err);
        break;
    case LOOKUP_ANY:
    case LOOKUP_SCAN:
        if (++s->scans > SCANS_MAX)
            ok = err_set(err, ERR_LIMIT,
                         "a selector has more than %d matchers that search the values of a label",
                         SCANS_MAX);
        else
            ok = ops->values(s->source, name, t->prefix,
                             t->lookup == LOOKUP_SCAN ? is_exception : NULL, t, &lists, err);
        break;
    }
    return ok ? postings_union(s->arena, lists.v, lists.n, err) : NULL;
}

/* Returns the intersection of the included sets without the excluded ones, or NULL on failure. */
static struct postings *combine(const struct selection *s, struct err *err)
{
    struct postings *result = s->included_count > 0
                                  ? postings_and(s->arena, s->included, s->included_count)
                                  : s->source->ops->all(s->source, s->arena, err);

    for (size_t i = 0; result && i < s->excluded_count; i++)
        result = postings_without(s->arena, result, s->excluded[i]);
    return result;
}

struct postings *postings_for_matchers(struct postings_source *source, struct arena *a,
                                       const struct matchers *ms, struct err *err)
{
    if (ms->n > MATCHERS_MAX) {
        err_set(err, ERR_LIMIT, "a selector has more than %d matchers", MATCHERS_MAX);
        return NULL;
    }

    /* An empty included set decides the result. Terms that can show this with at most one lookup
     * go first, so that they can make the scans unnecessary. */
    struct term *terms = arena_alloc_array(a, ms->n, sizeof *terms);
    size_t cheap_count = 0;
    for (size_t i = 0; i < ms->n; i++) {
        const struct term t = term_of(&ms->v[i]);
        size_t at = !t.excludes && t.lookup <= LOOKUP_VALUE ? cheap_count++ : i;
        memmove(&terms[at + 1], &terms[at], (i - at) * sizeof *terms);
        terms[at] = t;
    }

    struct selection s = {
        .source = source,
        .arena = a,
        .included = arena_alloc_array(a, ms->n, sizeof(struct postings *)),
        .excluded = arena_alloc_array(a, ms->n, sizeof(struct postings *)),
    };
    for (size_t i = 0; i < ms->n; i++) {
        struct postings *series = find_exceptions(&s, &terms[i], err);
        if (!series || (series->kind == POSTINGS_EMPTY && !terms[i].excludes))
            return series;
        if (terms[i].excludes)
            s.excluded[s.excluded_count++] = series;
        else
            s.included[s.included_count++] = series;
    }
    return combine(&s, err);
}
