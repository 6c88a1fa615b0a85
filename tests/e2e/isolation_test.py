"""Tests the separation of combined mode into a main process and a supervised metrics process.

The expected behaviour is that of Alertmanager and Prometheus running as separate programs, as
docs/developers/internals/isolation.md describes it.
"""

import contextlib
import fcntl
import gzip
import re
import urllib.parse
from pathlib import Path

import pytest

from harness import *

pytestmark = pytest.mark.slow

PATIENCE = 60
STALE_S = 3.2  # Just under the lifetime of a rule's alert, and more than any group_interval.
SANDBOX = {"TOCSIN_SANDBOX": "true", "ASAN_OPTIONS": "detect_leaks=0"}
DOWN = "TocsinMetricsProcessDown"
INVALID = "TocsinConfigInvalid"
BUILTIN_ROUTE = {
    "matchers": ["alertname=~Tocsin.*"],
    "group_wait": "1s",
    "group_interval": "3s",
    "repeat_interval": "1h",
}
RULES = [
    {"alert": "Watchdog", "expr": "vector(1)"},
    {"alert": "Inhibitor", "expr": "vector(1)"},
    {"alert": "Scraped", "expr": "up", "for": "1s"},
]


class Replica(Server):
    """A combined server that scrapes itself. Its rule alerts expire about four seconds after they were last
    sent, and every notification except those of built-in alerts is repeated after a second.
    """

    def __init__(
        self, sink, *flags, directory=None, keep_rules=False, text=None, resend="950ms", **how
    ):
        self.sink, self.port, directory = sink, free_port(), directory or scratch()
        self.rules = Path(directory, "rules.yml")
        if not keep_rules:
            self.write_rules(RULES)
        flags = [
            f"--storage.tsdb.path={directory}/tsdb",
            f"--rules.alert.resend-delay={resend}",
            "--scrape.discovery-reload-interval=100ms",
            "--alerts.builtin-keep-firing-for=4s",
            "--web.enable-lifecycle",
            *flags,
        ]
        super().__init__(text or self.config("first"), directory, self.port, extra=flags, **how)

    def config(self, job, **sections):
        target = {"targets": [f"127.0.0.1:{self.port}"], "labels": {"instance": "self"}}
        return json.dumps(
            {
                "global": {"evaluation_interval": "500ms", "scrape_interval": "1s"},
                "rule_files": [str(self.rules)],
                "scrape_configs": [{"job_name": job, "static_configs": [target]}],
                "route": {
                    "receiver": job,
                    "group_by": ["alertname"],
                    "group_wait": "0s",
                    "group_interval": "500ms",
                    "repeat_interval": "1s",
                    "routes": [BUILTIN_ROUTE],
                },
                "inhibit_rules": [
                    {
                        "source_matchers": ["alertname=Inhibitor"],
                        "target_matchers": ["alertname=Inhibited"],
                    }
                ],
                "receivers": [{"name": job, "webhook_configs": [{"url": self.sink.url}]}],
                **sections,
            }
        )

    def write_rules(self, rules):
        self.rules.write_text(json.dumps({"groups": [{"name": "g", "rules": rules}]}))

    def child(self):
        return int(re.findall(r'"Started the metrics process" pid=(\d+)', self.output())[-1])

    def query(self, text):
        return get_json(self.port, "/api/v1/query?query=" + urllib.parse.quote(text))["data"][
            "result"
        ]

    def wait_for_scrape(self):
        since = time.time()
        wait_for("a scrape", lambda: self.query(f"timestamp(up == 1) > {since}"), PATIENCE, 0.2)

    def failures(self, reason):
        return samples(self.port)[f'tocsin_metrics_process_failures_total{{reason="{reason}"}}']

    def rule_names(self):
        groups = get_json(self.port, "/api/v1/rules")["data"]["groups"]
        return [rule["name"] for group in groups for rule in group["rules"]]

    def pools(self):
        return get_json(self.port, "/api/v1/scrape_pools")["data"]["scrapePools"]

    def reload(self):
        status, _, body = call(self.port, "POST", "/-/reload")
        return status, body.decode()

    def receiver(self):
        return get_json(self.port, "/api/v2/receivers")[0]["name"]

    def load_errors(self):
        components = get_json(self.port, "/api/v2/tocsin/cluster")["components"]
        return {c["name"]: c["error"] for c in components if not c["ok"]}


