/* Configuration field types for durations and matchers, for use with base/yaml/bind.h. Parsed
 * values belong to the binding. The functions run on the thread that loads the configuration. */
#ifndef TOCSIN_MODEL_CONFIG_TYPES_H
#define TOCSIN_MODEL_CONFIG_TYPES_H

#include "base/fs.h"
#include "base/yaml/bind.h"
#include "model/matcher.h"
#include "model/timezone.h"

/* The value of binding.env for a configuration that contains matchers or time zones. It must live
 * as long as the binding. */
struct config_env {
    enum matcher_mode matcher_mode;

    /* The source of time zone files. If it is NULL, zone names are not checked and mean UTC. */
    struct fs *fs;
    struct zone *local; /* The zone named "Local", or NULL for UTC. */
};

/* Returns true if the label name is valid in the binding's matcher mode. */
bool config_label_name_ok(const struct binding *binding, struct str name);

/* Fails with ERR_INVALID if a label name is empty or is not valid UTF-8. */
MUST_CHECK bool config_label_set_check(const struct str_map *labels, struct err *err);

/* A Prometheus duration, stored as int64_t milliseconds. */
extern const struct bind_scalar duration_scalar;

/* An optional Prometheus duration, stored as a struct opt_i64 in milliseconds. */
extern const struct bind_scalar opt_duration_scalar;

/* A Go duration string, stored as int64_t nanoseconds. A parse error aborts the load. */
extern const struct bind_scalar go_duration_scalar;

/* A list of strings with any number of matchers each, stored as one sorted struct matchers. */
extern const struct bind_scalar matchers_scalar;

/* The deprecated `match` and `match_re` maps. Keys must be classic label names. A regex x becomes
 * the matcher value ^(?:x)$, and a null regex is rejected. `texts` keeps the original strings for
 * the configuration dump. */
struct match_map {
    struct str_map texts;
    struct matchers matchers; /* sorted */
};
extern const struct bind_scalar match_scalar;
extern const struct bind_scalar match_re_scalar;

/* Validates the names of a `match` map and builds its matchers. The enclosing object calls this
 * from its own check, so that errors appear in upstream's order. `match_re` needs no such call. */
MUST_CHECK bool match_map_check(struct binding *binding, struct match_map *map, struct err *err);

/* Concatenates the lists into one sorted list in the arena. The result borrows strings and regexes.
 */
struct matchers matchers_merge(struct arena *arena, const struct matchers *const *lists,
                               size_t lists_count);

#endif
