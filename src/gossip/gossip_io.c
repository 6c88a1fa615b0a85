/* The I/O driver that connects gossip_step() and peer_step() to sockets, DNS and one timer. For
 * each input, it runs a step, performs the effects and rearms the timer.
 *
 * - I1: Effects are performed in order, after the step that produced them has returned. If an
 *   effect causes another event, such as a join, that event is a nested step with its own list of
 *   effects.
 * - I2: Commands from other threads arrive through a mailbox, in the order of each sender. The
 *   response to need_state and new metadata are exempt from the mailbox limit.
 * - I3: No callback runs after gossip_io_free().
 * - I4: The view is reported at most once per outermost event, after all nested steps, because one
 *   event can add thousands of members. */
#include "gossip/gossip_io.h"

#include "base/crypto/aead.h"
#include "base/crypto/ids.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/num.h"
#include "base/url/ip.h"
#include "gossip/limits.h"
#include "gossip/transport_int.h"
#include "io/net/dns.h"
#include "io/net/netif.h"
#include "io/net/tls.h"
#include "io/os/clock_io.h"
#include "io/os/loop.h"
#include "io/os/mailbox.h"

#include <stdatomic.h>
#include <stdio.h>

/* The number of queued commands above which further ones are rejected. */
#define COMMANDS_MAX 65536

/* New nodes admitted without verification. A typical cluster is smaller. */
#define UNVERIFIED_BURST 8

/* Marks the tags of joins for PEER_JOIN_NAME. The peer layer's own tags are small. */
#define NAME_JOIN_TAG (UINT64_C(1) << 63)

#define S struct gossip_io_stats
const struct metric_desc gossip_io_metrics[] = {
    METRIC(COUNTER, S, tls_packet_bytes_sent, "alertmanager_tls_transport_packet_bytes_sent_total",
           "Payload bytes of gossip packets written to TLS connections."),
    METRIC(COUNTER, S, tls_packet_bytes_received,
           "alertmanager_tls_transport_packet_bytes_received_total",
           "Payload bytes of gossip packets read from TLS connections."),
    METRIC(COUNTER, S, tls_streams_sent, "alertmanager_tls_transport_stream_connections_sent_total",
           "Gossip streams that this replica opened over TLS."),
    METRIC(COUNTER, S, tls_streams_received,
           "alertmanager_tls_transport_stream_connections_received_total",
           "Gossip streams that peers opened to this replica over TLS."),
    METRIC(COUNTER, S, tls_read_errors, "alertmanager_tls_transport_read_errors_total",
           "Failed reads on TLS connections from peers."),
    METRIC(COUNTER, S, tls_write_errors_packet, "alertmanager_tls_transport_write_errors_total",
           "Failed writes on TLS connections to peers.", "connection_type=packet"),
    METRIC(COUNTER, S, tls_write_errors_stream, "alertmanager_tls_transport_write_errors_total",
           "Failed writes on TLS connections to peers.", "connection_type=stream"),
};
#undef S
const size_t gossip_io_metrics_count = ARRAY_LEN(gossip_io_metrics);

#define PAUSE_MS 1000 /* A timer that is this late indicates that the process was suspended. */

struct io_command {
    struct mailbox_message envelope;

    /* The event's strings are stored after the struct, or in `state`. The message owns the keyring.
     */
    struct gossip_event event;
    struct buf state;

    /* If this is not NULL, the message carries TLS contexts instead of an event. */
    struct tls_client *client;
    struct tls_server *server;
};

struct lookup { /* A DNS lookup in progress. */
    struct gossip_io *io;
    struct dns_lookup *handle;
    uint64_t peer_tag;
    bool join; /* Join all resolved addresses and report one result. */
};

/* The joins for one PEER_JOIN_NAME. It succeeds if any of them does. */
struct name_join {
    uint64_t peer_tag;
    size_t waiting;
    bool ok;
    char why[200]; /* The error of the last failed join. */
};

