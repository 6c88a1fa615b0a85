"""The targets and rules that a combined cluster also has in the scenario of routine changes, and
the checks of their results. Times are in seconds of the schedule.

- The job "steady" has counters that rise steadily, and a series that ends early in the run. Each
  target also has a constant number of sessions, whose series are replaced one by one.
- The job "pods" discovers targets that come and go. Some fail before they are deleted.
- The job "tocsin" scrapes the replicas, for the default rules of the Helm chart.
"""

import collections
import itertools
import math
import random
import re
from pathlib import Path

from cluster import HUB, require

CHART = Path(__file__).resolve().parents[2] / "deploy/helm/tocsin"

STEADY_TARGETS, REQUESTS_PER_S = 8, 100
SESSIONS = 10
CHURN_S = 10  # A session is replaced and a pod is created at this interval.
SHUTDOWN_S, OUTAGE_S = 30, 540  # For how long a terminating pod and a broken pod fail.

# Each rate should be REQUESTS_PER_S, and each sum should be SESSIONS.
LONG_RATE = f"sum(rate(requests_total[5m])) / {STEADY_TARGETS}"
SHORT_RATE = f"sum(rate(requests_total[2m])) / {STEADY_TARGETS}"
SERIES_RATE = "min(rate(requests_total[2m]))"
RATES = (LONG_RATE, "requests:rate5m", SHORT_RATE)
HIGHEST_SUM = "max(sum by (pod) (session_open))"
SUMS = (HIGHEST_SUM, "sessions:max", "min(sum by (pod) (session_open))")
JUDGED_GRAPHS = (*RATES, *SUMS, "count(requests_total)")
GRAPHS = (*JUDGED_GRAPHS, SERIES_RATE)
GRAPHS_FROM_S, GRAPH_STEP_S = 330, 5
GRAPH_TOLERANCE = 0.02
SHORT_RATE_DIP = 0.1  # rate() extrapolates less where the phase of the samples changes.
SUM_SETTLE_S = 60  # Replicas see the end of a series at different times.

# None of these alerts fires unless a replica lacks samples or staleness markers.
RULES = [
    dict(record="requests:rate5m", expr=LONG_RATE),
    dict(record="sessions:max", expr=HIGHEST_SUM),
    dict(
        alert="LowTraffic",
        expr=f"requests:rate5m < {0.9 * REQUESTS_PER_S} and on() run_seconds > {GRAPHS_FROM_S}",
    ),
    dict(alert="NoBackup", expr="absent_over_time(backup_done[1d]) and on() run_seconds > 0"),
    dict(alert="DeletedPodRunning", expr="time() - pod_deletion_time_seconds > 120"),
    {"alert": "TooManySessions", "expr": f"{HIGHEST_SUM} > {SESSIONS}", "for": "2m"},
]

# Discovery lists a pod from `start` to `end`. Its scrapes fail from `failure` on.
Pod = collections.namedtuple("Pod", "start failure end")


def draw_pods(seed, seconds):
    """Returns the pods by name. A tenth break, and most others fail briefly as they terminate."""
    rng = random.Random(f"pods {seed}")
    failing_times = itertools.cycle([OUTAGE_S, *[SHUTDOWN_S, SHUTDOWN_S, 0] * 3])
    pods = {}
    for start, failing_s in zip(range(0, seconds, CHURN_S), failing_times):
        failure = start + rng.randint(45, 120)
        end = failure + failing_s
        pods[f"pod{len(pods)}"] = Pod(start, failure if failing_s else math.inf, end)
    return pods


def read_chart_rules():
    """Returns the text of each default rule file of the Helm chart by its name, rules-*.yml."""
    template = (CHART / "templates/_config.tpl").read_text()
    files = re.findall(r'"(rules-[\w-]+\.yml)" \(\$root\.Files\.Get "(.+?)"', template)
    require(files, "default rule files in the chart's _config.tpl")
    return {name: (CHART / path).read_text() for name, path in files}


