"""Runs shadows beside real Alertmanagers. The expected results are what a team needs from a trial:
equal files show no difference, a changed file does, and production is not affected.

The long test has these settings. Its variants may run at the same time, in separate processes.
  TOCSIN_SECONDS    How long incidents happen. The default is 180.
  TOCSIN_SEED       The seed of the random events. The default is 1.
  TOCSIN_UPSTREAM   A directory with the programs alertmanager and prometheus. The default is to use
                    the same programs as the other tests.
"""

import random
import re
import tarfile
from pathlib import Path

from cluster_lib import AM, certificates, key_file
from harness import *
from http_lib import ScrapeTarget

CONFIG = """
route:
  receiver: chat
  group_by: [alertname, team]
  group_wait: {wait}
  group_interval: {interval}
  repeat_interval: {repeat}
  routes: [{{matchers: [team=db], receiver: pager}}]
receivers:
- {{name: chat, webhook_configs: [{{url: "{url}chat", send_resolved: false}}]}}
- {{name: pager, webhook_configs: [{{url: "{url}pager"}}]}}
"""
INHIBITION = """
inhibit_rules: [{source_matchers: [alertname=Down], target_matchers: [alertname=Slow], equal: [host]}]
"""
SHADOW_URL = "http://shadow.example"


def short_config(sink):
    return CONFIG.format(url=sink.url, wait="1s", interval="1s", repeat="1h") + INHIBITION


def start_member(config, address, *flags, binary=AM):
    extra = ["--cluster.settle-timeout=0s", "--cluster.peer-timeout=2s", *flags]
    return Server(config, cluster=address, extra=extra, binary=binary, name="member")


def start_shadow(config, peers, *flags, peer_timeout="2s"):
    """Starts a shadow with production's cluster flags, and waits for its first poll."""
    extra = [f"--{kind}.peer={peer}" for kind in ("cluster", "shadow") for peer in peers]
    extra += ["--shadow.poll-interval=1s", f"--cluster.peer-timeout={peer_timeout}"]
    extra += [f"--web.external-url={SHADOW_URL}", *flags]
    shadow = Server(config, cluster=f"127.0.0.1:{free_port()}", extra=extra, name="shadow")
    wait_for("the first poll", lambda: report(shadow)["lastPollAt"], 30, 0.1)
    return shadow


def report(shadow):
    return get_json(shadow.port, "/api/v2/tocsin/shadow")


def counts(shadow):
    return {verdict["name"]: verdict["count"] for verdict in report(shadow)["verdicts"]}


def findings(shadow, verdict):
    """Returns the findings of a verdict, each with the reason and the side of its cause."""
    [causes] = [v["causes"] for v in report(shadow)["verdicts"] if v["name"] == verdict]
    return [
        {**finding, "reason": cause["reason"], "side": cause["side"]}
        for cause in causes
        for finding in cause["findings"]
    ]


def ctl(server, *arguments):
    return run([TOCSINCTL, f"--url=http://127.0.0.1:{server.port}", *arguments])


def members(server):
    return len(get_json(server.port, "/api/v2/status")["cluster"]["peers"])


def from_shadow(sink):
    return [body for body in sink.bodies() if body["externalURL"] == SHADOW_URL]


