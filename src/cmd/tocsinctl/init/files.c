/* Creates the content of the files that `init` writes.
 *
 * The files that belong in version control are those of deploy/starter, which the build embeds.
 * They are valid as they are, with example values. A line that has such a value is written once for
 * each real one. */
#include "cmd/tocsinctl/init/init_int.h"

#include "base/base64.h"
#include "base/crypto/aead.h"
#include "base/crypto/bcrypt.h"
#include "base/crypto/hash.h"
#include "cmd/tocsinctl/client/defaults_int.h"
#include "cmd/tocsinctl/commands_int.h"
#include "cmd/tocsinctl/embedded.h"
#include "io/net/tls_issue.h"

#include <arpa/inet.h>

enum { GOSSIP_KEY_BYTES = 32, PASSWORD_RANDOM_BYTES = 18 };

#define EMBEDDED(name) { (const char *)embedded_##name, sizeof embedded_##name }

static const struct init_file starter[] = {
    { "deploy", 0777, EMBEDDED(deploy) },
    { "install", 0777, EMBEDDED(install) },
    { "config/", 0777, { 0 } },
    { "config/tocsin.yml", 0666, EMBEDDED(tocsin_yml) },
    { "config/jobs.yml", 0666, EMBEDDED(jobs_yml) },
    { "config/access.yml", 0666, EMBEDDED(access_yml) },
    { "config/blackbox.yml", 0666, EMBEDDED(blackbox_yml) },
    { "config/flags", 0666, EMBEDDED(flags) },
    { "config/rules/", 0777, { 0 } },
    { "config/rules/hosts.yml", 0666, EMBEDDED(hosts_yml) },
    { "config/rules/websites.yml", 0666, EMBEDDED(websites_yml) },
    { "config/rules/monitoring.yml", 0666, EMBEDDED(monitoring_yml) },
};

struct replacement {
    struct str example;
    struct str_list values;
};

static struct str replace_examples(struct arena *arena, struct str text,
                                   const struct replacement *replacements, size_t count)
{
    struct buf out = { 0 };
    for (struct str line; text.n && str_split(&text, '\n', &line);) {
        const struct replacement *found = NULL;
        for (size_t i = 0; i < count && !found; i++)
            if (str_contains(line, replacements[i].example))
                found = &replacements[i];
        if (!found) {
            buf_printf(&out, "%.*s\n", STR_ARG(line));
            continue;
        }

        const size_t at = str_find(line, found->example);
        const struct str before = str_sub(line, 0, at);
        const struct str after = str_from(line, at + found->example.n);
        for (size_t i = 0; i < found->values.n; i++)
            buf_printf(&out, "%.*s%.*s%.*s\n", STR_ARG(before), STR_ARG(found->values.v[i]),
                       STR_ARG(after));
    }
    return arena_str_take(arena, &out);
}

void init_files_add(struct init_files *files, const char *path, mode_t mode, struct str text)
{
    ASSERT(files->n < INIT_FILES_MAX);
    files->v[files->n++] = (struct init_file){ path, mode, text };
}

struct str init_common_name(const struct init_cluster *cluster)
{
    return cluster->shared_name.n ? cluster->shared_name : cluster->replicas.v[0];
}

struct str init_certified_name(struct arena *arena, const struct init_cluster *cluster)
{
    for (size_t i = 0; i <= cluster->replicas.n; i++) {
        const struct str name = i == 0 ? init_common_name(cluster) : cluster->replicas.v[i - 1];
        if (inet_pton(AF_INET, arena_cstr(arena, name), &(struct in_addr){ 0 }) != 1)
            return name;
    }
    return STR_EMPTY;
}

/* Returns the settings so that they continue an item of a list. */
static struct str indented_settings(struct arena *arena, const struct init_receiver *receiver)
{
    struct buf text = { 0 };
    struct str rest = receiver->settings;
    for (struct str line; str_split(&rest, '\n', &line);)
        buf_printf(&text, "%s%.*s", text.n ? "\n    " : "", STR_ARG(line));
    return arena_str_take(arena, &text);
}

static struct init_file *find_file(struct init_files *files, const char *path)
{
    size_t i = 0;
    while (i < files->n && strcmp(files->v[i].path, path) != 0)
        i++;
    ASSERT(i < files->n);
    return &files->v[i];
}

/* Returns the text with further lines after the one that starts with `start`. */
static struct str insert_after(struct arena *arena, struct str text, struct str start,
                               struct str lines)
{
    const size_t at = str_find(text, start);
    ASSERT(at != STR_NPOS);
    const size_t end = at + str_find_byte(str_from(text, at), '\n') + 1;
    const struct str parts[] = { str_sub(text, 0, end), lines, str_from(text, end) };
    return arena_concat(arena, parts, ARRAY_LEN(parts));
}

