/* External labels: what all series of this server have in the eyes of others. Thread: any; pure. */
#ifndef TOCSIN_LONGTERM_REMOTE_EXTERNAL_INT_H
#define TOCSIN_LONGTERM_REMOTE_EXTERNAL_INT_H

#include "model/labels.h"

/* Both sorted. The series' own labels win. Texts are borrowed; `ls` itself if there is nothing to add. */
struct labels labels_with_external(struct arena *a, struct labels ls, struct labels external);

#endif
