/* Builds template data from notifications and from JSON, and defines its template classes: Data,
 * Alerts, Alert, KV, Pairs and Pair.
 *
 * Label sets are sorted by name; SortedPairs differs only in that alertname comes first. All
 * results are allocated in the given arena or point into the notification. */
#include "notify/render/render_data.h"

#include "base/json/tree.h"
#include "base/regex/quote.h"
#include "model/timezone.h"
#include "notify/render/message.h"

#define ALERTS_MAX 100000 /* Limit for JSON input. */
#define LABELS_MAX 10000

#define LINK_ALERTS_MAX 20 /* Each takes 17 bytes of the URL. */

/* ---- KV, Pairs, Pair ---- */

static const struct tval_class pairs_class;
static const struct tval_class kv_class;

static struct tval kv_value(struct labels labels)
{
    return tval_ref(&kv_class, labels.v, labels.n);
}

static void pair_name(const void *self, struct tval *out)
{
    *out = tval_str(((const struct label *)self)->name);
}

static void pair_value(const void *self, struct tval *out)
{
    *out = tval_str(((const struct label *)self)->value);
}

static const struct tval_field pair_fields[] = {
    { STR_INIT("Name"), STR_INIT("Name"), pair_name, TVAL_TEXT(struct label, name) },
    { STR_INIT("Value"), STR_INIT("Value"), pair_value, TVAL_TEXT(struct label, value) },
};
static const struct tval_class pair_class = { .name = STR_INIT("template.Pair"),
                                              .description = "a name and value pair",
                                              .kind = TVAL_STRUCT,
                                              .fields = pair_fields,
                                              .fields_count = ARRAY_LEN(pair_fields) };

static void pairs_at(const struct tval *self, size_t i, struct str *key, struct tval *value)
{
    (void)key;
    *value = tval_ref(&pair_class, (const struct label *)self->v.ref.p + i, 0);
}

/* Returns the index of alertname among n labels, or n if it is absent. */
static size_t alertname_at(const struct label *labels, size_t n)
{
    for (size_t i = 0; i < n; i++)
        if (str_eq(labels[i].name, STR("alertname")))
            return i;
    return n;
}

/* Returns the labels with alertname first. Copies them only if the order changes. */
static const struct label *sorted_pairs(struct arena *arena, const struct tval *kv)
{
    const struct label *labels = kv->v.ref.p;
    size_t n = kv->v.ref.n, first = alertname_at(labels, n);
    if (first == 0 || first == n)
        return labels;

    struct label *v = arena_alloc_array(arena, n, sizeof *v);
    v[0] = labels[first];
    memcpy(v + 1, labels, first * sizeof *v);
    memcpy(v + 1 + first, labels + first + 1, (n - first - 1) * sizeof *v);
    return v;
}

/* Writes the labels as "a=1, b=2". This and the following methods also serve Pairs, which are
 * already in the order of sorted_pairs(). */
static void kv_string(const struct tval *self, struct buf *out)
{
    const struct label *labels = self->v.ref.p;
    size_t n = self->v.ref.n, first = alertname_at(labels, n);
    for (size_t i = 0; i < n; i++) {
        /* Visit the labels in the order of sorted_pairs(), without allocating. */
        const struct label *p = &labels[i];
        if (first < n && i <= first)
            p = i == 0 ? &labels[first] : &labels[i - 1];
        if (i > 0)
            buf_c(out, ", ");
        buf_str(out, p->name);
        buf_byte(out, '=');
        buf_str(out, p->value);
    }
}

/* Begins the definition of a method that templates can call. See struct tval_method. */
#define METHOD(name_)                                                                              \
    static bool name_(struct tval_call *c, const struct tval *self, const struct tval *args,       \
                      size_t args_count, struct tval *out, struct err *err)

static void strings_of(struct tval_call *c, const struct tval *self, bool values, struct tval *out)
{
    const struct label *labels = sorted_pairs(c->arena, self);
    size_t n = self->v.ref.n;
    struct str *v = arena_alloc_array(c->arena, n, sizeof *v);
    for (size_t i = 0; i < n; i++)
        v[i] = values ? labels[i].value : labels[i].name;
    *out = tval_ref(&tval_strs_class, v, n);
}

METHOD(kv_names)
{
    (void)args;
    (void)args_count;
    (void)err;
    strings_of(c, self, /*values=*/false, out);
    return true;
}

