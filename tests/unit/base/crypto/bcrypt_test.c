/* Tests bcrypt password verification and hash validation. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/crypto/bcrypt.h"

#include <pthread.h>

/* From crypt_blowfish's own tests. */
static const struct {
    const char *hash, *password;
} vectors[] = {
    { "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW", "U*U" },
    { "$2a$05$CCCCCCCCCCCCCCCCCCCCC.VGOzA784oUp/Z0DY336zx7pLYAy0lwK", "U*U*" },
    { "$2a$05$XXXXXXXXXXXXXXXXXXXXXOAcXxm9kjPGEMsLznoKqmqw7tc8WCx4a", "U*U*U" },
    { "$2b$05$CCCCCCCCCCCCCCCCCCCCC.7uG0VCzI2bS7j6ymqJi9CdcdxiRTWNy", "" },
    { "$2y$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW", "U*U" },
    { "$2a$05$abcdefghijklmnopqrstuu5s2v8.iXieOjg/.AySBTTZIIVFJeBui",
      "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789chars after 72 are "
      "ignored" },
};

static void bcrypt_matches_only_the_correct_password(void **state)
{
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(vectors); i++) {
        struct str hash = str_c(vectors[i].hash);
        assert_true(bcrypt_check(hash, str_c(vectors[i].password)));
        assert_false(bcrypt_check(hash, STR("something else")));
        assert_true(bcrypt_is_hash(hash));
        assert_int_equal(bcrypt_cost(hash), 5);
    }

    /* The first vector's password is "U*U". An appended NUL makes it a different password. */
    assert_false(bcrypt_check(str_c(vectors[0].hash), STR("U*U\0")));
}

/* The cases are: three strings that are not bcrypt, and then the hash of "U*U" made too short, too
 * long, with a cost too low and too high, an unknown version, a non-numeric cost and an invalid
 * character. */
static void malformed_bcrypt_hash_never_matches(void **state)
{
    (void)state;
    const struct str bad[] = {
        STR(""),
        STR("U*U"),
        STR("$1$abcdefgh$irWbblnpmw.5z7wgBnprh0"),
        STR("$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOe"),
        STR("$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeWx"),
        STR("$2a$03$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"),
        STR("$2a$32$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"),
        STR("$2q$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"),
        STR("$2a$0x$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"),
        STR("$2a$05$CCCCCCCC:CCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"),
    };
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        assert_false(bcrypt_is_hash(bad[i]));
        assert_false(bcrypt_check(bad[i], STR("U*U")));
    }
}

/* A thread function. Verifies correct passwords repeatedly, and sets the bool at arg if one
 * fails. */
static void *check_many(void *arg)
{
    for (int i = 0; i < 10; i++)
        for (size_t k = 0; k < 3; k++)
            if (!bcrypt_check(str_c(vectors[k].hash), str_c(vectors[k].password)))
                *(bool *)arg = true;
    return NULL;
}

static void concurrent_bcrypt_checks_are_independent(void **state)
{
    (void)state;
    pthread_t threads[3];
    bool failed[3] = { false };
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(pthread_create(&threads[i], NULL, check_many, &failed[i]), 0);
    for (size_t i = 0; i < 3; i++) {
        pthread_join(threads[i], NULL);
        assert_false(failed[i]);
    }
}

/* Alters a valid hash, "$2a$05$...", whose bytes 4 and 5 are the cost. bcrypt_cost() returns 0 for
 * an invalid hash. */
static void bcrypt_hash_needs_valid_characters_and_cost_4_to_31(void **state)
{
    (void)state;
    char hash[61];
    for (int cost = 0; cost < 100; cost++) {
        memcpy(hash, vectors[0].hash, sizeof hash);
        hash[4] = (char)('0' + cost / 10);
        hash[5] = (char)('0' + cost % 10);
        assert_int_equal(bcrypt_cost(str_c(hash)), cost >= 4 && cost <= 31 ? cost : 0);
    }
    for (size_t at = 0; at < 60; at++) {
        memcpy(hash, vectors[0].hash, sizeof hash);
        hash[at] = ':';
        assert_int_equal(bcrypt_cost(str_c(hash)), 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bcrypt_matches_only_the_correct_password),
        cmocka_unit_test(malformed_bcrypt_hash_never_matches),
        cmocka_unit_test(concurrent_bcrypt_checks_are_independent),
        cmocka_unit_test(bcrypt_hash_needs_valid_characters_and_cost_4_to_31),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
