"""The scenario of routine changes: two clusters of three get the same input. Nobody touches one,
and the other is reloaded, restarted, edited and given empty disks.

No change excuses a difference. The checks allow only for the phase of timers and scrapes.
"""

import collections
import itertools
import random

import workload
from judge import Case, count_duplicates
from schedule import CHANNELS, Schedule, overlaps

# "edit" adds a receiver and a rule that no alert uses, and "replace" empties the disk.
CHANGES = ("reload", "reload+edit", "restart", "restart+edit", "replace", "replace+edit")
MIN_READY_S = 10  # As in the chart, a rollout continues when a replica has been ready for so long.

FAILURES = ("lost", "late", "open", "unrepeated", "unescalated")
FAILURES += ("false page", "false resolution", "false step", "other alert", "wrong graph")
FIGURES = ("incidents", "paged", "judged", *FAILURES, "omitted resolution", "uninhibited")
FIGURES += ("duplicates", "inhibitions judged", "broken pods judged")


class RoutineSchedule(Schedule):
    """An even seed has combined servers. An odd one has a Prometheus pair that is left alone."""

    def __init__(self, seed, timers, seconds, without, attempt):
        # The design resolves the alerts of these two sources only while one replica keeps running.
        omitted = [*without, "balanced", "lapsing", "clock", "window"]
        super().__init__(seed, timers, seconds, omitted, attempt)
        self.arguments = [seed, timers, seconds, without, attempt]
        self.layout = "split" if seed % 2 else "combined"
        self.count, self.alertmanagers, self.has_one_url = 3, [], False
        self.extensions = "extensions" not in without
        self.has_ranges = self.layout == "combined" and "ranges" not in without
        self.pods = workload.draw_pods(seed, seconds) if self.has_ranges else {}
        self.renewal_s = self.timers.resend + 2 * self.timers.evaluation
        self.operations = []  # A run adds the changes, whose times depend on the replicas.

        # Alerting-only replicas with different configurations share no alerts, so they cannot hand
        # their state to an empty disk.
        self.changes = [
            change
            for change in CHANGES
            if not set(change.split("+")) & set(without)
            and (self.layout, change) != ("split", "replace+edit")
        ]

    def draw_changes(self):
        """Yields changes without end, each kind equally often, with the seconds to pause after each.
        Two of three rollouts with restarts have a pause, in whose second half no restart excuses a
        page for an inhibited alert.
        """
        rng = random.Random(f"routine {self.arguments[0]}")
        pauses = itertools.cycle((2 * self.renewal_s, 0, 2 * self.renewal_s))
        while True:
            for change in rng.sample(self.changes, len(self.changes)):
                yield change, 0 if "reload" in change else next(pauses)

    def edit_delay(self):
        """Returns for how long an edit counts as made together with the last empty disk. Until the
        senders have repeated their alerts, alerting-only replicas have only each other's copies.
        """
        return self.renewal_s if self.layout == "split" else 0

    def outages(self, subject):
        return self.stalls


