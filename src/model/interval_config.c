/* The configuration tables for named time intervals. timeinterval.c parses the individual ranges.
 * This file declares the fields and builds a struct time_interval that borrows the parsed ranges. A
 * list that is present but empty matches no time. */
#include "model/interval_config.h"

#include "model/config_int.h"

/* ---- Ranges ---- */

static bool weekdays_read(struct binding *binding, struct str text, void *out, struct err *err)
{
    (void)binding;
    return interval_parse_weekdays(text, out, err);
}

static bool days_read(struct binding *binding, struct str text, void *out, struct err *err)
{
    (void)binding;
    return interval_parse_days_of_month(text, out, err);
}

static bool months_read(struct binding *binding, struct str text, void *out, struct err *err)
{
    (void)binding;
    return interval_parse_months(text, out, err);
}

static bool years_read(struct binding *binding, struct str text, void *out, struct err *err)
{
    (void)binding;
    return interval_parse_years(text, out, err);
}

static void weekdays_emit(struct yaml_emitter *emitter, const void *value)
{
    struct buf text = { 0 };
    interval_write_weekdays(&text, *(const struct interval_range *)value);
    config_emit_and_free(emitter, &text);
}

static void numbers_emit(struct yaml_emitter *emitter, const void *value)
{
    struct buf text = { 0 };
    interval_write_numbers(&text, *(const struct interval_range *)value);
    config_emit_and_free(emitter, &text);
}

static const struct bind_scalar weekdays_scalar = {
    .size = sizeof(struct interval_range),
    .parse = weekdays_read,
    .emit = weekdays_emit,
};

static const struct bind_scalar days_scalar = {
    .size = sizeof(struct interval_range),
    .parse = days_read,
    .emit = numbers_emit,
};

static const struct bind_scalar months_scalar = {
    .size = sizeof(struct interval_range),
    .parse = months_read,
    .emit = numbers_emit,
};

static const struct bind_scalar years_scalar = {
    .size = sizeof(struct interval_range),
    .parse = years_read,
    .emit = numbers_emit,
};

/* ---- times ---- */

static const struct bind time_fields[] = {
    BIND_STR(struct interval_time_config, start_time, "start_time", "HH:MM, included."),
    BIND_STR(struct interval_time_config, end_time, "end_time",
             "HH:MM, excluded; 24:00 is the end of the day."),
};

static bool time_check(struct binding *binding, void *object, struct err *err)
{
    struct interval_time_config *times = object;
    (void)binding;
    return interval_parse_times(times->start_time, times->end_time, &times->range, err);
}

static void emit_minute(struct yaml_emitter *emitter, struct str key, int64_t minute)
{
    struct buf text = { 0 };
    interval_write_minute(&text, minute);
    yaml_emit_str(emitter, key);
    config_emit_and_free(emitter, &text);
}

static bool time_emit(struct yaml_emitter *emitter, const void *object)
{
    const struct interval_time_config *times = object;
    yaml_emit_map(emitter);
    emit_minute(emitter, STR("start_time"), times->range.begin);
    emit_minute(emitter, STR("end_time"), times->range.end);
    yaml_emit_map_end(emitter);
    return true;
}

static const struct bind_type time_bind =
    BIND_TYPE(struct interval_time_config, time_fields, .title = "times", .check = time_check,
              .emit_short = time_emit);

/* ---- One interval ---- */

static void release_zone(void *what)
{
    zone_release(what);
}

/* Reads the zone name and loads the zone, if the environment provides a file system. */
static enum bind_result location_read(struct binding *binding, const struct yaml_node *node,
                                      void *out)
{
    struct interval_config *config = container_of(out, struct interval_config, location);
    const struct config_env *env = binding->env;
    struct err err = { 0 };

    enum bind_result result = bind_read_str(binding, node, &config->location);
    if (result != BIND_OK || !env || !env->fs)
        return result;

    config->zone = zone_load(env->fs, config->location, env->local, &err);
    if (!config->zone)
        return bind_fail(binding, node, "%s", err.text);
    bind_cleanup_add(binding, release_zone, config->zone);
    return BIND_OK;
}