METHOD(kv_values)
{
    (void)args;
    (void)args_count;
    (void)err;
    strings_of(c, self, /*values=*/true, out);
    return true;
}

METHOD(text_method)
{
    struct buf b = { 0 };
    (void)args;
    (void)args_count;
    (void)err;
    self->class->string(self, &b);
    *out = tval_str(arena_str_take(c->arena, &b));
    return true;
}

static const struct tval_method pairs_methods[] = {
    { STR_INIT("Names"), "", kv_names },
    { STR_INIT("Values"), "", kv_values },
    { STR_INIT("String"), "", text_method },
};
static const struct tval_class pairs_class = { .name = STR_INIT("template.Pairs"),
                                               .description = "a list of name and value pairs",
                                               .kind = TVAL_LIST,
                                               .stride = sizeof(struct label),
                                               .at = pairs_at,
                                               .methods = pairs_methods,
                                               .methods_count = ARRAY_LEN(pairs_methods),
                                               .string = kv_string };

METHOD(kv_sorted_pairs)
{
    (void)args;
    (void)args_count;
    (void)err;
    size_t n = self->v.ref.n;

    /* An empty list needs a pointer other than NULL, which stands for Go's nil. */
    const void *p = n > 0 ? (const void *)sorted_pairs(c->arena, self) : "";
    *out = tval_ref(&pairs_class, p, n);
    return true;
}

METHOD(kv_remove)
{
    (void)args_count;
    (void)err;
    const struct label *l = self->v.ref.p;
    const struct str *names = args[0].v.ref.p;
    struct label *v = arena_alloc_array(c->arena, self->v.ref.n, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < self->v.ref.n; i++)
        if (!str_among(names, args[0].v.ref.n, l[i].name))
            v[n++] = l[i];
    *out = tval_ref(&kv_class, v, n);
    return true;
}

/* The second member lists the parameter types. "S" is a list of strings. */
static const struct tval_method kv_methods[] = {
    { STR_INIT("SortedPairs"), "", kv_sorted_pairs },
    { STR_INIT("Remove"), "S", kv_remove },
    { STR_INIT("Names"), "", kv_names },
    { STR_INIT("Values"), "", kv_values },
    { STR_INIT("String"), "", text_method },
};
static const struct tval_class kv_class = { .name = STR_INIT("template.KV"),
                                            .description = "a set of labels",
                                            .kind = TVAL_MAP,
                                            .at = tval_labels_at,
                                            .get = tval_labels_get,
                                            .methods = kv_methods,
                                            .methods_count = ARRAY_LEN(kv_methods),
                                            .string = kv_string };

/* ---- alerts ---- */

static const struct render_alert *alert_of(const void *self)
{
    return self;
}

static void alert_status(const void *self, struct tval *out)
{
    *out = tval_str(alert_of(self)->status);
}

static void alert_kv_labels(const void *self, struct tval *out)
{
    *out = kv_value(alert_of(self)->labels);
}

static void alert_kv_annotations(const void *self, struct tval *out)
{
    *out = kv_value(alert_of(self)->annotations);
}

/* An alert stores only offsets. A time with the local offset gets the local zone, so that a time
 * that the server has set prints an abbreviation such as JST. */
static struct tval time_value(const struct render_alert *alert, struct wire_time time,
                              int32_t offset_s)
{
    struct tval value = tval_at_time(time, offset_s);
    struct zone_offset local;
    zone_at(alert->local_zone, time.s, &local);
    if (offset_s != 0 && offset_s == local.offset_s) {
        value.v.time.location = TVAL_LOCATION_ZONE;
        value.v.time.zone = alert->local_zone;
    }
    return value;
}

static void alert_starts_at(const void *self, struct tval *out)
{
    *out = time_value(alert_of(self), alert_of(self)->starts_at, alert_of(self)->starts_offset_s);
}

static void alert_ends_at(const void *self, struct tval *out)
{
    *out = time_value(alert_of(self), alert_of(self)->ends_at, alert_of(self)->ends_offset_s);
}

static void alert_generator_url(const void *self, struct tval *out)
{
    *out = tval_str(alert_of(self)->generator_url);
}

static void alert_fingerprint(const void *self, struct tval *out)
{
    *out = tval_str(alert_of(self)->fingerprint);
}

/* Each entry has the name in templates, the JSON key, the getter and an optional shortcut for a
 * string field. */
