"""Tests the explanation of why an alert was or was not notified. Nine alerts with different
outcomes are queried through the API and tocsinctl, also after kill -9 and on a replica that did not
send. The file also tests the status that replicas report about each other.
"""

import datetime
import json
import os
import pathlib
import re
import signal
import socket
import time

import pytest

from harness.cluster_lib import Cluster
from harness.base import (
    TOCSINCTL,
    Server,
    Sink,
    alert,
    call,
    free_port,
    get_json,
    post_alerts,
    post_silence,
    run,
    scratch,
    silence,
    wait_for,
)

# An alert's name selects its outcome. Names without a route of their own go to the working pager.
CONFIG = """
route:
  receiver: pager
  group_by: [alertname]
  group_wait: 0s
  group_interval: 1s
  routes:
  - {receiver: nobody, matchers: [alertname="Nowhere"]}
  - {receiver: dead, matchers: [alertname="Dead"]}
  - {receiver: strict, matchers: [alertname="Refused"]}
  - {receiver: pager, matchers: [alertname="Night"], active_time_intervals: [never]}
  - {receiver: pager, matchers: [alertname="Rare"], group_interval: 1h}
  - {receiver: strict, matchers: [alertname="Both"], active_time_intervals: [never], continue: true}
  - {receiver: pager, matchers: [alertname="Both"]}
  - {receiver: pager, matchers: [alertname="Waits"], group_wait: 1h}
receivers:
- name: pager
  webhook_configs: [{url: "%s"}]
- name: nobody
- name: strict
  webhook_configs: [{url: "%sstrict"}]
- name: dead
  webhook_configs: [{url: "http://127.0.0.1:1/"}]
inhibit_rules:
- {source_matchers: [alertname="Source"], target_matchers: [alertname="Target"]}
time_intervals:
- {name: never, time_intervals: [{years: ['1999']}]}
"""

# The text that the explanation of each alert must contain. Unknown is never posted.
OUTCOMES = {
    "ToNotify": "pager/webhook[0] was notified",
    "Silenced": "muted by silence",
    "Target": "by an inhibition rule, because",
    "Night": "time interval never",
    "Nowhere": "no integration",
    "Dead": "connection refused",
    "Refused": "401",
    "Waits": "waiting for its next flush",
    "Unknown": "No such alert is firing",
}


def strict_sink():
    """Returns a webhook server that rejects the receiver `strict` with 401 and accepts the
    others."""
    return Sink(respond=lambda n, path, body: 401 if path == "/strict" else 200)


def config(sink):
    return CONFIG % (sink.url, sink.url)


def why(port, name, host=""):
    """Returns the explanation of the first alert with this name and, if given, this host label."""
    status, _, body = call(
        port,
        "GET",
        f"/api/v2/tocsin/why?filter=alertname%3D%22{name}%22" + (host and f"&filter=host%3D{host}"),
    )
    assert status == 200, body
    return json.loads(body)[0]


def true_reason(port, name, words, host=""):
    """Waits until the summary of the alert's explanation contains `words`. A leading "Z" in `words`
    matches the end of a timestamp."""
    wait_for(
        f"{name}: {words}",
        lambda: words in why(port, name, host)["summary"],
        deadline=20,
        every=0.1,
    )


def timeline(port, name, event, host=""):
    """Returns the entries of one kind in the alert's timeline."""
    return [entry for entry in why(port, name, host)["timeline"] if entry["event"] == event]


def wait_entry(port, name, event, host=""):
    """Waits for an entry of this kind in the alert's timeline, and returns its text."""
    entries = lambda: timeline(port, name, event, host)
    return wait_for(f"{name}: {event}", entries, deadline=60, every=0.1)[0]["text"]


def on_disk(s, text):
    """Waits until a history file of server `s` contains the bytes, and returns its path."""

    def find():
        paths = pathlib.Path(s.storage).glob("history*")
        return next((path for path in paths if text in path.read_bytes()), None)

    return wait_for(f"{text} to be on the disk", find, deadline=20)


def events(port, query):
    return get_json(port, "/api/v2/tocsin/events?" + query)["events"]


@pytest.fixture(scope="module")
def common():
    """Each test of this server uses alert names of its own."""
    return Server(config(strict_sink())).share()


