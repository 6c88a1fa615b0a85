"""Tests that a release is complete and works without the host's libraries.

`./dev release` runs this file last, with TOCSIN_DIST set; an archive for another architecture then
runs under qemu. Without TOCSIN_DIST, each format is packed from the current build when a test first
needs it.
"""

import ctypes
import errno
import functools
import glob
import gzip
import json
import os
import platform
import re
import shutil
import socket
import ssl
import subprocess
import tarfile
from pathlib import Path

import pytest

from harness.deploy_lib import (
    DIST,
    NATIVE,
    artifacts,
    make,
    package,
    release,
    run_helm,
    stage,
    sums,
)
from harness.base import (
    ROOT,
    TOCSIN,
    Process,
    Sink,
    call,
    free_port,
    get_json,
    require_program,
    run,
    scratch,
    skip_missing,
    wait_for,
)
from harness.http_lib import HttpHandler, HttpServer
from harness.kafka_lib import Kafka
from harness.local_servers import Authority
from harness.net_lib import Resolver, need_own_mounts
from harness.systems_lib import System

pytestmark = [pytest.mark.extended, pytest.mark.release]

PROCESSORS = {"amd64": "x86_64", "arm64": "aarch64"}
CONFIG = """
route: {{receiver: hook, group_by: [alertname], group_wait: 0s}}
receivers: [{{name: hook, webhook_configs: [{{url: "{url}"}}]}}]
global: {{scrape_interval: 2s, evaluation_interval: 1s}}
scrape_configs: [{{job_name: größe, static_configs: [{{targets: ["127.0.0.1:{port}"]}}]}}]
rule_files: [{rules}]
"""
RULES = """groups: [{name: g, rules: [{alert: Seen, expr: 'up{job=~"gr.(ß|ss)e"}', annotations: {a: "{{ $labels.job | toUpper }}"}}]}]"""


def output_of(*argv, **options):
    code, out, err = run(argv, timeout=300, **options)
    assert code == 0, out + err
    return out


@functools.cache
def unpacked():
    """Unpacks the archives and returns {architecture: directory}."""
    found = {}
    for path in artifacts("archive", ".tar.gz"):
        architecture = path.removesuffix(".tar.gz").rpartition("-")[2]
        found[architecture] = scratch()
        output_of("tar", "-C", found[architecture], "--strip-components=1", "-xzf", path)
    return found


@pytest.mark.long
@pytest.mark.skipif(bool(DIST), reason="the archives were made outside this test")
def test_packing_a_release_twice_gives_the_same_bytes():
    assert sums(make("archive,deb,rpm,image")) == sums(make("archive,deb,rpm,image"))


def test_release_without_the_web_ui_is_an_error():
    build, out = scratch(), scratch()
    Path(build, "release.env").write_text("web_ui='no'\n", "utf-8")
    code, _, err = run([ROOT + "/tools/release", out, build], env={"SOURCE_DATE_EPOCH": "1"})
    assert code == 1 and "no web UI" in err and not os.listdir(out), err


def test_checksums_match_and_each_archive_has_a_package():
    for formats in ("archive", "deb"):
        output_of("sha256sum", "-c", "SHA256SUMS", cwd=release(formats))
    for architecture in unpacked():
        fields = output_of("dpkg-deb", "-f", *artifacts("deb", f"_{architecture}.deb"))
        assert f"Architecture: {architecture}\n" in fields, fields
        assert "\nDepends: tzdata, ca-certificates\n" in fields, fields
        assert "\nRecommends: procps, tzdata-legacy\n" in fields, fields


