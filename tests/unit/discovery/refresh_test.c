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

/* Starts a provider whose refresh function is `step`. request_count is the number of requests
 * that request_many() makes. */
static void start_provider(struct sd_fixture *fixture,
                           enum refresh_next (*step)(struct refresh *refresh, struct err *err),
                           size_t request_count)
{
    kind.refresh = step;
    requests_wanted = request_count;
    seen = (struct err){ 0 };
    sd_fixture_begin(fixture, &kind, "{}");
    sd_fixture_start(fixture);
}

static size_t count_requests(const struct sd_request *request)
{
    return request ? 1 + count_requests(request->next) : 0;
}

/* A refresh function, which is called once per round. Round 0 makes no request. Round 1 requests
 * /0/, /1/ and so on, requests_wanted in all. Round 2 reads the responses. Only that of /1/ may
 * have failed, and its error is stored in `seen`. */
static enum refresh_next request_many(struct refresh *refresh, struct err *err)
{
    struct str body;
    (void)err;
    for (size_t i = 0; refresh->round == 1 && i < requests_wanted; i++)
        refresh_getf(refresh, "/%zu/", i);
    for (size_t i = 0; refresh->round == 2 && i < refresh->completed_count; i++)
        assert_true(refresh_body(refresh, i, &body, &seen) || i == 1);
    return refresh->round < 2 ? REFRESH_PENDING : REFRESH_DONE;
}

/* The provider requests /0/ to /18/. Only 16 start, and a response makes room for /16/.
 * mechanism->requests lists the started requests that await the I/O driver, newest first. */
static void sd_refresh_runs_sixteen_requests_concurrently_in_order(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    start_provider(&fixture, request_many, /*request_count=*/19);
    assert_int_equal(count_requests(fixture.mechanism->requests), 16);

    sd_fixture_reply(&fixture, "/3/", "");
    assert_int_equal(count_requests(fixture.mechanism->requests), 16);
    assert_true(str_eq(fixture.mechanism->requests->url, STR("/16/")));

    /* Take /0/ from the list, as the I/O driver does when it sends a request. Stopping must discard
     * the others, and put only /0/ on the `dropped` list for the driver to cancel. */
    struct sd_request *flying = sd_fixture_pop_request(&fixture, "/0/");
    mechanism_stop(fixture.mechanism);
    assert_false(fixture.mechanism->requests);
    assert_true(fixture.mechanism->dropped == flying);
    assert_false(flying->next);

    fixture.mechanism->type =
        &(struct mechanism_type){ 0 }; /* Keep sd_fixture_end() from stopping it again. */
    sd_fixture_end(&fixture);
}

/* The provider asks for REFRESH_REQUESTS_MAX requests, and then for one more. The first refresh
 * proceeds and starts 16, which is the concurrency limit. The second starts none and counts a
 * failure. */
static void sd_refresh_with_too_many_requests_fails(void **state)
{
    (void)state;
    for (size_t more = 0; more < 2; more++) {
        struct sd_fixture fixture;
        start_provider(&fixture, request_many, REFRESH_REQUESTS_MAX + more);

        /* The labels of the failure counter are the names of the job and of the provider. */
        const struct str labels[] = { STR("job"), STR("test") };
        assert_int_equal(count_requests(fixture.mechanism->requests), more ? 0 : 16);
        assert_int_equal(
            counter_get(metric_vec_counter(fixture.env.stats->refresh_failures, labels)), more);
        sd_fixture_end(&fixture);
    }
}

/* Answers the request whose URL contains `part` with status 200. The body only claims to have
 * `bytes` bytes, which is safe because its content is never read. */
static void respond_with(struct sd_fixture *fixture, const char *part, size_t bytes)
{
    struct sd_request *request = sd_fixture_pop_request(fixture, part);
    request->response = (struct sd_response){ .arrived = true, .status = 200 };
    buf_byte(&request->response.body, 'x');
    request->response.body.n = bytes;
    fixture->mechanism->type->on_response(sd_fixture_enter(fixture), request);
}

/* Each refresh has two responses. They reach the limit exactly in the first two refreshes, which
 * shows that the count restarts, and exceed it by one byte in the third. */
static void byte_limit_covers_all_responses_of_an_sd_refresh(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    start_provider(&fixture, request_many, /*request_count=*/2);
    for (size_t attempt = 0; attempt < 3; attempt++) {
        respond_with(&fixture, "/0/", REFRESH_BYTES_MAX - 1);
        respond_with(&fixture, "/1/", attempt < 2 ? 1 : 2);

        /* request_many() stores the error of the second response in `seen`. */
        assert_string_equal(seen.text, attempt < 2 ? "" : "the responses exceed 256 MiB");

        /* Advance the clock to the next refresh. */
        sd_fixture_wake(&fixture);
    }
    sd_fixture_end(&fixture);
}

/* A refresh function that fills the cache with the keys "0" to "63", and then adds "64", which must
 * replace the last entry, "63". Updating the existing key "0" must evict nothing. */
static enum refresh_next overfill_cache(struct refresh *refresh, struct err *err)
{
    (void)err;
    for (size_t i = 0; i <= REFRESH_CACHE_MAX; i++)
        refresh_cache_set(refresh, arena_printf(refresh->arena, "%zu", i), STR("first"));
    refresh_cache_set(refresh, STR("0"), STR("second"));
    assert_true(str_eq(refresh_cache_get(refresh, STR("0")), STR("second")));

    /* The evicted key has an empty value. The others still have the 5 bytes of "first". */
    for (size_t i = 1; i <= REFRESH_CACHE_MAX; i++)
        assert_int_equal(refresh_cache_get(refresh, arena_printf(refresh->arena, "%zu", i)).n,
                         i == REFRESH_CACHE_MAX - 1 ? 0 : 5);
    return REFRESH_DONE;
}

/* Starting the provider runs overfill_cache(), which stores one key more than the cache holds and
 * asserts that only the last entry is replaced. `received` shows that this refresh completed. */
static void full_sd_refresh_cache_replaces_last_entry(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    start_provider(&fixture, overfill_cache, /*request_count=*/0);
    assert_true(fixture.mechanism->received);
    sd_fixture_end(&fixture);
}

/* A refresh function that adds a target whose label value alone has the maximum size of a group. */
static enum refresh_next add_oversized_target(struct refresh *refresh, struct err *err)
{
    (void)err;
    sd_label_put(refresh_target(refresh), "a", str_of("", GROUP_BUILDER_BYTES_MAX));
    return REFRESH_DONE;
}

/* The refresh adds a target that exceeds the byte limit of a group, so it publishes nothing. The
 * clock starts at 1000 ms and the refresh interval is one minute, so the next is due at 61000
 * ms. */
static void sd_refresh_beyond_the_byte_limit_fails(void **state)
{
    struct sd_fixture fixture;
    (void)state;
    start_provider(&fixture, add_oversized_target, /*request_count=*/0);
    assert_false(fixture.mechanism->received);
    assert_true(fixture.mechanism->groups.count == 0);
    assert_true(fixture.mechanism->wake.ms == 61000);
    sd_fixture_end(&fixture);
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
        cmocka_unit_test(sd_refresh_beyond_the_byte_limit_fails),
        cmocka_unit_test(sd_refresh_free_functions_accept_null),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