def test_alert_explanation_has_right_reason_also_after_kill():
    """Posts one alert for each outcome in OUTCOMES and checks its explanation. Source inhibits
    Target, and the receiver of Dead is unreachable."""
    sink = strict_sink()
    server = Server(config(sink))
    post_silence(server.port, silence({"alertname": "Silenced"}, comment="being fixed"))
    post_alerts(server.port, *[alert(name) for name in [*OUTCOMES, "Source"] if name != "Unknown"])
    for name, words in OUTCOMES.items():
        true_reason(server.port, name, words)
    _, out, _ = run(
        [TOCSINCTL, f"--alertmanager.url=http://127.0.0.1:{server.port}", "alert", "why", "Dead"]
    )
    assert "connection refused" in out and "-> dead" in out, out

    # The record of a sent notification must survive a kill once it is on disk.
    time_of = lambda name: [
        step["text"] for step in why(server.port, name)["steps"] if step["step"] == "sent"
    ]
    before = time_of("ToNotify")
    on_disk(server, b'{alertname="ToNotify"}')
    server.kill()
    again = Server(config(sink), storage=server.directory)
    true_reason(again.port, "ToNotify", OUTCOMES["ToNotify"])
    assert before[0] in [step["text"] for step in why(again.port, "ToNotify")["steps"]], (
        before,
        why(again.port, "ToNotify"),
    )


RULES = """
groups:
- name: g
  rules:
  - {alert: ToNotify, expr: 'label_replace(vector(1), "host", "soon", "", "")', for: 1h, labels: {team: db}}
  - {alert: ToNotify, expr: 'label_replace(vector(1), "host", "test", "", "")', labels: {team: db}}
  - {alert: Quiet, expr: vector(1) > 2, labels: {team: db, value: "{{ $value }}"}}
  - {alert: Broken, expr: 'label_replace(vector(1), "a", "", "a", "(")'}
"""
RULER = """
global: {evaluation_interval: 1s, external_labels: {cluster: eu, replica: a}}
rule_files: [rules.yml]
alerting: {alert_relabel_configs: [{regex: replica, action: labeldrop}, {source_labels: [host], regex: test, action: drop}]}
"""


def test_unsent_alert_is_explained_by_its_rule_with_rule_labels():
    """No rule in RULES delivers an alert. ToNotify is pending for the host "soon" and dropped by
    relabeling for the host "test". Broken has an invalid regex, and Quiet never matches. The route
    to the receiver `dead` is changed to match the rules' label team="db"."""
    directory = scratch()
    pathlib.Path(directory, "rules.yml").write_text(RULES)
    server = Server(
        RULER + config(strict_sink()).replace('alertname="Dead"', 'team="db"'),
        storage=directory,
        extra=[f"--storage.tsdb.path={directory}/samples"],
    )
    true_reason(server.port, "ToNotify", "after it has matched for 1h", "soon")
    true_reason(server.port, "ToNotify", "alert_relabel_configs would drop this alert", "test")
    true_reason(server.port, "ToNotify", "rule does not currently match these labels", "other")
    true_reason(server.port, "Broken", "rule failed to evaluate: invalid regular expression")

    # Static and external labels apply. The templated label and the dropped `replica` do not.
    assert why(server.port, "Quiet")["labels"] == {
        "alertname": "Quiet",
        "cluster": "eu",
        "team": "db",
    }
    assert "-> dead" in str(why(server.port, "Quiet"))
    assert "rule" not in why(server.port, "Unknown")["summary"]

    _, out, _ = run(
        [
            TOCSINCTL,
            f"--alertmanager.url=http://127.0.0.1:{server.port}",
            "--date.format=relative",
            "alert",
            "why",
            "ToNotify",
            "host=soon",
        ]
    )
    assert re.search(r"rule has matched for \w+ and ", out), out


def test_missing_notification_is_explained_with_a_reason(common):
    """Rare has a group_interval of 1h, so it is not sent after its silence is deleted. Waits has a
    group_wait of 1h and resolves before its first flush."""
    id = post_silence(common.port, silence({"alertname": "Rare"}, author="ann"))
    post_alerts(common.port, alert("Rare"), alert("Waits"))
    on_disk(common, b"by silence " + id.encode())
    call(common.port, "DELETE", "/api/v2/silence/" + id)
    true_reason(
        common.port,
        "Rare",
        f'No notification was sent. The alert was muted by silence {id} of ann, "c", until 20',
    )
    post_alerts(common.port, alert("Waits", ends=time.time()))
    true_reason(
        common.port,
        "Waits",
        "No notification was sent while the alert fired: the alert ended before the next flush",
    )


