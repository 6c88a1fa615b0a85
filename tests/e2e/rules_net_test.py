"""From a page to a notification in three replicas that are both halves, each in a network namespace. While an alert is pending, something
happens to the replica that would tell it: each time it is told once, and so is its end. Needs root, ip and nft."""

import contextlib

import pytest

from net_cluster_lib import *

pytestmark = pytest.mark.release

CONFIG = """
global: {{scrape_interval: 1s, evaluation_interval: 1s, external_labels: {{replica: "${{REPLICA}}"}}}}
alerting: {{alert_relabel_configs: [{{action: labeldrop, regex: replica}}]}}
rule_files: [{rules}]
scrape_configs: [{{job_name: page, static_configs: [{{targets: ["{page}"]}}]}}]
route: {{receiver: hook, group_by: [event], group_wait: 1s, group_interval: 3s, repeat_interval: 1h}}
receivers: [{{name: hook, webhook_configs: [{{url: "{hook}"}}]}}]
"""


class Page(http.server.BaseHTTPRequestHandler):
    event, hidden_from = None, ()

    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.end_headers()
        shown = Page.event and self.client_address[0] not in Page.hidden_from
        self.wfile.write(f'trouble{{event="{Page.event}"}} 1\n'.encode() if shown else b"calm 1\n")

    def log_message(self, *_):
        pass


class Replica(NetNode):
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
        return any(
            a["labels"]["event"] == event
            for a in self.ask("GET", "/api/v1/alerts")["data"]["alerts"]
        )


@contextlib.contextmanager
def cluster(*flags, pending="5s"):
    Page.event, Page.hidden_from = None, ()
    c, rules = NetCluster(3, start=False), os.path.join(scratch(), "rules.yml")
    page = http.server.ThreadingHTTPServer((f"{NET}.1", 0), Page)
    page.handle_error = lambda *_: None  # its clients are killed
    threading.Thread(target=page.serve_forever, daemon=True).start()
    with open(rules, "w", encoding="ascii") as f:
        f.write("groups: [{name: g, rules: [{alert: Trouble, expr: trouble, for: %s}]}]" % pending)
    c.config = CONFIG.format(rules=rules, page=f"{NET}.1:{page.server_port}", hook=c.sink.url)
    c.rules = rules
    c.nodes = [Replica(c, i, flags) for i in range(3)]
    try:
        c.start()
        yield c
    finally:
        c.end()


def test_each_event_is_told_once_and_so_is_its_end():
    with cluster() as c:
        first = c.nodes[0]
        events = {  # what happens, and what ends it once the alert has been told
            "restart": (lambda: (first.stop(), first.begin()), lambda: None),
            "death": (first.kill, first.begin),
            "freeze": (lambda: first.signal(signal.SIGSTOP), lambda: first.signal(signal.SIGCONT)),
            "partition": (lambda: c.net.rules(0, f"ip saddr {NET}.0/24"), c.net.heal),
        }

        def told(event):
            return [
                body["status"] for body in c.sink.bodies() if body["groupLabels"]["event"] == event
            ]

        for event, (begin, end) in events.items():
            Page.event = event
            wait_for(
                f"{event}: the first replica has the alert pending",
                lambda: first.holds(event),
                30,
                0.1,
            )
            begin()
            wait_for(f"{event}: it is told", lambda: told(event), 60, 0.1)
            end()
            c.wait_whole(deadline=60)
            wait_for(
                f"{event}: the first replica has the alert, too",
                lambda: first.ask("GET", "/api/v2/alerts?filter=event=" + event),
                60,
                0.1,
            )
            Page.event = None
            wait_for(f"{event}: its end is told", lambda: "resolved" in told(event), 60, 0.1)
        time.sleep(3 * c.peer_timeout)  # the last replica's turn is over by then
        assert all(told(event) == ["firing", "resolved"] for event in events), {
            event: told(event) for event in events
        }


def test_a_sleeper_with_the_last_resend_does_not_page_again_what_ran_out_with_the_others():
    """Only the sleeper's rule knows the alert, as when the others have just been restarted. Their copies run out before its own."""
    with cluster("--rules.alert.resend-delay=5s") as c:
        *others, sleeper = c.nodes

        def ends_at():
            return max(a["endsAt"] for a in sleeper.ask("GET", "/api/v2/alerts"))

        def told():
            return [body["status"] for body in c.sink.bodies()]

        Page.event, Page.hidden_from = "sleep", [n.host for n in others]
        wait_for("it is told", told, 60, 0.1)
        for _ in range(2):
            wait_for("it is re-sent", lambda before=ends_at(): ends_at() > before, 30, 0.1)
        sleeper.signal(signal.SIGSTOP)
        Page.event, Page.hidden_from = None, ()
        wait_for("its end is told", lambda: "resolved" in told(), 60, 0.1)
        sleeper.signal(signal.SIGCONT)
        wait_for(
            "it has ended everywhere",
            lambda: not any(n.ask("GET", "/api/v2/alerts") for n in c.nodes),
            60,
            0.1,
        )
        time.sleep(3 * c.peer_timeout)
        assert told() == ["firing", "resolved"], told()