def scrape_configs(replica_addresses):
    steady = [dict(targets=[HUB], labels=dict(pod=str(n))) for n in range(STEADY_TARGETS)]
    discovery = dict(url=f"http://{HUB}/discovery", refresh_interval="5s")
    return [
        dict(job_name="steady", metrics_path="/steady", static_configs=steady),
        dict(job_name="pods", http_sd_configs=[discovery]),
        dict(job_name="tocsin", static_configs=[dict(targets=replica_addresses)]),
    ]


def discover(pods, now):
    """Returns the target groups of the job "pods", in the format of HTTP service discovery."""
    return [
        dict(targets=[HUB], labels=dict(pod=name, __metrics_path__=f"/{name}"))
        for name, pod in pods.items()
        if pod.start <= now < pod.end
    ]


def is_due_at_end(schedule, name, moment):
    """Returns whether a page is for a broken pod, and so late that the other side may lack it."""
    pod = schedule.pods.get(name.removeprefix("ScrapeFailing "))
    slack = max(alert.slack for alert in schedule.alerts)
    return bool(pod) and pod.failure < schedule.seconds - slack < moment < pod.end


def check_broken_pods(schedule, own, other):
    """Yields a verdict and a description for each broken pod that `other` has paged for."""
    slack = max(alert.slack for alert in schedule.alerts)
    for name, pod in schedule.pods.items():
        key = "other", f"ScrapeFailing {name}"
        notices, expected = own.notices[key], other.notices[key]
        if not expected or expected[0].time + slack > min(pod.end, schedule.seconds):
            continue

        verdict = "good"
        if not notices:
            verdict = "lost"
        elif notices[0].time > expected[0].time + slack:
            verdict = "late"
        elif any(n.status == "resolved" and n.time < pod.end for n in notices):
            verdict = "false resolution"
        yield verdict, f"{verdict}: {name}, {pod}, has {notices} instead of {expected}"


def find_wrong_moments(query, points, expected):
    """Returns the times at which the points of a graph differ too much from the expected ones."""
    lowest = 1 - (SHORT_RATE_DIP if query == SHORT_RATE else GRAPH_TOLERANCE)
    highest = 1 + GRAPH_TOLERANCE
    allowed_points = SUM_SETTLE_S // GRAPH_STEP_S if query in SUMS else 0

    def is_wrong(moment):
        return not lowest <= points.get(moment, 0) / expected[moment] <= highest

    periods = [list(moments) for wrong, moments in itertools.groupby(expected, is_wrong) if wrong]
    return [moment for period in periods if len(period) > allowed_points for moment in period]


def compare_graphs(own, other):
    """Yields a description of each graph of a replica that differs from the other cluster's."""
    reference = {node: graphs for node, _, graphs in other.graphs}
    for node, until, graphs in own.graphs:
        for query in JUDGED_GRAPHS:
            points = graphs[query]
            expected = {
                at: value for at, value in reference[node][query].items() if int(at) < until
            }
            wrong = [
                f"{points.get(moment, math.nan):.1f} instead of {expected[moment]:.1f} at {moment}"
                for moment in find_wrong_moments(query, points, expected)
            ]
            if wrong or not points:
                yield f"{query} on replica {node} at {until} has {len(wrong)} errors: {wrong[:5]}"


def describe_extremes(side):
    """Returns the lowest rate and the range of the sums in the graphs of all replicas of a side."""

    def values(queries):
        found = [v for *_, graphs in side.graphs for q in queries for v in graphs[q].values()]
        return found or [math.nan]

    return (
        f"lowest rate {min(values(RATES)):.1f} of {REQUESTS_PER_S} "
        f"({min(values([SERIES_RATE])):.1f} for one series), "
        f"highest sum {max(values(SUMS)):.0f} and lowest sum {min(values(SUMS)):.0f} of {SESSIONS}"
    )
