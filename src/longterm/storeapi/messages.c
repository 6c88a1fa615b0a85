/* Encodes and decodes StoreAPI messages. Series responses use base/wire/pb.h, which does not
 * allocate or copy; all other messages use the code that protobuf-c generates. A chunk encoding on
 * the wire is one less than the same encoding in a block. */
#include "longterm/storeapi/messages.h"

#include "base/crypto/hash.h"
#include "base/mem.h"
#include "base/regex/effort.h"
#include "base/wire/pb.h"
#include "longterm/storeapi/proto.h"
#include "longterm/storeapi/proto/info.pb-c.h"
#include "longterm/storeapi/proto/store.pb-c.h"
#include "model/matcher_message.h"
#include "tsdb/block/bytes.h"

#include <stdlib.h>

static bool fail_malformed(struct err *err)
{
    return err_set(err, ERR_INVALID, "proto: illegal wireType or unexpected EOF");
}

/* ---- requests ---- */

#define BATCH_MAX 100000

const struct str store_method_paths[STORE_METHODS] = {
    [STORE_METHOD_SERIES] = STR_INIT("/thanos.Store/Series"),
    [STORE_METHOD_LABEL_NAMES] = STR_INIT("/thanos.Store/LabelNames"),
    [STORE_METHOD_LABEL_VALUES] = STR_INIT("/thanos.Store/LabelValues"),
};

/* The fields that the three requests share. Each has them under other numbers. */
struct common_fields {
    Thanos__LabelMatcher **matchers;
    ProtobufCBinaryData *without;
    size_t matchers_count, without_count;
    int64_t mint, maxt, limit;
    bool abort;
};

#define COMMON_FIELDS(m, start, end)                                                               \
    ((struct common_fields){ .matchers = (m)->matchers,                                            \
                             .matchers_count = (m)->n_matchers,                                    \
                             .without = (m)->without_replica_labels,                               \
                             .without_count = (m)->n_without_replica_labels,                       \
                             .mint = (m)->start,                                                   \
                             .maxt = (m)->end,                                                     \
                             .limit = (m)->limit,                                                  \
                             .abort = (m)->partial_response_disabled ||                            \
                                      (m)->partial_response_strategy })

#define SET_COMMON_FIELDS(m, start, end, c)                                                        \
    do {                                                                                           \
        (m)->matchers = (c)->matchers;                                                             \
        (m)->n_matchers = (c)->matchers_count;                                                     \
        (m)->without_replica_labels = (c)->without;                                                \
        (m)->n_without_replica_labels = (c)->without_count;                                        \
        (m)->start = (c)->mint;                                                                    \
        (m)->end = (c)->maxt;                                                                      \
        (m)->limit = (c)->limit;                                                                   \
        (m)->partial_response_disabled = (c)->abort;                                               \
        (m)->partial_response_strategy = (c)->abort ? THANOS__PARTIAL_RESPONSE_STRATEGY__ABORT     \
                                                    : THANOS__PARTIAL_RESPONSE_STRATEGY__WARN;     \
    } while (0)

static bool read_common_fields(struct arena *a, struct common_fields c, struct store_request *out,
                               struct err *err)
{
    if (c.without_count > STORE_LABEL_LIST_MAX)
        return err_set(err, ERR_INVALID, "too many labels in without_replica_labels");
    out->without = (struct strs){ proto_to_strs(a, c.without, c.without_count), c.without_count };
    out->mint = c.mint;
    out->maxt = c.maxt;
    out->limit = c.limit > 0 ? (size_t)c.limit : 0;
    out->abort = c.abort;

    size_t effort = 0;
    out->matchers.v = arena_alloc_array(a, c.matchers_count, sizeof *out->matchers.v);
    for (size_t i = 0; i < c.matchers_count; i++) {
        const Thanos__LabelMatcher *m = c.matchers[i];
        if (!matcher_from_fields(m->type, proto_to_str(m->name), proto_to_str(m->value),
                                 &out->matchers.v[i], err))
            return false;
        out->matchers.n++;
        if (!regex_spend(&effort, out->matchers.v[i].re, err))
            return false;
    }
    return true;
}

