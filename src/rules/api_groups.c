/* The table of rule groups from the API, and its replication protocol.
 *
 * A message is a sequence of length-prefixed protobuf records. There are three kinds:
 *
 * - A group has the fields 1 (namespace), 2 (name), 3 (change time in milliseconds) and 4 (text). A
 *   group without text is a tombstone.
 * - A listing entry has field 5 set to true, the fields 1 to 3, and 6 (hash of the text). Each
 *   listing starts with an entry that has no names.
 * - A summary has only field 6, the hash of the listing.
 *
 * The file consists of a header record, whose field 8 is the number of groups, and the groups. Each
 * of its records ends with field 7, the CRC-32C of the preceding bytes of that record. */
#include "rules/api_groups.h"

#include "base/crypto/hash.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "base/wire/crc.h"
#include "base/wire/pb.h"

#define TOMBSTONE_RETENTION_MS (7 * INT64_C(24) * 3600 * 1000)

/* Changes further in the future are ignored. */
#define CLOCK_SKEW_MAX_MS (INT64_C(24) * 3600 * 1000)

/* The rest is sent in the next round. */
#define SYNC_RESPONSE_BYTES_MAX (4u << 20)
#define NAME_BYTES_MAX          1024
#define FILE_NAME_MAX           240

static void group_free(struct api_group *x)
{
    mem_free((char *)(uintptr_t)x->space.p);
    mem_free((char *)(uintptr_t)x->name.p);
    mem_free((char *)(uintptr_t)x->text.p);
    mem_free(x);
}

void api_groups_deinit(struct api_groups *g)
{
    for (size_t i = 0; i < g->n; i++)
        group_free(g->v[i]);
    mem_free(g->v);
    *g = (struct api_groups){ 0 };
}

/* ---- The table ---- */

static int compare_names(const struct api_group *x, struct str space, struct str name)
{
    int c = str_cmp(x->space, space);
    return c ? c : str_cmp(x->name, name);
}

