/* YAML bindings for URL fields. The field is a struct str that holds the URL as Go's URL.String()
 * formats it. An empty string means that the field is absent. */
#ifndef TOCSIN_IO_HTTP_CONFIG_TYPES_H
#define TOCSIN_IO_HTTP_CONFIG_TYPES_H

#include "base/err.h"
#include "base/str.h"
#include "base/yaml/bind.h"

#include <stdbool.h>

/* Alertmanager's URL type, which requires a host and the scheme http or https. */
extern const struct bind_scalar http_url_scalar;

/* The same, but printed as <secret>. That text is also accepted, so a dump can be parsed again. */
extern const struct bind_scalar http_secret_url_scalar;

/* The URL type of prometheus/common, which accepts anything that parses, including "". p is NULL if
 * the field is absent. A password is printed as xxxxx. */
extern const struct bind_scalar http_any_url_scalar;

/* Validates text as http_url_scalar does, and sets *out to the normalized URL in the arena. */
MUST_CHECK bool http_url_check(struct arena *arena, struct str text, struct str *out,
                               struct err *err);

#endif
