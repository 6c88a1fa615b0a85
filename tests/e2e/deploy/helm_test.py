"""Tests the Helm chart in each variant: it renders, its parts are consistent, and every container
starts with its arguments and configuration. Requires helm, which ./dev setup installs from
conda-forge.
"""

import base64
import functools
import hashlib
import json
import os
import re

import pytest
import yaml

from harness.deploy_lib import container_of, only, run_helm
from harness.base import (
    ROOT,
    TOCSIN,
    TOCSINCTL,
    Process,
    Server,
    call,
    free_port,
    get_json,
    run,
    scratch,
    wait_for,
)
from harness.http_lib import HttpHandler, HttpServer

CHART = os.path.join(ROOT, "deploy", "helm", "tocsin")
MIXIN = os.path.join(ROOT, "deploy", "mixin")
SERVICE_ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
SHAPES = {
    "default": [],
    "single": [
        "--set=replicas=1,externalURL=https://ops.example.com/alerts",
        "--set=ingress.enabled=true,ingress.hosts[0].host=ops.example.com",
    ],
}
for _name in ("alerts", "bucket", "sharded-bucket", "sharded-remote-write"):
    SHAPES[_name] = ["-f", os.path.join(ROOT, "deploy", "helm", "shapes", _name + ".yaml")]
SHAPES["roles"] = [
    *SHAPES["sharded-bucket"],
    "--set=webConfig.access_control.grpc.trusted_addresses={10.0.0.0/8}",
]
STATEFUL_SETS = {
    "bucket": 4,
    "sharded-bucket": 6,
    "roles": 6,
    "sharded-remote-write": 2,
}


def helm(*argv):
    code, out, err = run_helm(*argv)
    assert code == 0, out + err
    return out


@functools.cache
def rendered(shape, *more):
    return [d for d in all_documents(*SHAPES[shape], *more) if not is_upgrade_hook(d)]


def all_documents(*arguments):
    return [d for d in yaml.safe_load_all(helm("template", "t", CHART, *arguments)) if d]


def set_json(values):
    return [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]


def is_upgrade_hook(document):
    return document["metadata"].get("annotations", {}).get("helm.sh/hook") == "pre-upgrade"


def config_of(documents, name=None):
    return yaml.safe_load(only(documents, "ConfigMap", name)["data"]["tocsin.yml"])


def jobs_of(config):
    return {job["job_name"]: job for job in config["scrape_configs"]}


def test_helm_chart_is_valid_in_every_variant():
    for shape, values in SHAPES.items():
        assert "0 chart(s) failed" in helm("lint", CHART, *values), shape