def test_alert_history_events_are_listed_newest_first():
    """The receiver of ToNotify works, and that of Dead is unreachable."""
    sink = strict_sink()
    server = Server(config(sink))
    post_alerts(server.port, alert("ToNotify", {"host": "a"}), alert("Dead"))
    send_request = lambda query: events(server.port, query)
    wait_for(
        "both attempts",
        lambda: len({e["receiver"] for e in send_request("kind=notification")}) == 2,
        deadline=20,
        every=0.1,
    )

    notified = send_request("filter=alertname%3DToNotify")
    assert [e["kind"] for e in notified] == ["notification", "alert"], notified
    assert notified[0]["ok"]
    assert not send_request("filter=alertname%3DDead&kind=notification")[0]["ok"]
    assert call(server.port, "GET", "/api/v2/tocsin/events?limit=0").status == 400


def test_alert_history_records_only_changes_of_state():
    server = Server(config(strict_sink()))
    texts = lambda query: [e["text"] for e in reversed(events(server.port, query))]
    for value in range(20):
        for sender in "ab":
            post_alerts(
                server.port,
                {
                    **alert("ToNotify", {}, {"value": str(value)}),
                    "generatorURL": f"http://{sender}/",
                },
            )

    assert texts("kind=alert") == ['firing {alertname="ToNotify"}']

    # Editing a silence is an event too.
    made = get_json(
        server.port,
        "/api/v2/silence/" + post_silence(server.port, silence({"a": "b"}, author="ann")),
    )
    post_silence(server.port, {**made, "comment": "other"})
    assert (
        texts("kind=silence")[1] == f'silence changed by ann: other (a="b") until {made["endsAt"]}'
    ), texts("kind=silence")

    # A restart neither loses nor adds alert events, and new ones are still recorded.
    before = texts("kind=alert")
    server.stop()
    server = Server(config(strict_sink()), storage=server.directory)
    assert texts("kind=alert") == before

    post_alerts(server.port, alert("ToNotify", {}, {"value": "new"}), alert("Nowhere"))
    wait_for(
        "one more event", lambda: texts("kind=alert") == [*before, 'firing {alertname="Nowhere"}']
    )


def test_alert_groups_api_returns_304_for_matching_etag():
    server = Server(config(strict_sink()))
    post_alerts(server.port, alert("Waits"))
    send_request = lambda tag: call(
        server.port, "GET", "/api/v2/tocsin/groups", headers={"If-None-Match": tag}
    )
    tag = {name.lower(): value for name, value in send_request('"other"')[1].items()}["etag"]
    assert send_request(tag)[::2] == (304, b"")
    post_silence(server.port, silence({"alertname": "Waits"}))
    assert send_request(tag)[0] == 200


def sent(port, name):
    return [entry["at"] + entry["text"] for entry in timeline(port, name, "notified")]


def test_alert_is_not_shown_as_notified_just_because_its_group_was():
    """The Rare alerts share a group with a group_interval of 1h. Only the host "first" is sent:
    "quiet" is silenced, and "late" arrives after the flush."""
    server = Server(config(strict_sink()))
    post_silence(server.port, silence({"host": "quiet"}))
    post_alerts(
        server.port,
        alert("Rare", {"host": "first"}),
        alert("Rare", {"host": "quiet"}),
        alert("Both"),
        alert("Source"),
    )
    true_reason(server.port, "Rare", "pager/webhook[0] was notified", "first")
    assert "sent for 1 alert'" in str(why(server.port, "Rare", "first"))
    assert "not notified yet" in str(why(server.port, "Rare", "quiet"))

    post_alerts(server.port, alert("Rare", {"host": "late"}))
    true_reason(
        server.port,
        "Rare",
        "No notification was sent. The group for pager is waiting for its next flush at 2",
        "late",
    )

    # Both matches a route that is never active and a normal one, so it does not count as muted.
    true_reason(server.port, "Both", "Z. The route to strict is active only during")
    totals = get_json(server.port, "/api/v2/tocsin/groups?filter=alertname%3DBoth")["totals"]
    assert (totals["active"], totals["muted"]) == (1, 0), totals

    # Target was never posted, but Source would inhibit it.
    true_reason(server.port, "Target", "would be muted by an inhibition rule")