struct gossip_io {
    struct loop *loop;
    struct gossip_io_events events;
    struct transport *transport;
    struct gossip *gossip;
    struct peer *peer;
    struct dns *dns;
    struct mailbox *mailbox;
    struct loop_timer timer;
    struct gossip_out out;
    struct peer_out peer_out;
    struct map64 lookups;    /* by peer tag */
    struct map64 name_joins; /* by gossip tag */
    uint64_t next_name_join;
    int64_t resolve_timeout_ms;
    struct gossip_addr advertised;
    char name[GOSSIP_NAME_BYTES_MAX + 1], warning[200];
    size_t name_bytes;
    bool started, started_reported, closing;
    unsigned depth;              /* The nesting depth of steps. */
    bool view_due;               /* The view has changed since it was last reported. */
    _Atomic int64_t expected_ms; /* The monotonic time at which the timer is due. */
    _Atomic uint64_t pauses;
};

struct gossip_io_options gossip_io_options_default(void)
{
    struct gossip_config g = gossip_config_default();
    struct peer_config p = peer_config_default();
    return (struct gossip_io_options){
        .bind = STR("0.0.0.0:9094"),
        .advertise = STR_EMPTY,
        .name = STR_EMPTY,
        .label = STR_EMPTY,
        .meta = { .tocsin = true, .hostname = STR_EMPTY },
        .gossip_interval_ms = g.gossip_interval_ms,
        .pushpull_interval_ms = g.pushpull_interval_ms,
        .tcp_timeout_ms = g.tcp_timeout_ms,
        .probe_timeout_ms = g.probe_timeout_ms,
        .probe_interval_ms = g.probe_interval_ms,
        .resolve_timeout_ms = p.resolve_timeout_ms,
        .settle_timeout_ms = p.settle_timeout_ms,
        .reconnect_interval_ms = p.reconnect_interval_ms,
        .reconnect_timeout_ms = p.reconnect_timeout_ms,
    };
}

/* ---- steps ---------------------------------------------------------------------------------------------------------------- */

static void run_gossip_step(struct gossip_io *io, const struct gossip_event *ev);
static void run_peer_step(struct gossip_io *io, const struct peer_event *ev);

static bool is_late(const struct gossip_io *io, mono_ms now)
{
    return now.ms - atomic_load(&io->expected_ms) > PAUSE_MS;
}

uint64_t gossip_io_pauses(const struct gossip_io *io, mono_ms now)
{
    uint64_t pauses = atomic_load(&io->pauses);

    /* Include a suspension that the gossip thread has not counted yet. */
    return pauses + is_late(io, now);
}

/* Sets the timer to the earlier deadline of the two state machines, and counts a suspension if the
 * previous deadline is long past. */
static void arm_timer(struct gossip_io *io)
{
    mono_ms next = mono_min(gossip_deadline(io->gossip), peer_deadline(io->peer));
    mono_ms now = loop_now(io->loop);

    if (is_late(io, now))
        atomic_fetch_add(&io->pauses, 1);
    atomic_store(&io->expected_ms, mono_before(next, now) ? now.ms : next.ms);
    if (next.ms != INT64_MAX)
        loop_timer_at(io->loop, &io->timer, next);
}

static void on_timer(void *arg)
{
    struct gossip_io *io = arg;
    struct gossip_event ev = { .kind = GOSSIP_TIMER };
    run_gossip_step(io, &ev);
    struct peer_event pev = { .kind = PEER_TIMER };
    if (!mono_before(loop_now(io->loop), peer_deadline(io->peer)))
        run_peer_step(io, &pev);
    arm_timer(io);
}

static void log_message(enum log_level level, struct str text)
{
    char line[512];
    snprintf(line, sizeof line, "%.*s", STR_ARG(text));
    LOG_AT(level, line, LOG_CSTR("component", "cluster"));
}

/* Leaves one nesting level, and reports a changed view at the outermost one (I4). */
static void end_event(struct gossip_io *io)
{
    struct peer_view view;
    ASSERT(io->depth > 0);
    if (--io->depth > 0 || !io->view_due)
        return;
    io->view_due = false;
    peer_view_get(io->peer, &view);
    io->events.view(io->events.arg, &view);
}

