"""Summarizes the JUnit reports that CTest and pytest wrote.

    test_summary.py [--costs] [--note=LINE]... REPORT_DIRECTORY...

Each directory holds one ctest-*.xml file for each run of CTest, and the reports of single
programs. An argument can also be one such file. Each note is printed before the totals.

The last line of the output counts tests: a cmocka or pytest case is one test, and so is every other
program. Seeds, recorded cases and linted files are reported on a line of their own. With --costs,
the output begins with the programs that used the most CPU time.

A cmocka or pytest program that reports no test has failed. If CI is set, a skipped test also
fails, unless the reason is a missing optional program. If TOCSIN_REQUIRE_TOOLS is set, that reason
fails for each program that ./dev installs. The exit status is 1 if anything failed.
"""

import argparse
import collections
import glob
import os
import re
import sys
import xml.etree.ElementTree as ElementTree

Result = collections.namedtuple("Result", "name status detail")

CPU_TIME = re.compile(r"CPU seconds: (\S+) user, (\S+) system")
COSTLIEST_PROGRAMS = 15
EXPECTED_SKIP = "optional program is missing"
# ./dev does not provide the programs that an option names, MinIO, or features of the kernel.
NOT_INSTALLABLE = re.compile(r"=PATH\)|minio|cgroup|loop device")
ITEMS_OF_SUITE = {"sim": "simulation seeds", "conformance": "recorded cases", "lint": "file checks"}


def pytest_results(directory, program):
    """Yields the result of each case in the report that pytest wrote for one program."""
    for path in glob.glob(os.path.join(directory, f"{program}.pytest.xml")):
        for case in ElementTree.parse(path).iter("testcase"):
            name = f"{program}: {case.get('name')}"
            problems = case.findall("failure") + case.findall("error")
            skipped = case.find("skipped")
            if problems:
                yield Result(name, "failed", problems[0].get("message") or problems[0].text or "")
            elif skipped is not None:
                reason = " ".join(filter(None, [skipped.get("message"), skipped.text]))
                yield Result(name, "skipped", reason or "no reason was given")
            else:
                yield Result(name, "passed", "")


def cmocka_results(program, output):
    """Yields the result of each case in the output of a cmocka program. Its XML report would be
    lost in a crash, whereas the output names the case that was running.
    """
    parts = re.split(r"\[ RUN      \] (.*)\n", output)
    for case, text in zip(parts[1::2], parts[2::2]):
        name = f"{program}: {case}"
        end = re.search(rf"\[ *(OK|FAILED|ERROR|SKIPPED) *\] {re.escape(case)}$", text, re.M)
        if not end:
            yield Result(name, "failed", f"The program crashed or hung in this test.\n{text}")
        elif end[1] == "OK":
            yield Result(name, "passed", "")
        elif end[1] == "SKIPPED":
            reason = re.search(r"^SKIP: (.*)", text, re.M)
            yield Result(name, "skipped", reason[1] if reason else "no reason was given")
        else:
            yield Result(name, "failed", text[: end.start()][-2000:])


def program_results(directory, test):
    """Returns the results for one test of CTest, which is a whole program."""
    program, output = test.get("name"), test.findtext("system-out") or ""
    skip_reasons = iter(re.findall(r"^SKIP: (.*)", output, re.M))
    has_cases = program.startswith(("unit_", "e2e_"))
    results = list(pytest_results(directory, program))
    if program.startswith("unit_"):
        results = list(cmocka_results(program, output))

    if test.get("status") == "fail" and not any(r.status == "failed" for r in results):
        results.append(
            Result(program, "failed", "The program crashed, timed out or exited with an error.")
        )
    elif not results and has_cases:
        results.append(Result(program, "failed", "The program reported no test."))
    elif not results and test.get("status") != "run":
        reason = next(skip_reasons, None)
        results.append(
            Result(program, "skipped" if reason else "failed", reason or "The program did not run.")
        )
    elif not results:
        results.append(Result(program, "passed", ""))
    return results