class RoutineCase(Case):
    """Adds the checks for unwanted notifications, up to the alert's next incident."""

    def copy_allowance(self, closed):
        return 0

    def changes_to(self, side, status, channel=None):
        """Returns the times at which the alert got this status at a side's receiver."""
        times = self.times(side, status, self.start, self.next_start, channel)
        return [t for t in times if self.last(side, t, channel).status != status]

    def is_matched(self, other, moment):
        """Returns whether the side `other` sent the alert as firing at about this moment."""
        slack = self.subject.slack
        return bool(self.times(other, "firing", moment - slack, moment + slack))

    def longest_turn_s(self):
        """Returns for how long the last replica waits between a flush and its notification."""
        return (self.schedule.count - 1) * self.schedule.timers.peer_timeout

    def is_certain(self, periods, moment):
        """Returns whether one of the periods applies at a moment, whatever the phase of scrapes."""
        slack = max(alert.slack for alert in self.schedule.alerts)
        return any(start + slack < moment < end - 1 for start, end in periods)

    def awaits_inhibitor(self, moment):
        """Returns whether the alert began after a restart, and its inhibitor may not have been
        reported again by a moment. A restarted Alertmanager then pages too.
        """
        since = moment - self.schedule.renewal_s
        noticed_by = min(self.start + self.subject.wait + self.subject.slack, moment)

        # The alert begins again if one server of a pair renews it after the other has resolved it.
        if self.subject.source in ("rule", "pair") and 0 <= moment - self.end <= self.subject.slack:
            noticed_by = moment
        restarts = [op.start for op in self.schedule.operations if "reload" not in op.kind]
        return any(since < restart < noticed_by for restart in restarts)

    def must_begin_inhibited(self):
        """Returns whether an inhibition makes a page false at group_wait after the alert fires."""
        due = self.start + self.subject.wait + self.schedule.timers.group_wait
        return self.is_certain(self.subject.inhibitions, due) and not self.awaits_inhibitor(due)

    def check_false_page(self, own, other):
        """A page is false while the alert is pending, has ended or is muted."""
        quiet = [*self.subject.silences, (self.end + self.longest_turn_s(), self.next_start)]
        verdict = None
        for moment in self.changes_to(own, "firing"):
            if self.is_matched(other, moment):
                continue
            is_pending = (
                self.start + self.subject.slack < moment < self.start + self.subject.wait - 1
            )
            if is_pending or self.is_certain(quiet, moment):
                return "false page"
            if self.is_certain(self.subject.inhibitions, moment):
                if not self.awaits_inhibitor(moment):
                    return "false page"
                verdict = "uninhibited"
        return verdict

    def check_false_resolution(self, own, other):
        """With mute_action, the pager also gets a resolution for an alert that has become muted."""
        for moment in self.changes_to(own, "resolved"):
            # A flush can find the previous incident's end, and send it after waiting for its turn.
            since = self.start + self.subject.wait
            if self.last(own, moment).time < self.start:
                since += self.longest_turn_s()
            is_firing = self.is_certain([(since, self.end)], moment)
            if is_firing and not self.is_disturbed(moment - self.tolerance, moment):
                return "false resolution"
        return None

    def check_false_step(self, own, other):
        """A step is false after an acknowledgement, or before its time in a new incident. A resolution
        that was sent while the senders could still disagree may be refuted, which leaves the old
        steps running.
        """
        steps = self.changes_to(own, "firing", "manager") if self.channel == "pager" else []
        acks = self.times(own, "acknowledged", self.start, self.end, "ack")
        fires_at = self.start + self.subject.wait
        previous = self.last(own, fires_at)
        disputes = [(end, end + self.subject.slack) for _, end in self.subject.incidents]
        is_new = (
            previous.status != "firing"
            and not overlaps(disputes, previous.time, previous.time)
            and not self.is_disturbed(0, fires_at)
        )
        for moment in steps:
            is_early = is_new and fires_at < moment < fires_at + self.schedule.escalate_after - 1
            if is_early or (acks and acks[0] + 3 < moment):
                return "false step"
        return None

    def check_omitted_resolution(self, own, other):
        """Counts a muted alert that only the other side has resolved. It has left the log entry of
        its group, so its resolution depends on the phase, and is omitted after a restart.
        """
        statuses = [self.last(side, self.next_start).status for side in (own, other)]
        was_muted = overlaps(self.mutes, self.start, self.end + self.tolerance)
        return "omitted resolution" if was_muted and statuses == ["firing", "resolved"] else None

    def verdicts(self, own, other):
        checks = [getattr(self, name) for name in dir(self) if name.startswith("check_")]
        return [check(own, other) for check in checks]


def judge(schedule, own, other):
    """Judges the side `own` by `other`. Returns a Counter of FIGURES, the verdict and the Case of
    each incident that differs, and a description of each other difference.
    """
    counts = collections.Counter(duplicates=count_duplicates(schedule, own))
    cases = []
    for subject in schedule.alerts:
        for channel in (channel for channel, label in CHANNELS.items() if label in subject.labels):
            for incident in subject.incidents:
                case = RoutineCase(schedule, subject, channel, *incident)
                verdicts = case.verdicts(own, other)
                counts.update(verdicts, incidents=1, paged=bool(case.pages(own)))
                counts["judged"] += bool(case.check_page(own, other))
                counts["inhibitions judged"] += case.must_begin_inhibited()
                cases += [(verdict, case) for verdict in verdicts if verdict in FIGURES]

    # These receivers get the built-in alerts, those of workload.py, and the fallbacks.
    others = [
        f"{name} was sent to {channel} at {notices[0].time} by replica {notices[0].node}"
        for (channel, name), notices in own.notices.items()
        if channel in ("other", "spare") and notices and not other.notices.get((channel, name))
        if not workload.is_due_at_end(schedule, name, notices[0].time)
    ]
    graphs = list(workload.compare_graphs(own, other))
    counts.update({"other alert": len(others), "wrong graph": len(graphs)})

    pods = []
    for verdict, description in workload.check_broken_pods(schedule, own, other):
        counts.update([verdict, "broken pods judged"])
        if verdict in FAILURES:
            pods.append(description)
    return counts, cases, pods + others + graphs
