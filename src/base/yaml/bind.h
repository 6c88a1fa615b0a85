/* Converts between YAML trees and configuration structs, driven by tables.
 *
 * A module describes each configuration object with one descriptor per key. Parsing, defaults,
 * required keys, the detection of unknown and duplicate keys, secret redaction, the dump of the
 * effective configuration and the reference documentation all derive from these descriptors.
 *
 *      static const struct bind route_fields[] = {
 *          BIND_STR(struct route_config, receiver, "receiver", "The receiver to notify."),
 *          BIND_LIST(struct route_config, routes, "routes", "Child routes.", &route_bind),
 *      };
 *      const struct bind_type route_bind =
 *          BIND_TYPE(struct route_config, route_fields, .check = route_check);
 *
 * The binder accepts the same documents as Prometheus and Alertmanager:
 *
 * - Defaults (`fallback`) are applied before an object is read. An explicit null sets the zero
 *   value.
 * - Decoding continues after an error, so that one run finds the mistakes of the whole document.
 *   An object that contains an error is not validated, because its values are incomplete.
 * - If a merge (<<) has already supplied a key, the new value is read into the existing one.
 *   Objects and maps gain keys, and a map rejects a key that it already has. Lists, scalars and
 *   fields with `replaces` set are replaced.
 * - Objects are validated in document order, inner ones first.
 * - A null element in a list of objects becomes a zeroed object that is not validated.
 *
 * All results are allocated in the binding's arena. The parser limits nesting to YAML_DEPTH_MAX. A
 * binding must be used by one thread at a time. */
#ifndef TOCSIN_BASE_YAML_BIND_H
#define TOCSIN_BASE_YAML_BIND_H

#include "base/arena.h"
#include "base/err.h"
#include "base/str.h"
#include "base/yaml/doc.h"
#include "base/yaml/emit.h"
#include "base/yaml/notice.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* ---- Value types for configuration fields ---- */

struct str_pair {
    struct str key, value;
};
struct str_map {              /* A map of strings, sorted by key. Keys are unique. */
    const struct str_pair *v; /* NULL if the map is absent or null. */
    size_t n;
};

struct str_lists_entry {
    struct str key;
    struct str_list values;
};
struct str_lists { /* A map from strings to lists of strings, sorted by key. */
    const struct str_lists_entry *v;
    size_t n;
};

enum tristate { TRISTATE_ABSENT, TRISTATE_FALSE, TRISTATE_TRUE };

struct opt_i64 {
    bool set;
    int64_t v;
};

/* Returns the value for key, or an empty string if there is none. */
struct str str_map_get(const struct str_map *map, struct str key);

/* Sorts pairs by key. */
void str_map_sort(struct str_pair *pairs, size_t n);

bool str_map_has(const struct str_map *map, struct str key);

/* Copies a map and its strings into the arena. An absent map stays absent. */
struct str_map str_map_copy(struct arena *arena, struct str_map map);

/* ---- Decoding state ---- */

#define BIND_ERRORS_MAX 100 /* Further errors are only counted. */

enum bind_result {
    BIND_OK,
    BIND_FAIL, /* An error was recorded in the binding. */
};

/* One mistake in a document. A part that is unknown is empty or 0. */
struct bind_error {
    struct str file;
    uint32_t line;
    struct str key; /* The path from the root, as in "route.routes[2].group_wait". */
    struct str message;
    enum err_cause cause; /* ERR_CAUSE_UNKNOWN_KEY or ERR_CAUSE_NONE. */

    /* All known parts, as "file:3: key: message". Without a file, it begins with "line 3: ". */
    struct str text;
};

struct bind_errors {
    struct bind_error *v; /* In the binding's arena, as are the strings. */
    size_t count;
    size_t total; /* Includes the errors beyond BIND_ERRORS_MAX. */
};

/* A resource that freeing the arena does not release, such as a reference held by a value. */
struct bind_cleanup {
    void (*release)(void *resource);
    void *resource;
    struct bind_cleanup *next;
};

/* The state of decoding one document. The caller zeroes it and sets arena and the options. */
struct binding {
    struct arena *arena; /* Receives all decoded values. */

