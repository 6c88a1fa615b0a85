/* Builds the outline of a configuration. Integrations are read through their binding tables, so a
 * new field is compared, and hidden, without a change here. */
#include "config/alertmanager/outline.h"

#include "base/crypto/hash.h"
#include "dispatch/route.h"
#include "model/duration.h"

void outline_deinit(struct outline *outline)
{
    map_deinit(&outline->by_name);
}

/* Returns the object with this name, and creates it if necessary. The name is borrowed. */
static struct outline_object *outline_object_add(struct outline *outline, struct str name)
{
    struct outline_object *object = map_get(&outline->by_name, name);
    if (object)
        return object;

    object = ARENA_NEW(outline->arena, struct outline_object);
    object->name = name;
    ARENA_RESERVE(outline->arena, outline->objects, outline->capacity, outline->count + 1);
    outline->objects[outline->count++] = object;
    map_put(&outline->by_name, name, object);
    return object;
}

/* Appends a setting, unless its value is empty. The strings are borrowed. */
static void outline_setting_add(struct outline *outline, struct outline_object *object,
                                struct outline_setting setting)
{
    if (setting.value.n == 0)
        return;
    ARENA_RESERVE(outline->arena, object->settings, object->settings_capacity,
                  object->settings_count + 1);
    object->settings[object->settings_count++] = setting;
}

struct outline_setting *outline_setting_find(const struct outline_object *object, struct str key)
{
    for (size_t i = 0; object && i < object->settings_count; i++)
        if (str_eq(object->settings[i].key, key))
            return &object->settings[i];
    return NULL;
}

bool outline_setting_is_hidden(const struct outline_setting *setting)
{
    return setting->kind == OUTLINE_DIGEST || setting->kind == OUTLINE_REDACTED;
}

/* ---- Values ---- */

struct builder {
    const struct config *config;
    struct outline *outline;
    struct arena *arena;
    struct outline_object *object; /* Receives the settings that are added. */
};

static void begin_object(struct builder *builder, const char *kind, struct str name)
{
    builder->object = outline_object_add(
        builder->outline, arena_printf(builder->arena, "%s \"%.*s\"", kind, STR_ARG(name)));
}

static void add_value(struct builder *builder, struct str key, struct str value,
                      enum outline_kind kind)
{
    outline_setting_add(builder->outline, builder->object,
                        (struct outline_setting){ .key = key, .value = value, .kind = kind });
}

static void add_plain(struct builder *builder, const char *key, struct str value)
{
    add_value(builder, str_c(key), value, OUTLINE_PLAIN);
}

static void add_hidden(struct builder *builder, struct str key, struct str value)
{
    const bool is_redacted =
        str_contains(value, STR(BIND_SECRET_TEXT)) || str_contains(value, STR(":xxxxx@"));
    struct buf digest = { 0 };
    hash_sha256_hex(value, &digest);
    add_value(builder, key, arena_str_take(builder->arena, &digest),
              is_redacted ? OUTLINE_REDACTED : OUTLINE_DIGEST);
}

static void add_duration(struct builder *builder, const char *key, int64_t ms)
{
    struct buf text = { 0 };
    duration_write(&text, ms);
    add_plain(builder, key, arena_str_take(builder->arena, &text));
}

static void add_delayed(struct builder *builder, const char *key,
                        const struct delayed_receiver *steps, size_t count)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < count; i++) {
        buf_printf(&text, "%s%.*s after ", i ? ", " : "", STR_ARG(steps[i].receiver));
        duration_write(&text, steps[i].after_ms);
    }
    add_plain(builder, key, arena_str_take(builder->arena, &text));
}

/* Joins a list whose order has no effect. */
static struct str set_text(struct arena *arena, struct str_list list)
{
    struct str *sorted = arena_alloc_array(arena, list.n, sizeof *sorted);
    for (size_t i = 0; i < list.n; i++)
        sorted[i] = list.v[i];
    const size_t count = str_sort_unique(sorted, list.n, /*limit=*/0);