def test_alert_history_keeps_muting_and_expiry_of_a_past_alert(common):
    id = post_silence(common.port, silence({"alertname": "Silenced"}, author="ann"))
    post_alerts(common.port, alert("Silenced"))
    on_disk(common, b"by silence " + id.encode())
    post_alerts(
        common.port, alert("Silenced", ends=time.time() - 1), alert("Lapses", ends=time.time() + 3)
    )
    true_reason(
        common.port,
        "Silenced",
        f'fired: the alert was silenced. The alert was muted by silence {id} of ann, "c".',
    )

    # Lapses is not posted again, so its expiry after 3 s must add an event by itself.
    wait_for(
        "its end",
        lambda: (
            [
                e["text"].split()[0]
                for e in events(common.port, "kind=alert&filter=alertname%3DLapses")
            ]
            != ["firing"]
        ),
        deadline=30,
    )


def host(name, **times):
    """Returns an alert for the working receiver, with the label host=name."""
    return alert("ToNotify", {"host": name}, **times)


def test_past_notifications_are_not_explained_by_current_routes():
    """Two alerts are sent to the pager, grouped by dc. The host "over" resolves and "on" keeps
    firing. After the routes change, both explanations must still show the notification."""
    text = config(strict_sink())
    server = Server(text.replace("[alertname]", "[dc]"))
    post_alerts(server.port, host("over"), host("on"))
    true_reason(server.port, "ToNotify", OUTCOMES["ToNotify"], "over")
    post_alerts(server.port, host("over", ends=time.time()))
    wait_entry(server.port, "ToNotify", "resolution", "over")
    notified = [e["text"] for e in events(server.port, "kind=notification&filter=host%3Dover")]
    assert "(1 resolved)" in notified[0] and "resolved" not in notified[-1], notified

    # Route ToNotify to the receiver without integrations, and group by alertname.
    pathlib.Path(server.config_path).write_text(text.replace("Nowhere", "ToNotify"))
    assert call(server.port, "POST", "/-/reload").status == 200
    true_reason(server.port, "ToNotify", "pager/webhook[0] was notified", "over")
    true_reason(server.port, "ToNotify", "pager/webhook[0] was notified", "on")


def test_each_alert_of_a_group_has_its_own_history():
    """Four alerts share a group and differ in their host. a, b and c are notified, and b is
    silenced afterwards. "never" is silenced for as long as it fires."""
    status = [200]
    server = Server(config(Sink(respond=lambda n, path, body: status[0])))
    post_silence(server.port, silence({"host": "never"}))
    post_alerts(server.port, host("a"), host("b"), host("never"))
    true_reason(server.port, "ToNotify", OUTCOMES["ToNotify"], "b")
    post_silence(server.port, silence({"host": "b"}))
    post_alerts(server.port, host("c"), host("never", ends=time.time()))
    true_reason(server.port, "ToNotify", OUTCOMES["ToNotify"], "c")
    true_reason(server.port, "ToNotify", "Z. pager/webhook[0] was notified at", "b")
    true_reason(server.port, "ToNotify", "No notification was sent while the alert fired", "never")
    assert not events(
        server.port, "kind=notification&filter=alertname%3DToNotify&filter=host%3Dnever"
    )

    # The receiver now rejects the notification that resolves a and repeats c.
    status[0] = 401
    post_alerts(server.port, host("a", ends=time.time()))
    assert "the resolution began to fail" in wait_entry(server.port, "ToNotify", "failing", "a")
    true_reason(server.port, "ToNotify", "it was notified of this alert earlier", "c")


def test_alert_omitted_from_notification_is_not_shown_as_notified():
    """Refused goes to a webhook with max_alerts: 1 and send_resolved: false, so only the firing of
    host a is sent. The 130 other alerts go to a webhook without a limit, so even the last is
    notified."""
    server = Server(
        config(Sink()).replace('strict"}', 'strict", max_alerts: 1, send_resolved: false}')
    )
    post_alerts(
        server.port,
        *[alert("Refused", {"host": h}) for h in "ab"],
        *[host(f"h{i:03}") for i in range(130)],
    )
    true_reason(server.port, "Refused", "max_alerts removed the alert", "b")
    true_reason(server.port, "ToNotify", OUTCOMES["ToNotify"], "h129")
    post_alerts(
        server.port,
        alert("Refused", {"host": "a"}, ends=time.time()),
        host("h129", ends=time.time()),
    )
    wait_entry(server.port, "Refused", "resolved", "a")
    assert not timeline(server.port, "Refused", "resolution", "a")
    assert timeline(server.port, "ToNotify", "notified", "h129")
    true_reason(server.port, "ToNotify", "Z. pager/webhook[0] was notified", "h129")