    /* Newest first. The owner of the arena must run them before freeing it, even if decoding
     * failed. */
    struct bind_cleanup *cleanups;
    struct notices *notices; /* Receives warnings. May be NULL. */
    const void *env;         /* Context for the hooks of higher layers; see model/config_types.h. */
    bool ignores_unknown;    /* Accept keys that have no descriptor. */
    struct str file;         /* The file name for error messages. May be empty. */

    struct bind_errors errors;

    /* The remaining fields are private to the decoder. */
    const struct bind_step *path;        /* The last step from the root to the current node. */
    const struct bind_failure *failures; /* The objects that contain an error. */
};

/* The hooks of a custom type that is one node in YAML and one value in C. */
struct bind_scalar {
    /* Describes valid values in error messages, as in "a duration such as 5m". May be NULL. */
    const char *expected;
    bool is_list; /* For the reference: the value is a list of strings. */
    size_t size;  /* Size of the value in bytes. */

    /* Converts the text of a scalar node. Returns false and sets err if it is invalid. */
    bool (*parse)(struct binding *b, struct str text, void *out, struct err *err);

    /* Replaces parse for values that are not plain text, and may call the bind_read_ functions. The
     * node is not null. *out is zeroed or holds the value from a merge. */
    enum bind_result (*parse_node)(struct binding *b, const struct yaml_node *node, void *out);

    /* If emit or is_zero is NULL, the value is treated as a struct str. */
    void (*emit)(struct yaml_emitter *e, const void *value);
    bool (*is_zero)(const void *value);
};

/* The kind of a field. The comments give its C type. */
enum bind_kind {
    BIND_KIND_BOOL,     /* bool */
    BIND_KIND_TRISTATE, /* enum tristate */
    BIND_KIND_I64,      /* int64_t */
    BIND_KIND_U64,      /* uint64_t */
    BIND_KIND_F64,      /* double */
    BIND_KIND_STR,      /* struct str; accepts any non-null scalar */
    BIND_KIND_GO_NS,    /* int64_t nanoseconds; accepts a Go duration or an integer */
    /* int, an index into names; an empty first name stands for "not set" and is never read or
     * printed */
    BIND_KIND_ENUM,
    BIND_KIND_STRS,      /* struct str_list */
    BIND_KIND_STR_MAP,   /* struct str_map */
    BIND_KIND_STR_LISTS, /* struct str_lists */
    BIND_KIND_SCALAR,    /* a custom type with struct bind_scalar hooks */
    BIND_KIND_SCALARS,   /* a list of a custom type: T *field; size_t field_count */
    /* const struct yaml_node *, borrowed from the document */
    BIND_KIND_TREE,
    BIND_KIND_OBJECT,  /* an embedded struct */
    BIND_KIND_POINTER, /* a pointer to a struct, or NULL if absent or null */
    BIND_KIND_INLINE,  /* an embedded struct whose keys appear in the parent's mapping */
    BIND_KIND_LIST,    /* a list of structs: T *field; size_t field_count */
    /* like a list, but read from a mapping; the first member of T is the key, a struct str */
    BIND_KIND_MAP,
    BIND_KIND_KINDS
};

struct bind_type;

/* Describes one key of an object. Create it with the BIND_ macros below. */
struct bind {
    enum bind_kind kind;
    const char *key;
    size_t offset;
    size_t count_offset;  /* Offset of the element count of a list or map. */
    const char *doc;      /* One sentence for the configuration reference. */
    const char *fallback; /* The default as YAML text, or NULL for the zero value. */
    const struct bind_type *type;

    /* The hooks of a custom type. */
    const struct bind_scalar *scalar;
    const char *const *names;    /* The NULL-terminated values of an enum. */
    const char *invalid_message; /* For an enum, the error text that precedes an unknown value. */
    bool is_mapping;             /* A tree must be a mapping. Its keys become strings. */

    /* If set, the error to report when the field is empty after decoding. Required fields are
     * checked in table order, before the object's check hook. */
    const char *required;

    /* If set, the key is accepted but has no effect, and using it produces this notice. */
    const char *inactive;

    /* Discard a merged value before reading, because upstream's type resets itself. */
    bool replaces;
    bool secret;    /* Print the value as <secret>. */
    bool always;    /* Print the value even if it is zero. */
    bool never;     /* Never print the value. */
    bool inherit;   /* For the reference: the default comes from the parent or global section. */
    bool templated; /* For the reference: the value is a template. */
    bool flow;      /* Print a list as [a, b]. */
};

