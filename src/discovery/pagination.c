/* Fetches lists from the paginated APIs of cloud providers. Each round processes one page of every
 * unfinished list and requests the next page. */
#include "discovery/pagination.h"

#include "base/json/xml.h"
#include "base/num.h"
#include "base/url/url.h"

#define HEADERS_MAX       8
#define EXPLANATION_BYTES 300

struct fetched {
    const struct list_format *form;
    json_t *items;         /* The items so far, as an array that the refresh owns. */
    size_t response_index; /* Index of this list's response in the round. */
    int64_t page;
    bool pending;
};

struct pagination {
    struct http_header headers[HEADERS_MAX];
    size_t headers_count;
    struct fetched *v;
    size_t n;
    bool in_progress;
    struct list_query *added; /* The queries that the last step added. */
    size_t added_count, added_capacity, step;
};

static struct pagination *pagination_of(struct refresh *r)
{
    if (!r->lists)
        r->lists = ARENA_NEW(r->arena, struct pagination);
    return r->lists;
}

void pagination_add_header(struct refresh *r, const char *name, struct str value)
{
    struct pagination *l = pagination_of(r);
    ASSERT(l->headers_count < HEADERS_MAX);
    l->headers[l->headers_count++] = (struct http_header){ str_c(name), value };
}

const json_t *pagination_items(const struct refresh *r, size_t i)
{
    ASSERT(i < r->lists->n);
    return r->lists->v[i].items;
}

json_t *pagination_all_items(struct refresh *r, const struct list_format *form)
{
    json_t *all = refresh_own(r, json_array());
    for (size_t i = 0; i < r->lists->n; i++)
        if (r->lists->v[i].form == form)
            json_array_extend(all, r->lists->v[i].items);
    return all;
}

/* Queues the request for one page. `next` is a URL, or the token for form->send_request. */
static bool request_page(struct refresh *r, const struct list_query *q, struct fetched *f,
                         struct str next, size_t *request_count, struct err *err)
{
    const struct pagination *l = r->lists;
    f->pending = true;
    f->response_index = (*request_count)++;
    if (q->form->send_request)
        return q->form->send_request(r, q, next, err);

    struct sd_request *a = refresh_get(r, next);
    for (size_t i = 0; i < l->headers_count; i++)
        sd_request_add_header(a, l->headers[i].name.p, l->headers[i].value);
    return true;
}

/* Combines the scheme and host of `first` with the path and query of `next`. This ensures that
 * credentials go only to the configured host. */
static struct str with_original_host(struct refresh *r, struct str first, struct str next)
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

/* Returns the URL or token of the next page, or an empty string after the last page. */
static struct str next_page(struct refresh *r, const struct list_query *q, struct fetched *f,
                            const json_t *document, size_t got)
{
    const struct list_format *form = q->form;
    struct str number = arena_printf(r->arena, "%lld", (long long)++f->page);
    if (form->pages) {
        bool more = f->page <= json_integer_value(js_at(document, form->pages));
        return more ? refresh_url_with(r, q->url, form->parameter, number) : STR_EMPTY;
    }

    if (form->count) {
        const json_t *count = js_at(document, form->count);
        int64_t all = json_integer_value(count);
        if (!count)
            (void)!num_parse_i64(sd_response_header(&r->completed[f->response_index]->response,
                                                    STR("X-Total-Count")),
                                 10, &all);
        bool more = got && (int64_t)json_array_size(f->items) < all;
        return more ? refresh_url_with(r, q->url, form->parameter, number) : STR_EMPTY;
    }

    const json_t *next = form->next ? js_at(document, form->next) : NULL;
    struct str text = form->rel ? js_str(js_find(next, "rel", str_c(form->rel)), "href")
                                : js_scalar(r->arena, next);
    if (form->header)
        text = arena_str(r->arena, sd_response_header(&r->completed[f->response_index]->response,
                                                      str_c(form->header)));

    if (text.n == 0 || form->send_request)
        return text;
    return form->parameter ? refresh_url_with(r, q->url, form->parameter, text)
                           : with_original_host(r, q->url, text);
}

/* Appends the start of an error response to err, because cloud APIs give the reason in the body.
 * Always returns false. */
static bool append_body_to_error(const struct sd_response *a, struct err *err)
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

/* Collects the items of one page and requests the next page, if there is one. */
static bool handle_page(struct refresh *r, const struct list_query *q, struct fetched *f,
                        size_t *request_count, struct err *err)
{
    if (q->may_be_missing && r->completed[f->response_index]->response.status == 404)
        return true;

    const json_t *document = (q->form->xml ? xml_as_json : refresh_json)(r, f->response_index, err);
    const json_t *items = q->form->items ? js_at(document, q->form->items) : document;
    if (!document)
        return append_body_to_error(&r->completed[f->response_index]->response, err);

    size_t before = json_array_size(f->items);
    if (json_is_object(items))
        json_array_append(f->items, (json_t *)(uintptr_t)items);
    else if (json_is_array(items))
        json_array_extend(f->items, (json_t *)(uintptr_t)items);

    struct str next = next_page(r, q, f, document, json_array_size(f->items) - before);
    return next.n == 0 || request_page(r, q, f, next, request_count, err);
}

enum refresh_next pagination_fetch(struct refresh *r, const struct list_query *queries, size_t n,
                                   struct err *err)
{
    struct pagination *l = pagination_of(r);
    size_t request_count = 0;
    if (!l->in_progress) {
        l->in_progress = true;
        l->n = n;
        l->v = arena_alloc_array(r->arena, n, sizeof *l->v);
        for (size_t i = 0; i < n; i++) {
            l->v[i] = (struct fetched){ .form = queries[i].form,
                                        .items = refresh_own(r, json_array()),
                                        .page = 1 };
            if (!request_page(r, &queries[i], &l->v[i],
                              queries[i].form->send_request ? STR_EMPTY : queries[i].url,
                              &request_count, err))
                return REFRESH_FAILED;
        }
    } else {
        ASSERT(n == l->n);
        for (size_t i = 0; i < n; i++) {
            bool has_response = l->v[i].pending;
            l->v[i].pending = false;
            if (has_response && !handle_page(r, &queries[i], &l->v[i], &request_count, err))
                return REFRESH_FAILED;
        }
    }

    l->in_progress = request_count != 0;
    return request_count ? REFRESH_PENDING : REFRESH_DONE;
}

enum refresh_next pagination_for_each(struct refresh *r, const struct list_query *lists, size_t n,
                                      void (*put)(struct refresh *r, const json_t *item),
                                      struct err *err)
{
    enum refresh_next next = pagination_fetch(r, lists, n, err);
    for (size_t i = 0; next == REFRESH_DONE && i < json_array_size(pagination_items(r, 0)); i++)
        put(r, json_array_get(pagination_items(r, 0), i));
    return next;
}

void pagination_add_query(struct refresh *r, struct list_query q)
{
    struct pagination *l = r->lists;
    ARENA_RESERVE(r->arena, l->added, l->added_capacity, l->added_count + 1);
    l->added[l->added_count++] = q;
}

enum refresh_next pagination_run_steps(struct refresh *r, pagination_step *const *steps,
                                       struct err *err)
{
    for (struct pagination *l = pagination_of(r); r->err.code == ERR_NONE; steps[l->step++](r)) {
        enum refresh_next next = pagination_fetch(r, l->added, l->added_count, err);
        if (next != REFRESH_DONE || !steps[l->step])
            return next;
        l->added_count = 0;
    }
    return REFRESH_FAILED;
}
