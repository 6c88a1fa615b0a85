"""Acknowledgements in running servers: repeats, later alerts, restarts, replication and Alertmanager peers.

The absence of a repeat is checked through tocsin_notification_repeats_skipped_total, which grows at each flush that would have sent one."""

import http.client
import json
import time

import pytest

from cluster_lib import Cluster
from harness import (
    TOCSINCTL,
    Server,
    Sink,
    alert,
    call,
    get_json,
    post_alerts,
    run,
    samples,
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
