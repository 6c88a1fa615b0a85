"""Tests the Helm chart and the overlays in each variant: they render, their parts are consistent,
and every container starts with its arguments and configuration. Requires helm, which ./dev setup
installs from conda-forge.
"""

import functools
import json
import os
import re
import shutil

import deploy_test
from deploy_test import Reader, only
from harness import (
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
    skip_missing,
    wait_for,
)

CHART = os.path.join(ROOT, "deploy", "helm", "tocsin")
SHAPES = {
    "alerts": [],
    "single": ["--set", "replicas=1,externalURL=https://ops.example.com/alerts"],
}
for _name in ("both", "bucket"):
    SHAPES[_name] = ["-f", os.path.join(ROOT, "deploy", "helm", "shapes", _name + ".yaml")]
OVERLAYS = ["overlays/both", "overlays/bucket"]


def helm(*argv):
    program = shutil.which(
        "helm", path=os.environ["PATH"] + ":" + os.path.join(ROOT, "build", "helm", "bin")
    )
    if not program or not shutil.which("kubectl"):
        skip_missing("helm or kubectl")
    code, out, err = run([program, *argv], env={"HOME": scratch()})
    assert code == 0, err
    return out


@functools.cache
def rendered(shape, *more):
    """Renders a variant. kubectl rewrites helm's output in the YAML style that Reader parses."""
    if shape in OVERLAYS:
        return deploy_test.rendered(shape)
    directory = scratch()
    for name, text in (
        ("all.yaml", helm("template", "t", CHART, *SHAPES[shape], *more)),
        ("kustomization.yaml", "resources: [all.yaml]\n"),
    ):
        with open(os.path.join(directory, name), "w", encoding="utf-8") as f:
            f.write(text)
    code, out, err = run(["kubectl", "kustomize", directory], env={"HOME": scratch()})
    assert code == 0, err
    return [Reader(part).block(0) for part in re.split(r"^---$", out, flags=re.M)]


def test_helm_chart_is_valid_in_every_variant():
    for shape, values in SHAPES.items():
        assert "0 chart(s) failed" in helm("lint", CHART, *values), shape


def test_helm_mounts_and_selectors_resolve():
    for shape in [*SHAPES, *OVERLAYS]:
        documents = rendered(shape)
        made = {(d["kind"], d["metadata"]["name"]) for d in documents}
        sets = [d for d in documents if d["kind"] == "StatefulSet"]
        assert len(sets) == (4 if shape.endswith("bucket") else 1)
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
        for service in (d for d in documents if d["kind"] == "Service"):
            chosen = [
                s
                for s in sets
                if service["spec"]["selector"].items()
                <= s["spec"]["template"]["metadata"]["labels"].items()
            ]
            assert len(chosen) == 1, service["metadata"]["name"]
            ports = {
                p["name"] for p in chosen[0]["spec"]["template"]["spec"]["containers"][0]["ports"]
            }
            assert {p["targetPort"] for p in service["spec"]["ports"]} <= ports


def test_helm_defaults_are_not_merged_into_user_values():
    documents = rendered("alerts", "--set", "config.route.receiver=r,config.receivers[0].name=r")
    assert Reader(only(documents, "ConfigMap")["data"]["tocsin.yml"]).block(0) == {
        "route": {"receiver": "r"},
        "receivers": [{"name": "r"}],
    }
    assert "limits" not in deploy_test.container_of(rendered("both"))["resources"]


def start(container, files):
    """Runs the container's command with local directories and addresses until it is ready."""
    ports, directory = {}, scratch()
    for path, text in files.items():
        os.makedirs(os.path.dirname(directory + path), exist_ok=True)
        with open(directory + path, "w", encoding="utf-8") as f:
            f.write(text)

    def here(argument):
        argument = (
            re.sub(r"=(/(?:data|etc|run)/)", lambda m: "=" + directory + m[1], argument)
            .replace("=/data", f"={directory}/data")
            .replace("[$(POD_IP)]", "127.0.0.1")
        )
        if "peer=" in argument or "endpoint=" in argument:
            return argument
        return re.sub(
            r"=[\d.]*:(\d+)$",
            lambda m: "=127.0.0.1:%d" % ports.setdefault(int(m[1]), free_port()),
            argument,
        )

    os.makedirs(directory + "/data", exist_ok=True)
    process = Process(
        [TOCSIN, *(here(a) for a in container["args"])],
        name="pod",
        cwd=directory,
        env={"POD_NAME": "t-tocsin-0"},
    )
    web = ports[next(p["containerPort"] for p in container["ports"] if p["name"] == "web")]
    wait_for(
        f"{container['args'][0]} is ready",
        lambda: call(web, "GET", "/-/ready", timeout=2)[0] == 200,
        30,
    )
    assert process.stop() == 0, process.output()[-2000:]


def test_every_helm_container_starts_with_its_arguments():
    bucket = scratch()
    for shape in [*SHAPES, *OVERLAYS]:
        documents = rendered(shape)
        config = only(documents, "ConfigMap")["data"]
        code, out, err = run([TOCSINCTL, "check-config"], stdin=config["tocsin.yml"])
        assert code == 0, out + err
        files = {"/etc/tocsin/" + name: text for name, text in config.items()}
        files["/run/keys/gossip.keys"] = "A" * 43 + "=\n"
        files["/run/bucket/objstore.yml"] = "{type: FILESYSTEM, config: {directory: %s}}\n" % bucket
        for one in (d for d in documents if d["kind"] == "StatefulSet"):
            start(one["spec"]["template"]["spec"]["containers"][0], files)


def test_helm_notifications_link_to_the_external_url():
    assert (
        "--web.external-url=https://ops.example.com/alerts"
        in deploy_test.container_of(rendered("single"))["args"]
    )


def test_helm_running_pods_are_scraped_by_annotation_and_name():
    pods = [
        {
            "targets": [f"127.0.0.{n}"],
            "labels": {
                "__meta_kubernetes_" + name: value
                for name, value in {
                    "namespace": "shop",
                    "pod_name": phase,
                    "pod_phase": phase,
                    "pod_annotation_prometheus_io_scrape": "true",
                    "pod_annotation_prometheus_io_port": "1",
                    "pod_annotation_prometheus_io_path": "/stats",
                }.items()
            },
        }
        for n, phase in ((1, "Running"), (2, "Succeeded"))
    ]
    texts = [
        only(rendered(shape), "ConfigMap")["data"]["tocsin.yml"]
        for shape in ("both", "bucket", "overlays/both")
    ]
    for s in [
        Server(
            re.sub(
                r"kubernetes_sd_configs:.*?role: pod( }])?",
                "static_configs: " + json.dumps(pods),
                text,
                flags=re.S,
            ),
            extra=["--storage.tsdb.path=" + scratch()],
        )
        for text in texts
    ]:
        targets = wait_for(
            "targets", lambda s=s: get_json(s.port, "/api/v1/targets")["data"]["activeTargets"], 30
        )
        assert [
            (t["scrapeUrl"], t["labels"].get("namespace"), t["labels"].get("pod")) for t in targets
        ] == [("http://127.0.0.1:1/stats", "shop", "Running")]
