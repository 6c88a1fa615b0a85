/* The template compiler. It reads the language that the documentation of Go's text/template
 * describes and emits the instructions of program_int.h.
 *
 * The compiler makes one pass over the characters and emits code as it reads. An action that needs
 * an {{end}} pushes a block on a stack, and {{else}}, {{end}}, {{break}} and {{continue}} work on
 * that stack. Only parentheses cause recursion.
 *
 * The target of a forward jump is unknown when the jump is emitted. Jumps to the same target form a
 * linked list through their jump fields until the target is reached. This is backpatching, as in
 * Aho, Lam, Sethi and Ullman, "Compilers", section 6.7.
 *
 * Some mistakes, such as {{ 1 2 }}, are visible here, but Alertmanager and Prometheus load them
 * and fail only if they are executed. They compile to OP_FAIL, so that the same files load.
 *
 * The tests are tests/unit/model/template/syntax.scn and exec.scn. */
#include "model/template/program_int.h"

#include "base/mem.h"
#include "base/utf8.h"

#include <unictype.h>

#define PARENTHESES_MAX 100  /* Bounds the recursion of the compiler. */
#define VARIABLES_MAX   1024 /* In scope at one time. Bounds the cost of a lookup. */

/* Jumps that wait for their target: 1 plus the index of the latest one, or 0 if there is none. */
typedef uint32_t jump_list;

struct variable {
    struct str name;
    uint32_t slot; /* SLOT_NONE if the name may be mentioned here but has no value. */
};

/* The state that a block restores when it ends. */
struct scope {
    struct definition *definition; /* The template that is being compiled. */
    size_t variables_start;        /* Variables before this one belong to an enclosing template. */
    size_t variables_end;
    uint32_t slots_count, dot_slot;
    size_t loop; /* 1 plus the index of the block that {{break}} leaves, or 0. */
};

enum block_kind { BLOCK_IF, BLOCK_WITH, BLOCK_RANGE, BLOCK_DEFINITION };

/* An action whose {{end}} has not been read yet. */
struct block {
    enum block_kind kind;
    struct scope outer;
    size_t branch_variables; /* The first variable that the current branch declared. */
    bool in_else;
    jump_list to_else, to_end, to_next_element;
    size_t loop_start; /* The index of OP_LOOP_START. */
};

struct compiler {
    struct arena *arena;
    unsigned flavours;
    struct program *program;
    struct map *definitions;
    struct err *err;

    struct str text;
    size_t at;           /* The offset of the next character. */
    size_t action_start; /* The offset of the {{ of the current action. */

    struct instruction *code;
    size_t code_count, code_capacity;
    struct block *blocks;
    size_t blocks_count, blocks_capacity;
    struct variable *variables;
    size_t variables_capacity;
    struct argument *arguments; /* Of all calls that are being read, innermost last. */
    size_t arguments_count, arguments_capacity;

    struct scope scope;
    uint32_t operands; /* The height of the operand stack after the code so far. */
    unsigned parentheses;
};

/* ---- Errors ---- */

uint32_t program_locate(const struct program *program, size_t offset, size_t *column)
{
    uint32_t line = 1;
    size_t line_start = 0;
    for (size_t i = 0; i < offset; i++) {
        if (program->text.p[i] == '\n') {
            line++;
            line_start = i + 1;
        }
    }
    *column = offset - line_start;
    return line;
}

/* Reports a syntax error. program_compile() adds the position, which is c->at. */
#define syntax_error(c, ...) (err_set((c)->err, ERR_INVALID, __VA_ARGS__), false)

/* Reports that the input at the current position is not what the grammar requires. */
static bool expected(struct compiler *c, const char *what)
{
    struct str rest = str_from(c->text, c->at);
    if (!str_contains(rest, STR("}}"))) {
        c->at = c->action_start;
        return syntax_error(c, "unclosed action");
    }

    size_t n = 1;
    while (n < rest.n && !ascii_is_space(rest.p[n]) && rest.p[n] != '}')
        n++;
    n += str_starts(rest, STR("}}"));
    struct str found = go_quote_in(c->arena, utf8_prefix(str_sub(rest, 0, n), 20));
    return syntax_error(c, "unexpected %.*s, expected %s", STR_ARG(found), what);
}

