"""Compares tocsinctl with Debian's amtool, and tests the features that only tocsinctl has. The same
command line against servers in the same state must give the same standard output and exit code.
Silence IDs and current times are normalized first.
"""

import fcntl
import json
import os
import pwd
import re
import resource
import shutil
import signal
import struct
import subprocess
import termios
import threading
import time

import pytest

from harness.access_lib import SECRET
from harness.base import (
    TOCSINCTL,
    Server,
    Sink,
    call,
    get_json,
    require_program,
    rfc3339,
    run,
    scratch,
    wait_for,
)
from harness.local_servers import Gate, write

pytestmark = pytest.mark.slow

CONFIG = """
global: {resolve_timeout: 5m}
route:
  receiver: everyone
  group_by: [alertname]
  group_wait: 1h
  routes:
  - receiver: database
    matchers: ['team="db"']
    continue: true
    routes:
    - {receiver: pager, matchers: ['severity=~"critical|fatal"']}
  - {receiver: web, matchers: ['team!~"db|ops"', 'zone="eu"']}
receivers:
- name: everyone
- name: database
- name: pager
- name: web
"""
FILES = {
    "good.yml": CONFIG,
    "bad.yml": "route: {receiver: nobody}\nreceivers: [{name: somebody}]\n",
    "torn.yml": "route: [\n",
    "extra.yml": "route: {receiver: a, bogus: 1}\nreceivers: [{name: a}]\n",
    "with-templates.yml": "route: {receiver: a}\nreceivers: [{name: a}]\ntemplates: ['*.tmpl']\n",
    "x.tmpl": '{{ define "greet" }}hello {{ .Status | toUpper }} {{ len .Alerts.Firing }}{{ end }}',
    "data.json": '{"status": "firing", "commonLabels": {"a": "<b> & \\"c\\""}, "alerts": [{"status": "firing", "labels": {"x": "y"}}]}',
    "import.json": json.dumps(
        [
            {
                "matchers": [
                    {"name": "imported", "value": "yes", "isRegex": False, "isEqual": True}
                ],
                "id": "",
                "startsAt": "2040-01-01T00:00:00.000Z",
                "endsAt": "2040-02-01T00:00:00.000Z",
                "createdBy": "ann",
                "comment": "from a file",
            }
        ]
    ),
    "directory/file": "",
}
UNKNOWN = "11111111-2222-4333-8444-555555555555"
# Arguments are split at spaces, and single quotes group them. @1@ is the ID of the first silence
# created, and so on.
AGAINST_A_SERVER = r"""
alert
alert query
alert query -o extended
-o extended alert query Disk
alert query alertname=Disk host=db1
alert query alertname=~'D.*' severity!=warning
alert query team!~'d.'
alert query nothing=here
alert query --silenced
alert query -ias
alert query --active --inhibited
alert query --receiver=database
alert query --receiver='da.*|pager'
alert query --receiver='['
alert query Disk Load
alert query Disk severity
--date.format=2006-01-02T15 alert query
--date.format='Mon, 02 Jan 06' alert query Disk
alert Disk
alert --active
alert -si
alert -r web -o extended
silence --expired
silence -q --created-by=ann Muted
alert add Fresh host=h9 --start=2023-05-06T07:08:09Z --end=2040-01-01T00:00:00Z --annotation=summary='new one'
alert add alertname=Other severity='very high' --end=2040-01-01T00:00:00Z --start=2023-01-01T00:00:00+01:00 --generator-url=http://gen/x
alert add
alert add Fresh bad!=label
alert add Fresh --annotation=novalue
alert add Fresh --start=today
alert query Fresh -o extended
alert query severity='very high'
silence
silence query
silence -o extended
silence query -q
silence query alertname=Disk
silence query Disk
silence query host=~'db.*'
silence query --created-by=ann
silence query --created-by=nobody
silence query --within=2h
silence query --within=30m
silence query --expired
silence query --expired --within=5m
silence add Disk host=db2 -c 'for a while' -a bob -d 3h
silence add host=~'web.+' -a bob -c 'long' --start=2039-01-01T00:00:00Z --end=2039-02-01T00:00:00Z
silence add -c nothing
silence add Disk
silence add Disk -c x -d 0h
silence add Disk -c x -d soon
silence add Disk -c x --start=2031-01-01T00:00:00Z --end=2030-01-01T00:00:00Z
silence add Disk -c x --end=later
silence query -o extended
silence update -c 'changed' -d 4h @3@
silence update -q --end=2039-03-01T00:00:00Z @4@
silence update
silence update -d 1h 11111111-2222-4333-8444-555555555555
silence update -d nonsense @3@
silence query
silence expire @3@
silence expire
silence expire 11111111-2222-4333-8444-555555555555
silence expire never-an-id
silence query --expired -q
silence import import.json
silence import missing.json
silence query imported=yes -o extended
config
config show
config routes test --config.file=good.yml team=db severity=critical
config routes test --config.file=good.yml --tree team=db severity=fatal
config routes test --config.file=good.yml zone=eu team=web
config routes test --config.file=good.yml --verify.receivers=everyone nothing=special
config routes test --config.file=good.yml --verify.receivers=pager nothing=special
config routes test --config.file=good.yml team
config routes test --config.file=good.yml
config routes --config.file=good.yml
config routes show --config.file=good.yml
config routes show --config.file=bad.yml
config routes show --config.file=missing.yml
cluster
cluster show
-o extended cluster show
--timeout=5s alert query Disk
--no-version-check alert query Disk
alert query -- Disk
alert query --nothing
alert query -z
-o yaml alert
"""
WITHOUT_A_SERVER = r"""
check-config good.yml
check-config bad.yml
check-config torn.yml
check-config extra.yml
check-config good.yml bad.yml good.yml
check-config with-templates.yml
check-config missing.yml
check-config directory
template render --template.glob=x.tmpl --template.text='{{ template "greet" . }}' --template.data=data.json
template render --template.glob=x.tmpl --template.text='{{ .Receiver }} {{ .GroupLabels.Names }} {{ range .Alerts }}{{ range .Labels.SortedPairs }}{{ .Name }}:{{ .Value }} {{ end }}{{ end }}'
template render --template.glob=x.tmpl --template.text='{{ .CommonLabels.a }}' --template.data=data.json
template render --template.glob=x.tmpl --template.text='{{ .CommonLabels.a }}' --template.data=data.json --template.type=html
template render --template.glob=x.tmpl --template.text='{{ .Missing }}'
template render --template.glob=x.tmpl --template.text='{{ end }}'
template render --template.glob=x.tmpl --template.text=x --template.type=rtf
template render --template.glob=x.tmpl
template render --template.text=x
template render --template.glob=x.tmpl --template.text=x --template.data=missing.json
template
unknown
--unknown
help unknown
--alertmanager.url=http://127.0.0.1:1 --timeout=2s alert
--http.config.file=missing.yml --alertmanager.url=http://127.0.0.1:1 alert
alert query --receiver
"""