static const struct tval_field alert_fields[] = {
    { STR_INIT("Status"), STR_INIT("status"), alert_status,
      TVAL_TEXT(struct render_alert, status) },
    { STR_INIT("Labels"), STR_INIT("labels"), alert_kv_labels, 0 },
    { STR_INIT("Annotations"), STR_INIT("annotations"), alert_kv_annotations, 0 },
    { STR_INIT("StartsAt"), STR_INIT("startsAt"), alert_starts_at, 0 },
    { STR_INIT("EndsAt"), STR_INIT("endsAt"), alert_ends_at, 0 },
    { STR_INIT("GeneratorURL"), STR_INIT("generatorURL"), alert_generator_url,
      TVAL_TEXT(struct render_alert, generator_url) },
    { STR_INIT("Fingerprint"), STR_INIT("fingerprint"), alert_fingerprint,
      TVAL_TEXT(struct render_alert, fingerprint) },
};
static const struct tval_class alert_class = { .name = STR_INIT("template.Alert"),
                                               .description = "an alert",
                                               .kind = TVAL_STRUCT,
                                               .fields = alert_fields,
                                               .fields_count = ARRAY_LEN(alert_fields) };

static void alerts_at(const struct tval *self, size_t i, struct str *key, struct tval *value)
{
    (void)key;
    *value = tval_ref(&alert_class, ((const struct render_alert *const *)self->v.ref.p)[i], 0);
}

static const struct tval_class alert_list_class = { .name = STR_INIT("[]template.Alert"),
                                                    .description = "a list of alerts",
                                                    .kind = TVAL_LIST,
                                                    .stride = sizeof(struct render_alert *),
                                                    .at = alerts_at };

static bool alerts_with(struct tval_call *c, const struct tval *self, struct str status,
                        struct tval *out, struct err *err)
{
    const struct render_alert *const *all = self->v.ref.p;
    struct buf b;
    tval_call_buf(c, &b);
    for (size_t i = 0; i < self->v.ref.n; i++)
        if (str_eq(all[i]->status, status))
            buf_append(&b, &all[i], sizeof(struct render_alert *));
    return tval_call_list_result(c, &b, &alert_list_class, out, err);
}

METHOD(alerts_firing)
{
    (void)args;
    (void)args_count;
    return alerts_with(c, self, STR("firing"), out, err);
}

METHOD(alerts_resolved)
{
    (void)args;
    (void)args_count;
    return alerts_with(c, self, STR("resolved"), out, err);
}

static const struct tval_method alerts_methods[] = {
    { STR_INIT("Firing"), "", alerts_firing },
    { STR_INIT("Resolved"), "", alerts_resolved },
};
static const struct tval_class alerts_class = { .name = STR_INIT("template.Alerts"),
                                                .description = "a list of alerts",
                                                .kind = TVAL_LIST,
                                                .stride = sizeof(struct render_alert *),
                                                .at = alerts_at,
                                                .methods = alerts_methods,
                                                .methods_count = ARRAY_LEN(alerts_methods) };

/* ---- data ---- */

static const struct render_data *data_of(const void *self)
{
    return self;
}

static void data_receiver(const void *self, struct tval *out)
{
    *out = tval_str(data_of(self)->receiver);
}

static void data_status(const void *self, struct tval *out)
{
    *out = tval_str(data_of(self)->status);
}

static void data_alerts(const void *self, struct tval *out)
{
    *out = tval_ref(&alerts_class, data_of(self)->alerts, data_of(self)->alerts_count);
}

static void data_reason(const void *self, struct tval *out)
{
    *out = tval_str(data_of(self)->notification_reason);
}

static void data_group_labels(const void *self, struct tval *out)
{
    *out = kv_value(data_of(self)->group_labels);
}

static void data_common_labels(const void *self, struct tval *out)
{
    *out = kv_value(data_of(self)->common_labels);
}

static void data_common_annotations(const void *self, struct tval *out)
{
    *out = kv_value(data_of(self)->common_annotations);
}

static void data_route_labels(const void *self, struct tval *out)
{
    *out = kv_value(data_of(self)->route_labels);
}

static void data_external_url(const void *self, struct tval *out)
{
    *out = tval_str(data_of(self)->external_url);
}

enum link_kind { LINK_GROUP, LINK_ACK, LINK_SILENCE };

