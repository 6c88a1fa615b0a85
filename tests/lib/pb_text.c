/* Parses and formats the protobuf text format of pb_text.h. */
#include "lib/pb_text.h"

#include "base/base64.h"
#include "base/num.h"
#include "base/utf8.h"
#include "base/wire/pb.h"
#include "base/wire/varint.h"
#include "lib/cut.h"
#include "lib/pb_schema.h"
#include "lib/scenario.h"
#include "model/sample.h"

enum { LINE_COLUMNS = 104, INDENT_COLUMNS = 2 };

/* The symbols that have occurred so far in a message of remote write 2.0. */
struct symbols {
    struct str v[32];
    size_t n;
};

static void add_symbol(struct symbols *symbols, struct str symbol)
{
    assert_true(symbols->n < ARRAY_LEN(symbols->v));
    symbols->v[symbols->n++] = symbol;
}

/* ---- The schema ---- */

static bool same(const char *a, const char *b)
{
    return strcmp(a, b) == 0;
}

/* These functions return a field of a message or a value of an enum, or NULL. */
static const struct pb_schema_entry *find_by_name(const char *parent, struct str name)
{
    for (const struct pb_schema_entry *entry = pb_schema; entry->parent; entry++)
        if (same(entry->parent, parent) && str_eq(str_c(entry->name), name))
            return entry;
    return NULL;
}

static const struct pb_schema_entry *find_by_number(const char *parent, uint64_t number)
{
    for (const struct pb_schema_entry *entry = pb_schema; entry->parent; entry++)
        if (entry->number == number && same(entry->parent, parent))
            return entry;
    return NULL;
}

/* Returns true if the schema lists enum values for a type. Those are entries without a field
 * type. */
static bool is_enum(const char *type)
{
    for (const struct pb_schema_entry *entry = pb_schema; entry->parent; entry++)
        if (!entry->type && same(entry->parent, type))
            return true;
    return false;
}

static enum pb_type wire_type_of(const char *type)
{
    if (same(type, "double") || same(type, "fixed64"))
        return PB_I64;
    if (same(type, "fixed32"))
        return PB_I32;
    if (same(type, "int") || same(type, "sint") || same(type, "symbol_ref") || is_enum(type))
        return PB_VARINT;
    return PB_LEN;
}

/* ---- Parsing ---- */

struct parser {
    struct str rest;
    struct symbols symbols;
};

/* Skips whitespace, and consumes the token if it is next. */
static bool consume(struct parser *parser, const char *token)
{
    parser->rest = str_trim(parser->rest);
    return cut_prefix(&parser->rest, token);
}

static void require(struct parser *parser, const char *token)
{
    if (!consume(parser, token))
        fail_msg("expected '%s' at: %.*s", token, STR_ARG(parser->rest));
}

/* Consumes a name or a number. The result is empty if neither is next. */
static struct str consume_word(struct parser *parser)
{
    const struct str text = str_trim(parser->rest);
    size_t length = 0;
    while (length < text.n && !strchr(" \n\",:()[]{}", text.p[length]))
        length++;
    parser->rest = str_from(text, length);
    return str_sub(text, 0, length);
}

static int64_t parse_integer(struct str word)
{
    int64_t value = 0;
    if (!num_parse_i64(word, 10, &value))
        fail_msg("no integer: %.*s", STR_ARG(word));
    return value;
}

/* Consumes "N times" and returns N. Returns 1 if something else is next. */
static int64_t consume_repetitions(struct parser *parser)
{
    const struct str start = parser->rest;
    const struct str count = consume_word(parser);
    if (consume(parser, "times "))
        return parse_integer(count);
    parser->rest = start;
    return 1;
}

static struct str repeat(struct str bytes, int64_t times)
{
    struct buf out = { 0 };
    for (int64_t i = 0; i < times; i++)
        buf_str(&out, bytes);
    return arena_str_take(scenario_arena(), &out);
}

