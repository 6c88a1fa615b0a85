/* Examines each templated field of an integration, including the defaults, without rendering it. */
#include "notify/omitted_texts.h"

#include "alert/budget.h"
#include "template/references.h"

struct search {
    struct template_set *templates;
    unsigned omitted; /* A set of enum alert_text. */
};

static void examine_read(void *arg, struct template_read read)
{
    /* These values can contain whole alerts. The empty name is that of a variable. */
    static const struct str containers[] = { STR_INIT(""), STR_INIT("Alerts"), STR_INIT("Firing"),
                                             STR_INIT("Resolved") };
    struct search *search = arg;
    const bool uses_whole_alerts =
        read.is_consumed && str_among(containers, ARRAY_LEN(containers), read.member);
    if (uses_whole_alerts || str_eq(read.member, STR("Actionable")))
        search->omitted = 0;
    else if (str_eq(read.member, STR("Annotations")))
        search->omitted &= ~(unsigned)ALERT_TEXT_ANNOTATIONS;
    else if (str_eq(read.member, STR("GeneratorURL")))
        search->omitted &= ~(unsigned)ALERT_TEXT_URL;
}

static void examine_text(struct search *search, struct str text)
{
    if (search->omitted && str_contains(text, STR("{{")))
        template_list_reads(search->templates, text, examine_read, search);
}

/* Examines the value of a templated field. A free-form value is assumed to render everything. */
static void examine_value(struct search *search, const struct bind *field, const void *value)
{
    if (field->kind == BIND_KIND_STR || field->kind == BIND_KIND_SCALAR) {
        examine_text(search, *(const struct str *)value);
    } else if (field->kind == BIND_KIND_STRS) {
        const struct str_list *list = value;
        for (size_t i = 0; i < list->n; i++)
            examine_text(search, list->v[i]);
    } else if (field->kind == BIND_KIND_STR_MAP) {
        const struct str_map *map = value;
        for (size_t i = 0; i < map->n; i++)
            examine_text(search, map->v[i].value);
    } else {
        search->omitted = 0;
    }
}

/* Examines a decoded object, which may be NULL, and the objects inside it. */
static void examine_object(struct search *search, const struct bind_type *type, const char *object)
{
    for (size_t i = 0; object && i < type->fields_count; i++) {
        const struct bind *field = &type->fields[i];
        const void *value = object + field->offset;
        if (field->kind == BIND_KIND_INLINE || field->kind == BIND_KIND_OBJECT) {
            examine_object(search, field->type, value);
        } else if (field->kind == BIND_KIND_POINTER) {
            examine_object(search, field->type, *(const char *const *)value);
        } else if (field->kind == BIND_KIND_LIST) {
            const char *items = *(const char *const *)value;
            const size_t count = *(const size_t *)(const void *)(object + field->count_offset);
            for (size_t k = 0; k < count; k++)
                examine_object(search, field->type, items + k * field->type->size);
        } else if (field->templated) {
            examine_value(search, field, value);
        }
    }
}

unsigned receiver_omitted_texts(const struct receiver_type *type, const void *config,
                                struct template_set *templates)
{
    if (type->sends_alerts)
        return 0;

    struct search search = { .templates = templates, .omitted = ALERT_TEXT_ALL };
    examine_object(&search, &type->bind, config);
    return search.omitted;
}
