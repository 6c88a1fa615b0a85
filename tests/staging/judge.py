"""Decides whether a staging run has passed, from what an operator could observe: logs, responses,
files, exit codes, resource usage and the requests that the receivers got.

A failure has a kind and a summary. Each is printed when it first occurs, and the run continues.
Any thread may call the methods.
"""

import base64
import collections
import hashlib
import re
import statistics
import threading
import time

from actors import actor
from crash_lib import find_crashes

# Valgrind slows the server down too much for the other checks.
VALGRIND_KINDS = ("memory error", "crash", "secret", "harness")

# All secrets begin alike, so that a quick search rules them out in most output.
SECRET_PREFIX = "qZx7K"

LOG_FAILURES = {
    "memory error": r"(?<=ValgrindError\n).*",
    "crash": r"killed by SIG(?:SEGV|BUS|ABRT|ILL|FPE|SYS)",
    "volume": r"no space left on device",
    # Only a suspension or a reload excuses a failed attempt.
    "healthy receiver": r"receiver=healthy-\w+(?=.* err=)(?!.*(?:deadline|canceled|timeout))",
}
FAILURE_COUNTERS = rb"(?m)^(tocsin_(?:sender|metrics_process)_failures_total\S*) [1-9]"

# The last quarter of a run may exceed the second by this factor plus the margin. A shorter run than
# STEADY_RUN_S is still filling its retention periods and caches, and may double.
GROWTH_FACTOR, STEADY_RUN_S = 1.1, 3600
GROWTH_MARGINS = {"MiB": 4, "descriptors": 20}

# These modes judge delays instead of growth.
LIMITED_MODES = ("overload", "pod")
MEMORY_LIMIT_MIB = 256  # In overload mode.

# Upstream may need 13 s for a page: a scrape, an evaluation,
# group_wait, the `after` of a step and two peer timeouts. A suspension adds up to 2.5 s, and tocsin
# may be 5 s later than upstream.
PAGE_DEADLINE_S = 13 + 2.5 + 5


def encodings(secret):
    """Returns the secret, and the inner part of its Base64 form at each of the three alignments."""
    return [secret, *(base64.b64encode(secret[start : start + 21]) for start in range(3))]


