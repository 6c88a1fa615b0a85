/* The lifetime of a snapshot, and what both components need to show or walk their sections. */
#include "config/config.h"

#include "base/bytes.h"
#include "base/crypto/hash.h"
#include "base/mem.h"
#include "model/timezone.h"

static void config_free(struct config *config)
{
    bind_cleanups_run(config->cleanups);
    zone_release(config->local_zone);
    config_variables_deinit(&config->variables);
    for (size_t i = 0; i < config->sources_count; i++)
        yaml_doc_deinit(&config->sources[i].doc);
    arena_deinit(&config->arena);
    mem_free(config);
}

const struct config *config_retain(const struct config *config)
{
    struct config *counted = discard_const(config);
    if (counted)
        refcount_retain(&counted->refs);
    return config;
}

void config_release(const struct config *config)
{
    struct config *counted = discard_const(config);
    if (counted && refcount_release(&counted->refs))
        config_free(counted);
}

void config_owner_retain(void *config)
{
    config_retain(config);
}

void config_owner_release(void *config)
{
    config_release(config);
}

const struct bind *config_find_entry(const struct bind_type *type, struct str key)
{
    for (const struct bind *entry = type->fields; entry < type->fields + type->fields_count;
         entry++) {
        const struct bind *inlined =
            entry->kind == BIND_KIND_INLINE ? config_find_entry(entry->type, key) : NULL;
        if (inlined)
            return inlined;
        if (str_eq(str_c(entry->key), key))
            return entry;
    }
    return NULL;
}

/* Appends text and masks the passwords of URLs. Dozens of plain string fields may hold a URL, so
 * the finished dump is scanned instead of each field. */
static void append_without_passwords(struct buf *out, struct str text)
{
    for (;;) {
        size_t at = str_find(text, STR("://"));
        if (at == STR_NPOS)
            break;

        size_t begin = at + strlen("://"), end = begin;
        while (end < text.n && !strchr("/?# \n", text.p[end]))
            end++;

        struct str authority = str_sub(text, begin, end - begin);
        size_t colon = str_find_byte(authority, ':'), host = str_rfind_byte(authority, '@');
        bool has_password = host != STR_NPOS && colon < host;
        buf_append(out, text.p, has_password ? begin + colon : begin);
        buf_c(out, has_password ? ":xxxxx" : "");
        text = str_from(text, has_password ? begin + host : begin);
    }
    buf_str(out, text);
}

void config_write(struct buf *out, const struct bind_type *type, const void *object)
{
    struct buf text = { 0 };
    bind_write(&text, type, object);
    append_without_passwords(out, buf_view(&text));
    buf_deinit(&text);
}

double config_hash(struct str text)
{
    uint8_t sum[MD5_BYTES];
    hash_md5(text, sum);
    const uint64_t low_48_bits = (UINT64_C(1) << 48) - 1; /* A double represents them exactly. */
    return (double)(get_le64(sum) & low_48_bits);
}
