"""Acknowledgements in running servers: repeats, later alerts, restarts, replication and Alertmanager peers.

The absence of a repeat is checked through tocsin_notification_repeats_skipped_total, which grows at each flush that would have sent one."""

import datetime
import http.client
import json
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
    run,
    samples,
    silence,
    wait_for,
)

ACK_CONFIG = """
global: {resolve_timeout: 1h}
route: {receiver: pager, group_by: [namespace], group_wait: 0s, group_interval: 500ms, repeat_interval: 1s}
receivers: [{name: pager, webhook_configs: [{url: "%s"}]}]
"""
SKIPPED = "tocsin_notification_repeats_skipped_total"
NAMESPACE = {"namespace": "x"}


def ctl_ack(server, *arguments):
    return run(
        [
            TOCSINCTL,
            f"--alertmanager.url=http://127.0.0.1:{server.port}",
            "alert",
            "ack",
            *arguments,
        ]
    )


def acknowledge(server, *arguments):
    code, out, err = ctl_ack(server, "--author=ann", *arguments)
    assert code == 0, err
    return out.split()


def acknowledged(server):
    return samples(server.port)["tocsin_alerts_acknowledged"]


def wait_for_skipped_repeats(server):
    before = samples(server.port)[SKIPPED]
    wait_for(
        "three skipped repeats",
        lambda: samples(server.port)[SKIPPED] >= before + 3,
        deadline=30,
        every=0.1,
    )


def expect_no_repeats(sink, *servers):
    """Lets a notification that was already under way arrive, then checks that no other follows."""
    for server in servers:
        wait_for_skipped_repeats(server)
    count = len(sink.bodies())
    for server in servers:
        wait_for_skipped_repeats(server)
    assert len(sink.bodies()) == count


def expect_repeats(sink):
    count = len(sink.bodies())
    wait_for("three more notifications", lambda: len(sink.bodies()) >= count + 3, deadline=60)


@pytest.mark.quick
def test_acknowledgement_covers_one_firing_of_the_selected_alerts():
    sink = Sink()
    server = Server(ACK_CONFIG % sink.url)
    post_alerts(server.port, alert("A", NAMESPACE))
    acknowledge(server, "namespace=x")
    expect_no_repeats(sink, server)

    # A later alert is not covered, although it has all labels of the acknowledged one.
    superset = {**NAMESPACE, "severity": "critical"}
    post_alerts(server.port, alert("A", superset))
    expect_repeats(sink)
    assert acknowledged(server) == 1

    post_alerts(server.port, alert("A", superset, ends=time.time()))
    expect_no_repeats(sink, server)

    # The acknowledgement ends when the alert resolves, so the next firing is repeated.
    post_alerts(server.port, alert("A", NAMESPACE, ends=time.time()))
    wait_for(
        "the resolved notification", lambda: sink.bodies()[-1]["status"] == "resolved", deadline=30
    )

    post_alerts(server.port, alert("A", NAMESPACE))
    expect_repeats(sink)
    assert acknowledged(server) == 0


def test_acknowledgement_survives_only_a_refuted_end():
    """Two Prometheus servers report one alert. The acknowledgement outlasts the resolution of one
    while the other renews its firing. The servers have the same URL, so only their addresses tell
    them apart."""
    sink = Sink()
    server = Server(ACK_CONFIG % sink.url)
    started = time.time() - 60

    def post_from(address, ends, starts=started):
        body = alert("A", NAMESPACE, starts=starts, ends=ends)
        body["generatorURL"] = "http://prometheus/graph?g0.expr=up"
        connection = http.client.HTTPConnection(
            "127.0.0.1", server.port, source_address=(address, 0)
        )
        connection.request(
            "POST", "/api/v2/alerts", json.dumps([body]), {"Content-Type": "application/json"}
        )
        assert connection.getresponse().status == 200
        connection.close()

    def wait_for_status(status):
        wait_for(status, lambda: [b["status"] for b in sink.bodies()[-1:]] == [status], deadline=30)

    post_from("127.0.0.2", started + 3600)
    post_from("127.0.0.3", started + 3600)
    wait_for_status("firing")
    acknowledge(server, "A")

    # The first server misses a scrape.
    post_from("127.0.0.2", time.time())
    wait_for_status("resolved")
    post_from("127.0.0.3", started + 3600)
    wait_for_status("firing")
    expect_no_repeats(sink, server)
    assert acknowledged(server) == 1

    # The alert really ends, and then recurs.
    post_from("127.0.0.3", time.time())
    wait_for_status("resolved")
    post_from("127.0.0.3", started + 3600, starts=time.time())
    expect_repeats(sink)
    assert acknowledged(server) == 0


