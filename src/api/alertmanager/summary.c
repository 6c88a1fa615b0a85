/* Summaries for the web UI, below /api/v2/tocsin/. A list of 20,000 alerts takes 16 MB, while their
 * few hundred groups take a few kilobytes. The UI therefore loads group summaries first and
 * requests a group's alerts when the user opens it.
 *
 * - GET session returns the running components, the authenticated user and the user's roles.
 * - GET flags returns flag values and defaults.
 * - GET groups?filter=&search=&by= returns, for each group, the counts by state, the common labels
 *   and the number of values of the other labels.
 * - GET alerts?group=ID&limit= returns the alerts of one group in the format of GET /alerts.
 * - GET match?filter=&replaces= counts the alerts that a silence with these matchers would mute now.
 *
 * A group is an aggregation group of a route or, with `by`, the set of alerts with equal values for
 * those labels. Its ID is a hash of its identity, so links to it stay valid. */
#include "api/alertmanager/listing_int.h"

#include "api/time_param.h"
#include "base/crypto/hash.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/num.h"
#include "io/auth/auth.h"
#include "silence/ack.h"

#include <stdlib.h>

#define EXAMPLES       3
#define ALERTS_DEFAULT 200
#define LIMIT_MAX      5000
#define BY_MAX         16
#define WORDS_MAX      16
#define SEVERITIES_MAX 16
#define NAMES_MAX      100

/* ---- groups ---- */

enum state { ACTIVE, ACKNOWLEDGED, SILENCED, INHIBITED, MUTED, STATES };
static const char *const state_names[STATES] = { "active", "acknowledged", "silenced", "inhibited",
                                                 "muted" };

struct sum_group {
    uint64_t id;
    struct labels labels;
    struct str receiver;
    const struct dispatch_group_row *row; /* NULL for a group that `by` defines. */
    uint32_t *alerts;
    size_t alerts_count, capacity;
    size_t states[STATES];
};
struct summary {
    struct listing l;

    /* Writes the members of the response object. */
    void (*write)(struct summary *s, struct json_writer *w);
    struct ack_index *acks;
    bool acknowledged; /* Whether acknowledged alerts are shown. */

    /* Search terms. Each must occur in a label or annotation value. */
    struct str words[WORDS_MAX];
    size_t words_count;
    struct str by[BY_MAX];
    size_t by_count;
    bool custom;
    uint64_t wanted_group, wanted_alert; /* A value of 0 selects all. */
    struct str ignored_silence; /* The ID of a silence that is treated as expired, or empty. */
    int64_t limit;
    struct sum_group *groups;
    size_t groups_count, groups_capacity;
    size_t totals[STATES]; /* Counts of matching alerts, including those in hidden states. */
};

static const struct ack *ack_of(const struct summary *s, const struct dispatch_alert_row *row)
{
    bool firing = row->uncertain || wire_time_cmp(row->ends_at, s->l.now) >= 0;
    return firing ? ack_index_find(s->acks, row->alert->fp, row->began_at, s->l.now) : NULL;
}

static enum state state_of(const struct summary *s, const struct dispatch_alert_row *row,
                           const struct dispatch_group_row *group)
{
    for (size_t i = 0; i < row->silenced_by_count; i++)
        if (!str_eq(row->silenced_by[i], s->ignored_silence))
            return SILENCED;
    return ack_of(s, row)                   ? ACKNOWLEDGED
           : row->inhibited                 ? INHIBITED
           : group && group->muted_by_count ? MUTED
                                            : ACTIVE;
}

static bool shown(const struct summary *s, enum state state)
{
    const bool on[STATES] = { s->l.active, s->acknowledged, s->l.silenced, s->l.inhibited,
                              s->l.muted };
    return on[state];
}

static bool contains(struct str text, struct str word)
{
    for (size_t at = 0; at + word.n <= text.n; at++)
        if (str_eq_nocase(str_sub(text, at, word.n), word))
            return true;
    return false;
}

