/* Definitions that the source files of the binder share. */
#ifndef TOCSIN_BASE_YAML_BIND_INT_H
#define TOCSIN_BASE_YAML_BIND_INT_H

#include "base/yaml/bind.h"

/* One step of a key path. Steps live on the stack while their node is read. */
struct bind_step {
    const struct bind_step *parent;
    struct str key; /* key.p is NULL for an element of a list. */
    size_t index;
};

/* Records that an object contains an error, for bind_failed(), and returns BIND_FAIL. */
enum bind_result bind_mark_failed(struct binding *binding, const void *object);

/* Returns the address of a field in its object. */
static inline void *bind_at(const struct bind *field, void *object)
{
    return (char *)object + field->offset;
}

static inline const void *bind_at_const(const struct bind *field, const void *object)
{
    return (const char *)object + field->offset;
}

static inline size_t *bind_count_at(const struct bind *field, void *object)
{
    return (size_t *)(void *)((char *)object + field->count_offset);
}

static inline size_t bind_count_of(const struct bind *field, const void *object)
{
    return *(const size_t *)(const void *)((const char *)object + field->count_offset);
}

/* Reads a pointer field of any type, such as the elements of a list. */
static inline void *bind_pointer_of(const struct bind *field, const void *object)
{
    void *p;
    memcpy(&p, bind_at_const(field, object), sizeof p);
    return p;
}

static inline void bind_pointer_set(const struct bind *field, void *object, void *p)
{
    memcpy(bind_at(field, object), &p, sizeof p);
}

/* Returns true if the field has its zero value, in which case it is omitted from dumps. */
bool bind_field_is_zero(const struct bind *field, const void *object);

#endif
