/* Fuzzes the request bodies of POST /api/v2/alerts, /api/v2/silences and /api/v2/tocsin, and
 * their timestamps. The first byte selects the decoder. */
#include "api/alertmanager/acks.h"
#include "api/alertmanager/alerts_decode.h"
#include "api/alertmanager/oncall.h"
#include "api/alertmanager/page.h"
#include "api/alertmanager/silence_decode.h"
#include "api/alertmanager/test_notification.h"
#include "api/time_param.h"
#include "model/rotation.h"

#include <stddef.h>
#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The two low bits of the first byte select alerts (1, or 3 with classic names), the silence,
 * acknowledgement and test requests (2), or timestamps (0). Results are ignored: the decoders only
 * must not crash or leak. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    struct str in = str_of((const char *)data + 1, size - 1);
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    struct api_rejection rejection = { 0 };
    struct wire_time now = { 1767225600, 0 };
    if (data[0] & 1) {
        struct decoded_alerts alerts;
        struct alerts_decode_options rules = { .now = now,
                                               .resolve_timeout_ms = 300000,
                                               .classic_names = data[0] & 2 };
        (void)!alerts_decode(&a, in, &rules, &alerts, &rejection);
    } else if (data[0] & 2) {
        struct silence_spec spec;
        struct err err = { 0 };
        (void)!(silence_decode(&a, in, &spec, &rejection) && silence_check_times(&spec, now, &err));
        struct ack_request ack;
        (void)!ack_request_parse(&a, in, &ack, &(struct err){ 0 });
        struct override_request override;
        if (override_request_parse(&a, in, &override, &(struct err){ 0 }))
            (void)!rotation_parse_time(&(struct rotation){ 0 }, override.starts_at, &(wall_ms){ 0 },
                                       &(struct err){ 0 });
        (void)!page_request_parse(&a, in, &(struct page_spec){}, &(struct err){});
        struct test_request test;
        (void)!test_request_parse(&a, in, &test, &(struct err){ 0 });
    } else {
        struct wire_time t;
        int32_t offset;
        wall_ms ms;
        struct err err = { 0 };
        (void)!api_datetime_parse(in, &t, &offset, &err);
        (void)!api_time_parse(in, &ms);
    }
    arena_deinit(&a);
    return 0;
}
