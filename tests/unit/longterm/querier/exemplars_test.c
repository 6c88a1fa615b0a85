/* Runs scenarios that merge the exemplars, rules, targets and metadata of several stores. Messages
 * use the text format of lib/pb_text.h. */
#include "longterm/querier/exemplars_int.h"

#include "base/mem.h"
#include "lib/pb_text.h"
#include "lib/scenario.h"
#include "longterm/querier/rules.h"
#include "longterm/querier/targets.h"

static struct str messages[16];
static size_t messages_count;

static void begin(void)
{
    messages_count = 0;
}

static void add_store_response(void)
{
    assert_true(messages_count < ARRAY_LEN(messages));
    messages[messages_count++] = scenario_more();
}

/* Decodes the messages of the `store-responds` steps as the given type. */
static ProtobufCMessage **decode_all(const ProtobufCMessageDescriptor *type)
{
    ProtobufCMessage **v =
        arena_alloc_array(scenario_arena(), messages_count, sizeof(ProtobufCMessage *));
    struct err err;
    for (size_t i = 0; i < messages_count; i++) {
        v[i] = proto_decode(scenario_arena(), type, pb_of_text(type->name, messages[i]),
                            PROTO_RESPONSE_MEMORY_MAX, &err);
        assert_non_null(v[i]);
    }
    return v;
}

/* Splits an option into at most four comma-separated values. */
static struct str_list list_of(const char *option)
{
    struct str *v = arena_alloc_array(scenario_arena(), 4, sizeof *v);
    size_t n = 0;
    for (struct str rest = scenario_option(option); rest.n && str_split(&rest, ',', &v[n]);)
        n++;
    return (struct str_list){ v, n };
}

/* Parses matcher sets from the arguments of the step. They contain no regular expressions. */
static size_t read_sets(struct matchers *sets)
{
    size_t n = 0;
    struct err err;
    for (; scenario_word(n + 1).n; n++)
        assert_true(matchers_parse(scenario_arena(), MATCHER_CLASSIC, scenario_word(n + 1),
                                   &sets[n], &(struct matcher_notice){ 0 }, &err));
    return n;
}

/* exemplars [MATCHERS] [--without=REPLICA_LABELS]: merges and prints the exemplars of the earlier
 * `store-responds` steps. */
static void exemplars(void)
{
    struct view_exemplars all = { .arena = scenario_arena(), .replica_labels = list_of("without") };
    struct matchers ms = { 0 };
    struct exemplar_series *v;
    size_t n;
    read_sets(&ms);
    ProtobufCMessage **data = decode_all(&thanos__exemplar_data__descriptor);
    for (size_t i = 0; i < messages_count; i++)
        view_exemplars_add(&all, (const Thanos__ExemplarData *)data[i], &ms);
    view_exemplars_finish(&all, &v, &n);
    for (size_t i = 0; i < n; i++) {
        scenario_print("%s", scenario_show(v[i].labels));
        for (const struct exemplar *x = v[i].v; x < v[i].v + v[i].n; x++)
            scenario_print("  %s %g @%lld%s", scenario_show(x->labels), x->value, (long long)x->t,
                           x->has_t ? "" : " untimed");
    }
}

/* Prints JSON without members that are empty, zero or the zero time. */
static void print_json(struct buf *json)
{
    static const char *const zeros[] = {
        ":\"\",", ":0,", ":{},", ":[],", ":\"0001-01-01T00:00:00Z\",", ":\"WARN\","
    };
    struct buf out = { 0 };
    for (size_t i = 0; i < json->n; i++) {
        buf_byte(&out, json->p[i]);
        for (size_t k = 0; k < ARRAY_LEN(zeros); k++)
            if (str_ends(buf_view(&out), str_c(zeros[k])))
                buf_truncate(
                    &out,
                    str_rfind_byte(str_sub(buf_view(&out), 0, out.n - strlen(zeros[k]) - 1), '"'));
    }
    scenario_print("%s", out.p);
    buf_deinit(&out);
    buf_deinit(json);
}

/* Merges the messages of the earlier `store-responds` steps and prints the JSON response.
 * Implements `rules [MATCHERS...] [--names=] [--groups=] [--files=]`, `alerts`, `targets` and
 * `metadata [--limit=N]`. --without= lists the replica labels. */
static void respond(void)
{
    const struct str verb = scenario_word(0);
    struct matchers sets[2];
    const struct view_rules_filter filter = {
        list_of("without"), list_of("names"), list_of("groups"), list_of("files"), sets,
        read_sets(sets)
    };
    struct buf json = { 0 };
    struct json_writer w;
    json_writer_init(&w, &json);
    if (str_eq(verb, STR("targets")))
        view_targets_write(scenario_arena(), decode_all(&thanos__target_discovery__descriptor),
                           messages_count, &filter.replica_labels, &w);
    else if (str_eq(verb, STR("metadata")))
        view_metadata_write(scenario_arena(), decode_all(&thanos__metric_metadata__descriptor),
                            messages_count, scenario_number("limit", -1), &w);
    else
        view_rules_write(scenario_arena(), decode_all(&thanos__rule_group__descriptor),
                         messages_count, &filter, str_eq(verb, STR("alerts")), &w);
    print_json(&json);
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "store-responds", add_store_response },
        { "exemplars", exemplars },
        { "rules", respond },
        { "alerts", respond },
        { "targets", respond },
        { "metadata", respond },
        { 0 },
    };
    static const char *const paths[] = { "tests/unit/longterm/querier/exemplars.scn",
                                         "tests/unit/longterm/querier/rules.scn",
                                         "tests/unit/longterm/querier/targets.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, begin, commands }, paths);
}
