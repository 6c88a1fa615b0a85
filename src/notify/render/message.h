/* The content of a notification with `message_style: actionable`: what has changed, what is wrong,
 * why this receiver is notified, and the links for responding. internals/extensions.md describes it
 * for users.
 *
 * message.c selects the content, which is the same for all integrations. message_text.c fits it
 * into the size limit of a service, and message_markup.c escapes it. None of them can fail, and the
 * size of the result is bounded for any alerts. The functions may be called on any thread, and
 * allocate in the given arena. */
#ifndef TOCSIN_NOTIFY_RENDER_MESSAGE_H
#define TOCSIN_NOTIFY_RENDER_MESSAGE_H

#include "notify/render/message_markup.h"
#include "notify/render/render_data.h"

#define MESSAGE_TITLE_MAX 250 /* In UTF-16 code units. Discord accepts 256. */

/* The links of a message. The most important one is first. */
enum { MESSAGE_LINK_PAGE, MESSAGE_LINK_RUNBOOK, MESSAGE_LINK_SILENCE, MESSAGE_LINK_SOURCE };
#define MESSAGE_LINKS 4

/* What distinguishes an alert from the others of its message. Only `name` is never empty. */
struct message_alert {
    bool is_resolved, is_change;
    struct str name;   /* The alert name and the first labels, without what all alerts share. */
    struct str labels; /* The other labels in which it differs. */
    struct str acknowledged; /* Such as "acknowledged by ann". */
    struct str summary, description, annotations, runbook_url;
};

/* All texts are valid UTF-8 without markup. Each URL is empty or a result of message_url(). */
struct message {
    bool is_firing;
    struct str status;  /* For example, "FIRING:3, ESCALATED". */
    struct str name;    /* Of the first alert, such as "Down on db1 (critical, +2 more)". */
    struct str summary; /* Of the same alert, as one line. It may be empty. */
    struct str change;  /* Such as "New: Down on db3 and 2 more", or empty if no alert is marked. */
    struct str subject; /* The kind of change, the name and the summary. */
    struct str title;   /* "[status] subject", within MESSAGE_TITLE_MAX. */
    struct str reason;  /* Escalation, fallback, responders, missing data, substitute, or empty. */
    struct str description, labels; /* What all alerts have in common. */
    struct str annotations;         /* The common ones that no other part shows, one per line. */
    struct str period;              /* When the alerts started or ended. */

    struct str group_url;
    struct message_link links[MESSAGE_LINKS]; /* The URL of an absent link is empty. */

    /* The changes come first, then firing alerts, and then the most severe. The only alert of a
     * notification is not listed. */
    struct message_alert *alerts;
    size_t alerts_count, omitted_count;

    struct notification_origin origin;

    /* The alerts that are resolved only because their data is missing, and the earliest failure. */
    size_t no_data_count;
    wall_ms no_data_since;
};

/* Builds the message. It may point into the source of data. */
const struct message *message_build(struct arena *arena, const struct render_data *data);

/* Returns the indexes of the first `count` alerts in the order of a message's list. The data must
 * have that many. */
const size_t *message_rank_alerts(struct arena *arena, const struct render_data *data,
                                  size_t count);

/* Returns the value of .Actionable in templates, which points into the message. */
struct tval message_template_value(struct arena *arena, const struct message *message);

/* Writes the object that a webhook gets as the member `tocsin`. */
void message_write_json(struct arena *arena, struct json_writer *writer,
                        const struct message *message);

/* The optional parts of a text. */
enum { MESSAGE_WITH_TITLE = 1, MESSAGE_WITH_LINKS = 2 };

/* Returns a copy of the message that is shortened to the limit of the format. `parts` is a
 * combination of the flags above, and the parts that it lacks are empty. */
struct message message_fit(struct arena *arena, const struct message *message,
                           enum message_format format, unsigned parts);

/* Returns the result of message_fit() as well-formed text. */
struct str message_text(struct arena *arena, const struct message *message,
                        enum message_format format, unsigned parts);

/* Returns the footer for `text`, which a user's template has rendered in the format. It starts with
 * a line break and has the reason and the links that the text lacks. What would exceed the limit of
 * the format together with the text is left out, so the result may be empty. */
struct str message_footer(struct arena *arena, const struct message *message,
                          enum message_format format, struct str text);

#endif
