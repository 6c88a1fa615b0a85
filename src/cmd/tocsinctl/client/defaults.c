/* Reads the defaults files, and decides which server gets the credentials that they name. */
#include "cmd/tocsinctl/client/defaults_int.h"

#include "base/fs.h"
#include "base/spelling.h"
#include "base/url/url.h"
#include "io/http/client_config.h"

#include <stdlib.h>
#include <unistd.h>

#define HTTP_CONFIG_KEY    STR("http.config.file")
#define OTHER_URLS_KEY     STR("other-urls")
#define AMTOOL_URL_KEY     STR("alertmanager.url")
#define AMTOOL_COMMENT_KEY STR("comment_required")

static bool is_scalar(const struct yaml_node *node)
{
    return node->kind != YAML_SEQUENCE && node->kind != YAML_MAPPING;
}

static struct str text_of(const struct yaml_node *node)
{
    return !node || node->kind == YAML_NULL ? STR("") : node->text;
}

/* Checks that a document is empty or maps names to scalars, except for the list other-urls. */
static bool check_document(const struct yaml_node *root, struct err *err)
{
    if (!root || root->kind == YAML_NULL)
        return true;
    if (root->kind != YAML_MAPPING)
        return err_set(err, ERR_INVALID, "expected names of flags with their values");

    for (size_t i = 0; i < root->n; i++) {
        const struct yaml_node *key = root->pairs[i].key, *value = root->pairs[i].value;
        const bool is_list = str_eq(key->text, OTHER_URLS_KEY) && value->kind != YAML_NULL;
        bool ok = is_list ? value->kind == YAML_SEQUENCE : is_scalar(value);
        for (size_t k = 0; ok && is_list && k < value->n; k++)
            ok = is_scalar(value->items[k]);
        if (!ok)
            return err_set(err, ERR_INVALID, "line %u: %.*s: expected %s", key->line,
                           STR_ARG(key->text), is_list ? "a list of URLs" : "a single value");
    }
    return true;
}

/* Adds the file at path to the defaults. A missing file is not an error. */
static bool load_file(struct ctl *ctl, struct str path)
{
    if (access(arena_cstr(ctl->arena, path), F_OK) != 0)
        return true;
    struct str text;
    struct yaml_doc *doc = &ctl->defaults->docs[ctl->defaults->count++];
    const bool ok = ctl_read_file(ctl, path, &text, &ctl->err) &&
                    yaml_parse(doc, text, &ctl->err) && check_document(doc->root, &ctl->err);
    return ok || err_wrap(&ctl->err, "could not load config file: %.*s", STR_ARG(path));
}

static void consider_flags(struct spelling *search, const struct command *command)
{
    for (size_t i = 0; i < command->flags_count; i++)
        (void)spelling_consider(search, str_c(command->flags[i].name));
    for (size_t i = 0; i < command->commands_count; i++)
        consider_flags(search, command->commands[i]);
}

/* Rejects a key of tocsinctl's own file that no command would read. amtool ignores such keys, so
 * its files may have them. */
static bool check_own_keys(struct ctl *ctl, const struct yaml_node *root, struct str path)
{
    for (size_t i = 0; root && root->kind == YAML_MAPPING && i < root->n; i++) {
        const struct yaml_node *key = root->pairs[i].key;
        struct spelling search = { .word = key->text, .edits_max = 2 };
        (void)spelling_consider(&search, OTHER_URLS_KEY);
        (void)spelling_consider(&search, AMTOOL_URL_KEY);
        (void)spelling_consider(&search, AMTOOL_COMMENT_KEY);
        consider_flags(&search, ctl->program);
        if (search.best.n && search.edits == 0)
            continue;

        const struct str hint =
            search.best.n ? arena_printf(ctl->arena, "did you mean %.*s?", STR_ARG(search.best))
                          : STR("a key is the name of a flag");
        return err_set(&ctl->err, ERR_INVALID,
                       "could not load config file: %.*s: line %u: unknown key %s; %.*s",
                       STR_ARG(path), key->line, bind_quote(key->text).text, STR_ARG(hint));
    }
    return true;
}

bool defaults_load(struct ctl *ctl)
{
    const struct str home = str_c(getenv("HOME"));
    if (ctl->persona == CTL_TOCSINCTL) {
        const struct str path = arena_printf(ctl->arena, "%.*s/" DEFAULTS_OWN_FILE, STR_ARG(home));
        if (!load_file(ctl, path) || !check_own_keys(ctl, ctl->defaults->docs[0].root, path))
            return false;
        if (ctl->defaults->count > 0)
            ctl->defaults->own_path = path;
        ctl->defaults->url = str_c(getenv("TOCSIN_URL"));
    }

    /* There are two upstream locations and two that Debian's amtool package uses. */
    return load_file(ctl,
                     arena_printf(ctl->arena, "%.*s/.config/amtool/config.yml", STR_ARG(home))) &&
           load_file(ctl, STR("/etc/amtool/config.yml")) &&
           load_file(ctl, arena_printf(ctl->arena, "%.*s/.config/prometheus/amtool.yml",
                                       STR_ARG(home))) &&
           load_file(ctl, STR("/etc/prometheus/amtool.yml"));
}

