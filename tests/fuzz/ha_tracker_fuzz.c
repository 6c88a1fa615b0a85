/* Fuzzes the election messages that the HA tracker receives from peers. */
#include "remote/ha_tracker.h"

#include <stddef.h>
#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Merges the input as a peer's message, and then uses and encodes the resulting state. Errors are
 * allowed; crashes and leaks are not. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct ha_tracker_config c = { .update_ms = 1000,
                                         .failover_ms = 5000,
                                         .clusters_max = 10 };
    struct ha_tracker *t = ha_tracker_new(&c);
    struct buf updates = { 0 };
    struct err err = { 0 };
    struct str elected;
    (void)!ha_tracker_merge(t, str_of((const char *)data, size), 1000000, &err);
    (void)ha_tracker_check(t, STR("c"), STR("a"), 1000000, &elected, &updates);
    ha_tracker_write(t, &updates);
    buf_deinit(&updates);
    ha_tracker_free(t);
    return 0;
}
