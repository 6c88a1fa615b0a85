/* Credentials: RFC 7617 and AWS Signature Version 4. */
#include "io/auth/auth.h"

#include "base/base64.h"
#include "base/clock.h"
#include "base/crypto/hash.h"
#include "base/mem.h"
#include "base/yaml/bind.h"

#include <string.h>

void http_basic_write(struct buf *b, struct str user, struct str password)
{
    struct buf pair = { 0 };
    buf_str(&pair, user);
    buf_byte(&pair, ':');
    buf_str(&pair, password);
    buf_c(b, "Basic ");
    base64_encode(buf_view(&pair), BASE64_STD, b);
    explicit_bzero(pair.p, pair.n);
    buf_deinit(&pair);
}

bool http_basic_parse(struct arena *a, struct str value, struct str *user, struct str *password)
{
    if (value.n < 6 || !str_eq_nocase(str_sub(value, 0, 6), STR("Basic ")))
        return false;
    struct buf plain = { 0 };
    char *p = base64_decode(str_from(value, 6), BASE64_STD, &plain)
                  ? arena_try_alloc(a, plain.n + 1)
                  : NULL;
    struct str pair = p ? str_of(memcpy(p, plain.p, plain.n), plain.n) : STR_EMPTY;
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
    const struct http_param *x = a, *y = b;
    int c = str_cmp(x->name, y->name);
    return c ? c : str_cmp(x->value, y->value);
}

static void canonical_query(struct arena *a, struct buf *b, struct str query)
{
    struct http_params ps;
    http_params_parse(a, query, &ps);
    mem_sort(ps.v, ps.n, sizeof *ps.v, compare_params);
    for (size_t i = 0; i < ps.n; i++) {
        if (i)
            buf_byte(b, '&');
        http_uri_encode(b, ps.v[i].name, false);
        buf_byte(b, '=');
        http_uri_encode(b, ps.v[i].value, false);
    }
}

/* Appends value trimmed, with each run of spaces collapsed to one. */
static void canonical_value(struct buf *b, struct str value)
{
    value = str_trim(value);
    for (size_t i = 0; i < value.n; i++)
        if (value.p[i] != ' ' || value.p[i - 1] != ' ')
            buf_byte(b, value.p[i]);
}

static void hmac(const uint8_t key[SHA256_BYTES], struct str text, uint8_t out[SHA256_BYTES])
{
    hmac_sha256(str_of((const char *)key, SHA256_BYTES), text, out);
}

/* Returns the host to sign, without the port if that is the scheme's default. */
static struct str signed_host(struct arena *a, const struct http_url *u)
{
    struct str port = http_url_port(u);
    bool usual = (str_eq(u->scheme, STR("http")) && str_eq(port, STR("80"))) ||
                 (str_eq(u->scheme, STR("https")) && str_eq(port, STR("443")));
    return usual ? arena_str(a, str_sub(u->host, 0, u->host.n - port.n - 1)) : u->host;
}

size_t sigv4_sign(struct arena *a, const struct sigv4_request *req,
                  const struct sigv4_credentials *cred, struct http_header *out)
{
    size_t out_count = 0;
    bool s3 = str_eq(req->service, STR("s3"));
    struct civil t;
    civil_from_unix(req->now.s, 0, 0, &t);
    struct str date = arena_printf(a, "%04d%02d%02d", (int)t.year, t.month, t.day);
    struct str stamp =
        arena_printf(a, "%.*sT%02d%02d%02dZ", STR_ARG(date), t.hour, t.minute, t.second);
    struct buf body_hash = { 0 };
    if (req->body_sha256.n)
        buf_str(&body_hash, req->body_sha256);
    else
        hash_sha256_hex(req->body, &body_hash);
    struct str payload = arena_str_take(a, &body_hash);

    out[out_count++] = (struct http_header){ STR("X-Amz-Date"), stamp };
    if (s3)
        out[out_count++] = (struct http_header){ STR("X-Amz-Content-Sha256"), payload };
    if (cred->session_token.n)
        out[out_count++] = (struct http_header){ STR("X-Amz-Security-Token"), cred->session_token };

    size_t n = 0, capacity = req->headers_count + out_count + 1;
    struct str_pair *h = arena_alloc_array(a, capacity, sizeof *h);
    h[n++] = (struct str_pair){ STR("host"), signed_host(a, req->url) };

    for (size_t i = 0; i < req->headers_count; i++)
        h[n++] = (struct str_pair){ arena_lower(a, req->headers[i].name), req->headers[i].value };
    for (size_t i = 0; i < out_count; i++)
        h[n++] = (struct str_pair){ arena_lower(a, out[i].name), out[i].value };
    str_map_sort(h, n);

    struct buf names = { 0 }, canonical = { 0 }, path = { 0 };
    buf_str(&canonical, req->method);
    buf_byte(&canonical, '\n');
    http_url_escaped_path(&path, req->url);
    if (path.n == 0)
        buf_byte(&path, '/');
    if (s3)
        buf_str(&canonical, buf_view(&path));
    else
        http_uri_encode(&canonical, buf_view(&path), true);
    buf_byte(&canonical, '\n');
    canonical_query(a, &canonical, req->url->raw_query);
    buf_byte(&canonical, '\n');

    for (size_t i = 0; i < n; i++) {
        buf_printf(&names, "%s%.*s", i ? ";" : "", STR_ARG(h[i].key));
        buf_str(&canonical, h[i].key);
        buf_byte(&canonical, ':');
        canonical_value(&canonical, h[i].value);
        buf_byte(&canonical, '\n');
    }

    buf_printf(&canonical, "\n%.*s\n%.*s", STR_ARG(buf_view(&names)), STR_ARG(payload));

    struct str scope = arena_printf(a, "%.*s/%.*s/%.*s/aws4_request", STR_ARG(date),
                                    STR_ARG(req->region), STR_ARG(req->service));
    struct buf to_sign = { 0 };
    buf_printf(&to_sign, "AWS4-HMAC-SHA256\n%.*s\n%.*s\n", STR_ARG(stamp), STR_ARG(scope));
    hash_sha256_hex(buf_view(&canonical), &to_sign);

    uint8_t k[SHA256_BYTES];
    struct str secret = arena_printf(a, "AWS4%.*s", STR_ARG(cred->secret_key));
    hmac_sha256(secret, date, k);
    hmac(k, req->region, k);
    hmac(k, req->service, k);
    hmac(k, STR("aws4_request"), k);
    hmac(k, buf_view(&to_sign), k);

    struct buf value = { 0 };
    buf_printf(&value, "AWS4-HMAC-SHA256 Credential=%.*s/%.*s, SignedHeaders=%.*s, Signature=",
               STR_ARG(cred->access_key), STR_ARG(scope), STR_ARG(buf_view(&names)));
    hex_encode(str_of((const char *)k, sizeof k), &value);
    out[out_count++] = (struct http_header){ STR("Authorization"), arena_str_take(a, &value) };
    ASSERT(out_count <= SIGV4_HEADERS_MAX);
    buf_deinit(&to_sign);
    buf_deinit(&canonical);
    buf_deinit(&names);
    buf_deinit(&path);
    return out_count;
}
