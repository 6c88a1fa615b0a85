"""Tests recurring silences and scoped roles in a real browser."""

import pathlib

from ui_lib import *
from maintenance_test import INTERVALS
from roles_test import bearer
from scopes_test import ACCESS, client
from selenium.webdriver.support.select import Select

BY_ALERTNAME = "route: {receiver: r, group_by: [alertname]}\nreceivers: [{name: r}]\n"


def test_ui_keeps_a_recurring_silence_within_the_scope():
    access = pathlib.Path(scratch(), "access.yml")
    access.write_text(json.dumps(ACCESS))
    server = Server(BY_ALERTNAME + INTERVALS, extra=[f"--web.access-file={access}"])
    port = LoginProxy(server.port, "dba").port
    if b'id="app"' not in call(port, "GET", "/")[2]:
        skip_missing("esbuild, which builds the web UI")
    admin = client(server, bearer("admin"))
    teams = (("Shared", "db"), ("Shared", "web"), ("Foreign", "web"))
    admin("POST", "/alerts", [alert(name, {"team": team}) for name, team in teams])
    admin("POST", "/silences", silence({"team": "network"}, "Switch replacement"))
    b = Browser()

    def check_layout(name):
        for size in ("phone", "desktop"):
            b.phone(size == "phone")
            assert b.violations() == []
            b.shot(f"recurring {name} {size}")

    b.load(port, "#/alerts")
    b.see("Shared", "Foreign")
    assert b.texts("button[data-key=s]") == ["Silence"]
    b.press("button[data-key=a]", "Ack")
    b.see("Acknowledge 1 alert of 2")

    b.load(port, "#/silences/new?filter=alertname%3DShared")
    Select(b.find("form.silence select:enabled")).select_by_value("closed")
    b.see("Your silences must include", "Matches now: 1 alert", "the next window begins")
    check_layout("form")
    duration = b.find("input[aria-label=Duration]")
    for text, state in (("1h", "expires before the next window"), ("4w", "the next window begins")):
        duration.clear()
        duration.send_keys(text)
        b.see(state)
    b.press("form.silence button.primary", "Silence")
    b.press("a.button", "Edit")
    b.see("Edit silence", "the next window begins")
    Select(b.find("form.silence select")).select_by_value("open")
    b.press("button", "Save")
    b.see("Affected alerts", "Only during open", "this window ends")
    muted = [a["labels"] for a in admin("GET", "/alerts") if a["status"]["silencedBy"]]
    assert muted == [{"alertname": "Shared", "team": "db"}]

    b.load(port, "#/silences")
    b.see("Switch replacement", "this window ends", "Select all 1")
    assert b.texts(".row button").count("Expire") == 1 and "tocsin_during" not in b.text()
    check_layout("list")

    # The more severe alert belongs to another team, and stays unacknowledged.
    runbook = {"runbook_url": "https://wiki.example/Site down"}
    admin(
        "POST",
        "/alerts",
        [
            alert("Mixed", {"team": "db", "severity": "info"}),
            alert("Mixed", {"team": "web", "severity": "error"}, runbook),
        ],
    )
    b.load(port, "notification?receiver=r&filter=alertname%3DMixed")
    assert b.find(".incident a", "Runbook").get_property("href").endswith("/Site%20down")
    b.press("button", "Ack 1 of 2 alerts")
    b.see("1 other alert: Acknowledged by dba", "1 alert outside your scope")
    assert b.find(".taken-by").rect["y"] > b.find(".incident h1").rect["y"]
    check_layout("partial acknowledgement")

    b.load(port, "notification?receiver=r&filter=alertname%3DForeign&form=silence")
    b.see("You cannot acknowledge or silence 1 alert outside your scope")
