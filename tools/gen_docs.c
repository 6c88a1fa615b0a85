/* Prints a reference page from the tables in the source. Without an argument it is the
 * configuration, with "web" the web configuration, and with "routes" the role of each HTTP route.
 * With "schemas", it prints a JSON object that has the schema of each kind of file.
 * tools/gen_reference.py writes the output to docs/. */
#include "api/web/web.h"
#include "base/buf.h"
#include "base/compiler.h"
#include "base/mem.h"
#include "base/yaml/bind.h"
#include "config/loader/extensions.h"
#include "config/loader/loader.h"
#include "io/http/web_config.h"
#include "json_schema.h"
#include "rules/rule_file.h"

#include <stdio.h>

static const char head[] =
    "# Configuration\n"
    "\n"
    "The configuration has the sections of `alertmanager.yml` and `prometheus.yml`, in one file\n"
    "or in [several](../guides/combined-mode.md). The sections that are present decide which\n"
    "components run. [Run and reload a server](../guides/operate.md) explains how to check and\n"
    "apply a change.\n"
    "\n"
    "An object that occurs at several paths is described once. The lists use these marks:\n"
    "\n"
    "- *required*: The key must be present.\n"
    "- *secret*: The API and the web UI show the value as `<secret>`.\n"
    "- *inherited*: If the key is absent, the value comes from the parent route or `global`.\n"
    "- *template*: The value is a Go template that receives the notification.\n"
    "- *not active*: The key is validated but has no effect, and the server logs a warning.\n";

static const char web_head[] =
    "# Web configuration\n"
    "\n"
    "The file of `--web.config.file`, or `--http.config` in the Thanos "
    "components, has the format of\n"
    "Prometheus with additional keys for [roles](roles.md). The server "
    "applies a change to the next\n"
    "request. Check a file with `tocsinctl check FILE`.\n"
    "The additional keys can be in an [access file](roles.md#access-file) instead.\n";

static const char routes_head[] =
    "# Roles by route\n"
    "\n"
    "The table lists the [role](../reference/roles.md) that each route requires.\n"
    "A server serves only the routes\n"
    "of its components. In a path, `:name` stands for one segment and `*name` for the rest.\n"
    "The [class](../concepts/admission.md) is the priority of a request under load.\n"
    "\n"
    "| Methods | Path | Role | Class |\n"
    "|---|---|---|---|\n";

#define SECTIONS_MAX   512
#define PATH_MAX_BYTES 256

/* The keys of one object, listed under the first path at which it occurs. */
struct section {
    char path[PATH_MAX_BYTES];

    /* The object's type and the types that are inlined into it. */
    const struct bind_type *types[8];
    size_t types_count;
    struct buf rows;
};
struct page {
    struct section sections[SECTIONS_MAX];
    size_t count;
};

static void write_one_line(struct buf *out, struct str text)
{
    for (size_t i = 0; i < text.n; i++)
        buf_byte(out, text.p[i] == '\n' ? ' ' : text.p[i]);
}

/* Writes a link to the section of a path. The anchor of a heading omits its dots. */
static void write_section_link(struct buf *out, const char *text, struct str path)
{
    buf_printf(out, "[%s](#", text);
    for (size_t i = 0; i < path.n; i++)
        if (path.p[i] != '.')
            buf_byte(out, path.p[i]);
    buf_byte(out, ')');
}

static struct section *section_of_type(struct page *p, const struct bind_type *type)
{
    for (size_t i = 0; i < p->count; i++)
        for (size_t k = 0; k < p->sections[i].types_count; k++)
            if (p->sections[i].types[k] == type)
                return &p->sections[i];
    return NULL;
}

static struct section *section_at(struct page *p, struct str path)
{
    for (size_t i = 0; i < p->count; i++)
        if (str_eq(str_c(p->sections[i].path), path))
            return &p->sections[i];
    ASSERT(p->count < SECTIONS_MAX);
    ASSERT(path.n < PATH_MAX_BYTES);
    struct section *s = &p->sections[p->count++];
    if (path.n)
        memcpy(s->path, path.p, path.n);
    return s;
}

static const char *kind_text(enum bind_kind kind)
{
    static const char *const texts[BIND_KIND_KINDS] = {
        [BIND_KIND_BOOL] = "boolean",
        [BIND_KIND_TRISTATE] = "boolean or absent",
        [BIND_KIND_I64] = "integer",
        [BIND_KIND_U64] = "unsigned integer",
        [BIND_KIND_F64] = "number",
        [BIND_KIND_STR] = "string",
        [BIND_KIND_GO_NS] = "duration (Go)",
        [BIND_KIND_ENUM] = "one of a list",
        [BIND_KIND_STRS] = "list of strings",
        [BIND_KIND_STR_MAP] = "map of strings",
        [BIND_KIND_STR_LISTS] = "map of lists of strings",
        [BIND_KIND_SCALAR] = "string",
        [BIND_KIND_SCALARS] = "list of strings",
        [BIND_KIND_TREE] = "any value",
        [BIND_KIND_OBJECT] = "object",
        [BIND_KIND_POINTER] = "object",
        [BIND_KIND_INLINE] = "keys",
        [BIND_KIND_LIST] = "list of objects",
        [BIND_KIND_MAP] = "map of objects",
    };
    return texts[kind];
}

