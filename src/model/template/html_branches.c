/* Checks that the branches of an HTML template end in the same part of the markup.
 *
 * The writer escapes correctly without this check. The check exists to report a mistake such as
 * {{ if .A }}<p>{{ else }}<a href="{{ end }} in the first rendering, as Alertmanager does, and not
 * only when an alert selects the faulty branch.
 *
 * The check reads the instructions once, in order, and tokenizes their literal text. A forward jump
 * leaves a copy of the context at its target, where the paths are compared. The jump that repeats a
 * loop is ignored, because Go allows the first iteration to start in another state than the others.
 *
 * The check must accept every template that Go accepts. It therefore compares only the coarse parts
 * that describe_markup() names, and it abandons a path at anything whose effect the literal text
 * does not determine. It resumes where another path joins.
 *
 * The tests are in tests/unit/model/template/html.scn and html_writer_test.c. */
#include "model/template/html_int.h"

#include "base/map.h"
#include "base/mem.h"
#include "model/template/vm_int.h"

/* A path that waits at the target of a jump. */
struct path {
    struct html_context context;
    const struct instruction *jump;
};

struct walk {
    struct html_context context;
    bool following;       /* A path with a known context reaches the current instruction. */
    struct map64 waiting; /* struct path by the address of the target. */
    struct buf ignored;   /* The output of the tokenizer. */
    struct html_conflict *conflict;
};

/* Names the part of the markup that a context is in. Paths agree if the names are equal. */
static const char *describe_markup(const struct html_context *c)
{
    switch (c->markup) {
    case MARKUP_TEXT:
        return "text";
    case MARKUP_RCDATA:
        return "a title or textarea element";
    case MARKUP_EMBEDDED:
        return "a style element";
    case MARKUP_COMMENT:
        return "a comment";
    case MARKUP_DOUBLE_QUOTED:
        return "a double-quoted attribute value";
    case MARKUP_SINGLE_QUOTED:
        return "a single-quoted attribute value";
    default:
        return "a tag";
    }
}

/* Records a conflict if the current path disagrees with a waiting one. */
static void compare(struct walk *w, const struct path *other)
{
    const char *first = describe_markup(&other->context), *second = describe_markup(&w->context);
    if (strcmp(first, second) != 0)
        *w->conflict = (struct html_conflict){ &other->jump->span, first, second };
}

/* Lets the current path wait at the target of a jump. One path represents all that agree. */
static void follow_jump(struct walk *w, const struct instruction *jump)
{
    uintptr_t target = (uintptr_t)(jump + jump->jump);
    struct path *path = map64_get(&w->waiting, target);
    if (path) {
        compare(w, path);
        return;
    }

    path = MEM_NEW(struct path);
    *path = (struct path){ w->context, jump };
    map64_put(&w->waiting, target, path);
}

/* Merges the path that waits at an instruction, if there is one, into the current path. */
static void join(struct walk *w, const struct instruction *in)
{
    struct path *path = map64_remove(&w->waiting, (uintptr_t)in);
    if (!path)
        return;

    if (w->following)
        compare(w, path);
    else
        w->context = path->context;
    w->following = true;
    mem_free(path);
}

/* Advances the context over literal text. Returns false if the result is unknown. */
static bool follow_text(struct walk *w, struct str text)
{
    /* Where a script ends depends on its type and on its JavaScript tokens. Values affect both. */
    const struct str script = STR("<script");
    for (size_t i = 0; i < text.n; i++)
        if (text.p[i] == '<' && str_eq_nocase(str_sub(text, i, script.n), script))
            return false;

    /* Malformed text is reported by the writer if a rendering reaches it. */
    struct err ignored;
    buf_reset(&w->ignored);
    if (!html_scan(&w->context, text, &w->ignored, &ignored))
        return false;

    /* For Go, an action ends a tag name. */
    return w->context.markup != MARKUP_TAG_NAME ||
           html_scan(&w->context, STR(" "), &w->ignored, &ignored);
}

/* Applies an instruction to the current path. Returns true if the path continues after it. */
static bool follow(struct walk *w, const struct instruction *in)
{
    switch (in->op) {
    case OP_TEXT:
        return follow_text(w, in->text);
    case OP_PRINT:
        if (w->context.markup == MARKUP_BEFORE_VALUE)
            w->context.markup = MARKUP_UNQUOTED;
        return !html_in_name(&w->context);
    case OP_JUMP:
    case OP_JUMP_UNLESS:
    case OP_LOOP_START:
        follow_jump(w, in);
        return in->op != OP_JUMP;
    case OP_TEMPLATE:
    case OP_RETURN:
        return false;
    case OP_AND: /* These two jump inside one pipeline, so they skip no output. */
    case OP_OR:
    case OP_LOOP_NEXT:
    case OP_CONSTANT:
    case OP_LOAD:
    case OP_STORE:
    case OP_FIELD:
    case OP_LOAD_FIELD:
    case OP_CALL:
    case OP_ESCAPE:
    case OP_FAIL:
        break;
    }
    return true;
}

bool html_check_branches(struct tval_call *call, const struct definition *definition,
                         const struct html_context *start, struct html_conflict *conflict,
                         struct err *err)
{
    struct render_state *state = call_state(call);
    struct walk w = { .context = *start, .following = true, .conflict = conflict };
    *conflict = (struct html_conflict){ 0 };

    /* No jump leaves a definition, so the loop ends at its OP_RETURN at the latest. */
    const struct instruction *in = definition->program->code + definition->entry;
    bool ok = true;
    for (; ok && !conflict->span && (w.following || w.waiting.count > 0); in++) {
        join(&w, in);
        state->steps +=
            1 + (w.following && in->op == OP_TEXT ? in->text.n / HTML_BYTES_PER_STEP : 0);
        ok = vm_check_steps(state, err);
        if (ok && w.following && !conflict->span)
            w.following = follow(&w, in);
    }

    struct path *path;
    for (size_t i = 0; (path = map64_next(&w.waiting, &i)) != NULL;)
        mem_free(path);
    map64_deinit(&w.waiting);
    buf_deinit(&w.ignored);
    return ok;
}
