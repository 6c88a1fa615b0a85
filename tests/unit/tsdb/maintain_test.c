/* tsdb: from the head to blocks, and what leaves the head then. */
#include "lib/tsdb_world.h"

#include <stddef.h>

int main(void)
{
    static const char *const paths[] = {
        "tests/unit/tsdb/maintain.scn",
        "tests/unit/tsdb/collect.scn",
        NULL,
    };
    return tsdb_world_main(paths);
}
