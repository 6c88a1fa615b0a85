/* Builds HTTP requests from scenario steps and prints the responses; see visit.h. */
#include "lib/visit.h"

#include "base/mem.h"
#include "base/wire/gzip.h"
#include "base/wire/snappy.h"
#include "base/wire/varint.h"
#include "lib/pb_text.h"
#include "lib/scenario.h"

#include <jansson.h>
#include <stdlib.h>

#define HEADERS_MAX     8
#define PIECE_BYTES_MAX (66 * 1024)
#define FIRST_NAME      3 /* behind verb, target and bar */

static void finish(struct api_call *c)
{
    ((struct visit *)c->carrier)->finished++;
}

static struct str body_of(struct str text)
{
    struct buf packed = { 0 };
    struct str plain = scenario_has("pb") ? pb_of_text(text) : str_trim(text);
    if (scenario_has("snappy"))
        snappy_encode(plain, &packed);
    else if (scenario_has("gzip"))
        gzip_encode(plain, 1, &packed);
    else
        return plain;
    return arena_str_take(scenario_arena(), &packed);
}

struct api_call visit_begin(struct visit *v)
{
    struct api_call c = { .req = &v->req, .res = &v->res, .carrier = v, .finish = finish };
    struct str target = scenario_word(1), path = str_sub(target, 0, str_find_byte(target, '?')),
               rest = scenario_more(), name, value;
    struct http_header *headers = arena_alloc_array(scenario_arena(), HEADERS_MAX, sizeof *headers);
    size_t n = 0;
    while (rest.n && rest.p[0] >= 'A' && rest.p[0] <= 'Z' && str_split(&rest, '\n', &value) &&
           str_split(&value, ':', &name)) {
        assert_true(n < HEADERS_MAX);
        headers[n++] = (struct http_header){ name, str_trim(value) };
    }
    *v = (struct visit){ .req = { .method = scenario_word(0),
                                  .target = target,
                                  .path = path,
                                  .query = str_from(target, path.n + 1),
                                  .headers = headers,
                                  .headers_count = n,
                                  .body = body_of(rest),
                                  .peer = STR("127.0.0.1:1"),
                                  .arena = &v->arena } };
    arena_init(&v->arena, ARENA_NO_LIMIT);
    http_request_params(&v->req, &c.params);
    return c;
}

/* ---- Printing selected JSON members ---- */

struct picking {
    struct buf line;
    uint64_t in_line; /* a bit for each word */
    size_t names, alias, counted;
};

static void end_line(struct picking *p)
{
    if (p->line.n)
        scenario_print("%s", p->line.p + 1);
    buf_reset(&p->line);
    p->in_line = 0;
}

/* Prints a member. A new line starts if the current line already has a member of this name. */
static void pick_member(struct picking *p, size_t word, const json_t *value)
{
    char *dumped = json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY | JSON_REAL_PRECISION(15));
    const char *text = json_is_string(value) ? json_string_value(value) : dumped;
    if (p->names > 1 && (p->in_line >> word & 1))
        end_line(p);
    p->in_line |= UINT64_C(1) << word;
    if (p->names > 1)
        buf_printf(&p->line, " %s=%s", scenario_word(word).p, text);
    else
        buf_printf(&p->line, " %s", text);
    if (scenario_word(p->alias).n)
        scenario_alias(scenario_word(p->alias++), str_c(text));
    free(dumped);
}

static void pick(struct picking *p, json_t *node)
{
    const char *key;
    json_t *value;
    for (size_t i = 0; i < json_array_size(node); i++)
        pick(p, json_array_get(node, i));
    json_object_foreach (node, key, value) {
        size_t word = FIRST_NAME;
        while (word < FIRST_NAME + p->names && !str_eq(scenario_word(word), str_c(key)))
            word++;
        p->counted += scenario_word(FIRST_NAME).p[0] == '#' &&
                      str_eq(str_from(scenario_word(FIRST_NAME), 1), str_c(key));
        if (word < FIRST_NAME + p->names)
            pick_member(p, word, value);
        else
            pick(p, value);
    }
}

