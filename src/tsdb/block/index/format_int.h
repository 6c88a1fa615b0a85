/* Constants of the Prometheus index format that the reader and the writer share. */
#ifndef TOCSIN_TSDB_BLOCK_INDEX_FORMAT_INT_H
#define TOCSIN_TSDB_BLOCK_INDEX_FORMAT_INT_H

#define INDEX_MAGIC        0xBAAAD700u
#define INDEX_VERSION      2
#define INDEX_HEADER_BYTES 5
#define INDEX_TOC_BYTES    52
#define INDEX_SERIES_ALIGN 16

/* The byte offsets of the entries in the table of contents. */
enum {
    TOC_SYMBOLS = 0,
    TOC_SERIES = 8,
    TOC_LABEL_INDICES = 16,
    TOC_LABEL_TABLE = 24,
    TOC_POSTINGS = 32,
    TOC_POSTINGS_TABLE = 40,
    TOC_CHECKSUM = 48,
};

/* An entry of the postings offset table starts with its number of strings: a name and a value. */
#define INDEX_TABLE_ENTRY_STRINGS 2

#endif
