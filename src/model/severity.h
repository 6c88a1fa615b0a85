/* The order of alerts by their severity label, which messages and the web UI share. */
#ifndef TOCSIN_MODEL_SEVERITY_H
#define TOCSIN_MODEL_SEVERITY_H

#include "base/str.h"

/* A lower value is more severe. */
enum severity {
    SEVERITY_CRITICAL,
    SEVERITY_ERROR,
    SEVERITY_WARNING,
    SEVERITY_UNKNOWN,
    SEVERITY_INFO,
    SEVERITY_NONE,
};

/* Returns the rank of a label value, ignoring case. An empty or unrecognized value gives
 * SEVERITY_UNKNOWN. May be called on any thread. */
enum severity severity_rank(struct str value);

#endif
