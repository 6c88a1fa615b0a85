/* The subcommands `bucket ls` and `bucket mark`, which list the blocks in object storage and add or
 * remove their marks. */
#include "cmd/tocsinctl/commands_int.h"
#include "io/os/clock_io.h"
#include "io/os/env.h"
#include "io/os/fs_posix.h"
#include "longterm/block/bucketblocks.h"
#include "longterm/objstore/objstore_config.h"

#define CONFIG_BYTES_MAX ((size_t)1 << 20)

struct bucket_flags {
    struct str_list blocks;
    struct str config_file, config, marker, details;
    bool unmark;
};

#define BUCKET_FLAGS                                                                               \
    CTL_FLAG(                                                                                      \
        EXISTING_FILE, struct bucket_flags, config_file, "objstore.config-file", 0, NULL,          \
        "YAML file, in the format of Thanos, that describes the bucket and its credentials."),     \
        CTL_FLAG(STR, struct bucket_flags, config, "objstore.config", 0, NULL,                     \
                 "Inline form of --objstore.config-file.", .placeholder = "YAML")

static const struct flag bucket_ls_flags[] = { BUCKET_FLAGS };
static const struct flag bucket_mark_flags[] = {
    BUCKET_FLAGS,
    CTL_FLAG(ENUM, struct bucket_flags, marker, "marker", 0, "no-compact", "Kind of mark.",
             .choices = "deletion,no-compact,no-downsample"),
    CTL_FLAG(STR, struct bucket_flags, details, "details", 0, NULL, "Reason to store in the mark."),
    CTL_FLAG(BOOL, struct bucket_flags, unmark, "remove", 0, "false",
             "Remove the mark instead of adding it."),
};
static const struct command_arg bucket_mark_args[] = {
    ARG(struct bucket_flags, blocks, "blocks", /*repeated=*/true, "ULIDs of the blocks.",
        .required = true),
};

/* Opens the bucket that the --objstore flags describe. Returns NULL and sets ctl->err on
 * failure. */
static struct objstore *open_bucket(struct ctl *ctl, const struct bucket_flags *flags)
{
    struct buf text = { 0 };
    struct objstore *store = NULL;
    buf_str(&text, flags->config);
    bool ok = flags->config_file.n == 0 ||
              fs_read_file(fs_posix(), flags->config_file, CONFIG_BYTES_MAX, &text, &ctl->err);
    if (ok && text.n == 0)
        ok = err_set(&ctl->err, ERR_INVALID,
                     "either --objstore.config or --objstore.config-file is required");
    if (ok)
        store = objstore_open(buf_view(&text), env_get, fs_posix(),
                              STR("tocsinctl/" TOCSIN_VERSION), &ctl->err);
    buf_deinit(&text);
    return store;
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

static struct str marks_text(struct arena *arena, const struct bucket_block *block)
{
    struct str text = STR_EMPTY;
    for (int i = 0; i < BLOCK_MARKS; i++)
        if (block->marked[i])
            text = arena_printf(arena, "%.*s%s%s", STR_ARG(text), text.n ? "," : "", mark_names[i]);
    return text;
}

static struct str time_text(struct arena *arena, int64_t ms)
{
    struct buf text = { 0 };
    rfc3339_write_nano(&text, wire_time_from_ms(ms), /*offset_s=*/0);
    return arena_str_take(arena, &text);
}

static struct str resolution_text(int64_t resolution_ms)
{
    if (resolution_ms == RESOLUTION_RAW)
        return STR("raw");
    return resolution_ms == RESOLUTION_5M ? STR("5m") : STR("1h");
}

/* Adds the table row of a block. An incomplete block shows its state in place of its start time. */
static void add_block_row(struct ctl *ctl, struct ctl_table *table,
                          const struct bucket_block *block)
{
    struct buf labels = { 0 };
    bool complete = block->state == BLOCK_COMPLETE;
    labels_write(&labels, block->thanos.labels);

    ctl_table_cell(table, ulid_str(&block->ulid));
    ctl_table_cell(table, complete ? time_text(ctl->arena, block->meta.mint)
                                   : str_c(state_names[block->state]));
    ctl_table_cell(table, complete ? time_text(ctl->arena, block->meta.maxt) : STR_EMPTY);
    ctl_table_cell(table, complete ? resolution_text(block->thanos.resolution_ms) : STR_EMPTY);
    ctl_table_cell(table,
                   arena_printf(ctl->arena, "%llu", (unsigned long long)block->meta.stats.series));
    ctl_table_cell(table,
                   arena_printf(ctl->arena, "%llu", (unsigned long long)block->meta.stats.samples));
    ctl_table_cell(table,
                   arena_printf(ctl->arena, "%.1f MiB", (double)block->size_bytes / (1 << 20)));
    ctl_table_cell(table, complete ? buf_view(&labels) : STR_EMPTY);
    ctl_table_cell(table, marks_text(ctl->arena, block));
    buf_deinit(&labels);
}

static void print_table(struct ctl *ctl, const struct bucket_blocks *blocks)
{
    static const char *const headings[] = { "Block",   "From", "Until",  "Resolution", "Series",
                                            "Samples", "Size", "Labels", "Marks" };
    struct ctl_table table;
    ctl_table_init(&table, ctl->arena, ARRAY_LEN(headings));
    for (size_t i = 0; i < ARRAY_LEN(headings); i++)
        ctl_table_cell(&table, str_c(headings[i]));
    for (size_t i = 0; i < blocks->n; i++)
        add_block_row(ctl, &table, blocks->v[i]);
    ctl_table_print(ctl, &table);
}

static void print_json(struct ctl *ctl, const struct bucket_blocks *blocks)
{
    struct json_writer writer;
    json_writer_init(&writer, &ctl->out);
    jw_array(&writer);
    for (size_t i = 0; i < blocks->n; i++) {
        const struct bucket_block *block = blocks->v[i];
        const struct {
            struct str name;
            int64_t v;
        } numbers[] = {
            { STR("minTime"), block->meta.mint },
            { STR("maxTime"), block->meta.maxt },
            { STR("resolution"), block->thanos.resolution_ms },
            { STR("series"), (int64_t)block->meta.stats.series },
            { STR("samples"), (int64_t)block->meta.stats.samples },
            { STR("bytes"), (int64_t)block->size_bytes },
        };

        jw_object(&writer);
        jw_kv(&writer, STR("ulid"), ulid_str(&block->ulid));
        jw_kv(&writer, STR("state"), str_c(state_names[block->state]));
        jw_key(&writer, STR("labels"));
        labels_write_json(&writer, block->thanos.labels);
        for (size_t k = 0; k < ARRAY_LEN(numbers); k++) {
            jw_kv_i64(&writer, numbers[k].name, numbers[k].v);
        }
        jw_key_array(&writer, STR("marks"));
        for (int k = 0; k < BLOCK_MARKS; k++)
            if (block->marked[k])
                jw_str(&writer, str_c(mark_names[k]));
        jw_array_end(&writer);
        jw_object_end(&writer);
    }

    jw_array_end(&writer);
    buf_byte(&ctl->out, '\n');
}

static int run_bucket_ls(struct ctl *ctl)
{
    const struct bucket_flags *flags = ctl->command_flags;
    struct bucket_blocks blocks = { 0 };
    struct objstore *store = open_bucket(ctl, flags);
    if (!store)
        return ctl_fail(ctl);

    bool ok = bucket_blocks_sync(&blocks, objstore_bucket(store), /*parallel=*/NULL,
                                 /*parallel_arg=*/NULL, &ctl->err);
    if (ok && str_eq(ctl->flags.output, STR("json")))
        print_json(ctl, &blocks);
    else if (ok)
        print_table(ctl, &blocks);

    bucket_blocks_deinit(&blocks);
    objstore_free(store);
    return ok ? 0 : ctl_fail(ctl);
}

static const struct command bucket_ls_command = {
    .name = "ls",
    .aliases = "list",
    .run = run_bucket_ls,
    .values_bytes = sizeof(struct bucket_flags),
    FLAGS(bucket_ls_flags),
    .is_default = true,
    .help = "List the blocks in a bucket.",
    .examples = "% bucket ls --objstore.config-file=bucket.yml",
};

/* ---- mark ---- */

/* Adds or removes the mark of one block and prints the result. */
static bool mark_one(struct ctl *ctl, const struct bucket_flags *flags, struct bucket *bucket,
                     struct str name, enum block_mark mark)
{
    struct ulid ulid;
    bool added, exists;
    if (!ulid_parse(name, &ulid))
        return err_set(&ctl->err, ERR_INVALID, "\"%.*s\" is not a valid block ULID", STR_ARG(name));

