/* Builds HTTP requests from scenario steps and prints the responses; see visit.h. */
#include "lib/visit.h"

#include "base/mem.h"
#include "base/wire/gzip.h"
#include "base/wire/snappy.h"
#include "base/wire/varint.h"
#include "lib/cut.h"
#include "lib/pb_text.h"
#include "lib/scenario.h"

#include <jansson.h>
#include <stdlib.h>

#define HEADERS_MAX     8
#define CHUNK_BYTES_MAX (66 * 1024)
#define FIRST_NAME_WORD 3 /* The index of NAME in the step `GET /path | NAME...`. */

/* Counts how often the handler completes the request. visit_end() expects exactly once. */
static void finish(struct api_call *call)
{
    ((struct visit *)call->carrier)->finished++;
}

/* Encodes a request body as the options --protobuf, --snappy and --gzip specify. */
static struct str encode_body(struct str text)
{
    struct buf packed = { 0 };
    struct str plain =
        scenario_has("protobuf") ? pb_of_text(scenario_option("protobuf").p, text) : str_trim(text);
    if (scenario_has("snappy"))
        snappy_encode(plain, &packed);
    else if (scenario_has("gzip"))
        gzip_encode(plain, /*level=*/1, &packed);
    else
        return plain;
    return arena_str_take(scenario_arena(), &packed);
}

/* Consumes the leading lines of *text that start with a capital letter, as request headers. */
static void parse_headers(struct str *text, struct http_request *request)
{
    struct http_header *headers = arena_alloc_array(scenario_arena(), HEADERS_MAX, sizeof *headers);
    request->headers = headers;
    while (text->n > 0 && text->p[0] >= 'A' && text->p[0] <= 'Z') {
        struct str line = cut_before(text, "\n");
        const struct str name = cut_before(&line, ":");
        assert_true(request->headers_count < HEADERS_MAX);
        headers[request->headers_count++] = (struct http_header){ name, str_trim(line) };
    }
}

/* The step is `METHOD /path?query`. Its body holds header lines and then the request body. */
struct api_call visit_begin(struct visit *visit)
{
    const struct str target = scenario_word(1);
    struct str query = target;
    const struct str path = cut_before(&query, "?");
    *visit = (struct visit){ .req = { .method = scenario_word(0),
                                      .target = target,
                                      .path = path,
                                      .query = query,
                                      .peer = STR("127.0.0.1:1"),
                                      .arena = &visit->arena } };
    arena_init(&visit->arena, ARENA_NO_LIMIT);

    struct str text = scenario_more();
    parse_headers(&text, &visit->req);
    visit->req.body = encode_body(text);

    struct api_call call = {
        .req = &visit->req, .res = &visit->res, .carrier = visit, .finish = finish
    };
    http_request_params(&visit->req, &call.params);
    return call;
}

/* ---- Printing selected JSON members ---- */

/* The state of a step that prints only some members of a JSON response:
 * - `GET /path | NAME...` prints the members with these names, at any depth.
 * - `GET /path | NAME... <ALIAS>...` also names the values, in order, for later steps.
 * - `GET /path | #NAME` prints how often the member occurs. */
struct selection {
    size_t names_count;
    size_t next_alias_word;
    struct buf line;
    uint64_t names_in_line;  /* One bit for each name. */
    struct str counted_name; /* It is empty unless the step has #NAME. */
    size_t occurrences;
};

/* Prints the collected values, without the space before the first, and starts a new line. */
static void end_line(struct selection *selection)
{
    if (selection->line.n > 0)
        scenario_print("%s", selection->line.p + strlen(" "));
    buf_reset(&selection->line);
    selection->names_in_line = 0;
}

/* Prints the value of a member that the step `GET /path | NAME... <ALIAS>...` selects. With several
 * names, it prints name=value, and a repeated name starts a new line, so that each object of a list
 * gets one line. */
