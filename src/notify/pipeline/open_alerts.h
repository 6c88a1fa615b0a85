/* What an integration knows of each alert according to its log entry.
 *
 * An alert is open from its page to its resolution. Alertmanager's lists of firing and resolved
 * alerts always describe the last notification, so that its replicas and earlier versions decide as
 * they would. The other lists of the entry hold the difference, and only this file reads them.
 *
 * The functions are pure. They need sorted lists, and return sorted ones in the arena. */
#ifndef TOCSIN_NOTIFY_PIPELINE_OPEN_ALERTS_H
#define TOCSIN_NOTIFY_PIPELINE_OPEN_ALERTS_H

#include "nflog/nflog.h"

/* The values are bits, so that they can form sets. */
enum standing {
    STANDING_CLOSED = 1,    /* It was never paged, or its resolution was sent or recorded. */
    STANDING_ATTEMPTED = 2, /* Its page was not confirmed, but may have arrived. */
    STANDING_PAGED = 4,     /* Its page has arrived, but it is news again if it fires. */
    STANDING_CURRENT = 8,   /* The last notification lists it, and it has not ended since. */
};
constexpr unsigned STANDINGS_OPEN = STANDING_ATTEMPTED | STANDING_PAGED | STANDING_CURRENT;

/* Replaces the lists of an entry from the log with sorted copies. */
void open_alerts_sort(struct arena *arena, struct nflog_entry *entry);

enum standing open_alerts_standing(const struct nflog_entry *entry, uint64_t alert);

static inline bool open_alerts_has(const struct nflog_entry *entry, uint64_t alert)
{
    return open_alerts_standing(entry, alert) != STANDING_CLOSED;
}

/* Return true if the last notification has the alert as firing, and as resolved. */
bool open_alerts_was_listed(const struct nflog_entry *entry, uint64_t alert);
bool open_alerts_was_resolved(const struct nflog_entry *entry, uint64_t alert);

/* Returns how many firing alerts of the last notification were confirmed and are still open. */
size_t open_alerts_count_listed(const struct nflog_entry *entry);

/* Returns true if the entry has open alerts beside those of its notification. */
bool open_alerts_has_unlisted(const struct nflog_entry *entry);

/* Returns `alerts` together with those that the entry has as open or as firing. */
struct nflog_hashes open_alerts_add_known(struct arena *arena, const struct nflog_entry *entry,
                                          struct nflog_hashes alerts);

/* Gives the standing `to` to the alerts that have one of the standings `from`. Only a notification
 * leads to STANDING_CURRENT. Returns true if the entry has changed. */
bool open_alerts_move(struct arena *arena, struct nflog_entry *entry, struct nflog_hashes alerts,
                      unsigned from, enum standing to);

/* The alerts of one notification, including the resolved ones that it only records. */
struct message_alerts {
    struct nflog_hashes firing, resolved;
};

/* Completes the entry `next` of a notification with the alerts that stay open beside it. If it is
 * unordered, the receiver may have got either notification last, so that nothing is closed. */
void open_alerts_carry_over(struct arena *arena, const struct nflog_entry *previous,
                            struct message_alerts sent, struct nflog_entry *next);

/* A group that never ends would collect open alerts that have left it. If the first function
 * returns true for the entry `next`, the second forgets those that are neither present nor sent. A
 * few stay, because they may only be missing on this replica. */
bool open_alerts_are_many(const struct nflog_entry *next);
void open_alerts_drop_absent(struct arena *arena, struct nflog_entry *next,
                             struct nflog_hashes present, struct nflog_hashes sent);

#endif
