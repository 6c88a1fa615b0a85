/* The callbacks of the replica's gossip node. They run on the gossip thread, copy what the node
 * reports into messages, and post those to the alert side.
 *
 * Two checks happen here to protect the alert side: malformed records are rejected, and alert
 * messages are dropped when peers send them faster than they are merged. */
#include "cluster/replica_int.h"

#include "base/mem.h"
#include "gossip/limits.h"

static struct replica_message *message_new(enum replica_message_kind kind)
{
    struct replica_message *message = MEM_NEW(struct replica_message);
    message->kind = kind;
    arena_init(&message->arena, ARENA_NO_LIMIT);
    return message;
}

void replica_message_free(struct replica_message *message)
{
    if (!message)
        return;
    buf_deinit(&message->bytes);
    buf_deinit(&message->part_data);
    arena_deinit(&message->arena);
    mem_free(message);
}

bool replica_message_may_wait(const struct replica_message *message)
{
    return message->may_wait;
}

/* Returns true for the frequent messages, which can only keep this replica from sending: a few log
 * entries, and a status that has no news apart from open attempts. */
static bool may_wait(struct replica_port *port, struct str key, struct str bytes)
{
    if (str_eq(key, STR("nfl")))
        return bytes.n <= GOSSIP_OVERSIZE_BYTES;

    struct sender_status status;
    if (!str_eq(key, STR(SENDER_STATUS_GOSSIP_KEY)) || !sender_status_decode(bytes, &status))
        return false;
    uint64_t *last =
        &port->status_summaries[str_hash(status.name, 0) % ARRAY_LEN(port->status_summaries)];
    const uint64_t previous = *last;
    *last = sender_status_summary(&status);
    return *last == previous;
}

static void post_data(struct replica_port *port, enum replica_message_kind kind, struct str key,
                      struct str bytes)
{
    struct replica_message *message = message_new(kind);
    message->may_wait = may_wait(port, key, bytes);
    message->key = arena_str(&message->arena, key);
    buf_str(&message->bytes, bytes);
    port->post(port->arg, message);
}

/* Anti-entropy repairs what is dropped here. */
static void post_alert_data(struct replica_port *port, struct str key, struct str bytes)
{
    struct replica *replica = port->replica;
    if (replica->options.queue_bytes_max &&
        atomic_load(&replica->queued_bytes) > replica->options.queue_bytes_max) {
        counter_add_shared(&replica->stats.messages_dropped, 1);
        return;
    }
    atomic_fetch_add(&replica->queued_bytes, bytes.n);
    post_data(port, MESSAGE_ALERT_DATA, key, bytes);
}

/* Gossip delivers a log entry several times, and merging it again would change nothing. */
static bool is_repeated_log_entry(struct replica_port *port, struct str key, struct str bytes)
{
    if (!str_eq(key, STR("nfl")) || bytes.n > GOSSIP_OVERSIZE_BYTES)
        return false;
    const uint64_t hash = str_hash(bytes, 0);
    uint64_t *recent = &port->log_hashes[hash % ARRAY_LEN(port->log_hashes)];
    const bool is_repeated = *recent == hash;
    *recent = hash;
    return is_repeated;
}

static void on_deliver(void *arg, struct str key, struct str bytes, bool full)
{
    struct replica_port *port = arg;
    struct replica *replica = port->replica;
    if (gossip_key_is_tocsin(key) && !replica->options.extensions) {
        counter_add_shared(&replica->sync_stats.rejected, 1);
        return;
    }
    if (port->intercept && port->intercept(port->arg, key, bytes))
        return;
    if (!full && is_repeated_log_entry(port, key, bytes))
        return;

    const struct replicated_state *state = alert_engine_replicated_state(replica->engine, key);
    struct err err = { 0 };
    if (state && !state->check(bytes, &err))
        post_data(port, MESSAGE_MALFORMED, key, err_text(&err));
    else if (str_eq(key, STR(ENGINE_ALERT_RECORDS_KEY)) || alert_sync_key(key))
        post_alert_data(port, key, bytes);
    else
        post_data(port, MESSAGE_DATA, key, bytes);
}

static void on_need_state(void *arg, uint64_t tag, struct gossip_page page)
{
    struct replica_port *port = arg;
    struct replica_message *message = message_new(MESSAGE_NEED_STATE);
    message->tag = tag;
    message->cursor = page.cursor;
    message->page_bytes = page.bytes;
    port->post(port->arg, message);
}

static void on_compared(void *arg, uint64_t tag)
{
    struct replica_port *port = arg;
    struct replica_message *message = message_new(MESSAGE_COMPARED);
    message->tag = tag;
    port->post(port->arg, message);
}

static void on_member(void *arg, struct str name, bool joined, const struct gossip_meta *meta,
                      bool is_self)
{
    struct replica_port *port = arg;
    if (is_self)
        return;
    struct replica_message *message = message_new(MESSAGE_MEMBER);
    message->name = arena_str(&message->arena, name);
    message->up = joined && meta->tocsin && port->replica->options.extensions;
    port->post(port->arg, message);
}

static const struct str *copy_strings(struct arena *arena, const struct str *v, size_t n)
{
    struct str *copy = arena_alloc_array(arena, n, sizeof *copy);
    for (size_t i = 0; i < n; i++)
        copy[i] = arena_str(arena, v[i]);
    return copy;
}

static void on_view(void *arg, const struct peer_view *view)
{
    struct replica_port *port = arg;
    struct replica_message *message = message_new(MESSAGE_VIEW);
    struct peer_member *members =
        arena_alloc_array(&message->arena, view->members_count, sizeof *members);
    for (size_t i = 0; i < view->members_count; i++) {
        members[i] = view->members[i];
        members[i].name = arena_str(&message->arena, members[i].name);
        members[i].address = arena_str(&message->arena, members[i].address);
    }

    message->view = *view;
    message->view.name = arena_str(&message->arena, view->name);
    message->view.members = members;
    for (size_t i = 0; i < GOSSIP_PROBLEMS; i++)
        message->view.problems[i] = arena_str(&message->arena, view->problems[i]);
    message->view.former_addresses.v =
        copy_strings(&message->arena, view->former_addresses.v, view->former_addresses.n);
    message->view.unreached_addresses.v =
        copy_strings(&message->arena, view->unreached_addresses.v, view->unreached_addresses.n);
    message->view.display_names =
        copy_strings(&message->arena, view->display_names, view->members_count);
    port->post(port->arg, message);
}

static void on_started(void *arg, const struct err *err)
{
    struct replica_port *port = arg;
    if (port->started)
        port->started(port->arg, err);
}

static void on_left(void *arg)
{
    struct replica_port *port = arg;
    if (port->left)
        port->left(port->arg);
}

struct gossip_node_events replica_port_events(struct replica_port *port)
{
    return (struct gossip_node_events){ .deliver = on_deliver,
                                        .need_state = on_need_state,
                                        .member = on_member,
                                        .view = on_view,
                                        .started = on_started,
                                        .left = on_left,
                                        .compared = on_compared,
                                        .arg = port };
}
