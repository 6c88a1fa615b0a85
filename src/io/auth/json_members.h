/* The members of a JSON object that somebody wants, by a table, as Go's decoder fills a struct: what services answer,
 * files of credentials. Other members are skipped, and what is absent stays as it was.
 *
 * Thread: any; pure. Texts live in the reader's arena or its input. */
#ifndef TOCSIN_IO_AUTH_JSON_MEMBERS_H
#define TOCSIN_IO_AUTH_JSON_MEMBERS_H

#include "base/json/reader.h"

enum {
    MEMBERS_ANY_CASE = 1, /* of names */
    MEMBERS_OR_NULL = 2,  /* null counts as absent */
    MEMBERS_LENIENT = 4,  /* so does a value of any other type; without these it is an error */
};

struct json_member { /* a name, and one way to take its value; a table ends with an empty row */
    const char *name;
    struct str *text;
    bool *flag;
    int64_t *number;
    const struct json_member *inner;                 /* of an object */
    bool (*each)(struct json_reader *r, void *into); /* reads one element of an array */
    bool (*read)(struct json_reader *r, void *into); /* reads the value, whatever it is */
    void *into;
    unsigned how; /* MEMBERS_*, beside those of the table */
};

/* Errors stay with the reader. */
bool members_read(struct json_reader *r, const struct json_member *members, unsigned how);
MUST_CHECK bool members_parse(struct arena *a, struct str text, const struct json_member *members,
                              unsigned how, struct err *err);

#endif
