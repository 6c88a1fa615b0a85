/* The content of a notification with `message_style: actionable`: what is wrong, why this receiver
 * is notified, and the links for responding. docs/guides/messages.md describes it for users.
 *
 * message.c selects the content, which is the same for all integrations. message_text.c writes it
 * in the markup of a service. Neither can fail, and the size of the result is bounded for any
 * alerts. The functions may be called on any thread, and allocate in the given arena. */
#ifndef TOCSIN_DISPATCH_NOTIFY_MESSAGE_H
#define TOCSIN_DISPATCH_NOTIFY_MESSAGE_H

#include "dispatch/notify/render_data.h"

#define MESSAGE_ALERTS_MAX 10
#define MESSAGE_LINKS_MAX  4

/* The size of a text including its markup. Discord, Telegram and ntfy accept 4,096 characters or
 * bytes. Teams accepts 28 kB of JSON, in which a byte takes at most six. */
#define MESSAGE_TEXT_BYTES_MAX 4000

struct message_link {
    struct str label, url;
};

/* What distinguishes an alert from the others of its message. Each string may be empty. */
struct message_alert {
    bool is_resolved;
    struct str summary, description, labels, annotations, runbook_url;
};

/* All texts are valid UTF-8 without markup. Each URL is empty, or is an absolute HTTP or HTTPS URL
 * that has no quotes, brackets outside the host, or white space. */
struct message {
    bool is_firing;
    struct str status;  /* For example, "FIRING:3, ESCALATED". */
    struct str summary; /* One line; never empty. */
    struct str subject; /* The summary and the values of the common labels. */
    struct str title;   /* "[status] subject", at most 250 characters. */
    struct str reason; /* Explains an escalation or a fallback while an alert fires, or is empty. */
    struct str description, labels; /* What all alerts have in common. */
    struct str annotations;         /* The common ones that no other part shows, one per line. */
    struct str period;              /* When the alerts started or ended. */

    struct str group_url, ack_url, silence_url, runbook_url;
    struct message_link links[MESSAGE_LINKS_MAX]; /* The most important one is first. */
    size_t links_count;

    /* Firing alerts come first, by severity. The only alert of a notification is not listed. */
    struct message_alert alerts[MESSAGE_ALERTS_MAX];
    size_t alerts_count, omitted_count;

    struct notification_origin origin;
};

/* Builds the message. It may point into the source of data. */
const struct message *message_build(struct arena *arena, const struct render_data *data);

/* Returns the value of .Actionable in templates, which points into the message. */
struct tval message_template_value(struct arena *arena, const struct message *message);

/* Writes the object that a webhook gets as the member `tocsin`. */
void message_write_json(struct json_writer *writer, const struct message *message);

enum message_markup {
    MESSAGE_PLAIN,
    MESSAGE_SLACK,
    MESSAGE_DISCORD,
    MESSAGE_TEAMS,
    MESSAGE_HTML, /* Only <b>, <a> and newlines, as Telegram and Opsgenie accept. */
    MESSAGE_TELEGRAM_MARKDOWN,
    MESSAGE_TELEGRAM_MARKDOWN_V2,
};

/* The optional parts of a text. */
enum { MESSAGE_WITH_TITLE = 1, MESSAGE_WITH_LINKS = 2 };

/* Returns the message as well-formed text of at most MESSAGE_TEXT_BYTES_MAX bytes. `parts` is a
 * combination of the flags above. */
struct str message_text(struct arena *arena, const struct message *message,
                        enum message_markup markup, unsigned parts);

/* Returns the title with the subject escaped for the markup. It is shortened to bytes_max,
 * which must be at least 64. */
struct str message_title(struct arena *arena, const struct message *message,
                         enum message_markup markup, size_t bytes_max);

#endif
