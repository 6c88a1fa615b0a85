/* Computes the matchers that cover a selection of alerts.
 *
 * A silence gets one matcher for each label of its alerts and for each grouping label, with
 * alternatives if the values differ. A missing label has the empty value. Such matchers can still
 * match another alert in two ways:
 *
 * - The alert has a further label. A matcher that requires this label to be empty excludes it.
 * - The alert combines the values of several selected alerts. The selection is then divided at one
 *   of these values, and each part is covered in the same way.
 *
 * A label that changes with the pod of an exporter counts as a further label, so that the silence
 * outlasts that pod.
 *
 * Two limits keep the result usable in a storm, and the response reports what they let through. A
 * label with very many values gets a matcher only if that excludes a current alert, and the number
 * of silences is bounded. */
#include "api/alertmanager/silence_proposal_int.h"

#include "alert/naming.h"
#include "api/alertmanager/silence_scope.h"
#include "base/map.h"
#include "base/num.h"
#include "base/regex/quote.h"
#include "model/matcher_json.h"

#include <stdlib.h>

#define SILENCES_MAX           50
#define ALTERNATIVES_BYTES_MAX 4096

/* Indexes of alerts in the view. The functions below reorder them in place. */
struct rows {
    uint32_t *v;
    size_t n;
};

struct proposal {
    struct listing *listing;
    struct map grouping;          /* A set of label names, like the two other maps. */
    struct map exact;             /* A scope or the silence policy accepts only `=` for these. */
    struct map unlisted;          /* These have too many values to list. */
    struct str *values;           /* Space for one value of each alert. */
    bool *is_selected, *is_muted; /* By row. */
    size_t silences_count;
};

/* The matchers of one silence while they are collected. They are not compiled. */
struct draft {
    struct rows selected;
    struct rows others; /* The other alerts that the matchers so far would mute. */
    struct matcher *matchers;
    size_t matchers_count, matchers_capacity;
    bool requires_label; /* A silence is invalid if all its matchers accept the empty value. */
};

/* ---- Labels and their values ---- */

static const struct alert *alert_at(const struct proposal *proposal, uint32_t row)
{
    return proposal->listing->view->alerts[row].alert;
}

static const struct alert *visit(const struct proposal *proposal, struct rows rows, size_t i)
{
    return dispatch_view_visit(proposal->listing->view, rows.v, i, rows.n)->alert;
}

static bool is_cancelled(const struct proposal *proposal)
{
    return api_cancelled(proposal->listing->call);
}

static void set_add(struct map *set, struct str_list names)
{
    for (size_t i = 0; i < names.n; i++)
        map_put(set, names.v[i], set);
}

static struct str_list sorted_keys(struct arena *arena, const struct map *map)
{
    struct str *keys = arena_alloc_array(arena, map->count, sizeof *keys);
    for (size_t i = 0, cursor = 0; map_next(map, &cursor); i++)
        keys[i] = map_key_at(map, cursor);
    str_sort(keys, map->count);
    return (struct str_list){ keys, map->count };
}

static int compare_strings(const void *a, const void *b)
{
    return str_cmp(*(const struct str *)a, *(const struct str *)b);
}

/* Returns the sorted names of the alerts' labels and of the grouping labels. */
static struct str_list names_of(const struct proposal *proposal, struct rows rows)
{
    struct map names = { 0 };
    set_add(&names, sorted_keys(proposal->listing->arena, &proposal->grouping));
    for (size_t i = 0; i < rows.n && !is_cancelled(proposal); i++) {
        struct alert_walk walk = alert_walk_labels(visit(proposal, rows, i));
        for (struct label label; alert_walk_next(&walk, &label);)
            map_put(&names, label.name, &names);
    }
    const struct str_list sorted = sorted_keys(proposal->listing->arena, &names);
    map_deinit(&names);
    return sorted;
}

