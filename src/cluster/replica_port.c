/* The callbacks of the replica's gossip node. They run on the gossip thread, copy what the node
 * reports into messages, and post those to the alert side. They keep no state of their own.
 *
 * Two checks happen here to protect the alert side: malformed records are rejected, and alert
 * messages are dropped when peers send them faster than they are merged. */
#include "cluster/replica_int.h"

#include "base/mem.h"

static struct replica_message *message_new(enum replica_message_kind kind)
{
    struct replica_message *m = MEM_NEW(struct replica_message);
    m->kind = kind;
    arena_init(&m->arena, ARENA_NO_LIMIT);
    return m;
}

void replica_message_free(struct replica_message *m)
{
    if (!m)
        return;
    buf_deinit(&m->bytes);
    buf_deinit(&m->part_data);
    arena_deinit(&m->arena);
    mem_free(m);
}

static void post_data(struct replica_port *port, enum replica_message_kind kind, struct str key,
                      struct str bytes)
{
    struct replica_message *m = message_new(kind);
    m->key = arena_str(&m->arena, key);
    buf_str(&m->bytes, bytes);
    port->post(port->arg, m);
}

/* Anti-entropy repairs what is dropped here. */
static void post_alert_data(struct replica_port *port, struct str key, struct str bytes)
{
    struct replica *r = port->replica;
    if (r->o.queue_bytes_max && atomic_load(&r->queued_bytes) > r->o.queue_bytes_max) {
        counter_add_shared(&r->stats.messages_dropped, 1);
        return;
    }
    atomic_fetch_add(&r->queued_bytes, bytes.n);
    post_data(port, MESSAGE_ALERT_DATA, key, bytes);
}

static void on_deliver(void *arg, struct str key, struct str bytes, bool full)
{
    struct replica_port *port = arg;
    struct replica *r = port->replica;
    (void)full;
    if (gossip_key_is_own(key) && !r->o.extensions) {
        counter_add_shared(&r->sync_stats.rejected, 1);
        return;
    }
    if (port->intercept && port->intercept(port->arg, key, bytes))
        return;

    const struct replicated_state *state = alert_engine_replicated_state(r->engine, key);
    struct err err = { 0 };
    if (state && !state->check(bytes, &err))
        post_data(port, MESSAGE_MALFORMED, key, err_text(&err));
    else if (str_eq(key, STR(ALERT_SYNC_RECORDS)) || alert_sync_key(key))
        post_alert_data(port, key, bytes);
    else
        post_data(port, MESSAGE_DATA, key, bytes);
}

static void post_tag(struct replica_port *port, enum replica_message_kind kind, uint64_t tag)
{
    struct replica_message *m = message_new(kind);
    m->tag = tag;
    port->post(port->arg, m);
}

static void on_need_state(void *arg, uint64_t tag, bool own)
{
    (void)own; /* tocsin's own state is exchanged by anti-entropy instead. */
    post_tag(arg, MESSAGE_NEED_STATE, tag);
}

static void on_compared(void *arg, uint64_t tag)
{
    post_tag(arg, MESSAGE_COMPARED, tag);
}

static void on_member(void *arg, struct str name, bool joined, const struct gossip_meta *meta,
                      bool is_self)
{
    struct replica_port *port = arg;
    if (is_self)
        return;
    struct replica_message *m = message_new(MESSAGE_MEMBER);
    m->name = arena_str(&m->arena, name);
    m->up = joined && meta->tocsin && port->replica->o.extensions;
    port->post(port->arg, m);
}

static const struct str *copy_strings(struct arena *a, const struct str *v, size_t n)
{
    struct str *copy = arena_alloc_array(a, n, sizeof *copy);
    for (size_t i = 0; i < n; i++)
        copy[i] = arena_str(a, v[i]);
    return copy;
}

static void on_view(void *arg, const struct peer_view *v)
{
    struct replica_port *port = arg;
    struct replica_message *m = message_new(MESSAGE_VIEW);
    struct peer_member *members = arena_alloc_array(&m->arena, v->members_count, sizeof *members);
    for (size_t i = 0; i < v->members_count; i++) {
        members[i] = v->members[i];
        members[i].name = arena_str(&m->arena, members[i].name);
        members[i].address = arena_str(&m->arena, members[i].address);
    }

    m->view = *v;
    m->view.name = arena_str(&m->arena, v->name);
    m->view.members = members;
    for (size_t i = 0; i < GOSSIP_PROBLEMS; i++)
        m->view.problems[i] = arena_str(&m->arena, v->problems[i]);
    m->view.display_names = copy_strings(&m->arena, v->display_names, v->members_count);
    port->post(port->arg, m);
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
