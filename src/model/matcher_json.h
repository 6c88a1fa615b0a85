/* Encodes matchers as they appear in a silence of Alertmanager's API v2. The function may be called
 * on any thread. */
#ifndef TOCSIN_MODEL_MATCHER_JSON_H
#define TOCSIN_MODEL_MATCHER_JSON_H

#include "base/json/writer.h"
#include "model/matcher.h"

/* Writes an array: [{"isEqual": true, "isRegex": false, "name": "a", "value": "b"}]. */
void matchers_write_json(struct json_writer *writer, const struct matcher *matchers, size_t count);

#endif
