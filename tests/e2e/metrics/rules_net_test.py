"""Tests the path from scrape to notification with three combined-mode replicas in separate network
namespaces. While an alert is pending, a fault hits the replica that would notify. The firing and
the resolution must each be notified once. Requires root, ip and nft.
"""

import contextlib
import os
import signal
import time

import pytest

from harness.base import scratch, wait_for
from harness.http_lib import METRICS_TYPE, HttpHandler, HttpServer
from harness.net_cluster_lib import NET, NetCluster, NetNode

pytestmark = [pytest.mark.extended, pytest.mark.release, pytest.mark.slow]

CONFIG = """
global: {{scrape_interval: 1s, evaluation_interval: 1s, external_labels: {{replica: "${{REPLICA}}"}}}}
alerting: {{alert_relabel_configs: [{{action: labeldrop, regex: replica}}]}}
rule_files: [{rules}]
scrape_configs: [{{job_name: page, static_configs: [{{targets: ["{page}"]}}]}}]
route: {{receiver: hook, group_by: [event], group_wait: 1s, group_interval: 3s, repeat_interval: 1h}}
receivers: [{{name: hook, webhook_configs: [{{url: "{hook}"}}]}}]
"""


class TargetHandler(HttpHandler):
    event, hidden_from = None, ()

    def do_GET(self):
        if self.client_address[0] in TargetHandler.hidden_from:
            self.respond(503)
            return
        event = TargetHandler.event
        body = f'trouble{{event="{event}"}} 1\n' if event else "calm 1\n"
        self.respond(200, body.encode(), Content_Type=METRICS_TYPE)


class RuleNode(NetNode):
    def __init__(self, cluster, index, flags):
        super().__init__(
            cluster,
            index,
            extra=[f"--cluster.peer-name=r{index}", f"--storage.tsdb.path={scratch()}", *flags],
        )
        self.home = scratch()

    def begin(self, wait=True, **_):
        super().begin(storage=self.home, env={"REPLICA": str(self.index)})

    def holds(self, event):
        """Returns whether this replica's own rule has a pending or firing alert for the event."""
        return any(
            a["labels"]["event"] == event
            for a in self.send_request("GET", "/api/v1/alerts")["data"]["alerts"]
        )


@contextlib.contextmanager
def cluster(*flags, pending="5s"):
    """Runs three replicas whose rule Trouble has the `for` duration `pending`. Its condition holds
    while TargetHandler.event is set. Scrapes from TargetHandler.hidden_from fail."""
    TargetHandler.event, TargetHandler.hidden_from = None, ()
    c = NetCluster(3, start=False)
    rules = os.path.join(scratch(), "rules.yml")
    page = HttpServer(TargetHandler, f"{NET}.1")
    with open(rules, "w", encoding="ascii") as f:
        f.write("groups: [{name: g, rules: [{alert: Trouble, expr: trouble, for: %s}]}]" % pending)
    c.config = CONFIG.format(rules=rules, page=page.address, hook=c.sink.url)
    c.rules = rules
    c.nodes = [RuleNode(c, i, flags) for i in range(3)]
    try:
        c.start()
        yield c
    finally:
        c.end()


def test_rule_alert_is_notified_once_under_each_cluster_fault():
    with cluster() as c:
        first = c.nodes[0]
        events = {  # Each fault, and the action that repairs it after the notification.
            "restart": (lambda: (first.stop(), first.begin()), lambda: None),
            "death": (first.kill, first.begin),
            "freeze": (lambda: first.signal(signal.SIGSTOP), lambda: first.signal(signal.SIGCONT)),
            "partition": (lambda: c.net.rules(0, f"ip saddr {NET}.0/24"), c.net.heal),
        }

        def notified(event):
            return [
                body["status"] for body in c.sink.bodies() if body["groupLabels"]["event"] == event
            ]

        for event, (begin, end) in events.items():
            TargetHandler.event = event
            wait_for(
                f"{event}: the first replica has the alert pending",
                lambda: first.holds(event),
                deadline=30,
                every=0.1,
            )
            begin()
            wait_for(f"{event}: the notification", lambda: notified(event), deadline=60, every=0.1)
            end()
            c.wait_whole(deadline=60)
            wait_for(
                f"{event}: the first replica has the alert, too",
                lambda: first.send_request("GET", "/api/v2/alerts?filter=event=" + event),
                deadline=60,
                every=0.1,
            )
            TargetHandler.event = None
            wait_for(
                f"{event}: the resolved notification",
                lambda: "resolved" in notified(event),
                deadline=60,
                every=0.1,
            )
        time.sleep(3 * c.peer_timeout)  # The last replica's peer wait has ended by then.
        assert all(notified(event) == ["firing", "resolved"] for event in events), {
            event: notified(event) for event in events
        }