def test_alert_flap_within_group_interval_continues_its_incident():
    """Rare has a group_interval of 1h. It resolves, fires and resolves before the next flush, and
    must still be explained by its first notification."""
    server = Server(config(strict_sink()))
    post_alerts(server.port, alert("Rare"))
    true_reason(server.port, "Rare", OUTCOMES["ToNotify"])
    for over in (True, False, True):
        time.sleep(0.005)  # The history has millisecond resolution.
        post_alerts(server.port, alert("Rare", ends=time.time() if over else None))
    true_reason(server.port, "Rare", "Z. pager/webhook[0] was notified")


def test_restarted_replica_knows_when_an_alert_ended():
    """While one replica is down, ToNotify resolves, and Missed fires and resolves. After its
    restart, the replica must explain both, with the real end time of ToNotify."""
    cluster = Cluster("tocsin", "tocsin", config=config(strict_sink()))
    here, away = cluster.nodes
    post_alerts(here.port, alert("ToNotify"))
    true_reason(away.port, "ToNotify", OUTCOMES["ToNotify"])
    on_disk(away, b"\x09alertname\x08ToNotify")
    on_disk(away, b"pager/webhook[0]")
    away.kill()
    post_alerts(here.port, alert("ToNotify", ends=time.time()), alert("Missed"))
    ended = time.time()
    wait_for(
        "the notification",
        lambda: "[0] was notified" in why(here.port, "Missed")["summary"],
        deadline=60,
    )

    post_alerts(here.port, alert("Missed", ends=time.time()))
    away.restart()
    for name in ("ToNotify", "Missed"):
        wait_entry(away.port, name, "resolution")

    # The summary starts with "The alert resolved at TIME."
    output = lambda: datetime.datetime.strptime(
        why(away.port, "ToNotify")["summary"].split()[4][:-1], "%Y-%m-%dT%H:%M:%S.%f%z"
    ).timestamp()
    wait_for("the time of its end", lambda: output() < ended + 0.01, deadline=20)
    assert "resolved" not in sent(away.port, "ToNotify")[0]


def test_replica_rejoining_with_same_name_gets_missed_history():
    """The second replica gets a fixed peer name, and is stopped while the first sends a
    notification. That event must reach its history file after it rejoins."""
    cluster = Cluster("tocsin", "tocsin", config=config(strict_sink()))
    here, away = cluster.nodes
    away.more.append("--cluster.peer-name=away")
    away.stop()
    away.restart()
    cluster.wait_whole()
    away.stop()
    post_alerts(here.port, alert("ToNotify"))
    on_disk(here, b"pager/webhook[0]")
    away.restart()
    on_disk(away, b"pager/webhook[0]")


def test_hanging_receiver_is_reported_as_not_reached():
    """The webhook for the alert Dead is pointed at a socket that listens but never responds."""
    with socket.create_server(("127.0.0.1", 0)) as mute:
        server = Server(
            config(strict_sink()).replace("127.0.0.1:1/", f"127.0.0.1:{mute.getsockname()[1]}/")
        )
        post_alerts(server.port, alert("Dead"))
        wait_for(
            "the reason",
            lambda: "dead/webhook[0] could not be notified" in why(server.port, "Dead")["summary"],
            deadline=60,
            every=0.2,
        )


def test_torn_alert_history_file_loses_no_later_events():
    """Twice kills the server and appends an incomplete record to its history file. The firing and
    the resolution of each round must survive. A marker alert, posted last, shows when they are on
    disk."""
    server = Server(config(strict_sink()))
    for host in ("before", "after"):
        post_alerts(server.port, alert("Waits", {"host": host}))
        post_alerts(
            server.port,
            alert("Waits", {"host": host}, ends=time.time() - 1),
            alert("Waits", {"last": host + " all"}),
        )
        path = on_disk(server, f"{host} all".encode())
        server.kill()
        path.write_bytes(path.read_bytes() + b"\x7f\x00")
        server = Server(config(strict_sink()), storage=server.directory)
        assert len(events(server.port, f"filter=host%3D{host}")) == 2, host