class Judge:
    def __init__(self, mode):
        self.mode, self.began = mode, time.monotonic()
        self.lock = threading.Lock()  # Protects the counters and the output.
        self.failures = collections.Counter()
        self.counts = collections.defaultdict(collections.Counter)
        self.statuses = collections.defaultdict(collections.Counter)
        self.secrets = {}
        self.logs = []
        self.usage = []
        self.page_delays = []

    def count(self, topic, name, times=1):
        with self.lock:
            self.counts[topic][name] += times

    def fail(self, kind, summary, details=""):
        if self.mode == "valgrind" and kind not in VALGRIND_KINDS:
            return
        failure = f"{kind}: {summary}"
        with self.lock:
            self.failures[failure] += 1
            if self.failures[failure] == 1:
                elapsed_s = time.monotonic() - self.began
                print(f"After {elapsed_s:.0f} s, {failure}\n{details}", flush=True)

    def secret(self, name):
        """Returns the credential of this name, which must not appear in any output."""
        secret = SECRET_PREFIX + hashlib.sha256(name.encode()).hexdigest()[:27]
        self.secrets[name] = encodings(secret.encode())
        return secret

    def check_secrets(self, place, data):
        """Fails if `data` contains a credential, plain or in Base64. `place` names its origin."""
        if not any(form[:4] in data for form in encodings(SECRET_PREFIX.encode())):
            return
        for name, forms in self.secrets.copy().items():
            position = max(data.find(form) for form in forms)
            if position >= 0:
                context = data[max(0, position - 300) : position + 100]
                self.fail("secret", f"{name} in {place}", context)

    def check_response(self, request, status, body):
        """Counts an API response, and fails on a leaked secret, status 500, or a metric that shows
        a failed child process. `request` is "METHOD /path", in which all UUIDs count as one.
        """
        request = re.sub(r"[0-9a-f-]{36}", "ID", request)
        with self.lock:
            self.statuses[request][status] += 1
        self.count("API responses", status)
        self.check_secrets(request, body)
        if status == 500:
            self.fail("internal error", request, body[:500])
        if request == "GET /metrics":
            for counter in re.findall(FAILURE_COUNTERS, body):
                self.fail("child process", counter.decode())

    def follow_log(self, name, path):
        self.logs.append((name, open(path, "rb")))

    def check_logs(self):
        """Checks the complete lines that are new. Only one thread may call this at a time."""
        for name, file in self.logs:
            data, _, unfinished = file.read().rpartition(b"\n")
            file.seek(-len(unfinished), 1)
            self.check_secrets("the log", data)
            text = re.sub(r"==\d+== ?(?:Thread .*\n)?", "", data.decode(errors="replace"))
            for report in find_crashes(text):
                # Valgrind's slowness can make a child seem to hang.
                summary = re.sub(r"0x\w+|\d+", "N", report.partition("\n")[0])
                kind = "child process" if "process failed" in summary else "crash"
                self.fail(kind, summary, f"{name}: {report}")
            for kind, pattern in LOG_FAILURES.items():
                for match in re.finditer(pattern, text):
                    details = f"{name}: {text[match.start() : match.start() + 4000]}"
                    self.fail(kind, " ".join(match[0].split()), details)

    def check_page(self, incident):
        """Fails if an incident was never paged, or, in overload and pod mode, was paged late."""
        if incident.paged_after_s is None:
            self.fail("missed page", f"from {incident.source} to {incident.route}", incident)
            return
        self.count("pages", incident.source)
        self.page_delays.append(incident.paged_after_s)
        if self.mode in LIMITED_MODES and incident.paged_after_s > PAGE_DEADLINE_S:
            self.fail("late page", f"from {incident.source}", incident)

    def check_growth(self, seconds):
        """Detects leaks of memory and descriptors in the first replica. It compares the last
        quarter of the run with the second, because the first includes the warm-up.
        """
        size = len(self.usage) // 4
        if size == 0 or self.mode in LIMITED_MODES:
            return
        factor = GROWTH_FACTOR if seconds >= STEADY_RUN_S else 2
        for unit, margin in GROWTH_MARGINS.items():
            values = [usage[unit] for usage in self.usage]
            means = [statistics.mean(values[q * size : (q + 1) * size]) for q in range(4)]
            print(f"{unit} by quarter: " + ", ".join(f"{mean:.0f}" for mean in means))
            if means[3] > factor * means[1] + margin:
                self.fail("growth", unit)

    def check_activity(self, seconds):
        """Fails a run that tested less than it seems to, for example after an API has changed."""
        if not self.page_delays:
            self.fail("harness", "no incident was paged")
        is_full_run = self.mode == "default" and seconds >= STEADY_RUN_S
        if is_full_run and "acknowledgement" not in self.counts.get("checks", ()):
            self.fail("harness", "no acknowledgement was checked")
        for request, statuses in self.statuses.items():
            if statuses.total() >= 4 and set(statuses) <= {400, 401, 403, 404, 405, 415}:
                self.fail("harness", f"{request} was always rejected", statuses)

    def conclude(self, seconds):
        """Runs the final checks, prints the summary and returns whether the run has passed."""
        self.check_growth(seconds)
        self.check_activity(seconds)
        outcomes = self.counts.get("outcomes, healthy receivers", collections.Counter())
        if outcomes["unknown"] > max(1, outcomes.total() / 100):
            self.fail("report", "too many unknown outcomes", outcomes)
        expected = self.counts.get("expected failures", collections.Counter())
        checks = self.counts.get("checks", collections.Counter())
        if expected.total() > 2 + checks["acknowledgement"] / 10:
            self.fail("false escalation", "too many expected failures", expected)
        for topic, counts in sorted(self.counts.items()):
            print(f"{topic}: " + ", ".join(f"{name} {n}" for name, n in sorted(counts.items())))
        print(f"slowest page: {max(self.page_delays, default=0):.1f} s")
        for failure, count in self.failures.items():
            print(f"FAILED, {count} times: {failure}")
        return not self.failures


@actor(every=2)
def observe(deployment, rng):
    deployment.judge.check_logs()
    deployment.judge.usage.append(deployment.replicas[0].usage())


@actor(every=0.5, mode="overload")
def check_memory_limit(deployment, rng):
    for replica in deployment.replicas:
        usage = replica.usage()
        if usage["MiB"] > MEMORY_LIMIT_MIB:
            deployment.judge.fail("memory limit", "exceeded", f"{replica.name}: {usage}")


@actor(every=10)
def read_failure_counters(deployment, rng):
    for replica in deployment.replicas:
        replica.call("reader", "GET", "/metrics")
