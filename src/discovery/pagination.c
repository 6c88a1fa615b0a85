#include "discovery/pagination.h"

#include "base/json/xml.h"
#include "base/num.h"
#include "base/url/url.h"

#define HEADERS_MAX       8
#define EXPLANATION_BYTES 300

struct fetched {
    const struct list_form *form;
    json_t *items; /* array; the look's */
    size_t answer; /* its place in the round */
    int64_t page;
    bool asked;
};
struct lists {
    struct http_header headers[HEADERS_MAX];
    size_t headers_count;
    struct fetched *v;
    size_t n;
    bool under_way;
    struct list_query *added; /* by the last step of a walk */
    size_t added_count, added_capacity, step;
};

static struct lists *of(struct refresh *r)
{
    if (!r->lists)
        r->lists = ARENA_NEW(r->arena, struct lists);
    return r->lists;
}

void lists_header(struct refresh *r, const char *name, struct str value)
{
    struct lists *l = of(r);
    ASSERT(l->headers_count < HEADERS_MAX);
    l->headers[l->headers_count++] = (struct http_header){ str_c(name), value };
}

const json_t *lists_items(const struct refresh *r, size_t i)
{
    ASSERT(i < r->lists->n);
    return r->lists->v[i].items;
}

json_t *lists_all(struct refresh *r, const struct list_form *form)
{
    json_t *all = refresh_own(r, json_array());
    for (size_t i = 0; i < r->lists->n; i++)
        if (r->lists->v[i].form == form)
            json_array_extend(all, r->lists->v[i].items);
    return all;
}

/* `next` is a URL, or what form->ask takes. */
static bool ask(struct refresh *r, const struct list_query *q, struct fetched *f, struct str next,
                size_t *asked, struct err *err)
{
    const struct lists *l = r->lists;
    f->asked = true;
    f->answer = (*asked)++;
    if (q->form->ask)
        return q->form->ask(r, q, next, err);
    struct ask *a = refresh_get(r, next);
    for (size_t i = 0; i < l->headers_count; i++)
        ask_header(a, l->headers[i].name.p, l->headers[i].value);
    return true;
}

/* Path and query of `next` at the host of `first`: credentials go where the configuration says. */
static struct str at_the_same_host(struct refresh *r, struct str first, struct str next)
{
    struct http_url a, b;
    struct err err = { 0 };
    struct buf text = { 0 };
    if (!http_url_parse(r->arena, first, &a, &err) || !http_url_parse(r->arena, next, &b, &err))
        return STR_EMPTY;
    b.scheme = a.scheme;
    b.host = a.host;
    b.has_user = b.has_password = false;
    http_url_write(&text, &b);
    return arena_str_take(r->arena, &text);
}

/* Empty: this was the last page. */
static struct str next_page(struct refresh *r, const struct list_query *q, struct fetched *f,
                            const json_t *answer, size_t got)
{
    const struct list_form *form = q->form;
    struct str number = arena_printf(r->arena, "%lld", (long long)++f->page);
    if (form->pages) {
        bool more = f->page <= json_integer_value(js_at(answer, form->pages));
        return more ? refresh_url_with(r, q->url, form->parameter, number) : STR_EMPTY;
    }
    if (form->count) {
        const json_t *count = js_at(answer, form->count);
        int64_t all = json_integer_value(count);
        if (!count)
            (void)!num_parse_i64(
                answer_header(&r->answers[f->answer]->answer, STR("X-Total-Count")), 10, &all);
        bool more = got && (int64_t)json_array_size(f->items) < all;
        return more ? refresh_url_with(r, q->url, form->parameter, number) : STR_EMPTY;
    }
    const json_t *next = form->next ? js_at(answer, form->next) : NULL;
    struct str text = form->rel ? js_str(js_find(next, "rel", str_c(form->rel)), "href")
                                : js_scalar(r->arena, next);
    if (form->header)
        text =
            arena_str(r->arena, answer_header(&r->answers[f->answer]->answer, str_c(form->header)));
    if (text.n == 0 || form->ask)
        return text;
    return form->parameter ? refresh_url_with(r, q->url, form->parameter, text)
                           : at_the_same_host(r, q->url, text);
}

