"""Overrides and acknowledgements as people and other clients handle them. The expected values come
from docs/guides/on-call.md."""

import datetime
import json

import pytest

from harness.base import Server, alert, call, get_json, post_alerts, post_silence, silence, wait_for
from harness.oncall_lib import ONCALL, add_override, ctl, rotation, team_config


def overrides(server):
    return get_json(server.port, ONCALL)[0]["overrides"]


def test_override_is_listed_as_a_silence_only_on_request():
    server = Server(team_config())
    override = add_override(server, "cem")
    plain = post_silence(server.port, silence({"job": "x"}))

    assert [s["id"] for s in get_json(server.port, "/api/v2/silences")] == [plain]
    ctl(server, "silence", "expire", *ctl(server, "silence", "query", "-q").split())
    assert [o["id"] for o in overrides(server)] == [override]
    assert ctl(server, "silence", "query", "-q", "tocsin_override=1").split() == [override]


@pytest.mark.parametrize("order", [1, -1])
def test_acknowledgement_survives_an_edit_without_annotations(order):
    server = Server(team_config())
    post_alerts(server.port, alert("A"))
    ctl(server, "alert", "ack", "A", "--author=ann")

    def edit(**changes):
        listed = get_json(server.port, "/api/v2/silences?expired=false")[0]
        kept = {key: listed[key] for key in ("id", "startsAt", "endsAt", "createdBy", "comment")}
        body = {**kept, "matchers": listed["matchers"][::order], **changes}
        return get_json(server.port, f"/api/v2/silence/{post_silence(server.port, body)}")

    assert edit(comment="Edited")["comment"] == "Edited"
    wait_for("the acknowledgement", lambda: "acknowledged" in ctl(server, "alert", "list"))
    assert "annotations" not in edit(matchers=silence({"job": "x"})["matchers"])


def test_override_of_the_secondary_warns():
    web = {"name": "web", "rotation": rotation(["cem"])}
    route = {"matchers": ["team=web"], "receiver": "web"}
    server = Server(team_config(routes=[route], more=[web]))
    command = ("oncall", "override", "-r", "oncall", "-a", "ann")

    assert "warning" not in ctl(server, *command, "cem")
    assert "bob is on duty for both oncall and secondary" in ctl(server, *command, "bob")
    assert "warning: bob" in ctl(server, "oncall")
    assert [o.get("alsoOnDutyFor") for o in overrides(server)] == [None, "secondary"]

    warnings = [line for line in ctl(server, *command, "ann").splitlines() if "warning" in line]
    assert [line.endswith("is now fully replaced") for line in warnings] == [True, True]
    assert "warning" not in ctl(server, "oncall")


def test_times_that_tocsinctl_prints_are_read_back():
    server = Server(team_config())
    for text in ("Mon 2040-08-06 18:00", "2040-08-06 16:00:00 UTC", "2227881600"):
        add_override(server, "cem", f"--start={text}", "--end=2040-08-06 19:00")
        (shown, _) = json.loads(ctl(server, "oncall", "show", f"--time={text}", "-o", "json"))
        assert shown["shifts"][0]["override"]
    assert {o["startsAt"] for o in overrides(server)} == {"2040-08-06T18:00:00.000+02:00"}
    assert "is a Monday" in ctl(server, "oncall", "show", "--time=Tue 2040-08-06 18:00", code=1)


def test_start_in_the_wrong_year_is_rejected():
    server = Server(team_config())
    today = datetime.datetime.now(datetime.UTC).date()
    day = lambda offset: str(today + datetime.timedelta(days=offset))

    def status(**period):
        body = {"receiver": "oncall", "member": "cem", "createdBy": "ann", **period}
        return call(server.port, "POST", ONCALL + "/overrides", body).status

    assert status(startsAt=day(-355)) == status(startsAt=day(-355), endsAt=day(17)) == 400
    assert status(startsAt=day(-5)) == 400
    assert not overrides(server)
    assert status(startsAt=day(-5), endsAt=day(17)) == status(startsAt=day(-1)) == 200
