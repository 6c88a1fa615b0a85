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

static struct str input(void)
{
    return scenario_more().n ? scenario_more() : scenario_word(2);
}

/* path TOPIC MESSAGE */
static void path(void)
{
    struct buf b = { 0 };
    struct err err;
    if (metadata_api_path(topic(), pb_of_text(input()), &b, &err))
        scenario_print("%s", b.p);
    else
        scenario_print_err(&err);
    buf_deinit(&b);
}

/* data --status=N BODY */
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
    scenario_print("%s", pb_as_text(message));
    return !scenario_has("leaves");
}

/* send TOPIC JSON [--external=LABELS] [--leaves] */
static void send_topic(void)
{
    struct err err;
    if (!metadata_api_send(topic(), input(), scenario_labels(scenario_option("external")), receive,
                           NULL, &err))
        scenario_print_err(&err);
}

static void write_rules(void *arg, struct json_writer *w)
{
    jw_str(w, str_c(arg));
}

/* json rule|group|alerts|active|dropped|meta MESSAGE [--without=LABEL] */
static void json(void)
{
    const struct str what = scenario_word(1), message = pb_of_text(input()),
                     replica = scenario_option("without");
    const struct str_list without = { &replica, replica.n > 0 };
    struct buf b = { 0 };
    struct json_writer w;
    json_writer_init(&w, &b);
    jw_array(&w);
    if (str_eq(what, STR("rule")))
        store_rule_write_json(&w, message, &without);
    else if (str_eq(what, STR("group")))
        store_group_write_json(&w, message, write_rules, (char[]){ "its rules" });
    else if (str_eq(what, STR("alerts")))
        store_alerts_write_json(&w, message);
    else if (str_eq(what, STR("meta")))
        store_meta_write_json(&w, message);
    else
        store_target_write_json(&w, message, str_eq(what, STR("active")), &without);
    jw_array_end(&w);
    scenario_print("%s", b.p);
    buf_deinit(&b);
}

/* time TIMESTAMP: as it is read, and as a target's last scrape */
static void timestamp(void)
{
    const struct wire_time t = metadata_api_time(pb_of_text(scenario_word(1)));
    struct buf b = { 0 };
    struct json_writer w;
    json_writer_init(&w, &b);
    store_target_write_json(
        &w, pb_of_text(arena_printf(scenario_arena(), "7{%.*s}", STR_ARG(scenario_word(1)))), true,
        NULL);
    const struct str rest = str_from(buf_view(&b), str_find(buf_view(&b), STR("\"lastScrape\"")));
    scenario_print("%lld s %d ns, %.*s", (long long)t.s, (int)t.ns,
                   STR_ARG(str_sub(rest, 0, str_find_byte(rest, ','))));
    buf_deinit(&b);
}

static void nothing(void)
{
}

int main(void)
{
    static const struct scenario_command commands[] = { { "path", path },       { "data", data },
                                                        { "send", send_topic }, { "json", json },
                                                        { "time", timestamp },  { 0 } };
    return scenario_main(
        &(struct scenario_fixture){ nothing, nothing, commands },
        (const char *const[]){ "tests/unit/longterm/storeapi/metadata_apis.scn",
                               "tests/unit/longterm/storeapi/metadata_apis_json.scn", NULL });
}
