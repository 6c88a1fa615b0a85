/* Tests the limits and the cache of a refresh, with a provider that each test controls. */
#include "discovery/refresh.h"
#include "unit/discovery/mechanism_fixture.h"

struct config {
    struct provider_config common;
};
static const struct bind fields[] = { PROVIDER_REFRESH(struct config, "1m") };
static struct discovery_kind kind = { PROVIDER_BIND(struct config, fields, "test", NULL),
                                      .name = "test" };

static size_t requests_wanted;
static struct err seen;

static void begin(struct sd_fixture *h,
                  enum refresh_next (*step)(struct refresh *r, struct err *err),
                  size_t request_count)
{
    kind.refresh = step;
    requests_wanted = request_count;
    seen = (struct err){ 0 };
    sd_fixture_begin(h, &kind, "{}");
    sd_fixture_start(h);
}

static size_t count(const struct sd_request *a)
{
    return a ? 1 + count(a->next) : 0;
}

/* Runs one round without requests and one with requests, and then finishes. */
static enum refresh_next request_many(struct refresh *r, struct err *err)
{
    struct str body;
    (void)err;
    for (size_t i = 0; r->round == 1 && i < requests_wanted; i++)
        refresh_getf(r, "/%zu/", i);
    for (size_t i = 0; r->round == 2 && i < r->completed_count; i++)
        assert_true(refresh_body(r, i, &body, &seen) || i == 1);
    return r->round < 2 ? REFRESH_PENDING : REFRESH_DONE;
}

static void sd_refresh_runs_sixteen_requests_concurrently_in_order(void **state)
{
    struct sd_fixture h;
    (void)state;
    begin(&h, request_many, 19);
    assert_int_equal(count(h.m->requests), 16);
    sd_fixture_reply(&h, "/3/", "");
    assert_int_equal(count(h.m->requests), 16);
    assert_true(str_eq(h.m->requests->url, STR("/16/")));
    struct sd_request *flying = sd_fixture_pop_request(&h, "/0/");
    mechanism_stop(h.m);
    assert_true(!h.m->requests && h.m->dropped == flying && !flying->next);
    h.m->type = &(struct mechanism_type){ 0 }; /* The mechanism has already been stopped. */
    sd_fixture_end(&h);
}

static void sd_refresh_with_too_many_requests_fails(void **state)
{
    (void)state;
    for (size_t more = 0; more < 2; more++) {
        struct sd_fixture h;
        begin(&h, request_many, REFRESH_REQUESTS_MAX + more);
        const struct str labels[] = { STR("job"), STR("test") };
        assert_int_equal(count(h.m->requests), more ? 0 : 16);
        assert_int_equal(counter_get(metric_vec_counter(h.env.stats->refresh_failures, labels)),
                         more);
        sd_fixture_end(&h);
    }
}

/* Responds with a body of the given size, whose content is never read. */
static void respond_with(struct sd_fixture *h, const char *part, size_t bytes)
{
    struct sd_request *a = sd_fixture_pop_request(h, part);
    a->response = (struct sd_response){ .arrived = true, .status = 200 };
    buf_byte(&a->response.body, 'x');
    a->response.body.n = bytes;
    h->m->type->on_response(sd_fixture_enter(h), a);
}

static void byte_limit_covers_all_responses_of_an_sd_refresh(void **state)
{
    struct sd_fixture h;
    (void)state;
    begin(&h, request_many, 2);
    for (size_t attempt = 0; attempt < 3; attempt++) {
        respond_with(&h, "/0/", REFRESH_BYTES_MAX - 1);
        respond_with(&h, "/1/", attempt < 2 ? 1 : 2);
        assert_string_equal(seen.text, attempt < 2 ? "" : "the responses exceed 256 MiB");
        sd_fixture_wake(&h);
    }
    sd_fixture_end(&h);
}

static enum refresh_next keep_many(struct refresh *r, struct err *err)
{
    (void)err;
    for (size_t i = 0; i <= REFRESH_CACHE_MAX; i++)
        refresh_cache_set(r, arena_printf(r->arena, "%zu", i), STR("first"));
    refresh_cache_set(r, STR("0"), STR("second"));
    assert_true(str_eq(refresh_cache_get(r, STR("0")), STR("second")));
    for (size_t i = 1; i <= REFRESH_CACHE_MAX; i++)
        assert_int_equal(refresh_cache_get(r, arena_printf(r->arena, "%zu", i)).n,
                         i == REFRESH_CACHE_MAX - 1 ? 0 : 5);
    return REFRESH_DONE;
}

static void full_sd_refresh_cache_replaces_last_entry(void **state)
{
    struct sd_fixture h;
    (void)state;
    begin(&h, keep_many, 0);
    assert_true(h.m->received);
    sd_fixture_end(&h);
}

static enum refresh_next find_too_much(struct refresh *r, struct err *err)
{
    (void)err;
    sd_label_put(refresh_target(r), "a", str_of("", GROUP_BUILDER_BYTES_MAX));
    return REFRESH_DONE;
}

static void sd_refresh_with_too_many_targets_fails(void **state)
{
    struct sd_fixture h;
    (void)state;
    begin(&h, find_too_much, 0);
    assert_true(!h.m->received && h.m->groups.count == 0 && h.m->wake.ms == 61000);
    sd_fixture_end(&h);
}

static void sd_refresh_free_functions_accept_null(void **state)
{
    (void)state;
    sd_request_free(NULL);
    mechanism_free(NULL);
    discovery_stats_free(NULL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sd_refresh_runs_sixteen_requests_concurrently_in_order),
        cmocka_unit_test(sd_refresh_with_too_many_requests_fails),
        cmocka_unit_test(byte_limit_covers_all_responses_of_an_sd_refresh),
        cmocka_unit_test(full_sd_refresh_cache_replaces_last_entry),
        cmocka_unit_test(sd_refresh_with_too_many_targets_fails),
        cmocka_unit_test(sd_refresh_free_functions_accept_null),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