/* Consumes a string with Go escapes, or hex "DIGITS", and returns its bytes. */
static struct str consume_string(struct parser *parser)
{
    struct buf bytes = { 0 };
    const bool is_hex = consume(parser, "hex");
    require(parser, "\"");
    if (is_hex)
        assert_true(hex_decode(cut_before(&parser->rest, "\""), &bytes));
    else
        while (!cut_prefix(&parser->rest, "\""))
            assert_true(parser->rest.n > 0 && go_unquote_char(&bytes, &parser->rest, '"'));
    return arena_str_take(scenario_arena(), &bytes);
}

/* Consumes a number, an enum value or a symbol reference, and encodes it without a tag. */
static void encode_number(struct buf *out, const char *type, struct parser *parser)
{
    const struct str word = consume_word(parser);
    const struct pb_schema_entry *enum_value = find_by_name(type, word);
    if (enum_value) {
        uvarint_write(out, enum_value->number);
    } else if (same(type, "symbol_ref") && word.n == 0) {
        const size_t index =
            str_index(parser->symbols.v, parser->symbols.n, consume_string(parser));
        assert_true(index < parser->symbols.n);
        uvarint_write(out, index);
    } else if (same(type, "double")) {
        buf_le64(out, f64_bits(scenario_f64(word)));
    } else if (same(type, "fixed64")) {
        buf_le64(out, (uint64_t)parse_integer(word));
    } else if (same(type, "fixed32")) {
        buf_le32(out, (uint32_t)parse_integer(word));
    } else if (same(type, "sint")) {
        uvarint_write(out, zigzag_encode(parse_integer(word)));
    } else {
        uvarint_write(out, (uint64_t)parse_integer(word));
    }
}

/* Consumes the rest of a list of strings, and encodes each as a field. */
static void encode_symbols(struct buf *out, uint32_t number, struct parser *parser)
{
    do {
        const struct str symbol = consume_string(parser);
        add_symbol(&parser->symbols, symbol);
        pb_write_str(out, number, symbol);
    } while (consume(parser, ","));
    require(parser, "]");
}

/* Consumes the rest of a list of numbers, and returns the contents of a packed field. */
static struct str encode_packed(const char *type, struct parser *parser)
{
    struct buf packed = { 0 };
    do
        encode_number(&packed, type, parser);
    while (consume(parser, ","));
    require(parser, "]");
    return arena_str_take(scenario_arena(), &packed);
}

/* Consumes the value after the colon of a field, and encodes the field. */
static void encode_value(struct buf *out, const struct pb_schema_entry *field,
                         struct parser *parser)
{
    const int64_t times = consume_repetitions(parser);
    const bool is_list = consume(parser, "[");
    if (is_list && same(field->type, "symbol")) {
        encode_symbols(out, field->number, parser);
    } else if (is_list) {
        pb_write_str(out, field->number, repeat(encode_packed(field->type, parser), times));
    } else if (wire_type_of(field->type) == PB_LEN) {
        pb_write_str(out, field->number, repeat(consume_string(parser), times));
    } else {
        pb_write_tag(out, field->number, wire_type_of(field->type));
        encode_number(out, field->type, parser);
    }
}

/* Consumes NAME or NAME(as TYPE), and returns the number and the type of that field. */
static struct pb_schema_entry consume_field_name(const char *message_type, struct parser *parser)
{
    struct str name = consume_word(parser);
    const struct pb_schema_entry *known = find_by_name(message_type, name);
    struct pb_schema_entry field = { .type = "string" };
    if (known)
        field = *known;
    else if (cut_prefix(&name, "unknown_field_"))
        field.number = (uint32_t)parse_integer(name);
    else
        fail_msg("%s has no field '%.*s'", message_type, STR_ARG(name));

    if (consume(parser, "(as ")) {
        field.type = arena_cstr(scenario_arena(), consume_word(parser));
        require(parser, ")");
    }
    return field;
}

