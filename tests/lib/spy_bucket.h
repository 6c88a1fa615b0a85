/* The disk and the bucket of a scenario: both in memory, the bucket in the folder "bucket". They say what they are asked, and fail where
 * they are told to. Calls of the bucket are GET, DOWNLOAD, HEAD, PUT, DELETE and LIST; those of the disk have the names of base/fs.h.
 *
 *     fault CALLS [PART] [--after=N] [--times=N] [--code=io]   such calls fail, of names that contain PART; `fault` alone: none does
 *           [--erases=PATH] [--stops] [--empty]                in the place of failing; empty: a read gets nothing
 *     tell CALLS                                               "PUT,DELETE"; `tell` alone: none
 *     write PATH TEXT [--times=N]     erase PATH     touch PART TIME     show PATH     tree FOLDER [--sizes]
 *     cut PATH --to=N [--of=PATH]                              it, or a copy of another, is cut or filled up to so many bytes
 *
 * Programs that use it link objstore/. */
#ifndef TOCSIN_TESTS_LIB_SPY_BUCKET_H
#define TOCSIN_TESTS_LIB_SPY_BUCKET_H

#include "lib/memfs.h"
#include "lib/scenario.h"
#include "longterm/objstore/bucket.h"

struct spy_site {
    struct memfs *disk;
    struct fs *fs;
    struct bucket *bucket;
    void (*stop)(void); /* what --stops does; at first bucket_stop() */
    void (*before)(const char *call, struct str name); /* each call of the bucket; may be NULL */
    int own; /* while it is not 0 the test itself calls: nothing is told or fails */
};
extern struct spy_site site;

void spy_bucket_begin(void);
void spy_bucket_end(void);
void spy_bucket_step(void); /* any of its verbs */
#define SPY_BUCKET_VERBS                                                                           \
    { "fault", spy_bucket_step }, { "tell", spy_bucket_step }, { "write", spy_bucket_step },       \
        { "erase", spy_bucket_step }, { "cut", spy_bucket_step }, { "touch", spy_bucket_step },    \
        { "show", spy_bucket_step },                                                               \
    {                                                                                              \
        "tree", spy_bucket_step                                                                    \
    }

/* A bucket_parallel that says how many it is given, and does the last one first. */
void spy_parallel(void *arg, size_t n, void (*one)(void *job, size_t i), void *job);

#endif
