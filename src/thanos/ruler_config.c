/* Parses the querier and Alertmanager settings of a ruler, and generates its prometheus.yml. */
#include "thanos/ruler_config.h"

#include "base/num.h"
#include "base/url/url.h"
#include "base/utf8.h"
#include "base/yaml/emit.h"
#include "model/config_types.h"
#include "model/duration.h"

#define ALERTMANAGER_PORT "9093"

/* ---- reading ---- */

static const struct bind files_fields[] = {
    BIND_STRS(struct ruler_files, files, "files",
              "Files of addresses; the last part of a path may be a pattern."),
    BIND_SCALAR(struct ruler_files, refresh_ms, "refresh_interval",
                "How often to read the files again.", &duration_scalar, .fallback = "5m"),
};
static const struct bind_type files_bind =
    BIND_TYPE("clientconfig.HTTPFileSDConfig", struct ruler_files, files_fields);

#define PEERS_ROWS                                                                                 \
    BIND_TREE(struct ruler_peers, http, "http_config",                                             \
              "HTTP client settings: credentials, TLS and proxy.",                                 \
              .go_type = "clientconfig.HTTPClientConfig"),                                         \
        BIND_STRS(struct ruler_peers, addresses, "static_configs", "Addresses."),                  \
        BIND_LIST(struct ruler_peers, files, "file_sd_configs", "Files of addresses.",             \
                  &files_bind, .go_type = "[]clientconfig.HTTPFileSDConfig"),                      \
        BIND_STR(struct ruler_peers, scheme, "scheme", "http or https.", .fallback = "http"),      \
        BIND_STR(struct ruler_peers, path_prefix, "path_prefix", "Before the path of the API.")

static const struct bind grpc_fields[] = {
    BIND_STRS(struct ruler_grpc, addresses, "endpoint_addresses", "Addresses."),
};
static const struct bind_type grpc_bind =
    BIND_TYPE("clientconfig.GRPCConfig", struct ruler_grpc, grpc_fields);
static const struct bind querier_fields[] = {
    PEERS_ROWS,
    BIND_OBJECT(struct ruler_peers, grpc, "grpc_config", "Queriers that are called over gRPC.",
                &grpc_bind),
};
static const struct bind_type querier_bind =
    BIND_TYPE("clientconfig.Config", struct ruler_peers, querier_fields);
static const struct bind alertmanager_fields[] = {
    PEERS_ROWS,
    BIND_SCALAR(struct ruler_peers, timeout_ms, "timeout", "Timeout of one request.",
                &duration_scalar, .fallback = "10s"),
    BIND_STR(struct ruler_peers, api_version, "api_version", "v2.", .fallback = "v2"),
};
static const struct bind_type alertmanager_bind =
    BIND_TYPE("alert.AlertmanagerConfig", struct ruler_peers, alertmanager_fields);

static bool read_list(struct arena *a, const struct bind_type *type, const struct yaml_node *list,
                      struct ruler_peers_list *out, struct err *err)
{
    struct binding b = { .arena = a };
    *out = (struct ruler_peers_list){ 0 };
    if (!list || bind_is_null(list))
        return true;
    if (list->kind != YAML_SEQUENCE)
        return err_set_at(err, ERR_INVALID, list->line, 0, "line %u: a list is expected",
                          list->line);
    out->v = arena_alloc_array(a, list->n, sizeof *out->v);
    for (; out->n < list->n; out->n++)
        if (!bind_document(&b, type, list->items[out->n], &out->v[out->n], err))
            return false;
    return true;
}

bool ruler_queriers_read(struct arena *a, struct yaml_doc *doc, struct str yaml,
                         struct ruler_peers_list *out, struct err *err)
{
    return yaml_parse(doc, yaml, err) && read_list(a, &querier_bind, doc->root, out, err);
}

bool ruler_alertmanagers_read(struct arena *a, struct yaml_doc *doc, struct str yaml,
                              struct ruler_peers_list *out, struct err *err)
{
    if (!yaml_parse(doc, yaml, err))
        return false;