static bool has_word(const struct alert *a, struct str word)
{
    struct alert_walk walks[] = { alert_walk_labels(a), alert_walk_annotations(a) };
    struct label l;
    for (size_t i = 0; i < ARRAY_LEN(walks); i++)
        while (alert_walk_next(&walks[i], &l))
            if (contains(l.value, word))
                return true;
    return false;
}

static bool alert_matches(struct summary *s, const struct dispatch_alert_row *row)
{
    if ((s->wanted_alert && s->wanted_alert != row->alert->fp) || !listing_matches(&s->l, row))
        return false;
    for (size_t i = 0; i < s->words_count; i++)
        if (api_cancelled(s->l.call) || !has_word(row->alert, s->words[i]))
            return false;
    return true;
}

static void group_add(struct sum_group *g, uint32_t row, enum state s)
{
    MEM_RESERVE(g->alerts, g->capacity, g->alerts_count + 1);
    g->alerts[g->alerts_count++] = row;
    g->states[s]++;
}

static struct sum_group *new_group(struct summary *s, struct sum_group g)
{
    MEM_RESERVE(s->groups, s->groups_capacity, s->groups_count + 1);
    s->groups[s->groups_count] = g;
    return &s->groups[s->groups_count++];
}

/* Counts an alert once even if it is in several groups. It counts as muted only if all its groups
 * are muted. seen holds each alert's state plus 1. */
static void count_total(struct summary *s, uint8_t *seen, uint32_t row, enum state state)
{
    if (seen[row] == MUTED + 1)
        s->totals[MUTED]--;
    else if (seen[row])
        return;
    s->totals[state]++;
    seen[row] = (uint8_t)(state + 1);
}

static struct sum_group *group_of_route(struct summary *s, const struct dispatch_group_row *row)
{
    struct str receiver = row->route->receiver;
    if (s->groups_count && s->groups[s->groups_count - 1].row == row)
        return &s->groups[s->groups_count - 1];
    return new_group(s, (struct sum_group){ .id = listing_group_id(row->key, receiver),
                                            .labels = row->labels,
                                            .receiver = receiver,
                                            .row = row });
}

/* Returns the group for an alert's `by` labels and creates it if necessary. known maps a group ID
 * to its index plus 1. */
static struct sum_group *group_by_labels(struct summary *s, struct map64 *known,
                                         const struct alert *a, struct str receiver)
{
    struct label *v = arena_alloc_array(s->l.arena, s->by_count, sizeof *v);
    for (size_t i = 0; i < s->by_count; i++)
        v[i] = (struct label){ s->by[i], alert_label_value(a, s->by[i]) };
    struct labels ls = labels_normalize(v, s->by_count);
    uint64_t id = labels_fingerprint(ls) | 1;

    size_t index = (size_t)(uintptr_t)map64_get(known, id);
    if (index)
        return &s->groups[index - 1];
    map64_put(known, id, (void *)(uintptr_t)(s->groups_count + 1));
    return new_group(s, (struct sum_group){ .id = id, .labels = ls, .receiver = receiver });
}

/* Assigns the matching alerts to groups and computes the totals. */
static void build_groups(struct summary *s)
{
    const struct dispatch_view *v = s->l.view;
    uint8_t *seen = arena_alloc_array(s->l.arena, v->alerts_count, sizeof *seen);
    struct map64 known = { 0 };
    listing_prepare(&s->l);

    /* With `by`, each alert is taken from only one dispatcher group, so muted groups are visited in
     * a second pass. */
    for (size_t i = 0; i < 2 * v->groups_count; i++) {
        const struct dispatch_group_row *row = &v->groups[i % v->groups_count];
        if ((s->custom && row->muted_by_count > 0) != (i >= v->groups_count))
            continue;
        for (size_t k = 0; s->l.route_passes[row->route->index] && k < row->alerts_count; k++) {
            uint32_t at = row->alerts[k];
            if ((s->custom && (seen[at] || api_cancelled(s->l.call))) ||
                !alert_matches(s, &v->alerts[at]))
                continue;
            enum state state = state_of(s, &v->alerts[at], row);
            count_total(s, seen, at, state);
            if (shown(s, state))
                group_add(s->custom ? group_by_labels(s, &known, v->alerts[at].alert,
                                                      row->route->receiver)
                                    : group_of_route(s, row),
                          at, state);
        }
    }
    map64_deinit(&known);
}

