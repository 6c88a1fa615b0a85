/* Maps the Content-Type of a scrape response to an exposition format. The error texts match
 * Prometheus. */
#include "scrape/content_type_int.h"

#include "base/utf8.h"
#include "io/http/header.h"

static bool syntax_of(struct str media_type, enum expfmt_syntax *syntax)
{
    static const struct {
        struct str type;
        enum expfmt_syntax syntax;
    } types[] = {
        { STR_INIT("application/openmetrics-text"), EXPFMT_SYNTAX_OPENMETRICS },
        { STR_INIT("application/vnd.google.protobuf"), EXPFMT_SYNTAX_PROTOBUF },
        { STR_INIT("text/plain"), EXPFMT_SYNTAX_TEXT },
    };
    for (size_t i = 0; i < ARRAY_LEN(types); i++) {
        if (str_eq(media_type, types[i].type)) {
            *syntax = types[i].syntax;
            return true;
        }
    }
    return false;
}

static enum expfmt_syntax syntax_of_protocol(enum scrape_protocol protocol)
{
    if (protocol == SCRAPE_PROTO)
        return EXPFMT_SYNTAX_PROTOBUF;
    if (protocol == SCRAPE_OPENMETRICS_1_0_0 || protocol == SCRAPE_OPENMETRICS_0_0_1)
        return EXPFMT_SYNTAX_OPENMETRICS;
    return EXPFMT_SYNTAX_TEXT;
}

/* OpenMetrics 2.0 has the media type of 1.0, but another syntax. */
static bool is_openmetrics_2(const struct http_media_type *media)
{
    return str_eq(media->type, STR("application/openmetrics-text")) &&
           str_eq(http_header_get(media->params, media->params_count, STR("version")),
                  STR("2.0.0"));
}

bool content_type_syntax(const struct scrape_config *config, struct str content_type,
                         struct arena *arena, enum expfmt_syntax *syntax, struct err *err)
{
    struct http_media_type media;
    struct err why = { 0 };
    bool parsed = content_type.n && http_media_type_parse(arena, content_type, &media, &why);
    if (parsed && !is_openmetrics_2(&media) && syntax_of(media.type, syntax))
        return true;

    if (config->has_fallback_protocol) {
        *syntax = syntax_of_protocol(config->fallback_protocol);
        return true;
    }

    struct str quoted = go_quote_in(arena, content_type);
    if (content_type.n == 0)
        err_set(err, ERR_INVALID,
                "non-compliant scrape target sending blank Content-Type and no "
                "fallback_scrape_protocol "
                "specified for target");
    else if (!parsed)
        err_set(err, ERR_INVALID,
                "cannot parse Content-Type %.*s and no fallback_scrape_protocol for target\n%.*s",
                STR_ARG(quoted), STR_ARG(err_text(&why)));
    else
        err_set(err, ERR_INVALID,
                "received unsupported Content-Type %.*s and no fallback_scrape_protocol specified "
                "for target",
                STR_ARG(quoted));
    return false;
}
