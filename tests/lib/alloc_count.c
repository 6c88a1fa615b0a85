/* Counts allocations in a thread-local variable, through sanitizer hooks or by replacing malloc. */
#include "lib/alloc_count.h"

#include <malloc.h>
#include <stddef.h>

static _Thread_local uint64_t count;

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define SANITIZED 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer) ||                         \
    __has_feature(memory_sanitizer)
#define SANITIZED 1
#endif
#endif

#ifdef SANITIZED

/* The gcc packages do not include the header that declares these functions. */
size_t __sanitizer_get_current_allocated_bytes(void);
int __sanitizer_install_malloc_and_free_hooks(void (*malloc_hook)(const volatile void *, size_t),
                                              void (*free_hook)(const volatile void *));

static void on_malloc(const volatile void *p, size_t n)
{
    (void)p;
    (void)n;
    count++;
}

static void on_free(const volatile void *p)
{
    (void)p;
}

__attribute__((constructor)) static void install(void)
{
    __sanitizer_install_malloc_and_free_hooks(on_malloc, on_free);
}

uint64_t alloc_live_bytes(void)
{
    return __sanitizer_get_current_allocated_bytes();
}

#else

uint64_t alloc_live_bytes(void)
{
    const struct mallinfo2 info = mallinfo2();

    /* Add the bytes in use on the heap and those in separately mapped blocks. */
    return info.uordblks + info.hblkhd;
}

/* These are glibc's internal names for the allocation functions. */
void *__libc_malloc(size_t n);
void *__libc_calloc(size_t items, size_t n);
void *__libc_realloc(void *p, size_t n);
void *malloc(size_t n);
void *calloc(size_t items, size_t n);
void *realloc(void *p, size_t n);

void *malloc(size_t n)
{
    count++;
    return __libc_malloc(n);
}

void *calloc(size_t items, size_t n)
{
    count++;
    return __libc_calloc(items, n);
}

void *realloc(void *p, size_t n)
{
    count++;
    return __libc_realloc(p, n);
}

#endif

uint64_t alloc_count(void)
{
    return count;
}
