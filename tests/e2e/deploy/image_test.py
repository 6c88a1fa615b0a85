"""Builds deploy/Dockerfile with podman and runs the images. No registry is contacted: a freshly
bootstrapped Debian replaces debian:13-slim and uses this machine's CA certificates, and this
machine's micromamba replaces the image of that program.
The layers are cached in build/systems.
"""

import contextlib
import functools
import json
import os
import ssl
import subprocess
import sys
import tarfile

import pytest

from harness.deploy_lib import IMAGE_BYTES_MAX
from harness.docs_lib import blocks
from harness.base import ROOT, TOCSINCTL, Sink, require_program, run, scratch, wait_for
from harness.net_lib import Network, enter
from harness.systems_lib import APART, KEPT, System, fresh

pytestmark = [pytest.mark.release, pytest.mark.long]

NET = "10.213.24"
BASE = "localhost/debian:13-slim"
MICROMAMBA = "localhost/mambaorg/micromamba:2"
HOME = os.path.join(KEPT, "podman")
SETTINGS = {
    "CONTAINERS_STORAGE_CONF": f'[storage]\ndriver = "overlay"\ngraphroot = "{HOME}/layers"\nrunroot = "/run/storage"\n',
    "CONTAINERS_CONF": '[containers]\ncgroups = "disabled"\ndefault_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]\n'
    '[engine]\nruntime = "crun"\ncgroup_manager = "cgroupfs"\nevents_logger = "none"\nlock_type = "file"\n'
    '[network]\nnetwork_config_dir = "/run/networks"\n',
}


def in_private_namespaces(test):
    """Runs the test in a second pytest process that has its own cgroup, PID and mount namespaces."""

    @functools.wraps(test)
    def wrapper():
        if "TOCSIN_PRIVATE_NAMESPACES" in os.environ:
            return test()
        for program in ("podman", "podman-compose", "crun"):
            require_program(program)
        if run([*APART, "true"]).returncode != 0:
            pytest.skip("cgroup namespaces need root")
        code, out, err = run(
            [*APART, sys.executable, "-m", "pytest", f"{__file__}::{test.__name__}"],
            env={"TOCSIN_PRIVATE_NAMESPACES": "1"},
            timeout=3600,
        )
        assert code == 0 and "1 passed" in out, out + err

    return wrapper


def must(*argv, **how):
    done = subprocess.run(argv, capture_output=True, text=True, timeout=3000, **how)
    assert done.returncode == 0, f"{argv}: {done.stdout[-2000:]}{done.stderr[-2000:]}"
    return done.stdout


podman = functools.partial(must, "podman")


@functools.cache
def builder():
    """Sets up podman and returns the arguments that build the Dockerfile."""
    debian = fresh("debian_13")
    for variable, text in SETTINGS.items():
        System("/run/").write(variable, text)
        os.environ[variable] = "/run/" + variable
    if run(["podman", "image", "exists", BASE]).returncode != 0:
        with subprocess.Popen(["tar", "-C", debian.root, "-c", "."], stdout=subprocess.PIPE) as tar:
            podman(
                "import",
                "--change=ENV SSL_CERT_FILE=/authorities.pem",
                "--change=ENV MAMBA_SSL_VERIFY=/authorities.pem",
                "-",
                BASE,
                stdin=tar.stdout,
            )
    if run(["podman", "image", "exists", MICROMAMBA]).returncode != 0:
        archive = os.path.join(scratch(), "micromamba.tar")
        with tarfile.open(archive, "w", dereference=True) as tar:
            tar.add(require_program("micromamba"), "bin/micromamba")
        podman("import", archive, MICROMAMBA)
    authorities = os.path.realpath(ssl.get_default_verify_paths().cafile)
    return [
        "build",
        "-f",
        "deploy/Dockerfile",
        "--format=docker",
        "--pull=never",
        "--isolation=chroot",
        "--build-arg=REVISION=0123abc",
        f"--volume={authorities}:/authorities.pem:ro",
    ]


@functools.cache
def image(tag, *options):
    podman(*builder(), *options, "-t", tag, ".", cwd=ROOT)
    return tag


@contextlib.contextmanager
def container(tag, port, *options):
    """Runs the image with its default command and minimal privileges. Yields its `docker exec`."""
    net = Network(NET, 1)  # Like upstream, tocsin needs a private address.
    name = podman(
        "run",
        "--detach",
        "--network=host",
        "--read-only",
        "--read-only-tmpfs=false",
        "--cap-drop=all",
        *options,
        tag,
        preexec_fn=lambda: enter(net.spaces[0]),
    ).strip()
    try:
        execute = functools.partial(podman, "exec", name)
        wait_for(
            "ready",
            lambda: execute("tocsinctl", "check", "ready", f"--url=localhost:{port}") is not None,
            deadline=60,
            every=0.5,
        )
        yield execute
        podman("stop", "--time=60", name)
        assert podman("inspect", "--format={{.State.ExitCode}}", name) == "0\n"
        output = run(["podman", "logs", name]).stderr
        assert "landlock=true seccomp=true" in output, output
    except AssertionError:
        print(run(["podman", "logs", name]).stderr[-2000:])
        raise
    finally:
        podman("rm", "--force", "--volumes", name)
        net.close()


