/* The stack machine that runs compiled templates. program_int.h describes the instructions.
 *
 * The frames of all active templates lie one after another in one array of values. A template call
 * does not use the C stack, so the depth limit is the same on every thread and in every build. The
 * array starts inside struct machine, which is enough for ordinary templates, and moves to the
 * arena of the rendering if it has to grow.
 *
 * Every instruction counts as a step. The memory limit is checked after each call, and the output
 * limit after each write. The helpers report only the cause of an error; vm_run() adds the
 * position.
 *
 * The tests are tests/unit/model/template/exec.scn and, for the limits, set_test.c. */
#include "model/template/vm_int.h"

#include "base/utf8.h"
#include "model/template/html_int.h"

#define STEPS_PER_REPORT 256 /* The interval between calls of hooks->spend. */
#define SLOTS_PER_STEP   16  /* The cost of clearing a frame. */
#define QUOTED_RUNES_MAX 200 /* Of the source text in an error message. */

/* A template that waits for the one that it called. */
struct caller {
    const struct definition *definition;
    const struct instruction *call;
    size_t frame; /* The index of its first slot. */
};

struct machine {
    struct render_state *state;
    const struct linked_text *text;
    struct buf *out;
    struct err *err;
    struct html_writer *html; /* NULL if the output is plain text. */

    const struct definition *definition; /* The running template. */
    size_t frame;                        /* The index of its first slot in `values`. */
    const struct span *culprit;          /* The source text that caused the error. */

    struct tval *values;
    size_t values_capacity;
    struct caller *callers;
    size_t callers_count, callers_capacity;
    struct tval initial_values[64];
    struct caller initial_callers[8];
};

/* ---- Limits ---- */

bool vm_check_steps(struct render_state *s, struct err *err)
{
    if (s->steps > s->steps_max)
        return err_set(err, ERR_LIMIT, "the template takes too many steps");
    if (s->steps - s->steps_reported >= STEPS_PER_REPORT && !call_spend(&s->call, 0, err))
        return false;

    uint64_t report = s->steps_reported + STEPS_PER_REPORT;
    s->steps_next_check = report <= s->steps_max ? report : s->steps_max + 1;
    return true;
}

/* Fails unless the rendering is within its memory limit after allocating extra_bytes. */
static bool check_memory(const struct machine *m, size_t extra_bytes)
{
    const struct render_state *s = m->state;
    size_t used = s->call.arena->used_bytes - s->memory_bytes_start;
    return used + extra_bytes <= s->memory_bytes_max ||
           err_set(m->err, ERR_LIMIT, "the template takes too much memory");
}

static bool check_output(const struct machine *m)
{
    return !m->out->overflow || err_set(m->err, ERR_LIMIT, "the output is too large");
}

/* ---- Output ---- */

static bool write_text(struct machine *m, struct str text)
{
    if (m->html)
        return html_write_text(m->html, text, m->err) && check_output(m);
    buf_append(m->out, text.p, text.n);
    return check_output(m);
}

static bool write_html_value(struct machine *m, const struct tval *v, enum html_request request)
{
    return html_write_value(m->html, v, request, m->err) && check_output(m);
}

static bool write_value(struct machine *m, const struct tval *v)
{
    if (m->html)
        return write_html_value(m, v, HTML_REQUEST_NONE);

    if (v->kind == TVAL_STR && !v->class)
        buf_append(m->out, v->v.s.p, v->v.s.n);
    else if (tval_is_nil(v))
        buf_c(m->out, "<no value>");
    else
        tval_print_plain(v, m->out);
    return check_output(m);
}

/* ---- Fields and calls ---- */

/* Compares identifiers, which are never empty. Most pairs differ in length or first letter. */
static inline bool same_name(struct str a, struct str b)
{
    return a.n == b.n && a.p[0] == b.p[0] && memcmp(a.p, b.p, a.n) == 0;
}

