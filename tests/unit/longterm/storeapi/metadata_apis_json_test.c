/* Runs scenarios that convert between JSON and messages. Messages use the text format of
 * lib/pb_text.h. */
#include "longterm/storeapi/metadata_apis.h"

#include "lib/pb_text.h"
#include "lib/scenario.h"

static enum metadata_api topic(void)
{
    static const struct str names[METADATA_APIS] = { STR_INIT("rules"), STR_INIT("targets"),
                                                     STR_INIT("metadata"), STR_INIT("exemplars"),
                                                     STR_INIT("statistics") };
    return (enum metadata_api)str_index(names, METADATA_APIS, scenario_word(1));
}

/* Returns the type of the "Request" or "Response" message of the step's topic. */
static const char *message_type(const char *suffix)
{
    static const char *const methods[METADATA_APIS] = { "Rules", "Targets", "MetricMetadata",
                                                        "Exemplars", "TSDBStatistics" };
    return arena_printf(scenario_arena(), "thanos.%s%s", methods[topic()], suffix).p;
}

static struct str input(void)
{
    return scenario_more().n ? scenario_more() : scenario_word(2);
}

/* api-path-for TOPIC MESSAGE: prints the HTTP API path that serves this gRPC request. */
static void path(void)
{
    struct buf b = { 0 };
    struct err err;
    if (metadata_api_path(topic(), pb_of_text(message_type("Request"), input()), &b, &err))
        scenario_print("%s", b.p);
    else
        scenario_print_err(&err);
    buf_deinit(&b);
}

/* extract-data --status=N BODY: prints the "data" member of an HTTP API response, or its error. */
static void data(void)
{
    struct str found = STR("untouched");
    struct err err;
    if (metadata_api_data(scenario_arena(), scenario_word(1), (int)scenario_number("status", 200),
                          &found, &err))
        scenario_print("data: %.*s.", STR_ARG(found));
    else
        scenario_print_err(&err);
}

static bool receive(void *arg, struct str message)
{
    (void)arg;
    scenario_print("%s", pb_as_text(message_type("Response"), message));
    return !scenario_has("client-disconnects");
}

/* send TOPIC JSON [--external=LABELS] [--client-disconnects]: converts HTTP API data to gRPC
 * responses and prints them. */
static void send_topic(void)
{
    struct err err;
    if (!metadata_api_send(topic(), input(), scenario_labels(scenario_option("external")), receive,
                           NULL, &err))
        scenario_print_err(&err);
}

static const void *decode(const ProtobufCMessageDescriptor *type, struct str text)
{
    struct err err;
    const void *message = proto_decode(scenario_arena(), type, pb_of_text(type->name, text),
                                       PROTO_REQUEST_MEMORY_MAX, &err);
    if (!message)
        fail_msg("%s", err.text);
    return message;
}

/* to-json rule|group|alert|active|dropped|meta MESSAGE [--without=LABEL]: prints a message of this
 * type as a JSON array element, without the given replica label. */
static void json(void)
{
    static const struct str names[] = { STR_INIT("rule"),   STR_INIT("group"),   STR_INIT("alert"),
                                        STR_INIT("active"), STR_INIT("dropped"), STR_INIT("meta") };
    static const ProtobufCMessageDescriptor *const types[] = {
        &thanos__rule__descriptor,           &thanos__rule_group__descriptor,
        &thanos__alert__descriptor,          &thanos__active_target__descriptor,
        &thanos__dropped_target__descriptor, &thanos__meta__descriptor
    };
    const struct str replica = scenario_option("without");
    const struct str_list without = { &replica, replica.n > 0 };
    const size_t type = str_index(names, ARRAY_LEN(names), scenario_word(1));
    struct buf b = { 0 };
    struct json_writer w;
    json_writer_init(&w, &b);
    jw_array(&w);
    metadata_api_write_json(&w, decode(types[type], input()), &without);
    jw_array_end(&w);
    scenario_print("%s", b.p);
    buf_deinit(&b);
}

/* format-time TIMESTAMP */
static void timestamp(void)
{
    struct buf b = { 0 };
    rfc3339_write_nano(&b, proto_to_time(decode(&thanos__timestamp__descriptor, input())), 0);
    scenario_print("%s", b.p);
    buf_deinit(&b);
}

static void nothing(void)
{
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "api-path-for", path }, { "extract-data", data },     { "send", send_topic },
        { "to-json", json },      { "format-time", timestamp }, { 0 }
    };
    return scenario_main(
        &(struct scenario_fixture){ nothing, nothing, commands },
        (const char *const[]){ "tests/unit/longterm/storeapi/metadata_apis.scn",
                               "tests/unit/longterm/storeapi/metadata_apis_json.scn", NULL });
}
