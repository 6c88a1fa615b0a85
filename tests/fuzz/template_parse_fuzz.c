/* Compiles any text. If that succeeds, the code must have the properties that the machine relies on
 * without checking them: jumps stay inside the code, slots inside the frame, and the operand stack
 * between empty and its declared size. */
#include "template/program_int.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Follows every path from instruction `at`, which is reached with `height` operands. heights maps
 * the index of each visited instruction to 1 plus its height. */
static void verify(const struct definition *d, size_t at, size_t height, struct map64 *heights)
{
    for (;; at++) {
        ASSERT(at >= d->entry && height <= d->operands_max);
        uintptr_t earlier = (uintptr_t)map64_put(heights, at, (void *)(uintptr_t)(height + 1));
        if (earlier) {
            ASSERT(earlier == height + 1);
            return;
        }

        const struct instruction *in = &d->program->code[at];
        size_t target = (size_t)((ptrdiff_t)at + in->jump), pops = 0, pushes = 0;
        ASSERT(in->slot < d->slots_count);
        ASSERT(in->span.start <= in->span.end && in->span.anchor <= d->program->text.n);

        switch (in->op) {
        case OP_TEXT:
            break;
        case OP_CONSTANT:
        case OP_LOAD:
        case OP_LOAD_FIELD:
            pushes = 1;
            break;
        case OP_PRINT:
        case OP_STORE:
            pops = 1;
            break;
        case OP_TEMPLATE:
            ASSERT(height == 1);
            pops = 1;
            break;
        case OP_FIELD:
            pops = pushes = 1;
            break;
        case OP_CALL:
        case OP_ESCAPE:
            ASSERT(in->op == OP_CALL || in[1].op == OP_PRINT);
            pops = in->call->arguments_count + in->call->piped + !in->call->func;
            pushes = 1;
            break;
        case OP_JUMP:
            at = target - 1;
            break;
        case OP_AND:
        case OP_OR:
            ASSERT(height > in->discard);
            verify(d, target, height - in->discard, heights);
            pops = 1;
            break;
        case OP_JUMP_UNLESS:
        case OP_LOOP_START:
        case OP_LOOP_NEXT:
            ASSERT(in->op == OP_JUMP_UNLESS || in->slot + LOOP_SLOTS <= d->slots_count);
            pops = in->op != OP_LOOP_NEXT;
            ASSERT(height == pops);
            verify(d, target, 0, heights);
            break;
        case OP_RETURN:
            ASSERT(height == 0);
            return;
        case OP_FAIL:
            return;
        }
        ASSERT(height >= pops);
        height = height - pops + pushes;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 1 << 14)
        return 0;
    struct arena arena;
    struct map definitions = { 0 };
    struct err err = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);

    bool ok = program_compile(&arena, FUNC_GO | FUNC_ALERTMANAGER, STR("f"),
                              str_of((const char *)data, size), &definitions, &err);
    ASSERT(ok ? map_get(&definitions, STR("f")) != NULL : err.line > 0);

    const struct definition *d;
    for (size_t i = 0; ok && (d = map_next(&definitions, &i)) != NULL;) {
        struct map64 heights = { 0 };
        verify(d, d->entry, 0, &heights);
        map64_deinit(&heights);
    }
    map_deinit(&definitions);
    arena_deinit(&arena);
    return 0;
}
