/* The rules for redirects and statuses. RFC 9110, section 15.4, defines the redirects: 301 says
 * that the request belongs elsewhere, 303 points to its result, and 302 is used for both. */
#include "io/http/delivery.h"

#include <stddef.h>

bool delivery_check_redirects(const struct delivery_rules *rules,
                              const struct http_redirects *redirects, struct err *err)
{
    constexpr int moved_permanently = 301;
    const bool lost_body = redirects->body_dropped_by != 0;

    /* A webhook that keeps its path has only moved, unless its new host did not get the body. */
    const bool is_other_page = redirects->changed_path || (redirects->changed_host && lost_body);
    if (redirects->ends_in_html && (is_other_page || !rules->is_webhook))
        return err_set(err, ERR_UNAVAILABLE,
                       "the request was %s an HTML page, such as a login page; check the URL and "
                       "the credentials",
                       redirects->were_followed ? "redirected to" : "answered with");

    if (lost_body && (redirects->body_dropped_by == moved_permanently || !rules->is_webhook))
        return err_set(err, ERR_UNAVAILABLE,
                       "the request was redirected without its body by status %d; check the URL "
                       "and the credentials",
                       redirects->body_dropped_by);
    return true;
}

enum delivery_verdict delivery_judge_status(const struct delivery_rules *rules, int status)
{
    if (status / 100 == 2)
        return DELIVERY_DONE;
    if (status / 100 == 5 || (status / 100 == 3 && rules->retries_redirects))
        return DELIVERY_RETRY;

    for (size_t i = 0; i < ARRAY_LEN(rules->temporary) && rules->temporary[i] != 0; i++)
        if (rules->temporary[i] == status)
            return DELIVERY_RETRY;
    return DELIVERY_REFUSED;
}
