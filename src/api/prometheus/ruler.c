/* The ruler configuration API of Mimir and Cortex, enabled by --ruler.path. It is served below
 * /config/v1 (Mimir) and below /api/v1 (Cortex) wherever that does not conflict with Prometheus's
 * /rules. The corresponding upstream code is pkg/ruler/api.go in grafana/mimir. */
#include "api/prometheus/v1_int.h"

/* Returns true if the path is relative and cannot escape its starting directory, like Go's
 * filepath.IsLocal. */
static bool is_local(struct str path)
{
    int depth = 0;
    struct str rest = path, part;
    if (path.n == 0 || path.p[0] == '/')
        return false;

    while (depth >= 0 && str_split(&rest, '/', &part)) {
        if (str_eq(part, STR("..")))
            depth--;
        else if (part.n && !str_eq(part, STR(".")))
            depth++;
    }
    return depth >= 0;
}

static void handle_ruler_request(struct api_call *c)
{
    struct api_v1_ruler_request q = { .space = http_route_param(&c->route, STR("namespace")),
                                      .group = http_route_param(&c->route, STR("group")),
                                      .body = c->req->body };
    struct buf yaml = { 0 };
    struct err err = { 0 };
    q.what = str_eq(c->req->method, STR("POST"))     ? RULER_SET
             : str_eq(c->req->method, STR("DELETE")) ? RULER_DELETE
                                                     : RULER_READ;

    if (!c->v1->rules.configure(c->v1->rules.configure_arg, &q, &yaml, &err)) {
        api_respond_error(c,
                          err.code == ERR_NOT_FOUND                          ? 404
                          : err.code == ERR_INVALID || err.code == ERR_LIMIT ? 400
                                                                             : 500,
                          err_text(&err));
    } else if (q.what == RULER_READ) {
        http_response_text(c->res, 200, STR("application/yaml"), buf_view(&yaml));
        api_finish(c);
    } else {
        api_respond_json(
            c, 202,
            STR("{\"status\":\"success\",\"data\":null,\"errorType\":\"\",\"error\":\"\"}"));
    }
    buf_deinit(&yaml);
}

void v1_ruler(struct api_call *c)
{
    for (size_t i = 0; i < c->route.params_count; i++) {
        if (!is_local(c->route.params[i].value)) {
            v1_error(c, 400, "bad_data", "invalid %s: path traversal not allowed",
                     i ? "groupname" : "namespace");
            return;
        }
    }
    v1_run_on(c, API_V1_WRITES, handle_ruler_request);
}
