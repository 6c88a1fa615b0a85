/* The /labels, /label/NAME/values and /series endpoints. Their results are sorted and have no duplicates. */
#include "api/prometheus/v1_int.h"
#include "api/time_param.h"
#include "base/mem.h"
#include "base/utf8.h"

/* Copies the querier's warnings into the job for the response. */
static void keep_warnings(struct api_call *c, const struct querier *q)
{
    struct strs w = querier_warnings(q);
    struct str *v = arena_alloc_array(c->req->arena, w.n, sizeof *v);
    for (size_t i = 0; i < w.n; i++)
        v[i] = arena_str(c->req->arena, w.v[i]);
    c->job->warnings = (struct str_list){ v, w.n };
}

/* Merges the label names or values of all selectors into a sorted list without duplicates, in the
 * request's arena. It returns at most one entry more than the limit, so that the caller can detect
 * truncation. */
static bool list_of_labels(struct api_call *c, struct querier *q, struct strs *out, struct err *err)
{
    const struct api_v1_job *j = c->job;
    struct strs all = { 0 }, part;
    size_t limit = j->limit ? j->limit + 1 : 0, capacity = 0;
    for (size_t i = 0; i == 0 || i < j->sets_count; i++) {
        const struct matchers *ms = j->sets_count ? &j->sets[i] : NULL;
        if (!(j->label.p ? querier_label_values(q, j->label, ms, limit, &part, err)
                         : querier_label_names(q, ms, limit, &part, err)) ||
            !v1_account_memory(c, q->arena->used_bytes, err))
            return false;
        ARENA_RESERVE(q->arena, all.v, capacity, all.n + part.n);
        for (size_t k = 0; k < part.n; k++)
            all.v[all.n++] = part.v[k];
    }

    if (j->sets_count > 1)
        str_sort(all.v, all.n);
    *out = (struct strs){
        arena_alloc_array(c->req->arena, limit && limit < all.n ? limit : all.n, sizeof *out->v), 0
    };
    for (size_t i = 0; i < all.n && (limit == 0 || out->n < limit); i++)
        if (i == 0 || !str_eq(all.v[i], all.v[i - 1]))
            out->v[out->n++] = arena_str(c->req->arena, all.v[i]);
    return true;
}

static void work_labels(struct api_call *c)
{
    struct arena scratch;
    struct querier *q;
    struct err err = { 0 };
    struct strs all = { 0 };
    arena_init(&scratch, ARENA_NO_LIMIT);
    bool ok = storage_querier(c->job->storage, &scratch, c->job->mint, c->job->maxt, &q, &err);
    if (ok) {
        ok = list_of_labels(c, q, &all, &err);
        keep_warnings(c, q);
        querier_close(q);
        ok = ok && v1_account_memory(c, c->req->arena->used_bytes, &err);
    }
    arena_deinit(&scratch);

    bool truncated = c->job->limit && all.n > c->job->limit;
    if (ok)
        v1_respond_strs(c, (struct strs){ all.v, all.n - truncated }, truncated);
    else
        v1_storage_error(c, &err);
}

static bool metadata_params(struct api_call *c)
{
    struct api_v1_job *j = v1_job(c);
    const int64_t range_ms = c->v1->query.metadata_range_ms, now_ms = wire_time_to_ms(c->now);
    return v1_limit_param(c, &j->limit) &&
           v1_time_param(c, "start", range_ms ? now_ms - range_ms : API_TIME_MIN, &j->mint) &&
           v1_time_param(c, "end", range_ms ? now_ms : API_TIME_MAX, &j->maxt);
}

void v1_labels(struct api_call *c)
{
    if (metadata_params(c) && v1_match_params(c, V1_MATCH_PLAIN))
        v1_run(c, work_labels);
}

/* Decodes a name with the U__ prefix, in which _hex_ stands for a character and __ for an
 * underscore. Returns s unchanged if it is malformed. */
static struct str unescape_name(struct arena *a, struct str s)
{
    if (!str_starts(s, STR("U__")))
        return s;

