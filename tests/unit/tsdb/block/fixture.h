/* The fixture for the block tests. Each test gets an arena and an in-memory file system with fault
 * injection. Test data uses these text notations:
 *
 * - Bytes are hexadecimal or quoted: "85bd 40dd 'text'".
 * - Bits are literal, or numbers of a given width: "10 011 int12(4095) int3(-1) double(2)".
 * - A histogram is "gauge schema=1 threshold=0.5 zero=1 count=4 sum=2 bounds=1,2", with a word such
 *   as "positive(offset=0)=[1,2]" for each span. Fields that are 0 are omitted. */
#ifndef TOCSIN_TESTS_UNIT_TSDB_BLOCK_FIXTURE_H
#define TOCSIN_TESTS_UNIT_TSDB_BLOCK_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/base64.h"
#include "base/bytes.h"
#include "base/mem.h"
#include "base/num.h"
#include "lib/cut.h"
#include "lib/memfs.h"
#include "model/histogram.h"
#include "model/sample.h"

static struct {
    struct arena arena;
    struct err err;
    struct memfs *disk;
    struct fs *fs, sound;

    /* Only the file system call with this number fails. 0 disables faults. */
    uint64_t calls_to_fault;
    struct buf forgotten; /* Has "from+n " for each evicted range. */
    size_t padding_bytes; /* Added after each chunk of a generated block. */
} w;

/* ---- Text notation ---- */

#define text_of(...)             arena_printf(&w.arena, __VA_ARGS__)
#define assert_text(got, wanted) assert_string_equal(arena_cstr(&w.arena, got), wanted)
#define assert_rejected(ok, code, text)                                                            \
    assert_string_equal(outcome(ok), text_of("%d %s", code, text).p)

/* Returns "no error", or the code and text of w.err, and clears w.err. */
static inline const char *outcome(bool ok)
{
    const char *text = ok ? "no error" : text_of("%d %s", w.err.code, w.err.text).p;
    w.err = (struct err){ 0 };
    return text;
}

/* Moves the contents of b to the test's arena and returns them as a C string. */
static inline const char *taken(struct buf *b)
{
    return arena_str_take(&w.arena, b).p;
}

/* Takes the next non-blank field from *rest. */
static inline bool next_fragment(struct str *rest, char separator, struct str *piece)
{
    while (str_split(rest, separator, piece))
        if ((*piece = str_trim(*piece)).n)
            return true;
    return false;
}

static inline double number(struct str text)
{
    double v = stale_nan();
    if (!str_eq(text, STR("stale")) && !num_parse_f64(text, &v, NULL))
        fail_msg("no number: %.*s", STR_ARG(text));
    return v;
}

static inline int64_t integer(struct str text)
{
    int64_t v = 0;
    if (!num_parse_i64(text, 10, &v))
        fail_msg("no integer: %.*s", STR_ARG(text));
    return v;
}

static inline void show_number(struct buf *b, double v)
{
    if (is_stale_nan(v))
        buf_c(b, "stale");
    else
        num_write_f64(b, v, 'g', -1);
}

/* Parses hexadecimal words and words in single quotes, such as "85bd 'text'", into bytes. */
static inline struct str bytes_of(const char *text)
{
    struct buf b = { 0 };
    for (struct str rest = str_c(text), word; next_fragment(&rest, ' ', &word);)
        if (word.p[0] == '\'')
            buf_str(&b, str_sub(word, 1, word.n - 2));
        else
            assert_true(hex_decode(word, &b));
    return arena_str_take(&w.arena, &b);
}

static inline const char *hex_of(struct str bytes)
{
    struct buf b = { 0 };
    hex_encode(bytes, &b);
    return taken(&b);
}
#define assert_bytes(got, wanted) assert_string_equal(hex_of(got), hex_of(wanted))

