"""Configurations with two rotations, and commands against a server that runs one."""

import datetime
import json

from harness.base import TOCSINCTL, run

MEMBERS = ["ann", "bob", "cem"]
ONCALL = "/api/v2/tocsin/oncall"


def rotation(members=MEMBERS, **settings):
    """Returns a weekly rotation in its seventh week. Of three members, the first is on duty."""
    start = datetime.datetime.now(datetime.UTC) - datetime.timedelta(weeks=6, days=2)
    schedule = {"start": f"{start:%Y-%m-%d} 09:00", "every": "1w", "location": "Europe/Berlin"}
    return {**schedule, "receivers": members, **settings}


def team_config(url="http://127.0.0.1:1/", oncall=None, routes=(), more=()):
    """Returns the set-up of docs/guides/on-call.md, with ann on duty and bob as the secondary."""
    steps = [{"after": "15m", "receiver": "secondary"}]
    primary = {"name": "oncall", "rotation": rotation(), "escalation": steps, **(oncall or {})}
    timers = {"group_by": ["alertname"], "group_wait": "0s", "group_interval": "1s"}
    return json.dumps(
        {
            "route": {"receiver": primary["name"], **timers, "routes": list(routes)},
            "receivers": [
                primary,
                {"name": "secondary", "rotation": rotation(["bob", "cem", "ann"])},
                *({"name": n, "webhook_configs": [{"url": url + n}]} for n in [*MEMBERS, "dan"]),
                *more,
            ],
        }
    )


def ctl(server, *arguments, code=0):
    """Returns both outputs of a command."""
    status, out, err = run([TOCSINCTL, f"--url=http://127.0.0.1:{server.port}", *arguments])
    assert status == code, out + err
    return out + err


def add_override(server, member, *flags):
    return ctl(server, "oncall", "override", member, "-r", "oncall", "-a", "ann", *flags).split()[0]
