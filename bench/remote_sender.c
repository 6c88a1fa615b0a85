/* Sends samples by remote write to a server on the loopback address, for ./dev bench remote.
 *
 *      bench_remote_sender PORT SERIES SCRAPES
 *
 * The series resemble node_exporter's: 1000 series per target, 10 labels, and counters, gauges and
 * constants at 15 s. */
#include "base/mem.h"
#include "base/num.h"
#include "base/rng.h"
#include "base/wire/pb.h"
#include "base/wire/snappy.h"
#include "model/labels.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#define TARGET  1000
#define STEP_MS 15000
#define LABELS  10

static NORETURN void die(const char *what, const struct err *err)
{
    fprintf(stderr, "%s: %s\n", what, err->text);
    exit(1);
}

/* ---- the load ---- */

static void make_labels(struct arena *a, size_t series, struct labels *out)
{
    struct label *v = arena_alloc_array(a, LABELS, sizeof *v);
    size_t target = series / TARGET, n = series % TARGET;
    static const char *const modes[] = { "idle", "user",    "system", "iowait",
                                         "irq",  "softirq", "steal",  "nice" };
    v[0] = (struct label){ STR("__name__"), arena_printf(a, "node_metric_%zu_total", n / 8) };
    v[1] = (struct label){ STR("cluster"), STR("production-eu-west-1") };
    v[2] = (struct label){ STR("cpu"), arena_printf(a, "%zu", n % 64) };
    v[3] = (struct label){ STR("datacenter"), arena_printf(a, "dc-%zu", target % 4) };
    v[4] = (struct label){ STR("env"), STR("prod") };
    v[5] = (struct label){ STR("instance"),
                           arena_printf(a, "node-%05zu.example.internal:9100", target) };
    v[6] = (struct label){ STR("job"), STR("node-exporter") };
    v[7] = (struct label){ STR("mode"), str_c(modes[n % 8]) };
    v[8] = (struct label){ STR("pod"), arena_printf(a, "node-exporter-%05zu-x7k2p", target) };
    v[9] = (struct label){ STR("team"), STR("infrastructure") };
    *out = (struct labels){ v, LABELS };
}

struct bench {
    int64_t start;
    double *values;
    struct rng rng;
};

/* Returns the next value of series i. Half of the series are constant, a quarter increase evenly,
 * and the rest are busy counters and a few noisy gauges. */
static double next_value(struct bench *b, size_t i)
{
    double v = b->values[i];
    switch (i % 20) {
    case 0:
        return (double)rng_below(&b->rng, 100000) / 100;
    case 1:
    case 2:
    case 3:
    case 4:
        return v + (double)rng_below(&b->rng, 100);
    case 5:
    case 6:
    case 7:
    case 8:
    case 9:
        return v + 15;
    default:
        return v ? v : (double)(i % 7);
    }
}

static size_t number(const char *text)
{
    uint64_t v;
    if (!text || !num_parse_u64(str_c(text), 10, &v)) {
        fprintf(stderr, "not a number: %s\n", text ? text : "");
        exit(2);
    }
    return (size_t)v;
}

/* ---- remote write ---- */

struct client {
    int fd;
    struct buf message, body, request;
    struct arena arena;
};

static void put_series(struct bench *b, struct client *c, size_t i, int64_t t)
{
    struct labels ls;
    make_labels(&c->arena, i, &ls);
    size_t series = pb_begin(&c->message, 1);
    for (size_t k = 0; k < ls.n; k++) {
        size_t label = pb_begin(&c->message, 1);
        pb_write_str(&c->message, 1, ls.v[k].name);
        pb_write_str(&c->message, 2, ls.v[k].value);
        pb_end(&c->message, label);
    }
    b->values[i] = next_value(b, i);
    size_t sample = pb_begin(&c->message, 2);
    pb_write_f64(&c->message, 1, b->values[i]);
    pb_write_i64(&c->message, 2, t);
    pb_end(&c->message, sample);
    pb_end(&c->message, series);
}

static void post(struct client *c)
{
    char response[4096];
    buf_reset(&c->body);
    snappy_encode(buf_view(&c->message), &c->body);
    buf_reset(&c->request);
    buf_printf(&c->request,
               "POST /api/v1/write HTTP/1.1\r\nHost: localhost\r\nContent-Encoding: snappy\r\n"
               "Content-Type: application/x-protobuf\r\nX-Prometheus-Remote-Write-Version: "
               "0.1.0\r\nContent-Length: %zu\r\n\r\n",
               c->body.n);
    buf_str(&c->request, buf_view(&c->body));
    for (size_t at = 0; at < c->request.n;) {
        ssize_t n = write(c->fd, c->request.p + at, c->request.n - at);
        if (n <= 0)
            die("send", &(struct err){ .text = "connection lost" });
        at += (size_t)n;
    }

    /* The 204 response arrives in a single read. */
    ssize_t n = read(c->fd, response, sizeof response - 1);
    if (n < 12 || memcmp(response + 9, "204", 3) != 0) {
        response[n > 0 ? n : 0] = 0;
        fprintf(stderr, "send: %s\n", response);
        exit(1);
    }
}

static void send_all(struct bench *b, size_t port, size_t series, size_t scrapes)
{
    struct client c = { .fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0) };
    struct sockaddr_in to = { .sin_family = AF_INET,
                              .sin_port = htons((uint16_t)port),
                              .sin_addr = { htonl(INADDR_LOOPBACK) } };
    if (c.fd < 0 || connect(c.fd, (const struct sockaddr *)&to, sizeof to) != 0)
        die("connect", &(struct err){ .text = "no server" });
    arena_init(&c.arena, ARENA_NO_LIMIT);
    b->values = mem_alloc_array(series, sizeof *b->values);
    rng_seed(&b->rng, 1);
    for (size_t s = 0; s < scrapes; s++) {
        for (size_t from = 0; from < series; from += TARGET) {
            buf_reset(&c.message);
            arena_reset(&c.arena);
            for (size_t i = from; i < from + TARGET && i < series; i++)
                put_series(b, &c, i,
                           b->start + (int64_t)s * STEP_MS + (int64_t)(from / TARGET % STEP_MS));
            post(&c);
        }
    }
    close(c.fd);
}

int main(int argc, char **argv)
{
    if (argc != 4) {
        fprintf(stderr, "usage: bench_remote_sender PORT SERIES SCRAPES\n");
        return 2;
    }

    /* The samples start at a block boundary, eight to ten hours ago. */
    struct bench b = { .start = ((int64_t)time(NULL) - 8 * 3600) / 7200 * 7200 * 1000 };
    send_all(&b, number(argv[1]), number(argv[2]), number(argv[3]));
    return 0;
}
