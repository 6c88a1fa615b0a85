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
#include "base/num.h"
#include "io/net/dns.h"
#include "io/os/thread.h"

#include <dlfcn.h>
#include <errno.h>
#include <sys/queue.h>

#define THREADED /* Declares the synchronous functions of the library. */
#include <zookeeper/zookeeper.h>

#define DEFAULT_PORT 2181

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
    static struct mutex lock = MUTEX_INIT; /* Protects `loaded` and the writes to `lib`. */
    static bool loaded;

    mutex_lock(&lock);
    if (!loaded) {
        void *handle = dlopen("libzookeeper_mt.so.2", RTLD_NOW | RTLD_LOCAL);
        loaded = handle != NULL;
#define X(name) loaded = loaded && (*(void **)(void *)&lib.name = dlsym(handle, #name)) != NULL;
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

    /* Protects all following fields. It is not held during a library call or a callback. */
    struct mutex lock;
    pthread_cond_t changed;
    unsigned references; /* One for the owner, and one while the reader runs. */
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
    for (struct event *e; (e = STAILQ_FIRST(events)) != NULL;) {
        STAILQ_REMOVE_HEAD(events, link);
        mem_free(e);
    }
}

/* Drops a reference and the lock, which the caller holds. */
static void unlock_and_release(struct zookeeper_watch *w)
{
    bool last = --w->references == 0;
    mutex_unlock(&w->lock);
    if (!last)
        return;

    struct node *node;
    for (size_t i = 0; (node = map_next(&w->nodes, &i)) != NULL;)
        mem_free(node);
    map_deinit(&w->nodes);
    free_events(&w->events);
    buf_deinit(&w->addresses);
    mem_free(w->servers);
    pthread_cond_destroy(&w->changed);
    mutex_deinit(&w->lock);
    mem_free(w);
}

/* The functions from here to the next section require the lock. */

static bool is_active(const struct zookeeper_watch *w)
{
    return !w->abandoned && w->failure.code == ERR_NONE;
}

static void schedule_delivery(struct zookeeper_watch *w)
{
    if (w->delivery_posted || w->abandoned)
        return;
    w->delivery_posted = true;
    loop_post(w->options.loop, &w->delivery);
}

static void PRINTF_LIKE(3, 4)
    fail(struct zookeeper_watch *w, enum err_code code, const char *format, ...)
{
    if (!is_active(w))
        return;

    va_list args;
    va_start(args, format);
    err_vset(&w->failure, code, format, args);
    va_end(args);
    schedule_delivery(w);
    pthread_cond_signal(&w->changed);
}

static void emit(struct zookeeper_watch *w, struct str path, struct str data)
{
    if (!is_active(w))
        return;

    struct event *e = mem_alloc(sizeof *e + path.n + data.n);
    e->path_bytes = path.n;
    e->data_bytes = data.n;
    memcpy(e->text, path.p, path.n);
    memcpy(e->text + path.n, data.p, data.n);
    STAILQ_INSERT_TAIL(&w->events, e, link);
    w->undelivered_bytes += sizeof *e + path.n + data.n;
    schedule_delivery(w);
}

static void mark_outdated(struct zookeeper_watch *w, struct node *node, unsigned parts)
{
    if (!node->outdated)
        STAILQ_INSERT_TAIL(&w->queue, node, link);
    node->outdated |= parts;
}

static void account_node(struct zookeeper_watch *w, struct node *node, size_t data_bytes)
{
    w->tree_bytes -= node->bytes;
    node->bytes = NODE_OVERHEAD_BYTES + strlen(node->path) + data_bytes;
    w->tree_bytes += node->bytes;
    if (w->tree_bytes > ZOOKEEPER_TREE_BYTES_MAX)
        fail(w, ERR_LIMIT, "the nodes below the configured paths need more than %zu MiB",
             ZOOKEEPER_TREE_BYTES_MAX >> 20);
}