/* Returns the distinct values of a label, sorted, in `space`. Returns none if there are several and
 * a list of them would be longer than bytes_max. */
static struct str_list values_within(const struct proposal *proposal, struct rows rows,
                                     struct str name, struct str *space, size_t bytes_max)
{
    struct map seen = { 0 };
    size_t count = 0, bytes = 0;
    for (size_t i = 0; i < rows.n; i++) {
        const struct str value = alert_label_value(visit(proposal, rows, i), name);
        if (map_put(&seen, value, &seen))
            continue;
        space[count++] = value;
        bytes += value.n + 1;
        if (count > 1 && bytes > bytes_max) {
            count = 0;
            break;
        }
    }
    map_deinit(&seen);
    str_sort(space, count);
    return (struct str_list){ space, count };
}

static struct str_list values_of(const struct proposal *proposal, struct rows rows, struct str name,
                                 struct str *space)
{
    return values_within(proposal, rows, name, space, SIZE_MAX);
}

/* Keeps the alerts whose label has one of the sorted values in *rows, and returns the rest. */
static struct rows partition(const struct proposal *proposal, struct rows *rows, struct str name,
                             struct str_list values)
{
    size_t kept = 0;
    for (size_t i = 0; i < rows->n; i++) {
        const uint32_t row = rows->v[i];
        const struct str value = alert_label_value(alert_at(proposal, row), name);
        if (bsearch(&value, values.v, values.n, sizeof value, compare_strings)) {
            rows->v[i] = rows->v[kept];
            rows->v[kept++] = row;
        }
    }
    const struct rows rest = { rows->v + kept, rows->n - kept };
    rows->n = kept;
    return rest;
}

/* ---- One silence ---- */

/* Adds a matcher that accepts (MATCH_EQ) or rejects (MATCH_NE) the sorted values. */
static void add_matcher(struct arena *arena, struct draft *draft, struct str name, enum match_op op,
                        struct str_list values)
{
    struct matcher matcher = { .op = op, .name = name, .value = values.v[0] };
    if (values.n > 1) {
        matcher.op = op == MATCH_EQ ? MATCH_RE : MATCH_NRE;
        matcher.value = regex_quote_alternatives(arena, values);
    }
    if (op == MATCH_EQ && values.v[0].n > 0)
        draft->requires_label = true;
    ARENA_RESERVE(arena, draft->matchers, draft->matchers_capacity, draft->matchers_count + 1);
    draft->matchers[draft->matchers_count++] = matcher;
}

/* Adds a matcher for the label only if that excludes another alert. It lists the selected or the
 * excluded values, whichever are fewer. Returns true if it has listed the selected ones. */
static bool exclude_others(const struct proposal *proposal, struct draft *draft, struct str name)
{
    if (draft->others.n == 0)
        return false;

    const struct str_list values = values_of(proposal, draft->selected, name, proposal->values);
    const struct rows excluded = partition(proposal, &draft->others, name, values);
    const struct str_list rejected =
        values_of(proposal, excluded, name, proposal->values + values.n);
    if (values.n <= rejected.n)
        add_matcher(proposal->listing->arena, draft, name, MATCH_EQ, values);
    else if (rejected.n > 0)
        add_matcher(proposal->listing->arena, draft, name, MATCH_NE, rejected);
    return values.n <= rejected.n;
}

/* Returns true if the label is transient in all the alerts, and no policy requires it. */
static bool is_transient(const struct proposal *proposal, struct rows rows, struct str name)
{
    struct arena *scratch = &proposal->listing->scratch;
    for (size_t i = 0; i < rows.n; i++) {
        arena_reset(scratch);
        if (!naming_is_transient_label(alert_labels(visit(proposal, rows, i), scratch), name))
            return false;
    }
    return !map_get(&proposal->exact, name);
}