static inline const struct tval_method *find_method(const struct tval_class *class, struct str name)
{
    for (size_t i = 0; i < class->methods_count; i++)
        if (same_name(class->methods[i].name, name))
            return &class->methods[i];
    return NULL;
}

static inline const struct tval_field *find_field(const struct tval_class *class, struct str name)
{
    for (size_t i = 0; i < class->fields_count; i++)
        if (same_name(class->fields[i].name, name))
            return &class->fields[i];
    return NULL;
}

static bool no_such_member(struct machine *m, const struct tval *v, struct str name)
{
    struct str type = tval_type_name(v);
    return call_fail(m->err, "can't evaluate field %.*s in type %.*s", STR_ARG(name),
                     STR_ARG(type));
}

static bool bind(struct machine *m, struct str name, const char *params,
                 const struct call_site *site, struct tval *args, size_t count)
{
    return arguments_bind(name, params, site, m->definition->program->text, args, count,
                          &m->culprit, m->err);
}

/* Calls a method. site is NULL if the method is used like a field. *out may be *receiver. */
static bool call_method(struct machine *m, const struct tval_method *method,
                        const struct tval *receiver, const struct call_site *site,
                        struct tval *args, size_t count, struct tval *out)
{
    if ((count > 0 || method->params[0]) &&
        !bind(m, method->name, method->params, site, args, count))
        return false;

    struct tval result = { 0 };
    if (!method->call(&m->state->call, receiver, args, count, &result, m->err))
        return err_wrap(m->err, "error calling %.*s", STR_ARG(method->name));
    *out = result;
    return check_memory(m, 0);
}

/* Sets *out to v.name. A method hides a map key of the same name. out may be v. */
static inline bool select_member(struct machine *m, const struct tval *v, struct str name,
                                 struct tval *out)
{
    const struct tval_class *class = v->class;
    if (!class) {
        if (!tval_is_nil(v))
            return no_such_member(m, v, name);
        *out = (struct tval){ .kind = TVAL_NONE };
        return true;
    }

    const struct tval_field *field = find_field(class, name);
    if (field && field->text) {
        struct str text;
        memcpy(&text, (const char *)v->v.ref.p + field->text - 1, sizeof text);
        *out = tval_str(text);
        return true;
    }
    if (field) {
        field->get(v->v.ref.p, out);
        return true;
    }

    const struct tval_method *method = find_method(class, name);
    if (method)
        return call_method(m, method, v, NULL, NULL, 0, out);
    if (v->kind != TVAL_MAP)
        return no_such_member(m, v, name);

    struct tval entry;
    if (!class->get(v, name, &entry))
        entry = class->nil_missing ? tval_nil() : tval_str(STR_EMPTY);
    *out = entry;
    return true;
}

/* Calls the method that site names. A nil receiver gives no value, as it does for a field. */
static bool call_member(struct machine *m, const struct call_site *site,
                        const struct tval *receiver, struct tval *args, size_t count,
                        struct tval *out)
{
    const struct tval_class *class = receiver->class;
    const struct tval_method *method = class ? find_method(class, site->name) : NULL;
    if (method)
        return call_method(m, method, receiver, site, args, count, out);

    if (receiver->kind == TVAL_MAP)
        return call_fail(m->err, "%.*s is not a method but has arguments", STR_ARG(site->name));
    if (class && find_field(class, site->name))
        return call_fail(m->err, "%.*s has arguments but cannot be invoked as function",
                         STR_ARG(site->name));
    return select_member(m, receiver, site->name, out);
}

/* The operands of a call, in the order in which the callee takes them. */
struct operands {
    struct tval *bottom; /* The lowest operand. The result replaces it. */
    struct tval *args;   /* The receiver of a method is args[-1]. */
    size_t count;
};

/* Locates the operands below `top`. A piped value was computed first but is the last argument, so
 * it is copied to the top of the stack. Every frame has one spare value for that. */
