/* Implements gRPC server reflection, which tools such as grpcurl need. Builds protobuf descriptors
 * from a table on request. Each package is one file. Fields that tocsin does not use are
 * omitted. */
#include "longterm/storeapi/reflection.h"

#include "base/num.h"
#include "base/wire/pb.h"

enum package { THANOS, INFO, HEALTH, PACKAGES };
static const char *const packages[PACKAGES] = { "thanos", "thanos.info", "grpc.health.v1" };
static const char *const files[PACKAGES] = { "store.proto", "info.proto", "health.proto" };

/* The values are field numbers of FileDescriptorProto. */
enum kind { MESSAGE = 4, ENUM = 5, SERVICE = 6 };

/* Members are separated by commas. A message member is "name type number", an enum member is "NAME"
 * (numbered from 0), and a service member is "Name Request Response". A star before a type means
 * repeated or streamed. */
static const struct symbol {
    enum package package;
    enum kind kind;
    const char *name, *members;
} symbols[] = {
    { THANOS, SERVICE, "Store",
      "Series SeriesRequest *SeriesResponse,LabelNames LabelNamesRequest LabelNamesResponse,"
      "LabelValues LabelValuesRequest LabelValuesResponse" },
    { THANOS, MESSAGE, "SeriesRequest",
      "min_time int64 1,max_time int64 2,matchers *LabelMatcher 3,max_resolution_window int64 "
      "4,aggregates *Aggr 5,"
      "partial_response_disabled bool 6,partial_response_strategy PartialResponseStrategy "
      "7,skip_chunks bool 8,"
      "shard_info ShardInfo 13,without_replica_labels *string 14,limit int64 "
      "15,response_batch_size int64 16" },
    { THANOS, MESSAGE, "SeriesResponse", "series Series 1,warning string 2,batch SeriesBatch 4" },
    { THANOS, MESSAGE, "LabelNamesRequest",
      "partial_response_disabled bool 1,partial_response_strategy PartialResponseStrategy 2,start "
      "int64 3,"
      "end int64 4,matchers *LabelMatcher 6,without_replica_labels *string 7,limit int64 8" },
    { THANOS, MESSAGE, "LabelNamesResponse", "names *string 1,warnings *string 2" },
    { THANOS, MESSAGE, "LabelValuesRequest",
      "label string 1,partial_response_disabled bool 2,partial_response_strategy "
      "PartialResponseStrategy 3,"
      "start int64 4,end int64 5,matchers *LabelMatcher 7,without_replica_labels *string 8,limit "
      "int64 9" },
    { THANOS, MESSAGE, "LabelValuesResponse", "values *string 1,warnings *string 2" },
    { THANOS, MESSAGE, "LabelMatcher", "type MatchType 1,name string 2,value string 3" },
    { THANOS, MESSAGE, "ShardInfo",
      "shard_index int64 1,total_shards int64 2,by bool 3,labels *string 4" },
    { THANOS, MESSAGE, "SeriesBatch", "series *Series 1" },
    { THANOS, MESSAGE, "Series", "labels *Label 1,chunks *AggrChunk 2" },
    { THANOS, MESSAGE, "AggrChunk",
      "min_time int64 1,max_time int64 2,raw Chunk 3,count Chunk 4,sum Chunk 5,min Chunk 6,max "
      "Chunk 7,counter Chunk 8" },
    { THANOS, MESSAGE, "Chunk", "type Encoding 1,data bytes 2" },
    { THANOS, MESSAGE, "Label", "name string 1,value string 2" },
    { THANOS, MESSAGE, "ZLabelSet", "labels *Label 1" },
    { THANOS, ENUM, "MatchType", "EQ,NEQ,RE,NRE" },
    { THANOS, ENUM, "Aggr", "RAW,COUNT,SUM,MIN,MAX,COUNTER" },
    { THANOS, ENUM, "Encoding", "XOR,HISTOGRAM,FLOAT_HISTOGRAM" },
    { THANOS, ENUM, "PartialResponseStrategy", "WARN,ABORT" },
    { INFO, SERVICE, "Info", "Info InfoRequest InfoResponse" },
    { INFO, MESSAGE, "InfoRequest", "" },
    { INFO, MESSAGE, "InfoResponse",
      "label_sets *ZLabelSet 1,ComponentType string 2,store StoreInfo 3,rules Served "
      "4,metric_metadata Served 5,"
      "targets Served 6,exemplars Served 7,query Served 8,status Served 9" },
    { INFO, MESSAGE, "StoreInfo",
      "min_time int64 1,max_time int64 2,supports_sharding bool 3,supports_without_replica_labels "
      "bool 5,tsdb_infos *TSDBInfo 6" },
    { INFO, MESSAGE, "TSDBInfo", "labels ZLabelSet 1,min_time int64 2,max_time int64 3" },
    { INFO, MESSAGE, "Served", "" },
    { HEALTH, SERVICE, "Health", "Check HealthCheckRequest HealthCheckResponse" },
    { HEALTH, MESSAGE, "HealthCheckRequest", "service string 1" },
    { HEALTH, MESSAGE, "HealthCheckResponse", "status ServingStatus 1" },
    { HEALTH, ENUM, "ServingStatus", "UNKNOWN,SERVING,NOT_SERVING" },
};

/* ---- descriptors ---- */

enum { TYPE_MESSAGE = 11, TYPE_ENUM = 14, LABEL_OPTIONAL = 1, LABEL_REPEATED = 3 };
static const char *const scalars[] = {
    [3] = "int64", [8] = "bool", [9] = "string", [12] = "bytes"
};