/* Describes a configuration object. All hooks are optional. */
struct bind_type {
    /* Its section title in the reference, or NULL to document it inside its parent. */
    const char *title;
    size_t size;
    const struct bind *fields;
    size_t fields_count;

    /* Sets defaults that cannot be written as YAML text. Runs before the fallbacks are applied. */
    void (*init)(void *object);

    /* Validates the object after all keys were read without an error. err->line or err->key says
     * where an error is reported. Without them, that is the first line of the object. */
    bool (*check)(struct binding *b, void *object, struct err *err);

    /* Reads a short form of the object, such as a plain string, and sets *handled if it did. If it
     * returns BIND_OK without setting *handled, the node is read as a mapping. */
    enum bind_result (*parse_short)(struct binding *b, const struct yaml_node *node, void *object,
                                    bool *handled);

    /* Prints a short form of the object. If it returns false, the object is printed as a mapping.
     */
    bool (*emit_short)(struct yaml_emitter *e, const void *object);

    /* Offset of a uint32_t that receives the object's line number. 0 means none, so it cannot be
     * the first member. */
    size_t line_offset;
    size_t null_offset; /* Offset of a bool that is set if the object was null, or 0 for none. */
    bool null_defaults; /* Null yields the defaults instead of the zero value. */
};

/* Returns the offset of a field. Fails to compile if the field does not have the given type. */
#define BIND_AT(struct_, field_, type_)                                                            \
    (offsetof(struct_, field_) + 0 * sizeof(_Generic(((struct_ *)0)->field_, type_: 0)))
#define BIND_ROW_(kind_, struct_, field_, type_, key_, doc_, ...)                                  \
    { .kind = (kind_),                                                                             \
      .key = (key_),                                                                               \
      .offset = BIND_AT(struct_, field_, type_),                                                   \
      .doc = (doc_),                                                                               \
      __VA_ARGS__ }

/* Each macro takes the struct, the member, the YAML key and the description. Further arguments are
 * designated initializers of struct bind. */
#define BIND_BOOL(s, f, key_, doc_, ...)                                                           \
    BIND_ROW_(BIND_KIND_BOOL, s, f, bool, key_, doc_, __VA_ARGS__)
#define BIND_TRISTATE(s, f, key_, doc_, ...)                                                       \
    BIND_ROW_(BIND_KIND_TRISTATE, s, f, enum tristate, key_, doc_, __VA_ARGS__)
#define BIND_I64(s, f, key_, doc_, ...)                                                            \
    BIND_ROW_(BIND_KIND_I64, s, f, int64_t, key_, doc_, __VA_ARGS__)
#define BIND_U64(s, f, key_, doc_, ...)                                                            \
    BIND_ROW_(BIND_KIND_U64, s, f, uint64_t, key_, doc_, __VA_ARGS__)
#define BIND_F64(s, f, key_, doc_, ...)                                                            \
    BIND_ROW_(BIND_KIND_F64, s, f, double, key_, doc_, __VA_ARGS__)
#define BIND_STR(s, f, key_, doc_, ...)                                                            \
    BIND_ROW_(BIND_KIND_STR, s, f, struct str, key_, doc_, __VA_ARGS__)