/* Consumes one field of a message, and returns its encoding. The forms are `NAME: VALUE`, `NAME {
 * FIELDS }`, and `malformed: STRING` for raw bytes. `N times` repeats what follows it. */
static struct str encode_field(const char *message_type, struct parser *parser)
{
    if (consume(parser, "malformed:")) {
        const int64_t times = consume_repetitions(parser);
        return repeat(consume_string(parser), times);
    }

    const int64_t times = consume_repetitions(parser);
    const struct pb_schema_entry field = consume_field_name(message_type, parser);
    struct buf out = { 0 };
    if (consume(parser, "{")) {
        const size_t mark = pb_begin(&out, field.number);
        while (!consume(parser, "}"))
            buf_str(&out, encode_field(field.type, parser));
        pb_end(&out, mark);
    } else {
        require(parser, ":");
        encode_value(&out, &field, parser);
    }
    return repeat(arena_str_take(scenario_arena(), &out), times);
}

struct str pb_of_text(const char *type, struct str text)
{
    struct parser parser = { .rest = text };
    struct buf out = { 0 };
    while (str_trim(parser.rest).n > 0)
        buf_str(&out, encode_field(type, &parser));
    return arena_str_take(scenario_arena(), &out);
}

struct str pb_delimited_of_text(const char *type, struct str text)
{
    const struct str message = pb_of_text(type, text);
    struct buf out = { 0 };
    uvarint_write(&out, message.n);
    buf_str(&out, message);
    return arena_str_take(scenario_arena(), &out);
}

/* ---- Formatting ---- */

static bool is_printable(struct str bytes)
{
    for (size_t i = 0; i < bytes.n; i++)
        if (bytes.p[i] < ' ' || bytes.p[i] > '~')
            return false;
    return true;
}

static bool is_well_formed(struct str message)
{
    struct pb_field ignored;
    return pb_last_fields(message, &ignored, 1);
}

static void format_string(struct buf *out, struct str bytes)
{
    if (is_printable(bytes)) {
        go_quote(out, bytes);
        return;
    }
    buf_c(out, "hex \"");
    hex_encode(bytes, out);
    buf_byte(out, '"');
}

/* Formats the wire value of a numeric field. A known enum value appears as its name, and a valid
 * symbol reference of remote write 2.0 as the string that it refers to. */
static void format_number(struct buf *out, const char *type, uint64_t bits,
                          const struct symbols *symbols)
{
    const struct pb_schema_entry *enum_value = find_by_number(type, bits);
    if (enum_value)
        buf_c(out, enum_value->name);
    else if (same(type, "symbol_ref") && bits < symbols->n)
        format_string(out, symbols->v[bits]);
    else if (same(type, "double"))
        buf_printf(out, "%.17g", f64_from_bits(bits));
    else if (same(type, "sint"))
        buf_printf(out, "%lld", (long long)zigzag_decode(bits));
    else
        buf_printf(out, "%lld", (long long)bits);
}

/* Formats a packed field of varints or 64-bit values as a list such as [1, 2]. */
static void format_packed(struct buf *out, const char *type, struct str packed,
                          const struct symbols *symbols)
{
    buf_byte(out, '[');
    while (packed.n > 0) {
        uint64_t bits = 0;
        if (wire_type_of(type) == PB_VARINT) {
            assert_true(uvarint_take(&packed, &bits));
        } else {
            assert_true(packed.n >= sizeof bits);
            bits = get_le64(packed.p);
            packed = str_from(packed, sizeof bits);
        }
        format_number(out, type, bits, symbols);
        buf_c(out, packed.n > 0 ? ", " : "");
    }
    buf_byte(out, ']');
}

/* Formats a symbol and consumes those that directly follow it, as one list. */
static void format_symbols(struct buf *out, const struct pb_field *first, struct pb_reader *reader,
                           struct symbols *symbols)
{
    struct pb_reader ahead = *reader;
    struct pb_field field = *first;
    const char *separator = "[";
    do {
        *reader = ahead;
        add_symbol(symbols, field.bytes);
        buf_c(out, separator);
        format_string(out, field.bytes);
        separator = ", ";
    } while (pb_next(&ahead, &field) && field.number == first->number && field.type == PB_LEN);
    buf_byte(out, ']');
}

