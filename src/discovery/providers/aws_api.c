/* Implements what the AWS providers share: finding the region and endpoint, obtaining credentials,
 * signing list requests, and converting API members to labels. */
#include "discovery/providers/aws_api.h"
#include "discovery/providers/bearer.h"

#define METADATA_TIMEOUT_MS 1000
#define METADATA_URL        "http://169.254.169.254/latest/"

bool aws_check_clusters(struct binding *binding, void *object, struct err *err)
{
    const struct aws_config *config = object;
    if (config->request_concurrency <= 0)
        return err_set_key(err, "request_concurrency",
                           "request_concurrency must be positive, got %lld",
                           (long long)config->request_concurrency);
    return provider_check_http(binding, object, err);
}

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

bool aws_post_form(struct refresh *refresh, const char *service, struct str form, struct err *err)
{
    const struct aws_refresh *aws = refresh->context;
    struct auth_request request;
    if (!aws_signed_post(&aws->env, &aws->credentials.value, aws->credentials.region, service,
                         aws->credentials.http, aws->endpoint, form, &request, err))
        return false;
    bearer_send(refresh, &request);
    return true;
}

void aws_form_filters(struct refresh *refresh, struct buf *form, const char *prefix, size_t first,
                      const char *values)
{
    const struct aws_config *config = refresh->config;
    for (size_t i = 0; i < config->filters_count; i++) {
        const struct aws_filter *filter = &config->filters[i];
        http_form_add(form, arena_printf(refresh->arena, "%s.%zu.Name", prefix, first + i).p,
                      filter->name);
        for (size_t k = 0; k < filter->values.n; k++)
            http_form_add(
                form,
                arena_printf(refresh->arena, "%s.%zu.%s.%zu", prefix, first + i, values, k + 1).p,
                filter->values.v[k]);
    }
}

/* ---- Authentication ---- */

static struct aws_refresh *new_refresh_state(struct refresh *refresh)
{
    const struct aws_config *config = refresh->config;
    struct aws_refresh *aws = ARENA_NEW(refresh->arena, struct aws_refresh);
    if (config->request_concurrency > 0) /* Not all providers have the setting. */
        refresh->concurrency = (size_t)config->request_concurrency;

    aws->config = (struct sigv4_config){ .region = config->region,
                                         .access_key = config->access_key,
                                         .secret_key = config->secret_key,
                                         .profile = config->profile,
                                         .role_arn = config->role_arn,
                                         .external_id = config->external_id };
    aws->env = (struct auth_env){ .arena = refresh->arena,
                                  .now = refresh->mechanism->wall,
                                  .arg = refresh,
                                  .environment = bearer_environment,
                                  .read_file = bearer_file,
                                  .recall = recall,
                                  .remember = remember };
    aws->credentials =
        (struct aws_credentials){ .config = &aws->config, .http = &config->common.http };
    aws_credentials_init(&aws->credentials, &aws->env);
    return aws;
}

/* Determines the region from the configuration, the environment or the cache. As a last resort, it
 * queries the instance metadata service: round 0 requests a session token and round 1 the region.
 */
static enum refresh_next find_region(struct refresh *refresh, struct aws_refresh *aws,
                                     struct err *err)
{
    struct str region = aws->credentials.region;
    if (region.n == 0)
        region = refresh_cache_get(refresh, STR("region"));
    if (region.n == 0 && refresh->round == 2 && refresh->completed[0]->response.status == 200) {
        region = str_trim(buf_view(&refresh->completed[0]->response.body));
        refresh_cache_set(refresh, STR("region"), region);
    }

    aws->credentials.region = arena_str(refresh->arena, region);
    if (region.n)
        return REFRESH_DONE;
    if (refresh->round == 2) {
        err_set(err, ERR_NOT_FOUND,
                "failed to get region: neither the configuration nor the environment nor the "
                "machine has one");
        return REFRESH_FAILED;
    }

    struct auth_request request = { .timeout_ms = METADATA_TIMEOUT_MS, .headers_count = 1 };
    if (refresh->round == 0) {
        request.method = STR("PUT");
        request.url = STR(METADATA_URL "api/token");
        request.headers[0] =
            (struct http_header){ STR("X-Aws-Ec2-Metadata-Token-Ttl-Seconds"), STR("60") };
    } else {
        const struct str token = str_trim(buf_view(&refresh->completed[0]->response.body));
        request.method = STR("GET");
        request.url = STR(METADATA_URL "meta-data/placement/region");
        request.headers[0] = (struct http_header){ STR("X-Aws-Ec2-Metadata-Token"), token };
    }
    bearer_send(refresh, &request);
    return REFRESH_PENDING;
}

