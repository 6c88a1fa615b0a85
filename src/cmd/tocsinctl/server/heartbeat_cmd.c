/* The subcommand `heartbeat list`, which prints the configured heartbeats with their states. */
#include "cmd/tocsinctl/commands_int.h"

#include "model/duration.h"

/* Adds a cell with the time in the member `key`, or with a dash if there is no such member. */
static bool add_time(struct ctl *ctl, struct ctl_table *table, const json_t *heartbeat,
                     const char *key)
{
    struct go_time at;
    if (!ctl_json_time(heartbeat, key, &at, &ctl->err))
        return false;
    if (js_at(heartbeat, key))
        ctl_table_date(ctl, table, &at);
    else
        ctl_table_cell(table, STR("-"));
    return true;
}

static bool print_table(struct ctl *ctl, const json_t *heartbeats)
{
    static const char *const headings[] = { "Name", "State", "Timeout", "Last Received", "Due" };
    struct ctl_table table;
    ctl_table_init(&table, ctl->arena, ARRAY_LEN(headings));
    for (size_t i = 0; i < ARRAY_LEN(headings); i++)
        ctl_table_cell(&table, str_c(headings[i]));

    for (size_t i = 0; i < json_array_size(heartbeats); i++) {
        const json_t *heartbeat = json_array_get(heartbeats, i);
        const int64_t timeout_s = js_i64(heartbeat, "timeoutSeconds");
        if (timeout_s < 0 || timeout_s > INT64_MAX / 1000)
            return err_set(&ctl->err, ERR_INVALID, "timeoutSeconds: the value is out of range");

        struct buf timeout = { 0 };
        duration_write(&timeout, timeout_s * 1000);
        ctl_table_cell(&table, js_str(heartbeat, "name"));
        ctl_table_cell(&table, js_str(heartbeat, "state"));
        ctl_table_take(&table, &timeout);
        if (!add_time(ctl, &table, heartbeat, "lastReceivedAt") ||
            !add_time(ctl, &table, heartbeat, "dueAt"))
            return false;
    }
    ctl_table_print(ctl, &table);
    return true;
}

static int run_heartbeat_list(struct ctl *ctl)
{
    struct str body;
    if (!ctl_api_ok(ctl, "GET", STR("/tocsin/heartbeats"), /*body=*/STR_EMPTY, "/tocsin/heartbeats",
                    "getHeartbeats", &body))
        return ctl_fail(ctl);
    if (str_eq(ctl->flags.output, STR("json"))) {
        buf_str(&ctl->out, body);
        return 0;
    }

    json_t *heartbeats = js_parse(body, &ctl->err);
    const bool ok =
        heartbeats && js_expect(heartbeats, JSON_ARRAY, &ctl->err) && print_table(ctl, heartbeats);
    json_decref(heartbeats);
    return ok ? 0 : ctl_fail(ctl);
}

static const struct command heartbeat_list_command = {
    .name = "list",
    .aliases = "ls",
    .run = run_heartbeat_list,
    .is_default = true,
    .help = "List the heartbeats and their states.\n\n"
            "A heartbeat is waiting until it is first received, and missed while it is overdue.",
    .examples = "% heartbeat list",
};

const struct command heartbeat_command = {
    .name = "heartbeat",
    COMMANDS(&heartbeat_list_command),
    .is_extension = true,
    .help = "Inspect the heartbeats that the server expects.",
    .examples = "% heartbeat list",
};
