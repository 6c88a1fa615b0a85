/* Appends the zero sample at the start of a counter. An empty histogram gets the layout of the
 * sample that follows, so that both fit in the same chunk. */
#include "model/storage/start.h"

void append_start(struct appender *appender, series_ref *ref, const struct labels *ls,
                  int64_t start, int64_t t, const struct int_histogram *h,
                  const struct float_histogram *fh)
{
    const struct append_options before = appender->options;
    if (start == 0 || start >= t)
        return;

    appender->options.discard_out_of_order = true;
    appender->options.may_be_rejected = true;
    if (h) {
        const struct int_histogram zero = { .hint = RESET_YES,
                                            .schema = h->schema,
                                            .zero_threshold = h->zero_threshold,
                                            .custom_values = h->custom_values,
                                            .custom_values_count = h->custom_values_count };
        (void)append_histogram(appender, ref, ls, start, &zero, NULL);
    } else if (fh) {
        const struct float_histogram zero = { .hint = RESET_YES,
                                              .schema = fh->schema,
                                              .zero_threshold = fh->zero_threshold,
                                              .custom_values = fh->custom_values,
                                              .custom_values_count = fh->custom_values_count };
        (void)append_histogram(appender, ref, ls, start, NULL, &zero);
    } else {
        (void)append_sample(appender, ref, ls, start, 0);
    }

    appender->options = before;
}
