/* Tests which lookups a selector makes in a postings source, and which series it returns. */
#include "unit/tsdb/block/fixture.h"

#include "tsdb/block/index/postings.h"

/* Series i has a=values[i % 4] and b=values[i / 4]. The first value means that the label is absent.
 */
enum { SERIES = 16 };
static const char *const values[] = { "", "x", "xy", "y" };
static struct buf requested;

static struct str value_of(uint32_t series, struct str name)
{
    return str_c(values[name.p[0] == 'a' ? series % 4 : name.p[0] == 'b' ? series / 4 : 0]);
}

static struct postings *list_of(struct str name, struct str value)
{
    uint32_t *v = arena_alloc_array(&w.arena, SERIES, sizeof *v);
    size_t n = 0;
    for (uint32_t i = 0; i < SERIES; i++)
        if (!name.n || (value.n && str_eq(value_of(i, name), value)))
            v[n++] = i;
    return postings_list(&w.arena, v, n);
}

static struct postings *equal(struct postings_source *s, struct arena *a, struct str name,
                              struct str value, struct err *err)
{
    (void)s, (void)a;
    buf_printf(&requested, "%.*s=%.*s ", STR_ARG(name), STR_ARG(value));
    return is_sound(err) ? list_of(name, value) : NULL;
}

static struct postings *all(struct postings_source *s, struct arena *a, struct err *err)
{
    (void)s, (void)a;
    buf_c(&requested, "all ");
    return is_sound(err) ? list_of(STR_EMPTY, STR_EMPTY) : NULL;
}

static bool scan(struct postings_source *s, struct str name, struct str prefix,
                 value_wanted *wanted, const void *arg, struct value_list *out, struct err *err)
{
    (void)s;
    buf_printf(&requested, "%.*s:%.*s%s ", STR_ARG(name), STR_ARG(prefix), wanted ? "?" : "*");
    for (size_t i = 1; i < ARRAY_LEN(values); i++)
        if (str_starts(str_c(values[i]), prefix) && (!wanted || wanted(arg, str_c(values[i]))))
            assert_true(value_list_add(out, list_of(name, str_c(values[i])), err));
    return is_sound(err);
}

static struct matchers selector;
static struct rwlock *source_lock; /* With a lock, a selector is evaluated in steps. */

/* Evaluates `selector` and compares the result with matching every series directly. Records the
 * lookups in `requested`. Returns false if the selection fails. */
static bool select_series(void)
{
    static const struct postings_source_ops ops = { equal, all, scan };
    struct postings_source source = { .ops = &ops, .lock = source_lock };
    buf_deinit(&requested);
    struct postings *p = postings_for_matchers(&source, &w.arena, &selector, &w.err);
    for (uint32_t i = 0; p && i < SERIES; i++) {
        bool accepted = true;
        for (size_t k = 0; k < selector.n; k++)
            accepted &= matcher_matches_value(&selector.v[k], value_of(i, selector.v[k].name));
        assert_true(!accepted || (postings_next(p) && p->at == i));
    }
    assert_false(p && postings_next(p));
    return p;
}

/* Each case is a selector and its lookups in order. "a=x" fetches one postings list, and "all" the
 * list of all series. "a:*" scans all values of a, "a:?" filters them, and "a:x?" filters those
 * with the prefix x. No series has the label c, so requiring it ends the selection early. */
static void selector_makes_only_necessary_index_lookups(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        { "{}", "all " },
        { "a=x", "a=x " },
        { "a=\"\"", "a:* all " },
        { "a!=x", "a=x all " },
        { "a!=\"\"", "a:* " },
        { "a=~\".*\"", "all " },
        { "a!~\".*\",b=~\".+\"", "" },
        { "a=~\".+\"", "a:* " },
        { "a!~\".+\"", "a:* all " },
        { "a=~\"x|y\"", "a=x a=y " },
        { "a!~\"x|y\"", "a=x a=y all " },
        { "a=~\"|x\"", "a:? all " },
        { "a!~\"|x\"", "a:? " },
        { "a=~\"x.*\"", "a:x? " },
        { "a!~\"x.*\"", "a:x? all " },
        { "a!=x,a=~\".+\"", "a=x a:* " },
        { "a=~\"|x\",a=~\".+\"", "a:? a:* " },
        { "a=\"\",a=~\".+\"", "a:* a:* " },
        { "a!=y,a=~\"x.*\",b=y", "b=y a=y a:x? " },
        { "a=~\".+\",c=x,b=y", "c=x " },
        { "c=~\".+\",a!=x", "c:* " },
        { "c!=x,a!=x,b!=y", "c=x a=x b=y all " },
        { "a=\"\",b=~\"x.*\",b=x", "b=x a:* b:x? " },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        assert_true(
            matchers_parse(&w.arena, MATCHER_UTF8, str_c(cases[i][0]), &selector, NULL, &w.err));
        check_each_fault_is_reported(select_series);
        assert_text(text_of("%s: %s", cases[i][0], taken(&requested)),
                    text_of("%s: %s", cases[i][0], cases[i][1]).p);
        matchers_deinit(&selector);
    }
}

/* Combines two label names, four operators and nine values into pairs of matchers. select_series()
 * compares each result with direct matching, with and without a lock on the source. */
static void matcher_pairs_select_intersection_of_postings(void **state)
{
    (void)state;
    static const char *const texts[] = { "", "x", "z", ".*", ".+", "x|y", "|x", "x.*", ".*y" };
    enum { KINDS = 2 * 4 * ARRAY_LEN(texts) };
    static struct rwlock lock = { PTHREAD_RWLOCK_INITIALIZER };
    struct matcher kinds[KINDS];
    for (size_t i = 0; i < KINDS; i++)
        assert_true(matcher_init(&kinds[i], (enum match_op)(i / 2 % 4), i % 2 ? STR("a") : STR("b"),
                                 str_c(texts[i / 8]), &w.err));
    for (size_t i = 0; i < KINDS * KINDS; i += 2) {
        struct matcher two[] = { kinds[i % KINDS], kinds[i / KINDS] };
        selector = (struct matchers){ two, 2 };
        assert_true(select_series());
        source_lock = &lock;
        assert_true(select_series());
        source_lock = NULL;
        arena_reset(&w.arena);
    }
    matchers_deinit(&(struct matchers){ kinds, KINDS });
    buf_deinit(&requested);
}

static bool select_by_many(size_t n, struct str value)
{
    selector = (struct matchers){ arena_alloc_array(&w.arena, n, sizeof *selector.v), n };
    for (size_t i = 0; i < n; i++)
        selector.v[i] = (struct matcher){ MATCH_EQ, STR("c"), value, NULL };
    return select_series();
}

static void index_selector_limits_the_number_of_matchers(void **state)
{
    (void)state;
    assert_true(select_by_many(4096, STR("x")));
    assert_rejected(select_by_many(4097, STR("x")), ERR_LIMIT,
                    "a selector has more than 4096 matchers");
    assert_true(select_by_many(4096, STR("")));
    buf_deinit(&requested);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        FIXTURE_TEST(selector_makes_only_necessary_index_lookups),
        FIXTURE_TEST(matcher_pairs_select_intersection_of_postings),
        FIXTURE_TEST(index_selector_limits_the_number_of_matchers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