static const struct bind_scalar location_scalar = {
    .size = sizeof(struct str),
    .parse_node = location_read,
};

static const struct bind interval_fields[] = {
    BIND_LIST(struct interval_config, times, "times", "Times of day.", &time_bind),
    BIND_SCALARS(struct interval_config, weekdays, "weekdays",
                 "Names of days, or ranges such as monday:friday or friday:monday.",
                 &weekdays_scalar, .flow = true),
    BIND_SCALARS(struct interval_config, days_of_month, "days_of_month",
                 "1 to 31, negative from the month's end, or ranges.", &days_scalar, .flow = true),
    BIND_SCALARS(struct interval_config, months, "months", "Names or numbers of months, or ranges.",
                 &months_scalar, .flow = true),
    BIND_SCALARS(struct interval_config, years, "years", "Years, or ranges.", &years_scalar,
                 .flow = true),
    BIND_SCALAR(struct interval_config, location, "location",
                "Time zone: an IANA name, Local or UTC (default).", &location_scalar),
};

static const struct bind_type interval_bind =
    BIND_TYPE(struct interval_config, interval_fields, .title = "time_interval");

/* ---- Named lists ---- */

static const struct bind named_fields[] = {
    BIND_STR(struct named_interval_config, name, "name",
             "The name by which routes refer to this interval.", .always = true),
    BIND_LIST(struct named_interval_config, intervals, "time_intervals",
              "A time matches if any of these intervals contains it.", &interval_bind,
              .always = true),
};

/* v is NULL if the key is absent, which matches every time. An empty list matches none. */
static struct interval_ranges make_ranges(const struct interval_range *v, size_t n)
{
    return (struct interval_ranges){ v, n, v != NULL };
}

static void compile_interval(struct arena *arena, const struct interval_config *config,
                             struct time_interval *out)
{
    struct interval_range *times =
        config->times ? arena_alloc_array(arena, config->times_count, sizeof *times) : NULL;
    for (size_t i = 0; i < config->times_count; i++)
        times[i] = config->times[i].range;

    *out = (struct time_interval){
        .times = make_ranges(times, config->times_count),
        .weekdays = make_ranges(config->weekdays, config->weekdays_count),
        .days_of_month = make_ranges(config->days_of_month, config->days_of_month_count),
        .months = make_ranges(config->months, config->months_count),
        .years = make_ranges(config->years, config->years_count),
        .zone = config->zone,
    };
}

/* Validates a named list and builds its compiled form. `unnamed` is the error for a missing name.
 */
static bool named_check(struct binding *binding, struct named_interval_config *config,
                        const char *unnamed, struct err *err)
{
    if (config->name.n == 0)
        return err_set(err, ERR_INVALID, "%s", unnamed);

    config->compiled =
        arena_alloc_array(binding->arena, config->intervals_count, sizeof *config->compiled);
    for (size_t i = 0; i < config->intervals_count; i++)
        compile_interval(binding->arena, &config->intervals[i], &config->compiled[i]);
    return true;
}

static bool interval_check(struct binding *binding, void *object, struct err *err)
{
    return named_check(binding, object, "missing name in time interval", err);
}

static bool mute_check(struct binding *binding, void *object, struct err *err)
{
    return named_check(binding, object, "missing name in mute time interval", err);
}

const struct bind_type named_interval_bind =
    BIND_TYPE(struct named_interval_config, named_fields, .title = "time_intervals",
              .check = interval_check, .line_offset = offsetof(struct named_interval_config, line));
const struct bind_type mute_named_interval_bind =
    BIND_TYPE(struct named_interval_config, named_fields, .title = "mute_time_intervals",
              .check = mute_check, .line_offset = offsetof(struct named_interval_config, line));
