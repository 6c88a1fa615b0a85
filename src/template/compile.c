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
 * The tests are tests/unit/template/syntax.scn and exec.scn. */
#include "template/program_int.h"

#include "base/mem.h"
#include "base/utf8.h"

#include <unictype.h>

#define PARENTHESES_MAX 100  /* Bounds the recursion of the compiler. */
#define VARIABLES_MAX   1024 /* In scope at one time. Bounds the cost of a lookup. */

/* Error messages quote at most this much of the source. */
#define QUOTED_TOKEN_RUNES_MAX 20
#define QUOTED_TERM_RUNES_MAX  100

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

/* Reports a syntax error. program_compile() adds the position, which is compiler->at. The
 * explicit false lets the C compiler see that the caller fails. */
#define syntax_error(compiler, ...) (err_set((compiler)->err, ERR_INVALID, __VA_ARGS__), false)

/* Reports that the input at the current position is not what the grammar requires. */
static bool fail_expected(struct compiler *compiler, const char *what)
{
    struct str rest = str_from(compiler->text, compiler->at);
    if (!str_contains(rest, STR("}}"))) {
        compiler->at = compiler->action_start;
        return syntax_error(compiler, "unclosed action");
    }

    size_t length = 1;
    while (length < rest.n && !ascii_is_space(rest.p[length]) && rest.p[length] != '}')
        length++;
    if (str_starts(rest, STR("}}")))
        length++;
    struct str found =
        go_quote_in(compiler->arena, utf8_prefix(str_sub(rest, 0, length), QUOTED_TOKEN_RUNES_MAX));
    return syntax_error(compiler, "unexpected %.*s, expected %s", STR_ARG(found), what);
}

/* Reports a character that must be separated from what precedes it. */
static bool fail_bad_character(struct compiler *compiler)
{
    size_t size;
    rune r = utf8_decode(str_from(compiler->text, compiler->at), &size);
    if (!rune_is_printable(r))
        return syntax_error(compiler, "bad character U+%04X", r);
    return syntax_error(compiler, "bad character U+%04X '%.*s'", r, (int)size,
                        compiler->text.p + compiler->at);
}

/* ---- Reading characters ---- */

static bool is_blank(char ch)
{
    return ch == ' ' || ch == '\t' || ch == '\r' || ch == '\n';
}

/* Returns the character `ahead` bytes after the current position, or NUL past the end. */
static char peek(const struct compiler *compiler, size_t ahead)
{
    return compiler->at + ahead < compiler->text.n ? compiler->text.p[compiler->at + ahead] : '\0';
}

static bool looking_at(const struct compiler *compiler, struct str text)
{
    return str_starts(str_from(compiler->text, compiler->at), text);
}

static bool consume(struct compiler *compiler, struct str text)
{
    bool found = looking_at(compiler, text);
    if (found)
        compiler->at += text.n;
    return found;
}

static void skip_blanks(struct compiler *compiler)
{
    while (is_blank(peek(compiler, 0)))
        compiler->at++;
}

static bool at_action_end(const struct compiler *compiler)
{
    return looking_at(compiler, STR("}}")) ||
           (looking_at(compiler, STR("-}}")) && is_blank(compiler->text.p[compiler->at - 1]));
}

/* Reads the closing delimiter, and the white space after it if it has a trim marker. */
static bool read_action_end(struct compiler *compiler)
{
    skip_blanks(compiler);
    if (!at_action_end(compiler))
        return fail_expected(compiler, "}}");
    if (consume(compiler, STR("-}}")))
        skip_blanks(compiler);
    else
        compiler->at += 2;
    return true;
}

/* Reads letters, digits and underscores. The result may be empty. */
static struct str read_word(struct compiler *compiler)
{
    size_t start = compiler->at;
    while (compiler->at < compiler->text.n) {
        size_t size;
        rune r = utf8_decode(str_from(compiler->text, compiler->at), &size);
        if (r != '_' &&
            !uc_is_general_category_withtable(r, UC_CATEGORY_MASK_L | UC_CATEGORY_MASK_Nd))
            break;
        compiler->at += size;
    }
    return str_sub(compiler->text, start, compiler->at - start);
}

/* Reads a variable name, including its $. */
static struct str read_variable(struct compiler *compiler)
{
    size_t start = compiler->at++;
    return str_sub(compiler->text, start, 1 + read_word(compiler).n);
}

static struct span span_from(const struct compiler *compiler, size_t start)
{
    return (struct span){ (uint32_t)start, (uint32_t)compiler->at, (uint32_t)start };
}

/* ---- Emitting code ---- */

