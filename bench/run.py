#!/usr/bin/env python3
"""./dev bench NAME [--quick]: runs tocsin and the upstream program on the same workload.

Both run in the same session, so their ratio is more reliable than the absolute numbers. `all` runs
every benchmark and writes the tables into docs/reference/performance.md, below its introduction.
"""

import argparse
import importlib
import math
import os
import shutil
import subprocess
import sys

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
import harness  # noqa: E402

KNOWN = sorted(
    f[:-3]
    for f in os.listdir(os.path.dirname(os.path.abspath(__file__)))
    if f.endswith(".py") and f not in ("run.py", "harness.py", "production.py")
)

PAGE = os.path.join(
    os.path.dirname(os.path.dirname(os.path.abspath(__file__))),
    "docs",
    "reference",
    "performance.md",
)


def version(binary):
    out = subprocess.run([binary, "--version"], capture_output=True, text=True, check=True)
    name, _, number = (out.stdout + out.stderr).replace(",", "").split()[:3]
    return f"{name} {number}"


def number(x):
    return f"{x:,.0f}" if abs(x) >= 100 else f"{x:.3g}"


def machine():
    with open("/proc/cpuinfo", encoding="utf-8") as f:
        model = next(line.split(":", 1)[1].strip() for line in f if line.startswith("model name"))
    return f"{os.cpu_count()} cores ({model}), {os.sysconf('SC_PHYS_PAGES') * os.sysconf('SC_PAGE_SIZE') >> 30} GiB"


def write_page(opt, tables):
    with open(PAGE, encoding="utf-8") as f:
        text = f.read().split("## Figures\n")[0]
    peers = ", ".join(version(p) for p in (opt.alertmanager, opt.prometheus, opt.thanos) if p)
    text += f"## Figures\n\n{peers}; {machine()}{'; --quick' if opt.quick else ''}.\n"
    for title, rows in tables:
        text += f"\n### {title}\n\n| | peer | tocsin | ratio |\n|---|---:|---:|---:|\n"
        for what, peer, own, unit, more, _ in rows:
            ratio = f"{harness.ratio(peer, own, more):.1f}x" if peer and own else ""
            if not math.isnan(peer + own):
                text += (
                    f"| {what.strip()} | {number(peer)} {unit} | {number(own)} {unit} | {ratio} |\n"
                )
    with open(PAGE, "w", encoding="utf-8") as f:
        f.write(text)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("name", choices=KNOWN + ["all"])
    parser.add_argument("--bin", required=True)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument(
        "--only",
        default="",
        help="run only the parts whose title contains this text (bursts, fairness, tsdb)",
    )
    parser.add_argument(
        "--alertmanager",
        default=shutil.which("prometheus-alertmanager") or shutil.which("alertmanager"),
    )
    parser.add_argument("--prometheus", default=shutil.which("prometheus"))
    parser.add_argument(
        "--thanos",
        default=shutil.which("thanos"),
        help="Thanos binary for longterm; without it, `all` skips that benchmark",
    )
    parser.add_argument(
        "--vmagent",
        default=shutil.which("vmagent"),
        help="vmagent binary for scrape (Debian's victoria-metrics package)",
    )
    opt = parser.parse_args()
    if opt.name == "longterm" and not opt.thanos:
        parser.error("longterm needs --thanos")
    compared = [
        n for n in KNOWN if n != "bursts" and (n != "longterm" or opt.thanos)
    ]  # bursts has no upstream comparison.
    for name in compared if opt.name == "all" else [opt.name]:
        importlib.import_module(name).run(opt)
    if opt.name == "all":
        write_page(opt, harness.SHOWN)


if __name__ == "__main__":
    main()
