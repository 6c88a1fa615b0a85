/* Parses the file of `silence sync`. A silence that the file lacks is expired, so input that may be
 * incomplete is an error: an empty file, an empty entry, an unknown key or a second document. */
#include "cmd/tocsinctl/silence/silence_file_int.h"

#include "silence/recurring.h"

static bool parse_time(struct binding *binding, struct str text, void *out, struct err *err)
{
    (void)binding;
    struct wire_time parsed;
    if (!rfc3339_parse(text, &parsed, /*offset_s=*/NULL))
        return err_set(err, ERR_INVALID, "expected a time such as 2030-01-31T18:00:00Z");
    *(wall_ms *)out = wire_time_to_ms(parsed);
    return true;
}

static bool time_is_unset(const void *value)
{
    return *(const wall_ms *)value == 0;
}

static const struct bind_scalar time_scalar = { .size = sizeof(wall_ms),
                                                .parse = parse_time,
                                                .is_zero = time_is_unset };

/* An empty `during` must not count as an absent one, because the silence would then mute all
 * day. */
static enum bind_result reject_empty_interval(struct binding *binding, const struct yaml_node *node,
                                              void *object, bool *handled)
{
    (void)object;
    *handled = false;
    const struct yaml_node *during = yaml_get(node, STR("during"));
    if (during && (bind_is_null(during) || during->text.n == 0))
        return bind_fail(binding, during, "during needs the name of a time interval");
    return BIND_OK;
}

static bool check_silence(struct binding *binding, void *object, struct err *err)
{
    (void)binding;
    const struct declared_silence *silence = object;
    if (silence->matchers.n == 0)
        return err_set_key(err, "matchers", "matchers must have at least one matcher");
    for (size_t i = 0; i < silence->matchers.n; i++)
        if (recurring_is_marker(&silence->matchers.v[i]))
            return err_set_key(err, "matchers",
                               "matchers: name a time interval with the key during");
    return silence->starts_at < silence->ends_at ||
           err_set_key(err, "ends_at", "ends_at must be after starts_at");
}

static const struct bind silence_fields[] = {
    BIND_STR(struct declared_silence, name, "name", "Identifies the silence.",
             .required = "name is required"),
    BIND_SCALAR(struct declared_silence, matchers, "matchers", "The alerts to mute.",
                &matchers_scalar),
    BIND_STR(struct declared_silence, comment, "comment", "The reason.",
             .required = "comment is required"),
    BIND_STR(struct declared_silence, during, "during", "The name of a time interval."),
    BIND_SCALAR(struct declared_silence, starts_at, "starts_at", "The start.", &time_scalar),
    BIND_SCALAR(struct declared_silence, ends_at, "ends_at", "The end.", &time_scalar,
                .required = "ends_at is required"),
};
static const struct bind_type silence_bind = BIND_TYPE(
    struct declared_silence, silence_fields, .check = check_silence,
    .parse_short = reject_empty_interval, .line_offset = offsetof(struct declared_silence, line));

struct document {
    struct declared_silence *silences;
    size_t silences_count;
};
static const struct bind document_fields[] = {
    BIND_LIST(struct document, silences, "silences", "All silences of the owner.", &silence_bind),
};
static const struct bind_type document_bind = BIND_TYPE(struct document, document_fields);

/* Fills file->by_name, and reports empty entries and repeated names. */
static void index_names(struct silence_file *file, struct binding *binding)
{
    for (size_t i = 0; i < file->silences_count; i++) {
        struct declared_silence *silence = &file->silences[i];
        const struct str path = arena_printf(binding->arena, "silences[%zu]", i);
        if (silence->name.n == 0)
            bind_error_add(binding, silence->line, path, STR("the entry is empty"));
        else if (map_put(&file->by_name, silence->name, silence))
            bind_error_add(binding, silence->line, path, STR("an earlier entry has the same name"));
    }
}

bool silence_file_parse(struct silence_file *file, struct str path, struct str text,
                        enum matcher_mode mode, struct err *err)
{
    *file = (struct silence_file){ 0 };
    arena_init(&file->arena, ARENA_NO_LIMIT);
    const struct config_env env = { .matcher_mode = mode };
    struct binding binding = { .arena = &file->arena, .env = &env, .file = path };
    if (!yaml_parse_v3(&file->doc, text, err)) {
        bind_error_add_syntax(&binding, err);
        file->errors = binding.errors;
        return bind_errors_check(&file->errors, err);
    }

    struct document document = { 0 };
    const bool is_bound = bind_document(&binding, &document_bind, file->doc.root, &document, err);
    file->cleanups = binding.cleanups;
    file->errors = binding.errors;
    if (!is_bound)
        return false;

    file->silences = document.silences;
    file->silences_count = document.silences_count;
    index_names(file, &binding);
    const struct yaml_node *list = yaml_get(file->doc.root, STR("silences"));
    if (!list || bind_is_null(list))
        bind_error_add(&binding, /*line=*/0, STR("silences"),
                       STR("the list is missing; write [] to expire all silences of the owner"));
    if (file->doc.has_more_documents)
        bind_error_add(&binding, /*line=*/0, STR_EMPTY, STR("expected only one YAML document"));
    file->errors = binding.errors;
    return bind_errors_check(&file->errors, err);
}

void silence_file_deinit(struct silence_file *file)
{
    bind_cleanups_run(file->cleanups);
    map_deinit(&file->by_name);
    arena_deinit(&file->arena);
    yaml_doc_deinit(&file->doc);
}
