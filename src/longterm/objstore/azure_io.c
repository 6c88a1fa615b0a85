/* The Azure Blob Storage provider. A multipart upload needs no start or abort request, because
 * Azure discards uncommitted blocks. */
#include "longterm/objstore/sending_int.h"

#include "base/mem.h"
#include "io/os/clock_io.h"

#define PART_BYTES ((size_t)8 << 20)

struct azure_bucket {
    struct rest_bucket rest;
    const struct azure_config *config;
    struct arena arena;
    struct azure_target target;
    struct azuread_identity identity;
    struct azuread_config entra;
};

static struct azure_bucket *azure_of(struct rest_bucket *r)
{
    return container_of(r, struct azure_bucket, rest);
}

static bool build_request(struct rest_bucket *rest, struct arena *arena,
                          const struct rest_operation *op, struct rest_request *out,
                          struct err *err)
{
    return azure_request(arena, &azure_of(rest)->target, clock_wall(), op, out, err);
}

/* Creates the container if it is missing. Status 403 is tolerated because the credentials may cover
 * only the blobs, and 409 because another client may have just created it. */
static bool make_container(struct rest_bucket *rest, struct arena *arena)
{
    struct rest_operation op = { .method = "GET", .query = STR("restype=container") };
    struct rest_response response;
    struct err ignored;
    if (!azure_of(rest)->config->storage_create_container ||
        rest_send(rest, arena, &op, &response, &ignored) || response.status == 403)
        return true;
    op.method = "PUT";
    return response.status == 404 &&
           (rest_send(rest, arena, &op, &response, &ignored) || response.status == 409);
}

static bool list_page(struct rest_bucket *rest, struct arena *arena, struct str dir, bool recursive,
                      bucket_visit *visit, void *arg, struct str *after, struct err *err)
{
    const struct rest_operation op = { .method = "GET",
                                       .query = azure_list_query(arena, dir, recursive, *after) };
    struct rest_response response;
    return rest_send(rest, arena, &op, &response, err) &&
           azure_list_page(arena, response.body, visit, arg, after, err);
}

static struct str part_query(struct rest_upload *upload, size_t i)
{
    return azure_part_query(&upload->arena, i);
}

static bool join_parts(struct rest_bucket *rest, struct rest_upload *upload, struct err *err)
{
    const struct rest_operation op = { .method = "PUT",
                                       .name = upload->name,
                                       .query = STR("comp=blocklist"),
                                       .body = azure_join_body(&upload->arena, upload->count) };
    return rest_send(rest, &upload->arena, &op, NULL, err);
}

static void azure_free(struct rest_bucket *rest)
{
    struct azure_bucket *azure = azure_of(rest);
    arena_deinit(&azure->arena);
    mem_free(azure);
}

static const struct rest_provider provider = {
    .prepare = make_container,
    .request = build_request,
    .list_page = list_page,
    .part_query = part_query,
    .join_parts = join_parts,
    .free = azure_free,
};

/* Creates the credential provider for a service principal, a managed identity or the default
 * credential chain. */
static struct bucket_credentials *bearer_of(struct azure_bucket *azure, struct fs *fs)
{
    const struct azure_config *config = azure->config;
    azure->identity =
        (struct azuread_identity){ .client_id = config->client_id.n ? config->client_id
                                                                    : config->user_assigned_id,
                                   .tenant_id = config->az_tenant_id,
                                   .client_secret = config->client_secret };
    azure->entra.scope = STR("https://storage.azure.com/.default");
    if (config->client_id.n)
        azure->entra.oauth = &azure->identity;
    else if (config->user_assigned_id.n)
        azure->entra.managed_identity = &azure->identity;
    else
        azure->entra.sdk = &azure->identity;
    return bucket_credentials_new((struct credential_source){ .azure = &azure->entra },
                                  azure->rest.blocking, fs);
}

struct bucket *azure_bucket_new(const struct azure_config *config, struct fs *fs,
                                struct str user_agent, struct err *err)
{
    const struct azure_pipeline_config *pipeline = &config->pipeline_config;
    struct azure_bucket *azure = MEM_NEW(struct azure_bucket);
    azure->config = config;
    arena_init(&azure->arena, ARENA_NO_LIMIT);
    if (!azure_target_from_config(&azure->arena, config, &azure->target, err)) {
        azure_free(&azure->rest);
        return NULL;
    }

    rest_bucket_init(&azure->rest, &provider, &config->http_config, user_agent);
    azure->rest.part_bytes = PART_BYTES;
    azure->rest.retries = pipeline->max_tries ? pipeline->max_tries : config->max_retries;
    azure->rest.pause_first_ms = pipeline->retry_delay_ms;
    azure->rest.pause_max_ms = pipeline->max_retry_delay_ms;
    if (pipeline->try_timeout_ms)
        azure->rest.timeout_ms = pipeline->try_timeout_ms;
    if (!azure->target.key.n && !azure->target.sas.n)
        azure->rest.bearer = bearer_of(azure, fs);
    return &azure->rest.base;
}