/* Returns the URL of the web UI's page for the notification, allocated in the arena. LINK_ACK and
 * LINK_SILENCE name only the firing alerts, and are empty if there are none.
 *
 * The URL has no fragment, which a login redirect would drop. It names the group, so that the page
 * also shows the alerts that join it later. Unless there are too many, it lists the fingerprints of
 * the notified alerts, which selects them from the past alerts of the group. */
static struct str notification_link(struct arena *arena, const struct render_data *data,
                                    enum link_kind kind)
{
    if (data->origin.is_announcement && data->alerts_count > 0)
        return kind == LINK_GROUP ? data->alerts[0]->generator_url : STR_EMPTY;

    struct buf list = { 0 };
    size_t count = 0;
    for (size_t i = 0; i < data->alerts_count && count <= LINK_ALERTS_MAX; i++) {
        if (kind != LINK_GROUP && !str_eq(data->alerts[i]->status, STR("firing")))
            continue;
        buf_c(&list, count ? "," : "&alerts=");
        buf_str(&list, data->alerts[i]->fingerprint);
        count++;
    }
    if (count == 0 && kind != LINK_GROUP)
        return STR_EMPTY;
    if (kind == LINK_ACK && data->ack_link.n > 0) {
        buf_deinit(&list);
        return data->ack_link;
    }

    struct buf url = { 0 };
    buf_printf(&url, "%.*s/notification?group=", STR_ARG(data->external_url));
    fingerprint_write(&url, data->group_id);
    if (count <= LINK_ALERTS_MAX)
        buf_str(&url, buf_view(&list));
    if (kind == LINK_SILENCE)
        buf_c(&url, "&form=silence");
    buf_deinit(&list);
    return arena_str_take(arena, &url);
}

METHOD(data_group_url)
{
    (void)args;
    (void)args_count;
    (void)err;
    *out = tval_str(notification_link(c->arena, data_of(self->v.ref.p), LINK_GROUP));
    return true;
}

METHOD(data_ack_url)
{
    (void)args;
    (void)args_count;
    (void)err;
    *out = tval_str(notification_link(c->arena, data_of(self->v.ref.p), LINK_ACK));
    return true;
}

METHOD(data_signed_ack_url)
{
    (void)c;
    (void)args;
    (void)args_count;
    (void)err;
    const struct str link = data_of(self->v.ref.p)->ack_link;
    *out = tval_str(link.n > 0 ? link : STR(""));
    return true;
}

METHOD(data_is_announcement)
{
    (void)c;
    (void)args;
    (void)args_count;
    (void)err;
    *out = tval_bool(data_of(self->v.ref.p)->origin.is_announcement);
    return true;
}

METHOD(data_silence_url)
{
    (void)args;
    (void)args_count;
    (void)err;
    *out = tval_str(notification_link(c->arena, data_of(self->v.ref.p), LINK_SILENCE));
    return true;
}

struct render_links render_data_links(struct arena *arena, const struct render_data *data)
{
    return (struct render_links){ .group = notification_link(arena, data, LINK_GROUP),
                                  .ack = notification_link(arena, data, LINK_ACK),
                                  .silence = notification_link(arena, data, LINK_SILENCE) };
}

METHOD(data_actionable)
{
    (void)args;
    (void)args_count;
    (void)err;
    *out = message_template_value(c->arena, message_build(c->arena, data_of(self->v.ref.p)));
    return true;
}

/* An empty ID would make the service drop every message after the first. */
METHOD(data_delivery_id)
{
    (void)c;
    (void)args;
    (void)args_count;
    const struct str id = data_of(self->v.ref.p)->delivery_id;
    *out = tval_str(id);
    return id.n > 0 || err_set(err, ERR_INVALID, "only the fields of an integration have the ID");
}