def test_debian_package_contains_the_expected_files():
    root = scratch()
    output_of("dpkg-deb", "--raw-extract", package(), root)
    for name in (
        "usr/bin/tocsin",
        "usr/bin/tocsinctl",
        "usr/lib/systemd/system/tocsin.service",
        "etc/tocsin/tocsin.yml",
        "etc/default/tocsin",
        "usr/sbin/tocsin-takeover",
        "usr/libexec/tocsin/restart",
        "usr/share/doc/tocsin/starter/config/jobs.yml",
        "usr/share/doc/tocsin/starter/config/rules/hosts.yml",
        "usr/share/doc/tocsin/starter/tests/rules.yml",
        "usr/share/bash-completion/completions/tocsinctl",
        "usr/share/fish/vendor_completions.d/tocsinctl.fish",
        "usr/share/zsh/vendor-completions/_tocsinctl",
        "usr/share/doc/tocsin/manual/guides/operate.md",
        "usr/share/doc/tocsin/manual/schemas/config.json",
        "usr/share/doc/tocsin/copyright",
        "usr/share/doc/tocsin/changelog.gz",
    ):
        assert os.path.isfile(os.path.join(root, name)), name

    for program in ("tocsin", "tocsinctl"):
        with gzip.open(
            os.path.join(root, f"usr/share/man/man1/{program}.1.gz"), "rt", encoding="utf-8"
        ) as page:
            assert page.readline().startswith(f".TH {program} 1")
    conffiles = Path(root, "DEBIAN/conffiles").read_text("utf-8")
    assert conffiles.split() == ["/etc/default/tocsin", "/etc/tocsin/tocsin.yml"]

    for script in ("postinst", "prerm"):
        output_of("sh", "-n", f"{root}/DEBIAN/{script}")


def test_packaged_manual_has_the_pages_and_examples_that_it_names():
    root = scratch()
    output_of("dpkg-deb", "--extract", package(), root)
    doc = Path(root, "usr/share/doc/tocsin")
    pages = [doc / name for name in ("README.md", "CHANGELOG.md", "SECURITY.md")]
    pages += [page for page in doc.glob("docs/**/*.md") if "developers" not in page.parts]

    named = set()
    for page in pages:
        text = page.read_text("utf-8")
        named |= {page.parent / link for link in re.findall(r"\]\(([\w./-]+)[#)]", text)}
        named |= {doc / path for path in re.findall(r"`((?:config|deploy)/[\w./-]+)`", text)}
    # The chart is a file of the release. Compose and kustomize use a checkout.
    elsewhere = [doc / "deploy" / name for name in ("helm/tocsin", "compose", "kubernetes")]
    assert doc / "config/on-call.tmpl" in named
    assert not [p for p in named if not p.exists() and not any(map(p.is_relative_to, elsewhere))]


@pytest.mark.long
def test_packaged_chart_equals_its_source():
    charts = (*artifacts("archive", ".tgz"), ROOT + "/deploy/helm/tocsin")
    packaged, source = (run_helm("show", "all", chart) for chart in charts)
    assert packaged[:2] == (0, source[1]), packaged[2]
    code, out, err = run_helm("template", charts[0], "--set=image.repository=tocsin")
    assert code == 0 and "kind: StatefulSet" in out, err


def test_release_archive_contains_every_library():
    for architecture, root in unpacked().items():
        files = [root + "/libexec/tocsin", *glob.glob(root + "/lib/tocsin/*.so*")]
        headers = output_of("readelf", "-dlW", *files)
        needed = set(re.findall(r"\(NEEDED\).*\[(.*)\]", headers))
        assert "libc.so.6" in needed
        assert needed <= set(os.listdir(root + "/lib/tocsin"))
        assert "INTERP" not in output_of("readelf", "-l", root + "/bin/tocsin")
        if architecture == "arm64":  # Some arm64 kernels use 64 KiB pages.
            assert set(re.findall(r"LOAD .* (\w+)$", headers, re.M)) == {"0x10000"}


def test_bill_of_materials_lists_libraries_and_licenses():
    for architecture, root in unpacked().items():
        document = Path(*artifacts("archive", f"{architecture}.cdx.json")).read_bytes()
        parts = {part["name"]: part for part in json.loads(document)["components"]}
        assert f"arch={architecture}" in parts["librdkafka1"]["purl"]
        licenses = {entry["license"]["name"] for entry in parts["libc6"]["licenses"]}
        assert licenses & {"LGPL-2.1", "LGPL-2.1+"}  # Debian 12 and 13 name it differently.
        assert parts["preact"]["licenses"] == [{"license": {"name": "MIT"}}]
        for text in ("libc6", "common-licenses/LGPL-2.1", "npm/preact/LICENSE"):
            assert Path(root, "lib/tocsin/licenses", text).is_file()