def words(line):
    return [w.replace("'", "") for w in re.findall(r"(?:[^\s']|'[^']*')+", line)]


def directory_with_files():
    directory = scratch()
    for name, text in FILES.items():
        os.makedirs(os.path.dirname(os.path.join(directory, name)) or ".", exist_ok=True)
        with open(os.path.join(directory, name), "w", encoding="utf-8") as f:
            f.write(text)
    return directory


def post(port, path, body):
    status, _, response = call(port, "POST", path, body)
    assert status == 200, response
    return response


def matcher(name, value, regex=False, equal=True):
    return {"name": name, "value": value, "isRegex": regex, "isEqual": equal}


def fill(port, base):
    """Posts four alerts and two silences, of which one mutes the alert Muted. Times are relative to
    `base`. Returns the IDs of the silences."""

    def alert(minutes, annotations=None, **labels):
        return {
            "labels": labels,
            "annotations": annotations or {},
            "startsAt": rfc3339(base - 60 * minutes),
            "endsAt": rfc3339(base + 36000),
            "generatorURL": "http://gen/" + labels["alertname"],
        }

    post(
        port,
        "/api/v2/alerts",
        [
            alert(
                90,
                {"summary": "full"},
                alertname="Disk",
                host="db1",
                severity="critical",
                team="db",
            ),
            alert(
                60,
                {"summary": "filling"},
                alertname="Disk",
                host="db2",
                severity="warning",
                team="db",
            ),
            alert(30, {"two": "b", "one": "a"}, alertname="Load", host="web1", zone="eu"),
            alert(10, None, alertname="Muted", host="h3"),
        ],
    )
    ids = []
    for end, client_name, comment, matchers in (
        (3600, "ann", "known", [matcher("alertname", "Muted")]),
        (7200, "cid", "for db", [matcher("alertname", "Disk"), matcher("host", "db[5-9]", True)]),
    ):
        body = {
            "matchers": matchers,
            "startsAt": rfc3339(base),
            "endsAt": rfc3339(base + end),
            "createdBy": client_name,
            "comment": comment,
        }
        ids.append(json.loads(post(port, "/api/v2/silences", body))["silenceID"])
    return ids


# Configuration errors differ from amtool's on purpose: they give the file, line and key path.
REWORDED_ERRORS = {
    "undefined receiver": "bad.yml:1: route: undefined receiver",
    "yaml: line 1:": "torn.yml:2: invalid YAML:",
    "yaml: unmarshal errors:\n  line 1: field bogus not found in type config.plain": (
        "extra.yml:1: route.bogus: unknown key"
    ),
}


class Session:
    """Runs one client program against a dedicated server."""

    def __init__(self, program, base):
        self.program, self.base = program, base
        self.server = Server(CONFIG)
        self.directory = directory_with_files()
        self.ids = fill(self.server.port, base)
        self.seen = {}

    def normal(self, text, quiet_update=False):
        """Normalizes the address, IDs, times and reworded errors, which differ between sessions."""
        text = text.replace(f"127.0.0.1:{self.server.port}", "SERVER").replace(
            "\u00a0", " "
        )  # 0.25 indents trees with different space characters.
        text = re.sub(
            r"[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}",
            lambda m: (
                m[0]
                if m[0] == UNKNOWN
                else "id %033d" % self.seen.setdefault(m[0], len(self.seen) + 1)
            ),
            text,
        )

        def offset(m):
            at = (
                time.mktime(time.strptime(m[0][:19].replace("T", " "), "%Y-%m-%d %H:%M:%S"))
                - time.timezone
            )
            return (
                m[0] if abs(at - self.base) > 10 * 86400 else "<%+07d seconds>  " % (at - self.base)
            )

        text = re.sub(r"\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d UTC", offset, text)
        text = (
            re.sub(r"(?m)^0x[0-9a-f]+$|^id \d+$", "an id", text) if quiet_update else text
        )  # amtool prints a pointer.
        for theirs, ours in REWORDED_ERRORS.items():
            text = text.replace(f"FAILED: {theirs}", f"FAILED: {ours}")
        return text

    def run(self, line, server):
        argv = words(line)
        for i, one in enumerate(self.ids):
            argv = [w.replace(f"@{i + 1}@", one) for w in argv]
        if server:
            argv = [f"--alertmanager.url=http://127.0.0.1:{self.server.port}"] + argv
        code, out, err = run(
            [self.program] + argv,
            env={"HOME": self.directory, "TZ": "UTC", "USER": "tester"},
            cwd=self.directory,
        )
        # amtool 0.28 logs its warnings about matchers to stdout.
        out = re.sub(r"^time=\S+ level=WARN source=parse\.go.*\n", "", out, flags=re.M)
        if line.startswith("silence add") and code == 0:
            self.ids.append(out.strip())
        return code, self.normal(out, line.startswith("silence update -q")), err