static void report_member(struct gossip_io *io, const struct gossip_effect *e)
{
    const struct gossip_meta meta = gossip_meta_decode(e->bytes);
    struct peer_event ev = { .kind = e->kind == GOSSIP_MEMBER_JOINED ? PEER_MEMBER_JOINED
                                     : e->kind == GOSSIP_MEMBER_LEFT ? PEER_MEMBER_LEFT
                                                                     : PEER_MEMBER_UPDATED,
                             .name = e->name,
                             .hostname = meta.hostname,
                             .addr = e->addr,
                             .dead = e->dead };
    if (io->events.member) /* The member is reported before the view that contains it. */
        io->events.member(io->events.arg, e->name, e->kind != GOSSIP_MEMBER_LEFT, &meta,
                          e->is_self);
    run_peer_step(io, &ev);
    if (!e->is_self)
        LOG_AT(LOG_DEBUG, e->kind == GOSSIP_MEMBER_LEFT ? "Member left" : "Member joined",
               LOG_CSTR("component", "cluster"), LOG_STR("node", e->name));
}

/* Passes a join result to the peer layer. The results for one name are combined into one. */
static void report_join_result(struct gossip_io *io, uint64_t tag, bool ok, struct str why)
{
    struct peer_event ev = { .kind = PEER_JOIN_RESULT, .tag = tag, .ok = ok, .bytes = why };
    struct name_join *j = map64_remove(&io->name_joins, tag);
    if (j) {
        j->ok = j->ok || ok;
        if (!ok)
            snprintf(j->why, sizeof j->why, "%.*s", (int)(why.n < 150 ? why.n : 150), why.p);
        if (--j->waiting > 0)
            return;
        ev = (struct peer_event){
            .kind = PEER_JOIN_RESULT, .tag = j->peer_tag, .ok = j->ok, .bytes = str_c(j->why)
        };
    }

    run_peer_step(io, &ev);
    mem_free(j);
}

static void perform(struct gossip_io *io, const struct gossip_effect *e)
{
    switch (e->kind) {
    case GOSSIP_SEND_PACKET:
        transport_send(io->transport, e->addr, e->bytes);
        break;
    case GOSSIP_DIAL:
        transport_dial(io->transport, e->stream, e->addr);
        break;
    case GOSSIP_WRITE:
        transport_write(io->transport, e->stream, e->bytes);
        break;
    case GOSSIP_CLOSE:
        transport_close(io->transport, e->stream);
        break;
    case GOSSIP_ABORT:
        transport_abort(io->transport, e->stream);
        break;
    case GOSSIP_DELIVER:
        io->events.deliver(io->events.arg, e->key, e->bytes, e->full);
        break;
    case GOSSIP_NEED_STATE:
        io->events.need_state(io->events.arg, e->tag, e->own);
        break;
    case GOSSIP_MEMBER_JOINED:
    case GOSSIP_MEMBER_LEFT:
    case GOSSIP_MEMBER_UPDATED:
        report_member(io, e);
        break;
    case GOSSIP_MEMBER_ENDED: {
        struct peer_event ended = { .kind = PEER_MEMBER_ENDED, .name = e->name };
        run_peer_step(io, &ended);
        break;
    }
    case GOSSIP_JOINED:
        report_join_result(io, e->tag, e->ok, e->bytes);
        break;
    case GOSSIP_COMPARED:
        io->events.compared(io->events.arg, e->tag);
        break;
    case GOSSIP_LEFT:
        if (io->events.left)
            io->events.left(io->events.arg);
        break;
    case GOSSIP_LOG:
        log_message(e->level, e->bytes);
        break;
    }
}

/* Runs one gossip step and performs its effects. The list is detached from io meanwhile, because
 * steps can nest. */
