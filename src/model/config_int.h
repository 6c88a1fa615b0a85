/* What the hooks of this folder's scalars share. */
#ifndef TOCSIN_MODEL_CONFIG_INT_H
#define TOCSIN_MODEL_CONFIG_INT_H

#include "base/yaml/bind.h"

void config_emit_take(struct yaml_emitter *e,
                      struct buf *b); /* what b holds, as a string; b is freed */
bool config_i64_is_zero(const void *value);
bool config_opt_is_zero(const void *value); /* of a struct opt_i64 */

#endif