/* Appends the formatted fields of a nested message in braces, on one line if they fit. */
static void format_braces(struct buf *out, struct str fields, size_t columns)
{
    if (fields.n == 0) {
        buf_c(out, " {}");
    } else if (out->n + fields.n + strlen(" {  }") <= columns) {
        buf_printf(out, " { %.*s }", STR_ARG(fields));
    } else {
        buf_c(out, " {\n");
        while (fields.n > 0) {
            const struct str line = cut_before(&fields, "\n");
            buf_printf(out, "%*s%.*s\n", INDENT_COLUMNS, "", STR_ARG(line));
        }
        buf_byte(out, '}');
    }
}

static struct str format_message(const char *type, struct str message, size_t columns,
                                 struct symbols *symbols);

/* Consumes and formats the next field. A wire type that contradicts the schema fails the test. */
static struct str format_field(const char *message_type, struct pb_reader *reader, size_t columns,
                               struct symbols *symbols)
{
    struct pb_field field;
    assert_true(pb_next(reader, &field));

    struct buf out = { 0 };
    const struct pb_schema_entry *known = find_by_number(message_type, field.number);
    const char *type;
    if (known) {
        type = known->type;
        buf_c(&out, known->name);
    } else {
        type = field.type == PB_LEN ? "string" : "int";
        buf_printf(&out, "unknown_field_%u(as %s)", field.number, type);
    }

    if (field.type != PB_LEN) {
        assert_int_equal(field.type, wire_type_of(type));
        buf_c(&out, ": ");
        format_number(&out, type, field.value, symbols);
    } else if (wire_type_of(type) != PB_LEN) {
        buf_c(&out, ": ");
        format_packed(&out, type, field.bytes, symbols);
    } else if (same(type, "symbol")) {
        buf_c(&out, ": ");
        format_symbols(&out, &field, reader, symbols);
    } else if (same(type, "string")) {
        buf_c(&out, ": ");
        format_string(&out, field.bytes);
    } else {
        format_braces(&out, format_message(type, field.bytes, columns - INDENT_COLUMNS, symbols),
                      columns);
    }
    return arena_str_take(scenario_arena(), &out);
}

/* Formats the fields on one line if they fit. Otherwise each nested message has its own lines, and
 * the other fields fill the lines between them. */
static struct str format_message(const char *type, struct str message, size_t columns,
                                 struct symbols *symbols)
{
    struct buf out = { 0 };
    if (!is_well_formed(message)) {
        buf_c(&out, "malformed: ");
        format_string(&out, message);
        return arena_str_take(scenario_arena(), &out);
    }

    struct pb_reader reader;
    size_t line_start = 0;
    pb_reader_init(&reader, message);
    while (reader.rest.n > 0) {
        const struct str field = format_field(type, &reader, columns, symbols);
        const bool needs_new_line = str_ends(field, STR("}")) ||
                                    str_ends(buf_view(&out), STR("}")) ||
                                    out.n - line_start + field.n >= columns;
        if (out.n > 0)
            buf_byte(&out, needs_new_line ? '\n' : ' ');
        if (needs_new_line)
            line_start = out.n;
        buf_str(&out, field);
    }

    /* Join the lines if the whole message fits on one. */
    for (size_t i = 0; out.n <= columns && i < out.n; i++)
        if (out.p[i] == '\n')
            out.p[i] = ' ';
    return arena_str_take(scenario_arena(), &out);
}

const char *pb_as_text(const char *type, struct str message)
{
    struct symbols symbols = { 0 };
    assert_true(is_well_formed(message));
    if (message.n == 0)
        return "(empty message)";
    return format_message(type, message, LINE_COLUMNS, &symbols).p;
}