    return arena_join(arena, (struct str_list){ sorted, count }, ",");
}

static struct str matchers_text(struct arena *arena, const struct matchers *matchers)
{
    struct buf text = { 0 };
    matchers_write(&text, matchers);
    return arena_str_take(arena, &text);
}

/* ---- Routes ---- */

/* Names a route by the matchers on its path. Siblings with equal matchers are numbered. */
static struct str route_name(struct builder *builder, struct str prefix, const struct route *route)
{
    const struct str matchers = matchers_text(builder->arena, &route->matchers);
    struct buf name = { 0 };
    buf_str(&name, prefix);
    buf_str(&name, matchers);

    const size_t length = name.n;
    for (size_t number = 2; map_get(&builder->outline->by_name, buf_view(&name)); number++) {
        buf_truncate(&name, length);
        buf_printf(&name, "#%zu", number);
    }
    return arena_str_take(builder->arena, &name);
}

/* Adds a route and its descendants, and returns its object. `inherited` is the route from which it
 * would inherit the escalation. */
static struct outline_object *add_route(struct builder *builder, const struct route_tree *tree,
                                        const struct route_config *config,
                                        const struct route_config *inherited, struct str prefix)
{
    struct arena *arena = builder->arena;
    const struct route *route = route_tree_at(tree, builder->outline->count);
    struct outline_object *object =
        outline_object_add(builder->outline, route_name(builder, prefix, route));
    builder->object = object;
    const struct route_config *steps = route_config_steps(
        config, inherited, config_integrations_count(builder->config, route->receiver));
    if (config->escalation)
        inherited = config;

    const struct str_list group_by = { route->group_by, route->group_by_count };
    add_plain(builder, "receiver", arena_str(arena, route->receiver));
    add_plain(builder, "continue", str_c(route->continues ? "true" : "false"));
    add_plain(builder, "group_by", route->group_by_all ? STR("...") : set_text(arena, group_by));
    add_duration(builder, "group_wait", route->group_wait_ms);
    add_duration(builder, "group_interval", route->group_interval_ms);
    add_duration(builder, "repeat_interval", route->repeat_interval_ms);
    add_plain(builder, "mute_time_intervals", set_text(arena, config->mute_time_intervals));
    add_plain(builder, "active_time_intervals", set_text(arena, config->active_time_intervals));
    add_delayed(builder, "escalation", steps->escalation, steps->escalation_count);

    /* A template can build a destination or a key from these. */
    for (size_t i = 0; i < route->labels.n; i++)
        add_hidden(builder, arena_printf(arena, "labels.%.*s", STR_ARG(route->labels.v[i].name)),
                   route->labels.v[i].value);

    /* Unlike an index, the previous sibling changes for only one route if another is inserted. */
    const struct str child_prefix = arena_printf(arena, "%.*s/", STR_ARG(object->name));
    struct str position = STR("first");
    for (size_t i = 0; i < config->routes_count; i++) {
        builder->object = add_route(builder, tree, &config->routes[i], inherited, child_prefix);
        add_plain(builder, "position", position);
        const struct str sibling = str_from(builder->object->name, child_prefix.n);
        position = arena_printf(arena, "after %.*s", STR_ARG(sibling));
    }
    return object;
}

/* ---- Receivers ---- */

/* Appends the value of a field, including any secret. `type` has only that field. */
static void write_field(struct buf *out, const struct bind_type *type, const char *object)
{
    const struct bind *field = type->fields;
    const bool is_url =
        field->scalar == &http_secret_url_scalar || field->scalar == &http_any_url_scalar;
    if (field->kind == BIND_KIND_STR || (field->kind == BIND_KIND_SCALAR && is_url)) {
        buf_str(out, *(const struct str *)(const void *)(object + field->offset));
        return;
    }

    /* Most fields that reach this point are flags, and need no YAML emitter. */
    if (field->kind == BIND_KIND_BOOL) {
        buf_c(out, *(const bool *)(object + field->offset) ? "true" : "false");
        return;
    }

    struct buf yaml = { 0 };
    bind_write(&yaml, type, object);
    buf_str(out, str_trim(str_from(buf_view(&yaml), strlen(field->key) + strlen(":"))));
    buf_deinit(&yaml);
}