def test_labels_cannot_inject_escapes_into_alert_explanation():
    server = Server(config(strict_sink()))
    name = 'a:{"b\x1b[2J\n'
    post_alerts(server.port, alert(name, {"host": "odd"}))
    assert wait_for(
        "the notification", lambda: events(server.port, "kind=notification"), deadline=20
    )[0]["labels"] == {"alertname": name}

    _, out, _ = run(
        [
            TOCSINCTL,
            f"--alertmanager.url=http://127.0.0.1:{server.port}",
            "alert",
            "why",
            "host=odd",
        ]
    )
    assert "\x1b" not in out and "\\u001b[2J\\u000a" in out, out


def test_duplicate_notification_is_explained_by_a_partition():
    """Two servers that do not know each other both notify one alert. A third joins both, and must
    find the duplicate in their histories."""
    text = config(strict_sink())
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    for address in addresses[:2]:
        server = Server(text, cluster=address, extra=["--cluster.settle-timeout=0s"])
        post_alerts(server.port, alert("Rare"))
        true_reason(server.port, "Rare", "pager/webhook[0] was notified")
    both = Server(text, cluster=addresses[2], extra=[f"--cluster.peer={a}" for a in addresses[:2]])
    post_alerts(both.port, alert("Rare"))
    wait_entry(both.port, "Rare", "duplicate")


def test_alerts_are_counted_by_hour_route_and_cause_of_muting():
    server = Server(config(strict_sink()))
    own = lambda path: get_json(server.port, "/api/v2/tocsin/" + path)
    id = post_silence(server.port, silence({"alertname": "Both"}))
    ago = lambda hours: time.time() - hours * 3600
    post_alerts(
        server.port,
        alert("ToNotify", {"host": "a"}, starts=ago(4.5)),
        alert("ToNotify", {"host": "b"}, starts=ago(1.5)),
        alert("Both"),
    )
    post_alerts(server.port, alert("ToNotify", {"host": "a"}, starts=ago(4.5), ends=ago(0)))
    # Only the history still has the alert's first firing.
    post_alerts(server.port, alert("ToNotify", {"host": "a"}))
    group = own("groups?filter=host%3Db")["groups"][0]
    b = group["examples"][0]["fingerprint"]

    # Activity is the number of firing alerts in each of the last 24 hours. Host a spans five of
    # them, and b two. An unknown ID gets zeros, and a malformed one is omitted.
    assert own(f"activity?ids={group['id']},{b},0,nonsense") == {
        group["id"]: [0] * 19 + [1, 1, 1, 2, 2],
        b: [0] * 22 + [1, 1],
        "0": [0] * 24,
    }

    # The root route has the two ToNotify alerts. Both matches two child routes and counts once.
    routes = own("routes?filter=alertname%3DBoth")["routes"]
    assert (routes[0]["alerts"], routes[0]["subtreeAlerts"]) == (2, 3), routes
    assert [(r["receiver"], r["alerts"]) for r in routes if r["matched"]] == [
        ("strict", 1),
        ("pager", 1),
    ], routes
    assert own("mutes") == {id: 1}


def test_alert_history_includes_the_actions_of_peers():
    """Alerts with every outcome are posted to one replica, and both must explain them."""
    cluster = Cluster("tocsin", "tocsin", config=config(strict_sink()))
    post_silence(cluster.nodes[0].port, silence({"alertname": "Silenced"}, comment="being fixed"))
    post_alerts(
        cluster.nodes[0].port, *[alert(name) for name in [*OUTCOMES, "Source"] if name != "Unknown"]
    )
    for node in cluster.nodes:
        for name, words in OUTCOMES.items():
            true_reason(node.port, name, words)
    wait_for(
        "the same notification history on both replicas",
        lambda: (
            sent(cluster.nodes[0].port, "ToNotify") == sent(cluster.nodes[1].port, "ToNotify")
            and " by " in sent(cluster.nodes[0].port, "ToNotify")[0]
        ),
    )

    # A restarted replica fetches the event that it missed, without duplicating the earlier one.
    cluster.nodes[1].kill()
    post_silence(cluster.nodes[0].port, silence({"alertname": "x"}, comment="meanwhile"))
    cluster.nodes[1].restart()
    for name, words in OUTCOMES.items():
        true_reason(cluster.nodes[1].port, name, words)
    silences = lambda: [
        event["text"]
        for event in get_json(cluster.nodes[1].port, "/api/v2/tocsin/events?kind=silence")["events"]
    ]
    wait_for("the missed silence event", lambda: any("meanwhile" in text for text in silences()))
    assert len(silences()) == len(set(silences())) == 2, silences()


