"""Tests alerts whose target cannot be scraped, from the scrape to the notification. The expected
behaviour is that of docs/developers/internals/missing-data.md.
"""

import collections
import contextlib
import json
import os
import time

import pytest

from harness.cluster_lib import Cluster, Node
from harness.base import Server, Sink, get_json, rfc3339, samples, scratch, wait_for
from harness.http_lib import METRICS_TYPE, HttpHandler, HttpServer, ScrapeTarget

pytestmark = [pytest.mark.slow]

CONFIG = """
global: {{scrape_interval: 1s, evaluation_interval: 1s}}
rule_files: [{rules}]
scrape_configs:
- job_name: node
  params: {{replica: ["{replica}"]}}
  static_configs: [{{targets: ["{target}"]}}]
route: {{receiver: hook, group_by: [alertname], group_wait: 0s, group_interval: 1s}}
inhibit_rules: [{inhibition}]
receivers: [{{name: hook, message_style: actionable, webhook_configs: [{{url: "{hook}"}}]}}]
"""
DEAD_HOST_INHIBITS = (
    "{source_matchers: [alertname=TargetDown], target_matchers: [alertname=DiskFull],"
    " equal: [instance]}"
)
RULES = """
groups:
- name: g
  rules:
  - {{alert: DiskFull, expr: disk_used > 90, for: {pending}}}
  - {{alert: TargetDown, expr: up == 0}}
"""


class Target(HttpServer):
    """Reports `used`. A scrape fails if fails(replica, number of its scrape) is true."""

    class Handler(HttpHandler):
        def do_GET(self):
            target = self.server
            replica = int(self.path.rpartition("=")[2])
            target.scrapes[replica] += 1
            if target.fails(replica, target.scrapes[replica]):
                self.respond(503)
            else:
                self.respond(200, b"disk_used %d\n" % target.used, Content_Type=METRICS_TYPE)

    def __init__(self):
        self.used, self.scrapes = 97, collections.Counter()
        self.fail_for()
        super().__init__(self.Handler)

    def fail_for(self, *replicas):
        """Makes the scrapes of exactly these replicas fail. Without arguments, all succeed."""
        self.fails = lambda replica, _: replica in replicas

    def wait_for_scrapes(self, count):
        wanted = self.scrapes[0] + count
        wait_for(f"{count} scrapes", lambda: self.scrapes[0] >= wanted, deadline=60, every=0.1)


class Deployment:
    """Combined-mode replicas that scrape one target. It serves as the cluster of its nodes."""

    peer_timeout = 3

    def __init__(self, target, replicas, grace, pending, inhibition):
        self.target, self.sink = target, Sink()
        rules = os.path.join(scratch(), "rules.yml")
        with open(rules, "w", encoding="ascii") as f:
            f.write(RULES.format(pending=pending))
        flags = ["--scrape.discovery-reload-interval=1s", "--rules.alert.resend-delay=3s"]
        if grace:
            flags.append(f"--rules.alert.missing-data-grace={grace}")
        self.nodes = [
            Node(self, i, extra=[*flags, f"--storage.tsdb.path={scratch()}"])
            for i in range(replicas)
        ]
        for node in self.nodes:
            self.config = CONFIG.format(
                rules=rules,
                replica=node.index,
                target=target.address,
                hook=self.sink.url,
                inhibition=inhibition,
            )
            node.begin()
        Cluster.wait_whole(self)

    def notified(self, name="DiskFull"):
        return [
            body["status"]
            for body in self.sink.bodies()
            if body["groupLabels"]["alertname"] == name
        ]

    def wait_for_notifications(self, *statuses, name="DiskFull"):
        wait_for(
            f"{name}: {statuses}",
            lambda: len(self.notified(name)) >= len(statuses),
            deadline=60,
            every=0.1,
        )
        assert self.notified(name) == list(statuses)

    def wait_for_rule_states(self, *states):
        def rule_states():
            rules = [disk_rule(node) for node in self.nodes]
            return tuple(
                rule["state"]
                + ", held" * any("heldUntil" in m for m in rule.get("missingData", []))
                for rule in rules
            )

        wait_for(
            f"the rule states {states}", lambda: rule_states() == states, deadline=60, every=0.1
        )

    def wait_for_cause(self, path):
        """Waits until the response of every replica names the cause."""
        cause = "because a scrape failed"
        for node in self.nodes:
            wait_for(
                cause,
                lambda n=node: cause in json.dumps(get_json(n.port, path)),
                deadline=30,
                every=0.1,
            )


