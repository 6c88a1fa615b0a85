/* Reads encoded silences without a store. See formats/snapshots.md. */
#ifndef TOCSIN_SILENCE_RECORD_H
#define TOCSIN_SILENCE_RECORD_H

#include "base/str.h"

/* Returns the ID in a MeshSilence record that has no length prefix. The result points into the
 * record, and is empty if no ID can be read. It may be called on any thread. */
struct str silence_record_id(struct str record);

#endif