/* Reports a character that must be separated from what precedes it. */
static bool bad_character(struct compiler *c)
{
    size_t size;
    rune r = utf8_decode(str_from(c->text, c->at), &size);
    if (!rune_is_printable(r))
        return syntax_error(c, "bad character U+%04X", r);
    return syntax_error(c, "bad character U+%04X '%.*s'", r, (int)size, c->text.p + c->at);
}

/* ---- Reading characters ---- */

static bool is_blank(char ch)
{
    return ch == ' ' || ch == '\t' || ch == '\r' || ch == '\n';
}

/* Returns the character `ahead` bytes after the current position, or NUL past the end. */
static char peek(const struct compiler *c, size_t ahead)
{
    return c->at + ahead < c->text.n ? c->text.p[c->at + ahead] : '\0';
}

static bool looking_at(const struct compiler *c, struct str s)
{
    return str_starts(str_from(c->text, c->at), s);
}

static bool consume(struct compiler *c, struct str s)
{
    bool found = looking_at(c, s);
    c->at += found ? s.n : 0;
    return found;
}

static void skip_blanks(struct compiler *c)
{
    while (is_blank(peek(c, 0)))
        c->at++;
}

static bool at_action_end(const struct compiler *c)
{
    return looking_at(c, STR("}}")) ||
           (looking_at(c, STR("-}}")) && is_blank(c->text.p[c->at - 1]));
}

/* Reads the closing delimiter, and the white space after it if it has a trim marker. */
static bool read_action_end(struct compiler *c)
{
    skip_blanks(c);
    if (!at_action_end(c))
        return expected(c, "}}");
    if (consume(c, STR("-}}")))
        skip_blanks(c);
    else
        c->at += 2;
    return true;
}

/* Reads letters, digits and underscores. The result may be empty. */
static struct str read_word(struct compiler *c)
{
    size_t start = c->at;
    while (c->at < c->text.n) {
        size_t size;
        rune r = utf8_decode(str_from(c->text, c->at), &size);
        if (r != '_' &&
            !uc_is_general_category_withtable(r, UC_CATEGORY_MASK_L | UC_CATEGORY_MASK_Nd))
            break;
        c->at += size;
    }
    return str_sub(c->text, start, c->at - start);
}

/* Reads a variable name, including its $. */
static struct str read_variable(struct compiler *c)
{
    size_t start = c->at++;
    return str_sub(c->text, start, 1 + read_word(c).n);
}

static struct span span_from(const struct compiler *c, size_t start)
{
    return (struct span){ (uint32_t)start, (uint32_t)c->at, (uint32_t)start };
}

/* ---- Emitting code ---- */

/* Appends an instruction that changes the height of the operand stack by `effect`. The result is
 * valid until the next instruction is appended. */
static struct instruction *emit(struct compiler *c, enum opcode op, int effect, struct span span)
{
    struct definition *definition = c->scope.definition;
    c->operands += (uint32_t)effect;
    if (c->operands > definition->operands_max)
        definition->operands_max = c->operands;

    MEM_RESERVE(c->code, c->code_capacity, c->code_count + 1);
    c->code[c->code_count] = (struct instruction){ .op = op, .span = span };
    return &c->code[c->code_count++];
}

/* Appends a forward jump and adds it to a list. */
static struct instruction *emit_jump(struct compiler *c, enum opcode op, struct span span,
                                     jump_list *list)
{
    struct instruction *jump = emit(c, op, op == OP_JUMP ? 0 : -1, span);
    jump->jump = (int32_t)*list;
    *list = (jump_list)c->code_count;
    return jump;
}

/* Points all jumps of a list at the next instruction and empties the list. */
static void resolve_jumps(struct compiler *c, jump_list *list)
{
    while (*list) {
        size_t index = *list - 1;
        *list = (jump_list)c->code[index].jump;
        c->code[index].jump = (int32_t)(c->code_count - index);
    }
}

static void emit_constant(struct compiler *c, struct tval value, struct span span)
{
    struct tval *copy = ARENA_NEW(c->arena, struct tval);
    *copy = value;
    emit(c, OP_CONSTANT, 1, span)->constant = copy;
}

/* ---- Variables ---- */

static uint32_t allocate_slots(struct compiler *c, uint32_t count)
{
    uint32_t first = c->scope.slots_count;
    c->scope.slots_count += count;
    if (c->scope.slots_count > c->scope.definition->slots_count)
        c->scope.definition->slots_count = c->scope.slots_count;
    return first;
}

/* Finds the slot of the innermost variable of that name that has a value, or else SLOT_NONE.
 * Returns false if the name is not in scope at all. */
