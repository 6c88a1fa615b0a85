/* The alert of a page, which a responder sends to one receiver (silence/page.h).
 *
 * It has the label PAGE_LABEL, whose value is the ID of the page, a slash and the name of the
 * receiver. Such an alert bypasses the routing tree, is never muted and inhibits nothing. The alert
 * engine renames the label in the alerts of senders. The functions may be called on any thread. */
#ifndef TOCSIN_ALERT_PAGE_H
#define TOCSIN_ALERT_PAGE_H

#include "model/labels.h"

#define PAGE_LABEL "__page__"

static inline bool page_is_alert(struct labels labels)
{
    return labels_has(labels, STR(PAGE_LABEL));
}

/* Returns the ID of a page, which points into the labels. It is empty for other alerts. */
static inline struct str page_alert_id(struct labels labels)
{
    const struct str value = labels_get(labels, STR(PAGE_LABEL));
    const size_t slash = str_find_byte(value, '/');
    return slash == STR_NPOS ? STR_EMPTY : str_sub(value, 0, slash);
}

/* Returns the receiver of a page, which points into the labels. It is empty for other alerts. */
static inline struct str page_alert_receiver(struct labels labels)
{
    const struct str value = labels_get(labels, STR(PAGE_LABEL));
    const size_t slash = str_find_byte(value, '/');
    return slash == STR_NPOS ? STR_EMPTY : str_from(value, slash + 1);
}

#endif
