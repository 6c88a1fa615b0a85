/* The values on which templates operate. A value is a small struct that borrows its data. A module
 * can expose its own structs, such as alerts or samples, without copying them: it describes the
 * type once in a constant struct tval_class, and a value is then a class and a pointer.
 *
 * The kinds are those of Go's reflect package that a template can distinguish. A basic kind with a
 * class is a named Go type. For example, time.Duration is TVAL_INT with tval_duration_class.
 * Comparison and arithmetic depend on the kind, while parameter checks and printing depend on the
 * class.
 *
 * A value is valid as long as the caller's data and the arena of the rendering. Values and classes
 * are immutable and may be shared between threads. */
#ifndef TOCSIN_TEMPLATE_VALUE_H
#define TOCSIN_TEMPLATE_VALUE_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/json/writer.h"
#include "base/str.h"
#include "model/gotime.h"
#include "model/labels.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct tval_class;

enum tval_kind {
    TVAL_NONE, /* A missing value, which prints as <no value>. */
    TVAL_NIL,  /* A nil interface. It prints as <no value>, or <nil> as an argument. */
    TVAL_BOOL,
    TVAL_INT,
    TVAL_UINT,
    TVAL_FLOAT,
    TVAL_COMPLEX, /* Exists only so that imaginary literals can be printed. */
    TVAL_STR,
    TVAL_LIST,
    TVAL_MAP,
    TVAL_STRUCT,
    TVAL_TIME,
};

/* The kind of location in which a time is displayed. */
enum tval_location {
    TVAL_LOCATION_OFFSET, /* An unnamed offset; 0 is UTC. */
    TVAL_LOCATION_ZONE,   /* `zone` is a struct zone */
    TVAL_LOCATION_NAMED,  /* An offset whose name is the C string `zone`. */
};

struct tval_time {
    struct wire_time t;
    int32_t offset_s;
    enum tval_location location;
    const void *zone;
};

struct tval {
    enum tval_kind kind;

    /* NULL for an unnamed basic type. Lists, maps, structs and times always have a class. */
    const struct tval_class *class;
    union {
        bool b;
        int64_t i;
        uint64_t u;
        double f;
        struct {
            double re, im;
        } c;
        struct str s;
        struct {
            const void *p; /* lists and maps: NULL is Go's nil */
            size_t n;      /* elements or entries */
        } ref;
        struct tval_time time;
    } v;
};

/* The context that a rendering passes to a function or method. */
struct tval_call {
    struct arena *arena; /* Holds the results of the rendering. */
    void *exec;          /* Private to the executor. */
};

/* tval_call_buf() initializes a scratch buffer that is limited to a quarter of the rendering's
 * memory. tval_call_list_result() finishes the buffer and makes a list of the appended elements. It
 * fails with ERR_LIMIT if the buffer overflowed. */
void tval_call_buf(struct tval_call *call, struct buf *result);
MUST_CHECK bool tval_call_list_result(struct tval_call *call, struct buf *result,
                                      const struct tval_class *class, struct tval *out,
                                      struct err *err);

struct tval_field {
    struct str name;
    struct str json;                                 /* The JSON key, or empty to omit the field. */
    void (*get)(const void *self, struct tval *out); /* sets all of out */

    /* A shortcut for string fields: 1 + the offset of the struct str in *self that get() would
     * return. If it is 0, get() must be called. */
    size_t text;
};
#define TVAL_TEXT(type, member) (offsetof(type, member) + 1)

/* Parameters are described by letters: b bool, i int, f float64, s string, S []string, L
 * []interface{}, t time.Time, d time.Duration, p *time.Location, v and m Prometheus's vector and
 * sample (template.h), a anything; a trailing '*' repeats the last one any number of times. */
struct tval_method {
    struct str name;
    const char *params;

    /* The arguments have already been checked. On failure, it sets ERR_INVALID with only the cause
     * and returns false. */
    bool (*call)(struct tval_call *call, const struct tval *self, const struct tval *args,
                 size_t args_count, struct tval *out, struct err *err);
};

struct tval_class {
    struct str name; /* as %T prints it: "template.KV" */
    enum tval_kind kind;
    bool pointer;     /* The type is *T, which printf shows as &{...}. */
    size_t stride;    /* For lists, the size in bytes of an element at ref.p. */
    bool nil_missing; /* For maps, a missing key yields nil instead of "". */

    /* Returns element i of a list, leaving *key unchanged, or entry i of a map in key order. */
    void (*at)(const struct tval *self, size_t i, struct str *key, struct tval *value);

    /* Looks up a key in a map. Returns false if it is absent. */
    bool (*get)(const struct tval *self, struct str key, struct tval *value);