def glibc_version():
    """Returns the version of the build machine's glibc, which a native release bundles."""
    return output_of("dpkg-query", "-W", "-f", "${Version}", f"libc6:{NATIVE}")


def test_debian_package_declares_bundled_sources():
    """The format is that of the Debian Policy Manual, section 7.8."""
    sources = output_of("dpkg-deb", "-f", package(), "Built-Using").strip().split(", ")
    assert f"glibc (= {glibc_version()})" in sources
    assert {"openssl", "curl", "librdkafka"} <= {source.split()[0] for source in sources}


@pytest.mark.long
def test_rpm_declares_bundled_sources():
    query = [require_program("rpm"), "--query", "--provides", "--package"]
    provides = output_of(*query, *artifacts("rpm", f".{platform.machine()}.rpm"))
    assert f"bundled(glibc) = {glibc_version()}\n" in provides
    assert "bundled(openssl)" in provides


def test_version_lists_bundled_packages_only_on_request():
    program = unpacked()[NATIVE] + "/bin/tocsin"
    brief = output_of(program, "--version")
    full = output_of(program, "--version", "--log.level=debug")
    assert full.startswith(brief) and "bundled" not in brief
    assert ["libc6", glibc_version()] in [line.split() for line in full.splitlines()]


@pytest.mark.skipif(bool(DIST), reason="needs a build that is not packed")
def test_version_of_a_plain_build_lists_no_packages():
    assert "system's libraries" in output_of(TOCSIN, "--version", "--log.level=debug")


@pytest.mark.long
def test_scanner_finds_every_debian_package_of_the_image():
    syft = shutil.which("syft", path=f"{os.environ['PATH']}:{ROOT}/build/syft/bin")
    if not syft:
        skip_missing("syft")
    require_program("umoci")
    for image in artifacts("image", "64.oci.tar"):
        settings = {"SYFT_CHECK_FOR_APP_UPDATE": "false", "HOME": scratch()}
        report = json.loads(output_of(syft, "oci-archive:" + image, "-o", "json", env=settings))
        assert report["distro"]["versionID"] == platform.freedesktop_os_release()["VERSION_ID"]

        bill = json.loads(Path(image).with_suffix(".cdx.json").read_bytes())["components"]
        bundled = {p["name"]: p["version"] for p in bill if p["bom-ref"].startswith("pkg:deb/")}
        assert "binary" not in {p["type"] for p in report["artifacts"]}
        # Syft also reports the source package that some libraries name in an ELF note.
        found = {p["name"]: p for p in report["artifacts"] if p["foundBy"] == "dpkg-db-cataloger"}
        assert {name: p["version"] for name, p in found.items()} == bundled
        assert found["libc6"]["metadata"]["source"] == "glibc"
        assert "busybox" in found


def archive_command(architecture, path):
    """Returns the command that runs an archive's launcher, or a link to it.

    qemu does not emulate the programs that its guest starts. For another architecture, the result is
    therefore the command that the launcher tries to execute, according to qemu's trace.
    """
    if architecture == NATIVE:
        return [path]
    qemu = "qemu-" + PROCESSORS[architecture]
    trace = run([qemu, "-strace", path, "--version"]).stderr
    execve = re.search(r"execve\((.*?)\}", trace)[1]
    loader, argv0, *arguments = re.findall(r'"(.*?)"', execve)
    return [qemu, "-0", argv0, loader, *arguments[:-1]]


