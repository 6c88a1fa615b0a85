/* Parses the Retry-After header. See retry_after.h. */
#include "io/http/retry_after.h"

#include "base/minmax.h"
#include "base/num.h"
#include "model/gotime.h"

int64_t http_retry_after_ms(struct str value, wall_ms now)
{
    struct go_time date;
    struct err ignored;
    int64_t seconds;
    if (go_time_parse(STR("Mon, 02 Jan 2006 15:04:05 GMT"), value, &date, &ignored)) {
        const int64_t delay_ms = wire_time_to_ms(date.t) - now;
        return max_i64(delay_ms, 0);
    }
    if (!num_parse_i64(value, 10, &seconds))
        return 0;
    return seconds > 0 && seconds < INT64_MAX / 1000 ? seconds * 1000 : 0;
}
