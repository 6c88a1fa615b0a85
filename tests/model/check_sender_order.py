#!/usr/bin/env python3
"""Verifies the model of the sender order, sender_order.pml, with Spin.

All properties must hold for the complete protocol. The script then removes one rule at a time and
expects a counterexample, which shows that the model can fail. It exits with status 77 if Spin or a
C compiler is missing.

To read a counterexample, run these commands in an empty directory, with the macros of the case:

    spin -DFAULTS -DBREAK_DEADLINE -search sender_order.pml
    spin -DFAULTS -DBREAK_DEADLINE -t -p -g sender_order.pml
"""

import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

MODEL = pathlib.Path(__file__).with_name("sender_order.pml")

# Each case has a description, the macros to define, and whether the property must hold.
CASES = [
    ("sent exactly once, also after failed attempts", [], True),
    ("sent once within a failover timeout after crashes", ["CRASH"], True),
    ("attempted by the deadline whatever peers report", ["FAULTS"], True),
    ("late if crashed members are not skipped", ["CRASH", "BREAK_SKIP"], False),
    ("duplicate if attempts may overlap", ["BREAK_OVERLAP"], False),
    ("duplicate if retries do not take turns", ["BREAK_TURNS"], False),
    ("late if waits have no deadline", ["FAULTS", "BREAK_DEADLINE"], False),
    ("lost if an early attempt is the only one", ["FAULTS", "BREAK_ADDITIONAL"], False),
]


def run(directory, *command):
    """Runs a command and returns its output. Exits if the command fails."""
    result = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        sys.exit(f"{' '.join(command)} failed:\n{result.stdout}{result.stderr}")
    return result.stdout


def search(macros):
    """Searches the state space for a violation and returns the verifier's report."""
    with tempfile.TemporaryDirectory() as directory:
        shutil.copy(MODEL, directory)
        run(directory, "spin", *(f"-D{macro}" for macro in macros), "-a", MODEL.name)
        # All steps use global variables, so partial order reduction would only cost time.
        options = ["-w", "-DNOREDUCE", "-DSAFETY", "-DMEMLIM=1024"]
        run(directory, "gcc", *options, "-o", "pan", "pan.c")
        return run(directory, "./pan", "-n", "-w18", "-m100000")


def main():
    for program in ("spin", "gcc"):
        if not shutil.which(program):
            print(f"SKIP: optional program is missing: {program}")
            return 77

    failed = 0
    for description, macros, must_hold in CASES:
        report = search(macros)
        if must_hold:
            # Spin also reports no errors if a limit has ended the search.
            incomplete = re.search(r"Search not completed|max search depth too small", report)
            passed = "errors: 0" in report and not incomplete
        else:
            passed = "pan:1: assertion violated" in report

        states = re.search(r"(\S+) states, stored", report)
        print(
            f"{'ok' if passed else 'FAILED'}: {description} ({states[1] if states else 0} states)"
        )
        if not passed:
            print(report)
            failed += 1

    print(f"{len(CASES) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