def test_acknowledgement_ends_at_the_maximum_age():
    sink = Sink()
    server = Server(ACK_CONFIG % sink.url, extra=["--alerts.ack-max-age=2s"])
    post_alerts(server.port, alert("A", NAMESPACE))
    acknowledge(server, "A")
    wait_for(
        "the acknowledgement to expire", lambda: acknowledged(server) == 0, deadline=30, every=0.1
    )
    expect_repeats(sink)


def seconds(text):
    return datetime.datetime.fromisoformat(text).timestamp()


def hours_left(server):
    """Returns the remaining hours of each active acknowledgement, by its ID."""
    return {
        record["id"]: round((seconds(record["endsAt"]) - time.time()) / 3600, 1)
        for record in get_json(server.port, "/api/v2/silences")
        if record["status"]["state"] == "active"
    }


def test_comment_outlasts_a_hand_over_and_reaches_the_message():
    sink = Sink()
    config = {
        "global": {"message_style": "actionable"},
        "route": {"receiver": "team", "group_wait": "0s", "group_interval": "1s"},
        "receivers": [{"name": "team", "webhook_configs": [{"url": sink.url}]}],
    }
    server = Server(json.dumps(config))
    post_alerts(server.port, alert("A", NAMESPACE), alert("B", NAMESPACE))

    def comment_after(*arguments):
        code, out, err = ctl_ack(server, *arguments)
        assert code == 0, err
        return get_json(server.port, f"/api/v2/silence/{out.split()[0]}")["comment"]

    note = "rolling back"
    assert comment_after("namespace=x", "--author=ann", f"--comment={note}") == note
    assert comment_after("namespace=x", "--author=bob") == note
    assert comment_after("A", "--author=bob", "--duration=1h") == note  # A second record.

    post_alerts(server.port, alert("C", NAMESPACE))
    wait_for(
        "the note",
        lambda: (
            f'Note: "{note}"' in sink.bodies()[-1]["tocsin"].get("reason", "")
            if sink.bodies()
            else False
        ),
    )
    assert comment_after("namespace=x", "--author=bob", "--comment=") == ""


@pytest.mark.parametrize("is_removed", [False, True])
def test_messages_after_an_acknowledgement_name_it_for_the_same_incident(is_removed):
    team, manager = Sink(), Sink()
    steps = [{"after": "3s", "receiver": "manager"}]
    config = {
        "global": {"message_style": "actionable"},
        "route": {"receiver": "team", "group_wait": "0s", "group_interval": "1s"},
        "receivers": [
            {"name": "team", "webhook_configs": [{"url": team.url}]},
            {"name": "manager", "webhook_configs": [{"url": manager.url}]},
        ],
    }
    config["route"]["escalation"] = steps
    server = Server(json.dumps(config))
    post_alerts(server.port, alert("A"))
    duration = "--duration=" + ("1h" if is_removed else "1s")
    code, out, err = ctl_ack(server, "A", "--author=ann", "--comment=rolling back", duration)
    assert code == 0, err
    if is_removed:
        assert call(server.port, "DELETE", f"/api/v2/silence/{out.split()[0]}").status == 200

    reason = wait_for("the escalation", manager.bodies)[0]["tocsin"]["reason"]
    assert "still firing after 3s. Was acknowledged by ann until" in reason
    assert reason.endswith('Note: "rolling back"')

    post_alerts(server.port, alert("A", ends=time.time()))
    wait_for("the resolution", lambda: team.bodies()[-1]["status"] == "resolved")
    post_alerts(server.port, alert("A", starts=time.time()))
    wait_for("the next incident", lambda: team.bodies()[-1]["status"] == "firing")
    assert "reason" not in team.bodies()[-1]["tocsin"]


