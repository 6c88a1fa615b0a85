/* Measures the CPU cost of processing scrape responses, without the network. There are 50 targets
 * with 2,000 series each, and a tenth of the values change between scrapes.
 *
 * - known: Responses with known series go into a store that discards them. This measures the parser
 *   and the cache.
 * - new: The same responses are seen for the first time.
 * - text: Only the parser runs, on unknown responses.
 * - stored: Responses with known series are committed to the TSDB.
 * - cold: Like stored, after the CPU caches were evicted.
 *
 * The argument "parse" runs only the first three. Any other argument is the TSDB directory. */
#include "base/mem.h"
#include "io/os/fs_posix.h"
#include "scrape/append_int.h"
#include "tsdb/tsdb.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

enum { TARGETS = 50, SERIES = 2000, PAGES = 8, ROUNDS = 40 };

static double cpu(void)
{
    struct timespec t;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static enum append_status forget(struct appender *a, series_ref *ref, const struct labels *ls,
                                 int64_t t, double v)
{
    (void)a;
    (void)ls;
    (void)t;
    (void)v;
    *ref = 1;
    return APPEND_OK;
}

static void write_page(struct buf *b, int target, int page)
{
    static const char *const methods[] = { "GET", "POST", "PUT", "DELETE" };
    for (int i = 0; i < SERIES; i++) {
        if (i % 40 == 0)
            buf_printf(b,
                       "# HELP http_requests_%d_total The number of requests.\n# TYPE "
                       "http_requests_%d_total counter\n",
                       i / 40, i / 40);
        int changes = (i * 7 + page) % 10 == 0 ? page : 0;
        buf_printf(
            b, "http_requests_%d_total{code=\"%d\",handler=\"/api/v%d/users\",method=\"%s\"} %d\n",
            i / 40, 200 + i % 10, i % 7, methods[i % 4], 1000 * target + i * 13 + changes);
    }
}

struct bench {
    struct buf pages[PAGES][TARGETS];
    struct scrape_config config;
    struct scrape_stats stats;
    struct label labels[TARGETS][2];
    char instances[TARGETS][32];
    struct scrape_cache caches[TARGETS];
    struct scrape_appender scrape_append;
    wall_ms t;
};

static void scrape(struct bench *b, struct appender *a, int target, int page)
{
    const struct scrape_append_rules rules = { .config = &b->config,
                                               .target = { b->labels[target], 2 },
                                               .schema_max = 8 };
    const struct scrape_append_input p = { .rules = &rules,
                                           .cache = &b->caches[target],
                                           .appender = a,
                                           .stats = &b->stats,
                                           .body = buf_view(&b->pages[page][target]),
                                           .t = b->t,
                                           .t_max = INT64_MAX };
    struct err err = { 0 };
    enum scrape_append_state state = SCRAPE_APPEND_MORE;
    scrape_append_begin(&b->scrape_append, &p);
    while (state == SCRAPE_APPEND_MORE)
        state = scrape_append_step(&b->scrape_append, 10000, &err);
    if (state != SCRAPE_APPEND_DONE) {
        fprintf(stderr, "scrape_page: %s\n", err.text);
        exit(1);
    }
}

static void store(struct bench *b, struct tsdb *db, int target, int page)
{
    struct appender *a;
    struct err err = { 0 };
    if (!storage_appender(tsdb_storage(db), NULL, &a, &err))
        exit(1);
    scrape(b, a, target, page);
    if (!append_commit(a, &err))
        exit(1);
}

static void use_caches(void)
{
    static volatile char memory[8 << 20];
    for (size_t i = 0; i < sizeof memory; i += 64)
        memory[i]++;
}

static void show(const char *name, double seconds, size_t bytes, double samples)
{
    printf("%-8s %.4f s per million samples, %.2f GB/s\n", name, seconds / samples * 1e6,
           (double)bytes / seconds / 1e9);
}

static void parse(struct bench *b, int target, int page)
{
    struct expfmt_parser *p = &b->scrape_append.parser;
    enum expfmt_entry entry;
    struct err err = { 0 };
    expfmt_parser_init(p, EXPFMT_SYNTAX_TEXT, buf_view(&b->pages[page][target]));
    do {
        if (!expfmt_next(p, &entry, &err))
            exit(1);
    } while (entry != EXPFMT_END);
}

static void caches_renew(struct bench *b)
{
    for (int t = 0; t < TARGETS; t++) {
        cache_deinit(&b->caches[t]);
        cache_init(&b->caches[t]);
    }
}

int main(int argc, char **argv)
{
    static const struct appender_ops ops = { .sample = forget };
    struct appender forgets = { .ops = &ops };
    struct bench *b = MEM_NEW(struct bench);
    double known = 1e9, fresh = 1e9, text = 1e9;
    size_t bytes = 0;
    scrape_append_init(&b->scrape_append, 11);
    for (int t = 0; t < TARGETS; t++) {
        snprintf(b->instances[t], sizeof b->instances[t], "host%d:9100", t);
        b->labels[t][0] = (struct label){ STR("instance"), str_c(b->instances[t]) };
        b->labels[t][1] = (struct label){ STR("job"), STR("bench") };
        cache_init(&b->caches[t]);
        for (int p = 0; p < PAGES; p++)
            write_page(&b->pages[p][t], t, p);
        bytes += b->pages[0][t].n;
    }
    for (int r = 0; r < ROUNDS; r++) {
        double from = cpu();
        for (int t = 0; t < TARGETS; t++)
            scrape(b, &forgets, t, r % PAGES);
        double took = cpu() - from;
        if (r % PAGES == 0)
            caches_renew(b);
        if (r % PAGES == 1 || r == 0)
            fresh = took < fresh ? took : fresh;
        else
            known = took < known ? took : known;
    }
    for (int r = 0; r < ROUNDS; r++) {
        double from = cpu();
        for (int t = 0; t < TARGETS; t++)
            parse(b, t, r % PAGES);
        double took = cpu() - from;
        text = took < text ? took : text;
    }
    const double samples = (double)TARGETS * SERIES;
    show("known", known, bytes, samples);
    show("new", fresh, bytes, samples);
    show("text", text, bytes, samples);
    if (argc > 1 && str_eq(str_c(argv[1]), STR("parse")))
        return 0;
    caches_renew(b);
    char dir[] = "/tmp/scrape_page.XXXXXX";
    struct tsdb *db;
    struct err err = { 0 };
    const struct tsdb_options o = { .fs = fs_posix(),
                                    .dir = argc > 1 ? str_c(argv[1]) : str_c(mkdtemp(dir)),
                                    .seed = 3,
                                    .compression = TSDB_SNAPPY };
    b->t = (wall_ms)time(NULL) * 1000;
    if (!tsdb_open(&o, b->t, &db, &err)) {
        fprintf(stderr, "scrape_page: %s\n", err.text);
        return 1;
    }
    for (int cold = 0; cold < 2; cold++) {
        double all = 0;
        for (int r = 0; r < 2 * ROUNDS; r++) {
            b->t += 15000;
            for (int t = 0; t < TARGETS; t++) {
                if (cold)
                    use_caches();
                double from = cpu();
                store(b, db, t, r % PAGES);
                all += r ? cpu() - from : 0;
            }
        }
        show(cold ? "cold" : "stored", all / (2 * ROUNDS - 1), bytes, samples);
    }
    tsdb_close(db);
    return 0;
}
