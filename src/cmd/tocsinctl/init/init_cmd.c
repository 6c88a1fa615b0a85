/* The subcommand `init`, which writes the files of a new cluster. It contacts no host.
 *
 * It creates every file and directory exclusively, and removes them again after a failure. */
#include "cmd/tocsinctl/init/init_int.h"

#include "base/map.h"
#include "base/url/url.h"
#include "cmd/tocsinctl/client/defaults_int.h"
#include "cmd/tocsinctl/commands_int.h"

#include <arpa/inet.h>
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

enum { HOST_NAME_BYTES_MAX = 253 };

struct init_flags {
    struct str_list replicas, hosts, websites;
    struct str shared_name, ack_name, receiver, warning_receiver, directory;
};

static const struct flag init_flags[] = {
    CTL_FLAG(STRS, struct init_flags, replicas, "replica", 0, NULL,
             "DNS name or IPv4 address of a host that runs tocsin. Repeatable.", .required = true,
             .placeholder = "HOST,..."),
    CTL_FLAG(STRS, struct init_flags, hosts, "host", 0, NULL,
             "Host with a node exporter to watch, besides the replicas. Repeatable.",
             .placeholder = "HOST,..."),
    CTL_FLAG(STRS, struct init_flags, websites, "website", 0, NULL, "URL to watch. Repeatable.",
             .placeholder = "URL,..."),
    CTL_FLAG(STR, struct init_flags, receiver, "receiver", 0, NULL,
             "Where notifications go: webhook:URL, slack:URL, msteams:URL, discord:URL, "
             "pagerduty:KEY or email:smtp://USER:PASSWORD@HOST:PORT/RECIPIENT. With KIND:-, the "
             "rest is read from standard input.",
             .required = true, .placeholder = "KIND:VALUE"),
    CTL_FLAG(STR, struct init_flags, warning_receiver, "warning-receiver", 0, NULL,
             "Where warnings go instead, in the same form.", .placeholder = "KIND:VALUE"),
    CTL_FLAG(STR, struct init_flags, shared_name, "shared-name", 0, NULL,
             "DNS name that points to all replicas. Links in notifications use it, so that they "
             "work after a replica has failed.",
             .placeholder = "HOST"),
    CTL_FLAG(STR, struct init_flags, ack_name, "ack-name", 0, NULL,
             "Public DNS name for links that acknowledge without a login. Adds them to the "
             "notifications, and writes the configuration of an HAProxy that publishes only those.",
             .placeholder = "HOST"),
};
static const struct command_arg init_args[] = {
    ARG(struct init_flags, directory, "directory", /*repeated=*/false,
        "Directory for the files. It is created if its parent exists.", .required = true),
};

/* ---- Reading the flags ---- */

/* A list without repetitions, in the order of the command line. */
struct unique_list {
    struct str *v;
    size_t n, capacity;
    struct map seen;
};

static void add_unique(struct arena *arena, struct unique_list *list, struct str value)
{
    if (map_put(&list->seen, value, list))
        return;
    ARENA_RESERVE(arena, list->v, list->capacity, list->n + 1);
    list->v[list->n++] = value;
}

static struct str_list finish_list(struct unique_list *list)
{
    map_deinit(&list->seen);
    return (struct str_list){ list->v, list->n };
}

/* The name becomes an argument of ssh, so it must not look like an option. */
static bool is_host_name(struct arena *arena, struct str name)
{
    bool ends_in_number = true;
    for (size_t i = 0; i < name.n; i++) {
        const char byte = name.p[i];
        const bool continues_label = i > 0 && name.p[i - 1] != '.' && i + 1 < name.n;
        if (!ascii_is_alnum(byte) && byte != '_' &&
            !(continues_label && (byte == '-' || byte == '.')))
            return false;
        ends_in_number = byte == '.' || (ends_in_number && ascii_is_digit(byte));
    }
    /* The last label of a DNS name is never a number (RFC 1123, 2.1). */
    if (ends_in_number)
        return inet_pton(AF_INET, arena_cstr(arena, name), &(struct in_addr){ 0 }) == 1;
    return name.n <= HOST_NAME_BYTES_MAX;
}

bool init_check_host_name(struct ctl *ctl, const char *flag, struct str name)
{
    return is_host_name(ctl->arena, name) ||
           err_set(&ctl->err, ERR_INVALID,
                   "--%s: \"%.*s\" is not a DNS name or an IPv4 address, without a port", flag,
                   STR_ARG(name));
}

