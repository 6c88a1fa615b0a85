/* A card on the wire: a version (1), then as varints config, silences, silences_count, alerts_count, clock (zigzag), leaving, then name,
 * address, version and trouble, each with its length, then a byte 1 if its clock is the agreed one. */
#include "server/alertmanager/peer_status.h"

#include "base/mem.h"
#include "base/wire/pb_time.h"
#include "base/wire/varint.h"

#include <stdlib.h>

#define CARD_VERSION 1
#define TEXT_MAX     512
#define SAME_MS      2000 /* two readings of a clock that did not jump differ by less */
#define BACKLOG_MS   5000 /* cards that have lain about are read within so long */
#define CLOCK_AGE_MS (4 * NODE_CARD_MS) /* who is silent for longer has no say */

struct card {
    struct buf texts;
    struct api_node n; /* its texts in `texts` */
    mono_ms heard;
    bool has_clock, agreed;
    wall_ms clock;     /* its wall time when our monotonic clock was 0 */
    wall_ms clock_new; /* by the last cards, which may have lain about */
    mono_ms new_since;
};
struct node_cards {
    int64_t missing_ms;
    mono_ms backlog_until;
    struct card **v;
    size_t n;
};

static void put_text(struct buf *out, struct str s)
{
    s = str_sub(s, 0, s.n < TEXT_MAX ? s.n : TEXT_MAX);
    uvarint_write(out, s.n);
    buf_str(out, s);
}

void node_card_write(struct buf *out, const struct api_node *n, wall_ms now, bool agreed,
                     bool leaving)
{
    const uint64_t numbers[] = { CARD_VERSION,    n->config,
                                 n->silences,     n->silences_count,
                                 n->alerts_count, zigzag_encode(now),
                                 leaving };
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        uvarint_write(out, numbers[i]);
    put_text(out, n->name);
    put_text(out, n->address);
    put_text(out, n->version);
    put_text(out, n->trouble);
    if (agreed)
        buf_byte(out, 1);
}

static bool take_text(struct str *s, struct str *text)
{
    return uvarint_take_str(s, text) && text->n <= TEXT_MAX;
}

static bool read_card(struct str s, struct api_node *n, wall_ms *clock, bool *agreed, bool *leaving)
{
    uint64_t v[7];
    *n = (struct api_node){ .tocsin = true };
    for (size_t i = 0; i < ARRAY_LEN(v); i++)
        if (!uvarint_take(&s, &v[i]))
            return false;
    n->config = v[1];
    n->silences = v[2];
    n->silences_count = v[3];
    n->alerts_count = v[4];
    *clock = zigzag_decode(v[5]);
    *leaving = v[6] != 0;
    if (*clock < 0 || *clock / 1000 >= PB_TIME_UPDATED_MAX)
        return false;
    bool ok = v[0] == CARD_VERSION && take_text(&s, &n->name) && take_text(&s, &n->address) &&
              take_text(&s, &n->version) && take_text(&s, &n->trouble) && n->name.n;
    *agreed = s.n && s.p[0] == 1;
    return ok;
}

struct node_cards *node_cards_new(int64_t missing_ms)
{
    struct node_cards *c = MEM_NEW(struct node_cards);
    c->missing_ms = missing_ms;
    return c;
}

static void drop(struct node_cards *c, size_t i)
{
    buf_deinit(&c->v[i]->texts);
    mem_free(c->v[i]);
    c->v[i] = c->v[--c->n];
}

void node_cards_free(struct node_cards *c)
{
    while (c && c->n)
        drop(c, 0);
    if (c)
        mem_free(c->v);
    mem_free(c);
}

static size_t find(const struct node_cards *c, struct str name)
{
    size_t i = 0;
    while (i < c->n && !str_eq(c->v[i]->n.name, name))
        i++;
    return i;
}

static size_t oldest(const struct node_cards *c)
{
    size_t at = 0;
    for (size_t i = 1; i < c->n; i++)
        if (mono_before(c->v[i]->heard, c->v[at]->heard))
            at = i;
    return at;
}

/* The texts of n, copied into the card's own memory. */
static void keep(struct card *card, struct api_node n)
{
    struct str *texts[] = { &n.name, &n.address, &n.version, &n.trouble };
    size_t at = 0;
    buf_reset(&card->texts);
    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        buf_str(&card->texts, *texts[i]);
    for (size_t i = 0; i < ARRAY_LEN(texts); at += texts[i]->n, i++)
        *texts[i] = str_of(card->texts.p + at, texts[i]->n);
    card->n = n;
}

static bool is_same(wall_ms a, wall_ms b)
{
    return a - b < SAME_MS && b - a < SAME_MS;
}

/* A card that has lain about reads like one from a clock that is behind. So a clock has jumped only when a card that comes a while later
 * says so, too, or ours agrees. */
static void read_clock(const struct node_cards *c, struct card *card, wall_ms at_zero, wall_ms own)
{
    const mono_ms now = card->heard;
    if (!is_same(at_zero, card->clock_new))
        card->new_since = now;
    card->clock_new = at_zero;
    bool believed = card->has_clock ? now.ms - card->new_since.ms >= BACKLOG_MS
                                    : !mono_before(now, c->backlog_until);
    if (believed || is_same(at_zero, own)) {
        card->clock = at_zero;
        card->has_clock = true;
    }
}