static void write_name(struct buf *out, uint32_t field, const char *before, const struct symbol *s)
{
    const size_t mark = pb_begin(out, field);
    buf_printf(out, "%s%s.%s", before, packages[s->package], s->name);
    pb_end(out, mark);
}

/* Returns the protobuf type number, and writes the type name unless it is a scalar. */
static size_t write_type(struct buf *out, uint32_t field, struct str type)
{
    size_t i;
    type = str_trim_set(type, STR("*"));
    for (i = 0; i < ARRAY_LEN(scalars); i++)
        if (scalars[i] && str_eq(type, str_c(scalars[i])))
            return i;
    for (i = 0; !str_eq(type, str_c(symbols[i].name)); i++)
        ASSERT(i + 1 < ARRAY_LEN(symbols));
    write_name(out, field, ".", &symbols[i]);
    return symbols[i].kind == ENUM ? TYPE_ENUM : TYPE_MESSAGE;
}

static void write_member(struct buf *out, enum kind kind, struct str member, uint64_t number)
{
    struct str words[3] = { STR_EMPTY, STR_EMPTY, STR_EMPTY };
    const size_t mark = pb_begin(out, 2);
    for (size_t i = 0; i < ARRAY_LEN(words) && member.n && str_split(&member, ' ', &words[i]);)
        i++;

    pb_write_str(out, 1, words[0]);
    switch (kind) {
    case MESSAGE:
        pb_write_u64(out, 3, num_parse_u64(words[2], 10, &number) ? number : 0);
        pb_write_u64(out, 4, str_starts(words[1], STR("*")) ? LABEL_REPEATED : LABEL_OPTIONAL);
        pb_write_u64(out, 5, write_type(out, 6, words[1]));
        break;
    case ENUM:
        pb_write_u64(out, 2, number);
        break;
    case SERVICE:
        write_type(out, 2, words[1]);
        write_type(out, 3, words[2]);
        pb_write_bool(out, 6, str_starts(words[2], STR("*")));
        break;
    }
    pb_end(out, mark);
}

static void write_file(struct buf *out, enum package p)
{
    const size_t file = pb_begin(out, 1);
    pb_write_str(out, 1, str_c(files[p]));
    pb_write_str(out, 2, str_c(packages[p]));
    if (p == INFO)
        pb_write_str(out, 3, str_c(files[THANOS]));

    for (const struct symbol *s = symbols; s < symbols + ARRAY_LEN(symbols); s++) {
        struct str rest = str_c(s->members), member;
        if (s->package != p)
            continue;
        const size_t mark = pb_begin(out, s->kind);
        pb_write_str(out, 1, str_c(s->name));
        for (uint64_t i = 0; rest.n && str_split(&rest, ',', &member); i++)
            write_member(out, s->kind, member, i);
        pb_end(out, mark);
    }

    pb_write_str(out, 12, STR("proto3"));
    pb_end(out, file);
}

/* ---- requests ---- */

enum {
    REQUEST_FILE = 3,
    REQUEST_SYMBOL = 4,
    REQUEST_SERVICES = 7,
    RESPONSE_FILES = 4,
    RESPONSE_SERVICES = 6,
    RESPONSE_ERROR = 7,
    STATUS_NOT_FOUND = 5
};

/* If the name begins with the component `word`, removes it and the following dot, and returns true.
 */
static bool consume_component(struct str *name, const char *word)
{
    const struct str rest = str_from(*name, strlen(word));
    if (!str_starts(*name, str_c(word)) || (rest.n && rest.p[0] != '.'))
        return false;
    *name = str_from(rest, 1);
    return true;
}

/* Returns the package of the requested file or symbol, or PACKAGES if there is none. */
static enum package requested_package(const struct pb_field *selector)
{
    for (const struct symbol *s = symbols; s < symbols + ARRAY_LEN(symbols); s++) {
        struct str name = selector->bytes;
        if ((selector->number == REQUEST_FILE && str_eq(name, str_c(files[s->package]))) ||
            (selector->number == REQUEST_SYMBOL && consume_component(&name, packages[s->package]) &&
             consume_component(&name, s->name)))
            return s->package;
    }
    return PACKAGES;
}

static void write_services(struct buf *out)
{
    for (const struct symbol *s = symbols; s < symbols + ARRAY_LEN(symbols); s++) {
        if (s->kind != SERVICE)
            continue;
        const size_t mark = pb_begin(out, 1);
        write_name(out, 1, "", s);
        pb_end(out, mark);
    }
}

void store_reflect(struct str request, struct buf *out)
{
    struct pb_reader pb;
    struct pb_field f, selector = { 0 };
    size_t mark;
    pb_reader_init(&pb, request);
    while (pb_next(&pb, &f))
        if (f.type == PB_LEN && f.number >= REQUEST_FILE)
            selector = f;
    const enum package p = requested_package(&selector);

    pb_write_str(out, 2, request);
    if (selector.number == REQUEST_SERVICES) {
        mark = pb_begin(out, RESPONSE_SERVICES);
        write_services(out);
    } else if (p != PACKAGES) {
        mark = pb_begin(out, RESPONSE_FILES);
        write_file(out, p);
    } else {
        mark = pb_begin(out, RESPONSE_ERROR);
        pb_write_u64(out, 1, STATUS_NOT_FOUND);
        pb_write_str(out, 2, STR("not described here"));
    }
    pb_end(out, mark);
}
