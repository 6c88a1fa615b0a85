"""The random incidents, silences, operations and faults of one seed. Times are in seconds."""

import collections
import dataclasses
import random

# Only the chat route repeats within a run. `stretch` multiplies the length of incidents.
Timers = collections.namedtuple(
    "Timers",
    "group_wait group_interval repeat peer_timeout resolve_timeout resend evaluation "
    "stretch alerts seconds",
)
TIMERS = dict(
    short=Timers(1, 5, 15, 2, 25, 10, 2, 1, 100, 270),
    default=Timers(30, 300, 300, 15, 300, 60, 15, 12, 300, 1980),
)
RULE_WAITS = (0, 0, 0, 5, 5, 10)  # The `for` period of each rule, before stretching.

# The integrations and the label by which each is grouped. mail gets no resolutions.
CHANNELS = dict(pager="group", chat="team", mail="team")

# A client sends no times until it resolves an alert. A lapsing client leaves that to
# resolve_timeout. A balanced sender is a Prometheus that posts to only one replica, and moves on
# when that one fails. Rules run in tocsin, or in a real Prometheus pair in front of it.
SOURCES = ("pair", "single", "balanced", "client", "lapsing", "rule")
NODE_FAULTS = ("restart", "drain", "kill", "wipe", "clone", "pause", "crash")
ROLLING = ("upgrade", "replace", "reboot")
NETWORK_FAULTS = ("isolate", "partition", "oneway", "link", "loss")
RECEIVER_FAULTS = ("slow", "fail", "hang")

# Each lane has kinds with their range of durations, and a range of gaps. Only operations of
# different lanes overlap.
LANES = (
    (
        {
            **dict.fromkeys(NODE_FAULTS, (2, 20)),
            **dict.fromkeys(ROLLING, (24, 40)),
            "scale": (20, 50),
        },
        (20, 70),
    ),
    (dict.fromkeys(NETWORK_FAULTS, (5, 45)), (30, 120)),
    (dict.fromkeys(("rollout", "rotate"), (10, 30)), (20, 160)),
    (dict.fromkeys(("move", "edit", "invalid"), (6, 30)), (10, 90)),
    (dict.fromkeys(RECEIVER_FAULTS, (5, 25)), (30, 160)),
    (dict.fromkeys(("rename", "partner", "blind"), (3, 20)), (20, 100)),
)
KINDS = (
    *SOURCES,
    "inhibit",
    "silence",
    "window",
    "clock",
    "hourly",
    "extensions",
    "ranges",
    *(kind for kinds, _ in LANES for kind in kinds),
)

# `node` is None if the operation affects all nodes.
Operation = collections.namedtuple("Operation", "start end kind node rule")

# `alerts` maps IDs to "firing" or "resolved".
Message = collections.namedtuple("Message", "time channel node group alerts")


def overlaps(periods, since, until):
    return any(start <= until and since < end for start, end in periods)


@dataclasses.dataclass
class Alert:
    labels: dict
    source: str
    wait: int  # How long the alert is pending.
    linger: int  # How long it may fire after an incident.
    slack: int  # By which the two sides may differ in noticing a change.
    is_acknowledged: bool
    incidents: list = dataclasses.field(default_factory=list)  # (start, end), as in the next two.
    silences: list = dataclasses.field(default_factory=list)
    inhibitions: list = dataclasses.field(default_factory=list)

    def is_active(self, now):
        return overlaps(self.incidents, now, now)

    def firings(self):
        """Returns the (start, end) periods in which the alert may fire: from the end of the pending
        period of each incident until `linger` seconds after the incident.
        """
        return [(start + self.wait, end + self.linger) for start, end in self.incidents]


