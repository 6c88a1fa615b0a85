"""Snapshots of what each tocsinctl command prints on a terminal of 80 and of 140 columns.

The files in ctl_terminal/ are tocsinctl's own output, so they detect a change but do not show that
it is right. TOCSIN_SCENARIO_WRITE=1 rewrites them; read the difference before you commit it. The
server is a stand-in with fixed responses. Other tests run the same commands against a real one.
"""

import json
import os
import re
import shlex
import time
import urllib.parse
from pathlib import Path

import pytest

from harness.base import TOCSINCTL, rfc3339, run, run_on_terminal
from harness.local_servers import Gate

CONFIG = """\
route:
  receiver: tickets
  group_by: [alertname, cluster]
  routes:
  - receiver: on-call
    matchers: [severity="critical"]
    escalation: [{after: 10m, receiver: engineering-managers-europe}]
receivers:
- name: tickets
- name: on-call
  pagerduty_configs: [{routing_key_file: /run/key}]
  fallback: {receiver: engineering-managers-europe, after: 5m}
- name: engineering-managers-europe
  webhook_configs: [{url_file: /run/url}]
time_intervals: [{name: weekend}]
"""
RULES = "groups:\n- name: hosts\n  rules:\n  - {alert: Down, expr: %s}\n"
SILENCE = "0b6f3c1e-52d7-4a90-8e14-7c2a9d5f6b38"
ACK = "7d1e9a40-3c5b-4f6e-9a21-5b8c0d4e7f13"
FILES = {
    "good.yml": CONFIG,
    "new.yml": re.sub(".*escalation.*\n", "", CONFIG),
    "bad.yml": re.sub("escalation.*", "continue: false", CONFIG)
    .replace("/run/key", "/run/key, client_url: '{{ .AckUrl }}'")
    .replace('"critical"', '"critical|page"')
    + "rule_files: [bad-rules.yml]\ntemplates: [/etc/alertmanager/config/*.tmpl]\n",
    "prometheus.yml": "rule_files: [rules.yml]\nscrape_configs: [{job_name: a}]\n",
    "rules.yml": RULES % "up == 0",
    "bad-rules.yml": RULES % "up ==",
    "rules-test.yml": "rule_files: [rules.yml]\ntests:\n"
    "- input_series: [{series: up, values: '0'}]\n  alert_rule_test: [{alertname: Down}]\n",
    "routing.yml": "tests: [{name: Pages, alerts: [{labels: {}, expected_receivers: [on-call]}]}]",
    "web.yml": "http_server_config: {}\n",
    "silences.yml": "silences: [{name: db, matchers: [a=b], comment: c, ends_at: 2099-01-01T00:00:00Z}]",
    "silences.json": "[{}]",
    "samples.om": "up 1 3600\nup 0 3660\n# EOF\n",
    "samples.txt": "up 1\n",
    "sum.test": "eval instant at 0 1 + 1\n  2\n",
}

COMMANDS = f"""
alert query
alert query --receiver=oncall
alert add DiskFull --start=yesterday
alert history
alert history --receiver=oncall
alert top
alert top --receiver=typo
alert why KubePodCrashLooping
alert ack DiskFull
alert unack DiskFull
silence query
silence add DiskFull -c Upgrade
silence add DiskFull
silence add DiskFull -c Upgrade --during=wekend
silence update {SILENCE} -c Upgrade
silence expire abc
silence import silences.json
silence sync --owner=db --dry-run silences.yml
cluster show -o extended
cluster check
shadow report
config show
config routes show
config routes test severity=critical --tree
config routes test --test-file=routing.yml
config diff new.yml
reload
receiver list
receiver test on-call
heartbeat list
backtest rules.yml
template render --template.glob=none --template.text='{{{{ .Labels }}}}'
check files new.yml prometheus.yml web.yml silences.yml
check bad.yml routing.yml rules-test.yml
check-config good.yml
check config prometheus.yml
check rules bad-rules.yml
check web-config web.yml
check metrics
check service-discovery prometheus.yml a --timeout=10ms
check healthy
check ready
query instant up
query instant 'up =='
query range up
query series --match=up
query labels job
push metrics samples.txt
test rules rules-test.yml
test promql sum.test
promql format 'sum(up)by(job)'
promql label-matchers set up job db
promql label-matchers delete 'up{{job="db"}}' job
tsdb create-blocks-from openmetrics samples.om data
tsdb list -r data
tsdb analyze --limit=1 data
tsdb dump data
tsdb dump-openmetrics data
bucket ls --objstore.config='{{type: FILESYSTEM, config: {{directory: data}}}}'
lint good.yml
config check good.yml
test routes
silence add --coment=x
"""