    struct buf b = { 0 };
    bool ok = true;
    for (size_t i = 3; i < s.n && ok; i++) {
        if (s.p[i] != '_') {
            buf_byte(&b, s.p[i]);
            continue;
        }
        if (i + 1 < s.n && s.p[i + 1] == '_') {
            buf_byte(&b, '_');
            i++;
            continue;
        }
        size_t end = i + 1;
        uint32_t r = 0;
        while (end < s.n && s.p[end] != '_' && end - i <= 6 && ascii_is_xdigit(s.p[end]))
            r = r << 4 | (uint32_t)ascii_xdigit_value(s.p[end++]);
        ok = end < s.n && s.p[end] == '_' && r <= 0x10FFFF && (r < 0xD800 || r > 0xDFFF);
        if (ok)
            utf8_append(&b, r);
        i = end;
    }

    struct str out = ok ? arena_str(a, buf_view(&b)) : s;
    buf_deinit(&b);
    return out;
}

void v1_label_values(struct api_call *c)
{
    struct str name = unescape_name(c->req->arena, http_route_param(&c->route, STR("name")));
    v1_job(c)->label = name;
    if (label_name_is_utf8(name))
        v1_labels(c);
    else
        v1_bad(c, "invalid label name: %s", api_quoted(c->req->arena, name));
}

static int labels_order(const void *a, const void *b)
{
    const struct labels *x = a, *y = b;
    return labels_cmp_prometheus(*x, *y);
}

struct series_list {
    struct labels *v;
    size_t n, capacity;
};

/* Collects the sorted, distinct label sets of all selectors. The labels are copied to keep. */
static bool list_of_series(struct api_call *c, struct querier *q, struct arena *keep,
                           struct series_list *all, struct err *err)
{
    for (size_t i = 0; i < c->job->sets_count; i++) {
        const struct select_hints hints = { .limit = c->job->limit ? c->job->limit + 1 : 0,
                                            .function = STR("series") };
        struct series_set *set;
        struct series *s;
        bool ok = v1_account_memory(c, keep->used_bytes, err) &&
                  querier_select(q, &c->job->sets[i], &hints, &set, err);
        while (ok && (ok = series_set_next(set, &s, err)) && s) {
            if (keep->used_bytes > v1_memory_max(c))
                return err_set(err, ERR_LIMIT,
                               "more than %zu bytes of series; use limit or narrower selectors",
                               v1_memory_max(c));
            MEM_RESERVE(all->v, all->capacity, all->n + 1);
            all->v[all->n++] = labels_copy(keep, s->labels);
            ok = v1_account_memory(c, keep->used_bytes + all->n * sizeof *all->v, err);
        }
        if (!ok)
            return false;
    }

    mem_sort(all->v, all->n, sizeof *all->v, labels_order);
    size_t k = 0;
    for (size_t i = 0; i < all->n; i++)
        if (i == 0 || !labels_eq(all->v[i], all->v[k - 1]))
            all->v[k++] = all->v[i];
    all->n = k;
    return true;
}

static void work_series(struct api_call *c)
{
    struct arena *arena = MEM_NEW(struct arena);
    struct querier *q;
    struct err err = { 0 };
    struct series_list all = { 0 };
    arena_init(arena, ARENA_NO_LIMIT);

    bool ok = storage_querier(c->job->storage, arena, c->job->mint, c->job->maxt, &q, &err);
    if (ok) {
        ok = list_of_series(c, q, arena, &all, &err);
        keep_warnings(c, q);
        querier_close(q);
    }

    if (ok) {
        bool truncated = c->job->limit && all.n > c->job->limit;
        struct labels *v = arena_alloc_array(arena, all.n + 1, sizeof *v);
        if (all.n)
            memcpy(v, all.v, all.n * sizeof *v);
        v1_respond_series(c, v, truncated ? c->job->limit : all.n, truncated, arena);
    } else {
        arena_deinit(arena);
        mem_free(arena);
        v1_storage_error(c, &err);
    }
    mem_free(all.v);
}

void v1_series(struct api_call *c)
{
    if (v1_has_match(c) && metadata_params(c) && v1_match_params(c, V1_MATCH_SOME))
        v1_run(c, work_series);
}
