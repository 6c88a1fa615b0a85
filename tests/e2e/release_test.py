"""Tests that a release is complete and that each archive works wherever it is unpacked. `./dev
release` runs this file last, with TOCSIN_DIST set; an archive for another architecture then runs
under qemu. Without TOCSIN_DIST, a release is made from the current build.
"""

import functools
import glob
import platform
import re

import pytest

from deploy_test import sanitized
from harness import *

pytestmark = pytest.mark.release

DIST = os.environ.get("TOCSIN_DIST")
PROCESSORS = {"amd64": "x86_64", "arm64": "aarch64"}
CONFIG = """
route: {{receiver: hook, group_by: [alertname], group_wait: 0s}}
receivers: [{{name: hook, webhook_configs: [{{url: "{url}"}}]}}]
global: {{scrape_interval: 2s, evaluation_interval: 1s}}
scrape_configs: [{{job_name: größe, static_configs: [{{targets: ["127.0.0.1:{port}"]}}]}}]
rule_files: [{rules}]
"""
RULES = """groups: [{name: g, rules: [{alert: Seen, expr: 'up{job=~"gr.(ß|ss)e"}', annotations: {a: "{{ $labels.job | toUpper }}"}}]}]"""


def make():
    if sanitized():
        pytest.skip("a build with sanitizers")
    if run(["git", "-C", ROOT, "rev-parse"])[0] != 0 or not shutil.which("cpack"):
        pytest.skip("needs git and cpack")
    directory = scratch()
    code, out, err = run([os.path.join(ROOT, "tools", "release"), directory, BIN], timeout=400)
    assert code == 0, out + err
    return directory


@functools.cache
def release():
    return DIST or make()


def package():
    """Returns the package for this machine's architecture."""
    return glob.glob(f"{release()}/*_{run(['dpkg', '--print-architecture'])[1].strip()}.deb")[0]


def sums(directory):
    with open(os.path.join(directory, "SHA256SUMS"), encoding="ascii") as f:
        return f.read()


@functools.cache
def unpacked():
    """Unpacks the archives and returns {architecture: directory}."""
    found = {}
    for name, architecture in re.findall(r"(\S+-(\w+)\.tar\.gz)", sums(release())):
        found[architecture] = scratch()
        assert (
            run(
                [
                    "tar",
                    "-C",
                    found[architecture],
                    "--strip-components=1",
                    "-xzf",
                    os.path.join(release(), name),
                ]
            )[0]
            == 0
        )
    assert found
    return found


@pytest.mark.skipif(bool(DIST), reason="the archives were made outside this test")
def test_packing_a_release_twice_gives_the_same_bytes():
    assert sums(release()) == sums(make())


def test_each_release_archive_has_a_package_and_checksums_match():
    assert run(["sha256sum", "-c", "SHA256SUMS"], cwd=release())[0] == 0
    for archive in re.findall(r"(\S+)\.tar\.gz", sums(release())):
        assert archive + ".cdx.json" in sums(release())
    for architecture in unpacked():
        fields = run(
            ["dpkg-deb", "-f", re.search(rf"\S+_{architecture}\.deb", sums(release()))[0]],
            cwd=release(),
        )[1]
        assert f"Architecture: {architecture}\n" in fields, fields
        assert "libre2" not in fields and "libunistring" not in fields, (
            "it installs on one distribution only"
        )


def test_release_archive_needs_only_glibc_and_lists_its_contents():
    for architecture, root in unpacked().items():
        headers = run(
            ["readelf", "-dlW", *glob.glob(root + "/bin/*"), *glob.glob(root + "/lib/tocsin/*.so*")]
        )[1]
        outside = set(re.findall(r"\(NEEDED\).*\[(.*)\]", headers)) - set(
            os.listdir(root + "/lib/tocsin")
        )
        assert outside and all(
            re.match(r"ld-linux|lib(c|m|dl|pthread|resolv)\.so", name) for name in outside
        ), outside
        assert len(re.findall(r"\(RPATH\).*\[\$ORIGIN/\.\./lib/tocsin\]", headers)) == 2
        if architecture == "arm64":  # Some arm64 kernels use 64 KiB pages.
            assert set(re.findall(r"LOAD .* (\w+)$", headers, re.M)) == {"0x10000"}
        with open(root + "/lib/tocsin/sbom.cdx.json", encoding="utf-8") as f:
            parts = {c["name"]: c["purl"] for c in json.load(f)["components"]}
        assert "preact" in parts and f"arch={architecture}" in parts["librdkafka1"], parts


def test_release_binary_notifies_and_keeps_silence_after_kill():
    for architecture, root in unpacked().items():
        processor = PROCESSORS[architecture]
        through = (
            []
            if processor == platform.machine()
            else [f"qemu-{processor}", "-L", f"/usr/{processor}-linux-gnu"]
        )
        sink, port, directory = Sink(), free_port(), scratch()
        for name, text in (
            ("c.yml", CONFIG.format(url=sink.url, port=port, rules="r.yml")),
            ("r.yml", RULES),
        ):
            with open(os.path.join(directory, name), "w", encoding="utf-8") as f:
                f.write(text)
        ctl = [*through, root + "/bin/tocsinctl", f"--alertmanager.url=http://127.0.0.1:{port}"]
        os.symlink(root + "/bin/tocsin", directory + "/alertmanager")
        argv = [
            *through,
            "./alertmanager",
            "--config.file=c.yml",
            f"--web.listen-address=127.0.0.1:{port}",
            "--cluster.listen-address=",
        ]
        assert f"linux/{architecture}" in run([*ctl, "--version"])[1]
        server = Process(argv, cwd=directory)
        assert wait_for("a notification", sink.bodies, 120)[0]["commonAnnotations"] == {
            "a": "GRÖßE"
        }
        code, made, err = run([*ctl, "silence", "add", "Seen", "-a", "ann", "-c", "x"])
        assert code == 0, err
        server.kill()
        server = Process(argv, cwd=directory)
        wait_for("the silence", lambda: get_json(port, "/api/v2/silence/" + made.strip()), 120)
        assert server.stop(120) == 0
        print(f"     {architecture}", *through[:1])
