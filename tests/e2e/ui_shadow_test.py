"""Tests the report page of a shadow in a real browser, at desktop and phone width."""

from ui_lib import *

BROKEN_TEMPLATE = """
route: {receiver: pager, group_by: [team], group_wait: 0s}
receivers:
- name: pager
  pagerduty_configs: [{url: "http://127.0.0.1:1", routing_key: k, description: '{{ template "absent" }}'}]
"""


def test_ui_shadow_report_lists_errors_and_gaps():
    flags = [f"--shadow.peer=127.0.0.1:{free_port()}", "--shadow.poll-interval=500ms"]
    server = Server(BROKEN_TEMPLATE, extra=flags)
    if b'id="app"' not in call(server.port, "GET", "/")[2]:
        skip_missing("esbuild, which builds the web UI")
    post_alerts(server.port, alert("DiskFull", {"team": HOSTILE}))
    report = lambda: call(server.port, "GET", "/api/v2/tocsin/shadow")[2]
    wait_for("the error and the gap", lambda: b"absent" in report() and b"refused" in report())

    out = run([TOCSINCTL, f"--url=http://127.0.0.1:{server.port}", "shadow", "report"])[1]
    summary, conclusion = out.splitlines()[:2]
    assert "0 only by production" in summary and "differs" in conclusion

    b = Browser()
    for size in ("desktop", "phone"):
        b.phone(size == "phone")
        b.load(server.port, "#/shadow")
        b.see("This server is a shadow", "Rendering errors: 1", "absent", "connection refused")
        assert b.texts(".shadow-different > *")[:2] == [summary, conclusion]
        assert b.violations() == []
        assert b.driver.execute_script("return document.documentElement.scrollWidth <= innerWidth")
        b.shot(f"shadow-{size}")
    assert b.errors() == []
