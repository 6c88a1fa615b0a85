"""The receivers and the alerting configuration.

Each integration has a healthy receiver, whose pages the judge expects, and an unreliable one. The
label `route` of an alert selects the receiver. Each version of the configuration assigns protocols,
URLs, credentials and timeouts at random.
"""

import json

from faults import Response
from services import PROTOCOLS, HttpService, SmtpService

INTEGRATIONS = """discord email incidentio jira mattermost msteams msteamsv2 opsgenie pagerduty
    pushover rocketchat slack sns telegram victorops webex webhook wechat""".split()
HEALTHY_ROUTES = [f"healthy-{kind}" for kind in INTEGRATIONS] + ["falls-back", "escalates"]
UNRELIABLE_ROUTES = [f"unreliable-{kind}" for kind in INTEGRATIONS]
GROUP_WAIT_S = 1
MANAGER_AFTER_S = 25

# One object has the members that any of the JSON APIs returns on success.
SUCCESS = {
    "ok": True,
    "success": True,
    "errcode": 0,
    "expires_in": 30,
    "token_type": "Bearer",
    "issues": [],
    "key": "OPS-1",
    "result": {"message_id": 1, "chat": {"id": 1}},
}
SNS_SUCCESS = (
    b"<PublishResponse><PublishResult><MessageId>1</MessageId></PublishResult></PublishResponse>"
)