def notifications(sink, name, status="firing"):
    return [
        b for b in sink.bodies() if (b["groupLabels"]["alertname"], b["status"]) == (name, status)
    ]


def wait_for_more(sink, name, count=1):
    wanted = len(notifications(sink, name)) + count
    wait_for(
        "notifications for " + name, lambda: len(notifications(sink, name)) >= wanted, PATIENCE
    )


def builtin_notifications(sink):
    return [b for b in sink.bodies() if b["groupLabels"]["alertname"].startswith("Tocsin")]


def expect_one_outage(sink, before):
    """Waits for the end of an outage that began after `before` built-in notifications. Returns the
    annotations that the receiver got.
    """
    wait_for(
        "the resolved notification",
        lambda: "resolved" in [b["status"] for b in builtin_notifications(sink)[before:]],
        PATIENCE,
    )
    bodies = builtin_notifications(sink)[before:]
    assert [(b["status"], [a["labels"]["alertname"] for a in b["alerts"]]) for b in bodies] == [
        ("firing", [DOWN]),
        ("resolved", [DOWN]),
    ]
    return bodies[0]["commonAnnotations"]


def start_cluster(sink, count, **how):
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(count)]
    # A shorter peer wait would cause duplicates on a busy machine.
    flags = [f"--cluster.peer={addresses[0]}", "--cluster.peer-timeout=5s"]
    return [
        Replica(sink, *flags, f"--cluster.peer-name=replica{i}", cluster=address, **how)
        for i, address in enumerate(addresses)
    ]


def is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


@pytest.fixture
def hold_wal():
    """Returns a function that makes WAL replay in a directory block until the returned context is
    closed. The kernel blocks open() while another process holds a lease.
    """
    previous = signal.signal(signal.SIGIO, signal.SIG_IGN)

    def hold(directory):
        Path(directory, "tsdb", "head_snapshot").unlink(missing_ok=True)
        with contextlib.ExitStack() as stack:
            segment = stack.enter_context(open(min(Path(directory, "tsdb", "wal").glob("0*"))))
            fcntl.fcntl(segment, fcntl.F_SETLEASE, fcntl.F_WRLCK)
            return stack.pop_all()

    yield hold
    signal.signal(signal.SIGIO, previous)


@pytest.mark.parametrize("env", [{}, SANDBOX], ids=["plain", "sandbox"])
def test_alerting_survives_the_same_fault_in_all_metrics_processes(env):
    sink = Sink()
    replicas = start_cluster(sink, 3, env=env, resend="1m")  # The alerts outlive each outage.
    wait_for_more(sink, "Scraped")

    for number, fault in enumerate((signal.SIGSEGV, signal.SIGKILL, signal.SIGSTOP)):
        victims = [replica.child() for replica in replicas]
        for pid in victims:
            os.kill(pid, fault)
        post_alerts(replicas[0].port, alert(fault.name))
        wait_for_more(sink, fault.name)
        for replica, pid in zip(replicas, victims):
            assert call(replica.port, "GET", "/-/ready")[0] == 200
            wait_for("a restart", lambda: replica.child() != pid, PATIENCE)
        for replica in replicas:
            replica.wait_for_scrape()
        watchdog = lambda: get_json(replicas[0].port, "/api/v2/alerts?filter=alertname=Watchdog")[0]
        renewed_at = watchdog()["updatedAt"]
        wait_for("a renewal", lambda: watchdog()["updatedAt"] != renewed_at, PATIENCE, 0.2)
        wait_for_more(sink, "Watchdog")

        annotations = expect_one_outage(sink, before=2 * number)
        assert re.fullmatch(r"replica\d", annotations["replica"])
        # The sanitizer turns a segmentation fault into an exit code.
        causes = ("SIGSEGV|exited", "SIGKILL", "no heartbeat")
        assert re.search(causes[number], annotations["description"])

    assert [replica.failures("hang") for replica in replicas] == [1, 1, 1]
    assert [b for b in sink.bodies() if b["status"] == "resolved"] == notifications(
        sink, DOWN, "resolved"
    )
    assert [replica.stop(PATIENCE) for replica in replicas] == [0, 0, 0]
    assert len(builtin_notifications(sink)) == 6


