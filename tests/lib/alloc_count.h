/* Counts heap allocations, so that a test can check that a hot path does not allocate in steady
 * state:
 *
 *      uint64_t before = alloc_count();
 *      gossip_step(...);
 *      assert_int_equal(alloc_count() - before, 0);
 *
 * Plain builds replace the allocation functions of libc, and sanitized builds use the sanitizer's
 * hooks. Calls from shared libraries are counted too. */
#ifndef TOCSIN_TESTS_LIB_ALLOC_COUNT_H
#define TOCSIN_TESTS_LIB_ALLOC_COUNT_H

#include <stdint.h>

/* Returns the number of malloc, calloc and realloc calls that this thread has made. */
uint64_t alloc_count(void);

/* Returns the bytes that all threads and libraries have allocated and not freed. */
uint64_t alloc_live_bytes(void);

#endif
