/* The data that notification templates see (`.Alerts`, `.CommonLabels` and so on), equivalent to
 * Alertmanager's template.Data. It is built from a notification, or from JSON for `amtool template
 * render`.
 *
 * A render_data points into its source and an arena, and is valid as long as both are. A label set
 * whose `v` is NULL represents Go's nil map (JSON null); an empty map has a non-NULL `v`. The
 * functions may be called on any thread. */
#ifndef TOCSIN_NOTIFY_RENDER_RENDER_DATA_H
#define TOCSIN_NOTIFY_RENDER_RENDER_DATA_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/json/writer.h"
#include "notify/notification.h"
#include "template/template.h"

#include <stdbool.h>
#include <stddef.h>

struct render_alert {
    struct str status;
    struct labels labels, annotations;
    struct wire_time starts_at, ends_at;
    int32_t starts_offset_s, ends_offset_s;
    const struct zone *local_zone; /* Applies to the times that have its offset. May be NULL. */
    struct str generator_url, fingerprint;
    const struct notification_ack *ack; /* For actionable messages only. May be NULL. */
    wall_ms no_data_since;              /* See struct notification_alert. */
    bool is_change;                     /* See struct notification_alert. */
};

/* What the message of a substitute may show besides the alert name, the status and the links to the
 * web UI. It has no effect on the other members that templates see. */
struct render_disclosure {
    const uint64_t *texts; /* Results of render_text_hash(), in ascending order. */
    size_t texts_count;
    bool shows_reason; /* Acknowledgements and the names of other receivers. */
};

/* The source is the generator URL, and has an empty name. */
enum render_text_kind { RENDER_TEXT_LABEL, RENDER_TEXT_ANNOTATION, RENDER_TEXT_SOURCE };

static inline uint64_t render_text_hash(enum render_text_kind kind, struct label text)
{
    return str_hash(text.value, str_hash(text.name, kind));
}

struct render_data {
    struct str receiver; /* Regex metacharacters are escaped. */
    struct str status;   /* "firing" or "resolved" */
    const struct render_alert *const *alerts;
    size_t alerts_count;
    struct str notification_reason;
    struct labels group_labels, common_labels, common_annotations, route_labels;
    struct str external_url;
    struct str ack_link; /* That of the notification. Substitutes and route labels have none. */
    struct notification_origin origin;
    struct str substitute_reason; /* A sentence for the readers of a substitute, or empty. */
    const struct render_disclosure *disclosure; /* NULL if a message may show everything. */
    uint64_t group_id;      /* See notification_group_id(). It is 0 for data from JSON. */
    struct str delivery_id; /* See notification_delivery_id(). Empty in route labels. */
};

/* The value of .DeliveryID in data that belongs to no delivery. */
#define RENDER_SAMPLE_DELIVERY_ID "00000000-0000-4000-8000-000000000000"

/* The values of .GroupURL, .AckURL and .SilenceURL. */
struct render_links {
    struct str group, ack, silence;
};

/* Returns the links to the web UI, allocated in the arena. */
struct render_links render_data_links(struct arena *arena, const struct render_data *data);

/* Builds the data for the first alerts_max alerts of the notification, or all if it is 0. Common
 * labels are computed over those alerts. Route labels are not rendered; see
 * render_route_labels(). local_zone is borrowed and may be NULL. */
void render_data_from(struct arena *arena, const struct notification *notification,
                      size_t alerts_max, const struct zone *local_zone, struct render_data *out);

/* Returns the route labels of the notification, rendered with its data and allocated in the arena.
 * A label that fails is omitted and reported to `failed`, which may be NULL. `zone` is as in
 * template_hooks. */
struct labels render_route_labels(struct template_renderer *r, struct arena *arena,
                                  const struct notification *notification,
                                  struct zone *(*zone)(void *arg, struct str name),
                                  void (*failed)(void *arg, struct str name, const struct err *err),
                                  void *arg);

/* Parses a JSON object with the members of the webhook payload. All are optional and unknown ones
 * are ignored. Fails with ERR_INVALID. */
MUST_CHECK bool render_data_from_json(struct arena *arena, struct str json, struct render_data *out,
                                      struct err *err);

/* Builds the sample data that `amtool template render` uses when no data file is given. */
void render_data_sample(struct arena *arena, struct wire_time now, struct render_data *out);

/* Returns a template value that refers to data and behaves like Go's *template.Data. */
struct tval render_data_value(const struct render_data *data);

/* Writes the alerts as the JSON array of the webhook payload. */
void render_alerts_json(struct json_writer *writer, const struct render_data *data);
void render_labels_json(struct json_writer *writer, struct labels labels);

#endif