# The output of these commands is never the same twice.
NOT_REPEATABLE = {
    "alert watch": "redraws the screen with the current time",
    "cluster watch": "redraws the screen with the current time",
    "listen": "prints the time of each notification",
    "init": "writes random secrets; init_test.py checks the width of its output",
    "oncall show": "prints the dates of the current shift",
    "oncall override": "prints a random ID",
    "oncall page": "prints a random ID",
    "oncall cancel": "needs the random ID of an override",
    "token create": "prints a random token",
    "user add": "prints a random password",
    "user passwd": "prints a random password",
    "user remove": "needs the files of init",
    "cert renew": "needs the files of init",
    "backup": "prints the time and the sizes of a real server's data",
    "restore": "prints the time and the sizes of a real server's data",
    "bucket mark": "needs the random ID of a block",
    "debug pprof": "saves the files of a Prometheus server",
    "debug metrics": "saves the files of a real server",
    "debug all": "saves the files of a real server",
    "query analyze": "prints statistics of a real server's histograms",
    "tsdb bench write": "prints timings",
    "tsdb create-blocks-from rules": "writes blocks up to the current time",
}


def at(hours):
    """Returns a time that is shown as whole hours from now, however long the command takes."""
    return rfc3339(time.time() + hours * 3600 + (55 if hours > 0 else -1))


def firing(fingerprint, name, severity, summary, **labels):
    labels = {"alertname": name, "cluster": "production-europe", "severity": severity, **labels}
    return {
        "fingerprint": fingerprint * 16,
        "labels": dict(sorted({"prometheus": "monitoring/k8s", **labels}.items())),
        "annotations": {"summary": summary},
        "startsAt": at(-2),
        "endsAt": at(1),
        "status": {"state": "active"},
    }


def alerts():
    crash = "The pod has restarted five times in ten minutes"
    return [
        firing("1", "Watchdog", "none", "Shows that alerting works"),
        firing("2", "DiskFull", "warning", "The data volume is 92% full", instance="db1:9100"),
        *(
            firing(
                str(i), "KubePodCrashLooping", "critical", crash, pod=f"checkout-7d9f8b6c5d-x{i}"
            )
            for i in range(3, 10)
        ),
    ]


def silences():
    def record(silence_id, comment, matchers, **annotations):
        return {
            "id": silence_id,
            "status": {"state": "active"},
            "matchers": matchers,
            "annotations": annotations,
            "createdBy": "ann",
            "comment": comment,
            "startsAt": at(-1),
            "updatedAt": at(-1),
            "endsAt": at(3),
        }

    markers = [{"name": "tocsin_ack", "value": value} for value in "10"]
    return [
        record(SILENCE, "Kernel upgrade of the databases", [{"name": "instance", "value": "db2"}]),
        record(ACK, "On it", markers, ack_alerts="2" * 16),
    ]


def incidents():
    delivery = {"receiver": "on-call/pagerduty[0]"}
    name = "KubePodCrashLooping on checkout-7d9f8 in production-europe/shop"
    return [
        {
            "name": name,
            "labels": {"severity": "critical"},
            "beganAt": "2030-01-31T03:10:00.000Z",
            "firing": True,
            "deliveries": [
                delivery | {"outcome": "notified", "notifiedAt": "2030-01-31T03:10:30.000Z"}
            ],
        },
        {
            "name": "DiskFull on db1",
            "beganAt": "2030-01-31T01:00:00.000Z",
            "endedAt": "2030-01-31T01:20:00.000Z",
            "deliveries": [delivery | {"outcome": "muted", "reason": "the alert was silenced"}],
        },
    ]


