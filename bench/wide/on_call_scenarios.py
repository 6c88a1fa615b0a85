"""The scenarios of on-call duty. Alertmanager has none of these operations."""

import base64
import functools
import json
import re
from collections.abc import Iterator

from alerting import timestamp

from wide.alerting_scenarios import alert_poster
from wide.inputs import Json, new_alerts
from wide.lab import TOCSIN_API, Lab, Scenario, in_sequence

MEMBERS = ["first", "second", "third", "fourth", "fifth", "sixth"]
HOUR_S = 3600
GROUPS = 200
PAGES = 20


def start(lab: Lab, group_by: list[str]) -> None:
    """Starts a server whose rotation gets all alerts, and whose chat hears of overrides."""

    def hooks(path: str) -> list[Json]:
        return [{"url": f"{lab.mock.url}/{path}", "send_resolved": False}]

    rotation = {"start": "2026-01-05 09:00", "every": "1w", "receivers": MEMBERS}
    receivers: list[Json] = [
        {"name": "oncall", "rotation": rotation},
        {"name": "chat", "webhook_configs": hooks("chat"), "announce": {"changes": ["overrides"]}},
        *({"name": name, "ack_link": True, "webhook_configs": hooks("duty")} for name in MEMBERS),
    ]
    config = {
        "global": {"ack_link_url": "https://ack.example", "message_style": "actionable"},
        "route": {"receiver": "oncall", "group_by": group_by, "group_wait": "1s"},
        "receivers": receivers,
    }
    lab.write("alertmanager.yml", config)
    lab.write("link.key", base64.b64encode(lab.rng.randbytes(32)).decode())
    lab.start("alertmanager", "--alerts.ack-link-key-file=link.key")


def override_bodies(lab: Lab) -> Iterator[bytes]:
    for i in range(lab.size):
        yield json.dumps(
            {
                "receiver": "oncall",
                "member": lab.rng.choice(MEMBERS),
                "startsAt": timestamp(8 * HOUR_S * i),
                "endsAt": timestamp(8 * HOUR_S * i + lab.rng.randint(1, 12) * HOUR_S),
                "createdBy": "bench",
            }
        ).encode()


def rotation(lab: Lab) -> None:
    """A rotation of six members whose overrides partly overlap."""
    if not lab.side.is_tocsin:
        return
    start(lab, group_by=["pod"])
    bodies = list(override_bodies(lab))
    lab.measure(
        "create and announce overrides",
        in_sequence(
            lambda: [lab.request(TOCSIN_API + "oncall/overrides", body) for body in bodies],
            lab.mock.expect("chat", 1),
        ),
    )
    lab.measure_reads(
        [
            ("UI on call", TOCSIN_API + "oncall", None),
            ("UI preview", TOCSIN_API + "oncall/preview?receiver=oncall&member=first", None),
            ("calendar", TOCSIN_API + "oncall?format=ics", None),
            ("calendar of a member", TOCSIN_API + "oncall?format=ics&member=first", None),
        ]
    )
    lab.measure_commands([("oncall", "tocsinctl oncall", None)])
    lab.measure(
        f"notify {GROUPS} groups",
        in_sequence(
            alert_poster(lab, new_alerts(lab.rng, GROUPS)), lab.mock.expect("duty", GROUPS)
        ),
    )

    # Each page has another author, because an author may send only a few.
    pages = [{"receiver": "oncall", "comment": "Help", "createdBy": f"u{i}"} for i in range(PAGES)]
    lab.measure(
        f"send {PAGES} pages",
        in_sequence(
            lambda: [
                lab.request(TOCSIN_API + "oncall/pages", json.dumps(page).encode())
                for page in pages
            ],
            lab.mock.expect("duty", PAGES),
        ),
    )
    command = "tocsinctl oncall page oncall --comment=Help --author=bench"
    lab.measure_commands([("oncall page", command, None)], repeat=False)


def links(lab: Lab) -> None:
    """One group, which is acknowledged through the link in its message."""
    if not lab.side.is_tocsin:
        return
    start(lab, group_by=["team"])
    alerts = new_alerts(lab.rng, lab.size, team="db")
    lab.measure(
        "notify with a link",
        in_sequence(alert_poster(lab, alerts, batch=lab.size), lab.mock.expect("duty", 1)),
    )
    link = re.findall(r"/ack\?t=\w+", lab.mock.last_body.decode())[0]
    lab.measure("open the link", functools.partial(lab.request, link), repeat=True)
    lab.measure("acknowledge", functools.partial(lab.request, link, b""))


SCENARIOS = {
    "rotation": Scenario(rotation, 100, "overrides"),
    "links": Scenario(links, 100, "alerts"),
}