WHY = "/api/v2/tocsin/why?filter=alertname=DiskFull"
EVENTS = "/api/v2/tocsin/events?filter=alertname=DiskFull"


@contextlib.contextmanager
def deployment(replicas=1, grace="1h", pending="0s", fails=None, inhibition=""):
    """Runs replicas that scrape a target whose disk is full. `grace` is the value of
    --rules.alert.missing-data-grace, and `pending` the `for` duration of the rule DiskFull."""
    with Target() as target:
        target.fails = fails or target.fails
        deployed = Deployment(target, replicas, grace, pending, inhibition)
        yield deployed
        for node in deployed.nodes:
            node.stop()


def disk_rule(node):
    return get_json(node.port, "/api/v1/rules?empty_selectors=true")["data"]["groups"][0]["rules"][
        0
    ]


def test_target_that_drops_scrapes_pages():
    """Every third one-second scrape fails, so DiskFull never has data for its whole `for` duration
    of 6 s. With the default grace, it must fire nevertheless."""
    with deployment(grace=None, pending="6s", fails=lambda _, number: number % 3 == 0) as d:
        d.wait_for_cause(WHY)
        d.wait_for_notifications("firing")


def test_target_that_stays_down_resolves_its_alerts_when_the_grace_ends():
    with deployment(grace="6s") as d:
        d.wait_for_notifications("firing")
        failed_at = time.time()
        d.target.fail_for(0)
        d.wait_for_notifications("firing", name="TargetDown")
        d.wait_for_notifications("firing", "resolved")

        # The evaluation that finds the failure may be dated up to one interval earlier.
        assert time.time() - failed_at >= 6 - 1
        [resolution] = [b["tocsin"] for b in d.sink.bodies() if b["status"] == "resolved"]
        assert resolution["title"].startswith("[RESOLVED, NO DATA] DiskFull")
        assert resolution["missingData"]["alerts"] == 1
        assert rfc3339(failed_at - 2) < resolution["missingData"]["since"] < rfc3339(failed_at + 5)
        d.wait_for_cause(WHY)


def test_disk_that_fills_again_after_its_host_died_opens_a_new_incident():
    """A pager with one incident for each group wakes someone only for a firing notification that
    follows a resolved one."""
    with deployment(grace="3s", inhibition=DEAD_HOST_INHIBITS) as d:
        d.wait_for_notifications("firing")
        d.target.fail_for(0)
        d.wait_for_notifications("firing", name="TargetDown")
        d.wait_for_notifications("firing", "resolved")

        d.target.used = 12
        d.target.fail_for()
        d.wait_for_notifications("firing", "resolved", name="TargetDown")
        d.target.used = 97
        d.wait_for_notifications("firing", "resolved", "firing")


def test_failed_scrape_without_a_grace_resolves_and_is_explained():
    with deployment(grace="0s") as d:
        d.wait_for_notifications("firing")
        d.target.fail_for(0)
        d.wait_for_notifications("firing", "resolved")
        d.wait_for_cause(WHY)
        d.wait_for_cause(EVENTS)
        [missing] = disk_rule(d.nodes[0])["missingData"]
        assert missing["labels"]["instance"] == d.target.address
        assert "heldUntil" not in missing


def test_held_alert_goes_on_firing_until_its_target_returns():
    """While the scrapes of the only replica (0) fail, DiskFull is held for the grace of one hour.
    When they succeed again, the receiver has seen no resolution and no second page."""
    with deployment() as d:
        port = d.nodes[0].port

        def is_held():
            return '"held"' in json.dumps(get_json(port, WHY))

        d.wait_for_notifications("firing")
        d.target.fail_for(0)
        wait_for("the hold", is_held, deadline=60, every=0.2)
        [held] = get_json(port, "/api/v2/alerts?filter=alertname=DiskFull")
        assert held["status"]["state"] == "active"
        assert held["endsAt"] > rfc3339(time.time() + 3000)
        d.target.wait_for_scrapes(3)
        assert samples(port)["tocsin_alerts_stale"] == 0
        in_rules = get_json(port, "/api/v1/alerts")["data"]["alerts"]
        assert {a["labels"]["alertname"]: a["state"] for a in in_rules}["DiskFull"] == "firing"

        d.target.fail_for()
        wait_for("the end of the hold", lambda: not is_held(), deadline=60, every=0.2)
        d.target.wait_for_scrapes(3)
        assert d.notified() == ["firing"]


