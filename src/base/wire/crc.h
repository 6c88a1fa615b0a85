/* CRC checksums. `crc` is 0 for the first call, or the previous result to continue a checksum. The
 * functions may be called on any thread. */
#ifndef TOCSIN_BASE_WIRE_CRC_H
#define TOCSIN_BASE_WIRE_CRC_H

#include <stddef.h>
#include <stdint.h>

/* Returns the CRC-32 of IEEE 802.3, which gossip packets use. */
uint32_t crc32_802_3(uint32_t crc, const void *p, size_t n);

/* Returns the CRC-32C (Castagnoli), which the WAL, chunks and the journal use. Uses the CPU's
 * instruction if it is available. */
uint32_t crc32c(uint32_t crc, const void *p, size_t n);

/* The table-driven fallback of crc32c(). It is public so that tests can compare the two. */
uint32_t crc32c_portable(uint32_t crc, const void *p, size_t n);

#endif
