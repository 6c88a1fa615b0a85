/* The file of `silence sync`. docs/guides/silences.md describes its format. */
#ifndef TOCSIN_CMD_TOCSINCTL_SILENCE_FILE_INT_H
#define TOCSIN_CMD_TOCSINCTL_SILENCE_FILE_INT_H

#include "base/map.h"
#include "model/config_types.h"

struct declared_silence {
    struct str name;
    uint32_t line;
    struct matchers matchers; /* Sorted. */
    struct str comment, during;
    wall_ms starts_at, ends_at; /* starts_at is 0 if the silence starts at once. */
};

struct silence_file {
    struct declared_silence *silences;
    size_t silences_count;
    struct map by_name;
    struct yaml_doc doc;
    struct arena arena;
    struct bind_cleanup *cleanups;

    struct bind_errors errors; /* The mistakes in keys and values, if parsing failed. */
};

/* Parses and validates text, within the limits of yaml_parse(). Errors name the path, the line and
 * the key. Call silence_file_deinit() afterwards, even on failure. May be called on any thread. */
MUST_CHECK bool silence_file_parse(struct silence_file *file, struct str path, struct str text,
                                   enum matcher_mode mode, struct err *err);
void silence_file_deinit(struct silence_file *file);

#endif