static bool find_variable(const struct compiler *c, struct str name, uint32_t *slot)
{
    bool known = false;
    for (size_t i = c->scope.variables_end; i-- > c->scope.variables_start;) {
        if (!str_eq(c->variables[i].name, name))
            continue;
        known = true;
        *slot = c->variables[i].slot;
        if (*slot != SLOT_NONE)
            return true;
    }
    *slot = name.n == 1 ? SLOT_DOLLAR : SLOT_NONE;
    return known || name.n == 1;
}

static bool add_variable(struct compiler *c, struct str name)
{
    if (c->scope.variables_end == VARIABLES_MAX)
        return err_set(c->err, ERR_LIMIT, "more than %d variables are in scope", VARIABLES_MAX);
    MEM_RESERVE(c->variables, c->variables_capacity, c->scope.variables_end + 1);
    c->variables[c->scope.variables_end++] = (struct variable){ name, SLOT_NONE };
    return true;
}

/* Emits OP_LOAD or OP_STORE for a variable, or a failure if the variable has no value. */
static void emit_access(struct compiler *c, enum opcode op, struct str name, uint32_t slot,
                        struct span span)
{
    int effect = op == OP_LOAD ? 1 : -1;
    if (slot == SLOT_NONE)
        emit(c, OP_FAIL, effect, span)->text =
            arena_printf(c->arena, "undefined variable: %.*s", STR_ARG(name));
    else
        emit(c, op, effect, span)->slot = slot;
}

/* ---- Expressions ---- */

/* What a pipeline is used for, and what the compiler found in it. */
struct pipeline {
    const char *purpose;  /* For error messages. */
    size_t variables_max; /* How many variables it may set. */
    bool is_statement;    /* If it sets a variable, it leaves no value on the stack. */

    struct span span;
    size_t variables_count;
    struct str names[2];
    uint32_t slots[2];
    const struct func *last_function; /* Of the last stage, if that is a function call. */
};

enum term_kind {
    TERM_LITERAL,
    TERM_DOT,
    TERM_VALUE,    /* A variable or a pipeline in parentheses. */
    TERM_FIELD,    /* The last instruction is OP_FIELD or OP_LOAD_FIELD. */
    TERM_FUNCTION, /* No code has been emitted yet, because arguments may follow. */
};

/* One of the items, separated by white space, that make up a pipeline stage. */
struct term {
    enum term_kind kind;
    struct span span;
    const struct func *func;
};

static bool compile_pipeline(struct compiler *c, struct pipeline *p);

/* Emits a call whose arguments are c->arguments from index `first` on, and removes those. */
static void emit_call(struct compiler *c, const struct call_site *head, size_t first,
                      struct span span)
{
    size_t count = c->arguments_count - first;
    struct call_site *site = arena_alloc(c->arena, sizeof *site + count * sizeof *site->arguments);
    *site = *head;
    site->arguments_count = (uint32_t)count;
    for (size_t i = 0; i < count; i++)
        site->arguments[i] = c->arguments[first + i];
    c->arguments_count = first;

    emit(c, OP_CALL, 1 - (int)count - site->piped - !site->func, span)->call = site;
}

/* Emits the call of a function that is used as a value, such as `now` in `now.Unix`. */
static void call_without_arguments(struct compiler *c, const struct term *term)
{
    const struct call_site head = { .func = term->func,
                                    .name = term->func->name,
                                    .name_span = term->span };
    emit_call(c, &head, c->arguments_count, term->span);
}

static bool at_field(struct compiler *c)
{
    if (peek(c, 0) != '.' || ascii_is_digit(peek(c, 1)))
        return false;
    size_t start = c->at++;
    bool named = read_word(c).n > 0;
    c->at = start;
    return named;
}

static bool compile_parentheses(struct compiler *c)
{
    if (++c->parentheses > PARENTHESES_MAX)
        return err_set(c->err, ERR_LIMIT, "max expression depth exceeded");
    struct pipeline inner = { .purpose = "parenthesized pipeline", .variables_max = 1 };
    if (!compile_pipeline(c, &inner))
        return false;
    c->parentheses--;
    return consume(c, STR(")")) || syntax_error(c, "unclosed left paren");
}

