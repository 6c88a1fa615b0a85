/* The command line's entry; everything is in ctl/. */
#include "cmd/commit.h"
#include "cmd/tocsinctl/ctl.h"

int main(int argc, char **argv)
{
    return ctl_main(argc, argv, TOCSIN_COMMIT);
}
