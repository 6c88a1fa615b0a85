/* Builds the Landlock ruleset and the seccomp filter.
 *
 * The filter is a denylist. The system calls used by the C library, NSS modules and the TLS library
 * vary between machines, so with an allowlist a library upgrade could stop notifications. */
#include "io/sandbox/sandbox.h"

#include "base/buf.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/landlock.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool no_new_privileges(struct err *err)
{
    return prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) == 0 || err_errno(err, errno, "prctl");
}

/* ---- files ---- */

#ifndef LANDLOCK_ACCESS_FS_TRUNCATE
#define LANDLOCK_ACCESS_FS_TRUNCATE (1ULL << 14)
#endif
#define MAY(what) LANDLOCK_ACCESS_FS_##what
#define ALLOWED_IN_DIRS                                                                            \
    (MAY(WRITE_FILE) | MAY(MAKE_REG) | MAY(MAKE_DIR) | MAY(REMOVE_FILE) | MAY(REMOVE_DIR) |        \
     MAY(REFER))
#define ALWAYS_DENIED                                                                              \
    (MAY(EXECUTE) | MAY(MAKE_SYM) | MAY(MAKE_CHAR) | MAY(MAKE_BLOCK) | MAY(MAKE_SOCK) |            \
     MAY(MAKE_FIFO))

enum { ABI_REFER = 2, ABI_TRUNCATE = 3 };

