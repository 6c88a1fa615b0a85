/* A set of hosts, which records how their last request went even after it has ended. It is a
 * fixed-size, direct-mapped table of hashes in which a newer host replaces an older one. A replaced
 * host merely counts as unknown again. The table belongs to its client's thread. */
#ifndef TOCSIN_IO_HTTP_CLIENT_HOST_SET_INT_H
#define TOCSIN_IO_HTTP_CLIENT_HOST_SET_INT_H

#include "base/str.h"

#include <stdbool.h>
#include <stdint.h>

#define HOST_SET_SLOTS 2048

struct host_set {
    uint64_t slots[HOST_SET_SLOTS]; /* Hashes of the members. 0 marks a free slot. */
};

/* The lowest bit is always set, so that no hash is 0. The other bits select the slot. */
static inline uint64_t host_set_hash(struct str host)
{
    return str_hash(host, HOST_SET_SLOTS) | 1;
}

static inline bool host_set_contains(const struct host_set *set, uint64_t hash)
{
    return set->slots[hash / 2 % HOST_SET_SLOTS] == hash;
}

static inline void host_set_put(struct host_set *set, uint64_t hash, bool is_member)
{
    uint64_t *slot = &set->slots[hash / 2 % HOST_SET_SLOTS];
    if (is_member)
        *slot = hash;
    else if (*slot == hash)
        *slot = 0;
}

#endif
