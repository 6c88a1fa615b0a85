/* Keeps a local copy of one Kubernetes resource, in one namespace or in all, like client-go's
 * Reflector. The objects are listed in pages and then watched from the list's resource version.
 *
 * A watch that ends is resumed from the last version. If that version has expired (status 410) or
 * the server rejects the watch, the objects are listed again. Known objects are kept in the
 * meantime.
 *
 * A server that sends bookmarks does so every minute. If such a server sends nothing for three
 * minutes, the request is restarted, even if a load balancer keeps the connection open.
 *
 * Watches of different providers share one request and one copy of the objects if they have equal
 * clients, resources, namespaces and selectors. The first of them is the leader, which sends the
 * requests and stores the objects. The others are followers, which only receive its callbacks. When
 * a leader stops, a follower takes over the objects and resumes from the same resource version.
 *
 * A watch holds at most K8S_OBJECTS_MAX objects of up to SPLIT_VALUE_BYTES_MAX bytes each. All
 * functions run on the thread of the discovery loop. */
#ifndef TOCSIN_DISCOVERY_KUBERNETES_WATCH_H
#define TOCSIN_DISCOVERY_KUBERNETES_WATCH_H

#include "discovery/json_split.h"
#include "discovery/kubernetes/client.h"
#include "discovery/kubernetes/object.h"
#include "discovery/mechanism.h"

#define K8S_OBJECTS_MAX 1000000u

enum k8s_stage { K8S_LIST, K8S_WATCH };

/* The progress of the current request of a watch. */
struct k8s_stream {
    struct json_split split;
    uint64_t credentials; /* The generation of the plugin's credentials that the request has. */
    size_t events;        /* Number of events so far. */
    mono_ms started_at;
    mono_ms last_received;

    /* When to check for an idle connection. MONO_NEVER until a bookmark arrives. */
    mono_ms idle_check;
};

struct k8s_watch {
    struct mechanism *mechanism;
    const struct k8s_client *client;
    enum k8s_resource resource;
    struct str namespace;                       /* Empty for all namespaces. */
    const struct kubernetes_selector *selector; /* NULL for all objects. */

    /* Reports a change. `before` is NULL for an addition and `after` is NULL for a deletion. The
     * objects are valid during the call. */
    void (*changed)(struct k8s_watch *watch, const struct k8s_object *before,
                    const struct k8s_object *after);

    /* Reports that k8s_watch_is_synced() has become true. */
    void (*became_synced)(struct k8s_watch *watch);
    void *owner;

    /* The remaining fields are private. */
    struct k8s_watch *leader;        /* The watch itself if it is a leader. */
    struct k8s_watch *next_follower; /* Links a leader and its followers, starting at the leader. */
    struct k8s_watch *next_leader;   /* Link in mechanism_env.kubernetes_watches. */

    /* A follower does not use the following fields, and its deadlines are MONO_NEVER. */
    struct map objects; /* Maps each key to its struct k8s_object. */
    bool synced;        /* The first list is complete. */
    enum k8s_stage stage;
    struct sd_request *request;
    bool awaits_plugin; /* The next request is sent when the credential plugin has finished. */
    struct k8s_stream stream;
    struct buf version, next_page;
    uint64_t list;            /* Number of the current or most recent list. */
    uint64_t overflowed_list; /* The last list during or after which objects were dropped. */
    bool bypass_cache;        /* The next list must not be served from the API server's cache. */
    bool broken;              /* The watch delivered an error or unparsable data. */
    bool gone;                /* The server reported that the resource version has expired. */

    mono_ms retry;    /* When to retry. MONO_NEVER while a request is in flight. */
    unsigned retries; /* Number of retries since the last successful watch. */
};

/* Starts the first list, or follows an equal watch. In the latter case the watch may be synced at
 * once, without any callback. The caller sets the fields up to owner and zeroes the others. */
void k8s_watch_start(struct k8s_watch *watch);

/* Returns the map from each key to its struct k8s_object. It is valid during the current event. */
const struct map *k8s_watch_objects(const struct k8s_watch *watch);

/* Returns true if the first list is complete. */
bool k8s_watch_is_synced(const struct k8s_watch *watch);

/* Returns the time at which k8s_watch_wake() must be called. */
mono_ms k8s_watch_next(const struct k8s_watch *watch);

/* Sends a retry, or restarts the request if the connection has been idle for too long. */
void k8s_watch_wake(struct k8s_watch *watch);

/* Processes a chunk of the response body. Returns false if the request must end. */
MUST_CHECK bool k8s_watch_on_data(struct k8s_watch *watch, struct str bytes);

/* Handles the end of the current request, frees it, and sends or schedules the next one. */
void k8s_watch_on_response(struct k8s_watch *watch);

/* Continues after a run of the credential plugin, if the watch was waiting for it. If the run
 * failed, the watch retries with backoff. */
void k8s_watch_on_plugin_finished(struct k8s_watch *watch, bool succeeded);

/* Cancels the current request and frees all objects, unless another watch still uses them. */
void k8s_watch_stop(struct k8s_watch *watch);

#endif
