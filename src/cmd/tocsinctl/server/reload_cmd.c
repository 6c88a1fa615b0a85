/* The subcommand `reload`. Replicas do not share their configuration, so it reloads each server of
 * --url in turn. It stops at the first failure, because the others probably have the same files. */
#include "cmd/tocsinctl/commands_int.h"

static int run_reload(struct ctl *ctl)
{
    if (!ctl_connect(ctl))
        return ctl_fail(ctl);

    for (size_t i = 0; i < ctl_servers_count(ctl); i++) {
        const struct str url = ctl_use_server(ctl, i);
        ctl_client_reset_deadline(ctl);
        struct ctl_response response = { 0 };
        if (ctl_server_post(ctl, STR("/-/reload"), &response)) {
            buf_printf(&ctl->out, "Reloaded %.*s\n", STR_ARG(url));
            continue;
        }

        /* In Prometheus's API, only the body tells a disabled endpoint from a missing role. */
        if (response.status == 500)
            ctl->hint = STR("A component with an invalid configuration keeps its previous one. "
                            "\"tocsinctl check\" lists the mistakes in the files.");
        else if (response.status == 403 && str_starts(response.body, STR("Lifecycle API")))
            ctl->hint = STR("Start the server with --web.enable-lifecycle, or send it SIGHUP.");
        err_wrap(&ctl->err, "failed to reload %.*s", STR_ARG(url));
        return ctl_fail(ctl);
    }
    return 0;
}

const struct command reload_command = {
    .name = "reload",
    .run = run_reload,
    .is_extension = true,
    .help = "Make the server load its configuration again.\n\n"
            "With several --url flags, the command reloads each server in turn and stops at the "
            "first failure. It needs the admin role, and --web.enable-lifecycle if the Prometheus "
            "component runs.",
    .examples = "% reload --url=http://a:9093 --url=http://b:9093",
};
