"""Swaps a night on a phone, as docs/guides/on-call.md describes."""

import pytest

from harness.base import Server, Sink, alert, call, get_json, post_alerts, skip_missing, wait_for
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


def test_member_that_cannot_be_reached_is_shown():
    sink = Sink(lambda n, path, body: 400)
    hook = f"webhook_configs: [{{url: '{sink.url}'}}]"
    config = CONFIG.replace("oncall}", "oncall, group_wait: 0s}")
    for member in ("first", "<b>second"):
        config = config.replace(f"{{name: {member}}}", f"{{name: {member}, {hook}}}")
    port = Server(config).port
    post_alerts(port, alert("A"))
    results = lambda: get_json(port, "/api/v2/tocsin/integrations")["integrations"]
    wait_for("the failure", lambda: any(r.get("ok") is False for r in results()))

    browser = Browser()
    browser.load(port, "#/oncall")
    browser.see("The last message to", "(webhook) has failed")
    assert browser.errors() == []


def test_colleague_is_paged_from_a_notification_on_a_phone():
    sink = Sink()
    hook = f"webhook_configs: [{{url: '{sink.url}'}}]"
    config = CONFIG.replace("oncall}", "first, group_wait: 0s}")
    for member in ("first", "<b>second"):
        config = config.replace(f"{{name: {member}}}", f"{{name: {member}, {hook}}}")
    port = Server(config).port
    post_alerts(port, alert("DiskFull"))
    fingerprint = wait_for("the alert", sink.bodies)[0]["alerts"][0]["fingerprint"]

    browser = Browser()
    browser.phone(small=True)
    browser.load(port, f"#/notification?alerts={fingerprint}")
    browser.press("button", "Page a colleague")
    browser.fill("Receiver", "<b>second")
    browser.fill("Note", "I need the <i>password")
    browser.type("dialog [name=createdBy]", "ann")
    browser.shot("page-dialog")
    assert browser.violations() == []
    browser.press("dialog button", "Send page")
    browser.see("Paging <b>second", "ann paged <b>second", "Not answered yet")

    (page,) = wait_for("the page", lambda: sink.bodies()[1:])[0]["alerts"]
    browser.load(port, f"#/notification?alerts={page['fingerprint']}")
    browser.see("Page from ann to <b>second", "DiskFull: I need the <i>password")
    browser.shot("page")
    browser.load(port, page["generatorURL"][page["generatorURL"].index("#") :])
    browser.see("DiskFull")
    browser.load(port, "#/oncall")
    browser.see("Page a colleague")
    browser.shot("page-oncall")
    assert browser.errors() == []


def test_pages_are_answered_from_their_incident():
    hook = f"webhook_configs: [{{url: '{Sink().url}'}}]"
    config = CONFIG.replace(", <b>second]", "]").replace(
        "{name: first}", f"{{name: first, {hook}}}"
    )
    port = Server(config).port
    post_alerts(port, alert("DiskFull"))
    alerts = lambda: {a["labels"]["alertname"]: a for a in get_json(port, "/api/v2/alerts")}
    fingerprint = alerts()["DiskFull"]["fingerprint"]
    page = {"receiver": "first", "comment": "Help", "fingerprints": [fingerprint]}
    assert (
        call(port, "POST", "/api/v2/tocsin/oncall/pages", page | {"createdBy": "ann"}).status == 200
    )
    sent = wait_for("the page", lambda: alerts().get("Page from ann to first"))

    browser = Browser()
    browser.phone(small=True)
    buttons = "return [...document.querySelectorAll('button')].map((b) => b.textContent)"
    browser.load(port, "#/alerts?filter=severity%3Dcritical")
    browser.press("button", "Page from ann")
    browser.see("Details")
    assert "__page__" not in browser.text() and "Silence" not in browser.driver.execute_script(
        buttons
    )
    browser.load(port, "#/alert/" + sent["fingerprint"])
    browser.see("Page from ann", "Escalation")
    assert "Silence" not in browser.driver.execute_script(buttons)

    browser.load(port, "#/notification?receiver=.%2A&filter=%7Balertname%3D%22DiskFull%22%7D")
    browser.press("button", "Page a colleague")
    wait_for("the member on duty", lambda: "first (oncall)" in browser.texts("option"))
    browser.fill("Receiver", "oncall")
    browser.fill("Note", "Me too")
    browser.type("dialog [name=createdBy]", "cat")
    browser.press("dialog button", "Send page")
    browser.see("Paging first (oncall)", "cat paged first (oncall)")

    # The user's own page stays open.
    browser.type("[name=author]", "cat")
    browser.press("button", "Ack and answer")
    browser.see("Acknowledged by cat", "Answered by cat", "Not answered yet")
    wait_for(
        "the end of one page", lambda: set(alerts()) == {"DiskFull", "Page from cat to oncall"}
    )
    browser.shot("incident-pages")
    assert browser.violations() == []
    browser.press("button", "Answer")
    wait_for("the end of the other", lambda: set(alerts()) == {"DiskFull"})
    assert browser.errors() == []
