/* tsdb/head: what goes in, how it is cut into chunks, and what a reader sees of it. */
#include "lib/tsdb_fixture.h"

#include <stddef.h>

int main(void)
{
    static const char *const paths[] = {
        "tests/unit/tsdb/append.scn",
        "tests/unit/tsdb/series.scn",
        "tests/unit/tsdb/querier.scn",
        NULL,
    };
    return tsdb_world_main(paths);
}
