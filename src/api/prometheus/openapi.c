/* GET /api/v1/openapi.yaml generates an OpenAPI 3.1 document from the route table, for client
 * generators. */
#include "api/prometheus/v1_int.h"

#define ROUTE_DOC(group, methods, path, handler, role, class, flags, summary, params)              \
    { { (methods), (path) }, API_V1_GROUP_##group, (summary), (params) },
static const struct route_doc {
    struct http_route at;
    enum api_v1_route_group group;
    const char *summary, *params;
} route_docs[] = { V1_ROUTES(ROUTE_DOC) };

#define COUNT    "{type: integer, minimum: 0}"
#define TIME     "{type: [string, number], description: RFC 3339 or Unix seconds}"
#define DURATION "{type: [string, number], description: \"5m or seconds\"}"
static const struct {
    struct str param;
    const char *schema;
} schemas[] = {
    { STR("limit"), COUNT },
    { STR("limit_per_metric"), COUNT },
    { STR("group_limit"), COUNT },
    { STR("time"), TIME },
    { STR("start"), TIME },
    { STR("end"), TIME },
    { STR("step"), DURATION },
    { STR("timeout"), DURATION },
    { STR("lookback_delta"), DURATION },
};

static const char *schema_of(struct str param)
{
    for (size_t i = 0; i < ARRAY_LEN(schemas); i++)
        if (str_eq(schemas[i].param, param))
            return schemas[i].schema;
    return str_ends(param, STR("[]")) ? "{type: array, items: {type: string}}" : "{type: string}";
}

static void write_param(struct buf *out, struct str name, const char *location, bool required,
                        const char *schema)
{
    buf_printf(out, "        - {name: '%.*s', in: %s, required: %s, schema: %s}\n", STR_ARG(name),
               location, required ? "true" : "false", schema);
}

/* Converts a pattern such as "/label/:name/values". Writes the OpenAPI path, or with as_params the
 * definitions of its path parameters. */
static void write_path(struct buf *out, struct str pattern, bool as_params)
{
    struct str rest = str_from(pattern, 1), segment;
    while (str_split(&rest, '/', &segment)) {
        bool is_param = str_starts(segment, STR(":"));
        struct str name = is_param ? str_from(segment, 1) : segment;
        if (as_params && is_param)
            write_param(out, name, "path", /*required=*/true, schema_of(name));
        else if (!as_params)
            buf_printf(out, is_param ? "/{%.*s}" : "/%.*s", STR_ARG(name));
    }
}

static void write_method(struct buf *out, struct str method, struct str pattern,
                         const char *summary, struct str params)
{
    struct str name;
    buf_c(out, "    ");
    for (size_t i = 0; i < method.n; i++)
        buf_byte(out, ascii_lower(method.p[i]));
    buf_printf(out, ":\n      summary: %s\n", summary);

    if (params.n || str_find_byte(pattern, ':') != STR_NPOS)
        buf_c(out, "      parameters:\n");
    write_path(out, pattern, /*as_params=*/true);
    while (params.n && str_split(&params, ' ', &name)) {
        bool required = str_ends(name, STR("!"));
        if (required)
            name.n--;
        write_param(out, name, "query", required, schema_of(name));
    }

    buf_c(out, "      responses: {default: {$ref: '#/components/responses/result'}}\n");
}

/* Writes the methods of a route, preceded by its path unless the previous route has the same
 * one. */
static void write_route(struct buf *out, const struct route_doc *route)
{
    struct str methods = str_c(route->at.methods), pattern = str_c(route->at.pattern), method;
    if (route == route_docs || !str_eq(str_c(route[-1].at.pattern), pattern)) {
        buf_c(out, "  ");
        write_path(out, pattern, /*as_params=*/false);
        buf_c(out, ":\n");
    }
    while (str_split(&methods, ',', &method))
        write_method(out, method, pattern, route->summary, str_c(route->params));
}

void v1_openapi(struct api_call *call)
{
    struct buf out = { 0 };
    buf_printf(&out,
               "openapi: 3.1.0\ninfo: {title: Prometheus API, version: '%s'}\nservers: [{url: "
               "'%.*s'}]\npaths:\n",
               TOCSIN_VERSION, STR_ARG(call->base));

    for (size_t i = 0; i < ARRAY_LEN(route_docs); i++)
        if (api_v1_serves(call->v1, route_docs[i].group))
            write_route(&out, &route_docs[i]);

    buf_c(&out, "components:\n"
                "  responses:\n"
                "    result:\n"
                "      description: The result or an error\n"
                "      content:\n"
                "        application/json:\n"
                "          schema:\n"
                "            type: object\n"
                "            required: [status]\n"
                "            properties:\n"
                "              status: {type: string, enum: [success, error]}\n"
                "              data: {}\n"
                "              errorType: {type: string}\n"
                "              error: {type: string}\n"
                "              warnings: {type: array, items: {type: string}}\n"
                "              infos: {type: array, items: {type: string}}\n");

    http_response_text(call->res, 200, STR("application/yaml; charset=utf-8"), buf_view(&out));
    http_response_header(call->res, STR("Cache-Control"),
                         STR("no-cache, no-store, must-revalidate"));
    buf_deinit(&out);
    api_finish(call);
}
