/* Encodes and decodes the protobuf matcher message of remote read and the StoreAPI. */
#include "model/matcher_message.h"

#include "base/regex/regex.h"
#include "base/wire/pb.h"

_Static_assert(MATCH_EQ == 0 && MATCH_NE == 1 && MATCH_RE == 2 && MATCH_NRE == 3,
               "operators have the numbers of the message");

bool matcher_from_fields(uint64_t type, struct str name, struct str value, struct matcher *m,
                         struct err *err)
{
    if (type > MATCH_NRE)
        return err_set(err, ERR_INVALID, "invalid matcher type");

    *m = (struct matcher){ .op = (enum match_op)type, .name = name, .value = value };
    if (m->op == MATCH_EQ || m->op == MATCH_NE)
        return true;

    /* These matchers come from PromQL, in which a dot also matches a newline. */
    m->re = regex_compile(m->value, REGEX_ANCHORED | REGEX_DOTALL, err);
    return m->re != NULL;
}

bool matcher_message_read(struct str message, struct matcher *m, struct err *err)
{
    struct pb_field f[4];
    if (!pb_last_fields(message, f, ARRAY_LEN(f)))
        return err_set(err, ERR_INVALID, "proto: illegal wireType or unexpected EOF");
    return matcher_from_fields(f[1].value, f[2].bytes, f[3].bytes, m, err);
}

void matcher_message_write(struct buf *b, uint32_t number, const struct matcher *m)
{
    size_t at = pb_begin(b, number);
    pb_write_u64(b, 1, m->op);
    pb_write_str(b, 2, m->name);
    pb_write_str(b, 3, m->value);
    pb_end(b, at);
}
