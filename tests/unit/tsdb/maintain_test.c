/* Runs the scenarios for compaction and for garbage collection of the head. */
#include "lib/tsdb_fixture.h"

#include <stddef.h>

int main(void)
{
    static const char *const paths[] = {
        "tests/unit/tsdb/maintain.scn",
        "tests/unit/tsdb/gc.scn",
        NULL,
    };
    return tsdb_fixture_main(paths);
}