def test_helm_mounts_and_selectors_resolve():
    for shape in SHAPES:
        documents = rendered(shape)
        made = {(document["kind"], document["metadata"]["name"]) for document in documents}
        sets = [document for document in documents if document["kind"] == "StatefulSet"]
        assert len(sets) == STATEFUL_SETS.get(shape, 1)
        for one in sets:
            pod = one["spec"]["template"]
            volumes = {v["name"] for v in pod["spec"].get("volumes", [])} | {
                v["metadata"]["name"] for v in one["spec"].get("volumeClaimTemplates", [])
            }
            assert {
                m["name"] for m in pod["spec"]["containers"][0].get("volumeMounts", [])
            } == volumes, shape
            for v in pod["spec"].get("volumes", []):
                assert "configMap" not in v or ("ConfigMap", v["configMap"]["name"]) in made
                assert "secret" not in v or ("Secret", v["secret"]["secretName"]) in made
            assert (
                one["spec"]["selector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
            )
        for service in (document for document in documents if document["kind"] == "Service"):
            chosen = [
                s
                for s in sets
                if service["spec"]["selector"].items()
                <= s["spec"]["template"]["metadata"]["labels"].items()
            ]
            shards = 2 if shape in ("sharded-bucket", "sharded-remote-write", "roles") else 1
            of_servers = service["spec"]["selector"].get("app.kubernetes.io/component") == "server"
            assert len(chosen) == (shards if of_servers else 1), service["metadata"]["name"]
            ports = {
                p["name"] for p in chosen[0]["spec"]["template"]["spec"]["containers"][0]["ports"]
            }
            assert {p["targetPort"] for p in service["spec"]["ports"]} <= ports


def test_helm_defaults_are_not_merged_into_user_values():
    documents = rendered("alerts", "--set", "config.route.receiver=r,config.receivers[0].name=r")
    assert config_of(documents) == {"route": {"receiver": "r"}, "receivers": [{"name": "r"}]}


def test_helm_completes_the_configuration_and_keeps_user_settings():
    values = {
        "config": {
            "global": {"scrape_interval": "1m", "external_labels": {"cluster": "c"}},
            "receivers": [{"name": "first"}, {"name": "second"}],
            "scrape_configs": [{"job_name": "services"}, {"job_name": "mine"}],
        },
        "server": {"jobs": {"cadvisor": {"enabled": False}, "pods": {"sample_limit": 5000000}}},
        "storage": {"size": "100Gi"},
    }
    documents = rendered("default", *set_json(values))
    config = config_of(documents)

    assert config["route"]["receiver"] == "first"
    assert config["global"]["scrape_interval"] == "1m"
    assert config["global"]["external_labels"] == {"cluster": "c", "replica": "${POD_NAME}"}
    names = [job["job_name"] for job in config["scrape_configs"]]
    assert sorted(names) == ["apiserver", "kubelet", "mine", "pods", "services", "tocsin"]
    assert jobs_of(config)["services"] == {"job_name": "services"}
    assert jobs_of(config)["pods"]["sample_limit"] == 5000000

    # The retention size is 80% of the volume's 100 GiB.
    assert "--storage.tsdb.retention.size=81920Mi" in container_of(documents)["args"]


@pytest.mark.parametrize(
    "values, named",
    [
        ("replica=2", "replica"),
        ("ingress.enabled=true", "ingress.hosts"),
        ("shards=0", "shards"),
        (r"files.rules\.yaml=groups: []", "rules.yaml would not be loaded"),
        ("externalURL=example.com", "externalURL"),
        ("server.retentionSize=banana", "retentionSize"),
        ("server.replicaLabel=shard", "replicaLabel"),
        ("storage.size=20GB", "size"),
        ("server.enabled=false,config.scrape_configs[0].job_name=a", "config.scrape_configs"),
        ("server.enabled=false,shards=2", "server.enabled"),
        ("shards=2,config.scrape_config_files={a.yml}", "config.scrape_config_files"),
        ("webConfig.basic_auth_users.ann=hash", "access_control"),
        ("webConfig.tls_server_config.cert_file=a", "tls_server_config"),
        ("webConfig.access_control.users[0].name=a,keysSecret=k", "keysSecretTokenSha256"),
        ("webConfig.access_control.users[0].name=a,query.enabled=true", "trusted_addresses"),
    ],
)
def test_helm_rejects_invalid_values_by_name(values, named):
    code, _, err = run_helm("template", "t", CHART, "--set", values)
    assert code != 0 and named in err, err


def dry_run_in_cluster(objects, *arguments):
    """Runs helm install against a read-only API server that has `objects`, a dictionary by path."""
    responses = {"/version": {"major": "1", "minor": "34", "gitVersion": "v1.34.0"}, **objects}
    groups = []
    for version, kind in {
        (d["apiVersion"], d["kind"]) for d in rendered("default") + rendered("single")
    }:
        group = version.rpartition("/")[0]
        path = f"/apis/{version}" if group else "/api/v1"
        if group and path not in responses:
            groups.append({"name": group, "versions": [{"groupVersion": version, "version": "v1"}]})
        listing = responses.setdefault(path, {"groupVersion": version, "resources": []})
        listing["resources"].append({"name": kind.lower() + "s", "kind": kind, "namespaced": True})
    responses |= {"/api": {"versions": ["v1"]}, "/apis": {"groups": groups}}

    class Handler(HttpHandler):
        def do_GET(self):
            body = responses.get(self.path.partition("?")[0])
            if body:
                self.respond(200, json.dumps(body).encode(), Content_Type="application/json")
            else:
                self.respond(404)

    with HttpServer(Handler) as api:
        cluster = [f"--kubeconfig={os.devnull}", f"--kube-apiserver={api.url}", "--namespace=ops"]
        options = ["--dry-run=server", "--disable-openapi-validation"]
        return run_helm("install", "tocsin", CHART, *cluster, *options, *arguments)


def test_helm_warns_of_the_rollback_of_a_volume_size():
    """A new installation gets no warning. A changed volume size of a running StatefulSet is an
    error. If pods exist without their StatefulSets, the output gives the command to use."""
    code, out, err = dry_run_in_cluster({})
    assert code == 0 and "helm rollback" not in out, err

    stateful_set = only(rendered("default"), "StatefulSet")
    running = {"/apis/apps/v1/namespaces/ops/statefulsets/tocsin": stateful_set}
    code, _, err = dry_run_in_cluster(running, "--set=storage.size=50Gi")
    assert code != 0 and "helm rollback to an earlier revision will fail" in err, err

    names = ["tocsin", "tocsin-shard-1", "tocsin-store"]
    pod = {"apiVersion": "v1", "kind": "Pod"}
    orphans = {f"/api/v1/namespaces/ops/pods/{name}-0": pod for name in names}
    _, out, err = dry_run_in_cluster(orphans, *SHAPES["sharded-bucket"])
    assert f"--namespace ops statefulset {' '.join(names)} --cascade=orphan" in out, err


@pytest.mark.parametrize("account", ["t-tocsin", "t-tocsin-kubelet"])
def test_helm_roles_are_bound_in_the_release_namespace(account):
    documents = rendered("default", "--namespace=ops")
    subjects = [{"kind": "ServiceAccount", "name": account, "namespace": "ops"}]
    (binding,) = (d for d in documents if d.get("subjects") == subjects)
    assert only(documents, "ServiceAccount", account)
    rules = only(documents, "ClusterRole", binding["roleRef"]["name"])["rules"]
    only_metrics = [{"apiGroups": [""], "resources": ["nodes/metrics"], "verbs": ["get"]}]
    assert (rules == only_metrics) == account.endswith("kubelet")


def test_helm_sends_unverified_targets_only_the_token_for_metrics():
    documents = rendered("default")
    pod = only(documents, "StatefulSet")["spec"]["template"]["spec"]
    files = mounted_files(documents, pod)
    unverified = {
        name: files.get(job["authorization"]["credentials_file"])
        for name, job in jobs_of(config_of(documents)).items()
        if job.get("tls_config", {}).get("insecure_skip_verify")
    }
    assert unverified == {"kubelet": "t-tocsin-kubelet", "cadvisor": "t-tocsin-kubelet"}


def test_kubernetes_alerts_fire_only_above_their_thresholds():
    code, out, err = run([TOCSINCTL, "test", "rules", "kubernetes-tests.yml"], cwd=MIXIN)
    assert code == 0, out + err


def mounted_files(documents, pod):
    """Returns the files that a pod gets from config maps and secrets, by path. The token of a
    service account is its name.
    """
    files = {}
    mounts = {m["name"]: m["mountPath"] for m in pod["containers"][0].get("volumeMounts", [])}
    for volume in pod.get("volumes", []):
        if "configMap" in volume:
            data = only(documents, "ConfigMap", volume["configMap"]["name"])["data"]
        elif "data" in (secret := only(documents, "Secret", volume["secret"]["secretName"])):
            data = {name: base64.b64decode(text).decode() for name, text in secret["data"].items()}
        else:
            assert secret["type"] == "kubernetes.io/service-account-token"
            data = {
                "token": secret["metadata"]["annotations"]["kubernetes.io/service-account.name"]
            }
        files.update({f"{mounts[volume['name']]}/{name}": text for name, text in data.items()})
    return files


def start(container, files):
    """Runs the container's command with local directories and addresses until it is ready. Returns
    the process and its HTTP port.
    """
    ports, directory = {}, scratch()

    def local_paths(text):
        text = text.replace(SERVICE_ACCOUNT + "/ca.crt", "/etc/ssl/certs/ca-certificates.crt")
        text = text.replace(SERVICE_ACCOUNT, "/run/keys")
        return re.sub(r"""(?<=[=" ])(?=/(data\b|etc/tocsin/|run/))""", directory, text)

    def local_argument(argument):
        argument = local_paths(argument).replace("[$(POD_IP)]", "127.0.0.1")
        if "peer=" in argument or "endpoint=" in argument:
            return argument
        return re.sub(
            r"=[\d.]*:(\d+)$",
            lambda m: "=127.0.0.1:%d" % ports.setdefault(int(m[1]), free_port()),
            argument,
        )

    bucket = json.dumps({"type": "FILESYSTEM", "config": {"directory": scratch()}})
    for path, text in {"/run/keys/token": "t", **files, "/run/bucket/objstore.yml": bucket}.items():
        os.makedirs(os.path.dirname(directory + path), exist_ok=True)
        with open(directory + path, "w", encoding="utf-8") as f:
            f.write(local_paths(text))
    os.makedirs(directory + "/data")

    process = Process(
        [TOCSIN, *map(local_argument, container["args"])],
        name="pod",
        cwd=directory,
        env={e["name"]: e.get("value", "t-tocsin-0") for e in container.get("env", [])},
    )
    web = ports[next(p["containerPort"] for p in container["ports"] if p["name"] == "web")]
    wait_for(
        f"{container['args'][0]} is ready",
        lambda: call(web, "GET", "/-/ready", timeout=2).status == 200,
        deadline=60,
    )
    return process, web


@pytest.mark.extended
@pytest.mark.parametrize("shape", [s for s in SHAPES if s != "sharded-bucket"])
def test_every_container_starts_with_its_arguments(shape):
    """The variant `roles` includes all containers of `sharded-bucket`."""
    documents = rendered(shape)
    for one in (document for document in documents if document["kind"] == "StatefulSet"):
        pod = one["spec"]["template"]["spec"]
        files = mounted_files(documents, pod)
        process, port = start(pod["containers"][0], files)

        headers = {}
        if shape == "roles":
            token = base64.b64decode(only(documents, "Secret", "t-tocsin-keys")["data"]["token"])
            headers["Authorization"] = "Bearer " + token.decode()
            assert call(port, "GET", "/metrics").status == 401
        assert call(port, "GET", "/metrics", headers=headers).status == 200

        if "/etc/tocsin/rules-kubernetes.yml" in files:
            wanted = (b"ScrapeFailing", b"TocsinClusterSplit")
            wait_for(
                "the default rules",
                lambda p=port, h=headers, w=wanted: all(
                    name in call(p, "GET", "/api/v1/rules", headers=h).body for name in w
                ),
                deadline=60,
            )
        assert process.stop() == 0, process.output()[-2000:]


def test_helm_roles_use_the_token_of_an_existing_secret():
    digest = hashlib.sha256(b"token").hexdigest()
    documents = rendered(
        "default",
        f"--set=keysSecret=mine,keysSecretTokenSha256={digest}",
        "--set=webConfig.access_control.tokens[0].name=grafana",
    )
    (secret,) = (d for d in documents if d["kind"] == "Secret" and "data" in d)
    web = yaml.safe_load(base64.b64decode(secret["data"]["web.yml"]))
    assert web["access_control"]["tokens"] == [
        {"name": "grafana"},
        {"name": "tocsin-chart", "sha256": digest, "roles": ["read"]},
    ]
    # Without trusted addresses, the replicas would reject each other's gRPC calls.
    assert not [a for a in container_of(documents)["args"] if "grpc" in a]


def test_helm_single_pod_serves_samples_to_later_replicas():
    """Without its samples, a new replica would page for a rule with absent_over_time()."""
    single, three = (container_of(rendered("default", f"--set=replicas={n}")) for n in (1, 3))
    assert single["ports"] == three["ports"]
    assert single["args"] == [a for a in three["args"] if not a.startswith("--cluster.peer=")]


def token_with_role(role):
    return {"name": "grafana", "sha256": "0" * 64, "roles": [role]}


def rule_file(expression, **group):
    rules = [{"alert": "A", "expr": expression}]
    return json.dumps({"groups": [{"name": "g", **group, "rules": rules}]})


def slack_config(**fields):
    return {"receivers": [{"name": "r", "slack_configs": [{"api_url": "http://a/", **fields}]}]}


def with_url_variable(**source):
    return {
        "config": slack_config(api_url="${URL}"),
        "extraArgs": ["--log.level=debug", "--config.expand-env"],
        "extraEnv": [{"name": "URL", **source}],
    }


def run_upgrade_hook(values):
    """Runs the hook's commands on its own files, as if the user's secrets and volumes were absent.
    Returns whether all succeeded, and their output."""
    hook = [d for d in all_documents(*set_json(values)) if is_upgrade_hook(d)]
    pod, directory = only(hook, "Job")["spec"]["template"]["spec"], scratch()
    pod["volumes"] = [v for v in pod["volumes"] if "secret" in v and "optional" not in v["secret"]]
    for path, text in mounted_files(hook, pod).items():
        os.makedirs(os.path.dirname(directory + path), exist_ok=True)
        with open(directory + path, "w", encoding="utf-8") as f:
            f.write(text)

    results = []
    for container in pod["containers"]:
        program, *arguments = container["command"]
        program = {"/usr/bin/tocsin": TOCSIN, "/usr/bin/tocsinctl": TOCSINCTL}[program]
        arguments = [re.sub("(^|(?<==))/", directory + "/", argument) for argument in arguments]
        env = {e["name"]: e["value"] for e in container.get("env", []) if "value" in e}
        results.append(run([program, *arguments], env=env))
    return not any(r.returncode for r in results), "".join(r.stdout + r.stderr for r in results)


@pytest.mark.parametrize(
    "values, named",
    [
        ({"files": {"rules-a.yml": rule_file("sum(up")}}, "rules-a.yml"),
        ({"files": {"rules-a.yml": rule_file("limitk(1, up)")}}, "limitk"),
        ({"config": {"rule_files": ["misspelled.yml"]}}, "misspelled.yml"),
        ({"config": {"scrape_configs": [{"job_name": "j", "scrape_timeout": "1m"}]}}, "timeout"),
        ({"config": {"route": {"receiver": "misspelled"}}}, "misspelled"),
        ({"config": {"templates": ["*.tmpl"]}, "files": {"a.tmpl": "{{"}}, "a.tmpl"),
        ({"config": slack_config(text='{{ template "misspelled" . }}')}, "misspelled"),
        ({"files": {"extensions.yml": "heartbeats: [{nme: a}]"}}, "nme"),
        ({"files": {"extensions.yml": "heartbeats: ["}}, "extensions.yml"),
        ({"webConfig": {"access_control": {"tokens": [token_with_role("silences")]}}}, "silences"),
        ({"ruler": {"files": {"global.yml": rule_file("sum(up")}}}, "global.yml"),
        ({"bucket": {"config": {"type": "S4"}}}, "S4"),
        (with_url_variable(value="no URL"), "api_url"),
    ],
)
def test_helm_upgrade_hook_rejects_invalid_files(values, named):
    succeeded, output = run_upgrade_hook(values)
    assert not succeeded and named in output, output


@pytest.mark.parametrize(
    "values, named",
    [
        ({"server": {"enabled": False}}, ["notifies-nobody"]),
        ({"files": {"unused.tmpl": "{{", "extensions.yml": "# Nothing yet."}}, []),
        ({"files": {"extensions.yml": "receivers: [{name: default}]"}}, []),
        ({"webConfig": {"access_control": {"tokens": [token_with_role("read")]}}}, []),
        (
            {
                "files": {"rules-a.yml": rule_file("limitk(1, up)")},
                "extraArgs": ["--enable-feature", "exemplar-storage,promql-experimental-functions"],
            },
            [],
        ),
        (
            {
                "shards": 2,
                "ruler": {"files": {"a.yml": rule_file("up", partial_response_strategy="warn")}},
                "bucket": {"config": {"type": "GCS", "config": {"bucket": "samples"}}},
            },
            [],
        ),
        ({"bucket": {"config": {"type": "GCS", "config": {"bucket": "$(BUCKET)"}}}}, []),
        (with_url_variable(value="http://a/"), []),
        (with_url_variable(valueFrom={"secretKeyRef": {"name": "s", "key": "k"}}), ["URL"]),
        (
            {
                "config": {
                    "rule_files": ["/mnt/team/rules.yml"],
                    "templates": ["/mnt/team/slack.tmpl"],
                    **slack_config(text='{{ template "team.text" . }}'),
                },
                "extraVolumes": [{"name": "team", "persistentVolumeClaim": {"claimName": "c"}}],
                "extraVolumeMounts": [{"name": "team", "mountPath": "/mnt/team"}],
            },
            ["/mnt/team/rules", "/mnt/team/slack.tmpl"],
        ),
    ],
)
def test_helm_upgrade_hook_accepts_valid_files_and_names_absent_ones(values, named):
    succeeded, output = run_upgrade_hook(values)
    assert succeeded and all(name in output for name in named), output


def test_helm_upgrade_hook_has_a_deadline_and_can_be_turned_off():
    assert only(all_documents(), "Job")["spec"]["activeDeadlineSeconds"] > 0
    assert not any(map(is_upgrade_hook, all_documents("--set=upgradeCheck.enabled=false")))


def test_helm_pod_settings_reach_the_pods_that_need_them():
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    apart = {"labelSelector": {"matchLabels": {"app.kubernetes.io/name": "tocsin"}}}
    values = {
        "query": {"enabled": True},
        "serviceAccount": {"annotations": {"role": "alerts"}},
        "podLabels": {"team": "ops", "app.kubernetes.io/instance": "other"},
        "priorityClassName": "high",
        "affinity": {"nodeAffinity": {required: {}}, "podAntiAffinity": {required: [apart]}},
        "topologySpreadConstraints": [{"topologyKey": "zone"}],
        "podSecurityContext": {"runAsUser": None, "runAsGroup": None, "fsGroup": None},
        "securityContext": {"privileged": False},
        "extraEnv": [{"name": "URL", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}}],
        "extraVolumes": [
            {"name": "claim", "persistentVolumeClaim": {"claimName": "c"}},
            {"name": "map", "configMap": {"name": "m"}},
        ],
        "extraVolumeMounts": [{"name": n, "mountPath": "/mnt/" + n} for n in ("claim", "map")],
    }
    documents = all_documents(*set_json(values))
    assert only(documents, "ServiceAccount", "t-tocsin")["metadata"]["annotations"] == {
        "role": "alerts"
    }
    sets = [only(documents, "StatefulSet", name)["spec"] for name in ("t-tocsin", "t-tocsin-query")]
    server, query = (one["template"] for one in sets)
    check, test = only(documents, "Job")["spec"]["template"], only(documents, "Pod")

    for pod in server, query, check, test:
        labels, spec = pod["metadata"]["labels"], pod["spec"]
        assert (labels["team"], labels["app.kubernetes.io/instance"]) == ("ops", "t")
        assert spec["priorityClassName"] == "high"
        assert "nodeAffinity" in spec["affinity"]
        assert (spec["affinity"] == values["affinity"]) == (pod is server)
        assert set(spec["securityContext"]) == {"runAsNonRoot", "seccompProfile"}
        assert {"privileged", "capabilities"} <= set(spec["containers"][0]["securityContext"])

    for one in sets:
        spec = one["template"]["spec"]
        assert spec["topologySpreadConstraints"][0]["labelSelector"] == one["selector"]
        assert spec["volumes"][-2:] == values["extraVolumes"]
        assert spec["containers"][0]["volumeMounts"][-2:] == values["extraVolumeMounts"]
        assert spec["containers"][0]["env"][-1:] == values["extraEnv"]

    # A hook must start although every node has a server, and the user's objects do not exist yet.
    for pod in check, test:
        assert list(pod["spec"]["affinity"]) == ["nodeAffinity"]
        assert "topologySpreadConstraints" not in pod["spec"]
        assert pod["metadata"]["labels"]["app.kubernetes.io/name"] != "tocsin"
    assert "claim" not in json.dumps(check)
    assert check["spec"]["volumes"][-1]["configMap"] == {"name": "m", "optional": True}
    assert check["spec"]["containers"][0]["env"][-1]["valueFrom"]["secretKeyRef"]["optional"]