/* Returns the node with this path. A new node is queued for reading. */
static struct node *add_node(struct zookeeper_watch *w, struct str path)
{
    struct node *node = map_get(&w->nodes, path);
    if (node)
        return node;

    node = mem_alloc(sizeof *node + path.n + 1);
    memcpy(node->path, path.p, path.n);
    map_put(&w->nodes, str_of(node->path, path.n), node);
    account_node(w, node, 0);
    mark_outdated(w, node, OUTDATED_ALL);
    return node;
}

/* Reports that a node is gone, and frees it unless it is a root or has to be read again. */
static void remove_node(struct zookeeper_watch *w, struct node *node)
{
    emit(w, str_c(node->path), STR_EMPTY);
    if (node->is_root || node->outdated)
        return;
    map_remove(&w->nodes, str_c(node->path));
    w->tree_bytes -= node->bytes;
    mem_free(node);
}

/* ---- The library's threads ---- */

static void on_notification(zhandle_t *session, int type, int state, const char *path, void *arg)
{
    struct zookeeper_watch *w = arg;
    (void)session;

    mutex_lock(&w->lock);
    if (type != *lib.ZOO_SESSION_EVENT) {
        struct node *node = map_get(&w->nodes, str_c(path));
        if (node)
            mark_outdated(w, node,
                          type == *lib.ZOO_CHANGED_EVENT ? OUTDATED_DATA
                          : type == *lib.ZOO_CHILD_EVENT ? OUTDATED_CHILDREN
                                                         : OUTDATED_ALL);
    } else if (state == *lib.ZOO_CONNECTED_STATE) {
        w->connected = true;
    } else if (w->connected) {
        fail(w, ERR_UNAVAILABLE, "the connection was lost");
    }
    pthread_cond_signal(&w->changed);
    mutex_unlock(&w->lock);
}

/* ---- The reader ----
 *
 * These functions are called with the lock held, and release it during each library call. Those
 * that return int return a result code of the library. */

static int read_data(struct zookeeper_watch *w, zhandle_t *session, struct node *node, char *buffer)
{
    int length = DATA_BYTES_MAX;
    mutex_unlock(&w->lock);
    int result = lib.zoo_get(session, node->path, 1, buffer, &length, NULL);
    mutex_lock(&w->lock);
    if (result != ZOK)
        return result;

    const struct str data = str_of(buffer, length > 0 ? (size_t)length : 0);
    account_node(w, node, data.n);
    emit(w, str_c(node->path), data);
    return ZOK;
}

static int read_children(struct zookeeper_watch *w, zhandle_t *session, const struct node *node)
{
    struct String_vector names = { 0 };
    mutex_unlock(&w->lock);
    int result = lib.zoo_get_children(session, node->path, 1, &names);
    mutex_lock(&w->lock);
    if (result != ZOK)
        return result;

    struct buf path = { 0 };
    for (int32_t i = 0; i < names.count && is_active(w); i++) {
        buf_reset(&path);
        buf_printf(&path, "%s/", strcmp(node->path, "/") == 0 ? "" : node->path);
        buf_c(&path, names.data[i]);
        add_node(w, buf_view(&path));
    }
    buf_deinit(&path);
    lib.deallocate_String_vector(&names);
    return ZOK;
}

/* Sets a watch for the creation of a missing root, which has no watched parent to report it. */
static int await_creation(struct zookeeper_watch *w, zhandle_t *session, struct node *root)
{
    mutex_unlock(&w->lock);
    int result = lib.zoo_exists(session, root->path, 1, NULL);
    mutex_lock(&w->lock);

    if (result == ZOK)
        mark_outdated(w, root, OUTDATED_ALL);
    return result == ZOK ? ZNONODE : result;
}

