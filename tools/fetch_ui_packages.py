#!/usr/bin/env python3
"""Unpacks the npm packages of ui/package-lock.json into build/ui, after verifying their hashes.

usage: tools/fetch_ui_packages.py [--development]

--development adds the packages that only the tests need. The script replaces `npm ci`, because
Debian's npm depends on over 300 other packages. It uses the registry that npm would use.
"""

import base64
import hashlib
import io
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LOCK_FILE = ROOT / "ui/package-lock.json"
DESTINATION = ROOT / "build/ui"
NPM_CPU = {"x86_64": "x64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())


def default_registry():
    """Returns the default that the manual of Debian's npm gives. The package is not installed."""
    with tempfile.TemporaryDirectory() as directory:
        command = "apt-get download npm && dpkg-deb --extract npm_*.deb . && zcat -f $(find . -name 'registry.md*')"
        manual = subprocess.run(
            command, shell=True, cwd=directory, input="", capture_output=True, text=True
        ).stdout
    default = re.search(r"<(https:[^>]+)> by default", manual)
    if not default:
        raise ValueError("the npm registry is unknown; set NPM_CONFIG_REGISTRY or install npm")
    return default[1]


def find_registry():
    if os.environ.get("NPM_CONFIG_REGISTRY"):
        return os.environ["NPM_CONFIG_REGISTRY"]
    if shutil.which("npm"):
        return subprocess.check_output(["npm", "config", "get", "registry"], text=True).strip()
    return default_registry()


def download(registry, path, package):
    """Returns the archive of a package, or raises ValueError if its hash is not the locked one."""
    name = path.rpartition("node_modules/")[2]
    url = f"{registry.rstrip('/')}/{name}/-/{name.rpartition('/')[2]}-{package['version']}.tgz"
    try:
        with urllib.request.urlopen(url, timeout=120) as response:
            archive = response.read()
    except OSError as error:
        raise OSError(f"{url}: {error}") from error

    digest = base64.b64encode(hashlib.sha512(archive).digest()).decode()
    if package["integrity"] != f"sha512-{digest}":
        raise ValueError(f"{url}: the hash differs from the one in the lock file")
    return archive


def unpack(archive, directory):
    """Writes the regular files of an archive, without its top directory, and then a marker."""
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        for member in files:
            parts = Path(member.name).parts[1:]
            if member.isfile() and ".." not in parts:
                path = directory.joinpath(*parts)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(files.extractfile(member).read())
                path.chmod(0o755 if member.mode & 0o100 else 0o644)
    (directory / ".complete").touch()


def is_needed(package, development):
    fits = "linux" in package.get("os", ["linux"]) and NPM_CPU in package.get("cpu", [NPM_CPU])
    return fits and (development or not package.get("dev"))


def fetch(development):
    # A copy of the lock file shows whether the unpacked packages are current.
    lock, copy = LOCK_FILE.read_bytes(), DESTINATION / LOCK_FILE.name
    if not copy.exists() or copy.read_bytes() != lock:
        shutil.rmtree(DESTINATION, ignore_errors=True)
        DESTINATION.mkdir(parents=True)
        copy.write_bytes(lock)

    missing = {
        path: package
        for path, package in json.loads(lock)["packages"].items()
        if path
        and is_needed(package, development)
        and not (DESTINATION / path / ".complete").exists()
    }
    if not missing:
        return

    registry = find_registry()
    with ThreadPoolExecutor(8) as pool:
        archives = pool.map(lambda path: download(registry, path, missing[path]), missing)
        for path, archive in zip(missing, archives):
            unpack(archive, DESTINATION / path)


if __name__ == "__main__":
    if sys.argv[1:] not in ([], ["--development"]):
        sys.exit(__doc__)
    try:
        fetch(development="--development" in sys.argv)
    except (OSError, ValueError, subprocess.CalledProcessError) as problem:
        sys.exit(f"error: {problem}")
