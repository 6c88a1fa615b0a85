/* Fetches lists from the paginated APIs of cloud providers. Each round processes one page of every
 * unfinished list and requests the next page. */
#include "discovery/pagination.h"

#include "base/json/xml.h"
#include "base/num.h"
#include "base/url/url.h"

#define HEADERS_MAX          8
#define ERROR_BODY_BYTES_MAX 300

struct list_progress {
    const struct list_format *form;
    json_t *items;         /* The items so far, as an array that the refresh owns. */
    size_t response_index; /* Index of this list's response in the round. */
    int64_t page;
    bool pending;
};

struct pagination {
    struct http_header headers[HEADERS_MAX];
    size_t headers_count;
    struct list_progress *lists;
    size_t lists_count;
    bool in_progress;
    struct list_query *added; /* The queries that the last step added. */
    size_t added_count, added_capacity, step;
};

static struct pagination *pagination_of(struct refresh *refresh)
{
    if (!refresh->pagination)
        refresh->pagination = ARENA_NEW(refresh->arena, struct pagination);
    return refresh->pagination;
}

void pagination_add_header(struct refresh *refresh, const char *name, struct str value)
{
    struct pagination *pagination = pagination_of(refresh);
    ASSERT(pagination->headers_count < HEADERS_MAX);
    pagination->headers[pagination->headers_count++] = (struct http_header){ str_c(name), value };
}

const json_t *pagination_items(const struct refresh *refresh, size_t i)
{
    ASSERT(i < refresh->pagination->lists_count);
    return refresh->pagination->lists[i].items;
}

json_t *pagination_all_items(struct refresh *refresh, const struct list_format *form)
{
    json_t *all = refresh_own(refresh, json_array());
    for (size_t i = 0; i < refresh->pagination->lists_count; i++)
        if (refresh->pagination->lists[i].form == form)
            json_array_extend(all, refresh->pagination->lists[i].items);
    return all;
}

/* Queues the request for one page. `next` is a URL, or the token for form->send_request. */
static bool request_page(struct refresh *refresh, const struct list_query *query,
                         struct list_progress *list, struct str next, size_t *request_count,
                         struct err *err)
{
    const struct pagination *pagination = refresh->pagination;
    list->pending = true;
    list->response_index = (*request_count)++;
    if (query->form->send_request)
        return query->form->send_request(refresh, query, next, err);

    struct sd_request *request = refresh_get(refresh, next);
    for (size_t i = 0; i < pagination->headers_count; i++)
        sd_request_add_header(request, pagination->headers[i].name.p, pagination->headers[i].value);
    return true;
}

/* Combines the scheme and host of `first` with the path and query of `next`. This ensures that
 * credentials go only to the configured host. */
static struct str with_original_host(struct refresh *refresh, struct str first, struct str next)
{
    struct http_url original, linked;
    struct err err = { 0 };
    struct buf text = { 0 };
    if (!http_url_parse(refresh->arena, first, &original, &err) ||
        !http_url_parse(refresh->arena, next, &linked, &err))
        return STR_EMPTY;

    linked.scheme = original.scheme;
    linked.host = original.host;
    linked.has_user = false;
    linked.has_password = false;
    http_url_write(&text, &linked);
    return arena_str_take(refresh->arena, &text);
}

/* Returns the URL or token of the next page, or an empty string after the last page. */
static struct str next_page(struct refresh *refresh, const struct list_query *query,
                            struct list_progress *list, const json_t *document, size_t page_items)
{
    const struct list_format *form = query->form;
    list->page++;
    struct str number = arena_printf(refresh->arena, "%lld", (long long)list->page);
    if (form->pages) {
        bool more = list->page <= json_integer_value(js_at(document, form->pages));
        return more ? refresh_url_with(refresh, query->url, form->parameter, number) : STR_EMPTY;
    }

    if (form->count) {
        const json_t *count = js_at(document, form->count);
        int64_t total = json_integer_value(count);
        if (!count)
            (void)!num_parse_i64(
                sd_response_header(&refresh->completed[list->response_index]->response,
                                   STR("X-Total-Count")),
                10, &total);
        bool more = page_items && (int64_t)json_array_size(list->items) < total;
        return more ? refresh_url_with(refresh, query->url, form->parameter, number) : STR_EMPTY;
    }

    const json_t *next = form->next ? js_at(document, form->next) : NULL;
    struct str text = form->rel ? js_str(js_find(next, "rel", str_c(form->rel)), "href")
                                : js_scalar(refresh->arena, next);
    if (form->header)
        text = arena_str(refresh->arena,
                         sd_response_header(&refresh->completed[list->response_index]->response,
                                            str_c(form->header)));

