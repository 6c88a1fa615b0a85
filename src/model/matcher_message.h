/* The protobuf matcher message of remote read and the StoreAPI. Its fields are type = 1, name = 2
 * and value = 3, and the types are EQ = 0, NEQ = 1, RE = 2 and NRE = 3. The functions may be called
 * on any thread. */
#ifndef TOCSIN_MODEL_MATCHER_MESSAGE_H
#define TOCSIN_MODEL_MATCHER_MESSAGE_H

#include "model/matcher.h"

/* Builds a matcher from the decoded fields, and borrows the strings. The caller must call
 * matcher_deinit(). Fails with ERR_INVALID if the type is unknown or the regex is invalid. */
MUST_CHECK bool matcher_from_fields(uint64_t type, struct str name, struct str value,
                                    struct matcher *matcher, struct err *err);

/* Decodes a matcher whose strings point into the message. The caller must call matcher_deinit().
 * Fails with ERR_INVALID if the message is malformed, the type is unknown or the regex is invalid.
 */
MUST_CHECK bool matcher_message_read(struct str message, struct matcher *matcher, struct err *err);

/* Appends the matcher as field `number` of the enclosing message. */
void matcher_message_write(struct buf *out, uint32_t number, const struct matcher *matcher);

#endif