/* Compiles a term that is a word: a named constant or a function. */
static bool compile_word(struct compiler *c, struct term *term)
{
    size_t start = c->at;
    struct str word = read_word(c);
    if (word.n == 0)
        return expected(c, "a value");

    bool is_true = str_eq(word, STR("true"));
    if (is_true || str_eq(word, STR("false")) || str_eq(word, STR("nil"))) {
        term->kind = TERM_LITERAL;
        emit_constant(c, word.p[0] == 'n' ? tval_nil() : tval_bool(is_true), span_from(c, start));
        return true;
    }

    term->kind = TERM_FUNCTION;
    term->func = func_find(c->flavours, word);
    return term->func || syntax_error(c, "function \"%.*s\" not defined", STR_ARG(word));
}

/* Compiles a term up to its first field name. */
static bool compile_term_base(struct compiler *c, struct term *term)
{
    size_t start = c->at;
    char first = peek(c, 0);
    term->kind = TERM_VALUE;

    if (consume(c, STR("(")))
        return compile_parentheses(c);

    if (first == '$') {
        struct str name = read_variable(c);
        uint32_t slot;
        if (!find_variable(c, name, &slot))
            return syntax_error(c, "undefined variable \"%.*s\"", STR_ARG(name));
        emit_access(c, OP_LOAD, name, slot, span_from(c, start));
        return true;
    }

    if (first == '.' && !ascii_is_digit(peek(c, 1))) {
        if (!at_field(c)) {
            term->kind = TERM_DOT;
            c->at++;
        }
        emit(c, OP_LOAD, 1, span_from(c, start))->slot = c->scope.dot_slot;
        return true;
    }

    if (first == '\0' || !strchr("\"`'+-.0123456789", first))
        return compile_word(c, term);

    struct tval value;
    size_t length;
    if (!literal_read(c->arena, str_from(c->text, c->at), &length, &value, c->err))
        return false;
    c->at += length;
    term->kind = TERM_LITERAL;
    emit_constant(c, value, span_from(c, start));
    return true;
}

/* Compiles the field names after the base of a term, as in $x.Labels.job. */
static void compile_fields(struct compiler *c, struct term *term)
{
    if (term->kind == TERM_FUNCTION)
        call_without_arguments(c, term);
    term->kind = TERM_FIELD;

    /* After a closing parenthesis, the last instruction may be skipped by a jump of `and`. */
    bool merge = c->code[c->code_count - 1].op == OP_LOAD && c->text.p[term->span.start] != '(';
    size_t first = c->code_count - merge;
    while (at_field(c)) {
        /* Upstream reports the column of the second element of a chain. */
        if (term->span.anchor == term->span.start)
            term->span.anchor = (uint32_t)c->at;
        c->at++;
        if (merge)
            c->code[first].op = OP_LOAD_FIELD;
        else
            emit(c, OP_FIELD, 0, term->span);
        c->code[c->code_count - 1].text = read_word(c);
        merge = false;
    }

    term->span.end = (uint32_t)c->at;
    for (size_t i = first; i < c->code_count; i++)
        c->code[i].span = term->span;
}

static bool at_stage_end(const struct compiler *c)
{
    return peek(c, 0) == '|' || peek(c, 0) == ')' || at_action_end(c);
}

/* Compiles a term and skips the white space after it. */
static bool compile_term(struct compiler *c, struct term *term)
{
    size_t start = c->at;
    if (!compile_term_base(c, term))
        return false;
    term->span = span_from(c, start);
    if (term->kind != TERM_LITERAL && term->kind != TERM_DOT && at_field(c))
        compile_fields(c, term);

    if (c->at < c->text.n && !is_blank(peek(c, 0)) && !at_stage_end(c))
        return bad_character(c);
    skip_blanks(c);
    return true;
}

/* Compiles one argument, appends it to c->arguments and extends *stage over it. */
static bool compile_argument(struct compiler *c, struct span *stage)
{
    struct term term;
    if (!compile_term(c, &term))
        return false;
    if (term.kind == TERM_FUNCTION)
        call_without_arguments(c, &term);

    MEM_RESERVE(c->arguments, c->arguments_capacity, c->arguments_count + 1);
    c->arguments[c->arguments_count++] = (struct argument){ term.span, term.kind == TERM_LITERAL };
    stage->end = term.span.end;
    return true;
}

/* Compiles the arguments of `and` or `or` as conditional jumps. A piped value is the last
 * argument. It is already on the stack, so it is the result if no jump is taken. */
