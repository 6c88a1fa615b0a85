#!/usr/bin/env python3
"""Writes the software bill of materials and the license texts of a release or a container image.

usage: sbom.py ROOT DIRECTORY PACKAGE...

DIRECTORY/sbom.cdx.json lists the given Debian packages and the npm packages of the web UI in
CycloneDX format. It has no date or serial number, so that it is reproducible. DIRECTORY/licenses
gets the texts. ROOT is / or a sysroot. Data packages that a sysroot lacks are those of the host.
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from urllib.parse import quote

SOURCE = Path(__file__).resolve().parent.parent
COMMON_LICENSES = Path("/usr/share/common-licenses")


def component(name, version, purl, licenses):
    return {
        "type": "library",
        "name": name,
        "version": version,
        "purl": purl,
        "licenses": [{"license": {"name": title}} for title in sorted(set(licenses))],
    }


def license_names(text):
    """Returns the licenses that a Debian copyright file names, for any file of the source package.
    A file in the older, free format yields only the standard texts that it refers to.
    """
    if text.startswith("Format:"):
        return re.findall(r"^License: *(\S.*?) *$", text, re.M)
    return re.findall(r"common-licenses/([\w.-]*\w)", text)


def installed_packages(root):
    """Returns {name: (root, version, architecture, source package)}."""
    fields = "${Package}\t${Version}\t${Architecture}\t${source:Package}\n"
    output = subprocess.check_output(
        ["dpkg-query", f"--admindir={root}/var/lib/dpkg", "-W", "-f", fields], text=True
    )
    rows = (line.split("\t") for line in output.splitlines())
    return {name: (root, *rest) for name, *rest in rows}


def debian_components(sysroot, names, texts):
    packages = installed_packages("/") | installed_packages(sysroot)
    for name in sorted(set(names)):
        root, version, architecture, source = packages[name]
        shutil.copyfile(Path(root, "usr/share/doc", name, "copyright"), texts / name)
        licenses = license_names((texts / name).read_text("utf-8", "replace"))
        qualifiers = f"arch={architecture}&distro=debian-12&upstream={quote(source)}"
        purl = f"pkg:deb/debian/{quote(name)}@{quote(version)}?{qualifiers}"
        yield component(name, version, purl, licenses or [f"See licenses/{name}"])


def npm_components(texts):
    packages = json.loads((SOURCE / "ui/package-lock.json").read_bytes())["packages"]
    for path, package in sorted(packages.items()):
        if not path or package.get("dev"):
            continue
        name, version = path.rpartition("node_modules/")[2], package["version"]
        for text in sorted((SOURCE / "build/ui" / path).glob("[Ll][Ii][Cc][Ee][Nn]*")):
            (texts / "npm" / name).mkdir(parents=True, exist_ok=True)
            shutil.copyfile(text, texts / "npm" / name / text.name)
        purl = f"pkg:npm/{quote(name)}@{quote(version)}"
        yield component(name, version, purl, [package["license"]])


def main(root, directory, *names):
    texts = Path(directory, "licenses")
    shutil.copytree(COMMON_LICENSES, texts / COMMON_LICENSES.name, symlinks=True)

    project = (SOURCE / "CMakeLists.txt").read_text("utf-8")
    version = re.search(r"project\(tocsin VERSION (\S+)", project)[1]
    tocsin = component("tocsin", version, f"pkg:generic/tocsin@{version}", ["Apache-2.0"])
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": tocsin | {"type": "application"}},
        "components": [*debian_components(root, names, texts), *npm_components(texts)],
    }
    Path(directory, "sbom.cdx.json").write_text(json.dumps(document, indent=1) + "\n", "utf-8")


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 3 else __doc__)