def test_report_shows_matches_and_differences():
    """One shadow has production's configuration. The other routes team=db to "chat" instead of
    "pager", which causes missing notifications, and lets Down no longer inhibit Slow, which causes
    extra ones. `shadow report` exits with 0 for a match, 1 for a difference, and 2 if it has no
    result."""
    sink, address = Sink(), f"127.0.0.1:{free_port()}"
    config = short_config(sink)
    production = start_member(config, address)
    post_silence(production.port, silence({"alertname": "Silenced"}))

    # The long peer timeout widens the window, so that a loaded machine causes no difference.
    equal = start_shadow(config, [address], peer_timeout="30s")
    changed = start_shadow(config.replace("team=db", "team=dba").replace(INHIBITION, ""), [address])
    assert ctl(equal, "shadow", "report")[0] == 2
    assert ctl(equal, "shadow", "report", "--since=x")[0] == 2
    assert ctl(production, "shadow", "report")[0] == 2

    # Differences right after the start count as not observed, so incidents keep coming.
    def differences_are_reported():
        host = str(time.monotonic_ns())
        batch = [alert(name, {"host": host, "team": host}) for name in ("Down", "Slow", "Silenced")]
        for server in (production, equal, changed):
            post_alerts(server.port, *batch, alert(f"Disk{host}", {"team": "db"}))
        extra = findings(changed, "extra")
        return findings(changed, "missing") and any("Slow" in f["alert"] for f in extra)

    wait_for("both differences", differences_are_reported, 90, 1)
    code, out, _ = ctl(changed, "shadow", "report")
    assert code == 1 and "pager/webhook[0]" in out and 'routes the alert to "chat"' in out, out
    code, out, _ = ctl(equal, "shadow", "report", "-o", "extended")
    assert code == 0 and "Silenced" not in out, out
    assert samples(changed.port)['tocsin_shadow_notifications_total{verdict="missing"}'] > 0
    assert sink.calls and not from_shadow(sink) and members(production) == 1

    assert {f["side"] for f in findings(changed, "missing")} == {"production"}
    assert all(receiver["both"] > 0 for receiver in report(equal)["receivers"])
    assert "Only production" in out and "--production.url" in out, out

    # The log shows neither timers nor destinations, but the configurations do.
    url = f"--production.url=http://127.0.0.1:{production.port}"
    code, out, _ = ctl(equal, "shadow", "report", url)
    assert code == 0 and "Not compared:" in out, out
    assert (
        ctl(equal, "shadow", "report", f"--production.url=http://127.0.0.1:{free_port()}")[0] == 2
    )
    for old, new in [("group_wait: 1s", "group_wait: 4m"), ("resolved: false", "resolved: true")]:
        Path(equal.config_path).write_text(config.replace(old, new))
        assert call(equal.port, "POST", "/-/reload")[0] == 200
        code, out, _ = ctl(equal, "shadow", "report", url, "-o", "json")
        assert code == 1 and json.loads(out)["configuration"]["settings"], out

    # The report survives a restart, and shows that production cannot be reached.
    before = findings(changed, "missing")[0]
    assert changed.stop() == 0
    production.kill()
    changed.restart()
    wait_for("the gap", lambda: "refused" in report(changed)["gaps"][-1]["reason"], 30, 0.1)
    assert "check that production listens for gossip" in report(changed)["gaps"][-1]["reason"]
    assert before in findings(changed, "missing")


def test_equal_files_stay_equal_after_production_has_paged():
    """After a PagerDuty notification, comparing equal configurations must find no difference.
    Changing the shadow's PagerDuty details and Slack color must then be reported."""
    sink, address = Sink(), f"127.0.0.1:{free_port()}"
    config = f"""
route: {{receiver: pager, group_wait: 1s}}
receivers:
- name: pager
  pagerduty_configs:
  - url: "{sink.url}"
    routing_key: k
    details: {{team: db}}
- name: chat
  slack_configs: [{{api_url: "{sink.url}", channel: ops}}]
"""
    production = start_member(config, address, binary=upstream_program("alertmanager", AM))
    shadow = start_shadow(config, [address])
    for server in (production, shadow):
        post_alerts(server.port, alert("Down"))
    wait_for("the match", lambda: report(shadow)["result"] == "match", 60, 0.1)
    url = f"--production.url=http://127.0.0.1:{production.port}"
    code, out, err = ctl(shadow, "shadow", "report", url)
    assert code == 0 and "0 of 1 alerts" in out, out
    assert "are different" not in err, "production's version is no reason for a warning"

    # Alertmanager 0.30 and 0.32 changed these defaults. The report shows both values.
    version = get_json(production.port, "/api/v2/status")["versionInfo"]["version"]
    if int(version.split(".")[1]) < 30:
        for value in ("pagerduty.default.instances", "toJson", "danger", "slack.default.color"):
            assert value in out, out

    changed = config.replace("team: db", "team: [web]").replace("channel:", "color: red, channel:")
    Path(shadow.config_path).write_text(changed)
    assert call(shadow.port, "POST", "/-/reload")[0] == 200
    code, out, _ = ctl(shadow, "shadow", "report", url)
    assert code == 1 and "details.team changed" in out and "color changed" in out, out