static void add_ack_links(struct arena *arena, const struct init_cluster *cluster,
                          struct init_files *files)
{
    struct init_file *config = find_file(files, "config/tocsin.yml");
    config->text = insert_after(
        arena, config->text, STR("  message_style:"),
        arena_printf(arena, "  ack_link_url: https://%.*s\n", STR_ARG(cluster->ack_name)));
    config->text =
        insert_after(arena, config->text, STR("- name: team"),
                     STR("  ack_link: true  # Its readers need no login to acknowledge.\n"));

    /* The line of a server has its name and its address. */
    struct str *servers = arena_alloc_array(arena, cluster->replicas.n, sizeof *servers);
    for (size_t i = 0; i < cluster->replicas.n; i++)
        servers[i] = arena_printf(arena, "%.*s %.*s", STR_ARG(cluster->replicas.v[i]),
                                  STR_ARG(cluster->replicas.v[i]));

    const struct str certified = init_certified_name(arena, cluster);
    const struct replacement replacements[] = {
        { STR("replica.example.com replica.example.com"), { servers, cluster->replicas.n } },
        { STR("ack.example.com"), { &cluster->ack_name, 1 } },
        { STR("certified.example.com"), { &certified, 1 } },
    };
    init_files_add(files, "proxy/", 0777, STR_EMPTY);
    init_files_add(files, "proxy/haproxy.cfg", 0666,
                   replace_examples(arena, (struct str)EMBEDDED(haproxy_cfg), replacements,
                                    ARRAY_LEN(replacements)));
}

static void add_starter(struct arena *arena, const struct init_cluster *cluster, struct str token,
                        struct init_files *files)
{
    struct buf text = { 0 };
    hash_sha256_hex(token, &text);
    const struct str token_hash = arena_str_take(arena, &text);

    const struct init_receiver *warnings = &cluster->warning_receiver;
    const struct str settings = indented_settings(arena, &cluster->receiver);
    const struct str warning_route =
        warnings->key.n ? STR("receiver: warnings,") : STR("receiver: team,");
    const struct str name = init_common_name(cluster);
    const struct str peers = arena_join(arena, cluster->replicas, ":9094,");
    const struct replacement replacements[] = {
        { STR("replica.example.com"), cluster->replicas },
        { STR("host.example.com"), cluster->hosts },
        { STR("https://www.example.com/"), cluster->websites },
        { STR("shared.example.com"), { &cluster->shared_name, cluster->shared_name.n ? 1 : 0 } },
        { STR("alerts.example.com"), { &name, 1 } },
        { STR("peers.example.com"), { &peers, 1 } },
        { STR("0000000000000000000000000000000000000000000000000000000000000000"),
          { &token_hash, 1 } },
        { STR("webhook_configs"), { &cluster->receiver.key, 1 } },
        { STR("url_file: /etc/tocsin/secrets/receiver"), { &settings, 1 } },
        { STR("receiver: team,"), { &warning_route, 1 } },
    };
    for (size_t i = 0; i < ARRAY_LEN(starter); i++)
        init_files_add(
            files, starter[i].path, starter[i].mode,
            replace_examples(arena, starter[i].text, replacements, ARRAY_LEN(replacements)));

    /* The receivers are the last section of their file. */
    struct init_file *config = find_file(files, "config/tocsin.yml");
    if (warnings->key.n)
        config->text = arena_printf(
            arena, "%.*s- name: warnings\n  %.*s:\n  - %.*s\n    send_resolved: true\n",
            STR_ARG(config->text), STR_ARG(warnings->key),
            STR_ARG(indented_settings(arena, warnings)));
}

static struct str random_text(struct arena *arena, size_t bytes, enum base64_shape shape)
{
    char *random = arena_alloc(arena, bytes);
    struct buf text = { 0 };
    crypto_init();
    crypto_random(random, bytes);
    base64_encode(str_of(random, bytes), shape, &text);
    return arena_str_take(arena, &text);
}

static struct str with_line_break(struct arena *arena, struct str text)
{
    return arena_printf(arena, "%.*s\n", STR_ARG(text));
}

struct str init_password(struct arena *arena)
{
    return random_text(arena, PASSWORD_RANDOM_BYTES, BASE64_URL_RAW);
}

/* Returns the last value of a variable in config/flags, or an empty string. */
static struct str flag_value(struct str flags, struct str assignment)
{
    struct str value = STR_EMPTY;
    for (struct str line; str_split(&flags, '\n', &line);)
        if (str_starts(line, assignment))
            value = str_trim_set(str_from(line, assignment.n), STR(" \t\r\"'"));
    return value;
}

