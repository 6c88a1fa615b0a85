/* Parses the Retry-After header. See retry_after.h. */
#include "io/http/retry_after.h"

#include "base/minmax.h"
#include "base/num.h"
#include "model/gotime.h"

wall_ms http_date_ms(struct str value, wall_ms fallback)
{
    struct go_time date;
    struct err ignored;
    if (!go_time_parse(STR("Mon, 02 Jan 2006 15:04:05 GMT"), value, &date, &ignored))
        return fallback;
    return wire_time_to_ms(date.t);
}

int64_t http_retry_after_ms(struct str value, wall_ms now)
{
    int64_t seconds;
    if (!num_parse_i64(value, 10, &seconds))
        return max_i64(http_date_ms(value, now) - now, 0);
    return seconds > 0 && seconds < INT64_MAX / 1000 ? seconds * 1000 : 0;
}
