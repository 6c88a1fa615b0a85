/* The markup and the size limits of the services that get actionable messages (message.h).
 *
 * Labels and annotations are untrusted. These functions write them so that a service shows them
 * literally, mentions no user, and opens each URL in them unchanged. They cannot fail, and may be
 * called on any thread. Texts must be valid UTF-8 without control characters other than '\n'. */
#ifndef TOCSIN_NOTIFY_RENDER_MESSAGE_MARKUP_H
#define TOCSIN_NOTIFY_RENDER_MESSAGE_MARKUP_H

#include "base/arena.h"
#include "base/buf.h"

/* No format has a higher limit, so no more of a text is ever shown. */
#define MESSAGE_SIZE_MAX 64000

enum message_format {
    MESSAGE_BRIEF, /* Plain text for a push service, or beside the details of PagerDuty. */
    MESSAGE_PLAIN, /* Plain text for an email or a webhook. */
    MESSAGE_EMAIL_HTML,
    MESSAGE_SMS,
    MESSAGE_PUSHOVER,
    MESSAGE_JIRA, /* The wiki markup of version 2 of its API. */
    MESSAGE_OPSGENIE,
    MESSAGE_SLACK,
    MESSAGE_DISCORD,
    MESSAGE_TEAMS,
    MESSAGE_TELEGRAM_PLAIN,
    MESSAGE_TELEGRAM_HTML,
    MESSAGE_TELEGRAM_MARKDOWN,
    MESSAGE_TELEGRAM_MARKDOWN_V2,
    MESSAGE_FORMATS,
};

/* What the layout of a text needs to know about a format. Sizes are those of message_size(). */
struct message_layout {
    size_t size_max;
    size_t alert_size; /* The markup that a template adds to each listed alert. */
    const char *bold_start, *bold_end, *line_break, *link_separator;
};
struct message_layout message_layout_of(enum message_format format);

struct message_link {
    struct str label, url;
};

/* Returns the size of finished markup in the unit that the service counts. */
size_t message_size(enum message_format format, struct str markup);

/* Returns the URL with those bytes percent-encoded that could end a link in some markup. Returns an
 * empty string unless it is an HTTP or HTTPS URL with an ASCII host, no credentials and at most
 * 8,000 bytes. */
struct str message_url(struct arena *arena, struct str text);

/* Appends the escaped text, with each URL in it as a link. */
void message_write_text(struct buf *out, enum message_format format, struct str text);

/* Appends a link. Its label consists of letters, and its URL is a result of message_url(). */
void message_write_link(struct buf *out, enum message_format format, struct message_link link);

/* Returns the text if message_write_text() needs at most size_max for it. Otherwise returns its
 * start and an ellipsis, or an empty string if nothing fits. A URL is never cut. */
struct str message_shorten(struct arena *arena, enum message_format format, struct str text,
                           size_t size_max);

/* Returns "[status] subject" in at most units_max UTF-16 code units, which must be at least 64.
 * Only the subject is escaped. A title has no links, but a URL in it is still whole or absent. */
struct str message_title(struct arena *arena, enum message_format format, struct str status,
                         struct str subject, size_t units_max);

#endif