def test_suspended_replica_does_not_renotify_expired_alert():
    """Only the suspended replica's rule has the alert, as after a restart of the others. Their
    copies expire before its own.
    """
    with cluster("--rules.alert.resend-delay=5s") as c:
        *others, sleeper = c.nodes

        def ends_at():
            return max(a["endsAt"] for a in sleeper.send_request("GET", "/api/v2/alerts"))

        def notified():
            return [body["status"] for body in c.sink.bodies()]

        TargetHandler.event = "sleep"
        TargetHandler.hidden_from = [n.host for n in others]
        wait_for("the notification", notified, deadline=60, every=0.1)
        for _ in range(2):
            wait_for(
                "the alert to be sent again",
                lambda before=ends_at(): ends_at() > before,
                deadline=30,
                every=0.1,
            )
        sleeper.signal(signal.SIGSTOP)
        TargetHandler.event, TargetHandler.hidden_from = None, ()
        wait_for(
            "the resolved notification", lambda: "resolved" in notified(), deadline=60, every=0.1
        )
        sleeper.signal(signal.SIGCONT)
        wait_for(
            "the alert to resolve on all nodes",
            lambda: not any(n.send_request("GET", "/api/v2/alerts") for n in c.nodes),
            deadline=60,
            every=0.1,
        )
        time.sleep(3 * c.peer_timeout)  # No replica may notify again within its peer wait.
        assert notified() == ["firing", "resolved"], notified()


def test_stored_alert_is_stale_while_restarted_rules_are_pending():
    """Alerts from the rules are valid for 32 s, and the rules are pending for 33 s. In production,
    the default validity is four minutes and `for` is often five. The short outage tolerance keeps
    the rules from restoring the alert, which has a `for` period only after the restart.
    """
    flags = ["--rules.alert.resend-delay=8s", "--rules.alert.for-outage-tolerance=1ms"]
    with cluster(*flags, pending="0s") as c:

        def notified():
            return [body["status"] for body in c.sink.bodies()]

        TargetHandler.event = "upgrade"
        TargetHandler.hidden_from = ()
        wait_for("the notification", notified, deadline=60, every=0.1)
        with open(c.rules, "w", encoding="ascii") as f:
            f.write("groups: [{name: g, rules: [{alert: Trouble, expr: trouble, for: 33s}]}]")
        for node in c.nodes:
            node.stop()
        for node in c.nodes:
            node.begin()
        for node in c.nodes:
            wait_for(
                f"{node.name} has it pending",
                lambda n=node: n.holds("upgrade"),
                deadline=30,
                every=0.1,
            )
        wait_for(
            "the alert to fire on all nodes",
            lambda: all(
                n.send_request("GET", "/api/v1/alerts")["data"]["alerts"][0]["state"] == "firing"
                for n in c.nodes
            ),
            deadline=60,
            every=0.1,
        )
        assert notified() == ["firing"], notified()
        TargetHandler.event = None
        wait_for(
            "the resolved notification",
            lambda: notified() == ["firing", "resolved"],
            deadline=60,
            every=0.1,
        )


def test_alert_ending_while_pending_everywhere_resolves_promptly():
    """A rolling restart adds `for: 5m` to a firing rule, which is then pending on every replica.
    When the condition ends, the stored alert must resolve at once. Otherwise it would inhibit
    others for four more minutes."""
    with cluster(pending="0s") as c:
        TargetHandler.event = "upgrade"
        TargetHandler.hidden_from = ()
        wait_for("the notification", c.sink.bodies, deadline=60, every=0.1)
        with open(c.rules, "w", encoding="ascii") as f:
            f.write("groups: [{name: g, rules: [{alert: Trouble, expr: trouble, for: 5m}]}]")
        for node in c.nodes:
            node.stop()
            node.begin()
            wait_for(
                f"{node.name} has it pending",
                lambda n=node: n.status() and n.holds("upgrade"),
                deadline=30,
                every=0.1,
            )
        TargetHandler.event = None
        wait_for(
            "the resolved notification",
            lambda: [body["status"] for body in c.sink.bodies()] == ["firing", "resolved"],
            deadline=60,
            every=0.1,
        )