static bool read_series_request(struct arena *a, const Thanos__SeriesRequest *m,
                                struct store_request *out, struct err *err)
{
    out->resolution_ms = m->max_resolution_window;
    out->skip_chunks = m->skip_chunks;
    out->batch =
        (uint64_t)m->response_batch_size < BATCH_MAX ? (size_t)m->response_batch_size : BATCH_MAX;
    for (size_t i = 0; i < m->n_aggregates; i++)
        if ((unsigned)m->aggregates[i] < STORE_PARTS)
            out->aggregates |= 1u << m->aggregates[i];

    const Thanos__ShardInfo *shard = m->shard_info;
    if (shard && shard->n_labels > STORE_LABEL_LIST_MAX)
        return err_set(err, ERR_INVALID, "too many labels in shard_info");
    if (shard)
        out->shard =
            (struct store_shard){ .index = shard->shard_index,
                                  .total = shard->total_shards,
                                  .by = shard->by,
                                  .labels = { proto_to_strs(a, shard->labels, shard->n_labels),
                                              shard->n_labels } };
    return read_common_fields(a, COMMON_FIELDS(m, min_time, max_time), out, err);
}

bool store_request_read(struct arena *a, enum store_method kind, struct str message,
                        struct store_request *out, struct err *err)
{
    static const ProtobufCMessageDescriptor *const types[STORE_METHODS] = {
        [STORE_METHOD_SERIES] = &thanos__series_request__descriptor,
        [STORE_METHOD_LABEL_NAMES] = &thanos__label_names_request__descriptor,
        [STORE_METHOD_LABEL_VALUES] = &thanos__label_values_request__descriptor,
    };
    *out = (struct store_request){ .kind = kind };
    const void *decoded = proto_decode(a, types[kind], message, PROTO_REQUEST_MEMORY_MAX, err);
    if (!decoded)
        return false;

    if (kind == STORE_METHOD_SERIES)
        return read_series_request(a, decoded, out, err);
    if (kind == STORE_METHOD_LABEL_NAMES) {
        const Thanos__LabelNamesRequest *names = decoded;
        return read_common_fields(a, COMMON_FIELDS(names, start, end), out, err);
    }
    const Thanos__LabelValuesRequest *values = decoded;
    out->label = proto_to_str(values->label);
    return read_common_fields(a, COMMON_FIELDS(values, start, end), out, err);
}

void store_request_deinit(struct store_request *q)
{
    matchers_deinit(&q->matchers);
}

static struct common_fields common_fields_of(struct arena *a, const struct store_request *q)
{
    Thanos__LabelMatcher **matchers =
        arena_alloc_array(a, q->matchers.n, sizeof(Thanos__LabelMatcher *));
    for (size_t i = 0; i < q->matchers.n; i++) {
        matchers[i] = proto_new(a, &thanos__label_matcher__descriptor);
        matchers[i]->type = (Thanos__LabelMatcher__Type)q->matchers.v[i].op;
        matchers[i]->name = proto_from_str(q->matchers.v[i].name);
        matchers[i]->value = proto_from_str(q->matchers.v[i].value);
    }
    return (struct common_fields){ .matchers = matchers,
                                   .matchers_count = q->matchers.n,
                                   .without = proto_from_strs(a, q->without.v, q->without.n),
                                   .without_count = q->without.n,
                                   .mint = q->mint,
                                   .maxt = q->maxt,
                                   .limit = (int64_t)q->limit,
                                   .abort = q->abort };
}

