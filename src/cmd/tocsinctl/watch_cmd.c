/* The subcommands `alert watch` and `cluster watch`, which poll the server. They redraw the screen
 * on a terminal, and otherwise print one line per change.
 *
 * Only the previous and the current result are kept, each in its own arena, so memory use does not
 * grow over time. Both are sorted by key, and one pass over them finds the added, changed and
 * removed items.
 *
 * If the first poll fails, the command exits, because the URL or the matchers are probably wrong. A
 * later failure is reported on stderr once, until a poll succeeds again. */
#include "base/mem.h"
#include "cmd/tocsinctl/alerts_int.h"
#include "cmd/tocsinctl/ctl.h"

#include "base/json/writer.h"
#include "base/url/url.h"
#include "io/os/clock_io.h"
#include "model/gotime.h"

#include <poll.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <unistd.h>

struct item {
    struct str key;   /* Identifies the item across polls. */
    struct str value; /* The state. A different value is reported as a change. */
    struct str text;  /* The description in text output. */
    struct str raw;   /* The description in JSON output. */
};

struct items {
    struct item *v;
    size_t n, capacity;
    struct str screen; /* The full text to draw on a terminal. */
};

struct watch {
    /* Polls the server once. Allocates the items in c->arena. */
    bool (*fetch)(struct ctl *c, struct items *out);
    const char *noun; /* The key of the item in JSON output. */
};

static int by_key(const void *a, const void *b)
{
    return str_cmp(((const struct item *)a)->key, ((const struct item *)b)->key);
}

static void print_change(struct ctl *c, const struct watch *w, struct str now, const char *sign,
                         const char *event, const struct item *i)
{
    if (!str_eq(c->f.output, STR("json"))) {
        struct str text = ctl_one_line(c->arena, i->text);
        buf_printf(&c->out, "%.*s  %s  %.*s%s%.*s\n", STR_ARG(now), sign, STR_ARG(i->value),
                   i->value.n ? "  " : "", STR_ARG(text));
        return;
    }

    struct json_writer j;
    json_writer_init(&j, &c->out);
    jw_object(&j);
    jw_kv(&j, STR("at"), now);
    jw_kv(&j, STR("event"), str_c(event));
    jw_kv(&j, STR("state"), i->value);
    jw_key(&j, str_c(w->noun));
    jw_raw(&j, i->raw);
    jw_object_end(&j);
    buf_byte(&c->out, '\n');
}

/* Prints the differences between two results that are sorted by key. */
static void print_changes(struct ctl *c, const struct watch *w, struct str now,
                          const struct items *old, const struct items *new)
{
    size_t i = 0, k = 0;
    while (i < old->n || k < new->n) {
        int order = i >= old->n ? 1 : k >= new->n ? -1 : str_cmp(old->v[i].key, new->v[k].key);
        if (order < 0) {
            print_change(c, w, now, "-", "gone", &old->v[i++]);
        } else if (order > 0) {
            print_change(c, w, now, "+", "new", &new->v[k++]);
        } else {
            if (!str_eq(old->v[i].value, new->v[k].value))
                print_change(c, w, now, "~", "changed", &new->v[k]);
            i++;
            k++;
        }
    }
}

static struct str now_text(struct ctl *c)
{
    struct buf b = { 0 };
    struct wire_time now = clock_wall();
    if (str_eq(c->f.output, STR("json")))
        rfc3339_write_ms(&b, now);
    else
        go_time_format(&b, STR("2006-01-02 15:04:05 MST"), &(struct go_time){ .t = now });
    return arena_str_take(c->arena, &b);
}

/* Returns the height of the terminal, or 0 if it is unknown. */
static size_t terminal_lines(void)
{
    struct winsize size = { 0 };
    return ioctl(1, TIOCGWINSZ, &size) == 0 ? size.ws_row : 0;
}

/* Redraws the terminal. If the table is too long, keeps its header and its last lines, which show
 * the newest alerts. Line wrapping is turned off while drawing. */
static void draw(struct buf *out, struct str now, struct str screen, size_t lines_max)
{
    struct str rest = screen, line;
    size_t lines = 0, number = 0, omitted = 0;

    while (rest.n && str_split(&rest, '\n', &line))
        lines++;

    /* Reserve lines for the time, a blank line, the cursor and the count of omitted lines. */
    if (lines_max > 6 && lines + 3 > lines_max)
        omitted = lines + 4 - lines_max;

    buf_printf(out, "\033[?7l\033[H\033[2J%.*s\n\n", STR_ARG(now));
    for (rest = screen; rest.n && str_split(&rest, '\n', &line); number++) {
        if (omitted && number == 1)
            buf_printf(out, "... %zu more\n", omitted);
        if (number == 0 || number > omitted) {
            ctl_escape_controls(out, line);
            buf_byte(out, '\n');
        }
    }
    buf_c(out, "\033[?7h");
}

/* Writes the result of a poll to stdout. */
static void show(struct ctl *c, const struct watch *w, const struct items *old,
                 const struct items *new)
{
    struct str now = now_text(c);
    if (isatty(1) && !str_eq(c->f.output, STR("json")))
        draw(&c->out, now, new->screen, terminal_lines());
    else
        print_changes(c, w, now, old, new);

    fwrite(c->out.p ? c->out.p : "", 1, c->out.n, stdout);
    fflush(stdout);
    buf_reset(&c->out);
}

#define PAUSE_MS_MAX 86400000

/* Sleeps for `ms` milliseconds. Returns false as soon as the reader of stdout closes it, which
 * poll() detects without a write. */
