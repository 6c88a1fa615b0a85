/* Tests the tokens of acknowledgement links. The expected one was computed with Python's
 * hashlib.blake2b, and must not change, because links outlast an upgrade. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/crypto/mac.h"
#include "notify/ack_link.h"

static constexpr wall_ms FLUSHED_AT = 1'800'000'000'000;
#define TOKEN "fedcba987654321001a3185c5000d5d9845216e5258ee64abbfabd71bbf4"

static bool is_valid(struct ack_link_keys *keys, struct str token, wall_ms now)
{
    return ack_link_verify(keys, token, now, &(struct ack_link_claim){});
}

static void token_has_the_documented_format_and_lasts_a_day(void **state)
{
    (void)state;
    uint8_t key[MAC_KEY_BYTES];
    struct aead *cipher = aead_new(STR("0123456789abcdef"), &(struct err){});
    mac_derive_key(cipher, STR("test"), key);
    aead_free(cipher);

    struct ack_link_keys keys = { .lock = MUTEX_INIT, .keys = { key, sizeof key } };
    struct buf token = {};
    assert_true(
        ack_link_sign(&keys, (struct ack_link_claim){ 0xfedcba9876543210, FLUSHED_AT }, &token));
    assert_string_equal(token.p, TOKEN);
    buf_deinit(&token);

    struct ack_link_claim claim;
    assert_true(ack_link_verify(&keys, STR(TOKEN), FLUSHED_AT + 86'399'999, &claim));
    assert_int_equal(claim.entry, 0xfedcba9876543210);
    assert_int_equal(claim.flushed_at, FLUSHED_AT);
    assert_false(is_valid(&keys, STR(TOKEN), FLUSHED_AT + 86'400'000));

    char changed[] = TOKEN;
    for (size_t i = 0; i < ACK_LINK_TOKEN_BYTES; i++) {
        for (int byte = 0; byte < 256; byte++) {
            changed[i] = (char)byte;
            assert_int_equal(is_valid(&keys, str_of(changed, ACK_LINK_TOKEN_BYTES), FLUSHED_AT),
                             changed[i] == TOKEN[i]);
        }
        changed[i] = TOKEN[i];
    }
}

static void server_without_keys_signs_and_accepts_nothing(void **state)
{
    (void)state;
    struct ack_link_keys keys = { .lock = MUTEX_INIT };
    struct buf token = {};
    assert_false(ack_link_sign(&keys, (struct ack_link_claim){ 1, FLUSHED_AT }, &token));
    assert_int_equal(token.n, 0);
    assert_false(is_valid(&keys, STR(TOKEN), FLUSHED_AT));
}

int main(void)
{
    crypto_init();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(token_has_the_documented_format_and_lasts_a_day),
        cmocka_unit_test(server_without_keys_signs_and_accepts_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