/* These are methods, so that the printed and JSON forms of the data stay Alertmanager's. */
static const struct tval_method data_methods[] = {
    { STR_INIT("AckURL"), "", data_ack_url },
    { STR_INIT("Actionable"), "", data_actionable },
    { STR_INIT("DeliveryID"), "", data_delivery_id },
    { STR_INIT("GroupURL"), "", data_group_url },
    { STR_INIT("IsAnnouncement"), "", data_is_announcement },
    { STR_INIT("SignedAckURL"), "", data_signed_ack_url },
    { STR_INIT("SilenceURL"), "", data_silence_url },
};
static const struct tval_field data_fields[] = {
    { STR_INIT("Receiver"), STR_INIT("receiver"), data_receiver,
      TVAL_TEXT(struct render_data, receiver) },
    { STR_INIT("Status"), STR_INIT("status"), data_status, TVAL_TEXT(struct render_data, status) },
    { STR_INIT("Alerts"), STR_INIT("alerts"), data_alerts, 0 },
    { STR_INIT("NotificationReason"), STR_INIT("notification_reason"), data_reason, 0 },
    { STR_INIT("GroupLabels"), STR_INIT("groupLabels"), data_group_labels, 0 },
    { STR_INIT("CommonLabels"), STR_INIT("commonLabels"), data_common_labels, 0 },
    { STR_INIT("CommonAnnotations"), STR_INIT("commonAnnotations"), data_common_annotations, 0 },
    { STR_INIT("RouteLabels"), STR_INIT("routeLabels"), data_route_labels, 0 },
    { STR_INIT("ExternalURL"), STR_INIT("externalURL"), data_external_url,
      TVAL_TEXT(struct render_data, external_url) },
};
static const struct tval_class data_class = { .name = STR_INIT("*template.Data"),
                                              .description = "the notification",
                                              .kind = TVAL_STRUCT,
                                              .pointer = true,
                                              .fields = data_fields,
                                              .fields_count = ARRAY_LEN(data_fields),
                                              .methods = data_methods,
                                              .methods_count = ARRAY_LEN(data_methods) };

struct tval render_data_value(const struct render_data *data)
{
    return tval_ref(&data_class, data, 0);
}

/* ---- from a notification ---- */

/* Returns the labels or annotations that have the same value in all alerts. A missing label counts
 * as empty. */
static struct labels common_labels(struct arena *arena, const struct render_alert *const *alerts,
                                   size_t n, bool annotations)
{
    struct labels first = { 0 };
    if (n > 0)
        first = annotations ? alerts[0]->annotations : alerts[0]->labels;
    struct label *v = arena_alloc_array(arena, first.n, sizeof *v);
    size_t count = 0;

    for (size_t i = 0; i < first.n; i++) {
        bool same = true;
        for (size_t k = 1; same && k < n; k++) {
            struct labels labels = annotations ? alerts[k]->annotations : alerts[k]->labels;
            same = str_eq(labels_get(labels, first.v[i].name), first.v[i].value);
        }
        if (same)
            v[count++] = first.v[i];
    }

    return (struct labels){ v, count };
}

/* Returns labels, replacing a nil set with an empty one. */
static struct labels non_nil(struct labels labels)
{
    static const struct label none;
    return labels.v ? labels : (struct labels){ &none, 0 };
}

static void alert_from(struct arena *arena, const struct notification_alert *notified,
                       struct render_alert *out)
{
    const struct alert *alert = notified->alert;
    struct buf fp = { 0 };
    fingerprint_write(&fp, alert->fp);
    *out = (struct render_alert){
        .status = notified->resolved ? STR("resolved") : STR("firing"),
        .labels = non_nil(alert_labels(alert, arena)),
        .annotations = non_nil(alert_annotations(alert, arena)),
        .starts_at = alert->starts_at,
        .starts_offset_s = alert->starts_offset_s,
        .ends_at = notified->resolved ? notified->ends_at : WIRE_TIME_ZERO,
        .ends_offset_s = notified->resolved ? alert->ends_offset_s : 0,
        .generator_url = alert->schema->generator_url,
        .fingerprint = arena_str_take(arena, &fp),
        .ack = notified->ack,
        .no_data_since = notified->no_data_since,
        .is_change = notified->is_change,
    };
}

void render_data_from(struct arena *arena, const struct notification *notification,
                      size_t alerts_max, const struct zone *local_zone, struct render_data *out)
{
    size_t count = alerts_max > 0 && alerts_max < notification->alerts_count
                       ? alerts_max
                       : notification->alerts_count;
    struct render_alert *v = arena_alloc_array(arena, count, sizeof *v);
    const struct render_alert **pointers =
        arena_alloc_array(arena, count, sizeof(struct render_alert *));
    bool firing = false;

    for (size_t i = 0; i < count; i++) {
        alert_from(arena, &notification->alerts[i], &v[i]);
        v[i].local_zone = local_zone;
        pointers[i] = &v[i];
        firing |= !notification->alerts[i].resolved;
    }

    *out = (struct render_data){
        .receiver =
            regex_quote_alternatives(arena, (struct str_list){ &notification->receiver, 1 }),
        .status = firing ? STR("firing") : STR("resolved"),
        .alerts = pointers,
        .alerts_count = count,
        .notification_reason = notify_reason_text(notification->reason),
        .group_labels = non_nil(notification->group_labels),
        .common_labels = common_labels(arena, pointers, count, /*annotations=*/false),
        .common_annotations = common_labels(arena, pointers, count, /*annotations=*/true),
        .route_labels = non_nil(notification->route_labels),
        .external_url = notification->external_url,
        .origin = notification->origin,
        .group_id = notification_group_id(notification->group_key, notification->receiver),
    };
}

