/* Adds acknowledgement links to notifications, and finds the alerts that a link covers.
 *
 * A link names a notification log entry and the time of a flush. It covers the firing alerts that
 * the entry has open, and whose incidents had begun at that time. All of that is replicated, so any
 * replica gives the same answer. One that lacks a part of it covers nothing.
 *
 * The ID of the acknowledgement is derived from the group, the receiver and that time. The silence
 * store therefore shows whether a link has been used, and requests to two replicas merge.
 *
 * Neither the log nor the store has an index for this, so a request scans both in slices. Only the
 * holder of a valid link can cause that. */
#include "server/alertmanager/ack_links.h"

#include "base/crypto/hash.h"
#include "base/crypto/ids.h"
#include "base/minmax.h"
#include "notify/pipeline/open_alerts.h"
#include "server/alertmanager/alert_thread_int.h"
#include "server/alertmanager/compiled_config.h"
#include "server/runtime/gossip_options.h"
#include "silence/ack.h"
#include "silence/page.h"

#define KEY_PURPOSE "tocsin acknowledgement link 1"

/* The default of the web UI and of tocsinctl. */
static constexpr int64_t ACK_MS = INT64_C(4) * 3600 * 1000;

static constexpr size_t SLICE_ITEMS = 10'000;

/* A link from further in the future shows that a clock is wrong. Its time then says nothing about
 * the incidents. */
static constexpr int64_t CLOCK_TOLERANCE_MS = 60'000;

bool ack_links_load_keys(const struct config *config, const struct options *flags, struct fs *fs,
                         struct guarded *keys, struct err *err)
{
    guarded_free(keys);
    if (config->alertmanager->global.receivers.ack_link_url.n == 0 || options_is_shadow(flags))
        return true;

    const struct str own_file = flags->alerting.ack_link_key_file;
    const struct str path = own_file.n > 0 ? own_file : flags->cluster.secret_key_file;
    if (path.n == 0)
        return err_set(err, ERR_INVALID,
                       "global.ack_link_url needs a key; set TOCSIN_CLUSTER_SECRET_KEY_FILE or "
                       "TOCSIN_ALERTS_ACK_LINK_KEY_FILE");

    struct gossip_keyring *keyring = gossip_options_load_keyring(path, fs, err);
    if (!keyring)
        return err_wrap(err, "keys for global.ack_link_url in %.*s", STR_ARG(path));
    gossip_keyring_derive(keyring, STR(KEY_PURPOSE), keys);
    gossip_keyring_free(keyring);
    return true;
}

static bool uses_links(const struct config *config, struct str name)
{
    if (config->alertmanager->global.receivers.ack_link_url.n == 0)
        return false;
    const struct config_receiver *receiver = config_receiver_find(config, name);
    return receiver && receiver->ack_link == TRISTATE_TRUE;
}

/* ---- Making a link ---- */

/* Returns the time for the link of a notification, or 0 if it has no firing alert. A flush reads
 * its alerts after its scheduled time, and the link must cover those that began in between. */
static wall_ms time_of_flush(struct alert_thread *thread, const struct notification *notification)
{
    const struct alert_store *store = alert_engine_alerts(thread->engine);
    wall_ms latest = 0;
    for (size_t i = 0; i < notification->alerts_count; i++) {
        if (notification->alerts[i].resolved)
            continue;
        const struct alert_slot *slot = alert_store_get(store, notification->alerts[i].alert->fp);
        latest = max_i64(latest, wire_time_to_ms(notification->now));
        if (slot)
            latest = max_i64(latest, slot->began_at);
    }
    return latest;
}

void ack_links_add(struct alert_thread *thread, const struct notify_attempt *attempt)
{
    /* A retry sends the same message. */
    struct notification *notification = attempt->notification;
    const struct config *config = compiled_config_of(attempt->receivers)->config;
    if (notification->ack_link.n > 0 || notification->origin.is_announcement ||
        !uses_links(config, notification->receiver))
        return;

    struct buf text = {};
    const struct nflog_receiver receiver = { notification->receiver,
                                             str_c(attempt->integration->name),
                                             attempt->integration->idx };
    nflog_key_write(&text, notification->group_key, &receiver);
    const struct ack_link_claim claim = { .entry = hash_xxh64(buf_view(&text)),
                                          .flushed_at = time_of_flush(thread, notification) };

    buf_reset(&text);
    buf_str(&text, config->alertmanager->global.receivers.ack_link_url);
    buf_c(&text, ACK_LINK_PATH "?" ACK_LINK_PARAMETER "=");
    if (claim.flushed_at > 0 && ack_link_sign(thread->process->ack_link_keys, claim, &text))
        notification->ack_link = arena_str(&notification->arena, buf_view(&text));
    buf_deinit(&text);
}

