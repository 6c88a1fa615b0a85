"""Has a release of tocsin store a rotation with an override and open pages, for upgrade_test.py.

    PYTHONPATH=tests:tools python3 tests/e2e/server/stored_on_call.py DIRECTORY COMMIT

DIRECTORY has the program tocsin of that commit. The result is stored/on_call/COMMIT.tar.xz, with the
data after kill -9. The schedule has "first" on duty, and an override gives the shift to "third".
Each alert name stands for one state:

    HandedOver   It has paged "first", and after the override "third".
    Muted        It has paged "pager", and still fires under a silence.
    Unconfirmed  It has ended, and "failing" has answered its page and its resolution with 503.
"""

import json
import sys
import tarfile
import time
from pathlib import Path

from harness.base import Sink, alert, call, post_alerts, post_silence, scratch, silence, wait_for
from stored_data import HOUR_S, PATH_FLAGS, STORED, notifications, start, without_owner

ON_CALL = STORED / "on_call"
MEMBERS = ["first", "second", "third"]


def write_configuration(home, sink, now):
    """The shift of "first" began a day before `now`."""
    began = time.strftime("%Y-%m-%d %H:%M", time.gmtime(now - 24 * HOUR_S))
    rotation = {"start": began, "every": "1w", "location": "UTC", "receivers": MEMBERS}
    route = {
        "receiver": "oncall",
        "group_by": ["alertname"],
        "group_wait": "0s",
        "group_interval": "200ms",
        "routes": [
            {"matchers": ["alertname=Muted"], "receiver": "pager"},
            {"matchers": ["alertname=Unconfirmed"], "receiver": "failing"},
            {"matchers": ["alertname=~Tocsin.*"], "receiver": "none"},
        ],
    }
    receivers = [{"name": "oncall", "rotation": rotation}, {"name": "none"}] + [
        {"name": name, "webhook_configs": [{"url": sink.url + name}]}
        for name in [*MEMBERS, "pager", "failing"]
    ]
    (home / "config.yml").write_text(json.dumps({"route": route, "receivers": receivers}))


def wait_notified(sink, *wanted):
    wait_for(str(wanted), lambda: list(wanted) in notifications(sink), deadline=40)


def write_pages(tocsin, home):
    sink, now = Sink(lambda _number, path, _body: 503 if path == "/failing" else 200), time.time()
    write_configuration(home, sink, now)
    server, port = start(tocsin, home, PATH_FLAGS)

    for name, receiver in ("HandedOver", "first"), ("Muted", "pager"), ("Unconfirmed", "failing"):
        post_alerts(port, alert(name, starts=now - 60, ends=now + HOUR_S))
        wait_notified(sink, receiver, name, "firing")

    post_silence(port, silence({"alertname": "Muted"}))
    override = {"receiver": "oncall", "member": "third", "createdBy": "e2e", "comment": "swap"}
    assert call(port, "POST", "/api/v2/tocsin/oncall/overrides", override).status == 200
    wait_notified(sink, "third", "HandedOver", "firing")
    post_alerts(port, alert("Unconfirmed", starts=now - 60, ends=time.time()))
    wait_notified(sink, "failing", "Unconfirmed", "resolved")
    time.sleep(3)  # The flushes and the deferred writes are done.

    assert len([sent for sent in notifications(sink) if sent[0] != "failing"]) == 3
    (home / "times.json").write_text(json.dumps({"configured": now, "killed": time.time()}))
    server.kill()
    (home / "alerts/tocsin.lock").write_text("")  # It names the host.


def main(directory, commit):
    home = Path(scratch())
    write_pages(str(Path(directory).resolve() / "tocsin"), home)
    ON_CALL.mkdir(exist_ok=True)
    with tarfile.open(ON_CALL / f"{commit}.tar.xz", "w:xz") as archive:
        for name in "alerts", "times.json":
            archive.add(home / name, name, filter=without_owner)


if __name__ == "__main__":
    main(*sys.argv[1:])
