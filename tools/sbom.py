#!/usr/bin/env python3
"""Writes the software bill of materials and the license texts of a release or a container image.

usage: sbom.py ROOT DIRECTORY PACKAGE...

DIRECTORY/sbom.cdx.json lists the given Debian packages and the npm packages of the web UI in
CycloneDX format. It has no date or serial number, so that it is reproducible. DIRECTORY/licenses
gets the texts. DIRECTORY/status.d gets a record for each Debian package, in the format of dpkg's
status file.

ROOT is / or a sysroot. Data packages that a sysroot lacks are those of the host.
"""

import json
import platform
import re
import shutil
import subprocess
import sys
from collections import namedtuple
from pathlib import Path
from urllib.parse import quote

SOURCE = Path(__file__).resolve().parent.parent
COMMON_LICENSES = Path("/usr/share/common-licenses")

Package = namedtuple("Package", "root name version architecture source source_version depends")


def component(name, version, purl, licenses):
    return {
        "bom-ref": purl,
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


def distribution():
    """Returns the name and release of the host, such as ("debian", "12"). A sysroot has the same."""
    fields = platform.freedesktop_os_release()
    return fields["ID"], fields.get("VERSION_ID", "unstable")


def installed_packages(root):
    """Returns {name: Package}."""
    fields = "db:Status-Status Package Version Architecture source:Package source:Version Depends"
    row_format = "\t".join(f"${{{field}}}" for field in fields.split()) + "\n"
    output = subprocess.check_output(
        ["dpkg-query", f"--admindir={root}/var/lib/dpkg", "-W", "-f", row_format], text=True
    )
    rows = (line.split("\t") for line in output.splitlines())
    return {
        name: Package(root, name, *rest) for status, name, *rest in rows if status == "installed"
    }


def debian_component(package, texts, owners):
    """`owners` has the first package with each license text. The others link to its file."""
    name = package.name
    text = Path(package.root, "usr/share/doc", name, "copyright").read_bytes()
    if owners.setdefault(text, name) == name:
        (texts / name).write_bytes(text)
    else:
        (texts / name).symlink_to(owners[text])
    licenses = license_names(text.decode("utf-8", "replace"))

    # Advisories name source packages. Syft reads those from the URL, and Trivy from properties.
    vendor, release = distribution()
    upstream = quote(f"{package.source}@{package.source_version}")
    qualifiers = f"arch={package.architecture}&distro={vendor}-{release}&upstream={upstream}"
    purl = f"pkg:deb/{vendor}/{quote(name)}@{quote(package.version)}?{qualifiers}"
    result = component(name, package.version, purl, licenses or [f"See licenses/{name}"])
    result["properties"] = [
        {"name": "aquasecurity:trivy:SrcName", "value": package.source},
        {"name": "aquasecurity:trivy:SrcVersion", "value": package.source_version},
    ]
    return result


def status_record(package):
    return (
        f"Package: {package.name}\n"
        "Status: install ok installed\n"
        f"Architecture: {package.architecture}\n"
        f"Source: {package.source} ({package.source_version})\n"
        f"Version: {package.version}\n"
    )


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

    installed = installed_packages("/") | installed_packages(root)
    packages = [installed[name] for name in sorted(set(names))]
    Path(directory, "status.d").mkdir()
    for package in packages:
        Path(directory, "status.d", package.name).write_text(status_record(package), "utf-8")

    vendor, release = distribution()
    project = (SOURCE / "CMakeLists.txt").read_text("utf-8")
    version = re.search(r"project\(tocsin VERSION (\S+)", project)[1]
    tocsin = component("tocsin", version, f"pkg:generic/tocsin@{version}", ["Apache-2.0"])
    owners = {}
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": tocsin | {"type": "application"}},
        "components": [
            {"bom-ref": vendor, "type": "operating-system", "name": vendor, "version": release},
            *(debian_component(package, texts, owners) for package in packages),
            *npm_components(texts),
        ],
    }
    Path(directory, "sbom.cdx.json").write_text(json.dumps(document, indent=1) + "\n", "utf-8")


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 3 else __doc__)
