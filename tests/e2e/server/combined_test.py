"""Tests combined mode: several configuration files, the data directories, the configuration check,
template errors, and the cluster that ./dev run starts. docs/guides/combined-mode.md gives the expected behaviour.
"""

import contextlib
import os
import pty
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import time
import urllib.parse
from pathlib import Path

import pytest

from harness.base import (
    BIN,
    ROOT,
    TOCSIN,
    TOCSINCTL,
    Process,
    Server,
    Sink,
    alert,
    call,
    free_port,
    get_json,
    post_alerts,
    run,
    samples,
    wait_for,
)

pytestmark = pytest.mark.quick

DEADLINE = 90
DEMO = [sys.executable, f"{ROOT}/tools/demo.py", "--bin", BIN]
QUIET_ROUTE = "route: {receiver: r}\nreceivers: [{name: r}]\n"


def write(path, text):
    """Replaces the file atomically, so that an automatic reload cannot read half of it."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.with_suffix(".tmp").write_text(text)
    return path.with_suffix(".tmp").replace(path)


def start(port, *flags, cwd=None, env=None):
    server = Process(
        [
            TOCSIN,
            f"--web.listen-address=127.0.0.1:{port}",
            "--cluster.listen-address=",
            "--scrape.discovery-reload-interval=100ms",
            *flags,
        ],
        cwd=cwd,
        env=env,
    )
    wait_for(
        "the server to start",
        lambda: call(port, "GET", "/-/ready").status == 200,
        deadline=DEADLINE,
    )
    return server


def query(port, expression):
    return get_json(port, "/api/v1/query?query=" + urllib.parse.quote(expression))["data"]["result"]


def alert_labels(port):
    return sorted(
        (a["labels"] for a in get_json(port, "/api/v2/alerts")), key=lambda ls: ls["alertname"]
    )


# Several configuration files


def test_prometheus_and_alertmanager_configs_run_in_one_process(tmp_path):
    sink, port = Sink(), free_port()
    prometheus = write(
        tmp_path / "p/prometheus.yml",
        "global: {evaluation_interval: 200ms}\nrule_files: [rules.yml]\n",
    )
    write(tmp_path / "p/rules.yml", "groups: [{name: g, rules: [{alert: A, expr: vector(1)}]}]\n")
    alertmanager = write(
        tmp_path / "a/alertmanager.yml",
        f"""
global: {{resolve_timeout: 7m}}
templates: [title.tmpl]
route: {{receiver: r, group_wait: 0s}}
receivers:
- name: r
  webhook_configs: [{{url: '{sink.url}', payload: {{title: '{{{{ template "title" . }}}}'}}}}]
""",
    )
    write(
        tmp_path / "a/title.tmpl",
        '{{ define "title" }}Alert {{ .CommonLabels.alertname }}{{ end }}',
    )

    server = start(
        port,
        f"--config.file={prometheus}",
        f"--config.file={alertmanager}",
        f"--storage.path={tmp_path}/data",
        "--sandbox",
        "--web.enable-lifecycle",
        "--config.auto-reload",
        "--config.auto-reload-interval=1s",
    )
    assert wait_for("the notification", sink.bodies, deadline=DEADLINE) == [{"title": "Alert A"}]

    flags = get_json(port, "/api/v1/status/flags")["data"]
    assert flags["config.file"] == f"{prometheus},{alertmanager}"

    # A change to either file is loaded. The new query log is outside the sandbox's directories.
    write(alertmanager, alertmanager.read_text().replace("7m", "8m"))
    wait_for(
        "the reload of alertmanager.yml",
        lambda: "resolve_timeout: 8m" in get_json(port, "/api/v2/status")["config"]["original"],
        deadline=DEADLINE,
    )

    write(prometheus, prometheus.read_text().replace("200ms", "200ms, query_log_file: query.log"))
    wait_for(
        "the reload of prometheus.yml",
        lambda: (
            f"{tmp_path}/p/query.log" in get_json(port, "/api/v1/status/config")["data"]["yaml"]
        ),
        deadline=DEADLINE,
    )
    wait_for(
        "the query log",
        lambda: "vector(1)" in (tmp_path / "p/query.log").read_text(),
        deadline=DEADLINE,
    )

    write(prometheus, prometheus.read_text() + "route: {receiver: r}\n")
    status, _, body = call(port, "POST", "/-/reload")
    assert status == 500
    assert "route belongs in the file of the Alertmanager component" in body.decode()
    assert server.alive()


@pytest.mark.parametrize(
    "relabel, labels",
    [
        ("[]", {"alertname": "A", "site": "x"}),
        ("[{action: labeldrop, regex: site}]", {"alertname": "A"}),
    ],
    ids=["plain", "relabelled"],
)
def test_own_address_in_alertmanagers_does_not_duplicate_alerts(tmp_path, relabel, labels):
    sink, port = Sink(), free_port()
    write(tmp_path / "rules.yml", "groups: [{name: g, rules: [{alert: A, expr: vector(1)}]}]\n")
    config = write(
        tmp_path / "tocsin.yml",
        f"""
