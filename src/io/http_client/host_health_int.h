/* Remembers which hosts responded to their last request, even after their calls have ended. It is a
 * fixed-size, direct-mapped table of hashes in which a newer host replaces an older one. A replaced
 * host merely counts as unknown again. The table belongs to its client's thread. */
#ifndef TOCSIN_IO_HTTP_CLIENT_HOST_HEALTH_INT_H
#define TOCSIN_IO_HTTP_CLIENT_HOST_HEALTH_INT_H

#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

#define HOST_HEALTH_SLOTS 2048

struct host_health {
    uint64_t slots[HOST_HEALTH_SLOTS]; /* Hashes of healthy hosts. 0 marks a free slot. */
};

static inline uint64_t host_health_hash(struct str host)
{
    return str_hash(host, HOST_HEALTH_SLOTS) | 1;
}

static inline bool host_health_is_healthy(const struct host_health *m, uint64_t hash)
{
    return m->slots[hash / 2 % HOST_HEALTH_SLOTS] == hash;
}

static inline void host_health_set(struct host_health *m, uint64_t hash, bool responded)
{
    uint64_t *slot = &m->slots[hash / 2 % HOST_HEALTH_SLOTS];
    if (responded)
        *slot = hash;
    else if (*slot == hash)
        *slot = 0;
}

#endif