static Thanos__QueryHints *hints_of(struct arena *a, const struct select_hints *h)
{
    Thanos__QueryHints *m = proto_new(a, &thanos__query_hints__descriptor);
    m->step_millis = h->step_ms;
    m->func = proto_new(a, &thanos__query_hints__function__descriptor);
    m->func->name = proto_from_str(h->function);
    m->grouping = proto_new(a, &thanos__query_hints__grouping__descriptor);
    m->grouping->by = h->by;
    m->grouping->labels = proto_from_strs(a, h->grouping, h->grouping_count);
    m->grouping->n_labels = h->grouping_count;
    m->range = proto_new(a, &thanos__query_hints__range__descriptor);
    m->range->millis = h->range_ms;
    return m;
}

void store_request_write(struct buf *out, enum store_method kind, const struct store_request *q)
{
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    const struct common_fields common = common_fields_of(&a, q);

    if (kind == STORE_METHOD_SERIES) {
        Thanos__SeriesRequest m = THANOS__SERIES_REQUEST__INIT;
        SET_COMMON_FIELDS(&m, min_time, max_time, &common);
        m.max_resolution_window = q->resolution_ms;
        m.skip_chunks = q->skip_chunks;
        m.query_hints = hints_of(&a, &q->hints);
        m.aggregates = arena_alloc_array(&a, STORE_PARTS, sizeof *m.aggregates);
        for (unsigned part = 0; part < STORE_PARTS; part++)
            if (q->aggregates & 1u << part)
                m.aggregates[m.n_aggregates++] = (Thanos__Aggr)part;
        proto_encode(out, &m.base);
    } else if (kind == STORE_METHOD_LABEL_NAMES) {
        Thanos__LabelNamesRequest m = THANOS__LABEL_NAMES_REQUEST__INIT;
        SET_COMMON_FIELDS(&m, start, end, &common);
        proto_encode(out, &m.base);
    } else {
        Thanos__LabelValuesRequest m = THANOS__LABEL_VALUES_REQUEST__INIT;
        SET_COMMON_FIELDS(&m, start, end, &common);
        m.label = proto_from_str(q->label);
        proto_encode(out, &m.base);
    }
    arena_deinit(&a);
}

/* ---- shards ---- */

bool store_shard_has(const struct store_shard *shard, struct labels series)
{
    if (shard->total <= 0)
        return true;

    struct xxh64_stream x;
    xxh64_start(&x);
    for (size_t i = 0; i < series.n; i++) {
        if (str_list_has(&shard->labels, series.v[i].name) != shard->by)
            continue;
        xxh64_add(&x, series.v[i].name);
        xxh64_add(&x, STR("\xff"));
        xxh64_add(&x, series.v[i].value);
        xxh64_add(&x, STR("\xff"));
    }
    return xxh64_value(&x) % (uint64_t)shard->total == (uint64_t)shard->index;
}

/* ---- series ---- */

size_t store_series_begin(struct buf *out, struct labels labels)
{
    size_t mark = pb_begin(out, 1);
    labels_write_pb(out, 1, labels);
    return mark;
}

void store_series_end(struct buf *out, size_t mark)
{
    pb_end(out, mark);
}

/* Writes the tag of a field numbered below 16, followed by a value or length. */
static uint8_t *write_field_header(uint8_t *p, unsigned number, enum pb_type type, uint64_t v)
{
    *p++ = (uint8_t)(number << 3 | type);
    return p + put_uvarint(p, v);
}

static size_t field_header_bytes(uint64_t v)
{
    return 1 + uvarint_len(v);
}

static size_t part_bytes(const struct aggr_part *p)
{
    return (p->encoding != CHUNK_XOR ? field_header_bytes(p->encoding - 1u) : 0) +
           field_header_bytes(p->bytes.n) + p->bytes.n;
}

/* This runs millions of times per response, so it computes the lengths first and writes in place.
 */
