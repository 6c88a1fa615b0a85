/* Penalties: whoever was not chosen has to be ahead by two intervals before it is looked at again. */
#include "compactor/penalty.h"

#define FIRST_PENALTY_MS 5000

struct replica {
    const struct raw_samples *samples;
    size_t at;
    int64_t penalty_ms;
};

static const struct raw_sample *seek(struct replica *r, bool began, int64_t last)
{
    while (began && r->at < r->samples->n && r->samples->v[r->at].t <= last + r->penalty_ms)
        r->at++;
    return r->at < r->samples->n ? &r->samples->v[r->at] : NULL;
}

void penalty_merge(const struct raw_samples *a, const struct raw_samples *b, struct arena *arena, struct raw_samples *out)
{
    ASSERT(out != a && out != b);
    struct replica r[2] = { { .samples = a }, { .samples = b } };
    int64_t last = 0;
    int chosen = -1;
    out->n = 0;
    for (;;) {
        const struct raw_sample *x = seek(&r[0], out->n > 0, last), *y = seek(&r[1], out->n > 0, last);
        if (!x && !y)
            return;
        int now = !x || (y && y->t < x->t);
        struct raw_sample s = now ? *y : *x;
        if (x && y)
            r[!now].penalty_ms = out->n ? 2 * (s.t - last) : FIRST_PENALTY_MS;
        r[now].penalty_ms = 0;
        if (chosen >= 0 && chosen != now)
            raw_forget_hint(&s, arena);
        raw_samples_push(out, &s);
        last = s.t;
        chosen = now;
    }
}
