/* Lists of objects from APIs that answer in pages: asked side by side, each page after page, until all is there. With these a
 * mechanism of a cloud is a table of lists and a function from an object to labels.
 *
 *     static const struct list_form form = { .items = "servers", .next = "meta.pagination.next_page", .parameter = "page" };
 *     ...
 *     const struct list_query lists[] = { { .url = url, .form = &form } };
 *     return lists_each(r, lists, 1, put_server, err);
 *
 * Bounds: those of a look. The next page is asked of the host of the first, whatever the answer says. */
#ifndef TOCSIN_DISCOVERY_PAGINATION_H
#define TOCSIN_DISCOVERY_PAGINATION_H

#include "discovery/refresh.h"

struct list_query;
struct list_form { /* how an API writes its lists */
    const char *
        items; /* path of the array; NULL: the answer itself (an object that is none counts as a list of one) */
    const char *next;      /* path of what leads to the next page; NULL: there is but one */
    const char *parameter; /* that takes it; NULL: it is the next page's URL */
    const char *header;    /* instead of next: a header of the answer that leads to the next page */
    const char *pages;     /* instead of next: path of how many pages there are, numbered from 1 */
    const char *
        count; /* instead of next: path of how many items there are in all, else header X-Total-Count says so */
    const char
        *rel; /* next is an array of links, and this the one: [{"rel": "next", "href": "..."}] */
    bool xml; /* answers are XML, as xml_to_json() shows it */
    /* How a page is asked for where it is not a GET of a URL: makes one request. `next` leads to the page, empty: the first. */
    bool (*ask)(struct refresh *r, const struct list_query *q, struct str next, struct err *err);
    const void *api; /* for ask */
};
struct list_query {
    struct str url;
    const struct list_form *form;
    bool may_be_missing; /* 404 is an empty list */
    struct str body;     /* for form->ask */
};
/* What every request of a look's lists carries; texts live in the look's arena. */
void lists_header(struct refresh *r, const char *name, struct str value);
/* To be called again after each round, with the same lists, until it is REFRESH_DONE; then others may be fetched. */
enum refresh_next lists_fetch(struct refresh *r, const struct list_query *lists, size_t n,
                              struct err *err);
const json_t *lists_items(const struct refresh *r, size_t i); /* of what was fetched last */
json_t *lists_all(struct refresh *r,
                  const struct list_form *form); /* the same, of all lists of that form in one */
/* lists_fetch(), and then put() of each item of the first list. */
enum refresh_next lists_each(struct refresh *r, const struct list_query *lists, size_t n,
                             void (*put)(struct refresh *r, const json_t *item), struct err *err);

/* Where lists lead to more lists: each step reads what was fetched last, and adds what is to be fetched before the next.
 * NULL is after the last step; one that sets r->err fails the look. */
typedef void lists_step(struct refresh *r);
enum refresh_next lists_walk(struct refresh *r, lists_step *const *steps, struct err *err);
void lists_add(struct refresh *r, struct list_query q);

#endif