static inline struct operands arrange_operands(const struct call_site *site, struct tval *top)
{
    struct operands o = { .args = top - site->arguments_count, .count = site->arguments_count };
    o.bottom = o.args - !site->func - site->piped;
    if (site->piped)
        o.args[o.count++] = *o.bottom;
    return o;
}

static bool call(struct machine *m, const struct call_site *site, struct operands o)
{
    if (!site->func)
        return call_member(m, site, o.args - 1, o.args, o.count, o.bottom);
    if (!bind(m, site->name, site->func->params, site, o.args, o.count))
        return false;

    struct tval result = { 0 };
    if (!site->func->call(&m->state->call, o.args, o.count, &result, m->err))
        return err_wrap(m->err, "error calling %.*s", STR_ARG(site->name));
    *o.bottom = result;
    return check_memory(m, 0);
}

/* Writes the arguments of a final html or urlquery to HTML output. The writer receives them
 * unescaped, so that it can avoid escaping them twice. */
static bool write_with_escaper(struct machine *m, const struct call_site *site, struct operands o)
{
    enum html_request request =
        str_eq(site->name, STR("html")) ? HTML_REQUEST_HTML : HTML_REQUEST_URLQUERY;
    if (o.count == 1 && o.args[0].kind == TVAL_STR && !o.args[0].class)
        return write_html_value(m, o.args, request) && check_memory(m, 0);

    const struct tval missing = tval_str(STR("<no value>"));
    struct tval joined;
    struct buf b;
    call_buf(&m->state->call, &b);
    format_plain(&b, o.args, o.count, &missing);
    return call_result(&m->state->call, &b, &joined, m->err) &&
           write_html_value(m, &joined, request) && check_memory(m, 0);
}

/* ---- Loops ---- */

/* Returns the number of iterations over a value that loop_start() has accepted. */
static inline uint64_t loop_length(const struct tval *v)
{
    if (v->kind == TVAL_LIST || v->kind == TVAL_MAP)
        return v->v.ref.n;
    if (v->kind == TVAL_INT)
        return v->v.i > 0 ? (uint64_t)v->v.i : 0;
    return v->kind == TVAL_UINT ? v->v.u : 0;
}

/* Sets the dot and the variables of a loop to its next element. Returns false at the end. */
static inline bool loop_advance(const struct instruction *in, struct tval *slots)
{
    struct tval *loop = slots + in->slot, *element = &loop[LOOP_ELEMENT];
    const struct tval *collection = &loop[LOOP_COLLECTION];
    int64_t index = loop[LOOP_INDEX].v.i++;
    if ((uint64_t)index >= loop_length(collection))
        return false;

    struct str key = STR_EMPTY;
    if (collection->kind == TVAL_LIST || collection->kind == TVAL_MAP) {
        collection->class->at(collection, (size_t)index, &key, element);
    } else {
        *element = *collection; /* The counter has the type of the bound. */
        element->v.i = index;
    }

    if (in->loop.key_slot != SLOT_NONE)
        slots[in->loop.key_slot] = collection->kind == TVAL_MAP ? tval_str(key) : tval_int(index);
    if (in->loop.value_slot != SLOT_NONE)
        slots[in->loop.value_slot] = *element;
    return true;
}

static bool loop_start(struct machine *m, const struct instruction *in, struct tval *slots,
                       const struct tval *v)
{
    bool counts = v->kind == TVAL_INT || v->kind == TVAL_UINT;
    if (v->kind == TVAL_LIST || v->kind == TVAL_MAP || tval_is_nil(v) ||
        (counts && in->loop.key_slot == SLOT_NONE)) {
        slots[in->slot + LOOP_COLLECTION] = *v;
        slots[in->slot + LOOP_INDEX] = tval_int(0);
        return true;
    }

    struct buf shown;
    call_buf(&m->state->call, &shown);
    tval_print_plain(v, &shown);
    if (counts)
        call_fail(m->err, "can't use %.*s to iterate over more than one variable",
                  STR_ARG(buf_view(&shown)));
    else
        call_fail(m->err, "range can't iterate over %.*s", STR_ARG(buf_view(&shown)));
    call_buf_end(&m->state->call, &shown);
    return false;
}

