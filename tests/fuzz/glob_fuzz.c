/* Expands arbitrary bytes as a file name pattern. Validation without a file system must agree with
 * the expansion, and every returned path must exist. */
#include "base/glob.h"
#include "lib/memfs.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct memfs *files = memfs_new();
    memfs_put(files, STR("a/b.yml"), STR("x"));
    memfs_put(files, STR("a/[c]/*"), STR("x"));
    struct str pattern = str_of((const char *)data, size);
    struct buf paths = { 0 };
    struct err err;
    bool valid = glob_list(NULL, pattern, &paths, &err);
    ASSERT(glob_list(memfs_fs(files), pattern, &paths, &err) == valid);

    for (size_t at = 0; at < paths.n; at += strlen(paths.p + at) + 1)
        ASSERT(fs_exists(memfs_fs(files), str_c(paths.p + at)));

    buf_deinit(&paths);
    memfs_free(files);
    return 0;
}