    const struct yaml_node *root = doc->root;
    if (root && !bind_is_null(root) && root->kind != YAML_MAPPING)
        return err_set_at(err, ERR_INVALID, root->line, 0,
                          "line %u: a section `alertmanagers` is expected", root->line);
    for (size_t i = 0; root && i < root->n; i++)
        if (!str_eq(root->pairs[i].key->text, STR("alertmanagers")))
            return err_set_at(err, ERR_INVALID, root->pairs[i].key->line, 0,
                              "line %u: field %.*s not found in type alert.AlertingConfig",
                              root->pairs[i].key->line, STR_ARG(root->pairs[i].key->text));

    if (!read_list(a, &alertmanager_bind, yaml_get(root, STR("alertmanagers")), out, err))
        return false;
    for (size_t i = 0; i < out->n; i++)
        if (!str_eq(out->v[i].api_version, STR("v2")))
            return err_set(err, ERR_INVALID, "api_version %.*s: Alertmanager has only v2",
                           STR_ARG(out->v[i].api_version));
    return true;
}

static void peers_from_url(struct arena *a, const struct http_url *u, struct str scheme,
                           struct str host, struct ruler_peers *out)
{
    struct str *address = ARENA_NEW(a, struct str);
    *address = host;
    *out = (struct ruler_peers){ .addresses = { address, 1 },
                                 .scheme = scheme,
                                 .path_prefix = u->path,
                                 .user = u->user,
                                 .password = u->password };
}

bool ruler_querier_parse(struct arena *a, struct str address, struct ruler_peers *out,
                         struct err *err)
{
    struct http_url u;
    if (address.n == 0)
        return err_set(err, ERR_INVALID, "--query: an address is empty");
    struct str url = str_contains(address, STR("://"))
                         ? address
                         : arena_printf(a, "http://%.*s", STR_ARG(address));
    if (!http_url_parse(a, url, &u, err))
        return err_wrap(err, "--query");
    if (!str_eq(u.scheme, STR("http")) && !str_eq(u.scheme, STR("https")))
        return err_set(err, ERR_INVALID,
                       "--query: \"%.*s\" is not supported scheme for address \"%.*s\"",
                       STR_ARG(u.scheme), STR_ARG(address));
    peers_from_url(a, &u, u.scheme, u.host, out);
    return true;
}

bool ruler_alertmanager_parse(struct arena *a, struct str url, int64_t timeout_ms,
                              struct ruler_peers *out, struct err *err)
{
    struct http_url u;
    if (!http_url_parse(a, url, &u, err))
        return err_wrap(err, "--alertmanagers.url");
    if (u.scheme.n == 0 || u.host.n == 0)
        return err_set(err, ERR_INVALID, "alertmanagers.url contains empty %s",
                       u.scheme.n ? "host" : "scheme");

    size_t plus = str_find_byte(u.scheme, '+');
    struct str scheme = u.scheme, host = u.host;
    if (plus != STR_NPOS) {
        struct str how = str_sub(u.scheme, 0, plus + 1);
        bool bare = str_eq(how, STR("dns+")) && http_url_port(&u).n == 0;
        scheme = str_from(u.scheme, plus + 1);
        host = arena_printf(a, "%.*s%.*s%s", STR_ARG(how), STR_ARG(u.host),
                            bare ? ":" ALERTMANAGER_PORT : "");
    }

    peers_from_url(a, &u, scheme, host, out);
    out->timeout_ms = timeout_ms;
    return true;
}

bool ruler_labels_parse(struct arena *a, const struct str_list *flags, struct labels *out,
                        struct err *err)
{
    struct label *v = arena_alloc_array(a, flags->n, sizeof *v);
    for (size_t i = 0; i < flags->n; i++) {
        struct str flag = flags->v[i];
        size_t equals = str_find_byte(flag, '=');
        struct buf value = { 0 };
        if (equals == STR_NPOS)
            return err_set(err, ERR_INVALID, "parse labels: unrecognized label \"%.*s\"",
                           STR_ARG(flag));
        v[i].name = str_sub(flag, 0, equals);
        if (!label_name_is_utf8(v[i].name))
            return err_set(err, ERR_INVALID, "parse labels: unsupported format for label %.*s",
                           STR_ARG(flag));
        bool ok = go_unquote(&value, str_from(flag, equals + 1), true);
        v[i].value = arena_str_take(a, &value);
        if (!ok)
            return err_set(err, ERR_INVALID,
                           "parse labels: unquote label value: invalid syntax: %.*s (it has to be "
                           "in quotes: %.*s=\"...\")",
                           STR_ARG(flag), STR_ARG(v[i].name));
    }
    *out = labels_normalize(v, flags->n);
    return true;
}