static bool add_hosts(struct ctl *ctl, const char *flag, struct str_list values,
                      struct unique_list *hosts)
{
    for (size_t i = 0; i < values.n; i++) {
        struct str rest = values.v[i];
        for (struct str name; str_split(&rest, ',', &name);) {
            name = arena_lower(ctl->arena, str_trim(name));
            if (!init_check_host_name(ctl, flag, name))
                return false;
            add_unique(ctl->arena, hosts, name);
        }
    }
    return true;
}

static bool add_website(struct ctl *ctl, struct str text, struct unique_list *websites)
{
    struct http_url url;
    if (!http_url_parse(ctl->arena, text, &url, &(struct err){ 0 }) ||
        (!str_eq(url.scheme, STR("http")) && !str_eq(url.scheme, STR("https"))) ||
        http_url_hostname(&url).n == 0)
        return err_set(&ctl->err, ERR_INVALID,
                       "--website: \"%.*s\" is not a URL with http:// or https://", STR_ARG(text));
    if (url.has_user)
        return ctl_reject(ctl, "--website: a password in a URL would appear in notifications",
                          "Leave it out, and add basic_auth to config/blackbox.yml.");
    for (size_t i = 0; i < text.n; i++) {
        const unsigned char byte = (unsigned char)text.p[i];
        if (byte <= ' ' || byte > '~' || byte == '"' || byte == '\\')
            return err_set(&ctl->err, ERR_INVALID,
                           "--website: \"%.*s\" must be in ASCII, with spaces, quotes and "
                           "backslashes percent-encoded",
                           STR_ARG(text));
    }

    struct str name = http_url_hostname(&url);
    name.n -= str_ends(name, STR("."));
    if (!str_starts(url.host, STR("[")) && !init_check_host_name(ctl, "website", name))
        return false;

    /* The rules compare the URL's host with the names of the hosts. */
    url.host = arena_lower(ctl->arena, url.host);
    add_unique(ctl->arena, websites, http_url_text(ctl->arena, &url));
    return true;
}

/* A comma separates URLs. In a query, it does so only if another URL follows. */
static bool add_websites(struct ctl *ctl, struct str list, struct unique_list *websites)
{
    const struct str lower = arena_lower(ctl->arena, list);
    size_t start = 0;
    bool is_in_query = false;
    for (size_t i = 0; i < list.n; i++) {
        is_in_query |= list.p[i] == '?';
        if (list.p[i] != ',')
            continue;
        const struct str next = str_trim(str_from(lower, i + 1));
        const bool url_follows =
            str_starts(next, STR("http://")) || str_starts(next, STR("https://"));
        if (!url_follows && is_in_query)
            continue;
        if (!url_follows)
            return ctl_reject(ctl, "--website: expected http:// or https:// after a comma",
                              "Write a comma that is part of a URL as %2C.");
        if (!add_website(ctl, str_trim((struct str){ list.p + start, i - start }), websites))
            return false;
        start = i + 1;
        is_in_query = false;
    }
    return add_website(ctl, str_trim(str_from(list, start)), websites);
}

static bool check_ack_name(struct ctl *ctl, const struct init_cluster *cluster)
{
    if (cluster->ack_name.n == 0)
        return true;
    if (!init_check_host_name(ctl, "ack-name", cluster->ack_name))
        return false;
    return init_certified_name(ctl->arena, cluster).n > 0 ||
           ctl_reject(ctl, "--ack-name: HAProxy can verify a replica only by a DNS name",
                      "Add a DNS name with --shared-name.");
}

static bool read_flags(struct ctl *ctl, const struct init_flags *flags,
                       struct init_cluster *cluster)
{
    struct unique_list hosts = { 0 }, websites = { 0 };
    bool ok = add_hosts(ctl, "replica", flags->replicas, &hosts);
    const size_t replicas_count = hosts.n;
    ok = ok && add_hosts(ctl, "host", flags->hosts, &hosts);
    for (size_t i = 0; ok && i < flags->websites.n; i++)
        ok = add_websites(ctl, flags->websites.v[i], &websites);