def test_longer_group_wait_fails_without_comparing_the_configurations():
    sink, address = Sink(), f"127.0.0.1:{free_port()}"
    config = short_config(sink)
    production = start_member(config, address)
    shadow = start_shadow(config.replace("group_wait: 1s", "group_wait: 8s"), [address])

    # Every incident ends within the shadow's group_wait. The first ones are too close to its start.
    def missed_incidents():
        brief = alert(f"Brief{time.monotonic_ns()}", starts=time.time(), ends=time.time() + 4)
        for server in (shadow, production):
            post_alerts(server.port, brief)
        return any("group_wait" in finding["reason"] for finding in findings(shadow, "missing"))

    wait_for("a missed incident", missed_incidents, 120, 1)
    code, out, _ = ctl(shadow, "shadow", "report")
    assert code == 1 and re.match(r"Incidents notified: 0 by both sides, [1-9]", out), out


def test_shadow_sends_nothing_and_its_log_is_not_reused():
    """Every network output of the configuration points at one sink, which must get no request from
    the shadow. The broken PagerDuty template shows when the shadow has rendered a notification."""
    sink, address, directory = Sink(), f"127.0.0.1:{free_port()}", Path(scratch())
    production = start_member(short_config(sink), address)
    silence_id = post_silence(production.port, silence({"alertname": "Silenced"}))
    (directory / "rules.yml").write_text(
        "groups: [{name: g, rules: [{alert: Always, expr: vector(1)}]}]"
    )
    config = f"""
global: {{evaluation_interval: 200ms, external_labels: {{site: a}}, query_log_file: queries.log}}
rule_files: [{directory}/rules.yml]
alerting: {{alertmanagers: [{{static_configs: [{{targets: ["127.0.0.1:{sink.port}"]}}]}}]}}
remote_write: [{{url: "{sink.url}write", queue_config: {{batch_send_deadline: 100ms}}}}]
event_recorder: {{webhook_outputs: [{{url: "{sink.url}events"}}]}}
route: {{receiver: pager, group_wait: 1s}}
receivers:
- name: pager
  webhook_configs: [{{url: "{sink.url}pager"}}]
  pagerduty_configs: [{{url: "{sink.url}pd", routing_key: k, description: '{{{{ template "absent" }}}}'}}]
"""
    bucket = {"type": "S3", "config": {"bucket": "b", "endpoint": f"127.0.0.1:{sink.port}"}}
    shadow = start_shadow(
        config,
        [address],
        "--enable-feature=event-recorder",
        f"--objstore.config={json.dumps(bucket)}",
        "--web.enable-admin-api",
    )
    error = wait_for("the template error", lambda: findings(shadow, "error"), 30, 0.1)[0]
    assert error["integration"] == "pagerduty[0]" and "absent" in error["reason"]
    assert not [name for name in samples(shadow.port) if name.startswith("thanos_shipper")]
    assert "is a shadow" in ctl(shadow, "alert", "why", "Always")[1]

    # A shadow rejects silences, acknowledgements and test notifications.
    for method, path, body in [
        ("POST", "/silences", silence({"a": "b"})),
        ("DELETE", f"/silence/{silence_id}", None),
        ("POST", "/tocsin/acks", {"fingerprints": ["0" * 16], "createdBy": "ann"}),
    ]:
        status, _, text = call(shadow.port, method, "/api/v2" + path, body)
        assert status == 403 and b"is a shadow" in text
    test = {"receiver": "pager", "send": True}
    assert b"is a shadow" in call(shadow.port, "POST", "/api/v2/tocsin/receivers/test", test)[2]

    # Its backup has an empty notification log, because those notifications were never sent.
    (directory / "backup").write_bytes(call(shadow.port, "POST", "/api/v2/tocsin/backup")[2])
    with tarfile.open(directory / "backup") as archive:
        assert [file.size for file in archive if file.name.endswith("nflog")] == [0]

    assert shadow.stop() == 0
    assert sink.calls == [] and members(production) == 1
    assert os.listdir(shadow.storage) == ["shadow"]
    assert not Path(shadow.directory, "queries.log").exists()
    assert b"pager" in Path(shadow.storage, "shadow", "nflog").read_bytes()

    # A normal server uses the outputs of the same file, and ignores the shadow's log.
    flags = [f"--config.file={shadow.config_path}", f"--storage.path={shadow.storage}/shadow"]
    code, _, errors = run([TOCSIN, *flags, "--config.check"])
    assert code == 1 and "directory of a shadow" in errors
    Server(config, storage=shadow.directory, extra=["--enable-feature=event-recorder"])
    outputs = {"/pager", "/write", "/events"}
    wait_for("the outputs", lambda: outputs <= {path for _, path, _, _ in sink.calls}, 30)


