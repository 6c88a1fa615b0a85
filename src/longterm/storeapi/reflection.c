/* Implements gRPC server reflection from the descriptor set that protoc compiles from the files in
 * proto/. A response contains one file, and a client then requests its imports by name. */
#include "longterm/storeapi/reflection.h"

#include "longterm/storeapi/proto.h"
#include "longterm/storeapi/proto/descriptors.h"
#include "longterm/storeapi/proto/reflection.pb-c.h"

#include <pthread.h>

enum { STATUS_INVALID_ARGUMENT = 3, STATUS_NOT_FOUND = 5 };

/* The index is built on first use and is constant afterwards. */
static struct {
    struct arena arena;
    Reflection__Files *encoded;
    Reflection__File **files; /* The names in each of the encoded files. */
    Reflection__Response__Services *services;
} schema;
static pthread_once_t schema_once = PTHREAD_ONCE_INIT;

static void *decode_embedded(const ProtobufCMessageDescriptor *type, struct str bytes)
{
    struct err err;
    void *message = proto_decode(&schema.arena, type, bytes, PROTO_RESPONSE_MEMORY_MAX, &err);
    ASSERT(message);
    return message;
}

static void build_index(void)
{
    struct arena *arena = &schema.arena;
    arena_init(arena, ARENA_NO_LIMIT);
    schema.encoded = decode_embedded(
        &reflection__files__descriptor,
        str_of((const char *)embedded_descriptors_pb, sizeof embedded_descriptors_pb));
    schema.files = arena_alloc_array(arena, schema.encoded->n_files, sizeof(Reflection__File *));

    Reflection__Response__Services *list =
        proto_new(arena, &reflection__response__services__descriptor);
    size_t capacity = 0;
    for (size_t i = 0; i < schema.encoded->n_files; i++) {
        Reflection__File *file =
            decode_embedded(&reflection__file__descriptor, proto_to_str(schema.encoded->files[i]));
        schema.files[i] = file;
        for (size_t k = 0; k < file->n_services; k++) {
            const struct str parts[] = { proto_to_str(file->package), STR("."),
                                         proto_to_str(file->services[k]->name) };
            Reflection__Named *service = proto_new(arena, &reflection__named__descriptor);
            service->name = proto_from_str(arena_concat(arena, parts, ARRAY_LEN(parts)));
            ARENA_RESERVE(arena, list->services, capacity, list->n_services + 1);
            list->services[list->n_services++] = service;
        }
    }
    schema.services = list;
}

static bool has_name(Reflection__Named *const *v, size_t n, struct str name)
{
    for (size_t i = 0; i < n; i++)
        if (str_eq(proto_to_str(v[i]->name), name))
            return true;
    return false;
}

/* Returns whether the symbol is a top-level definition of the file or something inside one. */
static bool defines(const Reflection__File *file, struct str symbol)
{
    const struct str package = proto_to_str(file->package);
    if (symbol.n <= package.n || !str_starts(symbol, package) || symbol.p[package.n] != '.')
        return false;

    const struct str rest = str_from(symbol, package.n + 1);
    const struct str name = str_sub(rest, 0, str_find_byte(rest, '.'));
    return has_name(file->messages, file->n_messages, name) ||
           has_name(file->enums, file->n_enums, name) ||
           has_name(file->services, file->n_services, name);
}

/* Returns the encoded file that the request selects, or NULL. */
static ProtobufCBinaryData *find_file(const Reflection__Request *request)
{
    for (size_t i = 0; i < schema.encoded->n_files; i++) {
        const Reflection__File *file = schema.files[i];
        if ((request->selector_case == REFLECTION__REQUEST__SELECTOR_FILE_NAME &&
             str_eq(proto_to_str(request->file_name), proto_to_str(file->name))) ||
            (request->selector_case == REFLECTION__REQUEST__SELECTOR_SYMBOL &&
             defines(file, proto_to_str(request->symbol))))
            return &schema.encoded->files[i];
    }
    return NULL;
}

void store_reflect(struct str bytes, struct buf *out)
{
    Reflection__Response response = REFLECTION__RESPONSE__INIT;
    Reflection__Response__Error error = REFLECTION__RESPONSE__ERROR__INIT;
    Reflection__Files found = REFLECTION__FILES__INIT;
    struct arena arena;
    struct err err;
    pthread_once(&schema_once, build_index);
    arena_init(&arena, ARENA_NO_LIMIT);

    const Reflection__Request *request = proto_decode(&arena, &reflection__request__descriptor,
                                                      bytes, PROTO_REQUEST_MEMORY_MAX, &err);
    found.files = request ? find_file(request) : NULL;
    response.request = proto_from_str(bytes);

    if (request && request->selector_case == REFLECTION__REQUEST__SELECTOR_LIST_SERVICES) {
        response.result_case = REFLECTION__RESPONSE__RESULT_SERVICES;
        response.services = schema.services;
    } else if (found.files) {
        found.n_files = 1;
        response.result_case = REFLECTION__RESPONSE__RESULT_FILES;
        response.files = &found;
    } else {
        error.code = request ? STATUS_NOT_FOUND : STATUS_INVALID_ARGUMENT;
        error.message = proto_from_str(request ? STR("not described here") : err_text(&err));
        response.result_case = REFLECTION__RESPONSE__RESULT_ERROR;
        response.error = &error;
    }

    proto_encode(out, &response.base);
    arena_deinit(&arena);
}
