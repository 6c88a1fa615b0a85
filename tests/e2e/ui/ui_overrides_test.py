"""Edits overrides in a real browser, on a desktop and on a phone. The user is dan, the browser shows
UTC, and the rotations are in Berlin. The expected values come from docs/guides/on-call.md."""

import json
import pathlib
import time

import pytest

from harness.access_lib import ACCESS
from harness.base import (
    Sink,
    alert,
    call,
    get_json,
    post_alerts,
    post_silence,
    rfc3339,
    scratch,
    seconds,
    silence,
    wait_for,
)
from harness.oncall_lib import ONCALL, team_config
from harness.ui_lib import Keys, LoginProxy, SharedServer, browser_of

pytestmark = [pytest.mark.extended, pytest.mark.busy]


@pytest.fixture(scope="module")
def sink():
    return Sink()


@pytest.fixture(scope="module")
def port(sink):
    return SharedServer(team_config(sink.url)).port


@pytest.fixture(scope="module")
def shared_browser(port):
    return browser_of(port, "dan")


@pytest.fixture(params=["desktop", "phone"])
def size(request):
    return request.param


@pytest.fixture
def browser(port, shared_browser, size):
    shared_browser.phone(size == "phone")
    yield shared_browser
    for rotation in get_json(port, ONCALL):
        for override in rotation["overrides"]:
            call(port, "DELETE", f"{ONCALL}/overrides/{override['id']}")


def day(number, hour=9):
    return f"2090-07-{number:02}T{hour:02}:00"


def put(port, member, start, end, **fields):
    body = {"receiver": "oncall", "member": member, "startsAt": start, "endsAt": end}
    response = call(port, "POST", ONCALL + "/overrides", body | {"createdBy": member} | fields)
    assert response.status == 200, response
    return json.loads(response.body)["id"]


def stored(port):
    overrides = get_json(port, ONCALL)[0]["overrides"]
    return [(o["member"], o["endsAt"][:16]) for o in overrides]


def swap(browser, port, member, start, end):
    browser.load(port, "#/oncall")
    browser.press("button", "Swap")
    for label, value in ("Give to", member), ("From", start), ("Until", end):
        browser.fill(label, value)


def save(browser):
    browser.press("dialog button:enabled", "Save override")


def test_replaced_night_is_announced_and_marked(port, browser, size):
    put(port, "cem", day(3, 20), day(4))
    swap(browser, port, "bob", day(1), day(8))
    browser.see("replaces the override for cem by cem, Mon 2090-07-03 20:00", "Resulting shifts")
    assert browser.texts(".planned") == ["bob Sat 2090-07-01 09:00 to Sat 2090-07-08 09:00"]
    assert browser.violations() == []
    browser.shot("override preview " + size)
    save(browser)
    browser.find(".row.replaced", "replaced by the override for bob")
    assert browser.violations() == []


def test_override_that_appears_behind_the_dialog_is_not_replaced_unseen(port, browser):
    swap(browser, port, "bob", day(1), day(8))
    browser.see("Resulting shifts")
    put(port, "cem", day(3, 20), day(4))
    save(browser)
    browser.see_in_view("dialog [role=alert]", "Not saved: this would replace the override for cem")
    assert stored(port) == [("cem", day(4))]
    browser.press("dialog a", "Show it")
    browser.agree()
    browser.see_in_view(".row.linked", "By cem")


@pytest.mark.parametrize("button", ["Edit", "Swap"])
def test_override_is_shortened_and_taken_back_from_its_shift(port, browser, size, button):
    id = put(port, "bob", "", day(1, 8))
    browser.load(port, "#/oncall")
    browser.assert_on_first_screen(".row button", "Take back")
    browser.shot("override row " + size)
    browser.press(".row button", button)
    browser.fill("Give to", "bob")
    browser.fill("Until", day(1, 6))
    browser.find(".planned", "to Sat 2090-07-01 06:00")
    save(browser)
    browser.see("bob is on duty from", "By dan")
    [override] = get_json(port, ONCALL)[0]["overrides"]
    assert (override["id"], override["endsAt"][:16]) == (id, day(1, 6))

    browser.press(".row button", "Take back")
    browser.agree()
    browser.see("The override has ended")
    assert stored(port) == []


def test_corrected_retry_makes_no_duplicate(port, browser):
    swap(browser, port, "bob", day(1), day(3))
    for corrected in day(2), day(5):
        browser.lose_next_response()
        save(browser)
        browser.see("not responding")
        browser.fill("Until", corrected)
        save(browser)
        browser.see("bob is on duty from", "By dan")
        assert stored(port) == [("bob", corrected)]

        # The second round loses the response to an edit.
        browser.load(port, "#/oncall")
        browser.press("button", "Edit")
        browser.fill("Until", day(4))


