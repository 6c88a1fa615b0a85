/* Credentials: RFC 7617 and AWS Signature Version 4. */
#include "io/auth/auth.h"

#include "base/base64.h"
#include "base/clock.h"
#include "base/crypto/hash.h"
#include "base/mem.h"
#include "base/yaml/bind.h"

#include <string.h>

void http_basic_write(struct buf *out, struct str user, struct str password)
{
    struct buf pair = { 0 };
    buf_str(&pair, user);
    buf_byte(&pair, ':');
    buf_str(&pair, password);
    buf_c(out, "Basic ");
    base64_encode(buf_view(&pair), BASE64_STD, out);
    explicit_bzero(pair.p, pair.n);
    buf_deinit(&pair);
}

bool http_basic_parse(struct arena *arena, struct str value, struct str *user, struct str *password)
{
    const struct str scheme = STR("Basic ");
    if (!str_eq_nocase(str_sub(value, 0, scheme.n), scheme))
        return false;
    struct buf plain = { 0 };
    struct str pair = STR_EMPTY;
    if (base64_decode(str_from(value, scheme.n), BASE64_STD, &plain)) {
        char *copy = arena_try_alloc(arena, plain.n + 1);
        if (copy)
            pair = str_of(memcpy(copy, plain.p, plain.n), plain.n);
    }
    explicit_bzero(plain.p, plain.capacity); /* Erase the password from the heap. */
    buf_deinit(&plain);
    size_t colon = str_find_byte(pair, ':');
    if (colon == STR_NPOS)
        return false;

    *user = str_sub(pair, 0, colon);
    *password = str_from(pair, colon + 1);
    return true;
}

/* ---- Signature Version 4 ---- */

static int compare_params(const void *a, const void *b)
{
    const struct http_param *left = a, *right = b;
    int order = str_cmp(left->name, right->name);
    return order ? order : str_cmp(left->value, right->value);
}

static void canonical_query(struct arena *arena, struct buf *out, struct str query)
{
    struct http_params params;
    http_params_parse(arena, query, &params);
    mem_sort(params.v, params.n, sizeof *params.v, compare_params);
    for (size_t i = 0; i < params.n; i++) {
        if (i)
            buf_byte(out, '&');
        http_uri_encode(out, params.v[i].name, /*path=*/false);
        buf_byte(out, '=');
        http_uri_encode(out, params.v[i].value, /*path=*/false);
    }
}

/* Appends value trimmed, with each run of spaces collapsed to one. */
static void canonical_value(struct buf *out, struct str value)
{
    value = str_trim(value);
    for (size_t i = 0; i < value.n; i++)
        if (value.p[i] != ' ' || value.p[i - 1] != ' ')
            buf_byte(out, value.p[i]);
}

static void hmac(const uint8_t key[SHA256_BYTES], struct str text, uint8_t out[SHA256_BYTES])
{
    hmac_sha256(str_of((const char *)key, SHA256_BYTES), text, out);
}

/* Returns the host to sign, without the port if that is the scheme's default. */
static struct str signed_host(struct arena *arena, const struct http_url *url)
{
    struct str port = http_url_port(url);
    bool is_default_port = (str_eq(url->scheme, STR("http")) && str_eq(port, STR("80"))) ||
                           (str_eq(url->scheme, STR("https")) && str_eq(port, STR("443")));
    return is_default_port ? arena_str(arena, str_sub(url->host, 0, url->host.n - port.n - 1))
                           : url->host;
}