def test_builtin_alert_fires_until_the_last_replica_leaves_its_crash_loop():
    sink = Sink()
    recovering, looping = start_cluster(sink, 2)
    assert recovering.reload()[0] == 200
    wait_for_more(sink, "Scraped")
    assert not builtin_notifications(sink)

    # The back-off makes the loop last for 16 seconds, about twice as long as the other alert.
    os.kill(recovering.child(), signal.SIGKILL)
    for _ in range(6):
        pid = looping.child()
        os.kill(pid, signal.SIGKILL)
        wait_for("a restart", lambda: looping.child() != pid, PATIENCE)
    assert not notifications(sink, DOWN, "resolved")
    expect_one_outage(sink, before=0)


def test_metrics_outage_expires_alerts_and_stops_repeats_and_inhibition(hold_wal):
    sink = Sink()
    s = Replica(sink, "--alerts.builtin=off")
    wait_for_more(sink, "Scraped")
    post_alerts(s.port, alert("Inhibited"))
    cpu_seconds = samples(s.port)["process_cpu_seconds_total"]
    assert not notifications(sink, "Inhibited")

    # The lease requires that no process has the segment open, and must precede the restart.
    s.signal(signal.SIGSTOP)
    os.kill(s.child(), signal.SIGKILL)
    with wait_for("the lease", lambda: hold_wal(s.directory)):
        s.signal(signal.SIGCONT)
        wait_for_more(sink, "Inhibited", 2)
        watchdogs = len(notifications(sink, "Watchdog"))
        wait_for_more(sink, "Inhibited", 2)
        assert len(notifications(sink, "Watchdog")) == watchdogs
        assert [a["labels"]["alertname"] for a in get_json(s.port, "/api/v2/alerts")] == [
            "Inhibited"
        ]

        metrics = samples(s.port)
        assert metrics["tocsin_metrics_process_up"] == metrics["prometheus_ready"] == 0
        assert metrics["process_cpu_seconds_total"] >= cpu_seconds
        assert call(s.port, "GET", "/api/v1/query?query=1")[0] == 503
        assert call(s.port, "GET", "/federate")[0] == 503

        # A reload does not wait for the replay, and the process applies it afterwards.
        s.write_rules(RULES[:1])
        Path(s.config_path).write_text(s.config("second"))
        assert s.reload()[0] == 200
        assert sink.resolution_delay("Watchdog") >= 0

    wait_for("the new job", lambda: s.pools() == ["second"], PATIENCE)
    wait_for_more(sink, "Watchdog")
    assert samples(s.port)["prometheus_ready"] == 1
    wait_for(
        "the release of the removed rules' alerts",
        lambda: samples(s.port)['alertmanager_alerts{state="active"}'] == 2,
        PATIENCE,
        0.2,
    )
    assert s.stop(PATIENCE) == 0


@pytest.mark.parametrize("fault", ["failing_rule", "skipped_file"])
def test_alert_of_unevaluated_rule_is_resolved_after_it_expires(fault):
    sink, name = Sink(), "TocsinTest"  # The route of this name does not repeat notifications.
    s = Replica(sink, "--alerts.builtin=off")
    s.write_rules([{"alert": name, "expr": "vector(1)"}])
    assert s.reload()[0] == 200
    wait_for("the notification", lambda: notifications(sink, name), PATIENCE)

    if fault == "failing_rule":  # The two series have the same labels once the name is applied.
        twins = 'vector(1) or label_replace(vector(1), "alertname", "x", "", "")'
        s.write_rules([{"alert": name, "expr": twins}])
        assert s.reload()[0] == 200
        assert sink.resolution_delay(name) >= 0
    else:  # The restart makes the alert a copy, which is stale for one lifetime.
        s.rules.write_text("groups: [")
        assert s.stop(PATIENCE) == 0
        Replica(sink, "--alerts.builtin=off", directory=s.directory, keep_rules=True)
        assert sink.resolution_delay(name) > STALE_S


def test_restarted_metrics_process_runs_the_last_accepted_config():
    s = Replica(Sink())
    s.write_rules(RULES[:2])
    Path(s.config_path).write_text(s.config("second"))
    assert s.reload()[0] == 200 and s.pools() == ["second"]

    # The error in the rule file does not keep alerting from applying its part.
    s.write_rules([{"alert": "Broken", "expr": "sum("}])
    Path(s.config_path).write_text(s.config("third"))
    status, text = s.reload()
    assert status == 500 and "rules.yml" in text
    assert get_json(s.port, "/api/v2/receivers")[0]["name"] == "third"

    pid = s.child()
    os.kill(pid, signal.SIGKILL)
    wait_for("a restart", lambda: s.child() != pid and s.pools(), PATIENCE)
    assert s.pools() == ["second"] and s.rule_names() == ["Watchdog", "Inhibitor"]
    wait_for(
        "the failed reload",
        lambda: samples(s.port)["prometheus_config_last_reload_successful"] == 0,
    )

    pid = s.child()
    os.kill(pid, signal.SIGSTOP)
    s.kill()
    wait_for("the end of the metrics process", lambda: not is_running(pid))


