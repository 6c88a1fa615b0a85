/* A memory policy whose measurement and clock a test controls. */
#ifndef TOCSIN_TESTS_LIB_FAKE_MEMORY_H
#define TOCSIN_TESTS_LIB_FAKE_MEMORY_H

#include "resource/memory_policy.h"

/* Zero-initialize the struct. The clock advances by 10 ms whenever it is read. */
struct fake_memory {
    uint64_t live_bytes;
    uint64_t freed_bytes; /* These are measured until the allocator is trimmed. */
    int64_t now_ms;
    struct memory_reservation *released_in_sleep; /* Work that ends while other work waits. */
};

static inline uint64_t fake_memory_measure(void *arg)
{
    const struct fake_memory *memory = arg;
    return memory->live_bytes + memory->freed_bytes;
}

static inline void fake_memory_trim(void *arg)
{
    ((struct fake_memory *)arg)->freed_bytes = 0;
}

static inline mono_ms fake_memory_now(void *arg)
{
    struct fake_memory *memory = arg;
    memory->now_ms += 10;
    return (mono_ms){ memory->now_ms };
}

static inline void fake_memory_sleep(void *arg, int64_t ms)
{
    struct fake_memory *memory = arg;
    memory->now_ms += ms;
    if (memory->released_in_sleep)
        memory_release(memory->released_in_sleep, 0);
}

/* Returns a new policy, which the caller frees. memory must outlive it. */
static inline struct memory_policy *fake_memory_policy(struct fake_memory *memory,
                                                       uint64_t limit_bytes)
{
    const struct memory_probe probe = { memory, fake_memory_measure, fake_memory_trim,
                                        fake_memory_now, fake_memory_sleep };
    return memory_policy_new(limit_bytes, &probe);
}

/* Returns a policy of a process that uses no memory. It is valid until the next call. */
static inline struct memory_policy *fake_memory_replace(uint64_t limit_bytes)
{
    static struct fake_memory empty;
    static struct memory_policy *policy;
    memory_policy_free(policy);
    policy = fake_memory_policy(&empty, limit_bytes);
    return policy;
}

#endif
