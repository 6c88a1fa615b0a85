/* Builds scrape targets from discovered labels: applies the job's defaults, relabels, validates and
 * computes the URL. It also stores the result of each target's last scrape. */
#include "scrape/target.h"

#include "base/mem.h"
#include "base/num.h"
#include "base/url/url.h"
#include "base/utf8.h"
#include "model/duration.h"
#include "model/relabel.h"

#define ADDRESS        STR("__address__")
#define INTERVAL       STR("__scrape_interval__")
#define TIMEOUT        STR("__scrape_timeout__")
#define TO_NHCB        STR("__convert_classic_histograms_to_nhcb__")
#define ALWAYS_CLASSIC STR("__always_scrape_classic_histograms__")
#define NATIVE         STR("__scrape_native_histograms__")
#define PARAM          STR("__param_")

struct str target_health_text(enum target_health h)
{
    static const struct str texts[] = { [TARGET_UNKNOWN] = STR_INIT("unknown"),
                                        [TARGET_UP] = STR_INIT("up"),
                                        [TARGET_DOWN] = STR_INIT("down") };
    ASSERT((size_t)h < ARRAY_LEN(texts));
    return texts[h];
}

/* ---- Labels ---- */

static bool has_nonempty_label(const struct label *items, size_t count, struct str name)
{
    for (size_t i = 0; i < count; i++) {
        if (str_eq(items[i].name, name))
            return items[i].value.n > 0;
    }
    return false;
}

static struct str duration_text(struct arena *arena, int64_t ms)
{
    struct buf b = { 0 };
    duration_write(&b, ms);
    return arena_str_take(arena, &b);
}

static struct str bool_text(bool b)
{
    return b ? STR("true") : STR("false");
}

struct labels target_discovered(const struct scrape_config *config,
                                const struct target_group *group, size_t i, struct arena *arena)
{
    const struct label defaults[] = {
        { STR("job"), config->job_name },
        { INTERVAL, duration_text(arena, config->interval_ms) },
        { TIMEOUT, duration_text(arena, config->timeout_ms) },
        { STR("__metrics_path__"), config->metrics_path },
        { STR("__scheme__"), config->scheme },
        { TO_NHCB, bool_text(config->classic_to_nhcb) },
        { ALWAYS_CLASSIC, bool_text(config->always_classic_histograms) },
        { NATIVE, bool_text(config->native_histograms) },
    };
    struct labels own = group->targets[i];
    struct label *items = arena_alloc_array(
        arena, own.n + group->labels.n + ARRAY_LEN(defaults) + config->params.n, sizeof *items);

    /* The target's own labels take precedence over the group's, and both over the job's. */
    size_t count = 0;
    for (size_t k = 0; k < own.n; k++)
        items[count++] = own.v[k];
    for (size_t k = 0; k < group->labels.n; k++) {
        if (!labels_has(own, group->labels.v[k].name))
            items[count++] = group->labels.v[k];
    }

    for (size_t k = 0; k < ARRAY_LEN(defaults); k++) {
        if (!has_nonempty_label(items, count, defaults[k].name))
            items[count++] = defaults[k];
    }
    for (size_t k = 0; k < config->params.n; k++) {
        const struct str_lists_entry *param = &config->params.v[k];
        struct str name = arena_printf(arena, "__param_%.*s", STR_ARG(param->key));
        if (param->values.n && !has_nonempty_label(items, count, name))
            items[count++] = (struct label){ name, param->values.v[0] };
    }
    return labels_normalize(items, count);
}

/* ---- Validation ---- */

static bool read_duration(struct labels labels, struct str name, const char *what, int64_t *ms,
                          struct err *err)
{
    if (!duration_parse(labels_get(labels, name), ms, err))
        return err_wrap(err, "error parsing scrape %s", what);
    return *ms != 0 || err_set(err, ERR_INVALID, "scrape %s cannot be 0", what);
}

