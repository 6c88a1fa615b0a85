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
    struct azure_target place;
    struct azuread_identity identity;
    struct azuread_config entra;
};

static struct azure_bucket *azure_of(struct rest_bucket *r)
{
    return container_of(r, struct azure_bucket, rest);
}

static bool request(struct rest_bucket *r, struct arena *a, const struct rest_operation *op,
                    struct rest_request *out, struct err *err)
{
    return azure_request(a, &azure_of(r)->place, clock_wall(), op, out, err);
}

/* Creates the container if it is missing. Status 403 is tolerated because the credentials may cover
 * only the blobs, and 409 because another client may have just created it. */
static bool make_container(struct rest_bucket *r, struct arena *a)
{
    struct rest_operation op = { .method = "GET", .query = STR("restype=container") };
    struct rest_response response;
    struct err ignored;
    if (!azure_of(r)->config->storage_create_container ||
        rest_send(r, a, &op, &response, &ignored) || response.status == 403)
        return true;
    op.method = "PUT";
    return response.status == 404 &&
           (rest_send(r, a, &op, &response, &ignored) || response.status == 409);
}

static bool list_page(struct rest_bucket *r, struct arena *a, struct str dir, bool recursive,
                      bucket_visit *visit, void *arg, struct str *after, struct err *err)
{
    const struct rest_operation op = { .method = "GET",
                                       .query = azure_list_query(a, dir, recursive, *after) };
    struct rest_response response;
    return rest_send(r, a, &op, &response, err) &&
           azure_list_page(a, response.body, visit, arg, after, err);
}

static struct str part_query(struct rest_upload *u, size_t i)
{
    return azure_part_query(&u->arena, i);
}

static bool join_parts(struct rest_bucket *r, struct rest_upload *u, struct err *err)
{
    const struct rest_operation op = { .method = "PUT",
                                       .name = u->name,
                                       .query = STR("comp=blocklist"),
                                       .body = azure_join_body(&u->arena, u->count) };
    return rest_send(r, &u->arena, &op, NULL, err);
}

static void azure_free(struct rest_bucket *r)
{
    struct azure_bucket *z = azure_of(r);
    arena_deinit(&z->arena);
    mem_free(z);
}

static const struct rest_provider provider = {
    .settle = make_container,
    .request = request,
    .list_page = list_page,
    .part_query = part_query,
    .join_parts = join_parts,
    .free = azure_free,
};

/* Creates the credential provider for a service principal, a managed identity or the default credential
 * chain. */
static struct bucket_credentials *bearer_of(struct azure_bucket *z, struct fs *fs)
{
    const struct azure_config *c = z->config;
    z->identity =
        (struct azuread_identity){ .client_id = c->client_id.n ? c->client_id : c->user_assigned_id,
                                   .tenant_id = c->az_tenant_id,
                                   .client_secret = c->client_secret };
    z->entra.scope = STR("https://storage.azure.com/.default");
    if (c->client_id.n)
        z->entra.oauth = &z->identity;
    else if (c->user_assigned_id.n)
        z->entra.managed_identity = &z->identity;
    else
        z->entra.sdk = &z->identity;
    return bucket_credentials_new((struct credential_source){ .azure = &z->entra },
                                  z->rest.blocking, fs);
}

struct bucket *azure_bucket_new(const struct azure_config *c, struct fs *fs, struct str user_agent,
                                struct err *err)
{
    const struct azure_pipeline_config *tries = &c->pipeline_config;
    struct azure_bucket *z = MEM_NEW(struct azure_bucket);
    z->config = c;
    arena_init(&z->arena, ARENA_NO_LIMIT);
    if (!azure_target_from_config(&z->arena, c, &z->place, err)) {
        azure_free(&z->rest);
        return NULL;
    }

    rest_bucket_init(&z->rest, &provider, &c->http_config, user_agent);
    z->rest.part_bytes = PART_BYTES;
    z->rest.retries = tries->max_tries ? tries->max_tries : c->max_retries;
    z->rest.pause_first_ms = tries->retry_delay_ms;
    z->rest.pause_max_ms = tries->max_retry_delay_ms;
    if (tries->try_timeout_ms)
        z->rest.timeout_ms = tries->try_timeout_ms;
    if (!z->place.key.n && !z->place.sas.n)
        z->rest.bearer = bearer_of(z, fs);
    return &z->rest.base;
}
