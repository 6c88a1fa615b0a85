/* Running compiled templates: the state of one rendering, and the machine that executes it. */
#ifndef TOCSIN_TEMPLATE_VM_INT_H
#define TOCSIN_TEMPLATE_VM_INT_H

#include "template/program_int.h"
#include "template/references.h"

struct html_cache;
struct route_label_state;

/* A long function result in the arena, which later results may share. See func.c. */
struct recent_result {
    char *bytes;
    size_t length, capacity;
};
#define RECENT_RESULTS_MAX 8

/* The state of one call of template_render_text() or template_render_html(). The route labels
 * that it renders share this state, and therefore its limits. */
struct render_state {
    struct tval_call call; /* What functions receive. call.exec points to this struct. */
    struct template_renderer *renderer;
    const struct template_run *run;
    const struct template_hooks *hooks; /* Never NULL. */
    struct html_cache *html;            /* NULL if the output is plain text. */

    /* A step is one instruction. Work on long strings is added to `steps` in proportion. */
    uint64_t steps, steps_max;
    uint64_t steps_reported;   /* How many of them hooks->spend has received. */
    uint64_t steps_next_check; /* The machine checks the limit when `steps` reaches this. */
    size_t memory_bytes_start, memory_bytes_max; /* Of call.arena. */

    struct buf *spare; /* The renderer's two buffers that tval_call_buf() lends out. */
    struct recent_result recent[RECENT_RESULTS_MAX]; /* The most recently used one is first. */
    struct route_label_state *route_labels;
};

static inline struct render_state *tval_call_state(const struct tval_call *call)
{
    return call->exec;
}

/* The templates that a text can call. The maps hold struct definition. */
struct linked_text {
    const struct definition *main; /* The text itself. */
    struct map own;                /* Its other definitions. They hide those of the set. */
    const struct map *shared;      /* The definitions of the set. */
};

/* Returns the template that a call of `name` runs, or NULL if it is not defined. */
const struct definition *vm_find_template(const struct linked_text *text, struct str name);

/* Implements template_list_references() for a compiled text. `visit` may be NULL. Returns the
 * result of template_uses_file(). */
bool template_visit_references(const struct linked_text *text, template_reference_fn *visit,
                               void *arg);

/* Implements template_list_reads() for a compiled text. */
void template_visit_reads(const struct linked_text *text, template_read_fn *visit, void *arg);

/* Runs text->main with state->run->data as the dot and appends the output to out, whose limit
 * bounds the output. Errors and partial output are as for template_render_text(). */
MUST_CHECK bool vm_run(struct render_state *state, const struct linked_text *text, struct buf *out,
                       struct err *err);

/* Enforces the step limit, reports progress to hooks->spend and schedules the machine's next check.
 * Fails with ERR_LIMIT or with the error of the hook. */
MUST_CHECK bool vm_check_steps(struct render_state *state, struct err *err);

/* Compiles text, or finds it in the renderer's cache, and passes it to vm_run(). A template
 * function may call this while the machine is running. */
MUST_CHECK bool template_render_source(struct render_state *state, struct str text, struct buf *out,
                                       struct err *err);

/* Checks the arguments of a call against `params` (see struct tval_method) and converts literal
 * numbers and nil to the types of their parameters, in place.
 *
 * args has `count` values: the arguments of site, then the piped value if there is one. site is
 * NULL for a method that is used like a field. On failure, err is ERR_INVALID without a position,
 * and *culprit is the offending part of site, or unchanged without a site. */
MUST_CHECK bool arguments_bind(const struct tval_call *call, struct str name, const char *params,
                               const struct call_site *site, struct str source, struct tval *args,
                               size_t count, const struct span **culprit, struct err *err);

#endif
