/* Private interfaces between parse.c and the parsers of the individual formats. */
#ifndef TOCSIN_MODEL_EXPFMT_PARSE_INT_H
#define TOCSIN_MODEL_EXPFMT_PARSE_INT_H

#include "model/expfmt/parse.h"

/* The per-format implementations of the functions in parse.h. */
MUST_CHECK bool expfmt_text_next(struct expfmt_parser *parser, enum expfmt_entry *entry,
                                 struct err *err);
MUST_CHECK bool expfmt_openmetrics_next(struct expfmt_parser *parser, enum expfmt_entry *entry,
                                        struct err *err);
MUST_CHECK bool expfmt_proto_next(struct expfmt_parser *parser, enum expfmt_entry *entry,
                                  struct err *err);
struct labels expfmt_proto_labels(struct expfmt_parser *parser, struct arena *arena,
                                  bool *duplicate);
MUST_CHECK bool expfmt_proto_exemplar(struct expfmt_parser *parser, struct arena *arena,
                                      struct labels *out, struct err *err);
bool expfmt_proto_next_exemplar(struct expfmt_parser *parser);

/* Returns the start time of the current metric in Unix milliseconds, or 0 if it has none. */
int64_t expfmt_proto_start_time(struct expfmt_parser *parser);
void expfmt_proto_free(struct expfmt_proto *proto);
void expfmt_proto_set_native(struct expfmt_parser *parser, bool native, bool keep_classic);
void expfmt_proto_enable_nhcb(struct expfmt_parser *parser);

/* Reads the next entry without the conversion in nhcb.c. */
MUST_CHECK bool expfmt_next_plain(struct expfmt_parser *parser, enum expfmt_entry *entry,
                                  struct err *err);

/* Reads the next entry and converts classic histograms. nhcb_is_emitting() returns true while a
 * converted histogram is the current entry. */
MUST_CHECK bool nhcb_next(struct expfmt_parser *parser, enum expfmt_entry *entry, struct err *err);
bool nhcb_is_emitting(const struct expfmt_parser *parser);
struct labels nhcb_labels(const struct expfmt_parser *parser);
struct labels nhcb_exemplar(const struct expfmt_parser *parser);
bool nhcb_next_exemplar(struct expfmt_parser *parser);
void nhcb_free(struct expfmt_nhcb *nhcb);

/* Parse the part of a line after the series: the value, timestamp, exemplar and line end. */
MUST_CHECK bool expfmt_text_rest(struct expfmt_parser *parser, struct err *err);
MUST_CHECK bool expfmt_openmetrics_rest(struct expfmt_parser *parser, struct err *err);

/* Character classes of the lexers. */
enum { CLASS_NAME_START = 1, CLASS_NAME = 2, CLASS_LABEL_START = 4, CLASS_LABEL = 8 };
extern const uint8_t expfmt_class[256];

/* Parses the plain or quoted metric name of a metadata line into parser->family. `allow_newline`
 * allows raw newlines inside quotes. */
MUST_CHECK bool expfmt_parse_family(struct expfmt_parser *parser, size_t line_start,
                                    bool allow_newline, struct err *err);

/* Parses a float like Go's ParseFloat, but rejects hexadecimal forms and underscores. */
MUST_CHECK bool expfmt_parse_float(struct str text, double *value, struct err *err);

/* A fast path for values such as "123.45\n" or "1.2345e+06\n" at text[at]. It sets parser->value
 * and advances to the next line. For any other form, or near the end of the text, it returns false
 * and changes nothing. */
bool expfmt_plain_value(struct expfmt_parser *parser, size_t at);

/* Sets the error `<before> "<s>"<behind>`, quoting s so that a carriage return is visible. Returns
 * false. */
bool expfmt_fail_quoted(struct err *err, const char *before, struct str s, const char *behind);

/* Appends ` while parsing: "<line so far>"` to the error. Returns false. */
bool expfmt_fail_in(const struct expfmt_parser *parser, struct err *err, size_t line_start);

/* Sets the error `<what>, got "x" ("INVALID") while parsing: "<line including x>"`, where x is the
 * next character. Returns false. */
bool expfmt_fail(const struct expfmt_parser *parser, struct err *err, size_t line_start,
                 const char *what);

/* Sorts items by name and returns it as a set. Sets *duplicate if a name occurs twice. */
struct labels expfmt_sort_labels(struct label *items, size_t count, bool *duplicate);

/* Unescapes the text of a HELP or UNIT line into parser->meta. If `quote` is false, \" is left
 * unchanged, as HELP in the text format requires. */
MUST_CHECK bool expfmt_set_meta(struct expfmt_parser *parser, struct str text, bool quote,
                                struct err *err);

/* Parses the labels that start at text[*at] == '{' and advances *at past the closing brace. It
 * appends spans relative to `base` and records a quoted metric name. `openmetrics` requires commas
 * and forbids blanks and raw newlines. `exemplar` forbids a metric name. */
MUST_CHECK bool expfmt_parse_braces(struct expfmt_parser *parser, size_t *at, size_t base,
                                    bool openmetrics, bool exemplar, struct err *err);

#endif