def test_failed_scrapes_of_one_replica_do_not_flap_the_alert():
    with deployment(replicas=2, grace="0s") as d:
        d.wait_for_rule_states("firing", "firing")
        d.wait_for_notifications("firing")
        d.target.fail_for(0)
        d.wait_for_rule_states("inactive", "firing")

        # This covers two repetitions of the resolution, and the peer wait.
        d.target.wait_for_scrapes(12)
        assert d.notified() == ["firing"]
        d.target.fail_for(0, 1)
        d.wait_for_notifications("firing", "resolved")


def test_replicas_that_see_a_failure_at_different_times_notify_once():
    with deployment(replicas=3, pending="2s") as d:
        d.wait_for_rule_states("firing", "firing", "firing")
        d.wait_for_notifications("firing")
        d.target.fail_for(0)
        d.wait_for_rule_states("firing, held", "firing", "firing")
        d.target.fail_for(0, 1, 2)
        d.wait_for_rule_states(*["firing, held"] * 3)
        d.wait_for_cause(WHY)
        d.target.wait_for_scrapes(8)

        # The first replica never reaches the target again, and must not delay the resolution.
        d.target.fail_for(0)
        d.wait_for_rule_states("firing, held", "firing", "firing")
        d.target.wait_for_scrapes(5)
        assert d.notified() == ["firing"]
        d.target.used = 12
        d.wait_for_notifications("firing", "resolved")
        d.target.wait_for_scrapes(5)
        assert d.notified() == ["firing", "resolved"]
        assert "with no data" not in json.dumps(get_json(d.nodes[0].port, WHY))


def test_series_with_other_labels_belongs_only_to_its_own_failure():
    """All 12 targets have the series of a Pushgateway, and share four timestamps. When half of them
    fail and the others drop their series in the same second, only the first half is held."""
    with contextlib.ExitStack() as stack:
        bodies = [b'pushed{job="batch",instance="",id="%d"} 1\n' % i for i in range(12)]
        targets = [stack.enter_context(ScrapeTarget(body)) for body in bodies]
        rules = os.path.join(scratch(), "rules.yml")
        with open(rules, "w", encoding="ascii") as f:
            f.write("groups: [{name: g, rules: [{alert: Pushed, expr: pushed == 1}]}]")
        job = {
            "job_name": "gateway",
            "honor_labels": True,
            "static_configs": [{"targets": [target.address for target in targets]}],
        }
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [rules],
            "scrape_configs": [job],
        }
        flags = ["--scrape.discovery-reload-interval=1s", f"--storage.tsdb.path={scratch()}"]
        server = Server(json.dumps(config), extra=flags)

        def firing():
            alerts = get_json(server.port, "/api/v1/alerts")["data"]["alerts"]
            return {int(alert["labels"]["id"]) for alert in alerts}

        wait_for("all alerts", lambda: len(firing()) == 12, deadline=60)
        for target in targets[:6]:
            target.status = 503
        for target in targets[6:]:
            target.body = b"other 1\n"
        wait_for("the holds", lambda: disk_rule(server).get("missingDataCount") == 6, deadline=60)
        wait_for("the ends", lambda: firing() == set(range(6)), deadline=20)
        server.stop()


def test_grace_above_the_maximum_is_rejected():
    flags = ["--rules.alert.missing-data-grace=25h", f"--storage.tsdb.path={scratch()}"]
    server = Server("scrape_configs: []", extra=flags, wait=False)
    wait_for("the server exits", lambda: not server.alive())
    assert "--rules.alert.missing-data-grace: must be at most 24h" in server.output()
