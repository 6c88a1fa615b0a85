/* Scenario driver for the configuration field types. The expected results and errors follow
 * Prometheus and Alertmanager.
 *
 *     load YAML [--mode=classic|utf8] [--no-zones]   loads an object and prints its dump
 *               [--no-env] [--line]                  omits the config_env; prints the error line
 *     within UNIX...                                 lists the intervals that contain each time
 *     relabel YAML LABELS... [--legacy]              applies the rules to each label set
 *     matchers|matcher MODE TEXT...                  parses matchers
 *     size TEXT..., duration TEXT...                 parses sizes or durations */
#include "lib/memfs.h"
#include "lib/scenario_bytes.h"
#include "model/duration.h"
#include "model/interval_config.h"
#include "model/relabel_config.h"
#include "model/sizes.h"

struct all {
    int64_t duration, go_duration, size;
    struct opt_i64 opt_duration, opt_size;
    struct matchers matchers;
    struct match_map match, match_re;
    struct str validation;
    struct str_map labels;
    struct named_interval_config *intervals, *mute;
    struct relabel_rule *rules;
    size_t intervals_count, mute_count, rules_count;
};

static const struct bind all_fields[] = {
    BIND_SCALAR(struct all, duration, "duration", "", &duration_scalar),
    BIND_SCALAR(struct all, opt_duration, "opt_duration", "", &opt_duration_scalar),
    BIND_SCALAR(struct all, go_duration, "go_duration", "", &go_duration_scalar),
    BIND_SCALAR(struct all, size, "size", "", &size_scalar),
    BIND_SCALAR(struct all, opt_size, "opt_size", "", &opt_size_scalar),
    BIND_SCALAR(struct all, matchers, "matchers", "", &matchers_scalar),
    BIND_SCALAR(struct all, match, "match", "", &match_scalar),
    BIND_SCALAR(struct all, match_re, "match_re", "", &match_re_scalar),
    BIND_SCALAR(struct all, validation, "validation", "", &name_validation_scalar),
    BIND_STR_MAP(struct all, labels, "labels", ""),
    BIND_LIST(struct all, intervals, "intervals", "", &named_interval_bind),
    BIND_LIST(struct all, mute, "mute", "", &mute_named_interval_bind),
    BIND_RELABEL(struct all, rules, "rules", ""),
};

static bool all_check(struct binding *binding, void *object, struct err *err)
{
    struct all *a = object;
    if (!config_label_set_check(&a->labels, err))
        return false;
    for (size_t i = 0; i < a->labels.n; i++)
        if (!config_label_name_ok(binding, a->labels.v[i].key))
            return err_set(err, ERR_INVALID, "not a name in this mode");
    return match_map_check(binding, &a->match, err) &&
           relabel_rules_check_null(a->rules, a->rules_count, "a null rule", err) &&
           relabel_rules_finish(a->rules, a->rules_count,
                                scenario_has("legacy") ? NAMES_LEGACY : NAMES_UTF8, err);
}

static const struct bind_type all_bind = BIND_TYPE(struct all, all_fields, .check = all_check);

static struct {
    struct memfs *fs;
    struct yaml_doc doc;
    struct binding binding;
    struct all all;
} fixture;

/* Creates a file system with one time zone, a minimal TZif file with a fixed offset of +7200 s. */
static void begin(void)
{
    fixture.fs = memfs_new();
    memfs_put(fixture.fs, STR(ZONE_DIR "/Etc/GMT-2"),
              STR("TZif\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"
                  "\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\1\0\0\0\2"
                  "\0\0\34\40\0\0X\0"));
}

static void unload(void)
{
    bind_cleanups_run(fixture.binding.cleanups);
    if (fixture.binding.arena)
        yaml_doc_deinit(&fixture.doc);
    fixture.binding = (struct binding){ 0 };
    fixture.all = (struct all){ 0 };
}

static void end(void)
{
    unload();
    memfs_free(fixture.fs);
}

static enum matcher_mode mode_of(struct str name)
{
    return str_eq(name, STR("classic")) ? MATCHER_CLASSIC
           : str_eq(name, STR("utf8"))  ? MATCHER_UTF8
                                        : MATCHER_FALLBACK;
}

/* Loads the YAML into fixture.all, and prints any error and warnings. Returns whether it is
 * valid. */
