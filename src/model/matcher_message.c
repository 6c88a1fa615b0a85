/* Encodes and decodes the protobuf matcher message of remote read and the StoreAPI. */
#include "model/matcher_message.h"

#include "base/regex/regex.h"
#include "base/wire/pb.h"

enum { FIELD_TYPE = 1, FIELD_NAME = 2, FIELD_VALUE = 3, FIELDS };

_Static_assert(MATCH_EQ == 0 && MATCH_NE == 1 && MATCH_RE == 2 && MATCH_NRE == 3,
               "operators have the numbers of the message");

bool matcher_from_fields(uint64_t type, struct str name, struct str value, struct matcher *matcher,
                         struct err *err)
{
    if (type > MATCH_NRE)
        return err_set(err, ERR_INVALID, "invalid matcher type");

    *matcher = (struct matcher){ .op = (enum match_op)type, .name = name, .value = value };
    if (matcher->op == MATCH_EQ || matcher->op == MATCH_NE)
        return true;

    /* These matchers come from PromQL, in which a dot also matches a newline. */
    matcher->re = regex_compile(matcher->value, REGEX_ANCHORED | REGEX_DOTALL, err);
    return matcher->re != NULL;
}

bool matcher_message_read(struct str message, struct matcher *matcher, struct err *err)
{
    struct pb_field fields[FIELDS];
    if (!pb_last_fields(message, fields, ARRAY_LEN(fields)))
        return err_set(err, ERR_INVALID, "proto: illegal wireType or unexpected EOF");
    return matcher_from_fields(fields[FIELD_TYPE].value, fields[FIELD_NAME].bytes,
                               fields[FIELD_VALUE].bytes, matcher, err);
}

void matcher_message_write(struct buf *out, uint32_t number, const struct matcher *matcher)
{
    size_t mark = pb_begin(out, number);
    pb_write_u64(out, FIELD_TYPE, matcher->op);
    pb_write_str(out, FIELD_NAME, matcher->name);
    pb_write_str(out, FIELD_VALUE, matcher->value);
    pb_end(out, mark);
}