static void run_gossip_step(struct gossip_io *io, const struct gossip_event *ev)
{
    struct gossip_out out = io->out; /* I1 */
    io->depth++;
    io->out = (struct gossip_out){ 0 };
    gossip_out_reset(&out);

    gossip_step(io->gossip, loop_now(io->loop), ev, &out);
    for (size_t i = 0; i < out.count; i++)
        perform(io, &out.effects[i]);

    gossip_out_deinit(&io->out);
    io->out = out;
    arm_timer(io);
    end_event(io);
}

/* ---- names ------------------------------------------------------------------------------------------------------------------ */

/* Joins all addresses of a name. If there is none, it reports the error `why`. */
static void join_all(struct gossip_io *io, uint64_t peer_tag, const struct gossip_addr *addrs,
                     size_t count, struct str why)
{
    if (count == 0) {
        struct peer_event ev = { .kind = PEER_JOIN_RESULT, .tag = peer_tag, .bytes = why };
        run_peer_step(io, &ev);
        return;
    }

    struct name_join *j = MEM_NEW(struct name_join);
    j->peer_tag = peer_tag;
    j->waiting = count;
    uint64_t first = io->next_name_join;
    io->next_name_join += count;
    for (size_t i = 0; i < count; i++)
        map64_put(&io->name_joins, NAME_JOIN_TAG | (first + i), j);

    for (size_t i = 0; i < count; i++) {
        struct gossip_event ev = { .kind = GOSSIP_JOIN,
                                   .addr = addrs[i],
                                   .tag = NAME_JOIN_TAG | (first + i) };
        run_gossip_step(io, &ev);
    }
}

static void on_resolved(void *arg, const struct addr *addrs, size_t count, const struct err *err)
{
    struct lookup *l = arg;
    struct gossip_io *io = l->io;
    uint64_t tag = l->peer_tag;
    bool join = l->join;
    struct gossip_addr found[PEER_ADDRS_MAX];
    size_t n = 0;
    bool ok = err == NULL || err->code == ERR_NONE;
    for (; ok && n < count && n < PEER_ADDRS_MAX; n++)
        found[n] = gossip_addr_of(addrs[n].ip, addrs[n].port);
    struct str why = ok ? STR_EMPTY : err_text(err);

    mem_free(map64_remove(&io->lookups, tag));
    if (join) {
        join_all(io, tag, found, n, why);
    } else {
        struct peer_event ev = { .kind = PEER_RESOLVED,
                                 .tag = tag,
                                 .ok = ok,
                                 .addrs = found,
                                 .addrs_count = n,
                                 .bytes = why };
        run_peer_step(io, &ev);
    }
    arm_timer(io);
}

static void start_lookup(struct gossip_io *io, const struct peer_effect *e, bool join)
{
    struct lookup *l = MEM_NEW(struct lookup);
    *l = (struct lookup){ .io = io, .peer_tag = e->tag, .join = join };
    map64_put(&io->lookups, e->tag, l);
    l->handle = dns_resolve(io->dns, e->host, e->port,
                            mono_add(loop_now(io->loop), io->resolve_timeout_ms), on_resolved, l);
}

/* Reports the outcome of startup once. `fatal` is the error, or empty on success. */
static void report_started(struct gossip_io *io, struct str fatal)
{
    struct err err = { 0 };
    if (io->started_reported)
        return;
    io->started_reported = true;
    if (fatal.n)
        err_set(&err, ERR_UNAVAILABLE, "%.*s", STR_ARG(fatal));
    if (io->events.started)
        io->events.started(io->events.arg, &err);
}

static void perform_peer(struct gossip_io *io, const struct peer_effect *e)
{
    switch (e->kind) {
    case PEER_RESOLVE:
    case PEER_JOIN_NAME:
        start_lookup(io, e, e->kind == PEER_JOIN_NAME);
        break;
    case PEER_JOIN: {
        struct gossip_event ev = { .kind = GOSSIP_JOIN, .addr = e->addr, .tag = e->tag };
        run_gossip_step(io, &ev);
        break;
    }
    case PEER_STARTED:
    case PEER_FATAL:
        report_started(io, e->bytes);
        break;
    case PEER_READY:
    case PEER_CHANGED:
        io->view_due = true; /* I4 */
        break;
    case PEER_LOG:
        log_message(e->level, e->bytes);
        break;
    }
}

