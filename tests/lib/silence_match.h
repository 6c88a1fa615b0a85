/* What the store's index says of a label set, past the silencer and what that remembers. */
#ifndef TOCSIN_TESTS_LIB_SILENCE_MATCH_H
#define TOCSIN_TESTS_LIB_SILENCE_MATCH_H

#include "silence/silence.h"

/* How many active silences match; ids_max of their ids, in order, borrowed until the next change. */
size_t silence_store_match(const struct silence_store *st, struct wire_time now, struct labels ls,
                           struct str *ids, size_t ids_max);

#endif