/* Adds all matchers, and returns those of `names` whose values they do not list. */
static struct str_list add_matchers(const struct proposal *proposal, struct draft *draft,
                                    struct str_list names)
{
    struct arena *arena = proposal->listing->arena;
    struct str *large = arena_alloc_array(arena, names.n, sizeof *large);
    size_t large_count = 0, unlisted_count = 0;
    for (size_t i = 0; i < names.n && !is_cancelled(proposal); i++) {
        if (is_transient(proposal, draft->selected, names.v[i]))
            continue;
        const size_t bytes_max =
            str_eq(names.v[i], STR("alertname")) ? SIZE_MAX : ALTERNATIVES_BYTES_MAX;
        const struct str_list values =
            values_within(proposal, draft->selected, names.v[i], proposal->values, bytes_max);
        if (values.n > 0) {
            add_matcher(arena, draft, names.v[i], MATCH_EQ, values);
            partition(proposal, &draft->others, names.v[i], values);
        } else {
            large[large_count++] = names.v[i];
        }
    }
    for (size_t i = 0; i < large_count && !is_cancelled(proposal); i++)
        if (!exclude_others(proposal, draft, large[i]))
            large[unlisted_count++] = large[i];

    /* By now, only a transient label or one that no selected alert has can exclude anything. */
    const struct str_list further = names_of(proposal, draft->others);
    for (size_t i = 0; i < further.n && draft->others.n > 0 && !is_cancelled(proposal); i++)
        exclude_others(proposal, draft, further.v[i]);
    return (struct str_list){ large, unlisted_count };
}

/* ---- Several silences ---- */

/* Returns a label that some but not all selected alerts have, if they need separate silences.
 * Otherwise its name is empty. The alert name is preferred, because that is easiest to read, and
 * then the label with the most values, which separates the fewest alerts. */
static struct label find_division(const struct proposal *proposal, const struct draft *draft,
                                  struct str_list names)
{
    struct label best = { 0 };
    size_t best_score = 0;
    for (size_t i = 0; i < names.n && !is_cancelled(proposal); i++) {
        const struct str name = names.v[i];
        const bool must_divide = map_get(&proposal->exact, name) || !draft->requires_label;
        if (!must_divide && draft->others.n == 0)
            continue;
        const struct str_list values = values_of(proposal, draft->selected, name, proposal->values);
        if (values.n == 1)
            continue;
        if (must_divide)
            return (struct label){ name, values.v[0] };

        const size_t score = str_eq(name, STR("alertname")) ? SIZE_MAX : values.n;
        if (score > best_score) {
            best = (struct label){ name, alert_label_value(alert_at(proposal, draft->others.v[0]),
                                                           name) };
            best_score = score;
        }
    }
    return best;
}

static void mark_muted(struct proposal *proposal, struct rows rows)
{
    for (size_t i = 0; i < rows.n; i++)
        proposal->is_muted[rows.v[i]] = true;
}

/* Writes the silences for a selection that is not empty. SILENCES_MAX bounds the recursion. */
static void write_cover(struct proposal *proposal, struct rows selected, struct rows others)
{
    struct draft draft = { .selected = selected, .others = others };
    const struct str_list names = names_of(proposal, selected);
    const struct str_list unlisted = add_matchers(proposal, &draft, names);
    struct label division = find_division(proposal, &draft, names);

    if (division.name.n > 0 && proposal->silences_count < SILENCES_MAX) {
        proposal->silences_count++;
        const struct rows rest =
            partition(proposal, &selected, division.name, (struct str_list){ &division.value, 1 });
        write_cover(proposal, selected, others);
        write_cover(proposal, rest, others);
        return;
    }
    matchers_write_json(&proposal->listing->json, draft.matchers, draft.matchers_count);
    set_add(&proposal->unlisted, unlisted);
    mark_muted(proposal, selected);
    mark_muted(proposal, draft.others);
}

/* ---- The response ---- */

static bool is_current(const struct listing *listing, const struct dispatch_alert_row *row)
{
    return row->stale || listing_is_firing(listing, row);
}

