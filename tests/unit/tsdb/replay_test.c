/* Runs the scenarios for replay at startup, and for files that are corrupted while the TSDB is
 * open. */
#include "lib/tsdb_fixture.h"

#include <stddef.h>

int main(void)
{
    static const char *const paths[] = {
        "tests/unit/tsdb/replay.scn",
        "tests/unit/tsdb/snapshot.scn",
        "tests/unit/tsdb/memory.scn",
        "tests/unit/tsdb/wal_watch.scn",
        NULL,
    };
    return tsdb_fixture_main(paths);
}