void defaults_deinit(struct ctl_defaults *defaults)
{
    for (size_t i = 0; i < defaults->count; i++)
        yaml_doc_deinit(&defaults->docs[i]);
}

/* Two flags also have the key that amtool uses for them. */
static const struct yaml_node *find_key(const struct yaml_node *root, struct str name)
{
    const struct yaml_node *node = str_eq(name, STR("url")) ? yaml_get(root, AMTOOL_URL_KEY) : NULL;
    if (!node)
        node = yaml_get(root, name);
    if (!node && str_eq(name, STR("require-comment")))
        node = yaml_get(root, AMTOOL_COMMENT_KEY);
    return node;
}

bool defaults_get(void *arg, struct str name, struct str *value)
{
    const struct ctl_defaults *defaults = arg;
    if (str_eq(name, STR("url")) && defaults->url.n) {
        *value = defaults->url;
        return true;
    }

    for (size_t i = 0; i < defaults->count && !str_eq(name, HTTP_CONFIG_KEY); i++) {
        const struct yaml_node *node = find_key(defaults->docs[i].root, name);
        if (node) {
            *value = text_of(node);
            return true;
        }
    }
    return false;
}

/* ---- Credentials ---- */

/* Returns scheme://host:port/path/ with the same text for all spellings, or an empty string. */
static struct str canonical_url(struct ctl *ctl, struct str text)
{
    struct http_url url;
    if (text.n == 0 ||
        !http_url_parse(ctl->arena, ctl_server_url(ctl, text), &url, &(struct err){ 0 }))
        return STR_EMPTY;

    struct str port = http_url_port(&url);
    if (port.n == 0)
        port = str_eq(url.scheme, STR("https")) ? STR("443") : STR("80");
    const struct str host = arena_lower(ctl->arena, http_url_hostname(&url));
    const struct str path =
        http_path_clean(ctl->arena, arena_printf(ctl->arena, "/%.*s", STR_ARG(url.path)));
    return arena_printf(ctl->arena, "%.*s://[%.*s]:%.*s%.*s%s", STR_ARG(url.scheme), STR_ARG(host),
                        STR_ARG(port), STR_ARG(path), path.n > 1 ? "/" : "");
}

static bool is_below(struct ctl *ctl, struct str url, const struct yaml_node *listed)
{
    const struct str base = canonical_url(ctl, text_of(listed));
    return base.n && str_starts(canonical_url(ctl, url), base);
}

static bool lists_all(struct ctl *ctl, const struct yaml_node *root, struct str_list urls)
{
    const struct yaml_node *others = yaml_get(root, OTHER_URLS_KEY);
    for (size_t i = 0; i < urls.n; i++) {
        bool is_listed = is_below(ctl, urls.v[i], find_key(root, STR("url")));
        for (size_t k = 0; others && k < others->n && !is_listed; k++)
            is_listed = is_below(ctl, urls.v[i], others->items[k]);
        if (!is_listed)
            return false;
    }
    return true;
}

/* amtool uses the credentials of its file for every server. That still holds for a file that names
 * no server, and for a script that was written for amtool and its keys. */
static bool serves_any_url(const struct ctl *ctl, const struct yaml_node *root)
{
    return !yaml_get(root, STR("url")) && !yaml_get(root, OTHER_URLS_KEY) &&
           (ctl->serves_amtool_script || !yaml_get(root, AMTOOL_URL_KEY));
}

struct str defaults_http_config_file(struct ctl *ctl, struct str_list urls, bool *is_unlisted)
{
    const struct ctl_defaults *defaults = ctl->defaults;
    bool has_skipped = false;
    *is_unlisted = false;
    for (size_t i = 0; i < defaults->count; i++) {
        const struct yaml_node *root = defaults->docs[i].root;
        const struct yaml_node *node = yaml_get(root, HTTP_CONFIG_KEY);
        const struct str path = text_of(node);
        const bool is_own = i == 0 && defaults->own_path.n;
        const bool is_listed = lists_all(ctl, root, urls);

        /* A server of the own file never gets the credentials of amtool's. */
        if (is_own && is_listed)
            return path.n ? http_join_dir(ctl->arena, fs_dir_of(defaults->own_path), path) : path;
        if (!is_own && node && (is_listed || serves_any_url(ctl, root)))
            return path;
        has_skipped |= path.n > 0;
    }
    *is_unlisted = has_skipped;
    return STR_EMPTY;
}
