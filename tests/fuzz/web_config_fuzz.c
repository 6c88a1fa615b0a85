/* Fuzzes the web configuration, the access file, and the identification of a client under an
 * accepted policy. The first line of the input is the value of the request's headers, and the rest
 * is the file. */
#include "io/http/web_config.h"

#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str text = str_of((const char *)data, size), value = STR_EMPTY;
    struct arena arena;
    struct web_config config;
    struct err err = { 0 };
    arena_init(&arena, ARENA_NO_LIMIT);
    (void)str_split(&text, '\n', &value);

    if (web_config_parse(&arena, text, STR("/"), NULL, &config, &err)) {
        const struct http_header headers[] = { { STR("Authorization"), value },
                                               { STR("Origin"), value },
                                               { STR("User"), value },
                                               { STR("Groups"), value } };
        const struct http_request req = { .headers = headers,
                                          .headers_count = ARRAY_LEN(headers),
                                          .peer = STR("10.0.0.1:1"),
                                          .arena = &arena };
        struct access access = { .policy = &config.access };
        (void)access_is_cross_site(&access, &req, STR_EMPTY);

        if (config.access.control) {
            const enum access_result result =
                access_identify(&config.access, &req, (struct str_list){ 0 }, &access.identity);
            ASSERT(result == ACCESS_IDENTIFIED ? access.identity.name.n > 0
                                               : access.identity.roles == 0);
        }
    }

    struct web_access_file file;
    struct web_config combined = { 0 };
    if (web_access_file_parse(&arena, text, NULL, &file, &err) &&
        web_config_add_access_file(&arena, &combined, &file, NULL, &err))
        ASSERT(combined.users.n == file.users.n);
    arena_deinit(&arena);
    return 0;
}