/* Returns the index of the first group that does not sort before the given names. */
static size_t lower_bound(const struct api_groups *g, struct str space, struct str name)
{
    size_t from = 0, to = g->n;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (compare_names(g->v[middle], space, name) < 0)
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

static struct api_group *find(const struct api_groups *g, struct str space, struct str name)
{
    size_t at = lower_bound(g, space, name);
    return at < g->n && compare_names(g->v[at], space, name) == 0 ? g->v[at] : NULL;
}

const struct api_group *api_groups_get(const struct api_groups *g, struct str space,
                                       struct str name)
{
    const struct api_group *x = find(g, space, name);
    return x && x->text.n ? x : NULL;
}

static struct str copy(struct str s)
{
    return str_of(mem_dup(s.p, s.n), s.n);
}

static struct api_group *insert(struct api_groups *g, struct str space, struct str name)
{
    size_t at = lower_bound(g, space, name);
    struct api_group *x = MEM_NEW(struct api_group);
    ASSERT(g->n < API_GROUPS_MAX);
    ASSERT(at == g->n || compare_names(g->v[at], space, name) > 0); /* The group must be new. */
    x->space = copy(space);
    x->name = copy(name);

    MEM_RESERVE(g->v, g->capacity, g->n + 1);
    memmove(g->v + at + 1, g->v + at, (g->n - at) * sizeof(struct api_group *));
    g->v[at] = x;
    g->n++;
    return x;
}

/* Validates a group and checks the limits. `old` is the version that it replaces, or NULL. */
static bool validate_group(const struct api_groups *g, const struct api_group *old,
                           struct str space, struct str name, struct str text, struct err *err)
{
    struct buf file = { 0 };
    api_groups_file_name(space, &file);
    bool fits = file.n <= FILE_NAME_MAX;
    buf_deinit(&file);

    if (space.n == 0 || name.n == 0)
        return err_set(err, ERR_INVALID, "a namespace and a group must have names");
    if (!utf8_valid(space) || !utf8_valid(name)) /* The names become a label value in /metrics. */
        return err_set(err, ERR_INVALID, "the names of a namespace and a group must be UTF-8");
    if (!fits || name.n > NAME_BYTES_MAX)
        return err_set(err, ERR_INVALID, "the name of the %s is too long",
                       fits ? "group" : "namespace");

    if (text.n > API_GROUP_BYTES_MAX)
        return err_set(err, ERR_LIMIT, "a group may have %u bytes", API_GROUP_BYTES_MAX);
    if (!utf8_valid(text))
        return err_set(err, ERR_INVALID, "a group must be UTF-8");

    if ((!old && g->n >= API_GROUPS_MAX) ||
        g->bytes - (old ? old->text.n : 0) + text.n > API_GROUPS_BYTES_MAX)
        return err_set(err, ERR_LIMIT,
                       "there are too many groups (at most %d, of %u bytes together)",
                       API_GROUPS_MAX, API_GROUPS_BYTES_MAX);
    return true;
}

static void update_group(struct api_groups *g, struct api_group *x, struct str text, wall_ms at)
{
    char *old = (char *)(uintptr_t)x->text.p;
    g->bytes += text.n - x->text.n;
    ASSERT(g->bytes <= API_GROUPS_BYTES_MAX);
    ASSERT(at >= x->at); /* The newest version wins. */
    x->text = copy(text);
    x->hash = hash_xxh64(text);
    x->at = at;
    x->unsaved = true;
    mem_free(old);
}

/* Removes the tombstones that have been saved and have expired. */
static void expire_tombstones(struct api_groups *g, wall_ms now)
{
    size_t n = 0;
    for (size_t i = 0; i < g->n; i++) {
        if (g->v[i]->text.n == 0 && !g->v[i]->unsaved && now - g->v[i]->at > TOMBSTONE_RETENTION_MS)
            group_free(g->v[i]);
        else
            g->v[n++] = g->v[i];
    }
    g->n = n;
}

/* ---- Encoding ---- */

static void write_group_fields(struct buf *out, const struct api_group *x)
{
    pb_write_str(out, 1, x->space);
    pb_write_str(out, 2, x->name);
    pb_write_i64(out, 3, x->at);
    pb_write_str(out, 4, x->text);
}

static void write_group(struct buf *out, const struct api_group *x)
{
    size_t mark = pb_begin_delimited(out);
    write_group_fields(out, x);
    pb_end(out, mark);
}

/* Writes a listing entry, or the start marker of a listing if x is NULL. */
static void write_listing_entry(struct buf *out, const struct api_group *x)
{
    size_t mark = pb_begin_delimited(out);
    pb_write_bool(out, 5, true);
    if (x) {
        pb_write_str(out, 1, x->space);
        pb_write_str(out, 2, x->name);
        pb_write_i64(out, 3, x->at);
        pb_write_u64(out, 6, x->hash);
    }
    pb_end(out, mark);
}

static void write_listing(const struct api_groups *g, struct buf *out)
{
    write_listing_entry(out, NULL);
    for (size_t i = 0; i < g->n; i++)
        write_listing_entry(out, g->v[i]);
}

static uint64_t hash_of(const struct api_groups *g)
{
    struct buf listing = { 0 };
    write_listing(g, &listing);
    uint64_t hash = hash_xxh64(buf_view(&listing));
    buf_deinit(&listing);
    return hash;
}

void api_groups_summary(struct api_groups *g, wall_ms now, struct buf *out)
{
    expire_tombstones(g, now);
    size_t mark = pb_begin_delimited(out);
    pb_write_u64(out, 6, hash_of(g));
    pb_end(out, mark);
}

bool api_groups_set(struct api_groups *g, struct str space, struct str name, struct str text,
                    wall_ms now, struct buf *updates, struct err *err)
{
    struct api_group *x = find(g, space, name);
    if (!validate_group(g, x, space, name, text, err))
        return false;

    if (!x)
        x = insert(g, space, name);
    update_group(g, x, text, now > x->at ? now : x->at + 1);
    write_group(updates, x);
    return true;
}

/* ---- Messages from peers ---- */

struct record {
    struct str space, name, text;
    wall_ms at;
    uint64_t hash;
    bool is_line;
};

static bool read_record(struct str bytes, struct record *r)
{
    struct pb_field f[7];
    bool valid = pb_last_fields(bytes, f, ARRAY_LEN(f));
    *r = (struct record){ .space = f[1].bytes,
                          .name = f[2].bytes,
                          .at = pb_i64(&f[3]),
                          .text = f[4].bytes,
                          .is_line = pb_bool(&f[5]),
                          .hash = pb_u64(&f[6]) };
    return valid;
}

/* Applies a received group if it is valid and newer than the local version. With equal times, the
 * greater text wins, so the result does not depend on the order of arrival. */
static void merge(struct api_groups *g, const struct record *r, wall_ms now)
{
    struct api_group *x = find(g, r->space, r->name);
    struct err ignored;
    bool newer = !x || r->at > x->at || (r->at == x->at && str_cmp(r->text, x->text) > 0);
    bool expired = r->text.n == 0 && r->at < now - TOMBSTONE_RETENTION_MS;

    if (r->at <= 0 || r->at > now + CLOCK_SKEW_MAX_MS || !newer || expired ||
        !validate_group(g, x, r->space, r->name, r->text, &ignored))
        return;
    update_group(g, x ? x : insert(g, r->space, r->name), r->text, r->at);
}

/* Records whether the peer that sent this listing entry is up to date for the group. */
static void mark_known(struct api_groups *g, const struct record *r)
{
    struct api_group *x = find(g, r->space, r->name);
    if (x)
        x->known = r->at > x->at || (r->at == x->at && r->hash == x->hash);
}

/* Writes the groups that the peer's listing lacked, and resets the marks for the next listing. */
static void write_missing_groups(struct api_groups *g, struct buf *response)
{
    for (size_t i = 0; i < g->n; i++) {
        if (!g->v[i]->known && response->n < SYNC_RESPONSE_BYTES_MAX)
            write_group(response, g->v[i]);
        g->v[i]->known = false;
    }
}

bool api_groups_receive(struct api_groups *g, struct str bytes, wall_ms now, struct buf *response,
                        struct err *err)
{
    struct str one;
    struct record r;
    bool failed = false, valid = true, has_listing = false, has_summary = false;
    uint64_t peer_hash = 0;

    while (pb_delimited(&bytes, &one, &failed) && (valid = read_record(one, &r))) {
        has_listing = has_listing || r.is_line;
        if (r.is_line)
            mark_known(g, &r);
        else if (r.space.n)
            merge(g, &r, now);
        has_summary = has_summary || (!r.is_line && !r.space.n);
        peer_hash = r.hash; /* A summary is always the only record of its message. */
    }

    if (has_listing)
        write_missing_groups(g, response);
    if (has_summary && peer_hash != hash_of(g))
        write_listing(g, response);

    return (valid && !failed) || err_set(err, ERR_CORRUPT, "replicated rule groups are corrupt");
}

/* ---- Files ---- */

enum { FIELD_CHECKSUM = 7, FIELD_COUNT = 8 };
#define CHECKSUM_BYTES 5 /* The tag and the value of FIELD_CHECKSUM. */

/* Appends the fields and their checksum as one record, and empties `fields`. */
static void write_file_record(struct buf *out, struct buf *fields)
{
    pb_write_fixed32(fields, FIELD_CHECKSUM, crc32c(0, fields->p, fields->n));
    size_t mark = pb_begin_delimited(out);
    buf_str(out, buf_view(fields));
    pb_end(out, mark);
    buf_reset(fields);
}

void api_groups_write(const struct api_groups *g, struct buf *out)
{
    struct buf fields = { 0 };
    pb_write_u64(&fields, FIELD_COUNT, g->n);
    write_file_record(out, &fields);

    for (size_t i = 0; i < g->n; i++) {
        write_group_fields(&fields, g->v[i]);
        write_file_record(out, &fields);
    }
    buf_deinit(&fields);
}

static bool checksum_matches(struct str record)
{
    struct pb_field f[FIELD_CHECKSUM + 1];
    if (record.n < CHECKSUM_BYTES)
        return false;
    const size_t n = record.n - CHECKSUM_BYTES;
    return pb_last_fields(str_from(record, n), f, ARRAY_LEN(f)) && f[FIELD_CHECKSUM].number &&
           pb_u64(&f[FIELD_CHECKSUM]) == crc32c(0, record.p, n);
}

bool api_groups_read(struct api_groups *g, struct str file, wall_ms now, struct err *err)
{
    struct pb_field f[FIELD_COUNT + 1];
    struct str rest = file, one;
    bool failed = false;
    if (!pb_delimited(&rest, &one, &failed))
        return err_set(err, ERR_CORRUPT, "the file is empty or has no complete record");

    /* Earlier builds wrote neither a header nor checksums, so their files begin with a group. */
    const bool has_header = !pb_last_fields(one, f, ARRAY_LEN(f)) || f[1].bytes.n == 0;
    const bool is_header_intact = has_header && checksum_matches(one);
    if (!has_header)
        rest = file;

    uint64_t intact = 0, corrupt = has_header && !is_header_intact;
    while (pb_delimited(&rest, &one, &failed)) {
        struct record r;
        if ((has_header && !checksum_matches(one)) || !read_record(one, &r) || r.space.n == 0) {
            corrupt++;
            continue;
        }
        merge(g, &r, now);
        intact++;
    }

    if (failed || corrupt || (is_header_intact && intact != pb_u64(&f[FIELD_COUNT])))
        return err_set(err, ERR_CORRUPT, "the file is corrupt or truncated; %llu groups are intact",
                       (unsigned long long)intact);
    return true;
}

bool api_groups_unsaved(struct api_groups *g, struct str *space)
{
    bool found = false;
    for (size_t i = 0; i < g->n; i++) {
        struct api_group *x = g->v[i];
        if (!x->unsaved || (found && !str_eq(x->space, *space)))
            continue;
        found = true;
        *space = x->space;
        x->unsaved = false;
    }
    return found;
}

/* Indents the YAML mapping in `text` so that it becomes a list element. */
static void write_element(struct buf *out, struct str text)
{
    struct str line;
    bool first = true;
    while (str_split(&text, '\n', &line)) {
        if (line.n)
            buf_c(out, first ? "- " : "  ");
        buf_str(out, line);
        if (line.n || text.n)
            buf_byte(out, '\n');
        first = false;
    }
}

bool api_groups_write_yaml(const struct api_groups *g, struct str space, struct str key,
                           struct buf *out)
{
    bool any = false;
    for (size_t i = lower_bound(g, space, STR_EMPTY); i < g->n && str_eq(g->v[i]->space, space);
         i++) {
        struct json_writer w;
        if (g->v[i]->text.n == 0)
            continue;

        if (!any) {
            json_writer_init(&w, out);
            jw_str(&w, key); /* A JSON string is always a valid YAML key. */
            buf_c(out, ":\n");
        }

        write_element(out, g->v[i]->text);
        any = true;
    }
    return any;
}

void api_groups_file_name(struct str space, struct buf *out)
{
    for (size_t i = 0; i < space.n; i++) {
        char c = space.p[i];
        if (ascii_is_alnum(c) || c == '-' || c == '_')
            buf_byte(out, c);
        else
            buf_printf(out, "%%%02X", (unsigned)(unsigned char)c);
    }
}
