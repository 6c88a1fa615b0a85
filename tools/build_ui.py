#!/usr/bin/env python3
"""Bundles ui/ into an assembler file with the compressed assets and a table of them.

src/api/web/web_ui.h describes the table. With --none, the table is empty.
--modules is the directory into which tools/fetch_ui_packages.py has unpacked the npm packages.
"""

import argparse
import hashlib
import json
import os
import shutil
import subprocess
import sys

TYPES = {
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
    ".html": "text/html; charset=utf-8",
    ".txt": "text/plain; charset=utf-8",
}


def bundle(args):
    """Returns {name: bytes} for every asset that is served."""
    out = os.path.join(args.out, "bundle")
    shutil.rmtree(out, ignore_errors=True)
    env = dict(os.environ, NODE_PATH=os.path.join(args.modules, "node_modules"))
    meta = os.path.join(args.out, "meta.json")
    subprocess.run(
        [
            args.esbuild,
            "src/main.tsx",
            "src/main.css",
            "--bundle",
            "--splitting",
            "--format=esm",
            "--minify",
            "--loader:.page.css=text",
            "--target=es2022",
            "--jsx=automatic",
            "--jsx-import-source=preact",
            "--entry-names=[name]-[hash]",
            "--chunk-names=[name]-[hash]",
            '--define:process.env.NODE_ENV="production"',
            "--legal-comments=none",  # The licences are served as third-party.txt.
            f"--outdir={out}",
            f"--metafile={meta}",
            "--log-level=warning",
        ],
        cwd=args.source,
        env=env,
        check=True,
    )
    entries = {
        o["entryPoint"]: os.path.basename(path)
        for path, o in json.load(open(meta, encoding="utf-8"))["outputs"].items()
        if o.get("entryPoint") in ("src/main.tsx", "src/main.css")
    }
    page = open(os.path.join(args.source, "src", "index.html"), encoding="utf-8").read()
    page = page.replace("@SCRIPT@", "assets/" + entries["src/main.tsx"]).replace(
        "@STYLE@", "assets/" + entries["src/main.css"]
    )
    files = {
        "index.html": page.encode(),
        "icon.svg": open(os.path.join(args.source, "src", "icon.svg"), "rb").read(),
        "third-party.txt": licences(args),
    }
    for name in sorted(os.listdir(out)):
        files[name] = open(os.path.join(out, name), "rb").read()
    return files


def licences(args):
    """Covers only the packages that are served. The lock file marks development packages."""
    lock = json.load(open(os.path.join(args.source, "package-lock.json"), encoding="utf-8"))[
        "packages"
    ]
    checks = tuple(
        os.path.relpath(path, "node_modules") + os.sep
        for path, package in lock.items()
        if package.get("dev")
    )
    text = []
    for directory, _, names in sorted(os.walk(os.path.join(args.modules, "node_modules"))):
        where = os.path.relpath(directory, os.path.join(args.modules, "node_modules"))
        for name in sorted(names):
            if name.upper().startswith(("LICENSE", "LICENCE")) and not (where + os.sep).startswith(
                checks
            ):
                text.append(
                    f"==== {where} ====\n"
                    + open(os.path.join(directory, name), encoding="utf-8", errors="replace").read()
                )
    return "\n".join(text).encode()


def quoted(text):
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def assemble(args, files):
    lines = ["# Made by tools/build_ui.py.", ".section .rodata"]
    table = ['.section .data.rel.ro,"aw"', ".balign 8", ".globl page_assets", "page_assets:"]
    for i, (name, data) in enumerate(files.items()):
        plain = os.path.join(args.out, str(i))
        with open(plain, "wb") as f:
            f.write(data)
        subprocess.run([args.zopfli, "--i5", plain], check=True)
        path = plain + ".gz"
        tag = hashlib.sha256(data).hexdigest()[:16]
        lines += [
            f"a{i}: .incbin {quoted(path)}",
            f"n{i}: .asciz {quoted(name)}",
            f"t{i}: .asciz {quoted(TYPES[os.path.splitext(name)[1]])}",
            f"e{i}: .asciz {quoted(chr(34) + tag + chr(34))}",
        ]
        table += [f".quad n{i}, t{i}, e{i}, a{i}, {os.path.getsize(path)}, {len(data)}"]
    table += [".globl page_assets_count", ".balign 8", f"page_assets_count: .quad {len(files)}"]
    with open(os.path.join(args.out, "embedded.S"), "w", encoding="utf-8") as f:
        f.write("\n".join(lines + table + ['.section .note.GNU-stack,"",@progbits', ""]))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for name in ("esbuild", "zopfli", "modules", "source", "out"):
        parser.add_argument("--" + name)
    parser.add_argument("--none", action="store_true")
    args = parser.parse_args()

    os.makedirs(args.out, exist_ok=True)
    assemble(args, {} if args.none else bundle(args))
    return 0


if __name__ == "__main__":
    sys.exit(main())