static bool may_show(const struct bind *field, struct str key)
{
    static const char *const recipients[] = { "to",        "channel",    "room_id", "project",
                                              "to_user",   "to_party",   "to_tag",  "smarthost",
                                              "topic_arn", "target_arn", NULL };
    if (field->secret)
        return false;
    return field->kind == BIND_KIND_BOOL || field->kind == BIND_KIND_TRISTATE ||
           field->kind == BIND_KIND_I64 || field->kind == BIND_KIND_U64 ||
           field->kind == BIND_KIND_GO_NS || field->kind == BIND_KIND_ENUM ||
           str_is_one_of(key, recipients);
}

/* Adds each member of a free-form mapping by itself, because some of them can be defaults. */
static void add_members(struct builder *builder, struct str key, const struct yaml_node *mapping)
{
    static const struct bind tree = { .kind = BIND_KIND_TREE, .key = "tree" };
    static const struct bind_type type = { .fields = &tree, .fields_count = 1 };
    for (size_t i = 0; i < mapping->n; i++) {
        const struct yaml_pair *pair = &mapping->pairs[i];
        struct buf text = { 0 };
        if (pair->value->kind == YAML_STRING)
            buf_str(&text, pair->value->text);
        else
            bind_write(&text, &type, &pair->value);
        add_hidden(
            builder,
            arena_printf(builder->arena, "%.*s.%.*s", STR_ARG(key), STR_ARG(pair->key->text)),
            buf_view(&text));
        buf_deinit(&text);
    }
}

/* Adds a field that contains no further objects. */
static void add_leaf(struct builder *builder, struct str key, const struct bind *field,
                     const char *object)
{
    struct bind revealed = *field;
    revealed.secret = false;
    revealed.never = false;
    revealed.always = true;
    const struct bind_type type = { .fields = &revealed, .fields_count = 1 };
    if (field->kind != BIND_KIND_BOOL && bind_is_zero(&type, object))
        return;

    if (field->kind == BIND_KIND_TREE && field->is_mapping) {
        add_members(builder, key,
                    *(const struct yaml_node *const *)(const void *)(object + field->offset));
        return;
    }
    if (field->kind == BIND_KIND_STRS && str_ends(key, STR(".files"))) {
        const struct str_list *files = (const void *)(object + field->offset);
        for (size_t i = 0; i < files->n; i++)
            add_value(builder, arena_printf(builder->arena, "%.*s[%zu]", STR_ARG(key), i),
                      files->v[i], OUTLINE_FILE);
        return;
    }

    struct buf text = { 0 };
    write_field(&text, &type, object);
    if (!field->secret && str_ends(key, STR("_file")))
        add_value(builder, key, arena_str(builder->arena, buf_view(&text)), OUTLINE_FILE);
    else if (may_show(field, key))
        add_value(builder, key, arena_str(builder->arena, buf_view(&text)), OUTLINE_PLAIN);
    else
        add_hidden(builder, key, buf_view(&text));
    buf_deinit(&text);
}

static void add_fields(struct builder *builder, struct str path, const struct bind_type *type,
                       const char *object);

