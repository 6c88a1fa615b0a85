"""Plays a schedule on one cluster. run.py starts this program in new namespaces for each side.

It prints a line when the cluster is ready, reads the common start time, and finally prints the
accepted notifications as JSON. Its exit ends all processes of the namespace.
"""

import collections
import concurrent.futures
import datetime
import json
import math
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
import traceback

from cluster import (
    FIXTURE_PORT,
    Replica,
    SetupError,
    request,
    require,
    wait_for,
    webhook_receiver,
    write_rules,
)
from schedule import GROUP_INTERVAL, LIFETIME, RECEIVER_FAULTS, RESEND, RULE_WAITS, Schedule

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "e2e"))
from http_lib import METRICS_TYPE, HttpHandler, HttpServer  # noqa: E402

RULE_GROUPS = ("app", "team", "site")
LAG_MAX = 3  # A run is abandoned if the receiver falls this many seconds behind.

# The delay and the status of the receiver's response during each fault.
RESPONSES = dict(slow=(3, 200), fail=(0, 503), hang=(60, 504))


def background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def timestamp(offset=0):
    moment = datetime.datetime.fromtimestamp(time.time() + offset, datetime.timezone.utc)
    return moment.isoformat(timespec="milliseconds")


class Fixture(HttpServer):
    """The scrape target and the webhook receiver."""

    class Handler(HttpHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            body = self.server.player.metrics() if self.path == "/metrics" else b""
            self.respond(200, body, Content_Type=METRICS_TYPE)

        def do_POST(self):
            message = json.loads(self.read_body())
            self.respond(self.server.player.receive(self.path, message))

    def __init__(self, player):
        self.player = player
        super().__init__(self.Handler, port=FIXTURE_PORT)

    def handle_error(self, *_):
        pass  # Replicas are killed during their requests.


class Sender:
    """An external source of alerts, which sees changes `lag` seconds late. Like Prometheus, it has a
    queue for each replica, does not retry, and forgets its alerts during the operation `outage`.
    """

    def __init__(self, player, source, lag=0, outage=None):
        self.player, self.source, self.lag, self.outage = player, source, lag, outage
        self.alerts = [alert for alert in player.schedule.alerts if alert.source == source]
        self.is_prometheus = source in ("pair", "single")
        self.host = f"{source}-{lag}"
        self.states = {}  # For each alert: whether it is active, its report, and when that was sent.

    def due_report(self, alert, tick):
        is_active = alert.is_active(tick - self.lag)
        was_active, report, sent = self.states.get(alert.labels["id"], (False, None, 0))
        if is_active and not was_active:
            report = dict(labels=alert.labels)
            if self.is_prometheus:
                report["startsAt"] = timestamp()
                report["generatorURL"] = f"http://{self.host}:9090/graph?g0.expr=up&g0.tab=1"
        elif was_active and not is_active:
            report = None if self.source == "lapsing" else dict(report, endsAt=timestamp())
        elif tick - sent < RESEND or not (is_active or self.is_prometheus):
            return None

        self.states[alert.labels["id"]] = is_active, report, tick
        if is_active and self.is_prometheus:
            return dict(report, endsAt=timestamp(LIFETIME))
        return report

    def run(self):
        ports = [replica.alerting.port for replica in self.player.replicas]
        queues = {port: concurrent.futures.ThreadPoolExecutor(1) for port in ports}
        for tick in range(self.player.schedule.seconds):
            self.player.sleep_until(tick + 0.5)
            if self.player.current(self.outage):
                self.states.clear()
                if self.outage == "rename":
                    self.host = f"pod-{tick}"
                continue

            batch = [report for alert in self.alerts if (report := self.due_report(alert, tick))]
            for port in ports if batch else []:
                queues[port].submit(request, port, "/api/v2/alerts", batch, 10)


class Player:
    """The method do_KIND carries out an operation. The receiver and the senders handle the rest."""

    def __init__(self, programs, schedule):
        self.schedule, self.zero, self.notifications = schedule, math.inf, []
        self.pager_path, self.revoked_paths = "/page", set()
        self.receivers = [webhook_receiver("pager", self.pager_path)]
        self.moves, self.edits = collections.Counter(), collections.Counter()
        self.replicas = [Replica(programs, schedule, i) for i in range(schedule.replicas)]

    def start(self):
        self.fixture = Fixture(self)
        self.write_alerting_rules()
        if self.schedule.hourly:
            write_rules("hourly", [dict(record="report", expr="count(up)")], interval="1h")
        for replica in self.replicas:
            replica.write_config(self.receivers)
            replica.start_exited()
        require(wait_for(lambda: all(r.is_ready() for r in self.replicas), 150), "ready replicas")
        time.sleep(3)  # The rules are evaluated once before the first incident.

    def play(self, zero):
        """Starts at the monotonic time `zero`, and returns the accepted notifications."""
        self.zero = zero
        for sender in (
            Sender(self, "pair"),
            Sender(self, "pair", lag=1, outage="partner"),
            Sender(self, "single", outage="rename"),
            Sender(self, "client"),
            Sender(self, "lapsing"),
        ):
            background(sender.run)
        for op in self.schedule.operations:
            if action := getattr(self, f"do_{op.kind}", None):
                threading.Timer(op.start - self.now(), action, [op]).start()
        for alert in self.schedule.alerts:
            for start, end in alert.silences:
                threading.Timer(start - self.now(), self.add_silence, [alert, end]).start()
        for replica in self.replicas:
            background(self.supervise, replica)

        for tick in range(0, self.schedule.seconds + GROUP_INTERVAL, 2):
            self.sleep_until(tick)
            request(FIXTURE_PORT, "/probe")
            require(self.now() - tick < LAG_MAX, "a machine that keeps up; use fewer --jobs")
        return sorted(self.notifications)

    def now(self):
        return time.monotonic() - self.zero

    def sleep_until(self, moment):
        time.sleep(max(moment - self.now(), 0))

    def current(self, *kinds):
        """Returns the ongoing operation of one of these kinds, or None."""
        for op in self.schedule.operations:
            if op.kind in kinds and op.start <= self.now() < op.end:
                return op
        return None

    # ---- The target, the receiver and the users ----

    def metrics(self):
        lines = []
        for alert in self.schedule.alerts:
            if alert.source == "rule":
                labels = dict(alert.labels)
                metric = labels.pop("alertname")
                pairs = ",".join(f'{name}="{value}"' for name, value in labels.items())
                lines.append(f"{metric}{{{pairs}}} {alert.is_active(self.now()):d}\n")
        return "".join(lines).encode()

    def receive(self, path, message):
        """Records a webhook message if it is accepted, and returns the HTTP status."""
        if path in self.revoked_paths:
            return 401

        arrived, status = round(self.now(), 1), 200
        replica = int(message["externalURL"].rstrip("/")[-1])  # The last digit of its port.
        fault = self.current(*RECEIVER_FAULTS)
        if fault and fault.replica in (None, replica):
            delay, status = RESPONSES[fault.kind]
            time.sleep(delay)
        for alert in message["alerts"] if status == 200 else []:
            self.notifications.append(
                (alert["labels"].get("id", ""), arrived, alert["status"], replica)
            )
        return status

    def add_silence(self, alert, end):
        silence = dict(
            matchers=[dict(name="id", value=alert.labels["id"], isRegex=False)],
            startsAt=timestamp(-7200),
            endsAt=timestamp(end - self.now()),
            createdBy="test",
            comment="test",
        )

        def is_created_on(replica):
            return request(replica.alerting.port, "/api/v2/silences", silence)[0] == 200

        wait_for(lambda: any(map(is_created_on, self.replicas)), end - self.now())

    # ---- Faults of replicas ----

    def supervise(self, replica):
        while True:
            replica.start_exited()
            time.sleep(2)

    def do_restart(self, op):
        replica, neighbor = self.replicas[op.replica], self.replicas[op.replica - 1]
        with replica.lock:
            replica.stop(signal.SIGKILL if op.kind == "kill" else signal.SIGTERM)
            if op.kind in ("wipe", "clone"):
                shutil.rmtree(replica.volume)
            if op.kind == "clone":
                with neighbor.paused():
                    subprocess.run(["cp", "-a", neighbor.volume, replica.volume], check=True)
            self.sleep_until(op.end)
        replica.start_exited()

    do_kill = do_wipe = do_clone = do_restart

    def do_pause(self, op):
        replica = self.replicas[op.replica]
        with replica.lock, replica.paused():
            self.sleep_until(op.end)

    def do_crash(self, op):
        self.replicas[op.replica].kill_rule_evaluator()

    # ---- Configuration changes ----

    def rolling(self, op):
        """Yields one replica after the other, from the start of the operation to its end."""
        pause = (op.end - op.start) / max(len(self.replicas) - 1, 1)
        for index, replica in enumerate(self.replicas):
            self.sleep_until(op.start + index * pause)
            yield replica

    def roll_out_receivers(self, op):
        for replica in self.rolling(op):
            replica.write_config(self.receivers)
            background(replica.reload, replica.alerting)

    def do_rollout(self, op):
        self.receivers.append(webhook_receiver(f"unused{op.start}", "/unused"))
        self.roll_out_receivers(op)

    def do_rotate(self, op):
        """Gives the pager a new URL, and revokes the old one after the rollout."""
        old_path, self.pager_path = self.pager_path, f"/page{op.start}"
        self.receivers[0] = webhook_receiver("pager", self.pager_path)
        self.roll_out_receivers(op)
        self.sleep_until(op.end + 5)
        self.revoked_paths.add(old_path)

    def write_alerting_rules(self):
        groups = {name: [] for name in RULE_GROUPS}
        for number, wait in enumerate(RULE_WAITS):
            rule = {
                "alert": f"rule{number}",
                "expr": f"rule{number} > 0.{self.edits[number]}",
                "for": f"{wait}s",
                "annotations": dict(edit=str(self.edits[number])),
            }
            groups[RULE_GROUPS[(number + self.moves[number]) % len(RULE_GROUPS)]].append(rule)
        for name, rules in groups.items():
            write_rules(name, rules)

    def do_edit(self, op):
        changes = self.edits if op.kind == "edit" else self.moves
        changes[op.rule] += 1
        self.write_alerting_rules()
        for replica in self.rolling(op):
            background(replica.reload, replica.scraping)

    do_move = do_edit

    def do_invalid(self, op):
        for moment, expression in ((op.start, "sum(up"), (op.end, "sum(up)")):
            self.sleep_until(moment)
            write_rules("new", [dict(record="total", expr=expression)])
            for replica in self.replicas:
                background(replica.reload, replica.scraping)


def abandon(kind, error, trace):
    traceback.print_exception(kind, error, None if kind is SetupError else trace)
    os._exit(1)


def main():
    require(os.getpid() == 1, "to run in private namespaces")
    sys.excepthook = abandon
    threading.excepthook = lambda failure: abandon(*failure[:3])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)

    programs, schedule_arguments = json.loads(sys.argv[1])
    player = Player(programs, Schedule(*schedule_arguments))
    player.start()
    zero = float(input("ready\n"))
    print(json.dumps(player.play(zero)), flush=True)
    os._exit(0)


if __name__ == "__main__":
    main()