def test_restarted_replica_learns_which_peers_fire_an_alert(end=RuleNode.stop):
    """All replicas fire an alert. One restarts, and its rule then resolves because its scrapes
    fail for longer than the grace. It must know that its peers still fire the alert, although they
    will not resend it for minutes, and must not notify a resolution."""
    with cluster("--rules.alert.missing-data-grace=3s", pending="0s") as c:
        first = c.nodes[0]
        TargetHandler.event, TargetHandler.hidden_from = "blind", ()
        wait_for(
            "the alert to fire on all nodes",
            lambda: c.sink.bodies() and all(node.holds("blind") for node in c.nodes),
            deadline=60,
            every=0.1,
        )
        end(first)
        first.begin()
        wait_for(
            "the node to be ready with the alert",
            lambda: first.status()["status"] == "ready" and first.holds("blind"),
            deadline=60,
            every=0.1,
        )
        TargetHandler.hidden_from = [first.host]
        wait_for("its rule has ended", lambda: not first.holds("blind"), deadline=30, every=0.1)
        time.sleep(2 * c.peer_timeout)  # Nothing may be notified in three group intervals.
        assert [body["status"] for body in c.sink.bodies()] == ["firing"], c.sink.bodies()
        assert first.send_request("GET", "/api/v2/alerts"), c.sink.bodies()


def test_replica_learns_which_peers_fire_after_undetected_kill():
    test_restarted_replica_learns_which_peers_fire_an_alert(end=RuleNode.kill)


def test_killed_replica_stops_firing_alert_despite_quick_restart():
    """The new process has never seen the alert and sends no resolution. The old process's alert
    would stay valid for four minutes.
    """
    with cluster(pending="0s") as c:
        last = c.nodes[-1]
        TargetHandler.event, TargetHandler.hidden_from = "ghost", ()
        wait_for(
            "the alert to fire on all nodes",
            lambda: c.sink.bodies() and all(node.holds("ghost") for node in c.nodes),
            deadline=60,
            every=0.1,
        )
        last.kill()
        TargetHandler.event = None
        last.begin()
        wait_for(
            "the resolved notification",
            lambda: [body["status"] for body in c.sink.bodies()] == ["firing", "resolved"],
            deadline=60,
            every=0.1,
        )


def test_rule_removed_by_reload_no_longer_keeps_alert_firing():
    """A rollout has reached two replicas when the alert ends. It renamed the group on one and the
    rule on the other.
    """
    with cluster(pending="0s") as c:

        def notified():
            return [body["status"] for body in c.sink.bodies()]

        TargetHandler.event = "rollout"
        TargetHandler.hidden_from = ()
        wait_for(
            "the alert to fire on all nodes",
            lambda: notified() and all(n.holds("rollout") for n in c.nodes),
            deadline=60,
            every=0.1,
        )
        for node, names in zip(c.nodes, (("other", "Trouble"), ("g", "Other"))):
            with open(c.rules, "w", encoding="ascii") as f:
                f.write(
                    "groups: [{name: %s, rules: [{alert: %s, expr: trouble, for: 1h}]}]" % names
                )
            node.signal(signal.SIGHUP)
            wait_for(
                f"{node.name} has it pending",
                lambda n=node: (
                    [a["state"] for a in n.send_request("GET", "/api/v1/alerts")["data"]["alerts"]]
                    == ["pending"]
                ),
                deadline=30,
                every=0.1,
            )
        assert notified() == ["firing"], notified()
        assert all(n.send_request("GET", "/api/v2/alerts") for n in c.nodes), notified()
        TargetHandler.event = None
        wait_for(
            "the resolved notification",
            lambda: notified() == ["firing", "resolved"],
            deadline=60,
            every=0.1,
        )