static bool add_path_rule(int rules, int dir, const char *name, uint64_t rights, struct err *err)
{
    int fd = openat(dir, name, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return true;
    const struct landlock_path_beneath_attr rule = { .allowed_access = rights, .parent_fd = fd };
    bool ok = syscall(SYS_landlock_add_rule, rules, LANDLOCK_RULE_PATH_BENEATH, &rule, 0) == 0 ||
              err_errno(err, errno, "landlock_add_rule");
    close(fd);
    return ok;
}

/* Grants rights below the directory and below the targets of symbolic links in it, such as a WAL on
 * a separate disk. */
static bool allow_dir(int rules, struct str dir_path, uint64_t rights, struct err *err)
{
    struct buf name = { 0 };
    buf_printf(&name, "%.*s", STR_ARG(dir_path));
    DIR *d = dir_path.n ? opendir(name.p) : NULL;
    buf_deinit(&name);
    if (!d)
        return true;
    bool ok = add_path_rule(rules, dirfd(d), ".", rights, err);
    for (const struct dirent *e; ok && (e = readdir(d)) != NULL;)
        if (e->d_type != DT_DIR && e->d_name[0] != '.')
            ok = add_path_rule(rules, dirfd(d), e->d_name, rights, err);
    closedir(d);
    return ok;
}

bool sandbox_files(const struct str *dirs, size_t n, struct err *err)
{
    long abi = syscall(SYS_landlock_create_ruleset, NULL, 0L, LANDLOCK_CREATE_RULESET_VERSION);
    if (abi < 0)
        return err_errno(err, errno, "landlock_create_ruleset");
    if (abi < ABI_REFER)
        return err_set(
            err, ERR_UNAVAILABLE,
            "this kernel's Landlock would forbid the hard links that snapshots are made of");
    uint64_t rights = ALLOWED_IN_DIRS | (abi >= ABI_TRUNCATE ? MAY(TRUNCATE) : 0);
    const struct landlock_ruleset_attr handled = { .handled_access_fs = rights | ALWAYS_DENIED };
    int rules = (int)syscall(SYS_landlock_create_ruleset, &handled, sizeof handled, 0);
    if (rules < 0)
        return err_errno(err, errno, "landlock_create_ruleset");

    bool ok = true;
    for (size_t i = 0; ok && i < n; i++)
        ok = allow_dir(rules, dirs[i], rights, err);
    ok = ok && no_new_privileges(err) &&
         (syscall(SYS_landlock_restrict_self, rules, 0) == 0 ||
          err_errno(err, errno, "landlock_restrict_self"));
    close(rules);
    return ok;
}

/* ---- calls ---- */

#if defined(__x86_64__) && defined(__LP64__)
#define OWN_ARCH AUDIT_ARCH_X86_64
#elif defined(__AARCH64EL__)
#define OWN_ARCH AUDIT_ARCH_AARCH64
#endif

#ifdef OWN_ARCH

#ifndef SYS_fchmodat2
#define SYS_fchmodat2 452
#endif

/* Higher system call numbers are rejected. Newer calls (setxattrat, open_tree_attr) and the x32 ABI
 * would provide blocked operations under other numbers. */
#define LAST_KNOWN SYS_fchmodat2

#define LOAD(field)           BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))
#define IF(test, k, then)     BPF_JUMP(BPF_JMP | (test) | BPF_K, k, 0, 1), then
#define UNLESS(test, k, then) BPF_JUMP(BPF_JMP | (test) | BPF_K, k, 1, 0), then
#define FAIL(code)            BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | (code))
#define PASS                  BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)
#define NO(call)              IF(BPF_JEQ, SYS_##call, FAIL(EPERM))

/* Rejects the creation of set-user-ID and set-group-ID files. The mode argument follows the flags
 * argument and applies only with O_CREAT or O_TMPFILE. */
#define NO_SET_ID(call, flags)                                                                     \
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_##call, 0, 7), LOAD(args[flags]),                      \
        UNLESS(BPF_JSET, O_CREAT | (O_TMPFILE & ~O_DIRECTORY), PASS), LOAD(args[(flags) + 1]),     \
        IF(BPF_JSET, S_ISUID | S_ISGID, FAIL(EPERM)), PASS

bool sandbox_calls(struct err *err)
{
    struct sock_filter filter[] = {
        LOAD(arch),
        UNLESS(BPF_JEQ, OWN_ARCH, FAIL(ENOSYS)),
        LOAD(nr),
        IF(BPF_JGT, LAST_KNOWN, FAIL(ENOSYS)),
        NO(execve),
        NO(execveat),
        NO(ptrace),
        NO(process_vm_readv),
        NO(process_vm_writev),
        NO(pidfd_getfd),
        NO(perf_event_open),
        NO(mount),
        NO(umount2),
        NO(pivot_root),
        NO(chroot),
        NO(fsopen),
        NO(fspick),
        NO(open_tree),
        NO(move_mount),
        NO(mount_setattr),
        NO(unshare),
        NO(setns),
        NO(open_by_handle_at),
        NO(init_module),
        NO(finit_module),
        NO(delete_module),
        NO(kexec_load),
        NO(kexec_file_load),
        NO(reboot),
        NO(acct),
        NO(swapon),
        NO(swapoff),
        NO(bpf),
        NO(userfaultfd),
        NO(io_uring_setup),
        NO(add_key),
        NO(request_key),
        NO(keyctl),
        /* Landlock does not restrict the following calls. */
        NO(fchmod),
        NO(fchmodat),
        NO(fchmodat2),
        NO(fchown),
        NO(fchownat),
        NO(setxattr),
        NO(lsetxattr),
        NO(fsetxattr),
        NO(removexattr),
        NO(lremovexattr),
        NO(fremovexattr),
        NO(mknodat),
        NO_SET_ID(openat, 2),
        IF(BPF_JEQ, SYS_openat2, FAIL(ENOSYS)),
#ifdef __x86_64__
        NO(chmod),
        NO(chown),
        NO(lchown),
        NO(fork),
        NO(vfork),
        NO(iopl),
        NO(ioperm),
        NO(modify_ldt),
        NO(mknod),
        NO(creat),
        NO_SET_ID(open, 1),
#endif

        /* Allow clone only for threads. A filter cannot read the flags of clone3, so ENOSYS makes
         * the C library fall back to clone. */
        IF(BPF_JEQ, SYS_clone3, FAIL(ENOSYS)),
        UNLESS(BPF_JEQ, SYS_clone, PASS),
        LOAD(args[0]),
        IF(BPF_JSET, CLONE_THREAD, PASS),
        FAIL(EPERM),
    };
    const struct sock_fprog program = { ARRAY_LEN(filter), filter };
    return no_new_privileges(err) &&
           (prctl(PR_SET_SECCOMP, (long)SECCOMP_MODE_FILTER, &program) == 0 ||
            err_errno(err, errno, "seccomp"));
}

#else

bool sandbox_calls(struct err *err)
{
    return err_set(err, ERR_UNAVAILABLE, "there is no filter for this processor");
}

#endif
