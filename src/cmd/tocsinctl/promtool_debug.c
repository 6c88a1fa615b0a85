/* promtool debug: what a server says of itself, as one archive. Profiles are Go's; a server that has none is told of and the
 * archive has the rest. */
#include "cmd/tocsinctl/promtool_int.h"

#include "base/wire/gzip.h"
#include "io/os/fs_posix.h"

#include <stdio.h>

#define ARCHIVE     "debug.tar.gz"
#define TAR_BLOCK   512
#define PROFILE_MAX ((size_t)256 << 20)
#define TIMEOUT_NS  INT64_C(120000000000) /* two profiles take 30 s each */

enum { PROFILES = 1, METRICS = 2 };
static const struct endpoint {
    int group;
    bool packed; /* by gzip, and kept without */
    const char *path, *file;
} endpoints[] = {
    { PROFILES, true, "/debug/pprof/profile?seconds=30", "cpu.pb" },
    { PROFILES, true, "/debug/pprof/block", "block.pb" },
    { PROFILES, true, "/debug/pprof/goroutine", "goroutine.pb" },
    { PROFILES, true, "/debug/pprof/heap", "heap.pb" },
    { PROFILES, true, "/debug/pprof/mutex", "mutex.pb" },
    { PROFILES, true, "/debug/pprof/threadcreate", "threadcreate.pb" },
    { PROFILES, false, "/debug/pprof/trace?seconds=30", "trace.pb" },
    { METRICS, false, "/metrics", "metrics.txt" },
};

/* A ustar header, its sum over itself with the sum's place blank, the bytes, and zeros to the next block. */
static void add_file(struct buf *tar, const char *name, struct str bytes)
{
    char header[TAR_BLOCK] = { 0 };
    unsigned sum = 0;
    snprintf(header, 100, "%s", name);
    snprintf(header + 100, 8, "%07o", 0644U);
    snprintf(header + 108, 8, "%07o", 0U);
    snprintf(header + 116, 8, "%07o", 0U);
    snprintf(header + 124, 12, "%011llo", (unsigned long long)bytes.n);
    snprintf(header + 136, 12, "%011o", 0U);
    memset(header + 148, ' ', 8);
    header[156] = '0';
    memcpy(header + 257,
           "ustar\0"
           "00",
           8);
    for (size_t i = 0; i < TAR_BLOCK; i++)
        sum += (unsigned char)header[i];
    snprintf(header + 148, 8, "%06o", sum);
    buf_append(tar, header, TAR_BLOCK);
    buf_str(tar, bytes);
    buf_fill(tar, '\0', (TAR_BLOCK - bytes.n % TAR_BLOCK) % TAR_BLOCK);
}

static bool collect(struct ctl *c, const struct endpoint *e, struct buf *tar)
{
    struct ctl_answer answer;
    struct buf plain = { 0 };
    buf_printf(&c->out, "collecting: %.*s%s\n", STR_ARG(ctl_server_url(c, c->f.p.server)), e->path);
    if (!ctl_http(c, "GET", c->f.p.server, str_c(e->path), STR_EMPTY, STR_EMPTY, &answer))
        return err_wrap(&c->err, "error executing HTTP request");
    if (answer.status != 200) {
        promtool_complain(c, "  WARNING: status %d, left out\n", answer.status);
        return true;
    }
    struct str bytes = answer.body;
    bool packed = e->packed && str_starts(bytes, STR("\x1f\x8b"));
    bool ok = !packed || gzip_decode(bytes, PROFILE_MAX, &plain, &c->err) ||
              err_wrap(&c->err, "error post-processing HTTP response body");
    if (ok)
        add_file(tar, e->file, packed ? buf_view(&plain) : bytes);
    buf_deinit(&plain);
    return ok;
}

static int debug(struct ctl *c, int groups)
{
    struct buf tar = { 0 }, packed = { 0 };
    bool ok = true;
    c->f.timeout_ns = TIMEOUT_NS;
    for (size_t i = 0; ok && i < ARRAY_LEN(endpoints); i++)
        ok = !(endpoints[i].group & groups) || collect(c, &endpoints[i], &tar);
    buf_fill(&tar, '\0', (size_t)2 * TAR_BLOCK);
    if (ok) {
        gzip_encode(buf_view(&tar), -1, &packed);
        ok = fs_replace_file(fs_posix(), STR(ARCHIVE), buf_view(&packed), &c->err);
    }
    buf_deinit(&tar);
    buf_deinit(&packed);
    if (!ok)
        return ctl_fail_in(c, "error completing debug command");
    buf_c(&c->out, "Compiling debug information complete, all files written in \"" ARCHIVE "\".\n");
    return 0;
}

int promtool_debug_pprof(struct ctl *c)
{
    return debug(c, PROFILES);
}

int promtool_debug_metrics(struct ctl *c)
{
    return debug(c, METRICS);
}

int promtool_debug_all(struct ctl *c)
{
    return debug(c, PROFILES | METRICS);
}