static void read_next_node(struct zookeeper_watch *w, zhandle_t *session, char *buffer)
{
    struct node *node = STAILQ_FIRST(&w->queue);
    const unsigned parts = node->outdated;
    STAILQ_REMOVE_HEAD(&w->queue, link);
    node->outdated = 0;

    int result = parts & OUTDATED_DATA ? read_data(w, session, node, buffer) : ZOK;
    if (result == ZOK && (parts & OUTDATED_CHILDREN))
        result = read_children(w, session, node);
    if (result == ZNONODE && node->is_root)
        result = await_creation(w, session, node);

    if (result == ZNOAUTH)
        log_warn("Skipping a ZooKeeper node whose access control list forbids reading",
                 LOG_CSTR("path", node->path));
    if (result == ZNONODE || result == ZNOAUTH)
        remove_node(w, node);
    else if (result != ZOK)
        fail(w, ERR_UNAVAILABLE, "reading %s: %s", node->path, lib.zerror(result));
}

static void await_connection(struct zookeeper_watch *w)
{
    struct timespec deadline;
    clock_gettime(CLOCK_MONOTONIC, &deadline);
    deadline.tv_sec += (w->options.timeout_ms + 999) / 1000;

    while (is_active(w) && !w->connected)
        if (pthread_cond_timedwait(&w->changed, &w->lock.m, &deadline) == ETIMEDOUT)
            fail(w, ERR_TIMEOUT, "no server accepted a session in time (tried %s)", w->addresses.p);
}

static void read_until_inactive(struct zookeeper_watch *w, zhandle_t *session)
{
    char *buffer = mem_realloc(NULL, DATA_BYTES_MAX);
    bool synced = false;

    while (is_active(w)) {
        if (STAILQ_EMPTY(&w->queue) && !synced) {
            synced = true;
            emit(w, STR_EMPTY, STR_EMPTY);
        }
        if (STAILQ_EMPTY(&w->queue) || w->undelivered_bytes > UNDELIVERED_BYTES_MAX)
            pthread_cond_wait(&w->changed, &w->lock.m);
        else
            read_next_node(w, session, buffer);
    }
    mem_free(buffer);
}

/* The main function of the reader thread. */
static void run_session(void *arg)
{
    struct zookeeper_watch *w = arg;
    struct err err = { 0 };
    zhandle_t *session = NULL;

    if (load_library(&err)) {
        session = lib.zookeeper_init2(w->addresses.p, on_notification, (int)w->options.timeout_ms,
                                      NULL, w, ZOO_NO_LOG_CLIENTENV, log_library_message);
        if (!session)
            err_errno(&err, errno, "creating a session");
    }

    mutex_lock(&w->lock);
    if (session) {
        await_connection(w);
        read_until_inactive(w, session);

        /* No notification arrives after the session has been closed. */
        mutex_unlock(&w->lock);
        lib.zookeeper_close(session);
        mutex_lock(&w->lock);
    } else {
        fail(w, err.code, "%s", err.text);
    }
    unlock_and_release(w);
}

/* ---- The event loop ---- */

static void deliver_events(void *arg)
{
    struct zookeeper_watch *w = arg;
    struct event_list events = STAILQ_HEAD_INITIALIZER(events);

    mutex_lock(&w->lock);
    STAILQ_CONCAT(&events, &w->events);
    const struct err failure = w->failure;
    w->undelivered_bytes = 0;
    w->delivery_posted = false;
    pthread_cond_signal(&w->changed);
    mutex_unlock(&w->lock);

    const struct event *e;
    STAILQ_FOREACH(e, &events, link)
    {
        if (e->path_bytes == 0)
            w->options.synced(w->options.arg);
        else
            w->options.node_changed(w->options.arg, str_of(e->text, e->path_bytes),
                                    str_of(e->text + e->path_bytes, e->data_bytes));
    }
    free_events(&events);

    if (failure.code != ERR_NONE)
        w->options.failed(w->options.arg, &failure);
}

