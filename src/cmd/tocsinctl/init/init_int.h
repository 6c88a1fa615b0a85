/* The parts of the subcommand `init`, and of the subcommands `user` and `cert`, which change its
 * files later. init_cmd.c reads the flags into a description of the cluster, files.c turns that
 * into files in memory, and directory.c writes them. */
#ifndef TOCSIN_CMD_TOCSINCTL_INIT_INIT_INT_H
#define TOCSIN_CMD_TOCSINCTL_INIT_INIT_INT_H

#include "base/yaml/doc.h"
#include "cmd/tocsinctl/ctl.h"

#include <sys/types.h>

struct init_receiver {
    const char *flag; /* The flag that describes it, which is also the name of its secret file. */
    struct str key;   /* The key of the integration, such as slack_configs. */
    struct str settings; /* Lines of YAML, without indentation or a final line break. */
    struct str secret;   /* The content of the file that the settings name, or empty. */
};

/* The names and URLs are unique, and need no escaping in a shell or in quoted YAML. */
struct init_cluster {
    struct str_list replicas;
    struct str_list hosts; /* Includes the replicas. */
    struct str_list websites;
    struct str shared_name; /* May be empty. */
    struct str ack_name;    /* The public name of the proxy for links. May be empty. */
    struct init_receiver receiver;
    struct init_receiver warning_receiver; /* Its key is empty if there is none. */
};

struct init_file {
    const char *path; /* Relative. That of a directory ends with a slash. */
    mode_t mode;
    struct str text;
};

#define INIT_FILES_MAX 40
struct init_files {
    struct init_file v[INIT_FILES_MAX]; /* A directory precedes its files. */
    size_t n;
};

#define INIT_DIRECTORY_ARG(type_)                                                                  \
    ARG(type_, directory, "directory", /*repeated=*/false, "Directory that init has written.",     \
        .required = true)

/* Fails unless the value of a flag is a DNS name or an IPv4 address. */
[[nodiscard]] bool init_check_host_name(struct ctl *ctl, const char *flag, struct str name);

/* Parses the value of --receiver or a similar flag. An error does not repeat the value, which is a
 * secret. */
MUST_CHECK bool init_receiver_parse(struct ctl *ctl, const char *flag, struct str text,
                                    struct init_receiver *receiver);

/* Returns the shared name, or else the first replica. The certificate of every replica has it. */
struct str init_common_name(const struct init_cluster *cluster);

/* Returns a DNS name that the certificate of every replica has, or an empty string. */
struct str init_certified_name(struct arena *arena, const struct init_cluster *cluster);

/* Generates the secrets and the content of all files. `directory` is their absolute location. */
MUST_CHECK bool init_files_create(struct ctl *ctl, const struct init_cluster *cluster,
                                  struct str directory, struct init_files *files);

void init_files_add(struct init_files *files, const char *path, mode_t mode, struct str text);

/* Returns a new password. */
struct str init_password(struct arena *arena);

/* Adds admin/ with the files with which tocsinctl logs in. `directory` is absolute, and `flags` is
 * the content of config/flags, which has the names of the servers. */
void init_files_add_login(struct arena *arena, struct init_files *files, struct str directory,
                          struct str flags, struct str user, struct str password);

/* ---- The directory (directory.c). Paths are relative to it. ---- */

bool init_is_directory(const struct init_file *file);

[[nodiscard]] bool init_directory_absolute(struct ctl *ctl, struct str directory,
                                           struct str *absolute);
[[nodiscard]] bool init_directory_read(struct ctl *ctl, struct str directory, const char *path,
                                       struct str *text);

/* Creates all files exclusively, or none. */
[[nodiscard]] bool init_directory_create(struct ctl *ctl, struct str directory,
                                         const struct init_files *files);

/* Creates or replaces the files. It replaces none until all are written. An existing file keeps its
 * mode, and a symbolic link is followed. */
[[nodiscard]] bool init_directory_update(struct ctl *ctl, struct str directory,
                                         const struct init_files *files);

/* Returns the directory as one word of a shell that is no option. */
struct str init_shell_word(struct arena *arena, struct str directory);

/* ---- Editing a YAML file (yaml_edit.c) ---- */

struct yaml_file {
    const char *path;
    struct str text;
    struct yaml_doc doc; /* The parsed text. */
};

/* Replaces the lines of entry `index` of a mapping or a list of the file with the line `entry`,
 * which has no indentation. An empty entry only removes, and the index collection->n only appends.
 * The other lines stay as they are. Fails if that is impossible in the file's layout. Success makes
 * all nodes of the file invalid. */
[[nodiscard]] bool yaml_file_edit(struct ctl *ctl, struct yaml_file *file,
                                  const struct yaml_node *collection, size_t index,
                                  struct str entry);

#endif
