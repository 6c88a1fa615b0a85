/* A pull parser for the exposition formats: Prometheus text 0.0.4 and 1.0.0, OpenMetrics 1.0 and
 * delimited protobuf. The whole body must be in memory. Entries point into the body, and labels are
 * decoded only on request.
 *
 *     expfmt_parser_init(&p, syntax, body)
 *     while (expfmt_next(&p, &entry, &err))
 *         switch (entry) {
 *         case EXPFMT_SERIES:    p.series, p.value, p.t; expfmt_labels(), expfmt_exemplar()
 *         case EXPFMT_HISTOGRAM: p.h or p.fh, otherwise as above
 *         case EXPFMT_TYPE:      p.family, p.type
 *         case EXPFMT_HELP:      p.family, p.meta
 *         case EXPFMT_UNIT:      p.family, p.meta
 *         case EXPFMT_COMMENT:   no data
 *         case EXPFMT_END:       stop
 *         }
 *
 * `series` has the same bytes in every scrape, so it can be a cache key and only new series need
 * their labels decoded. expfmt_next_known() and expfmt_skip_known() recognize a cached line by its
 * hash without parsing it.
 *
 * Syntax errors are ERR_INVALID with Prometheus's messages, and the first error ends parsing. A
 * line may have at most EXPFMT_LABELS_MAX labels. A parser belongs to one thread. */
#ifndef TOCSIN_MODEL_EXPFMT_PARSE_H
#define TOCSIN_MODEL_EXPFMT_PARSE_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "model/histogram.h"
#include "model/labels.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum expfmt_syntax { EXPFMT_SYNTAX_TEXT, EXPFMT_SYNTAX_OPENMETRICS, EXPFMT_SYNTAX_PROTOBUF };
enum expfmt_entry {
    EXPFMT_END,
    EXPFMT_SERIES,
    EXPFMT_HISTOGRAM,
    EXPFMT_TYPE,
    EXPFMT_HELP,
    EXPFMT_UNIT,
    EXPFMT_COMMENT,
};

enum expfmt_type { /* Metric types, with the numeric values of the TSDB's metadata records. */
                   EXPFMT_UNKNOWN,
                   EXPFMT_COUNTER,
                   EXPFMT_GAUGE,
                   EXPFMT_TYPE_HISTOGRAM,
                   EXPFMT_GAUGE_HISTOGRAM,
                   EXPFMT_SUMMARY,
                   EXPFMT_INFO,
                   EXPFMT_STATESET,
};
struct str expfmt_type_text(enum expfmt_type t);

#define EXPFMT_LABELS_MAX 4096

/* OpenMetrics timestamps are clamped to this many milliseconds on either side of zero. */
#define EXPFMT_FARTHEST_MS 9.2e18

/* The location of a name or value in the text, and whether it contains escapes. */
struct expfmt_span {
    uint32_t at, n; /* `at` is relative to the series or the exemplar's labels. */
    bool escaped;
};

struct expfmt_proto; /* The state of the protobuf parser. */
struct expfmt_nhcb;  /* The state of the classic histogram conversion. */

/* Identifies a series or metadata line between scrapes by its length and its seeded 64-bit hash. A
 * target cannot construct a collision without the seed, and a collision would affect only its own
 * series. */
struct expfmt_mark {
    uint64_t hash;
    uint32_t n;
};

/* An exemplar whose labels have not been decoded. */
struct expfmt_raw_exemplar {
    struct str labels; /* The text with its braces, or the protobuf message. */
    double value;
    bool has_t;
    int64_t t; /* Unix milliseconds. */
};

struct expfmt_parser {
    enum expfmt_syntax syntax;
    struct str text;
    size_t at; /* The offset of the next byte to read. */

    /* The options are set after init. */
    bool keep_empty;    /* Option: expfmt_labels() also returns labels with empty values. */
    bool type_and_unit; /* Option: expfmt_labels() adds __type__ and __unit__ from the metadata. */
    uint64_t seed;      /* Option: the hash seed for marks. */

    /* The following fields describe the current entry. */
    size_t entry_at;   /* The offset of its line, in text formats. */
    struct str series; /* The name and labels as exposed. */
    double value;
    bool has_t;
    int64_t t;             /* Unix milliseconds. */
    struct str family;     /* The unescaped metric name of a metadata entry. */
    struct str meta;       /* The unescaped help or unit, valid until the next entry. */
    enum expfmt_type type; /* The type from the last TYPE entry. */

