/* Alertmanager's API below /api/v2, with tocsin's additions. Handlers follow api/api.h. */
#ifndef TOCSIN_API_ALERTMANAGER_V2_H
#define TOCSIN_API_ALERTMANAGER_V2_H

#include "api/api.h"
#include "config/alertmanager/alertmanager_config.h"

/* Handles a request below /api/v2. path is the normalized remainder, such as "/alerts". Every
 * response carries the cache header, and the CORS headers if they are configured. */
void api_v2_handle(struct api_call *call, struct str path);

/* Returns true if --web.cors.origin matches the Origin of the request. It may be called on any
 * thread. */
bool api_v2_allows_origin(const struct api *api, const struct http_request *req);

/* Returns the route table of /api/v2, whose entries are of type struct api_route. */
struct http_routes api_v2_routes(void);

/* Looks up the route for a request below /api/v2, exactly as api_v2_handle() does. */
enum http_route_result api_v2_find_route(const struct http_request *req, struct str path,
                                         struct http_route_match *match);

/* Handlers of Alertmanager's API v2 (alertmanager/alerts.c and alertmanager/silences.c). */
void api_get_alerts(struct api_call *call);
void api_get_groups(struct api_call *call);
void api_get_silences(struct api_call *call);
void api_get_silence(struct api_call *call);
void api_post_silences(struct api_call *call);
void api_delete_silence(struct api_call *call);

/* Responds that the silence in the path does not exist: 404, or 422 if the ID is not a UUID. */
void api_respond_no_silence(struct api_call *call);
void api_post_acks(struct api_call *call);
void api_get_oncall(struct api_call *call);
void api_get_override_preview(struct api_call *call);
void api_post_override(struct api_call *call);
void api_delete_override(struct api_call *call);
void api_get_page_receivers(struct api_call *call);
void api_post_page(struct api_call *call);

/* Handlers below /api/v2/tocsin, in alertmanager/. api_get_session() also works without the
 * Alertmanager component. */
void api_get_session(struct api_call *call);
void api_get_flags(struct api_call *call);
void api_get_intervals(struct api_call *call);
void api_post_silence_check(struct api_call *call); /* Validates a silence without storing it. */
void api_get_summary(struct api_call *call);
void api_get_label_counts(struct api_call *call);
void api_get_integrations(struct api_call *call);
void api_get_silence_page(struct api_call *call);
void api_get_group_alerts(struct api_call *call);
void api_get_match(struct api_call *call);
void api_get_events(struct api_call *call);
void api_get_history(struct api_call *call);
void api_get_noise(struct api_call *call);
void api_get_routes(struct api_call *call);
void api_post_receiver_test(struct api_call *call);
void api_get_mutes(struct api_call *call);
void api_get_activity(struct api_call *call);
void api_get_why(struct api_call *call);
void api_post_backup(struct api_call *call);
void api_get_cluster(struct api_call *call);
void api_get_shadow(struct api_call *call);
void api_get_heartbeats(struct api_call *call);
void api_post_heartbeat(struct api_call *call);

#endif
