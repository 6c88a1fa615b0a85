/* Performs pulls over TCP or TLS. The stream reader decodes the responses, with the same limits as
 * for a member. */
#include "gossip/pull_io.h"

#include "base/crypto/aead.h"
#include "base/crypto/ids.h"
#include "base/mem.h"
#include "base/num.h"
#include "gossip/packet_int.h"
#include "gossip/tls_frame_int.h"
#include "io/net/dns.h"
#include "io/net/tcp.h"

#include <sys/queue.h>

/* Every member has the whole state, so further addresses are skipped while this many are busy. */
enum { PULLS_MAX = 16 };

struct pull {
    struct gossip_puller *puller;
    LIST_ENTRY(pull) link;
    struct addr address;
    struct tcp *tcp;
    struct stream_reader reader;
};

struct named_peer {
    struct gossip_puller *puller;
    struct str host;
    uint16_t port;
    bool is_resolving;
};

struct gossip_puller {
    struct gossip_puller_options options;
    struct named_peer *peers;
    struct dns *dns;
    struct tls_client *tls;
    struct seal seal;
    LIST_HEAD(, pull) pulls;
};

static void pull_free(struct pull *pull)
{
    LIST_REMOVE(pull, link);
    tcp_free(pull->tcp);
    stream_reader_deinit(&pull->reader);
    mem_free(pull);
}

/* Reports the failure with the address of the peer, and frees the pull. */
static void fail_pull_with_cause(struct pull *pull, const char *reason, enum err_cause cause)
{
    struct buf address = { 0 };
    struct err err = { 0 };
    addr_write(&address, &pull->address);
    err_set(&err, ERR_UNAVAILABLE, "peer %.*s: %s", STR_ARG(buf_view(&address)), reason);
    err_add_cause(&err, cause);
    buf_deinit(&address);
    pull->puller->options.done(pull->puller->options.arg, /*pulled=*/NULL, &err);
    pull_free(pull);
}

static void fail_pull(struct pull *pull, const char *reason)
{
    fail_pull_with_cause(pull, reason, ERR_CAUSE_NONE);
}

static void finish_pull(struct pull *pull)
{
    struct gossip_pulled pulled = { .state = pull->reader.tail };
    struct str nodes = pull->reader.nodes;
    struct msg_node node;
    size_t used;
    while (nodes.n > 0 && msg_node_decode(nodes, &node, &used) == MSG_OK) {
        nodes = str_from(nodes, used);
        if (node.state != GOSSIP_ALIVE && node.state != GOSSIP_SUSPECT)
            continue;
        pulled.members_count++;

        /* A generated name changes at each start. With a fixed name only the incarnation does,
         * which also increases whenever a slow member refutes a suspicion. */
        const bool is_generated = ulid_text_valid(node.name);
        pulled.members_hash += str_hash(node.name, is_generated ? 0 : node.incarnation);
    }
    pull->puller->options.done(pull->puller->options.arg, &pulled, /*err=*/NULL);
    pull_free(pull);
}

static void send_request(void *arg)
{
    struct pull *pull = arg;
    struct buf frame = { 0 }, plain = { 0 }, sealed = { 0 };
    struct packet_scratch scratch = { 0 };
    tls_frame_write_stream(&frame);
    msg_push_pull_encode(
        &plain, &(struct msg_push_pull){ .join = false, .nodes = 0, .user_state_bytes = 0 });
    packet_seal_stream(&pull->puller->seal, &scratch, &sealed, buf_view(&plain), /*opening=*/true);

    /* The frame needs a TLS record of its own. */
    if ((pull->puller->tls && !tcp_write(pull->tcp, buf_view(&frame))) ||
        !tcp_write(pull->tcp, buf_view(&sealed)))
        fail_pull(pull, "failed to send the request");

    packet_scratch_deinit(&scratch);
    buf_deinit(&frame);
    buf_deinit(&plain);
    buf_deinit(&sealed);
}

static void read_response(void *arg, struct str bytes)
{
    struct pull *pull = arg;
    if (pull->reader.raw.n + bytes.n > GOSSIP_STREAM_BYTES_MAX) {
        fail_pull(pull, "the response is too large");
        return;
    }

    buf_str(&pull->reader.raw, bytes);
    enum stream_result result = STREAM_BUSY;
    while (result == STREAM_BUSY)
        result = stream_read(&pull->reader, &pull->puller->seal);

    if (result == STREAM_DONE && pull->reader.body.p[0] == MSG_PUSH_PULL)
        finish_pull(pull);
    else if (result != STREAM_MORE)
        fail_pull(pull, "the response is not a cluster state; check that this is the gossip port, "
                        "and --cluster.secret-key-file");
}

