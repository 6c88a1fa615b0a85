/* A page asks one receiver for help, in the name of a responder.
 *
 * The record is a silence that lasts PAGE_DURATION_MS, with these matchers in this order:
 *
 *      tocsin_page="1", tocsin_page="0", tocsin_receiver="second", team="db"
 *
 * The silence store therefore persists and replicates it, and expiring the silence takes it back.
 * The first two matchers contradict each other, so it mutes nothing. Those after the third are
 * labels for the alert, which each replica derives from the record (engine/pages.c). The
 * annotations tocsin_link, tocsin_alerts and tocsin_subject describe the incident.
 *
 * Unless noted, the functions may be called on any thread. */
#ifndef TOCSIN_SILENCE_PAGE_H
#define TOCSIN_SILENCE_PAGE_H

#include "silence/silence.h"

static constexpr int64_t PAGE_DURATION_MS = 4 * 3600 * 1000;

/* The most pages that one author, and all authors together, can send in an hour. */
static constexpr size_t PAGES_PER_AUTHOR_MAX = 10;
static constexpr size_t PAGES_MAX = 100;

/* The most alerts that a page can be about. */
static constexpr size_t PAGE_ALERTS_MAX = 50;

struct page_spec {
    struct str receiver, created_by, comment;
    struct str link;    /* A place in the web UI, such as "#/alerts", or empty. */
    struct str subject; /* The name of the incident, such as "DiskFull on db1", or empty. */
    fingerprint alerts[PAGE_ALERTS_MAX]; /* Those of the incident. */
    size_t alerts_count;
    struct labels labels;
    struct wire_time created_at;
};

/* Returns the silence that stores a page. It is in the arena, and borrows from the page. */
struct silence_spec page_encode(struct arena *arena, const struct page_spec *page);

/* Returns true if the set begins with the matchers of a page. */
bool page_is_marker_set(const struct matchers *set);

/* Returns true if a silence stores a page, whatever its state. */
bool page_is_record(const struct silence *silence);

/* Returns true for the key of the group of a page's alert. */
bool page_is_group_key(struct str key);

/* Returns the labels of the alert for a page, which are in the arena or point into the record. */
struct labels page_alert_labels(struct arena *arena, const struct silence *record);

/* Return the fields of page_spec with these names, which point into the record. */
struct str page_receiver(const struct silence *record);
struct str page_link(const struct silence *record);
struct str page_subject(const struct silence *record);

/* Copies page_spec.alerts, and returns their number. */
size_t page_alerts(const struct silence *record, fingerprint alerts[static PAGE_ALERTS_MAX]);

/* The records of a store that are pages, including those that have ended. */
struct page_list {
    const struct silence **v; /* Borrowed. The owner frees the array with mem_free(). */
    size_t n, capacity;
    uint64_t version; /* It grows with each change of the list. */
};

/* Add and remove one version of a silence. They do nothing unless it is a page. */
void page_list_add(struct page_list *list, const struct silence *silence);
void page_list_remove(struct page_list *list, const struct silence *silence);

/* Fails with ERR_LIMIT if one more page of the author would exceed a limit. */
[[nodiscard]] bool page_list_admit(const struct page_list *list, struct str author,
                                   struct wire_time now, struct err *err);

/* Returns the list that a store maintains. Must be called on the alert thread. */
const struct page_list *silence_store_pages(const struct silence_store *store);

#endif
