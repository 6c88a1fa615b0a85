/* Implements shadow_fixture.h. It connects the parts as the server's shadow thread does. */
#include "lib/shadow_fixture.h"

static void on_finding(void *arg, const struct shadow_finding *finding)
{
    struct shadow_fixture *fixture = arg;
    fixture->findings[finding->kind]++;
    shadow_report_add(fixture->report, finding);
}

static void on_incident(void *arg, const struct shadow_incident *incident)
{
    struct shadow_fixture *fixture = arg;
    fixture->incidents[incident->outcome]++;
    shadow_report_add_incident(fixture->report, incident);
}

static void on_gap(void *arg, wall_ms from, wall_ms to, struct str reason)
{
    struct shadow_fixture *fixture = arg;
    shadow_report_add_gap(fixture->report, from, to, reason);
}

static void on_new_entry(void *arg, struct str key)
{
    struct shadow_fixture *fixture = arg;
    struct nflog_entry entry;
    if (nflog_read(fixture->compared_log, &fixture->server.arena, key, &entry))
        shadow_compare_add_entry(fixture->compare, shadow_fixture_now(fixture), SIDE_SHADOW,
                                 &entry);
}

static void ignore_change(void *arg, struct str record)
{
    (void)arg;
    (void)record;
}

wall_ms shadow_fixture_now(const struct shadow_fixture *fixture)
{
    return wire_time_to_ms(alert_fixture_wall(&fixture->server));
}

void shadow_fixture_init(struct shadow_fixture *fixture, const char *yaml, size_t bytes_max)
{
    *fixture = (struct shadow_fixture){ 0 };
    alert_fixture_init(&fixture->server, /*seed=*/1);
    alert_fixture_configure(&fixture->server, yaml);
    fixture->compared_log = nflog_new(SHADOW_RETENTION_MS);
    nflog_on_merge(fixture->compared_log, on_new_entry, fixture);
    fixture->report = shadow_report_new(shadow_fixture_now(fixture));
    fixture->compare = shadow_compare_new(&(struct shadow_compare_options){
        .poll_interval_ms = SHADOW_FIXTURE_POLL_S * 1000,
        .peer_timeout_ms = 15000,
        .retention_ms = fixture->server.retention_ms,
        .silence_spread_ms = 120000,
        .compared_until = shadow_fixture_now(fixture),
        .bytes_max = bytes_max,
        .finding = on_finding,
        .incident = on_incident,
        .gap = on_gap,
        .arg = fixture,
    });
}

void shadow_fixture_deinit(struct shadow_fixture *fixture)
{
    shadow_compare_free(fixture->compare);
    shadow_report_free(fixture->report);
    nflog_free(fixture->compared_log);
    buf_deinit(&fixture->json);
    alert_fixture_deinit(&fixture->server);
}

void shadow_fixture_step(struct shadow_fixture *fixture)
{
    struct alert_fixture *server = &fixture->server;
    const struct wire_time wall = alert_fixture_wall(server);
    if (fixture->compared_records != server->records) {
        const struct replicated_state from = nflog_replica(server->log);
        const struct replicated_state to = nflog_replica(fixture->compared_log);
        struct buf records = { 0 };
        for (uint64_t cursor = 0;
             from.encode(from.state, &cursor, NFLOG_RECORD_BYTES_MAX, &records);)
            continue;
        (void)to.merge(to.state, wall, buf_view(&records), SIZE_MAX, ignore_change, /*arg=*/NULL);
        buf_deinit(&records);
        fixture->compared_records = server->records;
    }

    for (uint32_t cursor = 0; dispatch_prepare_view(server->dispatcher, wall, &cursor);)
        continue;
    const wall_ms now = shadow_fixture_now(fixture);
    struct dispatch_view *view = dispatch_view(server->dispatcher, wall, /*groups=*/false);
    struct silence_view *silences = silence_store_view(server->silences);
    shadow_report_advance(fixture->report, now,
                          shadow_compare_step(fixture->compare, now, view, silences));
    silence_view_release(silences);
    dispatch_view_release(view);
}

bool shadow_fixture_reports(struct shadow_fixture *fixture, const char *text)
{
    struct json_writer writer;
    buf_reset(&fixture->json);
    json_writer_init(&writer, &fixture->json);
    shadow_report_write_json(fixture->report, /*since=*/0, &writer);
    return str_contains(buf_view(&fixture->json), str_c(text));
}
