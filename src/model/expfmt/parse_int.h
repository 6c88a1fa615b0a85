/* What the parsers of the formats share. */
#ifndef TOCSIN_MODEL_EXPFMT_PARSE_INT_H
#define TOCSIN_MODEL_EXPFMT_PARSE_INT_H

#include "model/expfmt/parse.h"

MUST_CHECK bool text_next(struct expfmt_parser *p, enum expfmt_entry *entry, struct err *err);
MUST_CHECK bool openmetrics_next(struct expfmt_parser *p, enum expfmt_entry *entry,
                                 struct err *err);
MUST_CHECK bool proto_next(struct expfmt_parser *p, enum expfmt_entry *entry, struct err *err);
struct labels proto_labels(struct expfmt_parser *p, struct arena *a, bool *duplicate);
MUST_CHECK bool proto_exemplar(struct expfmt_parser *p, struct arena *a, struct labels *out,
                               struct err *err);
bool proto_next_exemplar(struct expfmt_parser *p);
int64_t proto_start(struct expfmt_parser *p); /* of the current metric, in ms; 0: not said */
void proto_free(struct expfmt_proto *m);
void proto_native(struct expfmt_parser *p, bool native, bool keep_classic);
void proto_nhcb(struct expfmt_parser *p);

/* The next entry as the text has it. */
MUST_CHECK bool expfmt_next_plain(struct expfmt_parser *p, enum expfmt_entry *entry,
                                  struct err *err);
/* The same with classic histograms made native (nhcb.c). While one of them is the current entry, nhcb_is_giving(). */
MUST_CHECK bool nhcb_next(struct expfmt_parser *p, enum expfmt_entry *entry, struct err *err);
bool nhcb_is_giving(const struct expfmt_parser *p);
struct labels nhcb_labels(const struct expfmt_parser *p);
struct labels nhcb_exemplar(const struct expfmt_parser *p);
bool nhcb_next_exemplar(struct expfmt_parser *p);
void nhcb_free(struct expfmt_nhcb *n);

/* What follows the series of a line: value, time, exemplar, end of line. */
MUST_CHECK bool text_rest(struct expfmt_parser *p, struct err *err);
MUST_CHECK bool openmetrics_rest(struct expfmt_parser *p, struct err *err);

/* Character classes of the lexers. */
enum { CLASS_NAME_START = 1, CLASS_NAME = 2, CLASS_LABEL_START = 4, CLASS_LABEL = 8 };
extern const uint8_t expfmt_class[256];

/* The metric name of a comment, plain or quoted, becomes p->family. newline: as above. */
MUST_CHECK bool expfmt_family(struct expfmt_parser *p, size_t line_start, bool newline,
                              struct err *err);
/* Go's ParseFloat as the parsers take it: no hex, no underscore. */
MUST_CHECK bool expfmt_float(struct str s, double *v, struct err *err);
/* "123.45\n", or "1.2345e+06\n" as Go writes it, at text[at]: what nearly all values are. Sets p->value and moves to the next line.
 * False, with nothing changed: it is something else, or near the end of the text. */
bool expfmt_plain_value(struct expfmt_parser *p, size_t at);
/* `<before> "<s>"<behind>`, so that a carriage return in s is seen. Always false. */
bool expfmt_refuse(struct err *err, const char *before, struct str s, const char *behind);
/* `<error> while parsing: "<line until here>"`. Always false. */
bool expfmt_fail_in(const struct expfmt_parser *p, struct err *err, size_t line_start);
/* `<what>, got "x" ("INVALID") while parsing: "<line until and with x>"`, x being what is next. Always false. */
bool expfmt_fail(const struct expfmt_parser *p, struct err *err, size_t line_start,
                 const char *what);

/* Sorts v by name, and gives it as a set; *duplicate: a name is there twice. */
struct labels expfmt_sorted(struct label *v, size_t n, bool *duplicate);
/* The text of a HELP or UNIT, with its escapes undone, becomes p->meta. quote false: \" stays (text HELP). */
MUST_CHECK bool expfmt_meta(struct expfmt_parser *p, struct str text, bool quote, struct err *err);
/* The labels in braces at text[*at] == '{': pushes spans relative to `base` and sets the name if a quoted one is there.
 * strict: OpenMetrics' rules. exemplar: no quoted metric name. *at moves behind the brace. */
MUST_CHECK bool expfmt_braces(struct expfmt_parser *p, size_t *at, size_t base, bool strict,
                              bool exemplar, struct err *err);

#endif
