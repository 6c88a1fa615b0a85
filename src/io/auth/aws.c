/* Implements the AWS credential chain in the order of the AWS SDK for Go:
 *
 * 1. Configured keys.
 * 2. Environment variables, unless a profile is configured.
 * 3. Web identity, through an unsigned STS request.
 * 4. A profile in the shared credentials file or the configuration file.
 * 5. The container endpoint, with one GET.
 * 6. EC2 instance metadata, with requests for a token, the role and its keys.
 *
 * If a role is configured, the credentials found then sign one AssumeRole request.
 *
 * Only valid credentials are cached, so the chain restarts after a failure. Requests to the
 * container and EC2 endpoints use no proxy or configured authorization. A container URL receives a
 * token, so it may use plain HTTP only for loopback and AWS link-local addresses. */
#include "io/auth/aws.h"

#include "base/json/pick.h"
#include "base/num.h"
#include "base/url/ip.h"

#include <stdio.h>

/* Temporary credentials are refreshed this long before they expire. */
#define REFRESH_BEFORE_MS (5 * 60 * 1000)

/* The lifetime of credentials without an expiration time. */
#define LIFETIME_DEFAULT_MS    (60 * 60 * 1000)
#define METADATA_TIMEOUT_MS    1000 /* The metadata service responds immediately if it exists. */
#define CONTAINER_TIMEOUT_MS   5000
#define METADATA_TOKEN_SECONDS "21600"

#define CONTAINER_HOST "http://169.254.170.2"
#define METADATA_PATH  "/latest/meta-data/iam/security-credentials/"

enum {
    STATE_START,
    STATE_WEB_IDENTITY,
    STATE_CONTAINER,
    STATE_METADATA_TOKEN,
    STATE_METADATA_ROLE,
    STATE_METADATA_KEYS,
    STATE_ROLE,
};

static enum auth_step fail_chain(struct err *err, const char *fmt, ...) PRINTF_LIKE(2, 3);
static enum auth_step fail_chain(struct err *err, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(err, ERR_INVALID, fmt, ap);
    va_end(ap);
    err_wrap(err, "could not get SigV4 credentials");
    return AUTH_FAILED;
}

struct str aws_environment(const struct auth_env *env, const char *name)
{
    return env->environment(env->arg, name);
}

static bool environment_is_true(const struct auth_env *env, const char *name)
{
    return str_eq_nocase(aws_environment(env, name), STR("true"));
}