static void summary_end(void *summary)
{
    struct summary *s = summary;
    for (size_t i = 0; i < s->groups_count; i++)
        mem_free(s->groups[i].alerts);
    mem_free(s->groups);
    ack_index_free(s->acks);
    listing_end(&s->l);
}

/* ---- Common labels and annotations of a group ---- */

struct tally { /* Statistics for one label or annotation name. */
    struct str name, value;
    size_t present, distinct;
};

static void tally_pair(struct map *names, struct map64 *pairs, struct arena *a,
                       const struct label *l)
{
    struct tally *t = map_get(names, l->name);
    if (!t) {
        t = ARENA_NEW(a, struct tally);
        *t = (struct tally){ l->name, l->value, 0, 0 };
        map_put(names, t->name, t);
    }
    t->present++;
    uint64_t pair = str_hash(l->value, str_hash(l->name, 0)) | 1;
    t->distinct += map64_put(pairs, pair, t) == NULL;
}

static int by_name(const void *a, const void *b)
{
    return str_cmp((*(struct tally *const *)a)->name, (*(struct tally *const *)b)->name);
}

/* Writes the pairs that all alerts of the group share under key. If varying is not NULL, also
 * writes the number of values of each other name under that key. */
static void write_shared(struct summary *s, const struct sum_group *g, bool annotations,
                         const char *key, const char *varying)
{
    struct json_writer *w = &s->l.json;
    struct map names = { 0 };
    struct map64 pairs = { 0 };
    struct arena a;
    size_t cursor = 0, n = 0;
    arena_init(&a, ARENA_NO_LIMIT);

    for (size_t i = 0; i < g->alerts_count; i++) {
        const struct alert *alert = s->l.view->alerts[g->alerts[i]].alert;
        struct alert_walk walk =
            annotations ? alert_walk_annotations(alert) : alert_walk_labels(alert);
        struct label l;
        while (alert_walk_next(&walk, &l))
            tally_pair(&names, &pairs, &a, &l);
    }

    struct tally **v = arena_alloc_array(&a, names.count + 1, sizeof *v);
    while ((v[n] = map_next(&names, &cursor)) != NULL)
        n++;
    qsort(v, n, sizeof *v, by_name);

    jw_key_object(w, str_c(key));
    for (size_t i = 0; i < n; i++)
        if (v[i]->distinct == 1 && v[i]->present == g->alerts_count &&
            (annotations || !labels_has(g->labels, v[i]->name)))
            jw_kv(w, v[i]->name, v[i]->value);
    jw_object_end(w);

    if (varying) {
        jw_key_object(w, str_c(varying));
        for (size_t i = 0; i < n; i++)
            if (v[i]->distinct > 1 || v[i]->present != g->alerts_count)
                jw_kv_u64(w, v[i]->name, v[i]->distinct + (v[i]->present != g->alerts_count));
        jw_object_end(w);
    }

    map_deinit(&names);
    map64_deinit(&pairs);
    arena_deinit(&a);
}

static void write_states(struct json_writer *w, const char *key, const size_t *states)
{
    jw_key_object(w, str_c(key));
    for (size_t i = 0; i < STATES; i++)
        jw_kv_u64(w, str_c(state_names[i]), states[i]);
    jw_object_end(w);
}