void init_files_add_login(struct arena *arena, struct init_files *files, struct str directory,
                          struct str flags, struct str user, struct str password)
{
    struct str url = flag_value(flags, STR("TOCSIN_WEB_EXTERNAL_URL="));
    struct str peers = flag_value(flags, STR("TOCSIN_CLUSTER_PEER="));
    struct buf others = { 0 };
    for (struct str peer; peers.n && str_split(&peers, ',', &peer);) {
        const struct str host = str_trim(str_sub(peer, 0, str_rfind_byte(peer, ':')));
        const struct str replica = arena_printf(arena, "https://%.*s:9090", STR_ARG(host));
        buf_printf(&others, "- %.*s\n", STR_ARG(replica));
        if (url.n == 0)
            url = replica;
    }

    const struct str client = arena_printf(arena, "%.*s/admin/client.yml", STR_ARG(directory));
    init_files_add(files, "admin/", 0700, STR_EMPTY);
    init_files_add(files, "admin/.gitignore", 0600, STR("*\n"));
    init_files_add(files, "admin/password", 0600, with_line_break(arena, password));
    init_files_add(files, "admin/client.yml", 0600,
                   arena_printf(arena,
                                "# How tocsinctl connects, for --http.config.file.\n"
                                "tls_config: {ca_file: ../secrets/ca.crt}\n"
                                "basic_auth: {username: %.*s, password_file: password}\n",
                                STR_ARG(go_quote_in(arena, user))));
    init_files_add(
        files, "admin/defaults.yml", 0600,
        arena_printf(arena,
                     "# The default flags of tocsinctl, for ~/" DEFAULTS_OWN_FILE ".\n"
                     "url: %.*s\n"
                     "http.config.file: %.*s\n"
                     "other-urls:  # The password goes only to these and to `url`.\n%.*s",
                     STR_ARG(url), STR_ARG(go_quote_in(arena, client)),
                     STR_ARG(buf_view(&others))));
    buf_deinit(&others);
}

static void add_receiver_secret(struct arena *arena, const struct init_receiver *receiver,
                                struct init_files *files)
{
    if (receiver->secret.n)
        init_files_add(files, arena_printf(arena, "secrets/%s", receiver->flag).p, 0600,
                       receiver->secret);
}

bool init_files_create(struct ctl *ctl, const struct init_cluster *cluster, struct str directory,
                       struct init_files *files)
{
    struct arena *arena = ctl->arena;
    struct str *names = arena_alloc_array(arena, cluster->replicas.n + 1, sizeof *names);
    memcpy(names, cluster->replicas.v, cluster->replicas.n * sizeof *names);
    names[cluster->replicas.n] = init_common_name(cluster);
    const struct str_list unique = { names,
                                     str_sort_unique(names, cluster->replicas.n + 1, /*limit=*/0) };

    const struct str token = ctl_generate_token(arena);
    const struct str password = init_password(arena);
    struct str hash, anchor;
    struct tls_pair ca, tls;
    if (!tls_issue_ca(arena, unique, &anchor, &ca, &ctl->err) ||
        !tls_issue(arena, &ca, unique, &tls, &ctl->err) ||
        !bcrypt_hash(arena, password, &hash, &ctl->err))
        return false;

    add_starter(arena, cluster, token, files);
    if (cluster->ack_name.n > 0)
        add_ack_links(arena, cluster, files);

    init_files_add(files, "secrets/", 0700, STR_EMPTY);
    init_files_add(files, "secrets/.gitignore", 0600, STR("*\n"));
    init_files_add(files, "secrets/gossip.keys", 0600,
                   with_line_break(arena, random_text(arena, GOSSIP_KEY_BYTES, BASE64_STD)));
    init_files_add(files, "secrets/ca.crt", 0600, anchor);
    init_files_add(files, "secrets/server.crt", 0600, tls.cert);
    init_files_add(files, "secrets/server.key", 0600, tls.key);
    init_files_add(files, "secrets/scrape-token", 0600, with_line_break(arena, token));
    add_receiver_secret(arena, &cluster->receiver, files);
    add_receiver_secret(arena, &cluster->warning_receiver, files);
    init_files_add(files, "secrets/web.yml", 0600,
                   arena_printf(arena,
                                "# TLS and passwords. `tocsinctl user` changes the users.\n"
                                "tls_server_config: {cert_file: server.crt, key_file: server.key}\n"
                                "basic_auth_users:\n"
                                "  admin: %.*s\n",
                                STR_ARG(hash)));

    init_files_add_login(arena, files, directory, find_file(files, "config/flags")->text,
                         STR("admin"), password);
    init_files_add(files, "admin/ca.key", 0600, ca.key);
    return true;
}
