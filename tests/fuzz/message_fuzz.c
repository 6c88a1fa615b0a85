/* Builds an actionable message from arbitrary alerts, and checks its size and encoding in every
 * format. The input is split at zero bytes into the external URL, a receiver name, and then a label
 * value, description, runbook URL and summary for each alert. */
#include "base/utf8.h"
#include "notify/render/message.h"

#define ALERTS_MAX 16

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct str next_field(struct str *input)
{
    struct str field;
    return input->n > 0 && str_split(input, '\0', &field) ? field : STR_EMPTY;
}

static const struct render_alert *next_alert(struct arena *arena, struct str *input)
{
    static const char *const names[] = { "alertname", "description", "runbook_url", "summary" };
    struct label *pairs = arena_alloc_array(arena, ARRAY_LEN(names), sizeof *pairs);
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        pairs[i] = (struct label){ str_c(names[i]), next_field(input) };

    struct render_alert *alert = ARENA_NEW(arena, struct render_alert);
    alert->status = pairs[0].value.n % 2 ? STR("resolved") : STR("firing");
    alert->is_change = pairs[1].value.n % 2;
    if (pairs[0].value.n % 2 == 0 && pairs[3].value.n % 2) {
        struct notification_ack *ack = ARENA_NEW(arena, struct notification_ack);
        ack->responder = pairs[3].value;
        alert->ack = ack;
    }
    alert->fingerprint = STR("0123456789abcdef");
    alert->labels = (struct labels){ pairs, 1 };
    alert->annotations = (struct labels){ pairs + 1, ARRAY_LEN(names) - 1 };
    return alert;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena arena;
    arena_init(&arena, ARENA_NO_LIMIT);
    struct str input = str_of((const char *)data, size);
    const struct render_alert *alerts[ALERTS_MAX];
    struct render_data notification = { .alerts = alerts, .external_url = next_field(&input) };
    notification.origin.failed_receiver = next_field(&input);
    while (input.n > 0 && notification.alerts_count < ALERTS_MAX)
        alerts[notification.alerts_count++] = next_alert(&arena, &input);
    if (notification.alerts_count == 1) {
        notification.common_labels = alerts[0]->annotations; /* The title omits alertname. */
        notification.common_annotations = alerts[0]->annotations;
    }

    const struct message *message = message_build(&arena, &notification);
    ASSERT(utf8_count(message->title) <= 250);
    for (enum message_format format = 0; format < MESSAGE_FORMATS; format++) {
        const struct str text =
            message_text(&arena, message, format, MESSAGE_WITH_TITLE | MESSAGE_WITH_LINKS);
        ASSERT(text.n > 0 && utf8_valid(text));
        ASSERT(message_size(format, text) <= message_layout_of(format).size_max);
    }
    arena_deinit(&arena);
    return 0;
}