static void print_member(struct selection *selection, size_t name_index, const json_t *value)
{
    char *json = json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY | JSON_REAL_PRECISION(15));
    const char *text = json_is_string(value) ? json_string_value(value) : json;

    if (selection->names_count == 1) {
        buf_printf(&selection->line, " %s", text);
    } else {
        const uint64_t name_bit = UINT64_C(1) << name_index;
        if (selection->names_in_line & name_bit)
            end_line(selection);
        selection->names_in_line |= name_bit;
        buf_printf(&selection->line, " %s=%s", scenario_word(FIRST_NAME_WORD + name_index).p, text);
    }

    /* The next unused <ALIAS> now stands for this value, such as a random silence ID. */
    const struct str alias = scenario_word(selection->next_alias_word);
    if (alias.n > 0) {
        scenario_alias(alias, str_c(text));
        selection->next_alias_word++;
    }
    free(json);
}

/* Searches arrays and objects recursively for the selected members. */
static void search_members(struct selection *selection, json_t *node)
{
    for (size_t i = 0; i < json_array_size(node); i++)
        search_members(selection, json_array_get(node, i));

    const char *key;
    json_t *value;
    json_object_foreach (node, key, value) {
        if (str_eq(selection->counted_name, str_c(key)))
            selection->occurrences++;

        size_t index = 0;
        while (index < selection->names_count &&
               !str_eq(scenario_word(FIRST_NAME_WORD + index), str_c(key)))
            index++;
        if (index < selection->names_count)
            print_member(selection, index, value);
        else
            search_members(selection, value);
    }
}

/* Prints the JSON members that `GET /path | NAME... <ALIAS>...` selects, or the number of
 * occurrences for `GET /path | #NAME`. */
static void print_members(struct str body)
{
    json_error_t error;
    json_t *root = json_loadb(body.p, body.n, JSON_REJECT_DUPLICATES | JSON_DECODE_ANY, &error);
    if (!root)
        fail_msg("%.*s: %s", STR_ARG(scenario_word(1)), error.text);

    size_t word = FIRST_NAME_WORD;
    while (scenario_word(word).n > 0 && !str_starts(scenario_word(word), STR("<")))
        word++;
    struct selection selection = { .names_count = word - FIRST_NAME_WORD, .next_alias_word = word };
    struct str first_name = scenario_word(FIRST_NAME_WORD);
    if (cut_prefix(&first_name, "#"))
        selection.counted_name = first_name;

    search_members(&selection, root);
    if (selection.counted_name.n > 0)
        buf_printf(&selection.line, " %zu times %s", selection.occurrences, first_name.p);
    end_line(&selection);

    buf_deinit(&selection.line);
    json_decref(root);
}

/* ---- Printing a complete body ---- */

/* Replaces the fractional values of JSON members such as "evalTime" with a tilde, because they vary
 * between runs. The text must be NUL-terminated. */
static struct str mask_measured_times(struct str text)
{
    const char *name_end = "Time\":";
    struct buf masked = { 0 };
    while (str_contains(text, str_c(name_end))) {
        buf_str(&masked, cut_before(&text, name_end));
        buf_c(&masked, name_end);

        const size_t number_length = strspn(text.p, "0123456789.e-");
        const size_t integer_length = strspn(text.p, "0123456789-");
        if (integer_length < number_length) {
            buf_byte(&masked, '~');
            text = str_from(text, number_length);
        }
    }
    buf_str(&masked, text);
    return arena_str_take(scenario_arena(), &masked);
}

/* Prints the part of a body that --from and --until select. A final newline is made visible. */
static void print_text(struct str body)
{
    struct str text = str_from(body, str_find(body, scenario_option("from")));
    if (scenario_has("until"))
        text = str_trim(str_sub(text, 0, str_find(text, scenario_option("until"))));
    text = mask_measured_times(arena_str(scenario_arena(), text));

    if (str_ends(text, STR("\n")))
        scenario_print("%.*s\\n", STR_ARG(str_sub(text, 0, text.n - 1)));
    else if (text.n > 0)
        scenario_print("%.*s", STR_ARG(text));
}

