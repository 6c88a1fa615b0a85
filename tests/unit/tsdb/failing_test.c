/* tsdb: each call of the disk fails once. It is told, and nothing is lost. */
#include "lib/tsdb_fixture.h"

#include <stddef.h>

int main(void)
{
    static const char *const paths[] = {
        "tests/unit/tsdb/failing.scn",
        NULL,
    };
    return tsdb_world_main(paths);
}