static bool sleep_unless_closed(int64_t ms)
{
    struct pollfd reader = { .fd = 1 };
    return poll(&reader, 1, (int)(ms < 1 ? 1 : ms > PAUSE_MS_MAX ? PAUSE_MS_MAX : ms)) <= 0;
}

/* Polls until --count is reached or stdout is closed. Returns the exit code. */
static int run_watch(struct ctl *c, const struct watch *w)
{
    struct arena arenas[2];
    struct items items[2] = { { .n = 0 }, { .n = 0 } };
    struct arena *saved_arena = c->arena;
    size_t current = 0;
    bool failing = false;
    int code = 0;
    int64_t pause_ms = c->f.watch_interval_ns / 1000000;

    if (!ctl_connect(c))
        return ctl_fail(c);

    arena_init(&arenas[0], ARENA_NO_LIMIT);
    arena_init(&arenas[1], ARENA_NO_LIMIT);
    for (int64_t polls = 1; c->f.watch_polls == 0 || polls <= c->f.watch_polls; polls++) {
        size_t next = 1 - current;
        struct items fresh = { .n = 0 };
        arena_reset(&arenas[next]);
        c->arena = &arenas[next];
        ctl_client_reset_deadline(c);

        if (w->fetch(c, &fresh)) {
            if (failing)
                fprintf(stderr, "%s: server is responding again\n", c->name);
            failing = false;
            mem_sort(fresh.v, fresh.n, sizeof *fresh.v, by_key);
            show(c, w, &items[current], &fresh);
            items[next] = fresh;
            current = next;
        } else if (polls == 1) {
            code = ctl_fail(c);
            break;
        } else {
            if (!failing)
                fprintf(stderr, "%s: %s\n", c->name, c->err.text);
            failing = true;
        }

        if (ferror(stdout))
            break; /* The output can no longer be written. */
        if (polls != c->f.watch_polls && !sleep_unless_closed(pause_ms))
            break;
    }

    c->arena = saved_arena;
    arena_deinit(&arenas[0]);
    arena_deinit(&arenas[1]);
    return code;
}

/* ---- Alerts ---- */

static bool fetch_alerts(struct ctl *c, struct items *out)
{
    struct buf q = { 0 };
    struct str body;
    struct shown_alert *v;
    size_t n;

    buf_c(&q, "/alerts?active=true");
    alerts_filter_query(c, &q);
    buf_c(&q, "&inhibited=true");
    if (c->f.receiver.n)
        http_form_add(&q, "receiver", c->f.receiver);
    buf_c(&q, "&silenced=true&unprocessed=true");

    struct str path = arena_str_take(c->arena, &q);
    if (!ctl_api_ok(c, "GET", path, STR_EMPTY, "/alerts", "getAlerts", &body) ||
        !alerts_read(c, body, &v, &n))
        return false;

    out->v = arena_alloc_array(c->arena, n, sizeof *out->v);
    out->n = n;
    for (size_t i = 0; i < n; i++)
        out->v[i] = (struct item){ .key = v[i].fingerprint,
                                   .value = v[i].state,
                                   .raw = v[i].raw,
                                   .text = alerts_map_text(c->arena, v[i].labels) };

    alerts_sort(v, n);
    alerts_print_table(c, v, n); /* The table is appended to c->out and then moved. */
    out->screen = arena_str_take(c->arena, &c->out);
    return true;
}

int ctl_alert_watch(struct ctl *c)
{
    static const struct watch w = { fetch_alerts, "alert" };
    return run_watch(c, &w);
}

/* ---- Cluster ---- */

static void add_item(struct arena *a, struct items *all, struct item one)
{
    ARENA_RESERVE(a, all->v, all->capacity, all->n + 1);
    all->v[all->n++] = one;
}

static struct item member_item(struct arena *arena, const json_t *peer)
{
    const struct str name = js_str(peer, "name"), address = js_str(peer, "address");
    return (struct item){
        .key = arena_printf(arena, "peer %.*s %.*s", STR_ARG(address), STR_ARG(name)),
        .raw = js_format(arena, peer),
        .text = arena_printf(arena, "%.*s  %.*s", STR_ARG(address), STR_ARG(name)),
    };
}

static bool fetch_cluster(struct ctl *c, struct items *out)
{
    struct str body;
    json_t *response = ctl_status(c, &body);
    if (!response)
        return false;

    const json_t *cluster = js_at(response, "cluster"), *peers = js_at(cluster, "peers");
    const struct str status = js_copy(c->arena, cluster, "status");
    const struct str name = js_copy(c->arena, cluster, "name");
    for (size_t i = 0; i < json_array_size(peers); i++)
        add_item(c->arena, out, member_item(c->arena, json_array_get(peers, i)));
    json_decref(response);

    buf_printf(&c->out, "Cluster Status:  %.*s\nNode Name:       %.*s\n\n", STR_ARG(status),
               STR_ARG(name));
    for (size_t i = 0; i < out->n; i++)
        buf_printf(&c->out, "%.*s\n", STR_ARG(out->v[i].text));
    out->screen = arena_str_take(c->arena, &c->out);

    struct buf b = { 0 }; /* Add an item for the status of the queried node. */
    struct json_writer w;
    json_writer_init(&w, &b);
    jw_object(&w);
    jw_kv(&w, STR("name"), name);
    jw_kv(&w, STR("status"), status);
    jw_object_end(&w);

    add_item(c->arena, out,
             (struct item){ .key = STR("node"),
                            .value = status,
                            .text = name,
                            .raw = arena_str_take(c->arena, &b) });
    return true;
}

int ctl_cluster_watch(struct ctl *c)
{
    static const struct watch w = { fetch_cluster, "member" };
    return run_watch(c, &w);
}
