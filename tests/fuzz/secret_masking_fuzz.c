/* Masks a secret, which is the first line of the input, in a response that consists of the rest and
 * a quotation of the secret. The secret must not be readable afterwards. */
#include "io/http/secret_fragments.h"
#include "notify/test_report.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool has_any(struct str text, struct str bytes)
{
    for (size_t i = 0; i < bytes.n; i++)
        if (str_find_byte(text, bytes.p[i]) != STR_NPOS)
            return true;
    return false;
}

static void ignore_report(struct test_report *report)
{
    (void)report;
}

/* Checks that the report of a failed test notification does not show a secret of at least 8 bytes
 * that the response quotes. */
static void check_report(struct str secret, struct str response)
{
    struct arena arena;
    struct test_exchange exchange = { .status = 500, .response = response };
    struct test_report report = {
        .arena = &arena, .done = ignore_report, .exchanges = &exchange, .exchanges_count = 1
    };
    arena_init(&arena, ARENA_NO_LIMIT);
    test_report_secret(&report, secret);
    test_report_end(&report, &(struct send_attempt){ 0 }, SEND_FAIL, &(struct err){ 0 });

    /* The replacement text can itself form a secret. */
    if (secret.n >= 8 && !has_any(secret, STR("<>…")))
        ASSERT(!str_contains(exchange.response, secret));
    arena_deinit(&arena);
}

/* Checks that masking changes the secret at the end of the response. Secrets that contain x, the
 * masking character, are exempt. */
static void check_fragments(struct str secret, struct buf *response)
{
    struct map64 fragments = { 0 };
    secret_fragments_add(&fragments, secret);
    secret_fragments_mask(&fragments, response->p, response->n);
    if (fragments.count > 0 && !has_any(secret, STR("x")))
        ASSERT(!str_ends(buf_view(response), secret));
    map64_deinit(&fragments);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str rest = str_of((const char *)data, size), line;
    if (!str_split(&rest, '\n', &line))
        return 0;

    const struct str secret = str_trim(line);
    struct buf response = { 0 };
    buf_str(&response, rest);
    buf_byte(&response, ' ');
    buf_str(&response, secret);
    check_report(secret, buf_view(&response));
    check_fragments(secret, &response);
    buf_deinit(&response);
    return 0;
}
