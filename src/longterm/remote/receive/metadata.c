/* Stores the metric metadata of remote write 1.0 requests. Version 1.0 sends metadata per metric
 * family, usually in separate requests. It is stored with one series of the family, which suffices
 * because the API reports metadata per family. Senders repeat it every minute, so an entry that
 * cannot be stored is dropped. */
#include "longterm/remote/receive/metadata_int.h"

#include "base/utf8.h"
#include "base/wire/pb.h"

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
static bool find_member(struct querier *q, struct str family, enum series_type type,
                        struct labels *out)
{
    const char *const *endings = endings_of[type];
    const struct select_hints one = { .unsorted = true, .limit = 1 };
    struct err ignored;
    struct series *s = NULL;

    for (size_t i = 0; endings[i] && !s; i++) {
        struct matcher name = { .op = MATCH_EQ,
                                .name = STR("__name__"),
                                .value =
                                    arena_printf(q->arena, "%.*s%s", STR_ARG(family), endings[i]) };
        struct series_set *set;
        if (!querier_select(q, &(struct matchers){ &name, 1 }, &one, &set, &ignored) ||
            !series_set_next(set, &s, &ignored))
            return false;
    }

    if (s)
        *out = s->labels;
    return s != NULL;
}

static void store_family(struct querier *q, struct appender *ap, struct str message)
{
    struct series_metadata m = { .unit = STR_EMPTY, .help = STR_EMPTY };
    struct str family = STR_EMPTY;
    struct labels ls;
    struct pb_reader pb;
    struct pb_field f;

    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number == 1 && f.type == PB_VARINT && f.value <= SERIES_STATESET)
            m.type = (enum series_type)f.value;
        else if (f.number == 2 && f.type == PB_LEN)
            family = f.bytes;
        else if (f.number == 4 && f.type == PB_LEN)
            m.help = f.bytes;
        else if (f.number == 5 && f.type == PB_LEN)
            m.unit = f.bytes;
    }

    if (!pb.failed && family.n && utf8_valid(m.help) && utf8_valid(m.unit) &&
        find_member(q, family, m.type, &ls)) {
        series_ref ref = append_find(ap, &ls);
        if (ref)
            append_metadata(ap, ref, &m);
    }
}

void store_family_metadata(struct arena *a, struct str message, struct storage *st, wall_ms now)
{
    struct err ignored;
    struct querier *q = NULL;
    struct appender *ap = NULL;
    struct pb_reader pb;
    struct str family;

    pb_reader_init(&pb, message);
    for (size_t n = 0; n < FAMILIES_MAX && pb_next_bytes(&pb, 3, &family); n++) {
        if (!ap && !storage_appender(st, NULL, &ap, &ignored))
            return;
        if (!q && !storage_querier(st, a, now - MEMBER_AGE_MS, now + FUTURE_MS, &q, &ignored))
            break;
        store_family(q, ap, family);
    }

    if (q)
        querier_close(q);
    if (ap)
        (void)!append_commit(ap, &ignored);
}