void store_chunk_write(struct buf *out, const struct store_chunk *c)
{
    size_t n = field_header_bytes((uint64_t)c->mint) + field_header_bytes((uint64_t)c->maxt);
    for (size_t i = 0; i < STORE_PARTS; i++)
        if (c->parts[i].encoding != CHUNK_NONE)
            n += field_header_bytes(part_bytes(&c->parts[i])) + part_bytes(&c->parts[i]);
    buf_reserve(out, field_header_bytes(n) + n);

    uint8_t *p = write_field_header((uint8_t *)out->p + out->n, 2, PB_LEN, n);
    p = write_field_header(p, 1, PB_VARINT, (uint64_t)c->mint);
    p = write_field_header(p, 2, PB_VARINT, (uint64_t)c->maxt);
    for (unsigned i = 0; i < STORE_PARTS; i++) {
        const struct aggr_part *part = &c->parts[i];
        if (part->encoding == CHUNK_NONE)
            continue;
        p = write_field_header(p, 3 + i, PB_LEN, part_bytes(part));
        if (part->encoding != CHUNK_XOR)
            p = write_field_header(p, 1, PB_VARINT, part->encoding - 1u);
        p = write_field_header(p, 2, PB_LEN, part->bytes.n);
        if (part->bytes.n)
            p = mempcpy(p, part->bytes.p, part->bytes.n);
    }
    *p = 0;
    out->n += field_header_bytes(n) + n;
}

void store_warning_write(struct buf *out, struct str text)
{
    pb_write_str(out, 2, text);
}

static bool read_labels(struct arena *a, struct str message, struct labels *out)
{
    struct pb_reader pb, one;
    struct pb_field f;
    struct label *v = arena_alloc_array(a, pb_count(message, 1), sizeof *v);
    size_t n = 0;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number != 1 || f.type != PB_LEN)
            continue;
        v[n] = (struct label){ STR_EMPTY, STR_EMPTY };
        pb_reader_init(&one, f.bytes);
        while (pb_next(&one, &f)) {
            v[n].name = f.number == 1 ? f.bytes : v[n].name;
            v[n].value = f.number == 2 ? f.bytes : v[n].value;
        }
        n++;
    }
    *out = labels_normalize(v, n);
    return !pb.failed;
}

static bool visit_series(struct arena *a, struct str message, const struct store_frame_calls *calls,
                         struct err *err)
{
    struct store_series s = { .message = message };
    return read_labels(a, message, &s.labels) ? calls->series(calls->arg, &s, err)
                                              : fail_malformed(err);
}

bool store_frame_read(struct arena *a, struct str message, const struct store_frame_calls *calls,
                      struct err *err)
{
    struct pb_reader pb, batch;
    struct pb_field f;
    bool ok = true;
    pb_reader_init(&pb, message);
    while (ok && pb_next(&pb, &f)) {
        if (f.type != PB_LEN)
            continue;
        if (f.number == 1)
            ok = visit_series(a, f.bytes, calls, err);
        if (f.number == 2)
            calls->warning(calls->arg, f.bytes);
        if (f.number != 4)
            continue;
        pb_reader_init(&batch, f.bytes);
        while (ok && pb_next(&batch, &f))
            ok = f.number != 1 || f.type != PB_LEN || visit_series(a, f.bytes, calls, err);
        ok = ok && (!batch.failed || fail_malformed(err));
    }
    return ok && (!pb.failed || fail_malformed(err));
}

static struct aggr_part read_part(struct str message)
{
    struct aggr_part p = { CHUNK_XOR, STR_EMPTY };
    struct pb_reader pb;
    struct pb_field f;
    pb_reader_init(&pb, message);
    while (pb_next(&pb, &f)) {
        if (f.number == 1)
            p.encoding = f.value < 200 ? (uint8_t)(f.value + 1) : 200;
        if (f.number == 2)
            p.bytes = f.bytes;
    }
    return p;
}