def test_tocsinctl_ack_changes_the_end_of_an_earlier_acknowledgement():
    server = Server(ACK_CONFIG % Sink().url)
    post_alerts(server.port, alert("A", NAMESPACE), alert("B", NAMESPACE))
    [first] = acknowledge(server, "namespace=x")
    assert hours_left(server) == {first: 4}
    assert acknowledge(server, "namespace=x", "--duration=30m") == [first]
    assert hours_left(server) == {first: 0.5}
    _, _, err = ctl_ack(server, "namespace=x", "--duration=2d")
    assert "reduced --duration" in err and hours_left(server) == {first: 24}

    # Only the alert that has joined needs a new record.
    post_alerts(server.port, alert("C", NAMESPACE))
    changed, second = acknowledge(server, "namespace=x", "--duration=2h")
    assert changed == first and hours_left(server) == {first: 2, second: 2}

    # B is not selected, so its acknowledgement keeps its end.
    code, _, err = ctl_ack(server, "A", "--duration=1h")
    assert code == 0 and f"{first} ends later and still applies" in err
    assert hours_left(server)[first] == 2
    assert "must be positive" in ctl_ack(server, "A", "--duration=0s")[2]


def test_extension_does_not_cover_the_next_incident():
    sink = Sink()
    server = Server(ACK_CONFIG % sink.url)
    post_alerts(server.port, alert("A", NAMESPACE), alert("B", NAMESPACE))
    wait_for("the notification", lambda: any(len(n["alerts"]) == 2 for n in sink.bodies()))
    [ack_id] = acknowledge(server, "namespace=x")
    post_alerts(server.port, alert("B", NAMESPACE, ends=time.time()))
    wait_for("the resolution", lambda: "resolved" in str(sink.bodies()[-1]["alerts"]))
    post_alerts(server.port, alert("B", NAMESPACE))

    change = {"id": ack_id, "createdBy": "bob", "duration": "8h"}
    assert json.loads(call(server.port, "POST", "/api/v2/tocsin/acks", change).body)["alerts"] == 1
    assert acknowledged(server) == 1
    why = lambda name: str(get_json(server.port, f"/api/v2/tocsin/why?filter=alertname%3D{name}"))
    wait_for("the event", lambda: "changed by bob" in why("A"))
    assert "bob" not in why("B")


def test_next_notification_is_sent_when_it_was_announced():
    """The receiver is notified again at the first flush after the end of an acknowledgement, with
    or without a step that falls due meanwhile."""
    sink = Sink()
    server = Server(f"""
route:
  receiver: pager
  group_by: [alertname]
  group_wait: 0s
  group_interval: 1s
  routes: [{{matchers: [alertname=Stepped], escalation: [{{after: 4s, receiver: manager}}]}}]
receivers: [{{name: pager, webhook_configs: [{{url: "{sink.url}"}}]}}, {{name: manager}}]
""")

    def due(name):
        incident = get_json(server.port, f"/api/v2/tocsin/incident?filter=alertname%3D{name}")
        return seconds(incident["nextNotificationAt"])

    post_alerts(server.port, alert("Stepped"), alert("Plain"))
    wait_for("both notifications", lambda: len(sink.bodies()) == 2, every=0.05)
    [ack_id] = acknowledge(server, "alertname=~.+", "--duration=7s")
    end = seconds(get_json(server.port, f"/api/v2/silence/{ack_id}")["endsAt"])
    assert due("Stepped") == pytest.approx(end, abs=1.1)
    assert due("Plain") == pytest.approx(end, abs=1.1)

    wait_for("the step to be postponed", lambda: time.time() > end - 2)
    assert due("Stepped") == pytest.approx(end, abs=1.1)
    wait_for("the notifications", lambda: len(sink.bodies()) == 4)
    assert time.time() >= end
    assert {body["groupLabels"]["alertname"] for body in sink.bodies()[2:]} == {"Plain", "Stepped"}