#define BIND_SECRET(s, f, key_, doc_, ...)                                                         \
    BIND_ROW_(BIND_KIND_STR, s, f, struct str, key_, doc_, .secret = true, ##__VA_ARGS__)
#define BIND_GO_NS(s, f, key_, doc_, ...)                                                          \
    BIND_ROW_(BIND_KIND_GO_NS, s, f, int64_t, key_, doc_, __VA_ARGS__)
#define BIND_ENUM(s, f, key_, doc_, names_, invalid_message_, ...)                                 \
    { .kind = BIND_KIND_ENUM,                                                                      \
      .key = (key_),                                                                               \
      .offset = offsetof(s, f),                                                                    \
      .doc = (doc_),                                                                               \
      .names = (names_),                                                                           \
      .invalid_message = (invalid_message_),                                                       \
      __VA_ARGS__ }
#define BIND_STRS(s, f, key_, doc_, ...)                                                           \
    BIND_ROW_(BIND_KIND_STRS, s, f, struct str_list, key_, doc_, __VA_ARGS__)
#define BIND_STR_MAP(s, f, key_, doc_, ...)                                                        \
    BIND_ROW_(BIND_KIND_STR_MAP, s, f, struct str_map, key_, doc_, __VA_ARGS__)
#define BIND_STR_LISTS(s, f, key_, doc_, ...)                                                      \
    BIND_ROW_(BIND_KIND_STR_LISTS, s, f, struct str_lists, key_, doc_, __VA_ARGS__)
#define BIND_TREE(s, f, key_, doc_, ...)                                                           \
    BIND_ROW_(BIND_KIND_TREE, s, f, const struct yaml_node *, key_, doc_, __VA_ARGS__)
#define BIND_SCALAR(s, f, key_, doc_, scalar_, ...)                                                \
    { .kind = BIND_KIND_SCALAR,                                                                    \
      .key = (key_),                                                                               \
      .offset = offsetof(s, f),                                                                    \
      .doc = (doc_),                                                                               \
      .scalar = (scalar_),                                                                         \
      __VA_ARGS__ }
#define BIND_SCALARS(s, f, key_, doc_, scalar_, ...)                                               \
    { .kind = BIND_KIND_SCALARS,                                                                   \
      .key = (key_),                                                                               \
      .offset = offsetof(s, f),                                                                    \
      .count_offset = offsetof(s, f##_count),                                                      \
      .doc = (doc_),                                                                               \
      .scalar = (scalar_),                                                                         \
      __VA_ARGS__ }
#define BIND_OBJECT(s, f, key_, doc_, type_, ...)                                                  \
    { .kind = BIND_KIND_OBJECT,                                                                    \
      .key = (key_),                                                                               \
      .offset = offsetof(s, f),                                                                    \
      .doc = (doc_),                                                                               \
      .type = (type_),                                                                             \
      __VA_ARGS__ }
#define BIND_POINTER(s, f, key_, doc_, type_, ...)                                                 \
    { .kind = BIND_KIND_POINTER,                                                                   \
      .key = (key_),                                                                               \
      .offset = offsetof(s, f),                                                                    \
      .doc = (doc_),                                                                               \
      .type = (type_),                                                                             \
      __VA_ARGS__ }
#define BIND_INLINE(s, f, type_)                                                                   \
    { .kind = BIND_KIND_INLINE, .key = "", .offset = offsetof(s, f), .doc = "", .type = (type_) }
#define BIND_LIST(s, f, key_, doc_, type_, ...)                                                    \
    { .kind = BIND_KIND_LIST,                                                                      \
      .key = (key_),                                                                               \
      .offset = offsetof(s, f),                                                                    \
      .count_offset = offsetof(s, f##_count),                                                      \
      .doc = (doc_),                                                                               \
      .type = (type_),                                                                             \
      __VA_ARGS__ }
#define BIND_MAP(s, f, key_, doc_, type_, ...)                                                     \
    { .kind = BIND_KIND_MAP,                                                                       \
      .key = (key_),                                                                               \
      .offset = offsetof(s, f),                                                                    \
      .count_offset = offsetof(s, f##_count),                                                      \
      .doc = (doc_),                                                                               \
      .type = (type_),                                                                             \
      __VA_ARGS__ }

#define BIND_TYPE(struct_, fields_, ...)                                                           \
    { .size = sizeof(struct_),                                                                     \
      .fields = (fields_),                                                                         \
      .fields_count = ARRAY_LEN(fields_),                                                          \
      __VA_ARGS__ }

/* ---- Reading ---- */

/* Applies the defaults to *object, which must be type->size bytes of zeroed memory. */
void bind_defaults(struct binding *binding, const struct bind_type *type, void *object);

/* Decodes a document into *object, which must be zeroed. An empty document yields the defaults.
 * Strings and subtrees are borrowed, so the tree must outlive the object. Errors are added to those
 * that the binding already has, and the result is that of bind_errors_check(). */
MUST_CHECK bool bind_document(struct binding *binding, const struct bind_type *type,
                              const struct yaml_node *root, void *object, struct err *err);

/* Like bind_document(), for a caller that runs further checks before it examines
 * binding->errors. */
void bind_read_document(struct binding *binding, const struct bind_type *type,
                        const struct yaml_node *root, void *object);

/* The bind_read_ functions are for hooks and record errors themselves. bind_read_str_map() adds to
 * the contents of *out and requires a node that is not null. */
enum bind_result bind_read_str(struct binding *binding, const struct yaml_node *node,
                               struct str *out);
enum bind_result bind_read_strs(struct binding *binding, const struct yaml_node *node,
                                struct str_list *out);
enum bind_result bind_read_str_map(struct binding *binding, const struct yaml_node *node,
                                   struct str_map *out);

/* Zeroes *object, applies the defaults, reads the node and validates the result. */
enum bind_result bind_read_object(struct binding *binding, const struct bind_type *type,
                                  const struct yaml_node *node, void *object);

/* ---- Errors ---- */

/* Records an error such as "expected a list, got a string" and returns BIND_FAIL. The value is not
 * quoted, because it may be a secret. */
enum bind_result bind_type_error(struct binding *binding, const struct yaml_node *node,
                                 const char *expected);

/* Records an error for the key that is being read, and returns BIND_FAIL. The node provides the
 * line and may be NULL. */
enum bind_result bind_fail(struct binding *binding, const struct yaml_node *node, const char *fmt,
                           ...) PRINTF_LIKE(3, 4);

/* Records an error that was found after decoding. line may be 0, and path may be empty. */
void bind_error_add(struct binding *binding, uint32_t line, struct str path, struct str text);

/* Sets the cause of the error that was recorded last. */
void bind_error_set_cause(struct binding *binding, enum err_cause cause);

/* Records the error of a failed yaml_parse(). */
void bind_error_add_syntax(struct binding *binding, const struct err *syntax_error);

/* Returns true if an object of the last document contains an error, and may therefore be
 * incomplete. Beyond BIND_ERRORS_MAX errors, it returns true for every object. */
bool bind_failed(const struct binding *binding, const void *object);

/* Returns true if bind_failed() holds for one of `count` objects of `size` bytes. */
bool bind_any_failed(const struct binding *binding, const void *objects, size_t count, size_t size);

/* Returns true if error i equals the one before it. YAML merges can repeat a mistake. */
bool bind_errors_is_repeat(const struct bind_errors *errors, size_t i);

/* Appends the messages, separated by newlines, as long as out stays within bytes_max. The first is
 * always written. A last line counts the errors that were left out. */
void bind_errors_write(const struct bind_errors *errors, size_t bytes_max, struct buf *out);

/* Returns true if there are no errors. Otherwise fails with ERR_INVALID and the messages that
 * fit. */
MUST_CHECK bool bind_errors_check(const struct bind_errors *errors, struct err *err);

#define BIND_QUOTE_MAX 320
struct bind_quoted {
    char text[BIND_QUOTE_MAX];
};

/* Quotes s like Go's %q for an error message, truncated to fit. Use it as bind_quote(s).text. */
struct bind_quoted bind_quote(struct str s);

/* Returns true if the node is a YAML null. */
bool bind_is_null(const struct yaml_node *node);

/* Registers release(resource) to be called when the configuration is freed. */
void bind_cleanup_add(struct binding *binding, void (*release)(void *resource), void *resource);

/* Runs a list of cleanups, newest first. */
void bind_cleanups_run(struct bind_cleanup *first);

/* ---- Writing ---- */

/* Writes the object as a mapping, with keys in table order and secrets redacted. */
void bind_emit(struct yaml_emitter *emitter, const struct bind_type *type, const void *object);

/* Appends the object as a complete YAML document, in the form of bind_emit(). */
void bind_write(struct buf *out, const struct bind_type *type, const void *object);

/* Writes a map of strings in the order of yaml_key_cmp(). */
void bind_emit_str_map(struct yaml_emitter *emitter, const struct str_map *map);

/* Returns true if all fields of the object have their zero value. */
bool bind_is_zero(const struct bind_type *type, const void *object);

#define BIND_SECRET_TEXT "<secret>"

/* ---- Documentation generators ---- */

typedef void bind_visit(void *arg, struct str path, const struct bind_type *owner,
                        const struct bind *field);

/* Calls visit for each descriptor in table order, parents before children. `path` has the form
 * "global.http_config.tls_config". A recursive type is entered only once. */
void bind_walk(const struct bind_type *type, bind_visit *visit, void *arg);

#endif
