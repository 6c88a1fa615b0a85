/* What the two matcher parsers and the rules above them share. Inside the folder only. */
#ifndef TOCSIN_MODEL_MATCHER_INT_H
#define TOCSIN_MODEL_MATCHER_INT_H

#include "model/matcher.h"

/* A list that grows in an arena. */
struct matcher_list {
    struct arena *arena;
    struct matchers ms;
    size_t capacity, effort;
};
/* Makes a matcher at the end. After an error the list is only to be released. Texts are in the arena already. */
MUST_CHECK bool matcher_list_add(struct matcher_list *list, enum match_op op, struct str name,
                                 struct str value, struct err *err);

/* A list, or with `one` exactly one matcher, into an empty list, which after an error is only to be released. */
typedef bool matcher_parser(struct matcher_list *list, struct str text, bool one, struct err *err);
MUST_CHECK matcher_parser matchers_parse_classic;
MUST_CHECK matcher_parser matchers_parse_utf8;

/* Reads the longest operator that text starts with into *op. Returns its length in bytes, or 0 if
 * text does not start with an operator. */
size_t match_op_parse_prefix(struct str text, enum match_op *op);

/* White space (Unicode) or one of {}!=~,\"'` : ends an unquoted text, and makes a name be printed quoted. */
bool matcher_rune_is_reserved(uint32_t r);

#endif