def is_same_output(theirs, mine):
    """The programs run one after the other, so their times may differ by up to 30 seconds."""
    offset = re.compile(r"<([+-]\d+) seconds>")
    pairs = zip(offset.findall(theirs), offset.findall(mine))
    is_same_text = offset.sub("TIME", theirs) == offset.sub("TIME", mine)
    return is_same_text and all(abs(int(a) - int(b)) <= 30 for a, b in pairs)


def compare(lines, server):
    """Runs each line with amtool and tocsinctl, and compares exit codes and stdout. If `server` is
    true, the commands get the URL of a server."""
    base = int(time.time())
    peer, ours = Session("amtool", base), Session(TOCSINCTL, base)
    count, wrong = 0, []
    for line in lines.strip().splitlines():
        theirs, mine = peer.run(line, server), ours.run(line, server)
        count += 1
        if theirs[0] != mine[0] or not is_same_output(theirs[1], mine[1]):
            wrong.append(
                f"{line}\n  amtool    {theirs[0]} {theirs[1]!r} | {theirs[2]!r}\n  tocsinctl {mine[0]} {mine[1]!r} | {mine[2]!r}"
            )
        elif theirs[0] != 0 and not mine[2]:
            wrong.append(f"{line}: a failure without a word")
    assert not wrong, f"{len(wrong)} of {count} differ:\n" + "\n".join(wrong)


def test_tocsinctl_server_commands_match_amtool():
    compare(AGAINST_A_SERVER, True)


def test_tocsinctl_offline_commands_match_amtool():
    compare(WITHOUT_A_SERVER, False)


def test_tocsinctl_json_output_matches_the_api():
    s = Session(TOCSINCTL, int(time.time()))
    for line, path in (
        ("-o json alert query", "/api/v2/alerts"),
        ("-o json silence query", "/api/v2/silences"),
        ("-o json config show", "/api/v2/status"),
    ):
        code, out, _ = run(
            [TOCSINCTL, f"--alertmanager.url=http://127.0.0.1:{s.server.port}"] + words(line)
        )
        theirs = get_json(s.server.port, path)
        if path.endswith("alerts"):
            theirs = [a for a in theirs if a["status"]["state"] == "active"]
        mine = json.loads(out)
        for one in (theirs, mine):
            if path.endswith("silences"):
                one.sort(key=lambda x: x["id"])
        assert code == 0 and mine == theirs, f"{line}: {out}"


def responded(body, *argv, status=200, **how):
    """Runs a command against a server that returns this response to every request."""
    server = Gate(
        respond=lambda _: (
            status,
            {},
            (body if isinstance(body, str) else json.dumps(body)).encode(),
        )
    )
    return run([TOCSINCTL, "--alertmanager.url=" + server.url(), *argv], **how)


def ctl(s, *argv, **how):
    env = {"HOME": s.directory, "TZ": "UTC"}
    env.update(how.pop("env", {}))
    return run(
        [TOCSINCTL, f"--alertmanager.url=http://127.0.0.1:{s.server.port}", *argv],
        env=env,
        cwd=s.directory,
        **how,
    )


class SlowApi:
    """Records posted requests and blocks them until `together` are waiting, or for 10 s."""

    def __init__(self, together):
        self.together, self.bodies, self.most = together, [], 0
        self.sink = Sink(respond=self.respond)
        self.changed, self.waiting = threading.Condition(), 0

    def respond(self, n, path, body):
        with self.changed:
            self.bodies.append(json.loads(body))
            self.waiting += 1
            self.most = max(self.most, self.waiting)
            self.changed.notify_all()
            self.changed.wait_for(lambda: self.most >= self.together, 10)
            self.waiting -= 1
        return 200


def test_tocsinctl_silence_import_concurrency_equals_worker_count():
    directory, api = scratch(), SlowApi(8)
    silences = [
        {
            "id": "",
            "comment": f"c{i}",
            "createdBy": "x",
            "matchers": [{"name": "a", "value": str(i), "isRegex": False}],
            "startsAt": "2040-01-01T00:00:00Z",
            "endsAt": "2040-02-01T00:00:00Z",
        }
        for i in range(20)
    ]
    path = os.path.join(directory, "many.json")
    with open(path, "w", encoding="utf-8") as f:
        json.dump(silences, f)
    done = run(
        [
            TOCSINCTL,
            f"--alertmanager.url=http://127.0.0.1:{api.sink.port}",
            "silence",
            "import",
            "-w",
            "8",
            path,
        ]
    )
    assert api.most == 8, (api.most, done)
    assert sorted(b["comment"] for b in api.bodies) == sorted(s["comment"] for s in silences)


