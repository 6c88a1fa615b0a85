"""Tests the outcomes of incidents in a cluster. The expected outcome is what the receiver got."""

import datetime
import http.server
import json
import os
import pathlib
import struct
import threading
import time

import pytest

from harness.cluster_lib import Cluster
from harness.base import (
    TOCSINCTL,
    Server,
    Sink,
    alert,
    call,
    get_json,
    post_alerts,
    post_silence,
    preload_library,
    run,
    samples,
    scratch,
    silence,
    wait_for,
)

CONFIG = """
route:
  receiver: pager
  group_by: [alertname]
  group_wait: 0s
  group_interval: 1s
  routes:
  - {matchers: [alertname=Outage], receiver: down}
  - {matchers: [alertname=Brief], group_wait: 8s}
receivers:
- {name: pager, webhook_configs: [{url: "%spager"}]}
- {name: down, webhook_configs: [{url: "%sdown"}]}
"""


def start_sink():
    sink = Sink(respond=lambda n, path, body: 400 if path == "/down" else 200)
    return sink, CONFIG % (sink.url, sink.url)


def ctl(server, *arguments):
    code, out, errors = run([TOCSINCTL, f"--url=http://127.0.0.1:{server.port}", *arguments])
    assert code == 0, errors
    return out


def missed(server):
    rows = get_json(server.port, "/api/v2/tocsin/history?outcome=brief,missed,unknown")["incidents"]
    return sorted((row["labels"]["alertname"], row["outcome"]) for row in rows)


def counted(server, receiver, outcome):
    name = (
        f'tocsin_incidents_total{{integration="webhook",outcome="{outcome}",receiver="{receiver}"}}'
    )
    return samples(server.port).get(name, 0)


def post(servers, *names, **times):
    for server in servers:
        post_alerts(server.port, *[alert(name, {"team": "secret"}, **times) for name in names])


def test_receiver_has_series_from_its_first_flush_on():
    """Brief waits for its flush, so pager stays idle. The series of down must exist with the value
    0 while its incident is open, and survive a reload."""
    _, config = start_sink()
    server = Server(config.replace("group_wait: 8s", "group_wait: 1h"))
    undelivered = 'tocsin_incidents_undelivered_total{integration="webhook",receiver="down"}'

    def series():
        return {name: n for name, n in samples(server.port).items() if 'receiver="' in name}

    assert series() == {}
    post([server], "Brief", "Outage")
    wait_for("the series", lambda: undelivered in series(), every=0.1)
    assert set(series().values()) == {0}
    assert all('receiver="down"' in name for name in series())

    assert call(server.port, "POST", "/-/reload").status == 200
    assert series()[undelivered] == 0
    post([server], "Outage", ends=time.time())
    wait_for("the failure", lambda: series()[undelivered] == 1, deadline=30, every=0.1)


@pytest.mark.parametrize("first", ["tocsin", "am"])
def test_missed_incidents_are_listed_on_every_replica(first):
    """Outage goes to a receiver that responds with 400, and Brief ends within its group_wait, so
    neither is sent. Delivered is notified. The first node is tocsin or Alertmanager."""
    sink, config = start_sink()
    quiet = ["--alerts.builtin=off"]  # The failing receiver would raise a fourth alert.
    cluster = Cluster(first, "tocsin", "tocsin", config=config, tocsin_extra=quiet)
    replicas = cluster.nodes if first == "tocsin" else cluster.nodes[1:]
    post(cluster.nodes, "Outage", "Delivered", starts=time.time())
    for replica in replicas:
        attempts = 'alertmanager_notification_requests_failed_total{integration="webhook"}'
        wait_for(
            "a failure", lambda r=replica: samples(r.port)[attempts] > 0, deadline=60, every=0.1
        )
        wait_for(
            "the delivery",
            lambda r=replica: counted(r, "pager", "notified") == 1,
            deadline=60,
            every=0.1,
        )
    post(cluster.nodes, "Brief")
    post(cluster.nodes, "Brief", "Outage", "Delivered", ends=time.time())

    expected = [("Brief", "brief"), ("Outage", "missed")]
    for replica in replicas:
        wait_for("both outcomes", lambda r=replica: missed(r) == expected, deadline=120, every=0.5)
        wait_for(
            "the settled record",
            lambda r=replica: counted(r, "pager", "brief") == 1,
            deadline=60,
            every=0.5,
        )
        assert counted(replica, "down", "missed") == counted(replica, "pager", "notified") == 1
        out = ctl(replica, "alert", "history", "--missed")
        assert "400" in out, out
        assert "Delivered" not in out and "Brief" not in out, out
        out = ctl(replica, "alert", "top")
        assert "1 notified, 0 muted, 1 brief, 1 missed, 0 unknown" in out, out

    replica = replicas[-1]
    replica.stop()
    replica.restart()
    wait_for(
        "the outcomes after a restart", lambda: missed(replica) == expected, deadline=60, every=0.5
    )


