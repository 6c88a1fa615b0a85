/* The parts of `tocsinctl check`: check_cmd.c runs the checks and prints their findings,
 * documents.c finds what a file contains, file_kind.c recognizes it, and path_map.c resolves the
 * paths in a configuration. */
#ifndef TOCSIN_CMD_TOCSINCTL_CHECK_INT_H
#define TOCSIN_CMD_TOCSINCTL_CHECK_INT_H

#include "base/fs.h"
#include "base/yaml/doc.h"
#include "base/yaml/notice.h"
#include "cmd/tocsinctl/ctl.h"

/* The flags of `check` itself, which all of its subcommands accept. */
struct check_group_flags {
    int64_t lookback_ns;
};

enum file_kind {
    FILE_CONFIG,
    FILE_EXTENSIONS,
    FILE_RULES,
    FILE_TEMPLATES,
    FILE_WEB,
    FILE_ACCESS,
    FILE_SILENCES,
    FILE_RULE_TESTS,
    FILE_ROUTE_TESTS,
    FILE_UNKNOWN, /* It cannot be read or is not valid YAML. */
    FILE_OTHER,   /* It belongs to another program, and is skipped. */
    FILE_KINDS
};

enum file_origin {
    FILE_NAMED,    /* The command line names it, so it is meant for tocsin. */
    FILE_FOUND,    /* It is in a directory, or follows another document. */
    FILE_EMBEDDED, /* It is a value of a Secret or a ConfigMap. */
};

/* Recognizes a file by its name and its top-level keys. Named YAML that resembles no other kind
 * counts as a configuration, whose loader then names the unknown keys. Sets err for
 * FILE_UNKNOWN. */
enum file_kind file_kind_of(struct str path, struct str text, enum file_origin origin,
                            struct err *err);

/* Return true if the name has an extension of a template, or of any file that can be checked. */
bool file_name_is_template(struct str name);
bool file_name_is_checkable(struct str name);

/* A whole file, one of its YAML documents, or a value of a Secret or a ConfigMap in it. */
struct document {
    enum file_kind kind;
    struct str path; /* For a value, it has the form "secret.yaml:7[key]", with the key's line. */
    struct str key, resource; /* Empty except for a value. The latter identifies its resource. */
    struct str text; /* Empty lines replace any earlier documents, which keeps the line numbers. */
    struct str note; /* Why FILE_OTHER is skipped. */
    const struct err *error;       /* Why FILE_UNKNOWN cannot be parsed. It is in the arena. */
    const struct yaml_node *rules; /* The spec of a PrometheusRule, which has no text, or NULL. */
};

/* The strings live as long as the arena and the input. `rules` is valid only during the call. */
typedef void document_fn(void *arg, const struct document *document);

/* Calls `visit` at least once, for each part of the file. It performs no I/O. */
void documents_visit(struct arena *arena, struct str path, struct str text, enum file_origin origin,
                     document_fn *visit, void *arg);

/* A value of a Secret or a ConfigMap that appears as a file. */
struct path_mount {
    struct str path, document_path, text;
};

/* A file system that replaces directories at the start of paths, and adds mounted values. It can
 * only read. */
struct path_map {
    struct fs fs;
    struct arena *arena;
    struct labels directories; /* FROM is the name and TO the value, both without a final slash. */
    struct path_mount *mounts;
    size_t mounts_count, mounts_capacity;
};

/* Initializes *map from texts of the form FROM=TO. Sets err if one has another form. */
MUST_CHECK bool path_map_init(struct path_map *map, struct arena *arena, struct str_list texts,
                              struct err *err);

/* Makes a value appear under its key in a directory, unless another one is mounted there. The map
 * borrows the document's strings. No file may be open. */
void path_map_mount(struct path_map *map, struct str directory, const struct document *document);

/* Returns the local path for a path of a configuration, or the path of the document that is mounted
 * there. The longest FROM that matches applies. */
struct str path_map_apply(const struct path_map *map, struct str path);

/* Parses a web configuration, and loads its certificates through fs. */
MUST_CHECK bool check_web_config(struct ctl *ctl, struct fs *fs, struct str path, struct str text,
                                 struct notices *notices, struct err *err);

/* Runs `check --strict` on configurations and on extensions_file, which may be empty, without
 * recognizing their kinds. Returns the exit code. */
int check_configs_strictly(struct ctl *ctl, struct str_list paths, struct str extensions_file,
                           bool rollback);

#endif
