/* Stores the metric metadata of remote write 1.0 requests. Version 1.0 sends metadata per metric
 * family, usually in separate requests. It is stored with one series of the family, which suffices
 * because the API reports metadata per family. Senders repeat it every minute, so an entry that
 * cannot be stored is dropped. */
#include "remote/receive/metadata_int.h"

#include "base/utf8.h"
#include "base/wire/pb.h"
#include "remote/prompb_int.h"

/* Only a series with a sample this recent receives metadata. */
#define MEMBER_AGE_MS (60 * 60 * 1000)
#define FAMILIES_MAX  20000 /* The limit for one request: ten times what Prometheus sends. */
#define FUTURE_MS     (10 * 60 * 1000)

/* The name suffixes of a family's series, in lookup order. They depend on the type, because a gauge
 * `x` and a counter `x_total` are different families. */
static const char *const endings_of[SERIES_STATESET + 1][5] = {
    [SERIES_UNKNOWN] = { "" },
    [SERIES_COUNTER] = { "_total", "" },
    [SERIES_GAUGE] = { "" },
    [SERIES_TYPE_HISTOGRAM] = { "", "_bucket", "_count", "_sum" },
    [SERIES_GAUGE_HISTOGRAM] = { "", "_bucket", "_count", "_sum" },
    [SERIES_SUMMARY] = { "", "_count", "_sum" },
    [SERIES_INFO] = { "_info", "" },
    [SERIES_STATESET] = { "" },
};

/* Sets *out to the labels of one series of the family. Returns false if none is found. */
static bool find_member(struct querier *querier, struct str family, enum series_type type,
                        struct labels *out)
{
    const char *const *endings = endings_of[type];
    const struct select_hints one = { .unsorted = true, .limit = 1 };
    struct err ignored;
    struct series *series = NULL;

    for (size_t i = 0; endings[i] && !series; i++) {
        struct matcher name = { .op = MATCH_EQ,
                                .name = STR("__name__"),
                                .value = arena_printf(querier->arena, "%.*s%s", STR_ARG(family),
                                                      endings[i]) };
        struct series_set *set;
        if (!querier_select(querier, &(struct matchers){ &name, 1 }, &one, &set, &ignored) ||
            !series_set_next(set, &series, &ignored))
            return false;
    }

    if (series)
        *out = series->labels;
    return series != NULL;
}

static void store_family(struct querier *querier, struct appender *appender, struct str message)
{
    struct series_metadata metadata = { .unit = STR_EMPTY, .help = STR_EMPTY };
    struct str family = STR_EMPTY;
    struct labels labels;
    struct pb_reader pb;
    struct pb_field field;

    pb_reader_init(&pb, message);
    while (pb_next(&pb, &field)) {
        if (field.number == V1_METADATA_TYPE && field.type == PB_VARINT &&
            field.value <= SERIES_STATESET)
            metadata.type = (enum series_type)field.value;
        else if (field.number == V1_METADATA_FAMILY && field.type == PB_LEN)
            family = field.bytes;
        else if (field.number == V1_METADATA_HELP && field.type == PB_LEN)
            metadata.help = field.bytes;
        else if (field.number == V1_METADATA_UNIT && field.type == PB_LEN)
            metadata.unit = field.bytes;
    }

    if (!pb.failed && family.n && utf8_valid(metadata.help) && utf8_valid(metadata.unit) &&
        find_member(querier, family, metadata.type, &labels)) {
        series_ref ref = append_find(appender, &labels);
        if (ref)
            append_metadata(appender, ref, &metadata);
    }
}

void receiver_store_metadata(struct arena *arena, struct str message, struct storage *storage,
                             wall_ms now)
{
    struct err ignored;
    struct querier *querier = NULL;
    struct appender *appender = NULL;
    struct pb_reader pb;
    struct str family;

    pb_reader_init(&pb, message);
    for (size_t n = 0; n < FAMILIES_MAX && pb_next_bytes(&pb, V1_REQUEST_METADATA, &family); n++) {
        if (!appender && !storage_appender(storage, NULL, &appender, &ignored))
            return;
        if (!querier && !storage_querier(storage, arena, now - MEMBER_AGE_MS, now + FUTURE_MS,
                                         &querier, &ignored))
            break;
        store_family(querier, appender, family);
    }

    if (querier)
        querier_close(querier);
    if (appender)
        (void)!append_commit(appender, &ignored);
}
