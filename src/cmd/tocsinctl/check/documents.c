/* Divides a file into the parts that `tocsinctl check` can check: its YAML documents, the rules of
 * PrometheusRule resources, and the values of Secrets and ConfigMaps.
 *
 * The file is split as text, so that a syntax error in one document does not hide the others. That
 * is exact, because YAML forbids a line that starts with a document marker inside any value. */
#include "cmd/tocsinctl/check/check_int.h"

#include "base/base64.h"

struct walk {
    struct arena *arena;
    struct str path;
    struct str resource; /* The place of the current resource, as in "file.yaml:7". */
    document_fn *visit;
    void *arg;
};

static void set_error(const struct walk *walk, struct document *document, const struct err *err)
{
    struct err *copy = ARENA_NEW(walk->arena, struct err);
    *copy = *err;
    document->error = copy;
}

/* Sets the kind of a document from its text, and its error or note. */
static void recognize(const struct walk *walk, struct document *document, enum file_origin origin)
{
    struct err err = { 0 };
    const struct str name = document->key.n ? document->key : walk->path;
    document->kind = file_kind_of(name, document->text, origin, &err);
    if (document->kind == FILE_UNKNOWN)
        set_error(walk, document, &err);
    else if (document->kind == FILE_OTHER)
        document->note = STR("not a file that tocsin reads");
}

/* ---- Kubernetes resources ---- */

static struct str text_at(const struct yaml_node *mapping, const char *key)
{
    const struct yaml_node *value = yaml_get(mapping, str_c(key));
    return value ? value->text : STR_EMPTY;
}

static void skip_resource(const struct walk *walk, const struct yaml_node *resource)
{
    const struct str kind = text_at(resource, "kind");
    const struct str name = text_at(yaml_get(resource, STR("metadata")), "name");
    const struct document document = {
        .kind = FILE_OTHER,
        .path = walk->resource,
        .note = str_trim(arena_printf(walk->arena, "%.*s %.*s", STR_ARG(kind), STR_ARG(name))),
    };
    walk->visit(walk->arg, &document);
}

enum encoding { PLAIN, BASE64 };

static void visit_value(const struct walk *walk, const struct yaml_pair *pair,
                        enum encoding encoding)
{
    struct document document = {
        .path = arena_printf(walk->arena, "%.*s:%u[%.*s]", STR_ARG(walk->path), pair->key->line,
                             STR_ARG(pair->key->text)),
        .key = arena_str(walk->arena, pair->key->text),
        .resource = walk->resource,
    };
    struct buf text = { 0 };
    bool is_decoded = true;
    if (encoding == BASE64)
        is_decoded = base64_decode(pair->value->text, BASE64_STD, &text);
    else
        buf_str(&text, pair->value->text);
    document.text = arena_str_take(walk->arena, &text);

    if (is_decoded) {
        recognize(walk, &document, FILE_EMBEDDED);
    } else {
        static const struct err invalid = { .code = ERR_INVALID,
                                            .text = "the value is not valid base64" };
        document.kind = file_name_is_checkable(document.key) ? FILE_UNKNOWN : FILE_OTHER;
        document.note = err_text(&invalid);
        document.error = &invalid;
    }
    walk->visit(walk->arg, &document);
}

/* Visits the values of a mapping, except for those whose keys `overrides` has. Both may be NULL.
 * Returns their number. */
static size_t visit_values(const struct walk *walk, const struct yaml_node *values,
                           const struct yaml_node *overrides, enum encoding encoding)
{
    size_t count = 0;
    for (size_t i = 0; values && values->kind == YAML_MAPPING && i < values->n; i++) {
        if (!yaml_get(overrides, values->pairs[i].key->text)) {
            visit_value(walk, &values->pairs[i], encoding);
            count++;
        }
    }
    return count;
}

