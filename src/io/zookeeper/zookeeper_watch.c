/* Implements the watch with libzookeeper-mt. Three kinds of thread take part:
 *
 * - The event loop resolves the server names and delivers events to the owner. The library receives
 *   only IP addresses, because it rejects the whole list if one name does not resolve.
 * - One reader thread per watch makes all library calls, since they block. It is detached, so that
 *   the loop does not wait while a session closes.
 * - The library's own threads call on_notification(), which only marks a node as outdated.
 *
 * A ZooKeeper watch fires once. Each read of a node's data or children sets it again in the same
 * operation, so no change is missed. Every node has a data watch, which also reports its deletion.
 * A list of children is therefore needed only to find new nodes. */
#include "io/zookeeper/zookeeper_watch.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/minmax.h"
#include "base/num.h"
#include "base/refcount.h"
#include "io/net/dns.h"
#include "io/os/clock_io.h"
#include "io/os/cond.h"
#include "io/os/thread.h"

#include <dlfcn.h>
#include <errno.h>
#include <sys/queue.h>

#define THREADED /* Declares the synchronous functions of the library. */
#include <zookeeper/zookeeper.h>

#define DEFAULT_PORT 2181
#define SET_WATCH    1 /* The `watch` argument of the library's reads. */

/* The default limit of the server (jute.maxbuffer). Longer data is truncated. */
#define DATA_BYTES_MAX (1 << 20)

/* The reader pauses while this much data waits for the event loop. */
#define UNDELIVERED_BYTES_MAX ((size_t)1 << 20)

/* The estimated memory that the watch and its owner need for a node, apart from its strings. */
#define NODE_OVERHEAD_BYTES 512

/* ---- The library ---- */

#define SYMBOLS(X)                                                                                 \
    X(zookeeper_init2)                                                                             \
    X(zookeeper_close)                                                                             \
    X(zoo_get)                                                                                     \
    X(zoo_get_children)                                                                            \
    X(zoo_exists)                                                                                  \
    X(zerror)                                                                                      \
    X(deallocate_String_vector)                                                                    \
    X(ZOO_SESSION_EVENT)                                                                           \
    X(ZOO_CHILD_EVENT)                                                                             \
    X(ZOO_CHANGED_EVENT)                                                                           \
    X(ZOO_CONNECTED_STATE)

static struct {
#define X(name) __typeof__(name) *name;
    SYMBOLS(X)
#undef X
} lib;