/* Runs one step of the peer layer and performs its effects. Steps can nest. */
static void run_peer_step(struct gossip_io *io, const struct peer_event *ev)
{
    struct peer_out out = io->peer_out; /* I1 */
    io->depth++;
    io->peer_out = (struct peer_out){ 0 };
    peer_out_reset(&out);

    peer_step(io->peer, loop_now(io->loop), ev, &out);
    for (size_t i = 0; i < out.count; i++)
        perform_peer(io, &out.effects[i]);

    peer_out_deinit(&io->peer_out);
    io->peer_out = out;
    end_event(io);
}

/* ---- from the transport ------------------------------------------------------------------------------------------------------ */

static void on_transport(void *arg, enum gossip_event_kind kind, uint64_t stream,
                         struct gossip_addr addr, struct str bytes)
{
    struct gossip_event ev = { .kind = kind, .stream = stream, .addr = addr, .bytes = bytes };
    run_gossip_step(arg, &ev);
}

/* ---- commands --------------------------------------------------------------------------------------------------------------------- */

static void command_free(struct io_command *m)
{
    buf_deinit(&m->state);
    gossip_keyring_free(m->event.keyring);
    if (m->client) {
        tls_client_release(m->client);
        tls_server_release(m->server);
    }
    mem_free(m);
}

static void on_command(void *arg, struct mailbox_message *envelope)
{
    struct gossip_io *io = arg;
    struct io_command *m = container_of(envelope, struct io_command, envelope);
    if (!io->closing && m->client) {
        transport_set_tls(io->transport, m->client, m->server);
    } else if (!io->closing) { /* I3 */
        if (m->event.kind == GOSSIP_LEAVE)
            run_peer_step(io, &(struct peer_event){ .kind = PEER_STOP });
        run_gossip_step(io, &m->event);
        m->event.keyring = NULL; /* The state machine now owns the keyring. */
    }
    command_free(m);
}

/* Allocates a message with a copy of the event and its strings. */
static struct io_command *command_new(struct gossip_event ev)
{
    struct io_command *m = mem_alloc(sizeof *m + ev.name.n + ev.key.n + ev.bytes.n);
    struct str *const texts[] = { &m->event.name, &m->event.key, &m->event.bytes };
    char *p = (char *)(m + 1);
    m->event = ev;
    for (size_t i = 0; i < ARRAY_LEN(texts); p += texts[i++]->n)
        texts[i]->p = texts[i]->n ? memcpy(p, texts[i]->p, texts[i]->n) : p;
    return m;
}

static bool post(struct gossip_io *io, struct io_command *m)
{
    if (mailbox_post(io->mailbox, &m->envelope))
        return true;
    command_free(m);
    return false;
}

bool gossip_io_broadcast(struct gossip_io *io, struct str key, struct str bytes, bool relay)
{
    return post(io, command_new((struct gossip_event){
                        .kind = GOSSIP_BROADCAST, .key = key, .bytes = bytes, .relay = relay }));
}

bool gossip_io_send(struct gossip_io *io, struct str name, struct str key, struct str bytes)
{
    return post(io, command_new((struct gossip_event){
                        .kind = GOSSIP_SEND, .name = name, .key = key, .bytes = bytes }));
}

bool gossip_io_send_reliable(struct gossip_io *io, struct str name, struct str key,
                             struct str bytes)
{
    return post(
        io, command_new((struct gossip_event){
                .kind = GOSSIP_SEND, .reliable = true, .name = name, .key = key, .bytes = bytes }));
}

bool gossip_io_set_meta(struct gossip_io *io, const struct gossip_meta *meta)
{
    struct buf bytes = { 0 };
    gossip_meta_encode(&bytes, meta);
    struct io_command *m =
        command_new((struct gossip_event){ .kind = GOSSIP_SET_META, .bytes = buf_view(&bytes) });
    buf_deinit(&bytes);

    if (mailbox_post_response(io->mailbox, &m->envelope))
        return true;
    command_free(m);
    return false;
}

