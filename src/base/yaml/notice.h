/* Collects non-fatal diagnostics while a configuration is loaded: keys that are accepted but have
 * no effect, matchers that the two parsers interpret differently, and duplicate names.
 * The server logs them after a load, and `tocsinctl check` prints them.
 *
 * The caller owns the list separately from the configuration, so that it survives a failed load.
 * Beyond NOTICES_MAX, notices are only counted. A list must be used by one thread at a time. */
#ifndef TOCSIN_BASE_YAML_NOTICE_H
#define TOCSIN_BASE_YAML_NOTICE_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/str.h"

#include <stddef.h>
#include <stdint.h>

#define NOTICES_MAX       256
#define NOTICE_FIELDS_MAX 4

enum notice_kind {
    NOTICE_INACTIVE, /* A key is accepted but has no effect in tocsin. */
    NOTICE_WARNING,  /* The configuration is valid but probably not as intended. */
};

struct notice_field {
    const char *key; /* Must be a static string. */
    struct str value;
};

struct notice {
    enum notice_kind kind;
    uint32_t line; /* The line in the file, starting at 1, or 0 if unknown. */
    struct str text;
    struct notice_field fields[NOTICE_FIELDS_MAX];
    size_t fields_count;
};

struct notices {
    struct arena arena;
    struct notice *v; /* NOTICES_MAX entries, allocated on first use. */
    size_t n;

    /* The number of notices that did not fit. */
    size_t dropped;
};

void notices_init(struct notices *notices);
void notices_deinit(struct notices *notices);

/* Adds a notice, copying its text and field values. Does nothing if notices is NULL. */
void notice_add(struct notices *notices, enum notice_kind kind, uint32_t line,
                const struct notice_field *fields, size_t fields_count, const char *fmt, ...)
    PRINTF_LIKE(6, 7);

/* Appends a notice in the form "line 3: text key=value", without a newline. */
void notice_write(struct buf *out, const struct notice *notice);

/* Like notice_write(), without the line. */
void notice_write_message(struct buf *out, const struct notice *notice);

#endif
