/* Scans the TSDB directory, decides which blocks to upload, and maintains the list of uploads.
 *
 * - SH1: A block is done once the bucket has it or it is known that it will never be uploaded. Only
 *   blocks that still exist locally are remembered, which bounds the list.
 * - SH2: Another process may delete a block at any time. Errors that this causes are ignored. */
#include "longterm/shipper/shipper.h"

#include "base/json/tree.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "tsdb/block/file.h"

#include <stdlib.h>

#define FILE_NAME      "thanos.shipper.json"
#define FILE_BYTES_MAX ((size_t)16 << 20)
#define STAGE          "thanos/upload"

struct done { /* Lists of these entries are sorted by ULID. */
    struct ulid ulid;
    bool uploaded; /* If false, the block will never be uploaded. */
    bool stuck;    /* The block should be uploaded but overlaps the bucket. */
};
struct done_list {
    struct done *v;
    size_t n, capacity;
};
struct shipper_stats {
    struct counter rounds, round_failures, uploads, upload_failures;
    struct gauge compacted_done, waiting;
};
static const struct metric_desc descs[] = {
    METRIC(COUNTER, struct shipper_stats, rounds, "thanos_shipper_dir_syncs_total",
           "Scans of the TSDB directory for blocks to upload."),
    METRIC(COUNTER, struct shipper_stats, round_failures, "thanos_shipper_dir_sync_failures_total",
           "Scans of the TSDB directory that ended in an error."),
    METRIC(COUNTER, struct shipper_stats, uploads, "thanos_shipper_uploads_total",
           "Blocks copied to the bucket."),
    METRIC(COUNTER, struct shipper_stats, upload_failures, "thanos_shipper_upload_failures_total",
           "Attempts to copy a block to the bucket that ended in an error."),
    METRIC(GAUGE, struct shipper_stats, compacted_done, "thanos_shipper_upload_compacted_done",
           "1 once --shipper.upload-compacted has no local blocks left to upload."),
    METRIC(GAUGE, struct shipper_stats, waiting, "tocsin_shipper_blocks_pending",
           "Local blocks that have not been uploaded yet."),
};

struct shipper {
    struct shipper_options o;
    struct arena texts;
    struct str file;
    struct mutex lock; /* Protects `done`. Rank: 20. */
    struct done_list done;
    struct buf written;          /* The current contents of the file. */
    struct bucket_blocks remote; /* The blocks of the bucket, listed only for overlap checks. */
    struct shipper_stats stats;
};

/* ---- processed blocks ---- */

static const struct done *find(const struct done_list *l, const struct ulid *u)
{
    return l->n ? bsearch(u, l->v, l->n, sizeof *l->v, ulid_cmp) : NULL;
}

static void add(struct done_list *l, struct done d)
{
    ASSERT(!(d.uploaded && d.stuck));
    MEM_RESERVE(l->v, l->capacity, l->n + 1);
    l->v[l->n++] = d;
}

static void sort(struct done_list *l)
{
    mem_sort(l->v, l->n, sizeof *l->v, ulid_cmp);
}

static void mark_done(struct shipper *s, struct done d)
{
    mutex_lock(&s->lock);
    ASSERT(!find(&s->done, &d.ulid)); /* SH1 */
    add(&s->done, d);
    sort(&s->done);
    mutex_unlock(&s->lock);
}

bool shipper_needs(struct shipper *s, const struct ulid *u)
{
    mutex_lock(&s->lock);
    bool needs = !find(&s->done, u);
    mutex_unlock(&s->lock);
    return needs;
}

bool shipper_is_stuck(struct shipper *s, const struct ulid *u)
{
    mutex_lock(&s->lock);
    const struct done *d = find(&s->done, u);
    const bool stuck = d && d->stuck;
    mutex_unlock(&s->lock);
    return stuck;
}

/* ---- the file ---- */

static bool read_names(const json_t *names, struct done_list *out, struct err *err)
{
    for (size_t i = 0; i < json_array_size(names); i++) {
        struct str name = js_text(json_array_get(names, i));
        struct ulid u;
        if (!ulid_parse(name, &u))
            return err_set(err, ERR_INVALID, "uploaded[%zu]: \"%.*s\" is not a valid block ID", i,
                           STR_ARG(name));
        add(out, (struct done){ .ulid = u, .uploaded = true });
    }
    return true;
}