def test_helm_ingress_reaches_the_service_and_warns_without_roles():
    (rule,) = only(rendered("single"), "Ingress")["spec"]["rules"]
    (path,) = rule["http"]["paths"]
    assert (rule["host"], path["path"]) == ("ops.example.com", "/")
    assert path["backend"]["service"] == {"name": "t-tocsin", "port": {"name": "web"}}

    for roles in [], ["--set=webConfig.access_control.users[0].name=a"]:
        code, out, err = dry_run_in_cluster({}, *SHAPES["single"], *roles)
        assert code == 0 and ("WARNING: The ingress" in out) == (not roles), err


def test_helm_loads_an_extensions_file_only_if_there_is_one():
    for files in {}, {"extensions.yml": "heartbeats: []"}:
        documents = all_documents(f"--set-json=files={json.dumps(files)}")
        pod = only(documents, "StatefulSet")["spec"]["template"]["spec"]
        path = "/etc/tocsin/extensions.yml"
        assert (f"--config.extensions-file={path}" in pod["containers"][0]["args"]) == bool(files)
        assert mounted_files(documents, pod).get(path) == files.get("extensions.yml")


def test_helm_alerts_lose_only_the_labels_of_their_pod():
    """The labels replica and shard are removed only if they have the pod's own values. The test
    applies the alert relabeling to scrape targets, whose labels the API shows."""
    config = config_of(rendered("sharded-bucket"), "t-tocsin-shard-1")
    job = {"job_name": "j", "relabel_configs": config["alerting"]["alert_relabel_configs"]}
    job["relabel_configs"] = [
        {"action": "labelmap", "regex": "__meta_kubernetes_(.+)"},
        *job["relabel_configs"],
    ]
    targets = targets_after_relabeling(
        job,
        [
            ("127.0.0.1:1", {"replica": "t-tocsin-shard-1-0", "shard": "1"}),
            ("127.0.0.2:1", {"replica": "db-a", "shard": "users"}),
        ],
    )
    assert sorted((t["labels"].get("replica", ""), t["labels"].get("shard")) for t in targets) == [
        ("", None),
        ("db-a", "users"),
    ]