def test_dialog_names_its_fields_and_asks_before_discarding(port, browser):
    swap(browser, port, "bob", day(1, 20), day(1, 8))
    browser.see("Until: must be after From")
    save(browser)
    browser.see_in_view("dialog .failure", "Until: must be after the start")
    browser.fill("From", "2001-01-01T09:00")
    browser.find(".outcome", "From: is over three weeks")
    for _ in range(2):
        browser.keys(Keys.ESCAPE)
        assert browser.agree(accept=False) == "Discard your unsaved changes?"
        browser.find("dialog .outcome", "From: ")
    browser.press("dialog button", "Cancel")

    browser.press("button", "Swap")
    browser.fill("Give to", "ann")
    browser.see("ann is already on duty in this period")
    browser.press("dialog button", "Cancel")

    browser.press("button", "Page a colleague")
    browser.fill("Receiver", "bob")
    browser.fill("Note", "n" * 1001)
    browser.press("dialog button", "Send page")
    browser.see_in_view("dialog .failure", "Note: more than 1000 characters")


def test_edit_continues_with_the_version_of_a_colleague(port, browser, size):
    id = put(port, "bob", day(1), day(8))
    browser.load(port, "#/oncall")
    browser.press("button", "Edit")
    browser.fill("Until", day(6))
    id = put(port, "cem", day(1), day(7), id=id)
    save(browser)
    browser.see_in_view("dialog .failure", "has been replaced. It is now for cem by cem")
    browser.see("has changed “Until” to")
    browser.shot("override conflict " + size)
    assert not browser.find("button", "Save override").is_enabled()
    browser.press("button", "Keep mine")
    save(browser)
    browser.see("cem is on duty from", "By dan")
    assert stored(port) == [("cem", day(6))]

    id = put(port, "ann", day(1), day(6), id=id)
    browser.press("button", "Take back")
    browser.agree()
    browser.see("Not taken back: the override has been replaced", "By ann")
    assert stored(port) == [("ann", day(6))]

    browser.press("button", "Edit")
    call(port, "DELETE", f"{ONCALL}/overrides/{id}")
    save(browser)
    browser.see("the override has already ended", "creates it again")
    browser.type("[name=comment]", "again", Keys.ENTER)
    browser.find(".planned")
    assert stored(port) == []
    browser.press("button", "Create override")
    wait_for("the override", lambda: stored(port) == [("ann", day(6))])


def test_alert_pages_name_the_person_and_the_real_next_message(port, sink, browser, size):
    """The step is due in 15 minutes, and the repeat in four hours."""
    now, name = time.time(), "Down" + size
    put(port, "cem", "", rfc3339(now + 300))
    put(port, "ann", rfc3339(now + 600), rfc3339(now + 1200), receiver="secondary")
    post_alerts(port, alert(name, starts=now, ends=now + 86400))
    wait_for("the page", lambda: name in str(sink.bodies()))
    browser.load(port, "#/alerts")
    browser.see_in_view(".on-duty", "cem for oncall")
    browser.see("bob for secondary", name)
    browser.shot("on duty " + size)

    def next_message():
        [posted] = get_json(port, "/api/v2/alerts?filter=alertname%3D" + name)
        browser.load(port, "#/alert/" + posted["fingerprint"])
        due = browser.find(".incident dd", "Due").find_element("css selector", "time")
        return seconds(due.get_attribute("datetime")) - now

    assert 299 < next_message() < 305
    browser.see("Step 1 to ann (secondary)")
    post_silence(port, silence({"alertname": name}, starts=now + 120, ends=now + 5 * 3600))
    assert 5 * 3600 - 1 < next_message() < 5 * 3600 + 5


@pytest.fixture(scope="module")
def guarded_port():
    path = pathlib.Path(scratch(), "access.yml")
    path.write_text(json.dumps(ACCESS))
    config = team_config(oncall={"labels": {"team": "db"}})
    return SharedServer(config, extra=[f"--web.access-file={path}"]).port


def test_missing_buttons_are_explained(guarded_port, browser):
    browser.load(LoginProxy(guarded_port, "reader").port, "#/oncall")
    browser.see("You need the silence role to swap shifts", "is on duty")
    assert browser.texts("main button") == []

    browser.load(LoginProxy(guarded_port, "dba").port, "#/oncall")
    browser.see('You can change only rotations with {team="db"}', "is on duty")
    own, other = browser.texts("section.card")
    assert "Swap" in own and "outside your scope" not in own
    assert "Swap" not in other and "outside your scope" in other
