/* What the process gives up for good, by the kernel's means. Each fails, and changes nothing, where the kernel does not offer it.
 *
 * Thread: main, before there is another: only threads that start later are bound. */
#ifndef TOCSIN_IO_SANDBOX_SANDBOX_H
#define TOCSIN_IO_SANDBOX_SANDBOX_H

#include "base/err.h"
#include "base/str.h"

/* Landlock (Linux 5.19): nothing is written, made or removed but files and folders below `folders` and below what links directly in them
 * point to. A folder that is not there is left out. Reading stays free. */
MUST_CHECK bool sandbox_files(const struct str *folders, size_t n, struct err *err);
/* seccomp (amd64, arm64): no programs, processes, tracing, mounts, namespaces, modules, BPF, keyrings, changes of owners and modes.
 * Such calls fail with EPERM. */
MUST_CHECK bool sandbox_calls(struct err *err);

#endif
