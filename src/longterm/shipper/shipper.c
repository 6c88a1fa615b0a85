/* SH1  A block is done with once the bucket has it, or once it is known that it will never go there. Only that is remembered, and only of
 *      blocks that are here: so the list is as long as the folder.
 * SH2  Somebody else may remove a block at any moment. Whatever fails then is no failure. */
#include "longterm/shipper/shipper.h"

#include "base/lock.h"
#include "base/log.h"
#include "base/mem.h"
#include "io/auth/json_members.h"
#include "tsdb/block/file.h"

#include <stdlib.h>

#define FILE_NAME      "thanos.shipper.json"
#define FILE_BYTES_MAX ((size_t)16 << 20)
#define STAGE          "thanos/upload"

struct done { /* by name */
    struct ulid ulid;
    bool uploaded; /* else it never will be */
    bool stuck;    /* though it should */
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
    METRIC(GAUGE, struct shipper_stats, waiting, "tocsin_shipper_blocks_waiting",
           "Local blocks that have not been uploaded yet."),
};

struct shipper {
    struct shipper_options o;
    struct arena texts;
    struct str file;
    struct lock lock; /* guards done. Rank: 20 */
    struct done_list done;
    struct buf written;         /* the file's text */
    struct bucket_blocks there; /* what the bucket has, if that was ever of interest */
    struct shipper_stats stats;
};

/* ---- what is done with ---- */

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

static void done_with(struct shipper *s, struct done d)
{
    lock_take(&s->lock);
    ASSERT(!find(&s->done, &d.ulid)); /* SH1 */
    add(&s->done, d);
    sort(&s->done);
    lock_give(&s->lock);
}

bool shipper_needs(struct shipper *s, const struct ulid *u)
{
    lock_take(&s->lock);
    bool needs = !find(&s->done, u);
    lock_give(&s->lock);
    return needs;
}

bool shipper_is_stuck(struct shipper *s, const struct ulid *u)
{
    lock_take(&s->lock);
    const struct done *d = find(&s->done, u);
    const bool stuck = d && d->stuck;
    lock_give(&s->lock);
    return stuck;
}

/* ---- the file ---- */

static bool read_name(struct json_reader *r, void *into)
{
    struct str name;
    struct ulid u;
    if (!jr_str(r, &name))
        return false;
    if (!ulid_parse(name, &u))
        return jr_fail(r, "\"%.*s\" is no block", STR_ARG(name));
    add(into, (struct done){ .ulid = u, .uploaded = true });
    return true;
}

/* *out is sorted; false: and empty. */
static bool read_list(struct fs *fs, struct str path, struct buf *text, struct done_list *out,
                      struct err *err)
{
    struct arena a;
    int64_t version = 0;
    const struct json_member members[] = {
        { "version", .number = &version },
        { "uploaded", .each = read_name, .into = out, .how = MEMBERS_LENIENT },
        { 0 },
    };
    arena_init(&a, ARENA_NO_LIMIT);
    bool ok = fs_read_file(fs, path, FILE_BYTES_MAX, text, err) &&
              members_parse(&a, buf_view(text), members, 0, err) &&
              (version == 1 ||
               err_set(err, ERR_INVALID, "unexpected meta file version %lld", (long long)version));
    arena_deinit(&a);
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
        log_warn("The list of shipped blocks cannot be read; the bucket is asked for each",
                 LOG_STR("file", s->file), LOG_ERR(&err));
}

/* In the order of the blocks here. */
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

/* ---- the blocks here ---- */

struct local {
    struct block_meta *v;
    size_t n, capacity;
};

static bool is_gone(struct shipper *s, const struct ulid *u)
{
    return !fs_exists(s->o.fs, PATH("%.*s/%s/" NAME_META, STR_ARG(s->o.dir), u->text));
}

/* Sets *err if a block that is there cannot be read; the others are in the list all the same, and so is its name if it is done with: forgotten, it
 * would go again. False: nothing is known of the folder. */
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

/* Blocks that are gone are forgotten. */
static void forget(struct shipper *s, const struct local *l)
{
    struct done_list left = { 0 };
    for (size_t i = 0; i < l->n; i++) {
        const struct done *d = find(&s->done, &l->v[i].ulid);
        if (d)
            add(&left, *d);
    }
    sort(&left);
    lock_take(&s->lock);
    struct done_list before = s->done;
    s->done = left;
    lock_give(&s->lock);
    mem_free(before.v);
}