/* ---- Template calls ---- */

/* Makes `definition` the running template, with a frame that starts at index `frame`. This can move
 * m->values, but the old array stays readable, so argument may point into it. */
static inline bool enter(struct machine *m, const struct definition *definition, size_t frame,
                         const struct tval *argument)
{
    size_t needed = frame + definition->slots_count + definition->operands_max + 1;
    if (UNLIKELY(needed > m->values_capacity)) {
        if (!check_memory(m, 2 * needed * sizeof *m->values))
            return false;
        ARENA_RESERVE(m->state->call.arena, m->values, m->values_capacity, needed);
    }

    struct tval *slots = m->values + frame;
    slots[SLOT_DOLLAR] = *argument;
    slots[SLOT_DOT] = slots[SLOT_DOLLAR];

    /* In {{ or 1 ($x := 2) }}{{ $x }}, a slot is read although its store was skipped. */
    for (size_t i = SLOTS_FIXED; i < definition->slots_count; i++) {
        slots[i].kind = TVAL_NONE;
        slots[i].class = NULL;
    }
    m->state->steps += definition->slots_count / SLOTS_PER_STEP;

    m->definition = definition;
    m->frame = frame;
    if (!m->html)
        return true;

    /* An error from here on belongs to the new template. */
    const struct span *culprit = &definition->program->code[definition->entry].span;
    if (html_writer_enter(m->html, definition, &culprit, m->err))
        return true;
    m->culprit = culprit;
    return false;
}

static const struct definition *find_template(const struct linked_text *text, struct str name)
{
    if (str_eq(name, text->main->name))
        return text->main;
    const struct definition *own = text->own.count ? map_get(&text->own, name) : NULL;
    return own ? own : map_get(text->shared, name);
}

/* Suspends the running template at `in` and enters the one that `in` names. The argument is the
 * only operand of the caller, so the new frame starts there. */
static bool call_template(struct machine *m, const struct instruction *in,
                          const struct tval *argument)
{
    struct arena *arena = m->state->call.arena;
    const struct definition *callee = find_template(m->text, in->text);
    if (!callee)
        return call_fail(m->err, "template %s not defined", go_quote_in(arena, in->text).p);
    if (m->callers_count == TEMPLATE_DEPTH_MAX)
        return err_set(m->err, ERR_LIMIT, "exceeded maximum template depth (%d)",
                       TEMPLATE_DEPTH_MAX);

    ARENA_RESERVE(arena, m->callers, m->callers_capacity, m->callers_count + 1);
    m->callers[m->callers_count++] = (struct caller){ m->definition, in, m->frame };
    return enter(m, callee, (size_t)(argument - m->values), argument);
}

/* ---- The instruction loop ---- */