static bool load_config_yaml(struct str yaml)
{
    const struct config_env env = { .matcher_mode = mode_of(scenario_option("mode")),
                                    .fs = scenario_has("no-zones") ? NULL : memfs_fs(fixture.fs) };
    struct err err = { 0 };
    struct notices notices;
    unload();
    notices_init(&notices);
    assert_true(yaml_parse(&fixture.doc, yaml, &err));

    fixture.binding = (struct binding){ .arena = scenario_arena(),
                                        .notices = &notices,
                                        .env = scenario_has("no-env") ? NULL : &env };
    bool ok = bind_document(&fixture.binding, &all_bind, fixture.doc.root, &fixture.all, &err);
    if (!ok)
        scenario_print("%s", err.text);
    if (scenario_has("line"))
        scenario_print("line %u", err.line);
    for (size_t i = 0; i < notices.n; i++)
        for (size_t k = 0; notices.v[i].kind == NOTICE_WARNING && k < notices.v[i].fields_count;
             k++)
            scenario_print("%.24s: %s=%.*s", notices.v[i].text.p, notices.v[i].fields[k].key,
                           STR_ARG(notices.v[i].fields[k].value));
    notices_deinit(&notices);
    return ok;
}

/* load YAML: loads a configuration and prints it as YAML, followed by the matchers that result from
 * match and match_re. */
static void load(void)
{
    struct buf b = { 0 };
    if (!load_config_yaml(scenario_bytes(1)))
        return;

    struct yaml_emitter *emitter = yaml_emitter_new(&b);
    bind_emit(emitter, &all_bind, &fixture.all);
    yaml_emit_finish(emitter);
    yaml_emitter_free(emitter);
    buf_truncate(&b, b.n - 1);
    const struct matchers *const lists[] = { &fixture.all.match.matchers,
                                             &fixture.all.match_re.matchers };
    for (size_t i = 0; i < ARRAY_LEN(lists); i++)
        if (lists[i]->n) {
            buf_byte(&b, '\n');
            matchers_write(&b, lists[i]);
        }
    scenario_print_take(&b);
}

/* within TIME...: for each RFC 3339 time, prints the loaded intervals that contain it, as
 * NAME/INDEX. */
static void within(void)
{
    for (size_t i = 1; scenario_word(i).n; i++) {
        struct wire_time moment;
        int32_t offset_s;
        struct buf b = { 0 };
        assert_true(rfc3339_parse(scenario_word(i), &moment, &offset_s));
        buf_c(&b, "in:");
        for (const struct named_interval_config *config = fixture.all.intervals;
             config < fixture.all.intervals + fixture.all.intervals_count; config++)
            for (size_t k = 0; k < config->intervals_count; k++)
                if (time_interval_contains(&config->compiled[k], moment.s))
                    buf_printf(&b, " %.*s/%zu", STR_ARG(config->name), k);
        scenario_print_take(&b);
    }
}

/* relabel RULES LABELS...: applies the rules to each label set and prints the result. */
static void relabel(void)
{
    if (!load_config_yaml(
            arena_printf(scenario_arena(), "rules: [%.*s]", STR_ARG(scenario_bytes(1)))))
        return;
    for (size_t i = 2; scenario_word(i).n; i++) {
        struct labels out;
        struct buf b = { 0 };
        if (relabel_apply(fixture.all.rules, fixture.all.rules_count,
                          scenario_labels(scenario_bytes(i)), scenario_arena(), &out))
            labels_write_prometheus(&b, out);
        else
            buf_c(&b, "dropped");
        scenario_print_take(&b);
    }
}

/* matcher|matchers MODE TEXT...: parses each text and prints the result or the error. */
static void matchers(void)
{
    enum matcher_mode mode = mode_of(scenario_word(1));
    for (size_t i = 2; scenario_bytes(i).p; i++) {
        struct matcher one;
        struct matchers ms = { &one, 1 };
        struct err err = { 0 };
        struct buf b = { 0 };
        bool ok = str_eq(scenario_word(0), STR("matcher"))
                      ? matcher_parse(scenario_arena(), mode, scenario_bytes(i), &one, NULL, &err)
                      : matchers_parse(scenario_arena(), mode, scenario_bytes(i), &ms, NULL, &err);
        assert_int_equal(err.code, ok ? ERR_NONE : ERR_INVALID);
        if (ok)
            matchers_write(&b, &ms);
        buf_c(&b, err.text);
        scenario_print_take(&b);
        matchers_deinit(&ms);
    }
}

/* size|duration TEXT...: parses each text, and prints its value and canonical form or the error. */
static void quantities(void)
{
    bool size = str_eq(scenario_word(0), STR("size"));
    for (size_t i = 1; scenario_word(i).n; i++) {
        int64_t v = 1;
        struct err err = { 0 };
        struct buf b = { 0 };
        if ((size ? size_parse : duration_parse_signed)(scenario_bytes(i), &v, &err)) {
            buf_printf(&b, "%lld ", (long long)v);
            (size ? size_write : duration_write)(&b, v);
        }
        buf_c(&b, err.text);
        scenario_print_take(&b);
    }
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "load", load },           { "within", within },
        { "relabel", relabel },     { "matchers", matchers },
        { "matcher", matchers },    { "size", quantities },
        { "duration", quantities }, { 0 },
    };
    static const char *const paths[] = { "tests/unit/model/config.scn",
                                         "tests/unit/model/relabel.scn",
                                         "tests/unit/model/matchers.scn", NULL };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
