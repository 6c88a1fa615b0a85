/* Decodes selected members of a JSON object according to a table, for service responses and
 * credentials files. As in Go, unknown members are skipped and absent members leave their
 * destination unchanged.
 *
 * These functions may be called on any thread. Strings point into the reader's arena or its input.
 */
#ifndef TOCSIN_IO_AUTH_JSON_MEMBERS_H
#define TOCSIN_IO_AUTH_JSON_MEMBERS_H

#include "base/json/reader.h"

enum {
    MEMBERS_ANY_CASE = 1, /* Match names case-insensitively. */
    MEMBERS_OR_NULL = 2,  /* Treat null as absent. */
    MEMBERS_LENIENT = 4,  /* Treat a value of the wrong type as absent instead of as an error. */
};

/* A member name and exactly one destination or callback. An empty entry ends the table. */
struct json_member {
    const char *name;
    struct str *text;
    bool *flag;
    int64_t *number;
    const struct json_member *inner;                 /* of an object */
    bool (*each)(struct json_reader *r, void *into); /* reads one element of an array */
    bool (*read)(struct json_reader *r, void *into); /* reads the value, whatever it is */
    void *into;
    unsigned how; /* MEMBERS_* options in addition to those of the table. */
};

/* Reads one object. On failure, the error is stored in the reader. */
bool members_read(struct json_reader *r, const struct json_member *members, unsigned how);
MUST_CHECK bool members_parse(struct arena *a, struct str text, const struct json_member *members,
                              unsigned how, struct err *err);

#endif
