/* Runs the scenarios for appending to the head, cutting chunks and querying the head. */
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
    return tsdb_fixture_main(paths);
}