global: {{evaluation_interval: 200ms, external_labels: {{site: x}}}}
rule_files: [rules.yml]
alerting:
  alertmanagers:
  - static_configs: [{{targets: ['localhost:{port}']}}]
    alert_relabel_configs: {relabel}
route: {{receiver: r, group_by: ['...'], group_wait: 0s, group_interval: 1s}}
receivers: [{{name: r, webhook_configs: [{{url: '{sink.url}'}}]}}]
""",
    )
    start(
        port,
        f"--config.file={config}",
        f"--storage.path={tmp_path}/data",
        "--rules.alert.resend-delay=200ms",
    )

    def sent_over_http():
        return sum(
            value
            for name, value in samples(port).items()
            if name.startswith("prometheus_notifications_sent_total")
        )

    wait_for("the notification", sink.bodies, deadline=DEADLINE)
    wait_for(
        "the alert to be posted for longer than group_interval",
        lambda: sent_over_http() >= 5,
        deadline=DEADLINE,
    )
    assert alert_labels(port) == [labels]
    assert [body["commonLabels"] for body in sink.bodies()] == [labels]


def test_replica_label_is_dropped_unless_the_rule_sets_it(tmp_path):
    port = free_port()
    write(
        tmp_path / "rules.yml",
        """
groups:
- name: g
  rules:
  - {alert: A, expr: vector(1)}
  - {alert: B, expr: vector(1), labels: {replica: database-2}}
""",
    )
    config = write(
        tmp_path / "tocsin.yml",
        QUIET_ROUTE
        + """
global: {evaluation_interval: 200ms, external_labels: {replica: a, site: x}}
rule_files: [rules.yml]
""",
    )
    start(
        port,
        f"--config.file={config}",
        f"--storage.path={tmp_path}/data",
        "--query.replica-label=replica",
        f"--grpc-address=127.0.0.1:{free_port()}",
    )

    wait_for("both alerts", lambda: len(alert_labels(port)) == 2, deadline=DEADLINE)
    assert alert_labels(port) == [
        {"alertname": "A", "site": "x"},
        {"alertname": "B", "replica": "database-2", "site": "x"},
    ]


# Data directories


@pytest.mark.parametrize(
    "flags, env, existing, alerts_dir, tsdb_dir",
    [
        (["--storage.path=vol"], {}, [], "vol", "vol"),
        (["--storage.tsdb.path=vol"], {}, [], "vol", "vol"),
        (["--storage.path=vol", "--storage.tsdb.path=vol/samples"], {}, [], "vol", "vol/samples"),
        (["--storage.path=vol"], {}, ["data/wal/"], "vol", "data"),
        (["--storage.path=vol"], {}, ["data/wal/", "vol/wal/"], "vol", "vol"),
        ([], {"TOCSIN_STORAGE_PATH": "alerts"}, [], "alerts", "data"),
        (
            ["--storage.tsdb.path=vol"],
            {"TOCSIN_STORAGE_PATH": "alerts"},
            ["alerts/silences"],
            "alerts",
            "vol",
        ),
    ],
    ids=[
        "path",
        "tsdb_path",
        "both",
        "existing_samples",
        "moved_samples",
        "systemd",
        "existing_silences",
    ],
)
def test_storage_flags_select_the_data_directories(
    tmp_path, flags, env, existing, alerts_dir, tsdb_dir
):
    """`existing` lists the data of an earlier run. The lock files and the log show which
    directories the alerting state and the TSDB use."""
    for name in existing:
        (tmp_path / os.path.dirname(name)).mkdir(parents=True)
        (tmp_path / name).touch()
    write(tmp_path / "tocsin.yml", QUIET_ROUTE + "scrape_configs: []\n")
    server = start(free_port(), "--config.file=tocsin.yml", *flags, cwd=tmp_path, env=env)

    assert list(tmp_path.rglob("tocsin.lock")) == [tmp_path / alerts_dir / "tocsin.lock"]
    assert list(tmp_path.rglob("lock")) == [tmp_path / tsdb_dir / "lock"]
    assert f"component=alertmanager dir={tmp_path / alerts_dir}\n" in server.output()
    assert f"component=tsdb dir={tmp_path / tsdb_dir}\n" in server.output()


# The configuration check and template errors

SLACK = """route: {receiver: r}
receivers:
- name: r
  slack_configs:
  - api_url: http://127.0.0.1:1/
    title: '{{ .Foo '
