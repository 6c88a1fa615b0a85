/* Compiled templates: the instruction set that compile.c produces and vm.c runs.
 *
 * One source text becomes one array of instructions. Each template that the text defines is an
 * entry point into that array. A running template has a frame, which consists of numbered slots
 * followed by an operand stack. Slots hold variables, loop state and the dot. The compiler assigns
 * them, so the machine has no notion of scope. For example,
 *
 *     {{ range .Alerts }}{{ .Status | toUpper }} {{ end }}
 *
 * compiles to
 *
 *     0  LOAD_FIELD  slot 0, "Alerts"     slot 0 is the dot of the template
 *     1  LOOP_START  slot 2, to 7         slots 2 and 3 are loop state, slot 4 is the element
 *     2  LOAD_FIELD  slot 4, "Status"
 *     3  CALL        toUpper, piped
 *     4  PRINT
 *     5  TEXT        " "
 *     6  LOOP_NEXT   slot 2, to 2
 *     7  RETURN
 *
 * Compiled code is immutable, so any number of threads may run it. */
#ifndef TOCSIN_TEMPLATE_PROGRAM_INT_H
#define TOCSIN_TEMPLATE_PROGRAM_INT_H

#include "base/map.h"
#include "template/func_int.h"

/* The slots of every frame. Both start as the argument of the template, but $ can be assigned. */
enum { SLOT_DOT, SLOT_DOLLAR, SLOTS_FIXED };
/* The slots of a range action, relative to the slot that its instructions name. */
enum { LOOP_COLLECTION, LOOP_INDEX, LOOP_ELEMENT, LOOP_SLOTS };
#define SLOT_NONE UINT32_MAX

enum opcode {
    OP_TEXT,        /* Write `text`. */
    OP_PRINT,       /* Pop a value and write it. */
    OP_CONSTANT,    /* Push `constant`. */
    OP_LOAD,        /* Push `slot`. */
    OP_STORE,       /* Pop a value into `slot`. */
    OP_FIELD,       /* Replace the top value with its field, key or method result named `text`. */
    OP_LOAD_FIELD,  /* OP_LOAD and OP_FIELD in one instruction. */
    OP_CALL,        /* Replace the operands of `call` with its result. */
    OP_ESCAPE,      /* An OP_CALL of html or urlquery that OP_PRINT follows. */
    OP_JUMP,        /* Jump. */
    OP_JUMP_UNLESS, /* Pop a value and jump if it is false. */
    OP_AND,        /* Pop a true value. For a false one, drop `discard` values below it and jump. */
    OP_OR,         /* The same with true and false exchanged. */
    OP_LOOP_START, /* Pop a collection. Select its first element, or jump if it has none. */
    OP_LOOP_NEXT,  /* If there is another element, select it and jump. */
    OP_TEMPLATE,   /* Pop a value and run the template named `text` with it. */
    OP_RETURN,     /* End the template. */
    OP_FAIL,       /* End the rendering with the error message `text`. */
};

/* A part of the source text, as byte offsets. An error message quotes the text from start to end
 * and reports the line and column of anchor. */
struct span {
    uint32_t start, end, anchor;
};

struct argument {
    struct span span;
    bool literal; /* A literal number is converted to the type of its parameter. */
};

/* A call of a function or a method. Its operands are, from the bottom of the stack: the value of
 * the previous pipeline stage if there is one, the receiver of a method, and the arguments. */
struct call_site {
    const struct func *func; /* NULL for a method. */
    struct str name;
    struct span name_span;
    bool piped;
    uint32_t operands_count; /* Includes the piped value and the receiver. */
    uint32_t arguments_count;
    struct argument arguments[];
};

struct instruction {
    enum opcode op;
    uint32_t slot;
    int32_t jump; /* The distance from this instruction to the target. */
    struct span span;
    union {
        struct str text;
        const struct tval *constant;
        const struct call_site *call;
        uint32_t discard;
        struct {
            uint32_t key_slot, value_slot; /* The variables of a range action, or SLOT_NONE. */
        } loop;
    };
};

struct program {
    struct str file, text;
    const struct instruction *code;
};

/* A named template. */
struct definition {
    struct str name;
    const struct program *program;
    uint32_t entry; /* The index of its first instruction. */
    uint32_t slots_count, operands_max;
    bool blank; /* It has only white space and comments, so it does not replace another one. */
};

/* Compiles text and adds a struct definition for each of its templates to the empty map
 * `definitions`. The text outside of define actions becomes the template called `file`.
 * flavours is the set of enum func_flavour whose functions the text may call.
 *
 * The result is allocated in arena and points into file and text, which must outlive it. text has
 * at most TEMPLATE_TEXT_BYTES_MAX bytes. The caller frees the map, also after a failure. Fails with
 * ERR_INVALID or ERR_LIMIT, and sets err->line. May be called on any thread. */
MUST_CHECK bool program_compile(struct arena *arena, unsigned flavours, struct str file,
                                struct str text, struct map *definitions, struct err *err);

/* Returns the line of a byte offset, counted from 1, and sets *column, in bytes from 0. */
uint32_t program_locate(const struct program *program, size_t offset, size_t *column);

/* Reads the number, character or string literal at the start of text, which is not empty.
 *
 * On success, sets *length to its size in bytes and *value to its value. A string is allocated
 * in arena. On failure, err is ERR_INVALID without a position. */
MUST_CHECK bool literal_read(struct arena *arena, struct str text, size_t *length,
                             struct tval *value, struct err *err);

#endif
