"""Follows the first tutorial with the package and with the archive, each on a fresh Debian 13 that
cannot see the checkout. The files come from the release directory in TOCSIN_DIST, or else from the
current build. The tutorial gives the expected output.
"""

import shutil

import pytest

from harness.base import ROOT
from harness.deploy_lib import NATIVE, artifacts, package
from harness.docs_lib import blocks
from harness.systems_lib import fresh

pytestmark = [pytest.mark.release, pytest.mark.long]

# The namespaces keep the documented ports free, and end the servers with the script.
ISOLATED = ["unshare", "--net", "--pid", "--fork", "--kill-child"]
# "unchanged", because the root of a chroot is no mount point.
ISOLATED += ["--mount-proc", "--propagation=unchanged"]


def follow_tutorial(system, directory):
    configure, start, inspect, silence = blocks(ROOT + "/docs/tutorials/first-alert.md", "sh")
    script = f"""
        PATH={directory}:$PATH
        ip link set lo up
        mkdir /tmp/tutorial && cd /tmp/tutorial
        trap 'cat tocsin.log' ERR
        {configure}
        {{ {start} }} >notifications
        timeout 60 sh -c 'until grep "firing .*TargetDown" notifications; do sleep 0.3; done'
        {inspect}
        {silence}
    """
    output = system.must(*ISOLATED, "bash", "-ec", script)
    assert "TargetDown on localhost:9187" in output and "muted by silence" in output, output


def test_installed_package_runs_the_first_tutorial():
    system = fresh("debian_13", "iproute2").copy()
    shutil.copy(package(), system.root + "/tocsin.deb")
    system.install("/tocsin.deb")
    follow_tutorial(system, "/usr/bin")


def test_unpacked_archive_runs_the_first_tutorial():
    system = fresh("debian_13", "iproute2").copy()
    (archive,) = artifacts("archive", f"-{NATIVE}.tar.gz")
    shutil.copy(archive, system.root + "/tocsin.tar.gz")
    system.must("tar", "-xzf", "/tocsin.tar.gz", "-C", "/opt", "--strip-components=1")
    follow_tutorial(system, "/opt/bin")