def test_each_component_applies_its_sections_and_reports_its_error():
    sink = Sink()
    s = Replica(sink)
    wait_for("the metrics process", s.pools, PATIENCE)
    bad_alerting, bad_metrics = (
        {"inhibit_rules": 7},
        {"remote_write": [{"url": "http://h/%zSECRET"}]},
    )

    for name, sections, failed, receiver, pool in (
        ("a", bad_metrics, ["Prometheus"], "a", "first"),
        ("b", bad_alerting, ["Alertmanager"], "a", "b"),
        ("c", bad_alerting | bad_metrics, ["Alertmanager", "Prometheus"], "a", "b"),
    ):
        Path(s.config_path).write_text(s.config(name, **sections))
        status, text = s.reload()
        assert (status, re.findall(r"(\w+) component: ", text)) == (500, failed)
        assert (s.receiver(), s.pools(), list(s.load_errors())) == (receiver, [pool], failed)
        for component in "Alertmanager", "Prometheus":
            metrics, label = samples(s.port), component.lower()
            assert (
                metrics[f'tocsin_config_load_successful{{component="{label}"}}']
                == metrics[f"{label}_config_last_reload_successful"]
                == (component not in failed)
            )

        code, _, text = run(
            [TOCSIN, "--config.check", f"--config.file={s.config_path}"], cwd=scratch()
        )
        assert (code, re.findall(r"([A-Z]\w+) component: ", text)) == (1, failed)

    url = f"--alertmanager.url=http://127.0.0.1:{s.port}"
    assert "invalid Prometheus configuration" in run([TOCSINCTL, url, "-v", "cluster", "show"])[2]
    wait_for("the alert", lambda: notifications(sink, INVALID), PATIENCE)
    assert "SECRET" not in str([s.load_errors(), sink.bodies()])

    Path(s.config_path).write_text(s.config("a"))
    assert s.reload()[0] == 200 and not s.load_errors()
    wait_for("its resolution", lambda: notifications(sink, INVALID, "resolved"), PATIENCE)
    assert s.stop(PATIENCE) == 0


@pytest.mark.parametrize(
    "mistake",
    [{"url": 7, "colour": "red"}, {"url": "http://h/", "tls_config": {"ca_file": "lost"}}],
)
def test_invalid_metrics_config_at_startup_leaves_tsdb_closed(mistake):
    sink = Sink()
    config = {
        "route": {"receiver": "r", "group_by": ["alertname"], "group_wait": "0s"},
        "receivers": [{"name": "r", "webhook_configs": [{"url": sink.url}]}],
        "remote_write": [mistake],
    }
    s = Replica(sink, text=json.dumps(config), wait=False)
    (body,) = wait_for("the alert", lambda: notifications(sink, INVALID), PATIENCE)
    assert body["commonAnnotations"]["description"].startswith("Prometheus component: ")
    assert call(s.port, "GET", "/-/healthy")[0] == 200
    assert not list(Path(s.directory, "tsdb").glob("*"))

    Path(s.config_path).write_text(s.config("repaired"))
    assert s.reload()[0] == 200
    wait_for("the job", lambda: s.pools() == ["repaired"] and not s.load_errors(), PATIENCE)
    assert s.stop(PATIENCE) == 0


def test_alerting_reloads_while_the_metrics_process_hangs():
    s = Replica(Sink())
    wait_for("the metrics process", s.pools, PATIENCE)
    pid = s.child()
    os.kill(pid, signal.SIGSTOP)
    for name in "second", "third":
        Path(s.config_path).write_text(s.config(name))
        s.signal(signal.SIGHUP)
        wait_for("the new receiver", lambda: s.receiver() == name, PATIENCE)

    assert s.child() == pid
    os.kill(pid, signal.SIGCONT)
    wait_for("the new job", lambda: s.pools() == ["third"], PATIENCE)


