#!/usr/bin/env python3
"""Prints a CycloneDX software bill of materials for a release or a container image.

usage: sbom.py ROOT PACKAGE...

It lists the given packages of the Debian system at ROOT and the npm packages in the web UI, for
use by vulnerability scanners. It has no date or serial number, so that it is reproducible.
"""

import json
import pathlib
import re
import subprocess
import sys
from urllib.parse import quote

SOURCE = pathlib.Path(__file__).resolve().parent.parent


def of_debian(root, names):
    rows = subprocess.check_output(
        [
            "dpkg-query",
            f"--admindir={root}/var/lib/dpkg",
            "-W",
            "-f",
            "${Package} ${Version} ${Architecture} ${source:Package}\n",
            *names,
        ],
        text=True,
    )
    for name, version, architecture, source in map(str.split, rows.splitlines()):
        yield (
            name,
            version,
            f"pkg:deb/debian/{quote(name)}@{quote(version)}?arch={architecture}&distro=debian-12&upstream={quote(source)}",
        )


def of_npm():
    for path, package in json.loads((SOURCE / "ui/package-lock.json").read_bytes())[
        "packages"
    ].items():
        if path and not package.get("dev"):
            name = path.rpartition("node_modules/")[2]
            yield name, package["version"], f"pkg:npm/{quote(name)}@{quote(package['version'])}"


def main(root, *names):
    own = re.search(
        r"project\(tocsin VERSION (\S+)", (SOURCE / "CMakeLists.txt").read_text("utf-8")
    )[1]
    print(
        json.dumps(
            {
                "bomFormat": "CycloneDX",
                "specVersion": "1.5",
                "version": 1,
                "metadata": {
                    "component": {"type": "application", "name": "tocsin", "version": own}
                },
                "components": [
                    {"type": "library", "name": name, "version": version, "purl": purl}
                    for name, version, purl in sorted({*of_debian(root, names), *of_npm()})
                ],
            },
            indent=1,
        )
    )


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 2 else __doc__)
