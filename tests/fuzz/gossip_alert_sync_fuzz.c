/* Fuzzes alert synchronization messages on a replica with one peer and a few alerts. The first byte
 * of each message selects its type. */
#include "cluster/alert_sync.h"
#include "engine/engine.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const struct wire_time wall = { 1700000000, 0 };

/* Returns an engine with firing and resolved alerts. */
static struct alert_engine *engine_with_alerts(void)
{
    struct alert_engine_options options = { 0 };
    rng_seed(&options.rng, 1);
    struct alert_engine *engine = alert_engine_new(&options, (mono_ms){ 0 });
    for (size_t i = 1; i <= 20; i++) {
        const struct label name = { STR("alertname"), str_of("abcdefghijklmnopqrst", i) };
        const struct alert_spec spec = { .labels = { &name, 1 },
                                         .starts_at = wall,
                                         .updated_at = wall,
                                         .ends_at =
                                             wire_time_add_ms(wall, (int64_t)(i % 3) * 40000) };
        struct alert_slot *slot;
        alert_store_put(alert_engine_alerts(engine), wall, &spec, &slot);
    }
    return engine;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct alert_sync_stats stats;
    struct alert_sync_out out;
    static const char *const keys[] = { ALERT_SYNC_DIGEST, ALERT_SYNC_LIST, ALERT_SYNC_FETCH,
                                        "other" };
    struct alert_sync_config config = { .name = STR("me"),
                                        .seed = 1,
                                        .engine = engine_with_alerts() };
    alert_sync_out_init(&out);
    struct alert_sync *s = alert_sync_new(&config, &stats);
    struct alert_sync_event ev = { .kind = ALERT_SYNC_PEER_UP, .name = STR("you") };
    mono_ms now = { 0 };
    alert_sync_step(s, now, wall, &ev, &out);

    /* Each message has a control byte, a 16-bit length and a body. Bits 0 and 1 of the control byte
     * select the type and bit 2 the round. Unless bit 7 is set, a header that names the peer is
     * prepended. */
    for (size_t at = 0; at + 3 <= size;) {
        size_t n = (size_t)data[at + 1] << 8 | data[at + 2];
        struct buf bytes = { 0 };
        if (n > size - at - 3)
            n = size - at - 3;
        buf_append(&bytes, "\3\3you", 5);
        buf_le32(&bytes, data[at] >> 2 & 1); /* The round. */
        buf_append(&bytes, data + at + 3, n);
        ev = (struct alert_sync_event){ .kind = ALERT_SYNC_MESSAGE,
                                        .key = str_c(keys[data[at] % 4]),
                                        .bytes = buf_view(&bytes) };
        if (data[at] & 0x80)
            ev.bytes = str_of((const char *)data + at + 3, n);
        alert_sync_out_reset(&out);
        alert_sync_step(s, now, wall, &ev, &out);
        buf_deinit(&bytes);
        at += 3 + n;
    }

    /* The work that the messages caused must end within 1000 timer steps. */
    ev = (struct alert_sync_event){ .kind = ALERT_SYNC_TIMER };
    for (unsigned i = 0; i < 1000 && !mono_before(now, alert_sync_deadline(s)); i++) {
        alert_sync_out_reset(&out);
        alert_sync_step(s, now, wall, &ev, &out);
    }
    if (!mono_before(now, alert_sync_deadline(s)))
        abort(); /* The work does not terminate. */
    alert_sync_free(s);
    alert_sync_out_deinit(&out);
    alert_engine_free(config.engine);
    return 0;
}