/* ---- what goes ---- */

/* How a block that others may have become stands to the bucket. */
enum standing { STANDS_APART, STANDS_THERE, STANDS_ACROSS };

static bool is_like(const struct bucket_block *b, struct labels external)
{
    return b->state == BLOCK_WHOLE && b->thanos.resolution_ms == RESOLUTION_RAW &&
           labels_eq(b->thanos.labels, external);
}

static enum standing stand(const struct bucket_blocks *there, const struct block_meta *m,
                           struct labels external)
{
    size_t found = 0;
    bool across = false;
    for (size_t i = 0; i < there->n; i++)
        across |= is_like(there->v[i], external) && there->v[i]->meta.mint < m->maxt &&
                  m->mint < there->v[i]->meta.maxt;
    for (size_t k = 0; k < m->sources_count; k++)
        for (size_t i = 0; i < there->n; i++)
            if (there->v[i]->state == BLOCK_WHOLE &&
                block_meta_has_source(&there->v[i]->meta,
                                      &m->sources[k])) { /* also deduplicated, or downsampled */
                found++;
                break;
            }
    return found == m->sources_count ? STANDS_THERE : across ? STANDS_ACROSS : STANDS_APART;
}

enum verdict { SHIP, NEVER, STUCK, ALREADY_THERE };

static bool judge(struct shipper *s, const struct block_meta *m, struct labels external,
                  enum verdict *v, struct err *err)
{
    bool there = false, made_of_others = m->level > 1 || m->parents_count > 0;
    *v = NEVER;
    if (m->stats.samples == 0 || (m->level > 1 && !s->o.compacted))
        return true;
    bool ok = bucket_exists(s->o.bucket, PATH("%s/" NAME_META, m->ulid.text), &there, err);
    *v = there ? ALREADY_THERE : SHIP;
    if (!ok || there || !made_of_others || s->o.go_on)
        return ok;
    if (!bucket_blocks_sync(&s->there, s->o.bucket, NULL, NULL, err))
        return false;
    enum standing how = stand(&s->there, m, external);
    *v = how == STANDS_APART ? SHIP : how == STANDS_ACROSS ? STUCK : NEVER;
    if (how == STANDS_ACROSS)
        log_warn(
            "A block is not shipped: it overlaps blocks in the bucket, and has more than they have",
            LOG_CSTR("block", m->ulid.text), LOG_INT("mint", m->mint), LOG_INT("maxt", m->maxt));
    return true;
}

/* ---- going ---- */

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

/* The configured labels win over those that the block has from somewhere. */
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
    ASSERT(m->stats.samples > 0); /* so it is not the mere name of one that cannot be read */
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
        /* Where there are no hard links the block goes from where it is. */
        bool linked = s->o.staged && link_block(s->o.fs, from, to, &ignored);
        ok = bucket_block_upload(s->o.bucket, s->o.fs, linked ? to : from, &t, s->o.hashes, now,
                                 err);
    }
    if (s->o.staged && !fs_remove_tree(s->o.fs, to, &ignored))
        log_warn("What was staged for the upload cannot be removed", LOG_STR("dir", to),
                 LOG_ERR(&ignored));
    arena_deinit(&a);
    return ok;
}

/* One block that is not done with. */
static bool ship(struct shipper *s, const struct block_meta *m, struct labels external, wall_ms now,
                 bool *uploaded, struct err *err)
{
    ASSERT(!*uploaded); /* one block a round */
    enum verdict v;
    if (!judge(s, m, external, &v, err))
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
        log_info("upload new block", LOG_CSTR("id", m->ulid.text));
    }
    done_with(s, (struct done){ .ulid = m->ulid,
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
        forget(s, &l);
    count_waiting(s, &l);
    for (size_t i = 0; i < l.n && !*more; i++) {
        if (!shipper_needs(s, &l.v[i].ulid) || ship(s, &l.v[i], external, now, more, &own))
            continue;
        if (first.code == ERR_NONE)
            first = own;
        if (!s->o.go_on || own.code == ERR_CANCELLED)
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

/* ---- life ---- */

struct shipper *shipper_new(const struct shipper_options *o)
{
    struct shipper *s = MEM_NEW(struct shipper);
    s->o = *o;
    lock_init(&s->lock);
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
    bucket_blocks_deinit(&s->there);
    lock_deinit(&s->lock);
    arena_deinit(&s->texts);
    buf_deinit(&s->written);
    mem_free(s);
}
