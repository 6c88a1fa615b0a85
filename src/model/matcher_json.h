/* Matchers as Alertmanager's API v2 has them in a silence: [{"isEqual": true, "isRegex": false, "name": "a", "value": "b"}].
 * Thread: any. Upstream: alertmanager api/v2/models/matcher.go. */
#ifndef TOCSIN_MODEL_MATCHER_JSON_H
#define TOCSIN_MODEL_MATCHER_JSON_H

#include "base/json/writer.h"
#include "model/matcher.h"

void matchers_write_json(struct json_writer *w, const struct matcher *v, size_t n); /* an array */

#endif