bool ruler_template_split(struct str text, struct str *before, struct str *after, struct err *err)
{
    size_t open = str_find(text, STR("{{")), close = str_find(text, STR("}}"));
    bool ok = open != STR_NPOS && close != STR_NPOS && open < close &&
              str_eq(str_trim(str_sub(text, open + 2, close - open - 2)), STR(".Expr"));
    *before = str_sub(text, 0, open);
    *after = str_from(text, ok ? close + 2 : text.n);
    return (ok && !str_contains(*after, STR("{{"))) ||
           err_set(err, ERR_INVALID,
                   "--alert.query-template: {{.Expr}} is expected, once, and nothing else in "
                   "braces: %.*s",
                   STR_ARG(text));
}

/* ---- writing ---- */

static void key(struct yaml_emitter *e, const char *k)
{
    yaml_emit_str(e, str_c(k));
}

static void pair(struct yaml_emitter *e, const char *k, struct str v)
{
    key(e, k);
    yaml_emit_str(e, v);
}

static void key_list(struct yaml_emitter *e, const char *k)
{
    key(e, k);
    yaml_emit_list(e, false);
}

static void duration(struct yaml_emitter *e, const char *k, int64_t ms)
{
    struct buf b = { 0 };
    duration_write(&b, ms);
    pair(e, k, buf_view(&b));
    buf_deinit(&b);
}

/* Emits a string with the escape character `before` inserted before each byte in `special`. */
static void escaped(struct yaml_emitter *e, struct str v, struct str special, char before)
{
    struct buf b = { 0 };
    for (size_t i = 0; i < v.n; i++) {
        if (str_find_byte(special, v.p[i]) != STR_NPOS)
            buf_byte(&b, before);
        buf_byte(&b, v.p[i]);
    }
    yaml_emit_str(e, buf_view(&b));
    buf_deinit(&b);
}

static void write_global(struct yaml_emitter *e, const struct ruler_config *c)
{
    key(e, "global");
    yaml_emit_map(e);
    duration(e, "evaluation_interval", c->interval_ms);
    if (c->query_offset_ms)
        duration(e, "rule_query_offset", c->query_offset_ms);

    key(e, "external_labels");
    yaml_emit_map(e);
    for (size_t i = 0; i < c->labels.n; i++) {
        yaml_emit_str(e, c->labels.v[i].name);
        escaped(e, c->labels.v[i].value, STR("$"), '$');
    }
    yaml_emit_map_end(e);
    yaml_emit_map_end(e);
}

/* Writes the alert relabeling rules. Unlike in Prometheus, the external labels of a ruler override
 * those of an alert. */
static void write_relabeling(struct yaml_emitter *e, const struct ruler_config *c)
{
    key_list(e, "alert_relabel_configs");
    for (size_t i = 0; i < c->dropped.n; i++) {
        yaml_emit_map(e);
        pair(e, "action", STR("labeldrop"));
        key(e, "regex");
        escaped(e, c->dropped.v[i], STR("\\.+*?()|[]{}^$"), '\\');
        yaml_emit_map_end(e);
    }

    for (size_t i = 0; i < c->labels.n; i++) {
        if (str_list_has(&c->dropped, c->labels.v[i].name))
            continue;
        yaml_emit_map(e);
        pair(e, "target_label", c->labels.v[i].name);
        key(e, "replacement");
        escaped(e, c->labels.v[i].value, STR("$"), '$');
        yaml_emit_map_end(e);
    }

    for (size_t i = 0; c->relabel && i < c->relabel->n; i++)
        yaml_emit_tree(e, c->relabel->items[i]);
    yaml_emit_list_end(e);
}