static bool compile_short_circuit(struct compiler *c, const struct term *head, bool piped)
{
    enum opcode op = head->func->special == FUNC_AND ? OP_AND : OP_OR;
    struct span span = head->span;
    jump_list decided = 0;
    while (!at_stage_end(c)) {
        if (!compile_argument(c, &span))
            return false;
        c->arguments_count--;
        if (piped || !at_stage_end(c))
            emit_jump(c, op, span, &decided)->discard = piped;
    }
    resolve_jumps(c, &decided);
    return true;
}

/* Compiles stage `number` of a pipeline, counted from 1. The code replaces the value of the
 * previous stage, if there is one, with the value of this stage. */
static bool compile_stage(struct compiler *c, struct pipeline *p, size_t number)
{
    struct term head;
    if (!compile_term(c, &head))
        return false;
    struct str head_text = str_sub(c->text, head.span.start, head.span.end - head.span.start);
    struct call_site site = { .name_span = head.span, .piped = number > 1 };
    bool has_arguments = site.piped || !at_stage_end(c);
    if (site.piped && (head.kind == TERM_LITERAL || head.kind == TERM_DOT))
        return syntax_error(c, "non executable command in pipeline stage %zu", number);

    p->last_function = NULL;
    if (head.kind == TERM_FUNCTION) {
        if (head.func->special != FUNC_PLAIN && has_arguments)
            return compile_short_circuit(c, &head, site.piped);
        p->last_function = site.func = head.func;
        site.name = head.func->name;
    } else if (!has_arguments) {
        if (str_eq(head_text, STR("nil")))
            emit(c, OP_FAIL, 0, head.span)->text = STR("nil is not a command");
        return true;
    } else if (head.kind == TERM_FIELD) {
        /* The last name is a method. Take its lookup back, which leaves the receiver. */
        struct instruction *lookup = &c->code[c->code_count - 1];
        site.name = lookup->text;
        if (lookup->op == OP_LOAD_FIELD)
            lookup->op = OP_LOAD;
        else
            c->code_count--;
    } else {
        /* The call below is never reached. It is compiled to check the arguments. */
        emit(c, OP_FAIL, 0, head.span)->text =
            arena_printf(c->arena, "can't give argument to non-function %.*s",
                         STR_ARG(utf8_prefix(head_text, 100)));
    }

    size_t first = c->arguments_count;
    struct span whole = head.span;
    while (!at_stage_end(c))
        if (!compile_argument(c, &whole))
            return false;
    emit_call(c, &site, first, site.func ? whole : head.span);
    return true;
}

/* Reads "$x :=", "$x =" or the same with several variables, if the pipeline starts that way. The
 * names enter the scope without a value. Sets *declares if the operator is :=. */
static bool read_targets(struct compiler *c, struct pipeline *p, bool *declares)
{
    size_t start = c->at;
    while (peek(c, 0) == '$') {
        struct str name = read_variable(c);
        skip_blanks(c);
        *declares = consume(c, STR(":="));
        bool last = *declares || (is_blank(c->text.p[c->at - 1]) && consume(c, STR("=")));
        if (!last && !consume(c, STR(",")))
            break;

        if (p->variables_count + !last >= p->variables_max)
            return syntax_error(c, "too many declarations in %s", p->purpose);
        p->names[p->variables_count++] = name;
        if (!add_variable(c, name))
            return false;
        skip_blanks(c);
        if (last)
            return true;
    }

    if (p->variables_count > 0)
        return expected(c, "a variable and := or =");
    c->at = start;
    return true;
}

/* Compiles a pipeline up to the closing delimiter or parenthesis, which it does not read. */
static bool compile_pipeline(struct compiler *c, struct pipeline *p)
{
    size_t first_variable = c->scope.variables_end;
    bool declares = false;
    skip_blanks(c);
    if (!read_targets(c, p, &declares))
        return false;

    size_t start = c->at, stages = 0;
    do {
        skip_blanks(c);
        if (peek(c, 0) == ')' || at_action_end(c))
            break;
        if (!compile_stage(c, p, ++stages))
            return false;
    } while (consume(c, STR("|")));
    if (stages == 0)
        return syntax_error(c, "missing value for %s", p->purpose);
    p->span = span_from(c, start);
    while (is_blank(c->text.p[p->span.end - 1]))
        p->span.end--;

    for (size_t i = 0; i < p->variables_count; i++) {
        if (declares)
            p->slots[i] = c->variables[first_variable + i].slot = allocate_slots(c, 1);
        else
            (void)find_variable(c, p->names[i], &p->slots[i]);
        emit_access(c, OP_STORE, p->names[i], p->slots[i], p->span);
        if (!p->is_statement)
            emit_access(c, OP_LOAD, p->names[i], p->slots[i], p->span);
    }

    /* An assignment to a variable that exists needs no entry of its own. */
    if (!declares && p->variables_count == 1 && p->slots[0] != SLOT_NONE &&
        c->scope.variables_end == first_variable + 1)
        c->scope.variables_end--;
    return true;
}

