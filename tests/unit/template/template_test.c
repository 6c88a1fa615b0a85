/* Runs the template scenarios. Unless a scenario states otherwise, the expected results are those
 * of Go 1.26 with the functions of Alertmanager and Prometheus. The common error messages are also
 * Go's, and the others are snapshots.
 *
 *     file NAME TEXT             adds definitions to the set
 *     text TEXT, html TEXT       rendered as Alertmanager does
 *     prometheus TEXT            rendered as Prometheus does
 *     probe TEXT                 rendered as HTML, with an action that prints a:<.$ in place of each @
 *
 * The dot is the map that data() makes. */
#include "lib/scenario_bytes.h"
#include "template/template.h"

#include <math.h>

/* ---- the data ---- */

struct pair {
    struct str name;
    int64_t count;
};

static void pair_name(const void *self, struct tval *out)
{
    *out = tval_str(((const struct pair *)self)->name);
}

static void pair_count(const void *self, struct tval *out)
{
    *out = tval_int(((const struct pair *)self)->count);
}

/* The template method Scale(factor, succeeds). It returns count * factor, or fails on request. */
static bool pair_scale(struct tval_call *call, const struct tval *self, const struct tval *args,
                       size_t args_count, struct tval *out, struct err *err)
{
    (void)call, (void)args_count;
    *out = tval_float((double)((const struct pair *)self->v.ref.p)->count * args[0].v.f);
    return args[1].v.b || err_set(err, ERR_INVALID, "not now");
}

static void box_value(const void *self, struct tval *out)
{
    *out = *(const struct tval *)self;
}

static void level_string(const struct tval *self, struct buf *out)
{
    buf_printf(out, "<%.*s>", STR_ARG(self->v.s));
}

static const struct tval_field pair_fields[] = {
    { .name = STR_INIT("Name"),
      .json = STR_INIT("name"),
      .get = pair_name,
      .text = TVAL_TEXT(struct pair, name) },
    { .name = STR_INIT("Hidden"), .json = STR_INIT(""), .get = pair_count, .text = 0 },
    { .name = STR_INIT("Count"), .json = STR_INIT("count"), .get = pair_count, .text = 0 },
};
static const struct tval_field box_fields[] = {
    { .name = STR_INIT("V"), .json = STR_INIT("V"), .get = box_value, .text = 0 }
};
static const struct tval_method pair_methods[] = { { STR_INIT("Scale"), "fb", pair_scale } };
#define PAIR                                                                                       \
    .kind = TVAL_STRUCT, .fields = pair_fields, .fields_count = 3, .methods = pair_methods,        \
    .methods_count = 1
static const struct tval_class pair_class = { STR_INIT("main.pair"), PAIR };
static const struct tval_class pointer_class = { STR_INIT("*main.pair"), PAIR, .pointer = true };
static const struct tval_class box_class = { STR_INIT("main.box"), TVAL_STRUCT,
                                             .fields = box_fields, .fields_count = 1 };
static const struct tval_class level_class = { STR_INIT("main.level"), TVAL_STR,
                                               .string = level_string };

static const struct label two[] = { { STR_INIT("a"), STR_INIT("1") },
                                    { STR_INIT("b"), STR_INIT("2") } };

/* Returns the dot of all scenarios: a map with values of each kind, sorted by key. Same, OtherCount
 * and OtherName are for comparisons with P. T and Z are the same instant in UTC and at -03:30. */
static struct tval data(void)
{
    static const struct pair pairs[] = {
        { STR_INIT("x<"), 3 }, { STR_INIT("x<"), 3 }, { STR_INIT("x<"), 4 }, { STR_INIT("y"), 3 }
    };
    static struct tval boxed[5];
    static char ascii[128];

    for (size_t i = 0; i < sizeof ascii; i++)
        ascii[i] = (char)i;
    boxed[0] = tval_labels((struct labels){ two, 2 });
    boxed[1] = tval_int(1);
    boxed[2] = tval_int64(1);
    boxed[3] = tval_nil();
    boxed[4] = tval_float(NAN);
    const struct tval_entry entries[] = {
        { STR("ASCII"), tval_str(str_of(ascii, sizeof ascii)) },
        { STR("BoxedInt"), tval_ref(&box_class, &boxed[1], 0) },
        { STR("BoxedInt64"), tval_ref(&box_class, &boxed[2], 0) },
        { STR("BoxedMap"), tval_ref(&box_class, &boxed[0], 0) },
        { STR("BoxedNaN"), tval_ref(&box_class, &boxed[4], 0) },
        { STR("BoxedNil"), tval_ref(&box_class, &boxed[3], 0) },
        { STR("D"), tval_duration(5490500000001) },
        { STR("Inf"), tval_float(INFINITY) },
        { STR("L"), boxed[0] },
        { STR("Level"), { .kind = TVAL_STR, .class = &level_class, .v.s = STR("high") } },
        { STR("MinusInf"), tval_float(-INFINITY) },
        { STR("NaN"), boxed[4] },
        { STR("Nil"), tval_nil() },
        { STR("NilList"), tval_ref(&tval_strs_class, NULL, 0) },
        { STR("NilMap"), tval_ref(&tval_labels_class, NULL, 0) },
        { STR("OtherCount"), tval_ref(&pair_class, &pairs[2], 0) },
        { STR("OtherName"), tval_ref(&pair_class, &pairs[3], 0) },
        { STR("P"), tval_ref(&pair_class, &pairs[0], 0) },
        { STR("Ptr"), tval_ref(&pointer_class, &pairs[0], 0) },
        { STR("S"), tval_str(STR("text")) },
        { STR("Same"), tval_ref(&pair_class, &pairs[1], 0) },
        { STR("SamePtr"), tval_ref(&pointer_class, &pairs[1], 0) },
        { STR("T"), tval_at_time((struct wire_time){ 1709290923, 123456789 }, 0) },
        { STR("Z"), tval_at_time((struct wire_time){ 1709290923, 123456789 }, -12600) },
    };
    return tval_ref(&tval_dict_class,
                    memcpy(arena_alloc(scenario_arena(), sizeof entries), entries, sizeof entries),
                    ARRAY_LEN(entries));
}

