/* Validates and applies relabeling rules.
 *
 * The rules operate on a builder that initially borrows the caller's labels and copies them into
 * the arena on the first change. The builder is always sorted and has no empty values. Each rule
 * therefore sees the same labels as in Prometheus, and the result needs no final sort.
 *
 * Most rules only copy, compare or set constants. relabel_rule_prepare() detects these cases
 * (plain_target, plain_replacement and copies), so that they need no capture groups. */
#include "model/relabel.h"

#include "base/buf.h"
#include "base/bytes.h"
#include "base/crypto/hash.h"
#include "base/utf8.h"

#include <unicase.h>

enum { GROUPS_MAX = 16, GROWTH = 8 };

static const struct str action_texts[] = {
    [RELABEL_REPLACE] = STR_INIT("replace"),     [RELABEL_KEEP] = STR_INIT("keep"),
    [RELABEL_DROP] = STR_INIT("drop"),           [RELABEL_KEEPEQUAL] = STR_INIT("keepequal"),
    [RELABEL_DROPEQUAL] = STR_INIT("dropequal"), [RELABEL_HASHMOD] = STR_INIT("hashmod"),
    [RELABEL_LABELMAP] = STR_INIT("labelmap"),   [RELABEL_LABELDROP] = STR_INIT("labeldrop"),
    [RELABEL_LABELKEEP] = STR_INIT("labelkeep"), [RELABEL_LOWERCASE] = STR_INIT("lowercase"),
    [RELABEL_UPPERCASE] = STR_INIT("uppercase"),
};

struct str relabel_action_text(enum relabel_action a)
{
    return action_texts[a];
}

bool relabel_action_parse(struct str text, enum relabel_action *a, struct err *err)
{
    for (size_t i = 0; i < ARRAY_LEN(action_texts); i++)
        if (str_eq_nocase(text, action_texts[i])) {
            *a = (enum relabel_action)i;
            return true;
        }
    return err_set(err, ERR_INVALID, "unknown relabel action %s", go_quoted(text).text);
}

/* Preparing */

static bool has_variable(struct str template)
{
    return str_find_byte(template, '$') != STR_NPOS;
}

/* Returns true if s is a legacy label name in which $name or ${name} may appear anywhere. */
static bool is_legacy_template(struct str s)
{
    bool first = true;
    while (s.n > 0) {
        char c = s.p[0];
        size_t n = 1;
        if (c == '$') {
            bool brace = s.n > 1 && s.p[1] == '{';
            size_t from = brace ? 2 : 1;
            n = from;
            while (n < s.n && (ascii_is_alnum(s.p[n]) || s.p[n] == '_'))
                n++;
            if (n == from || (brace && (n >= s.n || s.p[n++] != '}')))
                return false;
        } else if (!ascii_is_alpha(c) && c != '_' && (first || !ascii_is_digit(c))) {
            return false;
        }

        first = false;
        s = str_from(s, n);
    }
    return !first;
}

static bool name_is_valid(const struct relabel_rule *r, struct str name)
{
    return r->names == NAMES_LEGACY ? label_name_is_classic(name) : label_name_is_utf8(name);
}

static bool template_is_valid(const struct relabel_rule *r, struct str template)
{
    return r->names == NAMES_LEGACY ? is_legacy_template(template) : label_name_is_utf8(template);
}

static bool needs_target(enum relabel_action a)
{
    return a == RELABEL_REPLACE || a == RELABEL_HASHMOD || a == RELABEL_LOWERCASE ||
           a == RELABEL_UPPERCASE || a == RELABEL_KEEPEQUAL || a == RELABEL_DROPEQUAL;
}

