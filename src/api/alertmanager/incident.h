/* The data of the web UI's page for a notification, a group or an alert. */
#ifndef TOCSIN_API_ALERTMANAGER_INCIDENT_H
#define TOCSIN_API_ALERTMANAGER_INCIDENT_H

#include "api/alertmanager/v2.h"

/* Handles GET /api/v2/tocsin/incident on a thread for reads. It finishes the call after the alert
 * thread has supplied its state, or with status 400 for an invalid parameter. */
void api_get_incident(struct api_call *call);

#endif