    /* The unit from the last UNIT line, even if that belongs to another family, as in Prometheus.
     * In protobuf, it is the unit of the current family. */
    struct str unit;
    bool has_exemplar;
    struct expfmt_raw_exemplar exemplar;

    /* For EXPFMT_HISTOGRAM, either h or fh is set. It is valid until the next entry. */
    const struct int_histogram *h;
    const struct float_histogram *fh;

    /* The remaining fields are private. */
    struct expfmt_span name; /* The metric name of the current series, if has_name is set. */
    bool has_name;
    struct expfmt_span *spans; /* name, value, name, value ... */
    size_t spans_count, spans_capacity;

    /* False after a hit in expfmt_next_known(). The spans are then parsed on demand. */
    bool spans_known;
    bool trailing_space; /* An OpenMetrics sample ended in a space, so the next entry fails. */
    struct buf scratch;
    struct expfmt_proto *proto;
    struct expfmt_nhcb *nhcb; /* NULL if conversion is disabled. */
};

/* Starts parsing `text`, which the parser borrows. *parser must be zeroed or previously
 * initialized; its buffers are reused. */
void expfmt_parser_init(struct expfmt_parser *parser, enum expfmt_syntax syntax, struct str text);
void expfmt_parser_deinit(struct expfmt_parser *parser);

/* For protobuf, `native` enables native histograms; otherwise only their classic part is read. With
 * keep_classic, a histogram that has both parts yields both. */
void expfmt_parser_native(struct expfmt_parser *parser, bool native, bool keep_classic);

/* Enables conversion of classic histograms to native histograms with custom buckets. The classic
 * series are returned only if keep_classic is set; for protobuf, the argument of
 * expfmt_parser_native() decides. Call this before reading the first entry. */
void expfmt_parser_nhcb(struct expfmt_parser *parser, bool keep_classic);

/* Reads the next entry. It must not be called after EXPFMT_END. */
MUST_CHECK bool expfmt_next(struct expfmt_parser *parser, enum expfmt_entry *entry,
                            struct err *err);

/* Like expfmt_next(). If the text continues with a series that has the given mark, followed by a
 * value, the series is not parsed again and *hit is true. Protobuf input never hits. */
MUST_CHECK bool expfmt_next_known(struct expfmt_parser *parser, struct expfmt_mark known, bool *hit,
                                  enum expfmt_entry *entry, struct err *err);

struct expfmt_plain_sample {
    double value;
    bool has_t;
    int64_t t; /* In milliseconds. */
};

/* A faster variant for a known series that is followed by only a plain number, and in the
 * Prometheus text format optionally by a timestamp. On a match, it stores the sample, skips the
 * line and returns true, without making the line the current entry. Restoring parser->at undoes the
 * skip. Use it only with text formats and without expfmt_parser_nhcb(). */
bool expfmt_skip_plain(struct expfmt_parser *parser, struct expfmt_mark known,
                       struct expfmt_plain_sample *out);

/* Skips the next line and returns true if the whole line has the given mark. For a TYPE line, the
 * caller must set parser->type. */
bool expfmt_skip_known(struct expfmt_parser *parser, struct expfmt_mark known);

/* Returns the mark of the current series, or of the current comment or metadata line. If n is 0,
 * the entry cannot be cached. */
struct expfmt_mark expfmt_mark(const struct expfmt_parser *parser, enum expfmt_entry entry);

/* Decodes the labels of the current series, including __name__. They are sorted by name, empty
 * values are dropped, and le and quantile are normalized to OpenMetrics form. Strings point into
 * the body or the arena. If a name occurs twice, both labels are kept and *duplicate is set. Fails
 * with ERR_INVALID if there is no metric name. */
MUST_CHECK bool expfmt_labels(struct expfmt_parser *parser, struct arena *arena, struct labels *out,
                              bool *duplicate, struct err *err);

/* Decodes the labels of the current exemplar. They are sorted, and empty values are kept. */
MUST_CHECK bool expfmt_exemplar(struct expfmt_parser *parser, struct arena *arena,
                                struct labels *out, struct err *err);

/* Advances to the next exemplar of the current entry, and returns false if there is none. Only
 * native histograms have more than one. */
bool expfmt_next_exemplar(struct expfmt_parser *parser);

/* Appends a bound in OpenMetrics form, in which 1 is "1.0". */
void expfmt_write_bound(struct buf *out, double v);

#endif