static void add_route_grouping(struct proposal *proposal)
{
    const struct dispatch_view *view = proposal->listing->view;
    for (size_t i = 0; i < view->groups_count; i++) {
        const struct dispatch_group_row *group = &view->groups[i];
        bool has_selected = false;
        for (size_t k = 0; k < group->alerts_count && !has_selected; k++)
            has_selected = proposal->is_selected[group->alerts[k]];
        for (size_t k = 0; has_selected && k < group->route->group_by_count; k++)
            map_put(&proposal->grouping, group->route->group_by[k], proposal);
    }
}

static void write_silences(struct proposal *proposal, struct json_writer *w)
{
    const struct listing *listing = proposal->listing;
    const size_t count = listing->view->alerts_count;
    struct rows selected = { .v = arena_alloc_array(listing->arena, count, sizeof *selected.v) };
    struct rows others = { .v = arena_alloc_array(listing->arena, count, sizeof *others.v) };
    for (uint32_t row = 0; row < count; row++) {
        if (proposal->is_selected[row])
            selected.v[selected.n++] = row;
        else if (is_current(listing, &listing->view->alerts[row]))
            others.v[others.n++] = row;
    }
    add_route_grouping(proposal);

    jw_key_array(w, STR("matchers"));
    if (selected.n > 0)
        write_cover(proposal, selected, others);
    jw_array_end(w);

    const struct str_list unlisted = sorted_keys(listing->arena, &proposal->unlisted);
    jw_key_array(w, STR("unlisted"));
    for (size_t i = 0; i < unlisted.n; i++)
        jw_str(w, unlisted.v[i]);
    jw_array_end(w);
}

/* Marks the alerts that the client's edited silences mute. */
static void mark_edited(struct proposal *proposal)
{
    struct listing *listing = proposal->listing;
    for (uint32_t row = 0; row < listing->view->alerts_count && !is_cancelled(proposal); row++) {
        if (!is_current(listing, &listing->view->alerts[row]))
            continue;
        arena_reset(&listing->scratch);
        const struct labels labels = alert_labels(alert_at(proposal, row), &listing->scratch);
        for (size_t i = 0; i < listing->silence.edited_count && !proposal->is_muted[row]; i++)
            proposal->is_muted[row] =
                api_matches(listing->call, &listing->silence.edited[i], labels);
    }
}

/* Writes the counts of GET /match, and the number of muted alerts that are not selected. */
static void write_counts(const struct proposal *proposal, struct json_writer *w)
{
    const struct listing *listing = proposal->listing;
    struct int_map counts = { 0 }; /* By alert name. */
    size_t count = 0, silenced_count = 0, others_count = 0;
    for (uint32_t row = 0; row < listing->view->alerts_count; row++) {
        if (!proposal->is_muted[row])
            continue;
        if (!proposal->is_selected[row])
            others_count++;
        if (listing->view->alerts[row].silenced_by_count > 0) {
            silenced_count++;
            continue;
        }
        const struct str name = alert_label_value(alert_at(proposal, row), STR("alertname"));
        int_map_put(&counts, name, int_map_get(&counts, name) + 1);
        count++;
    }
    jw_kv_u64(w, STR("count"), count);
    jw_kv_u64(w, STR("alreadySilenced"), silenced_count);
    jw_kv_u64(w, STR("others"), others_count);

    const struct str_list names = sorted_keys(listing->arena, &counts.table);
    jw_key_array(w, STR("groups"));
    for (size_t i = 0; i < names.n; i++) {
        jw_object(w);
        jw_kv(w, STR("name"), names.v[i]);
        jw_kv_u64(w, STR("count"), int_map_get(&counts, names.v[i]));
        jw_object_end(w);
    }
    jw_array_end(w);
    int_map_deinit(&counts);
}

/* Lists the muted alerts. A client repeats its request after each edit, when it may select other
 * alerts, so only the client can tell which of them the user has chosen. */