def test_helm_notifications_link_to_the_external_url():
    assert (
        "--web.external-url=https://ops.example.com/alerts"
        in container_of(rendered("single"))["args"]
    )


def targets_after_relabeling(job, discovered):
    """Returns the active targets of a job whose discovery finds the given (address, meta labels)."""
    job = {key: value for key, value in job.items() if key != "kubernetes_sd_configs"}
    job["static_configs"] = [
        {"targets": [address], "labels": {"__meta_kubernetes_" + k: v for k, v in meta.items()}}
        for address, meta in discovered
    ]
    config = {"route": {"receiver": "r"}, "receivers": [{"name": "r"}], "scrape_configs": [job]}
    server = Server(json.dumps(config), extra=["--storage.tsdb.path=" + scratch()])
    return wait_for(
        "targets",
        lambda: get_json(server.port, "/api/v1/targets")["data"]["activeTargets"],
        deadline=30,
    )


def annotated_pod(ip, name, phase="Running", scrape="true"):
    return f"[{ip}]:80" if ":" in ip else ip, {
        "namespace": "shop",
        "pod_ip": ip,
        "pod_name": name,
        "pod_phase": phase,
        "pod_annotation_prometheus_io_scrape": scrape,
        "pod_annotation_prometheus_io_port": "1",
        "pod_annotation_prometheus_io_path": "/stats",
    }