enum refresh_next aws_authenticate(struct refresh *refresh, const char *service, struct err *err)
{
    const struct aws_config *config = refresh->config;
    struct aws_refresh *aws = refresh->context ? refresh->context : new_refresh_state(refresh);
    struct auth_request request;
    enum auth_step step;
    refresh->context = aws;
    if (aws->authenticated)
        return REFRESH_DONE;

    if (aws->credentials_requested) {
        const struct sd_response *received = &refresh->completed[0]->response;
        struct auth_response response = { .arrived = received->arrived,
                                          .status = received->status,
                                          .body = buf_view(&received->body),
                                          .err = received->err };
        step = aws_credentials_resume(&aws->credentials, &aws->env, &response, &request, err);
    } else {
        enum refresh_next next = find_region(refresh, aws, err);
        if (next != REFRESH_DONE)
            return next;
        aws->service = service;
        refresh->targets.source = aws->credentials.region;
        aws->endpoint = aws_service_url(&aws->credentials, &aws->env, service, config->endpoint);
        step = aws_credentials_start(&aws->credentials, &aws->env, &request, err);
    }

    if (step == AUTH_SEND_REQUEST) {
        aws->credentials_requested = true;
        bearer_send(refresh, &request);
        return REFRESH_PENDING;
    }

    aws->authenticated = step == AUTH_DONE;
    return aws->authenticated ? REFRESH_DONE : REFRESH_FAILED;
}

enum refresh_next aws_run_steps(struct refresh *refresh, const char *service,
                                pagination_step *const *steps, struct err *err)
{
    enum refresh_next next = aws_authenticate(refresh, service, err);
    return next == REFRESH_DONE ? pagination_run_steps(refresh, steps, err) : next;
}

/* ---- Lists ---- */

static bool sign_and_send(struct refresh *refresh, const char *service,
                          struct auth_request *request, struct err *err)
{
    const struct aws_refresh *aws = refresh->context;
    request->http = aws->credentials.http;
    if (!aws_sign(&aws->env, &aws->credentials.value, aws->credentials.region, service, request,
                  err))
        return false;
    bearer_send(refresh, request);
    return true;
}

/* Returns the URL of a service. The configured endpoint applies only to the provider's main
 * service, and not, for example, to the EC2 calls of ecs_sd. */
static struct str url_of(struct refresh *refresh, const char *service)
{
    const struct aws_refresh *aws = refresh->context;
    return strcmp(service, aws->service) == 0
               ? aws->endpoint
               : aws_service_url(&aws->credentials, &aws->env, service, STR_EMPTY);
}

bool aws_list_json(struct refresh *refresh, const struct list_query *query, struct str next,
                   struct err *err)
{
    const struct aws_api *api = query->form->api;
    struct buf body = { 0 };
    buf_printf(&body, "{%.*s", STR_ARG(query->body));
    if (next.n)
        buf_printf(&body, "%s\"%s\":%s", query->body.n ? "," : "", query->form->parameter,
                   js_quote(refresh->arena, next));
    buf_byte(&body, '}');

    struct auth_request request = { .method = STR("POST"),
                                    .url = url_of(refresh, api->service),
                                    .body = arena_str_take(refresh->arena, &body) };
    request.headers[request.headers_count++] =
        (struct http_header){ STR("Content-Type"), STR("application/x-amz-json-1.1") };
    request.headers[request.headers_count++] =
        (struct http_header){ STR("X-Amz-Target"),
                              arena_printf(refresh->arena, "%s.%.*s", api->version,
                                           STR_ARG(query->url)) };
    return sign_and_send(refresh, api->service, &request, err);
}

bool aws_list_form(struct refresh *refresh, const struct list_query *query, struct str next,
                   struct err *err)
{
    const struct aws_api *api = query->form->api;
    struct buf body = { 0 };
    buf_printf(&body, "Action=%.*s&Version=%s%s%.*s", STR_ARG(query->url), api->version,
               query->body.n ? "&" : "", STR_ARG(query->body));
    if (next.n)
        http_form_add(&body, query->form->parameter, next);

    struct auth_request request = { .method = STR("POST"),
                                    .url = url_of(refresh, api->service),
                                    .body = arena_str_take(refresh->arena, &body) };
    request.headers[request.headers_count++] =
        (struct http_header){ STR("Content-Type"), STR("application/x-www-form-urlencoded") };
    return sign_and_send(refresh, api->service, &request, err);
}

bool aws_list_get(struct refresh *refresh, const struct list_query *query, struct str next,
                  struct err *err)
{
    const struct aws_api *api = query->form->api;
    struct buf url = { 0 };
    buf_printf(&url, "%.*s%.*s", STR_ARG(url_of(refresh, api->service)), STR_ARG(query->url));
    if (next.n)
        http_form_add(&url, query->form->parameter, next);
    struct auth_request request = { .method = STR("GET"),
                                    .url = arena_str_take(refresh->arena, &url) };
    return sign_and_send(refresh, api->service, &request, err);
}

