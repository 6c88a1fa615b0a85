/* The subcommands `bucket ls` and `bucket mark`, which list the blocks in object storage and add or
 * remove their marks. */
#include "cmd/tocsinctl/ctl.h"
#include "io/os/clock_io.h"
#include "io/os/env.h"
#include "io/os/fs_posix.h"
#include "longterm/block/bucketblocks.h"
#include "longterm/objstore/objstore_config.h"

#define CONFIG_BYTES_MAX ((size_t)1 << 20)

/* Opens the bucket that the --objstore flags describe. Returns NULL and sets c->err on failure. */
static struct objstore *open_bucket(struct ctl *c)
{
    struct buf text = { 0 };
    struct objstore *o = NULL;
    buf_str(&text, c->f.bucket_config);
    bool ok = c->f.bucket_config_file.n == 0 ||
              fs_read_file(fs_posix(), c->f.bucket_config_file, CONFIG_BYTES_MAX, &text, &c->err);
    if (ok && text.n == 0)
        ok = err_set(&c->err, ERR_INVALID,
                     "either --objstore.config or --objstore.config-file is required");
    if (ok)
        o = objstore_open(buf_view(&text), env_get, fs_posix(), STR("tocsinctl/" TOCSIN_VERSION),
                          &c->err);
    buf_deinit(&text);
    return o;
}

/* ---- ls ---- */

static const char *const state_names[] = {
    [BLOCK_UNREAD] = "unread",
    [BLOCK_COMPLETE] = "complete",
    [BLOCK_PARTIAL] = "partial",
    [BLOCK_BROKEN] = "corrupt",
};
static const char *const mark_names[BLOCK_MARKS] = {
    [MARK_DELETION] = "deletion",
    [MARK_NO_COMPACT] = "no-compact",
    [MARK_NO_DOWNSAMPLE] = "no-downsample",
};

static struct str marks_text(struct arena *a, const struct bucket_block *b)
{
    struct str text = STR_EMPTY;
    for (int i = 0; i < BLOCK_MARKS; i++)
        if (b->marked[i])
            text = arena_printf(a, "%.*s%s%s", STR_ARG(text), text.n ? "," : "", mark_names[i]);
    return text;
}

static struct str time_text(struct arena *a, int64_t ms)
{
    struct buf b = { 0 };
    rfc3339_write_nano(&b, wire_time_from_ms(ms), 0);
    return arena_str_take(a, &b);
}

/* Adds the table row of a block. An incomplete block shows its state in place of its start time. */
static void add_block_row(struct ctl *c, struct ctl_table *t, const struct bucket_block *b)
{
    static const char *const resolutions[] = { "raw", "5m", "1h" };
    struct buf labels = { 0 };
    bool complete = b->state == BLOCK_COMPLETE;
    int64_t r = b->thanos.resolution_ms;
    labels_write(&labels, b->thanos.labels);

    ctl_table_cell(t, ulid_str(&b->ulid));
    ctl_table_cell(t, complete ? time_text(c->arena, b->meta.mint) : str_c(state_names[b->state]));
    ctl_table_cell(t, complete ? time_text(c->arena, b->meta.maxt) : STR_EMPTY);
    ctl_table_cell(t, complete ? str_c(resolutions[r == RESOLUTION_RAW  ? 0
                                                   : r == RESOLUTION_5M ? 1
                                                                        : 2])
                               : STR_EMPTY);
    ctl_table_cell(t, arena_printf(c->arena, "%llu", (unsigned long long)b->meta.stats.series));
    ctl_table_cell(t, arena_printf(c->arena, "%llu", (unsigned long long)b->meta.stats.samples));
    ctl_table_cell(t, arena_printf(c->arena, "%.1f MiB", (double)b->size_bytes / (1 << 20)));
    ctl_table_cell(t, complete ? buf_view(&labels) : STR_EMPTY);
    ctl_table_cell(t, marks_text(c->arena, b));
    buf_deinit(&labels);
}

