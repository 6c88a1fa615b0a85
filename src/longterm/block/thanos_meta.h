/* What a block's meta.json says to Thanos: whose samples these are, how fine, who made the block, which files it has. One member
 * "thanos" beside Prometheus's own, which tsdb/block/meta.h keeps as text.
 *
 * Texts, lists and labels live in the arena that the reader is given. Pure. Format: docs/formats/bucket.md.
 * Upstream: thanos pkg/block/metadata/meta.go, hash.go. */
#ifndef TOCSIN_LONGTERM_BLOCK_THANOS_META_H
#define TOCSIN_LONGTERM_BLOCK_THANOS_META_H

#include "model/labels.h"
#include "tsdb/block/meta.h"

#define RESOLUTION_RAW 0
#define RESOLUTION_5M  300000
#define RESOLUTION_1H  3600000

struct thanos_file {
    struct str name;     /* relative to the block: "chunks/000001" */
    uint64_t size_bytes; /* 0: not said (meta.json) */
    struct str sha256;   /* hex; empty: not said */
};
struct thanos_meta {
    struct labels labels; /* external; a block without any may not be uploaded */
    int64_t resolution_ms;
    struct str source;         /* "sidecar", "compactor", "ruler", ... or "" */
    struct thanos_file *files; /* by name */
    size_t files_count;
    struct str rewrites, extensions;           /* JSON as it was; empty: none */
    int64_t series_max_bytes, chunk_max_bytes; /* hints for reads by range; 0: unknown */
    struct wire_time uploaded;                 /* WIRE_TIME_ZERO: unknown */
};

/* *present false: a plain block of Prometheus, *t is empty. ERR_INVALID: another version, or not what it should be. */
MUST_CHECK bool thanos_meta_read(const struct block_meta *m, struct arena *a, struct thanos_meta *t,
                                 bool *present, struct err *err);
/* Puts *t into m in place of what was there. */
void thanos_meta_write(struct block_meta *m, const struct thanos_meta *t);

/* The key of a block's group, "300000@17241709254077376921": blocks of equal resolution and external labels are compacted together. */
void thanos_group_key(const struct thanos_meta *t, struct buf *out);

#endif