def test_silence_import_reports_rejected_ones_and_adds_the_rest():
    """A silence with an unknown ID gets a new one. Only the one without matchers is rejected."""
    s, directory = Server(CONFIG), scratch()
    good = {
        "comment": "c",
        "createdBy": "x",
        "matchers": [{"name": "a", "value": "1", "isRegex": False, "isEqual": True}],
        "startsAt": "2040-01-01T00:00:00Z",
        "endsAt": "2040-02-01T00:00:00Z",
    }
    silences = (
        [dict(good, id=UNKNOWN)]
        + [dict(good, id="") for _ in range(30)]
        + [dict(good, id="bad", matchers=[])]
    )
    path = os.path.join(directory, "some.json")
    with open(path, "w", encoding="utf-8") as f:
        json.dump(silences, f)
    code, out, err = run(
        [TOCSINCTL, f"--alertmanager.url=http://127.0.0.1:{s.port}", "silence", "import", path]
    )
    held = {one["id"] for one in get_json(s.port, "/api/v2/silences")}
    assert (
        code == 1
        and "Error adding silence id='bad'" in err
        and "couldn't import 1 out of 32 silences" in err
    ), (code, err)
    assert len(held) == 31 and set(out.split()) == held and UNKNOWN not in held, (out, held)


def test_silence_preview_lists_muted_alerts_and_adds_nothing():
    """The session has a critical Disk alert on db1, a warning on db2, Load, and the silenced alert
    Muted."""
    s = Session(TOCSINCTL, int(time.time()))
    before = get_json(s.server.port, "/api/v2/silences")
    code, out, _ = ctl(
        s, "silence", "add", "--preview", "Disk", "severity=~crit.*", "-o", "extended"
    )
    assert code == 0 and 'host="db1"' in out and 'host="db2"' not in out and "Load" not in out, out
    code, out, _ = ctl(s, "silence", "add", "--preview", "Muted")
    assert code == 0 and "suppressed" in out, out
    assert ctl(s, "silence", "add", "--preview")[0] == 1
    assert get_json(s.server.port, "/api/v2/silences") == before


def test_tocsinctl_watch_reports_new_changed_and_removed_alerts():
    """The session starts with four alerts, of which Muted is silenced. The alert Late adds three
    events: it fires, is silenced and resolves."""
    s = Session(TOCSINCTL, int(time.time()))
    log = os.path.join(s.directory, "watched")
    with open(log, "wb") as out:
        watcher = subprocess.Popen(
            [
                TOCSINCTL,
                f"--alertmanager.url=http://127.0.0.1:{s.server.port}",
                "alert",
                "watch",
                "--interval=20ms",
                "-o",
                "json",
            ],
            stdout=out,
            stderr=subprocess.DEVNULL,
            env={"HOME": s.directory},
        )

    def events():
        with open(log, encoding="utf-8") as f:
            return [
                (e["event"], e["alert"]["labels"]["alertname"], e["state"])
                for e in (json.loads(line) for line in f if line.endswith("\n"))
            ]

    try:
        wait_for("the four that are there", lambda: len(events()) == 4)
        assert ("new", "Muted", "suppressed") in events()
        post(s.server.port, "/api/v2/alerts", [{"labels": {"alertname": "Late"}}])
        wait_for("a new one", lambda: ("new", "Late", "active") in events())
        assert ctl(s, "silence", "add", "Late", "-c", "x")[0] == 0
        wait_for("another state", lambda: ("changed", "Late", "suppressed") in events())
        post(
            s.server.port,
            "/api/v2/alerts",
            [
                {
                    "labels": {"alertname": "Late"},
                    "endsAt": rfc3339(time.time() - 1),
                    "startsAt": rfc3339(time.time() - 60),
                }
            ],
        )
        wait_for("its end", lambda: ("gone", "Late", "suppressed") in events())
        assert len(events()) == 7
    finally:
        watcher.send_signal(signal.SIGTERM)
        watcher.wait(10)
    piped = subprocess.run(
        [
            "bash",
            "-c",
            f"{TOCSINCTL} --alertmanager.url=http://127.0.0.1:{s.server.port} alert watch --interval=1h | head -n 1",
        ],
        capture_output=True,
        timeout=20,
        check=True,
    )
    assert piped.stdout.count(b"\n") == 1, "the watch must exit when its pipe is closed"

    # Two polls print each of the two Disk alerts only once.
    code, out, _ = ctl(s, "alert", "watch", "--count=2", "--interval=1ms", "Disk")
    assert code == 0 and len(out.splitlines()) == 2 and "  +  active  " in out, out
    code, out, err = ctl(s, "alert", "watch", "--count=1", "Disk", "Load")
    assert code == 1 and err, "invalid matchers must end the watch with an error"


def test_tocsinctl_watch_fits_the_terminal():
    """A table that is longer than the terminal keeps its header and its last lines."""
    s = Session(TOCSINCTL, int(time.time()))
    post(
        s.server.port,
        "/api/v2/alerts",
        [
            {"labels": {"alertname": "N%02d" % i}, "startsAt": rfc3339(s.base - 300 + i)}
            for i in range(40)
        ],
    )
    master, slave = os.openpty()
    fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 12, 80, 0, 0))
    with subprocess.Popen(
        [
            TOCSINCTL,
            f"--alertmanager.url=http://127.0.0.1:{s.server.port}",
            "alert",
            "watch",
            "--count=1",
        ],
        stdout=slave,
        stderr=subprocess.DEVNULL,
        env={"HOME": s.directory},
    ) as watcher:
        assert watcher.wait(20) == 0
    os.close(slave)
    drawn = (
        os.read(master, 65536)
        .decode()
        .rpartition("\033[2J")[2]
        .replace("\033[?7h", "")
        .split("\r\n")
    )
    os.close(master)

    # Seven of the 44 alerts (these 40 and the session's four) fit into the 12 rows.
    assert (
        len(drawn) == 12
        and drawn[2].startswith("Alertname ")
        and drawn[3] == "... 37 more"
        and drawn[10].startswith("N39 ")
    ), drawn


