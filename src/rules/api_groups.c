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

/* A response to a listing ends at about this size. The other groups follow in the next round. */
#define SYNC_RESPONSE_BYTES_MAX (4u << 20)
#define NAME_BYTES_MAX          1024
#define FILE_NAME_MAX           240

enum {
    FIELD_NAMESPACE = 1,
    FIELD_NAME = 2,
    FIELD_CHANGED_AT = 3,
    FIELD_TEXT = 4,
    FIELD_IS_LISTING = 5,
    FIELD_HASH = 6,
    FIELD_CHECKSUM = 7,
    FIELD_COUNT = 8
};

static void group_free(struct api_group *group)
{
    mem_free(discard_const(group->space.p));
    mem_free(discard_const(group->name.p));
    mem_free(discard_const(group->text.p));
    mem_free(group);
}

void api_groups_deinit(struct api_groups *groups)
{
    for (size_t i = 0; i < groups->n; i++)
        group_free(groups->v[i]);
    mem_free(groups->v);
    *groups = (struct api_groups){ 0 };
}

/* ---- The table ---- */

static int compare_names(const struct api_group *group, struct str space, struct str name)
{
    int c = str_cmp(group->space, space);
    return c ? c : str_cmp(group->name, name);
}

/* Returns the index of the first group that does not sort before the given names. */
static size_t lower_bound(const struct api_groups *groups, struct str space, struct str name)
{
    size_t from = 0, to = groups->n;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (compare_names(groups->v[middle], space, name) < 0)
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

static struct api_group *find(const struct api_groups *groups, struct str space, struct str name)
{
    size_t at = lower_bound(groups, space, name);
    return at < groups->n && compare_names(groups->v[at], space, name) == 0 ? groups->v[at] : NULL;
}

const struct api_group *api_groups_get(const struct api_groups *groups, struct str space,
                                       struct str name)
{
    const struct api_group *group = find(groups, space, name);
    return group && group->text.n ? group : NULL;
}

static struct str copy(struct str s)
{
    return str_of(mem_dup(s.p, s.n), s.n);
}

static struct api_group *insert(struct api_groups *groups, struct str space, struct str name)
{
    size_t at = lower_bound(groups, space, name);
    struct api_group *group = MEM_NEW(struct api_group);
    ASSERT(groups->n < API_GROUPS_MAX);
    ASSERT(at == groups->n ||
           compare_names(groups->v[at], space, name) > 0); /* The group must be new. */
    group->space = copy(space);
    group->name = copy(name);

    MEM_RESERVE(groups->v, groups->capacity, groups->n + 1);
    memmove(groups->v + at + 1, groups->v + at, (groups->n - at) * sizeof(struct api_group *));
    groups->v[at] = group;
    groups->n++;
    return group;
}

/* Validates a group and checks the limits. `old` is the version that it replaces, or NULL. */
static bool validate_group(const struct api_groups *groups, const struct api_group *old,
                           struct str space, struct str name, struct str text, struct err *err)
{
    struct buf file = { 0 };
    api_groups_file_name(space, &file);
    bool file_name_fits = file.n <= FILE_NAME_MAX;
    buf_deinit(&file);

    if (space.n == 0 || name.n == 0)
        return err_set(err, ERR_INVALID, "a namespace and a group must have names");
    if (!utf8_valid(space) || !utf8_valid(name)) /* The names become a label value in /metrics. */
        return err_set(err, ERR_INVALID, "the names of a namespace and a group must be UTF-8");
    if (!file_name_fits || name.n > NAME_BYTES_MAX)
        return err_set(err, ERR_INVALID, "the name of the %s is too long",
                       file_name_fits ? "group" : "namespace");

    if (text.n > API_GROUP_BYTES_MAX)
        return err_set(err, ERR_LIMIT, "a group may have %u bytes", API_GROUP_BYTES_MAX);
    if (!utf8_valid(text))
        return err_set(err, ERR_INVALID, "a group must be UTF-8");

    if ((!old && groups->n >= API_GROUPS_MAX) ||
        groups->bytes - (old ? old->text.n : 0) + text.n > API_GROUPS_BYTES_MAX)
        return err_set(err, ERR_LIMIT,
                       "there are too many groups (at most %d, of %u bytes together)",
                       API_GROUPS_MAX, API_GROUPS_BYTES_MAX);
    return true;
}

static void update_group(struct api_groups *groups, struct api_group *group, struct str text,
                         wall_ms at)
{
    char *old = discard_const(group->text.p);
    groups->bytes += text.n - group->text.n;
    ASSERT(groups->bytes <= API_GROUPS_BYTES_MAX);
    ASSERT(at >= group->at); /* The newest version wins. */
    group->text = copy(text);
    group->hash = hash_xxh64(text);
    group->at = at;
    group->unsaved = true;
    mem_free(old);
}

/* Removes the tombstones that have been saved and have expired. */
static void expire_tombstones(struct api_groups *groups, wall_ms now)
{
    size_t n = 0;
    for (size_t i = 0; i < groups->n; i++) {
        if (groups->v[i]->text.n == 0 && !groups->v[i]->unsaved &&
            now - groups->v[i]->at > TOMBSTONE_RETENTION_MS)
            group_free(groups->v[i]);
        else
            groups->v[n++] = groups->v[i];
    }
    groups->n = n;
}

/* ---- Encoding ---- */

static void write_group_fields(struct buf *out, const struct api_group *group)
{
    pb_write_str(out, FIELD_NAMESPACE, group->space);
    pb_write_str(out, FIELD_NAME, group->name);
    pb_write_i64(out, FIELD_CHANGED_AT, group->at);
    pb_write_str(out, FIELD_TEXT, group->text);
}

static void write_group(struct buf *out, const struct api_group *group)
{
    size_t mark = pb_begin_delimited(out);
    write_group_fields(out, group);
    pb_end(out, mark);
}

/* Writes a listing entry, or the start marker of a listing if the group is NULL. */
static void write_listing_entry(struct buf *out, const struct api_group *group)
{
    size_t mark = pb_begin_delimited(out);
    pb_write_bool(out, FIELD_IS_LISTING, true);
    if (group) {
        pb_write_str(out, FIELD_NAMESPACE, group->space);
        pb_write_str(out, FIELD_NAME, group->name);
        pb_write_i64(out, FIELD_CHANGED_AT, group->at);
        pb_write_u64(out, FIELD_HASH, group->hash);
    }
    pb_end(out, mark);
}

static void write_listing(const struct api_groups *groups, struct buf *out)
{
    write_listing_entry(out, NULL);
    for (size_t i = 0; i < groups->n; i++)
        write_listing_entry(out, groups->v[i]);
}

static uint64_t hash_of(const struct api_groups *groups)
{
    struct buf listing = { 0 };
    write_listing(groups, &listing);
    uint64_t hash = hash_xxh64(buf_view(&listing));
    buf_deinit(&listing);
    return hash;
}

void api_groups_summary(struct api_groups *groups, wall_ms now, struct buf *out)
{
    expire_tombstones(groups, now);
    size_t mark = pb_begin_delimited(out);
    pb_write_u64(out, FIELD_HASH, hash_of(groups));
    pb_end(out, mark);
}

bool api_groups_set(struct api_groups *groups, struct str space, struct str name, struct str text,
                    wall_ms now, struct buf *updates, struct err *err)
{
    struct api_group *group = find(groups, space, name);
    if (!validate_group(groups, group, space, name, text, err))
        return false;

    if (!group)
        group = insert(groups, space, name);
    /* The change must be newer than the version that it replaces, even if the clock is behind. */
    update_group(groups, group, text, now > group->at ? now : group->at + 1);
    write_group(updates, group);
    return true;
}

/* ---- Messages from peers ---- */

struct record {
    struct str space, name, text;
    wall_ms at;
    uint64_t hash;
    bool is_listing;
};

static bool read_record(struct str bytes, struct record *record)
{
    struct pb_field fields[FIELD_HASH + 1];
    bool valid = pb_last_fields(bytes, fields, ARRAY_LEN(fields));
    *record = (struct record){ .space = fields[FIELD_NAMESPACE].bytes,
                               .name = fields[FIELD_NAME].bytes,
                               .at = pb_i64(&fields[FIELD_CHANGED_AT]),
                               .text = fields[FIELD_TEXT].bytes,
                               .is_listing = pb_bool(&fields[FIELD_IS_LISTING]),
                               .hash = pb_u64(&fields[FIELD_HASH]) };
    return valid;
}

/* Applies a received group if it is valid and newer than the local version. With equal times, the
 * greater text wins, so the result does not depend on the order of arrival. */
static void merge(struct api_groups *groups, const struct record *record, wall_ms now)
{
    struct api_group *group = find(groups, record->space, record->name);
    struct err ignored;
    bool newer = !group || record->at > group->at ||
                 (record->at == group->at && str_cmp(record->text, group->text) > 0);
    bool expired = record->text.n == 0 && record->at < now - TOMBSTONE_RETENTION_MS;

    if (record->at <= 0 || record->at > now + CLOCK_SKEW_MAX_MS || !newer || expired ||
        !validate_group(groups, group, record->space, record->name, record->text, &ignored))
        return;
    update_group(groups, group ? group : insert(groups, record->space, record->name), record->text,
                 record->at);
}

/* Records whether the peer that sent this listing entry is up to date for the group. */
static void mark_known(struct api_groups *groups, const struct record *record)
{
    struct api_group *group = find(groups, record->space, record->name);
    if (group)
        group->known =
            record->at > group->at || (record->at == group->at && record->hash == group->hash);
}

/* Writes the groups that the peer's listing lacked, and resets the marks for the next listing. */
static void write_missing_groups(struct api_groups *groups, struct buf *response)
{
    for (size_t i = 0; i < groups->n; i++) {
        if (!groups->v[i]->known && response->n < SYNC_RESPONSE_BYTES_MAX)
            write_group(response, groups->v[i]);
        groups->v[i]->known = false;
    }
}

bool api_groups_receive(struct api_groups *groups, struct str bytes, wall_ms now,
                        struct buf *response, struct err *err)
{
    struct str encoded;
    struct record record;
    bool failed = false, valid = true, has_listing = false, has_summary = false;
    uint64_t peer_hash = 0;

    while (pb_delimited(&bytes, &encoded, &failed)) {
        valid = read_record(encoded, &record);
        if (!valid)
            break;
        /* A record is a listing entry, a group or, if it has no namespace, a summary. */
        has_listing = has_listing || record.is_listing;
        if (record.is_listing)
            mark_known(groups, &record);
        else if (record.space.n)
            merge(groups, &record, now);
        has_summary = has_summary || (!record.is_listing && !record.space.n);
        peer_hash = record.hash; /* A summary is always the only record of its message. */
    }

    if (has_listing)
        write_missing_groups(groups, response);
    if (has_summary && peer_hash != hash_of(groups))
        write_listing(groups, response);

    return (valid && !failed) || err_set(err, ERR_CORRUPT, "replicated rule groups are corrupt");
}

/* ---- Files ---- */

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

void api_groups_write(const struct api_groups *groups, struct buf *out)
{
    struct buf fields = { 0 };
    pb_write_u64(&fields, FIELD_COUNT, groups->n);
    write_file_record(out, &fields);

    for (size_t i = 0; i < groups->n; i++) {
        write_group_fields(&fields, groups->v[i]);
        write_file_record(out, &fields);
    }
    buf_deinit(&fields);
}

static bool checksum_matches(struct str record)
{
    struct pb_field fields[FIELD_CHECKSUM + 1];
    if (record.n < CHECKSUM_BYTES)
        return false;
    const size_t n = record.n - CHECKSUM_BYTES;
    return pb_last_fields(str_from(record, n), fields, ARRAY_LEN(fields)) &&
           fields[FIELD_CHECKSUM].number &&
           pb_u64(&fields[FIELD_CHECKSUM]) == crc32c(0, record.p, n);
}

bool api_groups_read(struct api_groups *groups, struct str file, wall_ms now, struct err *err)
{
    struct pb_field fields[FIELD_COUNT + 1];
    struct str rest = file, encoded;
    bool failed = false;
    if (!pb_delimited(&rest, &encoded, &failed))
        return err_set(err, ERR_CORRUPT, "the file is empty or has no complete record");

    /* Earlier builds wrote neither a header nor checksums, so their files begin with a group. */
    const bool has_header =
        !pb_last_fields(encoded, fields, ARRAY_LEN(fields)) || fields[FIELD_NAMESPACE].bytes.n == 0;
    const bool is_header_intact = has_header && checksum_matches(encoded);
    if (!has_header)
        rest = file;

    uint64_t intact = 0, corrupt = has_header && !is_header_intact ? 1 : 0;
    while (pb_delimited(&rest, &encoded, &failed)) {
        struct record record;
        if ((has_header && !checksum_matches(encoded)) || !read_record(encoded, &record) ||
            record.space.n == 0) {
            corrupt++;
            continue;
        }
        merge(groups, &record, now);
        intact++;
    }

    if (failed || corrupt || (is_header_intact && intact != pb_u64(&fields[FIELD_COUNT])))
        return err_set(err, ERR_CORRUPT, "the file is corrupt or truncated; %llu groups are intact",
                       (unsigned long long)intact);
    return true;
}

bool api_groups_unsaved(struct api_groups *groups, struct str *space)
{
    bool found = false;
    for (size_t i = 0; i < groups->n; i++) {
        struct api_group *group = groups->v[i];
        if (!group->unsaved || (found && !str_eq(group->space, *space)))
            continue;
        found = true;
        *space = group->space;
        group->unsaved = false;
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

bool api_groups_write_yaml(const struct api_groups *groups, struct str space, struct str key,
                           struct buf *out)
{
    bool any = false;
    for (size_t i = lower_bound(groups, space, STR_EMPTY);
         i < groups->n && str_eq(groups->v[i]->space, space); i++) {
        struct json_writer writer;
        if (groups->v[i]->text.n == 0)
            continue;

        if (!any) {
            json_writer_init(&writer, out);
            jw_str(&writer, key); /* A JSON string is always a valid YAML key. */
            buf_c(out, ":\n");
        }

        write_element(out, groups->v[i]->text);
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
