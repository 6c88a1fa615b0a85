/* Declares the binding of the azuread section for remote_config.c. */
#ifndef TOCSIN_REMOTE_REMOTE_CONFIG_INT_H
#define TOCSIN_REMOTE_REMOTE_CONFIG_INT_H

#include "remote/remote_config.h"

extern const struct bind_type azuread_config_bind;

#endif