def test_health_check_fails_without_the_broker():
    s = Replica(Sink())
    assert call(s.port, "GET", "/-/healthy")[0] == 200
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            if re.search(rf"\(tocsin-broker\) . {s.p.pid} ", stat.read_text()):
                broker = int(stat.parent.name)
    os.kill(broker, signal.SIGKILL)
    wait_for("the failure", lambda: call(s.port, "GET", "/-/healthy")[0] == 503, PATIENCE)


@pytest.mark.long
def test_startup_is_restarted_only_without_progress():
    """The rule file is a pipe. One server blocks on it, and the other receives a line every second."""
    pipes = [Path(scratch(), "rules.yml") for _ in range(2)]
    for pipe in pipes:
        os.mkfifo(pipe)
    blocked, slow = [Replica(Sink(), directory=str(p.parent), keep_rules=True) for p in pipes]

    with open(pipes[1], "w", buffering=1) as writer:
        for _ in range(80):
            writer.write("# comment\n")
            time.sleep(1)  # The file arrives slowly, but makes progress.
    assert (blocked.failures("hang"), slow.failures("hang")) == (1, 0)
    slow.wait_for_scrape()


def test_startup_waits_for_wal_replay_only_while_a_peer_is_ready(hold_wal):
    sink, first, second = Sink(), f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
    seeds = [Replica(sink), Replica(sink)]
    assert [seed.stop(PATIENCE) for seed in seeds] == [0, 0]

    with hold_wal(seeds[0].directory):
        alone = Replica(sink, directory=seeds[0].directory, cluster=first)
        with hold_wal(seeds[1].directory):
            s = Replica(
                sink,
                f"--cluster.peer={first}",
                directory=seeds[1].directory,
                cluster=second,
                wait=False,
            )
            wait_for("the API", lambda: post_alerts(s.port, alert("External")) or True, PATIENCE)
            wait_for_more(sink, "External", 6)  # This outlasts the five seconds of a lone replica.
            assert call(s.port, "GET", "/-/ready")[::2] == (
                503,
                b"waiting for the metrics process to start",
            )
        s.wait_ready(PATIENCE)
        assert alone.stop(PATIENCE) == 0


def test_metrics_process_is_stopped_near_the_memory_limit():
    sink = Sink()
    s = Replica(sink, "--memory.limit=1MB")
    wait_for("two failures", lambda: s.failures("memory") >= 2, PATIENCE, 0.2)
    assert s.alive() and "close to the limit" in s.output()


def test_metrics_process_proxy_streams_and_disconnect_cancels_query():
    s = Replica(Sink())
    s.wait_for_scrape()
    now = int(time.time())
    query = urllib.parse.quote(f'{{job="first"}} @ {now + 1}')
    large = f"/api/v1/query_range?query={query}&start={now}&end={now + 500}&step=1"
    status, headers, body = call(s.port, "GET", large)
    assert status == 200 and len(body) > 1 << 20 and headers["transfer-encoding"] == "chunked"
    packed = call(s.port, "GET", large, headers={"Accept-Encoding": "gzip"})[2]
    assert len(json.loads(gzip.decompress(packed))["data"]["result"]) > 100
    assert call(s.port, "HEAD", "/api/v1/query")[0] == 405

    def send(path):
        client = socket.create_connection(("127.0.0.1", s.port))
        client.sendall(f"GET {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
        return client

    # Without its client, this query would run until the timeout of two minutes.
    slow = "count_over_time(count_over_time(vector(1)[1d:1s])[1d:1s])"
    slow = "+".join([slow.replace("count_over_time(count", "max_over_time(stddev")] * 5)
    with send("/api/v1/query?query=" + urllib.parse.quote(slow)):
        wait_for("the query", lambda: samples(s.port)["prometheus_engine_queries"] >= 1)
    wait_for("its end", lambda: samples(s.port)["prometheus_engine_queries"] == 0, 30)

    # A response that the metrics process cannot finish must not look complete.
    pid = s.child()
    with send(large.replace("step=1", "step=0.1")) as client:
        received = client.recv(1000)
        os.kill(pid, signal.SIGKILL)
        while chunk := client.recv(1 << 20):
            received = received[-10:] + chunk
        assert not received.endswith(b"0\r\n\r\n")
    wait_for("a restart", lambda: s.child() != pid, PATIENCE)
    assert s.stop(PATIENCE) == 0
