/* Passes descriptors as SCM_RIGHTS control messages; see unix(7) and cmsg(3). */
#include "io/sandbox/fd_passing.h"

#include "base/compiler.h"

#include <stdint.h>
#include <string.h>
#include <sys/socket.h>

struct control {
    _Alignas(struct cmsghdr) char bytes[CMSG_SPACE(FD_PASSING_MAX * sizeof(int))];
};

bool fd_passing_send(int sock, const void *bytes, size_t size, const int *fds, size_t count)
{
    ASSERT(size > 0 && count <= FD_PASSING_MAX);
    struct control control = { 0 };
    struct iovec iov = { discard_const(bytes), size };
    struct msghdr message = { .msg_iov = &iov, .msg_iovlen = 1 };

    if (count) {
        const struct cmsghdr rights = { .cmsg_len = CMSG_LEN(count * sizeof(int)),
                                        .cmsg_level = SOL_SOCKET,
                                        .cmsg_type = SCM_RIGHTS };
        memcpy(control.bytes, &rights, sizeof rights);
        memcpy(control.bytes + CMSG_LEN(0), fds, count * sizeof(int));
        message.msg_control = control.bytes;
        message.msg_controllen = CMSG_SPACE(count * sizeof(int));
    }
    return sendmsg(sock, &message, MSG_NOSIGNAL) > 0;
}

ssize_t fd_passing_receive(int sock, void *bytes, size_t size, int *fds, size_t count)
{
    ASSERT(count <= FD_PASSING_MAX);
    struct control control = { 0 };
    struct iovec iov = { bytes, size };

    /* The length is not padded, so the kernel discards any descriptors beyond `count`. */
    struct msghdr message = { .msg_iov = &iov,
                              .msg_iovlen = 1,
                              .msg_control = control.bytes,
                              .msg_controllen = CMSG_LEN(count * sizeof(int)) };
    for (size_t i = 0; i < count; i++)
        fds[i] = -1;

    ssize_t n = recvmsg(sock, &message, MSG_CMSG_CLOEXEC);
    struct cmsghdr header;
    memcpy(&header, control.bytes, sizeof header);
    if (n >= 0 && header.cmsg_level == SOL_SOCKET && header.cmsg_type == SCM_RIGHTS &&
        header.cmsg_len > CMSG_LEN(0))
        memcpy(fds, control.bytes + CMSG_LEN(0), header.cmsg_len - CMSG_LEN(0));
    return n;
}
