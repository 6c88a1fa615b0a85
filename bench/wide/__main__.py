"""Times many operations of tocsin at a usual size and at ten times that size, beside Alertmanager,
amtool, Prometheus and promtool.

Each scenario runs four times, for both sides at both sizes, and prints a row for each operation:

    CPU      user and system time of the command and of the server's processes, in milliseconds
    ratio    upstream's CPU time divided by tocsin's, at the size where that is lower
    growth   tocsin's CPU time at the large size divided by that at the usual size
    wait     the elapsed time at the large size, which means little on a busy machine
    MiB      the peak resident memory during the operation, at the large size

A row without figures or a note for upstream is a feature that only tocsin has. A summary follows.
The exit status is 1 if the answers differ or tocsin reports an error, and never depends on speed.
A run takes about ten minutes, and needs an idle machine.
"""

import argparse
import itertools
import os
import resource
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from wide import alerting_scenarios, metrics_scenarios, on_call_scenarios, report, versions
from wide.lab import UNFINISHED, Cost, Lab, Scenario, Side
from wide.mock import Mock
from wide.programs import Failure

SCENARIOS = alerting_scenarios.SCENARIOS | on_call_scenarios.SCENARIOS | metrics_scenarios.SCENARIOS


def absolute_path(text: str) -> Path:
    """Does not follow links, because amtool and promtool can be beside the link only."""
    return Path(text).absolute()


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./dev bench wide",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "--bin",
        required=True,
        type=absolute_path,
        metavar="DIRECTORY",
        help="has tocsin and tocsinctl",
    )
    parser.add_argument(
        "--alertmanager",
        type=absolute_path,
        metavar="PATH",
        default=shutil.which("prometheus-alertmanager") or shutil.which("alertmanager"),
        help="amtool must be beside it; default: Debian's, which lacks some operations",
    )
    parser.add_argument(
        "--prometheus",
        type=absolute_path,
        metavar="PATH",
        default=shutil.which("prometheus"),
        help="promtool must be beside it; default: Debian's, which lacks some operations",
    )
    parser.add_argument(
        "--only",
        type=lambda text: text.split(","),
        default=list(SCENARIOS),
        metavar="NAME,...",
        help="run only these scenarios: " + ", ".join(SCENARIOS),
    )
    parser.add_argument("--seed", type=int, default=1, help="of the inputs; default: 1")
    parser.add_argument(
        "--rounds", type=int, default=1, help="keep the lowest cost of this many runs; default: 1"
    )
    parser.add_argument(
        "--min-ms",
        type=float,
        default=10,
        help="list a low ratio or high growth only if the large size costs this much; default: 10",
    )
    parser.add_argument("--verbose", action="store_true", help="print the compared answers")
    options = parser.parse_args()

    if unknown := set(options.only) - set(SCENARIOS):
        parser.error(f"unknown scenario: {', '.join(sorted(unknown))}")
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    for name in ("alertmanager", "prometheus"):
        if not getattr(options, name):
            parser.error(f"{name} is not in PATH, so --{name} is required")
    return options


def find_sides(options: argparse.Namespace) -> tuple[Side, Side]:
    """Returns tocsin and upstream, or exits if a program is missing."""
    tocsin = dict.fromkeys(("alertmanager", "prometheus"), options.bin / "tocsin")
    tocsin |= dict.fromkeys(("amtool", "promtool", "tocsinctl"), options.bin / "tocsinctl")
    upstream = {
        "alertmanager": options.alertmanager,
        "amtool": options.alertmanager.parent / "amtool",
        "prometheus": options.prometheus,
        "promtool": options.prometheus.parent / "promtool",
    }
    for path in [*tocsin.values(), *upstream.values()]:
        if not path.is_file() or not os.access(path, os.X_OK):
            raise SystemExit(f"{path} is not an executable file")
    return Side(is_tocsin=True, programs=tocsin), Side(is_tocsin=False, programs=upstream)


def run_once(scenario: Scenario, side: Side, size: int, seed: int, mock: Mock) -> dict[str, Cost]:
    with tempfile.TemporaryDirectory(prefix="tocsin-bench-") as directory:
        lab = Lab(side, size, seed, mock, Path(directory))
        try:
            scenario.run(lab)
        except Failure as error:
            lab.costs[UNFINISHED] = Cost(error=str(error))
        finally:
            lab.kill()
        return lab.costs


def best_cost(rounds: list[dict[str, Cost]], name: str) -> Cost:
    """Returns an error if any round had one, and otherwise the lowest cost."""
    costs = [costs[name] for costs in rounds if name in costs]
    return min(costs, key=lambda cost: (not cost.error, cost.cpu_s), default=Cost())


def compare(
    title: str, sides: tuple[Side, Side], mock: Mock, options: argparse.Namespace
) -> list[report.Row]:
    """Runs a scenario for both sides at both sizes, and prints its table."""
    scenario = SCENARIOS[title]
    sizes = (scenario.size, 10 * scenario.size)
    cells = list(itertools.product(sides, sizes))
    results: list[list[dict[str, Cost]]] = [[] for _ in cells]
    for _ in range(options.rounds):
        for rounds, (side, size) in zip(results, cells, strict=True):
            rounds.append(run_once(scenario, side, size, options.seed, mock))

    component = "metrics" if title in metrics_scenarios.SCENARIOS else "alerting"
    rows = []
    for name in dict.fromkeys(name for rounds in results for costs in rounds for name in costs):
        best = [best_cost(rounds, name) for rounds in results]
        rows.append(report.Row(component, title, name, tocsin=best[:2], upstream=best[2:]))
    heading = f"{title}: {sizes[0]:,} and {sizes[1]:,} {scenario.unit}"
    report.print_table(heading, rows, options.min_ms, verbose=options.verbose)
    return rows


def main() -> int:
    options = parse_options()
    sides = find_sides(options)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))  # Removes the temporary files.
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))  # For 2,000 targets.

    for program in (options.alertmanager, options.prometheus):
        print(f"Upstream: {program}, version {'.'.join(map(str, versions.version_of(program)))}")
    mock = Mock()
    rows = [
        row for title in dict.fromkeys(options.only) for row in compare(title, sides, mock, options)
    ]
    report.print_summary(rows, options.min_ms)
    return 1 if any(row.differs() or row.has_error() for row in rows) else 0


if __name__ == "__main__":
    sys.exit(main())
