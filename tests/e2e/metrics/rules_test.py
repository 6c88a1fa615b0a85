"""Tests tocsin's own rules from scrape to notification, on a single server and in a pair in which
one replica sees no data.
"""

import json
import os
import threading
import time

import pytest

from harness.base import TOCSIN, Server, Sink, call, free_port, get_json, run, scratch, wait_for
from harness.http_lib import HttpHandler, HttpServer, ScrapeTarget

pytestmark = pytest.mark.release

CONFIG = """
global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s, external_labels: {cluster: c, replica: "%(name)s"}}
rule_files: [rules.yml]
scrape_configs:
- job_name: page
  static_configs: [{targets: ["127.0.0.1:%(page)d"], labels: {instance: one}}]
alerting:
  alert_relabel_configs: [{regex: replica, action: labeldrop}]
  alertmanagers: %(tells)s
route: {receiver: hook, group_by: [alertname], group_wait: 1s, group_interval: 2s, repeat_interval: 1h}
receivers:
- name: hook
  webhook_configs: [{url: "%(hook)s"}]
"""
RULES = """
groups:
- name: g
  rules:
  - {record: "load:double", expr: "load * 2"}
  - {alert: Loaded, expr: "load:double > 100", for: 1s, labels: {severity: page}, annotations: {summary: "{{ $value }} on {{ $labels.instance }}"}}
"""


def start(name, sink, extra=(), cluster="", notifies=None, resend="2s"):
    target, directory = ScrapeTarget(b"load 1\n"), scratch()
    with open(os.path.join(directory, "rules.yml"), "w", encoding="utf-8") as f:
        f.write(RULES)
    others = [{"static_configs": [{"targets": [f"127.0.0.1:{notifies.port}"]}]}] if notifies else []
    server = Server(
        CONFIG % {"name": name, "page": target.port, "hook": sink.url, "tells": others},
        storage=directory,
        cluster=cluster,
        name=name,
        extra=[
            f"--storage.tsdb.path={directory}/tsdb",
            "--web.enable-lifecycle",
            f"--rules.alert.resend-delay={resend}",
            *extra,
        ],
    )
    server.target = target
    return server


def notified(sink):
    return [body["status"] for body in sink.bodies()]


def test_rule_fires_and_resolves_with_one_notification_each():
    """The rules record load * 2 and fire Loaded above 100, so a load of 75 fires with the value
    150. A failed reload in between must leave the rules running."""
    sink = Sink()
    server = start("alone", sink, ["--alerts.builtin=off"])  # The failed reload would alert too.
    server.target.body = b"load 75\n"
    wait_for("the notification", lambda: notified(sink) == ["firing"], deadline=20)

    alert = sink.bodies()[0]["alerts"][0]
    assert alert["labels"] == {
        "alertname": "Loaded",
        "cluster": "c",
        "instance": "one",
        "job": "page",
        "severity": "page",
    }, alert
    assert alert["annotations"] == {"summary": "150 on one"}, alert

    rule = get_json(server.port, "/api/v1/rules?type=alert")["data"]["groups"][0]["rules"][0]
    assert rule["state"] == "firing" and rule["health"] == "ok", rule
    with open(os.path.join(server.directory, "rules.yml"), "a", encoding="utf-8") as f:
        f.write('  - {record: "bad", expr: "sum("}\n')
    assert call(server.port, "POST", "/-/reload").status == 500
    assert "could not parse expression" in server.output()

    server.target.body = b"load 1\n"
    wait_for(
        "the resolved notification", lambda: notified(sink) == ["firing", "resolved"], deadline=20
    )


