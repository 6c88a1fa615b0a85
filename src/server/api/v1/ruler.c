/* Rules over the API, as clients of Cortex's and Mimir's ruler ask for them: below /config/v1 (Mimir), and below /api/v1 as far as
 * Prometheus's own /rules leaves room (Cortex). Only with --ruler.path.
 * Upstream: grafana/mimir pkg/ruler/api.go. */
#include "server/api/v1/v1_int.h"

/* Go's filepath.IsLocal: below where it starts, whatever it names. */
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

static void work(struct api_call *c)
{
    struct api_v1_ruler_ask q = { .space = http_route_param(&c->route, STR("namespace")),
                                  .group = http_route_param(&c->route, STR("group")),
                                  .body = c->req->body };
    struct buf yaml = { 0 };
    struct err err = { 0 };
    q.what = str_eq(c->req->method, STR("POST"))     ? RULER_SET
             : str_eq(c->req->method, STR("DELETE")) ? RULER_DELETE
                                                     : RULER_READ;
    if (!c->v1->client_rules(c->v1->client_rules_arg, &q, &yaml, &err)) {
        api_answer_error(c,
                         err.code == ERR_NOT_FOUND                          ? 404
                         : err.code == ERR_INVALID || err.code == ERR_LIMIT ? 400
                                                                            : 500,
                         err_text(&err));
    } else if (q.what == RULER_READ) {
        http_response_text(c->res, 200, STR("application/yaml"), buf_view(&yaml));
        api_finish(c);
    } else {
        api_answer_json(
            c, 202,
            STR("{\"status\":\"success\",\"data\":null,\"errorType\":\"\",\"error\":\"\"}"));
    }
    buf_deinit(&yaml);
}

/* Rules come as any media type, so a browser posts them without asking first. It says for whom: over TLS in so many words, else by Origin. */
static bool is_for_another_site(const struct http_request *req)
{
    struct str site = http_request_header(req, STR("Sec-Fetch-Site")),
               origin = http_request_header(req, STR("Origin"));
    if (site.n)
        return !str_eq(site, STR("same-origin")) && !str_eq(site, STR("none"));
    size_t at = str_find(origin, STR("://"));
    return origin.n && (at == STR_NPOS || !str_eq_nocase(str_from(origin, at + strlen("://")),
                                                         http_request_header(req, STR("Host"))));
}

void v1_ruler(struct api_call *c)
{
    if (str_eq(c->req->method, STR("POST")) && is_for_another_site(c->req)) {
        v1_error(c, 403, "forbidden", "a page of another site may not set rules");
        return;
    }
    for (size_t i = 0; i < c->route.params_count; i++) {
        if (!is_local(c->route.params[i].value)) {
            v1_error(c, 500, "server_error", "invalid %s: path traversal not allowed",
                     i ? "groupname" : "namespace");
            return;
        }
    }
    v1_run_on(c, API_V1_WRITES, work);
}