/* Parses the bit notation. The last byte is padded with zeros. */
static inline struct str bits_of(const char *text)
{
    struct buf bits = { 0 }, b = { 0 };
    for (struct str rest = str_c(text), word; next_fragment(&rest, ' ', &word);) {
        const bool is_double = cut_prefix(&word, "double(");
        if (!is_double && !cut_prefix(&word, "int")) {
            assert_int_equal(str_trim_set(word, STR("01")).n, 0);
            buf_str(&bits, word);
            continue;
        }
        const int64_t width = is_double ? 64 : integer(cut_before(&word, "("));
        const struct str value = cut_before(&word, ")");
        const uint64_t v = is_double ? f64_bits(number(value)) : (uint64_t)integer(value);
        for (int64_t i = width; i--;)
            buf_byte(&bits, v >> i & 1 ? '1' : '0');
    }
    buf_fill(&b, 0, (bits.n + 7) / 8);
    for (size_t i = 0; i < bits.n; i++)
        b.p[i / 8] = (char)(b.p[i / 8] | (bits.p[i] - '0') << (7 - i % 8));
    buf_deinit(&bits);
    return arena_str_take(&w.arena, &b);
}

/* ---- histograms ---- */

static const char *const hint_words[] = {
    [RESET_UNKNOWN] = "", [RESET_YES] = "reset", [RESET_NO] = "not-reset", [RESET_GAUGE] = "gauge"
};

/* Parses a histogram such as "gauge count=3 positive(offset=0)=[1,2]" into the test's arena. The
 * top of the file lists all fields. */
static inline struct float_histogram *histogram_of(struct str text)
{
    struct float_histogram *h = ARENA_NEW(&w.arena, struct float_histogram);
    struct histogram_span *spans = arena_alloc_array(&w.arena, 2 * text.n, sizeof *spans);
    double *numbers = arena_alloc_array(&w.arena, 3 * text.n, sizeof *numbers);
    h->positive = (struct float_side){ spans, 0, numbers + text.n, 0 };
    h->negative = (struct float_side){ spans + text.n, 0, numbers + 2 * text.n, 0 };
    h->custom_values = numbers;
    for (struct str word, key, one; next_fragment(&text, ' ', &word);) {
        const bool is_positive = cut_prefix(&word, "positive(offset=");
        if (is_positive || cut_prefix(&word, "negative(offset=")) {
            struct float_side *side = is_positive ? &h->positive : &h->negative;
            struct histogram_span *span = spans + (side->spans - spans) + side->spans_count++;
            span->offset = (int32_t)integer(cut_before(&word, ")=["));
            for (struct str counts = cut_before(&word, "]"); next_fragment(&counts, ',', &one);
                 span->length++)
                side->buckets[side->buckets_count++] = number(one);
            continue;
        }
        assert_true(ascii_is_alpha(word.p[0]));
        str_split(&word, '=', &key);
        for (size_t i = 0; i < ARRAY_LEN(hint_words); i++)
            h->hint = str_eq(key, str_c(hint_words[i])) ? (enum counter_reset_hint)i : h->hint;
        h->schema = str_eq(key, STR("schema")) ? (int32_t)integer(word) : h->schema;
        h->zero_threshold = str_eq(key, STR("threshold")) ? number(word) : h->zero_threshold;
        h->zero_count = str_eq(key, STR("zero")) ? number(word) : h->zero_count;
        h->count = str_eq(key, STR("count")) ? number(word) : h->count;
        h->sum = str_eq(key, STR("sum")) ? number(word) : h->sum;
        while (str_eq(key, STR("bounds")) && next_fragment(&word, ',', &one))
            numbers[h->custom_values_count++] = number(one);
    }
    return h;
}

/* Converts absolute bucket counts to the deltas that an integer histogram stores. */
static inline struct int_side deltas_of(const struct float_side *side)
{
    int64_t *v = arena_alloc_array(&w.arena, side->buckets_count, sizeof *v);
    for (size_t i = 0; i < side->buckets_count; i++)
        v[i] = (int64_t)side->buckets[i] - (i ? (int64_t)side->buckets[i - 1] : 0);
    return (struct int_side){ side->spans, side->spans_count, v, side->buckets_count };
}

