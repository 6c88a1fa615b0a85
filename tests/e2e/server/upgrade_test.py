"""Opens the data that earlier releases have stored: format 1 is from 8926aff7, format 2 from 0b426c95,
format 3 from 65bf467a, format 4 from a295f7ff1 and format 5 from 9f4efa8c6. The expected values are
those releases' own answers. See stored_data.py.
"""

import fcntl
import json
import math
import tarfile
import time
from pathlib import Path

import pytest
from harness.base import (
    TOCSIN,
    TOCSINCTL,
    Sink,
    alert,
    call,
    get_json,
    post_alerts,
    run,
    samples,
    scratch,
    wait_for,
)
from harness.cluster_lib import Clock
from harness.protobuf_lib import unsnappy
from stored_data import PATH_FLAGS, STORED, configuration, notifications, read_answers, start
from stored_incidents import INCIDENTS, SECOND, Neighbours
from stored_on_call import ON_CALL, wait_notified, write_configuration


def list_cases():
    for path in sorted(STORED.glob("*.tar.xz")):
        with tarfile.open(path) as archive:
            cases = [name for name in archive.getnames() if "/" not in name]
        yield from ((path.name.removesuffix(".tar.xz"), case) for case in cases)


class Stored:
    """The unpacked data of one case, and a clock that continues from the time of writing."""

    def __init__(self, commit, case):
        directory = Path(scratch())
        with tarfile.open(STORED / f"{commit}.tar.xz") as archive:
            archive.extractall(directory, [m for m in archive if m.name.startswith(case)])
        self.home, self.sink, self.clock = directory / case, Sink(), Clock()
        self.answers = json.loads((self.home / "answers.json").read_text())
        self.endpoint = Sink()
        self.has_backlog = any(self.home.glob("samples/remote_write/*"))
        entry = {"url": self.endpoint.url, "queue_config": {"batch_send_deadline": "100ms"}}
        config = configuration(
            self.sink, self.answers["escalates"], entry if self.has_backlog else None
        )
        (self.home / "config.yml").write_text(config)

        self.has_alerts = (commit, case) != ("0b426c95", "backup")  # It did not back them up.
        if case == "backup":
            result = run([TOCSINCTL, "restore", "backup.tar", *PATH_FLAGS], cwd=self.home)
            assert result.returncode == 0, result.stderr

    def start(self, flags):
        self.skew = math.ceil(self.answers["at"] + 2 - time.time())
        self.clock.skew(self.skew)
        self.server, self.port = start(TOCSIN, self.home, flags, self.clock.env)


def by_name(alerts):
    """Omits the times that the evaluation of a rule, or its deferred write, changes."""
    named = {a["labels"]["alertname"]: dict(a) for a in alerts}
    for key in "startsAt", "endsAt", "updatedAt":
        named.get("FromRule", {}).pop(key, None)
    return named


def events_of(answers):
    """Omits the wording, and two events of formats 1 and 2 that the history no longer has: a flush
    that is due, and changed annotations.
    """
    return [
        {key: event.get(key) for key in ("at", "kind", "ok", "labels", "group", "receiver")}
        for event in answers["events"]["events"]
        if event["kind"] != "group" and not event["text"].startswith("changed ")
    ]


def check_content(stored):
    before = stored.answers
    after = read_answers(stored.port, before["at"])

    if stored.has_alerts:
        assert by_name(after["alerts"]) == by_name(before["alerts"])
    assert len(before["alerts"]) == 9
    assert after["silences"] == before["silences"]
    assert len(before["silences"]) == 4
    assert after["samples"] == before["samples"]
    assert [len(series["values"]) for series in before["samples"]] == [5, 250]
    assert after["evicted"] == before.get("evicted", [])
    assert after["rule_groups"] == before["rule_groups"]
    assert "FromRule" in before["rule_groups"]

    assert events_of(before)
    assert [event for event in events_of(before) if event not in events_of(after)] == []
    assert any("active ☃" in event["text"] for event in after["events"]["events"])
    if before.get("integrations"):
        [tested] = [entry for entry in before["integrations"]["integrations"] if "test" in entry]
        assert tested in after["integrations"]["integrations"]
    if before["history"]:
        assert after["history"]["incidents"] == before["history"]["incidents"]
        for key in "annotations", "capturedAt":
            assert after["ended"]["members"][0][key] == before["ended"]["members"][0][key]


def check_backlog(stored):
    """The entry has another URL now, and no name."""

    def sent():
        return b"".join(unsnappy(body) for *_, body in stored.endpoint.calls[:])

    wait_for("the backlog", lambda: b"stored_head" in sent())
    assert b"evicted" not in sent()  # These samples are older than the entry.


def check_notifications(stored):
    """Repeats the alerts as their senders would, and then resolves two of them."""
    posted = [a for name, a in by_name(stored.answers["alerts"]).items() if name != "FromRule"]
    post_alerts(stored.port, *posted, alert("Last"))

    # This group waits for longer than it takes to flush all others and to escalate.
    last = ["team", "Last", "firing"]
    wait_for("the new alert is notified", lambda: last in notifications(stored.sink))
    assert notifications(stored.sink) == [last]

    # In format 1, an acknowledgement is a silence that mutes the alert.
    is_silence = by_name(stored.answers["alerts"])["Acknowledged"]["status"]["silencedBy"]
    incident = get_json(stored.port, "/api/v2/tocsin/incident?filter=alertname%3DAcknowledged")
    assert incident["members"][0]["state"] == ("silenced" if is_silence else "acknowledged")

    # Only those who are in the notification log get a resolution.
    names = "Firing", "Escalated"
    starts, ends = stored.answers["at"] - 30, time.time() + stored.skew
    post_alerts(stored.port, *(alert(n, {"job": "a"}, starts=starts, ends=ends) for n in names))
    owed = [[to, n, "resolved"] for to, n, _ in stored.answers["notifications"] if n in names]
    wait_for("the resolutions", lambda: len(notifications(stored.sink)) > len(owed))
    assert notifications(stored.sink) == sorted([last, *owed])