void gossip_io_provide_state(struct gossip_io *io, uint64_t tag, struct buf *state)
{
    struct io_command *m = command_new((struct gossip_event){ .kind = GOSSIP_STATE, .tag = tag });
    m->event.bytes = buf_view(state);
    m->state = *state;
    *state = (struct buf){ 0 };
    if (!mailbox_post_response(io->mailbox,
                               &m->envelope)) /* I2: this fails only during shutdown. */
        command_free(m);
}

bool gossip_io_compare(struct gossip_io *io, uint64_t tag)
{
    return post(io, command_new((struct gossip_event){ .kind = GOSSIP_COMPARE, .tag = tag }));
}

bool gossip_io_leave(struct gossip_io *io)
{
    return post(io, command_new((struct gossip_event){ .kind = GOSSIP_LEAVE }));
}

bool gossip_io_set_keyring(struct gossip_io *io, struct gossip_keyring *keyring)
{
    struct io_command *m =
        command_new((struct gossip_event){ .kind = GOSSIP_KEYRING, .keyring = keyring });
    if (mailbox_post(io->mailbox, &m->envelope))
        return true;
    mem_free(m); /* The caller keeps ownership of the keyring. */
    return false;
}

bool gossip_io_set_tls(struct gossip_io *io, struct tls_client *client, struct tls_server *server)
{
    struct io_command *m = MEM_NEW(struct io_command);
    m->client = tls_client_retain(client);
    m->server = tls_server_retain(server);
    return post(io, m);
}

/* ---- addresses ------------------------------------------------------------------------------------------------------------------------ */

/* Parses the listen address. An empty or unspecified host yields ip_bytes 0, which means all IPv4
 * and IPv6 addresses. A host name has the same effect, as in Alertmanager, and causes a warning. */
static bool parse_listen_address(struct gossip_io *io, struct str text, struct gossip_addr *bind,
                                 struct err *err)
{
    struct str host, port;
    const char *why;
    uint64_t n;
    struct ip ip;
    if (!host_port_split(text, &host, &port, &why))
        return err_set(err, ERR_INVALID, "invalid listen address: address %.*s: %s", STR_ARG(text),
                       why);
    if (!num_parse_u64(port, 10, &n) || n > 65535)
        return err_set(err, ERR_INVALID, "invalid listen address: wrong port \"%.*s\"",
                       STR_ARG(port));

    *bind = (struct gossip_addr){ .port = (uint16_t)n };
    if (host.n == 0)
        return true;
    if (!ip_parse(host, &ip)) {
        snprintf(io->warning, sizeof io->warning,
                 "--cluster.listen-address: \"%.*s\" is not an IP address; this node listens on "
                 "all of its addresses",
                 (int)(host.n < 60 ? host.n : 60), host.p);
        return true;
    }
    if (!ip_is_unspecified(&ip))
        *bind = gossip_addr_of(ip_unmap(&ip), bind->port);
    return true;
}

/* Parses an address without a host, such as ":9094" or "[]:9094", which typically results from an
 * empty variable. */
static bool parse_port_only(struct str text, uint16_t *port)
{
    struct str host, digits;
    const char *why;
    uint64_t n;
    if (!host_port_split(text, &host, &digits, &why) || host.n || !num_parse_u64(digits, 10, &n) ||
        n > 65535)
        return false;
    *port = (uint16_t)n;
    return true;
}

/* Chooses the address to advertise. In order of preference, it is the flag, the bound address, a
 * private address of the host, or a public one if that is allowed. */
static bool choose_advertise(const struct gossip_io_options *o, struct gossip_addr bound,
                             struct gossip_addr *out, struct err *err)
{
    struct ip ip = gossip_addr_ip(bound);
    uint16_t port = 0;
    if (o->advertise.n > 0 && !parse_port_only(o->advertise, &port))
        return gossip_addr_parse(o->advertise, out) ||
               err_set(err, ERR_INVALID, "invalid advertise address \"%.*s\"",
                       STR_ARG(o->advertise));