/* Appends an instruction that changes the height of the operand stack by stack_effect. The result
 * is valid until the next instruction is appended. */
static struct instruction *emit(struct compiler *compiler, enum opcode op, int stack_effect,
                                struct span span)
{
    struct definition *definition = compiler->scope.definition;
    compiler->operands += (uint32_t)stack_effect;
    if (compiler->operands > definition->operands_max)
        definition->operands_max = compiler->operands;

    MEM_RESERVE(compiler->code, compiler->code_capacity, compiler->code_count + 1);
    compiler->code[compiler->code_count] = (struct instruction){ .op = op, .span = span };
    return &compiler->code[compiler->code_count++];
}

/* Appends a forward jump and adds it to a list. Every jump except OP_JUMP pops a value. The jump
 * field links to the previous list entry until resolve_jumps() sets the distance. */
static struct instruction *emit_jump(struct compiler *compiler, enum opcode op, struct span span,
                                     jump_list *list)
{
    struct instruction *jump = emit(compiler, op, op == OP_JUMP ? 0 : -1, span);
    jump->jump = (int32_t)*list;
    *list = (jump_list)compiler->code_count;
    return jump;
}

/* Points all jumps of a list at the next instruction and empties the list. */
static void resolve_jumps(struct compiler *compiler, jump_list *list)
{
    while (*list) {
        size_t index = *list - 1;
        *list = (jump_list)compiler->code[index].jump;
        compiler->code[index].jump = (int32_t)(compiler->code_count - index);
    }
}

static void emit_constant(struct compiler *compiler, struct tval value, struct span span)
{
    struct tval *copy = ARENA_NEW(compiler->arena, struct tval);
    *copy = value;
    emit(compiler, OP_CONSTANT, /*stack_effect=*/1, span)->constant = copy;
}

/* ---- Variables ---- */

static uint32_t allocate_slots(struct compiler *compiler, uint32_t count)
{
    uint32_t first = compiler->scope.slots_count;
    compiler->scope.slots_count += count;
    if (compiler->scope.slots_count > compiler->scope.definition->slots_count)
        compiler->scope.definition->slots_count = compiler->scope.slots_count;
    return first;
}

/* Finds the slot of the innermost variable of that name that has a value, or else SLOT_NONE.
 * Returns false if the name is not in scope at all. */
static bool find_variable(const struct compiler *compiler, struct str name, uint32_t *slot)
{
    bool known = false;
    for (size_t i = compiler->scope.variables_end; i-- > compiler->scope.variables_start;) {
        if (!str_eq(compiler->variables[i].name, name))
            continue;
        known = true;
        *slot = compiler->variables[i].slot;
        if (*slot != SLOT_NONE)
            return true;
    }

    const bool is_dollar = name.n == 1; /* The variable $ is always in scope. */
    *slot = is_dollar ? SLOT_DOLLAR : SLOT_NONE;
    return known || is_dollar;
}

static bool add_variable(struct compiler *compiler, struct str name)
{
    if (compiler->scope.variables_end == VARIABLES_MAX)
        return err_set(compiler->err, ERR_LIMIT, "more than %d variables are in scope",
                       VARIABLES_MAX);
    MEM_RESERVE(compiler->variables, compiler->variables_capacity,
                compiler->scope.variables_end + 1);
    compiler->variables[compiler->scope.variables_end++] = (struct variable){ name, SLOT_NONE };
    return true;
}

/* Emits OP_LOAD or OP_STORE for a variable, or a failure if the variable has no value. */
static void emit_access(struct compiler *compiler, enum opcode op, struct str name, uint32_t slot,
                        struct span span)
{
    int stack_effect = op == OP_LOAD ? 1 : -1;
    if (slot == SLOT_NONE)
        emit(compiler, OP_FAIL, stack_effect, span)->text =
            arena_printf(compiler->arena, "undefined variable: %.*s", STR_ARG(name));
    else
        emit(compiler, op, stack_effect, span)->slot = slot;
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

static bool compile_pipeline(struct compiler *compiler, struct pipeline *pipeline);

/* Emits a call whose arguments are compiler->arguments from index `first` on, and removes those. */
static void emit_call(struct compiler *compiler, const struct call_site *head, size_t first,
                      struct span span)
{
    size_t count = compiler->arguments_count - first;
    struct call_site *site =
        arena_alloc(compiler->arena, sizeof *site + count * sizeof *site->arguments);
    *site = *head;
    site->arguments_count = (uint32_t)count;
    site->operands_count = (uint32_t)count;
    if (site->piped)
        site->operands_count++;
    if (!site->func)
        site->operands_count++; /* The receiver. */