def test_email_templates_and_credential_files_are_checked():
    """The first webhook and the first email are valid. The other three of each refer to a missing
    file or template, which the shadow must report without sending anything."""
    sink, address, secret = Sink(), f"127.0.0.1:{free_port()}", Path(scratch(), "secret")
    secret.write_text("secret")
    start_member(short_config(sink), address)
    oauth = {"client_id": "a", "token_url": sink.url}
    http_configs = [
        {"oauth2": {**oauth, "client_secret_file": str(secret)}},
        {"oauth2": {**oauth, "client_secret_file": "absent"}},
        {"authorization": {"credentials_file": "absent"}},
        {"basic_auth": {"username": "a", "password_file": "absent"}},
    ]
    emails = [
        {"auth_username": "a", "auth_password_file": str(secret)},
        {"auth_username": "a", "auth_password_file": "absent"},
        {"html": '{{ template "absent" }}'},
        {"to": '{{ template "absent" }}'},
    ]
    receiver = {
        "name": "pager",
        "webhook_configs": [{"url": sink.url, "http_config": http} for http in http_configs],
        "email_configs": [{"to": "a@example.org", **email} for email in emails],
    }
    config = {
        "global": {"smtp_smarthost": f"127.0.0.1:{sink.port}", "smtp_from": "b@example.org"},
        "route": {"receiver": "pager", "group_wait": "1s"},
        "receivers": [receiver],
    }
    shadow = start_shadow(json.dumps(config), [address])
    post_alerts(shadow.port, alert("Down"))

    wait_for("the errors", lambda: counts(shadow)["error"] >= 6, 30, 0.1)
    wait_for("the valid integrations", lambda: report(shadow)["pending"] >= 2, 30, 0.1)
    errors = findings(shadow, "error")
    broken = {f"{kind}[{index}]" for kind in ("webhook", "email") for index in (1, 2, 3)}
    assert {error["integration"] for error in errors} == broken
    assert all("absent" in error["reason"] for error in errors), errors
    assert shadow.stop() == 0 and sink.calls == []


@pytest.mark.parametrize("protection", ["tls", "key"])
def test_shadow_follows_a_protected_cluster(protection):
    config, address = short_config(Sink()), f"127.0.0.1:{free_port()}"
    if protection == "tls":
        binary, flags = AM, [f"--cluster.tls-config={certificates(scratch())}"]
    else:
        keys = key_file(scratch(), b"k" * 32)
        binary, flags = TOCSIN, [f"--cluster.secret-key-file={keys}", "--cluster.label=site"]
    production = start_member(config, address, *flags, binary=binary)
    shadow = start_shadow(config, [address], *flags)

    silence_id = post_silence(production.port, silence({"a": "b"}))
    wait_for("the silence", lambda: get_json(shadow.port, f"/api/v2/silence/{silence_id}"), 30, 0.1)
    assert members(production) == 1 and shadow.stop() == 0


# ---- Random incidents ----


def upstream_program(name, default):
    directory = os.environ.get("TOCSIN_UPSTREAM")
    return os.path.join(directory, name) if directory else default


