/* Mechanisms that look every so often: most of them. One look is a few rounds: the kind's step function is called, asks what
 * it needs to know, and is called again when all of that has been answered, until it is done. Then the targets it has put are
 * all there is; if it failed, what was known stays.
 *
 *     enum refresh_next step(struct refresh *r, struct err *err)
 *     {
 *         if (r->round == 0) {
 *             refresh_get(r, STR("https://api.x.com/v1/servers"));
 *             return REFRESH_ASK;
 *         }
 *         const json_t *servers = refresh_json(r, 0, err);
 *         if (!servers)
 *             return REFRESH_FAILED;
 *         label_put_address(refresh_target(r), ...);
 *         return REFRESH_DONE;
 *     }
 *
 * Bounds: REFRESH_ASKS_MAX requests in a look, REFRESH_BYTES_MAX of their answers. Upstream: discovery/refresh. */
#ifndef TOCSIN_DISCOVERY_REFRESH_H
#define TOCSIN_DISCOVERY_REFRESH_H

#include "discovery/group_builder.h"
#include "discovery/json.h"
#include "discovery/mechanism.h"

#define REFRESH_ASKS_MAX  20000
#define REFRESH_BYTES_MAX ((size_t)256 << 20)
#define REFRESH_KEPT_MAX  64

struct lists;
struct xml_node;
struct refresh {
    struct mechanism *m;
    const void *config;  /* the kind's own struct */
    struct arena *arena; /* of this look */
    unsigned round;      /* from 0; how often the step has been called in this look */
    int state;           /* the step's own, 0 at first */
    void *memory;        /* the step's own, NULL at first */
    struct lists *lists; /* pagination.h */
    struct group_draft
        targets; /* what it finds, where that is one group; the source is the kind's name at first */
    struct counter *failures; /* the kind's own count of looks that failed; may be NULL */
    struct err err;           /* what the step is given */
    struct ask **answers;     /* to the asks of the last round, in their order */
    size_t answers_count;
};

/* Texts for URLs, in the look's arena. */
const char *refresh_segment(struct refresh *r,
                            struct str text); /* escaped as one segment of a path */
/* The URL with one parameter more, unless its value is empty. */
struct str refresh_url_with(struct refresh *r, struct str url, const char *name, struct str value);
struct str refresh_commas(struct refresh *r, struct str_list texts); /* "a,b" */
/* GET with the configuration's http block and the refresh interval as timeout. The caller may change all of it. */
struct ask *refresh_get(struct refresh *r, struct str url);
struct ask *refresh_ask(struct refresh *r, enum ask_kind kind,
                        struct str url); /* of any kind, without timeout */
struct ask *refresh_getf(struct refresh *r, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Body of the i-th answer, whose status has to be 200. False with what is wrong. */
MUST_CHECK bool refresh_body(struct refresh *r, size_t i, struct str *body, struct err *err);
/* The same, read as JSON; borrowed until the look ends. */
const json_t *refresh_json(struct refresh *r, size_t i, struct err *err);
const json_t *refresh_array(struct refresh *r, size_t i,
                            struct err *err); /* JSON that has to be an array */
const struct xml_node *refresh_xml(struct refresh *r, size_t i, struct err *err);
json_t *refresh_own(struct refresh *r,
                    json_t *value); /* takes the reference: it lives until the look ends */
/* The objects of an array by the text at `key`, for js_get(); of equal ones the last. */
json_t *refresh_index(struct refresh *r, const json_t *array, const char *key);
struct label_draft *refresh_target(struct refresh *r); /* one more of r->targets */
/* For kinds that find several groups. */
MUST_CHECK bool refresh_put(struct refresh *r, struct group_draft *g, struct err *err);
void refresh_put_group(struct refresh *r, const struct target_group *g); /* takes the reference */
void refresh_put_same(struct refresh *r,
                      struct str source); /* as it was before this look, if it was there */
/* Texts for the looks to come, by name; at most REFRESH_KEPT_MAX. Valid until the next refresh_keep(). */
void refresh_keep(struct refresh *r, struct str name, struct str text);
struct str refresh_kept(const struct refresh *r, struct str name); /* empty if there is none */

extern const struct mechanism_type refresh_mechanism;

/* Every member of an object of texts, as label_put_key(). */
void label_put_object(struct label_draft *l, const char *prefix, const json_t *object);

/* Labels from members, whatever scalar they are: { "__meta_x_id", "id" }, { "__meta_x_image", "image.name" }. */
struct label_path {
    const char *label, *path;
};
void label_put_paths(struct label_draft *l, const struct label_path *paths, size_t n,
                     const json_t *object);

#endif
