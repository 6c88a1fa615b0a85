/* Checks that LZW data captured from Alertmanager decodes, and encodes again to the same bytes. */
#include "base/wire/lzw.h"
#include "lib/cases.h"

#include <stdio.h>

static void run_case(const json_t *value, size_t line, void *arg)
{
    (void)arg;
    char what[32];
    snprintf(what, sizeof what, "line %zu", line);
    struct buf plain = { 0 }, packed = { 0 }, out = { 0 };
    struct err err;
    bool hex = cases_unhex(cases_get_str(value, "plain_hex"), &plain) &&
               cases_unhex(cases_get_str(value, "lzw_hex"), &packed);
    if (!hex) {
        cases_fail(what, "no hex");
    } else if (!lzw_decode(buf_view(&packed), plain.n, &out, &err)) {
        cases_fail(what, "decode: %s", err.text);
    } else if (!str_eq(buf_view(&out), buf_view(&plain))) {
        cases_fail(what, "decoded to other bytes");
    } else {
        buf_reset(&out);
        lzw_encode(buf_view(&plain), &out);
        if (str_eq(buf_view(&out), buf_view(&packed)))
            cases_pass();
        else
            cases_fail(what, "encoded to other bytes");
    }
    buf_deinit(&plain);
    buf_deinit(&packed);
    buf_deinit(&out);
}

int main(void)
{
    cases_begin("lzw");
    cases_jsonl("gossip/lzw.jsonl", run_case, NULL);
    return cases_finish();
}
