"""./dev bench scale: runs production.py with a head compaction at several sizes, and prints the cost per series.

The default sizes have about 100,000, 300,000, 1 million and 3 million series. With --prometheus, the largest is meant
for a machine with 32 GiB and four idle cores. All other options are passed to production.py.
"""

import argparse
import json
import pathlib
import subprocess
import sys
import tempfile

COSTS = (
    "scrape and rules: CPU s per minute",
    "scrape and rules: mean RSS, MiB",
    "shutdown: s",
    "start after a clean shutdown: CPU s",
    "start after a crash: CPU s",
    "compaction: CPU s",
    "restart and compaction: peak RSS, MiB",
)
SERIES = "  check: scrape and rules, active series"


def measure(nodes, options):
    """Returns the figures of one run. Each is a list of tocsin's value and, if it ran, Prometheus's."""
    with tempfile.TemporaryDirectory(prefix="scale-") as scratch:
        directory = pathlib.Path(scratch, "run")
        script = pathlib.Path(__file__).with_name("production.py")
        command = [sys.executable, script, "--compaction", f"--nodes={nodes}", "--keep", directory]
        if subprocess.run([*command, *options]).returncode:
            raise SystemExit(f"The run with {nodes} nodes failed.")
        return json.loads((directory / "figures.json").read_text())


def main():
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--sizes", type=int, nargs="+", default=[11, 34, 117, 355], metavar="NODES")
    opt, options = parser.parse_known_args()
    runs = [measure(nodes, options) for nodes in opt.sizes]

    print("\nCost per million series, tocsin" + " / Prometheus" * (len(runs[0][SERIES]) > 1))
    print(f"{'series':40}" + "".join(f"{run[SERIES][0]:20,.0f}" for run in runs))
    for cost in COSTS:
        cells = (
            " / ".join(
                f"{value / series * 1e6:.1f}" for value, series in zip(run[cost], run[SERIES])
            )
            for run in runs
        )
        print(f"{cost:40}" + "".join(f"{cell:>20}" for cell in cells))


if __name__ == "__main__":
    main()
