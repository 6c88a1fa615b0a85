/* The server's part of `tocsinctl config diff`. */
#ifndef TOCSIN_API_ALERTMANAGER_CONFIG_COMPARE_H
#define TOCSIN_API_ALERTMANAGER_CONFIG_COMPARE_H

#include "api/api.h"

/* Handles POST /api/v2/tocsin/config/compare on the calling thread, and finishes the call. */
void api_post_config_compare(struct api_call *call);

#endif