def start_prometheus(target, alertmanagers):
    directory = Path(scratch())
    rules = [{"alert": name, "expr": f'fault{{kind="{name}"}} == 1'} for name in ("Down", "Slow")]
    addresses = [f"127.0.0.1:{server.port}" for server in alertmanagers]
    job = {"job_name": "hosts", "static_configs": [{"targets": [f"127.0.0.1:{target.port}"]}]}
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["rules.yml"],
        "alerting": {"alertmanagers": [{"static_configs": [{"targets": addresses}]}]},
        "scrape_configs": [job],
    }
    (directory / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": rules}]}))
    (directory / "prometheus.yml").write_text(json.dumps(config))
    flags = [f"--web.listen-address=127.0.0.1:{free_port()}", "--rules.alert.resend-delay=10s"]
    flags += ["--config.file=prometheus.yml", "--storage.tsdb.path=data"]
    program = upstream_program("prometheus", "prometheus")
    return Process([program, *flags], name="prometheus", cwd=directory)


class Faults:
    """A scrape target with one series for each kind of fault and each host."""

    def __init__(self):
        self.ends = {}
        self.target = ScrapeTarget(b"")

    def begin(self, kind, host, seconds):
        self.ends[kind, host] = time.monotonic() + seconds

    def publish(self):
        teams, now = ("db", "web", "mail"), time.monotonic()
        self.target.body = "".join(
            f'fault{{kind="{kind}",host="{host}",team="{teams[host % 3]}"}} {int(end > now)}\n'
            for (kind, host), end in self.ends.items()
        ).encode()


@pytest.mark.long
@pytest.mark.parametrize("variant", ["steady", "restarts"])
def test_random_incidents_beside_three_alertmanagers(variant):
    """Prometheus sends random incidents to three Alertmanagers and three shadows. The shadow with
    the same configuration must miss nothing. The one with a changed route must report missing
    notifications, and the one without inhibition extra ones."""
    seconds, rng = integer_setting("SECONDS", 180), random.Random(integer_setting("SEED", 1))
    sink, faults, hosts = Sink(), Faults(), 18
    config = CONFIG.format(url=sink.url, wait="2s", interval="8s", repeat="30s") + INHIBITION
    peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    flags = [f"--cluster.peer={peer}" for peer in peers]
    program = upstream_program("alertmanager", AM)
    cluster = [start_member(config, peer, *flags, binary=program) for peer in peers]
    wait_for("three members", lambda: all(members(member) == 3 for member in cluster), 60)

    equal = start_shadow(config, peers)
    rerouted = start_shadow(config.replace("team=db", "team=dba"), peers)
    uninhibited = start_shadow(config.replace(INHIBITION, ""), peers)
    prometheus = start_prometheus(faults.target, [*cluster, equal, rerouted, uninhibited])

    # Whatever the seed, one alert of the team "db" is inhibited for long enough to be reported.
    faults.begin("Down", hosts, 90)
    restart_order, silences, restarts = (
        [cluster[0], equal, cluster[1], prometheus, cluster[2]],
        [],
        0,
    )
    for second in range(seconds):
        if second == 25:
            faults.begin("Slow", hosts, 50)
        if rng.random() < 0.4:
            duration = rng.choice([rng.uniform(1, 15), rng.uniform(20, 90), rng.uniform(20, 90)])
            faults.begin(rng.choice(["Down", "Slow"]), rng.randrange(hosts), duration)
        if rng.random() < 0.08:
            body = silence(
                {"host": str(rng.randrange(hosts))}, ends=time.time() + rng.uniform(5, 90)
            )
            member = rng.choice(cluster)
            silences.append((member, post_silence(member.port, body)))
        if silences and rng.random() < 0.03:
            member, silence_id = silences.pop()
            call(member.port, "DELETE", f"/api/v2/silence/{silence_id}")

        if variant == "restarts" and second % 30 == 29:
            process = restart_order[restarts % len(restart_order)]
            rng.choice([process.stop, process.kill])()
            process.restart()
            if process is not prometheus:
                process.wait_ready(60)
            restarts += 1
        faults.publish()
        time.sleep(1)  # The pace of the random faults.

    faults.ends = dict.fromkeys(faults.ends, 0)
    faults.publish()
    wait_for("no alerts", lambda: not get_json(equal.port, "/api/v2/alerts"), 180, 1)
    wait_for("all verdicts", lambda: report(equal)["pending"] == 0, 180, 1)

    totals = counts(equal)
    print(f"\n{variant}: production sent {len(sink.calls)} notifications; {restarts} restarts")
    print("Changed route:", counts(rerouted))
    print("Removed inhibition:", counts(uninhibited))
    code, out, _ = ctl(equal, "shadow", "report")
    print(f"Equal files:\n{out}")
    assert totals["missing"] == 0 and totals["error"] == 0
    assert totals["matching"] >= len(sink.calls) / (2 if variant == "steady" else 10)
    assert code == 0 or variant == "restarts"
    assert any('to "chat"' in f["reason"] for f in findings(rerouted, "missing"))
    assert any("Slow" in f["alert"] for f in findings(uninhibited, "extra"))
    assert not from_shadow(sink)
    wait_for("three members", lambda: all(members(member) == 3 for member in cluster), 120, 1)
