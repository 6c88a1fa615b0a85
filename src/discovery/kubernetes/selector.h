/* Checks of label and field selectors, so that a file with one that no API server takes does not load. Upstream: apimachinery
 * labels.Parse, fields.ParseSelector. Pure. */
#ifndef TOCSIN_DISCOVERY_KUBERNETES_SELECTOR_H
#define TOCSIN_DISCOVERY_KUBERNETES_SELECTOR_H

#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>

MUST_CHECK bool k8s_label_selector_check(
    struct str text, struct err *err); /* "app=x,canary!=yes,tier in (a,b),!old" */
MUST_CHECK bool k8s_field_selector_check(
    struct str text, struct err *err); /* "status.phase!=Pending,spec.nodeName=n1" */

#endif
