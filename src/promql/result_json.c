/* Writes sample values in the format of the HTTP API. A float is a string in Go's shortest form. A
 * histogram is an object that lists its non-empty buckets. */
#include "promql/promql.h"

#include "base/num.h"

void promql_write_value(struct buf *out, double v)
{
    char text[NUM_PLAIN_MAX];
    buf_append(out, text, (size_t)(num_put_plain(text, v) - text));
}

static void write_quoted(struct buf *out, double v)
{
    buf_byte(out, '"');
    promql_write_value(out, v);
    buf_byte(out, '"');
}

/* Returns the number with which the API states which bounds belong to a bucket. */
static int boundary_rule(const struct histogram_bucket *b)
{
    enum { OPEN_LEFT, OPEN_RIGHT, OPEN_BOTH, CLOSED_BOTH };
    if (b->lower_inclusive)
        return b->upper_inclusive ? CLOSED_BOTH : OPEN_RIGHT;
    return b->upper_inclusive ? OPEN_LEFT : OPEN_BOTH;
}

void promql_write_histogram(struct buf *out, const struct float_histogram *h)
{
    struct histogram_walk w;
    struct histogram_bucket b;
    bool any = false;

    buf_c(out, "{\"count\":");
    write_quoted(out, h->count);
    buf_c(out, ",\"sum\":");
    write_quoted(out, h->sum);

    histogram_walk_start(&w, h, /*descending=*/false);
    while (histogram_walk_next(&w, &b)) {
        if (b.count == 0)
            continue;

        buf_printf(out, "%s[%d,", any ? "," : ",\"buckets\":[", boundary_rule(&b));
        any = true;
        write_quoted(out, b.lower);
        buf_byte(out, ',');
        write_quoted(out, b.upper);
        buf_byte(out, ',');
        write_quoted(out, b.count);
        buf_byte(out, ']');
    }

    buf_c(out, any ? "]}" : "}");
}