/* The YAML parser bounds the depth of nested lists. */
static void visit_resource(struct walk *walk, const struct yaml_node *resource)
{
    const struct str kind = text_at(resource, "kind");
    const struct yaml_node *items = yaml_get(resource, STR("items"));
    const struct yaml_node *spec = yaml_get(resource, STR("spec"));
    const struct yaml_node *data = yaml_get(resource, STR("data"));
    const struct yaml_node *string_data = yaml_get(resource, STR("stringData"));
    const bool is_encrypted = yaml_get(resource, STR("sops")) != NULL;

    /* Loki's chart finds its rules by this label. They look like Prometheus's, but use LogQL. */
    const struct yaml_node *labels = yaml_get(yaml_get(resource, STR("metadata")), STR("labels"));
    const bool is_for_loki = yaml_get(labels, STR("loki_rule")) != NULL;
    size_t count = 0;
    walk->resource = arena_printf(walk->arena, "%.*s:%u", STR_ARG(walk->path), resource->line);

    if (str_ends(kind, STR("List")) && items && items->kind == YAML_SEQUENCE) {
        for (; count < items->n; count++)
            visit_resource(walk, items->items[count]);
    } else if (str_eq(kind, STR("PrometheusRule")) && spec) {
        walk->visit(walk->arg,
                    &(struct document){ .kind = FILE_RULES, .path = walk->path, .rules = spec });
        count = 1;
    } else if (str_eq(kind, STR("ConfigMap")) && !is_for_loki) {
        count = visit_values(walk, data, /*overrides=*/NULL, PLAIN);
    } else if (str_eq(kind, STR("Secret")) && !is_encrypted) {
        count = visit_values(walk, data, string_data, BASE64);
        count += visit_values(walk, string_data, /*overrides=*/NULL, PLAIN);
    }
    if (count == 0)
        skip_resource(walk, resource);
}

/* Returns false if the text is not a Kubernetes manifest. */
static bool visit_manifest(struct walk *walk, struct str text)
{
    struct yaml_doc doc;
    const bool is_manifest = yaml_parse_v3(&doc, text, &(struct err){ 0 }) &&
                             text_at(doc.root, "apiVersion").n && text_at(doc.root, "kind").n;
    if (is_manifest)
        visit_resource(walk, doc.root);
    yaml_doc_deinit(&doc);
    return is_manifest;
}

/* ---- YAML documents ---- */

struct splitter {
    struct str rest;
    size_t lines; /* The number of lines before `rest`. */
};

/* Replaces `out` with the next document that is not empty, at its original line. Returns false if
 * there is none. */
static bool next_document(struct splitter *splitter, struct buf *out)
{
    bool has_content = false;
    buf_reset(out);
    for (struct str rest = splitter->rest, line; rest.n && str_split(&rest, '\n', &line);) {
        const bool is_marker = str_starts(line, STR("---")) && str_trim(str_sub(line, 3, 1)).n == 0;
        if (is_marker && has_content)
            break;

        const struct str content = str_trim(is_marker ? str_from(line, 3) : line);
        if (!has_content && content.n && content.p[0] != '#' && content.p[0] != '%') {
            has_content = true;
            buf_fill(out, '\n', splitter->lines);
        }
        if (has_content) {
            buf_str(out, line);
            buf_byte(out, '\n');
        }
        splitter->rest = rest;
        splitter->lines++;
    }
    return has_content;
}

void documents_visit(struct arena *arena, struct str path, struct str text, enum file_origin origin,
                     document_fn *visit, void *arg)
{
    struct walk walk = { .arena = arena, .path = path, .visit = visit, .arg = arg };
    struct splitter splitter = { .rest = text };
    struct buf part = { 0 };

    /* The loader of an ordinary file gets all of it, and warns if it ignores further documents. */
    const bool is_template = file_name_is_template(path);
    if (is_template || !next_document(&splitter, &part) ||
        !visit_manifest(&walk, buf_view(&part))) {
        struct document whole = { .path = path, .text = text };
        recognize(&walk, &whole, origin);
        visit(arg, &whole);
        if (is_template || whole.kind == FILE_TEMPLATES)
            splitter.rest = STR_EMPTY;
    }

    while (next_document(&splitter, &part)) {
        if (visit_manifest(&walk, buf_view(&part)))
            continue;
        struct document document = { .path = path, .text = arena_str(arena, buf_view(&part)) };
        recognize(&walk, &document, FILE_FOUND);
        if (document.kind == FILE_OTHER)
            document.path =
                arena_printf(arena, "%.*s:%zu", STR_ARG(path), strspn(part.p, "\n") + 1);
        visit(arg, &document);
    }
    buf_deinit(&part);
}