/* Checks the address and the labels that override settings of the job. */
static bool validate_labels(struct labels labels, struct arena *arena, struct err *err)
{
    const struct {
        struct str name;
        const char *what;
    } bools[] = {
        { TO_NHCB, "convert classic histograms to nhcb" },
        { ALWAYS_CLASSIC, "always scrape classic histograms" },
        { NATIVE, "scrape native histograms" },
    };
    struct str address = labels_get(labels, ADDRESS);
    int64_t interval, timeout;
    bool ignored;

    if (address.n == 0)
        return err_set(err, ERR_INVALID, "no address");
    if (str_find_byte(address, '/') != STR_NPOS)
        return err_set(err, ERR_INVALID, "%.*s is not a valid hostname",
                       STR_ARG(go_quote_in(arena, address)));

    if (!read_duration(labels, INTERVAL, "interval", &interval, err) ||
        !read_duration(labels, TIMEOUT, "timeout", &timeout, err))
        return false;
    if (timeout > interval)
        return err_set(err, ERR_INVALID,
                       "scrape timeout cannot be greater than scrape interval (%.*s > %.*s)",
                       STR_ARG(go_quote_in(arena, labels_get(labels, TIMEOUT))),
                       STR_ARG(go_quote_in(arena, labels_get(labels, INTERVAL))));

    for (size_t i = 0; i < ARRAY_LEN(bools); i++) {
        struct str value = labels_get(labels, bools[i].name);
        if (value.n && !num_parse_bool(value, &ignored))
            return err_set(err, ERR_INVALID,
                           "error parsing %s: strconv.ParseBool: parsing %.*s: invalid syntax",
                           bools[i].what, STR_ARG(go_quote_in(arena, value)));
    }
    return true;
}

bool target_labels(const struct scrape_config *config, struct labels discovered,
                   struct arena *arena, struct labels *out, bool *dropped, struct err *err)
{
    struct labels labels;
    *dropped = !relabel_apply(config->relabel, config->relabel_count, discovered, arena, &labels);
    if (*dropped)
        return true;
    if (!validate_labels(labels, arena, err))
        return false;

    struct label *items = arena_alloc_array(arena, labels.n + 1, sizeof *items);
    size_t count = 0;
    for (size_t i = 0; i < labels.n; i++) {
        if (str_starts(labels.v[i].name, STR("__meta_")))
            continue;
        if (!utf8_valid(labels.v[i].value))
            return err_set(err, ERR_INVALID, "invalid label value for %.*s: %.*s",
                           STR_ARG(go_quote_in(arena, labels.v[i].name)),
                           STR_ARG(go_quote_in(arena, labels.v[i].value)));
        items[count++] = labels.v[i];
    }

    if (!labels_has(labels, STR("instance")))
        items[count++] = (struct label){ STR("instance"), labels_get(labels, ADDRESS) };
    *out = labels_normalize(items, count);
    return true;
}

/* ---- Targets ---- */

static void query_pair(struct buf *query, struct str name, struct str value)
{
    if (query->n)
        buf_byte(query, '&');
    http_query_escape(query, name);
    buf_byte(query, '=');
    http_query_escape(query, value);
}

/* Writes the query string, sorted by name, by merging the job's params with the __param_ labels. A
 * label replaces the first value of its parameter. */
static void write_query(struct buf *query, const struct str_lists *params, struct labels labels)
{
    size_t next_param = 0, next_label = 0;
    while (next_label < labels.n && str_cmp(labels.v[next_label].name, PARAM) < 0)
        next_label++;

    for (;;) {
        const bool has_label =
            next_label < labels.n && str_starts(labels.v[next_label].name, PARAM);
        const bool has_param = next_param < params->n;
        if (!has_label && !has_param)
            return;

        /* The label comes first if order is negative, and the parameter if it is positive. */
        const struct str name =
            has_label ? str_from(labels.v[next_label].name, PARAM.n) : STR_EMPTY;
        int order = has_label ? -1 : 1;
        if (has_label && has_param)
            order = str_cmp(name, params->v[next_param].key);

        if (order <= 0) {
            query_pair(query, name, labels.v[next_label].value);
            next_label++;
        }
        if (order >= 0) {
            const struct str_lists_entry *param = &params->v[next_param];
            const size_t first_value = order == 0 ? 1 : 0;
            for (size_t i = first_value; i < param->values.n; i++)
                query_pair(query, param->key, param->values.v[i]);
            next_param++;
        }
    }
}