@pytest.mark.parametrize(("commit", "case"), list(list_cases()))
def test_stored_data_opens_whole_and_nothing_is_notified_again(commit, case):
    stored = Stored(commit, case)
    stored.start(PATH_FLAGS)

    check_content(stored)
    if stored.has_backlog:
        check_backlog(stored)
    check_notifications(stored)


@pytest.mark.parametrize("commit", sorted({commit for commit, _ in list_cases()}))
def test_alerts_are_taken_over_from_a_predecessor_that_held_the_lock(commit):
    stored = Stored(commit, "killed")
    (stored.home / "config.yml").write_text(configuration(stored.sink, stored.answers["escalates"]))
    with open(stored.home / "alerts/tocsin.lock", "rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        stored.start(["--storage.path=alerts"])  # Only a server without samples waits for the lock.
        assert get_json(stored.port, "/api/v2/alerts") == []

    expected = by_name(stored.answers["alerts"])
    wait_for("the alerts", lambda: by_name(get_json(stored.port, "/api/v2/alerts")) == expected)


@pytest.mark.parametrize("path", sorted(INCIDENTS.glob("*.tar.xz")), ids=lambda path: path.name)
def test_open_incidents_continue_and_are_closed(path):
    """stored_incidents.py describes the four alerts."""
    home, clock = Path(scratch()), Clock()
    with tarfile.open(path) as archive:
        archive.extractall(home)
    neighbours = Neighbours(home)
    neighbours.target.status = 503
    skew = math.ceil(float((home / "time.txt").read_text()) + 2 - time.time())
    clock.skew(skew)
    _, port = start(TOCSIN, home, PATH_FLAGS, clock.env)

    wait_for("the owed mail", lambda: neighbours.smtp.mails)
    post_alerts(port, alert("Ended", {"member": "a"}))
    [muting] = [s for s in get_json(port, "/api/v2/silences") if s["comment"] == "Ended"]
    assert call(port, "DELETE", "/api/v2/silence/" + muting["id"]).status == 200
    neighbours.wait_notified("team", "Ended", "firing")
    assert notifications(neighbours.sink) == [["team", "Ended", "firing"]]

    post_alerts(port, alert("Omitted", {"member": "a"}, ends=time.time() + skew))
    neighbours.wait_notified("pager", "Omitted", "firing")
    listed = {a["labels"]["member"]: a["status"] for a in neighbours.sink.bodies()[-1]["alerts"]}
    assert listed == {"a": "resolved", "b": "firing"}

    # Without its hold, the alert would have ended within this many evaluations.
    def evaluations():
        return sum(n for name, n in samples(port).items() if "rule_evaluations_total" in name)

    wait_for("six evaluations", lambda: evaluations() >= 6, deadline=40)
    assert "Held" in by_name(get_json(port, "/api/v2/alerts"))
    assert len(neighbours.sink.calls) == 2

    neighbours.target.status, neighbours.target.body = 200, b"broken 0\n"
    neighbours.wait_notified("team", "Held", "resolved")
    assert len(neighbours.sink.calls) == 3
    assert [mail["to"] for mail in neighbours.smtp.mails] == [[f"TO:<{SECOND}>"]]


@pytest.mark.parametrize("path", sorted(ON_CALL.glob("*.tar.xz")), ids=lambda path: path.name)
def test_override_applies_and_open_pages_get_their_resolutions(path):
    """stored_on_call.py describes the data. The expected messages follow from docs/guides/on-call.md
    and from "Resolve muted alerts" in docs/guides/silences.md.
    """
    home, clock, sink = Path(scratch()), Clock(), Sink()
    with tarfile.open(path) as archive:
        archive.extractall(home)
    times = json.loads((home / "times.json").read_text())
    write_configuration(home, sink, times["configured"])
    skew = math.ceil(times["killed"] + 2 - time.time())
    clock.skew(skew)
    _, port = start(TOCSIN, home, PATH_FLAGS, clock.env)
    expected = []

    def expect(*messages):
        for message in messages:
            wait_notified(sink, *message)
        expected.extend(messages)
        assert notifications(sink) == sorted(expected)

    def post(name, ends_in):
        post_alerts(
            port, alert(name, starts=times["configured"] - 60, ends=time.time() + skew + ends_in)
        )

    for name in "HandedOver", "Muted", "New":
        post(name, ends_in=3600)
    expect(["failing", "Unconfirmed", "resolved"], ["third", "New", "firing"])

    post("Muted", ends_in=0)
    expect(["pager", "Muted", "resolved"])
    post("HandedOver", ends_in=0)
    expect(["first", "HandedOver", "resolved"], ["third", "HandedOver", "resolved"])

    [override] = get_json(port, "/api/v2/tocsin/oncall")[0]["overrides"]
    assert call(port, "DELETE", "/api/v2/tocsin/oncall/overrides/" + override["id"]).status == 200
    expect(["first", "New", "firing"])
