"""The alerts and the routing tree of an imaginary Kubernetes cluster on a bad day. The demo, the
screenshots, and the tests of the web UI and of messages all use them.

The alerts have the labels that the Prometheus Operator and the usual exporters produce. Several
share a summary, some have no namespace, and many carry the pod or the address of an exporter
instead of the object that is affected. All have the label cluster="example".
"""

import collections
import hashlib
import time
import uuid

# These alert names have one alert each, which is in that state in the demo.
SILENCED = "PostgresReplicationLag"
ACKNOWLEDGED = "CheckoutErrorRateHigh"
INHIBITED = "KubeNodeNotReady"
UNDELIVERED = "KafkaConsumerLagGrowing"

# The webhook of this receiver has to reject its notifications.
FAILING_RECEIVER = "data-team"

ROUTE = {
    "receiver": "platform-chat",
    "group_by": ["namespace"],
    "group_wait": "1s",
    "group_interval": "5m",
    "routes": [
        {"matchers": ['severity=~"info|none"'], "receiver": "nobody"},
        {"matchers": ['team="data"'], "receiver": FAILING_RECEIVER},
        {
            "matchers": ['severity="critical"'],
            "receiver": "on-call",
            "escalation": [{"after": "30m", "receiver": "manager"}],
        },
    ],
}
INHIBIT_RULES = [
    {
        "source_matchers": ['alertname="KubeNodeUnreachable"'],
        "target_matchers": [f'alertname="{INHIBITED}"'],
        "equal": ["cluster", "node"],
    }
]


def receivers(url):
    """Returns the receivers of ROUTE. Each posts to `url` followed by its name."""
    return [{"name": "nobody"}] + [
        {"name": name, "message_style": "actionable", "webhook_configs": [{"url": url + name}]}
        for name in ("on-call", "manager", "platform-chat", FAILING_RECEIVER)
    ]


def config(url, **route_settings):
    """Returns a complete configuration. The keyword arguments override those of the root route."""
    return {
        "route": ROUTE | route_settings,
        "receivers": receivers(url),
        "inhibit_rules": INHIBIT_RULES,
    }


# ---- The labels that each source of metrics adds ----


def digest(text):
    return hashlib.sha256(text.encode()).hexdigest()


def node_name(number):
    return f"ip-10-0-{number}-17.eu-west-1.compute.internal"


def pod_name(workload, number):
    return f"{workload}-{digest(workload)[:9]}-{digest(f'{workload}{number}')[:5]}"


def scraped(job, namespace, instance, /, **labels):
    service = "kube-prometheus-stack-" + job if namespace == "monitoring" else job
    return {
        "job": job,
        "namespace": namespace,
        "instance": instance,
        "service": service,
        "endpoint": "http",
        "pod": pod_name(service, instance),
        "container": job,
    } | labels


def kube_state(namespace="monitoring", **labels):
    return scraped(
        "kube-state-metrics", "monitoring", "10.244.2.31:8080", namespace=namespace, **labels
    )


def kube_pod(namespace, workload, number, **labels):
    pod = pod_name(workload, number)
    uid = str(uuid.UUID(digest(pod)[:32]))
    return kube_state(namespace, pod=pod, uid=uid, container="app", **labels)


def node_exporter(number, **labels):
    return scraped("node-exporter", "monitoring", f"10.0.{number}.17:9100", **labels)


def disk(number, mountpoint):
    return node_exporter(number, mountpoint=mountpoint, device="/dev/nvme1n1p1", fstype="xfs")


def kubelet(namespace, number, **labels):
    return {
        "job": "kubelet",
        "namespace": namespace,
        "instance": f"10.0.{number}.17:10250",
        "node": node_name(number),
        "service": "kube-prometheus-stack-kubelet",
        "endpoint": "https-metrics",
        "metrics_path": "/metrics",
    } | labels


# ---- The alerts ----

# `minutes` is the age of the first alert. `affected` names the labels that the person on call needs
# to see, which the tests check. The description is formatted with the labels of each of `series`.
Rule = collections.namedtuple("Rule", "name severity minutes affected summary description series")

