/* The texts of incidents: what an alert said when it began and when it was first notified.
 *
 * The store belongs to a history, and uses the room that its other events leave. It keeps events of
 * the kind HISTORY_TEXT in blocks, in the order of their arrival. Within a block, a value that has
 * occurred before is replaced by its hash. See internals/outcomes.md for the rules, and
 * formats/history.md for the encoding.
 *
 * The thread that owns the history calls all functions, except those that take a view. Times are
 * Unix milliseconds. */
#ifndef TOCSIN_ALERT_HISTORY_TEXTS_H
#define TOCSIN_ALERT_HISTORY_TEXTS_H

#include "alert/history/history.h"
#include "base/map.h"

enum {
    HISTORY_TEXT_ANNOTATIONS_MAX = 256,
    HISTORY_TEXT_VALUE_BYTES_MAX = 4096,
    HISTORY_TEXT_BYTES_MAX = 32 << 10, /* The names and values of all annotations. */
};

struct history_text {
    fingerprint fp;
    wall_ms incident_at; /* A time within the incident, which identifies it. */
    wall_ms captured_at; /* The alert had the text at this time. */
    struct labels annotations;
    uint32_t omitted_count; /* The annotations that did not fit. */
    struct str generator_url;
    bool is_partial; /* Values that it shared with a damaged text are missing. */
};

/* Selects the text of one incident: the last one that was captured by `notified_at`, or else the
 * first one. The caller sets the first four fields, and zeroes the others. */
struct history_text_query {
    fingerprint fp;
    wall_ms from, to;    /* The range of incident_at. */
    wall_ms notified_at; /* The first notification, or 0. */

    struct history_text text;
    wall_ms written_at;              /* When the text was last stored, or 0 if none was found. */
    struct history_text_query *next; /* Private. */
};

/* Texts are kept somewhat longer than other events. Returns that time for a --history.retention. */
int64_t history_texts_retention_ms(int64_t retention_ms);

struct history_texts *history_texts_new(void);
void history_texts_free(struct history_texts *texts);

/* Sets --history.retention. Until then, no text is renewed. */
void history_texts_set_retention(struct history_texts *texts, int64_t retention_ms);

/* Stores a copy of a text as of the time `at`. A value over the limit is shortened, or omitted if
 * it is a URL. If not all annotations fit, those that describe the problem or name a runbook or a
 * dashboard come first. An empty text is not stored. */
void history_texts_add(struct history_texts *texts, wall_ms at, const struct history_text *text);

/* Returns true if a text of the alert may have been stored since a time. It reads no block. */
bool history_texts_may_have(const struct history_texts *texts, fingerprint fp, wall_ms since);

/* Request that the text of an incident is stored again if it would otherwise expire too early: for
 * an incident that has just ended, before its record does, and for an open one, soon. Call the
 * latter for all open incidents whenever history_texts_take_review() returns true. */
void history_texts_renew_ended(struct history_texts *texts, wall_ms now,
                               struct history_text_query query);
void history_texts_renew_open(struct history_texts *texts, wall_ms now,
                              struct history_text_query query);
bool history_texts_take_review(struct history_texts *texts, wall_ms now);

/* Works on the requested renewals for a few milliseconds. */
void history_texts_step(struct history_texts *texts, wall_ms now);

/* Returns true if history_texts_step() or history_texts_drain() has something to do. */
bool history_texts_has_work(const struct history_texts *texts);

/* Appends the encoded events that were added since the last call, for writing to the file. */
void history_texts_drain(struct history_texts *texts, struct buf *out);

/* Loads one event of that output. It is not checked until it is read. */
void history_texts_restore(struct history_texts *texts, const struct history_event *event);

/* Returns the size of the completed blocks, without compression. */
size_t history_texts_bytes(const struct history_texts *texts);

/* Drops the oldest blocks until history_texts_bytes() is at most bytes_max. */
void history_texts_shrink(struct history_texts *texts, size_t bytes_max);

/* Drops the blocks that are not needed by the records from `before` on. */
void history_texts_drop_before(struct history_texts *texts, wall_ms before);

/* ---- Reading ---- */

/* Returns a snapshot, which remains valid while the store changes and after it is freed. */
struct history_texts_view *history_texts_view(const struct history_texts *texts);
void history_texts_view_free(struct history_texts_view *view);

/* Answers the queries. The texts are allocated in the arena. */
void history_texts_find(const struct history_texts_view *view, struct arena *arena,
                        struct history_text_query *queries, size_t count);

/* A callback for one text, which was stored at the time `at` and is valid only during the call. */
typedef void history_text_fn(void *arg, wall_ms at, const struct history_text *text);

/* Visits the texts of one block, if it may have any that were stored after `after`. *cursor starts
 * at 0. Returns false if no block was left. */
bool history_texts_visit_next(const struct history_texts_view *view, size_t *cursor, wall_ms after,
                              history_text_fn *visit, void *arg);

/* Appends all events in the format of the file. */
void history_texts_export(const struct history_texts_view *view, struct buf *out);

/* ---- The exchange with peers ---- */

/* Returns the end of a period that starts after `after` and has about one block of texts, or
 * INT64_MAX if fewer are left. */
wall_ms history_texts_page_end(const struct history_texts *texts, wall_ms after);

/* One message with a part of a page. */
struct history_page_part {
    struct buf events;
    size_t bytes_max;
    uint64_t first; /* The position of its first event in the page. */
    uint64_t next;  /* The position of the event that is offered next. */
    bool is_full;   /* The event at `next` is left for another part. */
};

/* Offers the next event of the page. Returns true if the caller must append it. */
bool history_page_part_takes(struct history_page_part *part);

/* Offers the texts that were stored after `after` and up to `until`, as events of the replica
 * `node` that refer only to each other. */
void history_texts_write_page(const struct history_texts *texts, wall_ms after, wall_ms until,
                              struct str node, struct history_page_part *part);

/* Resolves the hashes in a sequence of events. */
struct history_text_reader {
    struct map64 values; /* Maps the hash of each value so far to its struct str. */
    struct arena arena;
};
void history_text_reader_init(struct history_text_reader *reader);
void history_text_reader_deinit(struct history_text_reader *reader);

/* Decodes the next event of a sequence, whose strings must outlive the reader. The result is valid
 * as long as the reader. Returns false if the event is malformed. */
MUST_CHECK bool history_text_read(struct history_text_reader *reader,
                                  const struct history_event *event, struct history_text *text);

#endif
