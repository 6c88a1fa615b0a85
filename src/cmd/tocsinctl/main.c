/* The entry point of the tocsinctl executable. ctl.c has the implementation, which the tocsin
 * executable also contains. */
#include "cmd/commit.h"
#include "cmd/tocsinctl/ctl.h"

int main(int argc, char **argv)
{
    return ctl_main(argc, argv, TOCSIN_COMMIT);
}