static void print_members(struct str body)
{
    struct picking p = { .alias = FIRST_NAME };
    json_error_t why;
    json_t *root = json_loadb(body.p, body.n, JSON_REJECT_DUPLICATES | JSON_DECODE_ANY, &why);
    if (!root)
        fail_msg("%.*s: %s", STR_ARG(scenario_word(1)), why.text);
    while (scenario_word(p.alias).n && scenario_word(p.alias).p[0] != '<')
        p.alias++;
    p.names = p.alias - FIRST_NAME;
    pick(&p, root);
    if (scenario_word(FIRST_NAME).p[0] == '#')
        buf_printf(&p.line, " %zu times %s", p.counted, scenario_word(FIRST_NAME).p + 1);
    end_line(&p);
    buf_deinit(&p.line);
    json_decref(root);
}

/* ---- Printing a complete body ---- */

static void print_text(struct str body)
{
    struct buf b = { 0 };
    for (size_t at; (at = str_find(body, STR("Time\":"))) != STR_NPOS;) {
        buf_str(&b, str_sub(body, 0, at + strlen("Time\":")));
        body = str_from(body, at + strlen("Time\":"));
        size_t n = strspn(body.p, "0123456789.e-");
        if (strspn(body.p, "0123456789-") < n) {
            buf_byte(&b, '~');
            body = str_from(body, n);
        }
    }
    buf_str(&b, body);
    bool ends_line = str_ends(body, STR("\n"));
    if (b.n)
        scenario_print("%.*s%s", (int)(b.n - ends_line), b.p, ends_line ? "\\n" : "");
    buf_deinit(&b);
}

/* Prints messages that are each preceded by a length and a checksum. */
static void print_frames(struct str body, size_t sum_bytes)
{
    for (uint64_t n; uvarint_take(&body, &n); body = str_from(body, sum_bytes + n))
        scenario_print("frame %s", pb_as_text(str_sub(body, sum_bytes, n)));
}

static struct str part_of(struct str body)
{
    body = str_from(body, str_find(body, scenario_option("from")));
    return arena_str(scenario_arena(),
                     scenario_has("until")
                         ? str_trim(str_sub(body, 0, str_find(body, scenario_option("until"))))
                         : body);
}

static struct str whole_body(struct http_response *res)
{
    struct str encoding =
        http_header_get(res->headers, res->headers_count, STR("Content-Encoding"));
    struct buf piece = { 0 }, plain = { 0 };
    struct err err = { 0 };
    bool whole = true;
    for (bool done = !res->pull; !done && whole; buf_reset(&piece)) {
        whole = res->pull(res->pull_arg, &piece, &done);
        assert_true(piece.n <= PIECE_BYTES_MAX);
        buf_str(&res->body, buf_view(&piece));
    }
    buf_deinit(&piece);
    if (res->pull_end)
        res->pull_end(res->pull_arg);
    if (!whole)
        scenario_print("the body is cut off");
    struct str body = arena_str_take(scenario_arena(), &res->body);
    if (encoding.n == 0)
        return body;
    assert_true(str_eq(encoding, STR("gzip")) ? gzip_decode(body, SIZE_MAX, &plain, &err)
                                              : snappy_decode(body, SIZE_MAX, &plain, &err));
    return arena_str_take(scenario_arena(), &plain);
}

void visit_end(struct visit *v)
{
    struct http_response *res = &v->res;
    assert_int_equal(v->finished, 1);
    const struct str body = whole_body(res),
                     type = http_header_get(res->headers, res->headers_count, STR("Content-Type"));
    const bool all = scenario_has("headers"), is_json = str_eq(type, STR("application/json"));
    const bool picks = is_json && res->status == 200 && str_eq(scenario_word(2), STR("|"));
    if (!picks)
        scenario_print("%d%s", res->status, type.n || !body.n ? "" : " without a type");
    for (const struct http_header *h = res->headers; h < res->headers + res->headers_count; h++) {
        if (all && str_eq(h->name, STR("ETag")))
            scenario_alias(STR("<etag>"), h->value);
        if (all || str_eq(h->name, STR("Location")) || str_eq(h->name, STR("Allow")) ||
            (str_eq(h->name, STR("Content-Type")) && !is_json))
            scenario_print("%.*s: %.*s", STR_ARG(h->name), STR_ARG(h->value));
    }
    if (picks)
        print_members(body);
    else if (!all && str_starts(type, STR("application/x-streamed-protobuf")))
        print_frames(body, 4);
    else if (!all && str_starts(type, STR("application/vnd.google.protobuf")))
        print_frames(body, 0);
    else if (!all && str_eq(type, STR("application/x-protobuf")))
        scenario_print("%s", pb_as_text(body));
    else if (!all)
        print_text(part_of(body));
    arena_deinit(&v->arena);
}