static void on_closed(void *arg, const struct err *why)
{
    if (why->code == ERR_NONE)
        fail_pull(arg, "the connection was closed without a response; check --cluster.label and "
                       "--cluster.tls-config");
    else if (why->code == ERR_TIMEOUT)
        fail_pull(arg, "timed out; check that this is the gossip port and that it is reachable");
    else
        fail_pull_with_cause(arg, why->text, why->cause);
}

static mono_ms next_deadline(const struct gossip_puller *puller)
{
    return mono_add(loop_now(puller->options.loop), puller->options.timeout_ms);
}

static void start_pull(struct gossip_puller *puller, const struct addr *address)
{
    size_t running = 0;
    for (struct pull *other = LIST_FIRST(&puller->pulls); other; other = LIST_NEXT(other, link)) {
        running++;
        if (running == PULLS_MAX || addr_eq(&other->address, address))
            return;
    }

    struct pull *pull = MEM_NEW(struct pull);
    pull->puller = puller;
    pull->address = *address;
    LIST_INSERT_HEAD(&puller->pulls, pull, link);

    /* Members verify each other's certificates against the IP address. */
    struct buf host = { 0 };
    ip_write(&host, &address->ip);
    const struct tcp_options options = {
        .events = { .opened = send_request, .data = read_response, .closed = on_closed },
        .arg = pull,
        .deadline = next_deadline(puller),
        .tls = puller->tls,
        .server_name = buf_view(&host),
    };
    pull->tcp = tcp_connect(puller->options.loop, address, &options);
    buf_deinit(&host);
}

static void on_resolved(void *arg, const struct addr *addresses, size_t count,
                        const struct err *err)
{
    struct named_peer *peer = arg;
    peer->is_resolving = false;
    if (count == 0)
        peer->puller->options.done(peer->puller->options.arg, /*pulled=*/NULL, err);
    for (size_t i = 0; i < count; i++)
        start_pull(peer->puller, &addresses[i]);
}

void gossip_puller_poll(struct gossip_puller *puller)
{
    for (size_t i = 0; i < puller->options.peers.n; i++) {
        struct named_peer *peer = &puller->peers[i];
        if (peer->is_resolving)
            continue;
        peer->is_resolving = true;
        (void)dns_resolve(puller->dns, peer->host, peer->port, next_deadline(puller), on_resolved,
                          peer);
    }
}

static bool parse_peer(struct str text, struct named_peer *peer)
{
    struct str port_text;
    const char *why;
    uint64_t port;
    if (!host_port_split(text, &peer->host, &port_text, &why) || peer->host.n == 0 ||
        !num_parse_u64(port_text, 10, &port) || port == 0 || port > UINT16_MAX)
        return false;
    peer->port = (uint16_t)port;
    return true;
}

bool gossip_pull_check_peer(struct str peer, struct err *err)
{
    return parse_peer(peer, &(struct named_peer){ 0 }) ||
           err_set(err, ERR_INVALID, "\"%.*s\" does not have the form HOST:PORT", STR_ARG(peer));
}

static void random_nonce(void *arg, uint8_t nonce[12])
{
    (void)arg;
    crypto_random(nonce, 12);
}

struct gossip_puller *gossip_puller_new(const struct gossip_puller_options *options)
{
    struct gossip_puller *puller = MEM_NEW(struct gossip_puller);
    puller->options = *options;
    puller->seal = (struct seal){ .label = options->label, .nonce = random_nonce };
    puller->dns = dns_new(options->loop, DNS_POOL_ALERTING);
    puller->peers = mem_alloc_array(options->peers.n, sizeof *puller->peers);
    for (size_t i = 0; i < options->peers.n; i++) {
        puller->peers[i].puller = puller;
        const bool is_valid = parse_peer(options->peers.v[i], &puller->peers[i]);
        ASSERT(is_valid);
    }
    return puller;
}

void gossip_puller_set_credentials(struct gossip_puller *puller, struct tls_client *tls,
                                   struct gossip_keyring *keyring)
{
    tls_client_release(puller->tls);
    gossip_keyring_free(puller->seal.keyring);
    puller->tls = tls;
    puller->seal.keyring = keyring;
}

void gossip_puller_free(struct gossip_puller *puller)
{
    if (!puller)
        return;
    while (!LIST_EMPTY(&puller->pulls))
        pull_free(LIST_FIRST(&puller->pulls));
    gossip_puller_set_credentials(puller, /*tls=*/NULL, /*keyring=*/NULL);
    dns_free(puller->dns);
    mem_free(puller->peers);
    mem_free(puller);
}