/* Adds the objects that a pointer, list or map refers to. */
static void add_elements(struct builder *builder, struct str key, const struct bind *field,
                         const char *object)
{
    const char *elements;
    memcpy(&elements, object + field->offset, sizeof elements);
    if (!elements)
        return;
    if (field->kind == BIND_KIND_POINTER) {
        add_fields(builder, key, field->type, elements);
        return;
    }

    const size_t *count = (const void *)(object + field->count_offset);
    for (size_t i = 0; i < *count; i++) {
        const void *element = elements + i * field->type->size;
        struct str path;
        if (field->kind == BIND_KIND_MAP) {
            const struct str *name = element;
            path = arena_printf(builder->arena, "%.*s.%.*s", STR_ARG(key), STR_ARG(*name));
        } else {
            path = arena_printf(builder->arena, "%.*s[%zu]", STR_ARG(key), i);
        }
        add_fields(builder, path, field->type, element);
    }
}

static void add_fields(struct builder *builder, struct str path, const struct bind_type *type,
                       const char *object)
{
    for (size_t i = 0; i < type->fields_count; i++) {
        const struct bind *field = &type->fields[i];
        struct str key = str_c(field->key);
        if (path.n)
            key = arena_printf(builder->arena, "%.*s.%s", STR_ARG(path), field->key);

        if (field->kind == BIND_KIND_INLINE)
            add_fields(builder, path, field->type, object + field->offset);
        else if (field->kind == BIND_KIND_OBJECT)
            add_fields(builder, key, field->type, object + field->offset);
        else if (field->type)
            add_elements(builder, key, field, object);
        else if (field->names != receiver_mute_action_names) /* See add_receiver(). */
            add_leaf(builder, key, field, object);
    }
}

static void add_receiver(struct builder *builder, const struct config *config,
                         const struct config_receiver *receiver)
{
    begin_object(builder, "receiver", receiver->name);
    add_delayed(builder, "fallback", receiver->fallback, receiver->fallback ? 1 : 0);
    if (receiver->rotation) {
        struct buf text = { 0 };
        rotation_describe(&text, receiver->rotation);
        add_plain(builder, "rotation", arena_str_take(builder->arena, &text));
    }
    if (receiver->ack_link == TRISTATE_TRUE)
        add_plain(builder, "ack_link", config->alertmanager->global.receivers.ack_link_url);
    if (receiver->announce)
        add_fields(builder, STR("announce"), &announce_config_bind,
                   (const char *)receiver->announce);

    const struct str prefix = builder->object->name;
    for (enum receiver_kind kind = 0; kind < RECEIVER_KINDS; kind++)
        for (size_t i = 0; i < receiver->kinds[kind].n; i++) {
            const void *integration = config_receiver_integration(receiver, kind, i);
            const struct str name = arena_printf(builder->arena, "%.*s %s[%zu]", STR_ARG(prefix),
                                                 receiver_types[kind]->name, i);
            builder->object = outline_object_add(builder->outline, name);
            builder->object->receiver = receiver->name;
            add_fields(builder, STR_EMPTY, &receiver_types[kind]->bind, integration);

            /* Unlike other inherited values, these are not copied into the integration. */
            if (config_receiver_resolves_muted(receiver, kind, integration))
                add_plain(builder, "mute_action",
                          str_c(receiver_mute_action_names[MUTE_ACTION_SEND_RESOLVED]));
            if (receiver_types[kind]->styled_fields &&
                config_receiver_is_actionable(config, receiver))
                add_plain(builder, "message_style",
                          str_c(receiver_message_style_names[MESSAGE_STYLE_ACTIONABLE]));
            if (receiver_has_substitute(receiver_types[kind], integration) &&
                !config_receiver_allows_substitute(config, receiver))
                add_plain(builder, "substitute_message", STR("false"));
        }
}

/* ---- Other sections ---- */

/* The name and the position of a rule have no effect, so its contents identify it. */
static void add_inhibit_rule(struct builder *builder, const struct inhibit_rule_config *rule)
{
    const struct str source = matchers_text(builder->arena, &rule->source);
    const struct str target = matchers_text(builder->arena, &rule->target);
    const struct str equal = set_text(builder->arena, rule->equal);
    outline_object_add(builder->outline,
                       arena_printf(builder->arena, "inhibition of %.*s by %.*s equal [%.*s]",
                                    STR_ARG(target), STR_ARG(source), STR_ARG(equal)));
}