struct labels render_route_labels(struct template_renderer *r, struct arena *arena,
                                  const struct notification *notification,
                                  struct zone *(*zone)(void *arg, struct str name),
                                  void (*failed)(void *arg, struct str name, const struct err *err),
                                  void *arg)
{
    struct labels raw = notification->route_labels;
    if (raw.n == 0)
        return non_nil(raw);

    struct render_data data;
    render_data_from(arena, notification, /*alerts_max=*/0, zone ? zone(NULL, STR("Local")) : NULL,
                     &data);
    data.notification_reason = notify_reason_text(NOTIFY_REASON_UNKNOWN);
    struct template_hooks hooks = { .zone = zone, .route_labels = raw };
    struct template_run run = { .data = render_data_value(&data),
                                .now = notification->now,
                                .arena = arena,
                                .hooks = &hooks,
                                .plain_errors = true };

    struct label *v = arena_alloc_array(arena, raw.n, sizeof *v);
    size_t count = 0;
    for (size_t i = 0; i < raw.n; i++) {
        struct buf b = { 0 };
        struct err err = { 0 };
        if (template_render_text(r, &run, raw.v[i].value, &b, &err))
            v[count++] = (struct label){ raw.v[i].name, arena_str(arena, buf_view(&b)) };
        else if (failed)
            failed(arg, raw.v[i].name, &err);
        buf_deinit(&b);
    }

    return (struct labels){ v, count };
}

/* ---- JSON out ---- */

void render_labels_json(struct json_writer *writer, struct labels labels)
{
    struct tval v = kv_value(labels);
    struct err err = { 0 };
    bool ok = tval_write_json(&v, writer, &err);
    ASSERT(ok); /* Encoding strings cannot fail. */
}

void render_alerts_json(struct json_writer *writer, const struct render_data *data)
{
    struct tval v;
    struct err err = { 0 };
    data_alerts(data, &v);
    bool ok = tval_write_json(&v, writer, &err);
    ASSERT(ok);
}

/* ---- JSON in ---- */

/* Reads a label set, sorted by name. Empty values are kept. */
static bool read_labels(struct arena *arena, const json_t *object, const char *key,
                        struct labels *out, struct err *err)
{
    const json_t *map;
    if (!js_member(object, key, JSON_OBJECT, &map, err))
        return false;
    if (!map)
        return true;
    if (json_object_size(map) > LABELS_MAX)
        return err_set(err, ERR_INVALID, "%s: more than %d labels", key, LABELS_MAX);

    struct label *v = arena_alloc_array(arena, json_object_size(map), sizeof *v);
    size_t n = 0;
    for (struct js_cursor c = { .object = map }; js_next(&c);) {
        v[n].name = arena_str(arena, c.name);
        if (!js_read_str(arena, map, c.name.p, &v[n++].value, err))
            return err_wrap(err, "%s", key);
    }

    labels_sort(v, n);
    *out = (struct labels){ v, n };
    return true;
}

static bool read_time(const json_t *object, const char *key, struct wire_time *t, int32_t *offset_s,
                      struct err *err)
{
    const json_t *value;
    *t = WIRE_TIME_ZERO;
    return js_member(object, key, JSON_STRING, &value, err) &&
           (!value || rfc3339_parse(js_text(value), t, offset_s) ||
            err_set(err, ERR_INVALID, "%s: parsing time \"%.*s\"", key, STR_ARG(js_text(value))));
}

static bool read_alert(struct arena *arena, const json_t *object, struct render_alert *out,
                       struct err *err)
{
    return js_expect(object, JSON_OBJECT, err) &&
           js_read_str(arena, object, "status", &out->status, err) &&
           read_labels(arena, object, "labels", &out->labels, err) &&
           read_labels(arena, object, "annotations", &out->annotations, err) &&
           read_time(object, "startsAt", &out->starts_at, &out->starts_offset_s, err) &&
           read_time(object, "endsAt", &out->ends_at, &out->ends_offset_s, err) &&
           js_read_str(arena, object, "generatorURL", &out->generator_url, err) &&
           js_read_str(arena, object, "fingerprint", &out->fingerprint, err);
}