class Receivers:
    def __init__(self, deployment):
        self.deployment, self.judge = deployment, deployment.judge
        self.services = {}
        for health, handle in ("healthy", self.record), ("unreliable", self.accept):
            self.services[health] = {
                "smtp": SmtpService(deployment, f"{health} smtp", handle),
                **{p: HttpService(deployment, f"{health} {p}", handle, p) for p in PROTOCOLS},
            }
        deployment.unreliable += self.services["unreliable"].values()
        self.manager = HttpService(deployment, "manager", self.record_escalation)

    def accept(self, request):
        """Returns the success response of the API that the path names. Webhooks, emails and events
        need no credentials in their bodies, so those are checked for leaked secrets.
        """
        if request.path.startswith(("/webhook", "/email", "/events")):
            self.judge.check_secrets("a request to a receiver", request.body)
        if request.path.startswith("/sns"):
            return Response(body=SNS_SUCCESS, headers={"content-type": "text/xml"})
        body = dict(SUCCESS)
        if request.path == "/token" or "/gettoken" in request.path:
            body["access_token"] = self.judge.secret("access token")
        return Response(body=json.dumps(body).encode())

    def record(self, request):
        self.deployment.incidents.record_page(request)
        return self.accept(request)

    def record_escalation(self, request):
        for incident in self.deployment.incidents.mentioned_in(request):
            incident.escalated = True
            incident.record("escalation")
            incident.escalated_without_flap |= not incident.flapped
        return self.accept(request)

    def authentication(self, service, rng):
        """Returns one of the ways in which an HTTP client can authenticate."""
        secret = self.judge.secret
        oauth2 = {
            "client_id": "tocsin",
            "client_secret": secret("oauth2"),
            "token_url": service.url + "/token",
            "tls_config": self.deployment.tls_config,
        }
        token_file = self.deployment.write("bearer", secret("bearer"))
        ways = [
            {"basic_auth": {"username": "tocsin", "password": secret("basic")}},
            {"authorization": {"credentials_file": token_file}},
            {"oauth2": oauth2},
        ]
        return rng.choice(ways)

    def integration(self, health, kind, rng):
        """Returns the configuration of one integration, such as "slack", that sends to a local
        service. `health` is "healthy" or "unreliable". The HTTP protocol and URL length are
        random.
        """
        secret = self.judge.secret(kind)
        if kind == "email":
            return {
                "smarthost": self.services[health]["smtp"].address,
                "from": "tocsin@example.com",
                "to": "team@example.com",
                "auth_username": "tocsin",
                "auth_password": secret,
                "require_tls": False,
            }

        service = self.services[health][rng.choice(PROTOCOLS)]
        url = f"{service.url}/{kind}/" + "tenant/" * rng.choice([0, 5, 30, 100])
        sigv4 = {"region": "eu-west-1", "access_key": "tocsin", "secret_key": secret}
        settings = {
            "incidentio": {"url": url, "alert_source_token": secret},
            "jira": {"api_url": url, "project": "OPS", "issue_type": "Bug"},
            "opsgenie": {"api_url": url, "api_key": secret, "update_alerts": True},
            "pagerduty": {"url": url, "routing_key": secret},
            "pushover": {"user_key": secret, "token": secret},
            "rocketchat": {"api_url": url, "token": secret, "token_id": secret},
            "slack": {"api_url": url + secret},
            "sns": {"api_url": url, "topic_arn": "arn:aws:sns:eu-west-1:1:ops", "sigv4": sigv4},
            "telegram": {"api_url": url, "bot_token": secret, "chat_id": 1},
            "victorops": {"api_url": url, "api_key": secret, "routing_key": "ops"},
            "webex": {"api_url": url, "room_id": "ops"},
            "webhook": {"url": url + secret},
            "wechat": {"api_url": url, "api_secret": secret, "corp_id": "ops"},
        }.get(kind, {"webhook_url": url + secret})
        client = {
            "jira": self.authentication(service, rng),
            "pushover": {"proxy_url": f"http://{service.address}"},  # Its URL is fixed.
            "webex": {"authorization": {"credentials": secret}},
            "webhook": self.authentication(service, rng),
        }.get(kind, {})
        if health == "unreliable" and kind in ("incidentio", "pagerduty", "slack", "webhook"):
            settings["timeout"] = f"{rng.randint(300, 2500)}ms"
        client["tls_config"] = self.deployment.tls_config
        return {**settings, "http_config": client, "send_resolved": True}

    def receiver(self, name, health, kinds, rng):
        receiver = {"name": name}
        for kind in kinds:
            receiver.setdefault(f"{kind}_configs", []).append(self.integration(health, kind, rng))
        return receiver

    def configuration(self, rng):
        """Returns alertmanager.yml."""
        receivers = [
            self.receiver(f"{health}-{kind}", health, [kind], rng)
            for health in self.services
            for kind in INTEGRATIONS
        ]
        receivers += [
            self.receiver("team", "unreliable", ["pagerduty", "slack", "webhook", "webhook"], rng),
            self.receiver("escalates", "unreliable", ["pagerduty"], rng),
            self.receiver("oncall", "healthy", ["webhook"], rng),
            {"name": "manager", "webhook_configs": [{"url": self.manager.url}]},
            {"name": "falls-back", "webhook_configs": [{"url": "http://127.0.0.1:1/"}]},
        ]
        routes = [
            {"matchers": ['alertname=~"Watchdog|InfoInhibitor"'], "receiver": "null"},
            {"matchers": ["team=batch"], "receiver": "null"},
            {"matchers": ["severity=critical"], "receiver": "team", "continue": True},
            {"matchers": ["severity=info"], "receiver": "team", "mute_time_intervals": ["night"]},
            {"matchers": ["route=storm"], "group_interval": "30s", "repeat_interval": "1h"},
            *({"matchers": [f"route={r['name']}"], "receiver": r["name"]} for r in receivers),
        ]
        inhibitions = [
            ("severity=critical", 'severity=~"warning|info"', ["namespace", "alertname"]),
            ("alertname=InfoInhibitor", "severity=info", ["namespace"]),
        ]
        night = {"times": [{"start_time": "00:00", "end_time": "06:00"}], "location": "Asia/Tokyo"}
        events_url = self.services["unreliable"]["http"].url + "/events"
        events = {"name": "audit", "url": events_url, "batch": True, "batch_flush_interval": "2s"}
        return {
            "route": {
                "receiver": "healthy-webhook",
                "group_by": ["namespace", "alertname"],
                "group_wait": f"{GROUP_WAIT_S}s",
                "group_interval": "5s",
                "repeat_interval": "30s",
                "routes": routes,
            },
            "receivers": [*receivers, {"name": "null"}],
            "inhibit_rules": [
                {"source_matchers": [source], "target_matchers": [target], "equal": equal}
                for source, target, equal in inhibitions
            ],
            "time_intervals": [{"name": "night", "time_intervals": [night]}],
            "event_recorder": {"webhook_outputs": [events]},
        }


def extensions(deployment, rng):
    """Returns the extensions file."""
    settings = {
        "global": {"message_style": rng.choice(["actionable", "alertmanager"])},
        "receivers": [
            {"name": "falls-back", "fallback": {"receiver": "healthy-slack", "after": "2s"}},
            {"name": "escalates", "escalation": [{"receiver": "healthy-webhook", "after": "2s"}]},
            {
                "name": "oncall",
                "escalation": [{"receiver": "manager", "after": f"{MANAGER_AFTER_S}s"}],
            },
            {
                "name": "team",
                "fallback": {"receiver": rng.choice(UNRELIABLE_ROUTES), "after": "4s"},
                "escalation": [{"receiver": rng.choice(UNRELIABLE_ROUTES), "after": "8s"}],
                "mute_action": "send_resolved_when_muted",
            },
        ],
        "heartbeats": [
            {"name": "prometheus", "matchers": ["alertname=Watchdog"], "timeout": "30s"},
            {"name": "cron", "timeout": "10s"},
        ],
    }
    if deployment.has_metrics:
        settings["scrape_configs"] = [{"job_name": "pods", "series_limit": rng.choice([80, 5000])}]
    return settings