/* ---- the hooks ---- */

static struct template_set *set;
static struct zone *central;

/* Provides Europe/Central, which is also the local zone and has European daylight saving time. */
static struct zone *find_zone(void *arg, struct str name)
{
    (void)arg;
    return str_eq(name, zone_name(central)) || str_eq(name, STR("Local")) ? central : NULL;
}

/* Returns one sample per letter of the query, with the letter as label k and its position as the
 * value. */
static bool query(void *arg, struct tval_call *call, struct str expr, struct tval *out,
                  struct err *err)
{
    struct template_sample *v = arena_alloc_array(call->arena, expr.n, sizeof *v);
    (void)arg;
    for (size_t i = 0; i < expr.n; i++) {
        struct label *label = ARENA_NEW(call->arena, struct label);
        *label = (struct label){ STR("k"), str_sub(expr, i, 1) };
        v[i] = (struct template_sample){ { label, 1 }, tval_float((double)i) };
    }
    *out = tval_ref(&template_vector_class, v, expr.n);
    return !str_eq(expr, STR("?")) || err_set(err, ERR_INVALID, "no query");
}

/* Creates an empty template set and the zone Europe/Central. Both blocks of its TZif file have no
 * transitions and one type, CET at +3600 s. The footer has the daylight saving rule. */
static void begin(void)
{
    struct buf tzif = { 0 };
    for (int part = 0; part < 2; part++) {
        buf_c(&tzif, "TZif2");
        buf_fill(&tzif, 0, 31);
        buf_str(&tzif, STR("\0\0\0\1"
                           "\0\0\0\4"
                           "\0\0\16\20\0\0"
                           "CET\0"));
    }

    buf_c(&tzif, "\nCET-1CEST,M3.5.0,M10.5.0/3\n");
    central = zone_parse(STR("Europe/Central"), buf_view(&tzif), &(struct err){ 0 });
    buf_deinit(&tzif);
    set = template_set_new(TEMPLATE_ALERTMANAGER);
}

static void end(void)
{
    template_set_release(set);
    zone_release(central);
}

static bool render(struct template_set *in, bool html, struct str text, struct buf *out,
                   struct err *err)
{
    static const struct template_hooks hooks = {
        .zone = find_zone,
        .query = query,
        .external_url = STR_INIT("http://p/x"),
        .path_prefix = STR_INIT("/x"),
    };
    const struct template_run run = { .data = data(),
                                      .now = { 1720000000, 250000000 },
                                      .hooks = &hooks };
    struct template_renderer *renderer = template_renderer_new(in);
    bool ok = (html ? template_render_html : template_render_text)(renderer, &run, text, out, err);
    template_renderer_free(renderer);
    return ok;
}

static void print_rendered(struct template_set *in, bool html, struct str text)
{
    struct buf out = { 0 };
    struct err err = { 0 };
    if (render(in, html, text, &out, &err))
        scenario_print_take(&out);
    else
        scenario_print_err(&err);
    buf_deinit(&out);
}

static void file(void)
{
    struct err err = { 0 };
    if (!template_set_parse(set, scenario_word(1), scenario_bytes(2), &err))
        scenario_print_err(&err);
}

static void text(void)
{
    print_rendered(set, /*html=*/false, scenario_bytes(1));
}

static void html(void)
{
    print_rendered(set, /*html=*/true, scenario_bytes(1));
}

static void prometheus(void)
{
    struct template_set *own = template_set_new(TEMPLATE_PROMETHEUS);
    print_rendered(own, /*html=*/false, scenario_bytes(1));
    template_set_release(own);
}

/* probe TEXT: renders HTML with each @ replaced by an action that prints a:<.$. The escaping of
 * that string shows the context of the action. */
static void probe(void)
{
    struct buf source = { 0 };
    struct str rest = scenario_bytes(1), part;
    for (const char *action = ""; str_split(&rest, '@', &part); action = "{{`a:<.$`}}") {
        buf_c(&source, action);
        buf_str(&source, part);
    }
    print_rendered(set, /*html=*/true, arena_str_take(scenario_arena(), &source));
}

int main(void)
{
    static const struct scenario_command commands[] = {
        { "file", file },   { "text", text },
        { "html", html },   { "prometheus", prometheus },
        { "probe", probe }, { 0 },
    };
    static const char *const paths[] = {
        "tests/unit/template/syntax.scn",
        "tests/unit/template/exec.scn",
        "tests/unit/template/functions.scn",
        "tests/unit/template/printf.scn",
        "tests/unit/template/time.scn",
        "tests/unit/template/html_contexts.scn",
        "tests/unit/template/html.scn",
        "tests/unit/template/html_escapers.scn",
        NULL,
    };
    return scenario_main(&(struct scenario_fixture){ begin, end, commands }, paths);
}