def test_silence_without_an_author_is_described_in_whole_sentences():
    """Alertmanager accepts an empty createdBy."""
    server = Server(ACK_CONFIG % Sink().url)
    post_silence(server.port, {**silence({"alertname": "A"}), "createdBy": ""})
    post_alerts(server.port, alert("A"))

    def explained():
        [explanation] = get_json(server.port, "/api/v2/tocsin/why?filter=alertname%3DA")
        return "an unnamed author" in str(explanation["timeline"]) and explanation

    assert "by an unnamed author" in wait_for("the muting", explained)["summary"]
    assert "by an unnamed author" in str(
        get_json(server.port, "/api/v2/tocsin/events?kind=silence")
    )


def test_acknowledgement_is_replicated_and_survives_a_crash():
    sink = Sink()
    cluster = Cluster("tocsin", "tocsin", sink=sink, peer_timeout=1, config=ACK_CONFIG % sink.url)
    first, second = cluster.nodes

    # Each replica receives the alert from another server of a Prometheus HA pair.
    for node, age in (first, 60), (second, 30):
        post_alerts(
            node.port,
            {
                **alert("A", NAMESPACE, starts=time.time() - age),
                "generatorURL": f"http://prometheus-{age}/graph",
            },
        )
    [ack_id] = acknowledge(first, "A", "--comment=rolling back")
    expect_no_repeats(sink, first, second)

    text = lambda: [
        e["text"]
        for e in get_json(second.port, "/api/v2/tocsin/events?kind=silence&filter=alertname%3DA")[
            "events"
        ]
    ]
    assert wait_for("the history event", text)[0].startswith(
        "acknowledgement for 1 alert by ann: rolling back, expires "
    )

    # With both replicas killed, the acknowledgement can only come from the disk.
    second.kill()
    first.kill()
    first.restart()
    expect_no_repeats(sink, first)

    assert call(first.port, "DELETE", f"/api/v2/silence/{ack_id}").status == 200
    expect_repeats(sink)


def test_alertmanager_peer_still_notifies_acknowledged_alert():
    sink = Sink()
    cluster = Cluster("tocsin", "am", sink=sink, peer_timeout=1, config=ACK_CONFIG % sink.url)
    tocsin, alertmanager = cluster.nodes
    for node in cluster.nodes:
        post_alerts(node.port, alert("A", NAMESPACE))
    [ack_id] = acknowledge(tocsin, "A")
    wait_for(
        "Alertmanager to receive the record", lambda: ack_id in alertmanager.silences(), deadline=30
    )

    expect_repeats(sink)
    assert acknowledged(tocsin) == 1
    assert [a["status"]["state"] for a in get_json(alertmanager.port, "/api/v2/alerts")] == [
        "active"
    ]


def test_tocsinctl_ack_splits_many_alerts_and_rejects_no_match():
    """An acknowledgement holds at most 5000 alerts, so 5001 alerts need two."""
    server = Server("route: {receiver: none}\nreceivers: [{name: none}]\n")
    post_alerts(server.port, *[alert("Many", {"n": str(n)}) for n in range(5001)])
    assert len(acknowledge(server, "Many")) == 2
    assert acknowledged(server) == 5001

    code, _, err = ctl_ack(server, "Other")
    assert code == 1 and "no firing alert matches" in err, err

    too_many = {"fingerprints": ["0" * 16] * 5001, "createdBy": "ann"}
    status, _, body = call(server.port, "POST", "/api/v2/tocsin/acks", too_many)
    assert status == 400 and b"more than 5000 elements" in body, body
