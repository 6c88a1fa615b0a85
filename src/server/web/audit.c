/* Formats audit records. The logger escapes all values, so a client cannot forge a record or a field.
 * It also omits fields that do not fit into a line. The fields that identify the client therefore
 * come first, and the values that the client controls come last. */
#include "server/web/audit.h"

#include "base/log.h"
#include "base/metric_global.h"

static struct counter written, suppressed;
METRIC_GLOBAL(COUNTER, written, "tocsin_audit_records_total", "Audit records that were logged.");
METRIC_GLOBAL(COUNTER, suppressed, "tocsin_audit_records_suppressed_total",
              "Audit records of unauthenticated requests that exceeded the rate limit.");

enum { TEXT_BYTES_MAX = 512, FIELDS_MAX = 16 + API_AUDIT_DETAILS_MAX };

bool audit_is_required(const struct access *access, enum access_role role)
{
    return access->policy && access->policy->audit_log &&
           (role == ACCESS_SILENCE || role == ACCESS_ADMIN);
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

/* Returns the start of an error response, or an empty string if it is compressed. */
static struct str reason_of(const struct http_response *res)
{
    if (res->status < 400 ||
        http_header_get(res->headers, res->headers_count, STR("Content-Encoding")).n)
        return STR_EMPTY;
    return str_trim(str_sub(buf_view(&res->body), 0, TEXT_BYTES_MAX));
}

/* Returns the series selectors of the request, separated by spaces. */
static struct str selectors_of(const struct api_call *call)
{
    const struct str_list selectors =
        http_param_all(call->req->arena, &call->params, STR("match[]"));
    struct buf text = { 0 };
    for (size_t i = 0; i < selectors.n; i++) {
        buf_c(&text, i ? " " : "");
        buf_str(&text, selectors.v[i]);
    }
    return arena_str_take(call->req->arena, &text);
}

static void add_if_set(struct log_field *fields, size_t *count, const char *key, struct str value)
{
    ASSERT(*count < FIELDS_MAX);
    if (value.n)
        fields[(*count)++] = LOG_STR(key, value);
}

void audit_write(struct audit_log *log, const struct api_call *call, struct str route)
{
    const struct access_identity *identity = &call->access.identity;
    const bool is_unauthenticated =
        identity->method == ACCESS_BY_NOTHING && !access_permits(&call->access, ACCESS_ALL_ROLES);
    if (is_unauthenticated && !within_rate_limit(log, call->now)) {
        counter_add_shared(&suppressed, 1);
        return;
    }

    struct log_field fields[FIELDS_MAX] = {
        LOG_STR("component", STR("audit")),
        LOG_STR("outcome", outcome_of(call->res->status)),
        LOG_INT("status", call->res->status),
        LOG_STR("user", call->user.n ? call->user : identity->name),
        LOG_STR("auth", access_method_name(identity->method)),
        LOG_STR("client", call->req->peer),
        LOG_STR("method", call->req->method),
        LOG_STR("route", route),
        LOG_STR("path", str_sub(call->req->path, 0, TEXT_BYTES_MAX)),
    };
    size_t count = 9;
    add_if_set(fields, &count, "reason", reason_of(call->res));

    /* The latest detail is the result, such as the ID of a new silence, which must not be omitted. */
    for (size_t i = call->audit_details_count; i-- > 0;)
        add_if_set(fields, &count, call->audit_details[i].key, call->audit_details[i].value);

    /* These are the parameters of delete_series, whose handler may run in another process. */
    add_if_set(fields, &count, "start",
               str_sub(http_param_get(&call->params, STR("start")), 0, TEXT_BYTES_MAX));
    add_if_set(fields, &count, "end",
               str_sub(http_param_get(&call->params, STR("end")), 0, TEXT_BYTES_MAX));
    add_if_set(fields, &count, "selectors", selectors_of(call));

    log_write(LOG_INFO, __FILE__, __LINE__, "Audit record", fields, count);
    counter_add_shared(&written, 1);
}
