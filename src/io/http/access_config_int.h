/* The keys that tocsin adds to the web configuration for roles, the silence policy and the audit
 * log. The functions may be called on any thread. */
#ifndef TOCSIN_IO_HTTP_ACCESS_CONFIG_INT_H
#define TOCSIN_IO_HTTP_ACCESS_CONFIG_INT_H

#include "io/http/web_config.h"

/* Describes the top-level keys of a struct access_policy. */
extern const struct bind_type access_policy_bind;

/* Validates config->access against the rest of the file, whose root node is `root`, and applies the
 * defaults that depend on other keys. Adds a warning to notices, which may be NULL, for an entry
 * without effect. Fails with ERR_INVALID and a message that names the line and the field. */
MUST_CHECK bool access_config_check(struct web_config *config, const struct yaml_node *root,
                                    struct notices *notices, struct err *err);

#endif
