"""The iCalendar form of the shifts, as the package icalendar reads it. The limits of a line come
from RFC 5545, and the shifts from the JSON form."""

import datetime
import json

import icalendar

from harness.base import Server, call
from harness.oncall_lib import ONCALL, add_override, ctl, rotation, team_config

# Summer time in Berlin ends on 28 October 2040.
TIME = "2040-10-10T12:00:00Z"


def events(server, query):
    response = call(server.port, "GET", f"{ONCALL}?format=ics&time={TIME}&{query}")
    assert response.status == 200, response.body
    for line in response.body.split(b"\r\n"):
        assert len(line) <= 75 and line.decode().isprintable()
    calendar = icalendar.Calendar.from_ical(response.body)
    assert not [component.errors for component in calendar.walk() if component.errors]
    return calendar.walk("VEVENT")


def test_events_equal_the_shifts_across_daylight_saving():
    server = Server(team_config())
    add_override(server, "cem", "--start=2040-10-27 18:00", "--end=2040-10-28 09:00")
    shifts = json.loads(ctl(server, "oncall", "show", f"--time={TIME}", "-o", "json"))[0]["shifts"]
    assert {shift["startsAt"][-6:] for shift in shifts} == {"+02:00", "+01:00"}

    parse = datetime.datetime.fromisoformat
    listed = events(server, "receiver=oncall")
    assert [(e["SUMMARY"], e.start, e.end) for e in listed[: len(shifts)]] == [
        (f"{s['member']} is on duty for oncall", parse(s["startsAt"]), parse(s["endsAt"]))
        for s in shifts
    ]
    assert listed[-1].end - parse(TIME) > datetime.timedelta(days=365)

    everything = events(server, "")
    assert len({e["UID"] for e in everything}) == len(everything)
    own = [e["UID"] for e in everything if e["SUMMARY"].startswith("bob ")]
    assert [e["UID"] for e in events(server, "member=bob")] == own
    for query, status in (("member=dan", 404), ("receiver=ann", 404), ("format=xml", 400)):
        assert call(server.port, "GET", f"{ONCALL}?{query}").status == status


def test_swap_keeps_the_ids_and_texts_stay_text():
    name = "Zoë; a,b \\ c"
    more = [{"name": name, "webhook_configs": [{"url": "http://127.0.0.1:1/"}]}]
    server = Server(team_config(oncall={"rotation": rotation(["ann", name])}, more=more))
    before = events(server, "receiver=oncall")
    index = next(i for i, event in enumerate(before) if event["SUMMARY"].startswith("ann"))

    comment = "a\r\nEND:VEVENT\nSUMMARY:x\x07" + "é😀," * 40
    period = [
        f"--start={before[index].start.isoformat()}",
        f"--end={before[index].end.isoformat()}",
    ]
    add_override(server, name, *period, f"--comment={comment}")
    after = events(server, "receiver=oncall")
    assert [e["UID"] for e in after] == [e["UID"] for e in before]
    assert after[index]["SUMMARY"] == f"{name} is on duty for oncall"
    printable = comment.replace("\r", "").replace("\x07", "")
    assert after[index]["DESCRIPTION"] == f"Override by ann: {printable}"