/* Reads an upload list into *out, sorted. On failure, *out is empty. */
static bool read_list(struct fs *fs, struct str path, struct buf *text, struct done_list *out,
                      struct err *err)
{
    json_t *root = fs_read_file(fs, path, FILE_BYTES_MAX, text, err)
                       ? js_parse_object(buf_view(text), err)
                       : NULL;
    int64_t version = js_i64(root, "version");
    bool ok = root && read_names(json_object_get(root, "uploaded"), out, err) &&
              (version == 1 ||
               err_set(err, ERR_INVALID, "unexpected meta file version %lld", (long long)version));
    json_decref(root);

    if (!ok)
        out->n = 0;
    sort(out);
    return ok;
}

bool shipper_list_lacks(struct fs *fs, struct str path, const struct ulid *u)
{
    struct buf text = { 0 };
    struct done_list l = { 0 };
    struct err ignored;
    bool lacks = read_list(fs, path, &text, &l, &ignored) && !find(&l, u);
    mem_free(l.v);
    buf_deinit(&text);
    return lacks;
}

static void load(struct shipper *s)
{
    struct err err = { 0 };
    if (read_list(s->o.fs, s->file, &s->written, &s->done, &err))
        return;
    buf_reset(&s->written);
    if (err.code != ERR_NOT_FOUND)
        log_warn("Failed to read the list of uploaded blocks, checking each block in the bucket",
                 LOG_STR("file", s->file), LOG_ERR(&err));
}

/* Writes the upload list in the order of the local blocks, if it has changed. */
static bool save(struct shipper *s, const struct block_meta *v, size_t n, struct err *err)
{
    struct buf text = { 0 };
    size_t written = 0;
    buf_c(&text, "{\n\t\"version\": 1,\n\t\"uploaded\": [");
    for (size_t i = 0; i < n; i++) {
        const struct done *d = find(&s->done, &v[i].ulid);
        if (d && d->uploaded)
            buf_printf(&text, "%s\n\t\t\"%s\"", written++ ? "," : "", v[i].ulid.text);
    }
    buf_c(&text, written ? "\n\t]\n}\n" : "]\n}\n");

    bool ok = str_eq(buf_view(&text), buf_view(&s->written)) ||
              fs_replace_file(s->o.fs, s->file, buf_view(&text), err);
    if (ok) {
        buf_reset(&s->written);
        buf_str(&s->written, buf_view(&text));
    }
    buf_deinit(&text);
    return ok;
}

/* ---- local blocks ---- */

struct local {
    struct block_meta *v;
    size_t n, capacity;
};

static bool is_gone(struct shipper *s, const struct ulid *u)
{
    return !fs_exists(s->o.fs, PATH("%.*s/%s/" NAME_META, STR_ARG(s->o.dir), u->text));
}

/* Lists the local blocks, and returns false if the directory cannot be read. An unreadable block
 * sets *err but does not stop the scan. If such a block is already done, its ULID stays in the list
 * so that it is not uploaded again. */
static bool list_local(struct shipper *s, struct local *l, struct err *err)
{
    struct buf names = { 0 };
    struct str rest, name;
    struct ulid u;
    struct err why;
    bool listed = s->o.fs->list(s->o.fs, s->o.dir, &names, err);

    for (rest = buf_view(&names); listed && names_next(&rest, &name);) {
        if (!ulid_parse(name, &u))
            continue;
        MEM_RESERVE(l->v, l->capacity, l->n + 1);
        if (block_meta_read(s->o.fs, PATH("%.*s/%s", STR_ARG(s->o.dir), u.text), &l->v[l->n], &why))
            l->n++;
        else if (!is_gone(s, &u) && !err_copy(err, &why) && !shipper_needs(s, &u))
            l->v[l->n++] = (struct block_meta){ .ulid = u };
    }

    mem_sort(l->v, l->n, sizeof *l->v, block_meta_cmp);
    buf_deinit(&names);
    return listed;
}

/* Removes deleted blocks from the done list. */
static void prune_done(struct shipper *s, const struct local *l)
{
    struct done_list left = { 0 };
    for (size_t i = 0; i < l->n; i++) {
        const struct done *d = find(&s->done, &l->v[i].ulid);
        if (d)
            add(&left, *d);
    }
    sort(&left);

    mutex_lock(&s->lock);
    struct done_list before = s->done;
    s->done = left;
    mutex_unlock(&s->lock);
    mem_free(before.v);
}

/* ---- deciding what to upload ---- */

/* How a compacted local block relates to the blocks in the bucket. */
enum bucket_relation { DISJOINT, CONTAINED, OVERLAPPING };