/* Clouds say in the body why they refuse. */
static bool explain(const struct answer *a, struct err *err)
{
    struct str body = str_sub(str_trim(buf_view(&a->body)), 0, EXPLANATION_BYTES);
    struct err status = *err;
    return a->status == 200 || !a->arrived || body.n == 0
               ? false
               : err_set(err, status.code, "%s: %.*s", status.text, STR_ARG(body));
}

static const json_t *xml_as_json(struct refresh *r, size_t i, struct err *err)
{
    const struct xml_node *top = refresh_xml(r, i, err);
    return top ? refresh_own(r, xml_to_json(top)) : NULL;
}

static bool take(struct refresh *r, const struct list_query *q, struct fetched *f, size_t *asked,
                 struct err *err)
{
    if (q->may_be_missing && r->answers[f->answer]->answer.status == 404)
        return true;
    const json_t *answer = (q->form->xml ? xml_as_json : refresh_json)(r, f->answer, err);
    const json_t *items = q->form->items ? js_at(answer, q->form->items) : answer;
    if (!answer)
        return explain(&r->answers[f->answer]->answer, err);
    size_t before = json_array_size(f->items);
    if (json_is_object(items))
        json_array_append(f->items, (json_t *)(uintptr_t)items);
    else if (json_is_array(items))
        json_array_extend(f->items, (json_t *)(uintptr_t)items);
    struct str next = next_page(r, q, f, answer, json_array_size(f->items) - before);
    return next.n == 0 || ask(r, q, f, next, asked, err);
}

enum refresh_next lists_fetch(struct refresh *r, const struct list_query *queries, size_t n,
                              struct err *err)
{
    struct lists *l = of(r);
    size_t asked = 0;
    if (!l->under_way) {
        l->under_way = true;
        l->n = n;
        l->v = arena_alloc_array(r->arena, n, sizeof *l->v);
        for (size_t i = 0; i < n; i++) {
            l->v[i] = (struct fetched){ .form = queries[i].form,
                                        .items = refresh_own(r, json_array()),
                                        .page = 1 };
            if (!ask(r, &queries[i], &l->v[i], queries[i].form->ask ? STR_EMPTY : queries[i].url,
                     &asked, err))
                return REFRESH_FAILED;
        }
    } else {
        ASSERT(n == l->n);
        for (size_t i = 0; i < n; i++) {
            bool had_answer = l->v[i].asked;
            l->v[i].asked = false;
            if (had_answer && !take(r, &queries[i], &l->v[i], &asked, err))
                return REFRESH_FAILED;
        }
    }
    l->under_way = asked != 0;
    return asked ? REFRESH_ASK : REFRESH_DONE;
}

enum refresh_next lists_each(struct refresh *r, const struct list_query *lists, size_t n,
                             void (*put)(struct refresh *r, const json_t *item), struct err *err)
{
    enum refresh_next next = lists_fetch(r, lists, n, err);
    for (size_t i = 0; next == REFRESH_DONE && i < json_array_size(lists_items(r, 0)); i++)
        put(r, json_array_get(lists_items(r, 0), i));
    return next;
}

void lists_add(struct refresh *r, struct list_query q)
{
    struct lists *l = r->lists;
    ARENA_RESERVE(r->arena, l->added, l->added_capacity, l->added_count + 1);
    l->added[l->added_count++] = q;
}

enum refresh_next lists_walk(struct refresh *r, lists_step *const *steps, struct err *err)
{
    for (struct lists *l = of(r); r->err.code == ERR_NONE; steps[l->step++](r)) {
        enum refresh_next next = lists_fetch(r, l->added, l->added_count, err);
        if (next != REFRESH_DONE || !steps[l->step])
            return next;
        l->added_count = 0;
    }
    return REFRESH_FAILED;
}