/* ---- Using a link ---- */

/* A request and its progress. Everything is in the arena of the operation. */
struct link_request {
    struct api_op *op;

    size_t key_cursor;
    struct str key;    /* That of the link's entry. */
    size_t keys_count; /* The number of keys with the link's hash. */

    struct nflog_entry entry; /* Only its sorted lists outlast a slice. */
    char ack_id[UUID_TEXT_BYTES + 1];

    uint32_t alert_cursor;
    bool knows_open_alert; /* The store has an alert that the entry has open, in any state. */

    /* The covered alerts that are not acknowledged. */
    fingerprint *alerts;
    wall_ms *starts;
    size_t alerts_count, alerts_capacity, starts_capacity;
};

static void respond(struct api_op *op, enum api_link_outcome outcome)
{
    op->ack_link.outcome = outcome;
    op->ok = true;
    op->done(op);
}

static void store_ack(struct alert_thread *thread, struct link_request *request)
{
    struct api_op *op = request->op;
    struct api_ack_link_op *link = &op->ack_link;
    link->outcome = API_LINK_STORED;
    link->responder = link->receiver;
    link->expires_at = wire_time_add_ms(
        op->now, min_i64(ACK_MS, thread->process->options->alerting.ack_max_age_ms));

    op->silence.spec = ack_encode(op->arena, &(struct ack_spec){
                                                 .alerts = request->alerts,
                                                 .starts = request->starts,
                                                 .alerts_count = request->alerts_count,
                                                 .created_at = op->now,
                                                 .expires_at = link->expires_at,
                                                 .created_by = link->receiver,
                                                 .comment = STR(""),
                                             });
    op->silence.spec.new_id = str_of(request->ack_id, SILENCE_ID_TEXT);
    op->type = API_SILENCE_SET;
    alert_thread_handle_request(thread, op);
}

/* Responds once all alerts have been examined. */
static void decide(struct alert_thread *thread, struct link_request *request)
{
    struct api_op *op = request->op;
    struct api_ack_link_op *link = &op->ack_link;
    if (link->alerts_count == 0) {
        const bool lacks_alerts =
            open_alerts_count_listed(&request->entry) > 0 && !request->knows_open_alert;
        respond(op, lacks_alerts ? API_LINK_UNKNOWN : API_LINK_OVER);
        return;
    }
    if (!link->acknowledges) {
        respond(op, API_LINK_FIRING);
        return;
    }

    const bool is_used = silence_store_get(alert_engine_silences(thread->engine),
                                           str_of(request->ack_id, SILENCE_ID_TEXT)) != nullptr;
    if (!is_used && request->alerts_count > 0) {
        store_ack(thread, request);
        return;
    }

    link->omitted_count += request->alerts_count;
    if (link->responder.n == 0)
        respond(op, API_LINK_ENDED);
    else if (is_used && str_eq(link->responder, link->receiver))
        respond(op, API_LINK_REPEATED);
    else
        respond(op, API_LINK_TAKEN);
}

static void note_name(struct api_op *op, const struct alert *alert)
{
    struct api_ack_link_op *link = &op->ack_link;
    struct str name = STR("");
    struct alert_walk walk = alert_walk_labels(alert);
    for (struct label label; alert_walk_next(&walk, &label);)
        if (str_eq(label.name, STR("alertname")))
            name = label.value;

    const int order = link->alerts_count > 0 ? str_cmp(name, link->name) : -1;
    link->has_other_names |= link->alerts_count > 0 && order != 0;
    if (order < 0)
        link->name = arena_str(op->arena, name);
}

