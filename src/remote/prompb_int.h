/* The protobuf field numbers of remote write 1.0 and 2.0 and of remote read. Each enum describes
 * one message of these protocols. The fields of a Histogram are in histogram.c. */
#ifndef TOCSIN_REMOTE_PROMPB_INT_H
#define TOCSIN_REMOTE_PROMPB_INT_H

/* ---- all protocols ---- */

enum { PROMPB_LABEL_NAME = 1, PROMPB_LABEL_VALUE = 2 };
enum { PROMPB_SAMPLE_VALUE = 1, PROMPB_SAMPLE_TIME = 2, PROMPB_SAMPLE_START = 3 };
enum { PROMPB_EXEMPLAR_LABELS = 1, PROMPB_EXEMPLAR_VALUE = 2, PROMPB_EXEMPLAR_TIME = 3 };

/* TimeSeries. Its other fields depend on the version. Remote read uses those of 1.0. */
enum { PROMPB_SERIES_LABELS = 1, PROMPB_SERIES_SAMPLES = 2 };

/* ---- remote write 1.0 ---- */

enum { V1_REQUEST_SERIES = 1, V1_REQUEST_METADATA = 3 };
enum { V1_SERIES_EXEMPLARS = 3, V1_SERIES_HISTOGRAMS = 4 };
enum { V1_METADATA_TYPE = 1, V1_METADATA_FAMILY = 2, V1_METADATA_HELP = 4, V1_METADATA_UNIT = 5 };

/* ---- remote write 2.0 ---- */

enum { V2_REQUEST_SYMBOLS = 4, V2_REQUEST_SERIES = 5 };
enum { V2_SERIES_HISTOGRAMS = 3, V2_SERIES_EXEMPLARS = 4, V2_SERIES_METADATA = 5 };
enum { V2_METADATA_TYPE = 1, V2_METADATA_HELP = 3, V2_METADATA_UNIT = 4 };

/* ---- remote read ---- */

enum { READ_REQUEST_QUERIES = 1, READ_REQUEST_RESPONSE_TYPES = 2 };
enum { READ_QUERY_START = 1, READ_QUERY_END = 2, READ_QUERY_MATCHERS = 3, READ_QUERY_HINTS = 4 };
enum {
    READ_HINTS_STEP = 1,
    READ_HINTS_FUNCTION = 2,
    READ_HINTS_START = 3,
    READ_HINTS_END = 4,
    READ_HINTS_GROUPING = 5,
    READ_HINTS_BY = 6,
    READ_HINTS_RANGE = 7
};
enum { READ_RESPONSE_RESULTS = 1 };

/* QueryResult and ChunkedReadResponse. Only the latter has a query index. */
enum { READ_RESULT_SERIES = 1, READ_RESULT_QUERY_INDEX = 2 };

/* ChunkedSeries. It has its labels in PROMPB_SERIES_LABELS. */
enum { READ_SERIES_CHUNKS = 2 };
enum { READ_CHUNK_MINT = 1, READ_CHUNK_MAXT = 2, READ_CHUNK_ENCODING = 3, READ_CHUNK_DATA = 4 };

/* The values of READ_REQUEST_RESPONSE_TYPES. */
enum { READ_TYPE_SAMPLES = 0, READ_TYPE_STREAMED_CHUNKS = 1 };

#endif