/* Prints protobuf messages that are each preceded by a length and a checksum. */
static void print_frames(const char *type, struct str body, size_t checksum_bytes)
{
    uint64_t length;
    while (uvarint_take(&body, &length)) {
        scenario_print("frame: %s", pb_as_text(type, str_sub(body, checksum_bytes, length)));
        body = str_from(body, checksum_bytes + length);
    }
}

static void print_body(struct str body, struct str content_type)
{
    if (str_starts(content_type, STR("application/x-streamed-protobuf")))
        print_frames("prometheus.ChunkedReadResponse", body, /*checksum_bytes=*/4);
    else if (str_starts(content_type, STR("application/vnd.google.protobuf")))
        print_frames("client.MetricFamily", body, /*checksum_bytes=*/0);
    else if (str_eq(content_type, STR("application/x-protobuf")))
        scenario_print("%s", pb_as_text("prometheus.ReadResponse", body));
    else
        print_text(body);
}

/* Appends the chunks of a streamed response to its body. */
static void pull_chunks(struct http_response *response)
{
    bool done = response->pull == NULL;
    bool ok = true;
    while (ok && !done) {
        struct buf chunk = { 0 };
        ok = response->pull(response->pull_arg, &chunk, &done);
        assert_true(chunk.n <= CHUNK_BYTES_MAX);
        buf_str(&response->body, buf_view(&chunk));
        buf_deinit(&chunk);
    }

    if (response->pull_end)
        response->pull_end(response->pull_arg);
    if (!ok)
        scenario_print("the body is cut off");
}

static struct str header_of(const struct http_response *response, const char *name)
{
    return http_header_get(response->headers, response->headers_count, str_c(name));
}

/* Returns the complete, decompressed body. */
static struct str read_body(struct http_response *response)
{
    const struct str encoding = header_of(response, "Content-Encoding");
    pull_chunks(response);
    const struct str body = arena_str_take(scenario_arena(), &response->body);
    if (encoding.n == 0)
        return body;

    struct buf decoded = { 0 };
    struct err err = { 0 };
    if (str_eq(encoding, STR("gzip")))
        assert_true(gzip_decode(body, /*limit_bytes=*/SIZE_MAX, &decoded, &err));
    else
        assert_true(snappy_decode(body, /*limit_bytes=*/SIZE_MAX, &decoded, &err));
    return arena_str_take(scenario_arena(), &decoded);
}

static bool is_printed_by_default(const struct http_header *header)
{
    if (str_eq(header->name, STR("Content-Type")))
        return !str_eq(header->value, STR("application/json"));
    return str_eq(header->name, STR("Location")) || str_eq(header->name, STR("Allow"));
}

/* With --headers, prints all headers, and lets later steps refer to the ETag as <etag>. */
static void print_headers(const struct http_response *response)
{
    const bool prints_all = scenario_has("headers");
    for (size_t i = 0; i < response->headers_count; i++) {
        const struct http_header *header = &response->headers[i];
        if (prints_all && str_eq(header->name, STR("ETag")))
            scenario_alias(STR("<etag>"), header->value);
        if (prints_all || is_printed_by_default(header))
            scenario_print("%.*s: %.*s", STR_ARG(header->name), STR_ARG(header->value));
    }
}

/* Checks that the handler has completed the request once, and prints the response for comparison
 * with the scenario. For `GET /path | NAME...`, a successful JSON response is reduced to the named
 * members. Otherwise the status, headers and body are printed, and --headers omits the body. */
void visit_end(struct visit *visit)
{
    assert_int_equal(visit->finished, 1);
    struct http_response *response = &visit->res;
    const struct str body = read_body(response);
    const struct str content_type = header_of(response, "Content-Type");
    const bool selects_members = str_eq(scenario_word(2), STR("|"));

    if (selects_members && response->status == 200 &&
        str_eq(content_type, STR("application/json"))) {
        print_headers(response);
        print_members(body);
    } else {
        const bool lacks_type = body.n > 0 && content_type.n == 0;
        scenario_print("%d%s", response->status, lacks_type ? " without a type" : "");
        print_headers(response);
        if (!scenario_has("headers"))
            print_body(body, content_type);
    }
    arena_deinit(&visit->arena);
}
