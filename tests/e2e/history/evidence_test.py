"""Tests that the reports follow a change: a stopped replica, an invalid file, a repaired receiver and
a new silence. The expected answers describe what each test has done."""

import json
import time
from pathlib import Path

import pytest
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
    scratch,
    silence,
    wait_for,
)
from harness.cluster_lib import Cluster

CONFIG = """
route: {receiver: pager, group_by: [alertname], group_wait: 0s, group_interval: 200ms}
receivers: [{name: pager, webhook_configs: [{url: "%s", send_resolved: false}]}]
"""


def problems(node):
    replicas = get_json(node.port, "/api/v2/tocsin/cluster")["replicas"]
    return {r["address"]: r["problems"] for r in replicas if r["problems"]}


def integrations(server):
    return get_json(server.port, "/api/v2/tocsin/integrations")["integrations"]


def results(server):
    return [(entry["ok"], entry["failingGroups"]) for entry in integrations(server)]


def ctl(server, *arguments):
    return run([TOCSINCTL, f"--alertmanager.url=http://127.0.0.1:{server.port}", *arguments])


def fail_once(*servers):
    """Leaves a failure whose alert has ended. The receiver must reject the notification."""
    for server in servers:
        post_alerts(server.port, alert("Past"))
    wait_for("the failure", lambda: all(results(s) == [(False, 1)] for s in servers))
    for server in servers:
        post_alerts(server.port, alert("Past", ends=time.time()))
    wait_for("the end", lambda: all(results(s) == [(False, 0)] for s in servers))

    # A flush from before the end may still wait for its turn, and would deliver after a repair.
    no_groups = b"\nalertmanager_dispatcher_aggregation_groups 0\n"
    wait_for(
        "the last flush",
        lambda: all(no_groups in call(s.port, "GET", "/metrics").body for s in servers),
    )


def test_peer_reports_an_invalid_file_and_a_shutdown():
    extensions = Path(scratch()) / "extensions.yml"
    extensions.write_text("{}")
    cluster = Cluster("tocsin", "tocsin", extra=[f"--config.extensions-file={extensions}"])
    here, other = cluster.nodes
    address = f"127.0.0.1:{other.gossip}"

    invalid = ["has an invalid Extensions configuration; its log has the error"]
    for text, expected in ("unknown: 1", {address: invalid}), ("{}", {}):
        extensions.write_text(text)
        call(other.port, "POST", "/-/reload")
        wait_for(f"the status after {text}", lambda e=expected: problems(here) == e)

    other.stop()
    wait_for("the shutdown", lambda: problems(here) == {address: ["has left the cluster"]})
    assert f"{address} has left the cluster" in ctl(here, "cluster", "show").stderr


def test_successful_test_clears_a_failure_on_all_replicas_and_after_a_restart():
    status = [400]
    sink = Sink(lambda *_: status[0])
    cluster = Cluster(
        "tocsin",
        "tocsin",
        config=CONFIG % sink.url,
        extra=["--web.enable-admin-api", "--alerts.builtin=off"],
    )
    here, other = cluster.nodes
    fail_once(here, other)

    def send_test(send):
        body = {"receiver": "pager", "labels": {"alertname": "Test"}, "send": send}
        response = call(here.port, "POST", "/api/v2/tocsin/receivers/test", body)
        return json.loads(response.body)["integrations"][0]["result"]

    assert send_test(True) == "failed"
    status[0] = 200
    assert send_test(False) == "rendered"
    assert results(here) == [(False, 0)]

    assert send_test(True) == "sent"
    assert results(here) == [(True, 0)]
    wait_for("the peer", lambda: results(other) == [(True, 0)])

    here.stop()
    other.stop()
    other.restart()
    wait_for("the stored result", lambda: results(other) == [(True, 0)])
    assert integrations(other)[0]["test"]


def test_failed_test_counts_until_the_settings_change():
    status = [200]
    sink = Sink(lambda *_: status[0])
    server = Server(CONFIG % sink.url, extra=["--web.enable-admin-api"])
    for status[0] in 200, 401:
        body = {"receiver": "pager", "send": True}
        assert call(server.port, "POST", "/api/v2/tocsin/receivers/test", body).status == 200

    [result] = integrations(server)
    assert (result["ok"], result["test"]) == (False, True)
    assert result["error"] == "unexpected status code 401"

    Path(server.config_path).write_text(CONFIG % (sink.url + "/new"))
    assert call(server.port, "POST", "/-/reload").status == 200
    wait_for("the new settings", lambda: integrations(server) == [])


@pytest.mark.parametrize("how", ["reload", "restart"])
def test_changed_receiver_clears_a_failure_until_the_next(how):
    sink = Sink(lambda *_: 400)
    server = Server(CONFIG % sink.url)

    def apply(config, how):
        if how == "reload":
            Path(server.config_path).write_text(config)
            assert call(server.port, "POST", "/-/reload").status == 200
            return server
        server.stop()
        return Server(config, storage=server.directory)

    fail_once(server)
    server = apply(CONFIG % sink.url + "global: {resolve_timeout: 1h}", how)
    assert results(server) == [(False, 0)]

    changed = CONFIG % (sink.url + "other")
    server = apply(changed, how)
    assert results(server) == []
    server = apply(changed, "restart")
    assert results(server) == []

    fail_once(server)
    server = apply(changed, "restart")
    assert results(server) == [(False, 0)]


def test_explanation_of_past_labels_names_the_silence_that_is_active_now():
    sink = Sink()
    server = Server(CONFIG % sink.url)
    post_alerts(server.port, alert("Past", {"host": "a"}), alert("Past", {"host": "a", "n": "2"}))
    wait_for("the notification", sink.bodies)
    post_alerts(server.port, alert("Past", {"host": "a"}, ends=time.time()))
    post_silence(server.port, silence({"host": "a", "n": ""}, "disk swap"))
    path = "/api/v2/tocsin/why?filter=alertname%3DPast&filter=host%3Da"
    muted = "A new alert with these labels would be muted by"

    # The filter also matches the alert that is still firing, which the silence does not.
    [new] = get_json(server.port, path + "&new=true")
    assert new["labels"] == {"alertname": "Past", "host": "a"}
    assert muted in new["summary"]
    assert "disk swap" in new["summary"]
    assert new["timeline"] == []
    assert [step["step"] for step in new["steps"]] == ["muted by", "route", "group"]

    [past] = get_json(server.port, path + "&filter=n%3D%22%22")
    assert "The alert resolved at" in past["summary"]
    assert muted in past["summary"]


def test_noise_counts_each_retry_with_the_same_error():
    statuses = [503] * 3
    sink = Sink(lambda *_: statuses.pop() if statuses else 200)
    server = Server(CONFIG % sink.url)
    post_alerts(server.port, alert("Retried"))

    def counts():
        noise = get_json(server.port, "/api/v2/tocsin/noise")
        rows = [noise["total"], *noise["alerts"]["rows"], *noise["receivers"]["rows"]]
        return [(row["notifications"], row["failures"]) for row in rows]

    wait_for("the delivery", lambda: counts() == [(1, 3)] * 3)