def test_replaced_replica_gets_incidents_that_ended_before_a_flush():
    """Three alerts end, and a replica loses its disk an hour before their next flush. It must list
    what its peer lists, also after Flaps has fired again within the same incident."""
    _, config = start_sink()
    config = config.replace("group_interval: 1s", "group_interval: 1h").replace("8s", "1h")
    kept, replaced = Cluster("tocsin", "tocsin", config=config).nodes

    def listed(node):
        rows = get_json(node.port, "/api/v2/tocsin/history")["incidents"]
        return sorted((row["name"], row["outcome"], row.get("endedAt", "")) for row in rows)

    def timeline(node):
        return get_json(node.port, "/api/v2/tocsin/why?filter=alertname=Paged")[0]["timeline"]

    post([kept], "Paged", "Flaps", "Brief")
    wait_for("the pages", lambda: counted(kept, "pager", "notified") == 2, deadline=60, every=0.1)

    # A first flush on the other replica would end the incidents, before or after its replacement.
    replaced.stop()
    post([kept], "Paged", "Flaps", "Brief", ends=time.time())
    replaced.more.append("--dispatch.start-delay=1h")
    replaced.begin()

    assert [outcome for _, outcome, end in listed(kept) if end] == ["brief", "notified", "notified"]
    wait_for("the same list", lambda: listed(replaced) == listed(kept), deadline=60, every=0.1)
    assert timeline(replaced) == timeline(kept)

    post([replaced, kept], "Flaps")
    wait_for("one incident", lambda: listed(replaced) == listed(kept), deadline=60, every=0.1)
    assert len(listed(kept)) == 3


