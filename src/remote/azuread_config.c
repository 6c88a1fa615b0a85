/* Parses and validates the azuread section of remote_write. The five authentication methods share
 * one struct, and each exposes only its own keys. */
#include "remote/remote_config_int.h"

#include "base/crypto/ids.h"

#define FIELD(kind_, field_, doc_) kind_(struct azuread_identity, field_, #field_, doc_)

#define CLIENT_ID FIELD(BIND_STR, client_id, "Client ID of the application or identity.")
#define TENANT_ID FIELD(BIND_STR, tenant_id, "ID of the Microsoft Entra tenant.")

#define IDENTITY(name_, ...)                                                                       \
    static const struct bind name_##_fields[] = { __VA_ARGS__ };                                   \
    static const struct bind_type name_##_bind = BIND_TYPE(struct azuread_identity, name_##_fields)

IDENTITY(managed, CLIENT_ID);
IDENTITY(workload, CLIENT_ID, TENANT_ID,
         FIELD(BIND_STR, token_file_path,
               "Path of the federated token. The default is "
               "/var/run/secrets/azure/tokens/azure-identity-token."));
IDENTITY(oauth, CLIENT_ID, FIELD(BIND_SECRET, client_secret, "Secret."), TENANT_ID);
IDENTITY(sdk, TENANT_ID);
IDENTITY(certificate, CLIENT_ID, TENANT_ID,
         FIELD(BIND_STR, certificate_path, "File of the certificate."),
         FIELD(BIND_STR, certificate_key_path,
               "File that contains the private key of the certificate."),
         BIND_SECRET(struct azuread_identity, certificate_password, "certificate_password",
                     "Password of the file.",
                     .inactive = "only unencrypted PEM files are supported"),
         FIELD(BIND_BOOL, send_certificate_chain, "Send the chain with the assertion."));

static const struct bind azuread_fields[] = {
    BIND_POINTER(struct azuread_config, managed_identity, "managed_identity", "Managed identity.",
                 &managed_bind),
    BIND_POINTER(struct azuread_config, workload_identity, "workload_identity",
                 "Workload identity.", &workload_bind),
    BIND_POINTER(struct azuread_config, oauth, "oauth", "Application with a secret.", &oauth_bind),
    BIND_POINTER(struct azuread_config, sdk, "sdk", "Default chain of the SDK.", &sdk_bind),
    BIND_POINTER(struct azuread_config, certificate, "certificate",
                 "Application with a certificate.", &certificate_bind),
    BIND_STR(struct azuread_config, cloud, "cloud", "AzurePublic, AzureGovernment or AzureChina."),
    BIND_STR(struct azuread_config, scope, "scope", "Scope of the token."),
};

static bool require_field(struct str value, const char *method, const char *key, struct err *err)
{
    return value.n || err_set(err, ERR_INVALID,
                              "must provide an Azure %s %s in the Azure AD config", method, key);
}

static bool check_uuid(struct str value, const char *method, const char *key, struct err *err)
{
    return uuid_valid(value) ||
           err_set(err, ERR_INVALID, "the provided Azure %s %s is invalid", method, key);
}

static bool check_identity(struct azuread_config *config, struct err *err)
{
    struct azuread_identity *identity = config->managed_identity;
    if (identity)
        return identity->client_id.n == 0 ||
               check_uuid(identity->client_id, "Managed Identity", "client_id", err);

    identity = config->workload_identity;
    if (identity) {
        if (identity->token_file_path.n == 0)
            identity->token_file_path = STR("/var/run/secrets/azure/tokens/azure-identity-token");
        return require_field(identity->client_id, "Workload Identity", "client_id", err) &&
               require_field(identity->tenant_id, "Workload Identity", "tenant_id", err) &&
               check_uuid(identity->client_id, "Workload Identity", "client_id", err) &&
               check_uuid(identity->tenant_id, "Workload Identity", "tenant_id", err);
    }

    identity = config->oauth;
    if (identity)
        return require_field(identity->client_id, "OAuth", "client_id", err) &&
               require_field(identity->client_secret, "OAuth", "client_secret", err) &&
               require_field(identity->tenant_id, "OAuth", "tenant_id", err) &&
               check_uuid(identity->client_id, "OAuth", "client_id", err);

    identity = config->certificate;
    if (identity)
        return require_field(identity->client_id, "Certificate", "client_id", err) &&
               require_field(identity->tenant_id, "Certificate", "tenant_id", err) &&
               require_field(identity->certificate_path, "Certificate", "certificate_path", err) &&
               check_uuid(identity->client_id, "Certificate", "client_id", err);
    return true;
}

static bool scope_is_valid(struct str scope)
{
    for (size_t i = 0; i < scope.n; i++)
        if (!ascii_is_alnum(scope.p[i]) &&
            str_find_byte(STR("_ \t\n\f\r:/.-"), scope.p[i]) == STR_NPOS)
            return false;
    return true;
}

static bool azuread_check(struct binding *binding, void *object, struct err *err)
{
    struct azuread_config *config = object;
    (void)binding;
    const struct azuread_identity *const identities[] = { config->managed_identity,
                                                          config->workload_identity, config->oauth,
                                                          config->sdk, config->certificate };
    size_t methods = 0;
    for (size_t i = 0; i < ARRAY_LEN(identities); i++)
        if (identities[i])
            methods++;

    if (config->cloud.n == 0)
        config->cloud = STR("AzurePublic");
    if (!str_eq(config->cloud, STR("AzurePublic")) &&
        !str_eq(config->cloud, STR("AzureGovernment")) && !str_eq(config->cloud, STR("AzureChina")))
        return err_set_key(err, "cloud", "must provide a cloud in the Azure AD config");

    if (methods == 0)
        return err_set(err, ERR_INVALID,
                       "must provide an Azure Managed Identity, Azure Workload Identity, Azure "
                       "OAuth, Azure Certificate or "
                       "Azure SDK in the Azure AD config");
    if (methods > 1)
        return err_set(err, ERR_INVALID,
                       "cannot provide multiple authentication methods in the Azure AD config");

    return check_identity(config, err) &&
           (scope_is_valid(config->scope) ||
            err_set_key(err, "scope", "the provided scope contains invalid characters"));
}

const struct bind_type azuread_config_bind =
    BIND_TYPE(struct azuread_config, azuread_fields, .title = "azuread", .check = azuread_check);