    /* A provider that builds its own requests gets the token itself instead of a URL. */
    if (text.n == 0 || form->send_request)
        return text;
    return form->parameter ? refresh_url_with(refresh, query->url, form->parameter, text)
                           : with_original_host(refresh, query->url, text);
}

/* Appends the start of an error response to err, because cloud APIs give the reason in the body.
 * Always returns false. */
static bool append_body_to_error(const struct sd_response *response, struct err *err)
{
    struct str body = str_sub(str_trim(buf_view(&response->body)), 0, ERROR_BODY_BYTES_MAX);
    struct err status = *err;
    if (response->status == 200 || !response->arrived || body.n == 0)
        return false;
    return err_set(err, status.code, "%s: %.*s", status.text, STR_ARG(body));
}

static const json_t *xml_as_json(struct refresh *refresh, size_t i, struct err *err)
{
    const struct xml_node *top = refresh_xml(refresh, i, err);
    return top ? refresh_own(refresh, xml_to_json(top)) : NULL;
}

/* Collects the items of one page and requests the next page, if there is one. */
static bool handle_page(struct refresh *refresh, const struct list_query *query,
                        struct list_progress *list, size_t *request_count, struct err *err)
{
    if (query->may_be_missing && refresh->completed[list->response_index]->response.status == 404)
        return true;

    struct err ignored = { 0 };
    struct err *why = query->may_fail ? &ignored : err;
    const json_t *document = query->form->xml ? xml_as_json(refresh, list->response_index, why)
                                              : refresh_json(refresh, list->response_index, why);
    const json_t *items = query->form->items ? js_at(document, query->form->items) : document;
    if (!document)
        return query->may_fail ||
               append_body_to_error(&refresh->completed[list->response_index]->response, err);

    size_t before = json_array_size(list->items);
    if (json_is_object(items))
        json_array_append(list->items, discard_const(items));
    else if (json_is_array(items))
        json_array_extend(list->items, discard_const(items));

    struct str next =
        next_page(refresh, query, list, document, json_array_size(list->items) - before);
    return next.n == 0 || request_page(refresh, query, list, next, request_count, err);
}

enum refresh_next pagination_fetch(struct refresh *refresh, const struct list_query *queries,
                                   size_t n, struct err *err)
{
    struct pagination *pagination = pagination_of(refresh);
    size_t request_count = 0;
    if (!pagination->in_progress) {
        pagination->in_progress = true;
        pagination->lists_count = n;
        pagination->lists = arena_alloc_array(refresh->arena, n, sizeof *pagination->lists);
        for (size_t i = 0; i < n; i++) {
            pagination->lists[i] = (struct list_progress){
                .form = queries[i].form, .items = refresh_own(refresh, json_array()), .page = 1
            };
            if (!request_page(refresh, &queries[i], &pagination->lists[i],
                              queries[i].form->send_request ? STR_EMPTY : queries[i].url,
                              &request_count, err))
                return REFRESH_FAILED;
        }
    } else {
        ASSERT(n == pagination->lists_count);
        for (size_t i = 0; i < n; i++) {
            bool has_response = pagination->lists[i].pending;
            pagination->lists[i].pending = false;
            if (has_response &&
                !handle_page(refresh, &queries[i], &pagination->lists[i], &request_count, err))
                return REFRESH_FAILED;
        }
    }

    pagination->in_progress = request_count != 0;
    return request_count ? REFRESH_PENDING : REFRESH_DONE;
}

enum refresh_next pagination_for_each(struct refresh *refresh, const struct list_query *lists,
                                      size_t n,
                                      void (*put)(struct refresh *refresh, const json_t *item),
                                      struct err *err)
{
    enum refresh_next next = pagination_fetch(refresh, lists, n, err);
    for (size_t i = 0; next == REFRESH_DONE && i < json_array_size(pagination_items(refresh, 0));
         i++)
        put(refresh, json_array_get(pagination_items(refresh, 0), i));
    return next;
}

void pagination_add_query(struct refresh *refresh, struct list_query query)
{
    struct pagination *pagination = refresh->pagination;
    ARENA_RESERVE(refresh->arena, pagination->added, pagination->added_capacity,
                  pagination->added_count + 1);
    pagination->added[pagination->added_count++] = query;
}

enum refresh_next pagination_run_steps(struct refresh *refresh, pagination_step *const *steps,
                                       struct err *err)
{
    struct pagination *pagination = pagination_of(refresh);

    /* The fetch before the first step has no lists, and is done at once. */
    while (refresh->err.code == ERR_NONE) {
        enum refresh_next next =
            pagination_fetch(refresh, pagination->added, pagination->added_count, err);
        if (next != REFRESH_DONE || !steps[pagination->step])
            return next;

        pagination->added_count = 0;
        pagination_step *step = steps[pagination->step++];
        step(refresh);
    }
    return REFRESH_FAILED;
}
