"""Tests the outcomes of incidents in a cluster. The expected outcome is what the receiver got."""

from cluster_lib import Cluster
from harness import *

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
    events = get_json(server.port, "/api/v2/tocsin/events?kind=missed")["events"]
    return sorted((event["labels"]["alertname"], event["outcome"]) for event in events)


def counted(server, receiver, outcome):
    name = (
        f'tocsin_incidents_total{{integration="webhook",outcome="{outcome}",receiver="{receiver}"}}'
    )
    return samples(server.port)[name]


def post(servers, *names, **times):
    for server in servers:
        post_alerts(server.port, *[alert(name, {"team": "secret"}, **times) for name in names])


@pytest.mark.parametrize("first", ["tocsin", "am"])
def test_missed_incidents_are_listed_on_every_replica(first):
    sink, config = start_sink()
    cluster = Cluster(first, "tocsin", "tocsin", config=config)
    replicas = cluster.nodes if first == "tocsin" else cluster.nodes[1:]
    post(cluster.nodes, "Outage", "Delivered", starts=time.time())
    for replica in replicas:
        attempts = 'alertmanager_notification_requests_failed_total{integration="webhook"}'
        wait_for("a failure", lambda r=replica: samples(r.port)[attempts] > 0, 60, 0.1)
        wait_for("the delivery", lambda r=replica: counted(r, "pager", "notified") == 1, 60, 0.1)
    post(cluster.nodes, "Brief")
    post(cluster.nodes, "Brief", "Outage", "Delivered", ends=time.time())

    expected = [("Brief", "ended_early"), ("Outage", "failed")]
    for replica in replicas:
        wait_for("both outcomes", lambda r=replica: missed(r) == expected, 120, 0.5)
        assert counted(replica, "down", "failed") == counted(replica, "pager", "notified") == 1
        out = ctl(replica, "alert", "history", "--missed")
        assert "400" in out and "before the next flush" in out and "Delivered" not in out, out
        out = ctl(replica, "alert", "top")
        assert "Notified: 33.3% (1 of 3 " in out, out

    replica = replicas[-1]
    replica.stop()
    replica.restart()
    wait_for("the outcomes after a restart", lambda: missed(replica) == expected, 60, 0.5)


def test_failed_outcome_raises_a_warning_without_labels_of_the_alert():
    sink, config = start_sink()
    server = Server(config, extra=["--alerts.builtin=on"])
    post([server], "Outage")
    wait_for("a failure", lambda: sink.calls)
    post([server], "Outage", ends=time.time())

    warnings = lambda: [body for body in sink.bodies() if body["receiver"] == "pager"]
    (warning,) = wait_for("the warning", warnings, 60, 0.1)[0]["alerts"]
    assert warning["labels"] == {
        "alertname": "TocsinNotificationsFailing",
        "receiver": "down",
        "severity": "warning",
    }
    assert warning["annotations"]["description"].endswith(": 1.")
    assert warning["generatorURL"].endswith("/#/history?kind=missed&receiver=down")
    assert "secret" not in json.dumps(warning)


def test_reload_removes_only_the_series_of_removed_receivers():
    sink = Sink()

    def config(name, webhooks):
        receiver = {"name": name, "webhook_configs": [{"url": sink.url}] * webhooks}
        return json.dumps(
            {"route": {"receiver": name, "group_wait": "0s"}, "receivers": [receiver]}
        )

    def reload(name):
        with open(server.config_path, "w", encoding="ascii") as f:
            f.write(config(name, webhooks=1))
        assert call(server.port, "POST", "/-/reload")[0] == 200

    def values(name):
        return [n for series, n in samples(server.port).items() if f'receiver="{name}"' in series]

    server = Server(config("old", webhooks=2))
    post_alerts(server.port, alert("DiskFull"))
    wait_for("both notifications", lambda: 2 in values("old"))

    reload("old")  # The two webhooks shared their series.
    assert 2 in values("old")

    reload("new")
    assert values("new") and not values("old")

    reload("old")
    assert values("old") and not values("new")
