#include "io/os/dir_watch.h"

#include "base/mem.h"

#include <uv.h>

struct folder_watch {
    uv_fs_event_t event; /* first: libuv closes it later */
    struct loop *loop;
    void (*changed)(void *arg);
    void *arg;
};

static void on_event(uv_fs_event_t *event, const char *name, int events, int status)
{
    struct folder_watch *w = (struct folder_watch *)event;
    (void)name;
    (void)events;
    (void)status;
    loop_turn_begin(w->loop);
    w->changed(w->arg);
}

static void on_close(uv_handle_t *handle)
{
    mem_free(handle);
}

struct folder_watch *folder_watch_new(struct loop *l, struct str folder, void (*changed)(void *arg),
                                      void *arg, struct err *err)
{
    struct folder_watch *w = MEM_NEW(struct folder_watch);
    w->loop = l;
    w->changed = changed;
    w->arg = arg;
    char *path = mem_alloc(folder.n + 1);
    memcpy(path, folder.p, folder.n);
    int rc = uv_fs_event_init(loop_uv(l), &w->event);
    ASSERT(rc == 0);
    rc = uv_fs_event_start(&w->event, on_event, path, 0);
    mem_free(path);
    if (rc == 0)
        return w;
    err_errno(err, -rc, "watch %.*s", STR_ARG(folder));
    folder_watch_free(w);
    return NULL;
}

void folder_watch_free(struct folder_watch *w)
{
    if (w)
        uv_close((uv_handle_t *)&w->event, on_close);
}