def replicas(port):
    return {n["name"]: n["problems"] for n in get_json(port, "/api/v2/tocsin/cluster")["replicas"]}


def test_inconsistent_or_missing_replicas_are_reported():
    """The cluster has three tocsin replicas and an Alertmanager, which reports no version. A
    changed configuration, a crash and a shutdown are each reported for the replica concerned."""
    cluster = Cluster("tocsin", "tocsin", "tocsin", "am")
    send_request = lambda node: get_json(node.port, "/api/v2/tocsin/cluster")
    names = {node.port: node.status()["name"] for node in cluster.nodes}
    alike = lambda: all(
        send_request(n)["consistent"]
        and len([replica for replica in send_request(n)["replicas"] if "version" in replica]) == 3
        for n in cluster.nodes[:3]
    )
    wait_for("three replicas that agree", alike, deadline=20)

    post_silence(cluster.nodes[0].port, silence({"alertname": "x"}))
    wait_for(
        "the silence everywhere",
        lambda: (
            alike()
            and {
                replica["silences"]
                for replica in send_request(cluster.nodes[0])["replicas"]
                if "version" in replica
            }
            == {1}
        ),
    )

    with open(cluster.nodes[2].config_path, "a", encoding="utf-8") as f:
        f.write("# other\n")
    assert call(cluster.nodes[2].port, "POST", "/-/reload").status == 200

    odd = names[cluster.nodes[2].port]
    for node in cluster.nodes[:3]:
        wait_for(
            "the differing replica to be reported",
            lambda n=node: replicas(n.port)[odd] == ["has a different configuration"],
        )
        assert [t for t in replicas(node.port).values() if t] == [["has a different configuration"]]

    cluster.nodes[2].kill()
    wait_for(
        "the dead replica to be reported",
        lambda: replicas(cluster.nodes[0].port)[odd] == ["is unreachable"],
        deadline=30,
    )

    cluster.nodes[1].stop()
    wait_for(
        "the replica that left to be reported",
        lambda: (
            replicas(cluster.nodes[0].port)[names[cluster.nodes[1].port]]
            == ["has left the cluster"]
        ),
        deadline=30,
    )
    assert replicas(cluster.nodes[0].port)[names[cluster.nodes[0].port]] == []


def test_explanation_keeps_acknowledgement_of_resolved_alert(common):
    post_alerts(common.port, alert("ToNotify"))
    true_reason(common.port, "ToNotify", OUTCOMES["ToNotify"])
    assert (
        run(
            [
                TOCSINCTL,
                f"--alertmanager.url=http://127.0.0.1:{common.port}",
                "alert",
                "ack",
                "ToNotify",
                "--author=ann",
            ]
        ).returncode
        == 0
    )
    assert "The alert is acknowledged by ann" in why(common.port, "ToNotify")["summary"]

    post_alerts(common.port, alert("ToNotify", ends=time.time()))
    wait_for(
        "the resolution", lambda: "The alert resolved at" in why(common.port, "ToNotify")["summary"]
    )
    assert "acknowledged" not in why(common.port, "ToNotify")["summary"]
    assert "by ann" in wait_entry(common.port, "ToNotify", "acknowledged")


def test_peer_that_was_never_reached_is_named():
    peer = f"127.0.0.1:{free_port()}"
    server = Server(
        "route: {receiver: all}\nreceivers: [{name: all}]\n",
        cluster=f"127.0.0.1:{free_port()}",
        extra=[f"--cluster.peer={peer}", "--cluster.settle-timeout=0s"],
    )
    wait_for("the unreached peer to be listed", lambda: peer in replicas(server.port))
    problems = replicas(server.port)
    assert "unreachable since this replica started" in problems.pop(peer)[0]
    assert list(problems.values()) == [[]]


@pytest.mark.timed
def test_replicas_stopped_together_exit_promptly():
    cluster = Cluster("tocsin", "tocsin", "tocsin")
    wait_for("a cluster", lambda: all(len(node.status()["peers"]) == 3 for node in cluster.nodes))
    started = time.monotonic()
    for node in cluster.nodes:
        os.kill(node.pid, signal.SIGTERM)
    for node in cluster.nodes:
        node.p.wait(20)
    assert time.monotonic() - started < 8, "the replicas delayed each other's shutdown"