def explanation():
    steps = [
        ("firing", True, f"since {at(-2)}, last received at {at(-1)}"),
        ("route", True, '{}/{severity="critical"} -> on-call'),
        (
            "group",
            True,
            f"group_wait 30s, group_interval 5m, repeat_interval 4h; next flush at {at(1)}",
        ),
        ("silence", None, f'{SILENCE} by ann, "Kernel upgrade", until {at(3)}'),
        ("sent", True, f"on-call/pagerduty[0]: notification sent for 7 alerts at {at(-1)} by a"),
        ("escalation", None, f"step 1 to engineering-managers-europe after 10m; due at {at(1)}"),
    ]
    return {
        "summary": f"The alert was notified. It escalates to engineering-managers-europe at {at(1)}.",
        "labels": alerts()[2]["labels"],
        "steps": [{"step": step, "ok": ok, "text": text} for step, ok, text in steps],
        "timeline": [
            {
                "at": "2030-01-31T03:10:00.000Z",
                "event": "started",
                "text": "the alert began to fire",
            },
            {
                "at": "2030-01-31T03:10:30.000Z",
                "event": "failing",
                "text": "on-call/pagerduty[0]: attempts to send a notification began to fail: 503",
            },
        ],
    }


def noise(count):
    def ranking(*names):
        row = {"notifications": count, "firings": count * 3, "firingMs": count * 600000}
        return {"count": len(names), "rows": [{"name": name, **row} for name in names]}

    return {
        "coverage": {"from": at(-168)},
        "total": {"notifications": count * 2, "incidents": {"notified": 40, "missed": 1}},
        "alerts": ranking("KubePodCrashLooping", "DiskFull"),
        "receivers": ranking("on-call", "engineering-managers-europe"),
    }


def shadow():
    finding = {"at": at(-3), "receiver": "on-call", "integration": "pagerduty[0]"}
    cause = {
        "reason": "The shadow routes the alert to another receiver, and so sent nothing to this one.",
        "findings": [{**finding, "alert": '{alertname="DiskFull", instance="db1:9100"}'}],
    }
    receiver = {"name": "engineering-managers-europe", "both": 28, "onlyProduction": 1}
    return {
        "result": "different",
        "since": at(-48),
        "lastPollAt": at(-1),
        "headline": "The shadow differs from production in 1 case. Both notified 28 of 29 comparable incidents.",
        "notes": ["This does not cover message texts, secrets, destinations or send_resolved."],
        "receivers": [receiver],
        "differences": [
            {
                "kind": "missing",
                "title": "Missing notifications in the shadow",
                "count": 1,
                "causes": [cause],
            }
        ],
    }


def backtest():
    def row(name, current, proposed):
        def side(count):
            return {
                "count": count,
                "timeline": ([0] * 14 + [1] * 6) * count + [0] * 20 * (3 - count),
            }

        return {"name": name, "current": side(current), "proposed": side(proposed)}

    report = {
        "start": "2030-01-01T00:00:00Z",
        "end": "2030-01-02T00:00:00Z",
        "alerts": [row("DiskFull", 1, 1), row("KubePodCrashLooping", 3, 1)],
        "receivers": [row("on-call", 3, 2)],
    }
    return {"id": "1", "state": "done", "report": report}