static void print_table(struct ctl *c, const struct bucket_blocks *all)
{
    static const char *const headings[] = { "Block",   "From", "Until",  "Resolution", "Series",
                                            "Samples", "Size", "Labels", "Marks" };
    struct ctl_table t;
    ctl_table_init(&t, c->arena, ARRAY_LEN(headings));
    for (size_t i = 0; i < ARRAY_LEN(headings); i++)
        ctl_table_cell(&t, str_c(headings[i]));
    for (size_t i = 0; i < all->n; i++)
        add_block_row(c, &t, all->v[i]);
    ctl_table_write(&t, &c->out);
}

static void print_json(struct ctl *c, const struct bucket_blocks *all)
{
    struct json_writer w;
    json_writer_init(&w, &c->out);
    jw_array(&w);
    for (size_t i = 0; i < all->n; i++) {
        const struct bucket_block *b = all->v[i];
        const struct {
            struct str name;
            int64_t v;
        } numbers[] = {
            { STR("minTime"), b->meta.mint },
            { STR("maxTime"), b->meta.maxt },
            { STR("resolution"), b->thanos.resolution_ms },
            { STR("series"), (int64_t)b->meta.stats.series },
            { STR("samples"), (int64_t)b->meta.stats.samples },
            { STR("bytes"), (int64_t)b->size_bytes },
        };

        jw_object(&w);
        jw_kv(&w, STR("ulid"), ulid_str(&b->ulid));
        jw_kv(&w, STR("state"), str_c(state_names[b->state]));
        jw_key(&w, STR("labels"));
        labels_write_json(&w, b->thanos.labels);
        for (size_t k = 0; k < ARRAY_LEN(numbers); k++) {
            jw_kv_i64(&w, numbers[k].name, numbers[k].v);
        }
        jw_key_array(&w, STR("marks"));
        for (int k = 0; k < BLOCK_MARKS; k++)
            if (b->marked[k])
                jw_str(&w, str_c(mark_names[k]));
        jw_array_end(&w);
        jw_object_end(&w);
    }

    jw_array_end(&w);
    buf_byte(&c->out, '\n');
}

int ctl_bucket_ls(struct ctl *c)
{
    struct bucket_blocks all = { 0 };
    struct objstore *o = open_bucket(c);
    if (!o)
        return ctl_fail(c);

    bool ok = bucket_blocks_sync(&all, objstore_bucket(o), NULL, NULL, &c->err);
    if (ok && str_eq(c->f.output, STR("json")))
        print_json(c, &all);
    else if (ok)
        print_table(c, &all);

    bucket_blocks_deinit(&all);
    objstore_free(o);
    return ok ? 0 : ctl_fail(c);
}

/* ---- mark ---- */

/* Adds or removes the mark of one block and prints the result. */
static bool mark_one(struct ctl *c, struct bucket *b, struct str name, enum block_mark mark)
{
    struct ulid u;
    bool added, exists;
    if (!ulid_parse(name, &u))
        return err_set(&c->err, ERR_INVALID, "\"%.*s\" is not a valid block ULID", STR_ARG(name));

    struct str meta = arena_printf(c->arena, "%s/meta.json", u.text);
    if (c->f.bucket_unmark) {
        if (!bucket_block_unmark(b, &u, mark, &c->err))
            return false;
        buf_printf(&c->out, "%s: mark removed\n", u.text);
        return true;
    }

    if (!bucket_exists(b, meta, &exists, &c->err))
        return false;
    if (!exists)
        return err_set(&c->err, ERR_NOT_FOUND, "block %s not found", u.text);

    if (!bucket_block_mark(b, &u, mark, STR("manual"), c->f.bucket_details, clock_wall_ms(), &added,
                           &c->err))
        return false;
    buf_printf(&c->out, "%s: %s\n", u.text, added ? "marked" : "already marked");
    return true;
}

int ctl_bucket_mark(struct ctl *c)
{
    int mark = 0;
    struct objstore *o = open_bucket(c);
    if (!o)
        return ctl_fail(c);

    while (mark + 1 < BLOCK_MARKS && !str_eq(c->f.bucket_marker, str_c(mark_names[mark])))
        mark++;

    bool ok = true;
    for (size_t i = 0; ok && i < c->f.ids.n; i++)
        ok = mark_one(c, objstore_bucket(o), c->f.ids.v[i], (enum block_mark)mark);
    objstore_free(o);
    return ok ? 0 : ctl_fail(c);
}