def test_a_rolling_restart_does_not_end_an_alert_whose_for_begins_anew():
    """What its rules told lasts 16 s, and they are pending for 25: by default four minutes, and often five."""
    with cluster("--rules.alert.resend-delay=4s", pending="25s") as c:

        def told():
            return [body["status"] for body in c.sink.bodies()]

        Page.event, Page.hidden_from = "upgrade", ()
        wait_for("it is told", told, 60, 0.1)
        for node in c.nodes:
            node.stop()
            node.begin()
            wait_for(
                f"{node.name} has it pending",
                lambda n=node: n.status() and n.holds("upgrade"),
                30,
                0.1,
            )
        wait_for(
            "it fires on all",
            lambda: all(
                n.ask("GET", "/api/v1/alerts")["data"]["alerts"][0]["state"] == "firing"
                for n in c.nodes
            ),
            60,
            0.1,
        )
        assert told() == ["firing"], told()
        Page.event = None
        wait_for("its end is told", lambda: told() == ["firing", "resolved"], 60, 0.1)


def test_and_one_that_ends_while_it_is_pending_on_all_does_not_wait_to_run_out():
    """It would inhibit for four minutes more."""
    with cluster(pending="0s") as c:
        Page.event, Page.hidden_from = "upgrade", ()
        wait_for("it is told", c.sink.bodies, 60, 0.1)
        with open(c.rules, "w", encoding="ascii") as f:
            f.write("groups: [{name: g, rules: [{alert: Trouble, expr: trouble, for: 5m}]}]")
        for node in c.nodes:
            node.stop()
            node.begin()
            wait_for(
                f"{node.name} has it pending",
                lambda n=node: n.status() and n.holds("upgrade"),
                30,
                0.1,
            )
        Page.event = None
        wait_for(
            "its end is told",
            lambda: [body["status"] for body in c.sink.bodies()] == ["firing", "resolved"],
            60,
            0.1,
        )


def test_a_replica_that_is_back_learns_who_else_says_that_an_alert_fires(end=Replica.stop):
    """Its own rule ends, as it sees nothing any more. The others would not speak again for minutes."""
    with cluster(pending="0s") as c:
        first = c.nodes[0]
        Page.event, Page.hidden_from = "blind", ()
        wait_for(
            "it fires on all",
            lambda: c.sink.bodies() and all(n.holds("blind") for n in c.nodes),
            60,
            0.1,
        )
        end(first)
        first.begin()
        wait_for(
            "it has settled",
            lambda: first.status()["status"] == "ready" and first.holds("blind"),
            60,
            0.1,
        )
        Page.hidden_from = [first.host]
        wait_for("its rule has ended", lambda: not first.holds("blind"), 30, 0.1)
        time.sleep(2 * c.peer_timeout)  # three of the group's intervals
        assert [body["status"] for body in c.sink.bodies()] == ["firing"] and first.ask(
            "GET", "/api/v2/alerts"
        ), c.sink.bodies()


def test_so_does_one_that_was_killed_and_not_missed():
    test_a_replica_that_is_back_learns_who_else_says_that_an_alert_fires(end=Replica.kill)


def test_what_a_killed_replica_said_dies_with_it_though_it_is_back_before_it_is_missed():
    """The new process has never seen the alert, and tells no end. The old one's word would last for four minutes."""
    with cluster(pending="0s") as c:
        last = c.nodes[-1]
        Page.event, Page.hidden_from = "ghost", ()
        wait_for(
            "it fires on all",
            lambda: c.sink.bodies() and all(n.holds("ghost") for n in c.nodes),
            60,
            0.1,
        )
        last.kill()
        Page.event = None
        last.begin()
        wait_for(
            "its end is told",
            lambda: [body["status"] for body in c.sink.bodies()] == ["firing", "resolved"],
            60,
            0.1,
        )


def test_a_rule_that_a_reload_removes_has_no_say_any_more():
    """A rollout has reached two replicas when the alert ends: on one the group has another name, on the other the rule."""
    with cluster(pending="0s") as c:

        def told():
            return [body["status"] for body in c.sink.bodies()]

        Page.event, Page.hidden_from = "rollout", ()
        wait_for(
            "it fires on all", lambda: told() and all(n.holds("rollout") for n in c.nodes), 60, 0.1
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
                    [a["state"] for a in n.ask("GET", "/api/v1/alerts")["data"]["alerts"]]
                    == ["pending"]
                ),
                30,
                0.1,
            )
        assert told() == ["firing"] and all(n.ask("GET", "/api/v2/alerts") for n in c.nodes), told()
        Page.event = None
        wait_for("its end is told", lambda: told() == ["firing", "resolved"], 60, 0.1)