"""


@pytest.mark.parametrize(
    "config, error",
    [
        (
            "rule_files: [missing.yml]\n",
            'tocsin.yml:1: rule_files[0]: file "missing.yml" does not exist',
        ),
        (
            "rule_files: [rules.yml]\n",
            'rules.yml:5: groups[0].rules[0].expr: rule "A": could not parse expression',
        ),
        (
            QUIET_ROUTE + "templates: [bad.tmpl]\n",
            "bad.tmpl:2: ",
        ),
        (SLACK, "tocsin.yml:6: receivers[0].slack_configs[0].title: template:"),
    ],
    ids=["missing_rule_file", "promql", "template_file", "receiver_template"],
)
def test_config_check_names_file_line_and_field(tmp_path, config, error):
    write(tmp_path / "tocsin.yml", config)
    write(tmp_path / "rules.yml", "groups:\n- name: g\n  rules:\n  - alert: A\n    expr: up ==\n")
    write(tmp_path / "bad.tmpl", "\n{{ end }}")

    code, _, errors = run([TOCSIN, "--config.file=tocsin.yml", "--config.check"], cwd=tmp_path)
    assert code == 1
    assert f"error: {error}" in errors
    assert "found 1 error in the configuration" in errors


def test_example_configuration_passes_the_check(tmp_path):
    code, _, errors = run(
        [TOCSIN, f"--config.file={ROOT}/config/tocsin.yml", "--config.check"], cwd=tmp_path
    )
    assert (code, errors) == (0, "")


def test_server_warns_of_config_mistakes_that_upstream_accepts():
    """SLACK has an unterminated template in line 6, and line 7 names a missing rule file."""
    server = Server(SLACK + "rule_files: [missing.yml]\n")
    places = ["line=6 field=receivers[0].slack_configs[0].title", "line=7 field=rule_files[0]"]
    assert [server.output().count(place) for place in places] == [1, 1]

    server.signal(signal.SIGHUP)
    wait_for(
        "the warnings of the reload",
        lambda: [server.output().count(place) for place in places] == [2, 2],
        deadline=DEADLINE,
    )


@pytest.mark.parametrize(
    "integration, fields, status, requests",
    [
        ("slack", "api_url: URL, title: TEMPLATE", 200, 1),
        ("slack", "api_url: URL, title: TEMPLATE", 400, 1),
        ("discord", "webhook_url: URL, title: TEMPLATE", 200, 0),
        ("webhook", "url: URL, payload: {a: TEMPLATE}", 200, 0),
    ],
    ids=["slack", "slack_rejects", "discord", "webhook"],
)
def test_template_error_is_shown_in_log_metric_and_tocsinctl(integration, fields, status, requests):
    """The template calls an undefined one. Without a substitute, only Slack gets a request."""
    sink = Sink(respond=lambda *_: status)
    fields = fields.replace("URL", f"'{sink.url}'").replace(
        "TEMPLATE", """'{{ template "nosuch" . }}'"""
    )
    server = Server(
        "global: {substitute_message: false}\n"
        "route: {receiver: r, group_wait: 0s}\n"
        f"receivers: [{{name: r, {integration}_configs: [{{{fields}}}]}}]\n"
    )
    metric = f'tocsin_notification_template_errors_total{{integration="{integration}"}}'
    assert samples(server.port)[metric] == 0

    post_alerts(server.port, alert("A"))
    why = [
        TOCSINCTL,
        f"--alertmanager.url=http://127.0.0.1:{server.port}",
        "alert",
        "why",
        "alertname=A",
    ]
    wait_for("the error in alert why", lambda: "nosuch" in run(why).stdout, deadline=DEADLINE)
    wait_for("the metric", lambda: samples(server.port)[metric] == 1, deadline=DEADLINE)
    assert re.search(
        rf"Failed to render notification template.* receiver=r integration={integration}\[0\].*nosuch",
        server.output(),
    )
    assert len(sink.calls) == requests


# ./dev run


def replicas_in(output):
    """Returns the web port and the pid of each replica that ./dev run has printed."""
    return [
        (int(port), int(pid))
        for port, pid in re.findall(r"http://127\.0\.0\.1:(\d+) +pid (\d+)", output)
    ]


def test_stopped_node_exporter_is_notified_once_while_a_replica_is_down(tmp_path):
    sink, exporter_port = Sink(), free_port()
    exporter = Process(
        ["prometheus-node-exporter", f"--web.listen-address=127.0.0.1:{exporter_port}"]
    )
    wait_for(
        "the node exporter",
        lambda: call(exporter_port, "GET", "/").status == 200,
        deadline=DEADLINE,
    )

    shutil.copy(f"{ROOT}/config/rules.yml", tmp_path)
    config = write(
        tmp_path / "tocsin.yml",
        Path(ROOT, "config/tocsin.yml")
        .read_text()
        .replace("localhost:9100", f"127.0.0.1:{exporter_port}")
        .replace("http://127.0.0.1:5001/", sink.url),
    )

    demo = Process([*DEMO, f"--config.file={config}"], name="demo")
    wait_for("three replicas", lambda: len(replicas_in(demo.output())) == 3, deadline=DEADLINE)
    replicas = replicas_in(demo.output())
    wait_for(
        "every replica to scrape the exporter",
        lambda: all(query(port, "node_exporter_build_info") for port, _ in replicas),
        deadline=DEADLINE,
    )

    os.kill(replicas[0][1], signal.SIGKILL)
    exporter.kill()
    wait_for(
        "the alert to fire on both remaining replicas",
        lambda: all(query(port, 'ALERTS{alertstate="firing"}') for port, _ in replicas[1:]),
        deadline=DEADLINE,
    )
    wait_for("the notification", sink.bodies, deadline=DEADLINE)

    time.sleep(3)  # A duplicate would follow after the peer timeout of 2 seconds.
    assert [
        (body["status"], body["commonLabels"]["alertname"], len(body["alerts"]))
        for body in sink.bodies()
    ] == [("firing", "NodeDown", 1)]
    assert demo.stop() == 0


@contextlib.contextmanager
def occupied(*ports):
    """Listens on each port that is not in use already."""
    with contextlib.ExitStack() as stack:
        for port in ports:
            with contextlib.suppress(OSError):
                stack.enter_context(socket.create_server(("127.0.0.1", port)))
        yield


def read_until(terminal, text):
    output, end = "", time.monotonic() + 2 * DEADLINE
    while text not in output:
        assert select.select([terminal], [], [], max(0, end - time.monotonic()))[0], output
        try:
            output += os.read(terminal, 4096).decode()
        except OSError:
            pytest.fail(f"the program exited:\n{output}")
    return output


def check_demo_examples(port, output):
    """Checks the states of the demo's example alerts, and follows its suggestions."""

    def counts():
        page = get_json(port, "/api/v2/tocsin/groups?filter=cluster=example")
        return page["totals"], page["deliveryTotals"]["undelivered"]

    states = {"active": 37, "acknowledged": 1, "silenced": 1, "inhibited": 1, "muted": 0}
    wait_for("the states of the examples", lambda: counts() == (states, 1), deadline=DEADLINE)

    why, listing = re.findall(r"^ +(.*tocsinctl.* --url=.*\S)", output, re.M)
    assert why[why.index("alert why") :] in Path(ROOT, "README.md").read_text()
    assert "Rebuilding the standby" in run(["sh", "-c", why]).stdout
    assert "KubeSchedulerDown" in run(["sh", "-c", listing]).stdout

    link_port, target = re.search(r":(\d+)(/ack\?t=\w+)", output).groups()
    page = wait_for("the link", lambda: call(int(link_port), "POST", target).body.decode())
    assert re.search("acknowledged by (first|second)", page), page


