/* The names and types of protobuf fields, for the text format of pb_text.h. */
#ifndef TOCSIN_TESTS_LIB_PB_SCHEMA_H
#define TOCSIN_TESTS_LIB_PB_SCHEMA_H

#include <stddef.h>
#include <stdint.h>

/* A field of a message, or a value of an enum. */
struct pb_schema_entry {
    const char *parent; /* The name of the message or enum. */
    uint32_t number;
    const char *name;

    /* NULL for an enum value. For a field, it is the name of a message or enum, or one of:
     * - int, sint, fixed32, fixed64, double, or string, which includes bytes;
     * - symbol, a string in the symbol table of remote write 2.0, or symbol_ref, its index. */
    const char *type;
};

/* The table ends with an entry that has no parent. */
extern const struct pb_schema_entry pb_schema[];

#endif
