/* Watches a directory with a libuv file system event handle. */
#include "io/os/dir_watch.h"

#include "base/mem.h"

#include <uv.h>

struct dir_watch {
    uv_fs_event_t event; /* Must be first, because callbacks cast the handle to this struct. */
    struct loop *loop;
    void (*changed)(void *arg);
    void *arg;
};

static void on_event(uv_fs_event_t *event, const char *name, int events, int status)
{
    struct dir_watch *watch = (struct dir_watch *)event;
    (void)name;
    (void)events;
    (void)status;
    loop_iteration_begin(watch->loop);
    watch->changed(watch->arg);
}

static void on_close(uv_handle_t *handle)
{
    mem_free(handle);
}

struct dir_watch *dir_watch_new(struct loop *loop, struct str dir, void (*changed)(void *arg),
                                void *arg, struct err *err)
{
    struct dir_watch *watch = MEM_NEW(struct dir_watch);
    watch->loop = loop;
    watch->changed = changed;
    watch->arg = arg;
    char *path = mem_alloc(dir.n + 1);
    memcpy(path, dir.p, dir.n);
    int rc = uv_fs_event_init(loop_uv(loop), &watch->event);
    ASSERT(rc == 0);
    rc = uv_fs_event_start(&watch->event, on_event, path, 0);
    mem_free(path);
    if (rc == 0)
        return watch;

    err_errno(err, -rc, "watch %.*s", STR_ARG(dir));
    dir_watch_free(watch);
    return NULL;
}

void dir_watch_free(struct dir_watch *watch)
{
    if (watch)
        uv_close((uv_handle_t *)&watch->event, on_close);
}
