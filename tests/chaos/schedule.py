"""The random incidents, silences, operations and faults of one seed. Times are in seconds."""

import collections
import dataclasses
import random

ALERTS = 100
GROUP_INTERVAL, RESEND, LIFETIME, RESOLVE_TIMEOUT = 5, 10, 40, 25
RULE_WAITS = (0, 0, 0, 0, 6, 10)  # The `for` period of each rule.
RECOVERY = 10  # The time from the end of an outage until the alerts have arrived again.

# A client sends no times until it resolves an alert. A lapsing client relies on resolve_timeout.
SOURCES = ("pair", "single", "client", "lapsing", "rule")
REPLICA_FAULTS = ("restart", "kill", "wipe", "clone", "pause", "crash")
RECEIVER_FAULTS = ("slow", "fail", "hang")
RULE_CHANGES = ("move", "edit", "invalid")

# Only operations of different categories overlap. Durations and gaps are ranges.
Category = collections.namedtuple("Category", "kinds durations gaps")
CATEGORIES = (
    Category(REPLICA_FAULTS, (2, 20), (20, 70)),
    Category(("rollout", "rotate"), (10, 50), (20, 160)),
    Category(RULE_CHANGES, (6, 40), (10, 90)),
    Category(RECEIVER_FAULTS, (5, 25), (30, 160)),
    Category(("rename", "partner"), (3, 15), (20, 100)),
)
OPERATIONS = tuple(kind for category in CATEGORIES for kind in category.kinds)
KINDS = (*SOURCES, "inhibit", "silence", "clock", "hourly", *OPERATIONS)

# `replica` is None if the operation affects all replicas.
Operation = collections.namedtuple("Operation", "start end kind replica rule")


@dataclasses.dataclass
class Alert:
    """One alert in a group of its own. The lists hold pairs of a start and an end."""

    labels: dict
    source: str
    wait: int  # How long the alert is pending.
    linger: int  # How long it may fire after an incident.
    incidents: list = dataclasses.field(default_factory=list)
    silences: list = dataclasses.field(default_factory=list)
    inhibitions: list = dataclasses.field(default_factory=list)

    def is_active(self, now):
        return any(start <= now < end for start, end in self.incidents)


class Schedule:
    """Leaving out the kinds in `without` does not change the rest of the schedule. `delay` moves
    the operations relative to the incidents.
    """

    def __init__(self, seed, seconds, without, delay):
        rng = random.Random(f"twin {seed}")
        self.arguments = [seed, seconds, without, delay]
        self.seconds = seconds
        self.replicas = rng.choice((1, 2, 2, 3, 3))
        self.combined = rng.random() < 0.65

        clocks = {rng.randrange(self.replicas): rng.choice((-600, -60, -10, 10, 60, 600))}
        has_wrong_clock = rng.random() < 0.25 and self.replicas > 1 and "clock" not in without
        self.clocks = clocks if has_wrong_clock else {}
        self.hourly = rng.random() < 0.3 and self.combined and "hourly" not in without
        self.operations = sorted(
            operation
            for category in CATEGORIES
            for operation in self.draw_operations(rng, category, delay)
            if operation.kind not in without
        )

        alerts = [self.draw_alert(rng, number) for number in range(ALERTS)]
        for cause, effect in zip(alerts[:15], alerts[15:30]):
            if "inhibit" not in without and cause.source not in without:
                cause.labels.update(role="cause", link=cause.labels["id"])
                effect.labels.update(role="effect", link=cause.labels["id"])
                effect.inhibitions = [(start + cause.wait, end) for start, end in cause.incidents]
        if "silence" not in without:
            for alert in rng.sample(alerts, 15):
                start = rng.randrange(seconds - 30)
                alert.silences.append((start, start + rng.randint(15, 50)))
        self.alerts = [alert for alert in alerts if alert.source not in without]

    def draw_operations(self, rng, category, delay):
        impossible = [] if self.combined else ["crash", *RULE_CHANGES]
        if self.replicas == 1:
            impossible.append("clone")
        kinds = [kind for kind in category.kinds if kind not in impossible]

        start = rng.randint(5, category.gaps[1])
        while kinds and start < self.seconds - 30:
            kind = rng.choice(kinds)
            end = start + rng.randint(*category.durations)
            is_local = kind in REPLICA_FAULTS or (kind in RECEIVER_FAULTS and rng.random() < 0.5)
            yield Operation(
                start=start + delay,
                end=(start if kind == "crash" else end) + delay,
                kind=kind,
                replica=rng.randrange(self.replicas) if is_local else None,
                rule=rng.randrange(len(RULE_WAITS)),
            )
            start = end + rng.randint(*category.gaps)

    def draw_alert(self, rng, number):
        source = rng.choices(SOURCES, (2, 2, 1, 1, 6 if self.combined else 0))[0]
        rule = rng.randrange(len(RULE_WAITS))
        name, wait = (f"rule{rule}", RULE_WAITS[rule]) if source == "rule" else (source, 0)
        linger = RESOLVE_TIMEOUT if source == "lapsing" else 0
        alert = Alert(dict(alertname=name, id=str(number)), source, wait, linger)

        start = rng.randint(1, 40)
        while start + wait + 22 <= self.seconds:
            end = min(start + wait + rng.randint(25, 45), self.seconds)
            alert.incidents.append((start, end))
            start = end + linger + rng.randint(18, 45)
        return alert

    def outages(self, alert):
        """Yields the periods in which even a perfect system might be unable to notify the alert."""
        for op in self.operations:
            is_everywhere = op.replica is None or self.replicas - len(self.clocks) == 1
            if (
                (is_everywhere and op.kind in (*REPLICA_FAULTS, "fail", "hang"))
                or (op.kind == "rename" and alert.source == "single")
                or (op.kind == "move" and alert.labels["alertname"] == f"rule{op.rule}")
            ):
                yield op.start, op.end + RECOVERY + alert.wait

    def __str__(self):
        parts = [f"{self.replicas} x {'combined' if self.combined else 'alerting'}"]
        if self.hourly:
            parts.append("an hourly rule group")
        parts += [f"clock of replica {index} {error:+} s" for index, error in self.clocks.items()]
        return ", ".join(parts)
