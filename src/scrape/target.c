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

static bool has_nonempty_label(const struct label *v, size_t n, struct str name)
{
    for (size_t i = 0; i < n; i++) {
        if (str_eq(v[i].name, name))
            return v[i].value.n > 0;
    }
    return false;
}

static struct str duration_text(struct arena *a, int64_t ms)
{
    struct buf b = { 0 };
    duration_write(&b, ms);
    return arena_str_take(a, &b);
}

static struct str bool_text(bool b)
{
    return b ? STR("true") : STR("false");
}

struct labels target_discovered(const struct scrape_config *config,
                                const struct target_group *group, size_t i, struct arena *a)
{
    const struct label defaults[] = {
        { STR("job"), config->job_name },
        { INTERVAL, duration_text(a, config->interval_ms) },
        { TIMEOUT, duration_text(a, config->timeout_ms) },
        { STR("__metrics_path__"), config->metrics_path },
        { STR("__scheme__"), config->scheme },
        { TO_NHCB, bool_text(config->classic_to_nhcb) },
        { ALWAYS_CLASSIC, bool_text(config->always_classic_histograms) },
        { NATIVE, bool_text(config->native_histograms) },
    };
    struct labels own = group->targets[i];
    struct label *v = arena_alloc_array(
        a, own.n + group->labels.n + ARRAY_LEN(defaults) + config->params.n, sizeof *v);

    size_t n = 0;
    for (size_t k = 0; k < own.n; k++)
        v[n++] = own.v[k];
    for (size_t k = 0; k < group->labels.n; k++) {
        if (!labels_has(own, group->labels.v[k].name))
            v[n++] = group->labels.v[k];
    }

    for (size_t k = 0; k < ARRAY_LEN(defaults); k++) {
        if (!has_nonempty_label(v, n, defaults[k].name))
            v[n++] = defaults[k];
    }
    for (size_t k = 0; k < config->params.n; k++) {
        const struct str_lists_entry *p = &config->params.v[k];
        struct str name = arena_printf(a, "__param_%.*s", STR_ARG(p->key));
        if (p->values.n && !has_nonempty_label(v, n, name))
            v[n++] = (struct label){ name, p->values.v[0] };
    }
    return labels_normalize(v, n);
}

/* ---- Validation ---- */

static bool read_duration(struct labels ls, struct str name, const char *what, int64_t *ms,
                          struct err *err)
{
    if (!duration_parse(labels_get(ls, name), ms, err))
        return err_wrap(err, "error parsing scrape %s", what);
    return *ms != 0 || err_set(err, ERR_INVALID, "scrape %s cannot be 0", what);
}

static bool validate_labels(struct labels ls, struct arena *a, struct err *err)
{
    const struct {
        struct str name;
        const char *what;
    } bools[] = {
        { TO_NHCB, "convert classic histograms to nhcb" },
        { ALWAYS_CLASSIC, "always scrape classic histograms" },
        { NATIVE, "scrape native histograms" },
    };
    struct str address = labels_get(ls, ADDRESS);
    int64_t interval, timeout;
    bool ignored;

    if (address.n == 0)
        return err_set(err, ERR_INVALID, "no address");
    if (str_find_byte(address, '/') != STR_NPOS)
        return err_set(err, ERR_INVALID, "%.*s is not a valid hostname",
                       STR_ARG(go_quote_in(a, address)));

    if (!read_duration(ls, INTERVAL, "interval", &interval, err) ||
        !read_duration(ls, TIMEOUT, "timeout", &timeout, err))
        return false;
    if (timeout > interval)
        return err_set(err, ERR_INVALID,
                       "scrape timeout cannot be greater than scrape interval (%.*s > %.*s)",
                       STR_ARG(go_quote_in(a, labels_get(ls, TIMEOUT))),
                       STR_ARG(go_quote_in(a, labels_get(ls, INTERVAL))));

    for (size_t i = 0; i < ARRAY_LEN(bools); i++) {
        struct str v = labels_get(ls, bools[i].name);
        if (v.n && !num_parse_bool(v, &ignored))
            return err_set(err, ERR_INVALID,
                           "error parsing %s: strconv.ParseBool: parsing %.*s: invalid syntax",
                           bools[i].what, STR_ARG(go_quote_in(a, v)));
    }
    return true;
}

bool target_labels(const struct scrape_config *config, struct labels discovered, struct arena *a,
                   struct labels *out, bool *dropped, struct err *err)
{
    struct labels ls;
    *dropped = !relabel_apply(config->relabel, config->relabel_count, discovered, a, &ls);
    if (*dropped)
        return true;
    if (!validate_labels(ls, a, err))
        return false;

    struct label *v = arena_alloc_array(a, ls.n + 1, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < ls.n; i++) {
        if (str_starts(ls.v[i].name, STR("__meta_")))
            continue;
        if (!utf8_valid(ls.v[i].value))
            return err_set(err, ERR_INVALID, "invalid label value for %.*s: %.*s",
                           STR_ARG(go_quote_in(a, ls.v[i].name)),
                           STR_ARG(go_quote_in(a, ls.v[i].value)));
        v[n++] = ls.v[i];
    }

    if (!labels_has(ls, STR("instance")))
        v[n++] = (struct label){ STR("instance"), labels_get(ls, ADDRESS) };
    *out = labels_normalize(v, n);
    return true;
}

