/* Defines and validates the fields of the `sigv4` configuration section. */
#include "io/auth/sigv4_config.h"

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
    BIND_BOOL(struct sigv4_config, use_fips_sts_endpoint, "use_fips_sts_endpoint",
              "Use the FIPS endpoint of STS."),
    BIND_STR(struct sigv4_config, service_name, "service_name",
             "Service that requests are signed for."),
};

static bool sigv4_check(struct binding *binding, void *object, struct err *err)
{
    const struct sigv4_config *config = object;
    (void)binding;
    if ((config->access_key.n == 0) != (config->secret_key.n == 0))
        return err_set(err, ERR_INVALID,
                       "must provide a AWS SigV4 Access key and Secret Key if credentials are "
                       "specified in the SigV4 config");
    if (config->external_id.n && config->role_arn.n == 0)
        return err_set(err, ERR_INVALID, "external_id can only be used with role_arn");
    return true;
}

const struct bind_type sigv4_config_bind =
    BIND_TYPE(struct sigv4_config, sigv4_fields, .title = "sigv4", .check = sigv4_check);