static void write_fingerprints(const struct proposal *proposal, struct json_writer *w)
{
    struct buf text = { 0 };
    for (int pass = 0; pass < 2; pass++) {
        const bool is_selected = pass == 0;
        jw_key_array(w, is_selected ? STR("selectedAlerts") : STR("otherAlerts"));
        for (uint32_t row = 0; row < proposal->listing->view->alerts_count; row++) {
            if (!proposal->is_muted[row] || proposal->is_selected[row] != is_selected)
                continue;
            buf_reset(&text);
            fingerprint_write(&text, alert_at(proposal, row)->fp);
            jw_str(w, buf_view(&text));
        }
        jw_array_end(w);
    }
    buf_deinit(&text);
}

void silence_proposal_write(struct listing *listing, const uint32_t *rows, size_t rows_count,
                            struct str_list grouping)
{
    const size_t count = listing->view->alerts_count;
    struct proposal proposal = {
        .listing = listing,
        .values = arena_alloc_array(listing->arena, count, sizeof(struct str)),
        .is_selected = arena_alloc_array(listing->arena, count, sizeof(bool)),
        .is_muted = arena_alloc_array(listing->arena, count, sizeof(bool)),
        .silences_count = 1,
    };
    const struct access *access = &listing->call->access;
    const struct access_scopes scopes = access_scopes_of(access, listing->arena);
    for (size_t i = 0; i < rows_count; i++)
        proposal.is_selected[rows[i]] =
            silence_scope_permits_alert(&scopes, alert_at(&proposal, rows[i]));

    set_add(&proposal.grouping, grouping);
    if (access->policy)
        set_add(&proposal.exact, access->policy->silences.required_matchers);
    for (size_t i = 0; i < scopes.n; i++)
        for (size_t k = 0; k < scopes.v[i].n; k++)
            map_put(&proposal.exact, scopes.v[i].v[k].key, &proposal);

    jw_key_object(&listing->json, STR("silence"));
    if (listing->silence.edited_count > 0)
        mark_edited(&proposal);
    else
        write_silences(&proposal, &listing->json);
    write_counts(&proposal, &listing->json);
    if (api_param_bool(listing->call, STR("fingerprints"), /*fallback=*/false))
        write_fingerprints(&proposal, &listing->json);
    jw_object_end(&listing->json);

    map_deinit(&proposal.grouping);
    map_deinit(&proposal.exact);
    map_deinit(&proposal.unlisted);
}

/* ---- The request ---- */

/* Each size parameter takes the matchers of one silence from the list. */
static bool read_sizes(const struct api_call *call, struct listing_silence *silence,
                       struct err *err)
{
    const struct str_list sizes = http_param_all(call->req->arena, &call->params, STR("size"));
    silence->edited = arena_alloc_array(call->req->arena, sizes.n, sizeof *silence->edited);
    size_t used = 0;
    for (size_t i = 0; i < sizes.n; i++) {
        uint64_t size;
        if (!num_parse_u64(sizes.v[i], 10, &size) || size == 0 || size > silence->matchers.n - used)
            break;
        silence->edited[silence->edited_count++] =
            (struct matchers){ silence->matchers.v + used, (size_t)size };
        used += (size_t)size;
    }
    return (silence->edited_count == sizes.n && used == silence->matchers.n) ||
           err_set(err, ERR_INVALID, "size: expected the number of matchers of each silence");
}

bool silence_proposal_begin(struct api_call *call, struct listing *listing)
{
    struct err err = { 0 };
    listing->silence.is_wanted = api_param_bool(call, STR("silence"), /*fallback=*/false);
    if (api_param_matchers(call, STR("matcher"), &listing->silence.matchers, &err) &&
        read_sizes(call, &listing->silence, &err))
        return true;
    listing_end(listing);
    return api_respond_bad(call, err_text(&err));
}