size_t sigv4_sign(struct arena *arena, const struct sigv4_request *req,
                  const struct sigv4_credentials *cred, struct http_header *out)
{
    size_t out_count = 0;
    bool is_s3 = str_eq(req->service, STR("s3"));
    struct civil utc;
    civil_from_unix(req->now.s, /*ns=*/0, /*offset_s=*/0, &utc);
    struct str date = arena_printf(arena, "%04d%02d%02d", (int)utc.year, utc.month, utc.day);
    struct str stamp =
        arena_printf(arena, "%.*sT%02d%02d%02dZ", STR_ARG(date), utc.hour, utc.minute, utc.second);
    struct buf body_hash = { 0 };
    if (req->body_sha256.n)
        buf_str(&body_hash, req->body_sha256);
    else
        hash_sha256_hex(req->body, &body_hash);
    struct str payload = arena_str_take(arena, &body_hash);

    out[out_count++] = (struct http_header){ STR("X-Amz-Date"), stamp };
    if (is_s3)
        out[out_count++] = (struct http_header){ STR("X-Amz-Content-Sha256"), payload };
    if (cred->session_token.n)
        out[out_count++] = (struct http_header){ STR("X-Amz-Security-Token"), cred->session_token };

    size_t signed_count = 0, capacity = req->headers_count + out_count + 1;
    struct str_pair *signed_headers = arena_alloc_array(arena, capacity, sizeof *signed_headers);
    signed_headers[signed_count++] = (struct str_pair){ STR("host"), signed_host(arena, req->url) };

    for (size_t i = 0; i < req->headers_count; i++)
        signed_headers[signed_count++] =
            (struct str_pair){ arena_lower(arena, req->headers[i].name), req->headers[i].value };
    for (size_t i = 0; i < out_count; i++)
        signed_headers[signed_count++] =
            (struct str_pair){ arena_lower(arena, out[i].name), out[i].value };
    str_map_sort(signed_headers, signed_count);

    /* Build the canonical request. Every service except S3 encodes the path a second time. */
    struct buf names = { 0 }, canonical = { 0 }, path = { 0 };
    buf_str(&canonical, req->method);
    buf_byte(&canonical, '\n');
    http_url_escaped_path(&path, req->url);
    if (path.n == 0)
        buf_byte(&path, '/');
    if (is_s3)
        buf_str(&canonical, buf_view(&path));
    else
        http_uri_encode(&canonical, buf_view(&path), /*path=*/true);
    buf_byte(&canonical, '\n');
    canonical_query(arena, &canonical, req->url->raw_query);
    buf_byte(&canonical, '\n');

    for (size_t i = 0; i < signed_count; i++) {
        buf_printf(&names, "%s%.*s", i ? ";" : "", STR_ARG(signed_headers[i].key));
        buf_str(&canonical, signed_headers[i].key);
        buf_byte(&canonical, ':');
        canonical_value(&canonical, signed_headers[i].value);
        buf_byte(&canonical, '\n');
    }

    buf_printf(&canonical, "\n%.*s\n%.*s", STR_ARG(buf_view(&names)), STR_ARG(payload));

    struct str scope = arena_printf(arena, "%.*s/%.*s/%.*s/aws4_request", STR_ARG(date),
                                    STR_ARG(req->region), STR_ARG(req->service));
    struct buf to_sign = { 0 };
    buf_printf(&to_sign, "AWS4-HMAC-SHA256\n%.*s\n%.*s\n", STR_ARG(stamp), STR_ARG(scope));
    hash_sha256_hex(buf_view(&canonical), &to_sign);

    /* The first four steps derive the signing key, and the last one makes the signature. */
    uint8_t digest[SHA256_BYTES];
    struct str secret = arena_printf(arena, "AWS4%.*s", STR_ARG(cred->secret_key));
    hmac_sha256(secret, date, digest);
    hmac(digest, req->region, digest);
    hmac(digest, req->service, digest);
    hmac(digest, STR("aws4_request"), digest);
    hmac(digest, buf_view(&to_sign), digest);

    struct buf value = { 0 };
    buf_printf(&value, "AWS4-HMAC-SHA256 Credential=%.*s/%.*s, SignedHeaders=%.*s, Signature=",
               STR_ARG(cred->access_key), STR_ARG(scope), STR_ARG(buf_view(&names)));
    hex_encode(str_of((const char *)digest, sizeof digest), &value);
    out[out_count++] = (struct http_header){ STR("Authorization"), arena_str_take(arena, &value) };
    ASSERT(out_count <= SIGV4_HEADERS_MAX);
    buf_deinit(&to_sign);
    buf_deinit(&canonical);
    buf_deinit(&names);
    buf_deinit(&path);
    return out_count;
}
