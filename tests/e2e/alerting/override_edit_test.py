"""Edits and previews overrides. The expected values come from docs/guides/on-call.md and
docs/reference/openapi.yaml."""

import json
import time
import urllib.parse

import pytest

from harness.base import (
    Server,
    Sink,
    alert,
    call,
    get_json,
    post_alerts,
    rfc3339,
    seconds,
    wait_for,
)
from harness.oncall_lib import ONCALL, add_override, ctl, team_config


@pytest.fixture
def server():
    return Server(team_config())


def day(number, hour=9):
    return f"2090-07-{number:02}T{hour:02}:00"


def post(server, member, start="", end="", query="", status=200, **fields):
    body = {"receiver": "oncall", "member": member, "startsAt": start, "endsAt": end}
    body |= {"createdBy": member} | fields
    time.sleep(0.002)  # Overrides are ranked by the millisecond.
    response = call(server.port, "POST", f"{ONCALL}/overrides?{query}", body)
    assert response.status == status, response
    return json.loads(response.body)


def preview(server, member, start, end, **more):
    query = {"receiver": "oncall", "member": member, "startsAt": start, "endsAt": end} | more
    return get_json(server.port, f"{ONCALL}/preview?{urllib.parse.urlencode(query)}")


def rotation(server, at=""):
    return get_json(server.port, f"{ONCALL}?receiver=oncall&time={at}")[0]


def periods(items):
    return [(item["member"], item["startsAt"][:16], item["endsAt"][:16]) for item in items]


def test_running_override_is_edited_without_a_gap_or_a_duplicate(server):
    post(server, "bob", end=day(3), comment="dentist")
    [first] = rotation(server)["overrides"]
    assert post(server, "bob", end=day(2), id=first["id"])["id"] == first["id"]
    [shortened] = rotation(server)["overrides"]
    assert shortened["startsAt"] == first["startsAt"]
    assert (shortened["endsAt"][:16], shortened["comment"]) == (day(2), "dentist")

    second = post(server, "cem", id=first["id"])
    [moved] = rotation(server)["overrides"]
    assert (moved["id"], moved["member"], moved["endsAt"][:16]) == (second["id"], "cem", day(2))
    old = get_json(server.port, f"/api/v2/silence/{first['id']}?planned=true")
    assert old["replacedBy"] == moved["id"]
    assert seconds(old["endsAt"]) == seconds(moved["startsAt"])


def test_edit_of_an_unseen_version_changes_nothing(server):
    id = post(server, "bob", day(1), day(3))["id"]
    guard = "ifUpdatedAt=" + rotation(server)["overrides"][0]["updatedAt"]
    for _ in range(2):
        post(server, "bob", day(1), day(4), guard, id=id)
    assert "override has been changed" in post(server, "bob", day(1), day(2), guard, 409, id=id)
    successor = post(server, "cem", id=id)["id"]
    assert f"replaced by {successor}" in post(server, "bob", status=409, id=id)
    assert post(server, "bob", status=404, id=successor, receiver="secondary").startswith("id: ")
    assert periods(rotation(server)["overrides"]) == [("cem", day(1), day(4))]


def test_corrected_attempts_leave_one_override(server):
    for member, end in ("bob", 3), ("bob", 2), ("cem", 2), ("ann", 4), ("ann", 5):
        post(server, member, day(1), day(end), "requestId=a", createdBy="dan")
        assert periods(rotation(server)["overrides"]) == [(member, day(1), day(end))]
    assert preview(server, "bob", day(1), day(2), requestId="a")["replaces"] == []

    post(server, "ann", end=day(6), id=rotation(server)["overrides"][0]["id"])
    refusal = post(server, "ann", day(1), day(2), "requestId=a", 409, createdBy="dan")
    assert "has since been changed" in refusal
    assert periods(rotation(server)["overrides"]) == [("ann", day(1), day(6))]


def test_edit_takes_time_from_a_later_override_only_if_it_adds_time(server):
    week = post(server, "bob", day(1), day(8))["id"]
    night = post(server, "cem", day(3, 20), day(4))["id"]
    states = lambda: [
        (o.get("replaced"), o.get("replacedBy")) for o in rotation(server)["overrides"]
    ]
    assert states() == [("partly", [night]), (None, None)]

    assert preview(server, "bob", day(1), day(7), id=week)["replaces"] == []
    post(server, "bob", day(1), day(7), id=week)
    assert rotation(server, day(3, 22))["onDuty"] == "cem"

    assert [o["id"] for o in preview(server, "bob", day(1), day(9), id=week)["replaces"]] == [night]
    post(server, "bob", day(1), day(9), id=week)
    assert states() == [(None, None), ("fully", [week])]
    assert "cem (fully replaced)" in ctl(server, "oncall")


def test_preview_has_the_shifts_that_saving_gives(server):
    add_override(server, "cem", "--start", day(3, 20), "--end", day(5))
    shown = preview(server, "bob", day(2), day(4))
    assert [o["member"] for o in shown["replaces"]] == ["cem"]
    assert periods(shown["shifts"])[-2:] == [("bob", day(2), day(4)), ("cem", day(4), day(5))]
    assert len(rotation(server)["overrides"]) == 1

    flags = ["-r", "oncall", "--start", day(2), "--end", day(4)]
    assert "is now partly replaced" in ctl(server, "oncall", "override", "bob", *flags)
    assert periods(rotation(server, day(2, 8))["shifts"][:3]) == periods(shown["shifts"])
    assert not shown["alreadyOnDuty"] and preview(server, "bob", day(2), day(3))["alreadyOnDuty"]


def test_next_message_is_forecast_for_the_end_of_an_override():
    sink = Sink()
    server = Server(team_config(sink.url))
    post(server, "bob", end=rfc3339(time.time() + 4))
    post_alerts(server.port, alert("A"))
    wait_for("the first page", sink.bodies)
    due = seconds(get_json(server.port, "/api/v2/tocsin/incident")["nextNotificationAt"])
    wait_for("the page for ann", lambda: any(b["receiver"] == "ann" for b in sink.bodies()))
    assert abs(time.time() - due) < 3
