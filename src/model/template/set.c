/* Template sets, and renderers with their caches.
 *
 * A set keeps its source texts and their compiled code in an arena, and is immutable once it is
 * shared. A renderer compiles each text that it is given once, and runs the same code for plain
 * text and for HTML.
 *
 * The texts of a configuration fit in the cache, but those read from key files change and would
 * accumulate. The cache is therefore emptied when it exceeds CACHE_TEXTS_MAX or CACHE_BYTES_MAX.
 * That happens only between renderings, because a route label is compiled while other code runs. */
#include "model/template/func_int.h"
#include "model/template/html_int.h"
#include "model/template/vm_int.h"

#include "base/mem.h"
#include "base/regex/effort.h"

#include <stdatomic.h>

#define SET_BYTES_MAX     (256u * 1024 * 1024)
#define CACHE_TEXTS_MAX   4096
#define CACHE_BYTES_MAX   (64u * 1024 * 1024)
#define CACHE_REGEXES_MAX 256
#define COMPILE_STEPS     4096 /* The base cost of compiling a regex, charged in advance. */
#define STEPS_PER_EFFORT  16

/* The limit for nested renderings. Each takes about 6 KiB of the C stack. */
#define NESTING_MAX 16

struct template_set {
    atomic_uint refs;
    unsigned flavours;
    struct arena arena;
    struct map definitions; /* struct definition by name */
};

struct compiled {
    struct arena arena;
    struct linked_text text;
};

struct template_renderer {
    struct template_set *set;
    struct map texts; /* struct compiled by cache_key() */
    size_t cached_bytes;
    struct html_cache *html; /* Created on first use. It points into the cached texts. */
    struct map regexes;
    struct arena scratch;
    struct buf spare[2];
    unsigned running; /* The number of nested calls of render_source(). */
};

/* ---- sets ---- */

struct template_set *template_set_new(enum template_flavour flavour)
{
    struct template_set *s = MEM_NEW(struct template_set);
    atomic_init(&s->refs, 1);
    s->flavours = FUNC_GO | (unsigned)flavour;
    arena_init(&s->arena, ARENA_NO_LIMIT);
    return s;
}

struct template_set *template_set_retain(struct template_set *set)
{
    atomic_fetch_add_explicit(&set->refs, 1, memory_order_relaxed);
    return set;
}

void template_set_release(struct template_set *set)
{
    if (!set || atomic_fetch_sub_explicit(&set->refs, 1, memory_order_acq_rel) != 1)
        return;
    map_deinit(&set->definitions);
    arena_deinit(&set->arena);
    mem_free(set);
}

static bool check_size(struct str text, struct err *err)
{
    return text.n <= TEMPLATE_TEXT_BYTES_MAX ||
           err_set(err, ERR_LIMIT, "template: the text is too long");
}

/* Returns false for a blank definition of a name that the set already has. */
static bool overrides(const struct definition *definition, const struct template_set *set)
{
    return !definition->blank || !map_get(&set->definitions, definition->name);
}

bool template_set_parse(struct template_set *set, struct str name, struct str text, struct err *err)
{
    if (!check_size(text, err))
        return false;
    if (set->arena.used_bytes > SET_BYTES_MAX)
        return err_set(err, ERR_LIMIT, "template: the templates are too large");

    struct map fresh = { 0 };
    bool ok = program_compile(&set->arena, set->flavours, arena_str(&set->arena, name),
                              arena_str(&set->arena, text), &fresh, err);

    struct definition *d;
    for (size_t i = 0; ok && (d = map_next(&fresh, &i)) != NULL;)
        if (overrides(d, set))
            map_put(&set->definitions, d->name, d);
    map_deinit(&fresh);
    return ok;
}

bool template_check(struct str text, struct err *err)
{
    if (!check_size(text, err))
        return false;
    struct arena a;
    struct map definitions = { 0 };
    arena_init(&a, ARENA_NO_LIMIT);

    bool ok = program_compile(&a, FUNC_GO, STR_EMPTY, text, &definitions, err);
    map_deinit(&definitions);
    arena_deinit(&a);
    return ok;
}

/* ---- compiled texts ---- */

static void compiled_free(struct compiled *c)
{
    map_deinit(&c->text.own);
    arena_deinit(&c->arena);
    mem_free(c);
}

static struct compiled *compile(struct template_set *set, struct str name, struct str text,
                                struct err *err)
{
    if (!check_size(text, err))
        return NULL;
    struct compiled *c = MEM_NEW(struct compiled);
    arena_init(&c->arena, ARENA_NO_LIMIT);
    text = arena_str(&c->arena, text);
    name = arena_str(&c->arena, name);

    struct map fresh = { 0 };
    bool ok = program_compile(&c->arena, set->flavours, name, text, &fresh, err);
    c->text = (struct linked_text){ .main = map_get(&fresh, name), .shared = &set->definitions };
    struct definition *d;
    for (size_t i = 0; ok && (d = map_next(&fresh, &i)) != NULL;)
        if (d != c->text.main && overrides(d, set))
            map_put(&c->text.own, d->name, d);
    map_deinit(&fresh);

    if (!ok) {
        compiled_free(c);
        return NULL;
    }
    return c;
}