bool store_chunk_next(struct str *rest, struct store_chunk *c, bool *failed)
{
    struct pb_reader pb, chunk;
    struct pb_field f;
    struct str message;
    pb_reader_init(&pb, *rest);
    if (pb_next_bytes(&pb, 2, &message)) {
        *rest = pb.rest;
        *c = (struct store_chunk){ 0 };
        pb_reader_init(&chunk, message);
        while (pb_next(&chunk, &f)) {
            c->mint = f.number == 1 ? pb_i64(&f) : c->mint;
            c->maxt = f.number == 2 ? pb_i64(&f) : c->maxt;
            if (f.number >= 3 && f.number < 3 + STORE_PARTS && f.type == PB_LEN)
                c->parts[f.number - 3] = read_part(f.bytes);
        }
        *failed |= chunk.failed;
        return !chunk.failed;
    }
    *failed |= pb.failed;
    *rest = STR_EMPTY;
    return false;
}

int store_chunk_cmp(const struct store_chunk *a, const struct store_chunk *b)
{
    int order = 0;
    if (a->mint != b->mint)
        return a->mint < b->mint ? -1 : 1;
    if (a->maxt != b->maxt)
        return a->maxt < b->maxt ? -1 : 1;
    for (size_t i = 0; order == 0 && i < STORE_PARTS; i++) {
        const struct aggr_part *p = &a->parts[i], *q = &b->parts[i];
        bool both = p->encoding != CHUNK_NONE && q->encoding != CHUNK_NONE;
        order = both ? (int)p->encoding - (int)q->encoding : (int)q->encoding - (int)p->encoding;
        order = order ? order : str_cmp(q->bytes, p->bytes);
    }
    return order;
}

void store_chunks_add(struct store_chunks *all, const struct store_chunk *c)
{
    MEM_RESERVE(all->v, all->capacity, all->n + 1);
    all->v[all->n++] = *c;
}

static int by_time(const void *x, const void *y)
{
    return store_chunk_cmp(x, y);
}

void store_chunks_order(struct store_chunks *all)
{
    size_t ordered = 1, kept = 1;

    while (ordered < all->n && store_chunk_cmp(&all->v[ordered - 1], &all->v[ordered]) < 0)
        ordered++;
    if (ordered >= all->n)
        return;

    qsort(all->v, all->n, sizeof *all->v, by_time);
    for (size_t i = 1; i < all->n; i++)
        if (store_chunk_cmp(&all->v[kept - 1], &all->v[i]) != 0)
            all->v[kept++] = all->v[i];
    all->n = kept;
}

/* ---- names and values ---- */

void store_texts_write(struct buf *out, const struct strs *texts, const struct strs *warnings)
{
    Thanos__LabelValuesResponse m = THANOS__LABEL_VALUES_RESPONSE__INIT;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);
    m.values = proto_from_strs(&a, texts->v, texts->n);
    m.n_values = texts->n;
    m.warnings = proto_from_strs(&a, warnings->v, warnings->n);
    m.n_warnings = warnings->n;
    proto_encode(out, &m.base);
    arena_deinit(&a);
}

static bool copy_texts(struct arena *a, const ProtobufCBinaryData *texts, size_t n,
                       struct strs *out, struct err *err)
{
    size_t bytes = 1;
    for (size_t i = 0; i < n; i++)
        bytes += texts[i].len;
    char *next = arena_try_alloc(a, bytes);
    struct str *v = arena_try_alloc_array(a, n + 1, sizeof *v);
    if (!next || !v)
        return err_set(err, ERR_LIMIT, "too many labels: the query exceeds its memory limit");

    for (size_t i = 0; i < n; i++) {
        v[i] = str_of(next, texts[i].len);
        next = mempcpy(next, proto_to_str(texts[i]).p, texts[i].len);
    }
    *out = (struct strs){ v, n };
    return true;
}

/* The decoder needs several times the size of the result, so it does not use the query's arena. */
bool store_texts_read(struct arena *a, struct str message, struct strs *texts,
                      struct strs *warnings, struct err *err)
{
    struct arena scratch;
    arena_init(&scratch, ARENA_NO_LIMIT);
    *texts = *warnings = (struct strs){ 0 };
    const Thanos__LabelValuesResponse *m =
        proto_decode(&scratch, &thanos__label_values_response__descriptor, message,
                     PROTO_RESPONSE_MEMORY_MAX, err);
    const bool ok = m && copy_texts(a, m->values, m->n_values, texts, err) &&
                    copy_texts(a, m->warnings, m->n_warnings, warnings, err);
    arena_deinit(&scratch);
    return ok;
}

