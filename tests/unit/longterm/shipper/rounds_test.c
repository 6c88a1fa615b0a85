/* Runs shipper scenarios on the directory "tsdb", and prints the requests, logs, metrics and saved
 * state. */
#include "longterm/shipper/shipper.h"

#include "lib/spy_blocks.h"

static struct shipper *s;
static struct metric_registry *registry;

static void end_process(void)
{
    if (registry)
        metric_registry_free(registry);
    shipper_free(s);
    registry = NULL;
    s = NULL;
}

/* shipper [--file=] [--staged] [--compacted] [--go-on] [--hashes]: replaces the shipper, as a
 * restart does. The option strings are overwritten afterwards, to check that it has copied them. */
static void shipper(void)
{
    char dir[] = "tsdb", source[] = "ruler";
    end_process();
    registry = metric_registry_new();
    s = shipper_new(&(struct shipper_options){ .fs = site.fs,
                                               .dir = str_c(dir),
                                               .file_name = scenario_option("file"),
                                               .bucket = site.bucket,
                                               .source = str_c(source),
                                               .staged = scenario_has("staged"),
                                               .compacted = scenario_has("compacted"),
                                               .allow_out_of_order = scenario_has("go-on"),
                                               .hashes = scenario_has("hashes"),
                                               .registry = registry });
    dir[0] = source[0] = '?';
}

/* `round` runs one round, and `rounds` repeats while there is more to upload. */
static void rounds(void)
{
    struct err err;
    bool more = true, ok;
    do
        ok = shipper_round(s, scenario_labels(STR("server=x")), 1000, &more, &err);
    while (ok && more && str_eq(scenario_word(0), STR("rounds")));
    if (!ok)
        scenario_print_err(&err);
    if (more)
        scenario_print("more");
}

/* state BLOCK... [--list=PATH]: prints whether the shipper still needs each block. With --list,
 * prints whether the block is missing from that list of uploaded blocks. */
static void state(void)
{
    for (size_t i = 1; scenario_word(i).n; i++) {
        const struct ulid u = spy_ulid(scenario_word(i));
        if (scenario_has("list"))
            scenario_print("%s %s", u.text,
                           shipper_list_lacks(site.fs, scenario_option("list"), &u)
                               ? "is lacking"
                               : "is not lacking");
        else
            scenario_print("%s %s%s", u.text, shipper_needs(s, &u) ? "is needed" : "is done with",
                           shipper_is_stuck(s, &u) ? ", stuck" : "");
    }
}

static void counters(void)
{
    scenario_print_metrics(registry, scenario_word(1));
}

static void end(void)
{
    end_process();
    spy_bucket_end();
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "shipper", shipper },
        { "round", rounds },
        { "rounds", rounds },
        { "state", state },
        { "counters", counters },
        SPY_BLOCKS_COMMANDS,
        { 0 },
    };
    return scenario_main(&(struct scenario_fixture){ spy_blocks_begin, end, commands },
                         (const char *const[]){ "tests/unit/longterm/shipper/rounds.scn", NULL });
}
