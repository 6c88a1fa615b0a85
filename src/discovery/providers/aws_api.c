/* Implements what the AWS providers share: finding the region and endpoint, obtaining credentials,
 * signing list requests, and converting API members to labels. */
#include "discovery/providers/aws_api.h"
#include "discovery/providers/bearer.h"

#include "base/json/writer.h"

#define METADATA_MS 1000
#define METADATA    "http://169.254.169.254/latest/"

/* ---- Credential cache ---- */
static struct str recall(void *arg, struct str key)
{
    return refresh_cache_get(arg, key);
}

static void remember(void *arg, struct str key, struct str value)
{
    refresh_cache_set(arg, key, value);
}

/* ---- Requests ---- */

bool aws_post_form(struct refresh *r, const char *service, struct str form, struct err *err)
{
    const struct aws_refresh *aws = r->context;
    struct auth_request q;
    if (!aws_signed_post(&aws->env, &aws->credentials.value, aws->credentials.region, service,
                         aws->credentials.http, aws->endpoint, form, &q, err))
        return false;
    bearer_send(r, &q);
    return true;
}

void aws_form_filters(struct refresh *r, struct buf *form, const char *prefix, size_t first,
                      const char *values)
{
    const struct aws_config *c = r->config;
    for (size_t i = 0; i < c->filters_count; i++) {
        const struct aws_filter *f = &c->filters[i];
        http_form_add(form, arena_printf(r->arena, "%s.%zu.Name", prefix, first + i).p, f->name);
        for (size_t k = 0; k < f->values.n; k++)
            http_form_add(
                form, arena_printf(r->arena, "%s.%zu.%s.%zu", prefix, first + i, values, k + 1).p,
                f->values.v[k]);
    }
}

/* ---- Authentication ---- */
static struct aws_refresh *new_refresh_state(struct refresh *r)
{
    const struct aws_config *c = r->config;
    struct aws_refresh *aws = ARENA_NEW(r->arena, struct aws_refresh);
    aws->config = (struct sigv4_config){ .access_key = c->access_key,
                                         .secret_key = c->secret_key,
                                         .profile = c->profile,
                                         .role_arn = c->role_arn,
                                         .external_id = c->external_id };
    aws->env = (struct auth_env){ .arena = r->arena,
                                  .now = r->m->wall,
                                  .arg = r,
                                  .environment = bearer_environment,
                                  .read_file = bearer_file,
                                  .recall = recall,
                                  .remember = remember };
    aws->credentials = (struct aws_credentials){ .config = &aws->config, .http = &c->common.http };
    return aws;
}

/* Determines the region from the configuration, the environment or the cache. As a last resort, it
 * queries the instance metadata service: round 0 requests a session token and round 1 the region.
 */
static enum refresh_next find_region(struct refresh *r, struct aws_refresh *aws, struct err *err)
{
    const struct aws_config *c = r->config;
    struct str region = aws_region(&aws->env, c->region);
    if (region.n == 0)
        region = refresh_cache_get(r, STR("region"));
    if (region.n == 0 && r->round == 2 && r->completed[0]->response.status == 200) {
        region = str_trim(buf_view(&r->completed[0]->response.body));
        refresh_cache_set(r, STR("region"), region);
    }

    aws->credentials.region = arena_str(r->arena, region);
    if (region.n)
        return REFRESH_DONE;
    if (r->round == 2) {
        err_set(err, ERR_NOT_FOUND,
                "failed to get region: neither the configuration nor the environment nor the "
                "machine has one");
        return REFRESH_FAILED;
    }

    struct auth_request q = { .method = r->round ? STR("GET") : STR("PUT"),
                              .timeout_ms = METADATA_MS,
                              .headers_count = 1 };
    q.url = r->round ? STR(METADATA "meta-data/placement/region") : STR(METADATA "api/token");
    q.headers[0] =
        r->round ? (struct http_header){ STR("X-Aws-Ec2-Metadata-Token"),
                                         str_trim(buf_view(&r->completed[0]->response.body)) }
                 : (struct http_header){ STR("X-Aws-Ec2-Metadata-Token-Ttl-Seconds"), STR("60") };
    bearer_send(r, &q);
    return REFRESH_PENDING;
}

/* Returns the configured endpoint, or else the one in the environment, or else the region's
 * default. */