def test_helm_running_pods_are_scraped_by_annotation_and_name():
    targets = targets_after_relabeling(
        jobs_of(config_of(rendered("default")))["pods"],
        [
            annotated_pod("127.0.0.1", "four"),
            annotated_pod("::1", "six"),
            annotated_pod("127.0.0.2", "finished", phase="Succeeded"),
            annotated_pod("127.0.0.3", "declined", scrape="false"),
        ],
    )
    assert sorted(
        (t["scrapeUrl"], t["labels"]["namespace"], t["labels"]["pod"]) for t in targets
    ) == [
        ("http://127.0.0.1:1/stats", "shop", "four"),
        ("http://[::1]:1/stats", "shop", "six"),
    ]


def test_helm_shards_divide_the_targets_and_form_one_cluster():
    documents = rendered("sharded-remote-write", "--set=config.scrape_configs[0].job_name=mine")
    shards = ["t-tocsin", "t-tocsin-shard-1"]
    jobs = [jobs_of(config_of(documents, name)) for name in shards]
    pods = [annotated_pod(f"127.0.0.{n}", f"pod-{n}") for n in range(1, 21)]
    for name in ("pods", "mine"):
        found = [t["scrapeUrl"] for j in jobs for t in targets_after_relabeling(j[name], pods)]
        assert len(found) == len(set(found)) == len(pods), name

    # Each shard peers with all pods, and scrapes the pods of the other shard.
    hosts = [[f"{name}-{n}.t-tocsin-mesh" for n in range(2)] for name in shards]
    for index, name in enumerate(shards):
        pod = only(documents, "StatefulSet", name)["spec"]["template"]["spec"]
        peers = [a for a in pod["containers"][0]["args"] if a.startswith("--cluster.peer=")]
        assert peers == [f"--cluster.peer={host}:9094" for host in hosts[0] + hosts[1]]
        assert {"name": "SHARD", "value": str(index)} in pod["containers"][0]["env"]
        assert ("--cluster.shard=1" in pod["containers"][0]["args"]) == (index == 1)
        assert jobs[index]["tocsin"]["static_configs"] == [
            {"targets": [host + ":9093" for host in hosts[1 - index]]}
        ]