static bool is_same_stream(const struct bucket_block *b, struct labels external)
{
    return b->state == BLOCK_COMPLETE && b->thanos.resolution_ms == RESOLUTION_RAW &&
           labels_eq(b->thanos.labels, external);
}

static enum bucket_relation find_relation(const struct bucket_blocks *there,
                                          const struct block_meta *m, struct labels external)
{
    size_t found = 0;
    bool overlaps = false;
    for (size_t i = 0; i < there->n; i++)
        overlaps |= is_same_stream(there->v[i], external) && there->v[i]->meta.mint < m->maxt &&
                    m->mint < there->v[i]->meta.maxt;

    for (size_t k = 0; k < m->sources_count; k++)
        for (size_t i = 0; i < there->n; i++)
            /* The source may also be in a deduplicated or downsampled block. */
            if (there->v[i]->state == BLOCK_COMPLETE &&
                block_meta_has_source(&there->v[i]->meta, &m->sources[k])) {
                found++;
                break;
            }
    return found == m->sources_count ? CONTAINED : overlaps ? OVERLAPPING : DISJOINT;
}

enum upload_decision { SHIP, NEVER, STUCK, ALREADY_THERE };

static bool decide_upload(struct shipper *s, const struct block_meta *m, struct labels external,
                          enum upload_decision *v, struct err *err)
{
    bool there = false, made_of_others = m->level > 1 || m->parents_count > 0;
    *v = NEVER;
    if (m->stats.samples == 0 || (m->level > 1 && !s->o.compacted))
        return true;

    bool ok = bucket_exists(s->o.bucket, PATH("%s/" NAME_META, m->ulid.text), &there, err);
    *v = there ? ALREADY_THERE : SHIP;
    if (!ok || there || !made_of_others || s->o.allow_out_of_order)
        return ok;

    if (!bucket_blocks_sync(&s->remote, s->o.bucket, NULL, NULL, err))
        return false;
    enum bucket_relation how = find_relation(&s->remote, m, external);
    *v = how == DISJOINT ? SHIP : how == OVERLAPPING ? STUCK : NEVER;
    if (how == OVERLAPPING)
        log_warn("Skipping upload of block that overlaps blocks in the bucket and has additional "
                 "samples",
                 LOG_CSTR("block", m->ulid.text), LOG_INT("mint", m->mint),
                 LOG_INT("maxt", m->maxt));
    return true;
}

/* ---- uploading ---- */

static bool link_file(struct fs *fs, struct str from, struct str to, const char *name,
                      struct err *err)
{
    return fs->link(fs, PATH("%s/%s", from.p, name), PATH("%s/%s", to.p, name), err);
}

static bool link_block(struct fs *fs, struct str from, struct str to, struct err *err)
{
    struct buf names = { 0 };
    struct str rest, name;
    bool ok = fs_remove_tree(fs, to, err) &&
              fs_mkdir_all(fs, PATH("%.*s/" NAME_CHUNKS, STR_ARG(to)), err) &&
              fs->list(fs, PATH("%.*s/" NAME_CHUNKS, STR_ARG(from)), &names, err);
    for (rest = buf_view(&names); ok && names_next(&rest, &name);)
        ok = link_file(fs, from, to, PATH(NAME_CHUNKS "/%.*s", STR_ARG(name)).p, err);
    ok = ok && link_file(fs, from, to, NAME_INDEX, err) && link_file(fs, from, to, NAME_META, err);
    buf_deinit(&names);
    return ok;
}

/* Merges two label sets. The configured external labels override those of the block. */
static struct labels join_labels(struct arena *a, struct labels own, struct labels external)
{
    struct label *v = arena_alloc_array(a, own.n + external.n, sizeof *v);
    for (size_t i = 0; i < own.n + external.n; i++)
        v[i] = i < own.n ? own.v[i] : external.v[i - own.n];
    return labels_normalize(v, own.n + external.n);
}

