/* The `debug` subcommands, which download a server's metrics and Go profiles into debug.tar.gz. An
 * endpoint that the server does not provide is skipped with a warning. */
#include "cmd/tocsinctl/compat/promtool_int.h"

#include "base/wire/gzip.h"
#include "io/os/fs_posix.h"

#include <stdio.h>

#define ARCHIVE           "debug.tar.gz"
#define GZIP_MAGIC        "\x1f\x8b"
#define TAR_BLOCK         512
#define PROFILE_BYTES_MAX ((size_t)256 << 20)

/* Two of the profiles take 30 seconds each. */
#define TIMEOUT_NS INT64_C(120000000000)

struct debug_flags {
    struct str server;
};

static const struct command_arg debug_args[] = {
    ARG(struct debug_flags, server, "server", /*repeated=*/false, SERVER_ARG),
};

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

/* The header of a file in the archive. Numbers are octal text. */
struct ustar_header {
    char name[100], mode[8], uid[8], gid[8], size[12], mtime[12], checksum[8];
    char type, link_name[100], magic[6], version[2];
    char unused[247];
};
_Static_assert(sizeof(struct ustar_header) == TAR_BLOCK, "a header fills one block");

/* Appends a file in the POSIX ustar format: a header, the contents, and zeros up to the next block.
 * The header checksum is computed with its own field set to spaces. */
static void add_file(struct buf *tar, const char *name, struct str bytes)
{
    struct ustar_header header = { .mode = "0000644",
                                   .uid = "0000000",
                                   .gid = "0000000",
                                   .mtime = "00000000000",
                                   .type = '0',
                                   .magic = "ustar",
                                   .version = { '0', '0' } };
    snprintf(header.name, sizeof header.name, "%s", name);
    snprintf(header.size, sizeof header.size, "%011llo", (unsigned long long)bytes.n);

    unsigned sum = 0;
    memset(header.checksum, ' ', sizeof header.checksum);
    for (size_t i = 0; i < sizeof header; i++)
        sum += ((const unsigned char *)&header)[i];
    snprintf(header.checksum, sizeof header.checksum, "%06o", sum);

    buf_append(tar, &header, sizeof header);
    buf_str(tar, bytes);
    buf_fill(tar, '\0', (TAR_BLOCK - bytes.n % TAR_BLOCK) % TAR_BLOCK);
}

/* Downloads one endpoint into the archive. A status other than 200 is only a warning. */
static bool collect(struct ctl *ctl, struct str server, const struct endpoint *endpoint,
                    struct buf *tar)
{
    struct ctl_response response;
    struct buf plain = { 0 };

    buf_printf(&ctl->out, "collecting: %.*s%s\n", STR_ARG(ctl_server_url(ctl, server)),
               endpoint->path);
    if (!ctl_http(ctl, "GET", server, str_c(endpoint->path), /*body=*/STR_EMPTY,
                  /*content_type=*/STR_EMPTY, &response))
        return err_wrap(&ctl->err, "error executing HTTP request");
    if (response.status != 200) {
        promtool_eprintf(ctl, "  WARNING: skipped because the server returned status %d\n",
                         response.status);
        return true;
    }

    struct str bytes = response.body;
    bool compressed = endpoint->gzipped && str_starts(bytes, STR(GZIP_MAGIC));
    bool ok = !compressed || gzip_decode(bytes, PROFILE_BYTES_MAX, &plain, &ctl->err) ||
              err_wrap(&ctl->err, "error post-processing HTTP response body");
    if (ok)
        add_file(tar, endpoint->file, compressed ? buf_view(&plain) : bytes);
    buf_deinit(&plain);
    return ok;
}

/* Writes an archive with the endpoints in `groups`, and returns the exit code. */
static int write_archive(struct ctl *ctl, const struct debug_flags *flags, int groups)
{
    struct buf tar = { 0 }, compressed = { 0 };
    struct str server = flags->server;
    if (!ctl_default_server(ctl, &server, /*fallback=*/NULL,
                            "required argument 'server' not provided"))
        return ctl_fail(ctl);

    bool ok = true;
    ctl->flags.timeout_ns = TIMEOUT_NS;
    for (size_t i = 0; ok && i < ARRAY_LEN(endpoints); i++)
        ok = !(endpoints[i].group & groups) || collect(ctl, server, &endpoints[i], &tar);

    buf_fill(&tar, '\0', (size_t)2 * TAR_BLOCK); /* Two empty blocks end the archive. */
    if (ok) {
        gzip_encode(buf_view(&tar), /*level=*/-1, &compressed);
        ok = fs_replace_file(fs_posix(), STR(ARCHIVE), buf_view(&compressed), &ctl->err);
    }
    buf_deinit(&tar);
    buf_deinit(&compressed);

    if (!ok)
        return ctl_fail_in(ctl, "error completing debug command");
    buf_c(&ctl->out,
          "Compiling debug information complete, all files written in \"" ARCHIVE "\".\n");
    return 0;
}

static int run_debug_pprof(struct ctl *ctl)
{
    return write_archive(ctl, ctl->command_flags, PROFILES);
}

static const struct command debug_pprof_command = {
    .name = "pprof",
    .run = run_debug_pprof,
    .values_bytes = sizeof(struct debug_flags),
    ARGS(debug_args),
    .help = "Save the Go profiles of a Prometheus server.\n\n"
            "This takes about a minute. A tocsin server has no such profiles.",
    .examples = "% debug pprof --url=http://localhost:9090",
};

static int run_debug_metrics(struct ctl *ctl)
{
    return write_archive(ctl, ctl->command_flags, METRICS);
}

static const struct command debug_metrics_command = {
    .name = "metrics",
    .run = run_debug_metrics,
    .values_bytes = sizeof(struct debug_flags),
    ARGS(debug_args),
    .help = "Save the server's /metrics response.",
    .examples = "% debug metrics --url=http://localhost:9090",
};

static int run_debug_all(struct ctl *ctl)
{
    return write_archive(ctl, ctl->command_flags, PROFILES | METRICS);
}

static const struct command debug_all_command = {
    .name = "all",
    .run = run_debug_all,
    .values_bytes = sizeof(struct debug_flags),
    ARGS(debug_args),
    .help = "Save the metrics and any profiles.",
    .examples = "% debug all --url=http://localhost:9090",
};

const struct command debug_command = {
    .name = "debug",
    COMMANDS(&debug_pprof_command, &debug_metrics_command, &debug_all_command),
    .help = "Save a server's diagnostics in debug.tar.gz.",
    .examples = "% debug all --url=http://localhost:9090",
};