NO_TARGET = "No instance of this component is being scraped."
RULES = [
    Rule(
        ACKNOWLEDGED,
        "critical",
        14,
        ["service"],
        "Too many requests fail.",
        "7.3% of the requests to {service} failed in the last five minutes.",
        [{"namespace": "checkout", "service": "checkout-api", "team": "shop"}],
    ),
    Rule(
        "KubeSchedulerDown",
        "critical",
        9,
        [],
        NO_TARGET,
        "The scheduler is gone, so new pods stay pending.",
        [{}],
    ),
    Rule(
        "KubeControllerManagerDown",
        "critical",
        9,
        [],
        NO_TARGET,
        "The controller manager is gone, so failed pods are not replaced.",
        [{}],
    ),
    Rule(
        "KubeAPIErrorBudgetBurn",
        "critical",
        11,
        ["long"],
        "API requests fail or are slow.",
        "At the rate of the last {long}, the monthly error budget lasts two days.",
        [{"long": "1h", "short": "5m"}],
    ),
    Rule(
        "NodeFilesystemAlmostOutOfSpace",
        "critical",
        6,
        ["instance", "mountpoint"],
        "A disk is nearly full.",
        "{mountpoint} on {instance} is 98% full.",
        [disk(3, "/var/lib/containerd"), disk(5, "/var/log")],
    ),
    Rule(
        "KubePersistentVolumeFillingUp",
        "critical",
        47,
        ["persistentvolumeclaim"],
        "A volume will soon be full.",
        "At the current rate, {persistentvolumeclaim} is full in three hours.",
        [kubelet("database", 4, persistentvolumeclaim="pgdata-orders-postgresql-primary-0")],
    ),
    Rule(
        SILENCED,
        "critical",
        52,
        ["pod"],
        "A standby has fallen behind.",
        "{pod} is 11 minutes behind its primary.",
        [scraped("postgresql", "database", "10.244.4.12:9187", pod="orders-standby-1")],
    ),
    Rule(
        UNDELIVERED,
        "warning",
        33,
        ["consumergroup", "topic"],
        "A consumer cannot keep up.",
        "{consumergroup} is 1.2 million messages behind on {topic}.",
        [
            {
                "namespace": "streaming",
                "team": "data",
                "consumergroup": "billing",
                "topic": "orders.v2",
            }
        ],
    ),
    Rule(
        "KubePodCrashLooping",
        "warning",
        18,
        ["pod"],
        "A container keeps restarting.",
        "{pod} has restarted 7 times in 15 minutes.",
        [kube_pod("checkout", "checkout-api", i, reason="CrashLoopBackOff") for i in range(6)],
    ),
    Rule(
        "KubePodNotReady",
        "warning",
        16,
        ["pod"],
        "A pod does not become ready.",
        "{pod} is still pending.",
        [{"namespace": "checkout", "pod": pod_name("cart", i)} for i in range(3)],
    ),
    Rule(
        "KubeDeploymentReplicasMismatch",
        "warning",
        17,
        ["deployment"],
        "Replicas are missing.",
        "Fewer than half of the replicas of {deployment} are available.",
        [kube_state("checkout", deployment=name) for name in ("checkout-api", "cart")],
    ),
    Rule(
        "KubeHpaMaxedOut",
        "warning",
        25,
        ["horizontalpodautoscaler"],
        "An autoscaler cannot add replicas.",
        "{horizontalpodautoscaler} wants more than its limit of 12 replicas.",
        [kube_state("checkout", horizontalpodautoscaler="checkout-api")],
    ),
    Rule(
        "KubeStatefulSetReplicasMismatch",
        "warning",
        65,
        ["statefulset"],
        "Replicas are missing.",
        "Two of the three replicas of {statefulset} are ready.",
        [kube_state("search", statefulset="opensearch-data")],
    ),
    Rule(
        "KubeJobFailed",
        "warning",
        135,
        ["job_name"],
        "A job ended with an error.",
        "{job_name} gave up after six attempts.",
        [
            kube_state(
                "batch",
                condition="true",
                job_name=f"export-invoices-to-the-finance-data-warehouse-{29310480 + 60 * i}",
            )
            for i in range(4)
        ],
    ),
    Rule(
        "KubeNodeUnreachable",
        "warning",
        71,
        ["node"],
        "A node does not respond.",
        "The control plane has lost contact with {node}.",
        [kube_state(node=node_name(7), key="node.kubernetes.io/unreachable", effect="NoSchedule")],
    ),
    Rule(
        INHIBITED,
        "warning",
        70,
        ["node"],
        "A node cannot run pods.",
        "No pods are scheduled on {node}.",
        [kube_state(node=node_name(7), condition="Ready", status="true")],
    ),
    Rule(
        "NodeClockNotSynchronising",
        "warning",
        310,
        ["instance"],
        "A clock is drifting.",
        "{instance} cannot reach a time server.",
        [node_exporter(number) for number in (3, 4, 5)],
    ),
    Rule(
        "TargetDown",
        "warning",
        69,
        ["service"],
        "Scrapes are failing.",
        "One of the two targets of {service} does not respond.",
        [{"namespace": "kube-system", "job": "coredns", "service": "kube-dns"}],
    ),
    Rule(
        "CertificateExpiresSoon",
        "warning",
        840,
        ["instance"],
        "A TLS certificate was not renewed.",
        "The certificate of {instance} expires in nine days.",
        [
            {"job": "blackbox", "instance": "https://shop.example.com/health?deep=1"},
            {"job": "blackbox", "instance": "https://api.example.com/v2/status"},
        ],
    ),
    Rule(
        "CPUThrottlingHigh",
        "info",
        420,
        ["pod"],
        "A container needs more CPU than its limit.",
        "{pod} is throttled 41% of the time.",
        [kubelet("checkout", i, pod=pod_name("pricing", i), container="app") for i in range(5)],
    ),
    Rule(
        "Watchdog",
        "none",
        1300,
        [],
        "Alerting works.",
        "This alert always fires, so that its absence can be detected.",
        [{}],
    ),
]