/* ---- Clusters and their members ---- */

/* Fetches the configured clusters, or all of them, and stores the array in provider_state. */
static enum refresh_next find_clusters(struct refresh *refresh, const struct aws_clusters *service,
                                       struct err *err)
{
    struct aws_refresh *aws = refresh->context;
    const struct aws_config *config = refresh->config;
    size_t n = config->clusters.n ? config->clusters.n : 1;
    struct list_query *lists = arena_alloc_array(refresh->arena, n, sizeof *lists);
    for (size_t i = 0; i < n; i++)
        lists[i] =
            service->cluster(refresh, config->clusters.n ? config->clusters.v[i] : STR_EMPTY);
    enum refresh_next next = pagination_fetch(refresh, lists, n, err);
    if (next != REFRESH_DONE)
        return next;

    const json_t *found = pagination_all_items(refresh, lists[0].form);
    json_t *clusters = refresh_own(refresh, json_array());
    for (size_t i = 0; i < json_array_size(found); i++)
        if (service->members(refresh, json_array_get(found, i)).url.n)
            json_array_append(clusters, json_array_get(found, i));
    aws->provider_state = clusters;
    return next;
}

enum refresh_next aws_refresh_clusters(struct refresh *refresh, const struct aws_clusters *service,
                                       struct err *err)
{
    enum refresh_next next = aws_authenticate(refresh, service->service, err);
    const struct aws_refresh *aws = refresh->context;
    if (next == REFRESH_DONE && !aws->provider_state)
        next = find_clusters(refresh, service, err);
    if (next != REFRESH_DONE)
        return next;

    const json_t *clusters = aws->provider_state;
    size_t n = json_array_size(clusters);
    struct list_query *lists = arena_alloc_array(refresh->arena, n + 1, sizeof *lists);
    for (size_t i = 0; i < n; i++)
        lists[i] = service->members(refresh, json_array_get(clusters, i));
    next = pagination_fetch(refresh, lists, n, err);

    for (size_t i = 0; next == REFRESH_DONE && i < n; i++)
        for (size_t k = 0; k < json_array_size(pagination_items(refresh, i)); k++)
            service->put(refresh, json_array_get(clusters, i),
                         json_array_get(pagination_items(refresh, i), k));
    return next;
}

/* ---- Labels ---- */

/* Converts a member name to snake case: "MultiAZ" becomes multi_az and "DBName" becomes db_name. */
static struct str in_snake_case(struct arena *arena, struct str name)
{
    char *p = arena_alloc(arena, 2 * name.n + 1);
    size_t n = 0;
    for (size_t i = 0; i < name.n; i++) {
        char c = name.p[i];
        bool upper = ascii_lower(c) != c;
        bool after_upper = i && ascii_lower(name.p[i - 1]) != name.p[i - 1];
        bool before_lower = i + 1 < name.n && ascii_upper(name.p[i + 1]) != name.p[i + 1];
        /* A word starts at the first capital of a run, and at the last if lower case follows. */
        if (upper && i && name.p[i - 1] != '.' && (!after_upper || before_lower))
            p[n++] = '_';
        p[n++] = c == '.' ? '_' : ascii_lower(c);
    }
    return str_of(p, n);
}

/* Removes fractional seconds from a timestamp such as "2024-01-02T03:04:05.678Z". Other strings are
 * unchanged. */
static struct str in_seconds(struct arena *arena, struct str text)
{
    const size_t date_end = strlen("YYYY-MM-DD"), time_end = strlen("YYYY-MM-DDThh:mm:ss");
    const bool has_fraction = text.n > time_end + 1 && text.p[date_end] == 'T' &&
                              text.p[time_end] == '.' && str_ends(text, STR("Z"));
    return has_fraction ? arena_printf(arena, "%.*sZ", (int)time_end, text.p) : text;
}

void aws_put_members(struct target_labels *target, const char *prefix, const char *names,
                     const json_t *object)
{
    struct arena *arena = target->group->arena;
    struct str rest = str_c(names), name, path;
    while (str_split(&rest, ' ', &name)) {
        /* This leaves the label suffix in `name`, which is empty if the entry has no '='. */
        str_split(&name, '=', &path);
        struct str value = js_scalar(arena, js_at(object, arena_cstr(arena, path)));
        if (value.n)
            sd_label_put_key(target, prefix, name.n ? name : in_snake_case(arena, path),
                             in_seconds(arena, value));
    }
}

void aws_put_tags(struct target_labels *target, const char *prefix, const json_t *tags)
{
    for (size_t i = 0; i < js_count(tags); i++) {
        const json_t *tag = js_item(tags, i);
        bool capital = json_object_get(tag, "Key") != NULL;
        sd_label_put_key(target, prefix, js_str(tag, capital ? "Key" : "key"),
                         js_str(tag, capital ? "Value" : "value"));
    }
}
