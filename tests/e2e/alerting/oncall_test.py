"""Rotations, overrides and announcements in running servers. The expected values come from
docs/guides/on-call.md."""

import datetime
import json
import pathlib
import shutil

import pytest

from harness.access_lib import ACCESS, bearer, client, token
from harness.base import (
    TOCSINCTL,
    Server,
    Sink,
    alert,
    get_json,
    post_alerts,
    post_silence,
    run,
    scratch,
    silence,
    wait_for,
)
from harness.cluster_lib import Cluster

MEMBERS = ["first", "second", "third"]
ALL_CHANGES = {"changes": ["silences", "acks", "overrides"]}


def rotation():
    """Returns a weekly rotation in which "first" has been on duty for about a day."""
    start = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=1)
    return {
        "start": start.strftime("%Y-%m-%d %H:%M"),
        "every": "1w",
        "location": "Europe/Berlin",
        "receivers": MEMBERS,
    }


def config(sink, oncall=None, chat=None, more=()):
    hooked = lambda name: {"name": name, "webhook_configs": [{"url": sink.url + name}]}
    return json.dumps(
        {
            "route": {"receiver": "oncall", "group_wait": "0s", "group_interval": "1s"},
            "receivers": [
                {"name": "oncall", **(oncall or {})},
                {**hooked("chat"), **(chat or {})},
                *map(hooked, MEMBERS),
                *more,
            ],
        }
    )


def messages(sink, receiver):
    return [body for body in sink.bodies() if body["receiver"] == receiver]


def ctl(server, *arguments, code=0):
    status, out, err = run([TOCSINCTL, f"--url=http://127.0.0.1:{server.port}", *arguments])
    assert status == code, err
    return out + err


def on_duty(server):
    return get_json(server.port, "/api/v2/tocsin/oncall")[0]["onDuty"]


def test_member_that_cannot_be_reached_is_shown():
    sink = Sink(lambda n, path, body: 400 if path in ("/third", "/own") else 200)
    oncall = {
        "rotation": rotation(),
        "announce": {"changes": ["shifts"]},
        "webhook_configs": [{"url": sink.url + "own"}],
    }
    server = Server(config(sink, oncall=oncall))
    assert "has failed" not in ctl(server, "oncall")

    def has_failed(name):
        results = get_json(server.port, "/api/v2/tocsin/integrations")["integrations"]
        return any(result["name"] == name and not result["ok"] for result in results)

    ctl(server, "oncall", "override", "third")
    wait_for("the failed announcement", lambda: has_failed("third/webhook[0]"), deadline=30)
    post_alerts(server.port, alert("A"))
    wait_for("the failure of another receiver", lambda: has_failed("oncall/webhook[0]"))
    warnings = [line for line in ctl(server, "oncall").splitlines() if "has failed" in line]
    assert warnings == [
        "tocsinctl: warning: the last message to third/webhook[0] has failed: "
        "unexpected status code 400"
    ]


def test_override_moves_the_page_and_is_recorded():
    sink = Sink()
    directory = pathlib.Path(scratch())
    access = {**ACCESS, "audit_log": True}
    access["access_control"] = {
        "tokens": [*ACCESS["access_control"]["tokens"], token("read", "read")]
    }
    (directory / "access.yml").write_text(json.dumps(access))
    other = {"name": "web", "labels": {"team": "web"}, "rotation": rotation()}
    server = Server(
        config(sink, oncall={"labels": {"team": "db"}, "rotation": rotation()}, more=[other]),
        storage=str(directory),
        extra=[f"--web.access-file={directory}/access.yml"],
    )
    admin, db = client(server, bearer("admin")), client(server, bearer("db"))
    admin("POST", "/alerts", [alert("A")])
    wait_for("the page of the schedule", lambda: messages(sink, "first"))

    path, swap = "/tocsin/oncall/overrides", {"receiver": "oncall", "member": "third"}
    client(server, bearer("read"))("POST", path, swap, 403)
    db("POST", path, {**swap, "receiver": "web"}, 403)
    db("DELETE", f"{path}/{admin('POST', path, {**swap, 'receiver': 'web'})['id']}", status=403)
    db("POST", path, {**swap, "receiver": "chat"}, 404)
    assert "first, second, third" in db("POST", path, {**swap, "member": "chat"}, 400)
    assert "endsAt" in db("POST", path, {**swap, "endsAt": "2020-01-01 09:00"}, 400)
    assert "startsAt" in db("POST", path, {**swap, "startsAt": "tonight"}, 400)
    plain = admin("POST", "/silences", silence({"job": "x"}))["silenceID"]
    admin("DELETE", f"{path}/{plain}", status=404)

    summer = db("POST", path, {**swap, "startsAt": "2090-07-01 18:00", "endsAt": "2090-07-02"})
    assert summer["startsAt"] == "2090-07-01T18:00:00.000+02:00"
    assert db("GET", "/tocsin/oncall?time=2090-07-01T16:00:00Z")[0]["shifts"][0]["override"]

    override = db("POST", path, {**swap, "comment": "dentist"})["id"]
    wait_for("the page of the override", lambda: messages(sink, "third"))
    shown, foreign = db("GET", "/tocsin/oncall")
    assert (shown["onDuty"], shown["next"], shown["inScope"]) == ("third", "second", True)
    assert not foreign["inScope"]
    assert [o["createdBy"] for o in shown["overrides"]] == ["db", "db"]
    assert db("GET", "/tocsin/silences")["total"] == 1
    why = json.dumps(db("GET", "/tocsin/why?filter=alertname%3DA"))
    assert "third is on duty for oncall" in why and "no integration" not in why

    db("DELETE", f"{path}/{override}")
    wait_for("the second page of the schedule", lambda: len(messages(sink, "first")) == 2)
    assert not messages(sink, "second")

    events = json.dumps(db("GET", "/tocsin/events?kind=silence"))
    assert "by db: dentist" in events and "removed override of the rotation oncall" in events
    audited = [line for line in server.output().splitlines() if override in line]
    assert len(audited) == 2 and all("member=third" in line for line in audited)
    (incident,) = db("GET", "/tocsin/history")["incidents"]
    assert [d["outcome"] for d in incident["deliveries"]] == ["notified"] * 2