@in_private_namespaces
def test_dockerfile_builds_a_small_working_image():
    for tag, port, tool in (
        (image("tocsin:0.1.0"), 9093, "amtool"),
        (image("tocsin:prometheus", "--target=prometheus"), 9090, "promtool"),
    ):
        output = json.loads(podman("inspect", tag))[0]
        print(f"     {tag}: {output['Size'] / 1e6:.2f} MB")
        assert output["Size"] < IMAGE_BYTES_MAX
        assert output["Labels"]["org.opencontainers.image.revision"] == "0123abc"
        for user in ([], ["--user=1000:2000"]):
            with container(tag, port, *user) as execute:
                assert "0123abc" in execute(tool, "--version")
                assert "assets/main" in execute("sh", "-c", f"wget -q -O - localhost:{port}/")


@in_private_namespaces
def test_documented_compose_file_notifies_and_keeps_silences():
    image("tocsin:0.1.0")
    with contextlib.closing(Network(NET, 1)) as net:
        project, sink = System(scratch()), Sink(host=NET + ".1")
        project.write(
            "/compose.yaml", blocks(os.path.join(ROOT, "docs", "install", "README.md"), "yaml")[0]
        )
        project.write(
            "/config.yml",
            f"route: {{receiver: r, group_wait: 0s}}\nreceivers: [{{name: r, webhook_configs: [{{url: '{sink.url}'}}]}}]\n",
        )
        on_host = functools.partial(must, cwd=project.root, preexec_fn=lambda: enter(net.spaces[0]))
        compose = functools.partial(on_host, "podman-compose", "-p", "page")
        amtool = functools.partial(
            podman,
            "exec",
            "page_alertmanager_1",
            "amtool",
            "--alertmanager.url=http://localhost:9093",
        )

        def up():
            compose("up", "--detach")
            wait_for(
                "healthy",
                lambda: podman("healthcheck", "run", "page_alertmanager_1") == "",
                deadline=60,
                every=0.5,
            )

        try:
            up()
            on_host(
                os.path.abspath(TOCSINCTL),
                "--alertmanager.url=http://127.0.0.1:9093",
                "alert",
                "add",
                "DiskFull",
            )
            wait_for("a notification", sink.bodies, deadline=120)
            made = amtool("silence", "add", "DiskFull", "-c", "x")
            compose("down")
            up()
            assert amtool("silence", "query", "-q") == made
        finally:
            compose("down")
            podman("volume", "rm", "--force", "page_data")


@in_private_namespaces
def test_compose_cluster_notifies_once_and_reports_a_killed_replica():
    image("tocsin:0.1.0")
    with contextlib.closing(Network(NET, 1)) as net:
        on_host = functools.partial(must, cwd=ROOT, preexec_fn=lambda: enter(net.spaces[0]))
        compose = functools.partial(
            on_host, "podman-compose", "-p", "example", "-f", "deploy/compose/compose.yaml"
        )

        def notified(name):
            output = podman("logs", "example_receiver_1")
            return output.count(f'NOTIFICATION  firing  alertname="{name}"')

        try:
            compose("up", "--detach")
            wait_for("the first notification", lambda: notified("Welcome"), deadline=120, every=2)
            assert not notified("ReplicaDown")
            on_host("podman", "kill", "tocsin-1")
            wait_for("the second one", lambda: notified("ReplicaDown"), deadline=120, every=2)
            assert notified("Welcome") == 1
        finally:
            compose("down", "--volumes")


@in_private_namespaces
def test_shell_less_image_is_probed_and_debug_image_has_shell():
    with container(image("tocsin:bare", "--build-arg=TOOLS="), 9093) as execute:
        execute("tocsinctl", "check", "healthy", "--url=localhost:9093")
    assert sorted(os.listdir(podman("image", "mount", "tocsin:bare").strip() + "/bin")) == [
        "alertmanager",
        "amtool",
        "prometheus",
        "promtool",
    ]

    with container(image("tocsin:debug", "--build-arg=TOOLS=", "--target=debug"), 9093) as execute:
        # This works only for a process that can be inspected.
        execute("sh", "-c", "strings /proc/1/exe | grep -qF .debug_line")