def test_message_that_may_lack_the_alert_is_not_notified_on_any_replica():
    """Four deliveries are doubtful: one is redirected to a login page, one gets no response, one
    has a broken template, and one is too long for Telegram. Both replicas must give the matching
    reason for each."""

    class Service(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            if self.path != "/silent":
                self.do_GET(302 if self.path == "/protected" else 200)

        def do_GET(self, status=200):
            self.send_response(status)
            self.send_header("Location", "/login")
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(b'{"ok": true, "result": {"message_id": 1, "chat": {"id": 1}}}')

    service = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Service)
    threading.Thread(target=service.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{service.server_port}"
    telegram = {"api_url": url, "bot_token": "token", "chat_id": 1, "message": "x" * 5000}
    receivers = {  # Each name is a word of the expected reason.
        "redirected": {"webhook_configs": [{"url": url + "/protected"}]},
        "confirmed": {"webhook_configs": [{"url": url + "/silent"}]},
        "template": {"slack_configs": [{"api_url": url, "title": "{{ .Missing }}"}]},
        "long": {"telegram_configs": [telegram]},
    }
    routes = [{"receiver": name, "continue": True} for name in receivers]
    config = {
        "global": {"substitute_message": False},
        "route": {"receiver": "long", "group_wait": "0s", "routes": routes},
        "receivers": [{"name": name, **settings} for name, settings in receivers.items()],
    }
    cluster = Cluster("tocsin", "tocsin", config=json.dumps(config))
    post(cluster.nodes, "DiskFull", starts=time.time())
    why = lambda node: get_json(node.port, "/api/v2/tocsin/why?filter=alertname=DiskFull")[0]
    for node in cluster.nodes:
        wait_for(
            "all results",
            lambda n=node: why(n)["summary"].count("[0] ") == 4,
            deadline=60,
            every=0.1,
        )

    post(cluster.nodes, "DiskFull", ends=time.time())

    for node in cluster.nodes:
        for delivery in why(node)["incident"]["deliveries"]:
            assert delivery["receiver"].split("/")[0] in delivery["reason"], delivery
    service.shutdown()


def test_misspelled_alert_name_fails_with_a_suggestion():
    server = Server(start_sink()[1])
    post([server], "Delivered")

    url = f"--url=http://127.0.0.1:{server.port}"
    code, _, errors = run([TOCSINCTL, url, "alert", "why", "Delivred"])

    assert code == 1 and "did you mean Delivered?" in errors, errors


def test_reload_removes_only_the_series_of_removed_receivers():
    sink = Sink()

    def config(name, webhooks):
        receiver = {"name": name, "webhook_configs": [{"url": sink.url}] * webhooks}
        route = {"receiver": name, "group_by": ["alertname"], "group_wait": "0s"}
        return json.dumps({"route": route, "receivers": [receiver]})

    def reload(name):
        with open(server.config_path, "w", encoding="ascii") as f:
            f.write(config(name, webhooks=1))
        assert call(server.port, "POST", "/-/reload").status == 200

    def values(name):
        return [n for series, n in samples(server.port).items() if f'receiver="{name}"' in series]

    server = Server(config("old", webhooks=2))
    post_alerts(server.port, alert("DiskFull"))
    wait_for("both notifications", lambda: 2 in values("old"))

    reload("old")  # The two webhooks shared their series.
    assert 2 in values("old")

    reload("new")
    assert not values("old")
    wait_for("the first notification of the new receiver", lambda: 1 in values("new"))

    reload("old")
    assert not values("new")
    post_alerts(server.port, alert("Later"))
    wait_for("the series of the returned receiver", lambda: values("old"), deadline=30)


def test_missed_incident_is_dated_from_its_first_report():
    """A client gives the same start to two incidents. The receiver accepts only the first, so the
    period that is listed as missed must begin with the second report."""
    sink = Sink(respond=lambda n, path, body: 200 if n < 2 else 400)
    server = Server(CONFIG % (sink.url, sink.url))
    starts = time.time()

    post([server], "Twice", starts=starts)
    wait_for("the page", lambda: len(sink.calls) == 1, deadline=60)
    post([server], "Twice", starts=starts, ends=time.time())
    wait_for("the resolution", lambda: len(sink.calls) == 2, deadline=60)

    second_report_at = time.time()
    post([server], "Twice", starts=starts)
    wait_for("the rejected page", lambda: len(sink.calls) >= 3, deadline=60)
    post([server], "Twice", starts=starts, ends=time.time())
    wait_for("the outcome", lambda: missed(server) == [("Twice", "missed")], deadline=60, every=0.2)

    [incident] = get_json(server.port, "/api/v2/tocsin/history?outcome=missed,unknown")["incidents"]
    began_at = datetime.datetime.fromisoformat(incident["beganAt"]).timestamp()
    assert began_at > second_report_at - 0.01, incident  # The API rounds to milliseconds.


def test_muted_incident_that_ends_during_a_long_downtime_stays_muted():
    """The server is killed, and returns 12 hours later. Outlasts has fired beyond its silence, and
    Unmuted has lost its silence before, so either may have been missed."""
    skew = pathlib.Path(scratch(), "skew")
    skew.write_bytes(struct.pack("q", 0))
    config = """
route:
  receiver: pager
  group_wait: 1h
  routes: [{matchers: [alertname=Night], mute_time_intervals: [always]}]
receivers: [{name: pager, webhook_configs: [{url: "http://127.0.0.1:1"}]}]
inhibit_rules: [{source_matchers: [alertname=Silenced], target_matchers: [alertname=Inhibited]}]
time_intervals: [{name: always, time_intervals: [{}]}]
"""
    env = {"LD_PRELOAD": preload_library("skewed_clock"), "SKEW_FILE": str(skew)}
    env["ASAN_OPTIONS"] = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
    server = Server(config, env=env)
    ids = [
        post_silence(server.port, silence({"alertname": n}))
        for n in ("Silenced", "Outlasts", "Unmuted")
    ]
    post([server], "Silenced", "Inhibited", "Night", "Unmuted", ends=time.time() + 300)
    post([server], "Outlasts", ends=time.time() + 7200)

    stored = lambda: pathlib.Path(server.storage, "history").read_bytes()
    wait_for(
        "the mutings", lambda: stored().count(b"by silence") == 3 and b"inhibition" in stored()
    )
    assert call(server.port, "DELETE", "/api/v2/silence/" + ids[2]).status == 200
    wait_for("the end of one", lambda: stored().count(b"\x09alertname\x07Unmuted") == 3)
    post_silence(server.port, silence({"forces": "the alerts to the disk"}))
    server.kill()

    skew.write_bytes(struct.pack("q", 12 * 3600))
    server.restart()
    server.wait_ready()

    # The alerts are stale for five minutes. The server has mapped the file, which must keep its size.
    with skew.open("r+b") as file:
        file.write(struct.pack("q", 12 * 3600 + 600))
    rows = lambda: get_json(server.port, "/api/v2/tocsin/history")["incidents"]
    wait_for("the ends", lambda: all("endedAt" in row for row in rows()))
    assert {row["labels"]["alertname"]: row["outcome"] for row in rows()} == {
        "Silenced": "muted",
        "Inhibited": "muted",
        "Night": "muted",
        "Outlasts": "unknown",
        "Unmuted": "unknown",
    }
