/* Checks AES-GCM as the gossip protocol uses it. The encrypted parts of the computed packets and
 * streams must decrypt to their plaintext and encrypt to the same bytes. */
#include "base/crypto/aead.h"
#include "lib/cases.h"

#include <stdio.h>

enum { UNIT_HEAD_BYTES = 1 + AEAD_NONCE_BYTES };

/* Checks that unit (version, nonce, ciphertext and tag) decrypts to plain, and that plain encrypts
 * to the same bytes. aad is the additional authenticated data. */
static void check_unit(const char *what, struct aead *a, struct str unit, struct str aad,
                       struct str plain)
{
    struct buf padded = { 0 }, opened = { 0 }, sealed = { 0 };
    if (unit.n < UNIT_HEAD_BYTES) {
        cases_fail(what, "unit is too short");
        return;
    }
    buf_str(&padded, plain);

    /* Version 0 pads the plaintext to the AES block size, as in PKCS #7. */
    if (unit.p[0] == 0) {
        char pad = (char)(16 - plain.n % 16);
        buf_fill(&padded, pad, (size_t)pad);
    }
    const uint8_t *nonce = (const uint8_t *)unit.p + 1;
    struct str body = str_from(unit, UNIT_HEAD_BYTES);
    aead_seal(a, nonce, aad, buf_view(&padded), &sealed);
    if (!aead_open(a, nonce, aad, body, &opened))
        cases_fail(what, "does not open");
    else if (!str_eq(buf_view(&opened), buf_view(&padded)))
        cases_fail(what, "opens to other bytes");
    else if (!str_eq(buf_view(&sealed), body))
        cases_fail(what, "seals to other bytes");
    else
        cases_pass();
    buf_deinit(&padded);
    buf_deinit(&opened);
    buf_deinit(&sealed);
}

/* Checks the packet form and the stream form of one encrypted message. If the case has a cluster
 * label, both start with a type byte, a length byte and the label. */
static void run_case(const json_t *value, size_t number)
{
    char what[48];
    struct buf key = { 0 }, plain = { 0 }, packet = { 0 }, stream = { 0 }, aad = { 0 };
    struct str label = cases_get_str(value, "label");
    size_t label_head = label.n ? 2 + label.n : 0;
    struct err err = { 0 };
    bool hex = cases_unhex(cases_get_str(value, "key_hex"), &key) &&
               cases_unhex(cases_get_str(value, "plain_hex"), &plain) &&
               cases_unhex(cases_get_str(value, "packet_hex"), &packet) &&
               cases_unhex(cases_get_str(value, "stream_hex"), &stream);
    struct aead *a = hex ? aead_new(buf_view(&key), &err) : NULL;
    snprintf(what, sizeof what, "%zu", number);
    if (!a) {
        cases_fail(what, "%s", hex ? err.text : "no hex");
    } else {
        snprintf(what, sizeof what, "%zu packet", number);
        check_unit(what, a, str_from(buf_view(&packet), label_head), label, buf_view(&plain));

        /* A stream has a 5-byte header (type and length), which is authenticated too. */
        snprintf(what, sizeof what, "%zu stream", number);
        struct str framed = str_from(buf_view(&stream), label_head);
        buf_str(&aad, str_sub(framed, 0, 5));
        buf_str(&aad, label);
        check_unit(what, a, str_from(framed, 5), buf_view(&aad), buf_view(&plain));
    }
    aead_free(a);
    buf_deinit(&key);
    buf_deinit(&plain);
    buf_deinit(&packet);
    buf_deinit(&stream);
    buf_deinit(&aad);
}

int main(void)
{
    crypto_init();
    cases_begin("aead");
    json_t *cases = cases_json("gossip/encryption_computed.json");
    for (size_t i = 0; i < json_array_size(cases); i++)
        run_case(json_array_get(cases, i), i);
    json_decref(cases);
    return cases_finish();
}