def is_accepted_skip(reason):
    if EXPECTED_SKIP not in reason:
        return not os.environ.get("CI")
    return not os.environ.get("TOCSIN_REQUIRE_TOOLS") or bool(NOT_INSTALLABLE.search(reason))


def reject_unexpected_skip(result):
    if result.status == "skipped" and not is_accepted_skip(result.detail):
        return Result(result.name, "failed", f"CI does not accept this skip: {result.detail}")
    return result


def advice_for_failure(report, program):
    """Returns where the output of a failed program is, and the command that repeats it."""
    build = os.path.dirname(os.path.dirname(report))
    return (
        f"The output of {program} is in {report.removesuffix('.xml')}.log. To repeat it:\n"
        f"    ctest --test-dir {build} -C Long --output-on-failure -R '^{program}$'"
    )


def cpu_seconds(test):
    """Returns the CPU time that tools/cpu-time printed for one test of CTest, or else 0."""
    times = CPU_TIME.findall(test.findtext("system-out") or "")
    return sum(float(number.replace(",", ".")) for number in times[-1]) if times else 0


def print_costs(costs):
    """Prints the costliest of the programs, which are tuples of CPU time, elapsed time and name."""
    print(
        f"The test programs used {sum(cost[0] for cost in costs):,.0f} CPU seconds. The costliest:"
    )
    print("  CPU s  Elapsed s  Program")
    for cpu_s, elapsed_s, name in sorted(costs, reverse=True)[:COSTLIEST_PROGRAMS]:
        print(f"{cpu_s:7.0f}  {elapsed_s:9.0f}  {name}")


def main(places, shows_costs, notes):
    results, items, advice, costs = [], collections.Counter(), [], []
    for place in places:
        pattern = place if place.endswith(".xml") else os.path.join(place, "ctest-*.xml")
        for path in sorted(glob.glob(pattern)):
            directory = os.path.dirname(path)
            for test in ElementTree.parse(path).iter("testcase"):
                found = program_results(directory, test)
                kind = ITEMS_OF_SUITE.get(test.get("name").split("_")[0])
                if kind and found[0].status == "passed":
                    counts = re.findall(
                        r"^(\d+) passed, 0 failed", test.findtext("system-out") or "", re.M
                    )
                    may_be_empty = test.get("name").endswith(".changed")
                    if not counts or (counts[-1] == "0" and not may_be_empty):
                        found = [Result(test.get("name"), "failed", "The program checked nothing.")]
                    items[kind] += int(counts[-1]) if counts else 0
                found = [reject_unexpected_skip(result) for result in found]
                if any(result.status == "failed" for result in found):
                    advice.append(advice_for_failure(path, test.get("name")))
                results += found
                name = f"{test.get('name')} in {os.path.dirname(directory)}"
                costs.append((cpu_seconds(test), float(test.get("time")), name))

    if shows_costs:
        print_costs(costs)
    for status in ("skipped", "failed"):
        for result in results:
            if result.status == status:
                print(f"{status.upper()} {result.name}: {result.detail.strip()[:2000]}")
    for text in advice:
        print(text)

    if items:
        print(
            "Not counted as tests: "
            + ", ".join(f"{count:,} {kind}" for kind, count in items.items())
        )
    if not results:
        print("No test ran. To list the names: ctest --test-dir build/PRESET -N -C Long")
    for note in notes:
        print(note)
    totals = collections.Counter(result.status for result in results)
    skipped = f", {totals['skipped']} skipped" if totals["skipped"] else ""
    print(f"{totals['passed']} passed, {totals['failed']} failed{skipped}")
    return 1 if totals["failed"] or not totals["passed"] else 0


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--costs", action="store_true")
    parser.add_argument("--note", action="append", default=[])
    parser.add_argument("places", nargs="+")
    options = parser.parse_args()
    sys.exit(main(options.places, shows_costs=options.costs, notes=options.note))
