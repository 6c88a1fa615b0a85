/* Skipping a cmocka test with a reason. cmocka records no reason itself, so the macro prints a line
 * that tools/test_summary.py includes in its list of skipped tests. */
#ifndef TOCSIN_TESTS_LIB_SKIP_H
#define TOCSIN_TESTS_LIB_SKIP_H

#include <stdio.h>

#define SKIP_BECAUSE(reason)                                                                       \
    do {                                                                                           \
        printf("SKIP: %s\n", reason);                                                              \
        skip();                                                                                    \
    } while (0)

#endif
