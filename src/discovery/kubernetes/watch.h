/* One kind of object in one namespace, or in all, kept as the API server has it: listed in pages, then watched from the version
 * of the list on. A watch that ends is taken up again where it was; if the server has forgotten that version (410), or says
 * no, everything is listed again. What was known stays known meanwhile. A server that sends bookmarks does so every minute:
 * one that was silent for three is taken for gone, whatever its load balancer says.
 *
 * Bounds: K8S_OBJECTS_MAX objects, SPLIT_VALUE_BYTES_MAX each. Upstream: client-go's Reflector. */
#ifndef TOCSIN_DISCOVERY_KUBERNETES_WATCH_H
#define TOCSIN_DISCOVERY_KUBERNETES_WATCH_H

#include "discovery/json_split.h"
#include "discovery/kubernetes/client.h"
#include "discovery/kubernetes/object.h"
#include "discovery/mechanism.h"

#define K8S_OBJECTS_MAX 1000000u

enum k8s_stage { K8S_LIST, K8S_WATCH };

struct k8s_watch {
    struct mechanism *m;
    const struct k8s_client *client;
    enum k8s_resource resource;
    struct str namespace;                       /* empty: all */
    const struct kubernetes_selector *selector; /* NULL: all objects */
    /* Objects live until it returns; NULL is what is not there before or after. */
    void (*changed)(struct k8s_watch *w, const struct k8s_object *before,
                    const struct k8s_object *now);
    void *owner;

    struct map objects; /* key -> struct k8s_object */
    bool synced;        /* listed once */

    /* Its own. */
    enum k8s_stage stage;
    struct ask *ask;
    struct json_split split;
    struct buf version, next_page;
    uint64_t list;    /* number of the list that is under way or was last */
    bool list_is_new; /* the server is asked itself, not what it remembers */
    bool broken;      /* the watch brought an error, or what cannot be read */
    bool gone;        /* the watch was told that its version is too old */
    size_t events;    /* of this watch */
    mono_ms since;    /* when it was asked */
    mono_ms heard;    /* of it last */
    mono_ms
        silence;   /* when to see whether it is still there; MONO_NEVER: it has sent no bookmark */
    mono_ms retry; /* MONO_NEVER: something is under way */
    int64_t backoff_ms;
};
void k8s_watch_start(struct k8s_watch *w);         /* the fields above are set */
mono_ms k8s_watch_next(const struct k8s_watch *w); /* when it wants to be woken */
void k8s_watch_wake(struct k8s_watch *w);
MUST_CHECK bool k8s_watch_piece(struct k8s_watch *w, struct str bytes);
void k8s_watch_answer(struct k8s_watch *w);
void k8s_watch_stop(struct k8s_watch *w);

#endif
