/* Defines and validates the fields of the `sigv4` configuration section. */
#include "io/auth/sigv4_config.h"

#include "base/utf8.h"

static const struct bind sigv4_fields[] = {
    BIND_STR(struct sigv4_config, region, "region", "AWS region; else that of the environment."),
    BIND_STR(struct sigv4_config, access_key, "access_key",
             "Key identifier; else the default credentials chain."),
    BIND_SECRET(struct sigv4_config, secret_key, "secret_key", "Secret key."),
    BIND_STR(struct sigv4_config, profile, "profile",
             "Named profile of the shared credentials file."),
    BIND_STR(struct sigv4_config, role_arn, "role_arn", "Role to assume."),
    BIND_STR(struct sigv4_config, external_id, "external_id",
             "External identifier for assuming the role."),
    BIND_STR(struct sigv4_config, session_name, "session_name",
             "Name of the role's session, which appears in AWS audit logs."),
    BIND_STR_MAP(struct sigv4_config, tags, "tags", "Tags of the role's session."),
    BIND_BOOL(struct sigv4_config, use_fips_sts_endpoint, "use_fips_sts_endpoint",
              "Use the FIPS endpoint of STS."),
    BIND_STR(struct sigv4_config, service_name, "service_name",
             "Service that requests are signed for."),
};

/* The limits of AssumeRole, from the AWS STS API reference. */
enum { SESSION_NAME_MIN = 2, SESSION_NAME_MAX = 64, TAG_KEY_MAX = 128, TAG_VALUE_MAX = 256 };

static bool is_session_name(struct str name)
{
    for (size_t i = 0; i < name.n; i++)
        if (!ascii_is_alnum(name.p[i]) && str_find_byte(STR("_+=,.@-"), name.p[i]) == STR_NPOS)
            return false;
    return name.n >= SESSION_NAME_MIN && name.n <= SESSION_NAME_MAX;
}

static bool check_session(const struct sigv4_config *config, struct err *err)
{
    const char *key = config->session_name.n ? "session_name" : "tags";
    if (config->role_arn.n == 0 && (config->session_name.n || config->tags.n))
        return err_set_key(err, key, "%s can only be used with role_arn", key);
    if (config->session_name.n && !is_session_name(config->session_name))
        return err_set_key(
            err, "session_name",
            "session_name must consist of %d to %d letters, digits or any of _+=,.@-",
            SESSION_NAME_MIN, SESSION_NAME_MAX);

    for (size_t i = 0; i < config->tags.n; i++) {
        const struct str_pair tag = config->tags.v[i];
        if (tag.key.n == 0 || utf8_count(tag.key) > TAG_KEY_MAX ||
            utf8_count(tag.value) > TAG_VALUE_MAX)
            return err_set_key(err, "tags",
                               "tag %s needs a key of 1 to %d characters and a value of at most %d",
                               bind_quote(tag.key).text, TAG_KEY_MAX, TAG_VALUE_MAX);
    }
    return true;
}

static bool sigv4_check(struct binding *binding, void *object, struct err *err)
{
    const struct sigv4_config *config = object;
    (void)binding;
    if ((config->access_key.n == 0) != (config->secret_key.n == 0))
        return err_set(err, ERR_INVALID,
                       "must provide a AWS SigV4 Access key and Secret Key if credentials are "
                       "specified in the SigV4 config");
    if (config->external_id.n && config->role_arn.n == 0)
        return err_set_key(err, "external_id", "external_id can only be used with role_arn");
    return check_session(config, err);
}

const struct bind_type sigv4_config_bind =
    BIND_TYPE(struct sigv4_config, sigv4_fields, .title = "sigv4", .check = sigv4_check);