void node_cards_paused(struct node_cards *c, mono_ms now)
{
    c->backlog_until = mono_add(now, BACKLOG_MS);
}

void node_cards_hear(struct node_cards *c, mono_ms now, wall_ms wall, struct str self,
                     struct str text)
{
    struct api_node n;
    wall_ms clock;
    bool agreed, leaving;
    if (!read_card(text, &n, &clock, &agreed, &leaving) || str_eq(n.name, self))
        return;
    for (size_t k = c->n; k-- > 0;)
        if (n.address.n && str_eq(c->v[k]->n.address, n.address) &&
            !str_eq(c->v[k]->n.name, n.name))
            drop(c, k);
    size_t i = find(c, n.name);
    if (leaving) {
        if (i < c->n)
            drop(c, i);
        return;
    }
    if (i == c->n && c->n == NODE_CARDS_MAX)
        drop(c, oldest(c));
    if (i >= c->n) {
        i = c->n;
        c->v = mem_realloc_array(c->v, ++c->n, sizeof *c->v);
        c->v[i] = MEM_NEW(struct card);
    }
    n.clock_ms = clock - wall;
    keep(c->v[i], n);
    c->v[i]->heard = now;
    read_clock(c, c->v[i], clock - now.ms, wall - now.ms);
    c->v[i]->agreed = agreed && is_same(c->v[i]->clock, clock - now.ms);
}

static int by_value(const void *a, const void *b)
{
    wall_ms x = *(const wall_ms *)a, y = *(const wall_ms *)b;
    return x < y ? -1 : x > y;
}

static bool has_say(const struct card *card, mono_ms now)
{
    return card->has_clock && now.ms - card->heard.ms < CLOCK_AGE_MS;
}

bool node_cards_clock(const struct node_cards *c, mono_ms now, wall_ms wall, int64_t apart_ms,
                      wall_ms *at_zero)
{
    wall_ms *v = mem_alloc_array(c->n + 1, sizeof *v);
    size_t n = 0, same = 0;
    v[n++] = wall - now.ms;
    for (size_t i = 0; i < c->n; i++)
        if (has_say(c->v[i], now))
            v[n++] = c->v[i]->clock;
    qsort(v, n, sizeof *v, by_value);
    *at_zero = v[n / 2]; /* of a majority, if there is one */
    for (size_t i = 0; i < n; i++)
        same += v[i] - *at_zero < apart_ms && *at_zero - v[i] < apart_ms;
    mem_free(v);
    return n > 1 && same > n / 2;
}

bool node_cards_agreed_clock(const struct node_cards *c, mono_ms now, wall_ms *at_zero)
{
    for (size_t i = 0; i < c->n; i++) {
        if (c->v[i]->agreed && has_say(c->v[i], now)) {
            *at_zero = c->v[i]->clock;
            return true;
        }
    }
    return false;
}

static int by_name(const void *a, const void *b)
{
    return str_cmp(((const struct api_node *)a)->name, ((const struct api_node *)b)->name);
}

static struct api_node copy_of(struct arena *a, const struct card *card, mono_ms now)
{
    struct api_node n = card->n;
    n.name = arena_str(a, n.name);
    n.address = arena_str(a, n.address);
    n.version = arena_str(a, n.version);
    n.trouble = arena_str(a, n.trouble);
    n.heard_ms = now.ms - card->heard.ms;
    return n;
}

/* A member has its name; or its address: it was started again under another name. */
static bool is_replaced(const struct api_cluster *members, const struct api_node *n)
{
    for (size_t i = 0; i < members->peers_count; i++)
        if (str_eq(members->peers[i].name, n->name) ||
            (n->address.n && str_eq(members->peers[i].address, n->address)))
            return true;
    return false;
}

static struct api_node node_of(struct node_cards *c, struct arena *a, mono_ms now,
                               const struct api_peer *peer, const struct api_node *self)
{
    size_t at = find(c, peer->name);
    struct api_node n = str_eq(peer->name, self->name) ? *self
                        : at < c->n                    ? copy_of(a, c->v[at], now)
                                                       : (struct api_node){ .name = peer->name };
    n.address = peer->address;
    n.here = true;
    return n;
}

void node_cards_list(struct node_cards *c, struct arena *a, mono_ms now,
                     const struct api_cluster *members, const struct api_node *self,
                     struct api_ask *q)
{
    struct api_node *v = arena_alloc_array(a, members->peers_count + c->n + 1, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < members->peers_count; i++)
        v[n++] = node_of(c, a, now, &members->peers[i], self);
    if (!is_replaced(members, self)) { /* no cluster, or it has not begun */
        v[n] = *self;
        v[n++].here = true;
    }
    for (size_t i = 0; i < c->n;) {
        const struct card *card = c->v[i];
        if (now.ms - card->heard.ms > c->missing_ms) {
            drop(c, i);
            continue;
        }
        if (!is_replaced(members, &card->n))
            v[n++] = copy_of(a, card, now);
        i++;
    }
    qsort(v, n, sizeof *v, by_name);
    q->nodes = v;
    q->nodes_count = n;
}