/* ---- Blocks ---- */

static struct block *top_block(struct compiler *c)
{
    return c->blocks_count ? &c->blocks[c->blocks_count - 1] : NULL;
}

static struct block *push_block(struct compiler *c, enum block_kind kind)
{
    if (c->blocks_count == TEMPLATE_DEPTH_MAX) {
        err_set(c->err, ERR_LIMIT, "max expression depth exceeded");
        return NULL;
    }
    MEM_RESERVE(c->blocks, c->blocks_capacity, c->blocks_count + 1);
    c->blocks[c->blocks_count++] = (struct block){ .kind = kind, .outer = c->scope };
    return top_block(c);
}

/* Compiles the pipeline of if, with or range, and the test that skips the branch after it. */
static bool open_branch(struct compiler *c, struct block *block)
{
    static const char *const keywords[] = {
        [BLOCK_IF] = "if", [BLOCK_WITH] = "with", [BLOCK_RANGE] = "range"
    };
    struct pipeline p = { .purpose = keywords[block->kind],
                          .variables_max = block->kind == BLOCK_RANGE ? 2 : 1 };
    if (!compile_pipeline(c, &p))
        return false;
    block->branch_variables = c->scope.variables_end;

    if (block->kind == BLOCK_RANGE) {
        block->loop_start = c->code_count;
        struct instruction *start = emit_jump(c, OP_LOOP_START, p.span, &block->to_else);
        start->slot = allocate_slots(c, LOOP_SLOTS);
        start->loop.key_slot = p.variables_count == 2 ? p.slots[0] : SLOT_NONE;
        start->loop.value_slot = p.variables_count ? p.slots[p.variables_count - 1] : SLOT_NONE;
        c->scope.dot_slot = start->slot + LOOP_ELEMENT;
        c->scope.loop = c->blocks_count;
        return true;
    }

    if (block->kind == BLOCK_WITH) {
        c->scope.dot_slot = allocate_slots(c, 1);
        emit(c, OP_STORE, -1, p.span)->slot = c->scope.dot_slot;
        emit(c, OP_LOAD, 1, p.span)->slot = c->scope.dot_slot;
    }
    emit_jump(c, OP_JUMP_UNLESS, p.span, &block->to_else);
    return true;
}

/* Ends the code of a branch. For the body of a range, that is the step to the next element. */
static void close_branch(struct compiler *c, struct block *block)
{
    if (block->kind != BLOCK_RANGE || block->in_else)
        return;
    resolve_jumps(c, &block->to_next_element);

    struct instruction next = c->code[block->loop_start];
    next.op = OP_LOOP_NEXT;
    next.jump = (int32_t)block->loop_start + 1 - (int32_t)c->code_count;
    *emit(c, next.op, 0, next.span) = next;
}

/* Makes the code that follows the body of a new template. */
static void begin_definition(struct compiler *c, struct str name)
{
    struct definition *definition = ARENA_NEW(c->arena, struct definition);
    *definition = (struct definition){
        .name = name,
        .program = c->program,
        .entry = (uint32_t)c->code_count,
        .slots_count = SLOTS_FIXED,
        .blank = true,
    };
    c->scope = (struct scope){
        .definition = definition,
        .variables_start = c->scope.variables_end,
        .variables_end = c->scope.variables_end,
        .slots_count = SLOTS_FIXED,
        .dot_slot = SLOT_DOT,
    };
}

/* Ends the current template and publishes it. A text may define a name several times, but at most
 * one of those definitions may have content. */
static bool end_definition(struct compiler *c)
{
    struct definition *definition = c->scope.definition;
    emit(c, OP_RETURN, 0, span_from(c, c->at));

    const struct definition *earlier = map_get(c->definitions, definition->name);
    if (!earlier || earlier->blank) {
        map_put(c->definitions, definition->name, definition);
        return true;
    }
    struct str name = go_quote_in(c->arena, definition->name);
    return definition->blank ||
           syntax_error(c, "template: multiple definition of template %.*s", STR_ARG(name));
}

