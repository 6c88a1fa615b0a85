"""./dev bench storm: puts the alerts of a failed region on three tocsin replicas, and then on three
Alertmanagers, while an unrelated page is due every second.

The configuration and the alerts are those of alerting.py. Two Prometheus servers post every alert to
every replica once a minute, and drop what they cannot post within that minute. Each phase lasts a
minute:

    onset      the alerts start to fire
    replace    the last replica is killed, and returns with an empty disk
    failover   the first replica is suspended
    recovery   all alerts are resolved

A run takes nine minutes. It needs an idle machine and a temporary directory on a disk.
"""

import contextlib
import http.client
import json
import os
import random
import signal
import threading
import time

import alerting
from alerting import BATCH, Probes, processes, signal_all, timestamp
from harness import Peer, alertmanager_config, scratch

PHASES = ("onset", "replace", "failover", "recovery")
LIFETIME_S = 240


def post(replica, body):
    """Posts alerts on a new connection, so that any thread can call it. Returns true on success."""
    connection = http.client.HTTPConnection("127.0.0.1", replica.port, timeout=60)
    with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
        connection.request("POST", "/api/v2/alerts", body, {"Content-Type": "application/json"})
        return connection.getresponse().status == 200
    return False


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def usage(replicas):
    """Like alerting.usage(), but for the processes that the replicas have now."""
    while True:
        with contextlib.suppress(OSError, IndexError):  # A child process has just exited.
            return alerting.usage([pid for replica in replicas for pid in processes(replica.p.pid)])


class Storm:
    def __init__(self, alerts_count, phase_s):
        self.phase_s, self.starts, self.accepted, self.posts_count = phase_s, [], [], 0

        # Encoding takes too long to do it during the run, so the times are placeholders.
        rng = random.Random(1)
        times = dict(startsAt="START", endsAt="END")
        alerts = [alerting.new_alert(rng) | times for _ in range(alerts_count)]
        batches = [alerts[first : first + BATCH] for first in range(0, alerts_count, BATCH)]
        self.senders = [
            [alerting.encode_alerts(batch, sender, rng) for batch in batches] for sender in range(2)
        ]

    def send(self, replica, bodies, lifetime_s):
        """Posts the batches of one sender to one replica, spread evenly over a phase."""
        start = time.monotonic()
        for number, body in enumerate(bodies):
            offset_s = self.phase_s * number / len(bodies)
            time.sleep(max(0, start + offset_s - time.monotonic()))
            if time.monotonic() >= start + self.phase_s:
                return
            body = body.replace(b"START", self.starts[number])
            body = body.replace(b"END", timestamp(lifetime_s).encode())
            body = body.replace(b"for 15 minutes", b"for %d minutes" % random.randrange(1000))
            self.accepted.append(post(replica, body))

    def probe(self, probes, replicas):
        body = alerting.encode_alerts([probes.next_alert()], 0, probes.rng)
        for replica in replicas:
            in_background(post, replica, body)

    def run_phase(self, phase, replicas, live, probes):
        """Returns the CPU seconds and the peak memory in MiB."""
        for replica in live:
            for bodies in self.senders:
                in_background(self.send, replica, bodies, 0 if phase == "recovery" else LIFETIME_S)
                self.posts_count += len(bodies)

        start, cpu_s, peak_mib = time.monotonic(), usage(replicas).cpu_s, 0
        for second in range(1, self.phase_s + 1):
            self.probe(probes, live)
            peak_mib = max(peak_mib, usage(replicas).memory_mib)
            time.sleep(max(0, start + second - time.monotonic()))
        return usage(replicas).cpu_s - cpu_s, peak_mib

    def measure(self, binary, silences_count):
        """Returns the figures by name and unit."""
        receiver = alerting.Receiver()
        config = alertmanager_config(scratch(), json.dumps(alerting.configuration(receiver)))
        probes, costs = Probes(receiver, "Probe"), {}
        self.accepted, self.posts_count = [], 0

        with alerting.cluster(binary, config) as replicas:
            alerting.create_silences(replicas, silences_count)
            count = len(self.senders[0])
            self.starts = [timestamp(self.phase_s * i / count).encode() for i in range(count)]
            live = replicas
            for phase in PHASES:
                if phase == "replace":
                    signal_all(processes(replicas[-1].p.pid), signal.SIGKILL)
                    replicas[-1].stop()
                    replicas[-1] = Peer(binary, binary, replicas[-1].argv, ready="/-/healthy")
                if phase == "failover":
                    signal_all(processes(replicas[0].p.pid), signal.SIGSTOP)
                    live = replicas[1:]
                costs[phase] = self.run_phase(phase, replicas, live, probes)
            worst_delay_s = probes.worst_delay()
        receiver.shutdown()

        return {
            **{(f"CPU, {phase}", "s"): cpu_s for phase, (cpu_s, _) in costs.items()},
            ("CPU, total", "s"): sum(cpu_s for cpu_s, _ in costs.values()),
            ("Memory, peak", "MiB"): max(peak_mib for _, peak_mib in costs.values()),
            ("Worst delay of a probe", "s"): worst_delay_s,
            ("Posts accepted, %", None): round(100 * sum(self.accepted) / self.posts_count, 1),
            ("Missed probes", None): probes.missed(),
            ("Duplicate probes", None): probes.duplicates(),
        }


def run(opt):
    storm = Storm(1000, phase_s=5) if opt.quick else Storm(opt.alerts or 100000, phase_s=60)
    silences_count = (alerting.QUICK if opt.quick else alerting.FULL).silences
    own = storm.measure(os.path.join(opt.bin, "tocsin"), silences_count)
    alerting.print_table(own, storm.measure(opt.alertmanager, silences_count))