static void write_alerts(struct summary *s, const struct sum_group *g, const char *key,
                         size_t limit)
{
    jw_key_array(&s->l.json, str_c(key));
    for (size_t i = 0; i < g->alerts_count && i < limit && !api_cancelled(s->l.call); i++)
        listing_write_alert(&s->l, g->alerts[i], NULL);
    jw_array_end(&s->l.json);
}

/* Writes the distinct values of the severity label. The UI needs the highest severity, and that
 * alert may not be among the examples. */
static void write_severities(struct summary *s, const struct sum_group *g)
{
    struct map seen = { 0 };
    jw_key_array(&s->l.json, STR("severities"));
    for (size_t i = 0; i < g->alerts_count && seen.count < SEVERITIES_MAX; i++) {
        struct str value =
            alert_label_value(s->l.view->alerts[g->alerts[i]].alert, STR("severity"));
        if (value.n && !map_get(&seen, value)) {
            map_put(&seen, value, s);
            jw_str(&s->l.json, value);
        }
    }
    jw_array_end(&s->l.json);
    map_deinit(&seen);
}

/* Splits a group by alert name and writes a summary and a few alerts for each name. Writes nothing if
 * the alerts all have the same name. Names after the first NAMES_MAX are left out; `varying` has
 * their total number. */
static void write_alert_names(struct summary *s, const struct sum_group *g)
{
    struct json_writer *w = &s->l.json;
    const struct dispatch_alert_row *rows = s->l.view->alerts;
    struct sum_group parts[NAMES_MAX];
    struct map index = { 0 };
    size_t count = 0;
    for (size_t i = 0; i < g->alerts_count; i++) {
        struct str name = alert_label_value(rows[g->alerts[i]].alert, STR("alertname"));
        struct sum_group *part = map_get(&index, name);
        if (!part && count < NAMES_MAX) {
            part = &parts[count++];
            *part = (struct sum_group){ 0 };
            map_put(&index, name, part);
        }
        if (part)
            group_add(part, g->alerts[i], state_of(s, &rows[g->alerts[i]], g->row));
    }

    if (count > 1) {
        jw_key_array(w, STR("alertNames"));
        for (const struct sum_group *part = parts; part < parts + count; part++) {
            jw_object(w);
            jw_kv(w, STR("name"), alert_label_value(rows[part->alerts[0]].alert, STR("alertname")));
            jw_kv_u64(w, STR("count"), part->alerts_count);
            jw_kv_u64(w, STR("active"), part->states[ACTIVE]);
            write_severities(s, part);
            write_shared(s, part, true, "annotations", NULL);
            write_alerts(s, part, "examples", EXAMPLES);
            jw_object_end(w);
        }
        jw_array_end(w);
    }

    for (size_t i = 0; i < count; i++)
        mem_free(parts[i].alerts);
    map_deinit(&index);
}

/* Counts the alerts that one acknowledgement covers. */
struct ack_tally {
    const struct ack *ack;
    size_t alerts;
};
struct ack_tallies {
    struct map by_id;

    /* In order of first appearance, so that equal responses have equal ETags. */
    struct ack_tally **v;
    size_t n, capacity;
};

static void tally_ack(struct summary *s, struct ack_tallies *tallies,
                      const struct dispatch_alert_row *row)
{
    const struct ack *ack = ack_of(s, row);
    if (!ack)
        return;

    struct ack_tally *tally = map_get(&tallies->by_id, ack->silence->id);
    if (!tally) {
        tally = ARENA_NEW(s->l.arena, struct ack_tally);
        tally->ack = ack;
        map_put(&tallies->by_id, ack->silence->id, tally);
        ARENA_RESERVE(s->l.arena, tallies->v, tallies->capacity, tallies->n + 1);
        tallies->v[tallies->n++] = tally;
    }
    tally->alerts++;
}

