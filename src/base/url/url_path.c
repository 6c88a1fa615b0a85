/* Normalizes paths: resolves dot segments, and decodes request paths for the router.
 *
 * Dot segments are resolved from right to left. A ".." then only has to increment a count of the
 * segments to skip, and no output ever has to be taken back. */
#include "base/url/url_int.h"

/* A path that grows towards the front of its buffer. */
struct reversed_path {
    char *start;
    size_t length;
    size_t parents; /* ".." segments that have not cancelled a segment yet */
};

/* Allocates room for the segments of `path`, with a slash before each and a NUL at the end. */
static struct reversed_path reversed_path_for(struct arena *arena, struct str path)
{
    return (struct reversed_path){ .start = (char *)arena_alloc(arena, path.n + 2) + path.n + 1 };
}

/* Prepends a slash and the segment. */
static void prepend_segment(struct reversed_path *out, struct str segment)
{
    out->start -= segment.n + 1;
    out->length += segment.n + 1;
    out->start[0] = '/';
    if (segment.n > 0)
        memcpy(out->start + 1, segment.p, segment.n);
}

enum empty_segments { EMPTY_SEGMENTS_DROP, EMPTY_SEGMENTS_KEEP };

/* Prepends the segments of the path that are neither dot segments nor cancelled by one. */
static void prepend_resolved(struct reversed_path *out, struct str path, enum empty_segments empty)
{
    for (size_t end = path.n + 1; end > 0;) {
        size_t start = end - 1;
        while (start > 0 && path.p[start - 1] != '/')
            start--;
        struct str segment = str_sub(path, start, end - 1 - start);
        end = start;

        if (str_eq(segment, STR(".")) || (segment.n == 0 && empty == EMPTY_SEGMENTS_DROP))
            continue;
        if (str_eq(segment, STR("..")))
            out->parents++;
        else if (out->parents > 0)
            out->parents--;
        else
            prepend_segment(out, segment);
    }
}

struct str http_path_clean(struct arena *arena, struct str path)
{
    struct reversed_path out = reversed_path_for(arena, path);
    prepend_resolved(&out, path, EMPTY_SEGMENTS_DROP);
    if (str_starts(path, STR("/")))
        return out.length > 0 ? str_of(out.start, out.length) : STR("/");

    /* A relative path can lead above its starting point, and has no leading slash. */
    for (size_t i = 0; i < out.parents; i++)
        prepend_segment(&out, STR(".."));
    return out.length > 0 ? str_of(out.start + 1, out.length - 1) : STR(".");
}

struct str url_remove_dot_segments(struct arena *arena, struct str path)
{
    if (path.n == 0)
        return STR_EMPTY;

    /* A final dot segment names a directory, so the result ends with a slash. */
    struct reversed_path out = reversed_path_for(arena, path);
    size_t slash = str_rfind_byte(path, '/');
    struct str last = slash == STR_NPOS ? path : str_from(path, slash + 1);
    if (str_eq(last, STR(".")) || str_eq(last, STR("..")))
        prepend_segment(&out, STR_EMPTY);

    const struct str relative = path.p[0] == '/' ? str_from(path, 1) : path;
    prepend_resolved(&out, relative, EMPTY_SEGMENTS_KEEP);
    return str_of(out.start, out.length);
}

bool http_path_plain(struct arena *arena, struct str raw, struct str *plain, struct err *err)
{
    if (str_find_byte(raw, '%') == STR_NPOS) {
        *plain = raw;
        return true;
    }

    char *out = arena_alloc(arena, raw.n + 1);
    size_t n = 0;
    for (size_t i = 0; i < raw.n; i++) {
        char c = raw.p[i];
        if (c == '%') {
            if (!url_decode_escape(str_from(raw, i), &c, err))
                return false;

            /* For an escape that stays, the next iterations copy the two digits. */
            if (c == '/' || c == '%')
                c = '%';
            else
                i += 2;
        }
        out[n++] = c;
    }
    *plain = str_of(out, n);
    return true;
}

void http_path_write_plain(struct buf *b, struct str plain)
{
    url_encode(b, plain, URL_PATH | URL_SUB_DELIMS | URL_BRACKETS | URL_PERCENT);
}