    struct str meta = arena_printf(ctl->arena, "%s/meta.json", ulid.text);
    if (flags->unmark) {
        if (!bucket_block_unmark(bucket, &ulid, mark, &ctl->err))
            return false;
        buf_printf(&ctl->out, "%s: mark removed\n", ulid.text);
        return true;
    }

    if (!bucket_exists(bucket, meta, &exists, &ctl->err))
        return false;
    if (!exists)
        return err_set(&ctl->err, ERR_NOT_FOUND, "block %s not found", ulid.text);

    if (!bucket_block_mark(bucket, &ulid, mark, STR("manual"), flags->details, clock_wall_ms(),
                           &added, &ctl->err))
        return false;
    buf_printf(&ctl->out, "%s: %s\n", ulid.text, added ? "marked" : "already marked");
    return true;
}

static int run_bucket_mark(struct ctl *ctl)
{
    const struct bucket_flags *flags = ctl->command_flags;
    int mark = 0;
    struct objstore *store = open_bucket(ctl, flags);
    if (!store)
        return ctl_fail(ctl);

    while (mark + 1 < BLOCK_MARKS && !str_eq(flags->marker, str_c(mark_names[mark])))
        mark++;

    bool ok = true;
    for (size_t i = 0; ok && i < flags->blocks.n; i++)
        ok =
            mark_one(ctl, flags, objstore_bucket(store), flags->blocks.v[i], (enum block_mark)mark);
    objstore_free(store);
    return ok ? 0 : ctl_fail(ctl);
}

static const struct command bucket_mark_command = {
    .name = "mark",
    .run = run_bucket_mark,
    .values_bytes = sizeof(struct bucket_flags),
    FLAGS(bucket_mark_flags),
    ARGS(bucket_mark_args),
    .help =
        "Mark blocks for the compactor to delete or skip.\n\n"
        "The compactor removes a block with a deletion mark after its --delete-delay. It leaves a "
        "block with a no-compact mark unchanged and compacts the rest of that block's group.",
    .examples = "% bucket mark --objstore.config-file=bucket.yml --marker=deletion "
                "01JB8Z6Q4M7T2W9XK3C5RNVHDE",
};

const struct command bucket_command = {
    .name = "bucket",
    COMMANDS(&bucket_ls_command, &bucket_mark_command),
    .is_extension = true,
    .help = "List and mark blocks in object storage.",
    .examples = "% bucket --objstore.config-file=bucket.yml",
};