def test_release_binary_notifies_and_keeps_silence_after_kill():
    """Runs each archive's server through a link named alertmanager. It scrapes itself as the job
    "größe". A rule matches that name by regex and converts it to uppercase, which exercises the
    bundled Unicode support. A silence must then survive SIGKILL."""
    for architecture, root in unpacked().items():
        sink, port, directory = Sink(), free_port(), scratch()
        for name, text in (
            ("c.yml", CONFIG.format(url=sink.url, port=port, rules="r.yml")),
            ("r.yml", RULES),
        ):
            with open(os.path.join(directory, name), "w", encoding="utf-8") as f:
                f.write(text)
        ctl = [
            *archive_command(architecture, root + "/bin/tocsinctl"),
            f"--alertmanager.url=http://127.0.0.1:{port}",
        ]
        os.symlink(root + "/bin/tocsin", directory + "/alertmanager")
        argv = [
            *archive_command(architecture, directory + "/alertmanager"),
            "--config.file=c.yml",
            f"--web.listen-address=127.0.0.1:{port}",
            "--cluster.listen-address=",
        ]
        assert f"linux/{architecture}" in run([*ctl, "--version"]).stdout
        server = Process(argv, cwd=directory)
        assert wait_for("a notification", sink.bodies, deadline=120)[0]["commonAnnotations"] == {
            "a": "GRÖßE"
        }
        assert b"assets/main" in call(port, "GET", "/").body
        assert Path(f"/proc/{server.pid}/comm").read_bytes() == b"alertmanager\n"
        if architecture == NATIVE:  # pidof compares the first word.
            assert Path(f"/proc/{server.pid}/cmdline").read_text("utf-8").split("\0")[0] == argv[0]
        code, made, err = run([*ctl, "silence", "add", "Seen", "-a", "ann", "-c", "x"])
        assert code == 0, err
        server.kill()
        server = Process(argv, cwd=directory)
        wait_for(
            "the silence", lambda: get_json(port, "/api/v2/silence/" + made.strip()), deadline=120
        )
        assert server.stop(120) == 0


# ---- Other systems ----

PORTABILITY_CONFIG = """
route: {{receiver: hook, group_wait: 0s}}
receivers: [{{name: hook, webhook_configs: [{{url: "http://pager.example.test:{pager}/"}}]}}]
event_recorder: {{kafka_outputs: [{{brokers: ["{kafka}"], topic: alerts}}]}}
global: {{scrape_interval: 5s, evaluation_interval: 1s}}
rule_files: [rules.yml]
scrape_configs:
  - {{job_name: tls, scheme: https, static_configs: [{{targets: ["node.example.test:{target}"]}}]}}
  - {{job_name: zookeeper, nerve_sd_configs: [{{servers: ["127.0.0.1:{zookeeper}"], paths: [/a]}}]}}
time_intervals: [{{name: office, time_intervals: [{{location: Asia/Tokyo}}]}}]
"""
# A plugin that crashes the process that loads it.
FATAL_PLUGIN = "__attribute__((constructor)) static void crash(void) { __builtin_trap(); }"
OPENSSL_CONFIG = """
openssl_conf = init
[init]
providers = providers
[providers]
fatal = fatal
[fatal]
module = /usr/lib/libnss_fatal.so.2
activate = 1
"""


class Exporter(HttpHandler):
    def do_GET(self):
        self.respond(200, b"temperature 42\n", Content_Type="text/plain")


@pytest.fixture
def name_server():
    """The loopback address of a DNS server that resolves every name to 127.0.0.1."""
    need_own_mounts()
    address = "127.53.%d.%d" % divmod(free_port(), 256)
    resolver = Resolver(address, lambda name: ["127.0.0.1"])
    yield address
    resolver.close()


def configure_host(system, name_server, authority):
    """Adds a resolver, a CA store at RHEL's path, one time zone, and plugins that must not load."""
    sasl_plugins = f"usr/lib/{platform.machine()}-linux-gnu/sasl2"
    for directory in ("dev", "proc", sasl_plugins, "usr/share/zoneinfo/Asia"):
        os.makedirs(f"{system.root}/{directory}", exist_ok=True)
    system.write("/etc/resolv.conf", f"nameserver {name_server}\n")
    system.write("/etc/pki/tls/certs/ca-bundle.crt", Path(authority.crt).read_text("ascii"))
    shutil.copy("/usr/share/zoneinfo/Asia/Tokyo", system.root + "/usr/share/zoneinfo/Asia")

    system.write("/fatal.c", FATAL_PLUGIN)
    output_of("cc", "-shared", "-o", "usr/lib/libnss_fatal.so.2", "fatal.c", cwd=system.root)
    system.write("/etc/nsswitch.conf", "hosts: files fatal dns\npasswd: fatal files\n")
    system.write("/usr/lib/ssl/openssl.cnf", OPENSSL_CONFIG)
    os.symlink("/usr/lib/libnss_fatal.so.2", f"{system.root}/{sasl_plugins}/libfatal.so")

    # Monitoring agents preload a library that was built for a glibc with separate parts.
    system.write("/agent.c", "int agent;\n")
    parts = ["-Wl,--no-as-needed", "-l:libdl.so.2", "-l:libpthread.so.0", "-l:librt.so.1"]
    output_of("cc", "-shared", "-o", "usr/lib/libagent.so", "agent.c", *parts, cwd=system.root)
    system.write("/etc/ld.so.preload", "/usr/lib/libagent.so\n")


