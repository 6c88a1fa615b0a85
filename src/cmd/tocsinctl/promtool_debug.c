/* The `debug` subcommands, which download a server's metrics and Go profiles into debug.tar.gz. An
 * endpoint that the server does not provide is skipped with a warning. */
#include "cmd/tocsinctl/promtool_int.h"

#include "base/wire/gzip.h"
#include "io/os/fs_posix.h"

#include <stdio.h>

#define ARCHIVE     "debug.tar.gz"
#define TAR_BLOCK   512
#define PROFILE_MAX ((size_t)256 << 20)

/* Two of the profiles take 30 seconds each. */
#define TIMEOUT_NS INT64_C(120000000000)

enum { PROFILES = 1, METRICS = 2 };
static const struct endpoint {
    int group;
    bool gzipped; /* The response is gzipped and is stored decompressed. */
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

/* Appends a file in the POSIX ustar format: a header, the contents, and zeros up to the next block.
 * The header checksum is computed with its own field set to spaces. */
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

/* Downloads one endpoint into the archive. A status other than 200 is only a warning. */
static bool collect(struct ctl *c, const struct endpoint *e, struct buf *tar)
{
    struct ctl_response response;
    struct buf plain = { 0 };

    buf_printf(&c->out, "collecting: %.*s%s\n", STR_ARG(ctl_server_url(c, c->f.p.server)), e->path);
    if (!ctl_http(c, "GET", c->f.p.server, str_c(e->path), STR_EMPTY, STR_EMPTY, &response))
        return err_wrap(&c->err, "error executing HTTP request");
    if (response.status != 200) {
        promtool_eprintf(c, "  WARNING: skipped because the server returned status %d\n",
                         response.status);
        return true;
    }

    struct str bytes = response.body;
    bool compressed = e->gzipped && str_starts(bytes, STR("\x1f\x8b"));
    bool ok = !compressed || gzip_decode(bytes, PROFILE_MAX, &plain, &c->err) ||
              err_wrap(&c->err, "error post-processing HTTP response body");
    if (ok)
        add_file(tar, e->file, compressed ? buf_view(&plain) : bytes);
    buf_deinit(&plain);
    return ok;
}

/* Writes an archive with the endpoints in `groups`, and returns the exit code. */
static int write_archive(struct ctl *c, int groups)
{
    struct buf tar = { 0 }, compressed = { 0 };
    if (!ctl_default_server(c, &c->f.p.server, NULL, "required argument 'server' not provided"))
        return ctl_fail(c);

    bool ok = true;
    c->f.timeout_ns = TIMEOUT_NS;
    for (size_t i = 0; ok && i < ARRAY_LEN(endpoints); i++)
        ok = !(endpoints[i].group & groups) || collect(c, &endpoints[i], &tar);

    buf_fill(&tar, '\0', (size_t)2 * TAR_BLOCK);
    if (ok) {
        gzip_encode(buf_view(&tar), -1, &compressed);
        ok = fs_replace_file(fs_posix(), STR(ARCHIVE), buf_view(&compressed), &c->err);
    }
    buf_deinit(&tar);
    buf_deinit(&compressed);

    if (!ok)
        return ctl_fail_in(c, "error completing debug command");
    buf_c(&c->out, "Compiling debug information complete, all files written in \"" ARCHIVE "\".\n");
    return 0;
}

int promtool_debug_pprof(struct ctl *c)
{
    return write_archive(c, PROFILES);
}

int promtool_debug_metrics(struct ctl *c)
{
    return write_archive(c, METRICS);
}

int promtool_debug_all(struct ctl *c)
{
    return write_archive(c, PROFILES | METRICS);
}