/* ---- Targets ---- */

static void query_pair(struct buf *b, struct str name, struct str value)
{
    if (b->n)
        buf_byte(b, '&');
    http_query_escape(b, name);
    buf_byte(b, '=');
    http_query_escape(b, value);
}

/* Writes the query string, sorted by name, by merging the job's params with the __param_ labels. A
 * label replaces the first value of its parameter. */
static void write_query(struct buf *b, const struct str_lists *params, struct labels ls)
{
    size_t k = 0, i = 0;
    while (i < ls.n && str_cmp(ls.v[i].name, PARAM) < 0)
        i++;
    for (;;) {
        bool label = i < ls.n && str_starts(ls.v[i].name, PARAM), listed = k < params->n;
        struct str name = label ? str_from(ls.v[i].name, PARAM.n) : STR_EMPTY;
        int order = !label ? 1 : !listed ? -1 : str_cmp(name, params->v[k].key);
        if (!label && !listed)
            return;

        const struct str_list *values = order >= 0 ? &params->v[k++].values : NULL;
        if (order <= 0)
            query_pair(b, name, ls.v[i++].value);
        for (size_t j = order == 0; values && j < values->n; j++)
            query_pair(b, params->v[k - 1].key, values->v[j]);
    }
}

static struct str url_of(const struct scrape_config *config, struct labels ls, struct arena *a)
{
    struct buf query = { 0 }, text = { 0 };
    write_query(&query, &config->params, ls);
    const struct http_url u = { .scheme = labels_get(ls, STR("__scheme__")),
                                .host = labels_get(ls, ADDRESS),
                                .path = labels_get(ls, STR("__metrics_path__")),
                                .raw_query = buf_view(&query) };
    http_url_write(&text, &u);
    buf_deinit(&query);
    return arena_str_take(a, &text);
}

static bool bool_label(struct labels ls, struct str name, bool fallback)
{
    bool v;
    return num_parse_bool(labels_get(ls, name), &v) ? v : fallback;
}

uint64_t target_hash(const struct scrape_config *config, struct labels labels, struct arena *a)
{
    return str_hash(url_of(config, labels, a), labels_fingerprint(labels));
}

struct target *target_new(const struct scrape_config *config, struct labels labels)
{
    struct target *t = MEM_NEW(struct target);
    struct err ignored;
    atomic_init(&t->refs, 1);
    arena_init(&t->memory, ARENA_NO_LIMIT);
    mutex_init(&t->lock);
    t->last_scrape = WIRE_TIME_ZERO;

    t->labels = labels_copy(&t->memory, labels);
    struct label *visible = arena_alloc_array(&t->memory, labels.n, sizeof *visible);
    size_t n = 0;
    for (size_t i = 0; i < labels.n; i++) {
        if (!str_starts(t->labels.v[i].name, STR("__")))
            visible[n++] = t->labels.v[i];
    }
    t->visible = (struct labels){ visible, n };

    t->url = url_of(config, t->labels, &t->memory);
    t->hash = str_hash(t->url, labels_fingerprint(t->labels));

    bool timed = duration_parse(labels_get(labels, INTERVAL), &t->interval_ms, &ignored) &&
                 duration_parse(labels_get(labels, TIMEOUT), &t->timeout_ms, &ignored);

    /* target_labels() has validated both durations. */
    ASSERT(timed && t->timeout_ms <= t->interval_ms);
    t->native_histograms = bool_label(labels, NATIVE, config->native_histograms);
    t->always_classic_histograms =
        bool_label(labels, ALWAYS_CLASSIC, config->always_classic_histograms);
    t->classic_to_nhcb = bool_label(labels, TO_NHCB, config->classic_to_nhcb);
    return t;
}

static void replace_text(struct str *to, struct str s)
{
    if (str_eq(*to, s))
        return;
    mem_free((void *)(uintptr_t)to->p);
    *to = s.n ? str_of(mem_dup(s.p, s.n), s.n) : (struct str){ 0 };
}

void target_force_error(struct target *t, struct str why)
{
    mutex_lock(&t->lock);
    replace_text(&t->forced_error, why);
    mutex_unlock(&t->lock);
}

void target_report(struct target *t, struct wire_time at, double duration_s, uint64_t left_out,
                   const struct err *err)
{
    mutex_lock(&t->lock);
    t->health = err->code ? TARGET_DOWN : TARGET_UP;
    t->last_scrape = at;
    t->last_duration_s = duration_s;
    t->series_limit_dropped = left_out;
    replace_text(&t->last_error, err->code ? err_text(err) : STR_EMPTY);
    mutex_unlock(&t->lock);
}

struct target *target_retain(struct target *t)
{
    atomic_fetch_add_explicit(&t->refs, 1, memory_order_relaxed);
    return t;
}

void target_release(struct target *t)
{
    if (!t || atomic_fetch_sub_explicit(&t->refs, 1, memory_order_acq_rel) != 1)
        return;
    mem_free((void *)(uintptr_t)t->last_error.p);
    mem_free((void *)(uintptr_t)t->forced_error.p);
    mutex_deinit(&t->lock);
    arena_deinit(&t->memory);
    mem_free(t);
}
