"""Swaps a night on a phone, as docs/guides/on-call.md describes."""

import pytest

from harness.base import Server, call, get_json, skip_missing
from harness.ui_lib import Browser

pytestmark = [pytest.mark.extended, pytest.mark.busy]

CONFIG = """
route: {receiver: oncall}
receivers:
- name: oncall
  rotation: {start: 2027-01-11 09:00, every: 1w, location: Asia/Tokyo, receivers: [first, <b>second]}
- {name: first}
- {name: <b>second}
"""


def test_night_is_swapped_and_taken_back_on_a_phone():
    port = Server(CONFIG).port
    if b'id="app"' not in call(port, "GET", "/").body:
        skip_missing("esbuild, which builds the web UI")
    overrides = lambda: get_json(port, "/api/v2/tocsin/oncall")[0]["overrides"]
    browser = Browser()
    browser.phone(small=True)
    browser.load(port, "#/alerts")
    browser.press("nav a", "Server")
    browser.press(".tabs a", "On call")
    browser.see("is on duty", "Asia/Tokyo")
    calendar = browser.find("a", "<b>second").get_attribute("href")
    assert calendar.endswith("/api/v2/tocsin/oncall?format=ics&member=%3Cb%3Esecond")
    assert browser.violations() == []

    browser.press("button", "Swap")
    browser.fill("Give to", "<b>second")
    browser.fill("From", "2090-07-01T18:00")
    browser.fill("Until", "2090-07-02T09:00")
    browser.type("[name=createdBy]", "ann")
    browser.shot("oncall-dialog")
    browser.press("dialog button", "Save override")
    browser.see("<b>second is on duty from Sat 2090-07-01 18:00 to Sun 2090-07-02 09:00", "By ann")
    browser.shot("oncall")
    assert [(o["member"], o["startsAt"]) for o in overrides()] == [
        ("<b>second", "2090-07-01T18:00:00.000+09:00")
    ]

    browser.press("button", "Take back")
    browser.agree()
    browser.see("The override has ended")
    assert overrides() == []
    assert browser.errors() == []
