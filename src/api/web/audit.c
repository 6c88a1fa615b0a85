/* Formats audit records. The logger escapes all values, so a client cannot forge a record or a
 * field. It also omits fields that do not fit into a line. A value that the client controls is
 * therefore cut to a length at which all fields fit even when escaped. If the action succeeded, the
 * rest of the value follows in further records, so that a client cannot hide what it did behind
 * padding. These records leave half of the log queue to the first lines of other records. */
#include "api/web/audit.h"

#include "base/log.h"
#include "base/metric_global.h"
#include "base/minmax.h"
#include "io/os/log_queue.h"

static struct counter written, suppressed, incomplete;
METRIC_GLOBAL(COUNTER, incomplete, "tocsin_audit_values_incomplete_total",
              "Long values in the audit records of successful actions whose end was not logged.");
METRIC_GLOBAL(COUNTER, written, "tocsin_audit_records_total", "Audit records that were logged.");
METRIC_GLOBAL(COUNTER, suppressed, "tocsin_audit_records_suppressed_total",
              "Audit records of unauthenticated requests that exceeded the rate limit.");

enum { PART_BYTES = 384, CONTINUATION_BYTES = 2048, FIELDS_MAX = 16 + API_AUDIT_DETAILS_MAX };

/* Enough for the fingerprints of the largest acknowledgement. */
enum { CONTINUATIONS_MAX = 48 };

static _Atomic int64_t last_record_number;

bool audit_is_required(const struct access *access, enum access_role role)
{
    return access->policy && access->policy->audit_log &&
           (role & (ACCESS_SILENCE | ACCESS_ADMIN | ACCESS_LINK)) != 0;
}

/* Threads that race at the start of a second can exceed the limit by a few records. */
static bool within_rate_limit(struct audit_log *log, struct wire_time now)
{
    if (atomic_exchange(&log->second, now.s) != now.s)
        atomic_store(&log->unauthenticated_count, 0);
    return atomic_fetch_add(&log->unauthenticated_count, 1) < AUDIT_UNAUTHENTICATED_PER_SECOND;
}

static struct str outcome_of(int status)
{
    if (status < 300)
        return STR("success");
    if (status == 401 || status == 403)
        return STR("denied");
    return status < 500 ? STR("rejected") : STR("failed");
}

/* Returns the text of an error response, or an empty string if it is compressed or a page. */
static struct str reason_of(const struct http_response *res)
{
    const struct str type = http_header_get(res->headers, res->headers_count, STR("Content-Type"));
    if (res->status < 400 || str_starts(type, STR("text/html")) ||
        http_header_get(res->headers, res->headers_count, STR("Content-Encoding")).n)
        return STR_EMPTY;
    return str_trim(buf_view(&res->body));
}

/* Returns the series selectors of the request, separated by spaces. */
static struct str selectors_of(const struct api_call *call)
{
    const struct str_list selectors =
        http_param_all(call->req->arena, &call->params, STR("match[]"));
    return arena_join(call->req->arena, selectors, " ");
}

/* The fields of one record, and the parts of their values that did not fit. */
struct record {
    struct log_field fields[FIELDS_MAX];
    size_t count;
    struct api_audit_detail remainders[FIELDS_MAX];
    size_t remainders_count;
};

/* Removes up to max_bytes from the start of *text and returns them, without splitting a
 * character. */
static struct str take_part(struct str *text, size_t max_bytes)
{
    size_t length = min_size(text->n, max_bytes);

    /* A UTF-8 character has at most three continuation bytes, each of the form 10xxxxxx. */
    while (length < text->n && length > max_bytes - 3 && ((uint8_t)text->p[length] & 0xC0) == 0x80)
        length--;
    const struct str part = str_sub(*text, 0, length);
    *text = str_from(*text, length);
    return part;
}

static void add_if_set(struct record *record, const char *key, struct str value)
{
    ASSERT(record->count < FIELDS_MAX);
    if (value.n == 0)
        return;

    const struct str first_part = take_part(&value, PART_BYTES);
    record->fields[record->count++] = LOG_STR(key, first_part);
    if (value.n)
        record->remainders[record->remainders_count++] = (struct api_audit_detail){ key, value };
}

static void write_continuations(int64_t number, struct api_audit_detail rest)
{
    for (int i = 0; rest.value.n && i < CONTINUATIONS_MAX && log_queue_has_room(); i++) {
        const struct log_field fields[] = {
            LOG_STR("component", STR("audit")),
            LOG_INT("record", number),
            LOG_STR("field", str_c(rest.key)),
            LOG_STR("text", take_part(&rest.value, CONTINUATION_BYTES)),
        };
        log_write(LOG_INFO, __FILE__, __LINE__, "Audit record continued", fields,
                  ARRAY_LEN(fields));
    }
    if (rest.value.n > 0)
        counter_add_shared(&incomplete, 1);
}

/* Logs a record. One with truncated values gets a number, to which its continuations refer. */
static void write_record(struct record *record, struct arena *arena, bool succeeded)
{
    const int64_t number =
        record->remainders_count ? atomic_fetch_add(&last_record_number, 1) + 1 : 0;
    if (record->remainders_count) {
        struct buf keys = { 0 };
        for (size_t i = 0; i < record->remainders_count; i++)
            buf_printf(&keys, "%s%s", i ? "," : "", record->remainders[i].key);
        record->fields[record->count++] = LOG_STR("truncated", arena_str_take(arena, &keys));
        record->fields[record->count++] = LOG_INT("record", number);
    }

    log_write(LOG_INFO, __FILE__, __LINE__, "Audit record", record->fields, record->count);
    for (size_t i = 0; succeeded && i < record->remainders_count; i++)
        write_continuations(number, record->remainders[i]);
}

void audit_write(struct audit_log *log, const struct api_call *call, struct str route)
{
    const struct access_identity *identity = &call->access.identity;

    /* ACCESS_ALL_ROLES tests for any role. An anonymous client that has one is not rate-limited. */
    const bool is_unauthenticated =
        identity->method == ACCESS_BY_NOTHING && !access_permits(&call->access, ACCESS_ALL_ROLES);
    if (is_unauthenticated && !within_rate_limit(log, call->now)) {
        counter_add_shared(&suppressed, 1);
        return;
    }

    struct record record = {
        .fields = {
            LOG_STR("component", STR("audit")),
            LOG_STR("outcome", outcome_of(call->res->status)),
            LOG_INT("status", call->res->status),
            LOG_STR("user", call->user.n ? call->user : identity->name),
            LOG_STR("auth", access_method_name(identity->method)),
            LOG_STR("client", call->req->peer),
            LOG_STR("method", call->req->method),
            LOG_STR("route", route),
        },
        .count = 8,
    };
    add_if_set(&record, "path", call->req->path);
    add_if_set(&record, "reason", reason_of(call->res));

    /* The latest detail is the result, such as the ID of a new silence. */
    for (size_t i = call->audit_details_count; i-- > 0;)
        add_if_set(&record, call->audit_details[i].key, call->audit_details[i].value);

    /* These are the parameters of delete_series, whose handler may run in another process. */
    if (str_ends(route, STR("/delete_series"))) {
        add_if_set(&record, "start", http_param_get(&call->params, STR("start")));
        add_if_set(&record, "end", http_param_get(&call->params, STR("end")));
        add_if_set(&record, "selectors", selectors_of(call));
    }

    write_record(&record, call->req->arena, call->res->status < 300);
    counter_add_shared(&written, 1);
}