static void write_times(struct buf *out, struct interval_range range)
{
    interval_write_minute(out, range.begin);
    buf_byte(out, '-');
    interval_write_minute(out, range.end);
}

static void write_ranges(struct buf *out, const char *key, struct interval_ranges ranges,
                         void (*write_range)(struct buf *out, struct interval_range range))
{
    if (!ranges.present)
        return;
    buf_printf(out, "%s [", key);
    for (size_t i = 0; i < ranges.n; i++) {
        buf_c(out, i ? "," : "");
        write_range(out, ranges.v[i]);
    }
    buf_c(out, "] ");
}

static void add_time_interval(struct builder *builder, const struct named_interval_config *named)
{
    struct buf text = { 0 };
    for (size_t i = 0; i < named->intervals_count; i++) {
        const struct time_interval *interval = &named->compiled[i];
        const struct str location = named->intervals[i].location;
        buf_c(&text, i ? " or " : "");
        write_ranges(&text, "times", interval->times, write_times);
        write_ranges(&text, "weekdays", interval->weekdays, interval_write_weekdays);
        write_ranges(&text, "days_of_month", interval->days_of_month, interval_write_numbers);
        write_ranges(&text, "months", interval->months, interval_write_numbers);
        write_ranges(&text, "years", interval->years, interval_write_numbers);
        buf_str(&text, location.n ? location : STR("UTC"));
    }
    begin_object(builder, "time interval", named->name);
    add_plain(builder, "time_intervals", arena_str_take(builder->arena, &text));
}

static void add_heartbeat(struct builder *builder, const struct heartbeat_config *heartbeat)
{
    struct buf labels = { 0 };
    labels_write(&labels, heartbeat->alert_labels);
    begin_object(builder, "heartbeat", heartbeat->name);
    add_plain(builder, "matchers", matchers_text(builder->arena, &heartbeat->matchers));
    add_duration(builder, "timeout", heartbeat->timeout_ms);
    add_plain(builder, "labels", arena_str_take(builder->arena, &labels));
}

bool outline_build(struct outline *outline, const struct config *config, struct err *err)
{
    ASSERT(outline->count == 0);
    struct builder builder = { .config = config, .outline = outline, .arena = outline->arena };
    struct route_tree *tree =
        route_tree_new(config->alertmanager->route, &(struct route_env){ 0 }, err);
    if (!tree)
        return false;
    add_route(&builder, tree, config->alertmanager->route, config->alertmanager->route,
              STR("route "));
    route_tree_release(tree);

    for (size_t i = 0; i < config->alertmanager->receivers_count; i++)
        add_receiver(&builder, config, &config->alertmanager->receivers[i]);
    for (size_t i = 0; i < config->alertmanager->inhibit_rules_count; i++)
        add_inhibit_rule(&builder, &config->alertmanager->inhibit_rules[i]);
    for (size_t i = 0; i < config->alertmanager->mute_time_intervals_count; i++)
        add_time_interval(&builder, &config->alertmanager->mute_time_intervals[i]);
    for (size_t i = 0; i < config->alertmanager->time_intervals_count; i++)
        add_time_interval(&builder, &config->alertmanager->time_intervals[i]);
    for (size_t i = 0; i < config->alertmanager->heartbeats_count; i++)
        add_heartbeat(&builder, &config->alertmanager->heartbeats[i]);

    /* The other global settings count where an integration inherits them. */
    builder.object = outline_object_add(outline, STR("global"));
    add_duration(&builder, "resolve_timeout", config->alertmanager->global.resolve_timeout_ms);
    builder.object = outline_object_add(outline, STR("templates"));
    for (size_t i = 0; i < config->alertmanager->templates.n; i++)
        add_value(&builder, arena_printf(builder.arena, "glob[%zu]", i),
                  config->alertmanager->templates.v[i], OUTLINE_FILE);
    return true;
}