/* Validates the target label and the replacement for the rule's action. */
static bool check_names(const struct relabel_rule *r, struct err *err)
{
    struct str action = action_texts[r->action];
    if (needs_target(r->action)) {
        bool template = r->action == RELABEL_REPLACE && has_variable(r->target_label);
        if (!(template ? template_is_valid(r, r->target_label) : name_is_valid(r, r->target_label)))
            return err_set(err, ERR_INVALID, "%s is invalid 'target_label' for %s action",
                           go_quoted(r->target_label).text, action.p);
    }

    bool no_replacement =
        needs_target(r->action) && r->action != RELABEL_REPLACE && r->action != RELABEL_HASHMOD;
    if (no_replacement && !str_eq(r->replacement, STR("$1")))
        return err_set(err, ERR_INVALID, "'replacement' can not be set for %.*s action",
                       STR_ARG(action));

    if (r->action == RELABEL_LABELMAP && !template_is_valid(r, r->replacement))
        return err_set(err, ERR_INVALID, "%s is invalid 'replacement' for %s action",
                       go_quoted(r->replacement).text, action.p);
    return true;
}

/* Checks that the rule has the fields that its action requires, and no forbidden ones. */
static bool check_rule(const struct relabel_rule *r, struct err *err)
{
    struct str action = action_texts[r->action];
    if (r->action == RELABEL_HASHMOD && r->modulus == 0)
        return err_set(err, ERR_INVALID,
                       "relabel configuration for hashmod requires non-zero modulus");
    if (needs_target(r->action) && r->target_label.n == 0)
        return err_set(err, ERR_INVALID,
                       "relabel configuration for %.*s action requires 'target_label' value",
                       STR_ARG(action));

    if (!check_names(r, err))
        return false;

    bool plain =
        r->modulus == 0 && str_eq(r->separator, STR(";")) && str_eq(r->replacement, STR("$1"));
    if ((r->action == RELABEL_KEEPEQUAL || r->action == RELABEL_DROPEQUAL) &&
        (!plain || r->has_regex))
        return err_set(
            err, ERR_INVALID,
            "%.*s action requires only 'source_labels' and `target_label`, and no other fields",
            STR_ARG(action));

    bool regex_only = plain && r->source_labels == NULL && r->target_label.n == 0;
    if ((r->action == RELABEL_LABELDROP || r->action == RELABEL_LABELKEEP) && !regex_only)
        return err_set(err, ERR_INVALID, "%.*s action requires only 'regex', and no other fields",
                       STR_ARG(action));
    return true;
}

bool relabel_rule_prepare(struct relabel_rule *r, enum name_validation names, struct err *err)
{
    r->names = names;
    if (!r->has_separator)
        r->separator = STR(";");

    /* A rule from a file already has its regex. Its text must stay in place, because the dump
     * recognizes the default by its address. */
    if (!r->has_regex && !r->re)
        r->regex_text = STR("(.*)");
    if (!r->has_replacement)
        r->replacement = STR("$1");
    if (!r->has_action)
        r->action_text = STR("replace");

    if (r->action_text.n == 0)
        return err_set(err, ERR_INVALID, "relabel action cannot be empty");
    if (!relabel_action_parse(r->action_text, &r->action, err))
        return false;

    /* Prometheus reports an invalid regex before it validates the rest of the rule. */
    struct regex *re =
        r->re ? r->re
              : regex_compile(r->regex_text, REGEX_ANCHORED | REGEX_DOTALL | REGEX_LARGE, err);
    if (re == NULL)
        return false;
    if (!check_rule(r, err)) {
        if (r->re == NULL)
            regex_release(re);
        return false;
    }

    r->re = re;
    r->plain_target = !has_variable(r->target_label);
    r->plain_replacement = !has_variable(r->replacement);
    r->copies = str_eq(r->regex_text, STR("(.*)")) &&
                (str_eq(r->replacement, STR("$1")) || str_eq(r->replacement, STR("${1}")));
    return true;
}

void relabel_rule_deinit(struct relabel_rule *r)
{
    regex_release(r->re);
    r->re = NULL;
}

/* Applying */