/* Writes how many alerts of the group each acknowledgement covers, or nothing if none is acknowledged. */
static void write_group_acks(struct summary *s, const struct sum_group *g)
{
    struct ack_tallies tallies = { 0 };
    for (size_t i = 0; i < g->alerts_count; i++)
        tally_ack(s, &tallies, &s->l.view->alerts[g->alerts[i]]);

    if (tallies.n) {
        jw_key_object(&s->l.json, STR("ackCounts"));
        for (size_t i = 0; i < tallies.n; i++)
            jw_kv_u64(&s->l.json, tallies.v[i]->ack->silence->id, tallies.v[i]->alerts);
        jw_object_end(&s->l.json);
    }
    map_deinit(&tallies.by_id);
}

/* Writes the ID of the acknowledgement for each of the first `limit` alerts that has one, by fingerprint. */
static void write_acknowledged_by(struct summary *s, const struct sum_group *g, size_t limit)
{
    jw_key_object(&s->l.json, STR("acknowledgedBy"));
    for (size_t i = 0; i < g->alerts_count && i < limit; i++) {
        const struct dispatch_alert_row *row = &s->l.view->alerts[g->alerts[i]];
        const struct ack *ack = ack_of(s, row);
        if (ack)
            jw_kv(&s->l.json,
                  arena_printf(s->l.arena, "%016llx", (unsigned long long)row->alert->fp),
                  ack->silence->id);
    }
    jw_object_end(&s->l.json);
}

static void write_group(struct summary *s, const struct sum_group *g)
{
    struct json_writer *w = &s->l.json;
    struct wire_time since = s->l.view->alerts[g->alerts[0]].alert->starts_at;
    for (size_t i = 1; i < g->alerts_count; i++) {
        struct wire_time t = s->l.view->alerts[g->alerts[i]].alert->starts_at;
        since = wire_time_cmp(t, since) < 0 ? t : since;
    }

    jw_object(w);
    jw_kv(w, STR("id"), arena_printf(s->l.arena, "%016llx", (unsigned long long)g->id));
    jw_kv(w, STR("receiver"), g->receiver);
    api_write_labels(w, STR("labels"), g->labels);
    write_shared(s, g, false, "common", "varying");
    write_shared(s, g, true, "annotations", NULL);
    jw_kv_i64(w, STR("count"), (int64_t)g->alerts_count);
    write_states(w, "states", g->states);
    write_severities(s, g);
    write_alert_names(s, g);
    write_group_acks(s, g);
    api_write_time(w, STR("since"), since);
    write_alerts(s, g, "examples", EXAMPLES);
    jw_object_end(w);
}

static void write_receivers(struct summary *s)
{
    struct json_writer *w = &s->l.json;
    jw_key_array(w, STR("receivers"));
    for (size_t i = 0; s->l.config && i < s->l.config->receivers_count; i++)
        if (s->l.config->receivers[i].used)
            jw_str(w, s->l.config->receivers[i].name);
    jw_array_end(w);
}

/* Writes the acknowledgements that cover at least one alert. Their counts do not depend on the request's filters. */
static void write_acks(struct summary *s)
{
    struct json_writer *w = &s->l.json;
    struct ack_tallies tallies = { 0 };
    for (size_t i = 0; s->l.view && i < s->l.view->alerts_count; i++)
        tally_ack(s, &tallies, &s->l.view->alerts[i]);

    jw_key_object(w, STR("acks"));
    for (size_t i = 0; i < tallies.n; i++) {
        const struct ack *ack = tallies.v[i]->ack;
        jw_key_object(w, ack->silence->id);
        jw_kv(w, STR("createdBy"), ack->silence->created_by);
        jw_kv(w, STR("comment"), ack->silence->comment);
        api_write_time(w, STR("expiresAt"), ack->expires_at);
        jw_kv_u64(w, STR("alerts"), tallies.v[i]->alerts);
        jw_object_end(w);
    }
    jw_object_end(w);
    map_deinit(&tallies.by_id);
}