def test_tocsinctl_cluster_watch_begins_with_the_cluster_status():
    s = Session(TOCSINCTL, int(time.time()))
    code, out, _ = ctl(s, "cluster", "watch", "--count=1", "-o", "json")
    status = get_json(s.server.port, "/api/v2/status")["cluster"]
    first = json.loads(out.splitlines()[0])
    assert code == 0 and first["event"] == "new" and first["state"] == status["status"], out
    assert len(out.splitlines()) == 1 + len(status["peers"])


def test_config_diff_lists_alerts_whose_routing_would_change():
    """Of the session's four alerts, only Load goes to the receiver web. The exit code is 0 for no
    change, 1 for a change and 2 for a file that cannot be loaded."""
    s = Session(TOCSINCTL, int(time.time()))
    new = os.path.join(s.directory, "new.yml")

    def write(text):
        with open(new, "w", encoding="utf-8") as f:
            f.write(text)

    write(CONFIG)
    code, out, _ = ctl(s, "config", "diff", "new.yml")
    assert code == 0 and out.startswith("0 of 4 alerts would be routed differently.\n"), out
    assert "Changed settings" not in out
    write(CONFIG.replace("- {receiver: web,", "- {receiver: everyone,"))
    code, out, _ = ctl(s, "config", "diff", "new.yml")
    assert code == 1 and "1 of 4 alerts" in out, out
    assert re.search(r'current +web\n +new +everyone\n +- alertname="Load"', out), out
    code, out, _ = ctl(s, "-o", "json", "config", "diff", "new.yml")
    found = json.loads(out)["alerts"]
    assert (
        code == 1
        and len(found) == 1
        and found[0]["now"] == ["web"]
        and found[0]["new"] == ["everyone"]
    ), out
    write(CONFIG.replace("group_wait: 1h", "group_wait: 2h"))
    code, out, _ = ctl(s, "config", "diff", "new.yml")
    assert code == 1 and "wait 1h" in out and "wait 2h" in out and "4 of 4" in out, out
    write("route: {receiver: nobody}\nreceivers: []\n")
    assert ctl(s, "config", "diff", "new.yml")[0] == 2
    assert ctl(s, "config", "diff", "missing.yml")[0] == 2
    assert ctl(s, "config", "diff")[0] == 2, "the file is required"


def test_tocsinctl_relative_times_are_human_readable():
    """The session's alert on db1 started 90 minutes ago. Its silence of Muted ends in an hour."""
    s = Session(TOCSINCTL, int(time.time()))
    _, out, _ = ctl(s, "--date.format=relative", "alert", "query", "Disk", "host=db1")
    assert re.search(r"\s1h30m ago\s", out), out
    _, out, _ = ctl(s, "--date.format=relative", "silence", "query", "Muted")
    assert re.search(r"\sin (59m|1h)", out), out


def test_tocsinctl_times_keep_their_original_zone():
    sink = Sink()
    code, _, err = run(
        [
            TOCSINCTL,
            "--alertmanager.url=" + sink.url,
            "alert",
            "add",
            "Far",
            "--start=2024-01-02T00:00:00+02:00",
            "--end=2040-01-01T00:00:00-03:30",
        ]
    )
    sent = sink.bodies()[-1][0]
    assert code == 0 and (sent["startsAt"], sent["endsAt"]) == (
        "2024-01-02T00:00:00.000+02:00",
        "2040-01-01T00:00:00.000-03:30",
    ), err
    if shutil.which("prometheus-alertmanager"):  # 0.25 shows the sender's zone
        old = Server(CONFIG, binary="prometheus-alertmanager")
        post(old.port, "/api/v2/alerts", [sent])
        _, out, _ = run([TOCSINCTL, f"--alertmanager.url=http://127.0.0.1:{old.port}", "alert"])
        assert "2024-01-02 00:00:00 +0200  " in out, out


def test_tocsinctl_sorts_many_alerts_quickly():
    """Alerts are sorted by start time. Equal start times keep the order of the API."""
    server = Server(CONFIG)
    now = time.time()
    post(
        server.port,
        "/api/v2/alerts",
        [
            {"labels": {"alertname": "N%05d" % i}, "startsAt": rfc3339(now - i % 7 * 60)}
            for i in range(20000)
        ],
    )
    order = [a["labels"]["alertname"] for a in get_json(server.port, "/api/v2/alerts")]
    started = resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime
    _, out, _ = run([TOCSINCTL, f"--alertmanager.url=http://127.0.0.1:{server.port}", "alert"])
    assert resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime - started < 5
    names = [line.split()[0] for line in out.splitlines()[1:]]
    assert len(names) == 20000 and names == sorted(order, key=lambda name: -(int(name[1:]) % 7))