static bool read_alerts(struct arena *arena, const json_t *root, struct render_data *out,
                        struct err *err)
{
    const json_t *list;
    if (!js_member(root, "alerts", JSON_ARRAY, &list, err))
        return false;
    size_t n = json_array_size(list);
    if (!list)
        return true;
    if (n > ALERTS_MAX)
        return err_set(err, ERR_INVALID, "alerts: more than %d alerts", ALERTS_MAX);

    const struct render_alert **v = arena_alloc_array(arena, n, sizeof(struct render_alert *));
    for (size_t i = 0; i < n; i++) {
        struct render_alert *alert = ARENA_NEW(arena, struct render_alert);
        if (!read_alert(arena, json_array_get(list, i), alert, err))
            return err_wrap(err, "alerts[%zu]", i);
        v[i] = alert;
    }

    out->alerts = v;
    out->alerts_count = n;
    return true;
}

bool render_data_from_json(struct arena *arena, struct str json, struct render_data *out,
                           struct err *err)
{
    *out = (struct render_data){ .delivery_id = STR(RENDER_SAMPLE_DELIVERY_ID) };
    json_t *root = js_parse_object(json, err);
    bool ok = root && js_read_str(arena, root, "receiver", &out->receiver, err) &&
              js_read_str(arena, root, "status", &out->status, err) &&
              read_alerts(arena, root, out, err) &&
              js_read_str(arena, root, "notification_reason", &out->notification_reason, err) &&
              read_labels(arena, root, "groupLabels", &out->group_labels, err) &&
              read_labels(arena, root, "commonLabels", &out->common_labels, err) &&
              read_labels(arena, root, "commonAnnotations", &out->common_annotations, err) &&
              read_labels(arena, root, "routeLabels", &out->route_labels, err) &&
              js_read_str(arena, root, "externalURL", &out->external_url, err);
    json_decref(root);
    return ok;
}

/* ---- the sample ---- */

#define COMMON_LABELS                                                                              \
    "\"commonlabelkey1\":\"commonlabelvalue1\",\"commonlabelkey2\":\"commonlabelvalue2\""
#define COMMON_ANNOTATIONS                                                                         \
    "\"commonannotationkey1\":\"commonannotationvalue1\",\"commonannotationkey2\":"                \
    "\"commonannotationvalue2\""

void render_data_sample(struct arena *arena, struct wire_time now, struct render_data *out)
{
    static const char sample[] =
        "{\"receiver\":\"receiver\",\"status\":\"alertstatus\",\"externalURL\":\"https://"
        "example.com\","
        "\"groupLabels\":{\"grouplabelkey1\":\"grouplabelvalue1\",\"grouplabelkey2\":"
        "\"grouplabelvalue2\"},"
        "\"commonLabels\":{" COMMON_LABELS "},\"commonAnnotations\":{" COMMON_ANNOTATIONS
        "},\"alerts\":["
        "{\"status\":\"firing\",\"fingerprint\":\"fingerprint1\",\"generatorURL\":\"https://"
        "generatorurl.com\","
        "\"labels\":{\"label1\":\"value1\",\"label2\":\"value2\",\"instance\":\"foo.bar:"
        "1234\"," COMMON_LABELS "},"
        "\"annotations\":{\"annotation1\":\"value1\",\"annotation2\":\"value2\"," COMMON_ANNOTATIONS
        "}},"
        "{\"status\":\"resolved\",\"fingerprint\":\"fingerprint2\",\"generatorURL\":\"https://"
        "generatorurl.com\","
        "\"labels\":{\"foo\":\"bar\",\"baz\":\"qux\"," COMMON_LABELS "},"
        "\"annotations\":{\"aaa\":\"bbb\",\"ccc\":\"ddd\"," COMMON_ANNOTATIONS "}}]}";

    bool ok = render_data_from_json(arena, str_c(sample), out, &(struct err){ 0 });
    ASSERT(ok);
    for (size_t i = 0; i < out->alerts_count; i++) {
        struct render_alert *alert = discard_const(out->alerts[i]);
        alert->starts_at = wire_time_add_ms(now, -(int64_t)(i + 1) * 5 * 60 * 1000);
        alert->ends_at = now;
    }
}
