"""Generates 200 alerts that resemble those of a Kubernetes cluster during an incident, for the
tests of the web UI. They have 18 names, are spread over ten namespaces, and carry the labels that
the exporters add.
"""

import hashlib
import time

from harness import alert

# The severity, the label that names the affected object, and the summary of each alert name.
KINDS = {
    "CheckoutErrorRateHigh": ("critical", "deployment", "More than 5% of requests fail."),
    "APIErrorBudgetBurn": ("critical", "verb", "The API server is using up its error budget."),
    "PostgresReplicationLag": ("critical", "pod", "The standby is more than 5 minutes behind."),
    "NodeNotReady": ("warning", "node", "The node has not been ready for 15 minutes."),
    "PodCrashLooping": ("warning", "pod", "A container keeps restarting."),
    "PodNotReady": ("warning", "pod", "The pod has not been ready for 15 minutes."),
    "ReplicasMismatch": ("warning", "deployment", "Fewer replicas are available than desired."),
    "VolumeFillingUp": ("warning", "persistentvolumeclaim", "The volume will be full in 4 days."),
    "JobFailed": ("warning", "job_name", "The job ended with an error."),
    "AutoscalerAtMaximum": ("warning", "deployment", "The autoscaler cannot add replicas."),
    "ConsumerLagGrowing": ("warning", "pod", "The consumer has fallen behind for 30 minutes."),
    "CertificateExpiring": ("warning", "host", "The TLS certificate expires in less than 14 days."),
    "RolloutStuck": ("warning", "daemonset", "The rollout has made no progress for 30 minutes."),
    "ScrapeTargetsDown": ("warning", "pod", "The target does not respond to scrapes."),
    "ContainerOOMKilled": ("warning", "pod", "A container was killed for lack of memory."),
    "ClockSkew": ("info", "node", "The clock is more than 50 ms off."),
    "CPUThrottled": ("info", "pod", "The container is throttled a quarter of the time."),
    "QuotaAlmostFull": ("info", "resource", "The namespace has used 90% of its quota."),
}

# The age of each namespace's oldest alert in minutes, and its number of alerts by name.
NAMESPACES = {
    "checkout": (14, {"CheckoutErrorRateHigh": 1, "PodCrashLooping": 18, "CPUThrottled": 9}),
    "database": (47, {"PostgresReplicationLag": 2, "VolumeFillingUp": 3}),
    "kube-system": (190, {"APIErrorBudgetBurn": 1, "NodeNotReady": 4, "RolloutStuck": 2}),
    "orders": (33, {"ConsumerLagGrowing": 12, "AutoscalerAtMaximum": 1, "PodNotReady": 14}),
    "batch": (135, {"JobFailed": 23}),
    "ingress": (840, {"CertificateExpiring": 2}),
    "monitoring": (310, {"ScrapeTargetsDown": 11, "ClockSkew": 6, "VolumeFillingUp": 1}),
    "payments": (65, {"ReplicasMismatch": 3, "ContainerOOMKilled": 7, "CPUThrottled": 16}),
    "search": (420, {"CPUThrottled": 21, "QuotaAlmostFull": 2}),
    "staging": (
        2900,
        {
            "PodCrashLooping": 13,
            "PodNotReady": 9,
            "CPUThrottled": 8,
            "JobFailed": 5,
            "ReplicasMismatch": 3,
            "VolumeFillingUp": 2,
            "QuotaAlmostFull": 1,
        },
    ),
}


def object_name(label, namespace, i, digest):
    part = ("api", "worker", "cache")[i % 3]
    return {
        "pod": f"{namespace}-{part}-7d9f4c-{digest[:5]}",
        "node": f"worker-{3 + 2 * i}",
        "persistentvolumeclaim": f"data-{namespace}-{i}",
        "job_name": f"export-{29310 + 7 * i}",
        "host": f"{('shop', 'api')[i % 2]}.example.com",
        "resource": ("limits.memory", "requests.cpu")[i % 2],
        "verb": "LIST",
    }.get(label, f"{namespace}-{part}")


def cluster_alerts():
    alerts = []
    for namespace, (minutes, counts) in NAMESPACES.items():
        for position, (name, count) in enumerate(counts.items()):
            severity, label, summary = KINDS[name]
            for i in range(count):
                digest = hashlib.sha256(f"{namespace} {name} {i}".encode()).hexdigest()
                affected = object_name(label, namespace, i, digest)
                labels = {
                    "namespace": namespace,
                    "severity": severity,
                    "cluster": "prod-eu1",
                    "job": "kube-state-metrics",
                    label: affected,
                }
                if label == "pod":
                    labels |= {"node": f"worker-{int(digest[5], 16)}", "uid": digest[:32]}
                annotations = {
                    "summary": summary,
                    "description": f"This affects {affected} in the namespace {namespace}.",
                    "runbook_url": f"https://runbooks.example.com/{name}",
                }
                age = minutes * 60 / (1 + position / 2 + i / 10)
                alerts.append(alert(name, labels, annotations, starts=time.time() - age))
    return alerts