static void write_type(struct buf *out, const struct bind *f)
{
    if (f->kind == BIND_KIND_ENUM) {
        bool first = true;
        for (const char *const *name = f->names; *name; name++)
            if (**name) {
                buf_printf(out, "%s`%s`", first ? "" : ", ", *name);
                first = false;
            }
        return;
    }
    const bool is_list = f->scalar && f->scalar->is_list && f->kind == BIND_KIND_SCALAR;
    buf_c(out, kind_text(is_list ? BIND_KIND_STRS : f->kind));
}

static void write_row(struct page *p, struct buf *out, struct str path, struct str key,
                      const struct bind *f)
{
    buf_printf(out, "- `%.*s` (", STR_ARG(key));
    if (f->type) {
        const struct section *known = section_of_type(p, f->type);
        write_section_link(out, kind_text(f->kind), known ? str_c(known->path) : path);
    } else {
        write_type(out, f);
    }
    buf_c(out, "): ");
    write_one_line(out, str_c(f->doc ? f->doc : ""));
    if (f->fallback && *f->fallback) {
        buf_c(out, " Default: `");
        write_one_line(out, str_c(f->fallback));
        buf_c(out, "`.");
    }
    if (f->required)
        buf_c(out, " *required*");
    if (f->secret)
        buf_c(out, " *secret*");
    if (f->inherit)
        buf_c(out, " *inherited*");
    if (f->templated)
        buf_c(out, " *template*");
    if (f->inactive)
        buf_c(out, " *not active*");
    buf_byte(out, '\n');
}

static void visit(void *arg, struct str path, const struct bind_type *owner,
                  const struct bind *field)
{
    struct page *p = arg;
    size_t dot = str_rfind_byte(path, '.');
    struct str parent = dot == STR_NPOS ? STR_EMPTY : str_sub(path, 0, dot);
    struct section *known = section_of_type(p, owner);
    if (known && !str_eq(str_c(known->path), parent))
        return;
    struct section *s = section_at(p, parent);
    if (!known) {
        ASSERT(s->types_count < ARRAY_LEN(s->types));
        s->types[s->types_count++] = owner;
    }
    write_row(p, &s->rows, path, dot == STR_NPOS ? path : str_from(path, dot + 1), field);
}

static void write_keys(struct buf *out, const char *introduction, const struct bind_type *type)
{
    static struct page page;
    buf_c(out, introduction);
    bind_walk(type, visit, &page);
    for (size_t i = 0; i < page.count; i++) {
        struct section *s = &page.sections[i];
        if (*s->path)
            buf_printf(out, "\n## `%s`\n", s->path);
        else
            buf_c(out, "\n## Top-level keys\n");
        buf_byte(out, '\n');
        buf_str(out, buf_view(&s->rows));
        buf_deinit(&s->rows);
    }
}

static void write_route(void *out, struct str base, const struct api_route *route)
{
    buf_printf(out, "| %s | `%.*s%s` | %.*s | %s |\n", route->at.methods, STR_ARG(base),
               route->at.pattern, STR_ARG(access_role_name(route->role & ~(unsigned)ACCESS_RELOAD)),
               request_class_name(route->class));
}

static int append_json(const char *text, size_t size, void *out)
{
    buf_str(out, str_of(text, size));
    return 0;
}

static void write_schemas(struct buf *out)
{
    static const struct {
        const char *name, *title;
        const struct bind_type *type;
    } files[] = {
        { "config", "tocsin configuration", &config_bind },
        { "rules", "tocsin rule file", &rule_file_bind },
        { "extensions", "tocsin extensions file", &config_extensions_bind },
        { "access", "tocsin access file", &web_access_file_bind },
        { "web", "tocsin web configuration", &web_config_bind },
    };

    json_t *schemas = json_object();
    for (size_t i = 0; i < ARRAY_LEN(files); i++)
        json_object_set_new(schemas, files[i].name, json_schema_new(files[i].title, files[i].type));
    json_dump_callback(schemas, append_json, out, JSON_COMPACT);
    json_decref(schemas);
}

int main(int argc, char **argv)
{
    struct buf out = { 0 };
    if (argc == 1) {
        write_keys(&out, head, &config_bind);
    } else if (strcmp(argv[1], "web") == 0) {
        write_keys(&out, web_head, &web_config_bind);
    } else if (strcmp(argv[1], "routes") == 0) {
        buf_c(&out, routes_head);
        web_visit_routes(write_route, &out);
    } else if (strcmp(argv[1], "schemas") == 0) {
        write_schemas(&out);
    } else {
        fputs("usage: gen_docs [web | routes | schemas]\n", stderr);
        return 2;
    }

    bool ok = fwrite(out.p, 1, out.n, stdout) == out.n && fflush(stdout) == 0;
    buf_deinit(&out);
    return ok ? 0 : 1;
}