def test_alert_stays_open_until_it_ends_on_both_replicas():
    """The rule fires at a load of 75 but not at 1, and each replica has its own target. As with a
    Prometheus pair, a flush can send the end on one replica before the other reports again."""
    sink, ports = Sink(), [free_port(), free_port()]
    pair = [
        start(
            f"r{i}",
            sink,
            [
                f"--cluster.peer=127.0.0.1:{ports[1 - i]}",
                f"--cluster.peer-name=r{i}",
                "--cluster.peer-timeout=1s",
                "--cluster.settle-timeout=5s",
            ],
            f"127.0.0.1:{ports[i]}",
            resend="1m",
        )
        for i in range(2)
    ]
    for server in pair:
        wait_for(
            "the pair",
            lambda s=server: len(get_json(s.port, "/api/v2/status")["cluster"]["peers"]) == 2,
        )

    for server in pair:
        server.target.body = b"load 75\n"
    wait_for("the notification", lambda: notified(sink) == ["firing"], deadline=30)

    firing = lambda s: (
        [a["state"] for a in get_json(s.port, "/api/v1/alerts")["data"]["alerts"]] == ["firing"]
    )
    wait_for("the alert to fire on both replicas", lambda: firing(pair[0]) and firing(pair[1]))

    pair[1].target.body = b"load 1\n"
    wait_for(
        "the alert to end on the second replica",
        lambda: get_json(pair[1].port, "/api/v1/alerts")["data"]["alerts"] == [],
    )

    time.sleep(6)  # The alert may flap only once in these three group intervals.
    so_far = notified(sink)
    assert so_far in (["firing"], ["firing", "resolved", "firing"]), so_far
    assert len(get_json(pair[1].port, "/api/v2/alerts")) == 1

    pair[0].target.body = b"load 1\n"
    wait_for(
        "the resolved notification", lambda: notified(sink) == [*so_far, "resolved"], deadline=20
    )


@pytest.mark.parametrize("posts", [False, True])
def test_departed_replica_delays_resolution_only_as_an_http_client(posts):
    """Two replicas fire an alert. One stops, and the alert ends on the other. The stopped replica's
    rule must not keep the alert firing for its validity of four minutes. If it also posted the
    alert by HTTP, that copy has to expire, so this case uses a short resend delay."""
    sink, gossip = Sink(), f"127.0.0.1:{free_port()}"
    flags = ["--cluster.peer-timeout=1s", "--cluster.settle-timeout=1s"]
    stays = start("stays", sink, flags, gossip)
    goes = start(
        "goes",
        sink,
        [*flags, f"--cluster.peer={gossip}"],
        f"127.0.0.1:{free_port()}",
        notifies=stays if posts else None,
        resend="2s" if posts else "1m",
    )
    wait_for(
        "the discovery of the peer",
        lambda: (
            not posts or get_json(goes.port, "/api/v1/alertmanagers")["data"]["activeAlertmanagers"]
        ),
        deadline=30,
    )

    stays.target.body = goes.target.body = b"load 75\n"
    for server in stays, goes:
        wait_for(
            "the alert to fire",
            lambda s=server: b'"firing"' in call(s.port, "GET", "/api/v1/alerts").body,
            deadline=30,
        )
    wait_for("the notification", lambda: notified(sink), deadline=30)

    goes.stop()
    stays.target.body = b"load 1\n"
    wait_for("the resolved notification", lambda: notified(sink)[-1] == "resolved", deadline=30)


def test_dangling_symlink_is_an_unreadable_rule_file():
    """If it counted as a missing file, rules would disappear without an error and file discovery
    would drop its targets.
    """
    at = scratch()
    os.symlink("nothing", os.path.join(at, "rules.yml"))
    with open(os.path.join(at, "p.yml"), "w", encoding="utf-8") as f:
        f.write("rule_files: [rules.yml]\n")
    got = run([TOCSIN, "--config.check", f"--config.file={at}/p.yml"])
    assert got[0] == 1 and 'rules.yml" does not exist' in got[2], got


def test_alert_that_fires_before_its_alertmanager_is_discovered_is_not_dropped():
    """The resend delay is an hour, so only the alert's first report can reach the Alertmanager."""
    alertmanager, may_respond = Sink(), threading.Event()

    class SlowDiscovery(HttpHandler):
        def do_GET(self):
            may_respond.wait(30)
            targets = [{"targets": [f"127.0.0.1:{alertmanager.port}"]}]
            self.respond(200, json.dumps(targets).encode(), Content_Type="application/json")

    at = scratch()
    with open(os.path.join(at, "rules.yml"), "w", encoding="utf-8") as f:
        f.write("groups: [{name: g, interval: 1s, rules: [{alert: Early, expr: vector(1)}]}]")
    discovery = {"http_sd_configs": [{"url": HttpServer(SlowDiscovery).url}]}
    server = Server(
        json.dumps({"rule_files": ["rules.yml"], "alerting": {"alertmanagers": [discovery]}}),
        storage=at,
        extra=[f"--storage.tsdb.path={at}/tsdb", "--rules.alert.resend-delay=1h"],
    )
    wait_for("the alert", lambda: b'"firing"' in call(server.port, "GET", "/api/v1/alerts").body)
    may_respond.set()

    wait_for("the posted alert", alertmanager.bodies)
    assert [alert["labels"] for alert in alertmanager.bodies()[0]] == [{"alertname": "Early"}]
