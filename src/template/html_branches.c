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
 * The tests are in tests/unit/template/html.scn and html_writer_test.c. */
#include "template/html_int.h"

#include "base/map.h"
#include "base/mem.h"
#include "template/vm_int.h"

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
static const char *describe_markup(const struct html_context *context)
{
    switch (context->markup) {
    case MARKUP_TEXT:
        return "text";
    case MARKUP_RCDATA:
        return "a title or textarea element";
    case MARKUP_EMBEDDED:
        /* follow_text() abandons a path at <script, so this cannot be a script. */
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
static void compare_paths(struct walk *walk, const struct path *other)
{
    const char *first = describe_markup(&other->context);
    const char *second = describe_markup(&walk->context);
    if (strcmp(first, second) != 0)
        *walk->conflict = (struct html_conflict){ &other->jump->span, first, second };
}

/* Lets the current path wait at the target of a jump. One path represents all that agree. */
static void follow_jump(struct walk *walk, const struct instruction *jump)
{
    uintptr_t target = (uintptr_t)(jump + jump->jump);
    struct path *path = map64_get(&walk->waiting, target);
    if (path) {
        compare_paths(walk, path);
        return;
    }

    path = MEM_NEW(struct path);
    *path = (struct path){ walk->context, jump };
    map64_put(&walk->waiting, target, path);
}

/* Merges the path that waits at an instruction, if there is one, into the current path. */
static void join_waiting_path(struct walk *walk, const struct instruction *instruction)
{
    struct path *path = map64_remove(&walk->waiting, (uintptr_t)instruction);
    if (!path)
        return;

    if (walk->following)
        compare_paths(walk, path);
    else
        walk->context = path->context;
    walk->following = true;
    mem_free(path);
}

/* Advances the context over literal text. Returns false if the result is unknown. */
static bool follow_text(struct walk *walk, struct str text)
{
    /* Where a script ends depends on its type and on its JavaScript tokens. Values affect both. */
    const struct str script = STR("<script");
    for (size_t i = 0; i < text.n; i++)
        if (text.p[i] == '<' && str_eq_nocase(str_sub(text, i, script.n), script))
            return false;

    /* Malformed text is reported by the writer if a rendering reaches it. */
    struct err ignored;
    buf_reset(&walk->ignored);
    if (!html_scan(&walk->context, text, &walk->ignored, &ignored))
        return false;

    /* For Go, an action ends a tag name. */
    return walk->context.markup != MARKUP_TAG_NAME ||
           html_scan(&walk->context, STR(" "), &walk->ignored, &ignored);
}

/* Applies an instruction to the current path. Returns true if the path continues after it. */
static bool follow_instruction(struct walk *walk, const struct instruction *instruction)
{
    switch (instruction->op) {
    case OP_TEXT:
        return follow_text(walk, instruction->text);
    case OP_PRINT:
        if (walk->context.markup == MARKUP_BEFORE_VALUE)
            walk->context.markup = MARKUP_UNQUOTED;
        return !html_in_name(&walk->context);
    case OP_JUMP:
    case OP_JUMP_UNLESS:
    case OP_LOOP_START:
        follow_jump(walk, instruction);
        return instruction->op != OP_JUMP;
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
    struct render_state *state = tval_call_state(call);
    struct walk walk = { .context = *start, .following = true, .conflict = conflict };
    *conflict = (struct html_conflict){ 0 };

    /* No jump leaves a definition, so the loop ends at its OP_RETURN at the latest. */
    const struct instruction *instruction = definition->program->code + definition->entry;
    bool ok = true;
    for (; ok && !conflict->span && (walk.following || walk.waiting.count > 0); instruction++) {
        join_waiting_path(&walk, instruction);
        state->steps++;
        if (walk.following && instruction->op == OP_TEXT)
            state->steps += instruction->text.n / HTML_BYTES_PER_STEP;
        ok = vm_check_steps(state, err);
        if (ok && walk.following && !conflict->span)
            walk.following = follow_instruction(&walk, instruction);
    }

    struct path *path;
    size_t cursor = 0;
    while ((path = map64_next(&walk.waiting, &cursor)) != NULL)
        mem_free(path);
    map64_deinit(&walk.waiting);
    buf_deinit(&walk.ignored);
    return ok;
}