/* Starts the reader when the last lookup has ended. One usable server is enough. */
static void finish_lookup(struct zookeeper_watch *w)
{
    if (--w->lookups_pending > 0)
        return;

    struct thread reader;
    struct err err = w->lookup_error;
    mutex_lock(&w->lock);
    if (w->addresses.n > 0 && thread_start(&reader, "zookeeper", run_session, w, &err)) {
        w->references++;
        pthread_detach(reader.id);
    } else {
        fail(w, ERR_UNAVAILABLE, "%s", err.text);
    }
    mutex_unlock(&w->lock);
}

static void on_resolved(void *arg, const struct addr *addrs, size_t count, const struct err *err)
{
    struct server *server = arg;
    struct zookeeper_watch *w = server->watch;
    server->lookup = NULL;

    if (count == 0)
        w->lookup_error = *err;
    for (size_t i = 0; i < count; i++) {
        /* The library splits at the last colon, so an IPv6 address needs no brackets. */
        buf_c(&w->addresses, w->addresses.n ? "," : "");
        ip_write(&w->addresses, &addrs[i].ip);
        buf_printf(&w->addresses, ":%u", addrs[i].port);
    }
    finish_lookup(w);
}

static void resolve_server(struct zookeeper_watch *w, struct server *server, struct str name)
{
    struct str host, port_text;
    const char *ignored;
    uint64_t port = DEFAULT_PORT;

    if (!host_port_split(name, &host, &port_text, &ignored)) {
        host = str_trim_set(name, STR("[]"));
    } else if (!num_parse_u64(port_text, 10, &port) || port > UINT16_MAX) {
        err_set(&w->lookup_error, ERR_INVALID, "invalid port in \"%.*s\"", STR_ARG(name));
        return;
    }

    w->lookups_pending++;
    server->watch = w;
    server->lookup = dns_resolve(w->options.dns, host, (uint16_t)port,
                                 mono_add(loop_now(w->options.loop), w->options.timeout_ms),
                                 on_resolved, server);
}

struct zookeeper_watch *zookeeper_watch_new(const struct zookeeper_watch_options *options)
{
    struct zookeeper_watch *w = MEM_NEW(struct zookeeper_watch);
    w->options = *options;
    w->references = 1;
    w->delivery = (struct loop_call){ .run = deliver_events, .arg = w };
    STAILQ_INIT(&w->queue);
    STAILQ_INIT(&w->events);
    mutex_init(&w->lock);

    /* The server adjusts the timeout to its own range. These bounds suit the library's int. */
    const int64_t least_ms = 1000, most_ms = 3600 * 1000;
    w->options.timeout_ms = options->timeout_ms < least_ms  ? least_ms
                            : options->timeout_ms > most_ms ? most_ms
                                                            : options->timeout_ms;

    pthread_condattr_t monotonic;
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&w->changed, &monotonic);
    pthread_condattr_destroy(&monotonic);

    mutex_lock(&w->lock);
    for (size_t i = 0; i < options->paths.n; i++) {
        struct str path = options->paths.v[i];
        while (path.n > 1 && str_ends(path, STR("/")))
            path.n--;
        add_node(w, path)->is_root = true;
    }
    mutex_unlock(&w->lock);

    /* The loop below counts as a lookup, which covers the case that it starts none. */
    w->lookups_pending = 1;
    w->servers = mem_alloc_array(options->servers.n, sizeof *w->servers);
    for (size_t i = 0; i < options->servers.n; i++)
        resolve_server(w, &w->servers[i], options->servers.v[i]);
    finish_lookup(w);
    return w;
}

void zookeeper_watch_free(struct zookeeper_watch *w)
{
    if (!w)
        return;
    for (size_t i = 0; i < w->options.servers.n; i++)
        if (w->servers[i].lookup)
            dns_cancel(w->servers[i].lookup);

    mutex_lock(&w->lock);
    w->abandoned = true;
    if (w->delivery_posted)
        loop_post_cancel(w->options.loop, &w->delivery);
    pthread_cond_signal(&w->changed);
    unlock_and_release(w);
}