    if (port)
        bound.port = port;
    *out = bound;
    if (ip.n != 0 && !ip_is_unspecified(&ip))
        return true;

    if (!netif_private_ip(&ip) && !(o->allow_public_advertise && netif_public_ip(&ip)))
        return err_set(err, ERR_UNAVAILABLE,
                       "couldn't deduce an advertise address: no private IP found, explicit "
                       "advertise addr not provided "
                       "(--cluster.advertise-address=IP:PORT names one, --cluster.listen-address= "
                       "is for an instance without a cluster)");
    *out = gossip_addr_of(ip, bound.port);
    return true;
}

/* Sets a warning if the advertised address is loopback or unspecified although a peer is remote. */
static void warn_of_loopback(struct gossip_io *io, const struct gossip_io_options *o)
{
    struct ip own = gossip_addr_ip(io->advertised);
    if (!ip_is_loopback(&own) && !ip_is_unspecified(&own))
        return;

    for (size_t i = 0; i < o->peers_count; i++) {
        struct str host, port;
        const char *why;
        struct ip ip;
        if (!host_port_split(o->peers[i], &host, &port, &why) || str_eq(host, STR("localhost")) ||
            (ip_parse(host, &ip) && (ip_is_loopback(&ip) || ip_is_unspecified(&ip))))
            continue;

        char text[GOSSIP_ADDR_TEXT_MAX];
        snprintf(io->warning, sizeof io->warning,
                 "this node advertises itself on an unroutable address %s, at which peer %.*s will "
                 "not find it",
                 gossip_addr_text(io->advertised, text).p, (int)(host.n < 60 ? host.n : 60),
                 host.p);
        return;
    }
}

/* ---- life cycle --------------------------------------------------------------------------------------------------------------------------- */

static void random_nonce(void *arg, uint8_t nonce[12])
{
    (void)arg;
    crypto_random(nonce, 12);
}

static bool choose_name(struct gossip_io *io, struct str name, struct err *err)
{
    if (name.n == 0) {
        uint8_t random[10];
        crypto_random(random, sizeof random);
        ulid_text(clock_wall_ms(), random, io->name);
        io->name_bytes = ULID_TEXT_BYTES;
        return true;
    }

    if (name.n > GOSSIP_NAME_BYTES_MAX)
        return err_set(err, ERR_INVALID, "the peer name has %zu bytes, but the limit is %d", name.n,
                       GOSSIP_NAME_BYTES_MAX);
    io->name_bytes = name.n;
    memcpy(io->name, name.p, name.n);
    return true;
}

/* Creates both state machines. Sets *keyring to NULL once the gossip instance owns it. */
static bool create_state_machines(struct gossip_io *io, const struct gossip_io_options *o,
                                  struct gossip_keyring **keyring, struct err *err)
{
    struct gossip_config g = gossip_config_default();
    g.name = gossip_io_name(io);
    g.advertise = io->advertised;
    g.label = o->label;
    g.peers_configured = o->peers_count;
    g.backlog_bytes_max = o->backlog_bytes_max;
    g.unverified_burst = o->authenticated ? 0 : UNVERIFIED_BURST;
    g.gossip_interval_ms = o->gossip_interval_ms;
    g.probe_interval_ms = o->probe_interval_ms;
    g.probe_timeout_ms = o->probe_timeout_ms;
    g.pushpull_interval_ms = o->pushpull_interval_ms;
    g.tcp_timeout_ms = o->tcp_timeout_ms;
    g.keyring = *keyring;
    g.nonce = random_nonce;
    crypto_random(&g.seed, sizeof g.seed);

    struct buf meta = { 0 };
    gossip_meta_encode(&meta, &o->meta);
    g.meta = buf_view(&meta);
    io->gossip = gossip_new(&g, o->stats, err);
    buf_deinit(&meta);
    if (!io->gossip)
        return false;
    *keyring = NULL;