static struct str url_of(const struct scrape_config *config, struct labels labels,
                         struct arena *arena)
{
    struct buf query = { 0 }, text = { 0 };
    write_query(&query, &config->params, labels);
    const struct http_url url = { .scheme = labels_get(labels, STR("__scheme__")),
                                  .host = labels_get(labels, ADDRESS),
                                  .path = labels_get(labels, STR("__metrics_path__")),
                                  .raw_query = buf_view(&query) };
    http_url_write(&text, &url);
    buf_deinit(&query);
    return arena_str_take(arena, &text);
}

static bool bool_label(struct labels labels, struct str name, bool fallback)
{
    bool value;
    return num_parse_bool(labels_get(labels, name), &value) ? value : fallback;
}

uint64_t target_hash(const struct scrape_config *config, struct labels labels, struct arena *arena)
{
    return str_hash(url_of(config, labels, arena), labels_fingerprint(labels));
}

struct target *target_new(const struct scrape_config *config, struct labels labels)
{
    struct target *target = MEM_NEW(struct target);
    struct err ignored;
    refcount_init(&target->refs);
    arena_init(&target->memory, ARENA_NO_LIMIT);
    mutex_init(&target->lock);
    target->last_scrape = WIRE_TIME_ZERO;

    target->labels = labels_copy(&target->memory, labels);
    struct label *visible = arena_alloc_array(&target->memory, labels.n, sizeof *visible);
    size_t visible_count = 0;
    for (size_t i = 0; i < labels.n; i++) {
        if (!str_starts(target->labels.v[i].name, STR("__")))
            visible[visible_count++] = target->labels.v[i];
    }
    target->visible = (struct labels){ visible, visible_count };

    target->url = url_of(config, target->labels, &target->memory);
    target->hash = str_hash(target->url, labels_fingerprint(target->labels));

    bool parsed = duration_parse(labels_get(labels, INTERVAL), &target->interval_ms, &ignored) &&
                  duration_parse(labels_get(labels, TIMEOUT), &target->timeout_ms, &ignored);

    /* target_labels() has validated both durations. */
    ASSERT(parsed && target->timeout_ms <= target->interval_ms);
    target->native_histograms = bool_label(labels, NATIVE, config->native_histograms);
    target->always_classic_histograms =
        bool_label(labels, ALWAYS_CLASSIC, config->always_classic_histograms);
    target->classic_to_nhcb = bool_label(labels, TO_NHCB, config->classic_to_nhcb);
    return target;
}

static void replace_text(struct str *to, struct str s)
{
    if (str_eq(*to, s))
        return;
    mem_free(discard_const(to->p));
    *to = s.n ? str_of(mem_dup(s.p, s.n), s.n) : (struct str){ 0 };
}

void target_force_error(struct target *target, struct str why)
{
    mutex_lock(&target->lock);
    replace_text(&target->forced_error, why);
    mutex_unlock(&target->lock);
}

void target_report(struct target *target, struct wire_time at, double duration_s,
                   uint64_t series_limit_dropped, const struct err *err)
{
    mutex_lock(&target->lock);
    target->health = err->code ? TARGET_DOWN : TARGET_UP;
    target->last_scrape = at;
    target->last_duration_s = duration_s;
    target->series_limit_dropped = series_limit_dropped;
    replace_text(&target->last_error, err->code ? err_text(err) : STR_EMPTY);
    mutex_unlock(&target->lock);
}

struct target *target_retain(struct target *target)
{
    refcount_retain(&target->refs);
    return target;
}

void target_release(struct target *target)
{
    if (!target || !refcount_release(&target->refs))
        return;
    mem_free(discard_const(target->last_error.p));
    mem_free(discard_const(target->forced_error.p));
    mutex_deinit(&target->lock);
    arena_deinit(&target->memory);
    mem_free(target);
}