/* ---- requests ---- */

static void write_groups_response(struct summary *s, struct json_writer *w)
{
    jw_key_array(w, STR("groups"));
    for (size_t i = 0; i < s->groups_count && !api_cancelled(s->l.call); i++)
        write_group(s, &s->groups[i]);
    jw_array_end(w);
    write_states(w, "totals", s->totals);
    write_receivers(s);
    write_acks(s);
}

static void write_alerts_response(struct summary *s, struct json_writer *w)
{
    struct sum_group none = { 0 }, *g = &none;
    for (size_t i = 0; i < s->groups_count; i++)
        if (s->groups[i].id == s->wanted_group)
            g = &s->groups[i];
    write_alerts(s, g, "alerts", (size_t)s->limit);
    jw_kv_u64(w, STR("total"), g->alerts_count);
    write_acknowledged_by(s, g, (size_t)s->limit);
    write_acks(s);
}

static void write_match_response(struct summary *s, struct json_writer *w)
{
    jw_kv_u64(w, STR("count"),
              s->totals[ACTIVE] + s->totals[ACKNOWLEDGED] + s->totals[INHIBITED] +
                  s->totals[MUTED]);
    write_states(w, "states", s->totals);
    jw_kv_u64(w, STR("alreadySilenced"), s->totals[SILENCED]);
    jw_key_array(w, STR("groups"));
    for (size_t i = 0; i < s->groups_count; i++) {
        jw_object(w);
        jw_kv(w, STR("name"), labels_get(s->groups[i].labels, STR("alertname")));
        jw_kv_u64(w, STR("count"), s->groups[i].alerts_count);
        jw_object_end(w);
    }
    jw_array_end(w);
}

static void on_silences(struct api_op *q)
{
    struct summary *s = q->state;
    if (!api_op_ok(q, 500, summary_end))
        return;
    s->acks = ack_index_new(q->silences, s->l.now);
    silence_view_release(q->silences);
    if (s->l.view)
        build_groups(s);

    api_body_begin(q->user, &s->l.json);
    jw_object(&s->l.json);
    s->write(s, &s->l.json);
    jw_object_end(&s->l.json);
    summary_end(s);
    api_body_end_tagged(q->user);
}

static void on_view(struct api_op *q)
{
    struct summary *s = q->state;
    if (!api_op_ok(q, 500, summary_end))
        return;
    s->l.view = q->view;
    s->l.now = q->now;
    api_submit(q->user, API_SILENCES, on_silences);
}

static void start_request(struct api_call *c, struct summary *s,
                          void (*write)(struct summary *s, struct json_writer *w))
{
    s->write = write;
    s->acknowledged = api_param_bool(c, STR("acknowledged"), true);
    struct str rest = http_param_get(&c->params, STR("search")), one;
    while (str_split(&rest, ' ', &one) && s->words_count < WORDS_MAX)
        if (one.n)
            s->words[s->words_count++] = one;

    c->op.state = s;
    if (listing_param_id(c, STR("fingerprint"), &s->wanted_alert) && listing_begin(c, &s->l))
        api_submit(c, API_GROUPS, on_view);
}

static void read_by(struct api_call *c, struct summary *s)
{
    struct str rest = http_param_get(&c->params, STR("by")), one;
    s->custom = http_param_has(&c->params, STR("by"));
    while (str_split(&rest, ',', &one) && s->by_count < BY_MAX)
        if (str_trim(one).n)
            s->by[s->by_count++] = str_trim(one);
}

void api_get_summary(struct api_call *c)
{
    struct summary *s = ARENA_NEW(c->req->arena, struct summary);
    read_by(c, s);
    start_request(c, s, write_groups_response);
}

uint64_t listing_group_id(struct str key, struct str receiver)
{
    return hash_xxh64(key) ^ hash_xxh64(receiver);
}