def check_alerting(system, program, name_server, **environment):
    """Runs the sandboxed server in the system. It must scrape over TLS, evaluate a rule, notify a
    host by name, and use both libraries that are loaded on demand.
    """
    authority = Authority("host")
    pager = Sink()
    kafka = Kafka("alerts")
    port = free_port()
    configure_host(system, name_server, authority)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue("node", "DNS:node.example.test"))

    with (
        HttpServer(Exporter, tls=tls) as target,
        socket.create_server(("127.0.0.1", 0)) as zookeeper,
    ):
        config = PORTABILITY_CONFIG.format(
            pager=pager.port,
            kafka=kafka.brokers,
            target=target.port,
            zookeeper=zookeeper.getsockname()[1],
        )
        system.write("/etc/test/tocsin.yml", config)
        system.write(
            "/etc/test/rules.yml",
            "groups: [{name: g, rules: [{alert: Hot, expr: temperature == 42}]}]",
        )
        server = Process(
            [
                program,
                "--sandbox",
                "--config.file=/etc/test/tocsin.yml",
                "--enable-feature=event-recorder",
                f"--web.listen-address=127.0.0.1:{port}",
                "--cluster.listen-address=",
            ],
            env={"SSL_CERT_FILE": "", "SSL_CERT_DIR": "", **environment},
            preexec=system.inside,
        )
        wait_for(
            "a notification",
            lambda: "Hot" in str(pager.bodies()) or not server.alive(),
            deadline=180,
        )
        assert server.alive() and "seccomp=true" in server.output()
        wait_for("an event in Kafka", kafka.read, deadline=120)
        zookeeper.settimeout(120)
        zookeeper.accept()[0].close()

    # The client looks up the user's name for the author of the silence.
    system.write("/etc/passwd", "root:x:0:0::/:\n")
    url = f"--alertmanager.url=http://alerts.example.test:{port}"
    system.must(program + "ctl", url, "silence", "add", "Hot", "--comment=x")
    assert server.stop(120) == 0


@pytest.mark.parametrize(
    "glibc", [None, *(pytest.param(v, marks=pytest.mark.long) for v in ("2.28", "2.34"))]
)
def test_archive_works_with_any_c_library(glibc, name_server):
    """Runs the archive in a root that has no glibc or an older one, from a path with a space. The
    library in LD_PRELOAD crashes any process that loads it, so it must be ignored."""
    system = System(scratch())
    if glibc:
        sysroot = f"{ROOT}/build/glibc-{glibc}/{platform.machine()}-conda-linux-gnu/sysroot"
        if not os.path.isdir(sysroot):
            skip_missing(f"glibc {glibc} from conda-forge")
        os.mkdir(system.root + "/lib64")
        output_of("cp", "-a", *glob.glob(sysroot + "/lib64/*.so*"), system.root + "/lib64")
        assert f"version {glibc}" in output_of("chroot", system.root, "/lib64/libc.so.6")
    shutil.copytree(unpacked()[NATIVE], system.root + "/opt/any name", symlinks=True)
    check_alerting(
        system, "/opt/any name/bin/tocsin", name_server, LD_PRELOAD="/usr/lib/libnss_fatal.so.2"
    )