def test_tocsinctl_command_line_overrides_amtool_config_files():
    """The file selects extended output, which has the column "Updated At". -o overrides it."""
    s = Session(TOCSINCTL, int(time.time()))
    home = scratch()
    os.makedirs(os.path.join(home, ".config", "amtool"))
    with open(os.path.join(home, ".config", "amtool", "config.yml"), "w", encoding="utf-8") as f:
        f.write(
            f"alertmanager.url: http://127.0.0.1:{s.server.port}\nauthor: filed\ncomment_required: false\noutput: extended\nunknown: 1\n"
        )
    env = {"HOME": home, "TZ": "UTC"}
    code, out, err = run([TOCSINCTL, "silence", "add", "Q"], env=env)
    assert code == 0, err
    _, out, _ = run([TOCSINCTL, "silence", "query", "Q"], env=env)
    assert "Updated At" in out and "filed" in out, out
    _, out, _ = run([TOCSINCTL, "-o", "simple", "silence", "query", "Q"], env=env)
    assert "Updated At" not in out, out
    with open(os.path.join(home, ".config", "amtool", "config.yml"), "w", encoding="utf-8") as f:
        f.write("a: [")
    code, _, err = run([TOCSINCTL, "alert"], env=env)
    assert code == 1 and "could not load config file" in err, err
    code, _, err = run([TOCSINCTL, "alert"], env={"HOME": scratch()})
    assert code == 1 and "no server is given" in err, err


def test_tocsinctl_invoked_as_amtool_behaves_as_amtool():
    directory = scratch()
    link = os.path.join(directory, "amtool")
    os.symlink(os.path.abspath(TOCSINCTL), link)
    code, out, _ = run([link, "--version"])
    assert code == 0 and out.startswith("amtool, version "), out
    code, _, err = run([link, "nothing"])
    assert code == 1 and err.startswith("amtool: error: "), err
    code, out, _ = run([link])
    assert code == 0 and out.startswith("usage: amtool "), out


@pytest.mark.extended
def test_every_tocsinctl_command_supports_every_form_of_help():
    def commands(path):
        """Checks the help of a command and its subcommands, and returns the number of leaves."""
        code, text, err = run([TOCSINCTL, *path, "--help"])
        assert code == 0, err
        head = " ".join(["usage: tocsinctl", *path])
        assert text.startswith(head), text[:200]
        assert run([TOCSINCTL, "help", *path])[1] == text, path
        body = text.split("\nCommands:\n")
        if len(body) == 1:
            return 1
        names = re.findall(r"^  ([a-z-]+)", body[1].split("\n\n")[0], re.M)
        assert names, text
        return sum(commands([*path, name]) for name in names)

    assert commands([]) >= 16
    assert run([TOCSINCTL, "help", "alert"])[1] != run([TOCSINCTL, "help"])[1]


def test_shells_complete_tocsinctl_commands_flags_and_choices():
    def offered(*argv):
        return run([TOCSINCTL, "--completion-bash", *argv])[1].split()

    assert {"help", "alert", "silence", "config"} <= set(offered(""))
    names = "add create expire delete rm import query list ls sync update"
    assert offered("silence", "") == names.split()
    assert offered("receiver", "") == ["list", "ls", "test"]
    assert "--preview" in offered("silence", "add", "--") and "--alertmanager.url" in offered(
        "silence", "add", "--"
    )
    assert offered("alert", "query", "-o", "") == ["simple", "extended", "json"]
    for shell in ("bash", "zsh"):
        code, script, _ = run([TOCSINCTL, f"--completion-script-{shell}"])
        assert code == 0 and "tocsinctl" in script and "%" not in script
    script = run([TOCSINCTL, "--completion-script-bash"])[1]
    send_request = (
        script
        + "\nCOMP_WORDS=('%s' config ro); COMP_CWORD=2; _tocsinctl_complete; echo \"${COMPREPLY[@]}\"\n"
        % TOCSINCTL
    )
    code, out, err = run(["bash", "-c", send_request])
    assert code == 0 and out.strip() == "routes", out + err


def test_fish_completes_commands_flags_and_files():
    require_program("fish")
    directory = scratch()
    os.mkdir(f"{directory}/configs")
    path = os.path.abspath(os.path.dirname(TOCSINCTL)) + ":" + os.environ["PATH"]
    for typed, expected in {
        "silence li": ["list"],
        "receiver ": ["list", "ls", "test"],
        "silence add --prev": ["--preview"],
        f"check-config {directory}/conf": [f"{directory}/configs/"],
    }.items():
        script = f"tocsinctl --completion-script-fish | source; complete -C 'tocsinctl {typed}'"
        _, out, err = run(["fish", "-N", "-c", script], env={"PATH": path, "HOME": scratch()})
        assert out.split() == expected, err


# Runs an interactive zsh on its own pseudo-terminal.
TYPED_INTO_ZSH = """
zmodload zsh/zpty
zpty z zsh -f -i
zpty -w z 'PS1=; unsetopt zle_bracketed_paste; %s; bindkey "^I" complete-word; echo ready-$((40 + 2))'
until [[ $output == *ready-42* ]]; do zpty -r z piece && output+=$piece; done
zpty -w -n z $'tocsinctl config ro\tx\001echo \n'
until [[ $output == *$'config routes'*x* ]]; do zpty -r z piece && output+=$piece; done
echo completed
"""


def test_tocsinctl_zsh_completion_works_sourced_and_from_directory():
    require_program("zsh")
    directory = scratch()
    _, script, _ = run([TOCSINCTL, "--completion-script-zsh"])
    with open(os.path.join(directory, "_tocsinctl"), "w", encoding="utf-8") as f:
        f.write(script)
    path = {
        "PATH": os.path.abspath(os.path.dirname(TOCSINCTL)) + ":" + os.environ["PATH"],
        "HOME": directory,
        "TERM": "xterm",
    }
    for begin in (
        f"source {directory}/_tocsinctl",
        f"fpath=({directory} $fpath); autoload -U compinit && compinit -u",
    ):
        code, out, err = run(["zsh", "-f", "-c", TYPED_INTO_ZSH % begin], env=path, timeout=20)
        assert code == 0 and out.strip() == "completed", out + err


