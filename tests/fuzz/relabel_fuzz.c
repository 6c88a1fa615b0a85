/* Fuzzes relabeling. The rules must be rejected, drop the labels, or produce a valid label set.
 *
 * The input consists of lines. `name=value` lines come first and end at an empty line. Each rule
 * then has an action byte, a source label, a regex, a target and a replacement. An empty field is
 * left unset. */
#include "model/relabel.h"

enum {
    LABELS_MAX = 16,
    RULES_MAX = 3,
    INPUT_BYTES_MAX = 300
}; /* each rule can multiply the length of a value */

static struct str next_line(struct str *rest)
{
    struct str line;
    return str_split(rest, '\n', &line) ? line : STR_EMPTY;
}

/* Builds a rule from the next four lines, and returns false if it is invalid. The first byte
 * selects the action (low four bits), legacy names (bit 4) and a repeated source label (bit 7). */
static bool take_rule(struct str *rest, struct str sources[2], struct relabel_rule *r)
{
    struct err err;
    uint8_t how = (uint8_t)rest->p[0];
    enum relabel_action action = (enum relabel_action)((how & 15) % (RELABEL_UPPERCASE + 1));
    sources[0] = sources[1] = str_from(next_line(rest), 1);
    *r = (struct relabel_rule){ .has_action = true,
                                .action_text = relabel_action_text(action),
                                .modulus = action == RELABEL_HASHMOD ? how : 0,
                                .source_labels = sources[0].n ? sources : NULL,
                                .source_labels_count = sources[0].n ? 1 + (how >> 7) : 0 };
    r->has_regex = (r->regex_text = next_line(rest)).n > 0;
    r->target_label = next_line(rest);
    r->has_replacement = (r->replacement = next_line(rest)).n > 0;
    return relabel_rule_prepare(r, how & 16 ? NAMES_LEGACY : NAMES_UTF8, &err);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct str rest = str_sub(str_of((const char *)data, size), 0, INPUT_BYTES_MAX),
               sources[RULES_MAX][2], line, name;
    struct label v[LABELS_MAX];
    struct relabel_rule rules[RULES_MAX];
    size_t n = 0, count = 0;
    struct labels out;
    struct arena a;
    while (n < LABELS_MAX && (line = next_line(&rest)).n && str_split(&line, '=', &name))
        v[n++] = (struct label){ name, line };
    while (count < RULES_MAX && rest.n && take_rule(&rest, sources[count], &rules[count]))
        count++;
    arena_init(&a, ARENA_NO_LIMIT);
    if (relabel_apply(rules, count, labels_normalize(v, n), &a, &out))
        for (size_t i = 0; i < out.n; i++)
            ASSERT(out.v[i].value.n > 0 &&
                   (i == 0 || str_cmp(out.v[i - 1].name, out.v[i].name) < 0));
    arena_deinit(&a);
    while (count)
        relabel_rule_deinit(&rules[--count]);
    return 0;
}
