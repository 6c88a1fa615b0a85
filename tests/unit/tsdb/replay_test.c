/* tsdb/head: what a start makes of the files, and what is done when they are damaged while the store runs. */
#include "lib/tsdb_fixture.h"

#include <stddef.h>

int main(void)
{
    static const char *const paths[] = {
        "tests/unit/tsdb/replay.scn",
        "tests/unit/tsdb/snapshot.scn",
        "tests/unit/tsdb/wal_watch.scn",
        NULL,
    };
    return tsdb_world_main(paths);
}