def test_release_needs_no_workaround_for_libmicrohttpd():
    """The code for versions before 1.0 rejects a folded header, and the newer parser joins its
    lines. Only a plain build on Debian 12 may have the former.
    """
    debian = "13" if DIST else platform.freedesktop_os_release()["VERSION_ID"]
    status = b"400" if debian == "12" else b"200"
    for architecture, root in unpacked().items():
        bill = json.loads(Path(root, "lib/tocsin/sbom.cdx.json").read_bytes())["components"]
        assert [part["version"] for part in bill if part["name"] == "debian"] == [debian]

        port = free_port()
        argv = [
            *archive_command(architecture, root + "/bin/tocsin"),
            f"--config.file={ROOT}/config/alertmanager.yml",
            f"--web.listen-address=127.0.0.1:{port}",
            "--cluster.listen-address=",
        ]
        server = Process(argv, cwd=scratch())
        wait_for("readiness", lambda: call(port, "GET", "/-/ready").status == 200, deadline=120)
        with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
            connection.sendall(b"GET /-/ready HTTP/1.1\r\nHost: h\r\nX: a\r\n b\r\n\r\n")
            assert connection.makefile("rb").readline().split()[1] == status
        assert server.stop(120) == 0


def test_archive_works_if_the_runtime_forbids_clone3():
    """The seccomp profile of Docker before 20.10.10 rejects unknown system calls with EPERM."""
    allow, fail_with, clone3 = 0x7FFF0000, 0x50000, 435
    seccomp = ctypes.CDLL("libseccomp.so.2")
    seccomp.seccomp_init.restype = ctypes.c_void_p
    profile = ctypes.c_void_p(seccomp.seccomp_init(allow))
    assert seccomp.seccomp_rule_add(profile, fail_with | errno.EPERM, clone3, 0) == 0

    def restrict():
        assert seccomp.seccomp_load(profile) == 0

    program = unpacked()[NATIVE] + "/bin/tocsin"
    port = free_port()
    argv = [
        program,
        f"--config.file={ROOT}/config/alertmanager.yml",
        f"--web.listen-address=127.0.0.1:{port}",
        "--cluster.listen-address=",
    ]
    server = Process(argv, cwd=scratch(), preexec=restrict)
    wait_for("readiness", lambda: call(port, "GET", "/-/ready").status == 200, deadline=120)

    health_check = [program + "ctl", "check", "healthy", f"--url=localhost:{port}"]
    subprocess.run(health_check, preexec_fn=restrict, check=True, timeout=120)
    assert server.stop(120) == 0


@pytest.mark.long
def test_rpm_works_in_an_empty_root(name_server):
    system = System(scratch())
    rpm = [require_program("rpm"), "--root", system.root]
    (path,) = artifacts("rpm", f".{platform.machine()}.rpm")
    code, _, err = run([*rpm, "--install", path], timeout=300)
    assert code == 0 and "script" not in err, err
    assert output_of(*rpm, "--verify", "tocsin") == ""
    check_alerting(system, "/usr/bin/tocsin", name_server)

    system.write("/etc/tocsin/tocsin.yml", "# mine\n", "a")
    output_of(*rpm, "--reinstall", path)
    assert Path(system.root, "etc/tocsin/tocsin.yml").read_bytes().endswith(b"# mine\n")
    output_of(*rpm, "--erase", "tocsin")
    assert not list(Path(system.root, "usr").rglob("*tocsin*"))


def read_image(path):
    """Returns the configuration and the only layer of an OCI image archive."""
    with tarfile.open(path) as archive:

        def blob(descriptor):
            return archive.extractfile("blobs/" + descriptor["digest"].replace(":", "/")).read()

        (descriptor,) = json.load(archive.extractfile("index.json"))["manifests"]
        manifest = json.loads(blob(descriptor))
        return json.loads(blob(manifest["config"])), blob(*manifest["layers"])


@pytest.mark.long
def test_images_have_the_settings_of_the_dockerfile():
    require_program("umoci")
    for path in artifacts("image", ".oci.tar"):
        image, _ = read_image(path)
        config = image["config"]
        expected = stage("prometheus" if path.endswith("-prometheus.oci.tar") else "alertmanager")
        assert f"-linux-{image['architecture']}" in path
        assert config["Entrypoint"] == json.loads(expected["ENTRYPOINT"])
        assert config["Cmd"] == json.loads(expected["CMD"])
        assert config["User"] == expected["USER"]
        assert config["WorkingDir"] == expected["WORKDIR"]
        assert list(config["Volumes"]) == [expected["VOLUME"]]
        assert expected["ENV"] in config["Env"]


