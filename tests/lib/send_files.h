/* Reads the files of a notification attempt synchronously, in place of the I/O driver. */
#ifndef TOCSIN_TESTS_LIB_SEND_FILES_H
#define TOCSIN_TESTS_LIB_SEND_FILES_H

#include "notify/send.h"

/* Fills at->files through at->env->read_file. Call it before the first step. */
static inline void send_files_load(struct send_attempt *at)
{
    send_list_files(at);
    for (struct send_file *f = at->files; f < at->files + at->files_count; f++) {
        struct buf text = { 0 };
        struct err *err = ARENA_NEW(at->arena, struct err);
        f->err = at->env->read_file(at->env->read_file_arg, f->path, &text, err) ? NULL : err;
        f->text = arena_str_take(at->arena, &text);
    }
}

#endif