static void drop_regexes(struct template_renderer *r)
{
    struct regex *re;
    for (size_t i = 0; (re = map_next(&r->regexes, &i)) != NULL;)
        regex_release(re);
    map_deinit(&r->regexes);
}

static void drop_cache(struct template_renderer *r)
{
    ASSERT(r->running == 0);
    html_cache_free(r->html);
    r->html = NULL;

    struct compiled *c;
    for (size_t i = 0; (c = map_next(&r->texts, &i)) != NULL;)
        compiled_free(c);
    map_deinit(&r->texts);
    r->cached_bytes = 0;
}

/* Returns the cache key of a text. It includes the name, because two rules can have the same text
 * and errors must name the right one. */
static struct str cache_key(struct str name, struct str text, struct buf *b)
{
    if (name.n == 0)
        return text;
    buf_str(b, name);
    buf_byte(b, '\0');
    buf_str(b, text);
    return buf_view(b);
}

static struct compiled *find_compiled(struct template_renderer *r, struct str name, struct str text,
                                      struct err *err)
{
    struct buf b = { 0 };
    struct str key = cache_key(name, text, &b);
    struct compiled *c = map_get(&r->texts, key);
    if (!c && (c = compile(r->set, name, text, err)) != NULL) {
        map_put(&r->texts, arena_str(&c->arena, key), c);
        r->cached_bytes += c->arena.used_bytes;
    }
    buf_deinit(&b);
    return c;
}

/* ---- renderers ---- */

struct template_renderer *template_renderer_new(struct template_set *set)
{
    struct template_renderer *r = MEM_NEW(struct template_renderer);
    r->set = template_set_retain(set);
    arena_init(&r->scratch, ARENA_NO_LIMIT);
    return r;
}

void template_renderer_free(struct template_renderer *r)
{
    if (!r)
        return;
    drop_cache(r);
    drop_regexes(r);
    arena_deinit(&r->scratch);
    buf_deinit(&r->spare[0]);
    buf_deinit(&r->spare[1]);
    template_set_release(r->set);
    mem_free(r);
}

bool render_source(struct render_state *state, struct str text, struct buf *out, struct err *err)
{
    struct template_renderer *r = state->renderer;
    if (text.n == 0)
        return true;
    if (r->running == NESTING_MAX)
        return err_set(err, ERR_LIMIT, "route labels are nested more than %d levels deep",
                       NESTING_MAX - 1);

    r->running++;
    struct compiled *c = find_compiled(r, state->run->name, text, err);
    bool ok = c && vm_run(state, &c->text, out, err);
    r->running--;
    return ok;
}

struct regex *call_regex(struct tval_call *c, struct str text, struct err *err)
{
    struct template_renderer *r = call_state(c)->renderer;
    struct regex *re = map_get(&r->regexes, text);
    if (re)
        return re;

    if (r->regexes.count >= CACHE_REGEXES_MAX)
        drop_regexes(r);
    if (!call_spend(c, COMPILE_STEPS, err))
        return NULL;

    re = regex_compile(text, 0, err);
    if (re)
        map_put(&r->regexes, regex_text(re), re);

    size_t effort = 0;
    return regex_spend_attempt(&effort, re, err) && call_spend(c, effort * STEPS_PER_EFFORT, err)
               ? re
               : NULL;
}

static bool render(struct template_renderer *r, const struct template_run *run, struct str text,
                   bool html, struct buf *out, struct err *err)
{
    static const struct template_hooks none = { 0 };
    if (text.n == 0)
        return true;
    if (r->running == 0 && (r->texts.count > CACHE_TEXTS_MAX || r->cached_bytes > CACHE_BYTES_MAX))
        drop_cache(r);
    if (html && !r->html)
        r->html = html_cache_new();

    struct arena *arena = run->arena ? run->arena : &r->scratch;
    struct render_state state = {
        .call = { .arena = arena, .exec = &state },
        .renderer = r,
        .run = run,
        .hooks = run->hooks ? run->hooks : &none,
        .html = html ? r->html : NULL,
        .steps_max = run->steps_max ? run->steps_max : TEMPLATE_STEPS_MAX,
        .memory_bytes_start = arena->used_bytes,
        .memory_bytes_max =
            run->memory_bytes_max ? run->memory_bytes_max : TEMPLATE_MEMORY_BYTES_MAX,
        .spare = r->spare,
    };

    /* The output limit applies only to the bytes that this rendering appends. The buffer enforces
     * it. */
    size_t limit = out->limit_bytes,
           max =
               (run->output_bytes_max ? run->output_bytes_max : TEMPLATE_OUTPUT_BYTES_MAX) + out->n;
    bool tighter = !out->overflow && (limit == 0 || limit > max);
    if (tighter)
        out->limit_bytes = max;

    bool ok = render_source(&state, text, out, err);
    if (tighter) {
        out->limit_bytes = limit;
        out->overflow = false;
    }

    if (!run->arena)
        arena_reset(&r->scratch);
    return ok;
}

bool template_render_text(struct template_renderer *r, const struct template_run *run,
                          struct str text, struct buf *out, struct err *err)
{
    return render(r, run, text, false, out, err);
}

bool template_render_html(struct template_renderer *r, const struct template_run *run,
                          struct str text, struct buf *out, struct err *err)
{
    return render(r, run, text, true, out, err);
}