struct labels listing_filter_labels(struct listing *l)
{
    struct label *v = arena_alloc_array(l->arena, l->filters.n, sizeof *v);
    size_t n = 0;
    for (size_t i = 0; i < l->filters.n; i++)
        if (l->filters.v[i].op == MATCH_EQ)
            v[n++] = (struct label){ l->filters.v[i].name, l->filters.v[i].value };
    return labels_normalize(v, n);
}

bool listing_parse_id(struct str text, uint64_t *id)
{
    *id = 0;
    return text.n <= FINGERPRINT_TEXT && num_parse_u64(text, 16, id);
}

bool listing_param_id(struct api_call *c, struct str name, uint64_t *id)
{
    struct str text = http_param_get(&c->params, name);
    return listing_parse_id(text, id) || text.n == 0 ||
           api_respond_bad(
               c, arena_printf(c->req->arena, "%.*s: 16 hexadecimal digits", STR_ARG(name)));
}

bool listing_param_limit(struct api_call *c, int64_t *limit)
{
    struct str text = http_param_get(&c->params, STR("limit"));
    return text.n == 0 || (num_parse_i64(text, 10, limit) && *limit >= 1 && *limit <= LIMIT_MAX) ||
           api_respond_bad(c, STR("limit: a number from 1 to 5000"));
}

void api_get_group_alerts(struct api_call *c)
{
    struct summary *s = ARENA_NEW(c->req->arena, struct summary);
    s->limit = ALERTS_DEFAULT;
    read_by(c, s);
    if (!listing_parse_id(http_param_get(&c->params, STR("group")), &s->wanted_group))
        api_respond_bad(c, STR("group: expected a group ID from /api/v2/tocsin/groups"));
    else if (listing_param_limit(c, &s->limit))
        start_request(c, s, write_alerts_response);
}

void api_get_match(struct api_call *c)
{
    struct summary *s = ARENA_NEW(c->req->arena, struct summary);
    s->custom = true;
    s->by[s->by_count++] = STR("alertname");
    s->ignored_silence = http_param_get(&c->params, STR("replaces"));
    if (http_param_has(&c->params, STR("filter")))
        start_request(c, s, write_match_response);
    else
        api_respond_bad(c, STR("filter: at least one matcher"));
}

void api_get_session(struct api_call *c)
{
    struct json_writer w;
    struct str user = c->user, password;
    if (!user.n &&
        !http_basic_parse(c->req->arena, http_request_header(c->req, STR("Authorization")), &user,
                          &password))
        user = STR_EMPTY;

    api_body_begin(c, &w);
    jw_object(&w);
    jw_kv_bool(&w, STR("alerts"), c->api != NULL);
    jw_kv_bool(&w, STR("metrics"), c->v1 != NULL);
    jw_kv(&w, STR("version"), STR(TOCSIN_VERSION));
    jw_key(&w, STR("user"));
    if (user.n)
        jw_str(&w, user);
    else
        jw_null(&w);
    jw_key_array(&w, STR("roles"));
    for (unsigned role = ACCESS_READ; role <= ACCESS_ADMIN; role <<= 1)
        if (access_permits(&c->access, role))
            jw_str(&w, access_role_name((enum access_role)role));
    jw_array_end(&w);
    jw_object_end(&w);
    api_body_end(c);
}

void api_get_flags(struct api_call *c)
{
    struct json_writer w;
    api_body_begin(c, &w);
    jw_array(&w);
    for (size_t i = 0; i < c->api->flags_count; i++) {
        jw_object(&w);
        jw_kv(&w, STR("name"), c->api->flags[i].name);
        jw_kv(&w, STR("value"), c->api->flags[i].value);
        jw_kv(&w, STR("default"), c->api->flags[i].fallback);
        jw_object_end(&w);
    }
    jw_array_end(&w);
    api_body_end_tagged(c);
}
