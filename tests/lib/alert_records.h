/* Builds the per-source records that a peer would send for an alert. */
#ifndef TOCSIN_TESTS_LIB_ALERT_RECORDS_H
#define TOCSIN_TESTS_LIB_ALERT_RECORDS_H

#include "alert/record.h"
#include "base/mem.h"

/* Returns the record that spec->source creates at spec->updated_at. It borrows from spec. */
static inline struct alert_report report_of_spec(const struct alert_spec *spec)
{
    struct alert_report report = { .version =
                                       alert_version_of(spec, spec->source, spec->updated_at),
                                   .has_content = true,
                                   .content = *spec };
    report.version.content = alert_content_hash(spec);
    return report;
}

/* Returns an update with that record, in the arena. */
static inline struct alert_update *update_of_spec(struct arena *a, const struct alert_spec *spec)
{
    struct alert_report *report = ARENA_NEW(a, struct alert_report);
    struct alert_update *update = ARENA_NEW(a, struct alert_update);
    *report = report_of_spec(spec);
    *update = (struct alert_update){ labels_fingerprint(spec->labels), report, 1 };
    return update;
}

/* Merges that record into a store, as if it came from a peer or from the disk. */
static inline enum alert_change merge_spec_from(struct alert_store *st, struct wire_time now,
                                                const struct alert_spec *spec,
                                                enum alert_origin origin, struct alert_slot **slot)
{
    const struct alert_report report = report_of_spec(spec);
    return alert_store_merge(st, now,
                             &(struct alert_update){ labels_fingerprint(spec->labels), &report, 1 },
                             origin, slot);
}

static inline enum alert_change merge_spec(struct alert_store *st, struct wire_time now,
                                           const struct alert_spec *spec, struct alert_slot **slot)
{
    return merge_spec_from(st, now, spec, ALERT_FROM_PEER, slot);
}

/* Appends that record in its length-prefixed encoding. */
static inline void write_spec(struct buf *out, const struct alert_spec *spec)
{
    const struct alert_report report = report_of_spec(spec);
    struct alert_sources *set = NULL;
    struct alert_source *r = alert_sources_merge(&set, &report.version);
    r->value = alert_new(NULL, spec);
    alert_record_write(out, r->value->fp, set, ALERT_WRITE_ALL);
    alert_sources_free(set);
}

#endif
