/* Tests the selection of a format and an escaping scheme from an Accept header. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "model/expfmt/write.h"

#define PROTOBUF "application/vnd.google.protobuf;encoding=delimited"
#define TEN      "a,a,a,a,a,a,a,a,a,a,"

static void accept_header_selects_best_supported_exposition_format(void **state)
{
    (void)state;
    static const struct {
        const char *accept;
        enum expfmt_format format;
        enum expfmt_escaping escaping;
    } cases[] = {
        /* Protobuf requires encoding=delimited. Case, spaces and quotes do not matter. */
        { PROTOBUF, EXPFMT_PROTOBUF, EXPFMT_UNDERSCORES },
        { " Application/vnd.google.protobuf ; Encoding = \"delimited\" ; ESCAPING=dots",
          EXPFMT_PROTOBUF, EXPFMT_DOTS },
        { "application/vnd.google.protobuf", EXPFMT_TEXT_0_0_4, EXPFMT_UNDERSCORES },
        { "application/vnd.google.protobuf;encoding=text;escaping=values", EXPFMT_TEXT_0_0_4,
          EXPFMT_VALUES },
        /* At equal quality, the first supported entry wins. Text 1.0.0 is not supported. */
        { "text/plain," PROTOBUF, EXPFMT_TEXT_0_0_4, EXPFMT_UNDERSCORES },
        { "text/plain;version=0.0.4," PROTOBUF, EXPFMT_TEXT_0_0_4, EXPFMT_UNDERSCORES },
        { "text/plain;version=1.0.0," PROTOBUF, EXPFMT_PROTOBUF, EXPFMT_UNDERSCORES },
        /* The highest q wins. A missing or invalid q counts as 1. */
        { "text/plain;q=0.9,a;q=0.1;escaping=dots," PROTOBUF, EXPFMT_PROTOBUF, EXPFMT_UNDERSCORES },
        { "text/plain;q=1," PROTOBUF, EXPFMT_TEXT_0_0_4, EXPFMT_UNDERSCORES },
        { "text/plain;q=1," PROTOBUF ";q=x", EXPFMT_TEXT_0_0_4, EXPFMT_UNDERSCORES },
        { "text/plain;q=0.9," PROTOBUF ";q=0.1;q=x", EXPFMT_PROTOBUF, EXPFMT_UNDERSCORES },
        { "text/plain;x=0," PROTOBUF, EXPFMT_TEXT_0_0_4, EXPFMT_UNDERSCORES },
        /* An unsupported entry can set the escaping, unless the chosen entry has a valid one. */
        { PROTOBUF ";q=0.5;escaping=other,a;escaping=allow-utf-8,b;q=0.1", EXPFMT_PROTOBUF,
          EXPFMT_UTF8 },
        { "a;escaping=dots,text/plain;escaping=underscores", EXPFMT_TEXT_0_0_4,
          EXPFMT_UNDERSCORES },
        /* Only the first 32 entries are read. */
        { TEN TEN TEN "a," PROTOBUF, EXPFMT_PROTOBUF, EXPFMT_UNDERSCORES },
        { TEN TEN TEN "a,a," PROTOBUF, EXPFMT_TEXT_0_0_4, EXPFMT_UNDERSCORES },
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const struct expfmt_choice c = expfmt_negotiate_samples(str_c(cases[i].accept));
        if (c.format != cases[i].format || c.escaping != cases[i].escaping)
            fail_msg("%s: %s", cases[i].accept, c.content_type.p);

        /* expfmt_negotiate() does not offer protobuf. */
        assert_int_equal(expfmt_negotiate(str_c(cases[i].accept)).format, EXPFMT_TEXT_0_0_4);
    }
    assert_string_equal(expfmt_negotiate_samples(STR(PROTOBUF ";escaping=dots")).content_type.p,
                        "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; "
                        "encoding=delimited; escaping=dots");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(accept_header_selects_best_supported_exposition_format),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
