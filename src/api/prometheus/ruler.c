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

static int status_of_error(const struct err *err)
{
    if (err->code == ERR_NOT_FOUND)
        return 404;
    return err->code == ERR_INVALID || err->code == ERR_LIMIT ? 400 : 500;
}

static void handle_ruler_request(struct api_call *call)
{
    struct api_v1_ruler_request request = { .space =
                                                http_route_param(&call->route, STR("namespace")),
                                            .group = http_route_param(&call->route, STR("group")),
                                            .body = call->req->body };
    struct buf yaml = { 0 };
    struct err err = { 0 };
    if (str_eq(call->req->method, STR("POST")))
        request.action = RULER_SET;
    else if (str_eq(call->req->method, STR("DELETE")))
        request.action = RULER_DELETE;
    else
        request.action = RULER_READ;

    if (!call->v1->rules.configure(call->v1->rules.configure_arg, &request, &yaml, &err)) {
        api_respond_error(call, status_of_error(&err), err_text(&err));
    } else if (request.action == RULER_READ) {
        http_response_text(call->res, 200, STR("application/yaml"), buf_view(&yaml));
        api_finish(call);
    } else {
        api_respond_json(
            call, 202,
            STR("{\"status\":\"success\",\"data\":null,\"errorType\":\"\",\"error\":\"\"}"));
    }
    buf_deinit(&yaml);
}

void v1_ruler(struct api_call *call)
{
    for (size_t i = 0; i < call->route.params_count; i++) {
        if (!is_local(call->route.params[i].value)) {
            v1_error(call, 400, "bad_data", "invalid %s: path traversal not allowed",
                     i ? "groupname" : "namespace");
            return;
        }
    }
    v1_run_on(call, API_V1_WRITES, handle_ruler_request);
}
