/* The settings that tocsin adds to a webhook, so that it can speak to a service that does not
 * understand Alertmanager's request. They are part of the integration's configuration, and can also
 * come from the extensions file. The functions may be called on any thread. */
#ifndef TOCSIN_NOTIFY_RECEIVERS_WEBHOOK_H
#define TOCSIN_NOTIFY_RECEIVERS_WEBHOOK_H

#include "base/yaml/bind.h"

/* An empty value is not set. */
struct webhook_request {
    struct str method, content_type;
    struct str body; /* A template. */
    struct str success_regex, retry_regex;
    uint64_t max_requests_per_minute;
    bool skip_announcements;
};
extern const struct bind_type webhook_request_bind;

/* Gives a webhook's configuration the settings that it lacks, which it borrows. Returns the key of
 * a setting that was left out because the webhook has its own, or NULL. */
const char *webhook_extend(void *config, const struct webhook_request *extension);

/* Returns true if a webhook's request differs from the one that Alertmanager would send. */
bool webhook_has_own_request(const void *config);

/* Returns true if a webhook declares its body as JSON. */
bool webhook_sends_json(const void *config);

#endif