    for (size_t i = 0; i < count; i++)
        site->arguments[i] = compiler->arguments[first + i];
    compiler->arguments_count = first;

    emit(compiler, OP_CALL, 1 - (int)site->operands_count, span)->call = site;
}

/* Emits the call of a function that is used as a value, such as `now` in `now.Unix`. */
static void call_without_arguments(struct compiler *compiler, const struct term *term)
{
    const struct call_site head = { .func = term->func,
                                    .name = term->func->name,
                                    .name_span = term->span };
    emit_call(compiler, &head, compiler->arguments_count, term->span);
}

/* Returns whether a field name such as .Labels follows. It consumes nothing. */
static bool at_field(struct compiler *compiler)
{
    if (peek(compiler, 0) != '.' || ascii_is_digit(peek(compiler, 1)))
        return false;
    size_t start = compiler->at++;
    bool named = read_word(compiler).n > 0;
    compiler->at = start;
    return named;
}

static bool compile_parentheses(struct compiler *compiler)
{
    compiler->parentheses++;
    if (compiler->parentheses > PARENTHESES_MAX)
        return err_set(compiler->err, ERR_LIMIT, "max expression depth exceeded");
    struct pipeline inner = { .purpose = "parenthesized pipeline", .variables_max = 1 };
    if (!compile_pipeline(compiler, &inner))
        return false;
    compiler->parentheses--;
    return consume(compiler, STR(")")) || syntax_error(compiler, "unclosed left paren");
}

/* Compiles a term that is a word: a named constant or a function. */
static bool compile_word(struct compiler *compiler, struct term *term)
{
    size_t start = compiler->at;
    struct str word = read_word(compiler);
    if (word.n == 0)
        return fail_expected(compiler, "a value");

    bool is_true = str_eq(word, STR("true"));
    if (is_true || str_eq(word, STR("false")) || str_eq(word, STR("nil"))) {
        term->kind = TERM_LITERAL;
        emit_constant(compiler, word.p[0] == 'n' ? tval_nil() : tval_bool(is_true),
                      span_from(compiler, start));
        return true;
    }

    term->kind = TERM_FUNCTION;
    term->func = func_find(compiler->flavours, word);
    return term->func || syntax_error(compiler, "function \"%.*s\" not defined", STR_ARG(word));
}

/* Compiles a term up to its first field name. */
static bool compile_term_base(struct compiler *compiler, struct term *term)
{
    size_t start = compiler->at;
    char first = peek(compiler, 0);
    term->kind = TERM_VALUE;

    if (consume(compiler, STR("(")))
        return compile_parentheses(compiler);

    if (first == '$') {
        struct str name = read_variable(compiler);
        uint32_t slot;
        if (!find_variable(compiler, name, &slot))
            return syntax_error(compiler, "undefined variable \"%.*s\"", STR_ARG(name));
        emit_access(compiler, OP_LOAD, name, slot, span_from(compiler, start));
        return true;
    }

    if (first == '.' && !ascii_is_digit(peek(compiler, 1))) {
        if (!at_field(compiler)) {
            term->kind = TERM_DOT;
            compiler->at++;
        }
        emit(compiler, OP_LOAD, /*stack_effect=*/1, span_from(compiler, start))->slot =
            compiler->scope.dot_slot;
        return true;
    }

    if (first == '\0' || !strchr("\"`'+-.0123456789", first))
        return compile_word(compiler, term);

    struct tval value;
    size_t length;
    if (!literal_read(compiler->arena, str_from(compiler->text, compiler->at), &length, &value,
                      compiler->err))
        return false;
    compiler->at += length;
    term->kind = TERM_LITERAL;
    emit_constant(compiler, value, span_from(compiler, start));
    return true;
}

/* Compiles the field names after the base of a term, as in $x.Labels.job. */
static void compile_fields(struct compiler *compiler, struct term *term)
{
    if (term->kind == TERM_FUNCTION)
        call_without_arguments(compiler, term);
    term->kind = TERM_FIELD;

    /* Merge the first field into a preceding OP_LOAD. That is not possible after a closing
 * parenthesis, where the last instruction may be skipped by a jump of `and`. */
    bool merge = compiler->code[compiler->code_count - 1].op == OP_LOAD &&
                 compiler->text.p[term->span.start] != '(';
    size_t first = merge ? compiler->code_count - 1 : compiler->code_count;
    while (at_field(compiler)) {
        /* Upstream reports the column of the second element of a chain. */
        if (term->span.anchor == term->span.start)
            term->span.anchor = (uint32_t)compiler->at;
        compiler->at++;
        if (merge)
            compiler->code[first].op = OP_LOAD_FIELD;
        else
            emit(compiler, OP_FIELD, /*stack_effect=*/0, term->span);
        compiler->code[compiler->code_count - 1].text = read_word(compiler);
        merge = false;
    }

    term->span.end = (uint32_t)compiler->at;
    for (size_t i = first; i < compiler->code_count; i++)
        compiler->code[i].span = term->span;
}

static bool at_stage_end(const struct compiler *compiler)
{
    return peek(compiler, 0) == '|' || peek(compiler, 0) == ')' || at_action_end(compiler);
}

/* Compiles a term and skips the white space after it. */
static bool compile_term(struct compiler *compiler, struct term *term)
{
    size_t start = compiler->at;
    if (!compile_term_base(compiler, term))
        return false;
    term->span = span_from(compiler, start);
    if (term->kind != TERM_LITERAL && term->kind != TERM_DOT && at_field(compiler))
        compile_fields(compiler, term);

    if (compiler->at < compiler->text.n && !is_blank(peek(compiler, 0)) && !at_stage_end(compiler))
        return fail_bad_character(compiler);
    skip_blanks(compiler);
    return true;
}

/* Compiles one argument, appends it to compiler->arguments and extends *stage over it. */
static bool compile_argument(struct compiler *compiler, struct span *stage)
{
    struct term term;
    if (!compile_term(compiler, &term))
        return false;
    if (term.kind == TERM_FUNCTION)
        call_without_arguments(compiler, &term);

    MEM_RESERVE(compiler->arguments, compiler->arguments_capacity, compiler->arguments_count + 1);
    compiler->arguments[compiler->arguments_count++] =
        (struct argument){ term.span, term.kind == TERM_LITERAL };
    stage->end = term.span.end;
    return true;
}

/* Compiles the arguments of `and` or `or` as conditional jumps. A piped value is the last
 * argument. It is already on the stack, so it is the result if no jump is taken. */
static bool compile_short_circuit(struct compiler *compiler, const struct term *head, bool piped)
{
    enum opcode op = head->func->special == FUNC_AND ? OP_AND : OP_OR;
    struct span span = head->span;
    jump_list decided = 0;
    while (!at_stage_end(compiler)) {
        if (!compile_argument(compiler, &span))
            return false;
        /* No call is emitted, so drop the argument's description again. */
        compiler->arguments_count--;
        if (piped || !at_stage_end(compiler))
            emit_jump(compiler, op, span, &decided)->discard = piped ? 1 : 0;
    }
    resolve_jumps(compiler, &decided);
    return true;
}

/* Compiles stage `number` of a pipeline, counted from 1. The code replaces the value of the
 * previous stage, if there is one, with the value of this stage. */
static bool compile_stage(struct compiler *compiler, struct pipeline *pipeline, size_t number)
{
    struct term head;
    if (!compile_term(compiler, &head))
        return false;
    struct str head_text =
        str_sub(compiler->text, head.span.start, head.span.end - head.span.start);
    struct call_site site = { .name_span = head.span, .piped = number > 1 };
    bool has_arguments = site.piped || !at_stage_end(compiler);
    if (site.piped && (head.kind == TERM_LITERAL || head.kind == TERM_DOT))
        return syntax_error(compiler, "non executable command in pipeline stage %zu", number);

    pipeline->last_function = NULL;
    if (head.kind == TERM_FUNCTION) {
        if (head.func->special != FUNC_PLAIN && has_arguments)
            return compile_short_circuit(compiler, &head, site.piped);
        pipeline->last_function = site.func = head.func;
        site.name = head.func->name;
    } else if (!has_arguments) {
        if (str_eq(head_text, STR("nil")))
            emit(compiler, OP_FAIL, /*stack_effect=*/0, head.span)->text =
                STR("nil is not a command");
        return true;
    } else if (head.kind == TERM_FIELD) {
        /* The last name is a method. Take its lookup back, which leaves the receiver. */
        struct instruction *lookup = &compiler->code[compiler->code_count - 1];
        site.name = lookup->text;
        if (lookup->op == OP_LOAD_FIELD)
            lookup->op = OP_LOAD;
        else
            compiler->code_count--;
    } else {
        /* The call below is never reached. It is compiled to check the arguments. */
        emit(compiler, OP_FAIL, /*stack_effect=*/0, head.span)->text =
            arena_printf(compiler->arena, "can't give argument to non-function %.*s",
                         STR_ARG(utf8_prefix(head_text, QUOTED_TERM_RUNES_MAX)));
    }

    size_t first = compiler->arguments_count;
    struct span whole = head.span;
    while (!at_stage_end(compiler))
        if (!compile_argument(compiler, &whole))
            return false;
    emit_call(compiler, &site, first, site.func ? whole : head.span);
    return true;
}

/* Reads "$x :=", "$x =" or the same with several variables, if the pipeline starts that way. The
 * names enter the scope without a value. Sets *declares if the operator is :=. */
static bool read_targets(struct compiler *compiler, struct pipeline *pipeline, bool *declares)
{
    size_t start = compiler->at;
    while (peek(compiler, 0) == '$') {
        struct str name = read_variable(compiler);
        skip_blanks(compiler);
        *declares = consume(compiler, STR(":="));
        /* "=" assigns only after white space: "$x=1" is a syntax error. */
        bool last = *declares ||
                    (is_blank(compiler->text.p[compiler->at - 1]) && consume(compiler, STR("=")));
        if (!last && !consume(compiler, STR(",")))
            break;

        const size_t needed = last ? 1 : 2; /* A comma announces another variable. */
        if (pipeline->variables_count + needed > pipeline->variables_max)
            return syntax_error(compiler, "too many declarations in %s", pipeline->purpose);
        pipeline->names[pipeline->variables_count++] = name;
        if (!add_variable(compiler, name))
            return false;
        skip_blanks(compiler);
        if (last)
            return true;
    }

    if (pipeline->variables_count > 0)
        return fail_expected(compiler, "a variable and := or =");
    compiler->at = start;
    return true;
}

/* Compiles a pipeline up to the closing delimiter or parenthesis, which it does not read. */
static bool compile_pipeline(struct compiler *compiler, struct pipeline *pipeline)
{
    size_t first_variable = compiler->scope.variables_end;
    bool declares = false;
    skip_blanks(compiler);
    if (!read_targets(compiler, pipeline, &declares))
        return false;

    size_t start = compiler->at, stages = 0;
    do {
        skip_blanks(compiler);
        if (peek(compiler, 0) == ')' || at_action_end(compiler))
            break;
        stages++;
        if (!compile_stage(compiler, pipeline, stages))
            return false;
    } while (consume(compiler, STR("|")));
    if (stages == 0)
        return syntax_error(compiler, "missing value for %s", pipeline->purpose);
    pipeline->span = span_from(compiler, start);
    while (is_blank(compiler->text.p[pipeline->span.end - 1]))
        pipeline->span.end--;

    for (size_t i = 0; i < pipeline->variables_count; i++) {
        if (declares) {
            pipeline->slots[i] = allocate_slots(compiler, 1);
            compiler->variables[first_variable + i].slot = pipeline->slots[i];
        } else {
            (void)find_variable(compiler, pipeline->names[i], &pipeline->slots[i]);
        }
        emit_access(compiler, OP_STORE, pipeline->names[i], pipeline->slots[i], pipeline->span);
        /* OP_STORE pops the value, which the enclosing action or expression still needs. */
        if (!pipeline->is_statement)
            emit_access(compiler, OP_LOAD, pipeline->names[i], pipeline->slots[i], pipeline->span);
    }

    /* read_targets() added the name to the scope. Remove it again if this assigns to an existing
     * variable, so that assignments do not count towards VARIABLES_MAX. */
    if (!declares && pipeline->variables_count == 1 && pipeline->slots[0] != SLOT_NONE &&
        compiler->scope.variables_end == first_variable + 1)
        compiler->scope.variables_end--;
    return true;
}

/* ---- Blocks ---- */

static struct block *top_block(struct compiler *compiler)
{
    return compiler->blocks_count ? &compiler->blocks[compiler->blocks_count - 1] : NULL;
}

static struct block *push_block(struct compiler *compiler, enum block_kind kind)
{
    if (compiler->blocks_count == TEMPLATE_DEPTH_MAX) {
        err_set(compiler->err, ERR_LIMIT, "max expression depth exceeded");
        return NULL;
    }
    MEM_RESERVE(compiler->blocks, compiler->blocks_capacity, compiler->blocks_count + 1);
    compiler->blocks[compiler->blocks_count++] =
        (struct block){ .kind = kind, .outer = compiler->scope };
    return top_block(compiler);
}

/* Compiles the pipeline of if, with or range, and the test that skips the branch after it. */
static bool open_branch(struct compiler *compiler, struct block *block)
{
    static const char *const keywords[] = {
        [BLOCK_IF] = "if", [BLOCK_WITH] = "with", [BLOCK_RANGE] = "range"
    };
    struct pipeline pipeline = { .purpose = keywords[block->kind],
                                 .variables_max = block->kind == BLOCK_RANGE ? 2 : 1 };
    if (!compile_pipeline(compiler, &pipeline))
        return false;
    block->branch_variables = compiler->scope.variables_end;

    if (block->kind == BLOCK_RANGE) {
        block->loop_start = compiler->code_count;
        struct instruction *start =
            emit_jump(compiler, OP_LOOP_START, pipeline.span, &block->to_else);
        start->slot = allocate_slots(compiler, LOOP_SLOTS);
        start->loop.key_slot = pipeline.variables_count == 2 ? pipeline.slots[0] : SLOT_NONE;
        start->loop.value_slot =
            pipeline.variables_count ? pipeline.slots[pipeline.variables_count - 1] : SLOT_NONE;
        compiler->scope.dot_slot = start->slot + LOOP_ELEMENT;
        compiler->scope.loop = compiler->blocks_count;
        return true;
    }

    if (block->kind == BLOCK_WITH) {
        compiler->scope.dot_slot = allocate_slots(compiler, 1);
        emit(compiler, OP_STORE, /*stack_effect=*/-1, pipeline.span)->slot =
            compiler->scope.dot_slot;
        emit(compiler, OP_LOAD, /*stack_effect=*/1, pipeline.span)->slot = compiler->scope.dot_slot;
    }
    emit_jump(compiler, OP_JUMP_UNLESS, pipeline.span, &block->to_else);
    return true;
}

/* Ends the code of a branch. For the body of a range, that is the step to the next element. */
static void close_branch(struct compiler *compiler, struct block *block)
{
    if (block->kind != BLOCK_RANGE || block->in_else)
        return;
    resolve_jumps(compiler, &block->to_next_element);

    /* OP_LOOP_NEXT has the slots of OP_LOOP_START and jumps to the instruction after it. */
    struct instruction next = compiler->code[block->loop_start];
    next.op = OP_LOOP_NEXT;
    next.jump = (int32_t)block->loop_start + 1 - (int32_t)compiler->code_count;
    *emit(compiler, next.op, /*stack_effect=*/0, next.span) = next;
}

/* Makes the code that follows the body of a new template. */
static void begin_definition(struct compiler *compiler, struct str name)
{
    struct definition *definition = ARENA_NEW(compiler->arena, struct definition);
    *definition = (struct definition){
        .name = name,
        .program = compiler->program,
        .entry = (uint32_t)compiler->code_count,
        .slots_count = SLOTS_FIXED,
        .blank = true,
    };
    compiler->scope = (struct scope){
        .definition = definition,
        .variables_start = compiler->scope.variables_end,
        .variables_end = compiler->scope.variables_end,
        .slots_count = SLOTS_FIXED,
        .dot_slot = SLOT_DOT,
    };
}

/* Ends the current template and publishes it. A text may define a name several times, but at most
 * one of those definitions may have content. */
static bool end_definition(struct compiler *compiler)
{
    struct definition *definition = compiler->scope.definition;
    emit(compiler, OP_RETURN, /*stack_effect=*/0, span_from(compiler, compiler->at));

    const struct definition *earlier = map_get(compiler->definitions, definition->name);
    if (!earlier || earlier->blank) {
        map_put(compiler->definitions, definition->name, definition);
        return true;
    }
    struct str name = go_quote_in(compiler->arena, definition->name);
    return definition->blank ||
           syntax_error(compiler, "template: multiple definition of template %.*s", STR_ARG(name));
}

/* Opens the body of define or block. Its code lies inside that of the enclosing template, which
 * jumps over it. */
static bool open_definition(struct compiler *compiler, struct str name)
{
    struct block *block = push_block(compiler, BLOCK_DEFINITION);
    if (!block)
        return false;
    emit_jump(compiler, OP_JUMP, span_from(compiler, compiler->action_start), &block->to_end);
    begin_definition(compiler, name);
    return true;
}

/* ---- Actions. Each function starts after the keyword and stops before the delimiter. ---- */

static bool compile_control(struct compiler *compiler, enum block_kind kind)
{
    struct block *block = push_block(compiler, kind);
    return block && open_branch(compiler, block);
}

/* Ends the current branch of the innermost block and starts the next one. */
static bool compile_else(struct compiler *compiler)
{
    struct block *block = top_block(compiler);
    if (!block || block->kind == BLOCK_DEFINITION)
        return syntax_error(compiler, "unexpected {{else}}");
    if (block->in_else)
        return syntax_error(compiler, "expected end; found {{else}}");
    close_branch(compiler, block);
    emit_jump(compiler, OP_JUMP, span_from(compiler, compiler->at - strlen("else")),
              &block->to_end);
    resolve_jumps(compiler, &block->to_else);

    /* The variables of the previous branch can still be named, but that branch has not run. */
    for (size_t i = block->branch_variables; i < compiler->scope.variables_end; i++)
        compiler->variables[i].slot = SLOT_NONE;
    compiler->scope.dot_slot = block->outer.dot_slot;
    compiler->scope.loop = block->outer.loop;

    /* "else if" and "else with" add a branch to the same block. */
    size_t start = compiler->at;
    struct str word = read_word(compiler);
    if (block->kind != BLOCK_RANGE &&
        str_eq(word, block->kind == BLOCK_IF ? STR("if") : STR("with")))
        return open_branch(compiler, block);
    compiler->at = start;
    block->in_else = true;
    return true;
}

static bool compile_end(struct compiler *compiler)
{
    struct block *block = top_block(compiler);
    if (!block)
        return syntax_error(compiler, "unexpected {{end}}");
    if (block->kind == BLOCK_DEFINITION && !end_definition(compiler))
        return false;

    close_branch(compiler, block);
    resolve_jumps(compiler, &block->to_else);
    resolve_jumps(compiler, &block->to_end);
    compiler->scope = block->outer;
    compiler->blocks_count--;
    return true;
}

static bool compile_loop_exit(struct compiler *compiler, struct str keyword)
{
    if (!compiler->scope.loop)
        return syntax_error(compiler, "{{%.*s}} outside {{range}}", STR_ARG(keyword));
    struct block *loop = &compiler->blocks[compiler->scope.loop - 1];
    jump_list *list = str_eq(keyword, STR("break")) ? &loop->to_end : &loop->to_next_element;
    emit_jump(compiler, OP_JUMP, span_from(compiler, compiler->at - keyword.n), list);
    return true;
}

static bool read_template_name(struct compiler *compiler, struct str *name)
{
    if (peek(compiler, 0) != '"' && peek(compiler, 0) != '`')
        return fail_expected(compiler, "a quoted template name");
    struct tval value;
    size_t length;
    if (!literal_read(compiler->arena, str_from(compiler->text, compiler->at), &length, &value,
                      compiler->err))
        return false;
    compiler->at += length;
    *name = value.v.s;
    return true;
}

static bool compile_define(struct compiler *compiler)
{
    struct str name;
    if (compiler->blocks_count > 0)
        return syntax_error(compiler, "{{define}} inside another action");
    return read_template_name(compiler, &name) && open_definition(compiler, name);
}

/* Compiles {{template}}, or {{block}}, which also defines the template that it calls. */
static bool compile_invocation(struct compiler *compiler, struct str keyword)
{
    bool defines = str_eq(keyword, STR("block"));
    size_t name_start = compiler->at;
    struct str name;
    if (!read_template_name(compiler, &name))
        return false;

    skip_blanks(compiler);
    struct pipeline pipeline = { .purpose = defines ? "block clause" : "template clause",
                                 .variables_max = 1 };
    if (!defines && at_action_end(compiler))
        emit_constant(compiler, (struct tval){ .kind = TVAL_NONE },
                      span_from(compiler, name_start));
    else if (!compile_pipeline(compiler, &pipeline))
        return false;

    struct span span = span_from(compiler, compiler->action_start);
    span.end += peek(compiler, 0) == '-' ? 3 : 2; /* Include the closing -}} or }}. */
    span.anchor = (uint32_t)name_start;
    emit(compiler, OP_TEMPLATE, /*stack_effect=*/-1, span)->text = name;
    return !defines || open_definition(compiler, name);
}

/* Compiles an action without a keyword, which prints a value or sets a variable. */
static bool compile_output(struct compiler *compiler)
{
    struct pipeline pipeline = { .purpose = "command", .variables_max = 1, .is_statement = true };
    if (!compile_pipeline(compiler, &pipeline))
        return false;
    if (pipeline.variables_count > 0)
        return true;

    /* Mark a final escaping function, so that HTML output is not escaped twice. */
    const struct func *last = pipeline.last_function;
    if (last && (str_eq(last->name, STR("html")) || str_eq(last->name, STR("urlquery"))))
        compiler->code[compiler->code_count - 1].op = OP_ESCAPE;
    emit(compiler, OP_PRINT, /*stack_effect=*/-1, pipeline.span);
    return true;
}

/* Compiles the content of one action, which is selected by its first word. */
static bool compile_action(struct compiler *compiler)
{
    skip_blanks(compiler);
    size_t start = compiler->at;
    struct str word = read_word(compiler);

    /* A literal or variable must not touch the name before it, as in {{if$x}}. */
    const bool is_name = word.n > 0 && !ascii_is_digit(word.p[0]);
    if (is_name && peek(compiler, 0) != '\0' && strchr("\"`'$+-", peek(compiler, 0)))
        return fail_bad_character(compiler);
    skip_blanks(compiler);

    if (str_eq(word, STR("define")))
        return compile_define(compiler);
    if (str_eq(word, STR("end")))
        return compile_end(compiler);

    compiler->scope.definition->blank = false;
    if (str_eq(word, STR("if")))
        return compile_control(compiler, BLOCK_IF);
    if (str_eq(word, STR("with")))
        return compile_control(compiler, BLOCK_WITH);
    if (str_eq(word, STR("range")))
        return compile_control(compiler, BLOCK_RANGE);
    if (str_eq(word, STR("else")))
        return compile_else(compiler);
    if (str_eq(word, STR("break")) || str_eq(word, STR("continue")))
        return compile_loop_exit(compiler, word);
    if (str_eq(word, STR("template")) || str_eq(word, STR("block")))
        return compile_invocation(compiler, word);

    compiler->at = start;
    return compile_output(compiler);
}

/* Skips the rest of a comment, up to the closing delimiter that must follow it directly. */
static bool skip_comment(struct compiler *compiler)
{
    size_t length = str_find(str_from(compiler->text, compiler->at), STR("*/"));
    if (length == STR_NPOS)
        return syntax_error(compiler, "unclosed comment");
    compiler->at += length + 2;
    if (is_blank(peek(compiler, 0)) && peek(compiler, 1) == '-')
        compiler->at++; /* A trim marker is preceded by one blank. */
    return at_action_end(compiler) ||
           syntax_error(compiler, "comment ends before closing delimiter");
}

/* Compiles the literal text up to the next action and reads the opening delimiter. Returns false
 * if no action follows. */
static bool compile_text(struct compiler *compiler)
{
    size_t start = compiler->at;
    struct str text = str_from(compiler->text, start);
    text = str_sub(text, 0, str_find(text, STR("{{")));
    compiler->at += text.n;
    compiler->action_start = compiler->at;

    bool more = consume(compiler, STR("{{"));
    if (peek(compiler, 0) == '-' && is_blank(peek(compiler, 1))) {
        compiler->at += 2;
        while (text.n > 0 && is_blank(text.p[text.n - 1]))
            text.n--;
    }

    if (text.n > 0) {
        struct span span = { (uint32_t)start, (uint32_t)(start + text.n), (uint32_t)start };
        emit(compiler, OP_TEXT, /*stack_effect=*/0, span)->text = text;
        if (utf8_trim(text).n > 0)
            compiler->scope.definition->blank = false;
    }
    return more;
}

static bool compile_source(struct compiler *compiler)
{
    begin_definition(compiler, compiler->program->file);
    while (compile_text(compiler)) {
        bool ok = consume(compiler, STR("/*")) ? skip_comment(compiler) : compile_action(compiler);
        if (!ok || !read_action_end(compiler))
            return false;
        ASSERT(compiler->operands == 0);
    }
    return compiler->blocks_count == 0 ? end_definition(compiler)
                                       : syntax_error(compiler, "unexpected EOF");
}

bool program_compile(struct arena *arena, unsigned flavours, struct str file, struct str text,
                     struct map *definitions, struct err *err)
{
    ASSERT(text.n <= TEMPLATE_TEXT_BYTES_MAX);
    struct program *program = ARENA_NEW(arena, struct program);
    *program = (struct program){ .file = file, .text = text };
    struct compiler compiler = {
        .arena = arena,
        .flavours = flavours,
        .program = program,
        .definitions = definitions,
        .err = err,
        .text = text,
    };

    bool ok = compile_source(&compiler);
    if (ok) {
        size_t bytes = compiler.code_count * sizeof *compiler.code;
        program->code = memcpy(arena_alloc(arena, bytes), compiler.code, bytes);
    } else {
        size_t column;
        uint32_t line = program_locate(program, compiler.at, &column);
        err_wrap_position(err, "template: %.*s:%u", STR_ARG(file), line);
        err->line = line;
    }

    mem_free(compiler.code);
    mem_free(compiler.blocks);
    mem_free(compiler.variables);
    mem_free(compiler.arguments);
    return ok;
}
