/* Helpers for the configuration scalar types of this directory. */
#ifndef TOCSIN_MODEL_CONFIG_INT_H
#define TOCSIN_MODEL_CONFIG_INT_H

#include "base/yaml/bind.h"

/* Emits the text as a YAML string and frees it. */
void config_emit_and_free(struct yaml_emitter *emitter, struct buf *text);

/* Return true if an int64_t is 0, or if a struct opt_i64 is unset. */
bool config_i64_is_zero(const void *value);
bool config_opt_is_zero(const void *value);

#endif