/* Loads the library unless it is loaded already. It is never unloaded. */
static bool load_library(struct err *err)
{
    static struct mutex lock = MUTEX_INIT; /* Protects `loaded` and the writes to `lib`. Rank 9. */
    static bool loaded;

    mutex_lock(&lock);
    if (!loaded) {
        void *handle = dlopen("libzookeeper_mt.so.2", RTLD_NOW | RTLD_LOCAL);
        loaded = handle != NULL;
#define X(name)                                                                                    \
    if (loaded) {                                                                                  \
        *(void **)(void *)&lib.name = dlsym(handle, #name);                                        \
        loaded = lib.name != NULL;                                                                 \
    }
        SYMBOLS(X)
#undef X
        if (!loaded)
            err_set(err, ERR_UNAVAILABLE,
                    "cannot load the ZooKeeper client library (Debian package "
                    "libzookeeper-mt2): %s",
                    dlerror());
    }
    bool ok = loaded;
    mutex_unlock(&lock);
    return ok;
}

static void log_library_message(const char *message)
{
    log_debug("Message from the ZooKeeper client library", LOG_CSTR("text", message));
}

/* ---- State ---- */

enum { OUTDATED_DATA = 1, OUTDATED_CHILDREN = 2, OUTDATED_ALL = 3 };

struct node {
    STAILQ_ENTRY(node) link; /* The node is in the queue if and only if `outdated` is not 0. */
    unsigned outdated;
    bool is_root;
    size_t bytes; /* The node's share of tree_bytes. */
    char path[];
};

struct event {
    STAILQ_ENTRY(event) link;
    size_t path_bytes, data_bytes; /* An event without a path marks the end of the first pass. */
    char text[];                   /* The path, followed by the data. */
};
STAILQ_HEAD(event_list, event);

struct server {
    struct zookeeper_watch *watch;
    struct dns_lookup *lookup; /* NULL unless the name is being resolved. */
};

struct zookeeper_watch {
    /* These fields belong to the event loop, and are constant once the reader has started. The
     * elements of the lists in `options` are valid only in zookeeper_watch_new(). */
    struct zookeeper_watch_options options;
    struct server *servers;
    size_t lookups_pending;
    struct buf addresses; /* The connection string: "ip:port,ip:port". */
    struct err lookup_error;

    /* Protects all following fields. It is not held during a library call or a callback. Rank 9. */
    struct mutex lock;
    struct cond changed;
    struct refcount refs; /* One for the owner, and one while the reader runs. */
    bool connected, abandoned;
    struct err failure; /* The first error, which ends the watch. */
    struct map nodes;   /* Maps each path to its struct node. Only the reader frees a node. */
    STAILQ_HEAD(, node) queue;
    size_t tree_bytes;
    struct event_list events;
    size_t undelivered_bytes;
    struct loop_call delivery;
    bool delivery_posted;
};

static void free_events(struct event_list *events)
{
    struct event *event;
    while ((event = STAILQ_FIRST(events))) {
        STAILQ_REMOVE_HEAD(events, link);
        mem_free(event);
    }
}

/* Drops a reference and the lock, which the caller holds. */
static void unlock_and_release(struct zookeeper_watch *watch)
{
    bool last = refcount_release(&watch->refs);
    mutex_unlock(&watch->lock);
    if (!last)
        return;

    struct node *node;
    size_t cursor = 0;
    while ((node = map_next(&watch->nodes, &cursor)))
        mem_free(node);
    map_deinit(&watch->nodes);
    free_events(&watch->events);
    buf_deinit(&watch->addresses);
    mem_free(watch->servers);
    cond_deinit(&watch->changed);
    mutex_deinit(&watch->lock);
    mem_free(watch);
}

/* The functions from here to the next section require the lock. */

static bool is_active(const struct zookeeper_watch *watch)
{
    return !watch->abandoned && watch->failure.code == ERR_NONE;
}

static void schedule_delivery(struct zookeeper_watch *watch)
{
    if (watch->delivery_posted || watch->abandoned)
        return;
    watch->delivery_posted = true;
    loop_post(watch->options.loop, &watch->delivery);
}

static void PRINTF_LIKE(3, 4)
    fail(struct zookeeper_watch *watch, enum err_code code, const char *format, ...)
{
    if (!is_active(watch))
        return;

    va_list args;
    va_start(args, format);
    err_vset(&watch->failure, code, format, args);
    va_end(args);
    schedule_delivery(watch);
    cond_signal(&watch->changed);
}

static void queue_event(struct zookeeper_watch *watch, struct str path, struct str data)
{
    if (!is_active(watch))
        return;

    struct event *event = mem_alloc(sizeof *event + path.n + data.n);
    event->path_bytes = path.n;
    event->data_bytes = data.n;
    memcpy(event->text, path.p, path.n);
    memcpy(event->text + path.n, data.p, data.n);
    STAILQ_INSERT_TAIL(&watch->events, event, link);
    watch->undelivered_bytes += sizeof *event + path.n + data.n;
    schedule_delivery(watch);
}

static void mark_outdated(struct zookeeper_watch *watch, struct node *node, unsigned parts)
{
    if (!node->outdated)
        STAILQ_INSERT_TAIL(&watch->queue, node, link);
    node->outdated |= parts;
}

static void account_node(struct zookeeper_watch *watch, struct node *node, size_t data_bytes)
{
    watch->tree_bytes -= node->bytes;
    node->bytes = NODE_OVERHEAD_BYTES + strlen(node->path) + data_bytes;
    watch->tree_bytes += node->bytes;
    if (watch->tree_bytes > ZOOKEEPER_TREE_BYTES_MAX)
        fail(watch, ERR_LIMIT, "the nodes below the configured paths need more than %zu MiB",
             ZOOKEEPER_TREE_BYTES_MAX >> 20);
}

/* Returns the node with this path. A new node is queued for reading. */
static struct node *add_node(struct zookeeper_watch *watch, struct str path)
{
    struct node *node = map_get(&watch->nodes, path);
    if (node)
        return node;

    node = mem_alloc(sizeof *node + path.n + 1);
    memcpy(node->path, path.p, path.n);
    map_put(&watch->nodes, str_of(node->path, path.n), node);
    account_node(watch, node, /*data_bytes=*/0);
    mark_outdated(watch, node, OUTDATED_ALL);
    return node;
}

/* Reports that a node is gone, and frees it unless it is a root or has to be read again. */
static void remove_node(struct zookeeper_watch *watch, struct node *node)
{
    queue_event(watch, str_c(node->path), STR_EMPTY);
    if (node->is_root || node->outdated)
        return;
    map_remove(&watch->nodes, str_c(node->path));
    watch->tree_bytes -= node->bytes;
    mem_free(node);
}

/* ---- The library's threads ---- */

static unsigned parts_outdated_by(int event_type)
{
    if (event_type == *lib.ZOO_CHANGED_EVENT)
        return OUTDATED_DATA;
    if (event_type == *lib.ZOO_CHILD_EVENT)
        return OUTDATED_CHILDREN;
    return OUTDATED_ALL;
}

static void on_notification(zhandle_t *session, int type, int state, const char *path, void *arg)
{
    struct zookeeper_watch *watch = arg;
    (void)session;

    mutex_lock(&watch->lock);
    if (type != *lib.ZOO_SESSION_EVENT) {
        struct node *node = map_get(&watch->nodes, str_c(path));
        if (node)
            mark_outdated(watch, node, parts_outdated_by(type));
    } else if (state == *lib.ZOO_CONNECTED_STATE) {
        watch->connected = true;
    } else if (watch->connected) {
        fail(watch, ERR_UNAVAILABLE, "the connection was lost");
    }
    cond_signal(&watch->changed);
    mutex_unlock(&watch->lock);
}

/* ---- The reader ----
 *
 * These functions are called with the lock held, and release it during each library call. Those
 * that return int return a result code of the library. */

static int read_data(struct zookeeper_watch *watch, zhandle_t *session, struct node *node,
                     char *buffer)
{
    int length = DATA_BYTES_MAX;
    mutex_unlock(&watch->lock);
    int result = lib.zoo_get(session, node->path, SET_WATCH, buffer, &length, NULL);
    mutex_lock(&watch->lock);
    if (result != ZOK)
        return result;

    const struct str data = str_of(buffer, length > 0 ? (size_t)length : 0);
    account_node(watch, node, data.n);
    queue_event(watch, str_c(node->path), data);
    return ZOK;
}

static int read_children(struct zookeeper_watch *watch, zhandle_t *session, const struct node *node)
{
    struct String_vector names = { 0 };
    mutex_unlock(&watch->lock);
    int result = lib.zoo_get_children(session, node->path, SET_WATCH, &names);
    mutex_lock(&watch->lock);
    if (result != ZOK)
        return result;

    struct buf path = { 0 };
    for (int32_t i = 0; i < names.count && is_active(watch); i++) {
        buf_reset(&path);
        buf_printf(&path, "%s/", strcmp(node->path, "/") == 0 ? "" : node->path);
        buf_c(&path, names.data[i]);
        add_node(watch, buf_view(&path));
    }
    buf_deinit(&path);
    lib.deallocate_String_vector(&names);
    return ZOK;
}

/* Sets a watch for the creation of a missing root, which has no watched parent to report it. */
static int await_creation(struct zookeeper_watch *watch, zhandle_t *session, struct node *root)
{
    mutex_unlock(&watch->lock);
    int result = lib.zoo_exists(session, root->path, SET_WATCH, NULL);
    mutex_lock(&watch->lock);

    /* If the root has appeared meanwhile, it is queued again and counts as missing until then. */
    if (result == ZOK)
        mark_outdated(watch, root, OUTDATED_ALL);
    return result == ZOK ? ZNONODE : result;
}

static void read_next_node(struct zookeeper_watch *watch, zhandle_t *session, char *buffer)
{
    struct node *node = STAILQ_FIRST(&watch->queue);
    const unsigned parts = node->outdated;
    STAILQ_REMOVE_HEAD(&watch->queue, link);
    node->outdated = 0;

    int result = parts & OUTDATED_DATA ? read_data(watch, session, node, buffer) : ZOK;
    if (result == ZOK && (parts & OUTDATED_CHILDREN))
        result = read_children(watch, session, node);
    if (result == ZNONODE && node->is_root)
        result = await_creation(watch, session, node);

    if (result == ZNOAUTH)
        log_warn("Skipping a ZooKeeper node whose access control list forbids reading",
                 LOG_CSTR("path", node->path));
    if (result == ZNONODE || result == ZNOAUTH)
        remove_node(watch, node);
    else if (result != ZOK)
        fail(watch, ERR_UNAVAILABLE, "reading %s: %s", node->path, lib.zerror(result));
}

static void await_connection(struct zookeeper_watch *watch)
{
    const int64_t whole_seconds = (watch->options.timeout_ms + 999) / 1000;
    const mono_ms deadline = mono_add(clock_mono(), whole_seconds * 1000);
    while (is_active(watch) && !watch->connected)
        if (!cond_wait_until(&watch->changed, &watch->lock, deadline))
            fail(watch, ERR_TIMEOUT, "no server accepted a session in time (tried %s)",
                 watch->addresses.p);
}

static void read_until_inactive(struct zookeeper_watch *watch, zhandle_t *session)
{
    char *buffer = mem_realloc(NULL, DATA_BYTES_MAX);
    bool synced = false;

    while (is_active(watch)) {
        if (STAILQ_EMPTY(&watch->queue) && !synced) {
            synced = true;
            queue_event(watch, STR_EMPTY, STR_EMPTY); /* This becomes the `synced` callback. */
        }
        if (STAILQ_EMPTY(&watch->queue) || watch->undelivered_bytes > UNDELIVERED_BYTES_MAX)
            cond_wait(&watch->changed, &watch->lock);
        else
            read_next_node(watch, session, buffer);
    }
    mem_free(buffer);
}

/* The main function of the reader thread. */
static void run_session(void *arg)
{
    struct zookeeper_watch *watch = arg;
    struct err err = { 0 };
    zhandle_t *session = NULL;

    if (load_library(&err)) {
        session =
            lib.zookeeper_init2(watch->addresses.p, on_notification, (int)watch->options.timeout_ms,
                                NULL, watch, ZOO_NO_LOG_CLIENTENV, log_library_message);
        if (!session)
            err_errno(&err, errno, "creating a session");
    }

    mutex_lock(&watch->lock);
    if (session) {
        await_connection(watch);
        read_until_inactive(watch, session);

        /* No notification arrives after the session has been closed. */
        mutex_unlock(&watch->lock);
        lib.zookeeper_close(session);
        mutex_lock(&watch->lock);
    } else {
        fail(watch, err.code, "%s", err.text);
    }
    unlock_and_release(watch);
}

/* ---- The event loop ---- */

static void deliver_events(void *arg)
{
    struct zookeeper_watch *watch = arg;
    struct event_list events = STAILQ_HEAD_INITIALIZER(events);

    mutex_lock(&watch->lock);
    STAILQ_CONCAT(&events, &watch->events);
    const struct err failure = watch->failure;
    watch->undelivered_bytes = 0;
    watch->delivery_posted = false;
    cond_signal(&watch->changed);
    mutex_unlock(&watch->lock);

    const struct event *event;
    STAILQ_FOREACH(event, &events, link)
    {
        if (event->path_bytes == 0)
            watch->options.synced(watch->options.arg);
        else
            watch->options.node_changed(watch->options.arg, str_of(event->text, event->path_bytes),
                                        str_of(event->text + event->path_bytes, event->data_bytes));
    }
    free_events(&events);

    if (failure.code != ERR_NONE)
        watch->options.failed(watch->options.arg, &failure);
}

/* Starts the reader when the last lookup has ended. One usable server is enough. */
static void finish_lookup(struct zookeeper_watch *watch)
{
    watch->lookups_pending--;
    if (watch->lookups_pending > 0)
        return;

    struct thread reader;
    struct err err = watch->lookup_error;
    mutex_lock(&watch->lock);
    if (watch->addresses.n > 0 && thread_start(&reader, "zookeeper", run_session, watch, &err)) {
        refcount_retain(&watch->refs);
        pthread_detach(reader.id);
    } else {
        fail(watch, ERR_UNAVAILABLE, "%s", err.text);
    }
    mutex_unlock(&watch->lock);
}

static void on_resolved(void *arg, const struct addr *addrs, size_t count, const struct err *err)
{
    struct server *server = arg;
    struct zookeeper_watch *watch = server->watch;
    server->lookup = NULL;

    if (count == 0)
        watch->lookup_error = *err;
    for (size_t i = 0; i < count; i++) {
        /* The library splits at the last colon, so an IPv6 address needs no brackets. */
        buf_c(&watch->addresses, watch->addresses.n ? "," : "");
        ip_write(&watch->addresses, &addrs[i].ip);
        buf_printf(&watch->addresses, ":%u", addrs[i].port);
    }
    finish_lookup(watch);
}

static void resolve_server(struct zookeeper_watch *watch, struct server *server, struct str name)
{
    struct str host, port_text;
    const char *ignored;
    uint64_t port = DEFAULT_PORT;

    if (!host_port_split(name, &host, &port_text, &ignored)) {
        host = str_trim_set(name, STR("[]"));
    } else if (!num_parse_u64(port_text, 10, &port) || port > UINT16_MAX) {
        err_set(&watch->lookup_error, ERR_INVALID, "invalid port in \"%.*s\"", STR_ARG(name));
        return;
    }

    watch->lookups_pending++;
    server->watch = watch;
    server->lookup = dns_resolve(watch->options.dns, host, (uint16_t)port,
                                 mono_add(loop_now(watch->options.loop), watch->options.timeout_ms),
                                 on_resolved, server);
}

struct zookeeper_watch *zookeeper_watch_new(const struct zookeeper_watch_options *options)
{
    struct zookeeper_watch *watch = MEM_NEW(struct zookeeper_watch);
    watch->options = *options;
    refcount_init(&watch->refs);
    watch->delivery = (struct loop_call){ .run = deliver_events, .arg = watch };
    STAILQ_INIT(&watch->queue);
    STAILQ_INIT(&watch->events);
    mutex_init(&watch->lock);

    /* The server adjusts the timeout to its own range. These bounds suit the library's int. */
    const int64_t least_ms = 1000, most_ms = 3600 * 1000;
    watch->options.timeout_ms = min_i64(max_i64(options->timeout_ms, least_ms), most_ms);

    cond_init(&watch->changed);

    mutex_lock(&watch->lock);
    for (size_t i = 0; i < options->paths.n; i++) {
        struct str path = options->paths.v[i];
        while (path.n > 1 && str_ends(path, STR("/")))
            path.n--;
        add_node(watch, path)->is_root = true;
    }
    mutex_unlock(&watch->lock);

    /* The loop below counts as a lookup, which covers the case that it starts none. */
    watch->lookups_pending = 1;
    watch->servers = mem_alloc_array(options->servers.n, sizeof *watch->servers);
    for (size_t i = 0; i < options->servers.n; i++)
        resolve_server(watch, &watch->servers[i], options->servers.v[i]);
    finish_lookup(watch);
    return watch;
}

void zookeeper_watch_free(struct zookeeper_watch *watch)
{
    if (!watch)
        return;
    for (size_t i = 0; i < watch->options.servers.n; i++)
        if (watch->servers[i].lookup)
            dns_cancel(watch->servers[i].lookup);

    mutex_lock(&watch->lock);
    watch->abandoned = true;
    if (watch->delivery_posted)
        loop_post_cancel(watch->options.loop, &watch->delivery);
    cond_signal(&watch->changed);
    unlock_and_release(watch);
}