static bool upload(struct shipper *s, const struct block_meta *m, struct labels external,
                   wall_ms now, struct err *err)
{
    ASSERT(m->stats.samples > 0); /* The block is not a placeholder for an unreadable one. */
    struct arena a;
    struct thanos_meta t;
    struct err ignored;
    bool present;
    arena_init(&a, ARENA_NO_LIMIT);
    struct str from = PATH("%.*s/%s", STR_ARG(s->o.dir), m->ulid.text);
    struct str to = PATH("%.*s/" STAGE "/%s", STR_ARG(s->o.dir), m->ulid.text);

    bool ok = thanos_meta_read(m, &a, &t, &present, err);
    if (ok) {
        t.labels = join_labels(&a, t.labels, external);
        t.source = s->o.source;

        /* If hard links are unavailable, the block is uploaded from its original directory. */
        bool linked = s->o.staged && link_block(s->o.fs, from, to, &ignored);
        ok = bucket_block_upload(s->o.bucket, s->o.fs, linked ? to : from, &t, s->o.hashes, now,
                                 err);
    }

    if (s->o.staged && !fs_remove_tree(s->o.fs, to, &ignored))
        log_warn("Failed to remove upload staging directory", LOG_STR("dir", to),
                 LOG_ERR(&ignored));
    arena_deinit(&a);
    return ok;
}

/* Processes one block that is not done yet. */
static bool ship(struct shipper *s, const struct block_meta *m, struct labels external, wall_ms now,
                 bool *uploaded, struct err *err)
{
    ASSERT(!*uploaded); /* A round uploads at most one block. */
    enum upload_decision v;
    if (!decide_upload(s, m, external, &v, err))
        return false;
    if (v == SHIP && !upload(s, m, external, now, err)) {
        if (is_gone(s, &m->ulid))
            return true;
        counter_add(&s->stats.upload_failures, 1);
        return false;
    }

    *uploaded = v == SHIP;
    if (*uploaded) {
        counter_add(&s->stats.uploads, 1);
        log_info("Uploaded block to the bucket", LOG_CSTR("id", m->ulid.text));
    }
    mark_done(s, (struct done){ .ulid = m->ulid,
                                .uploaded = v == SHIP || v == ALREADY_THERE,
                                .stuck = v == STUCK });
    return true;
}

static void count_waiting(struct shipper *s, const struct local *l)
{
    size_t n = 0;
    for (size_t i = 0; i < l->n; i++)
        n += shipper_needs(s, &l->v[i].ulid) || shipper_is_stuck(s, &l->v[i].ulid);
    gauge_set(&s->stats.waiting, (double)n);
}

bool shipper_round(struct shipper *s, struct labels external, wall_ms now, bool *more,
                   struct err *err)
{
    struct local l = { 0 };
    struct err first = { 0 }, own = { 0 };
    *more = false;
    counter_add(&s->stats.rounds, 1);

    const bool listed = list_local(s, &l, &first);
    if (listed)
        prune_done(s, &l);
    count_waiting(s, &l);

    for (size_t i = 0; i < l.n && !*more; i++) {
        if (!shipper_needs(s, &l.v[i].ulid) || ship(s, &l.v[i], external, now, more, &own))
            continue;
        if (first.code == ERR_NONE)
            first = own;
        if (!s->o.allow_out_of_order || own.code == ERR_CANCELLED)
            break;
    }

    if (listed && !save(s, l.v, l.n, &own) && first.code == ERR_NONE)
        first = own;
    count_waiting(s, &l);
    for (size_t i = 0; i < l.n; i++)
        block_meta_deinit(&l.v[i]);
    mem_free(l.v);

    gauge_set(&s->stats.compacted_done, s->o.compacted && !*more && first.code == ERR_NONE);
    if (first.code == ERR_NONE)
        return true;
    counter_add(&s->stats.round_failures, 1);
    return err_copy(err, &first);
}

/* ---- creation and destruction ---- */

struct shipper *shipper_new(const struct shipper_options *o)
{
    struct shipper *s = MEM_NEW(struct shipper);
    s->o = *o;
    mutex_init(&s->lock);
    arena_init(&s->texts, ARENA_NO_LIMIT);
    s->o.dir = arena_str(&s->texts, o->dir);
    s->o.source = arena_str(&s->texts, o->source);
    s->file = arena_printf(&s->texts, "%.*s/%.*s", STR_ARG(o->dir),
                           STR_ARG(o->file_name.n ? o->file_name : STR(FILE_NAME)));

    if (o->registry)
        metric_registry_add(o->registry, descs, ARRAY_LEN(descs), &s->stats, NULL, NULL);
    load(s);
    return s;
}

void shipper_free(struct shipper *s)
{
    if (!s)
        return;
    mem_free(s->done.v);
    bucket_blocks_deinit(&s->remote);
    mutex_deinit(&s->lock);
    arena_deinit(&s->texts);
    buf_deinit(&s->written);
    mem_free(s);
}
