/* Wraps malloc so that callers need not handle failure: each allocator returns memory or aborts. A
 * request for zero bytes returns a valid, unique pointer, so NULL always means that nothing was
 * allocated. Sizes are not limited here; the code that reads external input must bound them. */
#include "base/mem.h"

#include "base/log_output.h"
#include "base/minmax.h"

#include <limits.h>
#include <malloc.h>
#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

NORETURN static void out_of_memory(size_t n)
{
    log_abort("fatal: out of memory: %zu bytes", n);
}

void assert_failed(const char *expr, const char *file, int line)
{
    log_abort("fatal: assertion failed: %s at %s:%d", expr, file, line);
}

static size_t array_bytes(size_t count, size_t size)
{
    size_t n;
    if (ckd_mul(&n, count, size))
        out_of_memory(SIZE_MAX);
    return n;
}

void mem_return_large(void)
{
    /* Without explicit values, glibc raises the thresholds to the size of recently freed blocks. */
    mallopt(M_MMAP_THRESHOLD, (int)MEM_LARGE_BYTES);
    mallopt(M_TRIM_THRESHOLD, (int)(4 * MEM_LARGE_BYTES));
}

void mem_share_heaps(void)
{
    mallopt(M_ARENA_MAX, 2);
}

void mem_trim(void)
{
    malloc_trim(0);
}

void *mem_alloc(size_t n)
{
    /* Before glibc 2.41, calloc() bypasses the thread's cache of small blocks and takes a lock. The
     * compiler would turn malloc() and memset() back into calloc(). */
    constexpr size_t CACHED_BYTES_MAX = 1024;
    const bool is_small = n <= CACHED_BYTES_MAX;
    void *p = is_small ? malloc(n ? n : 1) : calloc(1, n);
    if (UNLIKELY(!p))
        out_of_memory(n);
    if (is_small)
        explicit_bzero(p, n);
    return p;
}

void *mem_alloc_array(size_t count, size_t size)
{
    return mem_alloc(array_bytes(count, size));
}

void *mem_alloc_aligned(size_t alignment, size_t n)
{
    ASSERT(alignment && (alignment & (alignment - 1)) == 0 && n % alignment == 0);
    void *p = aligned_alloc(alignment, n);
    if (UNLIKELY(!p))
        out_of_memory(n);
    return p;
}

void mem_make_huge(void *page)
{
    /* MADV_COLLAPSE requires Linux 6.1. On older kernels, khugepaged merges the pages later. */
    enum { COLLAPSE = 25 };
    madvise(page, MEM_HUGE_BYTES, MADV_HUGEPAGE);
    madvise(page, MEM_HUGE_BYTES, COLLAPSE);
}

void *mem_alloc_huge(size_t n)
{
    void *p = mem_alloc_aligned(MEM_HUGE_BYTES, n);
    madvise(p, n, MADV_HUGEPAGE);
    return p;
}

void *mem_realloc(void *p, size_t n)
{
    void *resized = realloc(p, n ? n : 1);
    if (UNLIKELY(!resized))
        out_of_memory(n);
    return resized;
}

void *mem_realloc_array(void *p, size_t count, size_t size)
{
    return mem_realloc(p, array_bytes(count, size));
}

void *mem_dup(const void *p, size_t n)
{
    void *copy = malloc(n ? n : 1);
    if (UNLIKELY(!copy))
        out_of_memory(n);
    if (n)
        memcpy(copy, p, n);
    return copy;
}

void mem_free(void *p)
{
    free(p);
}

void mem_sort(void *v, size_t n, size_t size, int (*compare)(const void *, const void *))
{
    if (n > 1)
        qsort(v, n, size, compare);
}

int mem_compare_u32(const void *a, const void *b)
{
    const uint32_t left = *(const uint32_t *)a, right = *(const uint32_t *)b;
    return left < right ? -1 : left > right;
}

int mem_compare_u64(const void *a, const void *b)
{
    const uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;
    return left < right ? -1 : left > right;
}

size_t mem_grow(size_t capacity, size_t need)
{
    enum { CAPACITY_MIN = 8 };
    if (need <= capacity)
        return capacity;
    size_t grown = capacity > SIZE_MAX / 2 ? SIZE_MAX : capacity * 2;
    return max_size(max_size(grown, CAPACITY_MIN), need);
}

uint32_t u32_from_size(size_t n)
{
    ASSERT(n <= UINT32_MAX);
    return (uint32_t)n;
}

uint16_t u16_from_size(size_t n)
{
    ASSERT(n <= UINT16_MAX);
    return (uint16_t)n;
}

int int_from_size(size_t n)
{
    ASSERT(n <= INT_MAX);
    return (int)n;
}

size_t size_from_i64(int64_t n)
{
    ASSERT(n >= 0);
    return (size_t)n;
}