static void write_access(struct yaml_emitter *e, const struct ruler_peers *p)
{
    for (size_t i = 0; p->http && i < p->http->n; i++) {
        const struct yaml_pair *member = &p->http->pairs[i];
        if (str_eq(member->key->text, STR("transport_config")))
            continue;
        yaml_emit_str(e, member->key->text);
        yaml_emit_tree(e, member->value);
    }

    if (p->user.n == 0)
        return;
    key(e, "basic_auth");
    yaml_emit_map(e);
    pair(e, "username", p->user);
    pair(e, "password", p->password);
    yaml_emit_map_end(e);
}

static bool is_service(struct str address)
{
    return str_starts(address, STR("dnssrv+")) || str_starts(address, STR("dnssrvnoa+"));
}

static bool needs_lookup(struct str address)
{
    return is_service(address) || str_starts(address, STR("dns+"));
}

static void write_name(struct yaml_emitter *e, struct str address, int64_t dns_ms)
{
    struct str name = str_from(address, str_find_byte(address, '+') + 1);
    size_t colon = is_service(address) ? STR_NPOS : str_rfind_byte(name, ':');
    yaml_emit_map(e);
    key_list(e, "names");
    yaml_emit_str(e, str_sub(name, 0, colon));
    yaml_emit_list_end(e);
    if (dns_ms > 0)
        duration(e, "refresh_interval", dns_ms);
    pair(e, "type", is_service(address) ? STR("SRV") : STR("A"));
    if (colon != STR_NPOS) {
        int64_t port;
        key(e, "port");

        /* An invalid port becomes 0, which the configuration loader rejects. */
        yaml_emit_i64(e, num_parse_i64(str_from(name, colon + 1), 10, &port) ? port : 0);
    }
    yaml_emit_map_end(e);
}

static void write_addresses(struct yaml_emitter *e, const struct ruler_peers *p, int64_t dns_ms)
{
    key_list(e, "static_configs");
    yaml_emit_map(e);
    key_list(e, "targets");
    for (size_t i = 0; i < p->addresses.n; i++)
        if (!needs_lookup(p->addresses.v[i]))
            yaml_emit_str(e, p->addresses.v[i]);
    yaml_emit_list_end(e);
    yaml_emit_map_end(e);
    yaml_emit_list_end(e);

    key_list(e, "dns_sd_configs");
    for (size_t i = 0; i < p->addresses.n; i++)
        if (needs_lookup(p->addresses.v[i]))
            write_name(e, p->addresses.v[i], dns_ms);
    yaml_emit_list_end(e);

    key_list(e, "file_sd_configs");
    for (size_t i = 0; i < p->files_count; i++) {
        yaml_emit_map(e);
        key_list(e, "files");
        for (size_t k = 0; k < p->files[i].files.n; k++)
            yaml_emit_str(e, p->files[i].files.v[k]);
        yaml_emit_list_end(e);
        duration(e, "refresh_interval", p->files[i].refresh_ms);
        yaml_emit_map_end(e);
    }
    yaml_emit_list_end(e);
}

static void write_alertmanager(struct yaml_emitter *e, const struct ruler_peers *p, int64_t dns_ms)
{
    yaml_emit_map(e);
    pair(e, "scheme", p->scheme);
    pair(e, "path_prefix", p->path_prefix);
    duration(e, "timeout", p->timeout_ms);
    write_access(e, p);
    write_addresses(e, p, dns_ms);
    yaml_emit_map_end(e);
}

void ruler_config_write(const struct ruler_config *c, struct buf *out)
{
    struct yaml_emitter *e = yaml_emitter_new(out);
    yaml_emit_map(e);
    write_global(e, c);

    key(e, "alerting");
    yaml_emit_map(e);
    write_relabeling(e, c);
    key_list(e, "alertmanagers");
    for (size_t i = 0; i < c->alertmanagers.n; i++)
        write_alertmanager(e, &c->alertmanagers.v[i], c->dns_ms);
    yaml_emit_list_end(e);
    yaml_emit_map_end(e);

    if (c->remote_write) {
        key(e, "remote_write");
        yaml_emit_tree(e, c->remote_write);
    }
    yaml_emit_map_end(e);
    yaml_emit_finish(e);
    yaml_emitter_free(e);
}
