/* The forms of typed times. See typed_time.h. */
#include "model/typed_time.h"

#include "base/num.h"

#include <math.h>

bool typed_time_parse_local(struct str text, struct go_time *time)
{
    static const char *const layouts[] = { "2006-01-02 15:04", "2006-01-02T15:04",
                                           "2006-01-02 15:04:05", "2006-01-02T15:04:05",
                                           "2006-01-02" };
    for (size_t i = 0; i < ARRAY_LEN(layouts); i++)
        if (go_time_parse(str_c(layouts[i]), text, time, &(struct err){ 0 }))
            return true;
    return false;
}

bool typed_time_parse_instant(struct str text, struct go_time *time)
{
    const struct str utc = STR(" UTC");
    if (str_ends(text, utc))
        return typed_time_parse_local(str_sub(text, 0, text.n - utc.n), time);

    /* Other numbers are more likely a time of day, a date without dashes, or milliseconds. */
    double seconds;
    if (num_parse_f64(text, &seconds, /*range=*/nullptr) && seconds >= 1e9 && seconds < 1e10) {
        *time = (struct go_time){ .t = wire_time_from_ms(llround(seconds * 1000)) };
        return true;
    }
    return go_time_parse(GO_TIME_RFC3339, text, time, &(struct err){ 0 });
}
