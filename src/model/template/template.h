/* Go's template language, for plain text and for HTML, with the functions that Alertmanager and Prometheus add.
 *
 * Users write templates, so every rendering is bounded in output, steps, depth and memory, and its caller can cancel it.
 *
 * A set holds the templates that one configuration defines: the built-in ones, then those of its files. One thread fills
 * it. After that it is immutable, reference-counted and may be shared. A renderer belongs to one thread. It caches the
 * compiled form of the texts that it renders, so each text of a configuration is compiled once.
 *
 * Errors have Go's format: `template: :1:3: executing "" at <.X>: can't evaluate field X in type ...`.
 *
 * value.h describes the data of a template, program_int.h the compiled form, and html_int.h the escaping of HTML. */
#ifndef TOCSIN_MODEL_TEMPLATE_TEMPLATE_H
#define TOCSIN_MODEL_TEMPLATE_TEMPLATE_H

#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/str.h"
#include "model/template/value.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum template_flavour { TEMPLATE_ALERTMANAGER = 1, TEMPLATE_PROMETHEUS = 2 };

#define TEMPLATE_TEXT_BYTES_MAX   (4 * 1024 * 1024)  /* of one file or text */
#define TEMPLATE_OUTPUT_BYTES_MAX (16 * 1024 * 1024) /* defaults of struct template_run */
#define TEMPLATE_MEMORY_BYTES_MAX (64 * 1024 * 1024)
#define TEMPLATE_STEPS_MAX        (40 * 1000 * 1000)
#define TEMPLATE_DEPTH_MAX        1000 /* of template calls, and of nested actions */

/* The functions that a flavour adds to Go's own. */
void template_list_functions(enum template_flavour flavour,
                             void (*visit)(void *arg, struct str name), void *arg);

struct template_set;
struct template_set *template_set_new(enum template_flavour flavour); /* empty, one reference */
/* Adds the definitions of a text. name is what the text outside of definitions is called and what errors say: the base
 * name of a file, "" for built-in text. Later definitions replace earlier ones as Go does it. The text is copied.
 * Only before the set is shared. ERR_INVALID, ERR_LIMIT. */
MUST_CHECK bool template_set_parse(struct template_set *set, struct str name, struct str text,
                                   struct err *err);
struct template_set *template_set_retain(struct template_set *set);
void template_set_release(struct template_set *set);

/* Does the text parse, with Go's own functions only? What configuration checks of templated URLs ask. */
MUST_CHECK bool template_check(struct str text, struct err *err);

struct template_renderer;
struct template_renderer *template_renderer_new(struct template_set *set); /* retains the set */
void template_renderer_free(struct template_renderer *r);

/* What functions reach outside of the data. All may be zero. */
struct template_hooks {
    void *arg;
    /* Told every few hundred steps how many were taken, and what work on regular expressions is worth in steps. False and *err end
     * the rendering. */
    bool (*spend)(void *arg, uint64_t steps, struct err *err);
    /* tz and Time.In: NULL if there is no such zone. */
    struct zone *(*zone)(void *arg, struct str name);
    /* Prometheus: query; the result is a list of samples (template_sample). */
    bool (*query)(void *arg, struct tval_call *c, struct str expr, struct tval *out,
                  struct err *err);
    struct str external_url, path_prefix; /* Prometheus: externalURL, pathPrefix */
    /* Alertmanager: routeLabels. Raw ones are templates, rendered when first asked for. */
    struct labels route_labels;
    bool route_labels_rendered;
};

/* One rendering; zero members mean the defaults. */
struct template_run {
    struct tval data; /* the dot */
    struct wire_time now;
    struct str name;     /* of the anonymous text, in errors */
    struct arena *arena; /* for values that functions make; NULL: the renderer's own */
    const struct template_hooks *hooks;
    size_t output_bytes_max, memory_bytes_max;
    uint64_t steps_max;
};

/* Renders text, which may call the templates of the renderer's set, and appends the result to `out`. The HTML variant
 * escapes each value for its position in the document. The renderer copies the text.
 *
 * Fails with ERR_INVALID if the template or the data is wrong, with ERR_LIMIT, or with the error of a hook. A syntax error
 * or malformed HTML leaves `out` unchanged. After any other error, `out` keeps what was written before it. */
MUST_CHECK bool template_render_text(struct template_renderer *r, const struct template_run *run,
                                     struct str text, struct buf *out, struct err *err);
MUST_CHECK bool template_render_html(struct template_renderer *r, const struct template_run *run,
                                     struct str text, struct buf *out, struct err *err);

/* A sample of Prometheus's query function. */
struct template_sample {
    struct labels labels;
    struct tval value; /* a float, or a histogram */
};
extern const struct tval_class
    template_sample_class; /* *template.sample; ref.p is a struct template_sample */
extern const struct tval_class
    template_vector_class; /* template.queryResult; ref.p is a struct template_sample[] */

#endif