    /* The fields of a struct, in Go's order. Their getters receive ref.p. */
    const struct tval_field *fields;
    size_t fields_count;
    const struct tval_method *methods;
    size_t methods_count;

    /* Implements fmt.Stringer. It may be NULL. */
    void (*string)(const struct tval *self, struct buf *out);

    /* What plain errors call a value, as in "a set of labels". If it is NULL, they use the name. */
    const char *description;
};

extern const struct tval_class tval_html_class; /* template.HTML, a TVAL_STR */
extern const struct tval_class tval_url_class;  /* template.URL, a TVAL_STR */

/* Go's int64, which is distinct from int. Unix() and Milliseconds() return it. */
extern const struct tval_class tval_int64_class;
extern const struct tval_class tval_duration_class; /* time.Duration, a TVAL_INT of nanoseconds */
extern const struct tval_class tval_month_class;    /* time.Month, a TVAL_INT */
extern const struct tval_class tval_weekday_class;  /* time.Weekday, a TVAL_INT */
extern const struct tval_class tval_time_class;     /* time.Time */

/* *time.Location. ref.p is a struct zone, or NULL for UTC. See time.c for fixed offsets. */
extern const struct tval_class tval_zone_class;
extern const struct tval_class tval_strs_class; /* []string; ref.p is a struct str[] */
extern const struct tval_class tval_list_class; /* []interface {}; ref.p is a struct tval[] */
extern const struct tval_class
    tval_dict_class; /* map[string]interface {}; ref.p is a struct tval_entry[] by key */
extern const struct tval_class
    tval_labels_class; /* map[string]string; ref.p is a struct label[] by name */

struct tval_entry {
    struct str key;
    struct tval value;
};

static inline struct tval tval_nil(void)
{
    return (struct tval){ .kind = TVAL_NIL };
}

static inline struct tval tval_bool(bool b)
{
    return (struct tval){ .kind = TVAL_BOOL, .v.b = b };
}

static inline struct tval tval_int(int64_t i)
{
    return (struct tval){ .kind = TVAL_INT, .v.i = i };
}

static inline struct tval tval_int64(int64_t i)
{
    return (struct tval){ .kind = TVAL_INT, .class = &tval_int64_class, .v.i = i };
}

static inline struct tval tval_float(double f)
{
    return (struct tval){ .kind = TVAL_FLOAT, .v.f = f };
}

static inline struct tval tval_str(struct str s)
{
    return (struct tval){ .kind = TVAL_STR, .v.s = s };
}

static inline struct tval tval_ref(const struct tval_class *class, const void *p, size_t n)
{
    return (struct tval){ .kind = class->kind, .class = class, .v.ref = { p, n } };
}

static inline struct tval tval_labels(struct labels ls)
{
    return tval_ref(&tval_labels_class, ls.n ? (const void *)ls.v : (const void *)"", ls.n);
}

/* The `at` and `get` functions of tval_labels_class, for other classes with its representation. */
void tval_labels_at(const struct tval *self, size_t i, struct str *key, struct tval *value);
bool tval_labels_get(const struct tval *self, struct str key, struct tval *value);

static inline struct tval tval_duration(int64_t ns)
{
    return (struct tval){ .kind = TVAL_INT, .class = &tval_duration_class, .v.i = ns };
}

static inline struct tval tval_at_time(struct wire_time t, int32_t offset_s)
{
    return (struct tval){ .kind = TVAL_TIME,
                          .class = &tval_time_class,
                          .v.time = { .t = t, .offset_s = offset_s } };
}

/* Convert between a TVAL_TIME and a struct go_time. */
void tval_to_go_time(const struct tval *value, struct go_time *out);
struct tval tval_from_go_time(struct arena *arena, const struct go_time *t);

/* Appends a TVAL_TIME in Go syntax, as GoString() and printf "%#v" do. */
void tval_time_go_syntax(const struct tval *value, struct buf *out);

/* Appends the value as print and printf "%v" do. Nil is written as <nil>. */
void tval_print(const struct tval *value, struct buf *out);

/* Like tval_print(), but dereferences a pointer, as an action does. */
void tval_print_plain(const struct tval *value, struct buf *out);

/* Appends the value as encoding/json does, with HTML escaping and without a newline. Fails on NaN
 * and infinities. */
MUST_CHECK bool tval_json(const struct tval *value, struct buf *out, struct err *err);

/* Like tval_json(), but writes the next value of writer. */
MUST_CHECK bool tval_write_json(const struct tval *value, struct json_writer *writer,
                                struct err *err);

/* Returns the Go type name, as %T prints it. */
struct str tval_type_name(const struct tval *value);

/* Returns true if `if` treats the value as true. */
bool tval_truth(const struct tval *value);

#endif