/* Counts an alert if the link covers it, and lists it unless somebody has acknowledged it. */
static void examine_alert(struct link_request *request, const struct ack_index *acks,
                          const struct alert_slot *slot)
{
    struct api_op *op = request->op;
    struct api_ack_link_op *link = &op->ack_link;
    if (!open_alerts_has(&request->entry, slot->value->nflog_hash))
        return;
    request->knows_open_alert = true;

    /* A stale alert counts as firing: its incident has not ended. */
    const enum alert_state state = alert_slot_state(slot, op->now);
    const struct alert_period incident = alert_reports_ack_period(slot->reports, op->now);
    if ((state != ALERT_FIRING && state != ALERT_STALE) || incident.began_at > link->flushed_at)
        return;
    note_name(op, slot->value);
    link->alerts_count++;

    const struct ack *ack = ack_index_find(acks, slot->fp, incident, op->now);
    if (ack) {
        if (link->responder.n == 0 || wire_time_cmp(ack->expires_at, link->expires_at) < 0) {
            link->responder = arena_str(op->arena, silence_author(ack->silence));
            link->expires_at = ack->expires_at;
        }
    } else if (request->alerts_count == ACK_ALERTS_MAX) {
        link->omitted_count++;
    } else {
        const size_t count = ++request->alerts_count;
        ARENA_RESERVE(op->arena, request->alerts, request->alerts_capacity, count);
        ARENA_RESERVE(op->arena, request->starts, request->starts_capacity, count);
        request->alerts[count - 1] = slot->fp;

        /* On a replica whose clock is behind, an incident begins before its reported start. */
        request->starts[count - 1] =
            max_i64(slot->began_at, wire_time_to_ms(slot->value->starts_at));
    }
}

static void continue_later(struct alert_thread *thread, struct link_request *request,
                           void (*run)(struct alert_thread *thread, void *arg))
{
    if (!alert_thread_continue_read(thread, run, request))
        alert_thread_respond_unavailable(request->op);
}

static void find_alerts(struct alert_thread *thread, void *arg)
{
    struct link_request *request = arg;
    const struct alert_store *store = alert_engine_alerts(thread->engine);
    const struct ack_index *acks = silence_store_acks(alert_engine_silences(thread->engine));
    request->op->now = alert_thread_now(thread).wall;

    for (size_t i = 0; i < SLICE_ITEMS; i++) {
        const struct alert_slot *slot = alert_store_next(store, &request->alert_cursor);
        if (!slot) {
            decide(thread, request);
            return;
        }
        examine_alert(request, acks, slot);
    }
    continue_later(thread, request, find_alerts);
}

/* Reads the entry that the scan has found. Returns false if the link cannot rely on it. */
static bool read_entry(struct alert_thread *thread, struct link_request *request)
{
    struct api_op *op = request->op;
    struct nflog_entry *entry = &request->entry;
    if (request->keys_count != 1 ||
        !nflog_read(alert_engine_nflog(thread->engine), op->arena, request->key, entry))
        return false;
    open_alerts_sort(op->arena, entry);
    op->ack_link.receiver = arena_str(op->arena, entry->receiver.name);
    op->ack_link.is_page = page_is_group_key(entry->group_key);

    uint8_t digest[SHA256_BYTES];
    hmac_sha256(arena_printf(op->arena, "link %lld %.*s", (long long)op->ack_link.flushed_at,
                             STR_ARG(entry->receiver.name)),
                entry->group_key, digest);
    uuid_v4_text(digest, request->ack_id);
    return uses_links(thread->config->config, entry->receiver.name);
}

static void find_entry(struct alert_thread *thread, void *arg)
{
    struct link_request *request = arg;
    struct api_op *op = request->op;
    for (size_t i = 0; i < SLICE_ITEMS; i++) {
        struct str key;
        if (!nflog_next_key(alert_engine_nflog(thread->engine), &request->key_cursor, &key)) {
            if (read_entry(thread, request))
                find_alerts(thread, request);
            else
                respond(op, API_LINK_UNKNOWN);
            return;
        }
        if (hash_xxh64(key) == op->ack_link.entry && !str_eq(key, request->key)) {
            request->key = arena_str(op->arena, key);
            request->keys_count++;
        }
    }
    continue_later(thread, request, find_entry);
}

void ack_links_serve(struct alert_thread *thread, struct api_op *op)
{
    /* A replica that is still synchronizing may lack the acknowledgement of this link. After the
     * retention, all of them may. */
    const int64_t age_ms = wire_time_to_ms(op->now) - op->ack_link.flushed_at;
    if (!dispatch_is_active(alert_engine_dispatch(thread->engine)) ||
        age_ms < -CLOCK_TOLERANCE_MS ||
        age_ms >= nflog_retention_ms(alert_engine_nflog(thread->engine))) {
        respond(op, API_LINK_UNKNOWN);
        return;
    }

    struct link_request *request = ARENA_NEW(op->arena, struct link_request);
    request->op = op;
    find_entry(thread, request);
}