struct builder {
    struct arena *arena;
    struct labels current; /* The current labels. */
    struct label *copy;    /* The writable copy, or NULL before the first change. */
    size_t capacity;
};

/* Returns the position of the name, or the position at which it would be inserted. */
static size_t builder_find(const struct builder *b, struct str name, bool *found)
{
    size_t low = 0, high = b->current.n;
    *found = false;

    while (low < high) {
        size_t middle = low + (high - low) / 2;
        int order = str_cmp(b->current.v[middle].name, name);
        if (order == 0) {
            *found = true;
            return middle;
        }
        if (order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Makes the labels writable, with capacity for `room` more. */
static void builder_reserve(struct builder *b, size_t room)
{
    if (b->copy != NULL && b->current.n + room <= b->capacity)
        return;
    b->capacity = b->current.n + room + GROWTH;
    struct label *v = arena_alloc_array(b->arena, b->capacity, sizeof *v);
    if (b->current.n > 0)
        memcpy(v, b->current.v, b->current.n * sizeof *v);
    b->copy = v;
    b->current.v = v;
}

static void delete_at(struct builder *b, size_t at)
{
    builder_reserve(b, 0);
    memmove(b->copy + at, b->copy + at + 1, (b->current.n - at - 1) * sizeof *b->copy);
    b->current.n--;
}

/* Sets a label, or deletes it if the value is empty. The strings must outlive the result. */
static void builder_set(struct builder *b, struct str name, struct str value)
{
    bool found;
    size_t at = builder_find(b, name, &found);

    if (value.n == 0) {
        if (found)
            delete_at(b, at);
        return;
    }

    if (found) {
        if (str_eq(b->current.v[at].value, value))
            return;
        builder_reserve(b, 0);
        b->copy[at].value = value;
        return;
    }

    builder_reserve(b, 1);
    memmove(b->copy + at + 1, b->copy + at, (b->current.n - at) * sizeof *b->copy);
    b->copy[at] = (struct label){ name, value };
    b->current.n++;
}

static struct str builder_get(const struct builder *b, struct str name)
{
    bool found;
    size_t at = builder_find(b, name, &found);
    return found ? b->current.v[at].value : STR_EMPTY;
}

/* Joins the values of the source labels with the separator. */
static struct str join_source_labels(const struct builder *b, const struct relabel_rule *r)
{
    if (r->source_labels_count == 0)
        return STR_EMPTY;
    if (r->source_labels_count == 1)
        return builder_get(b, r->source_labels[0]);

    size_t n = (r->source_labels_count - 1) * r->separator.n;
    for (size_t i = 0; i < r->source_labels_count; i++)
        n += builder_get(b, r->source_labels[i]).n;

    char *joined = arena_alloc(b->arena, n + 1), *to = joined;
    for (size_t i = 0; i < r->source_labels_count; i++) {
        struct str value = builder_get(b, r->source_labels[i]);
        if (i > 0 && r->separator.n > 0) {
            memcpy(to, r->separator.p, r->separator.n);
            to += r->separator.n;
        }
        if (value.n > 0)
            memcpy(to, value.p, value.n);
        to += value.n;
    }
    return str_of(joined, n);
}

static struct str expand_template(const struct builder *b, const struct relabel_rule *r,
                                  struct str template, const struct str *groups,
                                  size_t groups_count)
{
    struct buf text = { 0 };
    regex_expand(r->re, template, groups, groups_count, &text);
    return arena_str_take(b->arena, &text);
}

static void apply_replace(struct builder *b, const struct relabel_rule *r, struct str value)
{
    bool needs_groups = !r->plain_target || !(r->plain_replacement || r->copies);
    struct str groups[GROUPS_MAX];
    size_t count = needs_groups ? regex_groups_count(r->re) : 0;
    struct str *found = groups;
    if (count > GROUPS_MAX)
        found = arena_alloc_array(b->arena, count, sizeof *found);

    bool match =
        needs_groups ? regex_find(r->re, value, 0, found, count) : regex_match(r->re, value);
    if (!match)
        return;

    struct str target =
        r->plain_target ? r->target_label : expand_template(b, r, r->target_label, found, count);
    if (!name_is_valid(r, target))
        return;

    struct str result = r->plain_replacement ? r->replacement
                        : r->copies          ? value
                                             : expand_template(b, r, r->replacement, found, count);
    builder_set(b, target, result);
}

static struct str change_case(const struct builder *b, struct str value, bool upper)
{
    struct buf text = { 0 };
    while (value.n > 0) {
        size_t size;
        rune c = utf8_decode(value, &size);
        utf8_append(&text, upper ? uc_toupper(c) : uc_tolower(c));
        value = str_from(value, size);
    }
    return arena_str_take(b->arena, &text);
}

/* Returns the last eight bytes of the value's MD5 hash, modulo `modulus`, in decimal. */
static struct str hash_mod(const struct builder *b, struct str value, uint64_t modulus)
{
    uint8_t digest[MD5_BYTES];
    hash_md5(value, digest);
    return arena_printf(b->arena, "%llu", (unsigned long long)(get_be64(digest + 8) % modulus));
}

/* Applies labelmap to a snapshot of the labels. If two names map to the same target, the later one
 * takes precedence. */
static void map_names(struct builder *b, const struct relabel_rule *r)
{
    struct label *v = arena_alloc_array(b->arena, b->current.n + 1, sizeof *v);
    if (b->current.n > 0)
        memcpy(v, b->current.v, b->current.n * sizeof *v);
    struct labels before = { v, b->current.n };

    struct buf name = { 0 };
    for (size_t i = 0; i < before.n; i++) {
        if (!regex_match(r->re, before.v[i].name))
            continue;
        buf_reset(&name);
        regex_replace_all(r->re, before.v[i].name, r->replacement, &name);
        builder_set(b, arena_str(b->arena, buf_view(&name)), before.v[i].value);
    }

    buf_deinit(&name);
}

static void drop_names(struct builder *b, const struct relabel_rule *r, bool matching)
{
    for (size_t i = b->current.n; i-- > 0;)
        if (regex_match(r->re, b->current.v[i].name) == matching)
            delete_at(b, i);
}

/* Applies one rule. Returns false if the rule drops the label set. */
static bool apply_one(struct builder *b, const struct relabel_rule *r)
{
    struct str value = join_source_labels(b, r);
    switch (r->action) {
    case RELABEL_KEEP:
        return regex_match(r->re, value);
    case RELABEL_DROP:
        return !regex_match(r->re, value);
    case RELABEL_KEEPEQUAL:
        return str_eq(builder_get(b, r->target_label), value);
    case RELABEL_DROPEQUAL:
        return !str_eq(builder_get(b, r->target_label), value);
    case RELABEL_REPLACE:
        apply_replace(b, r, value);
        break;
    case RELABEL_HASHMOD:
        builder_set(b, r->target_label, hash_mod(b, value, r->modulus));
        break;
    case RELABEL_LOWERCASE:
        builder_set(b, r->target_label, change_case(b, value, false));
        break;
    case RELABEL_UPPERCASE:
        builder_set(b, r->target_label, change_case(b, value, true));
        break;
    case RELABEL_LABELMAP:
        map_names(b, r);
        break;
    case RELABEL_LABELDROP:
        drop_names(b, r, true);
        break;
    case RELABEL_LABELKEEP:
        drop_names(b, r, false);
        break;
    }
    return true;
}

bool relabel_apply(const struct relabel_rule *rules, size_t rules_count, struct labels in,
                   struct arena *a, struct labels *out)
{
    struct builder b = { .arena = a, .current = in };
    for (size_t i = 0; i < rules_count; i++)
        if (!apply_one(&b, &rules[i]))
            return false;
    *out = b.current;
    return true;
}