@pytest.mark.parametrize(
    "shape, topology",
    [("sharded-bucket", "with-querier.yml"), ("sharded-remote-write", "with-remote-write.yml")],
)
def test_helm_shards_agree_with_the_scale_out_examples(shape, topology):
    """scale_out_test.py runs the examples against the real backends, which also covers the chart as
    long as both have the same settings.
    """

    def example(name):
        with open(os.path.join(ROOT, "config", "scale-out", name), encoding="utf-8") as f:
            return yaml.safe_load(f.read().replace("${REPLICA}", "${POD_NAME}"))

    def remote_write_of(config):
        return [entry["headers"] for entry in config.get("remote_write", [])]

    documents = rendered(shape, "--set=config.scrape_configs[0].job_name=mine")
    expected = example(topology)
    for shard, name in enumerate(["t-tocsin", "t-tocsin-shard-1"]):
        config = config_of(documents, name)
        assert config["global"]["external_labels"] == expected["global"]["external_labels"]
        # The examples remove the replica label with a flag, and serve both topologies.
        steps = example(f"shard-{shard}.yml")["alerting"]["alert_relabel_configs"]
        external = config["global"]["external_labels"]
        assert {
            step["target_label"]: step
            for step in config["alerting"]["alert_relabel_configs"]
            if external[step["target_label"]] != "${POD_NAME}"
        } == {step["target_label"]: step for step in steps if "$" in external[step["target_label"]]}
        assert remote_write_of(config) == remote_write_of(expected)

        (job,) = example(f"shard-{shard}.yml")["scrape_configs"]
        assert jobs_of(config)["mine"]["relabel_configs"] == job["relabel_configs"]
