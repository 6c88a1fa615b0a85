/* Implements the DNS wire format of RFC 1035, section 4. Responses are untrusted, so the decoder
 * checks every length and limits the number of compression pointers in a name. */
#include "discovery/dns_message.h"

#include <string.h>

#define HEADER_BYTES   12
#define LABEL_BYTES    63
#define NAME_BYTES     255
#define POINTERS_MAX   64
#define EDNS_BYTES_MAX 4096

/* ---- Writing ---- */

static bool write_name(struct buf *b, struct str name, struct err *err)
{
    struct str rest = str_ends(name, STR(".")) ? str_sub(name, 0, name.n - 1) : name, label;
    size_t start = b->n;
    while (rest.n && str_split(&rest, '.', &label)) {
        if (label.n == 0 || label.n > LABEL_BYTES || b->n - start + label.n + 2 > NAME_BYTES)
            return err_set(err, ERR_INVALID, "bad domain name \"%.*s\"", STR_ARG(name));
        buf_byte(b, (char)label.n);
        buf_str(b, label);
    }
    buf_byte(b, 0);
    return true;
}

bool dns_question_write(struct buf *b, uint16_t id, struct str name, enum dns_type type, bool edns,
                        struct err *err)
{
    buf_be16(b, id);
    buf_be16(b, 0x0100); /* recursion desired */
    buf_be16(b, 1);
    buf_be16(b, 0);
    buf_be16(b, 0);
    buf_be16(b, edns);

    if (!write_name(b, name, err))
        return false;
    buf_be16(b, (uint16_t)type);
    buf_be16(b, 1);

    /* The OPT record holds the root name and the accepted UDP payload size, and has no options. */
    if (edns) {
        buf_byte(b, 0);
        buf_be16(b, 41);
        buf_be16(b, EDNS_BYTES_MAX);
        buf_be32(b, 0);
        buf_be16(b, 0);
    }
    return true;
}

/* ---- Reading ---- */

struct cursor {
    struct str message;
    size_t at;
    bool overrun; /* A read went past the end of the message. */
};

static uint16_t read_u16(struct cursor *c)
{
    if (c->message.n - c->at < 2) {
        c->overrun = true;
        return 0;
    }
    const uint8_t *p = (const uint8_t *)c->message.p + c->at;
    c->at += 2;
    return (uint16_t)(p[0] << 8 | p[1]);
}

/* Appends a label in zone file syntax, followed by a dot. */
static void put_label(struct buf *out, struct str label)
{
    for (size_t i = 0; i < label.n; i++) {
        uint8_t c = (uint8_t)label.p[i];
        if (c < ' ' || c > '~')
            buf_printf(out, "\\%03u", c);
        else if (strchr(".()\"\\;@' $", c))
            buf_printf(out, "\\%c", c);
        else
            buf_byte(out, (char)c);
    }
    buf_byte(out, '.');
}

/* Reads a possibly compressed name and advances the cursor past it. If out is NULL, the name is
 * only skipped. */
static bool read_name(struct cursor *c, struct buf *out)
{
    size_t at = c->at, end = 0, pointers = 0, bytes = 0;
    for (;;) {
        if (at >= c->message.n)
            return false;
        uint8_t n = (uint8_t)c->message.p[at++];
        if (n >= 0xC0) {
            if (at >= c->message.n || ++pointers > POINTERS_MAX)
                return false;
            if (!end)
                end = at + 1;
            at = (size_t)(n & 0x3F) << 8 | (uint8_t)c->message.p[at];
            continue;
        }

        if (n > LABEL_BYTES || c->message.n - at < n || (bytes += n + 1u) > NAME_BYTES)
            return false;
        if (n == 0)
            break;
        if (out)
            put_label(out, str_sub(c->message, at, n));
        at += n;
    }

    if (out && out->n == 0)
        buf_byte(out, '.');
    c->at = end ? end : at;
    return true;
}

/* Decodes the type-specific data of a record. */
static bool read_rdata(struct arena *a, struct cursor *c, size_t length, struct dns_record *r)
{
    struct str data = str_sub(c->message, c->at, length);
    if (r->type == DNS_A || r->type == DNS_AAAA) {
        r->ip.n = r->type == DNS_A ? 4 : 16;
        if (data.n != r->ip.n)
            return false;
        memcpy(r->ip.b, data.p, data.n);
        return true;
    }

    if (r->type == DNS_MX || r->type == DNS_SRV)
        (void)read_u16(c); /* Skip the MX preference or SRV priority. */
    if (r->type == DNS_SRV) {
        (void)read_u16(c); /* weight */
        r->port = read_u16(c);
    }

    struct buf name = { 0 };
    bool ok = !c->overrun && read_name(c, &name);
    r->name = arena_str_take(a, &name);
    return ok;
}

static bool read_record(struct arena *a, struct cursor *c, struct dns_record *r, bool *known)
{
    if (!read_name(c, NULL))
        return false;

    r->type = read_u16(c);
    (void)read_u16(c); /* class */
    (void)read_u16(c); /* time to live */
    (void)read_u16(c);
    size_t length = read_u16(c), end = c->at + length;
    if (c->overrun || end > c->message.n)
        return false;

    *known = r->type == DNS_A || r->type == DNS_AAAA || r->type == DNS_NS || r->type == DNS_MX ||
             r->type == DNS_SRV;
    bool ok = !*known || read_rdata(a, c, length, r);
    c->at = end;
    return ok;
}

bool dns_reply_parse(struct arena *a, struct str message, uint16_t id, struct dns_reply *out,
                     struct err *err)
{
    struct cursor c = { .message = message };
    *out = (struct dns_reply){ 0 };
    if (message.n < HEADER_BYTES)
        return err_set(err, ERR_INVALID, "dns: overflow unpacking header");
    if (read_u16(&c) != id)
        return err_set(err, ERR_INVALID, "dns: id mismatch");

    uint16_t flags = read_u16(&c), questions = read_u16(&c), answers = read_u16(&c);
    (void)read_u16(&c);
    (void)read_u16(&c);
    out->code = flags & 15;
    out->truncated = flags & 0x0200;

    for (size_t i = 0; i < questions; i++) {
        if (!read_name(&c, NULL))
            return err_set(err, ERR_INVALID, "dns: bad question");
        (void)read_u16(&c);
        (void)read_u16(&c);
    }

    /* A record occupies at least 11 bytes. This bounds the allocation even if the count in the
     * header is false. */
    size_t most = (message.n - c.at) / 11;
    struct dns_record *records =
        arena_alloc_array(a, answers < most ? answers : most, sizeof *records);
    for (size_t i = 0; i < answers && !out->truncated; i++) {
        struct dns_record r = { 0 };
        bool known;
        if (!read_record(a, &c, &r, &known))
            return err_set(err, ERR_INVALID, "dns: bad record");
        if (known)
            records[out->records_count++] = r;
    }

    out->records = records;
    return true;
}