/* Opens the body of define or block. Its code lies inside that of the enclosing template, which
 * jumps over it. */
static bool open_definition(struct compiler *c, struct str name)
{
    struct block *block = push_block(c, BLOCK_DEFINITION);
    if (!block)
        return false;
    emit_jump(c, OP_JUMP, span_from(c, c->action_start), &block->to_end);
    begin_definition(c, name);
    return true;
}

/* ---- Actions. Each function starts after the keyword and stops before the delimiter. ---- */

static bool compile_control(struct compiler *c, enum block_kind kind)
{
    struct block *block = push_block(c, kind);
    return block && open_branch(c, block);
}

static bool compile_else(struct compiler *c)
{
    struct block *block = top_block(c);
    if (!block || block->kind == BLOCK_DEFINITION)
        return syntax_error(c, "unexpected {{else}}");
    if (block->in_else)
        return syntax_error(c, "expected end; found {{else}}");
    close_branch(c, block);
    emit_jump(c, OP_JUMP, span_from(c, c->at - strlen("else")), &block->to_end);
    resolve_jumps(c, &block->to_else);

    /* The variables of the previous branch can still be named, but that branch has not run. */
    for (size_t i = block->branch_variables; i < c->scope.variables_end; i++)
        c->variables[i].slot = SLOT_NONE;
    c->scope.dot_slot = block->outer.dot_slot;
    c->scope.loop = block->outer.loop;

    /* "else if" and "else with" add a branch to the same block. */
    size_t start = c->at;
    struct str word = read_word(c);
    if (block->kind != BLOCK_RANGE &&
        str_eq(word, block->kind == BLOCK_IF ? STR("if") : STR("with")))
        return open_branch(c, block);
    c->at = start;
    block->in_else = true;
    return true;
}

static bool compile_end(struct compiler *c)
{
    struct block *block = top_block(c);
    if (!block)
        return syntax_error(c, "unexpected {{end}}");
    if (block->kind == BLOCK_DEFINITION && !end_definition(c))
        return false;

    close_branch(c, block);
    resolve_jumps(c, &block->to_else);
    resolve_jumps(c, &block->to_end);
    c->scope = block->outer;
    c->blocks_count--;
    return true;
}

static bool compile_loop_exit(struct compiler *c, struct str keyword)
{
    if (!c->scope.loop)
        return syntax_error(c, "{{%.*s}} outside {{range}}", STR_ARG(keyword));
    struct block *loop = &c->blocks[c->scope.loop - 1];
    jump_list *list = str_eq(keyword, STR("break")) ? &loop->to_end : &loop->to_next_element;
    emit_jump(c, OP_JUMP, span_from(c, c->at - keyword.n), list);
    return true;
}

static bool read_template_name(struct compiler *c, struct str *name)
{
    if (peek(c, 0) != '"' && peek(c, 0) != '`')
        return expected(c, "a quoted template name");
    struct tval value;
    size_t length;
    if (!literal_read(c->arena, str_from(c->text, c->at), &length, &value, c->err))
        return false;
    c->at += length;
    *name = value.v.s;
    return true;
}

static bool compile_define(struct compiler *c)
{
    struct str name;
    if (c->blocks_count > 0)
        return syntax_error(c, "{{define}} inside another action");
    return read_template_name(c, &name) && open_definition(c, name);
}

/* Compiles {{template}}, or {{block}}, which also defines the template that it calls. */
static bool compile_invocation(struct compiler *c, struct str keyword)
{
    bool defines = str_eq(keyword, STR("block"));
    size_t name_start = c->at;
    struct str name;
    if (!read_template_name(c, &name))
        return false;

    skip_blanks(c);
    struct pipeline p = { .purpose = defines ? "block clause" : "template clause",
                          .variables_max = 1 };
    if (!defines && at_action_end(c))
        emit_constant(c, (struct tval){ .kind = TVAL_NONE }, span_from(c, name_start));
    else if (!compile_pipeline(c, &p))
        return false;

    struct span span = span_from(c, c->action_start);
    span.end += peek(c, 0) == '-' ? 3 : 2;
    span.anchor = (uint32_t)name_start;
    emit(c, OP_TEMPLATE, -1, span)->text = name;
    return !defines || open_definition(c, name);
}

