#!/usr/bin/env python3
"""./dev bench NAME [--quick]: runs tocsin and the upstream program on the same workload.

Both run in the same session, so their ratio is more reliable than the absolute numbers. `all` runs
every benchmark that has an upstream program to compare with.
"""

import argparse
import importlib
import os
import shutil

KNOWN = sorted(
    f[:-3]
    for f in os.listdir(os.path.dirname(os.path.abspath(__file__)))
    if f.endswith(".py")
    and f not in ("run.py", "harness.py", "production.py", "aged.py", "scale.py", "charts.py")
)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("name", choices=KNOWN + ["all"])
    parser.add_argument("--bin", required=True)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument(
        "--only",
        default="",
        help="run only the parts whose title contains this text (backtest, fairness), "
        "or only this program (storm)",
    )
    parser.add_argument(
        "--alertmanager",
        default=shutil.which("prometheus-alertmanager") or shutil.which("alertmanager"),
    )
    parser.add_argument("--alerts", type=int, help="default: 5000 (alerting) or 100000 (storm)")
    parser.add_argument(
        "--pod", action="store_true", help="limit each replica to 100 MiB and 0.1 cores (storm)"
    )
    parser.add_argument(
        "--record", action="store_true", help="add the results to bench/capacity.csv (storm)"
    )
    parser.add_argument("--prometheus", default=shutil.which("prometheus"))
    parser.add_argument(
        "--thanos",
        default=shutil.which("thanos"),
        help="Thanos binary for longterm; without it, `all` skips that benchmark",
    )
    opt = parser.parse_args()
    if opt.name == "longterm" and not opt.thanos:
        parser.error("longterm needs --thanos")
    compared = [
        n for n in KNOWN if n != "backtest" and (n != "longterm" or opt.thanos)
    ]  # backtest has no upstream comparison.
    for name in compared if opt.name == "all" else [opt.name]:
        importlib.import_module(name).run(opt)


if __name__ == "__main__":
    main()