/* ---- Info ---- */

static Thanos__Info__StoreInfo *store_info_of(struct arena *a, const struct store_info *info)
{
    Thanos__Info__StoreInfo *m = proto_new(a, &thanos__info__store_info__descriptor);
    m->min_time = info->mint;
    m->max_time = info->maxt;
    m->supports_sharding = true;
    m->supports_without_replica_labels = info->strips_replicas;

    m->n_tsdb_infos = info->spans_count;
    m->tsdb_infos = arena_alloc_array(a, info->spans_count, sizeof(Thanos__Info__TSDBInfo *));
    for (size_t i = 0; i < info->spans_count; i++) {
        m->tsdb_infos[i] = proto_new(a, &thanos__info__tsdbinfo__descriptor);
        m->tsdb_infos[i]->labels = proto_from_labels(a, info->spans[i].labels);
        m->tsdb_infos[i]->min_time = info->spans[i].mint;
        m->tsdb_infos[i]->max_time = info->spans[i].maxt;
    }
    return m;
}

void store_info_write(struct buf *out, const struct store_info *info)
{
    Thanos__Info__InfoResponse m = THANOS__INFO__INFO_RESPONSE__INIT;
    Thanos__Info__Served served = THANOS__INFO__SERVED__INIT;
    struct arena a;
    arena_init(&a, ARENA_NO_LIMIT);

    m.label_sets = arena_alloc_array(&a, info->spans_count, sizeof(Thanos__ZLabelSet *));
    for (size_t i = 0; i < info->spans_count; i++) {
        bool is_duplicate = false;
        for (size_t k = 0; k < i; k++)
            is_duplicate |= labels_eq(info->spans[k].labels, info->spans[i].labels);
        if (!is_duplicate)
            m.label_sets[m.n_label_sets++] = proto_from_labels(&a, info->spans[i].labels);
    }

    m.componenttype = proto_from_str(info->component);
    m.store = info->has_store ? store_info_of(&a, info) : NULL;
    m.rules = info->has_rules ? &served : NULL;
    m.metric_metadata = info->has_metadata ? &served : NULL;
    m.targets = info->has_targets ? &served : NULL;
    m.exemplars = info->has_exemplars ? &served : NULL;
    m.query = info->has_query ? &served : NULL;
    m.status = info->has_status ? &served : NULL;

    proto_encode(out, &m.base);
    arena_deinit(&a);
}

bool store_info_read(struct arena *a, struct str message, struct store_info *out, struct err *err)
{
    const Thanos__Info__InfoResponse *m = proto_decode(a, &thanos__info__info_response__descriptor,
                                                       message, PROTO_RESPONSE_MEMORY_MAX, err);
    if (!m)
        return false;

    *out = (struct store_info){
        .component = proto_to_str(m->componenttype),
        .spans = arena_alloc_array(a, m->n_label_sets, sizeof *out->spans),
        .spans_count = m->n_label_sets,
        .mint = m->store ? m->store->min_time : 0,
        .maxt = m->store ? m->store->max_time : 0,
        .strips_replicas = m->store && m->store->supports_without_replica_labels,
        .has_store = m->store != NULL,
        .has_rules = m->rules != NULL,
        .has_metadata = m->metric_metadata != NULL,
        .has_targets = m->targets != NULL,
        .has_exemplars = m->exemplars != NULL,
        .has_query = m->query != NULL,
        .has_status = m->status != NULL,
    };
    for (size_t i = 0; i < m->n_label_sets; i++)
        out->spans[i] =
            (struct store_span){ proto_to_labels(a, m->label_sets[i], NULL), out->mint, out->maxt };
    return true;
}