def test_tocsinctl_feature_flags_select_the_matcher_parser():
    """Only the UTF-8 parser accepts a quoted label name."""
    directory = directory_with_files()
    with open(os.path.join(directory, "quoted.yml"), "w", encoding="utf-8") as f:
        f.write(
            "route: {receiver: a, routes: [{receiver: a, matchers: ['\"a b\"=c']}]}\nreceivers: [{name: a}]\n"
        )

    def show(*flags):
        return run(
            [TOCSINCTL, *flags, "config", "routes", "show", "--config.file=quoted.yml"],
            cwd=directory,
        )

    assert show()[0] == 0 and show("--enable-feature=utf8-strict-mode")[0] == 0
    assert show("--enable-feature=classic-mode")[0] == 1
    for wrong, why in (
        ("nope", "unknown option 'nope'"),
        ("classic-mode,utf8-strict-mode", "cannot have both"),
    ):
        code, _, err = show("--enable-feature=" + wrong)
        assert code == 1 and why in err, err


def test_commands_take_the_feature_list_of_a_server():
    directory = scratch()
    with open(f"{directory}/rules.yml", "w") as file:
        file.write("groups: [{name: g, rules: [{record: a, expr: up}]}]\n")

    def check(features, *command):
        return run([TOCSINCTL, f"--enable-feature={features}", *command], cwd=directory)

    for command in (["check", "rules", "rules.yml"], ["check", "rules.yml"]):
        code, _, err = check("exemplar-storage,metadata-wal-records,event-recorder", *command)
        assert (code, err) == (0, "")

    code, _, err = check("auto-recording-metadata,type-and-unit-labels", "check", "rules.yml")
    assert code != 0 and "auto-recording-metadata is not supported" in err, err


def test_tocsinctl_warns_once_of_server_version_mismatch():
    s = Session(TOCSINCTL, int(time.time()))
    assert ctl(s, "alert")[::2] == (0, "")
    if shutil.which("prometheus-alertmanager"):
        old = Server(CONFIG, binary="prometheus-alertmanager")
        version = get_json(old.port, "/api/v2/status")["versionInfo"]["version"]
        for flags, warnings in (([], 1), (["--no-version-check"], 0)):
            code, _, err = run(
                [TOCSINCTL, f"--alertmanager.url=http://127.0.0.1:{old.port}", *flags, "alert"]
            )
            assert (
                code == 0
                and err.count("Warning: ") == warnings
                and (
                    not warnings
                    or f"runs Alertmanager {version}, and tocsinctl expects Alertmanager 0.35."
                    in err
                )
            ), err


def test_tocsinctl_password_in_both_file_and_url_is_rejected():
    directory = scratch()
    with open(os.path.join(directory, "web.yml"), "w", encoding="utf-8") as f:
        f.write(f"basic_auth_users:\n  ann: {SECRET}\n")
    with open(os.path.join(directory, "http.yml"), "w", encoding="utf-8") as f:
        f.write("basic_auth: {username: ann, password: secret}\n")
    server = Server(CONFIG, extra=[f"--web.config.file={directory}/web.yml"], wait=False)
    url = f"127.0.0.1:{server.port}"
    wait_for(
        "the server asks for a password", lambda: call(server.port, "GET", "/-/ready")[0] == 401
    )
    file_flag = f"--http.config.file={directory}/http.yml"
    assert run([TOCSINCTL, f"--alertmanager.url=http://{url}", "alert"])[0] == 1
    assert run([TOCSINCTL, f"--alertmanager.url=http://{url}", file_flag, "alert"])[0] == 0
    assert run([TOCSINCTL, f"--alertmanager.url=http://ann:secret@{url}", "alert"])[0] == 0
    code, _, err = run(
        [TOCSINCTL, f"--alertmanager.url=http://ann:secret@{url}", file_flag, "alert"]
    )
    assert code == 1 and "mutually exclusive" in err, err


def test_silence_author_defaults_to_user_and_pasted_url_works():
    """The URL has a query and a fragment, as if copied from a browser. The default author comes
    from the user database and not from $USER."""
    server = Server(CONFIG)
    program = [
        TOCSINCTL,
        f"--alertmanager.url=http://127.0.0.1:{server.port}/?from=mail#/alerts",
        "silence",
    ]
    for more in (["A"], ["B", "--author="]):
        code, _, err = run(program + ["add", "-c", "c", *more], env={"USER": "somebody"})
        assert code == 0 and not err, err
    authors = {
        one["matchers"][0]["value"]: one["createdBy"]
        for one in get_json(server.port, "/api/v2/silences")
    }
    assert authors == {"A": pwd.getpwuid(os.getuid()).pw_name, "B": ""}, authors
    assert len(run(program + ["query", "-q", "--within=-1h"])[1].split()) == 2
    assert f'no silence has the ID "{UNKNOWN}"' in run(program + ["expire", UNKNOWN])[2]


