/* Runs the scenarios in which each file system call fails once. The error must be reported and no
 * data may be lost. */
#include "lib/tsdb_fixture.h"

#include <stddef.h>

int main(void)
{
    static const char *const paths[] = {
        "tests/unit/tsdb/failing.scn",
        NULL,
    };
    return tsdb_fixture_main(paths);
}