static bool execute(struct machine *m)
{
    struct render_state *state = m->state;
    const struct instruction *next = m->definition->program->code + m->definition->entry, *in;
    struct tval *slots = m->values;
    struct tval *top = slots + m->definition->slots_count; /* The first free operand. */
    bool ok = true;

    do {
        in = next++;
        if (UNLIKELY(++state->steps >= state->steps_next_check) && !vm_check_steps(state, m->err))
            break;

        switch (in->op) {
        case OP_TEXT:
            ok = write_text(m, in->text);
            break;
        case OP_PRINT:
            ok = write_value(m, --top);
            break;
        case OP_CONSTANT:
            *top++ = *in->constant;
            break;
        case OP_LOAD:
            *top++ = slots[in->slot];
            break;
        case OP_STORE:
            slots[in->slot] = *--top;
            break;
        case OP_FIELD:
            ok = select_member(m, top - 1, in->text, top - 1);
            break;
        case OP_LOAD_FIELD:
            ok = select_member(m, &slots[in->slot], in->text, top++);
            break;

        case OP_CALL:
        case OP_ESCAPE: {
            struct operands operands = arrange_operands(in->call, top);
            top = operands.bottom;
            if (in->op == OP_ESCAPE && m->html) {
                ok = write_with_escaper(m, in->call, operands);
                next++; /* Skip OP_PRINT. */
            } else {
                ok = call(m, in->call, operands);
                top++;
            }
            break;
        }

        case OP_JUMP:
            next = in + in->jump;
            break;
        case OP_JUMP_UNLESS:
            if (!tval_truth(--top))
                next = in + in->jump;
            break;
        case OP_AND:
        case OP_OR:
            if (tval_truth(--top) == (in->op == OP_OR)) {
                const struct tval *result = top;
                top -= in->discard;
                *top++ = *result;
                next = in + in->jump;
            }
            break;

        case OP_LOOP_START:
            ok = loop_start(m, in, slots, --top);
            if (ok && !loop_advance(in, slots))
                next = in + in->jump;
            break;
        case OP_LOOP_NEXT:
            if (loop_advance(in, slots))
                next = in + in->jump;
            break;

        case OP_TEMPLATE:
            ok = call_template(m, in, top - 1);
            next = m->definition->program->code + m->definition->entry;
            slots = m->values + m->frame;
            top = slots + m->definition->slots_count;
            break;
        case OP_RETURN: {
            if (m->callers_count == 0)
                return true;
            const struct caller *caller = &m->callers[--m->callers_count];
            m->definition = caller->definition;
            m->frame = caller->frame;
            next = caller->call + 1;
            slots = m->values + m->frame;
            top = slots + m->definition->slots_count;
            break;
        }

        case OP_FAIL:
            ok = call_fail(m->err, "%.*s", STR_ARG(in->text));
            break;
        }
    } while (LIKELY(ok));

    if (!m->culprit)
        m->culprit = &in->span;
    return false;
}

/* Prefixes the error with the position and the source text of m->culprit. */
static void add_position(const struct machine *m)
{
    const struct program *program = m->definition->program;
    const struct span *span = m->culprit;
    size_t column;
    uint32_t line = program_locate(program, span->anchor, &column);
    struct str source =
        utf8_prefix(str_sub(program->text, span->start, span->end - span->start), QUOTED_RUNES_MAX);
    struct str name = go_quote_in(m->state->call.arena, m->definition->name);

    err_wrap(m->err, "template: %.*s:%u:%zu: executing %.*s at <%.*s>", STR_ARG(program->file),
             line, column, STR_ARG(name), STR_ARG(source));
}

bool vm_run(struct render_state *state, const struct linked_text *text, struct buf *out,
            struct err *err)
{
    /* The members are set one by one, because clearing the initial arrays would cost more than
     * running a short template. */
    struct machine m;
    m.state = state;
    m.text = text;
    m.out = out;
    m.err = err;
    m.html = NULL;
    m.culprit = NULL;
    m.values = m.initial_values;
    m.values_capacity = ARRAY_LEN(m.initial_values);
    m.callers = m.initial_callers;
    m.callers_count = 0;
    m.callers_capacity = ARRAY_LEN(m.initial_callers);

    struct html_writer html;
    if (state->html) {
        html_writer_init(&html, state->html, &state->call, out);
        m.html = &html;
    }

    if (!enter(&m, text->main, 0, &state->run->data) || !execute(&m)) {
        if (!m.culprit)
            return err_wrap(err, "template: %.*s", STR_ARG(text->main->name));
        add_position(&m);
        return false;
    }
    return !m.html || html_writer_finish(m.html, err) ||
           err_wrap(err, "template: %.*s", STR_ARG(text->main->name));
}