    struct peer_config p = peer_config_default();
    p.name = gossip_io_name(io);
    p.advertise = io->advertised;
    p.peers = o->peers;
    p.peers_count = o->peers_count;
    p.resolve_timeout_ms = o->resolve_timeout_ms;
    p.gossip_interval_ms = o->gossip_interval_ms;
    p.settle_timeout_ms = o->settle_timeout_ms;
    p.reconnect_interval_ms = o->reconnect_interval_ms;
    p.reconnect_timeout_ms = o->reconnect_timeout_ms;
    p.linger_ms = peer_linger_ms(o->peer_timeout_ms, o->probe_interval_ms);
    io->peer = peer_new(&p, o->peer_stats, err);
    return io->peer != NULL;
}

struct gossip_io *gossip_io_open(const struct gossip_io_options *o, struct err *err)
{
    struct gossip_io *io = MEM_NEW(struct gossip_io);
    atomic_init(&io->expected_ms, INT64_MAX);
    struct gossip_keyring *keyring = o->keyring;
    struct gossip_addr bind;
    io->loop = o->loop;
    io->events = o->events;
    io->resolve_timeout_ms = o->resolve_timeout_ms;
    io->timer = (struct loop_timer){ .fire = on_timer, .arg = io };

    if (!choose_name(io, o->name, err) || !parse_listen_address(io, o->bind, &bind, err))
        goto bad;

    struct transport_options t = {
        .loop = o->loop,
        .bind = bind,
        .tls_client = o->tls_client,
        .tls_server = o->tls_server,
        .timeout_ms = o->tcp_timeout_ms,
        .stats = o->io_stats,
        .event = on_transport,
        .arg = io,
    };
    io->transport = transport_open(&t, err);
    if (!io->transport)
        goto bad;

    bind.port = transport_address(io->transport).port;
    if (!choose_advertise(o, bind, &io->advertised, err))
        goto bad;
    if (io->advertised.port == 0)
        io->advertised.port = bind.port;
    warn_of_loopback(io, o);

    if (!create_state_machines(io, o, &keyring, err))
        goto bad;

    io->dns = dns_new(o->loop);
    io->mailbox = mailbox_new(o->loop, "gossip", COMMANDS_MAX, on_command, io);
    return io;
bad:
    gossip_keyring_free(keyring);
    gossip_io_free(io);
    return NULL;
}

void gossip_io_start(struct gossip_io *io)
{
    ASSERT(!io->started);
    io->started = true;
    struct gossip_event ev = { .kind = GOSSIP_START };
    run_gossip_step(io, &ev);
    struct peer_event pev = { .kind = PEER_START };
    run_peer_step(io, &pev);
    arm_timer(io);
}

void gossip_io_free(struct gossip_io *io)
{
    if (!io)
        return;
    io->closing = true;
    loop_timer_stop(io->loop, &io->timer);
    if (io->mailbox) {
        mailbox_close(io->mailbox);
        mailbox_free(io->mailbox);
    }

    struct lookup *l;
    for (size_t at = 0; (l = map64_next(&io->lookups, &at)) != NULL;) {
        dns_cancel(l->handle);
        mem_free(l);
    }
    map64_deinit(&io->lookups);
    if (io->dns)
        dns_free(io->dns);

    transport_free(io->transport);
    struct name_join *j;
    for (size_t at = 0; (j = map64_next(&io->name_joins, &at)) != NULL;)
        if (--j->waiting == 0)
            mem_free(j);
    map64_deinit(&io->name_joins);

    gossip_free(io->gossip);
    peer_free(io->peer);
    gossip_out_deinit(&io->out);
    peer_out_deinit(&io->peer_out);
    mem_free(io);
}

struct gossip_addr gossip_io_advertised(const struct gossip_io *io)
{
    return io->advertised;
}

struct str gossip_io_name(const struct gossip_io *io)
{
    return str_of(io->name, io->name_bytes);
}

struct str gossip_io_warning(const struct gossip_io *io)
{
    return str_c(io->warning);
}
