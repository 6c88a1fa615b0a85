/* Parses target files and the endpoint configuration into lists of addresses. */
#include "longterm/querier/file_sd.h"

#include "base/glob.h"
#include "base/yaml/bind.h"

#define FILE_BYTES_MAX ((size_t)16 << 20)

/* Reallocates the list with room for `more` further elements and returns the new array. */
static struct str *grow_list(struct arena *a, struct str_list *list, size_t more)
{
    struct str *v = arena_alloc_array(a, list->n + more, sizeof *v);
    for (size_t i = 0; i < list->n; i++)
        v[i] = list->v[i];
    list->v = v;
    return v;
}

/* Parses the file at `path`, or `text` if the path is empty. The caller must call yaml_doc_deinit()
 * even after a failure. */
static bool read_yaml(struct fs *fs, struct str path, struct str text, struct yaml_doc *doc,
                      struct err *err)
{
    struct buf file = { 0 };
    bool ok = (!path.n || fs_read_file(fs, path, FILE_BYTES_MAX, &file, err)) &&
              yaml_parse(doc, path.n ? buf_view(&file) : text, err);
    buf_deinit(&file);
    return ok;
}

/* ---- targets ---- */

static const struct yaml_node *targets_of(const struct yaml_node *group)
{
    static const struct yaml_node none = { .kind = YAML_SEQUENCE };
    const struct yaml_node *targets = yaml_get(group, STR("targets"));
    return targets && targets->kind == YAML_SEQUENCE ? targets : &none;
}

static bool add_targets(struct fs *fs, struct arena *a, struct str path, struct str_list *out,
                        struct err *err)
{
    struct yaml_doc doc = { 0 };
    size_t count = 0;
    const bool read = read_yaml(fs, path, STR_EMPTY, &doc, err);

    /* An empty file is rejected, because it is probably still being written. */
    const bool is_list = read && doc.root && doc.root->kind == YAML_SEQUENCE;
    for (size_t i = 0; is_list && i < doc.root->n; i++)
        count += targets_of(doc.root->items[i])->n;

    struct str *v = grow_list(a, out, count);
    for (size_t i = 0; is_list && i < doc.root->n; i++) {
        const struct yaml_node *targets = targets_of(doc.root->items[i]);
        for (size_t k = 0; k < targets->n; k++)
            v[out->n++] = arena_str(a, targets->items[k]->text);
    }

    yaml_doc_deinit(&doc);
    if (!read)
        return err_wrap(err, "%.*s", STR_ARG(path));
    return is_list ||
           err_set(err, ERR_INVALID, "%.*s: not a list of groups of targets", STR_ARG(path));
}

bool sd_files_read_targets(struct fs *fs, struct arena *a, const struct str_list *patterns,
                           struct str_list *addresses, struct err *err)
{
    struct buf paths = { 0 };
    bool ok = true;
    for (size_t i = 0; i < patterns->n; i++)
        ok &= glob_list(fs, patterns->v[i], &paths, err);

    struct str rest = buf_view(&paths), path;
    while (str_split(&rest, '\0', &path))
        if (path.n)
            ok &= add_targets(fs, a, path, addresses, err);
    buf_deinit(&paths);
    return ok;
}

/* ---- endpoints ---- */

struct client {
    struct str compression;
};
static const struct bind client_fields[] = { BIND_STR(struct client, compression, "compression",
                                                      "Accepted; nothing is compressed.") };
static const struct bind_type client_bind =
    BIND_TYPE("client_config (TLS is set by --grpc-client-*)", struct client, client_fields);

struct entry {
    struct str address, service_config;
    bool strict, group;
    struct client client;
};
static const struct bind entry_fields[] = {
    BIND_STR(struct entry, address, "address", "As --endpoint."),
    BIND_BOOL(struct entry, strict, "strict", "As --endpoint-strict."),
    BIND_BOOL(struct entry, group, "group", "As --endpoint-group."),
    BIND_STR(struct entry, service_config, "service_config",
             "Accepted and ignored; every member of a group is queried."),
    BIND_OBJECT(struct entry, client, "client_config", "Client settings for this endpoint.",
                &client_bind),
};
static const struct bind_type entry_bind = BIND_TYPE("endpoint", struct entry, entry_fields);

struct entries {
    struct entry *v;
    size_t v_count;
    struct client client;
};
static const struct bind entries_fields[] = {
    BIND_LIST(struct entries, v, "endpoints", "The endpoints to query.", &entry_bind),
    BIND_OBJECT(struct entries, client, "default_client_config",
                "Default client settings for all endpoints.", &client_bind),
};
static const struct bind_type entries_bind = BIND_TYPE("endpoints", struct entries, entries_fields);

bool sd_files_add_endpoint(struct arena *a, struct str address, bool is_strict, bool is_group,
                           struct str_list *to, struct err *err)
{
    const bool needs_lookup = str_contains(address, STR("+"));
    if (address.n == 0)
        return err_set(err, ERR_INVALID, "an endpoint has no address");
    if (is_strict && needs_lookup)
        return err_set(err, ERR_INVALID,
                       "%.*s: a strict endpoint is one address, not a name for many",
                       STR_ARG(address));

    struct str *v = grow_list(a, to, 1);
    v[to->n++] = arena_printf(a, "%s%.*s", is_group && !is_strict && !needs_lookup ? "dns+" : "",
                              STR_ARG(address));
    return true;
}

bool sd_files_read_endpoints(const struct sd_files *f, struct arena *a, struct str_list *addresses,
                             struct str_list *strict, struct err *err)
{
    struct binding b = { .arena = a };
    struct yaml_doc doc = { 0 };
    struct entries all = { 0 };
    if (f->config.n && f->config_file.n)
        return err_set(err, ERR_INVALID,
                       "give --endpoint.sd-config or --endpoint.sd-config-file, not both");
    if (!f->config.n && !f->config_file.n)
        return true;

    bool ok = read_yaml(f->fs, f->config_file, f->config, &doc, err) &&
              bind_document(&b, &entries_bind, doc.root, &all, err);
    for (size_t i = 0; ok && i < all.v_count; i++)
        ok = sd_files_add_endpoint(a, all.v[i].address, all.v[i].strict, all.v[i].group,
                                   all.v[i].strict ? strict : addresses, err);
    yaml_doc_deinit(&doc);
    return ok || err_wrap(err, "the configuration of endpoints");
}