static inline struct int_histogram *int_histogram_of(struct str text)
{
    const struct float_histogram *f = histogram_of(text);
    struct int_histogram *h = ARENA_NEW(&w.arena, struct int_histogram);
    *h = (struct int_histogram){ f->hint,
                                 f->schema,
                                 f->zero_threshold,
                                 (uint64_t)f->zero_count,
                                 (uint64_t)f->count,
                                 f->sum,
                                 deltas_of(&f->positive),
                                 deltas_of(&f->negative),
                                 f->custom_values,
                                 f->custom_values_count };
    return h;
}

static inline void show_side(struct buf *b, const char *sign, const struct float_side *side)
{
    size_t at = 0;
    for (size_t i = 0; i < side->spans_count; i++) {
        buf_printf(b, " %s(offset=%d)=[", sign, side->spans[i].offset);
        for (size_t k = 0; k < side->spans[i].length; k++)
            buf_printf(b, "%s%g", k ? "," : "", side->buckets[at++]);
        buf_byte(b, ']');
    }
    assert_int_equal(at, side->buckets_count);
}

/* Formats a histogram in the notation that histogram_of() parses. */
static inline const char *shown_histogram(const struct float_histogram *h)
{
    static const char *const keys[] = { " schema=", " threshold=", " zero=", " count=", " sum=" };
    const double values[] = { h->schema, h->zero_threshold, h->zero_count, h->count, h->sum };
    struct buf b = { 0 };
    buf_c(&b, hint_words[h->hint]);
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        if (values[i] != 0) {
            buf_c(&b, keys[i]);
            show_number(&b, values[i]);
        }
    }
    show_side(&b, "positive", &h->positive);
    show_side(&b, "negative", &h->negative);
    for (size_t i = 0; i < h->custom_values_count; i++) {
        buf_c(&b, i ? "," : " bounds=");
        show_number(&b, h->custom_values[i]);
    }
    return str_trim(str_c(taken(&b))).p;
}

static inline const char *shown_int_histogram(const struct int_histogram *h)
{
    struct float_histogram f;
    float_histogram_from_int(&w.arena, h, &f);
    return shown_histogram(&f);
}

/* ---- File system with fault injection ---- */

/* Counts one call. Returns false and sets err if w.calls_to_fault selects this call to fail. */
static inline bool is_sound(struct err *err)
{
    return !w.calls_to_fault || --w.calls_to_fault || err_set(err, ERR_IO, "fault");
}

/* Exclusive opens never fail here, because their callers retry and would hide a single fault. */
static inline bool disk_open(struct fs *fs, struct str path, unsigned flags, struct fs_file **f,
                             struct err *err)
{
    return (flags & FS_EXCLUSIVE || is_sound(err)) && w.sound.open(fs, path, flags, f, err);
}

static inline bool disk_read(struct fs *fs, struct fs_file *f, uint64_t at, void *p, size_t n,
                             size_t *got, struct err *err)
{
    return is_sound(err) && w.sound.read(fs, f, at, p, n, got, err);
}

static inline bool disk_write(struct fs *fs, struct fs_file *f, uint64_t at, const void *p,
                              size_t n, struct err *err)
{
    return is_sound(err) && w.sound.write(fs, f, at, p, n, err);
}

static inline bool disk_sync(struct fs *fs, struct fs_file *f, struct err *err)
{
    return is_sound(err) && w.sound.sync(fs, f, err);
}

static inline bool disk_size(struct fs *fs, struct fs_file *f, uint64_t *size, struct err *err)
{
    return is_sound(err) && w.sound.size(fs, f, size, err);
}

static inline bool disk_map(struct fs *fs, struct fs_file *f, struct fs_map *m, struct err *err)
{
    return is_sound(err) && w.sound.map(fs, f, m, err);
}

static inline bool disk_rename(struct fs *fs, struct str from, struct str to, struct err *err)
{
    return is_sound(err) && w.sound.rename(fs, from, to, err);
}

static inline bool disk_remove(struct fs *fs, struct str path, struct err *err)
{
    return is_sound(err) && w.sound.remove(fs, path, err);
}

