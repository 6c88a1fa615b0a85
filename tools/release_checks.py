"""Runs the checks of a release in order, and prints a table with the commit of each result.

The working tree must be clean, and the machine should be idle. A check that has passed or failed
does not run again until something other than the manual changes, so repeating the command resumes
it. The results, the logs and the release itself are in build/release-checks.

The exit status is 0 if the selected checks have all passed, 1 if one has failed, 2 if the run was
refused, and 3 if none has failed but one has not run.
"""

import argparse
import os
import platform
import re
import shlex
import shutil
import sys
from pathlib import Path

from check_runner import Check, Exit, Refusal, changed_files, git, run_checks

ROOT = Path(__file__).resolve().parent.parent
DIRECTORY = Path("build/release-checks")
CHAOS_SEEDS = 16


def changed_fuzz_targets() -> list[str]:
    """Returns the targets whose file, or the directory of a header that it includes, has changed
    since the last release. Without that commit, as in a shallow clone, it returns all of them.
    """
    targets = sorted(Path("tests/fuzz").glob("*_fuzz.c"))
    try:
        changed = changed_files(Path(".release-commit").read_text("ascii").strip())
    except Refusal:
        return [target.stem for target in targets]

    code = [Path(name) for name in changed if not name.endswith(".md")]
    names = []
    for target in targets:
        directories = re.findall(r'^#include "(.+)/', target.read_text("utf-8"), re.M)
        places = [target, *(Path("src", directory) for directory in directories)]
        if any(path.is_relative_to(place) for path in code for place in places):
            names.append(target.stem)
    return names


def fuzz_command() -> list[str]:
    targets = changed_fuzz_targets()
    if not targets:
        return ["echo", "The code of no fuzz target has changed since the last release."]
    return ["./dev", "fuzz", "60", f"^({'|'.join(targets)})[.]"]


def chaos_seeds() -> str:
    """Derives the seeds from the commit, so that they are new and nobody chooses them."""
    first = 1_000_000 + int(git("rev-parse", "HEAD")[:7], 16)
    return f"{first}-{first + CHAOS_SEEDS - 1}"


def readme_command() -> list[str]:
    """In a new clone, on-debian-13 creates a new system, which has only Git and micromamba."""
    clone = shlex.quote(str(DIRECTORY / "clone"))
    script = (
        f"rm -rf --one-file-system {clone} && git clone --quiet . {clone} && "
        f"{clone}/tools/on-debian-13 sh -c './dev run && ./dev test'"
    )
    return ["sh", "-c", script]


def lacks_peer(name: str, path: str | None) -> str:
    if not path:
        return f"needs --{name}=PATH"
    return "" if shutil.which(path) else f"{path} is not a program"


def release_checks(options: argparse.Namespace) -> list[Check]:
    lacks_root = "" if os.geteuid() == 0 else "needs root"
    lacks_debian = lacks_root or ("" if shutil.which("debootstrap") else "needs debootstrap")
    lacks_alertmanager = lacks_peer("alertmanager", options.alertmanager)
    lacks_prometheus = lacks_peer("prometheus", options.prometheus)
    alertmanager = f"--alertmanager={options.alertmanager}"
    prometheus = f"--prometheus={options.prometheus}"
    dist = ROOT / DIRECTORY / "dist"
    with_dist = ["env", f"TOCSIN_DIST={dist}"]

    kubernetes = [*with_dist, "./dev", "test", "--kubernetes"]
    if options.kubeconfig:
        kubernetes += [f"--kubeconfig={options.kubeconfig}", f"--image={options.image}"]
        lacks_cluster = ""
    elif lacks_root or not Path("/sys/fs/cgroup/memory").is_dir():
        lacks_cluster = "needs root and cgroup v1, or --kubeconfig and --image"
    else:
        lacks_cluster = ""

    # A release bundles the libraries of Debian 13, so the tests must also pass with those.
    test_all = ["./dev", "test", "--all"]
    tests = [Check("tests", test_all, lacks_root, allows_skips=True)]
    if platform.freedesktop_os_release().get("VERSION_CODENAME") != "trixie":
        command = ["tools/on-debian-13", *test_all]
        tests.append(Check("tests-debian-13", command, lacks_debian, allows_skips=True))

    tutorial = [*with_dist, "python3", "-m", "pytest", "tests/e2e/deploy/installed_test.py"]
    chaos = ["./dev", "chaos", "--timers=default", f"--seeds={chaos_seeds()}"]
    return [
        *tests,
        Check("release", ["./dev", "release", str(dist)], lacks_root, allows_skips=True),
        Check("tutorial", tutorial, lacks_debian, needs="release"),
        Check("readme", readme_command(), lacks_debian, allows_skips=True),
        Check("image", ["./dev", "test", "--long", "^e2e_image_test"], lacks_debian),
        Check("kubernetes", kubernetes, lacks_cluster, needs="release", allows_skips=True),
        Check("fuzz", fuzz_command()),
        Check("bench-alerting", ["./dev", "bench", "alerting", alertmanager], lacks_alertmanager),
        Check(
            "bench-production",
            ["./dev", "bench", "production", prometheus, "--combined"],
            lacks_prometheus,
        ),
        Check(
            "chaos",
            [*chaos, f"--jobs={CHAOS_SEEDS}", alertmanager, prometheus],
            lacks_root or lacks_alertmanager or lacks_prometheus,
        ),
    ]


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="./dev release-checks",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("names", nargs="*", metavar="CHECK", help="run only these; --table lists the names")
    add("--again", action="store_true", help="also run the checks that have a result")
    add("--table", action="store_true", help="print the results, and run nothing")
    for peer in "alertmanager", "prometheus":
        add(f"--{peer}", metavar="PATH", type=os.path.abspath, help="the program to compare with")
    add("--kubeconfig", metavar="FILE", type=os.path.abspath, help="use this Kubernetes cluster")
    add("--image", metavar="NAME:TAG", help="the release's image, as that cluster can pull it")
    options = parser.parse_args()
    if bool(options.kubeconfig) != bool(options.image):
        parser.error("--kubeconfig and --image need each other")

    os.chdir(ROOT)
    try:
        checks = release_checks(options)
    except Refusal as refusal:
        parser.exit(Exit.REFUSED, f"error: {refusal}\n")
    known = [check.name for check in checks]
    if unknown := set(options.names) - set(known):
        parser.error(f"unknown check {min(unknown)}; choose from {', '.join(known)}")
    return run_checks(
        checks, DIRECTORY, options.names, again=options.again, only_table=options.table
    )


if __name__ == "__main__":
    sys.exit(main())
