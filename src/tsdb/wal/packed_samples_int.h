/* Encodes a samples record directly as a Snappy block, without running a general compressor.
 *
 * A compressor searches for repetitions at every byte, but in this record they are at known
 * offsets. A value often equals that of a recent sample, or shares its first or last bytes with the
 * previous value. The reference and timestamp before it usually differ from the previous ones only
 * in the first byte. The result is about 6% larger than the Snappy library's, but takes half the
 * time and no extra allocation.
 *
 * The format is specified in format_description.txt of google/snappy. The function has no shared
 * state. */
#ifndef TOCSIN_TSDB_WAL_PACKED_SAMPLES_INT_H
#define TOCSIN_TSDB_WAL_PACKED_SAMPLES_INT_H

#include "tsdb/wal/record_int.h"

/* The limit of samples per record, which keeps a record below 1 MiB. */
#define PACKED_SAMPLES_MAX 32768

/* Appends a compressed RECORD_SAMPLES record to out. n is between 1 and PACKED_SAMPLES_MAX. */
void packed_samples_write(struct buf *out, const struct record_sample *v, size_t n);

#endif
