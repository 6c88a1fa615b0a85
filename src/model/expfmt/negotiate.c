/* Selects an exposition format from an Accept header, as expfmt.Negotiate in prometheus/common
 * does.
 *
 * The header is split into media ranges, which are examined in order of descending q. The first
 * range that names a supported format is used. As in upstream, an escaping parameter applies even
 * if its range is skipped. */
#include "model/expfmt/write.h"

#include "base/num.h"

enum { RANGES_MAX = 32 };

static const struct str escaping_names[EXPFMT_ESCAPINGS] = {
    [EXPFMT_UNDERSCORES] = STR_INIT("underscores"),
    [EXPFMT_UTF8] = STR_INIT("allow-utf-8"),
    [EXPFMT_DOTS] = STR_INIT("dots"),
    [EXPFMT_VALUES] = STR_INIT("values"),
};

#define CONTENT_TYPES(head)                                                                        \
    {                                                                                              \
        [EXPFMT_UNDERSCORES] = STR_INIT(head "; escaping=underscores"),                            \
        [EXPFMT_UTF8] = STR_INIT(head "; escaping=allow-utf-8"),                                   \
        [EXPFMT_DOTS] = STR_INIT(head "; escaping=dots"),                                          \
        [EXPFMT_VALUES] = STR_INIT(head "; escaping=values"),                                      \
    }

static const struct format_entry {
    struct str type, version;
    struct str content_types[EXPFMT_ESCAPINGS];
} formats[] = {
    [EXPFMT_TEXT_0_0_4] = { STR_INIT("text/plain"), STR_INIT("0.0.4"),
                            CONTENT_TYPES("text/plain; version=0.0.4; charset=utf-8") },
    [EXPFMT_PROTOBUF] = { STR_INIT("application/vnd.google.protobuf"), STR_INIT("delimited"),
                          CONTENT_TYPES("application/vnd.google.protobuf; "
                                        "proto=io.prometheus.client.MetricFamily; "
                                        "encoding=delimited") },
};

struct range {
    struct str type, version, escaping;
    double quality;
};

static struct range read_range(struct str text)
{
    struct range range = { .version = STR_EMPTY, .escaping = STR_EMPTY, .quality = 1 };
    struct str part;
    (void)str_split(&text, ';', &part);
    range.type = str_trim(part);

    while (str_split(&text, ';', &part)) {
        struct str name, value = part;
        (void)str_split(&value, '=', &name);
        name = str_trim(name);
        value = str_trim_set(str_trim(value), STR("\""));
        /* Protobuf has no version. Its encoding parameter selects the variant in the same way. */
        if (str_eq_nocase(name, STR("version")) || str_eq_nocase(name, STR("encoding")))
            range.version = value;
        else if (str_eq_nocase(name, STR("escaping")))
            range.escaping = value;
        else if (str_eq_nocase(name, STR("q")) && !num_parse_f64(value, &range.quality, NULL))
            range.quality = 1;
    }
    return range;
}

/* Parses at most RANGES_MAX ranges and sorts them stably by descending q. Returns their number. */
static size_t read_ranges(struct str accept, struct range ranges[RANGES_MAX])
{
    struct str part;
    size_t count = 0;
    while (count < RANGES_MAX && str_split(&accept, ',', &part)) {
        struct range range = read_range(part);
        size_t at = count++;
        for (; at > 0 && ranges[at - 1].quality < range.quality; at--)
            ranges[at] = ranges[at - 1];
        ranges[at] = range;
    }
    return count;
}

static bool range_matches(const struct range *range, enum expfmt_format format)
{
    return str_eq_nocase(range->type, formats[format].type) &&
           (str_eq(range->version, formats[format].version) ||
            (range->version.n == 0 && format == EXPFMT_TEXT_0_0_4));
}

/* Selects one of the formats in the bit mask `allowed`, or the text format if none matches. */
static struct expfmt_choice choose_format(struct str accept, unsigned allowed)
{
    struct range ranges[RANGES_MAX];
    size_t count = read_ranges(accept, ranges);
    enum expfmt_escaping escaping = EXPFMT_UNDERSCORES;

    for (size_t i = 0; i < count; i++) {
        for (size_t scheme = 0; scheme < EXPFMT_ESCAPINGS; scheme++)
            if (str_eq(ranges[i].escaping, escaping_names[scheme]))
                escaping = (enum expfmt_escaping)scheme;
        for (size_t format = 0; format < ARRAY_LEN(formats); format++)
            if ((allowed & (1u << format)) && range_matches(&ranges[i], (enum expfmt_format)format))
                return (struct expfmt_choice){ (enum expfmt_format)format, escaping,
                                               formats[format].content_types[escaping] };
    }

    return (struct expfmt_choice){ EXPFMT_TEXT_0_0_4, escaping,
                                   formats[EXPFMT_TEXT_0_0_4].content_types[escaping] };
}

struct expfmt_choice expfmt_negotiate(struct str accept)
{
    return choose_format(accept, 1u << EXPFMT_TEXT_0_0_4);
}

struct expfmt_choice expfmt_negotiate_samples(struct str accept)
{
    return choose_format(accept, 1u << EXPFMT_TEXT_0_0_4 | 1u << EXPFMT_PROTOBUF);
}
