/* Declares the binding of the azuread section for remote_config.c. */
#ifndef TOCSIN_LONGTERM_REMOTE_REMOTE_CONFIG_INT_H
#define TOCSIN_LONGTERM_REMOTE_REMOTE_CONFIG_INT_H

#include "longterm/remote/remote_config.h"

extern const struct bind_type azuread_config_bind;

#endif
