/* What happened to every alert: when it fired and ended, who was told and with what answer, who silenced what, who joined. The
 * alert half's cores say it as effects; this is where it is kept, bounded by size and age, and read by anybody.
 *
 * Events are encoded into blocks that never change once they are full, so that a reader on another thread takes a view (the list of
 * blocks) and walks it, newest first, while the owner goes on. What is new since the last history_take() goes to a file; at start it
 * is given back by history_restore().
 *
 * Thread: one owner; views on any. Bounds: HISTORY_BYTES_MAX of events, the oldest go first. */
#ifndef TOCSIN_ALERT_HISTORY_HISTORY_H
#define TOCSIN_ALERT_HISTORY_HISTORY_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/clock.h"
#include "model/labels.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define HISTORY_BYTES_MAX ((size_t)16 << 20)

enum history_kind {
    HISTORY_FIRING, /* labels; seconds: how long before this event it began, as its sender says */
    HISTORY_RESOLVED, /* labels; seconds: how long before this event it ran out, or was resolved at another replica */
    HISTORY_SENT, /* group (its key), receiver ("pager/webhook[0]"), count of alerts and their list, seconds; text: a template error */
    HISTORY_REFUSED,  /* the same; text: the error of an attempt that did not go well */
    HISTORY_SILENCED, /* group (the silence's id), text: "by ann: being replaced", labels empty */
    HISTORY_SILENCE_OVER,
    HISTORY_JOINED, /* text: a member's name */
    HISTORY_LEFT,
    HISTORY_MUTED, /* labels; text: by what; seconds: for how long at most. When a flush first leaves the alert out */
    HISTORY_CHANGED, /* labels; text: its annotations now */
    HISTORY_DUE, /* group, receiver ("pager"), count of alerts. When the flush of a group begins that has gained some */
    HISTORY_KINDS,
};
struct history_event {
    enum history_kind kind;
    wall_ms at;
    struct labels labels;
    struct str group, receiver, text;
    struct str node; /* the replica whose doing it was; empty: this one */
    uint64_t count;
    double seconds;
    uint64_t resolved,
        cut; /* of `count`: how many were sent as resolved; how many at the end max_alerts left out */
    struct str list; /* the first of them, by history_list_add() */
};

/* What a notification said of an alert. */
enum history_part {
    HISTORY_PART_NONE,
    HISTORY_PART_FIRING,
    HISTORY_PART_RESOLVED,
    HISTORY_PART_CUT,     /* nothing, though it fired: max_alerts */
    HISTORY_PART_UNKNOWN, /* it is not in a list that is incomplete */
};
void history_list_add(struct buf *list, fingerprint fp, bool resolved);
size_t history_list_count(const struct history_event *e);
enum history_part history_list_at(const struct history_event *e, size_t i, fingerprint *fp);
bool history_list_is_complete(const struct history_event *e); /* it has all that were sent */
enum history_part history_part_of(const struct history_event *e, fingerprint fp);

/* Of an event about an alert: when it began, ended, or may first have been muted. */
static inline wall_ms history_happened_at(const struct history_event *e)
{
    return e->seconds * 1000 < (double)e->at ? e->at - (wall_ms)(e->seconds * 1000) : e->at;
}

struct history;
struct history *history_new(size_t bytes_max); /* 0: HISTORY_BYTES_MAX */
void history_free(struct history *h);          /* views may outlive it */
/* Copies what it needs. Texts of more than 64 KiB together are cut. HISTORY_CHANGED and HISTORY_DUE are left out where they
 * would take more than a quarter of the log. */
void history_add(struct history *h, const struct history_event *e);
/* The last that was said of an alert: HISTORY_FIRING, HISTORY_MUTED, or, also of one that is not known, HISTORY_RESOLVED. */
enum history_kind history_last_of(const struct history *h, fingerprint fp);
/* history_add() of one of these three, unless it is no news. */
void history_add_alert(struct history *h, fingerprint fp, const struct history_event *e);
/* Notes the hash of the annotations of an alert that fires. True: they differ from those noted last, and not yet too often since it began;
 * an annotation that holds a measured value changes with every evaluation. */
bool history_note_annotations(struct history *h, fingerprint fp, uint64_t hash);
/* An event for the other replicas, appended; and what they sent, which is added as far as it can be read: notifications and
 * silences, the rest each sees for itself. None is later than now, whatever their clocks say, and what was heard before is no news. */
void history_write(struct buf *out, const struct history_event *e);
void history_hear(struct history *h, wall_ms now, struct str bytes);
/* What a replica missed while it was away. since[i]: the last that is known here of what names[i] did, 0: nothing is; to ask it for more.
 * And the answer of that one: its own events after `since`, the newest if they are many. Both look at a bounded number of events. */
void history_known(struct history *h, const struct str *names, size_t n, wall_ms *since);
void history_tell(struct history *h, struct str self, wall_ms since, struct buf *out);
/* Encoded events since the last call, appended; for the file. */
void history_take(struct history *h, struct buf *out);
bool history_has_news(const struct history *h);
/* Drops what is older, as far as whole blocks are. */
void history_forget(struct history *h, wall_ms before);
/* What history_take() gave, in order; what is cut or damaged ends it. Returns how many bytes were good. */
size_t history_restore(struct history *h, struct str bytes);

struct history_view;
struct history_view *history_view(struct history *h);
void history_view_free(struct history_view *v); /* any thread; NULL is fine */
/* The next older event, its texts in the view, labels in the arena; false at the end. */
bool history_view_next(struct history_view *v, struct arena *a, struct history_event *e);

#endif
