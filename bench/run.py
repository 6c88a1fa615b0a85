#!/usr/bin/env python3
"""./dev bench NAME [--quick]: runs tocsin and the upstream program on the same workload.

Both run in the same session, so their ratio is more reliable than the absolute numbers. `all` runs
both `alerting` and `storm`.
"""

import argparse
import importlib
import shutil

# The modules that each benchmark runs.
BENCHMARKS = {
    "alerting": ["alerting", "quiet"],
    "storm": ["storm"],
    "all": ["alerting", "quiet", "storm"],
}


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("name", choices=BENCHMARKS)
    parser.add_argument("--bin", required=True)
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--only", default="", help="run only this program")
    parser.add_argument(
        "--alertmanager",
        default=shutil.which("prometheus-alertmanager") or shutil.which("alertmanager"),
    )
    parser.add_argument("--alerts", type=int, help="default: 5000 (alerting) or 100000 (storm)")
    parser.add_argument(
        "--pod", action="store_true", help="limit each replica to 100 MiB and 0.1 cores (storm)"
    )
    opt = parser.parse_args()
    for name in BENCHMARKS[opt.name]:
        if name == "quiet" and opt.only:
            continue  # It runs both programs at once.
        importlib.import_module(name).run(opt)


if __name__ == "__main__":
    main()