static inline bool disk_mkdir(struct fs *fs, struct str path, struct err *err)
{
    return is_sound(err) && w.sound.mkdir(fs, path, err);
}

static inline bool disk_sync_dir(struct fs *fs, struct str path, struct err *err)
{
    return is_sound(err) && w.sound.sync_dir(fs, path, err);
}

static inline bool disk_list(struct fs *fs, struct str path, struct buf *out, struct err *err)
{
    return is_sound(err) && w.sound.list(fs, path, out, err);
}

static inline void disk_forget(struct fs *fs, const struct fs_map *m, size_t from, size_t n)
{
    (void)fs, (void)m;
    buf_printf(&w.forgotten, "%zu+%zu ", from, n);
}

/* Runs `attempt` with a fault at the first file system call, then at the second, and so on. Checks
 * that each fault is reported, and returns their number. */
static inline uint64_t check_each_fault_is_reported(bool (*attempt)(void))
{
    for (uint64_t n = 1;; n++) {
        w.calls_to_fault = n;
        w.err = (struct err){ 0 };
        const bool ok = attempt(), struck = w.calls_to_fault == 0;
        w.calls_to_fault = 0;
        if (ok == struck ||
            (struck && (w.err.code != ERR_IO || !str_ends(err_text(&w.err), STR("fault")))))
            fail_msg("fault %llu: %s", (unsigned long long)n, outcome(ok));
        if (ok)
            return n - 1;
    }
}

static inline struct str file(struct str path)
{
    struct buf b = { 0 };
    if (!memfs_get(w.disk, path, &b))
        fail_msg("no file %.*s", STR_ARG(path));
    return arena_str_take(&w.arena, &b);
}

/* Returns a copy of the bytes with one bit flipped. */
static inline struct str corrupted(struct str bytes, size_t at)
{
    char *p = arena_alloc(&w.arena, bytes.n);
    memcpy(p, bytes.p, bytes.n);
    p[at] ^= 1;
    return str_of(p, bytes.n);
}

/* Returns the names in a directory, each followed by a space, without injecting faults. */
static inline const char *listing(const char *dir)
{
    struct buf b = { 0 };
    struct err err;
    assert_true(w.sound.list(w.fs, str_c(dir), &b, &err));
    for (size_t i = 0; i < b.n; i++)
        b.p[i] = b.p[i] ? b.p[i] : ' ';
    return taken(&b);
}

/* Leaves `dir` as an empty directory, without injecting faults. */
static inline void reset_directory(const char *dir)
{
    const uint64_t calls = w.calls_to_fault;
    w.calls_to_fault = 0;
    assert_true(fs_mkdir_all(w.fs, str_c(dir), &w.err) &&
                fs_remove_tree(w.fs, str_c(dir), &w.err) && fs_mkdir_all(w.fs, str_c(dir), &w.err));
    memfs_write_back(w.disk);
    w.calls_to_fault = calls;
}

/* ---- Setup and teardown ---- */

static inline int set_up(void **state)
{
    (void)state;
    arena_init(&w.arena, ARENA_NO_LIMIT);
    w.disk = memfs_new();
    w.fs = memfs_fs(w.disk);
    w.sound = *w.fs;
    w.fs->open = disk_open;
    w.fs->read = disk_read;
    w.fs->write = disk_write;
    w.fs->sync = disk_sync;
    w.fs->size = disk_size;
    w.fs->map = disk_map;
    w.fs->forget = disk_forget;
    w.fs->rename = disk_rename;
    w.fs->remove = disk_remove;
    w.fs->mkdir = disk_mkdir;
    w.fs->sync_dir = disk_sync_dir;
    w.fs->list = disk_list;
    return 0;
}

static inline int tear_down(void **state)
{
    (void)state;
    arena_deinit(&w.arena);
    memfs_free(w.disk);
    buf_deinit(&w.forgotten);
    memset(&w, 0, sizeof w); /* Clear the pointers so that leaks are detected. */
    return 0;
}

#define FIXTURE_TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

#endif
