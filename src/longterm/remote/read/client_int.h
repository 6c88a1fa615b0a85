/* Remote read, the asking side's messages. Thread: any; pure. */
#ifndef TOCSIN_LONGTERM_REMOTE_READ_CLIENT_INT_H
#define TOCSIN_LONGTERM_REMOTE_READ_CLIENT_INT_H

#include "base/buf.h"
#include "longterm/remote/remote_config.h"
#include "model/storage/storage.h"

/* What goes to a remote for a selection: with equality matchers for the external labels that the selection does not speak of; those are
 * then removed from the answer's series. False: it has not all required matchers, so the remote is not asked. */
struct read_ask {
    struct matchers matchers;
    struct str *added; /* names */
    size_t added_count;
};
bool read_ask_prepare(struct arena *a, const struct remote_read_config *c, struct labels external,
                      const struct matchers *ms, struct read_ask *out);
/* A ReadRequest, appended; hints may be NULL. */
void read_ask_write(struct buf *out, const struct read_ask *q, int64_t mint, int64_t maxt,
                    const struct select_hints *hints);

/* The series of an answer, in order of their labels, in the arena. Their samples are read from `body`, which outlives that; labels are copied. */
MUST_CHECK bool read_answer_samples(struct arena *a, struct str body, const struct read_ask *q,
                                    struct series_set **out, struct err *err);
MUST_CHECK bool read_answer_frames(struct arena *a, struct str body, const struct read_ask *q,
                                   uint64_t frame_bytes_max, struct series_set **out,
                                   struct err *err);

#endif