def test_groups_api_lists_the_receivers_of_muted_groups_too():
    server = Server("""
route: {receiver: day, group_wait: 0s, routes: [{receiver: day, continue: true}, {receiver: night, mute_time_intervals: [ever]}]}
receivers: [{name: day}, {name: night}]
time_intervals: [{name: ever, time_intervals: [{years: ['2000:2999']}]}]
""")
    post(server.port, "/api/v2/alerts", [{"labels": {"alertname": "A"}}])
    path = "/api/v2/alerts/groups?muted=false"
    wait_for("one group is muted", lambda: len(get_json(server.port, path)) == 1)
    assert get_json(server.port, path)[0]["alerts"][0]["receivers"] == [
        {"name": "day"},
        {"name": "night"},
    ]


def test_tocsinctl_environment_proxy_applies_without_http_config():
    proxy, directory = Gate(respond=lambda _: (200, {}, b"[]")), scratch()
    env = {"HTTP_PROXY": proxy.url(), "NO_PROXY": "", "http_proxy": "", "no_proxy": ""}
    program = [TOCSINCTL, "--alertmanager.url=http://0.0.0.0:1//a/../b/", "silence"]
    assert (
        run(program, env=env)[::2] == (0, "")
        and proxy.passed[-1].path == "http://0.0.0.0:1/b/api/v2/silences"
    )

    # With an HTTP configuration file, the proxy is not used and the request fails.
    for text, output in (
        ("{}", "connection refused"),
        ("tls_config: {ca_file: lost}", "failed to create a new HTTP client"),
    ):
        code, _, err = run(
            program + ["--http.config.file=" + write(directory + "/http.yml", text)], env=env
        )
        assert code == 1 and output in err, err


def test_tocsinctl_non_api_response_is_an_error():
    assert responded("<html>Sign in</html>", "-o", "json", "alert")[:2] == (1, "")
    assert (
        "the server responded with status 404: no page"
        in responded("no page", "alert", status=404)[2]
    )


def test_tocsinctl_tables_match_amtool_for_any_zone_and_bytes():
    alert = {
        "labels": {"a": "x\0y\fz"},
        "startsAt": "2024-07-01T12:00:00.000+02:00",
        "endsAt": "2040-01-01T12:00:00.000+02:00",
    }
    _, out, _ = responded([alert], "alert", "-o", "extended", env={"TZ": "Europe/Prague"})
    assert out.split("\n")[1:3] == [
        'a="x\0y',
        'z"    2024-07-01 12:00:00 +0200  2040-01-01 12:00:00 +0200      ',
    ], out

    # Peers are sorted by numeric address and port, not as text.
    order = ["[::1]:1", "10.0.0.9:9", "10.0.0.9:10", "10.0.0.10:1", "[fd00::9]:1", "[fd00::10]:1"]
    _, out, _ = responded(
        {"cluster": {"peers": [{"address": a, "name": "n"} for a in sorted(order)]}},
        "cluster",
        "-o",
        "extended",
    )
    assert out.splitlines()[3:] == ["Address       Name"] + [f"{a:14}n  " for a in order], out


def test_amtool_config_file_is_not_read_by_promtool_commands():
    """amtool's file names an invalid HTTP configuration, so promtool would fail if it read it."""
    s = Session(TOCSINCTL, int(time.time()))
    os.makedirs(s.directory + "/.config/amtool")
    path = write(
        s.directory + "/.config/amtool/config.yml",
        "require-comment: False\nconfig.file: bad.yml\nhttp.config.file: data.json\n",
    )
    os.symlink(os.path.abspath(TOCSINCTL), s.directory + "/promtool")
    assert (
        run(
            [
                s.directory + "/promtool",
                "check",
                "healthy",
                f"--url=http://127.0.0.1:{s.server.port}",
            ],
            env={"HOME": s.directory},
        )[0]
        == 0
    )

    # The amtool commands do read the file, but routes come from the server and not from bad.yml.
    write(path, "require-comment: False\nconfig.file: bad.yml\n")
    assert ctl(s, "silence", "add", "Q")[0] == 0 and ctl(s, "config", "routes", "test") == (
        0,
        "everyone\n",
        "",
    )
    for text in ("author=ann", "author: [ann, bob]"):
        write(path, text)
        assert "could not load config file" in ctl(s, "alert")[2], text


def test_silence_update_succeeds_despite_replication_lag():
    """The fake server accepts the update, but then returns the old silence, or 404 for a new ID, as
    a lagging replica would. The command must print the updated silence."""
    old = {
        "id": UNKNOWN,
        "status": {"state": "pending"},
        "updatedAt": "2024-01-01T00:00:00.000Z",
        "comment": "old",
        "createdBy": "x",
        "endsAt": "2040-02-01T00:00:00.000Z",
        "matchers": [matcher("a", "1")],
        "startsAt": "2040-01-01T00:00:00.000Z",
    }
    for given in (UNKNOWN, "another"):
        replicas = Gate(
            respond=lambda r: (
                200 if r.method == "POST" or r.path.endswith(UNKNOWN) else 404,
                {},
                json.dumps({"silenceID": given} if r.method == "POST" else old).encode(),
            )
        )
        code, out, err = run(
            [
                TOCSINCTL,
                "--alertmanager.url=" + replicas.url(),
                "-o",
                "json",
                "silence",
                "update",
                "-c",
                "new",
                UNKNOWN,
            ]
        )
        assert code == 0 and json.loads(out) == [dict(old, id=given, comment="new")], (out, err)


def test_tocsinctl_watch_prints_one_line_for_any_label_value():
    _, out, _ = responded(
        [{"labels": {"a": "x\ny"}, "fingerprint": "1"}], "alert", "watch", "--count=1"
    )
    assert out.endswith('a="x y"\n') and out.count("\n") == 1, out