def test_override_survives_a_crash_of_all_and_is_announced_once():
    sink = Sink()
    cluster = Cluster(
        *["tocsin"] * 3,
        sink=sink,
        peer_timeout=1,
        config=config(sink, oncall={"rotation": rotation()}, chat={"announce": ALL_CHANGES}),
    )
    first, second, third = cluster.nodes
    assert 'Did you mean "second"' in ctl(first, "oncall", "override", "secnod", code=1)
    override = ctl(first, "oncall", "override", "second", "--author=ann").split()[0]
    for number in range(500):
        post_silence(second.port, silence({"job": f"job{number}"}))

    wait_for("the announcements", lambda: "ManyChanges" in str(messages(sink, "chat")), deadline=60)
    for node in cluster.nodes:
        node.kill()
    shutil.rmtree(first.storage)
    for node in cluster.nodes:
        node.restart(wait=False)
    for node in cluster.nodes:
        node.wait_ready()
    cluster.wait_whole()
    wait_for("the override on the empty disk", lambda: on_duty(first) == "second")
    assert override in ctl(third, "oncall")

    cluster.fire(["A"])
    wait_for("the page", lambda: messages(sink, "second"))
    assert not messages(sink, "first")
    announced = [a for body in messages(sink, "chat") for a in body["alerts"]]
    assert [a["labels"].get("id") for a in announced].count(override) == 1
    (swap,) = (a["annotations"] for a in announced if a["labels"].get("id") == override)
    until = datetime.datetime.fromisoformat(
        get_json(third.port, "/api/v2/tocsin/oncall")[0]["overrides"][0]["endsAt"]
    )
    assert f"until {until:%Y-%m-%d %H:%M} CE" in swap["summary"]
    assert len(messages(sink, "chat")) <= 3
    assert any(a["annotations"]["summary"].endswith("changes are not listed") for a in announced)

    assert "no unexpired override" in ctl(third, "oncall", "cancel", "0" * 12, code=1)
    ctl(third, "oncall", "cancel", override[:8])
    assert json.loads(ctl(third, "oncall", "-o", "json"))[0]["onDuty"] == "first"


def test_each_member_hears_of_a_hand_over_once_during_a_rolling_restart():
    sink = Sink()
    oncall = {"rotation": rotation(), "announce": {"changes": ["shifts"]}}
    cluster = Cluster(*["tocsin"] * 3, sink=sink, peer_timeout=1, config=config(sink, oncall))

    def names(member):
        return [a["labels"]["alertname"] for body in messages(sink, member) for a in body["alerts"]]

    wait_for("the first shift", lambda: names("first"))
    ctl(cluster.nodes[1], "oncall", "override", "second", "--author=ann")
    for node in cluster.nodes:
        node.stop()
        node.restart()
        cluster.wait_whole()
    wait_for("the hand-over", lambda: names("second") and len(names("first")) > 1, deadline=30)

    cluster.fire(["A"])
    wait_for("the page", lambda: len(names("second")) > 1)
    assert names("first") == ["ShiftBegan", "ShiftEnded"]
    assert names("second").count("ShiftBegan") == 1 and not names("third")


@pytest.mark.extended
def test_member_is_paged_in_a_cluster_with_an_alertmanager():
    sink = Sink()
    extensions = pathlib.Path(scratch()) / "extensions.yml"
    extensions.write_text(json.dumps({"receivers": [{"name": "oncall", "rotation": rotation()}]}))
    cluster = Cluster("am", "tocsin", sink=sink, peer_timeout=1, config=config(sink))
    alertmanager, tocsin = cluster.nodes
    tocsin.stop()
    tocsin.more.append(f"--config.extensions-file={extensions}")
    tocsin.restart()
    cluster.wait_whole()

    override = ctl(tocsin, "oncall", "override", "third").split()[0]
    wait_for("the override in Alertmanager", lambda: override in alertmanager.silences())
    assert get_json(tocsin.port, "/api/v2/tocsin/oncall")[0]["handOverAt"][-6:] in (
        "+01:00",
        "+02:00",
    )
    cluster.fire(["A"])
    wait_for("the page", lambda: messages(sink, "third"))

    code, out, err = run([TOCSINCTL, "check", "--rollback", tocsin.config_path, str(extensions)])
    assert code == 1
    assert 'first, second, third, so receiver "oncall" would reach nobody' in out + err


def test_announcement_reaches_a_chat_with_default_messages():
    sink = Sink()
    slack = {"name": "slack", "slack_configs": [{"api_url": sink.url}], "announce": ALL_CHANGES}
    server = Server(config(sink, more=[slack]))
    post_alerts(server.port, alert("A", {"severity": "critical"}))
    body = {**silence({"severity": "critical"}), "comment": "too noisy"}
    silence_id = post_silence(server.port, {**body, "createdBy": "ann"})

    text = json.dumps(wait_for("the announcement", sink.bodies, deadline=30)[0])
    for part in (
        "ANNOUNCEMENT",
        "critical",
        "1 firing alert",
        "ann silenced",
        "too noisy",
        silence_id,
    ):
        assert part in text
    assert "Acknowledge" not in text
