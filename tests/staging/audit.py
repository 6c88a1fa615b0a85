"""Audits what the replicas report about incidents against the requests that the receivers got.

A webhook lists each alert with its status, so its deliveries are checked exactly. For the other
integrations, the unique name of an incident shows when it was first paged.
"""

import collections
import datetime
import json
import time

from actors import actor

# A replica that was suspended dates a notification by the start of its attempt.
DATING_SLACK_S = 5

# By this age, an incident is settled and still in the history.
SETTLED_AFTER_S = 30

Page = collections.namedtuple("Page", "at receiver is_confirmed")


def seconds(text):
    return datetime.datetime.fromisoformat(text).timestamp()


def timestamp(unix_s):
    return datetime.datetime.fromtimestamp(unix_s, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def denies_page(result):
    """Returns whether an incident or a delivery claims that nobody was notified. A brief one makes
    no such claim while its reason states that a peer may be delivering it.
    """
    if result["outcome"] == "brief":
        return "may still have been delivering" not in result["reason"]
    return result["outcome"] in ("missed", "muted")


def has_arrived(pages, at):
    return any(page.at <= at + DATING_SLACK_S and at - page.at < 30 for page in pages)


class Audit:
    def __init__(self, judge):
        self.judge = judge
        self.pages = collections.defaultdict(list)  # What webhooks got as firing, by fingerprint.
        self.first_pages = {}  # When a healthy receiver first got an incident, by its name.
        self.questions = collections.deque()  # The time of a page, and the query for its alert.
        self.counted_until = time.time()

    def record_request(self, request, is_confirmed):
        """Records the firing alerts of a webhook request, and queues its last alert for an audit.
        `is_confirmed` means that the receiver responds without an injected fault.
        """
        # This member identifies the webhook format, which incident.io also uses.
        if b'"truncatedAlerts"' not in request.body or request.path.startswith("/incidentio"):
            return
        message = json.loads(request.body)
        for alert in message["alerts"]:
            fingerprint = alert["fingerprint"]
            if alert["status"] == "firing":
                self.pages[fingerprint].append(Page(time.time(), message["receiver"], is_confirmed))
        query = f"filter=alertname={alert['labels']['alertname']}&fingerprint={fingerprint}"
        self.questions.append((time.time(), query, fingerprint))

    def record_first_page(self, name):
        self.first_pages[name] = time.time()
        self.questions.append((time.time(), f"filter=namespace={name}", None))

    def check(self, replica, incident, labels, fingerprint):
        """Compares a replica's record of an incident with what the receivers got. It must not deny
        a page that arrived during the incident, and each webhook notification
        that it lists must have arrived at about that time. Without a fingerprint, only the overall
        outcome is checked.
        """
        self.judge.count("audited records", incident["outcome"])
        began = seconds(incident["beganAt"])
        ended = seconds(incident["endedAt"]) if "endedAt" in incident else began
        first_page = self.first_pages.get(labels.get("namespace"), 0)
        pages = self.pages.get(fingerprint, [])
        details = f"{replica.name}: {labels} {incident}\nfirst page: {first_page}; {pages}"

        if denies_page(incident) and began <= first_page <= ended:
            self.judge.fail("report", "a page is denied", details)

        # Check the deliveries to each receiver that has a webhook.
        webhooks = collections.defaultdict(list)
        for delivery in incident["deliveries"] if fingerprint else []:
            receiver, _, integration = delivery["receiver"].partition("/")
            if integration.startswith("webhook"):
                webhooks[receiver].append(delivery)
        for receiver, deliveries in webhooks.items():
            own = [page for page in pages if page.receiver == receiver]
            is_denied = all(denies_page(delivery) for delivery in deliveries)
            if is_denied and any(page.is_confirmed and began <= page.at <= ended for page in own):
                self.judge.fail("report", "a delivery is denied", details)
            for at in [seconds(d["notifiedAt"]) for d in deliveries if "notifiedAt" in d]:
                if not has_arrived(own, at):
                    self.judge.fail("report", "a notification did not arrive", details)

    def check_timeline(self, replica, answer, fingerprint):
        """Checks that each webhook notification in a timeline arrived at about that time."""
        for entry in answer["timeline"]:
            receiver, _, integration = entry["text"].partition("/")
            is_page = entry["event"] in ("notified", "escalated", "repeated", "duplicate")
            if not is_page or not integration.startswith("webhook"):
                continue
            self.judge.count("audited timeline entries", entry["event"])
            own = [page for page in self.pages.get(fingerprint, []) if page.receiver == receiver]
            if not has_arrived(own, seconds(entry["at"])):
                details = f"{replica.name}: {answer}\n{own}"
                self.judge.fail("report", "a notification of a timeline did not arrive", details)


@actor(every=1, mode="default")
def audit_explanations(deployment, rng):
    """Picks up to three alerts that were notified at least SETTLED_AFTER_S ago, and compares a
    random replica's explanation of each with what the receivers got.
    """
    audit, due = deployment.audit, []
    while audit.questions and time.time() - audit.questions[0][0] > SETTLED_AFTER_S:
        due.append(audit.questions.popleft())
    for _, query, fingerprint in rng.sample(due, min(len(due), 3)):
        replica = rng.choice(deployment.replicas)
        for answer in replica.json("reader", "GET", "/api/v2/tocsin/why?" + query) or []:
            if "incident" in answer:
                audit.check(replica, answer["incident"], answer["labels"], fingerprint)
            if fingerprint:
                audit.check_timeline(replica, answer, fingerprint)


@actor(every=10, mode="default")
def audit_history(deployment, rng):
    """Compares the recent incidents that each replica lists with what the receivers got."""
    query = f"limit=5000&from={timestamp(time.time() - 1.5 * SETTLED_AFTER_S)}"
    for replica in deployment.replicas:
        answer = replica.json("reader", "GET", "/api/v2/tocsin/history?" + query)
        for incident in answer["incidents"] if answer else []:
            deployment.audit.check(replica, incident, incident["labels"], incident["fingerprint"])


@actor(every=10, mode="default")
def count_outcomes(deployment, rng):
    """Counts the outcomes on the replica that is never restarted."""
    audit = deployment.audit
    until = time.time() - SETTLED_AFTER_S
    if until < audit.counted_until:
        return
    period = f"from={timestamp(audit.counted_until)}&to={timestamp(until)}"
    audit.counted_until = until
    for topic, query in ("all", ""), ("healthy receivers", "&filter=namespace=~incident.*"):
        report = deployment.replicas[0].json(
            "reader", "GET", f"/api/v2/tocsin/noise?{period}{query}"
        )
        for outcome, count in report["total"]["incidents"].items() if report else []:
            deployment.judge.count(f"outcomes, {topic}", outcome, count)