def response_to(method, path, query):
    """Returns the status and the body. `query` includes the body of the request."""
    is_unknown_receiver = "receiver=" in query
    members = [{"name": "a", "address": "10.0.0.1:9094"}, {"name": "b", "address": "10.0.0.2:9094"}]
    event = 'on-call/pagerduty[0]: notification sent for 7 alerts of {alertname="KubePodCrashLooping", cluster="production-europe"}'
    preview = {"name": "pagerduty[0]", "result": "not sent", "fields": {"description": event}}
    if path == "/api/v2/silence/abc":
        return 422, {"code": 601, "message": "silenceID in path must be of type uuid"}
    if "wekend" in query:
        return 400, 'the time interval "wekend" is not defined in time_intervals'
    if "query=up ==" in urllib.parse.unquote_plus(query):
        return 400, {
            "status": "error",
            "errorType": "bad_data",
            "error": "1:6: parse error: unexpected end of input",
        }

    metrics = {
        "/api/v1/backtests": backtest(),
        "/api/v1/query": {
            "resultType": "vector",
            "result": [{"metric": {"job": "db"}, "value": [60, "1"]}],
        },
        "/api/v1/query_range": {
            "resultType": "matrix",
            "result": [{"metric": {"job": "db"}, "values": [[60, "1"]]}],
        },
        "/api/v1/series": [{"__name__": "up", "job": "db"}],
        "/api/v1/label/job/values": ["db", "web"],
    }
    if path in metrics:
        return 200, {"status": "success", "data": metrics[path]}

    selected = [a for a in alerts() if "DiskFull" not in query or "DiskFull" in str(a)]
    return 200, {
        "/status": {
            "config": {"original": CONFIG},
            "cluster": {"name": "a", "status": "ready", "peers": members},
        },
        "/alerts": [] if is_unknown_receiver or "Tocsin" in query else selected,
        "/receivers": [{"name": "tickets"}, {"name": "on-call"}],
        "/silences": silences() if method == "GET" else {"silenceID": SILENCE},
        "/silence/" + SILENCE: silences()[0],
        "/tocsin/acks": {"id": ACK, "alerts": 1, "expiresAt": at(4)},
        "/tocsin/cluster": {
            "consistent": True,
            "replicas": [
                {**members[0], "version": "0.1.0", "up": True},
                {**members[1], "up": True},
            ],
        },
        "/tocsin/history": {"incidents": [] if is_unknown_receiver else incidents()},
        "/tocsin/heartbeats": [
            {
                "name": "nightly-backup",
                "state": "ok",
                "timeoutSeconds": 90000,
                "lastReceivedAt": at(-2),
                "dueAt": at(23),
            }
        ],
        "/tocsin/noise": noise(0 if is_unknown_receiver else 12),
        "/tocsin/receivers/test": {"integrations": [preview]},
        "/tocsin/shadow": shadow(),
        "/tocsin/why": [explanation()],
    }.get(path.removeprefix("/api/v2"), {})


def respond(request):
    path, _, query = request.path.partition("?")
    status, body = response_to(request.method, path, query + request.body.decode("latin-1"))
    return status, {}, json.dumps(body).encode()


@pytest.mark.parametrize("columns", [80, 140])
def test_terminal_output_matches_the_snapshot(tmp_path, columns):
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    url = Gate(respond=respond).url().rstrip("/")
    env = {"HOME": str(tmp_path), "TOCSIN_URL": url, "TZ": "UTC"}

    transcript = []
    for command in COMMANDS.strip().splitlines():
        argv = [os.path.abspath(TOCSINCTL), *shlex.split(command)]
        code, shown = run_on_terminal(argv, columns, env=env, cwd=tmp_path)
        shown = re.sub(r"(?m)^.*\r\x1b\[K", "", shown)  # An erased line of progress.
        shown = re.sub(r"\b[0-9A-Z]{26}\b", "0" * 26, shown.replace(url, "http://server"))
        shown = re.sub(r"'--time=\d[^']+'", "'--time=TIME'", shown)
        transcript += [f"$ tocsinctl {command}", *map(str.rstrip, shown.splitlines())]
        transcript += [f"(exit status {code})", ""] if code else [""]

    snapshot = Path(__file__).parent / "ctl_terminal" / f"{columns}.txt"
    if os.environ.get("TOCSIN_SCENARIO_WRITE"):
        snapshot.write_text("\n".join(transcript), encoding="utf-8")
    assert "\n".join(transcript) == snapshot.read_text(encoding="utf-8")


def test_every_command_has_a_snapshot_or_a_reason():
    usages = re.findall(
        r"^usage: tocsinctl((?: [a-z][\w-]*)+)", run([TOCSINCTL, "--help-long"])[1], re.M
    )
    names = {usage.strip() for usage in usages} - {"help"}
    leaves = {name for name in names if not any(other.startswith(name + " ") for other in names)}
    covered = {name for name in leaves if re.search(rf"^{name}( |$)", COMMANDS, re.M)}
    assert leaves - covered == set(NOT_REPEATABLE)