static struct str find_endpoint(struct refresh *r, const struct aws_refresh *aws,
                                const char *service, struct str configured)
{
    char name[32];
    size_t n = 0;
    for (; n < sizeof name - 1 && service[n]; n++)
        name[n] = ascii_upper(service[n]);
    name[n] = '\0';

    struct str url = configured.n ? configured : aws_endpoint(&aws->env, name);
    return aws_url(r->arena,
                   url.n ? url : aws_service_url(&aws->env, service, aws->credentials.region));
}

enum refresh_next aws_authenticate(struct refresh *r, const char *service, struct err *err)
{
    const struct aws_config *c = r->config;
    struct aws_refresh *aws = r->context ? r->context : new_refresh_state(r);
    struct auth_request q;
    enum auth_step step;
    r->context = aws;
    if (aws->authenticated)
        return REFRESH_DONE;

    if (aws->credentials_requested) {
        const struct sd_response *a = &r->completed[0]->response;
        struct auth_response response = {
            .arrived = a->arrived, .status = a->status, .body = buf_view(&a->body), .err = a->err
        };
        step = aws_credentials_resume(&aws->credentials, &aws->env, &response, &q, err);
    } else {
        enum refresh_next next = find_region(r, aws, err);
        if (next != REFRESH_DONE)
            return next;
        aws->service = service;
        r->targets.source = aws->credentials.region;
        aws->endpoint = find_endpoint(r, aws, service, c->endpoint);
        step = aws_credentials_start(&aws->credentials, &aws->env, &q, err);
    }

    if (step == AUTH_SEND_REQUEST) {
        aws->credentials_requested = true;
        bearer_send(r, &q);
        return REFRESH_PENDING;
    }

    aws->authenticated = step == AUTH_DONE;
    return aws->authenticated ? REFRESH_DONE : REFRESH_FAILED;
}

enum refresh_next aws_run_steps(struct refresh *r, const char *service,
                                pagination_step *const *steps, struct err *err)
{
    enum refresh_next next = aws_authenticate(r, service, err);
    return next == REFRESH_DONE ? pagination_run_steps(r, steps, err) : next;
}

/* ---- Lists ---- */

static bool sign_and_perform(struct refresh *r, const char *service, struct auth_request *q,
                             struct err *err)
{
    const struct aws_refresh *aws = r->context;
    q->http = aws->credentials.http;
    if (!aws_sign(&aws->env, &aws->credentials.value, aws->credentials.region, service, q, err))
        return false;
    bearer_send(r, q);
    return true;
}

static struct str url_of(struct refresh *r, const char *service)
{
    const struct aws_refresh *aws = r->context;
    return strcmp(service, aws->service) == 0 ? aws->endpoint
                                              : find_endpoint(r, aws, service, STR_EMPTY);
}

bool aws_list_json(struct refresh *r, const struct list_query *q, struct str next, struct err *err)
{
    const struct aws_api *api = q->form->api;
    struct buf body = { 0 };
    buf_printf(&body, "{%.*s", STR_ARG(q->body));
    if (next.n)
        buf_printf(&body, "%s\"%s\":%s", q->body.n ? "," : "", q->form->parameter,
                   js_quote(r->arena, next));
    buf_byte(&body, '}');

    struct auth_request a = { .method = STR("POST"),
                              .url = url_of(r, api->service),
                              .body = arena_str_take(r->arena, &body) };
    a.headers[a.headers_count++] =
        (struct http_header){ STR("Content-Type"), STR("application/x-amz-json-1.1") };
    a.headers[a.headers_count++] =
        (struct http_header){ STR("X-Amz-Target"),
                              arena_printf(r->arena, "%s.%.*s", api->version, STR_ARG(q->url)) };
    return sign_and_perform(r, api->service, &a, err);
}

bool aws_list_form(struct refresh *r, const struct list_query *q, struct str next, struct err *err)
{
    const struct aws_api *api = q->form->api;
    struct buf body = { 0 };
    buf_printf(&body, "Action=%.*s&Version=%s%s%.*s", STR_ARG(q->url), api->version,
               q->body.n ? "&" : "", STR_ARG(q->body));
    if (next.n)
        http_form_add(&body, q->form->parameter, next);

    struct auth_request a = { .method = STR("POST"),
                              .url = url_of(r, api->service),
                              .body = arena_str_take(r->arena, &body) };
    a.headers[a.headers_count++] =
        (struct http_header){ STR("Content-Type"), STR("application/x-www-form-urlencoded") };
    return sign_and_perform(r, api->service, &a, err);
}