@pytest.mark.long
def test_images_have_a_manifest_for_docker_load():
    """The fields are those of the Docker Image Specification 1.2."""
    require_program("umoci")
    for path in artifacts("image", ".oci.tar"):
        with tarfile.open(path) as archive:
            (manifest,) = json.load(archive.extractfile("manifest.json"))
            config = json.load(archive.extractfile(manifest["Config"]))
            layer = archive.extractfile(*manifest["Layers"]).read()
        assert (config, layer) == read_image(path)
        assert manifest["RepoTags"][0].startswith("docker.io/library/tocsin:")


@pytest.mark.long
def test_image_layer_works_as_a_root(name_server):
    require_program("umoci")
    system = System(scratch())
    _, layer = read_image(*artifacts("image", f"{NATIVE}.oci.tar"))
    subprocess.run(["tar", "-xzC", system.root], input=layer, check=True)
    for zone in ("US/Eastern", "CET", "Asia/Calcutta"):
        assert Path(system.root, "usr/share/zoneinfo", zone).read_bytes().startswith(b"TZif")
    check_alerting(system, "/usr/bin/tocsin", name_server)


def with_both_architectures(source):
    """Copies a release. A relabeled native image replaces each one that was not cross-compiled."""
    directory = Path(shutil.copytree(source, scratch() + "/dist"))
    (other,) = set(PROCESSORS) - {NATIVE}
    for native in list(directory.glob(f"*-{NATIVE}*.oci.tar")):
        name, layout = native.name.replace(NATIVE, other), scratch()
        if name in sums(directory):
            continue
        output_of("skopeo", "copy", f"oci-archive:{native}", f"oci:{layout}:image")
        output_of("umoci", "config", f"--image={layout}:image", f"--architecture={other}")
        output_of("tar", "-cf", directory / name, "-C", layout, ".")
        checksum = output_of("sha256sum", name, cwd=directory)
        (directory / "SHA256SUMS").write_text(sums(directory) + checksum)
    return directory


def start_registry():
    """Starts an empty container registry on loopback, and returns its port."""
    port, config = free_port(), Path(scratch(), "config.yml")
    config.write_text(
        f"version: 0.1\nhttp: {{addr: '127.0.0.1:{port}'}}\n"
        f"storage: {{filesystem: {{rootdirectory: {scratch()}}}}}\n"
    )
    Process([require_program("docker-registry"), "serve", config], name="registry")
    wait_for("the registry", lambda: call(port, "GET", "/v2/").status == 200)
    return port


@pytest.mark.long
def test_published_images_and_chart_can_be_pulled(monkeypatch):
    for tools in "helm/bin", "registry/usr/bin":
        monkeypatch.setenv("PATH", f"{ROOT}/build/{tools}", prepend=os.pathsep)
    for program in "helm", "skopeo", "umoci":
        require_program(program)
    port, directory = start_registry(), with_both_architectures(release("image"))
    version = re.search(r"tocsin-(\S+)\.tgz", sums(directory))[1]

    # The name of a GitHub repository may have capitals, but that of an image must not.
    repository = f"127.0.0.1:{port}/owner/tocsin"
    publish = [ROOT + "/tools/publish", "--plain-http", directory, repository.upper()]

    # A file that differs from its checksum stops the script before it pushes anything.
    damaged = next(directory.glob(f"tocsin-{version}-*-prometheus.oci.tar"))
    size = damaged.stat().st_size
    os.truncate(damaged, size + 1)
    assert run(publish).returncode != 0
    assert get_json(port, "/v2/_catalog")["repositories"] == []
    os.truncate(damaged, size)

    output_of(*publish)
    for suffix, program in ("", "alertmanager"), ("-prometheus", "prometheus"):
        for architecture in PROCESSORS:
            image, pulled = f"docker://{repository}:{version}{suffix}", f"dir:{scratch()}"
            options = [f"--override-arch={architecture}", "--src-tls-verify=false"]
            output_of("skopeo", "copy", *options, image, pulled)
            config = json.loads(output_of("skopeo", "inspect", "--config", pulled))
            assert config["architecture"] == architecture
            assert config["config"]["Entrypoint"] == [f"/bin/{program}"]

    code, out, err = run_helm("template", "--plain-http", f"oci://{repository}/charts/tocsin")
    assert code == 0, err
    assert set(re.findall(r"image: (\S+)", out)) == {f"{repository}:{version}"}