struct str aws_endpoint(const struct auth_env *env, const char *service)
{
    char name[64];
    if (environment_is_true(env, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"))
        return STR_EMPTY;
    snprintf(name, sizeof name, "AWS_ENDPOINT_URL_%s", service);
    struct str endpoint = aws_environment(env, name);
    return endpoint.n > 0 ? endpoint : aws_environment(env, "AWS_ENDPOINT_URL");
}

struct str aws_region(const struct auth_env *env, struct str configured)
{
    struct str region = configured.n ? configured : aws_environment(env, "AWS_REGION");
    return region.n ? region : aws_environment(env, "AWS_DEFAULT_REGION");
}

struct str aws_service_url(const struct auth_env *env, const char *service, struct str region)
{
    return arena_printf(env->arena, "https://%s.%.*s.amazonaws.com%s/", service, STR_ARG(region),
                        str_starts(region, STR("cn-")) ? ".cn" : "");
}

struct str aws_url(struct arena *arena, struct str endpoint)
{
    struct http_url url;
    struct err ignored = { 0 };
    struct buf text = { 0 };
    if (!http_url_parse(arena, endpoint, &url, &ignored) || url.path.n > 0)
        return endpoint;
    url.path = STR("/");
    http_url_write(&text, &url);
    return arena_str_take(arena, &text);
}

/* ---- requests ---- */

bool aws_sign(const struct auth_env *env, const struct sigv4_credentials *credentials,
              struct str region, const char *service, struct auth_request *request, struct err *err)
{
    struct http_url parsed;
    ASSERT(request->headers_count + SIGV4_HEADERS_MAX <= AUTH_HEADERS_MAX);
    if (!http_url_parse(env->arena, request->url, &parsed, err))
        return false;

    const struct sigv4_request to_sign = { .method = request->method,
                                           .url = &parsed,
                                           .headers = request->headers,
                                           .headers_count = request->headers_count,
                                           .body = request->body,
                                           .region = region,
                                           .service = str_c(service),
                                           .now = env->now };
    request->headers_count +=
        sigv4_sign(env->arena, &to_sign, credentials, request->headers + request->headers_count);
    return true;
}

bool aws_signed_post(const struct auth_env *env, const struct sigv4_credentials *credentials,
                     struct str region, const char *service, const struct http_client_config *http,
                     struct str url, struct str body, struct auth_request *next, struct err *err)
{
    *next = auth_post_form(http, url, body);
    return aws_sign(env, credentials, region, service, next, err);
}

/* Joins base, which may end with slashes, and path, which starts with one. */
static struct str join_url(struct arena *arena, struct str base, struct str path)
{
    while (str_ends(base, STR("/")))
        base.n--;
    return arena_printf(arena, "%.*s%.*s", STR_ARG(base), STR_ARG(path));
}

static struct str sts_url(const struct aws_credentials *chain, const struct auth_env *env)
{
    struct str endpoint =
        chain->options.sts_endpoint.n ? chain->options.sts_endpoint : aws_endpoint(env, "STS");
    if (endpoint.n > 0)
        return aws_url(env->arena, endpoint);
    return aws_service_url(env, chain->config->use_fips_sts_endpoint ? "sts-fips" : "sts",
                           chain->region);
}

struct str aws_element(struct str xml, const char *name)
{
    char open[64], close[64];
    snprintf(open, sizeof open, "<%s>", name);
    snprintf(close, sizeof close, "</%s>", name);
    size_t from = str_find(xml, str_c(open));
    struct str content = from == STR_NPOS ? STR_EMPTY : str_from(xml, from + strlen(open));
    size_t to = str_find(content, str_c(close));
    return to == STR_NPOS ? STR_EMPTY : str_sub(content, 0, to);
}

/* ---- Cache ---- */

/* Stores four lines: the access key, the secret key, the session token and the expiry in Unix
 * milliseconds. */
static void cache_credentials(struct aws_credentials *chain, const struct auth_env *env,
                              struct str expiration)
{
    struct wire_time end;
    int32_t offset;
    int64_t until = wire_time_to_ms(env->now) + LIFETIME_DEFAULT_MS;
    if (expiration.n > 0 && rfc3339_parse(expiration, &end, &offset))
        until = wire_time_to_ms(end);
    struct str entry = arena_printf(
        env->arena, "%.*s\n%.*s\n%.*s\n%lld", STR_ARG(chain->value.access_key),
        STR_ARG(chain->value.secret_key), STR_ARG(chain->value.session_token), (long long)until);
    env->remember(env->arg, chain->cache_key, entry);
}

static bool load_cached_credentials(struct aws_credentials *chain, const struct auth_env *env)
{
    struct str entry = arena_str(env->arena, env->recall(env->arg, chain->cache_key)), until;
    struct sigv4_credentials keys;
    int64_t until_ms;
    if (!str_split(&entry, '\n', &keys.access_key) || !str_split(&entry, '\n', &keys.secret_key) ||
        !str_split(&entry, '\n', &keys.session_token) || !str_split(&entry, '\n', &until) ||
        !num_parse_i64(until, 10, &until_ms) ||
        wire_time_to_ms(env->now) >= until_ms - REFRESH_BEFORE_MS)
        return false;
    chain->value = keys;
    chain->used_cache = true;
    return true;
}

/* ---- the role ---- */

static struct str session_name(const struct auth_env *env)
{
    return arena_printf(env->arena, "%lld%09d", (long long)env->now.s, (int)env->now.ns);
}

/* Returns the body of an AssumeRole request. */
static struct str assume_role_form(struct arena *arena, const struct sigv4_config *config,
                                   struct str session)
{
    struct buf form = { 0 };
    http_form_add(&form, "Action", STR("AssumeRole"));
    if (config->external_id.n > 0)
        http_form_add(&form, "ExternalId", config->external_id);
    http_form_add(&form, "RoleArn", config->role_arn);
    http_form_add(&form, "RoleSessionName", session);
    for (size_t i = 0; i < config->tags.n; i++) {
        const struct str_pair tag = config->tags.v[i];
        http_form_add(&form, arena_printf(arena, "Tags.member.%zu.Key", i + 1).p, tag.key);
        http_form_add(&form, arena_printf(arena, "Tags.member.%zu.Value", i + 1).p, tag.value);
    }
    http_form_add(&form, "Version", STR("2011-06-15"));
    return arena_str_take(arena, &form);
}

/* Continues once a source has provided credentials: they are the result, or they sign the
 * AssumeRole request. */
static enum auth_step finish_or_assume_role(struct aws_credentials *chain,
                                            const struct auth_env *env, struct auth_request *next,
                                            struct err *err)
{
    const struct sigv4_config *config = chain->config;
    chain->found_no_source = false;
    if (config->role_arn.n == 0)
        return AUTH_DONE;

    /* The key covers all parameters of the request, except for a generated session name. */
    struct str form = assume_role_form(env->arena, config, config->session_name);
    chain->cache_key =
        arena_printf(env->arena, AWS_CACHE_PREFIX "role\n%.*s\n%.*s\n%.*s", STR_ARG(chain->region),
                     STR_ARG(form), STR_ARG(chain->value.access_key));
    if (load_cached_credentials(chain, env))
        return AUTH_DONE;

    chain->state = STATE_ROLE;
    if (config->session_name.n == 0)
        form = assume_role_form(env->arena, config, session_name(env));
    const bool is_signed = aws_signed_post(env, &chain->value, chain->region, "sts", chain->http,
                                           sts_url(chain, env), form, next, err);
    return is_signed ? AUTH_SEND_REQUEST : AUTH_FAILED;
}

/* ---- web identity ---- */

/* Exchanges the token in the file at path for keys, unless they are cached. */
static enum auth_step request_web_identity(struct aws_credentials *chain,
                                           const struct auth_env *env, struct str path,
                                           struct auth_request *next, struct err *err)
{
    struct str token, role = aws_environment(env, "AWS_ROLE_ARN"),
                      name = aws_environment(env, "AWS_ROLE_SESSION_NAME");
    struct err why = { 0 };
    struct buf form = { 0 };
    if (role.n == 0)
        return fail_chain(err, "role ARN is not set");

    chain->cache_key = arena_printf(env->arena, AWS_CACHE_PREFIX "web identity\n%.*s\n%.*s\n%.*s",
                                    STR_ARG(chain->region), STR_ARG(role), STR_ARG(path));
    if (load_cached_credentials(chain, env))
        return finish_or_assume_role(chain, env, next, err);
    if (!env->read_file(env->arg, path, &token, &why))
        return fail_chain(
            err, "failed to retrieve jwt from provide source: unable to read file at %.*s: %s",
            STR_ARG(path), why.text);
    chain->state = STATE_WEB_IDENTITY;
    http_form_add(&form, "Action", STR("AssumeRoleWithWebIdentity"));
    http_form_add(&form, "RoleArn", role);
    http_form_add(&form, "RoleSessionName", name.n > 0 ? name : session_name(env));
    http_form_add(&form, "Version", STR("2011-06-15"));
    http_form_add(&form, "WebIdentityToken", token);
    *next = auth_post_form(chain->http, sts_url(chain, env), arena_str_take(env->arena, &form));
    return AUTH_SEND_REQUEST;
}

/* ---- Environment variables and profiles ---- */

static struct str environment_either(const struct auth_env *env, const char *name,
                                     const char *alias)
{
    const struct str value = aws_environment(env, name);
    return value.n > 0 ? value : aws_environment(env, alias);
}

static struct sigv4_credentials environment_keys(const struct auth_env *env)
{
    return (struct sigv4_credentials){
        environment_either(env, "AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY"),
        environment_either(env, "AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY"),
        aws_environment(env, "AWS_SESSION_TOKEN"),
    };
}

static bool has_keys(struct sigv4_credentials keys)
{
    return keys.access_key.n > 0 && keys.secret_key.n > 0;
}

static struct str credentials_path(const struct auth_env *env)
{
    struct str path = aws_environment(env, "AWS_SHARED_CREDENTIALS_FILE"),
               home = aws_environment(env, "HOME");
    return path.n > 0 ? path : arena_printf(env->arena, "%.*s/.aws/credentials", STR_ARG(home));
}

static struct str config_path(const struct auth_env *env)
{
    struct str path = aws_environment(env, "AWS_CONFIG_FILE"), home = aws_environment(env, "HOME");
    return path.n > 0 ? path : arena_printf(env->arena, "%.*s/.aws/config", STR_ARG(home));
}

struct profile {
    struct sigv4_credentials keys;
    bool has_role;
    struct str other_source; /* The name of a setting that selects a source other than keys. */
};

/* Returns whether a section name denotes the profile. In the configuration file, the word "profile"
 * precedes the name, which is optional for the default profile. */
static bool names_profile(struct str section, struct str name, bool in_config_file)
{
    if (!in_config_file || str_eq(section, STR("default")))
        return str_eq(section, name);
    return str_starts(section, STR("profile ")) &&
           str_eq(str_trim(str_from(section, strlen("profile "))), name);
}

/* Adds the settings of one profile in an INI file to *out. A file that cannot be read has none. */
static void read_profile(const struct auth_env *env, struct str name, bool in_config_file,
                         struct profile *out)
{
    static const char *const other_sources[] = { "credential_process", "sso_session",
                                                 "sso_start_url", NULL };
    struct sigv4_credentials keys = { 0 };
    struct str text, line;
    bool inside = false;
    if (!env->read_file(env->arg, in_config_file ? config_path(env) : credentials_path(env), &text,
                        &(struct err){ 0 }))
        return;

    while (str_split(&text, '\n', &line)) {
        line = str_trim(line);
        size_t eq = str_find_byte(line, '=');
        if (line.n > 1 && line.p[0] == '[' && line.p[line.n - 1] == ']')
            inside = names_profile(str_trim(str_sub(line, 1, line.n - 2)), name, in_config_file);
        if (!inside || eq == STR_NPOS || line.p[0] == '#' || line.p[0] == ';')
            continue;

        struct str key = str_trim(str_sub(line, 0, eq)), value = str_trim(str_from(line, eq + 1));
        if (str_eq_nocase(key, STR("aws_access_key_id")))
            keys.access_key = value;
        else if (str_eq_nocase(key, STR("aws_secret_access_key")))
            keys.secret_key = value;
        else if (str_eq_nocase(key, STR("aws_session_token")))
            keys.session_token = value;
        else if (str_eq_nocase(key, STR("role_arn")))
            out->has_role = true;
        else if (str_is_one_of(key, other_sources))
            out->other_source = key;
    }
    /* Keys from the credentials file, which is read first, take precedence. */
    if (!has_keys(out->keys))
        out->keys = keys;
}

/* Sets chain->value to the keys of a profile, which may be none. Fails if the profile selects an
 * identity in an unsupported way, because continuing with the chain would use a different
 * identity. */
static bool load_profile(struct aws_credentials *chain, const struct auth_env *env, struct str name,
                         struct err *err)
{
    struct profile profile = { 0 };
    read_profile(env, name, /*in_config_file=*/false, &profile);
    if (!chain->options.skips_config_file)
        read_profile(env, name, /*in_config_file=*/true, &profile);
    chain->value = profile.keys;

    /* The SDK assumes a profile's role even if the profile has keys, but uses the other sources
     * only if it has none. With skips_config_file, the role is ignored. */
    struct str unsupported = STR_EMPTY;
    if (profile.has_role && !chain->options.skips_config_file)
        unsupported = STR("role_arn");
    else if (!has_keys(profile.keys))
        unsupported = profile.other_source;
    if (unsupported.n > 0)
        fail_chain(err, "the AWS profile %.*s uses %.*s, which is not supported", STR_ARG(name),
                   STR_ARG(unsupported));
    return unsupported.n == 0;
}

/* ---- container ---- */

/* Returns true if host may be contacted over plain HTTP. */
static bool container_host_is_local(struct str host)
{
    struct ip ip;
    if (str_eq(host, STR("localhost")) || str_eq(host, STR("169.254.170.2")) ||
        str_eq(host, STR("169.254.170.23")) || str_eq_nocase(host, STR("fd00:ec2::23")))
        return true;
    return ip_parse(host, &ip) && ip_is_loopback(&ip);
}

/* Requests keys from the credential endpoint of ECS or EKS, unless they are cached. */
static enum auth_step request_container(struct aws_credentials *chain, const struct auth_env *env,
                                        struct str url, struct auth_request *next, struct err *err)
{
    struct http_url parsed;
    struct err why = { 0 };
    struct str token = aws_environment(env, "AWS_CONTAINER_AUTHORIZATION_TOKEN");
    struct str path = aws_environment(env, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    chain->cache_key = arena_printf(env->arena, AWS_CACHE_PREFIX "container\n%.*s", STR_ARG(url));
    if (load_cached_credentials(chain, env))
        return finish_or_assume_role(chain, env, next, err);
    if (!http_url_parse(env->arena, url, &parsed, &why))
        return fail_chain(err, "invalid URL: %s", why.text);
    if (!str_eq_nocase(parsed.scheme, STR("https")) &&
        !container_host_is_local(http_url_hostname(&parsed)))
        return fail_chain(
            err, "invalid endpoint host, \"%.*s\", only loopback/ecs/eks hosts are allowed.",
            STR_ARG(http_url_hostname(&parsed)));
    if (path.n > 0 && !env->read_file(env->arg, path, &token, &why))
        return fail_chain(err, "failed to read authorization token from %.*s: %s", STR_ARG(path),
                          why.text);
    if (str_find_byte(token, '\r') != STR_NPOS || str_find_byte(token, '\n') != STR_NPOS)
        return fail_chain(err, "authorization token contains invalid newline sequence");

    chain->state = STATE_CONTAINER;
    *next = (struct auth_request){ .method = STR("GET"),
                                   .url = url,
                                   .timeout_ms = CONTAINER_TIMEOUT_MS };
    auth_add_header(next, STR("Accept"), STR("application/json"));
    if (token.n > 0)
        auth_add_header(next, STR("Authorization"), token);
    return AUTH_SEND_REQUEST;
}

/* ---- EC2 ---- */

static struct str metadata_url(const struct auth_env *env)
{
    struct str url = aws_environment(env, "AWS_EC2_METADATA_SERVICE_ENDPOINT");
    if (url.n > 0)
        return url;
    return str_eq_nocase(aws_environment(env, "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"),
                         STR("IPv6"))
               ? STR("http://[fd00:ec2::254]")
               : STR("http://169.254.169.254");
}

static enum auth_step get_metadata(struct aws_credentials *chain, const struct auth_env *env,
                                   struct str path, int state, struct auth_request *next)
{
    chain->state = state;
    *next = (struct auth_request){ .method = STR("GET"),
                                   .url = join_url(env->arena, chain->metadata_url, path),
                                   .timeout_ms = METADATA_TIMEOUT_MS };
    if (chain->metadata_token.n > 0)
        auth_add_header(next, STR("X-Aws-Ec2-Metadata-Token"), chain->metadata_token);
    return AUTH_SEND_REQUEST;
}

/* Starts the exchange with the EC2 instance metadata service (IMDS), unless its keys are cached. */
static enum auth_step request_metadata(struct aws_credentials *chain, const struct auth_env *env,
                                       struct auth_request *next, struct err *err)
{
    chain->found_no_source = true; /* This holds until the metadata service names a role. */
    if (environment_is_true(env, "AWS_EC2_METADATA_DISABLED"))
        return fail_chain(err, "no valid credential sources found");
    chain->metadata_url = metadata_url(env);
    chain->cache_key =
        arena_printf(env->arena, AWS_CACHE_PREFIX "instance\n%.*s", STR_ARG(chain->metadata_url));
    if (load_cached_credentials(chain, env))
        return finish_or_assume_role(chain, env, next, err);

    chain->state = STATE_METADATA_TOKEN;
    *next = (struct auth_request){ .method = STR("PUT"),
                                   .timeout_ms = METADATA_TIMEOUT_MS,
                                   .url = join_url(env->arena, chain->metadata_url,
                                                   STR("/latest/api/token")) };
    auth_add_header(next, STR("X-Aws-Ec2-Metadata-Token-Ttl-Seconds"), STR(METADATA_TOKEN_SECONDS));
    return AUTH_SEND_REQUEST;
}

/* Handles the token response. A missing token is not fatal, because IMDSv1 has none and the hop
 * limit can block the response. */
static enum auth_step read_metadata_token(struct aws_credentials *chain, const struct auth_env *env,
                                          const struct auth_response *response,
                                          struct auth_request *next, struct err *err)
{
    bool has_token = response->arrived && response->status == 200;
    bool may_be_imds_v1 = !response->arrived || response->status == 403 ||
                          response->status == 404 || response->status == 405;
    if (!has_token &&
        (!may_be_imds_v1 || environment_is_true(env, "AWS_EC2_METADATA_V1_DISABLED"))) {
        if (response->arrived)
            return fail_chain(err, "no EC2 IMDS token: status %d", response->status);
        return fail_chain(err, "no EC2 IMDS token: %s", response->err.text);
    }

    chain->metadata_token = has_token ? str_trim(response->body) : STR_EMPTY;
    return get_metadata(chain, env, STR(METADATA_PATH), STATE_METADATA_ROLE, next);
}

static enum auth_step read_metadata_role(struct aws_credentials *chain, const struct auth_env *env,
                                         const struct auth_response *response,
                                         struct auth_request *next, struct err *err)
{
    struct str rest = response->body, role;
    if (response->status != 200 || !str_split(&rest, '\n', &role) || str_trim(role).n == 0)
        return fail_chain(err, "no EC2 IMDS role found: status %d", response->status);
    chain->found_no_source = false;
    struct str path = arena_printf(env->arena, METADATA_PATH "%.*s", STR_ARG(str_trim(role)));
    return get_metadata(chain, env, path, STATE_METADATA_KEYS, next);
}

/* ---- Responses ---- */

/* Parses the credentials from a container or instance metadata response. */
static enum auth_step read_json_keys(struct aws_credentials *chain, const struct auth_env *env,
                                     const struct auth_response *response,
                                     struct auth_request *next, struct err *err)
{
    struct arena *arena = env->arena;
    struct err why = { 0 };
    if (response->status != 200)
        return fail_chain(err, "status %d", response->status);

    struct str access_key = STR_EMPTY, secret_key = STR_EMPTY, token = STR_EMPTY;
    struct str expiration = STR_EMPTY, code = STR_EMPTY, message = STR_EMPTY;
    const struct json_pick members[] = {
        { "AccessKeyId", .text = &access_key, .lenient = true },
        { "SecretAccessKey", .text = &secret_key, .lenient = true },
        { "Token", .text = &token, .lenient = true },
        { "Expiration", .text = &expiration, .lenient = true },
        { "Code", .text = &code, .lenient = true },
        { "Message", .text = &message, .lenient = true },
        { 0 },
    };
    if (!auth_json_pick(arena, response->body, members, &why))
        return fail_chain(err, "%s", why.text);

    chain->value = (struct sigv4_credentials){ access_key, secret_key, token };
    if (code.n > 0 && !str_eq_nocase(code, STR("Success")))
        return fail_chain(err, "%.*s: %.*s", STR_ARG(code), STR_ARG(message));
    if (chain->value.access_key.n == 0 || chain->value.secret_key.n == 0)
        return fail_chain(err, "no credentials in the response");

    cache_credentials(chain, env, expiration);
    return finish_or_assume_role(chain, env, next, err);
}

/* Parses the credentials from an STS response. */
static bool read_sts_keys(struct aws_credentials *chain, const struct auth_env *env,
                          const struct auth_response *response)
{
    chain->value = (struct sigv4_credentials){ aws_element(response->body, "AccessKeyId"),
                                               aws_element(response->body, "SecretAccessKey"),
                                               aws_element(response->body, "SessionToken") };
    if (chain->value.access_key.n == 0 || chain->value.secret_key.n == 0)
        return false;
    cache_credentials(chain, env, aws_element(response->body, "Expiration"));
    return true;
}

enum auth_step aws_credentials_resume(struct aws_credentials *chain, const struct auth_env *env,
                                      const struct auth_response *response,
                                      struct auth_request *next, struct err *err)
{
    bool is_from_sts = chain->state == STATE_WEB_IDENTITY || chain->state == STATE_ROLE;
    if (chain->state == STATE_METADATA_TOKEN)
        return read_metadata_token(chain, env, response, next, err);
    if (is_from_sts && (!response->arrived || response->status / 100 != 2)) {
        if (response->arrived)
            err_set(err, ERR_UNAVAILABLE, "unexpected status code %d: %.*s", response->status,
                    STR_ARG(aws_element(response->body, "Message")));
        else
            *err = response->err;
        return AUTH_REJECTED;
    }

    if (!response->arrived)
        return fail_chain(err, "%s", response->err.text);
    if (is_from_sts && !read_sts_keys(chain, env, response))
        return fail_chain(err, "no credentials in the response");
    if (is_from_sts)
        return chain->state == STATE_ROLE ? AUTH_DONE
                                          : finish_or_assume_role(chain, env, next, err);

    return chain->state == STATE_METADATA_ROLE ? read_metadata_role(chain, env, response, next, err)
                                               : read_json_keys(chain, env, response, next, err);
}

/* ---- the chain ---- */

void aws_credentials_files(const struct sigv4_config *config, const struct auth_env *env,
                           struct str paths[AWS_CREDENTIALS_FILES])
{
    /* These cases follow the order in which aws_credentials_start() tries the sources. */
    paths[0] = STR_EMPTY;
    paths[1] = STR_EMPTY;
    paths[2] = STR_EMPTY;
    if (config->access_key.n > 0 && config->secret_key.n > 0)
        return;

    if (config->access_key.n == 0 && config->profile.n == 0) {
        if (has_keys(environment_keys(env)))
            return;
        paths[0] = aws_environment(env, "AWS_WEB_IDENTITY_TOKEN_FILE");
        if (paths[0].n > 0)
            return;
    }

    paths[0] = credentials_path(env);
    paths[1] = aws_environment(env, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    paths[2] = config_path(env);
}

enum auth_step aws_credentials_start(struct aws_credentials *chain, const struct auth_env *env,
                                     struct auth_request *next, struct err *err)
{
    const struct sigv4_config *config = chain->config;
    struct str profile = config->profile;
    chain->state = STATE_START;
    chain->found_no_source = false;
    chain->value = (struct sigv4_credentials){ .access_key = config->access_key,
                                               .secret_key = config->secret_key };

    if (chain->value.access_key.n == 0 && profile.n == 0) {
        chain->value = environment_keys(env);
        struct str token_path = aws_environment(env, "AWS_WEB_IDENTITY_TOKEN_FILE");
        if (!has_keys(chain->value) && token_path.n > 0)
            return request_web_identity(chain, env, token_path, next, err);
        profile = aws_environment(env, "AWS_PROFILE");
    }

    if (!has_keys(chain->value) &&
        !load_profile(chain, env, profile.n > 0 ? profile : STR("default"), err))
        return AUTH_FAILED;
    if (has_keys(chain->value))
        return finish_or_assume_role(chain, env, next, err);

    struct str relative = aws_environment(env, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    struct str full = aws_environment(env, "AWS_CONTAINER_CREDENTIALS_FULL_URI");
    if (relative.n > 0)
        full = arena_printf(env->arena, CONTAINER_HOST "%.*s", STR_ARG(relative));
    return full.n > 0 ? request_container(chain, env, full, next, err)
                      : request_metadata(chain, env, next, err);
}