bool aws_list_get(struct refresh *r, const struct list_query *q, struct str next, struct err *err)
{
    const struct aws_api *api = q->form->api;
    struct buf url = { 0 };
    buf_printf(&url, "%.*s%.*s", STR_ARG(url_of(r, api->service)), STR_ARG(q->url));
    if (next.n)
        http_form_add(&url, q->form->parameter, next);
    struct auth_request a = { .method = STR("GET"), .url = arena_str_take(r->arena, &url) };
    return sign_and_perform(r, api->service, &a, err);
}

/* ---- Clusters and their members ---- */

static enum refresh_next find_clusters(struct refresh *r, const struct aws_clusters *of,
                                       struct err *err)
{
    struct aws_refresh *aws = r->context;
    const struct aws_config *c = r->config;
    size_t n = c->clusters.n ? c->clusters.n : 1;
    struct list_query *lists = arena_alloc_array(r->arena, n, sizeof *lists);
    for (size_t i = 0; i < n; i++)
        lists[i] = of->cluster(r, c->clusters.n ? c->clusters.v[i] : STR_EMPTY);
    enum refresh_next next = pagination_fetch(r, lists, n, err);
    if (next == REFRESH_DONE)
        aws->provider_state = pagination_all_items(r, lists[0].form);
    return next;
}

enum refresh_next aws_refresh_clusters(struct refresh *r, const struct aws_clusters *of,
                                       struct err *err)
{
    enum refresh_next next = aws_authenticate(r, of->service, err);
    const struct aws_refresh *aws = r->context;
    if (next == REFRESH_DONE && !aws->provider_state)
        next = find_clusters(r, of, err);
    if (next != REFRESH_DONE)
        return next;

    const json_t *clusters = aws->provider_state;
    size_t n = json_array_size(clusters);
    struct list_query *lists = arena_alloc_array(r->arena, n + 1, sizeof *lists);
    for (size_t i = 0; i < n; i++)
        lists[i] = of->members(r, json_array_get(clusters, i));
    next = pagination_fetch(r, lists, n, err);

    for (size_t i = 0; next == REFRESH_DONE && i < n; i++)
        for (size_t k = 0; k < json_array_size(pagination_items(r, i)); k++)
            of->put(r, json_array_get(clusters, i), json_array_get(pagination_items(r, i), k));
    return next;
}

/* ---- Labels ---- */

/* Converts a member name to snake case: "MultiAZ" becomes multi_az and "DBName" becomes db_name. */
static struct str in_snake_case(struct arena *a, struct str name)
{
    char *p = arena_alloc(a, 2 * name.n + 1);
    size_t n = 0;
    for (size_t i = 0; i < name.n; i++) {
        char c = name.p[i];
        bool upper = ascii_lower(c) != c,
             after_upper = i && ascii_lower(name.p[i - 1]) != name.p[i - 1];
        bool before_lower = i + 1 < name.n && ascii_upper(name.p[i + 1]) != name.p[i + 1];
        if (upper && i && name.p[i - 1] != '.' && (!after_upper || before_lower))
            p[n++] = '_';
        p[n++] = c == '.' ? '_' : ascii_lower(c);
    }
    return str_of(p, n);
}

/* Removes fractional seconds from a timestamp such as "2024-01-02T03:04:05.678Z". Other strings are
 * unchanged. */
static struct str in_seconds(struct arena *a, struct str text)
{
    bool time = text.n > 20 && text.p[10] == 'T' && text.p[19] == '.' && str_ends(text, STR("Z"));
    return time ? arena_printf(a, "%.*sZ", 19, text.p) : text;
}

void aws_put_members(struct target_labels *t, const char *prefix, const char *names,
                     const json_t *object)
{
    struct arena *a = t->group->arena;
    struct str rest = str_c(names), name, path;
    while (str_split(&rest, ' ', &name)) {
        str_split(&name, '=', &path);
        struct str value = js_scalar(a, js_at(object, arena_cstr(a, path)));
        if (value.n)
            label_put_key(t, prefix, name.n ? name : in_snake_case(a, path), in_seconds(a, value));
    }
}

void aws_put_tags(struct target_labels *t, const char *prefix, const json_t *tags)
{
    for (size_t i = 0; i < js_count(tags); i++) {
        const json_t *tag = js_item(tags, i);
        bool capital = json_object_get(tag, "Key") != NULL;
        label_put_key(t, prefix, js_str(tag, capital ? "Key" : "key"),
                      js_str(tag, capital ? "Value" : "value"));
    }
}
