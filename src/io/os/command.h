/* Runs another program and collects its output without blocking the event loop.
 *
 * The program runs in a process group of its own, with /dev/null as its standard input and no other
 * inherited descriptors. If it exceeds a limit or is cancelled, the whole group is killed. The
 * sandbox forbids starting programs, so there every command fails.
 *
 * These functions and the callback run on the thread of the event loop. */
#ifndef TOCSIN_IO_OS_COMMAND_H
#define TOCSIN_IO_OS_COMMAND_H

#include "base/err.h"
#include "base/str.h"

struct command;
struct loop;

#define COMMAND_OUTPUT_BYTES_MAX ((size_t)1 << 20)

struct command_options {
    /* The program and its arguments. A program name without a slash is searched in PATH. */
    struct str_list arguments;

    /* "NAME=value" entries that extend or override the environment of this process. Among entries
     * with the same name, the last one applies. */
    struct str_list environment;
    int64_t timeout_ms;

    /* Receives the standard output, which is valid during the call. err->code is ERR_NONE if the
     * program exited with status 0. Otherwise the message includes the start of its standard error.
     * The command is freed after the call. */
    void (*done)(void *arg, struct str output, const struct err *err);
    void *arg;
};

/* Starts a command and copies the options. done is not called before this function returns. */
struct command *command_start(struct loop *loop, const struct command_options *options);

/* Kills and frees a command whose callback has not been called yet. Accepts NULL. */
void command_cancel(struct command *command);

#endif
