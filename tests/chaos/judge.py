"""Judges the notifications of one cluster by the schedule and by those of the other cluster.

An incident is lost if the other side notified it in good time and this side never did. It is late
if this side took more than TOLERANCE longer. An incident is not judged if luck could explain the
difference, for example if a notification got through just before the receiver failed.
"""

import collections
import math

from schedule import GROUP_INTERVAL

TOLERANCE = GROUP_INTERVAL + 7
MARGIN = GROUP_INTERVAL + 3  # A notification with less time to spare may have been luck.

Notification = collections.namedtuple("Notification", "time status replica")
Failure = collections.namedtuple("Failure", "verdict alert start end")


def pages(alert, incident, notifications):
    """Returns the times of the firing notifications that belong to an incident."""
    start, end = incident
    until = end + alert.linger + TOLERANCE
    return [n.time for n in notifications if n.status == "firing" and start <= n.time <= until]


def deadline(schedule, alert, moment, allowance):
    """Returns when a side has had an undisturbed chance to match a notification of this moment."""
    if any(start - allowance <= moment < end for start, end in alert.silences + alert.inhibitions):
        return math.inf
    for start, end in schedule.outages(alert):
        if moment - 2 <= start <= moment + allowance:
            return deadline(schedule, alert, end, allowance)
    return moment + allowance


def last_before(notifications, moment):
    return max((n for n in notifications if n.time < moment), default=None)


def compare(schedule, alert, incident, own, other):
    """Returns "lost", "late" or "in time", or None if the other side proves nothing."""
    start, end = incident
    own_pages, other_pages = pages(alert, incident, own), pages(alert, incident, other)
    reference = max(other_pages[0], start + alert.wait) if other_pages else end
    if deadline(schedule, alert, reference, MARGIN) > end:
        return None
    if own_pages and own_pages[0] <= deadline(schedule, alert, reference, TOLERANCE):
        return "in time"

    # The previous incident may still be open, unless the other side closed it with time to spare.
    own_last, other_last = last_before(own, start), last_before(other, start)
    is_closed = (
        other_last
        and other_last.status == "resolved"
        and deadline(schedule, alert, other_last.time, MARGIN) <= start
    )
    if own_last and own_last.status == "firing" and not is_closed:
        return None
    return "late" if own_pages else "lost"


def count_unwanted(alert, notifications):
    """Counts the false and duplicate notifications of one alert."""
    counts = collections.Counter()
    counts["false pages"] = sum(n.status == "firing" for n in notifications)
    muted = alert.silences + alert.inhibitions
    for incident in alert.incidents:
        times = pages(alert, incident, notifications)
        true = [
            t for t in times if not any(start + TOLERANCE < t < end - 1 for start, end in muted)
        ]
        counts["false pages"] -= len(true)
        counts["duplicates"] += len(true[1:])
        if times:
            counts["false resolutions"] += sum(
                n.status == "resolved" and times[0] < n.time < incident[1] for n in notifications
            )
    return counts


def judge(schedule, own, other):
    """Returns the counts and the failures of one side. Both sides map alert IDs to notifications."""
    counts, failures = collections.Counter(), []
    for alert in schedule.alerts:
        name = alert.labels["id"]
        counts.update(count_unwanted(alert, own[name]))
        for incident in alert.incidents:
            verdict = compare(schedule, alert, incident, own[name], other[name])
            counts["incidents"] += 1
            if verdict:
                counts.update(["judged", verdict])
            if verdict in ("lost", "late"):
                failures.append(Failure(verdict, alert, *incident))
    return counts, failures


def describe(schedule, failure, sides):
    """Returns the lines of a timeline that leads up to a failure."""
    alert, name = failure.alert, failure.alert.labels["id"]
    since, until = failure.start - 90, failure.end + TOLERANCE

    def periods(what, spans):
        return [f"{what} {start}-{end}" for start, end in spans if end >= since and start <= until]

    rows = dict(truth=periods("active", alert.incidents), operations=[])
    rows["truth"] += periods("silenced", alert.silences) + periods("inhibited", alert.inhibitions)
    for op in schedule.operations:
        what = op.kind if op.replica is None else f"{op.kind}@{op.replica}"
        if op.kind in ("move", "edit"):
            what += f" rule{op.rule}"
        rows["operations"] += periods(what, [(op.start, op.end)])
    for side, notifications in sides.items():
        recent = [n for n in notifications[name] if n.time <= until][-8:]
        rows[side] = [f"{n.status}@{n.replica} {n.time:.0f}" for n in recent]

    return [
        f"  {failure.verdict}: alert {name} ({alert.labels['alertname']}, for {alert.wait} s), "
        f"incident {failure.start}-{failure.end}",
        *(f"    {title:11}{', '.join(row) or 'nothing'}" for title, row in rows.items()),
    ]