def test_demo_cluster_stays_up_on_a_terminal():
    terminal, output_end = pty.openpty()
    with occupied(9090, 9091, 9092):
        demo = subprocess.Popen(
            DEMO, stdin=subprocess.DEVNULL, stdout=output_end, stderr=output_end
        )
        os.close(output_end)
        try:
            output = read_until(terminal, "NodeDown resolves")
            assert re.findall(r"Notification from replica-[23]: (\w+) NodeDown", output) == [
                "FIRING",
                "RESOLVED",
            ]

            replicas = replicas_in(output)
            assert len(replicas) == 3
            check_demo_examples(replicas[0][0], output)
            post_alerts(replicas[0][0], alert("Later"))
            read_until(terminal, "FIRING Later")

            demo.send_signal(signal.SIGINT)
            assert demo.wait(DEADLINE) == 0
            assert not [pid for _, pid in replicas if os.path.exists(f"/proc/{pid}")]
        finally:
            demo.terminate()
            demo.wait(DEADLINE)
            os.close(terminal)


def test_demo_cluster_fails_if_a_replica_does_not_start(tmp_path):
    write(tmp_path / "tocsin", "#!/bin/sh\necho broken build\nexit 1\n").chmod(0o755)
    code, _, errors = run([*DEMO, "--bin", tmp_path])
    assert code == 1
    assert "exited unexpectedly:\nbroken build" in errors