class Schedule:
    """In the split and mixed layouts, nodes 0 and 1 also run a Prometheus. The last node is a
    spare for scaling up. Leaving out the kinds in `without` does not change the rest of the
    schedule. Each `attempt` has its operations two seconds later.
    """

    has_ranges = False  # Whether the replicas have the targets and rules of workload.py.

    def __init__(self, seed, timers, seconds, without, attempt):
        rng = random.Random(f"twin {seed}")
        self.arguments = [seed, timers, seconds, without, attempt]
        self.timers, self.seconds = TIMERS[timers], seconds
        self.lifetime, self.escalate_after = 4 * self.timers.resend, 20 * self.timers.stretch

        # Incidents end by this time, so that their alerts can expire and be resolved in the run.
        self.calm_from = seconds - self.lifetime - self.timers.group_interval
        self.layout = rng.choices(("combined", "split", "mixed"), (4, 4, 1))[0]
        self.count = rng.choice((2, 3) if self.layout == "mixed" else (1, 2, 2, 3, 3, 3))
        self.alertmanagers = (
            rng.sample(range(self.count), rng.randrange(1, self.count))
            if self.layout == "mixed"
            else []
        )
        self.has_one_url = rng.random() < 0.5 and self.layout != "combined"

        def feature(name, probability):
            return rng.random() < probability and name not in without

        # In some seeds, the clock of one replica is wrong by this many seconds.
        clocks = {rng.randrange(self.count): rng.choice((-600, -60, -10, 10, 60, 600))}
        self.clocks = clocks if feature("clock", 0.08) and self.count > 1 else {}
        self.hourly, self.extensions = (
            feature("hourly", 0.3),
            feature("extensions", 0.5) and self.layout != "mixed",
        )

        # In some seeds, a time interval mutes the chat route for whole minutes.
        window = 60 * rng.randrange(self.calm_from // 60 or 1)
        minutes = rng.randint(1, max(self.timers.stretch // 2, 1))
        self.windows = [(window, window + 60 * minutes)] * feature("window", 0.4)

        # Each lane is a sequence of related operations. The first one has the node faults.
        lanes = [
            list(self.draw_operations(rng, *lane, 2 * attempt))
            for lane in LANES
            if rng.random() < (0.9 if lane is LANES[0] else 0.6)
        ]
        self.operations = sorted(op for lane in lanes for op in lane if op.kind not in without)
        self.alerts = [a for a in self.draw_alerts(rng, without) if a.source not in without]
        self.stalls = []  # The periods in which the machine did not keep up with a run.
        self.crashes = []  # The reports of tocsin's crashes in a run.

    def draw_operations(self, rng, kinds, gaps, delay):
        """Yields random operations that do not overlap, all shifted by `delay` seconds. `kinds`
        maps each kind to its range of durations, which is sampled log-uniformly. `gaps` is the
        range of seconds between operations. Longer timers stretch both ranges.
        """
        impossible = [] if self.layout == "combined" else ["crash"]
        if self.count == 1:
            impossible += ["clone", "scale", "replace", *NETWORK_FAULTS[1:]]
        spacing = max(self.timers.stretch // 2, 1)
        start = rng.randint(5, gaps[1] * spacing)
        while start < self.calm_from - 20 * spacing:
            kind = rng.choice([kind for kind in kinds if kind not in impossible])
            shortest, longest = kinds[kind]
            end = min(
                start
                + round(shortest * (longest * self.timers.stretch / shortest) ** rng.random()),
                self.calm_from,
            )
            local = kind in (*NODE_FAULTS, *NETWORK_FAULTS, "blind", "partner") or (
                kind in RECEIVER_FAULTS and rng.random() < 0.5
            )
            nodes = 2 if kind in ("blind", "partner") and self.layout != "combined" else self.count
            yield Operation(
                start + delay,
                (start if kind == "crash" else end) + delay,
                kind,
                rng.randrange(nodes) if local else None,
                rng.randrange(len(RULE_WAITS)),
            )
            start = end + rng.randint(*gaps) * spacing

    def draw_alerts(self, rng, without):
        """Returns the random alerts. The pager's groups have 1 to 12 alerts. A third of the alerts
        also go to the larger groups of the chat route, a tenth are inhibited by another alert, and
        an eighth are silenced once.
        """
        alerts, stretch = [], self.timers.stretch
        while len(alerts) < self.timers.alerts:
            first = len(alerts)
            alerts += [
                self.draw_alert(rng, first + n, first)
                for n in range(rng.choice((1, 1, 1, 1, 1, 1, 2, 2, 2, 3, 4, 12)))
            ]
        for subject in rng.sample(alerts, len(alerts) // 3):
            subject.labels["team"], subject.is_acknowledged = (
                str(rng.randrange(len(alerts) // 20)),
                False,
            )
        linked = rng.sample(alerts, len(alerts) // 10 * 2)
        for cause, effect in zip(linked[::2], linked[1::2]):
            if not {"inhibit", cause.source} & set(without):
                cause.labels.update(role="cause", link=cause.labels["id"])
                effect.labels.update(role="effect", link=cause.labels["id"])
                effect.inhibitions = cause.firings()
        for silenced in rng.sample(alerts, len(alerts) // 8):
            start = rng.randrange(self.calm_from)
            silenced.silences = [(start, start + rng.randint(15, 50) * stretch)] * (
                "silence" not in without
            )
        return alerts

    def draw_alert(self, rng, number, group):
        """Returns an alert with a random source, most often a rule, and random incidents. Before
        scaling by `pace`, each incident fires for 15 to 70 s, and the next follows after 12 to 70
        s.
        """
        source = rng.choices(SOURCES, (1, 1, 1, 1, 1, 8))[0]
        rule = rng.randrange(len(RULE_WAITS))
        timers = self.timers
        name, wait = (
            (f"rule{rule}", RULE_WAITS[rule] * timers.stretch) if source == "rule" else (source, 0)
        )
        drawn = Alert(
            dict(alertname=name, id=str(number), group=str(group)),
            source,
            wait,
            timers.resolve_timeout * (source == "lapsing"),
            7 + 2 * timers.evaluation * (source == "rule"),
            rng.random() < 0.4,
        )
        pace = timers.stretch / (3 if rng.random() < 0.15 else 1)  # Some alerts flap.
        start = rng.randint(1, 50 * timers.stretch)
        while start + wait + 15 * pace <= self.calm_from:
            end = min(start + wait + round(rng.uniform(15, 70) * pace), self.calm_from)
            drawn.incidents.append((start, end))
            start = end + drawn.linger + round(rng.uniform(12, 70) * pace)
        return drawn

    def members(self, subject, channel):
        """Returns the alerts in the same notification group as `subject`, including itself."""
        return [
            a
            for a in self.alerts
            if a.labels.get(CHANNELS[channel]) == subject.labels[CHANNELS[channel]]
        ]

    def mutes(self, subject, channel):
        """Returns the periods in which a silence, an inhibition or a time interval mutes
        an alert.
        """
        return subject.silences + subject.inhibitions + self.windows * (channel in ("chat", "mail"))

    def outages(self, subject):
        """Yields the (start, end) periods in which even a perfect system might be unable to notify
        this alert. The period of an operation includes time to recover and to be pending again.
        """
        yield from self.stalls
        for op in self.operations:
            # No replica can take over if all are affected, or if only one has a correct clock.
            is_alone = op.node is None or self.count - len(self.clocks) == 1
            if (
                (is_alone and op.kind in (*NODE_FAULTS, "isolate", "fail", "hang"))
                or (op.kind, subject.source) == ("rename", "single")
                or (op.kind in ROLLING and (subject.wait or self.count - len(self.clocks) == 1))
                or (
                    op.kind == "blind"
                    and subject.source == "rule"
                    and self.layout == "combined"
                    and is_alone
                )
                or (op.kind == "move" and subject.labels["alertname"] == f"rule{op.rule}")
            ):
                yield op.start, op.end + 10 * self.timers.stretch + subject.wait

    def __str__(self):
        features = dict(
            one_url=self.has_one_url,
            hourly_group=self.hourly,
            extensions=self.extensions,
            mute_window=self.windows,
        )
        return ", ".join(
            [
                f"{self.count} x {self.layout}",
                *(name.replace("_", " ") for name, is_on in features.items() if is_on),
                *(f"Alertmanager@{index}" for index in self.alertmanagers),
                *(f"clock@{index} {error:+} s" for index, error in self.clocks.items()),
            ]
        )
