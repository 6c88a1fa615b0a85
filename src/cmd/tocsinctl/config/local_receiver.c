/* Implements `receiver test --config.file`. It compiles the file and sends with the server's own
 * code, so that delivery can be tested before any server runs tocsin. */
#include "cmd/tocsinctl/config/config_int.h"

#include "api/alertmanager/test_notification.h"
#include "base/version.h"
#include "io/os/clock_io.h"
#include "io/os/fs_posix.h"
#include "notify/notify_io.h"
#include "server/alertmanager/compiled_config.h"

#include <limits.h>
#include <unistd.h>

/* Marks the receiver and its members as used, so that they are compiled even if no route leads to
 * them yet. Sets ctl->err if it does not exist. */
static bool select_receiver(struct ctl *ctl, struct config *config, struct str name)
{
    if (!config->alertmanager->route)
        return err_set(&ctl->err, ERR_INVALID, "the configuration has no receivers");

    struct str *names =
        arena_alloc_array(ctl->arena, config->alertmanager->receivers_count, sizeof *names);
    for (size_t i = 0; i < config->alertmanager->receivers_count; i++) {
        names[i] = config->alertmanager->receivers[i].name;
        if (str_eq(names[i], name)) {
            config_mark_receiver_used(config, name);
            return true;
        }
    }
    return ctl_unknown_name(ctl, "receiver", name,
                            (struct str_list){ names, config->alertmanager->receivers_count });
}

static struct compiled_config *compile_file(struct ctl *ctl, const struct config_file_flags *files,
                                            struct str external_url, struct str receiver)
{
    struct config *config = ctl_load_file_or_running(ctl, files);
    if (!config || !select_receiver(ctl, config, receiver)) {
        config_release(config);
        return NULL;
    }

    /* The checks are left out because they would need the certificates of all other receivers. */
    char host[HOST_NAME_MAX + 1] = "";
    const struct compiled_config_options options = {
        .external_url = ctl_server_url(ctl, external_url),
        .hostname = gethostname(host, sizeof host - 1) == 0 ? str_c(host) : STR("localhost"),
        .fs = fs_posix(),
        .is_checked = true,
    };
    return compiled_config_new(config, &options, &ctl->err);
}

static const struct receiver_env *env_of(struct notify_receivers *receivers)
{
    return &compiled_config_of(receivers)->env;
}

struct progress {
    struct loop *loop;
    size_t unfinished;
};

static void on_report(struct test_report *report)
{
    struct progress *progress = report->arg;
    progress->unfinished--;
    if (progress->unfinished == 0)
        loop_stop(progress->loop);
}

/* Makes one attempt for each part, and returns when all have ended. */
static void run_attempts(struct ctl *ctl, struct compiled_config *compiled,
                         const struct test_plan *plan, const struct test_request *request)
{
    struct progress progress = { .loop = loop_new("ctl"), .unfinished = plan->parts_count };
    const struct notify_io_options options = { .user_agent =
                                                   STR("Alertmanager/" VERSION_OF_ALERTMANAGER),
                                               .env = env_of };
    struct notify_io *io = notify_io_new(progress.loop, &options);

    mono_ms deadline = { INT64_MAX };
    if (ctl->flags.timeout_ns > 0)
        deadline = mono_add(clock_mono(), ctl->flags.timeout_ns / CTL_NS_PER_MS);

    for (size_t i = 0; i < plan->parts_count; i++) {
        struct test_part *part = &plan->parts[i];
        part->report = (struct test_report){
            .arena = ctl->arena, .preview = !request->send, .done = on_report, .arg = &progress
        };
        struct notification *notification =
            test_request_notification(request, part->receiver->name, compiled->routes,
                                      compiled->receivers.external_url, clock_wall());
        notification_draw_nonce(notification);
        const struct notify_attempt attempt = {
            .id = i + 1,
            .notification = notification,
            .receivers = notify_receivers_retain(&compiled->receivers),
            .receiver = part->receiver,
            .integration = part->integration,
            .deadline = deadline,
            .number = 1,
        };
        notify_io_attempt(io, &attempt, &part->report);
    }
    if (progress.unfinished > 0)
        loop_run(progress.loop);

    notify_io_free(io);
    loop_free(progress.loop);
}

bool ctl_test_receiver_locally(struct ctl *ctl, const struct config_file_flags *files,
                               struct str external_url, struct str body, struct str *response)
{
    struct test_request request;
    if (!test_request_parse(ctl->arena, body, &request, &ctl->err))
        return false;
    struct compiled_config *compiled = compile_file(ctl, files, external_url, request.receiver);
    if (!compiled)
        return false;

    /* Only a server knows the overrides. */
    const struct roster schedule = {
        .rotation = config_receiver_find(compiled->config, request.receiver)->rotation
    };
    const struct str member = schedule.rotation
                                  ? roster_shift_at(&schedule, wire_time_to_ms(clock_wall())).member
                                  : STR_EMPTY;
    const struct test_plan plan =
        test_plan_make(ctl->arena, &compiled->receivers, request.receiver, member);
    run_attempts(ctl, compiled, &plan, &request);

    struct buf out = { 0 };
    struct json_writer writer;
    json_writer_init(&writer, &out);
    test_response_write(&writer, &plan);
    buf_byte(&out, '\n');
    *response = arena_str_take(ctl->arena, &out);
    compiled_config_release(compiled);
    return true;
}