LIFETIME_SECONDS = 7 * 24 * 3600


def timestamp(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def alerts():
    """Returns the body for POST /api/v2/alerts. The alerts fire for a week without being renewed."""
    now, result = time.time(), []
    for rule in RULES:
        common = {
            "alertname": rule.name,
            "severity": rule.severity,
            "cluster": "example",
            "prometheus": "monitoring/kube-prometheus-stack-prometheus",
        }
        for i, labels in enumerate(rule.series):
            annotations = {
                "summary": rule.summary,
                "description": rule.description.format(**labels),
                "runbook_url": "https://runbooks.example.com/" + rule.name,
            }
            result.append(
                {
                    "labels": labels | common,
                    "annotations": annotations,
                    "startsAt": timestamp(now - 60 * (rule.minutes - i)),
                    "endsAt": timestamp(now + LIFETIME_SECONDS),
                }
            )
    return result


def affected_values(labels):
    """Returns the label values that say what one of the alerts affects."""
    [rule] = [rule for rule in RULES if rule.name == labels["alertname"]]
    return [labels[name] for name in rule.affected]


def silence():
    """Returns the body for POST /api/v2/silences that mutes the alert SILENCED."""
    return {
        "matchers": [
            {"name": name, "value": value, "isRegex": False}
            for name, value in (("alertname", SILENCED), ("cluster", "example"))
        ],
        "startsAt": timestamp(time.time()),
        "endsAt": timestamp(time.time() + 24 * 3600),
        "createdBy": "ann",
        "comment": "Rebuilding the standby",
    }


def acknowledgement(current_alerts):
    """Returns the body for POST /api/v2/tocsin/acks, given the response to GET /api/v2/alerts."""
    [alert] = [a for a in current_alerts if a["labels"]["alertname"] == ACKNOWLEDGED]
    return {"fingerprints": [alert["fingerprint"]], "createdBy": "maria", "comment": "Rolling back"}
