"""Has a release of tocsin store incidents that are still open at their receivers, for upgrade_test.py.

    PYTHONPATH=tests:tools python3 tests/e2e/server/stored_incidents.py DIRECTORY COMMIT

DIRECTORY has the program tocsin of that commit. The result is stored/incidents/COMMIT.tar.xz, with
the data after kill -9. Each alert name stands for one state:

    Held     It has paged, and its target cannot be scraped.
    Ended    It has paged, and has ended under a silence. Since format 5, its resolution was sent.
    Owed     Its mail has reached FIRST, and is owed to SECOND.
    Omitted  Its member a has paged and is silenced. A later page for b has left it out.
"""

import json
import sys
import tarfile
import time
from pathlib import Path

from harness.base import (
    Sink,
    alert,
    get_json,
    post_alerts,
    post_silence,
    scratch,
    silence,
    wait_for,
)
from harness.http_lib import ScrapeTarget
from harness.smtp_lib import SmtpServer
from stored_data import HOUR_S, PATH_FLAGS, STORED, notifications, start, without_owner

INCIDENTS = STORED / "incidents"
FIRST, SECOND = "first@example.org", "second@example.org"


class Neighbours:
    """The receivers and the target, and a configuration in `home` that names them."""

    def __init__(self, home):
        self.sink, self.smtp, self.target = Sink(), SmtpServer(), ScrapeTarget(b"broken 1\n")
        webhook = [{"url": self.sink.url}]
        mail = {"to": f"{FIRST}, {SECOND}", "from": FIRST, "require_tls": False}
        mail["smarthost"] = f"127.0.0.1:{self.smtp.port}"
        targets = {"targets": [self.target.address], "labels": {"instance": "db1"}}
        config = {
            "global": {"scrape_interval": "500ms", "evaluation_interval": "500ms"},
            "scrape_configs": [{"job_name": "node", "static_configs": [targets]}],
            "rule_files": ["rules.yml"],
            "route": {
                "receiver": "team",
                "group_by": ["alertname"],
                "group_wait": "0s",
                "group_interval": "200ms",
                "routes": [
                    {"matchers": ["alertname=Owed"], "receiver": "mail"},
                    {"matchers": ["alertname=Omitted"], "receiver": "pager"},
                    {"matchers": ["alertname=TocsinRecipientRejected"], "receiver": "none"},
                ],
            },
            "receivers": [
                {"name": "none"},
                {"name": "team", "webhook_configs": webhook},
                {"name": "mail", "email_configs": [mail]},
                {
                    "name": "pager",
                    "webhook_configs": webhook,
                    "mute_action": "send_resolved_when_muted",
                },
            ],
        }
        rules = {"groups": [{"name": "g", "rules": [{"alert": "Held", "expr": "broken == 1"}]}]}
        (home / "config.yml").write_text(json.dumps(config))
        (home / "rules.yml").write_text(json.dumps(rules))

    def wait_notified(self, *wanted, count=1):
        wait_for(str(wanted), lambda: notifications(self.sink).count(list(wanted)) == count, 40)


def write_incidents(tocsin, home):
    neighbours, now = Neighbours(home), time.time()
    neighbours.smtp.unknown = [SECOND]
    server, port = start(tocsin, home, PATH_FLAGS)

    def fire(name, member="a", ends=now + HOUR_S):
        post_alerts(port, alert(name, {"member": member}, starts=now - 60, ends=ends))

    for name in "Ended", "Owed", "Omitted":
        fire(name)
    neighbours.wait_notified("team", "Held", "firing")
    neighbours.wait_notified("team", "Ended", "firing")
    neighbours.wait_notified("pager", "Omitted", "firing")
    wait_for("the mail", lambda: neighbours.smtp.mails)

    state = "/api/v1/query?query=ALERTS_FOR_STATE"
    wait_for("the state of the rule", lambda: get_json(port, state)["data"]["result"])
    neighbours.target.status = 503
    post_silence(port, silence({"alertname": "Omitted", "member": "a"}))
    fire("Omitted", "b")
    neighbours.wait_notified("pager", "Omitted", "firing", count=2)
    post_silence(port, silence({"alertname": "Ended"}, comment="Ended"))
    fire("Ended", ends=time.time())
    time.sleep(3)  # The flushes and the deferred writes are done.

    assert "no data since" in str(get_json(port, "/api/v2/tocsin/why?filter=alertname%3DHeld"))
    sent = [n for n in notifications(neighbours.sink) if n != ["team", "Ended", "resolved"]]
    assert len(sent) == 4, sent
    (home / "time.txt").write_text(str(time.time()))
    server.kill()
    (home / "alerts/tocsin.lock").write_text("")  # It names the host.


def main(directory, commit):
    home = Path(scratch())
    write_incidents(str(Path(directory).resolve() / "tocsin"), home)
    INCIDENTS.mkdir(exist_ok=True)
    with tarfile.open(INCIDENTS / f"{commit}.tar.xz", "w:xz") as archive:
        for name in "alerts", "samples", "time.txt":
            archive.add(home / name, name, filter=without_owner)


if __name__ == "__main__":
    main(*sys.argv[1:])
