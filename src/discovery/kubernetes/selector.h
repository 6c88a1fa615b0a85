/* Validates Kubernetes label and field selectors, so that a configuration with a selector that the
 * API server would reject fails to load. The syntax is that of labels.Parse and
 * fields.ParseSelector in apimachinery. The functions keep no state. */
#ifndef TOCSIN_DISCOVERY_KUBERNETES_SELECTOR_H
#define TOCSIN_DISCOVERY_KUBERNETES_SELECTOR_H

#include "base/err.h"
#include "base/str.h"

#include <stdbool.h>

/* Checks a label selector such as "app=x,canary!=yes,tier in (a,b),!old". Fails with ERR_INVALID.
 */
MUST_CHECK bool k8s_label_selector_check(struct str text, struct err *err);

/* Checks a field selector such as "status.phase!=Pending,spec.nodeName=n1". Fails with ERR_INVALID.
 */
MUST_CHECK bool k8s_field_selector_check(struct str text, struct err *err);

#endif