/* Compiles an action without a keyword, which prints a value or sets a variable. */
static bool compile_output(struct compiler *c)
{
    struct pipeline p = { .purpose = "command", .variables_max = 1, .is_statement = true };
    if (!compile_pipeline(c, &p))
        return false;
    if (p.variables_count > 0)
        return true;

    const struct func *last = p.last_function;
    if (last && (str_eq(last->name, STR("html")) || str_eq(last->name, STR("urlquery"))))
        c->code[c->code_count - 1].op = OP_ESCAPE;
    emit(c, OP_PRINT, -1, p.span);
    return true;
}

static bool compile_action(struct compiler *c)
{
    skip_blanks(c);
    size_t start = c->at;
    struct str word = read_word(c);
    if (word.n > 0 && peek(c, 0) != '\0' && strchr("\"`'$+-", peek(c, 0)))
        return bad_character(c);
    skip_blanks(c);

    if (str_eq(word, STR("define")))
        return compile_define(c);
    if (str_eq(word, STR("end")))
        return compile_end(c);

    c->scope.definition->blank = false;
    if (str_eq(word, STR("if")))
        return compile_control(c, BLOCK_IF);
    if (str_eq(word, STR("with")))
        return compile_control(c, BLOCK_WITH);
    if (str_eq(word, STR("range")))
        return compile_control(c, BLOCK_RANGE);
    if (str_eq(word, STR("else")))
        return compile_else(c);
    if (str_eq(word, STR("break")) || str_eq(word, STR("continue")))
        return compile_loop_exit(c, word);
    if (str_eq(word, STR("template")) || str_eq(word, STR("block")))
        return compile_invocation(c, word);

    c->at = start;
    return compile_output(c);
}

/* Skips the rest of a comment, up to the closing delimiter that must follow it directly. */
static bool skip_comment(struct compiler *c)
{
    size_t length = str_find(str_from(c->text, c->at), STR("*/"));
    if (length == STR_NPOS)
        return syntax_error(c, "unclosed comment");
    c->at += length + 2;
    c->at += is_blank(peek(c, 0)) && peek(c, 1) == '-';
    return at_action_end(c) || syntax_error(c, "comment ends before closing delimiter");
}

/* Compiles the literal text up to the next action and reads the opening delimiter. Returns false
 * if no action follows. */
static bool compile_text(struct compiler *c)
{
    size_t start = c->at;
    struct str text = str_from(c->text, start);
    text = str_sub(text, 0, str_find(text, STR("{{")));
    c->action_start = c->at += text.n;

    bool more = consume(c, STR("{{"));
    if (peek(c, 0) == '-' && is_blank(peek(c, 1))) {
        c->at += 2;
        while (text.n > 0 && is_blank(text.p[text.n - 1]))
            text.n--;
    }

    if (text.n > 0) {
        struct span span = { (uint32_t)start, (uint32_t)(start + text.n), (uint32_t)start };
        emit(c, OP_TEXT, 0, span)->text = text;
        c->scope.definition->blank &= utf8_trim(text).n == 0;
    }
    return more;
}

static bool compile_source(struct compiler *c)
{
    begin_definition(c, c->program->file);
    while (compile_text(c)) {
        bool ok = consume(c, STR("/*")) ? skip_comment(c) : compile_action(c);
        if (!ok || !read_action_end(c))
            return false;
        ASSERT(c->operands == 0);
    }
    return c->blocks_count == 0 ? end_definition(c) : syntax_error(c, "unexpected EOF");
}

bool program_compile(struct arena *arena, unsigned flavours, struct str file, struct str text,
                     struct map *definitions, struct err *err)
{
    ASSERT(text.n <= TEMPLATE_TEXT_BYTES_MAX);
    struct program *program = ARENA_NEW(arena, struct program);
    *program = (struct program){ .file = file, .text = text };
    struct compiler c = {
        .arena = arena,
        .flavours = flavours,
        .program = program,
        .definitions = definitions,
        .err = err,
        .text = text,
    };

    bool ok = compile_source(&c);
    if (ok) {
        size_t bytes = c.code_count * sizeof *c.code;
        program->code = memcpy(arena_alloc(arena, bytes), c.code, bytes);
    } else {
        size_t column;
        uint32_t line = program_locate(program, c.at, &column);
        err_wrap(err, "template: %.*s:%u", STR_ARG(file), line);
        err->line = line;
    }

    mem_free(c.code);
    mem_free(c.blocks);
    mem_free(c.variables);
    mem_free(c.arguments);
    return ok;
}
