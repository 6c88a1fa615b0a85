/* Finds Google credentials and exchanges them for an access token. A service account signs a JWT, a
 * user account presents its refresh token, and without a file the metadata server issues the token.
 */
#include "io/auth/google_token.h"

#include "base/url/url.h"

#include <jansson.h>

#define TOKEN_URL "https://oauth2.googleapis.com/token"
#define METADATA_URL                                                                               \
    "http://metadata.google.internal/computeMetadata/v1/instance/service-accounts/default/token"

/* Reads the configured credentials file, or else that of the environment or gcloud. text is empty
 * if there is none. */
static bool find_file(const struct auth_env *env, struct str path, struct str *text,
                      struct err *err)
{
    struct str home = env->environment(env->arg, "HOME");
    struct err missing = { 0 };
    *text = STR_EMPTY;
    path = path.n ? path : env->environment(env->arg, "GOOGLE_APPLICATION_CREDENTIALS");
    if (path.n)
        return env->read_file(env->arg, path, text, err);

    path = arena_printf(env->arena, "%.*s/.config/gcloud/application_default_credentials.json",
                        STR_ARG(home));
    if (!home.n || env->read_file(env->arg, path, text, &missing) || missing.code == ERR_NOT_FOUND)
        return true;
    return err_copy(err, &missing);
}

static void request_from_metadata(struct arena *a, struct str scope, struct auth_request *next)
{
    struct buf url = { 0 };
    buf_c(&url, METADATA_URL "?scopes=");
    http_query_escape(&url, scope);
    *next = auth_get(NULL, arena_str_take(a, &url));
    auth_add_header(next, STR("Metadata-Flavor"), STR("Google"));
}

/* Builds the token request for a service account or a user account. */
static bool request_with_account(const struct auth_env *env, const json_t *file, struct str scope,
                                 const struct http_client_config *http, struct auth_request *next,
                                 struct err *err)
{
    struct arena *a = env->arena;
    const struct str type = auth_json_text(a, file, "type"),
                     url = auth_json_text(a, file, "token_uri");
    *next = auth_post_form(http, url.n ? url : STR(TOKEN_URL), STR_EMPTY);

    if (str_eq(type, STR("service_account"))) {
        const struct http_oauth2_config jwt = {
            .grant_type = STR(HTTP_OAUTH2_GRANT_JWT),
            .scopes = { &scope, 1 },
            .token_url = next->url,
            .iss = auth_json_text(a, file, "client_email"),
            .client_certificate_key_id = auth_json_text(a, file, "private_key_id"),
        };
        return oauth_jwt_form(a, &jwt, auth_json_text(a, file, "private_key"), env->now, env->id,
                              &next->body, err);
    }
    if (!str_eq(type, STR("authorized_user")))
        return err_set(err, ERR_INVALID, "credentials of the type \"%.*s\" are not supported",
                       STR_ARG(type));

    struct buf form = { 0 };
    http_form_add(&form, "client_id", auth_json_text(a, file, "client_id"));
    http_form_add(&form, "client_secret", auth_json_text(a, file, "client_secret"));
    http_form_add(&form, "grant_type", STR("refresh_token"));
    http_form_add(&form, "refresh_token", auth_json_text(a, file, "refresh_token"));
    next->body = arena_str_take(a, &form);
    return true;
}

enum auth_step google_token_start(struct google_exchange *x, const struct auth_env *env,
                                  const struct google_identity *identity,
                                  const struct http_client_config *http, struct auth_request *next,
                                  struct err *err)
{
    struct str text = identity->credentials;
    *x = (struct google_exchange){ 0 };
    if (text.n == 0 && !find_file(env, identity->credentials_file, &text, err)) {
        err_wrap(err, "error finding default Google credentials");
        return AUTH_FAILED;
    }
    if (text.n == 0) {
        request_from_metadata(env->arena, identity->scope, next);
        return AUTH_SEND_REQUEST;
    }

    enum auth_step step = AUTH_FAILED;
    json_t *file = auth_json_parse(text, err);
    if (file && request_with_account(env, file, identity->scope, http, next, err))
        step = AUTH_SEND_REQUEST;
    json_decref(file);

    if (step == AUTH_FAILED)
        err_wrap(err, "error reading Google credentials");
    return step;
}

enum auth_step google_token_resume(struct google_exchange *x, const struct auth_env *env,
                                   const struct auth_response *response, struct auth_request *next,
                                   struct err *err)
{
    (void)next;
    return oauth_parse_json(env->arena, response, &x->token, err) ? AUTH_DONE : AUTH_FAILED;
}