    cluster->hosts = finish_list(&hosts);
    cluster->replicas = (struct str_list){ cluster->hosts.v, replicas_count };
    cluster->websites = finish_list(&websites);
    cluster->shared_name = arena_lower(ctl->arena, flags->shared_name);
    cluster->ack_name = arena_lower(ctl->arena, flags->ack_name);
    return ok && (replicas_count > 0 || init_check_host_name(ctl, "replica", STR_EMPTY)) &&
           (cluster->shared_name.n == 0 ||
            init_check_host_name(ctl, "shared-name", cluster->shared_name)) &&
           check_ack_name(ctl, cluster) &&
           init_receiver_parse(ctl, "receiver", flags->receiver, &cluster->receiver) &&
           (flags->warning_receiver.n == 0 ||
            init_receiver_parse(ctl, "warning-receiver", flags->warning_receiver,
                                &cluster->warning_receiver));
}

/* ---- Writing the files ---- */

static bool write_cluster(struct ctl *ctl, const struct init_cluster *cluster, struct str directory,
                          struct init_files *files)
{
    const char *path = arena_cstr(ctl->arena, directory);
    const bool is_new = mkdir(path, 0777) == 0;
    if (!is_new && errno != EEXIST)
        return err_errno(&ctl->err, errno, "create %s", path);

    struct str absolute;
    const bool ok = init_directory_absolute(ctl, directory, &absolute) &&
                    init_files_create(ctl, cluster, absolute, files) &&
                    init_directory_create(ctl, directory, files);
    if (!ok && is_new)
        (void)rmdir(path);
    return ok;
}

/* ---- Reporting ---- */

static void print_next_steps(struct ctl *ctl, const struct init_cluster *cluster,
                             struct str directory)
{
    const struct str word = init_shell_word(ctl->arena, directory);
    const struct str name = init_common_name(cluster);
    buf_printf(&ctl->out,
               "Created in %.*s:\n"
               "  config/, deploy, install  Configuration and rules. Keep them in Git.\n"
               "  secrets/                  Keys for the replicas. Git ignores them.\n"
               "  admin/                    Your password and the CA's key. They stay here.\n"
               "\n"
               "Install tocsin and prometheus-blackbox-exporter on each replica, and\n"
               "prometheus-node-exporter on all hosts. Then start the cluster and test it:\n"
               "\n"
               "  %.*s/deploy\n"
               "  install -Db %.*s/admin/defaults.yml ~/" DEFAULTS_OWN_FILE "\n"
               "  tocsinctl receiver test team --send\n"
               "\n"
               "The web UI is at https://%.*s:9090 and the user is admin.\n"
               "Browsers and phones must trust secrets/ca.crt.\n",
               STR_ARG(directory), STR_ARG(word), STR_ARG(word), STR_ARG(name));
    if (cluster->ack_name.n > 0)
        buf_printf(&ctl->out, "\nFor the links to %.*s, install proxy/haproxy.cfg as it says.\n",
                   STR_ARG(cluster->ack_name));
}

static void print_json(struct ctl *ctl, struct str directory, const struct init_files *files)
{
    struct json_writer writer;
    json_writer_init(&writer, &ctl->out);
    jw_object(&writer);
    jw_kv(&writer, STR("directory"), directory);
    jw_key_array(&writer, STR("files"));
    for (size_t i = 0; i < files->n; i++)
        if (!init_is_directory(&files->v[i]))
            jw_str(&writer, str_c(files->v[i].path));
    jw_array_end(&writer);
    jw_object_end(&writer);
    buf_byte(&ctl->out, '\n');
}

static int run_init(struct ctl *ctl)
{
    const struct init_flags *flags = ctl->command_flags;
    struct init_cluster cluster = {};
    struct init_files files = { .n = 0 };
    struct str directory = flags->directory;
    while (directory.n > 1 && str_ends(directory, STR("/")))
        directory.n--;

    if (!read_flags(ctl, flags, &cluster) || !write_cluster(ctl, &cluster, directory, &files))
        return ctl_fail(ctl);
    if (str_eq(ctl->flags.output, STR("json")))
        print_json(ctl, directory, &files);
    else
        print_next_steps(ctl, &cluster, directory);
    return 0;
}

const struct command init_command = {
    .name = "init",
    .run = run_init,
    .is_extension = true,
    .values_bytes = sizeof(struct init_flags),
    FLAGS(init_flags),
    ARGS(init_args),
    .help = "Write the files of a new, secure cluster.\n\n"
            "The files have rules for hosts and websites, keys, certificates, a password, roles, "
            "and a script that installs them on the replicas. The command contacts no host and "
            "overwrites nothing. It prints the next steps, or with -o json the list of files.",
    .examples = "% init monitoring --replica=a,b,c --host=web1 --receiver=pagerduty:- < key.txt\n"
                "% init lab --replica=10.0.0.5 --receiver=webhook:http://10.0.0.9:5001/",
};
